//! Tests of event-triggered faults. Such a fault must start when its trigger event occurs, and a recording of the run
//! must replay without the trigger.

use crate::fixtures::replay;
use schism_designs::RAFT_RS;
use schism_faults::kinds::{Clock, Crash, FaultKind, Isolate, Latency, Membership, Messages, PowerLoss, SlowDisk};
use schism_faults::schedule::{Fault, MessageChaos, Target};
use schism_faults::trigger::{Trigger, TriggerEvent};
use schism_kv::RAFT;
use schism_report::compare::compare;
use schism_run::generator::create_generator;
use schism_run::{CompletedRun, RunOptions, run};
use schism_scenario::{Scenario, load};
use schism_search::runner::{InProcessRunner, Runner};
use schism_sim::sim::SimulatorKind;
use schism_trace::EventKind;

/// Returns a four-second scenario with three nodes. The first leader is elected early in the run.
fn small_scenario(faults: Vec<Fault>) -> Scenario {
    let mut scenario = load("every-fault").unwrap();
    scenario.settings.sites.truncate(1);
    scenario.nemesis = None;
    scenario.settings.timing.duration_ms = 4000;
    scenario.workload.operations = 120;
    scenario.faults = faults;
    scenario.validate().unwrap();
    scenario
}

fn after(event: TriggerEvent, delay_ms: u64) -> Trigger {
    Trigger { event, delay_ms }
}

fn triggered_fault(at_ms: u64, trigger: Trigger, kind: impl Into<FaultKind>) -> Fault {
    Fault {
        when: Some(trigger),
        ..Fault::new(at_ms, Some(600), kind)
    }
}

fn trigger_host() -> Target {
    Target("@there".into())
}

fn run_raft(scenario: &Scenario, seed: u64) -> CompletedRun {
    run(scenario, RAFT, seed, &RunOptions::default()).unwrap()
}

/// Returns five triggered faults. The first to start waits for an election, and the last in the list never starts.
fn five_triggered_faults() -> Vec<Fault> {
    let clock = Clock::new(trigger_host()).with_drift_ppm(200_000);
    let power_loss = PowerLoss::new(trigger_host()).with_torn_writes(true).at_operation(3);
    let isolation = Isolate::new(trigger_host());
    let crash = Crash { target: trigger_host() };

    let chaos = MessageChaos {
        loss_ppm: 300_000,
        ..MessageChaos::NONE
    };
    let loss = Messages::all(chaos);

    // Each fault has the time from which it waits, its event and a delay, in milliseconds. They are out of order on
    // purpose, because the recording must sort them by start time.
    vec![
        triggered_fault(1500, after(TriggerEvent::Candidacy, 10), clock),
        triggered_fault(1400, after(TriggerEvent::CommandAcknowledged, 7), power_loss),
        triggered_fault(1500, after(TriggerEvent::Restarted, 0), isolation),
        triggered_fault(0, after(TriggerEvent::LeaderElected, 0), loss),
        triggered_fault(2000, after(TriggerEvent::SnapshotInstalled, 0), crash),
    ]
}

/// Asserts that those of [`five_triggered_faults`] that fired have become faults with fixed times and targets.
fn assert_faults_are_fixed(run: &CompletedRun, tick_ms: u64) {
    let fired = run.plan.faults();
    assert!(
        (2..5).contains(&fired.len()),
        "the last fault should never fire: {fired:?}"
    );
    assert!(fired.iter().all(|fault| fault.when.is_none()));
    assert!(fired.iter().all(|fault| !fault.kind.targets_trigger_node()));
    assert!(fired.is_sorted_by_key(|fault| fault.at_ms));

    assert_first_fault_starts_at_tick_after_election(run, tick_ms);
    assert_start_events_follow_plan(run);
}

fn assert_first_fault_starts_at_tick_after_election(run: &CompletedRun, tick_ms: u64) {
    let fired = run.plan.faults();
    let elected = run
        .trace
        .events
        .iter()
        .find(|event| TriggerEvent::LeaderElected.firing_host(event).is_some())
        .unwrap()
        .time;
    assert_eq!(
        fired[0].at_ms,
        (elected.as_millis() + 1).next_multiple_of(tick_ms),
        "{fired:?}"
    );
}

/// Asserts that the events refer to the faults by their positions in the plan, and that none has a role to resolve.
fn assert_start_events_follow_plan(run: &CompletedRun) {
    let fired = run.plan.faults();
    let kinds = run.trace.events.iter().map(|event| event.kind);
    let starts: Vec<EventKind> = kinds
        .filter(|kind| matches!(kind, EventKind::FaultStart { .. }))
        .collect();
    let expected: Vec<EventKind> = (0..fired.len() as u32)
        .map(|fault| EventKind::FaultStart { fault, resolved: None })
        .collect();
    assert_eq!(starts, expected);
}

