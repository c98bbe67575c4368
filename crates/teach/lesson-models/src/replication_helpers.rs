//! Helpers for lessons about the built-in replicated systems. These lessons run standard scenarios with their own sites
//! and faults, and use the standard checkers.

use crate::evidence_tables::{EvidenceTable, percent};
use crate::model_trait::VariantResults;
use crate::predictions::Measurement;
use crate::simulation_helpers::{Period, time_from_secs, timed_fault};
use crate::traced_request::RunTraces;
use schism_checks::history::{Operation, OperationStatus};
use schism_faults::kinds::Partition;
use schism_faults::schedule::{Fault, Target};
use schism_run::{CompletedRun, RunError, RunOptions, RunOutcome, System, execute};
use schism_scenario::{RunSettings, RunSpec, Scenario, ScriptedOp, find_built_in};
use schism_trace::kv::{Key, Op, Response};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId};
use std::collections::BTreeSet;

/// Returns the built-in scenario with the given name.
pub(crate) fn builtin_scenario(name: &str) -> Scenario {
    find_built_in(name)
        .expect("the lesson's scenario is built in")
        .prefer_fast()
}

/// Returns the size of the smallest majority of `voters`.
pub(crate) fn majority(voters: u16) -> u16 {
    voters / 2 + 1
}

/// Creates a partition between two groups of hosts.
pub(crate) fn partition(groups: [&[&str]; 2], at_s: f64, for_s: f64) -> Fault {
    let targets = |names: &[&str]| names.iter().map(|name| Target(name.to_string())).collect();
    let groups = groups.map(targets).to_vec();
    timed_fault(at_s, for_s, Partition { groups }.into())
}

/// The time for which clients continue after the last fault, in seconds.
const RECOVERY_S: f64 = 8.0;

/// Returns the client timeout in seconds.
pub(crate) fn timeout_s(settings: &RunSettings) -> f64 {
    settings.timing.operation_timeout_ms as f64 / 1000.0
}

/// Resizes a scenario to outlast its faults, keeping the operation rate.
pub(crate) fn fit_duration(scenario: &mut Scenario, fault_ends_s: f64) {
    let before_ms = scenario.settings.timing.duration_ms;
    let ms = ((fault_ends_s + RECOVERY_S) * 1000.0) as u64;
    scenario.workload.operations = (u64::from(scenario.workload.operations) * ms / before_ms) as u32;
    scenario.settings.timing.duration_ms = ms;
}

/// Runs and checks a system under a scenario, as one variant of a lesson.
pub(crate) fn run_checked(
    spec: &RunSpec,
    system: System,
    evidence: impl Fn(&CompletedRun) -> EvidenceTable,
    measure: impl Fn(&CompletedRun) -> Vec<Measurement>,
) -> Result<VariantResults, RunError> {
    let run = execute(spec, system, &RunOptions::default())?;
    let outcome = &run.outcome;
    Ok(VariantResults {
        measured: measure(&run),
        evidence: vec![evidence(&run)],
        traces: RunTraces::default(),
        trace_digest: outcome.digest,
        simulated_s: outcome.simulated_s,
    })
}

/// Runs a system for a lesson's slides, which label its messages.
pub(crate) fn run_with_descriptions(spec: &RunSpec, system: System) -> Result<CompletedRun, RunError> {
    execute(spec, system, &RunOptions::default().with_message_descriptions(true))
}

/// A selection of offered operations by site, period and kind.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OperationFilter<'a> {
    /// The sites of the clients.
    pub sites: &'a [&'a str],
    /// The range of planned start times.
    pub period: Period,
    pub kind: OperationKind,
}

/// The kind of operations that are selected.
#[derive(Debug, Clone, Copy)]
pub(crate) enum OperationKind {
    Read,
    Write,
    Any,
}

impl OperationKind {
    pub(crate) fn matches(self, op: &Op) -> bool {
        match self {
            OperationKind::Read => !op.is_write(),
            OperationKind::Write => op.is_write(),
            OperationKind::Any => true,
        }
    }
}

/// The name of the only key in a lesson whose customers read and write.
pub(crate) const KEY_NAME: &str = "x";

/// A read or a write of [`KEY_NAME`] that a customer makes in a lesson.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PlannedRequest {
    Read { client: u32, at_s: f64 },
    Write { client: u32, at_s: f64 },
}

/// Converts `requests`, which must be ordered by time, to a script.
pub(crate) fn to_script(requests: impl IntoIterator<Item = PlannedRequest>) -> Vec<ScriptedOp> {
    let key = Key(0);
    let mut script = Vec::new();
    for (id, request) in (1..).zip(requests) {
        // By convention, a write's value is its operation ID.
        let value = u64::from(id);
        let (client, at_s, op) = match request {
            PlannedRequest::Read { client, at_s } => (client, at_s, Op::Get { key }),
            PlannedRequest::Write { client, at_s } => (client, at_s, Op::Put { key, value }),
        };
        script.push(ScriptedOp {
            id,
            client,
            at_us: time_from_secs(at_s).as_micros(),
            op,
            fixed_expectation: false,
            node: None,
        });
    }
    script
}

