//! load-balancer: the machine in front of all servers, and what its way to choose among them does with one that is slow,
//! with one that fails at once, with one that leaves, and with the machine itself.
//!
//! Least connections keeps the number of answers that are waited for equal, so that a server gets requests at a rate that
//! is inverse to the time that it takes: one that is f times slower gets 1 / (1 + f (n - 1)) of them, and one that fails
//! at once nearly all. A balancer with a share of a core does C = cores / (c_tls + c_pass) requests a second, and of
//! lambda' > C the first are given up after C (T - W) / (lambda' - C) + T.

mod hosts;

use super::claim::Tolerance::{Share, Within};
use super::claim::{Predictions, Tolerance};
use super::description::Variant;
use super::kit::{Policy, balancer_name, server_name};
use super::model::{Arrival, Bound, Described, Figure, Model, Observed, Setup};
use super::world::{dead, dealt, lasting, load_stream, paced_with_rush};
use hosts::Scene;
use schism::fault::model::Fault;
use schism::run::RunError;
use serde::{Deserialize, Serialize};

const SENT: &str = "of the requests, to the slow server";
const SLOW: &str = "served in time, a server slow";
const HIT: &str = "of the clients, not served at least once meanwhile";
const FAILED: &str = "answered with an error, a server failing";
const UNTIL: &str = "errors until the failing server is left out";
const MOVED: &str = "of the clients, to another server as one leaves";
const BALANCER: &str = "served in time, a balancer dead";
const FIRST: &str = "first given up in the rush after";
const RUSH: &str = "served in time, late in the rush";

/// The server that becomes slow, and the one that fails; the last one leaves.
const SLOW_SERVER: usize = 0;
const FAILING_SERVER: usize = 1;
/// When the first server becomes slow, in seconds.
const SLOW_AT_S: f64 = 8.0;
/// Between two troubles, in seconds, beside what a queue takes to become empty.
const PAUSE_S: f64 = 1.0;
/// How long a server is away for maintenance, in seconds.
const AWAY_S: f64 = 4.0;
/// The length of the period that is judged at the end of the rush, in seconds.
const JUDGED_S: f64 = 4.0;

/// What a check asks for: whether the process runs, or whether it does what it is for.
const SHALLOW: &str = "/health";
const DEEP: &str = "/health/work";

/// How a variant is built.
struct Design {
    policy: Policy,
    /// Whether a check asks for what clients ask for, or only whether the process runs.
    checks_deeply: bool,
    tls_at_servers: bool,
    balancers: usize,
}

/// The design of a variant.
fn design(variant: &str) -> Design {
    let shallow = |policy| Design { policy, checks_deeply: false, tls_at_servers: false, balancers: 1 };
    let deep = Design { checks_deeply: true, ..shallow(Policy::LeastConnections) };
    match variant {
        "round-robin" => shallow(Policy::RoundRobin),
        "least-connections" => shallow(Policy::LeastConnections),
        "ip-hash" => shallow(Policy::IpHash),
        "deep-checks" => deep,
        "consistent-hash" => Design { policy: Policy::ConsistentHash, ..deep },
        "tls-at-servers" => Design { tls_at_servers: true, ..deep },
        "two-balancers" => Design { balancers: 2, ..deep },
        _ => unreachable!("the description has no variant `{variant}`"),
    }
}

