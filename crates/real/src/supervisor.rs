//! The supervisor process, which owns all resources of a run.
//!
//! The supervisor is the first process in its PID namespace. When the supervisor exits for any reason, the kernel
//! therefore kills all other processes of the run.

use super::builtin_node::{self, BuiltinNodeConfig, RemoteCluster};
use super::disk_faults::{CrashModelArg, DiskFaultStats};
use super::error::RealRunError;
use super::network_namespaces::NetworkNamespaces;
use super::node_processes::{EventListener, NodeProcesses};
use super::packet_router::{DeliveryLag, PacketRouter};
use super::real_hosts::RealHosts;
use super::role_monitor::RoleMonitor;
use super::run_clock::RunClock;
use super::run_driver::RunDriver;
use super::scheduling_delay::{DelaySampler, SchedulingDelay};
use super::store_clients::adapter::RESPONSE_TIMEOUT;
use super::store_clients::{self, ThirdPartyCluster};
use super::tcp_rpc::TcpRpc;
use super::third_party_store_spec::{self, ClusterLayout, ProcessSpec, SystemSpec, SystemSpecError};
use super::unsupported_faults;
use nix::mount::{MsFlags, mount};
use schism::clients::ClusterSimulation;
use schism::fault::active_faults::Topology;
use schism::fault::message_chaos::MessageFault;
use schism::fault::schedule::IneffectiveFault;
use schism::history::History;
use schism::host::event_recorder::EventRecorder;
use schism::host::process_table::NodePanic;
use schism::host::real_io::RealIo;
use schism::host::sim_state::{SimState, SimStateConfig};
use schism::run::{RunPlan, System, build_deployment, build_plan};
use schism::scenario::Scenario;
use schism::sim::SimWorkload;
use schism::systems::Cluster;
use schism::trace::{Event, HostId, Trace};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, BufRead, Read, Write};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpSocket;

/// The hidden subcommand that runs the supervisor.
pub(crate) const SUBCOMMAND: &str = "real-supervisor";
/// The mount point of a private tmpfs that holds node data and is discarded when the run ends. This path was chosen
/// because it exists on every Linux system and mounting over it hides no programs.
const DATA_ROOT: &str = "/dev/shm";
/// The running executable, even if its file has since been replaced.
const SELF_EXE: &str = "/proc/self/exe";

/// The description of a run, which is sent to the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RunRequest {
    /// The scenario as TOML.
    pub scenario: String,
    /// The seed of the run.
    pub seed: u64,
    /// The system to run.
    pub system: SystemUnderTest,
    /// The model of which unsynced data a power loss discards.
    pub crash_model: CrashModelArg,
}

/// The system whose nodes run as real processes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SystemUnderTest {
    /// A third-party system.
    ThirdParty(Box<SystemSpec>),
    /// One of schism's built-in systems.
    Builtin(System),
}

impl SystemUnderTest {
    /// Looks up a built-in system by name, or a third-party system by name or path.
    ///
    /// # Errors
    /// Returns an error if there is no such system or its file is invalid.
    pub(crate) fn resolve(name_or_path: &str) -> Result<SystemUnderTest, SystemSpecError> {
        match name_or_path.parse::<System>() {
            Ok(system) if system.program().is_none() => Ok(SystemUnderTest::Builtin(system)),
            _ => third_party_store_spec::load_system_spec(name_or_path)
                .map(|spec| SystemUnderTest::ThirdParty(Box::new(spec))),
        }
    }

    /// Returns the name used in outcomes.
    pub(crate) fn name(&self) -> &str {
        match self {
            SystemUnderTest::ThirdParty(spec) => &spec.name,
            SystemUnderTest::Builtin(system) => system.name(),
        }
    }

