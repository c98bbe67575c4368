//! Multiplexed RPCs between hosts.
//!
//! A call consists of a request frame and a reply frame, matched by number. Each caller has one connection per peer.
//! Once sent, a frame is owned by its link and not by the caller's future, so a delayed or duplicated frame may reach
//! the handler after the deadline and after later frames. The caller observes a lost frame only as a timeout, and late
//! replies are discarded.

pub use super::rpc_types::{RpcError, RpcHandler, RpcRequest};

use super::link_model::ConnectionId;
use super::message::{MessageMeta, OutgoingMessage, SentMessage};
use super::protocol_message::ProtocolMessage;
use super::rpc_frame::{Reply, Request, RpcFrame};
use super::sim_network::Network;
use crate::clock::local_clock::Clocks;
use crate::executor::host_task;
use crate::mutex::lock;
use litemap::LiteMap;
use schism_trace::time::TrueTime;
use schism_trace::{DropReason, EventKind, HostId, MessageKind};
use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The timeout of a connection attempt, excluding the round-trip time.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
/// The backoff after a failed connection attempt, which doubles up to [`MAX_BACKOFF`].
const MIN_BACKOFF: Duration = Duration::from_millis(50);
const MAX_BACKOFF: Duration = Duration::from_millis(400);
/// The number of consecutive timeouts after which a connection is closed. Receiving anything resets the count.
const MAX_CONSECUTIVE_TIMEOUTS: u32 = 2;

/// The sender for a process's queue of incoming requests.
type RequestSender = mpsc::UnboundedSender<QueuedRequest>;

/// The channel through which a waiting call gets its result.
type ResultSender = oneshot::Sender<Result<Vec<u8>, RpcError>>;

/// Whether a call may use the connection to a peer.
enum Admission {
    Admitted,
    /// The call came during the backoff between connection attempts.
    Refused,
}

/// A request that is waiting to be handled.
enum QueuedRequest {
    /// A request from another host.
    Frame(MessageMeta, Arc<Request>),
    /// A request from the same host, with a channel for the reply.
    Local(MessageKind, Vec<u8>, oneshot::Sender<Vec<u8>>),
}

/// The RPC client and server state of one process.
pub struct RpcTransport {
    id: HostId,
    network: Arc<Network>,
    clocks: Arc<Clocks>,
    peers: Mutex<LiteMap<HostId, Arc<Peer>>>,
    next_call: AtomicU64,
    /// The request queue, once the process has started serving.
    requests: Mutex<Option<RequestSender>>,
}

impl RpcTransport {
    /// Creates the transport for a process on host `id`.
    pub(crate) fn new(id: HostId, network: Arc<Network>, clocks: Arc<Clocks>) -> RpcTransport {
        RpcTransport {
            id,
            network,
            clocks,
            peers: Mutex::default(),
            next_call: AtomicU64::new(1),
            requests: Mutex::default(),
        }
    }

    /// Sends a request to `to` and waits for the reply until `deadline` has passed on this host's clock.
    ///
    /// On client links, message faults use `attempt_number` to identify the request and its reply. See
    /// [`AttemptId`](schism_trace::AttemptId).
    ///
    /// # Errors
    /// Returns a [`RpcError`] if no reply arrives. Only `NotSent` guarantees that the request was not handled.
    ///
    /// # Panics
    /// Panics if `to` is the calling host.
    pub async fn call(
        &self,
        to: HostId,
        kind: MessageKind,
        payload: Vec<u8>,
        deadline: Duration,
        attempt_number: Option<u64>,
    ) -> Result<Vec<u8>, RpcError> {
        assert_ne!(to, self.id, "a host cannot call itself");
        if self.network.processes.is_halted(self.id) {
            return std::future::pending().await;
        }

        let peer = self.peer(to);
        let call = self.next_call.fetch_add(1, Ordering::Relaxed);
        let (reply, response) = oneshot::channel();
        lock(&peer.state).waiting.insert(call, reply);
        // The future may be dropped early, for example by openraft's own timeout.
        let _guard = PendingCallGuard { peer: &peer, call };

        let sent_at = self.network.context.recorder().now();
        let cause = host_task::current_cause();
        let sent = self.network.record_send(OutgoingMessage {
            from: self.id,
            to,
            class: kind,
            cause,
            payload: &payload,
            attempt_number,
        });
        peer.send_request(sent, |connection| Request {
            connection,
            call,
            attempt_number,
            payload,
        });

        match self.clocks.timeout(self.id, deadline, response).await {
            Some(Ok(result)) => result,
            Some(Err(_)) => Err(RpcError::Broken),
            None => {
                peer.on_timeout(sent_at);
                Err(RpcError::Deadline)
            }
        }
    }

