//! One run of a test: on a thread of its own, or in a process of its own.
//!
//! tokio drops the tasks of a killed runtime in an order that depends on how many tasks the *process* ever
//! spawned. Code that calls `tokio::spawn` itself, as most libraries do, therefore replays only in a fresh
//! process: the test's executable runs itself again with `--exact`, and the child writes what it found to a file.
//! Code that starts all its tasks with `Host::spawn` may share a process, which is faster.

use super::attempts::{self, Attempts};
use super::cluster::Fresh;
use super::progress::Progress;
use super::settings::{HTML, Isolation, REPLAY, Settings};
use super::{prints, rerun};
use crate::host::namespaces::{may_mount, mounting};
use crate::host::{echo, folder, lock, machine, panics};
use crate::report::page::page;
use crate::report::recording;
use crate::rng::seeds::SEED;
use crate::run::{Options, Reason, Run, RunError, Verdict, run_subject};
use crate::scenario::{Scenario, Situation};
use crate::shrink::{Failed, Oracle, PANIC, Trial, names};
use crate::sim::{Pulse, SimulationError};
use crate::sweep::worker::Worker;
use crate::trace::digest::Digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Set in a child process: the file that holds its [`Request`]. Requests and replies are files because the standard streams
/// belong to libtest and to the service.
const CHILD: &str = "SCHISM_CHILD";
/// The extension that turns the path of a request into that of its reply.
const REPLY: &str = "reply";
/// A run is looked at this often.
const PAUSE: Duration = Duration::from_millis(100);
/// Its nodes hang if they are at the same step of the simulator each time. A step takes them less than a millisecond.
const LOOKS: u32 = 600;
/// The name under which a run that hung fails, beside the names of checks and [`PANIC`].
pub(super) const HANG: &str = "hang";

/// What became of one run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Ran {
    /// What failed, strongest first: checks, or a panic, or a hang.
    pub failed: Vec<Failed>,
    /// When the failure was undeniable, in simulated nanoseconds.
    pub at_ns: Option<u64>,
    /// Why the run proves nothing, if nothing failed.
    pub reasons: Vec<Reason>,
    /// How often each situation occurred.
    pub situations: BTreeMap<Situation, u64>,
    /// The operations that the first failure rests on, among others on the same key, as the rows of a table.
    pub table: Vec<String>,
    /// The attempts of those that took several, a line for each operation.
    pub attempts: Vec<String>,
    /// The contents of its trace file, if requested.
    pub trace: Option<Vec<u8>>,
    /// How much time was simulated, in milliseconds.
    pub simulated_ms: u64,
    /// The run's digest; none if it did not end.
    pub digest: Option<Digest>,
    /// How many threads its nodes started, as far as that is known.
    pub threads: u32,
    /// The names of those that worked in the nodes' folders.
    pub on_files: Vec<String>,
    /// The run in explicit form, as TOML; none if it did not end.
    pub explicit: Option<String>,
    /// The page that shows it, if one was asked for.
    pub page: Option<PathBuf>,
}

impl Ran {
    fn of(run: Run, attempts: &Attempts, wish: Wish) -> Ran {
        let shown = run.outcome.violations.first().map(|violation| &violation.certificate);
        let named = shown.map_or(&[][..], |certificate| &certificate.operations);
        let until_ns = shown.and_then(|certificate| certificate.at_ns).unwrap_or(u64::MAX);
        let ran = Ran {
            reasons: if shown.is_some() { Vec::new() } else { run.reasons.clone() },
            situations: run.outcome.situations.clone(),
            table: attempts::table(&run.history, attempts, named, until_ns),
            attempts: attempts::lines(&run.history, attempts, named),
            trace: wish.trace.then(|| recording::encode(&run.trace, "")),
            digest: Some(run.outcome.digest),
            threads: machine::threads(),
            on_files: folder::found().threads,
            ..Ran::default()
        };
        let Trial { failed, at_ns, simulated_ms, explicit, .. } = Trial::from(run);
        Ran { failed, at_ns, simulated_ms, explicit: explicit.map(|explicit| explicit.to_toml()), ..ran }
    }

