//! Small histories by hand, in EDN and JSON, with what must be said of them.

use super::super::{MODELS, guess};
use crate::Finding;
use crate::history::formats::{Content, RawHistory, read_content};
use crate::linearizability::Budget;

/// Events, the model that is named, what is found (`None`: nobody knows), and words of the answer.
type Case = (&'static str, Option<&'static str>, Option<bool>, &'static str);

/// Each event is a line: type, process, name and value.
const CASES: &[Case] = &[
    // What etcd's own test and a test of a bank write.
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
        "client 0 (line 3) had made version 2 when client 1 (line 5) began, which saw version 1",
    ),
    ("invoke 0 read nil; ok 0 read {:alice 10, :bob 10}", None, Some(true), "bank"),
    (
        "invoke 0 transfer {:from 0, :to 1, :amount 5}; ok 0 transfer {:from 0, :to 1, :amount 5}; invoke 1 read nil; \
         ok 1 read {0 5, 1 10}; invoke 1 read nil; ok 1 read {0 5, 1 15}",
        None,
        Some(false),
        "in all accounts together",
    ),
    ("invoke 0 read nil; ok 0 read {0 -5, 1 25}", Some("bank"), Some(false), "it was overdrawn"),
    (
        "invoke 0 transfer {:from 0, :to 1, :amount 5}; ok 0 transfer {:from 0, :to 1, :amount 5}; invoke 1 read nil; \
         ok 1 read {}",
        None,
        Some(false),
        "read 0 in all accounts together, but client 0 (line 1) had transferred 5",
    ),
    // Logs.
    ("invoke 0 append 7; ok 0 append [7 0]; invoke 1 read nil; ok 1 read [7]", None, Some(true), "log"),
    (
        "invoke 0 append 1; ok 0 append 1; invoke 0 append 2; ok 0 append 2; invoke 1 read nil; ok 1 read [1]",
        None,
        Some(false),
        "2 is lost: client 0 (line 3) had appended it, and then client 1 (line 5) read without it",
    ),
    // What lies before it was appended by somebody without an answer, who must have begun in time.
    ("invoke 1 append 2; invoke 0 append 1; ok 0 append [1 1]; info 1 append 2", Some("log"), Some(true), "log"),
    (
        "invoke 0 append 1; ok 0 append [1 1]; invoke 1 append 2; info 1 append 2",
        Some("log"),
        Some(false),
        "nobody can have appended the one at index 0",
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
        "1 was overtaken by 2: client 0 (line 1) had enqueued 1 before client 0 (line 3) began to enqueue 2",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 0 enqueue 2; ok 0 enqueue 2; invoke 1 drain nil; ok 1 drain [1]",
        None,
        Some(false),
        "drained the queue until it was empty, but 2, which client 0 (line 3) had enqueued, was in it and never came out",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; ok 1 dequeue 1; invoke 2 dequeue nil; ok 2 dequeue 1",
        None,
        Some(false),
        "1 came out twice",
    ),
    (
        "invoke 0 enqueue 1; ok 0 enqueue 1; invoke 1 dequeue nil; info 1 dequeue nil",
        None,
        None,
        "no dequeue was answered",
    ),
    // A dequeue of unknown outcome may have taken what is missing, but only one.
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
        "only 1 dequeue of unknown outcome can have taken them in time",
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
        "1 is lost: client 1 (line 5) read without 1, which client 0 (line 1) had added before",
    ),
    ("invoke 0 add 1; ok 0 add 1", Some("set"), None, "the set was never read"),
    // A client may choose what it adds, and only the answer tells it.
    ("invoke 0 add nil; ok 0 add [1 14]; invoke 1 read nil; ok 1 read [[1 14]]", None, Some(true), "set"),
    (
        "invoke 0 add nil; info 0 add nil; invoke 2 add nil; ok 2 add 5; invoke 1 read nil; ok 1 read [5 17]",
        None,
        None,
        "nobody knows what the add of line 1 was given",
    ),
    // One key is `[1 2]`, another `[3 4]`.
    (
        "invoke 0 add [[1 2] 5]; ok 0 add [[1 2] 5]; invoke 0 add [[3 4] 6]; ok 0 add [[3 4] 6]; invoke 1 read [[1 2] nil]; \
         ok 1 read [[1 2] [5]]",
        None,
        Some(true),
        "set",
    ),
    ("invoke 0 enqueue nil; ok 0 enqueue 17; invoke 1 dequeue nil; ok 1 dequeue 17", None, Some(true), "queue"),
    ("invoke 0 append nil; ok 0 append [17 0]; invoke 1 read nil; ok 1 read [17]", Some("log"), Some(true), "log"),
    ("invoke 0 broadcast 1; ok 0 broadcast 1; invoke 1 read nil; ok 1 read [1]", None, Some(true), "set"),
    // Counters.
    ("invoke 0 add 1; ok 0 add 1; invoke 0 add 2; info 0 add 2; invoke 1 read nil; ok 1 read 3", None, Some(true), ""),
    ("invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 0", None, Some(false), "make at least 1"),
    (
        "invoke 0 inc nil; ok 0 inc nil; invoke 0 dec 3; ok 0 dec 3; invoke 1 read nil; ok 1 read -2",
        None,
        Some(true),
        "",
    ),
    // Adds that tell the sum, before or after, but not now this and now that.
    ("invoke 0 add 1; ok 0 add 1; invoke 0 add 1; ok 0 add 2; invoke 1 read nil; ok 1 read 2", None, Some(true), ""),
    ("invoke 0 add 1; ok 0 add 0; invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 2", None, Some(true), ""),
    (
        "invoke 0 add 1; ok 0 add 0; invoke 0 add 1; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "got an answer that no order of the operations explains",
    ),
    (
        "invoke 0 add 1; ok 0 add 7; invoke 1 add 1; ok 1 add 7; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "client 0 (line 1) was told 7, but all that anybody had tried to add by its end makes at most 1",
    ),
    // Without an amount, a number can only be the sum.
    (
        "invoke 0 inc nil; ok 0 inc 2; invoke 0 inc nil; ok 0 inc 1; invoke 1 read nil; ok 1 read 2",
        None,
        Some(false),
        "",
    ),
    // But 1 may be what was added as well.
    (
        "invoke 0 inc nil; ok 0 inc 1; invoke 0 inc nil; ok 0 inc 1; invoke 1 read nil; ok 1 read 2",
        None,
        None,
        "an inc was answered 1",
    ),
    // What was read after an add does not show where the counter began.
    ("invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 2", None, Some(false), "at most 1"),
    (
        "invoke 0 inc nil; ok 0 inc 1; invoke 0 inc nil; ok 0 inc 2; invoke 1 read nil; ok 1 read 2",
        None,
        Some(true),
        "",
    ),
    // Before the first add there may be nothing.
    (
        "invoke 1 read nil; ok 1 read nil; invoke 0 add 1; ok 0 add 1; invoke 1 read nil; ok 1 read 1",
        Some("counter"),
        Some(true),
        "",
    ),
    // Nobody knows whether it was told what it added, or the sum.
    (
        "invoke 0 add nil; ok 0 add 1; invoke 0 add nil; ok 0 add 2; invoke 1 read nil; ok 1 read 2",
        None,
        None,
        "was not given a number",
    ),
    // Locks.
    ("invoke 0 lock nil; ok 0 lock nil; invoke 0 unlock nil; ok 0 unlock nil", None, Some(true), "mutex"),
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
        "client 0 (line 1) acquired the lock with fence 4, and after that client 1 (line 5) with fence 3",
    ),
    // The acquires overlap, but their order is known.
    (
        "invoke 0 acquire nil; invoke 1 acquire nil; ok 0 acquire {:fence 5}; invoke 0 release nil; ok 0 release nil; \
         ok 1 acquire {:fence 4}",
        None,
        Some(false),
        "client 1 (line 2) got an answer that no order of the operations explains",
    ),
    // Nobody can say which of the two others held it, but only that one of them did.
    (
        "invoke 5 acquire nil; ok 5 acquire nil; invoke 5 release nil; ok 5 release nil; invoke 1 acquire nil; \
         ok 1 acquire nil; invoke 3 acquire nil; invoke 1 release nil; ok 3 acquire nil; ok 1 release nil; \
         invoke 0 acquire nil; ok 0 acquire nil",
        None,
        Some(false),
        "client 0 (line 11) acquired the lock, but in no order of what was answered by then was it free",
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
        "client 1 (line 3) acquired the lock while client 0 (line 1) held it, who released it only later (line 5)",
    ),
    // Transactions.
    (
        "invoke 0 txn [[:append :x 1] [:r :y nil]]; ok 0 txn [[:append :x 1] [:r :y []]]; invoke 1 txn [[:r :x nil]]; \
         ok 1 txn [[:r :x [1]]]",
        None,
        Some(true),
        "list-append",
    ),
    (
        "invoke 0 txn [[:append :x 1]]; ok 0 txn [[:append :x 1]]; invoke 1 txn [[:r :x nil]]; ok 1 txn [[:r :x []]]",
        None,
        Some(false),
        "client 1 (line 3) read :x without 1, which client 0 (line 1) appended",
    ),
    (
        "invoke 0 txn [[:append :x 1]]; ok 0 txn [[:append :x 1]]; invoke 1 txn [[:append :x 2]]; \
         ok 1 txn [[:append :x 2]]; invoke 2 txn [[:r :x nil]]; ok 2 txn [[:r :x [2]]]; invoke 2 txn [[:r :x nil]]; \
         ok 2 txn [[:r :x [2]]]",
        None,
        Some(false),
        "client 2 (line 5) read that order",
    ),
];

