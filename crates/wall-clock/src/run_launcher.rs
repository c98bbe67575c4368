//! Starts the supervisor of a run in its own namespaces, without privileges, and checks the result.

use super::error::RealRunError;
use super::overload;
use super::packet_router::DeliveryLag;
use super::running_store::RunningStore;
use super::scheduling_delay::SchedulingDelay;
use super::supervisor::{self, RunRequest, SupervisorOutput, plan_run};
use super::unsupported_faults;
use schism::check::CheckName;
use schism::harness::{ClusterLayout, run_target_for_service};
use schism::run::{CompletedRun, InconclusiveReason, RunOptions, UnmetRequirement};
use schism::scenario::Scenario;
use schism::trace::Trace;
use schism_core::disk::linux_namespaces::sandboxed_command;
use schism_core::environment::{Diagnosis, Feature};
use schism_core::fault::message_chaos::MessageFault;
use schism_core::sim::SimOutput;
use schism_core::verdict::checks::check_run;
use schism_system_file::spec::SystemSpec;
use std::io::{self, Read, Write};
use std::process::{Child, Stdio};

/// A system file, and the name by which the supervisor finds it.
pub(crate) struct NamedStore {
    pub argument: String,
    pub spec: SystemSpec,
}

/// The result of a run on real processes.
pub(crate) struct RealRun {
    /// The checked run, in the same form as a simulated one.
    pub run: CompletedRun,
    /// The lag with which the router delivered packets.
    pub delivery_lag: DeliveryLag,
    /// The time for which the processes waited for a CPU.
    pub scheduling_delay: SchedulingDelay,
    /// The reason for each nemesis fault that was skipped.
    pub skipped_faults: Vec<String>,
}

/// Runs a scenario on real processes in real time and checks the result.
///
/// # Errors
/// Returns an error if the run cannot be set up or a process fails; see [`RealRunError`].
pub(crate) fn run_on_real_processes(
    scenario: &Scenario,
    target: &NamedStore,
    seed: u64,
    options: &RunOptions,
) -> Result<RealRun, RealRunError> {
    let spec = &target.spec;
    let scenario = spec.with_expectations(scenario);
    spec.check_node_count(&ClusterLayout::new(&scenario)).map_err(RealRunError::Node)?;
    let request = RunRequest { scenario: scenario.to_toml(), seed, system: target.argument.clone() };
    let output = run_supervisor(&request).map_err(with_diagnosis)?;
    let plan = plan_run(spec, &scenario, seed);
    let topology = &plan.spec.topology;
    let (names, nodes) = (topology.host_names.clone(), topology.node_count);
    let mut trace = Trace { names, nodes, events: output.events, ..Trace::default() };
    trace.sort();
    let skipped = unsupported_faults::classify_unsupported(&scenario, &plan.spec).1;
    let message_faults: Vec<MessageFault> =
        serde_json::from_str(&output.message_faults).map_err(|error| RealRunError::Harness(error.to_string()))?;
    let sim_output = SimOutput {
        trace,
        schedule: plan.spec.schedule.clone(),
        message_faults,
        // Skipped nemesis faults are reported separately and do not make the run inconclusive.
        ineffective: output
            .ineffective
            .into_iter()
            .filter(|fault| !skipped.iter().any(|known| known.kind == fault.kind))
            .collect(),
        ended_ns: output.ended_ns,
        bytes_between_nodes: output.bytes_between_nodes,
        ..SimOutput::default()
    };
    let run_target = run_target_for_service(&spec.name, RunningStore { spec: spec.clone(), clients: None }, &scenario);
    let mut run = check_run(&scenario, &run_target, plan, (sim_output, output.history, output.clients), options)
        .map_err(|error| RealRunError::Harness(error.to_string()))?;
    run.outcome.system_version = Some(output.version);
    for message in output.restart_failures {
        run.add_inconclusive_reason(InconclusiveReason::new(UnmetRequirement::Evidence(CheckName::Liveness), message));
    }
    let session = spec.protocol.lock_session();
    let lease_ms = session.map_or(scenario.takeover_timeout_ms(), |session| session.as_millis() as u64);
    let SupervisorOutput { delivery_lag, scheduling_delay, .. } = output;
    overload::excuse_delayed_results(&mut run, &scheduling_delay, lease_ms);
    let skipped_faults = skipped.into_iter().map(|reason| reason.reason).collect();
    Ok(RealRun { run, delivery_lag, scheduling_delay, skipped_faults })
}

/// Adds what the machine lacks, if anything, to an error of the supervisor.
fn with_diagnosis(error: RealRunError) -> RealRunError {
    let diagnosis = Diagnosis::new(Feature::Real);
    if diagnosis.is_met() == Some(true) { error } else { RealRunError::Harness(diagnosis.explain(error)) }
}

/// Performs a run in a new supervisor process.
fn run_supervisor(request: &RunRequest) -> Result<SupervisorOutput, RealRunError> {
    let program = std::env::current_exe().map_err(|error| RealRunError::Harness(error.to_string()))?;
    let mut child = sandboxed_command(&program, supervisor::SUBCOMMAND, true)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| RealRunError::Harness(format!("cannot start `setpriv`: {error}")))?;
    let result = communicate(&mut child, request);
    // Kill the supervisor even if communication failed, so that it does not outlive this call.
    let _ = child.kill();
    let _ = child.wait();
    let (stdout, stderr) = result.map_err(|error| RealRunError::Harness(error.to_string()))?;
    match postcard::from_bytes::<Result<SupervisorOutput, String>>(&stdout) {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(reason)) => Err(RealRunError::Node(reason)),
        Err(_) if stderr.is_empty() => Err(RealRunError::Harness("the supervisor process was killed".to_owned())),
        Err(_) => Err(RealRunError::Harness(format!("the supervisor process failed: {stderr}"))),
    }
}

/// Sends the request to the supervisor and returns its standard output and standard error.
fn communicate(child: &mut Child, request: &RunRequest) -> io::Result<(Vec<u8>, String)> {
    let missing = || io::Error::other("a pipe is missing");
    // Keep the supervisor's standard input open. The supervisor takes end of input to mean that this process has
    // exited.
    let mut input = child.stdin.take().ok_or_else(missing)?;
    let mut errors = child.stderr.take().ok_or_else(missing)?;
    let stderr_reader = std::thread::spawn(move || {
        let mut text = Vec::new();
        // On a read error, use the output collected so far.
        let _ = errors.read_to_end(&mut text);
        String::from_utf8_lossy(&text).trim().to_owned()
    });
    // The write fails if `unshare` has already exited for lack of permission. In that case, its standard error gives
    // the reason.
    let _ = writeln!(input, "{}", serde_json::to_string(request)?).and_then(|()| input.flush());
    let mut stdout = Vec::new();
    child.stdout.take().ok_or_else(missing)?.read_to_end(&mut stdout)?;
    Ok((stdout, stderr_reader.join().unwrap_or_default()))
}
