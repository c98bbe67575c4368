//! Coverage points: states that a run must reach for its result to be meaningful.
//!
//! A passing sweep says little about states that it never reached. A scenario can require coverage points, and a run that
//! misses one is inconclusive. A property test fails if too few of its cases reach one.

use serde::{Deserialize, Serialize};

/// The runs whose outcome lists a coverage point. Every run counts every point.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PointListing {
    /// All runs.
    Always,
    /// The runs of systems with a replicated log, because only its events can reveal the point.
    WithLog,
    /// The runs whose scenario requires the point. It concerns one kind of fault or one rule of Raft, so that most
    /// scenarios have no reason to reach it.
    IfRequired,
}

macro_rules! coverage_points {
   ($($point:ident = $name:literal, $label:literal, $listing:ident, $description:literal;)*) => {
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

            /// Returns the runs whose outcome lists this point.
            pub fn listing(self) -> PointListing {
                match self {
                    $(CoveragePoint::$point => PointListing::$listing,)*
                }
            }
        }
    };
}

coverage_points! {
    LeaderPartitionedMidCommit = "leader_partitioned_mid_commit", "leader partitioned during a commit", WithLog,
        "A leader is partitioned from the majority while its log has entries that it does not know to be committed.";
    LeaderCrashed = "leader_crashed", "leader crash", Always,
        "A leader crashes.";
    LeaderPaused = "leader_paused", "leader pause", Always,
        "A leader is paused.";
    TwoLeadersAtOnce = "two_leaders_at_once", "two concurrent leaders", Always,
        "A node becomes leader while another node still considers itself leader.";
    SplitVote = "split_vote", "split vote", WithLog,
        "Two nodes are candidates in the same term.";
    EntriesTruncated = "entries_truncated", "truncation", WithLog,
        "A node truncates entries that conflict with the leader's log.";
    SnapshotInstalled = "snapshot_installed", "snapshot installation", WithLog,
        "A lagging node installs a snapshot.";
    ElectionDuringSnapshotInstall = "election_during_snapshot_install", "election during a snapshot installation", WithLog,
        "A leader is elected while a node is receiving or installing a snapshot.";
    PowerLostBeforeSync = "power_lost_before_sync", "power loss before a sync", Always,
        "Power is lost while a disk has unsynced writes.";
    NodeStopped = "node_stopped_by_itself", "node stopped by an error", Always,
        "A node stops because of a storage error or a panic.";
    ClockWrongOnLeader = "clock_wrong_on_leader", "leader clock skew", Always,
        "A leader's clock is skewed.";
    MembersChanged = "members_changed", "membership change", WithLog,
        "A membership change is appended to the log.";
    JointConfigDuringPartition = "joint_config_during_partition", "joint configuration during a partition", WithLog,
        "A joint configuration is in effect during a partition.";
    LearnerBySnapshot = "learner_by_snapshot", "snapshot for a learner", WithLog,
        "A learner catches up from a snapshot.";
    LeaderReplaced = "leader_replaced", "leader change", Always,
        "A different node takes over acknowledging writes from one that has not crashed.";
    RequestToDeposedLeader = "request_to_deposed_leader", "request to a deposed leader", Always,
        "A client sends a request to a deposed leader that has not heard from any other node since it was deposed.";
    CrashWithRequestInFlight = "crash_with_request_in_flight", "crash with a request in flight", Always,
        "A node crashes with a client request in flight.";
    ResponseAfterTimeout = "response_after_timeout", "response after client timeout", Always,
        "A response arrives after the client has timed out.";
    PowerLostOnMajority = "power_lost_on_majority", "power loss on a majority", Always,
        "A majority of the nodes have used their disks and are without power.";
    MessageDroppedByPartition = "message_dropped_by_partition", "message dropped by partition", IfRequired,
        "A partition drops a message.";
    MessageLost = "message_lost", "message lost", IfRequired,
        "A message is lost at random.";
    MessageReordered = "message_reordered", "message reordered", IfRequired,
        "A delayed message is overtaken.";
    PartitionLossAndReordering = "partition_loss_and_reordering", "partition loss and reordering", IfRequired,
        "One run has a message dropped by a partition, a lost one and a reordered one.";
    MessageDuplicated = "message_duplicated", "message duplicated", IfRequired,
        "A message arrives twice.";
    ClusterSplitInHalf = "cluster_split_in_half", "cluster split in half", IfRequired,
        "A partition leaves a node in contact with exactly half of the cluster.";
    NodeRemoved = "node_removed", "node removed", IfRequired,
        "A configuration lacks a node.";
    ElectionWithLearner = "election_with_learner", "election with learner", IfRequired,
        "A node is elected while its configuration has a learner.";
    NodeWithNewDiskRejoined = "node_with_new_disk_rejoined", "new disk", IfRequired,
        "A node learns of a commit after its disk was replaced.";
    NodeWithNewDiskElected = "node_with_new_disk_elected", "node with new disk elected", IfRequired,
        "A node is elected after its disk was replaced.";
    MajorityOfDisksReplaced = "majority_of_disks_replaced", "majority of disks replaced", IfRequired,
        "The disks of most nodes are replaced.";
    NodeStoppedByFailedDisk = "node_stopped_by_failed_disk", "node stopped by failed disk", IfRequired,
        "A node exits because an operation on its block device has failed.";
    NodeStoppedByFullDisk = "node_stopped_by_full_disk", "node stopped by full disk", IfRequired,
        "A node exits because its block device is full.";
    NodeRefusedDamagedJournal = "node_refused_damaged_journal", "node refused damaged journal", IfRequired,
        "A built-in system does not start from a damaged journal.";
    JournalCompacted = "journal_compacted", "journal compacted", IfRequired,
        "A built-in system compacts its journal.";
    SessionExpired = "session_expired", "session expired", IfRequired,
        "A built-in system refuses a request because its session has expired.";
    LeadershipTransferRequested = "leadership_transfer_requested", "leadership transfer", IfRequired,
        "A leader asks another node to take over.";
    AppendFromEarlierTerm = "append_from_earlier_term", "append from earlier term", IfRequired,
        "Entries reach a node that has a later term than their sender had.";
    VoteRequestFromEarlierTerm = "vote_request_from_earlier_term", "vote request from earlier term", IfRequired,
        "A request for a vote reaches a node that has a later term than its sender had.";
    LeaderElectedWithUncommittedEntries = "leader_elected_with_uncommitted_entries", "leader elected with uncommitted entries", IfRequired,
        "A node is elected with entries that no node has committed.";
}
