//! The `central-or-peer` lesson: a central load balancer compared with client-side load balancing.
//!
//! A central balancer is a single point of failure and a bottleneck. If the request rate R exceeds the balancer's
//! capacity C, its queue grows by R - C requests per second. If a request can wait for W seconds and still be served,
//! none is served after C W / (R - C) seconds.
//!
//! Client-side balancing avoids both problems, but each client must detect a crashed server through its own timeout,
//! which delays one request per client. A balancer detects the crash once for all clients. Until its health checks
//! fail, it keeps sending the crashed server an equal fraction of the requests.

mod simulated_hosts;

use crate::components::{balancer_name, server_name};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{Period, arrival_from_secs, blackhole, paced_arrivals, timed_fault, workload_rng};
use schism_faults::schedule::Fault;
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use simulated_hosts::Sim;

const ONE_BALANCER: &str = "balancer";
const TWO_BALANCERS: &str = "two-balancers";
const CLIENT_SIDE: &str = "client-side";

const RESPONSE_TIME: &str = "response time without faults";
const DELAYED: &str = "delayed by the crashed server";
const SERVED_SERVER_DOWN: &str = "served in time, one server down";
const SERVED_BALANCER_DOWN: &str = "served in time, one balancer down";
const SERVED_IN_SURGE: &str = "served at the end of the surge";

const TICK_MS: u64 = 5;
/// The one-way delay between any two hosts.
const LATENCY_MS: u64 = 10;
/// The network time of one hop, in seconds: a round trip to connect, and one for the request.
const HOP_S: f64 = 4.0 * LATENCY_MS as f64 / 1000.0;

/// The maximum number of attempts per request.
const MAX_ATTEMPTS: u32 = 2;
/// The highest utilization at which a load balancer is predicted to keep up.
const MAX_UTILIZATION: f64 = 0.9;

/// The fault-free period that is used as a baseline.
const BASELINE_WINDOW: Period = Period::new(0.0, 2.0);
/// The time at which the first server crashes, in seconds.
const SERVER_CRASH_AT_S: f64 = 3.0;
/// The length of the surge, and of the measurement window at its end, in seconds.
const SURGE_S: f64 = 8.0;
const SURGE_WINDOW_S: f64 = 3.0;

/// The lesson's parameters, documented with their symbols in `lessons/central-or-peer.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CentralOrPeer {
    clients: u32,
    requests_per_s: f64,
    servers: u32,
    served_per_s: f64,
    balanced_per_s: f64,
    check_interval_s: f64,
    failed_checks: u32,
    timeout_s: f64,
    down_s: f64,
    surge_per_s: f64,
}

impl CentralOrPeer {
    /// Returns the response time of a request that goes straight to an idle server.
    fn direct_response_s(&self) -> f64 {
        HOP_S + 1.0 / self.served_per_s
    }

    /// Returns the response time of a request that passes through an idle load balancer.
    fn forwarded_response_s(&self) -> f64 {
        HOP_S + 1.0 / self.balanced_per_s + self.direct_response_s()
    }

    /// Returns the maximum duration of a request, including all attempts.
    fn total_timeout_s(&self) -> f64 {
        f64::from(MAX_ATTEMPTS) * self.timeout_s
    }

    /// Returns the time from a crash until the next incident. A client avoids a machine for the length of an outage,
    /// and may time out on it just before it restarts.
    fn incident_s(&self) -> f64 {
        (2.0 * self.down_s + self.timeout_s).ceil()
    }

    fn balancer_crash_at_s(&self) -> f64 {
        SERVER_CRASH_AT_S + self.incident_s()
    }

    fn surge(&self) -> Period {
        Period::starting_at(self.balancer_crash_at_s() + self.incident_s(), SURGE_S)
    }

    /// Returns the measurement window for an outage that starts at `at_s`. The window covers only requests that finish
    /// all their attempts before the machine restarts.
    fn outage_window(&self, at_s: f64) -> Period {
        Period::starting_at(at_s, self.down_s - self.total_timeout_s())
    }

    fn predict_response_times(&self, claims: &mut Predictions) {
        // Each of the two processing times is rounded up to a tick, and irregular arrivals add a little queueing.
        let tolerance = Absolute(2.0 * TICK_MS as f64 + 250.0 / self.balanced_per_s + 250.0 / self.served_per_s);

        let forwarded = (1000.0 * self.forwarded_response_s(), "ms");
        let rationale = "two round trips and the processing, at the load balancer and again at the server";
        claims.add(RESPONSE_TIME, ONE_BALANCER, forwarded, tolerance, rationale);

        let direct = (1000.0 * self.direct_response_s(), "ms");
        let rationale = "two round trips and the processing at the server";
        claims.add(RESPONSE_TIME, CLIENT_SIDE, direct, tolerance, rationale);
    }

    /// Predicts the effect of a crashed server behind a load balancer, unless retries may reach that server too.
    fn predict_server_crash_behind_balancer(&self, claims: &mut Predictions) {
        // The crash occurs at a random point of the check interval, and each failed check takes a full interval.
        let half_interval_s = self.check_interval_s / 2.0;
        let detection_s = f64::from(self.failed_checks) * self.check_interval_s + half_interval_s;
        if detection_s + half_interval_s + self.forwarded_response_s() > self.timeout_s {
            return;
        }

        // The requests that are in flight to the server when it crashes are delayed too.
        let per_server = self.requests_per_s / f64::from(self.servers);
        let delayed = (per_server * (detection_s + self.direct_response_s() / 2.0), "requests");
        let tolerance = Absolute(per_server * (half_interval_s + self.direct_response_s() / 2.0) + 1.5);
        let rationale = "the crashed server gets its share of the requests until its health checks fail";
        claims.add(DELAYED, ONE_BALANCER, delayed, tolerance, rationale);

        let rationale = "the server is ejected before the first client retries";
        claims.add(SERVED_SERVER_DOWN, ONE_BALANCER, (100.0, "%"), Absolute(0.0), rationale);
    }

