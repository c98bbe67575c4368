//! Tests of the typed models on random valid and corrupted histories.

use crate::check;
use crate::models::fallback_search::is_linearizable;
use crate::models::*;
use rand::RngExt;
use schism_checks::{Invocation, Model, ModelVerdict, SearchBudget};
use schism_trace::kv::{self, Key, Response};
use schism_trace::rng::{self, RngStream};
use schism_trace::time::ScenarioTime;
use std::fmt::Debug;
use std::time::Duration;

/// Generates a client's next request. The arguments are a unique value to write (`None` for a read) and the last
/// response that the client received.
type RequestFn<M> = fn(Option<u64>, Option<&<M as Model>::Ret>) -> <M as Model>::Op;
/// A correct implementation, which updates the state and returns the response.
type ExecuteFn<M> = fn(&mut <M as Model>::State, &<M as Model>::Op) -> <M as Model>::Ret;

#[derive(Clone, Copy, PartialEq)]
enum Responses {
    Correct,
    /// One operation is given the response of another.
    Corrupted,
}

/// Generates a history of three clients in which each operation takes effect at a single instant. Some operations have
/// no response.
fn random_history<M>(
    model: &M,
    request: RequestFn<M>,
    execute: ExecuteFn<M>,
    count: u64,
    responses: Responses,
    random: &mut RngStream,
) -> Vec<Invocation<M::Op, M::Ret>>
where
    M: Model<Ret: Clone + PartialEq>,
{
    let mut state = model.initial();
    let mut last_responses: [Option<M::Ret>; 3] = [None, None, None];
    let mut history = Vec::new();
    let mut writes = Vec::new();
    for position in 0..count {
        let client = random.random_range(0..3u32);
        let is_write = random.random_range(0..3) > 0;
        let unique_value_to_write = is_write.then_some(position + 1);
        let last_response = &mut last_responses[client as usize];
        let op = request(unique_value_to_write, last_response.as_ref());

        // Operations take effect 10 ns apart, so their intervals often overlap.
        let instant = 10 * position + 100;
        let start = ScenarioTime::from_nanos(instant - random.random_range(0..30));
        let end = ScenarioTime::from_nanos(instant + random.random_range(0..30));

        let has_response = random.random_range(0..12) > 0;
        let ret = if has_response {
            let response = execute(&mut state, &op);
            *last_response = Some(response.clone());
            Some(response)
        } else {
            let takes_effect: bool = random.random();
            if takes_effect {
                execute(&mut state, &op);
            }
            None
        };

        history.push(Invocation {
            client,
            op,
            ret,
            start,
            end,
        });
        writes.push(is_write);
    }

    if responses == Responses::Corrupted {
        copy_response(&mut history, &writes, random);
    }
    history
}

/// Tries a few times to give an operation the different response of another. Both must be `writes`, or neither.
fn copy_response<Op, Ret: Clone + PartialEq>(
    history: &mut [Invocation<Op, Ret>],
    writes: &[bool],
    random: &mut RngStream,
) {
    for _ in 0..20 {
        let target = random.random_range(0..history.len());
        let source = random.random_range(0..history.len());
        let response = history[source].ret.clone();

        let both_responded = response.is_some() && history[target].ret.is_some();
        if writes[target] == writes[source] && both_responded && history[target].ret != response {
            history[target].ret = response;
            break;
        }
    }
}

/// Asserts that valid histories pass, that some corrupted ones fail, and that the specialized checker agrees with the
/// search. Returns the number of histories that the specialized checker decided.
fn check_random_histories<M: Model<Op: Clone + Debug, Ret: Clone + Debug + PartialEq>>(
    model: M,
    request: RequestFn<M>,
    execute: ExecuteFn<M>,
) -> u64 {
    let budget = SearchBudget::default();
    let mut random = rng::stream(0, "models");
    let mut caught = 0;
    let mut decided_without_search = 0;
    for seed in 0..400 {
        let responses = if seed % 2 == 1 {
            Responses::Corrupted
        } else {
            Responses::Correct
        };
        let operation_count = 5 + seed % 9;
        let mut history = random_history(&model, request, execute, operation_count, responses, &mut random);

        let verdict = check(&model, &history, budget);
        if verdict != ModelVerdict::Valid {
            assert!(
                responses == Responses::Corrupted,
                "seed {seed}: {verdict:#?}\n{history:#?}"
            );
            caught += 1;
        }
        assert_eq!(
            Some(verdict == ModelVerdict::Valid),
            is_linearizable(&model, &history, budget),
            "seed {seed}: {verdict:#?}\n{history:#?}"
        );

        history.sort_by_key(|call| call.start);
        let decided = model.fast_check(&history.iter().map(Invocation::as_ref).collect::<Vec<_>>(), budget);
        if matches!(decided, Some(ModelVerdict::Valid | ModelVerdict::Invalid(_))) {
            decided_without_search += 1;
        }
    }

    assert!(caught > 10, "only {caught} of 200 corrupted histories were detected");
    decided_without_search
}

