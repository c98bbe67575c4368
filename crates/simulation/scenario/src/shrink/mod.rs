//! The shrinker, which minimizes a failing run. It looks for a shorter run with fewer faults, message faults,
//! operations and hosts that still fails the same check.
//!
//! The shrinker operates on a recording, in which the faults, operations and message faults are plain lists, so removing
//! one element does not affect the others. The seed stays fixed. Every candidate is valid and is actually run, so the
//! verdict and digest in the result belong to the minimized run itself.
//!
//! * `oracle`: runs a candidate and reports which checks failed.
//! * `candidate_search`: runs candidates in parallel within a budget. The result does not depend on the number of
//!   threads.
//! * `ddmin`: removes chunks of a list, largest first.
//! * `list_reductions`, `time_reductions`, `host_reductions`: the reductions.
//! * `episodes`: cuts a long run of unmodified programs down to a few faults.
//! * `random_restart`: samples small runs, for violations that depend on a race.
//! * `script_rewrites`: lists the probes that a certificate cites, and makes IDs and values small.
//! * `fault_necessity`: determines whether each remaining fault is needed.

mod candidate_search;
mod ddmin;
mod episodes;
mod fault_necessity;
mod host_reductions;
mod list_reductions;
mod oracle;
mod random_restart;
mod script_rewrites;
#[cfg(test)]
mod tests;
mod time_reductions;

pub use oracle::{FailedCheck, Failure, ShrinkOracle, TrialResult, join_check_names};

use crate::{Recording, RunSpec};
use candidate_search::{ShrinkSearch, edited};
use ddmin::ddmin;
use schism_trace::rng;
use time_reductions::Half;

/// Resource limits for the shrinker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShrinkLimits {
    /// The number of candidates to run in parallel. Does not affect the result.
    pub jobs: usize,
    /// The total budget for all candidates, in simulated milliseconds.
    pub simulated_ms: u64,
}

/// The default budget for unmodified programs, as a multiple of the length of the failing run. Candidates have few
/// operations, so they take about half as much CPU time per simulated second.
pub const SLOW_BUDGET_RUNS: u64 = 90;

/// The size of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunSize {
    /// The number of faults in the schedule.
    pub faults: usize,
    /// The number of message faults.
    pub message_faults: usize,
    /// The number of operations in the script.
    pub operations: usize,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of clients.
    pub clients: usize,
    /// The number of keys.
    pub keys: usize,
    /// The duration of the workload and faults, in simulated milliseconds.
    pub duration_ms: u64,
}

/// The result of shrinking a failing run.
#[derive(Debug, Clone, PartialEq)]
pub struct ShrinkResult {
    /// The smallest run found, with its own verdict and digest.
    pub recording: Recording,
    /// The size of the original run.
    pub before: RunSize,
    /// The size of the minimized run.
    pub after: RunSize,
    /// A one-sentence explanation of the preserved failure, if there is one.
    pub explanation: Option<String>,
    /// The effect of removing each remaining fault, each message fault, and the jitter. Empty if the search was
    /// cancelled, or if many faults remain in a slow run.
    pub necessity: Vec<FaultNecessity>,
    /// The number of candidates that were run.
    pub trials: u64,
    /// Whether no further reduction was possible. `false` if the budget ran out or the search was cancelled first.
    pub finished: bool,
}

/// The result of rerunning a minimized run with one fault removed.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct FaultNecessity {
    /// A description of the removed fault.
    pub description: String,
    /// The verdict of the run without the fault.
    pub verdict_without: String,
    /// Whether removing the fault eliminates the violation.
    pub needed: bool,
}

/// The error returned when the run to be shrunk does not fail the given check.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot reproduce the {check} failure: the run {verdict}")]
pub struct NotReproducedError {
    /// The failure that was expected.
    pub check: Failure,
    /// The actual verdict.
    pub verdict: String,
}

