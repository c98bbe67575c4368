//! Exports a run as a Chrome trace (JSON object format), for ui.perfetto.dev and chrome://tracing.
//!
//! Each host is a process. A node's process shows its roles, messages and other events. A client host's process has one
//! thread per client, with operations as slices. A delivered message is a flow from the sender's slice to the
//! receiver's. Times are in simulated microseconds.

use schism_core::history::{Operation, OperationStatus};
use schism_core::run::CompletedRun;
use schism_core::trace::{Event, EventKind, HostId, KeyScope, MessageId, Role};
use schism_viewer::event_format::format_event;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The thread IDs within a host's process. A client's thread ID is `FIRST_CLIENT_TID` plus the client's number.
const ROLE_TID: u32 = 1;
const MESSAGES_TID: u32 = 2;
const EVENTS_TID: u32 = 3;
const FIRST_CLIENT_TID: u32 = 10;

/// The displayed duration of a message's slice, in microseconds. A flow needs a slice at each end.
const MESSAGE_SLICE_US: f64 = 200.0;

/// Returns the trace and history of a run as Chrome trace JSON.
pub fn to_perfetto(run: &CompletedRun) -> String {
    let trace = &run.trace;
    let mut slices = Vec::new();
    for (pid, name) in trace.names.iter().enumerate() {
        slices.push(json!({ "ph": "M", "name": "process_name", "pid": pid, "args": { "name": name } }));
        slices.push(json!({ "ph": "M", "name": "process_sort_index", "pid": pid, "args": { "sort_index": pid } }));
        for (tid, thread) in [(ROLE_TID, "role"), (MESSAGES_TID, "messages"), (EVENTS_TID, "events")] {
            slices
                .push(json!({ "ph": "M", "name": "thread_name", "pid": pid, "tid": tid, "args": { "name": thread } }));
        }
    }
    slices.extend(role_slices(run));
    let delivered: BTreeSet<MessageId> = trace
        .events
        .iter()
        .filter_map(|trace_event| match trace_event.kind {
            EventKind::Deliver { message, .. } => Some(message),
            _ => None,
        })
        .collect();
    let mut handled = BTreeSet::new();
    for trace_event in &trace.events {
        slices.extend(event_slices(run, trace_event, &delivered, &mut handled));
    }
    slices.extend(
        run.history
            .operations
            .iter()
            .filter_map(|operation| operation_slice(run, operation)),
    );
    json!({ "displayTimeUnit": "ms", "traceEvents": slices }).to_string() + "\n"
}

fn ns_to_us(t_ns: u64) -> f64 {
    t_ns as f64 / 1000.0
}

fn slice(name: String, host: HostId, tid: u32, from_ns: u64, dur_us: f64) -> Value {
    json!({ "ph": "X", "name": name, "pid": host.0, "tid": tid, "ts": ns_to_us(from_ns), "dur": dur_us })
}

/// Returns one slice for each role that a node held in each shard.
fn role_slices(run: &CompletedRun) -> Vec<Value> {
    let end_ns = run.trace.events.last().map_or(0, |event| event.t_ns);
    let mut open: BTreeMap<(HostId, KeyScope), (u64, String)> = BTreeMap::new();
    let mut slices = Vec::new();
    let close =
        |slices: &mut Vec<Value>, (host, scope): (HostId, KeyScope), (from_ns, name): (u64, String), t_ns: u64| {
            // Slices in one thread must nest, so each shard gets its own thread.
            let tid = match scope {
                KeyScope::All => ROLE_TID,
                KeyScope::Shard(shard) => FIRST_CLIENT_TID + u32::from(shard),
            };
            slices.push(slice(name, host, tid, from_ns, ns_to_us(t_ns - from_ns)));
        };
    for event in &run.trace.events {
        match event.kind {
            EventKind::Role { role, scope, term } => {
                if let Some(held) = open.remove(&(event.host, scope)) {
                    close(&mut slices, (event.host, scope), held, event.t_ns);
                }
                let name = match role {
                    Role::Leader => "leader",
                    Role::Candidate => "candidate",
                    Role::Follower => "follower",
                };
                let suffix = match scope {
                    KeyScope::All => String::new(),
                    KeyScope::Shard(shard) => format!(" of shard {shard}"),
                };
                open.insert(
                    (event.host, scope),
                    (event.t_ns, format!("{name}{suffix}, term {term}")),
                );
            }
            EventKind::Crash => {
                let ended: Vec<_> = open.keys().filter(|(host, _)| *host == event.host).copied().collect();
                for key in ended {
                    let held = open.remove(&key).expect("the key should be present");
                    close(&mut slices, key, held, event.t_ns);
                }
            }
            _ => {}
        }
    }
    for (key, held) in open {
        close(&mut slices, key, held, end_ns);
    }
    slices
}

