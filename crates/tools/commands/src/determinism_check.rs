//! `--check-determinism`: repeats a run under conditions that should not affect its result.

use super::exit_status::CliError;
use super::recording_files::build_id;
use super::terminal::Terminal;
use super::worker_process::{self, WorkerRequest, WorkerResponse, WorkerSetup};
use schism_report::atomic_file::add_path_to_error;
use schism_report::terminal_style::{Highlight, LINE_WIDTH, wrap_text};
use schism_report::{event_format, json_lines, recording_file};
use schism_run::{CompletedRun, RunError, RunOptions, System, execute};
use schism_scenario::{Recording, RunSpec};
use schism_search::runner::Capture;
use schism_search::runner::determinism::{self, PROGRAM_NONDETERMINISM, RECORDING_DIVERGENCE};
use schism_trace::Trace;
use schism_trace::digest::Digest;
use serde::Serialize;
use std::fmt::Display;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// The parameters needed to repeat a run.
pub(crate) struct DeterminismCheck<'a> {
    /// The run.
    pub spec: &'a RunSpec,
    /// The system under test.
    pub system: System,
    /// The run options.
    pub options: &'a RunOptions,
}

#[derive(Serialize)]
struct RepetitionReport<'a> {
    circumstance: &'a str,
    identical: bool,
    digest: Digest,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_diverging_event: Option<String>,
}

/// The diagnosis of a nondeterministic run.
#[derive(Serialize)]
struct Diagnosis {
    conclusion: String,
}

/// An aspect of the environment that is changed for a run in a fresh process. The system clock cannot be changed per
/// process, so only the time zone is varied.
#[derive(Clone, Copy, PartialEq)]
enum EnvFactor {
    Home,
    Path,
    TimeZone,
    Locale,
    WorkingDir,
    CpuCount,
    Logging,
}

impl EnvFactor {
    const ALL: [EnvFactor; 7] = [
        EnvFactor::Home,
        EnvFactor::Path,
        EnvFactor::TimeZone,
        EnvFactor::Locale,
        EnvFactor::WorkingDir,
        EnvFactor::CpuCount,
        EnvFactor::Logging,
    ];

    fn description(self) -> &'static str {
        match self {
            EnvFactor::Home => "the home directory",
            EnvFactor::Path => "PATH",
            EnvFactor::TimeZone => "the time zone (and thus the local time and date)",
            EnvFactor::Locale => "the locale",
            EnvFactor::WorkingDir => "the working directory",
            EnvFactor::CpuCount => "the number of CPUs",
            EnvFactor::Logging => "logging",
        }
    }
}

/// Calls `start` with `command` modified to change the given factors. `dir` is an empty directory.
fn with_changed_env<T: Send>(
    varied: &[EnvFactor],
    mut command: Command,
    dir: &Path,
    start: impl FnOnce(Command) -> T + Send,
) -> T {
    for factor in varied {
        match factor {
            EnvFactor::Home => command.env("HOME", dir).env("USERPROFILE", dir),
            EnvFactor::Path => command.env("PATH", dir),
            // A POSIX TZ string needs no time zone database. No real zone has this offset.
            EnvFactor::TimeZone => command.env("TZ", "SCH-11:47"),
            EnvFactor::Locale => command.envs([("LANG", "tr_TR.UTF-8"), ("LC_ALL", "tr_TR.UTF-8"), ("LANGUAGE", "tr")]),
            EnvFactor::WorkingDir => command.current_dir(dir),
            EnvFactor::Logging => command.env("SCHISM_LOG", "debug"),
            EnvFactor::CpuCount => continue,
        };
    }

    if varied.contains(&EnvFactor::CpuCount) {
        on_one_cpu(|| start(command))
    } else {
        start(command)
    }
}

/// The description of the repetition in which all factors are changed.
const CHANGED_ENV_DESCRIPTION: &str =
    "in a fresh process with a different home, PATH, time zone, locale and directory, on one CPU, with logging";

