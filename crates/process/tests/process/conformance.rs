//! A program prints the same on the real kernel and on the simulated one.

use crate::simulation::{Executable, Run, python, stdout};
use snapbox::{IntoData, assert_data_eq};
use std::process::Command;

fn assert_conforms(args: &[String]) {
    let dir = tempfile::tempdir().unwrap();
    let native = stdout(Command::new(&args[0]).args(&args[1..]).current_dir(&dir));
    for seed in 0..4 {
        let (has_simulated_disk, has_runtime_per_host) = (seed & 1 != 0, seed & 2 != 0);
        let output = Run { seed, has_simulated_disk, has_runtime_per_host, ..Run::new(args) }.output();
        assert_data_eq!(output, native.as_str().raw());
    }
}

#[test]
fn sockets_pipes_and_files_behave_as_on_linux() {
    assert_conforms(&python("descriptors.py"));
}

#[test]
fn signals_threads_and_processes_behave_as_on_linux() {
    assert_conforms(&[Executable::compile("signals.c", &[]).path()]);
}
