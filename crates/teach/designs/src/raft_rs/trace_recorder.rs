//! Records the decisions of raft-rs as trace events for the Raft invariant checkers.

use super::durable_state::describe_machine;
use super::storage::{Members, RaftRsStorage, StoredEntry};
use raft::{Raft, StateRole};
use schism_kv::kv::ApplyResult;
use schism_sim::host::Host;
use schism_trace::postcard_encoding::hash;
use schism_trace::{EventKind, HostId, HostSet, KeyScope, LogPosition, Role, rng};
use std::collections::BTreeMap;
use std::time::Duration;

/// The trace recorder for one raft-rs process.
pub(crate) struct TraceRecorder {
    host: Host,
    role: Option<(Role, u64)>,
    /// The last recorded vote.
    vote: RecordedVote,
    commit: u64,
    /// The tick at which the election timer expires, if it is running.
    election_deadline: Option<usize>,
    /// The `nextIndex` and `matchIndex` of each follower, while the node is leader.
    progress: BTreeMap<u64, FollowerProgress>,
}

/// A vote in the trace. Votes are compared in the order of these fields.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RecordedVote {
    term: u64,
    candidate: HostId,
    /// Whether the candidate is known to be leader.
    committed: bool,
}

#[derive(PartialEq, Eq)]
struct FollowerProgress {
    next_index: u64,
    match_index: u64,
}

/// Converts a raft-rs node ID to a host ID.
pub(crate) fn host_id(node: u64) -> HostId {
    HostId(node as u16)
}

impl TraceRecorder {
    /// Creates a recorder for a process that recovered the given vote from disk.
    pub(crate) fn new(host: Host, term: u64, candidate: u64) -> TraceRecorder {
        TraceRecorder {
            host,
            role: None,
            vote: RecordedVote {
                term,
                candidate: host_id(candidate),
                committed: false,
            },
            commit: 0,
            election_deadline: None,
            progress: BTreeMap::new(),
        }
    }

    /// Records the state recovered at startup.
    pub(crate) fn record_startup(
        &self,
        initial_members: &Members,
        log: Option<LogPosition>,
        applied: Option<LogPosition>,
    ) {
        // The initial configuration has no log entry, so record it at index 0.
        let start = LogPosition {
            term: 0,
            leader: HostId(0),
            index: 0,
        };
        self.record_members(start, initial_members);

        self.host.record(EventKind::FoundLog { last: log });
        self.host.record(EventKind::Restored { upto: applied });
    }

    /// Records the node's role if the role or term has changed.
    pub(crate) fn record_role(&mut self, state: StateRole, term: u64) {
        let role = match state {
            // A sole voter wins at once, but cannot act as the leader until its vote is durable.
            StateRole::Leader if self.vote.term < term => Role::Candidate,
            StateRole::Leader => Role::Leader,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Follower => Role::Follower,
        };
        if self.role == Some((role, term)) {
            return;
        }

        self.role = Some((role, term));
        if role == Role::Leader {
            self.record_leader(term, self.host.id());
        }
        self.host.record_role(role, KeyScope::All, term);
    }

    /// Records that a vote for `candidate` is durable.
    pub(crate) fn record_vote(&mut self, term: u64, candidate: HostId) {
        self.record_if_greater(RecordedVote {
            term,
            candidate,
            committed: false,
        });
    }

    /// Records that `leader` is known to lead `term`. Like a vote, this can start a new term on a raft-rs node.
    pub(crate) fn record_leader(&mut self, term: u64, leader: HostId) {
        self.record_if_greater(RecordedVote {
            term,
            candidate: leader,
            committed: true,
        });
    }

    fn record_if_greater(&mut self, vote: RecordedVote) {
        if vote > self.vote {
            self.vote = vote;
            self.host.record(EventKind::Vote {
                term: vote.term,
                candidate: vote.candidate,
                committed: vote.committed,
            });
        }
    }

