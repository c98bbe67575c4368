//! Tests that node processes never outlive the simulator, and that their speed does not affect the result.

#![allow(clippy::disallowed_methods, reason = "the tests use real processes")]

use super::{PARTITION, THREE_NODES, example_path};
use crate::exit;
use rustix::process::{Pid, Signal, kill_process};
use schism_checks::{CheckName, Verdict};
use schism_run::{CompletedRun, RunOptions, run};
use schism_scenario::Scenario;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const ONE_NODE: &str = include_str!("../../../../system-tests/tests/nodes/one-node.toml");

/// Runs a key-value program in this process.
fn run_program(scenario: &str, command: &str, seed: u64) -> CompletedRun {
    let scenario = Scenario::parse("a test", scenario).unwrap();
    run(
        &scenario,
        schism_node_protocol::program(command),
        seed,
        &RunOptions::default(),
    )
    .unwrap()
}

/// Writes a Python program and the node library to a temporary directory. Returns the directory and the command line.
fn write_python_program(code: &str) -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    std::fs::copy(example_path("python/node.py"), dir.path().join("node.py")).unwrap();
    let file = dir.path().join("program.py");
    std::fs::write(
        &file,
        format!("import itertools, sys\nfrom node import Node\nnode = Node()\n{code}\n"),
    )
    .unwrap();
    (dir, format!("python3 '{}'", file.display()))
}

/// Returns the IDs of the processes whose command line contains `text`.
fn find_processes(text: &str) -> Vec<String> {
    let all = std::fs::read_dir("/proc").expect("cannot read /proc").flatten();
    let pids = all
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| name.parse::<u32>().is_ok());
    let is_match = |pid: &String| {
        let command = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&command).contains(text)
    };
    pids.filter(is_match).collect()
}

/// Sends a signal to a process. Returns `true` if the process exists.
fn send_signal(pid: &str, signal: Signal) -> bool {
    let pid = pid.parse().ok().and_then(Pid::from_raw).expect("invalid process ID");
    kill_process(pid, signal).is_ok()
}

/// Returns `true` if `condition` holds within 30 seconds.
fn eventually(condition: impl Fn() -> bool) -> bool {
    let started_at = Instant::now();
    while started_at.elapsed() < Duration::from_secs(30) {
        if condition() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    false
}

#[test]
fn looping_program_aborts_the_run_and_is_killed() {
    let (dir, command) =
        write_python_program("node.on('read')(lambda message: [None for _ in itertools.count()])\nnode.run()");
    let file = dir.path().join("one-node.toml");
    std::fs::write(&file, ONE_NODE).expect("cannot write the file");

    let mut schism = Command::new(env!("CARGO_BIN_EXE_schism"));
    schism
        .current_dir(dir.path())
        .args(["run", "one-node.toml", "--system", &format!("nodes:{command}")]);
    schism.env("SCHISM_NODES_TIMEOUT", "1");
    let output = schism.output().expect("cannot start the command");

    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit::HARNESS), "{stderr}");
    assert!(stderr.contains("n1: did not respond within 1 s"), "{stderr}");
    assert!(output.stdout.is_empty(), "{stderr}");

    let program = dir.path().join("program.py").display().to_string();
    assert!(
        eventually(|| find_processes(&program).is_empty()),
        "a process outlived its run"
    );
}

/// Starts a run in which the program and its child process both loop forever from the first event, so that neither
/// reads end of input.
///
/// Returns the simulator process, and a string that occurs in the command lines of both the program and its child.
fn start_looping_run(dir: &Path, command: &str) -> (KillOnDrop, String) {
    std::fs::write(dir.join("one-node.toml"), ONE_NODE).expect("cannot write the file");
    let mut schism = Command::new(env!("CARGO_BIN_EXE_schism"));
    schism
        .current_dir(dir)
        .args(["run", "one-node.toml", "--system", &format!("nodes:{command}")]);
    schism.env("SCHISM_NODES_TIMEOUT", "3600");
    let running = schism
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("cannot start the command");

    let program = dir.join("program.py").display().to_string();
    // Match the child specifically, because the command lines of the simulator and of Python launchers also contain the
    // path.
    let child = format!("while True: pass\0{program}");
    assert!(
        eventually(|| find_processes(&child).len() == 1),
        "{:?}",
        find_processes(&program)
    );
    (KillOnDrop(running), program)
}

/// A child process that is killed on drop.
struct KillOnDrop(std::process::Child);

impl KillOnDrop {
    fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.kill();
    }
}

const LOOPING_PROGRAM: &str = "import subprocess
@node.on_init
def start():
    subprocess.Popen([sys.executable, '-c', 'while True: pass', __file__])
    while True:
        pass
node.run()";

