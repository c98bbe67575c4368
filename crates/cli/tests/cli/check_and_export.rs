//! Tests of `schism check` and `schism export` with external history formats.

use super::test_dir::{CommandOutput, TestDir, assert_contains, assert_mentions, assert_omits, missing_fields};
use crate::exit;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::Write;
use std::process::Stdio;

const VALID: &str = r#"{"id":0,"client":1,"key":7,"op":"put","val":17,"start":0,"end":5,"status":"ok"}
{"id":1,"client":2,"key":7,"op":"put","val":21,"start":6,"end":9,"status":"ok"}
{"id":2,"client":3,"key":7,"op":"get","out":21,"start":10,"end":20,"status":"ok"}
"#;

const STALE_READ_EXPLANATION: &str =
    "client 3 read 17 at 10 ns, but 21 had replaced it at 9 ns, and both writes were acknowledged.";

fn stale_read_history() -> String {
    VALID.replace("\"out\":21", "\"out\":17")
}

#[test]
fn verdict_is_reported_by_exit_code_and_json() {
    let dir = TestDir::new();
    dir.write("valid.jsonl", VALID);
    dir.write("stale.jsonl", &stale_read_history());

    for (file, code, verdict) in [
        ("valid.jsonl", exit::OK, "linearizable"),
        ("stale.jsonl", exit::VIOLATION, "violation"),
    ] {
        let output = dir.run_expecting(code, &format!("check {file} --verify --format json"));
        let line = output.last();
        assert_eq!(line["kind"], "check");
        assert_eq!(line["verdict"], verdict);
        assert_eq!(line["file"], file);
        assert_eq!(line["operations"], 3);
        assert!(line["read_s"].is_f64(), "{line}");
        assert!(line["check_s"].is_f64(), "{line}");
        assert_eq!(line["verified"], true, "{line}");
    }

    let both = dir.run("check valid.jsonl stale.jsonl --format json");
    assert_eq!(both.code, exit::VIOLATION);
    assert_eq!(both.last()["violations"], 1);
}

#[test]
fn violation_is_explained_in_text_and_svg() {
    let dir = TestDir::new();
    dir.write("stale.jsonl", &stale_read_history());

    let output = dir.run("check stale.jsonl --ascii --svg stale.svg");

    assert_mentions(&output.out, STALE_READ_EXPLANATION);
    assert_contains(&output.out, "|--");
    assert_contains(&output.out, "get k7 -> 17");
    assert!(output.out.is_ascii(), "{}", output.out);
    assert!(dir.read("stale.svg").contains("</svg>"));
    assert!(output.out.lines().all(|line| line.len() <= 80), "{}", output.out);
}

#[test]
fn format_that_needs_a_run_is_refused_for_a_history() {
    let output = TestDir::new().run("export history.jsonl --to perfetto");
    assert_eq!(output.code, exit::USAGE, "{}", output.err);
    assert_contains(&output.err, "requires a simulated run");
}

#[test]
fn exhausted_budget_is_inconclusive() {
    let dir = TestDir::new();
    dir.write(
        "twice.jsonl",
        &VALID
            .replace("\"val\":21", "\"val\":17")
            .replace("\"out\":21", "\"out\":17"),
    );
    dir.run_expecting(exit::OK, "check twice.jsonl");

    let output = dir.run("check twice.jsonl --check-steps 1 --format json");
    assert_eq!(output.code, exit::INCONCLUSIVE);
    assert_eq!(output.last()["verdict"], "unknown");
}

