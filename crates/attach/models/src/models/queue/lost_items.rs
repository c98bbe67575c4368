//! Finds the items that a queue has lost.

use super::{QueueOp, QueueResponse};
use schism_checks::history::Operation;
use schism_checks::{Certificate, CheckName, Invocation, Violation};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;

/// Reports lost items. An item is lost if its enqueue was acknowledged, it was never dequeued, and a later dequeue
/// found the queue empty. `operations` has the entry in the history for each of `calls`.
///
/// A dequeue with an unknown outcome may have removed an item, so one missing item is left unreported for each such
/// dequeue.
pub(crate) fn find(calls: &[Invocation<&QueueOp, &QueueResponse>], operations: &[&Operation]) -> Vec<Violation> {
    let mut enqueues = Vec::new();
    let mut dequeued_items = BTreeSet::new();
    let mut unknown_dequeues = 0;
    let mut last_empty = None;
    for (call, operation) in calls.iter().zip(operations) {
        match (call.op, call.ret) {
            (QueueOp::Enqueue(item), Some(_)) => enqueues.push((*operation, *item)),
            (QueueOp::Enqueue(_), None) => {}
            (QueueOp::Dequeue, Some(QueueResponse::Item(item))) => {
                dequeued_items.insert(*item);
            }
            (QueueOp::Dequeue, Some(_)) => last_empty = Some(*operation),
            (QueueOp::Dequeue, None) => unknown_dequeues += 1,
        }
    }
    let Some(empty) = last_empty else {
        return Vec::new();
    };

    let is_missing = |(enqueue, item): &(&Operation, u64)| enqueue.end < empty.start && !dequeued_items.contains(item);
    let lost = enqueues.into_iter().filter(is_missing).skip(unknown_dequeues);
    lost.map(|(enqueue, item)| lost_item_violation(enqueue, item, empty, unknown_dequeues))
        .collect()
}

/// Reports that `item` was lost between its `enqueue` and the dequeue that found the queue `empty`. `indeterminate` is
/// the number of dequeues with unknown outcomes.
fn lost_item_violation(enqueue: &Operation, item: u64, empty: &Operation, indeterminate: usize) -> Violation {
    let node_phrase = |operation: &Operation, preposition: &str| match operation.acknowledger() {
        Some(acknowledger) => format!(" {preposition} {}", acknowledger.node),
        None => String::new(),
    };
    let seconds = |time: ScenarioTime| format!("{:.3} s", time.as_secs_f64());

    let others = match indeterminate {
        0 => String::new(),
        _ => format!(
            "; another {indeterminate} missing items are not counted as lost, because {indeterminate} dequeues \
             with unknown outcomes may have removed them"
        ),
    };
    let message = format!(
        "client {}'s item {item}, acknowledged{} at {}, was lost: client {} found the queue empty{} at {} \
         although the item was never dequeued{others}",
        enqueue.client,
        node_phrase(enqueue, "by"),
        seconds(enqueue.end),
        empty.client,
        node_phrase(empty, "at"),
        seconds(empty.end),
    );

    let nodes = [enqueue, empty]
        .iter()
        .filter_map(|operation| operation.acknowledger())
        .map(|by| by.node)
        .collect();
    let certificate = Certificate {
        finding: message.into(),
        operations: vec![enqueue.id, empty.id],
        nodes,
        at: Some(empty.end),
        ..Certificate::default()
    };
    Violation {
        check: CheckName::LostWrite,
        certificate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::history::OperationStatus;
    use schism_trace::kv::{Key, Op};

    type Call = (QueueOp, Option<QueueResponse>);

    const EMPTY: Call = (QueueOp::Dequeue, Some(QueueResponse::Empty));
    const UNKNOWN_DEQUEUE: Call = (QueueOp::Dequeue, None);

    fn enqueued(item: u64) -> Call {
        (QueueOp::Enqueue(item), Some(QueueResponse::Enqueued))
    }

    fn dequeued(item: u64) -> Call {
        (QueueOp::Dequeue, Some(QueueResponse::Item(item)))
    }

    /// Describes the lost items among `calls`, which take place one second apart.
    fn describe_lost(calls: &[Call]) -> Vec<String> {
        let mut operations = Vec::new();
        let mut invocations = Vec::new();
        for (id, (op, ret)) in (0..).zip(calls) {
            let time = ScenarioTime::from_secs(id.into());
            let operation = Operation::new(id, Op::Get { key: Key(0) }, time..time, OperationStatus::Info);
            invocations.push(Invocation::from_operation(&operation, op, ret.as_ref()));
            operations.push(operation);
        }

        let violations = find(&invocations, &operations.iter().collect::<Vec<_>>());
        violations.iter().map(|lost| lost.certificate.to_string()).collect()
    }

    #[test]
    fn every_item_that_is_never_dequeued_is_lost() {
        assert!(describe_lost(&[enqueued(7), enqueued(8), dequeued(7), dequeued(8), EMPTY]).is_empty());

        let messages = describe_lost(&[enqueued(7), enqueued(8), enqueued(9), dequeued(8), EMPTY]);
        assert_eq!(messages.len(), 2);
        assert_eq!(
            messages[0],
            "client 0's item 7, acknowledged at 0.000 s, was lost: client 4 found the queue empty at 4.000 s although \
             the item was never dequeued"
        );
    }

    #[test]
    fn indeterminate_operation_may_account_for_one_item() {
        assert!(describe_lost(&[enqueued(7), UNKNOWN_DEQUEUE, EMPTY]).is_empty());
        assert_eq!(
            describe_lost(&[enqueued(7), enqueued(8), UNKNOWN_DEQUEUE, EMPTY]).len(),
            1
        );

        let unknown_enqueue = (QueueOp::Enqueue(8), None);
        assert!(describe_lost(&[enqueued(7), unknown_enqueue, dequeued(7), EMPTY]).is_empty());
    }
}
