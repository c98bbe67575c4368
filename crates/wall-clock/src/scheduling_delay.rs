//! Measures how long the threads of a run wait for a CPU.
//!
//! The kernel reports this time for each thread (`Documentation/scheduler/sched-stats.rst`). The lateness of a timer
//! alone would miss most of it, because the scheduler favours threads that mostly sleep. The sampler's own lateness is
//! still included, to detect a suspended or swapping machine.

use schism_core::host::sim_state::SimState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL_NS: u64 = 500_000_000;

/// A period that includes every sample.
pub(crate) const WHOLE_RUN_NS: Range<u64> = 0..u64::MAX;

/// The scheduling delay over the course of a run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SchedulingDelay {
    /// Consecutive intervals of the run.
    pub samples: Vec<DelaySample>,
}

/// An interval of the run, with the longest time that one thread waited in it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DelaySample {
    pub period_ns: Range<u64>,
    pub delay_ns: u64,
}

/// The sums over several samples.
pub(crate) struct TotalDelay {
    pub delay_ns: u64,
    pub length_ns: u64,
}

impl SchedulingDelay {
    /// Returns the total of the samples that overlap `period_ns`.
    pub(crate) fn during(&self, period_ns: &Range<u64>) -> TotalDelay {
        let mut delay_ns = 0;
        let mut length_ns = 0;
        for sample in &self.samples {
            let Range { start, end } = sample.period_ns;
            if start < period_ns.end && period_ns.start < end {
                delay_ns += sample.delay_ns;
                length_ns += end - start;
            }
        }

        // The kernel reports a wait when it ends, so a sample can include time from earlier intervals.
        TotalDelay {
            delay_ns: delay_ns.min(length_ns),
            length_ns,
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

fn sample_until_stopped(sim_state: &SimState, stopped: &mpsc::Receiver<()>) -> SchedulingDelay {
    let mut samples = Vec::new();
    let mut previous_waits_ns = read_waits_ns();
    let mut sampled_at = Instant::now();
    loop {
        let woken = stopped.recv_timeout(Duration::from_nanos(SAMPLE_INTERVAL_NS));

        let waits_ns = read_waits_ns();
        let length_ns = sampled_at.elapsed().as_nanos() as u64;
        let own_lateness_ns = length_ns.saturating_sub(SAMPLE_INTERVAL_NS);
        let delay_ns = longest_wait_ns(&previous_waits_ns, &waits_ns).max(own_lateness_ns);
        previous_waits_ns = waits_ns;
        sampled_at += Duration::from_nanos(length_ns);

        if sim_state.recorder().has_started() {
            let now_ns = sim_state.recorder().now_ns();
            let period_ns = now_ns.saturating_sub(length_ns)..now_ns;
            samples.push(DelaySample { period_ns, delay_ns });
        }
        if woken != Err(RecvTimeoutError::Timeout) {
            return SchedulingDelay { samples };
        }
    }
}

/// Returns the longest time that one thread has waited between two results of [`read_waits_ns`].
fn longest_wait_ns(before: &BTreeMap<PathBuf, u64>, after: &BTreeMap<PathBuf, u64>) -> u64 {
    let waits_ns = after.iter().map(|(thread, total_ns)| {
        let earlier_ns = before.get(thread).copied().unwrap_or(0);
        total_ns.saturating_sub(earlier_ns)
    });
    waits_ns.max().unwrap_or(0)
}

/// Returns the total time for which each thread has waited for a CPU. Skips threads that exit in the meantime.
fn read_waits_ns() -> BTreeMap<PathBuf, u64> {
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
        let wait_ns = statistics.split(' ').nth(1)?.parse().ok()?;
        Some((thread, wait_ns))
    };
    threads.filter_map(read).collect()
}