#[test]
fn killing_the_simulator_kills_its_nodes() {
    let (dir, command) = write_python_program(LOOPING_PROGRAM);
    let (mut schism, program) = start_looping_run(dir.path(), &command);
    schism.kill();
    assert!(
        eventually(|| find_processes(&program).is_empty()),
        "a process outlived its simulator"
    );
}

/// The control for the previous test. Nodes survive without the guard process, which shows that the guard is what kills
/// them.
#[test]
fn nodes_outlive_a_killed_simulator_without_the_guard() {
    let (dir, command) = write_python_program(LOOPING_PROGRAM);
    let (mut schism, program) = start_looping_run(dir.path(), &command);

    let is_from_this_run = |pid: &String| parent_pid(pid) == Some(schism.0.id().to_string());
    let guards: Vec<String> = find_processes("schism-guard")
        .into_iter()
        .filter(is_from_this_run)
        .collect();
    assert_eq!(guards.len(), 1, "expected one guard per simulator");

    let kill = |pid: &str| assert!(send_signal(pid, Signal::KILL));
    kill(&guards[0]);
    schism.kill();

    // Wait far longer than the few milliseconds that a guard would need.
    std::thread::sleep(Duration::from_millis(300));
    let survivors = find_processes(&program);
    for pid in &survivors {
        kill(pid);
    }
    assert_eq!(survivors.len(), 2, "both processes should have survived");
}

#[test]
fn children_of_a_crashed_program_are_killed() {
    // The program starts a looping child, and then raises an exception instead of looping itself.
    let (dir, command) =
        write_python_program(&LOOPING_PROGRAM.replace("while True:\n        pass\n", "raise RuntimeError('enough')\n"));
    let short = ONE_NODE.replace("duration_ms = 3000", "duration_ms = 900");
    let run = run_program(&short, &command, 1);

    let panic = run
        .outcome
        .violations
        .iter()
        .find(|violation| violation.check == CheckName::Panic)
        .expect("the crash was not reported");
    assert!(
        panic.certificate.to_string().contains("RuntimeError: enough"),
        "{}",
        panic.certificate
    );

    let program = dir.path().join("program.py").display().to_string();
    assert!(
        eventually(|| find_processes(&program).is_empty()),
        "a child outlived its program"
    );
}

/// Returns the parent process ID of `pid`.
fn parent_pid(pid: &str) -> Option<String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.split(' ').nth(3).map(str::to_owned)
}

/// Randomly stops and resumes the processes of `program` until `stop` is set.
fn pause_randomly(program: &str, stop: &AtomicBool) {
    let mut state = 1_u64;
    while !stop.load(Ordering::Relaxed) {
        let is_child = |pid: &String| parent_pid(pid) == Some(std::process::id().to_string());
        for pid in find_processes(program).into_iter().filter(is_child) {
            // A linear congruential generator selects one process in four, and a pause of up to 15 ms.
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            if state >> 62 == 0 {
                send_signal(&pid, Signal::STOP);
                std::thread::sleep(Duration::from_millis((state >> 40) % 16));
                send_signal(&pid, Signal::CONT);
            }
        }
        std::thread::sleep(Duration::from_millis(3));
    }
}

/// For a more thorough test, set `SCHISM_NODES_RUNS=50` (fifty runs per condition, with two busy threads) and
/// `SCHISM_NODES_TIMEOUT=3600`.
#[test]
fn digest_does_not_depend_on_machine_speed() {
    let requested_runs = std::env::var("SCHISM_NODES_RUNS")
        .ok()
        .and_then(|text| text.parse::<u32>().ok());
    let busy_threads = if requested_runs.is_some() { 2 } else { 0 };
    let runs = requested_runs.unwrap_or(1);

    // Use a copy so that the processes of other tests are not disturbed.
    let dir = tempfile::tempdir().expect("cannot create the directory");
    for file in ["node.py", "dual_primary.py"] {
        std::fs::copy(example_path(&format!("python/{file}")), dir.path().join(file)).expect("cannot read the file");
    }
    let program = dir.path().join("dual_primary.py").display().to_string();

    let scenario = format!("{THREE_NODES}{PARTITION}");
    let seed = 5;
    let digest = |interpreter: &str| {
        let run = run_program(&scenario, &format!("{interpreter} '{program}'"), seed);
        assert_eq!(run.outcome.verdict, Verdict::Violation);
        // The digest does not cover the name of the system.
        run.outcome.digest
    };
    let undisturbed = digest("python3");

    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _guard = SetOnDrop(&stop);
        for _ in 0..busy_threads {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop()
                }
            });
        }
        scope.spawn(|| pause_randomly(&program, &stop));

        for number in 0..runs {
            assert_eq!(digest("python3"), undisturbed, "run {number}, with stops");
            assert_eq!(
                digest("nice -n 19 python3"),
                undisturbed,
                "run {number}, nice, with stops"
            );
        }
    });
}

/// Sets a flag when it goes out of scope.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
