//! The `consistent-hashing` lesson: how many users lose their sessions when one server is removed.
//!
//! Each server keeps its users' sessions in memory, so a user who is sent to another server is logged out. With the
//! hash of the user's address modulo n, only 1 / n of the users keep their server. With consistent hashing, only the
//! users of the removed server move, who are 1 / n on average (Karger et al., STOC 1997).
//!
//! Every user sends one request in each of three rounds: to log in, before the removal, and after it.

mod sampling_error;
mod server_assignment;
mod simulated_hosts;

use crate::components::{balancer_name, server_name};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{Period, paced_arrivals, workload_rng};
use sampling_error::{binomial_tolerance, ring_tolerance};
use schism_run::RunError;
use serde::{Deserialize, Serialize};
use simulated_hosts::Sim;
use std::time::Duration;

const MODULO: &str = "modulo";
const RING: &str = "ring";

const LOGGED_OUT: &str = "users logged out";
const LOGGED_OUT_NEEDLESSLY: &str = "users logged out needlessly";

/// The index of the server that is removed.
const REMOVED_SERVER: usize = 0;

/// The rounds, which are the kinds of requests.
const LOGIN: u32 = 0;
const BEFORE_REMOVAL: u32 = 1;
const AFTER_REMOVAL: u32 = 2;

const TICK_MS: u64 = 10;
/// The one-way delay between any two hosts.
const LATENCY_MS: u64 = 10;
/// The request rate during a round.
const REQUESTS_PER_S: f64 = 40.0;
/// The processing time of a request, in seconds.
const WORK_S: f64 = 0.5;
/// The time after each round in which its last requests end, in seconds.
const PAUSE_S: f64 = 1.0;

/// The lesson's parameters, documented with their symbols in `lessons/consistent-hashing.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConsistentHashing {
    servers: u32,
    users: u32,
    points_per_server: u32,
}

impl ConsistentHashing {
    /// Returns the period in which the requests of a round start.
    fn round(&self, round: u32) -> Period {
        let duration_s = f64::from(self.users) / REQUESTS_PER_S;
        Period::starting_at(f64::from(round) * (duration_s + PAUSE_S), duration_s)
    }

    /// Returns the time of the removal. No request is in flight then, so every error is due to a missing session.
    fn removed_at_s(&self) -> f64 {
        self.round(AFTER_REMOVAL).from_s
    }

    fn predict_modulo(&self, claims: &mut Predictions) {
        let servers = f64::from(self.servers);

        let moved = (servers - 1.0) / servers;
        let tolerance = binomial_tolerance(self.users, moved);
        let rationale = "the remainders for n and n - 1 servers are independent, so only 1 / n keep their server";
        claims.add(LOGGED_OUT, MODULO, (100.0 * moved, "%"), tolerance, rationale);

        let needless = (servers - 2.0) / servers;
        let tolerance = binomial_tolerance(self.users, needless);
        let rationale = "all except the 1 / n who keep their server and the 1 / n whose server is removed";
        claims.add(
            LOGGED_OUT_NEEDLESSLY,
            MODULO,
            (100.0 * needless, "%"),
            tolerance,
            rationale,
        );
    }

    fn predict_ring(&self, claims: &mut Predictions) {
        let moved = (100.0 / f64::from(self.servers), "%");
        let tolerance = ring_tolerance(self.users, self.servers, self.points_per_server);
        let rationale = "the removed server owns 1 / n of the ring on average";
        claims.add(LOGGED_OUT, RING, moved, tolerance, rationale);

        let rationale = "the points of the other servers stay where they are";
        claims.add(LOGGED_OUT_NEEDLESSLY, RING, (0.0, "%"), Absolute(0.0), rationale);
    }
}

describe_model!(ConsistentHashing, "consistent-hashing");

impl LessonModel for ConsistentHashing {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("round_s", self.round(LOGIN).duration_s()),
            ("return_at_s", self.round(BEFORE_REMOVAL).from_s),
            ("removed_at_s", self.removed_at_s()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_modulo(claims);
        self.predict_ring(claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let mut stream = workload_rng(seed);
        let mut load = Vec::new();

        for round in [LOGIN, BEFORE_REMOVAL, AFTER_REMOVAL] {
            let period = self.round(round);
            // Generate spare arrivals, because the duration times the rate may be rounded down to one too few.
            let arrivals = paced_arrivals(&mut stream, REQUESTS_PER_S, period.duration_s() + PAUSE_S, round);
            for mut arrival in arrivals.into_iter().take(self.users as usize) {
                arrival.at += Duration::from_millis((1000.0 * period.from_s).round() as u64);
                load.push(arrival);
            }
        }
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let duration_s = self.round(AFTER_REMOVAL).until_s + PAUSE_S;
        Sim::deploy(self, setup, TICK_MS, duration_s, LATENCY_MS)
            .hosts(self.servers as usize, server_name, Sim::server)
            .host(&balancer_name(0), Sim::balancer)
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
}
