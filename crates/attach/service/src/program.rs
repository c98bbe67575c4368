//! Nodes that are unmodified programs.

use crate::cluster_layout::{ClusterLayout, NodeSelection, ServiceContext};
use crate::placeholder_definitions::PlaceholderDefinitions;
use schism_faults::active_faults::ProcessState;
use schism_linux::{Child, Command, DATA_DIR, PROJECT_DIR, PlaceholderError, Placeholders, last_lines};
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::AbortCause;
use schism_trace::HostId;
use serde::Deserialize;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitStatus;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;

/// The exit codes by which a shell or the dynamic loader reports a missing command or library.
const NOT_STARTED_CODES: [i32; 2] = [126, 127];
/// Parts of the messages that accompany those codes. Erlang's `escript` also exits with 127, after any exception.
const NOT_STARTED_MESSAGES: [&str; 7] = [
    "not found",
    "No such file",
    "Permission denied",
    "cannot execute",
    "Exec format error",
    "error while loading shared libraries",
    "symbol lookup error",
];

/// An unmodified program that runs as a node, in simulated time and on the simulated network and disk.
///
/// ```no_run
/// # use {schism_sim::host::Host, schism_service::Program};
/// async fn run_node(host: Host) {
///     Program::new("target/debug/server")
///         .args(["--listen", "{address}:80", "--data-dir", "{data}", "--peers", "{peers}"])
///         .list("peers", "http://{node}:80")
///         .run(&host)
///         .await
/// }
/// ```
///
/// This is also the `[[process]]` table of a system file. Arguments, environment variables and files may contain the
/// placeholders of system files, such as `{node}`, `{address}` and `{data}`; see `docs/reference/system-files.md` in
/// the repository.
///
/// This requires x86-64 Linux and user namespaces, and `/dev/fuse` if there are disk faults.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[must_use]
pub struct Program {
    /// The program and its arguments.
    command: Vec<String>,
    /// The name by which faults can target this program alone.
    name: Option<String>,
    /// The nodes of a system file on which the program runs.
    #[serde(default)]
    #[doc(hidden)]
    pub nodes: NodeSelection,
    /// Additional arguments for the first start in a run. A node that restarts, even with a new disk, does not get them.
    #[serde(default)]
    first_start_args: Vec<String>,
    /// The nodes that get `first_start_args`.
    #[serde(default)]
    first_start_nodes: NodeSelection,
    /// Additional arguments for a node that joins an existing cluster.
    #[serde(default)]
    join_args: Vec<String>,
    /// Additional arguments for nodes other than the initial leader.
    #[serde(default)]
    follower_args: Vec<String>,
    /// The delay between the start of the node and the start of this program, in milliseconds.
    #[serde(default)]
    after_ms: u64,
    #[serde(default)]
    env: BTreeMap<String, String>,
    /// The exit codes with which the program, or a process that it starts, intends to end.
    #[serde(default)]
    expected_exits: Vec<u8>,
    #[serde(default)]
    stop_signal: StopSignal,
    /// The contents of files in the data directory, by name.
    #[serde(default)]
    #[doc(hidden)]
    pub files: BTreeMap<String, String>,
    /// The lists and parameters that placeholders can refer to.
    #[serde(skip)]
    #[doc(hidden)]
    pub definitions: PlaceholderDefinitions,
    /// Instructions to show if the program is missing.
    #[serde(skip)]
    #[doc(hidden)]
    pub install: Option<String>,
    /// See [`Command::syncing_writes`].
    #[serde(skip)]
    #[doc(hidden)]
    pub syncs_writes: bool,
}

/// The signal with which a `stop` fault asks a program to shut down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum StopSignal {
    /// `SIGTERM`.
    #[default]
    Term,
    /// `SIGINT`, which selects the fast shutdown of PostgreSQL.
    Int,
    /// `SIGQUIT`, which selects the graceful shutdown of nginx.
    Quit,
}

