//! Runs the seeds of a sweep in worker processes and checks that sharing a process does not affect their results.
//!
//! A sample of the seeds is also replayed from its recording in a fresh process. If any state persists between runs, the
//! two runs of a sampled seed produce different digests.

use super::worker_process::{WorkerRequest, WorkerResponse};
use super::workers::{FreshWorkers, Workers};
use schism_run::RunError;
use schism_scenario::Generator;
use schism_search::CaseSource;
use schism_search::runner::{Capture, RecordingPolicy, RunRequest, RunSummary, determinism};
use schism_search::tally::Assessment;
use schism_trace::rng::seed_range::SeedRange;

/// The advice if a seed gives another run in a fresh process.
const SHARED_STATE_REMEDY: &str =
    "state persists between runs: look for a static, a thread-local or a process-wide counter";

/// The result of one seed.
pub(crate) struct CompletedSeed {
    pub summary: RunSummary,
    /// The recording of an unexpected violation, as TOML.
    pub violation_file: Option<String>,
    /// The result of the determinism check, or `None` if the seed was not sampled.
    pub determinism: Option<RunComparison>,
}

/// The result of comparing two runs of one seed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RunComparison {
    Identical,
    Different {
        /// The reason with which the seed is reported.
        reason: String,
    },
}

/// A runner for the seeds of one sweep.
pub(crate) struct SeedRunner {
    pub workers: Workers,
    pub generator: Generator,
    /// The seeds that are run twice.
    pub sample: DeterminismSample,
    pub records_violations: bool,
}

/// The seeds that are run twice to check determinism. The sample is spread evenly.
#[derive(Clone, Copy)]
pub(crate) enum DeterminismSample {
    /// A fixed number of the given seeds. They include the last, which is the most likely to see state left by others.
    Count(SeedRange, u64),
    /// Every fiftieth seed of an unbounded sweep. The first is the fourth, so that a short sweep checks one, and a
    /// sweep that fails at once checks none.
    EveryFiftieth,
}

impl DeterminismSample {
    /// Selects `count` of the given seeds. The default is one seed, plus another for every 50 seeds in the range, up to
    /// five in total.
    pub(crate) fn new(seeds: SeedRange, count: Option<u64>) -> DeterminismSample {
        let default_count = || (1 + seeds.count() / 50).min(5);
        DeterminismSample::Count(seeds, count.unwrap_or_else(default_count).min(seeds.count()))
    }

    /// Returns whether `seed` is run twice.
    fn contains(&self, seed: u64) -> bool {
        let (seeds, count) = match self {
            DeterminismSample::Count(seeds, count) if seeds.iter().contains(&seed) => (seeds, count),
            // The seed is a replacement.
            DeterminismSample::Count(..) => return false,
            DeterminismSample::EveryFiftieth => return seed % 50 == 3,
        };

        // `n * count / total` of the first `n` seeds are sampled. A seed is sampled if it increases that number.
        let index = u128::from(seed - seeds.iter().start);
        let total = u128::from(seeds.count());
        let count = u128::from(*count);
        (index + 1) * count / total > index * count / total
    }
}

impl CaseSource for SeedRunner {
    type Run = CompletedSeed;

    /// Runs a seed, and replays its recording if it is in the determinism sample.
    fn run(&self, seed: u64, is_needed: &(dyn Fn() -> bool + Sync)) -> Result<CompletedSeed, RunError> {
        let is_sampled = self.sample.contains(seed);
        let recording = if is_sampled {
            RecordingPolicy::Always
        } else {
            RecordingPolicy::Never
        };
        let capture = Capture {
            recording,
            ..Capture::default()
        };
        let request = WorkerRequest {
            formats_violation: self.records_violations,
            ..WorkerRequest::new(RunRequest::Seed(Box::new(self.generator.clone()), seed), capture)
        };
        let WorkerResponse {
            summary,
            violation_file,
            ..
        } = self.workers.call(&request, is_needed)?;

        let mut determinism = None;
        if is_sampled {
            let spec = self.generator.generate(seed)?;
            let workers = &self.workers;
            let result = determinism::check(
                &FreshWorkers { workers, is_needed },
                &spec,
                &summary,
                SHARED_STATE_REMEDY,
            );
            determinism = Some(match result {
                Ok(()) => RunComparison::Identical,
                Err(difference) => RunComparison::Different {
                    reason: format!("the run is {difference}"),
                },
            });
        }

        Ok(CompletedSeed {
            summary,
            violation_file,
            determinism,
        })
    }

