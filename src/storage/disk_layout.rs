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
use schism_core::disk::block_device::BlockDevice;
use schism_core::kv::Key;
use schism_core::systems::row_database::{self, Database, DatabaseOpenError};
use schism_core::systems::typed_rows::decode_row;
use schism_core::systems::wire_codec::encode;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::io;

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

/// The key of a row: its kind and its number within that kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct RowKey(RowKind, u64);

impl RowKey {
    /// Encodes the key so that rows of one kind sort by number.
    fn encode(self) -> Vec<u8> {
        [&[self.0 as u8][..], &self.1.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<RowKey> {
        let (kind, number) = bytes.split_first()?;
        Some(RowKey(
            RowKind::from_repr(*kind)?,
            u64::from_be_bytes(number.try_into().ok()?),
        ))
    }

    fn set(self, value: &impl Serialize) -> row_database::RowChange {
        row_database::RowChange::Set {
            row: self.encode(),
            value: encode(value),
        }
    }

    /// Removes this row and all later rows of the same kind.
    fn remove_from(self) -> row_database::RowChange {
        self.remove_through(u64::MAX)
    }

    /// Removes the rows of this kind from this one through number `last`, inclusive.
    fn remove_through(self, last: u64) -> row_database::RowChange {
        row_database::RowChange::Remove {
            first: self.encode(),
            last: RowKey(self.0, last).encode(),
        }
    }
}

impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind: &str = self.0.into();
        match self.0 {
            RowKind::Value | RowKind::Session | RowKind::Entry => write!(f, "{kind} {}", self.1),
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
    read_state(database, true)
}

/// Loads a node's state with only the last log entry.
///
/// # Errors
/// Returns the same errors as [`load_node_state`].
pub(crate) fn load_with_last_entry<E: EngineTypes>(
    database: &Database,
) -> Result<(DurableLog<E>, AppliedState<E>), DatabaseOpenError> {
    read_state(database, false)
}

fn read_state<E: EngineTypes>(
    database: &Database,
    with_full_log: bool,
) -> Result<(DurableLog<E>, AppliedState<E>), DatabaseOpenError> {
    let (mut disk, mut applied_state) = (DurableLog::default(), AppliedState::default());
    let (mut values, mut sessions) = (BTreeMap::new(), BTreeMap::new());
    let (mut data, mut meta) = (None, None);
    let mut load_row = |(name, value): (&Vec<u8>, &Vec<u8>)| -> Result<(), DatabaseOpenError> {
        let corrupt = || DatabaseOpenError::Corrupt {
            part: format!("the row {name:?}"),
        };
        let row = RowKey::decode(name).ok_or_else(corrupt)?;
        match row.0 {
            RowKind::Snapshot => data = Some(decode_row(row, value)?),
            RowKind::SnapshotMeta => meta = Some(decode_row(row, value)?),
            RowKind::Purged => disk.purged = Some(decode_row(row, value)?),
            RowKind::Membership => applied_state.membership = decode_row(row, value)?,
            RowKind::Value => drop(values.insert(Key(row.1 as u32), decode_row(row, value)?)),
            RowKind::Session => drop(sessions.insert(row.1, decode_row(row, value)?)),
            RowKind::Entry => drop(disk.log.insert(row.1, decode_row(row, value)?)),
            RowKind::Applied => applied_state.applied = Some(decode_row(row, value)?),
            RowKind::Committed => disk.committed = Some(decode_row(row, value)?),
            RowKind::Incarnation => disk.incarnation = Some(decode_row(row, value)?),
            RowKind::Vote => disk.vote = Some(decode_row(row, value)?),
        }
        Ok(())
    };
    database.read(|rows| {
        let is_entry = |name: &Vec<u8>| name.first() == Some(&(RowKind::Entry as u8));
        let last = rows.keys().rfind(|name| is_entry(name));
        let is_wanted = |name: &Vec<u8>| with_full_log || !is_entry(name) || Some(name) == last;
        rows.iter()
            .filter(|(name, _)| is_wanted(name))
            .try_for_each(&mut load_row)
    })?;
    disk.snapshot = meta.zip(data).map(|(meta, data)| StoredSnapshot { meta, data });
    applied_state.store = KvStore::from_parts(values, sessions);
    Ok((disk, applied_state))
}

/// Writes `changes` atomically.
///
/// # Errors
/// Returns an error if the disk fails or is full.
pub fn write_changes<E: EngineTypes>(database: &Database, changes: Vec<StateChange<E>>) -> io::Result<()> {
    let mut rows = Vec::with_capacity(2 * changes.len());
    changes.iter().for_each(|change| push_row_changes(change, &mut rows));
    database.write(rows)
}

/// Appends the row changes that implement `change`.
fn push_row_changes<E: EngineTypes>(change: &StateChange<E>, rows: &mut Vec<row_database::RowChange>) {
    match change {
        StateChange::Incarnation(incarnation) => rows.push(RowKey(RowKind::Incarnation, 0).set(incarnation)),
        StateChange::Vote(vote) => rows.push(RowKey(RowKind::Vote, 0).set(vote)),
        StateChange::Committed(Some(committed)) => rows.push(RowKey(RowKind::Committed, 0).set(committed)),
        StateChange::Committed(None) => rows.push(RowKey(RowKind::Committed, 0).remove_from()),
        StateChange::Append(entries) => {
            rows.extend(
                entries
                    .iter()
                    .map(|entry| RowKey(RowKind::Entry, E::index(&E::position(entry))).set(entry)),
            );
        }
        StateChange::Truncate(from) => rows.push(RowKey(RowKind::Entry, *from).remove_from()),
        StateChange::Purge(upto) => {
            rows.push(RowKey(RowKind::Entry, 0).remove_through(E::index(upto)));
            rows.push(RowKey(RowKind::Purged, 0).set(upto));
        }
        StateChange::Apply(effects) => push_effects(effects, rows),
        StateChange::ReplaceState(applied_state) => {
            rows.extend([RowKind::Value, RowKind::Session].map(|kind| RowKey(kind, 0).remove_from()));
            let effects = ApplyEffects {
                last_applied: applied_state.applied,
                membership: Some(applied_state.membership.clone()),
                values: applied_state
                    .store
                    .values()
                    .iter()
                    .map(|(key, value)| (*key, Some(*value)))
                    .collect(),
                sessions: applied_state
                    .store
                    .sessions()
                    .iter()
                    .map(|(id, session)| (*id, *session))
                    .collect(),
                expired_sessions: Vec::new(),
            };
            push_effects::<E>(&effects, rows);
        }
        StateChange::Snapshot(snapshot) => {
            rows.push(RowKey(RowKind::SnapshotMeta, 0).set(&snapshot.meta));
            rows.push(RowKey(RowKind::Snapshot, 0).set(&snapshot.data));
        }
    }
}

fn push_effects<E: EngineTypes>(effects: &ApplyEffects<E>, rows: &mut Vec<row_database::RowChange>) {
    rows.extend(effects.values.iter().map(|(key, value)| {
        let row = RowKey(RowKind::Value, u64::from(key.0));
        value
            .as_ref()
            .map_or_else(|| row.remove_through(row.1), |value| row.set(value))
    }));
    rows.extend(
        effects
            .sessions
            .iter()
            .map(|(id, session)| RowKey(RowKind::Session, *id).set(session)),
    );
    rows.extend(
        effects
            .expired_sessions
            .iter()
            .map(|id| RowKey(RowKind::Session, *id).remove_through(*id)),
    );
    rows.extend(
        effects
            .membership
            .as_ref()
            .map(|members| RowKey(RowKind::Membership, 0).set(members)),
    );
    rows.extend(
        effects
            .last_applied
            .as_ref()
            .map(|upto| RowKey(RowKind::Applied, 0).set(upto)),
    );
}
