//! A flush callback that runs a closure when a log storage reports that entries are durable.

use crate::immediate_task;
use openraft::RaftTypeConfig;
use openraft::storage::IOFlushed;
use openraft::type_config::TypeConfigExt;
use send_wrapper::SendWrapper;
use std::io;

/// Returns a callback that passes the flush result to `handler`, at the moment when the storage invokes it.
pub(super) fn flush_callback<C: RaftTypeConfig>(handler: impl FnOnce(io::Result<()>) + 'static) -> IOFlushed<C> {
    let (sender, receiver) = C::oneshot();

    // A waker must be `Send`, which the channel is not with openraft's `single-threaded` feature.
    immediate_task::spawn(SendWrapper::new(async move {
        // If the storage drops the callback, there is no result to report.
        if let Ok(result) = receiver.await {
            handler(result);
        }
    }));
    IOFlushed::signal(sender)
}