impl RunSize {
    /// Measures `spec`.
    pub fn from_spec(spec: &RunSpec) -> RunSize {
        RunSize {
            faults: spec.faults.len(),
            message_faults: spec.message_faults.as_ref().map_or(0, Vec::len),
            operations: spec.script.len(),
            nodes: host_reductions::node_count(spec),
            clients: host_reductions::client_count(spec),
            keys: spec.workload.keys as usize,
            duration_ms: spec.settings.timing.duration_ms,
        }
    }
}

/// Minimizes a recorded run while preserving the failure `check`.
///
/// # Errors
/// Returns an error if the recorded run does not fail that check.
pub fn shrink(
    recorded: &Recording,
    check: Failure,
    oracle: &dyn ShrinkOracle,
    limits: &ShrinkLimits,
) -> Result<ShrinkResult, NotReproducedError> {
    let mut search = ShrinkSearch::new(recorded, check, oracle, limits)?;
    let before = RunSize::from_spec(search.best());
    let title = format!(
        "{check} under {}, shrunk from a run of {}",
        recorded.system, recorded.spec.settings.name
    );

    if search.needs_message_rates(search.best()) {
        search.try_ignoring_budget(edited(search.best(), |spec| spec.message_faults = None));
    }
    reduce_initially(&mut search, &title);
    if search.is_slow() {
        reduce_to_episode(&mut search, check);
    }
    reduce_to_fixed_point(&mut search);

    // The budget may be too small to find a failure that scripted operations expose. In that case, also accept a
    // failure that is exposed by the unscripted operations at the end of the run.
    if search.is_exhausted() && search.requires_scripted_evidence() {
        search.allow_unscripted_evidence();
        reduce_to_fixed_point(&mut search);
    }

    if search.is_exhausted() && can_test_each_fault(&search) {
        remove_unnecessary_faults(&mut search);
    }
    list_cited_probes(&mut search, check);
    let finished = !search.is_exhausted();

    renumber_script(&mut search);
    Ok(build_result(search, before, check, finished))
}

/// Gives the operations small IDs and values, even if the budget has run out.
fn renumber_script(search: &mut ShrinkSearch<'_>) {
    search.try_ignoring_budget(script_rewrites::with_small_values(search.best()));
    search.try_ignoring_budget(script_rewrites::with_small_ids(search.best()));
}

/// Adds the probes that expose the failure to the script, if the run then still fails.
fn list_cited_probes(search: &mut ShrinkSearch<'_>, check: Failure) {
    search.require_scripted_evidence();
    if search.cites_no_probe() {
        return;
    }

    let trial = search.best_trial();
    let candidates = script_rewrites::with_scripted_probes(search.best(), &trial.probes, trial.cited_operations(check));
    for candidate in candidates {
        let is_accepted = search.try_ignoring_budget(candidate);
        if is_accepted {
            remove_unnecessary_probes(search);
            return;
        }
    }

    // Some failures show only in probes, such as those in the final reads of an eventually consistent service.
    search.allow_unscripted_evidence();
}

/// Removes operations, because not every probe that was added is needed. Only the last few are tried beyond the budget.
fn remove_unnecessary_probes(search: &mut ShrinkSearch<'_>) {
    let operations = search.best().script.len();
    for index in (0..operations).rev().take(MAX_READABLE_ITEMS) {
        search.try_ignoring_budget(list_reductions::without_operations(search.best(), index, index + 1));
    }

    if operations > MAX_READABLE_ITEMS {
        reduce_operations(search, FINEST);
    }
}

/// Rebuilds the result of [`shrink`] for an already minimized run. `before` is the size of the original run.
///
/// # Errors
/// Returns an error if the run no longer fails `check`.
pub fn recheck_minimized(
    minimized: &Recording,
    before: RunSize,
    check: Failure,
    oracle: &dyn ShrinkOracle,
    limits: &ShrinkLimits,
) -> Result<ShrinkResult, NotReproducedError> {
    let search = ShrinkSearch::new(minimized, check, oracle, limits)?;
    let finished = true;
    Ok(build_result(search, before, check, finished))
}

