//! Runs all checks on the output of a simulation and determines the verdict.

use super::counts::RunCounts;
use super::exit_causes::ExitCauses;
use super::findings::{FailedAssertion, InvalidResponse};
use super::inconclusive::fault_classification::skipped_faults;
use super::inconclusive::fault_status::{FaultResult, untested_kinds};
use super::inconclusive::{self, CheckInput, InconclusiveReason, UnmetRequirement};
use super::outcome::{CompletedRun, RunOutcome, ServerMessages};
use super::promised_properties::HistoryGaps;
use super::property_table::PropertyTable;
use super::recovery_checks::RecoveryResults;
use super::second_leaders::ConcurrentLeaders;
use super::unsupported_calls::reported_calls;
use super::{process_failures, promised_properties, warm_up_trial};
use crate::clients::ClientReport;
use crate::clients::attempt_log::{rejects_writes_at_followers, retried_operations};
use crate::metrics::write_outages;
use crate::plan::RunPlan;
use crate::systems::Observability;
use crate::systems::run_target::{RunOptions, RunTarget};
use crate::{RunError, metrics};
use schism_checks::history::{History, Operation, OperationStatus};
use schism_checks::leader_tenures::LeaderOverlap;
use schism_checks::repeated_update::RepeatedUpdates;
use schism_checks::split_brain::{SplitBrainParams, SplitBrainReport};
use schism_checks::workload::{HistoryInput, HistoryReport};
use schism_checks::{Certificate, CheckName, OperationNames, Seconds, Verdict, Violation};
use schism_faults::kinds::FaultKind;
use schism_faults::schedule::{Fault, Origin};
use schism_scenario::{CoveragePoint, RunSpec};
use schism_sim::executor::process_table::{NodeExit, NodePanic};
use schism_sim::sim::{SimOutput, SimulatorKind};
use schism_trace::kv::Key;
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{EventKind, Trace, digest};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Runs all checks on the output of a simulation and returns the checked run.
///
/// # Errors
/// Returns an error if the verifier rejects the witness of a linearizability violation.
pub fn check_run(
    spec: &RunSpec,
    target: &RunTarget,
    mut plan: RunPlan,
    output: SimOutput,
    history: History,
    clients: ClientReport,
    options: &RunOptions,
) -> Result<CompletedRun, RunError> {
    // A long warm-up has extended the time to recover.
    let rounded_recovery = Duration::from_millis(clients.recovery.whole_millis());
    plan.load.recovery = plan.load.recovery.max(rounded_recovery);
    let spec = as_executed(spec, &plan, &output);

    let input = CheckInput {
        spec: &spec,
        target,
        properties: target.cluster.properties(),
        plan: &plan,
        output: &output,
        history: &history,
        clients: &clients,
    };
    let results = input.run_checks(options)?;
    let split_brains = results.split_brains.clone();
    let concurrent_leaders = input.find_concurrent_leaders();
    let counts = input.count();
    let (outcome, reasons) = input.decide(results, &concurrent_leaders, &counts);
    let exits = input.explained_exits().cloned().collect();

    Ok(CompletedRun {
        spec,
        plan,
        outcome,
        message_faults: output.message_faults,
        role_names: target.cluster.role_names(),
        trace: output.trace,
        history,
        attempts: clients.attempts,
        final_reads: clients.final_reads,
        split_brains,
        concurrent_leaders,
        reasons,
        coverage: counts.coverage,
        bytes_between_nodes: output.bytes_between_nodes,
        has_named_processes: output.has_named_processes,
        exits,
        inputs: output.inputs,
        program_output: output.program_output,
    })
}

/// Returns `spec` with the faults and operations that the simulation has had.
fn as_executed(spec: &RunSpec, plan: &RunPlan, output: &SimOutput) -> RunSpec {
    let mut executed = spec.clone();
    // A service has its own executor, which is closest to `fast`.
    executed.settings.sim = Some(output.simulator.unwrap_or(SimulatorKind::Fast));
    executed.script.clone_from(&plan.load.script);
    executed.faults = plan.faults().to_vec();
    executed.reactions = spec.reactions.for_replay();
    executed.skipped_faults.extend(skipped_faults(output));
    executed
}

/// The results of the checks of the history.
#[derive(Default)]
struct HistoryResults {
    model: HistoryReport,
    gaps: HistoryGaps,
    split_brains: Vec<LeaderOverlap>,
    two_writers: Duration,
}

