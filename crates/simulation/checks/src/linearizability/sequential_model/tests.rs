//! Tests of the search on nondeterministic, growing and time-dependent models.

use super::*;
use schism_trace::time::ScenarioTime;
use std::time::Duration;

/// Searches a history whose operations all have the default key, and returns the verdict of that key.
fn verdict_within<M: Model>(model: &M, history: &[Invocation<M::Op, M::Ret>], budget: SearchBudget) -> SearchVerdict {
    match &search_linearizations(model, history, budget)[..] {
        [(0, verdict)] => verdict.clone(),
        verdicts => panic!("expected one key: {verdicts:?}"),
    }
}

/// Returns whether the `(request, response)` pairs are linearizable if one client runs them one after another.
fn is_legal_sequence<M: Model<Op: Copy, Ret: Copy>>(model: &M, calls: &[(M::Op, Option<M::Ret>)]) -> bool {
    let mut history = Vec::new();
    for (index, &(op, ret)) in (0u64..).zip(calls) {
        history.push(Invocation {
            client: 0,
            op,
            ret,
            start: ScenarioTime::from_nanos(2 * index),
            end: ScenarioTime::from_nanos(2 * index + 1),
        });
    }

    match verdict_within(model, &history, SearchBudget::default()) {
        SearchVerdict::Linearizable(_) => true,
        SearchVerdict::Violation => false,
        SearchVerdict::Unknown => panic!("the budget should suffice"),
    }
}

/// A bag, whose elements can be removed in any order. `Some` inserts, and `None` removes and returns an element.
struct Bag;

impl Model for Bag {
    type State = Vec<u32>;
    type Op = Option<u32>;
    type Ret = Option<u32>;

    fn initial(&self) -> Vec<u32> {
        Vec::new()
    }

    fn step(&self, _: &Vec<u32>, _: &Option<u32>, _: Option<&Option<u32>>) -> Option<Vec<u32>> {
        unreachable!("the model is nondeterministic")
    }

    /// `Some(item)` inserts the item. `None` removes the element in `ret`, or any element if there is no response.
    fn steps(
        &self,
        bag: &Vec<u32>,
        op: &Option<u32>,
        ret: Option<&Option<u32>>,
        _times: OperationTimes,
    ) -> Vec<Vec<u32>> {
        let without = |index: usize| {
            let mut smaller = bag.clone();
            smaller.remove(index);
            smaller
        };

        if let Some(item) = op {
            let mut larger = bag.clone();
            larger.push(*item);
            return vec![larger];
        }

        let indices = 0..bag.len();
        match ret {
            Some(removed) => indices
                .filter(|index| *removed == Some(bag[*index]))
                .map(without)
                .collect(),
            None => indices.map(without).collect(),
        }
    }
}

#[test]
fn verifier_confirms_only_real_violations() {
    let verify = |removal| {
        let history = [
            Invocation::unknown(0, ScenarioTime::from_nanos(5), Some(7)),
            Invocation::ok(1, crate::test_interval(0..removal), None, Some(7)),
        ];
        crate::linearizability::verify::verify_model_violation(&Bag, &history, &ViolationEvidence::new("".into(), &[1]))
    };

    assert!(verify(4).is_ok());
    assert!(verify(5).is_err());
}

#[test]
fn machine_reflects_model_properties() {
    let call = |op| Invocation {
        client: 0,
        op,
        ret: None,
        start: ScenarioTime::ZERO,
        end: ScenarioTime::ZERO,
    };
    let history = [call(TOSS), call(READ)];
    let toss_index = 0;
    let read_index = 1;
    let states = StateCache::new(vec![None], 1 << 20);
    let mut machine = ModelMachine {
        model: &Coin,
        history: &history,
        operations: &[0, 1],
        states,
        copied_bytes: 0,
    };

    assert!(!machine.is_read(toss_index));
    assert!(machine.is_read(read_index));

    // After a toss, the coin may show either side.
    let initial = machine.initial();
    let tossed = machine.step(initial, toss_index).unwrap();
    assert!(!machine.can_narrow(initial), "only an ambiguous state can be narrowed");
    assert!(machine.can_narrow(tossed));
    assert_eq!(
        machine.step(initial, toss_index),
        Some(tossed),
        "equal state sets should share an ID"
    );
}

/// A log whose state is the entire list. Every operation returns the full contents.
struct Log {
    prunes_search: bool,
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
        if let Some(record) = append {
            after.push(format!("record {record}"));
        }
        ret.is_none_or(|ret| *ret == after).then_some(after)
    }

    fn is_permanently_illegal(&self, log: &Vec<String>, _: &Option<u64>, ret: &Vec<String>) -> bool {
        self.prunes_search && !ret.starts_with(log)
    }

    fn is_read(&self, append: &Option<u64>) -> bool {
        append.is_none()
    }
}

