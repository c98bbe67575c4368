//! The rule that turns the results of many seeds into one verdict.
//!
//! 1. One unexpected result is a violation, except for known failures, and unavailability that the scenario tolerates.
//! 2. If the scenario generates its faults, a seed that is inconclusive by chance is counted, and replaced once by the
//!    seed that is [`REPLACEMENT_OFFSET`] higher. This may apply to up to [`CHANCE_PERCENT`] of the seeds.
//! 3. Other inconclusive seeds are allowed only as far as the scenario tolerates them.
//! 4. The measurements of an adaptive scenario count like its seeds, and some seed must exercise each promised property.
//! 5. A seed without a verdict prevents a pass, but does not hide the violation of another seed.
//!
//! Percentages refer to all seeds that ran, and are rounded up. At least one seed must be conclusive. The verdict
//! depends only on the set of results, so it is the same for any number of jobs, shards or interruptions.

use super::seed_report::{SeedClass, SeedReport};
use super::untested::Untested;
use schism_checks::{CheckName, Verdict};
use schism_run::{ErrorClass, InconclusiveReason, PropertyTable, RunError, RunOutcome, UnmetRequirement};
use schism_scenario::shrink::{FailedCheck, Failure, join_check_names};
use schism_scenario::{KnownFailure, SettingCoverage, SweepTolerance, SystemProfile};
use serde::Serialize;
use std::collections::BTreeSet;

/// The percentage of the seeds that may be inconclusive by chance. Correct systems typically have about 1 %.
const CHANCE_PERCENT: u64 = 5;

/// The distance, modulo 2^64, from a seed to its replacement. No sweep is this long, so no shard runs another's seed.
pub const REPLACEMENT_OFFSET: u64 = 1_000_000_000_000_000_000;

/// The number of seeds after which a search gives up if the system has started in none of them.
const MAX_FAILED_STARTS: u64 = 3;

/// The number of seeds after which a search gives up if each has reached a limit of the simulator.
const MAX_SEEDS_AT_LIMIT: u64 = 20;

/// The parameters of the rule.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TallyRule {
    /// Whether each seed generates its own faults.
    #[serde(skip)]
    pub is_generated: bool,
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
}

impl TallyRule {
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
        self.tolerate
            .as_ref()
            .map_or(0, |tolerance| tolerance.inconclusive_percent)
    }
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
    /// The checks and faults that no seed has tested.
    pub untested: Untested,
    /// The promised property that no seed has exercised yet, if any.
    pub unexercised: Option<CheckName>,
    /// The replacements and failed measurements that have not run yet.
    #[serde(skip)]
    pub pending: BTreeSet<u64>,
    /// The settings of an adaptive scenario that the seeds have had.
    #[serde(skip)]
    pub settings: SettingCoverage,
    #[serde(skip)]
    not_by_chance: u64,
    #[serde(skip)]
    unavailable: u64,
    #[serde(skip)]
    unexpected: u64,
}

/// Returns `true` if a run can miss `requirement` only because of the faults and the workload that it generated. If the
/// system or the scenario is the cause instead, too many seeds miss it.
fn is_chance(requirement: UnmetRequirement) -> bool {
    use UnmetRequirement::*;
    match requirement {
        // Replacing the runs that exceed a budget would discard the most complex ones, which are likeliest to fail.
        CheckerBudget | Evidence(CheckName::ConnectedMajority) => false,
        Determinism | Reproduction | RoleReported | WitnessSupported => false,
        SecondLeader | RequiredLeader | Coverage(_) | FaultExercised | FaultEffective => true,
        Acknowledgements | LeaderReached | Evidence(_) => true,
    }
}

impl SeedTally {
    /// Creates an empty tally.
    pub fn new(rule: TallyRule) -> SeedTally {
        let search = if rule.is_generated { rule.profile.as_ref() } else { None };
        SeedTally {
            unexercised: search.and_then(SystemProfile::property_of_long_outages),
            settings: search.map(SettingCoverage::new).unwrap_or_default(),
            pending: rule.failed_measurements().iter().copied().collect(),
            rule,
            ..SeedTally::default()
        }
    }

    /// Adds a run that has completed. A replacement must be added after the seed that it replaces.
    pub fn add_outcome(&mut self, outcome: &RunOutcome) -> SeedReport {
        self.untested.add(outcome);

        let failed = FailedCheck::from_violations(&outcome.violations);
        self.add(
            outcome.seed,
            &outcome.properties,
            &failed,
            &outcome.inconclusive_reasons(),
        )
    }

    /// Adds a run that the system under test has kept from completing.
    pub fn add_failure(&mut self, seed: u64, failure: FailedCheck) -> SeedReport {
        self.add(seed, &PropertyTable::default(), &[failure], &[])
    }

