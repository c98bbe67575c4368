//! Tests of `sometimes!`, `buggify!`, invariants and the check of the final state.

use super::{env_assignment, failure_output, run, run_service};
use schism::prelude::*;
use schism_checks::{CheckName, Verdict};
use schism_run::RunOutcome;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The end of the workload in the scenario.
const WORKLOAD_END: ScenarioTime = ScenarioTime::from_secs(1);

#[derive(Clone, Copy, Default, PartialEq)]
enum Bug {
    #[default]
    None,
    /// Does not deduplicate the retry behind the fault point.
    AppliesTwice,
    /// n2 takes the token before n1 has given it up.
    SharesToken,
    /// n2 never gives up the token.
    KeepsToken,
}

/// A counter that clients access directly. Meanwhile, n1 and n2 each hold a token once. n2 gives it up only after the
/// clients have finished.
#[derive(Default)]
struct Instrumented {
    bug: Bug,
    total: AtomicU64,
    applied: Mutex<BTreeSet<RequestId>>,
    holders: Mutex<BTreeSet<String>>,
    /// The times at which n1's fault point fired.
    firing_times: Arc<Mutex<Vec<ScenarioTime>>>,
    has_no_fault_point: bool,
}

impl Instrumented {
    fn add(&self, request_id: RequestId, amount: u64) {
        let is_new = self.applied.lock().unwrap().insert(request_id);
        if is_new || self.bug == Bug::AppliesTwice {
            self.total.fetch_add(amount, Relaxed);
        }
    }
}

impl Service for Instrumented {
    type Model = Counter;

    fn model(&self) -> Counter {
        Counter
    }

