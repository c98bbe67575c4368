//! The `retry-storm` lesson: a server stalls briefly, and its clients' retries keep it overloaded.
//!
//! Requests arrive at rate lambda, and the server processes them at rate mu. Each client times out after T seconds and
//! retries up to r times. A stall of D seconds then leaves a backlog of lambda (D + (D - T) + (D - 2T) + ...) attempts.
//!
//! If the backlog takes longer than T to serve, every response is late and every client retries. The load rises to
//! lambda (1 + r). If this load exceeds mu, the server never recovers. This is a metastable failure (Bronson et al.,
//! HotOS 2021). Spreading the same number of attempts over more time does not change their rate.

use crate::components;
use crate::evidence_tables::EvidenceTable;
use crate::http::{HttpResponse, get_ok, parse_numbers, serve};
use crate::model_description::describe_model;
use crate::model_trait::{
    DerivedValue, HasModelDescription, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup,
};
use crate::predictions::Tolerance::Absolute;
use crate::predictions::{Measurement, Predictions};
use crate::request_tracing::{self, ResourceGuard, TraceContext};
use crate::simulation_helpers::{Period, paced_arrivals, sleep_until, span_from_secs, time_from_secs, workload_rng};
use hyper::StatusCode;
use schism_report::request_spans::SpanKind;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tower::retry::backoff::{Backoff, ExponentialBackoff, ExponentialBackoffMaker, MakeBackoff};
use tower::retry::budget::{Budget, TpsBudget};
use tower::retry::{Policy, Retry};
use tower::{ServiceExt, service_fn};

const NO_RETRY: &str = "no-retry";
const IMMEDIATE: &str = "immediate";
const BACKOFF: &str = "backoff";
const BUDGET: &str = "budget";
const DEADLINE: &str = "deadline-aware";

const BEFORE: &str = "served in time before the stall";
const BACKLOG: &str = "backlog when the stall ends";
const AFTER: &str = "served in time long after the stall";

const QUEUE_LABEL: &str = "waits in the server's queue";

/// The lifetime of a deposit in the retry budget.
const BUDGET_WINDOW: Duration = Duration::from_secs(10);
/// The minimum and maximum backoff, before jitter is applied.
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The length of the measurement window after the stall, in seconds.
const WINDOW_S: f64 = 6.0;

