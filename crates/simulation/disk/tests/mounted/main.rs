//! Tests of what programs observe on a mounted disk after a power loss. Run with `--include-ignored`.
#![cfg(target_os = "linux")]

use schism_disk::crash_model::CrashModel;
use schism_disk::files::mount::MountedDisk;
use schism_disk::files::mount::disk_server::{DiskConnection, start_disk_server};
use schism_disk::time::DiskTime;
use std::process::{Command, Output};
use std::time::Duration;

/// The environment variable that marks a test process that may mount file systems.
const INSIDE_VAR: &str = "SCHISM_TEST_CAN_MOUNT";
const CAPACITY_BYTES: u64 = 1 << 30;
/// The disk's clock stands almost still at this time after the epoch, so that nothing becomes durable by age.
const SINCE_EPOCH: Duration = Duration::from_secs(1000);

/// Runs `command` and returns its standard output.
fn stdout_of(command: &mut Command) -> String {
    let Output { status, stdout, stderr } = command.output().unwrap();
    let stdout = String::from_utf8_lossy(&stdout).into_owned();
    let stderr = String::from_utf8_lossy(&stderr);
    assert!(status.success(), "{command:?}: {stdout}{stderr}");
    stdout
}

/// Runs `test` in a copy of the current test that has its own user and mount namespaces.
fn in_namespace(test: impl FnOnce()) {
    if std::env::var_os(INSIDE_VAR).is_some() {
        return test();
    }

    let mut command = Command::new("unshare");
    command
        .args(["--user", "--map-root-user", "--mount"])
        .arg(std::env::current_exe().unwrap());
    command
        .args(["--include-ignored", "--exact", std::thread::current().name().unwrap()])
        .env(INSIDE_VAR, "1");
    let output = stdout_of(&mut command);
    assert!(output.contains(" 1 passed"), "{output}");
}

/// Runs the shell command `before` on an empty disk, cuts the power, and returns the standard output of `after`.
fn across_power_loss(crash_model: CrashModel, before: &str, after: &str) -> String {
    let dir = tempfile::tempdir().unwrap();
    let shell = |script| {
        stdout_of(
            Command::new("sh")
                .arg("-c")
                .arg(format!("cd {} && {script}", dir.path().display())),
        )
    };

    let connection = DiskConnection::new(start_disk_server().unwrap());
    let mut disk = MountedDisk::for_current_thread(connection, dir.path(), crash_model, CAPACITY_BYTES).unwrap();
    disk.set_time(DiskTime::after_epoch(SINCE_EPOCH));
    shell(before);

    disk.flush();
    disk.lose_power(0);
    disk.restart().unwrap();

    shell(after)
}

#[test]
#[ignore = "needs user namespaces and /dev/fuse"]
fn only_synced_data_survives_power_loss() {
    let write = "\
        yes | head -c 9000 > plain; yes | dd of=synced conv=fsync bs=9000 count=1 iflag=fullblock;
        yes | dd of=each-write oflag=dsync bs=3000 count=3 iflag=fullblock;
        yes | dd of=direct oflag=direct bs=4096 count=2 iflag=fullblock;
        yes | dd of=direct-synced oflag=direct,dsync bs=4096 count=2 iflag=fullblock; sync .; echo late > late";
    in_namespace(|| {
        let output = across_power_loss(CrashModel::Ext4, write, "wc -c *");
        let sizes: Vec<&str> = output.split_whitespace().collect();
        let expected = "0 direct 8192 direct-synced 9000 each-write 0 plain 9000 synced 26192 total";
        assert_eq!(sizes.join(" "), expected);
    });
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
os.kill(os.getpid(), 9)'; sync .";
    in_namespace(|| {
        let output = across_power_loss(CrashModel::Posix, write, "grep -c new synced not || true");
        assert_eq!(output, "synced:1\nnot:0\n");
    });
}
