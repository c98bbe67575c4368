//! The processes that run on the simulated hosts.

use crate::host::Host;
use crate::host::fabric::Fabric;
use crate::host::recorder::Recorder;
use crate::host::task::ProcessFuture;
use std::time::Duration;

/// The processes that run on the simulated hosts, with their completion condition and result.
///
/// A closure that maps a host to its process is also a workload. It is done as soon as the quiet period starts.
pub trait Workload {
    /// The result of the workload.
    type Record;

    /// Returns the process of a node. Called again on each restart.
    fn node(&self, host: Host) -> ProcessFuture;

    /// Returns `true` if each host needs its own runtime, because its tasks may be spawned in any way.
    fn needs_runtime_per_host(&self) -> bool {
        false
    }

    /// Returns the process of a client host. Faults never crash it.
    fn client_host(&self, _host: Host) -> ProcessFuture {
        Box::pin(std::future::pending())
    }

    /// Returns the approximate number of client operations, which scales the limit on events per step.
    fn expected_operations(&self) -> usize {
        0
    }

    /// Applies external input at the start of an instant. Returns the latest time at which this must be called again.
    fn begin_instant(&self, _now: Duration, _fabric: &Fabric) -> Option<Duration> {
        None
    }

    /// Returns `true` if the simulation may end. Polled with the simulated time during the quiet period.
    fn is_done(&self, _now_ns: u64) -> bool {
        true
    }

    /// Returns the maximum length of the quiet period if the workload does not finish earlier.
    fn drain_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Records the final states and returns the workload's result. Called once, at the end of the run.
    fn finish(&self, recorder: &Recorder) -> Self::Record;
}

impl<F: Fn(Host) -> ProcessFuture> Workload for F {
    type Record = ();

    fn node(&self, host: Host) -> ProcessFuture {
        self(host)
    }

    fn finish(&self, _recorder: &Recorder) {}
}
