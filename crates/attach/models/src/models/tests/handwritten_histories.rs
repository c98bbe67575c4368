//! Fixed histories in EDN and JSON, with their expected verdicts and explanations.

use super::super::ConsistencyModel::Linearizable;
use super::super::{MODELS, infer_model};
use crate::history::formats::{HistoryFileContents, RawHistory, parse_history};
use schism_checks::ModelVerdict;
use schism_checks::linearizability::SearchBudget;

/// A history and its expected verdict.
struct Case {
    /// The events, separated by semicolons. Each is a type, a process, an operation name and a value.
    events: &'static str,
    /// The name of the model, or `None` to infer it.
    model: Option<&'static str>,
    /// The expected validity, or `None` if the check is inconclusive.
    is_valid: Option<bool>,
    /// A part of the explanation or, for a valid history, of the model's name.
    fragment: &'static str,
}

const CASES: &[Case] = &[
    // The format of Jepsen's etcd test.
    Case {
        events: "invoke 0 write [7 [nil 3]]; ok 0 write [7 [1 3]]; invoke 0 cas [7 [nil [3 4]]]; \
                 ok 0 cas [7 [2 [3 4]]]; invoke 1 read [7 [nil nil]]; ok 1 read [7 [2 4]]",
        model: None,
        is_valid: Some(true),
        fragment: "versioned-register",
    },
    Case {
        events: "invoke 0 write [nil 3]; ok 0 write [1 3]; invoke 0 write [nil 4]; ok 0 write [2 4]; \
                 invoke 1 read [nil nil]; ok 1 read [1 3]",
        model: None,
        is_valid: Some(false),
        fragment: "client 0 (line 3) had created version 2, but afterwards client 1 (line 5) saw version 1",
    },
    // Logs.
    Case {
        events: "invoke 0 append 7; ok 0 append 7; invoke 1 read 9223372036854775807; ok 1 read [7]",
        model: None,
        is_valid: Some(false),
        fragment: "read 7 at index 9223372036854775807, but fewer",
    },
    Case {
        events: "invoke 0 append 7; ok 0 append [7 0]; invoke 1 read nil; ok 1 read [7]",
        model: None,
        is_valid: Some(true),
        fragment: "log",
    },
    Case {
        events: "invoke 0 append 1; ok 0 append 1; invoke 0 append 2; ok 0 append 2; invoke 1 read nil; ok 1 read [1]",
        model: None,
        is_valid: Some(false),
        fragment: "2 was lost: client 0 (line 3) had appended it, but it was absent from a later read by client 1 \
                   (line 5)",
    },
    // An indeterminate append can account for an earlier log index only if it was invoked before the later append
    // completed.
    Case {
        events: "invoke 1 append 2; invoke 0 append 1; ok 0 append [1 1]; info 1 append 2",
        model: Some("log"),
        is_valid: Some(true),
        fragment: "log",
    },
    Case {
        events: "invoke 0 append 1; ok 0 append [1 1]; invoke 1 append 2; info 1 append 2",
        model: Some("log"),
        is_valid: Some(false),
        fragment: "no append can account for the one at index 0",
    },
    // Queues.
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 dequeue nil; \
                 ok 1 dequeue 1; invoke 1 drain nil; ok 1 drain [2]",
        model: None,
        is_valid: Some(true),
        fragment: "queue",
    },
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 dequeue nil; \
                 ok 1 dequeue 2; invoke 1 dequeue nil; ok 1 dequeue 1",
        model: None,
        is_valid: Some(false),
        fragment: "1 was overtaken by 2: client 0 (line 1) had enqueued 1 before client 0 (line 3) started to enqueue \
                   2",
    },
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 drain nil; \
                 ok 1 drain [1]",
        model: None,
        is_valid: Some(false),
        fragment: "drained the queue until it was empty, but 2, which client 0 (line 3) had enqueued, was in the queue \
                   and was never dequeued",
    },
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; ok 1 dequeue 1; invoke 2 dequeue nil; \
                 ok 2 dequeue 1",
        model: None,
        is_valid: Some(false),
        fragment: "1 was dequeued twice",
    },
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; info 1 dequeue nil",
        model: None,
        is_valid: None,
        fragment: "no dequeue was acknowledged",
    },
    // An indeterminate dequeue can account for one missing value, but not two.
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; info 1 dequeue nil; invoke 2 drain nil; \
                 ok 2 drain []",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    Case {
        events: "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 dequeue nil; \
                 info 1 dequeue nil; invoke 2 drain nil; ok 2 drain []",
        model: None,
        is_valid: Some(false),
        fragment: "only 1 indeterminate dequeue can have removed them in time",
    },
    // Sets.
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; info 0 add 2; invoke 1 read nil; ok 1 read #{1}",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; ok 0 add 2; invoke 1 read nil; ok 1 read [2]",
        model: None,
        is_valid: Some(false),
        fragment: "1 was lost: client 1 (line 5) did not see 1, which client 0 (line 1) had added earlier",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 1",
        model: Some("set"),
        is_valid: None,
        fragment: "the set was never read",
    },
    // A client may choose the element to add. In that case, the element appears only in the response.
    Case {
        events: "invoke 0 add nil; ok 0 add [1 14]; invoke 1 read nil; ok 1 read [[1 14]]",
        model: None,
        is_valid: Some(true),
        fragment: "set",
    },
    Case {
        events: "invoke 0 add nil; info 0 add nil; invoke 2 add nil; ok 2 add 5; invoke 1 read nil; ok 1 read [5 17]",
        model: None,
        is_valid: None,
        fragment: "the add at line 1 has an unknown outcome and value",
    },
    // The keys are `[1 2]` and `[3 4]`.
    Case {
        events: "invoke 0 add [[1 2] 5]; ok 0 add [[1 2] 5]; invoke 0 add [[3 4] 6]; ok 0 add [[3 4] 6]; \
                 invoke 1 read [[1 2] nil]; ok 1 read [[1 2] [5]]",
        model: None,
        is_valid: Some(true),
        fragment: "set",
    },
    Case {
        events: "invoke 0 enqueue nil; ok 0 enqueue 17; invoke 1 dequeue nil; ok 1 dequeue 17",
        model: None,
        is_valid: Some(true),
        fragment: "queue",
    },
    Case {
        events: "invoke 0 append nil; ok 0 append [17 0]; invoke 1 read nil; ok 1 read [17]",
        model: Some("log"),
        is_valid: Some(true),
        fragment: "log",
    },
    Case {
        events: "invoke 0 broadcast 1; ok 0 broadcast 1; invoke 1 read nil; ok 1 read [1]",
        model: None,
        is_valid: Some(true),
        fragment: "set",
    },
    // Counters.
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; info 0 add 2; invoke 1 read nil; ok 1 read 3",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 0",
        model: None,
        is_valid: Some(false),
        fragment: "sum to at least 1",
    },
    Case {
        events: "invoke 0 inc nil; ok 0 inc nil; invoke 0 dec 3; ok 0 dec 3; invoke 1 read nil; ok 1 read -2",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    // An add may return either the old total or the new total, but all adds must follow the same convention.
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 0 add 1; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 0; invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 0; invoke 0 add 1; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(false),
        fragment: "received a response that no linearization explains",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 7; invoke 1 add 1; ok 1 add 7; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(false),
        fragment: "client 0 (line 1) received 7, but the adds invoked before its completion sum to at most 1",
    },
    // Without an amount, a numeric result must be the total.
    Case {
        events: "invoke 0 inc nil; ok 0 inc 2; invoke 0 inc nil; ok 0 inc 1; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(false),
        fragment: "",
    },
    // However, 1 could also be the amount added.
    Case {
        events: "invoke 0 inc nil; ok 0 inc 1; invoke 0 inc nil; ok 0 inc 1; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: None,
        fragment: "an inc returned 1",
    },
    // A read after an add does not reveal the initial value.
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(false),
        fragment: "at most 1",
    },
    Case {
        events: "invoke 0 inc nil; ok 0 inc 1; invoke 0 inc nil; ok 0 inc 2; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: Some(true),
        fragment: "",
    },
    // The counter may be absent before the first add.
    Case {
        events: "invoke 1 read nil; ok 1 read nil; invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 1",
        model: Some("counter"),
        is_valid: Some(true),
        fragment: "",
    },
    // The result could be either the amount added or the total.
    Case {
        events: "invoke 0 add nil; ok 0 add 1; invoke 0 add nil; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        model: None,
        is_valid: None,
        fragment: "invoked an add without an amount",
    },
    // Locks.
    Case {
        events: "invoke 0 lock nil; ok 0 lock nil; invoke 0 unlock nil; ok 0 unlock nil",
        model: None,
        is_valid: Some(true),
        fragment: "mutex",
    },
    Case {
        events: "invoke 0 acquire nil; ok 0 acquire {:fence 4}; invoke 0 release nil; ok 0 release {:fence 0}; \
                 invoke 1 acquire nil; ok 1 acquire {:fence 5}",
        model: None,
        is_valid: Some(true),
        fragment: "mutex",
    },
    Case {
        events: "invoke 0 acquire nil; ok 0 acquire {:fence 4}; invoke 0 release nil; ok 0 release {:fence 0}; \
                 invoke 1 acquire nil; ok 1 acquire {:fence 3}",
        model: None,
        is_valid: Some(false),
        fragment: "fencing tokens must increase, but client 0 (line 1) acquired the lock with token 4, and afterwards \
                   client 1 (line 5) acquired it with token 3",
    },
    // The acquires overlap, but their order is known.
    Case {
        events: "invoke 0 acquire nil; invoke 1 acquire nil; ok 0 acquire {:fence 5}; invoke 0 release nil; \
                 ok 0 release nil; ok 1 acquire {:fence 4}",
        model: None,
        is_valid: Some(false),
        fragment: "client 1 (line 2) received a response that no linearization explains",
    },
    // One of the other two clients held the lock, but the history does not show which.
    Case {
        events: "invoke 5 acquire nil; ok 5 acquire nil; invoke 5 release nil; ok 5 release nil; invoke 1 acquire nil; \
                 ok 1 acquire nil; invoke 3 acquire nil; invoke 1 release nil; ok 3 acquire nil; ok 1 release nil; \
                 invoke 0 acquire nil; ok 0 acquire nil",
        model: None,
        is_valid: Some(false),
        fragment: "client 0 (line 11) acquired the lock, but no order of the preceding operations leaves the lock free",
    },
    Case {
        events: "invoke 0 acquire nil; ok 0 acquire nil; invoke 0 release nil; ok 0 release nil; invoke 1 acquire nil; \
                 ok 1 acquire nil",
        model: None,
        is_valid: Some(true),
        fragment: "mutex",
    },
    Case {
        events: "invoke 0 acquire nil; ok 0 acquire nil; invoke 1 acquire nil; ok 1 acquire nil; invoke 0 release nil; \
                 ok 0 release nil",
        model: None,
        is_valid: Some(false),
        fragment: "client 1 (line 3) acquired the lock while it was held by client 0 (line 1), which released it only \
                   later (line 5)",
    },
    // Without an acknowledged read, no model passes.
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; fail 1 read nil",
        model: None,
        is_valid: None,
        fragment: "the set was never read",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 1; invoke 0 add 1; ok 0 add 1",
        model: None,
        is_valid: None,
        fragment: "the counter was never read",
    },
    Case {
        events: "invoke 0 add 1; ok 0 add 0; invoke 1 read nil; info 1 read nil",
        model: Some("counter"),
        is_valid: None,
        fragment: "no read was",
    },
    Case {
        events: "invoke 0 append 7; ok 0 append [7 0]; invoke 1 read nil; info 1 read nil",
        model: None,
        is_valid: None,
        fragment: "no read was",
    },
    Case {
        events: "invoke 0 write [nil 3]; ok 0 write [1 3]; invoke 1 read [nil nil]",
        model: None,
        is_valid: None,
        fragment: "no read was",
    },
    Case {
        events: "invoke 0 write [nil 3]; ok 0 write [nil 3]",
        model: Some("versioned-register"),
        is_valid: None,
        fragment: "no response reveals",
    },
];

