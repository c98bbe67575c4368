//! The state shared by the clients of a run: the cluster, the history, and their progress.

use super::attempt_log::AttemptLog;
use super::load_balancer::LoadBalancer;
use super::membership_admin::MembershipAttempt;
use super::node_recovery::NodeRecovery;
use super::ticket_sale::{InteractiveCustomers, SaleDispatcher};
use super::workload_config::ClientLoadConfig;
use crate::systems::{Cluster, PromisedConsistency, SystemProperties};
use schism_checks::history::{History, Operation};
use schism_checks::workload::LastCalls;
use schism_faults::topology::Topology;
use schism_sim::sim::SimulationSpec;
use schism_trace::kv::{Key, Op};
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{HostId, HostSet};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of operation IDs and of values that are reserved for each client's unscripted operations.
pub(super) const IDS_PER_CLIENT: u32 = 10_000;
/// A client waits for at most this fraction of a failover, and of the time that it has already waited, before it retries.
const BACK_OFF_DIVISOR: u32 = 8;
/// The shortest time to recover, as a multiple of the duration of the warm-up. A restart may take as long as the start.
const RECOVERY_WARM_UPS: u32 = 3;

/// A period in which a node may not have been a member of the cluster.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct MemberAbsence {
    /// The node.
    pub node: HostId,
    /// The time of the first request to remove or replace it.
    #[serde(rename = "from_ns")]
    pub from: ScenarioTime,
    /// The time at which its addition was confirmed, or `ScenarioTime::NEVER` until then.
    #[serde(rename = "until_ns")]
    pub until: ScenarioTime,
}

pub(crate) struct SharedClientState {
    pub cluster: Arc<dyn Cluster>,
    pub properties: SystemProperties,
    pub topology: Topology,
    pub attempts: AttemptLog,
    pub recovery: NodeRecovery,
    /// `None` if each client stays with the node that last served it.
    pub load_balancer: Option<LoadBalancer>,
    /// The nodes that may not be members, because their removal was requested and no later addition has succeeded.
    pub absent_nodes: Cell<HostSet>,
    /// The periods in which nodes may not have been members.
    pub absences: RefCell<Vec<MemberAbsence>>,
    /// The nodes that have a new disk, and that the admin client has not yet added again.
    pub replaced_nodes: Cell<HostSet>,
    /// The nodes for which the role that the admin client wants has not been confirmed.
    pub unconfirmed_nodes: Cell<HostSet>,
    /// The requests of the admin client, in order.
    pub membership_attempts: RefCell<Vec<MembershipAttempt>>,
    /// The time at which the last membership change completed.
    pub reconfigured_at: Cell<ScenarioTime>,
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
    /// One key of the script for each object of the workload.
    pub object_keys: Vec<Key>,
    /// The time at which the script and all finite faults have ended.
    pub quiet_from: ScenarioTime,
    pub all_faults_end: bool,
    /// Whether the final reads must agree, because the system is eventually consistent and all faults end.
    pub compares_final_reads: bool,
    /// The time at which the final reads start.
    pub final_reads_from: ScenarioTime,
    /// See [`ClientReport::final_reads`](super::ClientReport::final_reads).
    pub final_reads: RefCell<BTreeMap<u32, HostId>>,
    /// The time that the system may take to recover.
    pub recovery_limit: Cell<Duration>,
    /// The duration of the warm-up.
    pub warm_up: Cell<Duration>,
    /// The time that the system takes to replace its leader, or zero if it is unknown.
    pub failover: Duration,
    /// See [`ClientLoadConfig::longest_election`].
    pub longest_election: Duration,
    /// The time at which the final requests last made progress.
    pub last_progress: Cell<ScenarioTime>,
    /// The timeout for a single attempt.
    pub attempt_timeout: Duration,
    /// The timeout for an operation, including retries.
    pub operation_timeout: Duration,
    /// The duration of an attempt beyond which a refused write is not retried.
    pub late_refusal: Duration,
    /// The dispatcher, if the workload is a ticket sale.
    pub sale: Option<SaleDispatcher>,
    /// The history so far. An operation is recorded with an unknown outcome when it is invoked.
    history: RefCell<History>,
    last_calls: RefCell<LastCalls>,
    seed: u64,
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
        let quiet_from = spec.quiet_period_start();
        let properties = cluster.properties();
        let all_faults_end = spec.schedule.all_faults_end();

