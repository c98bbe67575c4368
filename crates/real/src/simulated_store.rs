//! Makes system files available to the core commands. The programs of each node run as simulated processes.

use crate::role_monitor::RoleMonitor;
use crate::simulated_hosts::{SimulatedHosts, build_command};
use crate::store_clients::{self, ThirdPartyCluster};
use crate::third_party_store_spec::{ClusterLayout, ProcessSpec, SystemSpec, embedded_names, load_system_spec};
use schism::check::format_seconds;
use schism::host::Host;
use schism::run::system_registry::{ExternalProgram, SystemDescriptor, SystemInstance};
use schism::run::{System, SystemError};
use schism::scenario::{Scenario, is_system_file};
use schism::systems::{AttemptFuture, Cluster, Deployment, OperationAttempt, ProcessFuture, SystemCapabilities};
use schism::trace::HostId;
use schism_process::DATA_DIR;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// The interval between status requests to each node. Each request costs the node dozens of system calls.
const STATUS_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum delay before a node's programs start. Real nodes never start at the same instant. If they did, each etcd
/// node would wait a second for each of the others, which listen but do not respond yet.
const MAX_START_DELAY_MS: u64 = 100;
/// The interval between pings of a client host's adapter, and their timeout. A simulated process never waits for a CPU.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Registers the embedded system files by name, and lets the command line name any other by its path.
///
/// # Panics
/// Panics if an embedded file is invalid, which the test suite rules out.
pub fn register_systems() {
    System::register(embedded_names().map(|name| load_system(name).expect("embedded systems are valid")));
    System::register_program_resolver(|name| is_system_file(name).then(|| load_system(name)));
}

/// Loads a system. Its name is `name_or_path`, so that other processes and printed commands can find it again.
fn load_system(name_or_path: &str) -> Result<System, SystemError> {
    let spec = load_system_spec(name_or_path).map_err(|error| SystemError::InvalidFile(error.to_string()))?;
    let spec: &'static SystemSpec = Box::leak(Box::new(spec));
    let file = std::path::absolute(name_or_path).ok().filter(|_| is_system_file(name_or_path));
    let factory = move |scenario: &Scenario, _: &Deployment| SystemInstance {
        checker: store_clients::checker_for(&spec.protocol),
        ..SimulatedCluster(Rc::new(SimulatedStore::new(spec, file.clone(), scenario))).into()
    };
    Ok(System::new(Box::leak(Box::new(SystemDescriptor {
        name: name_or_path.to_owned().leak(),
        factory: Box::leak(Box::new(factory)),
        expectations_from: None,
        // Only a run shows whether the programs start, and it reports the error itself.
        program: Some(ExternalProgram { check_starts: &|| Ok(()), expectations: spec.expect.clone() }),
    }))))
}

/// The nodes and clients of a third-party store in one simulated run.
struct SimulatedStore {
    spec: &'static SystemSpec,
    /// The system file, unless it is embedded.
    file: Option<PathBuf>,
    layout: ClusterLayout,
    clients: ThirdPartyCluster,
    monitor: RoleMonitor,
    /// Completed once the store client has started on each client host.
    client_starts: BTreeMap<HostId, tokio::sync::OnceCell<()>>,
    /// The nodes that have started at least once.
    started_nodes: RefCell<BTreeSet<HostId>>,
    /// The time at which the nodes first formed a cluster.
    ready_ns: OnceCell<u64>,
    /// The reason why the system cannot run at all.
    failure: OnceCell<String>,
}

impl SimulatedStore {
    fn new(spec: &'static SystemSpec, file: Option<PathBuf>, scenario: &Scenario) -> SimulatedStore {
        let (topology, hosts) = (scenario.topology(), Rc::new(SimulatedHosts));
        let store = store_clients::create_client(&spec.protocol, scenario, hosts.clone());
        SimulatedStore {
            spec,
            file,
            layout: ClusterLayout::new(scenario, &topology, spec.initial_leader, |_| DATA_DIR.to_owned()),
            clients: ThirdPartyCluster::new(store.clone(), hosts, spec.protocol.lock_session()),
            monitor: RoleMonitor::new(store, topology.node_ids()),
            client_starts: topology.client_hosts().map(|(_, host)| (host, Default::default())).collect(),
            started_nodes: RefCell::default(),
            ready_ns: OnceCell::new(),
            failure: spec.check_node_count(topology.node_count).err().map_or_else(OnceCell::new, OnceCell::from),
        }
    }

    /// Ends the run without a verdict. Only the first reason is kept.
    fn fail(&self, reason: String) {
        self.failure.get_or_init(|| reason);
    }

