//! A node's log and vote. Reads are served from memory, and writes are made durable through a [`WriteQueue`].
//! The state is reloaded from disk on each start.
//!
//! # The committed index
//!
//! The committed log ID is written with the next flush, so it may be stale after a restart, as may the state machine.
//! Linearizable reads are not affected: a restarted node leads only after a new election, and serves reads only after
//! it has applied an entry of its new term, and thus every acknowledged write (Raft paper, section 8).

use super::state_types::{RaftPersistentState, RaftStateChange};
use super::type_config::{Entry, LogId, TypeConfig, Vote};
use crate::storage::write_queue::WriteQueue;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{LogIdOptionExt, OptionalSend, RaftLogReader};
use schism_sim::host::lock;
use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

/// An implementation of openraft's log storage on a [`RaftPersistentState`].
#[derive(Clone)]
pub struct LogStore {
    state: Arc<Mutex<RaftPersistentState>>,
    queue: WriteQueue<RaftStateChange>,
}

impl LogStore {
    /// Creates a log store on `state`, which writes each change to `queue`.
    pub fn new(state: Arc<Mutex<RaftPersistentState>>, queue: WriteQueue<RaftStateChange>) -> LogStore {
        LogStore { state, queue }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let state = lock(&self.state);
        Ok(state.log.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(lock(&self.state).vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = lock(&self.state);
        Ok(LogState {
            last_purged_log_id: state.purged,
            last_log_id: state.last_position(),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        lock(&self.state).vote = Some(*vote);
        self.queue.push(RaftStateChange::Vote(*vote));

        // A vote must be durable before the node responds. A node that forgot its vote could vote twice in one term,
        // which could elect two leaders (Raft paper, section 5.2).
        self.queue.flushed().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        lock(&self.state).committed = committed;
        self.queue.push(RaftStateChange::Committed(committed));
        // Deliberately not flushed; see the module documentation.
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(lock(&self.state).committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.queue.push(RaftStateChange::Append(entries.clone()));
        lock(&self.state)
            .log
            .extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));

        // Do not wait for the disk, so that a leader writes in parallel with its followers (Raft dissertation, section
        // 10.2.1). openraft counts this node towards a majority only after the callback.
        self.queue.flush(|flushed| callback.io_completed(flushed));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        lock(&self.state).log.split_off(&last.next_index());
        self.queue.push(RaftStateChange::Truncate(last.next_index()));
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        {
            let mut state = lock(&self.state);
            state.log = state.log.split_off(&(log_id.index + 1));
            state.purged = Some(log_id);
        }
        self.queue.push(RaftStateChange::Purge(log_id));
        Ok(())
    }
}
