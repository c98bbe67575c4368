//! Selects and describes the events and states that show a failure of a program that reports its Raft state.

use schism_checks::{CheckName, Violation, format_seconds};
use schism_node_protocol::{EventJournal, HandledEvent, RaftSummary, abbreviate, abbreviate_fields, describe_event};
use schism_run::CompletedRun;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

/// The maximum number of actions, timers or terms of a log in one row.
const MAX_ITEMS: usize = 6;

/// A titled list of facts about a run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct EvidenceSection {
    pub title: String,
    /// The label and the text of each fact.
    pub rows: Vec<(String, String)>,
}

/// A run with the events that each node has handled.
pub(super) struct JournaledRun<'a> {
    run: &'a CompletedRun,
    handled: BTreeMap<HostId, Vec<HandledEvent>>,
}

impl<'a> JournaledRun<'a> {
    pub(super) fn new(run: &'a CompletedRun, journal: &EventJournal) -> JournaledRun<'a> {
        JournaledRun {
            run,
            handled: journal.take(),
        }
    }

    /// Returns the event at which `violation` occurred, the one that caused it, and the state of the other nodes. If
    /// there is no such event, returns the final state of all nodes.
    pub(super) fn collect_evidence(&self, violation: Option<&Violation>) -> Vec<EvidenceSection> {
        let has_reports = self.handled.values().flatten().any(|event| event.state.is_some());
        if !has_reports {
            return Vec::new();
        }
        let Some(event) = violation.and_then(|violation| self.find_event(violation)) else {
            return vec![self.describe_final_states()];
        };

        let events = self.find_cause(event).into_iter().chain([event]);
        let describe = |event: &Event| describe_last_event(event.host, self.handled_until(event));
        let mut sections: Vec<_> = events.filter_map(describe).collect();
        sections.push(self.describe_other_nodes(event));
        sections.retain(|section| !section.rows.is_empty());
        sections
    }

    /// Returns a node that waited as a follower or candidate without any timer, and the event after which it did so.
    pub(super) fn find_node_without_timer(&self) -> Option<(HostId, EvidenceSection)> {
        let end = self.run.trace.events.last()?.time;
        self.handled.iter().find_map(|(&node, handled)| {
            let index = find_wait_without_timer(node, handled, end)?;
            Some((node, describe_last_event(node, &handled[..=index])?))
        })
    }

    /// Returns the node that was stopped and the event that it was handling, if `violation` is a crash in an event.
    pub(super) fn find_crash(&self, violation: &Violation) -> Option<(HostId, &HandledEvent)> {
        if violation.check != CheckName::Panic {
            return None;
        }

        let panic = self.find_event(violation)?;
        Some((panic.host, self.handled_until(panic).last()?))
    }

    fn events_of(&self, node: HostId) -> impl DoubleEndedIterator<Item = &Event> {
        self.run.trace.events.iter().filter(move |event| event.host == node)
    }

    /// Returns the event that broke a rule, the crash, or the last of the responses that contradict each other.
    fn find_event(&self, Violation { check, certificate }: &Violation) -> Option<&Event> {
        if !check.is_safety() {
            return None;
        }
        if let Some(id) = certificate.event {
            return self.events_of(id.host).find(|event| event.seq == id.seq);
        }
        if *check == CheckName::Panic {
            let node = *certificate.nodes.first()?;
            let panic = self.events_of(node).find(|event| event.kind == EventKind::Panic)?;
            // An invalid response is noticed only by its client, when the node has long completed the event.
            let is_unfinished = self.handled_until(panic).last()?.timers.is_none();
            return is_unfinished.then_some(panic);
        }

        let operations = self.run.history.operations.iter();
        let involved = operations.filter(|op| certificate.operations.contains(&op.id) && op.outcome().is_some());
        let last = involved.max_by_key(|op| op.end)?;
        self.run.trace.events.iter().find(
            |event| matches!(event.kind, EventKind::Acknowledge { request_id, .. } if request_id == last.request_id),
        )
    }

    /// Returns what the host of `event` has handled, up to and including the input that led to `event`.
    fn handled_until(&self, event: &Event) -> &[HandledEvent] {
        let handled = self.handled.get(&event.host).map_or(&[][..], Vec::as_slice);
        &handled[..handled.partition_point(|input| input.first_seq <= event.seq)]
    }

    /// Returns the sending of the message that the host of `event` was handling.
    fn find_cause(&self, event: &Event) -> Option<&Event> {
        let first_seq = self.handled_until(event).last()?.first_seq;
        let first = self.events_of(event.host).find(|event| event.seq == first_seq)?;
        let EventKind::Deliver { message: delivered, .. } = first.kind else {
            return None;
        };

        self.events_of(delivered.host)
            .find(|event| matches!(event.kind, EventKind::Send { message, .. } if message == delivered))
    }

    fn describe_other_nodes(&self, event: &Event) -> EvidenceSection {
        let others = self.handled.keys().filter(|node| **node != event.host);
        let row = |node: &HostId| Some((node.to_string(), self.describe_node(*node, event.time)?));
        EvidenceSection {
            title: "The other nodes at that time".to_owned(),
            rows: others.filter_map(row).collect(),
        }
    }

    fn describe_final_states(&self) -> EvidenceSection {
        let row = |(node, handled): (&HostId, &Vec<HandledEvent>)| {
            let state = self.describe_node(*node, ScenarioTime::NEVER)?;
            // Clients keep retrying, which would hide how long a node has been idle.
            let last = handled.iter().rfind(|event| !is_from_client(event))?;
            let time = format_seconds(last.time);
            let event = describe_event(&last.input);
            Some((node.to_string(), format!("{state}; last event, at {time}: {event}")))
        };
        EvidenceSection {
            title: "The nodes at the end, without the requests of clients".to_owned(),
            rows: self.handled.iter().filter_map(row).collect(),
        }
    }

    fn describe_node(&self, node: HostId, time: ScenarioTime) -> Option<String> {
        let last = self.handled[&node]
            .iter()
            .rfind(|event| event.time <= time && event.state.is_some())?;
        let state = describe_state(last)?;

        let is_later_crash = |event: &Event| event.kind == EventKind::Crash && event.seq >= last.first_seq;
        let is_down = self
            .events_of(node)
            .any(|event| is_later_crash(event) && event.time <= time);
        Some(if is_down { format!("down; was {state}") } else { state })
    }
}

/// Returns the index of the first event after which time passed while `node` lacked a timer and had no message to itself
/// outstanding. The run lasted until `end`.
fn find_wait_without_timer(node: HostId, events: &[HandledEvent], end: ScenarioTime) -> Option<usize> {
    // The events of most programs need not be parsed.
    let last_without_timer = events.iter().rposition(lacks_timer)?;

    let mut outstanding: usize = 0;
    for (index, event) in events[..=last_without_timer].iter().enumerate() {
        if is_init(event) {
            outstanding = 0;
        } else if is_from_self(event) {
            // The journal may have dropped the event that sent the message.
            outstanding = outstanding.saturating_sub(1);
        }
        outstanding += count_messages_to(node, event);

        let next_time = events.get(index + 1).map_or(end, |next| next.time);
        if lacks_timer(event) && outstanding == 0 && next_time > event.time {
            return Some(index);
        }
    }
    None
}

/// Returns whether a node is a follower or candidate without any timer after `event`.
fn lacks_timer(event: &HandledEvent) -> bool {
    let needs_timer = event.state.as_ref().is_some_and(|state| !state.is_leader);
    needs_timer && event.timers.as_ref().is_some_and(Vec::is_empty)
}

fn count_messages_to(node: HostId, event: &HandledEvent) -> usize {
    let name = node.to_string();
    output_lines(event).filter(|line| line["dest"] == name).count()
}

fn output_lines(event: &HandledEvent) -> impl Iterator<Item = Value> {
    serde_json::Deserializer::from_str(&event.output)
        .into_iter()
        .map_while(Result::ok)
}

/// Describes the last of `events`, with the node's state before and after it, and its actions.
fn describe_last_event(node: HostId, events: &[HandledEvent]) -> Option<EvidenceSection> {
    let (handled, earlier) = events.split_last()?;
    let before = earlier.last().and_then(describe_state);
    let mut after = describe_state(handled);
    if after.is_some() && after == before {
        after = Some("the same".to_owned());
    }

    let rows = [
        ("before", before),
        ("event", Some(describe_event(&handled.input))),
        ("after", after),
        ("output", describe_output(handled)),
    ];
    Some(EvidenceSection {
        title: format!("{node} at {}", format_seconds(handled.time)),
        rows: rows
            .into_iter()
            .filter_map(|(label, text)| Some((label.to_owned(), text?)))
            .collect(),
    })
}

fn is_init(event: &HandledEvent) -> bool {
    let input: Value = serde_json::from_str(&event.input).unwrap_or_default();
    input["event"] == "init"
}

fn is_from_self(event: &HandledEvent) -> bool {
    let input: Value = serde_json::from_str(&event.input).unwrap_or_default();
    input["event"] == "message" && input["src"] == input["dest"]
}

fn is_from_client(event: &HandledEvent) -> bool {
    let input: Value = serde_json::from_str(&event.input).unwrap_or_default();
    input["src"].as_str().is_some_and(|sender| sender.starts_with('c'))
}

/// Describes the state of a node after an event.
fn describe_state(event: &HandledEvent) -> Option<String> {
    let state = event.state.as_ref()?;
    let vote = state
        .voted_for
        .map_or("no vote".to_owned(), |node| format!("voted for {node}"));
    let mut parts = vec![format!("{}, term {}, {vote}", state.role, state.term)];
    parts.extend(describe_log(state));

    for (name, indices) in [("next", &state.next_index), ("match", &state.match_index)] {
        let indices = indices.iter().map(|(node, index)| format!("{node}={index}"));
        parts.extend(join(indices.collect()).map(|indices| format!("{name} {indices}")));
    }

    if let Some(timers) = &event.timers {
        let names = join(timers.iter().map(|name| abbreviate(name)).collect());
        parts.push(names.map_or("no timer".to_owned(), |names| format!("timers: {names}")));
    }
    Some(parts.join("; "))
}

fn describe_log(state: &RaftSummary) -> Vec<String> {
    let mut parts = Vec::new();
    if state.snapshot_index > 0 {
        parts.push(format!(
            "snapshot {} (term {})",
            state.snapshot_index, state.snapshot_term
        ));
    }

    let ranges = state
        .log
        .iter()
        .map(|(indices, term)| match (indices.start(), indices.end()) {
            (first, last) if first == last => format!("{first} (term {term})"),
            (first, last) => format!("{first}-{last} (term {term})"),
        });
    parts.extend(join(ranges.collect()).map(|ranges| format!("log {ranges}")));

    if !parts.is_empty() {
        parts.push(format!("commit {}", state.commit_index));
    }
    parts
}

/// Lists the actions of a node in order. Its report is included only if it was rejected.
fn describe_output(event: &HandledEvent) -> Option<String> {
    let actions = output_lines(event).filter_map(|line| match line.get("raft") {
        Some(report) if event.state.is_none() => Some(format!("report {}", abbreviate_fields(report))),
        _ => describe_action(&line),
    });
    join(actions.collect())
}

fn describe_action(line: &Value) -> Option<String> {
    if let Some(receiver) = line["dest"].as_str() {
        let kind = abbreviate_fields(&line["body"]["type"]);
        return Some(format!("send {kind} to {}", abbreviate(receiver)));
    }
    if let Some(key) = line.get("save") {
        let verb = if line["value"].is_null() { "remove" } else { "save" };
        return Some(format!("{verb} {}", abbreviate_fields(key)));
    }
    if let Some(timer) = line.get("timer") {
        let verb = if line["after"].is_null() { "cancel" } else { "set" };
        return Some(format!("{verb} timer {}", abbreviate_fields(timer)));
    }
    line.get("sync").map(|_| "sync".to_owned())
}

/// Joins a list that is not empty, and omits the middle of a long one.
fn join(mut items: Vec<String>) -> Option<String> {
    if items.len() > MAX_ITEMS {
        let middle = MAX_ITEMS / 2..items.len() - MAX_ITEMS / 2;
        let omission = format!("({} more)", middle.len());
        items.splice(middle, [omission]);
    }
    (!items.is_empty()).then(|| items.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    const INIT: &str = r#"{"event":"init"}"#;
    const FROM_PEER: &str = r#"{"event":"message","src":"n2","dest":"n1"}"#;
    const FROM_SELF: &str = r#"{"event":"message","src":"n1","dest":"n1"}"#;
    const TO_SELF: &str = r#"{"dest":"n1","body":{"type":"reset"}}"#;

    /// Searches the events of n1, a follower that never has a timer, in a run of 9 s. Each is a second, an input and an
    /// output.
    fn find_wait(events: &[(u64, &str, &str)]) -> Option<usize> {
        let follower = RaftSummary {
            role: "follower".to_owned(),
            is_leader: false,
            term: 0,
            voted_for: None,
            commit_index: 0,
            snapshot_index: 0,
            snapshot_term: 0,
            log: Vec::new(),
            next_index: BTreeMap::new(),
            match_index: BTreeMap::new(),
        };
        let handle = |&(second, input, output): &(u64, &str, &str)| HandledEvent {
            time: ScenarioTime::from_secs(second),
            first_seq: 0,
            input: input.to_owned(),
            output: output.to_owned(),
            state: Some(follower.clone()),
            timers: Some(Vec::new()),
            rejected_change: None,
        };

        let events: Vec<_> = events.iter().map(handle).collect();
        find_wait_without_timer(HostId(1), &events, ScenarioTime::from_secs(9))
    }

    #[test]
    fn node_needs_no_timer_until_its_message_to_itself_is_delivered_or_lost() {
        let sent = (0, INIT, TO_SELF);
        let unrelated = (1, FROM_PEER, "");

        assert_eq!(find_wait(&[sent, unrelated]), None);
        assert_eq!(find_wait(&[sent, unrelated, (2, FROM_SELF, "")]), Some(2));
        assert_eq!(find_wait(&[sent, unrelated, (2, INIT, "")]), Some(2));
    }

    #[test]
    fn node_needs_a_timer_only_if_time_passes() {
        assert_eq!(find_wait(&[(0, INIT, ""), (0, FROM_PEER, TO_SELF)]), None);
        assert_eq!(find_wait(&[(0, INIT, ""), (1, FROM_PEER, TO_SELF)]), Some(0));
        assert_eq!(find_wait(&[(9, INIT, "")]), None);
    }
}
