//! A client for NATS JetStream.
//!
//! As in JetStream's key-value buckets, each key is a subject, and the subject's last message is the key's value. An
//! empty message marks a deleted key. Reads ask the leader of the stream.
//!
//! The `async-nats` crate cannot run in a simulation: it opens its own TCP sockets and spawns its own tasks. This
//! module therefore implements the few commands of the protocol that a request and its reply need.

use super::{
    ByteStream, ClientHosts, LocalBoxFuture, NodeStatus, StoreClient, StoreError, StoreInvocation, StoreOutcome,
    StoreResponse, http_connection, invalid_value, leader_or_follower, parse_written_value,
};
use crate::spec::NatsConfig;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;
use schism_trace::HostId;
use schism_trace::kv::{Op, Response, Value};
use serde_json::{Value as Json, json};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

const STREAM: &str = "KV_schism";
const MAX_REPLICAS: usize = 3;
const NO_MESSAGE: u64 = 10037;
const NO_STREAM: u64 = 10059;
/// The only error codes which mean that a message was not stored. Recent servers use the second for a concurrent write.
const WRONG_LAST_SEQUENCE: [u64; 2] = [10071, 10164];

/// The NATS connections of all clients.
pub(crate) struct NatsClient {
    hosts: Rc<dyn ClientHosts>,
    config: NatsConfig,
    nodes: usize,
    next_inbox: Cell<u64>,
    /// Connections without an outstanding request, by client and node.
    idle_connections: RefCell<BTreeMap<(u32, HostId), Connection>>,
    monitoring_connections: RefCell<BTreeMap<HostId, http_connection::Connection>>,
    /// The nodes whose last report listed the stream.
    replicas: RefCell<BTreeSet<HostId>>,
}

impl NatsClient {
    /// Creates a client without any connections.
    pub(crate) fn new(hosts: Rc<dyn ClientHosts>, config: NatsConfig, nodes: usize) -> NatsClient {
        NatsClient {
            hosts,
            config,
            nodes,
            next_inbox: Cell::new(0),
            idle_connections: RefCell::default(),
            monitoring_connections: RefCell::default(),
            replicas: RefCell::default(),
        }
    }

    async fn connect(&self, from: HostId, to: HostId) -> io::Result<Connection> {
        let stream = self.hosts.connect(from, to, self.config.port).await?;
        let inbox = self.next_inbox.get();
        self.next_inbox.set(inbox + 1);
        Connection::open(stream, inbox).await
    }

    async fn execute(&self, invocation: &StoreInvocation<'_>) -> Result<StoreResponse, StoreError> {
        let slot = (invocation.client_index, invocation.node);
        let idle = self.idle_connections.borrow_mut().remove(&slot);
        let mut connection = match idle.and_then(Connection::into_open) {
            Some(connection) => connection,
            None => (self.connect(invocation.client_host, invocation.node).await)
                .map_err(|error| invocation.fail(StoreError::Refused, error))?,
        };

        let outcome = connection.perform(invocation).await;
        self.idle_connections.borrow_mut().insert(slot, connection);
        Ok(StoreResponse {
            outcome: StoreOutcome::KeyValue(outcome?),
            responder: invocation.node,
            term: 0,
        })
    }

    /// Returns the node's own view of JetStream from its monitoring port. The JetStream API would return the leader's.
    async fn fetch_report(&self, node: HostId) -> io::Result<Json> {
        let idle = self.monitoring_connections.borrow_mut().remove(&node);
        let mut connection = match idle.filter(|connection| !connection.is_closed()) {
            Some(connection) => connection,
            None => http_connection::connect(&*self.hosts, node, node, self.config.monitoring_port).await?,
        };

        let request = hyper::Request::get("/jsz?accounts=true&streams=true").header("host", "store");
        let request = request.body(String::new()).map_err(io::Error::other)?;
        let response = http_connection::send(&mut connection, request).await?;
        self.monitoring_connections.borrow_mut().insert(node, connection);
        Ok(serde_json::from_str(response.body())?)
    }

