//! Clients that execute a script against a cluster and record the history. This workload is used for all built-in
//! systems and third-party services.
//!
//! * [`workload_config`]: the client configuration and script.
//! * [`attempt_log`]: every attempt and its reply.
//! * `client`: a single client.
//! * `final_requests`: the warm-up, and the requests that follow the faults.
//! * `load_balancer`: keeps every reachable node in use.
//! * `node_recovery`: decides whether each node serves again.
//! * `shared_state`: the state shared by all clients.
//! * `stale_read_probe`: a client co-located with a node that probes for stale reads.
//! * [`ticket_sale`]: the ticket sale workload, optionally driven by interactive customers.
//! * `membership_admin`: performs the membership changes that faults request.
//! * `warm_up`: waits until the cluster serves requests.

pub mod attempt_log;
mod client;
mod final_requests;
mod load_balancer;
mod membership_admin;
mod node_recovery;
mod shared_state;
mod stale_read_probe;
pub mod ticket_sale;
mod warm_up;
pub mod workload_config;

pub use membership_admin::{Confirmation, MembershipAttempt};
pub use shared_state::MemberAbsence;
pub use ticket_sale::InteractiveCustomers;
pub use warm_up::WarmUpTimeout;
pub use workload_config::ClientLoadConfig;

use crate::progress::MeasurementProgress;
use crate::systems::{Cluster, ExecutorRequirement, Observability, PromisedAvailability};
use client::{Client, OperationSource};
use final_requests::UsedWrites;
use litemap::LiteMap;
use schism_checks::history::History;
use schism_faults::active_faults::ProcessState;
use schism_faults::schedule::FaultKind;
use schism_scenario::ScriptedOp;
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::process_table::NodePanic;
use schism_sim::host::event_recorder::EventRecorder;
use schism_sim::host::sim_state::SimState;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::{AbortCause, SimProgress, SimWorkload, SimulationSpec};
use schism_trace::kv::{Key, RequestId, Value};
use schism_trace::time::{ScenarioTime, serde_nanos};
use schism_trace::{EncodedState, EventKind, HostId, HostSet, StateFields, digest};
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
/// The smallest number of events that leads to another evaluation of an [`EndCondition`].
const END_CONDITION_STEP_EVENTS: usize = 2000;
/// The shortest time that does so.
const END_CONDITION_STEP_TIME: Duration = Duration::from_millis(500);
/// The interval between the instants at which an evaluation can take place.
const END_CONDITION_INTERVAL: Duration = Duration::from_millis(20);

/// What the clients of a run have observed, apart from the history.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct ClientReport {
    /// The attempts of all clients, in the order in which they started.
    pub attempts: Vec<attempt_log::AttemptRecord>,
    /// The replica that each final read of an eventually consistent system was sent to, by operation ID.
    pub final_reads: BTreeMap<u32, HostId>,
    /// The nodes that did not serve after the faults, each with its problem.
    pub unserving_nodes: Vec<(HostId, String)>,
    /// The nodes that a membership change may have removed, and that were not added again.
    pub absent_nodes: HostSet,
    /// The periods in which nodes may not have been members, in the order in which they began.
    pub absences: Vec<MemberAbsence>,
    /// The nodes that have a new disk, and that the admin client did not add again.
    pub replaced_nodes: HostSet,
    /// The nodes for which the role that the admin client requested last was not confirmed.
    pub unconfirmed_nodes: HostSet,
    /// The requests of the admin client, in order.
    pub membership_attempts: Vec<MembershipAttempt>,
    /// See [`crate::systems::SystemUnderTest::warm_up_exchanges`].
    pub warm_up_exchanges: Vec<(RequestId, String)>,
    /// See [`crate::systems::SystemUnderTest::untested_features`].
    pub untested_features: BTreeMap<String, String>,
    /// The first response that no correct system gives.
    pub invalid_response: Option<NodePanic>,
    /// Whether an [`EndCondition`] ended the run.
    pub has_ended_early: bool,
    /// The duration of the warm-up.
    #[serde(rename = "warm_up_ns", with = "serde_nanos")]
    pub warm_up: Duration,
    /// The time that the clients gave the system to recover. A long warm-up extends it.
    #[serde(rename = "recovery_ns", with = "serde_nanos")]
    pub recovery: Duration,
}

