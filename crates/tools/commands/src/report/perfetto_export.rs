//! Exports a run as a Chrome trace (JSON object format), for ui.perfetto.dev and chrome://tracing.
//!
//! Each host is a process. A node's process shows its roles, messages and other events. A client host's process has one
//! thread per client, with operations as slices. A delivered message is a flow from the sender's slice to the
//! receiver's. Times are in simulated microseconds.

use schism_checks::history::{Operation, OperationStatus};
use schism_report::event_format::format_event;
use schism_run::CompletedRun;
use schism_run::cluster_state::{RolePeriod, role_periods};
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, KeyScope, MessageId, Role};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Duration;

/// The thread IDs within a host's process. A client's thread ID is `FIRST_CLIENT_TID` plus the client's number.
const ROLE_TID: u32 = 1;
const MESSAGES_TID: u32 = 2;
const EVENTS_TID: u32 = 3;
const FIRST_CLIENT_TID: u32 = 10;

// Values of the `ph` (phase) field of an event.
const FLOW_START: &str = "s";
const FLOW_END: &str = "f";

/// The displayed duration of a message's slice. A flow needs a slice at each end.
const MESSAGE_SLICE: Duration = Duration::from_micros(200);

/// Returns the trace and history of a run as Chrome trace JSON.
pub fn to_perfetto(run: &CompletedRun) -> String {
    let trace = &run.trace;
    let mut slices = host_metadata(&trace.names);
    slices.extend(role_periods(trace).iter().map(role_slice));

    let ever_delivered: BTreeSet<MessageId> = trace
        .events
        .iter()
        .filter_map(|trace_event| match trace_event.kind {
            EventKind::Deliver { message, .. } => Some(message),
            _ => None,
        })
        .collect();
    let mut delivered_so_far = BTreeSet::new();
    for trace_event in &trace.events {
        slices.extend(event_slices(run, trace_event, &ever_delivered, &mut delivered_so_far));
    }

    let operations = run.history.operations.iter();
    slices.extend(operations.filter_map(|operation| operation_slice(run, operation)));

    json!({ "displayTimeUnit": "ms", "traceEvents": slices }).to_string() + "\n"
}

/// Returns the events that name and order the process of each host, and name its threads.
fn host_metadata(names: &[String]) -> Vec<Value> {
    let mut events = Vec::new();
    for (pid, name) in names.iter().enumerate() {
        events.push(json!({ "ph": "M", "name": "process_name", "pid": pid, "args": { "name": name } }));
        events.push(json!({ "ph": "M", "name": "process_sort_index", "pid": pid, "args": { "sort_index": pid } }));
        for (tid, name) in [(ROLE_TID, "role"), (MESSAGES_TID, "messages"), (EVENTS_TID, "events")] {
            events.push(json!({ "ph": "M", "name": "thread_name", "pid": pid, "tid": tid, "args": { "name": name } }));
        }
    }
    events
}

/// Returns `span` in the unit of the format: microseconds, with their fraction.
fn micros(span: Duration) -> f64 {
    span.div_duration_f64(Duration::from_micros(1))
}

fn slice(name: String, host: HostId, tid: u32, from: ScenarioTime, duration: Duration) -> Value {
    json!({
        "ph": "X", "name": name, "pid": host.0, "tid": tid,
        "ts": micros(from.since_start()), "dur": micros(duration),
    })
}

fn role_slice(period: &RolePeriod) -> Value {
    let role = match period.role {
        Role::Leader => "leader",
        Role::Candidate => "candidate",
        Role::Follower => "follower",
    };
    let suffix = match period.scope {
        KeyScope::All => String::new(),
        KeyScope::Shard(shard) => format!(" of shard {shard}"),
    };
    let name = format!("{role}{suffix}, term {}", period.term);

    // Slices in one thread must nest, so each shard gets its own thread.
    let tid = match period.scope {
        KeyScope::All => ROLE_TID,
        KeyScope::Shard(shard) => FIRST_CLIENT_TID + u32::from(shard),
    };
    slice(name, period.node, tid, period.from, period.until - period.from)
}

/// Converts a trace event to a Perfetto slice or instant event. For a delivered message, also adds a flow arrow from
/// the send to the first delivery.
fn event_slices(
    run: &CompletedRun,
    trace_event: &Event,
    ever_delivered: &BTreeSet<MessageId>,
    delivered_so_far: &mut BTreeSet<MessageId>,
) -> Vec<Value> {
    let flow = |phase: &str, message: MessageId| {
        json!({
            "ph": phase, "bp": "e", "cat": "message", "name": "message", "id": message.to_string(),
            "pid": trace_event.host.0, "tid": MESSAGES_TID, "ts": micros(trace_event.time.since_start()),
        })
    };
    let message_slice = |name: String| slice(name, trace_event.host, MESSAGES_TID, trace_event.time, MESSAGE_SLICE);

    match trace_event.kind {
        EventKind::Send { to, message, class, .. } => {
            let mut slices = vec![message_slice(format!("{class} {message} to {}", run.trace.name(to)))];
            if ever_delivered.contains(&message) {
                slices.push(flow(FLOW_START, message));
            }
            slices
        }
        EventKind::Deliver { from, message, class } => {
            let sender = run.trace.name(from);
            let mut slices = vec![message_slice(format!("{class} {message} from {sender}"))];
            let is_first_delivery = delivered_so_far.insert(message);
            if is_first_delivery {
                slices.push(flow(FLOW_END, message));
            }
            slices
        }
        // `role_slice` and `operation_slice` show these.
        EventKind::Role { .. }
        | EventKind::Invoke { .. }
        | EventKind::Ok { .. }
        | EventKind::Fail { .. }
        | EventKind::Info { .. } => Vec::new(),
        _ => vec![instant_marker(run, trace_event)],
    }
}

fn instant_marker(run: &CompletedRun, trace_event: &Event) -> Value {
    let text = format_event(&run.trace, trace_event);
    // Strip the time and host, which the marker's position already shows.
    let name = text.splitn(4, ' ').nth(3).unwrap_or(&text).to_owned();

    json!({
        "ph": "i", "s": "t", "name": name,
        "pid": trace_event.host.0, "tid": EVENTS_TID, "ts": micros(trace_event.time.since_start()),
    })
}

/// Describes the request and result of an operation.
fn operation_label(run: &CompletedRun, operation: &Operation) -> String {
    let result = match (operation.describe_response(), operation.acknowledger()) {
        (Some(response), Some(by)) => format!("{response:.200} at {}", run.trace.name(by.node)),
        (Some(response), None) => format!("{response:.200}"),
        (None, _) if operation.status == OperationStatus::Fail => "failed".into(),
        (None, _) => "unknown".into(),
    };
    format!("#{} {}: {result}", operation.id, operation.describe_request())
}

/// Returns the slice of an operation on its client's track, or `None` if the client has no host.
fn operation_slice(run: &CompletedRun, operation: &Operation) -> Option<Value> {
    let site = *run.spec.settings.client_sites().get(operation.client as usize)?;
    let host = run.plan.spec.topology.sites.get(site)?.client_host?;

    let name = operation_label(run, operation);
    let tid = FIRST_CLIENT_TID + operation.client;
    let duration = operation.end - operation.start;
    Some(slice(name, host, tid, operation.start, duration))
}
