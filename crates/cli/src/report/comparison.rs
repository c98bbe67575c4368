//! The comparison: what each system did under the same cut, side by side.

use super::model::{Report, Text, on};
use super::timeline::timeline;
use schism::check::CheckName;
use schism::check::primaries::{acknowledged_during, overlaps};
use schism::fault::model::Fault;
use schism::report::evidence::{SHOWN, certificates, sentence};
use schism::run::compare::{resolved_targets, unmet};
use schism::run::{Comparison, Difference, Liveness, Outage, Outcome, Run, Served, Verdict};
use schism::scenario::Site;
use schism::trace::Trace;
use schism_viewer::style::{Style, Tone, WIDTH, broken_name, count, seconds, wrap};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::collections::BTreeMap;

/// Columns for the names of the rows.
const LABEL: usize = 30;
/// Up to how many sites have a row each without `--verbose`.
const MAX_SITE_ROWS: usize = 2;

/// A comparison of at least one run. As text: at most six rows with the verdict first, a counterexample, and the timeline.
pub struct ComparisonReport<'a> {
    /// The runs and their differences.
    pub comparison: &'a Comparison,
    /// Adds the other figures (per node, per period, messages), every certificate, the first differences and the faults.
    pub verbose: bool,
}

impl Serialize for ComparisonReport<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Comparison { runs, as_expected, unexpected, inconclusive, .. } = self.comparison;
        let Outcome { scenario, seed, schedule_digest, script_digest, .. } = &runs[0].outcome;
        let targets: BTreeMap<_, _> = runs.iter().map(|run| (&run.outcome.system, resolved_targets(run))).collect();
        let line = json!({
            "scenario": scenario, "seed": seed, "schedule_digest": schedule_digest, "script_digest": script_digest,
            "as_expected": as_expected, "unexpected": unexpected, "inconclusive": inconclusive, "targets": targets,
            "first_availability_difference": self.comparison.first_availability_difference,
            "first_safety_difference": self.comparison.first_safety_difference,
        });
        line.serialize(serializer)
    }
}

impl Report for ComparisonReport<'_> {
    const KIND: &'static str = "comparison";

    fn describe(&self, text: &mut Text) {
        let (runs, style) = (&self.comparison.runs, text.style);
        let Outcome { scenario, seed, sim, .. } = &runs[0].outcome;
        let sim = sim.filter(|_| runs.iter().all(|run| run.outcome.sim == *sim));
        text.paragraph(Tone::Strong, format!("{scenario}, seed {seed}{}: {}", on(sim), runs[0].scenario.title));
        text.line(style.plain_text(&header(runs, style)));
        let sections = [
            summary(runs, style),
            if self.verbose { details(runs, style) } else { Vec::new() },
            evidence(self.comparison, self.verbose, style),
            if self.verbose { faults(runs) } else { Vec::new() },
        ];
        for section in sections.iter().filter(|section| !section.is_empty()) {
            text.line(style.plain_text(&section.join("\n")) + "\n");
        }
        timeline(runs, style).lines().for_each(|line| text.line(line));
    }

    /// Every outcome, then the comparison itself.
    fn to_json(&self) -> String {
        let outcomes = self.comparison.runs.iter().map(|run| run.outcome.to_json() + "\n");
        outcomes.collect::<String>() + &schism::report::json::line(Self::KIND, self)
    }
}

/// A cell and its tone.
struct Cell(String, Option<Tone>);

impl Cell {
    fn plain(text: impl ToString) -> Cell {
        Cell(text.to_string(), None)
    }

    /// Bad when `bad`, else good.
    fn judged(text: impl ToString, bad: bool) -> Cell {
        Cell(text.to_string(), Some(if bad { Tone::Bad } else { Tone::Good }))
    }
}

fn columns(runs: usize) -> usize {
    (WIDTH - LABEL) / runs.max(1)
}

