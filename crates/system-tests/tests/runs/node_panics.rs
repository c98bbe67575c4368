//! Tests the verdict on a node that panics.

use crate::fixtures;
use schism_checks::{Certificate, CheckName, Verdict};
use schism_kv::RAFT;
use schism_run::systems::{Cluster, SystemProperties, SystemUnderTest};
use schism_run::{RunOptions, RunTarget, execute_target};
use schism_scenario::Scenario;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;
use schism_trace::HostId;
use schism_trace::kv::{Key, Value};
use schism_trace::time::LocalTime;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A Raft cluster in which one follower can have an unrelated background task that panics.
struct PanickingCluster {
    cluster: Arc<dyn Cluster>,
    panicking_node: Option<HostId>,
}

impl Cluster for PanickingCluster {
    fn properties(&self) -> SystemProperties {
        self.cluster.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        if self.panicking_node == Some(host.id()) && host.local_time() < LocalTime::from_secs(1) {
            let task_host = host.clone();
            host.spawn(async move {
                task_host.sleep(Duration::from_secs(1)).await;
                panic!("injected panic");
            });
        }
        self.cluster.node_process(host)
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        self.cluster.node_state(node)
    }
}

impl SystemUnderTest for PanickingCluster {}

/// A background task of the node panics once, after 1 s. The node restarts before its absence has any effect, so no
/// other check fails.
#[test]
fn panic_is_a_violation_even_if_all_other_checks_pass() {
    let scenario = Scenario {
        faults: Vec::new(),
        ..fixtures::scenario()
    };
    let seed = 7;
    let spec = scenario.generate(seed).unwrap();

    let outcome_with_panic_on = |panicking_node| {
        let panicking: Box<dyn Cluster> = Box::new(PanickingCluster {
            cluster: RAFT.instantiate(&spec.settings).cluster,
            panicking_node,
        });
        let target = RunTarget {
            name: "raft".to_owned(),
            cluster: panicking.into(),
        };
        execute_target(&spec, &target, &RunOptions::default())
            .expect("the run should complete")
            .outcome
    };

    let healthy = outcome_with_panic_on(None);
    assert_eq!(healthy.verdict, Verdict::Pass, "{:?}", healthy.inconclusive);
    assert_eq!(healthy.failed_checks(), []);

    let panicked = outcome_with_panic_on(Some(HostId(5)));
    assert_eq!(panicked.verdict, Verdict::Violation);
    assert_eq!(panicked.failed_checks(), [CheckName::Panic]);

    let Certificate { finding, nodes, .. } = &panicked.violations[0].certificate;
    let explanation = finding.to_string();
    assert!(explanation.starts_with("n5 panicked at 1.0"), "{explanation}");
    assert!(explanation.ends_with("injected panic"), "{explanation}");
    assert_eq!(nodes, &[HostId(5)]);
    assert_ne!(healthy.digest, panicked.digest);
}
