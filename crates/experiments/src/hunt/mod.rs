//! A search for failing schedules, guided by what runs reach.
//!
//! Random seeds spend most of their runs on what earlier ones have shown. A schedule is data, so it can be changed a little:
//! the search keeps the schedules whose runs reached something new, and makes new ones of them (coverage-guided fuzzing,
//! as AFL does it; for distributed systems ModelFuzz and Mallory). A failing run is an ordinary recorded run.
//!
//! A search is a pure function of scenario, system, seed and number of runs: candidates are made in batches of a fixed size,
//! and what a batch shows is learned in order, however many run at once.
//!
//! * [`coverage`]: what counts as reached. `starts`: scenarios that take turns.
//! * [`mutate`]: how schedules are changed. `sequences`: faults that lead somewhere. `immunity`: those that cannot act.

pub(crate) mod coverage;
mod immunity;
pub(crate) mod mutate;
mod sequences;
mod starts;

pub(crate) use starts::scenarios_for;

use immunity::Immunity;
use schism::check::CheckName;
use schism::fault::draw::Draw;
use schism::fault::ranges::Ranges;
use schism::rng::seeds::Seeds;
use schism::run::System;
use schism::run::{Options, Verdict, run, subject};
use schism::scenario::Scenario;
use schism::sweep::{Fate, Pool, sweep};
use serde::Serialize;
use starts::Start;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How many candidates are made before the results of any of them are learned: a constant, or the result would depend on how
/// many run at once.
const BATCH: u64 = 8;
/// One candidate in so many is drawn afresh, as a random seed would be: what no change of a known schedule leads to. The first
/// one of each scenario is.
const FRESH: u64 = 8;
/// Of the others one in so many has sequences of faults that lead somewhere. The second one of each scenario has.
const SEQUENCED: u64 = 2;
/// Of the rest one in so many is drawn afresh too, and then aimed faults are laid in it. Several at once, as each waits for one
/// moment out of many.
const AMBUSHED: u64 = 3;
/// A run that overran the watchdog is run again, alone, with so many times the time.
const SECOND_TRY: u32 = 4;

/// What a search hunts in.
#[derive(Debug, Clone)]
pub(crate) struct Terms {
    /// The scenarios that it starts from. They take turns, and those whose runs show more that is new have more of them.
    pub scenarios: Vec<Scenario>,
    /// The system.
    pub system: System,
    /// Decides every draw of the search.
    pub seed: u64,
    /// What the checks may cost.
    pub options: Options,
    /// Whether every candidate is drawn afresh: random seeds, which the search has to beat.
    pub random: bool,
}

/// A schedule of the corpus.
struct Kept {
    scenario: Arc<Scenario>,
    features: Vec<u64>,
    /// How often it was changed.
    used: u64,
}

/// What is to be run next.
#[derive(Clone)]
struct Candidate {
    /// The scenario from which it was made, by its place among the starts.
    start: usize,
    scenario: Arc<Scenario>,
}

/// How far a search has come.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub(crate) struct Progress {
    /// Runs.
    pub runs: u64,
    /// Simulated seconds.
    pub simulated_s: f64,
    /// Different things that runs reached.
    pub features: u64,
    /// Pairs of situations that were in one run.
    pub situation_pairs: u64,
    /// Schedules in the corpus.
    pub corpus: u64,
    /// Runs in which a check failed.
    pub violations: u64,
    /// Runs that prove nothing.
    pub inconclusive: u64,
    /// Runs in which the harness panicked or refused.
    pub panics: u64,
    /// Runs that overran the watchdog twice: together with others, and then alone and with more time.
    pub hangs: u64,
    /// Runs that overran it once, and ended when they were run again: the machine was slow, or busy.
    pub retried: u64,
}

/// A run in which a check failed.
#[derive(Debug, Clone)]
pub(crate) struct Find {
    /// Its number in the search, from 0.
    pub run: u64,
    /// What failed, the strongest first, each once.
    pub checks: Vec<CheckName>,
    /// What failed first, in a sentence.
    pub sentence: String,
    /// The run, recorded.
    pub recorded: Scenario,
}

/// A run of which nothing is known, because the harness failed.
#[derive(Debug, Clone)]
pub(crate) struct Mishap {
    /// Its number in the search, from 0.
    pub run: u64,
    /// What happened, in a few words.
    pub what: String,
    /// The schedule, as it was to be run.
    pub scenario: Scenario,
}

