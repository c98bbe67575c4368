//! The bug of the Raft paper's figure 8 (section 5.4.2): a leader commits an entry of an earlier term as soon as a
//! majority stores it.
//!
//! raft-rs relies on its commit index being right, so the bug stays outside the library. The leader records the commit
//! and responds to clients from a copy of its state machine. raft-rs and the followers do not learn of the commit.

use super::replica::{Completion, Replica};
use schism_sim::host::lock;

/// Commits the entries that are on a majority but that raft-rs has not committed, and returns their results.
pub(super) fn commit(replica: &mut Replica) -> Vec<Completion> {
    let (on_majority, _) = replica.raw.raft.mut_prs().maximal_committed_index();
    let known_committed = replica.recorder.commit_index().max(replica.applied_index());
    if !replica.is_leader() || on_majority <= known_committed {
        return Vec::new();
    }

    let first = replica.applied_index() + 1;
    let term = replica.raw.raft.term;
    let mut machine = lock(&replica.state.machine).clone();
    let mut completed = Vec::new();
    for (_, entry) in lock(&replica.state.disk).log.range(first..=on_majority) {
        replica.recorder.record_commit(entry.at);
        let result = machine.apply(entry);
        if let (Some(command), Some(result)) = (entry.command(), result) {
            completed.push(Completion::Command { command, result, term });
        }
    }
    completed
}
