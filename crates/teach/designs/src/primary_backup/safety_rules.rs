//! The protocol decisions that injected bugs override. Safety depends on each of them.

use super::replica::{Epoch, Replica, Update};
use crate::rows::RowChange;
use schism_sim::host::Host;
use schism_trace::time::LocalTime;
use std::time::Duration;

/// Safety-critical decisions of a node. Every default implementation is the correct one.
pub trait PrimaryBackupRules {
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

    /// Handles a delayed or duplicated update that the backup already has. The correct rule ignores it.
    fn apply_late(&self, _replica: &mut Replica, _update: &Update) -> Option<RowChange> {
        None
    }
}

/// The correct rules, which use every default.
pub struct CorrectRules;

impl PrimaryBackupRules for CorrectRules {}
