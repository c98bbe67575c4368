//! Parser for events stored as maps, either in EDN (Jepsen, Knossos, Elle, porcupine) or in JSON (elle-cli).
//!
//! An event looks like `{:type :invoke, :f :cas, :value [3 [0 1]], :process 7, :time 12}`. The events may be enclosed
//! in a single vector. As in `jepsen.history`, a time of -1 means that the time is missing.

use super::FormatError;
use super::edn_parser::{Edn, EdnReader};
use super::event_order_recovery::{self, EventPosition, OrderValidator};
use super::outcome_fields::reports_success;
use super::raw_history::{EventType, HistoryBuilder, RawEvent, RawHistory, locate_error};
use std::borrow::Cow;

/// Parses all events in `text`.
pub(super) fn read(text: &[u8], is_json: bool) -> Result<RawHistory, FormatError> {
    // Almost all histories are already in order, so pair events as they arrive instead of buffering them.
    let is_one_line = !text.trim_ascii_end().contains(&b'\n');
    let (mut builder, mut order) = (HistoryBuilder::new(is_one_line), OrderValidator::default());
    let mut paired = Ok(());
    for_each_event(text, is_json, is_one_line, |position, event| {
        if !event.is_nemesis() {
            order.observe(event.line, event.kind, &position);
        }
        if paired.is_ok() {
            paired = builder.push(event);
        }
    })?;
    let locate = |error| locate_error(error, is_one_line);
    if order.is_shuffled() {
        let mut events = Vec::new();
        for_each_event(text, is_json, is_one_line, |position, event| {
            events.push((position, event))
        })?;
        builder = HistoryBuilder::new(is_one_line);
        let sorted = event_order_recovery::sort(events, |event| (event.line, event.is_nemesis())).map_err(locate)?;
        sorted
            .into_iter()
            .try_for_each(|event| builder.push(event))
            .map_err(locate)?;
    } else {
        order.into_error().map_or(paired, Err).map_err(locate)?;
    }
    builder.finish().map_err(locate)
}

/// Calls `visit` with each event and its position. If the input is a single line, event numbers replace line numbers.
fn for_each_event<'a>(
    text: &'a [u8],
    is_json: bool,
    is_one_line: bool,
    mut visit: impl FnMut(EventPosition, RawEvent<'a>),
) -> Result<(), FormatError> {
    let mut reader = if is_json {
        EdnReader::json(text)
    } else {
        EdnReader::new(text)
    };
    let mut number = 0;
    reader.for_each_value(|reader| {
        number += 1;
        let line = if is_one_line { number } else { reader.line };
        let read = parse_event(reader, line, is_json);
        let (position, event) = read.map_err(|error| {
            if is_one_line {
                locate_error(FormatError { line, ..error }, true)
            } else {
                error
            }
        })?;
        visit(position, event);
        Ok(())
    })
}

/// Returns `true` if the first map in the EDN input could be an event.
pub(super) fn starts_with_event(text: &[u8]) -> bool {
    let mut reader = EdnReader::new(text);
    if let (Ok(_), Ok(true)) = (reader.enter_vector(), reader.enter_map()) {
        while let Ok(Some(field)) = reader.read_key() {
            if matches!(&*field, "process" | "type" | "f") || reader.read_value().is_err() {
                return true;
            }
        }
        return false;
    }
    true
}

fn parse_event<'a>(
    reader: &mut EdnReader<'a>,
    line: usize,
    is_json: bool,
) -> Result<(EventPosition, RawEvent<'a>), FormatError> {
    let invalid = |reason: &str| FormatError::new(line, reason);
    if !reader.enter_map()? {
        return Err(invalid(
            "expected an event map such as {:type :invoke, :f :read, :value nil, :process 0}",
        ));
    }
    let (mut process, mut kind, mut f, mut key, mut value, mut time) = (Edn::Nil, None, None, None, None, Edn::Nil);
    let (mut index, mut timestamp, mut failure) = (None, None, None);
    while let Some(field) = reader.read_key()? {
        match &*field {
            "process" => process = reader.read_value()?,
            "type" => kind = reader.read_name()?.as_deref().and_then(EventType::parse),
            "f" => f = reader.read_name()?,
            "key" => key = Some(reader.read_value()?),
            "value" => value = Some(reader.read_value()?),
            "time" => time = reader.read_value()?,
            "index" => index = Some(reader.read_value()?),
            // The unit is unknown, but these times can still order events.
            "ts" | "timestamp" => timestamp = Some(reader.read_value()?),
            _ => {
                let value = reader.read_value()?;
                if reports_success(&field, &value) == Some(false) {
                    failure = Some((field, value));
                }
            }
        }
    }
    // JSON has no keywords.
    if is_json && matches!(process.name(), Some("nemesis" | ":nemesis")) {
        process = Edn::Keyword("nemesis".to_owned());
    }
    // Porcupine's key-value store represents an absent key as the empty string.
    if key.is_some() && matches!(&value, Some(Edn::Text(text)) if text.is_empty()) {
        value = Some(Edn::Nil);
    }
    let is_nemesis = process.keyword() == Some("nemesis");
    if process == Edn::Nil {
        return Err(invalid(":process is missing"));
    }
    let kind = kind.or(is_nemesis.then_some(EventType::Info));
    let kind = kind.ok_or_else(|| invalid(":type must be :invoke, :ok, :fail or :info"))?;
    let time_ns = match &time {
        Edn::Integer(-1) => None,
        Edn::Integer(time) => Some(u64::try_from(*time).map_err(|_| invalid(":time is negative"))?),
        _ => None,
    };
    let f = match f {
        Some(f) if f.starts_with(':') => Cow::Owned(f[1..].to_owned()),
        Some(f) => f,
        // Elle histories that contain only transactions may omit `:f`.
        None if matches!(value, Some(Edn::Vector(_))) => Cow::Borrowed("txn"),
        None if is_nemesis => Cow::Borrowed("nemesis"),
        None => return Err(invalid(":f is missing")),
    };
    let index = match index {
        Some(Edn::Integer(index @ 0..)) => Some(index),
        _ => None,
    };
    let time = timestamp.filter(|_| time == Edn::Nil).unwrap_or(time);
    Ok((
        EventPosition { index, time },
        RawEvent {
            line,
            process,
            kind,
            f,
            key,
            value,
            time_ns,
            failure,
        },
    ))
}
