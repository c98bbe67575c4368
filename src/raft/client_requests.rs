//! The client protocol of a Raft node.
//!
//! Writes go through the log. Reads use ReadIndex (Raft dissertation, section 6.4; openraft's `ensure_linearizable`):
//! the leader records its committed index, confirms its leadership with a majority, waits until it has applied that
//! index, and responds.
//!
//! With [`ReadMode::Local`], any node serves reads directly from its applied state, so the value may be arbitrarily
//! stale.

use super::state_types::RaftAppliedState;
use super::type_config::{Raft, StateMachine, TypeConfig, host_id};
use crate::kv::ApplyResult;
use openraft::ReadPolicy;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::ClientWriteResponse;
use openraft::rt::WatchReceiver;
use schism_openraft_node::leadership::responsive_leader;
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_sim::host::{Host, lock};
use schism_trace::HostId;
use schism_trace::kv::{Command, Key, Op, Response};
use schism_trace::postcard_encoding::{decode, encode};
use std::sync::{Arc, Mutex};

/// The method that a node uses to serve reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// The ReadIndex protocol: a majority confirms the node's leadership, so reads are linearizable.
    ReadIndex,
    /// Reads from the local state without coordination. Reads may be stale.
    Local,
}

/// The handler for client requests on one node.
pub struct RaftClientService<M: StateMachine> {
    host: Host,
    raft: Raft<M>,
    applied_state: Arc<Mutex<RaftAppliedState>>,
    read_mode: ReadMode,
}

type WriteResult = Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

impl<M: StateMachine> RaftClientService<M> {
    /// Creates the service for the node `raft` on `host`.
    pub fn new(host: Host, raft: Raft<M>, applied_state: Arc<Mutex<RaftAppliedState>>, read_mode: ReadMode) -> Self {
        RaftClientService {
            host,
            raft,
            applied_state,
            read_mode,
        }
    }

    /// Handles an encoded [`ClientRequest`] and returns the encoded reply. Returns `None` if the request cannot be
    /// decoded.
    pub async fn handle_request(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let ClientRequest { command } = decode(payload)?;
        let is_leader = self.raft.as_leader().is_ok();

        let reply = match command.op {
            Op::Get { key } if self.read_mode == ReadMode::Local => self.read_applied(&command, key),
            _ if !is_leader => self.redirect(),
            Op::Get { key } => self.read(&command, key).await,
            _ => self.write(command).await,
        };
        Some(encode(&reply))
    }

    /// Returns the reply that refuses a request, and names the leader if there is one.
    pub(super) fn redirect(&self) -> ClientReply {
        ClientReply::Refused {
            hint: responsive_leader(&self.raft).map(host_id),
        }
    }

    /// Executes a command through the log.
    pub async fn write(&self, command: Command) -> ClientReply {
        let result = Box::pin(self.raft.client_write(command)).await;
        self.reply_to_write(&command, result)
    }

    /// Returns the reply for a command that was passed to Raft.
    pub fn reply_to_write(&self, command: &Command, result: WriteResult) -> ClientReply {
        match result {
            Ok(written) => match written.data {
                Some(ApplyResult::Fresh(outcome) | ApplyResult::Repeated(outcome)) => {
                    self.acknowledge(command, outcome, written.log_id.leader_id.term)
                }
                Some(ApplyResult::SessionExpired { newest_session }) => ClientReply::SessionExpired { newest_session },
                Some(ApplyResult::Stale) | None => ClientReply::Unknown,
            },
            // Only this error means that the command was not appended. `RaftError::forward_to_leader` also matches an
            // entry that was discarded here, which another node may still hold and a later leader may commit.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => ClientReply::Refused {
                hint: forward.leader_id.map(host_id),
            },
            Err(_) => ClientReply::Unknown,
        }
    }

    /// Reads a key linearizably.
    async fn read(&self, command: &Command, key: Key) -> ClientReply {
        match self.confirm_leadership().await {
            Ok(()) => self.read_applied(command, key),
            // A read has no side effects, so it is always safe to reject.
            Err(hint) => ClientReply::Refused { hint },
        }
    }

    /// Runs the ReadIndex protocol: waits until a majority has confirmed this node's leadership and the node has
    /// applied every entry that was committed when the call started.
    ///
    /// # Errors
    /// Returns an error if leadership cannot be confirmed. The error holds the current leader, if known.
    pub async fn confirm_leadership(&self) -> Result<(), Option<HostId>> {
        match Box::pin(self.raft.ensure_linearizable(ReadPolicy::ReadIndex)).await {
            Ok(_) => Ok(()),
            Err(error) => {
                let leader = error.forward_to_leader().and_then(|forward| forward.leader_id);
                Err(leader.map(host_id))
            }
        }
    }

    /// Reads `key` from this node's applied state and acknowledges the command.
    pub fn read_applied(&self, command: &Command, key: Key) -> ClientReply {
        let value = lock(&self.applied_state).store.get(key);
        let term = self.raft.metrics().borrow_watched().current_term;
        self.acknowledge(command, Response::Value(value), term)
    }

    /// Records that this node acknowledges `command`, and returns the reply.
    pub fn acknowledge(&self, command: &Command, outcome: Response, term: u64) -> ClientReply {
        self.host.record_acknowledge(command.request_id, command.op.key(), term);
        ClientReply::Ok {
            outcome,
            acknowledged_by: self.host.id(),
            term,
        }
    }
}