/// The events as Jepsen writes them, or in JSON.
fn events(text: &str, json: bool) -> String {
    let event = |text: &str| {
        let mut words = text.trim().splitn(4, ' ');
        let mut word = || words.next().expect("an event has four words");
        let (kind, process, f, value) = (word(), word(), word(), word());
        match json {
            false => format!("{{:type :{kind}, :process {process}, :f :{f}, :value {value}}}\n"),
            true => {
                let value = value.replace("nil", "null").replace("] [", "], [").replace(" ", ", ").replace(",,", ",");
                let value = value.replace(":append", "\"append\"").replace(":r", "\"r\"");
                let value = value.replace(":x", "\"x\"").replace(":y", "\"y\"").replace("#{1}", "[1]");
                format!("{{\"type\": \"{kind}\", \"process\": {process}, \"f\": \"{f}\", \"value\": {value}}}\n")
            }
        }
    };
    text.split(';').map(event).collect()
}

fn read(text: &str) -> RawHistory {
    match read_content(text.as_bytes(), None).unwrap() {
        Content::Events(history) => history,
        Content::Register(_) => panic!("these are events: {text}"),
    }
}

#[test]
fn each_object_is_judged_and_its_violation_explained() {
    for &(text, named, holds, words) in CASES {
        for json in [false, true] {
            // Maps have no such simple translation.
            if json && [":alice", ":amount", "{0", ":fence"].iter().any(|part| text.contains(part)) {
                continue;
            }
            let history = read(&events(text, json));
            let model = match named {
                Some(name) => MODELS.iter().find(|model| model.name == name),
                None => guess(&history),
            };
            let model = model.unwrap_or_else(|| panic!("no model leaves no doubt: {text}"));
            let finding = model.judge(&history, Budget::default()).unwrap().remove(0).finding;
            let (found, said) = match &finding {
                Finding::Holds => (Some(true), model.name),
                Finding::Broken(evidence) => (Some(false), evidence[0].sentence.as_str()),
                Finding::Undecided(why) => (None, why.as_str()),
            };
            // In JSON names have quotes.
            let is_said = json || said.contains(words);
            assert!(found == holds && is_said, "{text}\nis not {holds:?} with `{words}`:\n{finding:#?}");
        }
    }
}

