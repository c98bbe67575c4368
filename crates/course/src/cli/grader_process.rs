//! The process that grades one student's submission. Each student gets a separate process, so that a crash cannot
//! affect other students' grades. Where possible, the grader runs in a sandbox that also isolates the node processes
//! from each other.
//!
//! The grader is a [`WorkerProcess`] that reads a [`GraderSetup`] and then [`GraderRequest`]s from standard input. It
//! receives the seeds, but never the salt.

use super::student_submission::Submission;
use crate::course::limits::Limits;
use crate::course::minimizer::{MinimizedFailure, minimize};
use crate::course::trial_runner::{SeedSetResult, TrialRunner};
use crate::course::{CourseStep, Trial};
use clap::Args;
use schism::run::{RunError, System};
use schism::scenario::Scenario;
#[cfg(target_os = "linux")]
use schism_commands::limit_memory;
use schism_commands::warn::warn;
use schism_commands::{CliError, CommandStatus, JobsArg, ensure_program_starts};
use schism_core::environment::{Diagnosis, Feature};
use schism_core::sweep::worker_process::{self, WorkerError, WorkerProcess};
use schism_node_protocol::{NodeService, response_timeout};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// The hidden subcommand that runs a grader.
pub(crate) const GRADER_SUBCOMMAND: &str = "course-grader";
/// The hidden subcommand that starts a node process in the sandbox.
#[cfg(target_os = "linux")]
pub(crate) const ISOLATED_NODE_SUBCOMMAND: &str = "course-cell";
/// The maximum memory that a grader may map per concurrent run, in MiB.
#[cfg(target_os = "linux")]
const MAX_MEMORY_MB: u64 = 4096;
/// The time allowed for the grader's own work, in addition to the programs' time limits.
const OVERHEAD_TIMEOUT: Duration = Duration::from_secs(120);
/// The environment variables that are passed into the sandbox. Graded programs cannot see any other variables.
#[cfg(target_os = "linux")]
const ALLOWED_ENV_VARS: [&str; 8] = [
    "JAVA_HOME",
    "LANG",
    "LC_ALL",
    "LD_LIBRARY_PATH",
    "PATH",
    "SCHISM_LOG",
    "SCHISM_NODES_TIMEOUT",
    "TZ",
];

/// The options of the commands that start a grader.
#[derive(Args)]
pub(crate) struct GraderArgs {
    /// Wall-clock time limit per run, in seconds. Only a program that is slow to handle each event reaches it.
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    limit: u64,
    #[command(flatten)]
    jobs: JobsArg,
}

impl GraderArgs {
    /// Returns the setup of a grader that hides `secret_paths` from the programs. Warns if there is no sandbox.
    pub(crate) fn prepare(&self, secret_paths: &[&PathBuf]) -> Result<GraderSetup, CliError> {
        // Report an invalid timeout setting to the teacher, instead of failing every submission.
        response_timeout().map_err(CliError::Usage)?;
        let sandbox = check_sandbox().map_err(|reason| Diagnosis::new(Feature::Grader).explain(reason));
        if let Err(reason) = &sandbox {
            warn(&format!(
                "warning: the programs run without a sandbox: {reason}\nThe programs can read and modify your files \
                 and share state with each other. Grade each submission in its own container."
            ));
        }
        Ok(GraderSetup {
            submission: None,
            hidden: secret_paths
                .iter()
                .map(|path| path.canonicalize())
                .collect::<Result<_, _>>()?,
            home: std::env::home_dir(),
            use_sandbox: sandbox.is_ok(),
            jobs: self.jobs.count(),
            limit: Duration::from_secs(self.limit),
        })
    }
}

/// The first message that a grader receives.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct GraderSetup {
    /// The submission's directory, or `None` when only probing for sandbox support.
    submission: Option<PathBuf>,
    /// The paths to hide from the programs.
    hidden: Vec<PathBuf>,
    /// The teacher's home directory.
    home: Option<PathBuf>,
    /// Whether to enter a sandbox.
    pub use_sandbox: bool,
    /// The number of concurrent runs.
    jobs: usize,
    /// The wall-clock time that one run may take.
    limit: Duration,
}

impl GraderSetup {
    /// Selects the submission to grade.
    pub(crate) fn with_submission(self, submission: &Submission) -> GraderSetup {
        GraderSetup {
            submission: Some(submission.dir.clone()),
            ..self
        }
    }
}

/// The serialized form of a [`TrialRunner`].
#[derive(Serialize, Deserialize)]
pub(crate) struct TrialSpec {
    system: String,
    scenario: String,
    service: NodeService,
    limits: Limits,
    debug_command: Option<String>,
}

