//! schism's JSON Lines format, with one operation per line:
//! `{"id":0,"client":2,"key":12,"op":"put","val":1,"start":0,"end":9,"status":"ok"}`.
//!
//! Each `op` has its own fields:
//!
//! * `get`: `out` (a value or null).
//! * `put`: `val`.
//! * `del`: optionally `found` (true or false).
//! * `cas`: `old` (a value or null) and `val`. An acknowledged cas also has `ok`. A cas that did not match also has
//!   `seen` (a value or null).
//! * `append`: `val` (a string).
//!
//! Keys and values are integers, strings, booleans, or `{"edn": ":a"}` for EDN-only values. Strings and numbers are
//! always distinct, so `"5"` does not equal `5`. `start` and `end` are in nanoseconds. `end` is null if the outcome is
//! indeterminate (`"status":"info"`), and `"status":"fail"` means that the operation did not take effect. Fields may
//! appear in any order. Unknown fields are ignored, unless they contradict an acknowledgement, as an `error` does.

use super::edn_parser::{Edn, EdnReader};
use super::outcome_fields::{ReportedFailure, check_no_failure, describes_failure};
use super::{FIRST_NAME_ID, FormatError, Interner, check_time, format_id, sort_by_invocation};
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{CompletionType, InternTable, InternedValue, OperationRow, RegisterCall};
use schism_trace::time::ScenarioTime;
use serde::Deserialize;
use serde::de::{self, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt::{self, Write};

/// The schema of a JSON history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonSchema {
    /// schism's operations.
    Operations,
    /// Jepsen-style events, each with a `type`.
    Events,
    /// Porcupine operations.
    Porcupine,
}

impl JsonSchema {
    /// Detects the schema from the fields of the first object. Returns `None` if no field is recognized.
    pub(crate) fn detect(text: &[u8]) -> Option<JsonSchema> {
        let mut reader = EdnReader::json(text);
        if !reader.enter_first_map() {
            return Some(JsonSchema::Events);
        }

        let mut schema = None;
        while let Ok(Some(field)) = reader.read_key() {
            match &*field {
                "op" | "status" => return Some(JsonSchema::Operations),
                "ClientId" | "Call" | "Return" => return Some(JsonSchema::Porcupine),
                "type" | "f" => schema = Some(JsonSchema::Events),
                _ => {}
            }
            if reader.read_value().is_err() {
                return Some(schema.unwrap_or(JsonSchema::Operations));
            }
        }
        schema
    }
}

/// The reason that a line is not a valid operation. A `&str` is the name of a field.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error(transparent)]
    Encoding(#[from] std::str::Utf8Error),
    #[error("expected one operation per line, found an array; convert the file with `jq -c '.[]'`")]
    Array,
    #[error("{}", describe_json_error(.0))]
    Json(serde_json::Error),
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("`{0}` is null")]
    Null(&'static str),
    #[error("`{0}`: expected a non-negative integer")]
    NotANumber(&'static str),
    #[error("`{0}` must be a string")]
    NotAString(&'static str),
    #[error("`{0}` must be true or false")]
    NotABoolean(&'static str),
    #[error("`status` is \"{0}\", expected ok, info or fail")]
    UnknownStatus(String),
    #[error("`op` is \"{0}\", expected get, put, del, cas or append")]
    UnknownOp(String),
    #[error("`end` {} is before `start` {}", .end.as_nanos(), .start.as_nanos())]
    EndBeforeStart { start: ScenarioTime, end: ScenarioTime },
    #[error("an acknowledged operation needs an `end`")]
    MissingEnd,
    #[error("`id` {0} is too large")]
    IdTooLarge(u64),
    #[error("an appended value must be a string")]
    AppendOfNonString,
    #[error("`found` contradicts `out`, which must be null exactly if the key was absent")]
    FoundContradictsOut,
    #[error(
        "this update is recorded as acknowledged, but its `out` reports a failure; record it as failed or \
         indeterminate, or remove `out`"
    )]
    FailureInOut,
    #[error(transparent)]
    FailureInField(#[from] ReportedFailure),
}

fn describe_json_error(error: &serde_json::Error) -> String {
    // Each line is parsed alone, so serde_json's own line number is always 1.
    let message = error.to_string();
    let reason = message.rsplit_once(" at line ").map_or(&*message, |(reason, _)| reason);
    let remedy = if error.is_eof() {
        "; each operation must be on one line: convert the file with `jq -c .`"
    } else {
        ""
    };
    format!("column {}: {reason}{remedy}", error.column())
}

/// Parses a JSON Lines history.
pub(super) fn read(text: &[u8]) -> Result<ColumnarHistory, FormatError> {
    const ESTIMATED_BYTES_PER_LINE: usize = 80;

    let mut interner = Interner::default();
    let mut columns = ColumnarHistory::with_capacity(text.len() / ESTIMATED_BYTES_PER_LINE);
    for (line_number, line) in (1..).zip(text.split(|byte| *byte == b'\n')) {
        if line.trim_ascii().is_empty() {
            continue;
        }

        let next_id = columns.len() as u64;
        let row = JsonOperation::parse(line).and_then(|operation| operation.row(next_id, &mut interner));
        let row = row.map_err(|reason| FormatError::new(line_number, reason))?;
        check_time(line_number, row.start)?;
        if row.end != ScenarioTime::NEVER {
            check_time(line_number, row.end)?;
        }
        columns.push(row);
    }
    columns.interned = interner.into_table();

    if let Some(id) = find_duplicate(&columns.ids) {
        return Err(FormatError::new(
            last_line_of(text, id),
            format!("the id {id} is used twice"),
        ));
    }
    Ok(sort_by_invocation(columns))
}

/// Returns a duplicate ID, if there is one.
fn find_duplicate(ids: &[u32]) -> Option<u32> {
    // Fast path: IDs are usually row numbers.
    if ids.windows(2).all(|pair| pair[0] < pair[1]) {
        return None;
    }

    let mut sorted = ids.to_vec();
    sorted.sort_unstable();
    sorted.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0])
}

