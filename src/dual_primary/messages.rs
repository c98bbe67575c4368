//! The messages between nodes.

use super::lww_store::Update;
use super::shard_layout::Claim;
use crate::host::RpcKind;
use crate::kv::Command;
use serde::{Deserialize, Serialize};

/// A request from one node to another.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// The response is the receiver's [`Heartbeat`].
    Heartbeat(Heartbeat),
    /// Recent updates. The response is the receiver's [`Heartbeat`].
    Replicate(UpdateBatch),
    /// The sender's full state. The response is an [`UpdateBatch`] with the receiver's.
    AntiEntropy(UpdateBatch),
    /// A client's command for the holder of its key. The response is a [`Reply`](crate::kv::Reply).
    Forward(Command),
}

impl Request {
    pub(crate) fn kind(&self) -> RpcKind {
        match self {
            Request::Heartbeat(_) => RpcKind::Heartbeat,
            Request::Replicate(_) => RpcKind::Replicate,
            Request::AntiEntropy(_) => RpcKind::AntiEntropy,
            Request::Forward(_) => RpcKind::Forward,
        }
    }
}

/// A liveness message. It is included in every message between nodes and in every response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    /// Whether the sender has caught up and can hold shards.
    pub joined: bool,
    /// The shards that the sender holds, or knows that the receiver holds.
    pub claims: Vec<(u16, Claim)>,
}

/// Some updates, or the sender's full state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UpdateBatch {
    pub heartbeat: Heartbeat,
    /// Updates in any order.
    pub updates: Vec<Update>,
}
