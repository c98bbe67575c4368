//! Tests the explanation of a violation by updates that took effect twice.

use super::*;
use schism_checks::repeated_update::RepeatedUpdates;
use schism_checks::{CheckName, Violation};
use schism_trace::{Event, EventKind};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

const N1: HostId = HostId(1);
const N2: HostId = HostId(2);

/// Returns the first violation of `operations` with its explanation, if repeated updates explain them.
fn explain(subject: &Subject, operations: &[Operation], trace: &Trace, retried: &[u32]) -> Option<Violation> {
    let mut history = History {
        operations: operations.to_vec(),
    };
    history.sort();
    let input = HistoryInput {
        history: &history,
        final_reads: &BTreeMap::new(),
        trace,
        names: OperationNames::PutGet,
        budget: SearchBudget::default(),
        needs_verification: false,
    };

    let mut report = subject.workload().check(&input).unwrap();
    let retried = BTreeSet::from_iter(retried.iter().copied());
    let repeated = RepeatedUpdates::find(subject.workload(), &input, &report, &retried)?;
    repeated.add_to(&mut report.violations);

    let violation = report.violations.remove(0);
    assert_eq!(violation.check, CheckName::Linearizability);
    Some(violation)
}

/// Returns whether the reference finds a linearization in which each of `repeated` takes effect a second time.
fn is_explained_by(subject: &Subject, operations: &[Operation], repeated: &[&Operation]) -> bool {
    let copy = |update: &&Operation| Operation {
        id: FIRST_COPY_ID + update.id,
        ..(*update).clone()
    };
    let copies: Vec<Operation> = repeated.iter().map(copy).collect();
    let all: Vec<&Operation> = operations.iter().chain(&copies).collect();
    subject.has_linearization(&Object::default(), &all)
}

/// Returns whether the reference explains `operations` by repeating any updates, of which `violation` cites one.
fn is_confirmed(subject: &Subject, operations: &[Operation], violation: &Violation) -> bool {
    let updates: Vec<&Operation> = operations.iter().filter(|operation| operation.is_update()).collect();
    let is_cited = |update: &&Operation| violation.certificate.operations.contains(&update.id);
    subsets(&updates).any(|repeated| repeated.iter().any(is_cited) && is_explained_by(subject, operations, &repeated))
}

#[test]
fn explanation_agrees_with_brute_force_on_mutated_histories() {
    // An add to a set is idempotent.
    for subject in linearizable_subjects().filter(|subject| subject.model != "set") {
        let explained = Cell::new(0);
        let unexplained = Cell::new(0);
        for_each_execution(subject.model, |execution| {
            let (mut operations, mut object) = subject.execute(execution, execution.mutation);
            // The mutated operation is slow, so that its second application can precede its response.
            let mutated = execution.mutated_step.index(operations.len());
            operations[mutated].end += Duration::from_millis(execution.delay as u64 * STEP_MS);
            operations.push(subject.read_after_steps(&mut object, 0));
            if subject.is_valid(&operations, &[]) {
                return Ok(());
            }

            if let Some(violation) = explain(&subject, &operations, &Trace::default(), &[]) {
                prop_assert!(is_confirmed(&subject, &operations, &violation), "{violation:?}");
                explained.update(|count| count + 1);
            } else {
                let mut updates = operations.iter().filter(|update| update.access() == Access::Update);
                let missed = updates.find(|update| is_explained_by(&subject, &operations, &[update]));
                prop_assert_eq!(missed, None);
                unexplained.update(|count| count + 1);
            }
            Ok(())
        });

        let model = subject.model;
        println!(
            "{model}: {} are explained, and {} are not",
            explained.get(),
            unexplained.get()
        );
        assert!(unexplained.get() > 0, "{model}: every violation was explained");
        // The operations of a lock are nearly idempotent.
        assert!(explained.get() > 0 || model == "lock", "{model}: nothing was explained");
    }
}

fn served(id: u32, op: Op, outcome: Response, node: HostId, ms: Range<u64>) -> Operation {
    let by = Some(Acknowledger { node, term: 0 });
    let interval = ScenarioTime::from_millis(ms.start)..ScenarioTime::from_millis(ms.end);
    Operation::new(id, op, interval, OperationStatus::Ok { outcome, by })
}

fn put(value: u32, ms: Range<u64>) -> Operation {
    let op = Op::Put {
        key: KEY,
        value: value.into(),
    };
    served(value, op, Response::Done, N1, ms)
}

fn get(value: u64, node: HostId, start_ms: u64) -> Operation {
    let id = 100 + start_ms as u32;
    let found = Response::Value(Some(value));
    served(id, Op::Get { key: KEY }, found, node, start_ms..start_ms + 5)
}

