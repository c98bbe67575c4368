//! The `dns-outage` lesson: an authoritative server is unreachable, and retries in the layers above it amplify every
//! query.
//!
//! Suppose that each of L layers makes up to A attempts on the layer below, and that an attempt by the lowest layer
//! fails with probability p. One request then causes (1 - p^(A^L)) / (1 - p) queries on average, or A^L if every query
//! fails. To the operator of the authoritative server, the network outage looks like an attack.

use crate::components;
use crate::dns::{self, DnsResponse, query};
use crate::evidence_tables::{EvidenceTable, decimal_millis, mean};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{
    Period, assign_random_kinds, count_in, host_id, paced_arrivals, packet_loss, workload_rng,
};
use rand::RngExt;
use schism_faults::kinds::{Latency, Partition};
use schism_faults::schedule::{Fault, Target};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_sim::network::ip_address::host_address;
use schism_trace::time::{DurationExt, ScenarioTime};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

const NAIVE: &str = "no-cache";
const SERVE_STALE: &str = "serve-stale";
const ONE_LAYER: &str = "one-layer";
const BOTH: &str = "both";

/// The claim names for each of the four outages.
const QUERIES: [&str; 4] = [
    "queries per request, partitioned",
    "queries per request, most lost",
    "queries per request, half lost",
    "queries per request, slow",
];
const SERVED: [&str; 4] = [
    "served in time, partitioned",
    "served in time, most lost",
    "served in time, half lost",
    "served in time, slow",
];
/// The index of the first outage. The outages are, in order: a partition, heavy loss, 50 % loss, and high latency.
const PARTITIONED: usize = 0;
const SLOW: usize = 3;

/// The failure recheck timer. RFC 8767, section 5, recommends 30 s; this lesson runs six times faster.
const RECHECK: Duration = Duration::from_secs(5);
/// The base of the exponential backoff with full jitter.
const BASE_BACKOFF: Duration = Duration::from_millis(200);
/// The maximum of that backoff.
const MAX_BACKOFF: Duration = Duration::from_secs(1);

/// A setting of each layer that retries: the application, its stub resolver and the recursive resolver.
struct PerLayer<T> {
    app: T,
    stub: T,
    resolver: T,
}

/// The lesson's parameters, documented with their symbols in `lessons/dns-outage.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsOutage {
    requests_per_s: f64,
    names: u32,
    app_attempts: u32,
    stub_attempts: u32,
    resolver_attempts: u32,
    attempt_timeout_ms: u64,
    most_lost: f64,
    half_lost: f64,
    slow_s: f64,
    outage_s: f64,
    ttl_s: u32,
    latency_ms: u64,
    tick_ms: u64,
}

impl DnsOutage {
    /// Returns the period of the `n`-th outage.
    fn outage(&self, n: usize) -> Period {
        let from_s = self.outage_s * (1 + 2 * n) as f64;
        Period::starting_at(from_s, self.outage_s)
    }

    fn duration_s(&self) -> f64 {
        self.outage(SLOW).until_s + 1.0
    }

    /// Returns the maximum duration of a request. This much time at the end of an outage is not measured, so that every
    /// measured request completes within the outage.
    fn max_request_s(&self) -> f64 {
        let app = f64::from(self.app_attempts);
        let stub = f64::from(self.stub_attempts);
        let resolver = f64::from(self.resolver_attempts);

        let hops_ms = app * (stub + 1.0) * (8.0 * self.latency_ms as f64 + 4.0 * self.tick_ms as f64);
        let timeout_ms = self.attempt_timeout_ms as f64;
        let naive_ms = app * stub * resolver * timeout_ms + hops_ms;
        let one_layer_ms = app * (timeout_ms + decimal_millis(MAX_BACKOFF)) + hops_ms;
        naive_ms.max(one_layer_ms) / 1000.0
    }

    /// Returns the probability that a query times out, for each outage.
    fn failure_probabilities(&self) -> [f64; 4] {
        [1.0, self.most_lost, self.half_lost, 1.0]
    }

