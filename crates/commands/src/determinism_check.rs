//! `--check-determinism`: repeats a run under conditions that should not affect its result.

use super::exit_status::CliError;
use super::recording_files::build_id;
use super::terminal::Terminal;
use super::worker_process::{self, WorkerRequest, WorkerResponse, WorkerSetup};
use schism_core::report::atomic_file::add_path_to_error;
use schism_core::report::json_lines;
use schism_core::report::recording_file;
use schism_core::run::{CompletedRun, RunOptions};
use schism_core::run::{RunError, System, execute};
use schism_core::runner::Capture;
use schism_core::runner::determinism::{self, PROGRAM_NONDETERMINISM, RECORDING_DIVERGENCE};
use schism_core::scenario::{Recording, RunSpec};
use schism_core::trace::Trace;
use schism_core::trace::digest::Digest;
use schism_viewer::event_format;
use schism_viewer::terminal_style::{Highlight, LINE_WIDTH, wrap_text};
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
#[derive(Clone, Copy)]
enum EnvFactor {
    Home,
    Path,
    TimeZone,
    Locale,
    WorkingDir,
    CpuCount,
    Logging,
}

const ENV_FACTORS: [(EnvFactor, &str); 7] = [
    (EnvFactor::Home, "the home directory"),
    (EnvFactor::Path, "PATH"),
    (EnvFactor::TimeZone, "the time zone (and thus the local time and date)"),
    (EnvFactor::Locale, "the locale"),
    (EnvFactor::WorkingDir, "the working directory"),
    (EnvFactor::CpuCount, "the number of CPUs"),
    (EnvFactor::Logging, "logging"),
];

