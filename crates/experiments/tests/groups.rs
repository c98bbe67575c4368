//! Failing seeds of two planted bugs at once come out as two groups: whether each is in a system of its own, or both in one.

use schism::rng::seeds::Seeds;
use schism::run::System;
use schism::run::{Options, run};
use schism::scenario::{Scenario, load};
use schism::shrink::{Failing, Group, Groups, Oracle, RunOracle, Symptom, Trial};
use schism::sweep::rates::SCENARIO;
use schism_experiments::systems::planted::Bug;
use std::collections::BTreeSet;
use std::sync::Mutex;

/// One bug needs no fault, the other messages that come twice; and both may break linearizability.
const BUGS: [Bug; 2] = [Bug::CasOutsideLog, Bug::RetryAppliedAgain];

/// A few seconds of every fault.
fn brief() -> Scenario {
    let mut scenario = load(SCENARIO).unwrap().prefer_fast();
    let nemesis = scenario.nemesis.as_mut().unwrap();
    (nemesis.faults, nemesis.start_ms, nemesis.until_ms, nemesis.max_ms) = (3, 500, 3000, 2000);
    (scenario.timing.duration_ms, scenario.workload.operations) = (4000, 480);
    // So few that clients meet: neither bug needs luck.
    scenario.workload.keys = 3;
    scenario.check().unwrap();
    scenario
}

fn symptoms(scenario: &Scenario, system: System, seed: u64) -> Vec<Symptom> {
    Symptom::all(&run(scenario, system, seed, &Options::default()).unwrap().outcome)
}

/// The runs of these systems that fail, of so many seeds unless the environment names others.
fn failing(scenario: &Scenario, systems: &[System], seeds: u64) -> Vec<Failing> {
    let seeds = Seeds::from_environment(seeds).expect("SCHISM_SEEDS is a range or a count");
    let todo = Mutex::new(seeds.iter().flat_map(|seed| systems.iter().map(move |system| (seed, *system))));
    let next = || todo.lock().unwrap().next();
    let failing = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let Some((seed, system)) = next() {
                    let symptoms = symptoms(scenario, system, seed);
                    if !symptoms.is_empty() {
                        failing.lock().unwrap().push(Failing { seed, system, symptoms });
                    }
                }
            });
        }
    });
    failing.into_inner().unwrap()
}

/// The groups of these, all of which are in one.
fn grouped(scenario: &Scenario, failing: &[Failing]) -> Vec<Group> {
    let options = Options::default();
    let mut groups = Groups::new(scenario, &options, failing, 2);
    assert_eq!(groups.left(), failing.len());
    let found: Vec<Group> = groups.by_ref().collect();
    assert_eq!(groups.left(), 0);
    for group in &found {
        println!("{}: {} of {}", group.signature, group.members.len(), failing.len());
    }
    assert_eq!(found.len(), 2);
    assert_eq!(found.iter().flat_map(|group| &group.members).collect::<BTreeSet<_>>().len(), failing.len());
    found
}

#[test]
fn two_bugs_are_two_groups() {
    let scenario = brief();
    let failing = failing(&scenario, &BUGS.map(|bug| bug.system()), 2);
    for Group { signature, members, .. } in grouped(&scenario, &failing) {
        let systems: BTreeSet<&str> = members.iter().map(|at| failing[*at].system.name()).collect();
        assert_eq!(systems.len(), 1, "{signature} is two bugs: {systems:?}");
    }
}

/// What a shrinker may spend is counted in simulated time.
#[test]
fn a_candidate_costs_the_time_that_it_simulates() {
    let scenario = brief();
    let system = BUGS[0].system();
    let recorded = run(&scenario, system, 0, &Options::default()).unwrap().recording();
    let oracle = RunOracle { system, options: Options::default() };
    let Trial { simulated_ms, verdict, .. } = oracle.run(&recorded);
    let duration_ms = scenario.timing.duration_ms;
    assert!((duration_ms..4 * duration_ms).contains(&simulated_ms), "{verdict} after {simulated_ms} ms");
}
