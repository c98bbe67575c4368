//! central-or-peer: one load balancer in front of all servers, or clients that choose among the servers themselves.
//!
//! Whatever passes through one machine stops with it, and is no more than it can pass on: of lambda' > C requests a second
//! its queue keeps lambda' - C, and after C T / (lambda' - C) all that it passes on has been given up. Clients that choose
//! have no such machine. What they pay: each of c clients finds out by its own time-out that a server is dead, which takes
//! c tries; a balancer finds out for all of them, and costs lambda / n tries a second for as long as its checks take.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::evidence::{Table, mean};
use super::http::{Reply, get_ok, serve};
use super::kit::{self, HealthCheck, Picker, Policy, Queue, balancer_name, server_name};
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{count_in, dead, dealt, lasting, load_stream, ns, paced_with_rush};
use hyper::StatusCode;
use schism::fault::model::Fault;
use schism::host::Host;
use schism::rng;
use schism::run::RunError;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

const ONE: &str = "balancer";
const TWO: &str = "two-balancers";
const TURNS: &str = "round-robin";
const CHOICES: &str = "two-choices";

const WAY: &str = "of a request's time, on the way";
const MET: &str = "tries that met the dead server";
const SERVER: &str = "served in time, a server dead";
const BALANCER: &str = "served in time, a balancer dead";
const RUSH: &str = "served in time, in the rush";

/// How often a client asks for the same thing, at most.
const TRIES: u32 = 2;
/// Requests of this period are the quiet ones, in seconds.
const QUIET_S: (f64, f64) = (2.0, 8.0);
/// When the first server dies, in seconds.
const SERVER_DIES_S: f64 = 9.0;
/// How long after a dead machine's return the next trouble begins, in seconds: all have noticed.
const RECOVERED_S: f64 = 6.0;
/// The length of the period that is judged at the end of the rush, in seconds.
const JUDGED_S: f64 = 4.0;

/// The parameters, which are documented with their symbols in `stories/central-or-peer.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct CentralOrPeer {
    clients: u32,
    requests_per_s: f64,
    servers: u32,
    served_per_s: f64,
    balanced_per_s: f64,
    check_interval_s: f64,
    failed_checks: u32,
    timeout_s: f64,
    aside_s: f64,
    dead_s: f64,
    rush_per_s: f64,
    rush_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl CentralOrPeer {
    fn balancer_dies_s(&self) -> f64 {
        SERVER_DIES_S + self.dead_s + RECOVERED_S
    }

    fn rush_at_s(&self) -> f64 {
        self.balancer_dies_s() + self.dead_s + RECOVERED_S
    }

    fn rush_ends_s(&self) -> f64 {
        self.rush_at_s() + self.rush_s
    }

    /// How long a request may take with all its tries.
    fn patience_s(&self) -> f64 {
        f64::from(TRIES) * self.timeout_s
    }

    /// Requests that are judged while a machine is dead: their tries end before it is back.
    fn dead(&self, at_s: f64) -> (f64, f64) {
        (at_s, at_s + self.dead_s - self.patience_s())
    }

    /// How long a balancer takes to leave a dead server out, on average: the checks begin anywhere in their interval, and
    /// each that fails takes a whole one.
    fn noticed_s(&self) -> f64 {
        (f64::from(self.failed_checks) + 0.5) * self.check_interval_s
    }

    /// Tries a second that meet the dead server through balancers that do not know yet: the first ones, or with those that
    /// are asked again.
    fn met_per_s(&self) -> (f64, f64) {
        let first = self.requests_per_s / f64::from(self.servers);
        (first, first * (1.0 + 1.0 / f64::from(self.servers)))
    }

    /// The percentage that so many balancers serve late in the rush; `None` where it is too close to say.
    fn served_in_rush(&self, balancers: u32) -> Option<f64> {
        let each_per_s = self.rush_per_s / f64::from(balancers);
        let growing_per_s = each_per_s - self.balanced_per_s;
        // A fifth more than it takes until the queue is longer than anybody waits.
        let useless_s = 1.2 * self.balanced_per_s * self.timeout_s / growing_per_s;
        match growing_per_s {
            _ if each_per_s <= 0.9 * self.balanced_per_s => Some(100.0),
            growing if growing > 0.0 && useless_s + JUDGED_S <= self.rush_s => Some(0.0),
            _ => None,
        }
    }
}

/// The log has the time of each try at the first server. Each request records its time in queues and at work, in ns.
type Scene = kit::Scene<CentralOrPeer, Vec<u64>, u64>;

