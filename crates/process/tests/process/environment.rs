//! Programs find what they expect of a machine.

use crate::simulation::Run;
use schism_process::Command;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

#[test]
fn all_sources_describe_the_same_hardware() {
    let cpus = "nproc; getconf _NPROCESSORS_CONF; grep -c processor /proc/cpuinfo; cat /sys/devices/system/cpu/*";
    assert_eq!(Run::new(&["sh", "-c", cpus]).output(), "2\n2\n2\n0-1\n0-1\n0-1\n");
    let memory = "echo $(($(getconf _PHYS_PAGES) * 4)); grep MemTotal /proc/meminfo";
    assert_eq!(Run::new(&["sh", "-c", memory]).output(), "8388608\nMemTotal: 8388608 kB\n");
}

#[test]
fn python_of_a_version_manager_runs_without_its_environment() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let wrapper = format!("{}/python3", dir.path().display());
    fs::write(&wrapper, "#!/bin/sh\n[ \"$HOME\" != /dev/shm/data ] && exec python3 \"$@\"").unwrap();
    fs::set_permissions(&wrapper, Permissions::from_mode(0o755)).unwrap();
    // The first use is during a run, when a new process would inherit the simulator's traps.
    Run { on_line: |host, path| drop(Command::new(path).spawn(host)), ..Run::new(&["echo", &wrapper]) }.output();
    assert_eq!(Run::new(&[&wrapper, "-ISc", "print('started')"]).output(), "started\n");
}
