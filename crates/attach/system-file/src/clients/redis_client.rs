//! A client for Redis: a single server, Sentinel or Cluster.
//!
//! With Sentinel, each command goes to the leader that the sentinel on the chosen node names at that time, if that node
//! confirms its role. A client that kept its leader until the connection fails would never use a second one.
//! In a cluster, it follows the redirections `MOVED` and `ASK`, and keeps no map of the slots.
//!
//! A key-value store needs only `GET` and `SET`. `optional_writes` and `optional_queries` find out what else it has.

mod model_commands;
mod optional_queries;
mod optional_writes;

use super::{
    ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreOutcome, StoreRequest,
    StoreResponse, invalid_value, leader_or_follower, malformed_response, parse_written_value,
};
use crate::spec::RedisConfig;
pub(crate) use model_commands::has_commands;
use optional_queries::{OptionalQueries, Query};
use optional_writes::OptionalWrites;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Cmd, ErrorKind, FromRedisValue, RedisConnectionInfo, RedisError, RedisResult, cmd};
use schism_sim::network::ip_address::host_at_address;
use schism_trace::kv::{Key, Op, Response, Value};
use schism_trace::{HostId, KeyScope};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::rc::Rc;

/// The name under which the sentinels monitor the leader.
const MASTER_NAME: &str = "schism";

/// The number of redirections after which an attempt is refused. Nodes that disagree about a slot redirect in a cycle.
const MAX_REDIRECTIONS: usize = 3;

/// The key on which commands are tried. No workload has so many keys, so the history is not affected.
const TRIAL_KEY: Key = Key(999_999_999);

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
    config: RedisConfig,
    /// The name of the model, unless it is the key-value store.
    model: Option<&'static str>,
    nodes: usize,
    /// The idle connections of the clients and of the monitor.
    connections: RefCell<BTreeMap<Route, MultiplexedConnection>>,
    /// Whether the servers are in cluster mode, once one has said so.
    is_cluster: Cell<Option<bool>>,
    /// The shard of each node of a cluster, as the number of the first primary of that shard.
    shards: RefCell<BTreeMap<HostId, u16>>,
    optional_queries: OptionalQueries,
    optional_writes: Rc<OptionalWrites>,
}

/// The user and the ends of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    /// The index of the client, or `None` for the monitor.
    client: Option<u32>,
    from: HostId,
    to: HostId,
    port: u16,
}

impl Route {
    fn for_client(invocation: &StoreInvocation<'_>, to: HostId, port: u16) -> Route {
        Route {
            client: Some(invocation.client_index),
            from: invocation.client_host,
            to,
            port,
        }
    }

    /// The monitor queries a node from that node itself.
    fn for_monitor(node: HostId, port: u16) -> Route {
        Route {
            client: None,
            from: node,
            to: node,
            port,
        }
    }
}

/// The node to which a command is sent.
#[derive(Clone, Copy)]
struct Destination {
    node: HostId,
    /// Whether `ASKING` must precede the command, as after an `ASK` redirection.
    is_asked: bool,
}

impl Destination {
    fn from_redirection(error: &RedisError) -> Option<Destination> {
        let (address, _slot) = error.redirect_node()?;
        let (ip, _port) = address.rsplit_once(':')?;
        Some(Destination {
            node: host_at_address(ip.parse().ok()?),
            is_asked: error.code() == Some("ASK"),
        })
    }
}

/// The reply to `ROLE`.
struct ReplicationState {
    is_primary: bool,
    /// The node that a replica replicates.
    primary: Option<HostId>,
    is_connected_to_primary: bool,
}

impl ReplicationState {
    /// Returns `None` if `reply` names no role.
    fn parse(reply: &redis::Value) -> Option<ReplicationState> {
        let parts = reply.as_sequence()?;
        // The role is followed by the address of a replica's primary, its port, and the state of the link.
        let part = |index: usize| String::from_redis_value_ref(parts.get(index)?).ok();
        let is_primary = match part(0)?.as_str() {
            "master" | "leader" => true,
            "slave" | "replica" | "follower" | "candidate" => false,
            _ => return None,
        };
        let primary_address = if is_primary { None } else { part(1) };

        Some(ReplicationState {
            is_primary,
            primary: primary_address
                .and_then(|address| address.parse().ok())
                .map(host_at_address),
            is_connected_to_primary: part(3).as_deref() == Some("connected"),
        })
    }
}

impl RedisClient {
    /// Creates a client without any connections.
    pub(crate) fn new(
        hosts: Rc<dyn ClientHosts>,
        config: RedisConfig,
        model: Option<&'static str>,
        nodes: usize,
    ) -> RedisClient {
        RedisClient {
            optional_writes: Rc::new(OptionalWrites::new(&config)),
            hosts,
            config,
            model,
            nodes,
            connections: RefCell::default(),
            is_cluster: Cell::new(None),
            shards: RefCell::default(),
            optional_queries: OptionalQueries::default(),
        }
    }