impl StopSignal {
    fn name(self) -> &'static str {
        match self {
            StopSignal::Term => "TERM",
            StopSignal::Int => "INT",
            StopSignal::Quit => "QUIT",
        }
    }
}

/// A program with the placeholders of one node expanded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpandedProgram {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The arguments to append at the first start, and at no other.
    pub first_start_args: Vec<String>,
    /// The delay between the start of the node and the start of this program.
    pub delay: Duration,
    /// The exit codes with which the program intends to end.
    pub expected_exits: Vec<u8>,
    /// The environment variables.
    pub env: BTreeMap<String, String>,
    /// The contents of the files to create in the data directory before the first start, by name.
    pub files: BTreeMap<String, String>,
    /// The path at which the data directory must appear, if the program has a fixed one.
    pub data_dir: Option<String>,
    /// The error to report if the program is missing.
    pub missing_message: String,
}

/// The reason why [`Program::run_once`] failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProgramError {
    /// The program was killed because it ran for too long.
    #[error("it did not end within {timeout:?}\n{last_output}")]
    TimedOut {
        /// The time limit.
        timeout: Duration,
        /// The last lines that the program printed.
        last_output: String,
    },
    /// The program ended, but not with the exit code 0.
    #[error("{description}")]
    Failed {
        /// The exit status.
        status: ExitStatus,
        /// The cause of the exit, and the last lines that the program printed.
        description: String,
    },
}

/// A program that is ready to start on one host.
struct PreparedProgram {
    command: Command,
    first_start_args: Vec<String>,
}

/// The programs that a host has started in this run, on any disk, each by its name and its unexpanded command.
#[derive(Default)]
struct StartedPrograms(RefCell<BTreeSet<(Option<String>, Vec<String>)>>);

/// The state of a host's programs that outlives its processes.
#[derive(Default)]
struct StopRecord {
    /// Whether the host has lost a process that ran a program.
    has_stopped: Cell<bool>,
}

/// Updates the [`StopRecord`] when the host's process ends.
struct StopGuard {
    record: Rc<StopRecord>,
}

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.record.has_stopped.set(true);
    }
}

impl Program {
    /// Creates a program from a path, such as `env!("CARGO_BIN_EXE_server")`, or from a name to search for in `PATH`.
    pub fn new(path: impl AsRef<Path>) -> Program {
        Program {
            command: vec![path.as_ref().display().to_string().replace('{', "{{")],
            ..Program::default()
        }
    }

    /// Creates a program from its path and its arguments, all of which may contain placeholders.
    #[doc(hidden)]
    pub fn from_command(command: Vec<String>) -> Program {
        Program {
            command,
            ..Program::default()
        }
    }

    /// Names the program, so that `crash_process` and `pause_process` faults can target it apart from the node's other
    /// programs. The default scenario then generates such faults.
    pub fn name(mut self, name: impl Into<String>) -> Program {
        self.name = Some(name.into());
        self
    }

    /// Appends arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Program {
        self.command.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable. The program does not inherit the environment of the test.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Program {
        self.env.insert(name.into(), value.into());
        self
    }

    /// Creates a file, such as a configuration, in the data directory before the first start.
    pub fn file(mut self, name: impl Into<String>, contents: impl Into<String>) -> Program {
        self.files.insert(name.into(), contents.into());
        self
    }

    /// Defines the placeholder `{name}`. Its value is `item`, expanded for every node and joined with commas.
    pub fn list(mut self, name: impl Into<String>, item: impl Into<String>) -> Program {
        self.definitions.lists.insert(name.into(), item.into().into());
        self
    }

    /// Selects the signal that a `stop` fault sends. The default is `SIGTERM`.
    pub fn stop_signal(mut self, signal: StopSignal) -> Program {
        self.stop_signal = signal;
        self
    }

