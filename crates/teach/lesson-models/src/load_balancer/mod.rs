//! The `load-balancer` lesson: how each balancing policy handles a slow server, a fast-failing server and a server that
//! is removed, and what happens when the load balancer itself crashes or is overloaded.
//!
//! The least-connections policy equalizes the number of requests in flight, so a server's request rate is inversely
//! proportional to its response time. If one of n servers is f times slower, it gets 1 / (1 + f (n - 1)) of the
//! requests. A server that fails immediately gets nearly all of them.
//!
//! The load balancer's capacity C is its number of cores divided by the CPU time that one request needs for TLS and
//! forwarding. Let T be the client timeout and W the response time without queueing. If the request rate R exceeds C,
//! the first timeout occurs after C (T - W) / (R - C) + T seconds.

mod simulated_hosts;

use crate::components::{BalancingPolicy, balancer_name, server_name};
use crate::model_description::LessonVariant;
use crate::model_description::describe_model;
use crate::model_trait::{
    DerivedValue, HasModelDescription, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup,
};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Predictions, Tolerance};
use crate::simulation_helpers::{LoadPhase, Period, blackhole, paced_arrivals_with_surge, timed_fault};
use schism_faults::schedule::Fault;
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use simulated_hosts::Sim;

const SENT_TO_SLOW: &str = "requests sent to the slow server";
const SERVED_WHILE_SLOW: &str = "served in time, one server slow";
const CLIENTS_AFFECTED: &str = "clients with a failed request, one server slow";
const ERROR_RATE: &str = "error rate, one server failing";
const ERRORS_UNTIL_EJECTED: &str = "errors until the failing server is ejected";
const CLIENTS_REMAPPED: &str = "clients remapped when a server is removed";
const SERVED_BALANCER_DOWN: &str = "served in time, one balancer down";
const FIRST_TIMEOUT: &str = "time to first timeout in the surge";
const SERVED_IN_SURGE: &str = "served in time, late in the surge";

/// The indexes of the slow server and of the failing server. The last server is the one that is removed.
const SLOW_SERVER: usize = 0;
const FAILING_SERVER: usize = 1;
/// The time at which the first server becomes slow, in seconds.
const SLOW_AT_S: f64 = 8.0;
/// The gap between two incidents, in seconds, in addition to the time that a queue takes to drain.
const GAP_S: f64 = 1.0;
/// The length of a server's maintenance window, in seconds.
const MAINTENANCE_S: f64 = 4.0;
/// The length of the measurement window at the end of the surge, in seconds.
const WINDOW_S: f64 = 4.0;

/// The health check paths. A shallow check tests that the process is running; a deep check tests that it can serve
/// requests.
const SHALLOW_CHECK_PATH: &str = "/health";
const DEEP_CHECK_PATH: &str = "/health/work";

/// The configuration of a variant.
struct VariantConfig {
    policy: BalancingPolicy,
    /// Whether health checks are deep rather than shallow.
    has_deep_checks: bool,
    tls_at_servers: bool,
    balancers: usize,
}

fn variant_config(variant: &str) -> VariantConfig {
    let shallow = |policy| VariantConfig {
        policy,
        has_deep_checks: false,
        tls_at_servers: false,
        balancers: 1,
    };
    let deep = VariantConfig {
        has_deep_checks: true,
        ..shallow(BalancingPolicy::LeastConnections)
    };

    match variant {
        "round-robin" => shallow(BalancingPolicy::RoundRobin),
        "least-connections" => shallow(BalancingPolicy::LeastConnections),
        "ip-hash" => shallow(BalancingPolicy::IpHash),
        "deep-checks" => deep,
        "consistent-hash" => VariantConfig {
            policy: BalancingPolicy::ConsistentHash,
            ..deep
        },
        "tls-at-servers" => VariantConfig {
            tls_at_servers: true,
            ..deep
        },
        "two-balancers" => VariantConfig { balancers: 2, ..deep },
        _ => unreachable!("the lesson has no variant `{variant}`"),
    }
}

