//! Text formatting and comparison of trace events.

use super::event_templates::{TemplateSegment, event_template, parse_template};
use schism_checks::format_seconds;
use schism_trace::kv::{Key, RequestId};
use schism_trace::{Event, HostId, HostSet, Trace};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;

/// Formats an event as time, host and description: `4.210123 s n2 sends append_entries m2.17 to n3`.
pub fn format_event(trace: &Trace, event: &Event) -> String {
    let elapsed = event.time.since_start();
    format!(
        "{}.{:06} s {} {}",
        elapsed.as_secs(),
        elapsed.subsec_micros(),
        trace.name(event.host),
        describe_event(trace, event)
    )
}

/// Describes an event without its time and host.
pub fn describe_event(trace: &Trace, event: &Event) -> String {
    describe_event_with(trace, event, &|request_id, key| match key {
        Some(key) => format!("{request_id} on {key}"),
        None => request_id.to_string(),
    })
}

/// A function that names a client's request. It also receives the key, if the event has one.
type NameRequest<'a> = dyn Fn(RequestId, Option<Key>) -> String + 'a;

/// Like [`describe_event`], but names requests with `name_request`.
pub fn describe_event_with(trace: &Trace, event: &Event, name_request: &NameRequest) -> String {
    // A variant with fields is serialized as `{"send": {..}}`.
    let variant = serde_json::json!(event.kind);
    let fields = &variant[event.kind.name()];
    let segments = parse_template(event_template(&event.kind));
    segments
        .map(|segment| format_segment(segment, fields, trace, name_request))
        .collect()
}

/// Formats one segment of an event template. A field that is missing or has an unknown format becomes `?path`.
fn format_segment(segment: TemplateSegment, fields: &Value, trace: &Trace, name_request: &NameRequest) -> String {
    let (path, format) = match segment {
        TemplateSegment::Text(text) => return text.to_owned(),
        TemplateSegment::Field { path, format } => (path, format),
    };

    format_field(fields, path, format, trace, name_request).unwrap_or_else(|| format!("?{path}"))
}

/// Formats the field at the dotted `path`. Returns `None` if it is missing, or `format` does not apply to it.
fn format_field(
    fields: &Value,
    path: &str,
    format: Option<&str>,
    trace: &Trace,
    name_request: &NameRequest,
) -> Option<String> {
    let value = path.split('.').try_fold(fields, |parent, name| parent.get(name))?;

    match format {
        None => match value {
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        },
        Some("nodes") => Some(HostSet::deserialize(value).ok()?.to_string()),
        Some("command") => {
            let request_id = RequestId::deserialize(value).ok()?;
            let key = fields.get("key").and_then(|key| Key::deserialize(key).ok());
            Some(name_request(request_id, key))
        }
        Some(number_format) => format_number(value.as_u64()?, number_format, trace),
    }
}

/// Formats a numeric field, or returns `None` if `format` is unknown.
fn format_number(number: u64, format: &str, trace: &Trace) -> Option<String> {
    match format {
        "host" => Some(trace.name(HostId(number as u16)).to_owned()),
        "seconds" => Some(format_seconds(Duration::from_nanos(number))),
        "hash" => Some(format!("{number:016x}")),
        "operation" => Some(format!("#{number}")),
        "fault" => Some(format!("fault {number}")),
        _ => None,
    }
}

/// Returns the index of the first event at which two traces differ, or `None` if they are equal.
pub fn first_difference(left: &Trace, right: &Trace) -> Option<usize> {
    let longest = left.events.len().max(right.events.len());
    (0..longest).find(|&index| left.events.get(index) != right.events.get(index))
}

/// Describes the first event at which two traces differ. Returns `None` if they are equal.
pub fn describe_divergence(recorded: &Trace, current: &Trace) -> Option<String> {
    let index = first_difference(recorded, current)?;
    let text = |trace: &Trace| match trace.events.get(index) {
        Some(event) => format_event(trace, event),
        None => "end of trace".to_owned(),
    };
    let expected = text(recorded);
    let found = text(current);

    let description = if expected == found {
        format!("event {index} differs in a detail, such as the contents of a message: `{found}`")
    } else {
        format!("event {index} differs: expected `{expected}`, found `{found}`")
    };
    Some(description)
}

/// Describes how two runs with different digests differ. Like [`describe_divergence`], but also handles the case in
/// which all events are equal.
pub fn describe_digest_mismatch(recorded: &Trace, current: &Trace) -> String {
    describe_divergence(recorded, current)
        .unwrap_or_else(|| "all events match, but the history or the verdict differs".into())
}
