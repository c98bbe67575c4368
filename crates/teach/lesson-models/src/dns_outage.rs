//! The `dns-outage` lesson: the responses of an authoritative server are lost, and retries in the layers above it
//! amplify every query.
//!
//! Suppose that each of L layers makes up to A attempts on the layer below, and that an attempt by the lowest layer
//! fails with probability p. One request then causes (1 - p^(A^L)) / (1 - p) queries on average, or A^L if every query
//! fails. To the operator of the authoritative server, the network outage looks like an attack.

use crate::components;
use crate::dns::{self, DnsResponse};
use crate::evidence_tables::{EvidenceTable, decimal_millis, mean};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{Period, host_id, paced_arrivals, packet_loss, random_delay, workload_rng};
use schism_faults::kinds::Latency;
use schism_faults::schedule::{Fault, FaultKind, Target};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_sim::network::ip_address::host_address;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

const NO_CACHE: &str = "no-cache";
const ONE_LAYER: &str = "one-layer";
const SERVE_STALE: &str = "serve-stale";

const QUERIES: &str = "load per request";
const SERVED: &str = "served during the outage";

const STUB: &str = "stub";
const RESOLVER: &str = "resolver";
const AUTHORITY: &str = "name-server";

const REQUESTS_PER_S: f64 = 16.0;
/// The period whose requests are measured. The outage starts with it, and lasts until they have all ended.
const MEASURED: Period = Period::new(3.0, 13.0);
/// The recursive resolver's timeout for the authoritative server.
const QUERY_TIMEOUT: Duration = Duration::from_millis(100);
/// The TTL, which is also the time after which a failed refresh is repeated. For that, RFC 8767 recommends 30 s.
const TTL_S: u32 = 5;
/// The limit of the first pause in an exponential backoff with full jitter.
const BASE_BACKOFF: Duration = Duration::from_millis(200);
const LATENCY_MS: u64 = 15;
const TICK_MS: u64 = 1;
/// The time that each layer allows for the messages to and from the layer below.
const TIMEOUT_MARGIN: Duration = Duration::from_millis(4 * LATENCY_MS);

/// How one layer queries the next.
#[derive(Clone, Copy)]
struct RetryPolicy {
    attempts: u32,
    timeout: Duration,
}

impl RetryPolicy {
    /// Returns the policy of the layer above, whose timeout lets this one use up its attempts.
    fn for_caller(self, attempts: u32) -> RetryPolicy {
        let timeout = self.timeout * self.attempts + TIMEOUT_MARGIN;
        RetryPolicy { attempts, timeout }
    }
}

/// The layers that can retry.
struct Layers {
    app: RetryPolicy,
    stub: RetryPolicy,
    resolver: RetryPolicy,
}

/// The lesson's parameters, documented with their symbols in `lessons/dns-outage.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsOutage {
    attempts: u32,
    loss_percent: f64,
    delay_s: u32,
}

impl DnsOutage {
    fn layers(&self, variant: &str) -> Layers {
        let lower_attempts = if variant == NO_CACHE { self.attempts } else { 1 };
        let resolver = RetryPolicy {
            attempts: lower_attempts,
            timeout: QUERY_TIMEOUT,
        };
        let stub = resolver.for_caller(lower_attempts);
        let app = stub.for_caller(self.attempts);
        Layers { app, stub, resolver }
    }

    /// Returns the probability that a query to the authoritative server times out during the outage.
    fn failure_probability(&self) -> f64 {
        if self.delay_s > 0 {
            1.0
        } else {
            self.loss_percent / 100.0
        }
    }

    /// Returns a duration in which every request ends, whether it retries in all layers or backs off.
    fn duration_s(&self) -> f64 {
        let retries = self.layers(NO_CACHE).app.timeout * self.attempts;
        let pauses = BASE_BACKOFF * 2_u32.pow(self.attempts);
        MEASURED.until_s + (retries + pauses).as_secs_f64()
    }

