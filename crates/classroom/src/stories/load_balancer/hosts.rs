//! The clients, balancers and servers of the story, and what is measured at them.

use super::super::claim::Measurement;
use super::super::evidence::{Table, percent, seconds};
use super::super::http::{Connection, Reply, get, numbers, serve};
use super::super::kit::{self, HealthCheck, Picker, Policy, Queue, balancer_name, server_name};
use super::super::world::{ns, period_ns, within};
use super::{
    AWAY_S, BALANCER, DEEP, FAILED, FAILING_SERVER, FIRST, HIT, JUDGED_S, LoadBalancer, MOVED, RUSH, SENT, SHALLOW,
    SLOW, SLOW_AT_S, SLOW_SERVER, UNTIL, design,
};
use hyper::StatusCode;
use schism::host::Host;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(super) type Scene = kit::Scene<LoadBalancer, (), Routed>;

/// Where a request went.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Routed {
    /// The server that a balancer picked.
    server: Option<usize>,
    /// Whether the server answered with an error.
    is_error: bool,
}

/// A request under way at a server: counted until it is answered or given up.
struct InFlight<'a>(&'a Picker, usize);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.done(self.1);
    }
}

fn is_during(host: &Host, from_s: f64, for_s: f64) -> bool {
    period_ns((from_s, from_s + for_s)).contains(&host.now_ns())
}

impl Scene {
    /// A server: so many workers, and one queue in front of them.
    pub(super) async fn server(self: Rc<Self>, host: Host, index: usize) {
        let workers = Rc::new(Semaphore::new(self.p.workers as usize));
        serve(host, async move |host, path| {
            if path != SHALLOW && index == FAILING_SERVER && is_during(host, self.p.fails_at_s(), self.p.failing_s) {
                host.sleep(Duration::from_secs_f64(self.p.fails_in_s)).await;
                return Reply::with(StatusCode::INTERNAL_SERVER_ERROR);
            }
            if path == SHALLOW || path == DEEP {
                return Reply::ok();
            }
            // A task of its own: it is done even if nobody waits for it any more.
            let work = host.spawn(self.clone().work(host.clone(), index, workers.clone()));
            work.await.map_or(Reply::with(StatusCode::INTERNAL_SERVER_ERROR), |()| Reply::ok())
        })
        .await;
    }

    async fn work(self: Rc<Self>, host: Host, index: usize, workers: Rc<Semaphore>) {
        let _turn = workers.acquire().await;
        let is_slow = index == SLOW_SERVER && is_during(&host, SLOW_AT_S, self.p.slow_s);
        let factor = if is_slow { self.p.slow_factor } else { 1.0 };
        let tls_s = if design(self.variant).tls_at_servers { self.p.tls_s } else { 0.0 };
        host.sleep(Duration::from_secs_f64(factor * self.p.work_s + tls_s)).await;
    }

    /// The servers that requests may go to: those whose checks pass and that are not away; all if that leaves none, since
    /// then it is more likely the balancer that hears nothing.
    fn open(&self, host: &Host, picker: &Picker) -> Vec<usize> {
        let present = self.p.servers as usize - usize::from(is_during(host, self.p.leaves_at_s(), AWAY_S));
        let passed: Vec<usize> = picker.available(host).into_iter().filter(|server| *server < present).collect();
        if passed.is_empty() { (0..present).collect() } else { passed }
    }

    /// A balancer: takes a request for `/number/client` in with what that costs, picks a server, and passes its answer back.
    pub(super) async fn balancer(self: Rc<Self>, host: Host) {
        let (design, queue) = (design(self.variant), Queue::default());
        let picker = Rc::new(Picker::new(design.policy, self.p.servers as usize, 0));
        let path = if design.checks_deeply { DEEP } else { SHALLOW };
        picker.start_checks(
            &host,
            HealthCheck { path, interval_s: self.p.check_interval_s, failures: self.p.failed_checks },
        );
        serve(host, async move |host, path| {
            let [number, client] = numbers(&path);
            queue.work(host, ns(self.p.balancer_work_s(&design))).await;
            let picked = picker.pick(client as u32, &self.open(host, &picker));
            let _in_flight = InFlight(&picker, picked);
            self.detail(number as usize).server = Some(picked);
            let answered = within(self.p.timeout_s, get(host, &server_name(picked), "/work")).await;
            answered.and_then(Result::ok).unwrap_or(Reply::with(StatusCode::GATEWAY_TIMEOUT))
        })
        .await;
    }

