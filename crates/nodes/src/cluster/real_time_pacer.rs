//! Throttles simulated time to real time, for processes that use the system clock.

use super::process_group::ProcessGroup;
use schism::host::Host;
use schism::host::lock;
use schism::trace::HostId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The maximum amount of time that the simulation may catch up after falling behind real time. Catching up is limited
/// because clients that run faster than real time would leave the nodes no time to respond.
const MAX_CATCH_UP: Duration = Duration::from_millis(50);

/// Throttles the simulator to real time and suspends the processes of paused nodes.
#[derive(Default)]
pub(crate) struct Pacer {
    state: Mutex<PacerState>,
}

#[derive(Default)]
struct PacerState {
    /// The wall-clock instant that corresponds to simulated time zero.
    epoch: Option<Instant>,
    processes: BTreeMap<HostId, PacedProcess>,
}

struct PacedProcess {
    host: Host,
    group: Arc<Mutex<ProcessGroup>>,
    is_paused: bool,
}

impl Pacer {
    /// Registers a newly started node process.
    pub(crate) fn register(&self, host: &Host, group: Arc<Mutex<ProcessGroup>>) {
        lock(&self.state).processes.insert(host.id(), PacedProcess { host: host.clone(), group, is_paused: false });
    }

    /// Sleeps until real time reaches the simulator's next step. Returns immediately if no process is registered.
    pub(crate) fn step(&self) {
        let wait = {
            let state = &mut *lock(&self.state);
            let Some(first) = state.processes.values().next() else { return };
            let simulated = Duration::from_nanos(first.host.now_ns());
            for process in state.processes.values_mut() {
                let is_paused = process.host.sim_state().pause_gate(process.host.id()).is_paused();
                if is_paused != process.is_paused {
                    process.is_paused = is_paused;
                    lock(&process.group).set_paused(is_paused);
                }
            }
            let now = Instant::now();
            let epoch = state.epoch.get_or_insert(now - simulated);
            let elapsed = now.duration_since(*epoch);
            if elapsed > simulated + MAX_CATCH_UP {
                *epoch = now - simulated - MAX_CATCH_UP;
            }
            simulated.saturating_sub(elapsed)
        };
        thread::sleep(wait);
    }
}
