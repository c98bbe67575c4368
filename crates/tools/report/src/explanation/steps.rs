//! Selects the few steps of a run that explain a violation.
//!
//! The evidence comes first. The remaining lines are shared between several lists, such as the faults and the
//! elections, each of which contributes its latest steps. A minimized run usually fits completely.

use super::ViolationContext;
use crate::event_format::describe_event_with;
use crate::terminal_style::pluralize;
use schism_checks::format_seconds;
use schism_checks::history::columnar::MAX_TIME;
use schism_checks::history::{Operation, OperationStatus, abbreviate};
use schism_run::cluster_state::ClusterState;
use schism_run::metrics::fault_spans::fault_spans;
use schism_trace::kv::{Key, RequestId, Value};
use schism_trace::time::ScenarioTime;
use schism_trace::{DropReason, Event, EventKind, HostId, HostSet, MessageId, MessageKind, Role};
use serde::Serialize;
use std::collections::BTreeSet;

/// The number of steps that leaves room on a screen for the rule and the logs.
const MAX_STEPS: usize = 15;
/// The largest number of cited operations among them.
const MAX_CITED_OPERATIONS: usize = 8;
/// The largest number of steps from each list of details: other operations, messages, and writes to storage.
const MAX_DETAILS: usize = 3;

/// One line of an explanation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(rename = "ExplanationStep"))]
pub struct Step {
    /// The time of an event, the start of a fault or the end of an operation.
    #[serde(rename = "t_ns")]
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    pub time: ScenarioTime,
    /// The node or client that acted, or `fault`.
    pub actor: String,
    /// The action.
    pub text: String,
    /// Whether the certificate cites this step.
    pub is_evidence: bool,
    /// The order among simultaneous steps.
    #[serde(skip)]
    order: StepOrder,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StepOrder {
    /// The index of a fault in the schedule.
    Fault(usize),
    /// The position of an event in the trace.
    Event(usize),
    Operation {
        start: ScenarioTime,
        id: u32,
    },
}

/// Returns the steps in order of time, and a description of the faults and the evidence that they omit, if any.
pub(super) fn select(context: &ViolationContext) -> (Vec<Step>, Option<String>) {
    let mut steps = context.evidence();
    let mut faults = context.faults();
    let mut elections = context.elections();
    let mut other_lists = [
        context.ordering_reads(),
        context.observed_writes(),
        context.cited_reads(),
        context.node_changes(),
        context.message_faults(),
        context.other_operations(),
        context.storage_writes(),
        context.received_messages(),
    ];

    // The lists take turns to contribute their latest remaining step. `move_latest` does nothing once `steps` is full.
    for _round in 0..MAX_STEPS {
        // Faults and elections get a double share, because everything else follows from them.
        for _ in 0..2 {
            move_latest(&mut faults, &mut steps);
            move_latest(&mut elections, &mut steps);
        }
        for list in &mut other_lists {
            move_latest(list, &mut steps);
        }
    }

    steps.sort_by_key(|step| (step.time, step.order));
    let names = &context.run.spec.settings.names;
    for step in &mut steps {
        step.actor = names.substitute(&step.actor);
        step.text = names.substitute(&step.text);
    }

    let omitted_operations = context.cited.len().saturating_sub(MAX_CITED_OPERATIONS);
    let omitted_faults = faults.len();
    (steps, describe_omitted(omitted_faults, omitted_operations))
}

fn describe_omitted(faults: usize, operations: usize) -> Option<String> {
    let mut parts = Vec::new();
    if faults > 0 {
        parts.push(pluralize(faults as u64, "earlier fault"));
    }
    if operations > 0 {
        parts.push(pluralize(operations as u64, "earlier cited operation"));
    }
    (!parts.is_empty()).then(|| parts.join(" and "))
}

fn move_latest(list: &mut Vec<Step>, selected: &mut Vec<Step>) {
    if selected.len() >= MAX_STEPS {
        return;
    }
    let Some(step) = list.pop() else { return };

    // A leader often sends a heartbeat and its entries at the same instant.
    let is_repeated = |other: &Step| other.time == step.time && other.actor == step.actor && other.text == step.text;
    if !selected.iter().any(is_repeated) {
        selected.push(step);
    }
}

/// Returns the last `count` of `items`, or all if there are fewer.
fn last<T>(items: &[T], count: usize) -> &[T] {
    &items[items.len().saturating_sub(count)..]
}

/// Returns a read which shows that `value` was stored before `write` began, unless the write of `value` shows that itself.
fn find_ordering_read<'a>(history: &'a [Operation], value: Value, write: &Operation) -> Option<&'a Operation> {
    let mut earlier = history
        .iter()
        .filter(|other| other.key() == write.key() && other.end < write.start);

    let stores_value = |other: &Operation| other.is_acknowledged_write() && other.op.written_value() == Some(value);
    if earlier.clone().any(stores_value) {
        return None;
    }
    earlier.find(|other| other.observed_value() == Some(Some(value)))
}

