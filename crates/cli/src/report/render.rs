//! The trait that all reports implement, and its text and JSON renderers.

use schism::report::json_lines;
use schism::run::Simulator;
use schism_viewer::style::{Highlight, TerminalStyle, wrap_with_prefix};
use serde::Serialize;

/// The result of a command. Its serialized fields are public API (`docs/reference/command-line.md`).
pub trait Report: Serialize + Sized {
    /// The `kind` field of the report's JSON line.
    const KIND: &'static str;

    /// Appends the report's text form to `text`.
    fn describe(&self, text: &mut TextBuilder);

    /// Renders the report as text. Every line ends with a line break.
    fn to_text(&self, style: TerminalStyle) -> String {
        let mut text = TextBuilder { style, output: String::new() };
        self.describe(&mut text);
        text.output
    }

    /// Renders the report as JSON, without a trailing line break.
    fn to_json(&self) -> String {
        json_lines::to_json_line(Self::KIND, self)
    }
}

/// A builder for report text. The text is wrapped to 80 columns, and coloured or restricted to ASCII as the style
/// requires.
pub struct TextBuilder {
    /// The terminal's colour and character set settings.
    pub style: TerminalStyle,
    output: String,
}

impl TextBuilder {
    /// Appends text without wrapping it, such as a command to paste or a preformatted table.
    pub fn line(&mut self, line: impl AsRef<str>) {
        self.output += line.as_ref();
        self.output.push('\n');
    }

    /// Appends `lead` followed by `body` in the given tone. Wrapped lines are indented by `indent` columns.
    pub fn entry(&mut self, tone: impl Into<Option<Highlight>>, lead: &str, body: impl AsRef<str>, indent: usize) {
        let lead = self.style.replace_unsupported_chars(lead);
        let wrapped = wrap_with_prefix(&lead, &self.style.replace_unsupported_chars(body.as_ref()), indent);
        match tone.into() {
            Some(tone) => self.line(format!("{lead}{}", self.style.paint(tone, &wrapped[lead.len()..]))),
            None => self.line(wrapped),
        }
    }

    /// Appends a paragraph with a hanging indent.
    pub fn paragraph(&mut self, tone: impl Into<Option<Highlight>>, body: impl AsRef<str>) {
        self.entry(tone, "", body, 2);
    }

    /// Appends an indented list item.
    pub fn item(&mut self, tone: impl Into<Option<Highlight>>, body: impl AsRef<str>) {
        self.entry(tone, "  ", body, 4);
    }

    /// Appends a two-column row whose value starts at `column`.
    pub fn row(&mut self, column: usize, name: &str, value: impl AsRef<str>) {
        self.entry(None, &format!("{name:column$}"), value, column);
    }

    /// Appends each paragraph of `prose` after a blank line.
    pub fn prose(&mut self, prose: &str) {
        for paragraph in prose.split("\n\n").filter(|paragraph| !paragraph.trim().is_empty()) {
            self.line("");
            self.entry(None, "", paragraph, 0);
        }
    }
}

/// Returns a title suffix such as ` simulator_suffix turmoil`, or an empty string if no simulator was used.
pub(super) fn simulator_suffix(simulator: Option<Simulator>) -> String {
    simulator.map_or(String::new(), |simulator| format!(" on {simulator}"))
}
