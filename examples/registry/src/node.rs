//! A running node and the client protocol, in which each request and each response is one line of JSON.

use crate::state_machine::RegistryStateMachine;
use crate::type_config::{RegisterCommand, RegistryTypeConfig};
use openraft::error::{CheckIsLeaderError, RaftError};
use openraft::{BasicNode, Config, Raft, SnapshotPolicy};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};

/// A client's request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RegistryRequest {
    /// Registers a service.
    Register(RegisterCommand),
    /// Looks up the address of a service.
    LookUp(String),
}

/// A node's response to a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RegistryResponse {
    /// The service was registered.
    Registered,
    /// The address of the service, or `None` if it was never registered.
    Address(Option<String>),
    /// The node is not the leader, and the request had no effect. Carries the leader, if known.
    NotLeader(Option<u64>),
    /// The request may or may not have taken effect.
    Unknown,
}

/// Returns the Raft configuration, which suits link latencies of up to 20 ms.
///
/// # Panics
/// Panics if openraft rejects the configuration, which does not happen with these values.
pub fn raft_config() -> Arc<Config> {
    let config = Config {
        cluster_name: "registry".into(),
        heartbeat_interval: 200,
        election_timeout_min: 600,
        election_timeout_max: 1200,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(300),
        max_in_snapshot_log_to_keep: 50,
        ..Config::default()
    };
    Arc::new(config.validate().expect("the configuration should be valid"))
}

/// Returns the members of a cluster of `nodes` nodes.
pub fn initial_members(nodes: u64) -> std::collections::BTreeMap<u64, BasicNode> {
    (1..=nodes).map(|id| (id, BasicNode::new(format!("n{id}")))).collect()
}

/// Serves the requests on one connection until it closes.
///
/// # Errors
/// Returns an error if the connection fails or a request is malformed.
pub async fn serve<C: RegistryTypeConfig>(
    connection: impl AsyncRead + AsyncWrite,
    raft: Raft<C>,
    machine: RegistryStateMachine,
) -> io::Result<()> {
    let (read, mut write) = tokio::io::split(connection);
    let mut lines = BufReader::new(read).lines();
    while let Some(line) = lines.next_line().await? {
        let response = handle_request(serde_json::from_str(&line)?, &raft, &machine).await;
        write.write_all(format!("{}\n", serde_json::to_string(&response)?).as_bytes()).await?;
    }
    Ok(())
}

/// Sends one request on a connection and waits for the response.
///
/// # Errors
/// Returns an error if the connection fails before a valid response arrives.
pub async fn send_request(
    connection: impl AsyncRead + AsyncWrite,
    request: &RegistryRequest,
) -> io::Result<RegistryResponse> {
    let (read, mut write) = tokio::io::split(connection);
    write.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes()).await?;
    let line = BufReader::new(read).lines().next_line().await?;
    Ok(serde_json::from_str(&line.ok_or(io::ErrorKind::UnexpectedEof)?)?)
}

async fn handle_request<C: RegistryTypeConfig>(
    request: RegistryRequest,
    raft: &Raft<C>,
    machine: &RegistryStateMachine,
) -> RegistryResponse {
    match request {
        RegistryRequest::Register(register) => {
            let leader = raft.metrics().borrow().current_leader;
            if leader != Some(raft.metrics().borrow().id) {
                return RegistryResponse::NotLeader(leader);
            }
            // After this point, even a `ForwardToLeader` error is not a definite failure: this node may drop the entry
            // from its log while another node still commits it.
            raft.client_write(register).await.map_or(RegistryResponse::Unknown, |_| RegistryResponse::Registered)
        }
        RegistryRequest::LookUp(name) => match raft.ensure_linearizable().await {
            Ok(_) => RegistryResponse::Address(machine.address(&name)),
            Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(forward))) => {
                RegistryResponse::NotLeader(forward.leader_id)
            }
            Err(_) => RegistryResponse::NotLeader(None),
        },
    }
}
