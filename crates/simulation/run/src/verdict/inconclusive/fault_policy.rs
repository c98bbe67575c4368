//! Decides which untested faults prevent a pass. This is the whole policy, for every simulator and for the wall clock.
//!
//! | origin | requirement |
//! |---|---|
//! | listed | each is tested |
//! | generated | at least one is tested, and each kind that the user has named is supported |
//! | background, enumerated | none |
//!
//! [`is_required`] and [`is_left_to_other_seeds`] have the exceptions.

use super::fault_status::{Cause, FaultResult, FaultStatus};
use super::reason::{InconclusiveReason, UnmetRequirement};
use schism_faults::definition::FaultTiming;
use schism_faults::kinds::FaultKindId;
use schism_faults::schedule::Origin;
use schism_scenario::{FaultRule, Requirements};

const NO_FAULT_MESSAGE: &str =
    "no fault was tested: the nemesis has started none; give it more time, or more kinds of fault";

/// Returns a reason for each way in which `faults` miss the `requirements`.
pub(super) fn unmet_requirements(faults: &[FaultResult], requirements: &Requirements) -> Vec<InconclusiveReason> {
    let relevant: Vec<&FaultResult> = faults.iter().filter(|fault| is_relevant(fault, requirements)).collect();
    let is_any_tested = relevant
        .iter()
        .any(|fault| fault.origin != Origin::Background && fault.is_tested());

    let mut required = relevant.clone();
    required.retain(|fault| is_required(fault, requirements));
    if let Some(fault) = required_generated_fault(&relevant, requirements) {
        required.push(fault);
    }
    for kind in &requirements.named_kinds {
        required.extend(unsupported_fault_of(*kind, &relevant));
    }

    // Each required fault that is untested gives a reason.
    let mut reasons = Vec::new();
    for reason in required.into_iter().filter_map(untested_reason) {
        if !reasons.contains(&reason) {
            reasons.push(reason);
        }
    }

    if requirements.needs_fault && !is_any_tested && reasons.is_empty() {
        reasons.push(InconclusiveReason::new(
            UnmetRequirement::FaultExercised,
            NO_FAULT_MESSAGE.into(),
        ));
    }
    reasons
}

/// Returns `false` if `fault` is untested only because of its timing, and the rule requires no more than support.
fn is_relevant(fault: &FaultResult, requirements: &Requirements) -> bool {
    requirements.faults == FaultRule::Exercised || fault.cause().is_none_or(Cause::is_lack_of_support)
}

/// Returns the first generated fault if none was tested although one had to be. A generator cannot know which of its
/// faults will matter, so one is enough.
fn required_generated_fault<'a>(faults: &[&'a FaultResult], requirements: &Requirements) -> Option<&'a FaultResult> {
    let mut generated = faults.to_vec();
    generated.retain(|fault| fault.origin == Origin::Generated);

    if generated.iter().any(|fault| fault.is_tested()) || is_left_to_other_seeds(faults, requirements) {
        return None;
    }
    generated.first().copied()
}

/// Returns a fault of `kind` if the run has some, and shows that the system does not support that kind.
fn unsupported_fault_of<'a>(kind: FaultKindId, faults: &[&'a FaultResult]) -> Option<&'a FaultResult> {
    // The support for these depends on the moment or on the parameters, so only many seeds can show that it is lacking.
    if kind.timing() == FaultTiming::Once || kind == FaultKindId::Messages {
        return None;
    }

    let mut of_kind = faults.to_vec();
    of_kind.retain(|fault| fault.kind == kind);
    let is_unsupported = of_kind
        .iter()
        .all(|fault| matches!(fault.cause(), Some(Cause::Unsupported | Cause::UnusedDisk)));
    if is_unsupported { of_kind.first().copied() } else { None }
}

/// Returns `true` if no other fault can stand in for `fault`.
fn is_required(fault: &FaultResult, requirements: &Requirements) -> bool {
    match (fault.origin, fault.cause()) {
        (Origin::Background, _) => false,
        (Origin::Listed, _) => true,

        // The system contradicts its own description, which other seeds would not correct.
        (_, Some(Cause::UnreportedLeader)) => true,
        (_, Some(Cause::UnusedDisk)) if requirements.needs_disk_use => true,

        (Origin::Generated | Origin::Enumerated, _) => requirements.faults == FaultRule::AllSupported,
    }
}

/// Returns `true` if a run of a search has drawn kinds that the system does not support, among others that it does. That
/// is too common to count as inconclusive, for example if the nodes never communicate. The search as a whole must test a
/// fault, and it lists the kinds that no seed has tested.
fn is_left_to_other_seeds(faults: &[&FaultResult], requirements: &Requirements) -> bool {
    let is_unsupported = |fault: &&FaultResult| fault.cause().is_some_and(Cause::is_lack_of_support);
    let has_drawn_unsupported = faults
        .iter()
        .any(|fault| fault.origin == Origin::Generated && is_unsupported(fault));

    !requirements.needs_fault && has_drawn_unsupported && !faults.iter().all(is_unsupported)
}

