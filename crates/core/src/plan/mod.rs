//! The full input of a run: the simulation configuration and the client workload.

pub mod measurement;

use crate::clients::ClientLoadConfig;
use crate::fault::pattern::PatternSchedule;
use crate::fault::schedule::Fault;
use crate::history::Operation;
use crate::scenario::size_limits::MAX_FAULTS;
use crate::scenario::{MaterializedRun, Scenario, ScenarioError, materialize};
use crate::sim::SimulationSpec;
use crate::systems::{Deployment, SiteNodes};
use std::time::Duration;

/// The recovery deadline after the last fault, as a multiple of the maximum election timeout.
pub(crate) const RECOVERY_ELECTION_TIMEOUTS: u64 = 10;

/// The attempts by which that deadline is extended if the scenario gives a failover time.
const RECOVERY_ATTEMPTS: u64 = 4;

/// The time for which a fault pattern waits for an election, as a multiple of the maximum election timeout.
const PATTERN_WAIT_ELECTION_TIMEOUTS: u64 = 4;

/// The full input of a run, with all faults and operations generated.
#[derive(Debug, Clone)]
pub struct RunPlan {
    /// The simulation's hosts, links and faults.
    pub spec: SimulationSpec,
    /// The client workload.
    pub load: ClientLoadConfig,
}

impl RunPlan {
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

/// Generates the plan for running `scenario` with `seed`.
pub fn build_plan(scenario: &Scenario, seed: u64) -> RunPlan {
    plan_materialized(scenario, seed, materialize(scenario, seed))
}

/// Like [`build_plan`], but returns the error that loading a recording of the run would return.
pub(crate) fn build_valid_plan(scenario: &Scenario, seed: u64) -> Result<RunPlan, Box<ScenarioError>> {
    scenario.validate()?;

    // The generated faults and operations have limits of their own.
    let materialized = materialize(scenario, seed);
    if scenario.explicit.is_none() {
        scenario.clone().with_run("", seed, materialized.clone()).validate()?;
    }
    Ok(plan_materialized(scenario, seed, materialized))
}

fn plan_materialized(scenario: &Scenario, seed: u64, materialized: MaterializedRun) -> RunPlan {
    let (topology, timing) = (scenario.topology(), &scenario.timing);
    let election_ms = timing.election_max_ms.max(timing.failover_ms.unwrap_or(0));
    // Clients that wait for longer than a failover need a few attempts to find the new leader.
    let attempts_ms = timing.failover_ms.map_or(0, |_| RECOVERY_ATTEMPTS * timing.attempt_timeout_ms);
    let load = ClientLoadConfig {
        clients: scenario.sites.iter().map(|site| site.clients).collect(),
        script: materialized.script,
        keys: scenario.workload.keys,
        is_ticket_sale: scenario.workload.sale,
        attempt_timeout_ms: timing.attempt_timeout_ms,
        operation_timeout_ms: timing.operation_timeout_ms,
        late_refusal_ms: timing.late_refusal_ms,
        leader_read_interval_ms: scenario.workload.reads_at_leaders.then_some(timing.heartbeat_ms),
        failover_ms: timing.failover_ms,
        recovery_ms: RECOVERY_ELECTION_TIMEOUTS * election_ms + attempts_ms,
    };
    // An explicit run lists the faults that its patterns injected.
    let nemesis = scenario.nemesis.as_ref().filter(|_| scenario.explicit.is_none());
    let may_affect_disks = scenario.nemesis.iter().any(|nemesis| nemesis.may_react_with_disk_faults(&topology))
        || scenario.faults.iter().any(|fault| fault.when.is_some() && fault.kind.is_disk_fault());
    let without_nemesis = PatternSchedule {
        phases: scenario.schedule_bound().map_or(Vec::new(), |bound| bound.schedule(seed)),
        start_ms: timing.failover_ms.unwrap_or(0),
        until_ms: timing.duration_ms,
        max_failures: u64::MAX,
        max_faults: MAX_FAULTS,
        may_affect_disks,
        ..PatternSchedule::default()
    };
    let patterns = nemesis.map_or(without_nemesis, |nemesis| PatternSchedule {
        patterns: nemesis.patterns.clone(),
        phases: Vec::new(),
        kinds: nemesis.enabled_kinds(&topology),
        ranges: nemesis.ranges.clone(),
        excluded_kinds: nemesis.excluded_kinds.clone(),
        failover_ms: timing.failover_ms.unwrap_or(timing.election_max_ms),
        time_scale: timing.time_scale(),
        restart_wait_ms: timing
            .attempt_timeout_ms
            .max(PATTERN_WAIT_ELECTION_TIMEOUTS * timing.failover_ms.unwrap_or(0)),
        start_ms: nemesis.start_ms,
        until_ms: nemesis.until_ms,
        max_wait_ms: PATTERN_WAIT_ELECTION_TIMEOUTS * timing.failover_ms.unwrap_or(timing.election_max_ms),
        attempt_timeout_ms: timing.attempt_timeout_ms,
        // Half must be acknowledged. The last recovery and the generated faults may cost the other quarter.
        max_failures: load.script.len() as u64 / 4,
        max_faults: MAX_FAULTS,
        min_acks: scenario.is_sampled.then_some(load.script.len() as u64 / 8),
        may_affect_disks,
    });
    let spec = SimulationSpec {
        seed,
        simulator: scenario.simulator(),
        tick_ms: timing.tick_ms,
        duration_ms: timing.duration_ms,
        latency_ns: SimulationSpec::latency_matrix(&topology, |from, to| {
            scenario.one_way_latency_ns(&topology, from, to)
        }),
        baseline: scenario.messages,
        crash_model: scenario.crash_model.unwrap_or_default(),
        schedule: materialized.schedule,
        patterns,
        message_faults: materialized.message_faults,
        topology,
    };
    RunPlan { spec, load }
}

/// Returns the sites and timing parameters with which a system is configured.
pub fn build_deployment(scenario: &Scenario, plan: &RunPlan) -> Deployment {
    let millis = Duration::from_millis;
    let timing = &scenario.timing;
    let sites = plan.spec.topology.sites.iter().zip(&scenario.sites).map(|(hosts, site)| SiteNodes {
        name: hosts.name.clone(),
        nodes: hosts.nodes.clone(),
        witness: site.witness,
        standby: site.standby,
    });
    Deployment {
        sites: sites.collect(),
        heartbeat: millis(timing.heartbeat_ms),
        election_timeout: (millis(timing.election_min_ms), millis(timing.election_max_ms)),
        takeover_after: millis(scenario.takeover_timeout_ms()),
        snapshot_entries: scenario.snapshot_entries,
        retained_entries: scenario.retained_entries,
        entries_per_message: scenario.entries_per_message,
        pre_vote: scenario.pre_vote,
        max_sessions: scenario.max_sessions,
        journal_slack_bytes: scenario.journal_slack_bytes,
        bootstrap: scenario.bootstrap.unwrap_or_default(),
        disk_bytes: scenario.disk_bytes,
    }
}
