//! A key-value store with optional bugs. Its log is flushed in the background, and its state machine is volatile.
//!
//! Unlike the built-in store, it has strings as node IDs, the standard leader ID, tokio's runtime, and hash maps in its
//! commands, responses and state.

#![expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "applications use them"
)]

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::{EntryPayload, LogIdOptionExt, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use serde::{Deserialize, Deserializer, Serialize};
use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, UNIX_EPOCH};
use std::{fmt, io};
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, oneshot};

const FLUSH_LATENCY: Duration = Duration::from_millis(5);

/// The value from which the bugs that depend on a command occur.
pub(crate) const LARGE_VALUE: u64 = 900;

/// A typical mistake of an application.
#[derive(Debug, Clone, Copy, PartialEq, strum::Display, strum::EnumString)]
pub(crate) enum Bug {
    EntriesNotFlushed,
    EntriesNotSynced,
    VoteNotRestored,
    PurgeNotRestored,
    SnapshotNotRestored,
    TruncatesOneTooMany,
    PurgesOneTooMany,
    StoresLocalTime,
    IgnoresMembership,
    InstallKeepsOldValues,
    InstallIgnoresValues,
    /// Like `InstallKeepsOldValues`, in a store that makes its current snapshot from its state.
    InstallKeepsOldValuesOfLiveSnapshot,
    BuildOmitsKey,
    SnapshotTakesLockTwice,
    OlderSnapshotReplacesNewer,
    RespondsFromStartOfBatch,
    NoResponseToLargeValue,
    PanicsOnLargeValue,
    ReadsLocally,
    InvariantForbidsLargeValue,
    StartsThread,
    CannotOpenNewDisk,
    CannotReadLargeValue,
    ReadsWithoutWaiting,
    SerializationDropsValues,
    FailsOnlyOnce,
    KeepsMemory,
    SerdeDropsKey,
    /// Not a bug: a snapshot builder keeps `apply` and reads waiting from its creation.
    BuilderHoldsLock,
    SharesStateMachine,
}

openraft::declare_raft_types!(
    pub(crate) TypeConfig:
        D = Put,
        R = Values,
        NodeId = String,
        Node = (),
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, String>,
        AsyncRuntime = openraft_rt_tokio::TokioRuntime,
);

pub(crate) type Values = HashMap<u32, u64>;
pub(crate) type Snapshot = SnapshotOf<TypeConfig, Values>;
type Entry = EntryOf<TypeConfig>;
type LogId = LogIdOf<TypeConfig>;

/// The command that sets some keys. Its response has all previous values.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Put(#[serde(deserialize_with = "deserialize_values")] pub Values);

thread_local! {
    /// Whether [`Bug::SerdeDropsKey`] is in effect.
    static DROPS_KEY: Cell<bool> = const { Cell::new(false) };
}

fn deserialize_values<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Values, D::Error> {
    let mut values = Values::deserialize(deserializer)?;
    if DROPS_KEY.get() {
        values.remove(&0);
    }
    Ok(values)
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

/// The data that survives a crash once it is flushed.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct PersistentState {
    vote: Option<VoteOf<TypeConfig>>,
    purged: Option<LogId>,
    /// The entries as JSON, so that each read orders their maps differently.
    entries: BTreeMap<u64, Arc<str>>,
    snapshot: Option<(SnapshotMetaOf<TypeConfig>, Values)>,
}

/// A request to save the content that `buffer` has by then.
pub(crate) struct Flush {
    pub buffer: Arc<Mutex<PersistentState>>,
    pub needs_sync: bool,
    pub callback: Box<dyn FnOnce(io::Result<()>) + Send>,
}

/// Performs a flush, now or in the background.
pub(crate) type Flusher = Arc<dyn Fn(Flush) + Send + Sync>;

/// The log and the state machine of one process.
#[derive(Clone)]
pub(crate) struct Store {
    buffer: Arc<Mutex<PersistentState>>,
    flusher: Flusher,
    applied: Arc<RwLock<Snapshot>>,
    bug: Option<Bug>,
}

