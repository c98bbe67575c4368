//! connection-storm: a new TCP connection for every request, or connections that are kept.
//!
//! A connection is half open for one round trip, so that lambda new ones a second keep a = lambda RTT places of the SYN queue
//! taken, and a queue of B places drops Erlang-B(B, a) of them. The side that closes first keeps a port, or its memory of
//! one, for the length of TIME-WAIT: P ports end after P / lambda. And an application that accepts mu < lambda a second has
//! its queue full after B / (lambda - mu).

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::evidence::{Table, mean, percent, seconds};
use super::kit;
use super::life::{self, Leg, Wire};
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{load_stream, named, ns, period_ns, poisson, sleep_until, within};
use crate::tcp::record::Counts;
use crate::tcp::{Failure, RTO, Settings, State, Stream, Tcp};
use schism::host::Host;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

const EACH: &str = "per-request";
const LONGER: &str = "longer-queue";
const SLOW: &str = "slow-accept";
const FEW: &str = "few-connections";
const SERVER: &str = "server-closes";
const RESET: &str = "reset";
const POOL: &str = "pool";

const TIME: &str = "time of a request";
const DROPPED: &str = "SYNs dropped";
const HALF: &str = "half-open connections";
const FULL: &str = "accept queue full after";
const PORTS: &str = "ports end after";
const END: &str = "served in time, at the end";
const NEAR: &str = "TIME-WAIT at the client";
const FAR: &str = "TIME-WAIT at the server";

/// Connections that are kept are opened before the storm, within this time, in seconds.
const WARM_S: f64 = 0.8;
/// When the storm begins.
const BEGINS_S: f64 = 1.0;
/// Requests that are offered so long before its end are those at the end.
const LAST_S: f64 = 0.5;
/// How often the queue of half-open connections is looked at.
const LOOK_S: f64 = 0.01;
/// The rows of the evidence, in seconds.
const ROW_S: f64 = 0.4;

const CLIENT: &str = "gateway";
const API: &str = "api";
const PORT: u16 = 80;
/// The first port for connections to elsewhere (Linux: `ip_local_port_range`).
const FIRST_PORT: u16 = 32_768;
/// A request and an answer are small.
const BUFFER: usize = 256;

/// The parameters, which are documented with their symbols in `stories/connection-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConnectionStorm {
    requests_per_s: f64,
    storm_s: f64,
    latency_ms: u64,
    service_ms: f64,
    timeout_s: f64,
    syn_backlog: u32,
    longer_backlog: u32,
    accept_backlog: u32,
    accepts_per_s: f64,
    ports: u16,
    time_wait_s: f64,
    kept_connections: u32,
    few_connections: u32,
    tick_ms: u64,
}

/// The share that a queue without waiting loses: Erlang's formula B.
fn erlang_b(places: u32, load: f64) -> f64 {
    (1..=places).fold(1.0, |lost, places| load * lost / (f64::from(places) + load * lost))
}

impl ConnectionStorm {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    fn round_trip_ns(&self) -> u64 {
        2 * self.latency_ms * 1_000_000
    }

    /// Half-open connections if there is room for all (a).
    fn half_open(&self) -> f64 {
        self.requests_per_s * self.round_trip_s()
    }

    fn kept_time_s(&self) -> f64 {
        self.round_trip_s() + self.service_ms / 1000.0
    }

    fn opened_time_s(&self) -> f64 {
        self.round_trip_s() + self.kept_time_s()
    }

    /// Connections that a pool needs: requests under way.
    fn needed(&self) -> f64 {
        self.requests_per_s * self.kept_time_s()
    }

    fn ends_s(&self) -> f64 {
        BEGINS_S + self.storm_s
    }

    fn duration_s(&self) -> f64 {
        self.ends_s() + self.timeout_s + 2.0 * self.opened_time_s()
    }

    /// How many connections a variant keeps.
    fn kept(&self, variant: &str) -> Option<u32> {
        match variant {
            POOL => Some(self.kept_connections),
            FEW => Some(self.few_connections),
            _ => None,
        }
    }

    fn settings(&self, variant: &str) -> Settings {
        let has_more = matches!(variant, LONGER | SLOW | SERVER | RESET);
        Settings {
            syn_backlog: if has_more { self.longer_backlog } else { self.syn_backlog } as usize,
            accept_backlog: self.accept_backlog as usize,
            ports: FIRST_PORT..=FIRST_PORT + (self.ports - 1),
            time_wait: Duration::from_secs_f64(self.time_wait_s),
            buffer: BUFFER,
            ..Settings::default()
        }
    }
}

/// Each request records whether it failed for lack of a port.
type Scene = kit::Scene<ConnectionStorm, Log, bool>;

