//! An in-process network that passes each RPC directly to the target's `Raft`.

use crate::type_config::RegistryTypeConfig;
use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::{RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{BasicNode, Raft};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};

/// A network factory that holds the `Raft` handle of every node in the process.
pub struct InProcessNetwork<C: RegistryTypeConfig> {
    nodes: Arc<Mutex<BTreeMap<u64, Raft<C>>>>,
}

impl<C: RegistryTypeConfig> Default for InProcessNetwork<C> {
    fn default() -> Self {
        InProcessNetwork { nodes: Arc::default() }
    }
}

impl<C: RegistryTypeConfig> Clone for InProcessNetwork<C> {
    fn clone(&self) -> Self {
        InProcessNetwork { nodes: self.nodes.clone() }
    }
}

impl<C: RegistryTypeConfig> InProcessNetwork<C> {
    /// Adds a node, or replaces it after a restart.
    pub fn register(&self, id: u64, raft: Raft<C>) {
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner).insert(id, raft);
    }
}

/// A connection to one node through the [`InProcessNetwork`].
pub struct InProcessConnection<C: RegistryTypeConfig> {
    router: InProcessNetwork<C>,
    target: u64,
}

impl<C: RegistryTypeConfig> InProcessConnection<C> {
    fn raft(&self) -> Option<Raft<C>> {
        self.router.nodes.lock().unwrap_or_else(PoisonError::into_inner).get(&self.target).cloned()
    }
}

fn unknown_node<E: std::error::Error>() -> RPCError<u64, BasicNode, E> {
    RPCError::Unreachable(Unreachable::new(&io::Error::from(io::ErrorKind::NotFound)))
}

impl<C: RegistryTypeConfig> RaftNetworkFactory<C> for InProcessNetwork<C> {
    type Network = InProcessConnection<C>;

    async fn new_client(&mut self, target: u64, _node: &BasicNode) -> InProcessConnection<C> {
        InProcessConnection { router: self.clone(), target }
    }
}

impl<C: RegistryTypeConfig> RaftNetwork<C> for InProcessConnection<C> {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        let response = self.raft().ok_or_else(unknown_node)?.append_entries(rpc).await;
        response.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target, error)))
    }

    async fn install_snapshot(
        &mut self,
        rpc: InstallSnapshotRequest<C>,
        _option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RPCError<u64, BasicNode, RaftError<u64, InstallSnapshotError>>> {
        let response = self.raft().ok_or_else(unknown_node)?.install_snapshot(rpc).await;
        response.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target, error)))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<u64>,
        _option: RPCOption,
    ) -> Result<VoteResponse<u64>, RPCError<u64, BasicNode, RaftError<u64>>> {
        let response = self.raft().ok_or_else(unknown_node)?.vote(rpc).await;
        response.map_err(|error| RPCError::RemoteError(RemoteError::new(self.target, error)))
    }
}
