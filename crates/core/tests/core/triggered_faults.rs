//! Tests of event-triggered faults. Such a fault must start when its trigger event occurs, and a recording of the run
//! must replay without the trigger.

use crate::fixtures::replay;
use schism_core::fault::kinds::{Clock, Crash, FaultKind, Isolate, Messages, PowerLoss};
use schism_core::fault::schedule::{Fault, MessageChaos, Target};
use schism_core::fault::trigger::{Trigger, TriggerEvent};
use schism_core::plan::create_generator;
use schism_core::run::{CompletedRun, RunOptions, SimulatorKind, compare, run};
use schism_core::runner::InProcessRunner;
use schism_core::scenario::{Scenario, load};
use schism_core::trace::EventKind;
use schism_kv::{RAFT, RAFT_MEMORY};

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

fn triggered_fault(at_ms: u64, (event, delay_ms): (TriggerEvent, u64), kind: impl Into<FaultKind>) -> Fault {
    Fault {
        when: Some(Trigger { event, delay_ms }),
        ..Fault::new(at_ms, Some(600), kind)
    }
}

fn trigger_host() -> Target {
    Target("@there".into())
}

fn run_raft(scenario: &Scenario, seed: u64) -> CompletedRun {
    run(scenario, RAFT, seed, &RunOptions::default()).unwrap()
}

#[test]
fn fault_starts_at_trigger_and_recording_replays_without_trigger() {
    let kinds = vec![];
    let chaos = MessageChaos {
        loss_ppm: 300_000,
        ..MessageChaos::NONE
    };
    let faults = vec![
        // Listed out of order on purpose: the recording is sorted by start time.
        triggered_fault(
            1500,
            (TriggerEvent::Candidacy, 10),
            Clock {
                target: trigger_host(),
                drift_ppm: 200_000,
                offset_ms: 0,
            },
        ),
        triggered_fault(
            1400,
            (TriggerEvent::CommandAcknowledged, 7),
            PowerLoss {
                target: trigger_host(),
                torn: true,
                at_operation: Some(3),
                from_seek: false,
            },
        ),
        triggered_fault(
            1500,
            (TriggerEvent::Restarted, 0),
            Isolate {
                target: trigger_host(),
                from_clients: false,
            },
        ),
        triggered_fault(
            0,
            (TriggerEvent::LeaderElected, 0),
            Messages {
                from: vec![],
                to: vec![],
                kinds,
                chaos,
            },
        ),
        triggered_fault(
            2000,
            (TriggerEvent::SnapshotInstalled, 0),
            Crash { target: trigger_host() },
        ),
    ];
    let scenario = small_scenario(faults);
    let simulators = [
        (SimulatorKind::Turmoil, scenario.settings.timing.tick_ms),
        (SimulatorKind::Fast, 1),
    ];
    for ((simulator, tick_ms), seed) in simulators
        .into_iter()
        .flat_map(|simulator| [0, 1, 2].map(|seed| (simulator, seed)))
    {
        let first = run_raft(&scenario.clone().with_simulator(simulator), seed);
        let fired = first.plan.faults();
        assert!(
            (2..5).contains(&fired.len()),
            "the last fault should never fire: {fired:?}"
        );
        assert!(
            fired
                .iter()
                .all(|fault| fault.when.is_none() && !fault.kind.targets_trigger_node())
        );
        assert!(fired.is_sorted_by_key(|fault| fault.at_ms));
        // The fault starts at the first tick after the event.
        let elected = first
            .trace
            .events
            .iter()
            .find(|event| TriggerEvent::LeaderElected.firing_host(event).is_some())
            .unwrap()
            .t_ns;
        assert_eq!(
            fired[0].at_ms,
            (elected / 1_000_000 + 1).next_multiple_of(tick_ms),
            "{fired:?}"
        );
        let starts = first.trace.events.iter().filter_map(|event| match event.kind {
            EventKind::FaultStart { fault, resolved } => Some((fault, resolved)),
            _ => None,
        });
        assert_eq!(
            starts.collect::<Vec<_>>(),
            (0..fired.len() as u32).map(|fault| (fault, None)).collect::<Vec<_>>()
        );
        let text = first.to_recording().to_toml();
        let replayed = replay(&first, RAFT);
        assert_eq!(replayed.outcome, first.outcome);
        assert_eq!(replayed.trace.events, first.trace.events);
        assert_eq!(replayed.to_recording().to_toml(), text);
    }
}

