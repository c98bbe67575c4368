//! Replicates updates to a backup and renews its lease grant.

use super::messages::{PeerRequest, PeerResponse};
use super::node::PrimaryBackupNode;
use super::primary_state::CatchUpPlan;
use super::replica::{Epoch, ReplicaProgress};
use schism_trace::HostId;
use schism_trace::time::LocalTime;
use std::rc::Rc;

impl PrimaryBackupNode {
    /// Sends missing updates and periodic heartbeats to a backup for as long as this node is primary in `epoch`.
    pub(crate) async fn replicate_to(self: Rc<Self>, peer: HostId, epoch: Epoch) {
        let mut heartbeat_due = LocalTime::ZERO;
        while !self.has_failed() {
            let update_added = self.update_added.notified();
            let Some(message) = self.message_for(peer, epoch) else {
                return;
            };

            let now = self.host.local_time();
            let is_idle = matches!(&message, PeerRequest::Append { updates, .. } if updates.is_empty());
            if is_idle && now < heartbeat_due {
                tokio::select! {
                    biased;
                    () = update_added => {}
                    () = self.host.sleep(heartbeat_due - now) => {}
                }
                continue;
            }

            heartbeat_due = now + self.config.heartbeat;
            let accepted = self.send_to_backup(peer, epoch, &message).await;
            if accepted.is_none() {
                let retry_delay = self.config.heartbeat / 4;
                self.host.sleep(retry_delay).await;
            }
        }
    }

    /// Returns the next message for `peer`, or `None` if this node is no longer primary in `epoch`.
    fn message_for(&self, peer: HostId, epoch: Epoch) -> Option<PeerRequest> {
        let mut volatile = self.volatile.borrow_mut();
        let primary_state = volatile.primary_state_in(epoch)?;

        Some(match primary_state.catch_up_plan(peer) {
            CatchUpPlan::Updates(previous, updates) => PeerRequest::Append {
                epoch,
                start: primary_state.start,
                previous,
                updates,
            },
            CatchUpPlan::FullState => PeerRequest::Install {
                epoch,
                state: self.replica.borrow().clone(),
            },
        })
    }

    /// Sends one message. Returns `None` unless the backup accepted it.
    async fn send_to_backup(self: &Rc<Self>, peer: HostId, epoch: Epoch, message: &PeerRequest) -> Option<()> {
        let sent_at = self.host.local_time();
        match self.call_peer(peer, message).await? {
            PeerResponse::Accepted(progress) => self.on_accepted(peer, epoch, &progress, sent_at),
            PeerResponse::Refused(promised) => {
                if promised > epoch && promised > self.promised() {
                    self.yield_to_epoch(promised);
                }
                None
            }
            PeerResponse::Granted(_) => None,
        }
    }

    /// Notes a backup's progress, and extends its grant for a message that was sent at `sent_at`. Returns `None` if
    /// this node is no longer primary in `epoch`.
    fn on_accepted(&self, peer: HostId, epoch: Epoch, progress: &ReplicaProgress, sent_at: LocalTime) -> Option<()> {
        let lease_start = self.config.rules.leased_from(sent_at, self.host.local_time());
        {
            let mut volatile = self.volatile.borrow_mut();
            let primary_state = volatile.primary_state_in(epoch)?;
            primary_state.record_grant(peer, lease_start + self.config.takeover_timeout);
            primary_state.record_progress(peer, progress);
        }

        self.record_held_leases();
        self.record_role();
        self.changed.notify_waiters();
        Some(())
    }
}
