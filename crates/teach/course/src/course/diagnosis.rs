//! Explains why a run did not pass, and decides whether the program is responsible.

use super::evidence::{EvidenceSection, JournaledRun};
use super::limits::Limits;
use schism_checks::{Certificate, CheckName, Violation};
use schism_node_protocol::{EventJournal, abbreviate};
use schism_run::cluster_state::role_periods;
use schism_run::{CompletedRun, ErrorClass, RunError, UnmetRequirement};
use schism_search::tally::InconclusiveCause;
use schism_trace::Role;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};

/// The reason why a run did not pass. The two timeouts depend on the machine. Every other reason depends only on the
/// program and the seed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum FailureReason {
    /// A check failed.
    Check(CheckName),
    /// A node was stopped because it reported a change that breaks a rule of this check. The run records that as a panic.
    RejectedChange(CheckName),
    /// The run exceeded one of the trial's [`Limits`].
    OverLimit,
    /// Nodes campaigned, but none was elected.
    NoLeader,
    /// A follower or candidate had no timer, so it could not start an election.
    NoTimer,
    /// No client operation was acknowledged.
    Unserved,
    /// No check failed, but the run did not test enough.
    Inconclusive(InconclusiveCause),
    /// A node responded differently when its events were replayed.
    Nondeterministic,
    /// A process did not respond to an event within the timeout.
    NoResponse,
    /// The run exceeded its limit on time or events.
    TooSlow,
}

impl FailureReason {
    /// The names of the reasons that are not checks.
    pub(crate) const NON_CHECK_NAMES: &'static [&'static str] = &[
        "over_limit",
        "no_leader",
        "no_timer",
        "unserved",
        "inconclusive",
        "nondeterministic",
        "no_response",
        "too_slow",
    ];

    /// Returns the name used in files: the name of a check or one of [`Self::NON_CHECK_NAMES`].
    pub(crate) fn name(self) -> &'static str {
        match self {
            FailureReason::Check(check) | FailureReason::RejectedChange(check) => check.name(),
            FailureReason::OverLimit => "over_limit",
            FailureReason::NoLeader => "no_leader",
            FailureReason::NoTimer => "no_timer",
            FailureReason::Unserved => "unserved",
            FailureReason::Inconclusive(_) => "inconclusive",
            FailureReason::Nondeterministic => "nondeterministic",
            FailureReason::NoResponse => "no_response",
            FailureReason::TooSlow => "too_slow",
        }
    }

    /// Returns the check that the run's outcome lists as violated, if the reason is a violation.
    pub(crate) fn failed_check(self) -> Option<CheckName> {
        match self {
            FailureReason::Check(check) => Some(check),
            FailureReason::RejectedChange(_) => Some(CheckName::Panic),
            _ => None,
        }
    }

    /// Returns `true` if the failure concerns the order of events in a run, as opposed to a program that crashes,
    /// hangs, serves nothing or does not report its state.
    pub(crate) fn concerns_algorithm(self) -> bool {
        match self {
            FailureReason::Check(check) => !matches!(check, CheckName::Panic | CheckName::ReportedState),
            FailureReason::Inconclusive(_)
            | FailureReason::RejectedChange(_)
            | FailureReason::OverLimit
            | FailureReason::NoLeader
            | FailureReason::NoTimer => true,
            _ => false,
        }
    }
}

/// Returns why a run misses `requirement`. Unlike a sweep, the grader attributes a checker that gives up to chance, since
/// that must not cost points.
fn find_inconclusive_cause(requirement: UnmetRequirement) -> InconclusiveCause {
    use UnmetRequirement::*;
    match requirement {
        // A program that never changes its leader misses `SecondLeader` under every seed, and so runs out of seeds.
        SecondLeader | Coverage(_) | FaultExercised | RequiredLeader | CheckerBudget => InconclusiveCause::Chance,
        // `FaultEffective` means that a fault cannot affect this program at all, not that one missed by chance.
        RoleReported | FaultEffective | Feature | Determinism => InconclusiveCause::System,
        // Few operations are acknowledged if the program is slow to recover, but also if the faults leave it no time.
        _ => InconclusiveCause::Unknown,
    }
}

/// The explanation of a run that did not pass.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Diagnosis {
    /// The reason for the failure.
    pub reason: FailureReason,
    /// A description of the failure, with nodes, operations and times.
    pub message: String,
    /// The Raft rule that was broken, if the message names one. Several rules share one check.
    pub rule: Option<String>,
    /// The violation that clients observed, if `reason` is a rule that the nodes broke internally.
    pub symptom: Option<String>,
    /// The events and states that show the failure.
    pub evidence: Vec<EvidenceSection>,
    /// The URL fragment, including `#`, that opens the run's report at the violation. Empty if there is no such time.
    pub fragment: String,
}

impl Diagnosis {
    /// Creates a diagnosis that does not refer to a time in the run.
    fn new(reason: FailureReason, message: String) -> Diagnosis {
        Diagnosis {
            reason,
            message,
            rule: None,
            symptom: None,
            evidence: Vec::new(),
            fragment: String::new(),
        }
    }

