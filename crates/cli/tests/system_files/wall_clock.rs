//! Short runs on real processes. Tests that need privileges run with `--include-ignored`.

#![cfg(target_os = "linux")]

mod adapter_protocol;

use crate::exit;
use crate::{assert_prints, command, edit, write_files};
use serde_json::Value;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// Two data centres that are partitioned for two seconds.
const PARTITION: &str = r#"
version = 1
name = "cut"
title = "A two-second partition"

[[sites]]
name = "east"
nodes = 2
clients = 2

[[sites]]
name = "west"
nodes = 1
clients = 2

[timing]
duration_ms = 4500
heartbeat_ms = 50
election_min_ms = 200
election_max_ms = 400
attempt_timeout_ms = 300
operation_timeout_ms = 900

[workload]
operations = 200
start_ms = 1000
keys = 2

[[faults]]
at_ms = 2000
for_ms = 2000
fault = "partition"
groups = [["east"], ["west"]]
"#;

/// Creates a temporary directory with the scenario above in `partition.toml`, and the Python example in `system.toml`.
fn scenario_dir() -> TempDir {
    write_files(&[
        ("partition.toml", PARTITION),
        ("server.py", include_str!("../../../../examples/python-kv/server.py")),
        (
            "system.toml",
            include_str!("../../../../examples/python-kv/system.toml"),
        ),
    ])
}

/// Returns standard error on one line, without the frame around error messages.
fn stderr_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr)
        .replace('\u{2502}', " ")
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