    /// A run that did not end.
    fn broken(failed: &str, sentence: String) -> Ran {
        Ran { failed: vec![Failed::named(failed, sentence)], ..Ran::default() }
    }
}

/// What a run should yield besides its result.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Wish {
    /// Its events.
    pub trace: bool,
    /// What nodes print, on the screen; the run must have a process of its own.
    pub echo: bool,
}

/// What is run: a seed of the test's scenario, or a scenario in explicit form.
#[derive(Clone, Copy)]
pub(super) enum Case<'a> {
    Seed(u64),
    Explicit(&'a Scenario),
}

/// A run that a child process is to make.
#[derive(Serialize, Deserialize)]
struct Request {
    seed: u64,
    /// A scenario in explicit form to run instead of the test's, as TOML.
    explicit: Option<String>,
    wish: Wish,
    /// Where nodes have their folders, if the process may mount file systems.
    folders: Option<PathBuf>,
}

/// Makes what is run, for a scenario and a seed.
pub(super) type Make = dyn Fn(&Scenario, u64) -> Result<Fresh, RunError> + Send + Sync;

/// Makes the runs of a test.
pub(super) struct Runner {
    pub settings: Settings,
    pub scenario: Scenario,
    /// Makes a fresh service or cluster for the run of a scenario and a seed.
    pub make: Box<Make>,
    /// Folder for what runs leave behind.
    pub folder: PathBuf,
    /// Whether a node has asked for a folder: runs are then made where they may mount one.
    pub mounts: AtomicBool,
}

impl Runner {
    /// One run.
    ///
    /// # Errors
    /// When it could not be carried out: an error of the test, not of the service.
    pub(super) fn run(self: &Arc<Self>, case: Case<'_>, wish: Wish) -> Result<Ran, String> {
        let (seed, explicit) = match case {
            Case::Seed(seed) => (seed, None),
            Case::Explicit(scenario) => {
                (scenario.explicit.as_ref().ok_or("the file carries no recorded run")?.seed, Some(scenario))
            }
        };
        if self.settings.isolation == Isolation::Thread {
            return self.on_thread(seed, explicit.cloned(), wish, None);
        }
        let folders = self.mounts.load(Ordering::Relaxed).then(|| self.folder.join("folders"));
        let request = Request { seed, explicit: explicit.map(Scenario::to_toml), wish, folders };
        match self.in_child(&request) {
            Err(why) if why == folder::ASIDE && request.folders.is_none() => {
                may_mount().map_err(|why| format!("host.folder() mounts a file system, but {why}"))?;
                self.mounts.store(true, Ordering::Relaxed);
                self.run(case, wish)
            }
            ran => ran,
        }
    }

    /// If this process is a child, makes the run it was started for.
    pub(crate) fn run_as_child(self: &Arc<Self>) -> bool {
        let Some(path) = std::env::var_os(CHILD).map(PathBuf::from) else { return false };
        let request = std::fs::read(&path).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let Request { seed, explicit, wish, folders } = request.expect("the parent wrote a request");
        if wish.echo {
            echo::turn_on();
        }
        let explicit = explicit.map(|text| Scenario::parse("the recorded run", &text).map_err(|error| error.plain()));
        let ran = explicit.transpose().and_then(|explicit| self.on_thread(seed, explicit, wish, folders));
        echo::turn_off();
        let json = serde_json::to_vec(&ran).expect("a result is plain data");
        std::fs::write(path.with_extension(REPLY), json).expect("the directory of the request is writable");
        true
    }

