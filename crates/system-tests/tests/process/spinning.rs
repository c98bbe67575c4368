//! A thread that spins lets others run, and a thread that computes does not.

use crate::simulation::{Executable, Run};
use std::collections::BTreeSet;

fn compile() -> Executable {
    Executable::compile("spin.c", &["-O1", "-mno-red-zone"])
}

fn output(program: &Executable, name: &str, seed: u64) -> String {
    Run::varied_by_seed(&[&program.path(), name], seed).output()
}

fn duration_ms(output: &str) -> u64 {
    let (duration, _) = output.split_once(" ms").expect(output);
    duration.parse().expect(output)
}

#[test]
fn spin_ends_in_the_same_state_in_every_run() {
    let program = compile();
    for name in [
        "flag",
        "rotating_memory",
        "under_lock",
        "statistics",
        "timer_signal",
        "deadline",
    ] {
        for seed in 0..4 {
            let first = output(&program, name, seed);
            assert!((20..200).contains(&duration_ms(&first)), "{name}: {first}");
            assert_eq!(output(&program, name, seed), first, "{name}");
        }
    }
}

#[test]
fn seed_chooses_where_a_spinning_thread_waits() {
    let program = compile();
    let outputs: BTreeSet<String> = (0..8).map(|seed| output(&program, "flag", seed)).collect();
    assert!(outputs.len() > 4, "{outputs:?}");
}

#[test]
fn computation_is_not_mistaken_for_a_spin() {
    let program = compile();
    for name in [
        "count_in_memory",
        "count_with_flags",
        "count_in_vector_register",
        "save_flags",
    ] {
        assert_eq!(output(&program, name, 0), "0 ms, saw 0 0\n", "{name}");
    }
}
