//! Tests that a fault of a clock, or of the speed of a disk, counts only if it can reach the service.

use super::{failure_output, run, unwrapped};
use schism::fault::{Clock, SlowDisk};
use schism::host::BlockDevice;
use schism::prelude::*;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

/// The environment variable that lists the sources of time that the service uses.
const USES_VAR: &str = "TEST_USES";
const TEST: &str = "timing_faults::under_drift_and_a_slow_disk";
const INTERVAL: Duration = Duration::from_millis(10);

struct Ticker(String);

impl Service for Ticker {
    type Model = Counter;

    fn model(&self) -> Counter {
        Counter
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let disk = host.disk();
        loop {
            for source in self.0.split(',') {
                match source {
                    "Instant" => _ = Instant::now(),
                    "SystemTime" => _ = SystemTime::now(),
                    "sleep" => host.sleep(INTERVAL).await,
                    "latency" => tokio::time::sleep(host.disk_latency()).await,
                    _ => unreachable!(),
                }
            }
            disk.write(0, &[1]).unwrap();
            disk.sync_data().unwrap();
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, CounterOp>) -> CallResult<Option<u64>> {
        CallResult::refused()
    }
}

impl SystemUnderTest for Ticker {}

#[schism::test(nodes = 2, seeds = 1, service = Ticker(std::env::var(USES_VAR).unwrap()))]
#[ignore = "run as a subprocess by other tests"]
async fn under_drift_and_a_slow_disk(cluster: Cluster<Ticker>) {
    cluster.inject(Clock::new("n1").with_drift_ppm(-500_000));
    cluster.inject(SlowDisk {
        target: "n1".into(),
        extra_ms: 20,
    });
    cluster.sleep(10 * INTERVAL).await;
}

#[test]
fn fault_that_no_node_can_notice_is_inconclusive() {
    for (uses, reason) in [
        ("Instant,latency", "clock has no effect"),
        ("sleep", "slow_disk has no effect"),
    ] {
        let report = unwrapped(&failure_output(TEST, &[(USES_VAR, uses)]).join(" "));
        assert!(report.contains(reason), "{report}");
    }
}

#[test]
fn fault_that_reaches_a_node_is_tested() {
    let mut cases = vec!["sleep,latency"];
    if cfg!(all(target_os = "linux", target_env = "gnu")) {
        cases.push("SystemTime,latency");
    }

    for uses in cases {
        let output = run(TEST, &[(USES_VAR, uses)]);
        assert!(output.status.success(), "{uses}: {output:?}");
    }
}
