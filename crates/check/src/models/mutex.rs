//! The mutex model: a lock that can be acquired while free and released by any client while held (Knossos's `mutex`).
//!
//! A mutex is equivalent to a compare-and-set register, so the register checker is used to check it.
//!
//! An acquire may return a fencing token, such as `{:fence 4}`, which must be greater than all earlier tokens
//! (Hazelcast's `FencedLock`; Kleppmann, "How to do distributed locking", 2016). In that case, the search must find a
//! linearization in which the tokens increase.

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel};
use super::fallback_search::{self, IndexedCall as SearchCall};
use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, NEVER_NS, OperationRow, RegisterCall};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::sequential_model::{Model, ModelVerdict, ViolationEvidence};
use crate::linearizability::{CheckOptions, LinearizabilityVerdict, SearchBudget, check_columns};

pub(super) const MODEL: NamedModel = NamedModel {
    name: "mutex",
    description: "a lock that any client may release",
    consistency_models: ConsistencyModel::LINEARIZABLE,
    operations: &["acquire", "release"],
    is_unambiguous: |operations: &[RawOperation]| !operations.is_empty(),
    check_events,
};

/// Names the weaker models under which a history that violates the mutex model could be valid. A semaphore always
/// qualifies, because it can have any number of permits.
const VARIANTS: &str = "a semaphore, and perhaps for a reentrant lock";

const FREE: u64 = 0;
const HELD: u64 = 1;

fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    if !events.has_acknowledged("acquire") {
        return Ok(ModelVerdict::Inconclusive("no acquire was acknowledged".to_owned()));
    }
    let fences = fencing_tokens(events)?;
    Ok(match verdict_at(events, NEVER_NS, budget) {
        LinearizabilityVerdict::Linearizable if fences.is_empty() => ModelVerdict::Valid,
        LinearizabilityVerdict::Linearizable => check_fences(events, &fences, budget),
        LinearizabilityVerdict::Unknown => {
            ModelVerdict::Inconclusive("the search budget ran out (raise --check-steps)".to_owned())
        }
        LinearizabilityVerdict::Violation { .. } => {
            let evidence = find_concurrent_holders(events).unwrap_or_else(|| first_illegal_response(events, budget));
            ModelVerdict::Invalid(vec![ViolationEvidence {
                explained_by: Some(VARIANTS.to_owned()),
                ..evidence
            }])
        }
    })
}

/// Checks the history as it was known at `instant_ns`, treating later responses as missing.
fn verdict_at(events: &KeyEvents, instant_ns: u64, budget: SearchBudget) -> LinearizabilityVerdict {
    let invoked = (0..)
        .zip(&events.operations)
        .filter(|(_, operation)| operation.start_ns <= instant_ns);
    let row = |(id, operation): (u32, &&RawOperation)| {
        let [expected, new] = if &*operation.f == "acquire" {
            [FREE, HELD]
        } else {
            [HELD, FREE]
        };
        let RawOperation { process, start_ns, .. } = **operation;
        let is_known = operation.end_ns <= instant_ns;
        let (completion, end_ns) = if is_known {
            (operation.completion, operation.end_ns)
        } else {
            (CompletionType::Info, NEVER_NS)
        };
        let call = RegisterCall::Cas {
            expected: Some(expected),
            new,
        };
        OperationRow {
            id,
            client: process,
            key: 0,
            call,
            start_ns,
            end_ns,
            completion,
        }
    };
    let mut columns: ColumnarHistory = invoked.map(row).collect();
    columns.add_initial_values(&[(0, FREE)]);
    check_columns(
        &columns,
        CheckOptions {
            budget,
            record_linearizations: false,
            jobs: 1,
        },
    )
    .verdict
}

/// Describes the first response that cannot be linearized.
fn first_illegal_response(events: &KeyEvents, budget: SearchBudget) -> ViolationEvidence {
    let not_failed = (0..events.operations.len())
        .filter(|at| events.operations[*at].completion != CompletionType::Fail)
        .collect();
    let is_linearizable = |instant_ns| {
        !matches!(
            verdict_at(events, instant_ns, budget),
            LinearizabilityVerdict::Violation { .. }
        )
    };
    let (breaking, operations) = fallback_search::find_breaking_response(events, not_failed, is_linearizable);
    let (verb, state) = if &*events.operations[breaking].f == "acquire" {
        ("acquired", "free")
    } else {
        ("released", "held")
    };
    let message = format!(
        "{} {verb} the lock, but no order of the preceding operations leaves the lock {state}",
        events.describe(breaking)
    );
    ViolationEvidence::new(message, &operations)
}

/// Returns the fencing token of each acquire that returned one.
fn fencing_tokens(events: &KeyEvents) -> Result<Vec<(usize, i64)>, FormatError> {
    let mut fences = Vec::new();
    for (at, operation) in events.operations.iter().enumerate() {
        let RawOperation {
            f,
            argument,
            result,
            completion,
            ..
        } = operation;
        match result {
            _ if &**f != "acquire" || *completion != CompletionType::Ok => {}
            // Hazelcast's tokens start at 1, and 0 means no token.
            result => match (result.get("fence"), number_in(result)) {
                (Some(Edn::Integer(fence)), _) => fences.extend((*fence > 0).then_some((at, *fence))),
                (_, Some(number)) if result != argument => {
                    let reason = format!(
                        "this acquire returned {}; if {number} is a fencing token, write it in the form {{:fence \
                         4}}, using an integer below 2^63; if it is not, remove it",
                        result.to_edn_string()
                    );
                    return events.reject(at, reason);
                }
                _ => {}
            },
        }
    }
    Ok(fences)
}

