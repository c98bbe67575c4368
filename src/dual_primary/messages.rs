//! The messages between nodes.

use super::lww_store::Update;
use super::shard_layout::Claim;
use serde::{Deserialize, Serialize};

/// A liveness message. It is included in every message between nodes and in every response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    /// Whether the sender has caught up and can hold shards.
    pub joined: bool,
    /// The shards that the sender holds, or knows that the receiver holds.
    pub claims: Vec<(u16, Claim)>,
}

/// A batch of updates for replication, or the sender's full state for anti-entropy. A node that receives a full state
/// responds with its own full state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UpdateBatch {
    pub heartbeat: Heartbeat,
    /// Updates in any order.
    pub updates: Vec<Update>,
}
