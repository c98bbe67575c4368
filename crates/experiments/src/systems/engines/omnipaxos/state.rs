//! A node's state on disk, as omnipaxos calls its parts, and as its `Storage` reads and writes it.

use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::storage::{Entry, NoSnapshot, StopSign, Storage, StorageOp, StorageResult};
use schism::host::lock;
use schism::kv::Command;
use schism::systems::storage::durable::{self, Engine, Payload};
use schism::systems::storage::write_queue::WriteQueue;
use schism::trace::{HostId, LogPosition};
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// omnipaxos, by its types.
#[derive(Debug, Clone)]
pub(crate) struct OmniPaxos;

/// What a node's disk holds beside the state machine.
pub(crate) type Disk = durable::Disk<OmniPaxos>;
/// The state machine.
pub(crate) type Machine = durable::Machine<OmniPaxos>;
/// A change of either.
pub(crate) type Change = durable::Change<OmniPaxos>;
/// What applying entries changed.
pub(crate) type Effects = durable::Effects<OmniPaxos>;

/// The ballots that a node must remember.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ballots {
    /// It takes part in none lower than this one.
    pub promised: Ballot,
    /// The one in which it accepted entries last.
    pub accepted: Option<Ballot>,
}

/// An entry. Paxos may propose one anew under a later ballot, so it belongs to no leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Logged {
    /// Its index, from 1.
    pub index: u64,
    /// The client's command.
    pub command: Command,
}

/// A client's command, as omnipaxos replicates it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proposed(pub Command);

/// An index as the trace has it.
pub(crate) fn position(index: u64) -> LogPosition {
    LogPosition { term: 0, leader: HostId(0), index }
}

/// omnipaxos makes a snapshot from entries alone, without the state before them. That cannot express a compare-and-set,
/// so there are none here, and logs are kept whole.
impl Entry for Proposed {
    type Snapshot = NoSnapshot;
}

impl Engine for OmniPaxos {
    const FORMAT: &'static str = "schism omnipaxos storage 1";
    type Vote = Ballots;
    type Position = LogPosition;
    type Members = ();
    type Entry = Logged;
    type SnapshotMeta = ();

    fn index(position: &LogPosition) -> u64 {
        position.index
    }

    fn position(entry: &Logged) -> LogPosition {
        position(entry.index)
    }

    fn traced(position: &LogPosition) -> LogPosition {
        *position
    }

    fn voted(vote: &Ballots) -> (u64, HostId) {
        (u64::from(vote.promised.n), HostId(vote.promised.pid as u16))
    }

    fn payload(entry: Logged) -> Payload<OmniPaxos> {
        Payload::Command(entry.command)
    }

    fn meta(_: Option<LogPosition>, (): &()) {}
}

/// omnipaxos's storage: changes are in memory at once and queued for the disk. A node says nothing before they are
/// durable.
#[derive(Clone)]
pub(crate) struct Log {
    /// What the disk holds, or will.
    pub disk: Arc<Mutex<Disk>>,
    /// The way there.
    pub queue: WriteQueue<Change>,
    /// Whether a ballot or an entry is on its way there.
    pub is_ahead: Rc<Cell<bool>>,
}

impl Log {
    fn vote(&self, change: impl FnOnce(&mut Ballots)) {
        let mut disk = lock(&self.disk);
        let mut ballots = disk.vote.unwrap_or_default();
        change(&mut ballots);
        disk.vote = Some(ballots);
        self.queue.change(Change::Vote(ballots));
        self.is_ahead.set(true);
    }

    fn len(&self) -> usize {
        lock(&self.disk).log.len()
    }
}

impl Storage<Proposed> for Log {
    fn write_atomically(&mut self, ops: Vec<StorageOp<Proposed>>) -> StorageResult<()> {
        // All of them are queued before anything else runs, so one commit has them all.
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

    fn append_entry(&mut self, entry: Proposed) -> StorageResult<()> {
        self.append_entries(vec![entry])
    }

    fn append_entries(&mut self, entries: Vec<Proposed>) -> StorageResult<()> {
        let first = self.len() as u64 + 1;
        let entries: Vec<Logged> =
            (first..).zip(entries).map(|(index, Proposed(command))| Logged { index, command }).collect();
        lock(&self.disk).log.extend(entries.iter().map(|entry| (entry.index, *entry)));
        self.queue.change(Change::Append(entries));
        self.is_ahead.set(true);
        Ok(())
    }

    fn append_on_prefix(&mut self, from_idx: usize, entries: Vec<Proposed>) -> StorageResult<()> {
        let first = from_idx as u64 + 1;
        lock(&self.disk).log.split_off(&first);
        self.queue.change(Change::Truncate(first));
        self.append_entries(entries)
    }

    fn set_promise(&mut self, n_prom: Ballot) -> StorageResult<()> {
        self.vote(|ballots| ballots.promised = n_prom);
        Ok(())
    }

    fn set_decided_idx(&mut self, ld: usize) -> StorageResult<()> {
        let decided = Some(position(ld as u64));
        lock(&self.disk).committed = decided;
        self.queue.change(Change::Committed(decided));
        Ok(())
    }

    fn get_decided_idx(&self) -> StorageResult<usize> {
        Ok(lock(&self.disk).committed.map_or(0, |decided| decided.index as usize))
    }

    fn set_accepted_round(&mut self, na: Ballot) -> StorageResult<()> {
        self.vote(|ballots| ballots.accepted = Some(na));
        Ok(())
    }

    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(lock(&self.disk).vote.and_then(|ballots| ballots.accepted))
    }

    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<Proposed>> {
        if to > self.len() || from > to {
            return Ok(Vec::new());
        }
        let disk = lock(&self.disk);
        Ok(disk.log.range(from as u64 + 1..to as u64 + 1).map(|(_, entry)| Proposed(entry.command)).collect())
    }

    fn get_log_len(&self) -> StorageResult<usize> {
        Ok(self.len())
    }

    fn get_suffix(&self, from: usize) -> StorageResult<Vec<Proposed>> {
        self.get_entries(from, self.len())
    }

    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(lock(&self.disk).vote.map(|ballots| ballots.promised))
    }

    fn set_stopsign(&mut self, stop: Option<StopSign>) -> StorageResult<()> {
        match stop {
            None => Ok(()),
            Some(_) => Err("the members of this cluster are fixed".into()),
        }
    }

    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(None)
    }

    fn trim(&mut self, _: usize) -> StorageResult<()> {
        Err("this log is kept whole".into())
    }

    fn set_compacted_idx(&mut self, _: usize) -> StorageResult<()> {
        Err("this log is kept whole".into())
    }

    fn get_compacted_idx(&self) -> StorageResult<usize> {
        Ok(0)
    }

    fn set_snapshot(&mut self, _: Option<NoSnapshot>) -> StorageResult<()> {
        Err("this log is kept whole".into())
    }

    fn get_snapshot(&self) -> StorageResult<Option<NoSnapshot>> {
        Ok(None)
    }
}
