//! `real power`: tabulates which acknowledged writes survive a power loss.

use super::{resolve_system, run_with_progress, table_status, warn_if_unreliable};
use crate::{CrashModelArg, NamedStore, RealRun};
use clap::Args;
use schism::check::CheckName;
use schism::history::{History, Operation, OperationStatus};
use schism::kv::{Key, Op};
use schism::rng::seed_range::SeedRange;
use schism::run::RunOptions;
use schism::scenario::Scenario;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_core::report::json_lines;
use serde::Serialize;
use std::collections::BTreeMap;

/// The scenario template, with the placeholders `NODES` and `TARGET`.
const SCENARIO_TEMPLATE: &str = include_str!("../power_loss_scenario.toml");
const TABLE_HEADER: &str = "\
| system | version | power loss on | runs | acknowledged | lost | example |
|---|---|---|---|---|---|---|
";

/// Arguments of `real power`.
#[derive(Args)]
pub struct PowerArgs {
    /// Comma-separated system names or paths, as for `real --system`
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAME|FILE,...",
        default_value = "etcd,postgres,postgres-async,redis,redis-everysec,redis-always,redis-sentinel,nats-alone,nats"
    )]
    systems: Vec<String>,
    /// Seeds to run
    #[arg(long, default_value = "10")]
    seeds: SeedRange,
    /// Crash model, which determines the unsynced data that a power loss discards
    #[arg(long, value_enum, default_value_t)]
    crash_model: CrashModelArg,
}

/// The results for one system and one target of the power loss.
#[derive(Default, Serialize)]
struct PowerLossRow<'a> {
    system: &'a str,
    version: String,
    fails_at: &'a str,
    crash_model: CrashModelArg,
    runs: u64,
    /// The number of acknowledged writes whose key was read afterwards, over all runs.
    acknowledged: u64,
    /// The number of those writes that a later read showed to be lost.
    lost: u64,
    /// The evidence for each lost write: which node acknowledged it and when, and which read missed it.
    certificates: Vec<String>,
    /// Whether a node could not restart or the machine was overloaded, so that lost writes may have gone unnoticed.
    #[serde(skip)]
    is_unreliable: bool,
}

impl PowerArgs {
    /// Performs all runs, each of which takes about 20 s, and prints a Markdown table.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if !terminal.json {
            terminal.print(TABLE_HEADER)?;
        }
        let (mut lost, mut is_unreliable) = (0, false);
        for name in &self.systems {
            let system = resolve_system(name)?;
            let is_single_node = system.spec.single_node;
            let cases: &[(&str, &str, &str)] = match is_single_node {
                true => &[("1", "here.nodes", "the only node")],
                false => &[("3", "@leader", "the leader of three"), ("3", "here.nodes", "all three at once")],
            };
            for (nodes, target, fails_at) in cases {
                let text = SCENARIO_TEMPLATE.replace("NODES", nodes).replace("TARGET", target);
                let scenario = Scenario::parse("the scenario of `real power`", &text).map_err(CliError::input)?;
                let row = self.measure_power_loss(&scenario, &system, fails_at, terminal)?;
                lost += row.lost;
                is_unreliable |= row.is_unreliable;
                match terminal.json {
                    true => terminal.line(&json_lines::to_json_line("power", &row))?,
                    false => terminal.line(&markdown_row(&row))?,
                }
            }
        }
        Ok(table_status(lost > 0, is_unreliable))
    }

    fn measure_power_loss<'a>(
        &self,
        scenario: &Scenario,
        system: &'a NamedStore,
        fails_at: &'a str,
        terminal: &mut Terminal,
    ) -> Result<PowerLossRow<'a>, CliError> {
        let mut row = PowerLossRow {
            system: &system.spec.name,
            fails_at,
            crash_model: self.crash_model,
            ..PowerLossRow::default()
        };
        for seed in self.seeds.iter() {
            let RealRun { run, .. } =
                run_with_progress(&RunOptions::default(), scenario, system, seed, self.crash_model, terminal)?;
            row.is_unreliable |= warn_if_unreliable(&run, terminal)?;
            row.version = run.outcome.system_version.unwrap_or_default();
            row.runs += 1;
            row.acknowledged += count_verified_writes(&run.history);
            row.lost += run.outcome.lost_acked_writes;
            let lost_writes = run.outcome.violations.iter().filter(|violation| violation.check == CheckName::LostWrite);
            row.certificates
                .extend(lost_writes.map(|violation| format!("seed {seed}: {}", violation.certificate.explanation)));
        }
        Ok(row)
    }
}

/// Counts the writes that were acknowledged before the last read of their key.
fn count_verified_writes(history: &History) -> u64 {
    let acknowledged =
        || history.operations.iter().filter(|operation| matches!(operation.status, OperationStatus::Ok { .. }));
    let mut reads: BTreeMap<Key, u64> = BTreeMap::new();
    for read in acknowledged().filter(|operation| matches!(operation.op, Op::Get { .. })) {
        let last_ns = reads.entry(read.key()).or_default();
        *last_ns = read.start_ns.max(*last_ns);
    }
    let is_read_later = |write: &&Operation| reads.get(&write.key()).is_some_and(|last_ns| *last_ns > write.end_ns);
    acknowledged().filter(|operation| matches!(operation.op, Op::Put { .. })).filter(is_read_later).count() as u64
}

fn markdown_row(row: &PowerLossRow) -> String {
    let PowerLossRow { system, version, fails_at, runs, acknowledged, lost, certificates, .. } = row;
    let example = certificates.first().map_or("", String::as_str);
    format!("| {system} | {version} | {fails_at} | {runs} | {acknowledged} | {lost} | {example} |")
}
