//! Runs many seeds in parallel, and turns their results into one verdict.
//!
//! `schism sweep` and `#[schism::test]` both run their seeds with [`sweep_unordered`], and add each result to a
//! [`SeedTally`], which returns a [`SeedReport`] for the seed and the verdict on all of them.
//!
//! A panic or hang affects only its own seed: panics are caught, and a thread that exceeds the timeout is abandoned and
//! replaced. To also survive an abort, a stack overflow or memory exhaustion, run the seeds in child processes with a
//! [`WorkerPool`](worker_pool::WorkerPool).

#![allow(clippy::disallowed_methods, reason = "a sweep supervises its runs in real time")]

mod seed_report;
pub mod stderr_tail;
mod tally;
pub mod worker_pool;
pub mod worker_process;

pub use seed_report::{SeedClass, SeedReport};
pub use tally::{REPLACEMENT_OFFSET, SeedTally, TallyRule};

use crate::host::lock;
use crate::rng::seed_range::SeedRange;
use crate::sim::StepCounter;
use std::any::Any;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The concurrency and timeout settings of a sweep.
#[derive(Debug, Clone, Copy)]
pub struct SweepConfig {
    /// The number of seeds to run in parallel. Must be at least 1.
    pub jobs: usize,
    /// The wall-clock time without a step of the simulator after which a seed is considered hung.
    pub seed_timeout: Duration,
}

/// The result of running one seed.
#[derive(Debug, Clone, PartialEq)]
pub enum SeedResult<T> {
    /// The seed completed and returned this value.
    Completed(T),
    /// The seed panicked with this message.
    Panicked(String),
    /// The seed exceeded the timeout, and its thread was abandoned.
    Hung,
}

/// A worker's current seed and whether the worker has been abandoned. One lock guards both fields, so a seed that
/// finishes just as it times out is reported exactly once.
#[derive(Default)]
struct WorkerSlot {
    /// The seed, and the time at which it was last seen to advance.
    current: Option<(u64, Instant)>,
    steps: Arc<StepCounter>,
    last_step: Option<u64>,
    abandoned: bool,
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
    fn take(&mut self) -> Option<u64> {
        let seed = self.replacements.pop().or_else(|| if self.is_closed { None } else { self.seeds.next() });
        self.started += u64::from(seed.is_some());
        seed
    }

    fn is_empty(&mut self) -> bool {
        self.replacements.is_empty() && (self.is_closed || self.seeds.peek().is_none())
    }
}

struct SweepState<T, F> {
    job: F,
    queue: Mutex<SeedQueue>,
    /// Each result comes with a sender that its worker waits to be dropped.
    results: SyncSender<(u64, SeedResult<T>, Option<SyncSender<()>>)>,
}

/// Runs `job` for every seed, and passes each result to `on_result` on the calling thread, in seed order.
///
/// The job must be `'static`, because a hung thread lives until the process exits.
pub fn sweep<T, F>(seeds: SeedRange, config: &SweepConfig, job: F, mut on_result: impl FnMut(u64, SeedResult<T>))
where
    T: Send + 'static,
    F: Fn(u64) -> T + Send + Sync + 'static,
{
    let mut waiting: BTreeMap<u64, SeedResult<T>> = BTreeMap::new();
    let mut due = seeds.iter().start;
    sweep_unordered(seeds.iter(), config, job, &|| SweepControl::Continue, |seed, result| {
        waiting.insert(seed, result);
        while let Some(result) = waiting.remove(&due) {
            on_result(due, result);
            due += 1;
        }
        SweepControl::Continue
    });
}

