//! A node that uses openraft 0.7.6 and its in-memory store.

use super::{ELECTION_MS, HEARTBEAT_MS, Json, PEER_PORT, RaftLibrary, Reply, Response, send_request};
use openraft::async_trait::async_trait;
use openraft::error::{ClientReadError, ClientWriteError};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{Config, NodeId, Raft, RaftNetwork, RaftStorageDebug};
use openraft_memstore::{ClientRequest, ClientResponse, MemStore};
use serde_json::{from_value, to_value};
use std::sync::Arc;

struct Network;

#[async_trait]
impl RaftNetwork<ClientRequest> for Network {
    async fn send_append_entries(
        &self,
        to: NodeId,
        rpc: AppendEntriesRequest<ClientRequest>,
    ) -> anyhow::Result<AppendEntriesResponse> {
        Ok(send_request(&format!("n{to}"), PEER_PORT, &("append", rpc)).await?)
    }

    async fn send_install_snapshot(
        &self,
        to: NodeId,
        rpc: InstallSnapshotRequest,
    ) -> anyhow::Result<InstallSnapshotResponse> {
        Ok(send_request(&format!("n{to}"), PEER_PORT, &("snapshot", rpc)).await?)
    }

    async fn send_vote(&self, to: NodeId, rpc: VoteRequest) -> anyhow::Result<VoteResponse> {
        Ok(send_request(&format!("n{to}"), PEER_PORT, &("vote", rpc)).await?)
    }
}

pub struct Node {
    raft: Raft<ClientRequest, ClientResponse, Network, MemStore>,
    store: Arc<MemStore>,
}

impl RaftLibrary for Node {
    type Store = MemStore;

    async fn new_store(_: u64) -> MemStore {
        MemStore::new().await
    }

    async fn start(id: u64, nodes: u64, store: Arc<MemStore>) -> Node {
        let config = Config {
            election_timeout_min: ELECTION_MS.0,
            election_timeout_max: ELECTION_MS.1,
            heartbeat_interval: HEARTBEAT_MS,
            ..Config::default()
        };
        let raft = Raft::new(id, Arc::new(config.validate().unwrap()), Arc::new(Network), store.clone());
        // This fails, as expected, if the cluster is already initialized.
        let _ = raft.initialize((1..=nodes).collect()).await;
        Node { raft, store }
    }

    async fn handle_rpc(&self, method: &str, call: Json) -> anyhow::Result<Json> {
        Ok(match method {
            "append" => to_value(self.raft.append_entries(from_value(call)?).await?)?,
            "vote" => to_value(self.raft.vote(from_value(call)?).await?)?,
            _ => to_value(self.raft.install_snapshot(from_value(call)?).await?)?,
        })
    }

    async fn put(&self, client: String, serial: u64) -> Reply {
        let request = ClientRequest { client, serial, status: serial.to_string() };
        match self.raft.client_write(request).await {
            Ok(_) => Reply::Ok(Response::Done),
            Err(ClientWriteError::ForwardToLeader(to)) => Reply::NotLeader(to.leader_id),
            Err(_) => Reply::Unknown,
        }
    }

    async fn get(&self, client: String) -> Reply {
        match self.raft.client_read().await {
            Ok(()) => {
                // A new leader may not yet have applied the entries that its predecessor acknowledged.
                let mut metrics = self.raft.metrics();
                let last = metrics.borrow().last_log_index;
                while metrics.borrow().last_applied.map(|id| id.index) < last {
                    if metrics.changed().await.is_err() {
                        return Reply::NotLeader(None);
                    }
                }
                let state_machine = self.store.get_state_machine().await;
                Reply::Ok(Response::Value(
                    state_machine.client_status.get(&client).map(|status| status.parse().unwrap()),
                ))
            }
            Err(ClientReadError::ForwardToLeader(to)) => Reply::NotLeader(to.leader_id),
            Err(_) => Reply::NotLeader(None),
        }
    }
}