    /// Adds a run in which the checks `failed` failed, or that is inconclusive for `reasons`, or that passed if both
    /// are empty.
    fn add(
        &mut self,
        seed: u64,
        properties: &PropertyTable,
        failed: &[FailedCheck],
        reasons: &[InconclusiveReason],
    ) -> SeedReport {
        let (class, reason) = self.classify(failed, reasons);
        self.count(class);
        self.add_coverage(seed, properties);
        let replaced_by = self.schedule_replacement(seed, class);

        let checks = failed.iter().map(|failure| failure.check).collect();
        let explanation = failed
            .first()
            .map(|failure| failure.explanation.clone())
            .unwrap_or_default();
        let symptoms = failed.iter().flat_map(|failure| failure.symptoms.clone()).collect();
        SeedReport {
            seed,
            class,
            reason,
            checks,
            symptoms,
            explanation,
            replaced_by,
        }
    }

    /// Marks `seed` as done, and returns its replacement if it is inconclusive by chance. A replacement is not replaced.
    fn schedule_replacement(&mut self, seed: u64, class: SeedClass) -> Option<u64> {
        let is_replacement = self.pending.remove(&seed);
        if is_replacement || class != SeedClass::InconclusiveByChance {
            return None;
        }

        let replacement = seed.wrapping_add(REPLACEMENT_OFFSET);
        self.pending.insert(replacement);
        self.replaced += 1;
        Some(replacement)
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
        let report = match error.class {
            ErrorClass::Panicked | ErrorClass::Crashed | ErrorClass::TimedOut | ErrorClass::Internal => {
                SeedReport::new(seed, SeedClass::HarnessError, format!("harness: {error}"))
            }
            _ => SeedReport::new(seed, SeedClass::NoVerdict, format!("no verdict: {error}")),
        };

        self.pending.remove(&seed);
        self.count(report.class);
        report
    }

    /// Returns `true` if a search should give up instead of adding `error`, because no seed is likely to get a verdict.
    pub fn should_give_up(&self, error: &RunError) -> bool {
        let max_seeds = match error.class {
            ErrorClass::InvalidInput | ErrorClass::MissingRequirement | ErrorClass::NoMountNamespace => 1,
            // A system that has been measured can start.
            ErrorClass::UnusableSystem if self.rule.profile.is_none() => MAX_FAILED_STARTS,
            _ => MAX_SEEDS_AT_LIMIT,
        };
        self.no_verdict == self.seeds && self.no_verdict + 1 >= max_seeds
    }

    /// Returns the class of a run, and a summary of what is wrong with it.
    fn classify(&self, failed: &[FailedCheck], reasons: &[InconclusiveReason]) -> (SeedClass, String) {
        if !failed.is_empty() {
            self.classify_violation(failed)
        } else if !reasons.is_empty() {
            self.classify_inconclusive(reasons)
        } else if self.rule.expects_violation {
            (SeedClass::Unexpected, "no violation".into())
        } else {
            (SeedClass::Expected, String::new())
        }
    }

    fn classify_inconclusive(&self, reasons: &[InconclusiveReason]) -> (SeedClass, String) {
        let is_by_chance = self.rule.is_generated && reasons.iter().all(|reason| is_chance(reason.requirement));
        let class = if is_by_chance {
            SeedClass::InconclusiveByChance
        } else {
            SeedClass::Inconclusive
        };

        let messages: Vec<&str> = reasons.iter().map(|reason| reason.message.as_str()).collect();
        (class, format!("inconclusive: {}", messages.join("; ")))
    }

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
        if self.known > 0 && self.seeds == self.known + self.inconclusive {
            return Some("no seed passed".into());
        }
        if self.rule.expects_violation {
            return None;
        }

        let is_search = self.rule.is_generated && self.rule.profile.is_some();
        if is_search && self.untested.lacks_faults() {
            return Some("no seed tested a fault; run more seeds, or exclude fewer kinds".into());
        }

        // `unexercised` is cleared once a seed exercises that property, and then no evidence is missing.
        let check = self.unexercised?.name();
        Some(format!(
            "no seed exercised {check}, which needs the long outage of a seed that ends in 1"
        ))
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

    /// Returns the number of seeds that the scenario allows to be inconclusive for any reason.
    pub fn declared_inconclusive(&self) -> u64 {
        self.share(self.rule.inconclusive_percent())
    }

    fn max_inconclusive(&self) -> u64 {
        let by_chance = if self.rule.is_generated {
            self.share(CHANCE_PERCENT)
        } else {
            0
        };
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
        let limit = if self.rule.is_generated && not_by_chance > self.declared_inconclusive() {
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
    use UnmetRequirement::{CheckerBudget, Determinism, SecondLeader};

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
            is_generated: true,
            ..listed(percent)
        }
    }

    /// Adds a seed with the result `run`, or one that passes.
    fn add(tally: &mut SeedTally, seed: u64, run: Option<Run>) -> SeedReport {
        let properties = PropertyTable::default();
        match run {
            None => tally.add(seed, &properties, &[], &[]),
            Some(Run::Violates(check)) => tally.add_failure(seed, FailedCheck::new(Failure::Check(check), "")),
            Some(Run::Misses(unmet)) => {
                let reasons: Vec<_> = unmet
                    .iter()
                    .map(|unmet| InconclusiveReason::new(*unmet, String::new()))
                    .collect();
                tally.add(seed, &properties, &[], &reasons)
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
            tally.add(seed, &PropertyTable::default(), &failed, &[]);
        }
        tally.verdict()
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
                pending: [7].into(),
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
