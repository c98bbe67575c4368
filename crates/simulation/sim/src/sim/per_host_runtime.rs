//! The executor for users' services, with one tokio runtime per host.
//!
//! Tasks may be spawned in any way, including by `tokio::spawn` or a library, and a pause stops all of them. Time
//! advances in ticks, and the hosts run in turn in each tick.

use super::owned_runtime::OwnedRuntime;
use super::process_control::{ProcessControl, start_process};
use super::run_controller::RunController;
use super::simulation_error::SimulationError;
use super::simulation_spec::SimulationSpec;
use super::turmoil_simulator::TurmoilNetwork;
use super::workload::SimWorkload;
use crate::executor::{output_attribution, panic_capture};
use crate::host::sim_state::SimState;
use crate::host::{Host, SimStateAccess};
use litemap::LiteMap;
use rand::Rng;
use schism_trace::time::TrueTime;
use schism_trace::{HostId, rng};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

struct PerHostExecutor<'a> {
    now: TrueTime,
    tick: Duration,
    sim_state: Arc<SimState>,
    hosts: LiteMap<HostId, IsolatedHost<'a>>,
}

/// A host with its own runtime.
struct IsolatedHost<'a> {
    host: Host,
    /// Creates a runtime and starts the host's process in it.
    start: Box<dyn Fn() -> OwnedRuntime + 'a>,
    /// The runtime, or `None` while the process is down.
    runtime: Option<OwnedRuntime>,
    /// The time at which the process was paused, if it is paused.
    paused_since: Option<TrueTime>,
    /// The stall that a slow disk is currently causing, if any.
    stalled: Option<DiskStall>,
}

/// The wait of a process for the syncs of one step. They have already returned, because a system call cannot wait for
/// simulated time.
struct DiskStall {
    start: TrueTime,
    /// The end of the sync that is in progress.
    sync_end: TrueTime,
    /// The number of syncs that follow it.
    later_syncs: u64,
}

impl<'a> IsolatedHost<'a> {
    fn boot(seed: u64, host: Host, workload: &'a dyn SimWorkload) -> IsolatedHost<'a> {
        let process_host = host.clone();
        let seeds = RefCell::new(rng::stream(seed, &format!("runtimes of {}", host.name())));
        let start = move || {
            let seed = seeds.borrow_mut().next_u64().to_le_bytes();
            let owned = if process_host.sim_state().is_node(process_host.id()) {
                OwnedRuntime::for_node(&seed)
            } else {
                OwnedRuntime::new(&seed)
            };
            process_host.enter(|| owned.enter(|| start_process(&process_host, workload)));
            owned
        };

        IsolatedHost {
            host,
            runtime: Some(start()),
            start: Box::new(start),
            paused_since: None,
            stalled: None,
        }
    }

    /// Ends a stall that is over at `now`, and lets the host's clock catch up.
    fn end_stall_if_due(&mut self, now: TrueTime) {
        // Each sync is as slow as the disk is when it begins. Otherwise, a backlog would stall the process long after the fault.
        while let Some(stall) = &mut self.stalled
            && stall.sync_end <= now
            && stall.later_syncs > 0
        {
            stall.sync_end += self.host.disk_delay();
            stall.later_syncs -= 1;
        }

        let Some(stall) = self.stalled.take_if(|stall| stall.sync_end <= now) else {
            return;
        };

        if let Some(runtime) = &self.runtime {
            runtime.advance_clock(now - stall.start);
        }
    }

    /// Runs the host for one tick. A panic in a node crashes its process.
    fn step(&self, tick: Duration) {
        let Some(runtime) = &self.runtime else { return };
        if self.paused_since.is_some() || self.stalled.is_some() {
            return;
        }

        let id = self.host.id();
        let sim_state = self.host.sim_state();
        self.host.enter(|| {
            if !sim_state.is_node(id) {
                runtime.run_for(tick);
            } else if let Err(panic) = panic_capture::catch_panic_including_nested(|| runtime.run_for(tick)) {
                sim_state.processes().report_panic(id, panic.message, panic.origin);
            }
        });
    }
}

impl PerHostExecutor<'_> {
    /// Runs each host for one tick, in turn.
    fn step(&mut self) {
        let now = self.now;
        let recorder = self.sim_state.recorder();
        // A reading between the steps is not that of a node.
        schism_interpose::take_has_read_wall_clock();

        for (_, isolated) in &mut self.hosts {
            let host = &isolated.host;

            // Between hosts, no runtime is current to provide the time.
            recorder.set_running_host(HostId::WORLD);
            // The host's clock may be behind the true time, which makes the offset negative.
            let clock_offset_ns = host.wall_time_at(now).as_nanos().wrapping_sub(now.as_nanos()) as i64;
            schism_interpose::set_simulated_time(now.since_start(), clock_offset_ns);
            host.begin_step(now);
            recorder.set_running_host(host.id());

            if output_attribution::is_enabled() {
                // Tasks that were not started with `Host::spawn` do not tag their own output.
                output_attribution::write_tag(host.name(), recorder.to_scenario_time(now));
            }

            isolated.end_stall_if_due(now);
            isolated.step(self.tick);
            if schism_interpose::take_has_read_wall_clock() {
                isolated.host.record_clock_use();
            }
        }

        // The simulator itself runs without a clock offset.
        schism_interpose::set_simulated_time(now.since_start(), 0);
        recorder.set_running_host(HostId::WORLD);
        self.now += self.tick;
    }
}

