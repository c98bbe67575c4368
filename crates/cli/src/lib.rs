//! The command line: arguments, exit codes, progress. One file per command.
//!
//! [`main`] is the whole command. A crate that adds commands or systems has a `main` of a few lines:
//!
//! ```no_run
//! use clap::{Args, Subcommand};
//! use schism_cli::{self as cli, Exit, Failure, More, Terminal};
//!
//! #[derive(Subcommand)]
//! enum Mine {
//!     /// Say hello.
//!     Hello(Hello),
//! }
//!
//! #[derive(Args)]
//! struct Hello {}
//!
//! impl More for Mine {
//!     fn run(self, terminal: &mut Terminal) -> Result<Exit, Failure> {
//!         terminal.line("hello")?;
//!         Ok(Exit::Expected)
//!     }
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     // schism::run::System::register(...) makes systems known.
//!     cli::main::<Mine>()
//! }
//! ```

#[cfg(not(any(tokio_unstable, doc)))]
compile_error!(
    "schism must be built with `--cfg tokio_unstable`, or no seed replays. The repository's .cargo/config.toml sets it, \
     but a RUSTFLAGS variable or a config of your own replaces that: add `--cfg tokio_unstable` there. \
     Outside the repository: RUSTFLAGS=--cfg=tokio_unstable cargo install schism-cli"
);

mod campaign;
mod check;
mod compare;
mod determinism;
mod elsewhere;
mod exit;
mod export;
mod extent;
mod findings;
#[cfg(test)]
mod fixture;
mod histories;
pub mod interrupt;
mod isolation;
mod list;
mod merge;
mod one_seed;
pub mod recordings;
mod replay;
mod replays;
pub mod report;
mod reports;
mod run;
mod show;
mod shrink;
mod sweep;
mod sweep_log;
mod terminal;
pub mod unwritten;
pub mod warn;
mod worker;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Args, Parser, Subcommand, ValueEnum};
use schism::run::{Options, Simulator, System, subject};
use schism::scenario::suggest::allowed;
use schism::scenario::{Scenario, SubjectProgram};
use schism_viewer::style::hang;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;

pub use compare::exit as comparison_exit;
pub use elsewhere::Elsewhere;
pub use exit::{Exit, Failure};
pub use one_seed::OneSeed;
pub use terminal::Terminal;
#[cfg(target_os = "linux")]
pub use worker::bound_memory;

/// Commands that another crate adds.
pub trait More: Subcommand {
    /// Does what was asked for.
    ///
    /// # Errors
    /// Each with its exit code.
    fn run(self, terminal: &mut Terminal) -> Result<Exit, Failure>;
}

/// A consensus testbed and a classroom of network failures: one seed, two systems, one verdict.
#[derive(Parser)]
#[command(name = "schism", version, max_term_width = schism_viewer::style::WIDTH)]
#[command(after_help = format!("{AFTER_HELP}\n{}", elsewhere::programs()))]
struct Cli<M: More> {
    #[command(subcommand)]
    command: Command<M>,
    #[command(flatten)]
    output: Output,
}

const AFTER_HELP: &str = "\
Seeds: decimal, 0x hex, or a 40-digit git SHA. Ranges: 0..500 (500 excluded), a
count, or 17+500.
Exit codes: 0 as expected, 1 a violation, 2 inconclusive, 64 usage, 65 bad input
file, 70 nondeterminism or a fault of the harness.
SCHISM_LOG=info (or a filter such as openraft=debug) writes logs to stderr;
NO_COLOR turns colour off.";

