//! Generates the run of each seed. No other module distinguishes the ways in which a scenario does that.
//!
//! * `materialize`: the listed faults, those of the nemesis, and the script. The other ways build on this one.
//! * `swarm_testing`: samples a cluster and a nemesis for each seed.
//! * `adaptive_sampling`, `seed_configuration`: also sample the timing and the workload, scaled to the system.
//! * `enumerated_scenario`: selects one of all schedules within a bound.
//! * `measurement`, `measurement_runs`, `system_profile`: measure the system.
//! * `clock_bounds`: keeps clock faults within the bounds that a system states.
//! * `user_requests`: what must be tested because the user has asked for it.

mod adaptive_sampling;
mod clock_bounds;
mod enumerated_scenario;
mod materialize;
mod measurement;
mod measurement_runs;
mod seed_configuration;
mod swarm_testing;
mod system_profile;
mod user_requests;

pub use measurement::Measurement;
pub use measurement_runs::MeasurementRun;
pub use seed_configuration::{Setting, SettingCoverage};
pub use swarm_testing::SwarmConfig;
pub use system_profile::SystemProfile;

use crate::{FaultAssumptions, HostSettings, RunInput, RunSettings, RunSpec, Scenario, ScenarioError};
use materialize::materialize;
use schism_faults::enumeration::ScheduleBound;
use schism_faults::kinds::FaultKindId;
use schism_faults::schedule::Origin;
use serde::{Deserialize, Serialize};
use std::fmt::Display;
use user_requests::UserRequests;

/// The facts about a system that are known without running it. The default is a system without restrictions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct DeclaredSystem {
    /// The conditions under which it keeps its promises.
    pub assumptions: FaultAssumptions,
    /// The roles, names and date of its hosts.
    pub hosts: HostSettings,
    /// Its maximum election timeout in milliseconds, if it does not use the scenario's.
    pub election_ms: Option<u64>,
    /// Whether it promises to serve while a majority of its nodes is connected.
    pub promises_failover: bool,
    /// Whether its nodes store data on their disks.
    pub has_disks: bool,
    /// Whether its nodes are known to decide by their IDs.
    pub decides_by_node_id: bool,
}

/// A scenario that has been fitted to a system, and so determines one run for each seed.
///
/// The generator of a recording repeats the recorded faults and operations under each seed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Generator {
    input: RunInput,
    /// The system. Its excluded faults include those that the scenario excludes.
    system: DeclaredSystem,
    /// The measurements, if the scenario is adaptive.
    profile: Option<SystemProfile>,
    requests: UserRequests,
    /// Whether generated clock faults keep to the system's assumptions.
    limits_clocks: bool,
}