struct CheckResults {
    is_model_checked: bool,
    gaps: HistoryGaps,
    violations: Vec<Violation>,
    split_brains: Vec<LeaderOverlap>,
    two_writers: Duration,
    recovery: RecoveryResults,
}

impl CheckInput<'_> {
    /// Returns the outcome, and the reasons for which the run is inconclusive.
    fn decide(
        &self,
        results: CheckResults,
        leaders: &[ConcurrentLeaders],
        counts: &RunCounts,
    ) -> (RunOutcome, Vec<InconclusiveReason>) {
        // A run that has ended early cannot pass, and its later faults have not started.
        let faults = if self.clients.has_ended_early {
            Vec::new()
        } else {
            self.fault_evidence().results()
        };
        let mut reasons = self.inconclusive_reasons(&results, &faults, &counts.coverage);
        reasons.extend(self.find_untested_leader(leaders));

        let (mut table, missing_evidence) =
            promised_properties::list(self, results.gaps, &results.recovery.evidence, &faults);
        let no_violations = &[];
        table.apply(&missing_evidence, self.model_property(), no_violations);

        // The table always shows missing evidence. It is also a reason, unless too few acknowledgements explain it.
        let is_explained = reasons
            .iter()
            .any(|reason| reason.requirement == UnmetRequirement::Acknowledgements);
        if !is_explained {
            reasons.extend(missing_evidence);
        }

        let outcome = self.build_outcome(results, table, &reasons, &faults, counts);
        (outcome, reasons)
    }

    /// Returns a reason for each requirement that the run did not meet, and for each check that could not finish.
    fn inconclusive_reasons(
        &self,
        results: &CheckResults,
        faults: &[FaultResult],
        coverage: &BTreeMap<CoveragePoint, u64>,
    ) -> Vec<InconclusiveReason> {
        let mut reasons = if self.clients.has_ended_early {
            inconclusive::reasons_for_early_end(self, results.is_model_checked)
        } else {
            inconclusive::find_reasons(self, results.is_model_checked, faults, coverage)
        };
        reasons.extend(warm_up_trial::skipped_checks(&results.violations));

        if !results.recovery.is_majority_checked {
            let message = "not checked: the search for a connected majority reached its limit; use fewer nodes or \
                           fewer simultaneous link faults";
            let requirement = UnmetRequirement::Evidence(CheckName::ConnectedMajority);
            reasons.push(InconclusiveReason::new(requirement, message.to_owned()));
        }
        reasons
    }

    fn run_checks(&self, options: &RunOptions) -> Result<CheckResults, RunError> {
        let HistoryResults {
            model,
            gaps,
            split_brains,
            two_writers,
        } = self.check_history(options)?;
        let mut violations = model.violations;
        self.check_protocol(&mut violations);
        self.check_processes_and_assertions(&mut violations);

        let recovery = if self.clients.has_ended_early {
            self.retain_violations_of_prefix(&mut violations);
            RecoveryResults::for_early_end()
        } else {
            self.check_recovery(model.is_valid, &mut violations)
        };

        if self.clients.invalid_response.is_some() {
            // Clients discard an invalid response, so the system would seem to have given none.
            violations.retain(|violation| violation.check.is_safety());
        }
        Ok(CheckResults {
            is_model_checked: model.is_valid.is_some(),
            gaps,
            violations,
            split_brains,
            two_writers,
            recovery,
        })
    }

    /// Checks the history against the system's model.
    fn check_history(&self, options: &RunOptions) -> Result<HistoryResults, RunError> {
        let workload = self.target.cluster.workload();
        let input = HistoryInput {
            history: self.history,
            final_reads: &self.clients.final_reads,
            trace: &self.output.trace,
            names: self.operation_names(),
            budget: options.budget,
            needs_verification: true,
        };

        // A violation in the warm-up points to a wrong description of the system. The rest of the history then says
        // nothing about the system.
        let trial = warm_up_trial::check(workload, &input, &self.clients.warm_up_exchanges);
        if let Some(violation) = trial.map_err(RunError::invalid_witness)? {
            return Ok(HistoryResults {
                model: HistoryReport::from_violations(vec![violation]),
                ..HistoryResults::default()
            });
        }
        let mut model = workload.check(&input).map_err(RunError::invalid_witness)?;

        // Only a linearizable system promises a single writer. In any other, two writers are only measured.
        let mut split_brain = self.check_split_brain(&model.non_linearizable_keys);
        if workload.property() != CheckName::Linearizability {
            split_brain.violations.clear();
            split_brain.periods.clear();
        }

        let has_split_brain = !split_brain.violations.is_empty();

        // A valid history has no lost updates.
        let lost_updates = if model.is_valid == Some(false) {
            workload.find_lost_updates(&input, has_split_brain)
        } else {
            Some(Vec::new())
        };
        let gaps = HistoryGaps {
            is_loss_decided: lost_updates.is_some(),
            are_leaders_unknown: split_brain.are_leaders_unknown,
        };

        let mut causes = split_brain.violations;
        causes.extend(lost_updates.unwrap_or_default());
        model.violations.splice(0..0, causes);

        // A split-brain is already the explanation.
        if model.is_valid == Some(false) && !has_split_brain {
            let retried = retried_operations(&self.clients.attempts);
            if let Some(repeated) = RepeatedUpdates::find(workload, &input, &model, &retried) {
                repeated.add_to(&mut model.violations);
            }
        }
        Ok(HistoryResults {
            model,
            gaps,
            split_brains: split_brain.periods,
            two_writers: split_brain.two_writers,
        })
    }

    fn check_split_brain(&self, non_linearizable_keys: &BTreeSet<Key>) -> SplitBrainReport {
        let params = SplitBrainParams {
            non_linearizable_keys,
            is_in_scope: &|key, scope| self.target.cluster.is_in_scope(key, scope),
            rejects_writes_at_followers: rejects_writes_at_followers(&self.clients.attempts, self.history),
            names: self.operation_names(),
        };
        schism_checks::split_brain::check(self.history, &self.output.trace, &params)
    }

    pub(super) fn operation_names(&self) -> OperationNames {
        if self.uses_node_protocol() {
            OperationNames::WriteRead
        } else {
            OperationNames::PutGet
        }
    }

    /// Adds the violations of the rules of replication that the trace shows.
    fn check_protocol(&self, violations: &mut Vec<Violation>) {
        let trace = &self.output.trace;
        if self.uses_node_protocol() {
            let key_value_history = self.history.is_key_value().then_some(self.history);
            let broken_rules =
                schism_checks::raft::check_reported(trace, key_value_history, self.spec.report_options());
            // A broken rule comes first, because it explains what the clients saw.
            violations.splice(0..0, broken_rules);
        } else {
            violations.extend(schism_checks::raft::check(trace));
        }

        if self.properties.has_unique_terms {
            violations.extend(schism_checks::one_leader_per_term::check(trace));
        }
        violations.extend(schism_checks::lease_exclusivity::check(trace, self.first_clock_fault()));
        violations.extend(schism_checks::majority_durability::check(trace));
    }

    /// Adds the failures of processes and assertions, so that likely causes come first: the cluster's assertion, the
    /// test's assertions, an invalid response, the existing `violations`, and then the nodes' panics and exits.
    /// If a node has panicked by the time of the cluster's assertion, that assertion comes last instead.
    fn check_processes_and_assertions(&self, violations: &mut Vec<Violation>) {
        let all_nodes = self.plan.spec.topology.all_nodes();
        let (node_panics, test_panics): (Vec<NodePanic>, Vec<NodePanic>) = self
            .output
            .panics
            .iter()
            .cloned()
            .partition(|panic| all_nodes.contains(panic.host));
        let panic = process_failures::check_panics(self.output, &node_panics);
        let exit = process_failures::check_exits(&self.exit_causes());
        let test_failures = self.output.assertions.failure.iter().chain(&test_panics);

        *violations = test_failures
            .map(|failure| assertion_violation(failure, self.history))
            .chain(self.check_valid_response())
            .chain(std::mem::take(violations))
            .chain(panic)
            .chain(exit)
            .collect();
        self.check_cluster_assertion(&node_panics, violations);
    }

    /// Adds the cluster's failed assertion, if any: last if one of `node_panics` may have caused it, and otherwise first.
    fn check_cluster_assertion(&self, node_panics: &[NodePanic], violations: &mut Vec<Violation>) {
        let Some(failure) = self.target.cluster.failed_assertion() else {
            return;
        };
        let violation = assertion_violation(&failure, self.history);

        // A node's panic can poison a lock or leave a partial update, and so cause the assertion to fail.
        let is_consequence = node_panics.iter().any(|panic| panic.time <= failure.time);
        if is_consequence {
            violations.push(violation);
        } else {
            violations.insert(0, violation);
        }
    }

    /// Returns a violation for the first response that no correct system gives.
    fn check_valid_response(&self) -> Option<Violation> {
        let invalid = self.clients.invalid_response.as_ref()?;
        let is_in_warm_up = invalid.time == ScenarioTime::ZERO;
        let exchange = if is_in_warm_up {
            self.clients.warm_up_exchanges.last()
        } else {
            None
        };
        let finding = InvalidResponse {
            time: Seconds(invalid.time),
            message: invalid.message.clone(),
            exchanges: warm_up_trial::Exchanges::new(exchange),
        };

        // The certificate cites the same time and operations as that of a failed assertion would.
        let certificate = Certificate {
            finding: finding.into(),
            ..assertion_violation(invalid, self.history).certificate
        };
        Some(Violation {
            check: CheckName::ValidResponse,
            certificate,
        })
    }

    /// Keeps the violations that a run which ended early can prove.
    fn retain_violations_of_prefix(&self, violations: &mut Vec<Violation>) {
        violations.retain(|violation| violation.check.is_safety());

        // Without the final reads, a write may only seem to be lost.
        let has_final_reads = self.output.ended > self.plan.spec.quiet_period_start();
        if !has_final_reads {
            violations.retain(|violation| violation.check != CheckName::LostWrite);
        }
    }

    fn exit_causes(&self) -> ExitCauses<'_> {
        ExitCauses {
            output: self.output,
            spec: &self.plan.spec,
            history: self.history,
            absences: &self.clients.absences,
            recovery: self.plan.load.recovery,
        }
    }

    /// Returns the start time of the first clock fault, or `ScenarioTime::NEVER` if there is none.
    fn first_clock_fault(&self) -> ScenarioTime {
        let faults = &self.plan.spec.schedule.faults;
        let is_clock = |fault: u32| matches!(faults[fault as usize].kind, FaultKind::Clock(_));
        let mut events = self.output.trace.events.iter();
        let first = events.find(|event| matches!(event.kind, EventKind::FaultStart { fault, .. } if is_clock(fault)));
        first.map_or(ScenarioTime::NEVER, |event| event.time)
    }

    /// Computes the verdict and the metrics.
    fn build_outcome(
        &self,
        results: CheckResults,
        properties: PropertyTable,
        reasons: &[InconclusiveReason],
        faults: &[FaultResult],
        counts: &RunCounts,
    ) -> RunOutcome {
        let RunPlan { spec, load } = self.plan;
        let trace = &self.output.trace;
        let history = self.history;
        let violations = self.with_display_names(results.violations);

        let mut fault_kinds = BTreeSet::new();
        fault_kinds.extend(self.plan.faults().iter().map(|fault| fault.kind.id()));

        let early_end = self.clients.has_ended_early.then_some(self.output.ended);
        let scripted = self.scripted_history();
        let overlaps = schism_checks::leader_tenures::overlaps(trace);

        let mut outcome = RunOutcome {
            scenario: self.spec.settings.name.clone(),
            system: self.target.name.clone(),
            system_version: None,
            seed: spec.seed,
            sim: self.output.simulator,
            // `decide` sets the next four fields.
            verdict: Verdict::Inconclusive,
            inconclusive: Vec::new(),
            converged: None,
            linearizable: None,
            properties,
            model: self.model_property(),
            overloaded: false,
            ended_early: self.clients.has_ended_early,
            exits: self.explained_exits().map(describe_exit).collect(),
            unsupported_calls: reported_calls(self.output, &violations),
            hardware_randomness: self.output.limits.has_hardware_randomness,
            unmet_requirements: Vec::new(),
            liveness: results.recovery.liveness,
            digest: run_digest(trace, history),
            schedule_digest: schedule_digest(self.plan.faults()),
            script_digest: digest::compute(&load.script),
            acked: count_operations(&scripted, |status| matches!(status, OperationStatus::Ok { .. })),
            failed: count_operations(&scripted, |status| matches!(status, OperationStatus::Fail)),
            unknown: count_operations(&scripted, |status| matches!(status, OperationStatus::Info)),
            lost_acked_writes: count_lost_writes(&violations),
            conflicting_acks: schism_checks::split_brain::count_conflicting_acks(&violations),
            violations,
            leader_changes: schism_checks::leader_tenures::count_leader_changes(trace),
            leader_overlap_s: schism_checks::leader_tenures::total_duration(&overlaps).decimal_secs(),
            two_writers_s: results.two_writers.decimal_secs(),
            acks_by_node: schism_checks::leader_tenures::acks_by_node(&scripted, trace),
            availability: metrics::availability(&self.spec.settings, self.plan, history, early_end),
            recovered_ms: results.recovery.recovered_after.map(Duration::whole_millis),
            outages: write_outages::measure_outages(&spec.schedule, trace, history),
            simulated_s: self.output.ended.as_secs_f64(),
            tick_ms: spec.tick.whole_millis(),
            nodes: spec.topology.node_count,
            // `HostId::WORLD` is not a real host.
            hosts: spec.topology.host_count() - 1,
            counters: counts.events,
            server_messages: self.count_server_messages(),
            fault_kinds,
            untested_faults: untested_kinds(faults),
            untested_features: self.untested_features(),
            coverage: self.listed_coverage(&counts.coverage),
            sometimes: self.output.assertions.coverage.clone(),
            commands: self.output.commands.clone(),
            search_goals: self.search_goals(),
        };

        outcome.decide(reasons);
        schism_checks::sort_most_specific_first(&mut outcome.violations);
        outcome
    }

    /// Makes the certificates call clients and keys by the names that the scenario gives them.
    fn with_display_names(&self, mut violations: Vec<Violation>) -> Vec<Violation> {
        let names = &self.spec.settings.names;
        if names.is_empty() {
            return violations;
        }

        for Violation { certificate, .. } in &mut violations {
            let text = names.substitute(&certificate.to_string());
            certificate.finding = certificate.finding.with_text(text);
        }
        violations
    }

    /// The traffic of other systems is not counted, because it may consist of TCP segments instead of messages.
    fn count_server_messages(&self) -> Option<ServerMessages> {
        if self.properties.observability != Observability::NodeProtocol {
            return None;
        }
        metrics::count_server_messages(&self.output.trace, self.history)
    }

    /// Returns the exits that were intended or that a fault explains.
    pub(super) fn explained_exits(&self) -> impl Iterator<Item = &NodeExit> {
        self.output
            .exits
            .iter()
            .filter(|exit| self.exit_causes().is_explained(exit))
    }

    /// Returns the history of scripted operations only.
    fn scripted_history(&self) -> History {
        let mut scripted = self.history.clone();
        scripted.operations.retain(|operation| !self.plan.is_probe(operation));
        scripted
    }
}

