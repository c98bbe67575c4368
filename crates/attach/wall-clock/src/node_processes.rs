//! Starts node processes in their host's network namespace, and kills, pauses and restarts them for faults.

use super::network_namespaces::NetworkNamespaces;
use super::node_mounts::{DATA_ROOT, create_host_dirs, spawn_with_mounts};
use super::process_reports::{Report, ReportReader};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use schism_linux::{ASSERTIONS_VARIABLE, TEMP_DIR, describe_exit, error_line};
use schism_service::ExpandedProgram;
use schism_trace::HostId;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

/// The time after an expected exit at which a node starts again, as in the simulator.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// The failure of one of a node's processes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeProcessError {
    /// The executable was not found. The message is the program's own, which can say how to install it.
    #[error("{message}")]
    NotInstalled { message: String },
    #[error("cannot start `{program}` on {host}: {error}")]
    CannotStart {
        program: String,
        host: HostId,
        error: io::Error,
    },
    #[error("{}", describe_exit(.program, *.status, .output))]
    Exited {
        program: String,
        status: ExitStatus,
        output: String,
    },
}

/// A process that leads its own process group.
struct RunningProcess {
    spec_index: usize,
    child: Child,
}

/// A process that has yet to be started.
struct WaitingProcess {
    spec_index: usize,
    starts_at: Instant,
}

/// The processes of one node.
pub(crate) struct NodeProcesses {
    host: HostId,
    data_dir: PathBuf,
    specs: Vec<ExpandedProgram>,
    running: Vec<RunningProcess>,
    waiting: Vec<WaitingProcess>,
    /// The reader of the last process of each spec, by index. It outlives that process, whose last lines count too.
    readers: BTreeMap<usize, ReportReader>,
    /// The reports that the caller has yet to take.
    reports: Vec<Report>,
}

impl NodeProcesses {
    /// Creates a node without starting its processes. `software` has the paths that its `/tmp` and `/run` must not hide.
    ///
    /// # Errors
    /// Returns an error if the node's files cannot be written.
    pub(crate) fn new(host: HostId, specs: Vec<ExpandedProgram>, software: &[PathBuf]) -> io::Result<NodeProcesses> {
        let data_dir = PathBuf::from(data_dir(host));
        create_host_dirs(&data_dir, software)?;
        for (name, text) in specs.iter().flat_map(|spec| &spec.files) {
            fs::write(data_dir.join(name), text)?;
        }

        Ok(NodeProcesses {
            host,
            data_dir,
            specs,
            running: Vec::new(),
            waiting: Vec::new(),
            readers: BTreeMap::new(),
            reports: Vec::new(),
        })
    }

    /// Schedules all processes to start. [`Self::poll`] starts each one when it is due.
    pub(crate) fn start(&mut self) {
        self.start_at(Instant::now());
    }

    fn start_at(&mut self, time: Instant) {
        self.waiting = self
            .specs
            .iter()
            .enumerate()
            .map(|(spec_index, spec)| WaitingProcess {
                spec_index,
                starts_at: time + spec.delay,
            })
            .collect();
    }

    /// Starts the processes that are due and checks the running ones. Returns `true` if one has ended with an expected
    /// exit code, which restarts the node.
    ///
    /// # Errors
    /// Returns an error if a process cannot be started or has exited otherwise. In the latter case, the error includes the
    /// process's last output.
    pub(crate) fn poll(&mut self, networks: &NetworkNamespaces) -> Result<bool, NodeProcessError> {
        let now = Instant::now();
        let due: Vec<_> = self
            .waiting
            .extract_if(.., |process| process.starts_at <= now)
            .collect();
        for WaitingProcess { spec_index, .. } in due {
            let child = self.start_process(spec_index, networks)?;
            self.running.push(RunningProcess { spec_index, child });
        }

        let mut restarts = false;
        for process in &mut self.running {
            let Ok(Some(status)) = process.child.try_wait() else {
                continue;
            };
            let spec = &self.specs[process.spec_index];
            let is_expected = spec
                .expected_exits
                .iter()
                .any(|code| status.code() == Some(i32::from(*code)));
            if !is_expected {
                return Err(NodeProcessError::Exited {
                    program: spec.command[0].clone(),
                    status,
                    output: read_lossy(&log_path(&self.data_dir, process.spec_index)),
                });
            }
            restarts = true;
        }

        if restarts {
            self.kill();
            self.start_at(now + RESTART_DELAY);
        }
        Ok(restarts)
    }

