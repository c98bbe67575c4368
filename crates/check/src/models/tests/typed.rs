//! The typed models on random histories: correct ones, and ones with a wrong response.

use crate::models::order::search;
use crate::models::*;
use crate::{Budget, Finding, Invocation, Model, check};
use rand::RngExt;
use schism_trace::kv::{self, Key, Response};
use schism_trace::rng::{self, Stream};
use std::fmt::Debug;

/// A client's next request, given a unique value if it is to write, and its last response.
type Ask<M> = fn(Option<u64>, Option<&<M as Model>::Ret>) -> <M as Model>::Op;
/// A correct implementation: it changes its state and responds.
type Real<M> = fn(&mut <M as Model>::State, &<M as Model>::Op) -> <M as Model>::Ret;

/// Operations of three clients, each of which took effect at one instant. Some have no response. If it `lies`, one response is
/// that of another operation.
fn drawn<M>(
    model: &M,
    ask: Ask<M>,
    real: Real<M>,
    count: u64,
    lies: bool,
    random: &mut Stream,
) -> Vec<Invocation<M::Op, M::Ret>>
where
    M: Model<Ret: Clone + PartialEq>,
{
    let (mut state, mut last) = (model.initial(), [None, None, None]);
    let (mut history, mut writes) = (Vec::new(), Vec::new());
    for at in 0..count {
        let (client, is_write) = (random.random_range(0..3u32), random.random_range(0..3) > 0);
        let last = &mut last[client as usize];
        let op = ask(is_write.then_some(at + 1), last.as_ref());
        let instant_ns = 10 * at + 100;
        let (start_ns, end_ns) = (instant_ns - random.random_range(0..30), instant_ns + random.random_range(0..30));
        let is_known = random.random_range(0..12) > 0;
        let ret = (is_known || random.random()).then(|| real(&mut state, &op)).filter(|_| is_known);
        *last = ret.clone().or(last.take());
        history.push(Invocation { client, op, ret, start_ns, end_ns });
        writes.push(is_write);
    }
    for _ in 0..if lies { 20 } else { 0 } {
        let [one, other] = [(); 2].map(|()| random.random_range(0..history.len()));
        let answer = history[other].ret.clone();
        if writes[one] == writes[other] && answer.is_some() && history[one].ret.is_some() && history[one].ret != answer
        {
            history[one].ret = answer;
            break;
        }
    }
    history
}

/// Correct histories pass, some with a lie do not, and the fast checker agrees with the search. Returns how many histories the
/// fast checker decided.
fn judged<M: Model<Op: Clone + Debug, Ret: Clone + Debug + PartialEq>>(model: M, ask: Ask<M>, real: Real<M>) -> u64 {
    let (mut random, mut caught, mut fast) = (rng::stream(0, "models"), 0, 0);
    for seed in 0..400 {
        let (lies, budget) = (seed % 2 == 1, Budget::default());
        let mut history = drawn(&model, ask, real, 5 + seed % 9, lies, &mut random);
        let found = check(&model, &history, budget);
        assert!(lies || found == Finding::Holds, "seed {seed}: {found:#?}\n{history:#?}");
        assert_eq!(
            Some(found == Finding::Holds),
            search(&model, &history, budget),
            "seed {seed}: {found:#?}\n{history:#?}"
        );
        history.sort_by_key(|call| call.start_ns);
        let decided = model.fast_check(&history.iter().map(Invocation::as_ref).collect::<Vec<_>>(), budget);
        fast += u64::from(matches!(decided, Some(Finding::Holds | Finding::Broken(_))));
        caught += u64::from(found != Finding::Holds);
    }
    assert!(caught > 10, "{caught} of 200 lies caught");
    fast
}

fn ask_log(value: Option<u64>, last: Option<&LogAnswer>) -> LogOp {
    let from = if let Some(LogAnswer::Appended(Some(index))) = last { *index } else { 0 };
    value.map_or(LogOp::Read { from }, LogOp::Append)
}

fn log(records: &mut Vec<u64>, op: &LogOp) -> LogAnswer {
    match *op {
        LogOp::Append(record) => {
            records.push(record);
            LogAnswer::Appended(Some(records.len() as u64 - 1))
        }
        LogOp::Read { from } => LogAnswer::Records(records[from as usize..].to_vec()),
    }
}