    /// Derives the role and readiness of `node` from its report, and creates the stream if that is missing.
    async fn query_status(&self, node: HostId) -> io::Result<NodeStatus> {
        let report = self.fetch_report(node).await?;
        let name = node.to_string();
        let replica = report.pointer("/account_details/0/stream_detail/0");
        let has_replica = replica.is_some();
        if has_replica {
            self.replicas.borrow_mut().insert(node);
        } else {
            self.replicas.borrow_mut().remove(&node);
        }

        let group = match replica {
            Some(replica) => &replica["cluster"],
            // A node without a replica forwards requests once it knows the leader of the cluster's metadata.
            None => &report["meta_cluster"],
        };
        let leader = if self.nodes == 1 {
            Some(name.as_str())
        } else {
            group["leader"].as_str()
        };

        let stream_exists = if has_replica || self.knows_all_replicas() {
            true
        } else if leader.is_some() {
            self.find_or_create_stream(node).await?
        } else {
            false
        };

        let is_leader = has_replica && leader == Some(&name);
        // Only the leader knows whether the replicas are current.
        let has_stale_replica = is_leader && !are_replicas_current(group);
        let is_enabled = report["disabled"] != true;
        let is_ready = stream_exists && is_enabled && leader.is_some() && !has_stale_replica;
        Ok(NodeStatus {
            role: Some(leader_or_follower(is_leader)),
            is_ready,
            ..NodeStatus::READY
        })
    }

    /// Returns whether every replica of the stream has been reported. Fewer do not prove that it exists: a power loss
    /// can delete the stream, even while a node still lists its replica.
    fn knows_all_replicas(&self) -> bool {
        self.replicas.borrow().len() >= self.nodes.min(MAX_REPLICAS)
    }

    /// Returns whether the stream is available. If it does not exist, requests its creation.
    async fn find_or_create_stream(&self, node: HostId) -> io::Result<bool> {
        let mut connection = self.connect(node, node).await?;
        let info = connection
            .request(&format!("$JS.API.STREAM.INFO.{STREAM}"), "", "")
            .await?;

        if info["error"]["err_code"] == NO_STREAM {
            let subjects = [format!("{STREAM}.>")];
            let replicas = self.nodes.min(MAX_REPLICAS);
            let config =
                json!({ "name": STREAM, "subjects": subjects, "num_replicas": replicas, "max_msgs_per_subject": 1 });
            connection
                .request(&format!("$JS.API.STREAM.CREATE.{STREAM}"), "", &config.to_string())
                .await?;
        }
        Ok(info["error"].is_null())
    }
}

fn are_replicas_current(group: &Json) -> bool {
    let replicas = group["replicas"].as_array();
    replicas.is_none_or(|replicas| replicas.iter().all(|replica| replica["current"] == true))
}

impl StoreClient for NatsClient {
    fn perform<'a>(
        &'a self,
        invocation: &'a StoreInvocation<'_>,
    ) -> LocalBoxFuture<'a, Result<StoreResponse, StoreError>> {
        Box::pin(self.execute(invocation))
    }

    fn status<'a>(&'a self, node: HostId) -> LocalBoxFuture<'a, io::Result<NodeStatus>> {
        Box::pin(self.query_status(node))
    }
}

/// A connection with at most one outstanding request.
struct Connection {
    stream: BufReader<Box<dyn ByteStream>>,
    /// A number that is unique in the run. With that of the request, it forms the subject of a reply.
    inbox: u64,
    requests: u64,
    /// The commands that are sent with the next request.
    unsent: String,
    has_failed: bool,
}

impl Connection {
    /// Waits for the server's greeting, so that no request is sent to a paused server.
    async fn open(stream: Box<dyn ByteStream>, inbox: u64) -> io::Result<Connection> {
        let options = json!({ "verbose": false, "headers": true, "no_responders": true });
        let unsent = format!("CONNECT {options}\r\nSUB _INBOX.{inbox}.* 1\r\n");
        let mut connection = Connection {
            stream: BufReader::new(stream),
            inbox,
            requests: 0,
            unsent,
            has_failed: false,
        };
        connection.receive().await?;
        Ok(connection)
    }

    /// Handles what has arrived while the connection was idle. Returns `None` if it has failed or has been closed,
    /// because a write to it would needlessly have an unknown outcome.
    fn into_open(mut self) -> Option<Connection> {
        if self.has_failed {
            return None;
        }

        while self.stream.fill_buf().now_or_never().is_some() {
            self.receive().now_or_never()?.ok()?;
        }
        Some(self)
    }

