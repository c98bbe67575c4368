//! Applies `slow_disk` faults and random delays to a log that is flushed in the background.
//!
//! openraft neither replicates nor reads responses while it waits for `append`. A slow disk must therefore delay the
//! flush callback, and not that call.

use openraft::type_config::TypeConfigExt;
use openraft::{OptionalSend, RaftTypeConfig};
use schism_sim::host::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;

/// The flush callbacks that are delayed. They run in the order in which the storage invoked them.
#[derive(Clone, Default)]
pub(super) struct DelayedFlushes {
    /// Receives a message when the last of them has run.
    last: Arc<Mutex<Option<oneshot::Receiver<()>>>>,
}

impl DelayedFlushes {
    /// Runs `callback` after `delay` of true time, and after all earlier callbacks.
    pub(super) fn push<C: RaftTypeConfig>(&self, delay: Duration, callback: impl FnOnce() + OptionalSend + 'static) {
        let last = lock(&self.last).take();
        let still_delayed = last.filter(|completion| completion.is_empty());
        if delay.is_zero() && still_delayed.is_none() {
            return callback();
        }

        let (completed, completion) = oneshot::channel();
        *lock(&self.last) = Some(completion);

        // These channels close only when the process ends.
        drop(C::spawn(async move {
            tokio::time::sleep(delay).await;
            if let Some(previous) = still_delayed {
                let _ = previous.await;
            }
            callback();
            let _ = completed.send(());
        }));
    }

    /// Waits until all callbacks so far have run.
    pub(super) async fn drain<C: RaftTypeConfig>(&self) {
        let (drained, completion) = oneshot::channel();
        self.push::<C>(Duration::ZERO, move || drop(drained));
        let _: Result<(), _> = completion.await;
    }
}
