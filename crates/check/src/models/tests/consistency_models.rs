//! Tests of bank histories and of eventual consistency, in both directions.

use super::super::{ConsistencyModel, infer_model};
use super::handwritten_histories::{events, read};
use crate::{ModelVerdict, SearchBudget};

/// Returns whether the events are valid, or `None` if the check is inconclusive.
fn is_valid(text: &str, consistency: Option<ConsistencyModel>, budget: SearchBudget) -> Option<bool> {
    let history = read(&events(text, false));
    let model = infer_model(&history).unwrap_or_else(|| panic!("cannot infer a model: {text}"));
    let consistency = consistency.unwrap_or(model.consistency_models[0]);
    match model.check(&history, consistency, budget).unwrap().remove(0).verdict {
        ModelVerdict::Valid => Some(true),
        ModelVerdict::Invalid(_) => Some(false),
        ModelVerdict::Inconclusive(_) => None,
    }
}

fn transfer(outcome: &str, amount: i64) -> String {
    let value = format!("{{:from 0, :to 1, :amount {amount}}}");
    format!("invoke 0 transfer {value}; {outcome} 0 transfer {value}")
}

/// Returns a read of two accounts that started with 5000 each.
fn balances(moved: i64) -> String {
    format!("invoke 1 read nil; ok 1 read {{0 {}, 1 {}}}", 5000 - moved, 5000 + moved)
}

#[test]
fn transfers_must_explain_balances() {
    // Each case has the verdicts for snapshot isolation and for strict serializability.
    for (operations, expected) in [
        (vec![balances(0), transfer("ok", 5), transfer("fail", 3), balances(5)], [true, true]),
        (vec![balances(0), transfer("info", 5), balances(0), balances(5)], [true, true]),
        (vec![transfer("ok", 5), balances(5), transfer("ok", 2), balances(7)], [true, true]),
        // A stale snapshot.
        (vec![balances(0), transfer("ok", 5), balances(5), balances(0)], [true, false]),
        // A failed transfer is visible.
        (vec![balances(0), transfer("fail", 5), balances(5)], [false, false]),
        (vec![transfer("ok", 5), balances(5), transfer("fail", 3), balances(8)], [false, false]),
        // A transfer is applied twice, or before it was invoked.
        (vec![balances(0), transfer("info", 5), balances(5), balances(10)], [false, false]),
        (vec![balances(0), balances(5), transfer("info", 5)], [false, false]),
        // A long fork: each snapshot has one transfer but not the other.
        (vec![balances(0), transfer("ok", 5), transfer("ok", 3), balances(5), balances(3)], [false, false]),
    ] {
        let text = operations.join("; ");
        let verdicts = [None, Some(ConsistencyModel::STRICT_SERIALIZABLE)]
            .map(|consistency| is_valid(&text, consistency, SearchBudget::default()));
        assert_eq!(verdicts, expected.map(Some), "{text}");
    }
}

#[test]
fn bank_with_many_indeterminate_transfers_is_decided_within_budget() {
    let mut operations = vec![balances(0)];
    for round in 1..=60 {
        operations.extend([transfer("info", 100 + round), transfer("info", 2), transfer("ok", 1), balances(3 * round)]);
    }
    let within = |steps| is_valid(&operations.join("; "), None, SearchBudget { steps, ..SearchBudget::default() });
    assert_eq!((within(50_000), within(10)), (Some(true), None));
}

#[test]
fn eventual_consistency_depends_on_final_reads() {
    for (none, one, two) in [("[]", "[1]", "[1 2]"), ("0", "1", "3")] {
        let read = |process: u32, value: &str| format!("invoke {process} read nil; ok {process} read {value}");
        let stale = format!("invoke 0 add 1; ok 0 add 1; {}", read(1, none));
        for (rest, expected) in [
            (format!("{}; {}", read(1, one), read(2, one)), Some(true)),
            (format!("invoke 0 add 2; info 0 add 2; {}; {}", read(1, two), read(2, one)), Some(true)),
            (format!("{}; {}", read(2, none), read(1, one)), Some(false)),
            (format!("invoke 0 add 2; fail 0 add 2; {}", read(1, two)), Some(false)),
            (format!("{}; invoke 0 add 2; ok 0 add 2; {}", read(1, two), read(1, two)), Some(false)),
            (format!("{}; invoke 2 read nil; info 2 read nil", read(1, one)), None),
            ("invoke 0 add 2; ok 0 add 2".to_owned(), None),
        ] {
            let text = format!("{stale}; {rest}");
            assert_eq!(is_valid(&text, Some(ConsistencyModel::Eventual), SearchBudget::default()), expected, "{text}");
            assert_eq!(is_valid(&text, None, SearchBudget::default()), Some(false), "{text}");
        }
    }
}
