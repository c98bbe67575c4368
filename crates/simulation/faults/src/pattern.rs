//! Fault patterns: short sequences of faults in which each step waits for the cluster to react to the previous one.
//!
//! The common bugs of replicated services need several faults in a particular order, within a few milliseconds of an
//! election or a write. Independent random faults rarely achieve that, and a fixed schedule fits only one set of
//! timeouts. A run records the faults of its patterns as timed faults, so replay and shrinking do not depend on
//! patterns.

use super::enumeration::Phase;
use super::nemesis_ranges::NemesisRanges;
use crate::kinds::FaultKindId;
use crate::step::Step;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A fault pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::Display, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum FaultPattern {
    /// The leader is paused and isolated, and resumes once its successor has acknowledged a write.
    StaleLeader,
    /// The voters restart just after an election, and hold another without the winner.
    VoterRestart,
    /// The votes for a candidate are delayed until another node has been elected.
    DelayedVotes,
    /// Each new leader is isolated early in its term, as its predecessor rejoins (Raft paper, figure 8).
    LeaderChurn,
    /// A follower misses writes, and rejoins as the leader is isolated.
    LaggingFollower,
    /// The leader receives nothing from its followers until clients have retried.
    StalledCommit,
    /// The leader's responses to some clients are lost, and it may restart before they retry.
    LostResponses,
    /// Messages are delayed and duplicated, and then the leader crashes.
    ReorderedMessages,
    /// A node crashes while it handles a request.
    CrashDuringRequest,
    /// All nodes lose power just after an acknowledgement.
    PowerLossAfterAck,
    /// Nodes lose power between a write and its sync, and then the others lose power too.
    PowerLossDuringWrite,
    /// The disks are slow or fail one operation, and all nodes lose power just after the next acknowledgement.
    PowerLossAfterDiskFault,
    /// Each link of the leader is delayed, by its own amount, for longer than the leader takes to be replaced.
    LateMessages,
    /// A follower is isolated for long, catches up, and becomes the only node that can be elected.
    LongAbsence,
    /// The leader's messages to a follower are lost just after the follower has passed on a client's request.
    LostPeerResponses,
    /// Random faults start and end, each after a random delay or at an event that the nodes have shown before.
    RandomSequence,
    /// All messages are delayed until two nodes are candidates.
    RivalCandidates,
    /// The votes for a candidate are delayed until it campaigns again.
    StaleVotes,
    /// A candidate reaches only one voter, whose response is duplicated.
    DuplicateVotes,
    /// A request for a vote is delayed until the voter has learned of a later term.
    StaleVoteRequest,
    /// A follower's responses are delayed until the same leader has won another term.
    StaleAcks,
    /// A follower loses contact with the leader only, misses writes, and campaigns.
    LaggingCandidate,
    /// A deposed leader with a long uncommitted log can reach only a follower of its successor, and then rejoins.
    DivergentLogs,
    /// A deposed leader with a long uncommitted log campaigns while its successor is isolated.
    LongLogCandidate,
    /// A leader with a backlog from its earlier term is elected again, while a rival has a newer entry (Raft paper,
    /// figure 8).
    OldTermBacklog,
    /// All nodes lose power just after a commit by a bare majority, of which one node did not vote for the leader.
    PowerLossAfterCommit,
    /// A deposed leader loses power just after its successor has made it delete entries.
    PowerLossAfterTruncation,
    /// An operator's command runs undisturbed, and then again with a fault that starts while it is in progress.
    FaultDuringCommand,
    /// One named process, usually on the leader, crashes or pauses until another node has taken over.
    ProcessOutage,
}

impl FaultPattern {
    /// Returns the size of the smallest cluster in which the pattern can run. Three nodes can replace their leader.
    pub fn min_nodes(self) -> usize {
        use FaultPattern::*;
        match self {
            RandomSequence | LostResponses | CrashDuringRequest | FaultDuringCommand | ProcessOutage => 1,
            PowerLossAfterAck | PowerLossDuringWrite | PowerLossAfterDiskFault => 1,
            _ => 3,
        }
    }