fn count_operations(history: &History, has_status: fn(&OperationStatus) -> bool) -> u64 {
    history
        .operations
        .iter()
        .filter(|operation| has_status(&operation.status))
        .count() as u64
}

fn count_lost_writes(violations: &[Violation]) -> u64 {
    violations
        .iter()
        .filter(|violation| violation.check == CheckName::LostWrite)
        .count() as u64
}

fn describe_exit(exit: &NodeExit) -> String {
    format!(
        "{} at {}: {}",
        exit.host,
        schism_checks::format_seconds(exit.time),
        exit.reason
    )
}

/// Converts a failed assertion into a violation that refers to the last two operations before it.
fn assertion_violation(panic: &NodePanic, history: &History) -> Violation {
    // A scripted test can invoke an operation 1 ns after the current time.
    let earlier = history
        .operations
        .iter()
        .rev()
        .filter(|operation| operation.start <= panic.time + Duration::from_nanos(1));
    let operations = earlier.take(2).map(|operation| operation.id).collect();

    let finding = FailedAssertion {
        time: Seconds(panic.time),
        message: panic.message.clone(),
    };
    let certificate = Certificate {
        finding: finding.into(),
        operations,
        at: Some(panic.time),
        ..Certificate::default()
    };
    Violation {
        check: CheckName::Assertion,
        certificate,
    }
}

/// Computes the digest of what happened in a run. It leaves out the results of the checks, so that a change to a check or
/// to its wording does not make a recording diverge.
fn run_digest(trace: &Trace, history: &History) -> digest::Digest {
    let mut hasher = digest::DigestHasher::default();
    hasher.add(&trace.names);
    for event in &trace.events {
        hasher.add(event);
    }
    for operation in &history.operations {
        // The request of another model follows from these fields, and the trace has the hash of its response.
        let Operation {
            id,
            client,
            request_id,
            op,
            call: _,
            planned,
            start,
            end,
            status,
            attempts,
        } = operation;
        hasher.add(&(id, client, request_id, op, planned, start, end, status, attempts));
    }
    hasher.finish()
}

/// Computes the digest of `faults`, without their origins.
fn schedule_digest(faults: &[Fault]) -> digest::Digest {
    let faults: Vec<Fault> = faults
        .iter()
        .map(|fault| fault.clone().with_origin(Origin::Listed))
        .collect();

    // Hash the JSON form, because postcard cannot encode flattened fields.
    digest::compute(&serde_json::to_string(&faults).expect("faults should serialize to JSON"))
}
