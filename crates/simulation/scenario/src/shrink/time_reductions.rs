//! Time reductions: ending the run early, removing intervals, shortening faults and rounding times.

use super::candidate_search::edited;
use crate::RunSpec;
use std::ops::Range;

/// Ends the run at `until_ms`, removing later faults and operations and shortening faults that extend past that time.
pub(super) fn truncate(base: &RunSpec, until_ms: u64) -> Option<RunSpec> {
    let until_ms = floor_to_tick(base, until_ms);
    if until_ms == 0 || until_ms >= base.settings.timing.duration_ms {
        return None;
    }

    let mut shorter = edited(base, |spec| {
        spec.script.retain(|op| op.at().as_millis() < until_ms);
        spec.faults.retain(|fault| fault.at_ms < until_ms);
        for fault in &mut spec.faults {
            fault.for_ms = fault.for_ms.map(|length| length.min(until_ms - fault.at_ms));
        }
    });
    shorter.settings.timing.duration_ms = until_ms;
    Some(shorter)
}

/// Returns candidate end times, in ascending order, for a run whose violation became certain at `at_ms`. Some
/// candidates precede `at_ms`, because the final reads detect most violations.
pub(super) fn candidate_end_times(duration_ms: u64, at_ms: Option<u64>) -> Vec<u64> {
    let mut ends: Vec<u64> = match at_ms {
        Some(at_ms) => {
            let after = [100, 700, 2000, 5000, 10_000, 20_000].map(|margin| at_ms + margin);
            let before = [at_ms / 2, at_ms * 3 / 4];
            after.into_iter().chain(before).collect()
        }
        None => (1..8).map(|eighth| duration_ms * eighth / 8).collect(),
    };

    ends.retain(|end| *end < duration_ms);
    ends.sort_unstable();
    ends
}

/// Removes the interval `from_ms..to_ms`. Events inside the interval move to its start, and later events shift earlier
/// by its length. Returns `None` if the interval, rounded down to ticks, is empty or is the whole run.
pub(super) fn remove_interval(base: &RunSpec, from_ms: u64, to_ms: u64) -> Option<RunSpec> {
    let from_ms = floor_to_tick(base, from_ms);
    let to_ms = floor_to_tick(base, to_ms.min(base.settings.timing.duration_ms));
    if from_ms >= to_ms || to_ms - from_ms >= base.settings.timing.duration_ms {
        return None;
    }

    let removed_ms = from_ms..to_ms;
    let removed_us = from_ms * 1000..to_ms * 1000;

    let mut shorter = base.clone();
    for op in &mut shorter.script {
        op.at_us = time_without(op.at_us, &removed_us);
    }
    for fault in &mut shorter.faults {
        let end_ms = fault.end_ms().map(|end_ms| time_without(end_ms, &removed_ms));
        fault.at_ms = time_without(fault.at_ms, &removed_ms);
        fault.for_ms = end_ms.map(|end_ms| (end_ms - fault.at_ms).max(1));
    }
    shorter.settings.timing.duration_ms = time_without(base.settings.timing.duration_ms, &removed_ms);
    Some(shorter)
}

/// Returns what `time` becomes if the interval `removed` is cut out of the run.
fn time_without(time: u64, removed: &Range<u64>) -> u64 {
    if time < removed.end {
        time.min(removed.start)
    } else {
        time - (removed.end - removed.start)
    }
}

/// One half of the duration of a fault.
#[derive(Clone, Copy)]
pub(super) enum Half {
    First,
    Second,
}

/// Shortens a fault to the `kept` half. Returns `None` if it has no end, or if the half would be shorter than a tick.
pub(super) fn halve_fault(base: &RunSpec, fault: usize, kept: Half) -> Option<RunSpec> {
    let for_ms = base.faults[fault].for_ms?;
    let half_ms = floor_to_tick(base, for_ms / 2);
    if half_ms == 0 {
        return None;
    }

    let delay_ms = match kept {
        Half::First => 0,
        Half::Second => for_ms - half_ms,
    };
    Some(edited(base, |spec| {
        spec.faults[fault].for_ms = Some(half_ms);
        spec.faults[fault].at_ms += delay_ms;
        spec.faults.sort_by_key(|fault| fault.at_ms);
    }))
}

/// Replaces a flapping or bridged partition with a simple partition.
pub(super) fn simplify_partition(base: &RunSpec, fault: usize) -> Option<RunSpec> {
    let kind = base.faults[fault].kind.simplified_partition()?;
    Some(edited(base, |spec| spec.faults[fault].kind = kind))
}

/// Rounds the scheduled time of every operation down to a multiple of `ms`.
pub(super) fn round_operations(base: &RunSpec, ms: u64) -> RunSpec {
    edited(base, |spec| {
        for op in &mut spec.script {
            op.at_us -= op.at_us % (ms * 1000);
        }
    })
}

/// Rounds the start time and duration of every fault down to a multiple of `ms`. Rounding never increases either value,
/// so a loop that alternates between rounding and halving terminates.
pub(super) fn round_faults(base: &RunSpec, ms: u64) -> RunSpec {
    let floor = |t: u64| t - t % ms.max(1);
    edited(base, |spec| {
        for fault in &mut spec.faults {
            fault.at_ms = floor(fault.at_ms);
            // A fault shorter than `ms` keeps its duration, which would otherwise round to 0.
            fault.for_ms = fault
                .for_ms
                .map(|length| if floor(length) == 0 { length } else { floor(length) });
        }
    })
}

/// Rounds `ms` down to a tick boundary. Nothing happens between ticks.
fn floor_to_tick(base: &RunSpec, ms: u64) -> u64 {
    ms - ms % base.settings.timing.tick_ms.max(1)
}
