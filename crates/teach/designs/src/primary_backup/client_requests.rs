//! Serves client requests on the primary.

use super::ReplicationPolicy;
use super::node::PrimaryBackupNode;
use super::replica::{Epoch, ExecutionResult, Update};
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_trace::kv::{Command, Key, Response};
use std::rc::Rc;

impl PrimaryBackupNode {
    /// Serves a client's request.
    pub(crate) async fn serve(self: &Rc<Self>, request: ClientRequest) -> ClientReply {
        let command = request.command;
        let Some(epoch) = self.serving_epoch() else {
            let hint = self.volatile.borrow().primary.filter(|primary| *primary != self.id());
            return ClientReply::Refused { hint };
        };

        let key = command.op.key();
        let is_write = command.op.is_write();
        let outcome = if is_write {
            self.write(&command, epoch).await
        } else {
            self.read(key, epoch).await
        };
        let Some(outcome) = outcome else {
            // An incomplete read has no effect, so it is always safe to refuse.
            return if is_write {
                ClientReply::Unknown
            } else {
                ClientReply::Refused { hint: None }
            };
        };

        self.host.record_acknowledge(command.request_id, key, epoch.round);
        ClientReply::Ok {
            outcome,
            acknowledged_by: self.id(),
            term: epoch.round,
        }
    }

    /// Reads the confirmed value from local state, without contacting other nodes.
    async fn read(&self, key: Key, epoch: Epoch) -> Option<Response> {
        let start = self.volatile.borrow().primary_state.as_ref()?.start;
        self.wait_until_confirmed(epoch, start).await?;

        let volatile = self.volatile.borrow();
        let before = volatile
            .primary_state
            .as_ref()
            .and_then(|primary_state| primary_state.value_before_unconfirmed(key, self.confirmed_count()));
        let latest = self.replica.borrow().get(key);
        Some(Response::Value(before.unwrap_or(latest)))
    }

    /// Executes a write and waits until it is confirmed. Returns `None` if its outcome is unknown.
    async fn write(self: &Rc<Self>, command: &Command, epoch: Epoch) -> Option<Response> {
        let result = self.replica.borrow().execute(command, epoch, self.host.wall_time());
        let outcome = match result {
            ExecutionResult::Fresh(update) => {
                self.apply_and_replicate(update);
                update.outcome
            }
            // The original may still be unconfirmed, so a retry waits like a new write.
            ExecutionResult::Duplicate(outcome) => outcome,
            ExecutionResult::Stale => return None,
        };

        let up_to = self.replica.borrow().progress.position.index;
        self.make_durable(epoch, up_to);
        self.wait_until_confirmed(epoch, up_to).await?;
        Some(outcome)
    }

    /// Applies a new update, and passes it to the replication tasks.
    fn apply_and_replicate(&self, update: Update) {
        let before = self.replica.borrow().get(update.key);
        self.apply_update(&mut self.replica.borrow_mut(), &update);

        let confirmed = self.confirmed_count();
        if let Some(primary_state) = &mut self.volatile.borrow_mut().primary_state {
            primary_state.append_update(update, before, confirmed);
        }
        self.update_added.notify_waiters();
    }

    /// Waits until the first `up_to` updates are confirmed under the replication policy. Returns `None` if this node
    /// stops serving in `epoch` while waiting.
    async fn wait_until_confirmed(&self, epoch: Epoch, up_to: u64) -> Option<()> {
        loop {
            let changed = self.changed.notified();
            if self.serving_epoch() != Some(epoch) {
                return None;
            }
            if self.confirmed_count() >= up_to {
                return Some(());
            }
            changed.await;
        }
    }

    /// Starts flushing the first `up_to` updates, unless they are already durable.
    fn make_durable(self: &Rc<Self>, epoch: Epoch, up_to: u64) {
        let needs_flush = match &self.volatile.borrow().primary_state {
            Some(primary_state) => primary_state.durable < up_to,
            None => false,
        };
        if !needs_flush {
            return;
        }

        let node = self.clone();
        self.host.spawn(async move {
            if node.flushed().await.is_none() {
                return;
            }
            if let Some(primary_state) = node.volatile.borrow_mut().primary_state_in(epoch) {
                primary_state.durable = primary_state.durable.max(up_to);
            }
            node.changed.notify_waiters();
        });
    }

    /// Returns the number of updates that are confirmed under the policy.
    fn confirmed_count(&self) -> u64 {
        let volatile = self.volatile.borrow();
        let Some(primary_state) = &volatile.primary_state else {
            return 0;
        };
        match self.config.policy {
            ReplicationPolicy::Asynchronous => primary_state.durable,
            ReplicationPolicy::Synchronous => primary_state.held_by_all(),
            ReplicationPolicy::Lease => primary_state.held_by_majority(),
        }
    }
}