/// The lesson's parameters, documented with their symbols in `lessons/load-balancer.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadBalancer {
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
    down_s: f64,
    surge_per_s: f64,
    surge_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl LoadBalancer {
    /// Returns the network time of a request: one round trip to connect and one for the request.
    fn network_s(&self) -> f64 {
        4.0 * self.latency_ms as f64 / 1000.0
    }

    /// Returns the response time of a server that is `factor` times slower, as seen by the load balancer.
    fn response_s(&self, factor: f64) -> f64 {
        factor * self.work_s + self.network_s()
    }

    /// Returns the response time of the failing server, as seen by the load balancer.
    fn error_s(&self) -> f64 {
        self.fails_in_s + self.network_s()
    }

    /// Returns the fraction of requests that the least-connections policy sends to a server whose response time is
    /// `latency_s`, if all other servers respond at normal speed.
    fn least_connections_fraction(&self, latency_s: f64) -> f64 {
        1.0 / (1.0 + latency_s / self.response_s(1.0) * f64::from(self.servers - 1))
    }

    /// Returns the slow server's capacity, in requests per second.
    fn slow_server_capacity(&self) -> f64 {
        f64::from(self.workers) / (self.slow_factor * self.work_s)
    }

    /// Returns the time until the slow server's queueing delay exceeds the client timeout when it receives `per_s`
    /// requests per second, or infinity if that never happens.
    fn time_to_overload_s(&self, per_s: f64) -> f64 {
        let capacity = self.slow_server_capacity();
        let max_wait_s = self.timeout_s - self.slow_factor * self.work_s - 2.0 * self.network_s();
        if per_s > capacity {
            (max_wait_s * capacity / (per_s - capacity)).max(0.0)
        } else {
            f64::INFINITY
        }
    }

    /// Returns an upper bound on the time that the slow server's queue takes to drain.
    fn drain_s(&self) -> f64 {
        // Hashing may send the server a third more requests than round-robin.
        let per_s = 1.3 * (self.requests_per_s / f64::from(self.servers));
        let backlog = self.slow_s * (per_s - self.slow_server_capacity()).max(0.0);

        let normal_capacity = f64::from(self.workers) / self.work_s;
        let spare_capacity = (normal_capacity - per_s).max(1.0);
        backlog / spare_capacity + self.timeout_s
    }

    /// Returns the measurement window while a server is slow.
    fn slow_window(&self) -> Period {
        Period::new(
            SLOW_AT_S + self.slow_s / 2.0 - self.timeout_s / 2.0,
            SLOW_AT_S + self.slow_s - self.timeout_s,
        )
    }

    fn fails_at_s(&self) -> f64 {
        (SLOW_AT_S + self.slow_s + self.drain_s() + GAP_S).ceil()
    }

    /// Returns the maximum time that the required number of health checks takes, if the server responds at once.
    fn health_checks_s(&self) -> f64 {
        f64::from(self.failed_checks) * self.check_interval_s + self.network_s()
    }

    /// Returns how long a deep health check waits for the failing server. It times out after one interval.
    fn failed_check_s(&self) -> f64 {
        self.fails_in_s.min(self.check_interval_s)
    }

    /// Returns the maximum time needed to eject a failing server.
    fn ejection_s(&self) -> f64 {
        self.health_checks_s() + self.failed_check_s()
    }

    /// Returns the measurement window while a server is failing. It starts once the health checks have had their effect.
    fn failing_window(&self, config: &VariantConfig) -> Period {
        let checks_s = if config.has_deep_checks {
            self.ejection_s()
        } else {
            self.health_checks_s()
        };

        Period::new(
            self.fails_at_s() + checks_s,
            self.fails_at_s() + self.failing_s - self.timeout_s,
        )
    }

    fn leaves_at_s(&self) -> f64 {
        self.fails_at_s() + self.failing_s + self.health_checks_s().ceil() + GAP_S
    }

    fn crashes_at_s(&self) -> f64 {
        self.leaves_at_s() + MAINTENANCE_S + GAP_S
    }

    fn down_window(&self) -> Period {
        Period::new(self.crashes_at_s(), self.crashes_at_s() + self.down_s - self.timeout_s)
    }

    fn surge_at_s(&self) -> f64 {
        self.crashes_at_s() + self.down_s + self.timeout_s.ceil() + GAP_S
    }

    fn surge_ends_s(&self) -> f64 {
        self.surge_at_s() + self.surge_s
    }

    /// Returns the CPU time of a request at a load balancer.
    fn balancer_work_s(&self, config: &VariantConfig) -> f64 {
        let tls_s = if config.tls_at_servers { 0.0 } else { self.tls_s };
        (self.pass_s + tls_s) / self.balancer_cores
    }

    /// Returns a load balancer's capacity C, in requests per second.
    fn capacity_per_s(&self, config: &VariantConfig) -> f64 {
        1.0 / self.balancer_work_s(config)
    }

    fn all_servers(&self) -> Vec<usize> {
        (0..self.servers as usize).collect()
    }

    /// Returns the fraction of clients that a hashing policy sends to `server`.
    fn hashed_fraction(&self, policy: BalancingPolicy, server: usize) -> f64 {
        let all = self.all_servers();
        let assigned = (0..self.clients).filter(|&client| policy.pick_by_address(client, &all) == Some(server));
        assigned.count() as f64 / f64::from(self.clients)
    }

    /// Returns the fraction of clients that hash to a different server when the last one is removed.
    fn remapped_fraction(&self, policy: BalancingPolicy) -> f64 {
        let all = self.all_servers();
        let rest = &all[..all.len() - 1];
        let moved = (0..self.clients)
            .filter(|&client| policy.pick_by_address(client, &all) != policy.pick_by_address(client, rest));
        moved.count() as f64 / f64::from(self.clients)
    }

    /// Returns the tolerance for the fraction of requests sent to one server. With a hashing policy, the fraction
    /// depends on which clients happen to send.
    fn fraction_tolerance(policy: BalancingPolicy, fraction: f64, sample_size: f64) -> Tolerance {
        if policy.is_hashing() {
            Tolerance::for_proportion(fraction, sample_size)
        } else {
            Relative(0.15)
        }
    }

    /// Adds the predictions for a slow server: its fraction of the requests, the availability, and the affected
    /// clients.
    fn predict_slow(&self, name: &'static str, policy: BalancingPolicy, claims: &mut Predictions) {
        let servers = f64::from(self.servers);
        let requests = self.requests_per_s * self.slow_window().duration_s();

        let (sent, rationale) = match policy {
            BalancingPolicy::RoundRobin => (1.0 / servers, "1 / number of servers"),
            BalancingPolicy::LeastConnections => (
                self.least_connections_fraction(self.response_s(self.slow_factor)),
                "a server's request rate is inversely proportional to its response time",
            ),
            BalancingPolicy::IpHash | BalancingPolicy::ConsistentHash => (
                self.hashed_fraction(policy, SLOW_SERVER),
                "the fraction of clients that hash to this server",
            ),
        };
        let tolerance = Self::fraction_tolerance(policy, sent, requests);
        claims.add(SENT_TO_SLOW, name, (100.0 * sent, "%"), tolerance, rationale);

        self.predict_timeouts(name, policy, sent, claims);
    }

    /// Predicts the failures at a slow server that gets the fraction `sent` of the requests, unless its load is too
    /// close to its capacity to tell.
    fn predict_timeouts(&self, name: &'static str, policy: BalancingPolicy, sent: f64, claims: &mut Predictions) {
        let window = self.slow_window();
        let per_s = sent * self.requests_per_s;
        // The factors 0.9, 0.8 and 1.2 are margins that exclude borderline cases.
        let responds_in_time = self.response_s(self.slow_factor) + self.network_s() < 0.9 * self.timeout_s;
        let keeps_up = per_s < 0.8 * self.slow_server_capacity() && responds_in_time;
        let is_overloaded_before_window = SLOW_AT_S + 1.2 * self.time_to_overload_s(per_s) < window.from_s;

        let rationale = if keeps_up {
            "the server is slow but keeps up"
        } else if is_overloaded_before_window {
            "the slow server gets more requests than it can handle, so its clients time out before it responds"
        } else {
            return;
        };

        let lost = if keeps_up { 0.0 } else { sent };
        let tolerance = if policy.is_hashing() {
            Tolerance::for_proportion(sent, self.requests_per_s * window.duration_s())
        } else {
            Absolute(2.0)
        };
        let served = (100.0 * (1.0 - lost), "%");
        claims.add(SERVED_WHILE_SLOW, name, served, tolerance, rationale);

        self.predict_affected(name, policy, lost, claims);
    }

    /// Predicts the share of clients with a failed request, if the fraction `lost` of all requests fails at the slow
    /// server.
    fn predict_affected(&self, name: &'static str, policy: BalancingPolicy, lost: f64, claims: &mut Predictions) {
        let requests = self.requests_per_s * self.slow_window().duration_s();
        let per_client = requests / f64::from(self.clients);
        // The probability of at least one event in a Poisson distribution.
        let at_least_one = |mean: f64| 1.0 - (-mean).exp();

        let (affected, rationale) = if policy.is_hashing() {
            (
                lost * at_least_one(per_client),
                "only the clients that hash to the slow server are affected",
            )
        } else {
            (
                at_least_one(per_client * lost),
                "a client is affected if any of its requests goes to the slow server",
            )
        };
        let tolerance = if affected == 0.0 {
            Absolute(2.0)
        } else {
            Tolerance::for_proportion(affected, f64::from(self.clients))
        };
        claims.add(CLIENTS_AFFECTED, name, (100.0 * affected, "%"), tolerance, rationale);
    }

    /// Adds the predictions for a server that fails immediately.
    fn predict_failing(&self, name: &'static str, config: &VariantConfig, claims: &mut Predictions) {
        let (sent, rationale) = match config.policy {
            BalancingPolicy::RoundRobin => (1.0 / f64::from(self.servers), "1 / number of servers"),
            BalancingPolicy::LeastConnections => (
                self.least_connections_fraction(self.error_s()),
                "the sooner the failing server responds, the more requests it gets",
            ),
            policy => (
                self.hashed_fraction(policy, FAILING_SERVER),
                "the fraction of clients that hash to this server",
            ),
        };

        if !config.has_deep_checks {
            let requests = self.requests_per_s * self.failing_window(config).duration_s();
            let tolerance = Self::fraction_tolerance(config.policy, sent, requests);
            claims.add(ERROR_RATE, name, (100.0 * sent, "%"), tolerance, rationale);
            return;
        }

        let rationale = "the server fails its health checks and is ejected";
        claims.add(ERROR_RATE, name, (0.0, "%"), Absolute(1.0), rationale);

        // With other policies, there are too few errors for a reliable prediction.
        if config.policy == BalancingPolicy::LeastConnections {
            self.predict_errors_until_ejected(name, sent, claims);
        }
    }

    /// Predicts the errors of a failing server that gets `sent_fraction` of the requests until it is ejected.
    fn predict_errors_until_ejected(&self, name: &'static str, sent_fraction: f64, claims: &mut Predictions) {
        let per_s = sent_fraction * self.requests_per_s;
        let until_last_check_s = (f64::from(self.failed_checks) - 0.5) * self.check_interval_s;
        let errors = per_s * (until_last_check_s + self.failed_check_s());

        // The phase of the health checks is random.
        let tolerance_width = Absolute(per_s * (self.check_interval_s / 2.0 + self.network_s()) + 0.15 * errors);
        let rationale = "the failing server's request rate x \
            ((required failed checks - 1/2) x check interval + duration of a failed check)";
        claims.add(
            ERRORS_UNTIL_EJECTED,
            name,
            (errors, "errors"),
            tolerance_width,
            rationale,
        );
    }

    /// Predicts the share of clients whose server changes when one is removed.
    fn predict_remapped(&self, name: &'static str, policy: BalancingPolicy, claims: &mut Predictions) {
        let (moved, rationale) = match policy {
            BalancingPolicy::LeastConnections => return,
            BalancingPolicy::RoundRobin => (
                1.0 - 1.0 / f64::from(self.servers),
                "round-robin has no client affinity",
            ),
            BalancingPolicy::IpHash => (
                self.remapped_fraction(policy),
                "with n servers, only 1 / n of the addresses hash to the same server after one is removed",
            ),
            BalancingPolicy::ConsistentHash => (
                self.remapped_fraction(policy),
                "only the clients of the removed server are remapped",
            ),
        };

        let tolerance = Tolerance::for_proportion(moved, f64::from(self.clients));
        claims.add(CLIENTS_REMAPPED, name, (100.0 * moved, "%"), tolerance, rationale);
    }

    /// Adds the prediction for a crash of a load balancer.
    fn predict_balancer_crash(name: &'static str, config: &VariantConfig, claims: &mut Predictions) {
        let (served, rationale) = match config.balancers {
            1 => (0.0, "the load balancer is a single point of failure"),
            _ => (
                100.0,
                "clients that cannot connect fail over to the other load balancer",
            ),
        };
        claims.add(SERVED_BALANCER_DOWN, name, (served, "%"), Absolute(2.0), rationale);
    }

    /// Predicts whether the load balancers keep up with the surge, unless their load is too close to their capacity.
    fn predict_surge(&self, name: &'static str, config: &VariantConfig, claims: &mut Predictions) {
        let capacity = self.capacity_per_s(config);
        let each_per_s = self.surge_per_s / config.balancers as f64;
        if each_per_s <= 0.95 * capacity {
            let rationale = "each load balancer has enough CPU capacity for its part of the surge";
            claims.add(SERVED_IN_SURGE, name, (100.0, "%"), Absolute(2.0), rationale);
            return;
        }
        if each_per_s <= capacity {
            return;
        }

        // The queue grows by the excess load. It is saturated once the wait leaves no time for a response.
        let no_slowdown = 1.0;
        let max_wait_s = self.timeout_s - self.response_s(no_slowdown) - self.network_s();
        let max_queue_length = capacity * max_wait_s;
        let excess_per_s = each_per_s - capacity;
        let time_to_saturate_s = max_queue_length / excess_per_s;

        // Predict only if that happens, with a margin of 20 %, before the measurement window at the end of the surge.
        let is_saturated_before_window = 1.2 * time_to_saturate_s + WINDOW_S <= self.surge_s;
        if is_saturated_before_window {
            let rationale = "the time until the load balancer's queue is too long for a response to arrive in time, \
                plus the client timeout";
            let first_timeout = (time_to_saturate_s + self.timeout_s, "s");
            let tolerance = Absolute(0.15 * time_to_saturate_s);
            claims.add(FIRST_TIMEOUT, name, first_timeout, tolerance, rationale);

            let rationale =
                "abandoned requests stay in the load balancer's queue, so new requests time out behind them";
            claims.add(SERVED_IN_SURGE, name, (0.0, "%"), Absolute(2.0), rationale);
        }
    }
}

