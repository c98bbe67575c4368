//! A client for the etcd v3 API, through gRPC.

use super::grpc_connection::{self, Connection, call};
use super::lock_workload::{LockRequest, LockResponse, LockSession};
use super::{
    ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreResponse, invalid_value,
    parse_written_value,
};
use futures_util::FutureExt;
use schism::kv::{Op, Response};
use schism::trace::{HostId, Role};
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
        let (connection, driver) = grpc_connection::start(self.hosts.connect(from, to, self.port).await?).await?;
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

    async fn execute(&self, invocation: &StoreInvocation) -> Result<StoreResponse, StoreError> {
        let (client, node) = (Some(invocation.client_index), invocation.node);
        let connection = self.take_connection(client, invocation.client_host, node).await;
        let connection = connection.map_err(|error| invocation.fail(StoreError::Refused, error))?;
        invocation.is_sent.set(true);
        // No error is definite. For example, etcd 3.5.16 stores some puts that fail with "database space exceeded".
        let response = self.send(&connection, invocation.op).await;
        let (header, range) = response.map_err(|error| invocation.fail(StoreError::Indeterminate, error))?;
        self.idle_connections.borrow_mut().insert((client, node), connection);
        let parse = |KeyValue { value }: &KeyValue| {
            parse_written_value(value).ok_or_else(|| invalid_value(node, invocation.op, value))
        };
        let outcome = match (
            invocation.op,
            range.map(|kvs| kvs.first().map(parse).transpose()).transpose()?,
        ) {
            (Op::Cas { .. }, Some(found)) => Response::Mismatch { found },
            (Op::Cas { .. }, None) => Response::Swapped,
            (_, Some(value)) => Response::Value(value),
            (_, None) => Response::Done,
        };
        Ok(StoreResponse {
            outcome,
            responder: node,
            term: header.raft_term,
        })
    }

    /// Sends an operation. Returns the header of the response, and what it has read unless it has written.
    async fn send(&self, connection: &Connection, op: Op) -> io::Result<(ResponseHeader, Option<Vec<KeyValue>>)> {
        let key = || op.key().to_string();
        let put = |value: u64| PutRequest {
            key: key(),
            value: value.to_string(),
            lease: 0,
        };
        let WriteResponse { header } = match op {
            Op::Put { value, .. } => call(connection, "etcdserverpb.KV/Put", put(value)).await?,
            Op::Delete { .. } => {
                call(
                    connection,
                    "etcdserverpb.KV/DeleteRange",
                    DeleteRangeRequest { key: key() },
                )
                .await?
            }
            Op::Get { .. } => {
                let request = RangeRequest {
                    key: key(),
                    serializable: self.local_reads,
                };
                let RangeResponse { header, kvs } = call(connection, "etcdserverpb.KV/Range", request).await?;
                return Ok((header, Some(kvs)));
            }
            Op::Cas { expected, new, .. } => {
                let compare = match expected.map(|value| value.to_string()) {
                    None => is_absent(key()),
                    value => Compare {
                        target: TARGET_VALUE,
                        key: key(),
                        value,
                        ..Compare::default()
                    },
                };
                let success = RequestOp {
                    put: Some(put(new)),
                    ..RequestOp::default()
                };
                let range = Some(RangeRequest {
                    key: key(),
                    serializable: false,
                });
                let failure = Some(RequestOp {
                    range,
                    ..RequestOp::default()
                });
                let txn: TxnResponse = call(
                    connection,
                    TXN,
                    TxnRequest {
                        compare,
                        success,
                        failure,
                    },
                )
                .await?;
                return Ok((txn.header, (!txn.succeeded).then_some(txn.response.range.kvs)));
            }
        };
        Ok((header, None))
    }

    async fn query_status(&self, node: HostId) -> io::Result<NodeStatus> {
        let connection = self.take_connection(None, node, node).await?;
        let status: StatusResponse = call(&connection, "etcdserverpb.Maintenance/Status", ()).await?;
        self.idle_connections.borrow_mut().insert((None, node), connection);
        let role = Some(if status.header.member_id == status.leader {
            Role::Leader
        } else {
            Role::Follower
        });
        Ok(NodeStatus {
            role,
            term: status.raft_term,
            is_ready: status.leader != 0,
            ..NodeStatus::READY
        })
    }
}

