//! `schism table`: compares systems across scenarios.

mod comparison_table;
mod formatting;
mod metrics;
mod statistics;

use clap::Args;
use comparison_table::{ComparisonTable, SystemRow, TableSpec, adapt_scenario};
use metrics::RunMetrics;
use schism::rng::seed_range::{SEEDS_ENV_VAR, SeedRange};
use schism::run::{RunOptions, System, run};
use schism_commands::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use schism_commands::warn::warn_about_latency;
use schism_commands::{CliError, CommandStatus, JobsArg, ParameterArgs, Terminal, ensure_program_starts, parse_system};
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::json_lines;
use schism_core::sweep::{SweepControl, sweep};
use schism_viewer::{command_name, shell_quote};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The maximum number of seeds per cell. The metrics of every run are kept in memory.
const MAX_SEEDS: u64 = 1_000_000;

/// Arguments of `schism table`.
#[derive(Args)]
pub(crate) struct TableArgs {
    /// File that lists the systems, scenarios and metrics (see sims/tables/ for examples).
    file: PathBuf,
    /// Comma-separated systems, as for `compare` [default: those in the file].
    #[arg(long, value_delimiter = ',', value_parser = parse_system)]
    systems: Vec<System>,
    #[command(flatten)]
    parameters: ParameterArgs,
    /// Seeds to run per cell: a range such as 0..5, or a count starting at 0 [default: the count in the file].
    #[arg(long, env = SEEDS_ENV_VAR)]
    seeds: Option<SeedRange>,
    #[command(flatten)]
    jobs: JobsArg,
    /// Also write the table to FILE as Markdown.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

impl TableArgs {
    /// Returns the seeds to run in each cell.
    fn seeds(&self, spec: &TableSpec) -> Result<SeedRange, CliError> {
        let too_many = format!("a table can have at most {MAX_SEEDS} seeds per cell");
        match self.seeds {
            Some(seeds) if seeds.count() > MAX_SEEDS => Err(CliError::Usage(format!("--seeds: {too_many}"))),
            Some(seeds) => Ok(seeds),
            None if spec.seeds > MAX_SEEDS => Err(CliError::input(format!("{}: {too_many}", self.file.display()))),
            None => Ok(SeedRange::with_count(spec.seeds)),
        }
    }

    /// Returns the systems of the rows. `--systems` replaces those in `spec`.
    fn systems(&self, spec: &mut TableSpec) -> Result<Vec<System>, CliError> {
        let systems = if self.systems.is_empty() {
            spec.load_systems(&self.file)
                .map_err(|error| CliError::input(format!("{}: {error}", self.file.display())))?
        } else {
            spec.systems = self
                .systems
                .iter()
                .map(|system| SystemRow {
                    name: toml::Spanned::new(0..0, system.to_string()),
                    note: None,
                })
                .collect();
            self.systems.clone()
        };
        self.parameters
            .apply(&systems)?
            .into_iter()
            .map(ensure_program_starts)
            .collect()
    }

    /// Returns the command that writes the same table to `output`.
    fn markdown_command(&self, systems: &[System], seeds: SeedRange, output: &Path) -> String {
        let names: Vec<&str> = systems.iter().map(|system| system.name()).collect();
        let option = (!self.systems.is_empty()).then(|| format!(" --systems {}", shell_quote(&names.join(","))));
        let (input, option, seeds) = (self.file.display(), option.unwrap_or_default(), seeds.iter());
        format!(
            "{} table {input}{option} --seeds {seeds:?} --markdown {}",
            command_name(),
            output.display()
        )
    }

    /// Runs every cell and prints the table.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let invalid = |error| CliError::input(format!("{}: {error}", self.file.display()));
        let (mut spec, scenarios) = TableSpec::read(&self.file).map_err(invalid)?;
        let systems = self.systems(&mut spec)?;
        let inputs = spec
            .scenarios
            .iter()
            .flat_map(|column| [self.file.with_file_name(&column.name), (&column.name).into()]);
        ensure_no_overwrite(
            inputs.chain(scenario_inputs(
                &self.file.display().to_string(),
                &scenarios[0].clone().into(),
                &systems,
            )),
            &[("--markdown", &self.markdown)],
        )?;
        let seeds = self.seeds(&spec)?;
        for scenario in &scenarios {
            systems
                .iter()
                .for_each(|system| warn_about_latency(&scenario.settings, *system));
        }
        let names: Vec<String> = scenarios
            .iter()
            .map(|scenario| scenario.settings.name.clone())
            .collect();
        let mut table = ComparisonTable::new(spec, &systems, &scenarios, seeds.count());
        // Runs are numbered by system, scenario and seed; the seed changes fastest.
        let (first, seeds_per_cell, columns) = (seeds.iter().start, seeds.count(), scenarios.len());
        let coordinates = move |number: u64| {
            (
                (number / seeds_per_cell) as usize / columns,
                (number / seeds_per_cell) as usize % columns,
                first + number % seeds_per_cell,
            )
        };
        let rows = systems.clone();
        let job = move |number| {
            let (row, column, seed) = coordinates(number);
            let scenario = adapt_scenario(&scenarios[column], rows[row]);
            run(&scenario, rows[row], seed, &RunOptions::default()).map(|run| RunMetrics::from_run(&run))
        };
        let run_count = seeds_per_cell * table.cells().len() as u64;
        let (bar, mut results) = (terminal.progress_bar(run_count, "table"), BTreeMap::new());
        sweep(
            0..run_count,
            self.jobs.count(),
            job,
            &|| SweepControl::Continue,
            |number, result| {
                bar.inc(1);
                results.insert(number, result.and_then(|run| run.map_err(|error| error.to_string())));
                SweepControl::Continue
            },
        );
        bar.finish_and_clear();
        for (number, result) in results {
            let (row, column, seed) = coordinates(number);
            let failed = |problem| format!("{} under {}, seed {seed}: {problem}", systems[row], names[column]);
            table.add(row, column, result.map_err(failed).map_err(CliError::Harness)?);
        }
        if let Some(file) = &self.markdown {
            write_atomic(file, table.to_markdown(&self.markdown_command(&systems, seeds, file)))?;
        }
        if terminal.json {
            for cell in table.cells() {
                terminal.line(&json_lines::to_json_line("cell", cell));
            }
        } else {
            terminal.print(&table.to_text(terminal.style));
        }
        Ok(if table.is_as_expected() {
            CommandStatus::Expected
        } else {
            CommandStatus::Violation
        })
    }
}
