//! Builds and runs a lesson's simulation from named hosts, and provides helpers for time, faults and workloads.

use super::model_trait::{RequestArrival, VariantResults};
use super::request_tracing;
use rand::RngExt;
use schism::fault::kinds::{Isolate, Messages};
use schism::host::Host;
use schism::rng::{self, RngStream};
use schism::run::RunError;
use schism::trace::HostId;
use schism::trace::digest;
use schism_core::executor::host_task::ProcessFuture;
use schism_core::fault::active_faults::{SiteHosts, Topology};
use schism_core::fault::schedule::{Fault, FaultKind, FaultSchedule, MessageChaos, Target};
use schism_core::sim::{self, simulate};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

/// A factory that creates a host's process each time the host starts or restarts.
type ProcessFactory = Box<dyn Fn(Host) -> ProcessFuture>;

/// A builder for a simulation of named hosts.
pub(crate) struct SimulationBuilder {
    seed: u64,
    tick_ms: u64,
    duration_ms: u64,
    latency_ms: u64,
    faults: Vec<Fault>,
    hosts: Vec<(String, ProcessFactory)>,
}

/// Returns the ID of the host with the given name.
pub(crate) fn host_id(host: &Host, name: &str) -> HostId {
    host.sim_state()
        .host_by_name(name)
        .expect("the lesson defines this host")
}

impl SimulationBuilder {
    /// Creates a simulation without hosts, with a one-way delay of `latency_ms` between any two hosts.
    pub(crate) fn new(seed: u64, tick_ms: u64, duration_s: f64, latency_ms: u64) -> SimulationBuilder {
        let duration_ms = (duration_s * 1000.0).round() as u64;
        SimulationBuilder {
            seed,
            tick_ms,
            duration_ms,
            latency_ms,
            faults: Vec::new(),
            hosts: Vec::new(),
        }
    }

    /// Adds faults.
    pub(crate) fn with_faults(mut self, faults: &[Fault]) -> SimulationBuilder {
        self.faults.extend_from_slice(faults);
        self
    }

