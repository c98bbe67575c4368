//! The instants of a run. Each clock has its own type, and a span of any clock is a [`Duration`].
//!
//! | type | starts at | affected by | used by |
//! |---|---|---|---|
//! | [`TrueTime`] | the start of the run | | the simulator and links |
//! | [`ScenarioTime`] | the end of the warm-up | | faults, the trace, the history and the checks |
//! | [`LocalTime`] | the start of the run | drift | a host's timers and leases |
//! | [`WallTime`] | the start of the run | drift and offsets | a host's timestamps |
//!
//! Arithmetic saturates, so a deadline can be `NEVER`, and the span since a later instant is zero. An instant is
//! serialized as a number of nanoseconds.
//!
//! ```
//! use schism_trace::time::{ScenarioTime, TrueTime};
//! use std::time::Duration;
//!
//! let end_of_warm_up = TrueTime::from_secs(2);
//! let now = end_of_warm_up + Duration::from_millis(300);
//! assert_eq!(now.to_scenario(end_of_warm_up), ScenarioTime::from_millis(300));
//! ```
//!
//! Instants of different clocks cannot be compared or subtracted:
//!
//! ```compile_fail,E0308
//! use schism_trace::time::{ScenarioTime, TrueTime};
//!
//! let is_due = TrueTime::from_secs(2) >= ScenarioTime::from_secs(1);
//! ```

use serde::{Deserialize, Serialize};
use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

const NANOS_PER_MICRO: u64 = 1_000;
const NANOS_PER_MILLI: u64 = 1_000_000;
const NANOS_PER_SEC: u64 = 1_000_000_000;

/// Defines the type for the instants of one clock.
macro_rules! instant_type {
    ($(#[$attribute:meta])* $name:ident) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        #[cfg_attr(test, derive(ts_rs::TS))]
        pub struct $name(u64);

        impl $name {
            /// The start of the clock.
            pub const ZERO: Self = Self(0);
            /// An instant after all others.
            pub const NEVER: Self = Self(u64::MAX);

            /// Returns the instant that is this many nanoseconds after the start.
            #[inline]
            pub const fn from_nanos(nanos: u64) -> Self {
                Self(nanos)
            }

            /// Returns the instant that is this many microseconds after the start.
            #[inline]
            pub const fn from_micros(micros: u64) -> Self {
                Self(micros.saturating_mul(NANOS_PER_MICRO))
            }

            /// Returns the instant that is this many milliseconds after the start.
            #[inline]
            pub const fn from_millis(millis: u64) -> Self {
                Self(millis.saturating_mul(NANOS_PER_MILLI))
            }

            /// Returns the instant that is this many seconds after the start.
            #[inline]
            pub const fn from_secs(secs: u64) -> Self {
                Self(secs.saturating_mul(NANOS_PER_SEC))
            }

            /// Returns the nanoseconds since the start.
            #[inline]
            pub const fn as_nanos(self) -> u64 {
                self.0
            }

            /// Returns the microseconds since the start, rounded down.
            #[inline]
            pub const fn as_micros(self) -> u64 {
                self.0 / NANOS_PER_MICRO
            }

            /// Returns the milliseconds since the start, rounded down.
            #[inline]
            pub const fn as_millis(self) -> u64 {
                self.0 / NANOS_PER_MILLI
            }

            /// Returns the seconds since the start, with their fraction.
            #[inline]
            pub const fn as_secs_f64(self) -> f64 {
                self.0 as f64 / NANOS_PER_SEC as f64
            }

            /// Returns the span since the start.
            #[inline]
            pub const fn since_start(self) -> Duration {
                Duration::from_nanos(self.0)
            }

            /// Returns the first instant at or after this one that is a multiple of `step` after the start.
            ///
            /// # Panics
            /// Panics if `step` is zero.
            #[inline]
            #[must_use]
            #[doc(hidden)]
            pub fn round_up(self, step: Duration) -> Self {
                let step = step.whole_nanos();
                Self(self.0.div_ceil(step).saturating_mul(step))
            }

            /// Returns the last instant at or before this one that is a multiple of `step` after the start.
            ///
            /// # Panics
            /// Panics if `step` is zero.
            #[inline]
            #[must_use]
            #[doc(hidden)]
            pub fn round_down(self, step: Duration) -> Self {
                Self(self.0 - self.0 % step.whole_nanos())
            }
        }

        impl Add<Duration> for $name {
            type Output = Self;

            #[inline]
            fn add(self, span: Duration) -> Self {
                Self(self.0.saturating_add(span.whole_nanos()))
            }
        }

        impl Sub<Duration> for $name {
            type Output = Self;

            #[inline]
            fn sub(self, span: Duration) -> Self {
                Self(self.0.saturating_sub(span.whole_nanos()))
            }
        }

        impl Sub for $name {
            type Output = Duration;

            #[inline]
            fn sub(self, earlier: Self) -> Duration {
                Duration::from_nanos(self.0.saturating_sub(earlier.0))
            }
        }

        impl AddAssign<Duration> for $name {
            #[inline]
            fn add_assign(&mut self, span: Duration) {
                *self = *self + span;
            }
        }

        impl SubAssign<Duration> for $name {
            #[inline]
            fn sub_assign(&mut self, span: Duration) {
                *self = *self - span;
            }
        }
    };
}

instant_type! {
    /// An instant on the simulator's clock, which starts with the run and which no fault affects.
    TrueTime
}

instant_type! {
    /// An instant of a scenario, a trace or a history. It is zero throughout the warm-up, and then advances with
    /// [`TrueTime`].
    ScenarioTime
}

instant_type! {
    /// An instant on a host's monotonic clock, which starts with the run and may drift.
    LocalTime
}

instant_type! {
    /// An instant on a host's wall clock, which is its [`LocalTime`] with an offset. It can go backwards.
    WallTime
}

#[doc(hidden)]
impl TrueTime {
    /// Returns the scenario time at this instant, in a run whose warm-up ends at `scenario_start`.
    #[inline]
    pub const fn to_scenario(self, scenario_start: TrueTime) -> ScenarioTime {
        ScenarioTime(self.0.saturating_sub(scenario_start.0))
    }
}

#[doc(hidden)]
impl ScenarioTime {
    /// Returns the true time at this instant, in a run whose warm-up ends at `scenario_start`.
    #[inline]
    pub const fn to_true(self, scenario_start: TrueTime) -> TrueTime {
        TrueTime(self.0.saturating_add(scenario_start.0))
    }
}

/// Converts a [`Duration`] to the numbers of files and reports. Whole units are rounded down, and saturate.
pub trait DurationExt {
    /// Returns the number of nanoseconds.
    fn whole_nanos(self) -> u64;

    /// Returns the number of milliseconds.
    fn whole_millis(self) -> u64;

    /// Returns the number of seconds. [`Duration::as_secs_f64`] rounds twice, so that JSON would show 1.14 s as
    /// 1.1400000000000001.
    fn decimal_secs(self) -> f64;
}

impl DurationExt for Duration {
    #[inline]
    fn whole_nanos(self) -> u64 {
        u64::try_from(self.as_nanos()).unwrap_or(u64::MAX)
    }

    #[inline]
    fn whole_millis(self) -> u64 {
        u64::try_from(self.as_millis()).unwrap_or(u64::MAX)
    }

    #[inline]
    fn decimal_secs(self) -> f64 {
        self.as_nanos() as f64 / NANOS_PER_SEC as f64
    }
}

/// Serializes a [`Duration`] as a number of nanoseconds, for `#[serde(with = ...)]`.
pub mod serde_nanos {
    use super::DurationExt;
    use serde::{Deserialize, Deserializer, Serializer};
    use std::time::Duration;

    /// Writes the number.
    ///
    /// # Errors
    /// Returns the error of the serializer.
    pub fn serialize<S: Serializer>(span: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(span.whole_nanos())
    }

    /// Reads the number.
    ///
    /// # Errors
    /// Returns an error if the input is not an unsigned integer.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        u64::deserialize(deserializer).map(Duration::from_nanos)
    }
}

