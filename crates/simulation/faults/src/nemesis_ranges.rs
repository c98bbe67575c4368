//! The ranges from which the nemesis samples fault parameters.

use super::field_validation::{FieldValidationError, field_error};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// The inclusive `[min, max]` ranges from which the nemesis samples fault parameters.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NemesisRanges {
    /// The maximum clock drift in either direction, in parts per million.
    pub drift_ppm: u64,
    /// The maximum clock offset in either direction, in milliseconds.
    pub offset_ms: u64,
    /// Extra one-way delay of a slow link, in milliseconds.
    pub latency_ms: [u64; 2],
    /// The down and up intervals of a flapping link, in milliseconds.
    pub flap_ms: [u64; 2],
    /// The duration of a pause, in milliseconds. Defaults to the range from `min_ms` to `max_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pause_ms: Option<[u64; 2]>,
    /// The downtime of a node that a supervisor restarts, in milliseconds.
    ///
    /// Applies to half of the crashes and power losses, but never to the first fault. The other crashes and power
    /// losses last between `min_ms` and `max_ms`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restart_ms: Option<[u64; 2]>,
    /// Extra latency of each operation on a slow disk, in milliseconds.
    pub slow_disk_ms: [u64; 2],
    /// Probability that a message is lost, in parts per million.
    pub loss_ppm: [u64; 2],
    /// Probability that a message is reordered, in parts per million.
    pub reorder_ppm: [u64; 2],
    /// Maximum delay of a reordered message, in milliseconds.
    pub reorder_ms: [u64; 2],
    /// Probability that a message is duplicated, in parts per million.
    pub duplicate_ppm: [u64; 2],
    /// Maximum jitter of every message, in milliseconds.
    pub jitter_ms: [u64; 2],
    /// Delay between a trigger event and the start of the fault, in milliseconds.
    #[serde(skip_serializing_if = "is_default_trigger_delay")]
    pub trigger_delay_ms: [u64; 2],
}

const DEFAULT_TRIGGER_DELAY_MS: [u64; 2] = [0, 200];

fn is_default_trigger_delay(range: &[u64; 2]) -> bool {
    *range == DEFAULT_TRIGGER_DELAY_MS
}

impl Default for NemesisRanges {
    fn default() -> Self {
        NemesisRanges {
            drift_ppm: 600_000,
            offset_ms: 2000,
            latency_ms: [20, 250],
            flap_ms: [200, 1500],
            pause_ms: None,
            restart_ms: None,
            slow_disk_ms: [5, 120],
            loss_ppm: [20_000, 150_000],
            reorder_ppm: [50_000, 300_000],
            reorder_ms: [20, 200],
            duplicate_ppm: [50_000, 200_000],
            jitter_ms: [0, 5],
            trigger_delay_ms: DEFAULT_TRIGGER_DELAY_MS,
        }
    }
}

impl NemesisRanges {
    /// Returns whether these are the default ranges.
    pub(crate) fn is_default(&self) -> bool {
        *self == NemesisRanges::default()
    }

