//! Injected bugs, modelled on real ones, for evaluating the checkers.
//!
//! Each bug is a small, plausible change in the layer where such bugs usually occur. It defines a [`System`] called
//! `bug:NAME`, which can be run, swept, replayed and shrunk like any other. All bugs are tested with the same
//! nemesis and checks, with no bug-specific hints.
//!
//! * `raft`: bugs in the store on openraft.
//! * `primary_backup`: bugs in the primary-backup systems.
//! * `engine_independent`: bugs that apply to any engine.

pub(crate) mod engine_independent;
pub(crate) mod primary_backup;
pub(crate) mod raft;

use crate::systems::primary_backup::ReplicationPolicy;
use crate::systems::{LEASE, PRIMARY_BACKUP_SYNC};
use schism_core::run::System;
use schism_kv::RAFT;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::LazyLock;

/// The systems with an injected bug, by the name of the bug.
static SYSTEMS: LazyLock<BTreeMap<&'static str, System>> =
    LazyLock::new(|| Bug::ALL.iter().map(|bug| (bug.name(), bug.build_system())).collect());

/// Returns every system with an injected bug, sorted by name.
pub fn systems_with_bugs() -> impl Iterator<Item = System> {
    SYSTEMS.values().copied()
}

/// The layer of a system in which a bug is injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum BugLayer {
    /// Durability and recovery.
    Storage,
    /// Snapshots and log compaction.
    Snapshots,
    /// Message handling.
    Network,
    /// Leader election and failover.
    Elections,
    /// Membership changes.
    Membership,
    /// The state machine.
    Apply,
    /// Client sessions, retries and redirection.
    Sessions,
    /// The read path.
    Reads,
    /// The write path and acknowledgements.
    Writes,
}

impl BugLayer {
    /// Returns the name used in tables and JSON.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The correct system into which a bug is injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BaseSystem {
    /// The replicated store on openraft.
    Raft,
    /// Primary-backup replication that acknowledges a write once every backup has it.
    PrimaryBackupSync,
    /// Primary-backup replication in which a majority grants the primary a lease.
    Lease,
}

impl BaseSystem {
    /// Returns the system without any injected bug.
    pub fn system(self) -> System {
        match self {
            BaseSystem::Raft => RAFT,
            BaseSystem::PrimaryBackupSync => PRIMARY_BACKUP_SYNC,
            BaseSystem::Lease => LEASE,
        }
    }
}

/// The description of an injected bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BugInfo {
    /// The name of the bug. Its system is called `bug:NAME`.
    pub name: &'static str,
    /// The layer that contains the bug.
    pub layer: BugLayer,
    /// The system into which the bug is injected.
    pub base: BaseSystem,
    /// A one-sentence description of the faulty behaviour.
    pub description: &'static str,
    /// The name and URL of a real bug of this kind.
    pub reference: (&'static str, &'static str),
    /// The reason why the nemesis rarely triggers the bug, or `None` if the bug is not rare.
    pub rarity_reason: Option<&'static str>,
}