fn build_result(mut search: ShrinkSearch<'_>, before: RunSize, check: Failure, finished: bool) -> ShrinkResult {
    let necessity = if can_test_each_fault(&search) {
        fault_necessity::necessity_table(&mut search, check)
    } else {
        Vec::new()
    };

    let recording = search.best_recording().clone();
    ShrinkResult {
        before,
        after: RunSize::from_spec(&recording.spec),
        explanation: search
            .best_trial()
            .failure(check)
            .map(|failed| failed.explanation.clone()),
        necessity,
        trials: search.trial_count(),
        finished,
        recording,
    }
}

/// Returns whether a run for each remaining fault is affordable beyond the budget.
fn can_test_each_fault(search: &ShrinkSearch<'_>) -> bool {
    !search.is_cancelled() && (!search.is_slow() || search.best().faults.len() <= MAX_READABLE_ITEMS)
}

/// Tries the large reductions that usually succeed, for runs that are too slow to find them by bisection.
fn reduce_to_episode(search: &mut ShrinkSearch<'_>, check: Failure) {
    let trial = search.best_trial();
    let at_ms = trial.at_ms().unwrap_or(search.best().settings.timing.duration_ms);
    let candidates = episodes::candidates(search.best(), trial.cited_operations(check), at_ms);
    search.try_candidates(candidates);

    reduce_to_related_operations(search);
    search.try_candidates([host_reductions::without_idle_clients(search.best())]);
}

/// Tries to keep only the operations that are related to those in the certificates.
fn reduce_to_related_operations(search: &mut ShrinkSearch<'_>) {
    let selections = list_reductions::related_operations(search.best(), &search.best_trial().certificate_operations());
    search.try_candidates(selections.into_iter().map(Some));
}

/// Removes unnecessary faults one at a time, even if the budget has run out. Readers assume that every fault in a
/// minimized run contributes to the failure. Costs at most two runs per remaining fault.
fn remove_unnecessary_faults(search: &mut ShrinkSearch<'_>) {
    for _ in 0..2 {
        let faults = search.best().faults.len();
        let before = search.accepted_count();

        // Iterate in reverse so that earlier indices stay valid.
        for index in (0..faults).rev() {
            let without = list_reductions::without_faults(search.best(), index, index + 1);
            search.try_ignoring_budget(without);
        }
        search.try_ignoring_budget(list_reductions::without_message_faults(search.best()));
        search.try_ignoring_budget(list_reductions::without_jitter(search.best()));

        if search.accepted_count() == before {
            return;
        }
    }
}

/// Applies all reductions repeatedly until nothing changes or the budget runs out. Coarse reductions come first,
/// because fine ones are too expensive while runs are long.
fn reduce_to_fixed_point(search: &mut ShrinkSearch<'_>) {
    // The granularity is roughly the largest number of chunks into which a list is split.
    const COARSEST: usize = 8;
    const GROWTH: usize = 8;

    let mut granularity = COARSEST;
    loop {
        let before = search.accepted_count();
        reduce_once(search, granularity);
        let changed = search.accepted_count() != before;

        let is_minimal = !changed && granularity == FINEST;
        if search.is_exhausted() || is_minimal {
            break;
        }
        granularity = if changed {
            granularity.saturating_mul(GROWTH)
        } else {
            FINEST
        };
    }
}

/// Removes unused fields and truncates the run in a single step, because trials are expensive at this stage.
fn reduce_initially(search: &mut ShrinkSearch<'_>, title: &str) {
    let bare = list_reductions::without_unused_fields(search.best(), title);
    // The expectations only decide whether liveness is required.
    let without_expectations = edited(&bare, |spec| spec.settings.expect.clear());
    let at_ms = search.best_trial().at_ms();

    for base in [without_expectations, bare] {
        let truncated = time_reductions::candidate_end_times(base.settings.timing.duration_ms, at_ms)
            .into_iter()
            .map(|end| time_reductions::truncate(&base, end));
        let accepted = search.try_candidates(truncated.chain([Some(base.clone())]));
        if accepted.is_some() {
            return;
        }
    }
}

