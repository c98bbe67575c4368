//! Starts the supervisor of a run in its own namespaces, without privileges, and checks the result.

use super::error::RealRunError;
use super::overload;
use super::packet_router::DeliveryLag;
use super::process_reports::add_reports;
use super::running_store::RunningStore;
use super::scheduling_delay::SchedulingDelay;
use super::supervisor::{self, RunRequest, SupervisorOutput, plan_run};
use super::unsupported_faults;
use schism_checks::CheckName;
use schism_faults::message_chaos::MessageFault;
use schism_faults::schedule::{FaultSubject, IneffectiveFault, Origin};
use schism_models::workloads::restore_values;
use schism_run::verdict::checks::check_run;
use schism_run::{
    CompletedRun, ErrorClass, InconclusiveReason, PropertyStatus, RunError, RunOptions, RunTarget, UnmetRequirement,
    progress,
};
use schism_scenario::{RunSettings, RunSpec};
use schism_service::run_target_for_service;
use schism_sim::disk::linux_namespaces::sandboxed_command;
use schism_sim::environment::{Diagnosis, Feature};
use schism_sim::sim::SimOutput;
use schism_system_file::spec::SystemSpec;
use schism_trace::Trace;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, Stdio};

/// A system file, and the name by which the supervisor finds it.
pub struct NamedStore {
    pub(crate) argument: String,
    pub(crate) spec: SystemSpec,
}

impl NamedStore {
    /// Returns the store's properties and workload, without any process.
    pub(crate) fn target(&self, settings: &RunSettings) -> RunTarget {
        let store = RunningStore {
            spec: self.spec.clone(),
            clients: None,
        };
        run_target_for_service(&self.spec.name, store, settings)
    }
}

/// The result of a run on real processes.
pub(crate) struct RealRun {
    /// The checked run, in the same form as a simulated one.
    pub run: CompletedRun,
    /// The lag with which the router delivered packets.
    pub delivery_lag: DeliveryLag,
    /// The time for which the processes waited for a CPU.
    pub scheduling_delay: SchedulingDelay,
    /// The reason for each generated fault that was skipped.
    pub skipped_faults: Vec<String>,
}

/// Executes a run on real processes in real time and checks the result.
///
/// # Errors
/// Returns an error if the run cannot be set up or a process fails.
pub(crate) fn run_on_real_processes(
    run_spec: &RunSpec,
    store: &NamedStore,
    options: &RunOptions,
) -> Result<RealRun, RunError> {
    run_spec.validate()?;

    let request = RunRequest {
        run: run_spec.clone(),
        system: store.argument.clone(),
    };
    let output = run_supervisor(&request).map_err(with_diagnosis)?;

    check_output(output, run_spec, store, options)
}

/// Tries to make the machine's files read-only in new namespaces, as a run does.
///
/// # Errors
/// Returns the error with which a run would end.
pub fn check_protection() -> Result<(), RunError> {
    let harness_error = |error: io::Error| RealRunError::Harness(error.to_string());
    let program = std::env::current_exe().map_err(harness_error)?;
    let with_user_namespace = true;
    let mut probe = sandboxed_command(&program, supervisor::PROBE_SUBCOMMAND, with_user_namespace);
    let output = probe.output().map_err(harness_error)?;
    if output.status.success() && output.stdout.is_empty() {
        return Ok(());
    }

    let printed = [output.stdout, output.stderr].concat();
    let cause = io::Error::other(String::from_utf8_lossy(&printed).trim().to_owned());
    Err(RealRunError::Protection(cause).into())
}

