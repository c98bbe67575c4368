//! dns-failover: a service moves to another address, and how long its clients go on asking at the old one.
//!
//! A client that asks r times a second and caches for TTL is a renewal process: it looks the name up, keeps the
//! answer for TTL, and looks it up again with the next request, 1 / r later on average. So it holds an answer a share
//! r TTL / (1 + r TTL) of the time, and one that is older than TTL - t a share r (TTL - t) / (1 + r TTL).

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::dns::{self, Answer, Recursion, address, host_at};
use super::evidence::{Table, percentile, seconds};
use super::http::{Connection, Reply, get, get_ok, serve};
use super::kit;
use super::life;
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{dead, dealt, lasting, load_stream, named, poisson, sleep_until, within};
use hyper::StatusCode;
use rand::RngExt;
use schism::host::Host;
use schism::rng;
use schism::run::RunError;
use schism::run::life::Part;
use schism::trace::HostId;
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

const HOUR: &str = "ttl-hour";
const MINUTE: &str = "ttl-minute";
const IN_TIME: &str = "lowered-in-time";
const LATE: &str = "lowered-late";
const RESOLVER: &str = "one-resolver";
const KEEP_ALIVE: &str = "keep-alive";
const BALANCER: &str = "balancer";
const DEAD: &str = "dead-address";
const DEAD_BEHIND: &str = "dead-behind-balancer";

const OLD: &str = "requests to the old address, half an old TTL on";
const LAST: &str = "last request to the old address";
const QUERIES: &str = "queries at the authority";
const FAILED: &str = "requests that failed after the move";
const FAILS_AFTER: &str = "a request that failed took";

/// The name that moves.
const NAME: &str = "www.shop.example.";
/// How long a client or a resolver waits for an answer.
const DNS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long delegations are good for, in seconds.
const DELEGATION_TTL_S: u32 = 86_400;
/// How far from the measured instant a request may be, in minutes of the story.
const AROUND_S: f64 = 5.0;

/// The parameters, which are documented with their symbols in `stories/dns-failover.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DnsFailover {
    clients: u32,
    requests_per_min: f64,
    old_ttl_min: u32,
    new_ttl_min: u32,
    late_share: f64,
    move_at_min: f64,
    check_interval_min: f64,
    failed_checks: u32,
    check_timeout_min: f64,
    balancer_timeout_min: f64,
    timeout_min: f64,
    latency_ms: u64,
    tick_ms: u64,
}

/// A minute of the story is a second of the simulation: names that end with `min` count the story's time, and the same
/// numbers are seconds (`s`) where they are passed to the simulator.
impl DnsFailover {
    fn old_s(&self) -> f64 {
        f64::from(self.old_ttl_min)
    }

    /// The TTL that the authority gives at a time.
    fn ttl_s(&self, variant: &str, t_s: f64) -> u32 {
        let lowered_s = match variant {
            HOUR | RESOLVER | DEAD => f64::INFINITY,
            IN_TIME => self.move_at_min - self.old_s(),
            LATE => self.move_at_min - self.late_share * self.old_s(),
            _ => f64::NEG_INFINITY,
        };
        if t_s < lowered_s { self.old_ttl_min } else { self.new_ttl_min }
    }

    /// The share of caches that hold an answer for `ttl_s` which will outlive `more_s`.
    fn holding(&self, ttl_s: f64, more_s: f64) -> f64 {
        self.requests_per_min * (ttl_s - more_s).max(0.0) / (1.0 + self.requests_per_min * ttl_s)
    }

    /// How long the balancer takes to leave out a machine that does not answer, on average.
    fn dead_noticed_s(&self) -> f64 {
        (f64::from(self.failed_checks) - 0.5) * self.check_interval_min + self.check_timeout_min
    }

    fn one_way_s(&self) -> f64 {
        self.latency_ms as f64 / 1000.0
    }

