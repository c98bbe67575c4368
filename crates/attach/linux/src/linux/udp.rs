//! A UDP socket of a process.

use super::incoming::{Incoming, UNBOUND, complete};
use super::readiness::{ShutDown, socket_events};
use crate::pipe::ReadMode;
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::poll::PollFlags;
use schism_sim::net;
use schism_sim::network::stream::Readiness;
use std::net::SocketAddr;
use std::rc::Rc;
use std::task::Waker;

/// The largest payload of a UDP datagram over IPv4.
const MAX_PAYLOAD_BYTES: usize = 65_507;

/// A datagram and its sender.
type Datagram = (Vec<u8>, SocketAddr);

/// A UDP socket, which is bound on first use.
#[derive(Default)]
pub(super) struct UdpSocket {
    bound: Option<BoundSocket>,
    receive_buffer_bytes: Option<usize>,
    /// Whether the socket was bound by its first use, and not by the program.
    is_bound_implicitly: bool,
    shut_down: ShutDown,
    /// Notified when the socket is bound, disconnected or shut down.
    waiters: WaitQueue,
}

struct BoundSocket {
    socket: Rc<net::UdpSocket>,
    incoming: Incoming<Datagram>,
}

impl UdpSocket {
    pub(super) fn bind(&mut self, address: SocketAddr) -> Result<(), Errno> {
        if self.bound.is_some() {
            return Err(Errno::EINVAL);
        }

        let socket = Rc::new(complete(net::UdpSocket::bind(address))?);
        if let Some(bytes) = self.receive_buffer_bytes {
            socket.set_receive_buffer(bytes);
        }

        let receiver = socket.clone();
        let incoming = Incoming::new(move || {
            let receiver = receiver.clone();
            Box::pin(async move {
                let mut bytes = vec![0; MAX_PAYLOAD_BYTES];
                let (length, from) = receiver.recv_from(&mut bytes).await?;
                bytes.truncate(length);
                Ok((bytes, from))
            })
        });

        self.bound = Some(BoundSocket { socket, incoming });
        self.waiters.notify();
        Ok(())
    }

    fn socket(&mut self) -> Result<&net::UdpSocket, Errno> {
        if self.bound.is_none() {
            self.bind(UNBOUND)?;
            self.is_bound_implicitly = true;
        }
        Ok(&self.bound.as_ref().ok_or(Errno::EINVAL)?.socket)
    }

    pub(super) fn connect(&mut self, peer: SocketAddr) -> Result<(), Errno> {
        complete(self.socket()?.connect(peer))
    }

    /// Forgets the peer. A socket that the program has not bound also loses its port, with the unread datagrams.
    pub(super) fn disconnect(&mut self) {
        if std::mem::take(&mut self.is_bound_implicitly) {
            self.bound = None;
        } else if let Some(bound) = &self.bound {
            bound.socket.disconnect();
        }
    }

    /// Ends reads or writes. That takes effect even if the call fails because there is no peer, so programs use it to
    /// wake a thread that receives.
    pub(super) fn shutdown(&mut self, directions: ShutDown) -> Result<(), Errno> {
        self.shut_down.reads |= directions.reads;
        self.shut_down.writes |= directions.writes;
        self.waiters.notify();
        self.peer_address().map(drop)
    }

    /// Sends a datagram to `to`, or else to the connected peer.
    pub(super) fn send(&mut self, bytes: &[u8], to: Option<SocketAddr>) -> Result<usize, Errno> {
        if bytes.len() > MAX_PAYLOAD_BYTES {
            return Err(Errno::EMSGSIZE);
        }
        self.socket()?;
        let to = to.or(self.peer_address().ok()).ok_or(Errno::EDESTADDRREQ)?;
        if let Some(error) = self.take_error() {
            return Err(error);
        }
        if self.shut_down.writes {
            return Err(Errno::EPIPE);
        }

        complete(self.socket()?.send_to(bytes, to))
    }

    pub(super) fn take_error(&mut self) -> Option<Errno> {
        let incoming = &mut self.bound.as_mut()?.incoming;
        if incoming.peek()?.is_ok() {
            return None;
        }
        incoming.take()?.err()
    }

    pub(super) fn set_receive_buffer(&mut self, bytes: usize) {
        self.receive_buffer_bytes = Some(bytes);
        if let Some(bound) = &self.bound {
            bound.socket.set_receive_buffer(bytes);
        }
    }

    pub(super) fn receive(&mut self, mode: ReadMode) -> Result<Datagram, Errno> {
        if let Some(error) = self.take_error() {
            return Err(error);
        }

        let incoming = &mut self.bound.as_mut().ok_or(Errno::EAGAIN)?.incoming;
        let next = match mode {
            ReadMode::Peek => incoming.peek().cloned(),
            ReadMode::Consume => incoming.take(),
        };
        next.unwrap_or(Err(Errno::EAGAIN))
    }

    /// Returns the length of the first datagram, or 0.
    pub(super) fn unread_bytes(&mut self) -> usize {
        match self.bound.as_mut().and_then(|bound| bound.incoming.peek()) {
            Some(Ok((bytes, _))) => bytes.len(),
            _ => 0,
        }
    }

    pub(super) fn local_address(&self) -> SocketAddr {
        self.bound
            .as_ref()
            .and_then(|bound| bound.socket.local_addr().ok())
            .unwrap_or(UNBOUND)
    }

    pub(super) fn peer_address(&self) -> Result<SocketAddr, Errno> {
        self.bound
            .as_ref()
            .and_then(|bound| bound.socket.peer_addr().ok())
            .ok_or(Errno::ENOTCONN)
    }

    /// Returns the current events, and wakes `waker` when they may have changed.
    pub(super) fn poll(&mut self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        let events = socket_events(Readiness {
            has_data: false,
            has_room: true,
            is_read_closed: self.shut_down.reads,
            is_write_closed: self.shut_down.writes,
            has_error: false,
        });
        match &mut self.bound {
            Some(bound) => events | bound.incoming.poll(waker),
            None => events,
        }
    }
}
