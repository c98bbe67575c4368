//! Clients that execute a script against a cluster and record the history. This workload is used for all built-in
//! systems and third-party services.
//!
//! * [`workload_config`]: the client configuration and script.
//! * [`attempt_log`]: every attempt and its reply.
//! * `client`: a single client.
//! * `shared_state`: the state shared by all clients.
//! * `stale_read_probe`: a client co-located with a node that probes for stale reads.
//! * [`ticket_sale`]: the ticket sale workload, optionally driven by interactive customers.
//! * `membership_admin`: performs the membership changes that faults request.

pub mod attempt_log;
mod client;
mod membership_admin;
mod shared_state;
mod stale_read_probe;
pub mod ticket_sale;
pub mod workload_config;

pub use ticket_sale::InteractiveCustomers;
pub use workload_config::ClientLoadConfig;

use crate::fault::schedule::FaultKind;
use crate::fault::topology::Topology;
use crate::history::History;
use crate::host::Host;
use crate::host::event_recorder::EventRecorder;
use crate::host::sim_state::SimState;
use crate::kv::{Key, Value};
use crate::scenario::ScriptedOp;
use crate::sim::{SimWorkload, SimulationSpec};
use crate::systems::{Cluster, ExecutorRequirement, Observability, ProcessFuture};
use crate::trace::{EventKind, HostId, digest};
use client::{Client, OperationSource};
use shared_state::SharedClientState;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use ticket_sale::SaleDispatcher;

/// The interval at which node states are compared after all clients have finished.
const CONVERGENCE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The simulation workload that consists of a cluster and its clients.
pub struct ClusterSimulation {
    topology: Topology,
    load: ClientLoadConfig,
    shared: Rc<SharedClientState>,
    /// The client host that runs the admin task, if the schedule has membership faults.
    administrator: Option<HostId>,
    next_poll_ns: Cell<u64>,
    /// See [`SimWorkload::describes_messages`].
    pub describes_messages: bool,
}

impl ClusterSimulation {
    /// Creates the workload. In a ticket sale, `customers` replaces the script if given.
    pub fn new(
        spec: &SimulationSpec,
        load: &ClientLoadConfig,
        cluster: Arc<dyn Cluster>,
        customers: Option<Rc<dyn InteractiveCustomers>>,
    ) -> ClusterSimulation {
        let changes_members =
            spec.schedule.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Membership { .. }));
        let administrator = spec.topology.client_hosts().next().map(|(_, host)| host).filter(|_| changes_members);
        let shared = Rc::new(SharedClientState::new(load, cluster, spec, customers));
        ClusterSimulation {
            topology: spec.topology.clone(),
            load: load.clone(),
            shared,
            administrator,
            next_poll_ns: Cell::new(0),
            describes_messages: false,
        }
    }

    /// Creates the clients of a site, which all run on its client host.
    fn create_site_clients(&self, site: usize, host: &Host) -> Vec<Client> {
        let sites = &self.topology.sites;
        let site_nodes = &sites[site].nodes;
        let others = || sites.iter().filter(|other| other.name != sites[site].name).flat_map(|other| &other.nodes);
        // The first site with clients performs the final reads for sites without clients.
        let has_clients = |index: usize| sites[index].client_host.is_some() && self.load.clients[index] > 0;
        let is_first = (0..sites.len()).find(|index| has_clients(*index)) == Some(site);
        let clientless_nodes =
            (0..sites.len()).filter(|index| is_first && !has_clients(*index)).flat_map(|index| &sites[index].nodes);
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
            let final_read_nodes = if local == 0 { final_read_nodes.clone() } else { Vec::new() };
            Client::new(id, host.clone(), self.shared.clone(), script, nodes, final_read_nodes)
        };
        (0..u32::from(self.load.clients[site])).map(client).collect()
    }

    /// Takes the purchases that were made in a ticket sale. Returns an empty list for other workloads.
    pub fn take_sale_script(&self) -> Vec<ScriptedOp> {
        self.shared.sale.as_ref().map(SaleDispatcher::take_script).unwrap_or_default()
    }

    /// Takes the attempts of all clients. Call this after the run.
    pub fn take_attempts(&self) -> Vec<attempt_log::AttemptRecord> {
        self.shared.attempts.take()
    }

    /// Returns the key-value map of each node that exposes its state.
    fn node_states(&self) -> BTreeMap<HostId, BTreeMap<Key, Value>> {
        let nodes = self.topology.node_ids();
        nodes.filter_map(|node| Some((node, self.shared.cluster.node_state(node)?))).collect()
    }
}

impl SimWorkload for ClusterSimulation {
    type Output = History;

    fn node_process(&self, host: Host) -> ProcessFuture {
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
            host.spawn(stale_read_probe::run(host.clone(), keys, Duration::from_millis(interval_ms), until_ns));
            process.await;
        })
    }

    fn needs_runtime_per_host(&self) -> bool {
        self.shared.properties.executor == ExecutorRequirement::RuntimePerHost
    }

    fn client_process(&self, host: Host) -> ProcessFuture {
        let site = self.topology.site_index(host.id()).expect("a client host should belong to a site");
        let clients = self.create_site_clients(site, &host);
        let administrator = (self.administrator == Some(host.id()))
            .then(|| membership_admin::run_admin(host.clone(), self.shared.cluster.clone()));
        Box::pin(async move {
            administrator.map(|administrator| host.spawn(administrator));
            let running: Vec<_> = clients.into_iter().map(|client| host.spawn(client.run())).collect();
            for client in running {
                client.await.expect("a client panic should have ended the run");
            }
        })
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
        self.shared.sale.as_ref()?.dispatch_due(now, self.shared.quiet_from_ns, sim_state)
    }

    fn is_done(&self, now_ns: u64) -> bool {
        if now_ns < self.next_poll_ns.get() || !self.shared.all_finished() {
            return false;
        }
        self.next_poll_ns.set(now_ns + CONVERGENCE_POLL_INTERVAL.as_nanos() as u64);
        let states = self.node_states();
        let mut states = states.values();
        let first = states.next();
        states.all(|state| Some(state) == first) && self.shared.cluster.check_final_state(now_ns)
    }

    fn drain_timeout(&self) -> Duration {
        let recovery = Duration::from_millis(self.load.recovery_ms);
        let Some(converged_from_ns) = self.shared.converged_from_ns else {
            return recovery;
        };
        let final_reads = self.shared.attempt_timeout * self.load.keys * self.topology.node_count as u32;
        Duration::from_nanos(converged_from_ns - self.shared.quiet_from_ns) + final_reads + recovery
    }

    fn finish(&self, recorder: &EventRecorder) -> History {
        for (node, state) in self.node_states() {
            recorder.record(node, EventKind::Final { state: digest::compute(&state).0 as u64 });
        }
        self.shared.take_history()
    }
}
