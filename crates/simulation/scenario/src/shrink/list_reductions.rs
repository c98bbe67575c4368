//! Reductions that remove unused fields, message faults, faults, operations and keys.

use super::candidate_search::edited;
use crate::size_limits::MAX_TITLE_CHARS;
use crate::{RunSpec, ScriptedOp};
use schism_faults::definition::FaultFamily;
use schism_faults::pattern::PatternSchedule;
use schism_faults::schedule::MessageChaos;
use schism_trace::kv::{Key, Op};
use std::collections::BTreeSet;

/// Removes what describes only the original run, such as its description and the faults that did not start. The
/// probabilities of message faults are also removed if a list overrides them.
pub(super) fn without_unused_fields(base: &RunSpec, title: &str) -> RunSpec {
    let mut bare = base.clone();
    bare.settings.title = title.chars().take(MAX_TITLE_CHARS).collect();
    bare.settings.description = String::new();
    bare.reactions = PatternSchedule::default();
    bare.skipped_faults.clear();
    bare.requirements.adapt_to_minimized_run();

    if base.message_faults.is_some() {
        // Jitter is derived by hashing and is not listed in the message faults.
        bare.settings.messages = MessageChaos {
            jitter_ms: base.settings.messages.jitter_ms,
            ..MessageChaos::default()
        };
    }
    bare
}

pub(super) fn without_message_faults(base: &RunSpec) -> RunSpec {
    edited(base, |spec| spec.message_faults = Some(Vec::new()))
}

/// Removes the message faults with indices in `from..to`.
pub(super) fn without_message_fault_range(base: &RunSpec, from: usize, to: usize) -> RunSpec {
    edited(base, |spec| {
        if let Some(message_faults) = &mut spec.message_faults {
            message_faults.drain(from..to);
        }
    })
}

/// Removes the background jitter.
pub(super) fn without_jitter(base: &RunSpec) -> RunSpec {
    edited(base, |spec| {
        // A list of message faults overrides the probabilities.
        if spec.message_faults.is_some() {
            spec.settings.messages = MessageChaos::default();
        }
        spec.settings.messages.jitter_ms = 0;
    })
}

/// Makes the clients sticky. Their choice of a node then does not depend on the time of other operations.
pub(super) fn without_load_balancer(base: &RunSpec) -> RunSpec {
    let mut sticky = base.clone();
    sticky.workload.balanced = false;
    sticky
}

/// Removes the jitter and all message faults.
pub(super) fn with_reliable_network(base: &RunSpec) -> RunSpec {
    without_message_faults(&without_jitter(base))
}

/// Removes the scheduled faults that affect only individual messages.
pub(super) fn without_scheduled_message_faults(base: &RunSpec) -> RunSpec {
    edited(base, |spec| {
        spec.faults
            .retain(|fault| fault.kind.descriptor().family != FaultFamily::Messages);
    })
}

/// Removes the faults with indices in `from..to`.
pub(super) fn without_faults(base: &RunSpec, from: usize, to: usize) -> RunSpec {
    edited(base, |spec| drop(spec.faults.drain(from..to)))
}

/// Removes the operations with indices in `from..to`.
pub(super) fn without_operations(base: &RunSpec, from: usize, to: usize) -> RunSpec {
    edited(base, |spec| drop(spec.script.drain(from..to)))
}

/// Returns candidates that keep only operations related to those in `evidence`, smallest first.
pub(super) fn related_operations(base: &RunSpec, evidence: &[u32]) -> Vec<RunSpec> {
    let script = &base.script;
    let in_evidence = || script.iter().filter(|op| evidence.contains(&op.id));
    let keys: BTreeSet<Key> = in_evidence().map(|op| op.op.key()).collect();
    let clients: BTreeSet<u32> = in_evidence().map(|op| op.client).collect();

    let mut selections = vec![
        retain_operations(base, |_| false),
        retain_operations(base, |op| evidence.contains(&op.id)),
        retain_operations(base, |op| keys.contains(&op.op.key()) && clients.contains(&op.client)),
        retain_operations(base, |op| clients.contains(&op.client)),
        retain_operations(base, |op| keys.contains(&op.op.key())),
    ];
    selections.sort_by_key(|selection| selection.script.len());
    selections
}

fn retain_operations(base: &RunSpec, keeps: impl Fn(&ScriptedOp) -> bool) -> RunSpec {
    edited(base, |spec| spec.script.retain(keeps))
}

/// Returns candidates with fewer keys. The first candidate renumbers the used keys consecutively. The others remove
/// some of the highest unused keys. Unused keys affect the run because every key is read at the end.
pub(super) fn fewer_keys(base: &RunSpec) -> Vec<RunSpec> {
    let used = used_keys(base);

    let mut compact = base.clone();
    for scripted in &mut compact.script {
        let rank = used.range(..scripted.op.key()).count();
        scripted.op = scripted.op.with_key(Key(rank as u32));
    }
    compact.workload.keys = (used.len() as u32).max(1);
    let key_name = |key: &Key| base.settings.names.keys.get(key.0 as usize).cloned();
    compact.settings.names.keys = used.iter().map_while(key_name).collect();

    let mut candidates = vec![compact];
    let mut keys = used.last().map_or(1, |highest| highest.0 + 1);
    while keys < base.workload.keys {
        candidates.push(edited(base, |spec| spec.workload.keys = keys));
        keys = keys.saturating_mul(2);
    }
    candidates
}

/// Returns a candidate for each used key, in which all operations use that key. Two writes to one key show a conflict best.
pub(super) fn on_one_key(base: &RunSpec) -> Vec<RunSpec> {
    let move_to = |key| {
        edited(base, |spec| {
            for scripted in &mut spec.script {
                scripted.op = scripted.op.with_key(key);
            }
        })
    };
    used_keys(base).into_iter().map(move_to).collect()
}

fn used_keys(base: &RunSpec) -> BTreeSet<Key> {
    base.script.iter().map(|scripted| scripted.op.key()).collect()
}

/// Replaces the CAS or the delete at position `index` of the script with a put, whose value no other write has.
pub(super) fn replace_with_put(base: &RunSpec, index: usize) -> Option<RunSpec> {
    let (key, value) = match base.script.get(index)?.op {
        Op::Cas { key, new, .. } => (key, new),
        Op::Delete { key } => {
            let values: BTreeSet<_> = base.script.iter().filter_map(|op| op.op.written_value()).collect();
            (key, (1..).find(|value| !values.contains(value))?)
        }
        Op::Get { .. } | Op::Put { .. } => return None,
    };
    Some(edited(base, |spec| {
        spec.script[index].op = Op::Put { key, value };
        spec.script[index].fixed_expectation = false;
    }))
}
