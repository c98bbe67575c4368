//! One chronological log of a run: faults, changes of the nodes, their output, the clients' attempts and the violations.

use crate::event_format::{describe_event, describe_event_with};
use schism_checks::history::Operation;
use schism_checks::history::text_escaping::escape_control_chars;
use schism_run::CompletedRun;
use schism_run::clients::attempt_log::AttemptRecord;
use schism_run::systems::client_protocol::ClientReply;
use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The kind of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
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
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct LogEntry {
    /// The time, which is zero throughout the warm-up.
    #[serde(rename = "t_ns")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub time: ScenarioTime,
    /// The kind of entry.
    pub kind: LogKind,
    /// The host that the entry concerns, or `None` if it concerns all.
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub host: Option<HostId>,
    /// The host or client that the entry comes from, or `warm-up`, `fault` or `violation`.
    pub source: String,
    /// The text, which has several lines only in a violation.
    pub text: String,
}

/// Returns the log of `run`, in order of time.
pub fn event_log(run: &CompletedRun) -> Vec<LogEntry> {
    let mut log = Vec::new();
    add_warm_up_note(run, &mut log);
    log.extend(run.trace.events.iter().filter_map(|event| describe(run, event)));
    add_lost_data(run, &mut log);
    add_output(run, &mut log);
    add_attempts(run, &mut log);
    add_violating_local_reads(run, &mut log);
    add_violations(run, &mut log);

    // The whole warm-up has time 0. A fault at that time starts after it, so it is sorted last.
    log.sort_by_key(|entry| {
        let is_initial_fault = entry.time == ScenarioTime::ZERO && entry.kind == LogKind::Fault;
        (entry.time, is_initial_fault)
    });
    log
}

fn add_warm_up_note(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    if run.attempts.iter().any(is_warm_up) {
        log.push(LogEntry {
            time: ScenarioTime::ZERO,
            kind: LogKind::Output,
            host: None,
            source: "schism".into(),
            text: "the time stays at 0 until the warm-up has ended".into(),
        });
    }
}

fn add_lost_data(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    for (time, host, description) in &run.program_output.lost_data {
        log.push(LogEntry {
            time: *time,
            kind: LogKind::Node,
            host: Some(*host),
            source: run.trace.name(*host).to_owned(),
            text: format!("power loss: {}", escape_control_chars(description)),
        });
    }
}

/// Adds the lines that the nodes printed, after a note if earlier ones were dropped.
fn add_output(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    let output = &run.program_output;
    if output.dropped_lines > 0
        && let Some(first) = output.lines.front()
    {
        let text = format!("{} earlier lines of output were dropped", output.dropped_lines);
        log.push(LogEntry {
            time: first.time,
            kind: LogKind::Output,
            host: None,
            source: "schism".into(),
            text,
        });
    }

    for line in output.lines.iter().filter(|line| line.client.is_none()) {
        log.push(LogEntry {
            time: line.time,
            kind: LogKind::Output,
            host: Some(line.host),
            source: run.trace.name(line.host).to_owned(),
            text: line.text.clone(),
        });
    }
}

/// Adds the reads of co-located clients whose acknowledgement is a violation. Only the trace has them.
fn add_violating_local_reads(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    let violations = &run.outcome.violations;
    let is_violating = |event: &Event| {
        violations
            .iter()
            .any(|found| found.certificate.event == Some(event.id()))
    };
    let name_read = |_, key: Option<Key>| format!("get {} (probe)", key.expect("both events of a read have its key"));
    let entry = |event: &Event| LogEntry {
        time: event.time,
        kind: LogKind::Evidence,
        host: Some(event.host),
        source: run.trace.name(event.host).to_owned(),
        text: describe_event_with(&run.trace, event, &name_read),
    };

    let mut local_reads = BTreeMap::new();
    for event in &run.trace.events {
        match event.kind {
            EventKind::LocalRead { request_id, .. } => {
                local_reads.insert(request_id, event);
            }
            EventKind::Acknowledge { request_id, .. } => {
                if let Some(read) = local_reads.remove(&request_id)
                    && is_violating(event)
                {
                    log.extend([entry(read), entry(event)]);
                }
            }
            _ => {}
        }
    }
}

fn add_violations(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    let end = run.outcome.end();
    for violation in &run.outcome.violations {
        log.push(LogEntry {
            time: violation.certificate.at.unwrap_or(end),
            kind: LogKind::Violation,
            host: None,
            source: "violation".into(),
            text: format!("{}: {}", violation.check.name(), violation.certificate),
        });
    }
}