#[test]
fn fault_starts_at_trigger_and_recording_replays_without_trigger() {
    let scenario = small_scenario(five_triggered_faults());
    let simulators = [
        (SimulatorKind::Turmoil, scenario.settings.timing.tick_ms),
        (SimulatorKind::Fast, 1),
    ];

    for (simulator, tick_ms) in simulators {
        for seed in 0..3 {
            let first = run_raft(&scenario.clone().with_simulator(simulator), seed);
            assert_faults_are_fixed(&first, tick_ms);

            let text = first.to_recording().to_toml();
            let replayed = replay(&first, RAFT);
            assert_eq!(replayed.outcome, first.outcome);
            assert_eq!(replayed.trace.events, first.trace.events);
            assert_eq!(replayed.to_recording().to_toml(), text);
        }
    }
}

const NEMESIS_END_MS: u64 = 9_003;

/// Returns a scenario whose nemesis has patterns, but draws no individual faults.
fn scenario_with_patterns() -> Scenario {
    let mut scenario = Scenario {
        swarm: None,
        ..load("service").unwrap()
    };
    scenario.settings.timing.duration_ms = 10_000;
    scenario.workload.operations = 200;
    let nemesis = scenario.nemesis.as_mut().unwrap();
    nemesis.faults = 0;
    nemesis.until_ms = NEMESIS_END_MS;
    scenario
}

#[test]
fn patterns_are_recorded_as_timed_faults_that_replay_exactly() {
    let scenario = scenario_with_patterns();
    for (simulator, seed) in [(SimulatorKind::Turmoil, 0), (SimulatorKind::Fast, 1)] {
        let first = run_raft(&scenario.clone().with_simulator(simulator), seed);
        let faults = first.plan.faults();
        assert!(faults.len() > 3, "{faults:?}");
        assert!(
            faults.iter().all(|fault| fault.end_ms().unwrap() <= NEMESIS_END_MS),
            "{faults:?}"
        );

        let replayed = replay(&first, RAFT);
        assert_eq!(replayed.outcome, first.outcome);
    }
}

#[test]
fn patterns_need_three_nodes() {
    // The first site alone has too few.
    let mut scenario = scenario_with_patterns();
    scenario.settings.sites.truncate(1);
    assert!(
        scenario
            .validate()
            .unwrap_err()
            .to_string()
            .contains("patterns need at least three nodes")
    );
}

/// The recording omits the fault, so its replay has no admin client.
#[test]
fn membership_fault_that_is_never_triggered_does_not_affect_the_run() {
    let text = r#"version = 1
        name = "untriggered"
        title = "Untriggered"
        sim = "fast"
        sites = [{ name = "here", nodes = 3, clients = 6 }]
        timing = { duration_ms = 4000 }
        workload = { operations = 300, start_ms = 200 }
        faults = [{ at_ms = 1000, for_ms = 500, fault = "membership", voters = ["n1", "n2"], when = { event = "snapshot_sent" } }]"#;
    let first = run_raft(&Scenario::parse("untriggered", text).unwrap(), 0);
    assert!(first.to_recording().spec.faults.is_empty());
    assert_eq!(replay(&first, RAFT).outcome.digest, first.outcome.digest);
}

#[test]
fn adaptive_runs_are_scaled_to_the_system_and_replay_exactly() {
    let mut scenario = load("service").unwrap().prefer_fast();
    scenario.settings.timing.election_min_ms = 2000;
    scenario.settings.timing.election_max_ms = 3000;
    scenario.workload.operations = 100;

    let runner = InProcessRunner {
        system: RAFT,
        options: RunOptions::default(),
    };
    let cluster = RAFT.instantiate(&scenario.settings).cluster;
    let generator = create_generator(scenario.into(), &*cluster, &|spec| runner.measure(spec)).unwrap();

    // The measured failover reflects the long election timeouts.
    let profile = generator.profile().unwrap();
    assert!(profile.failover_ms > Some(4000), "{profile}");
    assert!(profile.records_log, "{profile}");
    let supported_cluster_sizes = [3, 2, 4, 1, 5];
    assert_eq!(profile.assumptions.nodes, supported_cluster_sizes, "{profile}");

    for seed in 1..=8 {
        let first = runner.execute(&generator.generate(seed).unwrap()).unwrap();
        let replayed = replay(&first, RAFT);
        assert_eq!(replayed.outcome.digest, first.outcome.digest);
        assert_eq!(first.outcome.safety_violations().count(), 0);
    }
}

