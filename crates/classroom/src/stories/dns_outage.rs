//! dns-outage: an authoritative server cannot be reached, and the layers above it multiply each question.
//!
//! Each of L layers asks the one below up to A times. If a try at the bottom fails with probability p, a request
//! makes (1 - p^(A^L)) / (1 - p) of them on average: A^L when nothing gets through. To the operator of the authority,
//! the outage of the network in front of it looks like an attack.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::dns::{self, Answer, address, ask};
use super::evidence::{Table, mean};
use super::kit;
use super::life;
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{count_in, dealt, load_stream, lossy, named, paced};
use rand::RngExt;
use schism::fault::kinds::{Latency, Partition};
use schism::fault::model::{Fault, Target};
use schism::host::Host;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

const NAIVE: &str = "no-cache";
const STALE: &str = "serve-stale";
const ONE_LAYER: &str = "one-layer";
const BOTH: &str = "both";

/// Queries per request and requests served, in each of the four troubles.
const QUERIES: [&str; 4] = [
    "queries per request, cut off",
    "queries per request, most lost",
    "queries per request, half lost",
    "queries per request, slow",
];
const SERVED: [&str; 4] =
    ["served in time, cut off", "served in time, most lost", "served in time, half lost", "served in time, slow"];
/// The troubles: every message is lost, most are lost, half are lost, all are late.
const CUT_OFF: usize = 0;
const SLOW: usize = 3;

/// How long a failure is remembered before a stale name is asked for again, in milliseconds (RFC 8767, section 5: no
/// more often than every 30 s; six times faster here).
const RECHECK_MS: u64 = 5000;
/// The pauses of the back-off: base and most, in milliseconds; a random share of it is waited.
const PAUSES_MS: (u64, u64) = (200, 1000);

/// The parameters, which are documented with their symbols in `stories/dns-outage.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DnsOutage {
    requests_per_s: f64,
    names: u32,
    app_tries: u32,
    stub_tries: u32,
    resolver_tries: u32,
    try_timeout_ms: u64,
    most_lost: f64,
    half_lost: f64,
    slow_s: f64,
    trouble_s: f64,
    ttl_s: u32,
    latency_ms: u64,
    tick_ms: u64,
}

impl DnsOutage {
    /// When the n-th trouble begins and ends, in seconds.
    fn trouble(&self, n: usize) -> (f64, f64) {
        let from = self.trouble_s * (1 + 2 * n) as f64;
        (from, from + self.trouble_s)
    }

    fn duration_s(&self) -> f64 {
        self.trouble(SLOW).1 + 1.0
    }

    /// How long a request may take. So much time at the end of a trouble is left out, so that each measured request
    /// ends within it.
    fn longest_s(&self) -> f64 {
        let [app, stub, resolver] = self.tries(NAIVE).map(f64::from);
        let hops_ms = app * (stub + 1.0) * (8.0 * self.latency_ms as f64 + 4.0 * self.tick_ms as f64);
        let timeout_ms = self.try_timeout_ms as f64;
        let naive_ms = app * stub * resolver * timeout_ms + hops_ms;
        let one_layer_ms = app * (timeout_ms + PAUSES_MS.1 as f64) + hops_ms;
        naive_ms.max(one_layer_ms) / 1000.0
    }

    /// The probability that a query is not answered in time, by trouble.
    fn failing(&self) -> [f64; 4] {
        [1.0, self.most_lost, self.half_lost, 1.0]
    }

    /// Tries at the application, the stub and the recursive resolver.
    fn tries(&self, variant: &str) -> [u32; 3] {
        match variant {
            ONE_LAYER | BOTH => [self.app_tries, 1, 1],
            _ => [self.app_tries, self.stub_tries, self.resolver_tries],
        }
    }

    /// Longer than the recursive resolver takes to fail, and then longer than the stub takes.
    fn timeouts(&self, variant: &str) -> [Duration; 3] {
        let [_, stub, resolver] = self.tries(variant);
        let slack_ms = 8 * self.latency_ms + 4 * self.tick_ms;
        let resolver_ms = self.try_timeout_ms * u64::from(resolver) + slack_ms;
        let stub_ms = (resolver_ms + slack_ms) * u64::from(stub) + slack_ms;
        [stub_ms, resolver_ms, self.try_timeout_ms].map(Duration::from_millis)
    }
}

