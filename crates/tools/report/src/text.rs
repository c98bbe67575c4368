//! The text form of reports.

use crate::terminal_style::{Highlight, TerminalStyle, wrap_with_prefix};
use schism_checks::history::text_escaping::escape_control_chars;
use schism_sim::sim::SimulatorKind;

/// A builder for report text. The text is wrapped to 80 columns, and coloured or restricted to ASCII as the style
/// requires.
pub struct TextBuilder {
    /// The terminal's colour and character set settings.
    pub style: TerminalStyle,
    output: String,
}

impl TextBuilder {
    /// Returns the text that `write` appends to a new builder. Every line ends with a line break.
    pub fn build(style: TerminalStyle, write: impl FnOnce(&mut TextBuilder)) -> String {
        let mut text = TextBuilder {
            style,
            output: String::new(),
        };
        write(&mut text);
        text.output
    }

    /// Appends text without wrapping it, such as a command to paste or a preformatted table.
    pub fn line(&mut self, line: impl AsRef<str>) {
        self.output += line.as_ref();
        self.output.push('\n');
    }

    /// Appends `prefix` followed by `body`, which is wrapped and optionally highlighted. Continuation lines are
    /// indented by `indent` columns.
    pub fn prefixed_paragraph(
        &mut self,
        highlight: impl Into<Option<Highlight>>,
        prefix: &str,
        body: impl AsRef<str>,
        indent: usize,
    ) {
        let prefix = self.style.replace_unsupported_chars(prefix);
        let wrapped = wrap_with_prefix(&prefix, &self.style.replace_unsupported_chars(body.as_ref()), indent);
        match highlight.into() {
            Some(highlight) => {
                let body = self.style.paint(highlight, &wrapped[prefix.len()..]);
                self.line(format!("{prefix}{body}"));
            }
            None => self.line(wrapped),
        }
    }

    /// Appends a paragraph with a hanging indent.
    pub fn paragraph(&mut self, highlight: impl Into<Option<Highlight>>, body: impl AsRef<str>) {
        self.prefixed_paragraph(highlight, "", body, 2);
    }

    /// Appends an indented list item.
    pub fn list_item(&mut self, highlight: impl Into<Option<Highlight>>, body: impl AsRef<str>) {
        self.prefixed_paragraph(highlight, "  ", body, 4);
    }

    /// Appends the explanation of a violation after `indent`.
    pub fn certificate(&mut self, indent: &str, explanation: &str) {
        let (sentence, output) = split_certificate(explanation);
        self.prefixed_paragraph(Highlight::Bad, indent, sentence, indent.len() + 2);
        for line in output {
            self.line(format!("{indent}{line}"));
        }
    }

    /// Appends a two-column row whose value starts at `column`.
    pub fn row(&mut self, column: usize, name: &str, value: impl AsRef<str>) {
        self.prefixed_paragraph(None, &format!("{name:column$}"), value, column);
    }

    /// Appends each paragraph of `prose`, preceded by a blank line. Paragraphs in `prose` are separated by
    /// blank lines.
    pub fn paragraphs(&mut self, prose: &str) {
        for paragraph in prose.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty()) {
            self.line("");
            self.prefixed_paragraph(None, "", paragraph, 0);
        }
    }
}

/// Returns a title suffix such as `" on turmoil"`, or an empty string if no simulator was used.
pub fn simulator_suffix(simulator: Option<SimulatorKind>) -> String {
    simulator.map_or(String::new(), |simulator| format!(" on {simulator}"))
}

/// Splits the explanation of a violation into its first line and the quoted output of a program, which must not be wrapped.
pub fn split_certificate(explanation: &str) -> (&str, impl Iterator<Item = String>) {
    let mut lines = explanation.lines();
    let sentence = lines.next().unwrap_or_default();
    let output = lines.map(|line| format!("  | {}", escape_control_chars(&line.replace('\t', "    "))));
    (sentence, output)
}