impl OperationFilter<'_> {
    /// Returns the IDs of the selected operations in the script of `run`.
    fn select(&self, run: &CompletedRun) -> BTreeSet<u32> {
        let settings = &run.spec.settings;
        let client_sites = settings.client_sites();

        let mut selected = BTreeSet::new();
        for scripted in &run.plan.load.script {
            let Some(&site) = client_sites.get(scripted.client as usize) else {
                continue;
            };
            let is_at_site = self.sites.contains(&settings.sites[site].name.as_str());
            let is_in_period = self.period.contains(scripted.at());
            if is_at_site && is_in_period && self.kind.matches(&scripted.op) {
                selected.insert(scripted.id);
            }
        }
        selected
    }
}

/// Returns the percentage of the selected operations that were acknowledged in time. The client timeout is measured
/// from each operation's planned start. An operation counts as not served if its client was still blocked on the
/// previous operation and never sent it.
pub(crate) fn percent_served(run: &CompletedRun, filter: OperationFilter<'_>) -> f64 {
    let selected = filter.select(run);

    let timeout = run.spec.settings.timing.operation_timeout();
    let is_in_time = |operation: &&Operation| {
        let is_acknowledged = matches!(operation.status, OperationStatus::Ok { .. });
        selected.contains(&operation.id) && is_acknowledged && operation.end <= operation.planned + timeout
    };
    percent(run.history.operations.iter().filter(is_in_time).count(), selected.len())
}

/// Returns 1 for true and 0 for false, as the measurement of a yes/no claim.
pub(crate) fn indicator(condition: bool) -> f64 {
    if condition { 1.0 } else { 0.0 }
}

/// Returns whether a split-brain was certified.
pub(crate) fn has_split_brain(outcome: &RunOutcome) -> bool {
    outcome.conflicting_acks > 0
}

/// Builds a table of the [`PlannedRequest`]s in `periods`, and their responses.
pub(crate) fn request_table(run: &CompletedRun, periods: &[Period]) -> EvidenceTable {
    let settings = &run.spec.settings;
    let client_sites = settings.client_sites();
    let header = ["customer", "second", "request", "response", "after (ms)"];
    let mut table = EvidenceTable::new("some of the customers' requests", &header);

    let is_shown = |operation: &&Operation| periods.iter().any(|period| period.contains(operation.planned));
    for operation in run.history.operations.iter().filter(is_shown) {
        let client = operation.client as usize;
        let site = &settings.sites[client_sites[client]].name;
        let request = match operation.op {
            Op::Put { value, .. } => format!("write {KEY_NAME} = {value}"),
            _ => format!("read {KEY_NAME}"),
        };
        let response = match operation.outcome() {
            Some(Response::Value(Some(value))) => format!("{KEY_NAME} is {value}"),
            Some(Response::Value(None)) => "not found".to_owned(),
            Some(_) => "done".to_owned(),
            None => "none".to_owned(),
        };

        table.push_row([
            format!("{} ({site})", settings.names.clients[client]),
            format!("{:.1}", operation.planned.as_secs_f64()),
            request,
            response,
            (operation.end - operation.start).as_millis().to_string(),
        ]);
    }
    table
}

/// Returns the time of the last delivery from `sender` to `receiver`, up to and including `until`.
fn last_delivery(run: &CompletedRun, sender: HostId, receiver: HostId, until: ScenarioTime) -> Option<ScenarioTime> {
    run.trace
        .events
        .iter()
        .take_while(|event| event.time <= until)
        .filter(|event| event.host == receiver)
        .filter(|event| matches!(event.kind, EventKind::Deliver { from, .. } if from == sender))
        .last()
        .map(|event| event.time)
}

/// Builds a table that shows, at time `at_s`, how long ago each node last received a message from each peer. A node has
/// no other information about its peers.
pub(crate) fn last_contact_table(run: &CompletedRun, at_s: f64) -> EvidenceTable {
    let at = time_from_secs(at_s);
    let nodes: Vec<HostId> = run.trace.node_ids().collect();

    let mut header = vec!["receiver".to_string()];
    header.extend(nodes.iter().map(|node| format!("from {}", run.trace.name(*node))));
    let title = format!("server logs at {at_s:.1} s: milliseconds since the last message");
    let mut table = EvidenceTable {
        title,
        header,
        rows: Vec::new(),
    };

    for receiver in &nodes {
        let topology = &run.plan.spec.topology;
        let site = topology
            .site_index(*receiver)
            .map(|site| topology.sites[site].name.clone());
        let name = format!("{} ({})", run.trace.name(*receiver), site.unwrap_or_default());

        let mut row = vec![name];
        for sender in &nodes {
            match last_delivery(run, *sender, *receiver, at) {
                Some(delivered) => row.push((at - delivered).as_millis().to_string()),
                None => row.push("-".into()),
            }
        }
        table.push_row(row);
    }
    table
}