/// The lesson's parameters, documented with their symbols in `lessons/retry-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RetryStorm {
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
    fn max_retries(&self, variant: &str) -> u32 {
        if variant == NO_RETRY { 0 } else { self.retries }
    }

    /// Returns the number of queued attempts when the stall ends, if clients retry up to `retries` times.
    fn backlog(&self, retries: u32) -> f64 {
        let attempts = |after: u32| (self.stall_s - f64::from(after) * self.timeout_s).max(0.0);
        self.requests_per_s * (0..=retries).map(attempts).sum::<f64>()
    }

    /// Returns the percentage of requests that succeed when none times out.
    fn healthy_percent(&self, retries: u32) -> f64 {
        100.0 * (1.0 - self.failing_share.powi(retries as i32 + 1))
    }

    /// Returns whether the backlog left by the stall sustains itself.
    fn is_metastable(&self) -> bool {
        let storm = self.requests_per_s * f64::from(1 + self.retries);
        self.served_per_s < storm && self.backlog(self.retries) > self.served_per_s * self.timeout_s
    }

    /// Returns the maximum duration of a request, including all attempts and backoff.
    fn max_request_s(&self) -> f64 {
        self.timeout_s * (1.0 + f64::from(self.retries)) + MAX_BACKOFF.as_secs_f64() * f64::from(self.retries)
    }

    /// Returns the measurement window after the stall.
    fn measured_period(&self) -> Period {
        Period::ending_at(self.duration_s - self.max_request_s(), WINDOW_S)
    }

    /// Returns the time by which a variant that avoids the retry storm has recovered. By then, the queueing delay is
    /// below the client timeout again.
    fn recovered_s(&self) -> f64 {
        let spare_per_s = self.served_per_s - self.requests_per_s * (1.0 + self.budget_share);
        let excess = (self.backlog(0) - self.served_per_s * self.timeout_s).max(0.0);
        let shrinking_s = if spare_per_s > 0.0 { excess / spare_per_s } else { 0.0 };
        self.stall_at_s + self.stall_s + self.timeout_s + shrinking_s
    }

    fn predict_before_stall(&self, name: &'static str, claims: &mut Predictions) {
        let retries = self.max_retries(name);
        let healthy = (self.healthy_percent(retries), "%");
        let rationale = format!(
            "a request fails only if all of its attempts fail (attempts: {}, failure probability of each: {})",
            retries + 1,
            self.failing_share
        );
        claims.add(BEFORE, name, healthy, Absolute(1.5), rationale);
    }

    fn predict_backlog(&self, name: &'static str, claims: &mut Predictions) {
        let retries = self.max_retries(name);
        let backlog = self.backlog(retries);
        // Allow 15 %, or the few attempts that are in service at any time.
        let tolerance = Absolute((0.15 * backlog).max(4.0));
        let rationale = format!(
            "the requests that arrive during the stall, plus one retry per timeout (at most {retries} per request)"
        );
        claims.add(BACKLOG, name, (backlog, "attempts"), tolerance, rationale);
    }

    /// Returns whether the parameters leave open if a variant recovers from the stall.
    fn is_recovery_uncertain(&self, name: &str) -> bool {
        let has_spare_capacity = 2.0 * self.requests_per_s < self.served_per_s;
        let budget_allows_overload = self.requests_per_s * (1.0 + self.budget_share) >= self.served_per_s;
        match name {
            // Backoff may suffice if the server has spare capacity.
            BACKOFF => self.is_metastable() && has_spare_capacity,
            // Only successes fund retries, so the system may still recover.
            BUDGET => budget_allows_overload,
            _ => false,
        }
    }

    /// Predicts whether a variant recovers from the stall, unless the parameters leave that open.
    fn predict_after_stall(&self, name: &'static str, claims: &mut Predictions) {
        if self.is_recovery_uncertain(name) {
            return;
        }

        let stays_overloaded = matches!(name, IMMEDIATE | BACKOFF) && self.is_metastable();
        if stays_overloaded {
            let rationale =
                "serving the backlog takes longer than the client timeout, so retries keep the server overloaded";
            claims.add(AFTER, name, (0.0, "%"), Absolute(4.0), rationale);
            return;
        }

        let rationale = match name {
            IMMEDIATE | BACKOFF if self.backlog(self.retries) > self.served_per_s * self.timeout_s => {
                "even with every retry, the load does not exceed capacity"
            }
            IMMEDIATE | BACKOFF => "the backlog is served within one client timeout, so the retries stop",
            BUDGET => "the budget keeps the load below capacity, so the queue shrinks",
            DEADLINE => "the server only works on requests that can meet their deadline",
            _ => "the load is below capacity, so the queue shrinks",
        };
        let served_percent = self.healthy_percent(self.max_retries(name));
        claims.add(AFTER, name, (served_percent, "%"), Absolute(4.0), rationale);
    }
}

/// The lesson's simulation state. The log samples the server's queue after each change.
type Sim = components::LessonSim<RetryStorm, Vec<QueueSample>>;

struct QueueSample {
    at: ScenarioTime,
    length: usize,
}

describe_model!(RetryStorm, "retry-storm");

