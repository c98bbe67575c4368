//! Linearizability checking for key-value histories, with a certificate for either verdict.
//!
//! A history is linearizable if its operations can be put in a sequential order that explains every response, with each
//! operation taking effect between its invocation and its response (Herlihy and Wing, "Linearizability: A Correctness
//! Condition for Concurrent Objects", TOPLAS 12(3), 1990). Each key is checked independently by the first algorithm
//! that applies:
//!
//! * `zone_algorithm` takes O(n log n) time and requires unique written values. It supports put, get, cas, blind
//!   deletes and indeterminate operations.
//! * `key_existence_check` also takes O(n log n) time. It extends the zone algorithm to keys that have both a delete
//!   and a cas that expects the key to be absent.
//! * `append_resolution` rewrites appends as the operations above, as far as the reads reveal their order.
//! * `exhaustive_search` runs within a budget and handles everything else.
//!
//! A passing key comes with a linearization, and a violation with a [`Witness`]. [`verify`] checks both and shares no
//! code with the algorithms. [`explain`] renders a witness as text and timelines. [`sequential_model`] runs the search
//! on objects other than registers, and [`history_generator`] produces test histories.
//!
//! This module depends only on histories. It is independent of systems, traces and file formats, and manages its own
//! threads.

mod append_resolution;
mod blind_delete_placement;
mod build_linearization;
mod build_witness;
mod exhaustive_search;
pub mod explain;
pub mod history_generator;
mod key_existence_check;
mod minimize_violation;
mod model_state_interner;
mod partition_by_key;
mod prefix_graph;
mod register_search;
pub mod sequential_model;
mod value_to_write_index;
pub mod verify;
mod violation_witness;
mod zone_algorithm;

pub use violation_witness::{ChainLifetime, RequiredDelete, Witness, WitnessReason};

use crate::history::columnar::RegisterCall;
use crate::history::{ColumnarHistory, History, Operation};
use partition_by_key::{OperationsByKey, PackedOp};
use schism_trace::kv::{Key, Response};
use serde::{Deserialize, Serialize};
use tiny_sort::stable::sort_by_key;
use violation_witness::Conflict;
use zone_algorithm::ZoneResult;

/// Per-key resource limits for the search. If a limit is exceeded, the result is inconclusive. The other algorithms
/// need no budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchBudget {
    /// The maximum number of steps. Examining one search state is a step, and a large state counts as several. A
    /// million steps take a few seconds.
    pub steps: u64,
    /// The maximum memory for cached search states in bytes, including their heap data. At most 8 GiB.
    pub memory_bytes: usize,
}

impl Default for SearchBudget {
    fn default() -> Self {
        SearchBudget {
            steps: 5_000_000,
            memory_bytes: 512 << 20,
        }
    }
}

/// Options for the linearizability checker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CheckOptions {
    /// The search budget for each key.
    pub budget: SearchBudget,
    /// Whether to record a linearization for each key that passes. This roughly doubles the running time.
    pub record_linearizations: bool,
    /// The number of threads. With 1, the check runs on the calling thread.
    pub jobs: usize,
}

impl Default for CheckOptions {
    fn default() -> Self {
        CheckOptions {
            budget: SearchBudget::default(),
            record_linearizations: true,
            jobs: 1,
        }
    }
}

/// The result of checking a history for linearizability.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinearizabilityReport {
    /// The overall verdict.
    pub verdict: LinearizabilityVerdict,
    /// The result for each key, in ascending key order.
    pub keys: Vec<KeyReport>,
}

/// The linearizability verdict for a whole history.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinearizabilityVerdict {
    /// Every key is linearizable. See [`KeyReport::verdict`] for the linearizations.
    Linearizable,
    /// At least one key is not linearizable.
    Violation {
        /// The witness of the earliest violation. See [`LinearizabilityReport::witnesses`] for the others.
        witness: Box<Witness>,
    },
    /// No violation was found, but the budget ran out on at least one key. This is not a pass.
    Unknown,
}

/// The result of checking one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyReport {
    /// The key that was checked.
    pub key: Key,
    /// The number of operations that constrain the key. Excludes failed operations and indeterminate reads.
    pub operations: usize,
    /// The algorithm that decided the key.
    pub algorithm: CheckAlgorithm,
    /// The number of search steps, or 0 if no search was needed.
    pub steps: u64,
    /// The verdict for this key.
    pub verdict: KeyVerdict,
}

