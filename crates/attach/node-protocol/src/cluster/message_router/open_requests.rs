//! Matches a Raft program's response to its request, even if a later event sends it.
//!
//! A program may queue its messages until a tick, or until a sync that serves several of them. The rule that a node adopts
//! the term of a response needs the request all the same.

use super::learned_kinds::{LearnedKinds, MessageForm, carries_term};
use crate::cluster::output_parser::Envelope;
use schism_sim::network::sim_network::MessageMeta;
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeMap;

#[derive(Clone, Copy)]
struct OpenRequest {
    meta: MessageMeta,
    msg_id: Option<u64>,
}

/// For each node from which a process has heard, its latest request for a vote or as leader, until that has a response.
#[derive(Default)]
pub(crate) struct OpenRequests(BTreeMap<HostId, Option<OpenRequest>>);

impl OpenRequests {
    /// Notes a message that the process is about to handle.
    pub(crate) fn receive(&mut self, meta: MessageMeta, envelope: &Envelope) {
        let open = self.0.entry(meta.from).or_default();
        if matches!(
            meta.class,
            MessageKind::Vote | MessageKind::AppendEntries | MessageKind::Heartbeat
        ) {
            let msg_id = envelope.header.msg_id;
            *open = Some(OpenRequest { meta, msg_id });
        }
    }

    /// Notes a message that the process sends in `term` while it is no leader. Returns the request to which it responds.
    pub(crate) fn send(
        &mut self,
        to: HostId,
        envelope: &Envelope,
        term: u64,
        learned: &mut LearnedKinds,
    ) -> Option<MessageMeta> {
        let form = MessageForm::of(envelope);
        let Some(open) = self.0.get_mut(&to) else {
            learned.unprompted.insert(form);
            return None;
        };

        // A request for a pre-vote may carry the term too, but its receiver need not adopt that.
        let is_request = learned.unprompted.contains(&form) || learned.vote_requests.contains(&form);
        let answered = open.take_if(|request| {
            let is_for_request = match envelope.header.in_reply_to {
                Some(msg_id) => request.msg_id == Some(msg_id),
                None => !is_request,
            };
            is_for_request && carries_term(envelope, term)
        });
        answered.map(|request| request.meta)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::MessageId;
    use serde_json::{Value, json};

    #[test]
    fn only_a_response_with_the_term_answers_a_request() {
        let (node, candidate) = (HostId(1), HostId(2));
        let envelope = |body: Value| Envelope::new("n1", "n2", &body);
        let pre_vote = envelope(json!({ "type": "poll", "term": 7 }));
        let request = MessageMeta {
            from: candidate,
            to: node,
            message: MessageId {
                host: candidate,
                number: 1,
            },
            class: MessageKind::Vote,
        };

        let mut learned = LearnedKinds::default();
        let mut open = OpenRequests::default();
        assert_eq!(open.send(candidate, &pre_vote, 7, &mut learned), None);
        open.receive(request, &envelope(json!({ "type": "ask", "msg_id": 3 })));

        let mut send = |message: &Envelope| open.send(candidate, message, 7, &mut learned);
        let refusal = envelope(json!({ "type": "no", "term": 7 }));
        let other_response = envelope(json!({ "type": "no", "term": 7, "in_reply_to": 2 }));
        assert_eq!(send(&pre_vote), None);
        assert_eq!(send(&envelope(json!({ "type": "receipt" }))), None);
        assert_eq!(send(&other_response), None);
        assert_eq!(send(&refusal), Some(request));
        assert_eq!(send(&refusal), None);
    }
}
