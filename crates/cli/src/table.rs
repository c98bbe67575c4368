//! `schism table`: compares systems across scenarios.

mod comparison_table;
mod formatting;
mod metrics;
mod statistics;

use clap::Args;
use comparison_table::{ComparisonTable, SystemRow, TableSpec, adapt_scenario};
use metrics::RunMetrics;
use schism_commands::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use schism_commands::warn::warn_about_latency;
use schism_commands::{CliError, CommandStatus, JobsArg, ParameterArgs, Terminal, ensure_program_starts, parse_system};
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::json_lines;
use schism_core::rng::seed_range::{SEEDS_ENV_VAR, SeedRange};
use schism_core::run::{RunOptions, System, run};
use schism_core::scenario::Scenario;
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

/// The cell and the seed of one run.
struct TableRun {
    row: usize,
    column: usize,
    seed: u64,
}

impl TableRun {
    /// Runs are numbered by system, scenario and seed; the seed changes fastest.
    fn from_number(number: u64, seeds: SeedRange, columns: usize) -> TableRun {
        let cell = (number / seeds.count()) as usize;
        TableRun {
            row: cell / columns,
            column: cell % columns,
            seed: seeds.iter().start + number % seeds.count(),
        }
    }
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
                    // The span is empty, because the name is not from the file.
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
        let mut command = format!("{} table {}", command_name(), self.file.display());
        if !self.systems.is_empty() {
            let names: Vec<&str> = systems.iter().map(|system| system.name()).collect();
            command += &format!(" --systems {}", shell_quote(&names.join(",")));
        }
        format!("{command} --seeds {:?} --markdown {}", seeds.iter(), output.display())
    }

    /// Runs every cell and prints the table.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let invalid = |error| CliError::input(format!("{}: {error}", self.file.display()));
        let (mut spec, scenarios) = TableSpec::read(&self.file).map_err(invalid)?;
        let systems = self.systems(&mut spec)?;

        self.ensure_inputs_are_kept(&spec, &scenarios, &systems)?;

        let seeds = self.seeds(&spec)?;
        for scenario in &scenarios {
            for system in &systems {
                warn_about_latency(&scenario.settings, *system);
            }
        }

        schism_core::progress::start_reporting();
        let mut table = ComparisonTable::new(spec, &systems, &scenarios, seeds.count());
        self.run_cells(&mut table, &systems, &scenarios, seeds, terminal)?;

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

    /// Checks that `--markdown` overwrites neither the table file, nor a scenario, nor a file of a system.
    fn ensure_inputs_are_kept(
        &self,
        spec: &TableSpec,
        scenarios: &[Scenario],
        systems: &[System],
    ) -> Result<(), CliError> {
        let mut inputs = Vec::new();
        for column in &spec.scenarios {
            // A scenario is looked up next to the table file, and then in the working directory.
            inputs.push(self.file.with_file_name(&column.name));
            inputs.push(PathBuf::from(&column.name));
        }

        let table_file = self.file.display().to_string();
        inputs.extend(scenario_inputs(&table_file, &scenarios[0].clone().into(), systems));
        ensure_no_overwrite(inputs, &[("--markdown", &self.markdown)])
    }

    /// Performs all runs in parallel, and adds them to `table` in a fixed order.
    fn run_cells(
        &self,
        table: &mut ComparisonTable,
        systems: &[System],
        scenarios: &[Scenario],
        seeds: SeedRange,
        terminal: &Terminal,
    ) -> Result<(), CliError> {
        // Each run has a number, which encodes its row (a system), its column (a scenario) and its seed.
        let owned_systems = systems.to_vec();
        let owned_scenarios = scenarios.to_vec();
        let job = move |number| {
            let TableRun { row, column, seed } = TableRun::from_number(number, seeds, owned_scenarios.len());
            let system = owned_systems[row];
            let scenario = adapt_scenario(&owned_scenarios[column], system);
            run(&scenario, system, seed, &RunOptions::default()).map(|completed| RunMetrics::from_run(&completed))
        };

        let run_count = seeds.count() * table.cells().len() as u64;
        let bar = terminal.progress_bar(run_count, "table");
        let mut results = BTreeMap::new();
        let never_stop = || SweepControl::Continue;
        sweep(0..run_count, self.jobs.count(), job, &never_stop, |number, result| {
            bar.inc(1);
            results.insert(number, result);
            SweepControl::Continue
        });
        bar.finish_and_clear();

        for (number, result) in results {
            let TableRun { row, column, seed } = TableRun::from_number(number, seeds, scenarios.len());
            let failed = |problem: &dyn std::fmt::Display| {
                let scenario = &scenarios[column].settings.name;
                CliError::Harness(format!("{} under {scenario}, seed {seed}: {problem}", systems[row]))
            };
            match result {
                Ok(Ok(metrics)) => table.add(row, column, metrics),
                Ok(Err(run_error)) => return Err(failed(&run_error)),
                Err(panic) => return Err(failed(&panic)),
            }
        }
        Ok(())
    }
}