        // The time that replicas get to agree, if they are eventually consistent and must do so.
        let convergence = match properties.consistency {
            // A request that a partition has delayed can still arrive during the recovery time.
            PromisedConsistency::Eventual { within } if all_faults_end => Some(load.recovery + within),
            PromisedConsistency::Eventual { .. } | PromisedConsistency::Linearizable => None,
        };
        let final_reads_from = quiet_from + convergence.unwrap_or_default();

        let failover = load.failover.or(properties.election_timeout);

        // Each client has its own range of IDs. One more range follows, which they share.
        let range_start = |range: u32| Cell::new(load.first_free_id() + range * IDS_PER_CLIENT);
        let next_ids = (0..=load.client_count()).map(range_start).collect();

        let mut objects = BTreeSet::new();
        let is_new_object = |key: &Key| objects.insert(cluster.workload().object(Op::Get { key: *key }));
        let object_keys = (0..load.keys).map(Key).filter(is_new_object).collect();

        SharedClientState {
            cluster,
            properties,
            topology: spec.topology.clone(),
            attempts: AttemptLog::default(),
            recovery: NodeRecovery::default(),
            load_balancer: load
                .is_balanced
                .then(|| LoadBalancer::new(spec.topology.serving_nodes(), load.longest_election(&properties))),
            absent_nodes: Cell::default(),
            absences: RefCell::default(),
            replaced_nodes: Cell::default(),
            unconfirmed_nodes: Cell::default(),
            membership_attempts: RefCell::default(),
            reconfigured_at: Cell::default(),
            first_free_id: load.first_free_id(),
            next_ids,
            max_writes: load.expected_operations(),
            clients: load.client_count(),
            keys: load.keys,
            object_keys,
            quiet_from,
            all_faults_end,
            compares_final_reads: convergence.is_some(),
            final_reads_from,
            final_reads: RefCell::default(),
            recovery_limit: Cell::new(load.recovery),
            warm_up: Cell::default(),
            failover: failover.unwrap_or_default(),
            longest_election: load.longest_election(&properties),
            last_progress: Cell::new(final_reads_from + load.recovery),
            attempt_timeout: load.attempt_timeout,
            operation_timeout: load.operation_timeout,
            late_refusal: load.late_refusal.unwrap_or(Duration::MAX),
            sale: load
                .is_ticket_sale
                .then(|| SaleDispatcher::new(&load.script, customers)),
            history: RefCell::default(),
            last_calls: RefCell::default(),
            seed: spec.seed,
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
    pub(crate) fn record_warm_up(&self, duration: Duration) {
        self.warm_up.set(duration);
        self.recovery_limit
            .update(|limit| limit.max(RECOVERY_WARM_UPS * duration));
        self.record_progress(self.final_reads_from + self.recovery_limit.get());
    }

    /// Returns the delay, of at least `min`, before a retry by a client that has been trying for `waited`.
    pub(crate) fn back_off(&self, min: Duration, waited: Duration) -> Duration {
        let delay = waited.min(self.failover) / BACK_OFF_DIVISOR;
        let rounded_delay = Duration::from_millis(delay.whole_millis());
        rounded_delay.max(min)
    }

    /// Extends the time that the final requests may take.
    pub(crate) fn record_progress(&self, now: ScenarioTime) {
        self.last_progress.set(self.last_progress.get().max(now));
    }

    pub(crate) fn history(&self) -> Ref<'_, History> {
        self.history.borrow()
    }

    /// Chooses the request of `operation` and records its invocation. Returns its index in the history.
    pub(crate) fn record_invocation(&self, operation: &mut Operation) -> usize {
        let last_calls = self.last_calls.borrow();
        operation.call = last_calls.next_call(self.cluster.workload(), self.seed, operation);

        let operations = &mut self.history.borrow_mut().operations;
        operations.push(operation.clone());
        operations.len() - 1
    }

    /// Records the result of the operation at `index`.
    pub(crate) fn record_completion(&self, index: usize, operation: &Operation) {
        self.history.borrow_mut().operations[index] = operation.clone();
        self.last_calls.borrow_mut().record(self.cluster.workload(), operation);
        if let Some(sale) = &self.sale {
            sale.on_completed(operation);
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