#[test]
fn invalid_history_is_rejected_with_file_line_and_reason() {
    let dir = TestDir::new();
    dir.write("bad.jsonl", &VALID.replace("\"end\":9", "\"end\":3"));
    let output = dir.run_expecting(exit::BAD_INPUT, "check bad.jsonl");
    assert_mentions(&output.err, "bad.jsonl, line 2: `end` 3 is before `start` 6");
    dir.run_expecting(exit::BAD_INPUT, "check missing.jsonl");

    // The other files are still checked.
    dir.write("stale.jsonl", &stale_read_history());
    for files in ["bad.jsonl stale.jsonl", "stale.jsonl bad.jsonl"] {
        let output = dir.run_expecting(exit::BAD_INPUT, &format!("check {files} --format json"));
        assert_mentions(&output.err, "bad.jsonl, line 2");
        assert_eq!(output.last()["violations"], 1);
        assert_eq!(output.last()["refused"], 1);
    }

    dir.run_expecting(exit::USAGE, "check");
}

#[test]
fn gzip_is_read() {
    let dir = TestDir::new();
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(stale_read_history().as_bytes()).unwrap();
    std::fs::write(dir.path("stale.jsonl.gz"), encoder.finish().unwrap()).unwrap();
    dir.run_expecting(exit::VIOLATION, "check stale.jsonl.gz");
}

#[test]
fn standard_input_is_read() {
    let dir = TestDir::new();
    let mut child = dir
        .command("check -")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(stale_read_history().as_bytes())
        .unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(exit::VIOLATION));
}

#[test]
fn exported_history_has_same_verdict_in_every_format() {
    let dir = TestDir::new();
    for (system, code) in [("raft", 0), ("dual-primary", 1)] {
        for format in ["jepsen", "json", "porcupine"] {
            let out = format!("{system}.{format}");
            dir.run_expecting(
                exit::OK,
                &format!("export brief.toml --system {system} --to {format} --out {out}"),
            );
            assert_eq!(dir.run(&format!("check {out}")).code, code, "{out}");
        }
    }

    let output = dir.run("export dual-primary.jepsen --to porcupine");
    let operations: Vec<serde_json::Value> = serde_json::from_str(&output.out).unwrap();
    assert!(operations.len() > 100);
}

#[test]
fn unsupported_export_suggests_alternative() {
    let dir = TestDir::new();
    let event = |kind: &str| format!("{{:type :{kind}, :process 0, :f :enqueue, :value 1}}\n");
    dir.write("queue.edn", &(event("invoke") + &event("ok")));

    let output = dir.run_expecting(exit::BAD_INPUT, "export queue.edn --to json");
    let expected = ":f :enqueue is an operation of a queue, not of a register; use schism check with --model queue; \
                only register histories can be converted";
    assert_mentions(&output.err, expected);
}

#[test]
fn numbers_and_strings_are_distinct_in_every_format() {
    let dir = TestDir::new();
    // The last write is of the number 21, but the read returns the string "21".
    dir.write(
        "text.jsonl",
        &stale_read_history().replace("\"out\":17", "\"out\":\"21\""),
    );
    let output = dir.run_expecting(exit::VIOLATION, "check text.jsonl");
    assert_mentions(&output.out, "client 3 read \"21\"");
    assert_mentions(&output.out, "but no client ever wrote \"21\" to k7");

    // The history writes the integer 5, and then reads `seen`. `5N` is the same integer with arbitrary precision.
    let edn = |seen: &str| {
        format!(
            "{{:type :invoke, :f :write, :value 5, :process 0}} {{:type :ok, :f :write, :value 5, :process 0}} \
             {{:type :invoke, :f :read, :value nil, :process 0}} {{:type :ok, :f :read, :value {seen}, :process 0}}"
        )
    };
    for (seen, code) in [
        ("5", exit::OK),
        ("5N", exit::OK),
        ("\"5\"", exit::VIOLATION),
        ("5.0", exit::VIOLATION),
        (":5", exit::VIOLATION),
    ] {
        dir.write("one.edn", &edn(seen));
        assert_eq!(dir.run("check one.edn").code, code, "{seen}");
    }
}

