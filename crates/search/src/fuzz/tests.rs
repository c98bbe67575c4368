//! Tests of the fuzzer's mechanics. They do not measure how effective it is at finding bugs.

use super::*;
use schism::fault::kinds::FaultKind;
use schism::fault::topology::TargetRole;
use schism::fault::trigger::TriggerEvent;
use schism::scenario::load;
use schism_engines::systems::injected_bugs::Bug;
use std::time::Duration;

fn scenario() -> Scenario {
    let mut scenario = load("every-fault").unwrap().prefer_fast();
    scenario.timing.duration_ms = 4000;
    scenario.workload.operations = 60;
    let nemesis = scenario.nemesis.as_mut().unwrap();
    (nemesis.faults, nemesis.until_ms, nemesis.min_ms, nemesis.max_ms) = (3, 3800, 200, 1500);
    scenario.validate().unwrap();
    scenario
}

fn run_fuzzer(system: System, random: bool, jobs: usize, runs: u64) -> (FuzzProgress, Vec<FailingRun>) {
    let config = FuzzConfig { scenarios: vec![scenario()], system, seed: 3, options: RunOptions::default(), random };
    let mut fuzzer = Fuzzer::new(config).unwrap();
    let pool = SweepConfig { jobs, seed_timeout: Duration::from_secs(600) };
    let mut failures = Vec::new();
    fuzzer.run(
        &pool,
        |progress| progress.runs < runs,
        |event| {
            match event {
                FuzzEvent::Failure(failure) => failures.push(failure),
                FuzzEvent::HarnessError(error) => panic!("run {}: {}", error.run, error.message),
            }
            true
        },
    );
    (fuzzer.progress().clone(), failures)
}

/// Also checks that guided runs differ from random ones.
#[test]
fn result_does_not_depend_on_job_count() {
    let (single_job, _) = run_fuzzer(System::RAFT_MEMORY, false, 1, 24);
    let (two_jobs, _) = run_fuzzer(System::RAFT_MEMORY, false, 2, 24);
    assert_eq!(single_job, two_jobs);
    assert_eq!((single_job.runs, single_job.violations), (24, 0), "{single_job:?}");
    assert!(single_job.corpus > 0 && single_job.features > single_job.corpus);
    let (random, _) = run_fuzzer(System::RAFT_MEMORY, true, 1, 24);
    assert_ne!(single_job.features, random.features);
}

#[test]
fn failures_are_replayable_recordings() {
    let (progress, failures) = run_fuzzer(Bug::AcknowledgedBeforeSync.system(), false, 1, 16);
    assert_eq!(progress.violations, failures.len() as u64);
    let failure = failures.first().expect("most runs should expose this bug");
    assert!(!failure.checks.is_empty() && !failure.summary.is_empty());
    let text = failure.recorded.to_toml();
    let parsed = Scenario::parse("found", &text).unwrap();
    let explicit = parsed.explicit.clone().unwrap();
    assert!(explicit.schedule.iter().all(|fault| fault.when.is_none()), "a recording should contain no triggers");
    schism_engines::systems::register_systems();
    let system = explicit.system.parse().unwrap();
    assert_eq!(run(&parsed, system, explicit.seed, &RunOptions::default()).unwrap().to_recording(), parsed);
}

#[test]
fn mutated_schedules_are_valid() {
    let base = load("swarm").unwrap().prefer_fast();
    let config = FuzzConfig {
        scenarios: vec![base.clone()],
        system: System::RAFT,
        seed: 1,
        options: RunOptions::default(),
        random: false,
    };
    let fuzzer = Fuzzer::new(config).unwrap();
    let (topology, ranges) = (base.topology(), NemesisRanges::default());
    let mut sampler = FaultParameterSampler::with_stream_name("test", &topology, &ranges, 5);
    let (mut child, mut triggered, mut children) = (base.to_explicit("raft", 1), 0, 0);
    let other = base.to_explicit("raft", 2);
    for number in 0..400 {
        if let Some(next) = fuzzer.starts[0].mutator.mutate(&child, &other, number, &mut sampler) {
            next.validate().unwrap();
            let explicit = next.explicit.as_ref().unwrap();
            let kinds = &base.nemesis.as_ref().unwrap().kinds;
            assert!(explicit.schedule.iter().all(|fault| kinds.contains(&fault.kind.name().to_owned())));
            assert!(explicit.schedule.iter().all(|fault| fault.end_ms().is_some()));
            triggered += explicit.schedule.iter().filter(|fault| fault.when.is_some()).count();
            children += 1;
            // Reset periodically, or the schedule would only grow.
            child = if number % 20 == 0 { base.to_explicit("raft", number) } else { next };
        }
    }
    assert!(children > 300 && triggered > 300, "{children} children, {triggered} triggered faults");
}

