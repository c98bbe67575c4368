//! The [injected bugs](crate::systems::injected_bugs) of the primary-backup systems.

use crate::systems::injected_bugs::Bug;
use crate::systems::primary_backup::primary_state::PrimaryState;
use crate::systems::primary_backup::replica::{Epoch, Replica, Update};
use crate::systems::primary_backup::safety_rules::{CorrectRules, PrimaryBackupRules};
use crate::systems::primary_backup::{PrimaryBackupCluster, ReplicationPolicy};
use schism_core::host::Host;
use schism_core::kv::Value;
use schism_core::systems::Deployment;
use schism_core::systems::typed_rows::RowChange;
use schism_core::trace::time::LocalTime;
use std::time::Duration;

/// Creates a primary-backup cluster in which every node has `bug`.
pub(crate) fn buggy_cluster(deployment: &Deployment, policy: ReplicationPolicy, bug: Bug) -> PrimaryBackupCluster {
    PrimaryBackupCluster::with_rules(deployment, policy, BuggyRules { bug })
}

/// The protocol rules with one bug injected.
struct BuggyRules {
    bug: Bug,
}

impl PrimaryBackupRules for BuggyRules {
    fn confirmed_count(&self, policy: ReplicationPolicy, primary: &PrimaryState) -> u64 {
        if self.bug == Bug::AcknowledgedBeforeBackup {
            u64::MAX
        } else if self.bug == Bug::QuorumOffByOne {
            primary.updates_held_by((primary.majority() - 1).max(1))
        } else {
            CorrectRules.confirmed_count(policy, primary)
        }
    }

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

    fn visible_value(&self, before: Option<Option<Value>>, latest: Option<Value>) -> Option<Value> {
        if self.bug == Bug::UnconfirmedShown {
            latest
        } else {
            CorrectRules.visible_value(before, latest)
        }
    }

    fn waits_for_duplicate(&self) -> bool {
        self.bug != Bug::RetryAnsweredEarly
    }

    fn compares_epochs(&self) -> bool {
        // Bug: only the number of updates is compared. A deposed primary can have the same number of updates as the
        // current primary, although its latest updates differ.
        self.bug != Bug::HistoryComparedByLength
    }

    fn apply(&self, replica: &mut Replica, update: &Update) -> Vec<RowChange> {
        let is_older = replica
            .timestamp(update.key)
            .is_some_and(|stamp| update.timestamp < stamp);
        if self.bug == Bug::LastWriterWins && is_older {
            return replica.apply(&Update { write: None, ..*update });
        }
        replica.apply(update)
    }

    fn apply_late(&self, replica: &mut Replica, update: &Update) -> Option<RowChange> {
        if self.bug == Bug::LateDuplicateApplied {
            replica.write(update)
        } else {
            None
        }
    }
}
