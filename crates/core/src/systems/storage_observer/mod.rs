//! Records the storage operations of a Raft node as trace events, which the Raft invariant checks consume.
//!
//! Each openraft release series has its own traits and needs its own wrappers: 0.9 is handled in `systems::raft`, and
//! 0.10 in the `schism-openraft` crate. Both report to the observer defined here.

mod storage_contract;

use crate::host::{Host, lock};
use crate::kv::RequestId;
use crate::trace::{EventKind, HostId, HostSet, KeyScope, LogPosition, Role};
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use storage_contract::ContractChecker;

pub use storage_contract::MembershipId;

/// Converts a Raft node ID to a host ID. Node 1 is `n1`.
pub fn host_id(node: u64) -> HostId {
    HostId(node as u16)
}

/// Converts a host ID to a Raft node ID.
pub fn node_id(host: HostId) -> u64 {
    u64::from(host.0)
}

/// A node's vote, independent of the openraft version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ObservedVote {
    /// The term of the vote.
    pub term: u64,
    /// The node that was voted for.
    pub candidate: HostId,
    /// Whether a quorum has granted the vote, making the candidate the leader.
    pub committed: bool,
}

/// Records the storage events of one Raft process.
#[derive(Clone)]
pub struct StorageObserver {
    host: Host,
    role: Arc<Mutex<Option<(Role, u64)>>>,
    contract: ContractChecker,
}

impl StorageObserver {
    /// Creates an observer for the log or state machine of the node on `host`.
    pub fn new(host: Host) -> StorageObserver {
        StorageObserver { contract: ContractChecker::new(&host), host, role: Arc::default() }
    }

    /// Marks the start of a new process of the node, which recovers from disk.
    pub fn with_new_incarnation(self) -> StorageObserver {
        self.contract.expected().record_restart();
        self
    }

    /// Records that a vote is durable.
    pub fn on_vote_saved(&self, vote: ObservedVote) {
        self.contract.expected().record_vote(vote);
        let ObservedVote { term, candidate, committed } = vote;
        self.host.record(EventKind::Vote { term, candidate, committed });
        self.record_role(vote);
    }

    /// Checks a vote that the storage returned.
    pub fn on_vote_read(&self, vote: Option<ObservedVote>) {
        self.contract.check(|expected| expected.check_vote(vote));
    }

    /// Records the vote that a process restored at startup. If this is a committed vote for the node itself, the node
    /// resumes as leader without an election.
    pub fn on_vote_restored(&self, vote: ObservedVote) {
        if lock(&self.role).is_none() {
            self.record_role(vote);
        }
    }

    /// Records a role change. A node is the leader if and only if its saved vote is a committed vote for itself.
    fn record_role(&self, vote: ObservedVote) {
        let role = match (vote.candidate == self.host.id(), vote.committed) {
            (true, true) => Role::Leader,
            (true, false) => Role::Candidate,
            (false, _) => Role::Follower,
        };
        if lock(&self.role).replace((role, vote.term)) != Some((role, vote.term)) {
            self.host.record_role(role, KeyScope::All, vote.term);
        }
    }

    /// Records the last log position that the storage reported at startup.
    pub fn on_log_loaded(&self, last: Option<LogPosition>) {
        self.host.record(EventKind::FoundLog { last });
    }

    /// Awaits a read of log entries and checks them against the appended entries.
    ///
    /// # Errors
    /// Returns the error from `read`.
    pub async fn observe_read<E: Serialize, Failure>(
        &self,
        position: fn(&E) -> LogPosition,
        read: impl Future<Output = Result<Vec<E>, Failure>>,
    ) -> Result<Vec<E>, Failure> {
        self.contract.observe_read(position, read).await
    }

    /// Records that the log is committed up to `upto`.
    pub fn on_committed(&self, upto: LogPosition) {
        self.host.record(EventKind::Commit { upto });
    }

    /// Records that the entries from `index` onwards are about to be written or removed.
    pub fn invalidate_from(&self, index: u64) {
        self.contract.expected().invalidate_from(index);
    }

    /// Records that the storage has accepted an entry. From now on, reads must return the entry, even though it may not
    /// be durable yet.
    pub fn on_entry_accepted(&self, at: LogPosition, payload: u64) {
        self.contract.expected().record_append(at, payload);
    }

    /// Returns `true` if the entry accepted at `at` has not been removed or replaced.
    pub fn contains_entry(&self, at: LogPosition) -> bool {
        self.contract.expected().contains_entry(at)
    }

    /// Records that an entry is durable.
    pub fn on_entry_durable(&self, at: LogPosition, payload: u64, command: Option<RequestId>) {
        self.host.record(EventKind::Append { at, payload, command });
    }

    /// Records the membership that the entry at `at` puts into effect. `configs` holds one configuration, or the old
    /// and new ones during joint consensus.
    pub fn on_membership_appended(
        &self,
        at: LogPosition,
        configs: &[BTreeSet<u64>],
        learners: impl Iterator<Item = u64>,
    ) {
        let set = |nodes: &BTreeSet<u64>| -> HostSet { nodes.iter().map(|node| host_id(*node)).collect() };
        let (voters, joint) = match configs {
            [] => (HostSet::EMPTY, HostSet::EMPTY),
            [voters] => (set(voters), HostSet::EMPTY),
            [joint, voters, ..] => (set(voters), set(joint)),
        };
        self.host.record(EventKind::Members { at, voters, joint, learners: learners.map(host_id).collect() });
    }

    /// Records that the entries from index `from` onwards were removed.
    pub fn on_truncated(&self, from: u64) {
        self.host.record(EventKind::Truncate { from });
    }

    /// Records that the log is being purged up to and including `upto`.
    pub fn on_purged(&self, upto: LogPosition) {
        self.host.record(EventKind::Purge { upto });
        self.contract.expected().record_purge(upto.index);
    }

    /// Records the last applied position with which a process starts.
    pub fn on_state_restored(&self, upto: Option<LogPosition>) {
        self.host.record(EventKind::Restored { upto });
    }

    /// Checks the membership that the storage returned with the state at `upto`.
    pub fn on_membership_read(&self, upto: Option<LogPosition>, members: Option<MembershipId>) {
        self.contract.check(|expected| expected.check_membership(upto, members));
    }

    /// Checks the membership that the storage returned with the snapshot at `upto`.
    pub fn on_snapshot_read(&self, upto: Option<LogPosition>, members: Option<MembershipId>) {
        self.contract.check(|expected| expected.check_snapshot(upto, members));
    }

    /// Records that an entry was applied.
    pub fn on_entry_applied(&self, at: LogPosition, payload: u64, command: Option<RequestId>) {
        self.host.record(EventKind::ApplyEntry { at, payload, command });
    }

    /// Records that a membership was applied or installed from a snapshot.
    pub fn on_membership_applied(&self, members: MembershipId) {
        self.contract.expected().record_membership(members);
    }

    /// Records that a snapshot was built. Pass its hash as `payload` only if snapshots at the same position are
    /// identical on all nodes.
    pub fn on_snapshot_built(&self, upto: Option<LogPosition>, payload: Option<u64>) {
        self.host.record(EventKind::SnapshotBuilt { upto, payload });
    }

    /// Records that a snapshot replaced the state.
    pub fn on_snapshot_installed(&self, upto: Option<LogPosition>, payload: u64) {
        self.host.record(EventKind::SnapshotInstalled { upto, payload });
    }
}
