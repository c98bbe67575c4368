//! Checks the linearizable reads of async-raft and openraft.

mod async_raft_0_6_node;
#[path = "../../../failing/mod.rs"]
mod failing;
mod openraft_0_7_node;

use schism::net::{TcpListener, TcpStream};
use schism::prelude::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// The ports for clients and for peers.
const CLIENT_PORT: u16 = 80;
const PEER_PORT: u16 = 81;

/// The election timeout range and the heartbeat interval. A round trip between the sites takes 40 ms.
const ELECTION_MS: (u64, u64) = (500, 1000);
const HEARTBEAT_MS: u64 = 150;

/// A node's response to a client.
#[derive(Serialize, Deserialize)]
enum Reply {
    Ok(Response),
    /// The request had no effect. Carries the leader, if known.
    NotLeader(Option<u64>),
    /// The write may or may not take effect.
    Unknown,
}

/// A release of a Raft library, together with its authors' store.
trait RaftLibrary: Send + Sync + Sized + 'static {
    /// The durable state of a node.
    type Store: Send + Sync;

    fn new_store(id: u64) -> impl Future<Output = Self::Store>;
    fn start(id: u64, nodes: u64, disk: Arc<Self::Store>) -> impl Future<Output = Self>;
    /// Handles an RPC from a peer.
    fn handle_rpc(&self, method: &str, call: Json) -> impl Future<Output = anyhow::Result<Json>> + Send;
    fn put(&self, key: String, value: u64) -> impl Future<Output = Reply> + Send;
    fn get(&self, key: String) -> impl Future<Output = Reply> + Send;
}

/// Performs one RPC on a new connection.
async fn send_request<T: DeserializeOwned>(node: &str, port: u16, request: &impl Serialize) -> io::Result<T> {
    let mut stream = BufReader::new(TcpStream::connect((node, port)).await?);
    stream.write_all((serde_json::to_string(request)? + "\n").as_bytes()).await?;
    let mut response = String::new();
    stream.read_line(&mut response).await?;
    Ok(serde_json::from_str(&response)?)
}

/// Serves RPCs on a port, one per connection.
async fn serve<Q, F>(port: u16, handler: impl Fn(Q) -> F + Clone + Send + Sync + 'static)
where
    Q: DeserializeOwned + Send + 'static,
    F: Future<Output = anyhow::Result<String>> + Send,
{
    let listener = TcpListener::bind(("0.0.0.0", port)).await.unwrap();
    while let Ok((stream, _)) = listener.accept().await {
        let handler = handler.clone();
        tokio::spawn(async move {
            let (mut stream, mut request) = (BufReader::new(stream), String::new());
            stream.read_line(&mut request).await?;
            let response = handler(serde_json::from_str(&request)?).await? + "\n";
            anyhow::Ok(stream.write_all(response.as_bytes()).await?)
        });
    }
}

/// A cluster, represented by the durable state of each node.
struct RaftCluster<E: RaftLibrary>(Mutex<BTreeMap<u64, Arc<E::Store>>>);

impl<E: RaftLibrary> Default for RaftCluster<E> {
    fn default() -> Self {
        RaftCluster(Mutex::default())
    }
}

impl<E: RaftLibrary> Service for RaftCluster<E> {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let id = u64::from(host.id().0);
        let new = Arc::new(E::new_store(id).await);
        let disk = self.0.lock().unwrap().entry(id).or_insert(new).clone();
        let raft = Arc::new(E::start(id, host.nodes().len() as u64, disk).await);
        let engine = raft.clone();
        tokio::spawn(serve(PEER_PORT, move |(method, call): (String, Json)| {
            let engine = engine.clone();
            async move { Ok(engine.handle_rpc(&method, call).await?.to_string()) }
        }));
        serve(CLIENT_PORT, move |op: Op| {
            let raft = raft.clone();
            async move {
                let reply = match op {
                    Op::Put { key, value } => raft.put(key.0.to_string(), value).await,
                    // The store supports only put and get, so the scenario generates nothing else.
                    op => raft.get(op.key().0.to_string()).await,
                };
                Ok(serde_json::to_string(&reply)?)
            }
        })
        .await;
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        match send_request(call.node, CLIENT_PORT, call.op).await {
            Ok(Reply::Ok(response)) => CallResult::Ok(response),
            Ok(Reply::NotLeader(leader)) => CallResult::Refused { leader_hint: leader.map(|id| format!("n{id}")) },
            Ok(Reply::Unknown) => CallResult::Unknown,
            Err(error) => error.into(),
        }
    }
}

#[schism::test(scenario = "sims/deposed.toml")]
#[ignore = "expected to fail: a new leader skips entries that it has not applied"]
fn async_raft_0_6() -> RaftCluster<async_raft_0_6_node::Node> {
    RaftCluster::default()
}

#[schism::test(scenario = "sims/deposed.toml")]
fn openraft_0_7() -> RaftCluster<openraft_0_7_node::Node> {
    RaftCluster::default()
}

#[test]
fn async_raft_misses_an_acknowledged_write() {
    let report = failing::failure("async_raft_0_6");
    assert!(report.contains("linearizability"), "{report}");
}
