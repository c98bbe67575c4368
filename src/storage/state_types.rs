//! The state of a log-replicating node and its changes, as plain data.
//!
//! The representation is the same in memory and on disk, and for every consensus engine. Engine-specific types are
//! defined by [`EngineTypes`].

use crate::kv::{ApplyResult, ClientSession, KvStore};
use schism_trace::kv::{Command, Key, Value};
use schism_trace::{HostId, LogPosition};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::num::NonZeroUsize;

/// The number of log entries between snapshots. It is small so that a run of a few seconds builds several snapshots and
/// purges its log.
pub const LOGS_PER_SNAPSHOT: u64 = 150;
/// The number of log entries retained below a snapshot, so that a slightly lagging follower receives entries instead of
/// a snapshot.
pub const LOGS_KEPT_AFTER_SNAPSHOT: u64 = 30;

/// Data that can be stored on disk.
pub trait Persistable: Clone + Debug + Serialize + DeserializeOwned + 'static {}

impl<T: Clone + Debug + Serialize + DeserializeOwned + 'static> Persistable for T {}

/// The types that a consensus engine uses for a node's persistent state.
pub trait EngineTypes: Sized + Clone + Debug + 'static {
    /// The format identifier stored in the database header.
    const FORMAT: &'static str;
    /// The persistent election state.
    type Vote: Persistable;
    /// A position in the log.
    type Position: Persistable + Copy;
    /// The members of the cluster.
    type Members: Persistable + Default;
    /// A log entry.
    type Entry: Persistable;
    /// The snapshot metadata: the entries and membership that a snapshot covers.
    type SnapshotMeta: Persistable;

    /// Returns the log index of a position.
    fn index(position: &Self::Position) -> u64;

    /// Returns the position of an entry.
    fn position(entry: &Self::Entry) -> Self::Position;

    /// Converts a position to its trace representation.
    fn trace_position(position: &Self::Position) -> LogPosition;

    /// Returns the term and candidate of a vote. The candidate is `HostId::WORLD` if the node has not voted.
    fn term_and_candidate(vote: &Self::Vote) -> (u64, HostId);

    /// Returns the payload that the state machine applies for an entry.
    fn payload(entry: Self::Entry) -> LogPayload<Self>;

    /// Returns the metadata of a snapshot that covers all entries up to `applied`.
    fn snapshot_meta(applied: Option<Self::Position>, members: &Self::Members) -> Self::SnapshotMeta;
}

/// The content of a log entry, as seen by the state machine.
pub enum LogPayload<E: EngineTypes> {
    /// A no-op.
    Blank,
    /// A client's command.
    Command(Command),
    /// A membership change.
    Members(E::Members),
}

/// The identity of a node's data. It survives a restart, but not the loss of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Incarnation {
    /// The disk with which the node founded the cluster. In a system whose IDs never change, this is also a later disk
    /// that has caught up.
    Founder,
    /// A later disk, with a random number.
    Replacement(u64),
}

/// A node's persistent state other than the state machine: the protocol state (Raft paper, figure 2) and the latest
/// snapshot.
#[derive(Debug)]
pub struct DurableLog<E: EngineTypes> {
    /// The incarnation of the node that owns this state, or `None` if the disk is new.
    pub incarnation: Option<Incarnation>,
    /// The most recently saved vote. For Raft, this combines `votedFor` and `currentTerm`.
    pub vote: Option<E::Vote>,
    /// The highest position known to be committed.
    pub committed: Option<E::Position>,
    /// The entries after `purged`.
    pub log: BTreeMap<u64, E::Entry>,
    /// The last entry that was purged from the log.
    pub purged: Option<E::Position>,
    /// The latest snapshot.
    pub snapshot: Option<StoredSnapshot<E>>,
}

// A derived impl would require `E: Default`.
impl<E: EngineTypes> Default for DurableLog<E> {
    fn default() -> DurableLog<E> {
        DurableLog {
            incarnation: None,
            vote: None,
            committed: None,
            log: BTreeMap::new(),
            purged: None,
            snapshot: None,
        }
    }
}

impl<E: EngineTypes> DurableLog<E> {
    /// Returns the position of the last entry, or of the last purged entry if the log is empty.
    pub fn last_position(&self) -> Option<E::Position> {
        self.log
            .last_key_value()
            .map(|(_, entry)| E::position(entry))
            .or(self.purged)
    }
}

/// A snapshot on disk.
#[derive(Debug, Clone)]
pub struct StoredSnapshot<E: EngineTypes> {
    /// The entries and membership that the snapshot covers.
    pub meta: E::SnapshotMeta,
    /// The encoded state machine.
    pub data: Vec<u8>,
}

/// The state that results from applying log entries.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(bound = "")]
pub struct AppliedState<E: EngineTypes> {
    /// The store with its sessions.
    pub store: KvStore,
    /// The last entry applied.
    pub applied: Option<E::Position>,
    /// The membership as of the last applied entry.
    pub membership: E::Members,
}

