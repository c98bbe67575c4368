//! The JSON form of [porcupine](https://github.com/anishathalye/porcupine)'s `[]porcupine.Operation`.
//!
//! `Input` is `{"op","key","value","expected"}`, where `op` is 0 (get), 1 (put), 2 (cas), 3 (delete) or 4 (append).
//! `Output` is `{"value","ok","unknown"}`. It omits `value` if a cas did not report the value found, and includes
//! `found` if a delete reported whether the key existed. Applications define their own outputs, so any other field
//! could change the meaning of a response. It is rejected unless it clearly reports success.
//!
//! Keys and values are strings, or null if absent. A string that could be mistaken for another value, such as "5", is
//! quoted twice. An indeterminate operation returns at `math.MaxInt64`, as porcupine recommends. Failed operations are
//! omitted.

use super::edn_parser::{Edn, EdnReader};
use super::outcome_fields::{ReportedFailure, check_no_failure, reports_success};
use super::{FIRST_NAME_ID, FormatError, Interner, check_time, sort_by_invocation};
use schism_checks::history::ColumnarHistory;
use schism_checks::history::columnar::{CompletionType, InternTable, InternedValue, OperationRow, RegisterCall};
use schism_trace::time::ScenarioTime;
use serde_json::json;
use std::fmt::Write;

// The values of `op`.
const GET: i64 = 0;
const PUT: i64 = 1;
const CAS: i64 = 2;
const DELETE: i64 = 3;
const APPEND: i64 = 4;

/// Formats a history as a JSON array of porcupine operations, one per line.
pub fn write(columns: &ColumnarHistory) -> String {
    let mut text = String::from("[");
    let rows = columns.rows().filter(|row| row.completion != CompletionType::Fail);
    for (index, row) in rows.enumerate() {
        let operation = json!({
            "ClientId": row.client,
            "Input": format_input(columns, &row),
            "Call": row.start.as_nanos(),
            "Output": format_output(columns, &row),
            "Return": row.end.as_nanos().min(i64::MAX as u64),
        });
        let separator = if index == 0 { "\n" } else { ",\n" };
        let _ = write!(text, "{separator}{operation}");
    }
    text.push_str("\n]\n");
    text
}

fn format_input(columns: &ColumnarHistory, row: &OperationRow) -> serde_json::Value {
    let value = |value: Option<u64>| value.map(|value| columns.format_value(value));
    let key = columns.format_key(row.key);
    let input = |op, new, expected| json!({"op": op, "key": key, "value": value(new), "expected": value(expected)});

    match row.call {
        RegisterCall::Get(_) => input(GET, None, None),
        RegisterCall::Put(new) => input(PUT, Some(new), None),
        RegisterCall::Cas { expected, new } | RegisterCall::CasMismatch { expected, new, .. } => {
            input(CAS, Some(new), expected)
        }
        RegisterCall::Delete | RegisterCall::DeleteWithResult { .. } => input(DELETE, None, None),
        RegisterCall::Append(new) => input(APPEND, Some(new), None),
    }
}

fn format_output(columns: &ColumnarHistory, row: &OperationRow) -> serde_json::Value {
    let value = |value: Option<u64>| value.map(|value| columns.format_value(value));
    let mut output = match row.call {
        RegisterCall::Get(out) => json!({"value": value(out), "ok": true}),
        RegisterCall::Put(_) | RegisterCall::Delete | RegisterCall::Append(_) => json!({"value": null, "ok": true}),
        RegisterCall::Cas { expected, .. } => json!({"value": value(expected), "ok": true}),
        RegisterCall::CasMismatch { found: Some(found), .. } => json!({"value": value(found), "ok": false}),
        RegisterCall::CasMismatch { found: None, .. } => json!({"ok": false}),
        RegisterCall::DeleteWithResult { found } => json!({"value": null, "ok": found, "found": found}),
    };

    output["unknown"] = json!(row.completion == CompletionType::Info);
    output
}