/// Returns the number of the last line whose operation has the given ID.
fn last_line_of(text: &[u8], id: u32) -> usize {
    let has_id = |line: &[u8]| JsonOperation::parse(line).is_ok_and(|line| line.id == FieldValue::Number(id.into()));
    let lines = (1..).zip(text.split(|byte| *byte == b'\n'));
    lines
        .filter(|(_, line)| has_id(line))
        .last()
        .map_or(1, |(number, _)| number)
}

/// The fields of one line. Types are checked after parsing so that errors can name the field.
#[derive(Default)]
struct JsonOperation<'a> {
    id: FieldValue<'a>,
    client: FieldValue<'a>,
    /// Jepsen's name for `client`.
    process: FieldValue<'a>,
    key: FieldValue<'a>,
    op: FieldValue<'a>,
    status: FieldValue<'a>,
    start: FieldValue<'a>,
    end: FieldValue<'a>,
    out: FieldValue<'a>,
    val: FieldValue<'a>,
    old: FieldValue<'a>,
    seen: FieldValue<'a>,
    ok: FieldValue<'a>,
    found: FieldValue<'a>,
    /// The unknown fields. They stay text, because `#[serde(flatten)]` would take a hundred times as much memory.
    other: Vec<(Cow<'a, str>, &'a RawValue)>,
}

impl<'de> Deserialize<'de> for JsonOperation<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<JsonOperation<'de>, D::Error> {
        deserializer.deserialize_map(OperationVisitor)
    }
}

struct OperationVisitor;

impl<'de> Visitor<'de> for OperationVisitor {
    type Value = JsonOperation<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the fields of an operation")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JsonOperation<'de>, A::Error> {
        let mut operation = JsonOperation::default();
        while let Some(name) = map.next_key::<FieldValue<'de>>()? {
            let FieldValue::Text(name) = name else {
                unreachable!("the keys of a JSON object are strings");
            };
            match operation.field_mut(&name) {
                Some(field @ FieldValue::Missing) => *field = map.next_value()?,
                Some(_) => return Err(de::Error::custom(format!("duplicate field `{name}`"))),
                None => operation.other.push((name, map.next_value()?)),
            }
        }
        Ok(operation)
    }
}

impl<'a> JsonOperation<'a> {
    fn parse(line: &'a [u8]) -> Result<JsonOperation<'a>, LineError> {
        let line = std::str::from_utf8(line)?;
        if line.trim_ascii_start().starts_with('[') {
            return Err(LineError::Array);
        }
        serde_json::from_str(line).map_err(LineError::Json)
    }

    fn field_mut(&mut self, name: &str) -> Option<&mut FieldValue<'a>> {
        Some(match name {
            "id" => &mut self.id,
            "client" => &mut self.client,
            "process" => &mut self.process,
            "key" => &mut self.key,
            "op" => &mut self.op,
            "status" => &mut self.status,
            "start" => &mut self.start,
            "end" => &mut self.end,
            "out" => &mut self.out,
            "val" => &mut self.val,
            "old" => &mut self.old,
            "seen" => &mut self.seen,
            "ok" => &mut self.ok,
            "found" => &mut self.found,
            _ => return None,
        })
    }

