//! Tests an openraft 0.10 application under faults. The application uses schism's simulated sockets and openraft's
//! in-memory store. Two wrappers around the store let schism check Raft's invariants.

#[path = "../../failing/mod.rs"]
mod failing;

use openraft::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft::errors::{ClientWriteError, NetworkError, RPCError, RaftError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::{Config, OptionalSend, Raft, RaftNetworkFactory, RaftNetworkV2, ReadPolicy};
use openraft_memstore::{ClientRequest, MemLogStore, MemStateMachine, TypeConfig, new_mem_store};
use schism::net::{TcpListener, TcpStream};
use schism::prelude::*;
use schism_openraft::{ObservedLog, ObservedStateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, from_value, to_value};
use std::collections::BTreeMap;
use std::error::Error;
use std::future::Future;
use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// The in-memory contents of a snapshot.
type SnapshotBytes = Cursor<Vec<u8>>;
type Node = Raft<TypeConfig, ObservedStateMachine<TypeConfig, Arc<MemStateMachine>, SnapshotBytes>>;

/// Performs one RPC on a new connection.
async fn send_request<T: DeserializeOwned>(node: &str, method: &str, request: &impl Serialize) -> io::Result<T> {
    let mut stream = BufReader::new(TcpStream::connect((node, 80)).await?);
    stream.write_all((serde_json::to_string(&(method, request))? + "\n").as_bytes()).await?;
    let mut response = String::new();
    stream.read_line(&mut response).await?;
    Ok(serde_json::from_str(&response)?)
}

struct Network;

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &()) -> Peer {
        Peer(format!("n{target}"))
    }
}

struct Peer(String);

impl Peer {
    async fn call<T: DeserializeOwned>(&self, method: &str, rpc: impl Serialize) -> Result<T, RPCError<TypeConfig>> {
        send_request(&self.0, method, &rpc).await.map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call("append", rpc).await
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call("vote", rpc).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: SnapshotOf<TypeConfig, SnapshotBytes>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        Ok(self.call("snapshot", (vote, snapshot.meta, snapshot.snapshot.into_inner())).await?)
    }
}

/// A node's response to a client.
#[derive(Serialize, Deserialize)]
enum Reply {
    Ok(Response),
    /// The request had no effect. Carries the leader, if known.
    NotLeader(Option<u64>),
    /// The write may or may not take effect.
    Unknown,
}

async fn handle_rpc(raft: &Node, store: &MemStateMachine, method: &str, request: Json) -> Result<Json, Box<dyn Error>> {
    Ok(match method {
        "append" => to_value(raft.append_entries(from_value(request)?).await?)?,
        "vote" => to_value(raft.vote(from_value(request)?).await?)?,
        "snapshot" => {
            type Parts = (VoteOf<TypeConfig>, SnapshotMetaOf<TypeConfig>, Vec<u8>);
            let (vote, meta, data): Parts = from_value(request)?;
            to_value(
                raft.install_full_snapshot(
                    vote,
                    SnapshotOf::<TypeConfig, SnapshotBytes> { meta, snapshot: Cursor::new(data) },
                )
                .await?,
            )?
        }
        _ => to_value(match from_value(request)? {
            Op::Put { key, value } => put(raft, key.0.to_string(), value).await,
            // The store supports only put and get, so the scenario generates nothing else.
            op => get(raft, store, op.key().0.to_string()).await,
        })?,
    })
}

async fn put(raft: &Node, client: String, serial: u64) -> Reply {
    match raft.client_write(ClientRequest { client, serial, status: serial.to_string() }).await {
        Ok(_) => Reply::Ok(Response::Done),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Reply::NotLeader(to.leader_id),
        Err(_) => Reply::Unknown,
    }
}

async fn get(raft: &Node, store: &MemStateMachine, client: String) -> Reply {
    match raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
        Ok(_) => {
            let state = store.get_state_machine().await;
            Reply::Ok(Response::Value(state.client_status.get(&client).map(|status| status.parse().unwrap())))
        }
        Err(error) => Reply::NotLeader(error.forward_to_leader().and_then(|to| to.leader_id)),
    }
}

/// The durable state of a node: its log and its state machine.
type Disk = (Arc<MemLogStore>, Arc<MemStateMachine>);

/// A cluster, represented by the durable state of each node.
#[derive(Default)]
struct RaftCluster {
    disks: Mutex<BTreeMap<u64, Disk>>,
    has_volatile_log: bool,
}

impl Service for RaftCluster {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let id = u64::from(host.id().0);
        let (mut log, store) = self.disks.lock().unwrap().entry(id).or_insert_with(new_mem_store).clone();
        if self.has_volatile_log {
            log = new_mem_store().0;
        }
        let config = Config {
            heartbeat_interval: 150,
            election_timeout_min: 500,
            election_timeout_max: 1000,
            ..Config::default()
        };
        let log = ObservedLog::new(log, host.clone(), &config);
        let machine = ObservedStateMachine::new(store.clone(), host.clone());
        let raft = Raft::new(id, Arc::new(config), Network, log, machine).await.unwrap();
        if id == 1 {
            let members: BTreeMap<u64, ()> = (1..=host.nodes().len() as u64).map(|id| (id, ())).collect();
            // This fails, as expected, if the cluster is already initialized.
            let _ = raft.initialize(members).await;
        }
        let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            let (raft, store) = (raft.clone(), store.clone());
            tokio::spawn(async move {
                let (mut stream, mut line) = (BufReader::new(stream), String::new());
                stream.read_line(&mut line).await?;
                let (method, request): (String, Json) = serde_json::from_str(&line)?;
                // On an error, the connection closes and the outcome is unknown to the caller.
                let response = handle_rpc(&raft, &store, &method, request)
                    .await
                    .map_err(|error| io::Error::other(error.to_string()))?;
                stream.write_all(format!("{response}\n").as_bytes()).await
            });
        }
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        match send_request(call.node, "client", call.op).await {
            Ok(Reply::Ok(response)) => CallResult::Ok(response),
            Ok(Reply::NotLeader(leader)) => CallResult::Refused { leader_hint: leader.map(|id| format!("n{id}")) },
            Ok(Reply::Unknown) => CallResult::Unknown,
            Err(error) => error.into(),
        }
    }
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5)]
fn every_invariant_holds() -> RaftCluster {
    RaftCluster::default()
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5)]
#[ignore = "expected to fail"]
fn volatile_log() -> RaftCluster {
    RaftCluster { has_volatile_log: true, ..RaftCluster::default() }
}

#[test]
fn volatile_log_violates_the_storage_contract() {
    let report = failing::failure("volatile_log");
    assert!(report.contains("storage_contract"), "{report}");
}
