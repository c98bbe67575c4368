//! A flush callback that runs a closure when a log storage reports that entries are durable.
//!
//! Outside openraft, the only way to create a flush callback is to have it send the result through a channel. A task
//! that received from this channel would run only after the tasks that the storage had woken earlier, so the trace
//! would record events out of order. To avoid this, the closure runs in the channel's waker, at the moment when the
//! storage invokes the callback.

use openraft::RaftTypeConfig;
use openraft::storage::IOFlushed;
use openraft::type_config::TypeConfigExt;
use send_wrapper::SendWrapper;
use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

type FlushHandler = Box<dyn FnOnce(io::Result<()>)>;

/// A waker that holds the receiving end of the channel and the handler for its result, until the handler has run.
struct FlushWaker<R> {
    /// A waker must be `Send`, which these are not with openraft's `single-threaded` feature.
    pending: SendWrapper<RefCell<Option<PendingFlush<R>>>>,
}

struct PendingFlush<R> {
    receiver: R,
    handler: FlushHandler,
}

impl<R: Future<Output = Result<io::Result<()>, E>> + Unpin + 'static, E> FlushWaker<R> {
    /// Runs the handler if the result has arrived. Otherwise, registers this waker with the channel.
    fn poll_result(self: &Arc<Self>) {
        let waker = Waker::from(self.clone());
        let mut pending = self.pending.borrow_mut();
        let Some(flush) = pending.as_mut() else { return };

        // Bypass the running task's cooperative budget. If the budget were exhausted, tokio would invoke this waker
        // again in an endless loop.
        let mut receiver = tokio::task::unconstrained(&mut flush.receiver);
        let Poll::Ready(result) = Pin::new(&mut receiver).poll(&mut Context::from_waker(&waker)) else {
            return;
        };

        let Some(flush) = pending.take() else { return };
        drop(pending);

        // If the storage drops the callback, there is no result to report.
        if let Ok(result) = result {
            (flush.handler)(result);
        }
    }
}

impl<R: Future<Output = Result<io::Result<()>, E>> + Unpin + 'static, E> Wake for FlushWaker<R> {
    fn wake(self: Arc<Self>) {
        self.poll_result();
    }
}

/// Returns a callback that passes the flush result to `handler`.
pub(super) fn flush_callback<C: RaftTypeConfig>(handler: impl FnOnce(io::Result<()>) + 'static) -> IOFlushed<C> {
    let (sender, receiver) = C::oneshot();
    let flush = PendingFlush {
        receiver,
        handler: Box::new(handler),
    };
    let waker = Arc::new(FlushWaker {
        pending: SendWrapper::new(RefCell::new(Some(flush))),
    });
    waker.poll_result();
    IOFlushed::signal(sender)
}
