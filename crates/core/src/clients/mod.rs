//! Clients that execute a script against a cluster and record the history. This workload is used for all built-in
//! systems and third-party services.
//!
//! * [`workload_config`]: the client configuration and script.
//! * [`attempt_log`]: every attempt and its reply.
//! * `client`: a single client.
//! * `final_requests`: the warm-up, and the requests that follow the faults.
//! * `node_recovery`: decides whether each node serves again.
//! * `shared_state`: the state shared by all clients.
//! * `stale_read_probe`: a client co-located with a node that probes for stale reads.
//! * [`ticket_sale`]: the ticket sale workload, optionally driven by interactive customers.
//! * `membership_admin`: performs the membership changes that faults request.

pub mod attempt_log;
mod client;
mod final_requests;
mod membership_admin;
mod node_recovery;
mod shared_state;
mod stale_read_probe;
pub mod ticket_sale;
pub mod workload_config;

pub use membership_admin::MemberAbsence;
pub use ticket_sale::InteractiveCustomers;
pub use workload_config::ClientLoadConfig;

use crate::executor::process_table::NodePanic;
use crate::fault::schedule::FaultKind;
use crate::fault::topology::Topology;
use crate::history::History;
use crate::host::Host;
use crate::host::event_recorder::EventRecorder;
use crate::host::sim_state::SimState;
use crate::kv::{Key, Op, RequestId, Value};
use crate::scenario::ScriptedOp;
use crate::sim::{AbortCause, SimProgress, SimWorkload, SimulationSpec};
use crate::systems::{Cluster, ExecutorRequirement, Observability, ProcessFuture};
use crate::trace::{Event, EventKind, HostId, HostSet, digest};
use client::{Client, OperationSource};
use serde::{Deserialize, Serialize};
use shared_state::SharedClientState;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use ticket_sale::SaleDispatcher;

/// The interval at which node states are compared after all clients have finished.
const CONVERGENCE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The simulated time that a cluster may take to become ready, unless its own times are long.
const MIN_WARM_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// That time as a multiple of the system's election timeout, and of the timeout of an attempt.
const WARM_UP_TIMEOUT_FACTOR: u32 = 8;
/// The first session of the warm-up. It is larger than those of the scripted clients.
const WARM_UP_SESSION: u64 = 1 << 31;
/// The number of events, and the nanoseconds, of which the first to pass leads to an evaluation of an [`EndCondition`].
const END_CONDITION_STEP: (usize, u64) = (2000, 500_000_000);
/// The interval between the instants at which an evaluation can take place, in nanoseconds.
const END_CONDITION_INTERVAL_NS: u64 = 20_000_000;

/// What the clients of a run have observed, apart from the history.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientReport {
    /// The nodes that did not serve after the faults, each with its problem.
    pub unserving_nodes: Vec<(HostId, String)>,
    /// The nodes that a membership change may have removed, and that were not added again.
    pub absent_nodes: HostSet,
    /// The periods in which nodes may not have been members, in the order in which they began.
    pub absences: Vec<MemberAbsence>,
    /// The nodes that have a new disk, and that the admin client did not add again.
    pub replaced_nodes: HostSet,
    /// See [`crate::systems::SystemUnderTest::warm_up_exchanges`].
    pub warm_up_exchanges: Vec<(RequestId, String)>,
    /// The first response that no correct system gives.
    pub invalid_response: Option<NodePanic>,
    /// Whether an [`EndCondition`] ended the run.
    pub has_ended_early: bool,
    /// The duration of the warm-up, in nanoseconds.
    pub warm_up_ns: u64,
    /// The time that the clients gave the system to recover, in nanoseconds. A long warm-up extends it.
    pub recovery_ns: u64,
}

/// The part of a [`ClientReport`] that an [`EndCondition`] needs during the run.
pub struct InterimReport {
    /// See [`ClientReport::recovery_ns`].
    pub recovery_ns: u64,
    /// See [`ClientReport::absences`].
    pub absences: Vec<MemberAbsence>,
}

