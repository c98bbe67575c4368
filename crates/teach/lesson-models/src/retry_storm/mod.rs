//! The `retry-storm` lesson: a server stalls briefly, and its clients' retries keep it overloaded.
//!
//! Requests arrive at rate lambda, and the server processes them at rate mu. Each client times out after T seconds and
//! retries up to r times. A stall of D seconds then leaves a backlog of lambda (D + (D - T) + (D - 2T) + ...) attempts.
//!
//! While the wait in the queue exceeds T, every response is late and every client retries, so the load rises to
//! lambda (1 + r). If this load exceeds mu before the wait has fallen below T, the server never recovers. This is a
//! metastable failure (Bronson et al., HotOS 2021).

mod simulated_hosts;

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{Period, paced_arrivals, workload_rng};
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use simulated_hosts::Sim;
use std::time::Duration;

const NO_RETRY: &str = "no-retry";
const IMMEDIATE: &str = "immediate";
const BACKOFF: &str = "backoff";
const BUDGET: &str = "budget";
const DEADLINE: &str = "deadline-aware";

const BEFORE: &str = "served in time before the stall";
const BACKLOG: &str = "backlog when the stall ends";
const AFTER: &str = "served in time long after the stall";

const TICK_MS: u64 = 5;
const TICK_S: f64 = TICK_MS as f64 / 1000.0;

/// The lifetime of a deposit in the retry budget.
const BUDGET_WINDOW: Duration = Duration::from_secs(10);
/// The first backoff. It doubles with each retry, and jitter adds up to as much again.
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// The least time between the end of the stall and the measurement window, in seconds.
const MIN_RECOVERY_S: f64 = 6.0;
/// The length of that window, in seconds.
const WINDOW_S: f64 = 5.0;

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
    latency_ms: u64,
}

impl RetryStorm {
    fn max_retries(&self, variant: &str) -> u32 {
        if variant == NO_RETRY { 0 } else { self.retries }
    }

    fn service_s(&self) -> f64 {
        1.0 / self.served_per_s
    }

    /// Returns the share of the server's capacity that the first attempts need.
    fn utilization(&self) -> f64 {
        self.requests_per_s / self.served_per_s
    }

    /// Returns the least time that an attempt takes: a round trip to connect, one for the request, and its processing.
    fn min_response_s(&self) -> f64 {
        4.0 * self.latency_ms as f64 / 1000.0 + self.service_s()
    }

    /// Returns the most time that an attempt takes besides its wait. Each of its five steps is rounded up to a tick.
    fn max_response_s(&self) -> f64 {
        self.min_response_s() + 5.0 * TICK_S
    }

    /// Returns how many of the first `requests` requests get a transient error. These are evenly spaced, and the first
    /// request of the run is one of them.
    fn transient_errors(&self, requests: u64) -> f64 {
        (requests as f64 * self.failing_share).ceil()
    }

    /// Returns the number of requests that the stall cannot affect.
    fn requests_before_stall(&self) -> u64 {
        (self.requests_per_s * (self.stall_at_s - self.timeout_s)) as u64
    }

    /// Returns the earliest time of each attempt after the start of its request, if all of them time out.
    fn earliest_attempts_s(&self, variant: &str) -> Vec<f64> {
        let attempts = 0..=self.max_retries(variant);
        attempts.map(|attempt| f64::from(attempt) * self.timeout_s).collect()
    }

    /// Like [`RetryStorm::earliest_attempts_s`], but returns the latest times.
    fn latest_attempts_s(&self, variant: &str) -> Vec<f64> {
        let mut at_s = 0.0;
        let mut attempts = vec![at_s];
        for retry in 1..=self.max_retries(variant) {
            at_s += self.timeout_s + TICK_S;
            if variant == BACKOFF {
                let max_backoff = MAX_BACKOFF.min(MIN_BACKOFF * 2_u32.pow(retry));
                at_s += max_backoff.as_secs_f64() + TICK_S;
            }
            attempts.push(at_s);
        }
        attempts
    }

