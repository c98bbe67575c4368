//! Tests that a third-party database on a simulated disk keeps the right data after a crash or power loss.

use redb::{BackendError, Database, ReadableTable, StorageBackend, TableDefinition};
use schism_run::RunPlan;
use schism_scenario::Scenario;
use schism_sim::disk::block_device::BlockDevice;
use schism_sim::disk::sim_disk::DiskFile;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_sim::sim::simulate;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

const ROWS: TableDefinition<'_, u32, u32> = TableDefinition::new("rows");

/// A redb storage backend for a simulated disk.
#[derive(Debug)]
struct SimulatedBackend(DiskFile);

impl StorageBackend for SimulatedBackend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.len()?)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, length: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(length)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, bytes)?)
    }
}

/// Increments a start counter in the database and returns its previous value.
fn increment_start_count(host: &Host) -> Result<u32, redb::Error> {
    let counter_key = 0;
    let database = Database::builder()
        .set_cache_size(1 << 20)
        .create_with_backend(SimulatedBackend(host.disk()))?;

    let transaction = database.begin_write()?;
    let count = {
        let mut table = transaction.open_table(ROWS)?;
        let count = table.get(counter_key)?.map_or(0, |row| row.value());
        table.insert(counter_key, count + 1)?;
        count
    };
    transaction.commit()?;

    // Keep the database open until the host crashes. The database's destructor flushes buffered data, and that data
    // must not reach the disk after a power loss.
    host.spawn(async move {
        std::future::pending::<()>().await;
        drop(database);
    });
    Ok(count)
}

/// Simulates a single node for `duration_ms` under `faults`.
fn simulate_single_node(faults: &str, duration_ms: u64, seed: u64, node: impl Fn(Host) -> ProcessFuture + 'static) {
    let text = format!(
        r#"
version = 1
name = "lives"
title = "A node that crashes and restarts"
sites = [{{ name = "a", nodes = 1, clients = 1 }}]
timing = {{ duration_ms = {duration_ms} }}
workload = {{ operations = 1 }}
faults = [{faults}]
"#
    );

    let scenario = Scenario::parse("lives", &text).unwrap();
    let run_spec = scenario.generate(seed).unwrap();
    simulate(&RunPlan::new(&run_spec).spec, &Rc::new(node)).unwrap();
}

/// Returns the counter value that the node reads each time it starts. An element is `None` if the database failed
/// during that start.
fn start_counts(faults: &str) -> Vec<Option<u32>> {
    let counts = Arc::<Mutex<Vec<Option<u32>>>>::default();
    let shared_counts = counts.clone();
    let node = move |host: Host| -> ProcessFuture {
        let counts = shared_counts.clone();
        Box::pin(async move {
            let count = increment_start_count(&host).ok();
            counts.lock().unwrap().push(count);
            std::future::pending().await
        })
    };

    simulate_single_node(faults, 8000, 5, node);
    let counts = counts.lock().unwrap();
    counts.clone()
}

const CRASH: &str = r#"{ fault = "crash", at_ms = 1000, for_ms = 500, target = "n1" }"#;
const POWER_LOSS: &str = r#"{ fault = "power_loss", at_ms = 1000, for_ms = 500, target = "n1" }"#;
const TORN_POWER_LOSS: &str = r#"{ fault = "power_loss", at_ms = 3000, for_ms = 500, target = "n1", torn = true }"#;

#[test]
fn synced_data_survives_crash_and_power_loss() {
    assert_eq!(
        start_counts(&[CRASH, TORN_POWER_LOSS].join(", ")),
        [Some(0), Some(1), Some(2)]
    );
    assert_eq!(
        start_counts(&[POWER_LOSS, TORN_POWER_LOSS].join(", ")),
        [Some(0), Some(1), Some(2)]
    );
}

#[test]
fn unsynced_data_survives_crash_but_not_power_loss() {
    let no_sync = r#"{ fault = "lost_sync", at_ms = 0, target = "n1" }"#;
    assert_eq!(start_counts(&[no_sync, CRASH].join(", ")), [Some(0), Some(1)]);
    assert_eq!(start_counts(&[no_sync, POWER_LOSS].join(", ")), [Some(0), Some(0)]);

    // After the crash, the row is only in the page cache, so a later power loss can discard it.
    assert_eq!(
        start_counts(&[no_sync, CRASH, TORN_POWER_LOSS].join(", "))[..2],
        [Some(0), Some(1)]
    );
}

#[test]
fn commit_is_atomic_under_power_loss() {
    for n in 1..40 {
        let faults = format!(
            r#"{{ fault = "power_loss", at_ms = 1000, for_ms = 1000, target = "n1", torn = true, at_operation = {n} }},
               {{ fault = "crash", at_ms = 1200, for_ms = 100, target = "n1" }},
               {{ fault = "crash", at_ms = 3000, for_ms = 100, target = "n1" }}"#
        );
        let counts = start_counts(&faults);

        // The first commit completed. The second may have been interrupted.
        assert_eq!(counts[0], Some(0), "operation {n}: {counts:?}");
        let last = counts
            .last()
            .unwrap()
            .unwrap_or_else(|| panic!("operation {n}: unreadable, {counts:?}"));
        let commits = counts.len() as u32 - 1;
        assert!((commits - 1..=commits).contains(&last), "operation {n}: {counts:?}");
    }
}

#[test]
fn full_or_failing_disk_loses_no_committed_data() {
    for fault in ["full_disk", "disk_errors"] {
        let faults = format!(
            r#"{{ fault = "{fault}", at_ms = 900, for_ms = 1000, target = "n1" }}, {CRASH},
               {{ fault = "crash", at_ms = 3000, for_ms = 100, target = "n1" }}"#
        );
        let counts = start_counts(&faults);

        assert!(counts[1].is_none() || fault == "full_disk", "{fault}: {counts:?}");
        assert!(counts[2] >= Some(1), "{fault}: {counts:?}");
    }
}