impl LessonModel for RetryStorm {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![
            ("requests_per_s", 1.0..=(0.95 * self.served_per_s).min(500.0)),
            (
                "duration_s",
                (self.recovered_s() + self.max_request_s() + WINDOW_S + 2.0).ceil()..=300.0,
            ),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        let Period { from_s, until_s } = self.measured_period();
        vec![("from_s", from_s), ("until_s", until_s)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in self.variants() {
            let name = variant.name;
            self.predict_before_stall(name, claims);
            if [NO_RETRY, IMMEDIATE, DEADLINE].contains(&name) {
                self.predict_backlog(name, claims);
            }
            self.predict_after_stall(name, claims);
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        paced_arrivals(&mut workload_rng(seed), self.requests_per_s, self.duration_s, 0)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, self.tick_ms, self.duration_s, self.latency_ms)
            .host("server", Sim::server)
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}

/// An attempt in the server's queue.
struct QueuedAttempt {
    /// The time at which the client times out.
    deadline: ScenarioTime,
    /// The trace context of the request.
    context: Option<TraceContext>,
    /// Keeps the attempt in the picture after its client has timed out.
    place_in_queue: Option<ResourceGuard>,
    done: oneshot::Sender<()>,
}

/// The error of a failed attempt.
struct AttemptFailed;

/// A variant's retry policy. The tower request is the attempt number.
#[derive(Clone)]
struct RetryPolicy {
    max_retries: u32,
    budget: Option<Rc<TpsBudget>>,
    backoff: Option<ExponentialBackoff<Jitter>>,
}

/// A source of jitter for tower. Each value is a hash of the seed, the request number and a counter, so each request
/// has an independent sequence.
#[derive(Clone)]
struct Jitter {
    seed: u64,
    number: u64,
    counter: u64,
}

impl tower::util::rng::Rng for Jitter {
    fn next_u64(&mut self) -> u64 {
        self.counter += 1;
        rng::hash(self.seed, &[self.number, self.counter])
    }
}

impl Policy<u32, (), AttemptFailed> for RetryPolicy {
    type Future = Pin<Box<dyn Future<Output = ()>>>;

    /// Returns the wait before the next attempt, or `None` if there is to be none. Successes fund the retry budget.
    fn retry(&mut self, attempt: &mut u32, result: &mut Result<(), AttemptFailed>) -> Option<Self::Future> {
        if result.is_ok() {
            if let Some(budget) = &self.budget {
                budget.deposit();
            }
            return None;
        }

        if *attempt == self.max_retries {
            return None;
        }
        if let Some(budget) = &self.budget {
            let is_funded = budget.withdraw();
            if !is_funded {
                return None;
            }
        }

        *attempt += 1;
        request_tracing::begin_retry();
        match &mut self.backoff {
            Some(backoff) => Some(Box::pin(backoff.next_backoff())),
            None => Some(Box::pin(std::future::ready(()))),
        }
    }

    fn clone_request(&mut self, attempt: &u32) -> Option<u32> {
        Some(*attempt)
    }
}

impl Sim {
    /// Runs a server with one FIFO queue, which serves `/number/attempt/deadline`.
    async fn server(self: Rc<Self>, host: Host) {
        let (queue, jobs) = mpsc::unbounded_channel();
        host.spawn(self.clone().work(host.clone(), jobs));

        serve(host, async move |host, path| {
            let [number, attempt, deadline_nanos] = parse_numbers(&path);

            // A share of the attempts fails at once. The hash makes this independent of their order of arrival.
            let failure_ppm = (self.params.failing_share * 1e6) as u32;
            let fails = rng::bernoulli(rng::hash(self.seed, &[number, attempt]), failure_ppm);
            if fails {
                return HttpResponse::from_status(StatusCode::SERVICE_UNAVAILABLE);
            }

            let (done, served) = oneshot::channel();
            self.record_queue_change(host, 1);
            let context = request_tracing::current_context();
            request_tracing::begin_span(host, SpanKind::Queueing, QUEUE_LABEL);
            // The receiver lives as long as the process.
            let _ = queue.send(QueuedAttempt {
                deadline: ScenarioTime::from_nanos(deadline_nanos),
                context,
                place_in_queue: context
                    .map(|context| context.continue_if_abandoned(host, SpanKind::Queueing, QUEUE_LABEL)),
                done,
            });

            match served.await {
                Ok(()) => HttpResponse::ok(),
                // The worker dropped the attempt without serving it.
                Err(_) => HttpResponse::from_status(StatusCode::GATEWAY_TIMEOUT),
            }
        })
        .await;
    }

    fn record_queue_change(&self, host: &Host, change: isize) {
        let length = self.log().last().map_or(0, |sample| sample.length);
        self.log().push(QueueSample {
            at: host.scenario_time(),
            length: length.saturating_add_signed(change),
        });
    }

    /// Serves queued attempts one at a time.
    async fn work(self: Rc<Self>, host: Host, mut jobs: mpsc::UnboundedReceiver<QueuedAttempt>) {
        let params = &self.params;
        let service_time = span_from_secs(1.0 / params.served_per_s);
        let stall = time_from_secs(params.stall_at_s)..time_from_secs(params.stall_at_s + params.stall_s);
        // The one-way delay, plus one tick at each end.
        let return_delay = Duration::from_millis(params.latency_ms + 2 * params.tick_ms);

        // Schedule work at exact times, so that timer rounding does not change the rate.
        let mut free_at = ScenarioTime::ZERO;
        while let Some(job) = jobs.recv().await {
            if stall.contains(&host.scenario_time().max(free_at)) {
                sleep_until(&host, stall.end).await;
            }

            // Dropping only expired attempts is not enough: a FIFO queue would then serve attempts that are about to
            // expire, and their responses would arrive just after the deadline.
            if self.variant == DEADLINE && job.deadline < host.scenario_time() + service_time + return_delay {
                self.record_queue_change(&host, -1);
                continue;
            }

            let start = host.scenario_time().max(free_at);
            free_at = start + service_time;
            drop(job.place_in_queue);
            if let Some(context) = job.context {
                context.schedule_work(start..free_at, SpanKind::Processing, "server processing");
            }
            sleep_until(&host, free_at).await;

            self.record_queue_change(&host, -1);
            // The client may have timed out, in which case the work was wasted.
            let _ = job.done.send(());
        }
    }

    async fn clients(self: Rc<Self>, host: Host) {
        // Create the budget here, so that its windows start on the simulated clock.
        let budget = Rc::new(TpsBudget::new(BUDGET_WINDOW, 0, self.params.budget_share as f32));

        self.offer(host, async move |sim, host, number| {
            let attempts = service_fn(|attempt| sim.attempt(host, number, attempt));
            Retry::new(sim.policy(number, &budget), attempts)
                .oneshot(0)
                .await
                .is_ok()
        })
        .await;
    }

    fn policy(&self, number: usize, budget: &Rc<TpsBudget>) -> RetryPolicy {
        let jitter = Jitter {
            seed: self.seed,
            number: number as u64,
            counter: 0,
        };
        let mut maker = ExponentialBackoffMaker::new(MIN_BACKOFF, MAX_BACKOFF, 1.0, jitter)
            .expect("the minimum backoff does not exceed the maximum");

        RetryPolicy {
            max_retries: self.params.max_retries(self.variant),
            budget: (self.variant == BUDGET).then(|| budget.clone()),
            backoff: (self.variant == BACKOFF).then(|| maker.make_backoff()),
        }
    }

    /// Makes one attempt on a new connection.
    async fn attempt(&self, host: &Host, number: usize, attempt: u32) -> Result<(), AttemptFailed> {
        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        let deadline = host.scenario_time() + timeout;
        let path = format!("/{number}/{attempt}/{}", deadline.as_nanos());
        get_ok(host, "server", &path, timeout)
            .await
            .map(drop)
            .ok_or(AttemptFailed)
    }

    /// Returns the queue length just before `t_s`.
    fn queue_at(&self, t_s: f64) -> usize {
        self.log()
            .iter()
            .rfind(|sample| sample.at < time_from_secs(t_s))
            .map_or(0, |sample| sample.length)
    }

    fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let requests = self.requests();
        let before = requests.offered_in(Period::new(1.0, params.stall_at_s - params.timeout_s));
        let after = requests.offered_in(params.measured_period());

        vec![
            Measurement::new(BEFORE, before.percent_served()),
            Measurement::new(BACKLOG, self.queue_at(params.stall_at_s + params.stall_s) as f64),
            Measurement::new(AFTER, after.percent_served()),
        ]
    }

    /// Builds a per-second table from before the stall until two seconds after it.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let params = &self.params;
        let requests = self.requests();
        let header = [
            "second",
            "offered",
            "served in time",
            "unserved",
            "median ms",
            "p99 ms",
            "in queue",
        ];
        let mut table = EvidenceTable::new("client metrics and server queue length, per second", &header);

        let first_second = (params.stall_at_s - 3.0) as u32;
        let end_second = (params.stall_at_s + params.stall_s + 2.0).ceil() as u32;
        for second in first_second..end_second {
            let period = Period::starting_at(f64::from(second), 1.0);
            let ended = requests.ended_in(period);
            table.push_cells(&[
                &second,
                &requests.offered_in(period).count(),
                &ended.served().count(),
                &ended.unserved().count(),
                &ended.latency_ms(0.5),
                &ended.latency_ms(0.99),
                &self.queue_at(period.until_s),
            ]);
        }
        vec![table]
    }
}
