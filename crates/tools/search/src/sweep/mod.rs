//! Runs many seeds in parallel, and turns their results into one verdict.
//!
//! `schism sweep` and `#[schism::test]` both run their seeds with [`sweep`], and add each result to a
//! [`SeedTally`], which returns a [`SeedReport`] for the seed and the verdict on all of them.
//!
//! A panic affects only its own seed. To also survive a hang, an abort, a stack overflow or memory exhaustion, run the
//! seeds in child processes with a [`WorkerPool`](worker_pool::WorkerPool).

#![allow(clippy::disallowed_methods, reason = "a sweep supervises its runs in real time")]

mod seed_report;
pub mod stderr_tail;
mod tally;
mod untested;
pub mod worker_pool;
pub mod worker_process;

pub use seed_report::{SeedClass, SeedReport};
pub use tally::{REPLACEMENT_OFFSET, SeedTally, TallyRule};
pub use untested::{Untested, group_by_reason};

use schism_run::panic_message;
use schism_sim::host::lock;
use std::iter::Peekable;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The longest time between two checks whether a sweep must end.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The number of names that [`describe_uncovered`] lists.
const MAX_UNCOVERED_SHOWN: usize = 6;

/// A panic in the job of one seed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct JobPanic {
    /// The message that was passed to `panic!`.
    pub message: String,
}

/// An instruction to continue or end a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SweepControl {
    /// Continue with the next seed.
    Continue,
    /// Run this replacement seed next, even if the sweep is finishing. Only `on_result` may return this.
    Replace(u64),
    /// Start no more seeds, and wait for the running ones.
    Finish,
    /// Return within 100 ms, abandoning the running seeds.
    Stop,
}

/// The seeds that have not started yet.
struct SeedQueue {
    seeds: Peekable<Box<dyn Iterator<Item = u64> + Send>>,
    /// The seeds that start before all others, even if the queue is closed.
    replacements: Vec<u64>,
    started: u64,
    is_closed: bool,
}

impl SeedQueue {
    fn new(seeds: Box<dyn Iterator<Item = u64> + Send>) -> SeedQueue {
        SeedQueue {
            seeds: seeds.peekable(),
            replacements: Vec::new(),
            started: 0,
            is_closed: false,
        }
    }

    fn take(&mut self) -> Option<u64> {
        let seed = match self.replacements.pop() {
            Some(replacement) => replacement,
            None if self.is_closed => return None,
            None => self.seeds.next()?,
        };
        self.started += 1;
        Some(seed)
    }

    fn is_empty(&mut self) -> bool {
        self.replacements.is_empty() && (self.is_closed || self.seeds.peek().is_none())
    }
}

/// The result of a seed, on its way from a worker to the calling thread.
struct CompletedSeed<T> {
    seed: u64,
    result: Result<T, JobPanic>,
    /// The worker starts its next seed only once this is dropped, because the result may end the sweep.
    worker_guard: SyncSender<()>,
}

struct SweepState<T, F> {
    job: F,
    queue: Mutex<SeedQueue>,
    results: SyncSender<CompletedSeed<T>>,
}

/// Runs `job` for every seed on `jobs` threads. Passes each result, or the job's panic, to `on_result` on the
/// calling thread, in completion order. The job must be `'static`, because a stopped sweep abandons its threads.
///
/// `poll_control` is called at least ten times per second, and `on_result` once per seed. Either can end the sweep.
/// After [`SweepControl::Finish`], the sweep cannot be continued. Every completed seed is passed
/// to `on_result`, unless `on_result` itself stops the sweep.
pub fn sweep<T, F>(
    seeds: impl Iterator<Item = u64> + Send + 'static,
    jobs: usize,
    job: F,
    poll_control: &dyn Fn() -> SweepControl,
    on_result: impl FnMut(u64, Result<T, JobPanic>) -> SweepControl,
) where
    T: Send + 'static,
    F: Fn(u64) -> T + Send + Sync + 'static,
{
    let (_, max_seeds) = seeds.size_hint();
    let jobs = jobs.min(max_seeds.unwrap_or(usize::MAX)).max(1);

    let (results, receiver) = sync_channel(0);
    let queue = Mutex::new(SeedQueue::new(Box::new(seeds)));
    let shared = Arc::new(SweepState { job, queue, results });
    for _ in 0..jobs {
        let shared = Arc::clone(&shared);
        std::thread::spawn(move || run_worker(&shared));
    }

    supervise(&shared.queue, &receiver, poll_control, on_result);
}

