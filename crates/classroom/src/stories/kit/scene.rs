//! The state that the hosts of a run share, and the client that offers the load.

use super::super::claim::Measurement;
use super::super::evidence::Table;
use super::super::life;
use super::super::model::{Arrival, Observed, Setup};
use super::super::world::{World, sleep_until};
use super::requests::{Request, Requests};
use schism::host::Host;
use schism::run::RunError;
use std::cell::{RefCell, RefMut};
use std::rc::Rc;

/// A run of a lesson with the parameters `P`. The lesson implements its hosts as methods of this type.
///
/// It records events in a log `L`, and a `D` for each request. Neither is part of the simulated system.
pub(crate) struct Scene<P, L = (), D = ()> {
    /// The parameters.
    pub p: P,
    pub variant: &'static str,
    pub seed: u64,
    pub load: Vec<Arrival>,
    log: RefCell<L>,
    requests: RefCell<Vec<Request<D>>>,
}

impl<P: Clone + 'static, L: Default + 'static, D: Copy + Default + 'static> Scene<P, L, D> {
    /// Prepares a run without hosts. `latency_ms` is one way, between any two hosts.
    pub(crate) fn deploy(p: &P, setup: &Setup, tick_ms: u64, duration_s: f64, latency_ms: u64) -> Deployment<Self> {
        let Setup { variant, seed, load, faults } = setup.clone();
        let requests =
            RefCell::new(load.iter().map(|arrival| Request { kind: arrival.kind, ..Request::default() }).collect());
        let scene = Rc::new(Scene { p: p.clone(), variant, seed, load, log: RefCell::default(), requests });
        Deployment { scene, world: World::new(seed, tick_ms, duration_s, latency_ms).faults(&faults) }
    }

    /// The lesson's log. The guard must not be held across an `await` or another call of this method.
    pub(crate) fn log(&self) -> RefMut<'_, L> {
        self.log.borrow_mut()
    }

    /// The lesson's record for the request with this index in the load. The guard must not be held across an `await`.
    pub(crate) fn detail(&self, number: usize) -> RefMut<'_, D> {
        RefMut::map(self.requests.borrow_mut(), |requests| &mut requests[number].detail)
    }

    /// A copy of the request log.
    pub(crate) fn requests(&self) -> Requests<D> {
        Requests(self.requests.borrow().clone())
    }

    /// Offers the load in an open loop: each request starts in its own task when it is due, and is traced and logged.
    /// `request` gets its index in the load and returns whether it was served. Never returns.
    pub(crate) async fn offer(
        self: Rc<Self>,
        host: Host,
        request: impl AsyncFn(&Self, &Host, usize) -> bool + 'static,
    ) {
        self.offer_kinds(host, |_| true, request).await;
    }

    /// Starts a task for each arrival when it is due, without tracing or logging it. Never returns.
    pub(crate) async fn spawn_each<F: Future<Output = ()> + 'static>(&self, host: &Host, task: impl Fn(Arrival) -> F) {
        for arrival in &self.load {
            sleep_until(host, arrival.at_us * 1000).await;
            host.spawn(task(*arrival));
        }
        std::future::pending().await
    }

    /// Like [`Scene::offer`], for the requests of some kinds only.
    pub(crate) async fn offer_kinds(
        self: Rc<Self>,
        host: Host,
        is_own: impl Fn(u32) -> bool,
        request: impl AsyncFn(&Self, &Host, usize) -> bool + 'static,
    ) {
        let request = Rc::new(request);
        for (number, arrival) in self.load.iter().enumerate().filter(|(_, arrival)| is_own(arrival.kind)) {
            sleep_until(&host, arrival.at_us * 1000).await;
            let (scene, client, request) = (self.clone(), host.clone(), request.clone());
            host.spawn(async move {
                scene.requests.borrow_mut()[number].at_ns = client.now_ns();
                let ok = life::follow(client.clone(), request(&scene, &client, number)).await;
                let logged = &mut scene.requests.borrow_mut()[number];
                (logged.ended_ns, logged.ok) = (Some(client.now_ns()), ok);
            });
        }
        std::future::pending().await
    }
}

/// A scene and the hosts that run it.
pub(crate) struct Deployment<S> {
    pub scene: Rc<S>,
    world: World,
}

impl<S: 'static> Deployment<S> {
    /// Adds a host. `process` is called whenever the host starts.
    pub(crate) fn host<F: Future<Output = ()> + 'static>(
        self,
        name: &str,
        process: impl Fn(Rc<S>, Host) -> F + 'static,
    ) -> Self {
        let scene = self.scene.clone();
        Deployment { world: self.world.host(name, move |host| process(scene.clone(), host)), ..self }
    }

    /// Adds `count` hosts; `name` and `process` get the index of each.
    pub(crate) fn hosts<F: Future<Output = ()> + 'static>(
        self,
        count: usize,
        name: impl Fn(usize) -> String,
        process: impl Fn(Rc<S>, Host, usize) -> F + Clone + 'static,
    ) -> Self {
        (0..count).fold(self, |deployment, index| {
            let process = process.clone();
            deployment.host(&name(index), move |scene, host| process(scene, host, index))
        })
    }

    /// Runs the simulation, then evaluates what the scene recorded. Fails as [`World::run`] does.
    pub(crate) fn run(
        self,
        measure: fn(&S) -> Vec<Measurement>,
        evidence: fn(&S) -> Vec<Table>,
    ) -> Result<Observed, RunError> {
        let observed = self.world.run()?;
        Ok(Observed { measured: measure(&self.scene), evidence: evidence(&self.scene), ..observed })
    }
}
