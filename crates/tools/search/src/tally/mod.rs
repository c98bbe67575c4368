//! The rule that turns the results of many seeds into one verdict.
//!
//! 1. One unexpected result is a violation, except for known failures, and unavailability that the scenario tolerates.
//! 2. An inconclusive seed may be replaced, depending on its cause. It counts nevertheless.
//! 3. Only a share of the seeds may be inconclusive, and enough must be conclusive. The [`SearchKind`] has the values for
//!    this rule and the previous one, and a scenario can tolerate more.
//! 4. The measurements of an adaptive scenario count like its seeds, and some seed must exercise each promised property.
//! 5. A seed without a verdict prevents a pass, but does not hide the violation of another seed.
//! 6. What was asked for and not tested prevents a pass: a requested seed, an enumerated schedule, a named kind of fault
//!    or pattern, a listed size of the cluster or, if only time limits an adaptive search, its settings.
//!    [`SeedTally::describe_missing_evidence`] gives the reason to every report.
//!
//! Percentages refer to all seeds that ran, and are rounded up. At least one seed must be conclusive. The verdict
//! depends only on the set of results, so it is the same for any number of jobs, shards or interruptions.

mod assessment;
mod inconclusive;
mod seed_report;
mod untested;

pub use assessment::Assessment;
pub use inconclusive::{InconclusiveCause, REPLACEMENT_OFFSET, SearchKind};
pub use seed_report::{SeedClass, SeedReport};
pub use untested::{Untested, describe_uncovered, group_by_reason};

use assessment::summarize_reasons;
use schism_checks::{CheckName, Verdict};
use schism_faults::kinds::FaultKindId;
use schism_report::compare::find_missed_bound;
use schism_report::terminal_style::pluralize;
use schism_run::{ErrorClass, InconclusiveReason, PropertyTable, RunError, RunOutcome};
use schism_scenario::shrink::{FailedCheck, Failure, join_check_names};
use schism_scenario::{AvailabilityBound, KnownFailure, SettingCoverage, SweepTolerance, SystemProfile};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The number of seeds after which a search gives up if the system has started in none of them.
const MAX_FAILED_STARTS: u64 = 3;

/// The number of seeds after which a search gives up if each has reached a limit of the simulator.
const MAX_SEEDS_AT_LIMIT: u64 = 20;

/// The parameters of the rule.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TallyRule {
    /// The origin of the cases.
    #[serde(skip)]
    pub kind: SearchKind,
    /// Whether a run that panics, crashes or hangs is a failure of the system, as in a test, and not one of the harness.
    #[serde(skip)]
    pub aborts_are_violations: bool,
    /// Whether every seed should have a violation.
    #[serde(skip)]
    pub expects_violation: bool,
    /// The known limitations that the scenario declares for the system.
    pub tolerate: Option<SweepTolerance>,
    /// The failures that the system is known to have.
    #[serde(skip)]
    pub known_failures: Vec<KnownFailure>,
    /// The measurements, if the scenario is adaptive.
    #[serde(skip)]
    pub profile: Option<SystemProfile>,
    /// The bounds on availability that every seed must meet.
    #[serde(skip)]
    pub bounds: Vec<AvailabilityBound>,
    /// The kinds of fault that the user has asked the nemesis for.
    #[serde(skip)]
    pub named_kinds: Vec<FaultKindId>,
    /// The number of schedules of an enumeration, or 0 for any other search.
    #[serde(skip)]
    pub schedules: u64,
    /// Whether the search is meant to run only some of those schedules, as a shard is.
    #[serde(skip)]
    pub is_part_of_enumeration: bool,
    /// Whether the user only repeats one seed of a search, which need not achieve what the whole search must.
    #[serde(skip)]
    pub repeats_one_seed: bool,
    /// Whether the search has no last seed, so that the speed of the machine decides how much it tests.
    #[serde(skip)]
    pub is_unbounded: bool,
}

impl TallyRule {
    /// Creates the rule for a system without known failures or limitations.
    pub fn new(kind: SearchKind) -> TallyRule {
        TallyRule {
            kind,
            ..TallyRule::default()
        }
    }

    /// Returns the known failure that has `symptom`, if there is one.
    pub fn find_known(&self, symptom: &str) -> Option<&KnownFailure> {
        self.known_failures.iter().find(|known| known.matches(symptom))
    }

    /// Returns the seeds that must run in addition to the requested ones, because they failed as measurements.
    pub fn failed_measurements(&self) -> &[u64] {
        self.profile
            .as_ref()
            .map_or(&[], |profile| &profile.failed_measurements)
    }

