//! Tests of the general search on a model with one object per key.

use crate::linearizability::sequential_model::{SearchVerdict, search_linearizations};
use crate::models::{PerKey, Queue, QueueOp, QueueResponse};
use crate::{Invocation, SearchBudget};
use schism_trace::time::ScenarioTime;

#[test]
fn reordering_queue_fails_and_fifo_queue_passes() {
    let ns = ScenarioTime::from_nanos;
    let enqueue = |item, time| Invocation::ok(0, time, (4, QueueOp::Enqueue(item)), QueueResponse::Enqueued);
    let dequeue = |item| Invocation::ok(1, ns(10)..ns(20), (4, QueueOp::Dequeue), QueueResponse::Item(item));
    let search = |history: &[_]| search_linearizations(&PerKey(Queue), history, SearchBudget::default());

    let mut history = [enqueue(1, ns(0)..ns(5)), enqueue(2, ns(6)..ns(9)), dequeue(2)];
    assert_eq!(search(&history), [(4, SearchVerdict::Violation)]);

    // If the enqueues overlap, the second can be linearized first.
    history[0].end = ns(7);
    assert_eq!(search(&history), [(4, SearchVerdict::Linearizable(vec![1, 0, 2]))]);

    // An indeterminate enqueue need not have taken effect.
    history[0].ret = None;
    assert!(matches!(search(&history)[..], [(4, SearchVerdict::Linearizable(_))]));

    // It did take effect if its item is dequeued.
    assert_eq!(
        search(&[history[0].clone(), dequeue(1)]),
        [(4, SearchVerdict::Linearizable(vec![0, 1]))]
    );

    let tiny_budget = SearchBudget {
        steps: 1,
        ..SearchBudget::default()
    };
    assert_eq!(
        search_linearizations(&PerKey(Queue), &history, tiny_budget),
        [(4, SearchVerdict::Unknown)]
    );
}
