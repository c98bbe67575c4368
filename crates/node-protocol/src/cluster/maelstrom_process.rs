//! The command and the startup check of a program written for Maelstrom, which runs as a simulated process.

use super::EnvironmentError;
use super::stderr_capture::describe_simulated_exit;
use schism::host::Host;
use schism::systems::ProcessFuture;
use schism_core::fault::topology::{SiteSpec, Topology};
use schism_core::sim::{SimulationError, SimulationSpec, SimulatorKind, simulate_while};
use schism_process::{Child, Command, PipeReader, PipeWriter};
use std::cell::OnceCell;
use std::rc::Rc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The environment variables that a program inherits. They select the interpreter of a script, and its packages.
const INHERITED_VARS: [&str; 2] = ["PATH", "PYENV_VERSION"];
/// The simulated time that the startup check waits for output, in seconds. Maelstrom waits as long for `init_ok`.
const STARTUP_TIMEOUT_S: u64 = 10;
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
    let inherited = INHERITED_VARS
        .into_iter()
        .filter_map(|name| Some((name, std::env::var(name).ok()?)));
    inherited.fold(command, |command, (name, value)| command.env(name, value))
}

/// Starts a process on `host`, and returns it with its standard input and output.
pub(super) fn spawn(argv: &[String], host: &Host) -> (Child, PipeWriter, PipeReader) {
    let mut child = build_command(argv).spawn(host);
    let (stdin, stdout) = child
        .stdin
        .take()
        .zip(child.stdout.take())
        .expect("the command is piped");
    (child, stdin, stdout)
}

/// Checks that a program starts, meaning that it writes output after `init` in a simulation of one node.
///
/// # Errors
/// Returns an error if this machine cannot simulate processes, or if the program does not exist, exits or stays silent.
pub(super) fn check_startup(argv: &'static [String]) -> Result<(), EnvironmentError> {
    let to_error = |reason| EnvironmentError(format!("`{}` {reason}", argv.join(" ")));
    build_command(argv).check().map_err(|error| match error {
        schism_process::ProcessError::NotFound => to_error(format!("cannot start: {error}")),
        _ => to_error(format!(
            "cannot start: {error}\nPrograms that use the lockstep protocol (`nodes:`) run on every machine."
        )),
    })?;
    let result = Rc::new(OnceCell::new());
    let node_result = result.clone();
    let node = move |host: Host| -> ProcessFuture {
        let result = node_result.clone();
        Box::pin(async move { drop(result.set(wait_for_output(argv, &host).await)) })
    };
    let simulated = simulate_while(&single_node_spec(), &Rc::new(node), &|| result.get().is_none());
    match result.get() {
        // A limit of the simulator or of the machine is not an error in the command line. The first run reports it.
        _ if matches!(simulated, Err(SimulationError::Aborted(..))) => Ok(()),
        Some(result) => result.clone().map_err(to_error),
        None if simulated.is_err() => Ok(()),
        None => Err(to_error(format!(
            "wrote nothing within {STARTUP_TIMEOUT_S} simulated seconds of `init`; check that it responds with \
             `init_ok` and flushes standard output"
        ))),
    }
}

/// Sends `init` to a new process and waits for its first output. Returns an error if it exits instead.
async fn wait_for_output(argv: &[String], host: &Host) -> Result<(), String> {
    let (child, mut stdin, mut stdout) = spawn(argv, host);
    // The process may exit without reading its input.
    let _ = stdin.write_all(INIT_LINE.as_bytes()).await;
    tokio::select! {
        biased;
        Ok(_) = stdout.read_u8() => Ok(()),
        status = child.wait() => Err(describe_simulated_exit(status, "`init`", &child.output())),
    }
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
        simulator: SimulatorKind::Fast,
        tick_ms: 1,
        duration_ms: STARTUP_TIMEOUT_S * 1000,
        latency_ns: SimulationSpec::latency_matrix(&topology, |_, _| 0),
        topology,
        baseline: Default::default(),
        crash_model: Default::default(),
        schedule: Default::default(),
        patterns: Default::default(),
        message_faults: None,
    }
}
