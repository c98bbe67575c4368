//! The `tcp-states` lesson: the ways in which a TCP connection fails, and how long the application waits in each.
//!
//! A reachable peer reports a failure immediately: a refusal or a reset takes one round trip. An unreachable peer
//! reports nothing, so the kernel retransmits with exponential backoff. After r retries it gives up, which takes
//! 2^(r+1) - 1 times the initial retransmission timeout. An idle connection sends nothing, so it detects a crashed peer
//! only through keep-alive probes.
//!
//! This module has the parameters, the faults and the predictions.
//!
//! * `connection_case`: the situations, and what an application can see in them.
//! * `hosts`: the client and the servers.
//! * `run_log`: the measurements and the evidence.

mod connection_case;
mod hosts;
mod run_log;

use crate::components;
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{arrival_from_secs, blackhole, timed_fault};
use crate::tcp::RTO;
use connection_case::ConnectionCase;
use run_log::RunLog;
use schism_faults::kinds::PowerLoss;
use schism_faults::schedule::{Fault, Target};
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use strum::VariantArray;

const KERNEL_ONLY: &str = "kernel-only";
const KEEP_ALIVE: &str = "keep-alive";
const DEADLINE: &str = "deadline";

const REFUSED: &str = "time to `refused`";
const RESET: &str = "time to `reset`";
const CONNECT_TIMEOUT: &str = "time to fail, SYNs unanswered";
const SHORT_PARTITION: &str = "time to result, short partition";
const DEAD_WAIT: &str = "time waited in vain";
const HEALTHY_IDLE_KEPT: &str = "healthy idle connections kept";

const CLIENT: &str = "client";
const HEALTHY_SERVER: &str = "server-healthy";
const UNREACHABLE_SERVER: &str = "server-unreachable";
const PARTITIONED_SERVER: &str = "server-partitioned";
const RESTARTED_SERVER: &str = "server-restarted";

/// The time at which the cases without a fault start, in seconds. They end before the others start.
const FAULT_FREE_AT_S: f64 = 0.05;
/// The time at which the idle connections are opened.
const OPENED_S: f64 = 1.0;
/// The start of all faults, which precedes the first keep-alive probe of an idle connection.
const FAULTS_AT_S: f64 = 1.5;
/// The time for which the idle connections are observed.
const OBSERVED_S: f64 = 60.0;
/// The length of the run.
const DURATION_S: f64 = OPENED_S + OBSERVED_S;

/// The resolution of the simulator's timers.
const TICK_MS: u64 = 1;
/// The most that a sequence of timers gains by rounding each to a tick, in seconds.
const ROUNDING_S: f64 = 0.01;

/// The lesson's parameters, documented with their symbols in `lessons/tcp-states.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TcpStates {
    syn_retries: u32,
    retries: u32,
    probe_interval_s: f64,
    probes: u32,
    timeout_s: f64,
    power_off_s: f64,
    short_partition_s: f64,
    latency_ms: u64,
}

type Sim = components::LessonSim<TcpStates, RunLog>;

/// Returns the time of the `n`-th retransmission, in seconds after the first transmission.
fn retransmission_s(n: u32) -> f64 {
    RTO.as_secs_f64() * (2.0_f64.powi(n as i32) - 1.0)
}

impl TcpStates {
    fn round_trip_s(&self) -> f64 {
        2.0 * self.latency_ms as f64 / 1000.0
    }

    /// Returns when the application gets a result, if segments are sent at `sends_s` to a peer that is unreachable until
    /// `back_s`, and the kernel gives up at `give_up_s`. Returns `None` if a segment is in flight at `back_s`.
    fn result_time_s(&self, sends_s: impl Iterator<Item = f64>, back_s: f64, give_up_s: f64) -> Option<f64> {
        for sent_s in sends_s {
            if sent_s > back_s + ROUNDING_S {
                return Some(sent_s + self.round_trip_s());
            }

            let arrival_s = sent_s + self.round_trip_s() / 2.0;
            if arrival_s > back_s - ROUNDING_S {
                return None;
            }
        }
        Some(give_up_s)
    }

    /// Returns the response time of a request that is sent at the start of the short partition.
    fn short_partition_wait_s(&self) -> Option<f64> {
        let sends_s = (1..=self.retries).map(retransmission_s);
        self.result_time_s(sends_s, self.short_partition_s, retransmission_s(self.retries + 1))
    }

