//! Tests of the search on nondeterministic, growing and time-dependent models.

use super::*;
use schism_trace::time::ScenarioTime;
use std::time::Duration;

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

    fn steps(
        &self,
        bag: &Vec<u32>,
        op: &Option<u32>,
        ret: Option<&Option<u32>>,
        _times: OperationTimes,
    ) -> Vec<Vec<u32>> {
        let without = |at: usize| {
            let mut smaller = bag.clone();
            smaller.remove(at);
            smaller
        };

        match op {
            Some(item) => vec![bag.iter().copied().chain([*item]).collect()],
            // If the removed element is unknown, several bags are possible.
            None => (0..bag.len())
                .filter(|at| ret.is_none_or(|ret| *ret == Some(bag[*at])))
                .map(without)
                .collect(),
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
    let history = [call(true), call(false)];
    let states = StateCache::new(vec![None], 1 << 20);
    let mut machine = ModelMachine {
        model: &Coin,
        history: &history,
        operations: &[0, 1],
        states,
        copied_bytes: 0,
    };

    assert!(!machine.is_read(0));
    assert!(machine.is_read(1));

    let tossed = machine.step(0, 0).unwrap();
    assert!(!machine.can_narrow(0), "only an ambiguous state can be narrowed");
    assert!(machine.can_narrow(tossed));
    assert_eq!(machine.step(0, 0), Some(tossed), "equal state sets should share an ID");
}

/// A log whose state is the entire list. Every operation returns the full contents.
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
        if let Some(record) = append {
            after.push(format!("record {record}"));
        }
        ret.is_none_or(|ret| *ret == after).then_some(after)
    }

    fn is_permanently_illegal(&self, log: &Vec<String>, _: &Option<u64>, ret: &Vec<String>) -> bool {
        self.grows && !ret.starts_with(log)
    }

    fn is_read(&self, append: &Option<u64>) -> bool {
        append.is_none()
    }
}

/// Creates 1,000 operations. One in every `unknown` operations is an indeterminate append, and half of these appends
/// take effect.
fn long_history(unknown: u64) -> Vec<Invocation<Option<u64>, Vec<String>>> {
    let mut log = Vec::new();
    let mut history = Vec::new();
    for record in 0..1_000u64 {
        let is_unknown = record % unknown == unknown - 1;
        let is_append = is_unknown || !record.is_multiple_of(7);
        let is_lost = is_unknown && !record.is_multiple_of(2);
        if is_append && !is_lost {
            log.push(format!("record {record}"));
        }

        history.push(Invocation {
            client: 0,
            op: is_append.then_some(record),
            ret: (!is_unknown).then(|| log.clone()),
            start: ScenarioTime::from_nanos(10 * record + 7 * record % 40),
            end: ScenarioTime::from_nanos(10 * record + 41),
        });
    }
    history
}

#[test]
fn large_states_stay_within_memory_budget() {
    let mut history = long_history(33);
    // Too small to cache all states, so evicted states are recomputed.
    let budget = SearchBudget {
        memory_bytes: 4 << 20,
        ..SearchBudget::default()
    };
    let [(0, SearchVerdict::Linearizable(_))] = search_linearizations(&Log { grows: false }, &history, budget)[..]
    else {
        panic!("indeterminate operations should not cause a violation");
    };

    history[990].ret.as_mut().unwrap().remove(3);
    let lost = search_linearizations(
        &Log { grows: true },
        &history,
        SearchBudget {
            memory_bytes: 64 << 20,
            ..budget
        },
    );
    assert_eq!(lost, [(0, SearchVerdict::Violation)]);

    let tight = SearchBudget {
        memory_bytes: 1 << 10,
        ..budget
    };
    assert_eq!(
        search_linearizations(&Log { grows: true }, &history, tight),
        [(0, SearchVerdict::Unknown)]
    );
}

#[test]
fn nondeterministic_model_is_supported() {
    let call = |op, ret, start| Invocation {
        client: 0,
        op,
        ret,
        start: ScenarioTime::from_nanos(start),
        end: ScenarioTime::from_nanos(start + 1),
    };
    let put = |item, at| call(Some(item), Some(None), at);
    let history = |second| {
        vec![
            put(1, 0),
            put(2, 2),
            put(3, 4),
            call(None, None, 6),
            call(None, Some(Some(second)), 8),
        ]
    };

    for taken in [1, 2, 3] {
        let verdicts = search_linearizations(&Bag, &history(taken), SearchBudget::default());
        assert!(
            matches!(verdicts[..], [(0, SearchVerdict::Linearizable(_))]),
            "{taken}: {verdicts:?}"
        );
    }

    assert_eq!(
        search_linearizations(&Bag, &history(4), SearchBudget::default()),
        [(0, SearchVerdict::Violation)]
    );

    let mut all = history(1);
    all.extend([call(None, Some(Some(2)), 10), call(None, Some(Some(3)), 12)]);
    assert!(matches!(
        search_linearizations(&Bag, &all, SearchBudget::default())[..],
        [(0, SearchVerdict::Linearizable(_))]
    ));

    all.push(call(None, Some(Some(3)), 14));
    assert_eq!(
        search_linearizations(&Bag, &all, SearchBudget::default()),
        [(0, SearchVerdict::Violation)]
    );
}

/// A coin that may show either side until a client reads it.
struct Coin;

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
    let call = |op, ret, start| Invocation {
        client: 0,
        op,
        ret: Some(ret),
        start: ScenarioTime::from_nanos(start),
        end: ScenarioTime::from_nanos(start + 1),
    };

    for side in [false, true] {
        let seen = [call(true, true, 0), call(false, side, 2), call(false, side, 4)];
        let verdicts = search_linearizations(&Coin, &seen, SearchBudget::default());
        assert!(
            matches!(verdicts[..], [(0, SearchVerdict::Linearizable(_))]),
            "{verdicts:?}"
        );

        let flipped = [call(true, true, 0), call(false, side, 2), call(false, !side, 4)];
        assert_eq!(
            search_linearizations(&Coin, &flipped, SearchBudget::default()),
            [(0, SearchVerdict::Violation)]
        );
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