    /// Holds a token for a fixed period: n1 until the handover, and the other node afterwards. With a bug, the other
    /// node takes the token too early or never releases it. n1 also records when its fault point fires.
    async fn run_node(self: Arc<Self>, host: Host) {
        let handover = ScenarioTime::from_millis(100);
        let held = match (host.name(), self.bug) {
            ("n1", _) => ScenarioTime::ZERO..handover,
            (_, Bug::SharesToken) => ScenarioTime::from_millis(98)..ScenarioTime::from_millis(200),
            (_, Bug::KeepsToken) => handover..ScenarioTime::NEVER,
            _ => handover..WORKLOAD_END + Duration::from_millis(500),
        };

        loop {
            let now = host.scenario_time();
            if held.contains(&now) {
                self.holders.lock().unwrap().insert(host.name().to_owned());
            } else {
                self.holders.lock().unwrap().remove(host.name());
            }

            if host.name() == "n1" && !self.has_no_fault_point && buggify!("tick", 0.1) {
                self.firing_times.lock().unwrap().push(now);
            }

            // The trace shows whether the fault point has changed the host's random numbers.
            host.record(schism_trace::EventKind::Sync {
                writes: host.random() as u32,
            });
            host.sleep(Duration::from_millis(2)).await;
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, CounterOp>) -> CallResult<Option<u64>> {
        client.sleep(Duration::from_millis(1)).await;
        let CounterOp::Add(amount) = *call.op else {
            return CallResult::Ok(Some(self.total.load(Relaxed)));
        };

        sometimes!(amount == 1, "an increment");
        sometimes!(amount == 0, "an empty add");
        if amount > 1 {
            sometimes!(true, "a large add");
        }

        self.add(call.request_id, amount);
        if buggify!("retry") {
            self.add(call.request_id, amount);
        }
        CallResult::Ok(None)
    }

    fn check_invariants(&self) {
        assert!(self.holders.lock().unwrap().len() <= 1, "two nodes hold the token");
    }

    fn check_final_state(&self) {
        assert!(self.holders.lock().unwrap().is_empty(), "the token is still held");
    }
}

impl SystemUnderTest for Instrumented {}

fn outcome(service: Instrumented, seed: u64) -> RunOutcome {
    let scenario = schism_scenario::load("tests/library/harness/no-faults.toml").unwrap();
    run_service(service, &scenario, seed).outcome
}

/// Returns the times at which n1's fault point fires in a run.
fn firing_times(seed: u64) -> Vec<ScenarioTime> {
    let service = Instrumented::default();
    let firing_times = service.firing_times.clone();
    assert_eq!(outcome(service, seed).verdict, Verdict::Pass);
    firing_times.lock().unwrap().clone()
}

/// Returns those of the first eight seeds in which n1's fault point fires.
fn seeds_that_fire() -> Vec<u64> {
    (0..8).filter(|seed| !firing_times(*seed).is_empty()).collect()
}

#[test]
fn fault_point_fires_in_some_runs_and_never_during_recovery() {
    let seeds = seeds_that_fire();
    assert!((2..=6).contains(&seeds.len()), "{seeds:?}");

    for seed in seeds {
        let times = firing_times(seed);
        // Each run reaches the fault point 500 times before the recovery period.
        assert!((25..=75).contains(&times.len()), "{times:?}");
        assert!(times.iter().all(|time| *time < WORKLOAD_END), "{times:?}");
    }
}

#[test]
fn fault_point_has_its_own_seeded_random_numbers() {
    let seeds = seeds_that_fire();
    let seed = seeds[0];
    assert_eq!(firing_times(seed), firing_times(seed));
    assert_ne!(firing_times(seed), firing_times(seeds[1]));

    let without_fault_point = Instrumented {
        has_no_fault_point: true,
        ..Default::default()
    };
    assert_eq!(
        outcome(Instrumented::default(), seed).digest,
        outcome(without_fault_point, seed).digest,
        "a fault point should not affect other random numbers"
    );

    assert!(
        !buggify!("tick", 1.0),
        "a fault point should not fire outside a simulation"
    );
}

#[test]
fn failed_invariant_and_final_state_are_violations() {
    let explanation_of = |bug| {
        let service = Instrumented {
            bug,
            ..Default::default()
        };
        let outcome = outcome(service, 0);
        assert_eq!(outcome.failed_checks(), [CheckName::Assertion]);
        outcome.violations[0].certificate.to_string()
    };

    // The second node takes the token at 98 ms, while the first still holds it.
    let shared = explanation_of(Bug::SharesToken);
    let start = "0.099 s: `check_invariants` panicked at crates/system-tests/tests";
    assert!(shared.starts_with(start), "{shared}");
    assert!(shared.ends_with("two nodes hold the token"), "{shared}");

    // The second node never releases the token, which shows at the end of the run.
    let kept = explanation_of(Bug::KeepsToken);
    let start = "2.000 s: `check_final_state` panicked at crates/system-tests/tests";
    assert!(kept.starts_with(start), "{kept}");
    assert!(kept.ends_with("the token is still held"), "{kept}");
}

#[schism::test(scenario = "tests/library/harness/no-faults.toml", seeds = 4)]
#[ignore = "run as a subprocess by another test"]
fn correct() -> Instrumented {
    Instrumented::default()
}

#[test]
fn summary_lists_sites_that_were_true_never_true_and_never_reached() {
    let output = run("instrumentation::correct", &[]);
    let summary = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{summary}");

    for line in [
        "  sometimes! true: an increment (",
        "  sometimes! never true: an empty add\n",
        "  sometimes! never reached: a large add\n",
        "  buggify! fired: retry (",
    ] {
        assert!(summary.contains(line), "{summary}");
    }
}

#[schism::test(scenario = "tests/library/harness/no-faults.toml", seeds = 8)]
#[ignore = "expected to fail; run as a subprocess by another test"]
fn retries_twice() -> Instrumented {
    Instrumented {
        bug: Bug::AppliesTwice,
        has_no_fault_point: true,
        ..Default::default()
    }
}

#[test]
fn bug_behind_a_fault_point_is_shrunk_and_replayed() {
    let report = failure_output("instrumentation::retries_twice", &[("SCHISM_SHRINK", "60")]);
    assert!(report[0].ends_with("linearizability"), "{report:#?}");
    assert!(report[1].starts_with("minimized to"), "{report:#?}");

    let (name, value) = env_assignment(&report, "minimized:");
    let replayed = failure_output("instrumentation::retries_twice", &[(&name, &value)]);
    for lines in [report, replayed] {
        assert!(lines.contains(&"  buggify! fired: retry (1)".to_owned()), "{lines:#?}");
    }
}

#[schism::test(nodes = 2, seeds = 1)]
async fn script_controls_fault_points(cluster: Cluster<Instrumented>) {
    for may_fire in [false, true, false] {
        // A run enables each of these with a probability of one half.
        let fired = [
            buggify!("a", 1.0),
            buggify!("b", 1.0),
            buggify!("c", 1.0),
            buggify!("d", 1.0),
        ];
        assert_eq!(fired.contains(&true), may_fire);
        cluster.set_fault_points(!may_fire);
    }
    cluster.sleep(Duration::from_millis(2000)).await;
}

#[schism::test(nodes = 2, seeds = 1, service = Instrumented { bug: Bug::SharesToken, ..Default::default() })]
#[ignore = "expected to fail; run as a subprocess by another test"]
async fn scripted_invariant(cluster: Cluster<Instrumented>) {
    cluster.sleep(Duration::from_millis(300)).await;
}

#[schism::test(nodes = 2, seeds = 1)]
#[ignore = "expected to fail; run as a subprocess by another test"]
async fn scripted_final_state(cluster: Cluster<Instrumented>) {
    cluster.sleep(Duration::from_millis(300)).await;
}

#[test]
fn scripted_test_checks_invariants_and_final_state() {
    for (name, method) in [
        ("scripted_invariant", "check_invariants"),
        ("scripted_final_state", "check_final_state"),
    ] {
        let lines = failure_output(&format!("instrumentation::{name}"), &[]);
        assert!(lines[0].ends_with("assertion"), "{lines:#?}");
        assert!(lines[1].contains(method), "{lines:#?}");
    }
}
