//! The layout on disk of the state of a node that replicates a log, and reading it back.
//!
//! Log, vote, state machine and snapshot are rows of one [database], so that one flush is one point in the node's
//! history.
//!
//! | row | number | value |
//! |---|---|---|
//! | `snapshot`, `snapshot meta` | | bytes; which entries and members it covers |
//! | `purged`, `membership` | | the last entry that was purged; the members |
//! | `value` | key | value |
//! | `session` | session | its last command |
//! | `entry` | index | log entry |
//! | `applied`, `committed`, `vote` | | positions; the vote |

use super::database::{self, Database, OpenError};
use super::durable::{Change, Disk, Effects, Engine, Machine, StoredSnapshot};
use super::rows::{self, decoded};
use crate::host::device::BlockDevice;
use crate::kv::{Key, Store};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::io;

/// The kinds of rows.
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
}

/// The name of a row: its sort, and its number among them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Row(RowKind, u64);

impl Row {
    /// Rows of a sort are ordered by their numbers.
    fn encoded(self) -> Vec<u8> {
        [&[self.0 as u8][..], &self.1.to_be_bytes()].concat()
    }

    fn decoded(bytes: &[u8]) -> Option<Row> {
        let (kind, number) = bytes.split_first()?;
        Some(Row(RowKind::from_repr(*kind)?, u64::from_be_bytes(number.try_into().ok()?)))
    }

    fn set(self, value: &impl Serialize) -> database::Change {
        database::Change::Set { row: self.encoded(), value: rows::encoded(value) }
    }

    /// Removes the rows from this one to the last of its sort.
    fn remove_from(self) -> database::Change {
        self.remove_upto(u64::MAX)
    }

    /// Removes the rows from this one to that of the same sort with number `last`, inclusive.
    fn remove_upto(self, last: u64) -> database::Change {
        database::Change::Remove { first: self.encoded(), last: Row(self.0, last).encoded() }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind: &str = self.0.into();
        match self.0 {
            RowKind::Value | RowKind::Session | RowKind::Entry => write!(f, "{kind} {}", self.1),
            _ => write!(f, "{kind}"),
        }
    }
}

/// Opens the database on a device; a blank device gets a new one.
///
/// # Errors
/// See [`OpenError`]. Data that is not ours is refused and never overwritten.
pub fn open<E: Engine>(device: impl BlockDevice) -> Result<Database, OpenError> {
    Database::open(device, E::FORMAT)
}

/// Reads the whole state.
///
/// # Errors
/// When a row is damaged or the database cannot be read.
pub fn load<E: Engine>(database: &Database) -> Result<(Disk<E>, Machine<E>), OpenError> {
    read(database, true)
}

/// Reads the state, and of the log only the last entry.
///
/// # Errors
/// As [`load`].
pub(crate) fn load_end<E: Engine>(database: &Database) -> Result<(Disk<E>, Machine<E>), OpenError> {
    read(database, false)
}

