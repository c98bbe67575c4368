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
use std::rc::Rc;
use std::time::Duration;

/// A factory that creates a host's process each time the host starts or restarts.
type ProcessFactory = Box<dyn Fn(Host) -> ProcessFuture>;

struct NamedHost {
    name: String,
    start: ProcessFactory,
}

/// A builder for a simulation of named hosts.
pub(crate) struct SimulationBuilder {
    seed: u64,
    tick_ms: u64,
    duration_ms: u64,
    latency_ms: u64,
    faults: Vec<Fault>,
    hosts: Vec<NamedHost>,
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
        self.hosts.push(NamedHost {
            name: name.into(),
            start: Box::new(move |host| Box::pin(process(host))),
        });
        self
    }

    /// Puts each host at a site of its own. The hosts are numbered from 1, because host 0 is the world.
    fn topology(&self) -> Topology {
        let mut host_names = vec!["world".to_string()];
        let mut sites = Vec::new();
        for (id, host) in (1..).zip(&self.hosts) {
            host_names.push(host.name.clone());
            sites.push(SiteHosts {
                name: host.name.clone(),
                nodes: vec![HostId(id)],
                client_host: None,
                is_witness: false,
            });
        }

        Topology {
            host_names,
            node_count: self.hosts.len(),
            sites,
        }
    }

    /// Runs the simulation. The result has no measurements or evidence yet.
    ///
    /// # Errors
    /// Returns an error if [`simulate`] fails.
    pub(crate) fn run(self) -> Result<VariantResults, RunError> {
        let tick_ms = self.tick_ms;
        let topology = self.topology();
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
        let start_process = Rc::new(move |host: Host| {
            let named = &self.hosts[host.id().index() - 1];
            (named.start)(host)
        });

        request_tracing::start_tracing();
        let (output, ()) = simulate(&config, &start_process)?;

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

/// A half-open period of simulated time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Period {
    pub from_s: f64,
    pub until_s: f64,
}

impl Period {
    pub(crate) const fn new(from_s: f64, until_s: f64) -> Period {
        Period { from_s, until_s }
    }

    pub(crate) fn starting_at(from_s: f64, duration_s: f64) -> Period {
        Period::new(from_s, from_s + duration_s)
    }

    pub(crate) fn ending_at(until_s: f64, duration_s: f64) -> Period {
        Period::new(until_s - duration_s, until_s)
    }

    pub(crate) fn duration_s(self) -> f64 {
        self.until_s - self.from_s
    }

    pub(crate) fn contains_ns(self, at_ns: u64) -> bool {
        (secs_to_ns(self.from_s)..secs_to_ns(self.until_s)).contains(&at_ns)
    }
}

/// Counts the timestamps that fall within a period.
pub(crate) fn count_in(instants_ns: &[u64], period: Period) -> usize {
    instants_ns.iter().filter(|at_ns| period.contains_ns(**at_ns)).count()
}

/// Returns the future's output, or `None` if it takes longer than `timeout_s`.
pub(crate) async fn with_timeout<F: Future>(timeout_s: f64, future: F) -> Option<F::Output> {
    tokio::time::timeout(Duration::from_secs_f64(timeout_s), future)
        .await
        .ok()
}

/// Returns a fault that drops each message from one host to another independently, at `loss_ppm` parts per million.
pub(crate) fn packet_loss(from: &str, to: &str, loss_ppm: u32) -> FaultKind {
    let from = vec![Target(from.into())];
    let to = vec![Target(to.into())];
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

    let mut arrivals = Vec::with_capacity(count as usize);
    for number in 0..count {
        let offset: f64 = stream.random_range(0.0..1.0);
        let at_us = ((number as f64 + offset) * interval_us) as u64;
        arrivals.push(RequestArrival { at_us, kind });
    }
    arrivals
}

/// A part of a workload with a constant request rate.
pub(crate) struct LoadPhase {
    pub per_s: f64,
    pub duration_s: f64,
}

/// Generates paced arrivals, followed by a surge with its own rate and duration. Each request gets a random kind below
/// `kinds`.
pub(crate) fn paced_arrivals_with_surge(
    seed: u64,
    normal: LoadPhase,
    surge: LoadPhase,
    kinds: u32,
) -> Vec<RequestArrival> {
    let stream = &mut workload_rng(seed);
    let mut load = paced_arrivals(stream, normal.per_s, normal.duration_s, 0);

    let surge_at_us = (normal.duration_s * 1e6) as u64;
    for mut arrival in paced_arrivals(stream, surge.per_s, surge.duration_s, 0) {
        arrival.at_us += surge_at_us;
        load.push(arrival);
    }

    assign_random_kinds(load, stream, kinds)
}

/// Generates a Poisson process of `per_s` requests per second, from time 0 to `until_s`.
pub(crate) fn poisson_arrivals(stream: &mut RngStream, per_s: f64, until_s: f64, kind: u32) -> Vec<RequestArrival> {
    let mut at_s = 0.0;
    let mut arrivals = Vec::new();
    loop {
        // The gaps are exponentially distributed. `1 - uniform` is never 0, so that its logarithm is finite.
        let uniform: f64 = stream.random_range(0.0..1.0);
        let gap_s = -(1.0 - uniform).ln() / per_s;
        at_s += gap_s;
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
    for arrival in &mut load {
        arrival.kind = stream.random_range(0..kinds);
    }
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
