//! The command and the startup check of a program written for Maelstrom, which runs as a simulated process.

use super::error::EnvironmentError;
use super::stderr_capture::describe_simulated_exit;
use schism_faults::topology::{SiteSpec, Topology};
use schism_linux::{Child, Command, PipeReader, PipeWriter};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::unsupported_calls::{CallRecord, CallTreatment};
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::{SimulationError, SimulationSpec, SimulatorKind, simulate_while};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The environment variables that a program inherits. They select the interpreter of a script, and its packages.
const INHERITED_VARS: [&str; 2] = ["PATH", "PYENV_VERSION"];
/// The simulated time that the startup check waits for output. Maelstrom waits as long for `init_ok`.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The `init` message of a single-node cluster.
const INIT_LINE: &str = concat!(
    r#"{"id":0,"src":"c0","dest":"n0","body":{"msg_id":1,"type":"init","node_id":"n0","node_ids":["n0"]}}"#,
    "\n"
);

/// Returns the command for a command line. It runs in the current directory, so that relative paths work.
fn build_command(argv: &[String]) -> Command {
    let mut command = Command::new(&argv[0]).args(&argv[1..]).with_user_home().piped();
    if let Ok(dir) = std::env::current_dir() {
        command = command.project_dir(&dir).current_dir(dir);
    }
    for name in INHERITED_VARS {
        if let Ok(value) = std::env::var(name) {
            command = command.env(name, value);
        }
    }
    command
}

/// Starts a process on `host`, and returns it with its standard input and output.
///
/// Kill the process before dropping its input. Maelstrom never closes the input of a running node, so many nodes do not
/// expect its end, and would read it in an endless loop.
pub(super) fn spawn(argv: &[String], host: &Host) -> (Child, PipeWriter, PipeReader) {
    let mut child = build_command(argv).spawn(host);
    let stdin = child.stdin.take().expect("the command is piped");
    let stdout = child.stdout.take().expect("the command is piped");
    (child, stdin, stdout)
}

/// Checks that a program starts, meaning that it writes output after `init` in a simulation of one node.
///
/// # Errors
/// Returns an error if this machine cannot simulate processes, or if the program does not exist, exits or stays silent.
pub(super) fn check_startup(argv: &'static [String]) -> Result<(), EnvironmentError> {
    if let Err(error) = build_command(argv).check() {
        let command = argv.join(" ");
        return Err(EnvironmentError::CannotSimulate { command, error });
    }

    // The node stores here whether the program has started. The simulation runs until then.
    let result = Rc::new(RefCell::new(None));
    let node_result = result.clone();
    let node = move |host: Host| -> ProcessFuture {
        let result = node_result.clone();
        Box::pin(async move {
            let started = wait_for_output(argv, &host).await;
            result.replace(Some(started));
        })
    };
    let simulated = simulate_while(&single_node_spec(), &Rc::new(node), &|| result.borrow().is_none());

    // A limit of the simulator or of the machine is not an error in the command line. The first run reports it.
    if matches!(simulated, Err(SimulationError::Aborted(..))) {
        return Ok(());
    }
    // Without a result, the simulation itself has failed.
    result.take().unwrap_or(Ok(()))
}

/// Sends `init` to a new process and waits for its first output. Returns an error if it exits or stays silent instead,
/// unless the simulator has refused a call on which it may depend. The first run reports that.
async fn wait_for_output(argv: &[String], host: &Host) -> Result<(), EnvironmentError> {
    let command = argv.join(" ");
    let (child, mut stdin, mut stdout) = spawn(argv, host);
    // The process may exit without reading its input.
    let _ = stdin.write_all(INIT_LINE.as_bytes()).await;
    let started = tokio::select! {
        biased;
        Ok(_) = stdout.read_u8() => Ok(()),
        status = child.wait() => {
            let exit = describe_simulated_exit(status, "`init`", &child.output());
            Err(EnvironmentError::ExitAtStartup { command, exit })
        }
        () = host.sleep(STARTUP_TIMEOUT) => Err(EnvironmentError::SilentAtStartup { command, timeout: STARTUP_TIMEOUT }),
    };

    let limits = host.sim_state().with_limits(|limits| limits.clone());
    child.kill_all();
    child.wait().await;

    let is_refused = |record: &CallRecord| record.call.treatment == CallTreatment::Refused;
    if limits.calls.iter().any(is_refused) {
        return Ok(());
    }
    started.map_err(|error| EnvironmentError::Simulated {
        error: Box::new(error),
        limits: limits.describe_as_cause(),
    })
}

fn single_node_spec() -> SimulationSpec {
    let topology = Topology::from_sites([SiteSpec {
        name: "site".into(),
        nodes: 1,
        has_clients: false,
        is_witness: false,
    }]);

    SimulationSpec {
        seed: 0,
        start_date: None,
        simulator: SimulatorKind::Fast,
        tick: Duration::from_millis(1),
        // The node also needs time to end its process.
        duration: 2 * STARTUP_TIMEOUT,
        latency: SimulationSpec::latency_matrix(&topology, |_, _| Duration::ZERO),
        topology,
        baseline: Default::default(),
        crash_model: Default::default(),
        schedule: Default::default(),
        patterns: Default::default(),
        message_faults: None,
    }
}