fn read<E: Engine>(database: &Database, is_log_whole: bool) -> Result<(Disk<E>, Machine<E>), OpenError> {
    let (mut disk, mut machine) = (Disk::default(), Machine::default());
    let (mut values, mut sessions) = (BTreeMap::new(), BTreeMap::new());
    let (mut data, mut meta) = (None, None);
    let mut place = |(name, value): (&Vec<u8>, &Vec<u8>)| -> Result<(), OpenError> {
        let damaged = || OpenError::Damaged { part: format!("the row {name:?}") };
        let row = Row::decoded(name).ok_or_else(damaged)?;
        match row.0 {
            RowKind::Snapshot => data = Some(decoded(row, value)?),
            RowKind::SnapshotMeta => meta = Some(decoded(row, value)?),
            RowKind::Purged => disk.purged = Some(decoded(row, value)?),
            RowKind::Membership => machine.membership = decoded(row, value)?,
            RowKind::Value => drop(values.insert(Key(row.1 as u32), decoded(row, value)?)),
            RowKind::Session => drop(sessions.insert(row.1, decoded(row, value)?)),
            RowKind::Entry => drop(disk.log.insert(row.1, decoded(row, value)?)),
            RowKind::Applied => machine.applied = Some(decoded(row, value)?),
            RowKind::Committed => disk.committed = Some(decoded(row, value)?),
            RowKind::Vote => disk.vote = Some(decoded(row, value)?),
        }
        Ok(())
    };
    database.read(|rows| {
        let is_entry = |name: &Vec<u8>| name.first() == Some(&(RowKind::Entry as u8));
        let last = rows.keys().rfind(|name| is_entry(name));
        let is_wanted = |name: &Vec<u8>| is_log_whole || !is_entry(name) || Some(name) == last;
        rows.iter().filter(|(name, _)| is_wanted(name)).try_for_each(&mut place)
    })?;
    disk.snapshot = meta.zip(data).map(|(meta, data)| StoredSnapshot { meta, data });
    machine.store = Store::from_parts(values, sessions);
    Ok((disk, machine))
}

/// Writes changes, all or none of them.
///
/// # Errors
/// When the disk refuses.
pub fn write<E: Engine>(database: &Database, changes: Vec<Change<E>>) -> io::Result<()> {
    let mut rows = Vec::with_capacity(2 * changes.len());
    changes.iter().for_each(|change| add(change, &mut rows));
    database.write(rows)
}

/// Adds what a change does to the rows.
fn add<E: Engine>(change: &Change<E>, rows: &mut Vec<database::Change>) {
    match change {
        Change::Vote(vote) => rows.push(Row(RowKind::Vote, 0).set(vote)),
        Change::Committed(Some(committed)) => rows.push(Row(RowKind::Committed, 0).set(committed)),
        Change::Committed(None) => rows.push(Row(RowKind::Committed, 0).remove_from()),
        Change::Append(entries) => {
            rows.extend(entries.iter().map(|entry| Row(RowKind::Entry, E::index(&E::position(entry))).set(entry)));
        }
        Change::Truncate(from) => rows.push(Row(RowKind::Entry, *from).remove_from()),
        Change::Purge(upto) => {
            rows.push(Row(RowKind::Entry, 0).remove_upto(E::index(upto)));
            rows.push(Row(RowKind::Purged, 0).set(upto));
        }
        Change::Apply(effects) => apply(effects, rows),
        Change::Machine(machine) => {
            rows.extend([RowKind::Value, RowKind::Session].map(|kind| Row(kind, 0).remove_from()));
            let effects = Effects {
                upto: machine.applied,
                membership: Some(machine.membership.clone()),
                values: machine.store.values().iter().map(|(key, value)| (*key, Some(*value))).collect(),
                sessions: machine.store.sessions().iter().map(|(id, session)| (*id, *session)).collect(),
            };
            apply::<E>(&effects, rows);
        }
        Change::Snapshot(snapshot) => {
            rows.push(Row(RowKind::SnapshotMeta, 0).set(&snapshot.meta));
            rows.push(Row(RowKind::Snapshot, 0).set(&snapshot.data));
        }
    }
}

fn apply<E: Engine>(effects: &Effects<E>, rows: &mut Vec<database::Change>) {
    rows.extend(effects.values.iter().map(|(key, value)| {
        let row = Row(RowKind::Value, u64::from(key.0));
        value.as_ref().map_or_else(|| row.remove_upto(row.1), |value| row.set(value))
    }));
    rows.extend(effects.sessions.iter().map(|(id, session)| Row(RowKind::Session, *id).set(session)));
    rows.extend(effects.membership.as_ref().map(|members| Row(RowKind::Membership, 0).set(members)));
    rows.extend(effects.upto.as_ref().map(|upto| Row(RowKind::Applied, 0).set(upto)));
}
