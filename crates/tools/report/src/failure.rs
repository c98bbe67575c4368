//! The report of a failed run, which commands and property tests share, and the parts of it that other reports use.

use super::text::{TextBuilder, simulator_suffix};
use crate::explanation::{Explanation, Step};
use crate::terminal_style::Highlight;
use crate::text_table::{Column, format_rows};
use schism_checks::history::text_escaping::escape_control_chars;
use schism_checks::{Verdict, format_seconds};
use schism_run::verdict::unsupported_calls::may_follow_from_unsupported_call;
use schism_run::{CompletedRun, RunOutcome};
use schism_sim::executor::process_table::NodeExit;

/// The column at which the value of a metric starts.
const VALUE_COLUMN: usize = 17;

/// Appends the report of a run with a violation. It omits the metrics, so that it fits on one screen.
pub fn write_failure(run: &CompletedRun, text: &mut TextBuilder) {
    let outcome = &run.outcome;
    write_verdict(run, text);

    let others: Vec<_> = outcome
        .violations_by_check()
        .skip(1)
        .map(|found| found[0].check.name())
        .collect();
    if !others.is_empty() {
        write_metric(text, "also violated", others.join(", "));
    }
    if let Some(exit) = run.exits.last() {
        write_metric(text, "last exit", summarize_exit(exit));
    }
    write_simulator_limits(outcome, text);
}

/// Appends the verdict, and the explanation of a violation.
pub fn write_verdict(run: &CompletedRun, text: &mut TextBuilder) {
    let RunOutcome {
        scenario,
        system,
        seed,
        sim,
        verdict,
        ..
    } = &run.outcome;
    let highlight = match verdict {
        Verdict::Pass => Highlight::Good,
        Verdict::Violation => Highlight::Bad,
        Verdict::Inconclusive => Highlight::Warn,
    };
    let title = format!("{scenario} under {system}, seed {seed}{}: ", simulator_suffix(*sim));
    text.prefixed_paragraph(highlight, &title, verdict.name(), 2);

    if let Some(explanation) = Explanation::from_run(run) {
        write_explanation(&explanation, text);
    }
}

/// Appends a row with a name and a value.
pub fn write_metric(text: &mut TextBuilder, name: &str, value: impl AsRef<str>) {
    text.row(VALUE_COLUMN, &format!("  {name}"), value);
}

/// Describes an exit without the output of the program.
pub fn summarize_exit(exit: &NodeExit) -> String {
    format!(
        "{} at {}: {}",
        exit.host,
        format_seconds(exit.time),
        exit.reason.summary
    )
}

/// Appends the ways in which the simulator has treated programs differently from Linux.
pub fn write_simulator_limits(outcome: &RunOutcome, text: &mut TextBuilder) {
    let may_be_cause = outcome.violations.iter().all(may_follow_from_unsupported_call);
    if outcome.verdict == Verdict::Violation && may_be_cause && !outcome.unsupported_calls.is_empty() {
        let caveat = "may have caused this failure, because it does not implement these calls as Linux does";
        write_metric(text, "simulator", caveat);
    }
    for call in &outcome.unsupported_calls {
        write_metric(text, "simulator", call.to_string());
    }

    if outcome.hardware_randomness {
        let limit = "cannot hide `rdrand` from a program on this processor; the seed does not control it";
        write_metric(text, "simulator", limit);
    }
}

/// Appends the violation, its rule, the steps that led to it, and the logs.
fn write_explanation(explanation: &Explanation, text: &mut TextBuilder) {
    let Explanation {
        violation,
        rule,
        steps,
        omitted,
        logs,
    } = explanation;
    text.certificate("  ", &format!("{}: {}", violation.check.name(), violation.certificate));
    text.prefixed_paragraph(None, "  rule: ", rule, 4);

    if !steps.is_empty() {
        text.line("");
        if let Some(omitted) = omitted {
            text.list_item(None, format!("after {omitted}, which --log lists:"));
        }
        write_steps(steps, text);
    }

    text.line("");
    if let Some(logs) = logs {
        text.list_item(None, format!("{}:", logs.caption));
        for part in logs.split_for_terminal() {
            for line in format_rows(&[Column::Left], part, text.style) {
                text.line(format!("  {line}"));
            }
            text.line("");
        }
    }
}

fn write_steps(steps: &[Step], text: &mut TextBuilder) {
    let time_width = steps
        .iter()
        .map(|step| format_seconds(step.time).len())
        .max()
        .unwrap_or(0);
    let actor_width = steps.iter().map(|step| step.actor.len()).max().unwrap_or(0);

    for step in steps {
        let mark = if step.is_evidence { '>' } else { ' ' };
        let prefix = format!(
            "{mark} {:>time_width$} {:actor_width$} ",
            format_seconds(step.time),
            step.actor
        );
        let highlight = step.is_evidence.then_some(Highlight::Bad);
        text.prefixed_paragraph(highlight, &prefix, escape_control_chars(&step.text), prefix.len() + 2);
    }
}
