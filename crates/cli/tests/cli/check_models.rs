//! Tests of `schism check` with models other than registers.

use super::test_dir::{TestDir, assert_contains, assert_mentions, collapse_whitespace};
use crate::exit;

/// A queue history in which one value is lost.
const LOST: &str = "{:type :invoke, :process 0, :f :enqueue, :value 1}
{:type :ok, :process 0, :f :enqueue, :value 1}
{:type :invoke, :process 1, :f :drain}
{:type :ok, :process 1, :f :drain, :value []}
";

/// Returns the invocation and the completion of an operation. Both have the additional `fields`.
fn completed(process: u32, f: &str, fields: &str) -> String {
    let event = |kind: &str| format!("{{:type :{kind}, :process {process}, :f :{f}{fields}}}\n");
    event("invoke") + &event("ok")
}

/// Returns an operation of process 1 that has no argument and returns `value`.
fn returned(f: &str, value: &str) -> String {
    format!("{{:type :invoke, :process 1, :f :{f}}}\n{{:type :ok, :process 1, :f :{f}, :value {value}}}\n")
}

fn acquire(process: u32) -> String {
    completed(process, "acquire", "")
}

fn release(process: u32) -> String {
    completed(process, "release", "")
}

#[test]
fn model_is_inferred_or_given() {
    let dir = TestDir::new();
    dir.write("lost.edn", LOST);
    dir.write("sound.edn", &LOST.replace("[]", "[1]"));

    let output = dir.run_expecting(exit::VIOLATION, "check lost.edn");
    assert_mentions(&output.out, "NOT linearizable (checked as a first-in, first-out queue)");
    assert_mentions(
        &output.out,
        "1, which client 0 (line 1) had enqueued, was in the queue and was never dequeued",
    );
    assert_mentions(&output.out, "line 3 client 1 drain -> []");
    assert!(output.out.lines().all(|line| line.len() <= 80), "{}", output.out);

    dir.run_expecting(exit::OK, "check sound.edn --model queue");
    dir.run_expecting(exit::BAD_INPUT, "check sound.edn --model set");
}

#[test]
fn nil_read_is_the_empty_state_of_the_inferred_model() {
    let dir = TestDir::new();
    let nil_read = returned("read", "nil");

    for (update, state, model) in [("add", "[5]", "set"), ("add", "5", "counter"), ("append", "[5]", "log")] {
        let update = completed(0, update, ", :value 5");
        let read = returned("read", state);

        dir.write("empty.edn", &format!("{nil_read}{update}{read}"));
        let output = dir.run_expecting(exit::OK, "check empty.edn --format json");
        assert_eq!(output.last()["model"], model);

        dir.write("lost.edn", &format!("{update}{read}{nil_read}"));
        dir.run_expecting(exit::VIOLATION, &format!("check lost.edn --model {model}"));
        assert_ne!(dir.run("check lost.edn").code, exit::OK, "{model}");
    }

    // This is correct for a counter, and a violation for a set.
    let updates = completed(0, "add", ", :value 1") + &completed(0, "add", ", :value -1");
    dir.write("either.edn", &(updates + &nil_read));
    let output = dir.run_expecting(exit::BAD_INPUT, "check either.edn");
    assert_mentions(&output.err, "--model set or --model counter");
}

#[test]
fn error_names_the_operation_that_prevents_inferring_the_model() {
    let dir = TestDir::new();

    // The update, a consistent query, the operation at fault, and the model.
    let cases = [
        ("add", ("read", "[5]"), ("final-read", "[5]"), "set"),
        ("add", ("read", "[5]"), ("read", "5"), "set"),
        ("add", ("read", "5"), ("read", "[5]"), "counter"),
        ("append", ("read", "[5]"), ("read", "5"), "log"),
        ("enqueue", ("dequeue", "nil"), ("peek", "5"), "queue"),
    ];
    for (update, (query, result), (odd_query, odd_result), model) in cases {
        let update = completed(0, update, ", :value 5");
        let consistent = returned(query, result).repeat(2);
        dir.write("odd.edn", &(update + &returned(odd_query, odd_result) + &consistent));

        let output = dir.run_expecting(exit::BAD_INPUT, "check odd.edn");
        assert_mentions(
            &output.err,
            &format!("line 3: this operation contradicts --model {model}"),
        );
    }
}

