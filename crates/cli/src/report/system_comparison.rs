//! The report of a comparison, which shows several systems under the same faults side by side.

use super::report_trait::{Report, TextBuilder, simulator_suffix};
use super::text_timeline::render_timeline;
use schism::check::CheckName;
use schism::check::leader_tenures::{acks_during_overlaps, overlaps};
use schism::fault::schedule::Fault;
use schism::report::violation_text::{MAX_CERTIFICATES_SHOWN, describe_system_difference, format_certificates};
use schism::run::compare::{resolved_role_targets, unmet_expectations};
use schism::run::{
    CompletedRun, LivenessResult, OperationCounts, OperationDifference, RunOutcome, SystemComparison, Verdict,
    WriteOutage,
};
use schism::scenario::SiteConfig;
use schism::trace::Trace;
use schism_viewer::terminal_style::{
    Highlight, LINE_WIDTH, TerminalStyle, format_seconds, pluralize, wrap_name, wrap_text,
};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::collections::BTreeMap;

/// The width of the label column.
const LABEL_WIDTH: usize = 30;
/// The maximum number of sites that each get their own row without `--verbose`.
const MAX_SITE_ROWS: usize = 2;

/// The report that compares runs of one or more systems. The text form has a summary table that starts with the
/// verdicts, a counterexample, and the timeline.
pub struct ComparisonReport<'a> {
    /// The runs and their differences.
    pub comparison: &'a SystemComparison,
    /// Whether to include the additional metrics (per node, per period and for messages), every certificate, the first
    /// differences between the runs, and the list of faults.
    pub verbose: bool,
}

impl Serialize for ComparisonReport<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let SystemComparison { runs, as_expected, unexpected, inconclusive, .. } = self.comparison;
        let RunOutcome { scenario, seed, schedule_digest, script_digest, .. } = &runs[0].outcome;
        let targets: BTreeMap<_, _> =
            runs.iter().map(|run| (&run.outcome.system, resolved_role_targets(run))).collect();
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

    fn write_text(&self, text: &mut TextBuilder) {
        let (runs, style) = (&self.comparison.runs, text.style);
        let RunOutcome { scenario, seed, sim, .. } = &runs[0].outcome;
        let sim = sim.filter(|_| runs.iter().all(|run| run.outcome.sim == *sim));
        text.paragraph(
            Highlight::Strong,
            format!("{scenario}, seed {seed}{}: {}", simulator_suffix(sim), runs[0].scenario.title),
        );
        text.line(style.replace_unsupported_chars(&header_row(runs, style)));
        let sections = [
            summary_rows(runs, style),
            if self.verbose { detail_rows(runs, style) } else { Vec::new() },
            evidence_lines(self.comparison, self.verbose, style),
            if self.verbose { describe_faults(runs) } else { Vec::new() },
        ];
        for section in sections.iter().filter(|section| !section.is_empty()) {
            text.line(style.replace_unsupported_chars(&section.join("\n")) + "\n");
        }
        render_timeline(runs, style).lines().for_each(|line| text.line(line));
    }

    /// Renders every outcome, followed by the comparison itself.
    fn to_json(&self) -> String {
        let outcomes = self.comparison.runs.iter().map(|run| run.outcome.to_json() + "\n");
        outcomes.collect::<String>() + &schism::report::json_lines::to_json_line(Self::KIND, self)
    }
}

/// The text and highlight of a table cell.
struct Cell(String, Option<Highlight>);

impl Cell {
    fn plain(text: impl ToString) -> Cell {
        Cell(text.to_string(), None)
    }

    /// Creates a cell that is highlighted as bad if `is_bad` is set, and as good otherwise.
    fn rated(text: impl ToString, is_bad: bool) -> Cell {
        Cell(text.to_string(), Some(if is_bad { Highlight::Bad } else { Highlight::Good }))
    }
}

fn column_width(runs: usize) -> usize {
    (LINE_WIDTH - LABEL_WIDTH) / runs.max(1)
}