#[test]
fn fault_kinds_match_trigger_event() {
    let relevant = |kinds: &[&str], event| {
        let mut scenario = load("every-fault").unwrap().prefer_fast();
        scenario.nemesis.as_mut().unwrap().kinds = kinds.iter().map(|kind| (*kind).to_owned()).collect();
        let config = FuzzConfig {
            scenarios: vec![scenario.clone()],
            system: System::RAFT,
            seed: 1,
            options: RunOptions::default(),
            random: false,
        };
        let mut kinds = Fuzzer::new(config).unwrap().starts[0].mutator.relevant_kinds(&scenario, event);
        kinds.sort_unstable();
        kinds
    };
    let kinds = ["crash", "latency", "power_loss", "clock"];
    assert_eq!(relevant(&kinds, TriggerEvent::VoteSaved), ["crash", "power_loss"]);
    assert_eq!(relevant(&kinds, TriggerEvent::LeaderElected), ["clock", "crash", "latency"]);
    assert_eq!(
        relevant(&["latency"], TriggerEvent::VoteSaved),
        ["latency"],
        "all kinds should be used if none is relevant"
    );
}

#[test]
fn recorded_scenario_is_rejected() {
    let recorded = load("every-fault").unwrap().prefer_fast().to_explicit("raft", 1);
    let config = FuzzConfig {
        scenarios: vec![recorded],
        system: System::RAFT,
        seed: 1,
        options: RunOptions::default(),
        random: false,
    };
    assert_eq!(Fuzzer::new(config).err(), Some(RecordedScenarioError("every-fault".to_owned())));
}

#[test]
fn runs_are_allocated_by_new_coverage_without_starvation() {
    let scenarios = vec![scenario(), Scenario { name: "again".into(), ..scenario() }];
    let config = FuzzConfig { scenarios, system: System::RAFT, seed: 1, options: RunOptions::default(), random: false };
    let mut fuzzer = Fuzzer::new(config).unwrap();
    let mut allocate_runs = |runs: u64| {
        let mut counts = [0, 0];
        (0..runs).for_each(|number| counts[fuzzer.generate_candidate(number).start_index] += 1);
        fuzzer.starts[0].new_features += 900;
        counts
    };
    assert_eq!(allocate_runs(8), [4, 4], "both scenarios should start with equal priority");
    let [first, second] = allocate_runs(200);
    assert!(first > 4 * second && second > 0, "{first} and {second}");
}

#[test]
fn default_scenarios_are_those_expected_to_pass() {
    let names =
        |system| -> Vec<String> { default_scenarios(system).into_iter().map(|scenario| scenario.name).collect() };
    let raft = names(System::RAFT);
    assert_eq!(raft.len(), schism::scenario::built_in_scenarios().len(), "raft is expected to pass every scenario");
    assert_eq!(raft, names(Bug::LeaseRead.system()));
    assert!(default_scenarios(System::RAFT)[0].nemesis.is_some());
    assert_eq!(
        names(System::LEASE),
        ["chaos", "silent-host", "lock-holder", "clock-set-back", "rolling-restart"],
        "the other scenarios have clock drift or no expectation for lease"
    );
    assert_eq!(
        names(System::DUAL_PRIMARY),
        ["lossy-wan", "silent-host"],
        "in these scenarios no client reaches both sides of a partition"
    );
}

