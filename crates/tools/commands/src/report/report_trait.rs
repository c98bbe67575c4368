//! The [`Report`] trait, which renders a command's result as text or JSON.

use schism_report::text::TextBuilder;
use schism_report::{TerminalStyle, json_lines};
use serde::Serialize;

/// A command's result that can be rendered as text or as a JSON line. Its serialized fields are public API (see
/// `docs/reference/command-line.md`).
pub trait Report: Serialize + Sized {
    /// The `kind` field of the report's JSON line.
    const KIND: &'static str;

    /// Appends the report's text form to `text`.
    fn write_text(&self, text: &mut TextBuilder);

    /// Renders the report as text. Every line ends with a line break.
    fn to_text(&self, style: TerminalStyle) -> String {
        TextBuilder::build(style, |text| self.write_text(text))
    }

    /// Renders the report as JSON, without a trailing line break.
    fn to_json(&self) -> String {
        json_lines::to_json_line(Self::KIND, self)
    }
}
