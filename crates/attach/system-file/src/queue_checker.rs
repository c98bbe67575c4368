//! The checker for queues. Writes in the history are enqueues, and reads are dequeues.

use schism_checks::history::{History, Operation, OperationStatus};
use schism_checks::linearizability::verify::{CertificateError, verify_model_violation};
use schism_checks::{Certificate, CheckName, Invocation, Model, ModelVerdict, SearchBudget, Violation};
use schism_models::models::{Queue, QueueOp, QueueResponse};
use schism_run::{ModelCheckResult, ModelChecker};
use schism_service::WorkloadModel;
use schism_trace::kv::{Response, Value};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;

/// Checks a history against the model of `schism check --model queue`, but reports every lost item instead of only the
/// first.
pub(crate) struct QueueChecker;

impl ModelChecker for QueueChecker {
    fn property(&self) -> CheckName {
        CheckName::Linearizability
    }

    fn check(&self, history: &History, budget: SearchBudget) -> Result<ModelCheckResult, CertificateError> {
        let mut violations = lost_items(history);

        let operations: Vec<&Operation> = history
            .operations
            .iter()
            .filter(|operation| operation.status != OperationStatus::Fail)
            .collect();
        let to_call = |operation: &&Operation| {
            let (op, ret) = to_queue_call(operation);
            Invocation::from_operation(operation, op, ret)
        };
        let calls: Vec<_> = operations.iter().map(to_call).collect();
        let borrowed_calls: Vec<_> = calls.iter().map(Invocation::as_ref).collect();

        let linearizable = match Queue.fast_check(&borrowed_calls, budget) {
            Some(ModelVerdict::Valid) => Some(true),
            Some(ModelVerdict::Invalid(evidence)) => {
                for item in evidence {
                    verify_model_violation(&Queue, &calls, &item)?;
                    violations.push(item.into_violation(CheckName::Linearizability, &operations));
                }
                Some(false)
            }
            Some(ModelVerdict::Inconclusive(_)) | None => None,
        };

        Ok(ModelCheckResult {
            linearizable,
            violations,
        })
    }
}

/// Converts an operation to a queue request and its response, if any.
fn to_queue_call(operation: &Operation) -> (QueueOp, Option<QueueResponse>) {
    let request = Queue.map_operation(&operation.op);
    let to_response = |outcome| match (request, outcome) {
        (QueueOp::Enqueue(_), _) => QueueResponse::Enqueued,
        (QueueOp::Dequeue, Response::Value(Some(item))) => QueueResponse::Item(item),
        (QueueOp::Dequeue, _) => QueueResponse::Empty,
    };
    (request, operation.outcome().map(to_response))
}

/// Reports lost items. An item is lost if its enqueue was acknowledged, it was never dequeued, and a later dequeue
/// found the queue empty.
///
/// A dequeue with an unknown outcome may have removed an item, so one missing item is left unreported for each such
/// dequeue.
fn lost_items(history: &History) -> Vec<Violation> {
    let dequeues = summarize_dequeues(history);
    let Some(empty) = dequeues.last_empty else {
        return Vec::new();
    };

    let mut missing = Vec::new();
    for operation in &history.operations {
        let (QueueOp::Enqueue(item), Some(QueueResponse::Enqueued)) = to_queue_call(operation) else {
            continue;
        };
        if operation.end < empty.start && !dequeues.items.contains(&item) {
            missing.push((operation, item));
        }
    }

    missing
        .into_iter()
        .skip(dequeues.unknown_outcomes)
        .map(|(enqueue, item)| lost_item_violation(enqueue, item, empty, dequeues.unknown_outcomes))
        .collect()
}

/// What the dequeues of a history have returned.
#[derive(Default)]
struct Dequeues<'a> {
    items: BTreeSet<Value>,
    unknown_outcomes: usize,
    /// The last dequeue that found the queue empty.
    last_empty: Option<&'a Operation>,
}

fn summarize_dequeues(history: &History) -> Dequeues<'_> {
    let mut dequeues = Dequeues::default();
    for operation in &history.operations {
        if operation.status == OperationStatus::Fail {
            continue;
        }
        match to_queue_call(operation) {
            (QueueOp::Dequeue, Some(QueueResponse::Item(item))) => {
                dequeues.items.insert(item);
            }
            (QueueOp::Dequeue, Some(_)) => dequeues.last_empty = Some(operation),
            (QueueOp::Dequeue, None) => dequeues.unknown_outcomes += 1,
            (QueueOp::Enqueue(_), _) => {}
        }
    }
    dequeues
}