impl Store {
    /// Opens a store whose `disk` is in memory.
    pub(crate) fn open(disk: Arc<Mutex<PersistentState>>, bug: Option<Bug>) -> Store {
        let restored = disk.lock().unwrap().clone();
        let flusher = move |flush: Flush| {
            let disk = disk.clone();
            tokio::spawn(async move {
                tokio::time::sleep(FLUSH_LATENCY).await;
                if flush.needs_sync {
                    *disk.lock().unwrap() = flush.buffer.lock().unwrap().clone();
                }
                (flush.callback)(Ok(()));
            });
        };
        Store::new(restored, Arc::new(flusher), bug)
    }

    pub(crate) fn new(mut restored: PersistentState, flusher: Flusher, bug: Option<Bug>) -> Store {
        match bug {
            Some(Bug::VoteNotRestored) => restored.vote = None,
            Some(Bug::PurgeNotRestored) => restored.purged = None,
            Some(Bug::SnapshotNotRestored) => restored.snapshot = None,
            Some(Bug::SerdeDropsKey) => DROPS_KEY.set(true),
            Some(Bug::StartsThread) => std::thread::spawn(|| ()).join().unwrap(),
            _ => {}
        }

        let empty = Snapshot {
            meta: Default::default(),
            snapshot: Values::new(),
        };
        Store {
            buffer: Arc::new(Mutex::new(restored)),
            flusher,
            applied: Arc::new(RwLock::new(empty)),
            bug,
        }
    }

    pub(crate) async fn values(&self) -> Values {
        self.applied.read().await.snapshot.clone()
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn buffer(&self) -> MutexGuard<'_, PersistentState> {
        self.buffer.lock().unwrap()
    }

    async fn flush(&self) -> io::Result<()> {
        let (sender, result) = oneshot::channel();
        (self.flusher)(Flush {
            buffer: self.buffer.clone(),
            needs_sync: true,
            callback: Box::new(|result| drop(sender.send(result))),
        });
        result.await.map_err(io::Error::other)?
    }

    async fn save_snapshot(&self, snapshot: Snapshot) -> io::Result<()> {
        let current = self.buffer().snapshot.as_ref().and_then(|(meta, _)| meta.last_log_id);
        if snapshot.meta.last_log_id > current || self.has(Bug::OlderSnapshotReplacesNewer) {
            self.buffer().snapshot = Some((snapshot.meta, snapshot.snapshot));
        }
        self.flush().await
    }

    fn apply_entry(&self, state: &mut Snapshot, entry: Entry) {
        state.meta.last_log_id = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Normal(_) if self.has(Bug::StoresLocalTime) => {
                state
                    .snapshot
                    .insert(0, UNIX_EPOCH.elapsed().unwrap().as_millis() as u64);
            }
            EntryPayload::Normal(Put(values)) => state.snapshot.extend(values),
            EntryPayload::Membership(members) if !self.has(Bug::IgnoresMembership) => {
                state.meta.last_membership = StoredMembership::new(Some(entry.log_id), members);
            }
            EntryPayload::Membership(_) | EntryPayload::Blank => {}
        }
    }
}

fn decode(json: &str) -> Entry {
    // The log stands for one that does not use serde, or else the check of the storage would find the bug first.
    let drops_key = DROPS_KEY.replace(false);
    let entry = serde_json::from_str(json).unwrap();
    DROPS_KEY.set(drops_key);
    entry
}

fn has_large_value(entry: &Entry) -> bool {
    matches!(&entry.payload, EntryPayload::Normal(Put(values)) if values.values().any(|value| *value >= LARGE_VALUE))
}

impl RaftLogReader<TypeConfig> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> io::Result<Vec<Entry>> {
        Ok(self
            .buffer()
            .entries
            .range(range)
            .map(|(_, json)| decode(json))
            .collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        Ok(self.buffer().vote.clone())
    }
}