    fn unavailable_percent(&self) -> u64 {
        self.tolerate
            .as_ref()
            .map_or(0, |tolerance| tolerance.unavailable_percent)
    }

    fn inconclusive_percent(&self) -> u64 {
        let tolerated = self.tolerate.as_ref().map(|tolerance| tolerance.inconclusive_percent);
        tolerated.unwrap_or(0).max(self.kind.limits().any_percent)
    }

    /// Returns `true` if seeds that are inconclusive by chance have their own share.
    fn allows_chance(&self) -> bool {
        self.kind.limits().chance_percent > 0
    }

    /// Returns the measurements, if the faults of each seed are generated from them.
    fn adaptive_profile(&self) -> Option<&SystemProfile> {
        match self.kind {
            SearchKind::GeneratedFaults => self.profile.as_ref(),
            _ => None,
        }
    }
}

/// The reason why a seed must run although it was not requested.
#[derive(Debug, Clone, PartialEq)]
enum PendingSeed {
    /// It has failed as a measurement.
    Measurement,
    /// It replaces `requested`, whose runs so far have been inconclusive because of `causes`.
    Replacement {
        requested: u64,
        causes: Vec<InconclusiveCause>,
    },
}

/// The counts of seeds from which the verdict follows. Field names are those of a `sweep` in the JSON output.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct SeedTally {
    /// The parameters of the rule.
    #[serde(flatten)]
    pub rule: TallyRule,
    /// The number of seeds that ran, including replacements.
    pub seeds: u64,
    /// The number of inconclusive seeds, for any reason.
    pub inconclusive: u64,
    /// The number of inconclusive seeds that have a replacement.
    pub replaced: u64,
    /// The number of seeds that have only known failures.
    pub known: u64,
    /// The number of seeds that could not be simulated to their end.
    pub no_verdict: u64,
    /// The number of requested seeds and replacements that did not run. It is known once the search has ended.
    pub not_run: u64,
    /// The number of seeds that have missed a bound on availability.
    #[serde(skip)]
    pub missed_bounds: u64,
    /// The checks and faults that no seed has tested.
    pub untested: Untested,
    /// The promised property that no seed has exercised yet, if any.
    pub unexercised: Option<CheckName>,
    /// The settings of an adaptive scenario that the seeds have had.
    #[serde(skip)]
    pub settings: SettingCoverage,
    #[serde(skip)]
    pending: BTreeMap<u64, PendingSeed>,
    /// The numbers of the enumerated schedules that have an outcome.
    #[serde(skip)]
    schedules: BTreeSet<u64>,
    #[serde(skip)]
    not_by_chance: u64,
    #[serde(skip)]
    unavailable: u64,
    #[serde(skip)]
    unexpected: u64,
}

impl AsMut<SeedTally> for SeedTally {
    fn as_mut(&mut self) -> &mut SeedTally {
        self
    }
}

impl SeedTally {
    /// Creates an empty tally.
    pub fn new(rule: TallyRule) -> SeedTally {
        let profile = rule.adaptive_profile();
        let measurements = rule.failed_measurements().iter();
        SeedTally {
            unexercised: profile.and_then(SystemProfile::property_of_long_outages),
            settings: profile.map(SettingCoverage::new).unwrap_or_default(),
            pending: measurements.map(|seed| (*seed, PendingSeed::Measurement)).collect(),
            rule,
            ..SeedTally::default()
        }
    }

    /// Returns the replacements and failed measurements that have not run yet.
    pub fn pending_seeds(&self) -> Vec<u64> {
        self.pending.keys().copied().collect()
    }

    /// Adds a run that has completed. A replacement must be added after the seed that it replaces.
    pub fn add_run(&mut self, seed: u64, assessment: Assessment<'_>) -> SeedReport {
        match assessment {
            Assessment::Checked(outcome) => self.add_outcome(seed, outcome),
            Assessment::Passed => self.add_report(seed, SeedClass::Expected, String::new()),
            Assessment::Failed(reason) => self.add_report(seed, SeedClass::Unexpected, reason),
            Assessment::Inconclusive(cause, reason) => self.add_inconclusive(seed, cause, &reason),
        }
    }

