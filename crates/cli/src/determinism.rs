//! `--check-determinism`: the same run again, under circumstances that must not matter.

use super::exit::Failure;
use super::recordings::build;
use super::terminal::Terminal;
use super::worker::{self, Reply, Request, Setup};
use schism::report::file::unwritten;
use schism::report::json;
use schism::report::recording;
use schism::run::System;
use schism::run::{Options, Outcome, Run, repeat, run};
use schism::scenario::Scenario;
use schism::trace::Trace;
use schism::trace::digest::Digest;
use schism_viewer::event;
use schism_viewer::style::{Tone, WIDTH, wrap};
use serde::Serialize;
use std::fmt::Display;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A run that is to be repeated.
pub(crate) struct Again<'a> {
    /// The scenario.
    pub scenario: &'a Scenario,
    /// The system.
    pub system: System,
    /// The seed.
    pub seed: u64,
    /// The options.
    pub options: &'a Options,
}

#[derive(Serialize)]
struct Line<'a> {
    circumstance: &'a str,
    identical: bool,
    digest: Digest,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_diverging_event: Option<String>,
}

/// What is concluded from the circumstances in which a run differs.
#[derive(Serialize)]
struct Conclusion {
    conclusion: String,
}

/// One circumstance that differs for a run in a fresh process. The local hour can be changed for a single process; the
/// hour in UTC cannot.
#[derive(Clone, Copy)]
enum Varied {
    Home,
    Path,
    TimeZone,
    Language,
    Folder,
    Processors,
    Logs,
}

const VARIED: [(Varied, &str); 7] = [
    (Varied::Home, "the home folder"),
    (Varied::Path, "PATH"),
    (Varied::TimeZone, "the time zone (with it the hour and the date here)"),
    (Varied::Language, "the language"),
    (Varied::Folder, "the folder"),
    (Varied::Processors, "the number of processors"),
    (Varied::Logs, "logs"),
];

/// Calls `start` with `command` changed in these circumstances; `folder` is an empty directory.
fn vary<T: Send>(
    varied: &[(Varied, &str)],
    mut command: Command,
    folder: &Path,
    start: impl FnOnce(Command) -> T + Send,
) -> T {
    let mut is_pinned = false;
    for (varied, _) in varied {
        match varied {
            Varied::Home => _ = command.env("HOME", folder).env("USERPROFILE", folder),
            Varied::Path => _ = command.env("PATH", folder),
            // In this form no table of zones is needed. No real zone has this offset.
            Varied::TimeZone => _ = command.env("TZ", "SCH-11:47"),
            Varied::Language => {
                _ = command.envs([("LANG", "tr_TR.UTF-8"), ("LC_ALL", "tr_TR.UTF-8"), ("LANGUAGE", "tr")])
            }
            Varied::Folder => _ = command.current_dir(folder),
            Varied::Processors => is_pinned = true,
            Varied::Logs => _ = command.env("SCHISM_LOG", "debug"),
        }
    }
    if is_pinned { on_one_processor(|| start(command)) } else { start(command) }
}

/// The fresh process in which all of these differ.
const ELSEWHERE: &str =
    "in a fresh process with another home, PATH, time zone, language and folder, on one processor, with logs";

impl Again<'_> {
    /// Repeats the run in every circumstance, prints a line for each, and says whether all were identical.
    pub(crate) fn check(&self, first: &Run, terminal: &mut Terminal) -> Result<bool, Failure> {
        let again = |seed| run(self.scenario, self.system, seed, self.options);
        let mut here = true;
        for (circumstance, run) in repeat::in_process(self.seed, again)? {
            here &= report(first, circumstance, run.outcome.digest, &run.trace, terminal)?;
        }
        let (digest, trace) = self.in_a_fresh_process(&[])?;
        let fresh = report(first, "in a fresh process", digest, &trace, terminal)?;
        let mut all = VARIED.to_vec();
        if self.system.program().is_some() {
            // These decide which file a command line means.
            all.retain(|(varied, _)| !matches!(varied, Varied::Home | Varied::Path | Varied::Folder));
        }
        let (digest, trace) = self.in_a_fresh_process(&all)?;
        let elsewhere = report(first, ELSEWHERE, digest, &trace, terminal)?;
        let mut culprits = Vec::new();
        for varied in all.into_iter().filter(|_| fresh && !elsewhere) {
            let (digest, _) = self.in_a_fresh_process(&[varied])?;
            culprits.extend((digest != first.outcome.digest).then_some(varied.1));
        }
        if let Some(conclusion) = conclude(here, fresh, elsewhere, &culprits) {
            if terminal.json {
                terminal.line(&json::line("nondeterminism", Conclusion { conclusion }))?;
            } else {
                terminal.line(&wrap(&conclusion, WIDTH, 2))?;
            }
        }
        Ok(here && fresh && elsewhere)
    }

    /// In a new process, with these things different from what they are here.
    fn in_a_fresh_process(&self, varied: &[(Varied, &str)]) -> Result<(Digest, Trace), Failure> {
        let failed = |why: &dyn Display| Failure::Harness(format!("the run in a fresh process failed: {why}"));
        let folder = tempfile::tempdir().map_err(|error| unwritten(&std::env::temp_dir(), &error))?;
        let setup = Setup::new(self.scenario, self.system, self.options, None);
        let reply = vary(varied, worker::command(), folder.path(), |command| {
            let mut worker = setup.spawn(command, |_| ())?;
            worker.send(&Request { seed: self.seed, record: false, trace: true });
            worker.receive::<Result<Reply, String>>(Duration::MAX)
        });
        let reply = reply.map_err(|error| failed(&error))?.map_err(|why| failed(&why))?;
        let outcome: Outcome = serde_json::from_str(&reply.outcome).map_err(|error| failed(&error))?;
        let recorded = reply.trace.and_then(|bytes| recording::decode(&bytes[..]));
        Ok((outcome.digest, recorded.ok_or_else(|| failed(&"its trace is too long"))?.trace))
    }
}

