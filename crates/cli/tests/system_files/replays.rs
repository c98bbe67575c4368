//! Replays and resumed sweeps after a change of the system, of a library or of a path.

use super::{assert_prints, edit, write_files};
use tempfile::TempDir;

const SYSTEM: &str = r#"
version = 1
single_node = true
process = [{ command = ["python3", "-S", "server.py"], env = { PYTHONPATH = "{dir}/site-packages" } }]
protocol = { kind = "http", get = { url = "http://{address}/{key}" }, put = { url = "http://{address}/{key}={value}" } }
"#;
const SCENARIO: &str = r#"
version = 1
name = "one"
title = "One node"
sites = [{ name = "here", nodes = 1, clients = 1 }]
timing = { duration_ms = 200 }
workload = { operations = 10, start_ms = 0, keys = 1, get = 1, put = 1, cas = 0 }
"#;
/// Each response reveals the paths that the server sees.
const SERVER: &str = r#"
import _socket, os, sys, table
listener = _socket.socket()
listener.bind(("", 80)), listener.listen()
while True:
    connection = _socket.socket(fileno=listener._accept()[0])
    key, is_put, value = connection.recv(4096).split()[1].decode().partition("=")
    body = table.put(key, value) if is_put else table.values.get(key, "")
    paths = [__file__, table.__file__, sys.executable, os.environ["PYTHONPATH"], os.environ["PATH"]]
    connection.send(f"HTTP/1.1 200 {paths}\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    while connection.recv(4096):
        pass
    connection.close()
"#;
const TABLE: &str = r#"
from library import is_unlucky
values = {}
def put(key, value):
    if not is_unlucky:
        values[key] = value
    return ""
"#;
const LIBRARY: &str = "project/site-packages/library.py";
const REPLAY: &str = "replay run.toml --system project/system.toml";

/// Writes a server that loses all writes if the Python expression `is_unlucky` is true.
fn write_project(is_unlucky: &str) -> TempDir {
    let library = format!("import os\nis_unlucky = {is_unlucky}");
    write_files(&[
        ("project/system.toml", SYSTEM),
        ("project/server.py", SERVER),
        ("project/table.py", TABLE),
        ("one.toml", SCENARIO),
        (LIBRARY, &library),
    ])
}

/// Writes the bytecode of `table.py`, after which Python no longer reads the source.
fn compile(dir: &TempDir) {
    let status = std::process::Command::new("python3")
        .args(["-m", "py_compile", "project/table.py"])
        .current_dir(dir)
        .status()
        .unwrap();
    assert!(status.success());
}

fn record_failure(dir: &TempDir) {
    assert_prints(
        dir,
        "run one.toml --system project/system.toml --out run.toml",
        1,
        "violation",
    );
}

#[test]
fn bytecode_and_another_directory_do_not_change_a_run() {
    let dir = write_project("True");
    record_failure(&dir);

    compile(&dir);
    assert_prints(&dir, REPLAY, 1, "identical");
    assert_prints(&dir, &REPLAY.replace("run.toml", "run.toml run.toml"), 1, "2 identical");

    std::fs::rename(dir.path().join("project"), dir.path().join("another-checkout")).unwrap();
    assert_prints(&dir, &REPLAY.replace("project", "another-checkout"), 1, "identical");
}

#[test]
fn vanished_failure_is_a_fix_only_after_a_change_of_the_system() {
    let dir = write_project("True");
    compile(&dir);
    record_failure(&dir);

    edit(&dir, LIBRARY, "True", "os.urandom(1)[0] % 4 == 3");
    let output = assert_prints(&dir, REPLAY, 1, "still cause a violation under the schedule of seed");
    assert!(output.contains("library.py differs from the recorded file"), "{output}");

    edit(&dir, LIBRARY, "os.urandom(1)[0] % 4 == 3", "False");
    assert_prints(&dir, REPLAY, 2, "no recorded file of the system has changed");

    edit(&dir, LIBRARY, "False", "True");
    edit(&dir, "project/table.py", "not is_unlucky", "True");
    let output = assert_prints(&dir, REPLAY, 0, "20 of 20 other schedules passed");
    assert!(output.contains("table.py differs from the recorded file"), "{output}");
    assert!(!output.contains("library.py"), "{output}");
}

#[test]
fn sweep_is_resumed_only_with_the_same_files() {
    let dir = write_project("False");
    let sweep = |seeds| format!("sweep one.toml --system project/system.toml --seeds {seeds} --out log.jsonl --resume");
    assert_prints(&dir, &sweep(1), 0, "1 seed");
    assert_prints(&dir, &sweep(2), 0, "2 seeds");

    assert_prints(&dir, "sweep merge log.jsonl --out log.jsonl.merged", 0, "2 seeds");
    std::fs::rename(dir.path().join("log.jsonl.merged"), dir.path().join("log.jsonl")).unwrap();
    let log = || std::fs::read(dir.path().join("log.jsonl")).unwrap();
    let before = log();

    // The logged seeds still give the same runs.
    edit(&dir, "project/table.py", "not is_unlucky", "value != '1000'");
    assert_prints(&dir, &sweep(3), 65, "table.py has changed");
    assert_eq!(log(), before);
}