fn header_row(runs: &[CompletedRun], style: TerminalStyle) -> String {
    let width = column_width(runs.len());
    let names: Vec<_> = runs.iter().map(|run| wrap_name(&run.outcome.system, width - 1)).collect();
    let height = names.iter().map(Vec::len).max().unwrap_or(1);
    let line = |index: usize| {
        let cells = names.iter().map(|name| format!("{:width$}", name.get(index).map_or("", String::as_str)));
        style.paint(Highlight::Strong, format!("{:LABEL_WIDTH$}{}", "", cells.collect::<String>()).trim_end())
    };
    (0..height).map(line).collect::<Vec<_>>().join("\n")
}

/// Formats one row. A cell that is too long for its column wraps onto further lines.
fn format_row(label: &str, cells: Vec<Cell>, style: TerminalStyle) -> String {
    let width = column_width(cells.len());
    let wrapped: Vec<String> = cells.iter().map(|Cell(text, _)| wrap_text(text, width - 1, 0)).collect();
    let height = wrapped.iter().map(|text| text.lines().count()).max().unwrap_or(1).max(1);
    let line = |index: usize| {
        let mut line = format!("{:LABEL_WIDTH$}", if index == 0 { label } else { "" });
        for (Cell(_, highlight), text) in cells.iter().zip(&wrapped) {
            let text = text.lines().nth(index).unwrap_or("");
            let padding = " ".repeat(width.saturating_sub(text.chars().count()));
            line.push_str(&highlight.map_or(text.to_string(), |highlight| style.paint(highlight, text)));
            line.push_str(&padding);
        }
        line.trim_end().to_string()
    };
    (0..height).map(line).collect::<Vec<_>>().join("\n")
}

/// Returns the main rows of the comparison and a note that defines availability.
fn summary_rows(runs: &[CompletedRun], style: TerminalStyle) -> Vec<String> {
    let mut rows = Vec::new();
    let mut add = |label: &str, cell: &dyn Fn(&CompletedRun) -> Cell| {
        rows.push(format_row(label, runs.iter().map(cell).collect(), style))
    };
    add("verdict", &verdict_cell);
    add("linearizable", &|run| match run.outcome.linearizable {
        Some(true) => Cell::rated("yes", false),
        Some(false) => Cell::rated("no", true),
        None => Cell("unknown, out of budget".into(), Some(Highlight::Warn)),
    });
    add("2 nodes acknowledging writes", &|run| {
        Cell::rated(format!("for {:.1} s", run.outcome.two_writers_s), run.outcome.two_writers_s > 0.0)
    });
    add("acknowledged writes lost", &|run| {
        Cell::rated(run.outcome.lost_acked_writes, run.outcome.lost_acked_writes > 0)
    });
    let period = if runs[0].outcome.operation_counts("faults").offered > 0 { "faults" } else { "run" };
    match client_sites(runs) {
        sites if sites.len() > MAX_SITE_ROWS => {
            add("availability", &|run| served_percent(run.outcome.operation_counts(period)))
        }
        sites => {
            for site in sites {
                let mut label = format!("availability, {} ({})", site.name, pluralize(site.nodes.into(), "node"));
                if label.len() >= LABEL_WIDTH {
                    label = format!("availability, {:.15}", site.name);
                }
                add(&label, &|run| availability_cell(&run.outcome, &site.name, period));
            }
        }
    }
    let note = format!("Availability: {}", describe_period(&runs[0], period));
    rows.push(style.paint(Highlight::Dim, &wrap_text(&note, LINE_WIDTH, 2)));
    rows
}

