//! The encoding of a trace for the viewer. A new kind of event needs only an [`event_template`], which is embedded with it.

use crate::columnar_encoding::{ColumnTable, HashInterner, deltas};
use crate::event_templates::event_template;
use schism_trace::{Event, EventKind, MessageId, Trace};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// All events of a run. The time, host and kind of each are in arrays, in trace order.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(super) struct EventData<'a> {
    unit_ns: u64,
    #[cfg_attr(test, ts(as = "Vec<i64>"))]
    t: TimeDeltas<'a>,
    #[serde(serialize_with = "serialize_hosts")]
    #[cfg_attr(test, ts(as = "Vec<u16>"))]
    host: &'a [Event],
    /// Indices into `kinds`.
    kind: Vec<u16>,
    kinds: Vec<NamedTemplate>,
    #[cfg_attr(test, ts(as = "BTreeMap<String, ColumnTable>"))]
    tables: EventTables<'a>,
}

impl EventData<'_> {
    pub(super) fn new(trace: &Trace) -> EventData<'_> {
        let events = &trace.events;
        // Times are stored as multiples of their greatest common divisor, which keeps the numbers small.
        let unit_ns = events.iter().map(|event| event.time.as_nanos()).fold(0, gcd).max(1);
        let mut kinds = Vec::new();

        EventData {
            unit_ns,
            t: TimeDeltas { events, unit_ns },
            host: events,
            kind: kind_indices(events, &mut kinds),
            kinds,
            tables: EventTables::new(trace),
        }
    }
}

/// The time from each event to the previous one, in multiples of `unit_ns`.
struct TimeDeltas<'a> {
    events: &'a [Event],
    unit_ns: u64,
}

impl Serialize for TimeDeltas<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let times = self
            .events
            .iter()
            .map(|event| Some(event.time.as_nanos() / self.unit_ns));
        serializer.collect_seq(deltas(times))
    }
}

fn serialize_hosts<S: Serializer>(events: &[Event], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(events.iter().map(|event| event.host))
}

/// Two events have the same kind only if they have the same name and the same template.
#[derive(PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct NamedTemplate {
    name: &'static str,
    template: &'static str,
}

/// Returns the index of each event's kind in `kinds`, to which new kinds are added.
fn kind_indices(events: &[Event], kinds: &mut Vec<NamedTemplate>) -> Vec<u16> {
    let mut indices = Vec::with_capacity(events.len());
    for event in events {
        let kind = NamedTemplate {
            name: event.kind.name(),
            template: event_template(&event.kind),
        };
        let index = kinds.iter().position(|known| *known == kind).unwrap_or_else(|| {
            kinds.push(kind);
            kinds.len() - 1
        });
        indices.push(index as u16);
    }
    indices
}

fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

/// The remaining fields of the events, in one table for each name. Only the table that is being written is in memory.
struct EventTables<'a> {
    trace: &'a Trace,
    /// The positions in the trace of the events with each name.
    positions_by_name: BTreeMap<&'static str, Vec<u32>>,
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
        let mut positions_by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut message_labels = BTreeMap::new();
        for (position, event) in (0..).zip(&trace.events) {
            positions_by_name.entry(event.kind.name()).or_default().push(position);
            if let EventKind::Send { message, .. } = event.kind
                && let Some(label) = trace.labels.get(event)
            {
                message_labels.insert(message, label);
            }
        }

        EventTables {
            trace,
            positions_by_name,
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
        let tables = self.positions_by_name.iter().map(|(name, positions)| {
            let events = positions.iter().map(|position| &self.trace.events[*position as usize]);
            let rows = events.map(|event| (&event.kind, self.annotations(event)));
            (name, ColumnTable::new(rows, &mut hashes))
        });
        serializer.collect_map(tables)
    }
}
