//! A client for the etcd v3 API, through gRPC.

use super::grpc_connection::{self, Connection, call};
use super::lock_workload::{LockRequest, LockResponse, LockSession};
use super::{
    ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreOutcome, StoreResponse,
    invalid_value, leader_or_follower, parse_written_value,
};
use futures_util::FutureExt;
use schism_trace::HostId;
use schism_trace::kv::{Op, Response, Value};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

const TXN: &str = "etcdserverpb.KV/Txn";
const LOCK_KEY: &str = "lock";

/// Declares Protocol Buffers messages, so that the build needs no `protoc`.
macro_rules! messages {
    ($($name:ident { $($field:ident: $type:ty = ($($encoding:tt)*)),* })*) => {$(
        #[derive(Clone, PartialEq, prost::Message)]
        struct $name { $(#[prost($($encoding)*)] $field: $type),* }
    )*};
}

// The fields of etcd's `api/etcdserverpb/rpc.proto` that this client uses. The cases of a `oneof` are optional fields.
messages! {
    ResponseHeader { member_id: u64 = (uint64, tag = "2"), raft_term: u64 = (uint64, tag = "4") }
    KeyValue { value: Vec<u8> = (bytes = "vec", tag = "5") }
    RangeRequest { key: String = (string), serializable: bool = (bool, tag = "7") }
    RangeResponse { header: ResponseHeader = (message, required), kvs: Vec<KeyValue> = (message, repeated) }
    PutRequest { key: String = (string), value: String = (string), lease: i64 = (int64) }
    DeleteRangeRequest { key: String = (string) }
    WriteResponse { header: ResponseHeader = (message, required) }
    Compare {
        target: i32 = (int32, tag = "2"),
        key: String = (string),
        create_revision: Option<i64> = (int64, optional, tag = "5"),
        value: Option<String> = (string, optional, tag = "7"),
        lease: Option<i64> = (int64, optional)
    }
    RequestOp {
        range: Option<RangeRequest> = (message, optional),
        put: Option<PutRequest> = (message, optional),
        delete_range: Option<DeleteRangeRequest> = (message, optional)
    }
    ResponseOp { range: RangeResponse = (message, required) }
    TxnRequest {
        compare: Compare = (message, required),
        success: RequestOp = (message, required),
        failure: Option<RequestOp> = (message, optional)
    }
    TxnResponse {
        header: ResponseHeader = (message, required),
        succeeded: bool = (bool),
        response: ResponseOp = (message, required)
    }
    LeaseGrantRequest { ttl_s: i64 = (int64) }
    LeaseRequest { id: i64 = (int64) }
    LeaseResponse { id: i64 = (int64, tag = "2"), ttl_s: i64 = (int64) }
    StatusResponse {
        header: ResponseHeader = (message, required),
        leader: u64 = (uint64, tag = "4"),
        raft_term: u64 = (uint64, tag = "6")
    }
}

/// The values of `Compare::target`. The default comparison is equality.
const TARGET_CREATE: i32 = 1;
const TARGET_VALUE: i32 = 3;
const TARGET_LEASE: i32 = 4;

impl Compare {
    /// Returns the condition that `key` is absent, in which case it has no revision of creation.
    fn is_absent(key: &str) -> Compare {
        Compare {
            target: TARGET_CREATE,
            key: key.to_owned(),
            create_revision: Some(0),
            ..Compare::default()
        }
    }

    fn has_value(key: &str, value: Value) -> Compare {
        Compare {
            target: TARGET_VALUE,
            key: key.to_owned(),
            value: Some(value.to_string()),
            ..Compare::default()
        }
    }

    fn has_lease(key: &str, lease: i64) -> Compare {
        Compare {
            target: TARGET_LEASE,
            key: key.to_owned(),
            lease: Some(lease),
            ..Compare::default()
        }
    }
}

impl PutRequest {
    fn new(key: String, value: Value) -> PutRequest {
        PutRequest {
            key,
            value: value.to_string(),
            lease: 0,
        }
    }
}

impl TxnRequest {
    /// Writes `new` if the key has the `expected` value, and otherwise reads the key.
    fn compare_and_set(key: String, expected: Option<Value>, new: Value) -> TxnRequest {
        let compare = match expected {
            Some(value) => Compare::has_value(&key, value),
            None => Compare::is_absent(&key),
        };
        let write = RequestOp {
            put: Some(PutRequest::new(key.clone(), new)),
            ..RequestOp::default()
        };
        let read = RequestOp {
            range: Some(RangeRequest {
                key,
                serializable: false,
            }),
            ..RequestOp::default()
        };

        TxnRequest {
            compare,
            success: write,
            failure: Some(read),
        }
    }

    fn acquire_lock(lease: i64) -> TxnRequest {
        let put = PutRequest {
            key: LOCK_KEY.to_owned(),
            value: String::new(),
            lease,
        };
        TxnRequest {
            compare: Compare::is_absent(LOCK_KEY),
            success: RequestOp {
                put: Some(put),
                ..RequestOp::default()
            },
            failure: None,
        }
    }

    fn release_lock(lease: i64) -> TxnRequest {
        let delete = DeleteRangeRequest {
            key: LOCK_KEY.to_owned(),
        };
        TxnRequest {
            // A release can arrive after the lease has expired and another contender has acquired the lock.
            compare: Compare::has_lease(LOCK_KEY, lease),
            success: RequestOp {
                delete_range: Some(delete),
                ..RequestOp::default()
            },
            failure: None,
        }
    }
}

/// The etcd connections of all clients.
pub(crate) struct EtcdClient {
    hosts: Rc<dyn ClientHosts>,
    port: u16,
    local_reads: bool,
    /// Connections without an outstanding request, by client and node. The monitor has no client index.
    idle_connections: RefCell<BTreeMap<(Option<u32>, HostId), Connection>>,
}

impl EtcdClient {
    /// Creates a client without any connections.
    pub(crate) fn new(hosts: Rc<dyn ClientHosts>, port: u16, local_reads: bool) -> EtcdClient {
        EtcdClient {
            hosts,
            port,
            local_reads,
            idle_connections: RefCell::default(),
        }
    }

    async fn connect(&self, from: HostId, to: HostId) -> io::Result<Connection> {
        let stream = self.hosts.connect(from, to, self.port).await?;
        let (connection, driver) = grpc_connection::start(stream).await?;
        self.hosts.spawn(driver);
        Ok(connection)
    }

    /// Takes the idle connection of a client to a node, or opens a new one.
    async fn take_connection(&self, client: Option<u32>, from: HostId, to: HostId) -> io::Result<Connection> {
        let idle = self.idle_connections.borrow_mut().remove(&(client, to));
        match idle.and_then(|connection| connection.ready().now_or_never()) {
            Some(Ok(connection)) => Ok(connection),
            _ => self.connect(from, to).await,
        }
    }

    async fn execute(&self, invocation: &StoreInvocation<'_>) -> Result<StoreResponse, StoreError> {
        let client = Some(invocation.client_index);
        let node = invocation.node;
        let connection = self.take_connection(client, invocation.client_host, node).await;
        let connection = connection.map_err(|error| invocation.fail(StoreError::Refused, error))?;

        invocation.is_sent.set(true);
        // No error is definite. For example, etcd 3.5.16 stores some puts that fail with "database space exceeded".
        let response = self.send(&connection, invocation.op()).await;
        let (header, range) = response.map_err(|error| invocation.fail(StoreError::Indeterminate, error))?;
        self.idle_connections.borrow_mut().insert((client, node), connection);

        // `range` is what the operation has read. A compare-and-set reads only if its comparison fails.
        let outcome = match (invocation.op(), range) {
            (Op::Cas { .. }, Some(kvs)) => Response::Mismatch {
                found: parse_range(invocation, &kvs)?,
            },
            (Op::Cas { .. }, None) => Response::Swapped,
            (_, Some(kvs)) => Response::Value(parse_range(invocation, &kvs)?),
            (_, None) => Response::Done,
        };
        Ok(StoreResponse {
            outcome: StoreOutcome::KeyValue(outcome),
            responder: node,
            term: header.raft_term,
        })
    }

    /// Sends an operation. Returns the header of the response and, for a get or a failed compare-and-set, the entries
    /// that it has read.
    async fn send(&self, connection: &Connection, op: Op) -> io::Result<(ResponseHeader, Option<Vec<KeyValue>>)> {
        let key = op.key().to_string();
        match op {
            Op::Get { .. } => {
                let request = RangeRequest {
                    key,
                    serializable: self.local_reads,
                };
                let RangeResponse { header, kvs } = call(connection, "etcdserverpb.KV/Range", request).await?;
                Ok((header, Some(kvs)))
            }
            Op::Put { value, .. } => {
                let request = PutRequest::new(key, value);
                let WriteResponse { header } = call(connection, "etcdserverpb.KV/Put", request).await?;
                Ok((header, None))
            }
            Op::Delete { .. } => {
                let request = DeleteRangeRequest { key };
                let WriteResponse { header } = call(connection, "etcdserverpb.KV/DeleteRange", request).await?;
                Ok((header, None))
            }
            Op::Cas { expected, new, .. } => {
                let request = TxnRequest::compare_and_set(key, expected, new);
                let txn: TxnResponse = call(connection, TXN, request).await?;
                let found = if txn.succeeded {
                    None
                } else {
                    Some(txn.response.range.kvs)
                };
                Ok((txn.header, found))
            }
        }
    }

    async fn query_status(&self, node: HostId) -> io::Result<NodeStatus> {
        let connection = self.take_connection(None, node, node).await?;
        let status: StatusResponse = call(&connection, "etcdserverpb.Maintenance/Status", ()).await?;
        self.idle_connections.borrow_mut().insert((None, node), connection);

        Ok(NodeStatus {
            role: Some(leader_or_follower(status.header.member_id == status.leader)),
            term: status.raft_term,
            is_ready: status.leader != 0,
            ..NodeStatus::READY
        })
    }
}

impl StoreClient for EtcdClient {
    fn perform<'a>(
        &'a self,
        invocation: &'a StoreInvocation<'_>,
    ) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(self.query_status(node))
    }

    fn open_session(
        &self,
        from: HostId,
        to: HostId,
        ttl: Duration,
    ) -> LocalBoxFuture<'_, io::Result<(Box<dyn LockSession>, Instant)>> {
        Box::pin(async move {
            let connection = self.connect(from, to).await?;
            let (session, expires_at) = EtcdSession::open(connection, ttl).await?;
            Ok((Box::new(session) as Box<dyn LockSession>, expires_at))
        })
    }
}

