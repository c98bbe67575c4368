//! Which runs a test makes, in which order, and what makes it fail.

use super::failure::{Broken, Failure, Origin, Smaller};
use super::progress::Progress;
use super::runner::{Candidates, Case, HANG, Ran, Runner, Wish};
use super::settings::{Isolation, JOBS, REPLAY, SAVE, SHRINK, Settings};
use super::story;
use super::worth::Worth;
use crate::report::file::write_whole;
use crate::report::recording::{self, with_digest};
use crate::rng::seeds::{SEED, Seeds};
use crate::run::vacuity::tally::Tally;
use crate::scenario::{self, Scenario};
use crate::shrink::{Limits, Shrunk, Size, again, shrink};
use schism_viewer::event::what_differs;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where regressions are kept, from the crate's root.
const REGRESSIONS: &str = "sims/regressions";
/// The least budget of shrinking, unless the test sets one, in simulated milliseconds.
const SHRINK_MS: u64 = 2_000_000;
/// The budget is also at least this many runs as long as the failing one: shrinking a run of a minute takes more than
/// shrinking one of ten seconds.
const SHRINK_RUNS: u64 = 250;

/// The runs of one test.
pub(super) struct Runs {
    pub runner: Arc<Runner>,
    pub progress: Progress,
}

impl Runs {
    fn settings(&self) -> &Settings {
        &self.runner.settings
    }

    /// Makes them: first what is kept of earlier failures, then the seeds, until one fails.
    pub(crate) fn carry_out(&self) -> Result<(), Failure> {
        if let Some(file) = std::env::var_os(REPLAY) {
            return self.replay(Path::new(&file), Origin::Replay);
        }
        // A user who names a seed wants to see that seed.
        let is_one = std::env::var_os(SEED).is_some();
        if !is_one {
            for file in self.regressions()? {
                self.replay(&file, Origin::Regression)?;
            }
        }
        let seeds =
            Seeds::from_environment(self.settings().seeds).map_err(|error| Failure::Harness(error.to_string()))?;
        let jobs = jobs().map_err(Failure::Harness)?;
        shrink_ms(0).map_err(Failure::Harness)?;
        let all: Vec<u64> = seeds.iter().collect();
        self.repeats(all[0])?;
        let wish = Wish { echo: is_one, ..Wish::default() };
        let (mut tally, mut worth, mut on_files) = (Tally::default(), Worth::default(), BTreeSet::new());
        for (index, batch) in all.chunks(jobs).enumerate() {
            let name = self.settings().name_in_binary();
            self.progress.show(&format!("{name}: {} of {} seeds", index * jobs, all.len()));
            let ran: Vec<Result<Ran, String>> = std::thread::scope(|scope| {
                let run = |seed| self.runner.run(Case::Seed(seed), wish);
                let running: Vec<_> = batch.iter().map(|seed| scope.spawn(move || run(*seed))).collect();
                running.into_iter().map(|run| run.join().expect("a runner catches what a run throws")).collect()
            });
            for (at, (seed, ran)) in batch.iter().zip(ran).enumerate() {
                let ran = ran.map_err(Failure::Harness)?;
                let count = (index * jobs + at + 1) as u64;
                if !ran.failed.is_empty() {
                    let origin = Origin::Seed { seed: *seed, count, seeds: seeds.count() };
                    return Err(Failure::Broken(Box::new(self.broken(origin, *seed, ran, jobs))));
                }
                tally.add(*seed, &ran.reasons);
                worth.add(&ran.situations);
                on_files.extend(ran.on_files);
            }
        }
        let is_whole = !is_one && seeds.count() >= self.settings().seeds;
        if let Some(shortfall) = tally.shortfall(self.settings().inconclusive, is_whole) {
            return Err(Failure::Inconclusive(shortfall));
        }
        if let Some(note) = tally.note() {
            story::note(self.settings(), &note);
        }
        if !on_files.is_empty() {
            let names: Vec<String> = on_files.into_iter().collect();
            let what = "other threads than the nodes' work in host.folder(), where they wait for their turn";
            story::note(self.settings(), &format!("{what}: `{}`", names.join("`, `")));
        }
        worth.tell(self.settings());
        Ok(())
    }

