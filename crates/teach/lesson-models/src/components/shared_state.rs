//! The state that the hosts of a run share, and the client that offers the load.

use super::super::evidence_tables::EvidenceTable;
use super::super::model_trait::{RequestArrival, VariantResults, VariantSetup};
use super::super::predictions::Measurement;
use super::super::request_tracing;
use super::super::simulation_helpers::{SimulationBuilder, Timing, sleep_until};
use super::request_log::{RequestLog, RequestRecord};
use schism_run::RunError;
use schism_sim::host::Host;
use std::cell::{RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

/// The state that the hosts of a lesson's run share. `P` is the type of the lesson's parameters. The lesson implements
/// its hosts as methods of this type.
///
/// The state includes a log of type `L` and, for each request, lesson-specific data of type `D`. Neither is part of the
/// simulated system.
pub(crate) struct LessonSim<P, L = (), D = ()> {
    pub params: P,
    pub variant: &'static str,
    pub seed: u64,
    pub load: Vec<RequestArrival>,
    log: RefCell<L>,
    requests: RefCell<Vec<RequestRecord<D>>>,
}

impl<P: Clone + 'static, L: Default + 'static, D: Copy + Default + 'static> LessonSim<P, L, D> {
    /// Prepares a run without hosts. The times are in the units of the lesson's parameters, and `latency_ms` is the
    /// one-way delay between any two hosts.
    pub(crate) fn deploy(
        params: &P,
        setup: &VariantSetup,
        tick_ms: u64,
        duration_s: f64,
        latency_ms: u64,
    ) -> Deployment<Self> {
        let requests = setup
            .load
            .iter()
            .map(|arrival| RequestRecord {
                kind: arrival.kind,
                ..RequestRecord::default()
            })
            .collect();
        let state = Rc::new(LessonSim {
            params: params.clone(),
            variant: setup.variant,
            seed: setup.seed,
            load: setup.load.clone(),
            log: RefCell::default(),
            requests: RefCell::new(requests),
        });

        let timing = Timing {
            tick: Duration::from_millis(tick_ms),
            duration: Duration::from_millis((duration_s * 1000.0).round() as u64),
            latency: Duration::from_millis(latency_ms),
        };
        let builder = SimulationBuilder::new(setup.seed, timing).with_faults(&setup.faults);
        Deployment { state, builder }
    }

    /// Borrows the lesson's log. The guard must not be held across an `await` or another call of this method.
    pub(crate) fn log(&self) -> RefMut<'_, L> {
        self.log.borrow_mut()
    }

    /// Borrows the lesson's data for the request with the given index. The guard must not be held across an `await`.
    pub(crate) fn detail(&self, number: usize) -> RefMut<'_, D> {
        RefMut::map(self.requests.borrow_mut(), |requests| &mut requests[number].detail)
    }

    /// Returns a copy of the request log.
    pub(crate) fn requests(&self) -> RequestLog<D> {
        RequestLog(self.requests.borrow().clone())
    }

    /// Offers the load in an open loop: each request starts in its own task when it is due, and is traced and logged.
    /// `request` receives the request's index in the load and returns whether it was served. This function never
    /// returns.
    pub(crate) async fn offer(
        self: Rc<Self>,
        host: Host,
        request: impl AsyncFn(&Self, &Host, usize) -> bool + 'static,
    ) {
        self.offer_kinds(host, |_| true, request).await;
    }

    /// Starts a task for each arrival when it is due, without tracing or logging it. Never returns.
    pub(crate) async fn spawn_each<F: Future<Output = ()> + 'static>(
        &self,
        host: &Host,
        task: impl Fn(RequestArrival) -> F,
    ) {
        for arrival in &self.load {
            sleep_until(host, arrival.at).await;
            host.spawn(task(*arrival));
        }
        std::future::pending().await
    }

    /// Offers the load like [`LessonSim::offer`], but only the requests whose kind matches `is_selected`.
    pub(crate) async fn offer_kinds(
        self: Rc<Self>,
        host: Host,
        is_selected: impl Fn(u32) -> bool,
        request: impl AsyncFn(&Self, &Host, usize) -> bool + 'static,
    ) {
        let request = Rc::new(request);
        for (number, arrival) in self.load.iter().enumerate() {
            if !is_selected(arrival.kind) {
                continue;
            }
            sleep_until(&host, arrival.at).await;

            let sim = self.clone();
            let client = host.clone();
            let request = request.clone();
            host.spawn(async move {
                sim.requests.borrow_mut()[number].at = client.scenario_time();
                let ok = request_tracing::trace_request(client.clone(), request(&sim, &client, number)).await;

                let logged = &mut sim.requests.borrow_mut()[number];
                logged.ended = Some(client.scenario_time());
                logged.ok = ok;
            });
        }

        std::future::pending().await
    }
}

/// A lesson's shared state and the hosts that use it.
pub(crate) struct Deployment<S> {
    pub state: Rc<S>,
    builder: SimulationBuilder,
}

impl<S: 'static> Deployment<S> {
    /// Adds a host. `process` is called whenever the host starts.
    pub(crate) fn host<F: Future<Output = ()> + 'static>(
        self,
        name: &str,
        process: impl Fn(Rc<S>, Host) -> F + 'static,
    ) -> Self {
        let sim = self.state.clone();
        Deployment {
            builder: self.builder.with_host(name, move |host| process(sim.clone(), host)),
            ..self
        }
    }

    /// Adds `count` hosts. Both `name` and `process` receive the host's index.
    pub(crate) fn hosts<F: Future<Output = ()> + 'static>(
        mut self,
        count: usize,
        name: impl Fn(usize) -> String,
        process: impl Fn(Rc<S>, Host, usize) -> F + Clone + 'static,
    ) -> Self {
        for index in 0..count {
            let process = process.clone();
            self = self.host(&name(index), move |sim, host| process(sim, host, index));
        }
        self
    }

    /// Gives two hosts a one-way delay of their own.
    pub(crate) fn link(self, first: &str, second: &str, latency_ms: u64) -> Self {
        Deployment {
            builder: self.builder.with_link(first, second, Duration::from_millis(latency_ms)),
            ..self
        }
    }

    /// Runs the simulation, then computes the measurements and evidence.
    ///
    /// # Errors
    /// Returns an error if the simulation cannot be run.
    pub(crate) fn run(
        self,
        measure: fn(&S) -> Vec<Measurement>,
        evidence: fn(&S) -> Vec<EvidenceTable>,
    ) -> Result<VariantResults, RunError> {
        let results = self.builder.run()?;
        Ok(VariantResults {
            measured: measure(&self.state),
            evidence: evidence(&self.state),
            ..results
        })
    }
}
