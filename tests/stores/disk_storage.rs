//! Tests of on-disk storage: synced data survives a power loss, damage is reported, and foreign data is rejected
//! instead of overwritten.

use schism_checks::Verdict;
use schism_faults::kinds::{FaultKind, FullDisk, PowerLoss};
use schism_faults::schedule::Fault;
use schism_kv::RAFT;
use schism_kv::raft::log_store::{Change, RaftState};
use schism_kv::simulation::JOURNAL_SLACK_BYTES;
use schism_kv::simulation::sim_host::{SimDisk, SimHost};
use schism_kv::storage::journal::{Journal, OpenError};
use schism_kv::storage::{self, Storage};
use schism_run::systems::{Cluster, SystemProperties, SystemUnderTest};
use schism_run::{RunOptions, RunPlan, RunTarget, execute_target, run};
use schism_scenario::{Scenario, load};
use schism_sim::disk::block_device::{BlockDevice, MemoryDevice};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::process_table::StorageFailure;
use schism_sim::host::{Host, current_host};
use schism_sim::sim::{SimOutput, simulate};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs a single-node cluster under `faults` for `duration_ms`.
pub(crate) fn simulate_single_node(
    faults: &str,
    duration_ms: u64,
    seed: u64,
    node: impl Fn(Host) -> ProcessFuture + 'static,
) -> SimOutput {
    let text = format!(
        r#"
version = 1
name = "lives"
title = "A node crashes and restarts"
sites = [{{ name = "a", nodes = 1, clients = 1 }}]
timing = {{ duration_ms = {duration_ms} }}
workload = {{ operations = 1 }}
faults = [{faults}]
"#
    );
    let scenario = Scenario::parse("lives", &text).unwrap();
    let run_spec = scenario.generate(seed).unwrap();

    let (output, _) = simulate(&RunPlan::new(&run_spec).spec, &Rc::new(node)).unwrap();
    output
}

/// Opens the storage of a Raft node on `device`, in a simulated process.
pub(crate) fn open_storage(device: MemoryDevice) -> Storage<SimHost, RaftState> {
    let host = SimHost::without_disk_latency(current_host());
    Storage::open(host, SimDisk(device), JOURNAL_SLACK_BYTES, || RaftState::new(1.into())).unwrap()
}

/// Returns the state on `device`, or `None` if it has none.
fn load_state(device: &MemoryDevice) -> Result<Option<RaftState>, OpenError> {
    let (_, state) = storage::recover(SimDisk(device.clone()), JOURNAL_SLACK_BYTES)?;
    Ok(state)
}

/// Opens a node's storage and saves a vote for each of `terms`.
fn save_votes(device: &MemoryDevice, terms: std::ops::Range<u64>) {
    let device = device.clone();
    simulate_single_node("", 6000, 0, move |_| {
        let device = device.clone();
        let terms = terms.clone();
        Box::pin(async move {
            let storage = open_storage(device);
            for term in terms {
                storage.update(Change::Vote(openraft::Vote::new(term, 3.into())));
                storage.flushed().await.unwrap();
            }
            std::future::pending().await
        })
    });
}

#[test]
fn storage_round_trips_through_reopened_device() {
    let device = MemoryDevice::default();
    for terms in [0..3, 3..2000, 2000..2001] {
        let last = terms.end - 1;
        save_votes(&device, terms);

        let state = load_state(&device).unwrap().unwrap();
        assert_eq!(state.vote, Some(openraft::Vote::new(last, 3.into())));
        assert_eq!(state.log.len(), 0);
    }

    assert!(device.len().unwrap() < 200_000, "compaction should bound the size");
}

#[test]
fn foreign_data_is_rejected_and_left_unchanged() {
    let open_error = |device: &MemoryDevice| {
        load_state(device)
            .expect_err("foreign data should be rejected")
            .to_string()
    };

    let plain_text = MemoryDevice::new("Dear node, this is no database at all. ".repeat(200).into());
    let other_database = MemoryDevice::default();
    Journal::open::<(), _>(Box::new(SimDisk(other_database.clone())), "schism rows 1", 0, Ok).unwrap();
    let zero_prefixed = MemoryDevice::new([&[0; 5000][..], b"data behind an empty beginning"].concat());

    for (device, found) in [
        (plain_text, "Dear node"),
        (other_database, "schism rows 1"),
        (zero_prefixed, "data behind"),
    ] {
        let before = device.to_bytes();
        let error = open_error(&device);

        assert!(error.contains(found), "{error}");
        assert!(error.contains("use an empty disk"), "{error}");
        assert!(device.to_bytes() == before, "{found}");
    }
}

