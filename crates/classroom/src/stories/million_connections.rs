//! million-connections: phones that each keep a connection to a gateway, which passes what they say on to a backend.
//!
//! N idle connections cost N times what one costs: memory, a descriptor, a keep-alive each interval, and a turn when all
//! come back at once (N / accept rate). A gateway that opens a connection of its own to the backend for each costs two of
//! each, and needs a port for it: a source address has 28,232 towards one backend (Linux's 32,768 to 60,999), so that a
//! million needs 36 pairs of source address and backend.
//!
//! One in so many phones is run, with that part of the ports and of what the gateway accepts a second. What holds for that
//! part is measured; for all, it is extrapolated.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::description::Variant;
use super::evidence::{Table, percent, seconds};
use super::kit::{self, Picker, Policy};
use super::life::{self, Leg, Ticket, Wire};
use super::model::{Bound, Described, Figure, Model, Observed, Setup};
use super::world::{count_in, named, ns, sleep_until};
use schism::host::Host;
use schism::host::stream::Stream;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};

const ONE: &str = "one-address";
const MANY: &str = "many-addresses";
const SHARED: &str = "shared-connections";

const CONNECTED: &str = "phones connected";
const BACK: &str = "until all are connected";
const PAIRS: &str = "addresses in use";
const DESCRIPTORS: &str = "descriptors, extrapolated";
const MEMORY: &str = "memory, extrapolated";
const ALIVE: &str = "keep-alives, extrapolated";

/// Ports for outgoing connections: Linux's `net.ipv4.ip_local_port_range`, 32,768 to 60,999.
const PORTS: f64 = 28_232.0;
/// Where the gateway and the backend listen.
const PORT: u16 = 5222;
/// When the gateway is there again and all phones come, in seconds.
const BEGIN_S: f64 = 1.0;
/// How long a phone waits before it tries again, at most and evenly drawn, in seconds.
const AGAIN_S: f64 = 10.0;
/// How long a phone waits for the gateway to say that it is connected, in seconds.
const PATIENCE_S: f64 = 60.0;
/// Connections to the backend that are shared.
const LANES: usize = 8;
/// What a phone, the gateway and the backend say to each other.
const WORD: u8 = b'.';
/// What a phone waits for while the gateway asks.
const ASKS: &str = "the gateway asks the service behind it";

/// The parameters, which are documented with their symbols in `stories/million-connections.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MillionConnections {
    phones: u32,
    one_in: u32,
    addresses: u32,
    accepted_per_s: f64,
    keep_alive_s: f64,
    socket_kb: f64,
    session_kb: f64,
    open_files: u32,
    latency_ms: u64,
    tick_ms: u64,
}

impl MillionConnections {
    /// Phones that are run.
    fn run_phones(&self) -> u32 {
        self.phones / self.one_in
    }

    /// What was so much in the run, of all phones.
    fn of_all(&self, run: f64) -> f64 {
        run * f64::from(self.one_in)
    }

    /// Ports of an address in the run.
    fn each_ports(&self) -> u32 {
        (PORTS / f64::from(self.one_in)) as u32
    }

    /// Ports towards the backend in the run.
    fn run_ports(&self, variant: &str) -> Option<u32> {
        match variant {
            ONE => Some(self.each_ports()),
            MANY => Some(self.each_ports() * self.addresses),
            _ => None,
        }
    }

    /// Descriptors for each phone.
    fn descriptors(&self, variant: &str) -> f64 {
        if variant == SHARED { 1.0 } else { 2.0 }
    }

    /// Phones that are connected in the end, of all.
    fn connected(&self, variant: &str) -> f64 {
        let files = f64::from(self.open_files) / self.descriptors(variant);
        let ports = self.run_ports(variant).map_or(f64::INFINITY, |ports| self.of_all(f64::from(ports)));
        f64::from(self.phones).min(ports).min(files)
    }

    /// How long it takes to accept all phones once.
    fn back_s(&self) -> f64 {
        f64::from(self.phones) / self.accepted_per_s
    }

