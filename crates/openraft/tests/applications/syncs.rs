//! `syncfs` in a data directory, as rustix calls it: without libc.

use schism::prelude::*;
use std::fs::{self, File};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A service that writes two files at each start, and syncs only the first. It notes which of them it has found.
#[derive(Default)]
struct Writer {
    found: Mutex<[bool; 2]>,
}

impl Service for Writer {
    type Model = Counter;

    fn model(&self) -> Counter {
        Counter
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let dir = host.data_dir();
        let has_data = |name: &str| fs::read(dir.join(name)).is_ok_and(|bytes| !bytes.is_empty());
        *self.found.lock().unwrap() = ["synced", "unsynced"].map(has_data);

        fs::write(dir.join("synced"), "data").unwrap();
        rustix::fs::syncfs(File::open(dir).unwrap()).unwrap();
        fs::write(dir.join("unsynced"), "data").unwrap();
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, CounterOp>) -> CallResult<Option<u64>> {
        CallResult::refused()
    }
}

impl SystemUnderTest for Writer {}

#[schism::test(nodes = 1, seeds = 1)]
async fn syncfs_is_simulated_but_not_in_a_child_process(cluster: Cluster<Writer>) {
    cluster.sleep(Duration::from_millis(10)).await;
    cluster.power_off("n1");
    cluster.restart("n1");
    cluster.sleep(Duration::from_millis(10)).await;
    assert_eq!(*cluster.service().found.lock().unwrap(), [true, false]);

    // The test shares its thread with the node, and the child has the same code.
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--ignored", "--exact", "syncs::child_process"]);
    let output = child.output().unwrap();
    assert!(
        String::from_utf8_lossy(&output.stdout).contains("1 passed"),
        "{output:?}"
    );
}

#[test]
#[ignore = "the other test runs it"]
fn child_process() {
    rustix::fs::syncfs(File::open("/proc").unwrap()).unwrap();
}
