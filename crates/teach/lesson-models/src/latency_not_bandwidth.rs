//! The `latency-not-bandwidth` lesson: a page of many small resources is fetched sequentially from a distant server.
//!
//! Loading n resources takes n (RTT + queueing delay + service time + size / bandwidth), plus one round trip to
//! connect. If the round-trip time (RTT) dominates, ten times the bandwidth makes almost no difference.

use crate::components::{self, FifoQueue};
use crate::evidence_tables::{EvidenceTable, mean_ms, percentile_ms};
use crate::http::{HttpConnection, HttpResponse, parse_numbers, serve};
use crate::model_description::describe_model;
use crate::model_trait::{
    HasModelDescription, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup,
};
use crate::predictions::Tolerance::Relative;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{poisson_arrivals, sleep_until, span_from_millis, workload_rng};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::time::Duration;

const FAR: &str = "far-away";
const BANDWIDTH: &str = "ten-times-bandwidth";
const NEARER: &str = "nearer";
const ONE_REQUEST: &str = "one-request";

const PAGE_LOAD_TIME: &str = "page load time";
const PROPAGATION: &str = "propagation delay per page";
const QUEUEING: &str = "queueing delay per page";

/// The lesson's parameters, documented with their symbols in `lessons/latency-not-bandwidth.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LatencyNotBandwidth {
    resources: u32,
    resource_kb: f64,
    mbit_per_s: f64,
    work_ms: f64,
    utilization: f64,
    latency_ms: u64,
    nearer_ms: u64,
    pages: u32,
    tick_ms: u64,
}

/// The predicted timings of one page load.
struct PredictedPage {
    propagation_ms: f64,
    queueing_ms: f64,
    total_ms: f64,
}

impl LatencyNotBandwidth {
    fn latency(&self, variant: &str) -> u64 {
        if variant == NEARER {
            self.nearer_ms
        } else {
            self.latency_ms
        }
    }

    /// Returns the transmission time of one resource, in milliseconds.
    fn transfer_ms(&self, variant: &str) -> f64 {
        let bandwidth_factor = if variant == BANDWIDTH { 10.0 } else { 1.0 };
        self.resource_kb * 8.0 / (self.mbit_per_s * bandwidth_factor)
    }

    /// Returns the mean wait in an M/D/1 queue, which has Poisson arrivals and a constant service time S. At
    /// utilization rho, the wait is rho S / (2 (1 - rho)).
    fn wait_ms(&self) -> f64 {
        self.utilization * self.work_ms / (2.0 * (1.0 - self.utilization))
    }

    /// Returns the number of requests per page and of resources per request.
    fn requests(&self, variant: &str) -> (u32, u32) {
        if variant == ONE_REQUEST {
            (1, self.resources)
        } else {
            (self.resources, 1)
        }
    }

    fn predict_page(&self, variant: &str) -> PredictedPage {
        let (requests, resources_per_request) = self.requests(variant);
        let round_trip_ms = 2.0 * self.latency(variant) as f64;

        // One more round trip opens the connection.
        let propagation_ms = f64::from(requests + 1) * round_trip_ms;
        let queueing_ms = f64::from(requests) * self.wait_ms();
        let service_ms = f64::from(requests * resources_per_request) * (self.work_ms + self.transfer_ms(variant));
        PredictedPage {
            propagation_ms,
            queueing_ms,
            total_ms: propagation_ms + queueing_ms + service_ms,
        }
    }

    fn duration_s(&self, variant: &str) -> f64 {
        2.0 + 1.3 * f64::from(self.pages) * self.predict_page(variant).total_ms / 1000.0
    }
}

type Sim = components::LessonSim<LatencyNotBandwidth, Vec<PageTimings>>;

/// The measured timings of one page load.
#[derive(Debug, Clone, Copy, Default)]
struct PageTimings {
    total: Duration,
    queueing: Duration,
    processing: Duration,
    transfer: Duration,
}

describe_model!(LatencyNotBandwidth, "latency-not-bandwidth");

