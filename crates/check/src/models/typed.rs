//! Checks a typed history: by the model's fast checker where it has one, and by search otherwise.

use super::order::{BUDGET_SPENT, search};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Invocation, Model};
use crate::seconds;
use crate::sort::ColdSort;
use std::cmp::Reverse;
use std::fmt::Debug;

/// The most earlier operations that are named beside the response that no order explains.
const MAX_NAMED: usize = 2;
/// Bounds the work of finding them: the number of candidates tried, times the length of the history.
const MAX_TRIED: usize = 20_000;

type Call<M> = Invocation<<M as Model>::Op, <M as Model>::Ret>;

/// Checks whether `history` is linearizable with respect to `model` (Herlihy and Wing, TOPLAS 12(3), 1990).
///
/// The operations may come in any order. Each key ([`Model::key`]) is checked alone, with its own `budget`, and
/// [`Finding::Broken`] has one piece of evidence for each key that is not linearizable. The result is [`Finding::Undecided`] if
/// no violation was found and the budget ran out on some key.
pub fn check<M>(model: &M, history: &[Invocation<M::Op, M::Ret>], budget: Budget) -> Finding
where
    M: Model<Op: Clone + Debug, Ret: Clone + Debug>,
{
    let (mut violations, mut is_decided) = (Vec::new(), true);
    for indices in by_key(history.iter().map(|call| (model.key(&call.op), call.start_ns)).collect()) {
        let calls: Vec<Call<M>> = indices.iter().map(|at| history[*at].clone()).collect();
        let evidence = match model.fast_check(&calls.iter().map(Invocation::as_ref).collect::<Vec<_>>(), budget) {
            Some(Finding::Holds) => None,
            Some(Finding::Broken(evidence)) if !evidence.is_empty() => evidence.into_iter().next(),
            _ => {
                let answer = search(model, &calls, budget);
                is_decided &= answer.is_some();
                (answer == Some(false)).then(|| explain(model, &calls, budget))
            }
        };
        if let Some(mut evidence) = evidence {
            evidence.operations.iter_mut().for_each(|at| *at = indices[*at]);
            violations.push(evidence);
        }
    }
    match (violations.is_empty(), is_decided) {
        (false, _) => Finding::Broken(violations),
        (true, true) => Finding::Holds,
        (true, false) => Finding::Undecided(BUDGET_SPENT.to_owned()),
    }
}

/// The indices of each key's operations, in order of invocation, given the key and the start of each operation.
fn by_key(operations: Vec<(u64, u64)>) -> Vec<Vec<usize>> {
    let mut indices: Vec<usize> = (0..operations.len()).collect();
    indices.cold_sort_by_key(|at| operations[*at]);
    indices.chunk_by(|one, other| operations[*one].0 == operations[*other].0).map(<[usize]>::to_vec).collect()
}

/// Explains a violation by the first response that leaves no order, and the earlier responses that it contradicts.
fn explain<M>(model: &M, calls: &[Call<M>], budget: Budget) -> Evidence
where
    M: Model<Op: Clone + Debug, Ret: Clone + Debug>,
{
    // What was known at an instant: an operation that had begun had either its response by then, or none.
    let until = |at_ns: u64| -> Vec<Call<M>> {
        let begun = calls.iter().take_while(|call| call.start_ns <= at_ns);
        begun.map(|call| call.with(call.op.clone(), call.ret.clone().filter(|_| call.end_ns <= at_ns))).collect()
    };
    let answered = calls.iter().filter(|call| call.ret.is_some());
    let mut ends: Vec<u64> = answered.map(|call| call.end_ns.max(call.start_ns)).collect();
    ends.sort_unstable();
    let first = ends.partition_point(|at_ns| search(model, &until(*at_ns), budget) != Some(false));
    let mut known = ends.get(first).map_or(Vec::new(), |at_ns| until(*at_ns));
    let mut before: Vec<usize> = (0..known.len()).filter(|at| known[*at].ret.is_some()).collect();
    before.cold_sort_by_key(|at| Reverse(known[*at].end_ns));
    let Some((&last, before)) = before.split_first() else {
        return Evidence::new("no order explains the answers".to_owned(), &[]);
    };
    let mut named = Vec::new();
    for &at in before.iter().take((MAX_TRIED / known.len()).max(MAX_NAMED)) {
        let answer = known[at].ret.take();
        if named.len() < MAX_NAMED && search(model, &known, budget) == Some(true) {
            named.insert(0, at);
        }
        known[at].ret = answer;
    }
    // `client 0's Add(6) answered Some(12) at 0.414 s`
    let describe = |at: &usize| {
        let Invocation { client, op, ret, end_ns, .. } = &calls[*at];
        let answer = ret.as_ref().map_or(String::new(), |ret| format!(" answered {ret:?}"));
        format!("client {client}'s {op:?}{answer} at {}", seconds(*end_ns))
    };
    let context = match (named.iter().map(describe).collect::<Vec<_>>().join(", or beside "), known.len()) {
        (others, _) if !named.is_empty() => format!("which no order explains beside {others}"),
        (_, 1) => "though nothing came before".to_owned(),
        (_, count) => format!("and no order of the {} operations before it explains that", count - 1),
    };
    named.push(last);
    Evidence::new(format!("{}, {context}", describe(&last)), &named)
}
