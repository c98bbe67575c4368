//! Tests that a hold catches the messages that are in flight.

use schism_checks::Verdict;
use schism_kv::RAFT;
use schism_run::{RunOptions, run};
use schism_scenario::Scenario;
use schism_trace::kv::Response;
use schism_trace::time::ScenarioTime;

#[test]
fn write_in_flight_takes_effect_only_after_the_hold() {
    for simulator in ["turmoil", "fast"] {
        let text = format!(
            "version = 1
            name = 'held'
            title = 'A write is halfway to its node when a hold starts'
            sim = '{simulator}'
            sites = [{{ name = 'near', nodes = 1, clients = 1 }}, {{ name = 'remote', nodes = 0, clients = 1 }}]
            latency = {{ wan_ms = 100 }}
            timing = {{ duration_ms = 6000, attempt_timeout_ms = 2000, operation_timeout_ms = 2000 }}
            workload.script = [
                {{ at_ms = 2500, client = 1, op = 'put k0=1' }},
                {{ at_ms = 3500, client = 1, op = 'put k0=2' }},
                {{ at_ms = 4000, client = 0, op = 'get k0' }},
                {{ at_ms = 4600, client = 0, op = 'get k0' }},
            ]
            faults = [{{ fault = 'hold', a = ['near'], b = ['remote'], at_ms = 3550, for_ms = 1000 }}]"
        );
        let run = run(
            &Scenario::parse("held", &text).unwrap(),
            RAFT,
            0,
            &RunOptions::default(),
        )
        .unwrap();

        let [_, write, read_in_hold, later_read, ..] = &run.history.operations[..] else {
            panic!("the script has four operations");
        };
        assert_eq!(read_in_hold.outcome(), Some(Response::Value(Some(1))), "{simulator}");
        assert_eq!(later_read.outcome(), Some(Response::Value(Some(2))), "{simulator}");
        assert_eq!(write.attempts, 1, "{simulator}");
        assert!(write.end > ScenarioTime::from_millis(4550), "{simulator}");
        assert_ne!(run.outcome.verdict, Verdict::Violation, "{simulator}");
    }
}