#[derive(Subcommand)]
enum Command<M: More> {
    /// Show the scenarios, or the story of one.
    List(list::List),
    /// Run one system under one seed.
    Run(run::RunOne),
    /// Run several systems under the same faults and the same clients, side by side.
    Compare(compare::Compare),
    /// Run one system under many seeds, on all cores.
    Sweep(merge::SweepOrMerge),
    /// Run the seeds that a sweep asks for on standard input; started by the sweep itself.
    #[command(hide = true)]
    Worker,
    /// Run what was recorded again, a file or a folder of them, and say whether it still goes the same way.
    Replay(replay::Replay),
    /// Make a failing run as small as it can be while the same check fails.
    Shrink(shrink::Shrink),
    /// Say whether histories, of whatever system, are linearizable, and why not.
    Check(check::Check),
    /// Write a history in a form that other checkers read.
    Export(export::Export),
    #[command(flatten)]
    More(M),
}

/// What to print.
#[derive(Args, Clone, Copy)]
struct Output {
    /// Text for people, or JSON lines with the summary last.
    #[arg(long, global = true, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Print ASCII only, whatever the locale says.
    #[arg(long, global = true)]
    ascii: bool,
}

/// The forms of output.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// A scenario and how to run it.
#[derive(Args)]
pub struct ScenarioArgs {
    /// The name of a scenario (see `schism list`), or the path of a scenario file.
    pub scenario: String,
    /// Budget of the search checker, in steps; when it ends the verdict is inconclusive.
    #[arg(long, value_name = "STEPS")]
    pub check_steps: Option<u64>,
}

impl ScenarioArgs {
    /// Reads it.
    ///
    /// # Errors
    /// When there is no such scenario, or the file is not one.
    pub fn load(&self) -> Result<Scenario, Failure> {
        load(&self.scenario)
    }

    /// The options of a run.
    pub fn options(&self) -> Options {
        options(self.check_steps)
    }
}

/// Loads a scenario by name or path. It may only name systems that exist.
///
/// # Errors
/// When there is no such scenario, or the file is not one.
pub fn load(name_or_path: &str) -> Result<Scenario, Failure> {
    Ok(schism::scenario::load_for(name_or_path, Some(&System::names()))?)
}

/// The options of a run with this budget of the search checker, or the default one.
pub fn options(check_steps: Option<u64>) -> Options {
    let mut options = Options::default();
    options.budget.steps = check_steps.unwrap_or(options.budget.steps);
    options
}

/// The `--sim` option.
#[derive(Args, Clone, Copy)]
pub(crate) struct SimArg {
    /// The simulator [default: the one that the file names or was recorded on, or else turmoil].
    #[arg(long, value_parser = simulator_parser())]
    pub sim: Option<Simulator>,
}

fn simulator_parser() -> impl TypedValueParser<Value = Simulator> {
    PossibleValuesParser::new(<Simulator as strum::VariantNames>::VARIANTS).try_map(|name| name.parse())
}

impl SimArg {
    /// Sets the simulator of `scenario` for these systems.
    ///
    /// # Errors
    /// If turmoil is requested for a system that cannot run on it.
    pub(crate) fn apply(self, scenario: Scenario, systems: &[System]) -> Result<Scenario, Failure> {
        // Whether a cluster can use turmoil does not depend on the seed.
        let needs_fast = |system: &&System| !subject(&scenario, **system, 0).cluster.runs_on_turmoil();
        let simulator = match (self.sim, systems.iter().find(needs_fast)) {
            (Some(Simulator::Turmoil), Some(system)) => {
                return Err(Failure::Usage(format!("`{system}` cannot run on turmoil: omit --sim")));
            }
            (Some(simulator), _) => simulator,
            (None, Some(_)) => Simulator::Fast,
            (None, None) => scenario.simulator(),
        };
        Ok(scenario.with_simulator(simulator))
    }
}

/// Which system to run.
#[derive(Args, Clone, Copy)]
pub struct Which {
    /// The system to run.
    #[arg(long, value_parser = parse_system)]
    pub system: Option<System>,
}

impl Which {
    /// The system that was named, or that of the recorded run in the scenario's file, or the scenario's own program, or `raft`.
    ///
    /// # Errors
    /// When there is no such system here, or its program does not start.
    pub fn or_that_of(self, scenario: &Scenario) -> Result<System, Failure> {
        let system = match (self.system, &scenario.explicit) {
            (Some(system), _) => system,
            (None, Some(explicit)) => recorded_system(&explicit.system)?,
            (None, None) => program_of(scenario)?.unwrap_or(System::RAFT),
        };
        ready(system)
    }
}