/// This includes the last record, whose damage must not be mistaken for a torn write.
#[test]
fn damage_at_any_byte_is_reported_or_harmless() {
    let device = MemoryDevice::default();
    let last_term = 8;
    save_votes(&device, 0..last_term + 1);
    let last_vote = openraft::Vote::new(last_term, 3.into());
    let original = device.to_bytes();
    let last_used_byte = original.iter().rposition(|byte| *byte != 0).unwrap();

    let load_vote = |bytes| load_state(&MemoryDevice::new(bytes)).map(|state| state.and_then(|state| state.vote));
    let with_flipped_bit = |offset: usize| {
        let mut bytes = original.clone();
        bytes[offset] ^= 1;
        bytes
    };

    for offset in 1..=last_used_byte {
        assert!(
            load_vote(original[..offset].to_vec()).is_err(),
            "truncated at byte {offset}"
        );
        if let Ok(vote) = load_vote(with_flipped_bit(offset)) {
            assert_eq!(vote.as_ref(), Some(&last_vote), "damaged at byte {offset}");
        }
    }

    let error = load_vote(with_flipped_bit(last_used_byte)).unwrap_err().to_string();
    assert!(error.contains("is corrupt"), "{error}");
    assert!(error.contains("restore the node from a peer"), "{error}");
}

/// A cluster that notes whether any node starts from a journal that ends in a torn record.
struct TornRecordDetector {
    cluster: Arc<dyn Cluster>,
    has_found: AtomicBool,
}

impl Cluster for TornRecordDetector {
    fn properties(&self) -> SystemProperties {
        self.cluster.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        if host.durable_disk_copy().is_some_and(|disk| has_torn_record(&disk)) {
            self.has_found.store(true, Ordering::Relaxed);
        }
        self.cluster.node_process(host)
    }
}

impl SystemUnderTest for TornRecordDetector {}

/// Returns whether the data on `disk` ends with the remains of an interrupted write.
fn has_torn_record(disk: &MemoryDevice) -> bool {
    let mut bytes = disk.to_bytes();
    let Some(last_used_byte) = bytes.iter().rposition(|byte| *byte != 0) else {
        return false;
    };

    // The second compaction may move the journal to the front, and so leave an obsolete one behind it.
    let (journal, _) = storage::recover::<RaftState>(SimDisk(disk.clone()), JOURNAL_SLACK_BYTES).unwrap();
    if journal.generation() > 2 {
        return false;
    }

    // Recovery notices damage to any synced record.
    bytes[last_used_byte] ^= 1;
    load_state(&MemoryDevice::new(bytes)).is_ok()
}

/// Runs `seed`, asserts that it has no violation, and returns whether a node started from a torn record.
#[expect(clippy::arc_with_non_send_sync, reason = "`RunTarget` holds its cluster in an `Arc`")]
fn tears_a_record(scenario: &Scenario, seed: u64) -> bool {
    let target = RAFT.instantiate(&scenario.settings);
    let detector = Arc::new(TornRecordDetector {
        cluster: target.cluster,
        has_found: AtomicBool::new(false),
    });
    let target = RunTarget {
        cluster: detector.clone(),
        ..target
    };

    let spec = scenario.generate(seed).unwrap();
    let run = execute_target(&spec, &target, &RunOptions::default()).unwrap();

    if let Some(violation) = run.outcome.violations.first() {
        panic!("{} with seed {seed}: {}", scenario.settings.name, violation.certificate);
    }
    detector.has_found.load(Ordering::Relaxed)
}

#[test]
fn every_fault_scenario_tears_a_record() {
    let scenario = load("every-fault").unwrap().prefer_fast();
    let waits_for_seek = |fault: &Fault| matches!(fault.kind, FaultKind::PowerLoss(PowerLoss { from_seek: true, .. }));
    let mut seeds = (0..40).filter(|seed| scenario.generate(*seed).unwrap().faults.iter().any(waits_for_seek));

    assert!(seeds.any(|seed| tears_a_record(&scenario, seed)));
}

/// A run passes only if a write has failed. The node stops unless compaction has made room for that write.
#[test]
fn full_disk_stops_a_node_unless_compaction_frees_space() {
    let stops = |at_ms| {
        let mut scenario = load("every-fault").unwrap().prefer_fast();
        let kind = FullDisk { target: "n2".into() };
        scenario.nemesis = None;
        scenario.faults = vec![Fault::new(at_ms, Some(2000), kind)];

        let run = run(&scenario, RAFT, 1, &RunOptions::default()).unwrap();
        assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.inconclusive);
        for exit in &run.exits {
            assert_eq!(exit.storage_failure, Some(StorageFailure::DiskFull), "{exit:?}");
        }
        run.outcome.exits.len()
    };

    // Until its first compaction, the journal has no obsolete data in front of it.
    assert!(stops(2000) > 0);
    assert_eq!(stops(15_000), 0);
}
