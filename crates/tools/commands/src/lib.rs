//! The `schism` command line: argument parsing, exit codes and progress output, with one module per subcommand.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! [`main`] runs the command line, with the subcommands that other crates add through [`CliExtension`]. The `schism`
//! executable in `crates/cli` combines them all. In a checkout, `cargo run` starts a smaller one: see [`hand_over`].

#[cfg(not(any(tokio_unstable, doc)))]
compile_error!(
    "schism must be built with `--cfg tokio_unstable`, or seeds do not replay. The repository's \
     .cargo/config.toml sets it, but RUSTFLAGS or your own config overrides that, so add `--cfg tokio_unstable` \
     there. Outside the repository, run: RUSTFLAGS=--cfg=tokio_unstable cargo install schism-cli"
);

mod args_or_subcommand;
mod breakpoint;
mod ci_reports;
mod compare;
mod determinism_check;
mod exit_status;
mod fault_args;
pub mod hand_over;
pub mod help;
mod list;
mod markdown;
pub mod output_file_errors;
pub mod overwrite_guard;
mod parameter_args;
mod partitions;
mod present;
pub mod recording_files;
mod replay;
mod replay_batch;
mod replay_comparison;
pub mod report;
mod run;
mod run_output;
mod seed_arg;
mod seed_results;
mod seed_runner;
mod shrink;
mod stop_signals;
mod sweep;
mod sweep_limits;
mod sweep_log_writer;
mod sweep_merge;
mod sweep_results;
mod terminal;
#[cfg(test)]
mod test_fixtures;
pub mod warn;
mod worker_process;
mod workers;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::error::ErrorKind;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use help::{example, with_system_names};
use schism_report::terminal_style::wrap_with_prefix;
use schism_run::systems::ExecutorRequirement;
use schism_run::{RunOptions, System, SystemError, SystemKind};
use schism_scenario::name_suggestions::similar_name;
use schism_scenario::system_names::starts_programs;
use schism_scenario::{Recording, RunInput, is_injected_bug, is_system_file};
use schism_sim::sim::SimulatorKind;
use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use sweep_merge::SweepSubcommand;

pub use args_or_subcommand::ArgsOrSubcommand;
pub use compare::comparison_status as comparison_exit;
pub use exit_status::{CliError, CommandStatus};
pub use parameter_args::ParameterArgs;
pub use present::load_deck;
pub use seed_arg::SeedArg;
pub use terminal::Terminal;
#[cfg(target_os = "linux")]
pub use worker_process::limit_memory;

/// Subcommands that another crate adds to the command line.
pub trait CliExtension: Subcommand {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Returns an error if the subcommand fails. The error determines the exit code.
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError>;
}

#[derive(Parser)]
#[command(name = "schism", bin_name = "schism", about = ABOUT, version)]
#[command(max_term_width = schism_report::terminal_style::LINE_WIDTH, after_help = AFTER_HELP)]
struct Cli<M: CliExtension> {
    #[command(subcommand)]
    command: Command<M>,
    #[command(flatten)]
    output: OutputArgs,
}

const ABOUT: &str = "A deterministic testbed for consensus and replication under network failures";

const AFTER_HELP: &str = "\
Seeds are decimal, 0x hex, or a 40-digit git SHA. Seed ranges are 0..500 (end
excluded), 500 (a count), or 17+500 (a start and a count).
Exit codes: 0 as expected, 1 violation, 2 inconclusive, 64 usage error, 65
invalid input file, 70 nondeterminism or internal error.
Set SCHISM_LOG=info (or a filter such as openraft=debug) to log to stderr, and
NO_COLOR to disable colour.";