/// An algorithm for checking the linearizability of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CheckAlgorithm {
    /// The zone algorithm of Gibbons and Korach, for unique values. Takes O(n log n) time.
    Zones,
    /// The zone algorithm, extended to handle a cas that expects the key to be absent after a delete. Takes O(n log n)
    /// time.
    Presence,
    /// The zone algorithm on appends that were rewritten as puts and cas operations, or the search if the reads leave
    /// the order of the appends ambiguous.
    Appends,
    /// Exhaustive search within a budget.
    Search,
}

/// The linearizability verdict for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyVerdict {
    /// The key is linearizable.
    Linearizable {
        /// The operation IDs in linearization order, if requested. Indeterminate operations that are not listed did not
        /// take effect.
        order: Option<Vec<u32>>,
    },
    /// The key is not linearizable.
    Violation {
        /// The evidence that no linearization exists.
        witness: Box<Witness>,
    },
    /// The search budget ran out.
    Unknown,
}

impl LinearizabilityReport {
    /// Returns whether the history is linearizable, or `None` if the check was inconclusive.
    pub fn is_linearizable(&self) -> Option<bool> {
        match self.verdict {
            LinearizabilityVerdict::Linearizable => Some(true),
            LinearizabilityVerdict::Violation { .. } => Some(false),
            LinearizabilityVerdict::Unknown => None,
        }
    }

    /// Returns the witness of each non-linearizable key, in key order.
    pub fn witnesses(&self) -> impl Iterator<Item = &Witness> {
        self.keys.iter().filter_map(|key| match &key.verdict {
            KeyVerdict::Violation { witness } => Some(&**witness),
            KeyVerdict::Linearizable { .. } | KeyVerdict::Unknown => None,
        })
    }
}

/// Checks a history on the calling thread and records linearizations.
pub fn check(history: &History, budget: SearchBudget) -> LinearizabilityReport {
    // A cas that fails without reporting the value it found needs the search. A violation among the other operations
    // is found faster without it, and has a simpler witness.
    let is_unmatched = |operation: &Operation| operation.outcome() == Some(Response::Unmatched);
    if history.operations.iter().any(is_unmatched) {
        let operations = history
            .operations
            .iter()
            .filter(|operation| !is_unmatched(operation))
            .cloned()
            .collect();
        let report = check(&History { operations }, budget);
        if report.is_linearizable() == Some(false) {
            return report;
        }
    }

    let options = CheckOptions {
        budget,
        ..CheckOptions::default()
    };
    check_columns(&ColumnarHistory::from(history), options)
}

/// Checks a history in columnar form.
pub fn check_columns(columns: &ColumnarHistory, options: CheckOptions) -> LinearizabilityReport {
    let by_key = OperationsByKey::new(columns);
    let keys = parallel_map(by_key.len(), options.jobs, |index| {
        let (key, operations) = by_key.get(index);
        check_key(columns, key, operations, options)
    });

    let undecided = keys.iter().any(|key| key.verdict == KeyVerdict::Unknown);
    let mut report = LinearizabilityReport {
        verdict: if undecided {
            LinearizabilityVerdict::Unknown
        } else {
            LinearizabilityVerdict::Linearizable
        },
        keys,
    };

    // A violation overrides either verdict.
    let first = report
        .witnesses()
        .min_by_key(|witness| (witness.at, witness.key))
        .cloned();
    if let Some(witness) = first {
        report.verdict = LinearizabilityVerdict::Violation {
            witness: Box::new(witness),
        };
    }
    report
}

/// The search result for one key.
///
/// `verdict` is a linearization (empty unless requested), `None` if the search was inconclusive, or the conflict that
/// rules out every linearization.
struct KeySearchResult {
    verdict: Result<Option<Vec<u32>>, Conflict>,
    steps: u64,
}

/// Checks one key with the first algorithm that applies.
fn decide_key(
    columns: &ColumnarHistory,
    operations: &[PackedOp],
    options: CheckOptions,
) -> (CheckAlgorithm, KeySearchResult) {
    let without_search = |verdict: Result<Vec<u32>, Conflict>| KeySearchResult {
        verdict: verdict.map(Some),
        steps: 0,
    };

    match check_with_zones(operations, options.record_linearizations) {
        ZoneOutcome::Decided(verdict) => (CheckAlgorithm::Zones, without_search(verdict)),
        ZoneOutcome::NeedsPresence(layout) => (
            CheckAlgorithm::Presence,
            without_search(key_existence_check::decide(operations, &layout)),
        ),
        ZoneOutcome::NotApplicable if operations.iter().any(PackedOp::is_append) => (
            CheckAlgorithm::Appends,
            append_resolution::decide(&columns.interned, operations, options.budget),
        ),
        ZoneOutcome::NotApplicable => (
            CheckAlgorithm::Search,
            register_search::decide(&columns.interned, operations, options.budget),
        ),
    }
}

