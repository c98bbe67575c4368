//! One event of a trace as a line of text.

use super::columns::variant;
use super::style::seconds;
use super::words::{Piece, pieces, words};
use schism_trace::kv::Tag;
use schism_trace::{Event, HostId, HostSet, Trace};
use serde::Deserialize;
use serde_json::Value;

/// `4.210123 s n2 sends append_entries m2.17 to n3`: time in seconds to the microsecond, host, what happened.
pub fn event(trace: &Trace, event: &Event) -> String {
    let (_, fields) = variant(&event.what);
    let said: String = pieces(words(&event.what)).map(|piece| filled(piece, &fields, trace)).collect();
    let (s, us) = (event.t_ns / 1_000_000_000, event.t_ns / 1000 % 1_000_000);
    format!("{s}.{us:06} s {} {said}", trace.name(event.host))
}

/// A piece of an event's words, filled in from a trace.
fn filled(piece: Piece, fields: &Value, trace: &Trace) -> String {
    let (path, form) = match piece {
        Piece::Text(text) => return text.to_owned(),
        Piece::Field { path, form } => (path, form),
    };
    let field = |path: &str| path.split('.').try_fold(fields, |value, name| value.get(name));
    let number = |path: &str| field(path).and_then(Value::as_u64);
    let text = match form {
        None => field(path).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned)),
        Some("host") => number(path).map(|host| trace.name(HostId(host as u16)).to_owned()),
        Some("nodes") => field(path).and_then(|set| HostSet::deserialize(set).ok()).map(|set| set.to_string()),
        Some("seconds") => number(path).map(seconds),
        Some("hash") => number(path).map(|hash| format!("{hash:016x}")),
        Some("operation") => number(path).map(|operation| format!("#{operation}")),
        Some("fault") => number(path).map(|fault| format!("fault {fault}")),
        Some("command") => field(path).and_then(|tag| Tag::deserialize(tag).ok()).map(|tag| match number("key") {
            Some(key) => format!("{tag} on k{key}"),
            None => tag.to_string(),
        }),
        Some(_) => None,
    };
    text.unwrap_or_else(|| format!("?{path}"))
}

/// Where two traces part: the index of the first event that differs, `None` when they are equal.
pub fn first_difference(one: &Trace, other: &Trace) -> Option<usize> {
    let common = one.events.iter().zip(&other.events).position(|(a, b)| a != b);
    common.or_else(|| (one.events.len() != other.events.len()).then(|| one.events.len().min(other.events.len())))
}

/// The first event at which two traces part, as a sentence; `None` when they are equal.
pub fn divergence(recorded: &Trace, now: &Trace) -> Option<String> {
    let at = first_difference(recorded, now)?;
    let text = |trace: &Trace| trace.events.get(at).map_or("nothing more".into(), |found| event(trace, found));
    Some(format!("event {at} was `{}` and is `{}`", text(recorded), text(now)))
}

/// As [`divergence`], of two runs that are known to differ: if no event does, something else that the digest covers
/// must.
pub fn what_differs(recorded: &Trace, now: &Trace) -> String {
    divergence(recorded, now)
        .unwrap_or_else(|| "every event is the same; the history, the verdicts or the counters are not".into())
}
