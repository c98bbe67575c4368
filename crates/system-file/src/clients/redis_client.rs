//! A client for Redis: a single server, Sentinel or Cluster.
//!
//! With Sentinel, the client follows the documented procedure. It queries a sentinel for the leader and keeps its
//! connection to that server. It queries again when the connection fails or the server reports that it is a replica.
//! In a cluster, it follows the redirections `MOVED` and `ASK`, and keeps no map of the slots.

use super::{
    ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreResponse, invalid_value,
    malformed_response, parse_written_value,
};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, ErrorKind, FromRedisValue, RedisConnectionInfo, RedisError, RedisResult, cmd};
use schism::kv::{Op, Response, Value};
use schism::trace::{HostId, KeyScope, Role};
use schism_core::network::ip_address::host_at_address;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::rc::Rc;

/// The name under which the sentinels monitor the leader.
const MASTER_NAME: &str = "schism";

/// The number of redirections after which an attempt is refused. Nodes that disagree about a slot redirect in a cycle.
const MAX_REDIRECTIONS: usize = 3;

/// A Lua script for compare-and-set. It returns whether the value matched, and the previous value.
const CAS_SCRIPT: &str = "\
local found = redis.call('GET', KEYS[1])
if found == (ARGV[1] ~= '' and ARGV[1]) then
  redis.call('SET', KEYS[1], ARGV[2])
  return {1, found}
end
return {0, found}";

/// The Redis connections of all clients.
pub(crate) struct RedisClient {
    hosts: Rc<dyn ClientHosts>,
    port: u16,
    sentinel_port: Option<u16>,
    nodes: usize,
    /// The idle connections, by client and node. With Sentinel, a client has at most one, to the leader that it last used.
    connections: RefCell<BTreeMap<(u32, HostId), MultiplexedConnection>>,
    /// Whether the servers are in cluster mode, once one has said so.
    is_cluster: Cell<Option<bool>>,
    /// The shard of each node of a cluster, as the number of the first primary of that shard.
    shards: RefCell<BTreeMap<HostId, u16>>,
    /// The monitor's connections, by node and port.
    status_connections: RefCell<BTreeMap<(HostId, u16), MultiplexedConnection>>,
}

impl RedisClient {
    /// Creates a client without any connections.
    pub(crate) fn new(hosts: Rc<dyn ClientHosts>, port: u16, sentinel_port: Option<u16>, nodes: usize) -> RedisClient {
        let (connections, is_cluster, shards, status_connections) = Default::default();
        RedisClient {
            hosts,
            port,
            sentinel_port,
            nodes,
            connections,
            is_cluster,
            shards,
            status_connections,
        }
    }

    async fn connect(&self, from: HostId, to: HostId, port: u16) -> RedisResult<MultiplexedConnection> {
        let stream = self.hosts.connect(from, to, port).await?;
        let connection_info = RedisConnectionInfo::default().set_skip_set_lib_name();
        // The caller enforces the deadline. By default, the library would give up on a response after 500 ms.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        let (connection, driver) = MultiplexedConnection::new_with_config(&connection_info, stream, config).await?;
        // The task ends with the connection, and its errors surface in requests.
        self.hosts.spawn(Box::pin(driver));
        Ok(connection)
    }

    /// Returns the leader to which the client is connected, or else the one that the sentinel on its preferred node names.
    /// Without Sentinel, returns the preferred node itself.
    async fn find_leader(&self, invocation: &StoreInvocation) -> RedisResult<HostId> {
        let Some(port) = self.sentinel_port else {
            return Ok(invocation.node);
        };
        if let Some((_, leader)) = self
            .connections
            .borrow()
            .keys()
            .find(|(client, _)| *client == invocation.client_index)
        {
            return Ok(*leader);
        }
        let mut sentinel = self.connect(invocation.client_host, invocation.node, port).await?;
        let found: Option<(String, u16)> = cmd("SENTINEL")
            .arg("GET-MASTER-ADDR-BY-NAME")
            .arg(MASTER_NAME)
            .query_async(&mut sentinel)
            .await?;
        let address = found.and_then(|(address, _)| address.parse::<Ipv4Addr>().ok());
        Ok(host_at_address(address.ok_or((
            ErrorKind::UnexpectedReturnType,
            "the sentinel did not report a leader",
        ))?))
    }

