//! What a raft-rs node keeps on its disk. Unlike the store on openraft, it also keeps its applied state there, because raft-rs
//! takes the configuration from that.

use super::storage::{Members, SnapshotMetadata, StoredEntry, Vote};
use schism_kv::kv::{ApplyResult, DEFAULT_MAX_SESSIONS, KvStore};
use schism_kv::simulation::durability_probe::{LogOutline, ProbedState};
use schism_kv::simulation::protocol;
use schism_kv::simulation::state_fields::{applied_state_fields, describe_state};
use schism_kv::storage::DurableState;
use schism_sim::host::Host;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, LogPosition};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Everything on the disk.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredState {
    pub disk: Disk,
    pub machine: Machine,
}

/// The protocol state (Raft paper, figure 2) and the latest snapshot.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Disk {
    /// Whether this is a new disk of a running cluster, which has not caught up with a leader yet.
    pub is_joining: bool,
    pub vote: Option<Vote>,
    /// The highest position known to be committed.
    pub committed: Option<LogPosition>,
    /// The entries after `purged`.
    pub log: BTreeMap<u64, StoredEntry>,
    /// The last entry that was purged from the log.
    pub purged: Option<LogPosition>,
    pub snapshot: Option<StoredSnapshot>,
}

impl Disk {
    /// Returns the position of the last entry, or of the last purged entry if the log is empty.
    pub(crate) fn last_position(&self) -> Option<LogPosition> {
        self.log.values().next_back().map(|entry| entry.at).or(self.purged)
    }
}

/// A snapshot on the disk.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct StoredSnapshot {
    pub meta: SnapshotMetadata,
    /// The encoded [`Machine`].
    pub data: Vec<u8>,
}

/// The state that results from applying log entries.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub store: KvStore,
    /// The last entry applied.
    pub applied: Option<LogPosition>,
    /// The membership as of that entry.
    pub membership: Members,
}

impl Machine {
    /// Applies an entry. A membership change has no effect here, because only raft-rs can compute its result.
    pub(crate) fn apply(&mut self, entry: &StoredEntry) -> Option<ApplyResult> {
        self.applied = Some(entry.at);
        let command = protocol::from_command(&entry.command()?);
        Some(self.store.apply(&command, DEFAULT_MAX_SESSIONS))
    }

    pub(crate) fn snapshot(&self) -> StoredSnapshot {
        let meta = SnapshotMetadata {
            upto: self.applied,
            members: self.membership.clone(),
        };
        StoredSnapshot {
            meta,
            data: encode(self),
        }
    }
}

/// Describes an encoded [`Machine`] for reports, and returns its hash.
pub(crate) fn describe_machine(host: &Host, data: &[u8]) -> u64 {
    describe_state(host, data, |data| {
        let machine: Machine = decode(data)?;
        Some(applied_state_fields(
            &machine.store,
            &machine.membership,
            machine.applied,
        ))
    })
}

/// A change to a [`StoredState`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Change {
    /// The node has caught up.
    Joined,
    Vote(Vote),
    Committed(LogPosition),
    Append(Vec<StoredEntry>),
    /// The log was truncated from this index, inclusive.
    Truncate(u64),
    /// The log was purged up to this position, inclusive.
    Purge(LogPosition),
    Apply(StoredEntry),
    Members(Members),
    /// An installed snapshot replaced the applied state.
    ReplaceMachine(Machine),
    Snapshot(StoredSnapshot),
}

impl DurableState for StoredState {
    const FORMAT: &'static str = "schism raft-rs storage 2";
    type Change = Change;

    fn apply(&mut self, change: Change) {
        let StoredState { disk, machine } = self;
        match change {
            Change::Joined => disk.is_joining = false,
            Change::Vote(vote) => disk.vote = Some(vote),
            Change::Committed(upto) => disk.committed = Some(upto),
            Change::Append(entries) => disk
                .log
                .extend(entries.into_iter().map(|entry| (entry.at.index, entry))),
            Change::Truncate(from) => drop(disk.log.split_off(&from)),
            Change::Purge(upto) => {
                disk.log = disk.log.split_off(&(upto.index + 1));
                disk.purged = Some(upto);
            }
            Change::Apply(entry) => drop(machine.apply(&entry)),
            Change::Members(members) => machine.membership = members,
            Change::ReplaceMachine(new) => *machine = new,
            Change::Snapshot(snapshot) => disk.snapshot = Some(snapshot),
        }
    }
}

impl ProbedState for StoredState {
    fn outline(&self) -> LogOutline {
        let vote = self.disk.vote.unwrap_or_default();
        let snapshot = self.disk.snapshot.as_ref().and_then(|snapshot| snapshot.meta.upto);
        LogOutline {
            term: vote.term,
            candidate: HostId(vote.candidate as u16),
            last: self.disk.last_position(),
            purged: self.disk.purged.map_or(0, |purged| purged.index),
            snapshot: snapshot.map_or(0, |upto| upto.index),
        }
    }

    fn recovered_state(&self, host: &Host) -> Option<(u64, u64)> {
        let applied = self.machine.applied?;
        Some((applied.index, describe_machine(host, &encode(&self.machine))))
    }
}
