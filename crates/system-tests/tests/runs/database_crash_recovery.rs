//! Crash consistency of the journal. Synced data must survive a power loss at any point of a write or compaction. Any
//! unsynced data that survives must be a prefix of the later writes.

use schism_kv::simulation::JOURNAL_SLACK_BYTES;
use schism_kv::simulation::sim_host::{SimDisk, SimHost};
use schism_kv::storage::journal::OpenError;
use schism_kv::storage::{DurableState, Storage};
use schism_run::RunPlan;
use schism_scenario::Scenario;
use schism_sim::disk::block_device::BlockDevice;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::sim::simulate;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The counts that a node's processes recovered and synced.
#[derive(Default)]
struct Observations {
    recovered: Vec<Recovery>,
    synced: u64,
}

/// The start of one process.
#[derive(Debug, Clone)]
struct Recovery {
    /// The count that the process found on disk.
    count: u64,
    /// The last count that was synced before it started.
    synced: u64,
}

impl Recovery {
    /// Returns whether the process found the synced count, or the one that was being written.
    fn has_synced_count(&self) -> bool {
        (self.synced..=self.synced + 1).contains(&self.count)
    }
}

/// A counter, and data that makes its records large.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
    /// The number of times that the padding was replaced.
    paddings: u64,
    padding: String,
}

#[derive(Clone, Serialize, Deserialize)]
enum CounterChange {
    Increment,
    Pad(String),
}

impl DurableState for Counter {
    const FORMAT: &'static str = "count 1";
    type Change = CounterChange;

    fn apply(&mut self, change: CounterChange) {
        match change {
            CounterChange::Increment => self.count += 1,
            CounterChange::Pad(padding) => {
                self.paddings += 1;
                self.padding = padding;
            }
        }
    }
}

/// Increments a persistent counter forever, writing `size` bytes of padding with each increment.
async fn run_counter(host: &Host, size: usize, observations: &Mutex<Observations>) -> Result<(), OpenError> {
    let sim_host = SimHost::new(host.clone());
    let storage = Storage::open(sim_host, SimDisk(host.disk()), JOURNAL_SLACK_BYTES, Counter::default)?;
    let mut number = storage.read().count;
    assert_eq!(storage.read().paddings, number, "a commit should be atomic");

    let synced = observations.lock().unwrap().synced;
    let recovery = Recovery { count: number, synced };
    observations.lock().unwrap().recovered.push(recovery);

    loop {
        number += 1;
        storage.update(CounterChange::Pad("x".repeat(size)));
        storage.update(CounterChange::Increment);
        host.sleep(Duration::from_millis(10)).await;
        storage.flushed().await?;
        observations.lock().unwrap().synced = number;
    }
}

/// A padding size that causes a compaction every few rounds.
const LARGE_PADDING: usize = 40_000;

/// Runs the counter under `faults` and returns the recovered and synced count of each process. The seed determines
/// which parts of a torn write reach the disk.
fn recovered_counts(faults: &str, size: usize, seed: u64) -> Vec<Recovery> {
    let observations = Arc::<Mutex<Observations>>::default();
    let shared = observations.clone();
    let node = move |host: Host| -> ProcessFuture {
        let observations = shared.clone();
        Box::pin(async move {
            // An operation that fails, or during which the power fails, returns an error.
            let _ = run_counter(&host, size, &observations).await;
            std::future::pending().await
        })
    };
    simulate_node(faults, seed, node);

    let observations = observations.lock().unwrap();
    observations.recovered.clone()
}

/// Runs one node for four seconds under `faults`.
fn simulate_node(faults: &str, seed: u64, node: impl Fn(Host) -> ProcessFuture + 'static) {
    let text = format!(
        r#"
version = 1
name = "lives"
title = "A node crashes and restarts"
sites = [{{ name = "a", nodes = 1, clients = 1 }}]
timing = {{ duration_ms = 4000 }}
workload = {{ operations = 1 }}
faults = [{faults}]
"#
    );
    let run_spec = Scenario::parse("lives", &text).unwrap().generate(seed).unwrap();
    simulate(&RunPlan::new(&run_spec).spec, &Rc::new(node)).unwrap();
}

#[test]
fn synced_data_survives_power_loss_at_any_operation() {
    // Each round has a write, a sync, a write of the header and another sync. Some also make the disk grow.
    for at in (1..140).step_by(9) {
        let power = r#"fault = "power_loss", target = "n1", torn = true"#;
        let first = format!("{{ {power}, at_ms = 1000, for_ms = 1000, at_operation = {at} }}");
        let second = format!("{{ {power}, at_ms = 3000, for_ms = 100 }}");
        let recovered = recovered_counts(&format!("{first}, {second}"), LARGE_PADDING, 5);

        let context = format!("operation {at}: {recovered:?}");
        assert_eq!(recovered.len(), 3, "{context}");
        assert!(recovered.iter().all(Recovery::has_synced_count), "{context}");
        assert!(recovered[1].count > 20, "{context}");
        assert!(recovered[2].count > recovered[1].count, "{context}");
    }
}

