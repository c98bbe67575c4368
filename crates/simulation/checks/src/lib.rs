//! The checkers that every simulated run needs: histories, linearizability, and the checks of a trace.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! `schism-models` adds other data models, and the formats of history files.

mod finding;
pub mod history;
pub mod linearizability;
pub mod workload;

// Checks of a simulated run, one property per file. They read the trace, so they are useful only to the testbed.
pub mod follower_catch_up;
mod forwarding;
mod happened_before;
pub mod leader_tenures;
pub mod lease_exclusivity;
pub mod liveness_after_faults;
pub mod lost_write;
pub mod majority_availability;
pub mod majority_durability;
pub mod one_leader_per_term;
pub mod raft;
pub mod repeated_update;
pub mod replica_convergence;
mod rules;
pub mod split_brain;
#[cfg(test)]
mod test_steps;
#[cfg(test)]
mod typescript;
mod verdict;

pub use finding::{AnyFinding, Finding, OperationNames, Seconds};
pub use linearizability::SearchBudget;
pub use linearizability::sequential_model::{Invocation, Model, ModelVerdict, OperationTimes, ViolationEvidence};
pub use rules::sort_most_specific_first;
pub use verdict::Verdict;

use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventId, EventKind, HostId, HostSet, MessageId, Trace};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A violation of a checked property, with its evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Violation {
    /// The check that detected the violation.
    pub check: CheckName,
    /// The evidence for the violation.
    pub certificate: Certificate,
}

impl Violation {
    /// Returns the name of the check, followed by [`Finding::symptom`] if there is one. Violations with the same
    /// symptom probably have the same cause.
    pub fn symptom(&self) -> String {
        let check = self.check.name();
        let symptom = self.certificate.finding.symptom();
        if symptom.is_empty() {
            check.to_owned()
        } else {
            format!("{check}: {symptom}")
        }
    }

    /// Creates a violation that occurred at the time of `event`.
    fn from_event(
        check: CheckName,
        event: &Event,
        nodes: &[HostId],
        terms: &[u64],
        finding: impl Finding,
    ) -> Violation {
        let certificate = Certificate {
            finding: finding.into(),
            nodes: nodes.to_vec(),
            terms: terms.to_vec(),
            at: Some(event.time),
            event: Some(event.id()),
            ..Certificate::default()
        };
        Violation { check, certificate }
    }
}

/// Evidence for a violation, sufficient to verify it manually. `Display` gives its explanation.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Certificate {
    /// The facts of the violation. Serialized as `explanation` and `symptom`.
    #[serde(flatten)]
    #[cfg_attr(test, ts(skip))]
    pub finding: AnyFinding,
    /// The IDs of the operations involved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<u32>,
    /// The nodes involved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub nodes: Vec<HostId>,
    /// The terms or epochs in which the nodes acted, in the order of `nodes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub terms: Vec<u64>,
    /// The messages involved.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub messages: Vec<MessageId>,
    /// The start of the violation, if it spans an interval. The interval ends at `at`.
    #[serde(rename = "since_ns", default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub since: Option<ScenarioTime>,
    /// The time at which the violation became certain.
    #[serde(rename = "at_ns", default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub at: Option<ScenarioTime>,
    /// The event that broke the rule, if there is a single one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub event: Option<EventId>,
    /// Whether the violation is only latent. A latent violation did not occur, but would have if a node had lost power
    /// at that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_latent: bool,
}

impl fmt::Display for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.finding.fmt(f)
    }
}

/// Returns the cluster members at `instant`, according to the latest configuration seen in any log. Returns all
/// nodes if no configuration was recorded.
fn members_at(trace: &Trace, instant: ScenarioTime) -> impl Iterator<Item = HostId> {
    let members = latest_members(trace, instant);
    trace
        .node_ids()
        .filter(move |node| members.is_none_or(|members| members.contains(*node)))
}

/// Returns the voters and learners of the configuration with the greatest log position recorded by `instant`.
fn latest_members(trace: &Trace, instant: ScenarioTime) -> Option<HostSet> {
    let configurations = trace
        .events
        .iter()
        .take_while(|event| event.time <= instant)
        .filter_map(|event| {
            let EventKind::Members {
                at: position,
                voters,
                joint,
                learners,
            } = event.kind
            else {
                return None;
            };
            Some((position, voters.union(joint).union(learners)))
        });
    let (_, members) = configurations.max_by_key(|(position, _)| *position)?;
    Some(members)
}