fn header(runs: &[Run], style: Style) -> String {
    let width = columns(runs.len());
    let names: Vec<_> = runs.iter().map(|run| broken_name(&run.outcome.system, width - 1)).collect();
    let height = names.iter().map(Vec::len).max().unwrap_or(1);
    let line = |at: usize| {
        let cells = names.iter().map(|name| format!("{:width$}", name.get(at).map_or("", String::as_str)));
        style.paint(Tone::Strong, format!("{:LABEL$}{}", "", cells.collect::<String>()).trim_end())
    };
    (0..height).map(line).collect::<Vec<_>>().join("\n")
}

/// One row; a cell too long for its column continues below.
fn row(label: &str, cells: Vec<Cell>, style: Style) -> String {
    let width = columns(cells.len());
    let broken: Vec<String> = cells.iter().map(|Cell(text, _)| wrap(text, width - 1, 0)).collect();
    let height = broken.iter().map(|text| text.lines().count()).max().unwrap_or(1).max(1);
    let line = |at: usize| {
        let mut line = format!("{:LABEL$}", if at == 0 { label } else { "" });
        for (Cell(_, tone), text) in cells.iter().zip(&broken) {
            let text = text.lines().nth(at).unwrap_or("");
            let padding = " ".repeat(width.saturating_sub(text.chars().count()));
            line.push_str(&tone.map_or(text.to_string(), |tone| style.paint(tone, text)));
            line.push_str(&padding);
        }
        line.trim_end().to_string()
    };
    (0..height).map(line).collect::<Vec<_>>().join("\n")
}

/// The rows that decide the comparison, and a note that defines availability.
fn summary(runs: &[Run], style: Style) -> Vec<String> {
    let mut rows = Vec::new();
    let mut add =
        |label: &str, cell: &dyn Fn(&Run) -> Cell| rows.push(row(label, runs.iter().map(cell).collect(), style));
    add("verdict", &verdict);
    add("linearizable", &|run| match run.outcome.linearizable {
        Some(true) => Cell::judged("yes", false),
        Some(false) => Cell::judged("no", true),
        None => Cell("unknown, budget spent".into(), Some(Tone::Warn)),
    });
    add("2 nodes acknowledging writes", &|run| {
        Cell::judged(format!("for {:.1} s", run.outcome.two_writers_s), run.outcome.two_writers_s > 0.0)
    });
    add("acknowledged writes lost", &|run| {
        Cell::judged(run.outcome.lost_acked_writes, run.outcome.lost_acked_writes > 0)
    });
    let during = if runs[0].outcome.served("faults").offered > 0 { "faults" } else { "run" };
    match sites(runs) {
        sites if sites.len() > MAX_SITE_ROWS => add("availability", &|run| share(run.outcome.served(during))),
        sites => {
            for site in sites {
                let mut label = format!("availability, {} ({})", site.name, count(site.nodes.into(), "node"));
                if label.len() >= LABEL {
                    label = format!("availability, {:.15}", site.name);
                }
                add(&label, &|run| availability(&run.outcome, &site.name, during));
            }
        }
    }
    let note = format!("Availability: {}", period(&runs[0], during));
    rows.push(style.paint(Tone::Dim, &wrap(&note, WIDTH, 2)));
    rows
}

