//! retry-storm: a server stalls for a moment, and its clients' retries keep it overloaded.
//!
//! A stall of D seconds leaves a backlog. If each client gives up after T and asks again up to r times, the backlog
//! holds every try: lambda (D + (D - T) + (D - 2T) + ...). If it takes longer than T to serve, every answer is too
//! late, every client asks again, and load stays at lambda (1 + r) > mu for ever: a metastable failure (Bronson et
//! al., HotOS 2021). Spreading the same number of tries over more time does not change their rate.

use super::claim::Tolerance::Within;
use super::claim::{Measurement, Predictions};
use super::evidence::Table;
use super::http::{Reply, get_ok, numbers, serve};
use super::kit;
use super::life::{self, Ticket};
use super::model::{Arrival, Bound, Described, Figure, Model, Observed, Setup};
use super::world::{load_stream, ns, paced, sleep_until};
use hyper::StatusCode;
use schism::host::Host;
use schism::rng;
use schism::run::RunError;
use schism::run::life::Part;
use serde::{Deserialize, Serialize};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tower::retry::backoff::{Backoff, ExponentialBackoff, ExponentialBackoffMaker, MakeBackoff};
use tower::retry::budget::{Budget, TpsBudget};
use tower::retry::{Policy, Retry};
use tower::{ServiceExt, service_fn};

const NEVER: &str = "no-retry";
const IMMEDIATE: &str = "immediate";
const BACKOFF: &str = "back-off";
const BUDGET: &str = "budget";
const DEADLINE: &str = "deadline-aware";

const BEFORE: &str = "served in time before the stall";
const BACKLOG: &str = "queue when the stall ends";
const AFTER: &str = "served in time long after it";

/// After how many seconds a deposit in the retry budget expires.
const BUDGET_WINDOW_S: u64 = 10;
/// The shortest and the longest pause of the back-off, in seconds; jitter takes up to all of it away.
const PAUSES_S: (f64, f64) = (0.2, 2.0);

/// The length of the period that is measured after the stall, in seconds.
const JUDGED_S: f64 = 6.0;

/// The parameters, which are documented with their symbols in `stories/retry-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RetryStorm {
    requests_per_s: f64,
    served_per_s: f64,
    timeout_s: f64,
    retries: u32,
    failing_share: f64,
    budget_share: f64,
    stall_at_s: f64,
    stall_s: f64,
    duration_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl RetryStorm {
    /// Tries in the queue when the stall ends, of clients that ask again up to `retries` times.
    fn backlog(&self, retries: u32) -> f64 {
        let tries = |after: u32| (self.stall_s - f64::from(after) * self.timeout_s).max(0.0);
        self.requests_per_s * (0..=retries).map(tries).sum::<f64>()
    }

    /// The share of requests that are served when nothing is late.
    fn healthy(&self, retries: u32) -> f64 {
        100.0 * (1.0 - self.failing_share.powi(retries as i32 + 1))
    }

    /// Whether what the stall left behind keeps itself alive.
    fn is_metastable(&self) -> bool {
        let storm = self.requests_per_s * f64::from(1 + self.retries);
        self.served_per_s < storm && self.backlog(self.retries) > self.served_per_s * self.timeout_s
    }

    /// How long a request may take with all its tries and pauses.
    fn spent_s(&self) -> f64 {
        self.timeout_s * (1.0 + f64::from(self.retries)) + PAUSES_S.1 * f64::from(self.retries)
    }

    /// Requests that are measured after the stall come in this period.
    fn after_s(&self) -> (f64, f64) {
        let until = self.duration_s - self.spent_s();
        (until - JUDGED_S, until)
    }

    /// When the variants that should recover have done so: with requests asked once, the queue is shorter than T again.
    fn recovered_s(&self) -> f64 {
        let spare_per_s = self.served_per_s - self.requests_per_s * (1.0 + self.budget_share);
        let too_much = (self.backlog(0) - self.served_per_s * self.timeout_s).max(0.0);
        let shrinking_s = if spare_per_s > 0.0 { too_much / spare_per_s } else { 0.0 };
        self.stall_at_s + self.stall_s + self.timeout_s + shrinking_s
    }
}

/// The log has the length of the server's queue after each change, with its time.
type Scene = kit::Scene<RetryStorm, Vec<(u64, usize)>>;