/// The reason that a value is not a valid operation. A string is the name of a field.
#[derive(Debug, thiserror::Error)]
enum OperationError {
    #[error(
        "unsupported porcupine `Input`: only the format written by `schism export` can be read; convert the \
         operations to events or to JSON Lines"
    )]
    UnsupportedInput,
    #[error("`{0}` is missing")]
    Missing(&'static str),
    #[error("`{0}` is missing in `Output`")]
    MissingResult(&'static str),
    #[error("`{0}` is negative")]
    Negative(&'static str),
    #[error("`{0}` must be an integer")]
    NotAnInteger(&'static str),
    #[error("`{0}` must be a string or null")]
    InvalidValue(&'static str),
    #[error("`key` must be a string")]
    InvalidKey,
    #[error("`op` must be 0 (get), 1 (put), 2 (cas), 3 (delete) or 4 (append)")]
    InvalidOp,
    #[error("`Output` must be an object")]
    InvalidOutput,
    #[error("`ok` must be true or false")]
    InvalidOk,
    #[error("`Return` {} is before `Call` {}", .end.as_nanos(), .start.as_nanos())]
    ReturnBeforeCall { start: ScenarioTime, end: ScenarioTime },
    #[error("`{0}` in `Output` cannot be checked; remove it if it does not affect the outcome")]
    UnknownResult(String),
    #[error(transparent)]
    FailureInField(#[from] ReportedFailure),
}

/// Parses the output of [`write()`], either as one array or with one operation per line.
pub(super) fn read(text: &[u8]) -> Result<ColumnarHistory, FormatError> {
    let mut interner = Interner::default();
    let mut columns = ColumnarHistory::default();
    EdnReader::json(text).for_each_value(|reader| {
        let line = reader.line;
        let operation = reader.read_value()?;
        let id = columns.len() as u32;
        let row = parse_row(id, &operation, &mut interner).map_err(|reason| FormatError::new(line, reason))?;
        check_time(line, row.start)?;
        columns.push(row);
        Ok(())
    })?;

    columns.interned = interner.into_table();
    Ok(sort_by_invocation(columns))
}

fn parse_row(id: u32, operation: &Edn, interner: &mut Interner) -> Result<OperationRow, OperationError> {
    // Go's `porcupine.Event` has an application-defined `Value`.
    let is_event = operation.get("Kind").is_some();
    let has_custom_input = operation.get("Input").is_some_and(|input| input.get("op").is_none());
    if is_event || has_custom_input {
        return Err(OperationError::UnsupportedInput);
    }

    let input = require(operation, "Input")?;
    let output = require(operation, "Output")?;
    let key = parse_key(input, interner)?;
    let completion = if output.get("unknown") == Some(&Edn::Bool(true)) {
        CompletionType::Info
    } else {
        CompletionType::Ok
    };
    let call = parse_call(input, output, completion, interner)?;
    if completion == CompletionType::Ok {
        check_output(output, call)?;
    }

    // An exported history has the interned IDs of its named clients, so every 32-bit number is kept.
    let client = match require(operation, "ClientId")? {
        &Edn::Integer(client) if u32::try_from(client).is_ok() => client as u32,
        client => interner.client(client.to_interned()),
    };
    let start = parse_time(operation, "Call")?;
    let end = match completion {
        CompletionType::Info => ScenarioTime::NEVER,
        _ => parse_time(operation, "Return")?,
    };
    if end < start {
        return Err(OperationError::ReturnBeforeCall { start, end });
    }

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

fn require<'a>(map: &'a Edn, field: &'static str) -> Result<&'a Edn, OperationError> {
    map.get(field).ok_or(OperationError::Missing(field))
}

fn parse_time(operation: &Edn, field: &'static str) -> Result<ScenarioTime, OperationError> {
    let Edn::Integer(nanos) = require(operation, field)? else {
        return Err(OperationError::NotAnInteger(field));
    };
    let nanos = u64::try_from(*nanos).map_err(|_| OperationError::Negative(field))?;
    Ok(ScenarioTime::from_nanos(nanos))
}

/// Parses a key, where `k7` is the number 7.
fn parse_key(input: &Edn, interner: &mut Interner) -> Result<u32, OperationError> {
    let name = require(input, "key")?.name().ok_or(OperationError::InvalidKey)?;
    match name.strip_prefix('k').and_then(InternTable::parse_number) {
        Some(number) if number < u64::from(FIRST_NAME_ID) => Ok(number as u32),
        _ => Ok(interner.key(parse_interned(name))),
    }
}

fn parse_value(map: &Edn, field: &'static str, interner: &mut Interner) -> Result<Option<u64>, OperationError> {
    match map.get(field) {
        None | Some(Edn::Nil) => Ok(None),
        Some(Edn::Text(text)) => Ok(Some(interner.value(parse_interned(text)))),
        Some(_) => Err(OperationError::InvalidValue(field)),
    }
}

/// Returns the call that an `Input` and its `Output` describe, and interns their values.
fn parse_call(
    input: &Edn,
    output: &Edn,
    completion: CompletionType,
    interner: &mut Interner,
) -> Result<RegisterCall, OperationError> {
    // The results of an indeterminate operation are placeholders.
    let output = if completion == CompletionType::Info {
        &Edn::Nil
    } else {
        output
    };
    // A missing value is an error only for the operations that write one.
    let written = parse_value(input, "value", interner)?.ok_or(OperationError::Missing("value"));
    // A missing result is not the same as a null result.
    let require_result = |field| match output.get(field) {
        None if completion == CompletionType::Ok => Err(OperationError::MissingResult(field)),
        _ => Ok(()),
    };

    match require(input, "op")? {
        Edn::Integer(GET) => {
            require_result("value")?;
            Ok(RegisterCall::Get(parse_value(output, "value", interner)?))
        }
        Edn::Integer(PUT) => Ok(RegisterCall::Put(written?)),
        Edn::Integer(CAS) => {
            require_result("ok")?;
            require(input, "expected")?;
            let expected = parse_value(input, "expected", interner)?;
            parse_cas_output(expected, written?, output, completion, interner)
        }
        Edn::Integer(DELETE) => match output.get("found") {
            Some(found) => Ok(RegisterCall::DeleteWithResult {
                found: *found == Edn::Bool(true),
            }),
            None => Ok(RegisterCall::Delete),
        },
        Edn::Integer(APPEND) => Ok(RegisterCall::Append(written?)),
        _ => Err(OperationError::InvalidOp),
    }
}

/// Returns the cas that `output` describes. An indeterminate one may have succeeded, so it is not a mismatch.
fn parse_cas_output(
    expected: Option<u64>,
    new: u64,
    output: &Edn,
    completion: CompletionType,
    interner: &mut Interner,
) -> Result<RegisterCall, OperationError> {
    if output.get("ok") == Some(&Edn::Bool(true)) || completion == CompletionType::Info {
        return Ok(RegisterCall::Cas { expected, new });
    }

    // The cas did not match. It may report the value that it found, which is null for an absent key.
    let found = match output.get("value") {
        Some(_) => Some(parse_value(output, "value", interner)?),
        None => None,
    };
    Ok(RegisterCall::CasMismatch { expected, new, found })
}

/// Returns an error if the output of an acknowledged operation holds anything that `call` does not account for.
fn check_output(output: &Edn, call: RegisterCall) -> Result<(), OperationError> {
    let fields = match output {
        Edn::Map(fields) => &fields[..],
        Edn::Nil => &[],
        _ => return Err(OperationError::InvalidOutput),
    };
    let is_absent = matches!(
        call,
        RegisterCall::Get(None) | RegisterCall::DeleteWithResult { found: false }
    );

    // A field that is not part of the result must report success, or a missing key that the call also found absent.
    for (name, value) in fields {
        let name = name.name().unwrap_or_default();
        if is_part_of_result(name, value, call) {
            continue;
        }
        if name == "ok" && !matches!(value, Edn::Bool(_)) {
            return Err(OperationError::InvalidOk);
        }
        if reports_success(name, value).is_none() {
            return Err(OperationError::UnknownResult(name.to_owned()));
        }

        match check_no_failure(name, value) {
            Err(failure) if is_absent && failure.is_missing_key() => {}
            result => result?,
        }
    }
    Ok(())
}

/// Returns `true` if `call` accounts for this field of its output.
fn is_part_of_result(name: &str, value: &Edn, call: RegisterCall) -> bool {
    match (name, call) {
        ("value", _) => true,
        ("ok", RegisterCall::CasMismatch { .. } | RegisterCall::DeleteWithResult { found: false }) => {
            *value == Edn::Bool(false)
        }
        ("found", RegisterCall::DeleteWithResult { .. }) => matches!(value, Edn::Bool(_)),
        ("found", RegisterCall::Get(out)) => *value == Edn::Bool(out.is_some()),
        _ => false,
    }
}

/// Parses a key or value that [`write()`] has formatted.
fn parse_interned(text: &str) -> InternedValue {
    match serde_json::from_str(text) {
        Ok(serde_json::Value::String(text)) => InternedValue::Text(text),
        Ok(_) => InternedValue::Other(text.to_owned()),
        Err(_) if text.starts_with(|first: char| first.is_alphabetic() || first == '_') => {
            InternedValue::Text(text.to_owned())
        }
        Err(_) => InternedValue::Other(text.to_owned()),
    }
}