    /// Returns the maximum number of attempts of each layer.
    fn attempts(&self, variant: &str) -> PerLayer<u32> {
        match variant {
            ONE_LAYER | BOTH => PerLayer {
                app: self.app_attempts,
                stub: 1,
                resolver: 1,
            },
            _ => PerLayer {
                app: self.app_attempts,
                stub: self.stub_attempts,
                resolver: self.resolver_attempts,
            },
        }
    }

    /// Returns the per-attempt timeouts of the three layers. Each layer's timeout is long enough for the layer below to
    /// use up all of its attempts.
    fn timeouts(&self, variant: &str) -> PerLayer<Duration> {
        let attempts = self.attempts(variant);
        let slack = Duration::from_millis(8 * self.latency_ms + 4 * self.tick_ms);

        let resolver = Duration::from_millis(self.attempt_timeout_ms);
        let stub = resolver * attempts.resolver + slack;
        let app = (stub + slack) * attempts.stub + slack;
        PerLayer { app, stub, resolver }
    }

    /// Predicts the queries and the served requests in each outage, for a variant whose resolver does not cache.
    fn predict_without_cache(&self, claims: &mut Predictions, variant: &'static str) {
        let attempts = self.attempts(variant);
        let max_attempts = attempts.app * attempts.stub * attempts.resolver;

        for (outage, failure_probability) in self.failure_probabilities().into_iter().enumerate() {
            let all_attempts_fail = failure_probability.powi(max_attempts as i32);
            let queries = if failure_probability < 1.0 {
                (1.0 - all_attempts_fail) / (1.0 - failure_probability)
            } else {
                f64::from(max_attempts)
            };
            let rationale = format!(
                "the sum of p^k for 0 <= k < {max_attempts}, where the failure probability p is {failure_probability}"
            );
            claims.add(
                QUERIES[outage],
                variant,
                (queries, "queries"),
                Relative(0.15),
                rationale,
            );

            let rationale = format!(
                "1 - {failure_probability}^{max_attempts}, because a request fails only if all of its attempts fail"
            );
            let served = (100.0 * (1.0 - all_attempts_fail), "%");
            claims.add(SERVED[outage], variant, served, Absolute(7.0), rationale);
        }
    }

    /// Adds the predictions for a variant whose resolver serves expired records.
    fn predict_with_stale_records(&self, claims: &mut Predictions, variant: &'static str) {
        for served in SERVED {
            let rationale = "a cached record is served even after it expires";
            claims.add(served, variant, (100.0, "%"), Absolute(1.0), rationale);
        }

        // Only the first request in each recheck interval queries a name.
        let recheck_s = RECHECK.as_secs_f64();
        let queries = f64::from(self.names * self.attempts(variant).resolver) / (recheck_s * self.requests_per_s);
        let rationale = "each name is queried once per failure recheck interval";
        claims.add(
            QUERIES[PARTITIONED],
            variant,
            (queries, "queries"),
            Absolute(queries.max(0.1)),
            rationale,
        );
    }
}

/// The lesson's simulation state.
type Sim = components::LessonSim<DnsOutage, RunLog, RequestDetail>;

#[derive(Default)]
struct RunLog {
    /// The time of each query to the authoritative server.
    queries: Vec<ScenarioTime>,
}

#[derive(Clone, Copy, Default)]
struct RequestDetail {
    /// The number of authoritative queries that the request caused.
    queries: u32,
}

describe_model!(DnsOutage, "dns-outage");

