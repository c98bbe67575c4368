//! Crash consistency of the journal. Synced data must survive a power loss at any point of a write or compaction. Any
//! unsynced data that survives must be a prefix of the later writes.

use schism_core::executor::host_task::ProcessFuture;
use schism_core::host::Host;
use schism_core::run::RunPlan;
use schism_core::scenario::Scenario;
use schism_core::sim::simulate;
use schism_core::systems::row_database::{Database, DatabaseOpenError, RowChange};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The counts that a node's processes recovered and synced.
#[derive(Default)]
struct Observations {
    /// For each process, the count that it recovered and the last count that was synced before it started.
    recovered: Vec<(u64, u64)>,
    synced: u64,
}

fn set(row: &str, value: &str) -> RowChange {
    RowChange::Set {
        row: row.into(),
        value: value.into(),
    }
}

/// Increments a persistent counter forever, writing `size` bytes of padding with each increment.
async fn run_counter(host: &Host, size: usize, observations: &Mutex<Observations>) -> Result<(), DatabaseOpenError> {
    let database = Database::open(host.disk(), "count 1")?;
    let text = |row: &str| database.read(|rows| rows.get(row.as_bytes()).cloned());
    let read = |row| {
        text(row).map_or(0, |text| {
            String::from_utf8(text)
                .unwrap()
                .parse()
                .expect("the row should hold a number")
        })
    };
    let (mut number, before): (u64, u64) = (read("count"), read("before"));
    assert_eq!(read("together"), number, "writes should be atomic");
    assert!(
        (number..=number + 1).contains(&before),
        "{before} was written before {number}"
    );
    {
        let mut observations = observations.lock().unwrap();
        let synced = observations.synced;
        observations.recovered.push((number, synced));
    }
    loop {
        number += 1;
        let (count, removed) = (number.to_string(), format!("gone {number}").into_bytes());
        database.write(vec![set("before", &count)])?;
        database.write(vec![set(&format!("large {}", number % 3), &"x".repeat(size))])?;
        database.write(vec![set("count", &count), set("together", &count)])?;
        database.write(vec![RowChange::Set {
            row: removed.clone(),
            value: vec![1],
        }])?;
        database.write(vec![RowChange::Remove {
            first: removed.clone(),
            last: removed,
        }])?;
        host.sleep(Duration::from_millis(10)).await;
        database.sync()?;
        observations.lock().unwrap().synced = number;
    }
}

/// A padding size that causes a compaction every few rounds.
const LARGE_PADDING: usize = 40_000;

/// Runs the counter under `faults` and returns the recovered and synced count of each process. The seed determines
/// which parts of a torn write reach the disk.
fn recovered_counts(faults: &str, size: usize, seed: u64) -> Vec<(u64, u64)> {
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
        let recovered = recovered_counts(
            &format!(
                r#"{{ fault = "power_loss", at_ms = 1000, for_ms = 1000, target = "n1", torn = true, at_operation = {at} }},
               {{ fault = "power_loss", at_ms = 3000, for_ms = 100, target = "n1", torn = true }}"#
            ),
            LARGE_PADDING,
            5,
        );
        assert_eq!(recovered.len(), 3, "operation {at}: {recovered:?}");
        for (count, synced) in &recovered {
            assert!((*synced..=synced + 1).contains(count), "operation {at}: {recovered:?}");
        }
        assert!(
            recovered[1].0 > 20 && recovered[2].0 > recovered[1].0,
            "operation {at}: {recovered:?}"
        );
    }
}

/// Power fails while the database is being created or soon after. The node must still be able to start.
#[test]
fn power_loss_during_creation_leaves_usable_disk() {
    for (at, seed) in (1..6).flat_map(|at| (0..20).map(move |seed| (at, seed))) {
        let power = r#"fault = "power_loss", at_ms = 0, for_ms = 500, target = "n1", torn = true"#;
        let recovered = recovered_counts(&format!("{{ {power}, at_operation = {at} }}"), LARGE_PADDING, seed);
        assert!(
            recovered.last().is_some_and(|(count, _)| *count <= 1),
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
        assert!(recovered[2].0 >= recovered[1].0, "seed {seed}: {recovered:?}");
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
    assert!(
        recovered
            .iter()
            .all(|(count, synced)| (*synced..=synced + 1).contains(count)),
        "{recovered:?}"
    );
}
