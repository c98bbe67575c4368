//! The `one-region` lesson: some users cannot connect, most of them in one region, but the region is only a confounder.
//!
//! The fault is in the IPv6 route of one provider, B. The failure rate of any group of users is therefore the fraction
//! of the group that uses both provider B and IPv6. If a group has no failures, nothing that it has in common with the
//! failing users can be the cause. However, the group with the highest failure rate is not necessarily where the fault
//! is.

use crate::components::{self, RequestLog};
use crate::dns::{self, DnsResponse};
use crate::evidence_tables::{EvidenceTable, decimal_millis, percentile};
use crate::http::{HttpConnection, HttpResponse, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions, Tolerance};
use crate::replication_helpers::partition;
use crate::simulation_helpers::{Period, host_id, paced_arrivals, with_timeout, workload_rng};
use rand::RngExt;
use schism_faults::schedule::Fault;
use schism_run::RunError;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::{host_address, host_at_address};
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::time::Duration;

const V6_FIRST: &str = "ipv6-first";
const PUBLIC: &str = "public-resolver";
const OTHER_REGION: &str = "other-region";
const LATE_FALLBACK: &str = "late-fallback";
const EYEBALLS: &str = "happy-eyeballs";
const NO_V6: &str = "no-ipv6";

const ALL: &str = "failure rate, all users";
const NORTH: &str = "failure rate, north";
const EAST: &str = "failure rate, east";
const BY_B: &str = "failure rate, provider B";
const BY_V6: &str = "failure rate, users with IPv6";
const BY_PUBLIC: &str = "failure rate, public resolver";
const CONNECTED: &str = "connected in time, B with IPv6";
const CONNECT_TIME: &str = "time to connect, B with IPv6";

const REGIONS: [&str; 3] = ["north", "east", "west"];
const NORTH_REGION: usize = 0;
const EAST_REGION: usize = 1;
const WEST_REGION: usize = 2;

const PROVIDERS: [&str; 2] = ["provider-a", "provider-b"];
const PROVIDER_A: usize = 0;
const PROVIDER_B: usize = 1;

/// The address families, as they appear in host names.
const V4: &str = "ipv4";
const V6: &str = "ipv6";

/// The time at which the route fails, in seconds.
const ROUTE_FAILS_AT_S: f64 = 4.0;
/// The start of the measurement window, in seconds.
const WINDOW_START_S: f64 = 5.0;
/// The length of the measurement window, in seconds.
const WINDOW_S: f64 = 10.0;

/// The lesson's parameters, documented with their symbols in `lessons/one-region.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneRegion {
    users_per_s: f64,
    north_b_share: f64,
    elsewhere_b_share: f64,
    b_ipv6_share: f64,
    a_ipv6_share: f64,
    public_share: f64,
    timeout_s: f64,
    ipv6_timeout_s: f64,
    fallback_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// The attributes of a user. They are encoded in the `kind` field of each of the user's requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct User {
    region: usize,
    provider: usize,
    has_v6: bool,
    is_public: bool,
}

impl User {
    // The layout of a request's kind.
    const PUBLIC_BIT: u32 = 0b01;
    const V6_BIT: u32 = 0b10;
    const PROVIDER_SHIFT: u32 = 2;
    const REGION_SHIFT: u32 = 3;

    fn kind(self) -> u32 {
        let mut kind = (self.region as u32) << Self::REGION_SHIFT;
        kind |= (self.provider as u32) << Self::PROVIDER_SHIFT;
        if self.has_v6 {
            kind |= Self::V6_BIT;
        }
        if self.is_public {
            kind |= Self::PUBLIC_BIT;
        }
        kind
    }

    fn from_kind(kind: u32) -> User {
        User {
            region: (kind >> Self::REGION_SHIFT) as usize % REGIONS.len(),
            provider: (kind >> Self::PROVIDER_SHIFT) as usize % PROVIDERS.len(),
            has_v6: kind & Self::V6_BIT != 0,
            is_public: kind & Self::PUBLIC_BIT != 0,
        }
    }

