//! A UDP socket of a process.

use super::incoming::{Incoming, UNBOUND, complete};
use super::readiness::WRITABLE;
use crate::pipe::ReadMode;
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::poll::PollFlags;
use schism_sim::net;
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
    /// The threads that wait for a datagram while the socket is not bound.
    early_waiters: WaitQueue,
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
        self.early_waiters.notify();
        Ok(())
    }

    fn socket(&mut self) -> Result<&net::UdpSocket, Errno> {
        if self.bound.is_none() {
            self.bind(UNBOUND)?;
        }
        Ok(&self.bound.as_ref().ok_or(Errno::EINVAL)?.socket)
    }

    pub(super) fn connect(&mut self, peer: SocketAddr) -> Result<(), Errno> {
        complete(self.socket()?.connect(peer))
    }

    /// Sends a datagram to `to`, or else to the connected peer.
    pub(super) fn send(&mut self, bytes: &[u8], to: Option<SocketAddr>) -> Result<usize, Errno> {
        if bytes.len() > MAX_PAYLOAD_BYTES {
            return Err(Errno::EMSGSIZE);
        }
        let to = to.or(self.peer_address().ok()).ok_or(Errno::EDESTADDRREQ)?;
        if let Some(error) = self.take_error() {
            return Err(error);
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
        let Some(bound) = &mut self.bound else {
            self.early_waiters.register(waker);
            return WRITABLE;
        };
        bound.incoming.poll(waker) | WRITABLE
    }
}
