//! Disk faults other than power loss, as seen by a node.

use crate::logs::Logs;
use schism::fault::{DiskErrors, FaultKind, FullDisk, SlowDisk};
use schism::prelude::*;
use std::time::Duration;

/// The key of a log that is stored on `n1`.
const KEY: u64 = 0;

#[schism::test(nodes = 1, service = Logs { syncs: true, recovers: true })]
async fn disk_faults_cause_errors_and_delays(cluster: Cluster<Logs>) -> Result<(), ClientError> {
    cluster.call("n1", (KEY, LogOp::Append(1))).await?;

    let full_disk = FullDisk { target: "n1".into() };
    let disk_errors = DiskErrors::new("n1");
    for fault in [FaultKind::from(full_disk), FaultKind::from(disk_errors)] {
        let handle = cluster.inject(fault);
        assert!(cluster.call("n1", (KEY, LogOp::Append(2))).await.is_err());
        cluster.end_fault(handle);

        // The node has exited because of the error.
        cluster.restart("n1");
        cluster.call_any((KEY, LogOp::Read { from: 0 })).await?;
    }
    cluster.call("n1", (KEY, LogOp::Append(3))).await?;

    cluster.inject(SlowDisk {
        target: "n1".into(),
        extra_ms: 200,
    });
    cluster.call("n1", (KEY, LogOp::Append(4))).await?;

    // The time of the append's slow sync delays the next request.
    let before = cluster.now();
    cluster.call("n1", (KEY, LogOp::Read { from: 0 })).await?;
    assert!(
        cluster.now() - before > Duration::from_millis(150),
        "a slow sync stalls the node"
    );
    Ok(())
}

/// The first append to a log syncs both the file and its directory.
#[schism::test(nodes = 1, service = Logs { syncs: true, recovers: true })]
async fn only_syncs_that_begin_during_the_fault_are_slow(cluster: Cluster<Logs>) -> Result<(), ClientError> {
    const EXTRA_MS: u64 = 100;
    const OTHER_KEY: u64 = 3;
    let count_slow_syncs = async || {
        let before = cluster.now();
        cluster.call("n1", (KEY, LogOp::Read { from: 0 })).await?;
        let waited = cluster.now() - before;
        Ok::<_, ClientError>((waited.as_millis() as f64 / EXTRA_MS as f64).round())
    };

    let slow_disk = cluster.inject(SlowDisk {
        target: "n1".into(),
        extra_ms: EXTRA_MS,
    });
    cluster.call("n1", (KEY, LogOp::Append(1))).await?;
    assert_eq!(count_slow_syncs().await?, 2.0);

    cluster.call("n1", (OTHER_KEY, LogOp::Append(2))).await?;
    cluster.end_fault(slow_disk);
    assert_eq!(count_slow_syncs().await?, 1.0);
    Ok(())
}
