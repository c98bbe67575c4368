//! Tests how a run is reported in which a store applies a retried write a second time.

use crate::runs::run_cluster;
use schism_checks::CheckName;
use schism_designs::primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use schism_run::systems::{AttemptFuture, Cluster, Deployment, OperationAttempt, SystemProperties, SystemUnderTest};
use schism_scenario::Scenario;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::Host;

/// Clients retry because responses are lost, and meanwhile others overwrite the only key.
const LOST_RESPONSES: &str = r#"
version = 1
name = "lost-responses"
title = "Clients retry writes whose responses were lost"
sim = "fast"
sites = [{ name = "here", nodes = 3, clients = 4 }]
timing = { duration_ms = 6000, heartbeat_ms = 100, election_min_ms = 500, election_max_ms = 1000, attempt_timeout_ms = 400 }
messages = { loss_ppm = 50_000 }
workload = { operations = 400, start_ms = 1500, keys = 1, get = 3, put = 1, delete = 0, cas = 0 }
"#;

/// The store with a lease, whose clients send each attempt in a new session, so that it cannot recognize a retry.
struct SessionPerAttempt(PrimaryBackupCluster);

impl SystemUnderTest for SessionPerAttempt {}

impl Cluster for SessionPerAttempt {
    fn properties(&self) -> SystemProperties {
        self.0.properties()
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        self.0.node_process(host)
    }

    fn attempt<'a>(&'a self, mut attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        let request_id = &mut attempt.command.request_id;
        request_id.session = (u64::from(attempt.operation) << 32) | u64::from(attempt.number);
        request_id.sequence = 1;
        self.0.attempt(attempt)
    }
}

#[test]
fn retry_that_is_applied_again_is_named_as_a_repeated_write() {
    let scenario = Scenario::parse("a test", LOST_RESPONSES).unwrap();
    let store = PrimaryBackupCluster::new(&Deployment::new(&scenario.settings), ReplicationPolicy::Lease);
    let outcome = run_cluster(&scenario, "session-per-attempt", SessionPerAttempt(store), 0).outcome;

    let mut findings = outcome
        .violations
        .iter()
        .map(|violation| violation.certificate.to_string());
    assert!(
        findings.any(|finding| finding.contains("took effect twice")),
        "{:?}",
        outcome.violations
    );
    assert!(!outcome.violates(CheckName::LostWrite), "{:?}", outcome.violations);
}