#[test]
fn initial_option_sets_initial_values() {
    let dir = TestDir::new();
    let read_of_zero = |key: &str, time: u32| {
        format!("{{\"key\":{key},\"op\":\"get\",\"out\":0,\"start\":{time},\"end\":{time},\"status\":\"ok\"}}\n")
    };

    // Keys 1 and 2 are both read as 0, which no client wrote.
    dir.write("zero.jsonl", &(read_of_zero("1", 0) + &read_of_zero("2", 5)));
    dir.run_expecting(exit::VIOLATION, "check zero.jsonl");

    let output = dir.run("check zero.jsonl --initial 0 --verify --format json");
    assert_eq!(output.code, exit::OK, "{}", output.out);
    assert_eq!(output.last()["operations"], 2, "{}", output.out);
    dir.run_expecting(exit::OK, "check zero.jsonl --initial 1=0 --initial 2=0");

    // A value given for one key takes precedence over one for all keys.
    dir.run_expecting(exit::OK, "check zero.jsonl --initial 3 --initial 1=0 --initial 2=0");
    dir.run_expecting(exit::VIOLATION, "check zero.jsonl --initial 0 --initial 2=7 --verify");

    // The initial value does not explain a read that follows a write of 5.
    let put = "{\"key\":1,\"op\":\"put\",\"val\":5,\"start\":0,\"end\":1,\"status\":\"ok\"}\n";
    dir.write("replaced.jsonl", &(put.to_owned() + &read_of_zero("1", 3)));
    let output = dir.run_expecting(exit::VIOLATION, "check replaced.jsonl --initial 0 --verify");
    assert_contains(&output.out, "initially");
    assert_contains(&output.out, "k1 holds 0");
    assert_mentions(&output.out, "5 had replaced 0");
    assert_mentions(&output.out, "every verdict was verified");

    // Strings must be quoted, because their type would otherwise be ambiguous.
    assert_mentions(
        &dir.run_expecting(exit::USAGE, "check zero.jsonl --initial zero").err,
        "double quotes",
    );
    let output = dir.run_expecting(exit::BAD_INPUT, "check zero.jsonl --initial 9=0");
    assert_mentions(&output.err, "no operation accesses the key 9");
}

const SUCCESSFUL_CAS: &str = "0\t:invoke\t:cas\t[nil 1]\n0\t:ok\t:cas\t[nil 1]\n";

#[test]
fn successful_cas_is_conclusive_in_a_history_without_reads() {
    let dir = TestDir::new();
    dir.write("swapped.txt", SUCCESSFUL_CAS);
    assert_eq!(
        dir.run("check swapped.txt").code,
        exit::OK,
        "a cas observes the register"
    );
}

/// A history that would pass vacuously is inconclusive in every format.
#[test]
fn history_without_acknowledged_read_is_inconclusive() {
    let dir = TestDir::new();
    let nemesis = "{:type :info, :f :start, :value nil, :process :nemesis}\n";
    let acknowledged_write = VALID.lines().next().unwrap();

    for (name, text, reason) in [
        ("empty.edn", "[]".to_owned(), "no client operations"),
        ("nemesis.edn", nemesis.repeat(2), "no client operations"),
        (
            "info.edn",
            format!("{nemesis}{{:type :invoke, :f :read, :process 0}}"),
            "no operation succeeded",
        ),
        (
            "info.txt",
            "0\t:invoke\t:write\t1\n0\t:info\t:write\t1\t:timeout\n".to_owned(),
            "no operation succeeded",
        ),
        (
            "info.json",
            r#"[{"type":"invoke","f":"write","value":1,"process":0}]"#.to_owned(),
            "no operation succeeded",
        ),
        (
            "writes.jsonl",
            acknowledged_write.to_owned(),
            "no read was acknowledged",
        ),
        (
            "unread.txt",
            format!("{SUCCESSFUL_CAS}0\t:invoke\t:read\tnil\n0\t:fail\t:read\tnil\n"),
            "no read was acknowledged",
        ),
        (
            "failed.jsonl",
            acknowledged_write.replace("\"ok\"", "\"fail\""),
            "no operation succeeded",
        ),
    ] {
        dir.write(name, &text);
        let output = dir.run_expecting(exit::INCONCLUSIVE, &format!("check {name} --verify --order"));
        assert_mentions(&output.out, reason);
        assert!(!output.out.contains("was verified"), "{name}: {}", output.out);
        assert!(!output.out.contains(": linearizable"), "{name}: {}", output.out);
        assert_eq!(
            dir.run(&format!("check {name} --format json")).last()["verdict"],
            "unknown",
            "{name}"
        );
    }
}