/// The rows of `--verbose`.
fn details(runs: &[Run], style: Style) -> Vec<String> {
    let mut rows = Vec::new();
    for during in ["settled", "faults", "run"].into_iter().filter(|during| runs[0].outcome.served(during).offered > 0) {
        rows.push(wrap(&period(&runs[0], during), WIDTH, 2));
        for site in sites(runs) {
            let cells = runs.iter().map(|run| availability(&run.outcome, &site.name, during)).collect();
            rows.push(row(&format!("  {:.*}", LABEL - 3, site.name), cells, style));
        }
    }
    let mut add =
        |label: &str, cell: &dyn Fn(&Run) -> Cell| rows.push(row(label, runs.iter().map(cell).collect(), style));
    add("served late / not served", &|run| {
        let all = run.outcome.served("run");
        Cell::plain(format!("{} / {}", all.late, all.unserved))
    });
    add("recovery after the last fault", &|run| match (run.outcome.liveness, run.outcome.recovered_ms) {
        (Liveness::Failed, _) => Cell::judged("not in time", true),
        (_, Some(ms)) => Cell::plain(seconds(ms * 1_000_000)),
        (_, None) => Cell::plain("-"),
    });
    for (index, outage) in runs[0].outcome.outages.iter().enumerate() {
        let stall = |run: &Run, ms: fn(&Outage) -> u64| {
            // A triggered fault may fire under only some of the systems.
            let same = run.outcome.outages.get(index).filter(|found| found.fault == outage.fault);
            Cell::plain(same.map_or("-".into(), |outage| seconds(ms(outage) * 1_000_000)))
        };
        add(&format!("write stall, {}", outage.fault), &|run| stall(run, |outage| outage.during_ms));
        add("  after it ended", &|run| stall(run, |outage| outage.after_ms));
    }
    add("conflicting acknowledgements", &|run| {
        Cell::judged(run.outcome.conflicting_acks, run.outcome.conflicting_acks > 0)
    });
    add("replicas equal at the end", &|run| Cell::judged(yes(run.outcome.converged), !run.outcome.converged));
    add("leader changes", &|run| Cell::plain(run.outcome.leader_changes));
    add("2 nodes claiming leadership", &|run| Cell::plain(two_leaders(run)));
    add("messages sent", &|run| Cell::plain(run.outcome.counters.messages_sent));
    add("lost / reordered / duplicated", &|run| {
        let counters = &run.outcome.counters;
        let (dropped, reordered) = (counters.messages_dropped, counters.messages_reordered);
        Cell::plain(format!("{dropped} / {reordered} / {}", counters.messages_duplicated))
    });
    for node in nodes(&runs[0].trace) {
        add(&format!("acknowledged by {node}"), &|run| {
            Cell::plain(run.outcome.acks_by_node.get(node).copied().unwrap_or(0))
        });
    }
    add("digest", &|run| Cell(run.outcome.digest.to_string().chars().take(16).collect(), Some(Tone::Dim)));
    rows
}

fn yes(it_is: bool) -> &'static str {
    if it_is { "yes" } else { "no" }
}

fn nodes(trace: &Trace) -> Vec<&str> {
    trace.node_ids().map(|node| trace.name(node)).collect()
}

/// The sites that have clients, in the scenario's order.
fn sites(runs: &[Run]) -> Vec<&Site> {
    runs[0].scenario.sites.iter().filter(|site| site.clients > 0).collect()
}

/// Defines the availability figures of a period: deadline and time window.
fn period(run: &Run, during: &str) -> String {
    let window = run.outcome.availability.iter().find(|figure| figure.during == during);
    let (from_ms, until_ms) = window.map_or((0, 0), |window| (window.from_ms, window.until_ms));
    let what = match (during, run.plan.faults()) {
        ("settled", _) => "once leaders have settled".into(),
        ("faults", [only]) => format!("during the {}", only.kind.description().title),
        ("faults", _) => "during the faults".into(),
        _ => "in the whole run".into(),
    };
    let [deadline, from, until] =
        [run.scenario.timing.operation_timeout_ms, from_ms, until_ms].map(|ms| ms as f64 / 1e3);
    format!("requests served within {deadline} s, {what} ({from} s to {until} s)")
}

fn availability(outcome: &Outcome, site: &str, during: &str) -> Cell {
    let mut figures = outcome.availability.iter().filter(|figure| figure.site == site && figure.during == during);
    figures.next().map_or(Cell::plain("-"), |figure| share(figure.served))
}

/// The share of the offered that was served in time; rounded down, since 100 % must mean every one.
fn share(Served { offered, served_in_time, .. }: Served) -> Cell {
    match (served_in_time * 100).checked_div(offered) {
        Some(percent) => Cell::plain(format!("{percent} % ({served_in_time} of {offered})")),
        None => Cell::plain("-"),
    }
}

