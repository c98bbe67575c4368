//! Tests with services that behave like typical third-party code: they lack idempotency keys, issue tokens, use
//! randomness and print output.

use super::{assert_any_line, failure_output, run_service, send_request, serve};
use schism::prelude::*;
use schism_checks::Verdict;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A per-key counter on n1 that does not deduplicate requests.
#[derive(Default)]
struct Counter {
    totals: Arc<Mutex<BTreeMap<u32, u64>>>,
    /// Whether the service wrongly declares its operations safe to retry.
    claims_idempotence: bool,
    /// Whether the service always responds before the client timeout.
    is_prompt: bool,
    prints: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum CounterOp {
    Add(u32),
    Total(u32),
}

struct CounterModel;

impl Model for CounterModel {
    type State = u64;
    type Op = CounterOp;
    type Ret = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, total: &u64, request: &CounterOp, response: Option<&u64>) -> Option<u64> {
        let after = match request {
            CounterOp::Add(_) => total + 1,
            CounterOp::Total(_) => *total,
        };
        response.is_none_or(|response| *response == after).then_some(after)
    }

    fn key(&self, request: &CounterOp) -> u64 {
        let (CounterOp::Add(key) | CounterOp::Total(key)) = request;
        u64::from(*key)
    }
}

impl WorkloadModel for CounterModel {
    fn map_operation(&self, op: &Op) -> CounterOp {
        if op.is_write() {
            CounterOp::Add(op.key().0)
        } else {
            CounterOp::Total(op.key().0)
        }
    }
}

impl Counter {
    /// Applies `op`, and returns the total of its key.
    fn apply(&self, op: &CounterOp) -> u64 {
        let (CounterOp::Add(key) | CounterOp::Total(key)) = *op;
        let mut totals = self.totals.lock().unwrap();
        let total = totals.entry(key).or_default();
        if let CounterOp::Add(_) = op {
            *total += 1;
        }
        *total
    }
}

impl Service for Counter {
    type Model = CounterModel;

    fn model(&self) -> CounterModel {
        CounterModel
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let task_host = host.clone();
        let respond = async move |op: CounterOp| {
            let name = task_host.name();
            if self.prints {
                println!("{name} received {op:?}");
                eprintln!("{name} writes to stderr");
                tracing::info!(host = name, "and logs");
            }

            let total = self.apply(&op);
            let is_slow_add = matches!(op, CounterOp::Add(_)) && total % 7 == 3;
            if is_slow_add && !self.is_prompt {
                // Longer than the client timeout.
                task_host.sleep(std::time::Duration::from_millis(400)).await;
            }
            total
        };
        serve(&host, 7, respond).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, CounterOp>) -> CallResult<u64> {
        send_request(client, call.node, call.op).await
    }

    fn is_idempotent(&self, _op: &CounterOp) -> bool {
        self.claims_idempotence
    }
}

impl SystemUnderTest for Counter {}

#[schism::test(scenario = "tests/library/harness/late-responses.toml", seeds = 3)]
fn non_idempotent_counter_passes_without_retries() -> Counter {
    Counter::default()
}

#[schism::test(scenario = "tests/library/harness/late-responses.toml", seeds = 3)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn retried() -> Counter {
    Counter {
        claims_idempotence: true,
        ..Counter::default()
    }
}

#[schism::test(
    scenario = "tests/library/harness/late-responses.toml",
    seeds = 1,
    isolation = "thread"
)]
#[ignore = "run as a subprocess by other tests"]
fn printing() -> Counter {
    Counter {
        prints: true,
        ..Counter::default()
    }
}

#[schism::test(scenario = "tests/library/harness/late-responses.toml", seeds = 2, check_steps = 1)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn one_checker_step() -> Counter {
    Counter::default()
}

#[schism::test(
    scenario = "tests/library/harness/late-responses.toml",
    seeds = 2,
    check_steps = 1,
    inconclusive = "allow"
)]
fn inconclusive_test_passes_if_allowed() -> Counter {
    Counter::default()
}

#[test]
fn failure_report_lists_attempts() {
    let lines = failure_output("third_party_services::retried", &[]);
    assert!(lines[0].contains("linearizability"), "{lines:#?}");
    let all = lines.join(" ");
    assert!(all.contains("sent to n1 at "), "{all}");
    assert!(all.contains("timed out (outcome unknown) at "), "{all}");
    assert!(all.contains("took effect twice"), "{all}");
}

/// Runs seed 0 of a test of this module, and returns its standard error.
fn output_of_one_seed(test: &str) -> String {
    let mut process = std::process::Command::new(std::env::current_exe().unwrap());
    process.args([
        "--include-ignored",
        "--nocapture",
        "--exact",
        &format!("harness::third_party_services::{test}"),
    ]);
    process.env("SCHISM_SEED", "0").env_remove("RUST_LOG");
    String::from_utf8(process.output().unwrap().stderr).unwrap()
}