    fn add_outcome(&mut self, seed: u64, outcome: &RunOutcome) -> SeedReport {
        self.untested.add(outcome);
        self.schedules.extend(seed.checked_rem(self.rule.schedules));

        if let Some(problem) = find_missed_bound(&self.rule.bounds, outcome) {
            self.add_coverage(seed, &outcome.properties);
            self.missed_bounds += 1;
            return self.add_report(seed, SeedClass::Unexpected, problem);
        }

        let failed = FailedCheck::from_violations(&outcome.violations);
        self.add_checked(seed, &outcome.properties, &failed, &outcome.inconclusive_reasons())
    }

    /// Adds a run that the system under test has kept from completing.
    fn add_failure(&mut self, seed: u64, failure: FailedCheck) -> SeedReport {
        self.add_checked(seed, &PropertyTable::default(), &[failure], &[])
    }

    /// Adds a run in which the checks `failed` failed, or that is inconclusive for `reasons`, or that passed if both
    /// are empty.
    fn add_checked(
        &mut self,
        seed: u64,
        properties: &PropertyTable,
        failed: &[FailedCheck],
        reasons: &[InconclusiveReason],
    ) -> SeedReport {
        self.add_coverage(seed, properties);

        if let Some(most_specific) = failed.first() {
            let (class, reason) = self.classify_violation(failed);
            SeedReport {
                checks: failed.iter().map(|failure| failure.check).collect(),
                symptoms: failed.iter().flat_map(|failure| failure.symptoms.clone()).collect(),
                explanation: most_specific.explanation.clone(),
                ..self.add_report(seed, class, reason)
            }
        } else if let Some((cause, reason)) = summarize_reasons(reasons) {
            self.add_inconclusive(seed, cause, &reason)
        } else if self.rule.expects_violation {
            self.add_report(seed, SeedClass::Unexpected, "no violation".into())
        } else {
            self.add_report(seed, SeedClass::Expected, String::new())
        }
    }

    fn add_inconclusive(&mut self, seed: u64, cause: InconclusiveCause, reason: &str) -> SeedReport {
        let class = if cause == InconclusiveCause::Chance && self.rule.allows_chance() {
            SeedClass::InconclusiveByChance
        } else {
            SeedClass::Inconclusive
        };

        let replaced_by = self.schedule_replacement(seed, cause);
        SeedReport {
            replaced_by,
            ..self.add_report(seed, class, format!("inconclusive: {reason}"))
        }
    }

    /// Returns the replacement of `seed`, unless its requested seed has had all that `cause` allows.
    fn schedule_replacement(&mut self, seed: u64, cause: InconclusiveCause) -> Option<u64> {
        let (requested, mut causes) = match self.pending.remove(&seed) {
            None => (seed, Vec::new()),
            Some(PendingSeed::Replacement { requested, causes }) => (requested, causes),
            Some(PendingSeed::Measurement) => return None,
        };

        causes.push(cause);
        let same_causes = causes.iter().filter(|earlier| **earlier == cause).count();
        if same_causes as u64 > self.rule.kind.limits().max_replacements(cause) {
            return None;
        }

        let replacement = self.rule.kind.replacement(requested, causes.len() as u64);
        self.pending
            .insert(replacement, PendingSeed::Replacement { requested, causes });
        self.replaced += 1;
        Some(replacement)
    }

    /// Counts `seed`, which is then no longer pending.
    fn add_report(&mut self, seed: u64, class: SeedClass, reason: String) -> SeedReport {
        self.pending.remove(&seed);
        self.count(class);
        SeedReport::new(seed, class, reason)
    }

    fn count(&mut self, class: SeedClass) {
        self.seeds += 1;
        match class {
            SeedClass::Expected | SeedClass::HarnessError => {}
            SeedClass::Unexpected => self.unexpected += 1,
            SeedClass::Known => self.known += 1,
            SeedClass::Unavailable => self.unavailable += 1,
            SeedClass::Inconclusive => {
                self.inconclusive += 1;
                self.not_by_chance += 1;
            }
            SeedClass::InconclusiveByChance => self.inconclusive += 1,
            SeedClass::NoVerdict => self.no_verdict += 1,
        }
    }

    /// Records the settings of a seed of an adaptive scenario, and whether it has exercised the outstanding property.
    fn add_coverage(&mut self, seed: u64, properties: &PropertyTable) {
        let Some(profile) = &self.rule.profile else { return };
        self.settings.add(profile, seed);

        let Some(check) = self.unexercised else { return };
        let Some(has_held) = properties.has_held(check) else {
            return;
        };
        // Without a long outage, the property may hold merely because all nodes were up.
        if !has_held || profile.has_long_outage(seed) {
            self.unexercised = None;
        }
    }