/// Calls `start` with `command` modified to change the given factors. `dir` is an empty directory.
fn with_changed_env<T: Send>(
    varied: &[(EnvFactor, &str)],
    mut command: Command,
    dir: &Path,
    start: impl FnOnce(Command) -> T + Send,
) -> T {
    let mut is_pinned = false;
    for (varied, _) in varied {
        match varied {
            EnvFactor::Home => _ = command.env("HOME", dir).env("USERPROFILE", dir),
            EnvFactor::Path => _ = command.env("PATH", dir),
            // A POSIX TZ string needs no time zone database. No real zone has this offset.
            EnvFactor::TimeZone => _ = command.env("TZ", "SCH-11:47"),
            EnvFactor::Locale => {
                _ = command.envs([("LANG", "tr_TR.UTF-8"), ("LC_ALL", "tr_TR.UTF-8"), ("LANGUAGE", "tr")])
            }
            EnvFactor::WorkingDir => _ = command.current_dir(dir),
            EnvFactor::CpuCount => is_pinned = true,
            EnvFactor::Logging => _ = command.env("SCHISM_LOG", "debug"),
        }
    }
    if is_pinned {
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
        let rerun = |seed| execute(&self.spec.with_seed(seed), self.system, self.options);
        let mut same_process = true;
        for (condition, run) in determinism::repeat_in_process(self.spec.seed, rerun)? {
            same_process &= report_repetition(first, condition, run.outcome.digest, &run.trace, terminal);
        }
        let (digest, trace) = self.run_in_fresh_process(&[], self.spec)?;
        let fresh = report_repetition(first, "in a fresh process", digest, &trace, terminal);
        let mut factors = ENV_FACTORS.to_vec();
        let mut description = CHANGED_ENV_DESCRIPTION;
        if self.system.program().is_some() {
            description = "in a fresh process with a different time zone and locale, on one CPU, with logging";
            // Keep these factors unchanged. They determine which executable is started for the external program.
            factors.retain(|(varied, _)| !matches!(varied, EnvFactor::Home | EnvFactor::Path | EnvFactor::WorkingDir));
        }
        let (digest, trace) = self.run_in_fresh_process(&factors, self.spec)?;
        let changed_env = report_repetition(first, description, digest, &trace, terminal);
        let mut culprits = Vec::new();
        for varied in factors.into_iter().filter(|_| fresh && !changed_env) {
            let (digest, _) = self.run_in_fresh_process(&[varied], self.spec)?;
            culprits.extend((digest != first.outcome.digest).then_some(varied.1));
        }
        let conclusion = match diagnose(same_process, fresh, changed_env, &culprits) {
            Some(_) if first.inputs.has_processes() => PROGRAM_NONDETERMINISM.to_owned(),
            Some(conclusion) => conclusion,
            None => {
                let recording = Recording::parse("the recording", &first.to_recording().to_toml())?;
                let (digest, trace) = self.run_in_fresh_process(&[], &recording.spec)?;
                if report_repetition(first, "from its recording", digest, &trace, terminal) {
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

    /// Executes `spec` in a new process with the given factors changed.
    fn run_in_fresh_process(&self, varied: &[(EnvFactor, &str)], spec: &RunSpec) -> Result<(Digest, Trace), CliError> {
        let failed = |cause: &dyn Display| CliError::Harness(format!("the run in a fresh process failed: {cause}"));
        let dir = tempfile::tempdir().map_err(|error| add_path_to_error(&std::env::temp_dir(), &error))?;
        let setup = WorkerSetup::new(self.system, self.options, None);
        let reply = with_changed_env(varied, worker_process::command(), dir.path(), |command| {
            let mut worker = setup.spawn(command, |_| ())?;
            worker.send(&WorkerRequest::new(
                spec.into(),
                Capture {
                    trace: true,
                    ..Capture::default()
                },
            ));
            worker.receive::<Result<WorkerResponse, RunError>>(Duration::MAX)
        });
        let reply = reply
            .map_err(|error| failed(&error))?
            .map_err(|cause| failed(&cause))?
            .summary;
        let recorded = reply.trace.and_then(|bytes| recording_file::decode_trace(&bytes[..]));
        Ok((
            reply.outcome.digest,
            recorded.ok_or_else(|| failed(&"the trace is too long"))?.trace,
        ))
    }
}

/// Returns the likely cause of nondeterminism, or `None` if there is none. Each flag is `true` if the corresponding
/// repetition (same process, fresh process, changed environment) matched the first run.
fn diagnose(same_process: bool, fresh: bool, changed_env: bool, culprits: &[&str]) -> Option<String> {
    let text = match (same_process, fresh, changed_env) {
        (true, true, true) => return None,
        (false, true, true) => {
            "state persists between runs in one process: look for a static, a thread-local, a process-wide \
             counter, or tasks spawned without `Host::spawn`"
                .into()
        }
        (_, true, false) if culprits.is_empty() => {
            "the run depends on its environment, but changing any one factor alone does not affect the result".into()
        }
        (_, true, false) => format!("the run depends on its environment: {}", culprits.join(", ")),
        (true, false, _) => {
            "runs are identical within a process but differ between processes: look for a per-process value, \
             such as an address, a process ID, or a hash map's random seed"
                .into()
        }
        (false, false, _) => {
            "every run differs: look for the wall clock, unseeded randomness, hash map order, or threads".into()
        }
    };
    Some(text)
}

/// Calls `work` on a thread that is pinned to one CPU. Processes that `work` starts inherit the pinning.
#[cfg(target_os = "linux")]
fn on_one_cpu<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
    let pin = || {
        let allowed = sched_getaffinity(None)?;
        let mut single_cpu = CpuSet::new();
        (0..CpuSet::MAX_CPU)
            .find(|cpu| allowed.is_set(*cpu))
            .iter()
            .for_each(|cpu| single_cpu.set(*cpu));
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
        assert_eq!(diagnose(true, true, true, &[]), None);
        let diagnosis = |same_process, fresh, changed_env, culprits: &[&str]| {
            diagnose(same_process, fresh, changed_env, culprits).unwrap()
        };
        assert!(diagnosis(false, true, true, &[]).contains("persists between runs in one process"));
        assert!(diagnosis(true, true, false, &["PATH"]).ends_with("its environment: PATH"));
        assert!(diagnosis(true, false, false, &[]).contains("differ between processes"));
        assert!(diagnosis(false, false, false, &[]).contains("every run differs"));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn all_environment_factors_are_changed() {
        let dir = tempfile::tempdir().unwrap();
        let observe = |varied: &[(EnvFactor, &str)]| {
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
        let (original, changed) = (observe(&[]), observe(&ENV_FACTORS));
        for (original, changed) in original.iter().zip(&changed).take(3) {
            assert_ne!(original, changed);
        }
        assert_eq!(changed[3], "1");
        assert_eq!(changed[1], format!("{0}|{0}|tr_TR.UTF-8|debug", dir.path().display()));
    }
}