/// Returns the entry for a fault or for a change of a node.
fn describe(run: &CompletedRun, event: &Event) -> Option<LogEntry> {
    use EventKind::*;

    let kind_of = |fault: u32| &run.plan.faults()[fault as usize].kind;
    let fault_entry = |text| LogEntry {
        time: event.time,
        kind: LogKind::Fault,
        host: None,
        source: "fault".to_owned(),
        text,
    };

    let entry = match event.kind {
        FaultStart {
            fault,
            resolved: Some(node),
        } => fault_entry(format!("starts: {} ({node})", kind_of(fault))),
        FaultStart { fault, resolved: None } => fault_entry(format!("starts: {}", kind_of(fault))),
        FaultEnd { fault } => fault_entry(format!("ends: {}", kind_of(fault))),
        Start | Crash | Pause | Resume | Panic | PowerOff { .. } | Wipe | Role { .. } => LogEntry {
            time: event.time,
            kind: LogKind::Node,
            host: Some(event.host),
            source: run.trace.name(event.host).to_owned(),
            text: describe_event(&run.trace, event),
        },
        _ => return None,
    };
    Some(entry)
}

/// Adds the request and the reply of each attempt, except for those that a starting cluster has refused in the warm-up.
fn add_attempts(run: &CompletedRun, log: &mut Vec<LogEntry>) {
    let operations: BTreeMap<u32, &Operation> = run.history.operations.iter().map(|op| (op.id, op)).collect();
    let formatter = AttemptFormatter::new(run);

    for attempt in &run.attempts {
        let is_refused = matches!(attempt.reply, Some((ClientReply::Refused { .. }, _)));
        if is_refused && is_warm_up(attempt) {
            continue;
        }
        if let Some(operation) = operations.get(&attempt.operation) {
            formatter.add(attempt, operation, log);
        }
    }
}

/// Returns `true` if `attempt` ended in the warm-up, throughout which the time is 0.
fn is_warm_up(attempt: &AttemptRecord) -> bool {
    matches!(attempt.reply, Some((_, ScenarioTime::ZERO)))
}

/// Turns the attempts of a run into entries.
struct AttemptFormatter<'a> {
    run: &'a CompletedRun,
    /// The IDs of the operations in the certificates.
    cited: BTreeSet<u32>,
    /// The error that each client reported at each time.
    errors: BTreeMap<(u32, ScenarioTime), &'a String>,
}

impl<'a> AttemptFormatter<'a> {
    fn new(run: &'a CompletedRun) -> AttemptFormatter<'a> {
        let violations = run.outcome.violations.iter();
        let cited = violations
            .flat_map(|found| &found.certificate.operations)
            .copied()
            .collect();

        let lines = run.program_output.lines.iter();
        let errors = lines
            .filter_map(|line| Some(((line.client?, line.time), &line.text)))
            .collect();
        AttemptFormatter { run, cited, errors }
    }

    /// Adds an entry for the request of `attempt`, and one for its reply if it has one.
    fn add(&self, attempt: &AttemptRecord, operation: &Operation, log: &mut Vec<LogEntry>) {
        let node = attempt.node;
        let mut request = format!("#{} {}", operation.id, operation.describe_request());
        if self.run.plan.is_probe(operation) && !is_warm_up(attempt) {
            request += " (probe)";
        }

        let kind = if self.cited.contains(&operation.id) {
            LogKind::Evidence
        } else {
            LogKind::Attempt
        };
        let source = if is_warm_up(attempt) {
            "warm-up".to_owned()
        } else {
            format!("client {}", operation.client)
        };
        let names = &self.run.spec.settings.names;
        let entry = |time, text: String| LogEntry {
            time,
            kind,
            host: Some(node),
            source: names.substitute(&source),
            text: names.substitute(&text),
        };

        log.push(entry(attempt.start, format!("{request} -> {node}")));
        if let Some((end, reply)) = self.describe_reply(attempt, operation) {
            log.push(entry(end, format!("{request} <- {node}: {reply}")));
        }
    }

    /// Returns the time and the description of the reply to `attempt`, unless the run ended first.
    fn describe_reply(&self, attempt: &AttemptRecord, operation: &Operation) -> Option<(ScenarioTime, String)> {
        let (reply, end) = attempt.reply?;
        let text = attempt.describe_reply(operation)?;

        let text = match (reply, self.errors.get(&(operation.client, end))) {
            (ClientReply::Ok { acknowledged_by, .. }, _) if acknowledged_by != attempt.node => {
                format!("{text:.200}, from {acknowledged_by}")
            }
            (ClientReply::Ok { .. }, _) => format!("{text:.200}"),
            // The errors of the warm-up all have time 0, so they cannot be attributed to their attempts.
            (_, Some(error)) if !is_warm_up(attempt) => format!("{text}: {error}"),
            _ => text,
        };
        Some((end, text))
    }
}