/// Like [`serde_nanos`], for an optional [`Duration`].
pub(crate) mod serde_optional_nanos {
    use super::DurationExt;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::time::Duration;

    pub(crate) fn serialize<S: Serializer>(span: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        span.map(Duration::whole_nanos).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        let nanos = Option::<u64>::deserialize(deserializer)?;
        Ok(nanos.map(Duration::from_nanos))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn arithmetic_saturates() {
        assert_eq!(TrueTime::NEVER + SECOND, TrueTime::NEVER);
        assert_eq!(TrueTime::ZERO + Duration::MAX, TrueTime::NEVER);
        assert_eq!(TrueTime::ZERO - SECOND, TrueTime::ZERO);
        assert_eq!(TrueTime::ZERO - TrueTime::from_secs(1), Duration::ZERO);
    }

    #[test]
    fn scenario_time_is_zero_during_the_warm_up() {
        let start = TrueTime::from_secs(2);

        assert_eq!(TrueTime::from_secs(1).to_scenario(start), ScenarioTime::ZERO);
        assert_eq!(ScenarioTime::from_secs(1).to_true(start), TrueTime::from_secs(3));
    }

    #[test]
    fn rounding_keeps_a_multiple_of_the_step() {
        let between = LocalTime::from_millis(1500);
        assert_eq!(between.round_down(SECOND), LocalTime::from_secs(1));
        assert_eq!(between.round_up(SECOND), LocalTime::from_secs(2));

        let exact = LocalTime::from_secs(2);
        assert_eq!(exact.round_down(SECOND), exact);
        assert_eq!(exact.round_up(SECOND), exact);
    }

    #[test]
    fn seconds_have_no_spurious_digits() {
        assert_eq!(Duration::from_millis(1140).decimal_secs().to_string(), "1.14");
    }
}
