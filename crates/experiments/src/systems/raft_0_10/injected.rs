//! The engine-independent [injected bugs](crate::systems::injected) for openraft 0.10. Each overrides one hook.

use super::hooks::Raft010Hooks;
use crate::systems::injected::{Bug, storage};
use schism::systems::protocol::ClientReply;

/// Returns the hooks of a node that has `bug`.
///
/// # Panics
/// Panics if `bug` has not been ported to openraft 0.10.
pub(crate) fn hooks_for(bug: Bug) -> Raft010Hooks {
    let correct = Raft010Hooks::default();
    match (bug, storage::hooks_for(bug)) {
        (_, Some(store)) => Raft010Hooks { store, ..correct },
        (Bug::RefusedAfterAppend, None) => {
            Raft010Hooks { on_discarded: |hint| ClientReply::Refused { hint }, ..correct }
        }
        (other, None) => unreachable!("{other} is not ported to openraft 0.10"),
    }
}