    /// Runs the program on `host` until the node crashes. Call this from
    /// [`Service::run_node`](crate::Service::run_node).
    ///
    /// An exit fails the run, unless a disk fault explains it or a system file lists its code in `expected_exits`. So
    /// does a crash of any process that the program starts, and a Rust panic in any thread or task. The node restarts
    /// one second later.
    ///
    /// The run ends without a verdict if the program is misconfigured: it has an unknown placeholder, lacks a command
    /// or library, or exits before any fault and before the cluster has served a request. So does a limit of the
    /// simulator.
    pub async fn run(&self, host: &Host) {
        let guard = StopGuard {
            record: host.run_local(),
        };
        let Some(prepared) = self.prepare(host) else { return };
        let mut fault_state = self.name.as_ref().map(|name| host.watch_named_process(name));
        host.sleep(Duration::from_millis(self.after_ms)).await;

        // Faults can target a program apart from its node only if it has a name.
        let Some(state) = &mut fault_state else {
            let child = self.spawn(&prepared, host);
            return self.supervise(&child, host, &guard).await;
        };

        // After a fault has killed the program, start it again when that fault ends.
        while state.wait_for(|state| !state.is_down()).await.is_ok() {
            let child = self.spawn(&prepared, host);
            tokio::select! {
                biased;
                () = apply_faults(&child, state) => {}
                () = self.supervise(&child, host, &guard) => return,
            }
        }
    }

    /// Runs the program on `host` until it exits, as for a step of a set-up or an operator's command. After `timeout`,
    /// it is killed with the processes that it has started.
    ///
    /// The run ends without a verdict if the program is missing or has an unknown placeholder.
    ///
    /// # Errors
    /// Returns a description with the last output of the program, unless that exits with 0 in time.
    pub async fn run_once(&self, host: &Host, timeout: Duration) -> Result<(), ProgramError> {
        let Some(PreparedProgram { command, .. }) = self.prepare(host) else {
            // `prepare` has ended the run, so there is no result to return.
            return std::future::pending().await;
        };

        let child = command.spawn(host);
        let Ok(status) = tokio::time::timeout(timeout, child.wait()).await else {
            child.kill_all();
            let last_output = last_lines(&child.output());
            return Err(ProgramError::TimedOut { timeout, last_output });
        };
        if status.success() {
            return Ok(());
        }

        let description = child.describe_exit(status);
        if lacks_command_or_library(status, &child.output()) {
            let reason = match &self.install {
                Some(install) => format!("{description}\nto install its programs: {install}"),
                None => description.clone(),
            };
            abort_start(host, reason);
        }
        Err(ProgramError::Failed { status, description })
    }

    /// Returns the command for `host`, or ends the run if there is none.
    fn prepare(&self, host: &Host) -> Option<PreparedProgram> {
        super::isolated_runner::RUNS_PROGRAMS.store(true, Ordering::Relaxed);

        // A simulated program sees the project's directory at a fixed path. The directory of an embedded system file is
        // already the same everywhere.
        let dir = self.definitions.directory();
        let is_project_dir = dir != Path::new(PROJECT_DIR);
        let mut relocated = self.clone();
        if is_project_dir {
            relocated
                .definitions
                .parameters
                .insert("dir".into(), PROJECT_DIR.into());
        }

        let context = ServiceContext::from_host(host);
        let program = match relocated.expand(host.id(), &context.layout, |_| DATA_DIR.to_owned()) {
            Ok(program) => program,
            Err(error) => {
                abort_start(host, format!("{error}; write {{{{ for a literal brace"));
                return None;
            }
        };

        let mut command = Command::new(&program.command[0]).args(&program.command[1..]);
        if is_project_dir {
            command = command.project_dir(dir);
        }
        if let Some(path) = &program.data_dir {
            command = command.data_dir(path);
        }
        if self.syncs_writes {
            command = command.syncing_writes();
        }
        for (name, value) in &program.env {
            command = command.env(name, value);
        }
        for (name, contents) in &program.files {
            command = command.file(name, contents);
        }

        if !command.exists() {
            let reason = format!("{} could not start: {}", host.name(), program.missing_message);
            host.sim_state().abort(AbortCause::MissingRequirement, reason);
            return None;
        }
        Some(PreparedProgram {
            command,
            first_start_args: program.first_start_args,
        })
    }