fn untested_reason(fault: &FaultResult) -> Option<InconclusiveReason> {
    let FaultStatus::Untested(cause, message) = &fault.status else {
        return None;
    };
    let requirement = match cause {
        Cause::UnreportedLeader | Cause::Leaderless => UnmetRequirement::RoleReported,
        Cause::Unsupported | Cause::UnusedDisk => UnmetRequirement::FaultEffective,
        Cause::NeverStarted | Cause::VacantRole | Cause::NoEffect | Cause::TooShort | Cause::Unobserved => {
            UnmetRequirement::FaultExercised
        }
    };
    Some(InconclusiveReason::new(requirement, message.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use Cause::*;
    use Origin::*;
    use UnmetRequirement::{FaultEffective, FaultExercised, RoleReported};

    const TESTED: Option<Cause> = None;

    /// The origin and cause of each fault, and the requirements that are then unmet.
    type Row<'a> = (&'a [(Origin, Option<Cause>)], &'a [UnmetRequirement]);

    fn assert_rows(requirements: &Requirements, rows: &[Row<'_>]) {
        for (faults, expected) in rows {
            let result = |&(origin, cause): &(Origin, Option<Cause>)| {
                let status = cause.map_or(FaultStatus::Exercised, |cause| {
                    FaultStatus::Untested(cause, String::new())
                });
                FaultResult {
                    kind: FaultKindId::Crash,
                    origin,
                    status,
                }
            };
            let results: Vec<FaultResult> = faults.iter().map(result).collect();

            let reasons = unmet_requirements(&results, requirements);
            let unmet: Vec<UnmetRequirement> = reasons.iter().map(|reason| reason.requirement).collect();
            assert_eq!(unmet, *expected, "{faults:?}");
        }
    }

    #[test]
    fn each_listed_fault_must_be_exercised() {
        // A row has the faults, each with its origin and the cause if it is untested, and then the unmet requirements.
        let rows: &[Row<'_>] = &[
            (&[], &[]),
            (&[(Listed, TESTED)], &[]),
            // No other fault can stand in for a listed one.
            (&[(Listed, TESTED), (Listed, Some(VacantRole))], &[FaultExercised]),
            (&[(Listed, TESTED), (Listed, Some(NeverStarted))], &[FaultExercised]),
            (&[(Listed, TESTED), (Listed, Some(NoEffect))], &[FaultExercised]),
            (&[(Generated, TESTED), (Listed, Some(TooShort))], &[FaultExercised]),
            (&[(Generated, TESTED), (Listed, Some(Unobserved))], &[FaultExercised]),
            (&[(Generated, TESTED), (Listed, Some(Unsupported))], &[FaultEffective]),
            (&[(Generated, TESTED), (Listed, Some(Leaderless))], &[RoleReported]),
        ];
        assert_rows(&Requirements::for_listed_faults(), rows);
    }

    #[test]
    fn one_generated_fault_must_be_exercised() {
        // A row has the faults, each with its origin and the cause if it is untested, and then the unmet requirements.
        let rows: &[Row<'_>] = &[
            // One tested generated fault stands in for the others.
            (&[(Generated, TESTED), (Generated, Some(NeverStarted))], &[]),
            (&[(Generated, TESTED), (Generated, Some(Unsupported))], &[]),
            (&[(Generated, TESTED), (Generated, Some(Leaderless))], &[]),
            // Without one, the first generated fault is reported, even if a fault of another origin was tested.
            (
                &[(Generated, Some(TooShort)), (Generated, Some(NoEffect))],
                &[FaultExercised],
            ),
            (&[(Listed, TESTED), (Generated, Some(NeverStarted))], &[FaultExercised]),
            (&[(Background, TESTED), (Generated, Some(TooShort))], &[FaultExercised]),
            (&[(Generated, Some(Unsupported))], &[FaultEffective]),
            // Background and enumerated faults need not be tested.
            (&[(Background, Some(UnusedDisk)), (Enumerated, Some(NoEffect))], &[]),
        ];
        assert_rows(&Requirements::for_listed_faults(), rows);
    }

    #[test]
    fn some_causes_are_exceptions_to_the_rule_for_their_origin() {
        let rows: &[Row<'_>] = &[
            (&[(Background, TESTED), (Generated, Some(Unsupported))], &[]),
            (
                &[(Generated, TESTED), (Generated, Some(UnreportedLeader))],
                &[RoleReported],
            ),
            (&[(Generated, TESTED), (Generated, Some(UnusedDisk))], &[FaultEffective]),
        ];
        assert_rows(&Requirements::for_listed_faults(), rows);
    }

    #[test]
    fn need_for_a_fault_and_for_the_use_of_disks_are_requirements() {
        let rows: &[Row<'_>] = &[
            (&[], &[FaultExercised]),
            (
                &[(Background, TESTED), (Generated, Some(Unsupported))],
                &[FaultEffective],
            ),
            (&[(Background, TESTED)], &[FaultExercised]),
            (&[(Generated, TESTED), (Generated, Some(UnusedDisk))], &[]),
        ];

        let requirements = Requirements {
            needs_fault: true,
            needs_disk_use: false,
            ..Requirements::for_listed_faults()
        };
        assert_rows(&requirements, rows);
    }

    #[test]
    fn replay_of_a_violation_needs_only_support() {
        let rows: &[Row<'_>] = &[
            (&[(Listed, Some(NeverStarted))], &[]),
            (&[(Listed, TESTED), (Listed, Some(Unsupported))], &[FaultEffective]),
            (&[(Generated, TESTED), (Generated, Some(Unsupported))], &[]),
            (
                &[(Generated, Some(NeverStarted)), (Generated, Some(Unsupported))],
                &[FaultEffective],
            ),
        ];
        let mut requirements = Requirements::for_listed_faults();
        requirements.relax_for_violation();
        assert_rows(&requirements, rows);
    }

    #[test]
    fn minimized_and_enumerated_runs_need_support_for_every_fault() {
        let rows: &[Row<'_>] = &[
            (
                &[(Generated, TESTED), (Generated, Some(Unsupported))],
                &[FaultEffective],
            ),
            (
                &[(Enumerated, TESTED), (Enumerated, Some(Unsupported))],
                &[FaultEffective],
            ),
            (&[(Background, Some(Unsupported))], &[]),
        ];

        let requirements = Requirements {
            faults: FaultRule::AllSupported,
            ..Requirements::for_listed_faults()
        };
        assert_rows(&requirements, rows);
    }
}
