//! Records the state that a node would recover if it lost power now.
//!
//! Some bugs show only if power fails within a window of a few milliseconds, and even then they often do no visible
//! harm. Examples are granting a vote before it is synced, or deleting the old vote before writing the new one. Disks
//! are therefore probed in every run, without injecting a fault. During a commit, the probe copies the disk as a power
//! loss would leave it, and opens the copy. The contents are recorded just before the sync, when the durable state lags
//! furthest behind memory. They can then be compared with the node's responses.

use super::sim_host::SimDisk;
use crate::shared::Shared;
use crate::storage::{self, DurableState};
use schism_sim::disk::block_device::{BlockDevice, MemoryDevice};
use schism_sim::disk::sim_disk::DiskFile;
use schism_sim::host::Host;
use schism_trace::time::TrueTime;
use schism_trace::{EventKind, HostId, LogPosition};
use std::time::Duration;

/// The interval between probes of a disk that only receives new entries.
const ROUTINE_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The durable state of a node that replicates a log.
pub trait ProbedState: DurableState {
    /// Returns the vote and the extent of the log.
    fn outline(&self) -> LogOutline;

    /// Returns the index and the hash of the state from which the node would go on after a restart, or `None` if it would apply
    /// its log from the start. See [`state_fields`](super::state_fields) for the hash.
    fn recovered_state(&self, host: &Host) -> Option<(u64, u64)>;
}

/// The vote of a node, and the extent of its log. An index is 0 if there is no such entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogOutline {
    /// The term of the vote.
    pub term: u64,
    /// The candidate of the vote, or `HostId::WORLD` if there is none.
    pub candidate: HostId,
    /// The last entry, which may have been purged.
    pub last: Option<LogPosition>,
    /// The index of the last purged entry.
    pub purged: u64,
    /// The index of the last entry in the snapshot.
    pub snapshot: u64,
}

impl LogOutline {
    /// Returns whether the only difference from `earlier` is that the same leader has added entries.
    fn extends(self, earlier: LogOutline) -> bool {
        let keeps_entries = match (earlier.last, self.last) {
            (Some(before), Some(after)) => before.term == after.term && before.index <= after.index,
            _ => false,
        };
        keeps_entries
            && LogOutline {
                last: self.last,
                ..earlier
            } == self
    }
}

/// The probe of one process. It runs at each commit that changes the vote, the snapshot or existing entries, and again at the
/// next. At other commits, it runs only periodically.
pub(super) struct DurabilityProbe {
    host: Host,
    /// A handle that fails once another process owns the disk.
    disk: DiskFile,
    outline_in_memory: Box<dyn Fn() -> LogOutline + Send + Sync>,
    describe_copy: fn(&Host, MemoryDevice) -> [EventKind; 2],
    previous: Shared<PreviousCommit>,
}

#[derive(Default)]
struct PreviousCommit {
    outline: LogOutline,
    was_routine: bool,
    /// The time of the last probe.
    probed_at: TrueTime,
}

impl DurabilityProbe {
    /// Creates the probe for the process on `host` that keeps `state` in memory.
    pub(super) fn new<S: ProbedState>(host: &Host, state: Shared<S>) -> DurabilityProbe {
        DurabilityProbe {
            host: host.clone(),
            disk: host.disk(),
            outline_in_memory: Box::new(move || state.read().outline()),
            describe_copy: describe_copy::<S>,
            previous: Shared::default(),
        }
    }

    /// Notes that a commit has been written. If a probe is due, returns the events that describe what is durable until its sync.
    pub(super) fn examine_disk(&self) -> Option<[EventKind; 2]> {
        let mut previous = self.previous.lock();
        let outline = (self.outline_in_memory)();
        let is_routine = outline.extends(previous.outline);
        let was_routine = std::mem::replace(&mut previous.was_routine, is_routine);
        previous.outline = outline;

        let now = self.host.now();
        let was_probed_recently = now - previous.probed_at < ROUTINE_PROBE_INTERVAL;
        if is_routine && was_routine && was_probed_recently {
            return None;
        }

        previous.probed_at = now;
        Some((self.describe_copy)(&self.host, self.host.durable_disk_copy()?))
    }

    /// Records the result of [`DurabilityProbe::examine_disk`], unless the disk has failed or has a new owner by now.
    pub(super) fn record(&self, events: [EventKind; 2]) {
        if self.disk.len().is_ok() {
            for event in events {
                self.host.record(event);
            }
        }
    }
}

/// Recovers from `copy`, as the node would after a power loss. A node that cannot start has no surviving state.
fn describe_copy<S: ProbedState>(host: &Host, copy: MemoryDevice) -> [EventKind; 2] {
    let recovered = storage::recover::<S>(SimDisk(copy), 0);
    let recovered = recovered.ok().and_then(|(_, state)| state);

    let outline = recovered.as_ref().map(S::outline).unwrap_or_default();
    let state = recovered.and_then(|state| state.recovered_state(host));
    let (applied, state) = state.unwrap_or_default();

    let surviving_log = EventKind::SurvivingLog {
        term: outline.term,
        candidate: outline.candidate,
        last: outline.last,
    };
    let surviving_state = EventKind::SurvivingState {
        purged: outline.purged,
        applied,
        state,
    };
    [surviving_log, surviving_state]
}
