//! Tests of the store under network and process faults.

#[path = "../../failing/mod.rs"]
mod failing;

use omnipaxos::messages::Message;
use omnipaxos_kv::json_lines::{read_json_line, write_json_line};
use omnipaxos_kv::kv::{Command, KvRequest, KvResponse};
use omnipaxos_kv::node::{PaxosNode, ReadMode, Reply};
use omnipaxos_kv::storage::SharedStorage;
use schism::harness::{CallRequest, CallResult, ClientError, Cluster, KeyValue, Service};
use schism::host::Host;
use schism::kv::{Key, Op, Response};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::BufReader;
use tokio::sync::{mpsc, oneshot};

/// The ports on which a node listens for clients and for peers.
const CLIENT_PORT: u16 = 80;
const PEER_PORT: u16 = 81;
/// The duration of one omnipaxos tick.
const TICK: Duration = Duration::from_millis(20);

/// An input to a node's event loop.
enum Event {
    Request(Command, oneshot::Sender<Reply>),
    PeerMessage(Message<Command>),
    Reconnected(u64),
}

/// The configuration of a cluster and the durable state of its nodes.
struct PaxosCluster {
    disks: Mutex<BTreeMap<u64, SharedStorage>>,
    read_mode: ReadMode,
    is_durable: bool,
}

impl PaxosCluster {
    fn new(read_mode: ReadMode, is_durable: bool) -> PaxosCluster {
        PaxosCluster { disks: Mutex::default(), read_mode, is_durable }
    }
}

/// Receives messages from peers.
async fn receive_from_peers(host: Host, events: mpsc::UnboundedSender<Event>) {
    let listener = host.listen(PEER_PORT).expect("the port should be free");
    loop {
        let stream = listener.accept().await;
        let from = stream.peer();
        let events = events.clone();
        host.spawn(async move {
            // Messages on the previous connection may be lost.
            let _ = events.send(Event::Reconnected(u64::from(from.0)));
            let mut lines = BufReader::new(stream);
            while let Ok(Some(message)) = read_json_line(&mut lines).await {
                let _ = events.send(Event::PeerMessage(message));
            }
        });
    }
}

/// Sends messages to one peer, reconnecting when the connection breaks.
async fn send_to_peer(host: Host, pid: u64, mut messages: mpsc::UnboundedReceiver<Message<Command>>) {
    loop {
        let connected =
            tokio::time::timeout(Duration::from_millis(400), host.connect(&format!("n{pid}"), PEER_PORT)).await;
        let Ok(Ok(mut stream)) = connected else {
            host.sleep(TICK).await;
            continue;
        };
        // Discard the stale messages queued in the meantime. omnipaxos resends those that still matter.
        while messages.try_recv().is_ok() {}
        loop {
            let Some(message) = messages.recv().await else { return };
            if write_json_line(&mut stream, &message).await.is_err() {
                break;
            }
        }
    }
}

/// Serves client connections.
async fn serve(host: Host, events: mpsc::UnboundedSender<Event>) {
    let listener = host.listen(CLIENT_PORT).expect("the port should be free");
    loop {
        let (mut stream, events) = (BufReader::new(listener.accept().await), events.clone());
        host.spawn(async move {
            while let Ok(Some(command)) = read_json_line(&mut stream).await {
                let (reply, response) = oneshot::channel();
                let _ = events.send(Event::Request(command, reply));
                // If the node drops the request, close the connection without a response.
                let Ok(response) = response.await else { return };
                if write_json_line(&mut stream, &response).await.is_err() {
                    return;
                }
            }
        });
    }
}