    fn is_affected(self) -> bool {
        self.provider == PROVIDER_B && self.has_v6
    }
}

/// The predicted failure rate of a group of users.
struct GroupPrediction {
    claim: &'static str,
    /// A fraction between 0 and 1.
    failure_rate: f64,
    users: f64,
    rationale: &'static str,
}

impl GroupPrediction {
    fn add_to(&self, claims: &mut Predictions, variant: &'static str) {
        let failed = (100.0 * self.failure_rate, "%");
        let tolerance = Tolerance::for_proportion(self.failure_rate, self.users);
        claims.add(self.claim, variant, failed, tolerance, self.rationale);
    }
}

impl OneRegion {
    fn provider_b_fraction(&self, region: usize) -> f64 {
        if region == NORTH_REGION {
            self.north_b_share
        } else {
            self.elsewhere_b_share
        }
    }

    /// Returns the fraction of all users who have provider B. The regions are equal in size.
    fn overall_provider_b_fraction(&self) -> f64 {
        (0..REGIONS.len())
            .map(|region| self.provider_b_fraction(region))
            .sum::<f64>()
            / REGIONS.len() as f64
    }

    /// Returns the time needed to connect.
    fn connect_ms(&self) -> f64 {
        2.0 * self.latency_ms as f64
    }

    /// Returns the number of users in the measurement window.
    fn measured_users(&self) -> f64 {
        self.users_per_s * WINDOW_S
    }

    fn ends_at_s(&self) -> f64 {
        WINDOW_START_S + WINDOW_S + self.timeout_s + 1.0
    }

    /// Returns the fraction of all users who use IPv6 through provider B.
    fn affected_fraction(&self) -> f64 {
        self.overall_provider_b_fraction() * self.b_ipv6_share
    }

    /// Predicts the failure rate of each group without a fix.
    fn groups(&self) -> Vec<GroupPrediction> {
        let all_users = self.measured_users();
        let users_per_region = all_users / REGIONS.len() as f64;
        let b_fraction = self.overall_provider_b_fraction();
        let v6_fraction = self.affected_fraction() + (1.0 - b_fraction) * self.a_ipv6_share;

        vec![
            GroupPrediction {
                claim: ALL,
                failure_rate: self.affected_fraction(),
                users: all_users,
                rationale: "the fraction of all users who use IPv6 through provider B",
            },
            GroupPrediction {
                claim: NORTH,
                failure_rate: self.provider_b_fraction(NORTH_REGION) * self.b_ipv6_share,
                users: users_per_region,
                rationale: "the fraction of northern users who use IPv6 through provider B",
            },
            GroupPrediction {
                claim: EAST,
                failure_rate: self.provider_b_fraction(EAST_REGION) * self.b_ipv6_share,
                users: users_per_region,
                rationale: "the fraction of eastern users who use IPv6 through provider B",
            },
            GroupPrediction {
                claim: BY_B,
                failure_rate: self.b_ipv6_share,
                users: all_users * b_fraction,
                rationale: "the fraction of provider B's users who use IPv6",
            },
            GroupPrediction {
                claim: BY_V6,
                failure_rate: self.affected_fraction() / v6_fraction,
                users: all_users * v6_fraction,
                rationale: "the fraction of IPv6 users whose provider is B",
            },
            GroupPrediction {
                claim: BY_PUBLIC,
                failure_rate: self.affected_fraction(),
                users: all_users * self.public_share,
                rationale: "the same rate as for all users, because the resolver makes no difference",
            },
        ]
    }

