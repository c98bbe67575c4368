//! Routes the messages that a node sends to other nodes, clients, services or itself.

use super::SharedState;
use super::error::ProgramError;
use super::maelstrom_services::is_service;
use super::message_router::learned_kinds::{MessageForm, carries_term};
use super::message_router::{Mailbox, OutgoingEnvelope};
use super::output_parser::{BodyHeader, Envelope, RawMessage};
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_sim::network::sim_network::MessageMeta;
use schism_trace::{HostId, MessageId, MessageKind};

/// The sending side of a node.
pub(crate) struct Outbox<'a> {
    /// The cluster that the node belongs to.
    pub cluster: &'a SharedState,
    /// The host of the node.
    pub host: &'a Host,
    /// The node's own mailbox, for messages to itself.
    pub mailbox: &'a Mailbox,
    /// The term that the node last reported.
    pub term: u64,
    /// Whether it has reported the Raft state of a leader.
    pub is_leader: bool,
}

impl Outbox<'_> {
    /// Sends a message, using the sender address that the program specified. `meta` identifies the message that the
    /// node is currently handling, if any.
    ///
    /// # Errors
    /// Returns an error if the sender or the receiver is unknown.
    pub(crate) fn send(&self, message: RawMessage, meta: Option<&MessageMeta>) -> Result<(), ProgramError> {
        let router = &self.cluster.router;
        let envelope = self.resolve_sender(message)?;
        let dest = envelope.dest.as_str();
        let cause = meta.map(|meta| meta.message);

        if dest == router.node_name(self.host.id()) {
            self.mailbox.push_local(envelope);
        } else if let Some(node) = router.node_by_name(dest) {
            self.send_to_peer(node, envelope, meta);
        } else if is_service(dest) {
            // The built-in services run on no node.
            self.send_to_peer(HostId::WORLD, envelope, meta);
        } else if dest == "schism" {
            // The response to `init` has no receiver and can be dropped.
        } else if let Some(client) = router.client_host(dest) {
            self.send_to_client(client, envelope, cause);
        } else {
            return Err(ProgramError::UnknownReceiver {
                name: envelope.dest,
                body: envelope.body.get().to_owned(),
            });
        }
        Ok(())
    }

    /// Checks the sender that the program has specified. The default is this node.
    fn resolve_sender(&self, message: RawMessage) -> Result<Envelope, ProgramError> {
        let router = &self.cluster.router;
        let RawMessage { from, to, body, header } = message;
        let src = from.unwrap_or_else(|| router.node_name(self.host.id()).to_owned());

        let is_known = router.node_by_name(&src).is_some() || router.client_host(&src).is_some() || is_service(&src);
        if !is_known {
            return Err(ProgramError::UnknownSender {
                name: src,
                body: body.get().to_owned(),
            });
        }
        Ok(Envelope {
            src,
            dest: to,
            body,
            header,
            leader_term: None,
        })
    }

    /// Sends a message to another node or to a service.
    fn send_to_peer(&self, to: HostId, mut envelope: Envelope, meta: Option<&MessageMeta>) {
        let open_request = self.take_open_request(to, &envelope);
        let request = meta.filter(|meta| meta.message.host == to).or(open_request.as_ref());
        let cause = request.or(meta).map(|meta| meta.message);
        let is_response = envelope.header.in_reply_to.is_some() || request.is_some();
        if self.is_leader && !is_response {
            envelope.leader_term = Some(self.term);
        }

        let named = infer_message_kind(&envelope.header);
        let class = self.learned_kind(&envelope, named, request).unwrap_or(named);
        let outgoing = OutgoingEnvelope {
            envelope,
            class,
            cause,
            attempt_number: None,
            term: 0,
        };
        self.cluster
            .router
            .send(self.host.sim_state(), self.host.id(), to, outgoing);
    }

    /// Returns the request of this or an earlier event to which a Raft program's message responds. A leader's messages
    /// are left out, because any heartbeat would look like a response.
    fn take_open_request(&self, to: HostId, envelope: &Envelope) -> Option<MessageMeta> {
        if !self.cluster.requires_raft_state || self.is_leader {
            return None;
        }
        let mut learned = lock(&self.cluster.router.learned_kinds);
        lock(&self.mailbox.open_requests).send(to, envelope, self.term, &mut learned)
    }

    /// Returns the kind that a Raft program's message has by its effect, unless it is `named` accordingly. `request` is
    /// the message to which it responds, if any.
    fn learned_kind(
        &self,
        envelope: &Envelope,
        named: MessageKind,
        request: Option<&MessageMeta>,
    ) -> Option<MessageKind> {
        use MessageKind::{AppendEntries, Heartbeat, Vote, VoteReply};

        if !self.cluster.requires_raft_state {
            return None;
        }
        if let Some(request) = request {
            let is_misnamed = request.class == Vote && !matches!(named, Vote | VoteReply);
            return (is_misnamed && carries_term(envelope, self.term)).then_some(VoteReply);
        }
        if self.is_leader && matches!(named, AppendEntries | Heartbeat) {
            return None;
        }

        let form = MessageForm::of(envelope);
        let learned = lock(&self.cluster.router.learned_kinds);
        if self.is_leader {
            learned.is_heartbeat.get(&form)?.then_some(Heartbeat)
        } else {
            learned.vote_requests.contains(&form).then_some(Vote)
        }
    }

    fn send_to_client(&self, to: HostId, envelope: Envelope, cause: Option<MessageId>) {
        let attempt_number = self.acknowledge(&envelope);
        let outgoing = OutgoingEnvelope {
            envelope,
            class: MessageKind::RequestReply,
            cause,
            attempt_number,
            term: self.term,
        };
        self.cluster
            .router
            .send(self.host.sim_state(), self.host.id(), to, outgoing);
    }

    /// Records the acknowledgement of a client operation, unless the response is an error. Returns the number that
    /// identifies the corresponding attempt on the network.
    fn acknowledge(&self, envelope: &Envelope) -> Option<u64> {
        let msg_id = envelope.header.in_reply_to?;
        let (attempt, request_id, key) = self.cluster.router.with_request(&envelope.dest, msg_id, |request| {
            (request.attempt, request.request_id, request.key)
        })?;
        if envelope.header.kind != "error" {
            self.host.record_acknowledge(request_id, key, self.term);
        }
        Some(attempt.to_message_number())
    }
}

