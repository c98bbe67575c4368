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
use crate::history::formats::{Edn, FormatError, RawOperation};
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{CompletionType, OperationRow, RegisterCall};
use schism_checks::linearizability::sequential_model::{Model, ModelVerdict, ViolationEvidence};
use schism_checks::linearizability::{CheckOptions, LinearizabilityVerdict, SearchBudget, check_columns};
use schism_trace::time::ScenarioTime;
use tiny_sort::stable::sort_by_key;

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

/// Checks that the lock had one holder at a time and, if it did, checks the fencing tokens.
fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    if !events.has_acknowledged("acquire") {
        return Ok(ModelVerdict::Inconclusive("no acquire was acknowledged".to_owned()));
    }

    let fences = fencing_tokens(events)?;
    let verdict_of_whole_history = verdict_at(events, ScenarioTime::NEVER, budget);
    Ok(match verdict_of_whole_history {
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

/// Checks the history as it was known at `instant`, treating later responses as missing.
fn verdict_at(events: &KeyEvents, instant: ScenarioTime, budget: SearchBudget) -> LinearizabilityVerdict {
    let invoked = (0..)
        .zip(&events.operations)
        .filter(|(_, operation)| operation.start <= instant);
    let mut columns: ColumnarHistory = invoked.map(|(id, operation)| to_row(id, operation, instant)).collect();
    columns.add_initial_values(&[(0, FREE)]);

    let options = CheckOptions {
        budget,
        record_linearizations: false,
        jobs: 1,
    };
    check_columns(&columns, options).verdict
}

/// Converts an acquire or release to a cas, which is indeterminate unless it had completed by `instant`.
fn to_row(id: u32, operation: &RawOperation, instant: ScenarioTime) -> OperationRow {
    let call = match &*operation.f {
        "acquire" => RegisterCall::Cas {
            expected: Some(FREE),
            new: HELD,
        },
        _ => RegisterCall::Cas {
            expected: Some(HELD),
            new: FREE,
        },
    };
    let is_known = operation.end <= instant;
    let (completion, end) = if is_known {
        (operation.completion, operation.end)
    } else {
        (CompletionType::Info, ScenarioTime::NEVER)
    };

    OperationRow {
        id,
        client: operation.process,
        key: 0,
        call,
        start: operation.start,
        end,
        completion,
    }
}

/// Describes the first response that cannot be linearized.
fn first_illegal_response(events: &KeyEvents, budget: SearchBudget) -> ViolationEvidence {
    let not_failed = events.not_failed().collect();
    let is_linearizable = |instant| {
        !matches!(
            verdict_at(events, instant, budget),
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

/// An acquire and the fencing token that it returned.
#[derive(Clone, Copy)]
struct Fence {
    index: usize,
    token: i64,
}

fn acknowledged_acquires(events: &KeyEvents) -> impl Iterator<Item = usize> {
    (0..events.operations.len()).filter(|index| &*events.operations[*index].f == "acquire" && events.is_ok(*index))
}

/// Returns the fencing token of each acquire that returned one. Any other number that an acquire returned is an error,
/// unless the result only repeats the argument, because it may be a token in the wrong format.
fn fencing_tokens(events: &KeyEvents) -> Result<Vec<Fence>, FormatError> {
    let mut fences = Vec::new();
    for index in acknowledged_acquires(events) {
        let RawOperation { argument, result, .. } = events.operations[index];
        if let Some(&Edn::Integer(token)) = result.get("fence") {
            // Hazelcast's tokens start at 1, and 0 means no token.
            if token > 0 {
                fences.push(Fence { index, token });
            }
        } else if result != argument
            && let Some(number) = number_in(result)
        {
            let reason = format!(
                "this acquire returned {}; if {number} is a fencing token, write it in the form {{:fence 4}}, using an \
                 integer below 2^63; if it is not, remove it",
                result.to_edn_string()
            );
            return events.reject(index, reason);
        }
    }
    Ok(fences)
}

/// Finds a number in a response, including one stored as a string.
fn number_in(response: &Edn) -> Option<String> {
    match response {
        Edn::Integer(number) => Some(number.to_string()),
        Edn::Text(text) | Edn::Other(text) if text.parse::<f64>().is_ok() => Some(text.clone()),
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
fn check_fences(events: &KeyEvents, fences: &[Fence], budget: SearchBudget) -> ModelVerdict {
    let mut verdict = match find_stale_token(events, fences) {
        Some(evidence) => ModelVerdict::Invalid(vec![evidence]),
        None => fallback_search::check_calls(&FencedLock, events, &search_calls(events, fences), budget),
    };

    if let ModelVerdict::Invalid(evidence) = &mut verdict {
        for item in evidence {
            item.explained_by = Some("a lock without fencing tokens".to_owned());
        }
    }
    verdict
}

/// Finds an acquire whose token does not exceed that of an acquire which had completed before it was invoked.
fn find_stale_token(events: &KeyEvents, fences: &[Fence]) -> Option<ViolationEvidence> {
    let mut by_start = fences.to_vec();
    sort_by_key(&mut by_start, |fence| events.start(fence.index));
    let mut by_end = fences.to_vec();
    sort_by_key(&mut by_end, |fence| events.end(fence.index));

    let mut ended = by_end.into_iter().peekable();
    // The greatest token among the acquires that completed before `later` was invoked.
    let mut greatest: Option<Fence> = None;
    for later in by_start {
        while let Some(fence) = ended.next_if(|fence| events.end(fence.index) < events.start(later.index)) {
            if greatest.is_none_or(|known| known.token < fence.token) {
                greatest = Some(fence);
            }
        }

        if let Some(earlier) = greatest
            && earlier.token >= later.token
        {
            let message = format!(
                "fencing tokens must increase, but {} acquired the lock with token {}, and afterwards {} acquired it \
                 with token {}",
                events.describe(earlier.index),
                earlier.token,
                events.describe(later.index),
                later.token
            );
            return Some(ViolationEvidence::new(message, &[earlier.index, later.index]));
        }
    }
    None
}

fn search_calls(events: &KeyEvents, fences: &[Fence]) -> Vec<SearchCall<FencedOp, ()>> {
    let token_of = |index: usize| {
        let position = fences.binary_search_by_key(&index, |fence| fence.index).ok()?;
        Some(fences[position].token)
    };
    let call = |index: usize| {
        let op = match &*events.operations[index].f {
            "acquire" => FencedOp::Acquire { token: token_of(index) },
            _ => FencedOp::Release,
        };
        let ret = events.is_ok(index).then_some(());
        SearchCall { at: index, op, ret }
    };

    events.not_failed().map(call).collect()
}

/// The search model of a lock with fencing tokens.
struct FencedLock;

#[derive(Clone, Copy, Default, Hash)]
struct FencedState {
    is_held: bool,
    max_token: i64,
}

#[derive(Clone, Copy)]
enum FencedOp {
    /// An acquire, with the token that it returned.
    Acquire {
        token: Option<i64>,
    },
    Release,
}

impl Model for FencedLock {
    type State = FencedState;
    type Op = FencedOp;
    type Ret = ();

    fn initial(&self) -> FencedState {
        FencedState::default()
    }

    fn step(&self, state: &FencedState, op: &FencedOp, _: Option<&()>) -> Option<FencedState> {
        match *op {
            FencedOp::Acquire { token } if !state.is_held && token.is_none_or(|token| token > state.max_token) => {
                Some(FencedState {
                    is_held: true,
                    max_token: token.unwrap_or(state.max_token),
                })
            }
            FencedOp::Release if state.is_held => Some(FencedState {
                is_held: false,
                ..*state
            }),
            _ => None,
        }
    }

    fn is_permanently_illegal(&self, state: &FencedState, op: &FencedOp, _: &()) -> bool {
        matches!(*op, FencedOp::Acquire { token: Some(token) } if token <= state.max_token)
    }
}

/// Finds two clients that held the lock at the same time. Ignores cases in which another client could have released the
/// lock between the two acquires.
fn find_concurrent_holders(events: &KeyEvents) -> Option<ViolationEvidence> {
    let mut acquires: Vec<usize> = acknowledged_acquires(events).collect();
    sort_by_key(&mut acquires, |index| events.end(*index));
    acquires
        .windows(2)
        .find_map(|pair| check_handover(events, pair[0], pair[1]))
}

/// Returns the indices of the releases that did not fail.
fn possible_releases(events: &KeyEvents) -> impl Iterator<Item = usize> {
    let is_release =
        |operation: &RawOperation| &*operation.f == "release" && operation.completion != CompletionType::Fail;
    (0..events.operations.len()).filter(move |&index| is_release(events.operations[index]))
}

/// Returns evidence if the acquire `second` followed the acquire `first`, and no release can lie between them.
fn check_handover(events: &KeyEvents, first: usize, second: usize) -> Option<ViolationEvidence> {
    if events.start(second) <= events.end(first) {
        return None;
    }

    // The holder's next release may have come in time.
    let holder = events.operations[first].process;
    let own_release =
        possible_releases(events).find(|&release| release >= first && events.operations[release].process == holder);
    if own_release.is_some_and(|release| events.start(release) <= events.end(second)) {
        return None;
    }

    // A release by any other client also frees the lock.
    let may_lie_between =
        |release: usize| events.start(release) < events.end(second) && events.end(release) > events.start(first);
    if possible_releases(events).any(may_lie_between) {
        return None;
    }

    Some(describe_concurrent_holders(events, first, second, own_release))
}

/// Explains that the acquire `second` succeeded between the acquire `first` and its holder's `own_release`, if any.
fn describe_concurrent_holders(
    events: &KeyEvents,
    first: usize,
    second: usize,
    own_release: Option<usize>,
) -> ViolationEvidence {
    let outcome = match own_release {
        Some(release) => format!("released it only later ({})", events.location(release)),
        None => "never released it".to_owned(),
    };
    let message = format!(
        "{} acquired the lock while it was held by {}, which {outcome}",
        events.describe(second),
        events.describe(first)
    );
    let operations: Vec<usize> = [first, second].into_iter().chain(own_release).collect();
    ViolationEvidence::new(message, &operations)
}