/// The system that a recorded run names.
fn recorded_system(name: &str) -> Result<System, Failure> {
    let unknown =
        |_| Failure::input(format!("it was recorded with `{name}`, which is no system here{}", elsewhere::systems()));
    System::named(name).map_err(unknown)
}

/// The system, unless it is a program that does not start: then every run would only show that all its nodes crash.
///
/// # Errors
/// When it does not start.
pub fn ready(system: System) -> Result<System, Failure> {
    match system.program() {
        Some(program) => (program.starts)().map(|()| system).map_err(|why| Failure::Usage(why.to_string())),
        None => Ok(system),
    }
}

/// The program that a scenario is about, as a system.
fn program_of(scenario: &Scenario) -> Result<Option<System>, Failure> {
    let Some(SubjectProgram { nodes, service }) = &scenario.subject else { return Ok(None) };
    let wrong = |why| Failure::input(format!("[subject] of {}: {why}", scenario.name));
    System::named(&format!("nodes/{service}:{nodes}")).map(Some).map_err(wrong)
}

/// How much is done at once.
#[derive(Args, Clone, Copy)]
pub struct Jobs {
    /// How much is done at once; no result depends on it [default: all cores].
    #[arg(long, env = "SCHISM_JOBS", value_parser = clap::value_parser!(u16).range(1..))]
    jobs: Option<u16>,
}

impl Jobs {
    /// As a number.
    pub fn count(self) -> usize {
        let cores = || std::thread::available_parallelism().map_or(1, usize::from);
        self.jobs.map_or_else(cores, usize::from)
    }
}

/// Reads the name of a system, and says what there is if there is no such system. Whoever gives arguments may start programs.
fn parse_system(text: &str) -> Result<System, String> {
    System::named(text).map_err(|error| match text.contains(':') {
        true => error.to_string(),
        false => unknown("system", text, System::names()) + &elsewhere::systems(),
    })
}

/// The error about an unknown name in the arguments. The parser does not wrap lines, so they are wrapped here.
pub fn unknown(what: &str, text: &str, names: Vec<&str>) -> String {
    format!("there is no {what} `{text}`\n{}", hang("  ", &allowed(text, names), 2))
}

/// Runs the command named by the process's arguments; `M` has the commands that another crate adds, [`Elsewhere`] none.
pub fn main<M: More>() -> ExitCode {
    let cli = match Cli::<M>::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            // Only a closed pipe can fail here, and then there is no reader to tell.
            let _ = error.print();
            let asked = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
            return if asked { Exit::Expected } else { Exit::Usage }.into();
        }
    };
    // A panic is a fault of the harness, whatever thread it is on; the message is already on stderr.
    let done = catch_unwind(AssertUnwindSafe(|| dispatch(cli)));
    let done = done.unwrap_or_else(|_| Err(Failure::Harness("the harness panicked; its message is above".into())));
    match done {
        Ok(exit) => exit.into(),
        Err(failure) => {
            let exit = failure.exit();
            failure.print();
            exit.into()
        }
    }
}

fn dispatch<M: More>(cli: Cli<M>) -> Result<Exit, Failure> {
    terminal::start_logging()?;
    let mut terminal = Terminal::new(cli.output);
    let terminal = &mut terminal;
    let found = match cli.command {
        Command::List(command) => command.run(terminal),
        Command::Run(command) => command.run(terminal),
        Command::Compare(command) => command.run(terminal),
        Command::Sweep(command) => command.run(terminal),
        Command::Worker => worker::serve(),
        Command::Replay(command) => command.run(terminal),
        Command::Shrink(command) => command.run(terminal),
        Command::Check(command) => command.run(terminal),
        Command::Export(command) => command.run(terminal),
        Command::More(command) => command.run(terminal),
    }?;
    Ok(terminal.exit(found))
}
