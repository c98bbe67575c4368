//! The `dns-failover` lesson: a service moves to a new address, and DNS caches keep sending clients to the old one.
//!
//! Each client sends a request every I seconds. With a TTL of m I, a lookup serves the request that made it, and the
//! cache serves those that come k I later, for k from 1 to m - 1. The clients' lookups are evenly spread over the TTL.
//! A cached request fails if the move comes between it and its lookup.

use crate::components::{self, RequestLog};
use crate::dns::{self, DnsResponse};
use crate::evidence_tables::EvidenceTable;
use crate::http::{HttpConnection, HttpResponse, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{
    Period, count_in, host_id, paced_arrivals, sleep_until, time_from_secs, with_timeout, workload_rng,
};
use hyper::StatusCode;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::{host_address, host_at_address};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

const LONG_TTL: &str = "long-ttl";
const KEEP_ALIVE: &str = "keep-alive";
const LOWERED: &str = "lowered";

const FAILED: &str = "failed requests";
const FAILED_AT_HALF_TTL: &str = "requests that fail half a TTL after the move";
const OUTAGE: &str = "duration of the failures";
const QUERIES: &str = "DNS queries after the move";

const OLD_SERVER: &str = "old-server";
const NEW_SERVER: &str = "new-server";
const DNS_SERVER: &str = "dns-server";
const SERVICE_NAME: &str = "www.shop.example.";

const CLIENTS: u32 = 48;
/// The time between two requests of a client (I).
const INTERVAL_S: u32 = 5;
/// The lowered TTL, with which every request needs a lookup.
const SHORT_TTL_S: u32 = INTERVAL_S;
const TIMEOUT: Duration = Duration::from_secs(1);
const LATENCY_MS: u64 = 20;
const TICK_MS: u64 = 1;
/// The time for which the old server keeps serving after the move, so that the requests in flight succeed.
const DRAIN_TIME: Duration = Duration::from_millis(5 * LATENCY_MS);

/// The lesson's parameters, documented with their symbols in `lessons/dns-failover.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DnsFailover {
    ttl_s: u32,
    lowered_before_s: u32,
}

impl DnsFailover {
    /// Returns the number of requests that one lookup serves (m).
    fn requests_per_lookup(&self) -> u32 {
        self.ttl_s.div_ceil(INTERVAL_S)
    }

    /// Returns the time between two lookups of a client.
    fn cycle_s(&self) -> f64 {
        f64::from(self.requests_per_lookup() * INTERVAL_S)
    }

    /// Returns the time of the move. The clients start during the first cycle, and the TTL is lowered after that.
    fn move_at_s(&self) -> f64 {
        self.cycle_s() + f64::from(self.lowered_before_s + INTERVAL_S)
    }

    /// Returns the period in which a cache may still have the old address.
    fn after_move(&self) -> Period {
        Period::starting_at(self.move_at_s(), self.cycle_s())
    }

    /// Returns the period around half the TTL after the move, in which each client sends one request.
    fn around_half_ttl(&self) -> Period {
        let offset_s = f64::from(self.ttl_s - INTERVAL_S) / 2.0;
        Period::starting_at(self.move_at_s() + offset_s, INTERVAL_S.into())
    }

    fn load_until_s(&self) -> f64 {
        self.after_move().until_s + f64::from(INTERVAL_S)
    }

    /// Returns the time at which the DNS server stops handing out the old address with the long TTL.
    fn long_ttl_until_s(&self, variant: &str) -> f64 {
        match variant {
            LONG_TTL => self.move_at_s(),
            _ => self.move_at_s() - f64::from(self.lowered_before_s),
        }
    }

    /// Returns the expected number of requests that fail in `period`, which starts at the move or later.
    fn expected_failures(&self, variant: &str, period: Period) -> f64 {
        if variant == KEEP_ALIVE {
            return requests_in(period);
        }

        let lookups_per_s = f64::from(CLIENTS) / self.cycle_s();
        let mut failures = 0.0;
        for k in 1..self.requests_per_lookup() {
            let stale_until_s = self.long_ttl_until_s(variant) + f64::from(k * INTERVAL_S);
            failures += lookups_per_s * (stale_until_s.min(period.until_s) - period.from_s).max(0.0);
        }
        failures
    }

    /// Returns the tolerance for the number of failures in one cycle. The count for each k is off by at most one
    /// request, and these errors are independent. A few more requests arrive within [`DRAIN_TIME`].
    ///
    /// All k share one more error: whether a client looks the name up just before the long TTL ends, or just after.
    fn failure_tolerance(&self, variant: &str) -> f64 {
        let expired_s = self.move_at_s() - self.long_ttl_until_s(variant);
        let failures_of_one_client = ((self.cycle_s() - expired_s) / f64::from(INTERVAL_S) - 1.0).max(0.0);
        3.0 + 2.0 * f64::from(self.requests_per_lookup()).sqrt() + failures_of_one_client
    }
}

