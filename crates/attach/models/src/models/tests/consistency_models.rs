//! Tests of eventual consistency, in both directions.

use super::super::{ConsistencyModel, infer_model};
use super::handwritten_histories::{read, to_edn};
use super::validity;
use schism_checks::SearchBudget;

/// Returns whether the events are valid, or `None` if the check is inconclusive.
fn is_valid(text: &str, consistency: ConsistencyModel) -> Option<bool> {
    let history = read(&to_edn(text));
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
        expect(
            VALID,
            &[second_add("info"), read(ALICE, both_adds), read(BOB, first_add)],
        );
        expect(INVALID, &[read(BOB, no_adds), read(ALICE, first_add)]);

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
