//! Tests of the search itself; what it finds is measured in docs/HUNTING.md.

use super::*;
use crate::systems::planted::Bug;
use schism::fault::aim::Moment;
use schism::fault::kinds::FaultKind;
use schism::fault::topology::TargetRole;
use schism::scenario::load;
use std::time::Duration;

fn scenario() -> Scenario {
    let mut scenario = load("every-fault").unwrap().prefer_fast();
    scenario.timing.duration_ms = 4000;
    scenario.workload.operations = 60;
    let nemesis = scenario.nemesis.as_mut().unwrap();
    (nemesis.faults, nemesis.until_ms, nemesis.min_ms, nemesis.max_ms) = (3, 3800, 200, 1500);
    scenario.check().unwrap();
    scenario
}

fn searched(system: System, random: bool, jobs: usize, runs: u64) -> (Progress, Vec<Find>) {
    let terms = Terms { scenarios: vec![scenario()], system, seed: 3, options: Options::default(), random };
    let mut search = Search::new(terms).unwrap();
    let pool = Pool { jobs, watchdog: Duration::from_secs(600) };
    let mut finds = Vec::new();
    search.run(
        &pool,
        |progress| progress.runs < runs,
        |news| {
            match news {
                News::Find(find) => finds.push(find),
                News::Mishap(mishap) => panic!("run {}: {}", mishap.run, mishap.what),
            }
            true
        },
    );
    (search.progress().clone(), finds)
}

/// The same with one job and with two, and not what random seeds do.
#[test]
fn a_search_is_a_function_of_its_seed() {
    let (one, _) = searched(System::RAFT_MEMORY, false, 1, 24);
    let (two, _) = searched(System::RAFT_MEMORY, false, 2, 24);
    assert_eq!(one, two);
    assert_eq!((one.runs, one.violations), (24, 0), "{one:?}");
    assert!(one.corpus > 0 && one.features > one.corpus);
    let (random, _) = searched(System::RAFT_MEMORY, true, 1, 24);
    assert_ne!(one.features, random.features);
}

#[test]
fn what_is_found_is_a_recorded_run() {
    let (progress, finds) = searched(Bug::AcknowledgedBeforeSync.system(), false, 1, 16);
    assert_eq!(progress.violations, finds.len() as u64);
    let find = finds.first().expect("it shows in most runs");
    assert!(!find.checks.is_empty() && !find.sentence.is_empty());
    let text = find.recorded.to_toml();
    let read = Scenario::parse("found", &text).unwrap();
    let explicit = read.explicit.clone().unwrap();
    assert!(explicit.schedule.iter().all(|fault| fault.when.is_none()), "no trigger is needed any more");
    crate::systems::register();
    let system = explicit.system.parse().unwrap();
    assert_eq!(run(&read, system, explicit.seed, &Options::default()).unwrap().recording(), read);
}

#[test]
fn changed_schedules_are_sound_and_fair() {
    let base = load("swarm").unwrap().prefer_fast();
    let terms = Terms {
        scenarios: vec![base.clone()],
        system: System::RAFT,
        seed: 1,
        options: Options::default(),
        random: false,
    };
    let search = Search::new(terms).unwrap();
    let (topology, ranges) = (base.topology(), Ranges::default());
    let mut draw = Draw::named("test", &topology, &ranges, 5);
    let (mut child, mut aimed, mut children) = (base.materialised("raft", 1), 0, 0);
    let other = base.materialised("raft", 2);
    for number in 0..400 {
        if let Some(next) = search.starts[0].mutator.child(&child, &other, number, &mut draw) {
            next.check().unwrap();
            let explicit = next.explicit.as_ref().unwrap();
            let kinds = &base.nemesis.as_ref().unwrap().kinds;
            assert!(explicit.schedule.iter().all(|fault| kinds.contains(&fault.kind.name().to_owned())));
            assert!(explicit.schedule.iter().all(|fault| fault.ends_ms().is_some()));
            aimed += explicit.schedule.iter().filter(|fault| fault.when.is_some()).count();
            children += 1;
            // Back to the first now and then, or it would only grow.
            child = if number % 20 == 0 { base.materialised("raft", number) } else { next };
        }
    }
    assert!(children > 300 && aimed > 300, "{children} children, {aimed} aimed faults");
}

#[test]
fn what_is_stored_is_put_to_the_test_by_disks_and_what_is_said_by_links() {
    let suited = |kinds: &[&str], moment| {
        let mut scenario = load("every-fault").unwrap().prefer_fast();
        scenario.nemesis.as_mut().unwrap().kinds = kinds.iter().map(|kind| (*kind).to_owned()).collect();
        let terms = Terms {
            scenarios: vec![scenario.clone()],
            system: System::RAFT,
            seed: 1,
            options: Options::default(),
            random: false,
        };
        let mut kinds = Search::new(terms).unwrap().starts[0].mutator.suited(&scenario, moment);
        kinds.sort_unstable();
        kinds
    };
    let kinds = ["kill", "latency", "power_loss", "clock"];
    assert_eq!(suited(&kinds, Moment::VoteSaved), ["kill", "power_loss"]);
    assert_eq!(suited(&kinds, Moment::PrimaryElected), ["clock", "kill", "latency"]);
    assert_eq!(suited(&["latency"], Moment::VoteSaved), ["latency"], "nothing is suited, so all is");
}

