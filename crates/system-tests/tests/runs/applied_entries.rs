//! Tests the properties of a system that records the entries that it applies, but not its log.

use crate::fixtures;
use schism_checks::CheckName;
use schism_kv::DUAL_PRIMARY;
use schism_run::systems::{Cluster, SystemProperties, SystemUnderTest};
use schism_run::{RunOptions, RunTarget, execute_target};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_trace::{EventKind, HostId, LogPosition};
use std::sync::Arc;

/// A cluster in which each node applies the same entry when it starts.
struct ApplyingCluster(Arc<dyn Cluster>);

impl Cluster for ApplyingCluster {
    fn properties(&self) -> SystemProperties {
        self.0.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let at = LogPosition {
            term: 1,
            leader: HostId(1),
            index: 1,
        };
        host.record(EventKind::ApplyEntry {
            at,
            payload: 0,
            command: None,
        });
        self.0.node_process(host)
    }
}

impl SystemUnderTest for ApplyingCluster {}

#[test]
fn applied_entries_are_no_evidence_for_the_rules_of_a_raft_log() {
    let spec = fixtures::scenario().generate(7).unwrap();
    let cluster: Box<dyn Cluster> = Box::new(ApplyingCluster(DUAL_PRIMARY.instantiate(&spec.settings).cluster));
    let target = RunTarget {
        name: "applying".to_owned(),
        cluster: cluster.into(),
    };

    let run = execute_target(&spec, &target, &RunOptions::default()).unwrap();

    let properties = run.outcome.properties;
    assert_eq!(properties.0[&CheckName::LogMatching].name(), "not_applicable");
    assert_eq!(properties.has_held(CheckName::CommittedImmutable), Some(true));
}
