//! The results of a run.

use super::inconclusive::required_leader::reported_leaders;
use super::inconclusive::{InconclusiveReason, UnmetRequirement};
use super::property_table::PropertyTable;
use super::second_leaders::ConcurrentLeaders;
use crate::clients::attempt_log::AttemptRecord;
use crate::plan::RunPlan;
use crate::systems::RoleNames;
use schism_checks::history::History;
use schism_checks::leader_tenures::LeaderOverlap;
use schism_checks::{CheckName, Verdict, Violation};
use schism_faults::kinds::FaultKindId;
use schism_faults::message_chaos::MessageFault;
use schism_scenario::size_limits::MAX_MESSAGE_FAULTS;
use schism_scenario::{CoveragePoint, RecordedLeaders, RecordedVerdict, Recording, RunSpec, ScriptedOp};
use schism_sim::executor::process_table::NodeExit;
use schism_sim::host::program_inputs::ProgramInputs;
use schism_sim::host::program_output::ProgramOutput;
use schism_sim::host::unsupported_calls::UnsupportedCall;
use schism_sim::sim::SimulatorKind;
use schism_trace::digest::Digest;
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, Trace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tiny_sort::stable::sort;

/// A completed run, with its trace, history and outcome.
#[derive(Debug, Clone)]
pub struct CompletedRun {
    /// The run as it was executed: with the simulator that was used, and with the faults that its triggers and patterns
    /// have started in their place.
    pub spec: RunSpec,
    /// The same in the form that the simulator and the clients take.
    pub plan: RunPlan,
    /// The verdict and metrics.
    pub outcome: RunOutcome,
    /// The faults that were applied to individual messages.
    pub message_faults: Vec<MessageFault>,
    /// The names that the system gives to the roles in the trace.
    pub role_names: RoleNames,
    /// Every event, in order.
    pub trace: Trace,
    /// The clients' requests and responses.
    pub history: History,
    /// The attempts of the clients, in the order in which they started.
    pub attempts: Vec<AttemptRecord>,
    /// See [`ClientReport::final_reads`](crate::clients::ClientReport::final_reads).
    pub final_reads: BTreeMap<u32, HostId>,
    /// The split-brains, each from its second write until one of its nodes stops acting as leader.
    pub split_brains: Vec<LeaderOverlap>,
    /// All pairs of nodes that were leader at the same time, with or without a split-brain.
    pub concurrent_leaders: Vec<ConcurrentLeaders>,
    /// The reasons why the run is inconclusive, regardless of its verdict. The entries correspond to those of
    /// [`RunOutcome::inconclusive`].
    pub reasons: Vec<InconclusiveReason>,
    /// The hit count of every coverage point, of which [`RunOutcome::coverage`] lists some.
    pub coverage: BTreeMap<CoveragePoint, u64>,
    /// The number of bytes sent between nodes, excluding headers.
    pub bytes_between_nodes: u64,
    /// Whether any node has a process that faults can target by name.
    pub has_named_processes: bool,
    /// The exits that [`RunOutcome::exits`] describes.
    pub exits: Vec<NodeExit>,
    /// The inputs of external programs.
    pub inputs: ProgramInputs,
    /// The lines that those programs printed, and the errors of their clients.
    pub program_output: ProgramOutput,
}

impl CompletedRun {
    /// Adds a reason after the checks have run. The verdict becomes inconclusive unless there is a violation.
    pub fn add_inconclusive_reason(&mut self, reason: InconclusiveReason) {
        self.reasons.push(reason);
        self.outcome.decide(&self.reasons);
    }

    /// Returns the node to which each operation was first sent, by operation ID.
    pub fn first_attempted_nodes(&self) -> BTreeMap<u32, HostId> {
        let mut nodes = BTreeMap::new();
        for attempt in &self.attempts {
            nodes.entry(attempt.operation).or_insert(attempt.node);
        }
        nodes
    }

