//! Runs a node of a built-in system as a process. The code is the same as in the simulator, but it uses real sockets, a
//! real file and real time. Its events are sent to the supervisor.

use super::run_clock::RunClock;
use super::tcp_rpc::TcpRpc;
use schism::host::Host;
use schism::host::event_recorder::EventRecorder;
use schism::host::real_io::RealIo;
use schism::host::sim_state::{SimState, SimStateConfig};
use schism::run::{System, build_deployment, build_plan};
use schism::scenario::Scenario;
use schism::systems::{AttemptFuture, Cluster, OperationAttempt, ProcessFuture, ReconfigureFuture, ReconfigureRequest};
use schism::trace::{Event, HostId};
use serde::{Deserialize, Serialize};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpSocket;

/// The hidden subcommand that runs a node.
pub(crate) const NODE_SUBCOMMAND: &str = "real-node";
/// The interval between checks for panicked tasks.
const PANIC_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The exit code of a node after a panic in a task or the main thread.
pub(super) const PANIC_EXIT_CODE: i32 = 101;
/// The prefix of the last stderr line of a node whose task panicked.
const PANIC_PREFIX: &str = "schism: the node panicked: ";

/// The configuration that a node process reads from standard input.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BuiltinNodeConfig {
    /// The scenario as TOML.
    pub scenario: String,
    /// The seed of the run.
    pub seed: u64,
    /// The system to run.
    pub system: System,
    /// The host of this node.
    pub node: HostId,
    /// The path of the node's data file.
    pub disk: PathBuf,
    /// The start of the run on the monotonic clock, in nanoseconds.
    pub started_ns: u64,
}

/// Reads a [`BuiltinNodeConfig`] from standard input and runs that node until it is killed, writing its events to standard
/// output.
///
/// # Errors
/// Returns an error if the configuration is missing or invalid, or if the runtime cannot be created.
pub(crate) fn serve() -> io::Result<()> {
    let mut text = String::new();
    io::stdin().lock().read_to_string(&mut text)?;
    let config: BuiltinNodeConfig = serde_json::from_str(&text)?;
    let scenario = Scenario::parse("the scenario of the run", &config.scenario).map_err(io::Error::other)?;
    let plan = build_plan(&scenario, config.seed);
    let spec = &plan.spec;
    let names = spec.topology.host_names.clone();
    let clock = Arc::new(RunClock::from_start_ns(config.started_ns));
    let recorder = EventRecorder::new(names.clone(), spec.topology.node_count)
        .with_clock(clock)
        .with_listener(Box::new(write_event));
    let fabric_config = SimStateConfig {
        seed: spec.seed,
        latency_ns: spec.latency_ns.clone(),
        active_faults: spec.initial_fault_state().map_err(io::Error::other)?,
        message_faults: None,
    };
    let transport = Arc::new(TcpRpc::new(Box::new(|_| TcpSocket::new_v4())));
    let external_io = RealIo { transport, disk: Some(config.disk.clone()) };
    let sim_state = Arc::new(SimState::new(recorder, names, fabric_config).with_real_io(external_io));
    let cluster = config.system.instantiate(&scenario, &build_deployment(&scenario, &plan)).cluster;
    let host = Host::new(config.node, sim_state.clone());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        host.spawn(cluster.node_process(host.clone()));
        loop {
            tokio::time::sleep(PANIC_POLL_INTERVAL).await;
            if let Some(panic) = sim_state.processes().take_panics().first() {
                let message = panic.message.replace('\n', " ");
                // If stderr is closed, the exit code still reports the panic.
                let _ = writeln!(io::stderr(), "{PANIC_PREFIX}{message}");
                std::process::exit(PANIC_EXIT_CODE);
            }
        }
    })
}

/// Extracts the panic message from the last output lines of a node.
pub(super) fn panic_message(last_lines: &str) -> String {
    let task_panic = last_lines.lines().rev().find_map(|line| line.strip_prefix(PANIC_PREFIX));
    task_panic.unwrap_or(last_lines).to_owned()
}

/// Writes and flushes an event, so that it is not lost if the process is killed.
fn write_event(event: &Event) {
    let bytes = postcard::to_stdvec(event).expect("an event should always be encodable");
    let mut frame = (bytes.len() as u32).to_be_bytes().to_vec();
    frame.extend(bytes);
    // Ignore errors: if the supervisor has exited, this process is being killed too.
    let _ = io::stdout().write_all(&frame).and_then(|()| io::stdout().flush());
}

/// Calls `on_event` for each event that a node process writes, until its output ends.
pub(crate) fn read_events(output: &mut impl Read, mut on_event: impl FnMut(&Event)) {
    let mut length = [0; 4];
    while output.read_exact(&mut length).is_ok() {
        let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
        if output.read_exact(&mut bytes).is_err() {
            return;
        }
        let Ok(event) = postcard::from_bytes(&bytes) else { return };
        on_event(&event);
    }
}

/// The client side of a built-in system whose nodes run in other processes.
pub(crate) struct RemoteCluster(pub Arc<dyn Cluster>);

impl Cluster for RemoteCluster {
    fn node_process(&self, _host: Host) -> ProcessFuture {
        unreachable!("the nodes run as operating system processes")
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        self.0.attempt(attempt)
    }

    fn can_retry(&self, operation: u32) -> bool {
        self.0.can_retry(operation)
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        self.0.reconfigure(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_message_is_extracted_from_the_last_lines() {
        let task_panic = format!("a backtrace\n{PANIC_PREFIX}at src/x.rs:1: no such entry\n");
        assert_eq!(panic_message(&task_panic), "at src/x.rs:1: no such entry");
        assert_eq!(panic_message("thread 'main' panicked at src/x.rs:1"), "thread 'main' panicked at src/x.rs:1");
    }
}
