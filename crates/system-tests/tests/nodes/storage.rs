//! Tests of what a node program finds on its disk after each kind of disk fault.

use crate::{ONE_NODE, run_program, write_python_program};
use schism_node_protocol::NodeService;
use schism_run::CompletedRun;
use schism_sim::executor::process_table::StorageFailure;

/// Reports in its role whether its value was on the disk at the start. If not, saves and syncs it at the first read,
/// which arrives after 300 ms. It writes nothing else, so no later write can repair the record.
const PROGRAM: &str = r#"
node.on_init(lambda: node.role("present" if "key" in node.disk else "absent"))
node.on("write")(lambda message: None)
node.on("cas")(lambda message: None)

@node.on("read")
def read(message):
    if "key" not in node.disk:
        node.disk["key"] = 1
        node.save("key", 1)
        node.sync()

node.run()"#;

/// Runs [`PROGRAM`] with `faults`, each of which holds the fields of a fault other than its target.
fn run_with(faults: &[&str]) -> CompletedRun {
    let tables: Vec<String> = faults
        .iter()
        .map(|fault| format!("{{ target = 'n1', {fault} }}"))
        .collect();
    let scenario = format!("faults = [{}]\n{ONE_NODE}", tables.join(", "));
    let (_dir, command) = write_python_program(PROGRAM);
    let seed = 1;
    run_program(&scenario, &command, NodeService::LinKv, seed).expect("the run failed")
}

/// Returns what each process of the program found on the disk.
fn value_at_each_start(run: &CompletedRun) -> Vec<&str> {
    let labels = run.trace.events.iter().filter_map(|event| run.trace.labels.get(event));
    labels.filter(|label| ["present", "absent"].contains(label)).collect()
}

fn storage_failures(run: &CompletedRun) -> Vec<StorageFailure> {
    run.exits.iter().filter_map(|exit| exit.storage_failure).collect()
}

#[test]
fn value_that_is_recovered_after_a_failed_sync_is_durable() {
    let run = run_with(&[
        "fault = 'disk_errors', at_operation = 2, at_ms = 100, for_ms = 900",
        "fault = 'power_loss', at_ms = 2300, for_ms = 100",
    ]);
    assert_eq!(storage_failures(&run), [StorageFailure::DiskFailed]);
    assert_eq!(value_at_each_start(&run), ["absent", "present", "present"]);
}

#[test]
fn value_whose_sync_was_ignored_is_missing_and_not_corrupt() {
    let run = run_with(&[
        "fault = 'lost_sync', at_ms = 100, for_ms = 1000",
        "fault = 'power_loss', at_ms = 1500, for_ms = 100",
    ]);
    assert_eq!(storage_failures(&run), []);
    assert_eq!(value_at_each_start(&run), ["absent", "absent"]);
}

#[test]
fn damaged_value_keeps_the_node_down_until_a_wipe() {
    let run = run_with(&[
        "fault = 'corrupt_file', at_ms = 1500, for_ms = 100",
        "fault = 'wipe', at_ms = 2000, for_ms = 100",
    ]);
    assert_eq!(storage_failures(&run), [StorageFailure::CorruptData]);
    assert_eq!(value_at_each_start(&run), ["absent", "absent"]);
}

#[test]
fn save_to_a_full_disk_ends_the_process() {
    let run = run_with(&["fault = 'full_disk', at_ms = 100, for_ms = 900"]);
    assert_eq!(storage_failures(&run), [StorageFailure::DiskFull]);
    assert_eq!(value_at_each_start(&run), ["absent", "absent"]);
}
