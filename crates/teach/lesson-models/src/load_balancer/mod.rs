//! The `load-balancer` lesson: how round-robin and least connections handle a slow server, and then one that fails
//! every request at once.
//!
//! The least-connections policy equalizes the number of requests in flight, so a server's request rate is inversely
//! proportional to its response time. If one of n servers takes f times as long, it gets 1 / (1 + f (n - 1)) of the
//! requests. That relieves a slow server, but a server that fails immediately gets most requests.

mod simulated_hosts;

use crate::components::{balancer_name, server_name};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{Period, paced_arrivals, workload_rng};
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use simulated_hosts::Sim;

const ROUND_ROBIN: &str = "round-robin";
const LEAST_CONNECTIONS: &str = "least-connections";
const DEEP_CHECKS: &str = "deep-checks";

const SERVED_WHILE_SLOW: &str = "served in time, one server slow";
const ERROR_RATE: &str = "lasting error rate";

/// The indexes of the slow server and of the failing server.
const SLOW_SERVER: usize = 0;
const FAILING_SERVER: usize = 1;

const TICK_MS: u64 = 2;
/// The one-way delay between any two hosts.
const LATENCY_MS: u64 = 10;
/// The network time of one hop, in seconds: a round trip to connect, and one for the request.
const HOP_S: f64 = 4.0 * LATENCY_MS as f64 / 1000.0;

/// The time at which the first server becomes slow, in seconds.
const SLOW_AT_S: f64 = 3.0;
/// The time from the slowdown until its measurement window, in seconds.
const SETTLING_S: f64 = 3.0;
/// The length of each measurement window, in seconds.
const WINDOW_S: f64 = 4.0;

/// The lesson's parameters, documented with their symbols in `lessons/load-balancer.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadBalancer {
    requests_per_s: f64,
    servers: u32,
    workers: u32,
    work_s: f64,
    slow_factor: f64,
    fails_in_s: f64,
    check_interval_s: f64,
    failed_checks: u32,
    timeout_s: f64,
}

impl LoadBalancer {
    fn slow_work_s(&self) -> f64 {
        self.slow_factor * self.work_s
    }

    /// Returns the number of servers that have no fault.
    fn other_servers(&self) -> f64 {
        f64::from(self.servers - 1)
    }

    /// Returns the request rate of each server under round-robin.
    fn equal_share_per_s(&self) -> f64 {
        self.requests_per_s / f64::from(self.servers)
    }

    /// Returns the capacity of a server that takes `work_s` per request, in requests per second.
    fn capacity_per_s(&self, work_s: f64) -> f64 {
        f64::from(self.workers) / work_s
    }

    /// Returns the measurement window while a server is slow.
    fn slow_window(&self) -> Period {
        Period::starting_at(SLOW_AT_S + SETTLING_S, WINDOW_S)
    }

    /// Returns the slowdown, which lasts until the requests of its measurement window have ended.
    fn slowdown(&self) -> Period {
        Period::new(SLOW_AT_S, self.slow_window().until_s + self.timeout_s)
    }

    /// Returns the time at which the second server starts to fail. By then, the slow server has emptied its queue.
    fn fails_at_s(&self) -> f64 {
        let excess_per_s = (self.equal_share_per_s() - self.capacity_per_s(self.slow_work_s())).max(0.0);
        let backlog = excess_per_s * self.slowdown().duration_s();
        let spare_per_s = self.capacity_per_s(self.work_s) - self.equal_share_per_s();

        let drained_s = self.slowdown().until_s + self.slow_work_s() + backlog / spare_per_s;
        (drained_s + self.timeout_s).ceil()
    }

    /// Returns the most time that deep health checks need to eject the failing server.
    fn ejection_s(&self) -> f64 {
        // A check times out after one interval.
        let last_check_s = (self.fails_in_s + HOP_S).min(self.check_interval_s);
        f64::from(self.failed_checks) * self.check_interval_s + last_check_s
    }

    /// Returns the measurement window while a server is failing. It starts once the health checks have had their
    /// effect, and the requests from before the failure have ended.
    fn failing_window(&self) -> Period {
        let settling_s = self.ejection_s().max(self.work_s + HOP_S);
        Period::starting_at(self.fails_at_s() + settling_s, WINDOW_S)
    }

    /// Returns the longest wait in the slow server's queue after which a response still arrives in time.
    fn max_slow_wait_s(&self) -> f64 {
        self.timeout_s - self.slow_work_s() - 2.0 * HOP_S
    }

    /// Returns the percentage of a measurement window that `requests` requests make up.
    fn percent_of_window(&self, requests: f64) -> f64 {
        100.0 * requests / (self.requests_per_s * WINDOW_S)
    }

