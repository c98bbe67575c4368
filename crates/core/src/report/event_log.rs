//! One chronological log of a run: faults, changes of the nodes, their output, the clients' attempts and the violations.

use crate::history::Operation;
use crate::history::text_escaping::escape_control_chars;
use crate::run::CompletedRun;
use crate::systems::client_protocol::ClientReply;
use crate::trace::{Event, EventKind, HostId};
use schism_viewer::event_format::describe_event;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The kind of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LogKind {
    /// The start or end of a fault.
    Fault,
    /// A change of a node, such as a crash or a new role.
    Node,
    /// A line that a program printed.
    Output,
    /// A client's request, or the reply to it.
    Attempt,
    /// An attempt of an operation that a violation's certificate cites.
    Evidence,
    /// A violation, at the time at which it became certain.
    Violation,
}

/// An entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct LogEntry {
    /// The scenario time, in nanoseconds. It is 0 throughout the warm-up.
    pub t_ns: u64,
    /// The kind of entry.
    pub kind: LogKind,
    /// The host that the entry concerns, or `None` if it concerns all.
    pub host: Option<HostId>,
    /// The host or client that the entry comes from, or `warm-up`, `fault` or `violation`.
    pub source: String,
    /// The text, which has several lines only in a violation.
    pub text: String,
}

/// Returns the log of `run`, in order of time.
pub fn event_log(run: &CompletedRun) -> Vec<LogEntry> {
    let mut log: Vec<LogEntry> = run
        .trace
        .events
        .iter()
        .filter_map(|event| describe(run, event))
        .collect();
    let output = &run.program_output;
    log.extend(output.lost_data.iter().map(|(t_ns, host, description)| {
        let (source, text) = (
            run.trace.name(*host).to_owned(),
            format!("power loss: {}", escape_control_chars(description)),
        );
        LogEntry {
            t_ns: *t_ns,
            kind: LogKind::Node,
            host: Some(*host),
            source,
            text,
        }
    }));
    if let Some(first) = output.lines.front().filter(|_| output.dropped_lines > 0) {
        let text = format!("{} earlier lines of output were dropped", output.dropped_lines);
        log.push(LogEntry {
            t_ns: first.t_ns,
            kind: LogKind::Output,
            host: None,
            source: "schism".into(),
            text,
        });
    }
    log.extend(output.lines.iter().filter(|line| line.client.is_none()).map(|line| {
        let (source, text) = (run.trace.name(line.host).to_owned(), line.text.clone());
        LogEntry {
            t_ns: line.t_ns,
            kind: LogKind::Output,
            host: Some(line.host),
            source,
            text,
        }
    }));
    add_attempts(run, &mut log);
    log.extend(run.outcome.violations.iter().map(|violation| {
        let t_ns = violation
            .certificate
            .at_ns
            .unwrap_or((run.outcome.simulated_s * 1e9) as u64);
        let text = format!("{}: {}", violation.check.name(), violation.certificate);
        LogEntry {
            t_ns,
            kind: LogKind::Violation,
            host: None,
            source: "violation".into(),
            text,
        }
    }));
    // A fault at time 0 starts after the warm-up.
    log.sort_by_key(|entry| (entry.t_ns, entry.t_ns == 0 && entry.kind == LogKind::Fault));
    log
}

/// Returns the entry for a fault or for a change of a node.
fn describe(run: &CompletedRun, event: &Event) -> Option<LogEntry> {
    use EventKind::*;
    let fault = |index: u32| &run.plan.faults()[index as usize].kind;
    let (kind, text) = match event.kind {
        FaultStart {
            fault: index,
            resolved: Some(node),
        } => (LogKind::Fault, format!("starts: {} ({node})", fault(index))),
        FaultStart { fault: index, .. } => (LogKind::Fault, format!("starts: {}", fault(index))),
        FaultEnd { fault: index } => (LogKind::Fault, format!("ends: {}", fault(index))),
        Start | Crash | Pause | Resume | Panic | PowerOff { .. } | Wipe | Role { .. } => {
            (LogKind::Node, describe_event(&run.trace, event))
        }
        _ => return None,
    };
    let host = (kind == LogKind::Node).then_some(event.host);
    let source = host.map_or("fault", |host| run.trace.name(host)).to_owned();
    Some(LogEntry {
        t_ns: event.t_ns,
        kind,
        host,
        source,
        text,
    })
}

/// Adds the request and the reply of each attempt, except for those that a starting cluster has refused in the warm-up.
fn add_attempts(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    let operations: BTreeMap<u32, &Operation> = run.history.operations.iter().map(|op| (op.id, op)).collect();
    let cited: BTreeSet<&u32> = run
        .outcome
        .violations
        .iter()
        .flat_map(|found| &found.certificate.operations)
        .collect();
    let lines = run.program_output.lines.iter();
    let errors: BTreeMap<_, _> = lines
        .filter_map(|line| Some(((line.client?, line.t_ns), &line.text)))
        .collect();
    for attempt in &run.attempts {
        let is_warm_up = match attempt.reply {
            Some((ClientReply::Refused { .. }, 0)) => continue,
            reply => matches!(reply, Some((_, 0))),
        };
        let (id, node) = (attempt.operation, attempt.node);
        let Some(operation @ Operation { client, .. }) = operations.get(&id) else {
            continue;
        };
        let probe = if run.plan.is_probe(operation) && !is_warm_up {
            " (probe)"
        } else {
            ""
        };
        let request = run.describe_request(operation) + probe;
        let kind = if cited.contains(&id) {
            LogKind::Evidence
        } else {
            LogKind::Attempt
        };
        let source = if is_warm_up {
            "warm-up".to_owned()
        } else {
            format!("client {client}")
        };
        let mut add = |t_ns, text| {
            log.push(LogEntry {
                t_ns,
                kind,
                host: Some(node),
                source: source.clone(),
                text,
            })
        };
        add(attempt.start_ns, format!("#{id} {request} -> {node}"));
        let Some(((reply, end_ns), text)) = attempt.reply.zip(attempt.describe_reply()) else {
            continue;
        };
        let text = match (reply, errors.get(&(*client, end_ns))) {
            (ClientReply::Ok { acknowledged_by, .. }, _) => match run.describe_model_response(operation) {
                Some(response) => response.to_owned(),
                None if acknowledged_by != node => format!("{text}, from {acknowledged_by}"),
                None => text,
            },
            // The errors of the warm-up all have time 0, so they cannot be attributed to their attempts.
            (_, Some(error)) if !is_warm_up => format!("{text}: {error}"),
            _ => text,
        };
        add(end_ns, format!("#{id} {request} <- {node}: {text}"));
    }
}