    fn predict_without_cache(&self, claims: &mut Predictions, variant: &'static str) {
        let Layers { app, stub, resolver } = self.layers(variant);
        let max_queries = app.attempts * stub.attempts * resolver.attempts;
        let failure = self.failure_probability();

        // A request sends query k + 1 if the first k fail.
        let mut mean = 0.0;
        let mut mean_square = 0.0;
        for k in 0..max_queries {
            let is_sent = failure.powi(k as i32);
            mean += is_sent;
            mean_square += f64::from(2 * k + 1) * is_sent;
        }
        let tolerance = Absolute(sampling_error(mean_square - mean * mean));
        let rationale = format!("the sum of p^k for 0 <= k < {max_queries}, where a query fails with probability p");
        claims.add(QUERIES, variant, (mean, "queries"), tolerance, rationale);

        let unserved = failure.powi(max_queries as i32);
        let tolerance = Absolute(100.0 * sampling_error(unserved * (1.0 - unserved)));
        let rationale = format!("1 - p^{max_queries}, because a request fails only if all of its queries fail");
        claims.add(SERVED, variant, (100.0 * (1.0 - unserved), "%"), tolerance, rationale);
    }
}

/// Returns the tolerance for the mean of a whole number per measured request: four standard errors, and two more
/// units in total, because rare events are not normally distributed.
fn sampling_error(variance: f64) -> f64 {
    let requests = REQUESTS_PER_S * MEASURED.duration_s();
    4.0 * (variance.max(0.0) / requests).sqrt() + 2.0 / requests
}

type Sim = components::LessonSim<DnsOutage, (), RequestDetail>;

#[derive(Clone, Copy, Default)]
struct RequestDetail {
    /// The number of queries to the authoritative server that the request caused.
    queries: u32,
    /// The current attempt of the application, counted from 1.
    app_attempt: u32,
}

describe_model!(DnsOutage, "dns-outage");

impl LessonModel for DnsOutage {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("requests_per_s", REQUESTS_PER_S),
            ("outage_at_s", MEASURED.from_s),
            ("load_until_s", MEASURED.until_s),
            ("query_timeout_ms", decimal_millis(QUERY_TIMEOUT)),
            ("ttl_s", TTL_S.into()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_without_cache(claims, NO_CACHE);
        self.predict_without_cache(claims, ONE_LAYER);

        let queries = 1.0 / (f64::from(TTL_S) * REQUESTS_PER_S);
        let tolerance = Absolute(sampling_error(0.0));
        let rationale = "one request per TTL tries to refresh the address";
        claims.add(QUERIES, SERVE_STALE, (queries, "queries"), tolerance, rationale);

        let rationale = "the cached address is served even after it expires";
        claims.add(SERVED, SERVE_STALE, (100.0, "%"), Absolute(0.0), rationale);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        paced_arrivals(&mut workload_rng(seed), REQUESTS_PER_S, MEASURED.until_s, 0)
    }

    fn faults(&self) -> Vec<Fault> {
        let from_ms = (MEASURED.from_s * 1000.0) as u64;
        let mut faults = Vec::new();

        // The simulator rejects a fault that has no effect.
        let loss_ppm = (self.loss_percent * 10_000.0).round() as u32;
        if loss_ppm > 0 {
            faults.push(Fault::new(from_ms, None, packet_loss(AUTHORITY, RESOLVER, loss_ppm)));
        }

        if self.delay_s > 0 {
            let delay = Latency {
                a: vec![Target(RESOLVER.into())],
                b: vec![Target(AUTHORITY.into())],
                // Half of the delay in each direction.
                extra_ms: u64::from(self.delay_s) * 500,
            };
            faults.push(Fault::new(from_ms, None, FaultKind::from(delay)));
        }
        faults
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, TICK_MS, self.duration_s(), LATENCY_MS)
            .host(AUTHORITY, |_, host| {
                dns::serve(host, async |host, _| {
                    DnsResponse::Address(host_address(host.id()), TTL_S)
                })
            })
            .host(RESOLVER, Sim::resolver)
            .host(STUB, Sim::stub)
            .host("app", |sim, host| sim.offer(host, Sim::request))
            .run(Sim::measure, Sim::evidence)
    }
}

/// The recursive resolver's cached address.
#[derive(Debug, Clone, Copy)]
struct CacheEntry {
    address: Ipv4Addr,
    refresh_at: ScenarioTime,
}

impl CacheEntry {
    fn new(host: &Host, address: Ipv4Addr) -> CacheEntry {
        let refresh_at = host.scenario_time() + Duration::from_secs(TTL_S.into());
        CacheEntry { address, refresh_at }
    }
}

/// Sends one query, and marks the rest of the request as a retry if it fails.
async fn attempt(host: &Host, server: &str, name: &str, timeout: Duration) -> Option<Ipv4Addr> {
    if let Some(DnsResponse::Address(address, _)) = dns::query(host, host_id(host, server), name, timeout).await {
        return Some(address);
    }
    request_tracing::begin_retry();
    None
}

