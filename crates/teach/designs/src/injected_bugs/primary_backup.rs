//! The [injected bugs](crate::injected_bugs) of primary-backup replication with a lease.

use crate::injected_bugs::Bug;
use crate::primary_backup::replica::{Epoch, Replica, Update};
use crate::primary_backup::safety_rules::{CorrectRules, PrimaryBackupRules};
use crate::primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use crate::rows::RowChange;
use schism_run::systems::Deployment;
use schism_sim::host::Host;
use schism_trace::time::LocalTime;
use std::time::Duration;

/// Creates a cluster with a lease, in which every node has `bug`.
pub(crate) fn buggy_cluster(deployment: &Deployment, bug: Bug) -> PrimaryBackupCluster {
    PrimaryBackupCluster::with_rules(deployment, ReplicationPolicy::Lease, BuggyRules { bug })
}

/// The protocol rules with one bug injected.
struct BuggyRules {
    bug: Bug,
}

impl PrimaryBackupRules for BuggyRules {
    fn now(&self, host: &Host) -> LocalTime {
        if self.bug == Bug::LeaseByWallClock {
            // Bug: the wall clock can jump, but is used as if it were the monotonic clock.
            LocalTime::ZERO + host.wall_time().since_start()
        } else {
            CorrectRules.now(host)
        }
    }

    fn leased_from(&self, sent_at: LocalTime, now: LocalTime) -> LocalTime {
        if self.bug == Bug::RenewedFromAnswer {
            now
        } else {
            sent_at
        }
    }

    fn first_grant_after_restart(&self, now: LocalTime, lease: Duration) -> LocalTime {
        if self.bug == Bug::GrantForgotten {
            LocalTime::ZERO
        } else {
            CorrectRules.first_grant_after_restart(now, lease)
        }
    }

    fn next_grant(&self, until: LocalTime, lease: Duration) -> LocalTime {
        if self.bug == Bug::EarlyTakeover {
            until - lease / 2
        } else {
            until
        }
    }

    fn needs_own_grant(&self) -> bool {
        self.bug != Bug::OwnGrantGivenAway
    }

    fn should_release(&self, promised: Epoch, released: Epoch) -> bool {
        self.bug == Bug::ReleasedByAnyone || CorrectRules.should_release(promised, released)
    }

    fn apply_late(&self, replica: &mut Replica, update: &Update) -> Option<RowChange> {
        if self.bug == Bug::LateDuplicateApplied {
            replica.write(update)
        } else {
            None
        }
    }
}