/// What the two stacks show at an instant.
#[derive(Debug, Clone, Copy, Default)]
struct Look {
    at_ns: u64,
    half_open: usize,
    counts: Counts,
}

#[derive(Default)]
struct Log {
    looks: Vec<Look>,
    first_accepted_ns: Option<u64>,
    /// Connections in TIME-WAIT at the end: at the client, at the server.
    remembered: [usize; 2],
}

impl Model for ConnectionStorm {
    fn bounds(&self) -> Vec<Bound> {
        let spread = |mean: f64| mean + 5.0 * mean.sqrt();
        let rate = self.requests_per_s;
        vec![
            // A SYN that was dropped is sent again after the time-out of the kernel: later than anybody waits.
            ("timeout_s", 2.0 * self.opened_time_s()..=RTO.as_secs_f64() - 0.1),
            ("longer_backlog", spread(self.half_open()).ceil()..=8192.0),
            ("accepts_per_s", 10.0..=0.8 * rate),
            // They end before the last requests come.
            ("ports", 1000.0..=(rate * (self.storm_s - LAST_S - 0.2)).clamp(1000.0, 28_232.0)),
            ("time_wait_s", self.duration_s()..=240.0),
            ("kept_connections", spread(self.needed()).ceil()..=4000.0),
            // After this time nothing is served in time any more, and that is to be before the last requests come.
            ("few_connections", 1.0..=(0.6 * self.needed()).floor()),
            ("tick_ms", 1.0..=self.latency_ms.min(5) as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![("last_s", LAST_S)]
    }

    fn claim(&self, claims: &mut Predictions) {
        let (share, percent_points) = (Share(0.1), Within(3.0));
        let lost = erlang_b(self.syn_backlog, self.half_open());
        let offered = self.requests_per_s * self.storm_s;
        let ports = f64::from(self.ports);
        let opened = (1000.0 * self.opened_time_s(), "ms");
        for variant in [EACH, LONGER, SERVER, RESET] {
            claims.add(TIME, variant, opened, share, "2 RTT + S: one to open, one to ask");
        }
        claims.add(DROPPED, EACH, (100.0 * lost, "%"), percent_points, "Erlang-B(B, lambda RTT)");
        let used = offered * (1.0 - lost);
        // Where the ports end, too, the two causes mix.
        if used < 0.9 * ports {
            claims.add(END, EACH, (100.0 * (1.0 - lost), "%"), percent_points, "whose SYN was not dropped");
            claims.add(NEAR, EACH, (used, "ports"), share, "each that was closed, for longer than the storm");
        }
        claims.add(DROPPED, LONGER, (0.0, "%"), percent_points, "B well above lambda RTT");
        claims.add(HALF, LONGER, (self.half_open(), "places"), share, "lambda RTT (Little)");
        claims.add(PORTS, LONGER, (ports / self.requests_per_s, "s"), Share(0.05), "P / lambda");
        claims.add(END, LONGER, (0.0, "%"), percent_points, "no port comes back before the end of TIME-WAIT");
        claims.add(NEAR, LONGER, (ports, "ports"), share, "P");
        let growing_per_s = self.requests_per_s - self.accepts_per_s;
        let full_s = f64::from(self.accept_backlog) / growing_per_s;
        // Arrivals are random: within four standard deviations of their number, and at least a tenth.
        let random = 4.0 * (self.requests_per_s * full_s).sqrt() / f64::from(self.accept_backlog);
        if random <= 0.15 && full_s < 0.9 * ports / self.requests_per_s {
            claims.add(FULL, SLOW, (full_s, "s"), Share(random.max(0.1)), "B / (lambda - mu)");
        }
        let useless_s = 1.2 * self.timeout_s / (self.needed() / f64::from(self.few_connections) - 1.0);
        if useless_s + LAST_S < self.storm_s {
            claims.add(END, FEW, (0.0, "%"), percent_points, "N < lambda (RTT + S): the wait grows to T");
        }
        for variant in [SERVER, RESET, POOL] {
            claims.add(DROPPED, variant, (0.0, "%"), percent_points, "B well above what is half open");
            claims.add(END, variant, (100.0, "%"), percent_points, "a port for each");
            claims.add(NEAR, variant, (0.0, "ports"), Within(5.0), "it did not close first, in order");
        }
        let remembered = (offered.min(ports), "ports");
        claims.add(FAR, SERVER, remembered, share, "who closes first remembers, one for each port at most");
        claims.add(FAR, RESET, (0.0, "ports"), Within(5.0), "a reset leaves nothing behind");
        claims.add(TIME, POOL, (1000.0 * self.kept_time_s(), "ms"), share, "RTT + S");
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut load = poisson(&mut load_stream(seed), self.requests_per_s, self.storm_s, 0);
        load.iter_mut().for_each(|arrival| arrival.at_us += (BEGINS_S * 1e6) as u64);
        load
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s(), self.latency_ms)
            .host(API, Scene::server)
            .host(CLIENT, Scene::client)
            .run(Scene::measure, Scene::evidence)
    }
}

impl Scene {
    /// A host's stack; what it remembers at the end is counted.
    fn stack(self: &Rc<Self>, host: &Host, at: usize) -> Tcp {
        let tcp = Tcp::start(host, self.p.settings(self.variant)).expect("a process has its stack to itself");
        let (own, kept, scene) = (host.clone(), tcp.clone(), self.clone());
        host.spawn(async move {
            sleep_until(&own, ns(scene.p.duration_s() - 0.01)).await;
            scene.log().remembered[at] = kept.with(|stack, _| stack.in_state(State::TimeWait));
        });
        tcp
    }

