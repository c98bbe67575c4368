//! Client requests that are waiting for a command to be applied or a read to be confirmed.

use schism_kv::kv::ApplyResult;
use schism_kv::simulation::protocol;
use schism_run::systems::client_protocol::ClientReply;
use schism_sim::host::Host;
use schism_trace::HostId;
use schism_trace::kv::{Command, RequestId, Response};
use schism_trace::postcard_encoding::encode;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The channel on which a response is sent to the client.
pub(crate) type ResponseSender = oneshot::Sender<Vec<u8>>;

/// A client request that is waiting for its response.
pub(crate) struct PendingRequest {
    /// The command to execute.
    pub command: Command,
    /// The channel for the response.
    pub reply_to: ResponseSender,
}

impl PendingRequest {
    /// Sends `reply`, ignoring a client that has stopped waiting.
    pub(crate) fn respond(self, reply: &ClientReply) {
        let _ = self.reply_to.send(encode(reply));
    }

    /// Rejects the command, guaranteeing that it will not take effect. `hint` names the likely leader.
    pub(crate) fn reject(self, hint: Option<HostId>) {
        self.respond(&ClientReply::Refused { hint });
    }
}

/// The requests whose commands have been proposed but not yet applied.
#[derive(Default)]
pub(crate) struct PendingProposals {
    proposed: BTreeMap<RequestId, Vec<PendingRequest>>,
}

impl PendingProposals {
    /// Registers a request whose command was passed to raft-rs.
    pub(crate) fn insert(&mut self, request: PendingRequest) {
        self.proposed
            .entry(request.command.request_id)
            .or_default()
            .push(request);
    }

    /// Responds to the requests for `command`, which was applied in `term`.
    pub(crate) fn complete(&mut self, host: &Host, command: &Command, applied: ApplyResult, term: u64) {
        for request in self.proposed.remove(&command.request_id).unwrap_or_default() {
            let reply = match &applied {
                ApplyResult::Fresh(response) | ApplyResult::Repeated(response) => {
                    acknowledge(host, command, protocol::to_response(command.op, response), term)
                }
                &ApplyResult::SessionExpired { newest_session } => ClientReply::SessionExpired { newest_session },
                ApplyResult::Stale => ClientReply::Unknown,
            };
            request.respond(&reply);
        }
    }

    /// Responds to every pending request with an unknown outcome, because another leader may still commit its command.
    /// Called when the node loses leadership.
    pub(crate) fn abandon(&mut self) {
        let proposed = std::mem::take(&mut self.proposed);
        for request in proposed.into_values().flatten() {
            request.respond(&ClientReply::Unknown);
        }
    }
}

/// Records the acknowledgement of `command` and returns the reply.
pub(crate) fn acknowledge(host: &Host, command: &Command, outcome: Response, term: u64) -> ClientReply {
    host.record_acknowledge(command.request_id, command.op.key(), term);
    ClientReply::Ok {
        outcome,
        acknowledged_by: host.id(),
        term,
    }
}
