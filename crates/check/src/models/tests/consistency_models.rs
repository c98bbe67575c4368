//! Tests of eventual consistency, in both directions.

use super::super::{ConsistencyModel, infer_model};
use super::handwritten_histories::{read, to_edn};
use super::validity;
use crate::SearchBudget;

/// Returns whether the events are valid, or `None` if the check is inconclusive.
fn is_valid(text: &str, consistency: ConsistencyModel) -> Option<bool> {
    let history = read(&to_edn(text));
    let model = infer_model(&history).unwrap_or_else(|| panic!("cannot infer a model: {text}"));
    let verdicts = model.check(&history, consistency, SearchBudget::default()).unwrap();
    validity(&verdicts[0].verdict)
}

#[test]
fn eventual_consistency_depends_on_final_reads() {
    // The results of a read of a set and of a counter: without adds, after an add of 1, and after adds of 1 and 2.
    for (none, one, two) in [("[]", "[1]", "[1 2]"), ("0", "1", "3")] {
        let read = |process: u32, value: &str| format!("invoke {process} read nil; ok {process} read {value}");
        let stale = format!("invoke 0 add 1; ok 0 add 1; {}", read(1, none));

        for (rest, expected) in [
            (format!("{}; {}", read(1, one), read(2, one)), Some(true)),
            (
                format!("invoke 0 add 2; info 0 add 2; {}; {}", read(1, two), read(2, one)),
                Some(true),
            ),
            (format!("{}; {}", read(2, none), read(1, one)), Some(false)),
            (format!("invoke 0 add 2; fail 0 add 2; {}", read(1, two)), Some(false)),
            (
                format!("{}; invoke 0 add 2; ok 0 add 2; {}", read(1, two), read(1, two)),
                Some(false),
            ),
            (format!("{}; invoke 2 read nil; info 2 read nil", read(1, one)), None),
            ("invoke 0 add 2; ok 0 add 2".to_owned(), None),
        ] {
            let text = format!("{stale}; {rest}");
            assert_eq!(is_valid(&text, ConsistencyModel::Eventual), expected, "{text}");
            assert_eq!(is_valid(&text, ConsistencyModel::Linearizable), Some(false), "{text}");
        }
    }
}