    /// Returns the wait of an attempt that arrives `elapsed_s` after the start of the stall, if `per_s` requests per
    /// second have made all of `attempts_s` since then.
    fn wait_s(&self, per_s: f64, attempts_s: &[f64], elapsed_s: f64) -> f64 {
        let arrived = count_attempts(per_s, attempts_s, elapsed_s);
        self.stall_s + arrived * self.service_s() - elapsed_s
    }

    /// Returns whether every attempt since the start of the stall is sure to time out.
    fn stays_overloaded(&self, variant: &str) -> bool {
        // Requests with a transient error make fewer attempts, so a lower bound leaves them out.
        let per_s = self.requests_per_s * (1.0 - self.failing_share);
        let attempts_s = self.latest_attempts_s(variant);
        if per_s * attempts_s.len() as f64 <= self.served_per_s {
            return false;
        }

        // The load rises only when a further round of retries begins, so the wait is lowest at one of these times.
        (1..).zip(&attempts_s).all(|(rounds, elapsed_s)| {
            // Each round may have sent one attempt less than its mean.
            let min_wait_s = self.wait_s(per_s, &attempts_s, *elapsed_s) - f64::from(rounds) * self.service_s();
            min_wait_s + self.min_response_s() > self.timeout_s
        })
    }

    /// Returns why a variant is sure to serve the requests of the measurement window, if it is.
    fn reason_for_recovery(&self, variant: &str) -> Option<&'static str> {
        let max_wait_s = self.timeout_s - self.max_response_s() - 2.0 * self.service_s();
        if self.stall_s < max_wait_s {
            return Some("the stall is so short that no client times out");
        }

