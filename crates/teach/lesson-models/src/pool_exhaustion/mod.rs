//! The `pool-exhaustion` lesson: some database calls become slow, exhaust the connection pool, and make unrelated calls
//! fail.
//!
//! A pool of N connections serves two kinds of calls, fast and slow. By Little's law, calls that arrive lambda times
//! per second and hold a connection for W seconds keep lambda W connections busy. When one kind slows down, the two
//! kinds together need more than N connections. The pool then hands out N / (mean hold time) connections per second in
//! FIFO order, to slow and fast calls alike.

mod simulated_hosts;

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::simulation_helpers::{Period, paced_arrivals, workload_rng};
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use simulated_hosts::Sim;

const ONE_POOL: &str = "one-pool";
const BIGGER: &str = "bigger-pool";
const TIMEOUT: &str = "timeout";
const BULKHEAD: &str = "bulkhead";

const FAST: &str = "fast calls served in time";
const SLOW: &str = "slow calls served in time";
const WAIT: &str = "pool wait of fast calls";
const HOLD_TIME: &str = "hold time of slow calls";

/// The kinds of calls in the load. Audit records are the ones that become slow.
const PRICE_KIND: u32 = 0;
const AUDIT_KIND: u32 = 1;

/// The highest utilization at which a pool is predicted to serve all calls, which do not arrive exactly regularly.
const MAX_UTILIZATION: f64 = 0.9;
/// The time from the slowdown until the measurement window, in seconds.
const SETTLING_S: f64 = 6.0;
/// The least length of that window, in seconds.
const MIN_WINDOW_S: f64 = 10.0;

/// The lesson's parameters, documented with their symbols in `lessons/pool-exhaustion.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PoolExhaustion {
    calls_per_s: f64,
    connections: u32,
    bigger_connections: u32,
    slow_concurrency: u32,
    work_s: f64,
    slow_work_s: f64,
    slow_at_s: f64,
    wait_timeout_s: f64,
    timeout_s: f64,
    duration_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// The predicted state of the pool that the slow calls use.
struct SteadyState {
    /// The percentage of the slow calls that are served.
    served_percent: f64,
    /// The most by which a run may differ from that, in percentage points.
    tolerance_percent: f64,
    /// The mean time for which a slow call holds its connection.
    slow_hold_s: f64,
}

impl PoolExhaustion {
    /// Returns the arrival rate of each kind of call, per second.
    fn rate_per_kind(&self) -> f64 {
        self.calls_per_s / 2.0
    }

    fn tick_s(&self) -> f64 {
        self.tick_ms as f64 / 1000.0
    }

    /// Rounds a delay up to whole ticks, as the simulator does.
    fn in_ticks_s(&self, delay_s: f64) -> f64 {
        // A decimal fraction such as 0.1 may be slightly above its number of ticks.
        (delay_s / self.tick_s() - 1e-6).ceil() * self.tick_s()
    }

    fn round_trip_s(&self) -> f64 {
        2.0 * self.in_ticks_s(self.latency_ms as f64 / 1000.0)
    }

    /// Returns how long a call holds its connection if the database takes `work_s` seconds to execute it.
    fn hold_s(&self, work_s: f64) -> f64 {
        self.in_ticks_s(work_s) + self.round_trip_s()
    }

    fn measured_period(&self) -> Period {
        Period::new(self.slow_at_s + SETTLING_S, self.duration_s)
    }

    /// Returns the state of a pool of `connections` in the measurement window. For each slow call, fast calls hold one
    /// of its connections for `fast_hold_s`. Returns `None` if the load is so close to the capacity that the queue may
    /// still be growing.
    fn steady_state(&self, connections: u32, fast_hold_s: f64) -> Option<SteadyState> {
        let connections = f64::from(connections);
        let rate = self.rate_per_kind();
        let slow_hold_s = self.hold_s(self.slow_work_s);

        let pool_per_s = connections / (fast_hold_s + slow_hold_s);
        let database_per_s = f64::from(self.slow_concurrency) / self.in_ticks_s(self.slow_work_s);
        let capacity = pool_per_s.min(database_per_s);
        if rate <= MAX_UTILIZATION * capacity {
            return Some(SteadyState {
                served_percent: 100.0,
                tolerance_percent: 0.0,
                slow_hold_s,
            });
        }

        // Calls start to fail once the excess has filled the remaining connections, and then the queue.
        let executing = capacity * slow_hold_s;
        let room = connections - executing + rate * self.wait_timeout_s;
        if rate <= capacity || slow_hold_s + room / (rate - capacity) > SETTLING_S {
            return None;
        }

        // It is a matter of chance which kind of call is first in the queue when a connection is released. The slow
        // calls also end in batches, one of which the window may cut in half.
        let window_s = self.measured_period().duration_s();
        let served = capacity * window_s;
        let uncertain_calls = 4.0 * served.sqrt() + executing / 2.0;
        Some(SteadyState {
            served_percent: 100.0 * capacity / rate,
            tolerance_percent: 100.0 * uncertain_calls / (rate * window_s),
            // If the database is the bottleneck, slow calls hold their connections while they queue there.
            slow_hold_s: connections / capacity - fast_hold_s,
        })
    }

