//! Fault patterns: short sequences of faults in which each step waits for the cluster to react to the previous one.
//!
//! The common bugs of replicated services need several faults in a particular order, within a few milliseconds of an
//! election or a write. Independent random faults rarely achieve that, and a fixed schedule fits only one set of
//! timeouts. A run records the faults of its patterns as timed faults, so replay and shrinking do not depend on
//! patterns.

use serde::{Deserialize, Serialize};

/// A fault pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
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
}

/// The patterns of a run. They run one at a time, in an order that the seed determines, for as long as time remains.
#[derive(Debug, Clone, Default)]
pub struct PatternSchedule {
    /// The patterns. Unless the list is empty, the cluster must have at least [`PatternSchedule::MIN_NODES`] nodes.
    pub patterns: Vec<FaultPattern>,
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
    /// Whether this run replays one that had patterns. Their faults are then part of the fault schedule.
    pub is_replay: bool,
}

impl PatternSchedule {
    /// The size of the smallest cluster that can replace its leader.
    pub const MIN_NODES: usize = 3;
}