    /// Predicts the effect of the slow server under round-robin, unless its load is too close to its capacity.
    fn predict_slow_round_robin(&self, claims: &mut Predictions) {
        let load = self.equal_share_per_s() / self.capacity_per_s(self.slow_work_s());

        // The workers finish in batches, so the queue forms only once the first batch has started.
        let queueing_s = SETTLING_S - self.slow_work_s() / load;
        let wait_s = (load - 1.0) * queueing_s;

        if load <= 0.9 {
            let rationale = "the server is slow, but keeps up";
            claims.add(SERVED_WHILE_SLOW, ROUND_ROBIN, (100.0, "%"), Absolute(0.0), rationale);
        } else if load > 1.0 && wait_s > self.max_slow_wait_s() + 1.0 / self.equal_share_per_s() {
            let served = (100.0 - 100.0 / f64::from(self.servers), "%");
            let tolerance = Absolute(self.percent_of_window(1.5));
            let rationale = "the slow server gets more requests than it can handle, so all of them time out";
            claims.add(SERVED_WHILE_SLOW, ROUND_ROBIN, served, tolerance, rationale);
        }
    }

    /// Predicts the effect of the slow server under least connections, unless requests may have to queue.
    fn predict_slow_least_connections(&self, claims: &mut Predictions) {
        // Even if the other servers took every request, least connections would keep the slow one at their level.
        let max_in_flight = self.requests_per_s * (self.work_s + HOP_S) / self.other_servers();
        if max_in_flight + 1.0 > f64::from(self.workers) {
            return;
        }

        let rationale = "no server gets more requests in flight than it has workers";
        for variant in [LEAST_CONNECTIONS, DEEP_CHECKS] {
            claims.add(SERVED_WHILE_SLOW, variant, (100.0, "%"), Absolute(0.0), rationale);
        }
    }

    /// Adds the predictions for a server that fails every request.
    fn predict_failing(&self, claims: &mut Predictions) {
        let errors = (100.0 / f64::from(self.servers), "%");
        let tolerance = Absolute(self.percent_of_window(1.5));
        claims.add(ERROR_RATE, ROUND_ROBIN, errors, tolerance, "1 / number of servers");

        self.predict_failing_least_connections(claims);

        let rationale = "the server fails its health checks and is ejected";
        claims.add(ERROR_RATE, DEEP_CHECKS, (0.0, "%"), Absolute(0.0), rationale);
    }

    /// Predicts the share of the requests that least connections sends to the failing server.
    fn predict_failing_least_connections(&self, claims: &mut Predictions) {
        let response_s = self.work_s + HOP_S;
        let slowdown = (self.fails_in_s + HOP_S) / response_s;
        let ideal_percent = 100.0 / (1.0 + slowdown * self.other_servers());

        // The other servers fill up to the failing server's peaks, so each has up to one request more in flight than
        // its mean. The difference vanishes if an error takes as long as a response.
        let extra_requests = 1.0 - slowdown;
        let percent_per_extra_request = ideal_percent * self.other_servers() / (response_s * self.requests_per_s);
        let errors = (ideal_percent - extra_requests * percent_per_extra_request, "%");

        let tolerance = Absolute(0.5 * percent_per_extra_request + self.percent_of_window(3.0));
        let rationale = "each server's request rate is its number of requests in flight / its response time, \
            and the other servers have up to one more in flight";
        claims.add(ERROR_RATE, LEAST_CONNECTIONS, errors, tolerance, rationale);
    }
}

describe_model!(LoadBalancer, "load-balancer");

impl LessonModel for LoadBalancer {
    fn bounds(&self) -> Vec<ParameterBound> {
        let min_requests_per_s = 2.0 * f64::from(self.servers) / (self.work_s + HOP_S);
        let max_requests_per_s = 0.8 * self.capacity_per_s(self.work_s) * self.other_servers();
        // The last term leaves time to wait for a worker, because requests do not arrive exactly regularly.
        let min_timeout_s = self.slow_work_s() + 2.0 * HOP_S + 0.2;

        vec![
            ("requests_per_s", min_requests_per_s..=max_requests_per_s.min(200.0)),
            ("timeout_s", min_timeout_s..=10.0),
            ("fails_in_s", 0.0..=self.work_s),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("hop_ms", 1000.0 * HOP_S),
            ("slow_at_s", SLOW_AT_S),
            ("slow_until_s", self.slowdown().until_s),
            ("fails_at_s", self.fails_at_s()),
            ("ejection_s", self.ejection_s()),
            ("from_s", self.failing_window().from_s),
            ("until_s", self.failing_window().until_s),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_slow_round_robin(claims);
        self.predict_slow_least_connections(claims);
        self.predict_failing(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let until_s = self.failing_window().until_s + 1.0;
        paced_arrivals(&mut workload_rng(seed), self.requests_per_s, until_s, 0)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let duration_s = self.failing_window().until_s + 1.0 + self.timeout_s;
        Sim::deploy(self, setup, TICK_MS, duration_s, LATENCY_MS)
            .hosts(self.servers as usize, server_name, Sim::server)
            .host(&balancer_name(0), Sim::balancer)
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}