    /// Records the election timer if it was restarted or stopped. `ticks` is the number of ticks since the process
    /// started. The timer counts whole ticks, so it can expire up to one `tick` before the recorded time.
    pub(crate) fn record_election_timer(&mut self, raft: &Raft<RaftRsStorage>, ticks: usize, tick: Duration) {
        let remaining = raft.randomized_election_timeout().saturating_sub(raft.election_elapsed);
        // The timer of a node that has been removed from the cluster does not start an election.
        let is_running = raft.state != StateRole::Leader && raft.promotable();
        let deadline = is_running.then_some(ticks + remaining);
        if deadline == self.election_deadline {
            return;
        }

        self.election_deadline = deadline;
        let after = is_running.then(|| tick * remaining as u32);
        self.host.record(EventKind::ElectionTimer { after });
    }

    /// Records each `nextIndex` and `matchIndex` of a leader that has changed.
    pub(crate) fn record_progress(&mut self, raft: &Raft<RaftRsStorage>) {
        if raft.state != StateRole::Leader {
            self.progress.clear();
            return;
        }

        // Sort by node, because the order of raft-rs's hash map depends on the platform.
        let mut current = BTreeMap::new();
        for (&node, progress) in raft.prs().iter() {
            if node != raft.id {
                let progress = FollowerProgress {
                    next_index: progress.next_idx,
                    match_index: progress.matched,
                };
                current.insert(node, progress);
            }
        }

        for (node, progress) in &current {
            if self.progress.get(node) != Some(progress) {
                self.host.record(EventKind::Progress {
                    follower: host_id(*node),
                    next_index: progress.next_index,
                    match_index: progress.match_index,
                });
            }
        }
        self.progress = current;
    }

    /// Returns the last recorded commit index.
    pub(crate) fn commit_index(&self) -> u64 {
        self.commit
    }

    /// Records that the entries from index `from` onwards were removed.
    pub(crate) fn record_truncate(&self, from: u64) {
        self.host.record(EventKind::Truncate { from });
    }

    /// Records that `entries` are durable.
    pub(crate) fn record_append(&self, entries: &[StoredEntry]) {
        for entry in entries {
            let command = entry.command().map(|command| command.request_id);
            self.host.record(EventKind::Append {
                at: entry.at,
                payload: hash(entry),
                command,
            });
        }
    }

    /// Records the commit index if it has advanced.
    pub(crate) fn record_commit(&mut self, upto: LogPosition) {
        if upto.index > self.commit {
            self.commit = upto.index;
            self.host.record(EventKind::Commit { upto });
        }
    }

    /// Records that `entry` was applied.
    pub(crate) fn record_apply(&self, entry: &StoredEntry, applied: Option<&ApplyResult>) {
        let command = entry.command();
        self.host.record(EventKind::ApplyEntry {
            at: entry.at,
            payload: hash(entry),
            command: command.map(|command| command.request_id),
        });

        if let (Some(command), Some(ApplyResult::Fresh(_))) = (command, applied) {
            self.host.record(EventKind::Apply {
                request_id: command.request_id,
                key: command.op.key(),
                entry: Some(entry.at),
            });
        }
    }

    /// Records a new configuration. raft-rs adopts a configuration when its entry is applied, not when it is appended.
    pub(crate) fn record_members(&self, at: LogPosition, members: &Members) {
        let hosts = |nodes: &[u64]| -> HostSet { nodes.iter().map(|node| host_id(*node)).collect() };
        self.host.record(EventKind::Members {
            at,
            voters: hosts(&members.voters),
            joint: hosts(&members.outgoing),
            learners: hosts(&members.learners),
        });
    }

    /// Records that a snapshot was built and is durable.
    pub(crate) fn record_snapshot_built(&self, upto: Option<LogPosition>, data: &[u8]) {
        self.host.record(EventKind::SnapshotBuilt {
            upto,
            payload: Some(describe_machine(&self.host, data)),
        });
    }

    /// Records that a snapshot replaced the state.
    pub(crate) fn record_snapshot_installed(&mut self, upto: Option<LogPosition>, data: &[u8]) {
        self.host.record(EventKind::SnapshotInstalled {
            upto,
            payload: rng::hash_bytes(0, data),
        });
        self.commit = self.commit.max(upto.map_or(0, |upto| upto.index));
    }

    /// Records that the log was purged up to `upto`.
    pub(crate) fn record_purge(&self, upto: LogPosition) {
        self.host.record(EventKind::Purge { upto });
    }
}
