//! What a Raft node keeps on its disk: the vote, the log and the latest snapshot (Raft paper, figure 2 and section 7). The
//! key-value map is not among them. After a restart, it is rebuilt from the snapshot and the log.
//!
//! # The committed index
//!
//! The committed log ID is written with the next flush, so it may be stale after a restart, as may the state machine.
//! Linearizable reads are not affected: a restarted node leads only after a new election, and serves reads only after
//! it has applied an entry of its new term, and thus every acknowledged write (Raft paper, section 8).

use super::node_id::NodeId;
use super::type_config::{Entry, LogId, Payload, SnapshotMeta, TypeConfig, Vote};
use crate::host::Host;
use crate::storage::{DurableState, Storage};
use bytes::Bytes;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{LogIdOptionExt, OptionalSend, RaftLogReader};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;

/// The size at which no further entry is added to an append. A larger one might never arrive within its timeout.
const MAX_BATCH_BYTES: usize = 256 << 10;

/// The durable state of a Raft node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RaftState {
    /// The member to which this state belongs.
    pub id: NodeId,
    /// The latest vote, which combines the paper's `currentTerm` and `votedFor`.
    pub vote: Option<Vote>,
    /// The last entry that is known to be committed.
    pub committed: Option<LogId>,
    /// The entries after `purged`, by their indexes.
    pub log: BTreeMap<u64, Entry>,
    /// The last entry that was removed from the start of the log.
    pub purged: Option<LogId>,
    /// The latest snapshot, which covers at least the purged entries.
    pub snapshot: Option<StoredSnapshot>,
}

/// A snapshot on the disk.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredSnapshot {
    /// The entries and the membership that the snapshot covers.
    pub meta: SnapshotMeta,
    /// The encoded [`AppliedState`](super::state_machine::AppliedState).
    pub data: Bytes,
}

/// A change to a [`RaftState`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Change {
    /// Replaces the vote.
    Vote(Vote),
    /// Replaces the committed log ID.
    Committed(Option<LogId>),
    /// Adds entries to the end of the log.
    Append(Vec<Entry>),
    /// Removes the entry with this index, and all later ones.
    Truncate(u64),
    /// Removes this entry, and all earlier ones.
    Purge(LogId),
    /// Replaces the snapshot.
    Snapshot(Box<StoredSnapshot>),
}

impl RaftState {
    /// Creates the state of a node whose disk is empty. See [`Bootstrap::choose_id`](super::node_id::Bootstrap::choose_id).
    pub fn new(id: NodeId) -> RaftState {
        RaftState {
            id,
            vote: None,
            committed: None,
            log: BTreeMap::new(),
            purged: None,
            snapshot: None,
        }
    }

    /// Returns the ID of the last entry, or of the last purged entry if the log is empty.
    pub fn last_log_id(&self) -> Option<LogId> {
        let last_entry = self.log.values().next_back();
        last_entry.map(|entry| entry.log_id).or(self.purged)
    }
}

impl DurableState for RaftState {
    const FORMAT: &'static str = "schism raft storage 2";
    type Change = Change;

    fn apply(&mut self, change: Change) {
        match change {
            Change::Vote(vote) => self.vote = Some(vote),
            Change::Committed(committed) => self.committed = committed,
            Change::Append(entries) => {
                for entry in entries {
                    self.log.insert(entry.log_id.index, entry);
                }
            }
            Change::Truncate(from) => drop(self.log.split_off(&from)),
            Change::Purge(last) => {
                self.log = self.log.split_off(&(last.index + 1));
                self.purged = Some(last);
            }
            Change::Snapshot(snapshot) => self.snapshot = Some(*snapshot),
        }
    }
}

/// Returns roughly the number of bytes that `entry` takes in a message or on the disk.
pub(super) fn entry_size(entry: &Entry) -> usize {
    const OVERHEAD_BYTES: usize = 16;
    match &entry.payload {
        Payload::Normal(command) => OVERHEAD_BYTES + command.key.len() + command.op.value().map_or(0, Bytes::len),
        Payload::Blank | Payload::Membership(_) => OVERHEAD_BYTES,
    }
}

/// openraft's log storage.
#[derive(Clone)]
pub struct LogStore<H> {
    storage: Storage<H, RaftState>,
}

impl<H: Host> LogStore<H> {
    /// Creates the log of the node with this `storage`.
    pub fn new(storage: Storage<H, RaftState>) -> LogStore<H> {
        LogStore { storage }
    }
}

impl<H: Host> RaftLogReader<TypeConfig<H>> for LogStore<H> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let state = self.storage.read();
        Ok(state.log.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        for (_, entry) in self.storage.read().log.range(start..end) {
            batch.push(entry.clone());
            batch_bytes += entry_size(entry);
            if batch_bytes >= MAX_BATCH_BYTES {
                break;
            }
        }
        Ok(batch)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.storage.read().vote)
    }
}

impl<H: Host> RaftLogStorage<TypeConfig<H>> for LogStore<H> {
    type LogReader = LogStore<H>;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig<H>>> {
        let state = self.storage.read();
        Ok(LogState {
            last_purged_log_id: state.purged,
            last_log_id: state.last_log_id(),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore<H> {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let term = self.storage.read().vote.map_or(0, |vote| vote.leader_id.term);
        assert!(term <= vote.leader_id.term, "the term should never decrease");
        self.storage.update(Change::Vote(*vote));

        // A vote must be durable before the node responds. A node that forgot its vote could vote twice in one term,
        // which could elect two leaders (Raft paper, section 5.2).
        self.storage.flushed().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        // Deliberately not flushed; see the module documentation.
        self.storage.update(Change::Committed(committed));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.storage.read().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig<H>>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let is_in_order = entries.is_sorted_by(|entry, next| entry.log_id.index < next.log_id.index);
        assert!(is_in_order, "the indexes of new entries should increase");
        self.storage.update(Change::Append(entries));

        // Do not wait for the disk, so that a leader writes in parallel with its followers (Raft dissertation, section
        // 10.2.1). openraft counts this node towards a majority only after the callback.
        self.storage.flush(|flushed| callback.io_completed(flushed));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.storage.update(Change::Truncate(last.next_index()));
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let purged = self.storage.read().purged;
        assert!(
            purged.index() <= Some(log_id.index),
            "purged entries should never return"
        );
        self.storage.update(Change::Purge(log_id));
        Ok(())
    }
}