    /// What changes where the old machine is dead after the move, and neither answers nor refuses.
    fn predict_dead(&self, claims: &mut Predictions) {
        let (old_s, per_s) = (self.old_s(), f64::from(self.clients) * self.requests_per_min);
        let failed = per_s * self.requests_per_min * old_s.powi(2) / 2.0 / (1.0 + self.requests_per_min * old_s);
        let because = "the shares of all minutes, c r x r TTL^2 / 2 / (1 + r TTL): dead or refused, as many";
        for variant in [HOUR, DEAD] {
            claims.add(FAILED, variant, (failed, "lost"), Share(0.15), because);
        }
        let because = "a connection, and a round trip for the 503";
        claims.add(FAILS_AFTER, HOUR, (4.0 * self.one_way_s(), "min"), Share(0.15), because);
        let because = "no answer comes: as long as a client waits";
        claims.add(FAILS_AFTER, DEAD, (self.timeout_min, "min"), Share(0.15), because);
        let noticed = (self.dead_noticed_s(), "min");
        let width = self.check_interval_min / 2.0 + 6.0 * self.one_way_s();
        let because = "the middle of (k - 1) I + tau to k I + tau";
        claims.add(LAST, DEAD_BEHIND, noticed, Within(width), because);
        // A look-up in four steps, and a connection and a round trip to each of three machines.
        let ways_s = 20.0 * self.one_way_s();
        if self.balancer_timeout_min + ways_s < self.timeout_min {
            let because = "the balancer gives up sooner than its clients, and asks the other machine";
            claims.add(FAILED, DEAD_BEHIND, (0.0, "lost"), Within(1.0), because);
        } else if self.balancer_timeout_min > self.timeout_min {
            let because = "the balancer waits for longer than its clients: c r for as long as its checks take";
            let within = Within(per_s * width + 0.15 * per_s * noticed.0);
            claims.add(FAILED, DEAD_BEHIND, (per_s * noticed.0, "lost"), within, because);
        }
    }

    fn duration_s(&self) -> f64 {
        self.move_at_min + self.old_s() + 3.0
    }
}

/// Each request records whether the old address answered, or should have: it is wrong after the move.
type Scene = kit::Scene<DnsFailover, Log, bool>;

/// What is recorded during a run.
#[derive(Default)]
struct Log {
    /// When the authority was asked.
    queries_s: Vec<f64>,
    /// When the balancer passed a request on to the old address.
    passed_old_s: Vec<f64>,
    /// The content of some caches when they were inspected: whether the address is the old one, and the seconds left.
    looked: Vec<Option<(bool, f64)>>,
}

