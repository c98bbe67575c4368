//! Text formatting and comparison of trace events.

use super::columnar_encoding::split_variant;
use super::event_templates::{TemplateSegment, event_template, parse_template};
use super::terminal_style::format_seconds;
use schism_trace::kv::{Key, RequestId};
use schism_trace::{Event, HostId, HostSet, Trace};
use serde::Deserialize;
use serde_json::Value;

/// Formats an event as time, host and description: `4.210123 s n2 sends append_entries m2.17 to n3`.
pub fn format_event(trace: &Trace, event: &Event) -> String {
    let (s, us) = (event.t_ns / 1_000_000_000, event.t_ns / 1000 % 1_000_000);
    format!(
        "{s}.{us:06} s {} {}",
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
    let (_, fields) = split_variant(&event.kind);
    let segments = parse_template(event_template(&event.kind));
    segments
        .map(|segment| format_segment(segment, &fields, trace, name_request))
        .collect()
}

/// Formats one segment of an event template.
fn format_segment(segment: TemplateSegment, fields: &Value, trace: &Trace, name_request: &NameRequest) -> String {
    let (path, format) = match segment {
        TemplateSegment::Text(text) => return text.to_owned(),
        TemplateSegment::Field { path, format } => (path, format),
    };
    let field = |path: &str| path.split('.').try_fold(fields, |value, name| value.get(name));
    let number = |path: &str| field(path).and_then(Value::as_u64);
    let text = match format {
        None => field(path).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)),
        Some("host") => number(path).map(|host| trace.name(HostId(host as u16)).to_owned()),
        Some("nodes") => field(path)
            .and_then(|set| HostSet::deserialize(set).ok())
            .map(|set| set.to_string()),
        Some("seconds") => number(path).map(format_seconds),
        Some("hash") => number(path).map(|hash| format!("{hash:016x}")),
        Some("operation") => number(path).map(|operation| format!("#{operation}")),
        Some("fault") => number(path).map(|fault| format!("fault {fault}")),
        Some("command") => {
            let request_id = field(path).and_then(|request_id| RequestId::deserialize(request_id).ok());
            let key = field("key").and_then(|key| Key::deserialize(key).ok());
            request_id.map(|request_id| name_request(request_id, key))
        }
        Some(_) => None,
    };
    text.unwrap_or_else(|| format!("?{path}"))
}

/// Returns the index of the first event at which two traces differ, or `None` if they are equal.
pub fn first_difference(left: &Trace, right: &Trace) -> Option<usize> {
    let common = left.events.iter().zip(&right.events).position(|(a, b)| a != b);
    common.or_else(|| (left.events.len() != right.events.len()).then(|| left.events.len().min(right.events.len())))
}

/// Describes the first event at which two traces differ. Returns `None` if they are equal.
pub fn describe_divergence(recorded: &Trace, current: &Trace) -> Option<String> {
    let index = first_difference(recorded, current)?;
    let text = |trace: &Trace| {
        trace
            .events
            .get(index)
            .map_or("end of trace".into(), |found| format_event(trace, found))
    };
    Some(match (text(recorded), text(current)) {
        (expected, found) if expected == found => {
            format!("event {index} differs in a detail, such as the contents of a message: `{found}`")
        }
        (expected, found) => format!("event {index} differs: expected `{expected}`, found `{found}`"),
    })
}

/// Describes how two runs with different digests differ. Like [`describe_divergence`], but also handles the case in
/// which all events are equal.
pub fn describe_digest_mismatch(recorded: &Trace, current: &Trace) -> String {
    describe_divergence(recorded, current)
        .unwrap_or_else(|| "all events match, but the history or the verdict differs".into())
}
