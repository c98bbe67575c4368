//! Parser for events stored as maps, either in EDN (Jepsen, Knossos, Elle, porcupine) or in JSON (elle-cli).
//!
//! An event looks like `{:type :invoke, :f :cas, :value [3 [0 1]], :process 7, :time 12}`. The events may be enclosed
//! in a single vector. As in `jepsen.history`, a time of -1 means that the time is missing.

use super::FormatError;
use super::edn_parser::{Edn, EdnReader};
use super::event_order_recovery::{self, EventPosition, OrderValidator};
use super::outcome_fields::reports_success;
use super::process_roles::{NonClients, ProcessRoles, is_nemesis, nemesis};
use super::raw_history::{EventType, HistoryBuilder, QUERY_OPS, RawEvent, RawHistory, locate_error};
use schism_trace::time::ScenarioTime;
use std::borrow::Cow;

/// Parses all events in the input of `reader`.
pub(super) fn read(reader: EdnReader<'_>) -> Result<RawHistory, FormatError> {
    let is_one_line = !reader.rest().trim_ascii_end().contains(&b'\n');
    let mut source = EventSource {
        reader,
        is_one_line,
        non_clients: NonClients::default(),
        is_empty_text_absent: false,
    };

    // Almost all histories are in order and have only clients and a nemesis, so one pass is enough.
    let mut pass = source.pair_in_line_order()?;
    source.non_clients = std::mem::take(&mut pass.roles).into_non_clients();
    // Porcupine's key-value store represents an absent key as the empty string, so its reads never return nil.
    source.is_empty_text_absent = pass.has_empty_text && !pass.reads_nil;
    if !source.non_clients.is_empty() || source.is_empty_text_absent {
        drop(pass);
        pass = source.pair_in_line_order()?;
    }
    if pass.order.is_shuffled() {
        drop(pass);
        return source.read_shuffled();
    }

    let locate = |error| locate_error(error, is_one_line);
    pass.order.finish().map_err(locate)?;
    pass.pairing_result.map_err(locate)?;
    pass.builder.finish().map_err(locate)
}

/// An input that can be read several times.
struct EventSource<'a> {
    reader: EdnReader<'a>,
    is_one_line: bool,
    non_clients: NonClients,
    /// Whether the empty string stands for nil in events with a `:key`.
    is_empty_text_absent: bool,
}

/// The result of pairing events as they arrive, and the evidence on whether that was right.
struct LineOrderPass {
    builder: HistoryBuilder,
    /// A pairing error is deferred, because it counts only if the events turn out to be in order and to be of clients.
    pairing_result: Result<(), FormatError>,
    order: OrderValidator,
    roles: ProcessRoles,
    /// Whether an event with a `:key` has the empty string as its value.
    has_empty_text: bool,
    /// Whether an acknowledged read has returned nil.
    reads_nil: bool,
}

fn has_key_and_empty_text(event: &RawEvent<'_>) -> bool {
    event.key.is_some() && matches!(&event.value, Some(Edn::Text(text)) if text.is_empty())
}

impl<'a> EventSource<'a> {
    fn pair_in_line_order(&self) -> Result<LineOrderPass, FormatError> {
        let mut pass = LineOrderPass {
            builder: HistoryBuilder::new(self.is_one_line),
            pairing_result: Ok(()),
            order: OrderValidator::default(),
            roles: ProcessRoles::default(),
            has_empty_text: false,
            reads_nil: false,
        };
        self.for_each_event(|position, event| {
            pass.roles.observe(&event.process, event.kind, &event.f);
            if !event.is_nemesis() {
                pass.order.observe(event.line, event.kind, &position);
                pass.has_empty_text |= has_key_and_empty_text(&event);
                let is_response = event.kind == EventType::Ok && QUERY_OPS.contains(&&*event.f);
                pass.reads_nil |= is_response && event.value == Some(Edn::Nil);
            }
            if pass.pairing_result.is_ok() {
                pass.pairing_result = pass.builder.push(event);
            }
        })?;
        Ok(pass)
    }

    /// Buffers all events, and pairs them in the order of their indices.
    fn read_shuffled(&self) -> Result<RawHistory, FormatError> {
        let locate = |error| locate_error(error, self.is_one_line);
        // An event is large, and sorting needs several copies of the list.
        let mut events = Vec::new();
        self.for_each_event(|position, event| events.push((position.index, Box::new(event))))?;

        let mut builder = HistoryBuilder::new(self.is_one_line);
        for (_, event) in event_order_recovery::sort(events).map_err(locate)? {
            builder.push(*event).map_err(locate)?;
        }
        builder.finish().map_err(locate)
    }

