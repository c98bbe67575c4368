//! Runs many cases in parallel, and adds their results to a [`SeedTally`].
//!
//! A case is identified by a number, its *seed*. Its [`CaseSource`] says what that number means, and where the case is
//! executed. The search neither prints nor minimizes anything.

use crate::tally::{Assessment, SeedReport, SeedTally};
use schism_run::{ErrorClass, RunError, panic_message};
use schism_sim::host::lock;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The longest time between two calls of [`Search::poll_control`].
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The cases of a search: the seeds of a generator, a list of schedules, or the seeds of a course's trial.
pub trait CaseSource: Sync {
    /// What remains of a completed run.
    type Run: Send;

    /// Executes the case of `seed`. Once `is_needed` returns `false`, the result is ignored, and the search only waits
    /// for this call to return.
    ///
    /// # Errors
    /// Returns an error if the run does not complete.
    fn run(&self, seed: u64, is_needed: &(dyn Fn() -> bool + Sync)) -> Result<Self::Run, RunError>;

    /// Returns what `run` shows.
    fn assess<'a>(&self, run: &'a Self::Run) -> Assessment<'a>;
}

/// The order in which a search counts and reports its results.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResultOrder {
    /// The order of the seeds, each followed by its replacements. The first failure does not depend on the number of jobs.
    Seeds,
    /// The order in which the runs end. A slow run delays no other result.
    Completion,
}

/// An instruction to continue or end a search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SearchControl {
    /// Continue with the next seed.
    Continue,
    /// Start only replacements from now on, and wait for the running cases.
    Finish,
    /// Cancel the running cases.
    Stop,
}

/// A case that the tally has just counted.
pub struct CompletedCase<R> {
    /// The way in which it counts.
    pub report: SeedReport,
    /// The result of [`CaseSource::run`].
    pub result: Result<R, RunError>,
    /// Whether the search ends with this error, because no seed is likely to get a verdict.
    pub gives_up: bool,
}

/// A search for a failing case.
pub struct Search<'a, C> {
    /// The cases.
    pub cases: &'a C,
    /// The number of concurrent runs.
    pub jobs: usize,
    /// The order of the results.
    pub order: ResultOrder,
    /// A function that can end the search between two results. It is called at least ten times per second.
    pub poll_control: &'a dyn Fn() -> SearchControl,
}

/// A case for a thread to run. Unlike its seed, its `ticket` is unique.
#[derive(Clone, Copy)]
struct Job {
    ticket: u64,
    seed: u64,
}

/// A case that has not been counted yet.
struct OpenCase<R> {
    job: Job,
    state: CaseState<R>,
}

enum CaseState<R> {
    Waiting,
    Running,
    Ended(Result<R, RunError>),
}

/// The cases between the iterator of seeds and the tally, in the order of [`ResultOrder::Seeds`].
struct OpenCases<R> {
    cases: VecDeque<OpenCase<R>>,
    next_ticket: u64,
    running: usize,
}