impl ProcessControl for PerHostExecutor<'_> {
    fn crash(&mut self, id: HostId) {
        let Some(isolated) = self.hosts.get_mut(&id) else {
            return;
        };

        isolated.paused_since = None;
        isolated.stalled = None;
        isolated.host.enter(|| drop(isolated.runtime.take()));
    }

    fn start(&mut self, id: HostId) {
        schism_interpose::set_simulated_time(self.now.since_start(), 0);
        if let Some(isolated) = self.hosts.get_mut(&id) {
            isolated.runtime = Some((isolated.start)());
        }
    }

    fn pause(&mut self, id: HostId) -> bool {
        let Some(isolated) = self.hosts.get_mut(&id) else {
            return false;
        };

        // The clock of a stalled host has already stopped.
        let since = isolated.stalled.take().map_or(self.now, |stall| stall.start);
        isolated.paused_since = Some(since);
        true
    }

    fn resume(&mut self, id: HostId) {
        let Some(isolated) = self.hosts.get_mut(&id) else {
            return;
        };
        let Some(runtime) = &isolated.runtime else { return };

        if let Some(since) = isolated.paused_since.take() {
            runtime.advance_clock(self.now - since);
        }
    }

    fn stall(&mut self, id: HostId, syncs: u64) {
        let now = self.now;
        if let Some(isolated) = self.hosts.get_mut(&id) {
            isolated.stalled = Some(DiskStall {
                start: now,
                sync_end: now + isolated.host.disk_delay(),
                later_syncs: syncs - 1,
            });
        }
    }
}

/// Runs the hosts tick by tick until the controller ends the run.
pub(crate) fn run(
    spec: &SimulationSpec,
    hosts: &[Host],
    workload: &Rc<dyn SimWorkload>,
    mut controller: RunController,
    check_continue: &dyn Fn() -> Result<(), SimulationError>,
) -> Result<RunController, SimulationError> {
    let mut turmoil = workload.needs_turmoil().then(|| TurmoilNetwork::new(spec, hosts));
    let mut executor = PerHostExecutor {
        now: TrueTime::ZERO,
        tick: turmoil.as_ref().map_or(tick_duration(spec), TurmoilNetwork::tick),
        sim_state: hosts[0].sim_state().clone(),
        hosts: LiteMap::new(),
    };
    for id in spec.topology.all_hosts().iter() {
        let isolated = IsolatedHost::boot(spec.seed, hosts[id.index()].clone(), &**workload);
        executor.hosts.insert(id, isolated);
    }

    loop {
        let now = executor.now;
        let has_ended = controller.begin_instant(&mut executor, now);
        if has_ended {
            return Ok(controller);
        }

        check_continue()?;
        match &mut turmoil {
            Some(turmoil) => turmoil.run_tick(now, || executor.step())?,
            None => executor.step(),
        }
    }
}

/// Limits the tick to the lowest latency, so that no message arrives in the tick in which it was sent.
fn tick_duration(spec: &SimulationSpec) -> Duration {
    match spec.latency.iter().filter(|latency| !latency.is_zero()).min() {
        Some(min_latency) => spec.tick.min(*min_latency),
        None => spec.tick,
    }
}
