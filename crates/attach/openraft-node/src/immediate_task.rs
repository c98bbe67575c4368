//! A task that runs in its own waker, and so on the thread that wakes it.
//!
//! Outside openraft, a flush callback or a responder can only send its result through a channel. An ordinary task that
//! received from this channel would run only after the tasks that the storage had woken earlier, and so see the results
//! out of order.

use futures_util::future::BoxFuture;
use schism_sim::host::lock;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};

/// The future, until it has completed.
struct ImmediateTask(Mutex<Option<BoxFuture<'static, ()>>>);

impl Wake for ImmediateTask {
    fn wake(self: Arc<Self>) {
        let waker = Waker::from(self.clone());
        let mut slot = lock(&self.0);

        if let Some(future) = &mut *slot
            && future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready()
        {
            *slot = None;
        }
    }
}

/// Polls `future` now, and whenever it is woken. It must not wake itself.
pub fn spawn(future: impl Future<Output = ()> + Send + 'static) {
    // If the running task had exhausted its cooperative budget, tokio would wake this one in an endless loop.
    let future = Box::pin(tokio::task::unconstrained(future));
    Arc::new(ImmediateTask(Mutex::new(Some(future)))).wake();
}
