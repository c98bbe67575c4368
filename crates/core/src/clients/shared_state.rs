//! The state shared by the clients of a run: the cluster, the history, and their progress.

use super::attempt_log::AttemptLog;
use super::ticket_sale::{InteractiveCustomers, SaleDispatcher};
use super::workload_config::ClientLoadConfig;
use crate::history::{History, Operation};
use crate::sim::SimulationSpec;
use crate::systems::{Cluster, PromisedConsistency, SystemProperties};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct SharedClientState {
    pub cluster: Arc<dyn Cluster>,
    pub properties: SystemProperties,
    pub attempts: AttemptLog,
    /// The first ID available for unscripted operations.
    pub first_free_id: u32,
    /// The number of clients.
    pub clients: u32,
    /// The number of keys.
    pub keys: u32,
    /// The time at which the script and all finite faults have ended.
    pub quiet_from_ns: u64,
    /// The time by which the replicas must have converged, if the system is eventually consistent and all faults end.
    pub converged_from_ns: Option<u64>,
    /// The timeout for a single attempt.
    pub attempt_timeout: Duration,
    /// The timeout for an operation, including retries.
    pub operation_timeout: Duration,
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
        let converged_from_ns = match properties.consistency {
            // A request that a partition has delayed can still arrive during the recovery time.
            PromisedConsistency::Eventual { within } if spec.schedule.all_faults_end() => {
                Some(quiet_from_ns + (Duration::from_millis(load.recovery_ms) + within).as_nanos() as u64)
            }
            PromisedConsistency::Eventual { .. } | PromisedConsistency::Linearizable => None,
        };
        SharedClientState {
            cluster,
            properties,
            attempts: AttemptLog::default(),
            first_free_id: load.first_free_id(),
            clients: load.client_count(),
            keys: load.keys,
            quiet_from_ns,
            converged_from_ns,
            attempt_timeout: Duration::from_millis(load.attempt_timeout_ms),
            operation_timeout: Duration::from_millis(load.operation_timeout_ms),
            sale: load.is_ticket_sale.then(|| SaleDispatcher::new(&load.script, customers)),
            history: RefCell::default(),
            ready: Cell::new(0),
            finished: Cell::new(0),
        }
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
