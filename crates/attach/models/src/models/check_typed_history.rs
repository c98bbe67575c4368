//! Checks a typed history with the model's specialized checker, falling back to the search.

use super::fallback_search::{BUDGET_EXHAUSTED, is_linearizable};
use schism_checks::format_seconds;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
use schism_trace::time::ScenarioTime;
use std::cmp::Reverse;
use std::fmt::Debug;
use tiny_sort::stable::{sort, sort_by_key};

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
        let calls: Vec<Call<M>> = indices.iter().map(|index| history[*index].clone()).collect();
        let texts = |index: usize| OperationTexts {
            request: format!("{:?}", calls[index].op),
            response: calls[index].ret.as_ref().map(|ret| format!("{ret:?}")),
        };
        match check_key(model, &calls, budget, &texts) {
            KeyOutcome::Valid => {}
            KeyOutcome::BudgetExhausted => is_decided = false,
            KeyOutcome::Invalid(mut evidence) => {
                // Translate the indices within the key to indices into the history.
                for index in &mut evidence.operations {
                    *index = indices[*index];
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
    sort_by_key(&mut indices, |index| (keys[*index], history[*index].start));

    indices
        .chunk_by(|left, right| keys[*left] == keys[*right])
        .map(<[usize]>::to_vec)
        .collect()
}

/// The request and the response of an operation, as an explanation shows them.
pub(crate) struct OperationTexts {
    pub request: String,
    pub response: Option<String>,
}

pub(crate) enum KeyOutcome {
    Valid,
    Invalid(ViolationEvidence),
    BudgetExhausted,
}

/// Checks the operations on one key with the model's specialized checker, or else with the search. `calls` are in order of
/// invocation, and `texts` takes an index into them.
pub(crate) fn check_key<M>(
    model: &M,
    calls: &[Call<M>],
    budget: SearchBudget,
    texts: &dyn Fn(usize) -> OperationTexts,
) -> KeyOutcome
where
    M: Model<Op: Clone, Ret: Clone>,
{
    let borrowed: Vec<_> = calls.iter().map(Invocation::as_ref).collect();
    match model.fast_check(&borrowed, budget) {
        Some(ModelVerdict::Valid) => KeyOutcome::Valid,
        Some(ModelVerdict::Invalid(mut evidence)) if !evidence.is_empty() => KeyOutcome::Invalid(evidence.remove(0)),
        _ => match is_linearizable(model, calls, budget) {
            Some(true) => KeyOutcome::Valid,
            Some(false) => KeyOutcome::Invalid(explain(model, calls, budget, texts)),
            None => KeyOutcome::BudgetExhausted,
        },
    }
}

/// Builds the evidence for a violation. The evidence names the first response that cannot be linearized and the earlier
/// responses that contradict it.
fn explain<M>(
    model: &M,
    calls: &[Call<M>],
    budget: SearchBudget,
    texts: &dyn Fn(usize) -> OperationTexts,
) -> ViolationEvidence
where
    M: Model<Op: Clone, Ret: Clone>,
{
    let describe = |index: usize| describe_operation(&calls[index], texts(index));
    let mut prefix = shortest_invalid_prefix(model, calls, budget);
    let mut responses: Vec<usize> = (0..prefix.len()).filter(|index| prefix[*index].ret.is_some()).collect();
    sort_by_key(&mut responses, |index| Reverse(prefix[*index].end));
    // The newest response is the one that makes the prefix invalid.
    let Some((&illegal, earlier)) = responses.split_first() else {
        return ViolationEvidence::new("no linearization explains the responses".to_owned(), &[]);
    };

    let conflicting = find_conflicting_responses(model, &mut prefix, earlier, budget);
    let context = if !conflicting.is_empty() {
        let others: Vec<String> = conflicting.iter().copied().map(describe).collect();
        format!("although {}", others.join(" and "))
    } else if prefix.len() == 1 {
        "which is impossible in the initial state".to_owned()
    } else {
        let count = prefix.len() - 1;
        format!("and no order of the {count} preceding operations explains this response")
    };

    let mut operations = conflicting;
    operations.push(illegal);
    ViolationEvidence::new(format!("{}, {context}", describe(illegal)), &operations)
}

/// Returns a few of the responses in `newest_first`, oldest first, without any one of which `prefix` is linearizable.
/// Each is removed from `prefix` in turn, and then restored.
fn find_conflicting_responses<M: Model>(
    model: &M,
    prefix: &mut [Call<M>],
    newest_first: &[usize],
    budget: SearchBudget,
) -> Vec<usize> {
    let max_candidates = (MAX_EXPLANATION_WORK / prefix.len()).max(MAX_CONFLICTING_OPERATIONS);
    let mut conflicting = Vec::new();
    for &index in newest_first.iter().take(max_candidates) {
        let response = prefix[index].ret.take();
        if conflicting.len() < MAX_CONFLICTING_OPERATIONS && is_linearizable(model, prefix, budget) == Some(true) {
            conflicting.insert(0, index);
        }
        prefix[index].ret = response;
    }
    conflicting
}

/// Returns the history as known at the first response that leaves it without a linearization, or an empty history if
/// the search finds no such response.
fn shortest_invalid_prefix<M>(model: &M, calls: &[Call<M>], budget: SearchBudget) -> Vec<Call<M>>
where
    M: Model<Op: Clone, Ret: Clone>,
{
    let completed = calls.iter().filter(|call| call.ret.is_some());
    let mut ends: Vec<ScenarioTime> = completed.map(|call| call.end.max(call.start)).collect();
    sort(&mut ends);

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
fn describe_operation<Op, Ret>(call: &Invocation<Op, Ret>, texts: OperationTexts) -> String {
    let OperationTexts { request, response } = texts;
    let response = response.map_or(String::new(), |response| format!(" returned {response}"));
    format!(
        "client {}'s {request}{response} at {}",
        call.client,
        format_seconds(call.end)
    )
}
