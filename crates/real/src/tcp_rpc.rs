//! RPCs of the built-in systems over real TCP, as a backend for
//! [`RpcTransport`](schism::host::rpc_transport::RpcTransport).
//!
//! Each frame has a four-byte length prefix. As in the simulator, each ordered pair of caller and callee has its own
//! connection. A connection is abandoned after consecutive timeouts, because during a partition TCP would keep
//! retransmitting with increasing backoff.

use schism::host::host_task;
use schism::host::ip_address::{host_address, host_at_address};
use schism::host::real_io::{RealTransport, RpcCall};
use schism::host::rpc_transport::{RpcError, RpcHandler, RpcRequest};
use schism::trace::{HostId, MessageKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, tcp::OwnedReadHalf, tcp::OwnedWriteHalf};
use tokio::sync::{mpsc, oneshot};

/// The port on which every node listens.
const PORT: u16 = 7000;
const CONNECT_TIMEOUT: Duration = Duration::from_millis(400);
/// The number of consecutive timeouts, with nothing received in between, after which a connection is abandoned.
const MAX_CONSECUTIVE_TIMEOUTS: u32 = 2;
/// The maximum frame size, which is far larger than a snapshot chunk.
const MAX_FRAME_BYTES: u32 = 64 << 20;
/// The size of the listen queue.
const BACKLOG: u32 = 64;

/// A function that opens a socket in the network namespace of a host.
pub(crate) type SocketFactory = Box<dyn Fn(HostId) -> io::Result<TcpSocket> + Send + Sync>;

/// An RPC client and server over TCP.
pub(crate) struct TcpRpc {
    open_socket: SocketFactory,
    next_call_id: AtomicU64,
    peers: Mutex<BTreeMap<(HostId, HostId), Arc<Peer>>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct RequestFrame {
    call: u64,
    kind: MessageKind,
    payload: Vec<u8>,
}

#[derive(Debug, Serialize, Deserialize)]
struct ResponseFrame {
    call: u64,
    payload: Vec<u8>,
}

/// The connection slot for one pair of caller and callee.
#[derive(Default)]
struct Peer {
    /// The open connection. The lock is held while connecting, so that concurrent calls wait.
    connection: tokio::sync::Mutex<Option<Arc<Connection>>>,
}

struct Connection {
    outgoing: mpsc::UnboundedSender<Vec<u8>>,
    state: Mutex<ConnectionState>,
}

#[derive(Default)]
struct ConnectionState {
    pending: BTreeMap<u64, oneshot::Sender<Vec<u8>>>,
    /// The number of frames received so far.
    received: u64,
    consecutive_timeouts: u32,
    is_closed: bool,
}

impl Connection {
    fn state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the connection as closed and fails all pending calls.
    fn close(&self) {
        let mut state = self.state();
        state.is_closed = true;
        state.pending.clear();
    }
}

/// Removes a pending call when its future completes or is dropped.
struct PendingCallGuard<'a> {
    connection: &'a Connection,
    call: u64,
}

impl Drop for PendingCallGuard<'_> {
    fn drop(&mut self) {
        self.connection.state().pending.remove(&self.call);
    }
}

impl TcpRpc {
    /// Creates an endpoint that obtains its sockets from the given factory.
    pub(crate) fn new(open_socket: SocketFactory) -> TcpRpc {
        TcpRpc { open_socket, next_call_id: AtomicU64::new(1), peers: Mutex::default() }
    }

