//! The search on models that branch, grow or depend on time.

use super::*;
use crate::models::{PerKey, Queue, QueueAnswer, QueueOp};

#[test]
fn a_queue_that_overtakes_is_refuted_and_one_that_does_not_gets_an_order() {
    let enqueue = |item, time_ns| Invocation::ok(0, time_ns, (4, QueueOp::Enqueue(item)), QueueAnswer::Enqueued);
    let dequeue = |item| Invocation::ok(1, 10..20, (4, QueueOp::Dequeue), QueueAnswer::Item(item));
    let search = |history: &[_]| check_model(&PerKey(Queue), history, Budget::default());
    let mut history = [enqueue(1, 0..5), enqueue(2, 6..9), dequeue(2)];
    assert_eq!(search(&history), [(4, ModelAnswer::Violation)]);
    // If the first enqueue had still been running, the second could have come first.
    history[0].end_ns = 7;
    assert_eq!(search(&history), [(4, ModelAnswer::Linearizable(vec![1, 0, 2]))]);
    // An enqueue of unknown outcome need not have happened.
    history[0].ret = None;
    assert!(matches!(search(&history)[..], [(4, ModelAnswer::Linearizable(_))]));
    // It did if its item comes out.
    assert_eq!(search(&[history[0].clone(), dequeue(1)]), [(4, ModelAnswer::Linearizable(vec![0, 1]))]);
    let spent = Budget { steps: 1, ..Budget::default() };
    assert_eq!(check_model(&PerKey(Queue), &history, spent), [(4, ModelAnswer::Unknown)]);
}

/// A bag: elements come out in any order. `Some` puts, `None` takes and answers what it took.
struct Bag;

impl Model for Bag {
    type State = Vec<u32>;
    type Op = Option<u32>;
    type Ret = Option<u32>;

    fn initial(&self) -> Vec<u32> {
        Vec::new()
    }

    fn step(&self, _: &Vec<u32>, _: &Option<u32>, _: Option<&Option<u32>>) -> Option<Vec<u32>> {
        unreachable!("it branches")
    }

    fn steps(&self, bag: &Vec<u32>, op: &Option<u32>, ret: Option<&Option<u32>>, _times: Times) -> Vec<Vec<u32>> {
        let without = |at: usize| bag.iter().enumerate().filter(move |(other, _)| *other != at).map(|(_, item)| *item);
        match op {
            Some(item) => vec![bag.iter().copied().chain([*item]).collect()],
            // If a caller did not learn which element it took, several bags are possible.
            None => (0..bag.len())
                .filter(|at| ret.is_none_or(|ret| *ret == Some(bag[*at])))
                .map(|at| without(at).collect())
                .collect(),
        }
    }
}

#[test]
fn the_search_learns_what_a_model_says_of_itself() {
    let call = |op| Invocation { client: 0, op, ret: None, start_ns: 0, end_ns: 0 };
    let history = [call(true), call(false)];
    let states = States::new(vec![None], 1 << 20);
    let mut machine = Modelled { model: &Coin, history: &history, operations: &[0, 1], states, copied: 0 };
    assert_eq!([machine.is_read(0), machine.is_read(1)], [false, true]);
    let tossed = machine.step(0, 0).unwrap();
    assert_eq!([machine.narrows(0), machine.narrows(tossed)], [false, true], "only what is open can be narrowed");
    assert_eq!(machine.step(0, 0), Some(tossed), "what leads to the same states has their number");
}

/// A log whose state is the whole list. An append answers its index, a read everything.
struct Log {
    grows: bool,
}

impl Model for Log {
    type State = Vec<String>;
    type Op = Option<u64>;
    type Ret = Vec<String>;

    fn initial(&self) -> Vec<String> {
        Vec::new()
    }

    fn step(&self, log: &Vec<String>, append: &Option<u64>, ret: Option<&Vec<String>>) -> Option<Vec<String>> {
        let mut after = log.clone();
        after.extend(append.map(|record| format!("record {record}")));
        ret.is_none_or(|ret| *ret == after).then_some(after)
    }

    fn is_too_late(&self, log: &Vec<String>, _: &Option<u64>, ret: &Vec<String>) -> bool {
        self.grows && !ret.starts_with(log)
    }

    fn is_read(&self, append: &Option<u64>) -> bool {
        append.is_none()
    }
}

/// A thousand records, of which every `unknown`th append got no answer; every second of these happened.
fn long(unknown: u64) -> Vec<Invocation<Option<u64>, Vec<String>>> {
    let mut log = Vec::new();
    let call = |record: u64| {
        let is_unknown = record % unknown == unknown - 1;
        if !is_unknown || record.is_multiple_of(2) {
            log.push(format!("record {record}"));
        }
        let op = (!record.is_multiple_of(7) || is_unknown).then_some(record);
        if op.is_none() {
            log.pop();
        }
        let ret = (!is_unknown).then(|| log.clone());
        Invocation { client: 0, op, ret, start_ns: 10 * record + 7 * record % 40, end_ns: 10 * record + 41 }
    };
    (0..1_000).map(call).collect()
}

