//! Our JSON lines, one operation a line:
//! `{"id":0,"client":2,"key":12,"op":"put","val":1,"start":0,"end":9,"status":"ok"}`.
//!
//! * `get`: `out` (a value or null);
//! * `put`: `val`;
//! * `del`: blind, or with `found` (true or false);
//! * `cas`: `old` (a value or null), `val`, and when it was acknowledged `ok`, and `seen` (a value or null) if it did
//!   not match;
//! * `append`: `val`.
//!
//! Values and keys are whole numbers, strings, true or false, or `{"edn": ":a"}` for values that only EDN has. A string
//! never equals what it spells; an appended value is a string. `start` and `end` are nanoseconds; `end` is null when
//! the outcome is unknown (`"status":"info"`). `"status":"fail"` means that it did not happen. Fields may come in any
//! order; unknown ones are skipped.

use super::edn::{Edn, Reader};
use super::{FormatError, Names, check_time, sorted};
use crate::history::Columns;
use crate::history::columns::{Call, Ending, Label, Labels, NEVER_NS, Row};
use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, Visitor};
use std::borrow::Cow;
use std::fmt::{self, Write};

/// What a text in JSON lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Our operations.
    Operations,
    /// Events: each has a `type`.
    Events,
    /// Operations as porcupine has them.
    Porcupine,
}

impl Shape {
    /// Tells them apart by the fields of the first object; `None` if it has none of theirs.
    pub(crate) fn of(text: &[u8]) -> Option<Shape> {
        let mut reader = Reader::json(text);
        if let (Ok(_), Ok(true)) = (reader.enter(), reader.enter_map()) {
            let mut shape = None;
            while let Ok(Some(field)) = reader.key() {
                match &*field {
                    "op" | "status" => return Some(Shape::Operations),
                    "ClientId" | "Call" | "Return" => return Some(Shape::Porcupine),
                    "type" | "f" => shape = Some(Shape::Events),
                    _ => {}
                }
                if reader.need().is_err() {
                    return Some(shape.unwrap_or(Shape::Operations));
                }
            }
            return shape;
        }
        Some(Shape::Events)
    }
}

/// Reads JSON lines.
pub(super) fn read(text: &[u8]) -> Result<Columns, FormatError> {
    let mut names = Names::default();
    let mut columns = Columns::with_capacity(text.len() / 80);
    for (at, line) in text.split(|byte| *byte == b'\n').enumerate() {
        if line.trim_ascii().is_empty() {
            continue;
        }
        let row = Line::parse(line).and_then(|line| line.row(columns.len() as u64, &mut names));
        let row = row.map_err(|reason| FormatError::new(at + 1, reason))?;
        check_time(at + 1, row.start_ns)?;
        if row.end_ns != NEVER_NS {
            check_time(at + 1, row.end_ns)?;
        }
        columns.push(row);
    }
    columns.labels = names.into_labels();
    if let Some(id) = repeated(&columns.ids) {
        return Err(FormatError::new(last_line_of(text, id), format!("the id {id} is used twice")));
    }
    Ok(sorted(columns))
}

/// An id that occurs twice, if there is one.
fn repeated(ids: &[u32]) -> Option<u32> {
    // Ids are usually row numbers.
    if ids.windows(2).all(|pair| pair[0] < pair[1]) {
        return None;
    }
    let mut sorted = ids.to_vec();
    sorted.sort_unstable();
    sorted.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0])
}

/// The last line whose operation has this id.
fn last_line_of(text: &[u8], id: u32) -> usize {
    let has_id = |line: &[u8]| Line::parse(line).is_ok_and(|line| line.id == Field::Number(id.into()));
    let lines = (1..).zip(text.split(|byte| *byte == b'\n'));
    lines.filter(|(_, line)| has_id(line)).last().map_or(1, |(number, _)| number)
}

/// One line. Types are checked after parsing, so that an error can name the field.
#[derive(Default, Deserialize)]
#[serde(default, bound(deserialize = "'de: 'a"))]
struct Line<'a> {
    id: Field<'a>,
    client: Field<'a>,
    /// Jepsen's name for `client`.
    process: Field<'a>,
    key: Field<'a>,
    op: Field<'a>,
    status: Field<'a>,
    start: Field<'a>,
    end: Field<'a>,
    out: Field<'a>,
    val: Field<'a>,
    old: Field<'a>,
    seen: Field<'a>,
    ok: Field<'a>,
    found: Field<'a>,
}

