//! The `tcp-or-udp` lesson: a live video stream over a lossy link.
//!
//! TCP delivers in order, so all data behind a lost packet waits until that packet is retransmitted. The third
//! duplicate ACK triggers a fast retransmit. If the frame interval is I and the one-way delay is L, the retransmission
//! arrives 3 I + 3 L after the original was sent. With a playout delay of D, each lost packet therefore makes (3 I + 3
//! L - D) / I frames late. A packet that is lost twice must wait for a retransmission timeout.
//!
//! With datagrams, each lost packet costs exactly one frame, and no frame is late.

use crate::components;
use crate::evidence_tables::{EvidenceTable, mean_ms, percent, percentile_ms};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::simulation_helpers::{
    host_id, packet_loss, sleep_until, span_from_millis, span_from_secs, time_from_secs, workload_rng,
};
use crate::tcp::{ACK_DELAY, DUPLICATE_ACKS, RTO, TcpHandle, TcpSettings, TcpStream};
use crate::traced_request::{Route, RunTraces, TracedRequest, TracedSpan};
use rand::RngExt;
use schism_faults::schedule::Fault;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::time::Duration;

const TCP: &str = "tcp";
const TCP_BUFFERED: &str = "tcp-waiting";
const DATAGRAMS: &str = "datagrams";
const DATAGRAMS_TWICE: &str = "datagrams-twice";

const MISSING: &str = "frames missing when due";
const LATE: &str = "frames late";
const LOST: &str = "frames lost";
const PLAYOUT_DELAY: &str = "playout delay";
const BYTES: &str = "bytes sent per frame byte";
const EVIDENCE_TABLE_ROWS: u32 = 6;

/// The time at which streaming and packet loss start, in seconds.
const START_S: f64 = 1.0;
/// The time allowed for the last frames to arrive, in seconds.
const DRAIN_S: f64 = 8.0;
/// The size of a frame. Two frames fit into one packet.
const FRAME_BYTES: usize = 400;
/// The size of a frame's sequence number.
const SEQUENCE_BYTES: usize = 4;

const CAMERA: &str = "camera";
const VIEWER: &str = "viewer";
/// The port of the first stream.
const PORT: u16 = 5000;

/// The lesson's parameters, documented with their symbols in `lessons/tcp-or-udp.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TcpOrUdp {
    streams: u32,
    stream_s: f64,
    interval_ms: f64,
    latency_ms: u64,
    loss_percent: f64,
    due_ms: f64,
    waiting_due_ms: f64,
    tick_ms: u64,
}

/// Consecutive spans, each of which starts where the previous one ended.
struct SpanSequence {
    spans: Vec<TracedSpan>,
    end: ScenarioTime,
}

impl SpanSequence {
    fn starting_at(start: ScenarioTime) -> SpanSequence {
        SpanSequence {
            spans: Vec::new(),
            end: start,
        }
    }

    /// Appends a span that ends at `until`, unless it would be empty.
    fn extend_to(&mut self, until: ScenarioTime, kind: SpanKind, label: &str) {
        if until > self.end {
            self.spans.push(TracedSpan {
                kind,
                label: label.into(),
                route: if kind == SpanKind::Idle {
                    Route::At(VIEWER.into())
                } else {
                    Route::OneWay(CAMERA.into(), VIEWER.into())
                },
                is_retry: false,
                from: self.end,
                until,
            });
            self.end = until;
        }
    }
}

impl TcpOrUdp {
    /// Builds the timeline of a frame. It shows how long the frame was in flight, blocked by a lost packet, and waiting
    /// in the playout buffer.
    fn timeline(&self, frame: &Frame) -> TracedRequest {
        let one_way = Duration::from_millis(self.latency_ms);
        let tick = Duration::from_millis(self.tick_ms);

        let mut sequence = SpanSequence::starting_at(frame.captured);
        match frame.received {
            Some(arrived) => {
                // Sending and receiving are each rounded to a simulator tick.
                let latest_without_loss = frame.captured + one_way + 2 * tick;
                if arrived > latest_without_loss {
                    let label = "blocked until this packet or an earlier one was retransmitted";
                    sequence.extend_to(arrived - one_way, SpanKind::Lost, label);
                }
                sequence.extend_to(arrived, SpanKind::Distance, "to the viewer");
            }
            None => sequence.extend_to(frame.captured + one_way, SpanKind::Lost, "lost in transit"),
        }
        if let Some(shown) = frame.shown {
            sequence.extend_to(shown, SpanKind::Idle, "waits in the playout buffer");
        }

        let ended = frame.shown.or(frame.received);
        TracedRequest {
            class: "".into(),
            at: frame.captured,
            ended,
            served: Some(frame.shown.is_some()),
            spans: sequence.spans,
        }
    }