    /// Returns the version of the system.
    fn version(&self) -> String {
        match self {
            SystemUnderTest::ThirdParty(spec) => spec.query_version(Path::new(DATA_ROOT)),
            SystemUnderTest::Builtin(_) => env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// Generates the plan of a run. All systems get the same faults and operations, but one with a longer election
    /// timeout than the scenario's gets more time to recover.
    pub(crate) fn build_plan(&self, scenario: &Scenario, seed: u64) -> RunPlan {
        let mut plan = build_plan(scenario, seed);
        if let SystemUnderTest::ThirdParty(spec) = self {
            plan.extend_recovery(Duration::from_millis(spec.election_ms));
        }
        plan
    }

    /// Returns a copy of `scenario` with this system's expected results.
    pub(crate) fn with_expectations(&self, scenario: &Scenario) -> Scenario {
        match self {
            SystemUnderTest::ThirdParty(spec) => spec.with_expectations(scenario),
            SystemUnderTest::Builtin(_) => scenario.clone(),
        }
    }
}

/// The raw results of a run, which the supervisor sends back.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct SupervisorOutput {
    /// All events, in order.
    pub events: Vec<Event>,
    /// The client history.
    pub history: History,
    /// The faults applied to individual messages, as JSON because their serialized form needs a self-describing format.
    pub message_faults: String,
    /// The faults that could not take effect.
    pub ineffective: Vec<IneffectiveFault>,
    /// The time in nanoseconds and the host of each injected disk failure.
    pub disk_failures: Vec<(u64, HostId)>,
    /// The panics of built-in nodes.
    pub panics: Vec<NodePanic>,
    /// The time at which the run ended, in nanoseconds.
    pub ended_ns: u64,
    /// The total size of the packets between nodes in bytes, including headers.
    pub bytes_between_nodes: u64,
    /// The lag with which the router delivered packets.
    pub delivery_lag: DeliveryLag,
    /// The time for which the processes waited for a CPU.
    pub scheduling_delay: SchedulingDelay,
    /// A message for each node that did not start again after the faults.
    pub restart_failures: Vec<String>,
    /// The version of the system.
    pub version: String,
    /// Disk statistics, if the scenario has disk faults.
    pub disks: Option<DiskFaultStats>,
}

/// Reads a request from standard input, performs the run and writes the result to standard output. Exits the process
/// when standard input closes, which means that the parent is gone.
///
/// # Errors
/// Returns an error if standard input or output fails, or if the request is invalid.
pub(crate) fn run_supervisor_process() -> io::Result<()> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    std::thread::spawn(|| {
        let _ = io::stdin().lock().read(&mut [0]);
        std::process::exit(1);
    });
    let output = supervise(&serde_json::from_str(&line)?).map_err(|error| error.to_string());
    let bytes = postcard::to_stdvec(&output).map_err(io::Error::other)?;
    io::stdout().lock().write_all(&bytes)?;
    io::stdout().lock().flush()
}

fn supervise(request: &RunRequest) -> Result<SupervisorOutput, RealRunError> {
    let scenario = Scenario::parse("the scenario of the run", &request.scenario)
        .map_err(|error| RealRunError::Harness(error.to_string()))?;
    let plan = request.system.build_plan(&scenario, request.seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| RealRunError::Harness(error.to_string()))?;
    tokio::task::LocalSet::new().block_on(&runtime, run(request, &scenario, &plan))
}

async fn run(request: &RunRequest, scenario: &Scenario, plan: &RunPlan) -> Result<SupervisorOutput, RealRunError> {
    let (driver, cluster) = set_up(request, scenario, plan).await?;
    let clients = ClusterSimulation::new(&plan.spec, &plan.load, cluster, None);
    let (sim_state, router) = (driver.fabric.clone(), driver.router.clone());
    for reason in unsupported_faults::classify_unsupported(
        scenario,
        &plan.spec,
        matches!(request.system, SystemUnderTest::Builtin(_)),
    )
    .0
    {
        sim_state.report_ineffective_fault(reason);
    }
    let driver = Rc::new(driver);
    let sampler = DelaySampler::start(driver.clock.clone());
    let panics = driver.clone().run(&clients).await?;
    let disks = has_disk_faults(plan).then(|| driver.disk_stats.take());
    let output = SupervisorOutput { panics, disks, ..collect_output(&sim_state, &router, &clients) };
    let (scheduling_delay, restart_failures) = (sampler.finish(), driver.describe_restart_failures());
    if let Some(monitor) = &driver.monitor {
        // Without this check, an adapter that hangs would look like a store that never recovers.
        for host in all_hosts(&plan.spec.topology) {
            monitor.store.ping(host, RESPONSE_TIMEOUT).await?;
        }
    }
    Ok(SupervisorOutput { scheduling_delay, restart_failures, version: request.system.version(), ..output })
}

