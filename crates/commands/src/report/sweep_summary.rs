//! Formats the measurements before a sweep, and its summary, as text.

use super::report_trait::{Report, TextBuilder, simulator_suffix};
use super::run_outcome::{format_fault_counters, format_message_counters};
use crate::sweep_results::{EnumerationProgress, SweepSummary, SymptomGroup};
use schism_core::history::text_escaping::escape_control_chars;
use schism_core::run::Verdict;
use schism_core::scenario::SystemProfile;
use schism_core::sweep::{SeedClass, describe_uncovered};
use schism_viewer::terminal_style::{Highlight, pluralize};

/// The column at which the values of the summary start.
const VALUE_COLUMN: usize = 15;

/// Returns one line per kind of result. Safety, liveness and availability are reported separately.
pub(crate) fn verdict_lines(summary: &SweepSummary) -> Vec<(String, Highlight)> {
    let tally = &summary.tally;
    let max_unavailable = if summary.unavailable > 0 {
        tally.max_unavailable()
    } else {
        0
    };
    let limit = if max_unavailable > 0 {
        format!(" (the scenario tolerates {max_unavailable})")
    } else {
        String::new()
    };
    let line = |label: &str, seeds: u64, is_tolerated: bool, suffix: &str| {
        let highlight = match seeds {
            0 => Highlight::Good,
            _ if is_tolerated => Highlight::Warn,
            _ => Highlight::Bad,
        };
        (format!("{label}: {seeds}{suffix}"), highlight)
    };
    let is_known = summary.unavailable <= max_unavailable;
    let mut lines = vec![
        line("safety violations", summary.safety_violations, false, ""),
        line("liveness violations", summary.liveness_failures, false, ""),
        line(
            "unavailable despite a connected majority",
            summary.unavailable,
            is_known,
            &limit,
        ),
        line(
            "inconclusive",
            tally.inconclusive,
            tally.tolerates(SeedClass::Inconclusive),
            &tally.explain_inconclusive(),
        ),
    ];
    let is_limitation_seen = max_unavailable > 0 || tally.inconclusive.min(tally.declared_inconclusive()) > 0;
    if let Some(tolerance) = tally.rule.tolerate.as_ref().filter(|_| is_limitation_seen) {
        lines.push((
            format!("known limitation: {}", escape_control_chars(&tolerance.because)),
            Highlight::Warn,
        ));
    }
    if tally.no_verdict > 0 {
        lines.push(line("seeds without a verdict", tally.no_verdict, false, ""));
    }
    lines.extend((tally.known > 0).then(|| line("seeds with only known failures", tally.known, true, "")));
    let missing = tally
        .describe_missing_evidence()
        .filter(|_| tally.verdict() == Verdict::Inconclusive);
    lines.extend(missing.map(|reason| (format!("inconclusive: {reason}"), Highlight::Bad)));
    let mut errors = Vec::new();
    if summary.panics + summary.hangs > 0 {
        errors.push(format!(
            "{}, {}",
            pluralize(summary.panics, "panic"),
            pluralize(summary.hangs, "hang")
        ));
    }
    if summary.worker_crashes > 0 {
        errors.push(format!(
            "{} crashed a worker",
            pluralize(summary.worker_crashes, "seed")
        ));
    }
    if !summary.differing.is_empty() {
        errors.push(format!(
            "{} not deterministic",
            pluralize(summary.differing.len() as u64, "seed")
        ));
    }
    if !errors.is_empty() {
        lines.push((format!("harness errors: {}", errors.join(", ")), Highlight::Bad));
    }
    lines
}

impl Report for SystemProfile {
    const KIND: &str = "profile";

    fn write_text(&self, text: &mut TextBuilder) {
        text.paragraph(None, format!("measured: {self}"));
        self.notes().iter().for_each(|note| text.list_item(None, note));
    }
}

impl Report for SweepSummary {
    const KIND: &str = "sweep";

