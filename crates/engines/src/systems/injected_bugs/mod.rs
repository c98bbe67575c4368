//! Injected bugs, modelled on real ones, for evaluating the checkers.
//!
//! Each bug is a small, plausible change in the layer where such bugs usually occur. It defines a [`System`] called
//! `bug:NAME`, which can be run, swept, replayed and shrunk like any other. All bugs are tested with the same
//! nemesis and checks, with no bug-specific hints. `docs/results/injected-bugs.md` links each bug to a real one.
//!
//! * `raft`: bugs in the store on openraft.
//! * `primary_backup`: bugs in the primary-backup systems.
//! * `buggy_database`: bugs in the database, which apply to any engine.
//! * `lost_sessions`: the loss of client sessions, on any engine.

pub(crate) mod buggy_database;
pub(crate) mod lost_sessions;
pub(crate) mod primary_backup;
pub(crate) mod raft;

use crate::systems::primary_backup::ReplicationPolicy;
use crate::systems::{LEASE, PRIMARY_BACKUP_SYNC};
use schism_core::run::System;
use schism_kv::RAFT;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

/// Returns the systems with an injected bug, by the name of the bug.
fn systems_by_bug() -> &'static BTreeMap<&'static str, System> {
    // A static `LazyLock` would refer to every system, so that the unit tests would compile them all again.
    static SYSTEMS: OnceLock<BTreeMap<&str, System>> = OnceLock::new();
    SYSTEMS.get_or_init(|| Bug::ALL.iter().map(|bug| (bug.name(), bug.build_system())).collect())
}

/// Returns every system with an injected bug, sorted by name.
pub fn systems_with_bugs() -> impl Iterator<Item = System> {
    systems_by_bug().values().copied()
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
    /// The system into which the bug is injected.
    pub base: BaseSystem,
    /// A one-sentence description of the faulty behaviour.
    pub description: &'static str,
}

macro_rules! bugs {
   ($($bug:ident = $name:literal, $base:ident, $description:literal;)*) => {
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
                       base: BaseSystem::$base,
                       description: $description,
                   },)*
               }
           }
       }
   };
}

