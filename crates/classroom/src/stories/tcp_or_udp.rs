//! tcp-or-udp: a live stream over a line that loses packets.
//!
//! TCP hands over in order. Behind a packet that is lost everything waits for its repair, which begins with the third
//! acknowledgement of the same byte: 3 I + 3 L after it was sent, with a frame every I and L one way. So each lost packet
//! makes (3 I + 3 L - D) / I frames late that are due after D, and one that is lost twice waits for a time-out. Of
//! datagrams, one frame is missing for each that is lost, and none is late.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::evidence::{Table, mean, percent, percentile_ms};
use super::kit;
use super::model::{Arrival, Bound, Figure, Model, Observed, Setup};
use super::world::{load_stream, lossy, named, sleep_until};
use crate::tcp::{ACK_DELAY, DUPLICATE_ACKS, RTO, Settings, Stream, Tcp};
use rand::RngExt;
use schism::fault::model::Fault;
use schism::host::Host;
use schism::run::RunError;
use schism::run::life::{Life, Part, Span};
use serde::{Deserialize, Serialize};
use std::rc::Rc;

const TCP: &str = "tcp";
const WAITING: &str = "tcp-waiting";
const ONCE: &str = "datagrams";
const TWICE: &str = "datagrams-twice";

const MISSING: &str = "frames missing when due";
const LATE: &str = "of all frames, too late";
const NEVER: &str = "of all frames, never there";
const BEHIND: &str = "shown behind the camera";
const BYTES: &str = "bytes sent for each of a frame";
const PERIODS: u32 = 6;

/// When the first frames are sent, and from when on packets are lost, in seconds.
const BEGINS_S: f64 = 1.0;
/// How long the last frames are waited for.
const PATIENCE_S: f64 = 8.0;
/// Bytes of a frame: less than a packet may carry, even with the frame before it.
const FRAME: usize = 400;
/// Bytes of a frame's number.
const NUMBER: usize = 4;

const CAMERA: &str = "camera";
const VIEWER: &str = "viewer";
/// The port of the first stream.
const PORT: u16 = 5000;

/// The parameters, which are documented with their symbols in `stories/tcp-or-udp.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TcpOrUdp {
    streams: u32,
    stream_s: f64,
    interval_ms: f64,
    latency_ms: u64,
    loss_percent: f64,
    due_ms: f64,
    waiting_due_ms: f64,
    tick_ms: u64,
}

impl TcpOrUdp {
    /// The frames as lives of requests: under way, held up behind what was lost, and in the player's buffer.
    fn lives(&self, log: &Log) -> Vec<Life> {
        let ways_ns = self.latency_ms * 1_000_000;
        let life = |frame: &Frame| {
            let mut spans = Vec::new();
            let mut at_ns = frame.taken_ns;
            let mut to = |until_ns: u64, part, what: &str| {
                if until_ns > at_ns {
                    spans.push(Span { part, what: what.into(), from_ns: at_ns, until_ns });
                    at_ns = until_ns;
                }
            };
            match frame.there_ns {
                Some(there_ns) => {
                    // Both ends of the way round to a step of the simulator.
                    if there_ns > frame.taken_ns + ways_ns + 2 * self.tick_ms * 1_000_000 {
                        let what = "held up: it was lost and sent again, or what came before it was";
                        to(there_ns - ways_ns, Part::Lost, what);
                    }
                    to(there_ns, Part::Distance, "to the viewer");
                }
                None => to(frame.taken_ns + ways_ns, Part::Lost, "lost on its way"),
            }
            if let Some(shown_ns) = frame.shown_ns {
                to(shown_ns, Part::Idle, "in the player's buffer, until it is due");
            }
            Life::new(frame.taken_ns, frame.shown_ns.or(frame.there_ns), frame.shown_ns.is_some(), spans)
        };
        let mut lives: Vec<Life> = log.frames.iter().flatten().filter(|frame| frame.taken_ns > 0).map(life).collect();
        lives.sort_by_key(|life| life.at_ns);
        lives
    }

    fn loss(&self) -> f64 {
        self.loss_percent / 100.0
    }

    fn due_of_ms(&self, variant: &str) -> f64 {
        if variant == WAITING { self.waiting_due_ms } else { self.due_ms }
    }

    fn frames(&self) -> u32 {
        (1000.0 * self.stream_s / self.interval_ms).floor() as u32
    }

