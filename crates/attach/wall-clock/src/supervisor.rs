//! The supervisor process, which owns all resources of a run.
//!
//! The supervisor is the first process in its PID namespace. When the supervisor exits for any reason, the kernel
//! therefore kills all other processes of the run.

use super::error::RealRunError;
use super::network_namespaces::NetworkNamespaces;
use super::node_mounts::{DATA_ROOT, create_host_dirs, find_software, protect_machine};
use super::node_processes::{NodeProcesses, data_dir};
use super::packet_router::{DeliveryLag, PacketRouter};
use super::process_reports::TimedReport;
use super::real_hosts::RealHosts;
use super::run_driver::RunDriver;
use super::running_store::RunningStore;
use super::scheduling_delay::{DelaySampler, SchedulingDelay};
use nix::mount::{MsFlags, mount};
use schism_checks::history::History;
use schism_faults::active_faults::Topology;
use schism_faults::schedule::IneffectiveFault;
use schism_run::clients::{ClientReport, ClusterSimulation};
use schism_run::systems::Cluster;
use schism_run::{RunError, RunPlan};
use schism_scenario::{RunSettings, RunSpec};
use schism_service::{ClusterLayout, ExpandedProgram, run_target_for_service};
use schism_sim::host::event_recorder::EventRecorder;
use schism_sim::host::sim_state::{SimState, SimStateConfig};
use schism_sim::network::ip_address::hosts_file;
use schism_sim::sim::{SimWorkload, SimulationSpec};
use schism_system_file::clients::StoreClients;
use schism_system_file::clients::adapter::RESPONSE_TIMEOUT;
use schism_system_file::operator::Operator;
use schism_system_file::role_monitor::RoleMonitor;
use schism_system_file::spec::SystemSpec;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, HostId};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::io::{self, BufRead, Read, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;
use std::sync::Arc;

/// The hidden subcommand that runs the supervisor.
pub(crate) const SUBCOMMAND: &str = "real-supervisor";
/// The hidden subcommand that only protects the machine's files, as the supervisor does.
pub(crate) const PROBE_SUBCOMMAND: &str = "real-probe";

/// The description of a run, which is sent to the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RunRequest {
    /// The run.
    pub run: RunSpec,
    /// The name or path of the system file.
    pub system: String,
}

/// Generates the plan of a run. All systems get the same faults and operations, but one with a longer election timeout
/// than the scenario's gets more time to recover.
pub(crate) fn plan_run(spec: &SystemSpec, run: &RunSpec) -> RunPlan {
    let mut plan = RunPlan::new(run);
    plan.extend_recovery(spec.properties().election_timeout);
    plan
}

/// The raw results of a run, which the supervisor sends back.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SupervisorOutput {
    /// All events, in order.
    pub events: Vec<Event>,
    /// The client history.
    pub history: History,
    /// The faults applied to individual messages, as JSON because their serialized form needs a self-describing format.
    pub message_faults: String,
    /// The faults with the times at which they ran, as JSON like `message_faults`.
    pub schedule: String,
    /// The faults that could not take effect.
    pub ineffective: Vec<IneffectiveFault>,
    /// The panics and assertions of the nodes.
    pub reports: Vec<TimedReport>,
    /// What the clients have observed apart from the history.
    pub clients: ClientReport,
    /// The time at which the run ended.
    pub ended: ScenarioTime,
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

    schism_run::progress::start_reporting();

    let request = serde_json::from_str(&line)?;
    let output = supervise(&request).map_err(RunError::from);
    let bytes = postcard::to_vec(&output).map_err(io::Error::other)?;
    io::stdout().lock().write_all(&bytes)?;
    io::stdout().lock().flush()
}

/// Protects the machine's files, and writes the error to standard output if that fails.
///
/// # Errors
/// Returns an error if this process does not have its own namespaces, or if standard output fails.
pub(crate) fn run_probe_process() -> io::Result<()> {
    // If root typed the subcommand, it would otherwise change the mounts of the machine itself.
    if std::process::id() != 1 {
        return Err(io::Error::other("this subcommand is internal; use `doctor real`"));
    }

    match protect_machine() {
        Ok(()) => Ok(()),
        Err(error) => writeln!(io::stdout(), "{error}"),
    }
}

