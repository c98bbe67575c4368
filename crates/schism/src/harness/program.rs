//! Nodes that are unmodified programs.

use super::cluster_layout::{ClusterLayout, InitialLeader, ServiceContext};
use crate::host::Host;
use crate::trace::HostId;
use schism_core::network::ip_address::host_address;
use schism_process::{Command, DATA_DIR, PROJECT_DIR, Placeholders, TEMP_DIR, UnknownPlaceholder, last_lines};
use serde::Deserialize;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The exit codes by which a shell or the dynamic loader reports a missing command or library.
const NOT_STARTED_CODES: [i32; 2] = [126, 127];

/// An unmodified program that runs as a node, in simulated time and on the simulated network and disk.
///
/// ```no_run
/// # use schism::prelude::*;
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
/// placeholders of system files, such as `{node}`, `{address}` and `{data}`; see `docs/reference/system-files.md` in the
/// repository.
///
/// This requires x86-64 Linux and user namespaces, and `/dev/fuse` if there are disk faults.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
#[must_use]
pub struct Program {
    /// The program and its arguments.
    command: Vec<String>,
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
    pub files: BTreeMap<String, String>,
    /// The lists and parameters that placeholders can refer to.
    #[serde(skip)]
    pub definitions: PlaceholderDefinitions,
    /// Instructions to show if the program is missing.
    #[serde(skip)]
    pub install: Option<String>,
}

/// The signal with which a `stop` fault asks a program to shut down.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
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

/// The definitions from which the placeholders of a node are computed.
#[derive(Debug, Clone, Default)]
pub struct PlaceholderDefinitions {
    /// Placeholders with a fixed value, by name.
    pub parameters: BTreeMap<String, String>,
    /// Placeholders whose value is an item, expanded for every node and joined with commas.
    pub lists: BTreeMap<String, String>,
    /// The rule that determines `{first}`.
    pub initial_leader: InitialLeader,
    /// The value of `{dir}`, to which the paths of the program and its script are relative. `None` is the working
    /// directory.
    pub directory: Option<PathBuf>,
}

/// A program with the placeholders of one node expanded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExpandedProgram {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The delay between the start of the node and the start of this program.
    pub delay: Duration,
    /// The environment variables.
    pub env: BTreeMap<String, String>,
    /// The contents of the files to create in the data directory before the first start, by name.
    pub files: BTreeMap<String, String>,
    /// The error to report if the program is missing.
    pub missing_message: String,
}

/// Whether a host has lost a process that ran a program.
#[derive(Default)]
struct HasStopped(Cell<bool>);

/// Sets [`HasStopped`] when the host's process ends.
struct StopGuard(std::rc::Rc<HasStopped>);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.0.set(true);
    }
}

impl PlaceholderDefinitions {
    /// Returns the placeholders of `node`. `data_dir` returns the data directory of any node.
    ///
    /// # Errors
    /// Returns an error if a list uses an unknown placeholder.
    pub fn placeholders(
        &self,
        node: HostId,
        layout: &ClusterLayout,
        data_dir: fn(HostId) -> String,
    ) -> Result<Placeholders, UnknownPlaceholder> {
        let nodes = layout.nodes();
        let without_lists = |node: &HostId| {
            let built_in = Placeholders::new(*node, &data_dir(*node))
                .with("dir", self.directory().display())
                .with("first", host_address(layout.initial_leader(self.initial_leader)))
                .with("quorum", nodes.len() / 2 + 1)
                .with("heartbeat_ms", layout.heartbeat_ms)
                .with("election_ms", layout.election_ms)
                .with("takeover_ms", layout.takeover_ms);
            self.parameters.iter().fold(built_in, |placeholders, (name, value)| placeholders.with(name, value))
        };
        without_lists(&node).with_lists(&self.lists, &nodes.iter().map(without_lists).collect::<Vec<_>>())
    }

    fn directory(&self) -> PathBuf {
        self.directory.clone().or_else(|| std::env::current_dir().ok()).unwrap_or_default()
    }
}

impl Program {
    /// Creates a program from a path, such as `env!("CARGO_BIN_EXE_server")`, or from a name to search for in `PATH`.
    pub fn new(path: impl AsRef<Path>) -> Program {
        Program { command: vec![path.as_ref().display().to_string().replace('{', "{{")], ..Program::default() }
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
        self.definitions.lists.insert(name.into(), item.into());
        self
    }

    /// Declares that the program, or a process that it starts, may exit with `code` without a fault that explains it.
    pub fn expected_exit(mut self, code: u8) -> Program {
        self.expected_exits.push(code);
        self
    }

    /// Selects the signal that a `stop` fault sends. The default is `SIGTERM`.
    pub fn stop_signal(mut self, signal: StopSignal) -> Program {
        self.stop_signal = signal;
        self
    }

