//! The protocol decisions on which safety depends, collected so that injected bugs can override them.

use super::ReplicationPolicy;
use super::primary_state::PrimaryState;
use super::replica::{Epoch, Replica, Update};
use schism_core::host::Host;
use schism_core::kv::Value;
use schism_core::systems::typed_rows::RowChange;
use schism_core::trace::time::LocalTime;
use std::time::Duration;

/// The safety-critical decisions of a node. Every default implementation is the correct one.
pub trait PrimaryBackupRules {
    /// Returns the number of updates that the primary may acknowledge and expose to reads.
    fn confirmed_count(&self, policy: ReplicationPolicy, primary_state: &PrimaryState) -> u64 {
        match policy {
            ReplicationPolicy::Asynchronous => primary_state.durable,
            ReplicationPolicy::Synchronous => primary_state.held_by_all(),
            ReplicationPolicy::Lease => primary_state.held_by_majority(),
        }
    }

    /// Returns the time against which the primary checks its lease.
    fn now(&self, host: &Host) -> LocalTime {
        host.local_time()
    }

    /// Returns the start of a lease extension that was requested at `sent_at` and confirmed at `now`.
    fn leased_from(&self, sent_at: LocalTime, _now: LocalTime) -> LocalTime {
        sent_at
    }

    /// Returns the earliest time at which a lease may be granted to another node, given the expiry time and duration of
    /// the current lease.
    fn next_grant(&self, until: LocalTime, _lease: Duration) -> LocalTime {
        until
    }

    /// Returns the earliest time at which a restarted node may grant a lease. The node must wait, because a lease that
    /// it granted before the crash may still be valid.
    fn first_grant_after_restart(&self, now: LocalTime, lease: Duration) -> LocalTime {
        now + lease
    }

    /// Returns `true` if a candidate must also obtain a grant from itself. This matters because the candidate may have
    /// granted the lease to another node while it was collecting grants.
    fn needs_own_grant(&self) -> bool {
        true
    }

    /// Returns `true` if a node should cancel its lease grant when the epoch `released` is abandoned. `promised` is the
    /// epoch that the node has promised.
    fn should_release(&self, promised: Epoch, released: Epoch) -> bool {
        promised == released
    }

    /// Returns the value that a read sees. `before` holds the value before the key's first unconfirmed update, if there
    /// is one, and `latest` is the current value.
    fn visible_value(&self, before: Option<Option<Value>>, latest: Option<Value>) -> Option<Value> {
        before.unwrap_or(latest)
    }

    /// Returns `true` if a retried write must be confirmed before it is acknowledged, just like a new write.
    fn waits_for_duplicate(&self) -> bool {
        true
    }

    /// Returns `true` if two updates at the same index must also have the same epoch to match.
    fn compares_epochs(&self) -> bool {
        true
    }

    /// Applies the next update and returns the changes to write to disk.
    fn apply(&self, replica: &mut Replica, update: &Update) -> Vec<RowChange> {
        replica.apply(update)
    }

    /// Handles a delayed or duplicated update that the backup already has. The correct rule ignores it.
    fn apply_late(&self, _replica: &mut Replica, _update: &Update) -> Option<RowChange> {
        None
    }
}

/// The correct rules, which use every default.
pub struct CorrectRules;

impl PrimaryBackupRules for CorrectRules {}