#[test]
fn scenarios_without_nemesis_can_be_mutated() {
    for scenario in default_scenarios(System::RAFT) {
        let (name, parent) = (scenario.name.clone(), scenario.to_explicit("raft", 1));
        let start = starting_scenarios::StartingScenario::new(scenario);
        let (topology, ranges) = (parent.topology(), NemesisRanges::default());
        let mut sampler = FaultParameterSampler::with_stream_name("test", &topology, &ranges, 5);
        let children =
            (0..20).filter_map(|number| start.mutator.mutate(&parent, &parent, number, &mut sampler)).count();
        assert!(
            children > 10 && start.mutator.add_triggered_faults(&parent, &mut sampler).is_some(),
            "{name}: {children} of 20"
        );
    }
}

/// The `lease` system tolerates clock offsets but not drift, so adding drift would cause false alarms.
#[test]
fn clocks_drift_only_if_scenario_has_drift() {
    for (name, drifts) in [("clock-set-back", false), ("clock-drift", true)] {
        let scenario = load(name).unwrap().prefer_fast();
        let start = starting_scenarios::StartingScenario::new(scenario.clone());
        let (topology, parent) = (scenario.topology(), scenario.to_explicit("lease", 1));
        let mut sampler = FaultParameterSampler::with_stream_name("test", &topology, &start.mutator.nemesis.ranges, 3);
        let candidates = (0..300).flat_map(|number| match number % 3 {
            0 => start.mutator.generate_sequences(&parent, &mut sampler),
            1 => start.mutator.add_triggered_faults(&parent, &mut sampler),
            _ => start.mutator.mutate(&parent, &parent, number, &mut sampler),
        });
        let faults =
            candidates.flat_map(|candidate| candidate.explicit.expect("the schedule should be explicit").schedule);
        let clocks: Vec<i64> = faults
            .filter_map(|fault| match fault.kind {
                FaultKind::Clock(clock) => Some(clock.drift_ppm),
                _ => None,
            })
            .collect();
        assert!(clocks.len() > 20, "{name}: {}", clocks.len());
        assert_eq!(clocks.iter().any(|drift_ppm| *drift_ppm != 0), drifts, "{name}");
    }
}

#[test]
fn sequences_respect_nemesis_limits_in_every_default_scenario() {
    for scenario in default_scenarios(System::RAFT) {
        let (name, start) = (scenario.name.clone(), starting_scenarios::StartingScenario::new(scenario.clone()));
        let (topology, ranges) = (scenario.topology(), NemesisRanges::default());
        let mut sampler = FaultParameterSampler::with_stream_name("test", &topology, &ranges, 7);
        let mut sequenced = |number| {
            let parent =
                predefined_fault_sequences::with_adjusted_workload(&scenario, &mut sampler).to_explicit("raft", number);
            start
                .mutator
                .generate_sequences(&parent, &mut sampler)
                .map(|result| result.explicit.expect("the schedule should be explicit").schedule)
        };
        let schedules: Vec<_> = (0..20).filter_map(&mut sequenced).collect();
        assert!(schedules.len() > 15, "{name}: {} of 20", schedules.len());
        let (nemesis, enabled) = (&start.mutator.nemesis, start.mutator.nemesis.enabled_kinds(&topology));
        for fault in schedules.iter().flatten() {
            assert!(enabled.contains(&fault.kind.name()), "{name}: {fault}");
            assert!(fault.end_ms().is_some_and(|end_ms| end_ms <= nemesis.until_ms), "{name}: {fault}");
        }
        let longest = schedules.iter().map(Vec::len).max().unwrap_or(0);
        assert!(longest > 1, "{name}: expected a sequence of several faults");
    }
}

