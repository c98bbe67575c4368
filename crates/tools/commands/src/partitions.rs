//! `schism partitions`: runs several systems under every partition of a small cluster.

use super::compare::{SystemsArg, comparison_status};
use super::exit_status::{CliError, CommandStatus};
use super::fault_args::FaultArgs;
use super::output_file_errors::DeferredWriteErrors;
use super::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use super::recording_files::{format_run_command, portable_scenario_arg};
use super::terminal::Terminal;
use super::{SimArg, load_input};
use crate::report::partition_grid::{PartitionCell, PartitionGrid, PartitionRow};
use clap::Args;
use schism_faults::enumeration::ScheduleBound;
use schism_report::compare::compare;
use schism_run::RunOptions;
use std::path::PathBuf;

/// Arguments of `schism partitions`.
#[derive(Args)]
pub(crate) struct PartitionsArgs {
    /// Scenario that provides the timeouts. `service` measures them, which suits a system file.
    #[arg(default_value = "small-cluster")]
    scenario: String,
    /// Number of nodes.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u8).range(2..=5))]
    nodes: u8,
    #[command(flatten)]
    systems: SystemsArg,
    #[command(flatten)]
    sim: SimArg,
    /// Write the picture as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

impl PartitionsArgs {
    /// Runs every partition on every system, and prints the picture.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        // The partition lasts long enough for each client to try every node after a failover.
        let bound = format!("nodes={},phases=1,length=6,links=partitions", self.nodes)
            .parse::<ScheduleBound>()
            .map_err(|error| CliError::Usage(error.to_string()))?;
        let faults = FaultArgs {
            random_sequences: false,
            enumerate: Some(bound.clone()),
        };

        let input = faults.apply(load_input(&self.scenario)?)?;
        let systems = self.systems.resolve(input.settings())?;
        let input_files = scenario_inputs(&self.scenario, &input, &systems);
        ensure_no_overwrite(input_files, &[("--html", &self.html)])?;
        let input = self.sim.apply(input, &systems)?;
        let arguments = portable_scenario_arg(&self.scenario) + &faults.to_options();
        let command = |system: &str, seed| format_run_command(&arguments, system, seed, input.settings().simulator());

        let mut rows = Vec::new();
        let mut statuses = Vec::new();
        let bar = terminal.progress_bar(bound.count(), &input.settings().name);
        for seed in bar.wrap_iter(0..bound.count()) {
            // In an enumeration, the seed is the number of a schedule. Its only phase is the partition.
            let groups = bound.schedule(seed)[0]
                .connectivity
                .groups(bound.nodes)
                .expect("the links are partitions");

            let mut cells = Vec::new();
            // Each system runs on its own, so that the times are scaled to it as in the command that replays a cell.
            for system in &systems {
                let comparison = compare(input.clone(), &[*system], seed, &RunOptions::default())?;
                statuses.push(comparison_status(&comparison));
                cells.push(PartitionCell::new(&comparison.runs[0], command(system.name(), seed)));
            }
            rows.push(PartitionRow::new(seed, &groups, cells));
        }
        bar.finish_and_clear();

        let grid = PartitionGrid {
            nodes: bound.nodes,
            rows,
        };
        terminal.print_report(&grid);

        let mut write_errors = DeferredWriteErrors::default();
        if let Some(path) = &self.html {
            write_errors.write_html(&grid.to_html(), path, terminal)?;
        }
        Ok(write_errors.final_status(worst_status(&statuses)))
    }
}

fn worst_status(statuses: &[CommandStatus]) -> CommandStatus {
    if statuses.contains(&CommandStatus::Violation) {
        CommandStatus::Violation
    } else if statuses.contains(&CommandStatus::Inconclusive) {
        CommandStatus::Inconclusive
    } else {
        CommandStatus::Expected
    }
}