/// The kind of leak, concluded from where the run was the same: repeated in this process, in a fresh one, in a fresh
/// one with everything around it different.
fn conclude(here: bool, fresh: bool, elsewhere: bool, culprits: &[&str]) -> Option<String> {
    let text = match (here, fresh, elsewhere) {
        (true, true, true) => return None,
        (false, true, true) => {
            "something is kept from run to run within one process, and a fresh process does not have it: look for a static, a \
             thread-local, a counter of the process, or tasks spawned behind `Host::spawn`. `sweep --processes` keeps seeds \
             apart meanwhile"
                .into()
        }
        (_, true, false) if culprits.is_empty() => {
            "the run depends on what is around its process, though no single thing makes it differ".into()
        }
        (_, true, false) => format!("the run depends on what is around its process: {}", culprits.join(", ")),
        (true, false, _) => {
            "each process goes its own way and then stays with it: look for what is drawn once a process, such as an address, \
             a process id, or the start of a hash map's keys"
                .into()
        }
        (false, false, _) => {
            "each run goes its own way: look for the real clock, a random number, the order of a hash map, or threads".into()
        }
    };
    Some(text)
}

/// Calls `work`, which starts a process; that process may run on one processor only.
#[cfg(target_os = "linux")]
fn on_one_processor<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
    let bound = || {
        let allowed = sched_getaffinity(None)?;
        let mut one = CpuSet::new();
        (0..CpuSet::MAX_CPU).find(|cpu| allowed.is_set(*cpu)).iter().for_each(|cpu| one.set(*cpu));
        sched_setaffinity(None, &one)
    };
    // Processes inherit it from the thread that starts them, and this thread ends here.
    let work = || {
        // If that is refused, the process runs on all: one circumstance less, but no wrong answer.
        let _ = bound();
        work()
    };
    std::thread::scope(|scope| scope.spawn(work).join().expect("starting a process does not panic"))
}

#[cfg(not(target_os = "linux"))]
fn on_one_processor<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    work()
}

fn report(
    first: &Run,
    circumstance: &str,
    digest: Digest,
    trace: &Trace,
    terminal: &mut Terminal,
) -> Result<bool, Failure> {
    let identical = first.outcome.digest == digest;
    let divergence = (!identical).then(|| event::what_differs(&first.trace, trace));
    if terminal.json {
        let line = Line { circumstance, identical, digest, first_diverging_event: divergence };
        terminal.line(&json::line("determinism", line))?;
    } else if let Some(divergence) = divergence {
        let text = format!("NOT deterministic {circumstance} (build {}): {divergence}", build());
        terminal.line(&terminal.style.paint(Tone::Bad, &text))?;
    } else {
        terminal.line(&format!("same digest {circumstance}"))?;
    }
    Ok(identical)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_conclusion_names_the_kind_of_leak() {
        assert_eq!(conclude(true, true, true, &[]), None);
        let says = |here, fresh, elsewhere, culprits: &[&str]| conclude(here, fresh, elsewhere, culprits).unwrap();
        assert!(says(false, true, true, &[]).contains("kept from run to run within one process"));
        assert!(says(true, true, false, &["PATH"]).ends_with("around its process: PATH"));
        assert!(says(true, false, false, &[]).contains("each process goes its own way"));
        assert!(says(false, false, false, &[]).contains("each run goes its own way"));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn everything_around_the_process_is_different_there() {
        let folder = tempfile::tempdir().unwrap();
        let around = |varied: &[(Varied, &str)]| {
            let mut command = Command::new("/bin/sh");
            command.args(["-c", "pwd; echo \"$HOME|$PATH|$LC_ALL|$SCHISM_LOG\"; /bin/date +%z; /usr/bin/nproc"]);
            let output = vary(varied, command, folder.path(), |mut command| command.output());
            String::from_utf8(output.unwrap().stdout).unwrap().lines().map(String::from).collect::<Vec<_>>()
        };
        let (here, there) = (around(&[]), around(&VARIED));
        for (here, there) in here.iter().zip(&there).take(3) {
            assert_ne!(here, there);
        }
        assert_eq!(there[3], "1");
        assert_eq!(there[1], format!("{0}|{0}|tr_TR.UTF-8|debug", folder.path().display()));
    }
}
