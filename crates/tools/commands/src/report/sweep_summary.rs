//! Formats the measurements before a sweep, and its summary, as text.

use super::report_trait::Report;
use super::run_outcome::{format_counts, format_fault_counters, format_message_counters};
use crate::CommandStatus;
use crate::sweep_results::{EnumerationProgress, SweepSummary, SymptomGroup};
use schism_checks::Verdict;
use schism_checks::history::text_escaping::escape_control_chars;
use schism_report::terminal_style::{Highlight, pluralize};
use schism_report::text::{TextBuilder, simulator_suffix};
use schism_scenario::SystemProfile;
use schism_search::tally::{SeedClass, SeedTally, describe_uncovered};

/// The column at which the values of the summary start.
const VALUE_COLUMN: usize = 15;

/// A line of the summary that reports one kind of result.
pub(crate) struct VerdictLine {
    pub text: String,
    highlight: Highlight,
}

impl VerdictLine {
    fn new(text: String, highlight: Highlight) -> VerdictLine {
        VerdictLine { text, highlight }
    }

    /// Creates a line with the number of seeds that have an unwanted result.
    fn count(label: &str, seeds: u64) -> VerdictLine {
        let highlight = if seeds == 0 { Highlight::Good } else { Highlight::Bad };
        VerdictLine::new(format!("{label}: {seeds}"), highlight)
    }
}

/// Returns the verdict on the whole sweep, which corresponds to its exit code.
fn overall_verdict(summary: &SweepSummary) -> VerdictLine {
    let expects_violation = summary.tally.rule.expects_violation;
    let (text, highlight) = match summary.status() {
        CommandStatus::Expected if expects_violation => ("violation, as expected", Highlight::Good),
        CommandStatus::Expected => ("pass", Highlight::Good),
        CommandStatus::Violation if expects_violation => ("not as expected", Highlight::Bad),
        CommandStatus::Violation => ("violation", Highlight::Bad),
        CommandStatus::Inconclusive => ("inconclusive", Highlight::Warn),
        _ => ("no verdict", Highlight::Bad),
    };
    VerdictLine::new(text.to_owned(), highlight)
}

/// Returns a line on safety, and one for each other kind of result that some seed has.
pub(crate) fn verdict_lines(summary: &SweepSummary) -> Vec<VerdictLine> {
    let tally = &summary.tally;
    let mut lines = vec![VerdictLine::count("safety violations", summary.safety_violations)];
    if summary.liveness_failures > 0 {
        lines.push(VerdictLine::count("liveness violations", summary.liveness_failures));
    }
    if summary.unavailable > 0 {
        lines.push(unavailable_line(summary));
    }
    if tally.missed_bounds > 0 {
        lines.push(VerdictLine::count("availability out of bounds", tally.missed_bounds));
    }
    if tally.inconclusive > 0 {
        lines.push(inconclusive_line(tally));
    }

    // A declared limitation is mentioned only if some seed ran into it.
    let has_declared_unavailable = summary.unavailable > 0 && tally.max_unavailable() > 0;
    let has_declared_inconclusive = tally.inconclusive > 0 && tally.declared_inconclusive() > 0;
    if let Some(tolerance) = &tally.rule.tolerate
        && (has_declared_unavailable || has_declared_inconclusive)
    {
        let text = format!("known limitation: {}", escape_control_chars(&tolerance.because));
        lines.push(VerdictLine::new(text, Highlight::Warn));
    }

    if tally.no_verdict > 0 {
        lines.push(VerdictLine::count("seeds without a verdict", tally.no_verdict));
    }
    if tally.known > 0 {
        let text = format!("seeds with only known failures: {}", tally.known);
        lines.push(VerdictLine::new(text, Highlight::Warn));
    }
    if let Some(reason) = tally.describe_missing_evidence()
        && tally.verdict() == Verdict::Inconclusive
    {
        let text = format!("inconclusive: {}", escape_control_chars(&reason));
        lines.push(VerdictLine::new(text, Highlight::Bad));
    } else if tally.not_run > 0 {
        let text = format!("{} did not run", pluralize(tally.not_run, "seed"));
        lines.push(VerdictLine::new(text, Highlight::Warn));
    }

    let errors = describe_harness_errors(summary);
    if !errors.is_empty() {
        let text = format!("harness errors: {}", errors.join(", "));
        lines.push(VerdictLine::new(text, Highlight::Bad));
    }
    lines
}

fn unavailable_line(summary: &SweepSummary) -> VerdictLine {
    let mut line = VerdictLine::count("unavailable despite a connected majority", summary.unavailable);

    let tolerated = summary.tally.max_unavailable();
    if tolerated > 0 {
        line.text += &format!(" (the scenario tolerates {tolerated})");
    }
    if summary.unavailable <= tolerated {
        line.highlight = Highlight::Warn;
    }
    line
}

fn inconclusive_line(tally: &SeedTally) -> VerdictLine {
    let mut line = VerdictLine::count("inconclusive", tally.inconclusive);
    line.text += &tally.explain_inconclusive();
    if tally.tolerates(SeedClass::Inconclusive) {
        line.highlight = Highlight::Warn;
    }
    line
}

