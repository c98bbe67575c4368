//! `real compare --seeds`: what each fault costs the clients of each store, in many runs, as a table.

use super::make;
use crate::{Loss, SystemUnderTest};
use schism::check::primaries::{Overlap, overlaps};
use schism::report::json;
use schism::rng::seeds::Seeds;
use schism::run::compare::unmet;
use schism::run::{Options, Outage, Run};
use schism::scenario::Scenario;
use schism_cli::{Exit, Failure, Terminal};
use serde::Serialize;

const HEAD: &str = "\
| subject | version | fault | runs | nobody could write for | after its end | two leaders for |
|---|---|---|---|---|---|---|
";

/// One row: a store, and a fault of the scenario. Times are in milliseconds, one for each run in which the fault struck, in order.
#[derive(Serialize)]
struct Row<'a> {
    subject: &'a str,
    version: String,
    fault: String,
    runs: usize,
    during_ms: Vec<u64>,
    after_ms: Vec<u64>,
    two_leaders_ms: Vec<u64>,
}

/// Runs every subject with every seed, which takes as long as the scenario lasts each time, and prints a row for each fault.
pub(crate) fn table(
    options: &Options,
    scenario: &Scenario,
    subjects: &[SystemUnderTest],
    seeds: Seeds,
    loss: Loss,
    terminal: &mut Terminal,
) -> Result<Exit, Failure> {
    if scenario.faults.is_empty() || scenario.nemesis.is_some() {
        let name = &scenario.name;
        let why = format!(
            "`--seeds` compares by fault, and {name} has not the same with every seed: name one with [[faults]]"
        );
        return Err(Failure::Usage(why));
    }
    if !terminal.json {
        terminal.print(HEAD)?;
    }
    let mut is_expected = true;
    for what in subjects {
        let scenario = what.expected_of(scenario);
        let run = |seed| make(options, &scenario, what, seed, loss, terminal).map(|real| real.run);
        let runs: Vec<Run> = seeds.iter().map(run).collect::<Result<_, _>>()?;
        for run in &runs {
            for why in unmet(&scenario, &run.outcome) {
                is_expected = false;
                terminal.remark(&format!("not as expected with seed {}: {why}", run.outcome.seed))?;
            }
        }
        for row in rows(what, &scenario, &runs) {
            match terminal.json {
                true => terminal.line(&json::line("outages", &row))?,
                false => terminal.line(&markdown(&row))?,
            }
        }
    }
    Ok(if is_expected { Exit::Expected } else { Exit::Violation })
}

fn rows<'a>(what: &'a SystemUnderTest, scenario: &Scenario, runs: &[Run]) -> Vec<Row<'a>> {
    let version = what.release();
    let row = |(index, fault): (usize, &schism::fault::model::Fault)| {
        let struck = runs.iter().filter_map(|run| Some((run, run.outcome.outages.get(index)?)));
        let struck: Vec<(&Run, &Outage)> = struck.collect();
        let sorted = |figure: &dyn Fn(&Run, &Outage) -> u64| {
            let mut figures: Vec<u64> = struck.iter().map(|(run, outage)| figure(run, outage)).collect();
            figures.sort_unstable();
            figures
        };
        Row {
            subject: what.name(),
            version: version.clone(),
            fault: fault.kind.to_string(),
            runs: struck.len(),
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

/// For how long two nodes led between these instants.
fn two_leaders_ms(overlaps: &[Overlap], from_ms: u64, until_ms: u64) -> u64 {
    let (from_ns, until_ns) = (from_ms * 1_000_000, until_ms.saturating_mul(1_000_000));
    let within = |one: &Overlap| one.until_ns.min(until_ns).saturating_sub(one.from_ns.max(from_ns));
    overlaps.iter().map(within).sum::<u64>() / 1_000_000
}

fn markdown(row: &Row) -> String {
    let Row { subject, version, fault, runs, during_ms, after_ms, two_leaders_ms } = row;
    let [during, after, two] = [during_ms, after_ms, two_leaders_ms].map(|times| range(times));
    format!("| {subject} | {version} | {fault} | {runs} | {during} | {after} | {two} |")
}

/// The median, with the shortest and the longest: `11.2 s (10.9 to 11.6)`.
fn range(times_ms: &[u64]) -> String {
    let (Some(least), Some(most)) = (times_ms.first(), times_ms.last()) else { return "-".to_owned() };
    let s = |ms: u64| format!("{:.1}", ms as f64 / 1000.0);
    let (median, least, most) = (s(times_ms[times_ms.len() / 2]), s(*least), s(*most));
    if least == most { format!("{median} s") } else { format!("{median} s ({least} to {most})") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_count_for_the_fault_under_which_they_were() {
        let at = |from_ms: u64, until_ms: u64| Overlap {
            from_ns: from_ms * 1_000_000,
            until_ns: until_ms * 1_000_000,
            nodes: Default::default(),
        };
        let overlaps = [at(10, 30), at(90, 120)];
        assert_eq!(two_leaders_ms(&overlaps, 0, 100), 30);
        assert_eq!(two_leaders_ms(&overlaps, 100, u64::MAX), 20);
    }

    #[test]
    fn a_range_has_its_median_first() {
        assert_eq!(range(&[10_900, 11_240, 11_600]), "11.2 s (10.9 to 11.6)");
        assert_eq!((range(&[12, 40]).as_str(), range(&[]).as_str()), ("0.0 s", "-"));
    }
}
