//! Builds and runs a lesson's simulation from named hosts, and provides helpers for time, faults and workloads.
//!
//! These simulations have no warm-up, so their hosts both schedule and measure in [`ScenarioTime`].

use crate::model_trait::{RequestArrival, VariantResults};
use crate::request_tracing;
use rand::RngExt;
use schism_faults::active_faults::{SiteHosts, Topology};
use schism_faults::kinds::{Isolate, Messages};
use schism_faults::schedule::{Fault, FaultKind, FaultSchedule, MessageChaos, Target};
use schism_run::RunError;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::{self, simulate};
use schism_trace::rng::{self, RngStream};
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{HostId, digest};
use std::rc::Rc;
use std::time::Duration;

/// A factory that creates a host's process each time the host starts or restarts.
type ProcessFactory = Box<dyn Fn(Host) -> ProcessFuture>;

struct NamedHost {
    name: String,
    start: ProcessFactory,
}

/// Two hosts with a delay of their own in each direction.
struct Link {
    ends: [String; 2],
    latency: Duration,
}

/// The time scale of a simulation.
#[derive(Clone, Copy)]
pub struct Timing {
    /// The length of one step of the simulator.
    pub tick: Duration,
    /// The simulated length of the run.
    pub duration: Duration,
    /// The one-way delay between any two hosts that have no link of their own.
    pub latency: Duration,
}

/// A builder for a simulation of named hosts.
pub struct SimulationBuilder {
    seed: u64,
    timing: Timing,
    faults: Vec<Fault>,
    hosts: Vec<NamedHost>,
    links: Vec<Link>,
}

/// Returns the ID of the host with the given name.
///
/// # Panics
/// Panics if the simulation has no such host.
pub fn host_id(host: &Host, name: &str) -> HostId {
    host.sim_state()
        .host_by_name(name)
        .expect("the lesson defines this host")
}

impl SimulationBuilder {
    /// Creates a simulation without hosts.
    pub fn new(seed: u64, timing: Timing) -> SimulationBuilder {
        SimulationBuilder {
            seed,
            timing,
            faults: Vec::new(),
            hosts: Vec::new(),
            links: Vec::new(),
        }
    }

    /// Adds faults.
    pub fn with_faults(mut self, faults: &[Fault]) -> SimulationBuilder {
        self.faults.extend_from_slice(faults);
        self
    }

    /// Adds a host.
    pub fn with_host<F>(mut self, name: &str, process: impl Fn(Host) -> F + 'static) -> SimulationBuilder
    where
        F: Future<Output = ()> + 'static,
    {
        self.hosts.push(NamedHost {
            name: name.into(),
            start: Box::new(move |host| Box::pin(process(host))),
        });
        self
    }

    /// Sets the one-way delay between two hosts.
    pub(crate) fn with_link(mut self, first: &str, second: &str, latency: Duration) -> SimulationBuilder {
        let ends = [first.into(), second.into()];
        self.links.push(Link { ends, latency });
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
            ..Topology::default()
        }
    }

    /// Runs the simulation. The result has no measurements or evidence yet.
    ///
    /// # Errors
    /// Returns an error if [`simulate`] fails.
    pub fn run(self) -> Result<VariantResults, RunError> {
        let Timing {
            tick,
            duration,
            latency,
        } = self.timing;
        let topology = self.topology();
        let one_way = |from: HostId, to: HostId| {
            let is_end = |link: &Link, host: HostId| link.ends.contains(&topology.host_names[host.index()]);
            let link = self.links.iter().find(|link| is_end(link, from) && is_end(link, to));
            link.map_or(latency, |link| link.latency)
        };
        let config = sim::SimulationSpec {
            simulator: sim::SimulatorKind::Fast,
            seed: self.seed,
            tick,
            duration,
            latency: sim::SimulationSpec::latency_matrix(&topology, one_way),
            baseline: MessageChaos::default(),
            crash_model: Default::default(),
            start_date: None,
            schedule: FaultSchedule { faults: self.faults },
            patterns: Default::default(),
            message_faults: None,
            topology,
        };
        let start_process = Rc::new(move |host: Host| {
            // Host IDs start at 1.
            let named = &self.hosts[host.id().index() - 1];
            (named.start)(host)
        });

        request_tracing::start_tracing();
        let (output, ()) = simulate(&config, &start_process)?;

        Ok(VariantResults {
            measured: Vec::new(),
            evidence: Vec::new(),
            trace_digest: digest::compute(&output.trace.events),
            simulated_s: output.ended.as_secs_f64(),
            // The sender and the receiver each round to a tick.
            traces: request_tracing::finish_tracing(output.ended, 2 * tick),
        })
    }
}