impl Model for CentralOrPeer {
    fn bounds(&self) -> Vec<Bound> {
        let (each, all) = (self.served_per_s, f64::from(self.servers) * self.served_per_s);
        // Each client comes to each server twice while it is dead, and not again before it has given up.
        let per_server = self.requests_per_s / f64::from(self.servers);
        let clients = (2.0 * self.timeout_s * per_server).ceil()..=(self.dead_s * per_server / 2.0).floor();
        vec![
            ("requests_per_s", 10.0..=(0.8 * self.balanced_per_s).min(0.8 * (all - each))),
            ("dead_s", 3.0 * self.patience_s()..=30.0),
            ("clients", clients),
            ("failed_checks", 1.0..=(self.dead_s / self.check_interval_s - 2.0).floor()),
            ("aside_s", self.dead_s..=self.dead_s + 4.0),
            ("rush_per_s", self.requests_per_s..=0.85 * all),
            ("rush_s", JUDGED_S + 2.0..=60.0),
            // A request through a balancer must be able to come back in time.
            ("latency_ms", 1.0..=(1000.0 * self.timeout_s / 20.0).floor()),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![
            ("rush_at_s", self.rush_at_s()),
            ("rush_ends_s", self.rush_ends_s()),
            ("tries", TRIES.into()),
            ("server_dies_s", SERVER_DIES_S),
            ("balancer_dies_s", self.balancer_dies_s()),
            ("judged_s", JUDGED_S),
        ]
    }

    fn claim(&self, claims: &mut Predictions) {
        let round_trip_ms = 2.0 * self.latency_ms as f64;
        let (share, served) = (Share(0.15), Within(2.0));
        let (servers, clients) = (f64::from(self.servers), f64::from(self.clients));
        for (variant, balancers) in [(ONE, 1), (TWO, 2)] {
            let way = (4.0 * round_trip_ms, "ms");
            let because = "a connection and a round trip, to the balancer and again to the server";
            claims.add(WAY, variant, way, share, because);
            let (first_per_s, all_per_s) = self.met_per_s();
            let again_s = (self.noticed_s() - self.timeout_s).max(0.0);
            let met = first_per_s * self.noticed_s() + (all_per_s - first_per_s) * again_s;
            // When in their interval the checks begin is not known, nor is whose turn it is.
            let within = Within(all_per_s * self.check_interval_s / 2.0 + 0.1 * met);
            let because = "lambda / n until the checks have failed, (k + 1/2) I, and 1 / n of these again";
            claims.add(MET, variant, (met, "tries"), within, because);
            let lost = again_s / (self.dead_s - self.patience_s()) / servers.powi(2);
            let because = "who meets the dead server twice before it is left out is not served";
            claims.add(SERVER, variant, (100.0 * (1.0 - lost), "%"), served, because);
            let (dead, because) = match balancers {
                1 => (0.0, "everything passes through it"),
                _ => (100.0, "the second try goes to the other one"),
            };
            claims.add(BALANCER, variant, (dead, "%"), served, because);
            if let Some(late) = self.served_in_rush(balancers) {
                let because = match late {
                    0.0 => "lambda' > C: after C T / (lambda' - C) whatever is passed on has been given up",
                    _ => "lambda' < C of each",
                };
                claims.add(RUSH, variant, (late, "%"), served, because);
            }
        }
        let drawn = clients * (1.0 - (-self.requests_per_s * self.dead_s / servers / clients).exp());
        for (variant, met, because) in [
            (TURNS, clients, "c: the turn of each client comes, and then not again before it has learnt"),
            (CHOICES, drawn, "c (1 - e^(-lambda D / (n c))): each client that draws it, and does not wait for others"),
        ] {
            claims.add(WAY, variant, (2.0 * round_trip_ms, "ms"), share, "a connection and a round trip");
            claims.add(MET, variant, (met, "tries"), share, because);
            claims.add(SERVER, variant, (100.0, "%"), served, "the second try goes to another one");
            claims.add(BALANCER, variant, (100.0, "%"), served, "nothing passes through it");
            claims.add(RUSH, variant, (100.0, "%"), served, "lambda' < n mu");
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let quiet = (self.requests_per_s, self.rush_at_s());
        dealt(paced_with_rush(&mut stream, quiet, (self.rush_per_s, self.rush_s)), &mut stream, self.clients)
    }

    fn faults(&self) -> Vec<Fault> {
        let dies = |at_s, name: String| lasting(at_s, self.dead_s, dead(name));
        vec![dies(SERVER_DIES_S, server_name(0)), dies(self.balancer_dies_s(), balancer_name(0))]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.rush_ends_s() + self.patience_s() + 1.0, self.latency_ms)
            .hosts(self.servers as usize, server_name, |scene, host, _| scene.server(host))
            // Where nobody asks them, they stand there all the same, so that the same machines die.
            .hosts(2, balancer_name, |scene, host, _| scene.balancer(host))
            .host("clients", Scene::clients)
            .run(Scene::measure, Scene::evidence)
    }
}

impl Scene {
    /// Whom clients choose from.
    fn targets(&self) -> Vec<String> {
        match self.variant {
            ONE => vec![balancer_name(0)],
            TWO => vec![balancer_name(0), balancer_name(1)],
            _ => (0..self.p.servers as usize).map(server_name).collect(),
        }
    }