/// Checks one key, and reports the result in terms of operation IDs.
fn check_key(columns: &ColumnarHistory, key: u32, operations: &[PackedOp], options: CheckOptions) -> KeyReport {
    let (algorithm, result) = decide_key(columns, operations, options);

    let id_of = |index: u32| columns.ids[operations[index as usize].row as usize];
    let key_verdict = match result.verdict {
        Ok(Some(order)) => {
            let order = options
                .record_linearizations
                .then(|| order.into_iter().map(id_of).collect());
            KeyVerdict::Linearizable { order }
        }
        // The search was inconclusive.
        Ok(None) => find_violation_without_mismatches(columns, key, operations, options).unwrap_or(KeyVerdict::Unknown),
        Err(conflict) => KeyVerdict::Violation {
            witness: Box::new(build_witness::build_witness(columns, key, operations, conflict)),
        },
    };

    KeyReport {
        key: Key(key),
        operations: operations.len(),
        algorithm,
        steps: result.steps,
        verdict: key_verdict,
    }
}

/// Checks an undecided key again without the cas operations that failed and reported no value. They need the search and
/// write nothing, so a violation among the other operations stands.
fn find_violation_without_mismatches(
    columns: &ColumnarHistory,
    key: u32,
    operations: &[PackedOp],
    options: CheckOptions,
) -> Option<KeyVerdict> {
    let mut others = operations.to_vec();
    others.retain(|op| {
        !matches!(
            columns.row(op.row as usize).call,
            RegisterCall::CasMismatch { found: None, .. }
        )
    });
    if others.len() == operations.len() {
        return None;
    }

    let verdict = check_key(columns, key, &others, options).verdict;
    matches!(verdict, KeyVerdict::Violation { .. }).then_some(verdict)
}

/// The outcome of applying the zone algorithm to a key.
enum ZoneOutcome {
    /// A linearization (empty unless requested), or the conflict that rules one out.
    Decided(Result<Vec<u32>, Conflict>),
    /// The zones do not conflict, but the presence sweep must also run, because the key has both a delete and a cas
    /// that expects the key to be absent.
    NeedsPresence(zone_algorithm::ZoneLayout),
    /// The zone algorithm does not apply.
    NotApplicable,
}

/// Applies the zone algorithm and places the deletes. The linearization is empty unless `record_linearization` is set.
fn check_with_zones(operations: &[PackedOp], record_linearization: bool) -> ZoneOutcome {
    let layout = match zone_algorithm::decide(operations) {
        ZoneResult::NotApplicable => return ZoneOutcome::NotApplicable,
        ZoneResult::Conflict(conflict) => return ZoneOutcome::Decided(Err(conflict)),
        ZoneResult::Compatible(layout) if layout.has_deletes && layout.has_creates => {
            return ZoneOutcome::NeedsPresence(layout);
        }
        ZoneResult::Compatible(layout) => layout,
    };

    let verdict = place_deletes(operations, &layout).map(|placement| {
        if record_linearization {
            build_linearization::build_linearization(operations, &layout, &placement)
        } else {
            Vec::new()
        }
    });
    ZoneOutcome::Decided(verdict)
}

/// Places the deletes of a key, if it has any.
fn place_deletes(
    operations: &[PackedOp],
    layout: &zone_algorithm::ZoneLayout,
) -> Result<blind_delete_placement::DeletePlacement, Conflict> {
    if layout.has_deletes {
        blind_delete_placement::place(operations, layout)
    } else {
        Ok(blind_delete_placement::DeletePlacement::default())
    }
}

/// Runs `work` for every index below `count` on up to `jobs` threads, and returns the results in index order.
fn parallel_map<T: Send>(count: usize, jobs: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    if jobs <= 1 || count <= 1 || cfg!(target_family = "wasm") {
        return (0..count).map(work).collect();
    }

    let next = std::sync::atomic::AtomicUsize::new(0);
    let worker = || {
        let mut local_results = Vec::new();
        loop {
            // Relaxed is enough: the counter hands out indices and publishes nothing else.
            let index = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            if index >= count {
                return local_results;
            }
            local_results.push((index, work(index)));
        }
    };

    let mut results: Vec<(usize, T)> = std::thread::scope(|scope| {
        // The calling thread is one of the workers.
        let mut threads = Vec::new();
        for _ in 1..jobs.min(count) {
            threads.push(scope.spawn(worker));
        }

        let mut results = worker();
        for thread in threads {
            results.extend(thread.join().expect("checker thread panicked"));
        }
        results
    });

    sort_by_key(&mut results, |(index, _)| *index);
    results.into_iter().map(|(_, result)| result).collect()
}

#[cfg(test)]
pub(crate) mod tests;