    /// Returns the script. For unmodified programs, each operation names the node that it first went to, which then
    /// does not change if the shrinker removes earlier ones.
    fn recorded_script(&self) -> Vec<ScriptedOp> {
        if !self.inputs.has_processes() {
            return self.plan.load.script.clone();
        }

        let first_nodes = self.first_attempted_nodes();
        let pin = |op: &ScriptedOp| ScriptedOp {
            node: first_nodes.get(&op.id).copied().or(op.node),
            ..*op
        };
        self.plan.load.script.iter().map(pin).collect()
    }

    /// Returns the request that was sent for each operation of the script, unless it is that operation itself.
    fn scripted_requests(&self) -> BTreeMap<u32, String> {
        let mut requests = BTreeMap::new();
        for operation in &self.history.operations {
            if let Some(call) = &operation.call
                && !self.plan.is_probe(operation)
            {
                requests.insert(operation.id, call.text.clone());
            }
        }
        requests
    }

    /// Returns the leaders under which the run's first violation occurred, or those that the run had to have.
    fn recorded_leaders(&self) -> Option<RecordedLeaders> {
        let RunOutcome { system, violations, .. } = &self.outcome;
        let times = violations
            .iter()
            .map(|violation| violation.certificate.at.unwrap_or(ScenarioTime::NEVER));
        let Some(until) = times.min() else {
            let required = self.spec.requirements.recorded_leaders.clone();
            return required.filter(|leaders| leaders.system == *system);
        };

        let nodes = reported_leaders(&self.spec.faults, &self.trace, until);
        let has_leader = nodes.iter().any(|node| !node.is_empty());
        has_leader.then(|| RecordedLeaders {
            system: system.clone(),
            nodes,
        })
    }

    /// Returns the recording that replays this run. This reads the run's input files to hash them.
    pub fn to_recording(&self) -> Recording {
        let mut spec = self.spec.clone();
        spec.script = self.recorded_script();
        // If a file cannot hold the list, the replay derives the same faults from the seed.
        spec.message_faults = (self.message_faults.len() <= MAX_MESSAGE_FAULTS).then(|| self.message_faults.clone());

        spec.requirements.recorded_leaders = self.recorded_leaders();
        if self.outcome.verdict == Verdict::Violation {
            spec.requirements.relax_for_violation();
        }

        let verdict = self.outcome.to_recorded_verdict();
        Recording {
            spec,
            system: self.outcome.system.clone(),
            verdict,
            inputs: (&self.inputs).into(),
            requests: self.scripted_requests(),
        }
    }
}

/// The result of checking whether the system recovered after the last fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LivenessResult {
    /// The system recovered in time.
    Ok,
    /// The system did not recover in time.
    Failed,
    /// The system did not recover, but was not required to, for example because the faults left no quorum.
    NotRequired,
}

/// The number of operations offered in a period, broken down by result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationCounts {
    /// Operations scheduled for the period. This is the same for every system, and is the denominator of availability.
    pub offered: u64,
    /// Operations acknowledged before the end of the period, and within `operation_timeout_ms` of their scheduled time.
    pub served_in_time: u64,
    /// Operations acknowledged later.
    pub late: u64,
    /// Operations that failed, had an unknown outcome, or were never sent because the client was blocked.
    pub unserved: u64,
}

impl std::ops::AddAssign for OperationCounts {
    fn add_assign(&mut self, other: OperationCounts) {
        self.offered += other.offered;
        self.served_in_time += other.served_in_time;
        self.late += other.late;
        self.unserved += other.unserved;
    }
}

/// The availability observed by one site's clients during one period.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteAvailability {
    /// The site of the clients.
    pub site: String,
    /// The name of the period. `run` is the whole run. `faults` lasts from the start of the first fault to the end of
    /// the last or, if one never ends, of the workload. `settled` is like `faults`, but starts three maximum election timeouts later.
    pub during: String,
    /// The start of the period, in simulated milliseconds.
    pub from_ms: u64,
    /// The end of the period, in simulated milliseconds.
    pub until_ms: u64,
    /// The operation counts.
    #[serde(flatten)]
    pub served: OperationCounts,
}