    async fn execute(&self, invocation: &StoreInvocation) -> Result<StoreResponse, StoreError> {
        let mut node = self
            .find_leader(invocation)
            .await
            .map_err(|error| invocation.fail(StoreError::Refused, error))?;
        let mut is_asked = false;
        for _ in 0..=MAX_REDIRECTIONS {
            let error = match self.send(invocation, node, is_asked).await? {
                Ok(reply) => {
                    invocation
                        .exchange
                        .set(Some(format!("{node} returned {reply:?} for `{}`", invocation.op)));
                    let outcome = parse_reply(invocation.op, reply)
                        .map_err(|value| invalid_value(node, invocation.op, &value))?;
                    return Ok(StoreResponse {
                        outcome,
                        responder: node,
                        term: 0,
                    });
                }
                Err(error) => error,
            };
            let address = error
                .redirect_node()
                .and_then(|(address, _)| address.rsplit_once(':')?.0.parse().ok());
            match address {
                Some(address) => (node, is_asked) = (host_at_address(address), error.code() == Some("ASK")),
                None if is_refusal(&error) => return Err(invocation.fail(StoreError::Refused, error)),
                // A crash can cut a response short.
                None if error.kind() == ErrorKind::Parse && !error.to_string().contains("end of input") => {
                    return Err(malformed_response(node, invocation.op, error));
                }
                None => return Err(invocation.fail(StoreError::Indeterminate, error)),
            }
            invocation.is_sent.set(false);
        }
        Err(invocation.fail(StoreError::Refused, "too many redirections"))
    }

    /// Sends the command of an operation to `node`, after `ASKING` if `is_asked`. Fails if it cannot be sent.
    async fn send(
        &self,
        invocation: &StoreInvocation,
        node: HostId,
        is_asked: bool,
    ) -> Result<RedisResult<redis::Value>, StoreError> {
        let (slot, unsent) = ((invocation.client_index, node), |error| {
            invocation.fail(StoreError::Refused, error)
        });
        let idle = self.connections.borrow_mut().remove(&slot);
        let mut connection = match idle {
            Some(connection) => connection,
            None => self
                .connect(invocation.client_host, node, self.port)
                .await
                .map_err(unsent)?,
        };
        if is_asked {
            cmd("ASKING").exec_async(&mut connection).await.map_err(unsent)?;
        }
        invocation.is_sent.set(true);
        let result = build_command(&invocation.op).query_async(&mut connection).await;
        if result
            .as_ref()
            .err()
            .is_none_or(|error| error.redirect_node().is_some())
        {
            self.connections.borrow_mut().insert(slot, connection);
        }
        Ok(result)
    }

    /// Sends a command from a node to one of its own ports. The connection is kept unless the command fails.
    async fn query_locally<T: FromRedisValue>(&self, node: HostId, port: u16, command: &Cmd) -> RedisResult<T> {
        let idle = self.status_connections.borrow_mut().remove(&(node, port));
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.connect(node, node, port).await?,
        };
        let response = command.query_async(&mut connection).await?;
        self.status_connections.borrow_mut().insert((node, port), connection);
        Ok(response)
    }

    async fn query_status(&self, node: HostId) -> RedisResult<NodeStatus> {
        // The role is followed by the address of a replica's primary, its port, and the state of the link.
        let parts: Vec<redis::Value> = self.query_locally(node, self.port, &cmd("ROLE")).await?;
        let part = |index: usize| {
            parts
                .get(index)
                .and_then(|part| String::from_redis_value_ref(part).ok())
        };
        let is_primary = part(0).as_deref() == Some("master");
        let status = NodeStatus {
            role: Some(if is_primary { Role::Leader } else { Role::Follower }),
            ..NodeStatus::READY
        };
        let Some(port) = self.sentinel_port else {
            let primary = part(1)
                .filter(|_| !is_primary)
                .and_then(|address| address.parse().ok())
                .map(host_at_address);
            return self
                .add_cluster_status(
                    node,
                    primary,
                    NodeStatus {
                        is_ready: is_primary || part(3).as_deref() == Some("connected"),
                        ..status
                    },
                )
                .await;
        };
        let master_info: BTreeMap<String, String> = self
            .query_locally(node, port, cmd("SENTINEL").arg("MASTER").arg(MASTER_NAME))
            .await?;
        let number = |field: &str| {
            master_info
                .get(field)
                .and_then(|value| value.parse::<u64>().ok())
                .unwrap_or(0)
        };
        let others = self.nodes as u64 - 1;
        let is_ready = number("num-slaves") == others && number("num-other-sentinels") == others;
        Ok(NodeStatus {
            term: number("config-epoch"),
            is_ready,
            ..status
        })
    }

    /// Completes the `status` of a node that may be part of a cluster. `primary` is the node that it replicates.
    async fn add_cluster_status(
        &self,
        node: HostId,
        primary: Option<HostId>,
        status: NodeStatus,
    ) -> RedisResult<NodeStatus> {
        if self.is_cluster.get().is_none() {
            let info = self
                .query_locally::<String>(node, self.port, cmd("INFO").arg("cluster"))
                .await;
            // A server that only speaks the protocol may lack the command.
            let info = info.or_else(|error| {
                if error.code().is_some() {
                    Ok(String::new())
                } else {
                    Err(error)
                }
            })?;
            self.is_cluster.set(Some(info.contains("cluster_enabled:1")));
        }
        if self.is_cluster.get() == Some(false) {
            return Ok(NodeStatus {
                is_ready: true,
                ..status
            });
        }
        let info: String = self.query_locally(node, self.port, cmd("CLUSTER").arg("INFO")).await?;
        let mut shards = self.shards.borrow_mut();
        let owner = primary.unwrap_or(node);
        let shard = shards.get(&owner).copied().unwrap_or(owner.0);
        shards.insert(node, shard);
        Ok(NodeStatus {
            scope: KeyScope::Shard(shard),
            is_ready: status.is_ready && info.contains("cluster_state:ok"),
            ..status
        })
    }
}