    /// When keep-alives are counted, in seconds: each phone that is connected sends one.
    fn counted_s(&self) -> (f64, f64) {
        let from_s = BEGIN_S + 1.3 * self.back_s() + 2.0 * AGAIN_S;
        (from_s, from_s + self.keep_alive_s)
    }
}

type Scene = kit::Scene<MillionConnections, Log>;

/// What is noted down while a run goes on.
#[derive(Default)]
struct Log {
    /// When each phone was connected.
    connected_ns: BTreeMap<u32, u64>,
    sockets: Rc<Gauge>,
    sessions: Rc<Gauge>,
    /// Ports towards the backend.
    ports: Rc<Gauge>,
    /// Connections that the gateway closed because there was no port or no descriptor for them.
    turned_away: u32,
    /// When a keep-alive came.
    alive_ns: Vec<u64>,
}

/// The use of one of the gateway's resources.
#[derive(Default)]
struct Gauge {
    used: Cell<u32>,
    peak: Cell<u32>,
}

/// One unit of a resource, which is released on drop.
struct Lease(Rc<Gauge>);

impl Gauge {
    fn lease(self: &Rc<Self>) -> Lease {
        self.used.update(|used| used + 1);
        self.peak.update(|peak| peak.max(self.used.get()));
        Lease(self.clone())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.0.used.update(|used| used - 1);
    }
}

impl Model for MillionConnections {
    fn bounds(&self) -> Vec<Bound> {
        let least = (f64::from(self.phones) / 20_000.0).ceil().max(1.0);
        vec![
            // A run of 500 to 20,000 phones, and at least ten ports an address.
            ("one_in", least..=(f64::from(self.phones) / 500.0).min(PORTS / 10.0).floor()),
            ("accepted_per_s", f64::from(self.phones) / 300.0..=f64::from(self.phones) / 50.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![("run_phones", self.run_phones().into()), ("again_s", AGAIN_S)]
    }

    fn claim(&self, claims: &mut Predictions) {
        let share = Share(0.15);
        for Variant { name, .. } in self.variants() {
            let connected = self.connected(name);
            let because = match *name {
                SHARED => "nothing runs out",
                _ => "the least of N, 28,232 ports an address, and half of the descriptors",
            };
            let percent = 100.0 * connected / f64::from(self.phones);
            claims.add(CONNECTED, name, (percent, "%"), Within(1.0), because);
            // Phones that never come in go on asking for ever.
            if connected >= f64::from(self.phones) {
                claims.add(BACK, name, (self.back_s(), "s"), share, "N / mu");
            }
            if *name != SHARED {
                let pairs = (connected / self.of_all(f64::from(self.each_ports()))).ceil();
                let because = "connected phones / 28,232, rounded up: each towards the one backend";
                claims.add(PAIRS, name, (pairs, ""), Within(0.5), because);
            }
            let descriptors = self.descriptors(name) * connected;
            let because = match *name {
                SHARED => "one for each phone, and those that are shared",
                _ => "two for each phone that is connected",
            };
            claims.add(DESCRIPTORS, name, (descriptors, "fds"), share, because);
            let memory = (descriptors * self.socket_kb + connected * self.session_kb) / 1e6;
            claims.add(MEMORY, name, (memory, "GB"), share, "descriptors x s + phones x c");
            claims.add(ALIVE, name, (connected / self.keep_alive_s, "/s"), share, "connected phones / I");
        }
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.counted_s().1 + 1.0, self.latency_ms)
            .host("backend", |_, host| backend(host))
            .host("gateway", Scene::gateway)
            .host("phones", Scene::phones)
            .run(Scene::measure, Scene::evidence)
    }
}

/// Says a word and waits for the answer.
async fn exchange(stream: &mut Stream) -> io::Result<()> {
    stream.write_all(&[WORD]).await?;
    stream.read_u8().await.map(drop)
}

/// Answers each word, on as many connections as there are.
async fn backend(host: Host) {
    let listener = host.listen(PORT).expect("a process has its port to itself");
    loop {
        let mut stream = listener.accept().await;
        host.spawn(async move {
            // It ends when the other side goes away.
            while let Ok(word) = stream.read_u8().await {
                if stream.write_all(&[word]).await.is_err() {
                    return;
                }
            }
        });
    }
}

/// A phone that is asked for, and who is told when the backend has answered.
type Asked = (Option<Ticket>, oneshot::Sender<()>);

/// The shared connections to the backend, which are used in turn.
struct Lanes(Picker, Vec<mpsc::UnboundedSender<Asked>>);

impl Scene {
    /// A descriptor, unless all are open.
    fn open(&self) -> Option<Lease> {
        let sockets = &self.log().sockets;
        (sockets.used.get() < self.p.open_files / self.p.one_in).then(|| sockets.lease())
    }

