//! Checks a typed history with the model's specialized checker, falling back to the search.

use super::fallback_search::{BUDGET_EXHAUSTED, is_linearizable};
use crate::format_seconds;
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Invocation, Model, ModelVerdict, ViolationEvidence};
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
    let (mut violations, mut is_decided) = (Vec::new(), true);
    for indices in group_by_key(
        history
            .iter()
            .map(|call| (model.key(&call.op), call.start_ns))
            .collect(),
    ) {
        let calls: Vec<Call<M>> = indices.iter().map(|at| history[*at].clone()).collect();
        let evidence = match model.fast_check(&calls.iter().map(Invocation::as_ref).collect::<Vec<_>>(), budget) {
            Some(ModelVerdict::Valid) => None,
            Some(ModelVerdict::Invalid(evidence)) if !evidence.is_empty() => evidence.into_iter().next(),
            _ => {
                let result = is_linearizable(model, &calls, budget);
                is_decided &= result.is_some();
                (result == Some(false)).then(|| explain(model, &calls, budget))
            }
        };
        if let Some(mut evidence) = evidence {
            evidence.operations.iter_mut().for_each(|at| *at = indices[*at]);
            violations.push(evidence);
        }
    }
    match (violations.is_empty(), is_decided) {
        (false, _) => ModelVerdict::Invalid(violations),
        (true, true) => ModelVerdict::Valid,
        (true, false) => ModelVerdict::Inconclusive(BUDGET_EXHAUSTED.to_owned()),
    }
}

/// Groups operation indices by key, in order of invocation. `operations` holds each operation's key and start time.
fn group_by_key(operations: Vec<(u64, u64)>) -> Vec<Vec<usize>> {
    let mut indices: Vec<usize> = (0..operations.len()).collect();
    indices.sort_by_key(|at| operations[*at]);
    indices
        .chunk_by(|left, right| operations[*left].0 == operations[*right].0)
        .map(<[usize]>::to_vec)
        .collect()
}

/// Builds the evidence for a violation. The evidence names the first response that cannot be linearized and the earlier
/// responses that contradict it.
fn explain<M>(model: &M, calls: &[Call<M>], budget: SearchBudget) -> ViolationEvidence
where
    M: Model<Op: Clone + Debug, Ret: Clone + Debug>,
{
    // The history as known at `at_ns`: the operations invoked so far, with the responses received so far.
    let until = |at_ns: u64| -> Vec<Call<M>> {
        let invoked = calls.iter().take_while(|call| call.start_ns <= at_ns);
        invoked
            .map(|call| call.with_call(call.op.clone(), call.ret.clone().filter(|_| call.end_ns <= at_ns)))
            .collect()
    };
    let completed = calls.iter().filter(|call| call.ret.is_some());
    let mut ends: Vec<u64> = completed.map(|call| call.end_ns.max(call.start_ns)).collect();
    ends.sort_unstable();
    let first = ends.partition_point(|at_ns| is_linearizable(model, &until(*at_ns), budget) != Some(false));
    let mut known = ends.get(first).map_or(Vec::new(), |at_ns| until(*at_ns));
    let mut before: Vec<usize> = (0..known.len()).filter(|at| known[*at].ret.is_some()).collect();
    before.sort_by_key(|at| Reverse(known[*at].end_ns));
    let Some((&last, before)) = before.split_first() else {
        return ViolationEvidence::new("no linearization explains the responses".to_owned(), &[]);
    };
    let mut named = Vec::new();
    for &at in before
        .iter()
        .take((MAX_EXPLANATION_WORK / known.len()).max(MAX_CONFLICTING_OPERATIONS))
    {
        let response = known[at].ret.take();
        if named.len() < MAX_CONFLICTING_OPERATIONS && is_linearizable(model, &known, budget) == Some(true) {
            named.insert(0, at);
        }
        known[at].ret = response;
    }
    // For example, `client 0's Add(6) returned Some(12) at 0.414 s`.
    let describe = |at: &usize| {
        let Invocation {
            client,
            op,
            ret,
            end_ns,
            ..
        } = &calls[*at];
        let response = ret.as_ref().map_or(String::new(), |ret| format!(" returned {ret:?}"));
        format!("client {client}'s {op:?}{response} at {}", format_seconds(*end_ns))
    };
    let context = match (
        named.iter().map(describe).collect::<Vec<_>>().join(", or with "),
        known.len(),
    ) {
        (others, _) if !named.is_empty() => format!("which is inconsistent with {others}"),
        (_, 1) => "which is impossible in the initial state".to_owned(),
        (_, count) => format!(
            "and no order of the {} preceding operations explains this response",
            count - 1
        ),
    };
    named.push(last);
    ViolationEvidence::new(format!("{}, {context}", describe(&last)), &named)
}
