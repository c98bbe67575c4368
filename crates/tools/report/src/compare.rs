//! Differential testing: runs several systems with the same fault schedule and client script.
//!
//! Because only the system varies, the first operation with a different result shows where the designs diverge. Two
//! kinds of difference are reported:
//!
//! * *availability*: one system acknowledged the operation and another did not.
//! * *safety*: the results differ **and** the operation is evidence in a safety violation. A different result alone is
//!   not an error, because concurrent writes may be ordered either way and the systems have different latencies.

use schism_checks::history::{Operation, OperationStatus};
use schism_checks::{Certificate, CheckName, Verdict, Violation};
use schism_run::generator::generate_for_all;
use schism_run::metrics::fault_spans::fault_spans;
use schism_run::{
    CompletedRun, LivenessResult, RunError, RunHooks, RunOptions, RunOutcome, System, execute_with_hooks,
};
use schism_scenario::{
    AvailabilityBound, ExpectedSafety, RunInput, RunSettings, RunSpec, SweepTolerance, SystemExpectation, find_built_in,
};
use schism_trace::kv::{self, Op};
use schism_trace::time::ScenarioTime;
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
    /// What was expected, and what happened instead unless there is a certificate. If the scenario has no expectation for
    /// the system, this is the violation.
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
    /// The scheduled start time.
    #[serde(rename = "planned_ns")]
    pub planned: ScenarioTime,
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
    /// The request that was sent for `op`, unless the system is a key-value store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The completion status.
    pub status: CompletionStatus,
    /// The response of a key-value store, if the operation was acknowledged.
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
/// Returns the error of the first system that cannot be run. See [`run`](schism_run::run()).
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
    let safety_evidence: BTreeSet<u32> = runs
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
            for reason in &run.outcome.inconclusive {
                inconclusive.push(format!("{}: {reason}", run.outcome.system));
            }
        }
    }

    let first_availability_difference = first_difference(&runs, |_id, statuses| is_partly_acknowledged(statuses));
    let first_safety_difference = first_difference(&runs, |id, _statuses| safety_evidence.contains(&id));
    SystemComparison {
        first_availability_difference,
        first_safety_difference,
        as_expected: unexpected.is_empty() && runs.iter().all(|run| run.outcome.verdict != Verdict::Inconclusive),
        unexpected,
        inconclusive,
        runs,
    }
}

/// Returns `true` if some systems acknowledged an operation and others did not.
fn is_partly_acknowledged(statuses: &[CompletionStatus]) -> bool {
    statuses.contains(&CompletionStatus::Ok) && statuses.iter().any(|status| *status != CompletionStatus::Ok)
}

/// Returns the host to which each role target resolved, in the order in which the faults started.
pub fn resolved_role_targets(run: &CompletedRun) -> Vec<ResolvedRoleTarget> {
    let mut targets = Vec::new();
    for (fault, span) in fault_spans(&run.trace) {
        for role in run.plan.faults()[fault].kind.roles() {
            if let Some(host) = span.role_holders.get(role) {
                targets.push(ResolvedRoleTarget {
                    fault: fault as u32,
                    target: role.name().to_owned(),
                    host: run.trace.name(host).to_owned(),
                });
            }
        }
    }
    targets
}

/// Returns the first operation that has different results and matches `predicate`.
fn first_difference(
    runs: &[CompletedRun],
    predicate: impl Fn(u32, &[CompletionStatus]) -> bool,
) -> Option<OperationDifference> {
    for (id, results) in operations_by_id(runs) {
        // A run that never invoked the operation ended early, which is not a difference between the systems.
        if results.len() != runs.len() {
            continue;
        }

        let (_, reference) = results[0];
        if results.iter().all(|(_, other)| have_same_result(reference, other)) {
            continue;
        }

        let statuses: Vec<CompletionStatus> = results
            .iter()
            .map(|(_, operation)| CompletionStatus::from_operation(operation))
            .collect();
        if predicate(id, &statuses) {
            return Some(OperationDifference {
                operation: id,
                client: reference.client,
                planned: reference.planned,
                results: results
                    .iter()
                    .map(|(run, operation)| ObservedResult::new(run, operation))
                    .collect(),
            });
        }
    }
    None
}

