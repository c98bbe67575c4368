//! head-of-line: a page of many resources over six connections of HTTP/1.1, over one of HTTP/2 and over one of HTTP/3, first
//! over a good network, then over one that loses packets.
//!
//! One request at a time on each of c connections takes ceil(n / c) times as long as one, all at once as long as one and
//! what they share. On one TCP connection whatever comes after a lost packet waits for it, whomever it belongs to: of n
//! answers of k packets each, sent by turns, the i-th to end waits with 1 - (1 - p)^(n k - n + i). On streams of QUIC, or on
//! connections of their own, an answer waits for its own packets only: 1 - (1 - p)^k.

use super::claim::Tolerance::{Share, Within};
use super::claim::{Measurement, Predictions};
use super::description::Variant;
use super::evidence::{Table, percent, percentile_ms, seconds};
use super::kit::{self, Queue};
use super::model::{Bound, Described, Figure, Model, Observed, Setup};
use super::pages::{Browser, Loaded, OVERHEAD, Protocol, Site, serve};
use super::world::{lossy, ns, sleep_until};
use schism::fault::model::Fault;
use schism::host::Host;
use schism::run::RunError;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const ONE: &str = "http-1";
const TWO: &str = "http-2";

const PAGE: &str = "time of the page";
const PACKETS: &str = "packets of its answers";
const WAITING: &str = "answers that wait for a lost packet";

/// A resource that the server has to work for.
const MADE: &str = "/made";
/// A resource that it has ready.
const READY: &str = "/ready";
/// Pages without loss, of which the last says when each answer comes if nothing is lost.
const QUIET_PAGES: u32 = 2;
/// The first retransmission time-out of the byte streams (`crates/sim/src/host/link.rs`), in seconds.
const RETRANSMIT_S: f64 = 0.2;
/// Bytes under way on a byte stream at once (`crates/sim/src/host/stream.rs`).
const WINDOW: f64 = 65_536.0;

/// The parameters, which are documented with their symbols in `stories/head-of-line.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct HeadOfLine {
    resources: u32,
    connections: u32,
    work_ms: f64,
    line_ms: f64,
    packets: u32,
    packet_bytes: u16,
    loss_percent: f64,
    pages: u32,
    latency_ms: u64,
    tick_ms: u64,
}

impl HeadOfLine {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    /// Requests that come one after the other on a connection of HTTP/1.1.
    fn rounds(&self) -> f64 {
        f64::from(self.resources.div_ceil(self.connections))
    }

    /// Seconds of a page whose resources are made when asked for.
    fn page_s(&self, variant: &str) -> f64 {
        let (round_trip, work, line) = (self.round_trip_s(), self.work_ms / 1000.0, self.line_ms / 1000.0);
        let together = round_trip + work + f64::from(self.resources) * line;
        match variant {
            ONE => 2.0 * round_trip + self.rounds() * (round_trip + work + line),
            TWO => 2.0 * round_trip + together,
            _ => round_trip + together,
        }
    }

    /// The share of packets that arrive at once.
    fn kept(&self) -> f64 {
        1.0 - self.loss_percent / 100.0
    }

    /// The share of answers that wait, and its standard deviation over the pages of a run.
    fn waiting(&self, variant: &str) -> (f64, f64) {
        let (n, k, pages) = (f64::from(self.resources), f64::from(self.packets), f64::from(self.pages));
        if variant != TWO {
            let waits = 1.0 - self.kept().powf(k);
            return (waits, (waits * (1.0 - waits) / (n * pages)).sqrt());
        }
        // The first lost packet decides for a page: all that end with it or after it wait.
        let all = n * k;
        let (mut mean, mut square) = (0.0, 0.0);
        for first in 1..=self.resources * self.packets {
            let chance = (1.0 - self.kept()) * self.kept().powi(first as i32 - 1);
            let share = ((all - f64::from(first) + 1.0) / n).min(1.0);
            mean += chance * share;
            square += chance * share * share;
        }
        (mean, ((square - mean * mean).max(0.0) / pages).sqrt())
    }

