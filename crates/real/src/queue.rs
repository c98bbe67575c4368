//! The verdict on a queue: what writes puts an item in, and what reads takes one out.

use schism::check::{Budget, Certificate, CheckName, Finding, Invocation, Model, Violation};
use schism::harness::Object;
use schism::harness::models::{Queue, QueueAnswer, QueueOp};
use schism::history::{History, Operation, Status};
use schism::kv::{Response, Value};
use schism::run::{Judge, Judged};
use std::collections::BTreeSet;

/// Judges by the model of `schism check --model queue`, and names every item that is lost, where that finds the first.
pub(crate) struct QueueJudge;

impl Judge for QueueJudge {
    fn judge(&self, history: &History, budget: Budget) -> Judged {
        let violations = lost(history);
        if !violations.is_empty() {
            return Judged { linearizable: Some(false), violations };
        }
        let told: Vec<&Operation> = history.operations.iter().filter(|one| one.status != Status::Fail).collect();
        let dialogues: Vec<_> = told.iter().map(|one| dialogue(one)).collect();
        let calls =
            told.iter().zip(&dialogues).map(|(one, (op, ret))| Invocation::from_operation(one, op, ret.as_ref()));
        match Queue.fast_check(&calls.collect::<Vec<_>>(), budget) {
            Some(Finding::Holds) => Judged { linearizable: Some(true), violations },
            Some(Finding::Broken(evidence)) => {
                let violations =
                    evidence.into_iter().map(|found| found.into_violation(CheckName::Linearizability, &told)).collect();
                Judged { linearizable: Some(false), violations }
            }
            Some(Finding::Undecided(_)) | None => Judged { linearizable: None, violations },
        }
    }
}

/// What an operation asked of the queue, and what it was answered.
fn dialogue(operation: &Operation) -> (QueueOp, Option<QueueAnswer>) {
    let asked = Queue.operation(&operation.op);
    let answer = |outcome| match (asked, outcome) {
        (QueueOp::Enqueue(_), _) => QueueAnswer::Enqueued,
        (QueueOp::Dequeue, Response::Value(Some(item))) => QueueAnswer::Item(item),
        (QueueOp::Dequeue, _) => QueueAnswer::Empty,
    };
    (asked, operation.outcome().map(answer))
}

/// The items that were acknowledged and never came out, although somebody found the queue empty later. Each dequeue without an answer
/// may have taken one of them.
fn lost(history: &History) -> Vec<Violation> {
    let mut came_out: BTreeSet<Value> = BTreeSet::new();
    let (mut unanswered, mut empty) = (0, None::<&Operation>);
    for operation in history.operations.iter().filter(|operation| operation.status != Status::Fail) {
        match dialogue(operation) {
            (QueueOp::Dequeue, Some(QueueAnswer::Item(item))) => drop(came_out.insert(item)),
            (QueueOp::Dequeue, Some(_)) => empty = Some(operation),
            (QueueOp::Dequeue, None) => unanswered += 1,
            (QueueOp::Enqueue(_), _) => {}
        }
    }
    let Some(empty) = empty else { return Vec::new() };
    let missing = history.operations.iter().filter_map(|operation| match dialogue(operation) {
        (QueueOp::Enqueue(item), Some(_)) if operation.end_ns < empty.start_ns && !came_out.contains(&item) => {
            Some((operation, item))
        }
        _ => None,
    });
    missing.skip(unanswered).map(|(enqueue, item)| loss(enqueue, item, empty, unanswered)).collect()
}