    async fn gateway(self: Rc<Self>, host: Host) {
        let count = if self.variant == SHARED { LANES } else { 0 };
        let lane = |_| {
            let (lane, asked) = mpsc::unbounded_channel();
            host.spawn(self.clone().share(host.clone(), asked));
            lane
        };
        let lanes = Rc::new(Lanes(Picker::new(Policy::RoundRobin, count, 0), (0..count).map(lane).collect()));
        sleep_until(&host, ns(BEGIN_S)).await;
        let listener = host.listen(PORT).expect("a process has its port to itself");
        let accept_ns = ns(f64::from(self.p.one_in) / self.p.accepted_per_s);
        let mut free_ns = 0;
        loop {
            let idle_ns = host.now_ns();
            let stream = listener.accept().await;
            // Booked from when the one before was through, though its timer rounded that up to a step.
            let begin_ns = if host.now_ns() > idle_ns { host.now_ns() } else { free_ns };
            free_ns = begin_ns + accept_ns;
            sleep_until(&host, free_ns).await;
            // It ends when the phone goes away.
            host.spawn(self.clone().serve(host.clone(), stream, lanes.clone()));
        }
    }

    /// Passes on over one connection what is asked, one after the other.
    async fn share(self: Rc<Self>, host: Host, mut asked: mpsc::UnboundedReceiver<Asked>) {
        let Some(_descriptor) = self.open() else { return };
        let Ok(mut stream) = host.connect("backend", PORT).await else { return };
        while let Some((ticket, answer)) = asked.recv().await {
            ticket.into_iter().for_each(|ticket| ticket.begin(host.now_ns(), Part::Distance, ASKS));
            if exchange(&mut stream).await.is_err() {
                return;
            }
            // A phone that has gone away wants no answer.
            let _ = answer.send(());
        }
    }

    fn turned_away(&self) -> io::Error {
        self.log().turned_away += 1;
        io::ErrorKind::AddrNotAvailable.into()
    }

    /// Asks the backend on behalf of a phone: over a shared connection, or over one of its own, which is returned.
    async fn ask(self: Rc<Self>, host: Host, lanes: Rc<Lanes>) -> io::Result<Option<(Lease, Lease, Stream)>> {
        let Some(ports) = self.p.run_ports(self.variant) else {
            life::begin(&host, Part::Queueing, "waits for its turn on a shared connection");
            let (Lanes(picker, lanes), (answer, answered)) = (&*lanes, oneshot::channel());
            lanes[picker.next()].send((life::ticket(), answer)).map_err(io::Error::other)?;
            return answered.await.map(|()| None).map_err(io::Error::other);
        };
        if self.log().ports.used.get() == ports {
            return Err(self.turned_away());
        }
        let descriptor = self.open().ok_or_else(|| self.turned_away())?;
        let port = self.log().ports.lease();
        life::begin(&host, Part::Distance, ASKS);
        let mut backend = host.connect("backend", PORT).await?;
        exchange(&mut backend).await?;
        Ok(Some((descriptor, port, backend)))
    }

    /// One phone: a way to the backend for it, then its keep-alives.
    async fn serve(self: Rc<Self>, host: Host, mut stream: Stream, lanes: Rc<Lanes>) -> io::Result<()> {
        let _descriptor = self.open().ok_or_else(|| self.turned_away())?;
        stream.read_u8().await?;
        let ask = self.clone().ask(host.clone(), lanes);
        let _own = life::answering(&host, &Wire::Stream(stream.flow()), || ask).await?;
        let _session = self.log().sessions.lease();
        loop {
            stream.write_all(&[WORD]).await?;
            stream.read_u8().await?;
            self.log().alive_ns.push(host.now_ns());
        }
    }