/// Several models can have the same operations but different guarantees. A history that violates the strictest model
/// may be valid under a weaker one, so the violation is reported only if the user names the model.
#[test]
fn ambiguous_violation_requires_model_option() {
    let dir = TestDir::new();
    let fenced = |process, fence: u32| completed(process, "acquire", &format!(", :value {{:fence {fence}}}"));
    let enqueued = completed(0, "enqueue", ", :value 1") + &completed(0, "enqueue", ", :value 2");
    let added = completed(0, "add", ", :value 1") + &completed(0, "add", ", :value 1");

    let cases = [
        // One process acquires the lock twice.
        ("mutex", acquire(0) + &acquire(0) + &release(0) + &release(0)),
        // Two processes hold it at once.
        ("mutex", acquire(0) + &acquire(1) + &release(0) + &release(1)),
        // The items are reordered.
        (
            "queue",
            enqueued.clone() + &returned("dequeue", "2") + &returned("dequeue", "1"),
        ),
        // The first item is skipped.
        ("queue", enqueued.clone() + &returned("dequeue", "2")),
        // The first item is delivered twice.
        (
            "queue",
            enqueued.clone() + &returned("dequeue", "1") + &returned("dequeue", "1"),
        ),
        // The set has a duplicate.
        ("set", added + &returned("read", "[1 1]")),
        // Maelstrom's counter may show additions late.
        (
            "counter",
            completed(0, "add", ", :value 1") + &returned("read", "0") + &returned("read", "1"),
        ),
        // The fencing token decreases from 4 to 3.
        ("mutex", fenced(0, 4) + &release(0) + &fenced(1, 3)),
    ];

    for (model, text) in cases {
        dir.write("doubt.edn", &text);
        let output = dir.run("check doubt.edn");
        let stderr = collapse_whitespace(&output.err);
        assert_eq!(output.code, exit::BAD_INPUT, "{text}{}{stderr}", output.out);
        assert!(
            stderr.contains(&format!("--model {model}")),
            "{text}{}{stderr}",
            output.out
        );
        assert_eq!(
            dir.run(&format!("check doubt.edn --model {model}")).code,
            exit::VIOLATION,
            "{text}"
        );
    }

    // A history that no kind of queue allows is a violation even without `--model`.
    dir.write("never.edn", &(enqueued + &returned("dequeue", "3")));
    dir.run_expecting(exit::VIOLATION, "check never.edn");
}

/// If the whole history is on one line, as `jq -c` writes it, the report identifies operations by event number instead
/// of line number.
#[test]
fn mutex_violation_shows_offending_operation() {
    let dir = TestDir::new();
    let event = |kind: &str, process: u32, f: &str| format!("{{:type :{kind}, :process {process}, :f :{f}}}\n");
    let text = [
        // Events 1 to 60 are irrelevant to the violation.
        (acquire(5) + &release(5)).repeat(15),
        acquire(1),
        // Event 63: process 3 takes over the lock from process 1.
        event("invoke", 3, "acquire"),
        event("invoke", 1, "release"),
        event("ok", 3, "acquire"),
        event("ok", 1, "release"),
        // Event 67: process 0 acquires the lock while process 3 still holds it.
        acquire(0),
    ]
    .concat();

    for (text, unit) in [(text.clone(), "line"), (text.replace('\n', " "), "event")] {
        dir.write("held.edn", &text);
        let stdout = collapse_whitespace(&dir.run_expecting(exit::VIOLATION, "check held.edn --model mutex").out);
        assert_mentions(&stdout, &format!("client 0 ({unit} 67) acquired the lock, but"));
        for shown in ["63 client 3 acquire", "67 client 0 acquire"] {
            assert!(stdout.contains(&format!("{unit} {shown}")), "{stdout}");
        }
        assert!(!stdout.contains(&format!("{unit} 1 ")), "{stdout}");
    }
}

#[test]
fn other_models_have_json_output_and_reject_register_options() {
    let dir = TestDir::new();
    dir.write("lost.edn", LOST);

    let output = dir.run("check lost.edn --format json");
    let line = output.last();
    assert_eq!(line["kind"], "check");
    assert_eq!(line["verdict"], "violation");
    assert_eq!(line["model"].as_str(), Some("queue"));
    assert_eq!(
        line["violations"][0]["lines"],
        serde_json::json!([3, 1]),
        "lines should be in the order of the description"
    );

    let output = dir.run_expecting(exit::USAGE, "check lost.edn --initial 0");
    assert_mentions(&output.err, "--initial");
}

