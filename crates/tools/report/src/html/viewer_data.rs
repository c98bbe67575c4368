//! The run data embedded in an HTML report: the full trace and history, with hashes replaced by small integers.
//!
//! The data is columnar JSON (see [`columns`](crate::columnar_encoding)), compressed with zlib and encoded as base64. A
//! new kind of event needs only an [`event_template`], which is embedded with it.

use crate::columnar_encoding::{ColumnTable, HashInterner, delta_encode, split_variant};
use crate::compare::{OperationDifference, SystemComparison, unmet_expectations};
use crate::event_templates::event_template;
use crate::explanation::Explanation;
use crate::request_span_encoding::RequestSpanTable;
use crate::violation_text;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use schism_checks::history::columnar::MAX_TIME;
use schism_checks::history::{Operation, OperationStatus};
use schism_checks::leader_tenures::{LeaderOverlap, overlaps};
use schism_run::metrics::fault_spans::fault_spans;
use schism_run::metrics::operation_spans::operation_timelines;
use schism_run::{CompletedRun, RunPlan};
use schism_scenario::RunSettings;
use schism_sim::fault::active_faults::affected_links;
use schism_sim::fault::schedule::FaultKind;
use schism_sim::fault::timeline::TransitionKind;
use schism_sim::fault::topology::{RoleHolders, Topology};
use schism_trace::kv::{Op, Response};
use schism_trace::time::DurationExt;
use schism_trace::{Event, EventKind, HostId, MessageId};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;

/// Returns the viewer data for `runs`, compressed and base64-encoded. That of a single run includes its log, and
/// the explanation of its failure.
pub fn encode_runs(runs: &[CompletedRun], comparison: Option<&SystemComparison>) -> String {
    let mut json = runs_to_json(runs, comparison);
    if let [run] = runs {
        json["log"] = json!(crate::event_log::event_log(run));
        json["explanation"] = json!(Explanation::from_run(run));
    }
    compress_to_base64(&json.to_string())
}

/// Compresses `text` with zlib and encodes it as base64. The viewer's `inflate` function reverses this.
///
/// # Panics
/// Panics if compression fails, which cannot happen for an in-memory buffer.
pub fn compress_to_base64(text: &str) -> String {
    // The best compression takes six times as long, and saves about a tenth.
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::new(3));
    encoder
        .write_all(text.as_bytes())
        .expect("writing to a Vec cannot fail");
    let compressed = encoder.finish().expect("writing to a Vec cannot fail");
    STANDARD.encode(compressed)
}

/// Returns the viewer data for `runs` as JSON.
pub fn runs_to_json(runs: &[CompletedRun], comparison: Option<&SystemComparison>) -> Value {
    let Some(first) = runs.first() else { return Value::Null };
    let scenario = &first.spec;
    let plan = &first.plan;

    json!({
        "format": 1,
        "scenario": {
            "name": scenario.settings.name,
            "title": scenario.settings.title,
            "description": scenario.settings.description,
            "duration_ns": scenario.settings.timing.duration().whole_nanos(),
            "sites": sites_to_json(&scenario.settings, &plan.spec.topology),
            "names": scenario.settings.names,
            "sale": scenario.workload.sale,
        },
        "faults": faults_to_json(plan),
        "comparison": comparison.map(|comparison| json!({
            "as_expected": comparison.as_expected,
            "availability": comparison.first_availability_difference.as_ref().map(difference_to_json),
            "safety": comparison.first_safety_difference.as_ref().map(difference_to_json),
        })),
        "systems": runs.iter().map(run_to_json).collect::<Vec<_>>(),
    })
}

fn difference_to_json(difference: &OperationDifference) -> Value {
    json!({ "operation": difference.operation, "sentence": violation_text::describe_system_difference(difference) })
}

fn sites_to_json(settings: &RunSettings, topology: &Topology) -> Vec<Value> {
    let client_sites = settings.client_sites();

    let mut sites = Vec::new();
    for (index, site) in topology.sites.iter().enumerate() {
        let clients: Vec<usize> = (0..client_sites.len())
            .filter(|client| client_sites[*client] == index)
            .collect();
        sites.push(json!({
            "name": site.name,
            "nodes": site.nodes,
            "client_host": site.client_host,
            "clients": clients,
            "witness": site.is_witness,
            "standby": settings.sites[index].standby,
        }));
    }
    sites
}