impl LessonModel for DnsOutage {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![
            (
                "attempt_timeout_ms",
                2.0 * self.latency_ms as f64 + 3.0 * self.tick_ms as f64..=1000.0,
            ),
            ("slow_s", self.attempt_timeout_ms as f64 / 1000.0..=60.0),
            ("outage_s", (self.max_request_s() + 4.0).ceil()..=60.0),
            // Every name must be cached before the first outage.
            ("names", 1.0..=(self.requests_per_s * self.outage_s / 6.0).floor()),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        // The placeholders are named after the layer that is waited for.
        let timeouts = self.timeouts(NAIVE);
        vec![
            ("resolver_ms", timeouts.stub.as_millis() as f64),
            ("stub_ms", timeouts.app.as_millis() as f64),
            ("longest_s", self.max_request_s()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_without_cache(claims, NAIVE);
        self.predict_without_cache(claims, ONE_LAYER);
        self.predict_with_stale_records(claims, SERVE_STALE);
        self.predict_with_stale_records(claims, BOTH);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let load = paced_arrivals(&mut stream, self.requests_per_s, self.duration_s() - 1.0, 0);
        assign_random_kinds(load, &mut stream, self.names)
    }

    /// Returns four successive outages between the resolver and the authoritative server.
    fn faults(&self) -> Vec<Fault> {
        let target = |name: &str| vec![Target(name.into())];
        let parts_per_million = |fraction: f64| (fraction * 1e6) as u32;
        let kinds = [
            Partition {
                groups: vec![target("resolver"), target("authority")],
            }
            .into(),
            packet_loss("resolver", "authority", parts_per_million(self.most_lost)),
            packet_loss("resolver", "authority", parts_per_million(self.half_lost)),
            Latency {
                a: target("resolver"),
                b: target("authority"),
                // Half of the delay in each direction.
                extra_ms: (self.slow_s * 500.0) as u64,
            }
            .into(),
        ];

        let ms = |s: f64| (s * 1000.0) as u64;
        let duration_ms = ms(self.outage_s);
        let fault = |(index, kind)| Fault::new(ms(self.outage(index).from_s), Some(duration_ms), kind);
        kinds.into_iter().enumerate().map(fault).collect()
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host("authority", Sim::authority)
            .host("resolver", Sim::resolver)
            .host("apps", |sim, host| sim.offer(host, Sim::request))
            .run(Sim::measure, Sim::evidence)
    }
}

/// An entry of the recursive resolver's cache.
#[derive(Debug, Clone, Copy)]
struct CacheEntry {
    address: Ipv4Addr,
    /// The time of the next refresh: when the TTL or the failure recheck timer expires.
    until: ScenarioTime,
}

impl Sim {
    async fn authority(self: Rc<Self>, host: Host) {
        dns::serve(host, async move |host, _| {
            DnsResponse::Address(host_address(host.id()), self.params.ttl_s)
        })
        .await;
    }

    /// Runs the recursive resolver. Queried names have the form `request.name.example.`, where the first label
    /// identifies the request.
    async fn resolver(self: Rc<Self>, host: Host) {
        let cache = RefCell::default();
        dns::serve(host, async move |host, name| self.resolve(host, &cache, &name).await).await;
    }

    /// Answers from the cache if the variant has one and the entry is fresh, or else asks the authoritative server.
    /// If that fails, an expired entry is served.
    async fn resolve(
        &self,
        host: &Host,
        cache: &RefCell<BTreeMap<String, CacheEntry>>,
        query_name: &str,
    ) -> DnsResponse {
        // The first label, such as `r17`, carries the number of the request. It is not part of the cache key.
        let (request_label, name) = query_name.split_once('.').unwrap_or(("", query_name));
        let request = request_label.trim_start_matches('r').parse().unwrap_or_default();

        let cached = match self.variant {
            SERVE_STALE | BOTH => cache.borrow().get(name).copied(),
            _ => None,
        };
        if let Some(cached) = cached {
            if cached.until > host.scenario_time() {
                request_tracing::annotate(host, SpanKind::Processing, "resolver cache hit");
                return DnsResponse::Address(cached.address, self.params.ttl_s);
            }

            // Serve other requests from the cache while this one refreshes the entry.
            let until = host.scenario_time() + RECHECK;
            cache.borrow_mut().insert(name.into(), CacheEntry { until, ..cached });
        }

        let resolved = self.recurse(host, query_name, request).await;
        match (resolved, cached) {
            (Some(address), _) => {
                let until = host.scenario_time() + Duration::from_secs(self.params.ttl_s.into());
                cache.borrow_mut().insert(name.into(), CacheEntry { address, until });
                DnsResponse::Address(address, self.params.ttl_s)
            }
            (None, Some(stale)) => {
                request_tracing::annotate(host, SpanKind::Processing, "resolver serves a stale record");
                let ttl_s = 0;
                DnsResponse::Address(stale.address, ttl_s)
            }
            (None, None) => DnsResponse::Failure,
        }
    }

    /// Queries the authoritative server.
    async fn recurse(&self, host: &Host, name: &str, request: usize) -> Option<Ipv4Addr> {
        let attempts = self.params.attempts(self.variant).resolver;
        let timeout = self.params.timeouts(self.variant).resolver;

        for _ in 0..attempts {
            self.detail(request).queries += 1;
            self.log().queries.push(host.scenario_time());

            let response = query(host, host_id(host, "authority"), name, timeout).await;
            if let Some(DnsResponse::Address(address, _)) = response {
                return Some(address);
            }
        }
        None
    }

    /// Queries the recursive resolver with the stub resolver's retries. Returns whether the name was resolved.
    async fn stub_lookup(&self, host: &Host, name: &str) -> bool {
        let attempts = self.params.attempts(self.variant).stub;
        let timeout = self.params.timeouts(self.variant).stub;

        for _ in 0..attempts {
            let response = query(host, host_id(host, "resolver"), name, timeout).await;
            if matches!(response, Some(DnsResponse::Address(..))) {
                return true;
            }
        }
        false
    }

    /// Runs one request, with the retries of the application and of its stub resolver.
    async fn request(&self, host: &Host, number: usize) -> bool {
        let name = &format!("r{number}.name{}.example.", self.load[number].kind);
        let attempts = self.params.attempts(self.variant).app;
        let timeout = self.params.timeouts(self.variant).app;

        for attempt in 0..attempts {
            let resolved = tokio::time::timeout(timeout, self.stub_lookup(host, name)).await;
            if resolved == Ok(true) {
                return true;
            }

            if [ONE_LAYER, BOTH].contains(&self.variant) {
                request_tracing::begin_span(host, SpanKind::Idle, "application backs off before retrying");
                let max_pause = (BASE_BACKOFF * 2_u32.saturating_pow(attempt)).min(MAX_BACKOFF);
                let pause_ms = host.with_rng(|rng| rng.random_range(0..=max_pause.whole_millis()));
                host.sleep(Duration::from_millis(pause_ms)).await;
            }
        }
        false
    }

    fn measure(&self) -> Vec<Measurement> {
        let mut measured = Vec::new();
        for index in 0..QUERIES.len() {
            let outage = self.params.outage(index);
            let window = Period::new(outage.from_s + 0.1, outage.until_s - self.params.max_request_s());
            let requests = self.requests().offered_in(window);

            let queries = mean(requests.iter().map(|request| request.detail.queries.into()));
            measured.push(Measurement::new(QUERIES[index], queries));
            measured.push(Measurement::new(SERVED[index], requests.percent_served()));
        }
        measured
    }

    /// Builds a per-second table around the start of the first outage.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let header = [
            "second",
            "offered",
            "served in time",
            "unserved",
            "median ms",
            "authoritative queries",
        ];
        let mut table = EvidenceTable::new("application and resolver counters", &header);

        let requests = self.requests();
        let start_s = self.params.outage(PARTITIONED).from_s as u32;
        for second in start_s - 3..start_s + 4 {
            let period = Period::starting_at(f64::from(second), 1.0);
            let ended = requests.ended_in(period);
            table.push_cells(&[
                &second,
                &requests.offered_in(period).count(),
                &ended.served().count(),
                &ended.unserved().count(),
                &ended.latency_ms(0.5),
                &count_in(&self.log().queries, period),
            ]);
        }
        vec![table]
    }
}