    async fn connect(&self, route: Route) -> RedisResult<MultiplexedConnection> {
        let stream = self.hosts.connect(route.from, route.to, route.port).await?;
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

    /// Takes the idle connection of `route`, or opens one.
    async fn take_connection(&self, route: Route) -> RedisResult<MultiplexedConnection> {
        let idle = self.connections.borrow_mut().remove(&route);
        match idle {
            Some(connection) => Ok(connection),
            None => self.connect(route).await,
        }
    }

    /// Sends a command that has no effect. The connection is kept unless the command fails.
    async fn query<T: FromRedisValue>(&self, route: Route, command: &Cmd) -> RedisResult<T> {
        let mut connection = self.take_connection(route).await?;
        let response = command.query_async(&mut connection).await?;
        self.connections.borrow_mut().insert(route, connection);
        Ok(response)
    }

    /// Returns the leader that the sentinel on the chosen node names. Without Sentinel, returns that node itself.
    async fn find_leader(&self, invocation: &StoreInvocation<'_>) -> RedisResult<HostId> {
        let Some(port) = self.config.sentinel else {
            return Ok(invocation.node);
        };

        let sentinel = Route::for_client(invocation, invocation.node, port);
        let found: Option<(String, u16)> = self
            .query(
                sentinel,
                cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(MASTER_NAME),
            )
            .await?;

        let address = found.and_then(|(address, _)| address.parse::<Ipv4Addr>().ok());
        let address = address.ok_or((ErrorKind::UnexpectedReturnType, "the sentinel did not report a leader"))?;
        let leader = host_at_address(address);

        // The sentinel may be out of date, and a replica would serve a stale read. This is step 3 of the Sentinel client
        // specification.
        let route = Route::for_client(invocation, leader, self.config.port);
        let role: redis::Value = self.query(route, &cmd("ROLE")).await?;
        if !ReplicationState::parse(&role).is_some_and(|state| state.is_primary) {
            let problem = "the node that the sentinel names did not reply to ROLE that it is the primary";
            return Err((ErrorKind::UnexpectedReturnType, problem).into());
        }
        Ok(leader)
    }

    async fn execute(&self, invocation: &StoreInvocation<'_>) -> Result<StoreResponse, StoreError> {
        let node = self
            .find_leader(invocation)
            .await
            .map_err(|error| invocation.fail(StoreError::Refused, error))?;
        let mut destination = Destination { node, is_asked: false };

        for _ in 0..=MAX_REDIRECTIONS {
            let error = match self.send(invocation, destination).await? {
                Ok(reply) => return accept_reply(invocation, destination.node, reply),
                Err(error) => error,
            };

            let Some(next) = Destination::from_redirection(&error) else {
                return Err(classify_error(invocation, destination.node, error));
            };
            destination = next;
            // A redirected command has not been executed.
            invocation.is_sent.set(false);
        }
        Err(invocation.fail(StoreError::Refused, "too many redirections"))
    }

    /// Sends the command of an operation. The outer error means that it could not be sent.
    async fn send(
        &self,
        invocation: &StoreInvocation<'_>,
        Destination { node, is_asked }: Destination,
    ) -> Result<RedisResult<redis::Value>, StoreError> {
        let unsent = |error| invocation.fail(StoreError::Refused, error);
        let route = Route::for_client(invocation, node, self.config.port);
        let mut connection = self.take_connection(route).await.map_err(unsent)?;

        // After an `ASK` redirection, Redis Cluster accepts the command only if `ASKING` precedes it.
        if is_asked {
            cmd("ASKING").exec_async(&mut connection).await.map_err(unsent)?;
        }
        invocation.is_sent.set(true);
        let command = match (invocation.request, self.model) {
            (StoreRequest::Call(call), Some(model)) => model_commands::build_command(model, call),
            _ => build_command(&invocation.op()),
        };
        let result = command.query_async(&mut connection).await;

        let is_reusable = match &result {
            Ok(_) => true,
            Err(error) => error.redirect_node().is_some(),
        };
        if is_reusable {
            self.connections.borrow_mut().insert(route, connection);
        }
        Ok(result)
    }

    async fn query_status(&self, node: HostId) -> RedisResult<NodeStatus> {
        let replication = self.query_optional(node, Query::Role, ReplicationState::parse).await?;
        let status = NodeStatus {
            role: replication.as_ref().map(|state| leader_or_follower(state.is_primary)),
            ..NodeStatus::READY
        };

        if let Some(port) = self.config.sentinel {
            self.add_sentinel_status(node, port, status).await
        } else if let Some(replication) = replication
            && self.detect_cluster_mode(node).await?
        {
            self.add_cluster_status(node, replication, status).await
        } else {
            Ok(status)
        }
    }

    /// Completes the `status` of a node, which is ready once its sentinel knows all other servers and sentinels.
    async fn add_sentinel_status(&self, node: HostId, port: u16, status: NodeStatus) -> RedisResult<NodeStatus> {
        let master_info: BTreeMap<String, String> = self
            .query(
                Route::for_monitor(node, port),
                cmd("SENTINEL").arg("MASTER").arg(MASTER_NAME),
            )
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

    /// Returns whether the servers are in cluster mode. The first call asks `node`.
    async fn detect_cluster_mode(&self, node: HostId) -> RedisResult<bool> {
        if let Some(is_cluster) = self.is_cluster.get() {
            return Ok(is_cluster);
        }

        let info = self.query_optional(node, Query::Info, parse_text).await?;
        let is_cluster = info.is_some_and(|info| info.contains("cluster_enabled:1"));
        self.is_cluster.set(Some(is_cluster));
        Ok(is_cluster)
    }

    /// Completes the `status` of a node of a cluster. A replica belongs to the shard of its primary.
    async fn add_cluster_status(
        &self,
        node: HostId,
        replication: ReplicationState,
        status: NodeStatus,
    ) -> RedisResult<NodeStatus> {
        let parse = |reply: &redis::Value| parse_text(reply).filter(|info| info.contains("cluster_state:"));
        let Some(info) = self.query_optional(node, Query::ClusterInfo, parse).await? else {
            return Ok(status);
        };

        let mut shards = self.shards.borrow_mut();
        let owner = replication.primary.unwrap_or(node);
        let shard = shards.get(&owner).copied().unwrap_or(owner.0);
        shards.insert(node, shard);

        let has_data = replication.is_primary || replication.is_connected_to_primary;
        Ok(NodeStatus {
            scope: KeyScope::Shard(shard),
            is_ready: has_data && info.contains("cluster_state:ok"),
            ..status
        })
    }
}

impl StoreClient for RedisClient {
    fn perform<'a>(
        &'a self,
        invocation: &'a StoreInvocation<'_>,
    ) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(async move {
            if matches!(invocation.request, StoreRequest::KeyValue(op) if op.is_write()) {
                self.detect_optional_writes(invocation).await?;
            }
            self.execute(invocation).await
        })
    }