/// Passes the workers' results to `on_result`, and applies the instructions of both callbacks, until the sweep ends.
fn supervise<T>(
    queue: &Mutex<SeedQueue>,
    receiver: &Receiver<CompletedSeed<T>>,
    poll_control: &dyn Fn() -> SweepControl,
    mut on_result: impl FnMut(u64, Result<T, JobPanic>) -> SweepControl,
) {
    let mut completed_count = 0;
    loop {
        let control = poll_control();
        if control != SweepControl::Continue {
            lock(queue).is_closed = true;
        }
        if is_finished(queue, completed_count) {
            return;
        }
        if control == SweepControl::Stop {
            report_waiting_results(receiver, on_result);
            return;
        }

        let Ok(completed) = receiver.recv_timeout(POLL_INTERVAL) else {
            continue;
        };
        completed_count += 1;
        match on_result(completed.seed, completed.result) {
            SweepControl::Continue => {}
            SweepControl::Replace(seed) => lock(queue).replacements.push(seed),
            SweepControl::Finish => lock(queue).is_closed = true,
            SweepControl::Stop => {
                lock(queue).is_closed = true;
                return;
            }
        }

        // The worker waits for this before it takes its next seed, so it sees the updated queue.
        drop(completed.worker_guard);
    }
}

fn is_finished(queue: &Mutex<SeedQueue>, completed_count: u64) -> bool {
    let mut queue = lock(queue);
    queue.is_empty() && queue.started == completed_count
}

/// Reports the seeds that have completed when a sweep stops. Nothing may start any more, not even a replacement.
fn report_waiting_results<T>(
    receiver: &Receiver<CompletedSeed<T>>,
    mut on_result: impl FnMut(u64, Result<T, JobPanic>) -> SweepControl,
) {
    let waiting: Vec<CompletedSeed<T>> = receiver.try_iter().collect();
    for completed in waiting {
        let control = on_result(completed.seed, completed.result);
        if control == SweepControl::Stop {
            return;
        }
    }
}

/// Runs seeds until none is left. After each, it waits until the result has been handled, which may end the sweep.
fn run_worker<T, F: Fn(u64) -> T>(shared: &SweepState<T, F>) {
    loop {
        let Some(seed) = lock(&shared.queue).take() else { return };

        // The job sees only its seed and its own captures, so state left inconsistent by a panic is never reused.
        let result = catch_unwind(AssertUnwindSafe(|| (shared.job)(seed)));
        let result = result.map_err(|payload| JobPanic {
            message: panic_message(payload.as_ref()),
        });

        let (worker_guard, handled) = sync_channel(0);
        let sent = shared.results.send(CompletedSeed {
            seed,
            result,
            worker_guard,
        });
        if sent.is_err() {
            return;
        }

        // Nothing is ever sent: this returns when the supervisor drops `worker_guard`.
        let _ = handled.recv();
    }
}

