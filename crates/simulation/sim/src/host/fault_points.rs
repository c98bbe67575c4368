//! The state of the fault points of a run. See [`buggify!`](crate::buggify).

use crate::mutex::lock;
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, rng};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The probability that a run enables a fault point. FoundationDB uses 25%, but runs far more seeds than a test does.
const ENABLED_PPM: u32 = 500_000;

/// The fault points of a run.
#[derive(Default)]
pub struct FaultPoints {
    until_ns: AtomicU64,
    /// The number of times that each host has reached each enabled fault point.
    calls: Mutex<LiteMap<(HostId, &'static str), u64>>,
}

impl FaultPoints {
    /// Lets fault points fire before `until`.
    pub fn allow_until(&self, until: ScenarioTime) {
        self.until_ns.store(until.as_nanos(), Ordering::Relaxed);
    }

    /// Decides whether the fault point `name` fires when `host` reaches it at `now`.
    pub(crate) fn decide(&self, seed: u64, host: HostId, name: &'static str, now: ScenarioTime, ppm: u32) -> bool {
        let seed = rng::hash_bytes(seed, name.as_bytes());
        let is_enabled = rng::bernoulli(seed, ENABLED_PPM);
        let until = ScenarioTime::from_nanos(self.until_ns.load(Ordering::Relaxed));
        if !is_enabled || now >= until {
            return false;
        }

        let mut calls = lock(&self.calls);
        let earlier_calls = calls.entry((host, name)).or_default();
        let sample = rng::hash(seed, &[u64::from(host.0), *earlier_calls]);
        *earlier_calls += 1;

        rng::bernoulli(sample, ppm)
    }
}