fn log_request(value: Option<u64>, last: Option<&LogResponse>) -> LogOp {
    let from = if let Some(LogResponse::Appended(Some(index))) = last {
        *index
    } else {
        0
    };
    value.map_or(LogOp::Read { from }, LogOp::Append)
}

fn log(records: &mut Vec<u64>, op: &LogOp) -> LogResponse {
    match *op {
        LogOp::Append(record) => {
            records.push(record);
            LogResponse::Appended(Some(records.len() as u64 - 1))
        }
        LogOp::Read { from } => LogResponse::Records(records[from as usize..].to_vec()),
    }
}

#[test]
fn register_detects_corrupted_histories() {
    let request: RequestFn<Register> =
        |value, _| value.map_or(kv::Op::Get { key: Key(0) }, |value| kv::Op::Put { key: Key(0), value });

    let fast = check_random_histories(Register, request, |value, op| match *op {
        kv::Op::Put { value: new, .. } => {
            *value = Some(new);
            Response::Done
        }
        _ => Response::Value(*value),
    });
    assert!(fast > 100, "{fast}");
}

#[test]
fn counter_detects_corrupted_histories() {
    let request: RequestFn<Counter> = |value, _| value.map_or(CounterOp::Read, |_| CounterOp::Add(1));

    let fast = check_random_histories(Counter, request, |total, op| match op {
        CounterOp::Add(amount) => {
            *total += amount;
            None
        }
        CounterOp::Read => Some(*total),
    });
    assert!(fast > 100, "{fast}");

    // Adds that return the total are left to the search.
    check_random_histories(Counter, request, |total, op| {
        if let CounterOp::Add(amount) = op {
            *total += amount;
        }
        Some(*total)
    });
}

#[test]
fn set_detects_corrupted_histories() {
    let request: RequestFn<Set> = |value, _| value.map_or(SetOp::Read, SetOp::Add);

    let fast = check_random_histories(Set, request, |set, op| match op {
        SetOp::Add(element) => {
            set.insert(*element);
            SetResponse::Added
        }
        SetOp::Read => SetResponse::Elements(set.iter().rev().copied().collect()),
    });
    assert!(fast > 100, "{fast}");
}

#[test]
fn queue_detects_corrupted_histories() {
    let request: RequestFn<Queue> = |value, _| value.map_or(QueueOp::Dequeue, QueueOp::Enqueue);

    let fast = check_random_histories(Queue, request, |queue, op| match op {
        QueueOp::Enqueue(item) => {
            queue.push_back(*item);
            QueueResponse::Enqueued
        }
        QueueOp::Dequeue => queue.pop_front().map_or(QueueResponse::Empty, QueueResponse::Item),
    });
    assert!(fast > 100, "{fast}");
}

#[test]
fn log_detects_corrupted_histories() {
    let fast_with_indices = check_random_histories(Log, log_request, log);
    assert!(fast_with_indices > 100, "{fast_with_indices}");

    let fast_without_indices = check_random_histories(Log, log_request, |records, op| match log(records, op) {
        LogResponse::Appended(_) => LogResponse::Appended(None),
        result => result,
    });
    assert!(fast_without_indices > 100, "{fast_without_indices}");
}