impl LessonModel for LatencyNotBandwidth {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![("tick_ms", 1.0..=self.latency_ms.min(self.nearer_ms) as f64)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        let tolerance = Relative(0.15);
        for variant in self.variants() {
            let page = self.predict_page(variant.name);
            let rationale = "requests x (RTT + queueing time + service time + bytes / bandwidth) + RTT";
            claims.add(
                PAGE_LOAD_TIME,
                variant.name,
                (page.total_ms, "ms"),
                tolerance,
                rationale,
            );
            claims.add(
                PROPAGATION,
                variant.name,
                (page.propagation_ms, "ms"),
                tolerance,
                "(requests + 1) x RTT",
            );

            // One request per page gives too few samples for a mean.
            if variant.name == FAR && self.utilization > 0.0 {
                let tolerance = Relative(0.3);
                let rationale =
                    "requests x mean wait in an M/D/1 queue; the tolerance is 30 % because waits vary widely";
                claims.add(QUEUEING, variant.name, (page.queueing_ms, "ms"), tolerance, rationale);
            }
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let per_s = self.utilization * 1000.0 / self.work_ms;
        let until_s = self
            .variants()
            .iter()
            .map(|variant| self.duration_s(variant.name))
            .fold(0.0, f64::max);
        if per_s > 0.0 {
            poisson_arrivals(&mut workload_rng(seed), per_s, until_s, 0)
        } else {
            Vec::new()
        }
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(
            self,
            setup,
            self.tick_ms,
            self.duration_s(setup.variant),
            self.latency(setup.variant),
        )
        .host("server", Sim::server)
        .host("browser", Sim::browser)
        .run(Sim::measure, Sim::evidence)
    }
}

impl Sim {
    /// Runs the server, which also handles background load. A request for `/n` returns n resources in one response.
    /// Each response is delayed by its transmission time.
    async fn server(self: Rc<Self>, host: Host) {
        let work_per_resource = span_from_millis(self.params.work_ms);
        let transmission_per_resource = span_from_millis(self.params.transfer_ms(self.variant));
        let queue = Rc::new(FifoQueue::default());

        let task_host = host.clone();
        let background_queue = queue.clone();
        host.spawn(async move {
            for arrival in &self.load {
                sleep_until(&task_host, arrival.at).await;
                background_queue.enqueue(&task_host, work_per_resource);
            }
        });

        serve(host, async move |host, path| {
            let now = host.scenario_time();
            let [resources] = parse_numbers(&path);
            let processing = work_per_resource * resources as u32;
            let transmission = transmission_per_resource * resources as u32;

            let finished = queue.enqueue(host, processing);
            let started = finished - processing;
            let queueing = started - now;

            if let Some(context) = request_tracing::current_context() {
                context.begin_span(now, SpanKind::Queueing, "waits in the server's queue");
                context.begin_span(started, SpanKind::Processing, "server processing");
                context.begin_span(finished, SpanKind::Transfer, "response transmission");
            }

            sleep_until(host, finished + transmission).await;
            let timings = [queueing, processing, transmission].map(|span| span.as_nanos().to_string());
            HttpResponse {
                body: timings.join(" ").into(),
                ..HttpResponse::ok()
            }
        })
        .await;
    }

    async fn browser(self: Rc<Self>, host: Host) {
        for _ in 0..self.params.pages {
            let page = request_tracing::trace_request(host.clone(), self.load_page(&host)).await;
            if let Ok(page) = page {
                self.log().push(page);
            }
        }
        std::future::pending().await
    }

    /// Loads a page over a new connection.
    async fn load_page(&self, host: &Host) -> std::io::Result<PageTimings> {
        let started = host.scenario_time();
        let (requests, per_request) = self.params.requests(self.variant);
        let mut connection = HttpConnection::open(host, "server").await?;

        let mut page = PageTimings::default();
        for _ in 0..requests {
            let reply = connection.get(&format!("/{per_request}")).await?;
            let timings = String::from_utf8_lossy(&reply.body);
            let [queueing, processing, transmission] = parse_numbers(&timings).map(Duration::from_nanos);
            page.queueing += queueing;
            page.processing += processing;
            page.transfer += transmission;
        }

        Ok(PageTimings {
            total: host.scenario_time() - started,
            ..page
        })
    }

    fn measure(&self) -> Vec<Measurement> {
        let pages = self.log();
        let total_ms = mean_ms(pages.iter().map(|page| page.total));
        let at_server_ms = mean_ms(pages.iter().map(|page| page.queueing + page.processing + page.transfer));
        let queueing_ms = mean_ms(pages.iter().map(|page| page.queueing));

        vec![
            Measurement::new(PAGE_LOAD_TIME, total_ms),
            Measurement::new(PROPAGATION, total_ms - at_server_ms),
            Measurement::new(QUEUEING, queueing_ms),
        ]
    }

    /// Builds a table of page loads from the browser's timings and the server's log.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let title = "page loads: browser timings and server log, in ms";
        let mut table = EvidenceTable::new(title, &["", "median", "p90"]);

        let mut row = |name: &str, field: fn(&PageTimings) -> Duration| {
            let median = percentile_ms(self.log().iter().map(field), 0.5);
            let p90 = percentile_ms(self.log().iter().map(field), 0.9);
            table.push_cells(&[&name, &median, &p90]);
        };
        row("page load time", |page| page.total);
        row("time in the server's queue", |page| page.queueing);
        row("server processing time", |page| page.processing);
        vec![table]
    }
}
