//! `real fidelity`: compares runs in the simulator with the same runs on real processes.

use super::{resolve_system, run_with_progress};
use crate::fidelity::{FidelitySummary, RecoveryStats, RunPair};
use crate::{CrashModelArg, SystemUnderTest, ineffective};
use clap::Args;
use schism::report::json_lines;
use schism::rng::seeds::SeedRange;
use schism::run::{RunOptions, build_plan, run};
use schism::scenario::{self, Scenario};
use schism_cli::{CliError, CommandStatus, Terminal, load_scenario};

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
    /// Returns the requested scenarios. By default, skips and reports those with unsupported faults.
    fn scenarios(&self, terminal: &mut Terminal) -> Result<Vec<Scenario>, CliError> {
        if !self.scenarios.is_empty() {
            return self.scenarios.iter().map(|name| load_scenario(name)).collect();
        }
        let mut supported = Vec::new();
        for scenario in scenario::built_in_scenarios() {
            let first_unsupported =
                |seed| ineffective::unsupported_faults(&build_plan(&scenario, seed).world, true).into_iter().next();
            match self.seeds.iter().find_map(first_unsupported) {
                Some(reason) => terminal.remark(&format!("skipped: {}: {}", scenario.name, reason.reason))?,
                None => supported.push(scenario),
            }
        }
        Ok(supported)
    }

    /// Runs every pair in real time and prints a Markdown table.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if !terminal.json {
            terminal.print(TABLE_HEADER)?;
        }
        let (mut pairs, mut same) = (0, 0);
        for scenario in self.scenarios(terminal)? {
            for system in &self.systems {
                let target = resolve_system(system)?;
                let SystemUnderTest::Builtin(system) = target else {
                    return Err(CliError::Usage(format!("`{system}` cannot be simulated; specify a built-in system")));
                };
                let pair = |seed: u64| -> Result<RunPair, CliError> {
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
                let run_pairs: Vec<RunPair> = self.seeds.iter().map(pair).collect::<Result<_, _>>()?;
                let Some(row) = FidelitySummary::from_pairs(&run_pairs) else { continue };
                (pairs, same) = (pairs + row.pairs, same + row.same_verdict);
                if terminal.json {
                    terminal.line(&json_lines::to_json_line("fidelity", &row))?;
                } else {
                    terminal.line(&markdown_row(&row))?;
                }
            }
        }
        Ok(if same == pairs { CommandStatus::Expected } else { CommandStatus::Violation })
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
