//! A node of one of our own systems as a process: the same code as in the simulator, over real sockets, a real file and
//! real time. What it records goes to the conductor.

use super::clock::RunClock;
use super::wire::Tcp;
use schism::host::Host;
use schism::host::fabric::{Fabric, FabricConfig};
use schism::host::outside::Outside;
use schism::host::recorder::Recorder;
use schism::run::{System, deployment, plan};
use schism::scenario::Scenario;
use schism::systems::{Answering, Attempt, Cluster, Process, Reconfiguration, Reconfiguring};
use schism::trace::{Event, HostId};
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpSocket;

/// The hidden command that serves as a node.
pub(crate) const ROLE: &str = "real-node";
/// How often a node's process looks whether one of its tasks has panicked.
const LOOK: Duration = Duration::from_millis(10);
/// The exit code of a node whose task has panicked, or its main thread.
pub(super) const PANICKED: i32 = 101;
/// How the last line of such a process begins.
const LAST_WORDS: &str = "schism: the node panicked: ";

/// What a node's process is told.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct NodeConfig {
    /// The scenario as TOML.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// The system.
    pub system: System,
    /// Which node it is.
    pub node: HostId,
    /// Where it keeps its data.
    pub disk: PathBuf,
    /// When the run has started, by the machine's monotonic clock.
    pub started_ns: u64,
}

/// Reads a [`NodeConfig`] from standard input and is that node until it is killed; writes each event to standard output.
///
/// # Errors
/// When there is none, or the process of the node ends.
pub(crate) fn serve() -> io::Result<()> {
    let mut text = String::new();
    io::stdin().lock().read_to_string(&mut text)?;
    let config: NodeConfig = serde_json::from_str(&text)?;
    let scenario = Scenario::parse("the scenario of the run", &config.scenario).map_err(io::Error::other)?;
    let plan = plan(&scenario, config.seed);
    let world = &plan.world;
    let names = world.topology.names.clone();
    let clock = Arc::new(RunClock::started(config.started_ns));
    let recorder = Recorder::new(names.clone(), world.topology.nodes).going_by(clock).telling(Box::new(write_event));
    let fabric_config = FabricConfig {
        seed: world.seed,
        latency_ns: world.latency_ns.clone(),
        active: world.active().map_err(io::Error::other)?,
        message_faults: None,
    };
    let wire = Arc::new(Tcp::new(Box::new(|_| TcpSocket::new_v4())));
    let outside = Outside { wire, disk: Some(config.disk.clone()) };
    let fabric = Arc::new(Fabric::new(recorder, names, fabric_config).with(outside));
    let cluster = config.system.subject(&scenario, &deployment(&scenario, &plan)).cluster;
    let host = Host::new(config.node, fabric.clone());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        host.spawn(cluster.process(host.clone()));
        loop {
            tokio::time::sleep(LOOK).await;
            if let Some(panic) = fabric.processes().take_panics().first() {
                let said = panic.said.replace('\n', " ");
                // Without anybody to tell, the exit code still says it.
                let _ = writeln!(io::stderr(), "{LAST_WORDS}{said}");
                std::process::exit(PANICKED);
            }
        }
    })
}

/// What a node's process that panicked says of it in its last lines.
pub(super) fn panic_said(last_lines: &str) -> String {
    let of_a_task = last_lines.lines().rev().find_map(|line| line.strip_prefix(LAST_WORDS));
    of_a_task.unwrap_or(last_lines).to_owned()
}

/// Writes an event at once: a process that is killed later has written it.
fn write_event(event: &Event) {
    let bytes = postcard::to_stdvec(event).expect("an event always encodes");
    let mut frame = (bytes.len() as u32).to_be_bytes().to_vec();
    frame.extend(bytes);
    // A conductor that has gone has taken this process with it.
    let _ = io::stdout().write_all(&frame).and_then(|()| io::stdout().flush());
}

/// Reads the events that a node's process writes, until it ends.
pub(crate) fn read_events(output: &mut impl Read, mut each: impl FnMut(&Event)) {
    let mut length = [0; 4];
    while output.read_exact(&mut length).is_ok() {
        let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
        if output.read_exact(&mut bytes).is_err() {
            return;
        }
        let Ok(event) = postcard::from_bytes(&bytes) else { return };
        each(&event);
    }
}

/// One of our systems as its clients see it: what its nodes hold is in other processes.
pub(crate) struct OwnCluster(pub Arc<dyn Cluster>);

impl Cluster for OwnCluster {
    fn process(&self, _host: Host) -> Process {
        unreachable!("its nodes are processes of the operating system")
    }

    fn attempt<'a>(&'a self, attempt: Attempt<'a>) -> Answering<'a> {
        self.0.attempt(attempt)
    }

    fn may_repeat(&self, operation: u32) -> bool {
        self.0.may_repeat(operation)
    }

    fn reconfigure<'a>(&'a self, request: Reconfiguration<'a>) -> Option<Reconfiguring<'a>> {
        self.0.reconfigure(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_told_in_the_last_lines() {
        let of_a_task = format!("a backtrace\n{LAST_WORDS}at src/x.rs:1: no such entry\n");
        assert_eq!(panic_said(&of_a_task), "at src/x.rs:1: no such entry");
        assert_eq!(panic_said("thread 'main' panicked at src/x.rs:1"), "thread 'main' panicked at src/x.rs:1");
    }
}