/// Returns the additional rows for `--verbose`.
fn detail_rows(runs: &[CompletedRun], style: TerminalStyle) -> Vec<String> {
    let mut rows = Vec::new();
    for period in
        ["settled", "faults", "run"].into_iter().filter(|period| runs[0].outcome.operation_counts(period).offered > 0)
    {
        rows.push(wrap_text(&describe_period(&runs[0], period), LINE_WIDTH, 2));
        for site in client_sites(runs) {
            let cells = runs.iter().map(|run| availability_cell(&run.outcome, &site.name, period)).collect();
            rows.push(format_row(&format!("  {:.*}", LABEL_WIDTH - 3, site.name), cells, style));
        }
    }
    let mut add = |label: &str, cell: &dyn Fn(&CompletedRun) -> Cell| {
        rows.push(format_row(label, runs.iter().map(cell).collect(), style))
    };
    add("served late / not served", &|run| {
        let all = run.outcome.operation_counts("run");
        Cell::plain(format!("{} / {}", all.late, all.unserved))
    });
    add("recovery after the last fault", &|run| match (run.outcome.liveness, run.outcome.recovered_ms) {
        (LivenessResult::Failed, _) => Cell::rated("not in time", true),
        (_, Some(ms)) => Cell::plain(format_seconds(ms * 1_000_000)),
        (_, None) => Cell::plain("-"),
    });
    for (index, outage) in runs[0].outcome.outages.iter().enumerate() {
        let stall = |run: &CompletedRun, ms: fn(&WriteOutage) -> u64| {
            // A triggered fault may fire under only some of the systems.
            let same = run.outcome.outages.get(index).filter(|found| found.fault == outage.fault);
            Cell::plain(same.map_or("-".into(), |outage| format_seconds(ms(outage) * 1_000_000)))
        };
        add(&format!("write stall, {}", outage.fault), &|run| stall(run, |outage| outage.during_ms));
        add("  after it ended", &|run| stall(run, |outage| outage.after_ms));
    }
    add("conflicting acknowledgements", &|run| {
        Cell::rated(run.outcome.conflicting_acks, run.outcome.conflicting_acks > 0)
    });
    add("replicas equal at the end", &|run| Cell::rated(yes_no(run.outcome.converged), !run.outcome.converged));
    add("leader changes", &|run| Cell::plain(run.outcome.leader_changes));
    add("2 nodes claiming leadership", &|run| Cell::plain(describe_leader_overlap(run)));
    add("messages sent", &|run| Cell::plain(run.outcome.counters.messages_sent));
    add("lost / reordered / duplicated", &|run| {
        let counters = &run.outcome.counters;
        let (dropped, reordered) = (counters.messages_dropped, counters.messages_reordered);
        Cell::plain(format!("{dropped} / {reordered} / {}", counters.messages_duplicated))
    });
    for node in node_names(&runs[0].trace) {
        add(&format!("acknowledged by {node}"), &|run| {
            Cell::plain(run.outcome.acks_by_node.get(node).copied().unwrap_or(0))
        });
    }
    add("digest", &|run| Cell(run.outcome.digest.to_string().chars().take(16).collect(), Some(Highlight::Dim)));
    rows
}

fn yes_no(value: bool) -> &'static str {
    if value { "yes" } else { "no" }
}

fn node_names(trace: &Trace) -> Vec<&str> {
    trace.node_ids().map(|node| trace.name(node)).collect()
}

/// Returns the sites that have clients, in scenario order.
fn client_sites(runs: &[CompletedRun]) -> Vec<&SiteConfig> {
    runs[0].scenario.sites.iter().filter(|site| site.clients > 0).collect()
}

/// Describes the deadline and time window of a period's availability.
fn describe_period(run: &CompletedRun, period: &str) -> String {
    let window = run.outcome.availability.iter().find(|entry| entry.during == period);
    let (from_ms, until_ms) = window.map_or((0, 0), |window| (window.from_ms, window.until_ms));
    let name = match (period, run.plan.faults()) {
        ("settled", _) => "once leaders have settled".into(),
        ("faults", [only]) => format!("during the {}", only.kind.descriptor().title),
        ("faults", _) => "during the faults".into(),
        _ => "in the whole run".into(),
    };
    let [deadline, from, until] =
        [run.scenario.timing.operation_timeout_ms, from_ms, until_ms].map(|ms| ms as f64 / 1e3);
    format!("requests served within {deadline} s, {name} ({from} s to {until} s)")
}

fn availability_cell(outcome: &RunOutcome, site: &str, period: &str) -> Cell {
    let mut entries = outcome.availability.iter().filter(|entry| entry.site == site && entry.during == period);
    entries.next().map_or(Cell::plain("-"), |entry| served_percent(entry.served))
}

/// Formats the percentage of requests that were served in time. The percentage is rounded down, so 100 % means every
/// request.
fn served_percent(OperationCounts { offered, served_in_time, .. }: OperationCounts) -> Cell {
    match (served_in_time * 100).checked_div(offered) {
        Some(percent) => Cell::plain(format!("{percent} % ({served_in_time} of {offered})")),
        None => Cell::plain("-"),
    }
}