    /// Validates the fields and converts them to a row, whose ID is `next_id` unless the line has its own.
    fn row(&self, next_id: u64, interner: &mut Interner) -> Result<OperationRow, LineError> {
        let completion = self.completion()?;
        let start_ns = self.start.number("start")?.ok_or(LineError::Missing("start"))?;
        let start = ScenarioTime::from_nanos(start_ns);
        let end = self.end_time(completion, start)?;

        let call = self.call(completion, interner)?;
        if completion == CompletionType::Ok {
            self.check_acknowledgement(call)?;
        }

        let key = self
            .key
            .index("key", |interned| interner.key(interned))?
            .ok_or(LineError::Missing("key"))?;
        let client = self.client_id(interner)?;
        let id = self.id.number("id")?.unwrap_or(next_id);
        let id = u32::try_from(id).map_err(|_| LineError::IdTooLarge(id))?;

        Ok(OperationRow {
            id,
            client,
            key,
            call,
            start,
            end,
            completion,
        })
    }

    fn completion(&self) -> Result<CompletionType, LineError> {
        match self.status.text("status")? {
            "ok" => Ok(CompletionType::Ok),
            "info" => Ok(CompletionType::Info),
            "fail" => Ok(CompletionType::Fail),
            other => Err(LineError::UnknownStatus(other.to_owned())),
        }
    }

    /// Returns the end of the operation. An indeterminate one never ends, and a failed one may omit its end.
    fn end_time(&self, completion: CompletionType, start: ScenarioTime) -> Result<ScenarioTime, LineError> {
        let reported_end = self.end.number("end")?.map(ScenarioTime::from_nanos);
        match (completion, reported_end) {
            (CompletionType::Info, _) => Ok(ScenarioTime::NEVER),
            (_, Some(end)) if end < start => Err(LineError::EndBeforeStart { start, end }),
            (_, Some(end)) => Ok(end),
            (CompletionType::Ok, None) => Err(LineError::MissingEnd),
            (CompletionType::Fail, None) => Ok(start),
        }
    }

    /// Returns the ID of `client`, or else of `process`, or else 0.
    fn client_id(&self, interner: &mut Interner) -> Result<u32, LineError> {
        let client_field = if self.client == FieldValue::Missing {
            &self.process
        } else {
            &self.client
        };
        let id = client_field.index("client", |interned| interner.client(interned))?;
        Ok(id.unwrap_or(0))
    }

    /// Checks that no field contradicts the acknowledgement of `call`.
    fn check_acknowledgement(&self, call: RegisterCall) -> Result<(), LineError> {
        // A get's `found` must agree with whether it returned a value.
        if let RegisterCall::Get(out) = call
            && let FieldValue::Bool(found) = self.found
            && found != out.is_some()
        {
            return Err(LineError::FoundContradictsOut);
        }

        // `"ok": false` is a failure, except as the result of a cas or a delete that had no effect.
        let ok_is_result = matches!(
            call,
            RegisterCall::CasMismatch { .. } | RegisterCall::DeleteWithResult { found: false }
        );
        if self.ok == FieldValue::Bool(false) && !ok_is_result {
            check_no_failure("ok", &Edn::Bool(false))?;
        }

        // A write must not return a refusal in `out`, unless that only repeats the written value.
        let is_write = matches!(call, RegisterCall::Put(_) | RegisterCall::Append(_));
        let is_refused = match &self.out {
            FieldValue::Bool(has_succeeded) => !has_succeeded,
            FieldValue::Text(text) => describes_failure(&Edn::Text(text.to_string())),
            _ => false,
        };
        if is_write && is_refused && self.out != self.val {
            return Err(LineError::FailureInOut);
        }

        self.check_other_fields(call)
    }

    /// Checks that no unknown field reports a failure, except for a missing key that `call` also found to be absent.
    fn check_other_fields(&self, call: RegisterCall) -> Result<(), LineError> {
        let is_absent = matches!(
            call,
            RegisterCall::Get(None) | RegisterCall::DeleteWithResult { found: false }
        );
        for (name, value) in &self.other {
            // A value that is too large or too deep to parse is still an error if the name of its field says so.
            let parsed = EdnReader::json(value.get().as_bytes()).read_value();
            let value = parsed.unwrap_or_else(|_| Edn::Other(value.get().to_owned()));
            match check_no_failure(name, &value) {
                Err(failure) if is_absent && failure.is_missing_key() => {}
                result => result?,
            }
        }
        Ok(())
    }