#[test]
fn a_log_whose_state_is_all_of_it_keeps_within_the_budget() {
    let mut history = long(33);
    // Less than all states take: they are made again when they are missed.
    let budget = Budget { memory_bytes: 4 << 20, ..Budget::default() };
    let [(0, ModelAnswer::Linearizable(_))] = check_model(&Log { grows: false }, &history, budget)[..] else {
        panic!("unknown outcomes are no violation");
    };
    history[990].ret.as_mut().unwrap().remove(3);
    let lost = check_model(&Log { grows: true }, &history, Budget { memory_bytes: 64 << 20, ..budget });
    assert_eq!(lost, [(0, ModelAnswer::Violation)]);
    let tight = Budget { memory_bytes: 1 << 10, ..budget };
    assert_eq!(check_model(&Log { grows: true }, &history, tight), [(0, ModelAnswer::Unknown)]);
}

#[test]
fn a_model_may_branch() {
    let call = |op, ret, start_ns| Invocation { client: 0, op, ret, start_ns, end_ns: start_ns + 1 };
    let put = |item, at| call(Some(item), Some(None), at);
    let history =
        |second| vec![put(1, 0), put(2, 2), put(3, 4), call(None, None, 6), call(None, Some(Some(second)), 8)];
    for taken in [1, 2, 3] {
        let answers = check_model(&Bag, &history(taken), Budget::default());
        assert!(matches!(answers[..], [(0, ModelAnswer::Linearizable(_))]), "{taken}: {answers:?}");
    }
    assert_eq!(check_model(&Bag, &history(4), Budget::default()), [(0, ModelAnswer::Violation)]);
    let mut all = history(1);
    all.extend([call(None, Some(Some(2)), 10), call(None, Some(Some(3)), 12)]);
    assert!(matches!(check_model(&Bag, &all, Budget::default())[..], [(0, ModelAnswer::Linearizable(_))]));
    all.push(call(None, Some(Some(3)), 14));
    assert_eq!(check_model(&Bag, &all, Budget::default()), [(0, ModelAnswer::Violation)]);
}

/// A coin that may lie on either side until a client looks.
struct Coin;

impl Model for Coin {
    type State = Option<bool>;
    type Op = bool;
    type Ret = bool;

    fn initial(&self) -> Option<bool> {
        None
    }

    fn step(&self, _: &Option<bool>, _: &bool, _: Option<&bool>) -> Option<Option<bool>> {
        unreachable!("it branches")
    }

    /// `true` tosses, `false` looks.
    fn steps(&self, side: &Option<bool>, toss: &bool, ret: Option<&bool>, _: Times) -> Vec<Option<bool>> {
        match (toss, side) {
            (true, _) => vec![Some(false), Some(true)],
            (false, Some(side)) if ret.is_none_or(|ret| ret == side) => vec![Some(*side)],
            (false, _) => Vec::new(),
        }
    }

    fn is_read(&self, toss: &bool) -> bool {
        !toss
    }
}

#[test]
fn a_read_may_narrow_what_a_branch_left_open() {
    let call = |op, ret, start_ns| Invocation { client: 0, op, ret: Some(ret), start_ns, end_ns: start_ns + 1 };
    for side in [false, true] {
        let seen = [call(true, true, 0), call(false, side, 2), call(false, side, 4)];
        let answers = check_model(&Coin, &seen, Budget::default());
        assert!(matches!(answers[..], [(0, ModelAnswer::Linearizable(_))]), "{answers:?}");
        let turned = [call(true, true, 0), call(false, side, 2), call(false, !side, 4)];
        assert_eq!(check_model(&Coin, &turned, Budget::default()), [(0, ModelAnswer::Violation)]);
    }
}

/// A lease of 10 ns. `true` requests it, and succeeds only if no other client holds it any more. The state is the
/// earliest and the latest time at which it ends.
struct Lease;

impl Model for Lease {
    type State = u64;
    type Op = ();
    type Ret = bool;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, _: &u64, (): &(), _: Option<&bool>) -> Option<u64> {
        unreachable!("it looks at times")
    }

    fn steps(&self, ends_ns: &u64, (): &(), ret: Option<&bool>, times: Times) -> Vec<u64> {
        let granted = times.returned_ns.is_none_or(|at_ns| at_ns >= *ends_ns).then(|| times.called_ns + 10);
        match ret {
            Some(false) => vec![*ends_ns],
            _ => granted.into_iter().collect(),
        }
    }
}

#[test]
fn a_model_may_look_at_times() {
    let call = |start_ns| Invocation { client: 0, op: (), ret: Some(true), start_ns, end_ns: start_ns + 1 };
    let [(_, ModelAnswer::Linearizable(_))] = check_model(&Lease, &[call(0), call(20)], Budget::default())[..] else {
        panic!("the first lease is over");
    };
    assert_eq!(check_model(&Lease, &[call(0), call(5)], Budget::default()), [(0, ModelAnswer::Violation)]);
}
