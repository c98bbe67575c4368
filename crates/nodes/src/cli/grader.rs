//! The grader of one student: a process of its own, so that whatever becomes of it, the others have their grades. Where there can
//! be one it is in a sandbox, and each process of the student's nodes in a cell of its own there.
//!
//! On its standard input it gets an [`Order`] a line, on its standard output it answers with [`Reply`]s. It learns the seeds, and
//! never the salt.

use crate::cluster::child::patience;
use crate::course::grade::{Tried, try_seed};
use schism::run::System;
use schism::scenario::Scenario;
#[cfg(target_os = "linux")]
use schism_cli::bound_memory;
use schism_cli::{Exit, Failure, ready};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// The hidden command that is a grader.
pub const GRADER: &str = "course-grader";
/// The hidden command with which the process of a node begins in a sandbox.
#[cfg(target_os = "linux")]
pub const CELL: &str = "course-cell";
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
#[derive(Serialize, Deserialize)]
pub struct Place {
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

/// What it says.
#[derive(Serialize, Deserialize)]
enum Reply {
    /// It is ready, or the program starts; or why not.
    Ready(Result<(), String>),
    /// A seed has been run.
    Seed,
    /// What the seeds showed; or why the scenario cannot be run.
    Tried(Result<Vec<Tried>, String>),
}

/// A grader, seen from outside. It ends when this is dropped, with all that it has started.
pub struct Grader {
    process: Child,
    orders: ChildStdin,
    replies: Receiver<String>,
    limit: Duration,
}

/// A grader that gives no answer any more: the name of the state, and why.
pub type Lost = (&'static str, String);

impl Grader {
    /// Starts one.
    ///
    /// # Errors
    /// Why there can be none here.
    pub fn start(place: &Place, limit: Duration) -> Result<Grader, Lost> {
        let lost = |error: io::Error| ("grader_ended", error.to_string());
        let mut command = command(place.is_sandbox).map_err(lost)?;
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(lost)?;
        let (Some(orders), Some(output)) = (process.stdin.take(), process.stdout.take()) else {
            unreachable!("both are pipes")
        };
        let (saying, replies) = channel();
        std::thread::spawn(move || {
            let lines = BufReader::new(output).lines().map_while(Result::ok);
            lines.map(|line| saying.send(line)).take_while(Result::is_ok).for_each(drop);
        });
        let mut grader = Grader { process, orders, replies, limit };
        match grader.ask(place, &mut || ())? {
            Reply::Ready(Ok(())) => Ok(grader),
            Reply::Ready(Err(why)) => Err(("unreadable", why)),
            _ => Err(("grader_ended", "it answers something else".to_owned())),
        }
    }

    /// Whether a program starts; if not, why.
    pub fn starts(&mut self, system: System) -> Result<Result<(), String>, Lost> {
        match self.ask(&Order::Start { system: system.name().to_owned() }, &mut || ())? {
            Reply::Ready(starts) => Ok(starts),
            _ => Err(("grader_ended", "it answers something else".to_owned())),
        }
    }

    /// Runs a program with these seeds, up to the first that fails; `each` is called after each.
    pub fn try_seeds(
        &mut self,
        system: System,
        scenario: &Scenario,
        seeds: &[u64],
        each: &mut dyn FnMut(),
    ) -> Result<Result<Vec<Tried>, String>, Lost> {
        let (system, scenario) = (system.name().to_owned(), scenario.to_toml());
        let order = Order::Try { system, scenario, seeds: seeds.to_vec(), limit: self.limit };
        match self.ask(&order, each)? {
            Reply::Tried(tried) => Ok(tried),
            _ => Err(("grader_ended", "it answers something else".to_owned())),
        }
    }

    fn ask(&mut self, order: &impl Serialize, each: &mut dyn FnMut()) -> Result<Reply, Lost> {
        let order = serde_json::to_string(order).expect("an order is plain data");
        // One that has ended is heard of below.
        let _ = writeln!(self.orders, "{order}").and_then(|()| self.orders.flush());
        // A run, and then one node of it once more.
        let most = 2 * (self.limit + patience().map_err(|why| ("grader_ended", why))?) + OWN_WORK;
        loop {
            match self.replies.recv_timeout(most).map(|line| serde_json::from_str(&line)) {
                Ok(Ok(Reply::Seed)) => each(),
                Ok(Ok(reply)) => return Ok(reply),
                Err(RecvTimeoutError::Timeout) => {
                    return Err((
                        "too_slow",
                        format!("its grader said nothing for {} s, and was ended", most.as_secs()),
                    ));
                }
                Ok(Err(_)) | Err(RecvTimeoutError::Disconnected) => {
                    let _ = self.process.kill();
                    let how = self.process.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
                    return Err((
                        "grader_ended",
                        format!("the process that graded it ended ({how}): was there too much to keep?"),
                    ));
                }
            }
        }
    }
}

impl Drop for Grader {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Whether programs can be run in a sandbox here; if not, why.
pub fn has_sandbox() -> Result<(), String> {
    let place = Place { hand_in: None, hidden: Vec::new(), home: None, is_sandbox: true, jobs: 1 };
    let said = |error: io::Error| error.to_string();
    let mut command = command(true).map_err(said)?;
    let started = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut process = started.map_err(|error| format!("`setpriv` (of util-linux) cannot be started: {error}"))?;
    if let Some(mut orders) = process.stdin.take() {
        // One that has ended says why.
        let _ = writeln!(orders, "{}", serde_json::to_string(&place).expect("a place is plain data"));
    }
    let output = process.wait_with_output().map_err(said)?;
    let complaint = String::from_utf8_lossy(&output.stderr);
    match serde_json::from_slice(&output.stdout) {
        Ok(Reply::Ready(ready)) => ready.map_err(|why| format!("{why} {complaint}").trim().to_owned()),
        _ => Err(refused(complaint.trim())),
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
pub fn serve() -> Result<Exit, Failure> {
    let mut first = String::new();
    io::stdin().lock().read_line(&mut first)?;
    let place: Place = serde_json::from_str(&first).map_err(Failure::input)?;
    let entered = enter(&place).map_err(|error| error.to_string());
    let has_entered = entered.is_ok();
    say(&Reply::Ready(entered))?;
    if !has_entered {
        return Ok(Exit::Expected);
    }
    // Once nobody wants to know any more it ends at once, whatever it is doing.
    let (sender, orders) = channel();
    std::thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        lines.map(|line| sender.send(line)).take_while(Result::is_ok).for_each(drop);
        std::process::exit(0);
    });
    for order in orders {
        let reply = match serde_json::from_str(&order).map_err(Failure::input)? {
            Order::Start { system } => {
                let starts = |system| ready(system).map(drop).map_err(Failure::into_text);
                Reply::Ready(System::named(&system).and_then(starts))
            }
            Order::Try { system, scenario, seeds, limit } => {
                let system = System::named(&system).map_err(Failure::input)?;
                let scenario = Scenario::parse("the scenario of a trial", &scenario);
                let scenario = scenario.map_err(Failure::from)?;
                Reply::Tried(try_seeds(&scenario, system, &seeds, limit, place.jobs))
            }
        };
        say(&reply)?;
    }
    Ok(Exit::Expected)
}

fn say(reply: &Reply) -> io::Result<()> {
    let line = serde_json::to_string(reply).expect("a reply is plain data");
    let mut output = io::stdout().lock();
    writeln!(output, "{line}").and_then(|()| output.flush())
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
) -> Result<Vec<Tried>, String> {
    let (next, is_over, done) = (AtomicUsize::new(0), AtomicBool::new(false), Mutex::new(BTreeMap::new()));
    let work = || {
        while !is_over.load(Ordering::Relaxed) {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(seed) = seeds.get(at) else { return };
            let begun = Instant::now();
            let tried = try_seed(scenario, system, *seed, &|| begun.elapsed() < limit);
            is_over.fetch_or(tried.as_ref().map_or(true, Option::is_some), Ordering::Relaxed);
            done.lock().unwrap_or_else(std::sync::PoisonError::into_inner).insert(at, tried);
            // Whoever does not listen any more has ended this process.
            let _ = say(&Reply::Seed);
        }
    };
    std::thread::scope(|scope| (0..jobs.min(seeds.len())).for_each(|_| drop(scope.spawn(work))));
    let mut all = Vec::new();
    for result in done.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner).into_values() {
        let tried = result.map_err(|error| error.to_string())?;
        let is_last = tried.is_some();
        all.push(tried);
        if is_last {
            break;
        }
    }
    Ok(all)
}