/// Creates the networks, the router and the nodes without starting any node process. Returns the driver and the
/// clients' view of the cluster.
async fn set_up<'a>(
    request: &RunRequest,
    scenario: &Scenario,
    plan: &'a RunPlan,
) -> Result<(RunDriver<'a>, Arc<dyn Cluster>), RealRunError> {
    mount(Some("tmpfs"), DATA_ROOT, Some("tmpfs"), MsFlags::empty(), None::<&str>)
        .map_err(|error| RealRunError::Harness(format!("cannot mount {DATA_ROOT}: {error}")))?;
    let topology = &plan.spec.topology;
    let (networks, devices) = NetworkNamespaces::new(topology.host_count() - 1).map_err(RealRunError::Network)?;
    let networks = Arc::new(networks);
    let clock = Arc::new(RunClock::default());
    let sim_state = build_fabric(plan, clock.clone(), networks.clone())?;
    let router = PacketRouter::new(sim_state.clone(), devices, &plan.spec.latency_ns).map_err(RealRunError::Network)?;
    let routing = router.clone();
    std::thread::spawn(move || {
        // The run is meaningless without the router.
        routing.run().unwrap_or_else(|_| std::process::exit(1))
    });
    let (cluster, monitor, processes) = match &request.system {
        SystemUnderTest::ThirdParty(spec) => third_party_parts(scenario, topology, spec, &networks).await?,
        SystemUnderTest::Builtin(system) => {
            clock.start();
            builtin_parts(request, *system, scenario, plan, clock.started_ns())
        }
    };
    let disk = has_disk_faults(plan).then(|| request.crash_model.to_crash_model());
    let nodes = topology.node_ids().zip(processes).map(|(node, processes)| {
        let result = NodeProcesses::new(node, &data_dir(node), processes, event_listener(sim_state.clone()), disk);
        result.map_err(|error| RealRunError::Node(format!("cannot create the data directory of {node}: {error}")))
    });
    let nodes = RefCell::new(nodes.collect::<Result<_, _>>()?);
    let disk_stats = RefCell::new(DiskFaultStats { crash_model: request.crash_model, ..DiskFaultStats::default() });
    Ok((
        RunDriver { spec: &plan.spec, fabric: sim_state, networks, router, clock, nodes, monitor, disk_stats },
        cluster,
    ))
}

fn data_dir(node: HostId) -> String {
    format!("{DATA_ROOT}/{node}")
}

fn all_hosts(topology: &Topology) -> Vec<HostId> {
    topology.node_ids().chain(topology.client_hosts().map(|(_, host)| host)).collect()
}

/// Returns `true` if the plan has disk faults. Each node then gets its own fault-injecting disk instead of plain
/// memory.
fn has_disk_faults(plan: &RunPlan) -> bool {
    plan.spec.schedule.faults.iter().any(|fault| fault.kind.is_disk_fault())
}

/// The clients' view of the cluster, the monitor of a third-party system, and the processes of each node.
type ClusterParts = (Arc<dyn Cluster>, Option<RoleMonitor>, Vec<Vec<ProcessSpec>>);