    fn ends_s(&self) -> f64 {
        BEGINS_S + self.stream_s + PATIENCE_S
    }

    /// After a packet was sent, its repair arrives so much later.
    fn repaired_ms(&self) -> f64 {
        f64::from(DUPLICATE_ACKS) * self.interval_ms + 3.0 * self.latency_ms as f64
    }

    /// How many frames, the first of them sent now, are late if they are there after this time at the earliest.
    fn late(&self, there_ms: f64, due_ms: f64) -> f64 {
        ((there_ms - due_ms) / self.interval_ms).ceil().max(0.0)
    }

    /// How many frames are late for each packet that is lost.
    fn late_for_each(&self, due_ms: f64) -> f64 {
        let (loss, repaired_ms) = (self.loss(), self.repaired_ms());
        let alone = self.late(repaired_ms, due_ms);
        let timed_out = self.late(repaired_ms + RTO.as_millis() as f64, due_ms);
        // Another one is lost before the repair was asked for: it is repaired after the first.
        let wait_ms = f64::from(DUPLICATE_ACKS) * self.interval_ms + 2.0 * self.latency_ms as f64;
        let together = (1..=(wait_ms / self.interval_ms) as u32).map(|second| {
            let counts = second <= DUPLICATE_ACKS;
            let first_ms = repaired_ms + if counts { self.interval_ms } else { 0.0 };
            let before = self.late(first_ms, due_ms).min(f64::from(second));
            before + (self.late(first_ms + wait_ms, due_ms) - f64::from(second)).max(0.0) - 2.0 * alone
        });
        alone + loss * together.sum::<f64>() + loss * (timed_out - alone)
    }
}

type Scene = kit::Scene<TcpOrUdp, Log>;

/// When a frame was taken, there, and shown, in nanoseconds.
#[derive(Debug, Clone, Copy, Default)]
struct Frame {
    taken_ns: u64,
    there_ns: Option<u64>,
    shown_ns: Option<u64>,
}

#[derive(Default)]
struct Log {
    /// By stream, then number.
    frames: Vec<Vec<Frame>>,
    bytes: u64,
}

