//! The procedures that need several runs, which the commands and `#[schism::test]` share.
//!
//! They differ only in where a run is executed, which a [`Runner`] hides: in this process, in a worker, or in a copy of
//! the test executable.
//!
//! * [`determinism`]: checks that a run and its recording are the same run.
//! * [`vanished_failure`]: investigates a recorded violation that does not recur.
//! * [`watchdog`]: detects a run that hangs.
//!
//! The [`Shrinker`](crate::shrink::Shrinker) also takes a runner.

pub mod determinism;
pub mod vanished_failure;
pub mod watchdog;

use schism_checks::Verdict;
use schism_checks::history::Operation;
use schism_report::TerminalStyle;
use schism_report::failure::write_failure;
use schism_report::recording_file::encode_trace;
use schism_report::text::TextBuilder;
use schism_run::{CompletedRun, RunError, RunOptions, RunOutcome, System, execute_catching_panics};
use schism_scenario::{CoveragePoint, Generator, Measurement, Recording, RunSpec, ScriptedOp};
use schism_sim::host::program_inputs::ProgramInputs;
use schism_trace::kv::Op;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A way to execute the runs of one system. It may be called from several threads at once.
pub trait Runner: Sync {
    /// Executes `spec`, and returns its outcome with what `capture` requests.
    ///
    /// # Errors
    /// Returns an error if the run has no verdict, which includes a panic.
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError>;

    /// Executes a measurement for [`create_generator`](schism_run::generator::create_generator).
    ///
    /// # Errors
    /// Returns an error if [`Runner::run`] does.
    fn measure(&self, spec: &RunSpec) -> Result<Measurement, RunError> {
        let capture = Capture {
            measurement: true,
            ..Capture::default()
        };
        let summary = self.run(spec, capture)?;
        Ok(summary.measurement.expect("the measurement was requested"))
    }
}

/// The optional parts of a [`RunSummary`].
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct Capture {
    /// The runs for which to return the recording and the probes.
    pub recording: RecordingPolicy,
    /// Whether to return the trace.
    pub trace: bool,
    /// Whether to return the measurement.
    pub measurement: bool,
    /// Whether to return the [report of a failure](write_failure).
    pub report: bool,
}

/// The runs that are recorded. A recording takes time, because it hashes the files that programs have read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecordingPolicy {
    /// No run.
    #[default]
    Never,
    /// Runs with a violation.
    OnViolation,
    /// Every run.
    Always,
}

/// The part of a [`CompletedRun`] that is small enough to be sent to another process.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RunSummary {
    /// The verdict and metrics.
    pub outcome: RunOutcome,
    /// The inputs of external programs.
    pub inputs: ProgramInputs,
    /// The recording, if requested.
    pub recording: Option<Recording>,
    /// The requests outside the script, if the recording was requested.
    pub probes: Vec<ScriptedOp>,
    /// The contents of a trace file, if requested.
    pub trace: Option<Vec<u8>>,
    /// The times and features of the system, if requested.
    pub measurement: Option<Measurement>,
    /// The hit count of every coverage point, also of those that the outcome does not list.
    pub coverage: BTreeMap<CoveragePoint, u64>,
    /// The report of a failure, if requested.
    pub report: Option<String>,
}

impl RunSummary {
    /// Summarizes `run`.
    pub fn new(run: CompletedRun, capture: Capture) -> RunSummary {
        let is_recorded = match capture.recording {
            RecordingPolicy::Never => false,
            RecordingPolicy::OnViolation => run.outcome.verdict == Verdict::Violation,
            RecordingPolicy::Always => true,
        };

        RunSummary {
            recording: is_recorded.then(|| run.to_recording()),
            probes: if is_recorded { list_probes(&run) } else { Vec::new() },
            trace: capture.trace.then(|| encode_trace(&run.trace, "")),
            measurement: capture.measurement.then(|| Measurement::from(&run)),
            report: capture
                .report
                .then(|| TextBuilder::build(TerminalStyle::PLAIN, |text| write_failure(&run, text))),
            outcome: run.outcome,
            inputs: run.inputs,
            coverage: run.coverage,
        }
    }
}

/// Returns scripted operations that repeat the probes of `run`.
fn list_probes(run: &CompletedRun) -> Vec<ScriptedOp> {
    let first_nodes = run.first_attempted_nodes();
    let to_scripted = |probe: &Operation| ScriptedOp {
        id: probe.id,
        client: probe.client,
        at_us: probe.start.as_micros(),
        op: probe.op,
        fixed_expectation: matches!(probe.op, Op::Cas { .. }),
        node: first_nodes.get(&probe.id).copied(),
    };
    run.history
        .operations
        .iter()
        .filter(|operation| run.plan.is_probe(operation))
        .map(to_scripted)
        .collect()
}

/// A run that another process should execute.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RunRequest {
    /// The run of a seed. A generator is much smaller than the run that it generates.
    Seed(Box<Generator>, u64),
    /// Any run.
    Spec(Box<RunSpec>),
}

impl RunRequest {
    /// Returns the run.
    ///
    /// # Errors
    /// Returns the error of the generator.
    pub fn into_spec(self) -> Result<RunSpec, RunError> {
        match self {
            RunRequest::Seed(generator, seed) => Ok(generator.generate(seed)?),
            RunRequest::Spec(spec) => Ok(*spec),
        }
    }
}

impl From<&RunSpec> for RunRequest {
    fn from(spec: &RunSpec) -> RunRequest {
        RunRequest::Spec(Box::new(spec.clone()))
    }
}

/// A runner that executes each run on the calling thread, without a watchdog.
#[derive(Debug, Clone, Copy)]
pub struct InProcessRunner {
    /// The system to run.
    pub system: System,
    /// The run options, including the checker budget.
    pub options: RunOptions,
}

impl InProcessRunner {
    /// Executes `spec`, and returns the whole run.
    ///
    /// # Errors
    /// Returns an error if [`Runner::run`] would.
    pub fn execute(&self, spec: &RunSpec) -> Result<CompletedRun, RunError> {
        execute_catching_panics(spec, self.system, &self.options)
    }
}

impl Runner for InProcessRunner {
    fn run(&self, spec: &RunSpec, capture: Capture) -> Result<RunSummary, RunError> {
        Ok(RunSummary::new(self.execute(spec)?, capture))
    }
}
