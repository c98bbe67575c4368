//! Serves client requests on the primary.

use super::node::PrimaryBackupNode;
use super::replica::{Epoch, ExecutionResult};
use schism_core::kv::{Command, Key, Response};
use schism_core::systems::client_protocol::{ClientReply, ClientRequest};
use std::rc::Rc;

impl PrimaryBackupNode {
    /// Serves a client's request.
    pub(crate) async fn serve(self: &Rc<Self>, request: ClientRequest) -> ClientReply {
        let command = request.command;
        let Some(epoch) = self.serving_epoch() else {
            let hint = self.volatile.borrow().primary.filter(|primary| *primary != self.id());
            return ClientReply::Refused { hint };
        };
        let (key, is_write) = (command.op.key(), command.op.is_write());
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

    /// Returns the current epoch if this node may act as primary.
    fn serving_epoch(&self) -> Option<Epoch> {
        self.serving_round()?;
        self.volatile
            .borrow()
            .primary_state
            .as_ref()
            .map(|primary_state| primary_state.epoch)
    }

    /// Reads the confirmed value from local state, without contacting other nodes.
    async fn read(&self, key: Key, epoch: Epoch) -> Option<Response> {
        let start = self.volatile.borrow().primary_state.as_ref()?.start;
        self.wait_until_confirmed(epoch, start).await.then(|| {
            let volatile = self.volatile.borrow();
            let before = volatile
                .primary_state
                .as_ref()
                .and_then(|primary_state| primary_state.value_before_unconfirmed(key, self.confirmed_count()));
            Response::Value(self.config.rules.visible_value(before, self.replica.borrow().get(key)))
        })
    }

    /// Executes a write and waits until it is confirmed. Returns `None` if its outcome is unknown.
    async fn write(self: &Rc<Self>, command: &Command, epoch: Epoch) -> Option<Response> {
        let (outcome, is_duplicate) = self.execute(command, epoch)?;
        let up_to = self.replica.borrow().progress.position.index;
        self.make_durable(epoch, up_to);
        let is_awaited = !is_duplicate || self.config.rules.waits_for_duplicate();
        (!is_awaited || self.wait_until_confirmed(epoch, up_to).await).then_some(outcome)
    }

    /// Applies a command unless it is a retry. Returns the response and whether the command was a retry. Returns `None`
    /// if the command is stale.
    fn execute(&self, command: &Command, epoch: Epoch) -> Option<(Response, bool)> {
        let key = command.op.key();
        let mut replica = self.replica.borrow_mut();
        match replica.execute(command, epoch, self.host.wall_ns()) {
            ExecutionResult::Fresh(update) => {
                let before = replica.get(key);
                let rows = self.config.rules.apply(&mut replica, &update);
                rows.into_iter().for_each(|row| self.queue.push(row));
                self.host.record_apply(command.request_id, key);
                self.record_state(&replica);
                drop(replica);
                let confirmed = self.confirmed_count();
                if let Some(primary_state) = &mut self.volatile.borrow_mut().primary_state {
                    primary_state.append_update(update, before, confirmed);
                }
                self.update_added.notify_waiters();
                Some((update.outcome, false))
            }
            ExecutionResult::Duplicate(outcome) => Some((outcome, true)),
            ExecutionResult::Stale => None,
        }
    }

    /// Waits until the first `up_to` updates are confirmed under the replication policy. Returns `false` if this node
    /// stops serving in `epoch` while waiting.
    async fn wait_until_confirmed(&self, epoch: Epoch, up_to: u64) -> bool {
        loop {
            let changed = self.changed.notified();
            if self.serving_epoch() != Some(epoch) {
                return false;
            }
            if self.confirmed_count() >= up_to {
                return true;
            }
            changed.await;
        }
    }

    /// Starts flushing the first `up_to` updates, unless they are already durable.
    fn make_durable(self: &Rc<Self>, epoch: Epoch, up_to: u64) {
        if self
            .volatile
            .borrow()
            .primary_state
            .as_ref()
            .is_none_or(|primary_state| primary_state.durable >= up_to)
        {
            return;
        }
        let node = self.clone();
        self.host.spawn(async move {
            if node.flushed().await.is_none() {
                return;
            }
            let mut volatile = node.volatile.borrow_mut();
            if let Some(primary_state) = volatile
                .primary_state
                .as_mut()
                .filter(|primary_state| primary_state.epoch == epoch)
            {
                primary_state.durable = primary_state.durable.max(up_to);
            }
            drop(volatile);
            node.changed.notify_waiters();
        });
    }

    /// Returns the number of updates that are confirmed under the policy.
    fn confirmed_count(&self) -> u64 {
        let volatile = self.volatile.borrow();
        let Some(primary_state) = &volatile.primary_state else {
            return 0;
        };
        self.config.rules.confirmed_count(self.config.policy, primary_state)
    }
}