#[derive(Subcommand)]
enum Command<M: CliExtension> {
    /// List the scenarios and systems, or describe one scenario.
    #[command(after_help = example("list split-brain"))]
    List(list::ListArgs),
    /// Run one system with one seed.
    #[command(after_help = example("run split-brain --system raft --seed 7"))]
    Run(run::RunArgs),
    /// Run several systems with the same faults and workload, and compare the results.
    #[command(after_help = example("compare split-brain --seed 7"))]
    Compare(compare::CompareArgs),
    /// Draw which nodes serve, and where there is split-brain, under every partition of a small cluster.
    #[command(after_help = example("partitions --nodes 3 --html partitions.html"))]
    Partitions(partitions::PartitionsArgs),
    /// Write the slides of a class that compares Raft and dual-primary.
    #[command(after_help = example("present --html class.html"))]
    Present(present::PresentArgs),
    /// Run one system with many seeds in parallel.
    #[command(after_help = example("sweep chaos --system raft --seeds 0..100"))]
    Sweep(ArgsOrSubcommand<sweep::SweepArgs, SweepSubcommand>),
    /// Search for failures of one system, with clusters and faults that are fitted to it.
    ///
    /// Short for `sweep service --sim fast --time-limit 5m`. With --seeds, there is no time limit by default.
    #[command(after_help = example("fuzz --system dual-primary --until-failure"))]
    #[command(mut_arg("scenario", |scenario| scenario.required(false).default_value("service")))]
    Fuzz(Box<sweep::SweepArgs>),
    /// Run the seeds requested on standard input (used internally by sweep).
    #[command(hide = true)]
    Worker,
    /// Replay a recording, or a directory of recordings, and report any divergence.
    #[command(after_help = example("replay sims/regressions"))]
    Replay(replay::ReplayArgs),
    /// Minimize a failing run while the same check still fails.
    #[command(after_help = example("shrink split-brain --system dual-primary"))]
    Shrink(shrink::ShrinkArgs),
    #[command(flatten)]
    Extension(M),
}

/// Global output options.
#[derive(Args, Clone, Copy)]
struct OutputArgs {
    /// Output format.
    #[arg(long, global = true, help_heading = help::GLOBAL_HEADING, value_enum, default_value_t = OutputFormat::Text)]
    format: OutputFormat,
    /// Print only ASCII, regardless of the locale.
    #[arg(long, global = true, help_heading = help::GLOBAL_HEADING)]
    ascii: bool,
}

/// An output format.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum OutputFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line, with the summary last.
    Json,
}

/// The arguments that select a scenario and its checker budget.
#[derive(Args)]
pub struct ScenarioArgs {
    /// Name of a built-in scenario (see `schism list`), or path to a scenario file or a recording.
    pub scenario: String,
    /// Step limit for the search checker; reaching it makes the verdict inconclusive.
    #[arg(long, value_name = "STEPS")]
    pub check_steps: Option<u64>,
}

impl ScenarioArgs {
    /// Loads the scenario or recording.
    ///
    /// # Errors
    /// Returns an error if the scenario does not exist or is invalid.
    pub fn load(&self) -> Result<RunInput, CliError> {
        load_input(&self.scenario)
    }

    /// Returns the run options for these arguments.
    pub fn run_options(&self) -> RunOptions {
        run_options(self.check_steps)
    }
}

/// Loads a scenario or a recording by name or path.
///
/// # Errors
/// Returns an error if the scenario does not exist, is invalid, or refers to an unknown system.
pub fn load_input(name_or_path: &str) -> Result<RunInput, CliError> {
    let systems = hand_over::system_names();
    Ok(schism_scenario::load_input(name_or_path, Some(&systems))?)
}

/// Loads the recording in `file`.
fn load_recording(file: &str) -> Result<Recording, CliError> {
    Ok(load_input(file)?.into_recording(file)?)
}

/// Returns the default run options, with the search checker's step limit set to `check_steps` if given.
pub(crate) fn run_options(check_steps: Option<u64>) -> RunOptions {
    let mut options = RunOptions::default();
    options.budget.steps = check_steps.unwrap_or(options.budget.steps);
    options
}

/// The `--sim` option.
#[derive(Args, Clone, Copy)]
pub struct SimArg {
    /// Simulator to use [default: the one in the scenario or recording, otherwise turmoil].
    #[arg(long, value_parser = simulator_parser())]
    pub sim: Option<SimulatorKind>,
}

fn simulator_parser() -> impl TypedValueParser<Value = SimulatorKind> {
    PossibleValuesParser::new(<SimulatorKind as strum::VariantNames>::VARIANTS).try_map(|name| name.parse())
}