/// Returns the number of requests that all clients send in `period`.
fn requests_in(period: Period) -> f64 {
    f64::from(CLIENTS) * period.duration_s() / f64::from(INTERVAL_S)
}

type Sim = components::LessonSim<DnsFailover, RunLog>;

#[derive(Default)]
struct RunLog {
    /// The time of each DNS query.
    queries: Vec<ScenarioTime>,
}

describe_model!(DnsFailover, "dns-failover");

impl LessonModel for DnsFailover {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("clients", CLIENTS.into()),
            ("interval_s", INTERVAL_S.into()),
            ("short_ttl_s", SHORT_TTL_S.into()),
            ("move_at_s", self.move_at_s()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for (variant, rationale) in [
            (LONG_TTL, "the requests between the move and the client's next lookup"),
            (KEEP_ALIVE, "every request, because an open connection needs no lookup"),
            (
                LOWERED,
                "the requests that use an address from before the TTL was lowered",
            ),
        ] {
            let failures = self.expected_failures(variant, self.after_move());
            let tolerance = self.failure_tolerance(variant);
            claims.add(FAILED, variant, (failures, ""), Absolute(tolerance), rationale);

            // The two ends of the period can each miscount a client.
            let percent_per_client = 100.0 / f64::from(CLIENTS);
            let failing = percent_per_client * self.expected_failures(variant, self.around_half_ttl());
            let two_clients = Absolute(2.0 * percent_per_client);
            claims.add(FAILED_AT_HALF_TTL, variant, (failing, "%"), two_clients, rationale);

            if variant != KEEP_ALIVE {
                // With the long TTL, each client makes one lookup per cycle.
                let queries = match variant {
                    LONG_TTL => f64::from(CLIENTS),
                    _ => requests_in(self.after_move()) - failures,
                };
                let rationale = "one for each request that finds no address in its cache";
                claims.add(QUERIES, variant, (queries, ""), Absolute(tolerance), rationale);
            }
        }

        // The last lookup before the move is at most two of these gaps earlier.
        let gap_s = self.cycle_s() / f64::from(CLIENTS);
        let outage_s = self.cycle_s() - f64::from(INTERVAL_S) - gap_s / 2.0;
        let rationale = "until the last cached request of the client that looked the name up just before the move";
        claims.add(
            OUTAGE,
            LONG_TTL,
            (outage_s, "s"),
            Absolute(1.5 * gap_s + 0.1),
            rationale,
        );
    }

    /// Returns the requests, whose kind is the number of their client.
    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let starts = paced_arrivals(&mut workload_rng(seed), 1.0, CLIENTS.into(), 0);
        let until = time_from_secs(self.load_until_s());

        let mut load = Vec::new();
        for (client, start) in (0..).zip(starts) {
            // Spread the starts over one cycle. Whole ticks keep a client's requests exactly one interval apart.
            let start_ms = start.at.as_secs_f64() * 1000.0 * self.cycle_s() / f64::from(CLIENTS);
            let mut at = ScenarioTime::from_millis(start_ms as u64);
            while at < until {
                load.push(RequestArrival { at, kind: client });
                at += Duration::from_secs(INTERVAL_S.into());
            }
        }
        load.sort_by_key(|arrival| arrival.at);
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let duration_s = self.load_until_s() + 2.0 * TIMEOUT.as_secs_f64();
        Sim::deploy(self, setup, TICK_MS, duration_s, LATENCY_MS)
            .host(DNS_SERVER, Sim::dns_server)
            .host(OLD_SERVER, Sim::web_server)
            .host(NEW_SERVER, Sim::web_server)
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}

/// The state of one client.
#[derive(Default)]
struct Client {
    cache: Option<CacheEntry>,
    /// The connection that is kept open in the variant [`KEEP_ALIVE`].
    connection: Option<HttpConnection>,
}

#[derive(Clone, Copy)]
struct CacheEntry {
    server: HostId,
    expires: ScenarioTime,
}

impl Sim {
    fn move_at(&self) -> ScenarioTime {
        time_from_secs(self.params.move_at_s())
    }