    fn assess<'a>(&self, run: &'a CompletedSeed) -> Assessment<'a> {
        Assessment::Checked(&run.summary.outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_fixtures::passing_outcome;
    use crate::workers::{SEEDS_PER_WORKER, WorkerLimits};
    use schism_run::{System, SystemDescriptor, SystemKind};
    use schism_scenario::DeclaredSystem;
    use schism_search::worker::worker_pool::WorkerPool;
    use schism_trace::digest::Digest;

    #[test]
    fn sample_is_evenly_spread_and_includes_last_seed() {
        let chosen = |seeds: &str, count| -> Vec<u64> {
            let seeds: SeedRange = seeds.parse().unwrap();
            let sample = DeterminismSample::new(seeds, count);
            seeds.iter().filter(|seed| sample.contains(*seed)).collect()
        };

        assert_eq!(chosen("10..16", None), [15]);
        assert_eq!(chosen("100", None), [33, 66, 99]);
        assert_eq!(chosen("1000", None).len(), 5);
        assert_eq!(chosen("4", Some(9)), [0, 1, 2, 3]);
        assert!(chosen("4", Some(0)).is_empty());
    }

    #[cfg(unix)]
    const FAKE_SYSTEM: System = System::new(&SystemDescriptor {
        name: "fake",
        title: "A system whose workers are shell scripts",
        kind: SystemKind::Store,
        factory: &|_, _| unreachable!("a fake worker starts no system"),
        expectations_from: None,
        program: None,
    });

    /// Returns a worker's reply for a passing run as JSON, in two parts: the text before and after the digest.
    #[cfg(unix)]
    fn reply_around_digest() -> (String, String) {
        let placeholder = Digest(0);
        let mut summary = RunSummary {
            outcome: passing_outcome(0),
            inputs: Default::default(),
            recording: None,
            probes: Vec::new(),
            trace: None,
            measurement: None,
            coverage: Default::default(),
            report: None,
        };
        summary.outcome.digest = placeholder;

        let reply = WorkerResponse {
            summary,
            violation_file: None,
            partition: None,
        };
        let reply = serde_json::to_string(&Ok::<_, RunError>(reply)).unwrap();
        let (before, after) = reply.split_once(&placeholder.to_string()).unwrap();
        (before.to_string(), after.to_string())
    }

    /// Returns a runner with a fake worker, a shell script that always gives the same reply except for the digest.
    /// That is the value of `digest_expression`, in which `n` is the previous digest of the process, or 0.
    #[cfg(unix)]
    fn fake_runner(digest_expression: &str) -> SeedRunner {
        let scenario = schism_scenario::load("split-brain").unwrap();
        let (before, after) = reply_around_digest();

        // For each request, the script updates `n` and prints the reply with `n` as its 32-digit digest.
        let script = format!(
            "n=0; while read seed; do n={digest_expression}; printf '%s%032d%s\\n' \"$BEFORE\" $n \"$AFTER\"; done"
        );
        let spawn = move || {
            let mut command = std::process::Command::new("sh");
            command
                .args(["-c", &script])
                .env("BEFORE", &before)
                .env("AFTER", &after);
            schism_search::worker::worker_process::WorkerProcess::spawn(command, |_| ())
        };

        let sample = DeterminismSample::new(SeedRange::with_count(6), None);
        let limits = WorkerLimits {
            seed_timeout: 60,
            memory: None,
        };
        let workers = Workers {
            pool: WorkerPool::new(spawn, SEEDS_PER_WORKER, limits.timeout()),
            system: FAKE_SYSTEM,
            limits,
        };
        let generator = Generator::without_measurement(scenario.into(), DeclaredSystem::default()).unwrap();
        SeedRunner {
            workers,
            generator,
            sample,
            records_violations: false,
        }
    }

    #[cfg(unix)]
    fn compare_sampled_seeds(runner: &SeedRunner) -> Vec<RunComparison> {
        let mut comparisons = Vec::new();
        for seed in 0..6 {
            let completed = runner.run(seed, &|| true).expect("the seed should run");
            if let Some(comparison) = completed.determinism {
                comparisons.push(comparison);
            }
        }
        comparisons
    }

    #[cfg(unix)]
    #[test]
    fn leaked_counter_is_detected() {
        let stateless = compare_sampled_seeds(&fake_runner("1"));
        assert_eq!(stateless, [RunComparison::Identical]);

        let counting = compare_sampled_seeds(&fake_runner("$((n+1))"));
        let [RunComparison::Different { reason }] = &counting[..] else {
            panic!("one seed should differ: {counting:?}");
        };
        let alone = "then pass with digest 00000000000000000000000000000001; state persists";
        assert!(reason.contains(alone), "{reason}");
        assert_eq!(reason.matches("digest 0").count(), 2, "{reason}");
    }
}
