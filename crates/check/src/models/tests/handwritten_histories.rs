//! Hand-written histories in EDN and JSON, with their expected verdicts and explanations.

use super::super::ConsistencyModel::Linearizable;
use super::super::{MODELS, infer_model};
use crate::ModelVerdict;
use crate::history::formats::{HistoryFileContents, RawHistory, parse_history};
use crate::linearizability::SearchBudget;

/// The events, the model name (`None` to infer it), the expected validity (`None` for inconclusive), and a fragment of
/// the expected output.
type Case = (&'static str, Option<&'static str>, Option<bool>, &'static str);

/// Each event is a type, a process, an operation name and a value.
const CASES: &[Case] = &[
    // The format of Jepsen's etcd test.
    (
        "invoke 0 write [7 [nil 3]]; ok 0 write [7 [1 3]]; invoke 0 cas [7 [nil [3 4]]]; ok 0 cas [7 [2 [3 4]]]; \
         invoke 1 read [7 [nil nil]]; ok 1 read [7 [2 4]]",
        None,
        Some(true),
        "versioned-register",
    ),
    (
        "invoke 0 write [nil 3]; ok 0 write [1 3]; invoke 0 write [nil 4]; ok 0 write [2 4]; invoke 1 read [nil nil]; ok 1 read [1 3]",
        None,
        Some(false),
        "client 0 (line 3) had created version 2, but afterwards client 1 (line 5) saw version 1",
    ),
    // Logs.
    (
        "invoke 0 append 7; ok 0 append 7; invoke 1 read 9223372036854775807; ok 1 read [7]",
        None,
        Some(false),
        "read 7 at index 9223372036854775807, but fewer",
    ),
    (
        "invoke 0 append 7; ok 0 append [7 0]; invoke 1 read nil; ok 1 read [7]",
        None,
        Some(true),
        "log",
    ),
    (
        "invoke 0 append 1; ok 0 append 1; invoke 0 append 2; ok 0 append 2; invoke 1 read nil; ok 1 read [1]",
        None,
        Some(false),
        "2 was lost: client 0 (line 3) had appended it, but it was absent from a later read by client 1 (line 5)",
    ),
    // An indeterminate append can account for an earlier log index only if it was invoked before the later append
    // completed.
    (
        "invoke 1 append 2; invoke 0 append 1; ok 0 append [1 1]; info 1 append 2",
        Some("log"),
        Some(true),
        "log",
    ),
    (
        "invoke 0 append 1; ok 0 append [1 1]; invoke 1 append 2; info 1 append 2",
        Some("log"),
        Some(false),
        "no append can account for the one at index 0",
    ),
    // Queues.
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 dequeue nil; ok 1 dequeue 1; \
         invoke 1 drain nil; ok 1 drain [2]",
        None,
        Some(true),
        "queue",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 dequeue nil; ok 1 dequeue 2; \
         invoke 1 dequeue nil; ok 1 dequeue 1",
        None,
        Some(false),
        "1 was overtaken by 2: client 0 (line 1) had enqueued 1 before client 0 (line 3) started to enqueue 2",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 drain nil; ok 1 drain [1]",
        None,
        Some(false),
        "drained the queue until it was empty, but 2, which client 0 (line 3) had enqueued, was in the queue and was \
         never dequeued",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; ok 1 dequeue 1; invoke 2 dequeue nil; ok 2 dequeue 1",
        None,
        Some(false),
        "1 was dequeued twice",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; info 1 dequeue nil",
        None,
        None,
        "no dequeue was acknowledged",
    ),
    // An indeterminate dequeue can account for one missing value, but not two.
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; info 1 dequeue nil; invoke 2 drain nil; ok 2 drain []",
        None,
        Some(true),
        "",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 dequeue nil; info 1 dequeue nil; \
         invoke 2 drain nil; ok 2 drain []",
        None,
        Some(false),
        "only 1 indeterminate dequeue can have removed them in time",
    ),
    // Sets.
    (
        "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; info 0 add 2; invoke 1 read nil; ok 1 read #{1}",
        None,
        Some(true),
        "",
    ),
    (
        "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; ok 0 add 2; invoke 1 read nil; ok 1 read [2]",
        None,
        Some(false),
        "1 was lost: client 1 (line 5) did not see 1, which client 0 (line 1) had added earlier",
    ),
    (
        "invoke 0 add 1; ok 0 add 1",
        Some("set"),
        None,
        "the set was never read",
    ),
    // A client may choose the element to add. In that case, the element appears only in the response.
    (
        "invoke 0 add nil; ok 0 add [1 14]; invoke 1 read nil; ok 1 read [[1 14]]",
        None,
        Some(true),
        "set",
    ),
    (
        "invoke 0 add nil; info 0 add nil; invoke 2 add nil; ok 2 add 5; invoke 1 read nil; ok 1 read [5 17]",
        None,
        None,
        "the add at line 1 has an unknown outcome and value",
    ),
    // The keys are `[1 2]` and `[3 4]`.
    (
        "invoke 0 add [[1 2] 5]; ok 0 add [[1 2] 5]; invoke 0 add [[3 4] 6]; ok 0 add [[3 4] 6]; invoke 1 read [[1 2] nil]; \
         ok 1 read [[1 2] [5]]",
        None,
        Some(true),
        "set",
    ),
    (
        "invoke 0 enqueue nil; ok 0 enqueue 17; invoke 1 dequeue nil; ok 1 dequeue 17",
        None,
        Some(true),
        "queue",
    ),
    (
        "invoke 0 append nil; ok 0 append [17 0]; invoke 1 read nil; ok 1 read [17]",
        Some("log"),
        Some(true),
        "log",
    ),
    (
        "invoke 0 broadcast 1; ok 0 broadcast 1; invoke 1 read nil; ok 1 read [1]",
        None,
        Some(true),
        "set",
    ),
    // Counters.
    (
        "invoke 0 add 1; ok 0 add 1; invoke 0 add 2; info 0 add 2; invoke 1 read nil; ok 1 read 3",
        None,
        Some(true),
        "",
    ),
    (
        "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 0",
        None,
        Some(false),
        "sum to at least 1",
    ),
    (
        "invoke 0 inc nil; ok 0 inc nil; invoke 0 dec 3; ok 0 dec 3; invoke 1 read nil; ok 1 read -2",
        None,
        Some(true),
        "",
    ),
    // An add may return either the old total or the new total, but all adds must follow the same convention.
    (
        "invoke 0 add 1; ok 0 add 1; invoke 0 add 1; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        None,
        Some(true),
        "",
    ),
    (
        "invoke 0 add 1; ok 0 add 0; invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 2",
        None,
        Some(true),
        "",
    ),
    (
        "invoke 0 add 1; ok 0 add 0; invoke 0 add 1; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "received a response that no linearization explains",
    ),
    (
        "invoke 0 add 1; ok 0 add 7; invoke 1 add 1; ok 1 add 7; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "client 0 (line 1) received 7, but the adds invoked before its completion sum to at most 1",
    ),
    // Without an amount, a numeric result must be the total.
    (
        "invoke 0 inc nil; ok 0 inc 2; invoke 0 inc nil; ok 0 inc 1; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "",
    ),
    // However, 1 could also be the amount added.
    (
        "invoke 0 inc nil; ok 0 inc 1; invoke 0 inc nil; ok 0 inc 1; invoke 1 read nil; ok 1 read 2",
        None,
        None,
        "an inc returned 1",
    ),
    // A read after an add does not reveal the initial value.
    (
        "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "at most 1",
    ),
    (
        "invoke 0 inc nil; ok 0 inc 1; invoke 0 inc nil; ok 0 inc 2; invoke 1 read nil; ok 1 read 2",
        None,
        Some(true),
        "",
    ),
    // The counter may be absent before the first add.
    (
        "invoke 1 read nil; ok 1 read nil; invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 1",
        Some("counter"),
        Some(true),
        "",
    ),
    // The result could be either the amount added or the total.
    (
        "invoke 0 add nil; ok 0 add 1; invoke 0 add nil; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        None,
        None,
        "invoked an add without an amount",
    ),
    // Locks.
    (
        "invoke 0 lock nil; ok 0 lock nil; invoke 0 unlock nil; ok 0 unlock nil",
        None,
        Some(true),
        "mutex",
    ),
    (
        "invoke 0 acquire nil; ok 0 acquire {:fence 4}; invoke 0 release nil; ok 0 release {:fence 0}; invoke 1 acquire nil; \
         ok 1 acquire {:fence 5}",
        None,
        Some(true),
        "mutex",
    ),
    (
        "invoke 0 acquire nil; ok 0 acquire {:fence 4}; invoke 0 release nil; ok 0 release {:fence 0}; invoke 1 acquire nil; \
         ok 1 acquire {:fence 3}",
        None,
        Some(false),
        "fencing tokens must increase, but client 0 (line 1) acquired the lock with token 4, and afterwards client 1 (line 5) acquired it \
         with token 3",
    ),
    // The acquires overlap, but their order is known.
    (
        "invoke 0 acquire nil; invoke 1 acquire nil; ok 0 acquire {:fence 5}; invoke 0 release nil; ok 0 release nil; \
         ok 1 acquire {:fence 4}",
        None,
        Some(false),
        "client 1 (line 2) received a response that no linearization explains",
    ),
    // One of the other two clients held the lock, but the history does not show which.
    (
        "invoke 5 acquire nil; ok 5 acquire nil; invoke 5 release nil; ok 5 release nil; invoke 1 acquire nil; \
         ok 1 acquire nil; invoke 3 acquire nil; invoke 1 release nil; ok 3 acquire nil; ok 1 release nil; \
         invoke 0 acquire nil; ok 0 acquire nil",
        None,
        Some(false),
        "client 0 (line 11) acquired the lock, but no order of the preceding operations leaves the lock free",
    ),
    (
        "invoke 0 acquire nil; ok 0 acquire nil; invoke 0 release nil; ok 0 release nil; invoke 1 acquire nil; ok 1 acquire nil",
        None,
        Some(true),
        "mutex",
    ),
    (
        "invoke 0 acquire nil; ok 0 acquire nil; invoke 1 acquire nil; ok 1 acquire nil; invoke 0 release nil; ok 0 release nil",
        None,
        Some(false),
        "client 1 (line 3) acquired the lock while it was held by client 0 (line 1), which released it only \
         later (line 5)",
    ),
    // Without an acknowledged read, no model passes.
    (
        "invoke 0 add 1; ok 0 add 1; invoke 1 read nil; fail 1 read nil",
        None,
        None,
        "the set was never read",
    ),
    (
        "invoke 0 add 1; ok 0 add 1; invoke 0 add 1; ok 0 add 1",
        None,
        None,
        "the counter was never read",
    ),
    (
        "invoke 0 add 1; ok 0 add 0; invoke 1 read nil; info 1 read nil",
        Some("counter"),
        None,
        "no read was",
    ),
    (
        "invoke 0 append 7; ok 0 append [7 0]; invoke 1 read nil; info 1 read nil",
        None,
        None,
        "no read was",
    ),
    (
        "invoke 0 write [nil 3]; ok 0 write [1 3]; invoke 1 read [nil nil]",
        None,
        None,
        "no read was",
    ),
    (
        "invoke 0 write [nil 3]; ok 0 write [nil 3]",
        Some("versioned-register"),
        None,
        "no response reveals",
    ),
];

