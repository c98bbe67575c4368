//! Runs the checks of availability during the faults, and of recovery after them.

use super::connected_majorities::{self, MajoritySearch, SearchLimitReached};
use super::data_loss::DataLoss;
use super::findings::{ExplainedOutage, UnfinishedChange, UnservingNode};
use super::inconclusive::CheckInput;
use super::membership_history::MembershipHistory;
use super::outcome::LivenessResult;
use super::process_failures::{self, node_violation};
use super::promised_properties::RecoveryEvidence;
use crate::plan::RunPlan;
use crate::systems::{PromisedAvailability, tolerated_clock_rate};
use schism_checks::follower_catch_up::{self, CatchUpParams};
use schism_checks::history::History;
use schism_checks::leader_tenures::tenures;
use schism_checks::liveness_after_faults::{self, LivenessParams, LivenessReport, RecoveryScope};
use schism_checks::majority_availability::{self, ConnectedMajority, ConnectedMajorityParams};
use schism_checks::raft::reconfiguration::{self, ReconfigurationParams};
use schism_checks::{Certificate, CheckName, Seconds, Violation};
use schism_faults::kinds::FaultKind;
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{DropReason, EventKind, HostId, HostSet};
use std::borrow::Cow;
use std::time::Duration;

/// The time in which a cluster must have a stable leader after a membership change, as a multiple of the maximum
/// election timeout. It allows for the lease of a removed leader, and for a split vote.
const RECONFIGURATION_ELECTION_TIMEOUTS: u32 = 4;

/// The results of these checks, apart from their violations.
pub(super) struct RecoveryResults {
    /// `false` if the search for a connected majority reached its limit.
    pub is_majority_checked: bool,
    pub evidence: RecoveryEvidence,
    pub liveness: LivenessResult,
    pub recovered_after: Option<Duration>,
}

impl RecoveryResults {
    /// Returns the results of a run that ended early, which shows nothing about recovery.
    pub(super) fn for_early_end() -> RecoveryResults {
        let evidence = RecoveryEvidence {
            served_clients: Err("the run ended early"),
            replicas: 0,
            settled_changes: 0,
            majorities: 0,
            has_idle_period: Err("the run ended early"),
            conforms_to_model: false,
        };
        RecoveryResults {
            is_majority_checked: true,
            evidence,
            liveness: LivenessResult::NotRequired,
            recovered_after: None,
        }
    }
}

/// The results of the check of liveness, apart from its violations.
struct LivenessFindings {
    result: LivenessResult,
    /// See [`RecoveryEvidence::served_clients`].
    served_clients: Result<usize, &'static str>,
    recovered_after: Option<Duration>,
}

/// The clients and nodes that are able to recover after the faults.
#[derive(Default)]
struct Survivors {
    /// The clients that reach a connected majority under a fault that never ends. `None` if all faults end, if no such
    /// majority remains, or if the system does not promise to serve them.
    majority_clients: Option<Vec<u32>>,
    /// The healthy nodes that reach the last leader.
    nodes: HostSet,
    /// Whether the admin client reaches those nodes.
    has_administrator: bool,
}

/// What must hold after the faults, if the cluster must recover at all.
struct RequiredRecovery {
    /// See [`Survivors::majority_clients`].
    majority_clients: Option<Vec<u32>>,
    /// The nodes that must converge.
    replicas: HostSet,
    /// The change of members that should have completed, but has not.
    unfinished_change: Option<UnfinishedChange>,
}

