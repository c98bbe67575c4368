//! Differential testing: runs several systems with the same fault schedule and client script.
//!
//! Because only the system varies, the first operation with a different result shows where the designs diverge. Two
//! kinds of difference are reported:
//!
//! * *availability*: one system acknowledged the operation and another did not.
//! * *safety*: the results differ **and** the operation is evidence in a safety violation. A different result alone is
//!   not an error, because concurrent writes may be ordered either way and the systems have different latencies.

use crate::check::{Certificate, CheckName, Violation};
use crate::history::{Operation, OperationStatus};
use crate::kv::{self, Op};
use crate::metrics::fault_spans::fault_spans;
use crate::plan::generate_for_all;
use crate::run::{
    CompletedRun, LivenessResult, RunError, RunHooks, RunOptions, RunOutcome, System, Verdict, execute_with_hooks,
};
use crate::scenario::{
    AvailabilityBound, ExpectedSafety, RunInput, RunSettings, RunSpec, SweepTolerance, SystemExpectation,
};
use serde::{Deserialize, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The results of running several systems with the same schedule and script.
#[derive(Debug, Clone)]
pub struct SystemComparison {
    /// One run per system, in the requested order.
    pub runs: Vec<CompletedRun>,
    /// The first operation that one system acknowledged and another did not.
    pub first_availability_difference: Option<OperationDifference>,
    /// The first operation that had different results and is evidence in a safety violation.
    pub first_safety_difference: Option<OperationDifference>,
    /// Whether every system behaved as the scenario expects.
    pub as_expected: bool,
    /// The expectations that the runs did not meet.
    pub unexpected: Vec<UnmetExpectation>,
    /// The reasons why runs were inconclusive.
    pub inconclusive: Vec<String>,
}

/// An expectation of the scenario that a run did not meet. It is serialized as its text.
#[derive(Debug, Clone)]
pub struct UnmetExpectation {
    /// What was expected, and what happened instead unless there is a certificate.
    pub description: String,
    /// The certificate of the violation that contradicts the expectation.
    pub certificate: Option<Certificate>,
}

impl UnmetExpectation {
    fn new(description: String) -> UnmetExpectation {
        UnmetExpectation {
            description,
            certificate: None,
        }
    }

    fn contradicted_by(violation: &Violation, description: String) -> UnmetExpectation {
        UnmetExpectation {
            description,
            certificate: Some(violation.certificate.clone()),
        }
    }
}

impl fmt::Display for UnmetExpectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.certificate {
            Some(certificate) => write!(f, "{}, but: {certificate}", self.description),
            None => f.write_str(&self.description),
        }
    }
}

impl Serialize for UnmetExpectation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// An operation that had different results on different systems.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct OperationDifference {
    /// The operation ID.
    pub operation: u32,
    /// The client that issued the operation.
    pub client: u32,
    /// The scheduled start time, in simulated nanoseconds.
    pub planned_ns: u64,
    /// The result on each system, in the order of the runs.
    pub results: Vec<ObservedResult>,
}

/// The result of an operation on one system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedResult {
    /// The name of the system.
    pub system: String,
    /// The operation as issued. The expected value of a CAS may differ between systems.
    pub op: Op,
    /// The request that `op` stands for, if it is a placeholder. See [`CompletedRun::requests`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The completion status.
    pub status: CompletionStatus,
    /// The response, if the operation was acknowledged and is not a placeholder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<kv::Response>,
    /// The node that acknowledged the operation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

/// The completion status of an operation, without details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CompletionStatus {
    /// The operation was acknowledged.
    Ok,
    /// The operation definitely did not take effect.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// The host that a role target, such as "the leader", referred to when a fault started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResolvedRoleTarget {
    /// The fault's index in the schedule.
    pub fault: u32,
    /// The role, as written in the schedule.
    pub target: String,
    /// The name of the host.
    pub host: String,
}

/// Runs every system with the same schedule and script, and compares the histories.
///
/// # Errors
/// Returns the error of the first system that cannot be run. See [`run`](crate::run::run()).
///
/// # Panics
/// Panics if a system under test panics.
pub fn compare(
    input: impl Into<RunInput>,
    systems: &[System],
    seed: u64,
    options: &RunOptions,
) -> Result<SystemComparison, RunError> {
    compare_while(&input.into(), systems, seed, options, &|| true)
}

/// Like [`compare`], but calls `should_continue` before each simulator step and stops if it returns `false`.
///
/// # Errors
/// Returns an error if [`compare`] would, or if the runs are cancelled.
///
/// # Panics
/// Panics if a system under test panics.
pub fn compare_while(
    input: &RunInput,
    systems: &[System],
    seed: u64,
    options: &RunOptions,
    should_continue: &dyn Fn() -> bool,
) -> Result<SystemComparison, RunError> {
    let mut spec = generate_for_all(input, systems, seed)?;

    let mut runs: Vec<CompletedRun> = Vec::new();
    for system in systems {
        let hooks = RunHooks {
            should_continue: Some(should_continue),
            ..RunHooks::default()
        };
        let run = execute_with_hooks(&spec, *system, options, hooks)?;

        // Triggers and patterns would act at different times on each system, so the others repeat the first run.
        spec = RunSpec {
            settings: spec.settings,
            ..run.spec.clone()
        };
        runs.push(run);
    }
    Ok(compare_runs(runs))
}