#[test]
fn ineffective_faults_are_filtered_out() {
    use schism::fault::kinds::{Crash, Isolate, Membership, SlowDisk};
    use schism::fault::schedule::{Fault, Target};
    let named = |name: &str| Target(name.to_owned());
    let fault = |at_ms, kind| Fault { at_ms, for_ms: Some(500), kind, when: None };
    let mut scenario = load("split-brain").unwrap().prefer_fast();
    scenario.workload.operations = 200;
    scenario.faults = vec![
        fault(2000, Membership { voters: ["n1", "n2", "n3"].map(named).to_vec() }.into()),
        fault(3001, Isolate { target: FaultParameterSampler::leader_target(), from_clients: false }.into()),
        fault(4000, SlowDisk { target: named("n1"), extra_ms: 5 }.into()),
        fault(5000, Crash { target: named("n2") }.into()),
    ];
    let observed = |system| {
        let run = run(&scenario, system, 1, &RunOptions::default()).unwrap();
        fault_filter::FaultFilter::from_run(&run.reasons, &run.trace)
    };
    let remaining = |system| {
        let mut filter = fault_filter::FaultFilter::default();
        filter.merge(observed(system));
        let mut next = scenario.to_explicit("raft", 1);
        filter.filter_schedule(&mut next);
        let schedule = next.explicit.unwrap().schedule;
        schedule.iter().map(|fault| fault.kind.to_string()).collect::<Vec<String>>()
    };
    assert_eq!(remaining(System::QUORUM), ["isolation of n2", "disk of n1 slower by 5 ms", "crash of n2"]);
    assert_eq!(remaining(System::RAFT).len(), 4);
    assert_eq!(remaining(System::RAFT_MEMORY).len(), 3, "raft-memory has no disk");
    // Vacuity checks trust the declared capabilities, so they must match the observed ones.
    for system in System::all().into_iter().chain(schism_engines::systems::ENGINES.iter().copied()) {
        let declared = create_target(&scenario, system, 1).cluster.capabilities();
        assert_eq!(observed(system).capabilities(), declared, "{system}");
    }
}

#[test]
fn declared_capabilities_apply_from_first_run() {
    let scenarios = vec![load("registers").unwrap().prefer_fast()];
    let config =
        FuzzConfig { scenarios, system: System::QUORUM, seed: 3, options: RunOptions::default(), random: false };
    let count_leader_faults = |config| {
        let first = Fuzzer::new(config).unwrap().generate_candidate(0).scenario;
        let schedule = &first.explicit.as_ref().unwrap().schedule;
        assert!(schedule.len() > 5);
        schedule.iter().filter(|fault| fault.kind.targets_role(TargetRole::Leader)).count()
    };
    assert_eq!(count_leader_faults(config.clone()), 0);
    let unrestricted =
        FuzzConfig { scenarios: vec![load("chaos").unwrap().prefer_fast()], system: System::RAFT, ..config.clone() };
    assert_eq!(
        Fuzzer::new(unrestricted).unwrap().starts[0].scenario,
        load("chaos").unwrap().prefer_fast(),
        "raft supports every fault kind"
    );
    assert!(
        count_leader_faults(FuzzConfig { random: true, ..config }) > 0,
        "random mode should use the same faults as a sweep"
    );
}

/// The timeout uses the wall clock, so a correct run can exceed it on a busy machine.
#[test]
fn timed_out_run_is_retried_once() {
    let config = FuzzConfig {
        scenarios: vec![scenario()],
        system: System::RAFT_MEMORY,
        seed: 3,
        options: RunOptions::default(),
        random: true,
    };
    let fuzz_with_timeout = |seed_timeout| {
        let mut fuzzer = Fuzzer::new(config.clone()).unwrap();
        let mut errors = Vec::new();
        let pool = SweepConfig { jobs: 1, seed_timeout };
        fuzzer.run(
            &pool,
            |progress| progress.runs < 1,
            |event| {
                errors.extend(match event {
                    FuzzEvent::HarnessError(error) => Some(error),
                    FuzzEvent::Failure(_) => None,
                });
                true
            },
        );
        (fuzzer.progress().clone(), errors)
    };
    let candidate = scenario().to_explicit("raft-memory", 3_000_000);
    let mut fuzzer = Fuzzer::new(config.clone()).unwrap();
    // With enough time, the retry completes.
    let generous = SweepConfig { jobs: 1, seed_timeout: Duration::from_secs(150) };
    assert!(matches!(fuzzer.retry_timed_out(&Arc::new(candidate.clone()), &generous), SeedResult::Completed(Ok(_))));
    assert_eq!((fuzzer.progress().retried, fuzzer.progress().hangs), (1, 0));
    // If the retry also times out, the schedule is reported as a harness error.
    let (progress, errors) = fuzz_with_timeout(Duration::from_nanos(1));
    assert_eq!((progress.hangs, progress.retried, errors.len()), (BATCH_SIZE, 0, BATCH_SIZE as usize));
    assert_eq!(errors[0].scenario, candidate);
}