/// Explains two leaders in the timeline of a run in which they did no harm.
fn stale_leader(run: &Run) -> Option<String> {
    let Outcome { system, acting_primaries_overlap_s: overlap_s, two_writers_s, linearizable, .. } = &run.outcome;
    // A shorter overlap is an ordinary handover.
    (*overlap_s >= 0.05 && *two_writers_s == 0.0 && *linearizable == Some(true)).then(|| {
        format!(
            "{system}: two nodes considered themselves leader for {overlap_s:.1} s, but only one at a time acknowledged \
             writes. That is a stale leader, not split-brain."
        )
    })
}

/// For how long two nodes acted as primary of the same keys, and how many operations each acknowledged meanwhile.
fn two_leaders(run: &Run) -> String {
    let acknowledged = acknowledged_during(&overlaps(&run.trace), &run.history, &run.trace);
    let each = acknowledged.iter().map(|(node, acks)| format!("; {} served {acks}", run.trace.name(*node)));
    format!("for {:.1} s{}", run.outcome.acting_primaries_overlap_s, each.collect::<String>())
}

/// The verdict, which names each kind of property that was violated.
fn verdict(run: &Run) -> Cell {
    let outcome = &run.outcome;
    if outcome.verdict == Verdict::Inconclusive {
        return Cell("inconclusive".into(), Some(Tone::Warn));
    }
    let safety = if outcome.violates(CheckName::SplitBrain) { "split-brain" } else { "safety violation" };
    let violated = [
        outcome.safety_violations().next().map(|_| safety),
        outcome.liveness_violations().next().map(|_| "liveness violation"),
        outcome.violates(CheckName::ConnectedMajority).then_some("unavailable"),
    ];
    let violated: Vec<&str> = violated.into_iter().flatten().collect();
    let name = if violated.is_empty() { "pass".into() } else { violated.join(" and ") };
    let expected = unmet(&run.scenario, outcome).is_empty();
    Cell::judged(format!("{name}, {}expected", if expected { "as " } else { "not " }), !expected)
}

/// The certificates, the first differences, and what was not as expected.
fn evidence(comparison: &Comparison, verbose: bool, style: Style) -> Vec<String> {
    let names = &comparison.runs[0].scenario.names;
    let wrap = |text: &str| wrap(&names.said(text), WIDTH, 2);
    let mut lines = Vec::new();
    for run in &comparison.runs {
        let most = if verbose { SHOWN } else { 1 };
        let found = certificates(&run.outcome, most, if verbose { usize::MAX } else { 1 });
        lines.extend(found.iter().map(|text| wrap(&format!("{}, {text}", run.outcome.system))));
    }
    lines.extend(comparison.runs.iter().filter_map(stale_leader).map(|text| wrap(&text)));
    if verbose {
        lines.extend(differences(comparison).iter().map(|text| wrap(text)));
    }
    for why in &comparison.unexpected {
        lines.push(style.paint(Tone::Bad, &wrap(&format!("Not as expected: {why}"))));
    }
    for why in &comparison.inconclusive {
        lines.push(style.paint(Tone::Warn, &wrap(&format!("Inconclusive: {why}"))));
    }
    lines
}

/// The first operations that ended differently; one sentence if both kinds of difference are the same operation.
fn differences(comparison: &Comparison) -> Vec<String> {
    let line = |kind: &str, difference: &Difference| format!("First {kind} difference: {}", sentence(difference));
    match (&comparison.first_availability_difference, &comparison.first_safety_difference) {
        (Some(availability), Some(safety)) if availability == safety => vec![line("availability and safety", safety)],
        (availability, safety) => {
            let availability = availability.iter().map(|difference| line("availability", difference));
            availability.chain(safety.iter().map(|difference| line("safety", difference))).collect()
        }
    }
}