#[test]
fn patterns_are_recorded_as_timed_faults_that_replay_exactly() {
    let mut scenario = Scenario {
        swarm: None,
        ..load("service").unwrap()
    };
    (scenario.settings.timing.duration_ms, scenario.workload.operations) = (10_000, 200);
    let nemesis = scenario.nemesis.as_mut().unwrap();
    (nemesis.faults, nemesis.until_ms) = (0, 9_003);
    for (simulator, seed) in [(SimulatorKind::Turmoil, 0), (SimulatorKind::Fast, 1)] {
        let first = run_raft(&scenario.clone().with_simulator(simulator), seed);
        let faults = first.plan.faults();
        assert!(
            faults.len() > 3 && faults.iter().all(|fault| fault.end_ms().unwrap() <= 9_003),
            "{faults:?}"
        );
        let replayed = replay(&first, RAFT);
        assert_eq!(replayed.outcome, first.outcome);
    }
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
    (
        scenario.settings.timing.election_min_ms,
        scenario.settings.timing.election_max_ms,
        scenario.workload.operations,
    ) = (2000, 3000, 100);

    let runner = InProcessRunner {
        system: RAFT,
        options: RunOptions::default(),
    };
    let cluster = RAFT.instantiate(&scenario.settings).cluster;
    let generator = create_generator(scenario.into(), &*cluster, &runner).unwrap();
    let profile = generator.profile().unwrap();
    assert!(
        profile.failover_ms > Some(4000) && profile.records_log && profile.assumptions.nodes == [3, 2, 4, 1, 5],
        "{profile}"
    );
    for seed in 1..=8 {
        let first = runner.execute(&generator.generate(seed).unwrap()).unwrap();
        let replayed = replay(&first, RAFT);
        assert_eq!(
            (replayed.outcome.digest, first.outcome.safety_violations().count()),
            (first.outcome.digest, 0)
        );
    }
}

/// Every trigger event must occur in one of these runs; otherwise no fault could ever wait for it.
#[test]
fn every_trigger_event_is_reachable() {
    let unreached = |events: Vec<TriggerEvent>, system| {
        let mut scenario = load("every-fault").unwrap();
        scenario.settings.timing.duration_ms = 12_000;
        let slow = schism_core::fault::kinds::SlowDisk {
            target: Target("n1".into()),
            extra_ms: 100,
        };
        let timed = |at_ms, for_ms, kind: FaultKind| Fault::new(at_ms, Some(for_ms), kind);
        scenario.nemesis = None;
        scenario.faults = vec![
            timed(1500, 2000, slow.into()),
            timed(
                2000,
                4000,
                Isolate {
                    target: Target("n3".into()),
                    from_clients: true,
                }
                .into(),
            ),
            timed(
                5000,
                1300,
                Isolate {
                    target: Target("@leader".into()),
                    from_clients: false,
                }
                .into(),
            ),
            timed(
                8000,
                500,
                Crash {
                    target: Target("n2".into()),
                }
                .into(),
            ),
            timed(
                9000,
                2000,
                schism_core::fault::kinds::Membership::from_voters(vec![Target("east.nodes".into())]).into(),
            ),
        ];
        // A fault with negligible effect.
        let harmless = || schism_core::fault::kinds::Latency {
            a: vec![Target("n1".into())],
            b: vec![Target("n2".into())],
            extra_ms: 1,
        };
        let trigger_on = |event: &TriggerEvent| {
            triggered_fault(
                1000,
                (*event, if *event == TriggerEvent::LeaderSilence { 150 } else { 0 }),
                harmless(),
            )
        };
        scenario.faults.extend(events.iter().map(trigger_on));
        scenario.validate().unwrap();
        let run = run(&scenario, system, 1, &RunOptions::default()).unwrap();
        events.len() + 5 - run.plan.faults().len()
    };
    let unreached_alone = |event: &TriggerEvent| unreached(vec![*event], RAFT) > 0;
    // The tests of system files cover the events that only programs have.
    let events = Vec::from_iter(
        TriggerEvent::ALL
            .iter()
            .copied()
            .filter(|event| *event < TriggerEvent::FileRenamed),
    );
    if unreached(events.clone(), RAFT) > 0 {
        let never: Vec<&TriggerEvent> = events.iter().filter(|event| unreached_alone(event)).collect();
        panic!("these trigger events never occur: {never:?}");
    }
}

/// In a comparison, the first system's run determines when each triggered fault starts. The other systems get the
/// faults at the same times.
#[test]
fn compared_systems_get_same_faults() {
    let scenario = small_scenario(vec![triggered_fault(
        1000,
        (TriggerEvent::LeaderElected, 40),
        Crash { target: trigger_host() },
    )]);
    let systems = [RAFT, RAFT_MEMORY];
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
    let crash = || Crash { target: trigger_host() };
    let untriggered = Fault {
        when: None,
        ..triggered_fault(1000, (TriggerEvent::Candidacy, 0), crash())
    };
    assert!(error_for(untriggered).contains("only valid in a triggered fault"));
    assert!(error_for(triggered_fault(1000, (TriggerEvent::Candidacy, 4001), crash())).contains("longer than the run"));
    assert!(
        error_for(triggered_fault(1000, (TriggerEvent::LeaderSilence, 0), crash()))
            .contains("the `leader_silence` trigger requires a nonzero duration")
    );
    let text = small_scenario(vec![triggered_fault(1000, (TriggerEvent::Candidacy, 0), crash())])
        .to_toml()
        .replace("candidacy", "candidate");
    let error = Scenario::parse("file", &text).unwrap_err().to_plain_text();
    assert!(
        error.contains("unknown name `candidate`") && error.contains("candidacy"),
        "{error}"
    );
}
