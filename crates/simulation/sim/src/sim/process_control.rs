//! Starting and stopping the processes of hosts, for all executors.

use super::workload::SimWorkload;
use crate::host::{Host, SimStateAccess};
use schism_trace::{EventKind, HostId};
use tokio::task::LocalSet;

/// The operations that faults perform on the processes of hosts.
pub(super) trait ProcessControl {
    /// Crashes a process and drops all of its tasks.
    fn crash(&mut self, id: HostId);

    /// Starts or restarts a process.
    fn start(&mut self, id: HostId);

    /// Pauses a process. Returns `false` if the executor cannot do so, in which case the tasks must pause themselves.
    fn pause(&mut self, _id: HostId) -> bool {
        false
    }

    /// Resumes a paused process, whose clock has kept running during the pause.
    fn resume(&mut self, _id: HostId) {}

    /// Stalls a process until a slow disk has finished `syncs`, one after another.
    fn stall(&mut self, _id: HostId, _syncs: u64) {}
}

/// Starts a host's process in the current runtime and `LocalSet`.
pub(super) fn start_process(host: &Host, workload: &dyn SimWorkload) {
    host.boot();
    if !host.sim_state().is_node(host.id()) {
        host.spawn(workload.client_process(host.clone()));
        return;
    }

    let task_host = host.clone();
    let process = workload.node_process(host.clone());
    host.spawn(async move {
        task_host.record(EventKind::Start);
        process.await;
    });
}

/// Creates a `LocalSet` in which an unhandled panic ends the run. Nodes catch their own panics, so only clients are
/// affected.
pub(super) fn new_local_set() -> LocalSet {
    #[cfg_attr(not(tokio_unstable), expect(unused_mut))]
    let mut tasks = LocalSet::new();
    #[cfg(tokio_unstable)]
    tasks.unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime);
    tasks
}