/// The parameters, which are documented with their symbols in `stories/load-balancer.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LoadBalancer {
    clients: u32,
    requests_per_s: f64,
    servers: u32,
    workers: u32,
    work_s: f64,
    slow_factor: f64,
    slow_s: f64,
    fails_in_s: f64,
    failing_s: f64,
    check_interval_s: f64,
    failed_checks: u32,
    tls_s: f64,
    pass_s: f64,
    balancer_cores: f64,
    timeout_s: f64,
    connect_s: f64,
    dead_s: f64,
    rush_per_s: f64,
    rush_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl LoadBalancer {
    /// A connection and a round trip.
    fn way_s(&self) -> f64 {
        4.0 * self.latency_ms as f64 / 1000.0
    }

    /// How long a balancer waits for a server that is `factor` times slower.
    fn answer_s(&self, factor: f64) -> f64 {
        factor * self.work_s + self.way_s()
    }

    /// How long a balancer waits for the failing server.
    fn error_s(&self) -> f64 {
        self.fails_in_s + self.way_s()
    }

    /// The share of requests that least connections sends to one server that answers after `own_s`, the others as usual.
    fn attracted(&self, own_s: f64) -> f64 {
        1.0 / (1.0 + own_s / self.answer_s(1.0) * f64::from(self.servers - 1))
    }

    /// Requests a second that the slow server gets in turn, and those that it can do.
    fn slow_per_s(&self) -> (f64, f64) {
        let done = f64::from(self.workers) / (self.slow_factor * self.work_s);
        (self.requests_per_s / f64::from(self.servers), done)
    }

    /// How long after its beginning the slow server's queue is longer than clients wait, with so many requests a second;
    /// infinite if it never is.
    fn filled_s(&self, per_s: f64) -> f64 {
        let done = self.slow_per_s().1;
        let patience_s = self.timeout_s - self.slow_factor * self.work_s - 2.0 * self.way_s();
        if per_s > done { (patience_s * done / (per_s - done)).max(0.0) } else { f64::INFINITY }
    }

    /// How long the slow server's queue takes to become empty afterwards, at most.
    fn emptied_s(&self) -> f64 {
        // A hash may send a third more there than a turn would.
        let (per_s, done) = (1.3 * self.slow_per_s().0, self.slow_per_s().1);
        let usual = f64::from(self.workers) / self.work_s;
        self.slow_s * (per_s - done).max(0.0) / (usual - per_s).max(1.0) + self.timeout_s
    }

    /// Requests that are judged while a server is slow.
    fn slow_judged_s(&self) -> (f64, f64) {
        (SLOW_AT_S + self.slow_s / 2.0 - self.timeout_s / 2.0, SLOW_AT_S + self.slow_s - self.timeout_s)
    }

    fn fails_at_s(&self) -> f64 {
        (SLOW_AT_S + self.slow_s + self.emptied_s() + PAUSE_S).ceil()
    }

    /// When a failing server has been left out for sure.
    fn noticed_s(&self) -> f64 {
        f64::from(self.failed_checks) * self.check_interval_s + self.way_s()
    }

    fn failing_judged_s(&self) -> (f64, f64) {
        (self.fails_at_s() + self.noticed_s(), self.fails_at_s() + self.failing_s - self.timeout_s)
    }

    fn leaves_at_s(&self) -> f64 {
        self.fails_at_s() + self.failing_s + self.noticed_s().ceil() + PAUSE_S
    }

    fn dies_at_s(&self) -> f64 {
        self.leaves_at_s() + AWAY_S + PAUSE_S
    }

    fn dead_judged_s(&self) -> (f64, f64) {
        (self.dies_at_s(), self.dies_at_s() + self.dead_s - self.timeout_s)
    }

    fn rush_at_s(&self) -> f64 {
        self.dies_at_s() + self.dead_s + self.timeout_s.ceil() + PAUSE_S
    }

    fn rush_ends_s(&self) -> f64 {
        self.rush_at_s() + self.rush_s
    }

    /// Processor time of a request at a balancer.
    fn balancer_work_s(&self, design: &Design) -> f64 {
        (self.pass_s + if design.tls_at_servers { 0.0 } else { self.tls_s }) / self.balancer_cores
    }

    /// What a balancer does a second (C).
    fn balanced_per_s(&self, design: &Design) -> f64 {
        1.0 / self.balancer_work_s(design)
    }

    /// All servers.
    fn all(&self) -> Vec<usize> {
        (0..self.servers as usize).collect()
    }

    /// The share of the clients whose address leads to a server; `None` if addresses lead nowhere.
    fn by_address(&self, policy: Policy, server: usize) -> Option<f64> {
        let all = self.all();
        let of_server = (0..self.clients).map(|client| policy.by_address(client, &all)).collect::<Option<Vec<_>>>()?;
        let count = of_server.iter().filter(|picked| **picked == server).count();
        Some(count as f64 / f64::from(self.clients))
    }

    /// The share of the clients whose address leads to another server when the last one leaves.
    fn moved(&self, policy: Policy) -> Option<f64> {
        let (all, rest) = (self.all(), &self.all()[..self.servers as usize - 1]);
        let moves = (0..self.clients)
            .map(|client| Some(policy.by_address(client, &all)? != policy.by_address(client, rest)?))
            .collect::<Option<Vec<_>>>()?;
        Some(moves.iter().filter(|moves| **moves).count() as f64 / f64::from(self.clients))
    }

    /// How far the share of the requests that go to one server may be off: a policy that goes by the address depends on who
    /// asks.
    fn sent_within(policy: Policy, share: f64, among: f64) -> Tolerance {
        match policy {
            Policy::RoundRobin | Policy::LeastConnections => Share(0.15),
            Policy::IpHash | Policy::ConsistentHash => Tolerance::of_sample(share, among),
        }
    }

    /// What a slow server does: its share of the requests, who is served, who is not at least once.
    fn predict_slow(&self, name: &'static str, policy: Policy, claims: &mut Predictions) {
        let servers = f64::from(self.servers);
        let (from_s, until_s) = self.slow_judged_s();
        let requests = self.requests_per_s * (until_s - from_s);
        let (sent, because) = match policy {
            Policy::RoundRobin => (1.0 / servers, "1 / n"),
            Policy::LeastConnections => {
                (self.attracted(self.answer_s(self.slow_factor)), "as many under way at each: 1 / (1 + f (n - 1))")
            }
            Policy::IpHash | Policy::ConsistentHash => {
                (self.by_address(policy, SLOW_SERVER).unwrap_or_default(), "the clients whose address leads there")
            }
        };
        claims.add(SENT, name, (100.0 * sent, "%"), Self::sent_within(policy, sent, requests), because);
        let per_s = sent * self.requests_per_s;
        let done = self.slow_per_s().1;
        let answers_in_time = self.answer_s(self.slow_factor) + self.way_s() < 0.9 * self.timeout_s;
        let each = requests / f64::from(self.clients);
        let (lost, hit, because) = if per_s < 0.8 * done && answers_in_time {
            (0.0, 0.0, "it is slow, and keeps up")
        } else if SLOW_AT_S + 1.2 * self.filled_s(per_s) < from_s {
            let hit = match policy {
                Policy::IpHash | Policy::ConsistentHash => sent * (1.0 - (-each).exp()),
                Policy::RoundRobin | Policy::LeastConnections => 1.0 - (-each * sent).exp(),
            };
            (sent, hit, "it gets more than w / (f s), and what it answers has been given up")
        } else {
            return;
        };
        let served = match policy {
            Policy::RoundRobin | Policy::LeastConnections => Within(2.0),
            Policy::IpHash | Policy::ConsistentHash => Tolerance::of_sample(sent, requests),
        };
        claims.add(SLOW, name, (100.0 * (1.0 - lost), "%"), served, because);
        let because = match policy {
            Policy::IpHash | Policy::ConsistentHash => "the same clients every time",
            _ => "1 - (1 - 1 / n)^k for a client of k requests, k about lambda t / c",
        };
        let within = if hit == 0.0 { Within(2.0) } else { Tolerance::of_sample(hit, f64::from(self.clients)) };
        claims.add(HIT, name, (100.0 * hit, "%"), within, because);
    }

    /// What a server does that fails at once.
    fn predict_failing(&self, name: &'static str, design: &Design, claims: &mut Predictions) {
        let (from_s, until_s) = self.failing_judged_s();
        let requests = self.requests_per_s * (until_s - from_s);
        let (sent, because) = match design.policy {
            Policy::RoundRobin => (1.0 / f64::from(self.servers), "1 / n"),
            Policy::LeastConnections => {
                (self.attracted(self.error_s()), "who answers soonest gets most: 1 / (1 + f (n - 1)), f < 1")
            }
            policy => {
                (self.by_address(policy, FAILING_SERVER).unwrap_or_default(), "the clients whose address leads there")
            }
        };
        if !design.checks_deeply {
            let tolerance = Self::sent_within(design.policy, sent, requests);
            return claims.add(FAILED, name, (100.0 * sent, "%"), tolerance, because);
        }
        let because = "its checks fail, and it is left out";
        claims.add(FAILED, name, (0.0, "%"), Within(1.0), because);
        if design.policy != Policy::LeastConnections {
            // Too few to say how many.
            return;
        }
        let per_s = sent * self.requests_per_s;
        let until = per_s * (f64::from(self.failed_checks) - 0.5) * self.check_interval_s;
        // When in their interval the checks begin is not known.
        let width = Within(per_s * (self.check_interval_s / 2.0 + self.way_s()) + 0.15 * until);
        let because = "its share of lambda, from (k - 1) I to k I";
        claims.add(UNTIL, name, (until, "errors"), width, because);
    }

    /// What the balancer itself does: dead, and in the rush.
    fn predict_balancer(&self, name: &'static str, design: &Design, claims: &mut Predictions) {
        let (dead, because) = match design.balancers {
            1 => (0.0, "everything passes through it"),
            _ => (100.0, "who gets no connection asks the other one"),
        };
        claims.add(BALANCER, name, (dead, "%"), Within(2.0), because);
        let capacity = self.balanced_per_s(design);
        let each_per_s = self.rush_per_s / design.balancers as f64;
        if each_per_s <= 0.95 * capacity {
            let because = "lambda' (c_tls + c_pass) < cores of each";
            return claims.add(RUSH, name, (100.0, "%"), Within(2.0), because);
        }
        let waits_s = self.timeout_s - self.answer_s(1.0) - self.way_s();
        let first_s = capacity * waits_s / (each_per_s - capacity);
        if each_per_s > capacity && 1.2 * first_s + JUDGED_S <= self.rush_s {
            let because = "C (T - W) / (lambda' - C) until it comes, C = cores / (c_tls + c_pass), and then T";
            let given_up = (first_s + self.timeout_s, "s");
            claims.add(FIRST, name, given_up, Within(0.15 * first_s), because);
            let because = "the queue is longer than T - W, and nobody takes out who has given up";
            claims.add(RUSH, name, (0.0, "%"), Within(2.0), because);
        }
    }
}

