//! The service and the database of the `pool-exhaustion` lesson, and their measurements.

use super::{AUDIT_KIND, BIGGER, BULKHEAD, FAST, HOLD_TIME, PRICE_KIND, PoolExhaustion, SLOW, TIMEOUT, WAIT};
use crate::components;
use crate::evidence_tables::{EvidenceTable, mean_ms, percentile, secs_or_nan};
use crate::http::{HttpConnection, HttpResponse, serve};
use crate::predictions::Measurement;
use crate::request_tracing;
use crate::simulation_helpers::{Period, time_from_secs, with_timeout};
use crate::traced_request::Route;
use deadpool::Runtime;
use deadpool::managed::{self, Metrics, Object, Pool, RecycleError, RecycleResult};
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

const PRICE_PATH: &str = "/price";
const AUDIT_PATH: &str = "/audit";

/// The place at which calls start and end.
const CUSTOMERS: &str = "customers";

pub(super) type Sim = components::LessonSim<PoolExhaustion, (), CallTimes>;

/// The times at which a call passed each stage.
#[derive(Clone, Copy, Default)]
pub(super) struct CallTimes {
    /// It asked the pool for a connection.
    queued: Option<ScenarioTime>,
    /// It got a connection, or gave up.
    dequeued: Option<ScenarioTime>,
    /// It returned its connection. This is `None` if it never got one.
    released: Option<ScenarioTime>,
}

impl CallTimes {
    fn wait(self) -> Option<Duration> {
        Some(self.dequeued? - self.queued?)
    }

    fn hold_time(self) -> Option<Duration> {
        Some(self.released? - self.dequeued?)
    }

    fn holds_connection_at(self, at: ScenarioTime) -> bool {
        let period = self.dequeued.zip(self.released);
        period.is_some_and(|(from, until)| (from..until).contains(&at))
    }
}

/// A connection pool, and its place in the picture. A clone shares the connections of the original.
#[derive(Clone)]
struct NamedPool {
    place: &'static str,
    connections: Pool<ConnectionManager>,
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
    pub(super) async fn database(self: Rc<Self>, host: Host) {
        let slow_workers = Semaphore::new(self.params.slow_concurrency as usize);
        serve(host, async move |host, path| {
            let is_slow = path == AUDIT_PATH && host.scenario_time() >= time_from_secs(self.params.slow_at_s);
            if is_slow {
                request_tracing::begin_span(host, SpanKind::Queueing, "queued in the database");
                let _worker = slow_workers.acquire().await.expect("the semaphore is never closed");
                execute_query(host, self.params.slow_work_s).await;
            } else {
                execute_query(host, self.params.work_s).await;
            }
            HttpResponse::ok()
        })
        .await;
    }

    /// Creates a pool of at most `size` connections to the database.
    fn new_pool(&self, host: &Host, place: &'static str, size: u32) -> NamedPool {
        let wait_timeout = Duration::from_secs_f64(self.params.wait_timeout_s);
        let connections = Pool::builder(ConnectionManager(host.clone()))
            .max_size(size as usize)
            .runtime(Runtime::Tokio1)
            .wait_timeout(Some(wait_timeout))
            .build()
            .expect("the pool has a runtime");
        NamedPool { place, connections }
    }

    /// Runs the service that owns the pools.
    pub(super) async fn service(self: Rc<Self>, host: Host) {
        let size = match self.variant {
            BULKHEAD => self.params.connections / 2,
            BIGGER => self.params.bigger_connections,
            _ => self.params.connections,
        };
        let [price_pool, audit_pool] = if self.variant == BULKHEAD {
            ["price-pool", "audit-pool"].map(|place| self.new_pool(&host, place, size))
        } else {
            let shared = self.new_pool(&host, "pool", size);
            [shared.clone(), shared]
        };

        self.offer(host, async move |sim, host, number| {
            let (class, pool, path) = match sim.load[number].kind {
                PRICE_KIND => ("price", &price_pool, PRICE_PATH),
                _ => ("audit record", &audit_pool, AUDIT_PATH),
            };
            request_tracing::set_class(class);

            sim.travel(host, CUSTOMERS, pool.place, "request").await;
            let is_served = sim.call(host, pool, path, number).await;
            sim.travel(host, pool.place, CUSTOMERS, "response").await;
            is_served
        })
        .await;
    }