#[test]
fn another_operation_is_refused() {
    let queue = MODELS.iter().find(|model| model.name == "queue").unwrap();
    let error = queue.judge(&read(&events("invoke 0 push 1; ok 0 push 1", false)), Budget::default()).unwrap_err();
    assert_eq!(
        error.to_string(),
        "line 1: :push is no operation of a first-in, first-out queue, which has: enqueue, dequeue, drain. If it is one of \
         these by another name, rename it"
    );
}

#[test]
fn unsupported_workloads_are_refused_with_a_pointer_to_another_checker() {
    for (text, line, checker) in [
        ("invoke 0 txn [[:append :x 1]]; ok 0 txn [[:append :x 1]]; invoke 0 txn [[:w :x 1]]", 3, "Elle"),
        ("invoke 0 send [[:send 1 7]]; ok 0 send [[:send 1 [0 7]]]", 1, "Maelstrom"),
        ("invoke 0 poll [[:poll]]; ok 0 poll [[:poll {1 [[0 7]]}]]", 1, "Maelstrom"),
    ] {
        let error = read_content(events(text, false).as_bytes(), None).unwrap_err();
        assert!(error.line == line && error.reason.contains(checker), "{text}: {error}");
    }
    // Without a write, only the value that was read shows that the keys are registers.
    let reads = read(&events("invoke 0 txn [[:r :x nil]]; ok 0 txn [[:r :x 1]]", false));
    let lists = MODELS.iter().find(|model| model.name == "list-append").unwrap();
    assert!(lists.judge(&reads, Budget::default()).unwrap_err().reason.contains("Elle"));
}
