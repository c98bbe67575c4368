//! The search for an order, where no fast algorithm applies; and the operation that breaks a history.

use super::timeline::Timeline;
use crate::history::columns::NEVER_NS;
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Invocation, Model, ModelAnswer, check_model};
use crate::sort::ColdSort;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The reason why a search is undecided.
pub(super) const BUDGET_SPENT: &str = "the budget of the search ended first (raise --check-steps or --check-memory)";

/// How many operations before the one that breaks the history are shown with it.
const SHOWN: usize = 8;

/// An operation of the search, and the place of the one in the history that it belongs to.
pub(super) struct Call<Op, Ret> {
    pub at: usize,
    pub op: Op,
    /// `None` if nobody knows whether it happened.
    pub ret: Option<Ret>,
}

/// Whether the operations of one key have an order; `None` if the budget ended first.
pub(super) fn search<M: Model>(model: &M, history: &[Invocation<M::Op, M::Ret>], budget: Budget) -> Option<bool> {
    match check_model(model, history, budget).first() {
        None | Some((_, ModelAnswer::Linearizable(_))) => Some(true),
        Some((_, ModelAnswer::Violation)) => Some(false),
        Some((_, ModelAnswer::Unknown)) => None,
    }
}

/// Whether there is an order for what was known at an instant, when later answers had not been given and later operations not been
/// called; `None` if the budget ended first.
fn until<M>(
    model: &M,
    timeline: &Timeline,
    calls: &[Call<M::Op, M::Ret>],
    instant_ns: u64,
    budget: Budget,
) -> Option<bool>
where
    M: Model<Op: Clone, Ret: Clone>,
{
    let of = |call: &Call<M::Op, M::Ret>| {
        let operation = &timeline.spans[call.at];
        let ret = call.ret.clone().filter(|_| operation.end_ns <= instant_ns);
        Invocation {
            client: operation.client,
            op: call.op.clone(),
            ret,
            start_ns: operation.start_ns,
            end_ns: operation.end_ns,
        }
    };
    let begun = calls.iter().filter(|call| timeline.spans[call.at].start_ns <= instant_ns);
    search(model, &begun.map(of).collect::<Vec<_>>(), budget)
}

/// Judges by search. A violation is shown by the first answer that leaves no order.
pub(super) fn judge<M>(model: &M, timeline: &Timeline, calls: &[Call<M::Op, M::Ret>], budget: Budget) -> Finding
where
    M: Model<Op: Clone, Ret: Clone>,
{
    match until(model, timeline, calls, u64::MAX, budget) {
        Some(true) => return Finding::Holds,
        Some(false) => {}
        None => return Finding::Undecided(BUDGET_SPENT.to_owned()),
    }
    let concerned = calls.iter().map(|call| call.at).collect();
    let has_order = |instant_ns| until(model, timeline, calls, instant_ns, budget) != Some(false);
    let (breaks, operations) = first_wrong(timeline, concerned, has_order);
    let sentence = format!(
        "{} got an answer that no order of the operations explains; all that was answered before it has one (every order was tried)",
        timeline.who(breaks)
    );
    Finding::Broken(vec![Evidence::new(sentence, &operations)])
}

/// The first answer that leaves no order, and with it what happened shortly before. `concerned` are the operations that matter,
/// and `has_order` tells whether there is one for what was known at an instant.
pub(super) fn first_wrong(
    timeline: &Timeline,
    mut concerned: Vec<usize>,
    has_order: impl Fn(u64) -> bool,
) -> (usize, Vec<usize>) {
    concerned.sort_unstable();
    concerned.dedup();
    let end_ns = |at: usize| timeline.spans[at].end_ns;
    let is_answered = |at: &usize| timeline.is_ok(*at);
    let mut answers: Vec<usize> = concerned.iter().copied().filter(is_answered).collect();
    answers.cold_sort_by_key(|at| end_ns(*at));
    let breaks = answers.partition_point(|at| has_order(end_ns(*at))).min(answers.len() - 1);
    let breaks = answers[breaks];
    let mut near: Vec<usize> =
        concerned.into_iter().filter(|at| timeline.spans[*at].start_ns <= end_ns(breaks)).collect();
    // Those of unknown outcome last for ever, and count by their beginning.
    let last_ns = |at: usize| if end_ns(at) == NEVER_NS { timeline.spans[at].start_ns } else { end_ns(at) };
    near.cold_sort_by_key(|at| Reverse((*at == breaks, last_ns(*at))));
    let operations: BTreeSet<usize> = near.into_iter().take(1 + SHOWN).collect();
    (breaks, operations.into_iter().collect())
}