/// The write outage associated with a fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteOutage {
    /// The kind of fault.
    pub fault: FaultKindId,
    /// The start time of the fault, in simulated milliseconds.
    pub from_ms: u64,
    /// The longest time without an acknowledged write during the fault, in milliseconds.
    pub during_ms: u64,
    /// The longest time without an acknowledged write between the end of the fault and the next fault, in milliseconds.
    /// `None` if the fault never ends, or ends during another.
    pub after_ms: Option<u64>,
}

/// Counts of the message and fault events in a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunCounters {
    /// Frames sent.
    pub messages_sent: u64,
    /// The frames sent that are segments of byte streams, which are retransmitted instead of dropped.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub segments_sent: u64,
    /// Frames that never reached a handler.
    pub messages_dropped: u64,
    /// Frames delivered after a later frame on the same directed link.
    pub messages_reordered: u64,
    /// Frames delivered more than once.
    pub messages_duplicated: u64,
    /// Partitions of any shape.
    pub partitions: u64,
    /// One-way partitions, which are also included in `partitions`.
    pub one_way_partitions: u64,
    /// Crashes that faults caused, excluding power losses.
    pub crashes: u64,
    /// Process pauses.
    pub pauses: u64,
    /// Power losses.
    pub power_losses: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl std::ops::AddAssign for RunCounters {
    fn add_assign(&mut self, other: RunCounters) {
        self.messages_sent += other.messages_sent;
        self.segments_sent += other.segments_sent;
        self.messages_dropped += other.messages_dropped;
        self.messages_reordered += other.messages_reordered;
        self.messages_duplicated += other.messages_duplicated;
        self.partitions += other.partitions;
        self.one_way_partitions += other.one_way_partitions;
        self.crashes += other.crashes;
        self.pauses += other.pauses;
        self.power_losses += other.power_losses;
    }
}

/// The traffic between the servers of a run, as in Maelstrom's `servers` statistics.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct ServerMessages {
    /// The messages that neither came from nor went to a client, including lost ones. Built-in services count as servers.
    pub sent: u64,
    /// The operations that clients sent, including their final requests. A retry is not another operation.
    pub operations: u64,
    /// `sent` divided by `operations`, which is Maelstrom's `msgs-per-op`.
    pub per_operation: f64,
}

