//! Tests that the files of the first release still open, with all their content. The server tests its own directories.
//!
//! That release has written or accepted each file in `0.1.0/`, or decoded its content. Never edit them: if a test fails, the
//! format needs a migration.

#[path = "../cli/exit.rs"]
mod exit;
#[path = "../class/server.rs"]
#[allow(dead_code, reason = "the tests of the class use the rest")]
mod server;
#[path = "../cli/test_dir.rs"]
mod test_dir;

use schism_report::recording_file::load_trace;
use schism_scenario::{Recording, Scenario};
use schism_system_file::spec::SystemSpec;
use serde_json::{Value, json};
use server::Server;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use test_dir::{CommandOutput, TestDir, assert_contains};

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/released/0.1.0")
        .join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(released(name)).unwrap()
}

/// Runs a command on copies of the released `files`.
fn run_on(files: &[&str], code: i32, arguments: &str) -> CommandOutput {
    let dir = TestDir::new();
    for file in files {
        fs::create_dir_all(dir.path(file).parent().unwrap()).unwrap();
        fs::copy(released(file), dir.path(file)).unwrap();
    }
    dir.run_expecting(code, &format!("{arguments} --format json"))
}

/// Asserts that `actual` has all that `expected` has. Its tables may have further keys.
fn assert_includes(actual: &Value, expected: &Value, path: &str) {
    match (actual, expected) {
        (Value::Object(_), Value::Object(fields)) => {
            for (key, field) in fields {
                assert_includes(&actual[key], field, &format!("{path}.{key}"));
            }
        }
        (Value::Array(actual), Value::Array(expected)) if actual.len() == expected.len() => {
            for (index, (actual, expected)) in actual.iter().zip(expected).enumerate() {
                assert_includes(actual, expected, &format!("{path}[{index}]"));
            }
        }
        _ => assert_eq!(actual, expected, "{path}"),
    }
}

fn parse_toml(text: &str) -> Value {
    toml::from_str(text).unwrap()
}

#[test]
fn scenario_keeps_every_field() {
    let text = read("scenario.toml");
    let scenario = Scenario::parse("scenario.toml", &text).unwrap();
    assert_includes(&parse_toml(&scenario.to_toml()), &parse_toml(&text), "scenario");
}

#[test]
fn recording_keeps_every_field_and_replays() {
    let text = read("recording.toml");
    let recording = Recording::parse("recording.toml", &text).unwrap();
    assert_includes(&parse_toml(&recording.to_toml()), &parse_toml(&text), "recording");

    run_on(
        &["recording.toml", "recording.trace"],
        exit::OK,
        "replay recording.toml",
    );
}

#[test]
fn trace_keeps_every_event() {
    let trace = load_trace(&released("recording.trace")).unwrap().trace;
    assert_eq!(trace.names[1..], ["n1", "n2", "n3", "east.clients", "west.clients"]);
    assert_eq!(trace.nodes, 3);

    // The file has no names of kinds or fields, so a change of their order would give other events without an error.
    let mut last_of_each_kind: BTreeMap<&str, Value> = BTreeMap::new();
    for event in &trace.events {
        let kind: &str = event.kind.into();
        let count = last_of_each_kind
            .get(kind)
            .map_or(0, |last| last["count"].as_u64().unwrap());
        last_of_each_kind.insert(kind, json!({"count": count + 1, "last": event}));
    }
    let expected = serde_json::from_str(&read("recording.events.json")).unwrap();
    assert_includes(&json!(last_of_each_kind), &expected, "trace");
}

#[test]
fn log_of_a_sweep_keeps_every_seed() {
    let summary = run_on(&["sweep.jsonl"], exit::VIOLATION, "sweep merge sweep.jsonl").last();
    let expected = json!({
        "scenario": "cut", "system": "dual-primary", "seeds": 2, "violations": 2, "not_run": 0,
        "checks": {"linearizability": 2, "lost_write": 2, "split_brain": 2},
        "acked": 120, "lost_acked_writes": 23, "messages_sent": 701, "coverage": {"two_leaders_at_once": 2},
    });
    assert_includes(&summary, &expected, "sweep");
}

#[test]
fn log_of_an_adaptive_sweep_keeps_every_seed() {
    let file = "adaptive-sweep.jsonl";
    let summary = run_on(&[file], exit::OK, &format!("sweep merge {file}")).last();
    let expected = json!({"scenario": "service", "system": "raft", "seeds": 2, "operations": 1013, "acked": 1010});
    assert_includes(&summary, &expected, "sweep");
}

