//! Executes a single run of a test in its own thread or process.
//!
//! When a runtime shuts down, tokio drops its tasks in an order that depends on how many tasks the *process* has ever
//! spawned. Code that calls `tokio::spawn`, as most libraries do, is therefore deterministic only in a new process. The
//! test executable starts itself again with `--exact`, and the child writes its result to a file. Code that starts all
//! tasks with `Host::spawn` can share a process, which is faster.

use super::attempt_report::{self, OperationLogs};
use super::duplicate_writes::find_duplicate_write;
use super::progress_line::ProgressLine;
use super::service_adapter::TestInstance;
use super::site_coverage::SiteCoverage;
use super::test_settings::{HTML_VAR, Isolation, REPLAY_VAR, TestSettings};
use super::{node_logs, repro_command};
use crate::check::{CheckName, SearchBudget};
use crate::host::lock;
use crate::rng::seed_range::SEED_ENV_VAR;
use crate::run::{
    CompletedRun, InconclusiveReason, PropertyTable, RunError, RunOptions, RunTarget, Verdict, run_target,
};
use crate::scenario::{CoveragePoint, KnownFailure, Scenario, ScriptedOp, SweepTolerance, SystemProfile};
use crate::shrink::{FailedCheck, PANIC_CHECK, ShrinkOracle, TrialResult, join_check_names};
use crate::trace::digest::Digest;
use schism_core::clock::interpose;
use schism_core::disk::data_dir;
use schism_core::disk::linux_namespaces::{NEEDS_PROCESS_ISOLATION, check_can_mount, mount_namespace_command};
use schism_core::executor::{output_attribution, panic_capture};
use schism_core::host::program_inputs::ProgramInputs;
use schism_core::plan::measurement::{self, Measurement};
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::html::render_html_report;
use schism_core::report::recording_file;
use schism_core::sim::{SimulationError, StepCounter};
use schism_core::sweep::worker_process::WorkerProcess;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The environment variable that gives a child process the path of its [`ChildRequest`]. Parent and child communicate
/// through files, because libtest and the service use the standard streams.
const CHILD_VAR: &str = "SCHISM_CHILD";
/// The file extension of the reply to a request.
const REPLY_EXTENSION: &str = "reply";
/// The interval at which the watchdog polls a run.
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(100);
/// The number of consecutive watchdog polls without simulator progress after which a run is considered hung. A
/// simulator step normally takes less than a millisecond.
const MAX_STALLED_POLLS: u32 = 600;
/// The check name under which a hang is reported.
pub(super) const HANG_CHECK: &str = "hang";

/// Whether a node of this process has started an unmodified program.
pub(super) static RUNS_PROGRAMS: AtomicBool = AtomicBool::new(false);

/// The result of one run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct RunResult {
    /// The failed checks, panic or hang, most specific first.
    pub failed: Vec<FailedCheck>,
    /// The time at which the failure became certain, in simulated nanoseconds.
    pub at_ns: Option<u64>,
    /// The reasons why the run is inconclusive, if nothing failed.
    pub reasons: Vec<InconclusiveReason>,
    /// The status of each property, if the run completed.
    pub properties: PropertyTable,
    /// The hit count of each coverage point.
    pub coverage: BTreeMap<CoveragePoint, u64>,
    /// The hit counts of the service's own assertions and fault points.
    pub sites: SiteCoverage,
    /// Table rows that describe the operations involved in the first failure, along with other operations on the same
    /// key.
    pub table: Vec<String>,
    /// One line for each operation involved in the first failure that was retried.
    pub attempts: Vec<String>,
    /// The encoded trace, if requested.
    pub trace: Option<Vec<u8>>,
    /// The simulated duration, in milliseconds.
    pub simulated_ms: u64,
    /// The digest, or `None` if the run did not complete.
    pub digest: Option<Digest>,
    /// The number of threads that the nodes are known to have started.
    pub threads: u32,
    /// The inputs of the programs that ran as nodes.
    pub inputs: ProgramInputs,
    /// The run in explicit form as TOML, if it completed, and failed or the trace was requested.
    pub explicit: Option<String>,
    /// The requests outside the script, if the run failed.
    pub probes: Vec<ScriptedOp>,
    /// The path of the HTML report, if requested.
    pub html_report: Option<PathBuf>,
    /// What the run shows of the service's timing, if requested.
    pub measurement: Option<Measurement>,
    /// The known limitations that are declared for the system, if it is a named one.
    pub tolerate: Option<SweepTolerance>,
    /// The failures that the system is known to have.
    pub known_failures: Vec<KnownFailure>,
}

