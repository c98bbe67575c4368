//! Measures a system in a few short [runs](MeasurementRun), so that an adaptive scenario can scale its faults and timeouts
//! to it. The runs have fixed seeds, so all seeds of a scenario share one profile.

use super::{DeclaredSystem, MeasurementRun, SwarmConfig, SystemProfile};
use crate::{FaultAssumptions, RunSpec, Scenario, ScenarioError};
use serde::{Deserialize, Serialize};
use std::fmt::Display;

/// The observations of one run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Measurement {
    /// The times and features that the run had.
    pub profile: SystemProfile,
    /// Whether a write was acknowledged.
    pub has_served: bool,
    /// The explanation of the first violation.
    pub violation: Option<String>,
    /// Whether any violation concerns safety.
    pub is_unsafe: bool,
}

/// The state of measuring a system.
struct Profiler<'a, E> {
    scenario: &'a Scenario,
    measure: &'a dyn Fn(&RunSpec) -> Result<Measurement, E>,
    profile: SystemProfile,
}

/// Returns the profile of a system. The arguments are those of [`Generator::new`](super::Generator::new).
pub(super) fn profile<E: From<ScenarioError> + Display>(
    scenario: &Scenario,
    swarm: &SwarmConfig,
    system: &DeclaredSystem,
    only_seed: Option<u64>,
    measure: &dyn Fn(&RunSpec) -> Result<Measurement, E>,
) -> Result<SystemProfile, E> {
    let mut profiler = Profiler {
        scenario,
        measure,
        profile: declared_profile(scenario, swarm, system)?,
    };

    let has_served = profiler.measure_latency()?;
    if !has_served {
        return Ok(profiler.profile);
    }
    profiler.measure_failover()?;

    // An enumeration has its own size.
    if scenario.enumerate.is_none() {
        // The first size is the usual one, which has just been measured.
        let mut sizes = profiler.profile.assumptions.nodes[1..].to_vec();
        if let Some(seed) = only_seed {
            let only_size = profiler.profile.nodes_of_seed(seed);
            sizes.retain(|nodes| *nodes == only_size);
        }
        for nodes in sizes {
            profiler.measure_size(nodes);
        }
    }

    profiler.profile.failed_measurements.sort_unstable();
    Ok(profiler.profile)
}

/// Returns the part of the profile that the system declares.
fn declared_profile(
    scenario: &Scenario,
    swarm: &SwarmConfig,
    system: &DeclaredSystem,
) -> Result<SystemProfile, ScenarioError> {
    let mut assumptions = system.assumptions.clone();
    let sizes = &mut assumptions.nodes;
    if sizes.is_empty() || sizes.contains(&0) {
        let problem = format!("the system declares `nodes = {sizes:?}`");
        let help = "`nodes` must list sizes of at least 1".to_owned();
        return Err(ScenarioError::without_location(&scenario.settings.name, problem, help));
    }

    // A system that only needs a minimum of nodes keeps the rest of the default.
    let any_size = FaultAssumptions::default().nodes;
    let lists_sizes = !any_size.ends_with(sizes);

    // The usual size is the one whose number of members is closest to the scenario's. It comes first, and is always kept.
    let stateless_count = system.hosts.stateless_nodes.len() as u16;
    let scenario_size = scenario.settings.topology().node_count as u16 + stateless_count;
    sizes.sort_by_key(|nodes| (nodes.abs_diff(scenario_size), *nodes));
    sizes.dedup();

    let usual = sizes[0];
    let [min_nodes, max_nodes] = swarm.nodes;
    // The scenario's maximum only saves time, so it does not exclude a listed size, unless the scenario fixes the size.
    let tests_larger = lists_sizes && min_nodes < max_nodes;
    sizes.retain(|nodes| {
        let is_small_enough = *nodes <= max_nodes || (tests_larger && any_size.contains(nodes));
        *nodes == usual || (*nodes >= min_nodes && is_small_enough)
    });

    Ok(SystemProfile {
        assumptions,
        stateless_count,
        lists_sizes,
        election_ms: system.election_ms,
        promises_failover: system.promises_failover,
        // A program may sync too rarely for a short run to show it.
        syncs: system.has_disks,
        ..SystemProfile::default()
    })
}

impl<E: From<ScenarioError> + Display> Profiler<'_, E> {
    fn run(&self, run: MeasurementRun) -> Result<Measurement, E> {
        (self.measure)(&run.generate(self.scenario, &self.profile)?)
    }

    fn record_violation(&mut self, run: MeasurementRun, measurement: &Measurement) {
        if measurement.violation.is_some() {
            self.profile.failed_measurements.push(run.seed());
        }
    }

    /// Measures the latency and the features of the system. Returns whether it has acknowledged a write.
    fn measure_latency(&mut self) -> Result<bool, E> {
        let measurement = self.run(MeasurementRun::Latency)?;
        self.record_violation(MeasurementRun::Latency, &measurement);

        let measured = measurement.profile;
        self.profile.latency_ms = measured.latency_ms;
        self.profile.syncs |= measured.syncs;
        self.profile.records_log = measured.records_log;
        self.profile.commands = measured.commands;
        self.profile.has_named_processes = measured.has_named_processes;
        Ok(measurement.has_served)
    }

    /// Isolates the leader for longer and longer, until another node takes over.
    fn measure_failover(&mut self) -> Result<(), E> {
        for run in MeasurementRun::FAILOVERS {
            let isolation_ms = run.isolation_ms(&self.profile);
            // The first run is needed even without an isolation, because it also measures a restart.
            if isolation_ms.is_none() && run != MeasurementRun::Failover(0) {
                continue;
            }

            let measurement = self.run(run)?;
            self.record_violation(run, &measurement);

            let measured = measurement.profile;
            self.profile.isolation_ms = isolation_ms;
            self.profile.failover_ms = measured.failover_ms;
            self.profile.lease_ms = measured.lease_ms;
            self.profile.restart_ms = measured.restart_ms;
            self.profile.syncs |= measured.syncs;
            if measured.failover_ms.is_some() {
                break;
            }
        }
        Ok(())
    }

    /// Leaves clusters of `nodes` out of the search if they do not work without faults. If the system lists that size,
    /// the search then cannot pass.
    fn measure_size(&mut self, nodes: u16) {
        let run = MeasurementRun::Size(nodes);
        let problem = match self.run(run) {
            Ok(measurement) if self.should_keep_size(&measurement) => {
                self.record_violation(run, &measurement);
                return;
            }
            Ok(measurement) => measurement
                .violation
                .unwrap_or_else(|| "no write was acknowledged".into()),
            Err(error) => error.to_string(),
        };

        let first_line = problem.lines().next().unwrap_or_default();
        self.profile.skipped_sizes.push((nodes, first_line.to_owned()));
    }

    /// Returns whether the measured size stays in the search: it works, or it has a violation for which the system is
    /// to blame.
    fn should_keep_size(&self, measurement: &Measurement) -> bool {
        if measurement.violation.is_none() {
            return measurement.has_served;
        }

        // A system that lists its sizes promises to serve at each. Otherwise, it may be written for another size.
        let has_served_unsafely = measurement.has_served && measurement.is_unsafe;
        self.profile.lists_sizes || has_served_unsafely
    }
}
