//! Tests of failures whose error reports the state of a key.

use super::{register, verdict, write_jepsen};
use schism_checks::linearizability::{CheckOptions, SearchBudget, check_columns};

/// Returns the verdict on a write of 1 to key 0 followed by `event`, such as `:fail :cas [0 [1 2]]`, with `error`.
/// Asserts that it is the same for EDN, for a `history.txt`, and after an export.
fn verdict_after_write(event: &str, error: &str) -> Option<bool> {
    let (completion, tested_call) = event.split_once(' ').unwrap();
    let write = ":write [0 1]";
    let events = [
        (":invoke", write, "nil"),
        (":ok", write, "nil"),
        (":invoke", tested_call, "nil"),
        (completion, tested_call, error),
    ];

    let mut edn = String::new();
    let mut text = String::new();
    for (kind, call, error) in events {
        let (f, value) = call.split_once(' ').unwrap();
        edn += &format!("{{:process 0, :type {kind}, :f {f}, :value {value}, :error {error}}}\n");
        text += &format!("0\t{kind}\t{f}\t{value}\t{}\n", error.replace('"', ""));
    }

    let columns = register(&edn);
    for other in [text, write_jepsen(&columns)] {
        assert_eq!(verdict(&register(&other)), verdict(&columns), "{other}");
    }
    verdict(&columns)
}

#[test]
fn error_must_agree_with_the_state_of_the_key() {
    let assert_verdicts = |error: &str, consistent: &str, contradictory: &str| {
        let verdict_of = |call| verdict_after_write(&format!(":fail {call}"), error);
        assert_eq!(verdict_of(consistent), Some(true), "{consistent} {error}");
        assert_eq!(verdict_of(contradictory), Some(false), "{contradictory} {error}");
    };

    assert_verdicts(
        "[:precondition-failed \"no match\"]",
        ":cas [0 [3 2]]",
        ":cas [0 [1 2]]",
    );
    assert_verdicts(":precondition-failed", ":cas [0 [nil 2]]", ":cas [9 [nil 2]]");
    assert_verdicts("[:key-does-not-exist \"no key\"]", ":cas [9 [3 2]]", ":cas [0 [3 2]]");
    assert_verdicts("[:key-does-not-exist]", ":cas [9 [nil 2]]", ":cas [0 [nil 2]]");
    assert_verdicts(":key-does-not-exist", ":read [9 nil]", ":read [0 nil]");
}

#[test]
fn failed_cas_does_not_hide_a_violation_that_needs_no_search() {
    let verdict_without_search = |read: u32| {
        let text = format!(
            "0 :invoke :write 1\n0 :ok :write 1\n0 :invoke :write 2\n0 :ok :write 2\n0 :invoke :cas [7 8]\n\
             0 :fail :cas [7 8] :precondition-failed\n0 :invoke :read nil\n0 :ok :read {read}\n"
        );
        let budget = SearchBudget {
            steps: 0,
            ..SearchBudget::default()
        };
        let options = CheckOptions {
            budget,
            ..CheckOptions::default()
        };
        check_columns(&register(&text), options).is_linearizable()
    };

    assert_eq!(verdict_without_search(1), Some(false));
    assert_eq!(verdict_without_search(2), None);
}

#[test]
fn other_failures_report_nothing() {
    for (event, error) in [
        (":fail :cas [0 [1 2]]", "nil"),
        (":fail :cas [0 [1 2]]", "[:abort \"precondition-failed\"]"),
        (":info :cas [0 [1 2]]", ":precondition-failed"),
        (":fail :read [0 nil]", ":precondition-failed"),
        (":fail :write [0 2]", ":key-does-not-exist"),
    ] {
        assert_eq!(verdict_after_write(event, error), Some(true), "{event} {error}");
    }
}