/// Lists the first few of the things that no seed has covered, and counts the rest. Returns an empty string for none.
pub fn describe_uncovered(names: &[String]) -> String {
    if names.is_empty() {
        return String::new();
    }

    let (shown, rest) = names.split_at(names.len().min(MAX_UNCOVERED_SHOWN));
    let mut text = format!("not covered: {}", shown.join(", "));
    if !rest.is_empty() {
        text += &format!(" and {} more", rest.len());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOBS: usize = 4;

    #[test]
    fn sweep_does_not_wait_for_slower_seeds() {
        const SLOW_SEED: u64 = 0;
        let threads = 2;

        // The slow seed blocks its thread until both other seeds have been reported.
        let mut ended = Vec::new();
        let (release, gate) = std::sync::mpsc::channel::<()>();
        let gate = Mutex::new(gate);
        let job = move |seed| {
            if seed == SLOW_SEED {
                lock(&gate).recv().unwrap()
            }
        };

        sweep(0..3, threads, job, &|| SweepControl::Continue, |seed, _| {
            ended.push(seed);
            if ended.len() == 2 {
                release.send(()).unwrap();
            }
            SweepControl::Continue
        });

        assert_eq!(ended.last(), Some(&SLOW_SEED));
        assert_eq!(ended.len(), 3);
    }

    #[test]
    fn stopped_sweep_reports_completed_seeds() {
        // The first seeds complete at once, and all others hang.
        const FAST_SEEDS: u64 = 4;
        let ended = std::cell::Cell::new(0);
        let job = |seed| {
            if seed >= FAST_SEEDS {
                std::thread::sleep(Duration::from_secs(3600))
            }
        };
        let poll_control = || {
            if ended.get() == FAST_SEEDS {
                SweepControl::Stop
            } else {
                SweepControl::Continue
            }
        };

        sweep(0..1000, JOBS, job, &poll_control, |_, result| {
            assert_eq!(result, Ok(()));
            ended.set(ended.get() + 1);
            SweepControl::Continue
        });

        assert_eq!(ended.get(), FAST_SEEDS);
    }

    #[test]
    fn finishing_sweep_starts_no_new_seeds_and_drops_none() {
        const RESULTS_UNTIL_FINISH: usize = 6;
        let started = Arc::new(Mutex::new(Vec::new()));
        let mut ended = Vec::new();
        let started_by_job = started.clone();
        let job = move |seed| {
            lock(&started_by_job).push(seed);
            std::thread::sleep(Duration::from_millis(seed));
        };

        let endless_seeds = (10..).step_by(3);
        sweep(endless_seeds, JOBS, job, &|| SweepControl::Continue, |seed, _| {
            ended.push(seed);
            if ended.len() == RESULTS_UNTIL_FINISH {
                SweepControl::Finish
            } else {
                SweepControl::Continue
            }
        });

        ended.sort_unstable();
        lock(&started).sort_unstable();
        assert_eq!(ended, *lock(&started));

        // Each thread may still complete the seed that it was running.
        let allowed_counts = RESULTS_UNTIL_FINISH..=RESULTS_UNTIL_FINISH + JOBS;
        assert!(allowed_counts.contains(&ended.len()), "{ended:?}");
    }

    #[test]
    fn replacement_runs_even_if_the_sweep_is_finishing() {
        let mut ended = Vec::new();
        let both_started = std::sync::Barrier::new(2);
        let job = move |seed| seed == 9 || both_started.wait().is_leader();

        sweep(0..2, JOBS, job, &|| SweepControl::Continue, |seed, _| {
            ended.push(seed);
            if ended.len() == 2 {
                SweepControl::Replace(9)
            } else {
                SweepControl::Finish
            }
        });

        assert_eq!(ended[2..], [9]);
    }

    #[test]
    fn every_seed_is_reported_once_and_a_panic_affects_only_its_own() {
        let mut results = Vec::new();
        let job = |seed| {
            if seed == 7 {
                panic!("seed {seed} broke")
            } else {
                seed * 2
            }
        };

        sweep(5..105, JOBS, job, &|| SweepControl::Continue, |seed, result| {
            results.push((seed, result));
            SweepControl::Continue
        });

        let expected_result = |seed: u64| match seed {
            7 => Err(JobPanic {
                message: "seed 7 broke".to_owned(),
            }),
            _ => Ok(seed * 2),
        };
        let expected: Vec<_> = (5..105).map(|seed| (seed, expected_result(seed))).collect();

        results.sort_by_key(|(seed, _)| *seed);
        assert_eq!(results, expected);
    }
}
