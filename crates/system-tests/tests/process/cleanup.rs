//! Nothing outlives a run, and the simulator's process works as before.

use crate::simulation::{Executable, Run, assert_passes, descendants, rerun, rerun_argument, stdout};
use nix::libc::{SIGABRT, SIGKILL};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;

/// Waits for something that the kernel or a thread does in the background.
#[track_caller]
pub(crate) fn assert_eventually(condition: impl Fn() -> bool) {
    for _ in 0..6000 {
        if condition() {
            return;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the condition did not hold within a minute");
}

pub(crate) fn entries(dir: &str) -> Vec<PathBuf> {
    std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect()
}

/// Returns whether every thread of a process has exited. Reaping an orphan is the task of the machine's first process.
pub(crate) fn has_ended(pid: Pid) -> bool {
    let Ok(status) = std::fs::read_to_string(format!("/proc/{pid}/status")) else {
        return true;
    };
    status.contains("State:\tZ") && status.contains("Threads:\t1\n")
}

/// The numbers of the things that a run could leak in this process.
#[derive(PartialEq)]
struct Resources {
    threads: usize,
    descriptors: usize,
    mounts: usize,
    clock_mappings: usize,
}

fn resources() -> Resources {
    let count = |file, word| std::fs::read_to_string(file).unwrap().matches(word).count();
    Resources {
        threads: entries("/proc/self/task").len(),
        descriptors: entries("/proc/self/fd").len(),
        mounts: count("/proc/self/mounts", "\n"),
        clock_mappings: count("/proc/self/maps", ".clock"),
    }
}

/// Checks that runs leave no process or other resource behind. They end in turn with a background process still
/// running, with an error, and with a panic.
fn run_repeatedly(program: &str) {
    // The first run starts the thread's watchdog.
    Run::new(&["true"]).output();
    let before = resources();

    for seed in 0..200 {
        let run = |args: &[&str]| Run::varied_by_seed(args, seed);
        match seed % 3 {
            0 => assert_eq!(run(&["sh", "-c", "sleep 99 > file & echo done"]).output(), "done\n"),
            1 => assert!(run(&[program, "stop"]).try_output().is_err()),
            _ => {
                let panicking = || {
                    Run {
                        panics: true,
                        ..run(&[program, "idle"])
                    }
                    .output()
                };
                assert!(std::panic::catch_unwind(panicking).is_err());
            }
        }
        let survivors = descendants(Path::new("/proc/thread-self"));
        assert!(survivors.is_empty(), "{survivors:?}");
    }

    assert_eventually(|| resources() == before);
    // A run makes `rdtsc` fault. If that setting remained, a new process would crash.
    stdout(&mut Command::new("date"));
}

#[test]
fn runs_leak_nothing_however_they_end() {
    if let Some(path) = rerun_argument() {
        return run_repeatedly(&path);
    }

    assert_passes(&mut rerun(
        &[],
        "cleanup::runs_leak_nothing_however_they_end",
        &Executable::compile("limits.c", &[]).path(),
    ));
}

fn overflow_stack(depth: u64) -> u64 {
    if std::hint::black_box(true) {
        1 + overflow_stack(std::hint::black_box(depth))
    } else {
        depth
    }
}

/// Runs a simulation that forwards the first line of its program. When standard input closes, it overflows its stack.
fn run_until_killed(program: &str) {
    let on_line = |_: &_, line: &str| {
        println!("\n{line}");
        std::io::stdin().lines().next();
        overflow_stack(0);
    };
    Run {
        has_simulated_disk: true,
        on_line,
        ..Run::new(&[program, "idle"])
    }
    .output();
}

#[test]
fn processes_die_with_the_simulator() {
    const TEST: &str = "cleanup::processes_die_with_the_simulator";

    // The test starts itself again, and that process is the simulator.
    if let Some(path) = rerun_argument() {
        return run_until_killed(&path);
    }

    let program = Executable::compile("limits.c", &[]);
    let has_overflowed = |output: &Output| String::from_utf8_lossy(&output.stderr).contains("has overflowed its stack");

    let killed = assert_no_process_survives(TEST, &program, |simulator| simulator.kill().unwrap());
    assert!(!has_overflowed(&killed));
    assert_eq!(killed.status.signal(), Some(SIGKILL));

    // At the end of its input, the simulator overflows its stack. Its handler of `SIGSEGV` must pass that on to Rust's.
    let crashed = assert_no_process_survives(TEST, &program, |simulator| drop(simulator.stdin.take()));
    assert!(has_overflowed(&crashed));
    assert_eq!(crashed.status.signal(), Some(SIGABRT));
}

#[test]
fn simulator_dies_while_it_waits_for_its_own_disk() {
    const TEST: &str = "cleanup::simulator_dies_while_it_waits_for_its_own_disk";
    // The signal must arrive while the disk handles a request, so each case is repeated.
    const REPETITIONS: usize = 10;

    if let Some(path) = rerun_argument() {
        let run = Run {
            has_simulated_disk: true,
            on_line: |_, line| println!("\n{line}"),
            ..Run::new(&[&path, "splice"])
        };
        panic!("the program has ended: {}", run.output());
    }

    let program = Executable::compile("limits.c", &[]);
    for signal in [Signal::SIGKILL, Signal::SIGQUIT, Signal::SIGABRT].repeat(REPETITIONS) {
        let output = assert_no_process_survives(TEST, &program, |simulator| {
            std::thread::sleep(Duration::from_millis(10));
            kill(Pid::from_raw(simulator.id() as i32), signal).unwrap();
        });
        assert_eq!(output.status.signal(), Some(signal as i32));
    }
}

/// Runs `test` again as a simulator of `program`, ends it with `terminate`, and asserts that its processes end too.
/// Returns the output of the simulator.
fn assert_no_process_survives(test: &str, program: &Executable, terminate: impl Fn(&mut Child)) -> Output {
    // A shell makes its background jobs ignore `SIGQUIT`.
    let mut command = rerun(&["--default-signal", "prlimit", "--core=0"], test, &program.path());
    let mut simulator = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();

    let mut lines = BufReader::new(simulator.stdout.as_mut().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap() == "ready"));
    let threads = entries(&format!("/proc/{}/task", simulator.id()));
    let processes: Vec<PathBuf> = threads.iter().flat_map(|thread| descendants(thread)).collect();
    // These are the sandbox's first process, the program and its child.
    assert_eq!(processes.len(), 3);

    terminate(&mut simulator);
    assert_eventually(|| has_ended(Pid::from_raw(simulator.id() as i32)));
    let output = simulator.wait_with_output().unwrap();

    // A zombie has no executable. Reaping it is the task of the machine's first process.
    assert_eventually(|| processes.iter().all(|process| !process.join("exe").exists()));
    output
}
