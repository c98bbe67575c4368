//! Checks a typed history with the model's specialized checker, falling back to the search.

use super::fallback_search::{BUDGET_EXHAUSTED, is_linearizable};
use crate::format_seconds;
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use schism_trace::time::ScenarioTime;
use std::cmp::Reverse;
use std::fmt::Debug;

/// The maximum number of earlier operations to name as conflicting with the illegal response.
const MAX_CONFLICTING_OPERATIONS: usize = 2;
/// The work limit for finding conflicting operations, in candidates tried times history length.
const MAX_EXPLANATION_WORK: usize = 20_000;

type Call<M> = Invocation<<M as Model>::Op, <M as Model>::Ret>;

/// Checks whether `history` is linearizable with respect to `model` (Herlihy and Wing, TOPLAS 12(3), 1990).
///
/// The operations may be in any order. Each key ([`Model::key`]) is checked independently with its own `budget`.
/// [`ModelVerdict::Invalid`] contains one piece of evidence for each non-linearizable key. The result is
/// [`ModelVerdict::Inconclusive`] if no violation was found and the budget ran out on at least one key.
pub fn check<M>(model: &M, history: &[Invocation<M::Op, M::Ret>], budget: SearchBudget) -> ModelVerdict
where
    M: Model<Op: Clone + Debug, Ret: Clone + Debug>,
{
    let mut violations = Vec::new();
    let mut is_decided = true;
    for indices in group_by_key(model, history) {
        let calls: Vec<Call<M>> = indices.iter().map(|at| history[*at].clone()).collect();
        match check_key(model, &calls, budget) {
            KeyOutcome::Valid => {}
            KeyOutcome::BudgetExhausted => is_decided = false,
            KeyOutcome::Invalid(mut evidence) => {
                for at in &mut evidence.operations {
                    *at = indices[*at];
                }
                violations.push(evidence);
            }
        }
    }

    if !violations.is_empty() {
        ModelVerdict::Invalid(violations)
    } else if is_decided {
        ModelVerdict::Valid
    } else {
        ModelVerdict::Inconclusive(BUDGET_EXHAUSTED.to_owned())
    }
}

/// Groups operation indices by key, in order of invocation.
fn group_by_key<M: Model>(model: &M, history: &[Call<M>]) -> Vec<Vec<usize>> {
    let keys: Vec<u64> = history.iter().map(|call| model.key(&call.op)).collect();
    let mut indices: Vec<usize> = (0..history.len()).collect();
    indices.sort_by_key(|at| (keys[*at], history[*at].start));

    indices
        .chunk_by(|left, right| keys[*left] == keys[*right])
        .map(<[usize]>::to_vec)
        .collect()
}

enum KeyOutcome {
    Valid,
    Invalid(ViolationEvidence),
    BudgetExhausted,
}

/// Checks the operations on one key with the model's specialized checker, or else with the search.
fn check_key<M>(model: &M, calls: &[Call<M>], budget: SearchBudget) -> KeyOutcome
where
    M: Model<Op: Clone + Debug, Ret: Clone + Debug>,
{
    let borrowed: Vec<_> = calls.iter().map(Invocation::as_ref).collect();
    match model.fast_check(&borrowed, budget) {
        Some(ModelVerdict::Valid) => KeyOutcome::Valid,
        Some(ModelVerdict::Invalid(mut evidence)) if !evidence.is_empty() => KeyOutcome::Invalid(evidence.remove(0)),
        _ => match is_linearizable(model, calls, budget) {
            Some(true) => KeyOutcome::Valid,
            Some(false) => KeyOutcome::Invalid(explain(model, calls, budget)),
            None => KeyOutcome::BudgetExhausted,
        },
    }
}

/// Builds the evidence for a violation. The evidence names the first response that cannot be linearized and the earlier
/// responses that contradict it.
fn explain<M>(model: &M, calls: &[Call<M>], budget: SearchBudget) -> ViolationEvidence
where
    M: Model<Op: Clone + Debug, Ret: Clone + Debug>,
{
    let mut known = shortest_invalid_prefix(model, calls, budget);
    let mut newest_first: Vec<usize> = (0..known.len()).filter(|at| known[*at].ret.is_some()).collect();
    newest_first.sort_by_key(|at| Reverse(known[*at].end));
    let Some((&last, earlier)) = newest_first.split_first() else {
        return ViolationEvidence::new("no linearization explains the responses".to_owned(), &[]);
    };

    // An earlier response conflicts with the last one if the prefix is linearizable without it.
    let max_candidates = (MAX_EXPLANATION_WORK / known.len()).max(MAX_CONFLICTING_OPERATIONS);
    let mut named = Vec::new();
    for &at in earlier.iter().take(max_candidates) {
        let response = known[at].ret.take();
        if named.len() < MAX_CONFLICTING_OPERATIONS && is_linearizable(model, &known, budget) == Some(true) {
            named.insert(0, at);
        }
        known[at].ret = response;
    }

    let context = if !named.is_empty() {
        let others: Vec<String> = named.iter().map(|at| describe(&calls[*at])).collect();
        format!("which is inconsistent with {}", others.join(", or with "))
    } else if known.len() == 1 {
        "which is impossible in the initial state".to_owned()
    } else {
        let count = known.len() - 1;
        format!("and no order of the {count} preceding operations explains this response")
    };

    named.push(last);
    ViolationEvidence::new(format!("{}, {context}", describe(&calls[last])), &named)
}

/// Returns the history as known at the first response that leaves it without a linearization, or an empty history if
/// the search finds no such response.
fn shortest_invalid_prefix<M>(model: &M, calls: &[Call<M>], budget: SearchBudget) -> Vec<Call<M>>
where
    M: Model<Op: Clone, Ret: Clone>,
{
    let completed = calls.iter().filter(|call| call.ret.is_some());
    let mut ends: Vec<ScenarioTime> = completed.map(|call| call.end.max(call.start)).collect();
    ends.sort_unstable();

    let first =
        ends.partition_point(|instant| is_linearizable(model, &known_at(calls, *instant), budget) != Some(false));
    ends.get(first).map_or(Vec::new(), |instant| known_at(calls, *instant))
}

/// Returns the operations invoked by `instant`, with the responses received by then.
fn known_at<Op: Clone, Ret: Clone>(calls: &[Invocation<Op, Ret>], instant: ScenarioTime) -> Vec<Invocation<Op, Ret>> {
    let mut known: Vec<_> = calls.iter().take_while(|call| call.start <= instant).cloned().collect();
    for call in &mut known {
        if call.end > instant {
            call.ret = None;
        }
    }
    known
}

/// Describes an operation, for example `client 0's Add(6) returned Some(12) at 0.414 s`.
fn describe<Op: Debug, Ret: Debug>(call: &Invocation<Op, Ret>) -> String {
    let Invocation { client, op, ret, .. } = call;
    let response = ret.as_ref().map_or(String::new(), |ret| format!(" returned {ret:?}"));
    format!("client {client}'s {op:?}{response} at {}", format_seconds(call.end))
}
