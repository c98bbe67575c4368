//! What is to be done when a log storage says that entries are durable.
//!
//! openraft makes the callback for that itself. Others can only make one that sends the result through a channel. A task at the
//! other end would learn of it after tasks that the storage woke up before, and the trace would have another order than the events. So
//! the work is done by the channel's waker, while the storage makes its call.

use openraft_0_10::RaftTypeConfig;
use openraft_0_10::storage::IOFlushed;
use openraft_0_10::type_config::TypeConfigExt;
use openraft_0_10::type_config::alias::OneshotReceiverOf;
use schism::host::lock;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

type Then = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The end of the channel, and what is done with the result.
type Awaited<C> = (OneshotReceiverOf<C, io::Result<()>>, Then);

/// Nothing once that has been done.
struct Waiting<C: RaftTypeConfig>(Mutex<Option<Awaited<C>>>);

impl<C: RaftTypeConfig> Waiting<C> {
    fn look(self: &Arc<Self>) {
        let waker = Waker::from(self.clone());
        let mut waiting = lock(&self.0);
        let Some((receiver, _)) = waiting.as_mut() else { return };
        // Outside of the running task's budget: without any left, tokio would wake this at once, again and again.
        let mut receiver = tokio::task::unconstrained(receiver);
        let Poll::Ready(result) = Pin::new(&mut receiver).poll(&mut Context::from_waker(&waker)) else { return };
        let done = waiting.take();
        drop(waiting);
        // A storage that drops its callback has said nothing.
        if let (Some((_, then)), Ok(result)) = (done, result) {
            then(result);
        }
    }
}

impl<C: RaftTypeConfig> Wake for Waiting<C> {
    fn wake(self: Arc<Self>) {
        self.look();
    }
}

/// A callback that calls `then`.
pub(crate) fn flushed<C: RaftTypeConfig>(then: impl FnOnce(io::Result<()>) + Send + 'static) -> IOFlushed<C> {
    let (sender, receiver) = C::oneshot();
    let waiting: Arc<Waiting<C>> = Arc::new(Waiting(Mutex::new(Some((receiver, Box::new(then))))));
    waiting.look();
    IOFlushed::signal(sender)
}
