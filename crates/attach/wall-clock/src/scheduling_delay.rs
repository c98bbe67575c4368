//! Measures how long the threads of a run wait for a CPU.
//!
//! The kernel reports this time for each thread (`Documentation/scheduler/sched-stats.rst`). The lateness of a timer
//! alone would miss most of it, because the scheduler favours threads that mostly sleep. The sampler's own lateness is
//! still included, to detect a suspended or swapping machine.

use schism_sim::host::sim_state::SimState;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// A period that includes every sample.
pub(crate) const WHOLE_RUN: Range<ScenarioTime> = ScenarioTime::ZERO..ScenarioTime::NEVER;

/// The scheduling delay over the course of a run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SchedulingDelay {
    /// Consecutive intervals of the run.
    pub samples: Vec<DelaySample>,
}

/// An interval of the run, with the longest time that one thread waited in it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DelaySample {
    /// The interval.
    pub period: Range<ScenarioTime>,
    /// The longest wait.
    pub delay: Duration,
}

/// The sums over several samples.
pub(crate) struct TotalDelay {
    pub delay: Duration,
    pub length: Duration,
}

impl SchedulingDelay {
    /// Returns the total of the samples that overlap `period`.
    pub(crate) fn during(&self, period: &Range<ScenarioTime>) -> TotalDelay {
        let mut delay = Duration::ZERO;
        let mut length = Duration::ZERO;
        for sample in &self.samples {
            let Range { start, end } = sample.period;
            if start < period.end && period.start < end {
                delay += sample.delay;
                length += end - start;
            }
        }

        // The kernel reports a wait when it ends, so a sample can include time from earlier intervals.
        TotalDelay {
            delay: delay.min(length),
            length,
        }
    }
}

/// A thread that samples the scheduling delay of all processes in the PID namespace.
pub(crate) struct DelaySampler {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<SchedulingDelay>,
}

impl DelaySampler {
    /// Starts the thread. It discards the samples from before the run starts.
    pub(crate) fn start(sim_state: Arc<SimState>) -> DelaySampler {
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || sample_until_stopped(&sim_state, &stopped));
        DelaySampler { stop, thread }
    }

    /// Takes a last sample and returns all of them.
    pub(crate) fn finish(self) -> SchedulingDelay {
        drop(self.stop);
        self.thread.join().expect("the sampler should not panic")
    }
}

/// Takes a sample in each interval. Its delay is the longest wait for a CPU since the previous sample, or the time by
/// which this thread woke up late, whichever is greater.
fn sample_until_stopped(sim_state: &SimState, stopped: &mpsc::Receiver<()>) -> SchedulingDelay {
    let mut samples = Vec::new();
    let mut previous_waits = read_waits();
    let mut sampled_at = Instant::now();
    loop {
        let is_stopped = stopped.recv_timeout(SAMPLE_INTERVAL) != Err(RecvTimeoutError::Timeout);

        let waits = read_waits();
        let length = sampled_at.elapsed();
        let own_lateness = length.saturating_sub(SAMPLE_INTERVAL);
        let delay = longest_wait(&previous_waits, &waits).max(own_lateness);
        previous_waits = waits;
        sampled_at += length;

        if sim_state.recorder().scenario_start().is_some() {
            let now = sim_state.recorder().scenario_time();
            let period = (now - length)..now;
            samples.push(DelaySample { period, delay });
        }
        if is_stopped {
            return SchedulingDelay { samples };
        }
    }
}

/// Returns the longest time that one thread has waited between two results of [`read_waits`].
fn longest_wait(before: &BTreeMap<PathBuf, Duration>, after: &BTreeMap<PathBuf, Duration>) -> Duration {
    let waits = after.iter().map(|(thread, total)| {
        let earlier = before.get(thread).copied().unwrap_or_default();
        total.saturating_sub(earlier)
    });
    waits.max().unwrap_or_default()
}

/// Returns the total time for which each thread has waited for a CPU. Skips threads that exit in the meantime.
fn read_waits() -> BTreeMap<PathBuf, Duration> {
    let entries = |dir: &Path| {
        fs::read_dir(dir)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
    };
    let threads = entries(Path::new("/proc")).flat_map(|process| entries(&process.join("task")));

    let read = |thread: PathBuf| {
        let statistics = fs::read_to_string(thread.join("schedstat")).ok()?;
        let nanos = statistics.split(' ').nth(1)?.parse().ok()?;
        Some((thread, Duration::from_nanos(nanos)))
    };
    threads.filter_map(read).collect()
}