fn describe_harness_errors(summary: &SweepSummary) -> Vec<String> {
    let mut errors = Vec::new();
    if summary.panics > 0 {
        errors.push(pluralize(summary.panics, "panic"));
    }
    if summary.hangs > 0 {
        errors.push(pluralize(summary.hangs, "hang"));
    }
    if summary.worker_crashes > 0 {
        let seeds = pluralize(summary.worker_crashes, "seed");
        errors.push(format!("{seeds} crashed a worker"));
    }
    if !summary.differing.is_empty() {
        let seeds = pluralize(summary.differing.len() as u64, "seed");
        errors.push(format!("{seeds} not deterministic"));
    }
    errors
}

impl Report for SystemProfile {
    const KIND: &str = "profile";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraph(None, format!("measured: {self}"));
        for note in self.notes() {
            text.list_item(None, note);
        }
    }
}

impl Report for SweepSummary {
    const KIND: &str = "sweep";

    fn write_text(&self, text: &mut TextBuilder) {
        let seeds = pluralize(self.tally.seeds, "seed");
        let simulator = simulator_suffix(self.sim);
        let title = format!("{} under {}, {seeds}{simulator}: ", self.scenario, self.system);
        let verdict = overall_verdict(self);
        text.prefixed_paragraph(verdict.highlight, &title, verdict.text, 2);

        if let Some(progress) = &self.enumeration {
            write_enumeration(text, progress);
        }

        for line in verdict_lines(self) {
            text.list_item(line.highlight, line.text);
        }
        write_symptoms(text, self);
        write_untested(text, self);

        write_totals(text, self);
        write_coverage(text, self);
        write_execution(text, self);
        if let Some(command) = &self.resume {
            text.line(format!("resume: {command}"));
        }
    }
}

/// Appends a row, unless `value` is empty.
fn write_metric(text: &mut TextBuilder, name: &str, value: impl AsRef<str>) {
    if !value.as_ref().is_empty() {
        text.row(VALUE_COLUMN, &format!("  {name}"), value);
    }
}

fn write_totals(text: &mut TextBuilder, summary: &SweepSummary) {
    let results = format_counts([
        (summary.acked, "acknowledged"),
        (summary.failed, "failed"),
        (summary.unknown, "unknown"),
        (summary.conflicting_acks, "conflicting"),
        (summary.lost_acked_writes, "lost"),
    ]);
    if let Some(results) = results {
        write_metric(text, "operations", format!("{}: {results}", summary.operations));
    }

    if let Some(messages) = format_message_counters(&summary.counters) {
        write_metric(text, "messages", messages);
    }
    if let Some(faults) = format_fault_counters(&summary.counters) {
        write_metric(text, "faults", faults);
    }
    if summary.leader_changes > 0 {
        write_metric(text, "leaders", pluralize(summary.leader_changes, "change"));
    }
}

/// Returns `true` if the sweep has found or looks for a violation. The lists of what it has not tested qualify a pass,
/// and would only distract from that.
fn is_about_violations(summary: &SweepSummary) -> bool {
    summary.tally.verdict() == Verdict::Violation || summary.tally.rule.expects_violation
}

/// Lists the coverage points that some seeds have reached, and those that none has.
fn write_coverage_points(text: &mut TextBuilder, summary: &SweepSummary) {
    let points = summary.coverage.points();
    let covered = summary.coverage.describe_covered(&points);
    if !covered.is_empty() {
        write_metric(text, "covered", format!("(number of seeds) {covered}"));
    }
    write_metric(text, "not covered", summary.coverage.describe_uncovered(&points));
}

/// Lists which coverage points, assertions, operator commands, pairs of faults and settings the seeds have reached.
fn write_coverage(text: &mut TextBuilder, summary: &SweepSummary) {
    if !is_about_violations(summary) {
        write_coverage_points(text, summary);
    }

    for (message, count) in &summary.sometimes {
        if *count == 0 {
            write_metric(text, "never true", escape_control_chars(message));
        }
    }

    write_command_coverage(text, summary);

    let pairs: Vec<String> = summary
        .fault_pairs_not_covered
        .iter()
        .map(|[a, b]| format!("{a} + {b}"))
        .collect();
    write_metric(text, "fault pairs", describe_uncovered(&pairs));
    write_metric(text, "settings", describe_uncovered(&summary.settings_not_covered));
}

/// Lists the operator commands that succeeded, and those that never did.
fn write_command_coverage(text: &mut TextBuilder, summary: &SweepSummary) {
    let (tested, untested): (Vec<_>, Vec<_>) = summary.commands.iter().partition(|(_, count)| **count > 0);
    let tested = tested
        .iter()
        .map(|(name, count)| format!("{} {count}", escape_control_chars(name)));
    let untested = untested.iter().map(|(name, _)| escape_control_chars(name).into_owned());
    write_metric(text, "commands", format_list("(successes) ", tested));
    write_metric(
        text,
        "not tested",
        format_list("(commands that never succeeded) ", untested),
    );
}