/// What a search tells of while it goes on.
#[derive(Debug, Clone)]
pub(crate) enum News {
    /// A check failed.
    Find(Find),
    /// The harness did.
    Mishap(Mishap),
}

/// What one run showed.
#[derive(PartialEq)]
struct Shown {
    verdict: Verdict,
    simulated_s: f64,
    features: Vec<u64>,
    pairs: Vec<u64>,
    immunity: Immunity,
    find: Option<(Vec<CheckName>, String, Box<Scenario>)>,
}

/// A search.
pub(crate) struct Search {
    system: System,
    seed: u64,
    options: Options,
    random: bool,
    starts: Vec<Start>,
    /// In how many runs each feature was reached.
    reached: BTreeMap<u64, u64>,
    pairs: BTreeSet<u64>,
    immunity: Immunity,
    progress: Progress,
}

/// A recorded run was given, and a search makes schedules of its own.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0} is a recorded run, and a search makes schedules of its own; give the scenario that it came from")]
pub(crate) struct IsRecorded(pub String);

impl Search {
    /// A search that has not run anything.
    ///
    /// # Errors
    /// If one of the scenarios is a recorded run.
    ///
    /// # Panics
    /// If there is no scenario.
    pub(crate) fn new(terms: Terms) -> Result<Search, IsRecorded> {
        let Terms { scenarios, system, seed, options, random } = terms;
        assert!(!scenarios.is_empty(), "a search starts from something");
        if let Some(recorded) = scenarios.iter().find(|scenario| scenario.explicit.is_some()) {
            return Err(IsRecorded(recorded.name.clone()));
        }
        let capabilities = || subject(&scenarios[0], system, seed).cluster.capabilities();
        let immunity = if random { Immunity::default() } else { capabilities().into() };
        let mut starts: Vec<Start> = scenarios.into_iter().map(Start::new).collect();
        starts.iter_mut().for_each(|start| start.restrict(immunity));
        let (reached, pairs, progress) = Default::default();
        Ok(Search { system, seed, options, random, starts, reached, pairs, immunity, progress })
    }

    /// How far it has come.
    pub(crate) fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Runs batch after batch, and hands each run in which a check or the harness failed to `each`, in order; until `goes_on`,
    /// which is asked before each batch, says no, or `each` does.
    pub(crate) fn run(
        &mut self,
        pool: &Pool,
        mut goes_on: impl FnMut(&Progress) -> bool,
        mut each: impl FnMut(News) -> bool,
    ) {
        let mut wanted = true;
        while wanted && goes_on(&self.progress) {
            let candidates: Vec<Candidate> =
                (0..BATCH).map(|index| self.candidate(self.progress.runs + index)).collect();
            let (system, options, given) = (self.system, self.options, candidates.clone());
            let job = move |index: u64| show(&given[index as usize].scenario, system, &options);
            sweep(Seeds::first(BATCH), pool, job, |index, fate| {
                // What comes after the last wanted find is not counted.
                if wanted {
                    let candidate = &candidates[index as usize];
                    let fate = if fate == Fate::Hung { self.again(&candidate.scenario, pool) } else { fate };
                    wanted = self.learn(candidate, fate).is_none_or(&mut each);
                }
            });
        }
    }

    /// Runs a candidate again that overran the watchdog, which goes by the wall clock: on a busy machine a sound run may.
    fn again(&mut self, candidate: &Arc<Scenario>, pool: &Pool) -> Fate<Result<Shown, String>> {
        let alone = Pool { jobs: 1, watchdog: pool.watchdog * SECOND_TRY };
        let (system, options, given) = (self.system, self.options, candidate.clone());
        let mut again = Fate::Hung;
        sweep(Seeds::first(1), &alone, move |_| show(&given, system, &options), |_, fate| again = fate);
        self.progress.retried += u64::from(again != Fate::Hung);
        again
    }