fn faults_to_json(plan: &RunPlan) -> Vec<Value> {
    let timeline = plan.spec.timeline();

    let mut faults = Vec::new();
    for (index, fault) in plan.faults().iter().enumerate() {
        // The times at which a flapping link goes up (0) or down (1).
        let edges = timeline.transitions.iter().filter(|edge| edge.fault as usize == index);
        let flaps = edges.filter_map(|edge| match edge.kind {
            TransitionKind::FlapUp => Some(json!([edge.time, 0])),
            TransitionKind::FlapDown => Some(json!([edge.time, 1])),
            TransitionKind::Start | TransitionKind::End => None,
        });
        let target = match fault.kind.target() {
            Some(target) => Some(target.0.as_str()),
            None => fault.kind.role().map(|role| role.name()),
        };

        faults.push(json!({
            "name": fault.kind.descriptor().title,
            "kind": fault.kind.name(),
            "text": fault.to_string(),
            "from_ns": fault.start(),
            "until_ns": fault.end(),
            "is_partition": fault.kind.is_partition(),
            "flaps": flaps.collect::<Vec<_>>(),
            "target": target,
            "links": blocked_links(&fault.kind, &plan.spec.topology, RoleHolders::default()),
        }));
    }
    faults
}

/// Returns the directed links that a partition blocks, or an empty list for other kinds of fault.
fn blocked_links(kind: &FaultKind, topology: &Topology, role_holders: RoleHolders) -> Vec<(HostId, HostId)> {
    if kind.is_partition() {
        affected_links(kind, topology, role_holders)
    } else {
        Vec::new()
    }
}

/// Returns the host and the blocked links of each fault that targets a role. They are known only after it has started.
fn resolved_faults_to_json(run: &CompletedRun) -> Vec<Value> {
    let mut resolved = Vec::new();
    for (index, span) in fault_spans(&run.trace) {
        if let Some(fault) = run.plan.faults().get(index)
            && let Some(role) = fault.kind.role()
            && let Some(host) = span.role_holders.get(role)
        {
            let links = blocked_links(&fault.kind, &run.plan.spec.topology, span.role_holders);
            resolved.push(json!({ "fault": index, "host": host, "links": links }));
        }
    }
    resolved
}

fn run_to_json(run: &CompletedRun) -> Value {
    let mut hashes = HashInterner::default();
    json!({
        "outcome": run.outcome,
        "because": run.spec.settings.expect.get(&run.outcome.system).map(|expected| &expected.because),
        "as_expected": unmet_expectations(&run.spec.settings, &run.outcome).is_empty(),
        "safety_checks": run.outcome.violations.iter().map(|violation| violation.check.is_safety()).collect::<Vec<_>>(),
        "names": run.trace.names,
        "nodes": run.trace.nodes,
        "resolved": resolved_faults_to_json(run),
        "events": events_to_json(run, &mut hashes),
        "operations": operations_to_json(run, &mut hashes),
        // In the order of the operations.
        "spans": RequestSpanTable::from_requests(&operation_timelines(run, &run.history.operations)),
        "overlaps": overlaps(&run.trace).iter().map(overlap_to_json).collect::<Vec<_>>(),
        "split_brains": run.split_brains.iter().map(overlap_to_json).collect::<Vec<_>>(),
    })
}

fn overlap_to_json(overlap: &LeaderOverlap) -> Value {
    let nodes: Vec<HostId> = overlap.nodes.iter().collect();
    json!({ "from_ns": overlap.from, "until_ns": overlap.until, "nodes": nodes })
}

/// Encodes all events.
///
/// The time, host and kind of each event are stored in arrays, in trace order. The remaining fields are stored in one
/// table per event name. Two events have the same kind only if they have the same name and the same template.
fn events_to_json(run: &CompletedRun, hashes: &mut HashInterner) -> Value {
    let events = &run.trace.events;
    // Times are stored as multiples of their greatest common divisor, which keeps the numbers small.
    let unit_ns = events.iter().map(|event| event.time.as_nanos()).fold(0, gcd).max(1);

    let mut kinds: Vec<(String, &str)> = Vec::new();
    let mut tables: BTreeMap<String, ColumnTable> = BTreeMap::new();
    let mut kind_indices = Vec::with_capacity(events.len());
    let mut labels = LabelTracker::default();

    for event in events {
        let (name, mut fields) = split_variant(&event.kind);
        if let Some(label) = labels.label(run, event) {
            fields["label"] = label.into();
        }
        if let EventKind::Send { payload, .. } = event.kind
            && let Some(json) = run.trace.message_fields.get(&payload)
        {
            fields["fields"] = json.as_str().into();
        }

        let kind = find_or_add_kind(&mut kinds, &name, event_template(&event.kind));
        kind_indices.push(kind);
        tables.entry(name).or_default().push(&fields);
    }

    let tables: BTreeMap<_, _> = tables
        .iter()
        .map(|(name, table)| (name, table.encode(hashes)))
        .collect();
    json!({
        "unit_ns": unit_ns,
        "t": delta_encode(events.iter().map(|event| Some((event.time.as_nanos() / unit_ns) as i64))),
        "host": events.iter().map(|event| event.host).collect::<Vec<_>>(),
        "kind": kind_indices,
        "kinds": kinds.iter().map(|(name, text)| json!({ "name": name, "template": text })).collect::<Vec<_>>(),
        "tables": tables,
    })
}