    fn peer(&self, to: HostId) -> Arc<Peer> {
        let mut peers = lock(&self.peers);
        let new = || {
            Arc::new(Peer {
                id: self.id,
                to,
                network: self.network.clone(),
                state: Mutex::default(),
            })
        };
        peers.entry(to).or_insert_with(new).clone()
    }

    /// Serves requests until the process crashes.
    ///
    /// # Errors
    /// Returns `AddrInUse` if the process is already serving.
    pub(crate) async fn serve(self: &Arc<Self>, handler: RpcHandler) -> io::Result<()> {
        if lock(&self.requests).is_some() {
            return Err(io::ErrorKind::AddrInUse.into());
        }

        let (requests, mut queue) = mpsc::unbounded_channel();
        *lock(&self.requests) = Some(requests);
        lock(&self.network.connections).register_process(self.id);

        while let Some(arrived) = queue.recv().await {
            match arrived {
                QueuedRequest::Frame(meta, request) => {
                    self.handle_remote(&handler, meta, Arc::unwrap_or_clone(request))
                }
                QueuedRequest::Local(kind, payload, caller) => self.handle_local(&handler, kind, payload, caller),
            }
        }

        Ok(())
    }

    /// Starts a task that handles a request from another host and sends the reply.
    fn handle_remote(self: &Arc<Self>, handler: &RpcHandler, meta: MessageMeta, request: Request) {
        let Request {
            connection,
            call,
            attempt_number,
            payload,
        } = request;
        let response = handler(RpcRequest {
            from: meta.from,
            kind: meta.class,
            payload,
        });

        let transport = self.clone();
        host_task::spawn_in_current_process(async move {
            if let Some(payload) = host_task::with_cause(meta.message, response).await {
                transport.reply(&meta, connection, attempt_number, Reply { call, payload });
            }
        });
    }

    /// Starts a task that handles a request from this host and passes the reply to `caller`.
    fn handle_local(
        &self,
        handler: &RpcHandler,
        kind: MessageKind,
        payload: Vec<u8>,
        caller: oneshot::Sender<Vec<u8>>,
    ) {
        let response = handler(RpcRequest {
            from: self.id,
            kind,
            payload,
        });

        host_task::spawn_in_current_process(async move {
            if let Some(payload) = response.await {
                // The caller may have stopped waiting.
                let _ = caller.send(payload);
            }
        });
    }

    /// Calls the handler on this host directly, without using a link. Returns `None` if no handler is serving or the
    /// handler does not reply.
    pub async fn call_local(&self, kind: MessageKind, payload: Vec<u8>) -> Option<Vec<u8>> {
        let (caller, response) = oneshot::channel();
        lock(&self.requests)
            .as_ref()?
            .send(QueuedRequest::Local(kind, payload, caller))
            .ok()?;
        response.await.ok()
    }

