//! openraft's time, tasks and randomness, provided by the host.
//!
//! Tasks are spawned with `spawn_local` under their host (see [`schism_sim::executor::host_task`]). Random numbers come from the
//! host's own stream, so one node's election timeouts do not depend on other nodes. Time comes from the host's clock,
//! which may be skewed.

use futures_util::future::BoxFuture;
use openraft::rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioWatch};
use rand::{Rng, TryRng};
use schism_sim::host::{Host, current_host};
use schism_trace::time::LocalTime;
use std::fmt;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

/// The asynchronous runtime of a simulated host, for openraft's `AsyncRuntime` parameter.
#[derive(Debug)]
pub struct SimRuntime;

impl AsyncRuntime for SimRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = BoxFuture<'static, ()>;
    type Instant = HostInstant;
    type TimeoutError = Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = Timeout<T>;
    type ThreadLocalRng = HostRng;
    type Mpsc = TokioMpsc;
    type Watch = TokioWatch;
    type Oneshot = TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = TokioMutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        current_host().spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Self::sleep_until(HostInstant::now() + duration)
    }

    fn sleep_until(deadline: HostInstant) -> Self::Sleep {
        Box::pin(async move { current_host().sleep(deadline - HostInstant::now()).await })
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        Self::timeout_at(HostInstant::now() + duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: HostInstant, future: F) -> Self::Timeout<R, F> {
        Timeout {
            future: Box::pin(future),
            timer: Self::sleep_until(deadline),
        }
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> HostRng {
        HostRng(current_host())
    }

    fn new(_threads: usize) -> SimRuntime {
        SimRuntime
    }

    /// Used only by openraft's own tests.
    fn block_on<F: Future<Output = T>, T>(&mut self, _future: F) -> T {
        unreachable!("`block_on` is not supported: tasks must run on the simulated host's runtime")
    }
}

/// A future with a deadline on the current host's clock.
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    timer: BoxFuture<'static, ()>,
}

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        self.timer.as_mut().poll(context).map(|()| Err(Elapsed))
    }
}

/// The error of a [`Timeout`] whose deadline has passed.
#[derive(Debug)]
pub struct Elapsed;

impl fmt::Display for Elapsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the deadline has passed")
    }
}

/// An instant on the current host's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostInstant(LocalTime);

impl Instant for HostInstant {
    fn now() -> HostInstant {
        HostInstant(current_host().local_time())
    }

    fn checked_add(&self, duration: Duration) -> Option<HostInstant> {
        let sum = self.0 + duration;
        (sum < LocalTime::NEVER).then_some(HostInstant(sum))
    }

    fn checked_sub(&self, duration: Duration) -> Option<HostInstant> {
        (duration <= self.0.since_start()).then_some(*self - duration)
    }
}

impl Add<Duration> for HostInstant {
    type Output = HostInstant;

    fn add(self, duration: Duration) -> HostInstant {
        HostInstant(self.0 + duration)
    }
}

impl Sub<Duration> for HostInstant {
    type Output = HostInstant;

    fn sub(self, duration: Duration) -> HostInstant {
        HostInstant(self.0 - duration)
    }
}

impl Sub for HostInstant {
    type Output = Duration;

    fn sub(self, earlier: HostInstant) -> Duration {
        self.0 - earlier.0
    }
}

impl AddAssign<Duration> for HostInstant {
    fn add_assign(&mut self, duration: Duration) {
        *self = *self + duration;
    }
}

impl SubAssign<Duration> for HostInstant {
    fn sub_assign(&mut self, duration: Duration) {
        *self = *self - duration;
    }
}

/// A random number generator backed by the current host's seeded stream.
pub struct HostRng(Host);

impl TryRng for HostRng {
    type Error = !;

    fn try_next_u32(&mut self) -> Result<u32, !> {
        Ok(self.0.with_rng(Rng::next_u32))
    }

    fn try_next_u64(&mut self) -> Result<u64, !> {
        Ok(self.0.with_rng(Rng::next_u64))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), !> {
        self.0.with_rng(|rng| rng.fill_bytes(bytes));
        Ok(())
    }
}