/// Finds a number in a response, including one stored as a string.
fn number_in(response: &Edn) -> Option<String> {
    match response {
        Edn::Integer(number) => Some(number.to_string()),
        Edn::Text(text) | Edn::Other(text) => Some(text.clone()).filter(|text| text.parse::<f64>().is_ok()),
        Edn::Vector(values) => values.iter().find_map(number_in),
        Edn::Map(entries) => entries
            .iter()
            .filter(|(name, _)| is_fence_field(name))
            .find_map(|(_, value)| number_in(value)),
        _ => None,
    }
}

/// Returns `true` if a field name suggests a fencing token rather than, say, a client ID or an attempt count.
fn is_fence_field(name: &Edn) -> bool {
    let name = name.name().unwrap_or_default();
    ["epoch", "fenc", "number", "rev", "seq", "token", "version", "zxid"]
        .iter()
        .any(|part| name.contains(part))
}

/// Checks that the fencing tokens increase, given that the lock is otherwise linearizable.
fn check_fences(events: &KeyEvents, fences: &[(usize, i64)], budget: SearchBudget) -> ModelVerdict {
    let explained_by = Some("a lock without fencing tokens".to_owned());
    let (mut by_start, mut by_end) = (fences.to_vec(), fences.to_vec());
    by_start.sort_by_key(|(at, _)| events.start(*at));
    by_end.sort_by_key(|(at, _)| events.end(*at));
    let mut ended = by_end.into_iter().peekable();
    let mut greatest: Option<(usize, i64)> = None;
    for (at, fence) in by_start {
        while let Some(before) = ended.next_if(|(before, _)| events.end(*before) < events.start(at)) {
            greatest = greatest.filter(|known| known.1 >= before.1).or(Some(before));
        }
        if let Some((first, other)) = greatest.filter(|(_, other)| *other >= fence) {
            let (earlier, later) = (events.describe(first), events.describe(at));
            let message = format!(
                "fencing tokens must increase, but {earlier} acquired the lock with token {other}, and \
                 afterwards {later} acquired it with token {fence}"
            );
            return ModelVerdict::Invalid(vec![ViolationEvidence {
                message,
                operations: vec![first, at],
                explained_by,
            }]);
        }
    }
    let call = |at: usize| {
        let operation = events.operations[at];
        let is_acquire = &*operation.f == "acquire";
        let fence = fences
            .binary_search_by_key(&at, |(at, _)| *at)
            .ok()
            .map(|position| fences[position].1);
        SearchCall {
            at,
            op: (is_acquire, fence),
            ret: (operation.completion == CompletionType::Ok).then_some(()),
        }
    };
    let not_failed =
        (0..events.operations.len()).filter(|at| events.operations[*at].completion != CompletionType::Fail);
    let mut verdict =
        fallback_search::check_calls(&FencedLock, events, &not_failed.map(call).collect::<Vec<_>>(), budget);
    if let ModelVerdict::Invalid(evidence) = &mut verdict {
        evidence
            .iter_mut()
            .for_each(|item| item.explained_by.clone_from(&explained_by));
    }
    verdict
}

/// The search model of a lock with fencing tokens.
struct FencedLock;

impl Model for FencedLock {
    /// Whether the lock is held, and the greatest token so far.
    type State = (bool, i64);
    /// Whether the operation is an acquire, and the token that it returned.
    type Op = (bool, Option<i64>);
    type Ret = ();

    fn initial(&self) -> Self::State {
        (false, 0)
    }

    fn step(
        &self,
        &(is_held, last): &Self::State,
        &(is_acquire, fence): &Self::Op,
        _: Option<&()>,
    ) -> Option<Self::State> {
        let next = fence.unwrap_or(last);
        (is_held != is_acquire && (fence.is_none() || next > last)).then_some((is_acquire, next))
    }

    fn is_permanently_illegal(&self, (_, last): &Self::State, (_, fence): &Self::Op, _: &()) -> bool {
        fence.is_some_and(|fence| fence <= *last)
    }
}

/// Finds two clients that held the lock at the same time. Ignores cases in which another client could have released the
/// lock between the two acquires.
fn find_concurrent_holders(events: &KeyEvents) -> Option<ViolationEvidence> {
    let count = events.operations.len();
    let is_call_of =
        |at: usize, f: &str| &*events.operations[at].f == f && events.operations[at].completion != CompletionType::Fail;
    let acquired = || {
        (0..count).filter(|at| is_call_of(*at, "acquire") && events.operations[*at].completion == CompletionType::Ok)
    };
    let process = |at: usize| events.operations[at].process;
    // The current holder is the client that last acquired the lock and has not yet invoked a release.
    let mut holder: Option<usize> = None;
    let mut in_order: Vec<usize> = acquired().collect();
    in_order.sort_by_key(|at| events.end(*at));
    for second in in_order {
        if let Some(first) = holder.filter(|first| events.end(*first) < events.start(second)) {
            let release = (first..count).find(|at| is_call_of(*at, "release") && process(*at) == process(first));
            let until = release.map_or(u64::MAX, |at| events.start(at));
            let by_another = |at: usize| {
                is_call_of(at, "release")
                    && events.start(at) < events.end(second)
                    && events.end(at) > events.start(first)
            };
            if events.end(second) < until && !(0..count).any(by_another) {
                let outcome = release.map_or("never released it".to_owned(), |at| {
                    format!("released it only later ({})", events.location(at))
                });
                let message = format!(
                    "{} acquired the lock while it was held by {}, which {outcome}",
                    events.describe(second),
                    events.describe(first)
                );
                let operations: Vec<usize> = [first, second].into_iter().chain(release).collect();
                return Some(ViolationEvidence::new(message, &operations));
            }
        }
        holder = Some(second);
    }
    None
}