    fn timelines(&self, log: &RunLog) -> Vec<TracedRequest> {
        let mut timelines: Vec<_> = log.captured_frames().map(|frame| self.timeline(frame)).collect();
        timelines.sort_by_key(|timeline| timeline.at);
        timelines
    }

    fn loss(&self) -> f64 {
        self.loss_percent / 100.0
    }

    fn playout_delay_ms(&self, variant: &str) -> f64 {
        if variant == TCP_BUFFERED {
            self.waiting_due_ms
        } else {
            self.due_ms
        }
    }

    fn frames(&self) -> u32 {
        (1000.0 * self.stream_s / self.interval_ms).floor() as u32
    }

    fn ends_s(&self) -> f64 {
        START_S + self.stream_s + DRAIN_S
    }

    /// Returns the time from sending a packet until its fast retransmit arrives.
    fn fast_retransmit_ms(&self) -> f64 {
        f64::from(DUPLICATE_ACKS) * self.interval_ms + 3.0 * self.latency_ms as f64
    }

    /// Returns how many consecutive frames are late if delivery stalls until `arrival_ms`. The first frame is due at
    /// `due_ms`. Both times are measured from when that frame was sent.
    fn late_frames(&self, arrival_ms: f64, due_ms: f64) -> f64 {
        ((arrival_ms - due_ms) / self.interval_ms).ceil().max(0.0)
    }

    /// Returns the expected number of late frames per lost packet: those of an isolated loss, plus corrections for the
    /// loss of a nearby packet and for the loss of the retransmission.
    fn late_frames_per_loss(&self, due_ms: f64) -> f64 {
        let loss = self.loss();
        let retransmit_ms = self.fast_retransmit_ms();
        let single_loss = self.late_frames(retransmit_ms, due_ms);
        let timed_out = self.late_frames(retransmit_ms + RTO.as_millis() as f64, due_ms);

        let extra_for_double_losses = self.extra_late_frames_for_double_losses(due_ms, single_loss);
        let extra_for_lost_retransmission = timed_out - single_loss;
        single_loss + loss * extra_for_double_losses + loss * extra_for_lost_retransmission
    }

    /// Returns how many more frames are late after two nearby losses than after two isolated ones, each of which makes
    /// `single_loss` frames late. The result is summed over each distance, in packets, at which two losses interact.
    fn extra_late_frames_for_double_losses(&self, due_ms: f64, single_loss: f64) -> f64 {
        // If a second packet is lost before the first is retransmitted, the two retransmissions happen one after the
        // other.
        let wait_ms = f64::from(DUPLICATE_ACKS) * self.interval_ms + 2.0 * self.latency_ms as f64;
        let packets_during_wait = (wait_ms / self.interval_ms) as u32;

        let mut extra = 0.0;
        for distance in 1..=packets_during_wait {
            // The first retransmission needs three duplicate ACKs, and a lost packet produces none.
            let delays_third_ack = distance <= DUPLICATE_ACKS;
            let ack_delay_ms = if delays_third_ack { self.interval_ms } else { 0.0 };
            let first_repair_ms = self.fast_retransmit_ms() + ack_delay_ms;
            let second_repair_ms = first_repair_ms + wait_ms;

            // The frames before the second loss wait for the first repair, and the others for the second.
            let frames_before_second = f64::from(distance);
            let late_before_second = self.late_frames(first_repair_ms, due_ms).min(frames_before_second);
            let late_from_second = (self.late_frames(second_repair_ms, due_ms) - frames_before_second).max(0.0);
            extra += late_before_second + late_from_second - 2.0 * single_loss;
        }
        extra
    }

