//! one-region: some users cannot connect, most of them in one region, and the region has nothing to do with it.
//!
//! What is broken is the way of one provider's IPv6. Of a group of users so many cannot connect as have that provider and
//! IPv6: P(fails | group) = P(B and IPv6 | group). A group in which nobody fails rules out all that it has in common with
//! those who fail; the group in which most fail need not be where the fault is.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions, Tolerance};
use super::consensus::cut;
use super::dns::{self, Answer, address, host_at};
use super::evidence::{Table, percentile};
use super::http::{Connection, Reply, serve};
use super::kit::{self, Requests};
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{load_stream, named, paced, within};
use rand::RngExt;
use schism::fault::model::Fault;
use schism::host::Host;
use schism::run::RunError;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::time::Duration;

const V6_FIRST: &str = "ipv6-first";
const PUBLIC: &str = "public-resolver";
const ELSEWHERE: &str = "other-region";
const LATE: &str = "late-fallback";
const EYEBALLS: &str = "happy-eyeballs";
const NO_V6: &str = "no-ipv6";

const ALL: &str = "cannot connect, of all users";
const NORTH: &str = "cannot connect, of the north";
const EAST: &str = "cannot connect, of the east";
const BY_B: &str = "cannot connect, of provider B";
const BY_V6: &str = "cannot connect, of those with IPv6";
const BY_PUBLIC: &str = "cannot connect, of the public resolver's";
const REACHED: &str = "connected in time, of B with IPv6";
const TAKES: &str = "to connect, of B with IPv6";

const REGIONS: [&str; 3] = ["north", "east", "west"];
const PROVIDERS: [&str; 2] = ["provider-a", "provider-b"];
/// The address families, as they stand in names of hosts.
const V4: &str = "ipv4";
const V6: &str = "ipv6";

/// When the way is lost, in seconds.
const LOST_AT_S: f64 = 4.0;
/// When the first user that is judged comes, in seconds.
const JUDGED_AT_S: f64 = 5.0;
/// How long users come that are judged, in seconds.
const JUDGED_S: f64 = 10.0;

/// The parameters, which are documented with their symbols in `stories/one-region.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OneRegion {
    users_per_s: f64,
    north_b_share: f64,
    elsewhere_b_share: f64,
    b_ipv6_share: f64,
    a_ipv6_share: f64,
    public_share: f64,
    timeout_s: f64,
    gives_up_s: f64,
    fallback_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// Whom a request is from: a kind of the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct User {
    region: usize,
    provider: usize,
    has_v6: bool,
    is_public: bool,
}

impl User {
    fn kind(self) -> u32 {
        let User { region, provider, has_v6, is_public } = self;
        (region * 8 + provider * 4 + usize::from(has_v6) * 2 + usize::from(is_public)) as u32
    }

    fn of(kind: u32) -> User {
        let bit = |place: u32| kind >> place & 1 == 1;
        let region = (kind >> 3) as usize % REGIONS.len();
        User { region, provider: usize::from(bit(2)), has_v6: bit(1), is_public: bit(0) }
    }

    fn is_cut_off(self) -> bool {
        self.provider == 1 && self.has_v6
    }
}

impl OneRegion {
    fn b_share(&self, region: usize) -> f64 {
        if region == 0 { self.north_b_share } else { self.elsewhere_b_share }
    }

    /// The share of all users that provider B has: the regions are equal.
    fn b_of_all(&self) -> f64 {
        (0..REGIONS.len()).map(|region| self.b_share(region)).sum::<f64>() / REGIONS.len() as f64
    }

    /// How long a connection takes.
    fn connect_ms(&self) -> f64 {
        2.0 * self.latency_ms as f64
    }

    /// Users who are judged.
    fn judged(&self) -> f64 {
        self.users_per_s * JUDGED_S
    }

    fn ends_at_s(&self) -> f64 {
        JUDGED_AT_S + JUDGED_S + self.timeout_s + 1.0
    }

    /// Whom the fault meets while nothing is done about it: the share of each group, and how large the group is.
    fn groups(&self) -> Vec<(&'static str, f64, f64, &'static str)> {
        let (all, b, b_v6) = (self.judged(), self.b_of_all(), self.b_ipv6_share);
        let v6 = b * b_v6 + (1.0 - b) * self.a_ipv6_share;
        let region = all / REGIONS.len() as f64;
        vec![
            (ALL, b * b_v6, all, "P(B) P(IPv6 | B)"),
            (NORTH, self.b_share(0) * b_v6, region, "P(B | north) P(IPv6 | B)"),
            (EAST, self.b_share(1) * b_v6, region, "P(B | east) P(IPv6 | B)"),
            (BY_B, b_v6, all * b, "P(IPv6 | B)"),
            (BY_V6, b * b_v6 / v6, all * v6, "P(B | IPv6) = P(B) P(IPv6 | B) / P(IPv6)"),
            (BY_PUBLIC, b * b_v6, all * self.public_share, "as of all: whom one asks changes nothing"),
        ]
    }
}

/// Each request records how far it got.
type Scene = kit::Scene<OneRegion, (), Progress>;