    fn supports(&self, op: Op) -> bool {
        self.optional_writes.supports(op)
    }

    fn describe_undeclared_lack(&self, op: Op) -> Option<String> {
        self.optional_writes.describe_undeclared_lack(op)
    }

    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(async move { self.query_status(node).await.map_err(io::Error::other) })
    }
}

fn parse_text(reply: &redis::Value) -> Option<String> {
    String::from_redis_value_ref(reply).ok()
}

/// Records the reply of `node` in the invocation, and parses it.
fn accept_reply(
    invocation: &StoreInvocation<'_>,
    node: HostId,
    reply: redis::Value,
) -> Result<StoreResponse, StoreError> {
    invocation
        .exchange
        .set(Some(format!("{node} returned {reply:?} for `{}`", invocation.request)));
    let outcome = match invocation.request {
        StoreRequest::KeyValue(op) => {
            let response = parse_reply(op, reply).map_err(|value| invalid_value(node, op, &value))?;
            StoreOutcome::KeyValue(response)
        }
        StoreRequest::Call(_) => StoreOutcome::Json(model_commands::to_json(&reply)),
    };
    Ok(StoreResponse {
        outcome,
        responder: node,
        term: 0,
    })
}

fn classify_error(invocation: &StoreInvocation<'_>, node: HostId, error: RedisError) -> StoreError {
    // A crash can cut a response short.
    let is_malformed = error.kind() == ErrorKind::Parse && !error.to_string().contains("end of input");

    if is_refusal(&error) {
        invocation.fail(StoreError::Refused, error)
    } else if is_malformed {
        malformed_response(node, invocation.request, error)
    } else {
        invocation.fail(StoreError::Indeterminate, error)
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
    let key = op.key().to_string();
    let mut command = Cmd::new();
    match *op {
        Op::Get { .. } => command.arg("GET").arg(key),
        Op::Put { value, .. } => command.arg("SET").arg(key).arg(value),
        Op::Delete { .. } => command.arg("DEL").arg(key),
        Op::Cas { expected, new, .. } => {
            let key_count = 1;
            let expected = expected.map_or_else(String::new, |value| value.to_string());
            command.arg("EVAL").arg(CAS_SCRIPT).arg(key_count);
            command.arg(key).arg(expected).arg(new)
        }
    };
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

    #[test]
    fn only_listed_errors_are_definite() {
        let is_definite = |reply: &str| {
            let value = redis::parse_redis_value(format!("-{reply}\r\n").as_bytes()).expect("a valid reply");
            is_refusal(&value.extract_error().expect_err("an error reply"))
        };

        assert!(is_definite("READONLY replica"));
        assert!(is_definite("NOREPLICAS too few"));
        assert!(is_definite("LOADING wait"));
        assert!(is_definite("MASTERDOWN no link"));

        assert!(!is_definite("ERR script failed"));
        assert!(!is_definite("MISCONF cannot persist"));
        assert!(!is_definite("OOM no memory"));
        assert!(!is_definite("NEW error"));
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

        let cas = |expected| Op::Cas { key, expected, new: 8 };
        assert_eq!(args(cas(None))[2..], ["1", "k3", "", "8"]);
        assert_eq!(args(cas(Some(7)))[2..], ["1", "k3", "7", "8"]);
    }
}