    async fn server(self: Rc<Self>, host: Host) {
        let tcp = self.stack(&host, 1);
        host.spawn(self.clone().watch(host.clone(), tcp.clone()));
        let listener = tcp.listen(PORT);
        let mut free_ns = 0;
        loop {
            let asked_ns = host.now_ns();
            let stream = listener.accept().await;
            let now_ns = host.now_ns();
            self.log().first_accepted_ns.get_or_insert(now_ns);
            host.spawn(self.clone().serve(host.clone(), stream));
            if self.variant == SLOW {
                // Of a step's connections each has its own place in time, although timers only know steps.
                let idle_ns = if now_ns > asked_ns { now_ns } else { 0 };
                free_ns = idle_ns.max(free_ns) + ns(1.0 / self.p.accepts_per_s);
                sleep_until(&host, free_ns).await;
            }
        }
    }

    async fn serve(self: Rc<Self>, host: Host, stream: Stream) {
        while let Ok(question) = stream.read().await {
            if question.is_empty() {
                return;
            }
            let wire = Wire::Port(named(&host, CLIENT), stream.client_port());
            let (own, work) = (host.clone(), Duration::from_secs_f64(self.p.service_ms / 1000.0));
            life::answering(&host, &wire, || async move { own.sleep(work).await }).await;
            if stream.write(b"answer").await.is_err() || self.variant == SERVER {
                return;
            }
        }
    }

    /// Looks at the server's queues.
    async fn watch(self: Rc<Self>, host: Host, tcp: Tcp) {
        for look in 0.. {
            sleep_until(&host, ns(BEGINS_S + f64::from(look) * LOOK_S)).await;
            let (half_open, counts) = tcp.with(|stack, _| (stack.queues(PORT).0, stack.counts()));
            self.log().looks.push(Look { at_ns: host.now_ns(), half_open, counts });
        }
    }

    async fn client(self: Rc<Self>, host: Host) {
        let tcp = self.stack(&host, 0);
        let kept = self.p.kept(self.variant).unwrap_or_default();
        let pool = Rc::new(Pool { free: Semaphore::new(0), idle: RefCell::default() });
        for number in 0..kept {
            let (pool, tcp, own) = (pool.clone(), tcp.clone(), host.clone());
            host.spawn(async move {
                sleep_until(&own, ns(WARM_S * f64::from(number) / f64::from(kept))).await;
                let stream = tcp.connect(named(&own, API), PORT).await.expect("nothing else is opened meanwhile");
                pool.put(stream);
            });
        }
        self.offer(host, async move |scene, host, number| scene.request(host, &tcp, &pool, number).await).await;
    }

    async fn request(&self, host: &Host, tcp: &Tcp, pool: &Pool, number: usize) -> bool {
        let at_ns = host.now_ns();
        let result = if self.p.kept(self.variant).is_some() {
            // A request that was sent is waited for, so that the connection can be used again.
            life::begin(host, Part::Queueing, "waits for a connection of the pool");
            match within(self.p.timeout_s, pool.take()).await {
                Some(stream) => self.ask(host, &stream).await.inspect(|()| pool.put(stream)),
                None => Err(Failure::TimedOut),
            }
        } else {
            let opened = async {
                let handshake = Leg::begin(host, None, "SYN sent: connects to the api", self.p.round_trip_ns());
                let stream = tcp.connect(named(host, API), PORT).await?;
                handshake.answered();
                self.ask(host, &stream).await?;
                match self.variant {
                    RESET => stream.abort(),
                    // The end comes with the answer or right after it.
                    SERVER => {
                        life::begin(host, Part::Idle, "waits for the server to close");
                        drop(stream.read().await?);
                    }
                    _ => {}
                }
                Ok(())
            };
            within(self.p.timeout_s, opened).await.unwrap_or(Err(Failure::TimedOut))
        };
        *self.detail(number) = result == Err(Failure::NoPort);
        result.is_ok() && host.now_ns() - at_ns <= ns(self.p.timeout_s)
    }