    /// Starts the programs of a node, and then monitors it.
    async fn run_node(self: Rc<Self>, host: Host) {
        let (node, sim_state) = (host.id(), host.sim_state());
        let is_first_start = self.started_nodes.borrow_mut().insert(node);
        self.file.iter().for_each(|file| sim_state.record_program(file));
        self.monitor.forget(node);
        host.sleep(Duration::from_millis(host.random_below(MAX_START_DELAY_MS))).await;
        let processes = self.layout.processes(self.spec, node);
        // Any process of the node may use any of its files.
        let files: BTreeMap<String, String> = processes.iter().flat_map(|process| process.files.clone()).collect();
        for process in processes {
            let process = ProcessSpec { files: files.clone(), ..process };
            host.spawn(self.clone().run_program(host.clone(), process, is_first_start));
        }
        self.start_client(node).await;
        loop {
            tokio::time::sleep(STATUS_INTERVAL).await;
            self.monitor.poll(sim_state, node).await;
            if self.ready_ns.get().is_none() && self.monitor.describe_unready().is_none() {
                self.ready_ns.get_or_init(|| host.now_ns());
            }
        }
    }

    /// Runs one program of a node until it exits.
    async fn run_program(self: Rc<Self>, host: Host, process: ProcessSpec, is_first_start: bool) {
        let node = host.id();
        let command = match build_command(&process.command, Path::new(DATA_DIR)) {
            Ok(command) => process.files.iter().fold(command, |command, (name, text)| command.file(name, text)),
            Err(error) => return self.fail(self.spec.with_install_hint(&format!("{node} could not start: {error}"))),
        };
        host.sleep(Duration::from_millis(process.after_ms)).await;
        let child = command.spawn(&host);
        let status = child.wait().await;
        // If no fault explains why the node never worked, then its command or configuration is wrong.
        let has_faults = host.sim_state().with_active_faults(|active| active.active_indices().next().is_some());
        if is_first_start && !has_faults && !self.monitor.has_responded(node) {
            let exit = crate::node_processes::describe_exit(&process.command[0], node, status, &child.output());
            return self.fail(format!("{node} could not start: {exit}"));
        }
        child.supervise().await
    }

    /// Starts the store client on `host`. If that fails, this waits for the end of the run.
    async fn start_client(&self, host: HostId) {
        if let Err(error) = self.monitor.store.start(&[host]).await {
            self.fail(error.to_string());
            std::future::pending().await
        }
    }

    /// Pings the store client on `host`. Otherwise, an adapter that hangs would look like a store that never recovers.
    async fn watch_client(self: Rc<Self>, host: HostId) {
        while self.monitor.store.ping(host, PING_INTERVAL).await.is_ok() {
            tokio::time::sleep(PING_INTERVAL).await;
        }
    }
}

/// The simulator's handle to a store, whose tasks share it.
struct SimulatedCluster(Rc<SimulatedStore>);

impl Cluster for SimulatedCluster {
    fn node_process(&self, host: Host) -> ProcessFuture {
        Box::pin(self.0.clone().run_node(host))
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            let (store, host) = (&self.0, attempt.client);
            let start = async || {
                store.start_client(host.id()).await;
                host.spawn(store.clone().watch_client(host.id()));
            };
            store.client_starts[&host.id()].get_or_init(start).await;
            store.clients.attempt(attempt).await
        })
    }

    fn can_retry(&self, operation: u32) -> bool {
        self.0.clients.can_retry(operation)
    }

    fn capabilities(&self) -> SystemCapabilities {
        SystemCapabilities { members: false, ..SystemCapabilities::ALL }
    }

    fn runs_on_turmoil(&self) -> bool {
        false
    }

    fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.0.spec.election_ms)
    }

    fn external_failure(&self) -> Option<String> {
        self.0.failure.get().cloned().or_else(|| Some(self.0.monitor.store.check_health().err()?.to_string()))
    }

    fn describe_unready(&self, at_ns: u64) -> Option<String> {
        match self.0.ready_ns.get() {
            Some(ready_ns) => (*ready_ns > at_ns).then(|| {
                format!(
                    "the cluster was not ready when the first fault started at {}, but only at {}; start the faults \
                     later (`at_ms`, or `start_ms` of the nemesis), or make the system start faster",
                    format_seconds(at_ns),
                    format_seconds(*ready_ns)
                )
            }),
            None => Some(format!(
                "the cluster never became ready: {}; start the faults later, or check the system file and the output \
                 of its programs (SCHISM_PROCESS_LOG=output)",
                self.0.monitor.describe_unready().unwrap_or_default()
            )),
        }
    }
}