    /// Reads one command of the server. If it is a message, returns its subject and its payload, with any headers.
    async fn receive(&mut self) -> io::Result<Option<(String, Vec<u8>)>> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        if !line.ends_with('\n') {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["MSG" | "HMSG", subject, .., length] => {
                let length = length.parse::<u32>().map_err(io::Error::other)? as usize;
                let mut payload = vec![0; length + "\r\n".len()];
                self.stream.read_exact(&mut payload).await?;
                return Ok(Some((subject.to_owned(), payload)));
            }
            ["PING"] => self.unsent += "PONG\r\n",
            ["INFO", ..] => {}
            _ => return Err(io::Error::other(line)),
        }
        Ok(None)
    }

    /// Publishes a message and returns the first reply. Each line of `headers` must end in CRLF.
    async fn request(&mut self, subject: &str, headers: &str, body: &str) -> io::Result<Json> {
        self.requests += 1;
        let reply_to = format!("_INBOX.{}.{}", self.inbox, self.requests);
        let publish = publish_command(subject, &reply_to, headers, body);
        let commands = std::mem::take(&mut self.unsent) + &publish;

        // The flag stays set if an error ends the request before its reply.
        self.has_failed = true;
        self.stream.write_all(commands.as_bytes()).await?;
        loop {
            // An old and a new leader can both reply, so a message may belong to an earlier request.
            if let Some((_, payload)) = self.receive().await?.filter(|(subject, _)| *subject == reply_to) {
                self.has_failed = false;
                // If nothing subscribes to the subject, the reply is a header with the status 503.
                return serde_json::from_slice(&payload)
                    .map_err(|_| io::Error::other(String::from_utf8_lossy(&payload)));
            }
        }
    }

    async fn perform(&mut self, invocation: &StoreInvocation<'_>) -> Result<Response, StoreError> {
        match invocation.op() {
            Op::Get { .. } => {
                invocation.is_sent.set(true);
                let (_, value) = self.read(invocation).await?;
                Ok(Response::Value(value))
            }
            Op::Put { .. } | Op::Delete { .. } => {
                invocation.is_sent.set(true);
                self.write(invocation, "").await?;
                Ok(Response::Done)
            }
            Op::Cas { expected, .. } => self.compare_and_set(invocation, expected).await,
        }
    }

    /// Reads the key, and writes it on the condition that nothing has written it since. Otherwise, tries again.
    async fn compare_and_set(
        &mut self,
        invocation: &StoreInvocation<'_>,
        expected: Option<Value>,
    ) -> Result<Response, StoreError> {
        loop {
            // If the attempt ends during the read, it has had no effect.
            invocation.is_sent.set(false);
            let (sequence, found) = self.read(invocation).await?;
            if found != expected {
                return Ok(Response::Mismatch { found });
            }

            invocation.is_sent.set(true);
            let condition = format!("Nats-Expected-Last-Subject-Sequence: {sequence}\r\n");
            let is_written = self.write(invocation, &condition).await?;
            if is_written {
                return Ok(Response::Swapped);
            }
        }
    }

    /// Returns the sequence number of the key's last message, or 0 if there is none, and the key's value.
    async fn read(&mut self, invocation: &StoreInvocation<'_>) -> Result<(u64, Option<Value>), StoreError> {
        let query = json!({ "last_by_subj": format!("{STREAM}.{}", invocation.op().key()) }).to_string();
        let reply = self
            .request(&format!("$JS.API.STREAM.MSG.GET.{STREAM}"), "", &query)
            .await;
        let reply = reply.map_err(|error| invocation.fail(StoreError::Refused, error))?;

        let (sequence, data) = match reply["message"]["seq"].as_u64() {
            Some(sequence) => (sequence, reply["message"]["data"].as_str().unwrap_or_default()),
            None if reply["error"]["err_code"] == NO_MESSAGE => (0, ""),
            None => return Err(invocation.fail(StoreError::Refused, &reply["error"])),
        };

        let data = STANDARD.decode(data).unwrap_or_else(|_| data.into());
        match parse_written_value(&data) {
            None if !data.is_empty() => Err(invalid_value(invocation.node, invocation.op(), &data)),
            value => Ok((sequence, value)),
        }
    }

    /// Publishes the value of the operation. Returns `false` if the `condition`, a header, did not hold.
    async fn write(&mut self, invocation: &StoreInvocation<'_>, condition: &str) -> Result<bool, StoreError> {
        let value = invocation
            .op()
            .written_value()
            .map_or(String::new(), |value| value.to_string());
        let reply = self
            .request(&format!("{STREAM}.{}", invocation.op().key()), condition, &value)
            .await;
        let reply = reply.map_err(|error| invocation.fail(StoreError::Indeterminate, error))?;

        let is_mismatch = WRONG_LAST_SEQUENCE
            .iter()
            .any(|code| reply["error"]["err_code"] == *code);
        match reply.get("error") {
            None if reply["seq"].is_u64() => Ok(true),
            Some(_) if is_mismatch && !condition.is_empty() => Ok(false),
            error => Err(invocation.fail(StoreError::Indeterminate, error.unwrap_or(&reply))),
        }
    }
}