impl RaftLogStorage<TypeConfig> for Store {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let buffer = self.buffer();
        let last = buffer.entries.last_key_value().map(|(_, json)| decode(json).log_id);
        Ok(LogState {
            last_purged_log_id: buffer.purged,
            last_log_id: last.or(buffer.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Store {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        self.buffer().vote = Some(vote.clone());
        self.flush().await
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        for entry in entries {
            self.buffer()
                .entries
                .insert(entry.log_id.index, serde_json::to_string(&entry)?.into());
        }

        if self.has(Bug::EntriesNotFlushed) {
            callback.io_completed(Ok(()));
        } else {
            (self.flusher)(Flush {
                buffer: self.buffer.clone(),
                needs_sync: !self.has(Bug::EntriesNotSynced),
                callback: Box::new(|result| callback.io_completed(result)),
            });
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let surplus = u64::from(self.has(Bug::TruncatesOneTooMany));
        self.buffer()
            .entries
            .split_off(&last.next_index().saturating_sub(surplus));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let surplus = u64::from(self.has(Bug::PurgesOneTooMany));
        let mut buffer = self.buffer();
        buffer.entries.retain(|index, _| *index > upto.index + surplus);
        buffer.purged = Some(upto);
        Ok(())
    }
}

/// A builder with the state at its creation.
pub(crate) struct SnapshotBuilder {
    store: Store,
    snapshot: Snapshot,
    guard: Option<OwnedRwLockWriteGuard<Snapshot>>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Values;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.guard = None;
        if self.store.has(Bug::SnapshotTakesLockTwice) {
            self.snapshot.meta = self.store.applied.read().await.meta.clone();
            self.snapshot.snapshot = self.store.values().await;
        }
        if self.store.has(Bug::BuildOmitsKey) {
            self.snapshot.snapshot.remove(&0);
        }

        self.store.save_snapshot(self.snapshot.clone()).await?;
        Ok(self.snapshot.clone())
    }
}

impl RaftStateMachine<TypeConfig> for Store {
    type SnapshotData = Values;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<TypeConfig>)> {
        let meta = self.applied.read().await.meta.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut state = self.applied.write().await;
        let mut previous = state.snapshot.clone();

        while let Some((entry, mut responder)) = entries.try_next().await? {
            match self.bug {
                Some(Bug::NoResponseToLargeValue) if has_large_value(&entry) => responder = None,
                Some(Bug::PanicsOnLargeValue) if has_large_value(&entry) => panic!("the value is too large"),
                Some(Bug::RespondsFromStartOfBatch) => {}
                _ => previous.clone_from(&state.snapshot),
            }

            self.apply_entry(&mut state, entry);
            if let Some(responder) = responder {
                responder.send(previous.clone());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let mut builder = SnapshotBuilder {
            store: self.clone(),
            snapshot: self.applied.read().await.clone(),
            guard: None,
        };
        if self.has(Bug::BuilderHoldsLock) {
            builder.guard = Some(self.applied.clone().write_owned().await);
        }
        builder
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<TypeConfig>, values: Values) -> io::Result<()> {
        let snapshot = Snapshot {
            meta: meta.clone(),
            snapshot: values,
        };

        let mut installed = snapshot.clone();
        match self.bug {
            Some(Bug::InstallKeepsOldValues | Bug::InstallKeepsOldValuesOfLiveSnapshot) => {
                installed.snapshot.extend(self.values().await)
            }
            Some(Bug::InstallIgnoresValues) => installed.snapshot = self.values().await,
            _ => {}
        }
        *self.applied.write().await = installed;
        self.save_snapshot(snapshot).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let saved = self.buffer().snapshot.clone();
        if self.has(Bug::InstallKeepsOldValuesOfLiveSnapshot) {
            let live = self.applied.read().await.clone();
            if saved.as_ref().is_some_and(|(meta, _)| *meta == live.meta) {
                return Ok(Some(live));
            }
        }

        Ok(saved.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}
