//! The processes that run on the simulated hosts.

use super::sim_output::SimProgress;
use crate::context::event_recorder::EventRecorder;
use crate::executor::host_task::ProcessFuture;
use crate::host::Host;
use crate::host::sim_state::SimState;
use schism_trace::time::ScenarioTime;
use std::time::Duration;

/// The processes that run on the simulated hosts, with their completion condition and result.
///
/// A closure that maps a host to its process is also a workload. Such a workload is done as soon as the quiet period
/// starts.
pub trait SimWorkload {
    /// The result of the workload.
    type Output
    where
        Self: Sized;

    /// Returns the process of a node. Called again on each restart.
    fn node_process(&self, host: Host) -> ProcessFuture;

    /// Returns `true` if each host needs its own runtime. This is the case if the workload may spawn tasks without
    /// `Host::spawn`.
    fn needs_runtime_per_host(&self) -> bool {
        false
    }

    /// Returns `true` if turmoil must carry the messages, even if each host has its own runtime.
    fn needs_turmoil(&self) -> bool {
        false
    }

    /// Returns the process of a client host. Faults never crash client hosts.
    fn client_process(&self, _host: Host) -> ProcessFuture {
        Box::pin(std::future::pending())
    }

    /// Returns whether the trace should hold the fields of messages. See [`Host::describe_message`].
    fn describes_messages(&self) -> bool {
        false
    }

    /// Returns the approximate number of client operations. The simulator allows more events per step for larger
    /// workloads.
    fn expected_operations(&self) -> usize {
        0
    }

    /// Returns `true` once the scenario may start. Until then, scenario time is 0 and there are no faults. All times in
    /// this trait are scenario times.
    fn is_warmed_up(&self) -> bool {
        true
    }

    /// Applies external input at the start of an instant. Returns the latest time at which this method must be called
    /// again.
    fn begin_instant(&self, _now: ScenarioTime, _sim_state: &SimState) -> Option<ScenarioTime> {
        None
    }

    /// Returns `true` if the simulation may end. Polled during the quiet period.
    fn is_done(&self, _now: ScenarioTime, _sim_state: &SimState) -> bool {
        true
    }

    /// Returns `true` if the simulation must end now, whether or not the faults have ended. A replay has other
    /// instants than its run, so this may depend only on those that [`SimWorkload::begin_instant`] has requested.
    fn ends_early(&self, _progress: &SimProgress<'_>) -> bool {
        false
    }

    /// Returns how long the quiet period may last before the run ends with the workload unfinished.
    fn drain_timeout(&self) -> Duration {
        Duration::ZERO
    }

    /// Records the final states and returns the workload's result. Called once, at the end of the run.
    fn finish(&self, recorder: &EventRecorder) -> Self::Output
    where
        Self: Sized;
}

impl<F: Fn(Host) -> ProcessFuture> SimWorkload for F {
    type Output = ();

    fn node_process(&self, host: Host) -> ProcessFuture {
        self(host)
    }

    fn finish(&self, _recorder: &EventRecorder) {}
}
