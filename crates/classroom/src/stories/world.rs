//! Servers and clients inside the simulator: hosts by name, each with a process, and what they recorded.

use super::life;
use super::model::{Arrival, Observed};
use rand::RngExt;
use schism::fault::fold::{SiteHosts, Topology};
use schism::fault::kinds::{Isolate, Messages};
use schism::fault::model::{Chaos, Fault, FaultKind, Schedule, Target};
use schism::host::Host;
use schism::host::task::Process;
use schism::rng::{self, Stream};
use schism::run::RunError;
use schism::sim::{self, simulate};
use schism::trace::HostId;
use schism::trace::digest;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// Makes the process of a host; called again when it starts anew.
type Start = Box<dyn Fn(Host) -> Process>;

/// A world to run.
pub(crate) struct World {
    seed: u64,
    tick_ms: u64,
    duration_ms: u64,
    latency_ms: u64,
    faults: Vec<Fault>,
    hosts: Vec<(String, Start)>,
}

/// The host of this name.
pub(crate) fn named(host: &Host, name: &str) -> HostId {
    host.fabric().host(name).expect("the story has this host")
}

impl World {
    /// A world without hosts, in which a message between two hosts takes `latency_ms`.
    pub(crate) fn new(seed: u64, tick_ms: u64, duration_s: f64, latency_ms: u64) -> World {
        let duration_ms = (duration_s * 1000.0).round() as u64;
        World { seed, tick_ms, duration_ms, latency_ms, faults: Vec::new(), hosts: Vec::new() }
    }

    /// Adds faults.
    pub(crate) fn faults(mut self, faults: &[Fault]) -> World {
        self.faults.extend_from_slice(faults);
        self
    }