impl Model for TcpOrUdp {
    fn bounds(&self) -> Vec<Bound> {
        let once_ms = self.latency_ms as f64 + self.interval_ms + 10.0;
        let timed_out_ms = self.repaired_ms() + RTO.as_millis() as f64;
        let frames = f64::from(self.streams) * f64::from(self.frames());
        // Losses enough that chance is small beside the tolerance: a thousand, about.
        let least = (100.0 * 800.0 / frames).max(0.2);
        vec![
            ("interval_ms", ACK_DELAY.as_millis() as f64..=100.0),
            // Beyond that, losses seldom come alone.
            ("loss_percent", least..=2.0),
            ("due_ms", once_ms..=self.repaired_ms() - self.interval_ms),
            ("waiting_due_ms", timed_out_ms + 200.0..=5000.0),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![("duplicate_acks", DUPLICATE_ACKS.into()), ("rto_s", RTO.as_secs_f64())]
    }

    fn claim(&self, claims: &mut Predictions) {
        let (share, nothing) = (Share(0.15), Within(0.5));
        let late = self.loss_percent * self.late_for_each(self.due_ms);
        let because =
            "p n: n = (3 I + 3 L - D) / I behind each lost one, more behind some that are lost twice or together";
        claims.add(MISSING, TCP, (late, "%"), share, because);
        claims.add(LATE, TCP, (late, "%"), share, "all of them are only late");
        claims.add(NEVER, TCP, (0.0, "%"), Within(0.0), "what is lost is sent again");
        claims.add(MISSING, WAITING, (0.0, "%"), nothing, "even one that is lost twice is repaired before it is due");
        claims.add(LATE, WAITING, (0.0, "%"), nothing, "even one that is lost twice is repaired before it is due");
        claims.add(NEVER, WAITING, (0.0, "%"), Within(0.0), "what is lost is sent again");
        claims.add(MISSING, ONCE, (self.loss_percent, "%"), share, "p");
        claims.add(NEVER, ONCE, (self.loss_percent, "%"), share, "p");
        let both = self.loss() * self.loss_percent;
        // Of some ten frames.
        let within = Within(3.0 * both);
        claims.add(MISSING, TWICE, (both, "%"), within, "p^2: the one and the next");
        claims.add(NEVER, TWICE, (both, "%"), within, "p^2: the one and the next");
        for variant in [ONCE, TWICE] {
            claims.add(LATE, variant, (0.0, "%"), Within(0.0), "no frame waits for another");
        }
        for variant in [TCP, WAITING, ONCE, TWICE] {
            let due = (self.due_of_ms(variant), "ms");
            claims.add(BEHIND, variant, due, Within(2.0), "D");
        }
        for (variant, bytes) in [(ONCE, 1.0), (TWICE, 2.0)] {
            claims.add(BYTES, variant, (bytes, "bytes"), Share(0.05), "how often it is sent");
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        let mut stream = load_stream(seed);
        let begin = |kind| {
            let at_ms = 1000.0 * BEGINS_S + stream.random_range(0.0..self.interval_ms);
            Arrival { at_us: (1000.0 * at_ms) as u64, kind }
        };
        let mut load: Vec<Arrival> = (0..self.streams).map(begin).collect();
        load.sort_by_key(|arrival| arrival.at_us);
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let kind = lossy(CAMERA, VIEWER, (10_000.0 * self.loss_percent).round() as u32);
        vec![Fault { at_ms: (1000.0 * BEGINS_S) as u64, for_ms: None, kind, when: None }]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        let world = Scene::deploy(self, setup, self.tick_ms, self.ends_s(), self.latency_ms);
        let scene = world.scene.clone();
        scene.log().frames = vec![vec![Frame::default(); self.frames() as usize]; self.streams as usize];
        let observed =
            world.host(VIEWER, Scene::viewer).host(CAMERA, Scene::camera).run(Scene::measure, Scene::evidence)?;
        Ok(Observed { lives: self.lives(&scene.log()), ..observed })
    }
}

impl Scene {
    /// The host's TCP stack, in the variants that use TCP.
    fn stack(&self, host: &Host) -> Option<Tcp> {
        let start = || Tcp::start(host, Settings { no_delay: true, ..Settings::default() });
        matches!(self.variant, TCP | WAITING).then(|| start().expect("a process has its stack to itself"))
    }

    fn there(&self, host: &Host, stream: u32, number: usize) {
        if let Some(frame) = self.log().frames[stream as usize].get_mut(number) {
            frame.there_ns.get_or_insert(host.now_ns());
        }
    }

    /// When a frame is taken, and sent unless earlier ones are still waiting to be.
    fn taken_ns(&self, stream: Arrival, number: u32) -> u64 {
        stream.at_us * 1000 + (f64::from(number) * self.p.interval_ms * 1e6) as u64
    }

    /// Shows each frame of a stream when it is due, if it is there.
    async fn show(self: Rc<Self>, host: Host, stream: Arrival) {
        let due_ns = (self.p.due_of_ms(self.variant) * 1e6) as u64;
        for number in 0..self.p.frames() {
            let taken_ns = self.taken_ns(stream, number);
            sleep_until(&host, taken_ns + due_ns).await;
            let frame = &mut self.log().frames[stream.kind as usize][number as usize];
            (frame.taken_ns, frame.shown_ns) = (taken_ns, frame.there_ns.map(|_| host.now_ns()));
        }
    }

    async fn viewer(self: Rc<Self>, host: Host) {
        let tcp = self.stack(&host);
        for stream in &self.load {
            host.spawn(self.clone().show(host.clone(), *stream));
        }
        for stream in 0..self.p.streams {
            match tcp.clone() {
                Some(tcp) => host.spawn(self.clone().watch_tcp(host.clone(), tcp, stream)),
                None => host.spawn(self.clone().watch_datagrams(host.clone(), stream)),
            };
        }
        std::future::pending().await
    }

    async fn watch_tcp(self: Rc<Self>, host: Host, tcp: Tcp, stream: u32) {
        let connection = tcp.listen(PORT + stream as u16).accept().await;
        let mut bytes = 0;
        while let Ok(more) = connection.read().await {
            if more.is_empty() {
                return;
            }
            let before = bytes / FRAME;
            bytes += more.len();
            (before..bytes / FRAME).for_each(|number| self.there(&host, stream, number));
        }
    }

    async fn watch_datagrams(self: Rc<Self>, host: Host, stream: u32) {
        let socket = host.datagrams(Some(PORT + stream as u16)).expect("a process has its ports to itself");
        loop {
            let datagram = socket.receive().await;
            for frame in datagram.bytes.chunks_exact(FRAME) {
                let number = frame[..NUMBER].try_into().map_or(0, u32::from_be_bytes);
                self.there(&host, stream, number as usize);
            }
        }
    }

    async fn camera(self: Rc<Self>, host: Host) {
        let tcp = self.stack(&host);
        // All at once, before packets are lost.
        let opening: Vec<_> = (0..self.p.streams as u16)
            .map(|stream| {
                let (tcp, own) = (tcp.clone(), host.clone());
                host.spawn(async move {
                    let connection = tcp?.connect(named(&own, VIEWER), PORT + stream).await;
                    Some(Rc::new(connection.expect("it listens, and nothing is lost yet")))
                })
            })
            .collect();
        let mut connections = Vec::new();
        for opened in opening {
            connections.push(opened.await.expect("it ends by itself"));
        }
        let send = |stream: Arrival| self.clone().send(host.clone(), stream, connections[stream.kind as usize].clone());
        self.spawn_each(&host, send).await;
    }

    /// Sends the frames of a stream over its connection, or as datagrams if it has none.
    async fn send(self: Rc<Self>, host: Host, stream: Arrival, connection: Option<Rc<Stream>>) {
        let socket = host.datagrams(None).expect("there are ports enough");
        for number in 0..self.p.frames() {
            sleep_until(&host, self.taken_ns(stream, number)).await;
            let bytes = self.frame(number);
            match &connection {
                Some(connection) => connection.write(&bytes).await.expect("it waits as long as it must"),
                None => socket.send(&bytes, (named(&host, VIEWER), PORT + stream.kind as u16)),
            }
        }
        std::future::pending().await
    }

    /// What is sent for a frame.
    fn frame(&self, number: u32) -> Vec<u8> {
        let again = (self.variant == TWICE && number > 0).then(|| number - 1);
        let mut bytes = Vec::new();
        for number in [number].into_iter().chain(again) {
            bytes.extend(number.to_be_bytes());
            bytes.resize(bytes.len() + FRAME - NUMBER, 0);
        }
        self.log().bytes += bytes.len() as u64;
        bytes
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let frames: Vec<&Frame> = log.frames.iter().flatten().filter(|frame| frame.taken_ns > 0).collect();
        let shown: Vec<u64> = frames.iter().filter_map(|frame| Some(frame.shown_ns? - frame.taken_ns)).collect();
        let never = frames.iter().filter(|frame| frame.there_ns.is_none()).count();
        let missing = frames.len() - shown.len();
        vec![
            Measurement::new(MISSING, percent(missing, frames.len())),
            Measurement::new(LATE, percent(missing - never, frames.len())),
            Measurement::new(NEVER, percent(never, frames.len())),
            Measurement::new(BEHIND, mean(shown) / 1e6),
            Measurement::new(BYTES, log.bytes as f64 / (frames.len() * FRAME) as f64),
        ]
    }

    /// What the viewer's player counts.
    fn evidence(&self) -> Vec<Table> {
        let (p, log) = (&self.p, self.log());
        let header = ["second", "frames sent", "shown", "too late", "never there", "median ms", "99 % ms"];
        let mut table = Table::new("what the viewer's player counts, and how long frames were under way", &header);
        let length_ns = (p.stream_s * 1e9) as u64 / u64::from(PERIODS);
        for period in 0..u64::from(PERIODS) {
            let from_ns = (BEGINS_S * 1e9) as u64 + period * length_ns;
            let in_it = |frame: &&Frame| (from_ns..from_ns + length_ns).contains(&frame.taken_ns);
            let frames: Vec<&Frame> = log.frames.iter().flatten().filter(in_it).collect();
            let took: Vec<u64> = frames.iter().filter_map(|frame| Some(frame.there_ns? - frame.taken_ns)).collect();
            let (sent, there, shown) =
                (frames.len(), took.len(), frames.iter().filter(|frame| frame.shown_ns.is_some()).count());
            let [median, high] = [0.5, 0.99].map(|share| percentile_ms(took.clone(), share));
            table.cells(&[
                &(from_ns / 1_000_000_000),
                &sent,
                &shown,
                &(there - shown),
                &(sent - there),
                &median,
                &high,
            ]);
        }
        vec![table]
    }
}