    /// Adds the predictions for a variant in which the affected users connect over IPv4.
    fn predict_fixed(&self, claims: &mut Predictions, variant: &'static str) {
        let rationale = "the affected users connect over IPv4 instead";
        claims.add(ALL, variant, (0.0, "%"), Absolute(1.0), rationale);
        claims.add(CONNECTED, variant, (100.0, "%"), Absolute(1.0), rationale);

        let (ipv6_wait_s, rationale) = match variant {
            LATE_FALLBACK => (
                self.ipv6_timeout_s,
                "the full IPv6 timeout, then a round trip over IPv4",
            ),
            EYEBALLS => (self.fallback_s, "IPv6's head start, then a round trip over IPv4"),
            _ => (0.0, "a round trip over IPv4"),
        };
        let connect_time = (1000.0 * ipv6_wait_s + self.connect_ms(), "ms");
        claims.add(CONNECT_TIME, variant, connect_time, Relative(0.15), rationale);
    }
}

/// The lesson's simulation state. The detail of each request is its progress.
type Sim = components::LessonSim<OneRegion, (), RequestProgress>;

#[derive(Debug, Clone, Copy, Default)]
struct RequestProgress {
    is_resolved: bool,
    /// The time taken to connect, excluding the DNS lookup.
    connect_time: Option<Duration>,
}

describe_model!(OneRegion, "one-region");