/// Like [`sweep`], but reports results in completion order.
///
/// `poll_control` is called at least ten times per second, and `on_result` once per seed. Either can end the sweep.
/// After [`SweepControl::Finish`], the sweep cannot be continued. Every completed seed is passed
/// to `on_result`, unless `on_result` itself stops the sweep.
pub fn sweep_unordered<T, F>(
    seeds: impl Iterator<Item = u64> + Send + 'static,
    config: &SweepConfig,
    job: F,
    poll_control: &dyn Fn() -> SweepControl,
    mut on_result: impl FnMut(u64, SeedResult<T>) -> SweepControl,
) where
    T: Send + 'static,
    F: Fn(u64) -> T + Send + Sync + 'static,
{
    let jobs = seeds.size_hint().1.map_or(config.jobs, |max| config.jobs.min(max)).max(1);
    // A worker starts its next seed only once its last result has been handled, which may end the sweep.
    let (results, receiver) = sync_channel(0);
    let seeds: Box<dyn Iterator<Item = u64> + Send> = Box::new(seeds);
    let queue =
        Mutex::new(SeedQueue { seeds: seeds.peekable(), replacements: Vec::new(), started: 0, is_closed: false });
    let shared = Arc::new(SweepState { job, queue, results });
    let mut slots: Vec<Arc<Mutex<WorkerSlot>>> = (0..jobs).map(|_| spawn_worker(&shared)).collect();
    // Poll often enough to detect a hang within a quarter of the timeout, and to stop promptly.
    let poll_interval = (config.seed_timeout / 4).clamp(Duration::from_millis(1), Duration::from_millis(100));
    let mut completed_count = 0;
    loop {
        let next = poll_control();
        let is_finished = {
            let mut queue = lock(&shared.queue);
            queue.is_closed |= next != SweepControl::Continue;
            queue.is_empty() && queue.started == completed_count
        };
        if is_finished {
            return;
        }
        let mut completed = Vec::new();
        if next == SweepControl::Stop {
            completed.extend(receiver.try_iter());
        } else {
            completed.extend(receiver.recv_timeout(poll_interval));
        }
        completed.extend(
            replace_hung_workers(&mut slots, config, &shared).into_iter().map(|seed| (seed, SeedResult::Hung, None)),
        );
        for (seed, result, _worker_guard) in completed {
            completed_count += 1;
            match on_result(seed, result) {
                SweepControl::Continue => {}
                // Nothing may start after a stop.
                SweepControl::Replace(_) if next == SweepControl::Stop => {}
                SweepControl::Replace(seed) => lock(&shared.queue).replacements.push(seed),
                SweepControl::Finish => lock(&shared.queue).is_closed = true,
                SweepControl::Stop => {
                    lock(&shared.queue).is_closed = true;
                    return;
                }
            }
        }
        if next == SweepControl::Stop {
            return;
        }
    }
}

/// Replaces the workers that exceeded the timeout, and returns their seeds.
fn replace_hung_workers<T, F>(
    slots: &mut [Arc<Mutex<WorkerSlot>>],
    config: &SweepConfig,
    shared: &Arc<SweepState<T, F>>,
) -> Vec<u64>
where
    T: Send + 'static,
    F: Fn(u64) -> T + Send + Sync + 'static,
{
    let mut hung = Vec::new();
    for slot in slots {
        let late = {
            let mut slot = lock(slot);
            let step = slot.steps.current_step();
            if std::mem::replace(&mut slot.last_step, step) != step {
                slot.current.iter_mut().for_each(|(_, advanced)| *advanced = Instant::now());
            }
            let late = slot.current.filter(|(_, started)| started.elapsed() > config.seed_timeout);
            slot.abandoned |= late.is_some();
            late
        };
        if let Some((seed, _)) = late {
            hung.push(seed);
            *slot = spawn_worker(shared);
        }
    }
    hung
}

fn spawn_worker<T, F>(shared: &Arc<SweepState<T, F>>) -> Arc<Mutex<WorkerSlot>>
where
    T: Send + 'static,
    F: Fn(u64) -> T + Send + Sync + 'static,
{
    let slot = Arc::new(Mutex::new(WorkerSlot::default()));
    let (shared, worker_slot) = (Arc::clone(shared), Arc::clone(&slot));
    std::thread::spawn(move || run_worker(&shared, &worker_slot));
    slot
}

fn run_worker<T, F: Fn(u64) -> T>(shared: &SweepState<T, F>, slot: &Mutex<WorkerSlot>) {
    lock(slot).steps.clone().install();
    loop {
        let Some(seed) = lock(&shared.queue).take() else { return };
        lock(slot).current = Some((seed, Instant::now()));
        // The job sees only its seed and its own captures, so state left inconsistent by a panic is never reused.
        let fate = match catch_unwind(AssertUnwindSafe(|| (shared.job)(seed))) {
            Ok(result) => SeedResult::Completed(result),
            Err(payload) => SeedResult::Panicked(panic_message(payload.as_ref())),
        };
        {
            let mut slot = lock(slot);
            if slot.abandoned {
                return;
            }
            slot.current = None;
        }
        let (guard, handled) = sync_channel(0);
        if shared.results.send((seed, fate, Some(guard))).is_err() {
            return;
        }
        let _ = handled.recv();
    }
}

/// Lists the first few of the things that no seed has covered, and counts the rest. Returns an empty string for none.
pub fn describe_uncovered(names: &[String]) -> String {
    let (shown, rest) = names.split_at(names.len().min(6));
    let rest = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    if shown.is_empty() { String::new() } else { format!("not covered: {}{rest}", shown.join(", ")) }
}