#[derive(Debug, Clone, Copy, Default)]
struct Progress {
    is_resolved: bool,
    /// How long it took to connect, after the look-up.
    connected_ns: Option<u64>,
}

impl Model for OneRegion {
    fn bounds(&self) -> Vec<Bound> {
        let connect_s = self.connect_ms() / 1000.0;
        vec![
            ("tick_ms", 1.0..=self.latency_ms as f64),
            ("timeout_s", 10.0 * connect_s..=15.0),
            ("gives_up_s", 2.0 * connect_s..=self.timeout_s - 5.0 * connect_s),
            ("fallback_s", 2.0 * connect_s..=self.timeout_s - 5.0 * connect_s),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![("lost_at_s", LOST_AT_S), ("judged_at_s", JUDGED_AT_S), ("judged_until_s", JUDGED_AT_S + JUDGED_S)]
    }

    fn claim(&self, claims: &mut Predictions) {
        let groups = self.groups();
        for (claim, share, among, because) in &groups {
            claims.add(claim, V6_FIRST, (100.0 * share, "%"), Tolerance::of_sample(*share, *among), *because);
        }
        let (_, share, among, _) = groups[0];
        let because = "neither resolver nor servers are on the way that is lost";
        for variant in [PUBLIC, ELSEWHERE] {
            claims.add(ALL, variant, (100.0 * share, "%"), Tolerance::of_sample(share, among), because);
        }
        for variant in [V6_FIRST, PUBLIC, ELSEWHERE] {
            claims.add(REACHED, variant, (0.0, "%"), Within(1.0), "no answer comes by IPv6, and nothing else is tried");
        }
        let connect_ms = self.connect_ms();
        for (variant, takes_ms, because) in [
            (LATE, 1000.0 * self.gives_up_s + connect_ms, "the whole wait for IPv6, then a round trip by IPv4"),
            (EYEBALLS, 1000.0 * self.fallback_s + connect_ms, "the head start of IPv6, then a round trip by IPv4"),
            (NO_V6, connect_ms, "a round trip by IPv4"),
        ] {
            claims.add(ALL, variant, (0.0, "%"), Within(1.0), "IPv4 works");
            claims.add(REACHED, variant, (100.0, "%"), Within(1.0), "IPv4 works");
            claims.add(TAKES, variant, (takes_ms, "ms"), Share(0.15), because);
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let mut load = paced(&mut stream, self.users_per_s, JUDGED_AT_S + JUDGED_S, 0);
        for arrival in &mut load {
            // Of a fixed width: a range of usize draws otherwise where that has 32 bits.
            let region = stream.random_range(0..REGIONS.len() as u32) as usize;
            let is_b = stream.random_bool(self.b_share(region));
            let has_v6 = stream.random_bool(if is_b { self.b_ipv6_share } else { self.a_ipv6_share });
            let is_public = stream.random_bool(self.public_share);
            arrival.kind = User { region, provider: usize::from(is_b), has_v6, is_public }.kind();
        }
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let names = REGIONS.map(|region| server(region, V6));
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        vec![cut([&[PROVIDERS[1]], &names], LOST_AT_S, self.ends_at_s() - LOST_AT_S)]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        let mut world = Scene::deploy(self, setup, self.tick_ms, self.ends_at_s(), self.latency_ms);
        for name in REGIONS.iter().flat_map(|region| [server(region, V4), server(region, V6)]) {
            world = world.host(&name, |_, host| serve(host, async |_, _| Reply::ok()));
        }
        for name in PROVIDERS.map(own_resolver).into_iter().chain([PUBLIC.to_string()]) {
            world = world.host(&name, |_, host| dns::serve(host, resolve));
        }
        world.hosts(PROVIDERS.len(), |index| PROVIDERS[index].into(), Scene::users).run(Scene::measure, Scene::evidence)
    }
}

/// The address of a region's servers in a family.
fn server(region: &str, family: &str) -> String {
    format!("{region}-{family}")
}

fn own_resolver(provider: &str) -> String {
    format!("resolver-of-{provider}")
}

/// A resolver that knows all names of the service: `ipv6.north.shop.example.` and the like.
async fn resolve(host: &Host, name: String) -> Answer {
    let mut labels = name.split('.');
    let found =
        labels.next().zip(labels.next()).and_then(|(family, region)| host.fabric().host(&server(region, family)));
    found.map_or(Answer::Failure, |server| Answer::Address(address(server), 60))
}

impl Scene {
    /// The users of one provider.
    async fn users(self: Rc<Self>, host: Host, provider: usize) {
        self.offer_kinds(host, |kind| User::of(kind).provider == provider, Scene::request).await;
    }

    async fn request(&self, host: &Host, number: usize) -> bool {
        within(self.p.timeout_s, self.ask(host, number)).await.flatten().is_some()
    }

    async fn ask(&self, host: &Host, number: usize) -> Option<Reply> {
        let user = User::of(self.load[number].kind);
        let region = if self.variant == ELSEWHERE && user.region == 0 { REGIONS[1] } else { REGIONS[user.region] };
        let v4 = self.look_up(host, user, V4, region).await?;
        let v6 = match user.has_v6 && self.variant != NO_V6 {
            true => Some(self.look_up(host, user, V6, region).await?),
            false => None,
        };
        self.detail(number).is_resolved = true;
        let from_ns = host.now_ns();
        let mut connection = self.connect(host, &v4, v6.as_deref()).await.ok()?;
        self.detail(number).connected_ns = Some(host.now_ns() - from_ns);
        connection.get("/").await.ok()
    }

    /// The name of the host that a name leads to.
    async fn look_up(&self, host: &Host, user: User, family: &str, region: &str) -> Option<String> {
        let resolver = match user.is_public || self.variant == PUBLIC {
            true => PUBLIC.to_string(),
            false => own_resolver(PROVIDERS[user.provider]),
        };
        let name = format!("{family}.{region}.shop.example.");
        let limit = Duration::from_secs_f64(self.p.timeout_s);
        match dns::ask(host, named(host, &resolver), &name, limit).await? {
            Answer::Address(address, _) => Some(host.fabric().name(host_at(address)).to_string()),
            Answer::Delegation(..) | Answer::Failure => None,
        }
    }

    async fn connect(&self, host: &Host, v4: &str, v6: Option<&str>) -> io::Result<Connection> {
        let Some(v6) = v6 else { return Connection::open(host, v4).await };
        let mut six = std::pin::pin!(Connection::open(host, v6));
        let first_s = match self.variant {
            LATE => self.p.gives_up_s,
            EYEBALLS => self.p.fallback_s,
            _ => return six.await,
        };
        match tokio::time::timeout(Duration::from_secs_f64(first_s), &mut six).await {
            Ok(Ok(connection)) => Ok(connection),
            Err(_) if self.variant == EYEBALLS => {
                let mut four = std::pin::pin!(Connection::open(host, v4));
                // The first that is there (RFC 8305); one that fails leaves it to the other.
                tokio::select! {
                    biased;
                    Ok(connection) = &mut six => Ok(connection),
                    connection = &mut four => connection,
                }
            }
            _ => Connection::open(host, v4).await,
        }
    }

    /// The requests of a group of users that are judged.
    fn judged(&self, is_member: fn(User) -> bool) -> Requests<Progress> {
        self.requests()
            .offered((JUDGED_AT_S, JUDGED_AT_S + JUDGED_S))
            .filter(|request| is_member(User::of(request.kind)))
    }

    fn measure(&self) -> Vec<Measurement> {
        let failing = |group: fn(User) -> bool| self.judged(group).percent(|request| !request.ok);
        let cut_off = self.judged(User::is_cut_off);
        let median_ns = percentile(cut_off.iter().filter_map(|request| request.detail.connected_ns), 0.5);
        vec![
            Measurement::new(ALL, failing(|_| true)),
            Measurement::new(NORTH, failing(|user| user.region == 0)),
            Measurement::new(EAST, failing(|user| user.region == 1)),
            Measurement::new(BY_B, failing(|user| user.provider == 1)),
            Measurement::new(BY_V6, failing(|user| user.has_v6)),
            Measurement::new(BY_PUBLIC, failing(|user| user.is_public)),
            Measurement::new(REACHED, 100.0 - failing(User::is_cut_off)),
            Measurement::new(TAKES, median_ns.map_or(f64::NAN, |ns| ns as f64 / 1e6)),
        ]
    }

    /// The users' reports by what they have in common, one table for each.
    fn evidence(&self) -> Vec<Table> {
        let table = |(by, groups): (&str, &[Group])| {
            let header = [by, "users", "name resolved", "connected", "timed out", "share"];
            let mut table = Table::new(format!("ten seconds of users, by {by}"), &header);
            for (name, is_member) in groups {
                let users = self.judged(*is_member);
                let resolved = users.filter(|request| request.detail.is_resolved).count();
                let share = format!("{:.0} %", users.percent(|request| !request.ok));
                table.cells(&[
                    name,
                    &users.count(),
                    &resolved,
                    &users.served().count(),
                    &users.unserved().count(),
                    &share,
                ]);
            }
            table
        };
        GROUPS.map(table).into()
    }
}

/// Users who have something in common: its name, and whether one has it.
type Group = (&'static str, fn(User) -> bool);

/// What users can have in common.
const GROUPS: [(&str, &[Group]); 4] = [
    (
        "region",
        &[
            (REGIONS[0], |user| user.region == 0),
            (REGIONS[1], |user| user.region == 1),
            (REGIONS[2], |user| user.region == 2),
        ],
    ),
    ("provider", &[("A", |user| user.provider == 0), ("B", |user| user.provider == 1)]),
    ("address", &[("has IPv4 only", |user| !user.has_v6), ("has IPv6, too", |user| user.has_v6)]),
    (
        "resolver",
        &[
            ("A's", |user| user.provider == 0 && !user.is_public),
            ("B's", |user| user.provider == 1 && !user.is_public),
            ("the public one", |user| user.is_public),
        ],
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_what_the_sort_says() {
        for kind in 0..24 {
            assert_eq!(User::of(kind).kind(), kind);
        }
    }
}
