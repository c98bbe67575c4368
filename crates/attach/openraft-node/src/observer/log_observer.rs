//! Records the log operations of a Raft node as trace events, which the Raft invariant checks consume.

use super::expected_log::EntryId;
use super::expected_votes::ObservedVote;
use super::storage_contract::ContractChecker;
use schism_sim::host::{Host, lock};
use schism_trace::kv::RequestId;
use schism_trace::{EventKind, HostSet, KeyScope, LogPosition, Role};
use std::sync::{Arc, Mutex};

/// An entry that was passed to the storage.
pub(super) struct AppendedEntry {
    pub id: EntryId,
    /// The ID of the client's request, if the entry has one.
    pub command: Option<RequestId>,
}

/// The order that an application's leader ID gives to votes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum VoteOrder {
    /// That of the Raft paper, in which a term has at most one leader.
    ByTerm,
    /// openraft's default.
    ByTermAndCandidate,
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
pub(super) struct LogObserver {
    pub host: Host,
    role: Arc<Mutex<Option<(Role, u64)>>>,
    unflushed: Arc<Mutex<UnflushedEntries>>,
    pub contract: ContractChecker,
}

impl LogObserver {
    /// Creates an observer for a new process of the node on `host`, which recovers from disk.
    pub(super) fn new(host: Host) -> LogObserver {
        let contract = ContractChecker::new(&host);
        contract.log().start_removal();
        LogObserver {
            host,
            role: Arc::default(),
            unflushed: Arc::default(),
            contract,
        }
    }

    /// Records that a vote is durable.
    pub(super) fn on_vote_saved(&self, vote: ObservedVote, order: VoteOrder) {
        // After a power loss, nobody learns that the call has returned.
        if self.host.is_halted() {
            return;
        }

        self.contract.votes().finish_save();
        self.record_vote(vote, order);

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

    /// The checks order votes by term and then by candidate. With the standard leader ID, a node also follows the winner
    /// of a term in which it has voted for a higher candidate. The trace then keeps that vote, as it does for raft-rs.
    fn record_vote(&self, vote: ObservedVote, order: VoteOrder) {
        let ObservedVote {
            term,
            candidate,
            committed,
        } = vote;
        let traced = &mut self.contract.votes().traced;

        let follows_lower_winner =
            committed && traced.is_some_and(|own| !own.committed && own.term == term && own.candidate > candidate);
        if order == VoteOrder::ByTerm && follows_lower_winner {
            return;
        }

        *traced = Some(vote);
        self.host.record(EventKind::Vote {
            term,
            candidate,
            committed,
        });
    }

    /// Records the role that follows from the vote with which a process starts.
    pub(super) fn on_vote_read(&self, vote: Option<ObservedVote>) {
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

    /// Records that entries are passed to the storage. Returns the number of this append, for [`Self::on_flushed`].
    pub(super) fn on_append(&self, entries: impl Iterator<Item = AppendedEntry>) -> u64 {
        let mut expected = self.contract.log();
        let mut unflushed = lock(&self.unflushed);
        unflushed.appends += 1;
        let append = unflushed.appends;

        for entry in entries {
            expected.start_append(entry.id);
            unflushed.entries.push((append, entry));
        }
        append
    }

    /// Records that the entries of an append are durable. As in openraft, this implies the same for earlier appends.
    pub(super) fn on_flushed(&self, append: u64) {
        if self.host.is_halted() {
            return;
        }

        let entries = &mut lock(&self.unflushed).entries;
        let count = entries.partition_point(|(number, _)| *number <= append);
        for (_, AppendedEntry { id, command }) in entries.drain(..count) {
            let EntryId { at, payload } = id;
            self.contract.log().record_flush(at.index);
            self.host.record(EventKind::Append { at, payload, command });
        }
    }

    /// Records the membership that the entry at `at` puts into effect. `configs` holds one set of voters, or the old
    /// and new ones during joint consensus. openraft 0.10 adds a further set for each change that starts in the
    /// meantime.
    pub(super) fn on_membership_appended(&self, at: LogPosition, configs: &[HostSet], learners: HostSet) {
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
            [voters] => record(*voters, HostSet::EMPTY),
            _ => {
                for (old, new) in configs.iter().zip(&configs[1..]) {
                    record(*new, *old);
                }
            }
        }
    }

    /// Records that the entries from index `from` onwards are being removed.
    pub(super) fn on_truncated(&self, from: u64) {
        self.host.record(EventKind::Truncate { from });
        self.contract.log().start_truncation(from);
        lock(&self.unflushed)
            .entries
            .retain(|(_, entry)| entry.id.at.index < from);
    }

    /// Records that the log is being purged up to and including `upto`.
    pub(super) fn on_purged(&self, upto: LogPosition) {
        self.host.record(EventKind::Purge { upto });
        self.contract.log().start_purge(upto);
        lock(&self.unflushed)
            .entries
            .retain(|(_, entry)| entry.id.at.index > upto.index);
    }
}
