//! Tests of the typed models on random valid and corrupted histories.

use crate::models::fallback_search::is_linearizable;
use crate::models::*;
use crate::{Invocation, Model, ModelVerdict, SearchBudget, check};
use rand::RngExt;
use schism_trace::kv::{self, Key, Response};
use schism_trace::rng::{self, RngStream};
use std::fmt::Debug;

/// Generates a client's next request. The arguments are a unique value to write (`None` for a read) and the last
/// response that the client received.
type RequestFn<M> = fn(Option<u64>, Option<&<M as Model>::Ret>) -> <M as Model>::Op;
/// A correct implementation, which updates the state and returns the response.
type ExecuteFn<M> = fn(&mut <M as Model>::State, &<M as Model>::Op) -> <M as Model>::Ret;

/// Generates a history of three clients in which each operation takes effect at a single instant. Some operations have
/// no response. If `is_corrupted` is set, one operation is given the response of another.
fn random_history<M>(
    model: &M,
    request: RequestFn<M>,
    execute: ExecuteFn<M>,
    count: u64,
    is_corrupted: bool,
    random: &mut RngStream,
) -> Vec<Invocation<M::Op, M::Ret>>
where
    M: Model<Ret: Clone + PartialEq>,
{
    let (mut state, mut last) = (model.initial(), [None, None, None]);
    let (mut history, mut writes) = (Vec::new(), Vec::new());
    for at in 0..count {
        let (client, is_write) = (random.random_range(0..3u32), random.random_range(0..3) > 0);
        let last = &mut last[client as usize];
        let op = request(is_write.then_some(at + 1), last.as_ref());
        let instant_ns = 10 * at + 100;
        let (start_ns, end_ns) = (
            instant_ns - random.random_range(0..30),
            instant_ns + random.random_range(0..30),
        );
        let is_known = random.random_range(0..12) > 0;
        let ret = (is_known || random.random())
            .then(|| execute(&mut state, &op))
            .filter(|_| is_known);
        *last = ret.clone().or(last.take());
        history.push(Invocation {
            client,
            op,
            ret,
            start_ns,
            end_ns,
        });
        writes.push(is_write);
    }
    for _ in 0..if is_corrupted { 20 } else { 0 } {
        let [target, source] = [(); 2].map(|()| random.random_range(0..history.len()));
        let response = history[source].ret.clone();
        if writes[target] == writes[source]
            && response.is_some()
            && history[target].ret.is_some()
            && history[target].ret != response
        {
            history[target].ret = response;
            break;
        }
    }
    history
}

