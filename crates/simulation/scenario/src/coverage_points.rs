//! Coverage points: states that a run must reach for its result to be meaningful.
//!
//! A passing sweep says little about states that it never reached. Coverage points are counted from the trace (see
//! `run::coverage`). A scenario can require coverage points, and a run that misses one is inconclusive.

use serde::{Deserialize, Serialize};

macro_rules! coverage_points {
   ($($point:ident = $name:literal, $label:literal, $description:literal;)*) => {
        /// A state or event that a test should exercise.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum CoveragePoint {
            $(#[doc = $description] #[serde(rename = $name)] $point,)*
        }

        impl CoveragePoint {
            /// All coverage points, in declaration order.
            pub const ALL: &'static [CoveragePoint] = &[$(CoveragePoint::$point),*];

            /// Returns the name used in scenario files and JSON.
            pub fn name(self) -> &'static str {
                match self {
                    $(CoveragePoint::$point => $name,)*
                }
            }

            /// Returns the phrase used in summaries.
            pub fn label(self) -> &'static str {
                match self {
                    $(CoveragePoint::$point => $label,)*
                }
            }
        }
    };
}

coverage_points! {
    LeaderPartitionedMidCommit = "leader_partitioned_mid_commit", "leader partitioned during a commit",
        "A leader is partitioned from the majority while its log has entries that it does not know to be committed.";
    LeaderCrashed = "leader_crashed", "leader crash",
        "A leader crashes.";
    LeaderPaused = "leader_paused", "leader pause",
        "A leader is paused.";
    TwoLeadersAtOnce = "two_leaders_at_once", "two concurrent leaders",
        "A node becomes leader while another node still considers itself leader.";
    SplitVote = "split_vote", "split vote",
        "Two nodes are candidates in the same term.";
    EntriesTruncated = "entries_truncated", "truncation",
        "A node truncates entries that conflict with the leader's log.";
    SnapshotInstalled = "snapshot_installed", "snapshot installation",
        "A lagging node installs a snapshot.";
    ElectionDuringSnapshotInstall = "election_during_snapshot_install", "election during a snapshot installation",
        "A leader is elected while a node is receiving or installing a snapshot.";
    PowerLostBeforeSync = "power_lost_before_sync", "power loss before a sync",
        "Power is lost while a disk has unsynced writes.";
    NodeStopped = "node_stopped_by_itself", "node stopped by an error",
        "A node stops because of a storage error or a panic.";
    ClockWrongOnLeader = "clock_wrong_on_leader", "leader clock skew",
        "A leader's clock is skewed.";
    MembersChanged = "members_changed", "membership change",
        "A membership change is appended to the log.";
    JointConfigDuringPartition = "joint_config_during_partition", "joint configuration during a partition",
        "A joint configuration is in effect during a partition.";
    LearnerBySnapshot = "learner_by_snapshot", "snapshot for a learner",
        "A learner catches up from a snapshot.";
    LeaderReplaced = "leader_replaced", "leader change",
        "A different node takes over acknowledging writes from one that has not crashed.";
    RequestToDeposedLeader = "request_to_deposed_leader", "request to a deposed leader",
        "A client sends a request to a deposed leader that has not heard from any other node since it was deposed.";
    CrashWithRequestInFlight = "crash_with_request_in_flight", "crash with a request in flight",
        "A node crashes with a client request in flight.";
    ResponseAfterTimeout = "response_after_timeout", "response after client timeout",
        "A response arrives after the client has timed out.";
    PowerLostOnMajority = "power_lost_on_majority", "power loss on a majority",
        "A majority of the nodes have used their disks and are without power.";
}
