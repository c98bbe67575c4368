//! Handles client and membership requests on a Raft node.
//!
//! Writes go through the log. Reads use ReadIndex (Raft dissertation, section 6.4): a majority confirms the node's
//! leadership, and the node waits until it has applied everything that was committed when the read arrived.

use super::behaviour_overrides::Raft010Hooks;
use super::state_machine::Raft;
use super::type_config::{Machine, NodeId, TypeConfig, host_id, node_id};
use crate::systems::bug_injection_hooks::ReadMode;
use openraft_0_10::async_runtime::watch::WatchReceiver;
use openraft_0_10::errors::{ClientWriteError, LinearizableReadError, RaftError};
use openraft_0_10::{EmptyNode, ReadPolicy};
use schism::host::{Host, lock};
use schism::kv::{ApplyResult, Command, Key, Op, Response};
use schism::systems::ReconfigureResult;
use schism::systems::client_protocol::{ClientReply, ClientRequest};
use schism::systems::wire_codec::{decode, encode};
use schism::trace::HostSet;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

/// The client request handler of one node.
#[derive(Clone)]
pub(crate) struct ClientService {
    host: Host,
    raft: Raft,
    machine: Arc<Mutex<Machine>>,
    hooks: Raft010Hooks,
}

type ReadError = RaftError<TypeConfig, LinearizableReadError<TypeConfig>>;
type WriteError = RaftError<TypeConfig, ClientWriteError<TypeConfig>>;

impl ClientService {
    /// Creates the service for the node `raft` on `host`.
    pub(crate) fn new(host: Host, raft: Raft, machine: Arc<Mutex<Machine>>, hooks: Raft010Hooks) -> ClientService {
        ClientService { host, raft, machine, hooks }
    }

    /// Handles an encoded [`ClientRequest`]. Returns `None` if the payload cannot be decoded.
    pub(crate) async fn handle_request(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let ClientRequest { command } = decode(payload)?;
        let reply = match command.op {
            Op::Get { key } => self.read(&command, key).await,
            _ => self.write(command).await,
        };
        Some(encode(&reply))
    }

    async fn write(&self, command: Command) -> ClientReply {
        match self.raft.client_write(command).await {
            Ok(written) => match written.data {
                Some(ApplyResult::Fresh(outcome) | ApplyResult::Repeated(outcome)) => {
                    self.acknowledge(&command, outcome, written.log_id.leader_id.term)
                }
                Some(ApplyResult::Stale) | None => ClientReply::Unknown,
            },
            // The command was never appended.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                ClientReply::Refused { hint: forward.leader_id.map(host_id) }
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(forward))) => {
                (self.hooks.on_discarded)(forward.leader_id.map(host_id))
            }
            Err(_) => ClientReply::Unknown,
        }
    }

    async fn read(&self, command: &Command, key: Key) -> ClientReply {
        let may_read: Result<(), ReadError> = match self.hooks.node.read_mode {
            ReadMode::ReadIndex => self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await.map(|_| ()),
            ReadMode::Unconfirmed => self
                .raft
                .as_leader()
                .map(|_| ())
                .map_err(|forward| RaftError::APIError(LinearizableReadError::from(forward))),
        };
        match may_read {
            Ok(()) => {
                let value = lock(&self.machine).store.get(key);
                let term = self.raft.metrics().borrow_watched().current_term;
                self.acknowledge(command, Response::Value(value), term)
            }
            // A failed read has no effect, so it is always safe to reject.
            Err(error) => {
                let leader = error.forward_to_leader().and_then(|forward| forward.leader_id);
                ClientReply::Refused { hint: leader.map(host_id) }
            }
        }
    }

    fn acknowledge(&self, command: &Command, outcome: Response, term: u64) -> ClientReply {
        self.host.record_acknowledge(command.request_id, command.op.key(), term);
        ClientReply::Ok { outcome, acknowledged_by: self.host.id(), term }
    }

    /// Handles an encoded request to change the set of voters. Returns `None` if the payload cannot be decoded.
    ///
    /// A new node is first added as a learner. A node that is no longer a voter is removed from the cluster.
    pub(crate) async fn reconfigure(&self, payload: &[u8]) -> Option<Vec<u8>> {
        let voters: HostSet = decode(payload)?;
        let voters = voters.iter().map(node_id).collect();
        let response = match self.change_voters(voters).await {
            Ok(()) => ReconfigureResult::Done,
            Err(error) => match error.forward_to_leader() {
                Some(forward) => ReconfigureResult::Refused { hint: forward.leader_id.map(host_id) },
                None => ReconfigureResult::Unknown,
            },
        };
        Some(encode(&response))
    }

    async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), WriteError> {
        let membership = self.raft.metrics().borrow_watched().membership_config.membership().clone();
        let known: BTreeSet<NodeId> = membership.nodes().map(|(id, _)| *id).collect();
        for id in voters.difference(&known) {
            self.raft.add_learner(*id, EmptyNode {}, false).await?;
        }
        // Change the membership even if the voters are the same. Committing the new entry proves that this node is
        // still leader.
        self.raft.change_membership(voters, false).await?;
        Ok(())
    }
}