#[test]
fn ready_made_models_tell_right_from_wrong() {
    let ask: Ask<Register> =
        |value, _| value.map_or(kv::Op::Get { key: Key(0) }, |value| kv::Op::Put { key: Key(0), value });
    let register = judged(Register, ask, |value, op| match *op {
        kv::Op::Put { value: new, .. } => {
            *value = Some(new);
            Response::Done
        }
        _ => Response::Value(*value),
    });
    let ask: Ask<Counter> = |value, _| value.map_or(CounterOp::Read, |_| CounterOp::Add(1));
    let counter = judged(Counter, ask, |total, op| match op {
        CounterOp::Add(amount) => {
            *total += amount;
            None
        }
        CounterOp::Read => Some(*total),
    });
    judged(Counter, ask, |total, op| {
        *total += u64::from(*op != CounterOp::Read);
        Some(*total)
    });
    let ask: Ask<Set> = |value, _| value.map_or(SetOp::Read, SetOp::Add);
    let set = judged(Set, ask, |set, op| match op {
        SetOp::Add(element) => {
            set.insert(*element);
            SetAnswer::Added
        }
        SetOp::Read => SetAnswer::Elements(set.iter().rev().copied().collect()),
    });
    let ask: Ask<Queue> = |value, _| value.map_or(QueueOp::Dequeue, QueueOp::Enqueue);
    let queue = judged(Queue, ask, |queue, op| match op {
        QueueOp::Enqueue(item) => {
            queue.push_back(*item);
            QueueAnswer::Enqueued
        }
        QueueOp::Dequeue => queue.pop_front().map_or(QueueAnswer::Empty, QueueAnswer::Item),
    });
    let log_with_indices = judged(Log, ask_log, log);
    let log = judged(Log, ask_log, |records, op| match log(records, op) {
        LogAnswer::Appended(_) => LogAnswer::Appended(None),
        told => told,
    });
    let fast = [register, counter, set, queue, log_with_indices, log];
    assert!(fast.iter().all(|count| *count > 100), "{fast:?}");
}

#[test]
fn a_bank_and_a_lock_are_searched() {
    let transfer: Ask<Bank> = |value, _| match value {
        Some(value) => BankOp::Transfer { from: value as usize % 2, to: 2 + value as usize % 3, amount: 9 * value },
        None => BankOp::Read,
    };
    judged(Bank::default(), transfer, |balances, op| match *op {
        BankOp::Transfer { from, amount, .. } if balances[from] < amount => BankAnswer::TooLittle,
        BankOp::Transfer { from, to, amount } => {
            balances[from] -= amount;
            balances[to] += amount;
            BankAnswer::Transferred
        }
        BankOp::Read => BankAnswer::Balances(balances.clone()),
    });
    let ask: Ask<Lock> = |_, last| match last {
        Some(LockAnswer::Granted { token }) => LockOp::Release { token: *token },
        _ => LockOp::Acquire,
    };
    judged(Lock::default(), ask, |state, op| {
        let token = 1 + state.newest.unwrap_or(3);
        let answers = [LockAnswer::Granted { token }, LockAnswer::Busy, LockAnswer::Released, LockAnswer::NotHeld];
        let (answer, after) =
            answers.iter().find_map(|answer| Some((*answer, Lock::default().step(state, op, Some(answer))?))).unwrap();
        *state = after;
        answer
    });
}

#[test]
fn the_lease_of_a_lock_is_kept_and_ends() {
    let lock = Lock { lease: Some(std::time::Duration::from_nanos(100)) };
    let granted =
        |token, start_ns| Invocation::ok(0, start_ns..start_ns + 10, LockOp::Acquire, LockAnswer::Granted { token });
    let holds = |second| check(&lock, &[granted(1, 0), second], Budget::default()) == Finding::Holds;
    assert!(holds(granted(2, 95)), "the lease was over when the second one was answered");
    assert!(!holds(granted(2, 80)), "two holders at once");
    assert!(!holds(granted(1, 200)), "a token is given once");
    let late =
        |answer, start_ns| Invocation { op: LockOp::Release { token: 1 }, ret: Some(answer), ..granted(0, start_ns) };
    assert!(holds(late(LockAnswer::NotHeld, 200)) && !holds(late(LockAnswer::NotHeld, 20)));
}

#[test]
fn what_no_order_explains_is_named_with_what_it_contradicts() {
    let mut history = drawn(&Log, ask_log, log, 3_000, false, &mut rng::stream(1, "models"));
    let no_search = Budget { steps: 0, memory_bytes: 0 };
    assert_eq!(check(&Log, &history, no_search), Finding::Holds);
    let long = history.iter_mut().rev().find_map(|call| match &mut call.ret {
        Some(LogAnswer::Records(records)) if records.len() > 1_000 => Some(records),
        _ => None,
    });
    let records = long.unwrap();
    records.truncate(records.len() - 9);
    let Finding::Broken(found) = check(&Log, &history, no_search) else { panic!("nine records are lost") };
    assert!(found[0].sentence.contains(" had appended it at index ") && found[0].operations.len() == 2, "{found:?}");
}

#[test]
fn evidence_of_the_search_points_into_the_history_as_it_was_given() {
    let add = |client, time_ns, key, total| Invocation::ok(client, time_ns, (key, CounterOp::Add(1)), Some(total));
    let history = [add(1, 20..30, 7, 1), add(2, 0..10, 3, 1), add(0, 0..10, 7, 1)];
    let Finding::Broken(found) = check(&PerKey(Counter), &history, Budget::default()) else { panic!("an add is lost") };
    assert!(found.len() == 1 && found[0].sentence.starts_with("client 1's (7, Add(1)) answered Some(1)"), "{found:?}");
    assert_eq!(found[0].operations.last(), Some(&0));
    let spent = check(&PerKey(Counter), &history, Budget { steps: 0, ..Budget::default() });
    assert!(matches!(spent, Finding::Undecided(_)), "{spent:?}");
}