/// Every fault of the schedule, with what its role-named targets were under each system.
fn faults(runs: &[Run]) -> Vec<String> {
    let schedule = runs[0].plan.faults();
    let targets: Vec<_> = runs.iter().map(|run| (run.outcome.system.as_str(), resolved_targets(run))).collect();
    let one = |(index, fault): (usize, &Fault)| {
        let until = fault.ends_ms().map_or("the end".into(), |ms| seconds(ms * 1_000_000));
        let mut line = format!(
            "fault {index}: {} from {} to {until}",
            fault.kind.description().title,
            seconds(fault.at_ms * 1_000_000)
        );
        for (system, resolved) in &targets {
            for found in resolved.iter().filter(|resolved| resolved.fault as usize == index) {
                let target = found.target.as_deref().unwrap_or("target");
                line.push_str(&format!(", {target} was {} in {system}", found.host));
            }
        }
        wrap(&line, WIDTH, 2)
    };
    schedule.iter().enumerate().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{self, SPLIT_BRAIN};
    use schism::check::Violation;
    use schism::run::compare::judge;
    use snapbox::{assert_data_eq, file};

    fn text(comparison: &Comparison, verbose: bool) -> String {
        let text = ComparisonReport { comparison, verbose }.to_text(Style::PLAIN);
        for line in text.lines() {
            assert!(line.len() <= WIDTH && line.is_ascii() && line == line.trim_end(), "`{line}`");
        }
        text
    }

    #[test]
    fn the_compact_form_fits_a_readme_and_the_verbose_form_has_nodes_periods_and_faults() {
        let compact = text(&SPLIT_BRAIN, false);
        let (table, picture) = compact.split_once("\n\ntime").unwrap();
        assert!(table.lines().count() <= 22 && picture.lines().count() <= 20, "{compact}");
        assert_data_eq!(compact, file!["snapshots/comparison.txt"]);
        assert_data_eq!(text(&SPLIT_BRAIN, true), file!["snapshots/comparison-verbose.txt"]);
    }

    #[test]
    fn the_verdict_tells_safety_from_liveness_and_availability() {
        let mut run = fixture::failing();
        let violation = run.outcome.violations[0].clone();
        for (checks, expected) in [
            (&[CheckName::LostWrite][..], "safety violation,"),
            (&[CheckName::CatchUp], "liveness violation,"),
            (&[CheckName::ConnectedMajority], "unavailable,"),
            (&[CheckName::Liveness, CheckName::SplitBrain], "split-brain and liveness violation,"),
        ] {
            run.outcome.violations = checks.iter().map(|&check| Violation { check, ..violation.clone() }).collect();
            assert!(verdict(&run).0.starts_with(expected), "{}", verdict(&run).0);
        }
    }

    #[test]
    fn a_cell_too_long_for_its_column_goes_on_below() {
        let cells = || vec![Cell::plain("short"), Cell::plain("20800 ms (n1 577, n2 620, n4 901, n5 12)")];
        let text = row("two leaders for", cells(), Style::PLAIN);
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(text.lines().all(|line| line.len() <= WIDTH) && text.contains("n5 12)"), "{text}");
    }

    #[test]
    fn many_certificates_of_one_check_are_counted_not_listed() {
        let mut run = fixture::failing();
        run.outcome.violations = vec![run.outcome.violations[0].clone(); 9];
        let texts = certificates(&run.outcome, 3, usize::MAX);
        assert_eq!((texts.len(), texts[3].as_str()), (4, "split_brain: and 6 more"));
        assert_eq!(certificates(&run.outcome, 1, 1).len(), 1);
    }

    #[test]
    fn what_is_not_expected_is_said() {
        let mut run = fixture::passing();
        run.scenario.expect.get_mut("raft").unwrap().safety = schism::scenario::Safety::SplitBrain;
        let comparison = judge(&run.scenario.clone(), vec![run]);
        assert!(!comparison.as_expected);
        let text = text(&comparison, false);
        assert!(text.contains("Not as expected: raft was to show a certified split-brain"), "{text}");
        assert!(text.contains("pass, not expected"), "{text}");
    }
}