    /// Checks that any values sampled from these ranges form a valid fault. `window_ms` is the maximum duration of a
    /// fault.
    ///
    /// # Errors
    /// Returns an error for the first invalid range.
    pub fn validate(&self, window_ms: u64) -> Result<(), FieldValidationError> {
        const HOUR_MS: u64 = 3_600_000;
        const MAX_PPM: u64 = 1_000_000;
        // An optional range that is not set is checked as the shortest possible one.
        const SHORTEST_MS: [u64; 2] = [1, 1];

        self.validate_clock_limits()?;

        validate_range("latency_ms", self.latency_ms, 1..=HOUR_MS)?;
        validate_range("flap_ms", self.flap_ms, 1..=HOUR_MS)?;
        validate_range("pause_ms", self.pause_ms.unwrap_or(SHORTEST_MS), 1..=window_ms)?;
        validate_range("restart_ms", self.restart_ms.unwrap_or(SHORTEST_MS), 1..=window_ms)?;
        validate_range("slow_disk_ms", self.slow_disk_ms, 1..=HOUR_MS)?;
        validate_range("loss_ppm", self.loss_ppm, 0..=MAX_PPM)?;
        validate_range("reorder_ppm", self.reorder_ppm, 0..=MAX_PPM)?;
        validate_range("reorder_ms", self.reorder_ms, 1..=HOUR_MS)?;
        validate_range("duplicate_ppm", self.duplicate_ppm, 0..=MAX_PPM)?;
        validate_range("jitter_ms", self.jitter_ms, 0..=HOUR_MS)?;
        validate_range("trigger_delay_ms", self.trigger_delay_ms, 0..=HOUR_MS)?;

        let message_ranges = [self.loss_ppm, self.reorder_ppm, self.duplicate_ppm, self.jitter_ms];
        if message_ranges.iter().all(|[min, _]| *min == 0) {
            let problem = "a message fault sampled from these ranges might have no effect";
            let help = "allowed: at least one of `loss_ppm`, `reorder_ppm`, `duplicate_ppm` and `jitter_ms` must have \
                        a positive minimum";
            return field_error("loss_ppm", problem, help);
        }

        Ok(())
    }

    fn validate_clock_limits(&self) -> Result<(), FieldValidationError> {
        if self.drift_ppm > 900_000 {
            let problem = format!("a drift of {} ppm is out of range", self.drift_ppm);
            return field_error("drift_ppm", problem, "allowed: 0 to 900000 (ten times slower)");
        }

        let has_no_effect = self.drift_ppm == 0 && self.offset_ms == 0;
        if self.offset_ms > 86_400_000 || has_no_effect {
            let problem = format!("an offset of {} ms is out of range", self.offset_ms);
            let help = "allowed: 0 to 86400000 (a day); must be positive if `drift_ppm` is 0";
            return field_error("offset_ms", problem, help);
        }

        Ok(())
    }
}

fn validate_range(
    field: &'static str,
    [min, max]: [u64; 2],
    allowed: RangeInclusive<u64>,
) -> Result<(), FieldValidationError> {
    if min <= max && allowed.contains(&min) && allowed.contains(&max) {
        return Ok(());
    }

    let (from, to) = allowed.into_inner();
    let help = format!("allowed: [min, max] with min <= max, both from {from} to {to}");
    field_error(field, format!("invalid range [{min}, {max}]"), help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_ranges_are_rejected() {
        const WINDOW_MS: u64 = 5000;
        assert_eq!(NemesisRanges::default().validate(WINDOW_MS), Ok(()));

        let invalid_field = |change: fn(&mut NemesisRanges)| {
            let mut ranges = NemesisRanges::default();
            change(&mut ranges);
            ranges.validate(WINDOW_MS).unwrap_err().field
        };

        assert_eq!(invalid_field(|ranges| ranges.drift_ppm = 900_001), "drift_ppm");
        assert_eq!(invalid_field(|ranges| ranges.latency_ms = [0, 5]), "latency_ms");
        assert_eq!(invalid_field(|ranges| ranges.flap_ms = [5, 4]), "flap_ms");
        assert_eq!(
            invalid_field(|ranges| ranges.pause_ms = Some([100, WINDOW_MS + 1])),
            "pause_ms"
        );
        assert_eq!(
            invalid_field(|ranges| ranges.duplicate_ppm = [0, 1_000_001]),
            "duplicate_ppm"
        );

        let no_skew = |ranges: &mut NemesisRanges| {
            ranges.drift_ppm = 0;
            ranges.offset_ms = 0;
        };
        assert_eq!(invalid_field(no_skew), "offset_ms");

        // All rates of a message fault could be sampled as zero. The error names the first of them.
        let no_effect = |ranges: &mut NemesisRanges| {
            ranges.loss_ppm = [0, 1];
            ranges.reorder_ppm = [0, 1];
            ranges.duplicate_ppm = [0, 1];
        };
        assert_eq!(invalid_field(no_effect), "loss_ppm");
    }
}
