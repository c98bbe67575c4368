//! Starts node processes in their host's network namespace, and kills, pauses and restarts them for faults. In
//! scenarios with disk faults, each node has its own disk.

use super::builtin_node::{self, PANIC_EXIT_CODE};
use super::network_namespaces::NetworkNamespaces;
use super::run_clock::monotonic_ns;
use super::third_party_store_spec::ProcessSpec;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use schism::trace::HostId;
use schism_files::crash_model::CrashModel;
use schism_files::faults::DiskFaults;
use schism_files::mount::{DiskClient, MountedDisk};
use schism_files::sync_and_power_loss::LostChanges;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// The number of output lines shown when a process exits unexpectedly.
const TAIL_LINES: usize = 8;
/// Lower-case text that marks the line with the cause of an exit, for programs that print a stack trace, their usage or
/// shutdown messages after it: Go, MongoDB, PostgreSQL and others.
const ERROR_MARKERS: [&str; 5] = ["panic: ", "flag provided but not defined", r#""s":"e""#, r#""s":"f""#, "fatal"];
/// The capacity of a node's disk. Only written data occupies memory.
const DISK_BYTES: u64 = 2 << 30;
/// The delay before restarting a node that exited on its own. Nodes are restarted, as a process supervisor would do,
/// only in runs with disk faults.
const RESTART_DELAY_NS: u64 = 1_000_000_000;
/// The interval between checks for the exit of a killed process.
const EXIT_POLL_INTERVAL: Duration = Duration::from_micros(200);

/// The failure of a node process to start or to keep running.
pub(crate) struct NodeFailure {
    /// A description of the failure.
    pub message: String,
    /// The panic message, if a built-in node panicked.
    pub panic: Option<String>,
}

impl From<String> for NodeFailure {
    fn from(reason: String) -> NodeFailure {
        NodeFailure { message: reason, panic: None }
    }
}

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

/// A callback that receives the standard output of a process that writes events.
pub(crate) type EventListener = Arc<dyn Fn(ChildStdout)>;

/// The processes of one node.
pub(crate) struct NodeProcesses {
    host: HostId,
    data_dir: PathBuf,
    specs: Vec<ProcessSpec>,
    listener: EventListener,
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
        specs: Vec<ProcessSpec>,
        listener: EventListener,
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
        let node = NodeProcesses {
            host,
            data_dir,
            specs,
            listener,
            running,
            waiting,
            disk,
            syncs_at_start,
            failures,
            last_exit: None,
        };
        node.sync_disk();
        Ok(node)
    }

    /// Schedules all processes to start. [`Self::poll`] starts each one when it is due.
    pub(crate) fn start(&mut self) {
        self.last_exit = None;
        self.start_at(monotonic_ns());
    }

    fn start_at(&mut self, at_ns: u64) {
        let due = |spec: &ProcessSpec| at_ns + spec.after_ms * 1_000_000;
        self.waiting = self.specs.iter().enumerate().map(|(index, spec)| (due(spec), index)).collect();
        self.syncs_at_start = self.disk.as_ref().map(|disk| disk.file_system().sync_and_failure_counts().0);
    }

    /// Starts the processes that are due and checks the running ones. `has_started` is `false` during startup.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or has exited. In the latter case, the error includes the
    /// process's last output. During a run with disk faults, an exit other than a built-in node's panic restarts the
    /// node instead.
    pub(crate) fn poll(
        &mut self,
        networks: &Arc<NetworkNamespaces>,
        has_started: bool,
    ) -> Result<NodePollResult, NodeFailure> {
        let now_ns = monotonic_ns();
        let due: Vec<usize> =
            self.waiting.extract_if(.., |(at_ns, _)| *at_ns <= now_ns).map(|(_, index)| index).collect();
        for index in due {
            let spec = &self.specs[index];
            let program = &spec.command[0];
            let describe_error = |error: io::Error| match error.kind() {
                io::ErrorKind::NotFound => format!("program `{program}` not found"),
                _ => format!("cannot start `{program}` on {}: {error}", self.host),
            };
            self.disk.as_mut().map_or(Ok(()), MountedDisk::power_on).map_err(describe_error)?;
            let output = File::create(log_path(&self.data_dir, index)).map_err(describe_error)?;
            let spawn = || spawn(spec, &self.data_dir, output);
            let mut child =
                networks.run_in_namespace(self.host, spawn).and_then(|spawned| spawned).map_err(describe_error)?;
            if let Some(output) = child.stdout.take() {
                (self.listener)(output);
            }
            self.running.push((index, child));
        }
        for (index, child) in &mut self.running {
            if let Ok(Some(status)) = child.try_wait() {
                let program = &self.specs[*index].command[0];
                let output = read_lossy(&log_path(&self.data_dir, *index));
                let is_builtin = self.specs[*index].input.is_some();
                let reason = describe_exit(program, self.host, status, &output);
                let panic = (is_builtin && status.code() == Some(PANIC_EXIT_CODE))
                    .then(|| builtin_node::panic_message(&last_lines(&output)));
                if has_started && panic.is_none() && self.disk.is_some() {
                    self.kill();
                    self.start_at(now_ns + RESTART_DELAY_NS);
                    self.last_exit = Some(reason.clone());
                    return Ok(NodePollResult { exit: Some(reason), ..NodePollResult::default() });
                }
                return Err(NodeFailure { message: reason, panic });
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
        if let Some(exit) = self.last_exit.as_ref().and_then(|exit| exit.lines().next()) {
            return exit.to_owned();
        }
        let output = read_lossy(&log_path(&self.data_dir, 0));
        format!("`{}` on {} is running but not ready: {}", self.specs[0].command[0], self.host, error_line(&output))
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

fn spawn(spec: &ProcessSpec, dir: &Path, output: File) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;
    let mut child = Command::new(&spec.command[0])
        .args(&spec.command[1..])
        .current_dir(dir)
        .stdin(if spec.input.is_some() { Stdio::piped() } else { Stdio::null() })
        .stdout(if spec.input.is_some() { Stdio::piped() } else { output.try_clone()?.into() })
        .stderr(output)
        .process_group(0)
        .spawn()?;
    if let (Some(input), Some(mut stdin)) = (&spec.input, child.stdin.take()) {
        stdin.write_all(input.as_bytes())?;
    }
    Ok(child)
}

/// Describes the exit of a program. The first line has the most likely cause, and the others its last output.
pub(crate) fn describe_exit(program: &str, host: HostId, status: ExitStatus, output: &str) -> String {
    format!("`{program}` on {host} exited ({status}): {}\nlast output:\n{}", error_line(output), last_lines(output))
}

/// Returns the last lines of a program's output.
pub(crate) fn last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}

/// Returns the text of a file, or an empty string if it cannot be read.
pub(crate) fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}

/// Returns the line of a process's output that most likely explains its failure. Ignores indented lines, which belong
/// to stack traces and usage text.
fn error_line(output: &str) -> &str {
    let lines = || output.lines().filter(|line| line.starts_with(|first: char| !first.is_whitespace()));
    let marked = ERROR_MARKERS.iter().find_map(|marker| lines().rfind(|line| line.to_lowercase().contains(marker)));
    marked.or_else(|| lines().next_back()).unwrap_or("no output")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_is_found_before_a_stack_trace_or_shutdown_messages() {
        let go = "starting\npanic: log is corrupt\n\ngoroutine 1 [running]:\nlog.Fatal()\n\t/main.go:7\n";
        assert_eq!(error_line(go), "panic: log is corrupt");
        assert_eq!(error_line("FATAL: no space\nLOG: shut down\n"), "FATAL: no space");
        assert_eq!(error_line("starting\nIOException: no space\n\tat Log.open\n"), "IOException: no space");
        assert_eq!(error_line(""), "no output");
    }
}
