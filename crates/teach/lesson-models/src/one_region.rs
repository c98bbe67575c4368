//! The `one-region` lesson: some users cannot connect, most of them in one region, but the region is only a confounder.
//!
//! The fault is in the IPv6 route of one provider, B. The failure rate of any group of users is therefore the fraction
//! of the group that uses both provider B and IPv6. If a group has no failures, nothing that it has in common with the
//! failing users can be the cause. However, the group with the highest failure rate is not necessarily where the fault
//! is.

mod users;

use crate::components::{self, RequestLog};
use crate::dns::{self, DnsResponse};
use crate::evidence_tables::{EvidenceTable, decimal_millis, percentile};
use crate::http::{HttpConnection, HttpResponse, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::replication_helpers::partition;
use crate::request_tracing;
use crate::simulation_helpers::{Period, host_id, paced_arrivals, with_timeout, workload_rng};
use crate::traced_request::Route;
use rand::RngExt;
use schism_faults::schedule::Fault;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::{host_address, host_at_address};
use serde::{Deserialize, Serialize};
use std::io;
use std::time::Duration;
use users::{ATTRIBUTES, Family, Group, Provider, Region, User};

const V6_FIRST: &str = "ipv6-first";
const PUBLIC: &str = "public-resolver";
const OTHER_REGION: &str = "other-region";
const EYEBALLS: &str = "happy-eyeballs";

const CONNECT_TIME: &str = "time to connect, B with IPv6";
/// The groups whose failure rates are predicted and measured, named by their claims.
const CLAIMED_GROUPS: [Group; 5] = [
    ("failure rate, all users", |_| true),
    ("failure rate, north", |user| user.region == Region::North),
    ("failure rate, provider A", |user| user.provider == Provider::A),
    ("failure rate, IPv4 only", |user| !user.has_v6),
    ("failure rate, B with IPv6", User::is_affected),
];

const USERS_PER_S: f64 = 80.0;
/// The fraction of provider A's users who have IPv6.
const A_IPV6_SHARE: f64 = 0.6;
/// The fraction of users who use the public resolver instead of their provider's.
const PUBLIC_SHARE: f64 = 0.3;
/// The period whose users are measured. The route fails at its start.
const MEASURED: Period = Period::new(2.0, 12.0);
const LATENCY_MS: u64 = 20;
const TICK_MS: u64 = 1;

/// The lesson's parameters, documented with their symbols in `lessons/one-region.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneRegion {
    north_b_percent: f64,
    elsewhere_b_percent: f64,
    b_ipv6_percent: f64,
    timeout_s: f64,
    fallback_ms: u64,
}

impl OneRegion {
    /// Returns the fraction of all users who have exactly the attributes of `user`. The regions are equal in size.
    fn share_of(&self, user: User) -> f64 {
        let share_if = |has_attribute: bool, share: f64| if has_attribute { share } else { 1.0 - share };
        let b_share = match user.region {
            Region::North => self.north_b_percent / 100.0,
            Region::East | Region::West => self.elsewhere_b_percent / 100.0,
        };
        let v6_share = match user.provider {
            Provider::A => A_IPV6_SHARE,
            Provider::B => self.b_ipv6_percent / 100.0,
        };

        share_if(user.provider == Provider::B, b_share)
            * share_if(user.has_v6, v6_share)
            * share_if(user.is_public, PUBLIC_SHARE)
            / Region::ALL.len() as f64
    }

    /// Returns the fraction of all users who belong to a group.
    fn share_of_group(&self, is_member: impl Fn(User) -> bool) -> f64 {
        let members = User::all().filter(|user| is_member(*user));
        members.fold(0.0, |share, user| share + self.share_of(user))
    }

    fn duration_s(&self) -> f64 {
        MEASURED.until_s + self.timeout_s + 1.0
    }
}

type Sim = components::LessonSim<OneRegion, (), RequestProgress>;

#[derive(Debug, Clone, Copy, Default)]
struct RequestProgress {
    is_resolved: bool,
    /// The time taken to connect, excluding the DNS lookup.
    connect_time: Option<Duration>,
}

