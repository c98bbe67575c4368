//! The report of a comparison, which shows several systems under the same faults side by side.

use super::comparison_rows::render_table;
use super::leadership::MIN_DURATION_S;
use super::report_trait::Report;
use super::run_outcome::RunReport;
use super::text_timeline::render_timeline;
use schism_checks::{CheckName, format_seconds};
use schism_report::compare::{
    OperationDifference, SystemComparison, has_expectation, resolved_role_targets, unmet_expectations,
};
use schism_report::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle, wrap_text};
use schism_report::text::{TextBuilder, simulator_suffix, split_certificate};
use schism_report::violation_text::{MAX_CERTIFICATES_SHOWN, describe_system_difference, format_certificates};
use schism_run::{CompletedRun, ConcurrentLeaders, RunOutcome, WriteResponse};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::collections::BTreeMap;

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
        let SystemComparison {
            runs,
            as_expected,
            unexpected,
            inconclusive,
            ..
        } = self.comparison;
        let RunOutcome {
            scenario,
            seed,
            schedule_digest,
            script_digest,
            ..
        } = &runs[0].outcome;
        let targets: BTreeMap<_, _> = runs
            .iter()
            .map(|run| (&run.outcome.system, resolved_role_targets(run)))
            .collect();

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
        let runs = &self.comparison.runs;
        let style = text.style;
        text.paragraph(Highlight::Strong, title(runs));

        let mut sections = vec![
            render_table(runs, self.verbose, style),
            evidence_lines(self.comparison, self.verbose, style),
        ];
        if self.verbose {
            sections.push(describe_faults(runs));
        }
        for section in sections.iter().filter(|section| !section.is_empty()) {
            text.line(style.replace_unsupported_chars(&section.join("\n")) + "\n");
        }

        for line in render_timeline(runs, style).lines() {
            text.line(line);
        }
    }

    /// Renders every outcome, followed by the comparison itself.
    fn to_json(&self) -> String {
        let outcomes = self.comparison.runs.iter().map(|run| RunReport(run).to_json() + "\n");
        outcomes.collect::<String>() + &schism_report::json_lines::to_json_line(Self::KIND, self)
    }
}

/// Returns the title, which names the simulator only if all runs used the same one.
fn title(runs: &[CompletedRun]) -> String {
    let RunOutcome {
        scenario, seed, sim, ..
    } = &runs[0].outcome;
    let has_one_simulator = runs.iter().all(|run| run.outcome.sim == *sim);
    let simulator = if has_one_simulator {
        simulator_suffix(*sim)
    } else {
        String::new()
    };
    format!("{scenario}, seed {seed}{simulator}: {}", runs[0].spec.settings.title)
}

/// Explains the longest period with two leaders, if `run` has one and no split-brain.
fn describe_two_leaders(run: &CompletedRun) -> Option<String> {
    use WriteResponse::{Acknowledged, Mismatched, NotReached, Withheld};

    let longest = run
        .concurrent_leaders
        .iter()
        .max_by_key(|leaders| leaders.pair.duration());
    let ConcurrentLeaders { pair, older, newer } = *longest?;
    let is_handover = pair.duration().as_secs_f64() < MIN_DURATION_S;
    if is_handover || run.outcome.violates(CheckName::SplitBrain) {
        return None;
    }

    let old = pair.older.node;
    let new = pair.newer.node;
    let stale = format!("{old} was sent writes and acknowledged none. That is a stale leader, not split-brain.");
    let explanation = match (older, newer) {
        (NotReached, NotReached) => format!("No client reached {old} or {new} with a write in that time."),
        (NotReached, _) => format!("No client reached {old} with a write in that time."),
        (Withheld, NotReached) => format!("{stale} No client reached {new} with a write in that time."),
        (Withheld, _) => stale,
        (_, NotReached) => format!("No client reached {new} with a write in that time."),
        (Mismatched, _) => format!("No write took effect at {old} in that time."),
        (Acknowledged, Mismatched | Withheld) => format!("Only {old} acknowledged writes in that time."),
        (Acknowledged, Acknowledged) => "Both acknowledged writes, but none are shown to conflict.".to_owned(),
    };
    Some(format!(
        "{}: from {:.1} s to {:.1} s, {old} and {new} were both leader. {explanation}",
        run.outcome.system,
        pair.from.as_secs_f64(),
        pair.until.as_secs_f64()
    ))
}

/// Returns the certificates, the first differences and the unmet expectations.
fn evidence_lines(comparison: &SystemComparison, verbose: bool, style: TerminalStyle) -> Vec<String> {
    let names = &comparison.runs[0].spec.settings.names;
    let wrap = |text: &str| wrap_text(text, LINE_WIDTH, 2);
    let max_per_check = if verbose { MAX_CERTIFICATES_SHOWN } else { 1 };
    let max_checks = if verbose { usize::MAX } else { 1 };

    let mut lines = Vec::new();
    let mut shown_certificates = Vec::new();
    for run in &comparison.runs {
        let texts = format_certificates(&run.outcome, max_per_check, max_checks);
        for (sentence, output_lines) in texts.iter().map(|text| split_certificate(text)) {
            lines.push(wrap(&format!("{}, {sentence}", run.outcome.system)));
            lines.extend(output_lines);
        }
        shown_certificates.extend(texts);
    }

    for note in comparison.runs.iter().filter_map(describe_two_leaders) {
        lines.push(wrap(&note));
    }
    if verbose {
        for difference in describe_differences(comparison) {
            lines.push(wrap(&names.substitute(&difference)));
        }
    }

    let runs_with_expectation = comparison.runs.iter().filter(|run| has_expectation(run));
    for unmet in runs_with_expectation.flat_map(|run| unmet_expectations(&run.spec.settings, &run.outcome)) {
        // The full text includes the certificate, which is not printed twice.
        let is_certificate_shown = unmet.certificate.as_ref().is_some_and(|certificate| {
            let text = certificate.to_string();
            shown_certificates.iter().any(|shown| shown.ends_with(&text))
        });
        let reason = if is_certificate_shown {
            unmet.description.clone()
        } else {
            unmet.to_string()
        };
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

    let availability = &comparison.first_availability_difference;
    let safety = &comparison.first_safety_difference;
    match (availability, safety) {
        (Some(availability), Some(safety)) if availability == safety => vec![line("availability and safety", safety)],
        (Some(availability), Some(safety)) => vec![line("availability", availability), line("safety", safety)],
        (Some(availability), None) => vec![line("availability", availability)],
        (None, Some(safety)) => vec![line("safety", safety)],
        (None, None) => Vec::new(),
    }
}

/// Describes every fault in the schedule. For a fault that targets a role, also names the host that held the role in
/// each system's run.
fn describe_faults(runs: &[CompletedRun]) -> Vec<String> {
    let schedule = runs[0].plan.faults();
    let resolutions_by_system: Vec<_> = runs
        .iter()
        .map(|run| (run.outcome.system.as_str(), resolved_role_targets(run)))
        .collect();

    let mut lines = Vec::new();
    for (index, fault) in schedule.iter().enumerate() {
        let from = format_seconds(fault.start());
        let until = fault.end().map_or("the end".into(), format_seconds);
        let title = fault.kind.descriptor().title;
        let mut line = format!("fault {index}: {title} from {from} to {until}");

        for (system, resolutions) in &resolutions_by_system {
            for resolution in resolutions
                .iter()
                .filter(|resolution| resolution.fault as usize == index)
            {
                line.push_str(&format!(", {} was {} in {system}", resolution.target, resolution.host));
            }
        }
        lines.push(wrap_text(&line, LINE_WIDTH, 2));
    }
    lines
}
