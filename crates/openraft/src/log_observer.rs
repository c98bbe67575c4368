//! Records the log operations of a Raft node as trace events, which the Raft invariant checks consume.

use crate::storage_contract::{ContractChecker, ObservedVote};
use crate::trace_ids::{HostedNodeId, host_id};
use schism_sim::host::{Host, lock};
use schism_trace::kv::RequestId;
use schism_trace::{EventKind, HostSet, KeyScope, LogPosition, Role};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// An entry that was passed to the storage.
pub(crate) struct AppendedEntry {
    pub at: LogPosition,
    /// The hash of the entry.
    pub payload: u64,
    /// The ID of the client's request, if the entry has one.
    pub command: Option<RequestId>,
}

/// The entries that the storage has not yet reported as durable.
#[derive(Default)]
struct UnflushedEntries {
    /// The number of appends so far.
    appends: u64,
    /// The entries in order, each with the number of its append.
    entries: Vec<(u64, AppendedEntry)>,
}

/// Records the log events of one Raft process.
#[derive(Clone)]
pub(crate) struct LogObserver {
    pub host: Host,
    role: Arc<Mutex<Option<(Role, u64)>>>,
    unflushed: Arc<Mutex<UnflushedEntries>>,
    pub contract: ContractChecker,
}

impl LogObserver {
    /// Creates an observer for a new process of the node on `host`, which recovers from disk.
    pub(crate) fn new(host: Host) -> LogObserver {
        let contract = ContractChecker::new(&host);
        contract.expected().record_restart();
        LogObserver {
            host,
            role: Arc::default(),
            unflushed: Arc::default(),
            contract,
        }
    }

    /// Records that a vote is durable.
    pub(crate) fn on_vote_saved(&self, vote: ObservedVote) {
        self.contract.expected().record_vote(vote);
        self.host.record(EventKind::Vote {
            term: vote.term,
            candidate: vote.candidate,
            committed: vote.committed,
        });

        // A node becomes the leader by saving a committed vote for itself.
        let role = if vote.candidate != self.host.id() {
            Role::Follower
        } else if vote.committed {
            Role::Leader
        } else {
            Role::Candidate
        };
        self.record_role(role, vote.term);
    }

    /// Checks a vote that the storage returned.
    pub(crate) fn on_vote_read(&self, vote: Option<ObservedVote>) {
        self.contract.check(|expected| expected.check_vote(vote));

        // Every process starts as a follower, whatever its saved vote.
        let is_starting = lock(&self.role).is_none();
        if is_starting && let Some(vote) = vote {
            self.record_role(Role::Follower, vote.term);
        }
    }

    fn record_role(&self, role: Role, term: u64) {
        let previous = lock(&self.role).replace((role, term));
        if previous != Some((role, term)) {
            self.host.record_role(role, KeyScope::All, term);
        }
    }

    /// Records that entries are passed to the storage. From now on, reads must return them, even though they may not be
    /// durable yet. Returns the number of this append, for [`Self::on_flushed`].
    pub(crate) fn on_append(&self, entries: impl Iterator<Item = AppendedEntry>) -> u64 {
        let mut expected = self.contract.expected();
        let mut unflushed = lock(&self.unflushed);
        unflushed.appends += 1;
        let append = unflushed.appends;

        for (offset, entry) in entries.enumerate() {
            if offset == 0 {
                expected.invalidate_from(entry.at.index);
            }
            expected.record_append(entry.at, entry.payload);
            unflushed.entries.push((append, entry));
        }
        append
    }

    /// Records that the entries of an append are durable. As in openraft, this implies the same for earlier appends.
    pub(crate) fn on_flushed(&self, append: u64) {
        let entries = &mut lock(&self.unflushed).entries;
        let count = entries.partition_point(|(number, _)| *number <= append);
        for (_, AppendedEntry { at, payload, command }) in entries.drain(..count) {
            self.host.record(EventKind::Append { at, payload, command });
        }
    }

    /// Records the membership that the entry at `at` puts into effect. `configs` holds one set of voters, or the old
    /// and new ones during joint consensus. openraft 0.10 adds a further set for each change that starts in the
    /// meantime.
    pub(crate) fn on_membership_appended<N: HostedNodeId>(
        &self,
        at: LogPosition,
        configs: &[BTreeSet<N>],
        learners: impl Iterator<Item = N>,
    ) {
        let hosts = |nodes: &BTreeSet<N>| -> HostSet { nodes.iter().map(|node| host_id(*node)).collect() };
        let learners = learners.map(host_id).collect();
        let record = |voters, outgoing_voters| {
            self.host.record(EventKind::Members {
                at,
                voters,
                joint: outgoing_voters,
                learners,
            })
        };

        match configs {
            [] => record(HostSet::EMPTY, HostSet::EMPTY),
            [voters] => record(hosts(voters), HostSet::EMPTY),
            _ => {
                for (old, new) in configs.iter().zip(&configs[1..]) {
                    record(hosts(new), hosts(old));
                }
            }
        }
    }

    /// Records that the entries from index `from` onwards are being removed.
    pub(crate) fn on_truncated(&self, from: u64) {
        self.host.record(EventKind::Truncate { from });
        self.contract.expected().invalidate_from(from);
        lock(&self.unflushed).entries.retain(|(_, entry)| entry.at.index < from);
    }

    /// Records that the log is being purged up to and including `upto`.
    pub(crate) fn on_purged(&self, upto: LogPosition) {
        self.host.record(EventKind::Purge { upto });
        self.contract.expected().record_purge(upto.index);
        lock(&self.unflushed)
            .entries
            .retain(|(_, entry)| entry.at.index > upto.index);
    }
}