    /// Returns the connection between two hosts, opening it if necessary.
    async fn connection(&self, from: HostId, to: HostId) -> io::Result<Arc<Connection>> {
        let peer = {
            let mut peers = self.peers.lock().unwrap_or_else(PoisonError::into_inner);
            peers.entry((from, to)).or_default().clone()
        };
        let mut slot = peer.connection.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.state().is_closed) {
            return Ok(connection.clone());
        }
        let socket = (self.open_socket)(from)?;
        socket.set_nodelay(true)?;
        let connecting = socket.connect((host_address(to), PORT).into());
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await??;
        let (reader, writer) = stream.into_split();
        let (outgoing, queue) = mpsc::unbounded_channel();
        let connection = Arc::new(Connection { outgoing, state: Mutex::default() });
        tokio::task::spawn_local(write_frames(writer, queue));
        tokio::task::spawn_local(receive_responses(reader, connection.clone()));
        *slot = Some(connection.clone());
        Ok(connection)
    }

    async fn send_request(&self, call: RpcCall) -> Result<Vec<u8>, RpcError> {
        let RpcCall { from, to, kind, payload, deadline } = call;
        let deadline_at = tokio::time::Instant::now() + deadline;
        let connected = tokio::time::timeout_at(deadline_at, self.connection(from, to)).await;
        let connection = connected.ok().and_then(Result::ok).ok_or(RpcError::NotSent)?;
        let call = self.next_call_id.fetch_add(1, Ordering::Relaxed);
        let (response_tx, response_rx) = oneshot::channel();
        let received = {
            let mut state = connection.state();
            state.pending.insert(call, response_tx);
            state.received
        };
        let _guard = PendingCallGuard { connection: &connection, call };
        connection.outgoing.send(encode_frame(&RequestFrame { call, kind, payload })).map_err(|_| RpcError::NotSent)?;
        match tokio::time::timeout_at(deadline_at, response_rx).await {
            Ok(Ok(payload)) => Ok(payload),
            Ok(Err(_)) => Err(RpcError::Broken),
            Err(_) => {
                let mut state = connection.state();
                state.consecutive_timeouts =
                    if state.received == received { state.consecutive_timeouts + 1 } else { 0 };
                let is_dead = state.consecutive_timeouts >= MAX_CONSECUTIVE_TIMEOUTS;
                drop(state);
                if is_dead {
                    connection.close();
                }
                Err(RpcError::Deadline)
            }
        }
    }

    async fn accept_loop(&self, host: HostId, handler: RpcHandler) -> io::Result<()> {
        let listener = self.listen(host)?;
        loop {
            let (stream, peer) = listener.accept().await?;
            let SocketAddr::V4(peer) = peer else { continue };
            stream.set_nodelay(true)?;
            let serving = serve_connection(stream, host_at_address(*peer.ip()), handler.clone());
            host_task::spawn(host_task::current_host(), serving);
        }
    }

    fn listen(&self, host: HostId) -> io::Result<TcpListener> {
        let socket = (self.open_socket)(host)?;
        // Connections of a killed process may still occupy the port.
        socket.set_reuseaddr(true)?;
        socket.bind(SocketAddr::new(IpAddr::V4(host_address(host)), PORT))?;
        socket.listen(BACKLOG)
    }
}

impl RealTransport for TcpRpc {
    fn call(&self, call: RpcCall) -> Pin<Box<dyn Future<Output = Result<Vec<u8>, RpcError>> + Send + '_>> {
        Box::pin(self.send_request(call))
    }

    fn serve(&self, host: HostId, handler: RpcHandler) -> Pin<Box<dyn Future<Output = io::Result<()>> + '_>> {
        Box::pin(self.accept_loop(host, handler))
    }
}

fn encode_frame<T: Serialize>(content: &T) -> Vec<u8> {
    let mut bytes = vec![0; 4];
    bytes.extend(postcard::to_stdvec(content).expect("frames always serialize"));
    let length = (bytes.len() - 4) as u32;
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    bytes
}

/// Reads and decodes the next frame.
async fn read_frame<T: DeserializeOwned>(reader: &mut OwnedReadHalf) -> io::Result<T> {
    let length = reader.read_u32().await?;
    if length > MAX_FRAME_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length as usize];
    reader.read_exact(&mut bytes).await?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}

/// Writes queued frames until the queue closes or the connection breaks.
async fn write_frames(mut writer: OwnedWriteHalf, mut queue: mpsc::UnboundedReceiver<Vec<u8>>) {
    while let Some(bytes) = queue.recv().await {
        if writer.write_all(&bytes).await.is_err() {
            return;
        }
    }
}

/// Dispatches responses to pending calls until the connection breaks or is abandoned.
async fn receive_responses(mut reader: OwnedReadHalf, connection: Arc<Connection>) {
    while let Ok(ResponseFrame { call, payload }) = read_frame(&mut reader).await {
        let mut state = connection.state();
        (state.received, state.consecutive_timeouts) = (state.received + 1, 0);
        if state.is_closed {
            break;
        }
        if let Some(response_tx) = state.pending.remove(&call) {
            // The caller may have given up.
            let _ = response_tx.send(payload);
        }
    }
    connection.close();
}

/// Handles the requests on one connection.
async fn serve_connection(stream: TcpStream, from: HostId, handler: RpcHandler) {
    let (mut reader, writer) = stream.into_split();
    let (outgoing, queue) = mpsc::unbounded_channel();
    tokio::task::spawn_local(write_frames(writer, queue));
    while let Ok(RequestFrame { call, kind, payload }) = read_frame(&mut reader).await {
        let response = handler(RpcRequest { from, kind, payload });
        let outgoing = outgoing.clone();
        host_task::spawn(host_task::current_host(), async move {
            if let Some(payload) = response.await {
                // The connection may have broken in the meantime.
                let _ = outgoing.send(encode_frame(&ResponseFrame { call, payload }));
            }
        });
    }
}
