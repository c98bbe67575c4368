//! Clusters in which one rule is broken: the [bugs](crate::systems::planted) of these systems.

use crate::systems::planted::Bug;
use schism::host::Host;
use schism::kv::Value;
use schism::systems::Deployment;
use schism::systems::primary_backup::replica::{Epoch, Replica, Update};
use schism::systems::primary_backup::rules::{Rules, Sound};
use schism::systems::primary_backup::tenure::Tenure;
use schism::systems::primary_backup::{Policy, PrimaryBackupCluster};
use schism::systems::storage::rows::Change;

/// A fresh cluster with bugs.
pub(crate) fn cluster(deployment: &Deployment, policy: Policy, bugs: Bug) -> PrimaryBackupCluster {
    PrimaryBackupCluster::with_rules(deployment, policy, Planted(bugs))
}

/// The rules with bugs.
struct Planted(Bug);

impl Rules for Planted {
    fn confirmed(&self, policy: Policy, tenure: &Tenure) -> u64 {
        if self.0 == Bug::AcknowledgedBeforeBackup {
            u64::MAX
        } else if self.0 == Bug::QuorumOffByOne {
            tenure.held_by((tenure.majority() - 1).max(1))
        } else {
            Sound.confirmed(policy, tenure)
        }
    }

    fn now_ns(&self, host: &Host) -> u64 {
        if self.0 == Bug::LeaseByWallClock { host.wall_ns() } else { Sound.now_ns(host) }
    }

    fn leased_from_ns(&self, sent_ns: u64, now_ns: u64) -> u64 {
        if self.0 == Bug::RenewedFromAnswer { now_ns } else { sent_ns }
    }

    fn free_at_start_ns(&self, now_ns: u64, lease_ns: u64) -> u64 {
        if self.0 == Bug::GrantForgotten { 0 } else { Sound.free_at_start_ns(now_ns, lease_ns) }
    }

    fn free_from_ns(&self, until_ns: u64, lease_ns: u64) -> u64 {
        if self.0 == Bug::EarlyTakeover { until_ns.saturating_sub(lease_ns / 2) } else { until_ns }
    }

    fn needs_own_grant(&self) -> bool {
        self.0 != Bug::OwnGrantGivenAway
    }

    fn releases(&self, promised: Epoch, released: Epoch) -> bool {
        self.0 == Bug::ReleasedByAnyone || Sound.releases(promised, released)
    }

    fn shown(&self, before: Option<Option<Value>>, latest: Option<Value>) -> Option<Value> {
        if self.0 == Bug::UnconfirmedShown { latest } else { Sound.shown(before, latest) }
    }

    fn awaits_repeated(&self) -> bool {
        self.0 != Bug::RetryAnsweredEarly
    }

    fn compares_epochs(&self) -> bool {
        // The bug: a deposed primary may have as many updates, and others at the end.
        self.0 != Bug::HistoryComparedByLength
    }

    fn apply(&self, replica: &mut Replica, update: &Update) -> Vec<Change> {
        let is_older = replica.stamp(update.key).is_some_and(|stamp| update.stamp < stamp);
        if self.0 == Bug::LastWriterWins && is_older {
            return replica.apply(&Update { write: None, ..*update });
        }
        replica.apply(update)
    }

    fn apply_late(&self, replica: &mut Replica, update: &Update) -> Option<Change> {
        if self.0 == Bug::LateDuplicateApplied { replica.write(update) } else { None }
    }
}
