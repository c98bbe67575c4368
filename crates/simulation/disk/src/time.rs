//! The clock of a disk.

use serde::{Deserialize, Serialize};
use std::ops::{Add, Sub};
use std::time::Duration;

/// An instant on the clock of a disk, which orders its changes and measures their age. Arithmetic saturates.
///
/// The clock of a file system starts at the Unix epoch, and also stamps its files. A disk that writes nothing back on
/// its own needs only the order, so it can use [`DiskTime::of_operation`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DiskTime(u64);

impl DiskTime {
    /// An instant before all changes.
    pub const ZERO: DiskTime = DiskTime(0);
    /// An instant after all others.
    pub const NEVER: DiskTime = DiskTime(u64::MAX);

    /// Returns the instant that is `span` after the Unix epoch.
    pub fn after_epoch(span: Duration) -> DiskTime {
        DiskTime(nanos(span))
    }

    /// Returns the time of the operation with this number, on a clock that only operations advance.
    pub const fn of_operation(number: u64) -> DiskTime {
        DiskTime(number)
    }

    /// Returns the span since the Unix epoch.
    pub const fn since_epoch(self) -> Duration {
        Duration::from_nanos(self.0)
    }

    /// Returns the nanoseconds since the Unix epoch.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the earliest instant after this one.
    #[must_use]
    pub const fn next(self) -> DiskTime {
        DiskTime(self.0.saturating_add(1))
    }
}

impl Add<Duration> for DiskTime {
    type Output = DiskTime;

    #[inline]
    fn add(self, span: Duration) -> DiskTime {
        DiskTime(self.0.saturating_add(nanos(span)))
    }
}

impl Sub<Duration> for DiskTime {
    type Output = DiskTime;

    #[inline]
    fn sub(self, span: Duration) -> DiskTime {
        DiskTime(self.0.saturating_sub(nanos(span)))
    }
}

#[inline]
fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}