    /// Adds a seed that has ended with `error`. For [`SeedClass::HarnessError`], the caller must report an error instead
    /// of the tally's verdict.
    pub fn add_error(&mut self, seed: u64, error: &RunError) -> SeedReport {
        if self.rule.aborts_are_violations
            && let Ok(failure) = error.clone().into_failure()
        {
            return self.add_failure(seed, failure);
        }

        match error.class {
            ErrorClass::Panicked | ErrorClass::Crashed | ErrorClass::TimedOut | ErrorClass::Internal => {
                self.add_report(seed, SeedClass::HarnessError, format!("harness: {error}"))
            }
            _ => self.add_report(seed, SeedClass::NoVerdict, format!("no verdict: {error}")),
        }
    }

    /// Returns `true` if a search should give up after `error`, because no seed is likely to get a verdict. The error must
    /// not have been added yet.
    pub(crate) fn should_give_up(&self, error: &RunError) -> bool {
        let max_seeds = match error.class {
            ErrorClass::InvalidInput | ErrorClass::MissingRequirement | ErrorClass::NoMountNamespace => 1,
            // A system that has been measured can start.
            ErrorClass::UnusableSystem if self.rule.profile.is_none() => MAX_FAILED_STARTS,
            _ => MAX_SEEDS_AT_LIMIT,
        };
        self.no_verdict == self.seeds && self.no_verdict + 1 >= max_seeds
    }

    /// Returns the class of a run with a violation, and a summary of what is wrong with it.
    fn classify_violation(&self, failed: &[FailedCheck]) -> (SeedClass, String) {
        if self.rule.expects_violation {
            return (SeedClass::Expected, String::new());
        }

        let checks = join_check_names(failed);
        let mut symptoms = failed.iter().flat_map(|failure| &failure.symptoms);
        if symptoms.all(|symptom| self.rule.find_known(symptom).is_some()) {
            return (SeedClass::Known, format!("{checks} (known failure)"));
        }

        let is_only_unavailable = failed
            .iter()
            .all(|failure| failure.check == Failure::Check(CheckName::ConnectedMajority));
        if is_only_unavailable && self.rule.unavailable_percent() > 0 {
            let reason = "unavailable despite a connected majority (known limitation)";
            return (SeedClass::Unavailable, reason.into());
        }

        (SeedClass::Unexpected, checks)
    }

    /// Returns the verdict on all seeds. [`Verdict::Violation`] stands for any unexpected result.
    pub fn verdict(&self) -> Verdict {
        if !self.tolerates(SeedClass::Unexpected) || !self.tolerates(SeedClass::Unavailable) {
            Verdict::Violation
        } else if !self.pending.is_empty()
            || self.no_verdict > 0
            || !self.tolerates(SeedClass::Inconclusive)
            || self.describe_missing_evidence().is_some()
        {
            Verdict::Inconclusive
        } else {
            Verdict::Pass
        }
    }

    /// Explains why the seeds do not amount to a pass even if none of them is a problem, or returns `None` if they do.
    pub fn describe_missing_evidence(&self) -> Option<String> {
        if self.seeds == 0 {
            return Some("no seed ran".into());
        }
        if self.not_run > 0 {
            return Some(format!("{} did not run", pluralize(self.not_run, "seed")));
        }
        if self.known > 0 && self.seeds == self.known + self.inconclusive {
            return Some("no seed passed".into());
        }
        if !self.has_enough_conclusive() {
            let needed = self.rule.kind.limits().min_conclusive;
            return Some(format!("{needed} conclusive seeds are needed"));
        }
        let (covered, schedules) = (self.covered_schedules(), self.rule.schedules);
        if covered < schedules && !self.rule.is_part_of_enumeration {
            return Some(format!("only {covered} of the {schedules} enumerated schedules ran"));
        }
        if self.rule.expects_violation || self.rule.repeats_one_seed {
            return None;
        }

        if let Some((kind, reason)) = self.untested.find_fault(&self.rule.named_kinds) {
            return Some(format!("no seed tested {kind}, which the nemesis names: {reason}"));
        }

        if let Some(goal) = self.untested.find_goal() {
            return Some(format!("no seed {goal}"));
        }

        let profile = self.rule.adaptive_profile()?;
        if let Some((nodes, problem)) = profile.broken_listed_size() {
            return Some(format!(
                "the system lists a cluster of {nodes}, which does not work even without faults: {problem}"
            ));
        }
        if self.rule.is_unbounded
            && let Some(shortfall) = self.settings.describe_shortfall()
        {
            return Some(format!("{shortfall}; raise --time-limit, or pass --seeds"));
        }
        if self.untested.lacks_faults() {
            return Some("no seed tested a fault; run more seeds, or exclude fewer kinds".into());
        }

        // `unexercised` is cleared once a seed exercises that property, and then no evidence is missing.
        let check = self.unexercised?.name();
        Some(format!(
            "no seed exercised {check}, which needs the long outage of a seed that ends in 1"
        ))
    }

