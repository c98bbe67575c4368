//! The model that all reports share, and its text and JSON renderers.

use schism::report::json;
use schism::run::Simulator;
use schism_viewer::style::{Style, Tone, hang};
use serde::Serialize;

/// A result of a command. Its serialised fields are public API (`docs/COMMANDS.md`).
pub trait Report: Serialize + Sized {
    /// The `kind` of its JSON line.
    const KIND: &'static str;

    /// Describes it for a terminal.
    fn describe(&self, text: &mut Text);

    /// Renders it as text. Every line ends with a line break.
    fn to_text(&self, style: Style) -> String {
        let mut text = Text { style, output: String::new() };
        self.describe(&mut text);
        text.output
    }

    /// Renders it as JSON, without the last line break.
    fn to_json(&self) -> String {
        json::line(Self::KIND, self)
    }
}

/// Text under construction. It is wrapped to 80 columns, coloured, and restricted to ASCII as the style requires.
pub struct Text {
    /// What the terminal can show.
    pub style: Style,
    output: String,
}

impl Text {
    /// Appends lines unchanged: a command to paste, or a table that is already laid out.
    pub fn line(&mut self, line: impl AsRef<str>) {
        self.output += line.as_ref();
        self.output.push('\n');
    }

    /// Appends `lead` and then `body` in its tone, wrapped; continuation lines are indented by `indent` columns.
    pub fn entry(&mut self, tone: impl Into<Option<Tone>>, lead: &str, body: impl AsRef<str>, indent: usize) {
        let lead = self.style.plain_text(lead);
        let wrapped = hang(&lead, &self.style.plain_text(body.as_ref()), indent);
        match tone.into() {
            Some(tone) => self.line(format!("{lead}{}", self.style.paint(tone, &wrapped[lead.len()..]))),
            None => self.line(wrapped),
        }
    }

    /// Appends a paragraph with a hanging indent.
    pub fn paragraph(&mut self, tone: impl Into<Option<Tone>>, body: impl AsRef<str>) {
        self.entry(tone, "", body, 2);
    }

    /// Appends an indented item of a list.
    pub fn item(&mut self, tone: impl Into<Option<Tone>>, body: impl AsRef<str>) {
        self.entry(tone, "  ", body, 4);
    }

    /// Appends a row of two columns; the second begins at `column`.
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

/// ` on turmoil`, to follow the seed in a title; empty if no simulator was used.
pub(super) fn on(simulator: Option<Simulator>) -> String {
    simulator.map_or(String::new(), |simulator| format!(" on {simulator}"))
}