/// Applies the checks of a simulated run to the supervisor's `output`, allowing for an overloaded machine.
fn check_output(
    mut output: SupervisorOutput,
    run_spec: &RunSpec,
    store: &NamedStore,
    options: &RunOptions,
) -> Result<RealRun, RunError> {
    let mut plan = plan_run(&store.spec, run_spec);
    // A fault on a role may have waited for a holder.
    plan.spec.schedule =
        serde_json::from_str(&output.schedule).map_err(|error| RealRunError::Harness(error.to_string()))?;

    let topology = &plan.spec.topology;
    let mut trace = Trace {
        names: topology.host_names.clone(),
        nodes: topology.node_count,
        events: output.events,
        ..Trace::default()
    };
    trace.sort();

    let unsupported = unsupported_faults::find_unsupported_faults(&plan.spec);
    let skipped_faults = describe_skipped(run_spec, &unsupported);
    let message_faults: Vec<MessageFault> =
        serde_json::from_str(&output.message_faults).map_err(|error| RealRunError::Harness(error.to_string()))?;
    let mut sim_output = SimOutput {
        trace,
        schedule: plan.spec.schedule.clone(),
        message_faults,
        ineffective: [unsupported, output.ineffective].concat(),
        ended: output.ended,
        bytes_between_nodes: output.bytes_between_nodes,
        ..SimOutput::default()
    };
    add_reports(&mut sim_output, output.reports)?;

    if let Some(workload) = store.spec.json_workload() {
        restore_values(&*workload, run_spec.seed, &mut output.history);
    }
    let target = store.target(&run_spec.settings);
    let mut run = check_run(
        run_spec,
        &target,
        plan,
        sim_output,
        output.history,
        output.clients,
        options,
    )?;
    run.outcome.system_version = Some(output.version);
    // Only its parent or a tracer learns how a process has ended.
    if let Some(status @ PropertyStatus::Held { .. }) = run.outcome.properties.0.get_mut(&CheckName::Panic) {
        let reason = "no node exited or printed a Rust panic, but only the simulator sees a child process crash";
        *status = PropertyStatus::NotObservable { reason: reason.into() };
    }
    for message in output.restart_failures {
        run.add_inconclusive_reason(InconclusiveReason::new(
            UnmetRequirement::Evidence(CheckName::Liveness),
            message,
        ));
    }

    let lock_session = store.spec.protocol.lock_session();
    let lease = lock_session.unwrap_or_else(|| run_spec.settings.takeover_timeout());
    overload::excuse_delayed_results(&mut run, &output.scheduling_delay, lease);

    Ok(RealRun {
        run,
        delivery_lag: output.delivery_lag,
        scheduling_delay: output.scheduling_delay,
        skipped_faults,
    })
}

/// Describes the patterns of `spec`, and those of its `unsupported` faults that are not listed. The report of the run
/// names the others.
fn describe_skipped(spec: &RunSpec, unsupported: &[IneffectiveFault]) -> Vec<String> {
    let mut reasons = Vec::new();
    if !spec.reactions.is_empty() {
        reasons.push("fault patterns are only supported in simulated runs".to_owned());
    }

    for IneffectiveFault { subject, reason } in unsupported {
        if matches!(subject, FaultSubject::Scheduled(index) if spec.faults[*index as usize].origin != Origin::Listed) {
            reasons.push(reason.clone());
        }
    }
    reasons
}

/// Adds what the machine lacks, if anything, to an error in setting up the run.
fn with_diagnosis(error: RunError) -> RunError {
    if error.class != ErrorClass::Internal {
        return error;
    }

    let diagnosis = Diagnosis::new(Feature::Real);
    if diagnosis.is_met() == Some(true) {
        error
    } else {
        RunError::new(ErrorClass::MissingRequirement, diagnosis.explain(error))
    }
}

/// Performs a run in a new supervisor process.
fn run_supervisor(request: &RunRequest) -> Result<SupervisorOutput, RunError> {
    let program = std::env::current_exe().map_err(|error| RealRunError::Harness(error.to_string()))?;
    let with_user_namespace = true;
    let mut child = sandboxed_command(&program, supervisor::SUBCOMMAND, with_user_namespace)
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
    match postcard::from_bytes::<Result<SupervisorOutput, RunError>>(&stdout) {
        Ok(result) => result,
        Err(_) if stderr.is_empty() => Err(RunError::new(ErrorClass::Crashed, "the supervisor process was killed")),
        Err(_) => Err(RunError::new(
            ErrorClass::Internal,
            format!("the supervisor process failed: {stderr}"),
        )),
    }
}

/// Prints the lines of progress in the supervisor's standard error, and returns the rest.
fn forward_progress(stderr: impl Read) -> String {
    let mut other_lines = Vec::new();
    // On a read error, use the output collected so far.
    for line in BufReader::new(stderr).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line).into_owned();
        if line.starts_with(progress::PREFIX) {
            progress::print_line(&line);
        } else {
            other_lines.push(line);
        }
    }
    other_lines.join("\n").trim().to_owned()
}

/// Sends the request to the supervisor and returns its standard output and standard error.
fn communicate(child: &mut Child, request: &RunRequest) -> io::Result<(Vec<u8>, String)> {
    let missing = || io::Error::other("a pipe is missing");
    // Keep the supervisor's standard input open. The supervisor takes end of input to mean that this process has
    // exited.
    let mut input = child.stdin.take().ok_or_else(missing)?;
    let errors = child.stderr.take().ok_or_else(missing)?;

    let stderr_reader = std::thread::spawn(move || forward_progress(errors));

    // The write fails if `unshare` has already exited for lack of permission. In that case, its standard error gives
    // the reason.
    let _ = writeln!(input, "{}", serde_json::to_string(request)?).and_then(|()| input.flush());

    let mut stdout = Vec::new();
    child.stdout.take().ok_or_else(missing)?.read_to_end(&mut stdout)?;
    Ok((stdout, stderr_reader.join().unwrap_or_default()))
}