    fn reply(&self, request: &MessageMeta, connection: ConnectionId, attempt_number: Option<u64>, reply: Reply) {
        if self.network.processes.is_halted(self.id) {
            return;
        }

        let outgoing = OutgoingMessage {
            from: self.id,
            to: request.from,
            class: request.class.reply(),
            cause: Some(request.message),
            payload: &reply.payload,
            attempt_number,
        };
        let sent = self.network.record_send(outgoing);

        let body = ProtocolMessage::Rpc(RpcFrame::Reply(Arc::new(reply)));
        self.network.transmit(sent, self.network.frame_policy(connection), body);
    }

    /// Handles a frame that has arrived at this process.
    pub(super) fn deliver(&self, frame: RpcFrame, meta: &MessageMeta) {
        match frame {
            RpcFrame::Request(request) => self.deliver_request(request, meta),
            RpcFrame::Reply(reply) => self.deliver_reply(reply, meta),
            RpcFrame::Close(connection) => self.peer(meta.from).close(connection),
        }
    }

    fn deliver_request(&self, request: Arc<Request>, meta: &MessageMeta) {
        let recorder = self.network.context.recorder();
        match &*lock(&self.requests) {
            Some(requests) => {
                recorder.record(meta.to, meta.deliver_event());
                // A process that no longer serves leaves requests unanswered.
                let _ = requests.send(QueuedRequest::Frame(*meta, request));
            }
            None => recorder.record(meta.from, meta.drop_event(DropReason::Connection)),
        }
    }

    fn deliver_reply(&self, reply: Arc<Reply>, meta: &MessageMeta) {
        let &MessageMeta {
            from,
            to,
            message,
            class,
        } = meta;
        let recorder = self.network.context.recorder();

        match self.peer(from).on_reply(reply.call, recorder.now()) {
            Some(caller) => {
                recorder.record(to, meta.deliver_event());
                let _ = caller.send(Ok(Arc::unwrap_or_clone(reply).payload));
            }
            None => recorder.record(to, EventKind::Discard { from, message, class }),
        }
    }
}

/// A guard that removes a pending call when its future completes or is dropped.
struct PendingCallGuard<'a> {
    peer: &'a Peer,
    call: u64,
}

impl Drop for PendingCallGuard<'_> {
    fn drop(&mut self) {
        lock(&self.peer.state).waiting.remove(&self.call);
    }
}

/// The client-side state for one remote host: a single, lazily opened connection.
struct Peer {
    id: HostId,
    to: HostId,
    network: Arc<Network>,
    state: Mutex<PeerState>,
}

#[derive(Default)]
struct PeerState {
    /// The calls that are waiting for a reply.
    waiting: BTreeMap<u64, ResultSender>,
    connection: Connection,
    /// The length and end time of the backoff that follows the last failed connection attempt.
    backoff: Duration,
    backoff_until: TrueTime,
    last_received_at: TrueTime,
    consecutive_timeouts: u32,
}

impl PeerState {
    fn record_received(&mut self, now: TrueTime) {
        self.last_received_at = now;
        self.consecutive_timeouts = 0;
    }
}

#[derive(Default, Clone, PartialEq, Eq)]
enum Connection {
    #[default]
    None,
    /// The connection is being opened, and the listed calls are waiting for it.
    Opening(ConnectionId, Vec<u64>),
    Open(ConnectionId),
}

impl Peer {
    /// Sends a request, opening a connection if there is none. During the backoff between connection attempts, the call
    /// fails with `NotSent`.
    fn send_request(self: &Arc<Peer>, sent: SentMessage, build_request: impl FnOnce(ConnectionId) -> Request) {
        let mut state = lock(&self.state);
        let connection = match &state.connection {
            Connection::Open(connection_id) | Connection::Opening(connection_id, _) => *connection_id,
            Connection::None => lock(&self.network.connections).next_id(),
        };
        let request = build_request(connection);

        // Do not open a connection for a frame that is randomly lost. The sender sees only a timeout for such a frame.
        let refused_caller = if sent.decision.lost {
            None
        } else {
            match self.admit_call(&mut state, connection, request.call) {
                Admission::Admitted => None,
                Admission::Refused => state.waiting.remove(&request.call),
            }
        };
        drop(state);

        // The link gets even a lost or refused frame, and records why it is dropped.
        let body = ProtocolMessage::Rpc(RpcFrame::Request(Arc::new(request)));
        self.network.transmit(sent, self.network.frame_policy(connection), body);

        if let Some(caller) = refused_caller {
            let _ = caller.send(Err(RpcError::NotSent));
        }
    }

