//! The engine-independent [injected bugs](crate::systems::injected_bugs) for raft-rs. Each overrides one hook.

use super::behaviour_overrides::RaftRsHooks;
use super::storage::{Disk, Machine, RaftRs, StoredSnapshot, Vote};
use crate::systems::injected_bugs::Bug;
use crate::systems::injected_bugs::buggy_database::open_or_empty;
use crate::systems::injected_bugs::lost_sessions::{forget_all_sessions, forget_session};
use schism_kv::storage::write_queue::FlushFailurePolicy;

/// Discards the stored vote. The current term is reset to the term of the last log entry, because raft-rs requires the
/// current term to be at least as high as every term in the log.
fn forget_vote(disk: Disk) -> Disk {
    let vote = disk.last_position().map(|last| Vote {
        term: last.term,
        candidate: 0,
    });
    Disk { vote, ..disk }
}

fn snapshot_without_sessions(machine: &Machine) -> Result<StoredSnapshot, postcard::Error> {
    let mut machine = machine.clone();
    forget_all_sessions(&mut machine.store);
    machine.snapshot()
}

/// Returns the hooks of a node that has `bug`.
///
/// # Panics
/// Panics if `bug` has not been ported to raft-rs.
pub(crate) fn hooks_for(bug: Bug) -> RaftRsHooks {
    let correct = RaftRsHooks::default();
    match bug {
        Bug::RaftAmnesia => RaftRsHooks {
            recover: forget_vote,
            ..correct
        },
        Bug::AcknowledgedBeforeSync => RaftRsHooks {
            waits_for_disk: false,
            ..correct
        },
        Bug::SyncErrorIgnored => RaftRsHooks {
            flush_failure_policy: FlushFailurePolicy::Ignore,
            ..correct
        },
        Bug::BlankStart => RaftRsHooks {
            open: open_or_empty::<RaftRs>,
            ..correct
        },
        Bug::SnapshotWithoutSessions => RaftRsHooks {
            snapshot: snapshot_without_sessions,
            ..correct
        },
        Bug::RetryAppliedAgain => RaftRsHooks {
            before_apply: |machine, command| forget_session(&mut machine.store, command.request_id.session),
            ..correct
        },
        Bug::ReadWithoutReadIndex => RaftRsHooks {
            confirms_reads: false,
            ..correct
        },
        Bug::RefusedAfterAppend => RaftRsHooks {
            on_deposed: |request| request.reject(None),
            ..correct
        },
        other => unreachable!("{other} is not ported to raft-rs"),
    }
}
