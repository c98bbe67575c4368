//! Starts node processes in their host's network namespace, and kills, pauses and restarts them for faults. In
//! scenarios with disk faults, each node has its own disk.

use super::network_namespaces::NetworkNamespaces;
use super::run_clock::monotonic_ns;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use schism::harness::ExpandedProgram;
use schism::trace::HostId;
use schism_files::crash_model::CrashModel;
use schism_files::faults::DiskFaults;
use schism_files::mount::{DiskClient, MountedDisk};
use schism_files::sync_and_power_loss::LostChanges;
use schism_process::{describe_exit, error_line};
use std::fs::{self, File};
use std::io::{self};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// The capacity of a node's disk. Only written data occupies memory.
const DISK_BYTES: u64 = 2 << 30;
/// The delay before restarting a node that exited on its own. Nodes are restarted, as a process supervisor would do,
/// only in runs with disk faults.
const RESTART_DELAY_NS: u64 = 1_000_000_000;
/// The interval between checks for the exit of a killed process.
const EXIT_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// The events observed when polling a node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NodePollResult {
    /// A description of the exit, if a process exited on its own and the node will be restarted.
    pub exit: Option<String>,
    /// Whether the node has synced its disk for the first time since it started.
    pub has_synced: bool,
    /// Whether a fault has made the disk fail or return corrupt data since the last poll.
    pub has_disk_failed: bool,
}

/// The processes of one node.
pub(crate) struct NodeProcesses {
    host: HostId,
    data_dir: PathBuf,
    specs: Vec<ExpandedProgram>,
    /// The running processes with their index in `specs`. Each leads its own process group.
    running: Vec<(usize, Child)>,
    /// The processes yet to be started, as (monotonic start time, index).
    waiting: Vec<(u64, usize)>,
    disk: Option<MountedDisk>,
    /// The disk's sync count when the node started.
    syncs_at_start: Option<u64>,
    /// The number of disk failures seen so far.
    failures: u64,
    /// A description of the last time that a process exited on its own, since the last restart by a fault.
    last_exit: Option<String>,
}

impl NodeProcesses {
    /// Creates a node without starting its processes. If `disk` is set, it specifies the crash model of a simulated
    /// disk to mount on the data directory.
    ///
    /// # Errors
    /// Returns an error if the node's files cannot be written or the disk cannot be mounted.
    pub(crate) fn new(
        host: HostId,
        data_dir: &str,
        specs: Vec<ExpandedProgram>,
        disk: Option<CrashModel>,
    ) -> io::Result<NodeProcesses> {
        let data_dir = PathBuf::from(data_dir);
        fs::create_dir_all(&data_dir)?;
        let disk = disk
            .map(|crash_model| MountedDisk::new(&data_dir, crash_model, DISK_BYTES, DiskClient::Processes))
            .transpose()?;
        for (name, text) in specs.iter().flat_map(|spec| &spec.files) {
            fs::write(data_dir.join(name), text)?;
        }
        let (running, waiting, syncs_at_start, failures) = (Vec::new(), Vec::new(), None, 0);
        let node =
            NodeProcesses { host, data_dir, specs, running, waiting, disk, syncs_at_start, failures, last_exit: None };
        node.sync_disk();
        Ok(node)
    }

    /// Schedules all processes to start. [`Self::poll`] starts each one when it is due.
    pub(crate) fn start(&mut self) {
        self.last_exit = None;
        self.start_at(monotonic_ns());
    }

    fn start_at(&mut self, at_ns: u64) {
        let due = |spec: &ExpandedProgram| at_ns + spec.delay.as_nanos() as u64;
        self.waiting = self.specs.iter().enumerate().map(|(index, spec)| (due(spec), index)).collect();
        self.syncs_at_start = self.disk.as_ref().map(|disk| disk.file_system().sync_and_failure_counts().0);
    }