    /// Returns the call that the line describes, and interns its values.
    fn call(&self, completion: CompletionType, interner: &mut Interner) -> Result<RegisterCall, LineError> {
        // Each of these four is `None` if the field is missing, and `Some(None)` if it is null.
        let out = self.out.value(interner);
        let old = self.old.value(interner);
        let val = self.val.value(interner);
        let seen = self.seen.value(interner);
        // The results of an indeterminate operation are placeholders.
        let result_flag = |field: &FieldValue<'_>, name| match completion {
            CompletionType::Info => Ok(None),
            _ => field.flag(name),
        };
        let ok = result_flag(&self.ok, "ok")?;
        let found = result_flag(&self.found, "found")?;
        let written_value = || val.flatten().ok_or(LineError::Missing("val"));

        Ok(match self.op.text("op")? {
            "get" => match out {
                Some(result) => RegisterCall::Get(result),
                None if completion == CompletionType::Ok => return Err(LineError::Missing("out")),
                None => RegisterCall::Get(None),
            },
            "put" => RegisterCall::Put(written_value()?),
            "append" => match (written_value()?, &self.val) {
                (text, FieldValue::Text(_)) => RegisterCall::Append(text),
                _ => return Err(LineError::AppendOfNonString),
            },
            "del" => found.map_or(RegisterCall::Delete, |found| RegisterCall::DeleteWithResult { found }),
            "cas" => {
                let expected = old.ok_or(LineError::Missing("old"))?;
                let new = written_value()?;
                match (ok, completion) {
                    (Some(false), CompletionType::Ok) => RegisterCall::CasMismatch {
                        expected,
                        new,
                        found: seen,
                    },
                    (None, CompletionType::Ok) => return Err(LineError::Missing("ok")),
                    _ => RegisterCall::Cas { expected, new },
                }
            }
            other => return Err(LineError::UnknownOp(other.to_owned())),
        })
    }
}

/// The value of a field. Unlike `serde_json::Value`, this borrows strings and distinguishes a missing field from null.
#[derive(Default, PartialEq)]
enum FieldValue<'a> {
    #[default]
    Missing,
    Null,
    Bool(bool),
    Number(u64),
    Text(Cow<'a, str>),
    /// A negative number or an EDN-only value.
    Other(InternedValue),
}

impl FieldValue<'_> {
    fn number(&self, name: &'static str) -> Result<Option<u64>, LineError> {
        match self {
            FieldValue::Missing | FieldValue::Null => Ok(None),
            FieldValue::Number(number) => Ok(Some(*number)),
            _ => Err(LineError::NotANumber(name)),
        }
    }

    fn text(&self, name: &'static str) -> Result<&str, LineError> {
        match self {
            FieldValue::Missing => Err(LineError::Missing(name)),
            FieldValue::Text(text) => Ok(text),
            _ => Err(LineError::NotAString(name)),
        }
    }

    fn flag(&self, name: &'static str) -> Result<Option<bool>, LineError> {
        match self {
            FieldValue::Missing => Ok(None),
            FieldValue::Bool(flag) => Ok(Some(*flag)),
            _ => Err(LineError::NotABoolean(name)),
        }
    }

    /// Returns the ID of a key or client, calling `intern` for anything other than a small non-negative integer.
    fn index(&self, name: &'static str, intern: impl FnOnce(InternedValue) -> u32) -> Result<Option<u32>, LineError> {
        match self {
            FieldValue::Null => Err(LineError::Null(name)),
            FieldValue::Number(number) if *number < u64::from(FIRST_NAME_ID) => Ok(Some(*number as u32)),
            other => Ok(other.to_interned().map(intern)),
        }
    }

    /// Returns the ID of a stored value, `None` if the field is missing, or `Some(None)` if it is null.
    fn value(&self, interner: &mut Interner) -> Option<Option<u64>> {
        match self {
            FieldValue::Missing => None,
            FieldValue::Number(number) if *number < InternTable::FIRST_ID => Some(Some(*number)),
            other => Some(other.to_interned().map(|interned| interner.value(interned))),
        }
    }

    fn to_interned(&self) -> Option<InternedValue> {
        match self {
            FieldValue::Missing | FieldValue::Null => None,
            FieldValue::Bool(flag) => Some(InternedValue::Other(flag.to_string())),
            FieldValue::Number(number) => Some(InternedValue::Other(number.to_string())),
            FieldValue::Text(text) => Some(InternedValue::Text(text.to_string())),
            FieldValue::Other(interned) => Some(interned.clone()),
        }
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for FieldValue<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FieldValue<'a>, D::Error> {
        deserializer.deserialize_any(FieldVisitor)
    }
}

