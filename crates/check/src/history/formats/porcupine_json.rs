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
use super::outcome_fields::{find_contradiction, reports_success};
use super::{FormatError, Interner, check_time, sort_by_invocation};
use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, InternedValue, NEVER_NS, OperationRow, RegisterCall};
use serde_json::json;
use std::fmt::Write;

/// Formats a history as a JSON array of porcupine operations, one per line.
pub fn write(columns: &ColumnarHistory) -> String {
    let value = |value: Option<u64>| value.map(|value| columns.format_value(value));
    let mut text = String::from("[");
    let rows = columns.rows().filter(|row| row.completion != CompletionType::Fail);
    for (index, row) in rows.enumerate() {
        let (op, new, expected, mut output) = match row.call {
            RegisterCall::Get(out) => (0, None, None, json!({"value": value(out), "ok": true})),
            RegisterCall::Put(new) => (1, value(Some(new)), None, json!({"value": null, "ok": true})),
            RegisterCall::Cas { expected, new } => (
                2,
                value(Some(new)),
                value(expected),
                json!({"value": value(expected), "ok": true}),
            ),
            RegisterCall::CasMismatch { expected, new, found } => {
                let output = found.map_or(
                    json!({"ok": false}),
                    |found| json!({"value": value(found), "ok": false}),
                );
                (2, value(Some(new)), value(expected), output)
            }
            RegisterCall::Delete => (3, None, None, json!({"value": null, "ok": true})),
            RegisterCall::DeleteWithResult { found } => {
                (3, None, None, json!({"value": null, "ok": found, "found": found}))
            }
            RegisterCall::Append(new) => (4, value(Some(new)), None, json!({"value": null, "ok": true})),
        };
        output["unknown"] = json!(row.completion == CompletionType::Info);
        let OperationRow {
            client,
            start_ns,
            end_ns,
            ..
        } = row;
        let operation = json!({
            "ClientId": client,
            "Input": {"op": op, "key": columns.format_key(row.key), "value": new, "expected": expected},
            "Call": start_ns,
            "Output": output,
            "Return": end_ns.min(i64::MAX as u64),
        });
        let _ = write!(text, "{}{operation}", if index == 0 { "\n" } else { ",\n" });
    }
    text.push_str("\n]\n");
    text
}

/// Parses the output of [`write()`], either as one array or with one operation per line.
pub(super) fn read(text: &[u8]) -> Result<ColumnarHistory, FormatError> {
    let (mut interner, mut columns) = (Interner::default(), ColumnarHistory::default());
    EdnReader::json(text).for_each_value(|reader| {
        let line = reader.line;
        let operation = reader.read_value()?;
        let id = columns.len() as u32;
        let row = parse_row(id, &operation, &mut interner).map_err(|reason| FormatError::new(line, reason))?;
        check_time(line, row.start_ns)?;
        columns.push(row);
        Ok(())
    })?;
    columns.interned = interner.into_table();
    Ok(sort_by_invocation(columns))
}

