//! The on-disk layout of a log-replicating node's state.
//!
//! The log, vote, state machine and snapshot are rows of one [`Database`], so each flush captures a single point in the
//! node's history.
//!
//! | row | number | value |
//! |---|---|---|
//! | `snapshot`, `snapshot meta` | | bytes; which entries and members it covers |
//! | `purged`, `membership` | | the last entry that was purged; the members |
//! | `value` | key | value |
//! | `session` | session | its last command |
//! | `entry` | index | log entry |
//! | `applied`, `committed`, `vote` | | positions; the vote |
//! | `incarnation` | | which of the node's disks this is |

use super::state_types::{AppliedState, ApplyEffects, DurableLog, EngineTypes, StateChange, StoredSnapshot};
use crate::kv::KvStore;
use schism_run::systems::row_database::{Database, DatabaseOpenError, RowChange};
use schism_run::systems::typed_rows::decode_row;
use schism_sim::disk::block_device::BlockDevice;
use schism_trace::kv::Key;
use schism_trace::postcard_encoding::encode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::RangeInclusive;

#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
#[repr(u8)]
enum RowKind {
    Snapshot,
    #[strum(serialize = "snapshot meta")]
    SnapshotMeta,
    Purged,
    Membership,
    Value,
    Session,
    Entry,
    Applied,
    Committed,
    Vote,
    Incarnation,
}

impl RowKind {
    /// Returns the key of the row with this number.
    fn at(self, number: u64) -> RowKey {
        RowKey { kind: self, number }
    }

    /// Sets the only row of this kind.
    fn set(self, value: &impl Serialize) -> RowChange {
        self.at(0).set(value)
    }

    /// Removes the rows of this kind with these numbers.
    fn remove(self, numbers: RangeInclusive<u64>) -> RowChange {
        RowChange::Remove {
            first: self.at(*numbers.start()).encode(),
            last: self.at(*numbers.end()).encode(),
        }
    }

    fn remove_all(self) -> RowChange {
        self.remove(0..=u64::MAX)
    }
}

/// The key of a row: its kind and its number within that kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RowKey {
    kind: RowKind,
    number: u64,
}

impl RowKey {
    /// Encodes the key so that rows of one kind sort by number.
    fn encode(self) -> Vec<u8> {
        [&[self.kind as u8][..], &self.number.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<RowKey> {
        let (kind, number) = bytes.split_first()?;
        Some(RowKey {
            kind: RowKind::from_repr(*kind)?,
            number: u64::from_be_bytes(number.try_into().ok()?),
        })
    }

    fn set(self, value: &impl Serialize) -> RowChange {
        RowChange::Set {
            row: self.encode(),
            value: encode(value),
        }
    }

    fn remove(self) -> RowChange {
        self.kind.remove(self.number..=self.number)
    }
}

impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind: &str = self.kind.into();
        match self.kind {
            RowKind::Value | RowKind::Session | RowKind::Entry => write!(f, "{kind} {}", self.number),
            _ => write!(f, "{kind}"),
        }
    }
}

/// Opens the database on `device`, or creates one if the device is blank.
///
/// # Errors
/// Returns an error if the device holds another format, is corrupt or cannot be accessed. Data in another format is
/// never overwritten.
pub fn open_database<E: EngineTypes>(device: impl BlockDevice) -> Result<Database, DatabaseOpenError> {
    Database::open(device, E::FORMAT)
}

/// Loads a node's entire state.
///
/// # Errors
/// Returns an error if a row is corrupt or the database cannot be read.
pub fn load_node_state<E: EngineTypes>(
    database: &Database,
) -> Result<(DurableLog<E>, AppliedState<E>), DatabaseOpenError> {
    database.read(|rows| decode_state(rows.iter()))
}

/// Loads a node's state with only the last log entry.
///
/// # Errors
/// Returns the same errors as [`load_node_state`].
pub(crate) fn load_with_last_entry<E: EngineTypes>(
    database: &Database,
) -> Result<(DurableLog<E>, AppliedState<E>), DatabaseOpenError> {
    database.read(|rows| {
        let is_entry = |name: &Vec<u8>| name.first() == Some(&(RowKind::Entry as u8));
        let last_entry = rows.keys().rfind(|name| is_entry(name));
        let wanted = rows
            .iter()
            .filter(|(name, _)| !is_entry(name) || Some(*name) == last_entry);
        decode_state(wanted)
    })
}

