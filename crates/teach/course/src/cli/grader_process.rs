//! The process that grades one student's submission. Each student gets a separate process, so that a crash cannot
//! affect other students' grades. The grader runs in a sandbox that also isolates the node processes from each other,
//! unless the user has turned that off.
//!
//! The grader is a [`WorkerProcess`] that reads a [`GraderSetup`] and then [`GraderRequest`]s from standard input. It
//! receives the seeds, but never the salt.

use super::grade_state::{GradeState, GradingProblem};
use super::student_submission::Submission;
use crate::course::limits::Limits;
use crate::course::minimizer::{MinimizedFailure, minimize};
use crate::course::trial_runner::{SeedSetResult, TrialRunner};
use crate::course::varied_settings::VariedSettings;
use crate::course::{CourseStep, LoadedTrial};
use clap::Args;
#[cfg(target_os = "linux")]
use schism_commands::limit_memory;
use schism_commands::warn::warn;
use schism_commands::{CliError, CommandStatus, JobsArg};
use schism_node_protocol::{NodeService, StartError, program_system, response_timeout};
use schism_run::{ErrorClass, RunError, System};
use schism_scenario::Scenario;
use schism_search::worker::worker_process::{self, WorkerError, WorkerProcess};
use schism_sim::environment::{Diagnosis, Feature};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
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
    /// Run the programs without the sandbox, which needs Linux. They can then read and change your files, the salt and
    /// the grades, so use this only for your own work.
    #[arg(long, overrides_with = "no_sandbox")]
    pub no_sandbox: bool,
    #[command(flatten)]
    jobs: JobsArg,
}

