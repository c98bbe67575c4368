//! Sends requests to other nodes. Each has a task that connects when there is something to send.

use super::frame::{Frame, invalid_data};
use super::{Connection, HANDSHAKE_TIMEOUT, shake_hands};
use crate::address::Address;
use crate::data_dir::Identity;
use crate::listener;
use futures_util::{SinkExt, StreamExt, TryStreamExt};
use schism_kv::host::{NodeNumber, RpcError};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// The number of requests that may wait to be sent to one peer. Further ones fail at once.
const MAX_QUEUED_CALLS: usize = 256;
/// The pause after a failed attempt to connect.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);

type Responder = oneshot::Sender<Result<Vec<u8>, RpcError>>;

struct Call {
    request: Vec<u8>,
    responder: Responder,
}

/// The other nodes that this one knows.
pub(crate) struct Peers {
    identity: Identity,
    stall_interval: Duration,
    links: Mutex<BTreeMap<NodeNumber, LinkHandle>>,
}

struct LinkHandle {
    address: Address,
    calls: mpsc::Sender<Call>,
}

impl Peers {
    /// Creates the peers of the node `identity`.
    ///
    /// A connection is replaced if a request has waited for a whole `stall_interval` in which no response has arrived. TCP would
    /// keep it, and retransmit so rarely that it stays silent long after a partition has healed.
    pub(crate) fn new(identity: Identity, stall_interval: Duration) -> Peers {
        Peers {
            identity,
            stall_interval,
            links: Mutex::default(),
        }
    }

    /// Returns the identity of this node.
    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn address(&self, node: NodeNumber) -> Option<Address> {
        Some(self.links().get(&node)?.address.clone())
    }

    /// Sends all later requests for `node` to `address`.
    pub(crate) fn set_address(&self, node: NodeNumber, address: Address) {
        if self.address(node).as_ref() == Some(&address) {
            return;
        }

        let (calls, queue) = mpsc::channel(MAX_QUEUED_CALLS);
        let link = Link {
            identity: self.identity.clone(),
            peer: node,
            address: address.clone(),
            stall_interval: self.stall_interval,
        };
        tokio::task::spawn_local(link.run(queue));
        self.links().insert(node, LinkHandle { address, calls });
    }

    /// Sends `request` to the node `to`, and waits up to `max_wait` for the response.
    pub(crate) async fn call(&self, to: NodeNumber, request: Vec<u8>, max_wait: Duration) -> Result<Vec<u8>, RpcError> {
        let (responder, response) = oneshot::channel();
        let call = Call { request, responder };
        let is_queued = self
            .links()
            .get(&to)
            .is_some_and(|link| link.calls.try_send(call).is_ok());
        if !is_queued {
            return Err(RpcError::NotSent);
        }

        match timeout(max_wait, response).await {
            Ok(Ok(result)) => result,
            // The time has run out, or the connection has ended.
            Ok(Err(_)) | Err(_) => Err(RpcError::NoResponse),
        }
    }

    fn links(&self) -> MutexGuard<'_, BTreeMap<NodeNumber, LinkHandle>> {
        self.links.lock().expect("a panic should end the process")
    }
}

/// The task that sends to one peer.
struct Link {
    identity: Identity,
    peer: NodeNumber,
    address: Address,
    stall_interval: Duration,
}

/// The requests of one connection that have no response yet.
#[derive(Default)]
struct InFlight {
    responders: BTreeMap<u64, Responder>,
    sent: u64,
    received: u64,
}

impl Link {
    /// Sends the calls in `queue` until that is closed.
    async fn run(self, mut queue: mpsc::Receiver<Call>) {
        let Link { peer, address, .. } = &self;
        let node = self.identity.node;
        // Only a change is logged, because an unreachable peer is tried several times per second.
        let mut last_error = None;

        while let Some(first) = queue.recv().await {
            match self.connect().await {
                Ok(connection) => {
                    if last_error.take().is_some() {
                        tracing::info!("{node} now reaches {peer}");
                    }
                    if let Err(error) = exchange(connection, first, &mut queue, self.stall_interval).await {
                        tracing::debug!("the connection from {node} to {peer} has ended: {error}");
                    }
                }
                Err(error) => {
                    if last_error.replace(error.kind()) != Some(error.kind()) {
                        tracing::warn!("{node} cannot reach {peer} at {address}: {error}");
                    }
                    for call in std::iter::once(first).chain(std::iter::from_fn(|| queue.try_recv().ok())) {
                        // The caller may have stopped waiting.
                        let _ = call.responder.send(Err(RpcError::NotSent));
                    }
                    sleep(RECONNECT_DELAY).await;
                }
            }
        }
    }

    async fn connect(&self) -> io::Result<Connection> {
        let connecting = TcpStream::connect((self.address.host(), self.address.peer_port()));
        let stream = timeout(HANDSHAKE_TIMEOUT, connecting).await;
        let stream = stream.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;

        let (connection, other) = shake_hands(listener::configure(stream), &self.identity).await?;
        if other.node != self.peer {
            return Err(invalid_data(format!(
                "it is {}; check the order of --peers",
                other.node
            )));
        }
        Ok(connection)
    }
}

/// Sends `first` and the calls in `queue`, and passes on the responses, until the connection ends or stalls.
async fn exchange(
    connection: Connection,
    first: Call,
    queue: &mut mpsc::Receiver<Call>,
    stall_interval: Duration,
) -> io::Result<()> {
    let (mut requests, mut responses) = connection.split();
    let in_flight = RefCell::new(InFlight::default());

    let send = async {
        let mut next = Some(first);
        while let Some(Call { request, responder }) = next {
            // Nobody waits for a request whose time has run out in the queue.
            if !responder.is_closed() {
                let call = in_flight.borrow_mut().add(responder);
                let payload = request.into();
                requests.send(Frame::Message { call, payload }).await?;
            }
            next = queue.recv().await;
        }
        Ok(())
    };

    let receive = async {
        while let Some(Frame::Message { call, payload }) = responses.try_next().await? {
            in_flight.borrow_mut().complete(call, payload.into());
        }
        Ok(())
    };

    tokio::select! {
        result = send => result,
        result = receive => result,
        () = wait_for_stall(&in_flight, stall_interval) => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn wait_for_stall(in_flight: &RefCell<InFlight>, interval: Duration) {
    loop {
        let was_waiting = !in_flight.borrow().responders.is_empty();
        let received_before = in_flight.borrow().received;
        sleep(interval).await;

        if was_waiting && in_flight.borrow().received == received_before {
            return;
        }
    }
}

impl InFlight {
    /// Returns the number of a new request.
    fn add(&mut self, responder: Responder) -> u64 {
        self.sent += 1;
        self.responders.insert(self.sent, responder);
        self.sent
    }

    fn complete(&mut self, call: u64, response: Vec<u8>) {
        self.received += 1;
        if let Some(responder) = self.responders.remove(&call) {
            // The caller may have stopped waiting.
            let _ = responder.send(Ok(response));
        }
    }
}