    /// Starts the processes that are due and checks the running ones. `has_started` is `false` during startup.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or has exited. In the latter case, the error includes the
    /// process's last output. During a run with disk faults, an exit restarts the node instead.
    pub(crate) fn poll(
        &mut self,
        networks: &Arc<NetworkNamespaces>,
        has_started: bool,
    ) -> Result<NodePollResult, String> {
        let now_ns = monotonic_ns();
        let due: Vec<usize> =
            self.waiting.extract_if(.., |(at_ns, _)| *at_ns <= now_ns).map(|(_, index)| index).collect();
        for index in due {
            let spec = &self.specs[index];
            let program = &spec.command[0];
            let describe_error = |error: io::Error| match error.kind() {
                io::ErrorKind::NotFound => spec.missing_message.clone(),
                _ => format!("cannot start `{program}` on {}: {error}", self.host),
            };
            self.disk.as_mut().map_or(Ok(()), MountedDisk::power_on).map_err(describe_error)?;
            let output = File::create(log_path(&self.data_dir, index)).map_err(describe_error)?;
            let spawn = || spawn(spec, &self.data_dir, output);
            let child =
                networks.run_in_namespace(self.host, spawn).and_then(|spawned| spawned).map_err(describe_error)?;
            self.running.push((index, child));
        }
        for (index, child) in &mut self.running {
            if let Ok(Some(status)) = child.try_wait() {
                let program = &self.specs[*index].command[0];
                let output = read_lossy(&log_path(&self.data_dir, *index));
                let reason = describe_exit(program, status, &output);
                if has_started && self.disk.is_some() {
                    self.kill();
                    self.start_at(now_ns + RESTART_DELAY_NS);
                    let summary = format!("{} {}", reason.lines().next().unwrap_or_default(), describe_output(&output));
                    self.last_exit = Some(summary.clone());
                    return Ok(NodePollResult { exit: Some(summary), ..NodePollResult::default() });
                }
                return Err(reason);
            }
        }
        let Some(disk) = &self.disk else { return Ok(NodePollResult::default()) };
        let (syncs, failures) = disk.file_system().sync_and_failure_counts();
        let has_synced = self.syncs_at_start.take_if(|initial| syncs > *initial).is_some();
        let has_disk_failed = std::mem::replace(&mut self.failures, failures) < failures;
        Ok(NodePollResult { exit: None, has_synced, has_disk_failed })
    }

    /// Describes, in one line, why the node does not respond: its last exit, or else its last error or output.
    pub(crate) fn describe_failure(&self) -> String {
        if let Some(exit) = &self.last_exit {
            return exit.clone();
        }
        let output = read_lossy(&log_path(&self.data_dir, 0));
        format!(
            "`{}` on {} is running but not ready: {}",
            self.specs[0].command[0],
            self.host,
            describe_output(&output)
        )
    }

    /// Kills all processes with `SIGKILL`. Data that they have written is preserved.
    pub(crate) fn kill(&mut self) {
        self.waiting.clear();
        self.signal(Signal::SIGKILL);
        for (_, mut child) in self.running.drain(..) {
            while matches!(child.try_wait(), Ok(None)) {
                // A process blocked on a powered-off disk cannot exit until the disk is unmounted.
                self.disk.iter_mut().filter(|disk| disk.file_system().is_powered_off()).for_each(MountedDisk::unmount);
                std::thread::sleep(EXIT_POLL_INTERVAL);
            }
        }
    }

    /// Kills all processes and powers off the disk. Returns the changes that were lost. `seed` determines which parts
    /// of torn writes survive.
    pub(crate) fn power_off(&mut self, seed: u64) -> LostChanges {
        // Kill first, so that later writes do not count.
        self.signal(Signal::SIGKILL);
        let lost = self.disk.as_mut().map(|disk| disk.power_off(seed));
        self.kill();
        lost.unwrap_or_default()
    }

    /// Returns `true` if a disk operation has triggered a power loss that has not been handled yet.
    pub(crate) fn has_pending_power_loss(&self) -> bool {
        self.disk.as_ref().is_some_and(|disk| disk.file_system().is_powered_off())
    }

    /// Makes all data on the disk durable.
    pub(crate) fn sync_disk(&self) {
        self.disk.iter().for_each(|disk| disk.file_system().sync_all());
    }

    /// Replaces the active faults of the disk.
    pub(crate) fn set_faults(&self, faults: DiskFaults) {
        if let Some(disk) = &self.disk {
            disk.file_system().set_faults(faults);
        }
    }

    /// Suspends all processes with `SIGSTOP`.
    pub(crate) fn pause(&self) {
        self.signal(Signal::SIGSTOP);
    }

    /// Resumes all processes with `SIGCONT`.
    pub(crate) fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) {
        for (_, child) in &self.running {
            // Ignore groups that have already exited.
            let _ = killpg(Pid::from_raw(child.id() as i32), signal);
        }
    }
}

/// Returns the path of a process's log file, which is outside the data directory so that it survives a power loss.
fn log_path(dir: &Path, index: usize) -> PathBuf {
    dir.with_extension(format!("output-{index}.log"))
}

fn spawn(spec: &ExpandedProgram, dir: &Path, output: File) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;
    let mut command = Command::new(&spec.command[0]);
    command.args(&spec.command[1..]).envs(&spec.env).current_dir(dir).process_group(0);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()
}

/// Returns the text of a file, or an empty string if it cannot be read.
pub(crate) fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

fn describe_output(output: &str) -> &str {
    error_line(output).unwrap_or("no output")
}
