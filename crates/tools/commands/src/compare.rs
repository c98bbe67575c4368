//! `schism compare`: runs several systems with the same faults and workload.

use super::exit_status::{CliError, CommandStatus};
use super::help::with_system_names;
use super::output_file_errors::DeferredWriteErrors;
use super::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use super::recording_files;
use super::terminal::Terminal;
use super::warn::warn;
use super::{ParameterArgs, ScenarioArgs, SeedArg, SimArg, ensure_program_starts, parse_system};
use crate::report::system_comparison::ComparisonReport;
use crate::{default_stores, hand_over};
use clap::Args;
use schism_report::compare::{SystemComparison, compare};
use schism_report::html::render_html_report;
use schism_report::recording_file::{recording_file_name, save_run};
use schism_report::{command_name, shell_quote};
use schism_run::{System, SystemKind};
use schism_scenario::RunSettings;
use schism_sim::sim::SimulatorKind;
use std::path::PathBuf;

/// The `--systems` and `--set` options.
#[derive(Args)]
pub(crate) struct SystemsArg {
    #[arg(long, value_delimiter = ',', value_parser = parse_system)]
    #[arg(help = with_system_names(
        "Comma-separated systems [default: the built-in ones with an expectation in the scenario]"
    ))]
    systems: Vec<System>,
    #[command(flatten)]
    parameters: ParameterArgs,
}

impl SystemsArg {
    /// Returns the selected systems, or else the default ones for `settings`.
    pub(crate) fn resolve(&self, settings: &RunSettings) -> Result<Vec<System>, CliError> {
        let selected = self.parameters.apply(&self.systems)?;
        if selected.is_empty() {
            Ok(default_systems(settings))
        } else {
            selected.into_iter().map(ensure_program_starts).collect()
        }
    }
}

/// Arguments of `schism compare`.
#[derive(Args)]
pub(crate) struct CompareArgs {
    #[command(flatten)]
    scenario_args: ScenarioArgs,
    #[command(flatten)]
    systems: SystemsArg,
    #[command(flatten)]
    seed: SeedArg,
    #[command(flatten)]
    sim: SimArg,
    /// Show all metrics, certificates and faults.
    #[arg(long, short)]
    verbose: bool,
    /// Write a recording of each run to this directory.
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Write the comparison as a self-contained HTML report.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

impl CompareArgs {
    /// Runs every system and prints the comparison.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let input = self.scenario_args.load()?;
        let systems = self.systems.resolve(input.settings())?;
        let input_files = scenario_inputs(&self.scenario_args.scenario, &input, &systems);
        ensure_no_overwrite(&input_files, &[("--html", &self.html)])?;

        let seed = self.seed.resolve(&input);
        let input = self.sim.apply(input, &systems)?;
        let options = self
            .scenario_args
            .run_options()
            .with_message_descriptions(self.html.is_some());
        let comparison = compare(input.clone(), &systems, seed, &options)?;

        let mut write_errors = DeferredWriteErrors::default();
        if let Some(dir) = &self.out {
            // The name of a recording is known only after its run.
            let paths: Vec<PathBuf> = comparison
                .runs
                .iter()
                .map(|run| dir.join(recording_file_name(&run.to_recording(), "")))
                .collect();
            for path in &paths {
                ensure_no_overwrite(&input_files, &[("--out", &Some(path.clone())), ("--html", &self.html)])?;
            }
            let written = write_recordings(&comparison, &paths);
            write_errors.warn_on_error(written, "choose another directory with --out")?;
        }

        terminal.print_report(&ComparisonReport {
            comparison: &comparison,
            verbose: self.verbose,
        });

        if let Some(path) = &self.html {
            let arguments = self.reproduce_args(&systems, seed, input.settings().simulator());
            let command = format!("{} {arguments}", command_name());
            let page = render_html_report(&comparison.runs, Some(&comparison), &command);
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(write_errors.final_status(comparison_status(&comparison)))
    }

    /// Returns the arguments that reproduce this comparison.
    fn reproduce_args(&self, systems: &[System], seed: u64, simulator: SimulatorKind) -> String {
        let scenario = recording_files::portable_scenario_arg(&self.scenario_args.scenario);
        let mut args = format!("compare {scenario} --seed {seed} --sim {simulator}");
        if !self.systems.systems.is_empty() {
            let names: Vec<String> = systems.iter().map(|system| shell_quote(system.name())).collect();
            args.push_str(&format!(" --systems {}", names.join(",")));
        }
        args
    }
}

fn write_recordings(comparison: &SystemComparison, paths: &[PathBuf]) -> Result<(), CliError> {
    for (run, path) in comparison.runs.iter().zip(paths) {
        save_run(run, path)?;
        warn(&format!(
            "recorded: {}",
            recording_files::format_replay_command(path, &run.outcome.system)
        ));
    }
    Ok(())
}

/// Returns the systems to compare by default: the stores and designs for which the scenario states an expected result. If
/// there are no such systems, they are the stores.
fn default_systems(settings: &RunSettings) -> Vec<System> {
    hand_over::require_designs(settings);
    let mut systems = System::all();
    systems.retain(|system| matches!(system.kind(), SystemKind::Store | SystemKind::Design));
    systems.retain(|system| settings.expect.contains_key(system.name()));
    if systems.is_empty() { default_stores() } else { systems }
}

/// Returns the exit status of a comparison. An unmet expectation takes precedence over an inconclusive run.
pub fn comparison_status(comparison: &SystemComparison) -> CommandStatus {
    if comparison.as_expected {
        CommandStatus::Expected
    } else if comparison.unexpected.is_empty() {
        CommandStatus::Inconclusive
    } else {
        CommandStatus::Violation
    }
}
