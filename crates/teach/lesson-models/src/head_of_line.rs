//! The `head-of-line` lesson: head-of-line blocking. A page with many resources is loaded over six HTTP/1.1
//! connections, one HTTP/2 connection and one HTTP/3 connection, first without and then with packet loss.
//!
//! With c connections that each carry one request at a time, n requests take ceil(n / c) times as long as one request.
//! With multiplexing, they take as long as one request, plus their transmission time on the shared link.
//!
//! Suppose that each of the n responses has k packets, and that a packet is lost with probability p. On a single TCP
//! connection, all data after a lost packet waits for the retransmission. The i-th response to finish is therefore
//! blocked with probability 1 - (1 - p)^(n k - n + i). On QUIC streams or separate connections, a response waits only
//! for its own packets, so it is blocked with probability 1 - (1 - p)^k.

use crate::components::{self, FifoQueue};
use crate::evidence_tables::{EvidenceTable, percent, percentile_ms, secs_or_nan};
use crate::model_description::LessonVariant;
use crate::model_description::describe_model;
use crate::model_trait::{
    DerivedValue, HasModelDescription, LessonModel, ParameterBound, VariantResults, VariantSetup,
};
use crate::page_load::{Browser, HttpVersion, PACKET_OVERHEAD_BYTES, PageConfig, ResourceTiming, serve};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::simulation_helpers::{packet_loss, sleep_until, span_from_millis, time_from_secs};
use schism_faults::schedule::Fault;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const HTTP_1: &str = "http-1";
const HTTP_2: &str = "http-2";

const PAGE_LOAD_TIME: &str = "page load time";
const PACKETS: &str = "response packets per page";
const BLOCKED: &str = "responses blocked by a lost packet";

/// The path of a resource that the server generates on request.
const DYNAMIC_PATH: &str = "/made";
/// The path of a static resource.
const STATIC_PATH: &str = "/ready";
/// The number of pages loaded without loss. The last one is the baseline for each response's latency.
const BASELINE_PAGES: u32 = 2;
/// The initial retransmission timeout of the simulated byte streams, in seconds.
const RETRANSMIT_S: f64 = 0.2;

/// The lesson's parameters, documented with their symbols in `lessons/head-of-line.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HeadOfLine {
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

    /// Returns the number of sequential requests on each HTTP/1.1 connection.
    fn rounds(&self) -> f64 {
        f64::from(self.resources.div_ceil(self.connections))
    }

    /// Returns the load time of a page of dynamic resources, in seconds.
    fn page_s(&self, variant: &str) -> f64 {
        let round_trip = self.round_trip_s();
        let work = self.work_ms / 1000.0;
        let transmission = self.line_ms / 1000.0;
        let multiplexed = round_trip + work + f64::from(self.resources) * transmission;

        match variant {
            HTTP_1 => 2.0 * round_trip + self.rounds() * (round_trip + work + transmission),
            HTTP_2 => 2.0 * round_trip + multiplexed,
            _ => round_trip + multiplexed,
        }
    }

    /// Returns the fraction of packets that are not lost.
    fn delivery_rate(&self) -> f64 {
        1.0 - self.loss_percent / 100.0
    }

    /// Returns the fraction of blocked responses, and its standard deviation over the pages of a run.
    fn blocked_fraction(&self, variant: &str) -> (f64, f64) {
        let responses = f64::from(self.resources);
        let packets_per_response = f64::from(self.packets);
        let pages = f64::from(self.pages);

        // Without a shared byte stream, each response is blocked independently.
        if variant != HTTP_2 {
            let blocked = 1.0 - self.delivery_rate().powf(packets_per_response);
            let variance = blocked * (1.0 - blocked) / (responses * pages);
            return (blocked, variance.sqrt());
        }

        // The first lost packet of a page blocks every response that ends at or after it. The responses are
        // interleaved, so each of the page's last `responses` packets ends one of them.
        let total_packets = responses * packets_per_response;
        let mut mean = 0.0;
        let mut mean_square = 0.0;
        for first_lost in 1..=self.resources * self.packets {
            let probability = (1.0 - self.delivery_rate()) * self.delivery_rate().powi(first_lost as i32 - 1);
            let blocked_packets = total_packets - f64::from(first_lost) + 1.0;
            let fraction = (blocked_packets / responses).min(1.0);
            mean += probability * fraction;
            mean_square += probability * fraction * fraction;
        }

        let variance = (mean_square - mean * mean).max(0.0) / pages;
        (mean, variance.sqrt())
    }

    /// Returns the start of the packet loss. By then every variant has loaded its first page and the baseline pages.
    fn loss_from_s(&self) -> f64 {
        (1.2 * self.page_s(HTTP_1) + f64::from(BASELINE_PAGES) * self.static_page_s(HTTP_1) + 2.0).ceil()
    }

    /// Returns the approximate load time of a page of static resources.
    fn static_page_s(&self, variant: &str) -> f64 {
        if variant == HTTP_1 {
            self.rounds() * self.round_trip_s()
        } else {
            self.round_trip_s()
        }
    }

    /// Returns a run duration that allows for all pages and their expected retransmission timeouts.
    fn duration_s(&self, variant: &str) -> f64 {
        let (blocked, _) = self.blocked_fraction(variant);
        let timeouts = if variant == HTTP_1 {
            2.0 + self.rounds() * blocked
        } else {
            3.0
        };
        let page_s = self.static_page_s(variant) + timeouts * RETRANSMIT_S;
        self.loss_from_s() + 1.2 * f64::from(self.pages) * page_s
    }
}

