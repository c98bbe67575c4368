//! The log of a run as text, with one line per entry so that it can be searched.

use schism_checks::format_seconds;
use schism_checks::history::text_escaping::escape_control_chars;
use schism_report::event_log::{LogEntry, LogKind};
use schism_report::terminal_style::{Highlight, TerminalStyle};

/// Formats an entry. The attempts that a violation cites are marked with `>`.
pub(crate) fn format_entry(entry: &LogEntry, style: TerminalStyle) -> String {
    let (mark, highlight) = match entry.kind {
        LogKind::Fault => (' ', Some(Highlight::Warn)),
        LogKind::Node => (' ', Some(Highlight::Strong)),
        LogKind::Output => ('|', None),
        LogKind::Attempt => (' ', Some(Highlight::Dim)),
        LogKind::Evidence | LogKind::Violation => ('>', Some(Highlight::Bad)),
    };

    let mut lines = String::new();
    for text in entry.text.split('\n') {
        let text = escape_control_chars(&text.replace('\t', "    ")).into_owned();
        let line = format!("{:>9} {:<9} {mark} {text}", format_seconds(entry.time), entry.source);
        match highlight {
            Some(highlight) => lines += &style.paint(highlight, &line),
            None => lines += &line,
        }
        lines.push('\n');
    }
    lines
}
