//! Builds the complete executable in the background, and passes requests to it.
//!
//! Each request gets its own process, `schism playground --worker`. That reads one line of JSON, and exits once it has
//! written its progress and the response, or its standard input is closed. It therefore outlives neither the request nor the server.

#![allow(clippy::disallowed_methods, reason = "these threads are not part of a simulation")]

use crate::engine::{Engine, EngineRequest, RunProgress};
use schism_commands::CliError;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{self, Stdio};
use std::sync::Once;
use std::thread;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::timeout;

/// The time for which a request waits for the build. Cargo needs less to find that the executable is up to date.
const BUILD_WAIT: Duration = Duration::from_secs(2);

/// The progress of a [`BackgroundBuild`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BuildState {
    NotStarted,
    Compiling,
    Built(PathBuf),
    Failed(String),
}

/// A function that builds an executable and returns its path.
pub(crate) type BuildFn = fn() -> Result<PathBuf, CliError>;

/// A build that runs at most once.
pub(crate) struct BackgroundBuild {
    build: BuildFn,
    started: Once,
    state: watch::Sender<BuildState>,
}

impl BackgroundBuild {
    pub(crate) fn new(build: BuildFn) -> BackgroundBuild {
        BackgroundBuild {
            build,
            started: Once::new(),
            state: watch::Sender::new(BuildState::NotStarted),
        }
    }

    /// Starts the build, unless it has been started before.
    pub(crate) fn start(&self) {
        self.started.call_once(|| {
            self.state.send_replace(BuildState::Compiling);

            let build = self.build;
            let state = self.state.clone();
            thread::spawn(move || {
                state.send_replace(match build() {
                    Ok(path) => BuildState::Built(path),
                    Err(error) => BuildState::Failed(error.into_message()),
                });
            });
        });
    }

    /// Returns the state, after waiting briefly for a running build to end.
    pub(crate) async fn poll(&self) -> BuildState {
        let mut receiver = self.state.subscribe();
        let ended = receiver.wait_for(|state| *state != BuildState::Compiling);
        match timeout(BUILD_WAIT, ended).await {
            Ok(state) => state.expect("`self` holds a sender").clone(),
            Err(_) => BuildState::Compiling,
        }
    }
}

/// Returns the response of a new process of `executable` to `request`. Dropping the future ends that process.
///
/// # Errors
/// Returns an error if the process cannot start, or fails.
pub(crate) async fn forward(
    executable: &Path,
    request: &EngineRequest,
    on_progress: impl Fn(RunProgress),
) -> io::Result<String> {
    let mut worker = Command::new(executable)
        .args(["playground", "--worker"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;

    // In valid JSON, a line break can only be white space between tokens.
    let line = request.json.replace('\n', " ") + "\n";
    let mut input = worker.stdin.take().expect("the input is a pipe");
    input.write_all(line.as_bytes()).await?;

    let mut response = String::new();
    let mut lines = BufReader::new(worker.stdout.take().expect("the output is a pipe")).lines();
    while let Some(line) = lines.next_line().await? {
        match serde_json::from_str(&line) {
            Ok(progress) => on_progress(progress),
            Err(_) => response = line,
        }
    }

    let status = worker.wait().await?;
    if !status.success() {
        return Err(io::Error::other(status.to_string()));
    }
    Ok(response)
}

/// Answers the request that [`forward`] sends to this process.
///
/// # Errors
/// Returns an error if a standard stream fails.
pub(crate) fn run_worker(engine: Engine) -> io::Result<()> {
    let mut request = String::new();
    io::stdin().read_line(&mut request)?;

    thread::spawn(|| {
        // After an error, the server cannot be waiting for the response either.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(1);
    });

    engine.print_response(&request)
}
