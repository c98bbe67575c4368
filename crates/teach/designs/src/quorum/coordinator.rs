//! The coordinator, which serves a client by querying all nodes and waiting for a majority.

use super::node::QuorumNode;
use super::replica::{CommandClaim, QueryResult, ReplicaRequest, ReplicaResponse, Version, VersionedValue};
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_trace::EventKind;
use schism_trace::kv::{Command, Key, Op, Response};
use std::rc::Rc;
use tokio::sync::mpsc::{self, UnboundedReceiver};

/// The result of querying a majority for a key.
struct QuorumRead {
    /// The newest version.
    newest: Option<VersionedValue>,
    /// Whether a majority already has that version.
    is_stored: bool,
    /// Whether this attempt may execute its command: it holds the claim, or the command is a read and needs none.
    may_execute: bool,
}

impl QuorumNode {
    /// Serves a client's request in two phases: queries a majority, and then stores any new value on a majority. The
    /// query also claims a write for this attempt, so that a retry does not execute it again.
    pub(crate) async fn serve(self: &Rc<Self>, request: ClientRequest) -> ClientReply {
        let command = request.command;
        let Some(read) = self.query(&command).await else {
            // Nothing has taken effect yet, because a claim alone changes no value.
            return ClientReply::Refused { hint: None };
        };
        if !read.may_execute {
            // An earlier attempt may have written already.
            return self.complete_claimed(&command, read.newest).await;
        }

        // Another coordinator can read the same version and also succeed, so compare-and-set is not linearizable in
        // this system.
        let (outcome, written) = command.op.evaluate(read.newest.and_then(|record| record.value));
        if let Some(value) = written {
            let counter = read.newest.map_or(0, |record| record.version.counter) + 1;
            let version = Version {
                counter,
                writer: command.request_id,
            };
            return self
                .store_and_acknowledge(&command, outcome, VersionedValue { version, value })
                .await;
        }

        // The command writes nothing. Store what it has read on a majority, so that no later read returns an older
        // value.
        let needs_repair = !read.is_stored && self.config.rules.awaits_repair;
        if needs_repair && let Some(newest) = read.newest {
            let is_stored = self.store_at_majority(command.op.key(), newest).await;
            if !is_stored {
                return ClientReply::Refused { hint: None };
            }
        }
        self.acknowledge(&command, outcome, read.newest)
    }

    /// Completes a command that an earlier attempt has claimed. If the earlier attempt's write is visible, stores that
    /// write on a majority.
    async fn complete_claimed(self: &Rc<Self>, command: &Command, newest: Option<VersionedValue>) -> ClientReply {
        let Some(record) = newest.filter(|record| record.version.writer == command.request_id) else {
            return ClientReply::Unknown;
        };

        let outcome = if let Op::Cas { .. } = command.op {
            Response::Swapped
        } else {
            Response::Done
        };
        self.store_and_acknowledge(command, outcome, record).await
    }

    /// Stores the write of `command` on a majority. If that fails, the outcome is unknown.
    async fn store_and_acknowledge(
        self: &Rc<Self>,
        command: &Command,
        outcome: Response,
        record: VersionedValue,
    ) -> ClientReply {
        let is_stored = self.store_at_majority(command.op.key(), record).await;
        if !is_stored {
            return ClientReply::Unknown;
        }
        self.acknowledge(command, outcome, Some(record))
    }

    /// Records the acknowledgement and the version that was read or written, and builds the reply.
    fn acknowledge(&self, command: &Command, outcome: Response, returned: Option<VersionedValue>) -> ClientReply {
        let key = command.op.key();
        if let Some(record) = returned {
            let Version { counter, writer } = record.version;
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
            let node = self.clone();
            let response_tx = response_tx.clone();
            let message = message.clone();
            self.host.spawn(async move {
                if let Some(response) = node.call(peer, &message).await {
                    // The receiver is gone once it has enough responses.
                    let _ = response_tx.send(response);
                }
            });
        }

        let node = self.clone();
        self.host.spawn(async move {
            if let Some(response) = node.handle_peer_request(message).await {
                let _ = response_tx.send(response);
            }
        });
        response_rx
    }

    /// Queries the newest version of a command's key and, for a write, claims the command. Returns `None` if no
    /// majority responds.
    async fn query(self: &Rc<Self>, command: &Command) -> Option<QuorumRead> {
        let key = command.op.key();
        let claim = if command.op.is_write() {
            let sequence = command.request_id.sequence;
            let attempt = self.host.with_rng(rand::Rng::next_u64);
            Some((command.request_id.session, CommandClaim { sequence, attempt }))
        } else {
            None
        };

        let mut response_rx = self.broadcast(ReplicaRequest::Query { key, claim });
        let mut responses: Vec<QueryResult> = Vec::new();
        while let Some(response) = response_rx.recv().await {
            if let ReplicaResponse::Found(result) = response {
                responses.push(result);
            }
            if self.is_query_decided(&responses) {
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
            may_execute: claimed >= self.majority(),
        })
    }

    /// Returns `true` if a majority has responded, and further responses cannot change whether the claim succeeds.
    fn is_query_decided(&self, responses: &[QueryResult]) -> bool {
        let claimed = responses.iter().filter(|result| result.is_claimed).count();
        let outstanding = self.config.nodes.len() - responses.len();
        let is_granted = claimed >= self.majority();
        let is_impossible = claimed + outstanding < self.majority();
        responses.len() >= self.majority() && (is_granted || is_impossible)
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
