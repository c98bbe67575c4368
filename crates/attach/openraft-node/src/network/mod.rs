//! Raft's RPCs over the host's transport.
//!
//! * `adapter`: the messages, whose encoding each system chooses.
//! * `peer_client`: the timeouts and retries of requests.
//! * `append_pipeline`: pipelined replication.
//! * `quorum_probe`: silences a leader that has lost its quorum.

mod adapter;
mod append_pipeline;
mod peer_client;
mod quorum_probe;

pub use adapter::{NetworkAdapter, Request, RequestOf, Response};
pub use append_pipeline::{AppendResults, pipeline};
pub(crate) use peer_client::MAX_APPEND_HEARTBEATS;
pub use peer_client::PeerClient;

use openraft::errors::RaftError;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{NodeIdOf, NodeOf};
use openraft::{Raft, RaftNetworkFactory, RaftTypeConfig};
use peer_client::REFUSAL;
use quorum_probe::PROBE_REQUEST;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::{HostId, HostSet, MessageKind};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The request for a node's ID. Like a probe, it names no recipient.
const NODE_ID_REQUEST: &[u8] = &[];

/// The network of one node.
#[derive(Clone)]
pub struct HostNetwork<A> {
    pub(crate) host: Host,
    pub(crate) adapter: A,
    /// The hosts to which appends and snapshots fail, as if they were unreachable.
    suspended_peers: Arc<Mutex<HostSet>>,
}

impl<A: NetworkAdapter> RaftNetworkFactory<A::Config> for HostNetwork<A> {
    type Network = PeerClient<A>;

    async fn new_client(&mut self, target: NodeIdOf<A::Config>, _node: &NodeOf<A::Config>) -> PeerClient<A> {
        PeerClient::new(self.clone(), target)
    }
}

impl<A: NetworkAdapter> HostNetwork<A> {
    /// Creates the network of the node on `host`.
    pub fn new(host: Host, adapter: A) -> HostNetwork<A> {
        HostNetwork {
            host,
            adapter,
            suspended_peers: Arc::default(),
        }
    }

    /// Asks the node on `target` for its ID. Returns `None` if there is no response within `timeout`.
    pub(crate) async fn request_node_id(&self, target: HostId, timeout: Duration) -> Option<NodeIdOf<A::Config>> {
        self.request_id(target, NODE_ID_REQUEST, timeout).await
    }

    /// Sends a `request` to which a node responds with its ID, unless it refuses.
    async fn request_id(&self, target: HostId, request: &[u8], timeout: Duration) -> Option<NodeIdOf<A::Config>> {
        let transport = self.host.transport();
        let call = transport.call(target, MessageKind::Other, request.to_vec(), timeout, None);
        self.adapter.decode_id(&call.await.ok()?)
    }

    /// Passes a peer's RPC to `raft`, and returns the encoded response. Returns `None` if the node has stopped.
    pub async fn handle_rpc<M>(&self, raft: &Raft<A::Config, M>, incoming: &RpcRequest) -> Option<Vec<u8>>
    where
        M: RaftStateMachine<A::Config, SnapshotData = A::SnapshotData>,
    {
        match &incoming.payload[..] {
            PROBE_REQUEST if !self.is_released(raft, incoming.from) => return Some(REFUSAL.to_vec()),
            PROBE_REQUEST | NODE_ID_REQUEST => return Some(self.adapter.encode_id(raft.node_id())),
            _ => {}
        }

        let Some((recipient, request)) = self.adapter.decode_request(incoming.kind, &incoming.payload).await else {
            return Some(REFUSAL.to_vec());
        };

        // A node with a new disk has the address of its predecessor, but must not vote or acknowledge entries in its place.
        if recipient != *raft.node_id() {
            return Some(REFUSAL.to_vec());
        }

        let response = dispatch(raft, request).await.ok()?;
        Some(self.adapter.encode_response(response))
    }
}

/// openraft's futures are kilobytes in size. They are boxed so that moving the enclosing future is cheap.
async fn dispatch<C: RaftTypeConfig, M: RaftStateMachine<C>>(
    raft: &Raft<C, M>,
    request: Request<C, M::SnapshotData>,
) -> Result<Response<C>, RaftError<C>> {
    match request {
        Request::Append(request) => Box::pin(raft.append_entries(request)).await.map(Response::Append),
        Request::Vote(request) => Box::pin(raft.vote(request)).await.map(Response::Vote),
        Request::PreVote(request) => Box::pin(raft.pre_vote(request)).await.map(Response::Vote),
        Request::Snapshot(vote, snapshot) => {
            let response = Box::pin(raft.install_full_snapshot(vote, snapshot)).await?;
            Ok(Response::Snapshot(response.vote))
        }
        Request::Transfer(request) => Ok(Response::Transfer(
            Box::pin(raft.handle_transfer_leader(request)).await?,
        )),
    }
}