describe_model!(LoadBalancer, "load-balancer");

impl LessonModel for LoadBalancer {
    fn bounds(&self) -> Vec<ParameterBound> {
        let servers = f64::from(self.servers);
        let server_capacity = f64::from(self.workers) / self.work_s;
        let balancer_capacity = self.capacity_per_s(&variant_config("round-robin"));
        // Hashing may send one server 50 % more requests than another.
        let max_load_without_one_server = 0.7 * server_capacity * (servers - 1.0);
        let max_requests_per_s = (0.9 * balancer_capacity).min(max_load_without_one_server).min(500.0);
        let max_surge_per_s = (0.8 * server_capacity * servers).min(1000.0);

        let no_slowdown = 1.0;
        let response_s = self.response_s(no_slowdown);
        let min_timeout_s = response_s + 2.0 * self.network_s() + 0.1;
        let max_connect_s = self.timeout_s - response_s - 2.0 * self.network_s();

        vec![
            ("tick_ms", 1.0..=self.latency_ms as f64),
            ("requests_per_s", 10.0..=max_requests_per_s),
            ("timeout_s", min_timeout_s..=10.0),
            ("connect_s", self.network_s()..=max_connect_s),
            ("slow_s", 3.0 * self.timeout_s..=30.0),
            ("fails_in_s", 0.0..=self.work_s),
            ("failing_s", self.ejection_s() + self.timeout_s + 1.0..=30.0),
            ("down_s", self.timeout_s + 2.0..=30.0),
            ("surge_per_s", self.requests_per_s..=max_surge_per_s),
            ("surge_s", WINDOW_S + 1.0..=60.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("surge_at_s", self.surge_at_s()),
            ("surge_ends_s", self.surge_ends_s()),
            ("with_tls_s", self.pass_s + self.tls_s),
            ("slow_at_s", SLOW_AT_S),
            ("fails_at_s", self.fails_at_s()),
            ("leaves_at_s", self.leaves_at_s()),
            ("returns_at_s", self.leaves_at_s() + MAINTENANCE_S),
            ("crashes_at_s", self.crashes_at_s()),
            ("restarts_at_s", self.crashes_at_s() + self.down_s),
            ("window_s", WINDOW_S),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for LessonVariant { name, .. } in self.variants() {
            let config = &variant_config(name);
            self.predict_slow(name, config.policy, claims);
            self.predict_failing(name, config, claims);
            self.predict_remapped(name, config.policy, claims);
            Self::predict_balancer_crash(name, config, claims);
            self.predict_surge(name, config, claims);
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let normal = LoadPhase {
            per_s: self.requests_per_s,
            duration_s: self.surge_at_s(),
        };
        let surge = LoadPhase {
            per_s: self.surge_per_s,
            duration_s: self.surge_s,
        };
        paced_arrivals_with_surge(seed, normal, surge, self.clients)
    }

    fn faults(&self) -> Vec<Fault> {
        vec![timed_fault(
            self.crashes_at_s(),
            self.down_s,
            blackhole(balancer_name(0)),
        )]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let duration_s = self.surge_ends_s() + self.timeout_s + 1.0;
        let balancers = variant_config(setup.variant).balancers;

        Sim::deploy(self, setup, self.tick_ms, duration_s, self.latency_ms)
            .hosts(self.servers as usize, server_name, Sim::server)
            .hosts(balancers, balancer_name, |sim, host, _| sim.balancer(host))
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}
