//! The persistent state of an OmniPaxos node and its `Storage` implementation.

use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::storage::{Entry, NoSnapshot, StopSign, Storage, StorageOp, StorageResult};
use schism_core::host::lock;
use schism_core::kv::Command;
use schism_core::trace::{HostId, LogPosition};
use schism_kv::storage::state_types::{self, EngineTypes, LogPayload};
use schism_kv::storage::write_queue::WriteQueue;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// The marker type that selects the storage types for OmniPaxos.
#[derive(Debug, Clone)]
pub(crate) struct OmniPaxos;

/// The persistent state other than the state machine.
pub(crate) type Disk = state_types::DurableLog<OmniPaxos>;
/// The state machine.
pub(crate) type Machine = state_types::AppliedState<OmniPaxos>;
/// A change to the persistent state.
pub(crate) type Change = state_types::StateChange<OmniPaxos>;
/// The changes made by applying entries.
pub(crate) type Effects = state_types::ApplyEffects<OmniPaxos>;

/// The ballots that a node must persist.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ballots {
    /// The highest ballot promised. The node does not take part in any lower ballot.
    pub promised: Ballot,
    /// The ballot in which the node last accepted entries.
    pub accepted: Option<Ballot>,
}

/// A log entry. The entry does not name a leader, because Paxos may propose it again in a later ballot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PaxosEntry {
    /// The log index, starting at 1.
    pub index: u64,
    /// The client's command.
    pub command: Command,
}

/// A client command, as replicated by OmniPaxos.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposal(pub Command);

/// Converts a log index to a trace position.
pub(crate) fn log_position(index: u64) -> LogPosition {
    LogPosition {
        term: 0,
        leader: HostId(0),
        index,
    }
}

/// OmniPaxos builds snapshots from entries alone, without the preceding state. The result of a compare-and-set depends
/// on that state, so snapshots are disabled and the log is never compacted.
impl Entry for Proposal {
    type Snapshot = NoSnapshot;
}

impl EngineTypes for OmniPaxos {
    const FORMAT: &'static str = "schism omnipaxos storage 1";
    type Vote = Ballots;
    type Position = LogPosition;
    type Members = ();
    type Entry = PaxosEntry;
    type SnapshotMeta = ();

    fn index(position: &LogPosition) -> u64 {
        position.index
    }

    fn position(entry: &PaxosEntry) -> LogPosition {
        log_position(entry.index)
    }

    fn trace_position(position: &LogPosition) -> LogPosition {
        *position
    }

    fn term_and_candidate(vote: &Ballots) -> (u64, HostId) {
        (u64::from(vote.promised.n), HostId(vote.promised.pid as u16))
    }

    fn payload(entry: PaxosEntry) -> LogPayload<OmniPaxos> {
        LogPayload::Command(entry.command)
    }

    fn snapshot_meta(_: Option<LogPosition>, (): &()) {}
}

/// The storage backend for OmniPaxos. Changes apply to memory immediately and are queued for the disk. The node sends
/// no message until they are durable.
#[derive(Clone)]
pub(crate) struct PaxosStorage {
    /// The persistent state, including queued changes.
    pub disk: Arc<Mutex<Disk>>,
    /// The queue of changes to write.
    pub queue: WriteQueue<Change>,
    /// Whether a ballot or entry is queued but not yet durable.
    pub needs_flush: Rc<Cell<bool>>,
}

impl PaxosStorage {
    fn update_ballots(&self, change: impl FnOnce(&mut Ballots)) {
        let mut disk = lock(&self.disk);
        let mut ballots = disk.vote.unwrap_or_default();
        change(&mut ballots);
        disk.vote = Some(ballots);
        self.queue.push(Change::Vote(ballots));
        self.needs_flush.set(true);
    }

    fn len(&self) -> usize {
        lock(&self.disk).log.len()
    }
}

