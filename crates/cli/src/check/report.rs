//! The result of `schism check` for one file, whatever the model.

use crate::report::{Report, Text};
use schism::check::linearizability::Witness;
use schism::check::linearizability::explain::Extent;
use schism_viewer::style::{count, hang};
use serde::{Serialize, Serializer};

/// The serialised fields are public API (docs/COMMANDS.md). The optional ones are null for objects other than registers.
#[derive(Default, Serialize)]
pub(crate) struct CheckReport {
    pub file: String,
    pub verdict: Verdict,
    pub operations: usize,
    pub answered: usize,
    pub read_s: f64,
    pub check_s: f64,
    pub keys: usize,
    pub keys_violated: usize,
    pub keys_unknown: usize,
    pub keys_searched: Option<usize>,
    pub steps: Option<u64>,
    pub witness: Option<Witness>,
    pub order: Option<Vec<u32>>,
    pub initial: Option<String>,
    pub verified: Option<bool>,
    pub verification: Option<&'static str>,
    #[serde(flatten)]
    pub object: Option<ObjectFields>,
    /// The verdict as a sentence.
    #[serde(skip)]
    pub headline: String,
    /// The violations of the first [`max_keys`] violated keys, or an order.
    #[serde(skip)]
    pub figures: Vec<Figure>,
    /// Sentences that follow the figures.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// How many violated keys have no figure.
    #[serde(skip)]
    pub keys_omitted: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The history has this consistency, such as `linearizable`.
    Holds(&'static str),
    Violation,
    #[default]
    Unknown,
}

impl Serialize for Verdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(match self {
            Verdict::Holds(consistency) => consistency,
            Verdict::Violation => "violation",
            Verdict::Unknown => "unknown",
        })
    }
}

/// The fields that registers do not have.
#[derive(Serialize)]
pub(crate) struct ObjectFields {
    pub model: &'static str,
    pub violations: Vec<Violation>,
    /// Why the first undecided key is undecided.
    pub unknown: Option<String>,
}

#[derive(Serialize)]
pub(crate) struct Violation {
    pub key: Option<String>,
    pub sentence: String,
    pub lines: Vec<usize>,
}

/// A sentence, and below it a diagram or table that is not wrapped.
pub(crate) struct Figure {
    pub caption: String,
    pub body: String,
    /// Whether the body leaves out operations.
    pub is_abridged: bool,
}

/// How many violated keys get a figure; the others are only counted.
pub(crate) fn max_keys(extent: Extent) -> usize {
    if extent == Extent::All { usize::MAX } else { 3 }
}

impl Report for CheckReport {
    const KIND: &str = "check";

    fn describe(&self, text: &mut Text) {
        // Not `Text::entry`, which would replace characters of the user's keys and values in an ASCII locale.
        let indented = |sentence: &str| hang("  ", sentence, 2);
        text.line(hang("", &format!("{}: {}", self.file, self.headline), 2));
        for figure in &self.figures {
            text.line("");
            text.line(indented(&figure.caption));
            text.line("");
            figure.body.lines().for_each(|line| text.line(format!("  {line}")));
            if figure.is_abridged {
                text.line("  (--all shows what is left out)");
            }
        }
        if self.keys_omitted > 0 {
            text.line(format!("\n  and {} (--all tells them)", count(self.keys_omitted as u64, "more key")));
        }
        if !self.figures.is_empty() {
            text.line("");
        }
        self.notes.iter().for_each(|note| text.line(indented(note)));
        let (operations, keys) = (count(self.operations as u64, "operation"), count(self.keys as u64, "key"));
        let (read, checked) = (duration(self.read_s), duration(self.check_s));
        let steps =
            self.steps.filter(|steps| *steps > 0).map_or(String::new(), |steps| format!(", {steps} steps of search"));
        text.entry(None, "  ", format!("{operations} on {keys}; read in {read}, checked in {checked}{steps}"), 2);
    }
}

fn duration(seconds: f64) -> String {
    if seconds < 1.0 { format!("{:.1} ms", seconds * 1e3) } else { format!("{seconds:.2} s") }
}
