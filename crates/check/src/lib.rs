#![doc = include_str!("../README.md")]

pub mod history;
pub mod linearizability;
pub mod models;
mod sort;
pub mod transactions;

// The checks of a simulated run, one property per file. They read the trace, so only the testbed can call them.
#[doc(hidden)]
pub mod catch_up;
mod causality;
#[doc(hidden)]
pub mod connected_majority;
#[doc(hidden)]
pub mod convergence;
#[doc(hidden)]
pub mod leases;
#[doc(hidden)]
pub mod liveness;
#[doc(hidden)]
pub mod lost_write;
#[doc(hidden)]
pub mod primaries;
#[doc(hidden)]
pub mod raft;
#[doc(hidden)]
pub mod split_brain;
#[doc(hidden)]
pub mod versions;

pub use linearizability::Budget;
pub use linearizability::model::{Evidence, Finding, Invocation, Model, Times};
pub use models::typed::check;

use schism_trace::{Event, HostId, MessageId, Trace, What};
use serde::{Deserialize, Serialize};

/// A property that did not hold, with the evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Violation {
    /// The check that found it.
    pub check: CheckName,
    /// The evidence.
    pub certificate: Certificate,
}

impl Violation {
    /// What `event` shows.
    fn at(check: CheckName, event: &Event, nodes: &[HostId], terms: &[u64], sentence: String) -> Violation {
        let (nodes, terms, at_ns) = (nodes.to_vec(), terms.to_vec(), Some(event.t_ns));
        Violation { check, certificate: Certificate { sentence, nodes, terms, at_ns, ..Certificate::default() } }
    }
}

/// The evidence of a violation: enough for a person to verify it by hand.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Certificate {
    /// The evidence in one sentence.
    pub sentence: String,
    /// Ids of the operations concerned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<u32>,
    /// The nodes concerned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<HostId>,
    /// The terms or epochs in which they acted, in the order of `nodes`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub terms: Vec<u64>,
    /// The messages that carried it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub messages: Vec<MessageId>,
    /// Since when it lasted until `at_ns`, if it is about a period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since_ns: Option<u64>,
    /// When the violation became undeniable, in simulated nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_ns: Option<u64>,
    /// Whether nothing has gone wrong yet: it would have, if the power of a node had gone then.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_averted: bool,
}

/// The nodes that are members at this instant, by the newest configuration that any log has had. All, where none is recorded.
fn members(trace: &Trace, instant_ns: u64) -> impl Iterator<Item = HostId> {
    let configurations = trace.events.iter().take_while(|event| event.t_ns <= instant_ns).filter_map(|event| {
        let What::Members { at, voters, joint, learners } = event.what else { return None };
        Some((at, voters.union(joint).union(learners)))
    });
    let newest = configurations.max_by_key(|(at, _)| *at);
    trace.node_ids().filter(move |node| newest.is_none_or(|(_, members)| members.contains(*node)))
}

/// The checks, by the names used in JSON.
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
pub enum CheckName {
    /// Some order of the acknowledged operations explains the history.
    Linearizability,
    /// No acknowledged write is proven gone.
    LostWrite,
    /// No two nodes acknowledge conflicting operations as primaries of the same time.
    SplitBrain,
    /// After the last fault every client is served and replicas are equal, in bounded time.
    Liveness,
    /// Replicas hold the same state at the end.
    Convergence,
    /// At most one leader per leader id, elected in order (Raft paper, 5.2).
    ElectionSafety,
    /// Same index and leader: same log up to there (5.3).
    LogMatching,
    /// A committed entry is in every later leader's log (5.4).
    LeaderCompleteness,
    /// No two nodes apply different entries at one index (5.4.3).
    StateMachineSafety,
    /// A committed entry never changes.
    CommittedImmutable,
    /// A node's vote, commit and apply positions never go back.
    Monotonic,
    /// A committed entry is durable on a majority (5.3, 6).
    CommitQuorum,
    /// After a restart a log is as it was (figure 2).
    LogDurability,
    /// A command takes effect once, through the same entry everywhere (Raft dissertation, 6.3).
    ExactlyOnce,
    /// A leader reads from a state that has all that was acknowledged before it was asked (6.4).
    ReadIndex,
    /// A node does not grant a lease while another node holds one that it granted (Gray and Cheriton, 1989).
    LeaseExclusivity,
    /// States with everything up to one position are the same, in snapshots, on disks and in memory (2, 7).
    SnapshotAgreement,
    /// No process panics.
    Panic,
    /// A service that is not the store answers as its model says.
    Service,
    /// Transactions are as isolated as their store promises.
    Transactions,
    /// While nobody writes, every member gets what is committed, in bounded time.
    CatchUp,
    /// A node reads from its storage what it has stored (figure 2, 7).
    StorageContract,
    /// Without a primary, what a client is answered is on the disks of a majority (Attiya, Bar-Noy and Dolev, 1995).
    VersionQuorum,
    /// While faults last, a majority whose nodes reach each other serves its clients, in bounded time.
    ConnectedMajority,
    /// What the author of a test wrote down holds.
    Assertion,
}

/// Simulated nanoseconds as seconds for people.
#[doc(hidden)]
pub fn seconds(t_ns: u64) -> String {
    format!("{:.3} s", t_ns as f64 / 1e9)
}

impl CheckName {
    /// The name used in files and JSON.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// Whether it checks a safety property: no later event can undo a violation.
    pub fn is_safety(self) -> bool {
        !self.is_liveness() && self != CheckName::ConnectedMajority
    }

    /// Whether it checks that the system recovers once all faults have ended.
    pub fn is_liveness(self) -> bool {
        matches!(self, CheckName::Liveness | CheckName::Convergence | CheckName::CatchUp)
    }
}
