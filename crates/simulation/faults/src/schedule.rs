//! Faults and schedules as plain data, in the format of scenario files.

pub use super::kinds::FaultKind;
pub use super::message_chaos::MessageChaos;
pub use super::topology::Target;
pub use super::trigger::{Trigger, TriggerEvent};

use super::format::format_ms_as_seconds;
use crate::kinds::FaultKindId;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A fault schedule. It is fixed before the run, so it can be displayed, shrunk, shared and replayed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FaultSchedule {
    /// The faults, sorted by start time. The trace identifies a fault by its index in this list.
    pub faults: Vec<Fault>,
}

/// A scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Fault {
    /// The start time, in simulated milliseconds. For a triggered fault, the earliest start time.
    pub at_ms: u64,
    /// The duration, in milliseconds, or `None` to last until the end of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub for_ms: Option<u64>,
    /// The trigger, if the fault waits for an event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(skip))]
    pub when: Option<Trigger>,
    /// The kind of fault and its parameters.
    #[serde(flatten)]
    #[cfg_attr(test, ts(skip))]
    pub kind: FaultKind,
    /// The source of the fault, which has no effect on the simulation.
    #[serde(default, skip_serializing_if = "Origin::is_listed")]
    pub origin: Origin,
}

/// The source of a fault. It determines whether a run must exercise the fault in order to pass.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum Origin {
    /// A scenario or a scripted test names the fault.
    #[default]
    Listed,
    /// A nemesis or a pattern has chosen it.
    Generated,
    /// It is one of the conditions in which a search tests other faults, such as slow disks.
    Background,
    /// It is part of one of all schedules within a bound.
    Enumerated,
}

impl Origin {
    fn is_listed(&self) -> bool {
        *self == Origin::Listed
    }
}

impl Fault {
    /// Creates a listed fault without a trigger.
    pub fn new(at_ms: u64, for_ms: Option<u64>, kind: impl Into<FaultKind>) -> Fault {
        Fault {
            at_ms,
            for_ms,
            when: None,
            kind: kind.into(),
            origin: Origin::Listed,
        }
    }

    /// Sets the origin.
    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Fault {
        Fault { origin, ..self }
    }

    /// Returns the start time. For a triggered fault, this is the earliest start time.
    pub fn start(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.at_ms)
    }

    /// Returns the duration that `for_ms` states. Unlike [`Fault::end`], it ignores the default of the kind.
    pub fn duration(&self) -> Option<Duration> {
        self.for_ms.map(Duration::from_millis)
    }

    /// Returns the end time, or `None` if the fault lasts until the end of the run.
    pub fn end(&self) -> Option<ScenarioTime> {
        self.end_ms().map(ScenarioTime::from_millis)
    }

    /// Returns the end time, in milliseconds, or `None` if the fault lasts until the end of the run.
    pub fn end_ms(&self) -> Option<u64> {
        self.for_ms
            .or(self.kind.default_duration_ms())
            .map(|length| self.at_ms.saturating_add(length))
    }
}

impl fmt::Display for Fault {
    /// Formats the fault as in `partition east | west, from 6.000 s to 18.000 s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(trigger) = self.when {
            let duration = self
                .for_ms
                .map_or("to the end".into(), |ms| format!("for {}", format_ms_as_seconds(ms)));
            return write!(
                f,
                "{}, {duration}, {trigger}, not before {}",
                self.kind,
                format_ms_as_seconds(self.at_ms)
            );
        }

        let until = self.end_ms().map_or("the end".into(), format_ms_as_seconds);
        write!(f, "{}, from {} to {until}", self.kind, format_ms_as_seconds(self.at_ms))
    }
}

/// A fault that could not take effect on its target. The run therefore does not show whether the system tolerates this
/// fault.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IneffectiveFault {
    /// The faults that the report concerns.
    pub subject: FaultSubject,
    /// A sentence that explains why they had no effect.
    pub reason: String,
}

/// The faults that an [`IneffectiveFault`] concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FaultSubject {
    /// The fault with this index in the schedule.
    Scheduled(u32),
    /// The faults for which the admin client changes the members. It acts on their combined effect.
    Reconfigurations,
    /// The faults of this kind that a pattern could not start.
    Pattern(FaultKindId),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{Isolate, Partition};

    #[test]
    fn faults_display_as_readable_text() {
        let group = |names: &[&str]| names.iter().map(|name| Target((*name).into())).collect();
        let kind = Partition {
            groups: vec![group(&["n1", "n2"]), group(&["west"])],
        };
        let fault = Fault::new(6000, Some(500), kind);
        assert_eq!(fault.to_string(), "partition n1, n2 | west, from 6.000 s to 6.500 s");

        let kind = Isolate {
            target: Target("@leader".into()),
            from_clients: true,
        };
        let fault = Fault::new(0, None, kind);
        assert_eq!(
            fault.to_string(),
            "isolation of @leader, from clients too, from 0.000 s to the end"
        );
    }
}
