//! The data that a check reports about a violation.
//!
//! Each check defines its own type, with the wording in `Display`. Checks also exist in other crates and in users'
//! tests, so the types share a trait instead of an enum.

use crate::history::Operation;
use schism_trace::kv::Op;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

/// The facts of one violation. `Display` explains them in one sentence, which the output of a program may follow.
///
/// The digest of a run does not include that text, so the wording can change.
pub trait Finding: Any + fmt::Display + Send + Sync {
    /// Returns the kind of violation, in words that do not depend on the run. Empty if the check has only one kind.
    fn symptom(&self) -> String {
        String::new()
    }

    /// Returns the rule that was broken, if it is more specific than [that of the check](crate::CheckName::rule).
    fn rule(&self) -> Option<&'static str> {
        None
    }

    /// Returns whether this is the cause of any other lack of progress in the run, as a node that cannot start is.
    fn explains_lack_of_progress(&self) -> bool {
        false
    }
}

impl Finding for String {}

impl Finding for &'static str {}

/// A [`Finding`] of any type, created with `into`.
///
/// Only the explanation and the symptom are serialized and compared. A deserialized finding therefore equals the
/// original, but has neither its type nor its rule.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "FindingText", into = "FindingText")]
pub struct AnyFinding(Arc<dyn Finding>);

impl AnyFinding {
    /// Returns `true` if the finding is of type `T`.
    pub fn is<T: Finding>(&self) -> bool {
        let finding: &dyn Any = &*self.0;
        finding.is::<T>()
    }

    /// Returns the same finding with another explanation. It no longer has its type.
    pub fn with_text(&self, text: String) -> AnyFinding {
        let original = self.clone();
        RewordedFinding { original, text }.into()
    }
}

impl<T: Finding> From<T> for AnyFinding {
    fn from(finding: T) -> AnyFinding {
        AnyFinding(Arc::new(finding))
    }
}

impl Default for AnyFinding {
    fn default() -> AnyFinding {
        "".into()
    }
}

impl Deref for AnyFinding {
    type Target = dyn Finding;

    fn deref(&self) -> &dyn Finding {
        &*self.0
    }
}

impl PartialEq for AnyFinding {
    fn eq(&self, other: &AnyFinding) -> bool {
        self.to_string() == other.to_string() && self.symptom() == other.symptom()
    }
}

impl fmt::Display for AnyFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for AnyFinding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&FindingText::from(self.clone()), f)
    }
}

/// A finding in other words.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
struct RewordedFinding {
    original: AnyFinding,
    text: String,
}

impl Finding for RewordedFinding {
    fn symptom(&self) -> String {
        self.original.symptom()
    }

    fn rule(&self) -> Option<&'static str> {
        self.original.rule()
    }

    fn explains_lack_of_progress(&self) -> bool {
        self.original.explains_lack_of_progress()
    }
}

/// The serialized form of a finding.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{explanation}")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct FindingText {
    explanation: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    symptom: String,
}

impl Finding for FindingText {
    fn symptom(&self) -> String {
        self.symptom.clone()
    }
}

impl From<AnyFinding> for FindingText {
    fn from(finding: AnyFinding) -> FindingText {
        FindingText {
            explanation: finding.to_string(),
            symptom: finding.symptom(),
        }
    }
}

/// A [`ScenarioTime`] or a [`Duration`] that is displayed in seconds, rounded down to milliseconds: `1.250 s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seconds<T = ScenarioTime>(pub T);

impl fmt::Display for Seconds<ScenarioTime> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Seconds(self.0.since_start()).fmt(f)
    }
}

impl fmt::Display for Seconds<Duration> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03} s", self.0.as_secs(), self.0.subsec_millis())
    }
}

/// Returns `detail` after a colon, or nothing if there is none.
pub(crate) fn format_detail(detail: &Option<impl fmt::Display>) -> String {
    detail.as_ref().map(|detail| format!(": {detail}")).unwrap_or_default()
}

/// The names by which a system knows its operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationNames {
    /// `put` and `get`, as in a scenario.
    PutGet,
    /// `write` and `read`, as in the node protocol.
    WriteRead,
}

impl OperationNames {
    /// Returns the name of the request of `operation`.
    pub fn kind(self, operation: &Operation) -> &str {
        match (self, &operation.call, operation.op) {
            (OperationNames::WriteRead, None, Op::Put { .. }) => "write",
            (OperationNames::WriteRead, None, Op::Get { .. }) => "read",
            _ => operation.kind(),
        }
    }

    /// Describes the request of `operation`.
    pub(crate) fn describe(self, operation: &Operation) -> String {
        match &operation.call {
            Some(call) => call.text.clone(),
            None => self.format(operation.op),
        }
    }

    pub(crate) fn format(self, op: Op) -> String {
        match (self, op) {
            (OperationNames::WriteRead, Op::Put { key, value }) => format!("write {key}={value}"),
            (OperationNames::WriteRead, Op::Get { key }) => format!("read {key}"),
            _ => op.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Certificate;

    #[derive(Debug, thiserror::Error)]
    #[error("stalled at {0}")]
    struct Stall(Seconds);

    impl Finding for Stall {
        fn symptom(&self) -> String {
            "stall".to_owned()
        }
    }

    #[test]
    fn certificate_is_serialized_as_text_and_stays_equal() {
        let finding = Stall(Seconds(ScenarioTime::from_millis(1250)));
        let certificate = Certificate {
            finding: finding.into(),
            at: Some(ScenarioTime::from_nanos(7)),
            ..Certificate::default()
        };
        assert!(certificate.finding.is::<Stall>());

        let json = serde_json::to_string(&certificate).unwrap();
        assert_eq!(
            json,
            r#"{"explanation":"stalled at 1.250 s","symptom":"stall","at_ns":7}"#
        );
        assert_eq!(serde_json::from_str::<Certificate>(&json).unwrap(), certificate);
        assert_eq!(
            serde_json::to_string(&Certificate::default()).unwrap(),
            r#"{"explanation":""}"#
        );
    }

    #[test]
    fn seconds_are_rounded_down() {
        assert_eq!(Seconds(Duration::from_micros(1_249_900)).to_string(), "1.249 s");
    }
}