    /// One try. Returns the time that it spent in queues and at work, in nanoseconds, or `None` if it failed.
    async fn ask(&self, host: &Host, name: &str) -> Option<u64> {
        if name == server_name(0) {
            self.log().push(host.now_ns());
        }
        let reply = get_ok(host, name, WORK, self.p.timeout_s).await?;
        String::from_utf8_lossy(&reply.body).parse().ok()
    }

    async fn server(self: Rc<Self>, host: Host) {
        let (queue, work_ns) = (Queue::default(), ns(1.0 / self.p.served_per_s));
        serve(host, async move |host, path| match path.as_str() {
            WORK => spent(queue.work(host, work_ns).await),
            _ => Reply::ok(),
        })
        .await;
    }

    /// Passes requests on, to one server after the other that answers its checks.
    async fn balancer(self: Rc<Self>, host: Host) {
        let (picker, queue) = (Rc::new(Picker::new(Policy::RoundRobin, self.p.servers as usize, 0)), Queue::default());
        // Nobody needs checks of servers that nobody asks for through it.
        if self.targets().iter().any(|target| target == host.name()) {
            let (interval_s, failures) = (self.p.check_interval_s, self.p.failed_checks);
            picker.start_checks(&host, HealthCheck { path: "/health", interval_s, failures });
        }
        serve(host, async move |host, _| {
            let own_ns = queue.work(host, ns(1.0 / self.p.balanced_per_s)).await;
            let answer = self.ask(host, &server_name(picker.pick(0, &picker.available(host)))).await;
            answer.map_or(Reply::with(StatusCode::GATEWAY_TIMEOUT), |spent_ns| spent(own_ns + spent_ns))
        })
        .await;
    }

    /// All clients, each with its own view of the targets.
    async fn clients(self: Rc<Self>, host: Host) {
        let targets = self.targets();
        let first = |client: u32| rng::below(rng::hash(self.seed, &[client.into()]), targets.len() as u64) as usize;
        let pickers: Vec<Picker> =
            (0..self.p.clients).map(|client| Picker::new(Policy::RoundRobin, targets.len(), first(client))).collect();
        self.offer(host, async move |scene, host, number| scene.request(host, &targets, &pickers, number).await).await;
    }

    async fn request(&self, host: &Host, targets: &[String], pickers: &[Picker], number: usize) -> bool {
        let picker = &pickers[self.load[number].kind as usize];
        for _ in 0..TRIES {
            let open = picker.available(host);
            let target = if self.variant == CHOICES { picker.pick_of_two(host, &open) } else { picker.pick(0, &open) };
            let answer = self.ask(host, &targets[target]).await;
            picker.done(target);
            if let Some(spent_ns) = answer {
                *self.detail(number) = spent_ns;
                return true;
            }
            // This also sends the next try elsewhere, if there is a choice.
            picker.exclude(target, host.now_ns() + ns(self.p.aside_s));
        }
        false
    }

    fn measure(&self) -> Vec<Measurement> {
        let (p, requests) = (&self.p, self.requests());
        let quiet = requests.offered(QUIET_S).served();
        let way_ns = quiet.iter().filter_map(|request| Some(request.ended_ns? - request.at_ns - request.detail));
        vec![
            Measurement::new(WAY, mean(way_ns) / 1e6),
            Measurement::new(MET, count_in(&self.log(), (SERVER_DIES_S, SERVER_DIES_S + p.dead_s)) as f64),
            Measurement::new(SERVER, requests.offered(p.dead(SERVER_DIES_S)).percent_served()),
            Measurement::new(BALANCER, requests.offered(p.dead(p.balancer_dies_s())).percent_served()),
            Measurement::new(RUSH, requests.offered((p.rush_ends_s() - JUDGED_S, p.rush_ends_s())).percent_served()),
        ]
    }

    /// What the clients see while a server dies, second by second.
    fn evidence(&self) -> Vec<Table> {
        let header = ["second", "offered", "served in time", "asked the dead server", "median ms", "99 % ms"];
        let mut table = Table::new("what the clients' metrics show while a server's machine is dead", &header);
        for second in (-2..5).map(|after| SERVER_DIES_S + f64::from(after)) {
            let offered = self.requests().offered((second, second + 1.0));
            let is_dead = (SERVER_DIES_S..SERVER_DIES_S + self.p.dead_s).contains(&second);
            let met = if is_dead { count_in(&self.log(), (second, second + 1.0)) } else { 0 };
            let (median, high) = (offered.latency_ms(0.5), offered.latency_ms(0.99));
            table.cells(&[&second, &offered.count(), &offered.served().count(), &met, &median, &high]);
        }
        vec![table]
    }
}

/// What a server is asked to work for.
const WORK: &str = "/price";

/// An answer that says how long it took where it comes from.
fn spent(ns: u64) -> Reply {
    Reply { status: StatusCode::OK, body: ns.to_string().into() }
}