/// Compares completed runs.
pub fn compare_runs(runs: Vec<CompletedRun>) -> SystemComparison {
    let involved: BTreeSet<u32> = runs
        .iter()
        .flat_map(|run| &run.outcome.violations)
        .filter(|violation| violation.check.is_safety())
        .flat_map(|violation| violation.certificate.operations.iter().copied())
        .collect();
    let mut unexpected = Vec::new();
    let mut inconclusive = Vec::new();
    for run in &runs {
        unexpected.extend(unmet_expectations(&run.spec.settings, &run.outcome));
        if run.outcome.verdict == Verdict::Inconclusive {
            let reason = run
                .outcome
                .inconclusive
                .iter()
                .map(|reason| format!("{}: {reason}", run.outcome.system));
            inconclusive.extend(reason);
        }
    }
    SystemComparison {
        first_availability_difference: first_difference(&runs, |_, statuses| {
            statuses.contains(&CompletionStatus::Ok) && statuses.iter().any(|status| *status != CompletionStatus::Ok)
        }),
        first_safety_difference: first_difference(&runs, |operation, _| involved.contains(&operation)),
        as_expected: unexpected.is_empty() && runs.iter().all(|run| run.outcome.verdict != Verdict::Inconclusive),
        unexpected,
        inconclusive,
        runs,
    }
}

/// Returns the host to which each role target resolved, in the order in which the faults started.
pub fn resolved_role_targets(run: &CompletedRun) -> Vec<ResolvedRoleTarget> {
    let mut targets = Vec::new();
    for (fault, span) in fault_spans(&run.trace) {
        for role in run.plan.faults()[fault].kind.roles() {
            targets.extend(span.role_holders.get(role).map(|host| ResolvedRoleTarget {
                fault: fault as u32,
                target: role.name().to_owned(),
                host: run.trace.name(host).to_owned(),
            }));
        }
    }
    targets
}

/// Returns the first operation that has different results and matches `predicate`.
fn first_difference(
    runs: &[CompletedRun],
    predicate: impl Fn(u32, &[CompletionStatus]) -> bool,
) -> Option<OperationDifference> {
    let mut by_id: BTreeMap<u32, Vec<(&CompletedRun, &Operation)>> = BTreeMap::new();
    for run in runs {
        for operation in &run.history.operations {
            by_id.entry(operation.id).or_default().push((run, operation));
        }
    }
    by_id.into_iter().find_map(|(id, results)| {
        // A run that never invoked the operation ended early, which is not a difference between the systems.
        let (_, reference) = results.first().filter(|_| results.len() == runs.len())?;
        let statuses: Vec<CompletionStatus> = results
            .iter()
            .map(|(_, operation)| CompletionStatus::from_operation(operation))
            .collect();
        let same = results.iter().all(|(_, other)| {
            CompletionStatus::from_operation(other) == CompletionStatus::from_operation(reference)
                && other.outcome() == reference.outcome()
                && other.op == reference.op
        });
        (!same && predicate(id, &statuses)).then(|| OperationDifference {
            operation: id,
            client: reference.client,
            planned_ns: reference.planned_ns,
            results: results
                .iter()
                .map(|(run, operation)| ObservedResult::new(run, operation))
                .collect(),
        })
    })
}

impl CompletionStatus {
    fn from_operation(operation: &Operation) -> CompletionStatus {
        match operation.status {
            OperationStatus::Ok { .. } => CompletionStatus::Ok,
            OperationStatus::Fail => CompletionStatus::Fail,
            OperationStatus::Info => CompletionStatus::Info,
        }
    }
}

impl ObservedResult {
    fn new(run: &CompletedRun, operation: &Operation) -> ObservedResult {
        let request = run.requests.get(&operation.id);
        ObservedResult {
            system: run.outcome.system.clone(),
            op: operation.op,
            request: request.cloned(),
            status: CompletionStatus::from_operation(operation),
            outcome: operation.outcome().filter(|_| request.is_none()),
            by: operation.acknowledger().map(|by| run.trace.name(by.node).to_string()),
        }
    }
}

/// Returns the known limitations that `settings` declares for `system`. If the scenario has no expectations for
/// `system`, this function uses those of the system that `system` inherits from.
pub fn find_tolerance(settings: &RunSettings, system: System) -> Option<&SweepTolerance> {
    let inherited = || settings.expect.get(system.expectations_from());
    settings.expect.get(system.name()).or_else(inherited)?.tolerate.as_ref()
}

