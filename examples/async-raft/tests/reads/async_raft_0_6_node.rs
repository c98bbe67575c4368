//! A node that uses async-raft 0.6.1 and memstore 0.2.0.

use super::{ELECTION_MS, HEARTBEAT_MS, Json, PEER_PORT, RaftLibrary, Reply, Response, send_request};
use async_raft::async_trait::async_trait;
use async_raft::error::{ClientReadError, ClientWriteError};
use async_raft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, ClientWriteRequest, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use async_raft::{Config, NodeId, Raft, RaftNetwork};
use memstore::{ClientRequest, ClientResponse, MemStore};
use serde_json::{from_value, to_value};
use std::sync::Arc;

struct Network;

#[async_trait]
impl RaftNetwork<ClientRequest> for Network {
    async fn append_entries(
        &self,
        to: NodeId,
        rpc: AppendEntriesRequest<ClientRequest>,
    ) -> anyhow::Result<AppendEntriesResponse> {
        Ok(send_request(&format!("n{to}"), PEER_PORT, &("append", rpc)).await?)
    }

    async fn install_snapshot(
        &self,
        to: NodeId,
        rpc: InstallSnapshotRequest,
    ) -> anyhow::Result<InstallSnapshotResponse> {
        Ok(send_request(&format!("n{to}"), PEER_PORT, &("snapshot", rpc)).await?)
    }

    async fn vote(&self, to: NodeId, rpc: VoteRequest) -> anyhow::Result<VoteResponse> {
        Ok(send_request(&format!("n{to}"), PEER_PORT, &("vote", rpc)).await?)
    }
}

pub struct Node {
    raft: Raft<ClientRequest, ClientResponse, Network, MemStore>,
    store: Arc<MemStore>,
}

impl RaftLibrary for Node {
    type Store = MemStore;

    async fn new_store(id: u64) -> MemStore {
        MemStore::new(id)
    }

    async fn start(id: u64, nodes: u64, store: Arc<MemStore>) -> Node {
        let config = Config::build("board".into())
            .election_timeout_min(ELECTION_MS.0)
            .election_timeout_max(ELECTION_MS.1)
            .heartbeat_interval(HEARTBEAT_MS)
            .validate()
            .unwrap();
        let raft = Raft::new(id, Arc::new(config), Arc::new(Network), store.clone());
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
        match self.raft.client_write(ClientWriteRequest::new(request)).await {
            Ok(_) => Reply::Ok(Response::Done),
            Err(ClientWriteError::ForwardToLeader(_, leader)) => Reply::NotLeader(leader),
            Err(_) => Reply::Unknown,
        }
    }

    async fn get(&self, client: String) -> Reply {
        match self.raft.client_read().await {
            Ok(()) => {
                // A new leader may not yet have applied the entries that its predecessor acknowledged.
                let mut metrics = self.raft.metrics();
                let last = metrics.borrow().last_log_index;
                while metrics.borrow().last_applied < last {
                    if metrics.changed().await.is_err() {
                        return Reply::NotLeader(None);
                    }
                }
                let state_machine = self.store.get_state_machine().await;
                Reply::Ok(Response::Value(
                    state_machine.client_status.get(&client).map(|status| status.parse().unwrap()),
                ))
            }
            Err(ClientReadError::ForwardToLeader(leader)) => Reply::NotLeader(leader),
            Err(_) => Reply::NotLeader(None),
        }
    }
}