/// Asserts the exit code of a command, and that its standard error contains `message`.
#[track_caller]
fn assert_fails(output: &Output, code: i32, message: &str) {
    let stderr = stderr_text(output);
    assert_eq!(output.status.code(), Some(code), "expected `{message}`: {stderr}");
    assert!(stderr.contains(message), "`{message}` is missing from: {stderr}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn partition_exposes_local_reads() {
    let dir = scenario_dir();
    for (bug, code, is_linearizable) in [("none", exit::OK, true), ("local-reads", exit::VIOLATION, false)] {
        let arguments =
            format!("real partition.toml --system system.toml --set bug={bug} --html page.html --format json");
        let output = command(&dir, &arguments).output().unwrap();
        let outcome: Value =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {}", stderr_text(&output)));

        assert!(
            outcome["counters"]["messages_dropped"].as_u64().unwrap() > 0,
            "the partition dropped no packets"
        );
        assert!(stderr_text(&output).contains("routed: "));
        assert_eq!(output.status.code(), Some(code), "{bug}");
        assert_eq!(outcome["linearizable"], is_linearizable, "{bug}");
    }

    let page = std::fs::read_to_string(dir.path().join("page.html")).unwrap();
    assert!(page.contains("bug=local-reads"));
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn programs_write_only_to_the_directories_of_their_node() {
    const PATHS: &str = "/run/lock/schism-test /tmp/schism-test ~/schism-test";
    let dir = scenario_dir();
    let (without_faults, _) = PARTITION.split_once("[[faults]]").unwrap();
    std::fs::write(dir.path().join("calm.toml"), without_faults).unwrap();

    // Each node creates the same directories, and a step of the set-up then finds them.
    let setup = format!(
        r#"
        [[setup]]
        command = ["sh", "-c", "rm {{dir}}/calm.toml; touch {{dir}}/new; mkdir {PATHS} > /dev/null"]
        before_start = true
        [[setup]]
        command = ["sh", "-c", "rmdir {PATHS}"]
        "#
    );
    let system = dir.path().join("system.toml");
    std::fs::write(&system, std::fs::read_to_string(&system).unwrap() + &setup).unwrap();

    assert_prints(&dir, "real calm.toml --system system.toml", exit::OK, "pass");
    assert!(dir.path().join("calm.toml").exists());
    assert!(!dir.path().join("new").exists());
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn adapter_cannot_change_the_files_of_the_project() {
    let system = r#"
        version = 1
        process = [{ command = ["true"] }]
        protocol = { kind = "adapter", command = ["rm", "partition.toml"] }
    "#;
    assert_refused("mine.toml", system, exit::HARNESS, "Read-only file system");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn panics_and_assertions_fail_the_run() {
    let dir = crate::debugging::write_store("");
    let scenario = "
        version = 1
        name = 'short'
        title = 'One write'
        sites = [{ name = 'here', nodes = 1, clients = 1 }]
        timing = { duration_ms = 300 }
        workload = { start_ms = 0, keys = 1, script = [{ at_ms = 50, op = 'put k0=7' }] }";
    std::fs::write(dir.path().join("short.toml"), scenario).unwrap();

    let real = "real short.toml --system store.toml";
    let correct = assert_prints(&dir, real, exit::OK, "covered a key is present");
    assert!(
        correct.contains("only the simulator sees a child process crash"),
        "{correct}"
    );

    let failed = "`the value is not 7` is false on n1";
    assert_prints(&dir, &format!("{real} --set bug=assertion"), exit::VIOLATION, failed);

    let panic = r#"print("thread 'log' (7) panicked at src/log.rs:1:1:\nno space", "#;
    edit(&dir, "server.py", r#"print("stored", "#, panic);
    assert_prints(&dir, real, exit::VIOLATION, "| no space");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn doctor_tries_the_read_only_mounts() {
    /// Runs its arguments with a seccomp filter under which mount_setattr(2) fails with `ENOSYS`, as before Linux 5.12.
    const OLD_KERNEL: &str = "
import ctypes, os, struct, sys
code = [(0x20, 0, 0, 0), (0x15, 0, 1, 442), (6, 0, 0, 0x0005_0026), (6, 0, 0, 0x7FFF_0000)]
program = ctypes.create_string_buffer(b''.join(struct.pack('HBBI', *line) for line in code))
prctl, NO_NEW_PRIVS, SECCOMP = ctypes.CDLL(None).prctl, 38, 22
assert prctl(NO_NEW_PRIVS, 1, 0, 0, 0) == 0
assert prctl(SECCOMP, 2, struct.pack('HP', len(code), ctypes.addressof(program))) == 0
os.execv(sys.argv[1], sys.argv[1:])";

    assert_prints(&write_files(&[]), "doctor real", exit::OK, "ok /dev/net/tun");

    let arguments = ["-c", OLD_KERNEL, env!("CARGO_BIN_EXE_schism"), "doctor", "real"];
    let output = Command::new("python3").args(arguments).output().unwrap();
    assert_fails(&output, exit::HARNESS, "Linux 5.12: Function not implemented");
}

/// The history is checked in another process than that of the clients.
#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn lock_is_checked_against_its_model() {
    let system = r#"
        version = 1
        failover = false
        parameters = { defect = "None" }
        process = [{ command = ["python3", "-BES", "{dir}/server.py", "adapter", "{node}", "{first}", "{defect}", "lock"] }]
        protocol = { kind = "adapter", command = ["python3", "-BES", "adapter.py"], model = "lock" }
    "#;
    let (without_faults, _) = PARTITION.split_once("[[faults]]").unwrap();
    let dir = write_files(&[
        ("calm.toml", without_faults),
        ("system.toml", system),
        ("adapter.py", include_str!("../canaries/adapter.py")),
        ("server.py", include_str!("../canaries/server.py")),
        ("store.py", include_str!("../canaries/store.py")),
    ]);

    let arguments = "real calm.toml --system system.toml";
    assert_prints(&dir, arguments, exit::OK, "linearizability");
    assert_prints(
        &dir,
        &format!("{arguments} --set defect=DoubleGrant"),
        exit::VIOLATION,
        "acquire 1000 returned",
    );
}

#[test]
fn disk_faults_are_refused() {
    let dir = scenario_dir();
    let (before, _) = PARTITION.split_once("[[faults]]").unwrap();
    let fault = "[[faults]]\nat_ms = 2500\nfor_ms = 500\nfault = 'power_loss'\ntarget = 'n1'\n";
    let nemesis =
        "[nemesis]\nfaults = 1\nstart_ms = 1000\nuntil_ms = 4000\nmin_ms = 200\nmax_ms = 900\nkinds = ['power_loss']\n";

    for faults in [fault, nemesis] {
        std::fs::write(dir.path().join("power.toml"), format!("{before}{faults}")).unwrap();
        for arguments in [
            "real power.toml --system system.toml",
            "real compare power.toml --systems system.toml",
        ] {
            let output = command(&dir, arguments).output().unwrap();
            assert_fails(
                &output,
                exit::USAGE,
                "`power_loss`, which only the simulator can inject",
            );
        }
    }
}

#[derive(Debug, Clone)]
struct Process {
    id: u32,
    parent: u32,
    /// Distinguishes the process from a later one with the same ID.
    start_time: String,
}

/// Returns all processes except zombies, sorted by ID.
fn processes() -> Vec<Process> {
    // The indices of the fields that follow the command name; see proc_pid_stat(5).
    const STATE: usize = 0;
    const PARENT: usize = 1;
    const START_TIME: usize = 19;

    let mut all = Vec::new();
    for entry in std::fs::read_dir("/proc").unwrap().filter_map(Result::ok) {
        let Some(id) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let Ok(text) = std::fs::read_to_string(entry.path().join("stat")) else {
            continue;
        };

        // The command name is in parentheses.
        let fields: Vec<&str> = text.rsplit(')').next().unwrap().split_whitespace().collect();
        let is_zombie = fields[STATE] == "Z";
        if !is_zombie {
            all.push(Process {
                id,
                parent: fields[PARENT].parse().unwrap(),
                start_time: fields[START_TIME].to_owned(),
            });
        }
    }

    all.sort_by_key(|process| process.id);
    all
}

/// Returns a process and all its descendants, in breadth-first order.
fn process_tree(root: u32) -> Vec<Process> {
    let all = processes();
    let mut tree: Vec<Process> = all.iter().filter(|process| process.id == root).cloned().collect();

    let mut index = 0;
    while index < tree.len() {
        let parent = tree[index].id;
        tree.extend(all.iter().filter(|process| process.parent == parent).cloned());
        index += 1;
    }
    tree
}

fn has_survivors(tree: &[Process]) -> bool {
    let is_in_tree = |running: &Process| {
        tree.iter()
            .any(|known| known.id == running.id && known.start_time == running.start_time)
    };
    processes().iter().any(is_in_tree)
}

/// The command, `unshare`, the supervisor and three nodes.
const PROCESSES_PER_RUN: usize = 6;

/// Waits until all nodes of a run have started and returns its processes.
fn wait_for_nodes(child: &Child) -> Vec<Process> {
    for _ in 0..600 {
        let tree = process_tree(child.id());
        if tree.len() >= PROCESSES_PER_RUN {
            return tree;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("the run did not start: {:?}", process_tree(child.id()));
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn killing_any_process_ends_all_others() {
    let dir = scenario_dir();
    for victim in 0..PROCESSES_PER_RUN {
        let mut command = command(&dir, "real partition.toml --system system.toml");
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let tree = wait_for_nodes(&child);

        let id = tree[victim].id.to_string();
        let kill = Command::new("kill").args(["-9", &id]).status().unwrap();
        assert!(kill.success());

        // Wait for up to 20 s.
        for _ in 0..400 {
            std::thread::sleep(Duration::from_millis(50));
            if !has_survivors(&tree) {
                break;
            }
        }
        assert!(
            !has_survivors(&tree),
            "processes survived after killing process {victim} of {tree:?}"
        );
        child.wait().unwrap();
    }
}

/// Asserts that a run of `system` fails with this exit code and message. `text` is the content of `mine.toml`.
fn assert_refused(system: &str, text: &str, code: i32, message: &str) {
    let dir = scenario_dir();
    std::fs::write(dir.path().join("mine.toml"), text).unwrap();
    let output = command(&dir, &format!("real partition.toml --system {system}"))
        .output()
        .unwrap();
    assert_fails(&output, code, message);
}

#[test]
fn invalid_system_is_rejected_before_the_run() {
    assert_refused("etdc", "", exit::BAD_INPUT, "did you mean `etcd`?");
    assert_refused("raft", "", exit::USAGE, "`raft` runs only in the simulator");
    let typo = "version = 1\nname = \"mine\"\ntitel = \"\"\n";
    assert_refused(
        "mine.toml",
        typo,
        exit::BAD_INPUT,
        "mine.toml:3:1: unknown field `titel`",
    );
}

#[test]
fn html_does_not_overwrite_the_scenario() {
    for arguments in [
        "real partition.toml --system etcd",
        "real compare partition.toml --systems etcd",
    ] {
        let dir = scenario_dir();
        let output = command(&dir, &format!("{arguments} --html partition.toml"))
            .output()
            .unwrap();
        assert_fails(&output, exit::USAGE, "would overwrite");
    }
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn missing_program_is_reported_with_install_instructions() {
    let system = "version = 1\nname = \"mine\"\ntitle = \"\"\ninstall = \"make it\"\n\
                   protocol = { kind = \"redis\", port = 1 }\n[[process]]\ncommand = [\"no-such-program\"]\n";
    assert_refused(
        "mine.toml",
        system,
        exit::HARNESS,
        "program `no-such-program` not found or not executable; to install it: make it",
    );
}