    /// Runs the program on `host` until the node crashes. Call this from [`Service::run_node`](super::Service::run_node).
    ///
    /// An exit fails the run, unless it is [expected](Program::expected_exit) or a disk fault explains it. So does a crash of
    /// any process that the program starts, and a Rust panic in any thread or task. The node restarts one second later.
    ///
    /// The run ends without a verdict if the program is misconfigured: it has an unknown placeholder, lacks a command or
    /// library, or exits before any fault and before the cluster has served a request. So does a limit of the simulator.
    pub async fn run(&self, host: &Host) {
        super::isolated_runner::RUNS_PROGRAMS.store(true, Ordering::Relaxed);
        let (context, guard) = (ServiceContext::from_host(host), StopGuard(host.run_local()));
        let abort = |reason: String| host.sim_state().abort(format!("{} could not start: {reason}", host.name()));
        // The directory of an embedded system file is the same everywhere.
        let project_dir = Some(self.definitions.directory()).filter(|dir| dir != Path::new(TEMP_DIR));
        let mut relocated = self.clone();
        relocated.definitions.parameters.extend(project_dir.as_ref().map(|_| ("dir".into(), PROJECT_DIR.into())));
        let program = match relocated.expand(host.id(), &context.layout, |_| DATA_DIR.to_owned()) {
            Ok(program) => program,
            Err(error) => return abort(format!("{error}; write {{{{ for a literal brace")),
        };
        let command = Command::new(&program.command[0]).args(&program.command[1..]);
        let command = project_dir.into_iter().fold(command, Command::project_dir);
        let command = program.env.iter().fold(command, |command, (name, value)| command.env(name, value));
        let command = program.files.iter().fold(command, |command, (name, contents)| command.file(name, contents));
        if !command.exists() {
            return abort(program.missing_message);
        }
        host.sleep(program.delay).await;
        let child = command.spawn(host);
        let output = child.output_tail();
        let read_output = Box::new(move || last_lines(&output.to_string()));
        context.outputs.borrow_mut().insert((host.id(), self.command[0].clone()), read_output);
        let expected_exits: Vec<i32> = self.expected_exits.iter().copied().map(i32::from).collect();
        let check_start = async {
            let status = child.wait().await;
            let has_faults = host.sim_state().with_active_faults(|active| active.active_indices().next().is_some());
            let is_starting = !guard.0.0.get() && !has_faults && !context.has_served.get();
            let is_expected = status.code().is_some_and(|code| expected_exits.contains(&code));
            if schism_process::is_orderly_exit(status) && is_starting && !is_expected
                || status.code().is_some_and(|code| NOT_STARTED_CODES.contains(&code))
            {
                return abort(child.describe_exit(status));
            }
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = check_start => {}
            () = async { child.supervise(&expected_exits, self.stop_signal.name()).await } => {}
            () = child.report_first_panic() => {}
        }
    }

    /// Expands the placeholders for `node`, and resolves relative paths. `data_dir` returns the data directory of any
    /// node.
    ///
    /// # Errors
    /// Returns an error if a text uses an unknown placeholder.
    pub fn expand(
        &self,
        node: HostId,
        layout: &ClusterLayout,
        data_dir: fn(HostId) -> String,
    ) -> Result<ExpandedProgram, UnknownPlaceholder> {
        let placeholders = self.definitions.placeholders(node, layout, data_dir)?;
        let expand_values = |texts: &BTreeMap<String, String>| -> Result<BTreeMap<_, _>, _> {
            texts.iter().map(|(name, text)| Ok((name.clone(), placeholders.expand(text)?))).collect()
        };
        let is_follower = node != layout.initial_leader(self.definitions.initial_leader);
        let mut command = Vec::new();
        for word in self.command.iter().chain(self.follower_args.iter().filter(|_| is_follower)) {
            let expanded = placeholders.expand(word)?;
            // A parameter without a value stands for no argument, so that it can be an optional flag.
            if command.is_empty() || word.is_empty() || !expanded.is_empty() {
                command.push(expanded);
            }
        }
        self.resolve_paths(&mut command);
        let remedy = match &self.install {
            Some(install) => format!("to install it: {install}"),
            None => "build or install it, or correct its path".to_owned(),
        };
        Ok(ExpandedProgram {
            missing_message: format!("program `{}` not found or not executable; {remedy}", command[0]),
            command,
            delay: Duration::from_millis(self.after_ms),
            env: expand_values(&self.env)?,
            files: expand_values(&self.files)?,
        })
    }

    /// Makes the paths of the program and of its script absolute, because a node runs in its data directory.
    fn resolve_paths(&self, command: &mut [String]) {
        let directory = self.definitions.directory();
        let resolve = |word: &str| directory.join(word.strip_prefix("./").unwrap_or(word));
        let Some((program, args)) = command.split_first_mut() else { return };
        // An installed interpreter may get options first. The options of another program may name data files.
        let script = match program.contains('/') {
            true => args.first_mut(),
            false => args.iter_mut().find(|arg| !arg.starts_with('-')),
        };
        let is_script = |arg: &str| arg.contains('.') && !self.files.contains_key(arg) && resolve(arg).is_file();
        for path in script.filter(|arg| is_script(arg)).into_iter().chain(program.contains('/').then_some(program)) {
            *path = resolve(path).display().to_string();
        }
    }
}