/// The verdict and metrics of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RunOutcome {
    /// The scenario's name.
    pub scenario: String,
    /// The system's name.
    pub system: String,
    /// The version that the system's program reports. Set only for real processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_version: Option<String>,
    /// The seed.
    pub seed: u64,
    /// The simulator, or `None` for real processes and for a user's service.
    pub sim: Option<SimulatorKind>,
    /// The overall verdict, which follows from `properties`.
    pub verdict: Verdict,
    /// The status of each property that the system promises.
    #[serde(default)]
    pub properties: PropertyTable,
    /// The property against which the history was checked.
    #[serde(default = "default_model")]
    pub model: CheckName,
    /// The violations that were found, grouped by check, the most specific check first.
    pub violations: Vec<Violation>,
    /// The reasons why the run is inconclusive, if any.
    pub inconclusive: Vec<String>,
    /// The requirement that each entry of `inconclusive` concerns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmet_requirements: Vec<UnmetRequirement>,
    /// Whether a result that depends on timing was discarded because the machine was overloaded. Set only for real
    /// processes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overloaded: bool,
    /// Whether the run ended at `simulated_s` because it had already failed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ended_early: bool,
    /// The exits of nodes that were intended or that a fault explains.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exits: Vec<String>,
    /// The system calls that the simulator refused and, if they concern a violation, those that it approximated.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsupported_calls: BTreeSet<UnsupportedCall>,
    /// Whether programs could get random numbers from the processor, which the seed does not control.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hardware_randomness: bool,
    /// Whether the system recovered after the last fault.
    pub liveness: LivenessResult,
    /// Whether all nodes held the same state at the end, or `None` if they were not compared.
    pub converged: Option<bool>,
    /// The digest of the trace and the history.
    pub digest: Digest,
    /// The digest of the fault schedule, which is the same for all systems.
    pub schedule_digest: Digest,
    /// The digest of the client script, which is the same for all systems.
    pub script_digest: Digest,
    /// The number of scripted operations that were acknowledged, in time or late.
    pub acked: u64,
    /// The number of scripted operations that definitely failed.
    pub failed: u64,
    /// The number of scripted operations that were sent and have an unknown outcome.
    pub unknown: u64,
    /// The number of acknowledged writes that were provably lost.
    pub lost_acked_writes: u64,
    /// The number of operations in split-brain certificates.
    pub conflicting_acks: u64,
    /// Whether the history is linearizable, or `None` if that was not decided.
    pub linearizable: Option<bool>,
    /// The number of times that leadership moved to another node.
    pub leader_changes: u64,
    /// The simulated seconds during which two or more nodes acted as leader for the same keys.
    pub leader_overlap_s: f64,
    /// The simulated seconds during which two such leaders both acknowledged writes.
    pub two_writers_s: f64,
    /// The number of scripted operations that each node acknowledged. The counts add up to `acked`.
    #[serde(with = "serde_node_names")]
    pub acks_by_node: BTreeMap<HostId, u64>,
    /// Availability per site and period.
    pub availability: Vec<SiteAvailability>,
    /// Milliseconds from the end of the workload and the faults until every client's final requests were served.
    pub recovered_ms: Option<u64>,
    /// The write outage for each fault.
    pub outages: Vec<WriteOutage>,
    /// The duration of the run, in simulated seconds.
    pub simulated_s: f64,
    /// The simulator's tick length, in milliseconds.
    pub tick_ms: u64,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of nodes and client hosts.
    pub hosts: usize,
    /// Message and fault counts.
    pub counters: RunCounters,
    /// Set only for programs that use the node protocol or Maelstrom's, and only if an operation was sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_messages: Option<ServerMessages>,
    /// The kinds of fault in the schedule.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub fault_kinds: BTreeSet<FaultKindId>,
    /// The kinds of which the run should have had a fault but exercised none, each with the reason and the remedy.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub untested_faults: BTreeMap<FaultKindId, String>,
    /// The operations and other features that the system lacks, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub untested_features: BTreeMap<String, String>,
    /// The hit count of each coverage point that is [listed](CoveragePoint::listing) for the run.
    pub coverage: BTreeMap<CoveragePoint, u64>,
    /// The number of processes that met each Antithesis assertion that should be met, by message.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub sometimes: BTreeMap<String, u64>,
    /// The number of times that each of the system's operator commands succeeded.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub commands: BTreeMap<String, u64>,
    /// What some run of a search must achieve, worded to follow "no seed", and whether this run has.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub search_goals: BTreeMap<String, bool>,
}

/// Serializes counts by node with keys such as `n2`, in numerical order, for `#[serde(with = ...)]`.
mod serde_node_names {
    use schism_trace::HostId;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};
    use std::collections::BTreeMap;

    pub(super) fn serialize<S: Serializer>(counts: &BTreeMap<HostId, u64>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(counts.iter().map(|(node, count)| (node.to_string(), count)))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<HostId, u64>, D::Error> {
        let mut counts = BTreeMap::new();
        for (name, count) in BTreeMap::<String, u64>::deserialize(deserializer)? {
            let number = name.strip_prefix('n').and_then(|digits| digits.parse().ok());
            let number = number.ok_or_else(|| D::Error::custom(format!("`{name}` is not the name of a node")))?;
            counts.insert(HostId(number), count);
        }
        Ok(counts)
    }
}