describe_model!(OneRegion, "one-region");

impl LessonModel for OneRegion {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("users_per_s", USERS_PER_S),
            ("a_ipv6_percent", 100.0 * A_IPV6_SHARE),
            ("public_percent", 100.0 * PUBLIC_SHARE),
            ("round_trip_ms", 2.0 * LATENCY_MS as f64),
            ("fault_at_s", MEASURED.from_s),
            ("load_until_s", MEASURED.until_s),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for (claim, is_member) in CLAIMED_GROUPS {
            let share = self.share_of_group(is_member);
            let affected = self.share_of_group(|user| is_member(user) && user.is_affected()) / share;
            let users = share * USERS_PER_S * MEASURED.duration_s();
            let standard_error = (affected * (1.0 - affected) / users).sqrt();

            for variant in [V6_FIRST, PUBLIC, OTHER_REGION] {
                let tolerance = Absolute(100.0 * 4.5 * standard_error);
                let rationale = "the share of the group that uses IPv6 through provider B";
                claims.add(claim, variant, (100.0 * affected, "%"), tolerance, rationale);
            }
            let rationale = "the affected users connect over IPv4 instead";
            claims.add(claim, EYEBALLS, (0.0, "%"), Absolute(0.0), rationale);
        }

        let connect_time = ((self.fallback_ms + 2 * LATENCY_MS) as f64, "ms");
        let tolerance = Absolute(2.0 * TICK_MS as f64);
        let rationale = "IPv6's head start, then a round trip over IPv4";
        claims.add(CONNECT_TIME, EYEBALLS, connect_time, tolerance, rationale);
    }

    /// Returns one request per user, whose kind is the index of the user's attributes in `User::all`.
    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let mut load = paced_arrivals(&mut stream, USERS_PER_S, MEASURED.until_s, 0);

        for arrival in &mut load {
            let mut remaining: f64 = stream.random_range(0.0..1.0);
            for (kind, user) in (0..).zip(User::all()) {
                arrival.kind = kind;
                remaining -= self.share_of(user);
                if remaining < 0.0 {
                    break;
                }
            }
        }
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let servers = Region::ALL.map(|region| region.server(Family::V6));
        let servers = servers.each_ref().map(String::as_str);
        let groups: [&[&str]; 2] = [&[Provider::B.name()], &servers];
        vec![partition(groups, MEASURED.from_s, self.duration_s() - MEASURED.from_s)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut sim = Sim::deploy(self, setup, TICK_MS, self.duration_s(), LATENCY_MS);
        for region in Region::ALL {
            for family in [Family::V4, Family::V6] {
                let server = |_, host| serve(host, async |_, _| HttpResponse::ok());
                sim = sim.host(&region.server(family), server);
            }
        }
        for provider in Provider::ALL {
            sim = sim.host(provider.resolver(), |_, host| dns::serve(host, resolve)).host(
                provider.name(),
                move |sim, host| {
                    sim.offer_kinds(
                        host,
                        move |kind| User::from_kind(kind).provider == provider,
                        Sim::request,
                    )
                },
            );
        }
        sim.host(PUBLIC, |_, host| dns::serve(host, resolve))
            .run(Sim::measure, Sim::evidence)
    }
}

/// Resolves any name of the service, such as `north-ipv6.shop.example.`.
async fn resolve(host: &Host, name: String) -> DnsResponse {
    const TTL_S: u32 = 60;

    let server = name.split('.').next();
    match server.and_then(|server| host.sim_state().host_by_name(server)) {
        Some(server) => DnsResponse::Address(host_address(server), TTL_S),
        None => DnsResponse::Failure,
    }
}

impl Sim {
    async fn request(&self, host: &Host, number: usize) -> bool {
        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        let Some(response) = with_timeout(timeout, self.fetch(host, number)).await else {
            request_tracing::set_class("times out");
            return false;
        };
        response.is_some()
    }

