//! What a program observes depends on the seed, and on nothing else.

use crate::simulation::{Executable, Run, rerun, rerun_argument, stdout};
use std::collections::BTreeSet;
use std::process::Command;

/// Returns the output of the probe with each kind of disk and executor.
fn probe(path: &str) -> String {
    let run = |is_set| {
        Run {
            has_simulated_disk: is_set,
            has_runtime_per_host: is_set,
            ..Run::new(&[path])
        }
        .output()
    };
    run(false) + &run(true)
}

#[test]
fn seed_determines_everything_that_a_program_observes() {
    // The last step starts this test again, in a process that only prints what the probe observes.
    if let Some(path) = rerun_argument() {
        return print!("{}", probe(&path));
    }

    for flags in [&[][..], &["-static"]] {
        let executable = Executable::compile("probe.c", flags);
        let path = executable.path();
        let expected = probe(&path);
        assert!(!expected.contains("exit status"), "{expected}");
        assert!(!expected.contains("signal:"), "{expected}");

        // Concurrent runs observe the same.
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| snapbox::assert_data_eq!(probe(&path), snapbox::IntoData::raw(expected.as_str())));
            }
        });

        // So does a run with another directory, time zone, priority and limits. These are arguments of env(1).
        let elsewhere = [
            "-C",
            "/",
            "TZ=EST5",
            "nice",
            "prlimit",
            "--nofile=99:",
            "--stack=33554432:",
        ];
        let output = stdout(&mut rerun(
            &elsewhere,
            "determinism::seed_determines_everything_that_a_program_observes",
            &path,
        ));
        assert!(output.contains(&expected), "{output}\ndiffers from\n{expected}");
    }
}

#[test]
fn only_directories_on_the_simulated_disk_change_their_time() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // The script prints the modification times of a directory of the machine (`$0`) and of one on the simulated disk
    // (`.`), before and after each gets a file. `on_line` adds the machine's file when the script prints that path.
    let script = r#"stat -c %y "$0" .; echo "$0"; sleep 1; : > file; stat -c %y "$0" .; ls "$0""#;
    let run = Run {
        has_simulated_disk: true,
        on_line: |_, line| {
            if line.starts_with('/') {
                std::fs::write(format!("{line}/unrelated"), "").unwrap();
            }
        },
        ..Run::new(&["sh", "-c", script, dir.path().to_str().unwrap()])
    };

    let output = run.output();

    let lines: Vec<&str> = output.lines().collect();
    let [machine, disk, _path, machine_later, disk_later, "unrelated"] = lines[..] else {
        panic!("{output}")
    };
    assert_eq!(machine, machine_later, "{output}");
    assert!(disk < disk_later, "{output}");
}

#[test]
fn patching_hides_rdrand_from_programs_and_libraries() {
    if let Some(path) = rerun_argument() {
        return print!("{}", Run::new(&[&path]).output());
    }

    // `std::random_device` is in a shared library, and prefers `rdseed` and `rdrand`.
    let executable = Executable::compile("random_device.c", &["-Wl,--no-as-needed", "-l:libstdc++.so.6"]);
    let test = "determinism::patching_hides_rdrand_from_programs_and_libraries";
    let run = || {
        let output = stdout(&mut rerun(&["SCHISM_PATCH_CPUID=1"], test, &executable.path()));
        output
            .lines()
            .find(|line| line.contains("rdrand 0, constant a20f, number"))
            .expect(&output)
            .to_string()
    };

    assert_eq!(run(), run());
}

#[test]
#[ignore = "needs Go"]
fn patching_hides_the_processor_from_go() {
    if let Some(path) = rerun_argument() {
        return print!("{}", Run::new(&[&path, "-test.bench=.", "-test.benchtime=1x"]).output());
    }

    let executable = Executable::build(Command::new("go").args(["test", "-c"]), "processor_test.go");
    let test = "determinism::patching_hides_the_processor_from_go";
    let output = stdout(rerun(&["SCHISM_PATCH_CPUID=1"], test, &executable.path()).arg("--ignored"));
    assert!(output.contains("cpu: Simulated x86-64-v3 processor"), "{output}");
}

#[test]
fn seeds_vary_entropy_and_thread_order_and_expose_a_lost_update() {
    let executable = Executable::compile("probe.c", &[]);
    let outputs: Vec<String> = (0..4)
        .map(|seed| {
            Run {
                seed,
                ..Run::new(&[executable.path()])
            }
            .output()
        })
        .collect();

    let distinct_lines = |kind: &str| -> BTreeSet<&str> {
        outputs
            .iter()
            .map(|output| output.lines().find(|line| line.contains(kind)).unwrap())
            .collect()
    };
    for kind in ["order", "getrandom", "urandom", "AT_RANDOM"] {
        let lines = distinct_lines(kind);
        assert_eq!(lines.len(), outputs.len(), "{lines:?}");
    }

    // The probe's threads increment a counter 60 times in total, without a lock.
    let has_lost_update = distinct_lines("counter").iter().any(|line| *line != "counter: 60");
    assert!(has_lost_update);
}