impl Storage<Proposal> for PaxosStorage {
    fn write_atomically(&mut self, ops: Vec<StorageOp<Proposal>>) -> StorageResult<()> {
        // All operations are queued before another task runs, so they are committed together.
        for op in ops {
            match op {
                StorageOp::AppendEntry(entry) => self.append_entry(entry)?,
                StorageOp::AppendEntries(entries) => self.append_entries(entries)?,
                StorageOp::AppendOnPrefix(from, entries) => self.append_on_prefix(from, entries)?,
                StorageOp::SetPromise(ballot) => self.set_promise(ballot)?,
                StorageOp::SetDecidedIndex(index) => self.set_decided_idx(index)?,
                StorageOp::SetAcceptedRound(ballot) => self.set_accepted_round(ballot)?,
                StorageOp::SetCompactedIdx(index) => self.set_compacted_idx(index)?,
                StorageOp::Trim(index) => self.trim(index)?,
                StorageOp::SetStopsign(stop) => self.set_stopsign(stop)?,
                StorageOp::SetSnapshot(snapshot) => self.set_snapshot(snapshot)?,
            }
        }
        Ok(())
    }

    fn append_entry(&mut self, entry: Proposal) -> StorageResult<()> {
        self.append_entries(vec![entry])
    }

    fn append_entries(&mut self, entries: Vec<Proposal>) -> StorageResult<()> {
        let first = self.len() as u64 + 1;
        let entries: Vec<PaxosEntry> = (first..)
            .zip(entries)
            .map(|(index, Proposal(command))| PaxosEntry { index, command })
            .collect();

        lock(&self.disk)
            .log
            .extend(entries.iter().map(|entry| (entry.index, *entry)));
        self.queue.push(Change::Append(entries));
        self.needs_flush.set(true);
        Ok(())
    }

    fn append_on_prefix(&mut self, from_idx: usize, entries: Vec<Proposal>) -> StorageResult<()> {
        let first = from_idx as u64 + 1;
        lock(&self.disk).log.split_off(&first);
        self.queue.push(Change::Truncate(first));
        self.append_entries(entries)
    }

    fn set_promise(&mut self, n_prom: Ballot) -> StorageResult<()> {
        self.update_ballots(|ballots| ballots.promised = n_prom);
        Ok(())
    }

    fn set_decided_idx(&mut self, ld: usize) -> StorageResult<()> {
        let decided = Some(log_position(ld as u64));
        lock(&self.disk).committed = decided;
        self.queue.push(Change::Committed(decided));
        Ok(())
    }

    fn get_decided_idx(&self) -> StorageResult<usize> {
        Ok(lock(&self.disk).committed.map_or(0, |decided| decided.index as usize))
    }

    fn set_accepted_round(&mut self, na: Ballot) -> StorageResult<()> {
        self.update_ballots(|ballots| ballots.accepted = Some(na));
        Ok(())
    }

    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(lock(&self.disk).vote.and_then(|ballots| ballots.accepted))
    }

    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<Proposal>> {
        if to > self.len() || from > to {
            return Ok(Vec::new());
        }

        let disk = lock(&self.disk);
        let entries = disk.log.range(from as u64 + 1..to as u64 + 1);
        Ok(entries.map(|(_, entry)| Proposal(entry.command)).collect())
    }

    fn get_log_len(&self) -> StorageResult<usize> {
        Ok(self.len())
    }

    fn get_suffix(&self, from: usize) -> StorageResult<Vec<Proposal>> {
        self.get_entries(from, self.len())
    }

    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(lock(&self.disk).vote.map(|ballots| ballots.promised))
    }

    fn set_stopsign(&mut self, stop: Option<StopSign>) -> StorageResult<()> {
        match stop {
            None => Ok(()),
            Some(_) => Err("membership changes are not supported".into()),
        }
    }

    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(None)
    }

    fn trim(&mut self, _: usize) -> StorageResult<()> {
        Err("log compaction is not supported".into())
    }

    fn set_compacted_idx(&mut self, _: usize) -> StorageResult<()> {
        Err("log compaction is not supported".into())
    }

    fn get_compacted_idx(&self) -> StorageResult<usize> {
        Ok(0)
    }

    fn set_snapshot(&mut self, _: Option<NoSnapshot>) -> StorageResult<()> {
        Err("snapshots are not supported".into())
    }

    fn get_snapshot(&self) -> StorageResult<Option<NoSnapshot>> {
        Ok(None)
    }
}
