//! A node, which serves clients and other nodes on one port.

use crate::network::Network;
use crate::rpc::{CallError, Connection, Request};
use bank::{FileLog, Ledger, TypeConfig};
use openraft::errors::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::raft::StreamAppendError;
use openraft::{Raft, Snapshot};
use serde::Serialize;
use serde_json::Value;
use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};

/// Runs a node until its storage or its listener fails.
pub async fn run(id: u64, address: &str, dir: &Path) -> Result<(), Box<dyn Error>> {
    let _lock = create_and_lock(dir).map_err(|error| format!("cannot use {}: {error}", dir.display()))?;
    let listener = TcpListener::bind(address).await?;
    let node = Node::start(id, dir).await?;
    println!("node {id} is listening on {}", listener.local_addr()?);

    let wait = node.raft.wait(None);
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (stream, _) = accepted?;
                tokio::spawn(node.clone().serve(stream));
            }
            metrics = wait.metrics(|metrics| metrics.running_state.is_err(), "a fatal error") => {
                return Ok(metrics?.running_state?);
            }
        }
    }
}

/// Durably creates `dir` if it is missing, and excludes other nodes from it until the result is dropped.
fn create_and_lock(dir: &Path) -> io::Result<File> {
    if !dir.exists() {
        fs::create_dir(dir)?;
    }
    File::open(dir.join(".."))?.sync_all()?;

    let lock = File::open(dir)?;
    lock.try_lock().map_err(io::Error::other)?;
    Ok(lock)
}

#[derive(Clone)]
struct Node {
    raft: Raft<TypeConfig, Ledger>,
    ledger: Ledger,
}

impl Node {
    async fn start(id: u64, dir: &Path) -> Result<Node, Box<dyn Error>> {
        let log = FileLog::open(dir)?;
        let ledger = Ledger::open(dir)?;
        let raft = Raft::new(id, Arc::new(bank::raft_config()), Network, log, ledger.clone()).await?;
        Ok(Node { raft, ledger })
    }

    /// Responds to requests until the connection is closed or fails.
    async fn serve(self, stream: TcpStream) -> io::Result<()> {
        let mut connection = Connection::new(stream)?;
        loop {
            let request = connection.receive().await?;
            let response = self.handle(request).await;
            connection.send(&response).await?;
        }
    }

    async fn handle(&self, request: Request) -> Result<Value, CallError> {
        match request {
            Request::Init(members) => encode(self.raft.initialize(members).await),
            Request::ConfirmLeadership => self.read(|_| ()).await,
            Request::Read => self.read(Ledger::accounts).await,
            Request::Write(command) => match self.raft.client_write(command).await {
                // `LogEntryDiscarded` also names a leader, but is not safe to retry: its entry may still be committed.
                Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => Err(redirect(forward)),
                result => encode(result.map(|response| response.data)),
            },

            Request::Append(request) => {
                let result = self.raft.append_entries(request).await;
                encode(result.map(|response| response.map_err(StreamAppendError::from)))
            }
            Request::PreVote(request) => encode(self.raft.pre_vote(request).await),
            Request::Vote(request) => encode(self.raft.vote(request).await),
            Request::Snapshot(vote, meta, snapshot) => {
                encode(self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await)
            }
            Request::TransferLeader(request) => encode(self.raft.handle_transfer_leader(request).await),
        }
    }

    /// Runs `query` as a linearizable read.
    async fn read<T: Serialize>(&self, query: fn(&Ledger) -> T) -> Result<Value, CallError> {
        match bank::confirm_leadership(&self.raft).await {
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => Err(redirect(forward)),
            result => encode(result.map(|()| query(&self.ledger))),
        }
    }
}

fn redirect(forward: ForwardToLeader<TypeConfig>) -> CallError {
    let leader = forward.leader_node.map(|node| node.addr);
    CallError::NotLeader { leader }
}

fn encode(result: Result<impl Serialize, impl Error>) -> Result<Value, CallError> {
    let response = result.map_err(CallError::other)?;
    serde_json::to_value(response).map_err(CallError::other)
}
