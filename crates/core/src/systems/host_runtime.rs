//! Time, tasks and randomness of the current host, for engines with a pluggable runtime.
//!
//! Each release series of openraft defines its own runtime trait. A system that uses a series implements that trait for
//! [`HostRuntime`].

use crate::executor::host_task;
use crate::host::Host;
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

/// The asynchronous runtime of a simulated (or real) host, for openraft's `AsyncRuntime` parameter.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostRuntime;

/// An instant on the current host's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostInstant(Duration);

impl HostInstant {
    /// Returns the current time on the current host's clock.
    pub fn current() -> HostInstant {
        HostInstant(Duration::from_nanos(host_task::current_host().local_ns()))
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

/// Converts a duration on the current host's clock, which may drift, to true simulated time.
pub fn to_true_duration(duration: Duration) -> Duration {
    let host = host_task::current_host();
    host.true_duration(duration)
}

/// A random number generator backed by a host's seeded stream.
pub struct HostRng(pub Host);

impl HostRng {
    /// Returns the generator of the current host.
    pub fn current() -> HostRng {
        HostRng(host_task::current_host())
    }
}
