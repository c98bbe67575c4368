//! The `tcp-or-udp` lesson: a live video stream over a lossy link.
//!
//! TCP delivers in order, so all data behind a lost packet waits until that packet is retransmitted. The third
//! duplicate ACK triggers a fast retransmit. If the frame interval is I and the one-way delay is L, the retransmission
//! arrives 3 I + 3 L after the original was sent. With a playout delay of D, each lost packet therefore makes about
//! (3 I + 3 L - D) / I frames late. A packet that is lost twice must wait for a retransmission timeout.
//!
//! With datagrams, each lost packet costs exactly one frame, and no frame is late.
//!
//! A run first loses one chosen packet, which the slides follow. The measurements cover the random losses after it.
//!
//! * `theory`: the predictions.
//! * `hosts`: the camera and the viewer.
//! * `frame`: what happened to one frame, and its spans.

mod frame;
mod hosts;
mod theory;

use crate::components;
use crate::evidence_tables::{EvidenceTable, mean_ms, percent};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, VariantResults, VariantSetup};
use crate::predictions::{Measurement, Predictions};
use crate::simulation_helpers::packet_loss;
use crate::tcp::{DUPLICATE_ACKS, PacketCapture, RTO};
use frame::{Frame, FrameFate, FrameTracer};
use schism_faults::schedule::Fault;
use schism_run::RunError;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};

const TCP: &str = "tcp";
const TCP_BUFFERED: &str = "tcp-waiting";
const DATAGRAMS: &str = "datagrams";

const MISSING: &str = "frames missing when due";
const LOST: &str = "frames lost";
const PLAYOUT_DELAY: &str = "playout delay";

const CAMERA: &str = "camera";
const VIEWER: &str = "viewer";

/// The time of the first frame. The connection is open by then.
const START_MS: u64 = 1000;
/// The number of the frame whose packet is the only one lost before the random losses.
const SINGLE_LOSS_FRAME: u32 = 50;
/// The number of the first frame that may be lost at random, and that is measured.
const FIRST_MEASURED_FRAME: u32 = 100;
/// The number of measured frames. The default parameters then give a few hundred losses.
const MEASURED_FRAMES: u32 = 24_000;
/// The number of frames that follow the measured ones, so that a loss among the last of those causes duplicate ACKs too.
const TRAILING_FRAMES: u32 = 50;
const FRAMES: u32 = FIRST_MEASURED_FRAME + MEASURED_FRAMES + TRAILING_FRAMES;

/// The playout delay of the variant with a large buffer. It outlasts a fast retransmit and three timeouts.
const WAITING_DUE_MS: u64 = 8000;
/// The size of a frame.
const FRAME_BYTES: usize = 400;
/// The resolution of the simulator's timers.
const TICK_MS: u64 = 1;

/// The lesson's parameters, documented with their symbols in `lessons/tcp-or-udp.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TcpOrUdp {
    interval_ms: u64,
    latency_ms: u64,
    loss_percent: f64,
    due_ms: u64,
}

impl TcpOrUdp {
    fn playout_delay_ms(&self, variant: &str) -> u64 {
        if variant == TCP_BUFFERED {
            WAITING_DUE_MS
        } else {
            self.due_ms
        }
    }

    /// Returns the time at which a frame is captured and sent.
    fn capture_time(&self, number: u32) -> ScenarioTime {
        ScenarioTime::from_millis(START_MS + u64::from(number) * self.interval_ms)
    }
}

type Sim = components::LessonSim<TcpOrUdp, RunLog>;

#[derive(Default)]
struct RunLog {
    /// The frames, indexed by their number.
    frames: Vec<Frame>,
    capture: PacketCapture,
}

impl RunLog {
    fn measured_frames(&self) -> &[Frame] {
        &self.frames[FIRST_MEASURED_FRAME as usize..][..MEASURED_FRAMES as usize]
    }

    fn count(&self, fate: FrameFate) -> usize {
        let frames = self.measured_frames().iter();
        frames.filter(|frame| frame.fate() == fate).count()
    }
}

impl Sim {
    fn measure(&self) -> Vec<Measurement> {
        let log = self.log();
        let frames = log.measured_frames();
        let delays = frames.iter().filter_map(|frame| Some(frame.shown? - frame.captured));
        let missing = frames.len() - log.count(FrameFate::Shown);

        vec![
            Measurement::new(MISSING, percent(missing, frames.len())),
            Measurement::new(LOST, percent(log.count(FrameFate::Lost), frames.len())),
            Measurement::new(PLAYOUT_DELAY, mean_ms(delays)),
        ]
    }

    fn evidence(&self) -> Vec<EvidenceTable> {
        let log = self.log();
        let header = ["frames sent", "shown", "arrived too late", "never arrived"];
        let mut table = EvidenceTable::new("the player's statistics", &header);
        table.push_cells(&[
            &log.measured_frames().len(),
            &log.count(FrameFate::Shown),
            &log.count(FrameFate::Late),
            &log.count(FrameFate::Lost),
        ]);
        vec![table]
    }
}

describe_model!(TcpOrUdp, "tcp-or-udp");

impl LessonModel for TcpOrUdp {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![("due_ms", (self.latency_ms + TICK_MS) as f64..=1000.0)]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("duplicate_acks", DUPLICATE_ACKS.into()),
            ("retransmit_ms", self.fast_retransmit_ms()),
            ("late_frames", self.late_frames(self.fast_retransmit_ms())),
            ("rto_s", RTO.as_secs_f64()),
            ("frames", MEASURED_FRAMES.into()),
            ("waiting_due_s", WAITING_DUE_MS as f64 / 1000.0),
            ("start_s", self.capture_time(0).as_secs_f64()),
            ("single_loss_s", self.capture_time(SINGLE_LOSS_FRAME).as_secs_f64()),
            ("random_loss_s", self.capture_time(FIRST_MEASURED_FRAME).as_secs_f64()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_tcp(claims);
        self.predict_datagrams(claims);
        self.predict_playout_delays(claims);
    }

    fn faults(&self) -> Vec<Fault> {
        let loss = |share: f64| packet_loss(CAMERA, VIEWER, (1e6 * share).round() as u32);
        let single_loss_ms = self.capture_time(SINGLE_LOSS_FRAME).as_millis();
        let mut faults = vec![Fault::new(single_loss_ms, Some(TICK_MS), loss(1.0))];

        if self.loss() > 0.0 {
            let random_loss_ms = self.capture_time(FIRST_MEASURED_FRAME).as_millis();
            faults.push(Fault::new(random_loss_ms, None, loss(self.loss())));
        }
        faults
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let end_ms = self.capture_time(FRAMES).as_millis() + WAITING_DUE_MS;
        let deployment = Sim::deploy(self, setup, TICK_MS, end_ms as f64 / 1000.0, self.latency_ms);

        let sim = deployment.state.clone();
        let frames = (0..FRAMES).map(|number| Frame::captured_at(self.capture_time(number)));
        sim.log().frames = frames.collect();

        let mut results = deployment
            .host(VIEWER, Sim::viewer)
            .host(CAMERA, Sim::camera)
            .run(Sim::measure, Sim::evidence)?;

        sim.log().add_captured_copies();
        let tracer = FrameTracer::new();
        results.traces.requests = sim.log().frames.iter().map(|frame| tracer.trace(frame)).collect();
        Ok(results)
    }
}
