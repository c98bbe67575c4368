//! A primary-backup node: its state, message dispatch and handling of disk failures.

use super::messages::PeerRequest;
use super::primary_state::PrimaryState;
use super::replica::{Epoch, Replica};
use super::{ClusterConfig, ReplicationPolicy};
use crate::node_states::SharedNodeState;
use crate::rows::RowStorage;
use schism_kv::simulation::node_supervisor;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::time::LocalTime;
use schism_trace::{EventKind, HostId, KeyScope, MessageKind, Role};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use tokio::sync::Notify;

/// The state of a node that is lost in a crash.
pub(super) struct VolatileState {
    /// The time of the last message from a primary.
    pub last_heard: LocalTime,
    /// The primary that sent that message.
    pub primary: Option<HostId>,
    /// The expiry time of the last lease that this node granted.
    pub granted_until: LocalTime,
    /// The holder and expiry time of the last recorded lease.
    pub recorded_lease: (HostId, LocalTime),
    /// The primary's state, if this node is primary.
    pub primary_state: Option<PrimaryState>,
    /// The highest round that this process has seen.
    pub highest_round: u64,
    /// Whether the last recorded role is primary.
    pub is_serving: bool,
}

impl VolatileState {
    /// Notes an epoch seen elsewhere, so that this node's next epoch is higher.
    pub(crate) fn observe_epoch(&mut self, epoch: Epoch) {
        self.highest_round = self.highest_round.max(epoch.round);
    }

    /// Returns the primary's state if this node is still primary in `epoch`.
    pub(crate) fn primary_state_in(&mut self, epoch: Epoch) -> Option<&mut PrimaryState> {
        self.primary_state.as_mut().filter(|state| state.epoch == epoch)
    }
}

/// One process of a primary-backup node.
pub(super) struct PrimaryBackupNode {
    pub host: Host,
    pub config: Rc<ClusterConfig>,
    pub storage: RowStorage,
    pub replica: SharedNodeState<Replica>,
    pub volatile: RefCell<VolatileState>,
    /// Notified on every state change that a task may be waiting for.
    pub changed: Notify,
    /// Notified when there are new updates to replicate.
    pub update_added: Notify,
    has_failed: Cell<bool>,
}

impl PrimaryBackupNode {
    /// Creates a node from the state recovered from its disk.
    pub(crate) fn new(
        host: &Host,
        config: Rc<ClusterConfig>,
        storage: RowStorage,
        replica: SharedNodeState<Replica>,
    ) -> Rc<PrimaryBackupNode> {
        let now = host.local_time();
        let is_blank = *replica.borrow() == Replica::default();

        // A restarted node does not know which lease it granted before.
        let lease = config.takeover_timeout;
        let granted_until = if is_blank {
            LocalTime::ZERO
        } else {
            config.rules.first_grant_after_restart(now, lease)
        };
        let unknown_holder = HostId::WORLD;
        if !is_blank && config.policy == ReplicationPolicy::Lease {
            host.record(EventKind::Lease {
                to: unknown_holder,
                term: 0,
                requested: false,
                local_time: now,
                until: granted_until,
            });
        }

        let volatile = VolatileState {
            last_heard: now,
            primary: None,
            granted_until,
            recorded_lease: (unknown_holder, LocalTime::ZERO),
            primary_state: None,
            highest_round: 0,
            is_serving: false,
        };
        Rc::new(PrimaryBackupNode {
            storage,
            host: host.clone(),
            config,
            replica,
            volatile: RefCell::new(volatile),
            changed: Notify::new(),
            update_added: Notify::new(),
            has_failed: Cell::new(false),
        })
    }

    /// Returns the ID of this node.
    pub(crate) fn id(&self) -> HostId {
        self.host.id()
    }

    /// Returns the other nodes.
    pub(crate) fn peers(&self) -> impl Iterator<Item = HostId> + '_ {
        self.config.nodes.iter().copied().filter(|node| *node != self.id())
    }

    /// Waits until all changes so far are durable. Returns `None` if the disk has failed, in which case the process
    /// exits.
    pub(crate) async fn flushed(&self) -> Option<()> {
        let flushed = self.storage.flushed().await;
        if flushed.is_err() {
            self.has_failed.set(true);
            self.changed.notify_waiters();
        }
        flushed.ok()
    }

    /// Returns `true` if the disk has failed.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.get()
    }

    /// Returns the current epoch if this node may act as primary.
    pub(crate) fn serving_epoch(&self) -> Option<Epoch> {
        let volatile = self.volatile.borrow();
        let primary_state = volatile.primary_state.as_ref()?;
        let is_leased = self.config.policy != ReplicationPolicy::Lease
            || self.config.rules.now(&self.host) < primary_state.leased_until();
        (is_leased && !self.has_failed()).then_some(primary_state.epoch)
    }

    /// Records the node's role if it has changed.
    pub(crate) fn record_role(&self) {
        let serving_epoch = self.serving_epoch();
        let is_serving = serving_epoch.is_some();
        if self.volatile.borrow().is_serving == is_serving {
            return;
        }

        self.volatile.borrow_mut().is_serving = is_serving;
        let (role, epoch) = match serving_epoch {
            Some(epoch) => (Role::Leader, epoch),
            None => (Role::Follower, self.promised()),
        };
        self.host.record_role(role, KeyScope::All, epoch.round);
        self.changed.notify_waiters();
    }

    /// Gives up the primary role.
    pub(crate) fn step_down(&self) {
        self.volatile.borrow_mut().primary_state = None;
        self.record_role();
        self.changed.notify_waiters();
        self.update_added.notify_waiters();
    }
}

impl node_supervisor::SupervisedNode for PrimaryBackupNode {
    fn spawn_tasks(self: &Rc<Self>) {
        self.host.spawn(self.clone().failover_loop());
    }

    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        if incoming.kind == MessageKind::Request {
            let reply = self.serve(decode(&incoming.payload)?).await;
            return Some(encode(&reply));
        }

        let message: PeerRequest = decode(&incoming.payload)?;
        let response = self.handle_message(incoming.from, message).await?;
        Some(encode(&response))
    }

    async fn wait_for_storage_failure(&self) {
        loop {
            let changed = self.changed.notified();
            if self.has_failed() {
                return self.step_down();
            }
            changed.await;
        }
    }
}