    /// Returns `true` if the pattern needs commands or named processes, which a system must declare.
    pub fn needs_declaration(self) -> bool {
        matches!(self, FaultPattern::FaultDuringCommand | FaultPattern::ProcessOutage)
    }

    /// Returns `true` if the pattern tests nothing but the election of a new leader.
    pub fn needs_election(self) -> bool {
        matches!(
            self,
            FaultPattern::VoterRestart | FaultPattern::DelayedVotes | FaultPattern::LeaderChurn
        )
    }
}

/// The patterns of a run. They run one at a time, in an order that the seed determines, for as long as time remains.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternSchedule {
    /// The patterns. The cluster must have their [`FaultPattern::min_nodes`].
    pub patterns: Vec<FaultPattern>,
    /// The patterns that the user has named. Some run of a search must start a fault of each.
    pub named_patterns: Vec<FaultPattern>,
    /// The phases of an enumerated schedule, which run once, in place of patterns. They divide the time equally.
    pub phases: Vec<Phase>,
    /// The steps of a property test's case, which run once, in place of patterns.
    pub steps: Vec<Step>,
    /// The kinds of fault from which a random sequence chooses.
    pub kinds: Vec<FaultKindId>,
    /// The ranges of their parameters.
    pub ranges: NemesisRanges,
    /// The kinds of fault that no pattern may inject.
    pub excluded_kinds: Vec<FaultKindId>,
    /// The time that the cluster takes to replace its leader or to restart, in milliseconds.
    pub failover_ms: u64,
    /// The factor by which a pattern lengthens the steps that wait for requests, because the system responds slowly.
    pub time_scale: u64,
    /// The time for which a pattern waits for nodes that never communicate, in milliseconds.
    pub restart_wait_ms: u64,
    /// The earliest start time of a fault, in milliseconds.
    pub start_ms: u64,
    /// The time by which every fault has ended, in milliseconds.
    pub until_ms: u64,
    /// The time after which a pattern stops waiting for an election, in milliseconds.
    pub max_wait_ms: u64,
    /// The clients' timeout for one attempt, in milliseconds.
    pub attempt_timeout_ms: u64,
    /// The number of unacknowledged operations beyond which the patterns stop, so that the run stays conclusive even if
    /// the service recovers slowly.
    pub max_failures: u64,
    /// The length of the run's schedule at which the patterns stop, so that a recording can list every fault.
    pub max_faults: usize,
    /// If set, the patterns also stop in the second half of their time unless this many operations, and more than have
    /// failed, have been acknowledged. Clients that are blocked fail few operations.
    pub min_acks: Option<u64>,
    /// Whether the scenario has patterns or triggers that may start a disk fault. This also holds in a replay, even if
    /// they started none, so that it gets the same kind of data directory.
    pub may_affect_disks: bool,
}

impl PatternSchedule {
    /// Returns the earliest start time of a fault.
    pub fn start(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.start_ms)
    }

    /// Returns the time by which every fault has ended.
    pub fn until(&self) -> ScenarioTime {
        ScenarioTime::from_millis(self.until_ms)
    }

    /// Returns [`Self::failover_ms`] as a duration.
    pub fn failover(&self) -> Duration {
        Duration::from_millis(self.failover_ms)
    }

    /// Returns [`Self::restart_wait_ms`] as a duration.
    pub fn restart_wait(&self) -> Duration {
        Duration::from_millis(self.restart_wait_ms)
    }

    /// Returns [`Self::max_wait_ms`] as a duration.
    pub fn max_wait(&self) -> Duration {
        Duration::from_millis(self.max_wait_ms)
    }

    /// Returns [`Self::attempt_timeout_ms`] as a duration.
    pub fn attempt_timeout(&self) -> Duration {
        Duration::from_millis(self.attempt_timeout_ms)
    }

    /// Returns the schedule for a replay, which lists the faults that this one has started.
    #[must_use]
    pub fn for_replay(&self) -> PatternSchedule {
        PatternSchedule {
            may_affect_disks: self.may_affect_disks,
            ..PatternSchedule::default()
        }
    }

    /// Returns `true` if there are no patterns, phases or steps.
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.phases.is_empty() && self.steps.is_empty()
    }
}
