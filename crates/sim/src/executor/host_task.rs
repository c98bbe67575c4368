//! Tasks that belong to a host and do not run while the host is paused.
//!
//! All tasks are started with `spawn_local`. Tokio assigns `tokio::spawn` tasks to shards by a process-global ID, and
//! drops them shard by shard. With `tokio::spawn`, the effects of a crash would therefore depend on how many tasks the
//! OS process had spawned earlier.

use super::task_reordering::RandomYield;
use crate::executor::{output_attribution, panic_capture};
use crate::host::{HOST, Host, lock};
use schism_trace::MessageId;
use std::future::Future;
use std::mem;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The main future of a simulated process, which runs until the process crashes.
pub type ProcessFuture = Pin<Box<dyn Future<Output = ()>>>;

/// The delay before a supervisor restarts a process that exited or panicked.
pub const RESTART_DELAY: Duration = Duration::from_secs(1);

tokio::task_local! {
    static CAUSE: MessageId;
}

/// Returns the host of the running task.
///
/// # Panics
/// Panics if the running task was not started by [`spawn`] or [`Host::spawn`].
pub fn current_host() -> Host {
    try_current_host().expect("no current host: spawn the task through Host::spawn")
}

/// Returns the host of the running task, or `None` outside a simulation.
pub(crate) fn try_current_host() -> Option<Host> {
    HOST.try_with(|host| host.borrow().clone()).ok()?
}

/// Calls `f` with `host` as the current host.
pub fn with_current_host<T>(host: &Host, f: impl FnOnce() -> T) -> T {
    let mut current = Some(host.clone());
    let _inside = CurrentHostGuard::enter(&mut current);
    f()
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

/// Spawns a task in the process of `host`.
///
/// # Panics
/// Panics if called from a task of another host, because the new task would use that host's runtime and clock and end
/// with its process.
pub fn spawn<F>(host: Host, future: F) -> JoinHandle<F::Output>
where
    F: Future + 'static,
    F::Output: 'static,
{
    let spawner = HOST.with_borrow(|current| current.as_ref().map_or(host.id(), Host::id));
    assert!(spawner == host.id(), "a task on host {spawner} cannot spawn a task on another host ({host:?})");
    let (current, yielder, future) = (Some(host.clone()), RandomYield::default(), Some(Box::pin(future) as _));
    tokio::task::spawn_local(HostTask::<F::Output> { host, current, yielder, future })
}

/// The pause flag of a process, with the tasks that are waiting for it to resume.
#[derive(Default)]
pub struct PauseGate {
    /// Checked on every poll of every task.
    is_paused: AtomicBool,
    waiting: Mutex<Vec<Waker>>,
    pub(crate) resumptions: Notify,
}

impl PauseGate {
    /// Stops every task of the process at its next poll.
    pub(crate) fn pause(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
    }

    /// Returns whether the process is paused.
    pub fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    /// Resumes the process and wakes its tasks.
    pub(crate) fn resume(&self) {
        self.is_paused.store(false, Ordering::Relaxed);
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        waiting.into_iter().for_each(Waker::wake);
        self.resumptions.notify_waiters();
    }

    fn register_if_paused(&self, context: &Context<'_>) -> bool {
        let is_paused = self.is_paused();
        if is_paused {
            lock(&self.waiting).push(context.waker().clone());
        }
        is_paused
    }
}

/// A future that belongs to a host and is not polled while the host is paused. The inner future is boxed so that the
/// task machinery is compiled once per output type, not once per task.
struct HostTask<T> {
    host: Host,
    /// A second handle to the host. It is swapped with [`HOST`] for the duration of each poll.
    current: Option<Host>,
    yielder: RandomYield,
    /// `None` only during drop.
    future: Option<Pin<Box<dyn Future<Output = T>>>>,
}

/// A guard that makes a host the current one.
struct CurrentHostGuard<'a>(&'a mut Option<Host>);

impl CurrentHostGuard<'_> {
    fn enter(host: &mut Option<Host>) -> CurrentHostGuard<'_> {
        HOST.with_borrow_mut(|current| mem::swap(current, host));
        CurrentHostGuard(host)
    }
}

impl Drop for CurrentHostGuard<'_> {
    fn drop(&mut self) {
        HOST.with_borrow_mut(|current| mem::swap(current, self.0));
    }
}

impl<T> Future for HostTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let HostTask { host, current, yielder, future: Some(future) } = &mut *self else {
            unreachable!("polled while dropped")
        };
        let (sim_state, id) = (host.sim_state(), host.id());
        if host.is_halted()
            || sim_state.pause_gate(id).register_if_paused(context)
            || yielder.should_yield(|| sim_state.sample_task_order(id), context)
        {
            return Poll::Pending;
        }
        let _inside = CurrentHostGuard::enter(current);
        let _polling = sim_state.recorder().enter_poll(id);
        if output_attribution::is_enabled() {
            output_attribution::write_tag(sim_state.host_name(id), sim_state.recorder().now_ns());
        }
        // Store the output separately, because returning a `Poll<T>` copies the whole value even when it is pending,
        // and outputs can be large.
        let mut result = None;
        let mut step = || {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                result = Some(output);
            }
        };
        if !sim_state.is_node(id) {
            step();
        } else if let Err(panic_capture::CaughtPanic(message)) = panic_capture::catch_panic(step) {
            sim_state.report_panic(id, message);
        }
        result.map_or(Poll::Pending, Poll::Ready)
    }
}

impl<T> Drop for HostTask<T> {
    fn drop(&mut self) {
        let _inside = CurrentHostGuard::enter(&mut self.current);
        self.future = None;
    }
}
