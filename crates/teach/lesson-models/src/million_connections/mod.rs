//! The `million-connections` lesson: each phone keeps a connection to a gateway, which forwards its messages to a
//! backend.
//!
//! Even idle connections need memory, file descriptors and keep-alives, in proportion to their number. A gateway that
//! opens one backend connection per phone also needs a second descriptor and an ephemeral port for each. One source
//! address has 28,232 ports per backend, so a million phones need 36 addresses. A shared connection needs one port.
//!
//! Only a sample of the phones is simulated, with the ports and the descriptors scaled down to match. The measurements
//! are then extrapolated to all phones.
//!
//! This module has the parameters and the predictions, and `simulated_hosts` has the run.

mod simulated_hosts;

use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Predictions;
use crate::predictions::Tolerance::Absolute;
use crate::simulation_helpers::{Period, paced_arrivals, span_from_secs, workload_rng};
use schism_run::RunError;
use serde::{Deserialize, Serialize};

const DEDICATED: &str = "dedicated-connections";
const SHARED: &str = "shared-connection";

const CONNECTED: &str = "phones connected";
const DESCRIPTORS: &str = "descriptors, extrapolated";
const MEMORY: &str = "memory, extrapolated";
const KEEP_ALIVES: &str = "keep-alives, extrapolated";

/// The number of ephemeral ports: 32,768 to 60,999, Linux's default `net.ipv4.ip_local_port_range`.
const EPHEMERAL_PORTS: u32 = 28_232;
/// The number of phones, ports or descriptors for which a simulated one stands.
const SCALE: u32 = 1000;
/// The number of phones that come online per second.
const PHONES_PER_S: f64 = 10_000.0;

/// The time that the gateway has to connect to the backend before the first phone arrives, in seconds.
const START_S: f64 = 0.1;
/// A time within which a phone is connected or rejected, in seconds.
const SETTLE_S: f64 = 1.0;

/// The lesson's parameters, documented with their symbols in `lessons/million-connections.toml`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MillionConnections {
    phones: u32,
    addresses: u32,
    open_files: u32,
    keep_alive_s: u32,
    socket_kb: f64,
    session_kb: f64,
}

impl MillionConnections {
    fn ports(&self) -> u32 {
        self.addresses * EPHEMERAL_PORTS
    }

    /// Returns the time by which every phone is connected or rejected.
    fn settled_s(&self) -> f64 {
        START_S + f64::from(self.phones) / PHONES_PER_S + SETTLE_S
    }

    /// Returns the period in which keep-alives are counted. Each connected phone sends exactly one in it.
    fn keep_alive_window(&self) -> Period {
        Period::starting_at(self.settled_s().ceil(), self.keep_alive_s.into())
    }

    fn memory_gb(&self, descriptors: f64, phones: f64) -> f64 {
        (descriptors * self.socket_kb + phones * self.session_kb) / 1e6
    }

    /// Adds the predictions for a variant that can hold `capacity` phones. The sample is rounded down to whole
    /// simulated phones, so each tolerance is the share of one of them.
    fn predict(&self, variant: &'static str, capacity: u32, descriptors_per_phone: f64, claims: &mut Predictions) {
        let connected = f64::from(self.phones.min(capacity));
        let scale = f64::from(SCALE);
        let keep_alive_s = f64::from(self.keep_alive_s);

        claims.add(
            CONNECTED,
            variant,
            (100.0 * connected / f64::from(self.phones), "%"),
            Absolute(100.0 / f64::from(self.phones / SCALE)),
            "phones connect until the ports or the file descriptors run out",
        );
        claims.add(
            DESCRIPTORS,
            variant,
            (descriptors_per_phone * connected, ""),
            Absolute(descriptors_per_phone * scale),
            "one for each connection to a phone or to the backend",
        );
        claims.add(
            MEMORY,
            variant,
            (self.memory_gb(descriptors_per_phone * connected, connected), "GB"),
            Absolute(self.memory_gb(descriptors_per_phone * scale, scale)),
            "descriptors x memory per socket + connected phones x memory per session",
        );
        claims.add(
            KEEP_ALIVES,
            variant,
            (connected / keep_alive_s, "/s"),
            Absolute(scale / keep_alive_s),
            "connected phones / keep-alive interval",
        );
    }
}

describe_model!(MillionConnections, "million-connections");

impl LessonModel for MillionConnections {
    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("scale", SCALE.into()),
            ("ports_per_address", EPHEMERAL_PORTS.into()),
            ("ports", self.ports().into()),
            ("phones_per_s", PHONES_PER_S),
            ("start_s", START_S),
            ("settled_s", self.settled_s()),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict(DEDICATED, self.ports().min(self.open_files / 2), 2.0, claims);
        self.predict(SHARED, self.open_files, 1.0, claims);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let per_s = PHONES_PER_S / f64::from(SCALE);
        let mut load = paced_arrivals(&mut workload_rng(seed), per_s, self.settled_s(), 0);
        load.truncate((self.phones / SCALE) as usize);

        for arrival in &mut load {
            arrival.at += span_from_secs(START_S);
        }
        load
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        simulated_hosts::run(self, setup)
    }
}