    /// Admits `call`: unless the connection is open, queues the call for it, and starts to connect if necessary.
    fn admit_call(self: &Arc<Peer>, state: &mut PeerState, connection: ConnectionId, call: u64) -> Admission {
        match &mut state.connection {
            Connection::Open(_) => {}
            Connection::Opening(_, calls) => calls.push(call),
            Connection::None => {
                if self.network.context.recorder().now() < state.backoff_until {
                    return Admission::Refused;
                }

                state.connection = Connection::Opening(connection, vec![call]);
                self.network.links.start_opening(self.id, self.to, connection);
                host_task::spawn_from_any_task(self.clone().connect(connection));
            }
        }

        Admission::Admitted
    }

    async fn connect(self: Arc<Peer>, connection_id: ConnectionId) {
        let timeout = CONNECT_TIMEOUT + self.network.round_trip_latency(self.id, self.to);
        let connected = self.network.connect(self.id, self.to, connection_id, timeout).await;

        let now = self.network.context.recorder().now();
        match connected {
            Ok(()) => self.on_connected(connection_id, now),
            Err(_) => self.on_connect_failure(connection_id, now),
        }
    }

    fn on_connected(&self, connection_id: ConnectionId, now: TrueTime) {
        let mut state = lock(&self.state);
        state.connection = Connection::Open(connection_id);
        state.backoff = Duration::ZERO;
        state.record_received(now);
    }

    /// Starts a backoff, and fails the calls that were waiting for the connection.
    fn on_connect_failure(&self, connection_id: ConnectionId, now: TrueTime) {
        let mut state = lock(&self.state);
        state.backoff = (state.backoff * 2).clamp(MIN_BACKOFF, MAX_BACKOFF);
        state.backoff_until = now + state.backoff;
        let connection = std::mem::take(&mut state.connection);
        drop(state);

        self.network.links.abandon(self.id, self.to, connection_id);

        let Connection::Opening(_, calls) = connection else {
            return;
        };
        for call in calls {
            let caller = lock(&self.state).waiting.remove(&call);
            if let Some(caller) = caller {
                let _ = caller.send(Err(RpcError::NotSent));
            }
        }
    }

    /// Handles a call timeout. A partition does not close a connection, so this method closes it after several
    /// consecutive timeouts during which nothing was received.
    fn on_timeout(&self, sent_at: TrueTime) {
        let mut state = lock(&self.state);
        if state.last_received_at >= sent_at {
            return;
        }

        state.consecutive_timeouts += 1;
        if let Connection::Open(connection_id) = state.connection
            && state.consecutive_timeouts >= MAX_CONSECUTIVE_TIMEOUTS
        {
            drop(state);
            self.close(connection_id);
        }
    }

    /// Records the arrival of a reply, and returns the channel of the waiting caller, if any.
    fn on_reply(&self, call: u64, now: TrueTime) -> Option<ResultSender> {
        let mut state = lock(&self.state);
        state.record_received(now);
        state.waiting.remove(&call)
    }

    /// Closes the connection and fails all calls that are waiting on it.
    fn close(&self, connection_id: ConnectionId) {
        let mut state = lock(&self.state);
        if state.connection != Connection::Open(connection_id) {
            return;
        }

        state.connection = Connection::None;
        state.consecutive_timeouts = 0;
        let broken = std::mem::take(&mut state.waiting);
        drop(state);

        self.network.disconnect(self.id, self.to, connection_id);
        for caller in broken.into_values() {
            let _ = caller.send(Err(RpcError::Broken));
        }
    }
}
