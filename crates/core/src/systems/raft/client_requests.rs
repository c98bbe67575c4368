//! The client protocol of a Raft node.
//!
//! Writes go through the log. Reads use ReadIndex (Raft dissertation, section 6.4; openraft's `ensure_linearizable`):
//! the leader records its committed index, confirms its leadership with a majority, waits until it has applied that
//! index, and responds.
//!
//! With [`ReadMode::Local`], any node serves reads directly from its applied state, so the value may be arbitrarily
//! stale.

use super::appended_commands::AppendedCommands;
use super::state_types::{PriorLeadership, RaftAppliedState};
use super::type_config::{NodeId, Raft, host_id};
use crate::host::{Host, lock};
use crate::kv::{ApplyResult, Command, Key, Op, Response};
use crate::systems::client_protocol::{ClientReply, ClientRequest};
use crate::systems::wire_codec::{decode, encode};
use crate::trace::HostId;
use openraft::error::{ClientWriteError, RaftError};
use openraft::{EmptyNode, LogIdOptionExt, RaftMetrics};
use std::sync::{Arc, Mutex};

/// The method that a node uses to serve reads.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadMode {
    /// The ReadIndex protocol: a majority confirms the node's leadership, so reads are linearizable.
    #[default]
    ReadIndex,
    /// Reads from the local state without coordination. Reads may be stale.
    Local,
}

/// The handler for client requests on one node.
#[derive(Clone)]
pub struct RaftClientService {
    host: Host,
    raft: Raft,
    applied_state: Arc<Mutex<RaftAppliedState>>,
    appended: AppendedCommands,
    read_mode: ReadMode,
    prior_leadership: Option<PriorLeadership>,
}

type WriteError = RaftError<NodeId, ClientWriteError<NodeId, EmptyNode>>;

impl RaftClientService {
    /// Creates the service for the node `raft` on `host`. `appended` tracks the commands that this process has appended
    /// to its log. `prior_leadership` is set if the node was leader before it restarted.
    pub fn new(
        host: Host,
        raft: Raft,
        applied_state: Arc<Mutex<RaftAppliedState>>,
        appended: AppendedCommands,
        read_mode: ReadMode,
        prior_leadership: Option<PriorLeadership>,
    ) -> RaftClientService {
        RaftClientService { host, raft, applied_state, appended, read_mode, prior_leadership }
    }

    /// Handles an encoded [`ClientRequest`] and returns the encoded reply. Returns `None` if the request cannot be
    /// decoded.
    pub async fn handle_request(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let ClientRequest { command } = decode(payload)?;
        let reply = match command.op {
            Op::Get { key } => self.read(&command, key).await,
            _ => self.write(command).await,
        };
        Some(encode(&reply))
    }

    /// Executes a command through the log.
    pub async fn write(&self, command: Command) -> ClientReply {
        match Box::pin(self.raft.client_write(command)).await {
            Ok(written) => match written.data {
                Some(ApplyResult::Fresh(outcome) | ApplyResult::Repeated(outcome)) => {
                    self.acknowledge(&command, outcome, written.log_id.leader_id.term)
                }
                Some(ApplyResult::Stale) | None => ClientReply::Unknown,
            },
            Err(error) => self.reply_to_failed_write(&command, &error),
        }
    }

    /// Rejects a write only if it definitely had no effect. openraft also returns `ForwardToLeader` for an entry that
    /// was appended and later truncated; see [`AppendedCommands`].
    fn reply_to_failed_write(&self, command: &Command, error: &WriteError) -> ClientReply {
        match error.forward_to_leader::<EmptyNode>() {
            Some(forward) if !self.appended.contains(command.request_id) => {
                ClientReply::Refused { hint: forward.leader_id.map(host_id) }
            }
            _ => ClientReply::Unknown,
        }
    }

    /// Reads a key according to the configured [`ReadMode`].
    pub(super) async fn read(&self, command: &Command, key: Key) -> ClientReply {
        let may_read = match self.read_mode {
            ReadMode::ReadIndex => self.confirm_leadership().await,
            ReadMode::Local => Ok(()),
        };
        match may_read {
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
        // It is safe to check the term before confirming leadership, because terms only grow. A leader of a later term
        // needs no extra wait, because it commits an entry of that term before it serves reads.
        let prior_leadership = self
            .prior_leadership
            .filter(|prior_leadership| self.raft.metrics().borrow().current_term <= prior_leadership.term);
        if let Err(error) = Box::pin(self.raft.ensure_linearizable()).await {
            let leader = error.forward_to_leader::<EmptyNode>().and_then(|forward| forward.leader_id);
            return Err(leader.map(host_id));
        }
        match prior_leadership {
            Some(prior_leadership) => Box::pin(self.wait_until_caught_up(prior_leadership)).await,
            None => Ok(()),
        }
    }

    /// Waits until this node has applied every entry that it may have acknowledged before it restarted. A leader that
    /// restarts and resumes its term does not know how much of its log was committed; see `log_store`.
    async fn wait_until_caught_up(&self, prior_leadership: PriorLeadership) -> Result<(), Option<HostId>> {
        let has_applied = |metrics: &RaftMetrics<NodeId, EmptyNode>| {
            metrics.last_applied.index() >= Some(prior_leadership.last_index)
        };
        let is_done =
            |metrics: &RaftMetrics<_, _>| has_applied(metrics) || metrics.current_term > prior_leadership.term;
        let waited = self.raft.wait(None).metrics(is_done, "all acknowledged entries are applied").await;
        waited.ok().filter(has_applied).map(drop).ok_or(None)
    }

    /// Reads `key` from this node's applied state and acknowledges the command.
    pub fn read_applied(&self, command: &Command, key: Key) -> ClientReply {
        let value = lock(&self.applied_state).store.get(key);
        let term = self.raft.metrics().borrow().current_term;
        self.acknowledge(command, Response::Value(value), term)
    }

    /// Records that this node acknowledges `command`, and returns the reply.
    pub fn acknowledge(&self, command: &Command, outcome: Response, term: u64) -> ClientReply {
        self.host.record_acknowledge(command.request_id, command.op.key(), term);
        ClientReply::Ok { outcome, acknowledged_by: self.host.id(), term }
    }
}