    /// Predicts the missing frames over TCP, with the normal and with the longer playout delay.
    fn predict_tcp(&self, claims: &mut Predictions) {
        let late = self.loss_percent * self.late_frames_per_loss(self.due_ms);
        let rationale = "the loss rate times the number of frames that become due while a lost packet is retransmitted";
        claims.add(MISSING, TCP, (late, "%"), Relative(0.15), rationale);
        claims.add(
            LATE,
            TCP,
            (late, "%"),
            Relative(0.15),
            "every missing frame is late, not lost",
        );
        claims.add(LOST, TCP, (0.0, "%"), Absolute(0.0), "lost packets are retransmitted");

        for claim in [MISSING, LATE] {
            let rationale = "even a packet that is lost twice arrives before it is due";
            claims.add(claim, TCP_BUFFERED, (0.0, "%"), Absolute(0.5), rationale);
        }
        claims.add(
            LOST,
            TCP_BUFFERED,
            (0.0, "%"),
            Absolute(0.0),
            "lost packets are retransmitted",
        );
    }

    /// Predicts the missing frames over datagrams, with one and with two copies of each frame.
    fn predict_datagrams(&self, claims: &mut Predictions) {
        for claim in [MISSING, LOST] {
            let rationale = "the packet loss rate, because nothing is retransmitted";
            claims.add(claim, DATAGRAMS, (self.loss_percent, "%"), Relative(0.15), rationale);
        }

        let both_lost = self.loss() * self.loss_percent;
        // Only about ten frames are affected, so the tolerance is wide.
        let tolerance = Absolute(3.0 * both_lost);
        for claim in [MISSING, LOST] {
            let rationale = "the packet loss rate squared, because both copies must be lost";
            claims.add(claim, DATAGRAMS_TWICE, (both_lost, "%"), tolerance, rationale);
        }

        for variant in [DATAGRAMS, DATAGRAMS_TWICE] {
            claims.add(LATE, variant, (0.0, "%"), Absolute(0.0), "no frame waits for another");
        }
    }
}

type Sim = components::LessonSim<TcpOrUdp, RunLog>;

/// The times at which a frame was captured, received and shown.
#[derive(Debug, Clone, Copy, Default)]
struct Frame {
    captured: ScenarioTime,
    received: Option<ScenarioTime>,
    shown: Option<ScenarioTime>,
}

#[derive(Default)]
struct RunLog {
    /// The frames, indexed by stream and then by sequence number.
    frames: Vec<Vec<Frame>>,
    bytes: u64,
}

impl RunLog {
    fn captured_frames(&self) -> impl Iterator<Item = &Frame> {
        self.frames
            .iter()
            .flatten()
            .filter(|frame| frame.captured > ScenarioTime::ZERO)
    }
}

describe_model!(TcpOrUdp, "tcp-or-udp");