/// The log has the time of each query to the authority, and each request counts the queries that it caused.
type Scene = kit::Scene<DnsOutage, Vec<u64>, u32>;

impl Model for DnsOutage {
    fn bounds(&self) -> Vec<Bound> {
        vec![
            ("try_timeout_ms", 2.0 * self.latency_ms as f64 + 3.0 * self.tick_ms as f64..=1000.0),
            ("slow_s", self.try_timeout_ms as f64 / 1000.0..=60.0),
            ("trouble_s", (self.longest_s() + 4.0).ceil()..=60.0),
            // Each name is asked for, and so known, before the first trouble.
            ("names", 1.0..=(self.requests_per_s * self.trouble_s / 6.0).floor()),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        let [stub_ms, resolver_ms, _] = self.timeouts(NAIVE).map(|timeout| timeout.as_millis() as f64);
        vec![("resolver_ms", resolver_ms), ("stub_ms", stub_ms), ("longest_s", self.longest_s())]
    }

    fn claim(&self, claims: &mut Predictions) {
        for variant in [NAIVE, ONE_LAYER] {
            let most: u32 = self.tries(variant).iter().product();
            for (trouble, failing) in self.failing().into_iter().enumerate() {
                let lost = failing.powi(most as i32);
                let queries = if failing < 1.0 { (1.0 - lost) / (1.0 - failing) } else { f64::from(most) };
                let because = format!("(1 - p^{most}) / (1 - p), p = {failing}");
                claims.add(QUERIES[trouble], variant, (queries, "queries"), Share(0.15), because);
                let because = format!("1 - p^{most}, p = {failing}");
                let served = (100.0 * (1.0 - lost), "%");
                claims.add(SERVED[trouble], variant, served, Within(7.0), because);
            }
        }
        for variant in [STALE, BOTH] {
            for served in SERVED {
                let because = "what was known once is served, however old";
                claims.add(served, variant, (100.0, "%"), Within(1.0), because);
            }
            // Each name is asked for once in RECHECK, by the first request in that time.
            let recheck_s = RECHECK_MS as f64 / 1000.0;
            let queries = f64::from(self.names * self.tries(variant)[2]) / (recheck_s * self.requests_per_s);
            let because = "each name is asked for once in the time for which a failure is remembered";
            claims.add(QUERIES[CUT_OFF], variant, (queries, "queries"), Within(queries.max(0.1)), because);
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        dealt(paced(&mut stream, self.requests_per_s, self.duration_s() - 1.0, 0), &mut stream, self.names)
    }

    fn faults(&self) -> Vec<Fault> {
        let target = |name: &str| vec![Target(name.into())];
        let kinds = [
            Partition { groups: vec![target("resolver"), target("authority")] }.into(),
            lossy("resolver", "authority", (self.most_lost * 1e6) as u32),
            lossy("resolver", "authority", (self.half_lost * 1e6) as u32),
            Latency { a: target("resolver"), b: target("authority"), extra_ms: (self.slow_s * 500.0) as u64 }.into(),
        ];
        let ms = |s: f64| (s * 1000.0) as u64;
        let fault =
            |(n, kind)| Fault { at_ms: ms(self.trouble(n).0), for_ms: Some(ms(self.trouble_s)), kind, when: None };
        kinds.into_iter().enumerate().map(fault).collect()
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host("authority", Scene::authority)
            .host("resolver", Scene::resolver)
            .host("apps", |scene, host| scene.offer(host, Scene::request))
            .run(Scene::measure, Scene::evidence)
    }
}

/// What the recursive resolver remembers of a name.
#[derive(Debug, Clone, Copy)]
struct Known {
    address: Ipv4Addr,
    /// Until when it is not asked for again: the TTL's end, or a failure's.
    until_ns: u64,
}

impl Scene {
    async fn authority(self: Rc<Self>, host: Host) {
        dns::serve(host, async move |host, _| Answer::Address(address(host.id()), self.p.ttl_s)).await;
    }

    /// The recursive resolver. A name is `request.name.example.`: the first label says which request asks.
    async fn resolver(self: Rc<Self>, host: Host) {
        let cache = RefCell::default();
        dns::serve(host, async move |host, name| self.answer(host, &cache, &name).await).await;
    }

    async fn answer(&self, host: &Host, cache: &RefCell<BTreeMap<String, Known>>, asked: &str) -> Answer {
        let (request, name) = asked.split_once('.').unwrap_or(("", asked));
        let request = request.trim_start_matches('r').parse().unwrap_or_default();
        let known = cache.borrow().get(name).copied().filter(|_| [STALE, BOTH].contains(&self.variant));
        if let Some(known) = known {
            if known.until_ns > host.now_ns() {
                life::note(host, Part::Processing, "the resolver's cache knows the name");
                return Answer::Address(known.address, self.p.ttl_s);
            }
            // While this request asks, others are served from the cache.
            let until_ns = host.now_ns() + RECHECK_MS * 1_000_000;
            cache.borrow_mut().insert(name.into(), Known { until_ns, ..known });
        }
        let found = self.recurse(host, asked, request).await;
        match (found, known) {
            (Some(address), _) => {
                let until_ns = host.now_ns() + u64::from(self.p.ttl_s) * 1_000_000_000;
                cache.borrow_mut().insert(name.into(), Known { address, until_ns });
                Answer::Address(address, self.p.ttl_s)
            }
            (None, Some(stale)) => {
                life::note(host, Part::Processing, "the resolver's cache serves what has expired");
                Answer::Address(stale.address, 0)
            }
            (None, None) => Answer::Failure,
        }
    }

    /// Asks the authority.
    async fn recurse(&self, host: &Host, name: &str, request: usize) -> Option<Ipv4Addr> {
        let [_, _, tries] = self.p.tries(self.variant);
        let [_, _, timeout] = self.p.timeouts(self.variant);
        for _ in 0..tries {
            *self.detail(request) += 1;
            self.log().push(host.now_ns());
            if let Some(Answer::Address(address, _)) = ask(host, named(host, "authority"), name, timeout).await {
                return Some(address);
            }
        }
        None
    }

    /// One request with its tries and those of its stub resolver.
    async fn request(&self, host: &Host, number: usize) -> bool {
        let name = &format!("r{number}.name{}.example.", self.load[number].kind);
        let [app, stub, _] = self.p.tries(self.variant);
        let [app_timeout, stub_timeout, _] = self.p.timeouts(self.variant);
        for attempt in 0..app {
            let by_stub = async {
                for _ in 0..stub {
                    let answer = ask(host, named(host, "resolver"), name, stub_timeout).await;
                    if matches!(answer, Some(Answer::Address(..))) {
                        return true;
                    }
                }
                false
            };
            if tokio::time::timeout(app_timeout, by_stub).await == Ok(true) {
                return true;
            }
            if [ONE_LAYER, BOTH].contains(&self.variant) {
                let (base, most) = PAUSES_MS;
                life::begin(host, Part::Idle, "the application pauses before it asks again");
                let pause_ms = host.with_rng(|rng| rng.random_range(0..=(base << attempt).min(most)));
                host.sleep(Duration::from_millis(pause_ms)).await;
            }
        }
        false
    }

    fn measure(&self) -> Vec<Measurement> {
        let of = |trouble: usize| {
            let (from_s, until_s) = self.p.trouble(trouble);
            let judged = self.requests().offered((from_s + 0.1, until_s - self.p.longest_s()));
            let queries = mean(judged.iter().map(|request| request.detail.into()));
            [Measurement::new(QUERIES[trouble], queries), Measurement::new(SERVED[trouble], judged.percent_served())]
        };
        (0..QUERIES.len()).flat_map(of).collect()
    }

    /// Second by second, around the beginning of the first trouble.
    fn evidence(&self) -> Vec<Table> {
        let header = ["second", "offered", "served in time", "unserved", "median ms", "queries to the authority"];
        let mut table = Table::new("what the applications and the resolver in front of the authority count", &header);
        let (requests, begin_s) = (self.requests(), self.p.trouble(CUT_OFF).0 as u32);
        for second in begin_s - 3..begin_s + 4 {
            let period_s = (f64::from(second), f64::from(second + 1));
            let (offered, ended) = (requests.offered(period_s).count(), requests.ended(period_s));
            let (served, unserved, median) = (ended.served().count(), ended.unserved().count(), ended.latency_ms(0.5));
            table.cells(&[&second, &offered, &served, &unserved, &median, &count_in(&self.log(), period_s)]);
        }
        vec![table]
    }
}