impl StoreClient for EtcdClient {
    fn perform<'a>(&'a self, invocation: &'a StoreInvocation) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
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
            let (session, expires_at) = EtcdSession::open(self.connect(from, to).await?, ttl).await?;
            Ok((Box::new(session) as Box<dyn LockSession>, expires_at))
        })
    }
}

/// Returns the condition that `key` is absent, in which case it has no revision of creation.
fn is_absent(key: String) -> Compare {
    Compare {
        target: TARGET_CREATE,
        key,
        create_revision: Some(0),
        ..Compare::default()
    }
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
        match call(
            &self.connection,
            "etcdserverpb.Lease/LeaseKeepAlive",
            LeaseRequest { id: self.id },
        )
        .await?
        {
            LeaseResponse { ttl_s: 1.., .. } => Ok(requested_at + self.ttl),
            _ => Err(io::Error::other("the lease has expired")),
        }
    }
}

impl LockSession for EtcdSession {
    fn request(&mut self, request: LockRequest) -> LocalBoxFuture<'_, io::Result<LockResponse>> {
        Box::pin(async move {
            let (key, mut success) = (|| LOCK_KEY.to_owned(), RequestOp::default());
            let compare = match request {
                LockRequest::Renew => {
                    return Ok(LockResponse {
                        is_granted: true,
                        valid_until: Some(self.renew().await?),
                    });
                }
                LockRequest::Acquire => {
                    success.put = Some(PutRequest {
                        key: key(),
                        value: String::new(),
                        lease: self.id,
                    });
                    is_absent(key())
                }
                // A release can arrive after the lease has expired and another contender has acquired the lock.
                LockRequest::Release => {
                    success.delete_range = Some(DeleteRangeRequest { key: key() });
                    Compare {
                        target: TARGET_LEASE,
                        key: key(),
                        lease: Some(self.id),
                        ..Compare::default()
                    }
                }
            };
            let txn: TxnResponse = call(
                &self.connection,
                TXN,
                TxnRequest {
                    compare,
                    success,
                    failure: None,
                },
            )
            .await?;
            Ok(LockResponse {
                is_granted: txn.succeeded || request == LockRequest::Release,
                valid_until: None,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpStream;

    /// Waits for the server at `address` and opens a session that outlasts the test.
    async fn open_session(address: &str) -> EtcdSession {
        let open = async || {
            let (connection, driver) = grpc_connection::start(TcpStream::connect(address).await?).await?;
            tokio::task::spawn_local(driver);
            EtcdSession::open(connection, Duration::from_secs(600)).await
        };
        for _ in 0..600 {
            match open().await {
                Ok((session, _)) => return session,
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
        panic!("etcd did not start");
    }

    #[tokio::test]
    #[ignore = "needs etcd"]
    async fn late_release_does_not_delete_the_lock_of_another_session() {
        let address = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .to_string();
        let (dir, url) = (tempfile::tempdir().unwrap(), format!("http://{address}"));
        let mut server = std::process::Command::new("setpriv")
            .args([
                "--pdeathsig",
                "KILL",
                "etcd",
                "--listen-peer-urls",
                "http://127.0.0.1:0",
            ])
            .args(["--listen-client-urls", &url, "--advertise-client-urls", &url])
            .current_dir(&dir)
            .stderr(std::process::Stdio::null())
            .spawn()
            .unwrap();
        let test = async {
            let send = async |session: &mut EtcdSession, request| session.request(request).await.unwrap().is_granted;
            let (expired, holder) = (&mut open_session(&address).await, &mut open_session(&address).await);
            let waiter = &mut open_session(&address).await;
            assert!(send(expired, LockRequest::Acquire).await);
            call::<()>(
                &expired.connection,
                "etcdserverpb.Lease/LeaseRevoke",
                LeaseRequest { id: expired.id },
            )
            .await
            .unwrap();
            assert!(send(holder, LockRequest::Acquire).await);
            send(expired, LockRequest::Release).await;
            assert!(!send(waiter, LockRequest::Acquire).await, "the lock was granted twice");
            send(holder, LockRequest::Release).await;
            assert!(send(waiter, LockRequest::Acquire).await);
        };
        tokio::task::LocalSet::new().run_until(test).await;
        server.kill().unwrap();
        server.wait().unwrap();
    }
}