impl Service for PaxosCluster {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let (pid, nodes) = (u64::from(host.id().0), host.nodes().len() as u64);
        let disk = match self.is_durable {
            true => self.disks.lock().unwrap().entry(pid).or_default().clone(),
            false => SharedStorage::default(),
        };
        let mut node = PaxosNode::new(pid, nodes, disk, self.read_mode);
        let (sender, mut events) = mpsc::unbounded_channel();
        let mut peers = BTreeMap::new();
        for peer in (1..=nodes).filter(|peer| *peer != pid) {
            let (messages, to_send) = mpsc::unbounded_channel();
            peers.insert(peer, messages);
            host.spawn(send_to_peer(host.clone(), peer, to_send));
        }
        host.spawn(receive_from_peers(host.clone(), sender.clone()));
        host.spawn(serve(host.clone(), sender));
        let mut ticks = tokio::time::interval(TICK);
        loop {
            tokio::select! {
                biased;
                event = events.recv() => match event.expect("the listeners should live as long as the node") {
                    Event::Request(command, reply) => node.submit(command, reply),
                    Event::PeerMessage(message) => node.handle(message),
                    Event::Reconnected(peer) => node.on_reconnected(peer),
                },
                _ = ticks.tick() => node.tick(),
            }
            for message in node.take_outgoing() {
                let _ = peers[&message.get_receiver()].send(message);
            }
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let op = match *call.op {
            Op::Get { key } => KvRequest::Get { key: key.0 },
            Op::Put { key, value } => KvRequest::Put { key: key.0, value },
            Op::Delete { key } => KvRequest::Delete { key: key.0 },
            Op::Cas { key, expected, new } => KvRequest::Cas { key: key.0, expected, new },
        };
        let command = Command { request_id: (call.request_id.session, call.request_id.sequence), operation: op };
        let stream = match client.connect(call.node, CLIENT_PORT).await {
            Ok(stream) => stream,
            Err(error) => return error.into(),
        };
        match exchange(BufReader::new(stream), &command).await {
            Ok(Some(Reply::Ok(response))) => CallResult::Ok(match response {
                KvResponse::Value(value) => Response::Value(value),
                KvResponse::Done => Response::Done,
                KvResponse::Swapped => Response::Swapped,
                KvResponse::Mismatch(found) => Response::Mismatch { found },
            }),
            Ok(Some(Reply::NoLeader)) => CallResult::refused(),
            Ok(None) | Err(_) => CallResult::Unknown,
        }
    }

    /// Returns `true`, because the store deduplicates requests by session and sequence number.
    fn is_idempotent(&self, _: &Op) -> bool {
        true
    }
}

async fn exchange(mut stream: BufReader<schism::host::stream::Stream>, command: &Command) -> io::Result<Option<Reply>> {
    write_json_line(&mut stream, command).await?;
    read_json_line(&mut stream).await
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5, isolation = "thread")]
fn reads_through_the_log_are_never_stale() -> PaxosCluster {
    PaxosCluster::new(ReadMode::ThroughLog, true)
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 5, isolation = "thread")]
#[ignore = "expected to fail"]
fn local_reads() -> PaxosCluster {
    PaxosCluster::new(ReadMode::Local, true)
}

#[schism::test(scenario = "sims/chaos.toml", seeds = 20, isolation = "thread")]
#[ignore = "expected to fail"]
fn volatile_storage() -> PaxosCluster {
    PaxosCluster::new(ReadMode::ThroughLog, false)
}

/// A scripted test: a partitioned node commits nothing, and catches up after the partition heals.
#[schism::test(nodes = 3, service = PaxosCluster::new(ReadMode::ThroughLog, true))]
async fn partitioned_node_commits_nothing(cluster: Cluster<PaxosCluster>) -> Result<(), ClientError> {
    let put = |key, value| Op::Put { key: Key(key), value };
    cluster.call_any(put(1, 10)).await?;
    cluster.partition("n1", ["n2", "n3"]);
    assert!(cluster.call("n1", put(2, 20)).await.is_err());
    // The others may have to elect a leader first.
    cluster.call_any(put(1, 11)).await?;
    cluster.repair();
    cluster.sleep(Duration::from_secs(1)).await;
    assert_eq!(cluster.call("n1", Op::Get { key: Key(1) }).await?, Response::Value(Some(11)));
    Ok(())
}

#[test]
fn local_reads_are_stale() {
    let report = failing::failure("local_reads");
    assert!(report.contains("linearizability"), "{report}");
}

#[test]
fn volatile_storage_loses_promises() {
    failing::failure("volatile_storage");
}