    /// Performs the request with index `number`: resolves the server's addresses, connects, and gets the page.
    async fn fetch(&self, host: &Host, number: usize) -> Option<HttpResponse> {
        let user = User::from_kind(self.load[number].kind);
        request_tracing::set_place(&user.place());

        let v4 = self.look_up(host, user, Family::V4).await?;
        let v6 = if user.has_v6 {
            Some(self.look_up(host, user, Family::V6).await?)
        } else {
            None
        };
        self.detail(number).is_resolved = true;

        let started = host.scenario_time();
        let connection = match v6 {
            Some(v6) if self.variant == EYEBALLS => self.connect_with_fallback(host, user, &v6, &v4).await,
            Some(v6) => HttpConnection::open(host, &v6).await,
            None => HttpConnection::open(host, &v4).await,
        };
        self.detail(number).connect_time = Some(host.scenario_time() - started);
        connection.ok()?.get("/").await.ok()
    }

    /// Returns the name of the host that serves `user` in an address family.
    async fn look_up(&self, host: &Host, user: User, family: Family) -> Option<String> {
        let region = match user.region {
            Region::North if self.variant == OTHER_REGION => Region::East,
            region => region,
        };
        let resolver = if user.is_public || self.variant == PUBLIC {
            PUBLIC
        } else {
            user.provider.resolver()
        };

        let name = format!("{}.shop.example.", region.server(family));
        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        let DnsResponse::Address(address, _) = dns::query(host, host_id(host, resolver), &name, timeout).await? else {
            return None;
        };
        Some(host.sim_state().host_name(host_at_address(address)).to_string())
    }

    /// Gives IPv6 a head start, and then uses the first connection that opens (Happy Eyeballs, RFC 8305).
    async fn connect_with_fallback(&self, host: &Host, user: User, v6: &str, v4: &str) -> io::Result<HttpConnection> {
        let started = host.scenario_time();
        let mut over_v6 = std::pin::pin!(HttpConnection::open(host, v6));
        let head_start = Duration::from_millis(self.params.fallback_ms);
        if let Some(opened) = with_timeout(head_start, &mut over_v6).await {
            return opened;
        }

        // The attempt is not abandoned, so the tracer cannot know that it has had no response.
        request_tracing::set_class("falls back to IPv4");
        if let Some(context) = request_tracing::current_context() {
            let route = Route::OneWay(user.place().into(), v6.into());
            context.begin_span_on(route, started, SpanKind::Lost, "connect: no response");
        }

        tokio::select! {
            biased;
            Ok(connection) = over_v6 => Ok(connection),
            connection = HttpConnection::open(host, v4) => connection,
        }
    }

    fn measured_requests(&self, is_member: fn(User) -> bool) -> RequestLog<RequestProgress> {
        let requests = self.requests().offered_in(MEASURED);
        requests.filter(|request| is_member(User::from_kind(request.kind)))
    }

    fn measure(&self) -> Vec<Measurement> {
        let mut measured = Vec::new();
        for (claim, is_member) in CLAIMED_GROUPS {
            let failure_rate = self.measured_requests(is_member).percent(|request| !request.ok);
            measured.push(Measurement::new(claim, failure_rate));
        }

        let affected = self.measured_requests(User::is_affected);
        let median = percentile(affected.iter().filter_map(|request| request.detail.connect_time), 0.5);
        measured.push(Measurement::new(CONNECT_TIME, median.map_or(f64::NAN, decimal_millis)));
        measured
    }

    /// Builds one table of outcomes for each attribute of the users.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let table = |(attribute, groups)| self.outcome_table(attribute, groups);
        ATTRIBUTES.into_iter().map(table).collect()
    }

    fn outcome_table(&self, attribute: &str, groups: &[Group]) -> EvidenceTable {
        let header = [attribute, "users", "name resolved", "timed out", "failure rate"];
        let mut table = EvidenceTable::new(format!("users by {attribute}"), &header);

        for (name, is_member) in groups {
            let users = self.measured_requests(*is_member);
            let resolved = users.filter(|request| request.detail.is_resolved).count();
            let failed = users.unserved().count();
            let failure_rate = format!("{:.0} %", users.percent(|request| !request.ok));
            table.push_cells(&[name, &users.count(), &resolved, &failed, &failure_rate]);
        }
        table
    }
}