/// Decodes a node's state from the names and values of its rows.
fn decode_state<'a, E: EngineTypes>(
    rows: impl Iterator<Item = (&'a Vec<u8>, &'a Vec<u8>)>,
) -> Result<(DurableLog<E>, AppliedState<E>), DatabaseOpenError> {
    let mut disk = DurableLog::default();
    let mut applied_state = AppliedState::default();
    let mut values = BTreeMap::new();
    let mut sessions = BTreeMap::new();
    let mut snapshot_data = None;
    let mut snapshot_meta = None;

    for (name, value) in rows {
        let Some(row) = RowKey::decode(name) else {
            let part = format!("the row {name:?}");
            return Err(DatabaseOpenError::Corrupt { part });
        };

        match row.kind {
            RowKind::Snapshot => snapshot_data = Some(decode_row(row, value)?),
            RowKind::SnapshotMeta => snapshot_meta = Some(decode_row(row, value)?),
            RowKind::Purged => disk.purged = Some(decode_row(row, value)?),
            RowKind::Membership => applied_state.membership = decode_row(row, value)?,
            RowKind::Value => {
                values.insert(Key(row.number as u32), decode_row(row, value)?);
            }
            RowKind::Session => {
                sessions.insert(row.number, decode_row(row, value)?);
            }
            RowKind::Entry => {
                disk.log.insert(row.number, decode_row(row, value)?);
            }
            RowKind::Applied => applied_state.applied = Some(decode_row(row, value)?),
            RowKind::Committed => disk.committed = Some(decode_row(row, value)?),
            RowKind::Incarnation => disk.incarnation = Some(decode_row(row, value)?),
            RowKind::Vote => disk.vote = Some(decode_row(row, value)?),
        }
    }

    if let (Some(meta), Some(data)) = (snapshot_meta, snapshot_data) {
        disk.snapshot = Some(StoredSnapshot { meta, data });
    }
    applied_state.store = KvStore::from_parts(values, sessions);
    Ok((disk, applied_state))
}

/// Writes `changes` atomically.
///
/// # Errors
/// Returns an error if the disk fails or is full.
pub fn write_changes<E: EngineTypes>(database: &Database, changes: Vec<StateChange<E>>) -> io::Result<()> {
    let mut rows = Vec::with_capacity(2 * changes.len());
    for change in &changes {
        push_row_changes(change, &mut rows);
    }
    database.write(rows)
}

/// Appends the row changes that implement `change`.
fn push_row_changes<E: EngineTypes>(change: &StateChange<E>, rows: &mut Vec<RowChange>) {
    match change {
        StateChange::Incarnation(incarnation) => rows.push(RowKind::Incarnation.set(incarnation)),
        StateChange::Vote(vote) => rows.push(RowKind::Vote.set(vote)),
        StateChange::Committed(Some(committed)) => rows.push(RowKind::Committed.set(committed)),
        StateChange::Committed(None) => rows.push(RowKind::Committed.remove_all()),
        StateChange::Append(entries) => {
            for entry in entries {
                let index = E::index(&E::position(entry));
                rows.push(RowKind::Entry.at(index).set(entry));
            }
        }
        StateChange::Truncate(from) => rows.push(RowKind::Entry.remove(*from..=u64::MAX)),
        StateChange::Purge(upto) => {
            rows.push(RowKind::Entry.remove(0..=E::index(upto)));
            rows.push(RowKind::Purged.set(upto));
        }
        StateChange::Apply(effects) => push_effects(effects, rows),
        StateChange::ReplaceState(state) => push_replacement(state, rows),
        StateChange::Snapshot(snapshot) => {
            rows.push(RowKind::SnapshotMeta.set(&snapshot.meta));
            rows.push(RowKind::Snapshot.set(&snapshot.data));
        }
    }
}

/// Appends the row changes that replace the applied state with `state`.
fn push_replacement<E: EngineTypes>(state: &AppliedState<E>, rows: &mut Vec<RowChange>) {
    rows.push(RowKind::Value.remove_all());
    rows.push(RowKind::Session.remove_all());

    let values = state.store.values().iter();
    let sessions = state.store.sessions().iter();
    let effects = ApplyEffects {
        last_applied: state.applied,
        membership: Some(state.membership.clone()),
        values: values.map(|(key, value)| (*key, Some(*value))).collect(),
        sessions: sessions.map(|(id, session)| (*id, *session)).collect(),
        expired_sessions: Vec::new(),
    };
    push_effects::<E>(&effects, rows);
}

fn push_effects<E: EngineTypes>(effects: &ApplyEffects<E>, rows: &mut Vec<RowChange>) {
    for (key, value) in &effects.values {
        let row = RowKind::Value.at(u64::from(key.0));
        match value {
            Some(value) => rows.push(row.set(value)),
            None => rows.push(row.remove()),
        }
    }

    for (id, session) in &effects.sessions {
        rows.push(RowKind::Session.at(*id).set(session));
    }
    for id in &effects.expired_sessions {
        rows.push(RowKind::Session.at(*id).remove());
    }

    if let Some(members) = &effects.membership {
        rows.push(RowKind::Membership.set(members));
    }
    if let Some(upto) = &effects.last_applied {
        rows.push(RowKind::Applied.set(upto));
    }
}