struct FieldVisitor;

impl<'de> Visitor<'de> for FieldVisitor {
    type Value = FieldValue<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an integer below 2^64, a string, true, false or null")
    }

    fn visit_unit<E>(self) -> Result<FieldValue<'de>, E> {
        Ok(FieldValue::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<FieldValue<'de>, E> {
        Ok(FieldValue::Bool(flag))
    }

    fn visit_u64<E>(self, number: u64) -> Result<FieldValue<'de>, E> {
        Ok(FieldValue::Number(number))
    }

    fn visit_i64<E>(self, negative: i64) -> Result<FieldValue<'de>, E> {
        Ok(FieldValue::Other(InternedValue::Other(negative.to_string())))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<FieldValue<'de>, E> {
        Ok(FieldValue::Text(text.into()))
    }

    fn visit_str<E>(self, text: &str) -> Result<FieldValue<'de>, E> {
        Ok(FieldValue::Text(text.to_owned().into()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<FieldValue<'de>, A::Error> {
        let invalid = || de::Error::custom(r#"expected {"edn": "..."} with one value in EDN"#);
        let (_, text) = map
            .next_entry::<String, String>()?
            .filter(|(name, _)| name == "edn")
            .ok_or_else(invalid)?;

        let mut reader = EdnReader::new(text.as_bytes());
        match (reader.next(), reader.next()) {
            (Ok(Some(Edn::Nil)), Ok(None)) => Ok(FieldValue::Null),
            (Ok(Some(value)), Ok(None)) => Ok(FieldValue::Other(value.to_interned())),
            _ => Err(invalid()),
        }
    }
}

/// Formats a history as JSON Lines.
pub fn write(columns: &ColumnarHistory) -> String {
    let mut text = String::with_capacity(100 * columns.len());
    for row in columns.rows() {
        let id = row.id;
        let client = format_id(&columns.interned.clients, row.client, format_interned);
        let key = format_id(&columns.interned.keys, row.key, format_interned);
        let call = format_call(&columns.interned, &row);
        let start = row.start.as_nanos();
        let end = if row.end == ScenarioTime::NEVER {
            "null".to_owned()
        } else {
            row.end.as_nanos().to_string()
        };
        let status = match row.completion {
            CompletionType::Ok => "ok",
            CompletionType::Fail => "fail",
            CompletionType::Info => "info",
        };

        let _ = writeln!(
            text,
            "{{\"id\":{id},\"client\":{client},\"key\":{key},\"op\":{call},\"start\":{start},\"end\":{end},\
             \"status\":\"{status}\"}}"
        );
    }
    text
}

/// Formats the value of `op`, followed by the fields of that operation.
fn format_call(interned: &InternTable, row: &OperationRow) -> String {
    let value = |id: Option<u64>| match id {
        None => "null".to_owned(),
        Some(id) => format_id(&interned.values, id, format_interned),
    };

    match row.call {
        RegisterCall::Get(_) if row.completion != CompletionType::Ok => "\"get\"".to_owned(),
        RegisterCall::Get(out) => format!("\"get\",\"out\":{}", value(out)),
        RegisterCall::Put(new) => format!("\"put\",\"val\":{}", value(Some(new))),
        RegisterCall::Delete => "\"del\"".to_owned(),
        RegisterCall::DeleteWithResult { found } => format!("\"del\",\"found\":{found}"),
        RegisterCall::Cas { expected, new } => {
            let ok = if row.completion == CompletionType::Ok {
                ",\"ok\":true"
            } else {
                ""
            };
            format!("\"cas\",\"old\":{},\"val\":{}{ok}", value(expected), value(Some(new)))
        }
        RegisterCall::CasMismatch { expected, new, found } => {
            let seen = found.map_or(String::new(), |found| format!(",\"seen\":{}", value(found)));
            format!(
                "\"cas\",\"old\":{},\"val\":{},\"ok\":false{seen}",
                value(expected),
                value(Some(new))
            )
        }
        RegisterCall::Append(new) => format!("\"append\",\"val\":{}", value(Some(new))),
    }
}

fn format_interned(interned: &InternedValue) -> String {
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    let is_json =
        |text: &str| matches!(text, "true" | "false") || text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();

    match interned {
        InternedValue::Text(text) => quoted(text),
        InternedValue::Other(other) if is_json(other) => other.clone(),
        InternedValue::Other(other) => format!("{{\"edn\":{}}}", quoted(other)),
    }
}