impl DeterminismCheck<'_> {
    /// Repeats the run under each condition and prints one line for each. Returns `true` if all repetitions were
    /// identical.
    pub(crate) fn check(&self, first: &CompletedRun, terminal: &mut Terminal) -> Result<bool, CliError> {
        let repetitions = self.repeat(first, terminal)?;

        let conclusion = match repetitions.diagnose() {
            Some(_) if first.inputs.has_processes() => PROGRAM_NONDETERMINISM.to_owned(),
            Some(conclusion) => conclusion,
            None => {
                // All repetitions agree, so it remains to check that the recording reproduces the run.
                let recording = Recording::parse("the recording", &first.to_recording().to_toml())?;
                let (digest, trace) = self.run_in_fresh_process(&[], &recording.spec)?;
                let is_identical = report_repetition(first, "from its recording", digest, &trace, terminal);
                if is_identical {
                    return Ok(true);
                }
                RECORDING_DIVERGENCE.to_owned()
            }
        };

        if terminal.json {
            terminal.line(&json_lines::to_json_line("nondeterminism", Diagnosis { conclusion }));
        } else {
            terminal.line(&wrap_text(&conclusion, LINE_WIDTH, 2));
        }
        Ok(false)
    }

    /// Repeats the run in this process, in a fresh one, and in a changed environment, and prints each result.
    fn repeat(&self, first: &CompletedRun, terminal: &mut Terminal) -> Result<Repetitions, CliError> {
        let rerun = |seed| execute(&self.spec.with_seed(seed), self.system, self.options);
        let mut matches_in_process = true;
        for (condition, run) in determinism::repeat_in_process(self.spec.seed, rerun)? {
            let is_identical = report_repetition(first, condition, run.outcome.digest, &run.trace, terminal);
            matches_in_process &= is_identical;
        }

        let (digest, trace) = self.run_in_fresh_process(&[], self.spec)?;
        let matches_in_fresh_process = report_repetition(first, "in a fresh process", digest, &trace, terminal);

        let mut factors = EnvFactor::ALL.to_vec();
        let mut description = CHANGED_ENV_DESCRIPTION;
        if self.system.program().is_some() {
            description = "in a fresh process with a different time zone and locale, on one CPU, with logging";
            // Keep these factors unchanged. They determine which executable is started for the external program.
            factors.retain(|factor| !matches!(factor, EnvFactor::Home | EnvFactor::Path | EnvFactor::WorkingDir));
        }
        let (digest, trace) = self.run_in_fresh_process(&factors, self.spec)?;
        let matches_in_changed_env = report_repetition(first, description, digest, &trace, terminal);

        let depends_on_env = matches_in_fresh_process && !matches_in_changed_env;
        let culprits = if depends_on_env {
            self.find_culprits(&factors, first.outcome.digest)?
        } else {
            Vec::new()
        };

        Ok(Repetitions {
            matches_in_process,
            matches_in_fresh_process,
            matches_in_changed_env,
            culprits,
        })
    }

    /// Changes one of `factors` at a time, and describes those that lead to another digest than `expected`.
    fn find_culprits(&self, factors: &[EnvFactor], expected: Digest) -> Result<Vec<&'static str>, CliError> {
        let mut culprits = Vec::new();
        for &factor in factors {
            let (digest, _) = self.run_in_fresh_process(&[factor], self.spec)?;
            if digest != expected {
                culprits.push(factor.description());
            }
        }
        Ok(culprits)
    }

    /// Executes `spec` in a new process with the given factors changed.
    fn run_in_fresh_process(&self, varied: &[EnvFactor], spec: &RunSpec) -> Result<(Digest, Trace), CliError> {
        let failed = |cause: &dyn Display| CliError::Harness(format!("the run in a fresh process failed: {cause}"));
        let dir = tempfile::tempdir().map_err(|error| add_path_to_error(&std::env::temp_dir(), &error))?;
        let setup = WorkerSetup::new(self.system, self.options, None);

        let reply = with_changed_env(varied, worker_process::command(), dir.path(), |command| {
            let mut worker = setup.spawn(command, |_| ())?;
            let capture = Capture {
                trace: true,
                ..Capture::default()
            };
            worker.send(&WorkerRequest::new(spec.into(), capture));
            worker.receive::<Result<WorkerResponse, RunError>>(Duration::MAX)
        });
        let run_result = reply.map_err(|worker_error| failed(&worker_error))?;
        let summary = run_result.map_err(|run_error| failed(&run_error))?.summary;

        let recorded = summary.trace.and_then(|bytes| recording_file::decode_trace(&bytes[..]));
        let recorded = recorded.ok_or_else(|| failed(&"the trace is too long"))?;
        Ok((summary.outcome.digest, recorded.trace))
    }
}

/// For each kind of repetition, whether it matched the first run.
#[derive(Default)]
struct Repetitions {
    matches_in_process: bool,
    matches_in_fresh_process: bool,
    matches_in_changed_env: bool,
    /// The descriptions of the factors of the environment that change the run on their own.
    culprits: Vec<&'static str>,
}