fn timed_fault(period_ms: std::ops::Range<u64>, kind: impl Into<FaultKind>) -> Fault {
    Fault::new(period_ms.start, Some(period_ms.end - period_ms.start), kind)
}

/// Returns timed faults that together cause every trigger event of the Raft store.
fn eventful_faults() -> Vec<Fault> {
    let slow_disk = SlowDisk {
        target: "n1".into(),
        extra_ms: 100,
    };
    let isolated_follower = Isolate::new("n3").with_client_partition(true);
    let isolated_leader = Isolate::new("@leader");

    vec![
        timed_fault(1500..3500, slow_disk),
        timed_fault(2000..6000, isolated_follower),
        timed_fault(5000..6300, isolated_leader),
        timed_fault(8000..8500, Crash { target: "n2".into() }),
        timed_fault(9000..11_000, Membership::from_voters(vec!["east.nodes".into()])),
    ]
}

/// Returns whether each of `events` triggers a fault in one run under [`eventful_faults`].
fn are_all_reached(events: &[TriggerEvent]) -> bool {
    let mut scenario = load("every-fault").unwrap();
    scenario.settings.timing.duration_ms = 12_000;
    scenario.nemesis = None;
    scenario.faults = eventful_faults();

    // Each event triggers a fault that hardly affects the run.
    let waits_from_ms = 1000;
    for &event in events {
        let negligible = Latency {
            a: vec!["n1".into()],
            b: vec!["n2".into()],
            extra_ms: 1,
        };
        // For this trigger, the delay is the length of the silence, and must not be zero.
        let delay_ms = if event == TriggerEvent::LeaderSilence { 150 } else { 0 };
        scenario
            .faults
            .push(triggered_fault(waits_from_ms, after(event, delay_ms), negligible));
    }
    scenario.validate().unwrap();

    // The plan of a completed run omits the faults that were never triggered.
    (0..3).any(|seed| run_raft(&scenario, seed).plan.faults().len() == scenario.faults.len())
}

/// Every trigger event must occur in one of these runs; otherwise no fault could ever wait for it.
#[test]
fn every_trigger_event_is_reachable() {
    // The tests of system files cover the events that only programs have.
    let mut events = TriggerEvent::ALL.to_vec();
    events.retain(|event| *event < TriggerEvent::FileRenamed);

    if !are_all_reached(&events) {
        events.retain(|event| !are_all_reached(&[*event]));
        panic!("these trigger events never occur: {events:?}");
    }
}

/// In a comparison, the first system's run determines when each triggered fault starts. The other systems get the
/// faults at the same times.
#[test]
fn compared_systems_get_same_faults() {
    let scenario = small_scenario(vec![triggered_fault(
        1000,
        after(TriggerEvent::LeaderElected, 40),
        Crash { target: trigger_host() },
    )]);
    let systems = [RAFT, RAFT_RS];
    let compared = compare(scenario, &systems, 2, &RunOptions::default()).unwrap();
    let schedules: Vec<_> = compared.runs.iter().map(|run| run.outcome.schedule_digest).collect();
    assert_eq!(schedules[0], schedules[1]);
}

#[test]
fn invalid_triggers_are_rejected() {
    let error_for = |fault: Fault| {
        let mut scenario = small_scenario(vec![]);
        scenario.faults = vec![fault];
        scenario.validate().unwrap_err().to_string()
    };
    let waits_from_ms = 1000;
    let no_delay = 0;
    let crash_on = |trigger| triggered_fault(waits_from_ms, trigger, Crash { target: trigger_host() });
    let valid = crash_on(after(TriggerEvent::Candidacy, no_delay));

    // The crash still targets the host on which its trigger fires.
    let untriggered = Fault {
        when: None,
        ..valid.clone()
    };
    assert!(error_for(untriggered).contains("only valid in a triggered fault"));

    let run_duration_ms = 4000;
    let too_late = crash_on(after(TriggerEvent::Candidacy, run_duration_ms + 1));
    assert!(error_for(too_late).contains("longer than the run"));

    let no_silence = crash_on(after(TriggerEvent::LeaderSilence, no_delay));
    assert!(error_for(no_silence).contains("the `leader_silence` trigger requires a nonzero duration"));

    let text = small_scenario(vec![valid]).to_toml().replace("candidacy", "candidate");
    let error = Scenario::parse("file", &text).unwrap_err().to_plain_text();
    assert!(error.contains("unknown value `candidate` for `event`"), "{error}");
    assert!(error.contains("candidacy"), "{error}");
}
