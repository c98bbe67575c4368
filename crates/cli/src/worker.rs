//! `schism worker`: runs seeds for a sweep or a determinism check, one after the other. Not for people.
//!
//! It reads a [`Setup`], and then answers each [`Request`] with a [`Reply`], or with the reason why the seed has no outcome.

use super::exit::{Exit, Failure};
use super::interrupt::Interrupt;
use super::options;
use schism::report::{json, recording};
use schism::run::{Options, System, Verdict, run};
use schism::scenario::Scenario;
use schism::sweep::said;
use schism::sweep::worker::{self, Worker, WorkerError};
use serde::{Deserialize, Serialize};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;

/// The part of the work that all seeds share.
#[derive(Serialize, Deserialize)]
pub(crate) struct Setup {
    /// The scenario, as TOML.
    scenario: String,
    system: String,
    check_steps: u64,
    /// The most memory that the worker may map, in MiB.
    memory_mb: Option<u64>,
}

/// A seed to run.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Request {
    pub seed: u64,
    /// Whether to return the recording of a violation.
    pub record: bool,
    /// Whether to return the trace.
    pub trace: bool,
}

/// The result of a seed that ran to its end.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    /// The outcome, as a line of a log.
    pub outcome: String,
    /// The run in explicit form, as TOML.
    pub recording: Option<String>,
    /// The contents of a trace file.
    pub trace: Option<Vec<u8>>,
}

impl Setup {
    pub(crate) fn new(scenario: &Scenario, system: System, options: &Options, memory_mb: Option<u64>) -> Setup {
        // The nodes of a program would inherit the limit, and some runtimes map far more than they use.
        let memory_mb = memory_mb.filter(|_| system.program().is_none());
        Setup {
            scenario: scenario.to_toml(),
            system: system.name().into(),
            check_steps: options.budget.steps,
            memory_mb,
        }
    }

    /// Starts a worker with a [`command`], and sends it this setup.
    pub(crate) fn spawn(&self, command: Command, on_stderr: fn(&str)) -> Result<Worker, WorkerError> {
        let mut worker = Worker::spawn(command, on_stderr)?;
        worker.send(self);
        Ok(worker)
    }
}

impl Request {
    /// Runs the seed in this process. The error says why the harness refused or panicked.
    pub(crate) fn run(self, scenario: &Scenario, system: System, options: &Options) -> Result<Reply, String> {
        let run = catch_unwind(AssertUnwindSafe(|| run(scenario, system, self.seed, options)));
        let run = run.map_err(|payload| said(payload.as_ref()))?.map_err(|error| error.to_string())?;
        Ok(Reply {
            outcome: json::outcome(&run.outcome),
            recording: (self.record && run.outcome.verdict == Verdict::Violation).then(|| run.recording().to_toml()),
            trace: self.trace.then(|| recording::encode(&run.trace, "")),
        })
    }
}

/// The command that starts a worker.
pub(crate) fn command() -> Command {
    // The program that runs now, even if a build has replaced its file meanwhile.
    let program = if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() };
    let mut command = Command::new(program.unwrap_or_else(|_| "schism".into()));
    command.arg("worker").env_remove(schism::rng::seeds::SEEDS).env_remove(schism::rng::seeds::SEED);
    command
}

/// Answers requests until standard input ends.
pub(crate) fn serve() -> Result<Exit, Failure> {
    Interrupt::leave_to_parent()?;
    let setup: Setup = worker::read_setup().map_err(Failure::input)?;
    bound_memory(setup.memory_mb)?;
    let scenario = Scenario::parse("the scenario of the sweep", &setup.scenario)?;
    let system = System::named(&setup.system).map_err(Failure::input)?;
    let options = options(Some(setup.check_steps));
    for request in worker::requests::<Request>() {
        worker::reply(&request.map_err(Failure::input)?.run(&scenario, system, &options))?;
    }
    Ok(Exit::Expected)
}

/// Limits the memory that this process may map: beyond that an allocation fails, which ends it. Only Linux enforces it.
#[cfg(target_os = "linux")]
pub fn bound_memory(memory_mb: Option<u64>) -> Result<(), Failure> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Some(bytes) = memory_mb.map(|megabytes| megabytes.saturating_mul(1 << 20)) else { return Ok(()) };
    let maximum = getrlimit(Resource::As).maximum;
    let bytes = maximum.map_or(bytes, |maximum| maximum.min(bytes));
    let refused = |error| Failure::Harness(format!("memory cannot be bounded to {bytes} bytes: {error}"));
    setrlimit(Resource::As, Rlimit { current: Some(bytes), maximum }).map_err(refused)
}

#[cfg(not(target_os = "linux"))]
pub fn bound_memory(_memory_mb: Option<u64>) -> Result<(), Failure> {
    Ok(())
}
