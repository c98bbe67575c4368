//! The `one-request` lesson: one HTTPS request, from the browser to the application and back.
//!
//! ```text
//! resolver --- browser --- router --- balancer --- server-1, server-2
//! ```
//!
//! A new connection takes a DNS lookup and three round trips to the balancer: one each for TCP, TLS and the request. A
//! reused connection takes only the last. A lost SYN adds a retransmission timeout, because nothing else is in flight. A
//! lost packet at the start of the response adds one round trip, because the packets behind it reveal the loss.
//!
//! This module has the parameters, the predictions and the measurements.
//!
//! * `browser`: the client, which runs hickory, smoltcp, rustls and hyper.
//! * `router`: the queue that every packet to the site passes, and the loss of a packet.
//! * `site`: the load balancer and the servers.

mod browser;
mod router;
mod site;

use crate::components::{self, server_name};
use crate::evidence_tables::{EvidenceTable, decimal_millis};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, TraceContext};
use crate::simulation_helpers::host_id;
use crate::tcp::{PacketCapture, RTO, TcpHandle, TcpSettings};
use crate::traced_request::{TracedRequest, TracedSpan};
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const NEW_CONNECTION: &str = "new-connection";
const LOST_SYN: &str = "lost-syn";
const LOST_DATA: &str = "lost-data";
const REUSED_CONNECTION: &str = "reused-connection";

const RESPONSE_TIME: &str = "response time";
const SETUP_TIME: &str = "time before the request is sent";
const TRAVEL_TIME: &str = "time on links";
const QUEUE_TIME: &str = "time in queues";
const WORK_TIME: &str = "time in the application";

const BROWSER: &str = "browser";
const RESOLVER: &str = "resolver";
const ROUTER: &str = "router";
const BALANCER: &str = "balancer";
const SERVERS: usize = 2;
const HTTPS_PORT: u16 = 443;

/// The one-way delay between the browser and the router.
const ACCESS_LATENCY_MS: u64 = 2;
/// The one-way delay between the browser and its resolver.
const RESOLVER_LATENCY_MS: u64 = 10;
/// The one-way delay between the balancer and a server.
const SITE_LATENCY_MS: u64 = 1;
/// The speed of light in optical fibre.
const KM_PER_MS: f64 = 200.0;
/// The time for which a packet of full size occupies the router's link.
const PACKET_TIME: Duration = Duration::from_millis(1);
/// The resolution of the simulator's timers.
const TICK_MS: u64 = 1;

/// The time of the request. The earlier request of a reused connection has ended by then, whatever the parameters.
const REQUEST_AT: ScenarioTime = ScenarioTime::from_secs(2);
/// The length of the run, which leaves time for the slowest request and a retransmission timeout.
const DURATION_S: f64 = 5.0;

/// The lesson's parameters, documented with their symbols in `lessons/one-request.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OneRequest {
    distance_km: u32,
    queued_packets: u32,
    backlog: u32,
    work_ms: u64,
}

/// A step of the request. The lesson's slides refer to these names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::IntoStaticStr)]
enum Stage {
    #[strum(to_string = "DNS lookup")]
    DnsLookup,
    #[strum(to_string = "TCP handshake")]
    TcpHandshake,
    #[strum(to_string = "TLS handshake")]
    TlsHandshake,
    Request,
    Backlog,
    Application,
    Response,
}

impl Stage {
    fn name(self) -> &'static str {
        self.into()
    }

    fn begin(self) {
        request_tracing::begin_stage(self.name());
    }
}

/// A predicted duration, and the most by which the timing of other traffic can change it.
#[derive(Clone, Copy)]
struct Estimate {
    ms: f64,
    error_ms: f64,
}

impl Estimate {
    fn exact(ms: f64) -> Estimate {
        Estimate { ms, error_ms: 0.0 }
    }

    fn times(self, count: f64) -> Estimate {
        Estimate {
            ms: count * self.ms,
            error_ms: count * self.error_ms,
        }
    }
}

impl std::ops::Add for Estimate {
    type Output = Estimate;

    fn add(self, other: Estimate) -> Estimate {
        Estimate {
            ms: self.ms + other.ms,
            error_ms: self.error_ms + other.error_ms,
        }
    }
}

impl OneRequest {
    /// Returns the one-way delay between the router and the balancer.
    fn long_latency_ms(&self) -> u64 {
        (f64::from(self.distance_km) / KM_PER_MS).round() as u64
    }

    /// Returns the time on the links from the browser to the balancer and back.
    fn round_trip_travel(&self) -> Estimate {
        Estimate::exact(2.0 * (ACCESS_LATENCY_MS + self.long_latency_ms()) as f64)
    }

    /// Returns the wait in the router's queue. The first packet ahead may be partly sent, and the wait ends on a tick.
    fn router_wait(&self) -> Estimate {
        Estimate {
            ms: f64::from(self.queued_packets) * decimal_millis(PACKET_TIME),
            error_ms: TICK_MS as f64,
        }
    }

    fn round_trip(&self) -> Estimate {
        self.round_trip_travel() + self.router_wait()
    }

    /// Returns the wait in a server's backlog. The first request ahead may be at any point of its work.
    fn backlog_wait(&self) -> Estimate {
        if self.backlog == 0 {
            return Estimate::exact(0.0);
        }

        let work_ms = self.work_ms as f64;
        Estimate {
            ms: (f64::from(self.backlog) - 0.5) * work_ms,
            error_ms: 0.5 * work_ms,
        }
    }

