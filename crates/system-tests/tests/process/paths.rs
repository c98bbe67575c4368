//! A host has its own `/tmp`, `/run` and data directory, and does not notice where software is installed.

use crate::simulation::{Executable, Run, stdout};
use std::fs;
use std::path::Path;
use std::process;
use tempfile::{TempDir, tempdir_in};

/// Returns a new directory in `parent`, in which `script` has run on the machine.
fn prepare(parent: &str, script: &str) -> TempDir {
    let dir = tempdir_in(parent).unwrap();
    stdout(process::Command::new("sh").args(["-ec", script]).current_dir(&dir));
    dir
}

fn shell(script: &str) -> Run {
    Run::new(&["sh", "-ec", script])
}

#[test]
fn data_in_the_machines_tmp_is_neither_seen_nor_changed() {
    let dir = prepare("/tmp", "echo machine > state; chmod +x state");
    let path = dir.path().display();
    let script = format!("ls -A /tmp; [ ! -e {path}/state ]; mkdir {path}; cd {path}; echo $TMPDIR > state; cat state");

    assert_eq!(
        Run {
            nodes: 2,
            ..shell(&script)
        }
        .output(),
        "/tmp\n"
    );
    assert_eq!(fs::read_to_string(dir.path().join("state")).unwrap(), "machine\n");
}

#[test]
fn each_host_has_its_own_empty_run_directory() {
    let script = "find /run; set -C; echo $$ > /var/run/schism.pid; : > /var/lock/schism; sleep 1; find /run | sort";
    let run = Run {
        nodes: 2,
        ..shell(script)
    };

    let before = "/run\n/run/lock\n";
    let after = "/run\n/run/lock\n/run/lock/schism\n/run/schism.pid\n";
    assert_eq!(run.output(), format!("{before}{after}"));
    assert!(!Path::new("/run/schism.pid").exists());
}

#[test]
fn file_of_a_command_is_not_executable() {
    for has_simulated_disk in [false, true] {
        let run = Run {
            has_simulated_disk,
            ..shell("stat -c %a config")
        };
        assert_eq!(run.output(), "644\n");
    }
}

#[test]
fn software_below_tmp_runs_as_it_does_elsewhere() {
    let run_from = |parent| {
        let library = prepare(parent, "echo 'int f() { return 0; }' | gcc -shared -xc - -o libf.so");
        let flags = format!("-L{0} -Wl,-rpath,{0} -lf", library.path().display());
        let program = prepare(
            parent,
            &format!("echo 'int f(); int main() {{ return f(); }}' | gcc -xc - {flags}"),
        );
        let environment = prepare(
            parent,
            "python3 -m venv --without-pip .; cd lib/*/site-packages; echo 'print(7)' > installed.py",
        );
        let python = environment.path().join("bin/python");
        let project = prepare(
            parent,
            &format!(
                r"printf '#!{}\nimport installed' > tool; chmod +x tool",
                python.display()
            ),
        );
        let neighbour = prepare(parent, "echo neighbour > config");

        let script = format!(
            "./tool; cat ../{}/config; cd {}; ./a.out; [ ! -w . ]; : > /tmp/new; ls -Ai /tmp; date +%N",
            neighbour.path().file_name().unwrap().display(),
            program.path().display()
        );
        let mut run = shell(&script);
        run.command = run.command.project_dir(project.path()).current_dir(project.path());
        run.output()
    };

    let output = run_from("/tmp");
    assert!(
        output.starts_with("7\nneighbour\n") && !output.contains("exit"),
        "{output}"
    );
    assert_eq!(output, run_from(env!("CARGO_TARGET_TMPDIR")));
}

#[test]
fn location_of_an_executable_changes_neither_its_memory_nor_its_schedule() {
    let executable = Executable::compile("own_path.c", &[]);
    let expected = Run::new(&[executable.path()]).output();
    assert!(!expected.contains("exit"), "{expected}");

    for parent in ["/tmp", env!("CARGO_TARGET_TMPDIR")] {
        for subdirectory in ["bin".to_owned(), "long".repeat(50), "deep/".repeat(60)] {
            let script = format!("mkdir -p {subdirectory}; cp {} {subdirectory}", executable.path());
            let dir = prepare(parent, &script);
            let copy = dir.path().join(subdirectory).join("program");
            assert_eq!(Run::new(&[copy.to_str().unwrap()]).output(), expected, "{copy:?}");
        }
    }
}

#[test]
fn data_directory_appears_at_any_path() {
    let dir = prepare(
        env!("CARGO_TARGET_TMPDIR"),
        "mkdir full; : > full/hidden; : > file; ln -s full link",
    );
    let missing = [
        "/schism-data",
        "/var/lib/schism-data/a b",
        "/tmp/schism-data/a",
        "/var/run/schism-data",
    ];
    let existing = ["full", "file", "link/new"];

    for path in missing.iter().chain(&existing).map(|path| dir.path().join(path)) {
        for has_simulated_disk in [false, true] {
            let script = r#"echo "$HOME"; : > "$HOME/new"; ls; [ ! -w / ]; [ ! -w /var/lib ]; : > /tmp/new"#;
            let mut run = Run {
                has_simulated_disk,
                ..shell(script)
            };
            run.command = run.command.data_dir(&path);
            assert_eq!(run.output(), format!("{}\nconfig\nnew\n", path.display()));
        }
    }
    assert!(missing.iter().all(|path| !Path::new(path).exists()));
}
