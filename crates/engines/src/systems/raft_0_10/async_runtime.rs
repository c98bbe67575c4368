//! An implementation of openraft's `AsyncRuntime` that takes time, tasks and randomness from the host.
//!
//! As with openraft 0.9, tasks belong to their host, time comes from the host's clock, and random numbers come from the
//! host's seeded stream. Channels are tokio's.

use openraft_0_10::rt::{AsyncRuntime, Instant, OptionalSend};
use openraft_rt_tokio::{TokioMpsc, TokioMutex, TokioOneshot, TokioWatch};
use rand::Rng;
use rand_core_0_10::{Infallible, TryRng};
use schism::host::Host;
use schism::host::host_task;
use schism::systems::host_runtime::{self, to_true_duration};
use std::future::Future;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

/// The asynchronous runtime of a simulated host, for openraft's `AsyncRuntime` parameter.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostRuntime;

/// An instant on the clock of the host whose task is running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostInstant(host_runtime::HostInstant);

impl Instant for HostInstant {
    fn now() -> HostInstant {
        HostInstant(host_runtime::HostInstant::current())
    }
}

impl Add<Duration> for HostInstant {
    type Output = HostInstant;

    fn add(self, span: Duration) -> HostInstant {
        HostInstant(self.0 + span)
    }
}

impl Sub<Duration> for HostInstant {
    type Output = HostInstant;

    fn sub(self, span: Duration) -> HostInstant {
        HostInstant(self.0 - span)
    }
}

impl Sub for HostInstant {
    type Output = Duration;

    fn sub(self, earlier: HostInstant) -> Duration {
        self.0 - earlier.0
    }
}

impl AddAssign<Duration> for HostInstant {
    fn add_assign(&mut self, span: Duration) {
        self.0 += span;
    }
}

impl SubAssign<Duration> for HostInstant {
    fn sub_assign(&mut self, span: Duration) {
        self.0 -= span;
    }
}

/// A random number generator backed by the current host's seeded stream.
pub(crate) struct HostRng(Host);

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
        host_task::spawn(host_task::current_host(), future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        tokio::time::sleep(to_true_duration(duration))
    }

    fn sleep_until(deadline: HostInstant) -> Self::Sleep {
        <Self as AsyncRuntime>::sleep(deadline - HostInstant::now())
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        tokio::time::timeout(to_true_duration(duration), future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: HostInstant, future: F) -> Self::Timeout<R, F> {
        <Self as AsyncRuntime>::timeout(deadline - HostInstant::now(), future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        join_error.is_panic()
    }

    fn thread_rng() -> HostRng {
        HostRng(host_task::current_host())
    }

    fn new(_threads: usize) -> HostRuntime {
        HostRuntime
    }

    /// Used only by openraft's own tests.
    fn block_on<F: Future<Output = T>, T>(&mut self, _future: F) -> T {
        unreachable!("`block_on` is not supported: tasks must run on the simulated host's runtime")
    }
}
