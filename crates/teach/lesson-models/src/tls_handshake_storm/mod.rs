//! The `tls-handshake-storm` lesson: all clients lose their connections at once and reconnect together, each with a TLS
//! handshake (a thundering herd).
//!
//! N clients connect to m load balancers, which together complete C handshakes per second. A client gives up after T
//! seconds and retries, so the attempts arrive in waves.
//!
//! If N / C > T, only C T clients are served before the others time out. The retries queue behind the abandoned
//! handshakes, which take (N - C T) / C seconds to process. If N > 2 C T, this delay exceeds the timeout, and no
//! attempt ever succeeds again. Session resumption raises C, and jitter spreads the first wave over a longer time.
//!
//! This module has the parameters and the predictions, and `simulated_hosts` has the run.

mod simulated_hosts;

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{paced_arrivals, workload_rng};
use rustls::HandshakeKind;
use schism_run::RunError;
use serde::{Deserialize, Serialize};

const FULL: &str = "full";
const SHARED_KEY: &str = "shared-key";
const SPREAD: &str = "spread";

const RESUMED: &str = "first handshakes resumed";
const IN_TIME: &str = "first attempts completed in time";
const CONNECTED: &str = "clients connected at the end";
const RECONNECT_TIME: &str = "time to reconnect all clients";

const TICK_MS: u64 = 1;
/// The most by which rounding to ticks moves the end of a handshake or a timeout, in seconds.
const ROUNDING_S: f64 = 3.0 * TICK_MS as f64 / 1000.0;
/// The number of timeouts for which the run continues after the connections are closed.
const WAVES: u32 = 4;
/// The most clients per load balancer. A whole wave must fit in the simulated listener's backlog.
const MAX_CLIENTS_PER_BALANCER: f64 = 100.0;
/// The load on the CPUs while the clients connect for the first time.
const INITIAL_UTILIZATION: f64 = 0.8;
/// The shortest mean interval between first connections, in seconds.
const MIN_INITIAL_INTERVAL_S: f64 = 0.005;
/// The highest probability of a timeout at which clients with jitter are predicted to have none.
const NEGLIGIBLE_PROBABILITY: f64 = 1e-4;

/// The lesson's parameters, documented with their symbols in `lessons/tls-handshake-storm.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TlsHandshakeStorm {
    clients: u32,
    balancers: u32,
    cores: f64,
    signature_s: f64,
    rest_s: f64,
    timeout_s: f64,
    spread_s: f64,
    latency_ms: u64,
}

/// Returns the kind of handshake with which the clients of a variant first try to reconnect.
fn first_handshake(variant: &str) -> HandshakeKind {
    if variant == SHARED_KEY {
        HandshakeKind::Resumed
    } else {
        HandshakeKind::Full
    }
}

impl TlsHandshakeStorm {
    /// Returns the time for which a handshake occupies a load balancer.
    fn handshake_s(&self, kind: HandshakeKind) -> f64 {
        let cpu_s = match kind {
            HandshakeKind::Resumed => self.rest_s,
            _ => self.rest_s + self.signature_s,
        };
        cpu_s / self.cores
    }

    fn one_way_s(&self) -> f64 {
        self.latency_ms as f64 / 1000.0
    }

    /// Returns the network time of a handshake: one round trip for TCP and one for TLS.
    fn network_s(&self) -> f64 {
        4.0 * self.one_way_s()
    }

    /// Returns the number of clients of the busiest load balancer.
    fn most_clients_per_balancer(&self) -> f64 {
        f64::from(self.clients.div_ceil(self.balancers))
    }

    /// Returns the mean interval between first connections, at which hardly any handshake has to wait.
    fn initial_interval_s(&self) -> f64 {
        let at_capacity_s = self.handshake_s(HandshakeKind::Full) / f64::from(self.balancers);
        (at_capacity_s / INITIAL_UTILIZATION).max(MIN_INITIAL_INTERVAL_S)
    }

    /// Returns the time at which all connections are closed, which is the first whole second after all are open.
    fn lost_at_s(&self) -> f64 {
        let last_start_s = f64::from(self.clients) * self.initial_interval_s();
        (last_start_s + self.slowest_initial_handshake_s()).ceil()
    }

    /// Returns an upper bound on the time of a first connection, which waits for at most one other handshake.
    fn slowest_initial_handshake_s(&self) -> f64 {
        2.0 * (self.network_s() + self.handshake_s(HandshakeKind::Full))
    }

    /// Returns the time from the closing of the connections to the end of a variant's run.
    fn watched_s(&self, variant: &str) -> f64 {
        let waves_s = f64::from(WAVES) * self.timeout_s;
        if variant == SPREAD {
            waves_s.max(self.spread_s + self.timeout_s)
        } else {
            waves_s
        }
    }