#[test]
fn lock_is_checked_by_search() {
    let request: RequestFn<Lock> = |_, last| match last {
        Some(LockResponse::Granted { token }) => LockOp::Release { token: *token },
        _ => LockOp::Acquire,
    };

    // The implementation gives the first response that the model allows.
    check_random_histories(Lock::default(), request, |state, op| {
        let first_token = 4;
        let token = state.max_token.map_or(first_token, |greatest| greatest + 1);
        let responses = [
            LockResponse::Granted { token },
            LockResponse::Busy,
            LockResponse::Released,
            LockResponse::NotHeld,
        ];
        let (response, after) = responses
            .iter()
            .find_map(|response| Some((*response, Lock::default().step(state, op, Some(response))?)))
            .unwrap();
        *state = after;
        response
    });
}

#[test]
fn lock_lease_is_honoured_and_expires() {
    let lock = Lock {
        lease: Some(Duration::from_nanos(100)),
    };
    let ns = ScenarioTime::from_nanos;
    let client = 0;
    let first_token = 1;
    let next_token = 2;
    let granted = |token, time| Invocation::ok(client, time, LockOp::Acquire, LockResponse::Granted { token });
    let is_valid_after_grant = |second| {
        let history = [granted(first_token, ns(0)..ns(10)), second];
        check(&lock, &history, SearchBudget::default()) == ModelVerdict::Valid
    };

    assert!(
        is_valid_after_grant(granted(next_token, ns(95)..ns(105))),
        "the lease may have expired before the second response"
    );
    assert!(
        !is_valid_after_grant(granted(next_token, ns(80)..ns(90))),
        "two clients held the lock at the same time"
    );
    assert!(
        !is_valid_after_grant(granted(first_token, ns(200)..ns(210))),
        "a token must not be reused"
    );

    // The holder's release may be refused only after the lease has expired.
    let refused_release = |time| {
        Invocation::ok(
            client,
            time,
            LockOp::Release { token: first_token },
            LockResponse::NotHeld,
        )
    };
    assert!(is_valid_after_grant(refused_release(ns(200)..ns(210))));
    assert!(!is_valid_after_grant(refused_release(ns(20)..ns(30))));
}

#[test]
fn log_violation_names_the_conflicting_operations() {
    let mut random = rng::stream(1, "models");
    let mut history = random_history(&Log, log_request, log, 3_000, Responses::Correct, &mut random);
    let no_search = SearchBudget {
        steps: 0,
        memory_bytes: 0,
    };
    assert_eq!(check(&Log, &history, no_search), ModelVerdict::Valid);

    // Remove the nine newest records from the response of a late read.
    let last_long_read = history.iter_mut().rev().find_map(|call| match &mut call.ret {
        Some(LogResponse::Records(records)) if records.len() > 1_000 => Some(records),
        _ => None,
    });
    let records = last_long_read.unwrap();
    records.truncate(records.len() - 9);

    let ModelVerdict::Invalid(evidence) = check(&Log, &history, no_search) else {
        panic!("losing nine records should be a violation")
    };
    assert!(
        evidence[0].message.contains(" had appended it at index "),
        "{evidence:?}"
    );
    assert_eq!(evidence[0].operations.len(), 2, "{evidence:?}");
}

#[test]
fn search_evidence_uses_original_indices() {
    let ns = ScenarioTime::from_nanos;
    let [client_0, client_1, client_2] = [0, 1, 2];
    let faulty_key = 7;
    let other_key = 3;
    let increment_to_one = |client, time, key| Invocation::ok(client, time, (key, CounterOp::Add(1)), Some(1));

    // Client 1 should have got a total of 2. Its operation is the last in time, but has index 0.
    let history = [
        increment_to_one(client_1, ns(20)..ns(30), faulty_key),
        increment_to_one(client_2, ns(0)..ns(10), other_key),
        increment_to_one(client_0, ns(0)..ns(10), faulty_key),
    ];

    let ModelVerdict::Invalid(evidence) = check(&PerKey(Counter), &history, SearchBudget::default()) else {
        panic!("a lost add should be a violation")
    };
    assert_eq!(evidence.len(), 1, "{evidence:?}");
    let message = &evidence[0].message;
    assert!(
        message.starts_with("client 1's (7, Add(1)) returned Some(1)"),
        "{message}"
    );
    assert_eq!(evidence[0].operations.last(), Some(&0));

    let no_steps = SearchBudget {
        steps: 0,
        ..SearchBudget::default()
    };
    let exhausted = check(&PerKey(Counter), &history, no_steps);
    assert!(matches!(exhausted, ModelVerdict::Inconclusive(_)), "{exhausted:?}");
}
