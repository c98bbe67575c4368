//! Tasks that know their host and do not run while it is paused.
//!
//! All tasks are started with `spawn_local`. Tokio shards the tasks of `tokio::spawn` by a process-global id, and drops
//! them shard by shard when a host crashes. The order of a crash's effects would then depend on how many tasks the
//! *process* ever spawned.

use super::turn::Turn;
use super::{Host, echo, lock, panics};
use schism_trace::MessageId;
use std::cell::RefCell;
use std::future::Future;
use std::mem;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::task::JoinHandle;

/// A process: runs until it is killed.
pub type Process = Pin<Box<dyn Future<Output = ()>>>;

/// How long a process that ended by itself (its storage failed, or it panicked) stays down before its supervisor starts
/// it again.
pub const RESTART_PAUSE: Duration = Duration::from_secs(1);

thread_local! {
    /// The host whose task is being polled, or dropped.
    static HOST: RefCell<Option<Host>> = const { RefCell::new(None) };
}

tokio::task_local! {
    static CAUSE: MessageId;
}

/// The host whose task is running.
///
/// # Panics
/// Outside of a task started by [`spawn`]: library code that needs it must be reached through [`Host::spawn`].
pub fn current() -> Host {
    HOST.with_borrow(Clone::clone).expect("no current host: spawn the task through Host::spawn")
}

/// Runs `f` as code of this host.
pub fn inside<T>(host: &Host, f: impl FnOnce() -> T) -> T {
    let mut current = Some(host.clone());
    let _inside = Inside::enter(&mut current);
    f()
}

/// The message that the running task is handling, if it handles one.
pub fn cause() -> Option<MessageId> {
    CAUSE.try_with(|cause| *cause).ok()
}

/// Runs `future` as the handler of `message`: what it sends names that message as its cause.
pub(crate) async fn handling<F: Future>(message: MessageId, future: F) -> F::Output {
    CAUSE.scope(message, future).await
}

/// Starts a task of `host`'s process.
///
/// # Panics
/// In a task of another host: it would run on that one's runtime, by its clock, and die with it.
pub fn spawn<F>(host: Host, future: F) -> JoinHandle<F::Output>
where
    F: Future + 'static,
    F::Output: 'static,
{
    let spawner = HOST.with_borrow(|current| current.as_ref().map_or(host.id(), Host::id));
    assert!(spawner == host.id(), "a task of {spawner} starts one of {host:?}, which would run on the wrong host");
    let (current, turn, future) = (Some(host.clone()), Turn::default(), Some(Box::pin(future) as _));
    tokio::task::spawn_local(Gated::<F::Output> { host, current, turn, future })
}

/// Whether a process runs, and the tasks that wait for it to run again.
#[derive(Default)]
pub struct Gate {
    /// Every task asks at each of its steps.
    is_paused: AtomicBool,
    waiting: Mutex<Vec<Waker>>,
}

impl Gate {
    /// Stops every task of the process at its next step.
    pub(crate) fn pause(&self) {
        self.is_paused.store(true, Ordering::Relaxed);
    }

    /// Whether they are stopped.
    pub fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::Relaxed)
    }

    /// Lets the tasks go on.
    pub(crate) fn resume(&self) {
        self.is_paused.store(false, Ordering::Relaxed);
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        waiting.into_iter().for_each(Waker::wake);
    }

    fn blocks(&self, context: &Context<'_>) -> bool {
        let is_paused = self.is_paused();
        if is_paused {
            lock(&self.waiting).push(context.waker().clone());
        }
        is_paused
    }
}

/// A future that knows its host, and is not polled while that is paused. Its type is erased: what runs a task, tokio's share
/// of it too, is compiled once for each result and not once for each task.
struct Gated<T> {
    host: Host,
    /// The host again; while this is inside, what [`HOST`] held before.
    current: Option<Host>,
    turn: Turn,
    /// `None` only while it is dropped.
    future: Option<Pin<Box<dyn Future<Output = T>>>>,
}

/// The host is the current one for as long as this lives.
struct Inside<'a>(&'a mut Option<Host>);

impl Inside<'_> {
    fn enter(host: &mut Option<Host>) -> Inside<'_> {
        HOST.with_borrow_mut(|current| mem::swap(current, host));
        Inside(host)
    }
}

impl Drop for Inside<'_> {
    fn drop(&mut self) {
        HOST.with_borrow_mut(|current| mem::swap(current, self.0));
    }
}

impl<T> Future for Gated<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Gated { host, current, turn, future: Some(future) } = &mut *self else {
            unreachable!("polled while dropped")
        };
        let (fabric, id) = (host.fabric(), host.id());
        if fabric.gate(id).blocks(context) || turn.waits(|| fabric.order(id), context) {
            return Poll::Pending;
        }
        let _inside = Inside::enter(current);
        let _polling = fabric.recorder().polling(id);
        if echo::is_on() {
            echo::mark(fabric.name(id), fabric.recorder().now_ns());
        }
        // A place of its own: a `Poll` that is handed on is copied whole, and a pending task may have a large result.
        let mut result = None;
        let mut step = || {
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                result = Some(output);
            }
        };
        if !fabric.is_node(id) {
            step();
        } else if let Err(panics::Caught(said)) = panics::catch(step) {
            fabric.panicked(id, said);
        }
        result.map_or(Poll::Pending, Poll::Ready)
    }
}

impl<T> Drop for Gated<T> {
    fn drop(&mut self) {
        let _inside = Inside::enter(&mut self.current);
        self.future = None;
    }
}