    /// When packets begin to be lost: every variant has loaded its page and the quiet ones.
    fn loss_from_s(&self) -> f64 {
        (1.2 * self.page_s(ONE) + f64::from(QUIET_PAGES) * self.quiet_page_s(ONE) + 2.0).ceil()
    }

    /// About as long as a page takes whose resources are ready.
    fn quiet_page_s(&self, variant: &str) -> f64 {
        let bytes = f64::from(self.resources * self.packets) * f64::from(self.packet_bytes);
        match variant {
            ONE => self.rounds() * self.round_trip_s(),
            TWO => (bytes / WINDOW).ceil() * self.round_trip_s(),
            _ => self.round_trip_s(),
        }
    }

    /// How long a run lasts: long enough for all pages, each with the time-outs that it will have.
    fn duration_s(&self, variant: &str) -> f64 {
        let (waits, _) = self.waiting(variant);
        let time_outs = if variant == ONE { 2.0 + self.rounds() * waits } else { 3.0 };
        let page_s = self.quiet_page_s(variant) + time_outs * RETRANSMIT_S;
        self.loss_from_s() + 1.2 * f64::from(self.pages) * page_s
    }
}

type Scene = kit::Scene<HeadOfLine, Log>;

/// What is noted down while a run goes on.
#[derive(Default)]
struct Log {
    /// When the page was begun.
    begun_ns: u64,
    /// The page, with what its server works for.
    page: Vec<Loaded>,
    /// Packets of answers that the server has sent so far: all that are more than half full.
    sent: Arc<AtomicU32>,
    /// Those of a page.
    packets: Option<u32>,
    /// By how much each came later, on the pages with loss.
    later_ns: Vec<u64>,
}

impl Model for HeadOfLine {
    fn bounds(&self) -> Vec<Bound> {
        let round_trip_ms = 2.0 * self.latency_ms as f64;
        // The connections of HTTP/1.1 must not wait for the line.
        let line_ms = (round_trip_ms + self.work_ms) / f64::from(self.connections.max(1));
        vec![("line_ms", 0.0..=line_ms.min(200.0)), ("tick_ms", 1.0..=(self.latency_ms / 4) as f64)]
    }

    fn figures(&self) -> Vec<Figure> {
        vec![("bytes", f64::from(self.packet_bytes - OVERHEAD) * f64::from(self.packets))]
    }

    fn claim(&self, claims: &mut Predictions) {
        for Variant { name, .. } in self.variants() {
            let because = match *name {
                ONE => "2 RTT + ceil(n / c) (RTT + work + b)",
                TWO => "2 RTT + RTT + work + n b",
                _ => "RTT + RTT + work + n b",
            };
            claims.add(PAGE, name, (self.page_s(name), "s"), Share(0.15), because);
            let packets = f64::from(self.resources * self.packets);
            claims.add(PACKETS, name, (packets, ""), Share(0.1), "n k");
            let (waits, deviation) = self.waiting(name);
            // As much as so few losses scatter: seven runs in ten thousand are further off.
            let within = Within(100.0 * (0.15 * waits).max(3.4 * deviation));
            let because = match *name {
                TWO => "mean over i of 1 - (1 - p)^(n k - n + i): for any packet before its own last",
                _ => "1 - (1 - p)^k: for its own packets only",
            };
            claims.add(WAITING, name, (100.0 * waits, "%"), within, because);
        }
    }

    fn faults(&self) -> Vec<Fault> {
        let kind = lossy("server", "browser", (self.loss_percent * 10_000.0).round() as u32);
        vec![Fault { at_ms: (self.loss_from_s() * 1000.0) as u64, for_ms: None, kind, when: None }]
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s(setup.variant), self.latency_ms)
            .host("server", Scene::server)
            .host("browser", Scene::browser)
            .run(Scene::measure, |scene| vec![scene.waterfall(), scene.on_the_train()])
    }
}

impl Scene {
    fn site(&self) -> Site {
        let protocol = match self.variant {
            ONE => Protocol::One(self.p.connections),
            TWO => Protocol::Two,
            _ => Protocol::Three,
        };
        let (count, least) = (self.log().sent.clone(), usize::from(self.p.packet_bytes / 2));
        let sent = Arc::new(move |length| _ = count.fetch_add(u32::from(length > least), Ordering::Relaxed));
        Site { protocol, packet: self.p.packet_bytes, packets: self.p.packets, sent }
    }