/// A counter that takes two seconds to start, and prints the scenario time of each call.
struct SlowStart(Arc<Counter>);

impl Service for SlowStart {
    type Model = <Counter as Service>::Model;

    fn model(&self) -> Self::Model {
        self.0.model()
    }

    fn needs_warm_up(&self) -> bool {
        true
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        host.sleep(Duration::from_secs(2)).await;
        self.0.clone().run_node(host).await;
    }

    async fn call(
        &self,
        client: &Host,
        call: CallRequest<'_, <Self::Model as Model>::Op>,
    ) -> CallResult<<Self::Model as Model>::Ret> {
        println!("called at {}", schism_checks::format_seconds(client.scenario_time()));
        self.0.call(client, call).await
    }
}

impl SystemUnderTest for SlowStart {}

#[schism::test(scenario = "tests/library/harness/late-responses.toml", seeds = 1)]
#[ignore = "run as a subprocess by other tests"]
fn slow_start() -> SlowStart {
    SlowStart(Arc::default())
}

#[test]
fn output_is_labelled_with_scenario_time_after_a_warm_up() {
    let shown = output_of_one_seed("slow_start");

    let last_call = shown.lines().rev().find_map(|line| line.split_once("] called at "));
    let (label, time) = last_call.expect(&shown);
    assert_ne!(time, "0.000 s");
    assert!(label.ends_with(&format!(" {time}")), "{label} at {time}");
}

#[test]
fn node_output_is_shown_when_replaying_one_seed() {
    let shown = output_of_one_seed("printing");

    // The three lines about one request follow each other, and have the same label.
    let index = shown
        .lines()
        .position(|line| line.starts_with("[n1 0.") && line.contains("] n1 received "));
    let next: Vec<&str> = shown.lines().skip(index.expect(&shown)).take(3).collect();
    let time = next[0].split(']').next().unwrap();
    assert_eq!(next[1], format!("{time}] n1 writes to stderr"), "{next:?}");
    assert!(next[2].starts_with(time), "{next:?}");
    assert!(next[2].ends_with("and logs host=\"n1\""), "{next:?}");

    assert!(
        !shown.contains("running 1 test"),
        "expected only the run's output:\n{shown}"
    );
}

#[test]
fn checker_budget_is_configurable() {
    let lines = failure_output("third_party_services::one_checker_step", &[]);
    assert!(
        lines[0].contains("inconclusive: no failures, but 2 of 2 seeds were inconclusive"),
        "{lines:#?}"
    );
    assert!(lines[1].contains("exhausted its budget"), "{lines:#?}");
    assert!(lines.last().unwrap().contains("inconclusive = 0.1"), "{lines:#?}");
}

/// A shared counter behind a leader: n1 until it crashes, then n2.
#[derive(Default)]
struct FailoverCounter {
    counter: Counter,
    starts_of_n1: Mutex<u32>,
    assumptions: schism::fault::FaultAssumptions,
}

impl Service for FailoverCounter {
    type Model = CounterModel;

    fn model(&self) -> CounterModel {
        CounterModel
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        // A `clock` fault is inconclusive unless a node reads its clock.
        let _started = host.wall_time();

        if host.name() == "n1" {
            let mut starts = self.starts_of_n1.lock().unwrap();
            *starts += 1;
            if *starts == 1 {
                host.record_role(Role::Leader, KeyScope::All, 1);
            }
        }

        let counter = Counter {
            totals: self.counter.totals.clone(),
            is_prompt: true,
            ..Counter::default()
        };
        Arc::new(counter).run_node(host).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, CounterOp>) -> CallResult<u64> {
        let leader = if *self.starts_of_n1.lock().unwrap() > 1 {
            "n2"
        } else {
            "n1"
        };
        if call.node != leader {
            return CallResult::Refused {
                leader_hint: Some(leader.into()),
            };
        }
        self.counter.call(client, call).await
    }
}

impl SystemUnderTest for FailoverCounter {
    fn assumptions(&self) -> schism::fault::FaultAssumptions {
        self.assumptions.clone()
    }
}

#[schism::test(scenario = "tests/library/harness/one-fault.toml", seeds = 8, inconclusive = 0.9)]
fn coverage_point_may_be_missed_by_the_allowed_share() -> FailoverCounter {
    FailoverCounter::default()
}

#[schism::test(
    scenario = "tests/library/harness/one-fault.toml",
    seeds = 3,
    nemesis = "kinds = [\"clock\"]"
)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn never_crashed() -> FailoverCounter {
    FailoverCounter::default()
}