impl Model for DnsFailover {
    fn bounds(&self) -> Vec<Bound> {
        vec![
            ("new_ttl_min", 1.0..=self.old_s()),
            ("move_at_min", self.old_s()..=2000.0),
            ("check_timeout_min", 5.0 * self.one_way_s()..=self.check_interval_min),
            ("balancer_timeout_min", 5.0 * self.one_way_s()..=5.0),
            ("timeout_min", 20.0 * self.one_way_s()..=5.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![("around_s", AROUND_S)]
    }

    fn claim(&self, claims: &mut Predictions) {
        let (old_s, half_s) = (self.old_s(), self.old_s() / 2.0);
        let clients = f64::from(self.clients);
        let none = Within(1.0);
        let share = |share: f64| (100.0 * share, "%");
        // 15 %, or what chance leaves room for among so many clients: 3.3 standard errors.
        let asking = clients * (1.0 - (-self.requests_per_min * 2.0 * AROUND_S).exp());
        let of_chance =
            |share: f64, least: f64| Within(100.0 * least.max(3.3 * (share * (1.0 - share) / asking).sqrt()));
        let because = "r (TTL - t) / (1 + r TTL), t = TTL / 2";
        let holding = self.holding(old_s, half_s);
        for variant in [HOUR, DEAD] {
            claims.add(OLD, variant, share(holding), of_chance(holding, 0.15 * holding), because);
        }
        let late_s = half_s + self.late_share * old_s;
        let because = "only answers from before the TTL was lowered live so long: r (TTL - a - t) / (1 + r TTL)";
        let holding = self.holding(old_s, late_s);
        claims.add(OLD, LATE, share(holding), of_chance(holding, 0.15 * holding), because);
        // The resolver looks the name up at 0, TTL, 2 TTL, ...
        let flip_s = (self.move_at_min / old_s).ceil() * old_s - self.move_at_min;
        let because = "all get what is left of the one cached answer, and turn when it ends";
        let before = if half_s + AROUND_S < flip_s { 1.0 } else { 0.0 };
        if (half_s - flip_s).abs() > AROUND_S {
            claims.add(OLD, RESOLVER, share(before), none, because);
        }
        // A client that asks for the first time after the move goes to the new address.
        let known = 1.0 - (-self.requests_per_min * self.move_at_min).exp();
        let because = "an open connection asks no resolver";
        claims.add(OLD, KEEP_ALIVE, share(known), of_chance(known, 0.02), because);
        let because = "no answer lives that long";
        for variant in [MINUTE, IN_TIME] {
            claims.add(OLD, variant, share(0.0), none, because);
        }
        for variant in [BALANCER, DEAD_BEHIND] {
            claims.add(OLD, variant, share(0.0), none, "its address never changes");
        }
        claims.add(LAST, HOUR, (old_s, "min"), Share(0.1), "TTL: somebody asked just before the move");
        claims.add(LAST, RESOLVER, (flip_s, "min"), Share(0.1), "when the one cached answer ends");
        let checks = f64::from(self.failed_checks);
        // A check's verdict comes one way later; a request was begun five ways before the balancer picks for it: two for
        // the lookup, three to connect and ask.
        let ways_s = 4.0 * self.latency_ms as f64 / 1000.0;
        let detected = ((checks - 0.5) * self.check_interval_min - ways_s, "min");
        let width = Within(self.check_interval_min / 2.0 + 6.0 * self.latency_ms as f64 / 1000.0);
        claims.add(LAST, BALANCER, detected, width, "the middle of (k - 1) I to k I, less two round trips");
        for (variant, ttl_s) in [(HOUR, old_s), (MINUTE, f64::from(self.new_ttl_min))] {
            let queries = clients * self.requests_per_min / (1.0 + self.requests_per_min * ttl_s);
            claims.add(QUERIES, variant, (queries, "1/min"), Share(0.15), "clients x r / (1 + r TTL)");
        }
        self.predict_dead(claims);
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let load = poisson(&mut stream, self.requests_per_min * f64::from(self.clients), self.duration_s() - 1.0, 0);
        // A Poisson process dealt out at random is one for each client.
        dealt(load, &mut stream, self.clients)
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        let mut setup = setup.clone();
        if [DEAD, DEAD_BEHIND].contains(&setup.variant) {
            setup.faults.push(lasting(self.move_at_min, self.old_s() + 3.0, dead("old")));
        }
        Scene::deploy(self, &setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host("root", |_, host| delegate(host, "tld"))
            .host("tld", |_, host| delegate(host, "authority"))
            .host("authority", Scene::authority)
            .host("old", Scene::backend)
            .host("new", Scene::backend)
            .host("balancer", Scene::balancer)
            .host("resolver", |_, host| resolver(host))
            .host("clients", Scene::clients)
            .run(Scene::measure, Scene::evidence)
    }
}

/// A name server that delegates.
async fn delegate(host: Host, to: &'static str) {
    dns::serve(host, async move |host, _| Answer::Delegation(address(named(host, to)), DELEGATION_TTL_S)).await;
}

fn now_s(host: &Host) -> f64 {
    host.now_ns() as f64 / 1e9
}

/// The state of a client or a resolver that resolves one name.
struct Cache {
    /// The address, and when it expires in seconds.
    entry: Cell<Option<(Ipv4Addr, f64)>>,
    recursion: Cell<Recursion>,
}

impl Cache {
    fn new(host: &Host, entry: Option<(Ipv4Addr, f64)>) -> Cache {
        Cache { entry: Cell::new(entry), recursion: Cell::new(Recursion::from_root(named(host, "root"))) }
    }

    /// The address and its remaining TTL in seconds, unless it has expired.
    fn get(&self, host: &Host) -> Option<(Ipv4Addr, f64)> {
        let (address, ends_s) = self.entry.get()?;
        (ends_s > now_s(host)).then(|| (address, ends_s - now_s(host)))
    }

    /// Resolves the name, and remembers the delegations that led to it.
    async fn resolve(&self, host: &Host) -> Option<(Ipv4Addr, u32)> {
        let mut recursion = self.recursion.get();
        let found = recursion.resolve(host, NAME, DNS_TIMEOUT).await?;
        self.recursion.set(recursion);
        Some(found)
    }
}

/// A resolver that many clients share, with one cache.
async fn resolver(host: Host) {
    let cache = Cache::new(&host, None);
    dns::serve(host, async move |host, _| {
        if let Some((address, left_s)) = cache.get(host) {
            life::note(host, Part::Processing, "the resolver's cache knows the name");
            return Answer::Address(address, left_s as u32);
        }
        let Some((address, ttl_s)) = cache.resolve(host).await else { return Answer::Failure };
        cache.entry.set(Some((address, now_s(host) + f64::from(ttl_s))));
        Answer::Address(address, ttl_s)
    })
    .await;
}

struct Client {
    cache: Cache,
    connection: RefCell<Option<Connection>>,
}

impl Scene {
    fn has_moved(&self, host: &Host) -> bool {
        now_s(host) >= self.p.move_at_min
    }

    /// The address that the name has now.
    fn published(&self, host: &Host) -> Ipv4Addr {
        let server = match self.variant {
            BALANCER | DEAD_BEHIND => "balancer",
            _ if self.has_moved(host) => "new",
            _ => "old",
        };
        address(named(host, server))
    }

    async fn authority(self: Rc<Self>, host: Host) {
        dns::serve(host, async move |host, _| {
            self.log().queries_s.push(now_s(host));
            Answer::Address(self.published(host), self.p.ttl_s(self.variant, now_s(host)))
        })
        .await;
    }

    /// Answers with its own name.
    async fn backend(self: Rc<Self>, host: Host) {
        serve(host, async move |host, _| {
            let is_gone = host.name() == "old" && self.has_moved(host);
            let status = if is_gone { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
            Reply { status, body: host.name().to_string().into() }
        })
        .await;
    }

    /// Passes requests on to the backend that answers its checks.
    async fn balancer(self: Rc<Self>, host: Host) {
        let checks = host.spawn(self.clone().check_until_failed(host.clone()));
        serve(host, async move |host, _| {
            let backend = if checks.is_finished() { "new" } else { "old" };
            if backend == "old" {
                self.log().passed_old_s.push(now_s(host));
            }
            // Whether a machine answers with an error is its own affair. One that does not answer is given up.
            let reply = match within(self.p.balancer_timeout_min, get(host, backend, "/")).await {
                Some(reply) => reply,
                None => get(host, "new", "/").await,
            };
            reply.unwrap_or(Reply::with(StatusCode::BAD_GATEWAY))
        })
        .await;
    }

    /// Checks the old backend, and returns when too many checks in a row have failed.
    async fn check_until_failed(self: Rc<Self>, host: Host) {
        let interval = Duration::from_secs_f64(self.p.check_interval_min);
        host.sleep(interval.mul_f64(host.with_rng(|rng| rng.random_range(0.0..1.0)))).await;
        let (mut failed, mut next_ns) = (0, host.now_ns());
        while failed < self.p.failed_checks {
            sleep_until(&host, next_ns).await;
            next_ns += interval.as_nanos() as u64;
            failed = if get_ok(&host, "old", "/", self.p.check_timeout_min).await.is_some() { 0 } else { failed + 1 };
        }
    }

    /// A client whose cache is as it would be after a long time.
    fn settled(&self, host: &Host, number: u32) -> Client {
        let ttl_s = f64::from(self.p.ttl_s(self.variant, 0.0));
        let draw = |what: u64| rng::hash(self.seed, &[number.into(), what]);
        let left_s = ttl_s * rng::below(draw(1), 1 << 32) as f64 / (1u64 << 32) as f64;
        let holds = self.variant != RESOLVER && rng::happens(draw(0), (self.p.holding(ttl_s, 0.0) * 1e6) as u32);
        Client {
            cache: Cache::new(host, holds.then_some((self.published(host), left_s))),
            connection: RefCell::new(None),
        }
    }

    async fn clients(self: Rc<Self>, host: Host) {
        let clients: Rc<[Client]> = (0..self.p.clients).map(|number| self.settled(&host, number)).collect();
        host.spawn(self.clone().inspect(host.clone(), clients.clone()));
        self.offer(host, async move |scene, host, number| {
            let (client, asked) = (&clients[scene.load[number].kind as usize], Cell::new(None));
            let reply = within(scene.p.timeout_min, scene.ask(host, client, &asked)).await.flatten();
            *scene.detail(number) =
                reply.as_ref().map_or(asked.get() == Some(named(host, "old")), |reply| reply.body == "old");
            reply.is_some_and(|reply| reply.status == StatusCode::OK)
        })
        .await;
    }

    /// Records some clients' caches a while after the move.
    async fn inspect(self: Rc<Self>, host: Host, clients: Rc<[Client]>) {
        host.sleep(Duration::from_secs_f64(self.p.move_at_min + self.p.old_s() / 6.0)).await;
        let old = address(named(&host, "old"));
        let entry = |client: &Client| client.cache.get(&host).map(|(address, left_s)| (address == old, left_s));
        self.log().looked = clients.iter().take(6).map(entry).collect();
    }

    /// A request; `asked` is the machine that it goes to, as soon as that is known.
    async fn ask(&self, host: &Host, client: &Client, asked: &Cell<Option<HostId>>) -> Option<Reply> {
        let kept = client.connection.borrow_mut().take();
        let is_kept = kept.is_some();
        let mut connection = match kept {
            Some(connection) => {
                life::note(host, Part::Distance, "a connection is open already: no name is looked up");
                connection
            }
            None => {
                let server = host_at(self.look_up(host, client).await?);
                asked.set(Some(server));
                Connection::open(host, host.fabric().name(server)).await.ok()?
            }
        };
        let reply = connection.get("/").await.ok();
        // One that was opened beside it, for a second request at once, gives way to the one that is kept.
        let mut slot = client.connection.borrow_mut();
        if self.variant == KEEP_ALIVE && connection.is_open() && (is_kept || slot.is_none()) {
            *slot = Some(connection);
        }
        reply
    }

    async fn look_up(&self, host: &Host, client: &Client) -> Option<Ipv4Addr> {
        let t_s = now_s(host);
        if let Some((address, left_s)) = client.cache.get(host) {
            life::note(host, Part::Processing, &format!("the client's own cache knows the name, for {left_s:.1} more"));
            return Some(address);
        }
        let (address, ttl_s) = if self.variant == RESOLVER {
            match dns::ask(host, named(host, "resolver"), NAME, 4 * DNS_TIMEOUT).await? {
                Answer::Address(address, ttl_s) => (address, ttl_s),
                Answer::Delegation(..) | Answer::Failure => return None,
            }
        } else {
            client.cache.resolve(host).await?
        };
        client.cache.entry.set(Some((address, t_s + f64::from(ttl_s))));
        Some(address)
    }

    fn measure(&self) -> Vec<Measurement> {
        let (p, log) = (&self.p, self.log());
        let ended = self.requests().filter(|request| request.ended_ns.is_some());
        let judged_s = p.move_at_min + p.old_s() / 2.0;
        let near = ended.filter(|request| (request.at_ns as f64 / 1e9 - judged_s).abs() <= AROUND_S);
        let after = ended.offered((p.move_at_min, p.duration_s()));
        let to_old_s: Vec<f64> = match self.variant {
            // A dead machine says nothing; the balancer knows whom it asked.
            DEAD_BEHIND => log.passed_old_s.clone(),
            _ => after.iter().filter(|request| request.detail).map(|request| request.at_ns as f64 / 1e9).collect(),
        };
        let failed = after.unserved();
        let took_us = failed
            .iter()
            .filter(|request| request.detail)
            .map(|request| ((seconds(request.ended_ns) - request.at_ns as f64 / 1e9) * 1e6) as u64);
        let first_s = p.move_at_min / 10.0;
        let queries = log.queries_s.iter().filter(|t_s| (first_s..p.move_at_min).contains(*t_s)).count();
        vec![
            Measurement::new(OLD, near.percent(|request| request.detail)),
            Measurement::new(LAST, to_old_s.into_iter().fold(p.move_at_min, f64::max) - p.move_at_min),
            Measurement::new(FAILED, failed.count() as f64),
            Measurement::new(FAILS_AFTER, percentile(took_us, 0.5).map_or(f64::NAN, |us| us as f64 / 1e6)),
            Measurement::new(QUERIES, queries as f64 / (p.move_at_min - first_s)),
        ]
    }

    /// Answers around the move and what some caches held ten minutes after it. By the minute of the answer, as a server's log
    /// has it: a request that is on its way when the service moves was begun before the move and is refused after it.
    fn evidence(&self) -> Vec<Table> {
        let p = &self.p;
        let header = ["minutes after the move", "answers", "200", "503 from the old address"];
        let mut errors = Table::new("the monitoring of both addresses", &header);
        let step_s = p.old_s() / 30.0;
        for from_s in (-2..5).map(|step| f64::from(step) * step_s) {
            let answers = self.requests().ended((p.move_at_min + from_s, p.move_at_min + from_s + step_s));
            let refused = answers.unserved().filter(|request| request.detail).count();
            let minutes = format!("{from_s:.0} to {:.0}", from_s + step_s);
            errors.cells(&[&minutes, &answers.count(), &answers.served().count(), &refused]);
        }
        let title = format!("dig {NAME} at six customers, {:.0} minutes after the move", p.old_s() / 6.0);
        let mut caches = Table::new(title, &["customer", "address", "minutes left"]);
        for (number, held) in (1..).zip(&self.log().looked) {
            let (address, left) = match held {
                Some((true, left_s)) => ("the old one", format!("{left_s:.0}")),
                Some((false, left_s)) => ("the new one", format!("{left_s:.0}")),
                None => ("not cached", "-".into()),
            };
            caches.cells(&[&number, &address, &left]);
        }
        vec![errors, caches]
    }
}