impl<'a> Line<'a> {
    fn parse(line: &'a [u8]) -> Result<Line<'a>, String> {
        let line = std::str::from_utf8(line).map_err(|error| error.to_string())?;
        // serde would read a list as the fields in order.
        if line.trim_ascii_start().starts_with('[') {
            return Err("expected one operation per line, not a list: `jq -c '.[]'` makes lines".to_owned());
        }
        serde_json::from_str(line).map_err(|error| {
            // Each line is parsed alone, so serde_json's own line number is always 1.
            let message = error.to_string();
            let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
            let remedy = if error.is_eof() { "; an operation must be on one line: `jq -c .` makes lines" } else { "" };
            format!("column {}: {reason}{remedy}", error.column())
        })
    }

    fn row(&self, next_id: u64, names: &mut Names) -> Result<Row, String> {
        let ending = match self.status.text("status")? {
            "ok" => Ending::Ok,
            "info" => Ending::Info,
            "fail" => Ending::Fail,
            other => return Err(format!("`status` is \"{other}\", not ok, info or fail")),
        };
        let start_ns = self.start.number("start")?.ok_or_else(|| missing("start"))?;
        let end_ns = match (ending, self.end.number("end")?) {
            (Ending::Info, _) => NEVER_NS,
            (_, Some(end)) if end < start_ns => return Err(format!("`end` {end} is before `start` {start_ns}")),
            (_, Some(end)) => end,
            (Ending::Ok, None) => return Err("an acknowledged operation needs an `end`".to_owned()),
            (Ending::Fail, None) => start_ns,
        };
        let call = self.call(ending, names)?;
        let key = self.key.index("key", |label| names.key(label))?.ok_or_else(|| missing("key"))?;
        let client = if self.client == Field::Missing { &self.process } else { &self.client };
        let client = client.index("client", |label| names.client(label))?.unwrap_or(0);
        let id = self.id.number("id")?.unwrap_or(next_id);
        let id = u32::try_from(id).map_err(|_| format!("`id` {id} is too big"))?;
        Ok(Row { id, client, key, call, start_ns, end_ns, ending })
    }

    fn call(&self, ending: Ending, names: &mut Names) -> Result<Call, String> {
        let [out, old, val, seen] = [&self.out, &self.old, &self.val, &self.seen].map(|field| field.value(names));
        let value = || val.flatten().ok_or_else(|| missing("val"));
        let (ok, found) = (self.ok.flag("ok")?, self.found.flag("found")?);
        Ok(match self.op.text("op")? {
            "get" if out.is_none() && ending == Ending::Ok => return Err(missing("out")),
            "get" => Call::Get(out.flatten()),
            "put" => Call::Put(value()?),
            "append" => match (value()?, &self.val) {
                (text, Field::Text(_)) => Call::Append(text),
                _ => return Err("what is appended is a string".to_owned()),
            },
            "del" => found.map_or(Call::Delete, |found| Call::DeleteTold { found }),
            "cas" => {
                let (expected, new) = (old.ok_or_else(|| missing("old"))?, value()?);
                match (ok, ending) {
                    (Some(false), Ending::Ok) => Call::CasMismatch { expected, new, found: seen },
                    (None, Ending::Ok) => return Err(missing("ok")),
                    _ => Call::Cas { expected, new },
                }
            }
            other => return Err(format!("`op` is \"{other}\", not get, put, del, cas or append")),
        })
    }
}

fn missing(name: &str) -> String {
    format!("`{name}` is missing")
}

/// The value of a field. Unlike `serde_json::Value` it borrows strings, and tells a missing field from null.
#[derive(Default, PartialEq)]
enum Field<'a> {
    #[default]
    Missing,
    Null,
    Flag(bool),
    Number(u64),
    Text(Cow<'a, str>),
    /// A negative number, or a value that only EDN has.
    Other(Label),
}

impl Field<'_> {
    fn number(&self, name: &str) -> Result<Option<u64>, String> {
        match self {
            Field::Missing | Field::Null => Ok(None),
            Field::Number(number) => Ok(Some(*number)),
            _ => Err(format!("`{name}`: expected a whole number that is not negative")),
        }
    }

    fn text(&self, name: &str) -> Result<&str, String> {
        match self {
            Field::Missing => Err(missing(name)),
            Field::Text(text) => Ok(text),
            _ => Err(format!("`{name}` is not a string")),
        }
    }

    fn flag(&self, name: &str) -> Result<Option<bool>, String> {
        match self {
            Field::Missing => Ok(None),
            Field::Flag(flag) => Ok(Some(*flag)),
            _ => Err(format!("`{name}` is neither true nor false")),
        }
    }

    /// The number of a key or a client; `intern` assigns one to anything but a small whole number.
    fn index(&self, name: &str, intern: impl FnOnce(Label) -> u32) -> Result<Option<u32>, String> {
        match self {
            Field::Null => Err(format!("`{name}` is null")),
            Field::Number(number) if *number < 1 << 31 => Ok(Some(*number as u32)),
            other => Ok(other.label().map(intern)),
        }
    }

