//! The text form of an [`Explanation`].

use super::report_trait::TextBuilder;
use schism_core::check::format_seconds;
use schism_core::history::text_escaping::escape_control_chars;
use schism_core::report::explanation::{Explanation, Step};
use schism_viewer::terminal_style::Highlight;
use schism_viewer::text_table::{Column, format_rows};

/// Appends the violation, its rule, the steps that led to it, and the logs.
pub(super) fn write_explanation(explanation: &Explanation, text: &mut TextBuilder) {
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

    if let Some(logs) = logs {
        text.line("");
        text.list_item(None, format!("{}:", logs.caption));
        for line in format_rows(&[Column::Left], logs.rows.clone(), text.style) {
            text.line(format!("  {line}"));
        }
    }
    text.line("");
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
