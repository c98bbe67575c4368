//! The engine-independent [injected bugs](crate::systems::injected_bugs) for openraft 0.10. Each overrides one hook.

use super::behaviour_overrides::Raft010Hooks;
use crate::systems::injected_bugs::{Bug, engine_independent};
use schism::systems::client_protocol::ClientReply;

/// Returns the hooks of a node that has `bug`.
///
/// # Panics
/// Panics if `bug` has not been ported to openraft 0.10.
pub(crate) fn hooks_for(bug: Bug) -> Raft010Hooks {
    let correct = Raft010Hooks::default();
    match (bug, engine_independent::hooks_for(bug)) {
        (_, Some(node)) => Raft010Hooks { node, ..correct },
        (Bug::RefusedAfterAppend, None) => {
            Raft010Hooks { on_discarded: |hint| ClientReply::Refused { hint }, ..correct }
        }
        (other, None) => unreachable!("{other} is not ported to openraft 0.10"),
    }
}
