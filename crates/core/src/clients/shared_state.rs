//! The state shared by the clients of a run: the cluster, the history, and their progress.

use super::attempt_log::AttemptLog;
use super::membership_admin::MemberAbsence;
use super::node_recovery::NodeRecovery;
use super::ticket_sale::{InteractiveCustomers, SaleDispatcher};
use super::workload_config::ClientLoadConfig;
use crate::history::{History, Operation};
use crate::sim::SimulationSpec;
use crate::systems::{Cluster, PromisedConsistency, SystemProperties};
use crate::trace::HostSet;
use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of operation IDs and of values that are reserved for each client's unscripted operations.
pub(super) const IDS_PER_CLIENT: u32 = 10_000;
/// A client waits for at most this fraction of a failover, and of the time that it has already waited, before it retries.
const BACK_OFF_DIVISOR: u64 = 8;
/// The shortest time to recover, as a multiple of the duration of the warm-up. A restart may take as long as the start.
const RECOVERY_WARM_UPS: u64 = 3;

pub(crate) struct SharedClientState {
    pub cluster: Arc<dyn Cluster>,
    pub properties: SystemProperties,
    pub attempts: AttemptLog,
    pub recovery: NodeRecovery,
    /// The nodes that may not be members, because their removal was requested and no later addition has succeeded.
    pub absent_nodes: Cell<HostSet>,
    /// The periods in which nodes may not have been members.
    pub absences: RefCell<Vec<MemberAbsence>>,
    /// The nodes that have a new disk, and that the admin client has not yet added again.
    pub replaced_nodes: Cell<HostSet>,
    /// The time at which the last membership change completed.
    pub reconfigured_ns: Cell<u64>,
    /// The first ID available for unscripted operations.
    first_free_id: u32,
    /// The next such ID in the range of each client, and in the range that they share.
    next_ids: Vec<Cell<u32>>,
    /// An upper bound on the number of writes before the final reads.
    pub max_writes: usize,
    /// The number of clients.
    pub clients: u32,
    /// The number of keys.
    pub keys: u32,
    /// The time at which the script and all finite faults have ended.
    pub quiet_from_ns: u64,
    pub all_faults_end: bool,
    /// Whether the final reads must agree, because the system is eventually consistent and all faults end.
    pub compares_final_reads: bool,
    /// The time at which the final reads start.
    pub final_reads_from_ns: u64,
    /// The time that the system may take to recover, in nanoseconds.
    pub recovery_ns: Cell<u64>,
    /// The duration of the warm-up, in nanoseconds.
    pub warm_up_ns: Cell<u64>,
    /// The time that the system takes to replace its leader, in nanoseconds, or 0 if it is unknown.
    pub failover_ns: u64,
    /// The time at which the final requests last made progress.
    pub progress_ns: Cell<u64>,
    /// The timeout for a single attempt.
    pub attempt_timeout: Duration,
    /// The timeout for an operation, including retries.
    pub operation_timeout: Duration,
    /// The duration of an attempt beyond which a refused write is not retried, in nanoseconds.
    pub late_refusal_ns: u64,
    /// The dispatcher, if the workload is a ticket sale.
    pub sale: Option<SaleDispatcher>,
    /// The history so far. An operation is recorded with an unknown outcome when it is invoked.
    history: RefCell<History>,
    ready: Cell<u32>,
    finished: Cell<u32>,
}