/// The name of a check, as it appears in JSON output.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    strum::IntoStaticStr,
    strum::VariantNames,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[non_exhaustive]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum CheckName {
    /// The history is linearizable.
    Linearizability,
    /// No acknowledged write is provably lost.
    LostWrite,
    /// No two nodes acknowledge conflicting operations while both act as leader.
    SplitBrain,
    /// Within a bounded time after the last fault, every client is served and the replicas converge.
    Liveness,
    /// All replicas hold the same state at the end of the run.
    Convergence,
    /// There is at most one leader per leader ID, and leaders are elected in order (Raft paper, section 5.2).
    ElectionSafety,
    /// Logs that contain an entry with the same index and leader are identical up to that entry (Raft paper, section
    /// 5.3).
    LogMatching,
    /// A committed entry is in the log of every later leader (Raft paper, section 5.4).
    LeaderCompleteness,
    /// No two nodes apply different entries at the same index, or reach different states by applying the same entries
    /// (Raft paper, sections 2 and 5.4.3).
    StateMachineSafety,
    /// A committed entry never changes.
    CommittedImmutable,
    /// A node's vote, commit index and applied index never decrease.
    Monotonic,
    /// A committed entry is durable on a majority (Raft paper, sections 5.3 and 6).
    CommitQuorum,
    /// A node's log survives a restart unchanged (Raft paper, figure 2).
    LogDurability,
    /// A command takes effect exactly once, through the same entry on every node (Raft dissertation, section 6.3).
    ExactlyOnce,
    /// A leader serves a read from a state that includes every write acknowledged before the read arrived (Raft
    /// dissertation, section 6.4).
    ReadIndex,
    /// A node does not grant a lease while another node still holds a lease from it (Gray and Cheriton, 1989).
    LeaseExclusivity,
    /// Any two states built from the same log prefix are equal, whether they are in a snapshot, on disk or in memory
    /// (Raft paper, sections 2 and 7).
    SnapshotAgreement,
    /// No process panics, crashes or exits, unless a fault explains it or the system intends it.
    Panic,
    /// A service other than the built-in key-value store conforms to its model.
    Service,
    /// In an idle cluster, every member applies all committed entries within a bounded time.
    CatchUp,
    /// A node's storage returns the data that was written to it (Raft paper, figure 2 and section 7).
    StorageContract,
    /// In a leaderless system, every version returned to a client is durable on a majority (Attiya, Bar-Noy and Dolev,
    /// 1995).
    VersionQuorum,
    /// While faults are active, a fully connected majority serves its clients within a bounded time.
    ConnectedMajority,
    /// The test's own assertions hold.
    Assertion,
    /// An external program reports its Raft state if required, and that state accounts for the acknowledged writes.
    ReportedState,
    /// Every response is well formed, and holds only values of the kind that clients write.
    ValidResponse,
    /// The faults took effect in the situation that the scenario describes, and clients could have observed any harm.
    FaultCoverage,
    /// A node responds to the same events in the same way.
    Determinism,
    /// Each node uses the latest configuration in its log, and a leader changes it only in safe steps (Raft
    /// dissertation, chapter 4).
    Membership,
    /// A healthy cluster stays available while its members change (Raft dissertation, section 4.2).
    Reconfiguration,
}

/// Formats a [`ScenarioTime`] or a duration as seconds, for example `1.250 s`.
pub fn format_seconds<T>(time: T) -> String
where
    Seconds<T>: fmt::Display,
{
    Seconds(time).to_string()
}

impl CheckName {
    /// Returns the name used in files and JSON.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Returns the names of `checks`, separated by commas.
    pub fn join(checks: &[CheckName]) -> String {
        let names: Vec<&str> = checks.iter().map(|check| check.name()).collect();
        names.join(", ")
    }

    /// Returns `true` if this is a safety check, meaning that no later event can undo a violation.
    pub fn is_safety(self) -> bool {
        !self.is_liveness() && self != CheckName::ConnectedMajority
    }

    /// Returns `true` if this is a check that the system makes progress while no fault disturbs it.
    pub fn is_liveness(self) -> bool {
        matches!(
            self,
            CheckName::Liveness | CheckName::Convergence | CheckName::CatchUp | CheckName::Reconfiguration
        )
    }
}

/// Creates an interval from its bounds in nanoseconds.
#[cfg(test)]
fn test_interval(nanos: std::ops::Range<u64>) -> std::ops::Range<ScenarioTime> {
    ScenarioTime::from_nanos(nanos.start)..ScenarioTime::from_nanos(nanos.end)
}

/// Creates the trace of a cluster of `nodes` nodes from `(time in nanoseconds, host, event kind)` steps.
#[cfg(test)]
fn test_trace(nodes: usize, steps: impl IntoIterator<Item = (u64, u16, EventKind)>) -> Trace {
    test_trace_in(ScenarioTime::from_nanos, nodes, steps)
}

/// Like [`test_trace`], for times in the given `unit`.
#[cfg(test)]
fn test_trace_in(
    unit: fn(u64) -> ScenarioTime,
    nodes: usize,
    steps: impl IntoIterator<Item = (u64, u16, EventKind)>,
) -> Trace {
    let node_names = (1..=nodes).map(|node| format!("n{node}"));
    let names = std::iter::once("world".to_owned()).chain(node_names).collect();
    let events = (0..).zip(steps).map(|(seq, (time, host, kind))| Event {
        time: unit(time),
        host: HostId(host),
        seq,
        kind,
    });

    Trace {
        names,
        nodes,
        events: events.collect(),
        ..Trace::default()
    }
}
