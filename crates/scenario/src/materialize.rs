//! Generation of the fault schedule and client script before a run starts.

use super::{ExplicitRun, MeasurementRun, RecordedVerdict, Scenario, ScriptedOp, adaptive_sampling, client_script};
use schism_check_core::Verdict;
use schism_sim::fault::message_chaos::MessageFault;
use schism_sim::fault::schedule::FaultSchedule;
use schism_trace::digest;

/// The generated faults and operations of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaterializedRun {
    /// The faults, ordered by start time.
    pub schedule: FaultSchedule,
    /// The client operations, ordered by scheduled time.
    pub script: Vec<ScriptedOp>,
    /// The message faults, or `None` if they are derived by hashing.
    pub message_faults: Option<Vec<MessageFault>>,
}

/// Generates the faults and operations of `scenario` for `seed`. An explicit run in the scenario overrides all
/// generators.
pub fn materialize(scenario: &Scenario, seed: u64) -> MaterializedRun {
    if let Some(explicit) = &scenario.explicit {
        let schedule = FaultSchedule { faults: explicit.schedule.clone() };
        return MaterializedRun {
            schedule,
            script: explicit.script.clone(),
            message_faults: explicit.message_faults.clone(),
        };
    }
    let mut faults = scenario.faults.clone();
    for mut fault in scenario.nemesis.iter().flat_map(|nemesis| nemesis.generate(&scenario.topology(), seed)) {
        // A nemesis does not know the length of the run, which no valid delay exceeds.
        if let Some(trigger) = &mut fault.when {
            trigger.delay_ms = trigger.delay_ms.min(scenario.timing.duration_ms);
        }
        faults.push(fault);
    }

    // The sort is stable, so faults with the same start time keep their original order.
    faults.sort_by_key(|fault| fault.at_ms);
    MaterializedRun { schedule: FaultSchedule { faults }, script: script(scenario, seed), message_faults: None }
}

/// Returns the operations that `scenario` lists, or else generates them.
fn script(scenario: &Scenario, seed: u64) -> Vec<ScriptedOp> {
    let (workload, client_sites) = (&scenario.workload, scenario.client_sites());
    if !workload.script.is_empty() {
        return workload.script.iter().enumerate().filter_map(|(index, op)| op.to_scripted(index).ok()).collect();
    }
    let mut script = client_script::generate_script(workload, &client_sites, scenario.timing.duration_ms, seed);
    let counts = [scenario.topology().node_count as u32, client_sites.len() as u32];
    client_script::apply_behaviour(&mut script, workload, counts, seed);
    script
}

impl Scenario {
    /// Returns the scenario that `seed` samples from the swarm configuration, or the one that fits its bound.
    ///
    /// Returns the scenario unchanged if it has neither, or contains a recorded run.
    #[must_use]
    pub fn sample_for_seed(&self, seed: u64) -> Scenario {
        if let Some(profile) = self.profile().filter(|_| self.explicit.is_none())
            && let Some(measurement) = MeasurementRun::from_seed(seed, profile)
        {
            return measurement.scenario(self, profile);
        }
        match (&self.enumerate, &self.swarm, &self.explicit) {
            (Some(bound), _, None) => self.fit_to_bound(bound),
            (_, Some(swarm), None) if swarm.adaptive => adaptive_sampling::sample(self, swarm, seed),
            (_, Some(swarm), None) => self.sample_swarm(swarm, seed),
            _ => self.clone(),
        }
    }

    /// Returns the scenario in explicit form without running it.
    ///
    /// This generates the faults and operations. Message faults are not listed, so they are still derived by hashing.
    /// The recorded verdict is "inconclusive".
    pub fn to_explicit(&self, system: &str, seed: u64) -> Scenario {
        let sampled = self.sample_for_seed(seed);
        let run = materialize(&sampled, seed);
        sampled.with_simulator(self.simulator()).with_run(system, seed, run)
    }

    /// Like [`Scenario::to_explicit`], for a scenario whose faults and operations have already been generated.
    #[must_use]
    pub fn with_run(self, system: &str, seed: u64, run: MaterializedRun) -> Scenario {
        let verdict = RecordedVerdict {
            verdict: Verdict::Inconclusive,
            checks: Vec::new(),
            ended_early_ms: None,
            digest: digest::compute(""),
        };
        let explicit = ExplicitRun {
            seed,
            system: system.to_owned(),
            schedule: run.schedule.faults,
            script: run.script,
            message_faults: run.message_faults,
            verdict,
            leaders: Vec::new(),
            inputs: Default::default(),
        };
        Scenario { explicit: Some(explicit), ..self }
    }
}
