//! Runs all checks on the output of a simulation and determines the verdict.

use super::connected_majorities::SearchLimitReached;
use super::data_loss::DataLoss;
use super::exit_causes::ExitCauses;
use super::findings::{ExplainedOutage, FailedAssertion, InvalidResponse, NonLinearizable, UnservingNode};
use super::inconclusive::fault_status::{FaultResult, skipped_faults, untested_kinds};
use super::inconclusive::{self, CheckInput, InconclusiveReason, UnmetRequirement};
use super::outcome::{CompletedRun, LivenessResult, RunOutcome};
use super::promised_properties::{self, RecoveryEvidence};
use super::property_table::PropertyTable;
use super::{connected_majorities, process_failures, warm_up_trial};
use crate::check::raft::reconfiguration::{self, ReconfigurationParams};
use crate::check::{self, Certificate, CheckName, OperationNames, Seconds, Verdict, Violation, linearizability};
use crate::clients::ClientReport;
use crate::executor::process_table::{NodeExit, NodePanic};
use crate::fault::kinds::FaultKind;
use crate::fault::schedule::{Fault, Origin};
use crate::history::{History, OperationStatus};
use crate::metrics;
use crate::metrics::{coverage_counts, write_outages};
use crate::plan::RunPlan;
use crate::run::RunError;
use crate::scenario::{CoveragePoint, RunSpec};
use crate::sim::{SimOutput, SimulatorKind};
use crate::systems::PromisedAvailability;
use crate::systems::target_and_checker::{ModelCheckResult, RunOptions, RunTarget};
use crate::trace::{EventKind, HostId, Trace, digest};
use std::collections::BTreeMap;

/// The time in which a cluster must have a stable leader after a membership change, as a multiple of the maximum
/// election timeout. It allows for the lease of a removed leader, and for a split vote.
const RECONFIGURATION_ELECTION_TIMEOUTS: u64 = 4;

