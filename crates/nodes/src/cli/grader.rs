//! The grader of one student: a process of its own, so that whatever becomes of it, the others have their grades. Where there can
//! be one it is in a sandbox, and each process of the student's nodes in a cell of its own there.
//!
//! On its standard input it gets a [`Place`] and then [`Order`]s, as a [`Worker`]. It learns the seeds, and
//! never the salt.

use crate::cluster::child::patience;
use crate::course::grade::{Tried, try_seed};
use schism::host::lock;
use schism::run::System;
use schism::scenario::Scenario;
use schism::sweep::worker::{self, Worker, WorkerError};
#[cfg(target_os = "linux")]
use schism_cli::bound_memory;
use schism_cli::warn::warn;
use schism_cli::{Exit, Failure, ready};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The hidden command that is a grader.
pub(crate) const GRADER: &str = "course-grader";
/// The hidden command with which the process of a node begins in a sandbox.
#[cfg(target_os = "linux")]
pub(crate) const CELL: &str = "course-cell";
/// The most memory that a grader may map for each run that it holds at once, in MiB.
#[cfg(target_os = "linux")]
const MEMORY_MB: u64 = 4096;
/// How long a grader may take for its own work, beside the time that its programs are given.
const OWN_WORK: Duration = Duration::from_secs(120);
/// The variables that a sandbox lets in: the others are the teacher's.
#[cfg(target_os = "linux")]
const VARIABLES: [&str; 8] =
    ["JAVA_HOME", "LANG", "LC_ALL", "LD_LIBRARY_PATH", "PATH", "SCHISM_LOG", "SCHISM_NODES_PATIENCE", "TZ"];

/// The first thing that a grader is told.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Place {
    /// The folder that was handed in; none only to try whether there can be a sandbox.
    pub hand_in: Option<PathBuf>,
    /// What programs must not see.
    pub hidden: Vec<PathBuf>,
    /// The teacher's home.
    pub home: Option<PathBuf>,
    /// Whether it is to be a sandbox.
    pub is_sandbox: bool,
    /// How many runs it holds at once.
    pub jobs: usize,
}

/// What it is to do.
#[derive(Serialize, Deserialize)]
enum Order {
    /// Say whether this program starts.
    Start { system: String },
    /// Run it with these seeds, up to the first that fails.
    Try { system: String, scenario: String, seeds: Vec<u64>, limit: Duration },
}

/// The reply to a [`Place`] and to [`Order::Start`]: whether the grader is ready or the program starts, or why not.
type Ready = Result<(), String>;
/// A reply to [`Order::Try`]: `None` after each seed, then what the seeds showed, or why the scenario cannot be run.
type Progress = Option<Result<Tried, String>>;

/// A grader, seen from outside. It ends when this is dropped, with all that it has started.
pub(crate) struct Grader {
    worker: Worker,
    /// The wall-clock time that one run may take.
    limit: Duration,
}