    /// Returns the time from opening the idle connection whose peer loses power until its error, or the end of the run.
    fn dead_wait_s(&self, variant: &str) -> Option<f64> {
        let idle_since_s = OPENED_S + self.round_trip_s();
        let probe_s = |number: u32| idle_since_s + f64::from(number) * self.probe_interval_s;

        let error_s = match variant {
            KEEP_ALIVE => {
                let sends_s = (1..=self.probes).map(probe_s);
                self.result_time_s(sends_s, FAULTS_AT_S + self.power_off_s, probe_s(self.probes + 1))?
            }
            DEADLINE => idle_since_s + self.timeout_s,
            _ => f64::INFINITY,
        };
        Some((error_s - OPENED_S).min(OBSERVED_S))
    }

    fn predict_variant(&self, claims: &mut Predictions, variant: &'static str) {
        let rationale = "one round trip, because the peer replies immediately with a reset";
        let round_trip = (1000.0 * self.round_trip_s(), "ms");
        for claim in [REFUSED, RESET] {
            claims.add(claim, variant, round_trip, Absolute(TICK_MS as f64), rationale);
        }

        let mut predict_wait = |claim, wait_s: Option<f64>, rationale: &str| {
            if let Some(wait_s) = wait_s {
                claims.add(claim, variant, (wait_s, "s"), Absolute(ROUNDING_S), rationale);
            }
        };
        let with_deadline = |wait_s: f64| match variant {
            DEADLINE => wait_s.min(self.timeout_s),
            _ => wait_s,
        };

        let give_up_s = with_deadline(retransmission_s(self.syn_retries + 1));
        let rationale = "the sum of the retransmission timeouts, each twice the previous one, or an earlier deadline";
        predict_wait(CONNECT_TIMEOUT, Some(give_up_s), rationale);

        let response_s = self.short_partition_wait_s().map(with_deadline);
        let rationale = "the request waits for the first retransmission after the partition, or an earlier deadline";
        predict_wait(SHORT_PARTITION, response_s, rationale);

        let rationale = "after the power loss, only a reset, the last unanswered probe or a deadline ends the wait";
        predict_wait(DEAD_WAIT, self.dead_wait_s(variant), rationale);

        let kept = if variant == DEADLINE { 0.0 } else { 100.0 };
        let rationale =
            "only a deadline closes healthy connections, because it cannot tell an idle peer from a crashed one";
        claims.add(HEALTHY_IDLE_KEPT, variant, (kept, "%"), Absolute(0.0), rationale);
    }
}

describe_model!(TcpStates, "tcp-states");

impl LessonModel for TcpStates {
    fn bounds(&self) -> Vec<ParameterBound> {
        vec![("short_partition_s", 0.5..=retransmission_s(self.retries) - 0.5)]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("rto_s", RTO.as_secs_f64()),
            ("faults_at_s", FAULTS_AT_S),
            ("observed_s", OBSERVED_S),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        for variant in [KERNEL_ONLY, KEEP_ALIVE, DEADLINE] {
            self.predict_variant(claims, variant);
        }
    }

    fn generate_load(&self, _seed: u64) -> Vec<RequestArrival> {
        let mut load = Vec::new();
        for (kind, case) in (0..).zip(ConnectionCase::VARIANTS) {
            let at = arrival_from_secs(case.start_s());
            load.push(RequestArrival { at, kind });
        }

        load.sort_by_key(|arrival| arrival.at);
        load
    }

    fn faults(&self) -> Vec<Fault> {
        let power_loss = PowerLoss::new(Target(RESTARTED_SERVER.into()));
        vec![
            timed_fault(FAULTS_AT_S, DURATION_S - FAULTS_AT_S, blackhole(UNREACHABLE_SERVER)),
            timed_fault(FAULTS_AT_S, self.short_partition_s, blackhole(PARTITIONED_SERVER)),
            timed_fault(FAULTS_AT_S, self.power_off_s, power_loss.into()),
        ]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        Sim::deploy(self, setup, TICK_MS, DURATION_S, self.latency_ms)
            .host(HEALTHY_SERVER, Sim::server)
            .host(UNREACHABLE_SERVER, Sim::server)
            .host(PARTITIONED_SERVER, Sim::server)
            .host(RESTARTED_SERVER, Sim::server)
            .host(CLIENT, Sim::client)
            .run(Sim::measure, Sim::evidence)
    }
}