/// The part of a [`ClientReport`] that an [`EndCondition`] needs during the run.
pub struct InterimReport {
    /// See [`ClientReport::recovery`].
    pub recovery: Duration,
    /// See [`ClientReport::absences`].
    pub absences: Vec<MemberAbsence>,
}

/// A condition that ends a run, given the run so far.
pub type EndCondition = Box<dyn Fn(&SimProgress<'_>, &History, InterimReport) -> bool>;

/// The progress of a run, in the two measures of which either makes an evaluation of its [`EndCondition`] due.
#[derive(Clone, Copy, Default)]
struct RunLength {
    events: usize,
    duration: Duration,
}

impl RunLength {
    fn has_reached(self, limit: RunLength) -> bool {
        self.events >= limit.events || self.duration >= limit.duration
    }

    /// Returns the length at which the evaluation after one at this length is due.
    fn next_evaluation(self) -> RunLength {
        // Each evaluation reads the whole run, so growing intervals keep the total time linear.
        RunLength {
            events: self.events + END_CONDITION_STEP_EVENTS.max(self.events / 4),
            duration: self.duration + END_CONDITION_STEP_TIME.max(self.duration / 8),
        }
    }
}

/// A point at which a run stops so that its nodes can be inspected.
pub struct Breakpoint {
    /// The time of the stop.
    pub at: ScenarioTime,
    /// Called with the nodes, while none of them runs. Returns the time of the next stop, or `None` to end the run.
    pub inspect: Box<Inspector>,
}

/// See [`Breakpoint::inspect`].
pub type Inspector = dyn FnMut(&[Host]) -> Option<ScenarioTime>;

/// The simulation workload that consists of a cluster and its clients.
pub struct ClusterSimulation {
    load: ClientLoadConfig,
    shared: Rc<SharedClientState>,
    /// The client host that runs the admin task, if the schedule changes members or wipes a disk.
    administrator: Option<HostId>,
    next_poll: Cell<ScenarioTime>,
    is_warmed_up: Rc<Cell<bool>>,
    measurement_progress: Option<MeasurementProgress>,
    /// See [`SimWorkload::describes_messages`].
    pub describes_messages: bool,
    /// The next stop. Ending the run there aborts it.
    pub breakpoint: RefCell<Option<Breakpoint>>,
    /// The condition that ends the run early.
    pub end_condition: Option<EndCondition>,
    /// Whether that condition has held.
    has_ended_early: Cell<bool>,
    /// The length of the run at which it is evaluated next.
    next_evaluation: Cell<RunLength>,
    /// The next instant at which that may happen.
    next_instant: Cell<ScenarioTime>,
    /// The nodes that have started, if there is a breakpoint.
    nodes: RefCell<LiteMap<HostId, Host>>,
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
        let changes_members = kinds.any(|kind| matches!(kind, FaultKind::Membership(_) | FaultKind::Wipe(_)))
            || spec.patterns.steps.iter().any(|step| step.action.changes_members());
        let first_client_host = spec.topology.client_hosts().next().map(|(_, host)| host);
        let administrator = if changes_members { first_client_host } else { None };

        let shared = Rc::new(SharedClientState::new(load, cluster, spec, customers));
        ClusterSimulation {
            load: load.clone(),
            is_warmed_up: Rc::new(Cell::new(!shared.properties.needs_warm_up)),
            shared,
            administrator,
            next_poll: Cell::new(ScenarioTime::ZERO),
            measurement_progress: MeasurementProgress::from_seed(spec.seed),
            describes_messages: false,
            breakpoint: RefCell::default(),
            end_condition: None,
            has_ended_early: Cell::new(false),
            next_evaluation: Cell::new(RunLength::default().next_evaluation()),
            next_instant: Cell::new(ScenarioTime::ZERO),
            nodes: RefCell::default(),
        }
    }

    /// Stores the result of `condition` in `has_ended_early`, if the run has grown enough since the last evaluation.
    fn evaluate_if_due(&self, condition: &EndCondition, progress: &SimProgress<'_>) {
        let length = RunLength {
            events: progress.sim_state.recorder().event_count(),
            duration: progress.now.since_start(),
        };
        if !length.has_reached(self.next_evaluation.get()) {
            return;
        }

        let clients = InterimReport {
            recovery: self.shared.recovery_limit.get(),
            absences: self.shared.absences.borrow().clone(),
        };
        let is_met = condition(progress, &self.shared.history(), clients);
        self.has_ended_early.set(is_met);
        self.next_evaluation.set(length.next_evaluation());
    }

    /// Creates the clients of a site, which all run on its client host.
    fn create_site_clients(&self, site: usize, host: &Host) -> Vec<Client> {
        let mut clients = Vec::new();
        for index in 0..self.load.clients[site] {
            let id = self.load.first_client_id(site) + u32::from(index);
            let script = self.operation_source(id);
            let nodes = self.nodes_by_preference(site, index.into());
            let final_read_nodes = if index == 0 {
                self.final_read_nodes(site)
            } else {
                Vec::new()
            };

            let client = Client::new(id, host.clone(), self.shared.clone(), script, nodes, final_read_nodes);
            clients.push(client);
        }
        clients
    }

    fn operation_source(&self, client: u32) -> OperationSource {
        if let Some(sale) = &self.shared.sale {
            return OperationSource::Sale(sale.subscribe(client));
        }
        let own_operations = self.load.script.iter().filter(|op| op.client == client);
        OperationSource::Planned(own_operations.copied().collect())
    }

    /// Returns the nodes of `site`, rotated so that its clients start at different ones, and then all other nodes.
    fn nodes_by_preference(&self, site: usize, client_index: usize) -> Vec<HostId> {
        let sites = &self.shared.topology.sites;
        let mut nodes = sites[site].nodes.clone();
        if !nodes.is_empty() {
            let offset = client_index % nodes.len();
            nodes.rotate_left(offset);
        }

        for other in sites.iter().filter(|other| other.name != sites[site].name) {
            nodes.extend(&other.nodes);
        }
        nodes
    }

    /// Returns the nodes through which the first client of `site` reads every key at the end.
    fn final_read_nodes(&self, site: usize) -> Vec<HostId> {
        let sites = &self.shared.topology.sites;
        let mut nodes = sites[site].nodes.clone();

        // The first site with clients performs the final reads for sites without clients.
        let has_clients = |index: usize| sites[index].client_host.is_some() && self.load.clients[index] > 0;
        let is_first = (0..sites.len()).find(|index| has_clients(*index)) == Some(site);
        if is_first {
            for index in (0..sites.len()).filter(|index| !has_clients(*index)) {
                nodes.extend(&sites[index].nodes);
            }
        }
        nodes
    }

    /// Returns the host that performs the warm-up.
    pub fn warm_up_host(&self) -> Option<HostId> {
        self.shared
            .topology
            .client_hosts()
            .find(|(site, _)| self.load.clients[*site] > 0)
            .map(|(_, host)| host)
    }

    /// Returns the task of [`ClusterSimulation::warm_up_host`] that waits until the cluster serves requests.
    ///
    /// # Errors
    /// The task returns an error if that takes longer than `timeout`.
    pub fn warm_up(&self, host: &Host, timeout: Duration) -> impl Future<Output = Result<(), WarmUpTimeout>> + use<> {
        let script = OperationSource::Planned(Default::default());
        let nodes = self.shared.topology.node_ids().collect();
        let mut client = Client::new(0, host.clone(), self.shared.clone(), script, nodes, Vec::new());
        client.request_id.session = WARM_UP_SESSION;

        let used_writes = UsedWrites::from_script(&self.load.script);
        let is_warmed_up = self.is_warmed_up.clone();
        async move {
            let duration = warm_up::run(&mut client, used_writes, timeout).await?;
            client.shared.record_warm_up(duration);
            is_warmed_up.set(true);
            Ok(())
        }
    }

    /// Returns the simulated time that the cluster may take to become ready.
    fn warm_up_timeout(&self) -> Duration {
        let election_timeout = self.shared.properties.election_timeout.unwrap_or_default();
        let slowest = self.shared.attempt_timeout.max(election_timeout);
        MIN_WARM_UP_TIMEOUT.max(slowest * WARM_UP_TIMEOUT_FACTOR)
    }

    /// Takes what the clients have observed apart from the history. Call this after the run.
    pub fn take_report(&self) -> ClientReport {
        ClientReport {
            attempts: self.shared.attempts.take(),
            final_reads: self.shared.final_reads.take(),
            unserving_nodes: self.shared.recovery.take_failures(),
            invalid_response: self.shared.cluster.invalid_response(),
            absent_nodes: self.shared.absent_nodes.get(),
            absences: self.shared.absences.take(),
            replaced_nodes: self.shared.replaced_nodes.get(),
            unconfirmed_nodes: self.shared.unconfirmed_nodes.get(),
            membership_attempts: self.shared.membership_attempts.take(),
            warm_up_exchanges: self.shared.cluster.warm_up_exchanges(),
            untested_features: self.shared.cluster.untested_features(),
            has_ended_early: self.has_ended_early.get(),
            warm_up: self.shared.warm_up.get(),
            recovery: self.shared.recovery_limit.get(),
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

    /// Stops at the breakpoint if it is due. Returns the time of the next one.
    fn check_breakpoint(&self, now: ScenarioTime, sim_state: &SimState) -> Option<ScenarioTime> {
        let mut slot = self.breakpoint.borrow_mut();
        let breakpoint = slot.as_mut()?;
        if breakpoint.at > now {
            return Some(breakpoint.at);
        }

        let nodes: Vec<Host> = self.nodes.borrow().values().cloned().collect();
        let next_stop = (breakpoint.inspect)(&nodes);
        match next_stop {
            Some(next) => breakpoint.at = next,
            None => {
                *slot = None;
                sim_state.abort(AbortCause::Cancelled, "the run ended at a breakpoint".into());
            }
        }
        next_stop
    }

    /// Prepares the final state of a node for a report that compares it with another.
    fn encode_state(&self, state: &BTreeMap<Key, Value>) -> EncodedState {
        let mut fields = StateFields::new();
        for (key, value) in state {
            fields.insert(self.shared.cluster.name_state_field(*key), value.to_string());
        }
        EncodedState {
            bytes: schism_trace::postcard_encoding::encode(&fields),
            decode: schism_trace::postcard_encoding::decode,
        }
    }

    /// Returns the nodes for which the end of the run waits. Under faults that never end, a system with a majority can
    /// bring up to date only the nodes that work and that reach its leader.
    fn recovering_nodes(&self, sim_state: &SimState) -> HostSet {
        let nodes = self.shared.topology.all_nodes();
        let Some(leader) = sim_state.recorder().leader() else {
            return nodes;
        };
        if self.shared.properties.availability != PromisedAvailability::WithMajority {
            return nodes;
        }

        sim_state.with_active_faults(|active| {
            let is_working = |node: HostId| {
                let disk = active.disk_state(node);
                active.process_state(node) == ProcessState::Running && !disk.fails && !disk.full
            };
            let reachable = nodes.iter().filter(|node| active.are_linked(leader, *node));
            reachable.filter(|node| is_working(*node)).collect()
        })
    }

    /// Returns the key-value map of each node that exposes its state.
    fn node_states(&self) -> Vec<(HostId, BTreeMap<Key, Value>)> {
        let nodes = self.shared.topology.node_ids();
        nodes
            .filter_map(|node| Some((node, self.shared.cluster.node_state(node)?)))
            .collect()
    }
}

async fn run_client(mut client: Client) {
    client.run_script().await;
    client.finish().await;
    client.shared.mark_finished();
}

/// Returns the first instant after `now` at which an [`EndCondition`] may be evaluated.
fn next_instant(now: ScenarioTime) -> ScenarioTime {
    now.round_down(END_CONDITION_INTERVAL) + END_CONDITION_INTERVAL
}

impl SimWorkload for ClusterSimulation {
    type Output = History;

    fn node_process(&self, host: Host) -> ProcessFuture {
        if self.breakpoint.borrow().is_some() {
            self.nodes.borrow_mut().insert(host.id(), host.clone());
        }

        let process = self.shared.cluster.node_process(host.clone());
        if self.shared.properties.observability != Observability::AppliedLog {
            return process;
        }
        let Some(interval) = self.load.leader_read_interval else {
            return process;
        };

        let probe = stale_read_probe::run(host.clone(), self.load.keys, interval, self.shared.quiet_from);
        Box::pin(async move {
            host.spawn(probe);
            process.await;
        })
    }

    fn needs_runtime_per_host(&self) -> bool {
        self.shared.properties.executor == ExecutorRequirement::RuntimePerHost || self.needs_turmoil()
    }

    fn needs_turmoil(&self) -> bool {
        self.shared.properties.executor == ExecutorRequirement::RuntimePerHostOnTurmoil
    }

    fn client_process(&self, host: Host) -> ProcessFuture {
        let site = self
            .shared
            .topology
            .site_index(host.id())
            .expect("a client host should belong to a site");
        let clients = self.create_site_clients(site, &host);

        let is_administrator = self.administrator == Some(host.id());
        let administrator = is_administrator.then(|| membership_admin::run_admin(host.clone(), self.shared.clone()));
        let warms_up = !self.is_warmed_up() && self.warm_up_host() == Some(host.id());
        let warm_up = warms_up.then(|| self.warm_up(&host, self.warm_up_timeout()));

        Box::pin(async move {
            if let Some(warm_up) = warm_up {
                let result = warm_up.await;
                if let Err(error) = result {
                    host.sim_state().abort_for_program(error.to_string());
                }
            }
            if let Some(administrator) = administrator {
                host.spawn(administrator);
            }

            let mut running = Vec::new();
            for client in clients {
                running.push(host.spawn(run_client(client)));
            }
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

    fn begin_instant(&self, now: ScenarioTime, sim_state: &SimState) -> Option<ScenarioTime> {
        self.shared.cluster.check_invariants(now);
        if let Some(progress) = &self.measurement_progress {
            progress.update(now, self.shared.quiet_from);
        }

        // The run ends now, even if the clients have not finished.
        let quiet_from = self.shared.quiet_from;
        if now >= quiet_from && now >= quiet_from + self.drain_timeout() {
            self.shared.cluster.check_final_state(now);
        }

        let next_purchase = match &self.shared.sale {
            Some(sale) => sale.dispatch_due(now, quiet_from, sim_state),
            None => None,
        };
        let has_end_condition = self.end_condition.is_some();
        let next_evaluation = has_end_condition.then(|| next_instant(now));
        let next_stop = self.check_breakpoint(now, sim_state);

        [next_purchase, next_evaluation, next_stop].into_iter().flatten().min()
    }

    fn is_done(&self, now: ScenarioTime, sim_state: &SimState) -> bool {
        if now < self.next_poll.get() || !self.shared.all_finished() {
            return false;
        }
        self.next_poll.set(now + CONVERGENCE_POLL_INTERVAL);

        let recovering = self.recovering_nodes(sim_state);
        let is_reconfiguring = !self.shared.unconfirmed_nodes.get().intersection(recovering).is_empty();
        if is_reconfiguring && self.shared.properties.exposes_state {
            return false;
        }

        let members = sim_state.with_active_faults(|active| active.members().nodes());
        let mut states = self.node_states();
        states.retain(|(node, _)| recovering.contains(*node) && members.contains(*node));
        let first = states.first().map(|(_, state)| state);
        let have_converged = states.iter().all(|(_, state)| Some(state) == first);
        have_converged && self.shared.cluster.check_final_state(now)
    }

    /// Evaluates the end condition only at regular instants, and only if the run has grown enough since the last
    /// evaluation, which reads the whole run. Once the condition has held, it is not evaluated again.
    fn ends_early(&self, progress: &SimProgress<'_>) -> bool {
        let Some(condition) = &self.end_condition else {
            return false;
        };
        if progress.now < self.next_instant.get() {
            return false;
        }
        self.next_instant.set(next_instant(progress.now));

        if !self.has_ended_early.get() {
            self.evaluate_if_due(condition, progress);
        }
        self.has_ended_early.get()
    }

    fn drain_timeout(&self) -> Duration {
        let shared = &self.shared;
        let recovery_limit = shared.recovery_limit.get();
        if shared.properties.exposes_state {
            // A request of the admin client can add a log entry, which must reach the replicas before they are compared.
            let attempts = shared.membership_attempts.borrow();
            return match attempts.last() {
                Some(last) if shared.all_finished() && last.sent_at > shared.quiet_from => {
                    last.sent_at - shared.quiet_from + recovery_limit
                }
                _ => recovery_limit,
            };
        }

        if shared.all_finished() {
            return shared.final_reads_from - shared.quiet_from + recovery_limit;
        }

        // The clients keep their own deadlines, but each may have a last operation in flight for every node.
        let last_operations = shared.operation_timeout * (self.shared.topology.node_count as u32 + 2);
        shared.last_progress.get() - shared.quiet_from + recovery_limit + last_operations
    }

    fn finish(&self, recorder: &EventRecorder) -> History {
        for (node, state) in self.node_states() {
            let hash = digest::compute(&state).0 as u64;
            recorder.record(node, EventKind::Final { state: hash });
            recorder.describe_state(hash, self.encode_state(&state));
        }
        self.shared.take_history()
    }
}
