//! Tests of `schism check` with models other than registers.

use super::test_dir::TestDir;

/// A queue history in which one value is lost.
const LOST: &str = "{:type :invoke, :process 0, :f :enqueue, :value 1}
{:type :ok, :process 0, :f :enqueue, :value 1}
{:type :invoke, :process 1, :f :drain}
{:type :ok, :process 1, :f :drain, :value []}
";

#[test]
fn model_is_inferred_or_given() {
    let dir = TestDir::new();
    dir.write("lost.edn", LOST);
    dir.write("sound.edn", &LOST.replace("[]", "[1]"));
    let output = dir.run("check lost.edn");
    let text = output.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(output.code, 1, "{}{}", output.out, output.err);
    assert!(text.contains("NOT linearizable (checked as a first-in, first-out queue)"), "{text}");
    assert!(
        text.contains("1, which client 0 (line 1) had enqueued, was in the queue and was never dequeued"),
        "{text}"
    );
    assert!(text.contains("line 3 client 1 drain -> []"), "{text}");
    assert!(output.out.lines().all(|line| line.len() <= 80), "{}", output.out);
    assert_eq!(dir.run("check sound.edn --model queue").code, 0);
    assert_eq!(dir.run("check sound.edn --model set").code, 65);
}

/// Several models can have the same operations but different guarantees. A history that violates the strictest model
/// may be valid under a weaker one, so the violation is reported only if the user names the model.
#[test]
fn ambiguous_violation_requires_model_option() {
    let dir = TestDir::new();
    let completed = |process: u32, f: &str, value: &str| {
        ["invoke", "ok"].map(|kind| format!("{{:type :{kind}, :process {process}, :f :{f}{value}}}\n")).concat()
    };
    let returned = |f: &str, value: &str| {
        format!("{{:type :invoke, :process 1, :f :{f}}}\n{{:type :ok, :process 1, :f :{f}, :value {value}}}\n")
    };
    let [acquire, release] = ["acquire", "release"].map(|f| move |process| completed(process, f, ""));
    let fenced = |process, fence: u32| completed(process, "acquire", &format!(", :value {{:fence {fence}}}"));
    let enqueued = completed(0, "enqueue", ", :value 1") + &completed(0, "enqueue", ", :value 2");
    let added = completed(0, "add", ", :value 1") + &completed(0, "add", ", :value 1");
    let cases = [
        ("mutex", acquire(0) + &acquire(0) + &release(0) + &release(0)),
        ("mutex", acquire(0) + &acquire(1) + &release(0) + &release(1)),
        ("queue", enqueued.clone() + &returned("dequeue", "2") + &returned("dequeue", "1")),
        ("queue", enqueued.clone() + &returned("dequeue", "2")),
        ("queue", enqueued.clone() + &returned("dequeue", "1") + &returned("dequeue", "1")),
        ("set", added + &returned("read", "[1 1]")),
        // Maelstrom's counter may show additions late.
        ("counter", completed(0, "add", ", :value 1") + &returned("read", "0") + &returned("read", "1")),
        ("mutex", fenced(0, 4) + &release(0) + &fenced(1, 3)),
    ];
    for (model, text) in cases {
        dir.write("doubt.edn", &text);
        let output = dir.run("check doubt.edn");
        let stderr = output.err.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(output.code == 65 && stderr.contains(&format!("--model {model}")), "{text}{}{stderr}", output.out);
        assert_eq!(dir.run(&format!("check doubt.edn --model {model}")).code, 1, "{text}");
    }
    // A history that no kind of queue allows is a violation even without `--model`.
    dir.write("never.edn", &(enqueued + &returned("dequeue", "3")));
    assert_eq!(dir.run("check never.edn").code, 1);
}

/// If the whole history is on one line, as `jq -c` writes it, the report identifies operations by event number instead
/// of line number.
#[test]
fn mutex_violation_shows_offending_operation() {
    let dir = TestDir::new();
    let event = |kind: &str, process: u32, f: &str| format!("{{:type :{kind}, :process {process}, :f :{f}}}\n");
    let completed = |process: u32, f: &str| event("invoke", process, f) + &event("ok", process, f);
    let mut text = (completed(5, "acquire") + &completed(5, "release")).repeat(15) + &completed(1, "acquire");
    text += &(event("invoke", 3, "acquire") + &event("invoke", 1, "release") + &event("ok", 3, "acquire"));
    text += &(event("ok", 1, "release") + &completed(0, "acquire"));
    for (text, unit) in [(text.clone(), "line"), (text.replace('\n', " "), "event")] {
        dir.write("held.edn", &text);
        let output = dir.run("check held.edn --model mutex");
        let stdout = output.out.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            output.code == 1 && stdout.contains(&format!("client 0 ({unit} 67) acquired the lock, but")),
            "{stdout}"
        );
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
    assert_eq!((line["kind"].as_str(), line["verdict"].as_str()), (Some("check"), Some("violation")));
    assert_eq!(line["model"].as_str(), Some("queue"));
    assert_eq!(
        line["violations"][0]["lines"],
        serde_json::json!([3, 1]),
        "lines should be in the order of the description"
    );
    let output = dir.run("check lost.edn --initial 0");
    assert!(output.code == 64 && output.err.contains("--initial"), "{} {}", output.code, output.err);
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
            let output = dir.run(&format!("check other.edn {option}"));
            assert!(
                output.code == 65 && output.err.contains(checker),
                "{model} {option}: {} {}",
                output.code,
                output.err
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
        let output = dir.run(&format!("check bank.edn {option}"));
        assert!(output.code == 65 && output.err.contains("Elle"), "{option}: {} {}", output.code, output.err);
    }
}

#[test]
fn consistency_option_does_not_select_the_model() {
    let dir = TestDir::new();
    let completed = |(process, f): (u32, &str)| {
        ["invoke", "ok"].map(|kind| format!("{{:type :{kind}, :process {process}, :f :{f}}}\n")).concat()
    };
    dir.write("held.edn", &[(0, "acquire"), (1, "acquire"), (0, "release"), (1, "release")].map(completed).concat());
    assert_eq!(dir.run("check held.edn --consistency linearizable").code, 65);
    assert_eq!(dir.run("check held.edn --consistency linearizable --model mutex").code, 1);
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
        let output = dir.run(&format!("check {file} --consistency {level}"));
        assert_eq!(output.code, code, "{file} {level}: {}{}", output.out, output.err);
        assert!(code != 64 || output.err.contains("linearizable"), "{}", output.err);
    }
}
