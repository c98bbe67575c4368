//! The findings of the checks in this crate, with their wording.

use super::warm_up_trial::Exchanges;
use schism_checks::history::History;
use schism_checks::linearizability::{Witness, WitnessReason};
use schism_checks::{AnyFinding, Finding, Seconds};
use schism_faults::effect::Members;
use schism_sim::executor::process_table::{NodeExit, NodePanic, PanicOrigin};
use schism_sim::host::program_output::wording;
use schism_trace::time::DurationExt;
use schism_trace::{HostId, HostSet};
use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// The panics of the nodes in a run.
pub(super) struct ProcessPanic {
    pub first: NodePanic,
    pub total: usize,
    pub other_locations: BTreeSet<String>,
    /// Whether the first panic occurred at the instant of a restart.
    pub prevents_restart: bool,
    /// Whether its process had received an injected disk error.
    pub follows_disk_error: bool,
}

impl fmt::Display for ProcessPanic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NodePanic {
            host,
            time,
            message,
            origin,
        } = &self.first;
        let subject = if self.prevents_restart {
            format!("{host} cannot start: it")
        } else {
            host.to_string()
        };
        write!(f, "{subject} panicked at {}", Seconds(*time))?;

        let locations: String = self
            .other_locations
            .iter()
            .map(|location| format!(", also at {location}"))
            .collect();
        let other_panics = match self.total {
            1 => String::new(),
            total => format!(" ({total} panics in total{locations})"),
        };

        // A program's message consists of its output, which must come last.
        if matches!(origin, PanicOrigin::Program | PanicOrigin::CrashedProgram) {
            return write!(f, "{other_panics}: {message}");
        }

        write!(f, ": {message}{other_panics}")?;
        if self.follows_disk_error {
            f.write_str(
                "; this process had received an injected disk error: to stop because of it, call `host.exit(error)`",
            )?;
        }
        Ok(())
    }
}

impl Finding for ProcessPanic {
    fn symptom(&self) -> String {
        wording(self.first.message.lines().last().unwrap_or_default())
    }
}

/// The exits that were not intended and that no fault explains.
#[derive(Debug)]
pub(super) struct UnexplainedExit {
    pub first: NodeExit,
    pub total: usize,
}

impl fmt::Display for UnexplainedExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let NodeExit { host, time, reason, .. } = &self.first;
        write!(f, "{host} exited at {}, and no fault explains it", Seconds(*time))?;

        let mut notes = Vec::new();
        if self.total > 1 {
            notes.push(format!("{} such exits in total", self.total));
        }
        if let Some(code) = reason.exit_code {
            notes.push(format!("if it is intended, add {code} to `expected_exits`"));
        }
        if !notes.is_empty() {
            write!(f, " ({})", notes.join("; "))?;
        }

        write!(f, ": {reason}")
    }
}

impl Finding for UnexplainedExit {
    fn symptom(&self) -> String {
        wording(self.first.reason.to_string().lines().last().unwrap_or_default())
    }
}

/// A node that repeatedly exits while it starts.
#[derive(Debug, thiserror::Error)]
#[error("{} cannot start: {} ({attempts} attempts, the last at {})", .last.host, .last.reason, Seconds(.last.time))]
pub(super) struct FailedStart {
    pub last: NodeExit,
    pub attempts: usize,
}

impl Finding for FailedStart {
    fn symptom(&self) -> String {
        "a node cannot start".to_owned()
    }

    fn explains_lack_of_progress(&self) -> bool {
        true
    }
}

/// A node that does not recover, although the cluster does.
#[derive(Debug, thiserror::Error)]
#[error("{node} does not serve {:.1} s after the faults: {problem}", .recovery.decimal_secs())]
pub(super) struct UnservingNode {
    pub node: HostId,
    pub recovery: Duration,
    pub problem: String,
}

impl Finding for UnservingNode {
    fn symptom(&self) -> String {
        "a node does not serve".to_owned()
    }
}

/// A change of members that is not confirmed in time.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error(
    "the change to {} was not completed for {unconfirmed} within {:.1} s after the faults, although the leader reached \
     those nodes and a majority of the new voters",
    describe_members(*.requested),
    .recovery.decimal_secs()
)]
pub(super) struct UnfinishedChange {
    pub requested: Members,
    pub unconfirmed: HostSet,
    pub recovery: Duration,
}

impl Finding for UnfinishedChange {
    fn symptom(&self) -> String {
        "a change of members does not complete".to_owned()
    }
}

/// A committed configuration that contradicts what the administrator was told.
#[derive(Debug, thiserror::Error)]
#[error(
    "at {time}, the cluster had {}, although it had confirmed {} at {confirmed_at}, and nothing had been requested since",
    describe_members(*.committed),
    describe_members(*.confirmed)
)]
pub(super) struct UnrequestedMembers {
    pub confirmed: Members,
    pub confirmed_at: Seconds,
    pub committed: Members,
    pub time: Seconds,
}

impl Finding for UnrequestedMembers {}

fn describe_members(Members { voters, learners }: Members) -> String {
    if learners.is_empty() {
        format!("the voters [{voters}]")
    } else {
        format!("the voters [{voters}] with the learners [{learners}]")
    }
}

/// An outage of a connected majority, and a circumstance that may explain it.
#[derive(Debug, thiserror::Error)]
#[error("{outage}; {cause}")]
pub(super) struct ExplainedOutage {
    pub outage: AnyFinding,
    pub cause: String,
}

impl Finding for ExplainedOutage {
    fn symptom(&self) -> String {
        self.outage.symptom()
    }
}

/// An assertion of the test or of the system that failed.
#[derive(Debug, thiserror::Error)]
#[error("{time}: {message}")]
pub(super) struct FailedAssertion {
    pub time: Seconds,
    pub message: String,
}

impl Finding for FailedAssertion {
    fn symptom(&self) -> String {
        wording(self.message.lines().next().unwrap_or_default())
    }
}

/// A response that no correct system gives. It has no symptom, because the message quotes the response.
#[derive(Debug, thiserror::Error)]
#[error("{time}: {message}{exchanges}")]
pub(super) struct InvalidResponse {
    pub time: Seconds,
    pub message: String,
    /// The request and the response, if they belong to the warm-up.
    pub exchanges: Exchanges,
}

impl Finding for InvalidResponse {}

/// A key whose history is not linearizable.
#[derive(Debug, thiserror::Error)]
#[error("{}", .witness.explanation)]
pub(super) struct NonLinearizable {
    witness: Witness,
    involves_read: bool,
}

impl Finding for NonLinearizable {
    fn symptom(&self) -> String {
        let symptom = match self.witness.reason {
            WitnessReason::NeverWritten { .. } => "a value that no write explains",
            WitnessReason::Fork { .. } => "two cas operations replace one value",
            _ if self.involves_read => "inconsistent read",
            _ => "inconsistent writes",
        };
        symptom.to_owned()
    }
}

impl NonLinearizable {
    pub(super) fn new(witness: &Witness, history: &History) -> NonLinearizable {
        let essential = witness.reason.essential_operations();
        let mut reads = history.operations.iter().filter(|operation| !operation.op.is_write());
        NonLinearizable {
            witness: witness.clone(),
            involves_read: reads.any(|read| essential.contains(&read.id)),
        }
    }
}
