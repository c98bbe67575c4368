//! Lists the properties that a system promises, and counts the evidence that a run has for each.
//!
//! The evidence is counted independently of the checks. A promised property without any is not checked.

use super::inconclusive::fault_status::FaultResult;
use super::inconclusive::{CheckInput, InconclusiveReason, UnmetRequirement};
use super::property_table::{PropertyStatus, PropertyTable};
use crate::systems::{Observability, PromisedAvailability, PromisedConsistency};
use schism_checks::CheckName::{self, *};
use schism_checks::format_seconds;
use schism_checks::history::Operation;
use schism_faults::kinds::FaultKind;
use schism_scenario::AckScope;
use schism_trace::{EventKind, HostSet, Role};

/// The checks that need the entries of a Raft log.
const RAFT_LOG_CHECKS: [CheckName; 6] = [
    LogMatching,
    LeaderCompleteness,
    CommitQuorum,
    LogDurability,
    CommittedImmutable,
    Monotonic,
];

/// The remedy for nodes that do not record the events that a check needs.
const RECORD_EVENTS: &str = "see docs/reference/checks.md#evidence";

const NEEDS_APPLIED_ENTRIES: &str = "`reads_at_leaders` needs nodes that record the entries that they apply";

/// What the checks of a history could not tell.
#[derive(Clone, Copy, Default)]
pub(super) struct HistoryGaps {
    /// Whether a lost update would have been reported as such.
    pub is_loss_decided: bool,
    /// See [`SplitBrainReport::are_leaders_unknown`](schism_checks::split_brain::SplitBrainReport::are_leaders_unknown).
    pub are_leaders_unknown: bool,
}

/// How much of a run the checks of recovery have covered.
pub(super) struct RecoveryEvidence {
    /// The number of clients that were served after the faults, or the reason why they did not have to be.
    pub served_clients: Result<usize, &'static str>,
    /// The number of nodes that had to converge.
    pub replicas: usize,
    /// The number of membership changes after which the cluster had to be stable.
    pub settled_changes: usize,
    /// The number of connected majorities that lasted long enough to be checked.
    pub majorities: usize,
    /// Whether the run had an idle period in which the members had to catch up, or the reason why they never had to.
    pub has_idle_period: Result<bool, &'static str>,
    /// Whether the history conforms to its model, so that the final reads of all nodes agree.
    pub conforms_to_model: bool,
}

struct TableBuilder<'a> {
    input: &'a CheckInput<'a>,
    table: PropertyTable,
    reasons: Vec<InconclusiveReason>,
}

/// Returns the table as it is if no check fails, and a reason for each promised property that lacks evidence.
pub(super) fn list(
    input: &CheckInput<'_>,
    gaps: HistoryGaps,
    recovery: &RecoveryEvidence,
    faults: &[FaultResult],
) -> (PropertyTable, Vec<InconclusiveReason>) {
    let mut builder = TableBuilder {
        input,
        table: PropertyTable::default(),
        reasons: Vec::new(),
    };
    builder.add_history_properties(gaps);
    builder.add_protocol_properties();
    builder.add_recovery_properties(recovery);

    // Each call names the checks, the amount and the unit of their evidence, and any remedy for a lack of it.
    let starts = builder.count_events(|kind| *kind == EventKind::Start);
    builder.require(&[Panic], starts, "node start");
    builder.add_if_observed(&[Assertion], input.output.assertions.held, "reported evaluation");

    let tested_faults = faults.iter().filter(|fault| fault.is_tested()).count();
    if input.clients.has_ended_early {
        builder.not_applicable(&[FaultCoverage], "the run ended early");
    } else {
        let remedy = if faults.is_empty() {
            "add `faults` or a `nemesis` to the scenario"
        } else {
            "none of the faults of this run was exercised"
        };
        builder.add_optional(&[FaultCoverage], tested_faults, "fault", remedy);
    }
    (builder.table, builder.reasons)
}

