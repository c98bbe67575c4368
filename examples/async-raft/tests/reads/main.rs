//! Linearizable reads, as async-raft and openraft promise them.

mod after;
mod before;
#[path = "../../../failing/mod.rs"]
mod failing;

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

/// Where nodes listen for clients, and for each other.
const CLIENTS: u16 = 80;
const PEERS: u16 = 81;

/// How long a leader may be silent, in ms, and how often it speaks: an exchange between the sites takes 40 ms.
const ELECTION_MS: (u64, u64) = (500, 1000);
const HEARTBEAT_MS: u64 = 150;

/// A node's answer to a client.
#[derive(Serialize, Deserialize)]
enum Reply {
    Told(Response),
    /// Nothing was done. The node that leads, if this one knows.
    NotHere(Option<u64>),
    /// A write may be carried out or not.
    Unknown,
}

/// A release of the engine, with the store of its authors.
trait Engine: Send + Sync + Sized + 'static {
    /// What is on a node's disk.
    type Store: Send + Sync;

    fn format(id: u64) -> impl Future<Output = Self::Store>;
    fn start(id: u64, nodes: u64, disk: Arc<Self::Store>) -> impl Future<Output = Self>;
    /// Carries out a peer's call.
    fn hear(&self, method: &str, call: Json) -> impl Future<Output = anyhow::Result<Json>> + Send;
    fn put(&self, key: String, value: u64) -> impl Future<Output = Reply> + Send;
    fn get(&self, key: String) -> impl Future<Output = Reply> + Send;
}

/// One call on a connection of its own.
async fn ask<T: DeserializeOwned>(node: &str, port: u16, request: &impl Serialize) -> io::Result<T> {
    let mut stream = BufReader::new(TcpStream::connect((node, port)).await?);
    stream.write_all((serde_json::to_string(request)? + "\n").as_bytes()).await?;
    let mut answer = String::new();
    stream.read_line(&mut answer).await?;
    Ok(serde_json::from_str(&answer)?)
}

/// Answers the calls that come to a port, one a connection.
async fn serve<Q, F>(port: u16, answer: impl Fn(Q) -> F + Clone + Send + Sync + 'static)
where
    Q: DeserializeOwned + Send + 'static,
    F: Future<Output = anyhow::Result<String>> + Send,
{
    let listener = TcpListener::bind(("0.0.0.0", port)).await.unwrap();
    while let Ok((stream, _)) = listener.accept().await {
        let answer = answer.clone();
        tokio::spawn(async move {
            let (mut stream, mut request) = (BufReader::new(stream), String::new());
            stream.read_line(&mut request).await?;
            let answer = answer(serde_json::from_str(&request)?).await? + "\n";
            anyhow::Ok(stream.write_all(answer.as_bytes()).await?)
        });
    }
}

/// A cluster: what its nodes have on their disks.
struct Nodes<E: Engine>(Mutex<BTreeMap<u64, Arc<E::Store>>>);

impl<E: Engine> Default for Nodes<E> {
    fn default() -> Self {
        Nodes(Mutex::default())
    }
}

impl<E: Engine> Service for Nodes<E> {
    type Object = KeyValue;

    fn object(&self) -> KeyValue {
        KeyValue
    }

    async fn node(self: Arc<Self>, host: Host) {
        let id = u64::from(host.id().0);
        let new = Arc::new(E::format(id).await);
        let disk = self.0.lock().unwrap().entry(id).or_insert(new).clone();
        let raft = Arc::new(E::start(id, host.nodes().len() as u64, disk).await);
        let engine = raft.clone();
        tokio::spawn(serve(PEERS, move |(method, call): (String, Json)| {
            let engine = engine.clone();
            async move { Ok(engine.hear(&method, call).await?.to_string()) }
        }));
        serve(CLIENTS, move |op: Op| {
            let raft = raft.clone();
            async move {
                let reply = match op {
                    Op::Put { key, value } => raft.put(key.0.to_string(), value).await,
                    // The scenario asks for nothing else, for the store has nothing else.
                    op => raft.get(op.key().0.to_string()).await,
                };
                Ok(serde_json::to_string(&reply)?)
            }
        })
        .await;
    }

    async fn call(&self, _: &Host, call: Call<'_, Op>) -> Answer<Response> {
        match ask(call.node, CLIENTS, call.op).await {
            Ok(Reply::Told(response)) => Answer::Ok(response),
            Ok(Reply::NotHere(leader)) => Answer::Refused { instead: leader.map(|id| format!("n{id}")) },
            Ok(Reply::Unknown) => Answer::Unknown,
            Err(error) => error.into(),
        }
    }
}

#[schism::test(scenario = "sims/deposed.toml")]
#[ignore = "fails: a new leader skips what it has not applied yet"]
fn async_raft_0_6() -> Nodes<before::Node> {
    Nodes::default()
}

#[schism::test(scenario = "sims/deposed.toml")]
fn openraft_0_7() -> Nodes<after::Node> {
    Nodes::default()
}

#[test]
fn an_acknowledged_write_is_not_seen() {
    let report = failing::failure("async_raft_0_6");
    assert!(report.contains("linearizability"), "{report}");
}