    /// Takes the time of a message between a customer and the service. Customers need no host of their own.
    async fn travel(&self, host: &Host, from: &str, to: &str, label: &str) {
        let context = request_tracing::current_context().expect("every call is traced");
        let route = Route::OneWay(from.into(), to.into());
        context.begin_span_on(route, host.scenario_time(), SpanKind::Distance, label);

        host.sleep(Duration::from_millis(self.params.latency_ms)).await;
        request_tracing::set_place(to);
    }

    /// Makes the database call with index `number` on a pooled connection. Returns whether it was served.
    async fn call(&self, host: &Host, pool: &NamedPool, path: &str, number: usize) -> bool {
        request_tracing::begin_span(host, SpanKind::Queueing, "waits for a connection");
        self.detail(number).queued = Some(host.scenario_time());
        let connection = pool.connections.get().await;
        self.detail(number).dequeued = Some(host.scenario_time());
        let Ok(mut connection) = connection else {
            return false;
        };

        let _slot = request_tracing::hold_slot(host, pool.place, "holds a connection");
        let response = if self.variant == TIMEOUT {
            with_timeout(Duration::from_secs_f64(self.params.timeout_s), connection.get(path)).await
        } else {
            Some(connection.get(path).await)
        };
        self.detail(number).released = Some(host.scenario_time());

        let is_served = matches!(response, Some(Ok(_)));
        if !is_served {
            // A late response may still arrive, so the connection cannot be reused. Closing it cancels the query.
            drop(Object::take(connection));
        }
        is_served
    }

    pub(super) fn measure(&self) -> Vec<Measurement> {
        let measured = self.requests().offered_in(self.params.measured_period());
        let fast = measured.filter(|call| call.kind == PRICE_KIND);
        let slow = measured.filter(|call| call.kind == AUDIT_KIND);

        let waits = fast.iter().filter_map(|call| call.detail.wait());
        let hold_times = slow.iter().filter_map(|call| call.detail.hold_time());

        vec![
            Measurement::new(FAST, fast.percent_served()),
            Measurement::new(SLOW, slow.percent_served()),
            Measurement::new(WAIT, secs_or_nan(percentile(waits, 0.5))),
            Measurement::new(HOLD_TIME, mean_ms(hold_times) / 1000.0),
        ]
    }

    /// Builds a table in half-second steps, from a second before the slowdown until a second after it.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        const STEP_S: f64 = 0.5;

        let calls = self.requests();
        let header = [
            "second",
            "new calls",
            "served",
            "failed",
            "unfinished",
            "connections in use",
        ];
        let mut table = EvidenceTable::new("calls per half second, and the state at its end", &header);

        for step in -2..2 {
            let period = Period::starting_at(self.params.slow_at_s + f64::from(step) * STEP_S, STEP_S);
            let ended = calls.ended_in(period);
            let end = time_from_secs(period.until_s);

            table.push_cells(&[
                &format!("{:.1}", period.from_s),
                &calls.offered_in(period).count(),
                &ended.served().count(),
                &ended.unserved().count(),
                &calls.unfinished_after(period).count(),
                &calls.filter(|call| call.detail.holds_connection_at(end)).count(),
            ]);
        }
        vec![table]
    }
}

async fn execute_query(host: &Host, work_s: f64) {
    request_tracing::begin_span(host, SpanKind::Processing, "query");
    host.sleep(Duration::from_secs_f64(work_s)).await;
}