    /// Returns the number of different schedules of an enumeration that have an outcome.
    pub fn covered_schedules(&self) -> u64 {
        self.schedules.len() as u64
    }

    /// Returns the number of seeds that have neither been inconclusive nor lacked a verdict.
    pub fn conclusive(&self) -> u64 {
        self.seeds - self.inconclusive - self.no_verdict
    }

    /// Returns `true` if as many seeds are conclusive as the kind of search requires.
    pub fn has_enough_conclusive(&self) -> bool {
        self.conclusive() >= self.rule.kind.limits().min_conclusive
    }

    /// Returns `true` if the seeds of `class` are few enough for a pass.
    pub fn tolerates(&self, class: SeedClass) -> bool {
        let has_few_inconclusive = self.inconclusive <= self.max_inconclusive();
        match class {
            SeedClass::Expected | SeedClass::Known => true,
            SeedClass::Unexpected => self.unexpected == 0,
            SeedClass::Unavailable => self.unavailable <= self.max_unavailable(),
            SeedClass::Inconclusive => has_few_inconclusive && self.not_by_chance <= self.declared_inconclusive(),
            SeedClass::InconclusiveByChance => has_few_inconclusive,
            SeedClass::NoVerdict | SeedClass::HarnessError => false,
        }
    }

    /// Returns the number of seeds that may be unavailable despite a connected majority.
    pub fn max_unavailable(&self) -> u64 {
        self.share(self.rule.unavailable_percent())
    }

    /// Returns the number of seeds that may be inconclusive for any reason.
    pub fn declared_inconclusive(&self) -> u64 {
        self.share(self.rule.inconclusive_percent())
    }

    fn max_inconclusive(&self) -> u64 {
        let by_chance = self.share(self.rule.kind.limits().chance_percent);
        by_chance
            .max(self.declared_inconclusive())
            .min(self.seeds.saturating_sub(1))
    }

    fn share(&self, percent: u64) -> u64 {
        self.seeds.saturating_mul(percent).div_ceil(100)
    }

    /// Returns the number of seeds that ran, not counting replacements and measurements.
    pub fn requested_seeds(&self) -> u64 {
        self.seeds + self.pending.len() as u64 - self.replaced - self.rule.failed_measurements().len() as u64
    }