    /// Adds a host.
    pub(crate) fn host<F>(mut self, name: &str, process: impl Fn(Host) -> F + 'static) -> World
    where
        F: Future<Output = ()> + 'static,
    {
        self.hosts.push((name.into(), Box::new(move |host| Box::pin(process(host)))));
        self
    }

    /// Runs the simulation. The result has no measurements or evidence yet.
    ///
    /// # Errors
    /// As [`simulate`].
    pub(crate) fn run(self) -> Result<Observed, RunError> {
        let site = |(index, (name, _)): (usize, &(String, Start))| SiteHosts {
            name: name.clone(),
            nodes: vec![HostId(index as u16 + 1)],
            clients: None,
            witness: false,
        };
        let (hosts, tick_ms) = (self.hosts.len(), self.tick_ms);
        let names = ["world".into()].into_iter().chain(self.hosts.iter().map(|(name, _)| name.clone()));
        let topology =
            Topology { names: names.collect(), nodes: hosts, sites: self.hosts.iter().enumerate().map(site).collect() };
        let world = sim::World {
            simulator: sim::Simulator::Fast,
            seed: self.seed,
            tick_ms,
            duration_ms: self.duration_ms,
            latency_ns: sim::World::latencies(&topology, |_, _| self.latency_ms * 1_000_000),
            baseline: Chaos::default(),
            schedule: Schedule { faults: self.faults },
            message_faults: None,
            topology,
        };
        life::open_book();
        let (evidence, ()) = simulate(&world, &Rc::new(move |host: Host| (self.hosts[host.id().index() - 1].1)(host)))?;
        Ok(Observed {
            measured: Vec::new(),
            evidence: Vec::new(),
            trace: digest::of(&evidence.trace.events),
            simulated_s: evidence.ended_ns as f64 / 1e9,
            // Each end rounds to its own step.
            lives: life::close_book(2 * tick_ms * 1_000_000),
        })
    }
}

/// Seconds as the simulator counts them.
pub(crate) fn ns(s: f64) -> u64 {
    (s * 1e9) as u64
}

/// A period in seconds as a range of nanoseconds.
pub(crate) fn period_ns((from_s, until_s): (f64, f64)) -> Range<u64> {
    ns(from_s)..ns(until_s)
}

/// The number of instants that fall into a period, which is in seconds.
pub(crate) fn count_in(instants_ns: &[u64], period_s: (f64, f64)) -> usize {
    instants_ns.iter().filter(|at_ns| period_ns(period_s).contains(*at_ns)).count()
}

/// The output of a future, or `None` if it takes longer than `timeout_s`.
pub(crate) async fn within<F: Future>(timeout_s: f64, future: F) -> Option<F::Output> {
    tokio::time::timeout(Duration::from_secs_f64(timeout_s), future).await.ok()
}

/// Independent loss of a share of the messages from one host to another, in parts per million.
pub(crate) fn lossy(from: &str, to: &str, loss_ppm: u32) -> FaultKind {
    let (from, to) = (vec![Target(from.into())], vec![Target(to.into())]);
    Messages { from, to, kinds: Vec::new(), chaos: Chaos { loss_ppm, ..Chaos::NONE } }.into()
}

/// A fault, given its beginning and its length, both in seconds.
pub(crate) fn lasting(at_s: f64, for_s: f64, kind: FaultKind) -> Fault {
    let ms = |s: f64| (s * 1000.0).round() as u64;
    Fault { at_ms: ms(at_s), for_ms: Some(ms(for_s)), kind, when: None }
}

/// A machine without power, as a host that nothing reaches and that reaches nothing.
pub(crate) fn dead(host: impl Into<String>) -> FaultKind {
    Isolate { target: Target(host.into()), from_clients: true }.into()
}

/// Waits until an instant of simulated time.
pub(crate) async fn sleep_until(host: &Host, t_ns: u64) {
    let now_ns = host.now_ns();
    if t_ns > now_ns {
        host.sleep(Duration::from_nanos(t_ns - now_ns)).await;
    }
}

/// Requests at `per_s` a second from 0 on, one at a random place within each interval of 1 / `per_s`: the rate is exact,
/// the instants are random.
pub(crate) fn paced(stream: &mut Stream, per_s: f64, until_s: f64, kind: u32) -> Vec<Arrival> {
    let count = (per_s * until_s).floor() as u64;
    let interval_us = 1e6 / per_s;
    let at = |number: u64, place: f64| ((number as f64 + place) * interval_us) as u64;
    (0..count).map(|number| Arrival { at_us: at(number, stream.random_range(0.0..1.0)), kind }).collect()
}

/// The same from 0 on, and after that a rush: at another rate, for so long.
pub(crate) fn paced_with_rush(
    stream: &mut Stream,
    (per_s, until_s): (f64, f64),
    (rush_per_s, rush_s): (f64, f64),
) -> Vec<Arrival> {
    let mut load = paced(stream, per_s, until_s, 0);
    let rush_us = (until_s * 1e6) as u64;
    let rush = paced(stream, rush_per_s, rush_s, 0);
    load.extend(rush.into_iter().map(|arrival| Arrival { at_us: rush_us + arrival.at_us, ..arrival }));
    load
}

/// Independent requests at `per_s` a second (a Poisson process).
pub(crate) fn poisson(stream: &mut Stream, per_s: f64, until_s: f64, kind: u32) -> Vec<Arrival> {
    let mut at_s = 0.0;
    let mut arrivals = Vec::new();
    loop {
        // 1 - u is never 0, so that its logarithm is finite.
        at_s -= (1.0 - stream.random_range(0.0..1.0_f64)).ln() / per_s;
        if at_s >= until_s {
            return arrivals;
        }
        arrivals.push(Arrival { at_us: (at_s * 1e6) as u64, kind });
    }
}

/// Assigns each request a random kind below `kinds`, such as its client.
pub(crate) fn dealt(mut load: Vec<Arrival>, stream: &mut Stream, kinds: u32) -> Vec<Arrival> {
    load.iter_mut().for_each(|arrival| arrival.kind = stream.random_range(0..kinds));
    load
}

/// The stream of random numbers from which a story's load is drawn.
pub(crate) fn load_stream(seed: u64) -> Stream {
    rng::stream(seed, "load")
}

/// A value that the hosts of a test share with the test.
#[cfg(test)]
#[derive(Clone)]
pub(crate) struct Notes<T>(std::sync::Arc<std::sync::Mutex<T>>);

#[cfg(test)]
impl<T: Default> Notes<T> {
    pub(crate) fn new(notes: T) -> Notes<T> {
        Notes(std::sync::Arc::new(notes.into()))
    }

    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut T) -> R) -> R {
        f(&mut schism::host::lock(&self.0))
    }

    pub(crate) fn take(&self) -> T {
        self.with(std::mem::take)
    }
}