    async fn dns_server(self: Rc<Self>, host: Host) {
        dns::serve(host, async move |host, _| {
            let now = host.scenario_time();
            self.log().queries.push(now);

            let server = if now >= self.move_at() { NEW_SERVER } else { OLD_SERVER };
            let is_lowered = now >= time_from_secs(self.params.long_ttl_until_s(self.variant));
            let ttl_s = if is_lowered && self.variant != LONG_TTL {
                SHORT_TTL_S
            } else {
                self.params.ttl_s
            };
            DnsResponse::Address(host_address(host_id(host, server)), ttl_s)
        })
        .await;
    }

    async fn web_server(self: Rc<Self>, host: Host) {
        serve(host, async move |host, _| {
            if host.name() == OLD_SERVER && host.scenario_time() >= self.move_at() + DRAIN_TIME {
                request_tracing::annotate(host, SpanKind::Processing, "error 503");
                HttpResponse::from_status(StatusCode::SERVICE_UNAVAILABLE)
            } else {
                HttpResponse::ok()
            }
        })
        .await;
    }

    async fn clients(self: Rc<Self>, host: Host) {
        // A client has at most one request in flight, because its timeouts are shorter than the interval.
        let clients: Vec<RefCell<Client>> = (0..CLIENTS).map(|_| RefCell::default()).collect();
        self.offer(host, async move |sim, host, number| {
            let slot = &clients[sim.load[number].kind as usize];
            let mut client = slot.take();
            let response = with_timeout(TIMEOUT, sim.send_request(host, &mut client))
                .await
                .flatten();
            slot.replace(client);
            response.is_some_and(|response| response.status == StatusCode::OK)
        })
        .await;
    }

    async fn send_request(&self, host: &Host, client: &mut Client) -> Option<HttpResponse> {
        let mut connection = match client.connection.take() {
            Some(connection) => connection,
            None => {
                let server = look_up(host, &mut client.cache).await?;
                HttpConnection::open(host, host.sim_state().host_name(server))
                    .await
                    .ok()?
            }
        };

        let response = connection.get("/").await.ok()?;
        if self.variant == KEEP_ALIVE {
            client.connection = Some(connection);
        }
        Some(response)
    }

    fn failures_in(&self, period: Period) -> RequestLog<()> {
        self.requests().offered_in(period).unserved()
    }

    fn measure(&self) -> Vec<Measurement> {
        let after_move = self.params.after_move();
        let failures = self.failures_in(after_move);
        let last_failure_s = failures.iter().next_back().map(|request| request.at.as_secs_f64());
        let at_half_ttl = self.requests().offered_in(self.params.around_half_ttl());

        vec![
            Measurement::new(FAILED, failures.count() as f64),
            Measurement::new(FAILED_AT_HALF_TTL, at_half_ttl.percent(|request| !request.ok)),
            Measurement::new(OUTAGE, last_failure_s.map_or(0.0, |at_s| at_s - after_move.from_s)),
            Measurement::new(QUERIES, count_in(&self.log().queries, after_move) as f64),
        ]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        let header = ["seconds after the move", "served", "error 503"];
        let mut table = EvidenceTable::new("the clients' requests", &header);

        let step_s = f64::from(INTERVAL_S);
        for from_s in [-step_s, 0.0, step_s] {
            let period = Period::starting_at(self.params.move_at_s() + from_s, step_s);
            let requests = self.requests().offered_in(period);
            let seconds = format!("{from_s} to {}", from_s + step_s);
            table.push_cells(&[&seconds, &requests.served().count(), &requests.unserved().count()]);
        }
        vec![table]
    }
}

/// Returns the server from `cache`, or else from the DNS server.
async fn look_up(host: &Host, cache: &mut Option<CacheEntry>) -> Option<HostId> {
    let now = host.scenario_time();
    if let Some(entry) = cache.filter(|entry| now < entry.expires) {
        let address = describe_address(host, entry.server);
        request_tracing::set_class(address);
        request_tracing::annotate(host, SpanKind::Processing, &format!("cache: {address}"));
        return Some(entry.server);
    }

    let response = dns::query(host, host_id(host, DNS_SERVER), SERVICE_NAME, TIMEOUT).await?;
    let DnsResponse::Address(address, ttl_s) = response else {
        return None;
    };
    let entry = CacheEntry {
        server: host_at_address(address),
        expires: now + Duration::from_secs(ttl_s.into()),
    };
    *cache = Some(entry);

    let address = describe_address(host, entry.server);
    request_tracing::set_class(address);
    let slot = request_tracing::hold_slot(host, "caches", address);
    let task_host = host.clone();
    host.spawn(async move {
        sleep_until(&task_host, entry.expires).await;
        drop(slot);
    });
    Some(entry.server)
}

fn describe_address(host: &Host, server: HostId) -> &'static str {
    if server == host_id(host, OLD_SERVER) {
        "old address"
    } else {
        "new address"
    }
}
