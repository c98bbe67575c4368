//! Tests of the files and JSON lines that describe a run.

use crate::fixtures;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use proptest::test_runner::RngSeed;
use schism_faults::kinds::{FaultKindId, Pause};
use schism_faults::message_chaos::{MessageFault, MessageFaultKind, MessageKey};
use schism_faults::nemesis::Nemesis;
use schism_faults::pattern::FaultPattern;
use schism_faults::schedule::Fault;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_report::json_lines::outcome_to_json_line;
use schism_report::recording_file::{RecordedTrace, decode_trace, encode_trace};
use schism_run::{ErrorClass, RunOptions, RunOutcome, run};
use schism_scenario::size_limits::{MAX_FAULTS, MAX_MESSAGE_FAULTS};
use schism_scenario::{Recording, Scenario, load};
use schism_sim::sim::SimulatorKind;
use schism_trace::{HostId, MessageKind};
use serde_json::Value;
use strum::VariantArray;

#[test]
fn trace_round_trips_and_corruption_is_detected() {
    let mut trace = fixtures::passing_run().trace;
    let bytes = encode_trace(&trace, "build 1");

    // A trace file has only what the digest covers.
    trace.states = Default::default();
    assert_eq!(
        decode_trace(&*bytes),
        Some(RecordedTrace {
            build: "build 1".into(),
            trace
        })
    );
    assert_eq!(decode_trace(&bytes[1..]), None);
    assert_eq!(decode_trace(&bytes[..bytes.len() - 1]), None);
}

#[test]
fn outcome_round_trips_through_json() {
    let run = fixtures::failing_run();
    let text = outcome_to_json_line(&run.outcome);
    let value: Value = serde_json::from_str(&text).unwrap();

    assert_eq!(value["schema"], 1);
    assert_eq!(value["kind"], "outcome");
    assert_eq!(value["violations"][0]["check"], "split_brain");
    assert_eq!(serde_json::from_str::<RunOutcome>(&text).unwrap(), run.outcome);
}

prop_compose! {
    /// Generates scenarios whose settings are mostly at their lower limits, where shrinking ends. Some are invalid.
    fn extreme_scenarios()(
        // A value that is listed repeatedly is more likely.
        nodes in select(&[1, 2, 3, 3, 3, 4][..]),
        sites in 1..=2usize,
        operations in select(&[0, 1, 1, 2, 2, 20, 20][..]),
        duration_ms in select(&[1, 2, 7, 400, 1203][..]),
        faults in select(&[0, 1, 6][..]),
        kinds in subsequence(FaultKindId::ALL, 0..3),
        patterns in subsequence(FaultPattern::VARIANTS, 0..2),
        has_failover: bool,
        is_swarm: bool,
        loss_ppm in select(&[0, 0, 50_000, 1_000_000][..]),
        simulator in select(&[SimulatorKind::Turmoil, SimulatorKind::Fast][..]),
    ) -> Scenario {
        let mut scenario = load("small-cluster").unwrap().with_simulator(simulator);
        // All nodes are at the first site. The second, if it is kept, has none.
        scenario.settings.sites[1].nodes = 0;
        scenario.settings.sites.truncate(sites);
        scenario.settings.sites[0].name = "site-1".into();
        scenario.settings.sites[0].nodes = nodes;
        scenario.settings.names.keys = vec!["first".into(), "second".into()];
        scenario.settings.timing.duration_ms = duration_ms;
        scenario.workload.operations = operations;
        scenario.workload.start_ms = 0;
        scenario.settings.messages.loss_ppm = loss_ppm;
        if !is_swarm {
            scenario.swarm = None;
        }

        let possible_kinds = Nemesis::possible_kinds(&scenario.settings.topology());
        let nemesis = scenario.nemesis.as_mut().unwrap();
        nemesis.faults = faults;
        nemesis.kinds = kinds.into_iter().filter(|kind| possible_kinds.contains(kind)).collect();
        nemesis.patterns = patterns;
        nemesis.triggered_percent = 50;

        // The faults may fill all of the run that is not reserved for the failover.
        nemesis.failover_ms = if has_failover { duration_ms / 2 } else { 0 };
        nemesis.start_ms = 0;
        nemesis.until_ms = duration_ms - nemesis.failover_ms;
        nemesis.min_ms = 1;
        nemesis.max_ms = nemesis.until_ms;
        scenario
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, rng_seed: RngSeed::Fixed(0), ..ProptestConfig::default() })]

    #[test]
    fn whatever_runs_has_a_recording_that_loads_and_replays(
        scenario in extreme_scenarios(),
        system in select(&[RAFT, DUAL_PRIMARY][..]),
        seed: u64,
    ) {
        let options = RunOptions::default();
        let original = match run(&scenario, system, seed, &options) {
            Err(error) if error.class == ErrorClass::InvalidInput => {
                prop_assert!(scenario.validate().is_err(), "a valid scenario was refused: {error}");
                return Err(TestCaseError::reject("the scenario is invalid"));
            }
            result => result?,
        };

        let replayed = fixtures::replay(&original, system);
        prop_assert_eq!(replayed.outcome.to_recorded_verdict(), original.outcome.to_recorded_verdict());
    }
}

#[test]
fn recording_loads_even_if_the_run_had_more_message_faults_than_a_file_can_list() {
    let key = MessageKey {
        from: HostId(1),
        to: HostId(2),
        kind: MessageKind::Vote,
        n: 1,
    };
    let mut run = fixtures::passing_run();
    run.message_faults = vec![
        MessageFault {
            key,
            action: MessageFaultKind::Lose,
            us: 0
        };
        MAX_MESSAGE_FAULTS + 1
    ];

    Recording::parse("recording", &run.to_recording().to_toml()).unwrap();
}

#[test]
fn patterns_add_no_more_faults_than_a_recording_can_list() {
    let mut scenario = load("small-cluster").unwrap();
    scenario.swarm = None;
    let pause = |at_ms| Fault::new(at_ms, Some(1), Pause { target: "n3".into() });
    scenario.faults = (1000..).map(pause).take(MAX_FAULTS - 1).collect();

    // This pattern starts two faults at once.
    let nemesis = scenario.nemesis.as_mut().unwrap();
    nemesis.patterns = vec![FaultPattern::ReorderedMessages];
    nemesis.faults = 0;
    nemesis.failover_ms = 0;

    let run = run(&scenario, RAFT, 0, &RunOptions::default()).unwrap();
    Recording::parse("recording", &run.to_recording().to_toml()).unwrap();
    assert_eq!(run.plan.faults().len(), MAX_FAULTS);
}

#[test]
fn recording_with_the_faults_of_a_scenario_is_refused() {
    let mut text = fixtures::passing_run().to_recording().to_toml();
    text.push_str("[[faults]]\nat_ms = 500\nfault = 'crash'\ntarget = 'n2'\n");

    assert_eq!(
        Recording::parse("new", &text).unwrap_err().problem,
        "unknown field `faults`"
    );
}
