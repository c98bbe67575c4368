//! Tests of the libraries' reports of Raft state. In each language, a single leader appends and commits one entry per
//! request, and compacts all but the last of every four entries.

use super::{ONE_SECOND, example_path, run_program, write_python_program};
use schism_checks::{CheckName, Verdict};
use schism_node_protocol::NodeService;
use schism_trace::EventKind;
use std::process::Command;
use tempfile::TempDir;

const PYTHON: &str = r#"
s = dict(role="leader", term=1, voted_for="n1", log=[], commit_index=0, snapshot_index=0, snapshot_term=0)
node.report_raft(lambda: s)
@node.on("echo")
def echo(m):
    if len(s["log"]) == 4:
        s.update(log=s["log"][3:], snapshot_index=s["snapshot_index"] + 3, snapshot_term=1)
    s["log"].append([1, "x"])
    s["commit_index"] += 1
    node.reply(m, type="echo_ok", echo=m["body"]["echo"])
node.run()"#;

const JAVASCRIPT: &str = r#"
import { Node } from "./node.mjs";
const node = new Node();
const s = { role: "leader", term: 1, voted_for: "n1", log: [], commit_index: 0, snapshot_index: 0, snapshot_term: 0 };
node.reportRaft(() => s);
node.on("echo", (m) => {
  if (s.log.length === 4) (s.snapshot_index += s.log.splice(0, 3).length), (s.snapshot_term = 1);
  s.log.push({ term: 1 }), s.commit_index++;
  node.reply(m, { type: "echo_ok", echo: m.body.echo });
});
node.run();"#;

const GO: &str = r#"package main
func main() {
    node, s := NewNode(), RaftState{Role: "leader", Term: 1, VotedFor: "n1"}
    var log []struct{ Term int }
    node.ReportRaft(func() RaftState { s.Log = log; return s })
    node.On("echo", func(m Message) {
        if len(log) == 4 { log, s.SnapshotIndex, s.SnapshotTerm = log[3:], s.SnapshotIndex+3, 1 }
        log, s.CommitIndex = append(log, struct{ Term int }{1}), s.CommitIndex+1
        node.Reply(m, Body{"type": "echo_ok", "echo": m.Body["echo"]})
    })
    node.Run()
}"#;

const JAVA: &str = r#"
import java.util.*;
public class Main {
    static int base;
    public static void main(String[] args) throws Exception {
        var node = new Node();
        var log = new ArrayList<List<Object>>();
        node.reportRaft(() -> Node.body("role", "leader", "term", 1, "voted_for", "n1", "log", log,
            "commit_index", base + log.size(), "snapshot_index", base, "snapshot_term", Math.min(base, 1)));
        node.on("echo", m -> {
            if (log.size() == 4) { log.subList(0, 3).clear(); base += 3; }
            log.add(List.of(1, "x"));
            node.reply(m, Node.body("type", "echo_ok", "echo", m.body().get("echo")));
        });
        node.run();
    }
}"#;

/// Writes a program and a library to a temporary directory, and runs `compile` there unless it is empty.
fn build(library: &str, file: &str, code: &str, compile: &[&str]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let library_name = library.rsplit('/').next().unwrap();
    std::fs::copy(example_path(library), dir.path().join(library_name)).unwrap();
    std::fs::write(dir.path().join(file), code).unwrap();

    if let [compiler, arguments @ ..] = compile {
        let status = Command::new(compiler).args(arguments).current_dir(&dir).status();
        assert!(status.unwrap().success());
    }
    dir
}

/// Runs a program that appends and commits one entry per request, and compacts its log three entries at a time.
fn assert_reports_each_entry_once(command: &str) {
    let seed = 1;
    let run = run_program(ONE_SECOND, command, NodeService::Echo, seed).expect("the run failed");
    assert_eq!(run.outcome.verdict, Verdict::Pass, "{:?}", run.outcome.violations);

    let mut appended = Vec::new();
    let mut committed = Vec::new();
    let mut purged = Vec::new();
    for event in &run.trace.events {
        match event.kind {
            EventKind::Append { at, .. } => appended.push(at.index),
            EventKind::Commit { upto } => committed.push(upto.index),
            EventKind::Purge { upto } => purged.push(upto.index),
            _ => {}
        }
    }

    let requests = run.history.operations.len() as u64;
    let one_per_request: Vec<u64> = (1..=requests).collect();
    assert_eq!(appended, one_per_request);
    assert_eq!(committed, one_per_request);
    assert_eq!(purged[..3], [3, 6, 9]);
}

#[test]
fn python_and_javascript_report_their_state() {
    let (_dir, command) = write_python_program(PYTHON);
    assert_reports_each_entry_once(&command);

    let dir = build("javascript/node.mjs", "main.mjs", JAVASCRIPT, &[]);
    assert_reports_each_entry_once(&format!("node '{}/main.mjs'", dir.path().display()));
}

#[test]
#[ignore = "needs Go and a JDK"]
fn go_and_java_report_their_state() {
    let dir = build(
        "go/node.go",
        "main.go",
        GO,
        &["go", "build", "-o", "main", "main.go", "node.go"],
    );
    assert_reports_each_entry_once(&format!("'{}/main'", dir.path().display()));

    let dir = build(
        "java/Node.java",
        "Main.java",
        JAVA,
        &["javac", "Main.java", "Node.java"],
    );
    assert_reports_each_entry_once(&format!("java -cp '{}' Main", dir.path().display()));
}

#[test]
fn reports_must_account_for_acknowledged_writes() {
    let first_check = |prefix: &str, log: &str| {
        let (_dir, command) = write_python_program(&format!(
            r#"node.report_raft(lambda: dict(role="leader", term=1, voted_for="n1", log={log}))
node.on("write")(lambda message: node.reply(message, type="write_ok"))
node.run()"#
        ));
        let run = run_program(&format!("{prefix}{ONE_SECOND}"), &command, NodeService::LinKv, 1).unwrap();
        run.outcome.violations.first().map(|violation| violation.check)
    };

    let required = "requires_raft_state = true\n";
    assert_eq!(first_check(required, "[[1, None]]"), Some(CheckName::ReportedState));
    assert_eq!(
        first_check(required, "[]"),
        Some(CheckName::CommitQuorum),
        "the leader has no no-op entry"
    );
    assert_ne!(first_check("", "[]"), Some(CheckName::ReportedState));
}

#[test]
fn read_rule_is_not_listed_for_a_service_without_reads() {
    let (_dir, command) = write_python_program(PYTHON);
    let run = run_program(
        &format!("requires_raft_state = true\n{ONE_SECOND}"),
        &command,
        NodeService::Echo,
        1,
    )
    .unwrap();

    assert_eq!(run.outcome.properties.has_held(CheckName::LogMatching), Some(true));
    assert_eq!(run.outcome.properties.has_held(CheckName::ReadIndex), None);
}