/// Asserts that valid histories pass, that some corrupted ones fail, and that the specialized checker agrees with the
/// search. Returns the number of histories that the specialized checker decided.
fn check_random_histories<M: Model<Op: Clone + Debug, Ret: Clone + Debug + PartialEq>>(
    model: M,
    request: RequestFn<M>,
    execute: ExecuteFn<M>,
) -> u64 {
    let (mut random, mut caught, mut fast) = (rng::stream(0, "models"), 0, 0);
    for seed in 0..400 {
        let (is_corrupted, budget) = (seed % 2 == 1, SearchBudget::default());
        let mut history = random_history(&model, request, execute, 5 + seed % 9, is_corrupted, &mut random);
        let verdict = check(&model, &history, budget);
        assert!(
            is_corrupted || verdict == ModelVerdict::Valid,
            "seed {seed}: {verdict:#?}\n{history:#?}"
        );
        assert_eq!(
            Some(verdict == ModelVerdict::Valid),
            is_linearizable(&model, &history, budget),
            "seed {seed}: {verdict:#?}\n{history:#?}"
        );
        history.sort_by_key(|call| call.start_ns);
        let decided = model.fast_check(&history.iter().map(Invocation::as_ref).collect::<Vec<_>>(), budget);
        fast += u64::from(matches!(decided, Some(ModelVerdict::Valid | ModelVerdict::Invalid(_))));
        caught += u64::from(verdict != ModelVerdict::Valid);
    }
    assert!(caught > 10, "only {caught} of 200 corrupted histories were detected");
    fast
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
fn built_in_models_detect_corrupted_histories() {
    let request: RequestFn<Register> =
        |value, _| value.map_or(kv::Op::Get { key: Key(0) }, |value| kv::Op::Put { key: Key(0), value });
    let register = check_random_histories(Register, request, |value, op| match *op {
        kv::Op::Put { value: new, .. } => {
            *value = Some(new);
            Response::Done
        }
        _ => Response::Value(*value),
    });
    let request: RequestFn<Counter> = |value, _| value.map_or(CounterOp::Read, |_| CounterOp::Add(1));
    let counter = check_random_histories(Counter, request, |total, op| match op {
        CounterOp::Add(amount) => {
            *total += amount;
            None
        }
        CounterOp::Read => Some(*total),
    });
    check_random_histories(Counter, request, |total, op| {
        *total += u64::from(*op != CounterOp::Read);
        Some(*total)
    });
    let request: RequestFn<Set> = |value, _| value.map_or(SetOp::Read, SetOp::Add);
    let set = check_random_histories(Set, request, |set, op| match op {
        SetOp::Add(element) => {
            set.insert(*element);
            SetResponse::Added
        }
        SetOp::Read => SetResponse::Elements(set.iter().rev().copied().collect()),
    });
    let request: RequestFn<Queue> = |value, _| value.map_or(QueueOp::Dequeue, QueueOp::Enqueue);
    let queue = check_random_histories(Queue, request, |queue, op| match op {
        QueueOp::Enqueue(item) => {
            queue.push_back(*item);
            QueueResponse::Enqueued
        }
        QueueOp::Dequeue => queue.pop_front().map_or(QueueResponse::Empty, QueueResponse::Item),
    });
    let log_with_indices = check_random_histories(Log, log_request, log);
    let log = check_random_histories(Log, log_request, |records, op| match log(records, op) {
        LogResponse::Appended(_) => LogResponse::Appended(None),
        result => result,
    });
    let fast = [register, counter, set, queue, log_with_indices, log];
    assert!(fast.iter().all(|count| *count > 100), "{fast:?}");
}

#[test]
fn lock_is_checked_by_search() {
    let request: RequestFn<Lock> = |_, last| match last {
        Some(LockResponse::Granted { token }) => LockOp::Release { token: *token },
        _ => LockOp::Acquire,
    };
    check_random_histories(Lock::default(), request, |state, op| {
        let token = 1 + state.max_token.unwrap_or(3);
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
        lease: Some(std::time::Duration::from_nanos(100)),
    };
    let granted = |token, start_ns| {
        Invocation::ok(
            0,
            start_ns..start_ns + 10,
            LockOp::Acquire,
            LockResponse::Granted { token },
        )
    };
    let is_valid = |second| check(&lock, &[granted(1, 0), second], SearchBudget::default()) == ModelVerdict::Valid;
    assert!(
        is_valid(granted(2, 95)),
        "the lease may have expired before the second response"
    );
    assert!(!is_valid(granted(2, 80)), "two clients held the lock at the same time");
    assert!(!is_valid(granted(1, 200)), "a token must not be reused");
    let late = |response, start_ns| Invocation {
        op: LockOp::Release { token: 1 },
        ret: Some(response),
        ..granted(0, start_ns)
    };
    assert!(is_valid(late(LockResponse::NotHeld, 200)) && !is_valid(late(LockResponse::NotHeld, 20)));
}

#[test]
fn log_violation_names_the_conflicting_operations() {
    let mut history = random_history(&Log, log_request, log, 3_000, false, &mut rng::stream(1, "models"));
    let no_search = SearchBudget {
        steps: 0,
        memory_bytes: 0,
    };
    assert_eq!(check(&Log, &history, no_search), ModelVerdict::Valid);
    let long = history.iter_mut().rev().find_map(|call| match &mut call.ret {
        Some(LogResponse::Records(records)) if records.len() > 1_000 => Some(records),
        _ => None,
    });
    let records = long.unwrap();
    records.truncate(records.len() - 9);
    let ModelVerdict::Invalid(evidence) = check(&Log, &history, no_search) else {
        panic!("losing nine records should be a violation")
    };
    assert!(
        evidence[0].message.contains(" had appended it at index ") && evidence[0].operations.len() == 2,
        "{evidence:?}"
    );
}

#[test]
fn search_evidence_uses_original_indices() {
    let add = |client, time_ns, key, total| Invocation::ok(client, time_ns, (key, CounterOp::Add(1)), Some(total));
    let history = [add(1, 20..30, 7, 1), add(2, 0..10, 3, 1), add(0, 0..10, 7, 1)];
    let ModelVerdict::Invalid(evidence) = check(&PerKey(Counter), &history, SearchBudget::default()) else {
        panic!("a lost add should be a violation")
    };
    assert!(
        evidence.len() == 1
            && evidence[0]
                .message
                .starts_with("client 1's (7, Add(1)) returned Some(1)"),
        "{evidence:?}"
    );
    assert_eq!(evidence[0].operations.last(), Some(&0));
    let exhausted = check(
        &PerKey(Counter),
        &history,
        SearchBudget {
            steps: 0,
            ..SearchBudget::default()
        },
    );
    assert!(matches!(exhausted, ModelVerdict::Inconclusive(_)), "{exhausted:?}");
}
