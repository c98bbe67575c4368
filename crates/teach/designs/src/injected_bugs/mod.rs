//! Injected bugs, modelled on real ones, for evaluating the checkers.
//!
//! Each bug is a small, plausible change in the layer where such bugs usually occur. It defines a [`System`] called
//! `bug:NAME`, which can be run, swept, replayed and shrunk like any other. All bugs are tested with the same
//! nemesis and checks, with no bug-specific hints. `docs/results/injected-bugs.md` links each bug to a real one.
//!
//! * `raft`: bugs in the store on openraft.
//! * `primary_backup`: bugs in primary-backup replication with a lease.

pub(crate) mod primary_backup;
pub(crate) mod raft;

use crate::LEASE;
use schism_kv::RAFT;
use schism_run::systems::Deployment;
use schism_run::systems::registry::SystemInstance;
use schism_run::{System, SystemDescriptor, SystemKind};
use schism_scenario::{BUG_PREFIX, RunSettings};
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
    /// Primary-backup replication in which a majority grants the primary a lease.
    Lease,
}

impl BaseSystem {
    /// Returns the system without any injected bug.
    pub fn system(self) -> System {
        match self {
            BaseSystem::Raft => RAFT,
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
    BlankStart = "blank-start", Raft,
        "A node that cannot open its storage starts with empty storage under its old ID.";
    VoteRewrittenInPlace = "vote-rewritten-in-place", Raft,
        "A vote is saved non-atomically: the old vote is deleted before the new one is written.";
    LogCacheKept = "log-cache-kept", Raft,
        "Log entries cached for replication are not invalidated when the log is truncated.";
    SnapshotWithoutSessions = "snapshot-without-sessions", Raft,
        "A snapshot contains the values but not the client sessions.";
    SnapshotBehindItsLabel = "snapshot-behind-its-label", Raft,
        "A snapshot is labelled with the last entry applied when it completes, not when its data was copied.";
    SnapshotMerged = "snapshot-merged", Raft,
        "An installed snapshot is merged into the old state instead of replacing it.";
    PurgePastSnapshot = "purge-past-snapshot", Raft,
        "The log is purged past the end of the snapshot, by as many entries as should have been kept.";
    OlderSnapshotKept = "older-snapshot-kept", Raft,
        "A snapshot that was being built while a newer one was installed overwrites the newer one.";
    FailedInstallTaken = "failed-install-taken", Raft,
        "A snapshot that could not be written to disk is treated as installed.";
    ReplyToWrongRequest = "reply-to-wrong-request", Raft,
        "A response that arrives after its request timed out is matched to the next request.";
    TruncatedFrameAccepted = "truncated-frame-accepted", Raft,
        "A large message is truncated after the first read but acknowledged in full.";
    VoteIgnoresLog = "vote-ignores-log", Raft,
        "A voter does not check whether the candidate's log is as up to date as its own.";
    AppendedMembersForgotten = "appended-members-forgotten", Raft,
        "A restarted node uses the last committed membership and ignores newer ones in its log.";
    SessionsExpireByClock = "sessions-expire-by-clock", Raft,
        "Each replica expires a session after one idle second, measured by its own clock.";
    RetryAppliedAgain = "retry-applied-again", Raft,
        "A retried command is applied twice.";
    RefusedAfterAppend = "refused-after-append", Raft,
        "A deposed leader reports a command as rejected although it is already in its log and may have been \
         replicated.";
    ReadWithoutReadIndex = "read-without-read-index", Raft,
        "A node that believes it is leader serves reads without confirmation from a majority.";
    LeaseRead = "lease-read", Raft,
        "A leader serves reads without confirmation from a majority while, by its own clock, no other node can \
         have been elected.";
    LeaseFromAnswer = "lease-from-answer", Raft,
        "A leader starts its read lease when the majority responds instead of when it sent the request.";
    ValueCacheKept = "value-cache-kept", Raft,
        "Reads are served from a cache that is updated by applied entries but not by installed snapshots.";
    AcknowledgedBeforeCommit = "acknowledged-before-commit", Raft,
        "A leader acknowledges a write once it is in its own log.";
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
    // The remaining bugs are held out: they were added after the nemesis and checks were tuned, and must never be used
    // for tuning.
    CommitPastMatch = "commit-past-match", Raft,
        "A heartbeat advances a follower's commit index past the point at which its log is known to match the \
         leader's.";
    OldMembersDropped = "old-members-dropped", Raft,
        "A node that restarts during joint consensus requires a majority of only the new configuration.";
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

    /// Creates the system that has this bug. Its descriptor is leaked, so call this only once per bug.
    fn build_system(self) -> System {
        let info = self.info();
        let factory = move |_: &RunSettings, deployment: &Deployment| -> SystemInstance {
            match info.base {
                BaseSystem::Raft => raft::BuggyRaftCluster::new(deployment, self).into(),
                BaseSystem::Lease => primary_backup::buggy_cluster(deployment, self).into(),
            }
        };
        let descriptor = SystemDescriptor {
            name: format!("{BUG_PREFIX}{}", info.name).leak(),
            title: info.description,
            kind: SystemKind::InjectedBug,
            factory: Box::leak(Box::new(factory)),
            expectations_from: Some(info.base.system().name()),
            program: None,
        };
        System::new(Box::leak(Box::new(descriptor)))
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