    fn on_thread(
        self: &Arc<Self>,
        seed: u64,
        explicit: Option<Scenario>,
        wish: Wish,
        folders: Option<PathBuf>,
    ) -> Result<Ran, String> {
        // The hundreds of runs during shrinking need no page; a file that the user named is not shrunk.
        let is_shown = std::env::var(HTML).is_ok_and(|wish| wish != "0")
            && (explicit.is_none() || std::env::var_os(REPLAY).is_some());
        let (runner, (done, result)) = (Arc::clone(self), std::sync::mpsc::channel());
        let watched = Arc::<Pulse>::default();
        let pulse = watched.clone();
        let job = move || {
            let _logs = wish.echo.then(prints::log);
            let _machine = machine::simulate(seed);
            folder::begin(folders);
            pulse.watch();
            let run = || {
                let scenario = explicit.as_ref().unwrap_or(&runner.scenario);
                let Fresh { subject, attempts, play } = (runner.make)(scenario, seed)?;
                let options = Options { budget: runner.settings.budget };
                let run = match play {
                    Some(play) => play(scenario, &subject, seed, &options),
                    None => run_subject(scenario, &subject, seed, &options),
                };
                run.map(|run| (run, attempts))
            };
            // Panics are a result, and there are hundreds while one is shrunk: they are kept off the screen.
            let ran = match panics::catch(run) {
                Ok(Ok((run, attempts))) => {
                    let page = (is_shown && run.outcome.verdict == Verdict::Violation).then(|| runner.show(&run));
                    Ok(Ran { page: page.flatten(), ..Ran::of(run, &attempts, wish) })
                }
                // The service causes a node's process to end or fail; all other errors are the test's.
                Ok(Err(RunError::Simulation(error @ SimulationError::Host(_)))) => {
                    Ok(Ran::broken(PANIC, error.to_string()))
                }
                Ok(Err(error)) => Err(error.to_string()),
                Err(panic) => Ok(Ran::broken(PANIC, format!("a node panicked at {panic}"))),
            };
            // The receiver is gone if the run was given up.
            let _ = done.send(folder::found().missing.map_or(ran, Err));
        };
        std::thread::Builder::new().name("schism run".into()).spawn(job).map_err(|error| error.to_string())?;
        awaited(&result, &watched, PAUSE).unwrap_or_else(|| {
            let why = format!(
                "a node, or code of the test, did not return from one step of the simulation within {} s: a loop without an \
                 await, or a lock that nobody lets go",
                (PAUSE * LOOKS).as_secs()
            );
            Ok(Ran::broken(HANG, why))
        })
    }

    /// Writes the page of a run; none if it cannot be written.
    fn show(&self, run: &Run) -> Option<PathBuf> {
        let path = self.folder.join(format!("{}-{}.html", self.settings.place.function, run.outcome.seed));
        let again = rerun::command(&self.settings, SEED, &run.outcome.seed.to_string());
        let page = page(std::slice::from_ref(run), None, &again);
        recording::save_page(&page, &path).is_ok().then_some(path)
    }

