//! openraft's time, tasks and randomness, provided by the host.
//!
//! Tasks are spawned with `spawn_local` under their host (see [`schism_core::executor::host_task`]). Random numbers come from the
//! host's own stream, so one node's election timeouts do not depend on other nodes. Time comes from the host's clock,
//! which may be skewed.

use openraft::rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioWatch};
use rand::{Rng, TryRng};
use schism_core::host::{Host, current_host};
use std::convert::Infallible;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

/// The asynchronous runtime of a simulated (or real) host, for openraft's `AsyncRuntime` parameter.
#[derive(Debug)]
pub struct HostRuntime;

impl AsyncRuntime for HostRuntime {
    type JoinError = tokio::task::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = tokio::task::JoinHandle<T>;
    type Sleep = tokio::time::Sleep;
    type Instant = HostInstant;
    type TimeoutError = tokio::time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = tokio::time::Timeout<T>;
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
        tokio::time::sleep(current_host().true_duration(duration))
    }

    fn sleep_until(deadline: HostInstant) -> Self::Sleep {
        Self::sleep(deadline - HostInstant::now())
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        tokio::time::timeout(current_host().true_duration(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: HostInstant, future: F) -> Self::Timeout<R, F> {
        Self::timeout(deadline - HostInstant::now(), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> HostRng {
        HostRng(current_host())
    }

    fn new(_threads: usize) -> HostRuntime {
        HostRuntime
    }

    /// Used only by openraft's own tests.
    fn block_on<F: Future<Output = T>, T>(&mut self, _future: F) -> T {
        unreachable!("`block_on` is not supported: tasks must run on the simulated host's runtime")
    }
}

/// An instant on the current host's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostInstant(Duration);

impl Instant for HostInstant {
    fn now() -> HostInstant {
        HostInstant(Duration::from_nanos(current_host().local_ns()))
    }

    fn checked_add(&self, duration: Duration) -> Option<HostInstant> {
        self.0.checked_add(duration).map(HostInstant)
    }

    fn checked_sub(&self, duration: Duration) -> Option<HostInstant> {
        self.0.checked_sub(duration).map(HostInstant)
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
        HostInstant(self.0.saturating_sub(duration))
    }
}

impl Sub for HostInstant {
    type Output = Duration;

    fn sub(self, earlier: HostInstant) -> Duration {
        self.0.saturating_sub(earlier.0)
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
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.0.with_rng(Rng::next_u32))
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.with_rng(Rng::next_u64))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.0.with_rng(|rng| rng.fill_bytes(bytes));
        Ok(())
    }
}