    fn predict_variant(&self, claims: &mut Predictions, variant: &'static str) {
        let mut predict = |claim, estimate: Estimate, rationale: &str| {
            let tolerance = Absolute(estimate.error_ms);
            claims.add(claim, variant, (estimate.ms, "ms"), tolerance, rationale);
        };

        let none = Estimate::exact(0.0);
        let (lookup, handshakes) = match variant {
            REUSED_CONNECTION => (none, 0.0),
            _ => (Estimate::exact(2.0 * RESOLVER_LATENCY_MS as f64), 2.0),
        };
        let timeout = match variant {
            LOST_SYN => Estimate::exact(decimal_millis(RTO)),
            _ => none,
        };
        let round_trips = match variant {
            LOST_DATA => handshakes + 2.0,
            _ => handshakes + 1.0,
        };

        let within_site = Estimate::exact(2.0 * SITE_LATENCY_MS as f64);
        let setup = lookup + timeout + self.round_trip().times(handshakes);
        let travel = lookup + self.round_trip_travel().times(round_trips) + within_site;
        let queues = self.router_wait().times(round_trips) + self.backlog_wait();
        let work = Estimate::exact(self.work_ms as f64);

        let rationale = "the time on links, in queues and in the application, plus any retransmission timeout";
        predict(RESPONSE_TIME, travel + queues + work + timeout, rationale);
        let rationale = "a new connection needs a DNS lookup, and a round trip each for TCP and TLS";
        predict(SETUP_TIME, setup, rationale);
        let rationale =
            "the DNS lookup, the link to the server, and a round trip per handshake, request and fast retransmit";
        predict(TRAVEL_TIME, travel, rationale);
        let rationale = "the router's queue in every round trip, and the server's backlog once";
        predict(QUEUE_TIME, queues, rationale);
        predict(WORK_TIME, work, "the application's work per request");
    }
}

type Sim = components::LessonSim<OneRequest, RunLog>;

#[derive(Default)]
struct RunLog {
    capture: PacketCapture,
    /// The trace context of the browser's request, in which the balancer continues. An earlier request has none.
    context: Option<TraceContext>,
}

impl Sim {
    fn capture(&self) -> PacketCapture {
        self.log().capture.clone()
    }

    /// Starts the TCP stack of the browser or the balancer.
    fn start_stack(&self, host: &Host) -> TcpHandle {
        let settings = TcpSettings {
            no_delay: true,
            gateway: Some(host_id(host, ROUTER)),
            capture: Some(self.capture()),
            ..TcpSettings::default()
        };
        TcpHandle::start(host, settings).expect("each process starts only one TCP stack")
    }

    fn measure(&self) -> Vec<Measurement> {
        let response_time = self.requests().latencies().next();
        let response_ms = response_time.map_or(f64::NAN, decimal_millis);
        vec![Measurement::new(RESPONSE_TIME, response_ms)]
    }
}

/// Returns the total duration of some spans, in milliseconds.
fn total_ms<'a>(spans: impl IntoIterator<Item = &'a TracedSpan>) -> f64 {
    decimal_millis(spans.into_iter().map(|span| span.until - span.from).sum())
}

fn time_in_kind_ms(spans: &[TracedSpan], kind: SpanKind) -> f64 {
    total_ms(spans.iter().filter(|span| span.kind == kind))
}

/// Measures where the time of the request went.
fn measure_spans(request: &TracedRequest) -> [Measurement; 4] {
    let spans = &request.spans;
    let setup = spans.iter().take_while(|span| &*span.stage != Stage::Request.name());
    [
        Measurement::new(SETUP_TIME, total_ms(setup)),
        Measurement::new(TRAVEL_TIME, time_in_kind_ms(spans, SpanKind::Distance)),
        Measurement::new(QUEUE_TIME, time_in_kind_ms(spans, SpanKind::Queueing)),
        Measurement::new(WORK_TIME, time_in_kind_ms(spans, SpanKind::Processing)),
    ]
}

fn stage_table(request: &TracedRequest) -> EvidenceTable {
    let mut table = EvidenceTable::new("the stages of the request", &["stage", "ms"]);
    for spans in request.spans.chunk_by(|first, second| first.stage == second.stage) {
        table.push_cells(&[&spans[0].stage, &total_ms(spans).round()]);
    }
    table
}

describe_model!(OneRequest, "one-request");

impl LessonModel for OneRequest {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("round_trip_ms", self.round_trip().ms),
            ("access_latency_ms", ACCESS_LATENCY_MS as f64),
            ("resolver_latency_ms", RESOLVER_LATENCY_MS as f64),
            ("site_latency_ms", SITE_LATENCY_MS as f64),
            ("long_latency_ms", self.long_latency_ms() as f64),
            ("packet_ms", decimal_millis(PACKET_TIME)),
            ("rto_s", RTO.as_secs_f64()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [NEW_CONNECTION, LOST_SYN, LOST_DATA, REUSED_CONNECTION] {
            self.predict_variant(claims, variant);
        }
    }

    fn generate_load(&self, _seed: u64) -> Vec<RequestArrival> {
        vec![RequestArrival {
            at: REQUEST_AT,
            kind: 0,
        }]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let mut results = Sim::deploy(self, setup, TICK_MS, DURATION_S, SITE_LATENCY_MS)
            .host(BROWSER, Sim::browser)
            .host(RESOLVER, Sim::resolver)
            .host(ROUTER, Sim::router)
            .host(BALANCER, Sim::balancer)
            .hosts(SERVERS, server_name, |sim, host, _| sim.server(host))
            .link(BROWSER, RESOLVER, RESOLVER_LATENCY_MS)
            .link(BROWSER, ROUTER, ACCESS_LATENCY_MS)
            .link(ROUTER, BALANCER, self.long_latency_ms())
            .run(Sim::measure, |_| Vec::new())?;

        let request = &results.traces.requests[0];
        results.measured.extend(measure_spans(request));
        results.evidence.push(stage_table(request));
        Ok(results)
    }
}