impl<'a, C: CaseSource> Search<'a, C> {
    /// Creates a search that reports its results in the order of the seeds.
    pub fn new(cases: &'a C, jobs: usize) -> Search<'a, C> {
        Search {
            cases,
            jobs,
            order: ResultOrder::Seeds,
            poll_control: &|| SearchControl::Continue,
        }
    }

    /// Runs `seeds`, and the replacements of those that are inconclusive. Adds each result to the tally of `results`, and
    /// then calls `on_result` on this thread. A panic affects only its own case.
    ///
    /// # Panics
    /// Panics if there are no jobs.
    pub fn run<T: AsMut<SeedTally>>(
        &self,
        seeds: impl IntoIterator<Item = u64>,
        results: &mut T,
        mut on_result: impl FnMut(&mut T, CompletedCase<C::Run>) -> SearchControl,
    ) {
        assert!(self.jobs > 0, "a search needs a job");
        let (job_sender, jobs) = channel();
        let (result_sender, ended) = channel();
        let jobs = Mutex::new(jobs);
        let is_stopped = AtomicBool::new(false);

        let mut count = |seed, result| {
            let case = self.add_to_tally(results.as_mut(), seed, result);
            let replacement = case.report.replaced_by;
            let gives_up = case.gives_up;

            let control = on_result(results, case);
            (if gives_up { SearchControl::Stop } else { control }, replacement)
        };

        std::thread::scope(|scope| {
            // The threads end once this is dropped, also if `on_result` panics.
            let job_sender = job_sender;
            let mut threads = 0;
            let mut start = |job, running| {
                if threads < running {
                    threads += 1;
                    scope.spawn(|| run_jobs(self.cases, &jobs, &result_sender, &is_stopped));
                }
                job_sender.send(job).expect("the receiver outlives the threads");
            };

            self.supervise(&mut seeds.into_iter(), &mut start, &ended, &mut count);
            is_stopped.store(true, Ordering::Relaxed);
        });
    }

    /// Starts cases and counts their results, until none is left or the search is stopped. `start` also gets the number
    /// of running cases, and `count` also returns the replacement of its seed.
    fn supervise(
        &self,
        seeds: &mut dyn Iterator<Item = u64>,
        start: &mut dyn FnMut(Job, usize),
        ended: &Receiver<JobResult<C::Run>>,
        count: &mut CountResult<'_, C::Run>,
    ) {
        let mut open = OpenCases {
            cases: VecDeque::new(),
            next_ticket: 0,
            running: 0,
        };
        let mut is_finishing = false;

        loop {
            let polled = (self.poll_control)();
            is_finishing |= polled != SearchControl::Continue;
            for (ticket, result) in ended.try_iter() {
                open.end(ticket, result);
            }

            // The results that have arrived count even if the search is being stopped.
            while let Some((seed, result)) = open.take_ended(self.order) {
                let (control, replacement) = count(seed, result);
                match control {
                    SearchControl::Continue => {}
                    SearchControl::Finish => is_finishing = true,
                    SearchControl::Stop => return,
                }
                if let Some(seed) = replacement {
                    let case = open.create(seed);
                    open.cases.push_front(case);
                }
            }
            if polled == SearchControl::Stop {
                return;
            }

            // A failure that waits for earlier results will probably end the search.
            let takes_seeds = !is_finishing && !open.ended().any(|result| self.is_failure(result));
            while open.running < self.jobs {
                let next_seed = || if takes_seeds { seeds.next() } else { None };
                let Some(job) = open.start_next(next_seed) else { break };
                start(job, open.running);
            }

            if open.cases.is_empty() {
                return;
            }
            if let Ok((ticket, result)) = ended.recv_timeout(POLL_INTERVAL) {
                open.end(ticket, result);
            }
        }
    }

    fn is_failure(&self, result: &Result<C::Run, RunError>) -> bool {
        match result {
            Ok(run) => self.cases.assess(run).is_failure(),
            Err(_) => true,
        }
    }

    fn add_to_tally(
        &self,
        tally: &mut SeedTally,
        seed: u64,
        result: Result<C::Run, RunError>,
    ) -> CompletedCase<C::Run> {
        let gives_up = result.as_ref().is_err_and(|error| tally.should_give_up(error));
        let report = match &result {
            Ok(run) => tally.add_run(seed, self.cases.assess(run)),
            Err(error) => tally.add_error(seed, error),
        };
        CompletedCase {
            report,
            result,
            gives_up,
        }
    }
}

/// The ticket of a job, and the result of its run.
type JobResult<R> = (u64, Result<R, RunError>);

type CountResult<'a, R> = dyn FnMut(u64, Result<R, RunError>) -> (SearchControl, Option<u64>) + 'a;

fn run_jobs<C: CaseSource>(
    cases: &C,
    jobs: &Mutex<Receiver<Job>>,
    results: &Sender<JobResult<C::Run>>,
    is_stopped: &AtomicBool,
) {
    let is_needed = || !is_stopped.load(Ordering::Relaxed);
    loop {
        let Ok(job) = lock(jobs).recv() else { return };

        // Cases share no mutable state, so none is left inconsistent by a panic.
        let result = catch_unwind(AssertUnwindSafe(|| cases.run(job.seed, &is_needed)));
        let result = result.unwrap_or_else(|panic| Err(RunError::new(ErrorClass::Internal, panic_message(&*panic))));
        results
            .send((job.ticket, result))
            .expect("the receiver outlives the threads");
    }
}

impl<R> OpenCases<R> {
    fn create(&mut self, seed: u64) -> OpenCase<R> {
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        OpenCase {
            job: Job { ticket, seed },
            state: CaseState::Waiting,
        }
    }