/// Infers the kind of an inter-node message from keywords in its `type` field. Some faults affect only messages of a
/// specific kind.
fn infer_message_kind(header: &BodyHeader) -> MessageKind {
    const KEYWORDS: [(&str, MessageKind); 7] = [
        ("vote", MessageKind::Vote),
        ("snapshot", MessageKind::InstallSnapshot),
        ("append", MessageKind::AppendEntries),
        ("heartbeat", MessageKind::Heartbeat),
        ("replicate", MessageKind::Replicate),
        ("gossip", MessageKind::AntiEntropy),
        ("sync", MessageKind::AntiEntropy),
    ];

    let type_name = header.kind.to_ascii_lowercase();
    let inferred = KEYWORDS
        .iter()
        .find(|(keyword, _)| type_name.contains(keyword))
        .map_or(MessageKind::Other, |(_, kind)| *kind);

    let is_response = ["_ok", "_reply", "_response", "_result", "_ack"]
        .iter()
        .any(|suffix| type_name.ends_with(suffix));
    if header.in_reply_to.is_some() || is_response {
        inferred.reply()
    } else {
        inferred
    }
}

/// Formats a message as the members of a JSON object, without the braces.
pub(crate) fn json_members(Envelope { src, dest, body, .. }: &Envelope) -> String {
    format!(
        r#""src":{},"dest":{},"body":{}"#,
        json_string(src),
        json_string(dest),
        body.get()
    )
}

/// Encodes `text` as a JSON string.
pub(crate) fn json_string(text: &str) -> String {
    serde_json::to_string(text).expect("strings always serialize to JSON")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_kind_is_inferred_from_its_type() {
        let header = |kind: &str, in_reply_to| BodyHeader {
            kind: kind.into(),
            msg_id: None,
            in_reply_to,
        };

        assert_eq!(infer_message_kind(&header("request_vote", None)), MessageKind::Vote);
        assert_eq!(
            infer_message_kind(&header("request_vote_reply", None)),
            MessageKind::VoteReply
        );
        assert_eq!(
            infer_message_kind(&header("AppendEntries", None)),
            MessageKind::AppendEntries
        );
        assert_eq!(
            infer_message_kind(&header("AppendEntries", Some(3))),
            MessageKind::AppendEntriesReply
        );
        assert_eq!(infer_message_kind(&header("topology", None)), MessageKind::Other);

        // The rules for heartbeats do not apply to a probe, such as that of check-quorum.
        assert_eq!(infer_message_kind(&header("heartbeat", None)), MessageKind::Heartbeat);
        assert_eq!(infer_message_kind(&header("ping", None)), MessageKind::Other);
    }
}
