//! Tasks that belong to a host and do not run while the host is paused.
//!
//! All tasks are started with `spawn_local`. Tokio assigns `tokio::spawn` tasks to shards by a process-global ID, and
//! drops them shard by shard. With `tokio::spawn`, the effects of a crash would therefore depend on how many tasks the
//! OS process had spawned earlier.

use super::task_owner::{CurrentOwnerGuard, NO_CURRENT_HOST, TaskOwner, current_owner};
use super::task_reordering::RandomYield;
use super::{output_attribution, panic_capture};
use schism_trace::MessageId;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::JoinHandle;

/// The main future of a simulated process, which runs until the process crashes.
pub type ProcessFuture = Pin<Box<dyn Future<Output = ()>>>;

/// The delay before a supervisor restarts a process that exited or panicked. It doubles while the process keeps
/// ending at once, until a fault ends.
pub const RESTART_DELAY: Duration = Duration::from_secs(1);

tokio::task_local! {
    static CAUSE: MessageId;
}

/// Returns the message that the running task is handling, if any.
pub fn current_cause() -> Option<MessageId> {
    CAUSE.try_with(|cause| *cause).ok()
}

/// Runs `future` as the handler of `message`. Every message that `future` sends is recorded as having been caused by
/// `message`.
pub(crate) async fn with_cause<F: Future>(message: MessageId, future: F) -> F::Output {
    CAUSE.scope(message, future).await
}

/// Spawns a task in the process of `owner`.
///
/// # Panics
/// Panics if called from a task of another host, because the new task would use that host's runtime and clock and end
/// with its process.
pub(crate) fn spawn<F>(owner: Arc<dyn TaskOwner>, future: F) -> JoinHandle<F::Output>
where
    F: Future + 'static,
    F::Output: 'static,
{
    let id = owner.id();
    let spawner = current_owner().map_or(id, |current| current.id());
    assert!(
        spawner == id,
        "a task on host {spawner} cannot spawn a task on another host (Host({id}))"
    );

    tokio::task::spawn_local(HostTask::<F::Output> {
        current: Some(owner.clone()),
        owner,
        yielder: RandomYield::default(),
        future: Some(Box::pin(future)),
    })
}

/// Spawns a task in the process of the running task.
///
/// # Panics
/// Panics if the running task does not belong to a host.
pub(crate) fn spawn_in_current_process<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    spawn(current_owner().expect(NO_CURRENT_HOST), future)
}

/// Like [`spawn_in_current_process`], but also works in a task of `tokio::spawn`, which cannot start a local one. Only a
/// host with its own runtime has such tasks.
pub(crate) fn spawn_from_any_task(future: impl Future<Output = ()> + Send + 'static) {
    let owner = current_owner().expect(NO_CURRENT_HOST);
    if owner.processes().context().recorder().is_polling_host_task() {
        spawn(owner, future);
    } else {
        #[expect(clippy::disallowed_methods, reason = "the process already uses it")]
        tokio::spawn(future);
    }
}

/// A future that belongs to a host and is not polled while the host is paused. The inner future is boxed so that the
/// task machinery is compiled once per output type, not once per task.
struct HostTask<T> {
    owner: Arc<dyn TaskOwner>,
    /// A second handle to the owner. It is swapped with the current owner for the duration of each poll.
    current: Option<Arc<dyn TaskOwner>>,
    yielder: RandomYield,
    /// `None` only during drop.
    future: Option<Pin<Box<dyn Future<Output = T>>>>,
}

impl<T> Future for HostTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let HostTask {
            owner,
            current,
            yielder,
            future: Some(future),
        } = &mut *self
        else {
            unreachable!("polled while dropped")
        };
        let processes = owner.processes();
        let id = owner.id();

        if processes.is_halted(id) {
            return Poll::Pending;
        }

        let gate = processes.pause_gate(id);
        if gate.is_paused() {
            gate.wake_on_resume(context);
            return Poll::Pending;
        }

        let must_yield = yielder.should_yield(|| processes.sample_task_order(id), context);
        if must_yield {
            return Poll::Pending;
        }

        let run = processes.context();
        let _inside = CurrentOwnerGuard::enter(current);
        let _polling = run.recorder().enter_poll(id);
        if output_attribution::is_enabled() {
            output_attribution::write_tag(run.host_name(id), run.recorder().scenario_time());
        }

        // Store the output separately, because returning a `Poll<T>` copies the whole value even when it is pending,
        // and outputs can be large.
        let mut result = None;
        let mut step = || {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                result = Some(output);
            }
        };

        // A node's panic ends only its process. That of any other host ends the run.
        if !run.is_node(id) {
            step();
        } else if let Err(panic_capture::CaughtPanic { message, origin }) = panic_capture::catch_panic(step) {
            processes.report_panic(id, message, origin);
        }

        result.map_or(Poll::Pending, Poll::Ready)
    }
}

impl<T> Drop for HostTask<T> {
    fn drop(&mut self) {
        let _inside = CurrentOwnerGuard::enter(&mut self.current);
        self.future = None;
    }
}