    /// Returns the diagnosis of a run that ended with `error`, or `None` if the error is not a timeout.
    pub(crate) fn from_timeout(error: &RunError) -> Option<Diagnosis> {
        match error.class {
            ErrorClass::UnusableSystem => Some(Diagnosis::new(FailureReason::NoResponse, error.message.clone())),
            ErrorClass::Cancelled => Some(Diagnosis::new(
                FailureReason::TooSlow,
                "the run exceeded its time limit".to_owned(),
            )),
            ErrorClass::TooManyEvents => Some(Diagnosis::new(
                FailureReason::TooSlow,
                "the run exceeded the limit on events".to_owned(),
            )),
            _ => None,
        }
    }

    /// Returns `true` if both failures have the same reason and, if they name one, the same Raft rule.
    pub(crate) fn has_same_cause(&self, other: &Diagnosis) -> bool {
        self.reason == other.reason && self.rule == other.rule
    }

    /// Returns the diagnosis of `run`, or `None` if it passed.
    pub(crate) fn from_run(run: &CompletedRun, journal: &EventJournal, limits: &Limits) -> Option<Diagnosis> {
        // The diagnosis describes the cause, or the symptom if no cause was found. With both, the symptom is added as a
        // note.
        let (cause, symptom) = find_cause_and_symptom(&run.outcome.violations);
        let violation = cause.or(symptom);

        let journaled = JournaledRun::new(run, journal);
        let with_final_states = |diagnosis| Diagnosis {
            evidence: journaled.collect_evidence(None),
            ..diagnosis
        };

        // Only a safety violation takes precedence over a missing timer, serving nothing and exceeding a limit.
        let is_unsafe = violation.is_some_and(|violation| violation.check.is_safety());
        if !is_unsafe {
            if run.spec.settings.requires_raft_state
                && let Some(diagnosis) = diagnose_missing_timer(&journaled)
            {
                return Some(diagnosis);
            }
            if let Some(diagnosis) = diagnose_unserved(run) {
                return Some(with_final_states(diagnosis));
            }
            if let Some(excess) = limits.find_excess(&run.trace, run.bytes_between_nodes) {
                return Some(with_final_states(Diagnosis::new(FailureReason::OverLimit, excess)));
            }
        }
        let Some(violation) = violation else {
            return diagnose_inconclusive(run).map(with_final_states);
        };

        Some(Diagnosis {
            symptom: describe_symptom(cause, symptom),
            evidence: journaled.collect_evidence(Some(violation)),
            fragment: format_fragment(run, &violation.certificate).unwrap_or_default(),
            ..diagnose_violation(&journaled, violation)
        })
    }
}

/// Returns the reason, message and rule of a violation. A node that was stopped for breaking a rule has not crashed.
fn diagnose_violation(run: &JournaledRun, violation: &Violation) -> Diagnosis {
    if let Some((node, event)) = run.find_crash(violation)
        && let Some(change) = &event.rejected_change
    {
        let message = format!("{node} reported that {}. Rule: {}", change.description, change.rule);
        return Diagnosis {
            rule: Some(change.rule.to_owned()),
            ..Diagnosis::new(FailureReason::RejectedChange(change.check), message)
        };
    }

    let Violation { check, certificate } = violation;
    Diagnosis {
        rule: certificate.finding.rule().map(str::to_owned),
        ..Diagnosis::new(FailureReason::Check(*check), certificate.to_string())
    }
}

/// Returns the earliest violation inside the nodes, such as a broken Raft rule or a panic, and the first violation that
/// clients observed. Later violations inside the nodes are usually consequences of the earliest.
fn find_cause_and_symptom(violations: &[Violation]) -> (Option<&Violation>, Option<&Violation>) {
    use CheckName::{Linearizability, LostWrite, Reconfiguration, Service, SplitBrain};

    let is_symptom = |Violation { check, .. }: &&Violation| {
        let is_outage = !check.is_safety() && *check != Reconfiguration;
        is_outage || matches!(check, Linearizability | LostWrite | SplitBrain | Service)
    };
    let internal = violations.iter().filter(|violation| !is_symptom(violation));
    let cause = internal.min_by_key(|cause| cause.certificate.at.unwrap_or(ScenarioTime::NEVER));

    // Whether a wrong result also proves a lost write depends on the seed, and a trial's hint must not.
    let is_nonlinearizable = violations.iter().any(|violation| violation.check == Linearizability);
    let mut symptoms = violations.iter().filter(is_symptom);
    let symptom = symptoms.find(|symptom| !(is_nonlinearizable && symptom.check == LostWrite));

    (cause, symptom)
}

/// Describes the `symptom` as a note on its `cause`, if both are known.
fn describe_symptom(cause: Option<&Violation>, symptom: Option<&Violation>) -> Option<String> {
    let cause = cause?;
    let symptom = symptom?;
    // A process that has ended serves no client, which needs no explanation.
    if cause.check == CheckName::Panic {
        return None;
    }

    let explanation = symptom.certificate.to_string();
    Some(format!("{}: {}", symptom.check.name(), abbreviate(&explanation)))
}