/// Groups the operations of all `runs` by ID, each with its run.
fn operations_by_id(runs: &[CompletedRun]) -> BTreeMap<u32, Vec<(&CompletedRun, &Operation)>> {
    let mut by_id: BTreeMap<u32, Vec<(&CompletedRun, &Operation)>> = BTreeMap::new();
    for run in runs {
        for operation in &run.history.operations {
            by_id.entry(operation.id).or_default().push((run, operation));
        }
    }
    by_id
}

fn have_same_result(a: &Operation, b: &Operation) -> bool {
    CompletionStatus::from_operation(a) == CompletionStatus::from_operation(b)
        && a.outcome() == b.outcome()
        && a.op == b.op
        && a.call == b.call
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
        let request = operation.call.as_ref().map(|call| &call.text);
        ObservedResult {
            system: run.outcome.system.clone(),
            op: operation.op,
            request: request.cloned(),
            status: CompletionStatus::from_operation(operation),
            outcome: if request.is_none() { operation.outcome() } else { None },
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

/// Returns `true` if the scenario has an expectation for the run's system. Without one, the run is an experiment, and
/// reports do not call its result expected or unexpected.
pub fn has_expectation(run: &CompletedRun) -> bool {
    run.spec.settings.expect.contains_key(&run.outcome.system)
}

/// Describes each way in which `outcome` fails the scenario's expectations. For a system that the scenario does not
/// mention, that is its first violation.
pub fn unmet_expectations(settings: &RunSettings, outcome: &RunOutcome) -> Vec<UnmetExpectation> {
    let system = &outcome.system;
    let Some(expected) = settings.expect.get(system) else {
        return first_counted_violation(settings, outcome).into_iter().collect();
    };

    let safety = unmet_safety(expected.safety, outcome);
    if outcome.overloaded {
        // Overload can explain anything except a safety violation.
        let has_safety_violation = outcome.safety_violations().next().is_some();
        return match safety {
            Some(unmet) if has_safety_violation => vec![unmet],
            _ => Vec::new(),
        };
    }

    let mut unmet = vec![
        safety,
        unmet_majority(expected, tolerates_unavailability(settings, system), outcome),
        unmet_catch_up(expected, outcome),
        unmet_reconfiguration(outcome),
        unmet_liveness(expected, outcome),
    ];
    for bound in &expected.availability {
        unmet.push(describe_missed_bound(bound, outcome).map(UnmetExpectation::new));
    }
    unmet.into_iter().flatten().collect()
}

/// Returns the most specific violation that neither overload nor a known limitation explains.
fn first_counted_violation(settings: &RunSettings, outcome: &RunOutcome) -> Option<UnmetExpectation> {
    let system = &outcome.system;
    let Violation { check, certificate } = outcome.violations.iter().find(|violation| {
        let is_tolerated =
            violation.check == CheckName::ConnectedMajority && tolerates_unavailability(settings, system);
        violation.check.is_safety() || !(outcome.overloaded || is_tolerated)
    })?;
    Some(UnmetExpectation::new(format!(
        "{system}, {}: {certificate}",
        check.name()
    )))
}

/// Returns whether `system` is known to be unavailable in some runs despite a connected majority. Only a registered system
/// inherits known limitations, because an outcome holds only its name.
fn tolerates_unavailability(settings: &RunSettings, system: &str) -> bool {
    let tolerance = match system.parse() {
        Ok(registered) => find_tolerance(settings, registered),
        Err(_) => settings
            .expect
            .get(system)
            .and_then(|expected| expected.tolerate.as_ref()),
    };
    tolerance.is_some_and(|known| known.unavailable_percent > 0)
}

fn find_violation(outcome: &RunOutcome, check: CheckName) -> Option<&Violation> {
    outcome.violations.iter().find(|violation| violation.check == check)
}

/// Compares the result of `connected_majority` with the expectation, which may be that it fails.
fn unmet_majority(expected: &SystemExpectation, is_tolerated: bool, outcome: &RunOutcome) -> Option<UnmetExpectation> {
    let system = &outcome.system;
    match find_violation(outcome, CheckName::ConnectedMajority) {
        Some(violation) if !expected.strands_majority && !is_tolerated => {
            let description = format!("{system} was expected to stay available during faults");
            Some(UnmetExpectation::contradicted_by(violation, description))
        }
        None if expected.strands_majority => {
            let description =
                format!("{system} was expected to be unavailable despite a connected majority, but was available");
            Some(UnmetExpectation::new(description))
        }
        _ => None,
    }
}

fn unmet_catch_up(expected: &SystemExpectation, outcome: &RunOutcome) -> Option<UnmetExpectation> {
    if expected.safety != ExpectedSafety::Holds {
        return None;
    }

    let violation = find_violation(outcome, CheckName::CatchUp)?;
    let description = format!("{} was expected to keep its replicas up to date", outcome.system);
    Some(UnmetExpectation::contradicted_by(violation, description))
}

fn unmet_reconfiguration(outcome: &RunOutcome) -> Option<UnmetExpectation> {
    let violation = find_violation(outcome, CheckName::Reconfiguration)?;
    let system = &outcome.system;
    let description = format!("{system} was expected to stay available while its members change");
    Some(UnmetExpectation::contradicted_by(violation, description))
}

fn unmet_safety(expected: ExpectedSafety, outcome: &RunOutcome) -> Option<UnmetExpectation> {
    let system = &outcome.system;
    let violation = outcome.violations.iter().find(|violation| violation.check.is_safety());
    let has_split_brain = find_violation(outcome, CheckName::SplitBrain).is_some();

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

/// Returns the bounds on the availability of `system` that the user has set. Those of a built-in scenario describe the
/// runs that `compare` shows, and do not count.
pub fn required_availability(settings: &RunSettings, system: &str) -> Vec<AvailabilityBound> {
    let bounds_in = |settings: &RunSettings| {
        let expectation = settings.expect.get(system);
        expectation.map_or(Vec::new(), |expectation| expectation.availability.clone())
    };

    let bounds = bounds_in(settings);
    let built_in = find_built_in(&settings.name);
    if built_in.is_some_and(|built_in| bounds_in(&built_in.settings) == bounds) {
        return Vec::new();
    }
    bounds
}

/// Describes the first of `bounds` that a run misses, if it has otherwise passed.
pub fn find_missed_bound(bounds: &[AvailabilityBound], outcome: &RunOutcome) -> Option<String> {
    if outcome.verdict != Verdict::Pass {
        return None;
    }

    // A swarm may have generated a cluster without the site.
    let has_site = |bound: &&AvailabilityBound| outcome.availability.iter().any(|row| row.site == bound.site);
    let mut applicable = bounds.iter().filter(has_site);
    applicable.find_map(|bound| describe_missed_bound(bound, outcome))
}

/// Describes how the share of operations that a site served in time during the faults misses `bound`, if it does.
fn describe_missed_bound(bound: &AvailabilityBound, outcome: &RunOutcome) -> Option<String> {
    let system = &outcome.system;
    let site = &bound.site;

    let mut rows = outcome.availability.iter();
    let Some(row) = rows.find(|row| row.site == *site && row.during == "faults" && row.served.offered > 0) else {
        return Some(format!(
            "{system}: cannot check availability because no operation was offered at {site} while a fault was active"
        ));
    };

    let in_time = row.served.served_in_time;
    let offered = row.served.offered;
    let fraction = in_time as f64 / offered as f64;
    let measured = format!("{in_time} of {offered} offered ({:.1} %)", fraction * 100.0);

    let describe = |relation: &str, limit: f64| {
        format!(
            "{system} was expected to serve {relation} {:.1} % of the operations at {site} in time while faults \
             were active, but served {measured}",
            limit * 100.0
        )
    };
    match (bound.at_least, bound.at_most) {
        (Some(min), _) if fraction < min => Some(describe("at least", min)),
        (_, Some(max)) if fraction > max => Some(describe("at most", max)),
        _ => None,
    }
}