/// Reports whether the sweep was resumed or stopped, its determinism check and its speed.
fn write_execution(text: &mut TextBuilder, summary: &SweepSummary) {
    let seeds = |number| pluralize(number, "seed");
    if summary.resumed > 0 {
        write_metric(text, "resumed", format!("{} read from the log", seeds(summary.resumed)));
    }

    if let Some(reason) = &summary.stopped {
        write_metric(text, "stopped", format!("by {reason}"));
    }

    if summary.compared > 0 && summary.differing.is_empty() {
        let compared = seeds(summary.compared);
        let result = format!("{compared} gave the same digest when replayed in another process");
        write_metric(text, "determinism", result);
    }

    // A merged log has no wall-clock time.
    if summary.wall_s > 0.0 {
        let speed = format!(
            "{:.0} simulated s in {:.1} s, {:.0} seeds per minute ({}, {})",
            summary.simulated_since_resume_s(),
            summary.wall_s,
            summary.seeds_per_minute,
            pluralize(summary.jobs as u64, "job"),
            summary.profile
        );
        write_metric(text, "speed", speed);
    }
}

/// Lists the symptoms, each with its number of seeds, and after them the command that reproduces the smallest of these.
fn write_symptoms(text: &mut TextBuilder, summary: &SweepSummary) {
    let mut symptoms: Vec<_> = summary.symptoms.iter().collect();
    symptoms.sort_by_key(|(_, group)| group.smallest);

    for with_same_run in symptoms.chunk_by(|(_, left), (_, right)| left.smallest == right.smallest) {
        for (symptom, SymptomGroup { seeds, known, .. }) in with_same_run {
            let value = format!("{symptom} ({})", pluralize(*seeds, "seed"));
            match known {
                Some(reason) => write_metric(text, "known", escape_control_chars(&format!("{value}: {reason}"))),
                None => write_metric(text, "failed", escape_control_chars(&value)),
            }
        }

        let (_, group) = with_same_run[0];
        text.line(format!("    {}", group.replay));
    }
}

/// Lists the properties that some seeds should have checked but did not, and the checks and faults that none has tested.
fn write_untested(text: &mut TextBuilder, summary: &SweepSummary) {
    let not_checked = summary.unchecked.iter().map(|(check, seeds)| {
        let count = pluralize(seeds.count, "seed");
        format!("{} in {count} (first: seed {})", check.name(), seeds.first)
    });
    write_metric(text, "not checked", format_list("", not_checked));

    if is_about_violations(summary) {
        return;
    }
    for checks in summary.tally.untested.describe_checks() {
        text.row(VALUE_COLUMN, "  no evidence", escape_control_chars(&checks));
    }
    for feature in summary.tally.untested.describe_features() {
        text.row(VALUE_COLUMN, "  not tested", escape_control_chars(&feature));
    }
    for fault in summary.tally.untested.describe_faults() {
        text.row(VALUE_COLUMN, "  not tested", escape_control_chars(&fault));
    }
}

fn write_enumeration(text: &mut TextBuilder, progress: &EnumerationProgress) {
    let EnumerationProgress {
        bound,
        schedules,
        covered,
        ..
    } = progress;
    let share = if covered == schedules {
        "all".to_owned()
    } else {
        format!("{covered} of the")
    };
    text.list_item(
        None,
        format!(
            "enumerated: {share} {schedules} schedules of {bound}: {}",
            bound.describe()
        ),
    );

    let omitted = "the timing within a phase, the clients' requests and other kinds of fault";
    text.list_item(
        None,
        format!("not enumerated: {omitted}. Each seed samples the first two, so this is not a proof."),
    );
}

/// Returns `prefix` followed by the comma-separated items, or an empty string if there are none.
fn format_list(prefix: &str, items: impl Iterator<Item = String>) -> String {
    let items: Vec<String> = items.collect();
    if items.is_empty() {
        String::new()
    } else {
        format!("{prefix}{}", items.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_report::TerminalStyle;
    use schism_scenario::CoveragePoint;

    fn passing_summary() -> SweepSummary {
        let mut summary = SweepSummary::default();
        summary.scenario = "chaos".into();
        summary.system = "store".into();
        summary.tally.seeds = 2;
        summary
    }

    #[test]
    fn first_line_has_the_verdict_of_the_exit_code() {
        let text = |summary: &SweepSummary| summary.to_text(TerminalStyle::PLAIN);

        let mut summary = passing_summary();
        assert_eq!(
            text(&summary),
            "chaos under store, 2 seeds: pass\n  safety violations: 0\n"
        );

        summary.tally.not_run = 1;
        assert!(text(&summary).starts_with("chaos under store, 2 seeds: inconclusive\n"));

        summary.hangs = 1;
        assert!(text(&summary).starts_with("chaos under store, 2 seeds: no verdict\n"));
    }

    #[test]
    fn uncovered_points_of_a_pass_are_described_in_words() {
        let mut summary = passing_summary();
        summary.coverage.add_run(&[(CoveragePoint::LeaderCrashed, 0)].into());

        let text = summary.to_text(TerminalStyle::PLAIN);
        assert!(text.ends_with("not covered  leader crash\n"), "{text}");
    }
}
