//! Makes storage calls take varying times, so that they overlap as they do on a machine with several cores.
//!
//! A call is suspended before it starts, or at one of its first `await`s. On a single thread, an uncontended lock never
//! yields, so a call that takes two locks in turn would be atomic. tokio's locks and channels do yield once the task has
//! used up its budget. The call may then hold the lock, and another call that queues for it gets it next.

use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::time::{DurationExt, TrueTime};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::coop;

/// The number of operations on tokio's locks and channels after which a task must yield.
const TOKIO_TASK_BUDGET: u64 = 128;
/// The operation at which a call is suspended, counted from 1, or 0 for its start. Most calls have few.
const SUSPENSION_POINTS: [u64; 7] = [0, 0, 0, 1, 1, 2, 3];

/// The delay of a leader's `build_snapshot`, relative to other calls. It leaves time for more entries to be applied.
const LEADER_BUILD_FACTOR: u32 = 20;
/// The same for another node. It leaves time to fall behind, and to receive a newer snapshot.
const FOLLOWER_BUILD_FACTOR: u32 = 250;

/// The source of the random delays of one process.
#[derive(Clone)]
pub(super) struct CallDelays {
    host: Host,
    max: Duration,
    activity: Arc<Mutex<Activity>>,
}

/// The calls that can end the suspension of a snapshot builder.
#[derive(Default)]
struct Activity {
    /// The start of each call that has not returned, in order.
    running_since: Vec<TrueTime>,
    installations: u64,
}

/// A call that is running until this guard is dropped.
pub(super) struct RunningCall {
    activity: Arc<Mutex<Activity>>,
    since: TrueTime,
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let running_since = &mut lock(&self.activity).running_since;
        if let Some(position) = running_since.iter().position(|since| *since == self.since) {
            running_since.remove(position);
        }
    }
}

impl CallDelays {
    pub(super) fn new(host: Host, max: Duration) -> CallDelays {
        CallDelays {
            host,
            max,
            activity: Arc::default(),
        }
    }

    /// Returns a delay in true time. A third of them are zero.
    pub(super) fn sample(&self) -> Duration {
        if self.max.is_zero() || self.host.random_below(3) == 0 {
            return Duration::ZERO;
        }
        Duration::from_millis(1 + self.host.random_below(self.max.whole_millis()))
    }

    /// Records a call, so that no suspended builder keeps it waiting for a lock.
    #[must_use]
    pub(super) fn start_call(&self) -> Option<RunningCall> {
        if self.max.is_zero() {
            return None;
        }

        let since = self.host.now();
        lock(&self.activity).running_since.push(since);
        Some(RunningCall {
            activity: self.activity.clone(),
            since,
        })
    }

    pub(super) fn record_installation(&self) {
        lock(&self.activity).installations += 1;
    }

    /// Runs `call` with a random delay.
    ///
    /// The tasks of `tokio::spawn` run until the end of the tick in which their process ends. The call then stops, because
    /// a store in memory would keep changes that the trace does not have.
    pub(super) async fn delay<F: Future>(&self, call: F) -> F::Output {
        let mut call = pin!(call);
        let call = poll_fn(|context| {
            if self.host.is_halted() {
                Poll::Pending
            } else {
                call.as_mut().poll(context)
            }
        });

        let _running = self.start_call();
        let delay = self.sample();
        if delay.is_zero() {
            return call.await;
        }
        Box::pin(self.suspend(call, tokio::time::sleep(delay))).await
    }

    /// Runs the `build` of a snapshot in the background with a long random delay.
    pub(super) async fn delay_build<F: Future>(&self, build: F) -> F::Output {
        let is_leader = self.host.sim_state().recorder().is_leader(self.host.id());
        let factor = if is_leader {
            LEADER_BUILD_FACTOR
        } else {
            FOLLOWER_BUILD_FACTOR
        };

        let delay = self.sample() * factor;
        if delay.is_zero() {
            return build.await;
        }
        Box::pin(self.suspend(build, tokio::time::timeout(delay, self.installation_or_blocked_call()))).await
    }

    /// Waits until a snapshot has been installed, or until a call may be waiting for a lock that the builder holds.
    async fn installation_or_blocked_call(&self) {
        let installations = lock(&self.activity).installations;
        let patience = 2 * self.max + Duration::from_millis(10);

        loop {
            tokio::time::sleep(patience / 2).await;

            let activity = lock(&self.activity);
            let is_blocked = activity
                .running_since
                .first()
                .is_some_and(|since| self.host.now() - *since > patience);
            if is_blocked || activity.installations > installations {
                return;
            }
        }
    }

    /// Runs `call`, and waits for `pause` at a random point in it, unless it returns before that point.
    async fn suspend<F: Future>(&self, call: F, pause: impl Future) -> F::Output {
        let mut call = pin!(call);
        let choice = self.host.random_below(SUSPENSION_POINTS.len() as u64);

        for operation in 1..=SUSPENSION_POINTS[choice as usize] {
            // This renews the budget.
            tokio::task::yield_now().await;

            // Only the operation at which the call has stopped so far may complete.
            let allowed = if operation == 1 { 0 } else { 1 };
            let advance = poll_fn(|context| {
                spend_budget(TOKIO_TASK_BUDGET - allowed, context);
                Poll::Ready(call.as_mut().poll(context))
            });
            if let Poll::Ready(output) = advance.await {
                return output;
            }
        }

        pause.await;
        call.await
    }
}

fn spend_budget(operations: u64, context: &mut Context<'_>) {
    for _ in 0..operations {
        let Poll::Ready(permit) = coop::poll_proceed(context) else {
            return;
        };
        permit.made_progress();
    }
}