/// Describes each way in which `outcome` fails the scenario's expectations. A system that the scenario does not mention
/// is expected to be safe and live. An outcome holds only the system's name, so the system inherits known limitations only
/// if it is registered.
pub fn unmet_expectations(settings: &RunSettings, outcome: &RunOutcome) -> Vec<UnmetExpectation> {
    let system = &outcome.system;
    let default = SystemExpectation::default();
    let expected = settings.expect.get(system).unwrap_or(&default);

    let mut unmet = Vec::new();
    unmet.extend(unmet_safety(expected.safety, outcome));

    // Overload can explain anything except a safety violation.
    if outcome.overloaded {
        let is_unsafe = outcome.violations.iter().any(|violation| violation.check.is_safety());
        return if is_unsafe { unmet } else { Vec::new() };
    }

    let violation_of = |check| outcome.violations.iter().find(|violation| violation.check == check);
    let tolerance = system
        .parse()
        .map_or(expected.tolerate.as_ref(), |system| find_tolerance(settings, system));
    match (expected.strands_majority, violation_of(CheckName::ConnectedMajority)) {
        (false, Some(violation)) if tolerance.is_none_or(|known| known.unavailable_percent == 0) => {
            let description = format!("{system} was expected to stay available during faults");
            unmet.push(UnmetExpectation::contradicted_by(violation, description));
        }
        (true, None) => {
            let description =
                format!("{system} was expected to be unavailable despite a connected majority, but was available");
            unmet.push(UnmetExpectation::new(description));
        }
        _ => {}
    }

    if expected.safety == ExpectedSafety::Holds
        && let Some(violation) = violation_of(CheckName::CatchUp)
    {
        let description = format!("{system} was expected to keep its replicas up to date");
        unmet.push(UnmetExpectation::contradicted_by(violation, description));
    }
    if let Some(violation) = violation_of(CheckName::Reconfiguration) {
        let description = format!("{system} was expected to stay available while its members change");
        unmet.push(UnmetExpectation::contradicted_by(violation, description));
    }
    unmet.extend(unmet_liveness(expected, outcome));

    let missed_bounds = expected
        .availability
        .iter()
        .filter_map(|bound| describe_missed_bound(bound, outcome));
    unmet.extend(missed_bounds.map(UnmetExpectation::new));
    unmet
}

fn unmet_safety(expected: ExpectedSafety, outcome: &RunOutcome) -> Option<UnmetExpectation> {
    let system = &outcome.system;
    let violation = outcome.violations.iter().find(|violation| violation.check.is_safety());
    let has_split_brain = outcome
        .violations
        .iter()
        .any(|violation| violation.check == CheckName::SplitBrain);

    let missing = match (expected, violation) {
        (ExpectedSafety::Holds, Some(violation)) => {
            return Some(UnmetExpectation::contradicted_by(
                violation,
                format!("{system} was expected to be safe"),
            ));
        }
        (ExpectedSafety::SplitBrain, _) if !has_split_brain => "show a certified split-brain, but none was found",
        (ExpectedSafety::Violated, None) => "violate safety, but no violation was found",
        _ => return None,
    };
    Some(UnmetExpectation::new(format!("{system} was expected to {missing}")))
}

fn unmet_liveness(expected: &SystemExpectation, outcome: &RunOutcome) -> Option<UnmetExpectation> {
    let problem = match (expected.live, outcome.liveness) {
        (Some(true) | None, LivenessResult::Failed) => {
            "was expected to recover after the last fault, but did not do so in time"
        }
        (Some(true), LivenessResult::NotRequired) => {
            "was expected to be live, but liveness was not checked because the faults left no connected majority"
        }
        (Some(false), LivenessResult::Ok) => "was not expected to recover after the last fault, but did",
        _ => return None,
    };
    Some(UnmetExpectation::new(format!("{} {problem}", outcome.system)))
}

fn describe_missed_bound(bound: &AvailabilityBound, outcome: &RunOutcome) -> Option<String> {
    let (system, site) = (&outcome.system, &bound.site);
    let availability = |during: &str| {
        outcome.availability.iter().find(|availability| {
            availability.site == *site && availability.during == during && availability.served.offered > 0
        })
    };
    let Some(availability) = availability("faults") else {
        return Some(format!(
            "{system}: cannot check availability because no operation was offered at {site} while a fault was active"
        ));
    };
    let (in_time, offered) = (availability.served.served_in_time, availability.served.offered);
    let fraction = in_time as f64 / offered as f64;
    let measured = format!("{in_time} of {offered} offered ({:.1} %)", fraction * 100.0);
    match (bound.at_least, bound.at_most) {
        (Some(min), _) if fraction < min => Some(format!(
            "{system} was expected to serve at least {:.1} % of the operations at {site} in time while faults \
             were active, but served {measured}",
            min * 100.0
        )),
        (_, Some(max)) if fraction > max => Some(format!(
            "{system} was expected to serve at most {:.1} % of the operations at {site} in time while faults \
             were active, but served {measured}",
            max * 100.0
        )),
        _ => None,
    }
}