impl RunResult {
    fn from_run(
        run: CompletedRun,
        attempts: &OperationLogs,
        duplicate: Option<u32>,
        capture: CaptureOptions,
    ) -> RunResult {
        let first_certificate = run.outcome.violations.first().map(|violation| &violation.certificate);
        let implicated = first_certificate.map_or(&[][..], |certificate| &certificate.operations);
        let until_ns = first_certificate.and_then(|certificate| certificate.at_ns).unwrap_or(u64::MAX);
        let partial = RunResult {
            reasons: run.outcome.inconclusive_reasons(),
            properties: run.outcome.properties.clone(),
            coverage: run.outcome.coverage.clone(),
            sites: SiteCoverage::take(&run.outcome),
            table: attempt_report::format_table(&run.history, attempts, implicated, until_ns),
            attempts: attempt_report::format_retries(&run.history, attempts, implicated, duplicate),
            trace: capture.trace.then(|| recording_file::encode_trace(&run.trace, "")),
            digest: Some(run.outcome.digest),
            threads: interpose::spawned_thread_count(),
            inputs: run.inputs.clone(),
            measurement: capture.measures.then(|| Measurement::from(&run)),
            ..RunResult::default()
        };
        // The trial has the recording of a run that fails.
        let requested = (capture.trace && run.outcome.violations.is_empty()).then(|| run.to_recording());
        let TrialResult { failed, at_ns, simulated_ms, explicit, probes, .. } = TrialResult::from(run);
        let explicit = explicit.or(requested).map(|explicit| explicit.to_toml());
        RunResult { failed, at_ns, simulated_ms, explicit, probes, ..partial }
    }

    pub(super) fn verdict(&self) -> Verdict {
        match (self.failed.is_empty(), self.reasons.is_empty()) {
            (false, _) => Verdict::Violation,
            (true, true) => Verdict::Pass,
            (true, false) => Verdict::Inconclusive,
        }
    }

    /// Returns the result of a run that did not complete.
    fn aborted(check: &str, message: String) -> RunResult {
        RunResult { failed: vec![FailedCheck::new(check, message)], ..RunResult::default() }
    }
}

/// Returns the ID of a retried write that explains the run's first linearizability violation if it was applied twice.
fn explain_by_duplicate(
    run: &CompletedRun,
    attempts: &OperationLogs,
    target: &RunTarget,
    budget: SearchBudget,
) -> Option<u32> {
    let violation = run.outcome.violations.iter().find(|violation| violation.check == CheckName::Linearizability)?;
    let (history, retried) = attempt_report::retried_writes(&run.history, attempts, &violation.certificate.operations);
    find_duplicate_write(&history, &retried, target, budget)
}

/// The artifacts to capture from a run.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct CaptureOptions {
    /// Whether to return the trace and the recording.
    pub trace: bool,
    /// Whether to print the output of the nodes. Requires process isolation.
    pub echo: bool,
    /// Whether to skip the search for the cause of a violation, because no report will show it.
    pub skips_diagnosis: bool,
    /// Whether the run measures the service.
    pub measures: bool,
}

/// The input of a run: a seed for the test's scenario, or a scenario in explicit form.
#[derive(Clone, Copy)]
pub(super) enum RunInput<'a> {
    Seed(u64),
    Explicit(&'a Scenario),
}