/// Reports that `item` was lost between its `enqueue` and the dequeue that found the queue `empty`. `indeterminate` is
/// the number of dequeues with unknown outcomes.
fn lost_item_violation(enqueue: &Operation, item: Value, empty: &Operation, indeterminate: usize) -> Violation {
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
    use schism_checks::history::Acknowledger;
    use schism_trace::HostId;
    use schism_trace::kv::{Key, Op, RequestId};
    use std::time::Duration;

    /// A call in a sequential history.
    struct Call {
        /// The item to enqueue, or `None` for a dequeue.
        item: Option<Value>,
        /// The response, unless it is unknown.
        outcome: Option<Response>,
    }

    /// Returns the operation for a call that starts after `id` seconds. An enqueue is a put, and a dequeue is a get.
    fn operation(id: u32, Call { item, outcome }: &Call) -> Operation {
        let start = ScenarioTime::from_secs(id.into());
        let key = Key(id);
        let by = Some(Acknowledger {
            node: HostId(1),
            term: 0,
        });

        Operation {
            id,
            client: 0,
            request_id: RequestId {
                session: 1,
                sequence: 1,
            },
            op: item.map_or(Op::Get { key }, |value| Op::Put { key, value }),
            planned: start,
            start,
            end: start + Duration::from_micros(1),
            status: outcome.map_or(OperationStatus::Info, |outcome| OperationStatus::Ok { outcome, by }),
            attempts: 1,
        }
    }

    fn check(calls: &[Call]) -> ModelCheckResult {
        let operations = (0..).zip(calls).map(|(id, call)| operation(id, call)).collect();
        QueueChecker
            .check(&History { operations }, SearchBudget::default())
            .unwrap()
    }

    const EMPTY: Call = Call {
        item: None,
        outcome: Some(Response::Value(None)),
    };
    const UNKNOWN_DEQUEUE: Call = Call {
        item: None,
        outcome: None,
    };

    fn enqueued(item: Value) -> Call {
        Call {
            item: Some(item),
            outcome: Some(Response::Done),
        }
    }

    fn unknown_enqueue(item: Value) -> Call {
        Call {
            item: Some(item),
            outcome: None,
        }
    }

    fn dequeued(item: Value) -> Call {
        Call {
            item: None,
            outcome: Some(Response::Value(Some(item))),
        }
    }

    #[test]
    fn every_item_that_is_never_dequeued_is_lost() {
        assert_eq!(
            check(&[enqueued(7), enqueued(8), dequeued(7), dequeued(8), EMPTY]).linearizable,
            Some(true)
        );

        let mut lost = check(&[enqueued(7), enqueued(8), enqueued(9), dequeued(8), EMPTY]).violations;
        lost.retain(|violation| violation.check == CheckName::LostWrite);
        let messages: Vec<String> = lost.iter().map(|lost| lost.certificate.to_string()).collect();
        assert_eq!(messages.len(), 2);
        assert_eq!(
            messages[0],
            "client 0's item 7, acknowledged by n1 at 0.000 s, was lost: client 0 found the queue empty at n1 at \
             4.000 s although the item was never dequeued"
        );
    }

    #[test]
    fn indeterminate_dequeue_may_account_for_one_item() {
        assert_eq!(check(&[enqueued(7), UNKNOWN_DEQUEUE, EMPTY]).linearizable, Some(true));

        let violations = check(&[enqueued(7), enqueued(8), UNKNOWN_DEQUEUE, EMPTY]).violations;
        let checks: Vec<_> = violations.iter().map(|found| found.check).collect();
        assert_eq!(checks, [CheckName::LostWrite, CheckName::Linearizability]);

        assert!(
            check(&[enqueued(7), unknown_enqueue(8), dequeued(7), EMPTY])
                .violations
                .is_empty(),
            "item 8 was not acknowledged"
        );
    }

    #[test]
    fn duplicated_or_reordered_items_are_reported() {
        let twice = check(&[enqueued(7), dequeued(7), dequeued(7)]);
        let certificate = &twice.violations[0].certificate;
        assert_eq!(twice.linearizable, Some(false));
        assert!(certificate.to_string().contains("was dequeued twice"));
        assert_eq!(certificate.operations.len(), 3);

        assert_eq!(
            check(&[enqueued(7), enqueued(8), dequeued(8), dequeued(7)]).violations[0].check,
            CheckName::Linearizability
        );
    }
}