/// Returns the span for a lesson's parameter in seconds. Unlike [`Duration::from_secs_f64`], it rounds down.
pub(crate) fn span_from_secs(secs: f64) -> Duration {
    Duration::from_nanos((secs * 1e9) as u64)
}

/// Returns the span for a lesson's parameter in milliseconds, rounded down.
pub(crate) fn span_from_millis(millis: f64) -> Duration {
    Duration::from_nanos((millis * 1e6) as u64)
}

/// Returns the instant for a lesson's parameter in seconds, rounded down.
pub(crate) fn time_from_secs(secs: f64) -> ScenarioTime {
    ScenarioTime::ZERO + span_from_secs(secs)
}

/// Like [`time_from_secs`], but in whole microseconds, which is the resolution of a workload.
pub(crate) fn arrival_from_secs(secs: f64) -> ScenarioTime {
    ScenarioTime::from_micros((secs * 1e6) as u64)
}

/// A half-open period of simulated time, in the seconds that predictions and tables compute with.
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

    pub(crate) fn contains(self, at: ScenarioTime) -> bool {
        (time_from_secs(self.from_s)..time_from_secs(self.until_s)).contains(&at)
    }
}

/// Counts the timestamps that fall within a period.
pub(crate) fn count_in(instants: &[ScenarioTime], period: Period) -> usize {
    instants.iter().filter(|at| period.contains(**at)).count()
}

/// Returns the future's output, or `None` if it takes longer than `timeout`.
pub(crate) async fn with_timeout<F: Future>(timeout: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(timeout, future).await.ok()
}

/// Draws a uniformly random delay below `limit` from the host's random stream.
pub(crate) fn random_delay(host: &Host, limit: Duration) -> Duration {
    Duration::from_nanos(host.random_below(limit.whole_nanos()))
}

/// Returns a fault that drops each message from one host to another independently, at `loss_ppm` parts per million.
pub(crate) fn packet_loss(from: &str, to: &str, loss_ppm: u32) -> FaultKind {
    let from = vec![Target(from.into())];
    let to = vec![Target(to.into())];
    let chaos = MessageChaos {
        loss_ppm,
        ..MessageChaos::NONE
    };
    Messages::between(from, to, chaos).into()
}

/// Schedules a fault with a start time and a duration, both in seconds.
pub(crate) fn timed_fault(at_s: f64, for_s: f64, kind: FaultKind) -> Fault {
    let ms = |s: f64| (s * 1000.0).round() as u64;
    Fault::new(ms(at_s), Some(ms(for_s)), kind)
}

/// Returns a fault that isolates a host completely, which models a machine without power.
pub(crate) fn blackhole(host: impl Into<String>) -> FaultKind {
    Isolate::new(Target(host.into())).with_client_partition(true).into()
}

/// Sleeps until the given simulated time.
pub(crate) async fn sleep_until(host: &Host, time: ScenarioTime) {
    let now = host.scenario_time();
    if time > now {
        host.sleep(time - now).await;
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
        let at = ScenarioTime::from_micros(((number as f64 + offset) * interval_us) as u64);
        arrivals.push(RequestArrival { at, kind });
    }
    arrivals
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
            at: arrival_from_secs(at_s),
            kind,
        });
    }
}

/// Returns the random number stream that generates a lesson's workload.
pub(crate) fn workload_rng(seed: u64) -> RngStream {
    rng::stream(seed, "load")
}
