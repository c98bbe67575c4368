//! Faults and schedules as plain data, in the format of scenario files.

pub use super::kinds::FaultKind;
pub use super::message_chaos::MessageChaos;
pub use super::topology::Target;
pub use super::trigger::{Trigger, TriggerEvent};

use super::definition::FaultDefinition;
use super::format::format_ms_as_seconds;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A fault schedule. It is fixed before the run, so it can be displayed, shrunk, shared and replayed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FaultSchedule {
    /// The faults, sorted by start time. The trace identifies a fault by its index in this list.
    pub faults: Vec<Fault>,
}

/// A scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The start time, in simulated milliseconds. For a triggered fault, the earliest start time.
    pub at_ms: u64,
    /// The duration, in milliseconds, or `None` to last until the end of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_ms: Option<u64>,
    /// The trigger, if the fault waits for an event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<Trigger>,
    /// The kind of fault and its parameters.
    #[serde(flatten)]
    pub kind: FaultKind,
}

impl Fault {
    /// Returns the end time, in milliseconds, or `None` if the fault lasts until the end of the run.
    pub fn end_ms(&self) -> Option<u64> {
        self.for_ms.or(self.kind.default_duration_ms()).map(|length| self.at_ms.saturating_add(length))
    }
}

impl fmt::Display for Fault {
    /// Formats the fault as in `partition east | west, from 6.000 s to 18.000 s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(trigger) = self.when {
            let duration = self.for_ms.map_or("to the end".into(), |ms| format!("for {}", format_ms_as_seconds(ms)));
            return write!(f, "{}, {duration}, {trigger}, not before {}", self.kind, format_ms_as_seconds(self.at_ms));
        }
        let until = self.end_ms().map_or("the end".into(), format_ms_as_seconds);
        write!(f, "{}, from {} to {until}", self.kind, format_ms_as_seconds(self.at_ms))
    }
}

/// A fault that could not take effect on its target. The run therefore does not show whether the system tolerates this
/// fault.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IneffectiveFault {
    /// A sentence that explains why the fault had no effect.
    pub reason: String,
    /// The name of the fault kind.
    pub kind: String,
}

impl IneffectiveFault {
    /// Creates a report for a fault of kind `K`.
    pub fn new<K: FaultDefinition>(reason: impl Into<String>) -> IneffectiveFault {
        IneffectiveFault { reason: reason.into(), kind: K::DESCRIPTOR.name.to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::kinds::{Isolate, Partition};

    #[test]
    fn faults_display_as_readable_text() {
        let group = |names: &[&str]| names.iter().map(|name| Target((*name).into())).collect();
        let kind = Partition { groups: vec![group(&["n1", "n2"]), group(&["west"])] }.into();
        let fault = Fault { at_ms: 6000, for_ms: Some(500), kind, when: None };
        assert_eq!(fault.to_string(), "partition n1, n2 | west, from 6.000 s to 6.500 s");
        let kind = Isolate { target: Target("@leader".into()), from_clients: true }.into();
        let fault = Fault { at_ms: 0, for_ms: None, kind, when: None };
        assert_eq!(fault.to_string(), "isolation of @leader, from clients too, from 0.000 s to the end");
    }
}
