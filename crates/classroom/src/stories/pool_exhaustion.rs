//! pool-exhaustion: some calls of a database become slow, and calls that have nothing to do with them fail.
//!
//! A pool of N connections serves two kinds of calls. Little's law: a kind that comes lambda times a second and holds a
//! connection for W seconds keeps lambda W of them busy. When one kind slows down, the sum exceeds N; the pool then
//! hands out N / (mean hold) connections a second, to the call that has waited longest, slow or fast.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::evidence::{Table, percentile, seconds};
use super::http::{Connection, Reply, serve};
use super::kit;
use super::life;
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{load_stream, ns, paced, within};
use deadpool::Runtime;
use deadpool::managed::{self, Metrics, Object, Pool, RecycleError, RecycleResult};
use schism::host::Host;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

const ONE_POOL: &str = "one-pool";
const BIGGER: &str = "bigger-pool";
const TIMEOUT: &str = "time-out";
const BULKHEAD: &str = "bulkhead";

const EMPTY_AFTER: &str = "pool empty after";
const FAST: &str = "fast calls served in time";
const SLOW: &str = "slow calls served in time";
const WAIT: &str = "fast calls wait for a connection";
const TAKES: &str = "a slow call holds its connection";

/// The kinds of calls in the load.
const FAST_KIND: u32 = 0;
const SLOW_KIND: u32 = 1;

/// The parameters, which are documented with their symbols in `stories/pool-exhaustion.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PoolExhaustion {
    calls_per_s: f64,
    connections: u32,
    bigger_connections: u32,
    slow_at_once: u32,
    work_s: f64,
    slow_work_s: f64,
    slow_at_s: f64,
    patience_s: f64,
    timeout_s: f64,
    duration_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl PoolExhaustion {
    /// Calls of one kind a second.
    fn each_per_s(&self) -> f64 {
        self.calls_per_s / 2.0
    }

    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    /// How long a connection is held for this much work.
    fn hold_s(&self, work_s: f64) -> f64 {
        work_s + self.round_trip_s()
    }

    /// What a shared pool of `connections` serves: calls of each kind a second, and how long a slow one holds a
    /// connection.
    fn shared(&self, connections: u32) -> (f64, f64) {
        let (fast_s, slow_s) = (self.hold_s(self.work_s), self.hold_s(self.slow_work_s));
        let most = f64::from(self.slow_at_once) / self.slow_work_s;
        let each = (f64::from(connections) / (fast_s + slow_s)).min(self.each_per_s());
        if each <= most { (each, slow_s) } else { (most, f64::from(connections) / most - fast_s) }
    }

    /// The period whose calls are measured: the pool has settled, and every call ends before the run does.
    fn judged_s(&self) -> (f64, f64) {
        (self.slow_at_s + 6.0 + self.patience_s, self.duration_s - 4.0 - self.patience_s)
    }
}

/// The log has, at each step, the time, the connections in use and the callers that wait, of the pool that slow calls
/// use. Each call records when it got a connection.
type Scene = kit::Scene<PoolExhaustion, Vec<(u64, usize, usize)>, Option<u64>>;