/// Creates 1,000 operations on a log. The last of every `unknown_period` is an indeterminate append, and half of these
/// take effect. Of the others, every seventh is a read.
fn long_history(unknown_period: u64) -> Vec<Invocation<Option<u64>, Vec<String>>> {
    let mut log = Vec::new();
    let mut history = Vec::new();
    for record in 0..1_000u64 {
        let is_unknown = record % unknown_period == unknown_period - 1;
        let is_append = is_unknown || !record.is_multiple_of(7);
        let is_lost = is_unknown && !record.is_multiple_of(2);
        if is_append && !is_lost {
            log.push(format!("record {record}"));
        }

        // The jitter makes neighbours overlap, but never lets an operation start after a later one has ended.
        let jitter = 7 * record % 40;
        history.push(Invocation {
            client: 0,
            op: is_append.then_some(record),
            ret: (!is_unknown).then(|| log.clone()),
            start: ScenarioTime::from_nanos(10 * record + jitter),
            end: ScenarioTime::from_nanos(10 * record + 41),
        });
    }
    history
}

#[test]
fn large_states_stay_within_memory_budget() {
    let unknown_period = 33;
    let mut history = long_history(unknown_period);
    let memory = |memory_bytes| SearchBudget {
        memory_bytes,
        ..SearchBudget::default()
    };

    // Too small to cache all states, so evicted states are recomputed.
    let verdict = verdict_within(&Log { prunes_search: false }, &history, memory(4 << 20));
    assert!(
        matches!(verdict, SearchVerdict::Linearizable(_)),
        "indeterminate operations should not cause a violation"
    );

    // A late response lacks an early record. Proving this violation takes more than 1 KiB.
    history[990].ret.as_mut().unwrap().remove(3);
    let log = Log { prunes_search: true };
    assert_eq!(
        verdict_within(&log, &history, memory(64 << 20)),
        SearchVerdict::Violation
    );
    assert_eq!(verdict_within(&log, &history, memory(1 << 10)), SearchVerdict::Unknown);
}

#[test]
fn nondeterministic_model_is_supported() {
    let put = |item: u32| (Some(item), Some(None));
    let take = |item: u32| (None, Some(Some(item)));
    let take_without_response = (None, None);
    let start = [put(1), put(2), put(3), take_without_response];
    let can_follow = |calls: &[_]| is_legal_sequence(&Bag, &[&start[..], calls].concat());

    for item in [1, 2, 3] {
        assert!(can_follow(&[take(item)]), "{item}");
    }
    assert!(!can_follow(&[take(4)]));

    // The removal without a response need not have taken effect.
    assert!(can_follow(&[take(1), take(2), take(3)]));
    assert!(!can_follow(&[take(1), take(2), take(3), take(3)]));
}

/// A coin that may show either side until a client reads it.
struct Coin;

/// The operations of a [`Coin`].
const TOSS: bool = true;
const READ: bool = false;

impl Model for Coin {
    type State = Option<bool>;
    type Op = bool;
    type Ret = bool;

    fn initial(&self) -> Option<bool> {
        None
    }

    fn step(&self, _: &Option<bool>, _: &bool, _: Option<&bool>) -> Option<Option<bool>> {
        unreachable!("the model is nondeterministic")
    }

    /// `true` tosses the coin and `false` reads it.
    fn steps(&self, side: &Option<bool>, toss: &bool, ret: Option<&bool>, _: OperationTimes) -> Vec<Option<bool>> {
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
fn read_narrows_nondeterministic_state() {
    let toss = (TOSS, Some(true));
    let read = |side| (READ, Some(side));

    for side in [false, true] {
        assert!(is_legal_sequence(&Coin, &[toss, read(side), read(side)]));
        assert!(!is_legal_sequence(&Coin, &[toss, read(side), read(!side)]));
    }
}

/// A 10 ns lease, which can be acquired only after the previous one has expired. The state is the earliest possible
/// expiry time.
struct Lease;

impl Model for Lease {
    type State = ScenarioTime;
    type Op = ();
    type Ret = bool;

    fn initial(&self) -> ScenarioTime {
        ScenarioTime::ZERO
    }

    fn step(&self, _: &ScenarioTime, (): &(), _: Option<&bool>) -> Option<ScenarioTime> {
        unreachable!("the model depends on times")
    }

    fn steps(&self, ends: &ScenarioTime, (): &(), ret: Option<&bool>, times: OperationTimes) -> Vec<ScenarioTime> {
        let may_have_expired = times.returned.is_none_or(|at| at >= *ends);
        match ret {
            Some(false) => vec![*ends],
            _ if may_have_expired => vec![times.called + Duration::from_nanos(10)],
            _ => Vec::new(),
        }
    }
}

#[test]
fn time_dependent_model_is_supported() {
    let call = |start| Invocation {
        client: 0,
        op: (),
        ret: Some(true),
        start: ScenarioTime::from_nanos(start),
        end: ScenarioTime::from_nanos(start + 1),
    };

    let [(_, SearchVerdict::Linearizable(_))] =
        search_linearizations(&Lease, &[call(0), call(20)], SearchBudget::default())[..]
    else {
        panic!("the first lease should have expired");
    };

    assert_eq!(
        search_linearizations(&Lease, &[call(0), call(5)], SearchBudget::default()),
        [(0, SearchVerdict::Violation)]
    );
}

#[test]
fn operation_may_start_after_the_largest_time() {
    let start = MAX_TIME + Duration::from_secs(1);
    let history = [Invocation::ok(0, start..start, Some(7), None)];

    let verdicts = search_linearizations(&Bag, &history, SearchBudget::default());
    assert!(matches!(verdicts[..], [(0, SearchVerdict::Linearizable(_))]));
}