    async fn phones(self: Rc<Self>, host: Host) {
        for number in 0..self.p.run_phones() {
            host.spawn(self.clone().phone(host.clone(), number));
        }
        std::future::pending().await
    }

    /// A phone: tries until it is connected, then says that it is there, again and again.
    async fn phone(self: Rc<Self>, host: Host, number: u32) {
        sleep_until(&host, ns(BEGIN_S)).await;
        loop {
            // However it ended, it comes back.
            let _ = self.stay(&host, number).await;
            host.sleep(Duration::from_nanos(host.random_below(ns(AGAIN_S)))).await;
        }
    }

    async fn stay(&self, host: &Host, number: u32) -> io::Result<()> {
        let connecting = async {
            let way_ns = host.fabric().one_way(host.id(), named(host, "gateway")).as_nanos() as u64;
            let connects = Leg::begin(host, None, "connects to the gateway", 2 * way_ns);
            let connected = host.connect("gateway", PORT).await;
            // To be refused is an answer, too.
            connects.answered();
            let mut stream = connected?;
            let asks = Leg::begin(host, Some(Wire::Stream(stream.flow())), "to the gateway", way_ns);
            let queues = |ticket: Ticket| {
                ticket.begin(host.now_ns() + way_ns, Part::Queueing, "in the gateway's queue, until it is accepted");
            };
            life::ticket().into_iter().for_each(queues);
            let answer = exchange(&mut stream).await;
            asks.answered();
            answer.map(|()| stream)
        };
        let asked = async { tokio::time::timeout(Duration::from_secs_f64(PATIENCE_S), connecting).await? };
        let mut stream = life::follow(host.clone(), asked).await?;
        self.log().connected_ns.insert(number, host.now_ns());
        let interval_ns = ns(self.p.keep_alive_s);
        let mut next_ns = host.now_ns() + host.random_below(interval_ns);
        loop {
            sleep_until(host, next_ns).await;
            next_ns += interval_ns;
            exchange(&mut stream).await?;
        }
    }

    fn measure(&self) -> Vec<Measurement> {
        let (p, log) = (&self.p, self.log());
        let sockets = f64::from(log.sockets.peak.get());
        let memory_kb = sockets * p.socket_kb + f64::from(log.sessions.peak.get()) * p.session_kb;
        vec![
            Measurement::new(CONNECTED, percent(log.connected_ns.len(), p.run_phones() as usize)),
            Measurement::new(BACK, seconds(log.connected_ns.values().max().copied()) - BEGIN_S),
            Measurement::new(PAIRS, f64::from(log.ports.peak.get().div_ceil(p.each_ports()))),
            Measurement::new(DESCRIPTORS, p.of_all(sockets)),
            Measurement::new(MEMORY, p.of_all(memory_kb) / 1e6),
            Measurement::new(ALIVE, p.of_all(count_in(&log.alive_ns, p.counted_s()) as f64 / p.keep_alive_s)),
        ]
    }

    /// The gateway's figures while the phones come back; then what was measured, and what it would be for all.
    fn evidence(&self) -> Vec<Table> {
        let (p, log) = (&self.p, self.log());
        let title = "the gateway after its restart: phones connected, of those that were run";
        let mut back = Table::new(title, &["after, s", "phones"]);
        for after_s in (1..=7).map(|step| f64::from(step) * (p.back_s() / 5.0).ceil()) {
            back.cells(&[
                &after_s,
                &log.connected_ns.values().filter(|at_ns| **at_ns <= ns(BEGIN_S + after_s)).count(),
            ]);
        }
        let title = format!("measured with one phone in {}, and extrapolated to all", p.one_in);
        let mut scaled = Table::new(title, &["", "measured", "extrapolated"]);
        let mut row = |name: &str, run: u32| scaled.cells(&[&name, &run, &(u64::from(run) * u64::from(p.one_in))]);
        row("phones", p.run_phones());
        row("of them connected at once, at most", log.sessions.peak.get());
        row("descriptors open at once, at most", log.sockets.peak.get());
        row("turned away after they were accepted", log.turned_away);
        vec![back, scaled]
    }
}
