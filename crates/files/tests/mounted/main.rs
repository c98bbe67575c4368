//! Tests of what programs observe on a mounted disk after a power loss. Run with `--include-ignored`.
#![cfg(target_os = "linux")]

use std::process::{Command, Output};
use std::thread::sleep;
use std::time::Duration;
use tempfile::TempDir;

fn files_command(dir: &TempDir, options: &[&str], commands: &[&str]) -> Command {
    let mut command = Command::new(schism_commands::launcher::complete_executable());
    command.arg("mount").args(options).arg(dir.path()).args(commands).current_dir("/");
    command
}

/// Runs commands in the mounted directory and returns their standard output.
fn run(options: &[&str], commands: &[&str]) -> String {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().display();
    let inside: Vec<String> = commands.iter().map(|command| format!("cd {path} && {command}")).collect();
    let inside: Vec<&str> = inside.iter().map(String::as_str).collect();
    let Output { status, stdout, stderr } = files_command(&dir, options, &inside).output().unwrap();
    let errors = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{errors}");
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0, "the disk should be mounted only for the commands");
    String::from_utf8_lossy(&stdout).into_owned()
}

#[test]
#[ignore = "needs user namespaces and /dev/fuse"]
fn only_synced_data_survives_power_loss() {
    let write = "\
        yes | head -c 9000 > plain; yes | dd of=synced conv=fsync bs=9000 count=1 iflag=fullblock;
        yes | dd of=each-write oflag=dsync bs=3000 count=3 iflag=fullblock;
        yes | dd of=direct oflag=direct bs=4096 count=2 iflag=fullblock;
        yes | dd of=direct-synced oflag=direct,dsync bs=4096 count=2 iflag=fullblock; sync .; echo late > late";
    let output = run(&[], &[write, "wc -c *"]);
    let sizes: Vec<&str> = output.split_whitespace().collect();
    let expected = "0 direct 8192 direct-synced 9000 each-write 0 plain 9000 synced 26192 total";
    assert_eq!(sizes.join(" "), expected);
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/fuse"]
fn shared_mapping_is_durable_after_msync() {
    let write = "python3 -c '
import mmap, os
for name in \"synced\", \"not\":
    file = open(name, \"wb+\"); file.write(b\"old\" * 2000); file.flush(); os.fsync(file.fileno())
    memory = mmap.mmap(file.fileno(), 6000)
    memory[3000:3003] = b\"new\"
    if name == \"synced\": memory.flush()
os.kill(os.getpid(), 9)' || true";
    let output =
        run(&["--crash-model", "posix"], &["true", &format!("{write}; sync ."), "grep -c new synced not || true"]);
    assert_eq!(output, "synced:1\nnot:0\n");
}

#[test]
#[ignore = "needs user namespaces and /dev/fuse"]
fn killing_the_program_kills_its_children() {
    let dir = tempfile::tempdir().unwrap();
    let seconds = format!("98{}", std::process::id());
    let command = format!("cd {} && touch there && sleep {seconds} & sleep {seconds}", dir.path().display());
    let mut child = files_command(&dir, &[], &[&command]).spawn().unwrap();
    let sleeping = || {
        let is_sleeper = |id: &std::ffi::OsStr| {
            let line = std::fs::read(std::path::Path::new("/proc").join(id).join("cmdline")).unwrap_or_default();
            line.starts_with(b"sleep\0") && line.windows(seconds.len()).any(|part| part == seconds.as_bytes())
        };
        std::fs::read_dir("/proc")
            .unwrap()
            .filter_map(Result::ok)
            .filter(|entry| is_sleeper(&entry.file_name()))
            .count()
    };
    let wait_for_count = |count: usize| {
        (0..200).any(|_| {
            sleeping() == count || {
                sleep(Duration::from_millis(50));
                false
            }
        })
    };
    assert!(wait_for_count(2), "the commands did not start");
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(wait_for_count(0), "child processes are still running");
}