impl Model for PoolExhaustion {
    fn bounds(&self) -> Vec<Bound> {
        vec![
            // At first the pool suffices, for all and for each half.
            ("calls_per_s", 10.0..=(0.9 * f64::from(self.connections) / self.hold_s(self.work_s)).min(2000.0)),
            // A call of the bigger pool must end before the run does.
            ("slow_at_once", (self.slow_work_s * f64::from(self.bigger_connections) / 4.0)..=10_000.0),
            ("duration_s", self.slow_at_s + 12.0 + 2.0 * self.patience_s..=300.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        let (from_s, until_s) = self.judged_s();
        vec![("from_s", from_s), ("until_s", until_s)]
    }

    fn claim(&self, claims: &mut Predictions) {
        let share = Share(0.15);
        let each = self.each_per_s();
        let (fast_s, slow_s) = (self.hold_s(self.work_s), self.hold_s(self.slow_work_s));
        for (variant, connections) in [(ONE_POOL, self.connections), (BIGGER, self.bigger_connections)] {
            let (served, held_s) = self.shared(connections);
            let answered = (100.0 * served / each, "%");
            let because = "calls of a kind served / offered; served = min(N / (W + W'), K / W')";
            let tolerance = if served < each { share } else { Within(2.0) };
            claims.add(FAST, variant, answered, tolerance, because);
            claims.add(SLOW, variant, answered, tolerance, because);
            claims.add(TAKES, variant, (held_s, "s"), share, "W' while K suffices, else N / (K / W') - W");
        }
        if self.shared(self.connections).0 < each {
            let empty_s = (f64::from(self.connections) - each * fast_s) / each;
            claims.add(EMPTY_AFTER, ONE_POOL, (empty_s, "s"), share, "(N - lambda W) / lambda, lambda of one kind");
            claims.add(WAIT, ONE_POOL, (self.patience_s, "s"), share, "FIFO: as long as the most patient stay");
        }
        let with_timeout = each * (fast_s + self.timeout_s + self.round_trip_s());
        if self.timeout_s < self.slow_work_s && with_timeout < f64::from(self.connections) {
            let because = "lambda (W + T) < N: the pool never empties";
            claims.add(FAST, TIMEOUT, (100.0, "%"), Within(2.0), because);
            claims.add(SLOW, TIMEOUT, (0.0, "%"), Within(2.0), "all of them are given up");
        } else if self.timeout_s >= self.slow_work_s {
            let served = 100.0 * self.shared(self.connections).0 / each;
            claims.add(FAST, TIMEOUT, (served, "%"), share, "the time-out is longer than the slow calls");
        }
        let half = f64::from(self.connections / 2);
        for (claim, hold_s) in [(FAST, fast_s), (SLOW, slow_s)] {
            let served = (half / hold_s).min(each);
            let tolerance = if served < each { share } else { Within(2.0) };
            let because = "each half by itself: (N / 2) / hold / lambda";
            claims.add(claim, BULKHEAD, (100.0 * served / each, "%"), tolerance, because);
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let kinds = [FAST_KIND, SLOW_KIND].map(|kind| paced(&mut stream, self.each_per_s(), self.duration_s, kind));
        let mut load = kinds.concat();
        load.sort_by_key(|arrival| (arrival.at_us, arrival.kind));
        load
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s, self.latency_ms)
            .host("database", Scene::database)
            .host("service", Scene::service)
            .run(Scene::measure, Scene::evidence)
    }
}

/// Opens connections for deadpool.
#[derive(Debug)]
struct Connections(Host);

impl managed::Manager for Connections {
    type Type = Connection;
    type Error = io::Error;

    async fn create(&self) -> io::Result<Connection> {
        Connection::open(&self.0, "database").await
    }

    async fn recycle(&self, connection: &mut Connection, _: &Metrics) -> RecycleResult<io::Error> {
        if connection.is_open() { Ok(()) } else { Err(RecycleError::message("the connection was closed")) }
    }
}

impl Scene {
    /// The database: as many fast calls at once as there are, `slow_at_once` of the slow ones.
    async fn database(self: Rc<Self>, host: Host) {
        let slots = Semaphore::new(self.p.slow_at_once as usize);
        serve(host, async move |host, path| {
            let is_slow = path == "/slow" && host.now_ns() >= ns(self.p.slow_at_s);
            if is_slow {
                life::begin(host, Part::Queueing, "waits for its turn among the slow calls in the database");
            }
            // The semaphore is never closed.
            let _slot = if is_slow { slots.acquire().await.ok() } else { None };
            life::begin(host, Part::Processing, "the database works");
            host.sleep(Duration::from_secs_f64(if is_slow { self.p.slow_work_s } else { self.p.work_s })).await;
            Reply::ok()
        })
        .await;
    }

    /// The service whose pool it is.
    async fn service(self: Rc<Self>, host: Host) {
        let pool = |connections: u32| {
            let builder =
                Pool::builder(Connections(host.clone())).max_size(connections as usize).runtime(Runtime::Tokio1);
            let patience = Duration::from_secs_f64(self.p.patience_s);
            builder.wait_timeout(Some(patience)).build().expect("a pool with a runtime can wait")
        };
        // One for each kind of call; the clones of a pool share its connections.
        let pools: Vec<Pool<Connections>> = match self.variant {
            BULKHEAD => vec![pool(self.p.connections / 2), pool(self.p.connections / 2)],
            BIGGER => vec![pool(self.p.bigger_connections); 2],
            _ => vec![pool(self.p.connections); 2],
        };
        host.spawn(self.clone().watch(host.clone(), pools[SLOW_KIND as usize].clone()));
        self.offer(host, async move |scene, host, number| scene.call(host, &pools, number).await).await;
    }

    /// Records the pool's own figures, step by step.
    async fn watch(self: Rc<Self>, host: Host, pool: Pool<Connections>) {
        loop {
            let status = pool.status();
            self.log().push((host.now_ns(), status.size - status.available, status.waiting));
            host.sleep(Duration::from_millis(self.p.tick_ms)).await;
        }
    }

    async fn call(&self, host: &Host, pools: &[Pool<Connections>], number: usize) -> bool {
        let kind = self.load[number].kind;
        life::begin(host, Part::Queueing, "waits for a connection of the pool");
        let Ok(mut connection) = pools[kind as usize].get().await else { return false };
        life::begin(host, Part::Idle, "has a connection");
        *self.detail(number) = Some(host.now_ns());
        let timeout_s = if self.variant == TIMEOUT { self.p.timeout_s } else { f64::from(u16::MAX) };
        let path = if kind == SLOW_KIND { "/slow" } else { "/fast" };
        let ok = matches!(within(timeout_s, connection.get(path)).await, Some(Ok(_)));
        if !ok {
            // An answer may still come on it, so no other call can use it.
            drop(Object::take(connection));
        }
        ok
    }

    fn measure(&self) -> Vec<Measurement> {
        let (log, judged) = (self.log(), self.requests().offered(self.p.judged_s()));
        let [fast, slow] = [FAST_KIND, SLOW_KIND].map(|kind| judged.filter(|call| call.kind == kind));
        let waits = fast.iter().filter_map(|call| Some(call.detail? - call.at_ns));
        let holds = slow.iter().filter(|call| call.ok).filter_map(|call| Some(call.ended_ns? - call.detail?));
        let slow_at_ns = ns(self.p.slow_at_s);
        let empty =
            log.iter().find(|(at_ns, in_use, _)| *at_ns >= slow_at_ns && *in_use >= self.p.connections as usize);
        vec![
            Measurement::new(FAST, fast.percent_served()),
            Measurement::new(SLOW, slow.percent_served()),
            Measurement::new(WAIT, seconds(percentile(waits, 0.5))),
            Measurement::new(TAKES, seconds(percentile(holds, 0.5))),
            Measurement::new(EMPTY_AFTER, seconds(empty.map(|(at_ns, ..)| at_ns - slow_at_ns))),
        ]
    }

    /// Half a second at a time, until three seconds after the slowdown.
    fn evidence(&self) -> Vec<Table> {
        let (log, calls) = (self.log(), self.requests());
        let header = ["second", "offered", "served in time", "unserved", "median ms", "in use", "waiting"];
        let mut table = Table::new("the service's own metrics, all calls together, and its pool", &header);
        for half in ((self.p.slow_at_s - 1.0) * 2.0) as u32..((self.p.slow_at_s + 3.0) * 2.0) as u32 {
            let (from_s, until_s) = (f64::from(half) / 2.0, f64::from(half + 1) / 2.0);
            let (offered, ended) = (calls.offered((from_s, until_s)).count(), calls.ended((from_s, until_s)));
            let (served, unserved, median) = (ended.served().count(), ended.unserved().count(), ended.latency_ms(0.5));
            let (_, in_use, waiting) =
                log.iter().rfind(|(at_ns, ..)| *at_ns < ns(until_s)).copied().unwrap_or_default();
            table.cells(&[&format!("{from_s:.1}"), &offered, &served, &unserved, &median, &in_use, &waiting]);
        }
        vec![table]
    }
}