#[test]
fn unsupported_workload_suggests_another_checker() {
    let dir = TestDir::new();
    for (model, f, value, checker) in [
        ("list-append", "txn", "[[:append :x 1]]", "Elle"),
        ("rw-register", "txn", "[[:w :x 1]]", "Elle"),
        ("bank", "transfer", "{:from 0, :to 1, :amount 5}", "Elle"),
        ("kafka", "send", "[[:send 1 7]]", "Maelstrom"),
    ] {
        let event = |kind| format!("{{:type :{kind}, :process 0, :f :{f}, :value {value}}}\n");
        dir.write("other.edn", &(event("invoke") + &event("ok")));

        let named = format!("--model {model}");
        for option in ["", "--model queue", "--model register", &named] {
            assert_mentions(
                &dir.run_expecting(exit::BAD_INPUT, &format!("check other.edn {option}"))
                    .err,
                checker,
            );
        }
    }
}

#[test]
fn balances_without_transfers_are_not_checked_as_another_model() {
    let dir = TestDir::new();
    let balances = "{:type :invoke, :process 1, :f :read}\n{:type :ok, :process 1, :f :read, :value {0 -5, 1 25}}\n";
    dir.write("bank.edn", balances);
    for option in ["", "--model bank"] {
        let output = dir.run_expecting(exit::BAD_INPUT, &format!("check bank.edn {option}"));
        assert_mentions(&output.err, "Elle");
    }
}

#[test]
fn consistency_option_does_not_select_the_model() {
    let dir = TestDir::new();
    dir.write("held.edn", &[acquire(0), acquire(1), release(0), release(1)].concat());

    dir.run_expecting(exit::BAD_INPUT, "check held.edn --consistency linearizable");
    dir.run_expecting(
        exit::VIOLATION,
        "check held.edn --consistency linearizable --model mutex",
    );
}

#[test]
fn unknown_or_undecidable_consistency_is_a_usage_error() {
    let dir = TestDir::new();
    dir.write("queue.edn", LOST);
    dir.write("register.txt", "0 :invoke :read nil\n0 :ok :read nil\n");

    for (file, level, code) in [
        ("queue.edn", "causal", 64),
        ("queue.edn", "eventual", 64),
        ("queue.edn", "linearizable", 1),
        ("register.txt", "eventual", 64),
        ("register.txt", "strict-serializable", 0),
    ] {
        let output = dir.run_expecting(code, &format!("check {file} --consistency {level}"));
        if code == 64 {
            assert_contains(&output.err, "linearizable");
        }
    }
}

#[test]
fn history_may_have_a_byte_order_mark_and_be_in_utf_16() {
    let dir = TestDir::new();
    for (code, history) in [
        (exit::VIOLATION, LOST.to_owned()),
        (exit::OK, LOST.replace("[]", "[1]")),
    ] {
        let text = format!("\u{feff}{}", history.replace('\n', "\r\n"));
        let little_endian: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big_endian: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();

        for encoded in [little_endian, big_endian, text.into_bytes()] {
            std::fs::write(dir.path("history"), encoded).unwrap();
            dir.run_expecting(code, "check history");
        }
    }
}

#[cfg(target_os = "linux")]
#[test]
fn huge_value_does_not_exhaust_memory() {
    let dir = TestDir::new();
    let items = "1,".repeat(8_000_000) + "1";
    let json_line = r#""key":1,"op":"put","val":1,"start":0,"end":1,"status":"ok""#;

    for (history, reason) in [
        (completed(0, "write", &format!(", :value [{items}]")), "elements"),
        (format!("0\t:invoke\t:write\t#{{{items}}}\n"), "elements"),
        (format!("{{{json_line},\"error\":[{items}]}}\n"), "its `error` is"),
    ] {
        dir.write("history", &history);
        let output = dir.run_in_shell("ulimit -v 655360; exec", "check history");
        assert_eq!(output.code, exit::BAD_INPUT, "{}", output.err);
        assert_mentions(&output.err, reason);
    }
}
