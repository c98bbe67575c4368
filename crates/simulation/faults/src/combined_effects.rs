//! The combined effect of the active faults on a link, process, disk or clock.

use schism_disk::faults::PowerLossPoint;
use std::time::Duration;

/// The combined effect of the active faults on one direction of a link.
///
/// The fields are independent. [`LinkState::status`] applies their precedence: partition, then hold, then delay.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkState {
    /// Whether all messages are dropped.
    pub partitioned: bool,
    /// Whether messages are held until the last hold ends.
    pub hold: bool,
    /// The extra latency.
    pub extra: Duration,
}

/// The treatment of a message sent on a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LinkStatus {
    /// The message is dropped.
    Partitioned,
    /// The message is held.
    Held,
    /// The message is delivered.
    Open {
        /// The extra latency.
        extra: Duration,
    },
}

impl LinkState {
    /// Returns the effect that takes precedence.
    #[inline]
    pub fn status(self) -> LinkStatus {
        match self {
            LinkState { partitioned: true, .. } => LinkStatus::Partitioned,
            LinkState { hold: true, .. } => LinkStatus::Held,
            LinkState { extra, .. } => LinkStatus::Open { extra },
        }
    }
}

/// The state of a node's process under the active faults. If several faults apply, the variant declared last takes
/// precedence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProcessState {
    /// The process is running.
    #[default]
    Running,
    /// The process is paused, as if by SIGSTOP.
    Paused,
    /// The process has been asked to shut down. It may still be running.
    Stopping,
    /// The process is down until the last crash fault on it ends.
    Crashed,
    /// The process is down and its disk has no power. This state lasts until all power-loss faults on the node have
    /// ended.
    PoweredOff,
    /// The process is down and its disk has been erased.
    Wiped,
}

impl ProcessState {
    /// Returns whether the process is crashed, powered off or wiped.
    #[inline]
    pub fn is_down(self) -> bool {
        self >= ProcessState::Crashed
    }
}

/// The state of a node's disk under the active faults. If several faults apply, each field takes its most severe value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskState {
    /// The extra latency of each operation.
    pub extra: Duration,
    /// Whether every operation fails.
    pub fails: bool,
    /// Whether writes that need more space fail.
    pub full: bool,
    /// Whether syncs report success without persisting data.
    pub loses_syncs: bool,
    /// Probability that a read is corrupted, in parts per million.
    pub corrupt_ppm: u32,
    /// Whether unsynced writes may be torn on power loss.
    pub torn: bool,
    /// The upcoming operation at which the disk loses power, and the fault that causes it.
    pub power_loss_at: Option<PowerLossPoint>,
    /// Whether individual operations fail, as listed by
    /// [`single_operation_disk_errors`](super::active_faults::ActiveFaults::single_operation_disk_errors).
    pub has_single_errors: bool,
}

impl DiskState {
    /// Combines two disk states.
    pub fn combine(&self, other: &DiskState) -> DiskState {
        DiskState {
            extra: self.extra.max(other.extra),
            fails: self.fails | other.fails,
            full: self.full | other.full,
            loses_syncs: self.loses_syncs | other.loses_syncs,
            corrupt_ppm: self.corrupt_ppm.max(other.corrupt_ppm),
            torn: self.torn | other.torn,
            power_loss_at: self.power_loss_at.or(other.power_loss_at),
            has_single_errors: self.has_single_errors | other.has_single_errors,
        }
    }
}

/// The minimum clock drift, in parts per million: ten times slower than true time.
pub const MIN_DRIFT_PPM: i64 = -900_000;
/// The maximum clock drift, in parts per million: ten times faster than true time.
pub(crate) const MAX_DRIFT_PPM: i64 = 9_000_000;

/// The skew of a node's clock. The offsets and drifts of overlapping faults are summed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockSkew {
    /// The offset added to the wall-clock time, in nanoseconds.
    pub offset_ns: i64,
    /// The drift relative to true time, in parts per million. Positive values run fast.
    pub drift_ppm: i64,
}

impl ClockSkew {
    /// Combines two clock states.
    pub fn combine(&self, other: &ClockSkew) -> ClockSkew {
        ClockSkew {
            offset_ns: self.offset_ns.saturating_add(other.offset_ns),
            drift_ppm: self.drift_ppm.saturating_add(other.drift_ppm),
        }
    }
}