/// Returns a note that explains a harmless overlap of two leaders, if the run has one.
fn stale_leader_note(run: &CompletedRun) -> Option<String> {
    let RunOutcome { system, leader_overlap_s: overlap_s, two_writers_s, linearizable, .. } = &run.outcome;
    // A shorter overlap is an ordinary handover.
    (*overlap_s >= 0.05 && *two_writers_s == 0.0 && *linearizable == Some(true)).then(|| {
        format!(
            "{system}: two nodes considered themselves leader for {overlap_s:.1} s, but only one at a time acknowledged \
             writes. That is a stale leader, not split-brain."
        )
    })
}

/// Describes how long two nodes acted as leader of the same keys, and how many operations each acknowledged in that
/// time.
fn describe_leader_overlap(run: &CompletedRun) -> String {
    let acknowledged = acks_during_overlaps(&overlaps(&run.trace), &run.history, &run.trace);
    let each = acknowledged.iter().map(|(node, acks)| format!("; {} served {acks}", run.trace.name(*node)));
    format!("for {:.1} s{}", run.outcome.leader_overlap_s, each.collect::<String>())
}

/// Returns the verdict cell, which names each kind of violated property.
fn verdict_cell(run: &CompletedRun) -> Cell {
    let outcome = &run.outcome;
    if outcome.verdict == Verdict::Inconclusive {
        return Cell("inconclusive".into(), Some(Highlight::Warn));
    }
    let safety = if outcome.violates(CheckName::SplitBrain) { "split-brain" } else { "safety violation" };
    let violated = [
        outcome.safety_violations().next().map(|_| safety),
        outcome.liveness_violations().next().map(|_| "liveness violation"),
        outcome.violates(CheckName::ConnectedMajority).then_some("unavailable"),
    ];
    let violated: Vec<&str> = violated.into_iter().flatten().collect();
    let name = if violated.is_empty() { "pass".into() } else { violated.join(" and ") };
    let expected = unmet_expectations(&run.scenario, outcome).is_empty();
    Cell::rated(format!("{name}, {}expected", if expected { "as " } else { "not " }), !expected)
}

/// Returns the certificates, the first differences and the unmet expectations.
fn evidence_lines(comparison: &SystemComparison, verbose: bool, style: TerminalStyle) -> Vec<String> {
    let names = &comparison.runs[0].scenario.names;
    let wrap = |text: &str| wrap_text(&names.substitute(text), LINE_WIDTH, 2);
    let mut lines = Vec::new();
    for run in &comparison.runs {
        let limit = if verbose { MAX_CERTIFICATES_SHOWN } else { 1 };
        let certificates = format_certificates(&run.outcome, limit, if verbose { usize::MAX } else { 1 });
        lines.extend(certificates.iter().map(|text| wrap(&format!("{}, {text}", run.outcome.system))));
    }
    lines.extend(comparison.runs.iter().filter_map(stale_leader_note).map(|text| wrap(&text)));
    if verbose {
        lines.extend(describe_differences(comparison).iter().map(|text| wrap(text)));
    }
    for reason in &comparison.unexpected {
        lines.push(style.paint(Highlight::Bad, &wrap(&format!("Not as expected: {reason}"))));
    }
    for reason in &comparison.inconclusive {
        lines.push(style.paint(Highlight::Warn, &wrap(&format!("Inconclusive: {reason}"))));
    }
    lines
}

/// Describes the first availability difference and the first safety difference. If both concern the same operation,
/// they are combined in one line.
fn describe_differences(comparison: &SystemComparison) -> Vec<String> {
    let line = |kind: &str, difference: &OperationDifference| {
        format!("First {kind} difference: {}", describe_system_difference(difference))
    };
    match (&comparison.first_availability_difference, &comparison.first_safety_difference) {
        (Some(availability), Some(safety)) if availability == safety => vec![line("availability and safety", safety)],
        (availability, safety) => {
            let availability = availability.iter().map(|difference| line("availability", difference));
            availability.chain(safety.iter().map(|difference| line("safety", difference))).collect()
        }
    }
}