fn loss(enqueue: &Operation, item: Value, empty: &Operation, unanswered: usize) -> Violation {
    let by = |operation: &Operation, word: &str| {
        operation.acknowledger().map_or(String::new(), |by| format!(" {word} {}", by.node))
    };
    let seconds = |t_ns: u64| format!("{:.3} s", t_ns as f64 / 1e9);
    let others = match unanswered {
        0 => String::new(),
        _ => format!("; so are {unanswered} more, which {unanswered} dequeues without an answer may have taken"),
    };
    let sentence = format!(
        "client {}'s item {item}, acknowledged{} at {}, is gone: client {} found the queue empty{} at {} although nobody had \
         taken it out{others}",
        enqueue.client,
        by(enqueue, "by"),
        seconds(enqueue.end_ns),
        empty.client,
        by(empty, "at"),
        seconds(empty.start_ns),
    );
    let nodes = [enqueue, empty].iter().filter_map(|operation| operation.acknowledger()).map(|by| by.node).collect();
    let (operations, at_ns) = (vec![enqueue.id, empty.id], Some(empty.end_ns));
    let certificate = Certificate { sentence, operations, nodes, at_ns, ..Certificate::default() };
    Violation { check: CheckName::LostWrite, certificate }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::history::Acknowledger;
    use schism::kv::{Key, Op, Tag};
    use schism::trace::HostId;

    /// Operations one after another: an item that is put in, or what a dequeue was answered. `None`: there was no answer.
    fn judge(operations: &[(Option<Value>, Option<Response>)]) -> Judged {
        let operation = |(id, (item, outcome)): (u32, &(Option<Value>, Option<Response>))| {
            let (start_ns, key) = (u64::from(id) * 1_000_000_000, Key(id));
            let by = Some(Acknowledger { node: HostId(1), term: 0 });
            Operation {
                id,
                client: 0,
                tag: Tag { session: 1, sequence: 1 },
                op: item.map_or(Op::Get { key }, |value| Op::Put { key, value }),
                planned_ns: start_ns,
                start_ns,
                end_ns: start_ns + 1000,
                status: outcome.map_or(Status::Info, |outcome| Status::Ok { outcome, by }),
                attempts: 1,
            }
        };
        let operations = (0..).zip(operations).map(operation).collect();
        QueueJudge.judge(&History { operations }, Budget::default())
    }

    const EMPTY: (Option<Value>, Option<Response>) = (None, Some(Response::Value(None)));

    fn put(item: Value) -> (Option<Value>, Option<Response>) {
        (Some(item), Some(Response::Done))
    }

    fn got(item: Value) -> (Option<Value>, Option<Response>) {
        (None, Some(Response::Value(Some(item))))
    }

    #[test]
    fn every_item_that_never_comes_out_is_lost() {
        assert_eq!(judge(&[put(7), put(8), got(7), got(8), EMPTY]).linearizable, Some(true));
        let lost = judge(&[put(7), put(8), put(9), got(8), EMPTY]).violations;
        let told: Vec<&str> = lost.iter().map(|lost| lost.certificate.sentence.as_str()).collect();
        assert_eq!(told.len(), 2);
        assert_eq!(
            told[0],
            "client 0's item 7, acknowledged by n1 at 0.000 s, is gone: client 0 found the queue empty at n1 at 4.000 s \
             although nobody had taken it out"
        );
    }

    #[test]
    fn a_dequeue_without_an_answer_may_have_taken_one() {
        assert_eq!(judge(&[put(7), (None, None), EMPTY]).linearizable, Some(true));
        assert_eq!(judge(&[put(7), put(8), (None, None), EMPTY]).violations.len(), 1);
        assert!(judge(&[put(7), (Some(8), None), got(7), EMPTY]).violations.is_empty(), "nobody acknowledged 8");
    }

    #[test]
    fn an_item_that_comes_out_twice_or_too_late_is_told() {
        let twice = judge(&[put(7), got(7), got(7)]);
        assert!(twice.violations[0].certificate.sentence.contains("came out twice"));
        assert_eq!((twice.linearizable, twice.violations[0].certificate.operations.len()), (Some(false), 3));
        assert_eq!(judge(&[put(7), put(8), got(8), got(7)]).violations[0].check, CheckName::Linearizability);
    }
}