impl ViolationContext<'_> {
    fn evidence(&self) -> Vec<Step> {
        let cited = last(&self.cited, MAX_CITED_OPERATIONS);
        let mut steps: Vec<Step> = cited.iter().map(|operation| self.operation_step(operation)).collect();
        if let Some(event) = self.violating_event {
            steps.push(self.event_step(self.earlier_events.len(), event));
        }

        for step in &mut steps {
            step.is_evidence = true;
        }
        steps
    }

    /// Returns the faults that started by the time of the violation, in the order in which they end. Steps are selected
    /// from the back of the list, so the faults that are still active have priority.
    fn faults(&self) -> Vec<Step> {
        let mut spans: Vec<_> = fault_spans(&self.run.trace).into_iter().collect();
        spans.retain(|(_, span)| span.from <= self.at);
        spans.sort_by_key(|(_, span)| span.until.min(self.at));

        let mut steps = Vec::new();
        for (index, span) in spans {
            let kind = &self.run.plan.faults()[index].kind;
            let mut text = kind.to_string();
            if let Some(node) = kind.role().and_then(|role| span.role_holders.get(role)) {
                text += &format!(" ({node})");
            }
            if span.until < ScenarioTime::NEVER {
                text += &format!(", until {}", format_seconds(span.until));
            }

            steps.push(Step {
                time: span.from,
                actor: "fault".into(),
                text,
                is_evidence: false,
                order: StepOrder::Fault(index),
            });
        }
        steps
    }

    /// Returns the elections, and the ends of the leaders' terms.
    fn elections(&self) -> Vec<Step> {
        let mut cluster = ClusterState::new(&self.run.trace);
        let mut positions = Vec::new();

        for (position, event) in self.earlier_events.iter().enumerate() {
            if let EventKind::Role { role, scope, .. } = event.kind
                && cluster.is_node(event.host)
            {
                let was_leader = cluster.node(event.host).role_in(scope) == Some(Role::Leader);
                if was_leader || role == Role::Leader {
                    positions.push(position);
                }
            }
            cluster.apply(event);
        }
        self.event_steps(last(&positions, MAX_STEPS))
    }

    /// Returns the new configurations, and the rare events of the nodes concerned, such as restarts.
    fn node_changes(&self) -> Vec<Step> {
        let mut configurations = BTreeSet::new();
        let mut positions = Vec::new();

        for (position, event) in self.earlier_events.iter().enumerate() {
            if let EventKind::Members { at, .. } = event.kind {
                let is_new = configurations.insert(at);
                if is_new && at.index > 0 {
                    positions.push(position);
                }
            } else if event.time > ScenarioTime::ZERO && self.nodes.contains(event.host) && self.is_notable(event) {
                positions.push(position);
            }
        }
        self.event_steps(last(&positions, MAX_STEPS))
    }

    fn is_notable(&self, event: &Event) -> bool {
        let faults = self.run.plan.faults();
        match event.kind {
            // A fault that starts with a crash already says so.
            EventKind::Crash => faults.iter().all(|fault| fault.start() != event.time),
            EventKind::Panic
            | EventKind::Wipe
            | EventKind::PowerOff { .. }
            | EventKind::FoundLog { .. }
            | EventKind::Truncate { .. }
            | EventKind::SnapshotInstalled { .. } => true,
            _ => false,
        }
    }

    /// Returns the reads which show that a cited read found a value from before a cited write. Without them, a slow write
    /// of that value would seem to explain the read.
    fn ordering_reads(&self) -> Vec<Step> {
        let history = &self.run.history.operations;
        let cited = last(&self.cited, MAX_CITED_OPERATIONS);

        let mut reads = Vec::new();
        for write in cited.iter().filter(|operation| operation.is_acknowledged_write()) {
            let later = cited.iter().filter(|operation| operation.start > write.end);
            for value in later.filter_map(|operation| operation.observed_value().flatten()) {
                reads.extend(find_ordering_read(history, value, write));
            }
        }
        reads.into_iter().map(|read| self.operation_step(read)).collect()
    }

    /// Returns the writes of the values that the cited operations found. A slow one may end after the violation.
    fn observed_writes(&self) -> Vec<Step> {
        let mut writes: Vec<&Operation> = Vec::new();
        for read in last(&self.cited, MAX_CITED_OPERATIONS) {
            let Some(Some(value)) = read.observed_value() else {
                continue;
            };
            let mut operations = self.run.history.operations.iter();
            let is_source = |write: &&Operation| write.key() == read.key() && write.op.written_value() == Some(value);
            writes.extend(operations.find(is_source));
        }

        writes.into_iter().map(|write| self.operation_step(write)).collect()
    }

    /// Returns the events of the reads in the evidence at the nodes, whose state may have changed before the response.
    fn cited_reads(&self) -> Vec<Step> {
        let reads = self.cited.iter().filter(|operation| !operation.is_update());
        let mut requests: Vec<_> = reads.map(|read| read.request_id).collect();
        if let Some(Event {
            kind: EventKind::Acknowledge { request_id, .. },
            ..
        }) = self.violating_event
        {
            requests.push(*request_id);
        }

        self.latest_events(MAX_DETAILS, |event| match event.kind {
            EventKind::LocalRead { request_id, .. } | EventKind::Acknowledge { request_id, .. } => {
                requests.contains(&request_id)
            }
            _ => false,
        })
    }

    fn message_faults(&self) -> Vec<Step> {
        self.latest_events(MAX_DETAILS, |event| match event.kind {
            EventKind::Drop {
                to,
                reason: DropReason::Loss,
                ..
            }
            | EventKind::Delay { to, .. }
            | EventKind::Duplicate { to, .. } => self.nodes.contains(event.host) || self.nodes.contains(to),
            _ => false,
        })
    }

    /// Returns the latest operations that the certificate does not cite. If it cites any, they are on the same keys.
    fn other_operations(&self) -> Vec<Step> {
        let is_relevant = |operation: &&Operation| {
            let shares_key = self.cited.is_empty() || self.cited.iter().any(|cited| cited.key() == operation.key());
            let is_served_read = !operation.is_update() && operation.outcome().is_some();
            // The operations of the warm-up end at time 0.
            let has_ended_before = ScenarioTime::ZERO < operation.end && operation.end <= self.at;
            has_ended_before && shares_key && !is_served_read && !self.cited.contains(operation)
        };

        let mut operations: Vec<&Operation> = self.run.history.operations.iter().filter(is_relevant).collect();
        operations.sort_by_key(|operation| operation.end);
        last(&operations, MAX_DETAILS)
            .iter()
            .map(|operation| self.operation_step(operation))
            .collect()
    }

    fn storage_writes(&self) -> Vec<Step> {
        self.latest_events(MAX_DETAILS, |event| {
            let is_write = matches!(
                event.kind,
                EventKind::Vote { committed: false, .. }
                    | EventKind::Append { .. }
                    | EventKind::Commit { .. }
                    | EventKind::SnapshotBuilt { .. }
                    | EventKind::JournalCompacted
            );
            is_write && self.nodes.contains(event.host)
        })
    }

    /// Returns the last Raft messages that the node which broke the rule had received.
    fn received_messages(&self) -> Vec<Step> {
        use MessageKind::{AppendEntries, AppendEntriesReply, InstallSnapshot, Vote, VoteReply};

        let receivers = self
            .violating_event
            .map_or(self.nodes, |event| HostSet::singleton(event.host));
        self.latest_events(MAX_DETAILS, |event| match event.kind {
            EventKind::Deliver {
                class: AppendEntries | AppendEntriesReply | Vote | VoteReply | InstallSnapshot,
                ..
            } => receivers.contains(event.host),
            _ => false,
        })
    }

    /// Returns the last `count` of the earlier events that are wanted.
    fn latest_events(&self, count: usize, is_wanted: impl Fn(&Event) -> bool) -> Vec<Step> {
        let events = self.earlier_events;
        let positions: Vec<usize> = (0..events.len())
            .filter(|position| is_wanted(&events[*position]))
            .collect();
        self.event_steps(last(&positions, count))
    }

    /// Returns the steps for the earlier events at `positions`.
    fn event_steps(&self, positions: &[usize]) -> Vec<Step> {
        positions
            .iter()
            .map(|position| self.event_step(*position, &self.earlier_events[*position]))
            .collect()
    }

    fn event_step(&self, position: usize, event: &Event) -> Step {
        Step {
            time: event.time,
            actor: self.run.trace.name(event.host).to_owned(),
            text: self.describe(event, &self.earlier_events[..position]),
            is_evidence: false,
            order: StepOrder::Event(position),
        }
    }

    /// Describes `event`, with what the `earlier` events add to it.
    fn describe(&self, event: &Event, earlier: &[Event]) -> String {
        let trace = &self.run.trace;
        let text = describe_event_with(trace, event, &|request_id, key| self.name_request(request_id, key));
        let class_of = |message| find_sending(&trace.events, message).map_or("a message", |(_, class)| class.name());

        // The IDs of messages are omitted, because no other step refers to them.
        match event.kind {
            EventKind::Role {
                role: Role::Leader,
                term,
                ..
            } => text + &describe_votes(earlier, event.host, term),
            EventKind::Vote {
                term,
                candidate,
                committed: true,
            } => text + &describe_votes(earlier, candidate, term),
            EventKind::Deliver {
                message, class, from, ..
            } => {
                format!(
                    "handles {class} from {}{}",
                    trace.name(from),
                    describe_sending(earlier, message)
                )
            }
            EventKind::Drop { class, to, .. } => format!("loses {class} to {}", trace.name(to)),
            EventKind::Delay { message, to, by } => {
                format!(
                    "delays {} to {} by {}",
                    class_of(message),
                    trace.name(to),
                    format_seconds(by)
                )
            }
            EventKind::Duplicate { message, to, by } => {
                let delay = format_seconds(by);
                format!(
                    "duplicates {} to {}, the copy {delay} later",
                    class_of(message),
                    trace.name(to)
                )
            }
            // A hash would say nothing. The certificate names the field that differs.
            EventKind::SurvivingState { applied, .. } => {
                format!("would keep its state up to entry {applied} after a power loss")
            }
            EventKind::State { at, .. } => format!("reports its state after entry {}", at.index),
            _ => text,
        }
    }

    fn name_request(&self, request_id: RequestId, key: Option<Key>) -> String {
        match (self.operations.get(&request_id), key) {
            (Some(operation), _) => self.name_operation(operation),
            // Only the reads of the stale-read probe are missing from the history.
            (None, Some(key)) => format!("probe get {key}"),
            (None, None) => request_id.to_string(),
        }
    }

    fn operation_step(&self, operation: &Operation) -> Step {
        let mut text = format!(
            "{}, sent at {}: {}",
            self.name_operation(operation),
            format_seconds(operation.start),
            self.describe_result(operation)
        );
        if operation.attempts > 1 {
            text += &format!(" (attempt {})", operation.attempts);
        }

        // An operation that was in flight at the end of the run has no end time.
        let time = if operation.end >= MAX_TIME {
            operation.start
        } else {
            operation.end
        };
        let order = StepOrder::Operation {
            start: operation.start,
            id: operation.id,
        };
        Step {
            time,
            actor: format!("client {}", operation.client),
            text,
            is_evidence: false,
            order,
        }
    }

    /// Describes the result of `operation`, with the node that acknowledged it or else received its last attempt.
    fn describe_result(&self, operation: &Operation) -> String {
        let result = match operation.describe_response() {
            Some(response) => abbreviate(response),
            None if operation.status == OperationStatus::Fail => "refused".to_owned(),
            None => return "outcome unknown".to_owned(),
        };
        match self.last_node_of(operation) {
            Some(node) => format!("{result} at {node}"),
            None => result,
        }
    }

    /// Returns the node that acknowledged `operation`, or else the one to which its last attempt was sent.
    fn last_node_of(&self, operation: &Operation) -> Option<HostId> {
        if let Some(acknowledger) = operation.acknowledger() {
            return Some(acknowledger.node);
        }

        let last_attempt = self
            .run
            .attempts
            .iter()
            .rfind(|attempt| attempt.operation == operation.id);
        last_attempt.map(|attempt| attempt.node)
    }
}

