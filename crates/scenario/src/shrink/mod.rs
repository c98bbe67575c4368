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
    reduce_initially(&mut search, &title);
    if search.is_slow() {
        reduce_to_episode(&mut search, check);
    }
    reduce_to_fixed_point(&mut search);
    // The budget may be too small to find a failure that scripted operations expose. In that case, also accept a
    // failure that is exposed by the unscripted operations at the end of the run.
    if search.is_exhausted() && search.allow_unscripted_evidence() {
        reduce_to_fixed_point(&mut search);
    }
    let finished = !search.is_exhausted();
    if !finished && can_test_each_fault(&search) {
        remove_unnecessary_faults(&mut search);
    }
    make_script_readable(&mut search, check);
    Ok(build_result(search, before, check, finished))
}

/// Makes the script list the operations that the certificate cites, with small IDs and values. This takes few runs, and
/// ignores the budget.
fn make_script_readable(search: &mut ShrinkSearch<'_>, check: Failure) {
    search.require_scripted_evidence();
    if !search.cites_no_probe() && !list_cited_probes(search, check) {
        // Some failures show only in probes, such as those in the final reads of an eventually consistent service.
        search.allow_unscripted_evidence();
    }

    search.try_ignoring_budget(script_rewrites::with_small_values(search.best()));
    search.try_ignoring_budget(script_rewrites::with_small_ids(search.best()));
}

/// Adds the probes that expose the failure to the script. Returns `false` if the run then no longer fails.
fn list_cited_probes(search: &mut ShrinkSearch<'_>, check: Failure) -> bool {
    let trial = search.best_trial();
    let candidates = script_rewrites::with_scripted_probes(search.best(), &trial.probes, trial.cited_operations(check));
    if !candidates
        .into_iter()
        .any(|candidate| search.try_ignoring_budget(candidate))
    {
        return false;
    }

    // Not every probe that was added is needed.
    let operations = search.best().script.len();
    for index in (0..operations).rev().take(MAX_READABLE_ITEMS) {
        search.try_ignoring_budget(list_reductions::without_operations(search.best(), index, index + 1));
    }
    true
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
    Ok(build_result(
        ShrinkSearch::new(minimized, check, oracle, limits)?,
        before,
        check,
        true,
    ))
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
    let (base, trial) = (search.best().clone(), search.best_trial());
    let evidence = trial.cited_operations(check).to_vec();
    let at_ms = trial
        .at_ns
        .map_or(base.settings.timing.duration_ms, |ns| ns / 1_000_000);
    search.try_candidates(episodes::candidates(&base, &evidence, at_ms));
    let selections = list_reductions::related_operations(search.best(), &search.best_trial().certificate_operations());
    search.try_candidates(selections.into_iter().map(Some));
    search.try_candidates([host_reductions::without_idle_clients(search.best())]);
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
        for without in [list_reductions::without_message_faults, list_reductions::without_jitter] {
            let without = without(search.best());
            search.try_ignoring_budget(without);
        }
        if search.accepted_count() == before {
            return;
        }
    }
}

/// Applies all reductions repeatedly until nothing changes or the budget runs out. Coarse reductions come first,
/// because fine ones are too expensive while runs are long.
fn reduce_to_fixed_point(search: &mut ShrinkSearch<'_>) {
    let mut granularity = 8;
    loop {
        let before = search.accepted_count();
        reduce_once(search, granularity);
        let changed = search.accepted_count() != before;
        if search.is_exhausted() || !changed && granularity == usize::MAX {
            break;
        }
        granularity = granularity.saturating_mul(if changed { 8 } else { usize::MAX });
    }
}

/// Removes unused fields and truncates the run in a single step, because trials are expensive at this stage.
fn reduce_initially(search: &mut ShrinkSearch<'_>, title: &str) {
    let bare = list_reductions::without_unused_fields(search.best(), title);
    // The expectations only decide whether liveness is required.
    let without_expectations = edited(&bare, |spec| spec.settings.expect.clear());
    let at_ms = search.best_trial().at_ns.map(|ns| ns / 1_000_000);
    for base in [without_expectations, bare] {
        let truncated = time_reductions::candidate_end_times(base.settings.timing.duration_ms, at_ms)
            .into_iter()
            .map(|end| time_reductions::truncate(&base, end));
        if search.try_candidates(truncated.chain([Some(base.clone())])).is_some() {
            return;
        }
    }
}

/// The largest number of operations or message faults that is still easy to read.
const MAX_READABLE_ITEMS: usize = 8;

/// The number of random restarts per round.
const RESTARTS_PER_ROUND: u64 = 2;

