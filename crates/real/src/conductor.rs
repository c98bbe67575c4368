//! The process that holds everything of a run: first in a process namespace of its own, so that the kernel ends all
//! others when it ends, however it ends.

use super::clock::RunClock;
use super::disks::{Disks, Loss};
use super::driver::Driver;
use super::error::RealError;
use super::ineffective;
use super::namespace::Networks;
use super::nodes::{Listener, Node};
use super::own::{self, NodeConfig, OwnCluster};
use super::router::{Punctuality, Router};
use super::store::{self, Foreign, Store};
use super::subject::{self, Layout, Line, Subject, SubjectError};
use super::wire::Tcp;
use nix::mount::{MsFlags, mount};
use schism::clients::Clients;
use schism::fault::chaos::MessageFault;
use schism::fault::fold::Topology;
use schism::fault::model::Ineffective;
use schism::history::History;
use schism::host::fabric::{Fabric, FabricConfig};
use schism::host::outside::Outside;
use schism::host::processes::Panic;
use schism::host::recorder::Recorder;
use schism::run::{Plan, System, deployment, plan};
use schism::scenario::Scenario;
use schism::sim::Workload;
use schism::systems::Cluster;
use schism::trace::{Event, HostId, Trace};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, BufRead, Read, Write};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use tokio::net::TcpSocket;

/// The hidden command that serves as the conductor.
pub(crate) const ROLE: &str = "real-conductor";
/// Where nodes keep their data: in memory that only this run's processes see, and that is gone with the last of them. A
/// folder that every Linux has, and in which no program is.
const DATA: &str = "/dev/shm";
/// The program that runs, even if its file has been replaced meanwhile.
const OURSELVES: &str = "/proc/self/exe";

/// What is to be run.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Job {
    /// The scenario as TOML.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// What is run.
    pub what: SystemUnderTest,
    /// What a power loss takes.
    pub loss: Loss,
}

/// What is run as nodes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum SystemUnderTest {
    /// Somebody else's store.
    Foreign(Box<Subject>),
    /// One of our own systems.
    Own(System),
}

impl SystemUnderTest {
    /// The subject of this name or path, or the system of this name.
    ///
    /// # Errors
    /// If there is none, or the subject's file cannot be used.
    pub(crate) fn named(name_or_path: &str) -> Result<SystemUnderTest, SubjectError> {
        match name_or_path.parse() {
            Ok(system) => Ok(SystemUnderTest::Own(system)),
            Err(_) => subject::load(name_or_path).map(|subject| SystemUnderTest::Foreign(Box::new(subject))),
        }
    }

    /// The name in outcomes.
    pub(crate) fn name(&self) -> &str {
        match self {
            SystemUnderTest::Foreign(subject) => &subject.name,
            SystemUnderTest::Own(system) => system.name(),
        }
    }

    /// Its version.
    pub(crate) fn release(&self) -> String {
        match self {
            SystemUnderTest::Foreign(subject) => subject.release(),
            SystemUnderTest::Own(_) => env!("CARGO_PKG_VERSION").to_owned(),
        }
    }

    /// The scenario, with what is expected of this in it.
    pub(crate) fn expected_of(&self, scenario: &Scenario) -> Scenario {
        match self {
            SystemUnderTest::Foreign(subject) => subject.expected_of(scenario),
            SystemUnderTest::Own(_) => scenario.clone(),
        }
    }
}

/// What a run yields.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Findings {
    /// Every event, in order.
    pub events: Vec<Event>,
    /// What clients asked and were answered.
    pub history: History,
    /// What the chaos layer did to single messages, as JSON: their form in files has no other encoding.
    pub message_faults: String,
    /// What faults were to do and could not.
    pub ineffective: Vec<Ineffective>,
    /// When a fault made a disk fail, and whose.
    pub disk_failures: Vec<(u64, HostId)>,
    /// The panics of our own nodes.
    pub panics: Vec<Panic>,
    /// When the run ended.
    pub ended_ns: u64,
    /// Bytes of packets from nodes to nodes, headers included.
    pub bytes_between_nodes: u64,
    /// How the router kept time.
    pub punctuality: Punctuality,
    /// What became of the nodes' disks, if the scenario breaks any.
    pub disks: Option<Disks>,
}

