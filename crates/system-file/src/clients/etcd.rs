//! A client for the etcd v3 API, through each server's JSON gateway.

use super::http_connection::{self, Connection};
use super::lock_workload::{LockRequest, LockResponse, LockSession};
use super::{
    ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreResponse, invalid_value,
    parse_written_value,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Request;
use schism::kv::{Key, Op, Response, Value};
use schism::trace::{HostId, Role};
use serde_json::{Value as Json, json};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::Instant;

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
        EtcdClient { hosts, port, local_reads, idle_connections: RefCell::default() }
    }

    async fn connect(&self, from: HostId, to: HostId) -> io::Result<Connection> {
        http_connection::connect(&*self.hosts, from, to, self.port).await
    }

    /// Takes the idle connection of a client to a node, or opens a new one.
    async fn take_connection(&self, client: Option<u32>, from: HostId, to: HostId) -> io::Result<Connection> {
        let idle = self.idle_connections.borrow_mut().remove(&(client, to));
        match idle.filter(|connection| !connection.is_closed()) {
            Some(connection) => Ok(connection),
            None => self.connect(from, to).await,
        }
    }

    async fn execute(&self, invocation: &StoreInvocation) -> Result<StoreResponse, StoreError> {
        let (client, node) = (Some(invocation.client_index), invocation.node);
        let connection = self.take_connection(client, invocation.client_host, node).await;
        let mut connection = connection.map_err(|error| invocation.fail(StoreError::Refused, error))?;
        invocation.is_sent.set(true);
        let (path, body) = build_request(&invocation.op, self.local_reads);
        // No error is definite. For example, etcd 3.5.16 stores some puts that fail with "database space exceeded".
        let response = post(&mut connection, path, &body)
            .await
            .map_err(|error| invocation.fail(StoreError::Indeterminate, error))?;
        self.idle_connections.borrow_mut().insert((client, node), connection);
        let (outcome, term) = parse_outcome(&invocation.op, &response).ok_or_else(|| {
            let range = response.pointer("/responses/0/response_range").unwrap_or(&response);
            let value = range["kvs"][0]["value"].as_str().and_then(|value| STANDARD.decode(value).ok());
            invalid_value(node, invocation.op, &value.unwrap_or_else(|| response.to_string().into_bytes()))
        })?;
        Ok(StoreResponse { outcome, responder: invocation.node, term })
    }

    async fn query_status(&self, node: HostId) -> io::Result<NodeStatus> {
        let mut connection = self.take_connection(None, node, node).await?;
        let response = post(&mut connection, "/v3/maintenance/status", &json!({})).await?;
        self.idle_connections.borrow_mut().insert((None, node), connection);
        parse_status(&response).ok_or_else(|| io::Error::other("invalid status response from etcd"))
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

/// Posts a JSON request and parses the response. Any non-success status is an error.
async fn post(connection: &mut Connection, path: &str, body: &Json) -> io::Result<Json> {
    let request = Request::post(path)
        .header("host", "store")
        .header("content-type", "application/json")
        .body(body.to_string())
        .map_err(io::Error::other)?;
    let response = http_connection::send(connection, request).await?;
    let (status, body) = (response.status(), response.into_body());
    match status.is_success() {
        true => Ok(serde_json::from_str(&body)?),
        false => Err(io::Error::other(format!("{status}: {body}"))),
    }
}

fn encode_base64(text: impl ToString) -> String {
    STANDARD.encode(text.to_string())
}

/// Returns the path and the body of the request for an operation.
fn build_request(op: &Op, local_reads: bool) -> (&'static str, Json) {
    let key = |key: Key| encode_base64(key);
    match *op {
        Op::Get { key: at } => ("/v3/kv/range", json!({ "key": key(at), "serializable": local_reads })),
        Op::Put { key: at, value } => ("/v3/kv/put", json!({ "key": key(at), "value": encode_base64(value) })),
        Op::Delete { key: at } => ("/v3/kv/deleterange", json!({ "key": key(at) })),
        Op::Cas { key: at, expected, new } => {
            let compare = match expected {
                Some(value) => {
                    json!({ "key": key(at), "target": "VALUE", "result": "EQUAL", "value": encode_base64(value) })
                }
                // A key that is absent has never been created.
                None => json!({ "key": key(at), "target": "CREATE", "result": "EQUAL", "create_revision": "0" }),
            };
            let body = json!({
                "compare": [compare],
                "success": [{ "request_put": { "key": key(at), "value": encode_base64(new) } }],
                "failure": [{ "request_range": { "key": key(at) } }],
            });
            ("/v3/kv/txn", body)
        }
    }
}

/// Parses the result of an operation and the Raft term from a response.
fn parse_outcome(op: &Op, response: &Json) -> Option<(Response, u64)> {
    let term = parse_u64(&response.get("header")?["raft_term"])?;
    let outcome = match op {
        Op::Get { .. } => Response::Value(parse_range_value(response)?),
        Op::Put { .. } | Op::Delete { .. } => Response::Done,
        Op::Cas { .. } if response["succeeded"] == true => Response::Swapped,
        Op::Cas { .. } => Response::Mismatch { found: parse_range_value(&response["responses"][0]["response_range"])? },
    };
    Some((outcome, term))
}

/// Parses the value in a range response. Returns `None` if the value is not one that the workload writes.
fn parse_range_value(range: &Json) -> Option<Option<Value>> {
    let Some(first) = range["kvs"].get(0) else { return Some(None) };
    let bytes = STANDARD.decode(first["value"].as_str()?).ok()?;
    parse_written_value(&bytes).map(Some)
}

/// Parses a 64-bit number. The gateway encodes these as strings and omits zeros.
fn parse_u64(json: &Json) -> Option<u64> {
    match json {
        Json::Null => Some(0),
        Json::String(text) => text.parse().ok(),
        json => json.as_u64(),
    }
}

fn parse_status(status: &Json) -> Option<NodeStatus> {
    let (member_id, leader) = (parse_u64(&status["header"]["member_id"])?, parse_u64(&status["leader"])?);
    let role = Some(if member_id == leader { Role::Leader } else { Role::Follower });
    Some(NodeStatus { role, term: parse_u64(&status["raftTerm"])?, is_ready: leader != 0 })
}

/// A lock session, implemented as an etcd lease. The lock is a key attached to its holder's lease.
struct EtcdSession {
    connection: Connection,
    id: Json,
    ttl: Duration,
}

impl EtcdSession {
    /// Requests a lease. Returns the session and its expiry time, measured from before the request.
    async fn open(mut connection: Connection, ttl: Duration) -> io::Result<(EtcdSession, Instant)> {
        let requested_at = Instant::now();
        let granted = post(&mut connection, "/v3/lease/grant", &json!({ "TTL": ttl.as_secs() })).await?;
        let ttl = parse_u64(&granted["TTL"]).filter(|seconds| *seconds > 0).ok_or(io::ErrorKind::InvalidData)?;
        let ttl = Duration::from_secs(ttl);
        Ok((EtcdSession { connection, id: granted["ID"].clone(), ttl }, requested_at + ttl))
    }

    /// Renews the lease and returns its expiry time, measured from before the request.
    async fn renew(&mut self) -> io::Result<Instant> {
        let requested_at = Instant::now();
        let response = post(&mut self.connection, "/v3/lease/keepalive", &json!({ "ID": self.id })).await?;
        match parse_u64(&response["result"]["TTL"]) {
            Some(1..) => Ok(requested_at + self.ttl),
            _ => Err(io::Error::other("the lease has expired")),
        }
    }
}

impl LockSession for EtcdSession {
    fn request(&mut self, request: LockRequest) -> LocalBoxFuture<'_, io::Result<LockResponse>> {
        Box::pin(async move {
            let key = encode_base64("lock");
            let is_granted = match request {
                LockRequest::Renew => {
                    return Ok(LockResponse { is_granted: true, valid_until: Some(self.renew().await?) });
                }
                LockRequest::Acquire => {
                    let is_free = json!({ "key": key, "target": "CREATE", "result": "EQUAL", "create_revision": "0" });
                    let acquire =
                        json!({ "request_put": { "key": key, "value": encode_base64(""), "lease": self.id } });
                    let txn = json!({ "compare": [is_free], "success": [acquire] });
                    post(&mut self.connection, "/v3/kv/txn", &txn).await?["succeeded"] == true
                }
                // A release can arrive after the lease has expired and another contender has acquired the lock.
                LockRequest::Release => {
                    let is_held = json!({ "key": key, "target": "LEASE", "result": "EQUAL", "lease": self.id });
                    let txn = json!({ "compare": [is_held], "success": [{ "request_delete_range": { "key": key } }] });
                    post(&mut self.connection, "/v3/kv/txn", &txn).await?;
                    true
                }
            };
            Ok(LockResponse { is_granted, valid_until: None })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpStream;

    const KEY: Key = Key(3);

    #[test]
    fn etcd_responses_are_parsed() {
        let parse = |op: Op, response: &str| parse_outcome(&op, &serde_json::from_str(response).expect("valid JSON"));
        let get = Op::Get { key: KEY };
        let present =
            r#"{"header":{"member_id":"17","raft_term":"4"},"kvs":[{"key":"azM=","value":"NDI="}],"count":"1"}"#;
        assert_eq!(parse(get, present), Some((Response::Value(Some(42)), 4)));
        assert_eq!(parse(get, r#"{"header":{"raft_term":"4"}}"#), Some((Response::Value(None), 4)));
        assert_eq!(parse(Op::Put { key: KEY, value: 1 }, r#"{"header":{"raft_term":"4"}}"#), Some((Response::Done, 4)));
        let cas = Op::Cas { key: KEY, expected: None, new: 9 };
        assert_eq!(parse(cas, r#"{"header":{"raft_term":"4"},"succeeded":true}"#), Some((Response::Swapped, 4)));
        let mismatch = r#"{"header":{"raft_term":"4"},"responses":[{"response_range":{"kvs":[{"value":"NDI="}]}}]}"#;
        assert_eq!(parse(cas, mismatch), Some((Response::Mismatch { found: Some(42) }, 4)));
        assert_eq!(parse(get, r#"{"error":"etcdserver: no leader","code":14}"#), None);
        // A value that the workload cannot have written is rejected.
        assert_eq!(parse(get, r#"{"header":{"raft_term":"4"},"kvs":[{"value":"aGk="}]}"#), None);
    }

    /// Waits for the server at `address` and opens a session that outlasts the test.
    async fn open_session(address: &str) -> EtcdSession {
        let open = async || {
            let (connection, driver) = http_connection::start(TcpStream::connect(address).await?).await?;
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
        let address = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let (dir, url) = (tempfile::tempdir().unwrap(), format!("http://{address}"));
        let mut server = std::process::Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "etcd", "--listen-peer-urls", "http://127.0.0.1:0"])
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
            post(&mut expired.connection, "/v3/lease/revoke", &json!({ "ID": expired.id })).await.unwrap();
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

    #[test]
    fn member_is_leader_if_it_reports_its_own_id() {
        let parse =
            |status: &str| parse_status(&serde_json::from_str(status).expect("valid JSON")).expect("valid status");
        let leader = parse(r#"{"header":{"member_id":"7"},"leader":"7","raftTerm":"3"}"#);
        assert_eq!(leader, NodeStatus { role: Some(Role::Leader), term: 3, is_ready: true });
        let follower = parse(r#"{"header":{"member_id":"8"},"leader":"7","raftTerm":"3"}"#);
        assert_eq!((follower.role, follower.is_ready), (Some(Role::Follower), true));
        assert!(
            !parse(r#"{"header":{"member_id":"8"},"raftTerm":"3"}"#).is_ready,
            "a member without a leader is not ready"
        );
    }
}
