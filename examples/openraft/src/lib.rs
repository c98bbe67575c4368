//! A key-value store for openraft that knows nothing of schism. Its log is flushed in the background, and its state
//! machine is volatile: after a restart, openraft rebuilds it from the snapshot and the log.

use futures_util::{Stream, TryStreamExt};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::storage::{EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::TypeConfigExt;
use openraft::{EntryPayload, LogIdOptionExt, OptionalSend, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, io};

const FLUSH_LATENCY: Duration = Duration::from_millis(40);

/// The command that sets a key.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Put {
    pub key: u32,
    pub value: u64,
}

impl fmt::Display for Put {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

openraft::declare_raft_types!(pub TypeConfig: D = Put, R = (), Node = ());

/// The contents of the store, which are also the data of a snapshot.
pub type Values = BTreeMap<u32, u64>;
pub type Snapshot = SnapshotOf<TypeConfig, Values>;
type Entry = EntryOf<TypeConfig>;
type LogId = LogIdOf<TypeConfig>;

/// A stand-in for a node's disk. Only its contents survive a crash.
#[derive(Clone, Default)]
pub struct Disk(Arc<Mutex<PersistentState>>);

#[derive(Clone, Default)]
struct PersistentState {
    vote: Option<VoteOf<TypeConfig>>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
    snapshot: Option<Snapshot>,
}

#[derive(Default)]
struct Memory {
    persistent: PersistentState,
    applied: SnapshotMetaOf<TypeConfig>,
    values: Values,
}

impl Memory {
    /// Replaces the stored snapshot with the applied state, and returns the new snapshot.
    fn take_snapshot(&mut self) -> Snapshot {
        let snapshot = Snapshot {
            meta: self.applied.clone(),
            snapshot: self.values.clone(),
        };
        self.persistent.snapshot = Some(snapshot.clone());
        snapshot
    }

    fn restore(&mut self, meta: &SnapshotMetaOf<TypeConfig>, values: Values) {
        self.applied = meta.clone();
        self.values = values;
    }

    fn apply(&mut self, entry: Entry) {
        self.applied.last_log_id = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(Put { key, value }) => {
                self.values.insert(key, value);
            }
            EntryPayload::Membership(members) => {
                self.applied.last_membership = StoredMembership::new(Some(entry.log_id), members);
            }
        }
    }
}

/// The log and the state machine of one process.
#[derive(Clone)]
pub struct Store {
    memory: Arc<Mutex<Memory>>,
    disk: Disk,
    /// A bug: entries are reported as durable before they are flushed.
    pub reports_before_flush: bool,
}

impl Store {
    /// Loads a store from `disk`.
    pub fn open(disk: Disk) -> Store {
        let memory = Memory {
            persistent: disk.0.lock().unwrap().clone(),
            ..Memory::default()
        };
        Store {
            memory: Arc::new(Mutex::new(memory)),
            disk,
            reports_before_flush: false,
        }
    }

    /// Returns the applied value of `key`.
    pub fn get(&self, key: u32) -> Option<u64> {
        self.memory().values.get(&key).copied()
    }

    fn memory(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().unwrap()
    }

    async fn flush(&self) -> io::Result<()> {
        tokio::time::sleep(FLUSH_LATENCY).await;
        *self.disk.0.lock().unwrap() = self.memory().persistent.clone();
        Ok(())
    }
}

impl RaftLogReader<TypeConfig> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> io::Result<Vec<Entry>> {
        let memory = self.memory();
        let entries = memory.persistent.entries.range(range);
        Ok(entries.map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        Ok(self.memory().persistent.vote)
    }
}

impl RaftLogStorage<TypeConfig> for Store {
    type LogReader = Store;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let PersistentState { entries, purged, .. } = &self.memory().persistent;
        let last = entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState {
            last_purged_log_id: *purged,
            last_log_id: last.or(*purged),
        })
    }

    async fn get_log_reader(&mut self) -> Store {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        self.memory().persistent.vote = Some(*vote);
        self.flush().await
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        mut callback: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        for entry in entries {
            self.memory().persistent.entries.insert(entry.log_id.index, entry);
        }

        // The injected bug: report the entries as durable now, and nothing after the flush.
        if self.reports_before_flush {
            callback.io_completed(Ok(()));
            callback = IOFlushed::noop();
        }

        let store = self.clone();
        TypeConfig::spawn(async move {
            let result = store.flush().await;
            callback.io_completed(result);
        });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.memory().persistent.entries.split_off(&last.next_index());
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let persistent = &mut self.memory().persistent;
        persistent.entries.retain(|index, _| *index > upto.index);
        persistent.purged = Some(upto);
        Ok(())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Store {
    type SnapshotData = Values;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let snapshot = self.memory().take_snapshot();
        self.flush().await?;
        Ok(snapshot)
    }
}

impl RaftStateMachine<TypeConfig> for Store {
    type SnapshotData = Values;
    type SnapshotBuilder = Store;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembershipOf<TypeConfig>)> {
        let applied = self.memory().applied.clone();
        Ok((applied.last_log_id, applied.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.memory().apply(entry);
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Store {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<TypeConfig>, values: Values) -> io::Result<()> {
        self.memory().restore(meta, values);
        self.build_snapshot().await?;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.memory().persistent.snapshot.clone())
    }
}