impl LessonModel for TcpOrUdp {
    fn bounds(&self) -> Vec<ParameterBound> {
        let once_ms = self.latency_ms as f64 + self.interval_ms + 10.0;
        let timed_out_ms = self.fast_retransmit_ms() + RTO.as_millis() as f64;
        let frames = f64::from(self.streams) * f64::from(self.frames());
        // Require about a thousand losses, so that sampling noise is small relative to the tolerance.
        let min = (100.0 * 800.0 / frames).max(0.2);

        vec![
            ("interval_ms", ACK_DELAY.as_millis() as f64..=100.0),
            // At higher rates, losses are rarely isolated.
            ("loss_percent", min..=2.0),
            ("due_ms", once_ms..=self.fast_retransmit_ms() - self.interval_ms),
            ("waiting_due_ms", timed_out_ms + 200.0..=5000.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("duplicate_acks", DUPLICATE_ACKS.into()),
            ("retransmit_ms", self.fast_retransmit_ms()),
            ("late_frames", self.late_frames(self.fast_retransmit_ms(), self.due_ms)),
            ("rto_s", RTO.as_secs_f64()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_tcp(claims);
        self.predict_datagrams(claims);

        for variant in [TCP, TCP_BUFFERED, DATAGRAMS, DATAGRAMS_TWICE] {
            let due = (self.playout_delay_ms(variant), "ms");
            claims.add(
                PLAYOUT_DELAY,
                variant,
                due,
                Absolute(2.0),
                "the configured delay between sending a frame and showing it",
            );
        }

        for (variant, bytes) in [(DATAGRAMS, 1.0), (DATAGRAMS_TWICE, 2.0)] {
            claims.add(
                BYTES,
                variant,
                (bytes, "bytes"),
                Relative(0.05),
                "the number of copies of each frame",
            );
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let mut load = Vec::new();
        for kind in 0..self.streams {
            let at_ms = 1000.0 * START_S + stream.random_range(0.0..self.interval_ms);
            let at = ScenarioTime::from_micros((1000.0 * at_ms) as u64);
            load.push(RequestArrival { at, kind });
        }

        load.sort_by_key(|arrival| arrival.at);
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let kind = packet_loss(CAMERA, VIEWER, (10_000.0 * self.loss_percent).round() as u32);
        vec![Fault::new((1000.0 * START_S) as u64, None, kind)]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let deployment = Sim::deploy(self, setup, self.tick_ms, self.ends_s(), self.latency_ms);
        let sim = deployment.state.clone();
        sim.log().frames = vec![vec![Frame::default(); self.frames() as usize]; self.streams as usize];

        let observed = deployment
            .host(VIEWER, Sim::viewer)
            .host(CAMERA, Sim::camera)
            .run(Sim::measure, Sim::evidence)?;
        Ok(VariantResults {
            traces: RunTraces {
                requests: self.timelines(&sim.log()),
                resources: Vec::new(),
            },
            ..observed
        })
    }
}

impl Sim {
    /// Starts the host's TCP stack, in the variants that use TCP.
    fn start_stack(&self, host: &Host) -> Option<TcpHandle> {
        if !matches!(self.variant, TCP | TCP_BUFFERED) {
            return None;
        }

        let settings = TcpSettings {
            no_delay: true,
            ..TcpSettings::default()
        };
        let tcp = TcpHandle::start(host, settings).expect("each process starts only one TCP stack");
        Some(tcp)
    }

    fn record_arrival(&self, host: &Host, stream: u32, number: usize) {
        if let Some(frame) = self.log().frames[stream as usize].get_mut(number) {
            frame.received.get_or_insert(host.scenario_time());
        }
    }

    /// Returns the time at which a frame is captured. The frame is sent immediately, unless earlier frames are still
    /// waiting to be sent.
    fn capture_time(&self, stream: RequestArrival, number: u32) -> ScenarioTime {
        stream.at + span_from_millis(f64::from(number) * self.params.interval_ms)
    }

    /// Shows each frame of a stream when it is due, if it has arrived.
    async fn show(self: Rc<Self>, host: Host, stream: RequestArrival) {
        let playout_delay = span_from_millis(self.params.playout_delay_ms(self.variant));
        for number in 0..self.params.frames() {
            let captured = self.capture_time(stream, number);
            sleep_until(&host, captured + playout_delay).await;

            let frame = &mut self.log().frames[stream.kind as usize][number as usize];
            frame.captured = captured;
            if frame.received.is_some() {
                frame.shown = Some(host.scenario_time());
            }
        }
    }

    async fn viewer(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);
        for stream in &self.load {
            host.spawn(self.clone().show(host.clone(), *stream));
        }
        for stream in 0..self.params.streams {
            match tcp.clone() {
                Some(tcp) => host.spawn(self.clone().receive_tcp(host.clone(), tcp, stream)),
                None => host.spawn(self.clone().receive_datagrams(host.clone(), stream)),
            };
        }
        std::future::pending().await
    }

    async fn receive_tcp(self: Rc<Self>, host: Host, tcp: TcpHandle, stream: u32) {
        let connection = tcp.listen(PORT + stream as u16).accept().await;
        let mut bytes = 0;
        while let Ok(chunk) = connection.read().await {
            if chunk.is_empty() {
                return;
            }

            let before = bytes / FRAME_BYTES;
            bytes += chunk.len();
            for number in before..bytes / FRAME_BYTES {
                self.record_arrival(&host, stream, number);
            }
        }
    }

    async fn receive_datagrams(self: Rc<Self>, host: Host, stream: u32) {
        let socket = host
            .bind_datagram_socket(Some(PORT + stream as u16))
            .expect("the stream's port is free");
        loop {
            let datagram = socket.receive().await;
            let (frames, _) = datagram.bytes.as_chunks::<FRAME_BYTES>();
            for frame in frames {
                let number = frame[..SEQUENCE_BYTES].try_into().map_or(0, u32::from_be_bytes);
                self.record_arrival(&host, stream, number as usize);
            }
        }
    }

    /// Sends every video stream, each over its own connection if the variant uses TCP.
    async fn camera(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);

        // Open all connections concurrently, before packet loss starts. Without TCP, each task returns `None`.
        let mut opening = Vec::new();
        for stream in 0..self.params.streams as u16 {
            let tcp = tcp.clone();
            let task_host = host.clone();
            let task = host.spawn(async move {
                let tcp = tcp?;
                let connection = tcp.connect(host_id(&task_host, VIEWER), PORT + stream).await;
                let connection = connection.expect("the viewer is listening and there is no loss yet");
                Some(Rc::new(connection))
            });
            opening.push(task);
        }

        let mut connections = Vec::new();
        for opened in opening {
            connections.push(opened.await.expect("the connect task does not panic"));
        }

        let send = |arrival: RequestArrival| {
            let stream = arrival.kind as usize;
            self.clone().send(host.clone(), arrival, connections[stream].clone())
        };
        self.spawn_each(&host, send).await;
    }

    /// Sends the frames of a stream over its connection, or as datagrams if it has none.
    async fn send(self: Rc<Self>, host: Host, stream: RequestArrival, connection: Option<Rc<TcpStream>>) {
        let socket = host.bind_datagram_socket(None).expect("an ephemeral port is free");
        for number in 0..self.params.frames() {
            sleep_until(&host, self.capture_time(stream, number)).await;
            let bytes = self.frame(number);
            match &connection {
                Some(connection) => connection.write(&bytes).await.expect("the connection stays open"),
                None => socket.send(&bytes, (host_id(&host, VIEWER), PORT + stream.kind as u16)),
            }
        }
        std::future::pending().await
    }

    /// Returns the payload for a frame.
    fn frame(&self, number: u32) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut append_frame = |number: u32| {
            bytes.extend(number.to_be_bytes());
            bytes.resize(bytes.len() + FRAME_BYTES - SEQUENCE_BYTES, 0);
        };

        append_frame(number);
        if self.variant == DATAGRAMS_TWICE && number > 0 {
            append_frame(number - 1);
        }

        self.log().bytes += bytes.len() as u64;
        bytes
    }

    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let frames: Vec<&Frame> = log.captured_frames().collect();
        let shown: Vec<Duration> = frames
            .iter()
            .filter_map(|frame| Some(frame.shown? - frame.captured))
            .collect();
        let lost = frames.iter().filter(|frame| frame.received.is_none()).count();
        let missing = frames.len() - shown.len();

        vec![
            Measurement::new(MISSING, percent(missing, frames.len())),
            Measurement::new(LATE, percent(missing - lost, frames.len())),
            Measurement::new(LOST, percent(lost, frames.len())),
            Measurement::new(PLAYOUT_DELAY, mean_ms(shown)),
            Measurement::new(BYTES, log.bytes as f64 / (frames.len() * FRAME_BYTES) as f64),
        ]
    }

