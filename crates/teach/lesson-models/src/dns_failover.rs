//! The `dns-failover` lesson: a service moves to a new address, and DNS caches keep sending clients to the old one.
//!
//! A client that makes r requests per second is modelled as a renewal process. It resolves the name and caches the
//! record until the TTL expires. It resolves the name again on its next request, which comes 1 / r seconds later on
//! average. The client therefore holds a record with probability r TTL / (1 + r TTL). It holds a record that is valid
//! for more than t further seconds with probability r (TTL - t) / (1 + r TTL).

use crate::components::{self, RequestLog};
use crate::dns::{self, DnsResponse, IterativeResolver};
use crate::evidence_tables::{EvidenceTable, percentile, secs_or_nan};
use crate::http::{HttpConnection, HttpResponse, get, get_ok, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{self, Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{
    Period, assign_random_kinds, blackhole, host_id, poisson_arrivals, sleep_until, time_from_secs, timed_fault,
    with_timeout, workload_rng,
};
use hyper::StatusCode;
use rand::RngExt;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::{host_address, host_at_address};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, rng};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

const LONG_TTL: &str = "long-ttl";
const SHORT_TTL: &str = "short-ttl";
const LOWERED_IN_TIME: &str = "lowered-in-time";
const LOWERED_LATE: &str = "lowered-late";
const RESOLVER: &str = "one-resolver";
const KEEP_ALIVE: &str = "keep-alive";
const BALANCER: &str = "balancer";
const CRASHED_SERVER: &str = "dead-address";
const CRASHED_BEHIND_BALANCER: &str = "dead-behind-balancer";

const STALE_REQUESTS: &str = "requests to the old address after TTL / 2";
const LAST_STALE_REQUEST: &str = "last request to the old address";
const QUERIES: &str = "authoritative queries";
const FAILED: &str = "requests that failed after the move";
const FAILURE_LATENCY: &str = "latency of a failed request";

/// The name of the service that moves.
const SERVICE_NAME: &str = "www.shop.example.";
/// The DNS timeout of clients and resolvers.
const DNS_TIMEOUT: Duration = Duration::from_secs(1);
/// The TTL of delegations, in seconds.
const DELEGATION_TTL_S: u32 = 86_400;
/// The half-width of the window in which stale requests are measured, in lesson minutes.
const HALF_WINDOW_S: f64 = 5.0;

/// The lesson's parameters, documented with their symbols in `lessons/dns-failover.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsFailover {
    clients: u32,
    requests_per_min: f64,
    old_ttl_min: u32,
    new_ttl_min: u32,
    late_fraction: f64,
    move_at_min: f64,
    check_interval_min: f64,
    failed_checks: u32,
    check_timeout_min: f64,
    balancer_timeout_min: f64,
    timeout_min: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// One minute in the lesson is simulated as one second. A value therefore has the suffix `_min` where it is in lesson
/// time, and `_s` where it is passed to the simulator.
impl DnsFailover {
    fn old_ttl_s(&self) -> f64 {
        f64::from(self.old_ttl_min)
    }

    /// Returns the TTL that the authoritative server hands out at time `t_s`.
    fn ttl_s(&self, variant: &str, t_s: f64) -> u32 {
        let lowered_s = match variant {
            LONG_TTL | RESOLVER | CRASHED_SERVER => f64::INFINITY,
            LOWERED_IN_TIME => self.move_at_min - self.old_ttl_s(),
            LOWERED_LATE => self.move_at_min - self.late_fraction * self.old_ttl_s(),
            _ => f64::NEG_INFINITY,
        };
        if t_s < lowered_s {
            self.old_ttl_min
        } else {
            self.new_ttl_min
        }
    }

    /// Returns the fraction of caches that hold a record with more than `remaining_s` left to live.
    fn cached_fraction(&self, ttl_s: f64, remaining_s: f64) -> f64 {
        self.requests_per_min * (ttl_s - remaining_s).max(0.0) / (1.0 + self.requests_per_min * ttl_s)
    }

    /// Returns the mean time that the load balancer takes to remove an unresponsive backend.
    fn detection_time_s(&self) -> f64 {
        (f64::from(self.failed_checks) - 0.5) * self.check_interval_min + self.check_timeout_min
    }

    fn one_way_s(&self) -> f64 {
        self.latency_ms as f64 / 1000.0
    }

    fn total_requests_per_min(&self) -> f64 {
        f64::from(self.clients) * self.requests_per_min
    }

    /// Returns the time from the move until the shared resolver's record expires.
    fn resolver_expiry_s(&self) -> f64 {
        // The resolver looks the name up at 0, TTL, 2 TTL, ...
        let lookups_before_move = (self.move_at_min / self.old_ttl_s()).ceil();
        lookups_before_move * self.old_ttl_s() - self.move_at_min
    }

    /// Returns the tolerance for a `fraction` of the clients that are active in the measurement window: 3.3 standard
    /// errors of the sampling noise, but at least the fraction `min`.
    fn sampling_tolerance(&self, fraction: f64, min: f64) -> Tolerance {
        let chance_of_request = 1.0 - (-self.requests_per_min * 2.0 * HALF_WINDOW_S).exp();
        let active_clients = f64::from(self.clients) * chance_of_request;
        let standard_error = (fraction * (1.0 - fraction) / active_clients).sqrt();
        Absolute(100.0 * min.max(3.3 * standard_error))
    }

    /// Returns the fraction of stale requests behind the shared resolver in the measurement window, half of the old TTL
    /// after the move. Returns `None` if the shared record expires within that window.
    fn stale_fraction_behind_resolver(&self) -> Option<f64> {
        let window_centre_s = self.old_ttl_s() / 2.0;
        let expiry_s = self.resolver_expiry_s();
        if (window_centre_s - expiry_s).abs() <= HALF_WINDOW_S {
            return None;
        }

        let expires_after_window = expiry_s > window_centre_s + HALF_WINDOW_S;
        Some(if expires_after_window { 1.0 } else { 0.0 })
    }

    /// Predicts the share of requests that still go to the old address half of the old TTL after the move.
    fn add_stale_request_predictions(&self, claims: &mut Predictions) {
        let old_ttl_s = self.old_ttl_s();
        let half_ttl_s = old_ttl_s / 2.0;
        let mut predict = |variant, stale_fraction: f64, tolerance, rationale: &str| {
            let stale = (100.0 * stale_fraction, "%");
            claims.add(STALE_REQUESTS, variant, stale, tolerance, rationale);
        };

        let rationale = "the fraction of caches whose record had more than half of its TTL left at the move";
        let stale = self.cached_fraction(old_ttl_s, half_ttl_s);
        let tolerance = self.sampling_tolerance(stale, 0.15 * stale);
        predict(LONG_TTL, stale, tolerance, rationale);
        predict(CRASHED_SERVER, stale, tolerance, rationale);

        let rationale = "only records that were cached before the TTL was lowered are still valid at this time";
        let stale = self.cached_fraction(old_ttl_s, half_ttl_s + self.late_fraction * old_ttl_s);
        let tolerance = self.sampling_tolerance(stale, 0.15 * stale);
        predict(LOWERED_LATE, stale, tolerance, rationale);

        if let Some(stale) = self.stale_fraction_behind_resolver() {
            let rationale = "all clients share one cached record and switch when it expires";
            predict(RESOLVER, stale, Absolute(1.0), rationale);
        }

        let rationale = "an open connection needs no DNS lookup";
        // A client whose first request comes after the move uses the new address.
        let connected_fraction = 1.0 - (-self.requests_per_min * self.move_at_min).exp();
        let tolerance = self.sampling_tolerance(connected_fraction, 0.02);
        predict(KEEP_ALIVE, connected_fraction, tolerance, rationale);

        let rationale = "every cached record of the old address has expired by then";
        predict(SHORT_TTL, 0.0, Absolute(1.0), rationale);
        predict(LOWERED_IN_TIME, 0.0, Absolute(1.0), rationale);

        let rationale = "the load balancer's address never changes";
        predict(BALANCER, 0.0, Absolute(1.0), rationale);
        predict(CRASHED_BEHIND_BALANCER, 0.0, Absolute(1.0), rationale);
    }

    /// Predicts the load on the authoritative server.
    fn add_query_predictions(&self, claims: &mut Predictions) {
        for (variant, ttl_min) in [(LONG_TTL, self.old_ttl_min), (SHORT_TTL, self.new_ttl_min)] {
            let queries = self.total_requests_per_min() / (1.0 + self.requests_per_min * f64::from(ttl_min));
            claims.add(
                QUERIES,
                variant,
                (queries, "1/min"),
                Relative(0.15),
                "clients / (TTL + mean time between requests)",
            );
        }
    }

    /// Predicts how requests fail at an old server that refuses them, and at one that has crashed and does not respond.
    /// One simulated second represents a minute, so values in `_s` and `_min` have the same scale.
    fn add_failure_predictions(&self, claims: &mut Predictions) {
        // The request rate times the integral of `cached_fraction` over the TTL.
        let ttl_s = self.old_ttl_s();
        let client_rate = self.requests_per_min;
        let failed = self.total_requests_per_min() * client_rate * ttl_s.powi(2) / 2.0 / (1.0 + client_rate * ttl_s);
        let rationale = "every request that uses a stale record fails, whether the old server is down or refuses it";
        for variant in [LONG_TTL, CRASHED_SERVER] {
            claims.add(FAILED, variant, (failed, "lost"), Relative(0.15), rationale);
        }

        let rationale = "one round trip to connect and one for the 503";
        claims.add(
            FAILURE_LATENCY,
            LONG_TTL,
            (4.0 * self.one_way_s(), "min"),
            Relative(0.15),
            rationale,
        );

        let rationale = "no response arrives, so the client waits for its timeout";
        claims.add(
            FAILURE_LATENCY,
            CRASHED_SERVER,
            (self.timeout_min, "min"),
            Relative(0.15),
            rationale,
        );
    }

    /// Predicts how long a load balancer keeps using a crashed server, and whether its clients notice.
    /// One simulated second represents a minute, so values in `_s` and `_min` have the same scale.
    fn add_crash_behind_balancer_predictions(&self, claims: &mut Predictions) {
        let detection_s = self.detection_time_s();
        let uncertainty_s = self.check_interval_min / 2.0 + 6.0 * self.one_way_s();
        let rationale = "(required failed checks - 1/2) x check interval + check timeout";
        claims.add(
            LAST_STALE_REQUEST,
            CRASHED_BEHIND_BALANCER,
            (detection_s, "min"),
            Absolute(uncertainty_s),
            rationale,
        );

        // Four round trips for the lookup, and two for each of three servers.
        let network_s = 20.0 * self.one_way_s();
        if self.balancer_timeout_min + network_s < self.timeout_min {
            let rationale = "the load balancer times out before its clients and retries on the other server";
            claims.add(FAILED, CRASHED_BEHIND_BALANCER, (0.0, "lost"), Absolute(1.0), rationale);
        } else if self.balancer_timeout_min > self.timeout_min {
            let rationale = "clients time out before the load balancer does, \
                so every request fails until the old server is ejected";
            let rate = self.total_requests_per_min();
            let failed = (rate * detection_s, "lost");
            let tolerance = Absolute(rate * uncertainty_s + 0.15 * rate * detection_s);
            claims.add(FAILED, CRASHED_BEHIND_BALANCER, failed, tolerance, rationale);
        }
    }

    fn duration_s(&self) -> f64 {
        self.move_at_min + self.old_ttl_s() + 3.0
    }

    /// Predicts when the last request reaches the old address. One simulated second represents a minute.
    fn add_last_stale_request_predictions(&self, claims: &mut Predictions) {
        claims.add(
            LAST_STALE_REQUEST,
            LONG_TTL,
            (self.old_ttl_s(), "min"),
            Relative(0.1),
            "one full TTL, because some client resolved the name just before the move",
        );
        claims.add(
            LAST_STALE_REQUEST,
            RESOLVER,
            (self.resolver_expiry_s(), "min"),
            Relative(0.1),
            "requests go to the old address until the shared cached record expires",
        );

        let checks = f64::from(self.failed_checks);
        // A health check's result takes one one-way delay to arrive. A request starts five one-way delays before the
        // load balancer routes it: two for the lookup, and three to connect and send. The difference is four.
        let network_s = 4.0 * self.latency_ms as f64 / 1000.0;
        let detected = ((checks - 0.5) * self.check_interval_min - network_s, "min");
        let tolerance = Absolute(self.check_interval_min / 2.0 + 6.0 * self.latency_ms as f64 / 1000.0);
        claims.add(
            LAST_STALE_REQUEST,
            BALANCER,
            detected,
            tolerance,
            "(required failed checks - 1/2) x check interval - two round trips",
        );
    }
}

/// The lesson's simulation state.
type Sim = components::LessonSim<DnsFailover, RunLog, RequestDetail>;

#[derive(Clone, Copy, Default)]
struct RequestDetail {
    went_to_old_address: bool,
}

/// An entry of a client's cache at one instant.
struct CacheSample {
    /// The name of the address: `old` or `new`.
    address: &'static str,
    /// The remaining TTL.
    ttl: Duration,
}

/// The observations recorded during a run.
#[derive(Default)]
struct RunLog {
    /// The times of queries to the authoritative server.
    queries: Vec<ScenarioTime>,
    /// The times at which the load balancer forwarded a request to the old address.
    forwarded_to_old: Vec<ScenarioTime>,
    /// The entries of the sampled caches.
    cache_samples: Vec<Option<CacheSample>>,
}

describe_model!(DnsFailover, "dns-failover");

impl LessonModel for DnsFailover {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![
            // Records with the lowered TTL must expire before the stale requests are counted.
            ("new_ttl_min", 1.0..=(self.old_ttl_s() / 2.0 - HALF_WINDOW_S).max(1.0)),
            ("move_at_min", self.old_ttl_s()..=2000.0),
            ("check_timeout_min", 5.0 * self.one_way_s()..=self.check_interval_min),
            ("balancer_timeout_min", 5.0 * self.one_way_s()..=5.0),
            ("timeout_min", 20.0 * self.one_way_s()..=5.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![("around_s", HALF_WINDOW_S)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.add_stale_request_predictions(claims);
        self.add_last_stale_request_predictions(claims);
        self.add_query_predictions(claims);
        self.add_failure_predictions(claims);
        self.add_crash_behind_balancer_predictions(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let load = poisson_arrivals(&mut stream, self.total_requests_per_min(), self.duration_s() - 1.0, 0);
        // Splitting a Poisson process at random gives each client a Poisson process.
        assign_random_kinds(load, &mut stream, self.clients)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut setup = setup.clone();
        if [CRASHED_SERVER, CRASHED_BEHIND_BALANCER].contains(&setup.variant) {
            setup
                .faults
                .push(timed_fault(self.move_at_min, self.old_ttl_s() + 3.0, blackhole("old")));
        }

        Sim::deploy(self, &setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host("root", |_, host| delegate(host, "tld"))
            .host("tld", |_, host| delegate(host, "authority"))
            .host("authority", Sim::authority)
            .host("old", Sim::backend)
            .host("new", Sim::backend)
            .host("balancer", Sim::balancer)
            .host("resolver", |_, host| resolver(host))
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}

/// Runs a name server that delegates every query to the host `to`.
async fn delegate(host: Host, to: &'static str) {
    dns::serve(host, async move |host, _| {
        DnsResponse::Delegation(host_address(host_id(host, to)), DELEGATION_TTL_S)
    })
    .await;
}

fn now_s(host: &Host) -> f64 {
    host.scenario_time().as_secs_f64()
}

/// An address in a DNS cache.
#[derive(Clone, Copy)]
struct CacheEntry {
    address: Ipv4Addr,
    expires: ScenarioTime,
}

impl CacheEntry {
    fn new(address: Ipv4Addr, cached_at: ScenarioTime, ttl_s: u32) -> CacheEntry {
        let expires = cached_at + Duration::from_secs(ttl_s.into());
        CacheEntry { address, expires }
    }

    /// Returns the remaining TTL, unless the entry has expired.
    fn remaining_ttl(self, now: ScenarioTime) -> Option<Duration> {
        (now < self.expires).then(|| self.expires - now)
    }
}

/// The DNS cache of a client or resolver, for a single name.
struct DnsCache {
    entry: Cell<Option<CacheEntry>>,
    resolver: Cell<IterativeResolver>,
}

impl DnsCache {
    fn new(host: &Host, entry: Option<CacheEntry>) -> DnsCache {
        DnsCache {
            entry: Cell::new(entry),
            resolver: Cell::new(IterativeResolver::from_root(host_id(host, "root"))),
        }
    }

    /// Returns the address and its remaining TTL, unless the entry has expired.
    fn get(&self, host: &Host) -> Option<(Ipv4Addr, Duration)> {
        let entry = self.entry.get()?;
        let ttl = entry.remaining_ttl(host.scenario_time())?;
        Some((entry.address, ttl))
    }

    /// Resolves the name and caches the delegations.
    async fn resolve(&self, host: &Host) -> Option<(Ipv4Addr, u32)> {
        let mut resolver = self.resolver.get();
        let record = resolver.resolve(host, SERVICE_NAME, DNS_TIMEOUT).await?;
        self.resolver.set(resolver);
        Some(record)
    }
}

/// Runs a caching resolver that all clients share.
async fn resolver(host: Host) {
    let cache = DnsCache::new(&host, None);
    dns::serve(host, async move |host, _| {
        if let Some((address, ttl)) = cache.get(host) {
            request_tracing::annotate(host, SpanKind::Processing, "resolver cache hit");
            return DnsResponse::Address(address, ttl.as_secs() as u32);
        }

        let Some((address, ttl_s)) = cache.resolve(host).await else {
            return DnsResponse::Failure;
        };
        let entry = CacheEntry::new(address, host.scenario_time(), ttl_s);
        cache.entry.set(Some(entry));
        DnsResponse::Address(address, ttl_s)
    })
    .await;
}

struct Client {
    cache: DnsCache,
    connection: RefCell<Option<HttpConnection>>,
}

impl Sim {
    fn has_moved(&self, host: &Host) -> bool {
        now_s(host) >= self.params.move_at_min
    }

    /// Returns the currently published address.
    fn published(&self, host: &Host) -> Ipv4Addr {
        let server = match self.variant {
            BALANCER | CRASHED_BEHIND_BALANCER => "balancer",
            _ if self.has_moved(host) => "new",
            _ => "old",
        };
        host_address(host_id(host, server))
    }

    async fn authority(self: Rc<Self>, host: Host) {
        dns::serve(host, async move |host, _| {
            self.log().queries.push(host.scenario_time());
            DnsResponse::Address(self.published(host), self.params.ttl_s(self.variant, now_s(host)))
        })
        .await;
    }

    /// Runs a backend that responds with its own name.
    async fn backend(self: Rc<Self>, host: Host) {
        serve(host, async move |host, _| {
            let is_gone = host.name() == "old" && self.has_moved(host);
            let status = if is_gone {
                StatusCode::SERVICE_UNAVAILABLE
            } else {
                StatusCode::OK
            };
            HttpResponse {
                status,
                body: host.name().to_string().into(),
            }
        })
        .await;
    }

    /// Runs a load balancer that forwards requests to the backend that passes its health checks.
    async fn balancer(self: Rc<Self>, host: Host) {
        let checks = host.spawn(self.clone().check_until_failed(host.clone()));
        serve(host, async move |host, _| {
            let backend = if checks.is_finished() { "new" } else { "old" };
            if backend == "old" {
                self.log().forwarded_to_old.push(host.scenario_time());
            }

            // Error responses are passed through. Only a timeout causes a retry on the other backend.
            let timeout = Duration::from_secs_f64(self.params.balancer_timeout_min);
            let reply = match with_timeout(timeout, get(host, backend, "/")).await {
                Some(reply) => reply,
                None => get(host, "new", "/").await,
            };
            reply.unwrap_or(HttpResponse::from_status(StatusCode::BAD_GATEWAY))
        })
        .await;
    }

    /// Health-checks the old backend, and returns after the configured number of consecutive failures.
    async fn check_until_failed(self: Rc<Self>, host: Host) {
        let interval = Duration::from_secs_f64(self.params.check_interval_min);
        let timeout = Duration::from_secs_f64(self.params.check_timeout_min);
        let phase = host.with_rng(|rng| rng.random_range(0.0..1.0));
        host.sleep(interval.mul_f64(phase)).await;

        let mut failed = 0;
        let mut next = host.scenario_time();
        while failed < self.params.failed_checks {
            sleep_until(&host, next).await;
            next += interval;

            let reply = get_ok(&host, "old", "/", timeout).await;
            failed = if reply.is_some() { 0 } else { failed + 1 };
        }
    }

    /// Creates a client whose cache is in the steady state.
    fn steady_state_client(&self, host: &Host, number: u32) -> Client {
        let ttl_s = f64::from(self.params.ttl_s(self.variant, 0.0));
        let sample = |purpose: u64| rng::hash(self.seed, &[number.into(), purpose]);
        let remaining_s = ttl_s * rng::scale_below(sample(1), 1 << 32) as f64 / (1u64 << 32) as f64;
        let cached_ppm = (self.params.cached_fraction(ttl_s, 0.0) * 1e6) as u32;
        let has_record = self.variant != RESOLVER && rng::bernoulli(sample(0), cached_ppm);

        let entry = CacheEntry {
            address: self.published(host),
            expires: time_from_secs(remaining_s),
        };
        Client {
            cache: DnsCache::new(host, has_record.then_some(entry)),
            connection: RefCell::new(None),
        }
    }

    /// Sends the requests of all clients, and records which of them went to the old address.
    async fn clients(self: Rc<Self>, host: Host) {
        let clients: Rc<[Client]> = (0..self.params.clients)
            .map(|number| self.steady_state_client(&host, number))
            .collect();
        host.spawn(self.clone().sample_caches(host.clone(), clients.clone()));

        self.offer(host, async move |sim, host, number| {
            let client_index = sim.load[number].kind as usize;
            // The target is stored outside the request, so that it is still known after a timeout.
            let target = Cell::new(None);
            // One simulated second represents a minute.
            let timeout = Duration::from_secs_f64(sim.params.timeout_min);
            let request = sim.send_request(host, &clients[client_index], &target);
            // There is no reply if the request either timed out or failed.
            let reply = with_timeout(timeout, request).await.flatten();

            sim.detail(number).went_to_old_address = match &reply {
                Some(reply) => reply.body == "old",
                None => target.get() == Some(host_id(host, "old")),
            };
            reply.is_some_and(|reply| reply.status == StatusCode::OK)
        })
        .await;
    }

    /// Samples some clients' caches shortly after the move.
    async fn sample_caches(self: Rc<Self>, host: Host, clients: Rc<[Client]>) {
        let sample_at_s = self.params.move_at_min + self.params.old_ttl_s() / 6.0;
        host.sleep(Duration::from_secs_f64(sample_at_s)).await;

        let old = host_address(host_id(&host, "old"));
        let entry = |client: &Client| {
            let (address, ttl) = client.cache.get(&host)?;
            let address = if address == old { "old" } else { "new" };
            Some(CacheSample { address, ttl })
        };
        self.log().cache_samples = clients.iter().take(6).map(entry).collect();
    }

    /// Sends a request, and sets `target` to the server as soon as it is known.
    async fn send_request(&self, host: &Host, client: &Client, target: &Cell<Option<HostId>>) -> Option<HttpResponse> {
        let cached = client.connection.borrow_mut().take();
        let is_reused = cached.is_some();
        let mut connection = match cached {
            Some(connection) => {
                request_tracing::annotate(host, SpanKind::Distance, "connection reused: no DNS lookup");
                connection
            }
            None => {
                let server = host_at_address(self.look_up(host, client).await?);
                target.set(Some(server));
                HttpConnection::open(host, host.sim_state().host_name(server))
                    .await
                    .ok()?
            }
        };
        let reply = connection.get("/").await.ok();

        if self.variant == KEEP_ALIVE && connection.is_open() {
            // A connection opened for a concurrent request does not replace the persistent one.
            let mut persistent = client.connection.borrow_mut();
            if is_reused || persistent.is_none() {
                *persistent = Some(connection);
            }
        }
        reply
    }

    /// Returns the service's address from the client's cache, or else resolves and caches it.
    async fn look_up(&self, host: &Host, client: &Client) -> Option<Ipv4Addr> {
        let started = host.scenario_time();
        if let Some((address, ttl)) = client.cache.get(host) {
            request_tracing::annotate(
                host,
                SpanKind::Processing,
                &format!("client cache hit, remaining TTL {:.1}", ttl.as_secs_f64()),
            );
            return Some(address);
        }

        let (address, ttl_s) = if self.variant == RESOLVER {
            match dns::query(host, host_id(host, "resolver"), SERVICE_NAME, 4 * DNS_TIMEOUT).await? {
                DnsResponse::Address(address, ttl_s) => (address, ttl_s),
                DnsResponse::Delegation(..) | DnsResponse::Failure => return None,
            }
        } else {
            client.cache.resolve(host).await?
        };

        client.cache.entry.set(Some(CacheEntry::new(address, started, ttl_s)));
        Some(address)
    }

    /// Measures the requests after the move. One simulated second represents a minute, so values in `_s` and `_min`
    /// have the same scale.
    fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let ended = self.requests().filter(|request| request.ended.is_some());

        let measured_at_s = params.move_at_min + params.old_ttl_s() / 2.0;
        let in_window = ended.filter(|request| (request.at.as_secs_f64() - measured_at_s).abs() <= HALF_WINDOW_S);
        let stale_percent = in_window.percent(|request| request.detail.went_to_old_address);

        let after_move = ended.offered_in(Period::new(params.move_at_min, params.duration_s()));
        let stale = after_move.filter(|request| request.detail.went_to_old_address);
        let last_stale = match self.variant {
            // A crashed server does not respond, so use the load balancer's log.
            CRASHED_BEHIND_BALANCER => self.log().forwarded_to_old.iter().copied().max(),
            _ => stale.iter().map(|request| request.at).max(),
        };
        // Without any stale request, the time since the move is 0.
        let last_stale_s = last_stale.unwrap_or_default().as_secs_f64().max(params.move_at_min);

        vec![
            Measurement::new(STALE_REQUESTS, stale_percent),
            Measurement::new(LAST_STALE_REQUEST, last_stale_s - params.move_at_min),
            Measurement::new(FAILED, after_move.unserved().count() as f64),
            Measurement::new(FAILURE_LATENCY, median_duration_s(&stale.unserved())),
            Measurement::new(QUERIES, self.query_rate()),
        ]
    }

    /// Returns the rate of authoritative queries in the last nine tenths of the time before the move.
    fn query_rate(&self) -> f64 {
        let window_s = self.params.move_at_min / 10.0..self.params.move_at_min;
        let log = self.log();
        let queries = log
            .queries
            .iter()
            .filter(|at| window_s.contains(&at.as_secs_f64()))
            .count();
        queries as f64 / (window_s.end - window_s.start)
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        vec![self.response_table(), self.cache_table()]
    }

    /// Builds a table of the responses around the time of the move.
    /// Responses are grouped by completion time, as in a server log, because a request that starts before the move can
    /// be refused after it.
    fn response_table(&self) -> EvidenceTable {
        let params = &self.params;
        let header = ["minutes after the move", "responses", "200", "503 from the old address"];
        let mut table = EvidenceTable::new("monitoring of both addresses", &header);

        // One simulated second represents a minute. Two rows precede the move, and five follow it.
        let step_s = params.old_ttl_s() / 30.0;
        for from_s in (-2..5).map(|step| f64::from(step) * step_s) {
            let period = Period::starting_at(params.move_at_min + from_s, step_s);
            let responses = self.requests().ended_in(period);
            let refused = responses
                .filter(|request| !request.ok && request.detail.went_to_old_address)
                .count();
            let minutes = format!("{from_s:.0} to {:.0}", from_s + step_s);
            table.push_cells(&[&minutes, &responses.count(), &responses.served().count(), &refused]);
        }
        table
    }

    /// Builds a table of the contents of some clients' caches after the move.
    fn cache_table(&self) -> EvidenceTable {
        let title = format!(
            "output of dig {SERVICE_NAME} for six customers, {:.0} minutes after the move",
            self.params.old_ttl_s() / 6.0
        );
        let mut caches = EvidenceTable::new(title, &["customer", "address", "minutes left"]);
        for (number, entry) in (1..).zip(&self.log().cache_samples) {
            match entry {
                Some(sample) => {
                    caches.push_cells(&[&number, &sample.address, &format!("{:.0}", sample.ttl.as_secs_f64())])
                }
                None => caches.push_cells(&[&number, &"not cached", &"-"]),
            }
        }
        caches
    }
}

/// Returns the median time until the requests ended, or NaN if there are none.
fn median_duration_s(requests: &RequestLog<RequestDetail>) -> f64 {
    let durations = requests.iter().filter_map(|request| {
        let duration_s = request.ended?.as_secs_f64() - request.at.as_secs_f64();
        Some(Duration::from_micros((duration_s * 1e6) as u64))
    });
    secs_or_nan(percentile(durations, 0.5))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remaining_ttl_is_exact() {
        for cached_at in (0..1000).map(ScenarioTime::from_millis) {
            let entry = CacheEntry::new(Ipv4Addr::LOCALHOST, cached_at, 60);
            let remaining_after = |secs| entry.remaining_ttl(cached_at + Duration::from_secs(secs));

            assert_eq!(remaining_after(59), Some(Duration::from_secs(1)));
            assert_eq!(remaining_after(30), Some(Duration::from_secs(30)));
            assert_eq!(remaining_after(60), None);
        }
    }
}
