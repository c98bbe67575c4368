//! The table `[lesson.network]`, which says how the places of a run are drawn.

use schism_lesson_models::text_template::TextValues;
use schism_lesson_models::validation_error::ValidationError;
use serde::{Deserialize, Serialize};

/// The picture of a lesson whose runs have traced requests. The links follow from the messages of each run.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NetworkLayout {
    /// What the lesson calls its requests, in the plural.
    #[serde(default = "default_noun")]
    pub noun: String,
    /// The parts. A place belongs to the first one that names it, and a part that no span touches is not drawn.
    pub parts: Vec<PartLayout>,
    /// The periods in which a part or a link has a fault.
    #[serde(default)]
    pub faults: Vec<FaultLayout>,
}

fn default_noun() -> String {
    "requests".into()
}

/// One box of the picture, or one for each of several places.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartLayout {
    /// The names of its places. A final `*` matches any suffix.
    pub places: Vec<String>,
    /// Whether each of the places has a box of its own, whose label ends with a number if there are several.
    #[serde(default)]
    pub each: bool,
    /// How it is drawn.
    pub kind: PartKind,
    /// Its name in the picture.
    pub label: String,
    /// Its position from the clients to the servers. Parts with one number are drawn beside each other.
    pub column: u8,
    /// The number of requests or connections that it can hold, if that is limited.
    pub slots: Option<NumberTemplate>,
    /// The variants to which it applies. The default is all of them.
    pub variants: Option<Vec<String>>,
}

/// The shape of a part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum PartKind {
    /// The origin of requests.
    Clients,
    /// A machine that queues and processes requests.
    Server,
    /// A router or a load balancer.
    Forwarder,
    /// A queue without processing, such as a backlog.
    Queue,
    /// A fixed number of slots, such as connections or ports.
    Pool,
}

/// A fault, as the picture labels it.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultLayout {
    /// The place that has the fault, or one end of the link that has it.
    pub place: String,
    /// The other end of that link.
    pub to: Option<String>,
    /// The label, such as `stalled`.
    pub text: String,
    /// The start, in simulated seconds.
    pub from_s: NumberTemplate,
    /// The end, in simulated seconds. The default is the end of the run.
    pub until_s: Option<NumberTemplate>,
    /// The variants to which it applies. The default is all of them.
    pub variants: Option<Vec<String>>,
}

/// A number, or a text that becomes one when its placeholders are filled in.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(untagged, expecting = "expected a number, or a placeholder such as \"{stall_s}\"")]
pub enum NumberTemplate {
    /// A constant.
    Number(f64),
    /// A text such as `{2 * stall_s}`.
    Text(String),
}

impl NumberTemplate {
    /// Returns the number.
    ///
    /// # Errors
    /// Returns an error if the text is invalid, or does not become a number of at least 0.
    pub(crate) fn evaluate(&self, values: &TextValues) -> Result<f64, ValidationError> {
        let text = match self {
            NumberTemplate::Number(number) => number.to_string(),
            NumberTemplate::Text(template) => values.fill(template)?.text,
        };

        // A placeholder separates thousands with commas.
        match text.trim().replace(',', "").parse::<f64>() {
            Ok(number) if number.is_finite() && number >= 0.0 => Ok(number),
            _ => Err(ValidationError::new(
                format!("`{text}` is not a number of at least 0"),
                "write a number, or a placeholder such as \"{stall_s}\"",
            )),
        }
    }
}

impl PartLayout {
    /// Returns whether the part includes `place` in the run of `variant`.
    pub(crate) fn includes(&self, place: &str, variant: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => place.starts_with(prefix),
            None => place == pattern,
        };
        applies_to(self.variants.as_deref(), variant) && self.places.iter().any(matches)
    }
}

impl FaultLayout {
    pub(crate) fn applies_to(&self, variant: &str) -> bool {
        applies_to(self.variants.as_deref(), variant)
    }
}

fn applies_to(variants: Option<&[String]>, variant: &str) -> bool {
    variants.is_none_or(|names| names.iter().any(|name| name == variant))
}

impl NetworkLayout {
    /// Returns the names of all variants that the layout refers to.
    pub(crate) fn named_variants(&self) -> impl Iterator<Item = &String> {
        let of_parts = self.parts.iter().flat_map(|part| &part.variants);
        let of_faults = self.faults.iter().flat_map(|fault| &fault.variants);
        of_parts.chain(of_faults).flatten()
    }
}
