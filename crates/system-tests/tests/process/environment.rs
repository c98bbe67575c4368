//! Programs find what they expect of a machine.

use crate::simulation::Run;
use schism_linux::{Command, PROJECT_DIR};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

#[test]
fn all_sources_describe_the_same_hardware() {
    let cpus = "nproc; getconf _NPROCESSORS_CONF; grep -c processor /proc/cpuinfo; cat /sys/devices/system/cpu/*";
    assert_eq!(Run::new(&["sh", "-c", cpus]).output(), "2\n2\n2\n0-1\n0-1\n0-1\n");

    let memory = "echo $(($(getconf _PHYS_PAGES) * 4)); grep MemTotal /proc/meminfo";
    assert_eq!(
        Run::new(&["sh", "-c", memory]).output(),
        "8388608\nMemTotal: 8388608 kB\n"
    );
}

#[test]
fn python_of_a_version_manager_runs_without_its_environment() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let wrapper = format!("{}/python3", dir.path().display());
    fs::write(
        &wrapper,
        "#!/bin/sh\n[ \"$HOME\" != /dev/shm/data ] && exec python3 \"$@\"",
    )
    .unwrap();
    fs::set_permissions(&wrapper, Permissions::from_mode(0o755)).unwrap();

    // The first use is during a run, when a new process would inherit the simulator's traps.
    Run {
        on_line: |host, path| drop(Command::new(path).spawn(host)),
        ..Run::new(&["echo", &wrapper])
    }
    .output();

    assert_eq!(Run::new(&[&wrapper, "-ISc", "print('started')"]).output(), "started\n");
}

#[test]
fn project_has_a_fixed_path_from_which_its_neighbours_are_reachable() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let project = dir.path().join("tests/chaos");
    fs::create_dir_all(&project).unwrap();
    fs::write(dir.path().join("config"), "two levels up\n").unwrap();
    let script =
        r#"echo "$0"; cd "$(dirname "$0")"; pwd -P; cat ../../config; touch new || touch ../new || echo read-only"#;
    fs::write(project.join("run.sh"), script).unwrap();

    let command = Command::new("sh")
        .args([project.join("run.sh").to_str().unwrap()])
        .project_dir(&project)
        .piped();
    let output = Run {
        command,
        ..Run::new(&["sh"])
    }
    .output();

    let expected = format!("{PROJECT_DIR}/run.sh\n{PROJECT_DIR}\ntwo levels up\nread-only\n");
    assert!(output.starts_with(&expected), "{output}");
}

#[test]
fn lowered_resource_limit_is_inherited_and_enforced() {
    let script = "ulimit -n 8; sh -c 'ulimit -n'; ulimit -n 9 || echo refused; \
        paste /dev/null /dev/null /dev/null /dev/null /dev/null /dev/null || echo full";
    let output = Run::new(&["sh", "-c", script]).output();
    assert!(output.starts_with("8\nrefused\nfull\n"), "{output}");
}