fn publish_command(subject: &str, reply_to: &str, headers: &str, body: &str) -> String {
    if headers.is_empty() {
        return format!("PUB {subject} {reply_to} {}\r\n{body}\r\n", body.len());
    }

    let block = format!("NATS/1.0\r\n{headers}\r\n");
    let header_bytes = block.len();
    let total_bytes = header_bytes + body.len();
    format!("HPUB {subject} {reply_to} {header_bytes} {total_bytes}\r\n{block}{body}\r\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::kv::Key;
    use std::time::Duration;

    /// Performs a compare-and-set from 1 to 2 against a server that sends `replies` to the requests of those numbers.
    async fn compare_and_set(replies: &[(u64, &str)]) -> Result<Response, StoreError> {
        let (client, mut server) = tokio::io::duplex(4096);
        let frame =
            |(number, body): &(u64, &str)| format!("PING\r\nMSG _INBOX.0.{number} 1 {}\r\n{body}\r\n", body.len());
        let frames: String = replies.iter().map(frame).collect();
        let output = format!("INFO {{}}\r\n{frames}");
        server.write_all(output.as_bytes()).await.unwrap();
        server.shutdown().await.unwrap();

        let op = Op::Cas {
            key: Key(0),
            expected: Some(1),
            new: 2,
        };
        let invocation = StoreInvocation::new(
            0,
            HostId(1),
            HostId(1),
            crate::clients::StoreRequest::KeyValue(op),
            Duration::ZERO,
        );
        let mut connection = Connection::open(Box::new(client), 0).await.unwrap();
        connection.perform(&invocation).await
    }

    // The numbers of the requests of a compare-and-set.
    const READ: u64 = 1;
    const WRITE: u64 = 2;
    const SECOND_READ: u64 = 3;
    const SECOND_WRITE: u64 = 4;

    /// The reply to a read that finds the expected value.
    const FOUND: &str = r#"{"message":{"seq":5,"data":"MQ=="}}"#;
    /// The reply to a successful write.
    const STORED: &str = r#"{"seq":6}"#;

    fn error_reply(code: u32) -> String {
        json!({ "error": { "err_code": code }, "seq": 0 }).to_string()
    }

    #[tokio::test]
    async fn only_a_wrong_last_sequence_is_definite() {
        for (write_reply, expected) in [
            // Both codes mean a wrong last sequence, so the client reads and writes again.
            (error_reply(10071), Ok(Response::Swapped)),
            (error_reply(10164), Ok(Response::Swapped)),
            // After any other error, the write may have been stored.
            (error_reply(10077), Err(StoreError::Indeterminate)),
            ("NATS/1.0 503\r\n\r\n".to_owned(), Err(StoreError::Indeterminate)),
        ] {
            let replies = [
                (READ, FOUND),
                (WRITE, write_reply.as_str()),
                (SECOND_READ, FOUND),
                (SECOND_WRITE, STORED),
            ];
            assert_eq!(compare_and_set(&replies).await, expected, "{write_reply}");
        }
    }

    #[tokio::test]
    async fn failed_read_is_a_refusal_but_unanswered_write_is_indeterminate() {
        assert_eq!(
            compare_and_set(&[(READ, &error_reply(10008))]).await,
            Err(StoreError::Refused)
        );
        assert_eq!(compare_and_set(&[(READ, FOUND)]).await, Err(StoreError::Indeterminate));
    }

    #[tokio::test]
    async fn second_reply_to_the_read_is_not_taken_for_a_reply_to_the_write() {
        let error = error_reply(10008);
        let replies = [(READ, FOUND), (READ, error.as_str()), (WRITE, STORED)];
        assert_eq!(compare_and_set(&replies).await, Ok(Response::Swapped));
    }
}