/// Describes every fault in the schedule. For a fault that targets a role, also names the host that held the role in
/// each system's run.
fn describe_faults(runs: &[CompletedRun]) -> Vec<String> {
    let schedule = runs[0].plan.faults();
    let targets: Vec<_> = runs.iter().map(|run| (run.outcome.system.as_str(), resolved_role_targets(run))).collect();
    let describe = |(index, fault): (usize, &Fault)| {
        let until = fault.end_ms().map_or("the end".into(), |ms| format_seconds(ms * 1_000_000));
        let mut line = format!(
            "fault {index}: {} from {} to {until}",
            fault.kind.descriptor().title,
            format_seconds(fault.at_ms * 1_000_000)
        );
        for (system, resolved) in &targets {
            for resolution in resolved.iter().filter(|resolved| resolved.fault as usize == index) {
                line.push_str(&format!(", {} was {} in {system}", resolution.target, resolution.host));
            }
        }
        wrap_text(&line, LINE_WIDTH, 2)
    };
    schedule.iter().enumerate().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_fixtures::{self, SPLIT_BRAIN};
    use schism::check::Violation;
    use schism::run::compare::compare_runs;
    use snapbox::{assert_data_eq, file};

    fn text(comparison: &SystemComparison, verbose: bool) -> String {
        let text = ComparisonReport { comparison, verbose }.to_text(TerminalStyle::PLAIN);
        for line in text.lines() {
            assert!(line.len() <= LINE_WIDTH && line.is_ascii() && line == line.trim_end(), "`{line}`");
        }
        text
    }

    #[test]
    fn compact_and_verbose_output_match_snapshots() {
        let compact = text(&SPLIT_BRAIN, false);
        let (table, timeline) = compact.split_once("\n\ntime").unwrap();
        assert!(table.lines().count() <= 22 && timeline.lines().count() <= 20, "{compact}");
        assert_data_eq!(compact, file!["snapshots/comparison.txt"]);
        assert_data_eq!(text(&SPLIT_BRAIN, true), file!["snapshots/comparison-verbose.txt"]);
    }

    #[test]
    fn verdict_distinguishes_safety_liveness_and_availability() {
        let mut run = test_fixtures::failing_run();
        let violation = run.outcome.violations[0].clone();
        for (checks, expected) in [
            (&[CheckName::LostWrite][..], "safety violation,"),
            (&[CheckName::CatchUp], "liveness violation,"),
            (&[CheckName::ConnectedMajority], "unavailable,"),
            (&[CheckName::Liveness, CheckName::SplitBrain], "split-brain and liveness violation,"),
        ] {
            run.outcome.violations = checks.iter().map(|&check| Violation { check, ..violation.clone() }).collect();
            assert!(verdict_cell(&run).0.starts_with(expected), "{}", verdict_cell(&run).0);
        }
    }

    #[test]
    fn long_cell_wraps() {
        let cells = || vec![Cell::plain("short"), Cell::plain("20800 ms (n1 577, n2 620, n4 901, n5 12)")];
        let text = format_row("two leaders for", cells(), TerminalStyle::PLAIN);
        assert_eq!(text.lines().count(), 2, "{text}");
        assert!(text.lines().all(|line| line.len() <= LINE_WIDTH) && text.contains("n5 12)"), "{text}");
    }

    #[test]
    fn excess_certificates_are_counted() {
        let mut run = test_fixtures::failing_run();
        run.outcome.violations = vec![run.outcome.violations[0].clone(); 9];
        let texts = format_certificates(&run.outcome, 3, usize::MAX);
        assert_eq!((texts.len(), texts[3].as_str()), (4, "split_brain: and 6 more"));
        assert_eq!(format_certificates(&run.outcome, 1, 1).len(), 1);
    }

    #[test]
    fn unmet_expectation_is_reported() {
        let mut run = test_fixtures::passing_run();
        run.scenario.expect.get_mut("raft").unwrap().safety = schism::scenario::ExpectedSafety::SplitBrain;
        let comparison = compare_runs(&run.scenario.clone(), vec![run]);
        assert!(!comparison.as_expected);
        let text = text(&comparison, false);
        assert!(text.contains("Not as expected: raft was expected to show a certified split-brain"), "{text}");
        assert!(text.contains("pass, not expected"), "{text}");
    }
}