/// A request for a child process to execute a run.
#[derive(Serialize, Deserialize)]
struct ChildRequest {
    seed: u64,
    /// A scenario in explicit form to run instead of the test's, as TOML.
    explicit: Option<String>,
    profile: Option<SystemProfile>,
    capture: CaptureOptions,
    /// The parent of the nodes' data directories, if the process may mount file systems.
    data_dirs: Option<PathBuf>,
}

/// A function that creates the system under test for a scenario and a seed.
pub(super) type InstanceFactory = dyn Fn(&Scenario, u64) -> Result<TestInstance, RunError> + Send + Sync;

/// Executes the individual runs of a test.
pub(super) struct IsolatedRunner {
    pub settings: TestSettings,
    pub scenario: Scenario,
    /// The profile of the service, if the scenario is adaptive and the seeds have started.
    pub profile: Mutex<Option<SystemProfile>>,
    pub factory: Box<InstanceFactory>,
    /// The directory for output files.
    pub output_dir: PathBuf,
    /// Whether a node has requested a data directory. If so, runs execute in a namespace that allows mounting.
    pub needs_mounts: AtomicBool,
}

impl IsolatedRunner {
    /// Measures the service if the scenario is adaptive.
    pub(super) fn measure(self: &Arc<Self>) -> Result<(), String> {
        if !measurement::needs_profile(&self.scenario) {
            return Ok(());
        }
        let instance = (self.factory)(&self.scenario, 0).map_err(|error| error.to_string())?;
        let run = |probe: &Scenario, seed| {
            let capture = CaptureOptions { skips_diagnosis: true, measures: true, ..CaptureOptions::default() };
            let probe = probe.to_explicit(&self.settings.qualified_name(), seed);
            let RunResult { measurement, failed, .. } = self.run(RunInput::Explicit(&probe), capture)?;
            let violation = failed.into_iter().next().map(|failed| failed.explanation);
            Ok::<_, String>(measurement.unwrap_or(Measurement { violation, ..Measurement::default() }))
        };
        let adapted = measurement::with_profile(&self.scenario, &*instance.target.cluster, None, &run, String::from)?;
        *lock(&self.profile) = adapted.profile().cloned();
        Ok(())
    }

    /// Returns the test's scenario with the profile of the service.
    pub(super) fn adapted_scenario(&self) -> Scenario {
        self.scenario.clone().with_profile(lock(&self.profile).clone())
    }

    /// Executes one run.
    ///
    /// # Errors
    /// Returns an error if the run could not be executed. This indicates a problem with the test, not with the service.
    pub(super) fn run(self: &Arc<Self>, input: RunInput<'_>, capture: CaptureOptions) -> Result<RunResult, String> {
        let (seed, explicit) = match input {
            RunInput::Seed(seed) => (seed, None),
            RunInput::Explicit(scenario) => {
                (scenario.explicit.as_ref().ok_or("the file does not contain a recorded run")?.seed, Some(scenario))
            }
        };
        if self.settings.isolation == Isolation::Thread {
            return self.run_on_thread(seed, explicit.cloned(), capture, None);
        }
        let data_dirs = self.needs_mounts.load(Ordering::Relaxed).then(|| self.output_dir.join("folders"));
        let (explicit, profile) = (explicit.map(Scenario::to_toml), lock(&self.profile).clone());
        let request = ChildRequest { seed, explicit, profile, capture, data_dirs };
        match self.run_in_child(&request) {
            Err(error) if error.contains(NEEDS_PROCESS_ISOLATION) && request.data_dirs.is_none() => {
                check_can_mount()?;
                self.needs_mounts.store(true, Ordering::Relaxed);
                self.run(input, capture)
            }
            result => result,
        }
    }