    /// Starts the program, and keeps its output for the case that the cluster does not become ready.
    fn spawn(&self, prepared: &PreparedProgram, host: &Host) -> Child {
        let started = host.run_local::<StartedPrograms>();
        let is_first_start = started.0.borrow_mut().insert((self.name.clone(), self.command.clone()));

        let mut command = prepared.command.clone();
        if is_first_start {
            command = command.args(&prepared.first_start_args);
        }
        let child = command.spawn(host);

        let name = self.name.as_ref().unwrap_or(&self.command[0]);
        let output = child.output_tail();
        let read_output = Box::new(move || last_lines(&output.to_string()));
        ServiceContext::from_host(host)
            .outputs
            .borrow_mut()
            .insert((host.id(), name.clone()), read_output);
        child
    }

    /// Waits until `child` ends or panics, and reports that. An exit that shows a misconfiguration ends the run without
    /// a verdict instead.
    async fn supervise(&self, child: &Child, host: &Host, guard: &StopGuard) {
        let expected_exits: Vec<i32> = self.expected_exits.iter().copied().map(i32::from).collect();

        tokio::select! {
            biased;
            // This is polled first, so that such an exit is not also reported as a failure.
            reason = Self::wait_for_misconfiguration(child, &expected_exits, host, guard) => abort_start(host, reason),
            () = async { child.supervise(&expected_exits, self.stop_signal.name()).await } => {}
            () = child.report_first_panic() => {}
        }
    }

    /// Describes the exit of `child` if it shows a misconfiguration. After any other exit, never returns.
    async fn wait_for_misconfiguration(
        child: &Child,
        expected_exits: &[i32],
        host: &Host,
        guard: &StopGuard,
    ) -> String {
        let status = child.wait().await;
        let is_expected = status.code().is_some_and(|code| expected_exits.contains(&code));
        let quit_at_start = schism_linux::is_orderly_exit(status) && !is_expected && is_starting(host, guard);
        let is_misconfigured = quit_at_start || lacks_command_or_library(status, &child.output());
        if !is_misconfigured {
            return std::future::pending().await;
        }

        let remedy = if status.success() {
            "\na command that runs only once belongs in [[setup]]"
        } else {
            ""
        };
        child.describe_exit(status) + remedy
    }

    /// Expands the placeholders for `node`, and resolves relative paths. `data_dir` returns the data directory of any
    /// node.
    ///
    /// # Errors
    /// Returns an error if a text uses an unknown placeholder.
    #[doc(hidden)]
    pub fn expand(
        &self,
        node: HostId,
        layout: &ClusterLayout,
        data_dir: fn(HostId) -> String,
    ) -> Result<ExpandedProgram, PlaceholderError> {
        let placeholders = self.definitions.placeholders(node, layout, data_dir)?;

        let mut words: Vec<&String> = self.command.iter().collect();
        if node != self.definitions.first(node, layout) {
            words.extend(&self.follower_args);
        }
        if self.definitions.is_joining {
            words.extend(&self.join_args);
        }
        let mut command = self.expand_words(&words, &placeholders)?;
        self.resolve_paths(&mut command);

        // A node that joins must not found another cluster, even if it has never run.
        let mut first_start_args = Vec::new();
        if !self.definitions.is_joining && self.definitions.selects(&self.first_start_nodes, node, layout) {
            first_start_args = self.expand_args(&self.first_start_args, &placeholders)?;
        }

        let remedy = match &self.install {
            Some(install) => format!("to install it: {install}"),
            None => "build or install it, or correct its path".to_owned(),
        };
        Ok(ExpandedProgram {
            missing_message: format!("program `{}` not found or not executable; {remedy}", command[0]),
            command,
            first_start_args,
            delay: Duration::from_millis(self.after_ms),
            expected_exits: self.expected_exits.clone(),
            env: expand_values(&self.env, &placeholders)?,
            files: expand_values(&self.files, &placeholders)?,
            data_dir: self.definitions.data_dir.clone(),
        })
    }