/// Returns the number of the request that queries `name`. Each request puts it there, so that its queries can be counted.
fn request_number(name: &str) -> usize {
    let first_label = name.split('.').next().unwrap_or_default();
    first_label.parse().expect("every name starts with a number")
}

impl Sim {
    /// Starts a row in the waterfall of a request.
    fn begin_stage(&self, request: usize, stub_attempt: u32) {
        let app_attempt = self.detail(request).app_attempt;
        request_tracing::begin_stage(&format!("app {app_attempt}, stub {stub_attempt}"));
    }

    /// Runs one request of the application.
    async fn request(&self, host: &Host, number: usize) -> bool {
        let name = format!("{number}.shop.example.");
        let policy = self.params.layers(self.variant).app;

        for failures in 0..policy.attempts {
            self.detail(number).app_attempt = failures + 1;
            self.begin_stage(number, 1);
            if failures > 0 && self.variant != NO_CACHE {
                request_tracing::begin_span(host, SpanKind::Idle, "backs off");
                host.sleep(random_delay(host, BASE_BACKOFF * 2_u32.pow(failures - 1)))
                    .await;
            }
            if attempt(host, STUB, &name, policy.timeout).await.is_some() {
                return true;
            }
        }
        false
    }

    async fn stub(self: Rc<Self>, host: Host) {
        let policy = self.params.layers(self.variant).stub;
        dns::serve(host, async move |host, name| {
            for stub_attempt in 1..=policy.attempts {
                self.begin_stage(request_number(&name), stub_attempt);
                if let Some(address) = attempt(host, RESOLVER, &name, policy.timeout).await {
                    return DnsResponse::Address(address, TTL_S);
                }
            }
            DnsResponse::Failure
        })
        .await;
    }

    async fn resolver(self: Rc<Self>, host: Host) {
        let cache = Cell::new(None);
        dns::serve(host, async move |host, name| {
            let address = if self.variant == SERVE_STALE {
                self.resolve_with_cache(host, &cache, &name).await
            } else {
                self.query_authority(host, &name).await
            };
            address.map_or(DnsResponse::Failure, |address| DnsResponse::Address(address, TTL_S))
        })
        .await;
    }

    /// Answers from the cache. Once per TTL, tries to refresh it first.
    async fn resolve_with_cache(&self, host: &Host, cache: &Cell<Option<CacheEntry>>, name: &str) -> Option<Ipv4Addr> {
        let cached = cache.get();
        if let Some(entry) = cached {
            if host.scenario_time() < entry.refresh_at {
                request_tracing::annotate(host, SpanKind::Processing, "cached address");
                return Some(entry.address);
            }

            // Other requests keep using the cache while this one waits for the authoritative server.
            cache.set(Some(CacheEntry::new(host, entry.address)));
            request_tracing::set_class("refresh");
        }

        if let Some(address) = self.query_authority(host, name).await {
            cache.set(Some(CacheEntry::new(host, address)));
            return Some(address);
        }
        let stale = cached?;
        request_tracing::annotate(host, SpanKind::Processing, "uses expired address");
        Some(stale.address)
    }

    async fn query_authority(&self, host: &Host, name: &str) -> Option<Ipv4Addr> {
        let policy = self.params.layers(self.variant).resolver;
        for _ in 0..policy.attempts {
            self.detail(request_number(name)).queries += 1;
            if let Some(address) = attempt(host, AUTHORITY, name, policy.timeout).await {
                return Some(address);
            }
        }
        None
    }

    fn measure(&self) -> Vec<Measurement> {
        let requests = self.requests().offered_in(MEASURED);
        let queries = mean(requests.iter().map(|request| request.detail.queries.into()));
        vec![
            Measurement::new(QUERIES, queries),
            Measurement::new(SERVED, requests.percent_served()),
        ]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        let header = ["second", "requests", "served", "failed"];
        let mut table = EvidenceTable::new("the application's requests, by the second in which they start", &header);

        for offset_s in [-2.0, -1.0, 0.0, 1.0] {
            let second = MEASURED.from_s + offset_s;
            let requests = self.requests().offered_in(Period::starting_at(second, 1.0));
            let served = requests.served().count();
            let failed = requests.unserved().count();
            table.push_cells(&[&second, &requests.count(), &served, &failed]);
        }
        vec![table]
    }
}