#[test]
fn program_observes_neither_the_machine_nor_its_own_lookups() {
    // The program's argument is the number of extra lookups.
    let observe = |path: &str, lookups: &str| Run::new(&[path, lookups]).output();

    // The last step starts this test again, in a process that only prints what the program observes.
    if let Some(path) = rerun_argument() {
        return print!("{}", observe(&path, "0"));
    }

    let first = Executable::compile("machine.c", &[]);
    let expected = observe(&first.path(), "0");
    let machine = "/dev/host/0/bin/program, Simulated x86-64-v3 processor, Linux 5.12.0, 4096 files\n";
    assert!(expected.starts_with(machine), "{expected}");

    // This copy is in another directory, and makes more lookups.
    let second = Executable::compile("machine.c", &[]);
    assert_eq!(observe(&second.path(), "500"), expected);

    // These arguments of env(1) imitate another machine.
    let elsewhere = [
        "SCHISM_PATCH_CPUID=1",
        "prlimit",
        "--nofile=512:512",
        "setarch",
        "--uname-2.6",
    ];
    let test = "determinism::program_observes_neither_the_machine_nor_its_own_lookups";
    let output = stdout(&mut rerun(&elsewhere, test, &second.path()));
    assert!(output.contains(&expected), "{output}\ndiffers from\n{expected}");
}

#[test]
fn loop_that_waits_for_a_file_lets_other_processes_run() {
    let script = "(sleep 0.005; : > $TMPDIR/ready) & until [ -e $TMPDIR/ready ]; do :; done; echo done";
    assert_eq!(Run::new(&["sh", "-c", script]).output(), "done\n");
}

#[test]
fn order_of_a_directory_does_not_depend_on_its_history() {
    let list = |names: &str| Run::new(&["sh", "-c", &format!("cd $TMPDIR; touch {names}; ls -U")]).output();
    assert_eq!(list("a b c d e"), list("c e a d b"));
    // The listing takes several calls.
    assert_eq!(list("$(seq 3000)").lines().collect::<BTreeSet<_>>().len(), 3000);
}

#[test]
fn path_of_the_executable_has_a_fixed_length() {
    let script = "import os
path = os.readlink('/proc/self/exe', dir_fd=os.open('/', os.O_RDONLY))
print(len(path), os.path.realpath(path) == os.path.realpath('/proc/self/exe'))";
    assert_eq!(Run::new(&["python3", "-ISc", script]).output(), "127 True\n");
}

#[test]
fn inotify_reveals_nothing_about_the_machine() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    // `on_line` creates a file in the machine's directory when the script prints its path.
    let script = "import ctypes, os, struct, sys, time
libc, IN_MOVED_TO, IN_CREATE = ctypes.CDLL(None), 0x80, 0x100
fd = libc.inotify_init()
for path in sys.argv[1], '.':
    libc.inotify_add_watch(fd, path.encode(), IN_MOVED_TO | IN_CREATE)
print(sys.argv[1])
time.sleep(1)
os.rename('config', 'renamed')
print('watch %d, mask %x, cookie %d' % struct.unpack_from('iII', os.read(fd, 99)))";
    let run = Run {
        on_line: |_, line| {
            if line.starts_with('/') {
                std::fs::write(format!("{line}/unrelated"), "").unwrap();
            }
        },
        ..Run::new(&["python3", "-ISuc", script, dir.path().to_str().unwrap()])
    };

    let output = run.output();
    assert!(output.ends_with("watch 2, mask 80, cookie 1\n"), "{output}");
}

#[test]
fn file_times_do_not_depend_on_whether_the_date_has_passed() {
    let script = "import os, time
start = int(time.time())
time.sleep(5)
open('file', 'w').write('x')
print(int(os.path.getmtime('file')) - start)
os.utime('file', (0, start + 60))
print(int(os.path.getmtime('file')) - start)
time.sleep(5)
os.utime('file')
print(int(os.path.getmtime('file')) - start)";

    // The years 2001 and 2128.
    for date_s in [1_000_000_000, 5_000_000_000] {
        for has_simulated_disk in [false, true] {
            let run = Run {
                start_date: Some(std::time::Duration::from_secs(date_s)),
                has_simulated_disk,
                ..Run::new(&["python3", "-ISc", script])
            };
            assert_eq!(run.output(), "5\n60\n10\n", "{date_s} {has_simulated_disk}");
        }
    }
}
