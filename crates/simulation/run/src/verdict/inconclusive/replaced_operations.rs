//! Finds the operations of the script in place of which clients have sent another kind, because the system lacks them.

use schism_checks::history::History;
use schism_scenario::ScriptedOp;
use std::collections::{BTreeMap, BTreeSet};

/// Returns each kind of operation that was replaced, with the reason.
pub(super) fn find(script: &[ScriptedOp], history: &History) -> BTreeMap<String, String> {
    let mut planned_kinds = BTreeMap::new();
    for planned in script {
        planned_kinds.insert(planned.id, planned.op.kind());
    }

    let mut sent_kinds = BTreeSet::new();
    let mut replacements = BTreeMap::new();
    // The workload of any other model makes its own requests from the script.
    for operation in history.operations.iter().filter(|operation| operation.call.is_none()) {
        let Some(&planned) = planned_kinds.get(&operation.id) else {
            continue;
        };
        let sent = operation.op.kind();
        sent_kinds.insert(sent);
        if sent != planned {
            replacements.insert(planned, sent);
        }
    }

    let mut replaced = BTreeMap::new();
    for (planned, sent) in replacements {
        let reason = if sent_kinds.contains(planned) {
            format!("the system has only some forms of it, so clients sent a {sent} for the others")
        } else {
            format!("the system does not have it, so clients sent a {sent} instead")
        };
        replaced.insert(planned.to_owned(), reason);
    }
    replaced
}

/// Returns `true` if clients have sent a kind of operation that `script` does not have, in place of one that it has.
pub(super) fn has_unplanned_kind(script: &[ScriptedOp], history: &History) -> bool {
    let last_planned = script.last().map(|planned| planned.id);
    let mut sent_kinds = BTreeSet::new();
    for operation in &history.operations {
        if operation.call.is_none() && last_planned.is_some_and(|last| operation.id <= last) {
            sent_kinds.insert(operation.op.kind());
        }
    }
    sent_kinds
        .into_iter()
        .any(|sent| script.iter().all(|planned| planned.op.kind() != sent))
}