#[schism::test(
    scenario = "tests/library/harness/one-fault.toml",
    seeds = 3,
    nemesis = "ranges = { drift = 5 }"
)]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn unknown_range() -> FailoverCounter {
    FailoverCounter::default()
}

#[test]
fn coverage_point_missed_by_all_seeds_fails() {
    let lines = failure_output("third_party_services::never_crashed", &[]);
    assert!(
        lines[0].contains("inconclusive: no failures, but 6 of 6 seeds were inconclusive (3 replaced;"),
        "{lines:#?}"
    );
    assert!(
        lines[1].contains("required coverage point leader_crashed was not hit"),
        "{lines:#?}"
    );

    // The printed command runs its seed without a replacement.
    let alone = failure_output("third_party_services::never_crashed", &[("SCHISM_SEED", "1")]);
    assert_any_line(&alone, |line| line.ends_with("1 of 1 seeds were inconclusive"));
}

#[schism::test(seeds = 1, nemesis = "faults = 1")]
#[ignore = "expected to fail; run as a subprocess by other tests"]
fn five_nodes() -> FailoverCounter {
    let mut service = FailoverCounter::default();
    service.assumptions.nodes = vec![5];
    service
}

#[test]
fn override_does_not_run_a_size_that_the_service_rules_out() {
    let lines = failure_output("third_party_services::five_nodes", &[]).join(" ");
    assert!(lines.contains("the default scenario has 3 nodes"), "{lines}");
}

#[test]
fn unknown_nemesis_field_is_rejected() {
    let lines = failure_output("third_party_services::unknown_range", &[]).join(" ");
    assert!(lines.contains("unknown field `drift`"), "{lines}");
    assert!(lines.contains("`drift_ppm`"), "{lines}");
}

/// A lock service on n1. Releasing a lock requires the token issued when it was acquired.
#[derive(Default)]
struct Locks {
    released: Arc<Mutex<u32>>,
}

#[derive(Default)]
struct KeyLock {
    last_token: u64,
    is_held: bool,
}

impl Service for Locks {
    type Model = PerKey<Lock>;

    fn model(&self) -> PerKey<Lock> {
        PerKey(Lock::default())
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let locks = Mutex::new(BTreeMap::<u64, KeyLock>::new());
        let respond = async move |(key, op): (u64, LockOp)| {
            let mut locks = locks.lock().unwrap();
            let lock = locks.entry(key).or_default();

            match op {
                LockOp::Acquire if lock.is_held => LockResponse::Busy,
                LockOp::Acquire => {
                    lock.last_token += 1;
                    lock.is_held = true;
                    LockResponse::Granted { token: lock.last_token }
                }
                LockOp::Release { token } if lock.is_held && token == lock.last_token => {
                    lock.is_held = false;
                    *self.released.lock().unwrap() += 1;
                    LockResponse::Released
                }
                LockOp::Release { .. } => LockResponse::NotHeld,
            }
        };

        let port = 7;
        serve(&host, port, respond).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, (u64, LockOp)>) -> CallResult<LockResponse> {
        send_request(client, call.node, call.op).await
    }
}

impl SystemUnderTest for Locks {}

#[test]
fn client_releases_lock_with_its_token() {
    let scenario = schism_scenario::load("tests/library/harness/locks.toml").unwrap();
    let locks = Locks::default();
    let released = locks.released.clone();

    let run = run_service(locks, &scenario, 1);
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.violations);
    let release_count = *released.lock().unwrap();
    assert!(release_count > 10, "{release_count}");
}

/// A service that records the random numbers that its node generates.
#[derive(Default)]
struct Sampler {
    samples: Arc<Mutex<Vec<u64>>>,
}

impl Service for Sampler {
    type Model = CounterModel;

    fn model(&self) -> CounterModel {
        CounterModel
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let mut bytes = [0; 8];
        host.random_bytes(&mut bytes);
        let below = host.random_below(10);
        assert!(below < 10);
        assert_eq!(host.random_below(0), 0);

        let samples = [host.random(), below, u64::from_le_bytes(bytes)];
        self.samples.lock().unwrap().extend(samples);
        std::future::pending().await
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, CounterOp>) -> CallResult<u64> {
        CallResult::refused()
    }
}

impl SystemUnderTest for Sampler {}

#[test]
fn host_provides_seeded_random_numbers() {
    let samples = |seed| {
        let scenario = schism_scenario::load("tests/library/harness/locks.toml").unwrap();
        let sampler = Sampler::default();
        let samples = sampler.samples.clone();
        run_service(sampler, &scenario, seed);
        samples.lock().unwrap().clone()
    };

    assert_eq!(samples(1), samples(1));
    assert_ne!(samples(1), samples(2));
}
