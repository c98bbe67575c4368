//! Crash consistency of the journal. Synced data must survive a power loss at any point of a write or compaction. Any
//! unsynced data that survives must be a prefix of the later writes.

use schism_run::RunPlan;
use schism_run::systems::row_database::{Database, DatabaseOpenError, RowChange};
use schism_scenario::Scenario;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::sim::simulate;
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

/// Returns the number in `row`, or 0 if there is no such row.
fn read_number(database: &Database, row: &str) -> u64 {
    let Some(bytes) = database.read(|rows| rows.get(row.as_bytes()).cloned()) else {
        return 0;
    };
    String::from_utf8(bytes)
        .unwrap()
        .parse()
        .expect("the row should hold a number")
}

fn set(row: &str, value: &str) -> RowChange {
    RowChange::Set {
        row: row.into(),
        value: value.into(),
    }
}

/// Returns the recovered count. Asserts that it agrees with the rows that are written together with it and just before
/// it.
fn read_checked_count(database: &Database) -> u64 {
    let number = read_number(database, "count");
    let before = read_number(database, "before");
    assert_eq!(read_number(database, "together"), number, "writes should be atomic");
    assert!(
        (number..=number + 1).contains(&before),
        "{before} was written before {number}"
    );
    number
}

/// Writes the count `number`, between other changes: `size` bytes of padding, and a row that is added and removed.
fn write_count(database: &Database, number: u64, size: usize) -> std::io::Result<()> {
    let count = number.to_string();
    database.write(vec![set("before", &count)])?;
    database.write(vec![set(&format!("large {}", number % 3), &"x".repeat(size))])?;
    database.write(vec![set("count", &count), set("together", &count)])?;

    let removed = format!("gone {number}").into_bytes();
    database.write(vec![RowChange::Set {
        row: removed.clone(),
        value: vec![1],
    }])?;
    database.write(vec![RowChange::Remove {
        first: removed.clone(),
        last: removed,
    }])
}

/// Increments a persistent counter forever, writing `size` bytes of padding with each increment.
async fn run_counter(host: &Host, size: usize, observations: &Mutex<Observations>) -> Result<(), DatabaseOpenError> {
    let database = Database::open(host.disk(), "count 1")?;
    let mut number = read_checked_count(&database);

    let synced = observations.lock().unwrap().synced;
    let recovery = Recovery { count: number, synced };
    observations.lock().unwrap().recovered.push(recovery);

    loop {
        number += 1;
        write_count(&database, number, size)?;
        host.sleep(Duration::from_millis(10)).await;
        database.sync()?;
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
            // The operation during which the power fails returns an error.
            let _ = run_counter(&host, size, &observations).await;
            std::future::pending().await
        })
    };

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

    let observations = observations.lock().unwrap();
    observations.recovered.clone()
}

#[test]
fn synced_data_survives_power_loss_at_any_operation() {
    // Each round has five writes and a sync, plus three operations if it compacts.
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

/// A process crashes between a write and its sync. The next process recovers the write and relies on it, and then power
/// fails.
#[test]
fn recovered_data_is_durable() {
    for seed in 0..40 {
        let crash = r#"fault = "crash", at_ms = 1000, for_ms = 5, target = "n1""#;
        let power = r#"fault = "power_loss", at_ms = 1010, for_ms = 100, target = "n1", torn = true"#;
        let recovered = recovered_counts(&format!("{{ {crash} }}, {{ {power} }}"), 10, seed);

        assert_eq!(recovered.len(), 3, "seed {seed}: {recovered:?}");
        assert!(recovered[2].count >= recovered[1].count, "seed {seed}: {recovered:?}");
    }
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
