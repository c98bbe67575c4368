//! Tests that `dual-primary` is linearizable without faults, and suffers a split-brain during long partitions.

use crate::check::linearizability::{self, SearchBudget};
use crate::check::split_brain::{self, NonLinearizableKey};
use crate::check::{Violation, liveness_after_faults, lost_write, replica_convergence};
use crate::clients::{ClientLoadConfig, ClusterSimulation};
use crate::fault::active_faults::{SiteSpec, Topology};
use crate::fault::kinds::{Crash, Partition, Pause};
use crate::fault::schedule::{Fault, FaultKind, FaultSchedule, MessageChaos, Target};
use crate::history::History;
use crate::kv::{Key, Op};
use crate::rng;
use crate::run::RunPlan;
use crate::run::plan::RECOVERY_ELECTION_TIMEOUTS;
use crate::scenario::{ScriptedOp, TimingConfig};
use crate::sim::{self, SimOutput, simulate};
use crate::systems::dual_primary::DualPrimaryCluster;
use crate::systems::{Cluster, Deployment, SiteNodes};
use crate::trace::{EventKind, HostId, KeyScope, Role, Trace};
use std::rc::Rc;
use std::time::Duration;

const KEYS: u32 = 6;

/// A small test setup. Each site is a (nodes, clients) pair, and a site without clients is a witness.
struct TestSetup {
    sites: Vec<(u16, u16)>,
    duration_ms: u64,
    operations: u32,
    chaos: MessageChaos,
    faults: Vec<Fault>,
}

impl TestSetup {
    fn new(sites: &[(u16, u16)]) -> TestSetup {
        let (chaos, faults) = (MessageChaos::default(), Vec::new());
        TestSetup { sites: sites.to_vec(), duration_ms: 8_000, operations: 500, chaos, faults }
    }

    fn with_fault(mut self, at_ms: u64, for_ms: u64, kind: FaultKind) -> TestSetup {
        self.faults.push(Fault { at_ms, for_ms: Some(for_ms), kind, when: None });
        self
    }

    fn plan(&self, seed: u64) -> RunPlan {
        let site_spec = |(index, (nodes, clients)): (usize, &(u16, u16))| SiteSpec {
            name: format!("site{}", index + 1),
            nodes: *nodes,
            has_clients: *clients > 0,
            is_witness: *clients == 0,
        };
        let topology = Topology::from_sites(self.sites.iter().enumerate().map(site_spec));
        let one_way_ns =
            |from, to| if topology.site_index(from) == topology.site_index(to) { 4_000_000 } else { 12_000_000 };
        let latency_ns = sim::SimulationSpec::latency_matrix(&topology, one_way_ns);
        let clients: Vec<u16> = self.sites.iter().map(|(_, clients)| *clients).collect();
        let count = clients.iter().map(|count| u32::from(*count)).sum();
        let timing = TimingConfig::default();
        let load = ClientLoadConfig {
            clients,
            script: self.script(seed, count),
            keys: KEYS,
            is_ticket_sale: false,
            attempt_timeout_ms: timing.attempt_timeout_ms,
            operation_timeout_ms: timing.operation_timeout_ms,
            leader_read_interval_ms: None,
            recovery_ms: RECOVERY_ELECTION_TIMEOUTS * timing.election_max_ms,
        };
        let spec = sim::SimulationSpec {
            simulator: sim::SimulatorKind::Turmoil,
            seed,
            tick_ms: 4,
            duration_ms: self.duration_ms,
            latency_ns,
            baseline: self.chaos,
            schedule: FaultSchedule { faults: self.faults.clone() },
            patterns: Default::default(),
            message_faults: None,
            topology,
        };
        RunPlan { spec, load }
    }