impl GraderArgs {
    /// Returns the setup of a grader that hides `secret_paths` from the programs.
    ///
    /// # Errors
    /// Returns an error if the sandbox is wanted and does not work on this machine.
    pub(crate) fn prepare(&self, secret_paths: &[&Path]) -> Result<GraderSetup, CliError> {
        // Report an invalid timeout setting to the teacher, instead of failing every submission.
        response_timeout().map_err(|error| CliError::Usage(error.to_string()))?;

        if !self.no_sandbox
            && let Err(error) = check_sandbox()
        {
            let reason = Diagnosis::new(Feature::Grader).explain(error.to_string());
            return Err(CliError::Harness(format!(
                "nothing was graded, because the sandbox does not work: {reason}\nTo grade your own work, add \
                 --no-sandbox. The programs can then read and change your files, the salt and the grades."
            )));
        }

        Ok(GraderSetup {
            submission: None,
            hidden: secret_paths
                .iter()
                .map(|path| path.canonicalize())
                .collect::<Result<_, _>>()?,
            home: std::env::home_dir(),
            use_sandbox: !self.no_sandbox,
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
    vary: VariedSettings,
    limits: Limits,
    debug_command: Option<String>,
}

impl TrialSpec {
    /// Creates the specification of a trial.
    pub(crate) fn new(
        system: System,
        step: &CourseStep,
        loaded: &LoadedTrial,
        debug_command: Option<String>,
    ) -> TrialSpec {
        TrialSpec {
            system: system.name().to_owned(),
            scenario: loaded.scenario.to_toml(),
            service: step.service,
            vary: loaded.trial.vary.clone(),
            limits: loaded.trial.limits.clone(),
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
type StartResponse = Result<(), GraderError>;
/// A response to a request that runs a trial. The grader sends `None` after each run to report progress. Its final
/// response holds either the result or the reason why the scenario cannot be run.
type TrialResponse<T> = Option<Result<T, GraderError>>;

/// A handle to a grader process. Dropping it terminates the process and its descendants.
pub(crate) struct Grader {
    worker: WorkerProcess,
    /// The wall-clock time that one run may take.
    limit: Duration,
}

/// The failure of a request to a grader, by who is responsible.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum GraderError {
    /// The submission cannot be run. Only this costs points.
    #[error(transparent)]
    Submission(GradingProblem),
    /// A scenario of the course cannot be run.
    #[error("{0}")]
    Course(String),
    /// The grader or its machine has failed.
    #[error("{0}")]
    Grader(String),
}

impl From<GraderError> for CliError {
    fn from(error: GraderError) -> CliError {
        match error {
            GraderError::Grader(reason) => CliError::Harness(format!("the grader failed: {reason}")),
            GraderError::Submission(_) | GraderError::Course(_) => CliError::input(error),
        }
    }
}

fn grader_failed(reason: impl ToString) -> GraderError {
    GraderError::Grader(reason.to_string())
}

impl Grader {
    /// Starts a grader process.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started or cannot enter the submission's directory.
    pub(crate) fn start(setup: &GraderSetup) -> Result<Grader, GraderError> {
        let command = grader_process_command(setup).map_err(grader_failed)?;
        let worker = WorkerProcess::spawn(command, |line| warn(line.trim_end())).map_err(grader_failed)?;
        let mut grader = Grader {
            worker,
            limit: setup.limit,
        };

        grader.worker.send(setup);
        let response: StartResponse = grader.receive()?;
        response.map(|()| grader)
    }

    /// Checks whether a program starts.
    pub(crate) fn check_starts(&mut self, system: System) -> Result<(), GraderError> {
        self.worker.send(&GraderRequest::CheckStart {
            system: system.name().to_owned(),
        });
        self.receive::<StartResponse>()?
    }

    /// Runs a program with the given seeds, stopping at the first failure. Calls `on_run` after each run.
    pub(crate) fn run_seeds(
        &mut self,
        trial: TrialSpec,
        seeds: &[u64],
        on_run: impl Fn(),
    ) -> Result<SeedSetResult, GraderError> {
        let seeds = seeds.to_vec();
        self.request_trial(&GraderRequest::RunSeeds { trial, seeds }, on_run)
    }

    /// Runs a program with one seed, and minimizes the failure as [`minimize`] does. Calls `on_run` after each run.
    pub(crate) fn minimize(
        &mut self,
        trial: TrialSpec,
        seed: u64,
        budget_ms: u64,
        on_run: impl Fn(),
    ) -> Result<Option<MinimizedFailure>, GraderError> {
        self.request_trial(&GraderRequest::Minimize { trial, seed, budget_ms }, on_run)
    }

    fn request_trial<T: DeserializeOwned>(
        &mut self,
        request: &GraderRequest,
        on_run: impl Fn(),
    ) -> Result<T, GraderError> {
        self.worker.send(request);
        loop {
            match self.receive::<TrialResponse<T>>()? {
                Some(result) => return result,
                None => on_run(),
            }
        }
    }

    /// Waits for the grader's next response. Runs have their own time limits, so its silence is not the program's fault.
    fn receive<T: DeserializeOwned>(&mut self) -> Result<T, GraderError> {
        // Allow for a run and for the replay of one of its nodes.
        let run_timeout = self.limit + response_timeout().map_err(grader_failed)?;
        let timeout = 2 * run_timeout + OVERHEAD_TIMEOUT;

        self.worker.receive(timeout).map_err(|error| match error {
            WorkerError::TimedOut => grader_failed(format!("its process did not respond for {} s", timeout.as_secs())),
            // Its standard error has been passed on already.
            WorkerError::Exited { status, .. } => {
                grader_failed(format!("its process exited ({status}); it may have run out of memory"))
            }
            other => grader_failed(other),
        })
    }
}

/// The reason why no sandbox can be created on this machine.
#[derive(Debug, thiserror::Error)]
enum SandboxError {
    #[error(transparent)]
    Command(#[from] io::Error),
    #[error("cannot run `setpriv`: {0}")]
    Spawn(WorkerError),
    /// The grader could not enter the sandbox.
    #[error("{output}")]
    Setup { output: String },
}

/// Checks that a sandbox can be created on this machine.
fn check_sandbox() -> Result<(), SandboxError> {
    let setup = GraderSetup {
        use_sandbox: true,
        jobs: 1,
        ..GraderSetup::default()
    };
    let command = grader_process_command(&setup)?;
    let mut worker = WorkerProcess::spawn(command, |_| ()).map_err(SandboxError::Spawn)?;
    worker.send(&setup);

    let output = match worker.receive::<StartResponse>(OVERHEAD_TIMEOUT) {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(error)) => format!("{error} {}", worker.stderr_tail()).trim().to_owned(),
        Err(_) => worker.stderr_tail(),
    };
    Err(SandboxError::Setup { output })
}

/// Builds the command that starts a grader.
fn grader_process_command(setup: &GraderSetup) -> io::Result<Command> {
    let program = std::env::current_exe()?;
    if !setup.use_sandbox {
        let mut command = Command::new(program);
        command.arg(GRADER_SUBCOMMAND);
        return Ok(command);
    }

    #[cfg(target_os = "linux")]
    {
        let mut command = crate::sandbox::grader_command(&program, GRADER_SUBCOMMAND);
        command.env_clear().env("HOME", "/tmp");
        for name in ALLOWED_ENV_VARS {
            if let Some(value) = std::env::var_os(name) {
                command.env(name, value);
            }
        }
        Ok(command)
    }
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::other("the sandbox requires Linux"))
}

/// Runs as a grader until standard input is closed.
pub(crate) fn serve() -> Result<CommandStatus, CliError> {
    let setup: GraderSetup = worker_process::read_setup_message().map_err(CliError::input)?;
    let entered: StartResponse = enter_submission_dir(&setup).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => GraderError::Submission(GradingProblem::new(GradeState::TooLarge, error)),
        _ => grader_failed(error),
    });
    worker_process::send_reply(&entered)?;
    if entered.is_err() {
        return Ok(CommandStatus::Expected);
    }

    for request in worker_process::read_requests() {
        match request.map_err(CliError::input)? {
            GraderRequest::CheckStart { system } => worker_process::send_reply(&check_start(&system))?,
            GraderRequest::RunSeeds { trial, seeds } => serve_trial(trial, &setup, |runner| runner.run_seeds(&seeds))?,
            GraderRequest::Minimize { trial, seed, budget_ms } => {
                serve_trial(trial, &setup, |runner| minimize(runner, seed, budget_ms))?
            }
        }
    }
    Ok(CommandStatus::Expected)
}

fn check_start(system: &str) -> StartResponse {
    let system = program_system::from_name(system).map_err(grader_failed)?;
    program_system::diagnose_startup(system).map_err(|error| match error {
        StartError::Program(reason) => GraderError::Submission(GradingProblem::new(GradeState::DoesNotStart, reason)),
        StartError::Machine(reason) => GraderError::Grader(reason),
    })
}

/// Calls `work` with the runner for `trial`, and sends the [`TrialResponse`]s.
fn serve_trial<T: Serialize>(
    trial: TrialSpec,
    setup: &GraderSetup,
    work: impl FnOnce(&TrialRunner) -> Result<T, RunError>,
) -> Result<(), CliError> {
    // A response without a result tells the parent that one more run has finished.
    let report_progress = || {
        // If the parent has stopped reading, it is about to terminate this process.
        let _ = worker_process::send_reply(&TrialResponse::<()>::None);
    };
    let runner = TrialRunner {
        scenario: Scenario::parse("the scenario of a trial", &trial.scenario)?,
        system: program_system::from_name(&trial.system).map_err(CliError::input)?,
        service: trial.service,
        vary: trial.vary,
        limits: trial.limits,
        timeout: setup.limit,
        jobs: setup.jobs,
        debug_command: trial.debug_command,
        on_run: &report_progress,
    };

    let result = work(&runner).map_err(|error| match error.class {
        ErrorClass::InvalidInput => GraderError::Course(error.to_string()),
        _ => grader_failed(error),
    });
    worker_process::send_reply(&Some(result))?;
    Ok(())
}

/// Enters the submission's directory, inside a sandbox if one was requested.
fn enter_submission_dir(setup: &GraderSetup) -> io::Result<()> {
    if setup.use_sandbox {
        #[cfg(target_os = "linux")]
        enter_sandbox(setup)?;
    } else if let Some(dir) = &setup.submission {
        std::env::set_current_dir(dir)?;
    }
    Ok(())
}

/// Confines this process, and makes it start every node in a cell of its own.
#[cfg(target_os = "linux")]
fn enter_sandbox(setup: &GraderSetup) -> io::Result<()> {
    use crate::sandbox::{FileSystemView, SELF_EXE, spawn};
    use schism_node_protocol::{SandboxLauncher, set_launcher};
    use std::process::Stdio;

    let path_dirs = match std::env::var_os("PATH") {
        Some(path) => std::env::split_paths(&path).collect(),
        None => Vec::new(),
    };
    let view = FileSystemView {
        submission: setup.submission.as_deref(),
        path_dirs,
        home: setup.home.clone(),
        hidden: &setup.hidden,
    };
    view.enter()?;
    limit_memory(Some(MAX_MEMORY_MB * setup.jobs as u64)).map_err(|error| io::Error::other(error.into_message()))?;

    // Without a program, the subcommand only checks that a cell can be set up.
    let mut probe = Command::new(SELF_EXE);
    probe.arg(ISOLATED_NODE_SUBCOMMAND);
    probe.stdout(Stdio::piped()).stderr(Stdio::piped());
    spawn(&mut probe)?.wait()?;

    let prefix = vec![SELF_EXE.to_owned(), ISOLATED_NODE_SUBCOMMAND.to_owned()];
    set_launcher(SandboxLauncher { prefix, spawn });
    Ok(())
}