    /// Explains how the inconclusive seeds count, as a suffix such as `" (2 replaced; at most 6 allowed)"`. Returns an
    /// empty string if there is nothing to explain.
    pub fn explain_inconclusive(&self) -> String {
        let max = self.max_inconclusive();
        let not_by_chance = self.not_by_chance;
        let limit = if self.rule.allows_chance() && not_by_chance > self.declared_inconclusive() {
            format!(
                "{not_by_chance} not by chance, of which {} are allowed",
                self.declared_inconclusive()
            )
        } else if self.inconclusive > 0 && max > 0 {
            format!("at most {max} allowed")
        } else {
            return String::new();
        };

        if self.replaced > 0 {
            format!(" ({} replaced; {limit})", self.replaced)
        } else {
            format!(" ({limit})")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_run::UnmetRequirement::{self, CheckerBudget, Determinism, SecondLeader};

    /// The result of a run that does not pass.
    #[derive(Clone, Copy)]
    enum Run {
        Violates(CheckName),
        Misses(&'static [UnmetRequirement]),
    }

    const BY_CHANCE: Run = Run::Misses(&[SecondLeader]);

    /// Returns the rule for listed faults, under which `percent` of the seeds may be unavailable or inconclusive.
    fn listed(percent: u64) -> TallyRule {
        let tolerance = SweepTolerance {
            unavailable_percent: percent,
            inconclusive_percent: percent,
            because: "".into(),
        };
        TallyRule {
            tolerate: Some(tolerance),
            ..TallyRule::default()
        }
    }

    /// Like [`listed`], for generated faults.
    fn generated(percent: u64) -> TallyRule {
        TallyRule {
            kind: SearchKind::GeneratedFaults,
            ..listed(percent)
        }
    }

    /// Adds a seed with the result `run`, or one that passes.
    fn add(tally: &mut SeedTally, seed: u64, run: Option<Run>) -> SeedReport {
        let properties = PropertyTable::default();
        match run {
            None => tally.add_checked(seed, &properties, &[], &[]),
            Some(Run::Violates(check)) => tally.add_failure(seed, FailedCheck::new(Failure::Check(check), "")),
            Some(Run::Misses(unmet)) => {
                let reasons: Vec<_> = unmet
                    .iter()
                    .map(|unmet| InconclusiveReason::new(*unmet, String::new()))
                    .collect();
                tally.add_checked(seed, &properties, &[], &reasons)
            }
        }
    }

    /// Returns the verdict on `seeds` seeds. The first have the results `first`, every replacement has the result
    /// `replacement`, and all others pass.
    fn verdict(rule: TallyRule, seeds: u64, first: &[Run], replacement: Option<Run>) -> Verdict {
        let mut tally = SeedTally::new(rule);
        for seed in 0..seeds {
            let report = add(&mut tally, seed, first.get(seed as usize).copied());
            if let Some(other) = report.replaced_by {
                let report = add(&mut tally, other, replacement);
                assert_eq!(report.replaced_by, None, "a replacement should not be replaced");
            }
        }

        assert_eq!(tally.requested_seeds(), seeds);
        tally.verdict()
    }

    #[test]
    fn a_small_share_of_generated_seeds_may_be_inconclusive_by_chance() {
        for (seeds, max) in [(2, 1), (20, 2), (94, 5), (949, 50)] {
            assert_eq!(verdict(generated(0), seeds, &vec![BY_CHANCE; max], None), Verdict::Pass);
            assert_eq!(
                verdict(generated(0), seeds, &vec![BY_CHANCE; max + 1], None),
                Verdict::Inconclusive
            );
        }

        assert_eq!(
            verdict(generated(0), 20, &[BY_CHANCE; 2], Some(BY_CHANCE)),
            Verdict::Inconclusive
        );
        assert_eq!(verdict(generated(10), 94, &[BY_CHANCE; 6], None), Verdict::Pass);
        assert_eq!(verdict(listed(0), 100, &[BY_CHANCE], None), Verdict::Inconclusive);
    }

    #[test]
    fn other_reasons_are_allowed_only_if_declared() {
        for run in [Run::Misses(&[CheckerBudget]), Run::Misses(&[SecondLeader, Determinism])] {
            assert_eq!(verdict(generated(0), 100, &[run], None), Verdict::Inconclusive);
            assert_eq!(verdict(generated(1), 100, &[run], None), Verdict::Pass);
            assert_eq!(
                verdict(generated(0), 100, &[BY_CHANCE], Some(run)),
                Verdict::Inconclusive
            );
        }
    }

    #[test]
    fn a_replacement_must_run_and_its_violation_counts() {
        let violation = Some(Run::Violates(CheckName::LostWrite));
        assert_eq!(verdict(generated(0), 100, &[BY_CHANCE], violation), Verdict::Violation);

        let mut tally = SeedTally::new(generated(0));
        add(&mut tally, 0, None);
        add(&mut tally, u64::MAX, Some(BY_CHANCE));
        assert_eq!(tally.verdict(), Verdict::Inconclusive);

        add(&mut tally, REPLACEMENT_OFFSET - 1, None);
        assert_eq!(tally.verdict(), Verdict::Pass);
    }

    fn inconclusive(cause: InconclusiveCause) -> Assessment<'static> {
        Assessment::Inconclusive(cause, String::new())
    }

    /// Returns the verdict on so many runs that pass, and so many that are inconclusive.
    fn verdict_of_kind(kind: SearchKind, passing: u64, not_conclusive: u64) -> Verdict {
        let mut tally = SeedTally::new(TallyRule::new(kind));
        for seed in 0..passing {
            tally.add_run(seed, Assessment::Passed);
        }
        for seed in passing..passing + not_conclusive {
            tally.add_run(seed, inconclusive(InconclusiveCause::Chance));
        }
        tally.verdict()
    }

    #[test]
    fn half_of_the_fixed_schedules_must_be_conclusive() {
        assert_eq!(verdict_of_kind(SearchKind::Schedules, 5, 5), Verdict::Pass);
        assert_eq!(verdict_of_kind(SearchKind::Schedules, 4, 6), Verdict::Inconclusive);
        assert_eq!(verdict_of_kind(SearchKind::Schedules, 0, 1), Verdict::Inconclusive);
        assert_eq!(verdict_of_kind(SearchKind::Schedules, 0, 0), Verdict::Inconclusive);
    }

    #[test]
    fn property_needs_its_number_of_conclusive_cases() {
        let kind = SearchKind::Property { cases: 3 };
        assert_eq!(verdict_of_kind(kind, 3, 20), Verdict::Pass);
        assert_eq!(verdict_of_kind(kind, 2, 0), Verdict::Inconclusive);
    }

    #[test]
    fn seed_of_a_trial_is_replaced_as_often_as_each_cause_allows() {
        use InconclusiveCause::{Chance, System, Unknown};

        // Returns the number of replacements if the runs have these causes in turn.
        let count_replacements = |causes: &[InconclusiveCause]| {
            let mut tally = SeedTally::new(TallyRule::new(SearchKind::Trial {
                seeds: 1,
                seed_bits: 40,
            }));
            let mut seed = 7;
            for cause in causes.iter().cycle() {
                let Some(next) = tally.add_run(seed, inconclusive(*cause)).replaced_by else {
                    break;
                };
                seed = next;
            }

            assert_eq!(tally.verdict(), Verdict::Inconclusive);
            tally.replaced
        };

        assert_eq!(count_replacements(&[Chance]), 9);
        assert_eq!(count_replacements(&[Unknown]), 2);
        assert_eq!(count_replacements(&[System]), 0);
        assert_eq!(count_replacements(&[Chance, Unknown]), 5);
    }

    #[test]
    fn known_limitation_is_tolerated_up_to_its_limit() {
        let unavailable = Run::Violates(CheckName::ConnectedMajority);
        assert_eq!(verdict(listed(5), 40, &[unavailable; 2], None), Verdict::Pass);
        assert_eq!(verdict(listed(5), 40, &[unavailable; 3], None), Verdict::Violation);
        assert_eq!(verdict(listed(0), 40, &[unavailable], None), Verdict::Violation);
        assert_eq!(verdict(listed(5), 40, &[BY_CHANCE; 2], None), Verdict::Pass);
        assert_eq!(verdict(listed(5), 40, &[BY_CHANCE; 3], None), Verdict::Inconclusive);

        let without_evidence = verdict(listed(100), 2, &[BY_CHANCE; 2], None);
        assert_eq!(
            without_evidence,
            Verdict::Inconclusive,
            "at least one seed must be conclusive"
        );
    }

    fn failure_with_symptom(symptom: &str) -> FailedCheck {
        FailedCheck {
            symptoms: [symptom.to_owned()].into(),
            ..FailedCheck::new(Failure::Aborted, "")
        }
    }

    /// Returns the verdict on `seeds`, each of which is given by the symptoms of its violations.
    fn verdict_with_known_symptoms(known_symptoms: &[&str], seeds: &[&[&str]]) -> Verdict {
        let known_failures = known_symptoms
            .iter()
            .map(|&symptom| KnownFailure::new(symptom, "Reported."));
        let mut tally = SeedTally::new(TallyRule {
            known_failures: known_failures.collect(),
            ..generated(0)
        });

        for (seed, symptoms) in (0..).zip(seeds) {
            let failed: Vec<FailedCheck> = symptoms.iter().copied().map(failure_with_symptom).collect();
            tally.add_checked(seed, &PropertyTable::default(), &failed, &[]);
        }
        tally.verdict()
    }

    /// Returns the tally of an adaptive search in which `seeds` have passed.
    fn adaptive_tally(profile: SystemProfile, seeds: std::ops::Range<u64>) -> SeedTally {
        let mut tally = SeedTally::new(TallyRule {
            profile: Some(profile),
            ..generated(0)
        });
        for seed in seeds {
            add(&mut tally, seed, None);
        }
        tally
    }

    fn profile_with_sizes(sizes: &[u16]) -> SystemProfile {
        let mut profile = SystemProfile::default();
        profile.assumptions.nodes = sizes.to_vec();
        profile
    }

    #[test]
    fn size_that_does_not_work_prevents_a_pass_only_if_it_is_listed() {
        for (lists_sizes, expected) in [(false, Verdict::Pass), (true, Verdict::Inconclusive)] {
            let profile = SystemProfile {
                lists_sizes,
                skipped_sizes: vec![(5, "n5 has exited".into())],
                ..profile_with_sizes(&[3, 5])
            };
            assert_eq!(adaptive_tally(profile, 0..1).verdict(), expected);
        }
    }

    #[test]
    fn unbounded_search_needs_one_whole_block_of_seeds() {
        for (seeds, expected) in [
            (0..19, Verdict::Inconclusive),
            (0..20, Verdict::Pass),
            (10..39, Verdict::Inconclusive),
            (10..40, Verdict::Pass),
        ] {
            let mut tally = adaptive_tally(profile_with_sizes(&[3]), seeds.clone());
            assert_eq!(tally.verdict(), Verdict::Pass, "{seeds:?} as the requested seeds");

            tally.rule.is_unbounded = true;
            assert_eq!(tally.verdict(), expected, "{seeds:?}");
        }
    }

    #[test]
    fn known_failure_excuses_only_its_own_symptom() {
        // The empty symptom must not match everything.
        let verdict = |seeds: &[&[&str]]| verdict_with_known_symptoms(&["panic: torn", ""], seeds);
        let passing: &[&str] = &[];
        let known: &[&str] = &["panic: torn record"];
        let unknown: &[&str] = &["panic: no file"];
        let partly_known: &[&str] = &["panic: torn record", "lost_write"];

        assert_eq!(verdict(&[known, passing]), Verdict::Pass);
        assert_eq!(verdict(&[known]), Verdict::Inconclusive, "no seed passed");
        assert_eq!(verdict(&[unknown, passing]), Verdict::Violation);
        assert_eq!(verdict(&[partly_known, passing]), Verdict::Violation);
    }

    #[test]
    fn safety_and_liveness_violations_are_never_tolerated() {
        for check in [
            CheckName::SplitBrain,
            CheckName::Panic,
            CheckName::Liveness,
            CheckName::CatchUp,
        ] {
            assert_eq!(
                verdict(generated(100), 40, &[Run::Violates(check)], None),
                Verdict::Violation,
                "{check:?}"
            );
        }
    }

    #[test]
    fn seed_without_a_verdict_prevents_a_pass_but_hides_no_violation() {
        let mut tally = SeedTally::new(generated(100));
        add(&mut tally, 0, None);

        let report = tally.add_error(1, &RunError::new(ErrorClass::SimulatorLimit, "a limit"));
        assert_eq!(report.class, SeedClass::NoVerdict);
        assert_eq!(report.replaced_by, None);
        assert_eq!(tally.seeds, 2);
        assert_eq!(tally.no_verdict, 1);
        assert_eq!(tally.verdict(), Verdict::Inconclusive);

        tally.add_failure(2, FailedCheck::new(Failure::Hung, ""));
        assert_eq!(tally.verdict(), Verdict::Violation);
    }

    #[test]
    fn error_of_the_harness_is_not_a_missing_verdict() {
        for class in [
            ErrorClass::Panicked,
            ErrorClass::Crashed,
            ErrorClass::TimedOut,
            ErrorClass::Internal,
        ] {
            let mut tally = SeedTally {
                pending: [(7, PendingSeed::Measurement)].into(),
                ..SeedTally::default()
            };

            let report = tally.add_error(7, &RunError::new(class, ""));

            assert_eq!(report.class, SeedClass::HarnessError);
            assert_eq!(tally.no_verdict, 0);
            assert!(tally.pending.is_empty());
        }
    }

    #[test]
    fn search_gives_up_only_while_no_seed_has_a_verdict() {
        for class in [
            ErrorClass::InvalidInput,
            ErrorClass::MissingRequirement,
            ErrorClass::NoMountNamespace,
        ] {
            assert_gives_up_after(1, class, generated(0));
        }
        assert_gives_up_after(MAX_FAILED_STARTS, ErrorClass::UnusableSystem, generated(0));
        assert_gives_up_after(MAX_SEEDS_AT_LIMIT, ErrorClass::SimulatorLimit, generated(0));

        let measured = TallyRule {
            profile: Some(SystemProfile::default()),
            ..generated(0)
        };
        assert_gives_up_after(MAX_SEEDS_AT_LIMIT, ErrorClass::UnusableSystem, measured);
    }

    /// Asserts that a search ends once `max_seeds` seeds have had an error of `class`, unless another has passed.
    fn assert_gives_up_after(max_seeds: u64, class: ErrorClass, rule: TallyRule) {
        let error = RunError::new(class, "");
        let mut tally = SeedTally::new(rule);

        for seed in 1..max_seeds {
            assert!(!tally.should_give_up(&error), "{class:?} at seed {seed}");
            tally.add_error(seed, &error);
        }
        assert!(tally.should_give_up(&error), "{class:?}");

        // Once a seed has passed, the same error no longer ends the search.
        add(&mut tally, 0, None);
        assert!(!tally.should_give_up(&error), "{class:?}");
    }
}
