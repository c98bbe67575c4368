//! Adapts the asynchronous sockets of the simulated network to system calls.

use super::readiness::{READABLE, to_errno};
use crate::wait_queue::WaitQueue;
use nix::errno::Errno;
use nix::poll::PollFlags;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// The address of a socket that is not bound.
pub(super) const UNBOUND: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// The future of the next connection or datagram.
pub(super) type Arrival<T> = Pin<Box<dyn Future<Output = io::Result<T>>>>;

/// Returns the result of an operation that is asynchronous only to match tokio's signature, such as `bind`.
pub(super) fn complete<T>(operation: impl Future<Output = io::Result<T>>) -> Result<T, Errno> {
    match pin!(operation).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result.map_err(|error| to_errno(error.kind())),
        Poll::Pending => unreachable!("the operation should not wait"),
    }
}

/// The connections or datagrams that arrive at a port. It has no task, so that dropping it frees the port at once.
pub(super) struct Incoming<T> {
    receive: Box<dyn Fn() -> Arrival<T>>,
    arrival: Arrival<T>,
    first: Option<Result<T, Errno>>,
    waiters: Arc<WaitQueue>,
}

impl<T> Incoming<T> {
    pub(super) fn new(receive: impl Fn() -> Arrival<T> + 'static) -> Incoming<T> {
        Incoming {
            arrival: receive(),
            receive: Box::new(receive),
            first: None,
            waiters: Arc::default(),
        }
    }

    pub(super) fn peek(&mut self) -> Option<&Result<T, Errno>> {
        if self.first.is_none() {
            let waker = Waker::from(self.waiters.clone());
            if let Poll::Ready(item) = self.arrival.as_mut().poll(&mut Context::from_waker(&waker)) {
                self.first = Some(item.map_err(|error| to_errno(error.kind())));
                self.arrival = (self.receive)();
            }
        }
        self.first.as_ref()
    }

    pub(super) fn take(&mut self) -> Option<Result<T, Errno>> {
        self.peek()?;
        let first = self.first.take();
        // Only a future that has been polled reports the next arrival.
        if self.peek().is_some() {
            self.waiters.notify();
        }
        first
    }

    /// Returns the item that has already left the queue of the simulated socket, because it was polled for.
    pub(super) fn prefetched(&mut self) -> Option<&mut T> {
        self.first.as_mut()?.as_mut().ok()
    }

    /// Returns whether an item has arrived, and wakes `waker` when that may have changed.
    pub(super) fn poll(&mut self, waker: &Waker) -> PollFlags {
        self.waiters.register(waker);
        match self.peek() {
            Some(Ok(_)) => READABLE,
            Some(Err(_)) => PollFlags::POLLERR,
            None => PollFlags::empty(),
        }
    }
}

impl<T> Drop for Incoming<T> {
    fn drop(&mut self) {
        self.waiters.notify();
    }
}
