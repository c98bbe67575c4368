//! Turns the run of a seed into the inputs of the simulator and the clients.

use crate::clients::ClientLoadConfig;
use schism_checks::history::Operation;
use schism_faults::schedule::{Fault, FaultSchedule};
use schism_scenario::RunSpec;
use schism_sim::sim::SimulationSpec;
use schism_trace::time::DurationExt;
use std::time::Duration;

/// The recovery deadline after the last fault, as a multiple of the maximum election timeout.
pub(crate) const RECOVERY_ELECTION_TIMEOUTS: u32 = 10;

/// The attempts by which that deadline is extended if the scenario gives a failover time.
const RECOVERY_ATTEMPTS: u32 = 4;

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
        let rounded_timeout = Duration::from_millis(election_timeout.unwrap_or_default().whole_millis());
        self.load.recovery = self.load.recovery.max(RECOVERY_ELECTION_TIMEOUTS * rounded_timeout);
    }
}

fn simulation_spec(spec: &RunSpec) -> SimulationSpec {
    let settings = &spec.settings;
    let topology = settings.topology();

    SimulationSpec {
        seed: spec.seed,
        start_date: settings.hosts.date.map(|date| date.timestamp().since_epoch),
        simulator: settings.simulator(),
        tick: settings.timing.tick(),
        duration: settings.timing.duration(),
        latency: SimulationSpec::latency_matrix(&topology, |from, to| settings.one_way_latency(&topology, from, to)),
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
    let election_time = timing.election_max().max(timing.failover().unwrap_or_default());

    // Clients that wait for longer than a failover need a few attempts to find the new leader.
    let search_time = if timing.failover().is_some() {
        RECOVERY_ATTEMPTS * timing.attempt_timeout()
    } else {
        Duration::ZERO
    };

    ClientLoadConfig {
        clients: spec.settings.sites.iter().map(|site| site.clients).collect(),
        script: spec.script.clone(),
        keys: spec.workload.keys,
        is_ticket_sale: spec.workload.sale,
        is_balanced: spec.workload.balanced,
        election_time,
        attempt_timeout: timing.attempt_timeout(),
        operation_timeout: timing.operation_timeout(),
        late_refusal: timing.late_refusal(),
        leader_read_interval: spec.workload.reads_at_leaders.then_some(timing.heartbeat()),
        failover: timing.failover(),
        recovery: RECOVERY_ELECTION_TIMEOUTS * election_time + search_time,
    }
}