    /// Adds a host.
    pub(crate) fn with_host<F>(mut self, name: &str, process: impl Fn(Host) -> F + 'static) -> SimulationBuilder
    where
        F: Future<Output = ()> + 'static,
    {
        self.hosts
            .push((name.into(), Box::new(move |host| Box::pin(process(host)))));
        self
    }

    /// Runs the simulation. The result has no measurements or evidence yet.
    ///
    /// # Errors
    /// Returns an error if [`simulate`] fails.
    pub(crate) fn run(self) -> Result<VariantResults, RunError> {
        let site = |(index, (name, _)): (usize, &(String, ProcessFactory))| SiteHosts {
            name: name.clone(),
            nodes: vec![HostId(index as u16 + 1)],
            client_host: None,
            is_witness: false,
        };
        let (hosts, tick_ms) = (self.hosts.len(), self.tick_ms);
        let names = ["world".into()]
            .into_iter()
            .chain(self.hosts.iter().map(|(name, _)| name.clone()));
        let topology = Topology {
            host_names: names.collect(),
            node_count: hosts,
            sites: self.hosts.iter().enumerate().map(site).collect(),
        };
        let config = sim::SimulationSpec {
            simulator: sim::SimulatorKind::Fast,
            seed: self.seed,
            tick_ms,
            duration_ms: self.duration_ms,
            latency_ns: sim::SimulationSpec::latency_matrix(&topology, |_, _| self.latency_ms * 1_000_000),
            baseline: MessageChaos::default(),
            crash_model: Default::default(),
            schedule: FaultSchedule { faults: self.faults },
            patterns: Default::default(),
            message_faults: None,
            topology,
        };
        request_tracing::start_tracing();
        let (output, ()) = simulate(
            &config,
            &Rc::new(move |host: Host| (self.hosts[host.id().index() - 1].1)(host)),
        )?;
        Ok(VariantResults {
            measured: Vec::new(),
            evidence: Vec::new(),
            trace_digest: digest::compute(&output.trace.events),
            simulated_s: output.ended_ns as f64 / 1e9,
            // The sender and the receiver each round to a tick.
            timelines: request_tracing::finish_tracing(2 * tick_ms * 1_000_000),
        })
    }
}

/// Converts seconds to nanoseconds.
pub(crate) fn secs_to_ns(s: f64) -> u64 {
    (s * 1e9) as u64
}

/// Converts a period in seconds to a range of nanoseconds.
pub(crate) fn period_ns((from_s, until_s): (f64, f64)) -> Range<u64> {
    secs_to_ns(from_s)..secs_to_ns(until_s)
}

/// Counts the timestamps that fall within a period given in seconds.
pub(crate) fn count_in(instants_ns: &[u64], period_s: (f64, f64)) -> usize {
    instants_ns
        .iter()
        .filter(|at_ns| period_ns(period_s).contains(*at_ns))
        .count()
}

/// Returns the future's output, or `None` if it takes longer than `timeout_s`.
pub(crate) async fn with_timeout<F: Future>(timeout_s: f64, future: F) -> Option<F::Output> {
    tokio::time::timeout(Duration::from_secs_f64(timeout_s), future)
        .await
        .ok()
}

/// Returns a fault that drops each message from one host to another independently, at `loss_ppm` parts per million.
pub(crate) fn packet_loss(from: &str, to: &str, loss_ppm: u32) -> FaultKind {
    let (from, to) = (vec![Target(from.into())], vec![Target(to.into())]);
    Messages {
        from,
        to,
        kinds: Vec::new(),
        chaos: MessageChaos {
            loss_ppm,
            ..MessageChaos::NONE
        },
    }
    .into()
}

/// Schedules a fault with a start time and a duration, both in seconds.
pub(crate) fn timed_fault(at_s: f64, for_s: f64, kind: FaultKind) -> Fault {
    let ms = |s: f64| (s * 1000.0).round() as u64;
    Fault::new(ms(at_s), Some(ms(for_s)), kind)
}

/// Returns a fault that isolates a host completely, which models a machine without power.
pub(crate) fn blackhole(host: impl Into<String>) -> FaultKind {
    Isolate {
        target: Target(host.into()),
        from_clients: true,
    }
    .into()
}

/// Sleeps until the given simulated time.
pub(crate) async fn sleep_until(host: &Host, t_ns: u64) {
    let now_ns = host.now_ns();
    if t_ns > now_ns {
        host.sleep(Duration::from_nanos(t_ns - now_ns)).await;
    }
}

/// Generates `per_s` requests per second from time 0 to `until_s`. Each arrives at a random offset within its own
/// interval of 1 / `per_s` seconds, so the rate is exact but the times are random.
pub(crate) fn paced_arrivals(stream: &mut RngStream, per_s: f64, until_s: f64, kind: u32) -> Vec<RequestArrival> {
    let count = (per_s * until_s).floor() as u64;
    let interval_us = 1e6 / per_s;
    let at = |number: u64, offset: f64| ((number as f64 + offset) * interval_us) as u64;
    (0..count)
        .map(|number| RequestArrival {
            at_us: at(number, stream.random_range(0.0..1.0)),
            kind,
        })
        .collect()
}

/// Generates paced arrivals, followed by a surge with its own rate and duration. Each request gets a random kind below
/// `kinds`.
pub(crate) fn paced_arrivals_with_surge(
    seed: u64,
    (per_s, until_s): (f64, f64),
    (surge_per_s, surge_s): (f64, f64),
    kinds: u32,
) -> Vec<RequestArrival> {
    let stream = &mut workload_rng(seed);
    let mut load = paced_arrivals(stream, per_s, until_s, 0);
    let surge_us = (until_s * 1e6) as u64;
    let surge = paced_arrivals(stream, surge_per_s, surge_s, 0);
    load.extend(surge.into_iter().map(|arrival| RequestArrival {
        at_us: surge_us + arrival.at_us,
        ..arrival
    }));
    assign_random_kinds(load, stream, kinds)
}

/// Generates a Poisson process of `per_s` requests per second, from time 0 to `until_s`.
pub(crate) fn poisson_arrivals(stream: &mut RngStream, per_s: f64, until_s: f64, kind: u32) -> Vec<RequestArrival> {
    let mut at_s = 0.0;
    let mut arrivals = Vec::new();
    loop {
        // 1 - u is never 0, so that its logarithm is finite.
        at_s -= (1.0 - stream.random_range(0.0..1.0_f64)).ln() / per_s;
        if at_s >= until_s {
            return arrivals;
        }
        arrivals.push(RequestArrival {
            at_us: (at_s * 1e6) as u64,
            kind,
        });
    }
}

/// Assigns each request a random kind below `kinds`, such as its client.
pub(crate) fn assign_random_kinds(
    mut load: Vec<RequestArrival>,
    stream: &mut RngStream,
    kinds: u32,
) -> Vec<RequestArrival> {
    load.iter_mut()
        .for_each(|arrival| arrival.kind = stream.random_range(0..kinds));
    load
}

/// Returns the random number stream that generates a lesson's workload.
pub(crate) fn workload_rng(seed: u64) -> RngStream {
    rng::stream(seed, "load")
}

/// A value that the hosts of a test share with the test.
#[cfg(test)]
#[derive(Clone)]
pub(crate) struct SharedValue<T>(std::sync::Arc<std::sync::Mutex<T>>);

#[cfg(test)]
impl<T: Default> SharedValue<T> {
    pub(crate) fn new(value: T) -> SharedValue<T> {
        SharedValue(std::sync::Arc::new(value.into()))
    }

    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut T) -> R) -> R {
        f(&mut schism::host::lock(&self.0))
    }

    pub(crate) fn take(&self) -> T {
        self.with(std::mem::take)
    }
}
