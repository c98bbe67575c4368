//! The executor for users' services, with one tokio runtime per host.
//!
//! Tasks may be spawned in any way, including by `tokio::spawn` or a library, and a pause stops all of them. Time
//! advances in ticks, and the hosts run in turn in each tick.

use super::owned_runtime::OwnedRuntime;
use super::process_control::{ProcessControl, start_process};
use super::run_controller::RunController;
use super::simulation_error::SimulationError;
use super::simulation_spec::SimulationSpec;
use super::workload::SimWorkload;
use crate::clock::interpose;
use crate::executor::{output_attribution, panic_capture};
use crate::host::Host;
use crate::host::sim_state::SimState;
use rand::Rng;
use schism_trace::HostId;
use schism_trace::rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

struct PerHostExecutor<'a> {
    /// Simulated time since the start.
    now: Duration,
    tick: Duration,
    sim_state: Arc<SimState>,
    hosts: BTreeMap<HostId, IsolatedHost<'a>>,
}

/// A host with its own runtime.
struct IsolatedHost<'a> {
    host: Host,
    /// Creates a runtime and starts the host's process in it.
    start: Box<dyn Fn() -> OwnedRuntime + 'a>,
    /// The runtime, or `None` while the process is down.
    runtime: Option<OwnedRuntime>,
    /// The time at which the process was paused, if it is paused.
    paused_since: Option<Duration>,
    /// The start and end of the stall that a slow disk is currently causing, if any.
    stalled: Option<(Duration, Duration)>,
}

impl<'a> IsolatedHost<'a> {
    fn boot<W: SimWorkload>(seed: u64, host: Host, workload: &'a W) -> IsolatedHost<'a> {
        let process_host = host.clone();
        let seeds = RefCell::new(rng::stream(seed, &format!("runtimes of {}", host.name())));
        let start = move || {
            let owned = OwnedRuntime::new(&seeds.borrow_mut().next_u64().to_le_bytes());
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

    /// Runs the host for one tick. A panic in a node crashes its process.
    fn step(&self, tick: Duration) {
        let (Some(owned), None, None) = (&self.runtime, self.paused_since, self.stalled) else {
            return;
        };
        let (host, sim_state) = (&self.host, self.host.sim_state());
        host.enter(|| {
            if !sim_state.is_node(host.id()) {
                owned.run_for(tick);
            } else if let Err(panic_capture::CaughtPanic { message, origin }) =
                panic_capture::catch_panic_including_nested(|| owned.run_for(tick))
            {
                sim_state.processes().report_panic(host.id(), message, origin);
            }
        });
    }
}

impl PerHostExecutor<'_> {
    /// Runs each host for one tick, in turn.
    fn step(&mut self) {
        let (now, recorder) = (self.now, self.sim_state.recorder());
        for isolated in self.hosts.values_mut() {
            let IsolatedHost { host, .. } = isolated;
            // Between hosts, no runtime is current to provide the time.
            recorder.set_running_host(HostId::WORLD);
            let now_ns = now.as_nanos() as u64;
            interpose::set_simulated_time(now, host.wall_at_ns(now_ns).wrapping_sub(now_ns) as i64);
            host.begin_step(now);
            recorder.set_running_host(host.id());
            if output_attribution::is_enabled() {
                // Tasks that were not started with `Host::spawn` do not tag their own output.
                output_attribution::write_tag(host.name(), now_ns);
            }
            if let Some((since, _)) = isolated.stalled.take_if(|(_, until)| *until <= now)
                && let Some(runtime) = &isolated.runtime
            {
                runtime.advance_clock(now - since);
            }
            isolated.step(self.tick);
        }
        interpose::set_simulated_time(now, 0);
        recorder.set_running_host(HostId::WORLD);
        self.now += self.tick;
    }
}

impl ProcessControl for PerHostExecutor<'_> {
    fn crash(&mut self, id: HostId) {
        if let Some(IsolatedHost {
            host,
            runtime: owned,
            paused_since,
            stalled,
            ..
        }) = self.hosts.get_mut(&id)
        {
            (*paused_since, *stalled) = (None, None);
            host.enter(|| drop(owned.take()));
        }
    }

    fn start(&mut self, id: HostId) {
        interpose::set_simulated_time(self.now, 0);
        if let Some(isolated) = self.hosts.get_mut(&id) {
            isolated.runtime = Some((isolated.start)());
        }
    }

    fn pause(&mut self, id: HostId) -> bool {
        let now = self.now;
        let since = |isolated: &mut IsolatedHost| isolated.stalled.take().map_or(now, |(since, _)| since);
        self.hosts
            .get_mut(&id)
            .map(|isolated| isolated.paused_since = Some(since(isolated)))
            .is_some()
    }

    fn resume(&mut self, id: HostId) {
        if let Some(IsolatedHost {
            runtime: Some(runtime),
            paused_since,
            ..
        }) = self.hosts.get_mut(&id)
            && let Some(since) = paused_since.take()
        {
            runtime.advance_clock(self.now - since);
        }
    }

    fn stall(&mut self, id: HostId, duration: Duration) {
        let now = self.now;
        if let Some(isolated) = self.hosts.get_mut(&id) {
            isolated.stalled = Some((now, now + duration));
        }
    }
}

/// Runs the hosts tick by tick until the controller ends the run.
pub(crate) fn run<W: SimWorkload>(
    spec: &SimulationSpec,
    hosts: &[Host],
    workload: &Rc<W>,
    mut controller: RunController<W>,
    check_continue: &dyn Fn() -> Result<(), SimulationError>,
) -> Result<RunController<W>, SimulationError> {
    // Limit the tick to the lowest latency, so that no message arrives in the tick in which it was sent.
    let min_latency = spec
        .latency_ns
        .iter()
        .copied()
        .filter(|ns| *ns > 0)
        .min()
        .map(Duration::from_nanos);
    let tick = min_latency
        .into_iter()
        .fold(Duration::from_millis(spec.tick_ms), Duration::min);
    let (topology, host) = (&spec.topology, |id: HostId| hosts[id.index()].clone());
    let all = topology
        .node_ids()
        .chain(topology.client_hosts().map(|(_, id)| id))
        .map(host);
    let isolated = all
        .map(|host| (host.id(), IsolatedHost::boot(spec.seed, host, &**workload)))
        .collect();
    let mut hosts = PerHostExecutor {
        now: Duration::ZERO,
        tick,
        sim_state: hosts[0].sim_state().clone(),
        hosts: isolated,
    };
    loop {
        let now = hosts.now;
        if controller.begin_instant(&mut hosts, now) {
            return Ok(controller);
        }
        check_continue()?;
        hosts.step();
    }
}