impl Repetitions {
    /// Returns the likely cause of nondeterminism, or `None` if there is none.
    fn diagnose(&self) -> Option<String> {
        let cause = if !self.matches_in_fresh_process && self.matches_in_process {
            "runs are identical within a process but differ between processes: look for a per-process value, \
             such as an address, a process ID, or a hash map's random seed"
        } else if !self.matches_in_fresh_process {
            "every run differs: look for the wall clock, unseeded randomness, hash map order, or threads"
        } else if !self.matches_in_changed_env && self.culprits.is_empty() {
            "the run depends on its environment, but changing any one factor alone does not affect the result"
        } else if !self.matches_in_changed_env {
            &format!("the run depends on its environment: {}", self.culprits.join(", "))
        } else if !self.matches_in_process {
            "state persists between runs in one process: look for a static, a thread-local, a process-wide \
             counter, or tasks spawned without `Host::spawn`"
        } else {
            return None;
        };
        Some(cause.to_owned())
    }
}

/// Calls `work` on a thread that is pinned to one CPU. Processes that `work` starts inherit the pinning.
#[cfg(target_os = "linux")]
fn on_one_cpu<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

    let pin = || {
        let allowed = sched_getaffinity(None)?;
        let mut single_cpu = CpuSet::new();
        if let Some(cpu) = (0..CpuSet::MAX_CPU).find(|cpu| allowed.is_set(*cpu)) {
            single_cpu.set(cpu);
        }
        sched_setaffinity(None, &single_cpu)
    };

    // A child process inherits the affinity of the thread that starts it, so use a temporary thread.
    let work = || {
        // If pinning fails, one factor goes untested, but the result is still valid.
        let _ = pin();
        work()
    };
    std::thread::scope(|scope| scope.spawn(work).join().expect("starting a process should not panic"))
}

#[cfg(not(target_os = "linux"))]
fn on_one_cpu<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    work()
}

/// Prints whether a repetition with this `digest` and `trace` is identical to the `first` run, and returns that.
fn report_repetition(
    first: &CompletedRun,
    circumstance: &str,
    digest: Digest,
    trace: &Trace,
    terminal: &mut Terminal,
) -> bool {
    let identical = first.outcome.digest == digest;
    let divergence = (!identical).then(|| event_format::describe_digest_mismatch(&first.trace, trace));

    if terminal.json {
        let line = RepetitionReport {
            circumstance,
            identical,
            digest,
            first_diverging_event: divergence,
        };
        terminal.line(&json_lines::to_json_line("determinism", line));
    } else if let Some(divergence) = divergence {
        let text = format!("NOT deterministic {circumstance} (build {}): {divergence}", build_id());
        terminal.line(&terminal.style.paint(Highlight::Bad, &text));
    } else {
        terminal.line(&format!("same digest {circumstance}"));
    }
    identical
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn diagnosis_names_kind_of_nondeterminism() {
        let mut repetitions = Repetitions::default();
        assert!(repetitions.diagnose().unwrap().contains("every run differs"));

        repetitions.matches_in_process = true;
        assert!(repetitions.diagnose().unwrap().contains("differ between processes"));

        repetitions.matches_in_fresh_process = true;
        repetitions.culprits.push("PATH");
        assert!(repetitions.diagnose().unwrap().ends_with("its environment: PATH"));

        repetitions.matches_in_changed_env = true;
        repetitions.culprits.clear();
        assert_eq!(repetitions.diagnose(), None);

        repetitions.matches_in_process = false;
        let diagnosis = repetitions.diagnose().unwrap();
        assert!(diagnosis.contains("persists between runs in one process"));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn all_environment_factors_are_changed() {
        // The indices of the lines that the shell prints.
        const WORKING_DIR: usize = 0;
        const VARIABLES: usize = 1;
        const TIME_ZONE: usize = 2;
        const CPU_COUNT: usize = 3;

        let dir = tempfile::tempdir().unwrap();
        let observe = |varied: &[EnvFactor]| {
            let mut command = Command::new("/bin/sh");
            command.args([
                "-c",
                "pwd; echo \"$HOME|$PATH|$LC_ALL|$SCHISM_LOG\"; /bin/date +%z; /usr/bin/nproc",
            ]);
            let output = with_changed_env(varied, command, dir.path(), |mut command| command.output());
            String::from_utf8(output.unwrap().stdout)
                .unwrap()
                .lines()
                .map(String::from)
                .collect::<Vec<_>>()
        };

        let original = observe(&[]);
        let changed = observe(&EnvFactor::ALL);

        // The number of CPUs does not change on a machine that has only one.
        for line in [WORKING_DIR, VARIABLES, TIME_ZONE] {
            assert_ne!(original[line], changed[line]);
        }
        assert_eq!(changed[CPU_COUNT], "1");
        assert_eq!(
            changed[VARIABLES],
            format!("{0}|{0}|tr_TR.UTF-8|debug", dir.path().display())
        );
    }
}