macro_rules! bugs {
   ($($bug:ident = $name:literal, $layer:ident, $base:ident, $description:literal, ($title:literal, $url:literal)
       $(, rare $reason:literal)?;)*) => {
       /// A bug that can be injected into a system.
       #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
       pub enum Bug {
           $(#[doc = $description] $bug,)*
       }

       impl Bug {
           /// Every bug, ordered by system and layer, with the held-out bugs last.
           pub const ALL: &'static [Bug] = &[$(Bug::$bug),*];

           /// Returns the description of this bug.
           pub fn info(self) -> BugInfo {
               match self {
                   $(Bug::$bug => BugInfo {
                       name: $name,
                       layer: BugLayer::$layer,
                       base: BaseSystem::$base,
                       description: $description,
                       reference: ($title, $url),
                       rarity_reason: [$($reason)?].first().copied(),
                   },)*
               }
           }
       }
   };
}

bugs! {
    RaftAmnesia = "raft-amnesia", Storage, Raft,
        "A node forgets its vote when it restarts.",
        ("PySyncObj #202", "https://github.com/bakwc/PySyncObj/pull/202");
    VoteNotSynced = "vote-not-synced", Storage, Raft,
        "A vote is granted immediately but not synced, so it reaches the disk only seconds later.",
        ("hashicorp/raft #661", "https://github.com/hashicorp/raft/issues/661");
    AcknowledgedBeforeSync = "acknowledged-before-sync", Storage, Raft,
        "Entries are reported as durable once written, before they are synced.",
        ("robustmq #2039", "https://github.com/robustmq/robustmq/pull/2039");
    SyncErrorIgnored = "sync-error-ignored", Storage, Raft,
        "A failed disk commit is ignored, and later commits proceed without its data.",
        ("PostgreSQL, 2018", "https://wiki.postgresql.org/wiki/Fsync_Errors");
    TruncationLost = "truncation-lost", Storage, Raft,
        "A conflicting log suffix is removed in memory but not on disk, so it reappears after a restart.",
        ("etcd #22442", "https://github.com/etcd-io/etcd/issues/22442");
    BlankStart = "blank-start", Storage, Raft,
        "A node that cannot open its storage starts with empty storage under its old ID.",
        ("etcd #12227", "https://github.com/etcd-io/etcd/issues/12227");
    FlushTimeoutIgnored = "flush-timeout-ignored", Storage, Raft,
        "An append whose flush takes longer than 250 ms is reported as durable.",
        ("viperblock #95", "https://github.com/mulgadc/viperblock/pull/95");
    VoteTimeoutIgnored = "vote-timeout-ignored", Storage, Raft,
        "A vote whose flush takes longer than 150 ms is granted before it is durable.",
        ("viperblock #63", "https://github.com/mulgadc/viperblock/pull/63");
    SessionsLostAtRestart = "sessions-lost-at-restart", Storage, Raft,
        "A restarted node recovers its key-value data but not the client sessions.",
        ("RaftKeeper #332", "https://github.com/JDRaftKeeper/RaftKeeper/issues/332");
    ClosedSegmentNotSynced = "closed-segment-not-synced", Storage, Raft,
        "The log is divided into segments of 64 entries, and a write that closes a segment is not synced.",
        ("yugabyte-db #3490", "https://github.com/yugabyte/yugabyte-db/issues/3490");
    VoteRewrittenInPlace = "vote-rewritten-in-place", Storage, Raft,
        "A vote is saved non-atomically: the old vote is deleted before the new one is written.",
        ("ClickHouse #111454", "https://github.com/ClickHouse/ClickHouse/issues/111454");
    LogCacheKept = "log-cache-kept", Storage, Raft,
        "Log entries cached for replication are not invalidated when the log is truncated.",
        ("cockroach #36360", "https://github.com/cockroachdb/cockroach/pull/36360"),
        rare "A deposed leader must be elected again, without a restart, and replicate an index that it had truncated. \
         `cargo run -- fuzz --system log-cache-kept` finds the bug.";
    WrittenBehindTorn = "written-behind-torn", Storage, Raft,
        "A restarted node appends to its journal after a torn record, where recovery will never read.",
        ("etcd #6267", "https://github.com/etcd-io/etcd/pull/6267"),
        rare "A power loss must tear a journal record, and the node must restart again before the journal is \
         compacted. `cargo run -- sweep power-loss --system written-behind-torn` finds the bug.";
    HeaderBeforeRows = "header-before-rows", Storage, Raft,
        "The header of a new journal can become durable before the rows that it points to.",
        ("libsql #2200", "https://github.com/tursodatabase/libsql/pull/2200"),
        rare "Power must be lost during the few writes that compact the journal. `cargo run -- sweep power-loss \
         --system header-before-rows` finds the bug.";
    SnapshotWithoutSessions = "snapshot-without-sessions", Snapshots, Raft,
        "A snapshot contains the values but not the client sessions.",
        ("curvine #676", "https://github.com/CurvineIO/curvine/issues/676");
    SnapshotBehindItsLabel = "snapshot-behind-its-label", Snapshots, Raft,
        "A snapshot is labelled with the last entry applied when it completes, not when its data was copied.",
        ("etcd #8091 (raftexample)", "https://github.com/etcd-io/etcd/issues/8091");
    SnapshotMerged = "snapshot-merged", Snapshots, Raft,
        "An installed snapshot is merged into the old state instead of replacing it.",
        ("jgroups-raft #301", "https://github.com/jgroups-extras/jgroups-raft/issues/301");
    PurgePastSnapshot = "purge-past-snapshot", Snapshots, Raft,
        "The log is purged past the end of the snapshot, by as many entries as should have been kept.",
        ("braft #461", "https://github.com/baidu/braft/pull/461");
    InstallNotSynced = "install-not-synced", Snapshots, Raft,
        "An installed snapshot is acknowledged before it is durable.",
        ("nats-server #8425", "https://github.com/nats-io/nats-server/issues/8425");
    InstallClearsFirst = "install-clears-first", Snapshots, Raft,
        "A node erases its storage, including its vote, before it writes a received snapshot.",
        ("verdi-raft #51", "https://github.com/uwplse/verdi-raft/issues/51");
    OlderSnapshotKept = "older-snapshot-kept", Snapshots, Raft,
        "A snapshot that was being built while a newer one was installed overwrites the newer one.",
        ("tsoracle #426", "https://github.com/prisma-risk/tsoracle/pull/426"),
        rare "A node must receive a snapshot while it is writing one of its own. `cargo run -- sweep power-loss \
         --system older-snapshot-kept` finds the bug, because that scenario takes small, frequent snapshots.";
    SnapshotOfNewestMembers = "snapshot-of-newest-members", Snapshots, Raft,
        "A snapshot records the latest membership in the log, even if it is uncommitted.",
        ("canonical/raft #250", "https://github.com/canonical/raft/issues/250");
    FailedInstallTaken = "failed-install-taken", Snapshots, Raft,
        "A snapshot that could not be written to disk is treated as installed.",
        ("atomix #1038", "https://github.com/atomix/atomix/issues/1038"),
        rare "Writing a received snapshot must fail, and power must be lost before the next snapshot arrives. `cargo run -- \
         sweep every-fault --system failed-install-taken --seeds 300` finds the bug.";
    ReplyToWrongRequest = "reply-to-wrong-request", Network, Raft,
        "A response that arrives after its request timed out is matched to the next request.",
        ("redis-py #2624", "https://github.com/redis/redis-py/issues/2624");
    TruncatedFrameAccepted = "truncated-frame-accepted", Network, Raft,
        "A large message is truncated after the first read but acknowledged in full.",
        ("requests #4956", "https://github.com/psf/requests/issues/4956");
    VoteIgnoresLog = "vote-ignores-log", Elections, Raft,
        "A voter does not check whether the candidate's log is as up to date as its own.",
        ("akka-raft #51", "https://github.com/ktoso/akka-raft/issues/51");
    VoteComparesLength = "vote-compares-length", Elections, Raft,
        "A voter compares the lengths of the logs instead of the terms of their last entries.",
        ("noraft #22", "https://github.com/sile/noraft/pull/22");
    TermFromLog = "term-from-log", Elections, Raft,
        "A restarted node takes its term from the last entry in its log.",
        ("seaweedfs/raft #9", "https://github.com/seaweedfs/raft/pull/9");
    MembershipNotSaved = "membership-not-saved", Membership, Raft,
        "The membership is omitted from the saved state and from snapshots, so a node reverts to the initial \
         configuration when it restarts or installs a snapshot.",
        ("swarmkit #238", "https://github.com/moby/swarmkit/pull/238");
    AppendedMembersForgotten = "appended-members-forgotten", Membership, Raft,
        "A restarted node uses the last committed membership and ignores newer ones in its log.",
        ("camunda #57389", "https://github.com/camunda/camunda/issues/57389");
    SessionsExpireByClock = "sessions-expire-by-clock", Apply, Raft,
        "Each replica expires a session after one idle second, measured by its own clock.",
        ("databend #7325", "https://github.com/databendlabs/databend/pull/7325");
    RetryAppliedAgain = "retry-applied-again", Sessions, Raft,
        "A retried command is applied twice.",
        ("Jepsen: jetcd 0.8.2", "https://jepsen.io/analyses/jetcd-0.8.2");
    RefusedAfterAppend = "refused-after-append", Sessions, Raft,
        "A deposed leader reports a command as rejected although it is already in its log and may have been \
         replicated.",
        ("openraft #2095", "https://github.com/databendlabs/openraft/issues/2095"),
        rare "The client retries with the same request ID, and the next node responds from the session table. The bug \
         is visible only if an entry commits although every attempt during the client's 2.5 s timeout was \
         rejected.";
    SessionsCapped = "sessions-capped", Sessions, Raft,
        "A replica keeps at most eight sessions and evicts the oldest.",
        ("ArcadeDB #5023", "https://github.com/ArcadeData/arcadedb/issues/5023");
    ReadWithoutReadIndex = "read-without-read-index", Reads, Raft,
        "A node that believes it is leader serves reads without confirmation from a majority.",
        ("etcd #741", "https://github.com/etcd-io/etcd/issues/741");
    LeaseRead = "lease-read", Reads, Raft,
        "A leader serves reads without confirmation from a majority while, by its own clock, no other node can \
         have been elected.",
        ("tikv #964", "https://github.com/tikv/tikv/issues/964"),
        rare "The leader's clock must run at least a third slow while the leader is partitioned from its peers but \
         not from its clients. `cargo run -- sweep clock-drift --system lease-read` finds the bug.";
    StaleLeaderCache = "stale-leader-cache", Reads, Raft,
        "A node caches its leadership status for two seconds and serves reads based on the cached value.",
        ("redpanda #3800", "https://github.com/redpanda-data/redpanda/pull/3800");
    ReadNotAwaited = "read-not-awaited", Reads, Raft,
        "A leader confirms its leadership but serves the read without waiting for the read index to be applied.",
        ("braft #315", "https://github.com/baidu/braft/pull/315");
    LeaseFromAnswer = "lease-from-answer", Reads, Raft,
        "A leader starts its read lease when the majority responds instead of when it sent the request.",
        ("sofa-jraft #26", "https://github.com/sofastack/sofa-jraft/pull/26"),
        rare "This is `lease-read` with a lease that is one round trip longer, so it needs the same conditions. \
         `cargo run -- sweep clock-drift --system lease-from-answer` finds the bug.";
    ReadBeforeNoop = "read-before-noop", Reads, Raft,
        "A new leader serves reads at its known commit index before it has committed an entry in its own term.",
        ("etcd #7331", "https://github.com/etcd-io/etcd/issues/7331");
    ValueCacheKept = "value-cache-kept", Reads, Raft,
        "Reads are served from a cache that is updated by applied entries but not by installed snapshots.",
        ("etcd #13883", "https://github.com/etcd-io/etcd/issues/13883"),
        rare "A node must install a snapshot, become leader, and serve a key that was last written while it was \
         unavailable, but `every-fault` writes each key several times per second. `cargo run -- fuzz \
         --system value-cache-kept` finds the bug.";
    CasOutsideLog = "cas-outside-log", Writes, Raft,
        "A compare-and-set compares against the leader's applied state and then proposes an unconditional write.",
        ("nats-server #4320", "https://github.com/nats-io/nats-server/issues/4320");
    AcknowledgedBeforeCommit = "acknowledged-before-commit", Writes, Raft,
        "A leader acknowledges a write once it is in its own log.",
        ("Jepsen: MongoDB (2013)", "https://aphyr.com/posts/284-jepsen-mongodb");
    AcknowledgedBeforeBackup = "acknowledged-before-backup", Writes, PrimaryBackupSync,
        "A primary acknowledges a write before its backups or its own disk have confirmed it.",
        ("Jepsen: Redis (2013)", "https://aphyr.com/posts/283-jepsen-redis");
    LastWriterWins = "last-writer-wins", Apply, PrimaryBackupSync,
        "Writes to a key are ordered by wall-clock timestamp instead of by arrival.",
        ("Riak, 2013", "https://basho.com/clocks-are-bad-or-welcome-to-distributed-systems/");
    LateDuplicateApplied = "late-duplicate-applied", Apply, Lease,
        "A backup applies a late or duplicated update without checking its sequence number.",
        ("cockroach #39064", "https://github.com/cockroachdb/cockroach/pull/39064");
    EarlyTakeover = "early-takeover", Elections, Lease,
        "A new primary takes over when only half of the old primary's lease has elapsed.",
        ("kubernetes #114872", "https://github.com/kubernetes/kubernetes/pull/114872");
    GrantForgotten = "grant-forgotten", Elections, Lease,
        "A restarted node grants a lease immediately, although its previous grant may not have expired.",
        ("tikv #15035", "https://github.com/tikv/tikv/issues/15035");
    RenewedFromAnswer = "renewed-from-answer", Elections, Lease,
        "A primary starts a renewed lease when the backup responds instead of when it sent the request.",
        ("golem #3834", "https://github.com/golemcloud/golem/pull/3834");
    ReleasedByAnyone = "released-by-anyone", Elections, Lease,
        "A node that abandons its attempt to acquire the lease releases a lease held by another node.",
        ("delta-rs #440", "https://github.com/delta-io/delta-rs/pull/440");
    OwnGrantGivenAway = "own-grant-given-away", Elections, Lease,
        "A node that requests the lease counts its own grant, although it has since granted the lease to another \
         node.",
        ("nebula #3415", "https://github.com/vesoft-inc/nebula/pull/3415");
    LeaseByWallClock = "lease-by-wall-clock", Reads, Lease,
        "A primary checks its lease against the wall clock, which can be set back.",
        ("hashicorp/raft #108", "https://github.com/hashicorp/raft/issues/108"),
        rare "The primary's clock must be set back after it is partitioned from its peers and before its lease \
         expires. `cargo run -- sweep clock-set-back --system lease-by-wall-clock` finds the bug.";
    QuorumOffByOne = "quorum-off-by-one", Writes, Lease,
        "A primary acknowledges a write that is on one node fewer than a majority.",
        ("async-raft #143", "https://github.com/async-raft/async-raft/pull/143");
    HistoryComparedByLength = "history-compared-by-length", Writes, Lease,
        "A primary compares the number of updates on a backup but not the epoch of the last update.",
        ("RavenDB #9325", "https://github.com/ravendb/ravendb/pull/9325");
    // The remaining bugs are held out. See `Bug::HELD_OUT`.
    AppliedIndexFirst = "applied-index-first", Storage, Raft,
        "The applied index becomes durable before the changes made by those entries.",
        ("etcd #13967", "https://github.com/etcd-io/etcd/pull/13967");
    CommitPastMatch = "commit-past-match", Network, Raft,
        "A heartbeat advances a follower's commit index past the point at which its log is known to match the \
         leader's.",
        ("copycat #265", "https://github.com/atomix/copycat/issues/265");
    BatchComparesBefore = "batch-compares-before", Apply, Raft,
        "A compare-and-set sees the values from before the batch in which it is applied.",
        ("d-engine #371", "https://github.com/deventlab/d-engine/issues/371");
    CasUnderLeadersLock = "cas-under-leaders-lock", Writes, Raft,
        "A leader compares under a local lock and proposes an unconditional write, although its predecessor's \
         last writes may not have been applied.",
        ("tikv #1317", "https://github.com/tikv/tikv/issues/1317");
    RetryAnsweredEarly = "retry-answered-early", Sessions, Lease,
        "A retried write is acknowledged immediately, although the original is not yet confirmed.",
        ("KurrentDB #1915", "https://github.com/kurrent-io/KurrentDB/pull/1915");
    UnconfirmedShown = "unconfirmed-shown", Reads, Lease,
        "A primary serves reads of writes that no other node has confirmed.",
        ("tarantool #5522", "https://github.com/tarantool/tarantool/issues/5522");
    AppliedFromCommit = "applied-from-commit", Storage, Raft,
        "A restarted node uses the commit index as its applied index.",
        ("horizontal-scaling-convex #145", "https://github.com/MartinKalema/horizontal-scaling-convex/issues/145");
    OldSnapshotRestored = "old-snapshot-restored", Snapshots, Raft,
        "A restarted node restores its last snapshot over newer state but keeps the newer applied index.",
        ("openraft #543", "https://github.com/databendlabs/openraft/pull/543");
    UnknownCasAcknowledged = "unknown-cas-acknowledged", Writes, Raft,
        "A compare-and-set whose outcome is unknown is reported as successful.",
        ("netlify/primitives #741", "https://github.com/netlify/primitives/issues/741");
    OldWritesOverSnapshot = "old-writes-over-snapshot", Snapshots, Raft,
        "Changes that were applied but not yet written when a snapshot was installed later overwrite the \
         snapshot's newer values.",
        ("rDSN #57", "https://github.com/microsoft/rDSN/pull/57");
    OldMembersDropped = "old-members-dropped", Membership, Raft,
        "A node that restarts during joint consensus requires a majority of only the new configuration.",
        ("camunda #60086", "https://github.com/camunda/camunda/issues/60086");
    FailedRetrySucceeds = "failed-retry-succeeds", Sessions, Raft,
        "A failed compare-and-set is reported as successful when it is retried.",
        ("Pulsar #5218", "https://github.com/apache/pulsar/issues/5218");
    AcknowledgedByIndex = "acknowledged-by-index", Writes, Raft,
        "A leader acknowledges a write once any entry is applied at its index, even if another leader's entry \
         replaced it.",
        ("redpanda #3003", "https://github.com/redpanda-data/redpanda/pull/3003");
    WholeLogCommitted = "whole-log-committed", Storage, Raft,
        "A restarted node treats its entire log as committed.",
        ("goraft #69", "https://github.com/goraft/raft/issues/69");
}

impl Bug {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.info().name
    }

    /// The held-out bugs, which were added after the nemesis and checks were tuned and must never be used for tuning.
    ///
    /// These bugs therefore give a better estimate than the tuning set of how often an unknown bug would be detected.
    pub const HELD_OUT: &'static [Bug] = &[
        Bug::AppliedIndexFirst,
        Bug::CommitPastMatch,
        Bug::BatchComparesBefore,
        Bug::CasUnderLeadersLock,
        Bug::RetryAnsweredEarly,
        Bug::UnconfirmedShown,
        Bug::AppliedFromCommit,
        Bug::OldSnapshotRestored,
        Bug::UnknownCasAcknowledged,
        Bug::OldWritesOverSnapshot,
        Bug::OldMembersDropped,
        Bug::FailedRetrySucceeds,
        Bug::AcknowledgedByIndex,
        Bug::WholeLogCommitted,
    ];

    /// Returns the system that has this bug.
    pub fn system(self) -> System {
        SYSTEMS[self.name()]
    }

    /// Creates the system that has this bug.
    fn build_system(self) -> System {
        let BugInfo { name, description, base, .. } = self.info();
        super::system_with_bug(name, description, base.system().name(), move |_, deployment| match base {
            BaseSystem::Raft => raft::BuggyRaftCluster::new(deployment, self).into(),
            BaseSystem::PrimaryBackupSync => {
                primary_backup::buggy_cluster(deployment, ReplicationPolicy::Synchronous, self).into()
            }
            BaseSystem::Lease => primary_backup::buggy_cluster(deployment, ReplicationPolicy::Lease, self).into(),
        })
    }

    /// Returns the bugs on which the nemesis and checks were tuned, ordered by system and layer.
    pub fn tuning_set() -> impl Iterator<Item = Bug> {
        Bug::ALL.iter().copied().filter(|bug| !Bug::HELD_OUT.contains(bug))
    }

    /// Returns the bug called `name`, if there is one.
    pub fn from_name(name: &str) -> Option<Bug> {
        Bug::ALL.iter().copied().find(|bug| bug.name() == name)
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_bug_has_unique_name_and_reference() {
        let names: BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        assert_eq!(names.len(), Bug::ALL.len());
        for bug in Bug::ALL {
            assert_eq!(Bug::from_name(bug.name()), Some(*bug));
            let BugInfo { description, reference: (title, url), .. } = bug.info();
            assert!(description.ends_with('.') && !title.is_empty() && url.starts_with("https://"), "{bug}");
        }
        let in_raft = Bug::ALL.iter().filter(|bug| bug.info().base == BaseSystem::Raft);
        assert!(Bug::ALL.len() >= 20 && in_raft.count() >= 12);
    }
}