/// A grader that gives no answer any more: the name of the state, and why.
pub(crate) type Lost = (&'static str, String);

impl Grader {
    /// Starts one.
    ///
    /// # Errors
    /// Why there can be none here.
    pub(crate) fn start(place: &Place, limit: Duration) -> Result<Grader, Lost> {
        let command = command(place.is_sandbox).map_err(|error| ("grader_ended", error.to_string()))?;
        let worker = Worker::spawn(command, |line| warn(line.trim_end()));
        let mut grader = Grader { worker: worker.map_err(|error| ("grader_ended", error.to_string()))?, limit };
        grader.worker.send(place);
        grader.receive::<Ready>()?.map_err(|why| ("unreadable", why))?;
        Ok(grader)
    }

    /// Whether a program starts; if not, why.
    pub(crate) fn starts(&mut self, system: System) -> Result<Ready, Lost> {
        self.worker.send(&Order::Start { system: system.name().to_owned() });
        self.receive()
    }

    /// Runs a program with these seeds, up to the first that fails; `each` is called after each.
    pub(crate) fn try_seeds(
        &mut self,
        system: System,
        scenario: &Scenario,
        seeds: &[u64],
        each: impl Fn(),
    ) -> Result<Result<Tried, String>, Lost> {
        let (system, scenario) = (system.name().to_owned(), scenario.to_toml());
        self.worker.send(&Order::Try { system, scenario, seeds: seeds.to_vec(), limit: self.limit });
        loop {
            match self.receive::<Progress>()? {
                Some(tried) => return Ok(tried),
                None => each(),
            }
        }
    }

    fn receive<T: DeserializeOwned>(&mut self) -> Result<T, Lost> {
        // A run, and then one node of it once more.
        let timeout = 2 * (self.limit + patience().map_err(|why| ("grader_ended", why))?) + OWN_WORK;
        self.worker.receive(timeout).map_err(|error| match error {
            WorkerError::TimedOut => {
                ("too_slow", format!("its grader said nothing for {} s, and was ended", timeout.as_secs()))
            }
            _ => {
                // Students read this, so it omits the standard error, which may describe a held-out seed.
                let (status, _) = self.worker.kill();
                ("grader_ended", format!("the process that graded it ended ({status}): was there too much to keep?"))
            }
        })
    }
}

/// Whether programs can be run in a sandbox here; if not, why.
pub(crate) fn has_sandbox() -> Result<(), String> {
    let worker = Worker::spawn(command(true).map_err(|error| error.to_string())?, |_| ());
    let mut worker = worker.map_err(|error| format!("it needs `setpriv` (of util-linux), and {error}"))?;
    worker.send(&Place { is_sandbox: true, jobs: 1, ..Place::default() });
    match worker.receive::<Ready>(OWN_WORK) {
        Ok(ready) => ready.map_err(|why| format!("{why} {}", worker.kill().1).trim().to_owned()),
        Err(_) => Err(refused(&worker.kill().1)),
    }
}

#[cfg(target_os = "linux")]
fn refused(complaint: &str) -> String {
    schism::host::namespaces::restricted(complaint)
}

#[cfg(not(target_os = "linux"))]
fn refused(complaint: &str) -> String {
    complaint.to_owned()
}

/// The command that starts a grader.
fn command(is_sandbox: bool) -> io::Result<Command> {
    let program = std::env::current_exe()?;
    if !is_sandbox {
        let mut command = Command::new(program);
        command.arg(GRADER);
        return Ok(command);
    }
    #[cfg(target_os = "linux")]
    {
        let mut command = crate::sandbox::grader(&program, GRADER);
        command.env_clear().env("HOME", "/tmp");
        command.envs(VARIABLES.into_iter().filter_map(|name| Some((name, std::env::var_os(name)?))));
        Ok(command)
    }
    #[cfg(not(target_os = "linux"))]
    Err(io::Error::other("it takes Linux"))
}

/// Is a grader, until its input ends.
pub(crate) fn serve() -> Result<Exit, Failure> {
    let place: Place = worker::read_setup().map_err(Failure::input)?;
    let entered: Ready = enter(&place).map_err(|error| error.to_string());
    worker::reply(&entered)?;
    if entered.is_err() {
        return Ok(Exit::Expected);
    }
    for order in worker::requests() {
        match order.map_err(Failure::input)? {
            Order::Start { system } => {
                let starts: Ready = System::named(&system)
                    .map_err(Failure::input)
                    .and_then(ready)
                    .map(drop)
                    .map_err(Failure::into_text);
                worker::reply(&starts)?;
            }
            Order::Try { system, scenario, seeds, limit } => {
                let system = System::named(&system).map_err(Failure::input)?;
                let scenario = Scenario::parse("the scenario of a trial", &scenario)?;
                worker::reply(&Some(try_seeds(&scenario, system, &seeds, limit, place.jobs)))?;
            }
        }
    }
    Ok(Exit::Expected)
}

/// Enters the folder, or the sandbox with it.
fn enter(place: &Place) -> io::Result<()> {
    if !place.is_sandbox {
        return place.hand_in.as_ref().map_or(Ok(()), std::env::set_current_dir);
    }
    #[cfg(target_os = "linux")]
    {
        use crate::cluster::process_group::{Launcher, launch_by};
        use crate::sandbox::{View, spawn};
        let path = std::env::var_os("PATH").map_or_else(Vec::new, |path| std::env::split_paths(&path).collect());
        View { hand_in: place.hand_in.as_deref(), path, home: place.home.clone(), hidden: &place.hidden }.enter()?;
        bound_memory(Some(MEMORY_MB * place.jobs as u64)).map_err(|error| io::Error::other(error.into_text()))?;
        let words = [crate::sandbox::SELF, CELL].map(str::to_owned).to_vec();
        let tried = spawn(std::process::Command::new(&words[0]).arg(&words[1]))?.wait()?;
        launch_by(Launcher { words, spawn });
        if !tried.success() {
            return Err(io::Error::other("no process can be shut in:"));
        }
    }
    Ok(())
}

/// Runs the seeds in their order, several at once, up to the first that fails: no later one earns points. What had been begun
/// beside it is forgotten, so that the result does not depend on how many ran at once.
fn try_seeds(
    scenario: &Scenario,
    system: System,
    seeds: &[u64],
    limit: Duration,
    jobs: usize,
) -> Result<Tried, String> {
    let (next, is_over, done) = (AtomicUsize::new(0), AtomicBool::new(false), Mutex::new(BTreeMap::new()));
    let work = || {
        while !is_over.load(Ordering::Relaxed) {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(seed) = seeds.get(at) else { return };
            let begun = Instant::now();
            let tried = try_seed(scenario, system, *seed, &|| begun.elapsed() < limit);
            is_over.fetch_or(tried.as_ref().map_or(true, Option::is_some), Ordering::Relaxed);
            lock(&done).insert(at, tried);
            // Whoever does not listen any more has ended this process.
            let _ = worker::reply(&Progress::None);
        }
    };
    std::thread::scope(|scope| (0..jobs.min(seeds.len())).for_each(|_| drop(scope.spawn(work))));
    let mut run = 0;
    for result in std::mem::take(&mut *lock(&done)).into_values() {
        run += 1;
        if let Some(failed) = result.map_err(|error| error.to_string())? {
            return Ok(Tried { run, failed: Some(failed) });
        }
    }
    Ok(Tried { run, failed: None })
}