bugs! {
    RaftAmnesia = "raft-amnesia", Raft,
        "A node forgets its vote when it restarts.";
    VoteNotSynced = "vote-not-synced", Raft,
        "A vote is granted immediately but not synced, so it reaches the disk only seconds later.";
    AcknowledgedBeforeSync = "acknowledged-before-sync", Raft,
        "Entries are reported as durable once written, before they are synced.";
    SyncErrorIgnored = "sync-error-ignored", Raft,
        "A failed disk commit is ignored, and later commits proceed without its data.";
    TruncationLost = "truncation-lost", Raft,
        "A conflicting log suffix is removed in memory but not on disk, so it reappears after a restart.";
    BlankStart = "blank-start", Raft,
        "A node that cannot open its storage starts with empty storage under its old ID.";
    FlushTimeoutIgnored = "flush-timeout-ignored", Raft,
        "An append whose flush takes longer than 250 ms is reported as durable.";
    VoteTimeoutIgnored = "vote-timeout-ignored", Raft,
        "A vote whose flush takes longer than 150 ms is granted before it is durable.";
    SessionsLostAtRestart = "sessions-lost-at-restart", Raft,
        "A restarted node recovers its key-value data but not the client sessions.";
    ClosedSegmentNotSynced = "closed-segment-not-synced", Raft,
        "The log is divided into segments of 64 entries, and a write that closes a segment is not synced.";
    VoteRewrittenInPlace = "vote-rewritten-in-place", Raft,
        "A vote is saved non-atomically: the old vote is deleted before the new one is written.";
    LogCacheKept = "log-cache-kept", Raft,
        "Log entries cached for replication are not invalidated when the log is truncated.";
    WrittenBehindTorn = "written-behind-torn", Raft,
        "A restarted node appends to its journal after a torn record, where recovery will never read.";
    HeaderBeforeRows = "header-before-rows", Raft,
        "The header of a new journal can become durable before the rows that it points to.";
    SnapshotWithoutSessions = "snapshot-without-sessions", Raft,
        "A snapshot contains the values but not the client sessions.";
    SnapshotBehindItsLabel = "snapshot-behind-its-label", Raft,
        "A snapshot is labelled with the last entry applied when it completes, not when its data was copied.";
    SnapshotMerged = "snapshot-merged", Raft,
        "An installed snapshot is merged into the old state instead of replacing it.";
    PurgePastSnapshot = "purge-past-snapshot", Raft,
        "The log is purged past the end of the snapshot, by as many entries as should have been kept.";
    InstallNotSynced = "install-not-synced", Raft,
        "An installed snapshot is acknowledged before it is durable.";
    InstallClearsFirst = "install-clears-first", Raft,
        "A node erases its storage, including its vote, before it writes a received snapshot.";
    OlderSnapshotKept = "older-snapshot-kept", Raft,
        "A snapshot that was being built while a newer one was installed overwrites the newer one.";
    SnapshotOfNewestMembers = "snapshot-of-newest-members", Raft,
        "A snapshot records the latest membership in the log, even if it is uncommitted.";
    FailedInstallTaken = "failed-install-taken", Raft,
        "A snapshot that could not be written to disk is treated as installed.";
    ReplyToWrongRequest = "reply-to-wrong-request", Raft,
        "A response that arrives after its request timed out is matched to the next request.";
    TruncatedFrameAccepted = "truncated-frame-accepted", Raft,
        "A large message is truncated after the first read but acknowledged in full.";
    VoteIgnoresLog = "vote-ignores-log", Raft,
        "A voter does not check whether the candidate's log is as up to date as its own.";
    VoteComparesLength = "vote-compares-length", Raft,
        "A voter compares the lengths of the logs instead of the terms of their last entries.";
    TermFromLog = "term-from-log", Raft,
        "A restarted node takes its term from the last entry in its log.";
    MembershipNotSaved = "membership-not-saved", Raft,
        "The membership is omitted from the saved state and from snapshots, so a node reverts to the initial \
         configuration when it restarts or installs a snapshot.";
    AppendedMembersForgotten = "appended-members-forgotten", Raft,
        "A restarted node uses the last committed membership and ignores newer ones in its log.";
    SessionsExpireByClock = "sessions-expire-by-clock", Raft,
        "Each replica expires a session after one idle second, measured by its own clock.";
    RetryAppliedAgain = "retry-applied-again", Raft,
        "A retried command is applied twice.";
    RefusedAfterAppend = "refused-after-append", Raft,
        "A deposed leader reports a command as rejected although it is already in its log and may have been \
         replicated.";
    SessionsCapped = "sessions-capped", Raft,
        "A replica keeps at most eight sessions and evicts the oldest.";
    ReadWithoutReadIndex = "read-without-read-index", Raft,
        "A node that believes it is leader serves reads without confirmation from a majority.";
    LeaseRead = "lease-read", Raft,
        "A leader serves reads without confirmation from a majority while, by its own clock, no other node can \
         have been elected.";
    StaleLeaderCache = "stale-leader-cache", Raft,
        "A node caches its leadership status for two seconds and serves reads based on the cached value.";
    ReadNotAwaited = "read-not-awaited", Raft,
        "A leader confirms its leadership but serves the read without waiting for the read index to be applied.";
    LeaseFromAnswer = "lease-from-answer", Raft,
        "A leader starts its read lease when the majority responds instead of when it sent the request.";
    ReadBeforeNoop = "read-before-noop", Raft,
        "A new leader serves reads at its known commit index before it has committed an entry in its own term.";
    ValueCacheKept = "value-cache-kept", Raft,
        "Reads are served from a cache that is updated by applied entries but not by installed snapshots.";
    CasOutsideLog = "cas-outside-log", Raft,
        "A compare-and-set compares against the leader's applied state and then proposes an unconditional write.";
    AcknowledgedBeforeCommit = "acknowledged-before-commit", Raft,
        "A leader acknowledges a write once it is in its own log.";
    AcknowledgedBeforeBackup = "acknowledged-before-backup", PrimaryBackupSync,
        "A primary acknowledges a write before its backups or its own disk have confirmed it.";
    LastWriterWins = "last-writer-wins", PrimaryBackupSync,
        "Writes to a key are ordered by wall-clock timestamp instead of by arrival.";
    LateDuplicateApplied = "late-duplicate-applied", Lease,
        "A backup applies a late or duplicated update without checking its sequence number.";
    EarlyTakeover = "early-takeover", Lease,
        "A new primary takes over when only half of the old primary's lease has elapsed.";
    GrantForgotten = "grant-forgotten", Lease,
        "A restarted node grants a lease immediately, although its previous grant may not have expired.";
    RenewedFromAnswer = "renewed-from-answer", Lease,
        "A primary starts a renewed lease when the backup responds instead of when it sent the request.";
    ReleasedByAnyone = "released-by-anyone", Lease,
        "A node that abandons its attempt to acquire the lease releases a lease held by another node.";
    OwnGrantGivenAway = "own-grant-given-away", Lease,
        "A node that requests the lease counts its own grant, although it has since granted the lease to another \
         node.";
    LeaseByWallClock = "lease-by-wall-clock", Lease,
        "A primary checks its lease against the wall clock, which can be set back.";
    QuorumOffByOne = "quorum-off-by-one", Lease,
        "A primary acknowledges a write that is on one node fewer than a majority.";
    HistoryComparedByLength = "history-compared-by-length", Lease,
        "A primary compares the number of updates on a backup but not the epoch of the last update.";
    // The remaining bugs are held out: they were added after the nemesis and checks were tuned, and must never be used
    // for tuning. They therefore give a better estimate of how often an unknown bug would be detected.
    AppliedIndexFirst = "applied-index-first", Raft,
        "The applied index becomes durable before the changes made by those entries.";
    CommitPastMatch = "commit-past-match", Raft,
        "A heartbeat advances a follower's commit index past the point at which its log is known to match the \
         leader's.";
    BatchComparesBefore = "batch-compares-before", Raft,
        "A compare-and-set sees the values from before the batch in which it is applied.";
    CasUnderLeadersLock = "cas-under-leaders-lock", Raft,
        "A leader compares under a local lock and proposes an unconditional write, although its predecessor's \
         last writes may not have been applied.";
    RetryAnsweredEarly = "retry-answered-early", Lease,
        "A retried write is acknowledged immediately, although the original is not yet confirmed.";
    UnconfirmedShown = "unconfirmed-shown", Lease,
        "A primary serves reads of writes that no other node has confirmed.";
    AppliedFromCommit = "applied-from-commit", Raft,
        "A restarted node uses the commit index as its applied index.";
    OldSnapshotRestored = "old-snapshot-restored", Raft,
        "A restarted node restores its last snapshot over newer state but keeps the newer applied index.";
    UnknownCasAcknowledged = "unknown-cas-acknowledged", Raft,
        "A compare-and-set whose outcome is unknown is reported as successful.";
    OldWritesOverSnapshot = "old-writes-over-snapshot", Raft,
        "Changes that were applied but not yet written when a snapshot was installed later overwrite the \
         snapshot's newer values.";
    OldMembersDropped = "old-members-dropped", Raft,
        "A node that restarts during joint consensus requires a majority of only the new configuration.";
    FailedRetrySucceeds = "failed-retry-succeeds", Raft,
        "A failed compare-and-set is reported as successful when it is retried.";
    AcknowledgedByIndex = "acknowledged-by-index", Raft,
        "A leader acknowledges a write once any entry is applied at its index, even if another leader's entry \
         replaced it.";
    WholeLogCommitted = "whole-log-committed", Raft,
        "A restarted node treats its entire log as committed.";
}

impl Bug {
    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.info().name
    }

    /// Returns the system that has this bug.
    pub fn system(self) -> System {
        systems_by_bug()[self.name()]
    }

    /// Creates the system that has this bug.
    fn build_system(self) -> System {
        let info = self.info();
        let base_name = info.base.system().name();
        super::system_with_bug(
            info.name,
            info.description,
            base_name,
            move |_, deployment| match info.base {
                BaseSystem::Raft => raft::BuggyRaftCluster::new(deployment, self).into(),
                BaseSystem::PrimaryBackupSync => {
                    primary_backup::buggy_cluster(deployment, ReplicationPolicy::Synchronous, self).into()
                }
                BaseSystem::Lease => primary_backup::buggy_cluster(deployment, ReplicationPolicy::Lease, self).into(),
            },
        )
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
    fn every_bug_has_unique_name_and_description() {
        let names: BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        assert_eq!(names.len(), Bug::ALL.len());
        for bug in Bug::ALL {
            assert!(bug.info().description.ends_with('.'), "{bug}");
        }

        let in_raft = Bug::ALL.iter().filter(|bug| bug.info().base == BaseSystem::Raft);
        assert!(Bug::ALL.len() >= 20);
        assert!(in_raft.count() >= 12);
    }
}
