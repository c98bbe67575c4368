//! Tests of the general search on a model with one object per key.

use crate::models::{PerKey, Queue, QueueOp, QueueResponse};
use schism_checks::linearizability::sequential_model::{SearchVerdict, search_linearizations};
use schism_checks::{Invocation, SearchBudget};
use schism_trace::time::ScenarioTime;
use std::ops::Range;

const KEY: u64 = 4;
const PRODUCER: u32 = 0;
const CONSUMER: u32 = 1;
const ITEM_A: u64 = 1;
const ITEM_B: u64 = 2;

type KeyedCall = Invocation<(u64, QueueOp), QueueResponse>;

fn interval(time_ns: Range<u64>) -> Range<ScenarioTime> {
    ScenarioTime::from_nanos(time_ns.start)..ScenarioTime::from_nanos(time_ns.end)
}

fn enqueue(item: u64, time_ns: Range<u64>) -> KeyedCall {
    Invocation::ok(
        PRODUCER,
        interval(time_ns),
        (KEY, QueueOp::Enqueue(item)),
        QueueResponse::Enqueued,
    )
}

fn indeterminate_enqueue(item: u64, time_ns: Range<u64>) -> KeyedCall {
    Invocation {
        ret: None,
        ..enqueue(item, time_ns)
    }
}

fn dequeue(item: u64, time_ns: Range<u64>) -> KeyedCall {
    Invocation::ok(
        CONSUMER,
        interval(time_ns),
        (KEY, QueueOp::Dequeue),
        QueueResponse::Item(item),
    )
}

fn search(history: &[KeyedCall]) -> Vec<(u64, SearchVerdict)> {
    search_linearizations(&PerKey(Queue), history, SearchBudget::default())
}

#[test]
fn item_may_overtake_another_only_if_their_enqueues_overlap() {
    let sequential = [enqueue(ITEM_A, 0..5), enqueue(ITEM_B, 6..9), dequeue(ITEM_B, 10..20)];
    assert_eq!(search(&sequential), [(KEY, SearchVerdict::Violation)]);

    // The verdict lists indices into the history.
    let overlapping = [enqueue(ITEM_A, 0..7), enqueue(ITEM_B, 6..9), dequeue(ITEM_B, 10..20)];
    assert_eq!(
        search(&overlapping),
        [(KEY, SearchVerdict::Linearizable(vec![1, 0, 2]))]
    );
}

#[test]
fn indeterminate_enqueue_may_or_may_not_take_effect() {
    let unobserved = [
        indeterminate_enqueue(ITEM_A, 0..7),
        enqueue(ITEM_B, 6..9),
        dequeue(ITEM_B, 10..20),
    ];
    assert!(matches!(
        search(&unobserved)[..],
        [(KEY, SearchVerdict::Linearizable(_))]
    ));

    let observed = [indeterminate_enqueue(ITEM_A, 0..7), dequeue(ITEM_A, 10..20)];
    assert_eq!(search(&observed), [(KEY, SearchVerdict::Linearizable(vec![0, 1]))]);
}

#[test]
fn verdict_is_unknown_if_the_budget_runs_out() {
    let history = [
        indeterminate_enqueue(ITEM_A, 0..7),
        enqueue(ITEM_B, 6..9),
        dequeue(ITEM_B, 10..20),
    ];
    let tiny_budget = SearchBudget {
        steps: 1,
        ..SearchBudget::default()
    };
    assert_eq!(
        search_linearizations(&PerKey(Queue), &history, tiny_budget),
        [(KEY, SearchVerdict::Unknown)]
    );
}