    fn script(&self, seed: u64, clients: u32) -> Vec<ScriptedOp> {
        let spacing_us = (self.duration_ms - 1_000) * 1_000 / u64::from(self.operations);
        let op = |id: u32| {
            let random = rng::hash(seed, &[u64::from(id)]);
            let key = Key((random % u64::from(KEYS)) as u32);
            let value = u64::from(id) + 1;
            let op = match (random >> 16) % 10 {
                0..=3 => Op::Get { key },
                4..=6 => Op::Put { key, value },
                7 => Op::Delete { key },
                _ => Op::Cas { key, expected: None, new: value },
            };
            let at_us = 500_000 + u64::from(id) * spacing_us;
            ScriptedOp { id, client: id % clients, at_us, op, fixed_expectation: false }
        };
        (0..self.operations).map(op).collect()
    }

    fn run(&self, seed: u64) -> CheckedRun {
        let plan = self.plan(seed);
        let site = |site: &crate::fault::active_faults::SiteHosts| SiteNodes {
            name: site.name.clone(),
            nodes: site.nodes.clone(),
            witness: site.is_witness,
            standby: false,
        };
        let (millis, timing) = (Duration::from_millis, TimingConfig::default());
        let deployment = Deployment {
            sites: plan.spec.topology.sites.iter().map(site).collect(),
            heartbeat: millis(timing.heartbeat_ms),
            election_timeout: (millis(timing.election_min_ms), millis(timing.election_max_ms)),
            takeover_after: millis(timing.election_max_ms),
            snapshot_entries: None,
            retained_entries: None,
            disk_bytes: None,
        };
        let cluster: Box<dyn Cluster> = Box::new(DualPrimaryCluster::new(&deployment));
        let clients = ClusterSimulation::new(&plan.spec, &plan.load, cluster.into(), None);
        let (SimOutput { trace, .. }, history) =
            simulate(&plan.spec, &Rc::new(clients)).expect("the simulation should complete");
        CheckedRun::new(trace, &history, &plan)
    }
}

/// A run and the check results that these tests need.
struct CheckedRun {
    seed: u64,
    trace: Trace,
    linearizable: Option<bool>,
    lost_writes: Vec<Violation>,
    split_brains: Vec<Violation>,
    live: liveness_after_faults::LivenessReport,
    acked_fraction: f64,
}

impl CheckedRun {
    fn new(trace: Trace, history: &History, plan: &RunPlan) -> CheckedRun {
        let report = linearizability::check(history, SearchBudget::default());
        let suspects: Vec<NonLinearizableKey> = report
            .witnesses()
            .map(|witness| NonLinearizableKey { key: witness.key, operations: witness.operations.clone() })
            .collect();
        let params = liveness_after_faults::LivenessParams {
            last_fault_end_ns: plan.faults().iter().filter_map(Fault::end_ms).max().unwrap_or(0) * 1_000_000,
            limit_ns: plan.load.recovery_ms * 1_000_000,
            clients: plan.load.client_count(),
            required: true,
        };
        let acked = history.operations.iter().filter(|operation| operation.outcome().is_some()).count();
        CheckedRun {
            seed: plan.spec.seed,
            linearizable: report.is_linearizable(),
            lost_writes: lost_write::check(history),
            split_brains: split_brain::check(history, &trace, &suspects),
            live: liveness_after_faults::check(history, &trace, &params),
            acked_fraction: acked as f64 / history.operations.len() as f64,
            trace,
        }
    }

    fn assert_healthy(&self) {
        let seed = self.seed;
        assert_eq!(self.linearizable, Some(true), "seed {seed}: {:?}", self.lost_writes);
        assert!(self.lost_writes.is_empty(), "seed {seed}: {:?}", self.lost_writes);
        assert_eq!(replica_convergence::check(&self.trace), None, "seed {seed}");
        assert!(self.live.live, "seed {seed}: {:?}", self.live.violation);
    }

    /// Returns the latest term and holder of each shard.
    fn holders(&self, shards: u16) -> Vec<(u64, HostId)> {
        let roles = self.trace.events.iter().filter_map(|event| match event.kind {
            EventKind::Role { role: Role::Leader, scope: KeyScope::Shard(shard), term } => {
                Some((shard, (term, event.host)))
            }
            _ => None,
        });
        let roles: Vec<_> = roles.collect();
        (0..shards).map(|shard| roles.iter().filter(|role| role.0 == shard).map(|role| role.1).max().unwrap()).collect()
    }
}