impl StoreClient for RedisClient {
    fn perform<'a>(&'a self, invocation: &'a StoreInvocation) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(async move { self.query_status(node).await.map_err(io::Error::other) })
    }
}

/// Returns the result of `op`, or the part of `reply` that is invalid.
fn parse_reply(op: Op, reply: redis::Value) -> Result<Response, Vec<u8>> {
    let parse_value = |value: &redis::Value| match value {
        redis::Value::Nil => Ok(None),
        redis::Value::BulkString(bytes) => parse_written_value(bytes).map(Some).ok_or_else(|| bytes.clone()),
        other => Value::from_redis_value_ref(other)
            .map(Some)
            .map_err(|_| format!("{other:?}").into_bytes()),
    };
    match (op, reply.as_sequence()) {
        (Op::Get { .. }, _) => Ok(Response::Value(parse_value(&reply)?)),
        (Op::Put { .. }, _) if reply == redis::Value::Okay => Ok(Response::Done),
        (Op::Delete { .. }, _) if matches!(reply, redis::Value::Int(0 | 1) | redis::Value::Okay) => Ok(Response::Done),
        (Op::Cas { .. }, Some([redis::Value::Int(0), found])) => Ok(Response::Mismatch {
            found: parse_value(found)?,
        }),
        (Op::Cas { .. }, Some([redis::Value::Int(1), _])) => Ok(Response::Swapped),
        _ => Err(format!("{reply:?}").into_bytes()),
    }
}

fn build_command(op: &Op) -> Cmd {
    let mut command = match op {
        Op::Get { .. } => cmd("GET"),
        Op::Put { .. } => cmd("SET"),
        Op::Delete { .. } => cmd("DEL"),
        Op::Cas { .. } => {
            let mut eval = cmd("EVAL");
            eval.arg(CAS_SCRIPT).arg(1);
            eval
        }
    };
    command.arg(op.key().to_string());
    match *op {
        Op::Put { value, .. } => drop(command.arg(value)),
        Op::Cas { expected, new, .. } => {
            command
                .arg(expected.map_or_else(String::new, |value| value.to_string()))
                .arg(new);
        }
        Op::Get { .. } | Op::Delete { .. } => {}
    }
    command
}

/// Returns `true` if the error guarantees that the command was not executed: the server is a replica, has too few
/// replicas, is still loading, or cannot serve the slot now. After any other error, the command may have taken effect.
fn is_refusal(error: &RedisError) -> bool {
    matches!(
        error.code(),
        Some("READONLY" | "NOREPLICAS" | "LOADING" | "MASTERDOWN" | "CLUSTERDOWN" | "TRYAGAIN" | "MOVED" | "ASK")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism::kv::Key;

    #[test]
    fn only_listed_errors_are_definite() {
        let is_definite = |reply: &str| {
            let value = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).expect("a valid reply");
            is_refusal(&value.extract_error().expect_err("an error reply"))
        };
        assert_eq!(
            [
                "READONLY replica",
                "NOREPLICAS too few",
                "LOADING wait",
                "MASTERDOWN no link"
            ]
            .map(is_definite),
            [true; 4]
        );
        assert_eq!(
            [
                "ERR script failed",
                "MISCONF cannot persist",
                "OOM no memory",
                "NEW error"
            ]
            .map(is_definite),
            [false; 4]
        );
        assert!(!is_refusal(&io::Error::from(io::ErrorKind::ConnectionReset).into()));
    }

    #[test]
    fn operations_map_to_redis_commands() {
        let args = |op: Op| -> Vec<String> {
            let simple = |arg: redis::Arg<&[u8]>| match arg {
                redis::Arg::Simple(bytes) => String::from_utf8_lossy(bytes).into_owned(),
                _ => "?".to_owned(),
            };
            build_command(&op).args_iter().map(simple).collect()
        };
        let key = Key(3);
        assert_eq!(args(Op::Get { key }), ["GET", "k3"]);
        assert_eq!(args(Op::Put { key, value: 8 }), ["SET", "k3", "8"]);
        assert_eq!(args(Op::Delete { key }), ["DEL", "k3"]);
        assert_eq!(
            args(Op::Cas {
                key,
                expected: None,
                new: 8
            })[2..],
            ["1", "k3", "", "8"]
        );
        assert_eq!(
            args(Op::Cas {
                key,
                expected: Some(7),
                new: 8
            })[2..],
            ["1", "k3", "7", "8"]
        );
    }
}