/// Returns the value that a read of one key has found.
fn parse_range(invocation: &StoreInvocation<'_>, kvs: &[KeyValue]) -> Result<Option<Value>, StoreError> {
    let Some(KeyValue { value }) = kvs.first() else {
        return Ok(None);
    };
    parse_written_value(value)
        .map(Some)
        .ok_or_else(|| invalid_value(invocation.node, invocation.op(), value))
}

/// A lock session, implemented as an etcd lease. The lock is a key attached to its holder's lease.
struct EtcdSession {
    connection: Connection,
    id: i64,
    ttl: Duration,
}

impl EtcdSession {
    /// Requests a lease. Returns the session and its expiry time, measured from before the request.
    async fn open(connection: Connection, ttl: Duration) -> io::Result<(EtcdSession, Instant)> {
        let requested_at = Instant::now();
        let request = LeaseGrantRequest {
            ttl_s: ttl.as_secs() as i64,
        };
        let LeaseResponse { id, ttl_s } = call(&connection, "etcdserverpb.Lease/LeaseGrant", request).await?;
        let ttl = Duration::from_secs(ttl_s.try_into().map_err(io::Error::other)?);
        Ok((EtcdSession { connection, id, ttl }, requested_at + ttl))
    }

    /// Renews the lease and returns its expiry time, measured from before the request.
    async fn renew(&mut self) -> io::Result<Instant> {
        let requested_at = Instant::now();
        let request = LeaseRequest { id: self.id };
        let lease: LeaseResponse = call(&self.connection, "etcdserverpb.Lease/LeaseKeepAlive", request).await?;
        if lease.ttl_s <= 0 {
            return Err(io::Error::other("the lease has expired"));
        }
        Ok(requested_at + self.ttl)
    }
}

impl LockSession for EtcdSession {
    fn request(&mut self, request: LockRequest) -> LocalBoxFuture<'_, io::Result<LockResponse>> {
        Box::pin(async move {
            let txn_request = match request {
                LockRequest::Acquire => TxnRequest::acquire_lock(self.id),
                LockRequest::Release => TxnRequest::release_lock(self.id),
                LockRequest::Renew => {
                    let expires_at = self.renew().await?;
                    return Ok(LockResponse {
                        is_granted: true,
                        valid_until: Some(expires_at),
                    });
                }
            };

            let txn: TxnResponse = call(&self.connection, TXN, txn_request).await?;
            Ok(LockResponse {
                // Even if the comparison of a release fails, this session does not hold the lock afterwards.
                is_granted: txn.succeeded || request == LockRequest::Release,
                valid_until: None,
            })
        })
    }
}
