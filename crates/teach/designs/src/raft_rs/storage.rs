//! The persistent state of a raft-rs node and its `Storage` implementation.

use super::durable_state::{Disk, Machine, StoredSnapshot};
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use schism_sim::host::lock;
use schism_trace::LogPosition;
use schism_trace::kv::Command;
use schism_trace::postcard_encoding::decode;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex};

/// The current term and the vote cast in it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vote {
    /// The current term (`currentTerm` in the Raft paper).
    pub term: u64,
    /// The candidate that received the vote (`votedFor`), or 0 if there is none.
    pub candidate: u64,
}

/// The type of a log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum EntryKind {
    /// A client command, or a no-op if the data is empty.
    Normal,
    /// A membership change.
    Members,
}

/// A log entry as stored on disk. Unlike a raft-rs entry, it also identifies the leader of its term.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredEntry {
    /// The term, leader and index.
    pub at: LogPosition,
    /// The type of the entry.
    pub kind: EntryKind,
    /// The encoded command or membership change.
    pub data: Vec<u8>,
}

impl StoredEntry {
    /// Returns the client command in this entry, if any.
    pub(crate) fn command(&self) -> Option<Command> {
        if self.kind != EntryKind::Normal || self.data.is_empty() {
            return None;
        }
        decode(&self.data)
    }

    /// Converts this entry to a raft-rs entry.
    pub(crate) fn to_raft_entry(&self) -> Entry {
        let kind = match self.kind {
            EntryKind::Normal => EntryType::EntryNormal,
            EntryKind::Members => EntryType::EntryConfChangeV2,
        };
        Entry {
            entry_type: kind,
            term: self.at.term,
            index: self.at.index,
            data: self.data.clone().into(),
            ..Entry::default()
        }
    }
}

/// The cluster membership: a serializable equivalent of `ConfState`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Members {
    /// The voting members.
    pub voters: Vec<u64>,
    /// The members that receive entries but do not vote.
    pub learners: Vec<u64>,
    /// The voters of the old configuration during joint consensus.
    pub outgoing: Vec<u64>,
    /// The voters that become learners when joint consensus ends.
    pub learners_next: Vec<u64>,
    /// Whether the leader ends joint consensus automatically.
    pub auto_leave: bool,
}

impl Members {
    fn contains(&self, node: u64) -> bool {
        self.voters.contains(&node) || self.outgoing.contains(&node) || self.learners.contains(&node)
    }
}

impl From<&ConfState> for Members {
    fn from(conf: &ConfState) -> Members {
        let sorted = |nodes: &[u64]| {
            let mut nodes = nodes.to_vec();
            nodes.sort_unstable();
            nodes
        };
        Members {
            voters: sorted(&conf.voters),
            learners: sorted(&conf.learners),
            outgoing: sorted(&conf.voters_outgoing),
            learners_next: sorted(&conf.learners_next),
            auto_leave: conf.auto_leave,
        }
    }
}

impl From<&Members> for ConfState {
    fn from(members: &Members) -> ConfState {
        ConfState {
            voters: members.voters.clone(),
            learners: members.learners.clone(),
            voters_outgoing: members.outgoing.clone(),
            learners_next: members.learners_next.clone(),
            auto_leave: members.auto_leave,
            ..ConfState::default()
        }
    }
}

/// The metadata of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotMetadata {
    /// The position of the last included entry.
    pub upto: Option<LogPosition>,
    /// The membership at that entry.
    pub members: Members,
}

/// The in-memory copy of a node's persistent state, shared with raft-rs.
#[derive(Clone)]
pub(crate) struct RaftRsStorage {
    /// The log, vote and snapshot.
    pub disk: Arc<Mutex<Disk>>,
    /// The state machine.
    pub machine: Arc<Mutex<Machine>>,
}

/// Converts a stored snapshot to a raft-rs snapshot.
pub(crate) fn to_raft_snapshot(stored: &StoredSnapshot) -> Snapshot {
    let mut snapshot = Snapshot {
        data: stored.data.clone().into(),
        ..Snapshot::default()
    };

    let meta = snapshot.mut_metadata();
    meta.set_conf_state((&stored.meta.members).into());
    if let Some(upto) = stored.meta.upto {
        meta.index = upto.index;
        meta.term = upto.term;
    }
    snapshot
}

impl Storage for RaftRsStorage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let disk = lock(&self.disk);
        let mut hard_state = HardState::default();
        if let Some(vote) = disk.vote {
            hard_state.term = vote.term;
            hard_state.vote = vote.candidate;
        }

        // Applied and purged entries are also known to be committed.
        let known = [disk.committed, disk.purged, lock(&self.machine).applied];
        hard_state.commit = known.into_iter().flatten().map(|at| at.index).max().unwrap_or(0);

        let conf_state = ConfState::from(&lock(&self.machine).membership);
        Ok(RaftState::new(hard_state, conf_state))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let disk = lock(&self.disk);
        if disk.purged.is_some_and(|purged| low <= purged.index) {
            return Err(StorageError::Compacted.into());
        }

        let mut entries: Vec<Entry> = disk
            .log
            .range(low..high)
            .map(|(_, entry)| entry.to_raft_entry())
            .collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let disk = lock(&self.disk);
        match (disk.log.get(&index), disk.purged) {
            (Some(entry), _) => Ok(entry.at.term),
            (None, Some(purged)) if purged.index == index => Ok(purged.term),
            (None, Some(purged)) if purged.index > index => Err(StorageError::Compacted.into()),
            (None, None) if index == 0 => Ok(0),
            _ => Err(StorageError::Unavailable.into()),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(lock(&self.disk).purged.map_or(0, |purged| purged.index) + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(lock(&self.disk).last_position().map_or(0, |last| last.index))
    }

    /// Returns the latest snapshot if it is usable, and otherwise builds a new one.
    ///
    /// A node ignores a snapshot whose membership excludes it (`restore` in raft.rs of `raft` 0.7.0). A node that has
    /// just joined therefore needs a newer snapshot, which an idle cluster would never build.
    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let is_usable = |stored: &StoredSnapshot| {
            let last_index = stored.meta.upto.map_or(0, |upto| upto.index);
            last_index >= request_index.max(1) && stored.meta.members.contains(to)
        };

        if let Some(latest) = &lock(&self.disk).snapshot
            && is_usable(latest)
        {
            return Ok(to_raft_snapshot(latest));
        }

        let built = lock(&self.machine).snapshot();
        if !is_usable(&built) {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(to_raft_snapshot(&built))
    }
}