fn partition(groups: &[&[&str]]) -> FaultKind {
    let group = |names: &&[&str]| names.iter().map(|name| Target((*name).to_owned())).collect();
    Partition { groups: groups.iter().map(group).collect() }.into()
}

/// Message loss, reordering and duplication that never cause a long silence.
const UNRELIABLE_NETWORK: MessageChaos =
    MessageChaos { loss_ppm: 10_000, reorder_ppm: 30_000, reorder_ms: 60, duplicate_ppm: 20_000, jitter_ms: 2 };

/// Asserts that runs without scheduled faults are linearizable, alternating between two deployments.
fn assert_linearizable_without_faults(seeds: std::ops::Range<u64>, chaos: MessageChaos) {
    for seed in seeds {
        let mut setup = TestSetup::new(if seed % 2 == 0 { &[(3, 3), (2, 3)] } else { &[(2, 2), (2, 2), (1, 0)] });
        setup.chaos = chaos;
        let checked = setup.run(seed);
        checked.assert_healthy();
        assert!(checked.acked_fraction > 0.97, "seed {seed}: {}", checked.acked_fraction);
        let terms: Vec<u64> = checked.holders(2).into_iter().map(|(term, _)| term).collect();
        assert_eq!(terms, [0, 0], "seed {seed}: expected no takeover");
    }
}

#[test]
fn is_linearizable_without_faults() {
    assert_linearizable_without_faults(0..60, MessageChaos::default());
}

#[test]
fn is_linearizable_with_lost_reordered_and_duplicated_messages() {
    assert_linearizable_without_faults(60..200, UNRELIABLE_NETWORK);
}

#[test]
fn long_partition_always_causes_split_brain() {
    for seed in 0..20 {
        let setup = TestSetup::new(&[(3, 3), (2, 3)]).with_fault(2_500, 4_000, partition(&[&["site1"], &["site2"]]));
        let checked = setup.run(seed);
        assert_eq!(checked.linearizable, Some(false), "seed {seed}");
        assert!(!checked.split_brains.is_empty(), "seed {seed}: no certificate");
        assert_eq!(replica_convergence::check(&checked.trace), None, "seed {seed}: replicas should converge");
        assert!(checked.live.live, "seed {seed}: {:?}", checked.live.violation);
        let holders = checked.holders(2);
        assert_eq!(
            holders.iter().map(|(_, node)| node.0).collect::<Vec<_>>(),
            [1, 4],
            "seed {seed}: shards should be handed back"
        );
    }
}

#[test]
fn witness_without_quorum_does_not_prevent_split_brain() {
    for seed in 0..20 {
        let fault = partition(&[&["site1"], &["site2"]]);
        let checked = TestSetup::new(&[(2, 3), (2, 3), (1, 0)]).with_fault(2_500, 4_000, fault).run(seed);
        assert!(!checked.split_brains.is_empty(), "seed {seed}: no certificate");
        assert_eq!(replica_convergence::check(&checked.trace), None, "seed {seed}: replicas should converge");
    }
}

#[test]
fn short_partition_is_harmless() {
    for seed in 0..20 {
        let setup = TestSetup::new(&[(3, 3), (2, 3)]).with_fault(2_500, 800, partition(&[&["site1"], &["site2"]]));
        setup.run(seed).assert_healthy();
    }
}

#[test]
fn holder_crash_loses_no_writes() {
    for seed in 0..20 {
        let crash = Crash { target: Target("n1".to_owned()) }.into();
        let checked = TestSetup::new(&[(3, 3), (2, 3)]).with_fault(2_500, 3_000, crash).run(seed);
        checked.assert_healthy();
        let (term, holder) = checked.holders(2)[0];
        assert_eq!((term, holder), (2, HostId(1)), "seed {seed}: expected a takeover and a handback");
    }
}

#[test]
fn holder_pause_is_harmless() {
    for seed in 0..20 {
        let pause = Pause { target: Target("n1".to_owned()) }.into();
        TestSetup::new(&[(3, 3), (2, 3)]).with_fault(2_500, 3_000, pause).run(seed).assert_healthy();
    }
}