    /// Adds the predictions for a variant in which both kinds of call share a pool of `connections`.
    fn predict_shared_pool(&self, claims: &mut Predictions, variant: &'static str, connections: u32) {
        let fast_hold_s = self.hold_s(self.work_s);
        let Some(pool) = self.steady_state(connections, fast_hold_s) else {
            return;
        };

        // A very short call passes its connection to the slow call that arrived with it. An exhausted pool then does
        // not serve both kinds equally often.
        let arrivals_per_hold = self.rate_per_kind() * fast_hold_s;
        if pool.served_percent < 100.0 && arrivals_per_hold < 2.0 {
            return;
        }

        let served = (pool.served_percent, "%");
        let tolerance = Absolute(pool.tolerance_percent);
        let rationale = "throughput / offered rate, \
            where throughput is limited by the pool size or by the database's capacity for slow calls";
        claims.add(FAST, variant, served, tolerance, rationale);
        claims.add(SLOW, variant, served, tolerance, rationale);

        let rationale = "execution time plus a round trip, plus any queueing in the database";
        claims.add(HOLD_TIME, variant, (pool.slow_hold_s, "s"), Relative(0.15), rationale);

        if pool.served_percent + pool.tolerance_percent < 50.0 {
            let wait = (self.wait_timeout_s, "s");
            let rationale = "most calls give up, so the median wait is the pool's timeout";
            claims.add(WAIT, variant, wait, Absolute(2.0 * self.tick_s()), rationale);
        }
    }

    /// Adds the predictions for calls with a timeout, if it cuts off the slow calls soon enough to protect the pool.
    fn predict_timeout(&self, claims: &mut Predictions) {
        // A call that has timed out closes its connection, and the next one needs a round trip to replace it.
        let pair_hold_s = self.hold_s(self.work_s) + self.hold_s(self.timeout_s);
        let busy_connections = self.rate_per_kind() * pair_hold_s;

        let slow_calls_time_out = self.in_ticks_s(self.timeout_s) < self.slow_work_s;
        if slow_calls_time_out && busy_connections <= MAX_UTILIZATION * f64::from(self.connections) {
            let rationale = "the timeout frees connections soon enough that the pool is never exhausted";
            claims.add(FAST, TIMEOUT, (100.0, "%"), Absolute(0.0), rationale);
            claims.add(SLOW, TIMEOUT, (0.0, "%"), Absolute(0.0), "every slow call times out");
        }
    }

    /// Adds the predictions for a separate pool for each kind of call.
    fn predict_bulkhead(&self, claims: &mut Predictions) {
        let rationale = "half of the pool is enough for the fast calls, and no slow call can use it";
        claims.add(FAST, BULKHEAD, (100.0, "%"), Absolute(0.0), rationale);

        if let Some(pool) = self.steady_state(self.connections / 2, 0.0) {
            let served = (pool.served_percent, "%");
            let rationale = "(pool size / 2) / (hold time x arrival rate), unless the database's capacity is lower";
            claims.add(SLOW, BULKHEAD, served, Absolute(pool.tolerance_percent), rationale);
        }
    }
}

describe_model!(PoolExhaustion, "pool-exhaustion");

impl LessonModel for PoolExhaustion {
    fn bounds(&self) -> Vec<ParameterBound> {
        let fast_hold_s = self.hold_s(self.work_s);
        let max_rate_per_kind = MAX_UTILIZATION * f64::from(self.connections / 2) / fast_hold_s;
        let min_duration_s = self.slow_at_s + SETTLING_S + MIN_WINDOW_S;

        vec![
            ("tick_ms", 1.0..=self.latency_ms as f64),
            ("calls_per_s", 20.0..=(2.0 * max_rate_per_kind).min(500.0)),
            ("bigger_connections", f64::from(self.connections)..=400.0),
            ("slow_concurrency", f64::from(self.bigger_connections) / 4.0..=1000.0),
            ("timeout_s", fast_hold_s + self.tick_s()..=5.0),
            ("duration_s", min_duration_s..=40.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        let Period { from_s, until_s } = self.measured_period();
        vec![("from_s", from_s), ("until_s", until_s)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_shared_pool(claims, ONE_POOL, self.connections);
        self.predict_shared_pool(claims, BIGGER, self.bigger_connections);
        self.predict_timeout(claims);
        self.predict_bulkhead(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        // The kinds must not strictly alternate. The constant hold times would then favour one of them.
        let mut stream = workload_rng(seed);
        let prices = paced_arrivals(&mut stream, self.rate_per_kind(), self.duration_s, PRICE_KIND);
        let audits = paced_arrivals(&mut stream, self.rate_per_kind(), self.duration_s, AUDIT_KIND);

        let mut load = [prices, audits].concat();
        load.sort_by_key(|arrival| (arrival.at, arrival.kind));
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        // The last call may wait for a connection, and then for the calls on all other connections.
        let batches = self.bigger_connections.div_ceil(self.slow_concurrency);
        let max_call_s = self.wait_timeout_s + f64::from(batches) * self.slow_work_s + self.work_s;
        let duration_s = (self.duration_s + max_call_s).ceil() + 1.0;

        Sim::deploy(self, setup, self.tick_ms, duration_s, self.latency_ms)
            .host("database", Sim::database)
            .host("service", Sim::service)
            .run(Sim::measure, Sim::evidence)
    }
}
