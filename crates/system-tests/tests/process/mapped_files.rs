//! Services in the test's own process that have changed a shared mapping of a file in their data directory.

use crate::cleanup::{assert_eventually, entries, has_ended};
use crate::simulation::rerun_argument;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use schism::fault::DiskErrors;
use schism::prelude::*;
use std::fs::{self, File};
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tempfile::TempDir;
use vm_memory::{FileOffset, MmapRegion, VolatileMemory};

const FILE_BYTES: usize = 4096;
/// The time at which a node changes its mapping. All disks are mounted by then.
const CHANGE_TIME: Duration = Duration::from_millis(10);
/// The time at which a node syncs its file.
const SYNC_TIME: Duration = Duration::from_millis(100);
/// The file, in the working directory, in which the process of the first run announces its ID.
const PID_FILE: &str = "pid";

/// A service whose nodes map a file and change it.
#[derive(Default)]
struct MappedFile {
    sync_results: Mutex<Vec<io::Result<()>>>,
}

impl Service for MappedFile {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let path = host.data_dir().join("mapped");
        fs::write(&path, [0; FILE_BYTES]).unwrap();
        let file = File::options().read(true).write(true).open(path).unwrap();
        let mapped = FileOffset::new(file.try_clone().unwrap(), 0);
        let mapping = MmapRegion::<()>::from_file(mapped, FILE_BYTES).unwrap();

        host.sleep(CHANGE_TIME).await;
        mapping.get_ref::<u8>(0).unwrap().store(1);

        host.sleep(SYNC_TIME - CHANGE_TIME).await;
        self.sync_results.lock().unwrap().push(file.sync_all());
        std::future::pending().await
    }

    async fn call(&self, _: &Host, _: CallRequest<'_, Op>) -> CallResult<Response> {
        CallResult::refused()
    }
}

impl SystemUnderTest for MappedFile {}

#[schism::test(nodes = 1, seeds = 1, service = MappedFile::default())]
async fn sync_reports_a_failed_write_of_a_mapping(cluster: Cluster<MappedFile>) {
    cluster.sleep(SYNC_TIME / 2).await;
    cluster.inject(DiskErrors::new("n1").at_operation(1));
    cluster.sleep(SYNC_TIME).await;

    let results = cluster.service().sync_results.lock().unwrap();
    assert!(matches!(results[..], [Err(_)]), "{results:?}");
}

/// The first run changes its mappings and waits to be interrupted. Any later one crashes at that point.
#[schism::test(nodes = 3, seeds = 1, service = MappedFile::default())]
#[ignore = "never ends; run as a subprocess by other tests"]
async fn endless(cluster: Cluster<MappedFile>) {
    let Some(activity) = rerun_argument() else { return };
    let busy_file = cluster.client_host().data_dir().join("busy");
    cluster.sleep(SYNC_TIME / 2).await;

    if Path::new(PID_FILE).exists() {
        std::process::abort();
    }
    std::os::unix::fs::symlink(std::process::id().to_string(), PID_FILE).unwrap();

    loop {
        match activity.as_str() {
            "idle" => std::thread::park(),
            _ => fs::write(&busy_file, "x").unwrap(),
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Interruption {
    /// A signal for all processes, as from a terminal.
    Group(Signal),
    /// A signal for the process of the run.
    Run(Signal),
    /// A signal for the process that has started the run.
    Parent(Signal),
}

/// Returns whether a thread of any process has a mount below `dir`.
fn has_mount_below(dir: &Path) -> bool {
    let dir = dir.to_str().unwrap();
    // Processes may end at any time.
    let processes = entries("/proc").into_iter();
    let threads = processes.flat_map(|process| fs::read_dir(process.join("task")).into_iter().flatten().flatten());
    let mut tables = threads.filter_map(|thread| fs::read_to_string(thread.path().join("mountinfo")).ok());
    tables.any(|table| table.contains(dir))
}

/// Starts [`endless`] in a new process group, with its mounts below `dir`.
fn start_endless_test(dir: &Path, activity: &str) -> Child {
    // An executable outside Cargo's directories puts its files in the working directory.
    let executable = dir.join("test");
    fs::hard_link(std::env::current_exe().unwrap(), &executable).unwrap();

    // A shell makes its background jobs ignore `SIGINT` and `SIGQUIT`.
    Command::new("env")
        .args(["--default-signal", "prlimit", "--core=0"])
        .arg(executable)
        .args(["--ignored", "--exact", "mapped_files::endless"])
        .env("SCHISM_RERUN_ARGUMENT", activity)
        .env("SCHISM_JOBS", "1")
        .env("SCHISM_SHRINK", "0")
        .env_remove("SCHISM_SEEDS")
        .current_dir(dir)
        .process_group(0)
        .stdout(Stdio::null())
        .spawn()
        .unwrap()
}

fn assert_nothing_remains(interruption: Interruption, activity: &str) {
    println!("{interruption:?} while {activity}");
    let dir = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut test = start_endless_test(dir.path(), activity);
    let parent = Pid::from_raw(test.id() as i32);

    let pid_file = dir.path().join(PID_FILE);
    assert_eventually(|| pid_file.is_symlink());
    let run = Pid::from_raw(pid_file.read_link().unwrap().to_str().unwrap().parse().unwrap());
    assert!(has_mount_below(dir.path()));

    match interruption {
        Interruption::Group(signal) => killpg(parent, signal).unwrap(),
        Interruption::Run(signal) => kill(run, signal).unwrap(),
        Interruption::Parent(signal) => kill(parent, signal).unwrap(),
    }

    assert_eventually(|| has_ended(run));
    assert_eventually(|| has_ended(parent));
    assert!(!test.wait().unwrap().success());
    assert_eventually(|| !has_mount_below(dir.path()));
}

#[test]
fn interruptions_leave_no_process_and_no_mount() {
    // Which thread exits last varies, so each case is repeated.
    const REPETITIONS: usize = 5;
    let interruptions = [
        Interruption::Group(Signal::SIGINT),
        Interruption::Run(Signal::SIGKILL),
        Interruption::Run(Signal::SIGABRT),
        Interruption::Parent(Signal::SIGKILL),
        Interruption::Parent(Signal::SIGABRT),
    ];

    for interruption in interruptions {
        for activity in ["idle", "writing"].repeat(REPETITIONS) {
            assert_nothing_remains(interruption, activity);
        }
    }
}