/// Formats the events as Jepsen EDN or as JSON.
pub(super) fn events(text: &str, json: bool) -> String {
    let event = |text: &str| {
        let mut fields = text.trim().splitn(4, ' ');
        let mut next_field = || fields.next().expect("an event should have four fields");
        let (kind, process, f, value) = (next_field(), next_field(), next_field(), next_field());
        match json {
            false => format!("{{:type :{kind}, :process {process}, :f :{f}, :value {value}}}\n"),
            true => {
                let value = value
                    .replace("nil", "null")
                    .replace("] [", "], [")
                    .replace(" ", ", ")
                    .replace(",,", ",");
                let value = value.replace("#{1}", "[1]");
                format!("{{\"type\": \"{kind}\", \"process\": {process}, \"f\": \"{f}\", \"value\": {value}}}\n")
            }
        }
    };
    text.split(';').map(event).collect()
}

pub(super) fn read(text: &str) -> RawHistory {
    match parse_history(text.as_bytes(), None).unwrap() {
        HistoryFileContents::Events(history) => history,
        HistoryFileContents::Register(_) => panic!("expected events: {text}"),
    }
}

#[test]
fn each_model_gives_expected_verdict_and_explanation() {
    for &(text, model_name, expected, fragment) in CASES {
        for json in [false, true] {
            // Maps cannot be translated to JSON by simple substitution.
            if json && text.contains(":fence") {
                continue;
            }
            let history = read(&events(text, json));
            let model = match model_name {
                Some(name) => MODELS.iter().find(|model| model.name == name),
                None => infer_model(&history),
            };
            let model = model.unwrap_or_else(|| panic!("cannot infer a model: {text}"));
            let verdict = model
                .check(&history, model.consistency_models[0], SearchBudget::default())
                .unwrap()
                .remove(0)
                .verdict;
            let (actual, output) = match &verdict {
                ModelVerdict::Valid => (Some(true), model.name),
                ModelVerdict::Invalid(evidence) => (Some(false), evidence[0].message.as_str()),
                ModelVerdict::Inconclusive(reason) => (None, reason.as_str()),
            };
            // Names are quoted in JSON, so the fragment would not match.
            let has_fragment = json || output.contains(fragment);
            assert!(
                actual == expected && has_fragment,
                "{text}\nexpected {expected:?} with `{fragment}`, found:\n{verdict:#?}"
            );
        }
    }
}