    /// Calls `visit` with each event and its position. If the input is a single line, event numbers replace line
    /// numbers.
    fn for_each_event(&self, mut visit: impl FnMut(EventPosition, RawEvent<'a>)) -> Result<(), FormatError> {
        let is_one_line = self.is_one_line;
        let mut number = 0;
        self.reader.clone().for_each_value(|reader| {
            number += 1;
            let line = if is_one_line { number } else { reader.line };
            match parse_event(reader, line, &self.non_clients) {
                Ok((position, mut event)) => {
                    if self.is_empty_text_absent && has_key_and_empty_text(&event) {
                        event.value = Some(Edn::Nil);
                    }
                    visit(position, event);
                }
                Err(error) if is_one_line => return Err(locate_error(FormatError { line, ..error }, is_one_line)),
                Err(error) => return Err(error),
            }
            Ok(())
        })
    }
}

/// Returns `true` if the first map in the EDN input could be an event.
pub(super) fn starts_with_event(text: &[u8]) -> bool {
    let mut reader = EdnReader::new(text);
    if !reader.enter_first_map() {
        return true;
    }

    while let Ok(Some(field)) = reader.read_key() {
        if matches!(&*field, "process" | "type" | "f") || reader.read_value().is_err() {
            return true;
        }
    }
    false
}

fn parse_event<'a>(
    reader: &mut EdnReader<'a>,
    line: usize,
    non_clients: &NonClients,
) -> Result<(EventPosition, RawEvent<'a>), FormatError> {
    let is_map = reader.enter_map()?;
    if !is_map {
        return Err(FormatError::new(
            line,
            "expected an event map such as {:type :invoke, :f :read, :value nil, :process 0}",
        ));
    }

    let mut fields = EventFields::read(reader)?;
    // JSON has no keywords.
    if reader.is_json() && matches!(fields.process.name(), Some("nemesis" | ":nemesis")) {
        fields.process = nemesis();
    }
    fields.process = non_clients.rename(fields.process);

    fields.into_event(line)
}

/// The fields of an event, before they are validated.
#[derive(Default)]
struct EventFields<'a> {
    process: Edn,
    kind: Option<EventType>,
    f: Option<Cow<'a, str>>,
    key: Option<Edn>,
    value: Option<Edn>,
    index: Edn,
    time: Edn,
    /// A time of unknown unit, which can still order events.
    timestamp: Edn,
    is_final: bool,
    failure: Option<(Cow<'a, str>, Edn)>,
}

impl<'a> EventFields<'a> {
    /// Reads the rest of the map that `reader` has entered.
    fn read(reader: &mut EdnReader<'a>) -> Result<EventFields<'a>, FormatError> {
        let mut fields = EventFields::default();
        while let Some(field) = reader.read_key()? {
            match &*field {
                "process" => fields.process = reader.read_value()?,
                "type" => fields.kind = reader.read_name()?.as_deref().and_then(EventType::parse),
                "f" => fields.f = reader.read_name()?,
                "key" => fields.key = Some(reader.read_value()?),
                "value" => fields.value = Some(reader.read_value()?),
                "time" => fields.time = reader.read_value()?,
                "index" => fields.index = reader.read_value()?,
                "ts" | "timestamp" => fields.timestamp = reader.read_value()?,
                "final?" => fields.is_final = reader.read_value()? == Edn::Bool(true),
                _ => {
                    // Any other field matters only if it reports a failure.
                    let value = reader.read_value()?;
                    if reports_success(&field, &value) == Some(false) {
                        fields.failure = Some((field, value));
                    }
                }
            }
        }
        Ok(fields)
    }

    /// Validates the fields, and fills in those that an event may omit.
    fn into_event(mut self, line: usize) -> Result<(EventPosition, RawEvent<'a>), FormatError> {
        let invalid = |reason: &str| FormatError::new(line, reason);
        if self.process == Edn::Nil {
            return Err(invalid(":process is missing"));
        }

        let is_nemesis = is_nemesis(&self.process);
        let kind = match self.kind {
            Some(kind) => kind,
            None if is_nemesis => EventType::Info,
            None => return Err(invalid(":type must be :invoke, :ok, :fail or :info")),
        };
        let time = self.parse_time(line)?;
        let position = self.take_position();
        let f = match self.f {
            Some(f) if f.starts_with(':') => Cow::Owned(f[1..].to_owned()),
            Some(f) => f,
            // Elle histories that contain only transactions may omit `:f`.
            None if matches!(self.value, Some(Edn::Vector(_))) => Cow::Borrowed("txn"),
            None if is_nemesis => Cow::Borrowed("nemesis"),
            None => return Err(invalid(":f is missing")),
        };

        let event = RawEvent {
            line,
            process: self.process,
            kind,
            f,
            key: self.key,
            value: self.value,
            time,
            is_final: self.is_final,
            failure: self.failure,
        };
        Ok((position, event))
    }

    /// Returns the time of the event, if `:time` is an integer number of nanoseconds.
    fn parse_time(&self, line: usize) -> Result<Option<ScenarioTime>, FormatError> {
        match self.time {
            // Jepsen uses -1 for a missing time.
            Edn::Integer(-1) => Ok(None),
            Edn::Integer(nanos @ 0..) => Ok(Some(ScenarioTime::from_nanos(nanos as u64))),
            Edn::Integer(_) => Err(FormatError::new(line, ":time is negative")),
            _ => Ok(None),
        }
    }

    /// Returns the fields that can order events. A negative index is ignored, and `time` overrides `timestamp`.
    fn take_position(&mut self) -> EventPosition {
        let index = match self.index {
            Edn::Integer(index @ 0..) => Some(index),
            _ => None,
        };
        let time = match std::mem::take(&mut self.time) {
            Edn::Nil => std::mem::take(&mut self.timestamp),
            time => time,
        };
        EventPosition { index, time }
    }
}