    /// Builds a table of the player's statistics.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let params = &self.params;
        let log = self.log();
        let header = ["second", "frames sent", "shown", "late", "lost", "median ms", "p99 ms"];
        let mut table = EvidenceTable::new("player statistics and frame delays", &header);

        let length = span_from_secs(params.stream_s) / EVIDENCE_TABLE_ROWS;
        for period in 0..EVIDENCE_TABLE_ROWS {
            let from = time_from_secs(START_S) + period * length;
            let is_in_period = |frame: &&Frame| (from..from + length).contains(&frame.captured);
            let frames: Vec<&Frame> = log.frames.iter().flatten().filter(is_in_period).collect();

            let delays: Vec<Duration> = frames
                .iter()
                .filter_map(|frame| Some(frame.received? - frame.captured))
                .collect();
            let sent = frames.len();
            let received = delays.len();
            let shown = frames.iter().filter(|frame| frame.shown.is_some()).count();
            let late = received - shown;
            let lost = sent - received;
            let median = percentile_ms(delays.iter().copied(), 0.5);
            let p99 = percentile_ms(delays, 0.99);

            table.push_cells(&[
                &from.since_start().as_secs(),
                &sent,
                &shown,
                &late,
                &lost,
                &median,
                &p99,
            ]);
        }
        vec![table]
    }
}