/// Power fails while the database is being created or soon after. The node must still be able to start.
#[test]
fn power_loss_during_creation_leaves_usable_disk() {
    for (at, seed) in (1..6).flat_map(|at| (0..20).map(move |seed| (at, seed))) {
        let power = r#"fault = "power_loss", at_ms = 0, for_ms = 500, target = "n1", torn = true"#;
        let recovered = recovered_counts(&format!("{{ {power}, at_operation = {at} }}"), LARGE_PADDING, seed);
        assert!(
            recovered.last().is_some_and(|last| last.count <= 1),
            "operation {at}, seed {seed}: {recovered:?}"
        );
    }
}

/// A write or sync fails. The next process reads the cache and relies on it, and then the power fails, either before
/// that process has synced anything or after it has.
#[test]
fn recovered_data_is_durable_after_a_disk_error() {
    for (at, power_ms) in (1..20).flat_map(|at| [(at, 310), (at, 400)]) {
        let error = format!(r#"fault = "disk_errors", at_ms = 100, for_ms = 150, target = "n1", at_operation = {at}"#);
        let crash = r#"fault = "crash", at_ms = 300, for_ms = 5, target = "n1""#;
        let power = format!(r#"fault = "power_loss", at_ms = {power_ms}, for_ms = 3500, target = "n1""#);
        let recovered = recovered_counts(&format!("{{ {error} }}, {{ {crash} }}, {{ {power} }}"), 5000, 5);

        let context = format!("operation {at}, power loss at {power_ms} ms: {recovered:?}");
        assert_eq!(recovered.len(), 3, "{context}");
        assert!(recovered.iter().all(Recovery::has_synced_count), "{context}");
        assert!(recovered[2].count >= recovered[1].count, "{context}");
    }
}

/// Runs a node that syncs the byte 1 and then the byte 2 under `fault`, syncs again later, crashes, and loses power.
/// Returns the byte that each later process reads.
fn bytes_after_sync_under(fault: &str) -> Vec<u8> {
    let observed = Arc::new(Mutex::new(Vec::new()));
    let shared = observed.clone();
    let node = move |host: Host| -> ProcessFuture {
        let observed = shared.clone();
        Box::pin(async move {
            let disk = host.disk();
            if disk.is_empty().unwrap() {
                disk.write(0, &[1]).unwrap();
                disk.sync_data().unwrap();
                disk.write(0, &[2]).unwrap();
                host.sleep(Duration::from_millis(200)).await;
                let _ = disk.sync_data();
                host.sleep(Duration::from_millis(200)).await;
                disk.sync_data().unwrap();
            } else {
                let mut byte = [0];
                disk.read(0, &mut byte).unwrap();
                disk.sync_data().unwrap();
                observed.lock().unwrap().push(byte[0]);
            }
            std::future::pending().await
        })
    };

    let fault = format!(r#"{{ {fault}, at_ms = 100, for_ms = 200, target = "n1" }}"#);
    let crash = r#"{ fault = "crash", at_ms = 1000, for_ms = 100, target = "n1" }"#;
    let power = r#"{ fault = "power_loss", at_ms = 2000, for_ms = 100, target = "n1" }"#;
    simulate_node(&format!("{fault}, {crash}, {power}"), 1, node);
    observed.lock().unwrap().clone()
}

#[test]
fn data_of_a_failed_sync_is_readable_only_until_the_power_fails() {
    let one_error = r#"fault = "disk_errors", at_operation = 1"#;
    let failing_disk = r#"fault = "disk_errors""#;
    let slow_disk = r#"fault = "slow_disk", extra_ms = 5"#;

    assert_eq!(bytes_after_sync_under(one_error), [2, 1]);
    assert_eq!(bytes_after_sync_under(failing_disk), [2, 1]);
    assert_eq!(bytes_after_sync_under(slow_disk), [2, 2]);
}

#[test]
fn zeroed_sector_stops_the_node_or_spares_the_synced_data() {
    let fault = r#"{ fault = "corrupt_file", zero_sector = true, at_ms = 1000, for_ms = 2900, target = "n1" }"#;

    let mut process_counts = BTreeSet::new();
    for seed in 0..20 {
        let recovered = recovered_counts(fault, 500, seed);
        assert!(recovered.iter().all(Recovery::has_synced_count), "seed {seed}");
        process_counts.insert(recovered.len());
    }

    // The sector belongs to the current journal under some seeds, and to an obsolete one under others.
    assert_eq!(process_counts, BTreeSet::from([1, 2]));
}

#[test]
fn transient_read_corruption_is_retried() {
    let corrupt_reads = r#"{ fault = "corrupt_reads", at_ms = 1500, for_ms = 2000, target = "n1", ppm = 200000 }"#;
    let crashes = [1600, 2000, 2400, 2800]
        .map(|at| format!(r#"{{ fault = "crash", at_ms = {at}, for_ms = 100, target = "n1" }}"#))
        .join(", ");
    let recovered = recovered_counts(&format!("{corrupt_reads}, {crashes}"), LARGE_PADDING, 5);

    assert_eq!(recovered.len(), 5, "{recovered:?}");
    assert!(recovered.iter().all(Recovery::has_synced_count), "{recovered:?}");
}