    /// Two runs of one seed must be the same; where they share a process, also after another seed.
    fn repeats(&self, seed: u64) -> Result<(), Failure> {
        let wish = Wish { trace: true, ..Wish::default() };
        let run = |seed, wish| self.runner.run(Case::Seed(seed), wish).map_err(Failure::Harness);
        let first = run(seed, wish)?;
        if self.settings().isolation == Isolation::Thread {
            run(seed.wrapping_add(1), Wish::default())?;
        }
        let again = run(seed, wish)?;
        if first.digest == again.digest {
            return Ok(());
        }
        let names = match first.on_files.join("`, `") {
            names if names.is_empty() => names,
            names => format!(" (`{names}` in host.folder())"),
        };
        let threads =
            format!("its nodes start threads{names}, which no seed reaches: do that work on the node's own thread");
        let cure = match self.settings().isolation {
            Isolation::Thread => {
                "start every task with Host::spawn, or let each run have a process: isolation = \"process\""
            }
            Isolation::Process if first.threads > 0 => &threads,
            Isolation::Process if cfg!(feature = "interpose") => {
                "look for threads, and for what asks the processor or the kernel itself for time or random numbers"
            }
            Isolation::Process => {
                "look for HashMap iteration, the real clock, threads, and random numbers of its own; on Linux the feature \
                 `interpose` has all but threads go by the seed"
            }
        };
        let parts = match [first, again].map(|ran| recording::decode(&ran.trace?[..])) {
            [Some(first), Some(again)] => what_differs(&first.trace, &again.trace),
            _ => "one of them did not end".into(),
        };
        Err(Failure::Harness(format!("seed {seed} gave two different runs, so nothing would replay: {parts}; {cure}")))
    }

    /// Runs a file; it fails the test if anything fails, whatever was recorded.
    fn replay(&self, file: &Path, origin: fn(PathBuf) -> Origin) -> Result<(), Failure> {
        if self.settings().is_code {
            return Err(Failure::Harness(format!("its code decides what happens, no file: replay it with {SEED}")));
        }
        let scenario = scenario::load(&file.display().to_string()).map_err(|error| Failure::Harness(error.plain()))?;
        let origin = origin(file.to_owned());
        let wish = Wish { echo: matches!(origin, Origin::Replay(_)), ..Wish::default() };
        let ran = self.runner.run(Case::Explicit(&scenario), wish).map_err(Failure::Harness)?;
        if ran.failed.is_empty() {
            return Ok(());
        }
        Err(Failure::Broken(Box::new(Broken { origin, ran, smaller: None, saved: None })))
    }

    /// The files kept for this test, in order of their names.
    fn regressions(&self) -> Result<Vec<PathBuf>, Failure> {
        let folder = Path::new(self.settings().place.folder).join(REGRESSIONS);
        let Ok(entries) = std::fs::read_dir(&folder) else { return Ok(Vec::new()) };
        let mut files: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
        files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
        files.sort();
        let is_own = |path: &PathBuf| -> Result<bool, Failure> {
            let kept = scenario::load(&path.display().to_string()).map_err(|error| Failure::Harness(error.plain()))?;
            Ok(kept.explicit.is_some_and(|explicit| explicit.system == self.settings().name()))
        };
        files.into_iter().filter_map(|path| is_own(&path).map(|own| own.then_some(path)).transpose()).collect()
    }

