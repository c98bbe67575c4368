//! What a program observes depends on the seed, and on nothing else.

use crate::simulation::{Executable, Run, rerun, rerun_argument, stdout};
use std::collections::BTreeSet;

/// Returns the output of the probe with each kind of disk and executor.
fn probe(path: &str) -> String {
    let run = |is_set| Run { has_simulated_disk: is_set, has_runtime_per_host: is_set, ..Run::new(&[path]) }.output();
    run(false) + &run(true)
}

#[test]
fn seed_determines_everything_that_a_program_observes() {
    if let Some(path) = rerun_argument() {
        return print!("{}", probe(&path));
    }
    // Unless the processor can trap `cpuid`, the simulator cannot hide `rdrand` and the identity of the core.
    let traps_cpuid = std::fs::read_to_string("/proc/cpuinfo").unwrap().contains("cpuid_fault");
    let define = format!("-DTRAPS_CPUID={}", u8::from(traps_cpuid));
    for flags in [vec![define.as_str()], vec![define.as_str(), "-static"]] {
        let executable = Executable::compile("probe.c", &flags);
        let path = executable.path();
        let expected = probe(&path);
        assert!(!expected.contains("exit status") && !expected.contains("signal:"), "{expected}");
        std::thread::scope(|scope| {
            for _ in 0..3 {
                scope.spawn(|| snapbox::assert_data_eq!(probe(&path), snapbox::IntoData::raw(expected.as_str())));
            }
        });
        let elsewhere = ["-C", "/", "TZ=EST5", "nice", "prlimit", "--nofile=99:", "--stack=33554432:"];
        let output =
            stdout(&mut rerun(&elsewhere, "determinism::seed_determines_everything_that_a_program_observes", &path));
        assert!(output.contains(&expected), "{output}\ndiffers from\n{expected}");
    }
}

#[test]
fn seeds_vary_entropy_and_thread_order_and_expose_a_lost_update() {
    let executable = Executable::compile("probe.c", &[]);
    let outputs: Vec<String> = (0..4).map(|seed| Run { seed, ..Run::new(&[executable.path()]) }.output()).collect();
    let lines = |kind: &str| -> BTreeSet<&str> {
        outputs.iter().map(|output| output.lines().find(|line| line.contains(kind)).unwrap()).collect()
    };
    for kind in ["order", "getrandom", "urandom", "AT_RANDOM"] {
        assert_eq!(lines(kind).len(), outputs.len(), "{:?}", lines(kind));
    }
    assert!(lines("counter").iter().any(|line| *line != "counter: 60"));
}
