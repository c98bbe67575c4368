//! Fits a scenario to a system, and turns the run of a seed into the inputs of the simulator and the clients.

mod generator;
mod measurement;

pub use generator::{create_generator, declared_system, generate, generate_for_all};

use crate::clients::ClientLoadConfig;
use crate::fault::schedule::{Fault, FaultSchedule};
use crate::history::Operation;
use crate::scenario::RunSpec;
use crate::sim::SimulationSpec;
use std::time::Duration;

/// The recovery deadline after the last fault, as a multiple of the maximum election timeout.
pub(crate) const RECOVERY_ELECTION_TIMEOUTS: u64 = 10;

/// The attempts by which that deadline is extended if the scenario gives a failover time.
const RECOVERY_ATTEMPTS: u64 = 4;

/// A [`RunSpec`] in the form that the simulator and the clients take.
#[derive(Debug, Clone)]
pub struct RunPlan {
    /// The simulation's hosts, links and faults.
    pub spec: SimulationSpec,
    /// The client workload.
    pub load: ClientLoadConfig,
}

impl RunPlan {
    /// Creates the plan of a valid run.
    pub fn new(spec: &RunSpec) -> RunPlan {
        RunPlan {
            spec: simulation_spec(spec),
            load: client_load(spec),
        }
    }

    /// Returns the faults, ordered by start time.
    pub fn faults(&self) -> &[Fault] {
        &self.spec.schedule.faults
    }

    /// Returns `true` if a client made `operation` outside its script: in the warm-up, or to test the recovery.
    pub fn is_probe(&self, operation: &Operation) -> bool {
        self.load.script.last().is_none_or(|last| operation.id > last.id)
    }

    /// Extends the recovery deadline if the system's own `election_timeout` is longer than the scenario's.
    pub fn extend_recovery(&mut self, election_timeout: Option<Duration>) {
        let election_ms = election_timeout.unwrap_or_default().as_millis() as u64;
        self.load.recovery_ms = self.load.recovery_ms.max(RECOVERY_ELECTION_TIMEOUTS * election_ms);
    }
}

fn simulation_spec(spec: &RunSpec) -> SimulationSpec {
    let settings = &spec.settings;
    let topology = settings.topology();

    SimulationSpec {
        seed: spec.seed,
        simulator: settings.simulator(),
        tick_ms: settings.timing.tick_ms,
        duration_ms: settings.timing.duration_ms,
        latency_ns: SimulationSpec::latency_matrix(&topology, |from, to| {
            settings.one_way_latency_ns(&topology, from, to)
        }),
        baseline: settings.messages,
        crash_model: settings.crash_model.unwrap_or_default(),
        schedule: FaultSchedule {
            faults: spec.faults.clone(),
        },
        patterns: spec.reactions.clone(),
        message_faults: spec.message_faults.clone(),
        topology,
    }
}

fn client_load(spec: &RunSpec) -> ClientLoadConfig {
    let timing = &spec.settings.timing;
    let election_ms = timing.election_max_ms.max(timing.failover_ms.unwrap_or(0));

    // Clients that wait for longer than a failover need a few attempts to find the new leader.
    let attempts_ms = if timing.failover_ms.is_some() {
        RECOVERY_ATTEMPTS * timing.attempt_timeout_ms
    } else {
        0
    };

    ClientLoadConfig {
        clients: spec.settings.sites.iter().map(|site| site.clients).collect(),
        script: spec.script.clone(),
        keys: spec.workload.keys,
        is_ticket_sale: spec.workload.sale,
        attempt_timeout_ms: timing.attempt_timeout_ms,
        operation_timeout_ms: timing.operation_timeout_ms,
        late_refusal_ms: timing.late_refusal_ms,
        leader_read_interval_ms: spec.workload.reads_at_leaders.then_some(timing.heartbeat_ms),
        failover_ms: timing.failover_ms,
        recovery_ms: RECOVERY_ELECTION_TIMEOUTS * election_ms + attempts_ms,
    }
}