    /// The number of a stored value: `None` if the field is missing, `Some(None)` if it is null.
    fn value(&self, names: &mut Names) -> Option<Option<u64>> {
        match self {
            Field::Missing => None,
            Field::Number(number) if *number < Labels::FIRST => Some(Some(*number)),
            other => Some(other.label().map(|label| names.value(label))),
        }
    }

    fn label(&self) -> Option<Label> {
        match self {
            Field::Missing | Field::Null => None,
            Field::Flag(flag) => Some(Label::Other(flag.to_string())),
            Field::Number(number) => Some(Label::Other(number.to_string())),
            Field::Text(text) => Some(Label::Text(text.to_string())),
            Field::Other(label) => Some(label.clone()),
        }
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Field<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Field<'a>, D::Error> {
        deserializer.deserialize_any(FieldVisitor)
    }
}

struct FieldVisitor;

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = Field<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number below 2^64, a string, true, false or null")
    }

    fn visit_unit<E>(self) -> Result<Field<'de>, E> {
        Ok(Field::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Field<'de>, E> {
        Ok(Field::Flag(flag))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Field<'de>, E> {
        Ok(Field::Number(number))
    }

    fn visit_i64<E>(self, negative: i64) -> Result<Field<'de>, E> {
        Ok(Field::Other(Label::Other(negative.to_string())))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Field<'de>, E> {
        Ok(Field::Text(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<Field<'de>, E> {
        Ok(Field::Text(text.to_owned().into()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Field<'de>, A::Error> {
        let wrong = || de::Error::custom(r#"expected {"edn": "..."} with one value in EDN"#);
        let (_, text) = map.next_entry::<String, String>()?.filter(|(name, _)| name == "edn").ok_or_else(wrong)?;
        let mut reader = Reader::new(text.as_bytes());
        match (reader.next(), reader.next()) {
            (Ok(Some(Edn::Nil)), Ok(None)) => Ok(Field::Null),
            (Ok(Some(value)), Ok(None)) => Ok(Field::Other(value.label())),
            _ => Err(wrong()),
        }
    }
}

/// Writes JSON lines.
pub fn write(columns: &Columns) -> String {
    let mut text = String::with_capacity(100 * columns.len());
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let spelt = |label: &Label| match label {
        Label::Text(text) => quoted(text),
        Label::Other(other) if matches!(other.as_str(), "true" | "false") || other.parse::<i64>().is_ok() => {
            other.clone()
        }
        Label::Other(other) if other.parse::<u64>().is_ok() => other.clone(),
        Label::Other(other) => format!("{{\"edn\":{}}}", quoted(other)),
    };
    let value = |value: Option<u64>| match value {
        None => "null".to_owned(),
        Some(value) => columns.labels.values.get(&value).map_or(value.to_string(), spelt),
    };
    for row in columns.rows() {
        let key = columns.labels.keys.get(&row.key).map_or(row.key.to_string(), spelt);
        let call = match row.call {
            Call::Get(_) if row.ending != Ending::Ok => "\"get\"".to_owned(),
            Call::Get(out) => format!("\"get\",\"out\":{}", value(out)),
            Call::Put(new) => format!("\"put\",\"val\":{}", value(Some(new))),
            Call::Delete => "\"del\"".to_owned(),
            Call::DeleteTold { found } => format!("\"del\",\"found\":{found}"),
            Call::Cas { expected, new } => {
                let ok = if row.ending == Ending::Ok { ",\"ok\":true" } else { "" };
                format!("\"cas\",\"old\":{},\"val\":{}{ok}", value(expected), value(Some(new)))
            }
            Call::CasMismatch { expected, new, found } => {
                let seen = found.map_or(String::new(), |found| format!(",\"seen\":{}", value(found)));
                format!("\"cas\",\"old\":{},\"val\":{},\"ok\":false{seen}", value(expected), value(Some(new)))
            }
            Call::Append(new) => format!("\"append\",\"val\":{}", value(Some(new))),
        };
        let end = if row.end_ns == NEVER_NS { "null".to_owned() } else { row.end_ns.to_string() };
        let status = match row.ending {
            Ending::Ok => "ok",
            Ending::Fail => "fail",
            Ending::Info => "info",
        };
        let Row { id, start_ns, .. } = row;
        let client = columns.labels.clients.get(&row.client).map_or(row.client.to_string(), spelt);
        let _ = writeln!(
            text,
            "{{\"id\":{id},\"client\":{client},\"key\":{key},\"op\":{call},\"start\":{start_ns},\"end\":{end},\"status\":\"{status}\"}}"
        );
    }
    text
}