/// Formats the events of a [`Case`] as Jepsen EDN.
pub(super) fn to_edn(events: &str) -> String {
    let format_event = |event: &str| {
        let [kind, process, f, value] = split_event(event);
        format!("{{:type :{kind}, :process {process}, :f :{f}, :value {value}}}\n")
    };
    events.split(';').map(format_event).collect()
}

/// Formats the events of a [`Case`] as JSON.
fn to_json(events: &str) -> String {
    let format_event = |event: &str| {
        let [kind, process, f, value] = split_event(event);
        let value = value
            .replace("nil", "null")
            .replace("] [", "], [")
            .replace(" ", ", ")
            .replace(",,", ",");
        let value = value.replace("#{1}", "[1]");
        format!("{{\"type\": \"{kind}\", \"process\": {process}, \"f\": \"{f}\", \"value\": {value}}}\n")
    };
    events.split(';').map(format_event).collect()
}

fn split_event(event: &str) -> [&str; 4] {
    let fields: Vec<&str> = event.trim().splitn(4, ' ').collect();
    fields.try_into().expect("an event should have four fields")
}

pub(super) fn read(text: &str) -> RawHistory {
    match parse_history(text.as_bytes(), None).unwrap() {
        HistoryFileContents::Events(history) => history,
        HistoryFileContents::Register(_) => panic!("expected events: {text}"),
    }
}

