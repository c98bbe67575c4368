//! The `pool-exhaustion` lesson: some database calls become slow, exhaust the connection pool, and make unrelated calls
//! fail.
//!
//! A pool of N connections serves two kinds of calls, fast and slow. By Little's law, calls that arrive lambda times
//! per second and hold a connection for W seconds keep lambda W connections busy. When one kind slows down, the two
//! kinds together need more than N connections. The pool then hands out N / (mean hold time) connections per second in
//! FIFO order, to slow and fast calls alike.

use crate::components;
use crate::evidence_tables::{EvidenceTable, percentile, secs_or_nan};
use crate::http::{HttpConnection, HttpResponse, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{self, Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{Period, paced_arrivals, time_from_secs, with_timeout, workload_rng};
use deadpool::Runtime;
use deadpool::managed::{self, Metrics, Object, Pool, RecycleError, RecycleResult};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

const ONE_POOL: &str = "one-pool";
const BIGGER: &str = "bigger-pool";
const TIMEOUT: &str = "timeout";
const BULKHEAD: &str = "bulkhead";

const EXHAUSTED_AFTER: &str = "pool exhausted after";
const FAST: &str = "fast calls served in time";
const SLOW: &str = "slow calls served in time";
const WAIT: &str = "pool wait of fast calls";
const HOLD_TIME: &str = "hold time of slow calls";

/// The kinds of calls in the load.
const FAST_KIND: u32 = 0;
const SLOW_KIND: u32 = 1;

/// The tolerance for times, and for the share of calls that an exhausted pool serves.
const TOLERANCE: Tolerance = Relative(0.15);

/// The predicted steady state of a pool that both kinds of call share.
struct SharedPool {
    /// The throughput of each kind of call.
    served_per_s: f64,
    /// The time for which a slow call holds its connection.
    slow_hold_s: f64,
}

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

impl PoolExhaustion {
    /// Returns the arrival rate of each kind of call, per second.
    fn rate_per_kind(&self) -> f64 {
        self.calls_per_s / 2.0
    }

    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    /// Returns how long a call holds its connection if the database takes `work_s` seconds to execute it.
    fn hold_s(&self, work_s: f64) -> f64 {
        work_s + self.round_trip_s()
    }

    fn shared_pool(&self, connections: u32) -> SharedPool {
        let fast_s = self.hold_s(self.work_s);
        let slow_s = self.hold_s(self.slow_work_s);
        let max_slow_rate = f64::from(self.slow_concurrency) / self.slow_work_s;
        let throughput = (f64::from(connections) / (fast_s + slow_s)).min(self.rate_per_kind());

        if throughput <= max_slow_rate {
            SharedPool {
                served_per_s: throughput,
                slow_hold_s: slow_s,
            }
        } else {
            // The database is the bottleneck, so slow calls hold their connections while they queue there.
            SharedPool {
                served_per_s: max_slow_rate,
                slow_hold_s: f64::from(connections) / max_slow_rate - fast_s,
            }
        }
    }

    /// Returns the measurement window, in which the pool is in its steady state and every call completes before the run
    /// ends.
    fn measured_period(&self) -> Period {
        Period::new(
            self.slow_at_s + 6.0 + self.wait_timeout_s,
            self.duration_s - 4.0 - self.wait_timeout_s,
        )
    }

    /// Converts the throughput of one kind of call to the percentage that is served.
    fn percent_served(&self, served_per_s: f64) -> f64 {
        100.0 * served_per_s / self.rate_per_kind()
    }

    /// Returns the tolerance for that percentage, which is tighter if all calls are served.
    fn served_tolerance(&self, served_per_s: f64) -> Tolerance {
        if served_per_s < self.rate_per_kind() {
            TOLERANCE
        } else {
            Absolute(2.0)
        }
    }

    /// Adds the predictions for a variant in which both kinds of call share a pool of `connections`.
    fn predict_shared_pool(&self, claims: &mut Predictions, variant: &'static str, connections: u32) {
        let pool = self.shared_pool(connections);

        let percent_served = (self.percent_served(pool.served_per_s), "%");
        let tolerance = self.served_tolerance(pool.served_per_s);
        let rationale = "throughput / offered rate, \
            where throughput is limited by the pool size or by the database's capacity for slow calls";
        claims.add(FAST, variant, percent_served, tolerance, rationale);
        claims.add(SLOW, variant, percent_served, tolerance, rationale);

        claims.add(
            HOLD_TIME,
            variant,
            (pool.slow_hold_s, "s"),
            TOLERANCE,
            "execution time plus a round trip, plus any queueing in the database",
        );
    }

    /// Predicts when the default pool is exhausted, if ever, and how long calls then wait.
    fn predict_exhaustion(&self, claims: &mut Predictions) {
        let rate_per_kind = self.rate_per_kind();
        if self.shared_pool(self.connections).served_per_s >= rate_per_kind {
            return;
        }

        let used_by_fast_calls = rate_per_kind * self.hold_s(self.work_s);
        let exhausted_after_s = (f64::from(self.connections) - used_by_fast_calls) / rate_per_kind;
        claims.add(
            EXHAUSTED_AFTER,
            ONE_POOL,
            (exhausted_after_s, "s"),
            TOLERANCE,
            "connections not used by fast calls / arrival rate of slow calls",
        );
        claims.add(
            WAIT,
            ONE_POOL,
            (self.wait_timeout_s, "s"),
            TOLERANCE,
            "calls wait in FIFO order, so the wait grows until it reaches the pool's timeout",
        );
    }

    /// Adds the predictions for calls with a timeout, unless they time out and still exhaust the pool.
    fn predict_timeout(&self, claims: &mut Predictions) {
        if self.timeout_s >= self.slow_work_s {
            let served = self.percent_served(self.shared_pool(self.connections).served_per_s);
            claims.add(
                FAST,
                TIMEOUT,
                (served, "%"),
                TOLERANCE,
                "slow calls finish before the timeout, so it has no effect",
            );
            return;
        }

        let fast_s = self.hold_s(self.work_s);
        let busy_connections = self.rate_per_kind() * (fast_s + self.timeout_s + self.round_trip_s());
        if busy_connections < f64::from(self.connections) {
            let rationale = "the timeout frees connections soon enough that the pool is never exhausted";
            claims.add(FAST, TIMEOUT, (100.0, "%"), Absolute(2.0), rationale);
            claims.add(SLOW, TIMEOUT, (0.0, "%"), Absolute(2.0), "every slow call times out");
        }
    }

    /// Adds the predictions for a separate pool for each kind of call.
    fn predict_bulkhead(&self, claims: &mut Predictions) {
        let half = f64::from(self.connections / 2);
        let rationale = "each kind of call gets half the pool: (pool size / 2) / (hold time x arrival rate)";

        for (claim, work_s) in [(FAST, self.work_s), (SLOW, self.slow_work_s)] {
            let served_per_s = (half / self.hold_s(work_s)).min(self.rate_per_kind());
            let served = (self.percent_served(served_per_s), "%");
            let tolerance = self.served_tolerance(served_per_s);
            claims.add(claim, BULKHEAD, served, tolerance, rationale);
        }
    }
}

/// The lesson's simulation state. The log samples the pool that slow calls use, at each tick.
type Sim = components::LessonSim<PoolExhaustion, Vec<PoolSample>, CallDetail>;

#[derive(Clone, Copy, Default)]
struct PoolSample {
    at: ScenarioTime,
    /// The number of connections in use.
    in_use: usize,
    /// The number of waiting callers.
    waiting: usize,
}

#[derive(Clone, Copy, Default)]
struct CallDetail {
    /// The time at which the call acquired a connection.
    acquired: Option<ScenarioTime>,
}

describe_model!(PoolExhaustion, "pool-exhaustion");

impl LessonModel for PoolExhaustion {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![
            // Before the slowdown, the pool and each half of it must suffice.
            (
                "calls_per_s",
                10.0..=(0.9 * f64::from(self.connections) / self.hold_s(self.work_s)).min(2000.0),
            ),
            // A call of the bigger pool must end before the run does.
            (
                "slow_concurrency",
                (self.slow_work_s * f64::from(self.bigger_connections) / 4.0)..=10_000.0,
            ),
            ("duration_s", self.slow_at_s + 12.0 + 2.0 * self.wait_timeout_s..=300.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        let Period { from_s, until_s } = self.measured_period();
        vec![("from_s", from_s), ("until_s", until_s)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_shared_pool(claims, ONE_POOL, self.connections);
        self.predict_shared_pool(claims, BIGGER, self.bigger_connections);
        self.predict_exhaustion(claims);
        self.predict_timeout(claims);
        self.predict_bulkhead(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let fast = paced_arrivals(&mut stream, self.rate_per_kind(), self.duration_s, FAST_KIND);
        let slow = paced_arrivals(&mut stream, self.rate_per_kind(), self.duration_s, SLOW_KIND);

        let mut load = [fast, slow].concat();
        load.sort_by_key(|arrival| (arrival.at, arrival.kind));
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, self.tick_ms, self.duration_s, self.latency_ms)
            .host("database", Sim::database)
            .host("service", Sim::service)
            .run(Sim::measure, Sim::evidence)
    }
}

/// A deadpool manager for database connections.
#[derive(Debug)]
struct ConnectionManager(Host);

impl managed::Manager for ConnectionManager {
    type Type = HttpConnection;
    type Error = io::Error;

    async fn create(&self) -> io::Result<HttpConnection> {
        HttpConnection::open(&self.0, "database").await
    }

    async fn recycle(&self, connection: &mut HttpConnection, _: &Metrics) -> RecycleResult<io::Error> {
        if connection.is_open() {
            Ok(())
        } else {
            Err(RecycleError::message("the connection was closed"))
        }
    }
}

impl Sim {
    /// Runs the database, which executes any number of fast calls and `slow_concurrency` slow calls concurrently.
    async fn database(self: Rc<Self>, host: Host) {
        let slots = Semaphore::new(self.params.slow_concurrency as usize);
        serve(host, async move |host, path| {
            let is_slow = path == "/slow" && host.scenario_time() >= time_from_secs(self.params.slow_at_s);
            if !is_slow {
                request_tracing::begin_span(host, SpanKind::Processing, "database processing");
                host.sleep(Duration::from_secs_f64(self.params.work_s)).await;
                return HttpResponse::ok();
            }

            request_tracing::begin_span(
                host,
                SpanKind::Queueing,
                "waits behind other slow calls in the database",
            );
            // The semaphore is never closed.
            let _slot = slots.acquire().await.ok();

            request_tracing::begin_span(host, SpanKind::Processing, "database processing");
            host.sleep(Duration::from_secs_f64(self.params.slow_work_s)).await;
            HttpResponse::ok()
        })
        .await;
    }

    /// Creates a pool of at most `connections` connections to the database.
    fn new_pool(&self, host: &Host, connections: u32) -> Pool<ConnectionManager> {
        let wait_timeout = Duration::from_secs_f64(self.params.wait_timeout_s);
        Pool::builder(ConnectionManager(host.clone()))
            .max_size(connections as usize)
            .runtime(Runtime::Tokio1)
            .wait_timeout(Some(wait_timeout))
            .build()
            .expect("the pool has a runtime")
    }

    /// Runs the service that owns the pool.
    async fn service(self: Rc<Self>, host: Host) {
        let pool_size = match self.variant {
            BULKHEAD => self.params.connections / 2,
            BIGGER => self.params.bigger_connections,
            _ => self.params.connections,
        };
        let fast_pool = self.new_pool(&host, pool_size);
        let slow_pool = match self.variant {
            BULKHEAD => self.new_pool(&host, pool_size),
            // A clone shares the connections of the original.
            _ => fast_pool.clone(),
        };
        host.spawn(self.clone().sample_pool(host.clone(), slow_pool.clone()));

        let pools_by_kind = [fast_pool, slow_pool];
        self.offer(host, async move |sim, host, number| {
            sim.call(host, &pools_by_kind, number).await
        })
        .await;
    }

    /// Samples the pool's status at every tick.
    async fn sample_pool(self: Rc<Self>, host: Host, pool: Pool<ConnectionManager>) {
        loop {
            let status = pool.status();
            self.log().push(PoolSample {
                at: host.scenario_time(),
                in_use: status.size - status.available,
                waiting: status.waiting,
            });
            host.sleep(Duration::from_millis(self.params.tick_ms)).await;
        }
    }

    /// Makes the database call with index `number` on a pooled connection. Returns whether it was served.
    async fn call(&self, host: &Host, pools: &[Pool<ConnectionManager>], number: usize) -> bool {
        let kind = self.load[number].kind;
        request_tracing::begin_span(host, SpanKind::Queueing, "waits for a pooled connection");
        let Ok(mut connection) = pools[kind as usize].get().await else {
            return false;
        };
        request_tracing::begin_span(host, SpanKind::Idle, "connection acquired");
        self.detail(number).acquired = Some(host.scenario_time());

        let timeout = if self.variant == TIMEOUT {
            Duration::from_secs_f64(self.params.timeout_s)
        } else {
            // Longer than any run.
            Duration::from_secs(u16::MAX.into())
        };
        let path = if kind == SLOW_KIND { "/slow" } else { "/fast" };
        let response = with_timeout(timeout, connection.get(path)).await;

        let ok = matches!(response, Some(Ok(_)));
        if !ok {
            // A late response may still arrive, so the connection cannot be reused.
            drop(Object::take(connection));
        }
        ok
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let measured = self.requests().offered_in(self.params.measured_period());
        let fast = measured.filter(|call| call.kind == FAST_KIND);
        let slow = measured.filter(|call| call.kind == SLOW_KIND);

        let waits = fast.iter().filter_map(|call| Some(call.detail.acquired? - call.at));
        let holds = slow
            .iter()
            .filter(|call| call.ok)
            .filter_map(|call| Some(call.ended? - call.detail.acquired?));

        let slow_at = time_from_secs(self.params.slow_at_s);
        let exhausted = log
            .iter()
            .find(|sample| sample.at >= slow_at && sample.in_use >= self.params.connections as usize);
        let exhausted_after = exhausted.map(|sample| sample.at - slow_at);

        vec![
            Measurement::new(FAST, fast.percent_served()),
            Measurement::new(SLOW, slow.percent_served()),
            Measurement::new(WAIT, secs_or_nan(percentile(waits, 0.5))),
            Measurement::new(HOLD_TIME, secs_or_nan(percentile(holds, 0.5))),
            Measurement::new(EXHAUSTED_AFTER, secs_or_nan(exhausted_after)),
        ]
    }

    /// Builds a table in half-second steps, until three seconds after the slowdown.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let log = self.log();
        let calls = self.requests();
        let header = [
            "second",
            "offered",
            "served in time",
            "unserved",
            "median ms",
            "in use",
            "waiting",
        ];
        let mut table = EvidenceTable::new("service metrics (all calls) and pool status", &header);

        const STEP_S: f64 = 0.5;
        let first_step = ((self.params.slow_at_s - 1.0) / STEP_S) as u32;
        let end_step = ((self.params.slow_at_s + 3.0) / STEP_S) as u32;
        for step in first_step..end_step {
            let period = Period::starting_at(f64::from(step) * STEP_S, STEP_S);
            let ended = calls.ended_in(period);
            let last_sample = log.iter().rfind(|sample| sample.at < time_from_secs(period.until_s));
            let pool = last_sample.copied().unwrap_or_default();

            table.push_cells(&[
                &format!("{:.1}", period.from_s),
                &calls.offered_in(period).count(),
                &ended.served().count(),
                &ended.unserved().count(),
                &ended.latency_ms(0.5),
                &pool.in_use,
                &pool.waiting,
            ]);
        }
        vec![table]
    }
}