async fn third_party_parts(
    scenario: &Scenario,
    topology: &Topology,
    spec: &SystemSpec,
    networks: &Arc<NetworkNamespaces>,
) -> Result<ClusterParts, RealRunError> {
    let layout = ClusterLayout::new(scenario, topology, spec.initial_leader, data_dir);
    let hosts = Rc::new(RealHosts { networks: networks.clone(), adapter_dir: Path::new(DATA_ROOT).join("adapters") });
    let store = store_clients::create_client(&spec.protocol, scenario, hosts.clone());
    store.start(&all_hosts(topology)).await?;
    let processes = topology.node_ids().map(|node| layout.processes(spec, node));
    let cluster = ThirdPartyCluster::new(store.clone(), hosts, spec.protocol.lock_session());
    Ok((into_shared(cluster), Some(RoleMonitor::new(store, topology.node_ids())), processes.collect()))
}

fn builtin_parts(
    request: &RunRequest,
    system: System,
    scenario: &Scenario,
    plan: &RunPlan,
    started_ns: u64,
) -> ClusterParts {
    let cluster = system.instantiate(scenario, &build_deployment(scenario, plan)).cluster;
    let process = |node: HostId| {
        let (scenario, disk) = (request.scenario.clone(), format!("{DATA_ROOT}/{node}/data").into());
        let config = BuiltinNodeConfig { scenario, seed: request.seed, system, node, disk, started_ns };
        ProcessSpec {
            command: vec![SELF_EXE.to_owned(), builtin_node::NODE_SUBCOMMAND.to_owned()],
            after_ms: 0,
            files: BTreeMap::new(),
            input: Some(serde_json::to_string(&config).expect("the configuration serializes to JSON")),
        }
    };
    let processes = plan.spec.topology.node_ids().map(|node| vec![process(node)]);
    (into_shared(RemoteCluster(cluster)), None, processes.collect())
}

/// Wraps a cluster for the clients. This avoids `Arc::new`, which Clippy rejects for types that are neither `Send` nor
/// `Sync`.
fn into_shared(cluster: impl Cluster + 'static) -> Arc<dyn Cluster> {
    Arc::from(Box::new(cluster) as Box<dyn Cluster>)
}

/// Returns a listener that runs on a separate thread and records the events that a node process writes.
fn event_listener(sim_state: Arc<SimState>) -> EventListener {
    Arc::new(move |mut output| {
        let sim_state = sim_state.clone();
        std::thread::spawn(move || {
            builtin_node::read_events(&mut output, |event| sim_state.recorder().append_remote(event))
        });
    })
}

fn build_fabric(
    plan: &RunPlan,
    clock: Arc<RunClock>,
    networks: Arc<NetworkNamespaces>,
) -> Result<Arc<SimState>, RealRunError> {
    let sim_spec = &plan.spec;
    let names = sim_spec.topology.host_names.clone();
    let recorder = EventRecorder::new(names.clone(), sim_spec.topology.node_count).with_clock(clock);
    let active_faults = sim_spec.initial_fault_state().map_err(|error| RealRunError::Harness(error.to_string()))?;
    let (latency_ns, message_faults) = (sim_spec.latency_ns.clone(), sim_spec.message_faults.clone());
    let config = SimStateConfig { seed: sim_spec.seed, latency_ns, active_faults, message_faults };
    let open = move |host| networks.run_in_namespace(host, TcpSocket::new_v4)?;
    let external_io = RealIo { transport: Arc::new(TcpRpc::new(Box::new(open))), disk: None };
    Ok(Arc::new(SimState::new(recorder, names, config).with_real_io(external_io)))
}

fn collect_output(sim_state: &SimState, router: &PacketRouter, clients: &ClusterSimulation) -> SupervisorOutput {
    let ended_ns = sim_state.recorder().now_ns();
    let history = clients.finish(sim_state.recorder());
    let delivery_lag = router.stop();
    let Trace { events, .. } = sim_state.recorder().take_trace();
    let message_faults: Vec<MessageFault> = sim_state.take_message_faults();
    SupervisorOutput {
        events,
        history,
        message_faults: serde_json::to_string(&message_faults).expect("message faults serialize to JSON"),
        ineffective: sim_state.ineffective_faults(),
        disk_failures: sim_state.take_disk_failures(),
        ended_ns,
        bytes_between_nodes: sim_state.bytes_between_nodes(),
        delivery_lag,
        ..SupervisorOutput::default()
    }
}
