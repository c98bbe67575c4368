//! Clients that execute a script against a cluster and record the history. This workload is used for all built-in
//! systems and third-party services.
//!
//! * [`load`]: the client configuration and script.
//! * `client`: a single client. `shared_state`: the state shared by all clients.
//! * `read_probe`: a client co-located with a node that probes for stale reads.
//! * [`sale`]: the ticket sale workload, optionally driven by interactive customers.
//! * `admin`: performs the membership changes that faults request.

mod admin;
mod client;
pub mod load;
mod read_probe;
pub mod sale;
mod shared_state;

pub use load::ClientLoad;
pub use sale::InteractiveCustomers;

use crate::fault::model::FaultKind;
use crate::fault::topology::Topology;
use crate::history::History;
use crate::host::Host;
use crate::host::fabric::Fabric;
use crate::host::recorder::Recorder;
use crate::kv::{Key, Value};
use crate::scenario::ScriptedOp;
use crate::sim::{SimulationSpec, Workload};
use crate::systems::{Cluster, ProcessFuture};
use crate::trace::{EventKind, HostId, digest};
use client::{Client, OperationSource};
use sale::SaleDispatcher;
use shared_state::SharedState;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The interval at which node states are compared after all clients have finished.
const CONVERGENCE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The simulation workload that consists of a cluster and its clients.
pub struct ClientWorkload {
    topology: Topology,
    tick: Duration,
    load: ClientLoad,
    shared: Rc<SharedState>,
    /// The client host that runs the admin task, if the schedule has membership faults.
    administrator: Option<HostId>,
    next_poll_ns: Cell<u64>,
}

impl ClientWorkload {
    /// Creates the workload. In a ticket sale, `customers` replaces the script if given.
    pub fn new(
        world: &SimulationSpec,
        load: &ClientLoad,
        cluster: Arc<dyn Cluster>,
        customers: Option<Rc<dyn InteractiveCustomers>>,
    ) -> ClientWorkload {
        let changes_members =
            world.schedule.faults.iter().any(|fault| matches!(fault.kind, FaultKind::Membership { .. }));
        let administrator = world.topology.client_hosts().next().map(|(_, host)| host).filter(|_| changes_members);
        let shared = Rc::new(SharedState::new(load, cluster, world.quiet_from_ns(), customers));
        ClientWorkload {
            topology: world.topology.clone(),
            tick: Duration::from_millis(world.tick_ms),
            load: load.clone(),
            shared,
            administrator,
            next_poll_ns: Cell::new(0),
        }
    }

    /// Creates the clients of a site, which all run on its client host.
    fn create_site_clients(&self, site: usize, host: &Host) -> Vec<Client> {
        let sites = &self.topology.sites;
        let own = &sites[site].nodes;
        let others = || sites.iter().filter(|other| other.name != sites[site].name).flat_map(|other| &other.nodes);
        // The first site with clients performs the final reads for sites without clients.
        let has_clients = |index: usize| sites[index].clients.is_some() && self.load.clients[index] > 0;
        let is_first = (0..sites.len()).find(|index| has_clients(*index)) == Some(site);
        let orphans =
            (0..sites.len()).filter(|index| is_first && !has_clients(*index)).flat_map(|index| &sites[index].nodes);
        let final_read_nodes: Vec<HostId> = own.iter().chain(orphans).copied().collect();
        let client = |local: u32| {
            let id = self.load.first_client(site) + local;
            let mut nodes = own.clone();
            if !nodes.is_empty() {
                let turn = local as usize % nodes.len();
                nodes.rotate_left(turn);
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

    /// Returns the key-value map of each node that exposes its state.
    fn states(&self) -> BTreeMap<HostId, BTreeMap<Key, Value>> {
        let nodes = self.topology.node_ids();
        nodes.filter_map(|node| Some((node, self.shared.cluster.node_state(node)?))).collect()
    }
}

impl Workload for ClientWorkload {
    type Record = History;

    fn node(&self, host: Host) -> ProcessFuture {
        let process = self.shared.cluster.node_process(host.clone());
        let Some(pause_ms) = self.load.leader_read_interval_ms.filter(|_| self.shared.cluster.replicates_log()) else {
            return process;
        };
        let (keys, until_ns) = (self.load.keys, self.shared.quiet_from_ns);
        Box::pin(async move {
            host.spawn(read_probe::run(host.clone(), keys, Duration::from_millis(pause_ms), until_ns));
            process.await;
        })
    }

    fn needs_runtime_per_host(&self) -> bool {
        self.shared.cluster.needs_runtime_per_host()
    }

    fn client_host(&self, host: Host) -> ProcessFuture {
        let site = self.topology.site_of(host.id()).expect("a client host should belong to a site");
        let clients = self.create_site_clients(site, &host);
        let administrator = (self.administrator == Some(host.id()))
            .then(|| admin::run_admin(host.clone(), self.shared.cluster.clone()));
        Box::pin(async move {
            administrator.map(|administrator| host.spawn(administrator));
            let running: Vec<_> = clients.into_iter().map(|client| host.spawn(client.run())).collect();
            for client in running {
                client.await.expect("a client panic should have ended the run");
            }
        })
    }

    fn expected_operations(&self) -> usize {
        self.load.operations()
    }

    fn begin_instant(&self, now: Duration, fabric: &Fabric) -> Option<Duration> {
        let paced = self.shared.cluster.sync_to_real_time().then_some(now + self.tick);
        let sale = self.shared.sale.as_ref();
        let next = sale.and_then(|sale| sale.begin_instant(now, self.shared.quiet_from_ns, fabric));
        paced.into_iter().chain(next).min()
    }

    fn is_done(&self, now_ns: u64) -> bool {
        if now_ns < self.next_poll_ns.get() || !self.shared.all_finished() {
            return false;
        }
        self.next_poll_ns.set(now_ns + CONVERGENCE_POLL_INTERVAL.as_nanos() as u64);
        let states = self.states();
        let mut states = states.values();
        let first = states.next();
        states.all(|state| Some(state) == first)
    }

    fn drain_timeout(&self) -> Duration {
        Duration::from_millis(self.load.recovery_ms) + self.shared.cluster.convergence_delay()
    }

    fn finish(&self, recorder: &Recorder) -> History {
        for (node, state) in self.states() {
            recorder.record(node, EventKind::Final { state: digest::compute(&state).0 as u64 });
        }
        self.shared.take_history()
    }
}
