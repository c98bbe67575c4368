//! The protocol of nodes and clients. Each request and each response is one line of JSON on a TCP connection.

use bank::{Accounts, Command, TypeConfig};
use openraft::BasicNode;
use openraft::alias::{SnapshotMetaOf, VoteOf};
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, io};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The limit for connecting, and for a response. The limit that openraft suggests for an append is the heartbeat
/// interval, with which a slower follower would never make progress.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A request to a node. The response is a `Result<T, CallError>`, where `T` depends on the request.
#[derive(Serialize, Deserialize)]
pub enum Request {
    // From clients.
    Init(BTreeMap<u64, BasicNode>),
    ConfirmLeadership,
    Read,
    Write(Command),

    // From other nodes.
    Append(AppendEntriesRequest<TypeConfig>),
    PreVote(VoteRequest<TypeConfig>),
    Vote(VoteRequest<TypeConfig>),
    Snapshot(VoteOf<TypeConfig>, SnapshotMetaOf<TypeConfig>, Accounts),
    TransferLeader(TransferLeaderRequest<TypeConfig>),
}

/// The failure of a request.
#[derive(Debug, Serialize, Deserialize)]
pub enum CallError {
    /// The request was not sent.
    Unreachable(String),
    /// The request had no effect. `leader` is the address to try next, if the node knows it.
    NotLeader { leader: Option<String> },
    /// The request may have taken effect, or may still do so.
    Other(String),
}

impl CallError {
    /// Wraps an error that does not prove that the request had no effect.
    pub fn other(error: impl fmt::Display) -> CallError {
        CallError::Other(error.to_string())
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CallError::Unreachable(message) | CallError::Other(message) => write!(f, "{message}"),
            CallError::NotLeader { .. } => write!(f, "the node is not the leader"),
        }
    }
}

impl std::error::Error for CallError {}

/// One end of a TCP connection.
pub struct Connection(BufReader<TcpStream>);

impl Connection {
    /// Wraps `stream` and disables Nagle's algorithm.
    pub fn new(stream: TcpStream) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection(BufReader::new(stream)))
    }

    /// Sends one message.
    pub async fn send(&mut self, message: &impl Serialize) -> io::Result<()> {
        let mut line = serde_json::to_string(message)?;
        line.push('\n');
        self.0.write_all(line.as_bytes()).await
    }

    /// Receives one message.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = String::new();
        match self.0.read_line(&mut line).await? {
            0 => Err(io::Error::other("the connection was closed")),
            _ => Ok(serde_json::from_str(&line)?),
        }
    }

    async fn open(address: &str) -> io::Result<Connection> {
        let stream = timeout(TIMEOUT, TcpStream::connect(address)).await??;
        Connection::new(stream)
    }

    async fn exchange<T: DeserializeOwned>(&mut self, request: &Request) -> io::Result<T> {
        let response = async {
            self.send(request).await?;
            self.receive().await
        };
        timeout(TIMEOUT, response).await?
    }
}

/// A remote node.
pub struct Peer {
    address: String,
    idle_connection: Option<Connection>,
}

impl Peer {
    /// Creates a peer that connects when it is called.
    pub fn new(address: &str) -> Peer {
        Peer {
            address: address.to_owned(),
            idle_connection: None,
        }
    }

    /// Sends `request` at most once, and returns the response.
    pub async fn call<T: DeserializeOwned>(&mut self, request: &Request) -> Result<T, CallError> {
        // A failed or cancelled call drops the connection, so that the next call cannot receive its response.
        let mut connection = match self.idle_connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.address)
                .await
                .map_err(|error| CallError::Unreachable(format!("cannot connect to {}: {error}", self.address)))?,
        };

        let response = connection.exchange(request).await.map_err(CallError::other)?;
        self.idle_connection = Some(connection);
        response
    }
}
