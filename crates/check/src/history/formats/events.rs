//! Events as maps, in EDN as Jepsen, Knossos, Elle and porcupine write them, or in JSON as elle-cli reads them:
//! `{:type :invoke, :f :cas, :value [3 [0 1]], :process 7, :time 12}`, one after another or all in one vector.
//!
//! A time of -1 is none, as jepsen.history has it.

use super::FormatError;
use super::edn::{Edn, Reader};
use super::order::{self, Order, Place};
use super::raw::{Event, Kind, Pairing, RawHistory, located};
use std::borrow::Cow;

/// Reads events up to the end of the text.
pub(super) fn read(text: &[u8], is_json: bool) -> Result<RawHistory, FormatError> {
    // Nearly all histories are in order, and none of their events has to be kept.
    let is_one_line = !text.trim_ascii_end().contains(&b'\n');
    let (mut pairing, mut order) = (Pairing::of_text(is_one_line), Order::default());
    let mut paired = Ok(());
    each(text, is_json, is_one_line, |place, event| {
        if !event.is_nemesis() {
            order.next(event.line, event.kind, &place);
        }
        if paired.is_ok() {
            paired = pairing.event(event);
        }
    })?;
    let at = |error| located(error, is_one_line);
    if order.is_shuffled() {
        let mut events = Vec::new();
        each(text, is_json, is_one_line, |place, event| events.push((place, event)))?;
        pairing = Pairing::of_text(is_one_line);
        let sorted = order::sort(events, |event| (event.line, event.is_nemesis())).map_err(at)?;
        sorted.into_iter().try_for_each(|event| pairing.event(event)).map_err(at)?;
    } else {
        order.doubt().map_or(paired, Err).map_err(at)?;
    }
    pairing.finish().map_err(at)
}

/// Calls `take` with each event and what it says of its place. Lines tell no events apart if all are in one.
fn each<'a>(
    text: &'a [u8],
    is_json: bool,
    is_one_line: bool,
    mut take: impl FnMut(Place, Event<'a>),
) -> Result<(), FormatError> {
    let mut reader = if is_json { Reader::json(text) } else { Reader::new(text) };
    let mut number = 0;
    reader.each(|reader| {
        number += 1;
        let line = if is_one_line { number } else { reader.line };
        let read = event(reader, line, is_json);
        let (place, event) =
            read.map_err(|error| if is_one_line { located(FormatError { line, ..error }, true) } else { error })?;
        take(place, event);
        Ok(())
    })
}

/// Whether the first map in a text in EDN may be an event.
pub(super) fn begin(text: &[u8]) -> bool {
    let mut reader = Reader::new(text);
    if let (Ok(_), Ok(true)) = (reader.enter(), reader.enter_map()) {
        while let Ok(Some(field)) = reader.key() {
            if matches!(&*field, "process" | "type" | "f") || reader.need().is_err() {
                return true;
            }
        }
        return false;
    }
    true
}

fn event<'a>(reader: &mut Reader<'a>, line: usize, is_json: bool) -> Result<(Place, Event<'a>), FormatError> {
    let wrong = |reason: &str| FormatError::new(line, reason);
    if !reader.enter_map()? {
        return Err(wrong("an event is a map such as {:type :invoke, :f :read, :value nil, :process 0}"));
    }
    let (mut process, mut kind, mut f, mut key, mut value, mut time) = (Edn::Nil, None, None, None, None, Edn::Nil);
    let (mut index, mut stamp) = (None, None);
    while let Some(field) = reader.key()? {
        match &*field {
            "process" => process = reader.need()?,
            "type" => kind = reader.name()?.as_deref().and_then(Kind::parse),
            "f" => f = reader.name()?,
            "key" => key = Some(reader.need()?),
            "value" => value = Some(reader.need()?),
            "time" => time = reader.need()?,
            "index" => index = Some(reader.need()?),
            // Not known to be nanoseconds, but times all the same.
            "ts" | "timestamp" => stamp = Some(reader.need()?),
            _ => drop(reader.need()?),
        }
    }
    // JSON has no keywords.
    if is_json && matches!(process.name(), Some("nemesis" | ":nemesis")) {
        process = Edn::Keyword("nemesis".to_owned());
    }
    // Porcupine's store holds the empty text in place of absence.
    if key.is_some() && matches!(&value, Some(Edn::Text(text)) if text.is_empty()) {
        value = Some(Edn::Nil);
    }
    let is_nemesis = process.keyword() == Some("nemesis");
    if process == Edn::Nil {
        return Err(wrong(":process is missing"));
    }
    let kind = kind.or(is_nemesis.then_some(Kind::Info));
    let kind = kind.ok_or_else(|| wrong(":type is not :invoke, :ok, :fail or :info"))?;
    let time_ns = match &time {
        Edn::Integer(-1) => None,
        Edn::Integer(time) => Some(u64::try_from(*time).map_err(|_| wrong(":time is negative"))?),
        _ => None,
    };
    let f = match f {
        Some(f) if f.starts_with(':') => Cow::Owned(f[1..].to_owned()),
        Some(f) => f,
        // Elle's histories may contain nothing but transactions, and not say so.
        None if matches!(value, Some(Edn::Vector(_))) => Cow::Borrowed("txn"),
        None if is_nemesis => Cow::Borrowed("nemesis"),
        None => return Err(wrong(":f is missing")),
    };
    let index = match index {
        Some(Edn::Integer(index @ 0..)) => Some(index),
        _ => None,
    };
    let time = stamp.filter(|_| time == Edn::Nil).unwrap_or(time);
    Ok((Place { index, time }, Event { line, process, kind, f, key, value, time_ns }))
}