impl LessonModel for OneRegion {
    fn bounds(&self) -> Vec<ParameterBound> {
        let connect_s = self.connect_ms() / 1000.0;
        vec![
            ("tick_ms", 1.0..=self.latency_ms as f64),
            ("timeout_s", 10.0 * connect_s..=15.0),
            ("ipv6_timeout_s", 2.0 * connect_s..=self.timeout_s - 5.0 * connect_s),
            ("fallback_s", 2.0 * connect_s..=self.timeout_s - 5.0 * connect_s),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("lost_at_s", ROUTE_FAILS_AT_S),
            ("measured_from_s", WINDOW_START_S),
            ("measured_until_s", WINDOW_START_S + WINDOW_S),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for group in self.groups() {
            group.add_to(claims, V6_FIRST);
        }

        let rationale =
            "the broken route is at the user's provider, so changing the resolver or the servers does not help";
        let unchanged = GroupPrediction {
            claim: ALL,
            failure_rate: self.affected_fraction(),
            users: self.measured_users(),
            rationale,
        };
        unchanged.add_to(claims, PUBLIC);
        unchanged.add_to(claims, OTHER_REGION);

        for variant in [V6_FIRST, PUBLIC, OTHER_REGION] {
            claims.add(
                CONNECTED,
                variant,
                (0.0, "%"),
                Absolute(1.0),
                "IPv6 gets no response, and there is no fallback",
            );
        }

        for variant in [LATE_FALLBACK, EYEBALLS, NO_V6] {
            self.predict_fixed(claims, variant);
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        // The loop replaces each arrival's kind with one that encodes a random user.
        let placeholder_kind = 0;
        let mut load = paced_arrivals(
            &mut stream,
            self.users_per_s,
            WINDOW_START_S + WINDOW_S,
            placeholder_kind,
        );

        for arrival in &mut load {
            // Sample a `u32`, because a `usize` range gives different values on 32-bit targets.
            let region = stream.random_range(0..REGIONS.len() as u32) as usize;
            let is_b = stream.random_bool(self.provider_b_fraction(region));
            let has_v6 = stream.random_bool(if is_b { self.b_ipv6_share } else { self.a_ipv6_share });
            let is_public = stream.random_bool(self.public_share);

            let provider = if is_b { PROVIDER_B } else { PROVIDER_A };
            let user = User {
                region,
                provider,
                has_v6,
                is_public,
            };
            arrival.kind = user.kind();
        }
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let names = REGIONS.map(|region| server_name(region, V6));
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        vec![partition(
            [&[PROVIDERS[PROVIDER_B]], &names],
            ROUTE_FAILS_AT_S,
            self.ends_at_s() - ROUTE_FAILS_AT_S,
        )]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut sim = Sim::deploy(self, setup, self.tick_ms, self.ends_at_s(), self.latency_ms);
        for name in REGIONS
            .iter()
            .flat_map(|region| [server_name(region, V4), server_name(region, V6)])
        {
            sim = sim.host(&name, |_, host| serve(host, async |_, _| HttpResponse::ok()));
        }
        for name in PROVIDERS.map(provider_resolver).into_iter().chain([PUBLIC.to_string()]) {
            sim = sim.host(&name, |_, host| dns::serve(host, resolve));
        }
        sim.hosts(PROVIDERS.len(), |index| PROVIDERS[index].into(), Sim::users)
            .run(Sim::measure, Sim::evidence)
    }
}

/// Returns the host name of a region's server in an address family.
fn server_name(region: &str, family: &str) -> String {
    format!("{region}-{family}")
}

fn provider_resolver(provider: &str) -> String {
    format!("resolver-of-{provider}")
}

/// Resolves any name of the service, such as `ipv6.north.shop.example.`.
async fn resolve(host: &Host, name: String) -> DnsResponse {
    let mut labels = name.split('.');
    let Some(family) = labels.next() else {
        return DnsResponse::Failure;
    };
    let Some(region) = labels.next() else {
        return DnsResponse::Failure;
    };

    let found = host.sim_state().host_by_name(&server_name(region, family));
    found.map_or(DnsResponse::Failure, |server| {
        DnsResponse::Address(host_address(server), 60)
    })
}

impl Sim {
    /// Runs the users of one provider.
    async fn users(self: Rc<Self>, host: Host, provider: usize) {
        self.offer_kinds(host, |kind| User::from_kind(kind).provider == provider, Sim::request)
            .await;
    }

    async fn request(&self, host: &Host, number: usize) -> bool {
        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        with_timeout(timeout, self.fetch(host, number))
            .await
            .flatten()
            .is_some()
    }

    /// Performs the request with index `number`: resolves the server's addresses, connects, and gets the page.
    async fn fetch(&self, host: &Host, number: usize) -> Option<HttpResponse> {
        let user = User::from_kind(self.load[number].kind);
        let region = if self.variant == OTHER_REGION && user.region == NORTH_REGION {
            REGIONS[EAST_REGION]
        } else {
            REGIONS[user.region]
        };

        let v4 = self.look_up(host, user, V4, region).await?;
        let v6 = if user.has_v6 && self.variant != NO_V6 {
            Some(self.look_up(host, user, V6, region).await?)
        } else {
            None
        };
        self.detail(number).is_resolved = true;

        let started = host.scenario_time();
        let mut connection = self.connect(host, &v4, v6.as_deref()).await.ok()?;
        self.detail(number).connect_time = Some(host.scenario_time() - started);
        connection.get("/").await.ok()
    }

    /// Resolves a region's service name to a host name.
    async fn look_up(&self, host: &Host, user: User, family: &str, region: &str) -> Option<String> {
        let resolver = if user.is_public || self.variant == PUBLIC {
            PUBLIC.to_string()
        } else {
            provider_resolver(PROVIDERS[user.provider])
        };

        let name = format!("{family}.{region}.shop.example.");
        let limit = Duration::from_secs_f64(self.params.timeout_s);
        match dns::query(host, host_id(host, &resolver), &name, limit).await? {
            DnsResponse::Address(address, _) => Some(host.sim_state().host_name(host_at_address(address)).to_string()),
            DnsResponse::Delegation(..) | DnsResponse::Failure => None,
        }
    }

    /// Connects over IPv6 if the user has it, with the variant's fallback to IPv4.
    async fn connect(&self, host: &Host, v4: &str, v6: Option<&str>) -> io::Result<HttpConnection> {
        let Some(v6) = v6 else {
            return HttpConnection::open(host, v4).await;
        };

        let mut over_v6 = std::pin::pin!(HttpConnection::open(host, v6));
        let ipv6_head_start_s = match self.variant {
            LATE_FALLBACK => self.params.ipv6_timeout_s,
            EYEBALLS => self.params.fallback_s,
            _ => return over_v6.await,
        };

        match tokio::time::timeout(Duration::from_secs_f64(ipv6_head_start_s), &mut over_v6).await {
            Ok(Ok(connection)) => Ok(connection),
            Err(_elapsed) if self.variant == EYEBALLS => {
                let mut over_v4 = std::pin::pin!(HttpConnection::open(host, v4));
                // Use the first connection that succeeds (RFC 8305).
                tokio::select! {
                    biased;
                    Ok(connection) = &mut over_v6 => Ok(connection),
                    connection = &mut over_v4 => connection,
                }
            }
            // IPv6 has failed, or is abandoned after its timeout.
            _ => HttpConnection::open(host, v4).await,
        }
    }

    /// Returns a group's requests in the measurement window.
    fn measured_requests(&self, is_member: fn(User) -> bool) -> RequestLog<RequestProgress> {
        self.requests()
            .offered_in(Period::starting_at(WINDOW_START_S, WINDOW_S))
            .filter(|request| is_member(User::from_kind(request.kind)))
    }

    fn measure(&self) -> Vec<Measurement> {
        let failure_rate = |group: fn(User) -> bool| self.measured_requests(group).percent(|request| !request.ok);
        let affected = self.measured_requests(User::is_affected);
        let median = percentile(affected.iter().filter_map(|request| request.detail.connect_time), 0.5);

        vec![
            Measurement::new(ALL, failure_rate(|_| true)),
            Measurement::new(NORTH, failure_rate(|user| user.region == NORTH_REGION)),
            Measurement::new(EAST, failure_rate(|user| user.region == EAST_REGION)),
            Measurement::new(BY_B, failure_rate(|user| user.provider == PROVIDER_B)),
            Measurement::new(BY_V6, failure_rate(|user| user.has_v6)),
            Measurement::new(BY_PUBLIC, failure_rate(|user| user.is_public)),
            Measurement::new(CONNECTED, 100.0 - failure_rate(User::is_affected)),
            Measurement::new(CONNECT_TIME, median.map_or(f64::NAN, decimal_millis)),
        ]
    }

    /// Builds one table of outcomes for each user attribute.
    fn evidence(&self) -> Vec<EvidenceTable> {
        GROUPS
            .iter()
            .map(|(attribute, groups)| self.outcome_table(attribute, groups))
            .collect()
    }

    fn outcome_table(&self, attribute: &str, groups: &[Group]) -> EvidenceTable {
        let header = [
            attribute,
            "users",
            "name resolved",
            "connected",
            "timed out",
            "failure rate",
        ];
        let mut table = EvidenceTable::new(format!("users over ten seconds, by {attribute}"), &header);

        for (name, is_member) in groups {
            let users = self.measured_requests(*is_member);
            let resolved = users.filter(|request| request.detail.is_resolved).count();
            let failure_rate = format!("{:.0} %", users.percent(|request| !request.ok));
            table.push_cells(&[
                name,
                &users.count(),
                &resolved,
                &users.served().count(),
                &users.unserved().count(),
                &failure_rate,
            ]);
        }
        table
    }
}

/// A group of users: its name and its membership predicate.
type Group = (&'static str, fn(User) -> bool);

/// The user attributes, each with its groups.
const GROUPS: [(&str, &[Group]); 4] = [
    (
        "region",
        &[
            (REGIONS[NORTH_REGION], |user| user.region == NORTH_REGION),
            (REGIONS[EAST_REGION], |user| user.region == EAST_REGION),
            (REGIONS[WEST_REGION], |user| user.region == WEST_REGION),
        ],
    ),
    (
        "provider",
        &[
            ("A", |user| user.provider == PROVIDER_A),
            ("B", |user| user.provider == PROVIDER_B),
        ],
    ),
    (
        "address",
        &[
            ("IPv4 only", |user| !user.has_v6),
            ("IPv4 and IPv6", |user| user.has_v6),
        ],
    ),
    (
        "resolver",
        &[
            ("A's", |user| user.provider == PROVIDER_A && !user.is_public),
            ("B's", |user| user.provider == PROVIDER_B && !user.is_public),
            ("public", |user| user.is_public),
        ],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_round_trips_through_request_kind() {
        for kind in 0..24 {
            assert_eq!(User::from_kind(kind).kind(), kind);
        }
    }
}
