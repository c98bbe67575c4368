//! The client and admin protocol, which is shared by all built-in systems.

use super::{ReconfigureFuture, ReconfigureRequest, ReconfigureResult};
use schism_trace::kv::{Command, Response};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use serde::{Deserialize, Serialize};

/// A request that carries one attempt at a client command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientRequest {
    /// The command. Its request ID is the same in every attempt.
    pub command: Command,
}

/// A node's reply to a [`ClientRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientReply {
    /// The command took effect, exactly once.
    Ok {
        /// The command's response.
        outcome: Response,
        /// The node that acknowledged the command as leader, as opposed to one that proxied it.
        acknowledged_by: HostId,
        /// The term, epoch or takeover count in which the node acted, or 0 if the system has none.
        term: u64,
    },
    /// This attempt did not and will not take effect. The client may retry.
    Refused {
        /// The node to try instead, if known.
        hint: Option<HostId>,
    },
    /// The command may or may not have taken effect.
    Unknown,
    /// The command did not and will not take effect, and retrying will not help.
    Failed,
    /// This attempt did not take effect, because its session has expired. The node no longer knows whether an earlier
    /// attempt did.
    SessionExpired {
        /// The ID of the newest session. The client must continue with a higher one.
        newest_session: u64,
    },
}

/// Sends a membership change request to a node that handles [`MessageKind::Members`].
pub fn send_reconfigure(request: ReconfigureRequest<'_>) -> ReconfigureFuture<'_> {
    let ReconfigureRequest {
        client,
        node,
        change,
        timeout,
    } = request;
    Box::pin(async move {
        let response = client
            .transport()
            .call(node, MessageKind::Members, encode(&change), timeout, None)
            .await;
        let decoded = response.ok().and_then(|bytes| decode(&bytes));
        decoded.unwrap_or(ReconfigureResult::Unknown)
    })
}
