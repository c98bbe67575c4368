//! A Raft node: its start, and the requests of its clients, peers and administrator.
//!
//! # Why a stale leader acknowledges nothing
//!
//! A leader that is cut off does not know that the others have elected a new one, so being the leader is never enough to
//! answer a client. Every answer needs a majority, and every majority includes a node that has voted in the later election
//! and rejects the old term (Raft paper, section 5.4.1).
//!
//! * A write is acknowledged only after it has been applied, and openraft applies an entry only once a majority has it on disk.
//! * A read uses ReadIndex (Raft dissertation, section 6.4): the leader notes its committed index, has a majority confirm that
//!   it still leads, waits until it has applied that index, and then reads its own copy.

use super::node_id::NodeId;
use super::state_machine::{AppliedState, StateMachine};
use super::transport::HostTransport;
use super::type_config::TypeConfig;
use super::witness;
use crate::encoding::{decode, encode};
use crate::host::{Host, NodeNumber};
use crate::kv::{ApplyResult, Command, Op, Reply, Response};
use crate::shared::Shared;
use bytes::Bytes;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::rt::WatchReceiver;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{BasicNode, Raft, ReadPolicy};
use schism_raft_network::leadership::{responsive_leader, transfer_leadership};
use schism_raft_network::membership::{MembershipChange, MembershipResult, change_members};
use schism_raft_network::network::Network;
use schism_raft_network::{founding, transport};
use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::num::NonZeroUsize;
use std::sync::Arc;

/// The configuration of a node.
pub struct Config {
    /// openraft's configuration, which [`schism_raft_network::config::complete`] has completed.
    pub raft: Arc<openraft::Config>,
    /// The network addresses of the first voters, which must be the same on all of them. Only their first start reads this.
    pub founders: BTreeMap<NodeNumber, String>,
    /// The nodes that vote but serve no clients.
    pub witnesses: BTreeSet<NodeNumber>,
    /// The largest part of a snapshot that one message carries.
    pub snapshot_chunk_bytes: NonZeroUsize,
}

/// A running node. `M` is its [`StateMachine`], or a wrapper that watches it.
pub struct Node<H: Host, M: RaftStateMachine<TypeConfig<H>> = StateMachine<H>> {
    host: H,
    raft: Raft<TypeConfig<H>, M>,
    network: Network<HostTransport<H>>,
    state: Shared<AppliedState>,
    is_witness: bool,
}

impl<H: Host, M: RaftStateMachine<TypeConfig<H>, SnapshotData = Bytes>> Node<H, M> {
    /// Starts the member `id` on its `log` and its `machine`, whose applied state is `state`. A founder of a new cluster first
    /// writes the configuration.
    ///
    /// # Errors
    /// Returns an error if the storage fails, or belongs to another node.
    pub async fn start(
        host: H,
        config: &Config,
        id: NodeId,
        mut log: impl RaftLogStorage<TypeConfig<H>>,
        machine: M,
        state: Shared<AppliedState>,
    ) -> Result<Self, Box<dyn Error>> {
        if id.number != host.number() {
            return Err(format!("the storage belongs to {}, and not to {}", id.number, host.number()).into());
        }

        let founder = |(number, address): (&NodeNumber, &String)| (NodeId::founder(*number), BasicNode::new(address));
        let founders = config.founders.iter().map(founder).collect();
        let campaigns = founding::write_first_entry(&mut log, &id, founders).await?;

        let network = Network::new(HostTransport::new(host.clone(), config.snapshot_chunk_bytes));
        let raft = Raft::new(id, config.raft.clone(), network.clone(), log, machine).await?;
        if campaigns {
            raft.trigger().elect(false).await?;
        }
        host.spawn(network.clone().probe_quorum(raft.clone()));

        let is_witness = config.witnesses.contains(&id.number);
        if is_witness {
            host.spawn(witness::hand_over_leadership(
                host.clone(),
                raft.clone(),
                config.witnesses.clone(),
            ));
        }

        Ok(Node {
            host,
            raft,
            network,
            state,
            is_witness,
        })
    }

    /// Executes a client's command. Without a majority, this may wait for as long as the partition lasts.
    pub async fn execute(&self, command: Command) -> Reply {
        if !self.serves_clients() {
            return Reply::Refused { leader: self.leader() };
        }

        // openraft's futures are kilobytes in size. They are boxed so that moving the enclosing future is cheap.
        match command.op {
            Op::Get => Box::pin(self.read(&command.key)).await,
            Op::Put(..) | Op::Delete(_) => Box::pin(self.write(command)).await,
        }
    }

