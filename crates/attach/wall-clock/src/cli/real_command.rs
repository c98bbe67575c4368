//! The `real` command, which runs a scenario against real processes.

use super::store_runs::{generate, resolve_system, run_with_progress};
use crate::run_launcher::{NamedStore, RealRun};
use crate::scheduling_delay::{TotalDelay, WHOLE_RUN};
use clap::{Args, Subcommand};
use schism_commands::help::example;
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::report::system_comparison::ComparisonReport;
use schism_commands::report::{RunReport, text_timeline};
use schism_commands::{
    CliError, CommandStatus, ParameterArgs, ScenarioArgs, SeedArg, Terminal, comparison_exit, recording_files,
};
use schism_report::command_name;
use schism_report::compare::compare_runs;
use schism_report::html::render_html_report;
use std::path::PathBuf;
use std::time::Duration;

/// The subcommands of `real`.
#[derive(Subcommand)]
pub enum RealSubcommand {
    /// Run several systems in turn under the same faults and workload, and compare them
    #[command(after_help = example("real compare split-brain --systems etcd,redis-sentinel"))]
    Compare(RealCompareArgs),
}

/// Arguments of a single run.
#[derive(Args)]
pub struct RealRunArgs {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// Store to run (etcd, redis-sentinel, mongodb, nats, postgres, ...; see `list`), or the path of a system file
    #[arg(long = "system", value_name = "NAME|FILE", default_value = "etcd")]
    system_arg: String,
    #[command(flatten)]
    parameters: ParameterArgs,
    #[command(flatten)]
    seed: SeedArg,
    /// Also print a timeline of the run
    #[arg(long)]
    timeline: bool,
    /// Write a self-contained HTML report of the run to FILE
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// Arguments of `real compare`.
#[derive(Args)]
pub struct RealCompareArgs {
    #[command(flatten)]
    scenario: ScenarioArgs,
    /// Comma-separated system names or paths, as for `real --system`
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAME|FILE,...",
        default_value = "etcd,redis-sentinel"
    )]
    systems: Vec<String>,
    #[command(flatten)]
    parameters: ParameterArgs,
    #[command(flatten)]
    seed: SeedArg,
    /// Show all metrics, certificates and faults
    #[arg(long, short)]
    verbose: bool,
    /// Write a self-contained HTML report of the comparison to FILE
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// Prints the router's delivery lag, the scheduling delay and the skipped faults.
fn print_run_notes(real: &RealRun, terminal: &mut Terminal) {
    let lag = real.delivery_lag;
    let ms = |span: Duration| span.div_duration_f64(Duration::from_millis(1));
    terminal.print_note(&format!(
        "routed: {} packets, delivered late by {:.3} ms (median) and {:.3} ms (99th percentile)",
        lag.packets,
        ms(lag.median),
        ms(lag.p99)
    ));

    let TotalDelay { delay, length } = real.scheduling_delay.during(&WHOLE_RUN);
    let percent = delay.as_nanos() * 100 / length.as_nanos().max(1);
    terminal.print_note(&format!("load: processes waited for a CPU for {percent} % of the run"));
    print_skipped_faults(real, terminal);
}

/// Prints the faults of the nemesis that were skipped.
fn print_skipped_faults(real: &RealRun, terminal: &mut Terminal) {
    for message in &real.skipped_faults {
        terminal.print_note(&format!("skipped: {message}"));
    }
}

/// Returns the paths of the system files and of the scenario.
fn input_files(scenario: &ScenarioArgs, systems: &[NamedStore]) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = systems.iter().filter_map(|system| system.spec.path.clone()).collect();
    files.push(PathBuf::from(&scenario.scenario));
    files
}

impl RealRunArgs {
    /// Runs the scenario on one system and reports the result. The helpers take lists because `compare` shares them.
    pub(super) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let name = self.parameters.apply_to_names(&[&self.system_arg])?.remove(0);
        let scenario = self.scenario.load()?;
        let system = resolve_system(&name)?;
        let systems = std::slice::from_ref(&system);
        ensure_no_overwrite(input_files(&self.scenario, systems), &[("--html", &self.html)])?;

        let seed = self.seed.resolve(&scenario);
        let spec = generate(scenario, systems, seed)?.remove(0);
        let real = run_with_progress(&self.scenario.run_options(), &spec, &system, terminal)?;
        let run = &real.run;

        terminal.print_report(&RunReport(run));
        if self.timeline && !terminal.json {
            let timeline = text_timeline::render_timeline(std::slice::from_ref(run), terminal.style);
            terminal.print(&format!("\n{timeline}"));
        }
        print_run_notes(&real, terminal);

        let mut write_errors = DeferredWriteErrors::default();
        if let Some(path) = &self.html {
            let scenario_arg = recording_files::portable_scenario_arg(&self.scenario.scenario);
            let system_arg = recording_files::portable_scenario_arg(&name);
            let command = format!(
                "{} real {scenario_arg} --system {system_arg} --seed {seed}",
                command_name()
            );
            let page = render_html_report(std::slice::from_ref(run), None, &command);
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(write_errors.final_status(run.outcome.verdict.into()))
    }
}

impl RealCompareArgs {
    /// Runs the scenario on each system in turn, with the same seed, and reports the comparison.
    pub(super) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let scenario = self.scenario.load()?;
        let given_names: Vec<&str> = self.systems.iter().map(String::as_str).collect();
        let names = self.parameters.apply_to_names(&given_names)?;
        let systems = names
            .iter()
            .map(|name| resolve_system(name))
            .collect::<Result<Vec<_>, _>>()?;
        ensure_no_overwrite(input_files(&self.scenario, &systems), &[("--html", &self.html)])?;

        let seed = self.seed.resolve(&scenario);
        let specs = generate(scenario, &systems, seed)?;
        let mut runs = Vec::new();
        for (system, spec) in systems.iter().zip(specs) {
            let real = run_with_progress(&self.scenario.run_options(), &spec, system, terminal)?;
            let version = real.run.outcome.system_version.as_deref().unwrap_or_default();
            terminal.print_note(&format!("{}: {version}", system.spec.name));
            print_skipped_faults(&real, terminal);
            runs.push(real.run);
        }

        let comparison = compare_runs(runs);
        terminal.print_report(&ComparisonReport {
            comparison: &comparison,
            verbose: self.verbose,
        });

        let mut write_errors = DeferredWriteErrors::default();
        if let Some(path) = &self.html {
            let system_args: Vec<String> = names
                .iter()
                .map(|name| recording_files::portable_scenario_arg(name))
                .collect();
            let scenario_arg = recording_files::portable_scenario_arg(&self.scenario.scenario);
            let command = format!(
                "{} real compare {scenario_arg} --systems {} --seed {seed}",
                command_name(),
                system_args.join(",")
            );
            let page = render_html_report(&comparison.runs, Some(&comparison), &command);
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(write_errors.final_status(comparison_exit(&comparison)))
    }
}