impl Model for LoadBalancer {
    fn bounds(&self) -> Vec<Bound> {
        let servers = f64::from(self.servers);
        let usual = f64::from(self.workers) / self.work_s;
        let capacity = self.balanced_per_s(&design("round-robin"));
        vec![
            ("tick_ms", 1.0..=self.latency_ms as f64),
            // A hash may send half more to one server than to another.
            ("requests_per_s", 10.0..=(0.9 * capacity).min(0.7 * usual * (servers - 1.0)).min(500.0)),
            ("timeout_s", self.answer_s(1.0) + 2.0 * self.way_s() + 0.1..=10.0),
            ("connect_s", self.way_s()..=self.timeout_s - self.answer_s(1.0) - 2.0 * self.way_s()),
            ("slow_s", 3.0 * self.timeout_s..=30.0),
            ("fails_in_s", 0.0..=self.work_s),
            ("failing_s", self.noticed_s() + self.timeout_s + 1.0..=30.0),
            ("dead_s", self.timeout_s + 2.0..=30.0),
            ("rush_per_s", self.requests_per_s..=(0.8 * usual * servers).min(1000.0)),
            ("rush_s", JUDGED_S + 1.0..=60.0),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![
            ("rush_at_s", self.rush_at_s()),
            ("rush_ends_s", self.rush_ends_s()),
            ("with_tls_s", self.pass_s + self.tls_s),
            ("slow_at_s", SLOW_AT_S),
            ("fails_at_s", self.fails_at_s()),
            ("leaves_at_s", self.leaves_at_s()),
            ("returns_at_s", self.leaves_at_s() + AWAY_S),
            ("dies_at_s", self.dies_at_s()),
            ("restarts_at_s", self.dies_at_s() + self.dead_s),
            ("judged_s", JUDGED_S),
        ]
    }

    fn claim(&self, claims: &mut Predictions) {
        for Variant { name, .. } in self.variants() {
            let design = &design(name);
            self.predict_slow(name, design.policy, claims);
            self.predict_failing(name, design, claims);
            let (moved, because) = match (design.policy, self.moved(design.policy)) {
                (Policy::RoundRobin, _) => (Some(1.0 - 1.0 / f64::from(self.servers)), "no client has a server"),
                (Policy::IpHash, moved) => (moved, "a hash modulo n and modulo n - 1 agree for 1 / n of the addresses"),
                (_, moved) => (moved, "only the clients of the server that leaves, about 1 / n"),
            };
            if let Some(moved) = moved {
                let within = Tolerance::of_sample(moved, f64::from(self.clients));
                claims.add(MOVED, name, (100.0 * moved, "%"), within, because);
            }
            self.predict_balancer(name, design, claims);
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let quiet = (self.requests_per_s, self.rush_at_s());
        dealt(paced_with_rush(&mut stream, quiet, (self.rush_per_s, self.rush_s)), &mut stream, self.clients)
    }

    fn faults(&self) -> Vec<Fault> {
        vec![lasting(self.dies_at_s(), self.dead_s, dead(balancer_name(0)))]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.rush_ends_s() + self.timeout_s + 1.0, self.latency_ms)
            .hosts(self.servers as usize, server_name, Scene::server)
            .hosts(design(setup.variant).balancers, balancer_name, |scene, host, _| scene.balancer(host))
            .host("clients", Scene::clients)
            .run(Scene::measure, Scene::evidence)
    }
}
