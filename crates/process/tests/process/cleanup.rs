//! Nothing outlives a run, and the simulator's process works as before.

use crate::simulation::{Executable, Run, assert_passes, descendants, rerun, rerun_argument, stdout};
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Waits for something that the kernel or a thread does in the background.
#[track_caller]
fn assert_eventually(condition: impl Fn() -> bool) {
    assert!((0..6000).any(|_| condition() || (std::thread::sleep(Duration::from_millis(10)), false).1));
}

fn entries(dir: &str) -> Vec<PathBuf> {
    std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect()
}

/// Returns the numbers of this process's threads, descriptors, mounts and mappings of a sandbox's files.
fn resources() -> [usize; 4] {
    let count = |file, word| std::fs::read_to_string(file).unwrap().matches(word).count();
    let (mounts, mappings) = (count("/proc/self/mounts", "\n"), count("/proc/self/maps", ".clock"));
    [
        entries("/proc/self/task").len(),
        entries("/proc/self/fd").len(),
        mounts,
        mappings,
    ]
}

fn run_repeatedly(program: &str) {
    // The first run starts the thread's watchdog.
    Run::new(&["true"]).output();
    let before = resources();
    for seed in 0..200 {
        let (has_simulated_disk, has_runtime_per_host) = (seed & 1 != 0, seed & 2 != 0);
        let run = |args: &[&str]| Run {
            seed,
            has_simulated_disk,
            has_runtime_per_host,
            ..Run::new(args)
        };
        match seed % 3 {
            0 => assert_eq!(run(&["sh", "-c", "sleep 99 > file & echo done"]).output(), "done\n"),
            1 => assert!(run(&[program, "syscall"]).try_output().is_err()),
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
        assert_eq!(descendants(Path::new("/proc/thread-self")), [] as [&Path; 0]);
    }
    assert_eventually(|| resources() == before);
    // A new process would crash if `rdtsc` still faulted.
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
    if let Some(path) = rerun_argument() {
        return run_until_killed(&path);
    }
    let program = Executable::compile("limits.c", &[]);
    for is_killed in [true, false] {
        let mut command = rerun(
            &["prlimit", "--core=0"],
            "cleanup::processes_die_with_the_simulator",
            &program.path(),
        );
        let mut simulator = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        assert!(
            BufReader::new(simulator.stdout.as_mut().unwrap())
                .lines()
                .any(|line| line.unwrap() == "ready")
        );
        let threads = entries(&format!("/proc/{}/task", simulator.id()));
        let processes: Vec<PathBuf> = threads.iter().flat_map(|thread| descendants(thread)).collect();
        assert_eq!(processes.len(), 3);
        if is_killed {
            simulator.kill().unwrap();
        }
        let output = simulator.wait_with_output().unwrap();
        // The simulator's handler of `SIGSEGV` must pass a real fault on to Rust's.
        let has_overflowed = String::from_utf8_lossy(&output.stderr).contains("has overflowed its stack");
        assert_eq!(
            (output.status.signal(), has_overflowed),
            (Some(if is_killed { 9 } else { 6 }), !is_killed)
        );
        // A zombie has no executable. Reaping it is the task of the machine's first process.
        assert_eventually(|| processes.iter().all(|process| !process.join("exe").exists()));
    }
}
