//! Starts node processes in their host's network namespace, and kills, pauses and restarts them for faults.

use super::network_namespaces::NetworkNamespaces;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use schism::harness::ExpandedProgram;
use schism::trace::HostId;
use schism_process::{describe_exit, error_line};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// The processes of one node.
pub(crate) struct NodeProcesses {
    host: HostId,
    data_dir: PathBuf,
    specs: Vec<ExpandedProgram>,
    /// The running processes with their index in `specs`. Each leads its own process group.
    running: Vec<(usize, Child)>,
    /// The processes yet to be started, as (start time, index).
    waiting: Vec<(Instant, usize)>,
}

impl NodeProcesses {
    /// Creates a node without starting its processes.
    ///
    /// # Errors
    /// Returns an error if the node's files cannot be written.
    pub(crate) fn new(host: HostId, specs: Vec<ExpandedProgram>) -> io::Result<NodeProcesses> {
        let data_dir = PathBuf::from(data_dir(host));
        fs::create_dir_all(&data_dir)?;
        for (name, text) in specs.iter().flat_map(|spec| &spec.files) {
            fs::write(data_dir.join(name), text)?;
        }
        Ok(NodeProcesses {
            host,
            data_dir,
            specs,
            running: Vec::new(),
            waiting: Vec::new(),
        })
    }

    /// Schedules all processes to start. [`Self::poll`] starts each one when it is due.
    pub(crate) fn start(&mut self) {
        let now = Instant::now();
        self.waiting = self
            .specs
            .iter()
            .enumerate()
            .map(|(index, spec)| (now + spec.delay, index))
            .collect();
    }

    /// Starts the processes that are due and checks the running ones.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or has exited. In the latter case, the error includes the
    /// process's last output.
    pub(crate) fn poll(&mut self, networks: &NetworkNamespaces) -> Result<(), String> {
        let now = Instant::now();
        let due: Vec<usize> = self
            .waiting
            .extract_if(.., |(at, _)| *at <= now)
            .map(|(_, index)| index)
            .collect();
        for index in due {
            let spec = &self.specs[index];
            let program = &spec.command[0];
            let describe_error = |error: io::Error| match error.kind() {
                io::ErrorKind::NotFound => spec.missing_message.clone(),
                _ => format!("cannot start `{program}` on {}: {error}", self.host),
            };
            let output = File::create(log_path(&self.data_dir, index)).map_err(describe_error)?;
            let spawn = || spawn(spec, &self.data_dir, output);
            let child = networks
                .run_in_namespace(self.host, spawn)
                .and_then(|spawned| spawned)
                .map_err(describe_error)?;
            self.running.push((index, child));
        }
        for (index, child) in &mut self.running {
            if let Ok(Some(status)) = child.try_wait() {
                let program = &self.specs[*index].command[0];
                let output = read_lossy(&log_path(&self.data_dir, *index));
                return Err(describe_exit(program, status, &output));
            }
        }
        Ok(())
    }

    /// Describes, in one line, why the node does not respond: its last error or output.
    pub(crate) fn describe_failure(&self) -> String {
        let output = read_lossy(&log_path(&self.data_dir, 0));
        format!(
            "`{}` on {} is running but not ready: {}",
            self.specs.first().map_or("nothing", |spec| &spec.command[0]),
            self.host,
            error_line(&output).unwrap_or("no output")
        )
    }

    /// Kills all processes with `SIGKILL`. Data that they have written is preserved.
    pub(crate) fn kill(&mut self) {
        self.waiting.clear();
        self.signal(Signal::SIGKILL);
        for (_, mut child) in self.running.drain(..) {
            // This fails only if the process has already been reaped.
            let _ = child.wait();
        }
    }

    /// Sends a signal to all processes.
    pub(crate) fn signal(&self, signal: Signal) {
        for (_, child) in &self.running {
            // Ignore groups that have already exited.
            let _ = killpg(Pid::from_raw(child.id() as i32), signal);
        }
    }
}

/// Returns the data directory of `node`.
pub(crate) fn data_dir(node: HostId) -> String {
    format!("{}/{node}", super::supervisor::DATA_ROOT)
}

/// Returns the path of a process's log file, which is outside the data directory.
fn log_path(dir: &Path, index: usize) -> PathBuf {
    dir.with_extension(format!("output-{index}.log"))
}

pub(crate) fn spawn(spec: &ExpandedProgram, dir: &Path, output: File) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;
    let mut command = Command::new(&spec.command[0]);
    command
        .args(&spec.command[1..])
        .envs(&spec.env)
        .current_dir(dir)
        .process_group(0);
    command
        .stdin(Stdio::null())
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()
}

/// Returns the text of a file, or an empty string if it cannot be read.
pub(crate) fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}
