//! Cuts a long run down to the episode that caused its violation.
//!
//! An *episode* is a group of faults that overlap, such as those of one pattern. Removing an earlier episode changes which
//! node leads, so that the later faults would miss their roles. The candidates therefore also rotate the nodes.

use super::candidate_search::edited;
use super::time_reductions::{remove_interval, truncate};
use crate::RunSpec;
use schism_faults::schedule::Fault;
use schism_trace::HostId;
use std::ops::Range;

/// The longest time between two faults of one episode, in milliseconds.
const MAX_GAP_MS: u64 = 100;
/// The time before and after the episodes for which operations are kept, in milliseconds.
const MARGIN_MS: u64 = 500;
/// The number of episodes that are tried as the last one.
const MAX_LAST_EPISODES: usize = 3;
/// The largest number of consecutive episodes in a candidate.
const MAX_KEPT_EPISODES: usize = 3;

/// Returns a candidate without episodes, and then candidates with more and more of them. `evidence` holds the operations
/// in the certificate of the violation, and `at_ms` is the time at which it became certain.
pub(super) fn candidates(base: &RunSpec, evidence: &[u32], at_ms: u64) -> Vec<Option<RunSpec>> {
    let duration_ms = base.settings.timing.duration_ms;
    let episodes = episodes(&base.faults, duration_ms);
    let last_episodes = likely_last_episodes(base, &episodes, evidence, at_ms);
    let nodes = base.settings.topology().node_count as u16;

    let violation_ms = at_ms.min(duration_ms);
    let empty_span = violation_ms..violation_ms;
    let mut candidates = vec![cut(base, empty_span, evidence)];

    // Keep consecutive episodes that end with a likely last one, and try them with each rotation of the nodes.
    for earlier_episodes in 0..MAX_KEPT_EPISODES {
        for &last in &last_episodes {
            let Some(first) = last.checked_sub(earlier_episodes) else {
                continue;
            };
            if let Some(shorter) = cut(base, episodes[first].start..episodes[last].end, evidence) {
                candidates.extend((0..nodes).map(|by| Some(rotate_nodes(&shorter, by, nodes))));
            }
        }
    }
    candidates
}

/// Returns the indices of the episodes that may be the last one that the violation at `at_ms` needs, most likely first.
fn likely_last_episodes(base: &RunSpec, episodes: &[Range<u64>], evidence: &[u32], at_ms: u64) -> Vec<usize> {
    let mut indices = Vec::new();

    // A wrong response follows its cause.
    if let Some(preceding) = episodes.iter().rposition(|episode| episode.start <= at_ms) {
        indices.push(preceding);
    }

    // A write is usually lost in the episode that follows it.
    for op in base.script.iter().rev().filter(|op| evidence.contains(&op.id)) {
        if let Some(following) = episodes.iter().position(|episode| episode.end >= op.at().as_millis())
            && !indices.contains(&following)
        {
            indices.push(following);
        }
    }

    indices.truncate(MAX_LAST_EPISODES);
    indices
}

/// Returns the time spans of the episodes, in milliseconds.
fn episodes(schedule: &[Fault], duration_ms: u64) -> Vec<Range<u64>> {
    let mut episodes: Vec<Range<u64>> = Vec::new();
    for fault in schedule.iter().filter(|fault| !spans_run(fault, duration_ms)) {
        let end_ms = fault.end_ms().unwrap_or(duration_ms);
        match episodes.last_mut() {
            Some(last) if fault.at_ms <= last.end + MAX_GAP_MS => last.end = last.end.max(end_ms),
            _ => episodes.push(fault.at_ms..end_ms),
        }
    }
    episodes
}

/// Returns whether `fault` starts with the run and lasts for most of it. It then belongs to every episode, whatever its
/// origin, whereas a short fault of the background can be an episode of its own.
fn spans_run(fault: &Fault, duration_ms: u64) -> bool {
    fault.at_ms == 0 && fault.for_ms.is_none_or(|ms| ms > duration_ms / 2)
}

/// Keeps the faults that start in `span`, and the operations that are near it or in `evidence`.
fn cut(base: &RunSpec, span: Range<u64>, evidence: &[u32]) -> Option<RunSpec> {
    let from_ms = span.start.saturating_sub(MARGIN_MS);
    let until_ms = span.end + MARGIN_MS;

    let kept = edited(base, |spec| {
        spec.faults
            .retain(|fault| span.contains(&fault.at_ms) || spans_run(fault, base.settings.timing.duration_ms));
        spec.script
            .retain(|op| op.at().as_millis() >= from_ms || evidence.contains(&op.id));
        // Message faults are identified by their position on a link.
        spec.message_faults = None;
    });

    let kept = truncate(&kept, until_ms).unwrap_or(kept);
    if from_ms == 0 {
        Some(kept)
    } else {
        remove_interval(&kept, 0, from_ms)
    }
}

/// Replaces each node in the faults and the script by the one `by` places after it.
fn rotate_nodes(base: &RunSpec, by: u16, nodes: u16) -> RunSpec {
    let topology = base.settings.topology();
    let rotate = |node: HostId| HostId((node.0 - 1 + by) % nodes + 1);
    let rename = |name: &str| {
        topology
            .host_by_name(name)
            .filter(|host| (1..=nodes).contains(&host.0))
            .map(|node| rotate(node).to_string())
    };

    edited(base, |spec| {
        for fault in &mut spec.faults {
            fault.kind = fault.kind.with_renamed_targets(&rename);
        }
        for op in &mut spec.script {
            op.node = op.node.map(rotate);
        }
    })
}