    /// The candidate of this number.
    fn candidate(&mut self, number: u64) -> Candidate {
        let turn =
            (0..self.starts.len()).min_by_key(|at| self.starts[*at].wait()).expect("a search starts from something");
        let start = &mut self.starts[turn];
        start.runs += 1;
        let scenario = &start.scenario;
        // As far from each other as those of a hunt for planted bugs.
        let seed = self.seed.wrapping_mul(1_000_000).wrapping_add(number);
        let planned = |scenario: &Scenario| scenario.materialised(self.system.name(), seed);
        let fresh = || planned(scenario);
        let (topology, ranges) = (scenario.topology(), Ranges::default());
        let mut draw = Draw::named(&format!("hunt {number}"), &topology, &ranges, self.seed);
        // Nothing can be cut from a node that is alone.
        let made = if self.random || topology.nodes == 1 || start.runs == 1 || draw.one_in(FRESH) {
            None
        } else if start.runs == 2 || draw.one_in(SEQUENCED) {
            start.mutator.sequenced(&planned(&sequences::telling(&scenario.drawn(seed), &mut draw)), &mut draw)
        } else if start.corpus.is_empty() || draw.one_in(AMBUSHED) {
            start.mutator.ambushed(&fresh(), &mut draw)
        } else {
            let at = start.pick(&self.reached, &mut draw);
            start.corpus[at].used += 1;
            let other = draw.between(0, start.corpus.len() as u64 - 1) as usize;
            start.mutator.child(&start.corpus[at].scenario, &start.corpus[other].scenario, number, &mut draw)
        };
        let mut scenario = made.unwrap_or_else(fresh);
        self.immunity.spare(&mut scenario);
        Candidate { start: turn, scenario: Arc::new(scenario) }
    }

    /// Learns from a run.
    fn learn(&mut self, candidate: &Candidate, fate: Fate<Result<Shown, String>>) -> Option<News> {
        let run = self.progress.runs;
        self.progress.runs += 1;
        let mishap = |what| Some(News::Mishap(Mishap { run, what, scenario: (*candidate.scenario).clone() }));
        let shown = match fate {
            Fate::Done(Ok(shown)) => shown,
            Fate::Done(Err(why)) | Fate::Panicked(why) => {
                self.progress.panics += 1;
                return mishap(why);
            }
            Fate::Hung => {
                self.progress.hangs += 1;
                return mishap("it overran the watchdog twice".to_owned());
            }
        };
        self.progress.simulated_s += shown.simulated_s;
        self.progress.inconclusive += u64::from(shown.verdict == Verdict::Inconclusive);
        self.pairs.extend(&shown.pairs);
        if !self.random && self.immunity.learn(shown.immunity) {
            self.starts.iter_mut().for_each(|start| start.restrict(self.immunity));
        }
        let features: Vec<u64> = shown.features;
        let news = features.iter().filter(|feature| !self.reached.contains_key(feature)).count() as u64;
        let start = &mut self.starts[candidate.start];
        // Random seeds have equal time.
        start.news += if self.random { 0 } else { news };
        features.iter().for_each(|feature| *self.reached.entry(*feature).or_default() += 1);
        let found = shown.find.map(|(checks, sentence, recorded)| {
            self.progress.violations += 1;
            Find { run, checks, sentence, recorded: *recorded }
        });
        // A failing schedule is done: its children would mostly fail alike.
        if news > 0 && found.is_none() {
            start.corpus.push(Kept { scenario: candidate.scenario.clone(), features, used: 0 });
        }
        self.progress.features = self.reached.len() as u64;
        self.progress.situation_pairs = self.pairs.len() as u64;
        self.progress.corpus = self.starts.iter().map(|start| start.corpus.len() as u64).sum();
        found.map(News::Find)
    }
}

/// Runs a candidate. The error is why it cannot be run.
fn show(candidate: &Scenario, system: System, options: &Options) -> Result<Shown, String> {
    let seed = candidate.explicit.as_ref().expect("candidates are explicit").seed;
    let run = run(candidate, system, seed, options).map_err(|error| error.to_string())?;
    let mut seen = BTreeSet::new();
    let checks: Vec<CheckName> =
        run.outcome.violations.iter().map(|found| found.check).filter(|check| seen.insert(*check)).collect();
    let sentence = run.outcome.violations.first().map(|found| found.certificate.sentence.clone());
    Ok(Shown {
        verdict: run.outcome.verdict,
        simulated_s: run.outcome.simulated_s,
        features: coverage::features(&run),
        pairs: coverage::situation_pairs(&run),
        immunity: Immunity::shown(&run.reasons, &run.trace),
        find: sentence.map(|sentence| (checks, sentence, Box::new(run.recording()))),
    })
}

#[cfg(test)]
mod tests;