impl<E: EngineTypes> Default for AppliedState<E> {
    fn default() -> AppliedState<E> {
        AppliedState {
            store: KvStore::default(),
            applied: None,
            membership: E::Members::default(),
        }
    }
}

impl<E: EngineTypes> AppliedState<E> {
    /// Applies one entry and records its changes in `effects`. See [`KvStore::apply`] for `max_sessions`.
    pub fn apply(
        &mut self,
        entry: E::Entry,
        max_sessions: NonZeroUsize,
        effects: &mut ApplyEffects<E>,
    ) -> Option<ApplyResult> {
        self.applied = Some(E::position(&entry));
        effects.last_applied = self.applied;

        match E::payload(entry) {
            LogPayload::Blank => None,
            LogPayload::Command(command) => Some(self.apply_command(&command, max_sessions, effects)),
            LogPayload::Members(members) => {
                self.set_membership(members, effects);
                None
            }
        }
    }

    /// Applies `command` to the store, and adds the value and sessions that it may have changed to `effects`.
    fn apply_command(
        &mut self,
        command: &Command,
        max_sessions: NonZeroUsize,
        effects: &mut ApplyEffects<E>,
    ) -> ApplyResult {
        let oldest_session = self.store.oldest_session();
        let result = self.store.apply(command, max_sessions);

        // A new session may have evicted the oldest one.
        if let Some(oldest) = oldest_session
            && self.store.session(oldest).is_none()
        {
            effects.expired_sessions.push(oldest);
        }

        let key = command.op.key();
        effects.values.push((key, self.store.get(key)));

        let session_id = command.request_id.session;
        if let Some(session) = self.store.session(session_id) {
            effects.sessions.push((session_id, *session));
        }
        result
    }

    /// Replaces the membership and records the change in `effects`.
    pub fn set_membership(&mut self, members: E::Members, effects: &mut ApplyEffects<E>) {
        self.membership = members;
        effects.membership = Some(self.membership.clone());
    }

    /// Builds a snapshot of the entire state. It includes the sessions; without them, a follower that installs the
    /// snapshot would apply a retried command twice.
    ///
    /// # Errors
    /// Returns an error if the state cannot be encoded.
    pub fn snapshot(&self) -> Result<StoredSnapshot<E>, postcard::Error> {
        let data = postcard::to_stdvec(self)?;
        Ok(StoredSnapshot {
            meta: E::snapshot_meta(self.applied, &self.membership),
            data,
        })
    }
}

impl<E: EngineTypes> StoredSnapshot<E> {
    /// Decodes the applied state in the snapshot.
    ///
    /// # Errors
    /// Returns an error if the data cannot be decoded.
    pub fn decode_state(&self) -> Result<AppliedState<E>, postcard::Error> {
        postcard::from_bytes(&self.data)
    }
}

/// A change to a node's durable state. Changes take effect in order, and one commit may hold many.
#[derive(Debug, Clone)]
pub enum StateChange<E: EngineTypes> {
    /// The node chose its incarnation.
    Incarnation(Incarnation),
    /// A new vote was saved.
    Vote(E::Vote),
    /// The committed position changed.
    Committed(Option<E::Position>),
    /// Entries were appended to the log.
    Append(Vec<E::Entry>),
    /// The log was truncated from this index, inclusive.
    Truncate(u64),
    /// The log was purged up to this position, inclusive.
    Purge(E::Position),
    /// Entries were applied.
    Apply(ApplyEffects<E>),
    /// An installed snapshot replaced the applied state.
    ReplaceState(Box<AppliedState<E>>),
    /// A new snapshot became the latest one.
    Snapshot(StoredSnapshot<E>),
}

/// The state changes that result from applying a batch of entries.
#[derive(Debug, Clone)]
pub struct ApplyEffects<E: EngineTypes> {
    /// The last entry applied.
    pub last_applied: Option<E::Position>,
    /// The new membership, if it changed.
    pub membership: Option<E::Members>,
    /// Keys that were written, with their new values.
    pub values: Vec<(Key, Option<Value>)>,
    /// Sessions that advanced, with their last commands.
    pub sessions: Vec<(u64, ClientSession)>,
    /// Sessions that expired. They never advance again.
    pub expired_sessions: Vec<u64>,
}

impl<E: EngineTypes> ApplyEffects<E> {
    /// Appends the effects of later entries.
    pub fn extend(&mut self, later: ApplyEffects<E>) {
        self.last_applied = later.last_applied.or(self.last_applied);
        self.membership = later.membership.or(self.membership.take());
        self.values.extend(later.values);
        self.sessions.extend(later.sessions);
        self.expired_sessions.extend(later.expired_sessions);
    }
}

impl<E: EngineTypes> Default for ApplyEffects<E> {
    fn default() -> ApplyEffects<E> {
        ApplyEffects {
            last_applied: None,
            membership: None,
            values: Vec::new(),
            sessions: Vec::new(),
            expired_sessions: Vec::new(),
        }
    }
}