/// The largest number of operations or message faults that is still easy to read.
const MAX_READABLE_ITEMS: usize = 8;

/// The granularity at which single items are removed from a list.
const FINEST: usize = usize::MAX;

/// The number of random restarts per round.
const RESTARTS_PER_ROUND: u64 = 2;

/// The largest number of clients that are merged. With more, there would be too many pairs to try, and removing
/// operations eliminates most clients anyway.
const MAX_CLIENTS_TO_MERGE: usize = 6;

/// Applies every reduction once, splitting lists into at most `granularity` chunks.
fn reduce_once(search: &mut ShrinkSearch<'_>, granularity: usize) {
    remove_network_noise(search);
    reduce_faults(search);
    reduce_to_related_operations(search);
    restart_randomly(search, granularity);
    reduce_operations(search, granularity);
    reduce_message_faults(search, granularity);
    reduce_hosts_and_keys(search);
    reduce_time(search, granularity);
}

/// Returns the size of the smallest chunks into which a list of `items` is split.
fn min_chunk(items: usize, granularity: usize) -> usize {
    (items / granularity).max(1)
}

/// Tries to remove the load balancer, the jitter and the message faults as a whole.
fn remove_network_noise(search: &mut ShrinkSearch<'_>) {
    for reduction in [
        list_reductions::without_load_balancer,
        list_reductions::with_reliable_network,
        list_reductions::without_message_faults,
        list_reductions::without_jitter,
        list_reductions::without_scheduled_message_faults,
    ] {
        let candidate = reduction(search.best());
        search.try_candidates([Some(candidate)]);
    }
}

fn reduce_faults(search: &mut ShrinkSearch<'_>) {
    ddmin(
        search,
        1,
        |spec| spec.faults.len(),
        |base, from, to| Some(list_reductions::without_faults(base, from, to)),
    );
}

/// Samples small runs if the best one is still large, because it then either depends on a race or is slow to shrink.
fn restart_randomly(search: &mut ShrinkSearch<'_>, granularity: usize) {
    if search.is_slow() || !search.can_afford(RESTARTS_PER_ROUND * random_restart::RUNS_PER_RESTART) {
        return;
    }

    for restart in 0..RESTARTS_PER_ROUND {
        let size = RunSize::from_spec(search.best());
        if size.operations <= MAX_READABLE_ITEMS && size.message_faults <= MAX_READABLE_ITEMS {
            return;
        }

        let base = search.best().clone();
        let round = rng::hash(granularity as u64, &[restart]);
        search.try_candidates(random_restart::candidates(&base, round));
    }
}

fn reduce_message_faults(search: &mut ShrinkSearch<'_>, granularity: usize) {
    let count = |spec: &RunSpec| RunSize::from_spec(spec).message_faults;
    let min_chunk = min_chunk(count(search.best()), granularity);
    ddmin(search, min_chunk, count, |base, from, to| {
        Some(list_reductions::without_message_fault_range(base, from, to))
    });
}

/// Removes operations. Once single ones are tried, it also replaces each write with a put where that is possible.
fn reduce_operations(search: &mut ShrinkSearch<'_>, granularity: usize) {
    let min_chunk = min_chunk(search.best().script.len(), granularity);
    ddmin(
        search,
        min_chunk,
        |spec| spec.script.len(),
        |base, from, to| Some(list_reductions::without_operations(base, from, to)),
    );

    let tries_single_operations = min_chunk <= 1;
    if tries_single_operations {
        replace_writes_with_puts(search);
    }
}

/// Replaces each CAS and each delete with a put, unless the failure needs it.
fn replace_writes_with_puts(search: &mut ShrinkSearch<'_>) {
    // Operations before this index have been tried already or have been replaced.
    let mut start = 0;
    loop {
        let base = search.best().clone();
        let simpler = (start..base.script.len()).map(|index| list_reductions::replace_with_put(&base, index));
        match search.try_candidates(simpler) {
            Some(accepted_offset) => start += accepted_offset,
            None => return,
        }
    }
}