/// The way in which a scenario generates the run of a seed.
enum FaultSource<'a> {
    Fixed,
    Swarm(&'a SwarmConfig),
    Adaptive(&'a SwarmConfig, &'a SystemProfile),
    Enumerated(&'a ScheduleBound),
}

impl Generator {
    /// Fits `input` to `system`. If the scenario is adaptive, this calls `measure` to execute a few short runs.
    ///
    /// If only one seed will be run, pass it as `only_seed`, so that only its size of cluster is measured.
    ///
    /// # Errors
    /// Returns an error if the system does not support the scenario, or the error of a measurement at the usual size of
    /// the cluster. An error at another size only excludes that size.
    pub fn new<E: From<ScenarioError> + Display>(
        mut input: RunInput,
        mut system: DeclaredSystem,
        only_seed: Option<u64>,
        measure: &dyn Fn(&RunSpec) -> Result<Measurement, E>,
    ) -> Result<Generator, E> {
        input.settings_mut().hosts.adopt(system.hosts.clone());

        let RunInput::Scenario(scenario) = &mut input else {
            return Ok(Generator {
                input,
                system,
                profile: None,
                requests: UserRequests::default(),
                limits_clocks: false,
            });
        };

        // The flag is not serialized, so it must not reach the profile, which a resumed sweep compares with its log.
        let states_clock_bounds = std::mem::take(&mut system.assumptions.states_clock_bounds);
        let limits_clocks = states_clock_bounds && !clock_bounds::has_own_ranges(scenario);

        // The system and the nemesis both get the kinds that either excludes.
        let excluded = &mut system.assumptions.excluded_faults;
        if let Some(nemesis) = &mut scenario.nemesis {
            excluded.append(&mut nemesis.excluded_kinds);
            nemesis.excluded_kinds.clone_from(excluded);
        }

        if let Some(swarm) = &mut scenario.swarm {
            swarm.nodes = swarm.nodes.map(|nodes| nodes.max(system.hosts.min_nodes()));
        }

        if let Some(bound) = &scenario.enumerate {
            check_size(&scenario.settings, bound.nodes, &system.assumptions.nodes)?;
            enumerated_scenario::check_symmetry(&scenario.settings, bound, &system)?;
            enumerated_scenario::check_kinds(&scenario.settings, bound, &system.assumptions.excluded_faults)?;
        }

        let profile = match &scenario.swarm {
            Some(swarm) if swarm.adaptive => Some(measurement::profile(scenario, swarm, &system, only_seed, measure)?),
            _ => None,
        };
        let requests = UserRequests::new(scenario);
        Ok(Generator {
            input,
            system,
            profile,
            requests,
            limits_clocks,
        })
    }

    /// Like [`Generator::new`], for a system that cannot be measured.
    ///
    /// # Errors
    /// Also returns an error if the scenario is adaptive.
    pub fn without_measurement(input: RunInput, system: DeclaredSystem) -> Result<Generator, ScenarioError> {
        Generator::new(input, system, None, &|run| {
            let problem = "an adaptive scenario must first measure the system in the simulator".to_owned();
            let help = "use a scenario without `swarm.adaptive`, such as `chaos`".to_owned();
            Err(ScenarioError::without_location(&run.settings.name, problem, help))
        })
    }

    /// Returns the run of `seed`.
    ///
    /// # Errors
    /// Returns an error if the scenario is invalid for the cluster of this seed, or the system cannot have that size.
    pub fn generate(&self, seed: u64) -> Result<RunSpec, ScenarioError> {
        let spec = match &self.input {
            RunInput::Scenario(scenario) => self.generate_from(scenario, seed)?,
            RunInput::Recording(recording) => recording.spec.with_seed(seed),
        };

        // A scenario may choose a size that a search would not, but copies of a single server are not a cluster.
        let sizes = &self.system.assumptions.nodes;
        if sizes == &[1] {
            check_size(&spec.settings, spec.settings.topology().node_count, sizes)?;
        }
        Ok(spec)
    }

    fn generate_from(&self, scenario: &Scenario, seed: u64) -> Result<RunSpec, ScenarioError> {
        if let Some(profile) = &self.profile
            && let Some(measurement) = MeasurementRun::from_seed(seed, profile)
        {
            return measurement.generate(scenario, profile);
        }

        let mut spec = match self.fault_source(scenario) {
            FaultSource::Fixed => {
                let mut spec = materialize(scenario, seed)?;
                spec.requirements.named_kinds.clone_from(&self.requests.kinds);
                spec
            }
            FaultSource::Swarm(swarm) => materialize(&scenario.sample_swarm(swarm, seed), seed)?,
            FaultSource::Adaptive(swarm, profile) => adaptive_sampling::generate(scenario, swarm, profile, seed)?,
            FaultSource::Enumerated(bound) => enumerated_scenario::generate(scenario, bound, self.profile(), seed)?,
        };

        // Each source avoids the excluded kinds where it can choose another, but only this step guarantees their absence.
        let excluded = &self.system.assumptions.excluded_faults;
        spec.faults
            .retain(|fault| fault.origin == Origin::Listed || !excluded.contains(&fault.kind.id()));
        spec.reactions.excluded_kinds.clone_from(excluded);
        if self.limits_clocks {
            clock_bounds::apply(&mut spec, &self.system.assumptions);
        }

        spec.reactions.named_patterns.clone_from(&self.requests.patterns);
        spec.requirements.needs_leader_reads = self.requests.reads_at_leaders;
        Ok(spec)
    }

    fn fault_source<'a>(&'a self, scenario: &'a Scenario) -> FaultSource<'a> {
        if let Some(bound) = &scenario.enumerate {
            return FaultSource::Enumerated(bound);
        }
        match (&scenario.swarm, &self.profile) {
            (Some(swarm), Some(profile)) => FaultSource::Adaptive(swarm, profile),
            (Some(swarm), None) => FaultSource::Swarm(swarm),
            (None, _) => FaultSource::Fixed,
        }
    }

    /// Returns `true` if each seed draws its own faults, so that another seed can replace an inconclusive one.
    pub fn is_random(&self) -> bool {
        let RunInput::Scenario(scenario) = &self.input else {
            return false;
        };
        match self.fault_source(scenario) {
            FaultSource::Fixed => scenario.nemesis.is_some(),
            FaultSource::Swarm(_) | FaultSource::Adaptive(..) => true,
            FaultSource::Enumerated(_) => false,
        }
    }

    /// Returns the bound from which each seed selects a schedule, if there is one.
    pub fn schedule_bound(&self) -> Option<&ScheduleBound> {
        match &self.input {
            RunInput::Scenario(scenario) => scenario.enumerate.as_ref(),
            RunInput::Recording(_) => None,
        }
    }

    /// Returns the kinds of fault that the user has named in the nemesis. Some seed of a search must test each.
    pub fn named_kinds(&self) -> &[FaultKindId] {
        &self.requests.kinds
    }

    /// Returns the measurements of the system, if the scenario is adaptive.
    pub fn profile(&self) -> Option<&SystemProfile> {
        self.profile.as_ref()
    }
}

impl Scenario {
    /// Returns the run of `seed` for a system that tolerates every fault.
    ///
    /// # Errors
    /// Returns an error if the scenario is invalid or adaptive.
    pub fn generate(&self, seed: u64) -> Result<RunSpec, ScenarioError> {
        Generator::without_measurement(self.clone().into(), DeclaredSystem::default())?.generate(seed)
    }

    /// Returns `true` if it depends on the course of a run whether a disk fault starts.
    pub(crate) fn may_react_with_disk_faults(&self) -> bool {
        let topology = self.settings.topology();
        let nemesis_may = self
            .nemesis
            .as_ref()
            .is_some_and(|nemesis| nemesis.may_react_with_disk_faults(&topology));
        let has_triggered_disk_fault = self
            .faults
            .iter()
            .any(|fault| fault.when.is_some() && fault.kind.is_disk_fault());
        nemesis_may || has_triggered_disk_fault
    }
}

/// Checks that `nodes` is one of the `sizes` that a system declares.
fn check_size(settings: &RunSettings, nodes: usize, sizes: &[u16]) -> Result<(), ScenarioError> {
    if sizes.iter().any(|size| usize::from(*size) == nodes) {
        return Ok(());
    }

    let (system, help) = match sizes {
        [1] => ("is a single server".to_owned(), "use a scenario with one node"),
        _ => (format!("declares `nodes = {sizes:?}`"), "choose one of these sizes"),
    };
    let problem = format!("the system {system}, but the scenario has {nodes} nodes");
    Err(ScenarioError::without_location(
        &settings.name,
        problem,
        help.to_owned(),
    ))
}
