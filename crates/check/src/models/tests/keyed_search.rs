//! Tests of the general search on a model with one object per key.

use crate::linearizability::sequential_model::{SearchVerdict, search_linearizations};
use crate::models::{PerKey, Queue, QueueOp, QueueResponse};
use crate::{Invocation, SearchBudget};
use schism_trace::time::ScenarioTime;

#[test]
fn reordering_queue_fails_and_fifo_queue_passes() {
    const KEY: u64 = 4;
    const PRODUCER: u32 = 0;
    const CONSUMER: u32 = 1;
    const ITEM_A: u64 = 1;
    const ITEM_B: u64 = 2;
    let ns = ScenarioTime::from_nanos;
    let enqueue = |item, time| Invocation::ok(PRODUCER, time, (KEY, QueueOp::Enqueue(item)), QueueResponse::Enqueued);
    let dequeue = |item| {
        Invocation::ok(
            CONSUMER,
            ns(10)..ns(20),
            (KEY, QueueOp::Dequeue),
            QueueResponse::Item(item),
        )
    };
    let search = |history: &[_]| search_linearizations(&PerKey(Queue), history, SearchBudget::default());

    // B overtakes A.
    let mut history = [
        enqueue(ITEM_A, ns(0)..ns(5)),
        enqueue(ITEM_B, ns(6)..ns(9)),
        dequeue(ITEM_B),
    ];
    assert_eq!(search(&history), [(KEY, SearchVerdict::Violation)]);

    // If the enqueues overlap, the second can be linearized first. The verdict lists indices into the history.
    history[0].end = ns(7);
    assert_eq!(search(&history), [(KEY, SearchVerdict::Linearizable(vec![1, 0, 2]))]);

    // An indeterminate enqueue need not have taken effect.
    history[0].ret = None;
    assert!(matches!(search(&history)[..], [(KEY, SearchVerdict::Linearizable(_))]));

    // It did take effect if its item is dequeued.
    assert_eq!(
        search(&[history[0].clone(), dequeue(ITEM_A)]),
        [(KEY, SearchVerdict::Linearizable(vec![0, 1]))]
    );

    let tiny_budget = SearchBudget {
        steps: 1,
        ..SearchBudget::default()
    };
    assert_eq!(
        search_linearizations(&PerKey(Queue), &history, tiny_budget),
        [(KEY, SearchVerdict::Unknown)]
    );
}
