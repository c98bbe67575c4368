//! The hosts of somebody else's service: each has a runtime to itself. So tasks may be started in any way, by `tokio::spawn` or by a
//! library, and a pause stops them all. Time goes tick by tick, and at each the hosts run in turn.

use super::course::Course;
use super::workload::Workload;
use super::world::World;
use super::{Machines, SimulationError, begin, tasks};
use crate::host::fabric::Fabric;
use crate::host::{Host, echo, machine, panics, task};
use rand::Rng;
use schism_trace::HostId;
use schism_trace::rng;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::task::LocalSet;

/// The hosts of a run.
struct Hosts<'a> {
    /// Simulated time since the start.
    now: Duration,
    tick: Duration,
    fabric: Arc<Fabric>,
    apart: BTreeMap<HostId, Apart<'a>>,
}

/// A host with a runtime to itself.
struct Apart<'a> {
    host: Host,
    /// Makes a runtime with its process, which then begins.
    start: Box<dyn Fn() -> Own + 'a>,
    /// `None`: its process is dead.
    own: Option<Own>,
    /// Since when it is paused, if it is.
    paused: Option<Duration>,
    /// Since when its thread waits for a slow disk, and until when.
    waits: Option<(Duration, Duration)>,
}

/// A runtime whose clock goes on when it is told to. It dies before the tasks that were not started by `tokio::spawn`.
struct Own {
    runtime: Runtime,
    tasks: LocalSet,
}

impl Own {
    fn new(seed: u64) -> Own {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        #[cfg(tokio_unstable)]
        builder
            .unhandled_panic(tokio::runtime::UnhandledPanic::ShutdownRuntime)
            .rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
        // Without tokio's unstable parts libc's random numbers, which are the seed's, decide.
        let _ = seed;
        let runtime = builder.enable_time().start_paused(true).build().expect("it needs nothing of the machine");
        let own = Own { runtime, tasks: tasks() };
        // From the middle of a millisecond, timers would be late.
        own.run_for(Duration::from_millis(1));
        own
    }

    fn run_for(&self, span: Duration) {
        // A timer needs a runtime to be made in.
        self.runtime.block_on(self.tasks.run_until(async { tokio::time::sleep(span).await }));
    }
}

impl<'a> Apart<'a> {
    fn boot<W: Workload>(seed: u64, host: Host, workload: &'a W) -> Apart<'a> {
        let own_host = host.clone();
        let seeds = RefCell::new(rng::stream(seed, &format!("runtimes of {}", host.name())));
        let start = move || {
            let own = Own::new(seeds.borrow_mut().next_u64());
            let begins = async { begin(&own_host, workload) };
            task::inside(&own_host, || own.runtime.block_on(own.tasks.run_until(begins)));
            own
        };
        Apart { host, own: Some(start()), start: Box::new(start), paused: None, waits: None }
    }

    /// It has stood still for so long: all timers that have run out meanwhile fire at once.
    fn go_on(&self, after: Duration) {
        if let Some(runtime) = self.host.fabric().processes().runtime(self.host.id()) {
            runtime.block_on(tokio::time::advance(after));
        }
    }

    /// Lets it run for a tick. A panic ends the process of a node.
    fn step(&self, tick: Duration) {
        let (Some(own), None, None) = (&self.own, self.paused, self.waits) else { return };
        let (host, fabric) = (&self.host, self.host.fabric());
        task::inside(host, || {
            if !fabric.is_node(host.id()) {
                own.run_for(tick);
            } else if let Err(panics::Caught(said)) = panics::watch(|| own.run_for(tick)) {
                fabric.panicked(host.id(), said);
            }
        });
    }
}

impl Hosts<'_> {
    /// Lets each host run for a tick, in turn.
    fn step(&mut self) {
        let (now, recorder) = (self.now, self.fabric.recorder());
        for apart in self.apart.values_mut() {
            let Apart { host, .. } = apart;
            // Between two hosts no runtime is current whose clock could say the time.
            recorder.runs(HostId::WORLD);
            let now_ns = now.as_nanos() as u64;
            machine::set_time(now, host.wall_at_ns(now_ns).wrapping_sub(now_ns) as i64);
            host.begin_step(now);
            recorder.runs(host.id());
            if echo::is_on() {
                // Tasks that were not started with `Host::spawn` do not say whose they are.
                echo::mark(host.name(), now_ns);
            }
            if let Some((since, _)) = apart.waits.take_if(|(_, until)| *until <= now) {
                apart.go_on(now - since);
            }
            apart.step(self.tick);
        }
        machine::set_time(now, 0);
        recorder.runs(HostId::WORLD);
        self.now += self.tick;
    }
}

impl Machines for Hosts<'_> {
    fn kill(&mut self, id: HostId) {
        if let Some(Apart { host, own, paused, waits, .. }) = self.apart.get_mut(&id) {
            (*paused, *waits) = (None, None);
            task::inside(host, || drop(own.take()));
        }
    }

    fn start(&mut self, id: HostId) {
        machine::set_time(self.now, 0);
        if let Some(apart) = self.apart.get_mut(&id) {
            apart.own = Some((apart.start)());
        }
    }

    fn pause(&mut self, id: HostId) -> bool {
        let now = self.now;
        let since = |apart: &mut Apart| apart.waits.take().map_or(now, |(since, _)| since);
        self.apart.get_mut(&id).map(|apart| apart.paused = Some(since(apart))).is_some()
    }

    fn resume(&mut self, id: HostId) {
        let now = self.now;
        let Some(apart) = self.apart.get_mut(&id).filter(|apart| apart.own.is_some()) else { return };
        if let Some(since) = apart.paused.take() {
            apart.go_on(now - since);
        }
    }

    fn hold_up(&mut self, id: HostId, took: Duration) {
        let now = self.now;
        if let Some(apart) = self.apart.get_mut(&id) {
            apart.waits = Some((now, now + took));
        }
    }
}

/// Runs these hosts tick by tick until the course of the run is over.
pub(crate) fn run<W: Workload>(
    world: &World,
    hosts: &[Host],
    workload: &Rc<W>,
    mut course: Course<W>,
    goes_on: &dyn Fn() -> Result<(), SimulationError>,
) -> Result<Course<W>, SimulationError> {
    // No message arrives in the tick in which it was sent.
    let quickest = world.latency_ns.iter().copied().filter(|ns| *ns > 0).min().map(Duration::from_nanos);
    let tick = quickest.into_iter().fold(Duration::from_millis(world.tick_ms), Duration::min);
    let (topology, host) = (&world.topology, |id: HostId| hosts[id.index()].clone());
    let all = topology.node_ids().chain(topology.client_hosts().map(|(_, id)| id)).map(host);
    let apart = all.map(|host| (host.id(), Apart::boot(world.seed, host, &**workload))).collect();
    let mut hosts = Hosts { now: Duration::ZERO, tick, fabric: hosts[0].fabric().clone(), apart };
    loop {
        let now = hosts.now;
        if course.begin_instant(&mut hosts, now) {
            return Ok(course);
        }
        goes_on()?;
        hosts.step();
    }
}