    /// Marks a waiting replacement as running, or else the case of `next_seed`.
    fn start_next(&mut self, next_seed: impl FnOnce() -> Option<u64>) -> Option<Job> {
        let is_waiting = |case: &OpenCase<R>| matches!(case.state, CaseState::Waiting);
        if !self.cases.iter().any(is_waiting) {
            let case = self.create(next_seed()?);
            self.cases.push_back(case);
        }

        let case = self.cases.iter_mut().find(|case| is_waiting(case))?;
        case.state = CaseState::Running;
        self.running += 1;
        Some(case.job)
    }

    fn end(&mut self, ticket: u64, result: Result<R, RunError>) {
        let case = self.cases.iter_mut().find(|case| case.job.ticket == ticket);
        case.expect("a running case is open").state = CaseState::Ended(result);
        self.running -= 1;
    }

    fn ended(&self) -> impl Iterator<Item = &Result<R, RunError>> {
        self.cases.iter().filter_map(|case| match &case.state {
            CaseState::Ended(result) => Some(result),
            CaseState::Waiting | CaseState::Running => None,
        })
    }

    /// Removes the case that is next in `order` if it has ended, and returns its seed and its result.
    fn take_ended(&mut self, order: ResultOrder) -> Option<(u64, Result<R, RunError>)> {
        let has_ended = |case: &OpenCase<R>| matches!(case.state, CaseState::Ended(_));
        let index = self.cases.iter().position(has_ended)?;
        if order == ResultOrder::Seeds && index > 0 {
            return None;
        }

        let case = self.cases.remove(index)?;
        let CaseState::Ended(result) = case.state else {
            unreachable!("the case has ended")
        };
        Some((case.job.seed, result))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tally::{InconclusiveCause, REPLACEMENT_OFFSET, SearchKind, SeedClass, TallyRule};
    use std::cell::Cell;
    use std::sync::Barrier;

    const JOBS: usize = 4;
    const PASSED: Assessment<'static> = Assessment::Passed;

    /// Cases that are given by a function of their seed.
    struct Cases<F>(F);

    impl<F: Fn(u64, &dyn Fn() -> bool) -> Assessment<'static> + Sync> CaseSource for Cases<F> {
        type Run = Assessment<'static>;

        fn run(&self, seed: u64, is_needed: &(dyn Fn() -> bool + Sync)) -> Result<Self::Run, RunError> {
            Ok((self.0)(seed, is_needed))
        }

        fn assess<'a>(&self, run: &'a Self::Run) -> Assessment<'a> {
            run.clone()
        }
    }

    fn cases<F: Fn(u64, &dyn Fn() -> bool) -> Assessment<'static> + Sync>(run: F) -> Cases<F> {
        Cases(run)
    }

    fn by_chance() -> Assessment<'static> {
        Assessment::Inconclusive(InconclusiveCause::Chance, String::new())
    }

    /// Returns the reports of a search. `control` gets those so far after each result.
    fn collect_reports(
        search: &Search<'_, impl CaseSource>,
        seeds: impl IntoIterator<Item = u64>,
        control: impl Fn(&[SeedReport]) -> SearchControl,
    ) -> Vec<SeedReport> {
        let mut tally = SeedTally::new(TallyRule::new(SearchKind::GeneratedFaults));
        let mut reports = Vec::new();
        search.run(seeds, &mut tally, |_, case| {
            reports.push(case.report);
            control(&reports)
        });

        assert_eq!(tally.seeds, reports.len() as u64);
        reports
    }

    fn seeds_of(reports: &[SeedReport]) -> Vec<u64> {
        reports.iter().map(|report| report.seed).collect()
    }

    fn in_completion_order<C: CaseSource>(cases: &C, jobs: usize) -> Search<'_, C> {
        Search {
            order: ResultOrder::Completion,
            ..Search::new(cases, jobs)
        }
    }

    #[test]
    fn results_up_to_the_first_failure_do_not_depend_on_the_jobs() {
        // Later seeds end sooner, and all from 5 on fail.
        let source = cases(|seed, _| {
            std::thread::sleep(Duration::from_millis(8u64.saturating_sub(seed) * 2));
            match seed {
                2 => by_chance(),
                5..100 => Assessment::Failed(String::new()),
                _ => PASSED,
            }
        });
        let until_failure = |reports: &[SeedReport]| match reports.last() {
            Some(report) if report.class == SeedClass::Unexpected => SearchControl::Stop,
            _ => SearchControl::Continue,
        };

        for jobs in [1, 3, 8] {
            let reports = collect_reports(&Search::new(&source, jobs), 0..100, until_failure);
            assert_eq!(seeds_of(&reports), [0, 1, 2, 2 + REPLACEMENT_OFFSET, 3, 4, 5]);
        }
    }

    #[test]
    fn slow_seed_delays_no_result_in_completion_order() {
        // The slow seed blocks its thread until both other seeds have been reported.
        let gate = Barrier::new(2);
        let source = cases(|seed, _| {
            if seed == 0 {
                gate.wait();
            }
            PASSED
        });

        let reports = collect_reports(&in_completion_order(&source, 2), 0..3, |reports| {
            if reports.len() == 2 {
                gate.wait();
            }
            SearchControl::Continue
        });
        assert_eq!(seeds_of(&reports), [1, 2, 0]);
    }

    #[test]
    fn stopped_search_cancels_its_running_cases_and_ignores_them() {
        const FAST_SEEDS: usize = 4;
        let source = cases(|seed, is_needed| {
            while seed >= FAST_SEEDS as u64 && is_needed() {
                std::thread::sleep(Duration::from_millis(1));
            }
            PASSED
        });
        let control = Cell::new(SearchControl::Continue);
        let search = Search {
            poll_control: &|| control.get(),
            ..in_completion_order(&source, JOBS)
        };

        let reports = collect_reports(&search, 0..1000, |reports| {
            if reports.len() == FAST_SEEDS {
                control.set(SearchControl::Stop);
            }
            SearchControl::Continue
        });
        assert_eq!(reports.len(), FAST_SEEDS);
    }

    #[test]
    fn finishing_search_starts_no_new_seeds_and_drops_none() {
        const RESULTS_UNTIL_FINISH: usize = 6;
        let started = Mutex::new(Vec::new());
        let source = cases(|seed, _| {
            lock(&started).push(seed);
            std::thread::sleep(Duration::from_millis(seed));
            PASSED
        });

        let endless_seeds = (10..).step_by(3);
        let reports = collect_reports(&in_completion_order(&source, JOBS), endless_seeds, |reports| {
            if reports.len() == RESULTS_UNTIL_FINISH {
                SearchControl::Finish
            } else {
                SearchControl::Continue
            }
        });

        let mut ended = seeds_of(&reports);
        ended.sort_unstable();
        lock(&started).sort_unstable();
        assert_eq!(ended, *lock(&started));

        // Each thread may still complete the seed that it was running.
        let allowed_counts = RESULTS_UNTIL_FINISH..RESULTS_UNTIL_FINISH + JOBS;
        assert!(allowed_counts.contains(&ended.len()), "{ended:?}");
    }

    #[test]
    fn replacement_runs_even_if_the_search_is_finishing() {
        let source = cases(|_, _| by_chance());

        let reports = collect_reports(&Search::new(&source, 1), 0..9, |_| SearchControl::Finish);
        assert_eq!(seeds_of(&reports), [0, REPLACEMENT_OFFSET]);
    }

    #[test]
    fn every_seed_is_reported_once_and_a_panic_affects_only_its_own() {
        let source = cases(|seed, _| {
            assert!(seed != 7, "seed {seed} broke");
            PASSED
        });

        let mut reports = collect_reports(&Search::new(&source, JOBS), 5..105, |_| SearchControl::Continue);
        assert_eq!(seeds_of(&reports), (5..105).collect::<Vec<_>>());

        let panicked = reports.remove(2);
        assert_eq!(panicked.to_string(), "seed 7: harness: seed 7 broke");
        assert!(reports.iter().all(|report| report.class == SeedClass::Expected));
    }
}