/// Returns the index of a name and a template in `kinds`, to which they are added if they are new.
fn find_or_add_kind<'a>(kinds: &mut Vec<(String, &'a str)>, name: &str, template: &'a str) -> usize {
    let known = kinds
        .iter()
        .position(|(other_name, other_template)| other_name == name && *other_template == template);
    if let Some(index) = known {
        return index;
    }

    kinds.push((name.to_owned(), template));
    kinds.len() - 1
}

/// Looks up the system-specific labels of roles and messages. The label of a sent message is reused for the event that
/// delivers or drops that message.
#[derive(Default)]
struct LabelTracker<'a>(BTreeMap<MessageId, &'a str>);

impl<'a> LabelTracker<'a> {
    fn label(&mut self, run: &'a CompletedRun, event: &Event) -> Option<&'a str> {
        match event.kind {
            EventKind::Send { message, .. } => {
                let label = run.trace.labels.get(event)?;
                self.0.insert(message, label);
                Some(label)
            }
            EventKind::Deliver { message, .. }
            | EventKind::Discard { message, .. }
            | EventKind::Drop { message, .. } => self.0.get(&message).copied(),
            _ => run.trace.labels.get(event),
        }
    }
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

fn operations_to_json(run: &CompletedRun, hashes: &mut HashInterner) -> Value {
    let mut table = ColumnTable::default();
    for operation in &run.history.operations {
        let mut row = operation_to_row(operation);
        if let Some(request) = run.requests.get(&operation.id) {
            row["request"] = request.as_str().into();
            row["response"] = json!(run.responses.get(&operation.id));
        }
        table.push(&row);
    }
    table.encode(hashes)
}

/// Converts an operation to a table row. `value` is the written value and `found` is the observed value.
fn operation_to_row(operation: &Operation) -> Value {
    let expected = match operation.op {
        Op::Cas { expected, .. } => expected,
        _ => None,
    };
    let found = match operation.outcome() {
        Some(Response::Value(found) | Response::Mismatch { found }) => found,
        _ => None,
    };
    let acknowledger = operation.acknowledger();

    json!({
        "id": operation.id,
        "client": operation.client,
        "session": operation.request_id.session,
        "sequence": operation.request_id.sequence,
        "op": op_name(operation.op),
        "key": operation.key(),
        "value": operation.op.written_value(),
        "expected": expected,
        "planned_ns": operation.planned,
        "start_ns": operation.start,
        // An operation that was in flight when the run was aborted has no end time.
        "end_ns": (operation.end < MAX_TIME).then_some(operation.end),
        "status": status_name(&operation.status),
        "result": operation.outcome().map(response_name),
        "found": found,
        "by": acknowledger.map(|by| by.node),
        "term": acknowledger.map(|by| by.term),
        "attempts": operation.attempts,
    })
}

fn op_name(op: Op) -> &'static str {
    match op {
        Op::Get { .. } => "get",
        Op::Put { .. } => "put",
        Op::Delete { .. } => "delete",
        Op::Cas { .. } => "cas",
    }
}

fn status_name(status: &OperationStatus) -> &'static str {
    match status {
        OperationStatus::Ok { .. } => "ok",
        OperationStatus::Fail => "fail",
        OperationStatus::Info => "info",
    }
}

fn response_name(response: Response) -> &'static str {
    match response {
        Response::Value(_) => "value",
        Response::Done => "done",
        Response::Swapped => "swapped",
        Response::Mismatch { .. } => "mismatch",
        Response::Unmatched => "unmatched",
    }
}