    /// If this is a child process, executes the requested run and returns `true`.
    pub(crate) fn run_as_child(self: &Arc<Self>) -> bool {
        let Some(path) = std::env::var_os(CHILD_VAR).map(PathBuf::from) else { return false };
        let request = std::fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let ChildRequest { seed, explicit, profile, capture, data_dirs } =
            request.expect("the parent should have written a valid request");
        *lock(&self.profile) = profile;
        if capture.echo {
            output_attribution::enable_output_tags();
        }
        interpose::reject_lookups(|name| name.strip_prefix('n').is_some_and(|number| number.parse::<u16>().is_ok()));
        let explicit =
            explicit.map(|text| Scenario::parse("the recorded run", &text).map_err(|error| error.to_plain_text()));
        let result = explicit.transpose().and_then(|explicit| self.run_on_thread(seed, explicit, capture, data_dirs));
        let result = interpose::rejected_lookup().map_or(result, |name| {
            Err(format!(
                "the service asked the operating system to resolve `{name}`, which exists only in the simulation; \
                 import sockets and `lookup_host` from `schism::net` instead of `tokio::net` or `std::net`"
            ))
        });
        output_attribution::disable_output_tags();
        let json = serde_json::to_vec(&result).expect("a run result should serialize to JSON");
        std::fs::write(path.with_extension(REPLY_EXTENSION), json).expect("the request directory should be writable");
        true
    }

    fn run_on_thread(
        self: &Arc<Self>,
        seed: u64,
        explicit: Option<Scenario>,
        capture: CaptureOptions,
        data_dirs: Option<PathBuf>,
    ) -> Result<RunResult, String> {
        // Do not write an HTML report for the runs that the shrinker tries. An explicit scenario is such a run unless
        // the user asked to replay a file.
        let writes_html = std::env::var(HTML_VAR).is_ok_and(|value| value != "0")
            && (explicit.is_none() || std::env::var_os(REPLAY_VAR).is_some());
        let (runner, (sender, receiver)) = (Arc::clone(self), std::sync::mpsc::channel());
        let watched_progress = Arc::<StepCounter>::default();
        let progress = watched_progress.clone();
        let job = move || {
            let _logs = capture.echo.then(node_logs::install_subscriber);
            let _interpose_guard = interpose::start_interposition(seed);
            data_dir::init_run(data_dirs);
            progress.install();
            let run = || {
                let scenario = &explicit.unwrap_or_else(|| runner.adapted_scenario());
                let TestInstance { target, driver, tolerate } = (runner.factory)(scenario, seed)?;
                let mut options = RunOptions::default();
                options.budget = runner.settings.budget;
                let run = match driver {
                    Some(driver) => driver(scenario, &target, seed, &options),
                    None => run_target(scenario, &target, seed, &options),
                };
                run.map(|run| (run, target, tolerate))
            };
            // Capture panics silently. They are reported as results, and shrinking can cause hundreds.
            let run_result = match panic_capture::catch_panic(run) {
                Ok(Ok((run, target, tolerate))) => {
                    let attempts = attempt_report::describe_operations(&run, &target);
                    let duplicate = (!capture.skips_diagnosis)
                        .then(|| explain_by_duplicate(&run, &attempts, &target, runner.settings.budget));
                    let html = (writes_html && run.outcome.verdict == Verdict::Violation)
                        .then(|| runner.write_html_report(&run));
                    Ok(RunResult {
                        html_report: html.flatten(),
                        tolerate,
                        known_failures: target.cluster.known_failures(),
                        ..RunResult::from_run(run, &attempts, duplicate.flatten(), capture)
                    })
                }
                // A node process that exits or fails is a failure of the service. Any other error is a problem with the
                // test.
                Ok(Err(RunError::Simulation(error @ SimulationError::Host(_)))) => {
                    Ok(RunResult::aborted(PANIC_CHECK, error.to_string()))
                }
                Ok(Err(RunError::Simulation(SimulationError::Aborted(reason)))) => Err(no_verdict(seed, &reason)),
                Ok(Err(error)) => Err(error.to_string()),
                Err(panic) => Ok(RunResult::aborted(PANIC_CHECK, format!("a node panicked at {panic}"))),
            };
            // The receiver is gone if the watchdog has abandoned the run.
            let _ = sender.send(run_result);
        };
        std::thread::Builder::new().name("schism run".into()).spawn(job).map_err(|error| error.to_string())?;
        wait_with_watchdog(&receiver, &watched_progress, WATCHDOG_INTERVAL).unwrap_or_else(|| hang_result(seed))
    }

