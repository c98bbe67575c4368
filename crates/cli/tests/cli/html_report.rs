//! Tests of `--html` and of exporting runs for other viewers.

use super::test_dir::TestDir;
use crate::exit;

#[test]
fn html_report_is_written_and_reproducible() {
    let dir = TestDir::new();
    let plain = dir.run("compare brief.toml");
    for name in ["one.html", "pages/two.html"] {
        let output = dir.run_expecting(exit::OK, &format!("compare brief.toml --html {name}"));
        assert_eq!(output.out, format!("{}report: {name}\n", plain.out));
    }

    let html = dir.read("one.html");
    assert_eq!(
        html,
        dir.read("pages/two.html"),
        "the report should depend only on the runs"
    );
    for expected in [
        "<title>brief, seed 0: raft and dual-primary",
        "schism compare brief.toml --seed 0",
        "</html>",
    ] {
        assert!(html.contains(expected), "{expected}");
    }
}

#[test]
fn html_report_keeps_stdout_json_only() {
    let dir = TestDir::new();
    let output = dir.run_expecting(
        exit::VIOLATION,
        "run brief.toml --system dual-primary --no-record --format json --html run.html",
    );

    assert_eq!(output.out.lines().count(), 1);
    assert_eq!(output.last()["kind"], "outcome");
    assert_eq!(output.err, "report: run.html\n");
    assert!(
        dir.read("run.html")
            .contains("schism run brief.toml --system dual-primary --seed 0")
    );
}

#[test]
fn run_is_exported_to_perfetto() {
    let dir = TestDir::new();
    dir.run_expecting(
        exit::OK,
        "export small.toml --system raft --to perfetto --out trace.json",
    );
    let trace: serde_json::Value = serde_json::from_str(&dir.read("trace.json")).unwrap();
    assert!(trace["traceEvents"].as_array().unwrap().len() > 1000);
}