    /// Returns the panics and assertions of the processes since the last call.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub(crate) fn take_reports(&mut self) -> io::Result<Vec<Report>> {
        let mut reports = std::mem::take(&mut self.reports);
        for reader in self.readers.values_mut() {
            reports.extend(reader.read()?);
        }
        Ok(reports)
    }

    fn start_process(&mut self, spec_index: usize, networks: &NetworkNamespaces) -> Result<Child, NodeProcessError> {
        // Taking the arguments leaves none for a restart.
        let first_start_args = std::mem::take(&mut self.specs[spec_index].first_start_args);
        let mut spec = self.specs[spec_index].clone();
        spec.command.extend(first_start_args);
        let assertions = format!("{}.assertions-{spec_index}.jsonl", data_dir(self.host));
        spec.env
            .entry(ASSERTIONS_VARIABLE.to_owned())
            .or_insert_with(|| assertions.clone());

        let to_error = |error: io::Error| match error.kind() {
            io::ErrorKind::NotFound => NodeProcessError::NotInstalled {
                message: spec.missing_message.clone(),
            },
            _ => NodeProcessError::CannotStart {
                program: spec.command[0].clone(),
                host: self.host,
                error,
            },
        };

        // The new process replaces the files of the previous one.
        if let Some(previous) = self.readers.get_mut(&spec_index) {
            self.reports.extend(previous.read().map_err(to_error)?);
        }
        let log = log_path(&self.data_dir, spec_index);
        let output = File::create(&log).map_err(to_error)?;
        let reader = ReportReader::new(&spec.command[0], &log, Path::new(&assertions)).map_err(to_error)?;
        self.readers.insert(spec_index, reader);

        let spawned = networks.run_in_namespace(self.host, || spawn(&spec, &self.data_dir, output));
        spawned.flatten().map_err(to_error)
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
        for RunningProcess { mut child, .. } in self.running.drain(..) {
            // This fails only if the process has already been reaped.
            let _ = child.wait();
        }
    }

    /// Sends a signal to all processes.
    pub(crate) fn signal(&self, signal: Signal) {
        for RunningProcess { child, .. } in &self.running {
            // Ignore groups that have already exited.
            let _ = killpg(Pid::from_raw(child.id() as i32), signal);
        }
    }
}

/// Returns the data directory of `node`.
pub(crate) fn data_dir(node: HostId) -> String {
    format!("{DATA_ROOT}/{node}")
}

/// Returns the path of a process's log file, which is outside the data directory.
fn log_path(dir: &Path, index: usize) -> PathBuf {
    dir.with_extension(format!("output-{index}.log"))
}

pub(crate) fn spawn(spec: &ExpandedProgram, dir: &Path, output: File) -> io::Result<Child> {
    use std::os::unix::process::CommandExt;

    let fixed_path = spec.data_dir.as_deref().map(Path::new);
    let visible_dir = fixed_path.unwrap_or(dir);

    let mut command = Command::new(&spec.command[0]);
    // The user's directories are read-only, so these are the same as in the simulator.
    command.env("HOME", visible_dir).env("TMPDIR", TEMP_DIR);
    command.current_dir(visible_dir);
    command.args(&spec.command[1..]).envs(&spec.env).process_group(0);
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);

    spawn_with_mounts(&mut command, dir, fixed_path)
}

/// Returns the text of a file, or an empty string if it cannot be read.
pub(crate) fn read_lossy(file: &Path) -> String {
    String::from_utf8_lossy(&fs::read(file).unwrap_or_default()).into_owned()
}