impl CheckInput<'_> {
    /// Checks the availability during the faults and the recovery after them, and adds to `violations`. `linearizable` is
    /// the result of checking the history.
    pub(super) fn check_recovery(
        &self,
        linearizable: Option<bool>,
        violations: &mut Vec<Violation>,
    ) -> RecoveryResults {
        let membership = MembershipHistory::new(&self.plan.spec, &self.output.trace, &self.clients.membership_attempts);
        violations.extend(membership.check_confirmations());

        let periods = membership.periods();
        let last_period = periods.last().expect("a period starts at time 0");
        let loss = DataLoss::new(self.output, last_period, self.clients.replaced_nodes);
        let has_idle_period = self.check_catch_up(&loss, violations);

        let search = MajoritySearch {
            spec: &self.plan.spec,
            trace: &self.output.trace,
            membership: &periods,
            slack: self.negligible_delay(),
            max_drift_ppm: self.target.cluster.assumptions().max_drift_ppm,
        };
        let search_during_faults = self.check_connected_majority(&search, violations);
        let search_at_end = self.find_survivors(&search, &loss);
        let is_majority_checked = search_during_faults.is_ok() && search_at_end.is_ok();

        // A search that has reached its limit counts as having found no majority.
        let majority_count = search_during_faults.unwrap_or(0);
        let survivors = search_at_end.unwrap_or_default();

        let recovery = self.required_recovery(survivors, &membership);
        let liveness = self.check_liveness(&recovery, &loss, violations);
        let settled_changes = self.check_reconfiguration(violations);

        let evidence = RecoveryEvidence {
            served_clients: liveness.served_clients,
            replicas: recovery.replicas.len(),
            settled_changes,
            majorities: majority_count,
            has_idle_period,
            conforms_to_model: linearizable == Some(true) && self.clients.invalid_response.is_none(),
        };
        RecoveryResults {
            is_majority_checked,
            evidence,
            liveness: liveness.result,
            recovered_after: liveness.recovered_after,
        }
    }

    /// Checks that the members catch up. Returns whether the run had an idle period in which they had to, or why
    /// they never had to.
    fn check_catch_up(&self, loss: &DataLoss, violations: &mut Vec<Violation>) -> Result<bool, &'static str> {
        let RunPlan { spec, load } = self.plan;
        let params = CatchUpParams {
            last_fault_end: spec.timeline().last_end().unwrap_or(ScenarioTime::ZERO),
            limit: load.recovery,
            // External programs do not report which entries they have applied.
            required: spec.schedule.all_faults_end() && loss.has_intact_quorum && !self.uses_node_protocol(),
            excused: loss.stopped,
        };

        let trace = &self.output.trace;
        if let Some(violation) = follower_catch_up::check(self.history, trace, &params) {
            violations.push(self.with_message_faults(violation, params.last_fault_end));
        }

        if !spec.schedule.all_faults_end() {
            return Err("a fault never ends");
        }
        if !loss.has_intact_quorum {
            return Err("too many voters have lost their data");
        }
        Ok(params.required && follower_catch_up::first_idle_period(self.history, trace, &params).is_some())
    }

    /// Checks the availability during membership changes if the scenario requires it, and returns the number of changes
    /// that were examined.
    fn check_reconfiguration(&self, violations: &mut Vec<Violation>) -> usize {
        if !self.spec.settings.requires_available_reconfiguration {
            return 0;
        }

        let timing = &self.spec.settings.timing;
        let params = ReconfigurationParams {
            settle: RECONFIGURATION_ELECTION_TIMEOUTS * timing.election_max(),
            healthy_until: self.end_of_undisturbed_period(),
        };

        let report = reconfiguration::check(&self.output.trace, &params);
        if let Some(violation) = report.violation {
            violations.push(violation);
        }
        report.settled_changes
    }

    /// Returns the time until which no fault other than a membership change can have deposed a leader.
    fn end_of_undisturbed_period(&self) -> ScenarioTime {
        // Lost or late messages can do so at any time.
        if !self.output.message_faults.is_empty() {
            return ScenarioTime::ZERO;
        }

        let other_faults = self
            .plan
            .faults()
            .iter()
            .filter(|fault| !matches!(fault.kind, FaultKind::Membership(_)));
        let first_other_fault = other_faults.map(|fault| fault.start()).min();
        first_other_fault.unwrap_or(self.spec.settings.timing.end())
    }

    /// Returns the largest delay that does not make a link or a node unhealthy.
    fn negligible_delay(&self) -> Duration {
        let timing = &self.spec.settings.timing;
        timing.election_min().min(timing.attempt_timeout()) / connected_majorities::NEGLIGIBLE_DELAY_DIVISOR
    }

    /// Returns the host of each client.
    pub(super) fn client_hosts(&self) -> Vec<HostId> {
        let sites = self.spec.settings.client_sites().into_iter();
        sites
            .filter_map(|site| self.plan.spec.topology.sites[site].client_host)
            .collect()
    }

    /// Returns the time within which a connected majority must make progress.
    pub(super) fn majority_limit(&self) -> Duration {
        let election_timeout = self.properties.election_timeout;
        let rounded_timeout = election_timeout.map(|timeout| Duration::from_millis(timeout.whole_millis()));
        self.spec
            .settings
            .majority_limit(rounded_timeout)
            .div_f64(self.slowest_clock_rate())
    }

    /// Returns the lowest rate of a clock in this run that the system tolerates. Such a clock stretches every timeout.
    fn slowest_clock_rate(&self) -> f64 {
        let max_drift_ppm = self.target.cluster.assumptions().max_drift_ppm;
        let drifts_ppm = self.plan.faults().iter().filter_map(|fault| match &fault.kind {
            FaultKind::Clock(clock) => Some(clock.drift_ppm),
            _ => None,
        });
        tolerated_clock_rate(drifts_ppm.min().unwrap_or(0), max_drift_ppm)
    }

    /// Checks that a connected majority makes progress, and returns the number of such majorities.
    fn check_connected_majority(
        &self,
        search: &MajoritySearch<'_>,
        violations: &mut Vec<Violation>,
    ) -> Result<usize, SearchLimitReached> {
        if self.properties.availability != PromisedAvailability::WithMajority {
            return Ok(0);
        }

        let limit = self.majority_limit();
        let trace = &self.output.trace;

        // A majority must make progress within `limit`, so it counts only if it lasts longer once its nodes are ready.
        let mut majorities = search.find_majorities(limit)?;
        for majority in &mut majorities {
            majority.from = self.ready_time(majority);
        }
        majorities.retain(|majority| majority.until > majority.from + limit);

        let params = ConnectedMajorityParams {
            majorities: &majorities,
            client_hosts: &self.client_hosts(),
            limit,
        };
        if let Some(mut violation) = majority_availability::check(self.history, trace, &params) {
            self.explain_outage(&mut violation.certificate);
            violations.push(violation);
        }
        Ok(majorities.len())
    }

    /// Returns the time from which all nodes of `majority` can be expected to serve. A node that has just restarted may
    /// need as long as at its first start.
    fn ready_time(&self, majority: &ConnectedMajority) -> ScenarioTime {
        let mut ready_time = majority.from;
        for event in &self.output.trace.events {
            let is_restart = event.kind == EventKind::Start && event.time > ScenarioTime::ZERO;
            if is_restart && majority.nodes.contains(event.host) && event.time <= majority.from {
                ready_time = ready_time.max(event.time + self.clients.warm_up);
            }
        }
        ready_time
    }

    /// Adds to the certificate of an outage that the leader had a disk fault throughout, if it did, and the roles of
    /// the nodes, if they differ.
    fn explain_outage(&self, certificate: &mut Certificate) {
        let Some(from) = certificate.since else { return };
        let Some(until) = certificate.at else { return };

        let faulty_leader =
            connected_majorities::describe_faulty_leader(&self.plan.spec, &self.output.trace, from, until);
        for cause in [faulty_leader, self.describe_roles()].into_iter().flatten() {
            let outage = certificate.finding.clone();
            certificate.finding = ExplainedOutage { outage, cause }.into();
        }
    }

    /// Says which nodes were counted as members, unless all nodes are alike.
    fn describe_roles(&self) -> Option<String> {
        let topology = &self.plan.spec.topology;
        if !topology.stateless_nodes.is_empty() {
            return Some(format!("the members are {}", topology.member_nodes()));
        }
        if topology.internal_nodes.is_empty() {
            return None;
        }
        Some("every node counts as a member, so list any gateway in `stateless_nodes` in the system file".to_owned())
    }

    /// Returns the clients and nodes that the faults have left able to recover.
    fn find_survivors(&self, search: &MajoritySearch<'_>, loss: &DataLoss) -> Result<Survivors, SearchLimitReached> {
        let spec = &self.plan.spec;
        if spec.schedule.all_faults_end() {
            return Ok(Survivors {
                majority_clients: None,
                nodes: spec.topology.all_nodes().difference(loss.stopped),
                has_administrator: true,
            });
        }
        if self.properties.availability == PromisedAvailability::AfterFaults {
            return Ok(Survivors::default());
        }

        let connectivity = search.final_connectivity().expect("a fault never ends");
        let Some(hosts) = connectivity.majority_clients()? else {
            return Ok(Survivors::default());
        };
        let clients = (0..).zip(self.client_hosts()).filter(|(_, host)| hosts.contains(*host));

        // A late vote can make a node the leader of an earlier term.
        let tenures = tenures(&self.output.trace).into_iter();
        let last_tenure = tenures.max_by_key(|tenure| (tenure.term, tenure.from));
        let nodes = last_tenure.map_or(HostSet::EMPTY, |tenure| connectivity.peers(tenure.node));
        let administrator = spec.topology.client_hosts().next();

        Ok(Survivors {
            majority_clients: Some(clients.map(|(client, _)| client).collect()),
            nodes,
            has_administrator: administrator
                .is_some_and(|(_, host)| connectivity.clients_that_reach(nodes).contains(host)),
        })
    }

    /// Returns what the `survivors` must achieve. The last requested change must complete for all of them if they are a
    /// majority of its voters, and the members among them must converge.
    fn required_recovery(&self, survivors: Survivors, membership: &MembershipHistory<'_>) -> RequiredRecovery {
        let requested = membership.requested_members();
        let can_complete = survivors.has_administrator && survivors.nodes.is_majority_of(requested.voters);

        let mut replicas = survivors.nodes.intersection(requested.nodes());
        let mut unfinished_change = None;
        let unconfirmed = self.clients.unconfirmed_nodes.intersection(survivors.nodes);

        if !can_complete {
            // Only a node that is a member, and was one before the request, is sure to receive the log.
            let members = membership.final_nodes().unwrap_or(HostSet::EMPTY);
            replicas = replicas.intersection(members).difference(self.clients.replaced_nodes);
        } else if !unconfirmed.is_empty() && self.properties.exposes_state {
            // With other systems, the run does not wait for the change, and is inconclusive if a node stays absent.
            unfinished_change = Some(UnfinishedChange {
                requested,
                unconfirmed,
                recovery: self.plan.load.recovery,
            });
        }

        RequiredRecovery {
            majority_clients: survivors.majority_clients,
            replicas,
            unfinished_change,
        }
    }

    /// Returns whether the scenario expects the system to recover, if it says.
    fn expected_liveness(&self) -> Option<bool> {
        self.spec.settings.expect.get(&self.target.name)?.live
    }

    /// Checks that the clients are served after the faults, and that each node takes part again. Under a fault that never
    /// ends, only the clients of a connected majority count.
    fn check_liveness(
        &self,
        recovery: &RequiredRecovery,
        loss: &DataLoss,
        violations: &mut Vec<Violation>,
    ) -> LivenessFindings {
        // `None` selects all clients. The scenario's own expectation always concerns all of them.
        let selected_clients = if self.expected_liveness().is_some() {
            None
        } else {
            recovery.majority_clients.as_deref()
        };
        let params = self.liveness_params(selected_clients, recovery.replicas, loss);
        let history = self.history_of(selected_clients);
        let report = liveness_after_faults::check(&history, &self.output.trace, &params);

        let unfinished_change = recovery.unfinished_change.filter(|_| report.recovered.is_some());
        let node_failure = self
            .find_node_failure(&report, &params, loss)
            .or_else(|| Some(unfinished_change_violation(unfinished_change?, &params)));
        let is_live = report.live && node_failure.is_none();
        if params.required
            && let Some(violation) = node_failure
        {
            violations.push(violation);
        }
        if let Some(violation) = report.violation {
            violations.push(self.with_message_faults(violation, params.last_fault_end));
        }

        let result = if is_live {
            LivenessResult::Ok
        } else if params.required {
            LivenessResult::Failed
        } else {
            LivenessResult::NotRequired
        };
        LivenessFindings {
            served_clients: self.count_served_clients(result, &params, loss, violations),
            result,
            recovered_after: report.recovered,
        }
    }

    /// Adds to a failure to recover how many messages were lost or delayed at random from `since` on, if any. The faults in
    /// a scenario's `[messages]` never end.
    fn with_message_faults(&self, mut violation: Violation, since: ScenarioTime) -> Violation {
        let mut lost = 0;
        let mut delayed = 0;
        for event in self.output.trace.events.iter().filter(|event| event.time >= since) {
            match event.kind {
                EventKind::Drop {
                    reason: DropReason::Loss,
                    ..
                } => lost += 1,
                EventKind::Delay { .. } => delayed += 1,
                _ => {}
            }
        }

        if lost + delayed > 0 {
            let outage = violation.certificate.finding.clone();
            let cause = format!(
                "message faults continued after {}: {lost} lost, {delayed} delayed",
                Seconds(since)
            );
            violation.certificate.finding = ExplainedOutage { outage, cause }.into();
        }
        violation
    }

    /// Returns the number of clients that were served after the faults, or the reason why there is no such evidence.
    fn count_served_clients(
        &self,
        result: LivenessResult,
        params: &LivenessParams,
        loss: &DataLoss,
        violations: &[Violation],
    ) -> Result<usize, &'static str> {
        let violates_liveness = violations
            .iter()
            .any(|violation| violation.check == CheckName::Liveness);
        match result {
            LivenessResult::NotRequired => Err(self.explain_unrequired_liveness(loss)),
            LivenessResult::Failed if violates_liveness => Err("the cluster did not recover"),
            // Any other failure is one of convergence, in which the clients were served.
            LivenessResult::Ok | LivenessResult::Failed => Ok(params.clients as usize),
        }
    }

    fn liveness_params(&self, majority_clients: Option<&[u32]>, replicas: HostSet, loss: &DataLoss) -> LivenessParams {
        let RunPlan { spec, load } = self.plan;
        let heals_completely = spec.schedule.all_faults_end() && loss.has_intact_quorum;
        let can_recover = heals_completely || majority_clients.is_some();
        let scope = match majority_clients {
            Some(_) => RecoveryScope::MajorityClients,
            None if self.plan.faults().is_empty() => RecoveryScope::NoFaults,
            None if spec.schedule.all_faults_end() => RecoveryScope::Cluster,
            None => RecoveryScope::AllClients,
        };

        LivenessParams {
            last_fault_end: spec.quiet_period_start(),
            limit: load.recovery,
            clients: majority_clients.map_or(load.client_count(), |clients| clients.len() as u32),
            required: self.expected_liveness().unwrap_or(can_recover),
            scope,
            replicas,
        }
    }

    /// Returns the operations of `clients`, or those of all clients.
    fn history_of(&self, clients: Option<&[u32]>) -> Cow<'_, History> {
        let Some(clients) = clients else {
            return Cow::Borrowed(self.history);
        };

        let mut history = self.history.clone();
        history
            .operations
            .retain(|operation| clients.contains(&operation.client));
        Cow::Owned(history)
    }

    /// Returns a violation for a node that cannot start or does not serve, unless it is damaged or not a member.
    fn find_node_failure(
        &self,
        report: &LivenessReport,
        params: &LivenessParams,
        loss: &DataLoss,
    ) -> Option<Violation> {
        let excused = loss.damaged.union(self.clients.absent_nodes);
        if params.required
            && let Some(violation) = process_failures::check_starts(self.output, report.live, excused)
        {
            return Some(violation);
        }

        // If no client is served, that says more than a list of all nodes.
        if !report.live {
            return None;
        }

        let mut unserving = self.clients.unserving_nodes.iter();
        let (node, problem) = unserving.find(|(node, _)| !excused.contains(*node))?;
        let finding = UnservingNode {
            node: *node,
            recovery: self.plan.load.recovery,
            problem: problem.clone(),
        };
        let deadline = params.last_fault_end + params.limit;
        let violation = node_violation(CheckName::Liveness, *node, deadline, finding);
        Some(self.with_message_faults(violation, params.last_fault_end))
    }

    fn explain_unrequired_liveness(&self, loss: &DataLoss) -> &'static str {
        if self.expected_liveness().is_some() {
            "the scenario does not require recovery"
        } else if !loss.has_intact_quorum {
            "too many voters have lost their data"
        } else if self.properties.availability == PromisedAvailability::AfterFaults {
            "a fault never ends, and the system does not promise failover"
        } else {
            "a fault that never ends leaves no connected majority"
        }
    }
}

fn unfinished_change_violation(change: UnfinishedChange, params: &LivenessParams) -> Violation {
    let certificate = Certificate {
        finding: change.into(),
        nodes: change.unconfirmed.iter().collect(),
        at: Some(params.last_fault_end + params.limit),
        ..Certificate::default()
    };
    Violation {
        check: CheckName::Liveness,
        certificate,
    }
}