#[test]
fn ambiguous_history_requires_model_option() {
    let dir = TestDir::new();
    dir.write(
        "reads.edn",
        "{:type :invoke, :f :read, :process 0} {:type :ok, :f :read, :process 0, :value 5}",
    );

    let output = dir.run_expecting(exit::BAD_INPUT, "check reads.edn");
    assert_mentions(&output.err, "--model");
    dir.run_expecting(exit::VIOLATION, "check reads.edn --model register");
    dir.run_expecting(exit::OK, "export reads.edn --to json");
}

#[test]
fn initial_value_that_explains_history_is_suggested() {
    let dir = TestDir::new();
    let event = |kind: &str, f: &str, value: &str| format!("{{:type :{kind}, :f :{f}, :value {value}, :process 0}}\n");
    let cas = event("invoke", "cas", "[0 1]") + &event("ok", "cas", "[0 1]");
    let read = |seen: &str| event("invoke", "read", "nil") + &event("ok", "read", seen);

    dir.write("zero.edn", &(read("0") + &cas));
    let output = dir.run_expecting(exit::VIOLATION, "check zero.edn");
    assert_mentions(&output.out, "with --initial 0, which sets the initial value");
    dir.run_expecting(exit::OK, "check zero.edn --initial 0");

    // No initial value explains this history.
    dir.write("two.edn", &(read("0") + &read("7") + &cas));
    let output = dir.run("check two.edn");
    assert_eq!(output.code, exit::VIOLATION, "{}", output.out);
    assert_omits(&output.out, "with --initial");
}

#[test]
fn linearization_is_shown_in_text_and_svg() {
    let dir = TestDir::new();
    let event = |process: &str, kind: &str, f: &str, value: &str| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n")
    };
    // The read (operation 0) starts first, but returns the value of the write (operation 1), so it is ordered second.
    let text = event("1", "invoke", "read", "nil")
        + &event("2", "invoke", "write", "5")
        + &event(":nemesis", "info", "cut", ":majority")
        + &event("1", "ok", "read", "5")
        + &event("2", "ok", "write", "5");
    dir.write("both.edn", &text);

    let output = dir.run("check both.edn --order --svg both.svg --ascii");
    assert_eq!(output.code, exit::OK, "{}", output.out);
    let write_position = output.out.find("put k0=5").expect(&output.out);
    let read_position = output.out.find("get k0 -> 5").expect(&output.out);
    assert!(write_position < read_position, "{}", output.out);
    assert_contains(&output.out, "nemesis   cut :majority");

    let svg = dir.read("both.svg");
    assert_eq!(svg.matches("<circle").count(), 2, "{svg}");
    assert!(svg.contains("nemesis: cut :majority"), "{svg}");
    assert_eq!(
        dir.run("check both.edn --order --format json").last()["order"],
        serde_json::json!([1, 0])
    );

    // Without `--order` no linearization is printed, and the SVG prefers a violation.
    assert!(!dir.run("check both.edn").out.contains("put k0=5"));
    dir.write("stale.jsonl", &stale_read_history());
    dir.run_expecting(exit::VIOLATION, "check both.edn stale.jsonl both.edn --svg all.svg");
    assert!(dir.read("all.svg").contains("client 3 read 17"));
}