type Sim = components::LessonSim<HeadOfLine, RunLog>;

/// The observations recorded during a run.
#[derive(Default)]
struct RunLog {
    /// The start time of the first page.
    started: ScenarioTime,
    /// The timings of the first page, whose resources are dynamic.
    page: Vec<ResourceTiming>,
    /// The number of response packets sent so far. Any packet that is more than half full is assumed to be a response
    /// packet.
    sent: Arc<AtomicU32>,
    /// The number of response packets of one page.
    packets: Option<u32>,
    /// The delay of each response relative to the baseline, on the pages with loss.
    delays: Vec<Duration>,
}

describe_model!(HeadOfLine, "head-of-line");

impl LessonModel for HeadOfLine {
    fn bounds(&self) -> Vec<ParameterBound> {
        let round_trip_ms = 2.0 * self.latency_ms as f64;
        // The HTTP/1.1 connections must not queue for the link.
        let line_ms = (round_trip_ms + self.work_ms) / f64::from(self.connections.max(1));
        vec![
            ("line_ms", 0.0..=line_ms.min(200.0)),
            ("tick_ms", 1.0..=(self.latency_ms / 4) as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![(
            "bytes",
            f64::from(self.packet_bytes - PACKET_OVERHEAD_BYTES) * f64::from(self.packets),
        )]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for LessonVariant { name, .. } in self.variants() {
            let rationale = match *name {
                HTTP_1 => "2 RTT + ceil(n / c) (RTT + work + b)",
                HTTP_2 => "2 RTT + RTT + work + n b",
                _ => "RTT + RTT + work + n b",
            };
            claims.add(
                PAGE_LOAD_TIME,
                name,
                (self.page_s(name), "s"),
                Relative(0.15),
                rationale,
            );

            let packets = f64::from(self.resources * self.packets);
            claims.add(
                PACKETS,
                name,
                (packets, ""),
                Relative(0.1),
                "resources per page x packets per resource",
            );

            let (blocked, deviation) = self.blocked_fraction(name);
            // Losses are rare, so the variance is high. About 7 runs in 10,000 exceed this tolerance.
            let tolerance = Absolute(100.0 * (0.15 * blocked).max(3.4 * deviation));
            let rationale = match *name {
                HTTP_2 => {
                    "a response is blocked if any packet up to its last one is lost, including those of other responses"
                }
                _ => "a response is blocked only if one of its own packets is lost",
            };
            claims.add(BLOCKED, name, (100.0 * blocked, "%"), tolerance, rationale);
        }
    }

    fn faults(&self) -> Vec<Fault> {
        let kind = packet_loss("server", "browser", (self.loss_percent * 10_000.0).round() as u32);
        vec![Fault::new((self.loss_from_s() * 1000.0) as u64, None, kind)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(
            self,
            setup,
            self.tick_ms,
            self.duration_s(setup.variant),
            self.latency_ms,
        )
        .host("server", Sim::server)
        .host("browser", Sim::browser)
        .run(Sim::measure, |sim| vec![sim.waterfall(), sim.loss_summary()])
    }
}

impl Sim {
    fn page_config(&self) -> PageConfig {
        let protocol = match self.variant {
            HTTP_1 => HttpVersion::Http1(self.params.connections),
            HTTP_2 => HttpVersion::Http2,
            _ => HttpVersion::Http3,
        };

        // Only packets that are more than half full count as response packets.
        let response_packets = self.log().sent.clone();
        let half_full_bytes = usize::from(self.params.packet_bytes / 2);
        let on_packet_sent = Arc::new(move |length| {
            if length > half_full_bytes {
                response_packets.fetch_add(1, Ordering::Relaxed);
            }
        });

        PageConfig {
            protocol,
            max_packet_bytes: self.params.packet_bytes,
            packets_per_resource: self.params.packets,
            on_packet_sent,
        }
    }

    /// Generates dynamic resources and sends them over the shared link one at a time.
    async fn server(self: Rc<Self>, host: Host) {
        let work = span_from_millis(self.params.work_ms);
        let transmission = span_from_millis(self.params.line_ms);
        let task_host = host.clone();
        let link = Rc::new(FifoQueue::for_link());

        serve(host, self.page_config(), move |path| {
            let host = task_host.clone();
            let link = link.clone();
            async move {
                if path.starts_with(DYNAMIC_PATH) {
                    host.sleep(work).await;
                    link.work(&host, transmission).await;
                }
            }
        })
        .await;
    }

    async fn browser(self: Rc<Self>, host: Host) {
        // Incomplete pages are not logged.
        let _ = self.browse(&host).await;
        std::future::pending().await
    }

    /// Loads the first page, the baseline pages, and then the pages with packet loss.
    async fn browse(&self, host: &Host) -> io::Result<()> {
        let paths = |prefix: &str| {
            (0..self.params.resources)
                .map(|number| format!("{prefix}/{number}"))
                .collect::<Rc<[String]>>()
        };

        self.log().started = host.scenario_time();
        let mut browser = Browser::open(host, "server", self.page_config()).await?;
        let page = browser.load(paths(DYNAMIC_PATH)).await?;
        self.log().page = page;

        // Only the last baseline page's timings and packet count are kept.
        let mut baseline = Vec::new();
        for _ in 0..BASELINE_PAGES {
            self.log().sent.store(0, Ordering::Relaxed);
            baseline = browser.load(paths(STATIC_PATH)).await?;
            let mut log = self.log();
            log.packets = Some(log.sent.load(Ordering::Relaxed));
        }

        let loss_start = time_from_secs(self.params.loss_from_s());
        sleep_until(host, loss_start + Duration::from_nanos(1)).await;
        for _ in 0..self.params.pages {
            let page = browser.load(paths(STATIC_PATH)).await?;
            for (resource, without_loss) in page.iter().zip(&baseline) {
                let delay = resource.latency().saturating_sub(without_loss.latency());
                self.log().delays.push(delay);
            }
        }
        Ok(())
    }

    /// Returns the delays of the blocked responses.
    fn blocked_delays(&self) -> Vec<Duration> {
        let one_way = Duration::from_millis(self.params.latency_ms);
        self.log()
            .delays
            .iter()
            .copied()
            .filter(|delay| *delay >= one_way)
            .collect()
    }

    fn measure(&self) -> Vec<Measurement> {
        let blocked = self.blocked_delays().len();
        let log = self.log();
        let load_time = log.page.iter().map(|resource| resource.received - log.started).max();

        vec![
            Measurement::new(PAGE_LOAD_TIME, secs_or_nan(load_time)),
            Measurement::new(PACKETS, log.packets.map_or(f64::NAN, f64::from)),
            Measurement::new(BLOCKED, percent(blocked, log.delays.len())),
        ]
    }

    /// Builds a browser-style waterfall of the first page.
    fn waterfall(&self) -> EvidenceTable {
        let header = ["file", "requested at", "received at", "duration"];
        let mut table = EvidenceTable::new("browser waterfall of the first page (selected files), in ms", &header);

        let log = self.log();
        for (number, resource) in (1..).zip(&log.page) {
            let is_selected = number % 6 == 1 || number == log.page.len();
            if !is_selected {
                continue;
            }

            let requested_ms = (resource.requested - log.started).as_millis();
            let received_ms = (resource.received - log.started).as_millis();
            let duration_ms = resource.latency().as_millis();
            table.push_cells(&[&number, &requested_ms, &received_ms, &duration_ms]);
        }
        table
    }

    /// Builds a summary of the pages with packet loss.
    fn loss_summary(&self) -> EvidenceTable {
        let mut table = EvidenceTable::new(
            "pages with packet loss: files delayed relative to the baseline",
            &["", "total"],
        );
        table.push_cells(&[&"files", &self.log().delays.len()]);
        table.push_cells(&[&"delayed files", &self.blocked_delays().len()]);
        table.push_cells(&[&"median delay, ms", &percentile_ms(self.blocked_delays(), 0.5)]);
        table.push_cells(&[&"maximum delay, ms", &percentile_ms(self.blocked_delays(), 1.0)]);
        table
    }
}