#[test]
fn a_recorded_run_is_refused() {
    let recorded = load("every-fault").unwrap().prefer_fast().materialised("raft", 1);
    let terms =
        Terms { scenarios: vec![recorded], system: System::RAFT, seed: 1, options: Options::default(), random: false };
    assert_eq!(Search::new(terms).err(), Some(IsRecorded("every-fault".to_owned())));
}

/// Scenarios take turns, and one whose runs show nothing new has fewer, and never none.
#[test]
fn scenarios_take_turns_by_what_is_new() {
    let scenarios = vec![scenario(), Scenario { name: "again".into(), ..scenario() }];
    let terms = Terms { scenarios, system: System::RAFT, seed: 1, options: Options::default(), random: false };
    let mut search = Search::new(terms).unwrap();
    let mut turns = |runs: u64| {
        let mut had = [0, 0];
        (0..runs).for_each(|number| had[search.candidate(number).start] += 1);
        search.starts[0].news += 900;
        had
    };
    assert_eq!(turns(8), [4, 4], "nothing is known of either");
    let [first, second] = turns(200);
    assert!(first > 4 * second && second > 0, "{first} and {second}");
}

#[test]
fn a_search_without_a_scenario_starts_from_all_that_expect_the_system_to_hold() {
    let names = |system| -> Vec<String> { scenarios_for(system).into_iter().map(|scenario| scenario.name).collect() };
    let raft = names(System::RAFT);
    assert_eq!(raft.len(), schism::scenario::catalogue().len(), "it is to hold in all");
    assert_eq!(raft, names(Bug::LeaseRead.system()));
    assert!(scenarios_for(System::RAFT)[0].nemesis.is_some());
    assert_eq!(
        names(System::LEASE),
        ["chaos", "silent-host", "lock-holder", "clock-set-back", "rolling-restart"],
        "clocks drift in others, or nothing is said of it"
    );
    assert_eq!(names(System::DUAL_PRIMARY), ["lossy-wan", "silent-host"], "where nobody can ask both sides of a cut");
}

/// A scenario without a nemesis is changed from its first fault on, with its kinds of fault among others.
#[test]
fn what_scenarios_write_down_can_be_changed() {
    for scenario in scenarios_for(System::RAFT) {
        let (name, parent) = (scenario.name.clone(), scenario.materialised("raft", 1));
        let start = starts::Start::new(scenario);
        let (topology, ranges) = (parent.topology(), Ranges::default());
        let mut draw = Draw::named("test", &topology, &ranges, 5);
        let children = (0..20).filter_map(|number| start.mutator.child(&parent, &parent, number, &mut draw)).count();
        assert!(children > 10 && start.mutator.ambushed(&parent, &mut draw).is_some(), "{name}: {children} of 20");
    }
}

