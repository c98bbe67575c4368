//! The coordinator, which serves a client by querying all nodes and waiting for a majority.

use super::node::QuorumNode;
use super::replica::{CommandClaim, QueryResult, ReplicaRequest, ReplicaResponse, Version, VersionedValue};
use schism_core::kv::{Command, Key, Op, Response};
use schism_core::systems::client_protocol::{ClientReply, ClientRequest};
use schism_core::trace::EventKind;
use std::rc::Rc;
use tokio::sync::mpsc::{self, UnboundedReceiver};

/// The result of querying a majority for a key.
struct QuorumRead {
    /// The newest version.
    newest: Option<VersionedValue>,
    /// Whether a majority already has that version.
    is_stored: bool,
    /// Whether this attempt holds its command's claim.
    is_claimed: bool,
}

impl QuorumNode {
    /// Serves a client's request.
    pub(crate) async fn serve(self: &Rc<Self>, request: ClientRequest) -> ClientReply {
        let command = request.command;
        let refused = ClientReply::Refused { hint: None };
        // Nothing has taken effect yet, because a claim alone changes no value.
        let Some(read) = self.query(&command).await else {
            return refused;
        };
        let key = command.op.key();
        if !read.is_claimed {
            return self.complete_claimed(&command, read.newest).await;
        }
        // Another coordinator can read the same version and also succeed, so compare-and-set is not linearizable in this
        // system.
        let (outcome, written) = command.op.evaluate(read.newest.and_then(|record| record.value));
        let returned = match (written, read.newest) {
            (Some(value), newest) => {
                let counter = newest.map_or(0, |record| record.version.counter) + 1;
                let record = VersionedValue {
                    version: Version {
                        counter,
                        writer: command.request_id,
                    },
                    value,
                };
                if !self.store_at_majority(key, record).await {
                    return ClientReply::Unknown;
                }
                Some(record)
            }
            // Write back, so that a later read cannot return an older value.
            (None, Some(newest)) if !read.is_stored && self.config.rules.awaits_repair => {
                if !self.store_at_majority(key, newest).await {
                    return refused;
                }
                Some(newest)
            }
            (None, newest) => newest,
        };
        self.acknowledge(&command, outcome, returned)
    }

    /// Completes a command that an earlier attempt has claimed. If the earlier attempt's write is visible, stores that
    /// write on a majority.
    async fn complete_claimed(self: &Rc<Self>, command: &Command, newest: Option<VersionedValue>) -> ClientReply {
        let Some(record) = newest.filter(|record| record.version.writer == command.request_id) else {
            return ClientReply::Unknown;
        };
        if !self.store_at_majority(command.op.key(), record).await {
            return ClientReply::Unknown;
        }
        let outcome = if let Op::Cas { .. } = command.op {
            Response::Swapped
        } else {
            Response::Done
        };
        self.acknowledge(command, outcome, Some(record))
    }

    /// Records the acknowledgement and the version that was read or written, and builds the reply.
    fn acknowledge(&self, command: &Command, outcome: Response, returned: Option<VersionedValue>) -> ClientReply {
        let key = command.op.key();
        if let Some(VersionedValue {
            version: Version { counter, writer },
            ..
        }) = returned
        {
            self.host.record(EventKind::Version {
                key,
                counter,
                writer,
                returned: true,
            });
        }
        self.host.record_acknowledge(command.request_id, key, 0);
        ClientReply::Ok {
            outcome,
            acknowledged_by: self.host.id(),
            term: 0,
        }
    }

    /// Returns the size of a majority.
    fn majority(&self) -> usize {
        self.config.nodes.len() / 2 + 1
    }

    /// Sends a message to every node, including this one, and returns a channel of the responses.
    fn broadcast(self: &Rc<Self>, message: ReplicaRequest) -> UnboundedReceiver<ReplicaResponse> {
        let (response_tx, response_rx) = mpsc::unbounded_channel();
        for peer in self.peers() {
            let (node, response_tx, message) = (self.clone(), response_tx.clone(), message.clone());
            self.host.spawn(async move {
                node.call(peer, &message)
                    .await
                    .map(|response| response_tx.send(response))
            });
        }
        let node = self.clone();
        self.host.spawn(async move {
            node.handle_peer_request(message)
                .await
                .map(|response| response_tx.send(response))
        });
        response_rx
    }

    /// Queries the newest version of a command's key and, for a write, claims the command. Returns `None` if no
    /// majority responds.
    async fn query(self: &Rc<Self>, command: &Command) -> Option<QuorumRead> {
        let (key, request_id) = (command.op.key(), command.request_id);
        let claim = command.op.is_write().then(|| {
            let attempt = self.host.with_rng(rand::Rng::next_u64);
            (
                request_id.session,
                CommandClaim {
                    sequence: request_id.sequence,
                    attempt,
                },
            )
        });
        let mut response_rx = self.broadcast(ReplicaRequest::Query { key, claim });
        let mut responses: Vec<QueryResult> = Vec::new();
        while let Some(response) = response_rx.recv().await {
            if let ReplicaResponse::Found(result) = response {
                responses.push(result);
            }
            let claimed = responses.iter().filter(|result| result.is_claimed).count();
            let is_claim_impossible = responses.len() - claimed > self.config.nodes.len() - self.majority();
            if claimed >= self.majority() || (is_claim_impossible && responses.len() >= self.majority()) {
                break;
            }
        }
        if responses.len() < self.majority() {
            return None;
        }
        let newest = responses
            .iter()
            .filter_map(|result| result.record)
            .max_by_key(|record| record.version);
        let holders = responses.iter().filter(|result| result.record == newest).count();
        let claimed = responses.iter().filter(|result| result.is_claimed).count();
        Some(QuorumRead {
            newest,
            is_stored: holders >= self.majority(),
            is_claimed: claimed >= self.majority(),
        })
    }

    /// Stores a version of a key on a majority. Returns `false` if no majority responds.
    async fn store_at_majority(self: &Rc<Self>, key: Key, record: VersionedValue) -> bool {
        let mut response_rx = self.broadcast(ReplicaRequest::Store { key, record });
        let mut stored = 0;
        while stored < self.majority() {
            match response_rx.recv().await {
                Some(ReplicaResponse::Stored) => stored += 1,
                Some(_) => {}
                None => return false,
            }
        }
        true
    }
}