/// Reads a job from standard input, carries it out, and writes what it yields to standard output. Ends the process when
/// standard input ends: then whoever asked for it is gone.
///
/// # Errors
/// When standard input or output fails.
pub(crate) fn serve() -> io::Result<()> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    std::thread::spawn(|| {
        let _ = io::stdin().lock().read(&mut [0]);
        std::process::exit(1);
    });
    let findings = conduct(&serde_json::from_str(&line)?).map_err(|error| error.to_string());
    let bytes = postcard::to_stdvec(&findings).map_err(io::Error::other)?;
    io::stdout().lock().write_all(&bytes)?;
    io::stdout().lock().flush()
}

fn conduct(job: &Job) -> Result<Findings, RealError> {
    let scenario =
        Scenario::parse("the job's scenario", &job.scenario).map_err(|error| RealError::Harness(error.to_string()))?;
    let plan = plan(&scenario, job.seed);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| RealError::Harness(error.to_string()))?;
    tokio::task::LocalSet::new().block_on(&runtime, run(job, &scenario, &plan))
}

async fn run(job: &Job, scenario: &Scenario, plan: &Plan) -> Result<Findings, RealError> {
    let (driver, cluster) = set_up(job, scenario, plan).await?;
    let clients = Clients::new(&plan.world, &plan.load, cluster, None);
    let (fabric, router) = (driver.fabric.clone(), driver.router.clone());
    for reason in ineffective::doubts(scenario, &plan.world, matches!(job.what, SystemUnderTest::Own(_))).0 {
        fabric.cannot_act(reason);
    }
    let driver = Rc::new(driver);
    let panics = driver.clone().run(&clients).await?;
    let disks = breaks_disks(plan).then(|| driver.disks.take());
    let findings = Findings { panics, disks, ..findings(&fabric, &router, &clients) };
    if let Some(store) = &driver.store {
        store.finish().await?;
    }
    Ok(findings)
}

/// Makes networks, router and nodes, before the first process starts; and the cluster as clients see it.
async fn set_up<'a>(
    job: &Job,
    scenario: &Scenario,
    plan: &'a Plan,
) -> Result<(Driver<'a>, Arc<dyn Cluster>), RealError> {
    mount(Some("tmpfs"), DATA, Some("tmpfs"), MsFlags::empty(), None::<&str>)
        .map_err(|error| RealError::Harness(format!("{DATA} cannot be mounted: {error}")))?;
    let topology = &plan.world.topology;
    let (networks, devices) = Networks::new(topology.hosts() - 1).map_err(RealError::Network)?;
    let networks = Arc::new(networks);
    let clock = Arc::new(RunClock::default());
    let fabric = fabric(plan, clock.clone(), networks.clone())?;
    let router = Router::new(fabric.clone(), devices, &plan.world.latency_ns).map_err(RealError::Network)?;
    let routing = router.clone();
    std::thread::spawn(move || {
        // Without packets nothing that follows means anything.
        routing.run().unwrap_or_else(|_| std::process::exit(1))
    });
    let (cluster, store, lines) = match &job.what {
        SystemUnderTest::Foreign(subject) => foreign(scenario, topology, subject, &networks, &fabric).await?,
        SystemUnderTest::Own(system) => {
            clock.start();
            own(job, *system, scenario, plan, clock.started_ns())
        }
    };
    let disk = breaks_disks(plan).then(|| job.loss.promise());
    let nodes = topology.node_ids().zip(lines).map(|(node, lines)| {
        let made = Node::new(node, &format!("{DATA}/{node}"), lines, listener(fabric.clone()), disk);
        made.map_err(|error| RealError::Node(format!("the data folder of {node} cannot be made: {error}")))
    });
    let nodes = RefCell::new(nodes.collect::<Result<_, _>>()?);
    let (world, views) = (&plan.world, RefCell::default());
    let disks = RefCell::new(Disks { loss: job.loss, ..Disks::default() });
    Ok((Driver { world, fabric, networks, router, clock, nodes, store, views, disks }, cluster))
}