    /// Shrinks a failing run, writes it down, and says what there is to say.
    fn broken(&self, origin: Origin, seed: u64, mut ran: Ran, jobs: usize) -> Broken {
        if self.settings().is_code {
            return Broken { origin, ran, smaller: None, saved: None };
        }
        let recorded = match &ran.explicit {
            Some(text) => Scenario::parse("the run's own record", text).expect("a run writes what it can read"),
            None => self.runner.scenario.materialised(&self.settings().name(), seed),
        };
        // A run that hangs takes a minute, and shrinking makes hundreds.
        let budget = if ran.failed[0].check == HANG {
            0
        } else {
            shrink_ms(ran.simulated_ms).expect("it was read before any run")
        };
        let stem = format!("{}-{seed}", self.settings().place.function);
        // Named after the scenario, so that the next test finds it.
        let file = with_digest(&format!("{stem}-shrunk"), &self.runner.scenario.to_toml());
        let file = self.runner.folder.join(file);
        let limits = Limits { jobs, simulated_ms: budget };
        let shrunk = (budget > 0).then(|| self.shrunk(&recorded, &ran.failed[0].check, &file, &limits)).flatten();
        let (smaller, kept) = match shrunk {
            Some((shrunk, is_old)) => {
                let text = shrunk.scenario.to_toml();
                // Its own operations, which shrinking had no use for.
                if let Ok(small) = self.runner.run(Case::Explicit(&shrunk.scenario), Wish::default()) {
                    (ran.table, ran.attempts) = (small.table, small.attempts);
                }
                (Some(Smaller { file: file.clone(), shrunk, is_old, budget_s: budget / 1000 }), (file, text))
            }
            // A run that does not fail again under the same seed cannot be shrunk; the whole of it is kept.
            None => {
                let text = recorded.to_toml();
                (None, (self.runner.folder.join(with_digest(&stem, &text)), text))
            }
        };
        // A run that cannot be written cannot be replayed from a file, but its seed can.
        let written = write_whole(&kept.0, &kept.1);
        let smaller = smaller.filter(|_| written.is_ok());
        let saved = self.save(&kept.0, &kept.1);
        Broken { origin, ran, smaller, saved }
    }

    /// A smaller run that fails like the recorded one, and whether it was in the file already. A budget that is given is
    /// spent anew.
    fn shrunk(&self, recorded: &Scenario, kept: &str, file: &Path, limits: &Limits) -> Option<(Shrunk, bool)> {
        let candidates = Candidates { runner: self.runner.clone(), progress: &self.progress };
        let text = std::fs::read_to_string(file).ok();
        let known = text.and_then(|text| Scenario::parse("the smaller run", &text).ok());
        if let Some(known) = known.filter(|_| std::env::var_os(SHRINK).is_none())
            && let Ok(shrunk) = again(&known, Size::of(recorded), kept, &candidates, limits)
        {
            return Some((shrunk, true));
        }
        Some((shrink(recorded, kept, &candidates, limits).ok()?, false))
    }

    /// Keeps a run among the regressions, if requested.
    fn save(&self, written: &Path, text: &str) -> Option<Result<PathBuf, String>> {
        if std::env::var(SAVE).map_or(true, |wish| wish == "0") {
            return None;
        }
        if std::env::var_os("CI").is_some() {
            return Some(Err(format!("{SAVE} writes into the source tree, which is off while CI is set")));
        }
        let folder = Path::new(self.settings().place.folder).join(REGRESSIONS);
        let path = folder.join(written.file_name().expect("a run's file has a name"));
        Some(write_whole(&path, text).map(|()| path).map_err(|error| error.to_string()))
    }
}

/// The budget for shrinking a run of this many simulated milliseconds, in the same unit; 0: do not shrink.
fn shrink_ms(run_ms: u64) -> Result<u64, String> {
    let usual = SHRINK_MS.max(run_ms.saturating_mul(SHRINK_RUNS));
    let Ok(text) = std::env::var(SHRINK) else { return Ok(usual) };
    let seconds = text.parse::<u64>().map_err(|_| {
        format!("{SHRINK} is `{text}`: give a budget in simulated seconds ({} here unless you do), or 0", usual / 1000)
    })?;
    Ok(seconds.saturating_mul(1000))
}

/// How many runs are made at once; one by default, since `cargo test` runs several tests already.
fn jobs() -> Result<usize, String> {
    match std::env::var(JOBS) {
        Err(_) => Ok(1),
        Ok(text) => match text.parse() {
            Ok(jobs) if jobs > 0 => Ok(jobs),
            _ => Err(format!("{JOBS} is `{text}`: give a number of at least 1")),
        },
    }
}

/// `target/schism`, found from where the test's executable lies.
pub(super) fn target_folder() -> PathBuf {
    let executable = std::env::current_exe().unwrap_or_default();
    let deps = executable.ancestors().find(|path| path.file_name().is_some_and(|name| name == "deps"));
    let target = deps.and_then(|deps| deps.parent()?.parent());
    target.map_or_else(|| PathBuf::from("target"), Path::to_owned).join("schism")
}