/// Applies every reduction once, splitting lists into at most `granularity` chunks.
fn reduce_once(search: &mut ShrinkSearch<'_>, granularity: usize) {
    let size = |search: &ShrinkSearch<'_>| RunSize::from_spec(search.best());
    let min_chunk = |items: usize| (items / granularity).max(1);

    let reliable_network =
        |base: &RunSpec| list_reductions::without_message_faults(&list_reductions::without_jitter(base));
    for without in [
        reliable_network,
        list_reductions::without_message_faults,
        list_reductions::without_jitter,
        list_reductions::without_scheduled_message_faults,
    ] {
        let without = without(search.best());
        search.try_candidates([Some(without)]);
    }
    ddmin(
        search,
        1,
        |spec| spec.faults.len(),
        |base, from, to| Some(list_reductions::without_faults(base, from, to)),
    );
    let selections = list_reductions::related_operations(search.best(), &search.best_trial().certificate_operations());
    search.try_candidates(selections.into_iter().map(Some));
    // A run that is still large either depends on a race or is slow to shrink.
    let can_restart = !search.is_slow() && search.can_afford(RESTARTS_PER_ROUND * random_restart::RUNS_PER_RESTART);
    let restarts = if can_restart { RESTARTS_PER_ROUND } else { 0 };
    for restart in 0..restarts {
        if size(search).operations > MAX_READABLE_ITEMS || size(search).message_faults > MAX_READABLE_ITEMS {
            let base = search.best().clone();
            search.try_candidates(random_restart::candidates(
                &base,
                rng::hash(granularity as u64, &[restart]),
            ));
        }
    }
    reduce_operations(search, min_chunk(size(search).operations));
    let message_faults = min_chunk(size(search).message_faults);
    ddmin(
        search,
        message_faults,
        |spec| RunSize::from_spec(spec).message_faults,
        |base, from, to| Some(list_reductions::without_message_fault_range(base, from, to)),
    );
    reduce_hosts_and_keys(search);
    reduce_time(search, granularity);
}

/// Removes and simplifies operations.
fn reduce_operations(search: &mut ShrinkSearch<'_>, min_chunk: usize) {
    ddmin(
        search,
        min_chunk,
        |spec| spec.script.len(),
        |base, from, to| Some(list_reductions::without_operations(base, from, to)),
    );
    if min_chunk > 1 {
        return;
    }
    // Operations before this index have been tried already or are no longer CAS operations.
    let mut start = 0;
    loop {
        let base = search.best().clone();
        let simpler = (start..base.script.len()).map(|start| list_reductions::replace_cas_with_put(&base, start));
        match search.try_candidates(simpler) {
            Some(index) => start += index,
            None => return,
        }
    }
}

/// Removes clients, sites, nodes and keys.
fn reduce_hosts_and_keys(search: &mut ShrinkSearch<'_>) {
    let base = search.best().clone();
    search.try_candidates([host_reductions::without_idle_clients(&base)]);
    ddmin(
        search,
        1,
        host_reductions::client_count,
        host_reductions::without_clients,
    );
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
    ddmin(search, 1, host_reductions::node_count, host_reductions::without_nodes);
    loop {
        let base = search.best().clone();
        let clients = host_reductions::client_count(&base);
        let pairs = (0..clients).flat_map(|removed| (0..clients).map(move |into| (removed, into)));
        // Do not merge clients if there are many, because there would be too many pairs to try. Removing operations
        // eliminates most clients anyway.
        let merged = pairs.filter(|(removed, into)| removed != into && clients <= 6);
        if search
            .try_candidates(merged.map(|(removed, into)| host_reductions::merge_clients(&base, removed, into)))
            .is_none()
        {
            break;
        }
    }
    let base = search.best().clone();
    search.try_candidates(list_reductions::fewer_keys(&base).into_iter().map(Some));
}

/// Shortens the run and its faults, and rounds their times. Time is removed from the run in intervals no shorter than
/// about `1 / granularity` of its duration.
fn reduce_time(search: &mut ShrinkSearch<'_>, granularity: usize) {
    let slice_ms = search.min_interval_ms();
    let base = search.best().clone();
    let at_ms = search.best_trial().at_ns.map(|ns| ns / 1_000_000);
    let end_times = time_reductions::candidate_end_times(base.settings.timing.duration_ms, at_ms);
    search.try_candidates(end_times.into_iter().map(|end| time_reductions::truncate(&base, end)));
    let slices = |spec: &RunSpec| (spec.settings.timing.duration_ms / slice_ms) as usize;
    let min_chunk = (slices(search.best()) / granularity).max(1);
    ddmin(search, min_chunk, slices, |base, from, to| {
        time_reductions::remove_interval(base, from as u64 * slice_ms, to as u64 * slice_ms)
    });
    loop {
        let base = search.best().clone();
        let faults = 0..base.faults.len();
        let shorter = faults.flat_map(|fault| {
            [
                time_reductions::simplify_partition(&base, fault),
                time_reductions::halve_fault(&base, fault, false),
                time_reductions::halve_fault(&base, fault, true),
            ]
        });
        if search.try_candidates(shorter).is_none() {
            break;
        }
    }
    let base = search.best().clone();
    search.try_candidates([100, 10, 1].map(|ms| Some(time_reductions::round_operations(&base, ms))));
    let base = search.best().clone();
    let units = [100, 10, base.settings.timing.tick_ms];
    search.try_candidates(units.map(|ms| Some(time_reductions::round_faults(&base, ms))));
}