/// Converts a trace event to a Perfetto slice or instant event. For a delivered message, also adds a flow arrow from
/// the send to the first delivery.
fn event_slices(
    run: &CompletedRun,
    trace_event: &Event,
    delivered: &BTreeSet<MessageId>,
    handled: &mut BTreeSet<MessageId>,
) -> Vec<Value> {
    let flow = |phase: &str, message: MessageId| {
        json!({
            "ph": phase, "bp": "e", "cat": "message", "name": "message", "id": message.to_string(),
            "pid": trace_event.host.0, "tid": MESSAGES_TID, "ts": ns_to_us(trace_event.t_ns),
        })
    };
    let message_slice = |name: String| slice(name, trace_event.host, MESSAGES_TID, trace_event.t_ns, MESSAGE_SLICE_US);
    match trace_event.kind {
        EventKind::Send { to, message, class, .. } => {
            let sent = message_slice(format!("{class} {message} to {}", run.trace.name(to)));
            std::iter::once(sent)
                .chain(delivered.contains(&message).then(|| flow("s", message)))
                .collect()
        }
        EventKind::Deliver { from, message, class } => {
            let received = message_slice(format!("{class} {message} from {}", run.trace.name(from)));
            std::iter::once(received)
                .chain(handled.insert(message).then(|| flow("f", message)))
                .collect()
        }
        EventKind::Role { .. }
        | EventKind::Invoke { .. }
        | EventKind::Ok { .. }
        | EventKind::Fail { .. }
        | EventKind::Info { .. } => Vec::new(),
        _ => {
            let text = format_event(&run.trace, trace_event);
            // Strip the time and host, which the marker's position already shows.
            let name = text.splitn(4, ' ').nth(3).unwrap_or(&text).to_owned();
            vec![
                json!({ "ph": "i", "s": "t", "name": name, "pid": trace_event.host.0, "tid": EVENTS_TID, "ts": ns_to_us(trace_event.t_ns) }),
            ]
        }
    }
}

fn operation_slice(run: &CompletedRun, operation: &Operation) -> Option<Value> {
    let site = *run.spec.settings.client_sites().get(operation.client as usize)?;
    let host = run.plan.spec.topology.sites.get(site)?.client_host?;
    let request = run.requests.get(&operation.id);
    let end = match operation.status {
        OperationStatus::Ok { outcome, by } => {
            let by = by.map_or(String::new(), |by| format!(" at {}", run.trace.name(by.node)));
            let response = run.responses.get(&operation.id).map_or("ok", String::as_str);
            if request.is_some() {
                format!("{response}{by}")
            } else {
                format!("{outcome}{by}")
            }
        }
        OperationStatus::Fail => "failed".into(),
        OperationStatus::Info => "unknown".into(),
    };
    let name = format!(
        "#{} {}: {end}",
        operation.id,
        request.cloned().unwrap_or_else(|| operation.op.to_string())
    );
    let dur_us = ns_to_us(operation.end_ns - operation.start_ns);
    Some(slice(
        name,
        host,
        FIRST_CLIENT_TID + operation.client,
        operation.start_ns,
        dur_us,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_operation_is_a_slice_and_every_flow_has_both_ends() {
        let mut run = crate::test_fixtures::failing_run();
        run.trace
            .events
            .retain(|event| !matches!(event.kind, EventKind::Send { .. } | EventKind::Deliver { .. }));
        let message = MessageId {
            host: HostId(1),
            number: 1,
        };
        let class = schism_core::trace::MessageKind::Replicate;
        let sent = EventKind::Send {
            to: HostId(2),
            message,
            class,
            cause: None,
            payload: 0,
        };
        let delivered = EventKind::Deliver {
            from: HostId(1),
            message,
            class,
        };
        for (t_ns, host, kind) in [(5, 1, sent), (6, 2, delivered), (7, 2, delivered)] {
            run.trace.events.push(Event {
                t_ns,
                host: HostId(host),
                seq: 0,
                kind,
            });
        }
        run.trace.sort();
        let read: Value = serde_json::from_str(&to_perfetto(&run)).unwrap();
        let with_phase = |phase: &str| {
            let slices = read["traceEvents"].as_array().unwrap();
            slices
                .iter()
                .filter(|slice| slice["ph"] == phase)
                .cloned()
                .collect::<Vec<_>>()
        };
        let operations = with_phase("X")
            .iter()
            .filter(|slice| slice["name"].as_str().unwrap().starts_with('#'))
            .count();
        assert_eq!(operations, run.history.operations.len());
        assert_eq!(
            (with_phase("s").len(), with_phase("f").len()),
            (1, 1),
            "a duplicated message should be one flow"
        );
        assert_eq!(with_phase("s")[0]["id"], with_phase("f")[0]["id"]);
        let leaders = with_phase("X")
            .iter()
            .filter(|slice| slice["name"].as_str().unwrap().starts_with("leader"))
            .count();
        let promotions = run
            .trace
            .events
            .iter()
            .filter(|event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. }));
        assert!(leaders >= 2 && leaders == promotions.count(), "{leaders}");
    }
}