impl Model for RetryStorm {
    fn bounds(&self) -> Vec<Bound> {
        vec![
            ("requests_per_s", 1.0..=(0.95 * self.served_per_s).min(500.0)),
            ("duration_s", (self.recovered_s() + self.spent_s() + JUDGED_S + 2.0).ceil()..=300.0),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn figures(&self) -> Vec<Figure> {
        let (from_s, until_s) = self.after_s();
        vec![("from_s", from_s), ("until_s", until_s)]
    }

    fn claim(&self, claims: &mut Predictions) {
        for variant in self.variants() {
            let name = variant.name;
            let retries = if name == NEVER { 0 } else { self.retries };
            let healthy = (self.healthy(retries), "%");
            let because = format!("1 - p^{}, p = {} of a try's failing", retries + 1, self.failing_share);
            claims.add(BEFORE, name, healthy, Within(1.5), because);
            if [NEVER, IMMEDIATE, DEADLINE].contains(&name) {
                let because = format!("lambda x sum of max(0, D - jT) for j = 0 to {retries}");
                let backlog = (self.backlog(retries), "tries");
                // 15 %, or the few that are at work at any time.
                let within = Within((0.15 * backlog.0).max(4.0));
                claims.add(BACKLOG, name, backlog, within, because);
            }
            let (after, because) = match name {
                // Pauses may be enough for a server with capacity to spare; nothing is claimed.
                BACKOFF if self.is_metastable() && 2.0 * self.requests_per_s < self.served_per_s => continue,
                IMMEDIATE | BACKOFF if self.is_metastable() => {
                    let because = "the queue takes longer than T to serve, and lambda (1 + r) > mu keeps it so";
                    ((0.0, "%"), because.to_string())
                }
                IMMEDIATE | BACKOFF => (healthy, "the queue is served within T, and nobody asks again".to_string()),
                // Successes pay for retries, so it may recover all the same; nothing is claimed.
                BUDGET if self.requests_per_s * (1.0 + self.budget_share) >= self.served_per_s => continue,
                BUDGET => (healthy, "lambda (1 + b) < mu: the queue shrinks".to_string()),
                DEADLINE => (healthy, "what is served is never too late".to_string()),
                _ => (healthy, "lambda < mu: the queue shrinks".to_string()),
            };
            claims.add(AFTER, name, after, Within(4.0), because);
        }
    }

    fn load(&self, seed: u64) -> Vec<Arrival> {
        paced(&mut load_stream(seed), self.requests_per_s, self.duration_s, 0)
    }

    fn run(&self, setup: &Setup) -> Result<Observed, RunError> {
        Scene::deploy(self, setup, self.tick_ms, self.duration_s, self.latency_ms)
            .host("server", Scene::server)
            .host("clients", Scene::clients)
            .run(Scene::measure, Scene::evidence)
    }
}

/// A try in the server's queue.
struct Job {
    /// When its client stops waiting for it.
    deadline_ns: u64,
    /// The request it is a try of.
    ticket: Option<Ticket>,
    done: oneshot::Sender<()>,
}

/// A try that did not succeed.
struct Failed;

/// What the variants do about failed tries. The request is the number of the try.
#[derive(Clone)]
struct Retries {
    most: u32,
    budget: Option<Rc<TpsBudget>>,
    backoff: Option<ExponentialBackoff<Jitter>>,
}

/// tower's source of jitter: a pure hash, so that it is the request's own.
#[derive(Clone)]
struct Jitter {
    seed: u64,
    number: u64,
    drawn: u64,
}

impl tower::util::rng::Rng for Jitter {
    fn next_u64(&mut self) -> u64 {
        self.drawn += 1;
        rng::hash(self.seed, &[self.number, self.drawn])
    }
}

impl Policy<u32, (), Failed> for Retries {
    type Future = Pin<Box<dyn Future<Output = ()>>>;

    fn retry(&mut self, attempt: &mut u32, result: &mut Result<(), Failed>) -> Option<Self::Future> {
        if result.is_ok() {
            self.budget.iter().for_each(|budget| budget.deposit());
            return None;
        }
        if *attempt == self.most || self.budget.as_ref().is_some_and(|budget| !budget.withdraw()) {
            return None;
        }
        *attempt += 1;
        match &mut self.backoff {
            Some(backoff) => Some(Box::pin(backoff.next_backoff())),
            None => Some(Box::pin(std::future::ready(()))),
        }
    }

    fn clone_request(&mut self, attempt: &u32) -> Option<u32> {
        Some(*attempt)
    }
}

impl Scene {
    /// A server with one queue, which answers `/number/try/deadline`.
    async fn server(self: Rc<Self>, host: Host) {
        let (queue, jobs) = mpsc::unbounded_channel();
        host.spawn(self.clone().work(host.clone(), jobs));
        serve(host, async move |host, path| {
            let [number, attempt, deadline_ns] = numbers(&path);
            if rng::happens(rng::hash(self.seed, &[number, attempt]), (self.p.failing_share * 1e6) as u32) {
                return Reply::with(StatusCode::SERVICE_UNAVAILABLE);
            }
            let (done, served) = oneshot::channel();
            self.queued(host, 1);
            life::begin(host, Part::Queueing, "in the server's queue");
            // The queue ends with the process only.
            let _ = queue.send(Job { deadline_ns, ticket: life::ticket(), done });
            served.await.map_or(Reply::with(StatusCode::GATEWAY_TIMEOUT), |()| Reply::ok())
        })
        .await;
    }

    fn queued(&self, host: &Host, change: isize) {
        let length = self.log().last().map_or(0, |(_, length)| *length);
        self.log().push((host.now_ns(), length.saturating_add_signed(change)));
    }

    /// Serves one try after another.
    async fn work(self: Rc<Self>, host: Host, mut jobs: mpsc::UnboundedReceiver<Job>) {
        let p = &self.p;
        let (service_ns, stall_ns) = (ns(1.0 / p.served_per_s), ns(p.stall_at_s)..ns(p.stall_at_s + p.stall_s));
        // One way and the steps in which both ends notice.
        let way_back_ns = (p.latency_ms + 2 * p.tick_ms) * 1_000_000;
        // Work is booked at exact times, so that timers' rounding does not change the rate.
        let mut free_ns = 0;
        while let Some(job) = jobs.recv().await {
            if stall_ns.contains(&host.now_ns().max(free_ns)) {
                sleep_until(&host, stall_ns.end).await;
            }
            // Dropping only tries that are late already is not enough: a FIFO queue would hand out tries that are
            // about to be late, and the work would be done for an answer that comes just after its deadline.
            if self.variant == DEADLINE && job.deadline_ns < host.now_ns() + service_ns + way_back_ns {
                self.queued(&host, -1);
                continue;
            }
            let begins_ns = host.now_ns().max(free_ns);
            free_ns = begins_ns + service_ns;
            job.ticket.into_iter().for_each(|ticket| ticket.begin(begins_ns, Part::Processing, "the server works"));
            sleep_until(&host, free_ns).await;
            self.queued(&host, -1);
            // The client may have stopped waiting: the work was done all the same.
            let _ = job.done.send(());
        }
    }

    async fn clients(self: Rc<Self>, host: Host) {
        // Not earlier: the windows of the budget begin now, on the clock of the simulation.
        let budget = Rc::new(TpsBudget::new(Duration::from_secs(BUDGET_WINDOW_S), 0, self.p.budget_share as f32));
        self.offer(host, async move |scene, host, number| {
            let attempts = service_fn(|attempt| scene.attempt(host, number, attempt));
            Retry::new(scene.policy(number, &budget), attempts).oneshot(0).await.is_ok()
        })
        .await;
    }

    fn policy(&self, number: usize, budget: &Rc<TpsBudget>) -> Retries {
        let jitter = Jitter { seed: self.seed, number: number as u64, drawn: 0 };
        let (least, most) = (Duration::from_secs_f64(PAUSES_S.0), Duration::from_secs_f64(PAUSES_S.1));
        let mut maker = ExponentialBackoffMaker::new(least, most, 1.0, jitter).expect("the pauses are in order");
        Retries {
            most: if self.variant == NEVER { 0 } else { self.p.retries },
            budget: (self.variant == BUDGET).then(|| budget.clone()),
            backoff: (self.variant == BACKOFF).then(|| maker.make_backoff()),
        }
    }

    /// One try, on a connection of its own.
    async fn attempt(&self, host: &Host, number: usize, attempt: u32) -> Result<(), Failed> {
        let deadline_ns = host.now_ns() + Duration::from_secs_f64(self.p.timeout_s).as_nanos() as u64;
        let path = format!("/{number}/{attempt}/{deadline_ns}");
        get_ok(host, "server", &path, self.p.timeout_s).await.map(drop).ok_or(Failed)
    }

    /// Tries in the queue just before a moment.
    fn queue_at(&self, t_s: f64) -> usize {
        self.log().iter().rfind(|(at_ns, _)| *at_ns < ns(t_s)).map_or(0, |(_, length)| *length)
    }

    fn measure(&self) -> Vec<Measurement> {
        let (p, requests) = (&self.p, self.requests());
        vec![
            Measurement::new(BEFORE, requests.offered((1.0, p.stall_at_s - p.timeout_s)).percent_served()),
            Measurement::new(BACKLOG, self.queue_at(p.stall_at_s + p.stall_s) as f64),
            Measurement::new(AFTER, requests.offered(p.after_s()).percent_served()),
        ]
    }

    /// Second by second, from before the stall until two seconds after it.
    fn evidence(&self) -> Vec<Table> {
        let (p, requests) = (&self.p, self.requests());
        let header = ["second", "offered", "served in time", "unserved", "median ms", "99 % ms", "in queue"];
        let mut table = Table::new("what the clients' metrics and the server's queue show, second by second", &header);
        for second in (p.stall_at_s - 3.0) as u32..(p.stall_at_s + p.stall_s + 2.0).ceil() as u32 {
            let period_s = (f64::from(second), f64::from(second + 1));
            let (offered, ended) = (requests.offered(period_s).count(), requests.ended(period_s));
            let (served, unserved, queue) =
                (ended.served().count(), ended.unserved().count(), self.queue_at(period_s.1));
            table.cells(&[
                &second,
                &offered,
                &served,
                &unserved,
                &ended.latency_ms(0.5),
                &ended.latency_ms(0.99),
                &queue,
            ]);
        }
        vec![table]
    }
}