fn default_model() -> CheckName {
    CheckName::Linearizability
}

impl RunOutcome {
    /// Enters `reasons` and the violations in the table of properties, and derives the summary fields from that table.
    pub(super) fn decide(&mut self, reasons: &[InconclusiveReason]) {
        self.properties.apply(reasons, self.model, &self.violations);
        self.verdict = self.properties.verdict();
        self.inconclusive = reasons.iter().map(|reason| reason.message.clone()).collect();
        self.unmet_requirements = reasons.iter().map(|reason| reason.requirement).collect();
        self.converged = self.properties.has_held(CheckName::Convergence);
        self.linearizable = self.properties.has_held(CheckName::Linearizability);
    }

    /// Returns the operation counts for a period (see [`SiteAvailability::during`]), summed over all sites.
    pub fn operation_counts(&self, during: &str) -> OperationCounts {
        let mut total = OperationCounts::default();
        for row in self.availability.iter().filter(|row| row.during == during) {
            total += row.served;
        }
        total
    }

    /// Returns the violations of each failed check, the most specific check first.
    pub fn violations_by_check(&self) -> impl Iterator<Item = &[Violation]> {
        self.violations.chunk_by(|left, right| left.check == right.check)
    }

    /// Returns the most specific check that failed, which is the one that reports explain and that shrinking preserves.
    pub fn most_specific_failure(&self) -> Option<CheckName> {
        self.violations.first().map(|violation| violation.check)
    }

    /// Returns the time at which the run ended.
    pub fn end(&self) -> ScenarioTime {
        ScenarioTime::ZERO + Duration::try_from_secs_f64(self.simulated_s).unwrap_or_default()
    }

    /// Returns the time at which the run ended, if it ended early.
    pub fn ended_early_ms(&self) -> Option<u64> {
        self.ended_early.then(|| (self.simulated_s * 1000.0).round() as u64)
    }

    /// Returns the safety violations.
    pub fn safety_violations(&self) -> impl Iterator<Item = &Violation> {
        self.violations.iter().filter(|violation| violation.check.is_safety())
    }

    /// Returns the liveness violations.
    pub fn liveness_violations(&self) -> impl Iterator<Item = &Violation> {
        self.violations.iter().filter(|violation| violation.check.is_liveness())
    }

    /// Returns `true` if the run exercised the system enough for the absence of violations to be meaningful.
    pub fn is_conclusive(&self) -> bool {
        self.inconclusive.is_empty()
    }

    /// Returns the reasons for an inconclusive verdict. There is at least one, and none for any other verdict.
    pub fn inconclusive_reasons(&self) -> Vec<InconclusiveReason> {
        if self.verdict != Verdict::Inconclusive {
            return Vec::new();
        }

        let mut reasons = Vec::new();
        for (requirement, message) in self.unmet_requirements.iter().zip(&self.inconclusive) {
            reasons.push(InconclusiveReason::new(*requirement, message.clone()));
        }
        if reasons.is_empty() {
            let requirement = UnmetRequirement::Evidence(self.model);
            reasons.push(InconclusiveReason::new(requirement, "no property was checked".into()));
        }
        reasons
    }

    /// Returns the failed checks, sorted and without duplicates.
    pub fn failed_checks(&self) -> Vec<CheckName> {
        let mut checks: Vec<CheckName> = self.violations.iter().map(|violation| violation.check).collect();
        sort(&mut checks);
        checks.dedup();
        checks
    }

    /// Returns the result as a recording stores it.
    pub fn to_recorded_verdict(&self) -> RecordedVerdict {
        let ended_early_ms = self.ended_early_ms();
        RecordedVerdict {
            verdict: self.verdict,
            checks: self.failed_checks(),
            ended_early_ms,
            digest: Some(self.digest),
        }
    }

    /// Returns `true` if `check` failed.
    pub fn violates(&self, check: schism_checks::CheckName) -> bool {
        self.violations.iter().any(|violation| violation.check == check)
    }
}
