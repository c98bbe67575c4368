//! The result of `schism check` for one file, for any model.

use schism_checks::linearizability::Witness;
use schism_checks::linearizability::explain::TimelineDetail;
use schism_commands::report::Report;
use schism_report::terminal_style::{pluralize, wrap_with_prefix};
use schism_report::text::TextBuilder;
use serde::{Serialize, Serializer};

/// The report for one history. The serialized fields are public API (see docs/reference/command-line.md). The optional
/// fields are null for models other than registers.
#[derive(Default, Serialize)]
pub(crate) struct CheckReport {
    pub file: String,
    pub verdict: CheckVerdict,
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
    pub model_fields: Option<ModelFields>,
    /// The verdict as a sentence.
    #[serde(skip)]
    pub headline: String,
    /// The violations of the first [`max_keys_shown`] violated keys, or a linearization.
    #[serde(skip)]
    pub figures: Vec<Figure>,
    /// Sentences that follow the figures.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// The number of violated keys that have no figure.
    #[serde(skip)]
    pub keys_omitted: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum CheckVerdict {
    /// The history satisfies this consistency model, such as `linearizable`.
    Holds(&'static str),
    Violation,
    #[default]
    Unknown,
}

impl Serialize for CheckVerdict {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(match self {
            CheckVerdict::Holds(consistency) => consistency,
            CheckVerdict::Violation => "violation",
            CheckVerdict::Unknown => "unknown",
        })
    }
}

/// The fields that only models other than registers have.
#[derive(Serialize)]
pub(crate) struct ModelFields {
    pub model: &'static str,
    pub violations: Vec<ModelViolation>,
    /// The reason why the first inconclusive key could not be decided.
    pub unknown: Option<String>,
}

#[derive(Serialize)]
pub(crate) struct ModelViolation {
    pub key: Option<String>,
    pub sentence: String,
    pub lines: Vec<usize>,
}

/// A caption followed by a preformatted diagram or table.
pub(crate) struct Figure {
    pub caption: String,
    pub body: String,
    /// Whether the body omits operations.
    pub is_abridged: bool,
}

/// Returns the maximum number of failing keys for which the report shows a diagram. Further failing keys are only
/// counted.
pub(crate) fn max_keys_shown(detail: TimelineDetail) -> usize {
    if detail == TimelineDetail::All { usize::MAX } else { 3 }
}

impl Report for CheckReport {
    const KIND: &str = "check";

    fn write_text(&self, text: &mut TextBuilder) {
        // Avoid `TextBuilder::prefixed_paragraph`, which would replace non-ASCII characters in the user's keys and
        // values in an ASCII locale.
        let indented = |sentence: &str| wrap_with_prefix("  ", sentence, 2);
        text.line(wrap_with_prefix("", &format!("{}: {}", self.file, self.headline), 2));

        for figure in &self.figures {
            text.line("");
            text.line(indented(&figure.caption));
            text.line("");
            for line in figure.body.lines() {
                text.line(format!("  {line}"));
            }
            if figure.is_abridged {
                text.line("  (use --all to show the omitted operations)");
            }
        }
        if self.keys_omitted > 0 {
            let keys = pluralize(self.keys_omitted as u64, "more key");
            text.line(format!("\n  and {keys} (use --all to show them)"));
        }
        if !self.figures.is_empty() {
            text.line("");
        }

        for note in &self.notes {
            text.line(indented(note));
        }
        text.prefixed_paragraph(None, "  ", self.format_statistics(), 2);
    }
}

impl CheckReport {
    fn format_statistics(&self) -> String {
        let mut statistics = format!(
            "{} on {}; read in {}, checked in {}",
            pluralize(self.operations as u64, "operation"),
            pluralize(self.keys as u64, "key"),
            format_duration(self.read_s),
            format_duration(self.check_s)
        );
        if let Some(steps) = self.steps
            && steps > 0
        {
            statistics += &format!(", {steps} search steps");
        }
        statistics
    }
}

fn format_duration(seconds: f64) -> String {
    if seconds < 1.0 {
        format!("{:.1} ms", seconds * 1e3)
    } else {
        format!("{seconds:.2} s")
    }
}
