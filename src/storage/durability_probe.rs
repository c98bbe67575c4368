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
use super::state_types::{AppliedState, DurableLog, EngineTypes, StateChange};
use schism_core::host::{Host, lock};
use schism_core::rng;
use schism_core::systems::row_database::Database;
use schism_core::systems::wire_codec::encode;
use schism_core::trace::{EventKind, HostId};
use std::sync::Mutex;

/// The interval between probes of a disk that only receives new entries.
const ROUTINE_PROBE_INTERVAL_NS: u64 = 1_000_000_000;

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
    probed_at_ns: u64,
    /// Whether the previous commit changed only the end of the log.
    was_routine: bool,
    /// The disk's operation count, if it had no unsynced data.
    synced_operations: Option<u64>,
}

/// Returns a probe that inspects the disk of `host` before a commit.
///
/// The probe always runs before a commit that changes votes, snapshots or existing entries, and again before the next
/// commit. For other commits, it runs only periodically.
pub fn durability_probe<E: EngineTypes>(
    host: &Host,
) -> impl Fn(&Database, &[StateChange<E>]) -> Option<[EventKind; 2]> + Send + Sync + 'static {
    let host = host.clone();
    let last = Mutex::new(ProbeState {
        generation: None,
        probes: 0,
        probed_at_ns: 0,
        was_routine: true,
        synced_operations: None,
    });

    move |database, changes| {
        let now_ns = host.now_ns();
        let is_routine = changes.iter().all(|change| {
            matches!(
                change,
                StateChange::Append(_) | StateChange::Apply(_) | StateChange::Committed(_)
            )
        });
        let can_use_live_database = {
            let mut last = lock(&last);
            let generation = database.generation();
            if last
                .generation
                .replace(generation)
                .is_some_and(|previous| previous != generation)
            {
                host.record(EventKind::JournalCompacted);
                last.probes = 0;
                last.was_routine = false;
            }

            let settled = host.disk_operations_if_synced();
            let before = std::mem::replace(&mut last.synced_operations, settled);
            let was_routine = std::mem::replace(&mut last.was_routine, is_routine);
            if is_routine && was_routine && now_ns - last.probed_at_ns < ROUTINE_PROBE_INTERVAL_NS {
                return None;
            }
            (last.probed_at_ns, last.probes) = (now_ns, last.probes + 1);
            // If the previous commit caused no disk operation, its data may exist only in memory, so the live database
            // cannot be trusted.
            last.probes > INITIAL_COPY_PROBES && before.zip(settled).is_some_and(|(before, settled)| before < settled)
        };
        if can_use_live_database && let Ok(seen) = disk_layout::load_with_last_entry::<E>(database) {
            return Some(surviving_state_events(&seen));
        }
        let copy = host.durable_disk_copy()?;
        let recovered = disk_layout::open_database::<E>(copy)
            .and_then(|database| disk_layout::load_with_last_entry::<E>(&database));
        // A node that cannot start has no surviving state.
        Some(surviving_state_events(&recovered.unwrap_or_default()))
    }
}

fn surviving_state_events<E: EngineTypes>((disk, applied_state): &(DurableLog<E>, AppliedState<E>)) -> [EventKind; 2] {
    let (term, candidate) = disk.vote.as_ref().map_or((0, HostId::WORLD), E::term_and_candidate);
    let log = EventKind::SurvivingLog {
        term,
        candidate,
        last: disk.last_position().as_ref().map(E::trace_position),
    };
    let index = |at: &Option<E::Position>| at.as_ref().map_or(0, E::index);
    let purged = index(&disk.purged);
    // A follower that needs purged entries is sent the snapshot. If the snapshot ends before the purge point, that
    // outdated snapshot is the only state that this node can provide.
    let outdated = disk.snapshot.as_ref().and_then(|snapshot| snapshot.decode_state().ok());
    let outdated = outdated.filter(|snapshot| index(&snapshot.applied) < purged);
    let applied_state = outdated.as_ref().unwrap_or(applied_state);
    let applied = index(&applied_state.applied);
    // Hash the state in the same way as a snapshot. At index 0, the state may have either no members or openraft's
    // initial membership. The store is the same in both cases, so hash only the store.
    let state = if applied == 0 {
        encode(&applied_state.store)
    } else {
        encode(applied_state)
    };
    let state = rng::hash_bytes(0, &state);
    [log, EventKind::SurvivingState { purged, applied, state }]
}
