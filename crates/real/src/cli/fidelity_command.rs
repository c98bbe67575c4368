//! `real fidelity`: compares runs in the simulator with the same runs on real processes.

use super::{resolve_system, run_with_progress, table_status, warn_if_unreliable};
use crate::simulation_fidelity::{FidelitySummary, RecoveryStats, RunPair};
use crate::{CrashModelArg, SystemUnderTest, unsupported_faults};
use clap::Args;
use schism::report::json_lines;
use schism::rng::seed_range::SeedRange;
use schism::run::{RunOptions, build_plan, run};
use schism::scenario::{self, Scenario};
use schism_commands::{CliError, CommandStatus, Terminal, load_scenario};

/// Arguments of `real fidelity`.
#[derive(Args)]
pub struct FidelityArgs {
    /// Comma-separated scenario names or paths [default: all whose faults apply to real processes]
    #[arg(long, value_delimiter = ',')]
    scenarios: Vec<String>,
    /// Comma-separated built-in systems
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "raft,dual-primary,primary-backup-async,primary-backup-sync,lease,quorum"
    )]
    systems: Vec<String>,
    /// Seeds to run
    #[arg(long, default_value = "3")]
    seeds: SeedRange,
}

impl FidelityArgs {
    /// Returns the requested scenarios, or the built-in scenarios if none were requested. A built-in scenario with
    /// unsupported faults is skipped with a note.
    fn scenarios(&self, terminal: &mut Terminal) -> Result<Vec<Scenario>, CliError> {
        if !self.scenarios.is_empty() {
            return self.scenarios.iter().map(|name| load_scenario(name)).collect();
        }
        let mut supported = Vec::new();
        for scenario in scenario::built_in_scenarios() {
            let first_unsupported = |seed| {
                unsupported_faults::find_unsupported_faults(&build_plan(&scenario, seed).spec, true).into_iter().next()
            };
            match self.seeds.iter().find_map(first_unsupported) {
                Some(unsupported) => {
                    terminal.print_note(&format!("skipped: {}: {}", scenario.name, unsupported.reason))?
                }
                None => supported.push(scenario),
            }
        }
        Ok(supported)
    }

    /// Runs each scenario, system and seed both in the simulator and on real processes, and prints a Markdown table
    /// that compares the runs.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if !terminal.json {
            terminal.print(TABLE_HEADER)?;
        }
        let (mut has_mismatch, mut is_unreliable) = (false, false);
        for scenario in self.scenarios(terminal)? {
            for system in &self.systems {
                let target = resolve_system(system)?;
                let SystemUnderTest::Builtin(system) = target else {
                    return Err(CliError::Usage(format!("`{system}` cannot be simulated; specify a built-in system")));
                };
                let run_pair = |seed: u64| -> Result<RunPair, CliError> {
                    let simulated = run(&scenario, system, seed, &RunOptions::default())?;
                    let real = run_with_progress(
                        &RunOptions::default(),
                        &scenario,
                        &target,
                        seed,
                        CrashModelArg::default(),
                        terminal,
                    )?
                    .run;
                    Ok(RunPair { simulated, real })
                };
                let run_pairs: Vec<RunPair> = self.seeds.iter().map(run_pair).collect::<Result<_, _>>()?;
                for RunPair { simulated, real } in &run_pairs {
                    match warn_if_unreliable(real, terminal)? {
                        true => is_unreliable = true,
                        false => has_mismatch |= simulated.outcome.verdict != real.outcome.verdict,
                    }
                }
                let Some(row) = FidelitySummary::from_pairs(&run_pairs) else { continue };
                if terminal.json {
                    terminal.line(&json_lines::to_json_line("fidelity", &row))?;
                } else {
                    terminal.line(&markdown_row(&row))?;
                }
            }
        }
        Ok(table_status(has_mismatch, is_unreliable))
    }
}

const TABLE_HEADER: &str = "\
| scenario | system | same verdict | same sites served | median latency, ms | distance | recovery time, ms | distance | lost acks |
|---|---|---|---|---|---|---|---|---|
";

/// Formats the median recovery time, its range and the number of seeds that never recovered.
fn format_recovery(times: &RecoveryStats) -> String {
    let RecoveryStats { min, median, max, never } = times;
    if *max == 0 && *never > 0 {
        return "never".into();
    }
    let never = if *never == 0 { String::new() } else { format!(", never in {never}") };
    if min == max { format!("{median}{never}") } else { format!("{median} ({min} to {max}){never}") }
}

/// Formats a table row. In each pair of values, the simulated one comes first.
fn markdown_row(row: &FidelitySummary) -> String {
    format!(
        "| {} | {} | {} of {} | {} of {} | {:.1} / {:.1} | {:.2} | {} / {} | {:.2} | {} / {} |",
        row.scenario,
        row.system,
        row.same_verdict,
        row.pairs,
        row.same_sites,
        row.pairs,
        row.latency_ms.0,
        row.latency_ms.1,
        row.latency_distance,
        format_recovery(&row.recovered.0),
        format_recovery(&row.recovered.1),
        row.recovered_distance,
        row.lost.0,
        row.lost.1,
    )
}