impl TrialSpec {
    /// Creates the specification of `trial`, whose scenario has been loaded.
    pub(crate) fn new(
        system: System,
        step: &CourseStep,
        trial: &Trial,
        scenario: &Scenario,
        debug_command: Option<String>,
    ) -> TrialSpec {
        let (service, limits) = (step.service, trial.limits.clone());
        TrialSpec {
            system: system.name().to_owned(),
            scenario: scenario.to_toml(),
            service,
            limits,
            debug_command,
        }
    }
}

/// A request to a grader.
#[derive(Serialize, Deserialize)]
enum GraderRequest {
    /// Checks whether the program starts.
    CheckStart { system: String },
    /// Runs the program with the given seeds, stopping at the first failure.
    RunSeeds { trial: TrialSpec, seeds: Vec<u64> },
    /// Runs the program with one seed, and minimizes the failure.
    Minimize {
        trial: TrialSpec,
        seed: u64,
        budget_ms: u64,
    },
}

/// The response to the setup message and to a start check: success, or the reason for the failure.
type StartResponse = Result<(), String>;
/// A response to a request that runs a trial. The grader sends `None` after each run to report progress. Its final
/// response holds either the result or the reason why the scenario cannot be run.
type TrialResponse<T> = Option<Result<T, String>>;

/// A handle to a grader process. Dropping it terminates the process and its descendants.
pub(crate) struct Grader {
    worker: WorkerProcess,
    /// The wall-clock time that one run may take.
    limit: Duration,
}

/// A grader failure: the value for the `state` column of the grade row, and an error message.
pub(crate) type GraderFailure = (&'static str, String);

impl Grader {
    /// Starts a grader process.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started or cannot enter the submission's directory.
    pub(crate) fn start(setup: &GraderSetup) -> Result<Grader, GraderFailure> {
        let command = grader_process_command(setup.use_sandbox).map_err(|error| ("grader_ended", error.to_string()))?;
        let worker = WorkerProcess::spawn(command, |line| warn(line.trim_end()));
        let mut grader = Grader {
            worker: worker.map_err(|error| ("grader_ended", error.to_string()))?,
            limit: setup.limit,
        };
        grader.worker.send(setup);
        grader
            .receive::<StartResponse>()?
            .map_err(|reason| ("unreadable", reason))?;
        Ok(grader)
    }

    /// Checks whether a program starts.
    pub(crate) fn check_starts(&mut self, system: System) -> Result<StartResponse, GraderFailure> {
        self.worker.send(&GraderRequest::CheckStart {
            system: system.name().to_owned(),
        });
        self.receive()
    }

    /// Runs a program with the given seeds, stopping at the first failure. Calls `on_run` after each run.
    pub(crate) fn run_seeds(
        &mut self,
        trial: TrialSpec,
        seeds: &[u64],
        on_run: impl Fn(),
    ) -> Result<Result<SeedSetResult, String>, GraderFailure> {
        self.request_trial(
            &GraderRequest::RunSeeds {
                trial,
                seeds: seeds.to_vec(),
            },
            on_run,
        )
    }

    /// Runs a program with one seed, and minimizes the failure as [`minimize`] does. Calls `on_run` after each run.
    pub(crate) fn minimize(
        &mut self,
        trial: TrialSpec,
        seed: u64,
        budget_ms: u64,
        on_run: impl Fn(),
    ) -> Result<Result<Option<MinimizedFailure>, String>, GraderFailure> {
        self.request_trial(&GraderRequest::Minimize { trial, seed, budget_ms }, on_run)
    }

    fn request_trial<T: DeserializeOwned>(
        &mut self,
        request: &GraderRequest,
        on_run: impl Fn(),
    ) -> Result<Result<T, String>, GraderFailure> {
        self.worker.send(request);
        loop {
            match self.receive::<TrialResponse<T>>()? {
                Some(result) => return Ok(result),
                None => on_run(),
            }
        }
    }

    fn receive<T: DeserializeOwned>(&mut self) -> Result<T, GraderFailure> {
        // Allow for a run and for the replay of one of its nodes.
        let timeout =
            2 * (self.limit + response_timeout().map_err(|reason| ("grader_ended", reason))?) + OVERHEAD_TIMEOUT;
        self.worker.receive(timeout).map_err(|error| match error {
            WorkerError::TimedOut => (
                "too_slow",
                format!(
                    "the grader did not respond for {} s and was terminated",
                    timeout.as_secs()
                ),
            ),
            _ => {
                // Students see this message, so omit the grader's standard error, which may reveal a held-out seed.
                let status = self
                    .worker
                    .kill()
                    .map_or_else(|error| error.to_string(), |status| status.to_string());
                (
                    "grader_ended",
                    format!("the grader process exited ({status}); it may have run out of memory"),
                )
            }
        })
    }
}

/// Checks whether a sandbox can be created on this machine, and returns the reason if not.
fn check_sandbox() -> Result<(), String> {
    let worker = WorkerProcess::spawn(grader_process_command(true).map_err(|error| error.to_string())?, |_| ());
    let mut worker = worker.map_err(|error| format!("cannot run `setpriv`: {error}"))?;
    worker.send(&GraderSetup {
        use_sandbox: true,
        jobs: 1,
        ..GraderSetup::default()
    });
    match worker.receive::<StartResponse>(OVERHEAD_TIMEOUT) {
        Ok(ready) => ready.map_err(|reason| format!("{reason} {}", worker.stderr_tail()).trim().to_owned()),
        Err(_) => Err(worker.stderr_tail()),
    }
}

/// Builds the command that starts a grader.
fn grader_process_command(use_sandbox: bool) -> io::Result<Command> {
    let program = std::env::current_exe()?;
    if !use_sandbox {
        let mut command = Command::new(program);
        command.arg(GRADER_SUBCOMMAND);
        return Ok(command);
    }
    #[cfg(target_os = "linux")]
    {
        let mut command = crate::sandbox::grader_command(&program, GRADER_SUBCOMMAND);
        command.env_clear().env("HOME", "/tmp");
        command.envs(
            ALLOWED_ENV_VARS
                .into_iter()
                .filter_map(|name| Some((name, std::env::var_os(name)?))),
        );
        Ok(command)
    }
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::other("the sandbox requires Linux"))
}

