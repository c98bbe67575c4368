//! `real power`: what survives a power failure, as a table.

use super::{make, named};
use crate::{Loss, Real, SystemUnderTest};
use clap::Args;
use schism::check::CheckName;
use schism::history::{History, Operation, Status};
use schism::kv::{Key, Op};
use schism::report::json;
use schism::rng::seeds::Seeds;
use schism::run::Options;
use schism::scenario::Scenario;
use schism_cli::{Exit, Failure, Terminal};
use serde::Serialize;
use std::collections::BTreeMap;

/// The scenario, with two words to be replaced.
const SCENARIO: &str = include_str!("../power.toml");
const HEAD: &str = "\
| subject | version | the power fails at | runs | acknowledged | lost | for example |
|---|---|---|---|---|---|---|
";

/// Arguments of `real power`.
#[derive(Args)]
pub struct Power {
    /// The stores, separated by commas: names or paths, as with `real --subject`.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAME|FILE,...",
        default_value = "etcd,postgres,postgres-async,redis,redis-everysec,redis-always,redis-sentinel,nats-alone,nats"
    )]
    subjects: Vec<String>,
    /// The seeds: a run each.
    #[arg(long, default_value = "10")]
    seeds: Seeds,
    /// What a power loss takes of what was not synced.
    #[arg(long, value_enum, default_value_t)]
    loss: Loss,
}

/// One row: a store, and where the power fails.
#[derive(Serialize)]
struct Row<'a> {
    subject: &'a str,
    version: String,
    fails_at: &'a str,
    loss: Loss,
    runs: u64,
    /// Writes that were acknowledged, and whose key was read later, over all runs.
    acknowledged: u64,
    /// Those that a later read proves gone.
    lost: u64,
    /// What proves it: by whom each was acknowledged and when, and where it is missing.
    certificates: Vec<String>,
}

impl Power {
    /// Runs all, which takes some 20 s for each run, and prints a table in Markdown.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        if !terminal.json {
            terminal.print(HEAD)?;
        }
        let mut lost = 0;
        for name in &self.subjects {
            let what = named(name)?;
            let is_alone = matches!(&what, SystemUnderTest::Foreign(subject) if subject.alone);
            let places: &[(&str, &str, &str)] = match is_alone {
                true => &[("1", "here.nodes", "its machine")],
                false => &[("3", "@leader", "the leader of three"), ("3", "here.nodes", "all three at once")],
            };
            for (nodes, target, fails_at) in places {
                let text = SCENARIO.replace("NODES", nodes).replace("TARGET", target);
                let scenario = Scenario::parse("the scenario of `real power`", &text).map_err(Failure::input)?;
                let row = self.row(&scenario, &what, fails_at, terminal)?;
                lost += row.lost;
                match terminal.json {
                    true => terminal.line(&json::line("power", &row))?,
                    false => terminal.line(&markdown(&row))?,
                }
            }
        }
        Ok(if lost == 0 { Exit::Expected } else { Exit::Violation })
    }

    fn row<'a>(
        &self,
        scenario: &Scenario,
        what: &'a SystemUnderTest,
        fails_at: &'a str,
        terminal: &Terminal,
    ) -> Result<Row<'a>, Failure> {
        let (subject, version) = (what.name(), what.release());
        let (loss, certificates) = (self.loss, Vec::new());
        let mut row = Row { subject, version, fails_at, loss, runs: 0, acknowledged: 0, lost: 0, certificates };
        for seed in self.seeds.iter() {
            let Real { run, .. } = make(&Options::default(), scenario, what, seed, self.loss, terminal)?;
            row.runs += 1;
            row.acknowledged += read_again(&run.history);
            row.lost += run.outcome.lost_acked_writes;
            let proofs = run.outcome.violations.iter().filter(|violation| violation.check == CheckName::LostWrite);
            row.certificates.extend(proofs.map(|violation| format!("seed {seed}: {}", violation.certificate.sentence)));
        }
        Ok(row)
    }
}

/// How many writes were acknowledged before their key was read for the last time.
fn read_again(history: &History) -> u64 {
    let answered = || history.operations.iter().filter(|operation| matches!(operation.status, Status::Ok { .. }));
    let mut reads: BTreeMap<Key, u64> = BTreeMap::new();
    for read in answered().filter(|operation| matches!(operation.op, Op::Get { .. })) {
        let last_ns = reads.entry(read.key()).or_default();
        *last_ns = read.start_ns.max(*last_ns);
    }
    let is_read = |write: &&Operation| reads.get(&write.key()).is_some_and(|last_ns| *last_ns > write.end_ns);
    answered().filter(|operation| matches!(operation.op, Op::Put { .. })).filter(is_read).count() as u64
}

fn markdown(row: &Row) -> String {
    let Row { subject, version, fails_at, runs, acknowledged, lost, certificates, .. } = row;
    let example = certificates.first().map_or("", String::as_str);
    format!("| {subject} | {version} | {fails_at} | {runs} | {acknowledged} | {lost} | {example} |")
}
