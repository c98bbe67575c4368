//! The complete input of one run.

use crate::size_limits::MAX_FAULTS;
use crate::{Requirements, RunSettings, ScriptedOp, WorkloadSettings};
use schism_checks::raft::ReportOptions;
use schism_faults::kinds::FaultKindId;
use schism_faults::message_chaos::MessageFault;
use schism_faults::pattern::PatternSchedule;
use schism_faults::schedule::{Fault, Origin};
use schism_faults::step::Step;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// Everything that determines a run, apart from the system.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunSpec {
    /// The seed of the remaining randomness, such as the network's jitter and the nodes' timeouts.
    pub seed: u64,
    /// The cluster, its timing and its configuration.
    pub settings: RunSettings,
    /// The settings of the clients.
    pub workload: WorkloadSettings,
    /// The operations, ordered by scheduled time.
    pub script: Vec<ScriptedOp>,
    /// The faults, ordered by start time.
    pub faults: Vec<Fault>,
    /// The patterns, phases or steps that add faults during the run. A recording lists those faults instead.
    pub reactions: PatternSchedule,
    /// The faults that did not start in the run that this one repeats. They count towards its verdict in the same way.
    pub skipped_faults: Vec<SkippedFault>,
    /// The faults of single messages. If `None`, they follow from the seed, `settings.messages` and `faults`.
    pub message_faults: Option<Vec<MessageFault>>,
    /// The conditions for a conclusive run.
    pub requirements: Requirements,
    /// Whether the run ends soon after it has failed.
    pub ends_on_failure: bool,
}

impl RunSpec {
    /// Returns a run with the same faults and operations, but with another seed.
    #[must_use]
    pub fn with_seed(&self, seed: u64) -> RunSpec {
        RunSpec { seed, ..self.clone() }
    }

    /// Makes `steps` run during the workload. The run is then conclusive only if one of their faults is exercised.
    pub fn add_steps(&mut self, steps: Vec<Step>) {
        self.reactions = PatternSchedule {
            may_affect_disks: steps.iter().any(|step| step.action.affects_disks()),
            steps,
            excluded_kinds: self.reactions.excluded_kinds.clone(),
            until_ms: self.settings.timing.duration_ms,
            max_failures: u64::MAX,
            max_faults: MAX_FAULTS,
            ..PatternSchedule::default()
        };
        self.requirements.needs_fault = true;
    }

    /// Returns the options for checking the Raft state that external programs report.
    pub fn report_options(&self) -> ReportOptions {
        let is_required = self.settings.requires_raft_state;
        let has_clock_fault = self.faults.iter().any(|fault| fault.kind.id() == FaultKindId::Clock);
        let has_true_clocks = !has_clock_fault && !self.reactions.kinds.contains(&FaultKindId::Clock);

        // A program may choose its own timeouts, but they must outlast the interval between heartbeats.
        let min_timeout = Duration::from_millis(self.settings.timing.heartbeat_ms);
        ReportOptions {
            is_required,
            min_timeout: (is_required && has_true_clocks).then_some(min_timeout),
        }
    }
}

/// A fault that should have started, but did not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SkippedFault {
    /// The kind of fault.
    pub kind: FaultKindId,
    /// The source of the fault.
    pub origin: Origin,
    /// A sentence that describes the fault, and why it did not start.
    pub reason: String,
}