/// Lists the nodes that have saved a vote for `leader` in `leader_term`. Empty if there are none.
fn describe_votes(events: &[Event], leader: HostId, leader_term: u64) -> String {
    let vote = EventKind::Vote {
        term: leader_term,
        candidate: leader,
        committed: false,
    };
    let voters: HostSet = events
        .iter()
        .filter(|event| event.kind == vote)
        .map(|event| event.host)
        .collect();
    if voters.is_empty() {
        String::new()
    } else {
        format!(" (votes: {voters})")
    }
}

/// Returns the position of the event that sent `wanted`, and the kind of that message.
fn find_sending(events: &[Event], wanted: MessageId) -> Option<(usize, MessageKind)> {
    events
        .iter()
        .enumerate()
        .find_map(|(position, event)| match event.kind {
            EventKind::Send { message, class, .. } if message == wanted => Some((position, class)),
            _ => None,
        })
}

/// Describes when `message` was sent, and the term that its sender had saved by then.
fn describe_sending(events: &[Event], message: MessageId) -> String {
    let Some((position, _)) = find_sending(events, message) else {
        return String::new();
    };
    let term = events[..position].iter().rev().find_map(|event| match event.kind {
        EventKind::Vote { term, .. } if event.host == message.host => Some(format!(", term {term}")),
        _ => None,
    });
    format!(
        " (sent {}{})",
        format_seconds(events[position].time),
        term.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::kv::{Op, Response};
    use std::ops::Range;

    fn served(id: u32, op: Op, ms: Range<u64>, outcome: Response) -> Operation {
        let interval = ScenarioTime::from_millis(ms.start)..ScenarioTime::from_millis(ms.end);
        Operation::new(id, op, interval, OperationStatus::Ok { outcome, by: None })
    }

    #[test]
    fn read_is_needed_only_to_order_overlapping_writes() {
        let key = Key(0);
        let first_put = |end_ms| served(0, Op::Put { key, value: 1 }, 0..end_ms, Response::Done);
        let read = served(1, Op::Get { key }, 10..20, Response::Value(Some(1)));
        let second_put = served(2, Op::Put { key, value: 2 }, 30..40, Response::Done);

        let overlapping = [first_put(50), read.clone(), second_put.clone()];
        assert_eq!(find_ordering_read(&overlapping, 1, &second_put), Some(&read));

        let sequential = [first_put(25), read, second_put.clone()];
        assert_eq!(find_ordering_read(&sequential, 1, &second_put), None);
    }
}