    /// Writes the HTML report for a run. Returns its path, or `None` if writing failed.
    fn write_html_report(&self, run: &CompletedRun) -> Option<PathBuf> {
        let path = self.output_dir.join(format!("{}-{}.html", self.settings.location.function, run.outcome.seed));
        let command = repro_command::repro_command(&self.settings, SEED_ENV_VAR, &run.outcome.seed.to_string());
        let html = render_html_report(std::slice::from_ref(run), None, &command);
        write_atomic(&path, html).is_ok().then_some(path)
    }

    /// Executes a run in a new process, which has its own hang watchdog.
    fn run_in_child(&self, request: &ChildRequest) -> Result<RunResult, String> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        // Use a fixed-length name. The path is passed in the environment, and the size of the environment affects the
        // child's initial memory addresses.
        let name = format!("{:010}-{:010}.json", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let path = self.output_dir.join("children").join(name);
        let json = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        let written =
            std::fs::create_dir_all(self.output_dir.join("children")).and_then(|()| std::fs::write(&path, json));
        written.map_err(|error| format!("{}: {error}", path.display()))?;
        let result = self.spawn_and_wait(request, &path);
        for path in [path.with_extension(REPLY_EXTENSION), path] {
            // The reply is missing if the child crashed.
            let _ = std::fs::remove_file(path);
        }
        result
    }

    fn spawn_and_wait(&self, request: &ChildRequest, path: &Path) -> Result<RunResult, String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut command =
            if request.data_dirs.is_some() { mount_namespace_command(&program) } else { Command::new(program) };
        command.arg(self.settings.libtest_name()).args(["--exact", "--nocapture", "--include-ignored"]);
        let (echoes, stderr) = (request.capture.echo, Arc::new(Mutex::new(String::new())));
        command.env(CHILD_VAR, path).stdin(Stdio::null()).stdout(if echoes { Stdio::piped() } else { Stdio::null() });
        interpose::disable_aslr_for_children();
        let captured = echoes.then(|| stderr.clone());
        let on_stderr = move |line: &str| captured.iter().for_each(|text| lock(text).push_str(line));
        let mut worker =
            WorkerProcess::spawn_with_streams(&mut command, on_stderr).map_err(|error| error.to_string())?;
        let reply = path.with_extension(REPLY_EXTENSION);
        let stdout = worker.wait(|| reply.exists());
        let (status, tail) = worker.kill();
        node_logs::print_tagged(&stdout, &lock(&stderr));
        match std::fs::read(reply) {
            Ok(json) => {
                serde_json::from_slice(&json).map_err(|error| format!("invalid reply from child process: {error}"))?
            }
            Err(_) => Ok(RunResult::aborted(PANIC_CHECK, describe_early_exit(&status, &tail))),
        }
    }
}

/// Explains that the simulator could not complete a run.
fn no_verdict(seed: u64, reason: &str) -> String {
    format!("the simulator stopped seed {seed} without a verdict on the service: {reason}")
}

/// Returns the result of a run that the watchdog has abandoned.
fn hang_result(seed: u64) -> Result<RunResult, String> {
    let message = format!(
        "a node or the test function blocked the simulation for {} s; look for a loop without an await, \
         or a lock that is never released",
        (WATCHDOG_INTERVAL * MAX_STALLED_POLLS).as_secs()
    );
    // A correct program may spin until another of its threads acts, which the simulator cannot run.
    match RUNS_PROGRAMS.load(Ordering::Relaxed) {
        true => Err(no_verdict(seed, &message)),
        false => Ok(RunResult::aborted(HANG_CHECK, message)),
    }
}

