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

/// The scheduling delay over the course of a run.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SchedulingDelay {
    /// Consecutive intervals of the run, each with the longest time that one thread waited in it, in nanoseconds.
    pub samples: Vec<(Range<u64>, u64)>,
}

impl SchedulingDelay {
    /// Returns the total delay and the total length, in nanoseconds, of the samples that overlap `period_ns`.
    pub(crate) fn during(&self, period_ns: &Range<u64>) -> (u64, u64) {
        let overlapping = self
            .samples
            .iter()
            .filter(|(ns, _)| ns.start < period_ns.end && period_ns.start < ns.end);
        let (delay_ns, length_ns) = overlapping.fold((0, 0), |(delay, length), (ns, waited)| {
            (delay + waited, length + ns.end - ns.start)
        });
        // The kernel reports a wait when it ends, so a sample can include time from earlier intervals.
        (delay_ns.min(length_ns), length_ns)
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
        let thread = std::thread::spawn(move || {
            let (mut samples, mut waits_ns, mut sampled_at) = (Vec::new(), read_waits_ns(), Instant::now());
            loop {
                let woken = stopped.recv_timeout(Duration::from_nanos(SAMPLE_INTERVAL_NS));
                let previous = std::mem::replace(&mut waits_ns, read_waits_ns());
                let waited = |(thread, ns): (_, &u64)| ns.saturating_sub(previous.get(thread).copied().unwrap_or(0));
                let length_ns = sampled_at.elapsed().as_nanos() as u64;
                let delay_ns = waits_ns
                    .iter()
                    .map(waited)
                    .fold(length_ns.saturating_sub(SAMPLE_INTERVAL_NS), u64::max);
                sampled_at += Duration::from_nanos(length_ns);
                let now_ns = sim_state
                    .recorder()
                    .has_started()
                    .then(|| sim_state.recorder().now_ns());
                samples.extend(now_ns.map(|now_ns| (now_ns.saturating_sub(length_ns)..now_ns, delay_ns)));
                if woken != Err(RecvTimeoutError::Timeout) {
                    return SchedulingDelay { samples };
                }
            }
        });
        DelaySampler { stop, thread }
    }

    /// Takes a last sample and returns all of them.
    pub(crate) fn finish(self) -> SchedulingDelay {
        drop(self.stop);
        self.thread.join().expect("the sampler should not panic")
    }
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
        let wait_ns = fs::read_to_string(thread.join("schedstat"))
            .ok()?
            .split(' ')
            .nth(1)?
            .parse()
            .ok()?;
        Some((thread, wait_ns))
    };
    threads.filter_map(read).collect()
}