impl TableBuilder<'_> {
    fn count_events(&self, predicate: fn(&EventKind) -> bool) -> usize {
        self.input
            .output
            .trace
            .events
            .iter()
            .filter(|event| predicate(&event.kind))
            .count()
    }

    /// Counts the events that match `predicate` and follow the first one that matches `earlier`.
    fn count_events_after(&self, earlier: fn(&EventKind) -> bool, predicate: fn(&EventKind) -> bool) -> usize {
        let events = self
            .input
            .output
            .trace
            .events
            .iter()
            .skip_while(|event| !earlier(&event.kind));
        events.filter(|event| predicate(&event.kind)).count()
    }

    fn set(&mut self, checks: &[CheckName], status: &PropertyStatus) {
        self.table.0.extend(checks.iter().map(|check| (*check, status.clone())));
    }

    fn not_applicable(&mut self, checks: &[CheckName], reason: &str) {
        let reason = reason.to_owned();
        self.set(checks, &PropertyStatus::NotApplicable { reason });
    }

    fn not_observable(&mut self, check: CheckName, reason: &str) {
        let reason = reason.to_owned();
        self.set(&[check], &PropertyStatus::NotObservable { reason });
    }

    /// Adds properties that a system promises by recording their evidence.
    fn add_if_observed(&mut self, checks: &[CheckName], count: usize, unit: &str) {
        if count > 0 {
            let status = PropertyStatus::Held {
                count: count as u64,
                unit: unit.to_owned(),
            };
            self.set(checks, &status);
        }
    }

    /// Adds properties that apply to the system, but for which a single run need not have evidence.
    fn add_optional(&mut self, checks: &[CheckName], count: usize, unit: &str, remedy: &str) {
        if count == 0 {
            self.no_evidence(checks, unit, remedy);
        }
        self.add_if_observed(checks, count, unit);
    }

    fn no_evidence(&mut self, checks: &[CheckName], unit: &str, remedy: &str) {
        let reason = format!("no {unit}; {remedy}");
        self.set(checks, &PropertyStatus::NoEvidence { reason });
    }

    /// Adds properties for which a run must have evidence.
    fn require(&mut self, checks: &[CheckName], count: usize, unit: &str) {
        if count > 0 {
            self.add_if_observed(checks, count, unit);
        } else if self.input.spec.requirements.acknowledgements == AckScope::None {
            self.add_optional(checks, count, unit, "add operations to the test");
        } else {
            for check in checks {
                let message = format!("{} was not checked, because the run has no {unit}", check.name());
                self.reasons
                    .push(InconclusiveReason::new(UnmetRequirement::Evidence(*check), message));
            }
        }
    }

    fn count_operations(&self, predicate: fn(&Operation) -> bool) -> usize {
        let operations = self.input.history.operations.iter();
        operations.filter(|operation| predicate(operation)).count()
    }

    /// Counts the times that the lock went to another client than before.
    fn count_lock_handovers(&self) -> usize {
        let mut holders = Vec::new();
        for event in &self.input.output.trace.events {
            if let EventKind::Lock { client, .. } = event.kind {
                holders.push(client);
            }
        }
        holders.windows(2).filter(|pair| pair[0] != pair[1]).count()
    }

    /// Adds the properties that are checked on the responses to the clients.
    fn add_history_properties(&mut self, gaps: HistoryGaps) {
        let responses = self.count_operations(|operation| operation.outcome().is_some());
        self.require(&[ValidResponse], responses, "response");

        let model = self.input.model_property();
        if self.input.clients.invalid_response.is_some() {
            let reason = "the history lacks the invalid responses".to_owned();
            self.set(&[model, LostWrite, SplitBrain], &PropertyStatus::NotChecked { reason });
            return;
        }

        if model == LeaseExclusivity {
            self.require(&[model], self.count_lock_handovers(), "lock handover");
        } else {
            self.require(&[model], responses, "response");
        }

        if model == Linearizability {
            self.add_linearizable_updates(gaps);
        } else if self.input.properties.consistency == PromisedConsistency::Linearizable {
            self.not_applicable(&[LostWrite, SplitBrain], "the workload stores no data");
            return;
        } else {
            self.add_convergent_updates();
        }

        if !gaps.is_loss_decided {
            self.not_observable(LostWrite, "only a valid history shows that no update was lost");
        }
    }

    /// Adds the properties of updates that take effect in one order.
    fn add_linearizable_updates(&mut self, gaps: HistoryGaps) {
        let writes = self.count_operations(Operation::is_acknowledged_write);
        self.require(&[LostWrite, SplitBrain], writes, "acknowledged write");
        if self.input.plan.spec.topology.node_count == 1 {
            self.not_applicable(&[SplitBrain], "there is only one node");
        } else if !self.input.properties.capabilities.leader {
            self.not_applicable(&[SplitBrain], "the system has no leader");
        } else if gaps.are_leaders_unknown {
            self.not_observable(SplitBrain, "no node reports a role, and nothing else shows a leader");
        }
    }

    /// Adds the properties of updates that only the final reads must show.
    fn add_convergent_updates(&mut self) {
        self.not_applicable(&[SplitBrain], "replicas may accept updates independently");

        let operations = &self.input.history.operations;
        let is_final_read = |operation: &Operation| self.input.clients.final_reads.contains_key(&operation.id);
        let Some(first_final_read) = operations.iter().position(is_final_read) else {
            self.not_observable(LostWrite, "the run has no final reads");
            return;
        };

        let earlier = operations[..first_final_read].iter();
        let writes = earlier.filter(|operation| operation.is_acknowledged_write()).count();
        self.require(&[LostWrite], writes, "acknowledged write");
    }

    /// Adds the properties that are checked on the events of the nodes. A later step may replace an earlier status.
    fn add_protocol_properties(&mut self) {
        let appended_entries = self.count_events(|kind| matches!(kind, EventKind::Append { .. }));
        let applied_entries = self.count_events(|kind| matches!(kind, EventKind::ApplyEntry { .. }));

        self.add_election_safety(appended_entries);
        self.add_log_properties(appended_entries, applied_entries);

        let has_log = appended_entries > 0 || applied_entries > 0;
        if has_log && !self.input.uses_node_protocol() {
            let commands = self.count_events(|kind| matches!(kind, EventKind::Apply { .. }));
            self.add_optional(&[StateMachineSafety], applied_entries, "log application", RECORD_EVENTS);
            self.add_optional(&[ExactlyOnce], commands, "applied command", RECORD_EVENTS);
        }

        if has_log {
            self.add_read_index();
        } else if self.input.spec.requirements.needs_leader_reads {
            let message = format!("{NEEDS_APPLIED_ENTRIES}; remove that field");
            self.reasons
                .push(InconclusiveReason::new(UnmetRequirement::Feature, message));
            self.not_observable(ReadIndex, NEEDS_APPLIED_ENTRIES);
        } else if self.input.spec.workload.reads_at_leaders {
            self.not_observable(ReadIndex, NEEDS_APPLIED_ENTRIES);
        }

        self.add_observed_properties();
    }

    /// Returns whether the promise of the system needs a consensus protocol. Otherwise, the properties of one are listed only
    /// if the nodes record their events.
    fn needs_consensus(&self) -> bool {
        self.input.model_property() != Service
    }

    fn add_election_safety(&mut self, appended: usize) {
        let properties = self.input.properties;
        let is_checked = appended > 0 || properties.has_unique_terms;
        let may_hide_elections = properties.capabilities.leader && !properties.exposes_state;
        let elections = self.count_events(is_election);

        if is_checked && elections > 0 {
            self.add_if_observed(&[ElectionSafety], elections, "election");
        } else if (is_checked || may_hide_elections) && self.needs_consensus() {
            let reason = if elections > 0 {
                "the terms that this system reports need not be unique".to_owned()
            } else {
                format!("no leader reports its term; {RECORD_EVENTS}")
            };
            self.not_observable(ElectionSafety, &reason);
        }
    }

    /// Adds the properties of a log to which the nodes have `appended`, and from which they have `applied`, so many entries.
    fn add_log_properties(&mut self, appended: usize, applied: usize) {
        let properties = self.input.properties;
        if appended > 0 {
            self.add_raft_log_properties(appended);
        } else if applied > 0 {
            // The nodes record only what they apply, which says nothing about leaders or their logs.
            self.not_applicable(&[ElectionSafety, StorageContract], "the log is not a Raft log");
            self.not_applicable(&RAFT_LOG_CHECKS, "the log is not a Raft log");
            self.add_if_observed(&[CommittedImmutable, Monotonic], applied, "log application");
        } else if !properties.exposes_state && self.input.output.trace.nodes > 1 && self.needs_consensus() {
            // A built-in system records all that it has, but any other may have a log that it does not show.
            self.no_evidence(&RAFT_LOG_CHECKS, "recorded log", RECORD_EVENTS);
            if !self.input.uses_node_protocol() {
                self.no_evidence(&[StateMachineSafety], "recorded log", RECORD_EVENTS);
            }
        }
    }

    /// Adds the properties that any system promises by recording their events.
    fn add_observed_properties(&mut self) {
        self.add_if_observed(
            &[Membership],
            self.count_events(is_configuration),
            "recorded configuration",
        );
        // Programs report the positions of their snapshots, but not the contents.
        if !self.input.uses_node_protocol() {
            self.add_if_observed(&[SnapshotAgreement], self.count_events(is_state), "recorded state");
        }

        let leases = self.count_events(|kind| matches!(kind, EventKind::Lease { .. } | EventKind::Leased { .. }));
        self.add_if_observed(&[LeaseExclusivity], leases, "lease renewal");

        let versions = self.count_events(|kind| matches!(kind, EventKind::Version { returned: true, .. }));
        self.add_if_observed(&[VersionQuorum], versions, "returned version");
    }

    /// Adds the properties of a Raft log, each with the number and name of the events that are its evidence. An
    /// optional property also has the advice that is shown if there are none.
    fn add_raft_log_properties(&mut self, appended: usize) {
        let storage = if self.input.uses_node_protocol() {
            ReportedState
        } else {
            StorageContract
        };
        self.add_if_observed(&[LogMatching, Monotonic, storage], appended, "log append");
        self.add_optional(
            &[CommitQuorum, CommittedImmutable],
            self.count_events(is_commit),
            "commit",
            RECORD_EVENTS,
        );

        // Only a leader that is elected after a commit can lack a committed entry.
        let elections = self.count_events_after(is_commit, is_election);
        self.add_optional(
            &[LeaderCompleteness],
            elections,
            "re-election",
            "crash or isolate the leader",
        );

        // Likewise, only a log that is inspected after an append can have lost an entry.
        let stored_logs = self.count_events_after(
            |kind| matches!(kind, EventKind::Append { .. }),
            |kind| matches!(kind, EventKind::FoundLog { .. } | EventKind::SurvivingLog { .. }),
        );
        self.add_optional(&[LogDurability], stored_logs, "stored log", "restart a node");

        // The node protocol has no events for these.
        if self.input.uses_node_protocol() {
            return;
        }
        self.add_optional(
            &[Membership],
            self.count_events(is_configuration),
            "recorded configuration",
            RECORD_EVENTS,
        );

        let has_snapshots = self.count_events(|kind| matches!(kind, EventKind::SnapshotBuilt { .. })) > 0;
        let remedy = if has_snapshots {
            "the replicas' states were not compared; with an `Observer`, call `with_snapshot_hash`"
        } else {
            "lower `snapshot_entries`"
        };
        self.add_optional(
            &[SnapshotAgreement],
            self.count_events(is_state),
            "recorded state",
            remedy,
        );
    }

    fn add_read_index(&mut self) {
        let input = self.input;
        let checks_reported_reads =
            input.uses_node_protocol() && input.spec.settings.requires_raft_state && input.history.is_key_value();
        if input.properties.observability != Observability::AppliedLog && !checks_reported_reads {
            self.not_observable(ReadIndex, &format!("reads are not related to the log; {RECORD_EVENTS}"));
            return;
        }

        let reads = self.count_operations(|operation| !operation.is_update() && operation.outcome().is_some());
        self.add_optional(&[ReadIndex], reads, "read", "add reads to the workload");
    }

    /// Adds the properties of availability and recovery, each with its evidence or the reason why it has none.
    fn add_recovery_properties(&mut self, recovery: &RecoveryEvidence) {
        self.add_availability_properties(recovery);
        self.add_catch_up(recovery);

        match recovery.served_clients {
            Ok(clients) => {
                self.require(&[Liveness], clients, "served client");
                self.add_convergence(recovery);
            }
            Err(reason) => self.not_applicable(&[Liveness, Convergence], reason),
        }
    }

    /// Adds the promised availability during faults and during membership changes.
    fn add_availability_properties(&mut self, recovery: &RecoveryEvidence) {
        match self.input.properties.availability {
            PromisedAvailability::WithMajority if recovery.majorities > 0 => {
                self.add_if_observed(&[ConnectedMajority], recovery.majorities, "period");
            }
            PromisedAvailability::WithMajority => {
                let reason = self.explain_lack_of_majority();
                self.not_applicable(&[ConnectedMajority], &reason);
            }
            // Users of services and node programs have not declined this promise, so they may assume that it is tested.
            PromisedAvailability::EventuallyWithMajority if self.input.plan.spec.topology.node_count > 1 => {
                self.not_applicable(
                    &[ConnectedMajority],
                    "this kind of system promises no time limit during faults",
                );
            }
            PromisedAvailability::EventuallyWithMajority | PromisedAvailability::AfterFaults => {}
        }

        if self.input.spec.settings.requires_available_reconfiguration {
            self.require(
                &[Reconfiguration],
                recovery.settled_changes,
                "undisturbed membership change",
            );
        }
    }

    /// Says why no connected majority had to serve in this run.
    fn explain_lack_of_majority(&self) -> String {
        let plan = self.input.plan;
        if self.input.clients.has_ended_early {
            return "the run ended early".to_owned();
        }
        let Some(first_start) = plan.spec.timeline().first_start() else {
            return "the run has no faults".to_owned();
        };

        let limit = self.input.majority_limit();
        let mut reason = format!(
            "no majority stayed connected to itself and to clients for more than {} during faults",
            format_seconds(limit)
        );
        if plan.spec.fault_period_end() <= first_start + limit {
            return reason + "; use a longer fault";
        }

        let has_fault = |is_kind: fn(&FaultKind) -> bool| plan.faults().iter().any(|fault| is_kind(&fault.kind));
        if has_fault(FaultKind::is_disk_fault) {
            reason += "; a node with a slow or faulty disk does not count";
        }
        if has_fault(|kind| matches!(kind, FaultKind::Clock(_))) {
            reason += "; a node with a wrong clock does not count";
        }
        if has_fault(|kind| matches!(kind, FaultKind::Latency(_) | FaultKind::Messages(_))) {
            reason += "; a slow or lossy link does not count";
        }
        reason
    }

    fn add_catch_up(&mut self, recovery: &RecoveryEvidence) {
        let commits = self.count_events(is_commit);
        if commits == 0 || self.input.uses_node_protocol() {
            return;
        }

        match recovery.has_idle_period {
            Ok(true) => self.add_if_observed(&[CatchUp], commits, "commit"),
            Ok(false) => self.no_evidence(&[CatchUp], "idle period after the faults", "use fewer operations"),
            Err(reason) => self.not_applicable(&[CatchUp], reason),
        }
    }

    /// Counts the replicas whose final state was recorded or, if those are more, that served a final read.
    fn count_observed_replicas(&self) -> usize {
        let CheckInput { plan, history, .. } = *self.input;
        let quiet_from = plan.spec.quiet_period_start();
        let final_reads = history
            .operations
            .iter()
            .filter(|read| !read.op.is_write() && read.start >= quiet_from);
        let responders: HostSet = final_reads.filter_map(|read| Some(read.acknowledger()?.node)).collect();

        let recorded = self.count_events(|kind| matches!(kind, EventKind::Final { .. }));
        recorded.max(responders.len())
    }

    /// Requires evidence that the replicas converge, or else records why the run cannot show that.
    fn add_convergence(&mut self, recovery: &RecoveryEvidence) {
        let CheckInput { plan, properties, .. } = *self.input;
        let is_linearizable = properties.consistency == PromisedConsistency::Linearizable;

        if plan.spec.topology.node_count == 1 {
            self.not_applicable(&[Convergence], "there is only one node");
        } else if !plan.spec.schedule.all_faults_end() {
            if properties.exposes_state && recovery.replicas > 1 {
                self.require(&[Convergence], recovery.replicas, "replica");
            } else {
                self.not_applicable(&[Convergence], "a fault never ends");
            }
        } else if !properties.exposes_state && is_linearizable {
            // A node may forward a linearizable read, or ask a quorum, whatever the state of its own replica.
            self.not_observable(
                Convergence,
                "the responses do not show the state of more than one replica",
            );
        } else if !properties.exposes_state && !recovery.conforms_to_model {
            self.not_observable(Convergence, "only a valid history shows that the replicas agree");
        } else {
            self.require(&[Convergence], self.count_observed_replicas(), "replica");
        }
    }
}

fn is_election(event: &EventKind) -> bool {
    matches!(
        event,
        EventKind::Role {
            role: Role::Leader,
            term: 1..,
            ..
        }
    )
}

fn is_commit(event: &EventKind) -> bool {
    matches!(event, EventKind::Commit { .. })
}

fn is_configuration(event: &EventKind) -> bool {
    matches!(event, EventKind::Members { .. })
}

fn is_state(event: &EventKind) -> bool {
    matches!(
        event,
        EventKind::State { .. } | EventKind::SnapshotBuilt { payload: Some(_), .. }
    )
}
