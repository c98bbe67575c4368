//! The predictions of the share of missing frames, and of how much a run can differ from them by chance.

use super::{DATAGRAMS, FRAME_BYTES, LOST, MEASURED_FRAMES, MISSING, PLAYOUT_DELAY, TCP, TCP_BUFFERED, TcpOrUdp};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::tcp::{DUPLICATE_ACKS, RTO};

/// The payload of a full TCP segment. A fast retransmit fills one, so it repeats the next frames too.
const SEGMENT_BYTES: usize = 1460;
/// A sample exceeds its tolerance with a probability of at most e to the minus this.
const CONFIDENCE_EXPONENT: f64 = 8.0;

/// A way to miss frames, which can start at any packet.
struct Incident {
    probability: f64,
    missed_frames: f64,
}

/// Returns the tolerance, in percentage points, for the share of frames that independent incidents miss. This is
/// Bernstein's inequality, which also holds if an incident is too rare for the normal distribution.
fn sampling_tolerance(incidents: &[Incident]) -> f64 {
    let frames = f64::from(MEASURED_FRAMES);
    let mut variance = 0.0;
    let mut largest = 0.0_f64;
    for incident in incidents.iter().filter(|incident| incident.probability > 0.0) {
        variance += frames * incident.probability * incident.missed_frames.powi(2);
        largest = largest.max(incident.missed_frames);
    }

    let margin = CONFIDENCE_EXPONENT * largest / 3.0;
    let missed_frames = margin + (margin.powi(2) + 2.0 * CONFIDENCE_EXPONENT * variance).sqrt();
    100.0 * missed_frames / frames
}

impl TcpOrUdp {
    pub(super) fn loss(&self) -> f64 {
        self.loss_percent / 100.0
    }

    /// Returns how much later a fast retransmit arrives than the lost packet would have.
    fn repair_ms(&self) -> f64 {
        (u64::from(DUPLICATE_ACKS) * self.interval_ms + 2 * self.latency_ms) as f64
    }

    /// Returns the time from sending a packet until its fast retransmit arrives.
    pub(super) fn fast_retransmit_ms(&self) -> f64 {
        self.latency_ms as f64 + self.repair_ms()
    }

    /// Returns how many consecutive frames are late if delivery stalls until `arrival_ms` after the first was sent.
    pub(super) fn late_frames(&self, arrival_ms: f64) -> f64 {
        let intervals = (arrival_ms - self.due_ms as f64) / self.interval_ms as f64;
        (intervals.floor() + 1.0).max(0.0)
    }

    /// Returns how many frames are late if a second packet is lost `distance` packets after the first.
    fn late_frames_after_two_losses(&self, distance: u32) -> f64 {
        let interval_ms = self.interval_ms as f64;

        // The first retransmission needs three duplicate ACKs, and a lost packet produces none.
        let ack_delay_ms = if distance <= DUPLICATE_ACKS { interval_ms } else { 0.0 };
        let first_repair_ms = self.fast_retransmit_ms() + ack_delay_ms;
        if (distance as usize) < SEGMENT_BYTES / FRAME_BYTES {
            return self.late_frames(first_repair_ms);
        }

        // The duplicate ACKs for the second gap start with the first frame that arrives after the first repair.
        let since_last_frame_ms = (2 * self.latency_ms % self.interval_ms) as f64;
        let second_repair_ms = first_repair_ms - since_last_frame_ms + self.repair_ms();

        // The frames before the second loss wait for the first repair, and the others for the second.
        let frames_before_second = f64::from(distance);
        let late_before_second = self.late_frames(first_repair_ms).min(frames_before_second);
        let late_from_second = (self.late_frames(second_repair_ms) - frames_before_second).max(0.0);
        late_before_second + late_from_second
    }

    /// Predicts the missing frames over TCP, with the normal and with the long playout delay.
    pub(super) fn predict_tcp(&self, claims: &mut Predictions) {
        let loss = self.loss();
        let single = self.late_frames(self.fast_retransmit_ms());
        let timed_out = self.late_frames(self.fast_retransmit_ms() + RTO.as_millis() as f64);

        // An isolated loss, corrected for the loss of the retransmission, and of each packet that is sent before it.
        let mut late_per_loss = single + loss * (timed_out - single);
        let mut incidents = vec![
            Incident {
                probability: loss,
                missed_frames: single,
            },
            Incident {
                probability: loss * loss,
                missed_frames: timed_out,
            },
        ];
        for distance in 1..=(self.repair_ms() / self.interval_ms as f64) as u32 {
            let extra = self.late_frames_after_two_losses(distance) - 2.0 * single;
            late_per_loss += loss * extra;
            incidents.push(Incident {
                probability: loss * loss,
                missed_frames: extra,
            });
        }

        let late = (self.loss_percent * late_per_loss, "%");
        let rationale = "the loss rate times the number of frames that become due while a lost packet is retransmitted";
        claims.add(MISSING, TCP, late, Absolute(sampling_tolerance(&incidents)), rationale);

        let rationale = "even a packet that is lost four times arrives before it is due";
        claims.add(MISSING, TCP_BUFFERED, (0.0, "%"), Absolute(0.0), rationale);

        for variant in [TCP, TCP_BUFFERED] {
            claims.add(
                LOST,
                variant,
                (0.0, "%"),
                Absolute(0.0),
                "lost packets are retransmitted",
            );
        }
    }

    pub(super) fn predict_datagrams(&self, claims: &mut Predictions) {
        let tolerance = sampling_tolerance(&[Incident {
            probability: self.loss(),
            missed_frames: 1.0,
        }]);
        let rationale = "the packet loss rate, because nothing is retransmitted and no frame waits for another";
        for claim in [MISSING, LOST] {
            claims.add(
                claim,
                DATAGRAMS,
                (self.loss_percent, "%"),
                Absolute(tolerance),
                rationale,
            );
        }
    }

    pub(super) fn predict_playout_delays(&self, claims: &mut Predictions) {
        for variant in [TCP, TCP_BUFFERED, DATAGRAMS] {
            let due = (self.playout_delay_ms(variant) as f64, "ms");
            let rationale = "the configured delay between sending a frame and showing it";
            claims.add(PLAYOUT_DELAY, variant, due, Absolute(0.0), rationale);
        }
    }
}