/// Runs all checks on the output of a simulation and returns the checked run.
///
/// # Errors
/// Returns an error if the verifier rejects the witness of a linearizability violation.
pub fn check_run(
    spec: &RunSpec,
    target: &RunTarget,
    mut plan: RunPlan,
    (output, history, clients): (SimOutput, History, ClientReport),
    options: &RunOptions,
) -> Result<CompletedRun, RunError> {
    plan.load.recovery_ms = plan.load.recovery_ms.max(clients.recovery_ns / 1_000_000);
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
    let coverage = input.count_coverage_points();

    // A run that has ended early cannot pass, and its later faults have not started.
    let faults = if clients.has_ended_early {
        Vec::new()
    } else {
        input.fault_evidence().results()
    };
    let mut reasons = if clients.has_ended_early {
        inconclusive::reasons_for_early_end(&input, results.is_model_checked)
    } else {
        inconclusive::find_reasons(&input, results.is_model_checked, &faults, &coverage)
    };
    reasons.extend(warm_up_trial::skipped_checks(&results.violations));
    if !results.is_majority_checked {
        let message = "not checked: the search for a connected majority reached its limit; use fewer nodes or fewer \
                       simultaneous link faults";
        let requirement = UnmetRequirement::Evidence(CheckName::ConnectedMajority);
        reasons.push(InconclusiveReason::new(requirement, message.to_owned()));
    }

    let (mut table, unsupported) = promised_properties::list(&input, &results.evidence, &faults);
    // Too few acknowledgements already explain why evidence is missing.
    let is_explained = reasons
        .iter()
        .any(|reason| reason.requirement == UnmetRequirement::Acknowledgements);
    table.apply(&unsupported, input.model_property(), &[]);
    reasons.extend(unsupported.into_iter().filter(|_| !is_explained));

    let outcome = input.build_outcome(results, table, &reasons, &faults, coverage);
    let exits = input.explained_exits().cloned().collect();
    let has_named_processes = output.has_named_processes;
    let SimOutput {
        trace,
        message_faults,
        bytes_between_nodes,
        inputs,
        program_output,
        ..
    } = output;

    let (mut requests, mut responses) = (BTreeMap::new(), BTreeMap::new());
    for operation in history.operations.iter().filter(|_| target.checker.is_some()) {
        if let Some(text) = target
            .cluster
            .describe_operation(operation.id, operation.op, operation.outcome())
        {
            requests.insert(operation.id, text.request);
            responses.extend(text.response.map(|response| (operation.id, format!("{response:.200}"))));
        }
    }
    Ok(CompletedRun {
        spec,
        plan,
        outcome,
        message_faults,
        trace,
        history,
        attempts: Vec::new(),
        requests,
        responses,
        reasons,
        bytes_between_nodes,
        has_named_processes,
        exits,
        inputs,
        program_output,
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

struct CheckResults {
    is_model_checked: bool,
    is_majority_checked: bool,
    evidence: RecoveryEvidence,
    violations: Vec<Violation>,
    liveness: LivenessResult,
    recovered_ms: Option<u64>,
}

impl CheckInput<'_> {
    fn run_checks(&self, options: &RunOptions) -> Result<CheckResults, RunError> {
        let (history, trace) = (self.history, &self.output.trace);
        let ModelCheckResult {
            linearizable,
            mut violations,
        } = match &self.target.checker {
            Some(checker) if self.clients.has_ended_early && !checker.accepts_prefix() => ModelCheckResult::default(),
            Some(checker) => checker
                .check(history, options.budget)
                .map_err(RunError::invalid_witness)?,
            None => {
                let report = linearizability::check(history, options.budget);
                linearizability::verify::verify_violations(history, &report).map_err(RunError::invalid_witness)?;
                let trial = warm_up_trial::check(history, &self.clients.warm_up_exchanges, options.budget);
                // If the description of a system is wrong, the rest of the history says nothing about the system.
                let is_linearizable = if trial.is_some() {
                    Some(false)
                } else {
                    report.is_linearizable()
                };
                let names = if self.uses_node_protocol() {
                    OperationNames::WriteRead
                } else {
                    OperationNames::PutGet
                };
                let violations = trial.map_or_else(
                    || client_visible_violations(history, trace, &report, names),
                    |found| vec![found],
                );
                ModelCheckResult {
                    linearizable: is_linearizable,
                    violations,
                }
            }
        };
        if self.uses_node_protocol() {
            // A broken rule comes first, because it explains what the clients saw.
            let history = self.target.checker.is_none().then_some(history);
            violations.splice(
                0..0,
                check::raft::check_reported(trace, history, self.spec.settings.requires_raft_state),
            );
        } else {
            violations.extend(check::raft::check(trace));
        }
        if self.properties.has_unique_terms {
            violations.extend(check::one_leader_per_term::check(trace));
        }
        violations.extend(check::lease_exclusivity::check(trace, self.first_clock_fault_ns()));
        violations.extend(check::majority_durability::check(trace));
        let all_nodes = self.plan.spec.topology.all_nodes();
        let (node_panics, test_panics): (Vec<NodePanic>, Vec<NodePanic>) = self
            .output
            .panics
            .iter()
            .cloned()
            .partition(|panic| all_nodes.contains(panic.host));
        violations.extend(process_failures::check_panics(self.output, &node_panics));
        violations.extend(process_failures::check_exits(&self.exit_causes()));
        violations.splice(0..0, self.check_valid_response());
        // Report the test's own assertion failures first.
        violations.splice(
            0..0,
            test_panics.iter().map(|panic| assertion_violation(panic, history)),
        );
        violations.splice(
            0..0,
            self.output
                .assertions
                .failure
                .iter()
                .map(|failure| assertion_violation(failure, history)),
        );
        if let Some(panic) = self.target.cluster.failed_assertion() {
            // A node's panic can poison a lock or leave a partial update, and so cause the assertion to fail.
            let is_consequence = node_panics.iter().any(|node_panic| node_panic.t_ns <= panic.t_ns);
            violations.insert(
                if is_consequence { violations.len() } else { 0 },
                assertion_violation(&panic, history),
            );
        }
        if self.clients.has_ended_early {
            return Ok(self.results_of_prefix(linearizable, violations));
        }

        let loss = DataLoss::new(&self.plan.spec, self.output, self.clients.replaced_nodes);
        let catch_up = self.catch_up_params(&loss);
        violations.extend(check::follower_catch_up::check(history, trace, &catch_up));
        let majorities = self.check_connected_majority(&mut violations);
        let requirement = self.liveness_requirement();
        let is_majority_checked = majorities.is_ok() && requirement.is_ok();
        let (liveness, served_clients, recovered_ms) =
            self.check_liveness(requirement.unwrap_or(None), &loss, &mut violations);
        let settled_changes = self.check_reconfiguration(&mut violations);
        if self.clients.invalid_response.is_some() {
            // Clients discard an invalid response, so the system would seem to have given none.
            violations.retain(|violation| violation.check.is_safety());
        }
        let evidence = RecoveryEvidence {
            served_clients,
            settled_changes,
            majorities: majorities.unwrap_or(0),
            has_idle_period: catch_up.required
                && check::follower_catch_up::first_idle_period(history, trace, &catch_up).is_some(),
            conforms_to_model: linearizable == Some(true) && self.clients.invalid_response.is_none(),
        };
        let is_model_checked = linearizable.is_some();
        Ok(CheckResults {
            is_model_checked,
            is_majority_checked,
            evidence,
            violations,
            liveness,
            recovered_ms,
        })
    }

    /// Returns a violation for the first response that no correct system gives.
    fn check_valid_response(&self) -> Option<Violation> {
        let invalid = self.clients.invalid_response.as_ref()?;
        let exchange = if invalid.t_ns == 0 {
            self.clients.warm_up_exchanges.last()
        } else {
            None
        };
        let finding = InvalidResponse {
            time: Seconds(invalid.t_ns),
            message: invalid.message.clone(),
            exchanges: warm_up_trial::Exchanges::new(exchange),
        };

        let certificate = Certificate {
            finding: finding.into(),
            ..assertion_violation(invalid, self.history).certificate
        };
        Some(Violation {
            check: CheckName::ValidResponse,
            certificate,
        })
    }

    /// Returns the results of a run that ended early, which shows nothing about recovery.
    fn results_of_prefix(&self, linearizable: Option<bool>, mut violations: Vec<Violation>) -> CheckResults {
        // Without the final reads, a write may only seem to be lost.
        let has_final_reads = self.output.ended_ns > self.plan.spec.quiet_period_start_ns();
        violations
            .retain(|Violation { check, .. }| check.is_safety() && (has_final_reads || *check != CheckName::LostWrite));
        let served_clients = Err("the run ended early");
        let evidence = RecoveryEvidence {
            served_clients,
            settled_changes: 0,
            majorities: 0,
            has_idle_period: false,
            conforms_to_model: false,
        };
        let (is_model_checked, liveness) = (linearizable.is_some(), LivenessResult::NotRequired);
        CheckResults {
            is_model_checked,
            is_majority_checked: true,
            evidence,
            violations,
            liveness,
            recovered_ms: None,
        }
    }

    /// Counts the coverage points that can be observed for the system.
    fn count_coverage_points(&self) -> BTreeMap<CoveragePoint, u64> {
        let (spec, trace) = (&self.plan.spec, &self.output.trace);
        let mut coverage = coverage_counts::count_coverage_points(spec, trace, self.history);
        coverage.insert(
            CoveragePoint::NodeStopped,
            process_failures::count_own_stops(self.output, spec.tick_ms * 1_000_000),
        );
        if !self.properties.exposes_state
            && !trace
                .events
                .iter()
                .any(|event| matches!(event.kind, EventKind::Append { .. }))
        {
            coverage.retain(|point, hits| *hits > 0 || !coverage_counts::LOG_POINTS.contains(point));
        }
        coverage
    }

    fn exit_causes(&self) -> ExitCauses<'_> {
        ExitCauses {
            output: self.output,
            spec: &self.plan.spec,
            history: self.history,
            absences: &self.clients.absences,
            recovery_ns: self.plan.load.recovery_ms * 1_000_000,
        }
    }

    /// Returns the start time of the first clock fault, or `u64::MAX` if there is none.
    fn first_clock_fault_ns(&self) -> u64 {
        let faults = &self.plan.spec.schedule.faults;
        let is_clock = |fault: u32| matches!(faults[fault as usize].kind, FaultKind::Clock(_));
        let mut events = self.output.trace.events.iter();
        let first = events.find(|event| matches!(event.kind, EventKind::FaultStart { fault, .. } if is_clock(fault)));
        first.map_or(u64::MAX, |event| event.t_ns)
    }

    fn catch_up_params(&self, loss: &DataLoss) -> check::follower_catch_up::CatchUpParams {
        let RunPlan { spec, load } = self.plan;
        check::follower_catch_up::CatchUpParams {
            last_fault_end_ns: spec.timeline().last_end_ns().unwrap_or(0),
            limit_ns: load.recovery_ms * 1_000_000,
            // External programs do not report which entries they have applied.
            required: spec.schedule.all_faults_end() && loss.has_intact_quorum && !self.uses_node_protocol(),
            excused: loss.stopped,
        }
    }

    /// Checks the availability during membership changes if the scenario requires it, and returns the number of changes
    /// that were examined.
    fn check_reconfiguration(&self, violations: &mut Vec<Violation>) -> usize {
        if !self.spec.settings.requires_available_reconfiguration {
            return 0;
        }

        let timing = &self.spec.settings.timing;
        let other_faults = self
            .plan
            .faults()
            .iter()
            .filter(|fault| !matches!(fault.kind, FaultKind::Membership(_)));
        let healthy_until_ms = other_faults
            .map(|fault| fault.at_ms)
            .min()
            .unwrap_or(timing.duration_ms);
        let params = ReconfigurationParams {
            settle_ns: RECONFIGURATION_ELECTION_TIMEOUTS * timing.election_max_ms * 1_000_000,
            // Lost or late messages can also depose a leader.
            healthy_until_ns: if self.output.message_faults.is_empty() {
                healthy_until_ms * 1_000_000
            } else {
                0
            },
        };

        let report = reconfiguration::check(&self.output.trace, &params);
        violations.extend(report.violation);
        report.settled_changes
    }

    /// Returns the largest delay that does not make a link or a node unhealthy, in nanoseconds.
    fn negligible_delay_ns(&self) -> u64 {
        let timing = &self.spec.settings.timing;
        timing.election_min_ms.min(timing.attempt_timeout_ms) * 1_000_000
            / connected_majorities::NEGLIGIBLE_DELAY_DIVISOR
    }

    /// Returns the host of each client.
    fn client_hosts(&self) -> Vec<HostId> {
        let sites = self.spec.settings.client_sites().into_iter();
        sites
            .filter_map(|site| self.plan.spec.topology.sites[site].client_host)
            .collect()
    }

    /// Checks that a connected majority makes progress, and returns the number of such majorities.
    fn check_connected_majority(&self, violations: &mut Vec<Violation>) -> Result<usize, SearchLimitReached> {
        if self.properties.availability != PromisedAvailability::WithMajority {
            return Ok(0);
        }
        let election_ms = self
            .properties
            .election_timeout
            .map(|timeout| timeout.as_millis() as u64);
        let limit_ns = self.spec.settings.majority_limit_ms(election_ms) * 1_000_000;
        let (slack_ns, trace) = (self.negligible_delay_ns(), &self.output.trace);
        let mut majorities =
            connected_majorities::find_connected_majorities(&self.plan.spec, trace, limit_ns, slack_ns)?;
        // A node that has just restarted may need as long as at its first start.
        majorities.retain_mut(|majority| {
            let restarts = trace
                .events
                .iter()
                .filter(|event| event.kind == EventKind::Start && event.t_ns > 0);
            let restarts =
                restarts.filter(|event| majority.nodes.contains(event.host) && event.t_ns <= majority.from_ns);
            majority.from_ns = restarts
                .map(|event| event.t_ns + self.clients.warm_up_ns)
                .fold(majority.from_ns, u64::max);
            majority.until_ns > majority.from_ns + limit_ns
        });
        let params = check::majority_availability::ConnectedMajorityParams {
            majorities: &majorities,
            client_hosts: &self.client_hosts(),
            limit_ns,
        };
        let Some(mut violation) = check::majority_availability::check(self.history, &self.output.trace, &params) else {
            return Ok(majorities.len());
        };
        let Certificate {
            finding,
            since_ns,
            at_ns,
            ..
        } = &mut violation.certificate;
        let slow_leader = since_ns.zip(*at_ns).and_then(|(from_ns, until_ns)| {
            connected_majorities::describe_faulty_leader(&self.plan.spec, &self.output.trace, from_ns, until_ns)
        });
        if let Some(cause) = slow_leader {
            *finding = ExplainedOutage {
                outage: finding.clone(),
                cause,
            }
            .into();
        }
        violations.push(violation);
        Ok(majorities.len())
    }

    /// Returns the clients that must be served under a fault that never ends, or `None` if there is no such fault, the
    /// system does not promise this, or no connected majority remains.
    fn liveness_requirement(&self) -> Result<Option<Vec<u32>>, SearchLimitReached> {
        let spec = &self.plan.spec;
        if spec.schedule.all_faults_end() || self.properties.availability == PromisedAvailability::AfterFaults {
            return Ok(None);
        }
        let hosts = connected_majorities::find_final_clients(spec, &self.output.trace, self.negligible_delay_ns())?;
        let clients = (0..).zip(self.client_hosts());
        Ok(hosts.map(|hosts| {
            clients
                .filter(|(_, host)| hosts.contains(*host))
                .map(|(client, _)| client)
                .collect()
        }))
    }

    /// Checks recovery after the faults. Also returns [`RecoveryEvidence::served_clients`] and the time to recover.
    fn check_liveness(
        &self,
        majority_clients: Option<Vec<u32>>,
        loss: &DataLoss,
        violations: &mut Vec<Violation>,
    ) -> (LivenessResult, Result<usize, &'static str>, Option<u64>) {
        let RunPlan { spec, load } = self.plan;
        let expected = self
            .spec
            .settings
            .expect
            .get(&self.target.name)
            .and_then(|expectation| expectation.live);
        let majority_clients = majority_clients.filter(|_| expected.is_none());
        let required =
            expected.unwrap_or(spec.schedule.all_faults_end() && loss.has_intact_quorum || majority_clients.is_some());
        let majority_history = majority_clients.as_ref().map(|clients| {
            let mut history = self.history.clone();
            history
                .operations
                .retain(|operation| clients.contains(&operation.client));
            history
        });
        let params = check::liveness_after_faults::LivenessParams {
            last_fault_end_ns: spec.quiet_period_start_ns(),
            limit_ns: load.recovery_ms * 1_000_000,
            clients: majority_clients
                .as_ref()
                .map_or(load.client_count(), |clients| clients.len() as u32),
            required,
            has_permanent_fault: majority_clients.is_some(),
            excused: loss.stopped,
        };
        let history = majority_history.as_ref().unwrap_or(self.history);
        let report = check::liveness_after_faults::check(history, &self.output.trace, &params);
        let damaged = loss.damaged.union(self.clients.absent_nodes);
        let failed_start = process_failures::check_starts(self.output, report.live, damaged).filter(|_| required);
        // If no client is served, that says more than a list of all nodes.
        let unserving = self
            .clients
            .unserving_nodes
            .iter()
            .find(|(node, _)| !damaged.contains(*node))
            .filter(|_| report.live)
            .map(|(node, problem)| {
                let finding = UnservingNode {
                    node: *node,
                    recovery_ms: load.recovery_ms,
                    problem: problem.clone(),
                };
                let at_ns = Some(params.last_fault_end_ns + params.limit_ns);
                let certificate = Certificate {
                    finding: finding.into(),
                    nodes: vec![*node],
                    at_ns,
                    ..Certificate::default()
                };
                Violation {
                    check: CheckName::Liveness,
                    certificate,
                }
            });
        let node_failure = failed_start.or(unserving);
        let is_live = report.live && node_failure.is_none();
        violations.extend(node_failure.filter(|_| required).into_iter().chain(report.violation));
        let served = Ok(params.clients as usize);
        let (liveness, served_clients) = match (is_live, required, expected) {
            (true, ..) => (LivenessResult::Ok, served),
            (false, true, _)
                if violations
                    .iter()
                    .any(|violation| violation.check == CheckName::Liveness) =>
            {
                (LivenessResult::Failed, Err("the cluster did not recover"))
            }
            (false, true, _) => (LivenessResult::Failed, served),
            (_, _, Some(_)) => (
                LivenessResult::NotRequired,
                Err("the scenario does not require recovery"),
            ),
            _ if !loss.has_intact_quorum => (LivenessResult::NotRequired, Err("too many voters have lost their data")),
            _ if self.properties.availability == PromisedAvailability::AfterFaults => (
                LivenessResult::NotRequired,
                Err("a fault never ends, and the system does not promise failover"),
            ),
            _ => (
                LivenessResult::NotRequired,
                Err("a fault that never ends leaves no connected majority"),
            ),
        };
        (liveness, served_clients, report.recovered_ns.map(|ns| ns / 1_000_000))
    }

    /// Computes the verdict and the metrics.
    fn build_outcome(
        &self,
        results: CheckResults,
        properties: PropertyTable,
        reasons: &[InconclusiveReason],
        faults: &[FaultResult],
        coverage: BTreeMap<CoveragePoint, u64>,
    ) -> RunOutcome {
        let (RunPlan { spec, load }, trace, history) = (self.plan, &self.output.trace, self.history);
        let CheckResults {
            violations,
            liveness,
            recovered_ms,
            ..
        } = results;
        let mut counters = metrics::count_events(trace, &spec.schedule);
        counters.crashes = counters.crashes.saturating_sub(coverage[&CoveragePoint::NodeStopped]);
        let ended_early_ns = self.clients.has_ended_early.then_some(self.output.ended_ns);
        let scripted = self.scripted_history();
        let count = |predicate: fn(&OperationStatus) -> bool| {
            scripted
                .operations
                .iter()
                .filter(|operation| predicate(&operation.status))
                .count() as u64
        };
        let is_lost_write = |violation: &&Violation| violation.check == CheckName::LostWrite;
        let overlaps = check::leader_tenures::overlaps(trace);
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
            exits: self
                .explained_exits()
                .map(|exit| format!("{} at {}: {}", exit.host, check::format_seconds(exit.t_ns), exit.reason))
                .collect(),
            refused_calls: self.output.limits.refused_names(),
            hardware_randomness: self.output.limits.has_hardware_randomness,
            unmet_requirements: Vec::new(),
            liveness,
            digest: run_digest(trace, history),
            schedule_digest: schedule_digest(self.plan.faults()),
            script_digest: digest::compute(&load.script),
            acked: count(|status| matches!(status, OperationStatus::Ok { .. })),
            failed: count(|status| matches!(status, OperationStatus::Fail)),
            unknown: count(|status| matches!(status, OperationStatus::Info)),
            lost_acked_writes: violations.iter().filter(is_lost_write).count() as u64,
            conflicting_acks: check::split_brain::count_conflicting_acks(&violations),
            violations,
            leader_changes: check::leader_tenures::count_leader_changes(trace),
            leader_overlap_s: check::leader_tenures::total_duration_ns(&overlaps) as f64 / 1e9,
            two_writers_s: check::leader_tenures::concurrent_writers_ns(&overlaps, history) as f64 / 1e9,
            acks_by_node: check::leader_tenures::acks_by_node(&scripted, trace),
            availability: metrics::availability(&self.spec.settings, self.plan, history, ended_early_ns),
            recovered_ms,
            outages: write_outages::measure_outages(&spec.schedule, trace, history),
            simulated_s: self.output.ended_ns as f64 / 1e9,
            tick_ms: spec.tick_ms,
            nodes: spec.topology.node_count,
            hosts: spec.topology.host_count() - 1,
            counters,
            fault_kinds: self.plan.faults().iter().map(|fault| fault.kind.id()).collect(),
            untested_faults: untested_kinds(faults),
            coverage,
            sometimes: self.output.assertions.coverage.clone(),
            commands: self.output.commands.clone(),
        };
        outcome.decide(reasons);
        check::sort_most_specific_first(&mut outcome.violations);
        outcome
    }

    /// Returns the exits that were intended or that a fault explains.
    fn explained_exits(&self) -> impl Iterator<Item = &NodeExit> {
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

/// Returns the violations visible in the history. Split-brain comes first, because it explains the others.
fn client_visible_violations(
    history: &History,
    trace: &Trace,
    report: &linearizability::LinearizabilityReport,
    names: OperationNames,
) -> Vec<Violation> {
    let suspects: Vec<_> = report
        .witnesses()
        .map(|witness| check::split_brain::NonLinearizableKey {
            key: witness.key,
            operations: witness.operations.clone(),
        })
        .collect();
    if suspects.is_empty() {
        // A linearizable history has no lost writes.
        return Vec::new();
    }
    let mut violations = check::split_brain::check(history, trace, &suspects, names);
    let has_two_writers = !violations.is_empty();
    violations.extend(report.witnesses().map(|witness| Violation {
        check: CheckName::Linearizability,
        certificate: Certificate {
            finding: NonLinearizable::new(witness, history).into(),
            operations: witness.operations.clone(),
            at_ns: Some(witness.at_ns),
            ..Certificate::default()
        },
    }));
    let is_lost = |violation: &Violation| has_two_writers || !check::lost_write::may_be_stale_read(violation, history);
    violations.extend(check::lost_write::check(history, names).into_iter().filter(is_lost));
    violations
}

/// Converts a failed assertion into a violation that refers to the last two operations before it.
fn assertion_violation(panic: &NodePanic, history: &History) -> Violation {
    // A scripted test can invoke an operation 1 ns after the current time.
    let earlier = history
        .operations
        .iter()
        .rev()
        .filter(|operation| operation.start_ns <= panic.t_ns + 1);
    let operations = earlier.take(2).map(|operation| operation.id).collect();

    let finding = FailedAssertion {
        time: Seconds(panic.t_ns),
        message: panic.message.clone(),
    };
    let certificate = Certificate {
        finding: finding.into(),
        operations,
        at_ns: Some(panic.t_ns),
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
        hasher.add(operation);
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