fn supervise(request: &RunRequest) -> Result<SupervisorOutput, RealRunError> {
    let spec = SystemSpec::load(&request.system).map_err(|error| RealRunError::Harness(error.to_plain_text()))?;
    let plan = plan_run(&spec, &request.run);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| RealRunError::Harness(error.to_string()))?;
    tokio::task::LocalSet::new().block_on(&runtime, run(&spec, &request.run.settings, &plan))
}

/// Sets up the cluster, runs the scenario on it, and collects the results.
async fn run(spec: &SystemSpec, settings: &RunSettings, plan: &RunPlan) -> Result<SupervisorOutput, RealRunError> {
    let (driver, cluster) = set_up(spec, settings, plan).await?;
    let clients = ClusterSimulation::new(&plan.spec, &plan.load, cluster, None);
    let sim_state = &driver.sim_state;
    let sampler = DelaySampler::start(sim_state.clone());
    driver.run(&clients).await?;

    let schedule = sim_state.with_active_faults(|active| active.schedule().clone());
    let mut output = SupervisorOutput {
        clients: clients.take_report(),
        ended: sim_state.recorder().scenario_time(),
        history: clients.finish(sim_state.recorder()),
        delivery_lag: driver.router.stop(),
        events: sim_state.recorder().take_trace().events,
        message_faults: serde_json::to_string(&sim_state.network().take_message_faults()).expect("they are plain data"),
        schedule: serde_json::to_string(&schedule).expect("it is plain data"),
        reports: driver.reports.take(),
        ineffective: sim_state.ineffective_faults(),
        bytes_between_nodes: sim_state.network().bytes_between_nodes(),
        scheduling_delay: sampler.finish(),
        restart_failures: driver.describe_restart_failures(),
        version: String::new(),
    };

    // Without this check, an adapter that hangs would look like a store that never recovers.
    for host in all_hosts(&plan.spec.topology) {
        driver.monitor.store.ping(host, RESPONSE_TIMEOUT).await?;
    }

    let layout = ClusterLayout::new(settings);
    let first_program = layout
        .nodes()
        .into_iter()
        .flat_map(|node| expand_programs(spec, &layout, node))
        .next();
    if let Some(program) = first_program {
        output.version = query_version(spec, &program);
    }
    Ok(output)
}

/// Creates the networks, the router and the nodes without starting any node process. Returns the driver and the
/// clients' view of the cluster.
async fn set_up<'a>(
    spec: &SystemSpec,
    settings: &RunSettings,
    plan: &'a RunPlan,
) -> Result<(RunDriver<'a>, Arc<dyn Cluster>), RealRunError> {
    let topology = &plan.spec.topology;
    let layout = ClusterLayout::new(settings);

    // Every host except `HostId::WORLD` gets a namespace, and the router connects them.
    let (networks, devices) = NetworkNamespaces::new(topology).map_err(RealRunError::Network)?;
    let networks = Arc::new(networks);
    let sim_state = build_sim_state(&plan.spec)?;
    let router = PacketRouter::new(sim_state.clone(), devices, &plan.spec.latency).map_err(RealRunError::Network)?;
    spawn_router_thread(router.clone());

    // The router has opened its devices, and no program of the system file has started yet.
    protect_machine().map_err(RealRunError::Protection)?;
    mount_hosts_file(topology).map_err(|error| RealRunError::Harness(format!("cannot replace /etc/hosts: {error}")))?;
    let software = find_software(&needed_paths(spec));

    // The clients, the operator and the monitor all reach the store through the namespaces of the hosts.
    let adapter_dir = Path::new(DATA_ROOT).join("adapters");
    create_host_dirs(&adapter_dir, &software)
        .map_err(|error| RealRunError::Harness(format!("cannot create the directories of the clients: {error}")))?;
    let hosts = Rc::new(RealHosts {
        networks: networks.clone(),
        adapter_dir,
        layout: layout.clone(),
    });
    let clients = StoreClients::new(spec, &layout, hosts.clone());
    let operator = Operator::new(spec, &layout, hosts);
    clients.store.start(&all_hosts(topology)).await?;
    let monitor = RoleMonitor::new(clients.store.clone(), spec.serving_nodes(&layout));

    let store = RunningStore {
        spec: spec.clone(),
        clients: Some(clients),
    };
    let cluster = run_target_for_service(&spec.name, store, settings).cluster;

    let nodes = create_nodes(spec, &layout, plan, &software)?;
    let driver = RunDriver {
        spec: &plan.spec,
        sim_state,
        networks,
        router,
        nodes: RefCell::new(nodes),
        reports: RefCell::default(),
        monitor,
        operator,
    };
    Ok((driver, cluster))
}