/// Returns a history in which n1 returns 1 and acknowledges 2, and `reader` returns 1 again at 60 ms.
fn value_returns(first_put_end_ms: u64, reader: HostId) -> Vec<Operation> {
    vec![
        put(1, 0..first_put_end_ms),
        get(1, N1, 10),
        put(2, 30..40),
        get(1, reader, 60),
    ]
}

fn explain_register(operations: &[Operation], trace: &Trace, retried: &[u32]) -> Option<String> {
    let violation = explain(&Subject::new("kv", None), operations, trace, retried)?;
    Some(violation.certificate.to_string())
}

#[test]
fn slow_put_whose_value_returns_in_one_process_took_effect_twice() {
    let text = explain_register(&value_returns(90, N1), &Trace::default(), &[]).unwrap();
    assert!(
        text.starts_with("client 1's put k0=1, sent at 0.000 s, took effect twice"),
        "{text}"
    );
}

#[test]
fn repetition_is_only_a_possibility_if_an_old_state_explains_the_read() {
    let crash = Event {
        time: ScenarioTime::from_millis(50),
        host: N1,
        seq: 0,
        kind: EventKind::Crash,
    };
    let with_crash = Trace {
        events: vec![crash],
        ..Trace::default()
    };

    let lagging_node = explain_register(&value_returns(90, N2), &Trace::default(), &[]);
    let restart = explain_register(&value_returns(90, N1), &with_crash, &[]);
    let late_attempt = explain_register(&value_returns(25, N1), &Trace::default(), &[1]);
    for text in [lagging_node, restart, late_attempt] {
        let text = text.unwrap();
        let possibility = "; the history is linearizable if client 1's put k0=1, sent at 0.000 s, took effect twice";
        assert!(text.ends_with(possibility), "{text}");
    }
}

#[test]
fn lost_write_and_stale_read_are_not_explained() {
    let lost_write = value_returns(25, N1);
    assert_eq!(explain_register(&lost_write, &Trace::default(), &[]), None);

    let mut stale_read = value_returns(90, N1);
    stale_read.push(get(2, N1, 70));
    assert_eq!(explain_register(&stale_read, &Trace::default(), &[]), None);
}

#[test]
fn cas_that_finds_its_own_value_took_effect_twice() {
    let op = Op::Cas {
        key: KEY,
        expected: Some(1),
        new: 2,
    };
    let cas = served(2, op, Response::Mismatch { found: Some(2) }, N2, 10..50);

    // The read sees the new value after the response, or before it.
    for read_at_ms in [60, 20] {
        let operations = [put(1, 0..5), cas.clone(), get(2, N1, read_at_ms)];
        let text = explain_register(&operations, &Trace::default(), &[]).unwrap();
        assert!(text.starts_with("client 2's cas "), "{text}");
        assert!(text.contains("sent at 0.010 s, took effect twice"), "{text}");
    }
}

#[test]
fn read_can_reveal_several_repeated_adds() {
    let counter = NamedWorkload::find("counter").unwrap();
    let subject = Subject::new(counter.name, Some((counter.linearizable)()));
    let step = Step {
        is_write: true,
        client: 0,
        margins_ms: (1, 1),
        is_acknowledged: true,
    };

    let mut operations = Vec::new();
    for id in 0..3 {
        let mut add = subject.invoke(id, step, &LastCalls::default());
        subject.acknowledge(&mut add, Json::Null);
        operations.push(add);
    }
    let mut five_adds = Object {
        items: vec![1; 5],
        ..Object::default()
    };
    operations.push(subject.read_after_steps(&mut five_adds, 0));

    let violation = explain(&subject, &operations, &Trace::default(), &[]).unwrap();
    let text = violation.certificate.to_string();
    assert!(text.starts_with("2 updates such as client 0's add 1"), "{text}");
}

#[test]
fn repeated_appends_are_found_among_many_concurrent_ones() {
    const APPENDS: u32 = 40;
    let log = NamedWorkload::find("log").unwrap();
    let subject = Subject::new(log.name, Some((log.linearizable)()));

    // A search would try the orders of these appends, because only the last read reveals any.
    let mut operations = Vec::new();
    for id in 0..APPENDS {
        let step = Step {
            is_write: true,
            client: id,
            margins_ms: (u64::from(id) * STEP_MS, 1000),
            is_acknowledged: true,
        };
        let mut append = subject.invoke(id, step, &LastCalls::default());
        subject.acknowledge(&mut append, Json::Null);
        operations.push(append);
    }
    let mut object = Object {
        items: (0..u64::from(APPENDS)).rev().chain([7, 3]).collect(),
        ..Object::default()
    };
    operations.push(subject.read_after_steps(&mut object, 1000));

    let violation = explain(&subject, &operations, &Trace::default(), &[]).unwrap();
    let text = violation.certificate.to_string();
    assert!(text.starts_with("2 updates, including client 7's append 7, "), "{text}");
}
