//! A run that has been executed, in the form in which it is saved, replayed and shrunk.

use crate::RunSpec;
use crate::recorded_inputs::RecordedInputs;
use schism_checks::{CheckName, Verdict};
use schism_trace::digest::Digest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A run with all of its faults and operations listed, and its result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recording {
    /// The run that replays the recorded one.
    pub spec: RunSpec,
    /// The name of the system that was recorded.
    pub system: String,
    /// The result of the recorded run.
    pub verdict: RecordedVerdict,
    /// The files that external programs read, and the machine on which they ran.
    pub inputs: RecordedInputs,
    /// The request that was sent for each operation of the script, by ID, if the system is not a key-value store. A file
    /// has them only as comments.
    pub requests: BTreeMap<u32, String>,
}

impl Recording {
    /// Creates the recording of a run that has not completed. It lacks the faults that `spec.reactions` would start,
    /// because only a completed run lists them.
    pub fn without_result(mut spec: RunSpec, system: &str) -> Recording {
        spec.reactions = spec.reactions.for_replay();

        let verdict = RecordedVerdict {
            verdict: Verdict::Inconclusive,
            checks: Vec::new(),
            ended_early_ms: None,
            digest: None,
        };
        Recording {
            spec,
            system: system.to_owned(),
            verdict,
            inputs: RecordedInputs::default(),
            requests: BTreeMap::new(),
        }
    }
}

/// The result of a recorded run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordedVerdict {
    /// The verdict.
    pub verdict: Verdict,
    /// The checks that failed.
    #[serde(default)]
    pub checks: Vec<CheckName>,
    /// The time at which the run ended because it had failed, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_early_ms: Option<u64>,
    /// The run's digest, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<Digest>,
}

impl RecordedVerdict {
    /// Returns `true` if the recorded run had a violation.
    pub fn is_violation(&self) -> bool {
        self.verdict == Verdict::Violation
    }
}