    pub(super) async fn clients(self: Rc<Self>, host: Host) {
        let balancers = Picker::new(Policy::RoundRobin, design(self.variant).balancers, 0);
        self.offer(host, async move |scene, host, number| {
            let path = format!("/{number}/{}", scene.load[number].kind);
            let reply = within(scene.p.timeout_s, scene.request(host, &balancers, &path)).await.flatten();
            let status = reply.map(|reply| reply.status);
            scene.detail(number).is_error = status == Some(StatusCode::INTERNAL_SERVER_ERROR);
            status == Some(StatusCode::OK)
        })
        .await;
    }

    /// Asks the balancer whose turn it is; one that gives no connection in time is left out for as long as it may be dead.
    async fn request(&self, host: &Host, balancers: &Picker, path: &str) -> Option<Reply> {
        for _ in 0..design(self.variant).balancers {
            let chosen = balancers.pick(0, &balancers.available(host));
            match within(self.p.connect_s, Connection::open(host, &balancer_name(chosen))).await {
                Some(Ok(mut connection)) => return connection.get(path).await.ok(),
                _ => balancers.exclude(chosen, host.now_ns() + ns(self.p.dead_s)),
            }
        }
        None
    }

    pub(super) fn measure(&self) -> Vec<Measurement> {
        let (p, requests) = (&self.p, self.requests());
        let (slow, failing) = (requests.offered(p.slow_judged_s()), requests.offered(p.failing_judged_s()));
        let hit: BTreeSet<u32> = slow.unserved().iter().map(|request| request.kind).collect();
        let whole = requests.offered((p.fails_at_s(), p.fails_at_s() + p.failing_s + p.timeout_s));
        let rush = requests.offered((p.rush_at_s(), p.rush_ends_s()));
        let given_up_ns = rush.unserved().iter().filter_map(|request| request.ended_ns).min();
        vec![
            Measurement::new(SENT, slow.percent(|request| request.detail.server == Some(SLOW_SERVER))),
            Measurement::new(SLOW, slow.percent_served()),
            Measurement::new(HIT, percent(hit.len(), p.clients as usize)),
            Measurement::new(FAILED, failing.percent(|request| request.detail.is_error)),
            Measurement::new(UNTIL, whole.filter(|request| request.detail.is_error).count() as f64),
            Measurement::new(MOVED, self.moved()),
            Measurement::new(BALANCER, requests.offered(p.dead_judged_s()).percent_served()),
            Measurement::new(FIRST, seconds(given_up_ns.map(|ended_ns| ended_ns - ns(p.rush_at_s())))),
            Measurement::new(RUSH, rush.offered((p.rush_ends_s() - JUDGED_S, p.rush_ends_s())).percent_served()),
        ]
    }

    /// The percentage of clients whose first answer after a server has left is of another server than their last before.
    fn moved(&self) -> f64 {
        let (p, served) = (&self.p, self.requests().served());
        let before = served.offered((p.fails_at_s() + p.failing_s + p.noticed_s(), p.leaves_at_s()));
        let after = served.offered((p.leaves_at_s(), p.leaves_at_s() + AWAY_S));
        let has_moved = |client| {
            let last = before.iter().rfind(|request| request.kind == client)?;
            Some(last.detail.server != after.iter().find(|request| request.kind == client)?.detail.server)
        };
        let moves: Vec<bool> = (0..p.clients).filter_map(has_moved).collect();
        percent(moves.iter().filter(|has_moved| **has_moved).count(), moves.len())
    }

    /// What the balancer's log says of each server while one is slow.
    pub(super) fn evidence(&self) -> Vec<Table> {
        let (from_s, until_s) = self.p.slow_judged_s();
        let header = ["server", "checks", "requests", "answered in time", "given up by clients", "median ms"];
        let mut table = Table::new(format!("the balancer's log, seconds {from_s:.0} to {until_s:.0}"), &header);
        for index in self.p.all() {
            let sent =
                self.requests().offered((from_s, until_s)).filter(|request| request.detail.server == Some(index));
            let (served, unserved) = (sent.served().count(), sent.unserved().count());
            table.cells(&[&server_name(index), &"passed", &sent.count(), &served, &unserved, &sent.latency_ms(0.5)]);
        }
        vec![table]
    }
}