/// The history has sixty concurrent writes of two values. The search treats equal writes as interchangeable, but the
/// verifier does not, so only the verifier exhausts its budget.
#[test]
fn verification_out_of_budget_keeps_verdict() {
    let dir = TestDir::new();
    let operation = |client: u32, call: &str, time: std::ops::Range<u32>| {
        let std::ops::Range { start, end } = time;
        format!("{{\"client\":{client},\"key\":0,{call},\"start\":{start},\"end\":{end},\"status\":\"ok\"}}\n")
    };

    let mut text = operation(0, r#""op":"put","val":3"#, 0..1);
    text += &operation(1, r#""op":"cas","old":9,"val":9,"ok":false"#, 2..3);
    for writer in 2..62 {
        text += &operation(writer, &format!(r#""op":"put","val":{}"#, writer % 2), 10..100);
    }
    // The violation: client 62 reads 3 after it has been overwritten.
    text += &operation(62, r#""op":"get","out":3"#, 200..210);
    dir.write("wide.jsonl", &text);

    let output = dir.run("check wide.jsonl --verify --format json");
    let line = output.last();
    assert_eq!(output.code, exit::VIOLATION, "{line}");
    assert_eq!(line["verification"], "budget", "{line}");
    assert!(line["verified"].is_null(), "{line}");

    let output = dir.run_expecting(exit::VIOLATION, "check wide.jsonl --verify");
    assert_mentions(&output.out, "not verified (this does not contradict the verdict)");
    assert!(
        output.out.lines().all(|line| line.chars().count() <= 80),
        "{}",
        output.out
    );

    // A long witness is abridged, and `--all` shows it in full.
    assert_mentions(&output.out, "client 62");
    assert_mentions(&output.out, "use --all to show the omitted operations");
    let all = dir.run("check wide.jsonl --all --svg all.svg").out;
    assert!(!all.contains("more operation"), "{all}");
    assert!(all.matches("put k0=").count() >= 60, "{all}");
    assert!(dir.read("all.svg").matches("put k0=").count() >= 60);
}

/// The script that checks published histories must be able to fail.
#[test]
fn published_histories_script_detects_wrong_verdict() {
    let dir = TestDir::new();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/histories/check-published");
    let published = dir.path("published");
    let run_script = || {
        let output = std::process::Command::new(script)
            .arg(&published)
            .arg(env!("CARGO_BIN_EXE_schism"))
            .output()
            .unwrap();
        CommandOutput::from(output)
    };

    // The script expects the histories in `good` to be linearizable, and those in `bad` not to be.
    let histories = published.join("data/cas-register");
    for side in ["good", "bad"] {
        std::fs::create_dir_all(histories.join(side)).unwrap();
    }
    assert_eq!(run_script().code, 2, "there are no histories yet");

    let stale = "{:process 0, :type :invoke, :f :write, :value 1} {:process 0, :type :ok, :f :write, :value 1} \
                 {:process 1, :type :invoke, :f :read, :value nil} {:process 1, :type :ok, :f :read, :value nil}";
    std::fs::write(histories.join("bad/stale.edn"), stale).unwrap();
    let correct = run_script();
    assert_eq!(correct.code, 0);
    assert_eq!(correct.out, "1 checked, 0 wrong, 0 correct but not verified\n");

    std::fs::write(histories.join("good/stale.edn"), stale).unwrap();
    let wrong = run_script();
    assert_eq!(wrong.code, 1);
    assert_contains(&wrong.out, "good/stale.edn: exit code 1 instead of 0");
}

#[test]
fn json_lines_have_documented_fields_and_summary_is_last() {
    let dir = TestDir::new();
    dir.write("one.jsonl", VALID);

    for (files, kinds) in [
        ("one.jsonl", &["check"][..]),
        ("one.jsonl one.jsonl", &["check", "check", "checks"]),
    ] {
        let lines = dir.run(&format!("check {files} --format json")).lines();
        let printed_kinds: Vec<&str> = lines.iter().map(|line| line["kind"].as_str().unwrap()).collect();
        assert_eq!(printed_kinds, kinds);

        for line in &lines {
            assert_eq!(line["schema"], 1, "{line}");
            assert_eq!(missing_fields(line), Vec::<String>::new(), "{line}");
        }
    }
}
