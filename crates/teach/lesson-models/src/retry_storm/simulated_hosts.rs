//! The server and the clients of the `retry-storm` lesson, and their measurements.

use super::{
    AFTER, BACKLOG, BACKOFF, BEFORE, BUDGET, BUDGET_WINDOW, DEADLINE, MAX_BACKOFF, MIN_BACKOFF, RetryStorm, TICK_MS,
};
use crate::components::{self, run_scheduled_job};
use crate::evidence_tables::EvidenceTable;
use crate::http::{HttpResponse, get_ok, parse_numbers, serve};
use crate::predictions::Measurement;
use crate::request_tracing;
use crate::simulation_helpers::{Period, span_from_secs, time_from_secs};
use hyper::StatusCode;
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use std::ops::Range;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;
use tower::retry::backoff::{Backoff, ExponentialBackoff, ExponentialBackoffMaker, MakeBackoff};
use tower::retry::budget::{Budget, TpsBudget};
use tower::retry::{Policy, Retry};
use tower::{ServiceExt, service_fn};

/// The lesson's simulation state. The log has the period that each attempt spends at the server, in order of arrival.
pub(super) type Sim = components::LessonSim<RetryStorm, Vec<Range<ScenarioTime>>>;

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
    pub(super) async fn server(self: Rc<Self>, host: Host) {
        serve(host, async move |host, path| {
            let [number, attempt, deadline_nanos] = parse_numbers(&path);

            let has_transient_error = self.params.transient_errors(number + 1) > self.params.transient_errors(number);
            if has_transient_error && attempt == 0 {
                request_tracing::annotate(host, SpanKind::Processing, "error");
                return HttpResponse::from_status(StatusCode::SERVICE_UNAVAILABLE);
            }
            self.process(host, ScenarioTime::from_nanos(deadline_nanos)).await
        })
        .await;
    }

    /// Queues an attempt whose client times out at `deadline`, and returns the response.
    async fn process(&self, host: &Host, deadline: ScenarioTime) -> HttpResponse {
        let params = &self.params;
        let now = host.scenario_time();

        let mut start = self.log().last().map_or(now, |previous| previous.end.max(now));
        if Period::starting_at(params.stall_at_s, params.stall_s).contains(start) {
            start = time_from_secs(params.stall_at_s + params.stall_s);
        }
        let done = start + span_from_secs(params.service_s());

        // Dropping only expired attempts is not enough: a FIFO queue would then serve attempts that are about to
        // expire, and their responses would arrive just after the deadline.
        let return_delay = Duration::from_millis(params.latency_ms + 2 * TICK_MS);
        let (end, status) = if self.variant == DEADLINE && deadline < done + return_delay {
            (start, StatusCode::GATEWAY_TIMEOUT)
        } else {
            (done, StatusCode::OK)
        };

        self.log().push(now..end);
        run_scheduled_job(host, start..end).await;
        HttpResponse::from_status(status)
    }

    pub(super) async fn clients(self: Rc<Self>, host: Host) {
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

    /// Returns the number of attempts at the server at `at_s`.
    fn queue_length(&self, at_s: f64) -> usize {
        let at = time_from_secs(at_s);
        self.log().iter().filter(|stay| stay.contains(&at)).count()
    }

    pub(super) fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let requests = self.requests();
        let before = requests.first(params.requests_before_stall() as usize);
        let after = requests.offered_in(params.measured_period());

        vec![
            Measurement::new(BEFORE, before.percent_served()),
            Measurement::new(BACKLOG, self.queue_length(params.stall_at_s + params.stall_s) as f64),
            Measurement::new(AFTER, after.percent_served()),
        ]
    }

    /// Builds a per-second table from before the stall until its end.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        let params = &self.params;
        let requests = self.requests();
        let header = [
            "second",
            "new requests",
            "served",
            "failed",
            "still waiting",
            "attempts in queue",
        ];
        let mut table = EvidenceTable::new("requests per second, and the state at the end of that second", &header);

        let first_second = (params.stall_at_s - 2.0) as u32;
        let end_second = (params.stall_at_s + params.stall_s).ceil() as u32;
        for second in first_second..end_second {
            let period = Period::starting_at(f64::from(second), 1.0);
            let ended = requests.ended_in(period);
            table.push_cells(&[
                &second,
                &requests.offered_in(period).count(),
                &ended.served().count(),
                &ended.unserved().count(),
                &requests.unfinished_after(period).count(),
                &self.queue_length(period.until_s),
            ]);
        }
        vec![table]
    }
}