    /// Works for what is made, and lets it through its line one after the other.
    async fn server(self: Rc<Self>, host: Host) {
        let (work_ns, line_ns) = ((self.p.work_ms * 1e6) as u64, (self.p.line_ms * 1e6) as u64);
        let (own, line) = (host.clone(), Rc::new(Queue::line()));
        serve(host, self.site(), move |path| {
            let (host, line) = (own.clone(), line.clone());
            async move {
                if path.starts_with(MADE) {
                    host.sleep(Duration::from_nanos(work_ns)).await;
                    line.work(&host, line_ns).await;
                }
            }
        })
        .await;
    }

    async fn browser(self: Rc<Self>, host: Host) {
        // What did not come whole is not in the log.
        let _ = self.browse(&host).await;
        std::future::pending().await
    }

    /// Loads the page, then quiet ones, then those of which packets are lost.
    async fn browse(&self, host: &Host) -> io::Result<()> {
        let paths = |of: &str| (0..self.p.resources).map(|number| format!("{of}/{number}")).collect::<Rc<[String]>>();
        self.log().begun_ns = host.now_ns();
        let mut browser = Browser::open(host, "server", self.site()).await?;
        let page = browser.load(paths(MADE)).await?;
        self.log().page = page;
        let took = |loaded: Vec<Loaded>| loaded.into_iter().map(|one| one.came_ns - one.asked_ns);
        let mut quiet_ns = Vec::new();
        for _ in 0..QUIET_PAGES {
            self.log().sent.store(0, Ordering::Relaxed);
            quiet_ns = took(browser.load(paths(READY)).await?).collect();
            let mut log = self.log();
            log.packets = Some(log.sent.load(Ordering::Relaxed));
        }
        sleep_until(host, ns(self.p.loss_from_s()) + 1).await;
        for _ in 0..self.p.pages {
            let pairs = took(browser.load(paths(READY)).await?).zip(&quiet_ns);
            self.log().later_ns.extend(pairs.map(|(took_ns, quiet_ns)| took_ns.saturating_sub(*quiet_ns)));
        }
        Ok(())
    }

    /// By how much the answers came later that waited.
    fn waited_ns(&self) -> Vec<u64> {
        self.log().later_ns.iter().copied().filter(|later_ns| *later_ns >= self.p.latency_ms * 1_000_000).collect()
    }

    fn measure(&self) -> Vec<Measurement> {
        let (waited, log) = (self.waited_ns().len(), self.log());
        vec![
            Measurement::new(PAGE, seconds(log.page.iter().map(|one| one.came_ns - log.begun_ns).max())),
            Measurement::new(PACKETS, log.packets.map_or(f64::NAN, f64::from)),
            Measurement::new(WAITING, percent(waited, log.later_ns.len())),
        ]
    }

    /// The first page as a browser draws it.
    fn waterfall(&self) -> Table {
        let header = ["file", "asked for after", "there after", "in between"];
        let mut table = Table::new("the browser's waterfall of the first page, some of its files, in ms", &header);
        let log = self.log();
        for (number, one) in (1..).zip(&log.page).filter(|(number, _)| number % 6 == 1 || *number == log.page.len()) {
            let spans_ns = [one.asked_ns - log.begun_ns, one.came_ns - log.begun_ns, one.came_ns - one.asked_ns];
            let [asked, there, between] = spans_ns.map(|ns| ns / 1_000_000);
            table.cells(&[&number, &asked, &there, &between]);
        }
        table
    }

    /// The pages with loss, summed up.
    fn on_the_train(&self) -> Table {
        let mut table = Table::new("the pages with loss: files that came later than without", &["", "in all"]);
        table.cells(&[&"files", &self.log().later_ns.len()]);
        table.cells(&[&"of them later", &self.waited_ns().len()]);
        table.cells(&[&"by, median ms", &percentile_ms(self.waited_ns(), 0.5)]);
        table.cells(&[&"by, at most ms", &percentile_ms(self.waited_ns(), 1.0)]);
        table
    }
}
