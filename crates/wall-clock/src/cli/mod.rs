//! The subcommands that this crate adds to the command line.

mod outage_table;
mod power_loss_command;
mod real_command;

use crate::{CrashModelArg, NamedStore, RealRun, supervisor};
use clap::Subcommand;
use schism::run::{CompletedRun, RunOptions, System, UnmetRequirement};
use schism::scenario::Scenario;
use schism::scenario::is_program;
use schism_commands::help::example;
use schism_commands::{CliError, CliExtension, CommandStatus, Terminal};
use schism_system_file::spec::SystemSpec;

/// The subcommands for runs on real processes.
#[derive(Subcommand)]
pub enum RealCommands {
    /// Run a scenario against real processes, such as third-party stores, in real time
    #[command(after_help = example("real split-brain --system etcd --seed 7"))]
    Real(real_command::RealArgs),
    /// Supervise a run on real processes (internal)
    #[command(hide = true, name = supervisor::SUBCOMMAND)]
    Supervisor,
}

impl CliExtension for RealCommands {
    fn run(self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match self {
            RealCommands::Real(real) => return real.run(terminal),
            RealCommands::Supervisor => supervisor::run_supervisor_process()?,
        }
        Ok(CommandStatus::Expected)
    }
}

/// Loads a system file by name or path.
fn resolve_system(name: &str) -> Result<NamedStore, CliError> {
    if name.parse::<System>().is_ok_and(|system| system.program().is_none()) || is_program(name) {
        return Err(CliError::Usage(format!(
            "`{name}` runs only in the simulator, because it has no sockets of its own; use `run` or `compare`"
        )));
    }
    Ok(NamedStore { argument: name.to_owned(), spec: SystemSpec::load(name)? })
}

/// Performs one run in real time, showing a progress indicator.
fn run_with_progress(
    options: &RunOptions,
    scenario: &Scenario,
    system: &NamedStore,
    seed: u64,
    crash_model: CrashModelArg,
    terminal: &Terminal,
) -> Result<RealRun, CliError> {
    let bar = terminal
        .progress_bar(None, &format!("{}: {} s in real time", system.spec.name, scenario.timing.duration_ms / 1000));
    bar.enable_steady_tick(std::time::Duration::from_millis(500));
    let result = crate::run_on_real_processes(scenario, system, seed, crash_model, options);
    bar.finish_and_clear();
    result.map_err(|error| CliError::Harness(error.to_string()))
}

/// Prints the reasons why a run's figures in a table are unreliable, and returns `true` if there are any.
fn warn_if_unreliable(run: &CompletedRun, terminal: &mut Terminal) -> Result<bool, CliError> {
    let mut is_unreliable = false;
    for reason in &run.reasons {
        if matches!(reason.requirement, UnmetRequirement::Evidence(_)) {
            terminal.print_note(&format!("{}, seed {}: {}", run.outcome.system, run.outcome.seed, reason.message))?;
            is_unreliable = true;
        }
    }
    Ok(is_unreliable)
}

/// Returns the exit status of a command that prints a table.
fn table_status(has_failed: bool, is_unreliable: bool) -> CommandStatus {
    match (has_failed, is_unreliable) {
        (true, _) => CommandStatus::Violation,
        (false, true) => CommandStatus::Inconclusive,
        (false, false) => CommandStatus::Expected,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn help_examples_parse() {
        schism_commands::help::assert_examples_parse::<super::RealCommands>();
    }
}