    /// Predicts the effect of a crashed server if each client has to discover the crash itself.
    fn predict_server_crash_without_balancer(&self, claims: &mut Predictions) {
        let rationale = "the retry goes to another server";
        claims.add(SERVED_SERVER_DOWN, CLIENT_SIDE, (100.0, "%"), Absolute(0.0), rationale);

        // Each client must pick the crashed server during the outage, but not a second time before its first timeout.
        let round_s = f64::from(self.servers) * f64::from(self.clients) / self.requests_per_s;
        let jitter_s = 1.0 / self.requests_per_s + HOP_S;
        if (self.timeout_s + jitter_s..self.down_s - self.timeout_s - jitter_s).contains(&round_s) {
            let delayed = (f64::from(self.clients), "requests");
            let rationale = "each client times out on the crashed server once, and then avoids it";
            claims.add(DELAYED, CLIENT_SIDE, delayed, Absolute(0.0), rationale);
        }
    }

    fn predict_balancer_crash(claims: &mut Predictions) {
        for (variant, served, rationale) in [
            (ONE_BALANCER, 0.0, "all requests pass through the load balancer"),
            (TWO_BALANCERS, 100.0, "the retry goes to the other load balancer"),
            (CLIENT_SIDE, 100.0, "no request passes through a load balancer"),
        ] {
            claims.add(SERVED_BALANCER_DOWN, variant, (served, "%"), Absolute(0.0), rationale);
        }
    }

    /// Predicts the end of the surge, except for a load balancer whose load is too close to its capacity.
    fn predict_surge(&self, claims: &mut Predictions) {
        let mut predict = |variant, served: f64, rationale: &str| {
            claims.add(SERVED_IN_SURGE, variant, (served, "%"), Absolute(0.0), rationale);
        };

        // This is the wait at the start of the window. One request less than the mean may have arrived by then.
        let backlog = (self.surge_per_s - self.balanced_per_s) * (SURGE_S - SURGE_WINDOW_S) - 1.0;
        let wait_s = backlog / self.balanced_per_s;
        if wait_s + self.forwarded_response_s() > self.timeout_s {
            let rationale = "the surge exceeds the load balancer's capacity, so requests time out in its queue";
            predict(ONE_BALANCER, 0.0, rationale);
        }

        for (variant, balancers) in [(ONE_BALANCER, 1.0), (TWO_BALANCERS, 2.0)] {
            if self.surge_per_s <= MAX_UTILIZATION * balancers * self.balanced_per_s {
                predict(variant, 100.0, "each load balancer's load is below its capacity");
            }
        }
        predict(CLIENT_SIDE, 100.0, "the surge is below the servers' total capacity");
    }
}

describe_model!(CentralOrPeer, "central-or-peer");

impl LessonModel for CentralOrPeer {
    fn bounds(&self) -> Vec<ParameterBound> {
        // During an outage, up to half of the requests are retried, and one machine is missing.
        let remaining_per_s = f64::from(self.servers - 1) * self.served_per_s;
        let max_requests_per_s = self.balanced_per_s.min(remaining_per_s) / 1.5;
        let max_surge_per_s = 0.75 * f64::from(self.servers) * self.served_per_s;

        vec![
            ("requests_per_s", 10.0..=max_requests_per_s),
            ("surge_per_s", self.requests_per_s..=max_surge_per_s),
            ("down_s", self.total_timeout_s() + 2.0..=10.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("response_s", self.forwarded_response_s()),
            ("server_crash_at_s", SERVER_CRASH_AT_S),
            ("balancer_crash_at_s", self.balancer_crash_at_s()),
            ("surge_at_s", self.surge().from_s),
            ("surge_ends_s", self.surge().until_s),
            ("surge_s", SURGE_S),
            ("window_s", SURGE_WINDOW_S),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_response_times(claims);
        self.predict_server_crash_behind_balancer(claims);
        self.predict_server_crash_without_balancer(claims);
        Self::predict_balancer_crash(claims);
        self.predict_surge(claims);
    }

    /// The kind of a request is its client. The clients take turns.
    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let stream = &mut workload_rng(seed);
        let surge_at_s = self.surge().from_s;

        let mut load = paced_arrivals(stream, self.requests_per_s, surge_at_s, 0);
        for mut arrival in paced_arrivals(stream, self.surge_per_s, SURGE_S, 0) {
            arrival.at += arrival_from_secs(surge_at_s).since_start();
            load.push(arrival);
        }

        for (arrival, client) in load.iter_mut().zip((0..self.clients).cycle()) {
            arrival.kind = client;
        }
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let crash = |at_s, name: String| timed_fault(at_s, self.down_s, blackhole(name));
        vec![
            crash(SERVER_CRASH_AT_S, server_name(0)),
            crash(self.balancer_crash_at_s(), balancer_name(0)),
        ]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let duration_s = self.surge().until_s + self.total_timeout_s() + 1.0;
        Sim::deploy(self, setup, TICK_MS, duration_s, LATENCY_MS)
            .hosts(self.servers as usize, server_name, |sim, host, _| sim.server(host))
            // Deploy the balancers in every variant, so that the fault schedule is the same.
            .hosts(2, balancer_name, |sim, host, _| sim.balancer(host))
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}
