//! The parts of scenarios that generated cases and fixed schedules share.

use crate::cluster::ClockRate;
use crate::step_lists::needs_pre_vote;
use schism_faults::schedule::{Fault, FaultKind, Target};
use schism_faults::step::Step;
use schism_scenario::{RunSettings, Scenario, SwarmConfig, WorkloadConfig};
use schism_trace::HostId;
use std::ops::Range;
use std::sync::LazyLock;

/// The timeouts and the mix of operations.
pub(crate) static BASE: LazyLock<Scenario> = LazyLock::new(|| schism_scenario::load("small-cluster").unwrap());

/// The node that leads first if it is healthy.
pub const FIRST_LEADER: HostId = HostId(1);

/// The input of one run.
#[derive(Debug, Clone)]
pub struct Schedule {
    /// The cluster, the workload, and the faults whose times and targets are fixed.
    pub scenario: Scenario,
    /// The other faults.
    pub steps: Vec<Step>,
    /// See [`Cluster::clocks`](crate::Cluster::clocks).
    pub clocks: Vec<ClockRate>,
    /// See [`Cluster::ends_idle`](crate::Cluster::ends_idle).
    pub ends_idle: bool,
    /// The seed of whatever the scenario leaves to chance.
    pub seed: u64,
}

impl Schedule {
    /// Returns the run of `scenario` with `seed`, and no further faults.
    pub fn new(scenario: Scenario, seed: u64) -> Schedule {
        Schedule {
            scenario,
            steps: Vec::new(),
            clocks: Vec::new(),
            ends_idle: false,
            seed,
        }
    }

    /// Returns whether Raft stays available only with [pre-vote](crate::Cluster::pre_vote), because partitions last.
    pub fn needs_pre_vote(&self) -> bool {
        needs_pre_vote(&self.steps)
    }
}

/// Builds a variant of `sims/small-cluster.toml`. The seed of a run chooses whatever is not set here, such as the sites.
#[derive(Clone)]
pub struct ScenarioBuilder {
    /// The timing and the configuration of the nodes.
    pub settings: RunSettings,
    /// The operations of the clients.
    pub workload: WorkloadConfig,
    /// The faults that depend on the course of the run.
    pub steps: Vec<Step>,
    swarm: SwarmConfig,
    pub(crate) faults: Vec<Fault>,
}

impl ScenarioBuilder {
    /// Starts a scenario with `nodes` nodes.
    #[expect(clippy::missing_panics_doc, reason = "the base scenario is built in")]
    pub fn new(nodes: u16) -> ScenarioBuilder {
        let base = BASE.clone();
        let mut swarm = base.swarm.expect("small-cluster should have a swarm");
        swarm.nodes = [nodes, nodes];

        ScenarioBuilder {
            settings: base.settings,
            workload: base.workload,
            steps: Vec::new(),
            swarm,
            faults: Vec::new(),
        }
    }

    /// Returns the nodes, starting with [`FIRST_LEADER`].
    pub fn nodes(&self) -> Vec<Target> {
        let [count, _] = self.swarm.nodes;
        (1..=count).map(|number| HostId(number).into()).collect()
    }

    /// Sets the number of sites.
    pub fn set_sites(&mut self, sites: u16) {
        self.swarm.sites = [sites, sites];
    }

    /// Sets the number of clients.
    pub fn set_clients(&mut self, clients: u16) {
        self.swarm.clients = [clients, clients];
    }

    /// Sets the number of log entries between snapshots.
    pub fn set_snapshot_entries(&mut self, entries: u64) {
        self.swarm.snapshot_entries = [entries, entries];
    }

    /// Makes a node that has missed a few entries need a snapshot.
    pub fn snapshot_often(&mut self) {
        self.set_snapshot_entries(4);
        self.settings.retained_entries = Some(0);
    }

    /// Adds a fault that is active during `period_ms`.
    pub fn inject(&mut self, period_ms: Range<u64>, kind: impl Into<FaultKind>) {
        let duration_ms = period_ms.end - period_ms.start;
        self.faults.push(Fault::new(period_ms.start, Some(duration_ms), kind));
    }

    /// Returns the run of the injected faults and the steps with `seed`.
    pub fn to_schedule(&self, seed: u64) -> Schedule {
        let scenario = Scenario {
            faults: self.faults.clone(),
            swarm: Some(self.swarm.clone()),
            ..Scenario::new(self.settings.clone(), self.workload.clone())
        };
        Schedule {
            steps: self.steps.clone(),
            ..Schedule::new(scenario, seed)
        }
    }
}