/// Runs as a grader until standard input is closed.
pub(crate) fn serve() -> Result<CommandStatus, CliError> {
    let setup: GraderSetup = worker_process::read_setup_message().map_err(CliError::input)?;
    let entered: StartResponse = enter_submission_dir(&setup).map_err(|error| error.to_string());
    worker_process::send_reply(&entered)?;
    if entered.is_err() {
        return Ok(CommandStatus::Expected);
    }
    for request in worker_process::read_requests() {
        match request.map_err(CliError::input)? {
            GraderRequest::CheckStart { system } => {
                let response: StartResponse = System::from_trusted_name(&system)
                    .map_err(CliError::input)
                    .and_then(ensure_program_starts)
                    .map(drop)
                    .map_err(CliError::into_message);
                worker_process::send_reply(&response)?;
            }
            GraderRequest::RunSeeds { trial, seeds } => serve_trial(trial, &setup, |runner| runner.run_seeds(&seeds))?,
            GraderRequest::Minimize { trial, seed, budget_ms } => {
                serve_trial(trial, &setup, |runner| minimize(runner, seed, budget_ms))?
            }
        }
    }
    Ok(CommandStatus::Expected)
}

/// Calls `work` with the runner for `trial`, and sends the [`TrialResponse`]s.
fn serve_trial<T: Serialize>(
    trial: TrialSpec,
    setup: &GraderSetup,
    work: impl FnOnce(&TrialRunner) -> Result<T, RunError>,
) -> Result<(), CliError> {
    let runner = TrialRunner {
        scenario: Scenario::parse("the scenario of a trial", &trial.scenario)?,
        system: System::from_trusted_name(&trial.system).map_err(CliError::input)?,
        service: trial.service,
        limits: trial.limits,
        timeout: setup.limit,
        jobs: setup.jobs,
        debug_command: trial.debug_command,
        // If the parent has stopped reading, it is about to terminate this process.
        on_run: &|| drop(worker_process::send_reply(&TrialResponse::<()>::None)),
    };
    Ok(worker_process::send_reply(&Some(
        work(&runner).map_err(|error| error.to_string()),
    ))?)
}

/// Enters the submission's directory, inside a sandbox if one was requested.
fn enter_submission_dir(setup: &GraderSetup) -> io::Result<()> {
    if !setup.use_sandbox {
        return setup.submission.as_ref().map_or(Ok(()), std::env::set_current_dir);
    }
    #[cfg(target_os = "linux")]
    {
        use crate::sandbox::{FileSystemView, spawn};
        use schism_node_protocol::{SandboxLauncher, set_launcher};
        let path_dirs =
            std::env::var_os("PATH").map_or_else(Vec::new, |path_dirs| std::env::split_paths(&path_dirs).collect());
        FileSystemView {
            submission: setup.submission.as_deref(),
            path_dirs,
            home: setup.home.clone(),
            hidden: &setup.hidden,
        }
        .enter()?;
        limit_memory(Some(MAX_MEMORY_MB * setup.jobs as u64))
            .map_err(|error| io::Error::other(error.into_message()))?;
        let prefix = [crate::sandbox::SELF_EXE, ISOLATED_NODE_SUBCOMMAND]
            .map(str::to_owned)
            .to_vec();
        let probe = spawn(std::process::Command::new(&prefix[0]).arg(&prefix[1]))?.wait()?;
        set_launcher(SandboxLauncher { prefix, spawn });
        if !probe.success() {
            return Err(io::Error::other("cannot start an isolated process:"));
        }
    }
    Ok(())
}