/// Makes the names of the hosts resolve. Only the processes of this run see the mount.
fn mount_hosts_file(topology: &Topology) -> std::io::Result<()> {
    let path = Path::new(DATA_ROOT).join("hosts");
    std::fs::write(&path, hosts_file(topology))?;
    mount(Some(&path), "/etc/hosts", None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    Ok(())
}

fn spawn_router_thread(router: Arc<PacketRouter>) {
    std::thread::spawn(move || {
        // The run is meaningless without the router.
        router.run().unwrap_or_else(|_| std::process::exit(1))
    });
}

/// Returns the directories in `PATH` and the system file, which every host must see.
fn needed_paths(spec: &SystemSpec) -> Vec<PathBuf> {
    let search_path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&search_path).chain(spec.path.clone()).collect()
}

/// Prepares each node without starting its processes.
fn create_nodes(
    spec: &SystemSpec,
    layout: &ClusterLayout,
    plan: &RunPlan,
    software: &[PathBuf],
) -> Result<Vec<NodeProcesses>, RealRunError> {
    let mut nodes = Vec::new();
    for node in plan.spec.topology.node_ids() {
        let processes = NodeProcesses::new(node, expand_programs(spec, layout, node), software)
            .map_err(|error| RealRunError::Node(format!("cannot create the directories of {node}: {error}")))?;
        nodes.push(processes);
    }
    Ok(nodes)
}

fn expand_programs(spec: &SystemSpec, layout: &ClusterLayout, node: HostId) -> Vec<ExpandedProgram> {
    let expanded = spec
        .programs(node, layout, &spec.definitions)
        .into_iter()
        .map(|program| program.expand(node, layout, data_dir));
    expanded.collect::<Result<_, _>>().expect("placeholders were validated")
}

/// Runs the version command and returns its first line, up to the first word that contains a digit.
fn query_version(spec: &SystemSpec, first_program: &ExpandedProgram) -> String {
    let default = [first_program.command[0].clone(), "--version".to_owned()];
    let command = if spec.version_command.is_empty() {
        &default[..]
    } else {
        &spec.version_command
    };

    // A server that ignores `--version` would run forever.
    let output = Command::new("timeout")
        .args(["--signal=KILL", "10"])
        .args(command)
        .current_dir(DATA_ROOT)
        .env("HOME", DATA_ROOT)
        .env("TMPDIR", DATA_ROOT)
        .output();
    let stdout = output.map(|output| output.stdout).unwrap_or_default();
    let stdout = String::from_utf8_lossy(&stdout);

    let first_line = stdout.lines().next().unwrap_or("unknown");
    let mut words = Vec::new();
    for word in first_line.split(' ') {
        words.push(word);
        if word.contains(|c: char| c.is_ascii_digit()) {
            break;
        }
    }
    words.join(" ")
}

fn all_hosts(topology: &Topology) -> Vec<HostId> {
    topology
        .node_ids()
        .chain(topology.client_hosts().map(|(_, host)| host))
        .collect()
}

fn build_sim_state(spec: &SimulationSpec) -> Result<Arc<SimState>, RealRunError> {
    let recorder = EventRecorder::new(spec.topology.host_names.clone(), spec.topology.node_count)
        .with_real_time(std::time::Instant::now());
    let config = SimStateConfig {
        seed: spec.seed,
        start_date: spec.start_date,
        latency: spec.latency.clone(),
        active_faults: spec
            .initial_fault_state()
            .map_err(|error| RealRunError::Harness(error.to_string()))?,
        message_faults: spec.message_faults.clone(),
        has_external_network: false,
        crash_model: spec.crash_model,
        describes_messages: false,
    };
    Ok(Arc::new(SimState::new(recorder, config)))
}