impl SimArg {
    /// Sets the scenario's simulator to the requested one, and returns the scenario. If no simulator was requested,
    /// chooses one that can run all of `systems`. Adds the systems' own expectations, and warns if the scenario's
    /// latencies are too high for one of them.
    ///
    /// # Errors
    /// Returns an error if turmoil is requested for a system that cannot run on it, or if expectations conflict.
    pub fn apply(self, mut input: RunInput, systems: &[System]) -> Result<RunInput, CliError> {
        let is_recording = input.recording().is_some();
        let settings = input.settings_mut();
        for system in systems {
            // A recording already has the expectation that applied to its run.
            if !is_recording {
                system.add_expectation(settings)?;
            }
            warn::warn_about_latency(settings, *system);
        }

        let needs_fast =
            |system: &&System| system.instantiate(settings).cluster.properties().executor == ExecutorRequirement::Fast;
        let simulator = match (self.sim, systems.iter().find(needs_fast)) {
            (Some(SimulatorKind::Turmoil), Some(system)) => {
                return Err(CliError::Usage(format!("`{system}` cannot run on turmoil: omit --sim")));
            }
            (Some(simulator), _) => simulator,
            (None, Some(_)) => SimulatorKind::Fast,
            (None, None) => settings.simulator(),
        };
        settings.sim = Some(simulator);
        Ok(input)
    }
}

/// The `--system` and `--set` options.
#[derive(Args, Clone)]
pub struct SystemArg {
    /// The system, before `parameters` are applied to it.
    #[arg(long, value_parser = parse_system)]
    #[arg(help = with_system_names("System to run [default: the one in the recording, otherwise the first value]"))]
    pub system: Option<System>,
    /// The values for the parameters of a system file.
    #[command(flatten)]
    pub parameters: ParameterArgs,
}

impl SystemArg {
    /// Returns the system that the options select, if any.
    ///
    /// # Errors
    /// Returns an error if a parameter is invalid.
    pub fn selected(&self) -> Result<Option<System>, CliError> {
        Ok(self.parameters.apply(self.system.as_slice())?.pop())
    }

    /// Returns the system to run. In order of precedence, this is the system given by `--system`, the system recorded
    /// in the scenario, or the first of [`default_stores`].
    ///
    /// # Errors
    /// Returns an error if the system is unknown or its program fails to start.
    pub fn resolve(&self, input: &RunInput) -> Result<System, CliError> {
        let system = match (self.selected()?, input.recording()) {
            (Some(system), _) => system,
            (None, Some(recording)) => recorded_system(&recording.system)?,
            (None, None) => default_store()?,
        };
        ensure_program_starts(system)
    }
}

/// Returns the registered systems that commands use by default.
pub fn default_stores() -> Vec<System> {
    System::all()
        .into_iter()
        .filter(|system| system.kind() == SystemKind::Store)
        .collect()
}

/// Returns the first of [`default_stores`].
fn default_store() -> Result<System, CliError> {
    default_stores()
        .first()
        .copied()
        .ok_or_else(|| CliError::Harness("this executable has registered no store".into()))
}

/// Looks up a system by a name that may contain a command line.
fn find_system(name: &str) -> Result<System, SystemError> {
    hand_over::require_systems([name]);
    System::from_trusted_name(name)
}

/// Looks up the system that a recording names. The recording may come from someone else, so it can start no program.
fn recorded_system(name: &str) -> Result<System, CliError> {
    if starts_programs(name) {
        let option = recording_files::system_option(name);
        let problem = if is_system_file(name) {
            format!("the recording needs the system file {name}; to run the programs in that file")
        } else {
            "the recording needs an external program; to start it".to_owned()
        };
        return Err(CliError::Usage(format!("{problem}, pass{option}")));
    }

    hand_over::require_systems([name]);
    let unknown = |_| CliError::input(format!("the recording uses the unknown system `{name}`"));
    name.parse::<System>().map_err(unknown)
}

/// Returns `system` after checking that its external program, if any, starts. Without this check, a broken program
/// would only show up as crashes of all nodes in every run.
///
/// # Errors
/// Returns an error if the system is an external program that fails to start.
pub fn ensure_program_starts(system: System) -> Result<System, CliError> {
    if let Some(program) = system.program() {
        (program.check_starts)().map_err(|error| CliError::Usage(error.to_string()))?;
    }
    Ok(system)
}

/// The maximum of an option in seconds, about 30 years. Such a duration can be converted to nanoseconds.
pub const MAX_SECONDS: u64 = 1_000_000_000;

/// The maximum number of parallel jobs. Each needs a thread, and may need a process.
const MAX_JOBS: i64 = 1024;

