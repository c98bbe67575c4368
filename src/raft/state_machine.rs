//! openraft's state machine: applies committed entries to the key-value map, and builds and installs snapshots.
//!
//! The map is only in memory. A snapshot is its durable copy, which lets the node purge the entries that it covers.

use super::log_store::{Change, RaftState, StoredSnapshot, entry_size};
use super::type_config::{Entry, LogId, Payload, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use crate::encoding::{decode, encode};
use crate::host::{EntryId, Event, Host};
use crate::kv::{ApplyResult, KvStore};
use crate::shared::Shared;
use crate::storage::Storage;
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{LogIdOptionExt, OptionalSend, RaftSnapshotBuilder};
use serde::{Deserialize, Serialize};
use std::io;
use std::num::NonZeroUsize;

/// The size up to which a snapshot is cheap enough to build whenever openraft asks for one.
const SMALL_SNAPSHOT_BYTES: usize = 64 << 10;

/// The state that results from applying the log up to some entry. A snapshot holds all of it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AppliedState {
    /// The values and the sessions. Without the sessions, a node that installs a snapshot would apply a retry twice.
    pub store: KvStore,
    /// The last entry that was applied.
    pub applied: Option<LogId>,
    /// The membership as of that entry.
    pub membership: StoredMembership,
}

impl AppliedState {
    fn from_snapshot(data: &[u8]) -> io::Result<AppliedState> {
        decode(data).ok_or_else(|| io::Error::other("the snapshot cannot be decoded"))
    }
}

/// openraft's state machine.
#[derive(Clone)]
pub struct StateMachine<H> {
    host: H,
    state: Shared<AppliedState>,
    storage: Storage<H, RaftState>,
    max_sessions: NonZeroUsize,
    /// The size of the entries that were applied since the last snapshot.
    applied_bytes: usize,
}

impl<H: Host> StateMachine<H> {
    /// Creates a state machine from the snapshot in `storage`. openraft then applies the committed entries that follow.
    /// `max_sessions` must be the same on every node, and at every start.
    ///
    /// # Errors
    /// Returns an error if the snapshot cannot be decoded.
    pub fn new(host: H, storage: Storage<H, RaftState>, max_sessions: NonZeroUsize) -> io::Result<StateMachine<H>> {
        let state = match &storage.read().snapshot {
            Some(snapshot) => AppliedState::from_snapshot(&snapshot.data)?,
            None => AppliedState::default(),
        };

        Ok(StateMachine {
            host,
            state: Shared::new(state),
            storage,
            max_sessions,
            applied_bytes: 0,
        })
    }

    /// Returns a handle to the applied state, from which reads are served.
    pub fn state(&self) -> Shared<AppliedState> {
        self.state.clone()
    }

    fn apply_entry(&self, entry: Entry) -> Option<ApplyResult> {
        let log_id = entry.log_id;
        let mut state = self.state.lock();
        assert!(
            state.applied.next_index() <= log_id.index,
            "no entry should be applied twice"
        );
        state.applied = Some(log_id);

        let command = match entry.payload {
            Payload::Normal(command) => command,
            Payload::Blank => return None,
            Payload::Membership(membership) => {
                state.membership = StoredMembership::new(Some(log_id), membership);
                return None;
            }
        };

        let result = state.store.apply(&command, self.max_sessions);
        if matches!(result, ApplyResult::Fresh(_)) {
            let entry = EntryId {
                term: log_id.leader_id.term,
                leader: log_id.leader_id.node_id.number,
                index: log_id.index,
            };
            self.host.report(Event::Applied {
                request_id: command.request_id,
                key: &command.key,
                entry: Some(entry),
            });
        }
        Some(result)
    }

    /// Stores the latest snapshot, and waits until it is durable, because openraft next purges the entries that it covers.
    async fn save_snapshot(&self, meta: SnapshotMeta, data: Bytes) -> io::Result<()> {
        let snapshot = StoredSnapshot { meta, data };
        self.storage.update(Change::Snapshot(Box::new(snapshot)));
        self.storage.flushed().await
    }
}

impl<H: Host> RaftStateMachine<TypeConfig<H>> for StateMachine<H> {
    type SnapshotData = Bytes;
    type SnapshotBuilder = StateMachine<H>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let state = self.state.read();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig<H>>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied_bytes += entry_size(&entry);
            let result = self.apply_entry(entry);

            // Only the leader that appended the entry has a client that waits for it.
            if let Some(responder) = responder {
                responder.send(result);
            }
        }
        Ok(())
    }

    /// openraft asks for a snapshot after a fixed number of entries. A large one is put off until the log has grown by its
    /// size, so that snapshots take a bounded share of the disk's bandwidth (Raft dissertation, section 5.1.2).
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<StateMachine<H>> {
        let snapshot_bytes = self.storage.read().snapshot.as_ref().map_or(0, |last| last.data.len());
        let is_due = snapshot_bytes <= self.applied_bytes.max(SMALL_SNAPSHOT_BYTES);
        if !force && !is_due {
            return None;
        }

        self.applied_bytes = 0;
        Some(self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine<H> {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Bytes) -> io::Result<()> {
        let state = AppliedState::from_snapshot(&data)?;
        assert_eq!(state.applied, meta.last_log_id, "a snapshot should match its metadata");

        *self.state.lock() = state;
        self.applied_bytes = 0;
        self.save_snapshot(meta.clone(), data).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let stored = self.storage.read().snapshot.clone();
        Ok(stored.map(|StoredSnapshot { meta, data }| Snapshot { meta, snapshot: data }))
    }
}

impl<H: Host> RaftSnapshotBuilder<TypeConfig<H>> for StateMachine<H> {
    type SnapshotData = Bytes;

    /// Nothing is awaited between reading the state and queueing its copy, so a snapshot never replaces a newer one.
    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (meta, data) = {
            let state = self.state.read();
            let meta = SnapshotMeta {
                last_log_id: state.applied,
                last_membership: state.membership.clone(),
            };
            (meta, Bytes::from(encode(&*state)))
        };

        self.save_snapshot(meta.clone(), data.clone()).await?;
        Ok(Snapshot { meta, snapshot: data })
    }
}