        match variant {
            NO_RETRY => Some("the load stays below the capacity, so the queue empties"),
            DEADLINE => Some("the server works only on attempts that can meet their deadline"),
            BUDGET => {
                let max_utilization = self.utilization() * (1.0 + self.retries_per_success());
                (max_utilization < 1.0).then_some("the budget keeps the load below the capacity, so the queue empties")
            }
            _ => {
                let attempts_s = self.earliest_attempts_s(variant);
                let rounds = attempts_s.len() as f64;
                let elapsed_s = self.measured_period().from_s - self.stall_at_s;
                let wait_s = self.wait_s(self.requests_per_s, &attempts_s, elapsed_s) + rounds * self.service_s();

                let has_drained = self.utilization() * rounds < 1.0 && wait_s < max_wait_s;
                has_drained.then_some("even with every retry, the load is below the capacity, so the queue empties")
            }
        }
    }

    /// Returns `budget_share` as tower applies it: a retry costs a whole number of successes.
    fn retries_per_success(&self) -> f64 {
        1.0 / (1.0 / self.budget_share).floor()
    }

    /// Returns the measurement window after the stall. It starts when a server without a retry storm has emptied its
    /// queue, even of the retries that a budget has saved up.
    fn measured_period(&self) -> Period {
        let saving_s = self.stall_at_s.min(BUDGET_WINDOW.as_secs_f64());
        let saved_work_s = self.utilization() * saving_s * self.retries_per_success();
        let drained_s = (self.stall_s + saved_work_s) / (1.0 - self.utilization());

        let elapsed_s = (drained_s + self.timeout_s).max(self.stall_s + MIN_RECOVERY_S);
        Period::starting_at((self.stall_at_s + elapsed_s).ceil(), WINDOW_S)
    }

    /// Returns the time by which every request of the measurement window has ended.
    fn end_s(&self) -> f64 {
        let last_attempt_s = self.latest_attempts_s(BACKOFF).pop().expect("there is a first attempt");
        self.measured_period().until_s + last_attempt_s + self.timeout_s
    }

    fn predict_before_stall(&self, variant: &'static str, claims: &mut Predictions) {
        let requests = self.requests_before_stall();
        let (failed, rationale) = if self.max_retries(variant) == 0 {
            (self.transient_errors(requests), "each transient error fails a request")
        } else {
            (0.0, "a retry hides each transient error")
        };

        let served = (100.0 * (1.0 - failed / requests as f64), "%");
        let half_a_request = Absolute(50.0 / requests as f64);
        claims.add(BEFORE, variant, served, half_a_request, rationale);
    }

    fn predict_backlog(&self, variant: &'static str, claims: &mut Predictions) {
        let attempts_s = self.earliest_attempts_s(variant);
        let backlog = count_attempts(self.requests_per_s, &attempts_s, self.stall_s);

        // Each round of attempts may be off by one at either end of the stall. Transient errors skip the queue.
        let rounds = attempts_s.iter().filter(|at_s| **at_s <= self.stall_s).count();
        let relative_error = self.failing_share + TICK_S / self.timeout_s;
        let tolerance = Absolute(2.0 * rounds as f64 + 1.0 + relative_error * backlog);

        let rationale = "the requests that arrive during the stall, plus their retries after each timeout";
        claims.add(BACKLOG, variant, (backlog, "attempts"), tolerance, rationale);
    }

    /// Predicts whether a variant recovers from the stall, unless that depends on the exact arrival times.
    fn predict_after_stall(&self, variant: &'static str, claims: &mut Predictions) {
        if [IMMEDIATE, BACKOFF].contains(&variant) && self.stays_overloaded(variant) {
            let rationale = "retries raise the load above the capacity before the wait has fallen below the timeout";
            claims.add(AFTER, variant, (0.0, "%"), Absolute(0.0), rationale);
            return;
        }
        let Some(rationale) = self.reason_for_recovery(variant) else {
            return;
        };

        let errors_percent = 100.0 * self.failing_share;
        // Either end of the window may cut the even spacing of the transient errors.
        let spacing_percent = 100.0 * 1.5 / (self.requests_per_s * WINDOW_S);
        let (served, tolerance) = if self.max_retries(variant) == 0 {
            (100.0 - errors_percent, spacing_percent)
        } else if variant == BUDGET {
            // The budget may be too low to retry transient errors.
            (100.0, errors_percent + spacing_percent)
        } else {
            (100.0, 0.0)
        };
        claims.add(AFTER, variant, (served, "%"), Absolute(tolerance), rationale);
    }
}

/// Returns the number of attempts within `elapsed_s`, if each of `per_s` requests per second makes one at each of
/// `attempts_s` after its start.
fn count_attempts(per_s: f64, attempts_s: &[f64], elapsed_s: f64) -> f64 {
    let sending_s = attempts_s.iter().map(|at_s| (elapsed_s - at_s).max(0.0));
    per_s * sending_s.sum::<f64>()
}

describe_model!(RetryStorm, "retry-storm");

impl LessonModel for RetryStorm {
    fn bounds(&self) -> Vec<ParameterBound> {
        // Arrivals are not exactly regular, so an attempt may find two others in the queue.
        let min_timeout_s = self.max_response_s() + 3.0 * self.service_s();
        vec![
            ("requests_per_s", 4.0..=0.85 * self.served_per_s),
            ("timeout_s", min_timeout_s..=2.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        let Period { from_s, until_s } = self.measured_period();
        vec![("from_s", from_s), ("until_s", until_s)]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [IMMEDIATE, NO_RETRY] {
            self.predict_before_stall(variant, claims);
            self.predict_backlog(variant, claims);
        }
        for variant in [IMMEDIATE, BACKOFF, NO_RETRY, BUDGET, DEADLINE] {
            self.predict_after_stall(variant, claims);
        }
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        paced_arrivals(&mut workload_rng(seed), self.requests_per_s, self.end_s(), 0)
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        // The last request must start before the run ends.
        let duration_s = self.end_s() + 2.0 * TICK_S;
        Sim::deploy(self, setup, TICK_MS, duration_s, self.latency_ms)
            .host("server", Sim::server)
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}
