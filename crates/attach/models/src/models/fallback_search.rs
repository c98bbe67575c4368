//! The fallback search for histories that no specialized algorithm handles. This module also identifies the operation
//! that breaks linearizability.

use super::operation_intervals::OperationTimeline;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{
    Invocation, Model, ModelVerdict, SearchVerdict, ViolationEvidence, search_linearizations,
};
use schism_trace::time::ScenarioTime;
use std::cmp::Reverse;
use tiny_sort::stable::{sort, sort_by_key};

/// The reason given for an inconclusive search.
pub(super) const BUDGET_EXHAUSTED: &str = "the search budget ran out (raise --check-steps or --check-memory)";

/// The number of preceding operations to show as context for the breaking operation.
const CONTEXT_OPERATIONS: usize = 8;

/// An operation for the search, with the index of the history operation that it came from.
pub(super) struct IndexedCall<Op, Ret> {
    pub at: usize,
    pub op: Op,
    /// The response, or `None` if the outcome is indeterminate.
    pub ret: Option<Ret>,
}

/// Returns whether the operations on one key are linearizable, or `None` if the budget ran out.
pub(super) fn is_linearizable<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    budget: SearchBudget,
) -> Option<bool> {
    match search_linearizations(model, history, budget).first() {
        None | Some((_, SearchVerdict::Linearizable(_))) => Some(true),
        Some((_, SearchVerdict::Violation)) => Some(false),
        Some((_, SearchVerdict::Unknown)) => None,
    }
}

/// Returns whether the history as known at `instant` is linearizable, or `None` if the budget ran out. Later
/// invocations and responses are ignored.
pub(super) fn is_linearizable_until<M>(
    model: &M,
    timeline: &OperationTimeline,
    calls: &[IndexedCall<M::Op, M::Ret>],
    instant: ScenarioTime,
    budget: SearchBudget,
) -> Option<bool>
where
    M: Model<Op: Clone, Ret: Clone>,
{
    let to_invocation = |call: &IndexedCall<M::Op, M::Ret>| {
        let operation = &timeline.spans[call.at];
        let has_completed = operation.end <= instant;
        Invocation {
            client: operation.client,
            op: call.op.clone(),
            ret: if has_completed { call.ret.clone() } else { None },
            start: operation.start,
            end: operation.end,
        }
    };

    let invoked = calls.iter().filter(|call| timeline.spans[call.at].start <= instant);
    is_linearizable(model, &invoked.map(to_invocation).collect::<Vec<_>>(), budget)
}

/// Checks `calls` by search. The evidence for a violation is the first response that cannot be linearized.
pub(super) fn check_calls<M>(
    model: &M,
    timeline: &OperationTimeline,
    calls: &[IndexedCall<M::Op, M::Ret>],
    budget: SearchBudget,
) -> ModelVerdict
where
    M: Model<Op: Clone, Ret: Clone>,
{
    match is_linearizable_until(model, timeline, calls, ScenarioTime::NEVER, budget) {
        Some(true) => return ModelVerdict::Valid,
        Some(false) => {}
        None => return ModelVerdict::Inconclusive(BUDGET_EXHAUSTED.to_owned()),
    }

    let involved = calls.iter().map(|call| call.at).collect();
    // A prefix on which the budget runs out counts as valid.
    let is_prefix_valid = |instant| is_linearizable_until(model, timeline, calls, instant, budget) != Some(false);
    let (breaking, operations) = find_breaking_response(timeline, involved, is_prefix_valid);

    let message = format!(
        "{} received a response that no linearization explains (every order was tried); the history is \
         linearizable up to that response",
        timeline.describe(breaking)
    );
    ModelVerdict::Invalid(vec![ViolationEvidence::new(message, &operations)])
}

/// Returns the first response that cannot be linearized, and the operations shortly before it.
///
/// `involved` lists the relevant operations. `is_prefix_valid` reports whether the history up to a given time is
/// linearizable.
pub(super) fn find_breaking_response(
    timeline: &OperationTimeline,
    mut involved: Vec<usize>,
    is_prefix_valid: impl Fn(ScenarioTime) -> bool,
) -> (usize, Vec<usize>) {
    sort(&mut involved);
    involved.dedup();

    let end_of = |index: usize| timeline.spans[index].end;
    let mut responses = involved.clone();
    responses.retain(|index| timeline.is_ok(*index));
    sort_by_key(&mut responses, |index| end_of(*index));

    // The whole history is invalid, so if every prefix seems valid, the last response is reported.
    let valid_count = responses.partition_point(|index| is_prefix_valid(end_of(*index)));
    let breaking = responses[valid_count.min(responses.len() - 1)];
    (breaking, with_context(timeline, breaking, involved))
}

/// Returns `breaking` and the most recent other `operations` that were invoked by its end, in order of index.
fn with_context(timeline: &OperationTimeline, breaking: usize, mut operations: Vec<usize>) -> Vec<usize> {
    // Indeterminate operations never complete, so rank them by invocation time.
    let last_event_time = |index: usize| {
        let span = &timeline.spans[index];
        if span.end == ScenarioTime::NEVER {
            span.start
        } else {
            span.end
        }
    };

    operations.retain(|index| timeline.spans[*index].start <= timeline.spans[breaking].end);
    sort_by_key(&mut operations, |index| {
        Reverse((*index == breaking, last_event_time(*index)))
    });
    operations.truncate(1 + CONTEXT_OPERATIONS);
    sort(&mut operations);
    operations.dedup();
    operations
}