/// Extracts the message from a panic payload.
pub fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_string());
    text.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_else(|| "panicked without a message".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG_TIMEOUT: SweepConfig = SweepConfig { jobs: 4, seed_timeout: Duration::from_secs(60) };

    fn collect_results<T: Send + 'static>(
        seeds: SeedRange,
        config: &SweepConfig,
        job: impl Fn(u64) -> T + Send + Sync + 'static,
    ) -> Vec<(u64, SeedResult<T>)> {
        let mut results = Vec::new();
        sweep(seeds, config, job, |seed, result| results.push((seed, result)));
        results
    }

    #[test]
    fn every_seed_is_reported_once_in_order() {
        let seeds = SeedRange::new(5, 105).unwrap();
        let results = collect_results(seeds, &LONG_TIMEOUT, |seed| {
            // The first seeds take longest, so that completion order is not seed order.
            std::thread::sleep(Duration::from_micros((110 - seed) * 20));
            seed * 2
        });
        let expected: Vec<_> = seeds.iter().map(|seed| (seed, SeedResult::Completed(seed * 2))).collect();
        assert_eq!(results, expected);
    }

    #[test]
    fn unordered_sweep_does_not_wait_for_slower_seeds() {
        let config = SweepConfig { jobs: 2, ..LONG_TIMEOUT };
        let mut ended = Vec::new();
        let (release, gate) = std::sync::mpsc::channel::<()>();
        let gate = Mutex::new(gate);
        let job = move |seed| {
            if seed == 0 {
                lock(&gate).recv().unwrap()
            }
        };
        sweep_unordered(0..3, &config, job, &|| SweepControl::Continue, |seed, _| {
            ended.push(seed);
            if ended.len() == 2 {
                release.send(()).unwrap();
            }
            SweepControl::Continue
        });
        assert_eq!(ended.last(), Some(&0));
        assert_eq!(ended.len(), 3);
    }

    #[test]
    fn stopped_sweep_reports_completed_seeds() {
        let ended = std::cell::Cell::new(0);
        let job = |seed| {
            if seed > 3 {
                std::thread::sleep(Duration::from_secs(3600))
            }
        };
        let poll_control = || if ended.get() == 4 { SweepControl::Stop } else { SweepControl::Continue };
        sweep_unordered(0..1000, &LONG_TIMEOUT, job, &poll_control, |_, result| {
            assert_eq!(result, SeedResult::Completed(()));
            ended.set(ended.get() + 1);
            SweepControl::Continue
        });
        assert_eq!(ended.get(), 4);
    }

    #[test]
    fn finishing_sweep_starts_no_new_seeds_and_drops_none() {
        let started = Arc::new(Mutex::new(Vec::new()));
        let mut ended = Vec::new();
        let log = started.clone();
        let job = move |seed| {
            lock(&log).push(seed);
            std::thread::sleep(Duration::from_millis(seed));
        };
        sweep_unordered((10..).step_by(3), &LONG_TIMEOUT, job, &|| SweepControl::Continue, |seed, _| {
            ended.push(seed);
            if ended.len() == 6 { SweepControl::Finish } else { SweepControl::Continue }
        });
        ended.sort_unstable();
        lock(&started).sort_unstable();
        assert_eq!(ended, *lock(&started));
        assert!((6..=6 + LONG_TIMEOUT.jobs).contains(&ended.len()), "{ended:?}");
    }

    #[test]
    fn replacement_runs_even_if_the_sweep_is_finishing() {
        let (mut ended, both_started) = (Vec::new(), std::sync::Barrier::new(2));
        let job = move |seed| seed == 9 || both_started.wait().is_leader();
        sweep_unordered(0..2, &LONG_TIMEOUT, job, &|| SweepControl::Continue, |seed, _| {
            ended.push(seed);
            if ended.len() == 2 { SweepControl::Replace(9) } else { SweepControl::Finish }
        });
        assert_eq!(ended[2..], [9]);
    }

    #[test]
    fn sweep_handles_the_end_of_the_seed_range() {
        let seeds = SeedRange::new(u64::MAX - 3, u64::MAX).unwrap();
        assert_eq!(collect_results(seeds, &LONG_TIMEOUT, |_| ()).len(), 3);
    }

    #[test]
    fn panic_affects_only_its_own_seed() {
        let results =
            collect_results(SeedRange::with_count(10), &LONG_TIMEOUT, |seed| assert!(seed != 3, "seed {seed} broke"));
        assert_eq!(results[3], (3, SeedResult::Panicked("seed 3 broke".into())));
        assert_eq!(results.iter().filter(|(_, result)| *result == SeedResult::Completed(())).count(), 9);
    }

    #[test]
    fn hang_affects_only_its_own_seed_and_worker_is_replaced() {
        // With a single worker, later seeds can run only if it is replaced.
        let config = SweepConfig { jobs: 1, seed_timeout: Duration::from_millis(200) };
        let results = collect_results(SeedRange::with_count(6), &config, |seed| {
            if seed == 2 {
                std::thread::sleep(Duration::from_secs(3600));
            }
        });
        assert_eq!(results[2], (2, SeedResult::Hung));
        assert_eq!(results.iter().filter(|(_, result)| *result == SeedResult::Completed(())).count(), 5);
    }
}