    /// Expands the program and its arguments.
    fn expand_words(&self, words: &[&String], placeholders: &Placeholders) -> Result<Vec<String>, PlaceholderError> {
        let Some((program, args)) = words.split_first() else {
            return Ok(Vec::new());
        };

        let mut command = vec![placeholders.expand(program)?];
        command.extend(self.expand_args(args.iter().copied(), placeholders)?);
        Ok(command)
    }

    /// Expands arguments, each of which may become several, or none.
    fn expand_args<'a>(
        &self,
        args: impl IntoIterator<Item = &'a String>,
        placeholders: &Placeholders,
    ) -> Result<Vec<String>, PlaceholderError> {
        let mut words = Vec::new();
        for arg in args {
            let expanded = placeholders.expand(arg)?;
            // A parameter without a value stands for no argument, so that it can be an optional flag.
            let is_omitted = expanded.is_empty() && !arg.is_empty();

            if self.definitions.is_argument_list(arg) {
                words.extend(expanded.split_whitespace().map(str::to_owned));
            } else if !is_omitted {
                words.push(expanded);
            }
        }
        Ok(words)
    }

    /// Makes the paths of the program and of its script absolute, because a node runs in its data directory.
    fn resolve_paths(&self, command: &mut [String]) {
        let directory = self.definitions.directory();
        let resolve = |word: &str| directory.join(word.strip_prefix("./").unwrap_or(word));
        let Some((program, args)) = command.split_first_mut() else {
            return;
        };

        let is_installed = !program.contains('/');
        if !is_installed {
            *program = resolve(program).display().to_string();
        }

        // A program from `PATH` may be an interpreter, whose script follows its options. For any other program, only
        // the first argument can be a script, because the value of an option may name a data file.
        let candidate = if is_installed {
            args.iter_mut().find(|arg| !arg.starts_with('-'))
        } else {
            args.first_mut()
        };
        let Some(arg) = candidate else { return };

        let is_script = arg.contains('.') && !self.files.contains_key(arg.as_str()) && resolve(arg).is_file();
        if is_script {
            *arg = resolve(arg).display().to_string();
        }
    }
}

fn expand_values(
    texts: &BTreeMap<String, String>,
    placeholders: &Placeholders,
) -> Result<BTreeMap<String, String>, PlaceholderError> {
    texts
        .iter()
        .map(|(name, text)| Ok((name.clone(), placeholders.expand(text)?)))
        .collect()
}

fn lacks_command_or_library(status: ExitStatus, output: &str) -> bool {
    let has_code = status.code().is_some_and(|code| NOT_STARTED_CODES.contains(&code));
    let ending = last_lines(output);
    has_code && NOT_STARTED_MESSAGES.iter().any(|message| ending.contains(message))
}

/// Returns `true` if the host has never stopped, no fault is active, and the cluster has not yet served a request.
fn is_starting(host: &Host, guard: &StopGuard) -> bool {
    let has_faults = host
        .sim_state()
        .with_active_faults(|active| active.active_indices().next().is_some());
    let has_served = ServiceContext::from_host(host).has_served.get();
    !guard.record.has_stopped.get() && !has_faults && !has_served
}

fn abort_start(host: &Host, reason: String) {
    host.sim_state()
        .abort_for_program(format!("{} could not start: {reason}", host.name()));
}

/// Pauses and resumes `child` as `state` requires. Returns once a fault has killed it.
async fn apply_faults(child: &Child, state: &mut watch::Receiver<ProcessState>) {
    loop {
        // Waiting cannot fail, because the run's state keeps the sender.
        match state.wait_for(|state| *state != ProcessState::Running).await {
            Ok(state) if !state.is_down() => {}
            _ => break,
        }

        child.signal("STOP");
        drop(state.wait_for(|state| *state != ProcessState::Paused).await);
        child.signal("CONT");
    }
    child.signal("KILL");
}