/// Removes clients, sites, nodes and keys.
fn reduce_hosts_and_keys(search: &mut ShrinkSearch<'_>) {
    search.try_candidates([host_reductions::without_idle_clients(search.best())]);
    ddmin(
        search,
        1,
        host_reductions::client_count,
        host_reductions::without_clients,
    );

    reduce_sites(search);
    ddmin(search, 1, host_reductions::node_count, host_reductions::without_nodes);
    merge_clients(search);

    if search.best().script.len() <= MAX_READABLE_ITEMS {
        let on_one_key = list_reductions::on_one_key(search.best());
        search.try_candidates(on_one_key.into_iter().map(Some));
    }
    let fewer_keys = list_reductions::fewer_keys(search.best());
    search.try_candidates(fewer_keys.into_iter().map(Some));
}

/// Removes sites, one at a time.
fn reduce_sites(search: &mut ShrinkSearch<'_>) {
    ddmin(
        search,
        1,
        |spec| spec.settings.sites.len(),
        |base, from, to| {
            if to == from + 1 {
                host_reductions::without_site(base, from)
            } else {
                None
            }
        },
    );
}

/// Gives the operations of one client to another, for as long as the run still fails with some pair.
fn merge_clients(search: &mut ShrinkSearch<'_>) {
    loop {
        let base = search.best().clone();
        let clients = host_reductions::client_count(&base);
        if clients > MAX_CLIENTS_TO_MERGE {
            return;
        }

        let pairs = (0..clients).flat_map(|removed| (0..clients).map(move |into| (removed, into)));
        let merged = pairs
            .filter(|(removed, into)| removed != into)
            .map(|(removed, into)| host_reductions::merge_clients(&base, removed, into));
        let accepted = search.try_candidates(merged);
        if accepted.is_none() {
            return;
        }
    }
}

/// Shortens the run and its faults, and rounds their times. Time is removed from the run in intervals no shorter than
/// about `1 / granularity` of its duration.
fn reduce_time(search: &mut ShrinkSearch<'_>, granularity: usize) {
    let base = search.best().clone();
    let at_ms = search.best_trial().at_ms();
    let end_times = time_reductions::candidate_end_times(base.settings.timing.duration_ms, at_ms);
    search.try_candidates(end_times.into_iter().map(|end| time_reductions::truncate(&base, end)));

    let slice_ms = search.min_interval_ms();
    let slices = |spec: &RunSpec| (spec.settings.timing.duration_ms / slice_ms) as usize;
    let min_chunk = min_chunk(slices(search.best()), granularity);
    ddmin(search, min_chunk, slices, |base, from, to| {
        time_reductions::remove_interval(base, from as u64 * slice_ms, to as u64 * slice_ms)
    });

    simplify_faults(search);
    round_times(search);
}

/// Simplifies partitions and halves faults, for as long as the run still fails.
fn simplify_faults(search: &mut ShrinkSearch<'_>) {
    loop {
        let base = search.best().clone();
        let faults = 0..base.faults.len();
        let shorter = faults.flat_map(|fault| {
            [
                time_reductions::simplify_partition(&base, fault),
                time_reductions::halve_fault(&base, fault, Half::First),
                time_reductions::halve_fault(&base, fault, Half::Second),
            ]
        });

        let accepted = search.try_candidates(shorter);
        if accepted.is_none() {
            return;
        }
    }
}

/// Rounds the times of the operations, and then those of the faults, to the largest unit with which the run still fails.
fn round_times(search: &mut ShrinkSearch<'_>) {
    let base = search.best().clone();
    search.try_candidates([100, 10, 1].map(|ms| Some(time_reductions::round_operations(&base, ms))));

    let base = search.best().clone();
    let units = [100, 10, base.settings.timing.tick_ms];
    search.try_candidates(units.map(|ms| Some(time_reductions::round_faults(&base, ms))));
}
