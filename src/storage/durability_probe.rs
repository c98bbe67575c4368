//! Records the state that a node would recover if it lost power now.
//!
//! Some bugs show only if power fails within a window of a few milliseconds, and even then they often do no visible
//! harm. Examples are granting a vote before it is synced, or deleting the old vote before writing the new one. Disks
//! are therefore probed in every run, without injecting a fault. Before a write, the probe copies the disk as a power
//! loss would leave it, and opens the copy. The contents are recorded just before the sync, when the durable state lags
//! furthest behind memory. They can then be compared with the node's responses.
//!
//! If the last commit reached the disk and nothing is unsynced, the probe reads the node's own database instead, which
//! holds the same state and is much faster to read. However, a process reads its own writes from memory. Only a copy
//! shows whether the next process would find the records that were appended after recovery. The first few probes of
//! each process, and of each compacted journal, therefore always use a copy.

use super::disk_layout;
use super::state_fields::{describe_applied_state, describe_store};
use super::state_types::{AppliedState, DurableLog, EngineTypes, StateChange};
use schism_run::systems::row_database::Database;
use schism_sim::host::{Host, lock};
use schism_trace::postcard_encoding::encode;
use schism_trace::time::TrueTime;
use schism_trace::{EventKind, HostId};
use std::sync::Mutex;
use std::time::Duration;

/// The interval between probes of a disk that only receives new entries.
const ROUTINE_PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of probes at the start of each process or journal that use a disk copy. The first runs before any
/// write, and the others check the first few writes.
const INITIAL_COPY_PROBES: u32 = 3;

/// The probe's state as of the previous commit.
struct ProbeState {
    /// The generation of the journal, or `None` before the first commit.
    generation: Option<u64>,
    /// The number of probes of that generation so far.
    probes: u32,
    /// The time of the last probe.
    probed_at: TrueTime,
    /// Whether the previous commit changed only the end of the log.
    was_routine: bool,
    /// The disk's operation count, if it had no unsynced data.
    synced_operations: Option<u64>,
}

/// The data that a probe reads.
#[derive(PartialEq, Eq)]
enum ProbeSource {
    LiveDatabase,
    DiskCopy,
}

impl ProbeState {
    /// Starts counting probes again if the journal has been compacted since the previous commit.
    fn observe_generation(&mut self, host: &Host, generation: u64) {
        let previous = self.generation.replace(generation);
        if previous.is_some_and(|previous| previous != generation) {
            host.record(EventKind::JournalCompacted);
            self.probes = 0;
            self.was_routine = false;
        }
    }

    /// Notes the commit of `changes`, and returns what to read before it, or `None` if no probe is due.
    fn observe_commit<E: EngineTypes>(&mut self, host: &Host, changes: &[StateChange<E>]) -> Option<ProbeSource> {
        let is_routine = changes.iter().all(is_routine_change);
        let was_routine = std::mem::replace(&mut self.was_routine, is_routine);

        // The number of disk operations so far, or `None` while the disk has unsynced writes.
        let operations = host.disk_operations_if_synced();
        let previous_operations = std::mem::replace(&mut self.synced_operations, operations);

        let now = host.now();
        let was_probed_recently = now - self.probed_at < ROUTINE_PROBE_INTERVAL;
        if is_routine && was_routine && was_probed_recently {
            return None;
        }

        self.probed_at = now;
        self.probes += 1;
        Some(self.choose_source(previous_operations, operations))
    }

    /// Selects what a probe reads, given the numbers of disk operations at the previous commit and at this one.
    fn choose_source(&self, previous_operations: Option<u64>, operations: Option<u64>) -> ProbeSource {
        if self.probes <= INITIAL_COPY_PROBES {
            return ProbeSource::DiskCopy;
        }

        // The live database shows what is durable only if the previous commit reached the disk and was synced.
        // Otherwise, its data may exist only in memory.
        match (previous_operations, operations) {
            (Some(before), Some(after)) if before < after => ProbeSource::LiveDatabase,
            _ => ProbeSource::DiskCopy,
        }
    }
}

/// Returns whether `change` leaves the vote, the snapshot and the existing entries as they are.
fn is_routine_change<E: EngineTypes>(change: &StateChange<E>) -> bool {
    matches!(
        change,
        StateChange::Append(_) | StateChange::Apply(_) | StateChange::Committed(_)
    )
}

/// Returns a probe that inspects the disk of `host` before a commit.
///
/// The probe always runs before a commit that changes votes, snapshots or existing entries, and again before the next
/// commit. For other commits, it runs only periodically.
pub fn durability_probe<E: EngineTypes>(
    host: &Host,
) -> impl Fn(&Database, &[StateChange<E>]) -> Option<[EventKind; 2]> + Send + Sync + 'static {
    let host = host.clone();
    let state = Mutex::new(ProbeState {
        generation: None,
        probes: 0,
        probed_at: TrueTime::ZERO,
        was_routine: true,
        synced_operations: None,
    });

    move |database, changes| {
        lock(&state).observe_generation(&host, database.generation());
        let source = lock(&state).observe_commit(&host, changes)?;

        if source == ProbeSource::LiveDatabase
            && let Ok((disk, applied)) = disk_layout::load_with_last_entry::<E>(database)
        {
            return Some([surviving_log(&disk), surviving_state(&host, &disk, &applied)]);
        }

        // Recover from a copy of the durable data, as the node would after a power loss.
        let copy = host.durable_disk_copy()?;
        let recovered = disk_layout::open_database::<E>(copy)
            .and_then(|database| disk_layout::load_with_last_entry::<E>(&database));
        // A node that cannot start has no surviving state.
        let (disk, applied) = recovered.unwrap_or_default();
        Some([surviving_log(&disk), surviving_state(&host, &disk, &applied)])
    }
}

fn surviving_log<E: EngineTypes>(disk: &DurableLog<E>) -> EventKind {
    let (term, candidate) = disk.vote.as_ref().map_or((0, HostId::WORLD), E::term_and_candidate);
    EventKind::SurvivingLog {
        term,
        candidate,
        last: disk.last_position().as_ref().map(E::trace_position),
    }
}

/// Returns the event that describes the state which a node could provide after recovering `disk` and `applied_state`.
fn surviving_state<E: EngineTypes>(host: &Host, disk: &DurableLog<E>, applied_state: &AppliedState<E>) -> EventKind {
    let index = |at: &Option<E::Position>| at.as_ref().map_or(0, E::index);
    let purged = index(&disk.purged);

    // A follower that needs purged entries is sent the snapshot. If the snapshot ends before the purge point, that
    // outdated snapshot is the only state that this node can provide.
    let snapshot = disk.snapshot.as_ref().and_then(|snapshot| snapshot.decode_state().ok());
    let provided = match &snapshot {
        Some(snapshot) if index(&snapshot.applied) < purged => snapshot,
        _ => applied_state,
    };
    let applied = index(&provided.applied);

    // Hash the state in the same way as a snapshot. At index 0, the state may have either no members or openraft's
    // initial membership. The store is the same in both cases, so hash only the store.
    let state = if applied == 0 {
        describe_store(host, encode(&provided.store))
    } else {
        describe_applied_state::<E>(host, encode(provided))
    };

    EventKind::SurvivingState { purged, applied, state }
}