/// Explains a run in which a node could not have started an election. Other nodes usually hide that from the clients.
fn diagnose_missing_timer(run: &JournaledRun) -> Option<Diagnosis> {
    const RULE: &str = "a follower or candidate starts an election when its timeout elapses (Raft paper, figure 2)";

    let (node, event) = run.find_node_without_timer()?;
    let message = format!("{node} was not the leader, but had no pending timer. Rule: {RULE}");
    Some(Diagnosis {
        rule: Some(RULE.to_owned()),
        evidence: vec![event],
        ..Diagnosis::new(FailureReason::NoTimer, message)
    })
}

/// Explains a run in which clients gave up on operations, and none was acknowledged.
fn diagnose_unserved(run: &CompletedRun) -> Option<Diagnosis> {
    let operations = &run.history.operations;
    let are_all_pending = operations.iter().all(|op| op.end == ScenarioTime::NEVER);
    let is_any_acknowledged = operations.iter().any(|op| op.outcome().is_some());
    if are_all_pending || is_any_acknowledged {
        return None;
    }

    let periods = role_periods(&run.trace);
    let count_changes_to = |role: Role| periods.iter().filter(|period| period.role == role).count();
    let campaigns = count_changes_to(Role::Candidate);
    if campaigns > 0 && count_changes_to(Role::Leader) == 0 {
        let message = format!("nodes became candidates {campaigns} times, but none was elected");
        return Some(Diagnosis::new(FailureReason::NoLeader, message));
    }

    let message = format!("none of the {} client operations was acknowledged", operations.len());
    Some(Diagnosis::new(FailureReason::Unserved, message))
}

/// Explains why a run is inconclusive, or returns `None` if it is not. Nondeterminism precedes all other reasons.
fn diagnose_inconclusive(run: &CompletedRun) -> Option<Diagnosis> {
    if let Some(divergence) = run
        .reasons
        .iter()
        .find(|reason| reason.requirement == UnmetRequirement::Determinism)
    {
        return Some(Diagnosis::new(
            FailureReason::Nondeterministic,
            divergence.message.clone(),
        ));
    }

    // Select the first of the reasons with the greatest cause.
    let reason = run
        .reasons
        .iter()
        .min_by_key(|reason| std::cmp::Reverse(find_inconclusive_cause(reason.requirement)))?;
    let cause = find_inconclusive_cause(reason.requirement);
    Some(Diagnosis::new(
        FailureReason::Inconclusive(cause),
        reason.message.clone(),
    ))
}

fn format_fragment(run: &CompletedRun, certificate: &Certificate) -> Option<String> {
    let at = certificate.at?;

    // Several nodes may act at the same instant.
    let mut hosts = run
        .trace
        .events
        .iter()
        .filter(|event| event.time == at)
        .map(|event| event.host);
    let node = hosts.rfind(|host| certificate.nodes.contains(host));
    let node = node.map_or(String::new(), |node| format!("&node={node}"));
    Some(format!("#view=raft&t={}{node}", at.as_secs_f64()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use CheckName::*;
    use schism_sim::sim::SimulationError;

    fn find(violations: &[(CheckName, u64)]) -> (Option<CheckName>, Option<CheckName>) {
        let violation = |&(check, second): &(CheckName, u64)| Violation {
            check,
            certificate: Certificate {
                at: Some(ScenarioTime::from_secs(second)),
                ..Certificate::default()
            },
        };
        let violations: Vec<Violation> = violations.iter().map(violation).collect();
        let (cause, symptom) = find_cause_and_symptom(&violations);
        (cause.map(|cause| cause.check), symptom.map(|symptom| symptom.check))
    }

    #[test]
    fn exceeding_the_event_limit_fails_only_the_run() {
        let error = SimulationError::TooManyEvents {
            after_s: 1,
            duration_s: 4,
        }
        .into();
        assert_eq!(
            Diagnosis::from_timeout(&error).map(|diagnosis| diagnosis.reason),
            Some(FailureReason::TooSlow)
        );
    }

    #[test]
    fn rules_of_one_check_are_different_causes() {
        let broke = |message: &str, rule: &str| Diagnosis {
            rule: Some(rule.to_owned()),
            ..Diagnosis::new(FailureReason::Check(ElectionSafety), message.to_owned())
        };
        assert!(broke("n1 voted", "a").has_same_cause(&broke("n2 voted", "a")));
        assert!(!broke("n1 voted", "a").has_same_cause(&broke("n1 voted", "b")));
    }

    #[test]
    fn earliest_violation_inside_the_nodes_is_the_cause() {
        let violations = [
            (LostWrite, 1),
            (LogMatching, 5),
            (CommitQuorum, 3),
            (Panic, 4),
            (Liveness, 9),
        ];
        assert_eq!(find(&violations), (Some(CommitQuorum), Some(LostWrite)));
        assert_eq!(find(&[(LogMatching, 5), (Panic, 4)]), (Some(Panic), None));
        assert_eq!(find(&[(SplitBrain, 5), (Liveness, 4)]), (None, Some(SplitBrain)));
    }
}
