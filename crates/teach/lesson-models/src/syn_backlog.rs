//! The `syn-backlog` lesson: an idle server drops new connections, because its kernel has too few slots for them.
//!
//! A connection is half-open for one round trip (RTT), so lambda new connections per second need lambda RTT slots on
//! average. A SYN backlog of B slots drops the fraction Erlang-B(B, lambda RTT) of them.

use crate::components;
use crate::evidence_tables::EvidenceTable;
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing;
use crate::simulation_helpers::{
    Period, host_id, paced_arrivals, poisson_arrivals, sleep_until, span_from_secs, time_from_secs, with_timeout,
    workload_rng,
};
use crate::tcp::{RTO, State, TcpError, TcpHandle, TcpSettings, TcpStream};
use crate::tcp_service::{self, CLIENT, PORT, SERVER, count_at, periods_in_state};
use crate::traced_request::Route;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

const SHORT_BACKLOG: &str = "short-backlog";
const LONGER_BACKLOG: &str = "longer-backlog";

const SERVED: &str = "requests served";
const HALF_OPEN: &str = "half-open connections on average";

/// The place of the server's half-open connections.
const BACKLOG: &str = "backlog";

/// The request rate before the peak, at which the shortest backlog suffices.
const QUIET_PER_S: f64 = 20.0;
/// The period of the full request rate, in which everything is measured.
const PEAK: Period = Period::new(1.0, 5.0);
/// The time from the end of the peak until the slots are counted, in seconds. Every request ends within it.
const DRAIN_S: f64 = 0.6;
/// The client's timeout for connecting. It ends before a SYN is retransmitted, so the arrivals stay independent.
const CONNECT_TIMEOUT: Duration = RTO.checked_div(2).unwrap();
const TICK_MS: u64 = 1;
/// The number of standard deviations by which a sample may differ from its mean.
const MAX_DEVIATIONS: f64 = 4.0;

/// The lesson's parameters, documented with their symbols in `lessons/syn-backlog.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SynBacklog {
    requests_per_s: f64,
    latency_ms: u64,
    service_ms: u64,
    syn_backlog: u32,
    longer_backlog: u32,
}

/// Returns the blocking probability of a system with `slots` servers and no waiting room (the Erlang B formula).
fn erlang_b(slots: u32, load: f64) -> f64 {
    let mut lost = 1.0;
    for slot in 1..=slots {
        lost = load * lost / (f64::from(slot) + load * lost);
    }
    lost
}

impl SynBacklog {
    fn one_way(&self) -> Duration {
        Duration::from_millis(self.latency_ms)
    }

    fn slots(&self, variant: &str) -> u32 {
        if variant == LONGER_BACKLOG {
            self.longer_backlog
        } else {
            self.syn_backlog
        }
    }

    /// Returns the mean number of half-open connections with an unlimited backlog.
    fn needed_slots(&self) -> f64 {
        self.requests_per_s * 2.0 * self.one_way().as_secs_f64()
    }

    fn peak_requests(&self) -> f64 {
        self.requests_per_s * PEAK.duration_s()
    }

    fn predict_served(&self, variant: &'static str, claims: &mut Predictions) {
        let slots = self.slots(variant);
        let load = self.needed_slots();
        let dropped = erlang_b(slots, load);

        // Drops come in bursts of about the square root of the load. A backlog that is always full admits a fixed
        // number of connections, so that only the number of requests varies.
        let deviation_of_bursts = (dropped * 2.0 * load.sqrt()).sqrt();
        let deviation = deviation_of_bursts.min(1.0 - dropped) / self.peak_requests().sqrt();

        // The formula describes the steady state, but the backlog is nearly empty when the peak starts.
        let initial_error = load.min(f64::from(slots)) / self.peak_requests();

        // A slot is released up to a tick early for a SYN that arrives within the same tick.
        let load_of_tick = self.requests_per_s * Duration::from_millis(TICK_MS).as_secs_f64();
        let tick_error = dropped - erlang_b(slots, load - load_of_tick);

        claims.add(
            SERVED,
            variant,
            (100.0 * (1.0 - dropped), "%"),
            Absolute(100.0 * (MAX_DEVIATIONS * deviation + initial_error + tick_error)),
            "a request fails if its SYN is dropped, which has the probability Erlang-B(slots, request rate x RTT)",
        );
    }
}

describe_model!(SynBacklog, "syn-backlog");

impl LessonModel for SynBacklog {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("quiet_per_s", QUIET_PER_S),
            ("peak_from_s", PEAK.from_s),
            ("peak_until_s", PEAK.until_s),
            ("timeout_s", CONNECT_TIMEOUT.as_secs_f64()),
            ("needed_slots", self.needed_slots()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_served(SHORT_BACKLOG, claims);
        self.predict_served(LONGER_BACKLOG, claims);

        let admitted = 1.0 - erlang_b(self.longer_backlog, self.needed_slots());
        claims.add(
            HALF_OPEN,
            LONGER_BACKLOG,
            (admitted * self.needed_slots(), ""),
            Relative(MAX_DEVIATIONS / self.peak_requests().sqrt()),
            "rate of admitted connections x RTT (Little's law)",
        );
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let stream = &mut workload_rng(seed);
        let mut load = paced_arrivals(stream, QUIET_PER_S, PEAK.from_s, 0);

        for mut arrival in poisson_arrivals(stream, self.requests_per_s, PEAK.duration_s(), 0) {
            arrival.at += span_from_secs(PEAK.from_s);
            load.push(arrival);
        }
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, TICK_MS, PEAK.until_s + 2.0 * DRAIN_S, self.latency_ms)
            .host(SERVER, Sim::server)
            .host(CLIENT, Sim::client)
            .run(Sim::measure, Sim::evidence)
    }
}

