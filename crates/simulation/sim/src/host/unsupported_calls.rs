//! The system calls of programs that the simulator has refused or approximated.

use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What the simulator does with a system call that it does not implement as Linux does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CallTreatment {
    /// The call fails, and the program may depend on it. Only such a call can leave a run without a verdict.
    Refused,
    /// The call fails as on some real machines, so libraries usually do without it.
    RefusedWithFallback,
    /// The call succeeds, but lacks a part of its effect or result.
    Approximated,
}

/// A system call that the simulator does not implement as Linux does.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct UnsupportedCall {
    /// What the simulator has done with the call.
    pub treatment: CallTreatment,
    /// The call, with the arguments that select the feature, such as `socket(AF_PACKET, SOCK_RAW)`.
    pub name: String,
    /// What the simulator lacks, and what the user can do about it.
    pub remedy: String,
}

impl fmt::Display for UnsupportedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = match self.treatment {
            CallTreatment::Refused | CallTreatment::RefusedWithFallback => "refused",
            CallTreatment::Approximated => "approximated",
        };
        write!(f, "{verb} {}: {}", self.name, self.remedy)
    }
}

/// An occurrence of an [`UnsupportedCall`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallRecord {
    /// The host of the calling process.
    pub host: HostId,
    /// The time of the call or, if it is recorded only because its process has failed, of that failure.
    pub time: ScenarioTime,
    /// The call.
    pub call: UnsupportedCall,
}

/// Returns the text that an error message ends with: a line for each of `calls`, after a line break.
pub fn describe_calls<'a>(calls: impl IntoIterator<Item = &'a UnsupportedCall>) -> String {
    calls
        .into_iter()
        .map(|call| format!("\nthe simulator {call}"))
        .collect()
}