    async fn ask(&self, host: &Host, stream: &Stream) -> Result<(), Failure> {
        let wire = Some(Wire::Port(host.id(), stream.client_port()));
        let question = Leg::begin(host, wire, "established: the question to the api", self.p.round_trip_ns() / 2);
        stream.write(b"question").await?;
        let answer = stream.read().await?;
        question.answered();
        if answer.is_empty() { Err(Failure::Closed) } else { Ok(()) }
    }

    fn measure(&self) -> Vec<Measurement> {
        let (p, log, requests) = (&self.p, self.log(), self.requests());
        let took_ms: f64 = requests.latencies_ns().map(|ns| ns as f64 / 1e6).sum();
        let dropped = log.looks.last().map_or(0, |look| look.counts.syn_queue_full);
        let no_port = requests.filter(|request| request.detail);
        let no_port_ns = no_port.iter().map(|request| request.at_ns).min();
        // From the first round trip on, for as long as there are ports.
        let steady = ns(BEGINS_S + 2.0 * p.round_trip_s())..no_port_ns.unwrap_or(ns(p.ends_s()));
        let half_open = log.looks.iter().filter(|look| steady.contains(&look.at_ns)).map(|look| look.half_open as u64);
        let full = log.looks.iter().find(|look| look.counts.accept_queue_full > 0);
        let full_ns = full.zip(log.first_accepted_ns).map(|(look, from_ns)| look.at_ns - from_ns);
        vec![
            Measurement::new(TIME, took_ms / requests.served().count() as f64),
            Measurement::new(DROPPED, percent(dropped as usize, requests.count() - no_port.count())),
            Measurement::new(HALF, mean(half_open)),
            Measurement::new(FULL, seconds(full_ns)),
            Measurement::new(PORTS, no_port_ns.map_or(f64::NAN, |at_ns| at_ns as f64 / 1e9 - BEGINS_S)),
            Measurement::new(END, requests.offered((p.ends_s() - LAST_S, p.duration_s())).percent_served()),
            Measurement::new(NEAR, log.remembered[0] as f64),
            Measurement::new(FAR, log.remembered[1] as f64),
        ]
    }

    /// What both machines' counters show.
    fn evidence(&self) -> Vec<Table> {
        let (log, requests) = (self.log(), self.requests());
        let header = ["s", "requests", "served in time", "median ms", "half open", "SYNs dropped", "no port"];
        let mut table = Table::new("what the gateway's requests and the server's counters show", &header);
        for row in 0..(self.p.storm_s / ROW_S).floor() as u32 {
            let period_s = (BEGINS_S + f64::from(row) * ROW_S, BEGINS_S + f64::from(row + 1) * ROW_S);
            let looks: Vec<&Look> = log.looks.iter().filter(|look| period_ns(period_s).contains(&look.at_ns)).collect();
            let dropped = |look: Option<&&Look>| look.map_or(0, |look| look.counts.syn_queue_full);
            let dropped = dropped(looks.last()) - dropped(looks.first());
            let half_open = looks.last().map_or(0, |look| look.half_open);
            let (at, offered) = (format!("{:.1}", f64::from(row) * ROW_S), requests.offered(period_s));
            let (served, no_port) = (offered.served().count(), offered.filter(|request| request.detail).count());
            table.cells(&[&at, &offered.count(), &served, &offered.latency_ms(0.5), &half_open, &dropped, &no_port]);
        }
        vec![table]
    }
}

/// Connections that are kept: who waits longest gets the next one.
struct Pool {
    free: Semaphore,
    idle: RefCell<Vec<Stream>>,
}

impl Pool {
    async fn take(&self) -> Stream {
        self.free.acquire().await.expect("the semaphore is never closed").forget();
        self.idle.borrow_mut().pop().expect("one is idle for each permit")
    }

    fn put(&self, stream: Stream) {
        self.idle.borrow_mut().push(stream);
        self.free.add_permits(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erlangs_formula_has_the_values_of_the_tables() {
        for (places, load, lost) in [(1, 1.0, 0.5), (2, 1.0, 0.2), (128, 500.0, 0.745), (512, 500.0, 0.0213)] {
            assert!((erlang_b(places, load) - lost).abs() < 5e-4, "{places}, {load}: {}", erlang_b(places, load));
        }
    }
}
