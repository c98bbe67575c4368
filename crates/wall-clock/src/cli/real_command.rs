//! The `real` command, which runs a scenario against real processes.

use super::{generate, resolve_system, run_with_progress};
use crate::{DeliveryLag, RealRun};
use clap::{Args, Subcommand};
use schism_commands::help::example;
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::report::RunReport;
use schism_commands::report::system_comparison::ComparisonReport;
use schism_commands::report::text_timeline;
use schism_commands::{
    CliError, CommandStatus, ParameterArgs, ScenarioArgs, SeedArg, Terminal, comparison_exit, recording_files,
};
use schism_core::compare::compare_runs;
use schism_core::report::html::render_html_report;
use schism_viewer::command_name;
use std::path::PathBuf;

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
    let DeliveryLag {
        packets,
        median_ns,
        p99_ns,
    } = real.delivery_lag;
    let ms = |ns: u64| ns as f64 / 1e6;
    terminal.print_note(&format!(
        "routed: {packets} packets, delivered late by {:.3} ms (median) and {:.3} ms (99th percentile)",
        ms(median_ns),
        ms(p99_ns)
    ));
    let (delay_ns, length_ns) = real.scheduling_delay.during(&(0..u64::MAX));
    let percent = delay_ns * 100 / length_ns.max(1);
    terminal.print_note(&format!("load: processes waited for a CPU for {percent} % of the run"));
    print_skipped_faults(real, terminal);
}

/// Prints the faults of the nemesis that were skipped.
fn print_skipped_faults(real: &RealRun, terminal: &mut Terminal) {
    real.skipped_faults
        .iter()
        .for_each(|message| terminal.print_note(&format!("skipped: {message}")));
}

impl RealRunArgs {
    pub(super) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let name = self.parameters.apply_to_names(&[&self.system_arg])?.remove(0);
        let (scenario, system) = (self.scenario.load()?, resolve_system(&name)?);
        ensure_no_overwrite(
            system
                .spec
                .path
                .clone()
                .into_iter()
                .chain([self.scenario.scenario.clone().into()]),
            &[("--html", &self.html)],
        )?;
        let seed = self.seed.resolve(&scenario);
        let spec = generate(scenario, std::slice::from_ref(&system), seed)?.remove(0);
        let real = run_with_progress(&self.scenario.run_options(), &spec, &system, terminal)?;
        let run = &real.run;
        let mut write_errors = DeferredWriteErrors::default();
        terminal.print_report(&RunReport(run));
        if self.timeline && !terminal.json {
            terminal.print(&format!(
                "\n{}",
                text_timeline::render_timeline(std::slice::from_ref(run), terminal.style)
            ));
        }
        print_run_notes(&real, terminal);
        if let Some(path) = &self.html {
            let scenario = recording_files::portable_scenario_arg(&self.scenario.scenario);
            let spec = recording_files::portable_scenario_arg(&name);
            let command = format!("{} real {scenario} --system {spec} --seed {seed}", command_name());
            let page = render_html_report(std::slice::from_ref(run), None, &command);
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(write_errors.final_status(run.outcome.verdict.into()))
    }
}

impl RealCompareArgs {
    pub(super) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let scenario = self.scenario.load()?;
        let names = self
            .parameters
            .apply_to_names(&self.systems.iter().map(String::as_str).collect::<Vec<_>>())?;
        let systems = names
            .iter()
            .map(|name| resolve_system(name))
            .collect::<Result<Vec<_>, _>>()?;
        let files = systems.iter().filter_map(|system| system.spec.path.clone());
        ensure_no_overwrite(
            files.chain([self.scenario.scenario.clone().into()]),
            &[("--html", &self.html)],
        )?;
        let (mut runs, seed) = (Vec::new(), self.seed.resolve(&scenario));
        for (system, spec) in systems.iter().zip(generate(scenario, &systems, seed)?) {
            let real = run_with_progress(&self.scenario.run_options(), &spec, system, terminal)?;
            let version = real.run.outcome.system_version.as_deref().unwrap_or_default();
            terminal.print_note(&format!("{}: {version}", system.spec.name));
            print_skipped_faults(&real, terminal);
            runs.push(real.run);
        }
        let comparison = compare_runs(runs);
        let mut write_errors = DeferredWriteErrors::default();
        terminal.print_report(&ComparisonReport {
            comparison: &comparison,
            verbose: self.verbose,
        });
        if let Some(path) = &self.html {
            let names: Vec<String> = names
                .iter()
                .map(|name| recording_files::portable_scenario_arg(name))
                .collect();
            let scenario_arg = recording_files::portable_scenario_arg(&self.scenario.scenario);
            let command = format!(
                "{} real compare {scenario_arg} --systems {} --seed {seed}",
                command_name(),
                names.join(",")
            );
            let page = render_html_report(&comparison.runs, Some(&comparison), &command);
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(write_errors.final_status(comparison_exit(&comparison)))
    }
}