fn parse_row(id: u32, operation: &Edn, interner: &mut Interner) -> Result<OperationRow, String> {
    let require = |map: &Edn, field: &str| map.get(field).cloned().ok_or_else(|| format!("`{field}` is missing"));
    let time = |field: &str| match require(operation, field)? {
        Edn::Integer(time) => u64::try_from(time).map_err(|_| format!("`{field}` is negative")),
        _ => Err(format!("`{field}` must be an integer")),
    };
    // Go's `porcupine.Event` has an application-defined `Value`.
    if operation.get("Kind").is_some() || operation.get("Input").is_some_and(|input| input.get("op").is_none()) {
        return Err(
            "unsupported porcupine `Input`: only the format written by `schism export` can be read; convert the \
         operations to events or to JSON Lines"
                .to_owned(),
        );
    }
    let (input, output) = (require(operation, "Input")?, require(operation, "Output")?);
    let key = match require(&input, "key")?
        .name()
        .map(|key| (key.strip_prefix('k').and_then(|key| key.parse().ok()), key))
    {
        Some((Some(number @ 0..0x8000_0000), _)) => number,
        Some((_, key)) => interner.key(parse_interned(key)),
        None => return Err("`key` must be a string".to_owned()),
    };
    let mut value = |map: &Edn, field: &str| match map.get(field) {
        None | Some(Edn::Nil) => Ok(None),
        Some(Edn::Text(text)) => Ok(Some(interner.value(parse_interned(text)))),
        Some(_) => Err(format!("`{field}` must be a string or null")),
    };
    let new = value(&input, "value")?;
    let written = new.ok_or("`value` is missing");
    let ok = output.get("ok").map(|ok| *ok == Edn::Bool(true));
    let completion = if output.get("unknown") == Some(&Edn::Bool(true)) {
        CompletionType::Info
    } else {
        CompletionType::Ok
    };
    // A missing result is not the same as a null result.
    let require_output = |field: &str| match output.get(field) {
        None if completion == CompletionType::Ok => Err(format!("`{field}` is missing in `Output`")),
        _ => Ok(()),
    };
    let call = match require(&input, "op")? {
        Edn::Integer(0) => {
            require_output("value")?;
            RegisterCall::Get(value(&output, "value")?)
        }
        Edn::Integer(1) => RegisterCall::Put(written?),
        Edn::Integer(2) => {
            require_output("ok")?;
            require(&input, "expected")?;
            let (expected, new) = (value(&input, "expected")?, written?);
            match output.get("value") {
                _ if ok == Some(true) || completion == CompletionType::Info => RegisterCall::Cas { expected, new },
                None => RegisterCall::CasMismatch {
                    expected,
                    new,
                    found: None,
                },
                Some(_) => RegisterCall::CasMismatch {
                    expected,
                    new,
                    found: Some(value(&output, "value")?),
                },
            }
        }
        Edn::Integer(3) => output
            .get("found")
            .map_or(RegisterCall::Delete, |found| RegisterCall::DeleteWithResult {
                found: *found == Edn::Bool(true),
            }),
        Edn::Integer(4) => RegisterCall::Append(written?),
        _ => return Err("`op` must be 0 (get), 1 (put), 2 (cas), 3 (delete) or 4 (append)".to_owned()),
    };
    if completion == CompletionType::Ok {
        check_output(&output, call)?;
    }
    let client = match require(operation, "ClientId")? {
        Edn::Integer(client @ 0..0x1_0000_0000) => client as u32,
        client => interner.client(client.to_interned()),
    };
    let (start_ns, end_ns) = (
        time("Call")?,
        if completion == CompletionType::Info {
            NEVER_NS
        } else {
            time("Return")?
        },
    );
    if end_ns < start_ns {
        return Err(format!("`Return` {end_ns} is before `Call` {start_ns}"));
    }
    Ok(OperationRow {
        id,
        client,
        key,
        call,
        start_ns,
        end_ns,
        completion,
    })
}

/// Returns an error if the output of an acknowledged operation holds anything that `call` does not account for.
fn check_output(output: &Edn, call: RegisterCall) -> Result<(), String> {
    let fields = match output {
        Edn::Map(fields) => &fields[..],
        Edn::Nil => &[],
        _ => return Err("`Output` must be an object".to_owned()),
    };
    let is_absent = matches!(
        call,
        RegisterCall::Get(None) | RegisterCall::DeleteWithResult { found: false }
    );
    for (name, value) in fields {
        let name = name.name().unwrap_or_default();
        match (name, value, call) {
            ("value", ..)
            | (
                "ok",
                Edn::Bool(false),
                RegisterCall::CasMismatch { .. } | RegisterCall::DeleteWithResult { found: false },
            )
            | ("found", Edn::Bool(_), RegisterCall::DeleteWithResult { .. }) => {}
            ("found", Edn::Bool(found), RegisterCall::Get(out)) if *found == out.is_some() => {}
            ("ok", ..) if !matches!(value, Edn::Bool(_)) => return Err("`ok` must be true or false".to_owned()),
            _ if reports_success(name, value).is_some() => {
                find_contradiction(name, value, is_absent).map_or(Ok(()), Err)?;
            }
            _ => {
                return Err(format!(
                    "`{name}` in `Output` cannot be checked; remove it if it does not affect the outcome"
                ));
            }
        }
    }
    Ok(())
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