#[test]
fn unsupported_operation_is_rejected() {
    let queue = MODELS.iter().find(|model| model.name == "queue").unwrap();
    let error = queue
        .check(
            &read(&events("invoke 0 push 1; ok 0 push 1", false)),
            Linearizable,
            SearchBudget::default(),
        )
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
    let history = read(&events(
        "invoke 0 add 1; ok 0 add 2; invoke 0 read nil; ok 0 read [1]",
        false,
    ));
    assert!(
        set.check(&history, Linearizable, SearchBudget::default())
            .unwrap_err()
            .reason
            .contains("found 2")
    );
}

#[test]
fn unsupported_workloads_suggest_another_checker() {
    for (text, line, checker) in [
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
        let error = parse_history(events(text, false).as_bytes(), None).unwrap_err();
        assert!(error.line == line && error.reason.contains(checker), "{text}: {error}");
    }
    for text in [
        "{:process 3, :type :invoke, :value [[:r 1 nil] [:append 2 3]]}\n",
        "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :txn [[:append 1 2]]\n",
        "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :transfer {:from 0, :to 1, :amount 5}\n",
    ] {
        let error = parse_history(text.as_bytes(), None).unwrap_err();
        assert!(error.reason.contains("Elle"), "{text}: {error}");
    }
}