/// `lease` holds while clocks are only set wrong: a hunt that let them drift would blame it for what it does not promise.
#[test]
fn clocks_drift_only_where_the_scenarios_own_do() {
    for (name, drifts) in [("clock-set-back", false), ("clock-drift", true)] {
        let scenario = load(name).unwrap().prefer_fast();
        let start = starts::Start::new(scenario.clone());
        let (topology, parent) = (scenario.topology(), scenario.materialised("lease", 1));
        let mut draw = Draw::named("test", &topology, &start.mutator.nemesis.ranges, 3);
        let candidates = (0..300).flat_map(|number| match number % 3 {
            0 => start.mutator.sequenced(&parent, &mut draw),
            1 => start.mutator.ambushed(&parent, &mut draw),
            _ => start.mutator.child(&parent, &parent, number, &mut draw),
        });
        let faults = candidates.flat_map(|candidate| candidate.explicit.expect("it is explicit").schedule);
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

/// Sequences keep what the nemesis promises, under each scenario that a search may start from.
#[test]
fn sequences_are_sound_and_fair() {
    for scenario in scenarios_for(System::RAFT) {
        let (name, start) = (scenario.name.clone(), starts::Start::new(scenario.clone()));
        let (topology, ranges) = (scenario.topology(), Ranges::default());
        let mut draw = Draw::named("test", &topology, &ranges, 7);
        let mut sequenced = |number| {
            let parent = sequences::telling(&scenario, &mut draw).materialised("raft", number);
            start.mutator.sequenced(&parent, &mut draw).map(|made| made.explicit.expect("it is explicit").schedule)
        };
        let schedules: Vec<_> = (0..20).filter_map(&mut sequenced).collect();
        assert!(schedules.len() > 15, "{name}: {} of 20", schedules.len());
        let (nemesis, wanted) = (&start.mutator.nemesis, start.mutator.nemesis.wanted(&topology));
        for fault in schedules.iter().flatten() {
            assert!(wanted.contains(&fault.kind.name()), "{name}: {fault}");
            assert!(fault.ends_ms().is_some_and(|end_ms| end_ms <= nemesis.until_ms), "{name}: {fault}");
        }
        let most = schedules.iter().map(Vec::len).max().unwrap_or(0);
        assert!(most > 1, "{name}: one fault is no sequence");
    }
}

/// Faults that cannot act on a system are left out once a run has shown it, and only then.
#[test]
fn what_cannot_act_is_left_out() {
    use schism::fault::kinds::{Isolate, Kill, Membership, SlowDisk};
    use schism::fault::model::{Fault, Target};
    let named = |name: &str| Target(name.to_owned());
    let fault = |at_ms, kind| Fault { at_ms, for_ms: Some(500), kind, when: None };
    let mut scenario = load("split-brain").unwrap().prefer_fast();
    scenario.workload.operations = 200;
    scenario.faults = vec![
        fault(2000, Membership { voters: ["n1", "n2", "n3"].map(named).to_vec() }.into()),
        fault(3001, Isolate { target: Draw::leader(), from_clients: false }.into()),
        fault(4000, SlowDisk { target: named("n1"), extra_ms: 5 }.into()),
        fault(5000, Kill { target: named("n2") }.into()),
    ];
    let shown = |system| {
        let run = run(&scenario, system, 1, &Options::default()).unwrap();
        immunity::Immunity::shown(&run.reasons, &run.trace)
    };
    let left = |system| {
        let mut immunity = immunity::Immunity::default();
        immunity.learn(shown(system));
        let mut next = scenario.materialised("raft", 1);
        immunity.spare(&mut next);
        let schedule = next.explicit.unwrap().schedule;
        schedule.iter().map(|fault| fault.kind.to_string()).collect::<Vec<String>>()
    };
    assert_eq!(left(System::QUORUM), ["isolation of n2", "disk of n1 slower by 5 ms", "kill of n2"]);
    assert_eq!(left(System::RAFT).len(), 4);
    assert_eq!(left(System::RAFT_MEMORY).len(), 3, "it has no disk");
    // What a system says of itself, for which a run with drawn faults is not doubted, is what its runs show.
    for system in System::all().into_iter().chain(crate::systems::ENGINES.iter().copied()) {
        let said = subject(&scenario, system, 1).cluster.capabilities();
        assert_eq!(shown(system).found(), said, "{system}");
    }
}

/// A search need not find out what a system says of itself.
#[test]
fn a_search_begins_with_faults_that_can_act() {
    let scenarios = vec![load("registers").unwrap().prefer_fast()];
    let terms = Terms { scenarios, system: System::QUORUM, seed: 3, options: Options::default(), random: false };
    let on_leaders = |terms| {
        let first = Search::new(terms).unwrap().candidate(0).scenario;
        let schedule = &first.explicit.as_ref().unwrap().schedule;
        assert!(schedule.len() > 5);
        schedule.iter().filter(|fault| fault.kind.names(TargetRole::Leader)).count()
    };
    assert_eq!(on_leaders(terms.clone()), 0);
    let open = Terms { scenarios: vec![load("chaos").unwrap().prefer_fast()], system: System::RAFT, ..terms.clone() };
    assert_eq!(
        Search::new(open).unwrap().starts[0].scenario,
        load("chaos").unwrap().prefer_fast(),
        "raft has everything"
    );
    assert!(on_leaders(Terms { random: true, ..terms }) > 0, "random seeds are those of a sweep");
}

/// A watchdog goes by the wall clock. A run that overran it on a busy machine is tried again before it counts as hung.
#[test]
fn a_run_that_overran_the_watchdog_gets_a_second_try() {
    let terms = Terms {
        scenarios: vec![scenario()],
        system: System::RAFT_MEMORY,
        seed: 3,
        options: Options::default(),
        random: true,
    };
    let hunted = |watchdog| {
        let mut search = Search::new(terms.clone()).unwrap();
        let mut mishaps = Vec::new();
        let pool = Pool { jobs: 1, watchdog };
        search.run(
            &pool,
            |progress| progress.runs < 1,
            |news| {
                mishaps.extend(match news {
                    News::Mishap(mishap) => Some(mishap),
                    News::Find(_) => None,
                });
                true
            },
        );
        (search.progress().clone(), mishaps)
    };
    let candidate = scenario().materialised("raft-memory", 3_000_000);
    let mut search = Search::new(terms.clone()).unwrap();
    // Alone it ends: nothing was wrong with it.
    let patient = Pool { jobs: 1, watchdog: Duration::from_secs(150) };
    assert!(matches!(search.again(&Arc::new(candidate.clone()), &patient), Fate::Done(Ok(_))));
    assert_eq!((search.progress().retried, search.progress().hangs), (1, 0));
    // No time at all is not enough the second time either, and then the schedule is handed over.
    let (progress, mishaps) = hunted(Duration::from_nanos(1));
    assert_eq!((progress.hangs, progress.retried, mishaps.len()), (BATCH, 0, BATCH as usize));
    assert_eq!(mishaps[0].scenario, candidate);
}
