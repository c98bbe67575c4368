//! JSON lines over TCP.
//!
//! A node sends its messages, including responses, over one outgoing connection per peer. Delivery is not guaranteed,
//! because Raft repeats whatever is lost. A client opens a connection for each attempt.

use crate::messages::{Command, Envelope, Frame, Reply};
use schism::net::{TcpListener, TcpStream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const PORT: u16 = 7000;
const QUEUE_CAPACITY: usize = 256;
const RECONNECT_DELAY: Duration = Duration::from_millis(50);

/// How long connecting or writing to a peer may take before the connection is abandoned.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);

/// An input for the node.
pub enum Event {
    Peer(Envelope),
    /// A command and the channel for its reply. Dropping the channel closes the client's connection.
    Client(Command, oneshot::Sender<Reply>),
}

/// A node's listener and connections. Dropping the transport closes all of them.
pub struct Transport {
    outboxes: BTreeMap<String, mpsc::Sender<Envelope>>,
    inbox: mpsc::Receiver<Event>,
    _tasks: JoinSet<()>,
}

impl Transport {
    /// Starts to listen, and to connect to `peers`.
    pub async fn start(peers: &[String]) -> io::Result<Transport> {
        let listener = TcpListener::bind(("0.0.0.0", PORT)).await?;
        let (events, inbox) = mpsc::channel(QUEUE_CAPACITY);
        let mut tasks = JoinSet::new();
        tasks.spawn(accept_connections(listener, events));

        let mut outboxes = BTreeMap::new();
        for peer in peers {
            let (outbox, queue) = mpsc::channel(QUEUE_CAPACITY);
            outboxes.insert(peer.clone(), outbox);
            tasks.spawn(maintain_connection(peer.clone(), queue));
        }

        Ok(Transport {
            outboxes,
            inbox,
            _tasks: tasks,
        })
    }

    /// Queues a message for `peer`, or discards it if the queue is full.
    pub fn send(&self, peer: &str, envelope: Envelope) {
        if let Some(outbox) = self.outboxes.get(peer) {
            let _ = outbox.try_send(envelope);
        }
    }

    /// Waits for the next event. Fails if the listener has failed.
    pub async fn receive(&mut self) -> io::Result<Event> {
        self.inbox
            .recv()
            .await
            .ok_or_else(|| io::Error::other("the listener failed"))
    }
}

/// Opens a connection to a node.
pub async fn connect(node: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect((node, PORT)).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Sends a client's command and waits for the reply.
pub async fn request(mut stream: TcpStream, command: Command) -> io::Result<Reply> {
    write_line(&mut stream, &Frame::Client(command)).await?;
    read_line(&mut BufReader::new(stream)).await
}

async fn accept_connections(listener: TcpListener, events: mpsc::Sender<Event>) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(serve(stream, events.clone()));

        // Release the tasks of connections that have ended.
        while connections.try_join_next().is_some() {}
    }
}

/// Passes the frames of an incoming connection to the node, until the connection ends.
async fn serve(stream: TcpStream, events: mpsc::Sender<Event>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        match read_line(&mut stream).await? {
            Frame::Peer(envelope) => events.send(Event::Peer(envelope)).await.map_err(io::Error::other)?,
            Frame::Client(command) => {
                let (client, reply) = oneshot::channel();
                events
                    .send(Event::Client(command, client))
                    .await
                    .map_err(io::Error::other)?;

                let reply = reply.await.map_err(io::Error::other)?;
                write_line(&mut stream, &reply).await?;
            }
        }
    }
}

/// Sends queued messages to `peer`, and reconnects after any failure.
async fn maintain_connection(peer: String, mut queue: mpsc::Receiver<Envelope>) {
    loop {
        if let Ok(Ok(stream)) = timeout(PEER_TIMEOUT, connect(&peer)).await {
            forward(stream, &mut queue).await;
        }

        // Messages that accumulated while the peer was unreachable are out of date.
        while queue.try_recv().is_ok() {}
        sleep(RECONNECT_DELAY).await;
    }
}

/// Writes queued messages to a connection until it fails.
async fn forward(mut stream: TcpStream, queue: &mut mpsc::Receiver<Envelope>) {
    loop {
        let frame = tokio::select! {
            Some(envelope) = queue.recv() => Frame::Peer(envelope),
            // The peer never writes to this connection, so a read completes only when the connection ends.
            _ = stream.read_u8() => return,
        };
        let Ok(Ok(())) = timeout(PEER_TIMEOUT, write_line(&mut stream, &frame)).await else {
            return;
        };
    }
}

async fn write_line(stream: &mut (impl AsyncWrite + Unpin), value: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    stream.write_all(&line).await
}

/// Reads one value. Fails at the end of the stream, because an empty or partial line is not valid JSON.
async fn read_line<T: DeserializeOwned>(stream: &mut BufReader<TcpStream>) -> io::Result<T> {
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}
