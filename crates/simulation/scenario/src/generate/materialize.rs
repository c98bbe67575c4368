//! Generates the faults and operations for a cluster whose size and timing are fixed.

use crate::size_limits::MAX_FAULTS;
use crate::{Requirements, RunSettings, RunSpec, Scenario, ScenarioError, ScriptedOp, client_script};
use schism_faults::nemesis::Nemesis;
use schism_faults::pattern::PatternSchedule;
use schism_faults::schedule::Fault;

/// The time for which a fault pattern waits for an election, as a multiple of the maximum election timeout.
const PATTERN_WAIT_ELECTION_TIMEOUTS: u64 = 4;

/// Returns the run that has the settings, the listed faults and the nemesis of `scenario` as they are written.
pub(super) fn materialize(scenario: &Scenario, seed: u64) -> Result<RunSpec, ScenarioError> {
    scenario.validate()?;

    let script = script(scenario, seed);
    let mut reactions = match &scenario.nemesis {
        Some(nemesis) => patterns(nemesis, &scenario.settings, script.len()),
        None => PatternSchedule::default(),
    };
    reactions.may_affect_disks = scenario.may_react_with_disk_faults();

    Ok(RunSpec {
        seed,
        settings: scenario.settings.clone(),
        workload: scenario.workload.to_settings(),
        script,
        faults: faults(scenario, seed),
        reactions,
        skipped_faults: Vec::new(),
        message_faults: None,
        requirements: Requirements::for_scenario(scenario),
        ends_on_failure: false,
    })
}

/// Returns the listed faults and those of the nemesis, ordered by start time.
fn faults(scenario: &Scenario, seed: u64) -> Vec<Fault> {
    let mut faults = scenario.faults.clone();
    if let Some(nemesis) = &scenario.nemesis {
        for mut fault in nemesis.generate(&scenario.settings.topology(), seed) {
            // A nemesis does not know the length of the run, which no valid delay exceeds.
            if let Some(trigger) = &mut fault.when {
                trigger.delay_ms = trigger.delay_ms.min(scenario.settings.timing.duration_ms);
            }
            faults.push(fault);
        }
    }

    // The sort is stable, so faults with the same start time keep their original order.
    faults.sort_by_key(|fault| fault.at_ms);
    faults
}

/// Returns the patterns of `nemesis`, for a run with the given number of operations.
fn patterns(nemesis: &Nemesis, settings: &RunSettings, operations: usize) -> PatternSchedule {
    let timing = &settings.timing;
    let failover_ms = timing.failover_ms.unwrap_or(timing.election_max_ms);
    // Unlike the other waits, that for a restart does not fall back to the election timeout.
    let restart_ms = PATTERN_WAIT_ELECTION_TIMEOUTS * timing.failover_ms.unwrap_or(0);

    PatternSchedule {
        patterns: nemesis.patterns.clone(),
        kinds: nemesis.enabled_kinds(&settings.topology()),
        ranges: nemesis.ranges.clone(),
        failover_ms,
        time_scale: timing.time_scale(),
        restart_wait_ms: timing.attempt_timeout_ms.max(restart_ms),
        start_ms: nemesis.start_ms,
        until_ms: nemesis.until_ms,
        max_wait_ms: PATTERN_WAIT_ELECTION_TIMEOUTS * failover_ms,
        attempt_timeout_ms: timing.attempt_timeout_ms,
        // Half of the operations must be acknowledged. Patterns may make a quarter fail, which leaves a quarter for the
        // last recovery and the generated faults.
        max_failures: operations as u64 / 4,
        max_faults: MAX_FAULTS,
        ..PatternSchedule::default()
    }
}

/// Returns the operations that `scenario` lists, or else generates them.
fn script(scenario: &Scenario, seed: u64) -> Vec<ScriptedOp> {
    let workload = &scenario.workload;
    if !workload.script.is_empty() {
        return workload
            .script
            .iter()
            .enumerate()
            .filter_map(|(index, op)| op.to_scripted(index).ok())
            .collect();
    }

    let client_sites = scenario.settings.client_sites();
    let nodes = scenario.settings.topology().node_count as u32;
    let mut script =
        client_script::generate_script(workload, &client_sites, scenario.settings.timing.duration_ms, seed);
    client_script::apply_behaviour(&mut script, workload, nodes, client_sites.len() as u32, seed);
    script
}
