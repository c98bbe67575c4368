//! The store as a `Service` with its own network and server, on schism's sockets. An [`Observer`] lets schism check
//! Raft's invariants.

use crate::store::{Bug, PersistentState, Put, Snapshot, Store, TypeConfig, Values};
use crate::{BUG_VAR, assert_passes, assert_reports, injected_bug, test_command};
use openraft::errors::{ClientWriteError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendError, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::VoteOf;
use openraft::{Config, OptionalSend, Raft, RaftNetworkFactory, RaftNetworkV2, ReadPolicy, SnapshotPolicy};
use schism::host::HostId;
use schism::net::{TcpListener, TcpStream};
use schism::prelude::*;
use schism_openraft::{ObservedStateMachine, Observer};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, from_value, to_value};
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

type Node = Raft<TypeConfig, ObservedStateMachine<TypeConfig, Store, Values>>;

/// Performs one RPC on a new connection.
async fn send_request<T: DeserializeOwned>(node: &str, method: &str, request: &impl Serialize) -> io::Result<T> {
    let mut stream = BufReader::new(TcpStream::connect((node, 80)).await?);

    let line = serde_json::to_string(&(method, request))? + "\n";
    stream.write_all(line.as_bytes()).await?;

    let mut response = String::new();
    stream.read_line(&mut response).await?;
    Ok(serde_json::from_str(&response)?)
}

struct Network;

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: String, _: &()) -> Peer {
        Peer { name: target }
    }
}

struct Peer {
    name: String,
}

impl Peer {
    async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        rpc: impl Serialize,
        option: RPCOption,
    ) -> Result<T, RPCError<TypeConfig>> {
        let request = send_request(&self.name, method, &rpc);

        // openraft leaves the timeout to the network.
        let result = match tokio::time::timeout(option.soft_ttl(), request).await {
            Ok(result) => result,
            Err(elapsed) => Err(elapsed.into()),
        };
        result.map_err(|error| Unreachable::new(&error).into())
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Values;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let result: StreamAppendResult<TypeConfig> = self.call("append", rpc, option).await?;
        Ok(result.map_err(Into::into))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call("vote", rpc, option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let rpc = (vote, snapshot.meta, snapshot.snapshot);
        Ok(self.call("snapshot", rpc, option).await?)
    }
}

/// A node's response to a client.
#[derive(Serialize, Deserialize)]
enum Reply {
    Ok(Response),
    /// The request had no effect. Carries the leader, if known.
    NotLeader(Option<String>),
    /// The write may or may not take effect.
    Unknown,
}

/// Serves one RPC. On an error, the connection closes and the outcome is unknown to the caller.
async fn serve(stream: TcpStream, raft: Node, store: Store) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    let (method, request): (String, Json) = serde_json::from_str(&line)?;

    let response = handle_rpc(&raft, &store, &method, request)
        .await
        .map_err(|error| io::Error::other(error.to_string()))?;
    stream.write_all(format!("{response}\n").as_bytes()).await
}

async fn handle_rpc(raft: &Node, store: &Store, method: &str, request: Json) -> Result<Json, Box<dyn Error>> {
    match method {
        "append" => {
            let result = raft.append_entries(from_value(request)?).await?;
            Ok(to_value(result.map_err(StreamAppendError::from))?)
        }
        "vote" => {
            let response = raft.vote(from_value(request)?).await?;
            Ok(to_value(response)?)
        }
        "snapshot" => {
            let (vote, meta, snapshot) = from_value(request)?;
            let response = raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?;
            Ok(to_value(response)?)
        }
        _ => {
            let reply = handle_client(raft, store, from_value(request)?).await;
            Ok(to_value(reply)?)
        }
    }
}

async fn handle_client(raft: &Node, store: &Store, op: Op) -> Reply {
    match op {
        Op::Put { key, value } => put(raft, Put([(key.0, value)].into())).await,
        // The store supports only put and get, so the scenario generates nothing else.
        op => get(raft, store, op.key().0).await,
    }
}

