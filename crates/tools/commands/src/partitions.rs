//! `schism partitions`: runs several systems under every partition of a small cluster.

use super::compare::SystemsArg;
use super::exit_status::{CliError, CommandStatus};
use super::fault_args::FaultArgs;
use super::output_file_errors::DeferredWriteErrors;
use super::overwrite_guard::{ensure_no_overwrite, scenario_inputs};
use super::recording_files::{format_run_command, portable_scenario_arg};
use super::terminal::Terminal;
use super::worker_process::WorkerRequest;
use super::workers::{WorkerLimits, Workers};
use super::{JobsArg, SimArg, load_input};
use crate::report::partition_grid::{PartitionActivity, PartitionCell, PartitionGrid, PartitionRow};
use clap::Args;
use schism_faults::enumeration::ScheduleBound;
use schism_report::compare::unmet_expectations;
use schism_run::{RunError, RunOptions, RunOutcome};
use schism_scenario::Generator;
use schism_search::runner::Capture;
use schism_search::tally::{Assessment, SearchKind, SeedTally, TallyRule};
use schism_search::{CaseSource, Search, SearchControl};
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
    #[command(flatten)]
    jobs: JobsArg,
    #[command(flatten)]
    worker_limits: WorkerLimits,
    /// Write the picture as a self-contained HTML page.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// The runs of one system, with one seed for each partition.
struct PartitionCases {
    workers: Workers,
    generator: Generator,
}

struct PartitionRun {
    outcome: RunOutcome,
    activity: PartitionActivity,
    meets_expectations: bool,
}

impl CaseSource for PartitionCases {
    type Run = PartitionRun;

    fn run(&self, seed: u64, is_needed: &(dyn Fn() -> bool + Sync)) -> Result<PartitionRun, RunError> {
        let spec = self.generator.generate(seed)?;
        let request = WorkerRequest {
            observes_partition: true,
            ..WorkerRequest::new((&spec).into(), Capture::default())
        };
        let response = self.workers.call(&request, is_needed)?;

        let outcome = response.summary.outcome;
        Ok(PartitionRun {
            meets_expectations: unmet_expectations(&spec.settings, &outcome).is_empty(),
            activity: response.partition.expect("the activity was requested"),
            outcome,
        })
    }

    fn assess<'a>(&self, run: &'a PartitionRun) -> Assessment<'a> {
        Assessment::from_expectation(&run.outcome, run.meets_expectations)
    }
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
        for system in &systems {
            self.worker_limits.ensure_applicable(*system)?;
        }
        let input_files = scenario_inputs(&self.scenario, &input, &systems);
        ensure_no_overwrite(input_files, &[("--html", &self.html)])?;
        let input = self.sim.apply(input, &systems)?;
        let arguments = portable_scenario_arg(&self.scenario) + &faults.to_options();
        let command = |system: &str, seed| format_run_command(&arguments, system, seed, input.settings().simulator());

        let mut rows = list_rows(&bound);
        let mut tally = SeedTally::new(TallyRule::new(SearchKind::ListedFaults));
        let bar = terminal.progress_bar(bound.count() * systems.len() as u64, &input.settings().name);
        for system in systems {
            // Each system has its own generator, so that the times are scaled to it as in the command that replays a cell.
            let workers = Workers::new(system, &RunOptions::default(), self.worker_limits);
            let generator = workers.create_generator(&input)?;
            let cases = PartitionCases { workers, generator };

            // The picture needs every cell, so a run without a verdict ends the command.
            let mut search_result = Ok(());
            Search::new(&cases, self.jobs.count()).run(0..bound.count(), &mut tally, |_, case| {
                let seed = case.report.seed;
                let replay = command(system.name(), seed);
                match case.result {
                    Ok(run) => {
                        let cell = PartitionCell::new(&run.outcome, run.activity, replay);
                        rows[seed as usize].cells.push(cell);
                        bar.inc(1);
                        SearchControl::Continue
                    }
                    Err(error) => {
                        search_result = Err(RunError::new(error.class, format!("{error}\nreproduce: {replay}")));
                        SearchControl::Stop
                    }
                }
            });
            search_result?;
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
        Ok(write_errors.final_status(tally.verdict().into()))
    }
}

fn list_rows(bound: &ScheduleBound) -> Vec<PartitionRow> {
    let mut rows = Vec::new();
    for seed in 0..bound.count() {
        // In an enumeration, the seed is the number of a schedule. Its only phase is the partition.
        let groups = bound.schedule(seed)[0].connectivity.groups(bound.nodes);
        rows.push(PartitionRow::new(seed, &groups.expect("the links are partitions")));
    }
    rows
}
