//! The `latency-not-bandwidth` lesson: a page of many small files is fetched sequentially from a distant server.
//!
//! Loading n files takes n (RTT + processing time + size / bandwidth), plus one round trip to connect. If the
//! round-trip time (RTT) dominates, ten times the bandwidth makes almost no difference.

use crate::components::{self, FifoQueue};
use crate::evidence_tables::{EvidenceTable, decimal_millis};
use crate::http::{HttpConnection, HttpResponse, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, HasModelDescription, LessonModel, VariantResults, VariantSetup};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::span_from_millis;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;

const BANDWIDTH: &str = "ten-times-bandwidth";
const NEARBY: &str = "nearby";
const ALL_AT_ONCE: &str = "all-at-once";

const PAGE_LOAD_TIME: &str = "page load time";

/// The one-way delay to the nearby server.
const NEARBY_MS: u64 = 5;
const TICK_MS: u64 = 1;

/// The lesson's parameters, documented with their symbols in `lessons/latency-not-bandwidth.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LatencyNotBandwidth {
    files: u32,
    file_kb: f64,
    mbit_per_s: f64,
    work_ms: f64,
    latency_ms: u64,
}

impl LatencyNotBandwidth {
    fn one_way_ms(&self, variant: &str) -> u64 {
        if variant == NEARBY { NEARBY_MS } else { self.latency_ms }
    }

    /// Returns the time for which one file occupies the link.
    fn transmission_ms(&self, variant: &str) -> f64 {
        let bandwidth_factor = if variant == BANDWIDTH { 10.0 } else { 1.0 };
        self.file_kb * 8.0 / (self.mbit_per_s * bandwidth_factor)
    }

    fn page_ms(&self, variant: &str) -> f64 {
        let round_trip_ms = 2.0 * self.one_way_ms(variant) as f64;
        let transmission_ms = self.transmission_ms(variant);
        let file_ms = round_trip_ms + self.work_ms + transmission_ms;

        // Concurrent files follow each other at the pace of the processor or the link, whichever is slower.
        let interval_ms = if variant == ALL_AT_ONCE {
            self.work_ms.max(transmission_ms)
        } else {
            file_ms
        };
        round_trip_ms + file_ms + f64::from(self.files - 1) * interval_ms
    }

    /// Returns the most that the simulator can add by rounding each processing and transmission time up to a tick.
    fn rounding_ms(&self) -> f64 {
        2.0 * f64::from(self.files) * TICK_MS as f64
    }
}

/// The lesson's simulation state. The log has the time at which each file arrived.
type Sim = components::LessonSim<LatencyNotBandwidth, Vec<ScenarioTime>>;

describe_model!(LatencyNotBandwidth, "latency-not-bandwidth");

impl LessonModel for LatencyNotBandwidth {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![("nearby_ms", NEARBY_MS as f64)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in self.variants().iter().map(|variant| variant.name) {
            let rationale = if variant == ALL_AT_ONCE {
                "2 RTT + processing + transmission + (files - 1) x the longer of those two"
            } else {
                "RTT + files x (RTT + processing + transmission)"
            };
            let time = (self.page_ms(variant), "ms");
            claims.add(PAGE_LOAD_TIME, variant, time, Absolute(self.rounding_ms()), rationale);
        }
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        // Idle time is free, and a variant must last as long as the slowest one that a slide shows beside it.
        let page_times_ms = self.variants().iter().map(|variant| self.page_ms(variant.name));
        let duration_s = 1.0 + page_times_ms.fold(0.0, f64::max) / 1000.0;

        Sim::deploy(self, setup, TICK_MS, duration_s, self.one_way_ms(setup.variant))
            .host("server", Sim::server)
            .host("browser", Sim::browser)
            .run(Sim::measure, Sim::evidence)
    }
}

impl Sim {
    /// Runs a server with one processor and one link.
    async fn server(self: Rc<Self>, host: Host) {
        let work = span_from_millis(self.params.work_ms);
        let transmission = span_from_millis(self.params.transmission_ms(self.variant));
        let processor = FifoQueue::default();
        let link = FifoQueue::for_link();

        serve(host, async move |host, _| {
            processor.work(host, work).await;
            link.work(host, transmission).await;
            HttpResponse::ok()
        })
        .await;
    }

    async fn browser(self: Rc<Self>, host: Host) {
        if self.variant == ALL_AT_ONCE {
            for _ in 0..self.params.files {
                host.spawn(self.clone().fetch_in_sequence(host.clone(), 1));
            }
        } else {
            host.spawn(self.clone().fetch_in_sequence(host.clone(), self.params.files));
        }
        std::future::pending().await
    }

    /// Fetches `files` files over a new connection. The trace of the first one includes the handshake.
    async fn fetch_in_sequence(self: Rc<Self>, host: Host, files: u32) -> io::Result<()> {
        let mut open_connection = None;
        for _ in 0..files {
            let request = async {
                let connection = match &mut open_connection {
                    Some(connection) => connection,
                    None => open_connection.insert(HttpConnection::open(&host, "server").await?),
                };
                connection.get("/").await
            };
            request_tracing::trace_request(host.clone(), request).await?;
            self.log().push(host.scenario_time());
        }
        Ok(())
    }

    /// Returns the time until the last file arrived, or NaN if it did not.
    fn load_time_ms(&self) -> f64 {
        let last = self.log().get(self.params.files as usize - 1).copied();
        last.map_or(f64::NAN, |arrival| decimal_millis(arrival.since_start()))
    }

    fn measure(&self) -> Vec<Measurement> {
        vec![Measurement::new(PAGE_LOAD_TIME, self.load_time_ms())]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        let mut table = EvidenceTable::new("one page load", &["files", "total KB", "load time, ms"]);
        let total_kb = f64::from(self.params.files) * self.params.file_kb;
        table.push_cells(&[&self.params.files, &total_kb.round(), &self.load_time_ms().round()]);
        vec![table]
    }
}
