//! `schism worker`: an internal command that runs seeds sequentially for a search or a determinism check.
//!
//! A worker reads a [`WorkerSetup`] and then responds to each [`WorkerRequest`] with a [`WorkerResponse`] or a
//! [`RunError`].

use super::exit_status::{CliError, CommandStatus};
use super::run_options;
use super::stop_signals::InterruptFlag;
use crate::report::partition_grid::PartitionActivity;
use schism_checks::Verdict;
use schism_run::{RunError, RunOptions, System};
use schism_search::runner::{Capture, InProcessRunner, RunRequest, RunSummary};
use schism_search::worker::worker_process::{self, WorkerError, WorkerProcess};
use serde::{Deserialize, Serialize};
use std::process::Command;

/// The configuration shared by all seeds of a worker.
#[derive(Serialize, Deserialize)]
pub(crate) struct WorkerSetup {
    system: String,
    check_steps: u64,
    /// The worker's address space limit, in MiB.
    memory_mb: Option<u64>,
}

/// A request to execute one run.
#[derive(Serialize, Deserialize)]
pub(crate) struct WorkerRequest {
    pub run: RunRequest,
    pub capture: Capture,
    /// Whether to return the file for a violation, which is much cheaper to send than its [`RunSummary::recording`].
    pub formats_violation: bool,
    /// Whether to return what the nodes did during the partition of the run.
    pub observes_partition: bool,
}

/// The result of a run that has completed.
#[derive(Serialize, Deserialize)]
pub(crate) struct WorkerResponse {
    pub summary: RunSummary,
    /// The recording of a violation as TOML, if requested.
    pub violation_file: Option<String>,
    /// What the nodes did during the partition, if requested.
    pub partition: Option<PartitionActivity>,
}

impl WorkerSetup {
    pub(crate) fn new(system: System, options: &RunOptions, memory_mb: Option<u64>) -> WorkerSetup {
        WorkerSetup {
            system: system.name().into(),
            check_steps: options.budget.steps,
            memory_mb,
        }
    }

    /// Starts a worker process with `command` and sends it this setup.
    pub(crate) fn spawn(&self, command: Command, on_stderr: fn(&str)) -> Result<WorkerProcess, WorkerError> {
        let mut worker = WorkerProcess::spawn(command, on_stderr)?;
        worker.send(self);
        Ok(worker)
    }
}

impl WorkerRequest {
    pub(crate) fn new(run: RunRequest, capture: Capture) -> WorkerRequest {
        WorkerRequest {
            run,
            capture,
            formats_violation: false,
            observes_partition: false,
        }
    }

    fn execute(self, runner: &InProcessRunner) -> Result<WorkerResponse, RunError> {
        let run = runner.execute(&self.run.into_spec()?)?;

        let has_file = self.formats_violation && run.outcome.verdict == Verdict::Violation;
        let violation_file = has_file.then(|| run.to_recording().to_toml());
        Ok(WorkerResponse {
            partition: self.observes_partition.then(|| PartitionActivity::new(&run)),
            summary: RunSummary::new(run, self.capture),
            violation_file,
        })
    }
}

/// Returns the command that starts a worker.
pub(crate) fn command() -> Command {
    // Use the running executable, even if a rebuild has since replaced its file.
    let program = if cfg!(target_os = "linux") {
        "/proc/self/exe".into()
    } else {
        std::env::current_exe().unwrap_or_else(|_| "schism".into())
    };

    let mut command = Command::new(program);
    command
        .arg("worker")
        .env_remove(schism_trace::rng::seed_range::SEEDS_ENV_VAR)
        .env_remove(schism_trace::rng::seed_range::SEED_ENV_VAR);
    command
}

/// Serves requests until standard input is closed.
pub(crate) fn serve() -> Result<CommandStatus, CliError> {
    InterruptFlag::ignore_in_child()?;
    let setup: WorkerSetup = worker_process::read_setup_message().map_err(CliError::input)?;
    limit_memory(setup.memory_mb)?;
    let system = System::from_trusted_name(&setup.system).map_err(CliError::input)?;
    let runner = InProcessRunner {
        system,
        options: run_options(Some(setup.check_steps)),
    };

    // Only programs are slow to start. For other systems, the thread would count towards the limit on memory.
    if system.program().is_some() {
        schism_run::progress::start_reporting();
    }
    worker_process::send_heartbeats();
    for request in worker_process::read_requests::<WorkerRequest>() {
        let request = request.map_err(CliError::input)?;
        let reply = request.execute(&runner);
        worker_process::send_reply(&reply)?;
    }
    Ok(CommandStatus::Expected)
}

/// Limits this process's address space to `memory_mb` MiB. An allocation beyond the limit aborts the process. Only
/// Linux enforces this.
///
/// # Errors
/// Returns an error if the limit cannot be set.
#[cfg(target_os = "linux")]
pub fn limit_memory(memory_mb: Option<u64>) -> Result<(), CliError> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let Some(bytes) = memory_mb.map(|megabytes| megabytes.saturating_mul(1 << 20)) else {
        return Ok(());
    };

    let maximum = getrlimit(Resource::As).maximum;
    let bytes = maximum.map_or(bytes, |maximum| maximum.min(bytes));
    let limit = Rlimit {
        current: Some(bytes),
        maximum,
    };
    setrlimit(Resource::As, limit)
        .map_err(|error| CliError::Harness(format!("cannot limit memory to {bytes} bytes: {error}")))
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_memory(_memory_mb: Option<u64>) -> Result<(), CliError> {
    Ok(())
}