    /// Appends `command` to the log, and waits until it is committed and applied.
    async fn write(&self, command: Command) -> Reply {
        let written = match self.raft.client_write(Arc::new(command)).await {
            Ok(written) => written,
            // Only this error means that the command was not appended. `RaftError::forward_to_leader` also matches an
            // entry that was discarded here, which another node may still hold and a later leader may commit.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => return refusal(forward.leader_id),
            Err(_) => return Reply::Unknown,
        };

        match written.data {
            Some(ApplyResult::Fresh(response) | ApplyResult::Repeated(response)) => Reply::Done {
                response,
                node: self.host.number(),
                term: written.log_id.leader_id.term,
            },
            Some(ApplyResult::SessionExpired { newest_session }) => Reply::SessionExpired { newest_session },
            Some(ApplyResult::Stale) | None => Reply::Unknown,
        }
    }

    /// Reads `key` once a majority has confirmed that this node leads.
    async fn read(&self, key: &[u8]) -> Reply {
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => self.read_applied(key),
            // A read has no side effects, so it is always safe to refuse.
            Err(error) => refusal(error.forward_to_leader().and_then(|forward| forward.leader_id)),
        }
    }

    /// Reads `key` from this node's own copy, without asking any other. The value may be arbitrarily stale.
    pub(crate) fn read_applied(&self, key: &[u8]) -> Reply {
        let value = self.state.read().store.values().get(key).cloned();
        Reply::Done {
            response: Response::Value(value),
            node: self.host.number(),
            term: self.raft.metrics().borrow_watched().current_term,
        }
    }

    /// Returns the ID of a new session, or `None` if this node cannot commit an entry. The ID is the index of that entry, so it
    /// is higher than any that an earlier call has returned, on whichever node.
    pub async fn open_session(&self) -> Option<u64> {
        let without_effect = Command {
            request_id: None,
            key: Bytes::new(),
            op: Op::Get,
        };
        let written = self.raft.client_write(Arc::new(without_effect)).await.ok()?;
        Some(written.log_id.index)
    }

    /// Returns whether this node takes itself for the leader, and is no witness.
    pub fn serves_clients(&self) -> bool {
        !self.is_witness && self.raft.as_leader().is_ok()
    }

    /// Returns the leader that this node follows, unless that has been silent for an election timeout.
    pub fn leader(&self) -> Option<NodeNumber> {
        responsive_leader(&self.raft).map(|leader| leader.number)
    }

    /// Handles a request from the node `from`, and returns the response. Returns `None` if the request is malformed, or if this
    /// node has stopped.
    pub async fn handle(&self, from: NodeNumber, request: &[u8]) -> Option<Vec<u8>> {
        let response = self.network.handle(&self.raft, from, decode(request)?).await?;
        if matches!(response, transport::Response::Snapshot(_)) {
            self.network.transport().discard_complete_snapshot();
        }
        Some(encode(&response))
    }

    /// Makes one attempt at a change of members. `address_of` returns the network address of each.
    pub async fn change_members(
        &self,
        change: MembershipChange<NodeNumber>,
        address_of: impl Fn(NodeNumber) -> String,
    ) -> MembershipResult<NodeNumber> {
        let node_of = |id: &NodeId| BasicNode::new(address_of(id.number));
        Box::pin(change_members(&self.network, &self.raft, change, &node_of)).await
    }

    /// Asks `successor` to take over, if this node leads and that one votes.
    pub async fn transfer_leadership(&self, successor: NodeNumber) {
        transfer_leadership(self.network.transport(), &self.raft, successor).await;
    }

    /// Returns openraft's handle, for its metrics and its shutdown.
    pub fn raft(&self) -> &Raft<TypeConfig<H>, M> {
        &self.raft
    }

    /// Waits until openraft has stopped, which it does when the storage fails, and returns the reason.
    pub async fn wait_for_failure(&self) -> Fatal<TypeConfig<H>> {
        let mut metrics = self.raft.metrics();
        while metrics.changed().await.is_ok() {}
        let running_state = metrics.borrow_watched().running_state.clone();
        running_state.err().unwrap_or(Fatal::Stopped)
    }
}

fn refusal(leader: Option<NodeId>) -> Reply {
    Reply::Refused {
        leader: leader.map(|leader| leader.number),
    }
}
