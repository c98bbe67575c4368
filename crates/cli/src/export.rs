//! `schism export`: converts a history for use with another checker, or a run for use with a trace viewer.

use super::history_input::{HistoryInputArgs, history_error, input_path};
use clap::{Args, ValueEnum};
use schism_checks::history::ColumnarHistory;
use schism_commands::help::with_system_names;
use schism_commands::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use schism_commands::report::perfetto_export::to_perfetto;
use schism_commands::{
    CliError, CommandStatus, ParameterArgs, SeedArg, SimArg, SystemArg, Terminal, load_input, parse_system,
};
use schism_models::history::formats::{self, FormatError, HistoryFileContents};
use schism_report::atomic_file::write_atomic;
use schism_run::{CompletedRun, RunOptions, System, execute, generate};
use schism_scenario::RunInput;
use std::path::PathBuf;

/// Arguments of `schism export`.
#[derive(Args)]
pub(crate) struct ExportArgs {
    /// History file to convert or, with --system, scenario to run.
    source: String,
    /// Output format.
    #[arg(long, value_enum)]
    to: ExportFormat,
    #[arg(help = with_system_names("Run the scenario with this system and export the result; a recording has its own"))]
    #[arg(long, value_parser = parse_system, conflicts_with_all = ["input_format", "input_limit"])]
    system: Option<System>,
    #[command(flatten)]
    parameters: ParameterArgs,
    #[command(flatten)]
    seed: SeedArg,
    #[command(flatten)]
    sim: SimArg,
    #[command(flatten)]
    input: HistoryInputArgs,
    /// Write to this file [default: standard output].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// An export format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum ExportFormat {
    /// Jepsen's EDN events; those of a key-value store have independent keys.
    Jepsen,
    /// Porcupine's operations as JSON.
    Porcupine,
    /// JSON lines, as read by `schism check`.
    Json,
    /// The entire run as a Chrome trace, for ui.perfetto.dev; requires --system.
    Perfetto,
}

impl ExportArgs {
    /// Writes the history or run in the requested format.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let system_arg = SystemArg {
            system: self.system,
            parameters: self.parameters.clone(),
        };
        let scenario = self.load_scenario(&system_arg)?;
        ensure_no_overwrite([input_path(&self.source)], &[("--out", &self.out)])?;

        // The source is either a scenario or recording to simulate, or a history file.
        let simulated = match scenario {
            Some(scenario) => Some(self.simulate(scenario, &system_arg)?),
            None => None,
        };

        let columns = || match &simulated {
            Some(run) => Ok(ColumnarHistory::from(&run.history)),
            None => self.read_history(terminal),
        };
        let other_model = simulated.as_ref().filter(|run| !run.history.is_key_value());
        let text = match (self.to, other_model) {
            (ExportFormat::Jepsen, Some(run)) => formats::write_calls_as_edn(&run.history, &run.final_reads),
            (ExportFormat::Json, Some(run)) => formats::write_calls_as_json(&run.history, &run.final_reads),
            (ExportFormat::Porcupine, Some(run)) => {
                return Err(CliError::Usage(format!(
                    "{} is not a key-value store, and only that has a form for porcupine; use --to jepsen or --to json",
                    run.outcome.system
                )));
            }
            (ExportFormat::Jepsen, None) => formats::write_jepsen(&columns()?),
            (ExportFormat::Porcupine, None) => formats::write_porcupine(&columns()?),
            (ExportFormat::Json, None) => formats::write_json(&columns()?),
            (ExportFormat::Perfetto, _) => simulated.as_ref().map(to_perfetto).ok_or_else(|| {
                CliError::Usage(
                    "this format requires a simulated run, not a history; pass a recording, or a scenario and --system"
                        .into(),
                )
            })?,
        };

        match &self.out {
            Some(path) => write_atomic(path, text)?,
            None => terminal.print(&text),
        }
        Ok(CommandStatus::Expected)
    }

    /// Loads the source as a scenario or a recording. Returns `None` if it is to be read as a history.
    fn load_scenario(&self, system_arg: &SystemArg) -> Result<Option<RunInput>, CliError> {
        let has_system = system_arg.selected()?.is_some();
        if !has_system && !self.source.ends_with(".toml") {
            return Ok(None);
        }

        let input = load_input(&self.source)?;
        let can_run = has_system || input.recording().is_some();
        Ok(can_run.then_some(input))
    }

    fn simulate(&self, scenario: RunInput, system_arg: &SystemArg) -> Result<CompletedRun, CliError> {
        let system = system_arg.resolve(&scenario)?;
        let seed = self.seed.resolve(&scenario);
        let inputs = scenario_inputs(&self.source, &scenario, &[system]);
        ensure_no_overwrite(inputs, &[("--out", &self.out)])?;
        let scenario = self.sim.apply(scenario, &[system])?;

        let spec = generate(scenario, system, seed)?;
        Ok(execute(&spec, system, &RunOptions::default())?)
    }

    fn read_history(&self, terminal: &Terminal) -> Result<ColumnarHistory, CliError> {
        match self.input.read(&self.source, terminal)? {
            HistoryFileContents::Register(columns) => Ok(columns),
            // The history is only converted, not checked.
            HistoryFileContents::Events(history) => {
                history.into_register(true).map_err(|FormatError { line, reason }| {
                    let reason = format!("{reason}; only register histories can be converted");
                    history_error(&self.source, FormatError { line, reason })
                })
            }
        }
    }
}
