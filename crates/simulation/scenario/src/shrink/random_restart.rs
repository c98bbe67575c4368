//! Random restarts, for violations that depend on a race.
//!
//! If a violation needs two events within milliseconds of each other, removing any element of the run changes
//! their timing. Every element then appears necessary. However, small runs can also hit the race, and they are
//! cheap enough to try in large numbers.
//!
//! This module samples such runs. Each has a few adjacent operations and no message faults, and its faults start
//! and end a few ticks earlier or later. Each sample is derived from a hash of its index, so shrinking stays
//! deterministic.

use super::host_reductions::without_idle_clients;
use super::list_reductions::{with_reliable_network, without_message_faults};
use crate::RunSpec;
use schism_faults::schedule::Fault;
use schism_trace::rng;
use std::ops::Range;

/// The number of runs sampled for each script size.
const SAMPLES_PER_SIZE: u64 = 24;
/// Limits on the shift of a fault's start or end, in ticks. Each sample uses one of them.
const MAX_SHIFT_TICKS: [u64; 3] = [3, 12, 60];
const SCRIPT_SIZES: [usize; 7] = [0, 1, 2, 4, 8, 16, 32];
/// The usual number of candidates of one restart.
pub(super) const RUNS_PER_RESTART: u64 = SAMPLES_PER_SIZE * SCRIPT_SIZES.len() as u64;

/// Returns small runs similar to `base`, smallest first. Each `round` produces different ones.
pub(super) fn candidates(base: &RunSpec, round: u64) -> impl Iterator<Item = Option<RunSpec>> {
    let reliable = with_reliable_network(base);
    let has_jitter = reliable.settings.messages != base.settings.messages;
    let with_jitter = has_jitter.then(|| without_message_faults(base));

    // Each size at least halves the script, and gets `SAMPLES_PER_SIZE` samples of each of the two networks.
    let operations = base.script.len();
    let sizes = SCRIPT_SIZES.into_iter().filter(move |size| size * 2 <= operations);
    let samples = sizes.flat_map(|size| (0..2 * SAMPLES_PER_SIZE).map(move |number| (size, number)));

    samples.map(move |(size, number): (usize, u64)| {
        // The networks alternate. If `base` has no jitter, every second candidate is `None`.
        let variant = if number.is_multiple_of(2) {
            Some(&reliable)
        } else {
            with_jitter.as_ref()
        };
        let sample = Sample {
            base: variant?,
            size,
            number,
            round,
        };
        Some(sample.generate())
    })
}

/// The parameters that determine one small run.
struct Sample<'a> {
    base: &'a RunSpec,
    /// The number of operations.
    size: usize,
    number: u64,
    round: u64,
}

impl Sample<'_> {
    fn generate(&self) -> RunSpec {
        let mut spec = self.base.clone();
        spec.script = spec.script[self.operation_range()].to_vec();

        for (index, fault) in (0..).zip(&mut spec.faults) {
            self.shift_fault(index, fault);
        }
        spec.faults.sort_by_key(|fault| fault.at_ms);

        // Most samples do not reproduce the violation, so each must be cheap.
        without_idle_clients(&spec).unwrap_or(spec)
    }

    /// Returns a random number below `bound`. Each decision has its own `salt`.
    fn random_below(&self, salt: u64, bound: u64) -> u64 {
        let hash = rng::hash(self.base.seed, &[self.size as u64, self.number, self.round, salt]);
        rng::scale_below(hash, bound)
    }

    /// Returns the indices of the adjacent operations that the sample keeps.
    fn operation_range(&self) -> Range<usize> {
        let script = &self.base.script;
        let latest_first = script.len().saturating_sub(self.size);
        let edges_ms = starts_and_ends_ms(&self.base.faults);

        // Half of the samples use the operations around the start or end of a fault.
        let is_around_edge = !edges_ms.is_empty() && self.number % 4 >= 2;
        let first = if is_around_edge {
            let edge_ms = edges_ms[self.random_below(2, edges_ms.len() as u64) as usize];
            let first_after_edge = script.partition_point(|op| op.at().as_millis() < edge_ms);
            let count_before_edge = self.random_below(3, self.size as u64 + 1) as usize;
            first_after_edge.saturating_sub(count_before_edge).min(latest_first)
        } else {
            self.random_below(1, latest_first as u64 + 1) as usize
        };

        first..(first + self.size).min(script.len())
    }

    /// Moves the start and the end of the fault with the given index independently, within the run.
    fn shift_fault(&self, index: u64, fault: &mut Fault) {
        let timing = &self.base.settings.timing;
        let end_ms = fault.end_ms();

        let last_tick_ms = timing.duration_ms.saturating_sub(timing.tick_ms);
        fault.at_ms = self.shifted(fault.at_ms, 10 + 2 * index).min(last_tick_ms);

        if let Some(end_ms) = end_ms {
            let end_ms = self.shifted(end_ms, 11 + 2 * index).min(timing.duration_ms);
            fault.for_ms = Some(end_ms.saturating_sub(fault.at_ms).max(1));
        }
    }

    /// Returns a time that is a random number of ticks before or after `ms`.
    fn shifted(&self, ms: u64, salt: u64) -> u64 {
        let tick_ms = self.base.settings.timing.tick_ms;
        let max_ticks = MAX_SHIFT_TICKS[self.random_below(4, MAX_SHIFT_TICKS.len() as u64) as usize];
        let ticks = self.random_below(salt, 2 * max_ticks + 1);
        (ms + ticks * tick_ms).saturating_sub(max_ticks * tick_ms)
    }
}

fn starts_and_ends_ms(faults: &[Fault]) -> Vec<u64> {
    let mut times = Vec::new();
    for fault in faults {
        times.push(fault.at_ms);
        if let Some(end_ms) = fault.end_ms() {
            times.push(end_ms);
        }
    }
    times
}