    /// Returns the percentage of the clients that connect within `waves` attempts, if all start at once.
    fn percent_connected(&self, variant: &str, waves: u32, timeout_s: f64) -> f64 {
        let mut connected = 0.0;
        for balancer in 0..self.balancers {
            let mut waiting = f64::from((self.clients + balancer) / self.balancers);
            let mut handshake_s = self.handshake_s(first_handshake(variant));
            // The work that remains from earlier waves when a wave arrives.
            let mut backlog_s = 0.0;

            for _ in 0..waves {
                let usable_s = timeout_s - self.network_s() - backlog_s;
                let in_time = (usable_s / handshake_s).floor().clamp(0.0, waiting);

                // Every attempt is processed, whether or not it is in time.
                backlog_s = (backlog_s + waiting * handshake_s - timeout_s).max(0.0);
                connected += in_time;
                waiting -= in_time;

                // A ticket is used only once.
                handshake_s = self.handshake_s(HandshakeKind::Full);
            }
        }
        100.0 * connected / f64::from(self.clients)
    }

    /// Adds the predictions for clients that reconnect at once.
    fn predict_herd(&self, variant: &'static str, claims: &mut Predictions) {
        for (claim, waves, rationale) in [
            (IN_TIME, 1, "only the handshakes that fit in one timeout succeed"),
            (CONNECTED, WAVES, "retries wait behind the abandoned handshakes"),
        ] {
            // A handshake that ends within a few ticks of its timeout may succeed or fail.
            let expected = self.percent_connected(variant, waves, self.timeout_s);
            let fewest = self.percent_connected(variant, waves, self.timeout_s - ROUNDING_S);
            let most = self.percent_connected(variant, waves, self.timeout_s + ROUNDING_S);

            let tolerance = Absolute(f64::max(expected - fewest, most - expected) + self.half_a_client());
            claims.add(claim, variant, (expected, "%"), tolerance, rationale);
        }

        let work_s = self.most_clients_per_balancer() * self.handshake_s(first_handshake(variant));
        let last_handshake_s = work_s + self.network_s();
        if last_handshake_s + ROUNDING_S < self.timeout_s {
            claims.add(
                RECONNECT_TIME,
                variant,
                (last_handshake_s, "s"),
                Absolute(ROUNDING_S),
                "the CPU time for all handshakes of one load balancer, and two round trips",
            );
        }
    }

    /// Returns a tolerance, in percentage points, that allows for floating-point errors but not for another client.
    fn half_a_client(&self) -> f64 {
        50.0 / f64::from(self.clients)
    }

    /// Adds the predictions for clients that reconnect after a random delay, if a timeout is very unlikely.
    fn predict_jitter(&self, claims: &mut Predictions) {
        let handshake_s = self.handshake_s(HandshakeKind::Full);
        let utilization = self.most_clients_per_balancer() * handshake_s / self.spread_s;
        let max_queue = (self.timeout_s - self.network_s() - ROUNDING_S) / handshake_s - 1.0;

        // Kingman's bound on the probability that a random arrival finds a longer queue.
        let timeout_probability = (-2.0 * (1.0 - utilization) * max_queue).exp();
        if f64::from(self.clients) * timeout_probability < NEGLIGIBLE_PROBABILITY {
            let rationale = "the clients arrive more slowly than the handshakes complete";
            claims.add(IN_TIME, SPREAD, (100.0, "%"), Absolute(0.0), rationale);
            claims.add(CONNECTED, SPREAD, (100.0, "%"), Absolute(0.0), rationale);
        }
    }
}

describe_model!(TlsHandshakeStorm, "tls-handshake-storm");

impl LessonModel for TlsHandshakeStorm {
    fn bounds(&self) -> Vec<ParameterBound> {
        let balancers = f64::from(self.balancers);
        vec![
            ("clients", balancers..=MAX_CLIENTS_PER_BALANCER * balancers),
            ("timeout_s", self.slowest_initial_handshake_s()..=10.0),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("lost_at_s", self.lost_at_s()),
            ("watched_s", self.watched_s(FULL)),
            ("full_s", self.handshake_s(HandshakeKind::Full)),
            ("resumed_s", self.handshake_s(HandshakeKind::Resumed)),
            ("network_s", self.network_s()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_herd(FULL, claims);
        self.predict_herd(SHARED_KEY, claims);
        self.predict_jitter(claims);

        let rationale = "the load balancers issue no tickets";
        claims.add(RESUMED, FULL, (0.0, "%"), Absolute(0.0), rationale);
        let rationale = "every load balancer has the key of the tickets";
        claims.add(RESUMED, SHARED_KEY, (100.0, "%"), Absolute(0.0), rationale);
    }

    /// Returns the first connection of each client, whose number is the arrival's kind.
    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let interval_s = self.initial_interval_s();
        // The extra half interval keeps rounding from removing the last client.
        let until_s = (f64::from(self.clients) + 0.5) * interval_s;

        let mut load = paced_arrivals(&mut workload_rng(seed), 1.0 / interval_s, until_s, 0);
        for (client, arrival) in (0..).zip(&mut load) {
            arrival.kind = client;
        }
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        simulated_hosts::run(self, setup)
    }
}
