//! An application on openraft 0.10 under chaos. The store is openraft's own; around it are the two wrappers that have Raft's invariants
//! checked. The network takes its sockets from schism.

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
use schism_openraft::{ObservedLog, ObservedMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, from_value, to_value};
use std::collections::BTreeMap;
use std::error::Error;
use std::future::Future;
use std::io::{self, Cursor};
use std::sync::{Arc, Mutex};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

/// Snapshots are bytes in memory.
type Data = Cursor<Vec<u8>>;
type Node = Raft<TypeConfig, ObservedMachine<TypeConfig, Arc<MemStateMachine>, Data>>;

/// One call on a connection of its own.
async fn ask<T: DeserializeOwned>(node: &str, method: &str, request: &impl Serialize) -> io::Result<T> {
    let mut stream = BufReader::new(TcpStream::connect((node, 80)).await?);
    stream.write_all((serde_json::to_string(&(method, request))? + "\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_line(&mut answer).await?;
    Ok(serde_json::from_str(&answer)?)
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
        ask(&self.0, method, &rpc).await.map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = Data;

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
        snapshot: SnapshotOf<TypeConfig, Data>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        Ok(self.call("snapshot", (vote, snapshot.meta, snapshot.snapshot.into_inner())).await?)
    }
}

/// A node's answer to a client.
#[derive(Serialize, Deserialize)]
enum Reply {
    Told(Response),
    /// Nothing was done. The node that leads, if this one knows.
    NotHere(Option<u64>),
    /// A write may be carried out or not.
    Unknown,
}

async fn answer(raft: &Node, store: &MemStateMachine, method: &str, request: Json) -> Result<Json, Box<dyn Error>> {
    Ok(match method {
        "append" => to_value(raft.append_entries(from_value(request)?).await?)?,
        "vote" => to_value(raft.vote(from_value(request)?).await?)?,
        "snapshot" => {
            type Parts = (VoteOf<TypeConfig>, SnapshotMetaOf<TypeConfig>, Vec<u8>);
            let (vote, meta, data): Parts = from_value(request)?;
            to_value(
                raft.install_full_snapshot(vote, SnapshotOf::<TypeConfig, Data> { meta, snapshot: Cursor::new(data) })
                    .await?,
            )?
        }
        _ => to_value(match from_value(request)? {
            Op::Put { key, value } => put(raft, key.0.to_string(), value).await,
            // The scenario asks for nothing else, for the store has nothing else.
            op => get(raft, store, op.key().0.to_string()).await,
        })?,
    })
}

async fn put(raft: &Node, client: String, serial: u64) -> Reply {
    match raft.client_write(ClientRequest { client, serial, status: serial.to_string() }).await {
        Ok(_) => Reply::Told(Response::Done),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => Reply::NotHere(to.leader_id),
        Err(_) => Reply::Unknown,
    }
}

async fn get(raft: &Node, store: &MemStateMachine, client: String) -> Reply {
    match raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
        Ok(_) => {
            let state = store.get_state_machine().await;
            Reply::Told(Response::Value(state.client_status.get(&client).map(|status| status.parse().unwrap())))
        }
        Err(error) => Reply::NotHere(error.forward_to_leader().and_then(|to| to.leader_id)),
    }
}

/// What a node keeps: its log, and its state.
type Disk = (Arc<MemLogStore>, Arc<MemStateMachine>);

/// A cluster: what its nodes have on their disks.
#[derive(Default)]
struct Nodes {
    disks: Mutex<BTreeMap<u64, Disk>>,
    forgets_log: bool,
}

impl Service for Nodes {
    type Object = KeyValue;

    fn object(&self) -> KeyValue {
        KeyValue
    }

    async fn node(self: Arc<Self>, host: Host) {
        let id = u64::from(host.id().0);
        let (mut log, store) = self.disks.lock().unwrap().entry(id).or_insert_with(new_mem_store).clone();
        if self.forgets_log {
            log = new_mem_store().0;
        }
        let config = Config {
            heartbeat_interval: 150,
            election_timeout_min: 500,
            election_timeout_max: 1000,
            ..Config::default()
        };
        let log = ObservedLog::new(log, host.clone(), &config);
        let machine = ObservedMachine::new(store.clone(), host.clone());
        let raft = Raft::new(id, Arc::new(config), Network, log, machine).await.unwrap();
        if id == 1 {
            let members: BTreeMap<u64, ()> = (1..=host.nodes().len() as u64).map(|id| (id, ())).collect();
            // It refuses if the cluster exists, as it should.
            let _ = raft.initialize(members).await;
        }
        let listener = TcpListener::bind("0.0.0.0:80").await.unwrap();
        while let Ok((stream, _)) = listener.accept().await {
            let (raft, store) = (raft.clone(), store.clone());
            tokio::spawn(async move {
                let (mut stream, mut line) = (BufReader::new(stream), String::new());
                stream.read_line(&mut line).await?;
                let (method, request): (String, Json) = serde_json::from_str(&line)?;
                // Without an answer the connection ends, and the caller cannot know what became of its request.
                let answer = answer(&raft, &store, &method, request)
                    .await
                    .map_err(|error| io::Error::other(error.to_string()))?;
                stream.write_all(format!("{answer}\n").as_bytes()).await
            });
        }
    }

    async fn call(&self, _: &Host, call: Call<'_, Op>) -> Answer<Response> {
        match ask(call.node, "client", call.op).await {
            Ok(Reply::Told(response)) => Answer::Ok(response),
            Ok(Reply::NotHere(leader)) => Answer::Refused { instead: leader.map(|id| format!("n{id}")) },
            Ok(Reply::Unknown) => Answer::Unknown,
            Err(error) => error.into(),
        }
    }
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5)]
fn every_invariant_holds() -> Nodes {
    Nodes::default()
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5)]
#[ignore = "fails on purpose"]
fn the_log_is_lost_with_the_process() -> Nodes {
    Nodes { forgets_log: true, ..Nodes::default() }
}

#[test]
fn a_log_that_is_lost_with_the_process_is_found() {
    let report = failing::failure("the_log_is_lost_with_the_process");
    assert!(report.contains("storage_contract"), "{report}");
}