/// The `--jobs` option.
#[derive(Args, Clone, Copy)]
pub struct JobsArg {
    /// Number of parallel jobs; does not affect results [default: number of CPUs].
    #[arg(long, env = "SCHISM_JOBS", value_parser = clap::value_parser!(u16).range(1..=MAX_JOBS))]
    jobs: Option<u16>,
}

impl JobsArg {
    /// Returns the number of parallel jobs.
    pub fn count(self) -> usize {
        match self.jobs {
            Some(jobs) => usize::from(jobs),
            None => std::thread::available_parallelism().map_or(1, usize::from),
        }
    }
}

/// Parses a system name. If the name is unknown, the error suggests a similar one. The command line is trusted input,
/// so the name may refer to an external program.
///
/// # Errors
/// Returns an error if there is no such system, or if its file or command line is invalid.
pub fn parse_system(text: &str) -> Result<System, Box<dyn Error + Send + Sync>> {
    find_system(text).map_err(|error| match error {
        SystemError::Unknown(_) if !text.contains(':') || is_injected_bug(text) => {
            let names = hand_over::system_names();
            let suggestion =
                similar_name(text, &names).map_or(String::new(), |name| format!("did you mean `{name}`? "));
            let help = format!(
                "{suggestion}`{} list --all` shows the systems",
                schism_report::command_name()
            );
            format!("unknown system `{text}`\n{}", wrap_with_prefix("  ", &help, 2)).into()
        }
        error => error.into(),
    })
}

/// Parses the process's arguments and runs the subcommand. `M` holds the subcommands that other crates add.
pub fn main<M: CliExtension>() -> ExitCode {
    run_command_line::<M>(Cli::<M>::command())
}

fn parse_command_line<M: CliExtension>(mut parser: clap::Command) -> Result<Cli<M>, clap::Error> {
    let matches = parser
        .try_get_matches_from_mut(std::env::args_os())
        .map_err(|error| args_or_subcommand::correct_surplus_argument(error, &parser))?;
    Cli::<M>::from_arg_matches(&matches).map_err(|error| error.format(&mut parser))
}

/// Prints the error, or the help or version that it stands for, and returns the exit status.
fn report_parse_error(error: &clap::Error) -> CommandStatus {
    if let Some(SystemError::InvalidFile(message)) = error.source().and_then(<dyn Error>::downcast_ref) {
        CliError::input(message).print();
        return CommandStatus::Input;
    }

    // Printing fails only if the pipe is closed, in which case the error cannot be reported.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => CommandStatus::Expected,
        _ => CommandStatus::Usage,
    }
}

fn run_command_line<M: CliExtension>(parser: clap::Command) -> ExitCode {
    let cli = match parse_command_line::<M>(help::arrange(parser)) {
        Ok(cli) => cli,
        Err(error) => return report_parse_error(&error).into(),
    };

    // A panic on any thread is an internal error. Its message is already on stderr.
    let result = catch_unwind(AssertUnwindSafe(|| dispatch(cli)));
    let result = result.unwrap_or_else(|_| Err(CliError::Harness("schism panicked; see the message above".into())));
    match result {
        Ok(status) => status.into(),
        Err(cli_error) => {
            let status = cli_error.status();
            cli_error.print();
            status.into()
        }
    }
}

fn dispatch<M: CliExtension>(cli: Cli<M>) -> Result<CommandStatus, CliError> {
    terminal::start_logging()?;
    let terminal = &mut Terminal::new(cli.output);
    // Some commands of extensions enter a user namespace, which a process with several threads cannot do. A worker
    // decides once it knows its system.
    if !matches!(cli.command, Command::Extension(_) | Command::Worker) {
        schism_run::progress::start_reporting();
    }

    let status = match cli.command {
        Command::List(command) => command.run(terminal),
        Command::Run(command) => command.run(terminal),
        Command::Compare(command) => command.run(terminal),
        Command::Partitions(command) => command.run(terminal),
        Command::Present(command) => command.run(terminal),
        Command::Sweep(ArgsOrSubcommand::Args(command)) => command.run(terminal),
        Command::Sweep(ArgsOrSubcommand::Subcommand(SweepSubcommand::Merge(command))) => command.run(terminal),
        Command::Fuzz(command) => command.with_fuzz_defaults().run(terminal),
        Command::Worker => worker_process::serve(),
        Command::Replay(command) => command.run(terminal),
        Command::Shrink(command) => command.run(terminal),
        Command::Extension(command) => command.run(terminal),
    }?;
    Ok(terminal.finish(status))
}
