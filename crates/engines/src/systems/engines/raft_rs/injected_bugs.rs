//! The engine-independent [injected bugs](crate::systems::injected_bugs) for raft-rs. Each overrides one hook.

use super::behaviour_overrides::RaftRsHooks;
use super::storage::{Disk, Vote};
use crate::systems::bug_injection_hooks;
use crate::systems::injected_bugs::{Bug, engine_independent};

/// Discards the stored vote. The current term is reset to the term of the last log entry, because raft-rs requires the
/// current term to be at least as high as every term in the log.
fn forget_vote(disk: Disk) -> Disk {
    let vote = disk.last_position().map(|last| Vote { term: last.term, candidate: 0 });
    Disk { vote, ..disk }
}

/// Returns the hooks of a node that has `bug`.
///
/// # Panics
/// Panics if `bug` has not been ported to raft-rs.
pub(crate) fn hooks_for(bug: Bug) -> RaftRsHooks {
    let correct = RaftRsHooks::default();
    match (bug, engine_independent::hooks_for(bug)) {
        (Bug::RaftAmnesia, Some(node)) => {
            RaftRsHooks { node: bug_injection_hooks::NodeHooks { recover: forget_vote, ..node }, ..correct }
        }
        (_, Some(node)) => RaftRsHooks { node, ..correct },
        (Bug::RefusedAfterAppend, None) => RaftRsHooks { on_deposed: |request| request.reject(None), ..correct },
        (other, None) => unreachable!("{other} is not ported to raft-rs"),
    }
}
