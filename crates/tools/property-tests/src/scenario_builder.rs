//! The parts of scenarios that generated cases and fixed schedules share.

use schism_faults::kinds::{Clock, FaultKindId, Messages, OneWay};
use schism_faults::nemesis::Nemesis;
use schism_faults::schedule::{Fault, FaultKind, MessageChaos, Target};
use schism_scenario::{RunSettings, Scenario, SwarmConfig, WorkloadConfig};
use schism_trace::{HostId, MessageKind};
use std::ops::Range;
use std::sync::LazyLock;

/// The timeouts, the mix of operations, and the kinds of fault.
pub(crate) static BASE: LazyLock<Scenario> = LazyLock::new(|| schism_scenario::load("small-cluster").unwrap());

/// The node that initializes the cluster and leads first.
pub const FIRST_LEADER: HostId = HostId(1);

/// The time that a machine gets to start before its power can fail again.
pub(crate) const RESTART_MS: u64 = 20;

/// The period in which the responses to a leader that is about to stall are delayed.
const LATE_RESPONSES_MS: Range<u64> = 60..180;
/// The period for which that leader stalls. It is long enough for another leader to commit a write.
pub(crate) const STALL_MS: Range<u64> = LATE_RESPONSES_MS.end..800;

/// The input of one run.
#[derive(Debug, Clone)]
pub struct Schedule {
    /// The cluster, the workload and the faults.
    pub scenario: Scenario,
    /// The seed of whatever the scenario leaves to chance.
    pub seed: u64,
}

/// Builds a variant of `sims/small-cluster.toml`. The seed of a run chooses whatever is not set here, such as the sites.
#[derive(Clone)]
pub struct ScenarioBuilder {
    /// The timing and the configuration of the nodes.
    pub settings: RunSettings,
    /// The operations of the clients.
    pub workload: WorkloadConfig,
    /// The generator of random faults.
    pub nemesis: Nemesis,
    swarm: SwarmConfig,
    faults: Vec<Fault>,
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
            nemesis: base.nemesis.expect("small-cluster should have a nemesis"),
            swarm,
            faults: Vec::new(),
        }
    }

    /// Returns the nodes, starting with [`FIRST_LEADER`].
    pub fn nodes(&self) -> Vec<Target> {
        let [count, _] = self.swarm.nodes;
        (1..=count).map(|number| HostId(number).into()).collect()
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
        self.add_fault(Fault::new(period_ms.start, Some(duration_ms), kind));
    }

    /// Returns whether a fault of one of these kinds has been added.
    pub(crate) fn injects_any(&self, kinds: &[FaultKindId]) -> bool {
        self.faults.iter().any(|fault| kinds.contains(&fault.kind.id()))
    }

    pub(crate) fn add_fault(&mut self, fault: Fault) {
        self.faults.push(fault);
    }

    /// Adds faults after which the first leader reaches no follower and has a slow clock, but still receives their
    /// earlier responses.
    pub fn stall_first_leader(&mut self) {
        let mut followers = self.nodes();
        let leader = followers.remove(0);

        let delays = MessageChaos {
            reorder_ppm: 1_000_000,
            reorder_ms: STALL_MS.end,
            ..MessageChaos::NONE
        };
        let late_responses = Messages::between(followers.clone(), vec![leader.clone()], delays)
            .with_kinds(vec![MessageKind::AppendEntriesReply]);
        self.inject(LATE_RESPONSES_MS, late_responses);

        let lost_requests = OneWay {
            from: vec![leader.clone()],
            to: followers,
        };
        self.inject(STALL_MS, lost_requests);

        let slow_clock = Clock::new(leader).with_drift_ppm(-900_000);
        self.inject(STALL_MS, slow_clock);
    }

    /// Returns the scenario, with the injected faults and those of the nemesis.
    pub fn build(&self) -> Scenario {
        Scenario {
            faults: self.faults.clone(),
            nemesis: Some(self.nemesis.clone()),
            swarm: Some(self.swarm.clone()),
            ..Scenario::new(self.settings.clone(), self.workload.clone())
        }
    }

    /// Returns the scenario, with only the injected faults.
    pub fn build_without_nemesis(&self) -> Scenario {
        Scenario {
            nemesis: None,
            ..self.build()
        }
    }
}