    fn write_text(&self, text: &mut TextBuilder) {
        let seeds = |number| pluralize(number, "seed");
        text.paragraph(
            None,
            format!(
                "{} under {}, {}{}",
                self.scenario,
                self.system,
                seeds(self.tally.seeds),
                simulator_suffix(self.sim)
            ),
        );
        self.enumeration
            .iter()
            .for_each(|progress| write_enumeration(text, progress));
        verdict_lines(self)
            .iter()
            .for_each(|(line, highlight)| text.list_item(*highlight, line));
        write_symptoms(text, self);
        write_untested(text, self);

        let mut metric = |name: &str, value: String| {
            if !value.is_empty() {
                text.row(VALUE_COLUMN, &format!("  {name}"), value);
            }
        };
        let SweepSummary {
            operations,
            acked,
            failed,
            unknown,
            conflicting_acks,
            lost_acked_writes,
            ..
        } = self;
        let anomalies = format!("{conflicting_acks} conflicting, {lost_acked_writes} lost");
        metric(
            "operations",
            format!("{operations}: {acked} acknowledged, {failed} failed, {unknown} unknown, {anomalies}"),
        );
        metric("messages", format_message_counters(&self.counters));

        // A system that reports no roles has no changes to count.
        let mut faults = format_fault_counters(&self.counters);
        if self.leader_changes > 0 {
            faults += &format!("; {}", pluralize(self.leader_changes, "leader change"));
        }
        metric("faults", faults);

        let (covered, uncovered): (Vec<_>, Vec<_>) = self.coverage.iter().partition(|(_, seeds)| **seeds > 0);
        let covered = covered.iter().map(|(point, seeds)| format!("{} {seeds}", point.name()));
        metric("covered", format_list("(number of seeds) ", covered));
        metric(
            "not covered",
            format_list("", uncovered.iter().map(|(point, _)| point.name().into())),
        );
        let unmet = self.sometimes.iter().filter(|(_, count)| **count == 0);
        unmet.for_each(|(message, _)| metric("never true", escape_control_chars(message).into_owned()));
        let (tested, untested): (Vec<_>, Vec<_>) = self.commands.iter().partition(|(_, count)| **count > 0);
        let tested = tested
            .iter()
            .map(|(name, count)| format!("{} {count}", escape_control_chars(name)));
        metric("commands", format_list("(successes) ", tested));
        let untested = untested.iter().map(|(name, _)| escape_control_chars(name).into_owned());
        metric("not tested", format_list("(commands that never succeeded) ", untested));
        let pairs = Vec::from_iter(self.fault_pairs_not_covered.iter().map(|[a, b]| format!("{a} + {b}")));
        metric("fault pairs", describe_uncovered(&pairs));
        metric("settings", describe_uncovered(&self.settings_not_covered));
        if self.resumed > 0 {
            metric("resumed", format!("{} read from the log", seeds(self.resumed)));
        }
        let skipped = (self.not_run > 0).then(|| format!("{} did not run", seeds(self.not_run)));
        metric(
            "stopped",
            self.stopped
                .iter()
                .map(|reason| format!("by {reason}"))
                .chain(skipped)
                .collect::<Vec<_>>()
                .join("; "),
        );
        if self.compared > 0 && self.differing.is_empty() {
            let compared = seeds(self.compared);
            metric(
                "determinism",
                format!("{compared} gave the same digest when replayed in another process"),
            );
        }
        // A merged log has no wall-clock time.
        if self.wall_s > 0.0 {
            let SweepSummary {
                wall_s,
                seeds_per_minute,
                jobs,
                profile,
                ..
            } = self;
            let time = format!("{:.0} simulated s in {wall_s:.1} s", self.simulated_since_resume_s());
            metric(
                "speed",
                format!("{time}, {seeds_per_minute:.0} seeds per minute ({jobs} jobs, {profile})"),
            );
        }
        if let Some(command) = &self.resume {
            text.line(format!("resume: {command}"));
        }
    }
}

/// Lists the symptoms, each with its number of seeds, and after them the command that reproduces the smallest of these.
fn write_symptoms(text: &mut TextBuilder, summary: &SweepSummary) {
    let mut symptoms = Vec::from_iter(&summary.symptoms);
    symptoms.sort_by_key(|(_, group)| group.smallest);
    for with_same_run in symptoms.chunk_by(|(_, left), (_, right)| left.smallest == right.smallest) {
        for (symptom, SymptomGroup { seeds, known, .. }) in with_same_run {
            let (label, reason) = known
                .as_ref()
                .map_or(("  failed", String::new()), |why| ("  known", format!(": {why}")));
            let value = format!("{symptom} ({}){reason}", pluralize(*seeds, "seed"));
            text.row(VALUE_COLUMN, label, escape_control_chars(&value));
        }
        text.line(format!("    {}", with_same_run[0].1.replay));
    }
}

/// Lists the properties that some seeds should have checked but did not, and the checks and faults that none has tested.
fn write_untested(text: &mut TextBuilder, summary: &SweepSummary) {
    let counts = summary
        .properties
        .iter()
        .filter_map(|(check, counts)| Some((check.name(), counts.get("not_checked")?)));
    let not_checked = format_list(
        "",
        counts.map(|(check, seeds)| format!("{check} in {}", pluralize(*seeds, "seed"))),
    );
    if !not_checked.is_empty() {
        text.row(VALUE_COLUMN, "  not checked", not_checked);
    }

    // The lists qualify a pass, and would only distract from a failure.
    if summary.tally.verdict() == Verdict::Violation || summary.tally.rule.expects_violation {
        return;
    }
    for checks in summary.tally.untested.describe_checks() {
        text.row(VALUE_COLUMN, "  no evidence", escape_control_chars(&checks));
    }
    for fault in summary.tally.untested.describe_faults() {
        text.row(VALUE_COLUMN, "  not tested", escape_control_chars(&fault));
    }
}

fn write_enumeration(
    text: &mut TextBuilder,
    EnumerationProgress {
        bound,
        schedules,
        covered,
        ..
    }: &EnumerationProgress,
) {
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