/// Asserts that `text` has the verdict of `case`. Returns the explanation or, if it is valid, the model's name.
fn assert_verdict(case: &Case, text: &str) -> String {
    let history = read(text);
    let model = match case.model {
        Some(name) => MODELS.iter().find(|model| model.name == name),
        None => infer_model(&history),
    };
    let model = model.unwrap_or_else(|| panic!("cannot infer a model: {text}"));

    let verdict = model
        .check(&history, model.consistency_models[0], SearchBudget::default())
        .unwrap()
        .remove(0)
        .verdict;
    assert_eq!(super::validity(&verdict), case.is_valid, "{text}{verdict:#?}");

    match verdict {
        ModelVerdict::Valid => model.name.to_owned(),
        ModelVerdict::Invalid(mut evidence) => evidence.remove(0).message,
        ModelVerdict::Inconclusive(reason) => reason,
    }
}

#[test]
fn each_model_gives_expected_verdict_and_explanation() {
    for case in CASES {
        let Case { events, fragment, .. } = *case;
        let output = assert_verdict(case, &to_edn(events));
        assert!(
            output.contains(fragment),
            "{events}\nexpected `{fragment}` in: {output}"
        );

        // Maps cannot be translated to JSON by simple substitution.
        if !events.contains(":fence") {
            assert_verdict(case, &to_json(events));
        }
    }
}