/// Whether a plan has faults of disks. Then each node has one of its own; else all data is in memory.
fn breaks_disks(plan: &Plan) -> bool {
    plan.world.schedule.faults.iter().any(|fault| fault.kind.is_disk())
}

/// The cluster as clients see it, what they speak if it is somebody else's, and the processes of each node.
type Parts = (Arc<dyn Cluster>, Option<Rc<dyn Store>>, Vec<Vec<Line>>);

async fn foreign(
    scenario: &Scenario,
    topology: &Topology,
    subject: &Subject,
    networks: &Arc<Networks>,
    fabric: &Arc<Fabric>,
) -> Result<Parts, RealError> {
    let layout = Layout::of(scenario, topology, subject.starts_on, DATA);
    let (directory, timeout_ms) = (Path::new(DATA).join("adapters"), scenario.timing.attempt_timeout_ms);
    let store = store::start(&subject.protocol, topology, networks, &directory, timeout_ms).await?;
    let lines = topology.node_ids().map(|node| layout.lines(subject, node));
    let cluster = Foreign::new(store.clone(), fabric, subject.protocol.lock_session());
    Ok((shared(cluster), Some(store), lines.collect()))
}

fn own(job: &Job, system: System, scenario: &Scenario, plan: &Plan, started_ns: u64) -> Parts {
    let cluster = system.subject(scenario, &deployment(scenario, plan)).cluster;
    let line = |node: HostId| {
        let (scenario, disk) = (job.scenario.clone(), format!("{DATA}/{node}/data").into());
        let config = NodeConfig { scenario, seed: job.seed, system, node, disk, started_ns };
        Line {
            command: vec![OURSELVES.to_owned(), own::ROLE.to_owned()],
            after_ms: 0,
            files: BTreeMap::new(),
            input: Some(serde_json::to_string(&config).expect("it is plain data")),
        }
    };
    let lines = plan.world.topology.node_ids().map(|node| vec![line(node)]);
    (shared(OwnCluster(cluster)), None, lines.collect())
}

/// A cluster as clients hold it. Not by `Arc::new`: it is not shared among threads.
fn shared(cluster: impl Cluster + 'static) -> Arc<dyn Cluster> {
    Arc::from(Box::new(cluster) as Box<dyn Cluster>)
}

/// Puts into the log the events that a node's process writes, on a thread of its own.
fn listener(fabric: Arc<Fabric>) -> Listener {
    Arc::new(move |mut output| {
        let fabric = fabric.clone();
        std::thread::spawn(move || own::read_events(&mut output, |event| fabric.recorder().relate(event)));
    })
}

fn fabric(plan: &Plan, clock: Arc<RunClock>, networks: Arc<Networks>) -> Result<Arc<Fabric>, RealError> {
    let world = &plan.world;
    let names = world.topology.names.clone();
    let recorder = Recorder::new(names.clone(), world.topology.nodes).going_by(clock);
    let active = world.active().map_err(|error| RealError::Harness(error.to_string()))?;
    let (latency_ns, message_faults) = (world.latency_ns.clone(), world.message_faults.clone());
    let config = FabricConfig { seed: world.seed, latency_ns, active, message_faults };
    let open = move |host| networks.within(host, TcpSocket::new_v4)?;
    let outside = Outside { wire: Arc::new(Tcp::new(Box::new(open))), disk: None };
    Ok(Arc::new(Fabric::new(recorder, names, config).with(outside)))
}

fn findings(fabric: &Fabric, router: &Router, clients: &Clients) -> Findings {
    let ended_ns = fabric.recorder().now_ns();
    let history = clients.finish(fabric.recorder());
    let punctuality = router.stop();
    let Trace { events, .. } = fabric.recorder().take_trace();
    let message_faults: Vec<MessageFault> = fabric.take_message_faults();
    Findings {
        events,
        history,
        message_faults: serde_json::to_string(&message_faults).expect("they are plain data"),
        ineffective: fabric.ineffective(),
        disk_failures: fabric.take_disk_failures(),
        panics: Vec::new(),
        ended_ns,
        bytes_between_nodes: fabric.bytes_between_nodes(),
        punctuality,
        disks: None,
    }
}
