//! Nodes that are unmodified programs.

use crate::host::Host;
use crate::trace::HostId;
use schism_process::{Command, DATA_DIR, Placeholders, UnknownPlaceholder};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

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
/// Arguments, environment variables and files may contain these placeholders. `{{` is a literal `{`.
///
/// | Placeholder | Value on node `n2` |
/// |---|---|
/// | `{node}` | `n2`, which is also its host name |
/// | `{number}` | `2` |
/// | `{address}` | `10.0.0.2` |
/// | `{data}` | The data directory, which is also the working directory |
/// | The name of a [list](Program::list) | One item for each node, separated by commas |
///
/// This requires x86-64 Linux, `/dev/fuse` and user namespaces. See `docs/guides/test-a-binary.md` in the repository.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Program {
    path: PathBuf,
    args: Vec<String>,
    env: BTreeMap<String, String>,
    files: BTreeMap<String, String>,
    lists: BTreeMap<String, String>,
}

impl Program {
    /// Creates a program from a path, such as `env!("CARGO_BIN_EXE_server")`, or from a name to search for in `PATH`.
    pub fn new(path: impl Into<PathBuf>) -> Program {
        Program { path: path.into(), ..Program::default() }
    }

    /// Appends arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Program {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable. The program does not inherit the environment of the test.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Program {
        self.env.insert(name.into(), value.into());
        self
    }

    /// Creates a file, such as a configuration, in the data directory before the program starts, unless it exists.
    pub fn file(mut self, name: impl Into<String>, contents: impl Into<String>) -> Program {
        self.files.insert(name.into(), contents.into());
        self
    }

    /// Defines the placeholder `{name}`. Its value is `item`, expanded for every node and joined with commas.
    pub fn list(mut self, name: impl Into<String>, item: impl Into<String>) -> Program {
        self.lists.insert(name.into(), item.into());
        self
    }

    /// Runs the program on `host` until the node crashes. Call this from [`Service::run_node`](super::Service::run_node).
    ///
    /// A fatal signal fails the test, as does a Rust panic in any thread or task. After any other exit, the node
    /// restarts one second later. An unknown placeholder, a missing command or library, or a limit of the simulator
    /// ends the test without a verdict.
    pub async fn run(&self, host: &Host) {
        super::isolated_runner::RUNS_PROGRAMS.store(true, Ordering::Relaxed);
        // Always use the simulated disk. A scripted test may inject a disk fault at any time, and removing the last
        // disk fault from a recording must not change the file system.
        host.sim_state().expect_disk_faults();
        let child = match self.to_command(host) {
            Ok(command) => command.spawn(host),
            Err(error) => {
                let remedy = "define a list of all nodes with `Program::list`, or write {{ for a literal brace";
                return host.sim_state().abort(format!("{error}; {remedy}"));
            }
        };
        let supervise = async {
            if child.wait().await.code().is_some_and(|code| NOT_STARTED_CODES.contains(&code)) {
                let reason = format!("cannot start `{}`: {}", self.path.display(), child.output().trim_end());
                return host.sim_state().abort(reason);
            }
            child.supervise().await
        };
        tokio::select! {
            biased;
            () = supervise => {}
            () = child.report_first_panic() => {}
        }
    }

    /// Expands the placeholders for `host`.
    fn to_command(&self, host: &Host) -> Result<Command, UnknownPlaceholder> {
        let nodes: Vec<_> = (1..).take(host.nodes().len()).map(|id| Placeholders::new(HostId(id), DATA_DIR)).collect();
        let placeholders = Placeholders::new(host.id(), DATA_DIR).with_lists(&self.lists, &nodes)?;
        let args: Result<Vec<_>, _> = self.args.iter().map(|arg| placeholders.expand(arg)).collect();
        let mut command = Command::new(&self.path).args(args?);
        for (name, value) in &self.env {
            command = command.env(name, placeholders.expand(value)?);
        }
        for (name, contents) in &self.files {
            command = command.file(name, placeholders.expand(contents)?);
        }
        Ok(command)
    }
}
