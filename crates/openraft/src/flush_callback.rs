//! A flush callback that runs a closure when a log storage reports that entries are durable.
//!
//! Outside openraft, the only way to create a flush callback is to have it send the result through a channel. A task
//! that received from this channel would run only after the tasks that the storage had woken earlier, so the trace
//! would record events out of order. To avoid this, the closure runs in the channel's waker, at the moment when the
//! storage invokes the callback.

use openraft_0_10::RaftTypeConfig;
use openraft_0_10::storage::IOFlushed;
use openraft_0_10::type_config::TypeConfigExt;
use openraft_0_10::type_config::alias::OneshotReceiverOf;
use schism::host::lock;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

type FlushHandler = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The receiving end of the channel, and the handler for its result.
type PendingFlush<C> = (OneshotReceiverOf<C, io::Result<()>>, FlushHandler);

/// A waker that runs the handler. Holds `None` once the handler has run.
struct FlushWaker<C: RaftTypeConfig>(Mutex<Option<PendingFlush<C>>>);

impl<C: RaftTypeConfig> FlushWaker<C> {
    fn poll_result(self: &Arc<Self>) {
        let waker = Waker::from(self.clone());
        let mut waiting = lock(&self.0);
        let Some((receiver, _)) = waiting.as_mut() else { return };
        // Bypass the running task's cooperative budget. If the budget were exhausted, tokio would invoke this waker
        // again in an endless loop.
        let mut receiver = tokio::task::unconstrained(receiver);
        let Poll::Ready(result) = Pin::new(&mut receiver).poll(&mut Context::from_waker(&waker)) else { return };
        let done = waiting.take();
        drop(waiting);
        // If the storage drops the callback, there is no result to report.
        if let (Some((_, handler)), Ok(result)) = (done, result) {
            handler(result);
        }
    }
}

impl<C: RaftTypeConfig> Wake for FlushWaker<C> {
    fn wake(self: Arc<Self>) {
        self.poll_result();
    }
}

/// Returns a callback that passes the flush result to `handler`.
pub(crate) fn flush_callback<C: RaftTypeConfig>(handler: impl FnOnce(io::Result<()>) + Send + 'static) -> IOFlushed<C> {
    let (sender, receiver) = C::oneshot();
    let waiting: Arc<FlushWaker<C>> = Arc::new(FlushWaker(Mutex::new(Some((receiver, Box::new(handler))))));
    waiting.poll_result();
    IOFlushed::signal(sender)
}
