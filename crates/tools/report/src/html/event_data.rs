//! The encoding of a trace for the viewer. A new kind of event needs only an [`event_template`], which is embedded with it.

use crate::columnar_encoding::{ColumnTable, HashInterner};
use crate::event_templates::event_template;
use schism_trace::{Event, EventKind, HostId, MessageId, Trace};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// All events of a run. The time, host and kind of each are in arrays, in trace order.
#[derive(Serialize)]
pub(super) struct EventData<'a> {
    /// The greatest common divisor of the times, which keeps the numbers in `t` small.
    unit_ns: u64,
    /// The time since the previous event, in multiples of `unit_ns`.
    t: Vec<u64>,
    host: Vec<HostId>,
    /// Indices into `kinds`.
    kind: Vec<u16>,
    kinds: Vec<NamedTemplate>,
    tables: EventTables<'a>,
}

/// Two events have the same kind only if they have the same name and the same template.
#[derive(PartialEq, Serialize)]
struct NamedTemplate {
    name: &'static str,
    template: &'static str,
}

impl EventData<'_> {
    pub(super) fn new(trace: &Trace) -> EventData<'_> {
        let times_ns = trace.events.iter().map(|event| event.time.as_nanos());
        let mut data = EventData {
            unit_ns: times_ns.fold(0, gcd).max(1),
            t: Vec::new(),
            host: Vec::new(),
            kind: Vec::new(),
            kinds: Vec::new(),
            tables: EventTables::new(trace),
        };

        let mut previous_ns = 0;
        for event in &trace.events {
            let time_ns = event.time.as_nanos();
            data.t.push((time_ns - previous_ns) / data.unit_ns);
            previous_ns = time_ns;

            data.host.push(event.host);
            let kind = data.index_of_kind(&event.kind);
            data.kind.push(kind);
        }
        data
    }

    /// Returns the index of an event's kind in `kinds`, to which it is added if it is new.
    fn index_of_kind(&mut self, event: &EventKind) -> u16 {
        let kind = NamedTemplate {
            name: event.name(),
            template: event_template(event),
        };
        let known = self.kinds.iter().position(|other| *other == kind);
        let index = known.unwrap_or_else(|| {
            self.kinds.push(kind);
            self.kinds.len() - 1
        });
        index as u16
    }
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The remaining fields of the events, in one table for each name. Only the table that is being written is in memory.
struct EventTables<'a> {
    trace: &'a Trace,
    events_by_name: BTreeMap<&'static str, Vec<&'a Event>>,
    /// The label of each sent message that has one. The event that delivers or drops the message repeats it.
    message_labels: BTreeMap<MessageId, &'a str>,
}

/// What the system says about a role or a message.
#[derive(Serialize)]
struct Annotations<'a> {
    label: Option<&'a str>,
    /// The fields of a sent message, as a JSON object.
    fields: Option<&'a String>,
}

impl<'a> EventTables<'a> {
    fn new(trace: &'a Trace) -> EventTables<'a> {
        let mut events_by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut message_labels = BTreeMap::new();
        for event in &trace.events {
            events_by_name.entry(event.kind.name()).or_default().push(event);
            if let EventKind::Send { message, .. } = event.kind
                && let Some(label) = trace.labels.get(event)
            {
                message_labels.insert(message, label);
            }
        }

        EventTables {
            trace,
            events_by_name,
            message_labels,
        }
    }

    fn annotations(&self, event: &Event) -> Annotations<'a> {
        let label = match event.kind {
            EventKind::Deliver { message, .. }
            | EventKind::Discard { message, .. }
            | EventKind::Drop { message, .. } => self.message_labels.get(&message).copied(),
            _ => self.trace.labels.get(event),
        };
        let fields = match event.kind {
            EventKind::Send { payload, .. } => self.trace.message_fields.get(&payload),
            _ => None,
        };
        Annotations { label, fields }
    }
}

impl Serialize for EventTables<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut hashes = HashInterner::default();
        let tables = self.events_by_name.iter().map(|(name, events)| {
            let mut table = ColumnTable::default();
            for event in events {
                table.push(&(&event.kind, self.annotations(event)));
            }
            (name, table.encode(&mut hashes))
        });
        serializer.collect_map(tables)
    }
}