/// Explains why a child process ended without a result, given its exit status and the end of its stderr.
fn describe_early_exit(status: &str, stderr: &str) -> String {
    let (cause, remedy) = match status.starts_with("exit") {
        true => ("called `std::process::exit`", "; to stop one node, call `host.exit`"),
        false => ("aborted or crashed", ""),
    };
    let output = if stderr.is_empty() { String::new() } else { format!("; its last output: {stderr}") };
    format!("the service {cause} ({status}), which ends the process that all nodes share{remedy}{output}")
}

/// Waits for a run to complete. Returns `None` if its nodes hang.
///
/// The watchdog does not measure elapsed time. Instead, it counts consecutive polls during which the simulator made no
/// progress. This avoids mistaking a slow machine, a suspended machine or a long check for a hang.
fn wait_with_watchdog<T>(receiver: &Receiver<T>, progress: &StepCounter, interval: Duration) -> Option<T> {
    let (mut last, mut stalled_polls) = (None, 0);
    while stalled_polls < MAX_STALLED_POLLS {
        match receiver.recv_timeout(interval) {
            Ok(result) => return Some(result),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {}
        }
        let step = progress.current_step();
        stalled_polls = if step.is_some() && step == last { stalled_polls + 1 } else { 0 };
        last = step;
    }
    None
}

/// The shrink oracle, which runs candidates with the test's runner.
pub(super) struct HarnessOracle<'a> {
    pub runner: Arc<IsolatedRunner>,
    pub progress: &'a ProgressLine,
    /// Whether the nodes are unmodified programs.
    pub is_slow: bool,
    /// The file that holds the best scenario so far.
    pub partial_file: &'a Path,
}

impl ShrinkOracle for HarnessOracle<'_> {
    fn is_slow(&self) -> bool {
        self.is_slow
    }

    fn save_progress(&self, best: &Scenario) {
        // Without the file, an interrupted search only starts over.
        let _ = write_atomic(self.partial_file, best.to_toml());
    }

    fn run(&self, candidate: &Scenario) -> TrialResult {
        self.progress.record_shrink_run(&self.runner.settings.libtest_name());
        let result = self
            .runner
            .run(RunInput::Explicit(candidate), CaptureOptions { skips_diagnosis: true, ..CaptureOptions::default() })
            .unwrap_or_else(|error| RunResult::aborted("error", error));
        let verdict = match result.verdict() {
            Verdict::Violation => join_check_names(&result.failed),
            Verdict::Pass => "passes".into(),
            Verdict::Inconclusive => "inconclusive".into(),
        };
        TrialResult {
            failed: result.failed,
            verdict,
            at_ns: result.at_ns,
            probes: result.probes,
            // An aborted run has no simulated duration.
            simulated_ms: if result.simulated_ms > 0 { result.simulated_ms } else { candidate.timing.duration_ms },
            explicit: result.explicit.and_then(|text| Scenario::parse("explicit", &text).ok()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchdog_fires_only_when_a_step_is_stuck() {
        let (interval, step_counter) = (Duration::from_micros(10), StepCounter::default());
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            // A slow check is not a hang, because no host is running.
            scope.spawn(|| {
                std::thread::sleep(Duration::from_millis(500));
                sender.send(7).unwrap();
            });
            assert_eq!(wait_with_watchdog(&receiver, &step_counter, interval), Some(7));
            // A node that makes progress is not hung, however slow it is.
            scope.spawn(|| {
                for _ in 0..50 {
                    step_counter.start_step();
                    std::thread::sleep(Duration::from_millis(5));
                }
                sender.send(8).unwrap();
            });
            assert_eq!(wait_with_watchdog(&receiver, &step_counter, Duration::from_millis(1)), Some(8));
        });
        assert_eq!(
            wait_with_watchdog(&receiver, &step_counter, interval),
            None,
            "a stuck step should be reported as a hang"
        );
    }
}
