//! `schism compare`: runs several systems with the same faults and workload.

use super::exit::{CliError, CommandStatus};
use super::recordings::{self, shell_quote};
use super::terminal::Terminal;
use super::warn::warn;
use super::write_errors::WriteErrors;
use super::{ScenarioArgs, SeedArg, SimArg, ensure_starts, parse_system, scenario_program};
use crate::report::comparison::ComparisonReport;
use clap::Args;
use schism::report::html::render_html_report;
use schism::run::System;
use schism::run::{Simulator, SystemComparison, compare};
use schism::scenario::Scenario;
use schism_viewer::Program;
use std::path::Path;

/// Arguments of `schism compare`.
#[derive(Args)]
pub(crate) struct CompareArgs {
    #[command(flatten)]
    scenario_args: ScenarioArgs,
    /// Comma-separated systems to compare [default: those with an expectation in the scenario].
    #[arg(long, value_delimiter = ',', value_parser = parse_system)]
    systems: Vec<System>,
    #[command(flatten)]
    seed: SeedArg,
    #[command(flatten)]
    sim: SimArg,
    /// Show all metrics, certificates and faults.
    #[arg(long, short)]
    verbose: bool,
    /// Write a recording of each run to this directory.
    #[arg(long, value_name = "DIR")]
    out: Option<std::path::PathBuf>,
    /// Write the comparison as a self-contained HTML report.
    #[arg(long, value_name = "FILE")]
    html: Option<std::path::PathBuf>,
}

impl CompareArgs {
    /// Runs every system and prints the comparison.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let scenario = self.scenario_args.load()?;
        let systems = if self.systems.is_empty() {
            default_systems(&scenario)?
        } else {
            self.systems.iter().map(|system| ensure_starts(*system)).collect::<Result<_, _>>()?
        };
        let seed = self.seed.resolve(&scenario);
        let scenario = self.sim.apply(scenario, &systems)?;
        let compared = compare(&scenario, &systems, seed, &self.scenario_args.options())?;
        let mut write_errors = WriteErrors::default();
        if let Some(dir) = &self.out {
            write_errors.warn_on_error(self.write(&compared, dir), "choose another directory with --out")?;
        }
        terminal.report(&ComparisonReport { comparison: &compared, verbose: self.verbose })?;
        if let Some(path) = &self.html {
            let command = format!("{} {}", Program::current(), self.args(seed, scenario.simulator()));
            let page = render_html_report(&compared.runs, Some(&compared), &command);
            write_errors.warn_on_error(
                recordings::write_html_report(&page, path, terminal),
                "choose another file with --html",
            )?;
        }
        Ok(write_errors.status(exit_status(&compared)))
    }

    /// Returns the arguments that reproduce this comparison.
    fn args(&self, seed: u64, simulator: Simulator) -> String {
        let scenario = recordings::portable_scenario_arg(&self.scenario_args.scenario);
        let mut again = format!("compare {scenario} --seed {seed} --sim {simulator}");
        if !self.systems.is_empty() {
            let names: Vec<String> = self.systems.iter().map(|system| shell_quote(system.name())).collect();
            again.push_str(&format!(" --systems {}", names.join(",")));
        }
        again
    }

    fn write(&self, compared: &SystemComparison, dir: &Path) -> Result<(), CliError> {
        for run in &compared.runs {
            let path = dir.join(schism::report::recording::file_name(&run.to_recording(), ""));
            schism::report::recording::save_run(run, &path)?;
            warn(&format!("recorded: {}", recordings::replay_command(&path)));
        }
        Ok(())
    }
}

/// Returns the systems to compare by default: `raft` and the scenario's external program if it has one, otherwise the
/// systems with an expectation, otherwise `raft` and `dual-primary`.
fn default_systems(scenario: &Scenario) -> Result<Vec<System>, CliError> {
    if let Some(program) = scenario_program(scenario)? {
        return Ok(vec![System::RAFT, program]);
    }
    let mut named = System::all();
    named.retain(|system| scenario.expect.contains_key(system.name()));
    Ok(if named.is_empty() { vec![System::RAFT, System::DUAL_PRIMARY] } else { named })
}

/// Returns the exit status of a comparison. An unmet expectation takes precedence over an inconclusive run.
pub fn exit_status(compared: &SystemComparison) -> CommandStatus {
    if compared.as_expected {
        CommandStatus::Expected
    } else if compared.unexpected.is_empty() {
        CommandStatus::Inconclusive
    } else {
        CommandStatus::Violation
    }
}
