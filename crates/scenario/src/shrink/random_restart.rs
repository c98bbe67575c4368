//! Random restarts, for violations that depend on a race.
//!
//! If a violation needs two events within milliseconds of each other, removing any element of the run changes
//! their timing. Every element then appears necessary. However, small runs can also hit the race, and they are
//! cheap enough to try in large numbers.
//!
//! This module samples such runs. Each has a few adjacent operations and no message faults, and its faults start
//! and end a few ticks earlier or later. Each sample is derived from a hash of its index, so shrinking stays
//! deterministic.

use super::candidate_search::edited;
use super::host_reductions::without_idle_clients;
use super::list_reductions::{without_jitter, without_message_faults};
use crate::RunSpec;
use schism_sim::fault::schedule::Fault;
use schism_trace::rng;

/// The number of runs sampled for each script size.
const SAMPLES_PER_SIZE: u64 = 24;
/// Limits on the shift of a fault's start or end, in ticks. Each sample uses one of them.
const MAX_SHIFT_TICKS: [u64; 3] = [3, 12, 60];
const SCRIPT_SIZES: [usize; 7] = [0, 1, 2, 4, 8, 16, 32];
/// The usual number of candidates of one restart.
pub(super) const RUNS_PER_RESTART: u64 = SAMPLES_PER_SIZE * SCRIPT_SIZES.len() as u64;

/// Returns small runs similar to `base`, smallest first. Each `round` produces different ones.
pub(super) fn candidates(base: &RunSpec, round: u64) -> impl Iterator<Item = Option<RunSpec>> {
    let without_noise = without_message_faults(&without_jitter(base));
    let with_jitter = (without_noise.settings.messages != base.settings.messages).then(|| without_message_faults(base));
    let max = base.script.len();
    let sizes = SCRIPT_SIZES.into_iter().filter(move |size| size * 2 <= max);
    let bases: Vec<RunSpec> = std::iter::once(without_noise).chain(with_jitter).collect();
    sizes.flat_map(move |size| {
        let bases = bases.clone();
        (0..SAMPLES_PER_SIZE).flat_map(move |number| {
            let near = |(kind, base): (usize, &RunSpec)| Some(sample(base, size, number * 2 + kind as u64, round));
            bases.iter().enumerate().map(near).collect::<Vec<_>>()
        })
    })
}

fn sample(base: &RunSpec, size: usize, number: u64, round: u64) -> RunSpec {
    let choose =
        |salt: u64, bound: u64| rng::scale_below(rng::hash(base.seed, &[size as u64, number, round, salt]), bound);
    let edges: Vec<u64> = base
        .faults
        .iter()
        .flat_map(|fault| [Some(fault.at_ms), fault.end_ms()])
        .flatten()
        .collect();
    let count = base.script.len();
    // Half of the samples use the operations around the start or end of a fault.
    let first = match edges.is_empty() || number % 4 < 2 {
        true => choose(1, count.saturating_sub(size) as u64 + 1) as usize,
        false => {
            let edge_us = edges[choose(2, edges.len() as u64) as usize] * 1000;
            let position = base.script.partition_point(|op| op.at_us < edge_us);
            position
                .saturating_sub(choose(3, size as u64 + 1) as usize)
                .min(count.saturating_sub(size))
        }
    };
    let tick_ms = base.settings.timing.tick_ms;
    let max_shift_ms = MAX_SHIFT_TICKS[choose(4, MAX_SHIFT_TICKS.len() as u64) as usize] * tick_ms;
    let end_ms = base.settings.timing.duration_ms;
    let shifted = |ms: u64, salt: u64| {
        let by_ms = choose(salt, 2 * max_shift_ms / tick_ms + 1) * tick_ms;
        (ms + by_ms).saturating_sub(max_shift_ms)
    };
    let sampled = edited(base, |spec| {
        spec.script = spec.script[first..(first + size).min(count)].to_vec();
        for (index, fault) in (0u64..).zip(&mut spec.faults) {
            let Fault { at_ms, .. } = *fault;
            let until_ms = fault.end_ms();
            fault.at_ms = shifted(at_ms, 10 + 2 * index).min(end_ms.saturating_sub(tick_ms));
            fault.for_ms = until_ms.map(|until_ms| {
                let until_ms = shifted(until_ms, 11 + 2 * index).min(end_ms);
                until_ms.saturating_sub(fault.at_ms).max(1)
            });
        }
        spec.faults.sort_by_key(|fault| fault.at_ms);
    });
    // Most samples do not reproduce the violation, so each must be cheap.
    without_idle_clients(&sampled).unwrap_or(sampled)
}