    /// Makes a run in a fresh process, which finds out by itself whether its nodes hang.
    fn in_child(&self, request: &Request) -> Result<Ran, String> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        // The name has a constant length, because a program's first addresses depend on the length of its environment.
        let name = format!("{:010}-{:010}.json", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed));
        let path = self.folder.join("children").join(name);
        let json = serde_json::to_vec(request).map_err(|error| error.to_string())?;
        let written = std::fs::create_dir_all(self.folder.join("children")).and_then(|()| std::fs::write(&path, json));
        written.map_err(|error| format!("{}: {error}", path.display()))?;
        let ran = self.run_child(request, &path);
        for path in [path.with_extension(REPLY), path] {
            // A child that died wrote no reply.
            let _ = std::fs::remove_file(path);
        }
        ran
    }

    fn run_child(&self, request: &Request, path: &Path) -> Result<Ran, String> {
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let mut command = if request.folders.is_some() { mounting(&program) } else { Command::new(program) };
        command.arg(self.settings.name_in_binary()).args(["--exact", "--nocapture", "--include-ignored"]);
        let (is_shown, stderr) = (request.wish.echo, Arc::new(Mutex::new(String::new())));
        command.env(CHILD, path).stdin(Stdio::null()).stdout(if is_shown { Stdio::piped() } else { Stdio::null() });
        machine::fix_addresses();
        let shown = is_shown.then(|| stderr.clone());
        let on_stderr = move |line: &str| shown.iter().for_each(|text| lock(text).push_str(line));
        let mut worker = Worker::spawn_with_streams(&mut command, on_stderr).map_err(|error| error.to_string())?;
        let reply = path.with_extension(REPLY);
        let stdout = worker.wait(|| reply.exists());
        let (status, tail) = worker.kill();
        prints::show(&stdout, &lock(&stderr));
        match std::fs::read(reply) {
            Ok(json) => {
                serde_json::from_slice(&json).map_err(|error| format!("a child's answer is broken: {error}"))?
            }
            Err(_) => Ok(Ran::broken(PANIC, format!("the process of the run died ({status}): {tail}"))),
        }
    }
}

/// Waits for a run to end; `None` if its nodes hang. What counts is how often somebody looked, not the time: neither a slow machine
/// nor one that was asleep makes a node hang, and no check of the run does.
fn awaited<T>(result: &Receiver<T>, pulse: &Pulse, pause: Duration) -> Option<T> {
    let (mut last, mut looks) = (None, 0);
    while looks < LOOKS {
        match result.recv_timeout(pause) {
            Ok(ran) => return Some(ran),
            Err(RecvTimeoutError::Disconnected) => return None,
            Err(RecvTimeoutError::Timeout) => {}
        }
        let step = pulse.step();
        looks = if step.is_some() && step == last { looks + 1 } else { 0 };
        last = step;
    }
    None
}

/// The oracle that the shrinker calls.
pub(super) struct Candidates<'a> {
    pub runner: Arc<Runner>,
    pub progress: &'a Progress,
}

impl Oracle for Candidates<'_> {
    fn run(&self, candidate: &Scenario) -> Trial {
        self.progress.shrinks(&self.runner.settings.name_in_binary());
        let ran = self
            .runner
            .run(Case::Explicit(candidate), Wish::default())
            .unwrap_or_else(|error| Ran::broken("error", error));
        let verdict = match (ran.failed.is_empty(), ran.reasons.is_empty()) {
            (false, _) => names(&ran.failed),
            (true, true) => "passes".into(),
            (true, false) => "passes, but proves nothing".into(),
        };
        Trial {
            failed: ran.failed,
            verdict,
            at_ns: ran.at_ns,
            // A run that broke off has no length of its own.
            simulated_ms: if ran.simulated_ms > 0 { ran.simulated_ms } else { candidate.timing.duration_ms },
            explicit: ran.explicit.and_then(|text| Scenario::parse("explicit", &text).ok()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_hang() {
        let (pause, pulse) = (Duration::from_micros(10), Pulse::default());
        let (done, result) = std::sync::mpsc::channel();
        std::thread::scope(|scope| {
            // A check takes as long as it takes: no host runs any more.
            scope.spawn(|| {
                std::thread::sleep(Duration::from_millis(500));
                done.send(7).unwrap();
            });
            assert_eq!(awaited(&result, &pulse, pause), Some(7));
            // A node that goes on does not hang, however slowly.
            scope.spawn(|| {
                for _ in 0..50 {
                    pulse.begin_step();
                    std::thread::sleep(Duration::from_millis(5));
                }
                done.send(8).unwrap();
            });
            assert_eq!(awaited(&result, &pulse, Duration::from_millis(1)), Some(8));
        });
        assert_eq!(awaited(&result, &pulse, pause), None, "it is at the same step for ever");
    }
}
