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

    fn now_ns(&self, host: &Host) -> u64 {
        if self.bug == Bug::LeaseByWallClock {
            host.wall_ns()
        } else {
            CorrectRules.now_ns(host)
        }
    }

    fn leased_from_ns(&self, sent_ns: u64, now_ns: u64) -> u64 {
        if self.bug == Bug::RenewedFromAnswer {
            now_ns
        } else {
            sent_ns
        }
    }

    fn first_grant_after_restart_ns(&self, now_ns: u64, lease_ns: u64) -> u64 {
        if self.bug == Bug::GrantForgotten {
            0
        } else {
            CorrectRules.first_grant_after_restart_ns(now_ns, lease_ns)
        }
    }

    fn next_grant_ns(&self, until_ns: u64, lease_ns: u64) -> u64 {
        if self.bug == Bug::EarlyTakeover {
            until_ns.saturating_sub(lease_ns / 2)
        } else {
            until_ns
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