type Sim = components::LessonSim<SynBacklog, BacklogUsage>;

#[derive(Default)]
struct BacklogUsage {
    /// The periods in which a connection was half-open.
    half_open: Vec<Range<ScenarioTime>>,
}

impl Sim {
    /// Serves requests until all have ended, and then reads the use of the backlog from the stack's log.
    async fn server(self: Rc<Self>, host: Host) {
        let settings = TcpSettings {
            syn_backlog: self.params.slots(self.variant) as usize,
            ..TcpSettings::default()
        };
        let tcp = tcp_service::start_stack(&host, settings);
        let service_time = Duration::from_millis(self.params.service_ms);
        host.spawn(tcp_service::serve(host.clone(), tcp.clone(), service_time));

        sleep_until(&host, time_from_secs(PEAK.until_s + DRAIN_S)).await;
        let half_open = periods_in_state(&tcp, |state| state == State::SynReceived);
        request_tracing::record_slots(BACKLOG, SpanKind::Processing, "half-open", &half_open);
        self.log().half_open = half_open;

        std::future::pending().await
    }

    async fn client(self: Rc<Self>, host: Host) {
        let tcp = tcp_service::start_stack(&host, TcpSettings::default());
        self.offer(host, async move |sim, host, _| sim.request(host, &tcp).await.is_ok())
            .await;
    }

    async fn request(&self, host: &Host, tcp: &TcpHandle) -> Result<(), TcpError> {
        let stream = self.connect(host, tcp).await?;
        tcp_service::send_request(host, &stream, self.params.one_way()).await
    }

    /// Opens a connection. Its spans are recorded afterwards, because only the outcome shows what became of the SYN.
    async fn connect(&self, host: &Host, tcp: &TcpHandle) -> Result<TcpStream, TcpError> {
        let sent_at = host.scenario_time();
        let result = with_timeout(CONNECT_TIMEOUT, tcp.connect(host_id(host, SERVER), PORT)).await;

        let context = request_tracing::current_context().expect("every request is traced");
        let Some(result) = result else {
            let route = Route::OneWay(CLIENT.into(), BACKLOG.into());
            context.begin_span_on(route, sent_at, SpanKind::Lost, "SYN, dropped");
            context.begin_span(
                sent_at + self.params.one_way(),
                SpanKind::Idle,
                "waits until the timeout",
            );
            return Err(TcpError::TimedOut);
        };

        let route = Route::RoundTrip(CLIENT.into(), BACKLOG.into());
        context.begin_span_on(route, sent_at, SpanKind::Distance, "SYN / SYN-ACK");
        result
    }

    fn measure(&self) -> Vec<Measurement> {
        let usage = self.log();
        let first_syn_at = time_from_secs(PEAK.from_s) + self.params.one_way();
        let of_peak = usage.half_open.iter().filter(|period| period.start >= first_syn_at);
        let half_open_time: Duration = of_peak.map(|period| period.end - period.start).sum();

        // A request starts at the first tick after its arrival, which may be just after the peak.
        let requests = self
            .requests()
            .offered_in(Period::new(PEAK.from_s, PEAK.until_s + DRAIN_S));
        vec![
            Measurement::new(SERVED, requests.percent_served()),
            Measurement::new(HALF_OPEN, half_open_time.as_secs_f64() / PEAK.duration_s()),
        ]
    }

    /// Builds a table of the start of the peak. It omits the outcomes, because the questions ask for them.
    fn evidence(&self) -> Vec<EvidenceTable> {
        const ROWS: u32 = 4;
        const ROW_S: f64 = 0.5;

        let usage = self.log();
        let requests = self.requests();

        let header = ["seconds", "new requests", "half-open at the end"];
        let mut table = EvidenceTable::new("the start of the peak", &header);
        for row in 0..ROWS {
            let period = Period::starting_at(f64::from(row) * ROW_S, ROW_S);
            table.push_cells(&[
                &format!("{:.1} to {:.1}", period.from_s, period.until_s),
                &requests.offered_in(period).count(),
                &count_at(&usage.half_open, time_from_secs(period.until_s)),
            ]);
        }
        vec![table]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn erlang_b_matches_published_tables() {
        for (slots, load, lost) in [(1, 1.0, 0.5), (2, 1.0, 0.2), (128, 500.0, 0.745), (512, 500.0, 0.0213)] {
            let computed = erlang_b(slots, load);
            assert!((computed - lost).abs() < 5e-4, "{slots}, {load}: {computed}");
        }
    }
}