#[test]
fn class_keeps_its_students_and_their_latest_votes() {
    let directory = tempfile::tempdir().unwrap();
    for file in ["slides.toml", "class.votes"] {
        fs::copy(released(file), directory.path().join(file)).unwrap();
    }

    let csv = Server::start(&directory).unwrap().csv();
    let expected = [
        "name,slide,question,choice,correct",
        "Ana,1,How many servers?,5,true",
        "Zoë,1,How many servers?,'-1,false",
        "Zoë,2,\"Who owns 14C, in the end?\",Ben,true",
    ];
    assert_eq!(csv.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn submissions_keep_their_scores() {
    let files = [
        "submissions/ada-latency-not-bandwidth.json",
        "submissions/ada-split-brain.json",
    ];
    let grades = run_on(&files, exit::OK, "lesson grade submissions").lines();
    let expected = json!([
        {"student": "ada", "state": "ok", "answer": "4800,A", "score": 1, "max_score": 2},
        {"student": "ada", "state": "ok", "lesson": "split-brain", "score": 1},
        {"files": 2, "ok": 2},
    ]);
    assert_includes(&json!(grades), &expected, "grades");
}

#[test]
fn system_file_keeps_its_settings() {
    let spec = SystemSpec::load(released("system.toml").to_str().unwrap()).unwrap();
    assert_eq!(spec.name, "mine");
    assert_eq!(spec.version_command, ["store", "-v"]);
    assert_eq!(
        spec.expect["split-brain"].because,
        "Backups take over without a quorum."
    );

    let assumptions = &spec.assumptions;
    assert_eq!(assumptions.nodes, [4, 5]);
    assert_eq!(json!(assumptions.excluded_faults), json!(["power_loss"]));
    assert_eq!([assumptions.max_drift_ppm, assumptions.max_offset_ms], [400, 1500]);
    assert!(assumptions.tolerates_corruption && assumptions.tolerates_disk_loss);

    // The other fields are private.
    let fields = format!("{spec:?}");
    for value in [
        "make server",
        "/var/lib/store",
        "failover: false",
        "warm_up: false",
        "db3",
        "{node}={address}",
        "Bearer test",
        "not the leader",
        "/data/value",
        "/cas/{key}?from={expected}",
        "--follow",
        "--new-cluster",
        "--existing-cluster",
        "LOG_LEVEL",
        "quorum {quorum}",
        "--backends",
        "after_ms: 250",
        "\"init\"",
        "8080/compact",
        "The proxy caches reads.",
    ] {
        assert_contains(&fields, value);
    }
}

#[test]
fn lesson_keeps_its_questions_and_results() {
    let lines = run_on(&["lesson.toml"], exit::OK, "lesson lesson.toml --reveal").lines();
    let questions = json!([
        {"prompt": "The 400 Mbit/s link is installed. How many milliseconds does the page take now?", "unit": "ms"},
        {"choices": [
            "Compressing each file to 1 KB",
            "A server that needs no time to process a file",
            "Requesting all files at once",
        ]},
    ]);
    assert_includes(&lines[0]["questions"], &questions, "questions");
    assert_contains(
        lines[0]["background"].as_str().unwrap(),
        "A page needs 24 files of 50 KB.",
    );
    assert_contains(
        lines[1]["takeaway"].as_str().unwrap(),
        "This page takes 5,038 ms, and 4,822 ms with",
    );
}

#[test]
fn slides_keep_their_questions_runs_and_pictures() {
    let presentation = run_on(&["slides.toml"], exit::OK, "present slides.toml --html slides.html").last();
    let slides = json!([
        {"heading": "How many servers?", "question": {"answer": 1, "choices": ["-1", "5", "7"]}, "notes": "The notes"},
        {"heading": "Who owns 14C, in the end?", "runs": [0], "text": "The narration"},
        {
            "heading": "Slow links", "runs": [1], "text": "Ana's purchase is on 2 of 5 servers.",
            "picture": {"focus": ["Ana", "n1"], "groups": {"a majority": ["n1", "n2"]}, "layers": ["logs", "copies"]},
            "notes_table": [["server", "site"], ["n1", "west"]],
        },
    ]);
    assert_includes(&presentation["slides"], &slides, "slides");
}

#[test]
fn course_keeps_its_steps_and_trials() {
    let files = ["course/course.toml", "course/calm.toml"];
    let step = &run_on(&files, exit::OK, "course list primary --course course").lines()[0];

    // The list omits the hints.
    let mut expected = parse_toml(&read("course/course.toml"))["steps"][0].take();
    expected.as_object_mut().unwrap().remove("hints");
    expected["trials"][0].as_object_mut().unwrap().remove("hints");
    assert_includes(step, &expected, "step");
}