/// A condition that ends a run, given the run so far.
pub type EndCondition = Box<dyn Fn(&SimProgress<'_>, &History, InterimReport) -> bool>;

/// A point at which a run stops so that its nodes can be inspected.
pub struct Breakpoint {
    /// The scenario time.
    pub at: Duration,
    /// Called with the nodes, while none of them runs. Returns the time of the next stop, or `None` to end the run.
    pub inspect: Box<Inspector>,
}

/// See [`Breakpoint::inspect`].
pub type Inspector = dyn FnMut(&[Host]) -> Option<Duration>;

/// The simulation workload that consists of a cluster and its clients.
pub struct ClusterSimulation {
    topology: Topology,
    load: ClientLoadConfig,
    shared: Rc<SharedClientState>,
    /// The client host that runs the admin task, if the schedule changes members or wipes a disk.
    administrator: Option<HostId>,
    next_poll_ns: Cell<u64>,
    is_warmed_up: Rc<Cell<bool>>,
    /// See [`SimWorkload::describes_messages`].
    pub describes_messages: bool,
    /// The next stop. Ending the run there aborts it.
    pub breakpoint: RefCell<Option<Breakpoint>>,
    /// The condition that ends the run early.
    pub end_condition: Option<EndCondition>,
    /// The number of events and the time at which that condition is evaluated next, or `None` once it has held.
    next_evaluation: Cell<Option<(usize, u64)>>,
    /// The next instant at which that may happen.
    next_instant_ns: Cell<u64>,
    /// The nodes that have started, if there is a breakpoint.
    nodes: RefCell<BTreeMap<HostId, Host>>,
}

impl ClusterSimulation {
    /// Creates the workload. In a ticket sale, `customers` replaces the script if given.
    pub fn new(
        spec: &SimulationSpec,
        load: &ClientLoadConfig,
        cluster: Arc<dyn Cluster>,
        customers: Option<Rc<dyn InteractiveCustomers>>,
    ) -> ClusterSimulation {
        let mut kinds = spec.schedule.faults.iter().map(|fault| &fault.kind);
        let changes_members = kinds.any(|kind| matches!(kind, FaultKind::Membership(_) | FaultKind::Wipe(_)));
        let administrator = spec
            .topology
            .client_hosts()
            .next()
            .map(|(_, host)| host)
            .filter(|_| changes_members);
        let shared = Rc::new(SharedClientState::new(load, cluster, spec, customers));
        ClusterSimulation {
            topology: spec.topology.clone(),
            load: load.clone(),
            is_warmed_up: Rc::new(Cell::new(!shared.properties.needs_warm_up)),
            shared,
            administrator,
            next_poll_ns: Cell::new(0),
            describes_messages: false,
            breakpoint: RefCell::default(),
            end_condition: None,
            next_evaluation: Cell::new(Some(END_CONDITION_STEP)),
            next_instant_ns: Cell::new(0),
            nodes: RefCell::default(),
        }
    }

    /// Creates the clients of a site, which all run on its client host.
    fn create_site_clients(&self, site: usize, host: &Host) -> Vec<Client> {
        let sites = &self.topology.sites;
        let site_nodes = &sites[site].nodes;
        let others = || {
            sites
                .iter()
                .filter(|other| other.name != sites[site].name)
                .flat_map(|other| &other.nodes)
        };
        // The first site with clients performs the final reads for sites without clients.
        let has_clients = |index: usize| sites[index].client_host.is_some() && self.load.clients[index] > 0;
        let is_first = (0..sites.len()).find(|index| has_clients(*index)) == Some(site);
        let clientless_nodes = (0..sites.len())
            .filter(|index| is_first && !has_clients(*index))
            .flat_map(|index| &sites[index].nodes);
        let final_read_nodes: Vec<HostId> = site_nodes.iter().chain(clientless_nodes).copied().collect();
        let client = |local: u32| {
            let id = self.load.first_client_id(site) + local;
            let mut nodes = site_nodes.clone();
            if !nodes.is_empty() {
                let offset = local as usize % nodes.len();
                nodes.rotate_left(offset);
            }
            nodes.extend(others());
            let script = match &self.shared.sale {
                Some(sale) => OperationSource::Sale(sale.subscribe(id)),
                None => {
                    OperationSource::Planned(self.load.script.iter().filter(|op| op.client == id).copied().collect())
                }
            };
            let final_read_nodes = if local == 0 {
                final_read_nodes.clone()
            } else {
                Vec::new()
            };
            Client::new(id, host.clone(), self.shared.clone(), script, nodes, final_read_nodes)
        };
        (0..u32::from(self.load.clients[site])).map(client).collect()
    }

    /// Returns the host that performs the warm-up.
    pub fn warm_up_host(&self) -> Option<HostId> {
        self.topology
            .client_hosts()
            .find(|(site, _)| self.load.clients[*site] > 0)
            .map(|(_, host)| host)
    }

    /// Returns the task of [`ClusterSimulation::warm_up_host`] that waits until the cluster serves requests.
    ///
    /// # Errors
    /// The task returns an explanation if that takes longer than `timeout`.
    pub fn warm_up(&self, host: &Host, timeout: Duration) -> impl Future<Output = Result<(), String>> + use<> {
        let (shared, is_warmed_up, sim_state) =
            (self.shared.clone(), self.is_warmed_up.clone(), host.sim_state().clone());
        let (script, nodes) = (
            OperationSource::Planned(Default::default()),
            Vec::from_iter(self.topology.node_ids()),
        );
        let mut client = Client::new(0, host.clone(), shared.clone(), script, nodes.clone(), Vec::new());
        client.request_id.session = WARM_UP_SESSION;
        // A system need not support the kinds of write that the scenario does not use.
        let uses = |is_kind: fn(&Op) -> bool| self.load.script.iter().any(|scripted| is_kind(&scripted.op));
        let (has_delete, has_cas) = (
            uses(|op| matches!(op, Op::Delete { .. })),
            uses(|op| matches!(op, Op::Cas { .. })),
        );
        async move {
            let started = tokio::time::Instant::now();
            let (result, cluster) = (tokio::time::timeout(timeout, client.warm_up()).await, &shared.cluster);
            let mut duration = Duration::ZERO;
            if result.is_ok() {
                duration = started.elapsed();
                // On the wall clock, no operation times out before the run's clock has started.
                if tokio::time::timeout(timeout, client.try_operations(has_delete, has_cas))
                    .await
                    .is_ok()
                {
                    duration = started.elapsed();
                }
            }
            // An invalid response or a panic is a violation, which the run must report.
            let has_panic = |events: &[Event]| events.iter().any(|event| event.kind == EventKind::Panic);
            if result.is_ok()
                || cluster.invalid_response().is_some()
                || sim_state.recorder().with_events_since(0, has_panic)
            {
                shared.record_warm_up(duration.as_nanos() as u64);
                is_warmed_up.set(true);
                return Ok(());
            }
            let unready = nodes
                .iter()
                .find_map(|node| Some(format!("{node}: {}", cluster.describe_unready(&node.to_string())?)));
            let problem = unready.unwrap_or_else(|| "no write and read succeeded".to_owned());
            let seconds = timeout.as_secs();
            let diagnosis = cluster.describe_unserved().map(|text| text + "\n").unwrap_or_default();
            let timeout_ms = shared.attempt_timeout.as_millis();
            Err(format!(
                "the cluster did not become ready within {seconds} s: {problem}\n{diagnosis}if it is only slow, raise \
                 `attempt_timeout_ms` from {timeout_ms} in the scenario, or `election_ms` in the system file"
            ))
        }
    }

    /// Takes what the clients have observed apart from the history. Call this after the run.
    pub fn take_report(&self) -> ClientReport {
        let (unserving_nodes, invalid_response) = (
            self.shared.recovery.take_failures(),
            self.shared.cluster.invalid_response(),
        );
        ClientReport {
            unserving_nodes,
            absent_nodes: self.shared.absent_nodes.get(),
            absences: self.shared.absences.take(),
            replaced_nodes: self.shared.replaced_nodes.get(),
            warm_up_exchanges: self.shared.cluster.warm_up_exchanges(),
            invalid_response,
            has_ended_early: self.next_evaluation.get().is_none(),
            warm_up_ns: self.shared.warm_up_ns.get(),
            recovery_ns: self.shared.recovery_ns.get(),
        }
    }

    /// Takes the purchases that were made in a ticket sale. Returns an empty list for other workloads.
    pub fn take_sale_script(&self) -> Vec<ScriptedOp> {
        self.shared
            .sale
            .as_ref()
            .map(SaleDispatcher::take_script)
            .unwrap_or_default()
    }

    /// Takes the attempts of all clients. Call this after the run.
    pub fn take_attempts(&self) -> Vec<attempt_log::AttemptRecord> {
        self.shared.attempts.take()
    }

    /// Stops at the breakpoint if it is due. Returns the time of the next one.
    fn check_breakpoint(&self, now: Duration, sim_state: &SimState) -> Option<Duration> {
        let mut slot = self.breakpoint.borrow_mut();
        if let Some(breakpoint) = slot.as_mut().filter(|breakpoint| breakpoint.at <= now) {
            match (breakpoint.inspect)(&Vec::from_iter(self.nodes.borrow().values().cloned())) {
                Some(next) => breakpoint.at = next,
                None => {
                    *slot = None;
                    sim_state.abort(AbortCause::Cancelled, "the run ended at a breakpoint".into());
                }
            }
        }
        slot.as_ref().map(|breakpoint| breakpoint.at)
    }

    /// Returns the key-value map of each node that exposes its state.
    fn node_states(&self) -> BTreeMap<HostId, BTreeMap<Key, Value>> {
        let nodes = self.topology.node_ids();
        nodes
            .filter_map(|node| Some((node, self.shared.cluster.node_state(node)?)))
            .collect()
    }
}

/// Returns the first instant after `now_ns` at which an [`EndCondition`] may be evaluated.
fn next_instant_ns(now_ns: u64) -> u64 {
    (now_ns + 1).next_multiple_of(END_CONDITION_INTERVAL_NS)
}

impl SimWorkload for ClusterSimulation {
    type Output = History;

    fn node_process(&self, host: Host) -> ProcessFuture {
        if self.breakpoint.borrow().is_some() {
            self.nodes.borrow_mut().insert(host.id(), host.clone());
        }
        let process = self.shared.cluster.node_process(host.clone());
        let Some(interval_ms) = self
            .load
            .leader_read_interval_ms
            .filter(|_| self.shared.properties.observability == Observability::AppliedLog)
        else {
            return process;
        };
        let (keys, until_ns) = (self.load.keys, self.shared.quiet_from_ns);
        Box::pin(async move {
            host.spawn(stale_read_probe::run(
                host.clone(),
                keys,
                Duration::from_millis(interval_ms),
                until_ns,
            ));
            process.await;
        })
    }

    fn needs_runtime_per_host(&self) -> bool {
        self.shared.properties.executor == ExecutorRequirement::RuntimePerHost
    }

    fn client_process(&self, host: Host) -> ProcessFuture {
        let site = self
            .topology
            .site_index(host.id())
            .expect("a client host should belong to a site");
        let clients = self.create_site_clients(site, &host);
        let administrator = (self.administrator == Some(host.id()))
            .then(|| membership_admin::run_admin(host.clone(), self.shared.clone()));
        let warms_up = !self.is_warmed_up() && self.warm_up_host() == Some(host.id());
        let slowest = self
            .shared
            .attempt_timeout
            .max(self.shared.properties.election_timeout.unwrap_or_default());
        let warm_up = warms_up.then(|| self.warm_up(&host, MIN_WARM_UP_TIMEOUT.max(slowest * WARM_UP_TIMEOUT_FACTOR)));
        let run = |mut client: Client| async move {
            client.run_script().await;
            client.finish().await;
            client.shared.mark_finished();
        };
        Box::pin(async move {
            if let Some(warm_up) = warm_up {
                warm_up
                    .await
                    .unwrap_or_else(|reason| host.sim_state().abort_start(reason));
            }
            administrator.map(|administrator| host.spawn(administrator));
            let running: Vec<_> = clients.into_iter().map(|client| host.spawn(run(client))).collect();
            for client in running {
                client.await.expect("a client panic should have ended the run");
            }
        })
    }

    fn is_warmed_up(&self) -> bool {
        self.is_warmed_up.get() || self.warm_up_host().is_none()
    }

    fn describes_messages(&self) -> bool {
        self.describes_messages
    }

    fn expected_operations(&self) -> usize {
        self.load.expected_operations()
    }

    fn begin_instant(&self, now: Duration, sim_state: &SimState) -> Option<Duration> {
        let now_ns = now.as_nanos() as u64;
        self.shared.cluster.check_invariants(now_ns);
        // The run ends now, even if the clients have not finished.
        if now_ns >= self.shared.quiet_from_ns + self.drain_timeout().as_nanos() as u64 {
            self.shared.cluster.check_final_state(now_ns);
        }
        let sale = self
            .shared
            .sale
            .as_ref()
            .and_then(|sale| sale.dispatch_due(now, self.shared.quiet_from_ns, sim_state));
        let evaluation = self
            .end_condition
            .as_ref()
            .map(|_| Duration::from_nanos(next_instant_ns(now_ns)));
        sale.into_iter()
            .chain(evaluation)
            .chain(self.check_breakpoint(now, sim_state))
            .min()
    }

    fn is_done(&self, now_ns: u64) -> bool {
        if now_ns < self.next_poll_ns.get() || !self.shared.all_finished() {
            return false;
        }
        self.next_poll_ns
            .set(now_ns + CONVERGENCE_POLL_INTERVAL.as_nanos() as u64);
        let states = self.node_states();
        let mut states = states.values();
        let first = states.next();
        states.all(|state| Some(state) == first) && self.shared.cluster.check_final_state(now_ns)
    }

    fn ends_early(&self, progress: &SimProgress<'_>) -> bool {
        let now_ns = progress.now_ns;
        let Some(condition) = self
            .end_condition
            .as_ref()
            .filter(|_| now_ns >= self.next_instant_ns.get())
        else {
            return false;
        };
        self.next_instant_ns.set(next_instant_ns(now_ns));
        let (count, (step, step_ns)) = (progress.sim_state.recorder().event_count(), END_CONDITION_STEP);
        if self
            .next_evaluation
            .get()
            .is_some_and(|(next, next_ns)| count >= next || now_ns >= next_ns)
        {
            // Each evaluation reads the whole run, so growing intervals keep the total time linear.
            let next = (count + step.max(count / 4), now_ns + step_ns.max(now_ns / 8));
            let absences = self.shared.absences.borrow().clone();
            let clients = InterimReport {
                recovery_ns: self.shared.recovery_ns.get(),
                absences,
            };
            let is_met = condition(progress, &self.shared.history(), clients);
            self.next_evaluation.set((!is_met).then_some(next));
        }
        self.next_evaluation.get().is_none()
    }

    fn drain_timeout(&self) -> Duration {
        let SharedClientState {
            properties,
            quiet_from_ns,
            recovery_ns,
            progress_ns,
            operation_timeout,
            ..
        } = &*self.shared;
        let recovery_ns = recovery_ns.get();
        if properties.exposes_state {
            return Duration::from_nanos(recovery_ns);
        }
        if self.shared.all_finished() {
            return Duration::from_nanos(self.shared.final_reads_from_ns + recovery_ns - quiet_from_ns);
        }
        // The clients keep their own deadlines, but each may have a last operation in flight for every node.
        let last_operations = *operation_timeout * (self.topology.node_count as u32 + 2);
        Duration::from_nanos(progress_ns.get() - quiet_from_ns + recovery_ns) + last_operations
    }

    fn finish(&self, recorder: &EventRecorder) -> History {
        for (node, state) in self.node_states() {
            recorder.record(
                node,
                EventKind::Final {
                    state: digest::compute(&state).0 as u64,
                },
            );
        }
        self.shared.take_history()
    }
}