impl SharedClientState {
    pub(crate) fn new(
        load: &ClientLoadConfig,
        cluster: Arc<dyn Cluster>,
        spec: &SimulationSpec,
        customers: Option<Rc<dyn InteractiveCustomers>>,
    ) -> SharedClientState {
        let quiet_from_ns = spec.quiet_period_start_ns();
        let properties = cluster.properties();
        let all_faults_end = spec.schedule.all_faults_end();
        let recovery_ns = load.recovery_ms * 1_000_000;

        let convergence_ns = match properties.consistency {
            // A request that a partition has delayed can still arrive during the recovery time.
            PromisedConsistency::Eventual { within } if all_faults_end => Some(recovery_ns + within.as_nanos() as u64),
            PromisedConsistency::Eventual { .. } | PromisedConsistency::Linearizable => None,
        };
        let final_reads_from_ns = quiet_from_ns + convergence_ns.unwrap_or(0);

        let failover = load
            .failover_ms
            .map(Duration::from_millis)
            .or(properties.election_timeout);
        let first_id = |client: u32| Cell::new(load.first_free_id() + client * IDS_PER_CLIENT);

        SharedClientState {
            cluster,
            properties,
            attempts: AttemptLog::default(),
            recovery: NodeRecovery::default(),
            absent_nodes: Cell::default(),
            absences: RefCell::default(),
            replaced_nodes: Cell::default(),
            reconfigured_ns: Cell::default(),
            first_free_id: load.first_free_id(),
            next_ids: (0..=load.client_count()).map(first_id).collect(),
            max_writes: load.expected_operations(),
            clients: load.client_count(),
            keys: load.keys,
            quiet_from_ns,
            all_faults_end,
            compares_final_reads: convergence_ns.is_some(),
            final_reads_from_ns,
            recovery_ns: Cell::new(recovery_ns),
            warm_up_ns: Cell::new(0),
            failover_ns: failover.unwrap_or_default().as_nanos() as u64,
            progress_ns: Cell::new(final_reads_from_ns + recovery_ns),
            attempt_timeout: Duration::from_millis(load.attempt_timeout_ms),
            operation_timeout: Duration::from_millis(load.operation_timeout_ms),
            late_refusal_ns: load.late_refusal_ms.map_or(u64::MAX, |ms| ms * 1_000_000),
            sale: load
                .is_ticket_sale
                .then(|| SaleDispatcher::new(&load.script, customers)),
            history: RefCell::default(),
            ready: Cell::new(0),
            finished: Cell::new(0),
        }
    }

    /// Returns the ID for an unscripted operation of `client`. A client that has used up its range, for example to drain
    /// a queue, continues in a shared one.
    pub(crate) fn allocate_id(&self, client: u32) -> u32 {
        let own = &self.next_ids[client as usize];
        let shared = &self.next_ids[self.clients as usize];
        let is_used_up = own.get() + 1 == self.first_free_id + (client + 1) * IDS_PER_CLIENT;
        let next = if is_used_up { shared } else { own };

        let id = next.get();
        next.set(id + 1);
        id
    }

    /// Records the duration of the warm-up, and gives a system that starts slowly more time to recover.
    pub(crate) fn record_warm_up(&self, duration_ns: u64) {
        self.warm_up_ns.set(duration_ns);
        self.recovery_ns
            .set(self.recovery_ns.get().max(RECOVERY_WARM_UPS * duration_ns));
        self.record_progress(self.final_reads_from_ns + self.recovery_ns.get());
    }

    /// Returns the delay, of at least `min`, before a retry by a client that has been trying for `waited_ns`.
    pub(crate) fn back_off(&self, min: Duration, waited_ns: u64) -> Duration {
        Duration::from_millis(waited_ns.min(self.failover_ns) / BACK_OFF_DIVISOR / 1_000_000).max(min)
    }

    /// Extends the time that the final requests may take.
    pub(crate) fn record_progress(&self, now_ns: u64) {
        self.progress_ns.set(self.progress_ns.get().max(now_ns));
    }

    pub(crate) fn history(&self) -> Ref<'_, History> {
        self.history.borrow()
    }

    /// Records an invocation and returns its index in the history.
    pub(crate) fn record_invocation(&self, operation: Operation) -> usize {
        let operations = &mut self.history.borrow_mut().operations;
        operations.push(operation);
        operations.len() - 1
    }

    /// Records the result of the operation at `index`.
    pub(crate) fn record_completion(&self, index: usize, operation: Operation) {
        self.history.borrow_mut().operations[index] = operation;
        if let Some(sale) = &self.sale {
            sale.on_completed(&operation);
        }
    }

    /// Records that a client has completed the first of its two final tasks, the liveness probes and the final reads.
    pub(crate) fn mark_ready(&self) {
        self.ready.set(self.ready.get() + 1);
    }

    /// Returns `true` if all clients may start their second final task.
    pub(crate) fn all_ready(&self) -> bool {
        self.ready.get() == self.clients
    }

    pub(crate) fn mark_finished(&self) {
        self.finished.set(self.finished.get() + 1);
    }

    pub(crate) fn all_finished(&self) -> bool {
        self.finished.get() == self.clients
    }

    /// Takes the history, sorted by invocation time.
    pub(crate) fn take_history(&self) -> History {
        let mut history = self.history.take();
        history.sort();
        history
    }
}
