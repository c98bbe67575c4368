//! The messages between nodes. Each message carries the sender's epoch. A receiver rejects the message if it knows a
//! newer epoch.

use super::replica::{Epoch, Replica, ReplicaProgress, Update, UpdatePosition};
use schism_trace::MessageKind;
use serde::{Deserialize, Serialize};

/// A request from one node to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerRequest {
    /// The updates that follow `previous`, or a heartbeat if there are none.
    Append {
        /// The sender's epoch.
        epoch: Epoch,
        /// The number of updates at the start of the epoch.
        start: u64,
        /// The position that precedes the first update.
        previous: UpdatePosition,
        /// The updates, in order and without gaps.
        updates: Vec<Update>,
    },
    /// The primary's full state, for a node whose history has diverged or lags too far.
    Install {
        /// The sender's epoch.
        epoch: Epoch,
        /// The sender's state.
        state: Replica,
    },
    /// A candidate's request for a lease and for the receiver's state.
    Acquire {
        /// The proposed epoch.
        epoch: Epoch,
    },
    /// A notice that an epoch has ended or was abandoned, which cancels its lease.
    Release {
        /// The ended epoch.
        epoch: Epoch,
    },
}

impl PeerRequest {
    /// Returns the message kind used by faults and timelines.
    pub(crate) fn kind(&self) -> MessageKind {
        match self {
            PeerRequest::Append { updates, .. } if updates.is_empty() => MessageKind::Heartbeat,
            PeerRequest::Append { .. } => MessageKind::Replicate,
            PeerRequest::Install { .. } => MessageKind::AntiEntropy,
            PeerRequest::Acquire { .. } | PeerRequest::Release { .. } => MessageKind::Vote,
        }
    }
}

/// A response to a [`PeerRequest`]. Any state that it reports is durable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PeerResponse {
    /// The request was accepted. Carries the responder's progress.
    Accepted(ReplicaProgress),
    /// The lease was granted. Carries the responder's full state.
    Granted(Replica),
    /// The request was rejected because of an earlier promise or an unexpired lease grant. Holds the epoch that the
    /// responder has promised.
    Refused(Epoch),
}