#[test]
fn unsupported_operation_is_rejected() {
    let queue = MODELS.iter().find(|model| model.name == "queue").unwrap();
    let history = read(&to_edn("invoke 0 push 1; ok 0 push 1"));

    let error = queue
        .check(&history, Linearizable, SearchBudget::default())
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "line 1: :push is not an operation of a first-in, first-out queue, which supports: enqueue, dequeue, \
         drain; if it is an alias of one of these, rename it"
    );
}

#[test]
fn set_rejects_add_that_returns_another_element() {
    let set = MODELS.iter().find(|model| model.name == "set").unwrap();
    let history = read(&to_edn("invoke 0 add 1; ok 0 add 2; invoke 0 read nil; ok 0 read [1]"));

    let error = set.check(&history, Linearizable, SearchBudget::default()).unwrap_err();
    assert!(error.reason.contains("found 2"));
}

#[test]
fn unsupported_workloads_suggest_another_checker() {
    // Each event becomes one line of the file.
    for (text, first_unsupported_line, checker) in [
        ("invoke 0 txn [[:append :x 1]]; ok 0 txn [[:append :x 1]]", 1, "Elle"),
        ("invoke 0 write 1; ok 0 write 1; invoke 0 txn [[:w :x 1]]", 3, "Elle"),
        (
            "invoke 0 read nil; ok 0 read {0 5, 1 5}; invoke 0 transfer {:from 0, :to 1, :amount 5}",
            3,
            "Elle",
        ),
        (
            "invoke 0 send [[:send 1 7]]; ok 0 send [[:send 1 [0 7]]]",
            1,
            "Maelstrom",
        ),
        (
            "invoke 0 poll [[:poll]]; ok 0 poll [[:poll {1 [[0 7]]}]]",
            1,
            "Maelstrom",
        ),
    ] {
        let error = parse_history(to_edn(text).as_bytes(), None).unwrap_err();
        assert_eq!(error.line, first_unsupported_line, "{text}: {error}");
        assert!(error.reason.contains(checker), "{text}: {error}");
    }
}

#[test]
fn transactions_in_other_notations_suggest_elle() {
    for text in [
        "{:process 3, :type :invoke, :value [[:r 1 nil] [:append 2 3]]}\n",
        "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :txn [[:append 1 2]]\n",
        "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :transfer {:from 0, :to 1, :amount 5}\n",
    ] {
        let error = parse_history(text.as_bytes(), None).unwrap_err();
        assert!(error.reason.contains("Elle"), "{text}: {error}");
    }
}
