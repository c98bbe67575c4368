//! `real compare --seeds`: tabulates the outage that each fault causes in each system, over many runs.

use super::{run_with_progress, table_status, warn_if_unreliable};
use crate::{CrashModelArg, NamedStore};
use schism::check::leader_tenures::{LeaderOverlap, overlaps};
use schism::rng::seed_range::SeedRange;
use schism::run::compare::unmet_expectations;
use schism::run::{CompletedRun, RunOptions, WriteOutage};
use schism::scenario::Scenario;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_core::report::json_lines;
use serde::Serialize;

const TABLE_HEADER: &str = "\
| system | version | fault | runs | write outage | outage after the fault | two leaders |
|---|---|---|---|---|---|---|
";

/// The outages of one system under one fault. Each list has one duration per run in which the fault took effect, in
/// ascending order.
#[derive(Serialize)]
struct OutageRow<'a> {
    system: &'a str,
    version: String,
    fault: String,
    runs: usize,
    during_ms: Vec<u64>,
    after_ms: Vec<u64>,
    two_leaders_ms: Vec<u64>,
}

/// Runs every system with every seed in real time and prints a row for each fault.
pub(crate) fn print_outage_table(
    options: &RunOptions,
    scenario: &Scenario,
    systems: &[NamedStore],
    seeds: SeedRange,
    crash_model: CrashModelArg,
    terminal: &mut Terminal,
) -> Result<CommandStatus, CliError> {
    if scenario.faults.is_empty() || scenario.nemesis.is_some() {
        let name = &scenario.name;
        let message = format!(
            "`--seeds` compares outages by fault, but {name} does not have the same faults for every seed; use a \
             scenario with [[faults]] and no nemesis"
        );
        return Err(CliError::Usage(message));
    }
    if !terminal.json {
        terminal.print(TABLE_HEADER)?;
    }
    let (mut is_expected, mut is_unreliable) = (true, false);
    for system in systems {
        let scenario = system.spec.with_expectations(scenario);
        let run =
            |seed| run_with_progress(options, &scenario, system, seed, crash_model, terminal).map(|real| real.run);
        let runs: Vec<CompletedRun> = seeds.iter().map(run).collect::<Result<_, _>>()?;
        for run in &runs {
            is_unreliable |= warn_if_unreliable(run, terminal)?;
            for message in unmet_expectations(&scenario, &run.outcome) {
                is_expected = false;
                terminal.print_note(&format!("unexpected result for seed {}: {message}", run.outcome.seed))?;
            }
        }
        for row in outage_rows(system, &scenario, &runs) {
            match terminal.json {
                true => terminal.line(&json_lines::to_json_line("outages", &row))?,
                false => terminal.line(&markdown_row(&row))?,
            }
        }
    }
    Ok(table_status(!is_expected, is_unreliable))
}

fn outage_rows<'a>(system: &'a NamedStore, scenario: &Scenario, runs: &[CompletedRun]) -> Vec<OutageRow<'a>> {
    let version = runs.first().and_then(|run| run.outcome.system_version.clone()).unwrap_or_default();
    let row = |(index, fault): (usize, &schism_core::fault::schedule::Fault)| {
        let affected = runs.iter().filter_map(|run| Some((run, run.outcome.outages.get(index)?)));
        let affected: Vec<(&CompletedRun, &WriteOutage)> = affected.collect();
        let sorted = |metric: &dyn Fn(&CompletedRun, &WriteOutage) -> u64| {
            let mut values: Vec<u64> = affected.iter().map(|(run, outage)| metric(run, outage)).collect();
            values.sort_unstable();
            values
        };
        OutageRow {
            system: &system.spec.name,
            version: version.clone(),
            fault: fault.kind.to_string(),
            runs: affected.len(),
            during_ms: sorted(&|_, outage| outage.during_ms),
            after_ms: sorted(&|_, outage| outage.after_ms),
            two_leaders_ms: sorted(&|run, outage| {
                let next_ms = run.outcome.outages.get(index + 1).map_or(u64::MAX, |next| next.from_ms);
                two_leaders_ms(&overlaps(&run.trace), outage.from_ms, next_ms)
            }),
        }
    };
    scenario.faults.iter().enumerate().map(row).collect()
}

/// Returns the total time in milliseconds for which two nodes were leader between `from_ms` and `until_ms`.
fn two_leaders_ms(overlaps: &[LeaderOverlap], from_ms: u64, until_ms: u64) -> u64 {
    let (from_ns, until_ns) = (from_ms * 1_000_000, until_ms.saturating_mul(1_000_000));
    let within = |overlap: &LeaderOverlap| overlap.until_ns.min(until_ns).saturating_sub(overlap.from_ns.max(from_ns));
    overlaps.iter().map(within).sum::<u64>() / 1_000_000
}

fn markdown_row(row: &OutageRow) -> String {
    let OutageRow { system, version, fault, runs, during_ms, after_ms, two_leaders_ms } = row;
    let [during, after, two_leaders] = [during_ms, after_ms, two_leaders_ms].map(|times| format_range(times));
    format!("| {system} | {version} | {fault} | {runs} | {during} | {after} | {two_leaders} |")
}

/// Formats the median and range of sorted durations, such as `11.2 s (10.9 to 11.6)`.
fn format_range(times_ms: &[u64]) -> String {
    let (Some(min), Some(max)) = (times_ms.first(), times_ms.last()) else { return "-".to_owned() };
    let seconds = |ms: u64| format!("{:.1}", ms as f64 / 1000.0);
    let (median, min, max) = (seconds(times_ms[times_ms.len() / 2]), seconds(*min), seconds(*max));
    if min == max { format!("{median} s") } else { format!("{median} s ({min} to {max})") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_overlaps_are_attributed_to_the_concurrent_fault() {
        let overlap = |from_ms: u64, until_ms: u64| LeaderOverlap {
            from_ns: from_ms * 1_000_000,
            until_ns: until_ms * 1_000_000,
            nodes: Default::default(),
        };
        let overlaps = [overlap(10, 30), overlap(90, 120)];
        assert_eq!(two_leaders_ms(&overlaps, 0, 100), 30);
        assert_eq!(two_leaders_ms(&overlaps, 100, u64::MAX), 20);
    }

    #[test]
    fn range_is_formatted_with_the_median_first() {
        assert_eq!(format_range(&[10_900, 11_240, 11_600]), "11.2 s (10.9 to 11.6)");
        assert_eq!((format_range(&[12, 40]).as_str(), format_range(&[]).as_str()), ("0.0 s", "-"));
    }
}
