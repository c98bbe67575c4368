//! Tests of eventual consistency, in both directions.

use super::super::{ConsistencyModel, infer_model};
use super::handwritten_histories::{read, to_edn};
use super::validity;
use schism_checks::SearchBudget;
use std::time::Duration;

/// Returns whether the events are valid, or `None` if the check is inconclusive. They are a minute apart.
fn is_valid(text: &str, consistency: ConsistencyModel) -> Option<bool> {
    is_valid_with_interval(text, consistency, Some(Duration::from_secs(60)))
}

/// Like [`is_valid`], for events that are `interval` apart, or have no times.
fn is_valid_with_interval(text: &str, consistency: ConsistencyModel, interval: Option<Duration>) -> Option<bool> {
    let mut events = String::new();
    for (index, event) in (0..).zip(to_edn(text).lines()) {
        let time = interval.map_or(-1, |interval| index * interval.as_nanos() as i64);
        events += &format!("{{:time {time}, {}\n", &event[1..]);
    }

    let history = read(&events);
    let model = infer_model(&history).unwrap_or_else(|| panic!("cannot infer a model: {text}"));
    let verdicts = model.check(&history, consistency, SearchBudget::default()).unwrap();
    validity(&verdicts[0].verdict)
}

#[test]
fn eventual_consistency_depends_on_final_reads() {
    const VALID: Option<bool> = Some(true);
    const INVALID: Option<bool> = Some(false);
    const INCONCLUSIVE: Option<bool> = None;
    const ALICE: u32 = 1;
    const BOB: u32 = 2;
    let read = |process: u32, value: &str| format!("invoke {process} read nil; ok {process} read {value}");
    let second_add = |outcome: &str| format!("invoke 0 add 2; {outcome} 0 add 2");

    let set_values = ("[]", "[1]", "[1 2]");
    let counter_values = ("0", "1", "3");
    for (no_adds, first_add, both_adds) in [set_values, counter_values] {
        // Every history starts with a read that misses the first add, so none is linearizable.
        let stale_start = format!("invoke 0 add 1; ok 0 add 1; {}", read(ALICE, no_adds));
        let expect = |expected: Option<bool>, continuation: &[String]| {
            let text = format!("{stale_start}; {}", continuation.join("; "));
            assert_eq!(is_valid(&text, ConsistencyModel::Eventual), expected, "{text}");
            assert_eq!(is_valid(&text, ConsistencyModel::Linearizable), INVALID, "{text}");
        };

        // Every final read must include an acknowledged add, and may include an indeterminate one.
        expect(VALID, &[read(ALICE, first_add), read(BOB, first_add)]);
        for adds in [first_add, both_adds] {
            expect(VALID, &[second_add("info"), read(ALICE, adds), read(BOB, adds)]);
        }
        expect(INVALID, &[read(BOB, no_adds), read(ALICE, first_add)]);

        // The final reads must agree.
        expect(
            INVALID,
            &[second_add("info"), read(ALICE, both_adds), read(BOB, first_add)],
        );

        // No read may include an add that failed or had not started.
        expect(INVALID, &[second_add("fail"), read(ALICE, both_adds)]);
        expect(
            INVALID,
            &[read(ALICE, both_adds), second_add("ok"), read(ALICE, both_adds)],
        );

        // A final read is unanswered or missing.
        let unanswered_read = format!("invoke {BOB} read nil; info {BOB} read nil");
        expect(INCONCLUSIVE, &[read(ALICE, first_add), unanswered_read]);
        expect(INCONCLUSIVE, &[second_add("ok")]);
    }
}

#[test]
fn stale_read_is_a_violation_only_after_a_quiet_period() {
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    for (stale, current, impossible) in [("[]", "[1]", "[1 9]"), ("0", "1", "9")] {
        let is_valid = |between: &str, result: &str, interval| {
            let text = format!("invoke 0 add 1; ok 0 add 1; {between} invoke 1 read nil; ok 1 read {result}");
            is_valid_with_interval(&text, ConsistencyModel::Eventual, interval)
        };

        assert_eq!(is_valid("", stale, seconds(10)), Some(false));
        for too_short in [seconds(9), None] {
            assert_eq!(is_valid("", stale, too_short), None);
            assert_eq!(is_valid("", current, too_short), Some(true));
            assert_eq!(is_valid("", impossible, too_short), Some(false));
        }

        // The period starts again when the nemesis has completed its last action.
        let heal = "info :nemesis heal nil; info :nemesis heal nil;";
        assert_eq!(is_valid(heal, stale, seconds(9)), None);
        assert_eq!(is_valid(heal, stale, seconds(10)), Some(false));
    }
}

#[test]
fn early_last_read_is_not_compared_with_the_final_reads() {
    let text = "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read []; invoke 2 read nil; ok 2 read [1]";
    let interval = Some(Duration::from_secs(4));
    assert_eq!(
        is_valid_with_interval(text, ConsistencyModel::Eventual, interval),
        Some(true)
    );
}

#[test]
fn element_that_was_read_must_not_be_lost() {
    let start = "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; info 0 add 2; invoke 1 read nil; ok 1 read [1 2]";
    let is_valid_with = |last: &str| {
        let text = format!("{start}; invoke 1 read nil; ok 1 read {last}");
        is_valid(&text, ConsistencyModel::Eventual)
    };

    assert_eq!(is_valid_with("[2 1]"), Some(true));
    assert_eq!(is_valid_with("[1]"), Some(false));
}

#[test]
fn history_without_an_acknowledged_update_is_inconclusive() {
    let text = "invoke 0 add 1; info 0 add 1; invoke 1 read nil; ok 1 read []";
    assert_eq!(is_valid(text, ConsistencyModel::Eventual), None);
}

#[test]
fn marked_read_is_final_although_its_process_reads_again() {
    let is_valid_with = |mark: &str| {
        let history = read(&format!(
            "{{:type :invoke, :process 0, :f :add, :value 3}}
             {{:type :ok, :process 0, :f :add, :value 3}}
             {{:type :invoke, :process 1, :f :read, :value nil{mark}}}
             {{:type :ok, :process 1, :f :read, :value 0{mark}}}
             {{:type :invoke, :process 1, :f :read, :value nil}}
             {{:type :ok, :process 1, :f :read, :value 3}}"
        ));
        let model = infer_model(&history).unwrap();
        let verdicts = model.check(&history, ConsistencyModel::Eventual, SearchBudget::default());
        validity(&verdicts.unwrap()[0].verdict)
    };

    assert_eq!(is_valid_with(""), Some(true));
    assert_eq!(is_valid_with(", :final? true"), Some(false));
}