async fn put(raft: &Node, command: Put) -> Reply {
    match raft.client_write(command).await {
        Ok(_) => Reply::Ok(Response::Done),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Reply::NotLeader(to.leader_id),
        Err(_) => Reply::Unknown,
    }
}

async fn get(raft: &Node, store: &Store, key: u32) -> Reply {
    match raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
        Ok(_) => Reply::Ok(Response::Value(store.values().await.get(&key).copied())),
        Err(error) => Reply::NotLeader(error.forward_to_leader().and_then(|to| to.leader_id.clone())),
    }
}

/// A cluster, represented by the durable state of each node.
#[derive(Default)]
struct RaftCluster {
    disks: Mutex<BTreeMap<HostId, Arc<Mutex<PersistentState>>>>,
    /// Whether the operator has founded the cluster. An empty disk does not show that, because it may be a replacement.
    is_founded: AtomicBool,
    bug: Option<Bug>,
}

impl RaftCluster {
    /// Initializes the cluster with all nodes as voters.
    async fn found(&self, raft: &Node, host: &Host) {
        let members: BTreeMap<String, ()> = host.nodes().into_iter().map(|id| (id, ())).collect();
        // This fails if an earlier process crashed after it had initialized the cluster.
        let _ = raft.initialize(members).await;

        let is_initialized = raft.is_initialized().await == Ok(true);
        self.is_founded.store(is_initialized, Ordering::Relaxed);
    }
}

fn raft_config() -> Arc<Config> {
    Arc::new(Config {
        heartbeat_interval: 250,
        election_timeout_min: 500,
        election_timeout_max: 1000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(50),
        max_in_snapshot_log_to_keep: 10,
        ..Config::default()
    })
}

impl Service for RaftCluster {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let id = host.name().to_owned();
        let disk = self.disks.lock().unwrap().entry(host.id()).or_default().clone();
        let store = Store::open(disk, self.bug);

        let observer = Observer::new(host.clone(), |id: &String| HostId(id[1..].parse().unwrap()));
        let log = observer.wrap_log(store.clone());
        let machine = observer.wrap_state_machine(store.clone());
        let raft = Raft::new(id, raft_config(), Network, log, machine).await.unwrap();
        host.spawn(observer.watch(&raft));

        if host.name() == "n1" && !self.is_founded.load(Ordering::Relaxed) {
            self.found(&raft, &host).await;
        }

        let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            TypeConfig::spawn(serve(stream, raft.clone(), store.clone()));
        }
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        match send_request(call.node, "client", call.op).await {
            Ok(Reply::Ok(response)) => CallResult::Ok(response),
            Ok(Reply::NotLeader(leader)) => CallResult::Refused { leader_hint: leader },
            Ok(Reply::Unknown) => CallResult::Unknown,
            Err(error) => error.into(),
        }
    }
}

impl SystemUnderTest for RaftCluster {}

#[test]
fn every_invariant_holds_and_the_summary_names_the_states_as_unchecked() {
    let mut command = test_command("own_network::with_injected_bug", Bug::EntriesNotFlushed);
    let phrases = ["No evidence for snapshot_agreement", "call `with_snapshot_hash`"];
    assert_passes(command.env_remove(BUG_VAR), &phrases);
}

/// The store flushes in the background, so one slow disk must not keep it from serving most requests.
#[schism::test(scenario = "tests/applications/slow-leader-disk.toml", seeds = 2)]
fn leader_with_a_slow_disk_keeps_serving() -> RaftCluster {
    RaftCluster::default()
}

#[schism::test(scenario = "tests/applications/chaos.toml", seeds = 2)]
#[ignore = "the other tests run it"]
fn with_injected_bug() -> RaftCluster {
    RaftCluster {
        bug: injected_bug(),
        ..RaftCluster::default()
    }
}

#[test]
fn early_flush_callback_violates_log_durability() {
    let mut command = test_command("own_network::with_injected_bug", Bug::EntriesNotFlushed);
    assert_reports(&mut command, &["log_durability"]);
}
