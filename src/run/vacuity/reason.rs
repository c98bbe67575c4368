//! The reasons for which a run is inconclusive.

use crate::fault::model::Ineffective;
use crate::scenario::Situation;
use serde::{Deserialize, Serialize};

/// A reason why a run proves nothing, or less than it should.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reason {
    /// What the run lacked.
    pub what: ReasonKind,
    /// The same in a sentence.
    pub why: String,
    /// The name of the kind of fault that the reason is about, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
}

impl Reason {
    /// Creates a reason that is not about a fault.
    pub fn new(what: ReasonKind, why: String) -> Reason {
        Reason { what, why, kind: None }
    }

    pub(super) fn from_fault(what: ReasonKind, Ineffective { why, kind }: Ineffective) -> Reason {
        Reason { what, why, kind: Some(kind) }
    }
}

/// The requirement that a run did not meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReasonKind {
    /// The checker's budget ended before it had an answer.
    Answer,
    /// Too few operations were acknowledged: in all, or on some key after the last fault.
    Service,
    /// Only one leader acknowledged operations: no failover was survived.
    SecondLeader,
    /// A situation that the scenario requires did not occur.
    Situation(Situation),
    /// A fault names a role that no node ever claimed.
    Role,
    /// A fault could have no effect on this system.
    Power,
    /// A fault did not fire, was too short to be noticed, or no client operation could have exposed it.
    Trial,
    /// A node responded differently to the same events: its behaviour is not a function of the seed.
    Repetition,
}

impl ReasonKind {
    /// Whether a run can miss this requirement by chance, so that another seed may meet it.
    pub(super) fn depends_on_seed(self) -> bool {
        matches!(self, ReasonKind::SecondLeader | ReasonKind::Situation(_) | ReasonKind::Trial)
    }
}
