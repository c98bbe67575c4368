//! Operations as porcupine's `[]porcupine.Operation` in JSON (github.com/anishathalye/porcupine).
//!
//! `Input` is `{"op","key","value","expected"}` with op 0 get, 1 put, 2 cas, 3 delete, 4 append; `Output` is
//! `{"value","ok","unknown"}`. Values and keys are text, or null for none. A text that could be mistaken for another
//! value, such as "5", is quoted once more. An unknown outcome returns at the greatest time (math.MaxInt64), as
//! porcupine recommends; operations that did not happen are left out. `Output` has no `value` where a cas did not tell
//! what it found, and `found` where a delete told whether there was a value.

use super::edn::{Edn, Reader};
use super::{FormatError, Names, check_time, sorted};
use crate::history::Columns;
use crate::history::columns::{Call, Ending, Label, NEVER_NS, Row};
use serde_json::json;
use std::fmt::Write;

/// Writes one JSON array, one operation a line.
pub fn write(columns: &Columns) -> String {
    let value = |value: Option<u64>| value.map(|value| columns.value_text(value));
    let mut text = String::from("[");
    let happened = columns.rows().filter(|row| row.ending != Ending::Fail);
    for (index, row) in happened.enumerate() {
        let (op, new, expected, mut output) = match row.call {
            Call::Get(out) => (0, None, None, json!({"value": value(out), "ok": true})),
            Call::Put(new) => (1, value(Some(new)), None, json!({"value": null, "ok": true})),
            Call::Cas { expected, new } => {
                (2, value(Some(new)), value(expected), json!({"value": value(expected), "ok": true}))
            }
            Call::CasMismatch { expected, new, found } => {
                let output = found.map_or(json!({"ok": false}), |found| json!({"value": value(found), "ok": false}));
                (2, value(Some(new)), value(expected), output)
            }
            Call::Delete => (3, None, None, json!({"value": null, "ok": true})),
            Call::DeleteTold { found } => (3, None, None, json!({"value": null, "ok": found, "found": found})),
            Call::Append(new) => (4, value(Some(new)), None, json!({"value": null, "ok": true})),
        };
        output["unknown"] = json!(row.ending == Ending::Info);
        let Row { client, start_ns, end_ns, .. } = row;
        let operation = json!({
            "ClientId": client,
            "Input": {"op": op, "key": columns.key_text(row.key), "value": new, "expected": expected},
            "Call": start_ns,
            "Output": output,
            "Return": end_ns.min(i64::MAX as u64),
        });
        let _ = write!(text, "{}{operation}", if index == 0 { "\n" } else { ",\n" });
    }
    text.push_str("\n]\n");
    text
}

/// Reads what [`write`] writes, as one array or one operation a line.
pub(super) fn read(text: &[u8]) -> Result<Columns, FormatError> {
    let (mut names, mut columns) = (Names::default(), Columns::default());
    Reader::json(text).each(|reader| {
        let line = reader.line;
        let operation = reader.need()?;
        let id = columns.len() as u32;
        let row = row(id, &operation, &mut names).map_err(|reason| FormatError::new(line, reason))?;
        check_time(line, row.start_ns)?;
        columns.push(row);
        Ok(())
    })?;
    columns.labels = names.into_labels();
    Ok(sorted(columns))
}

fn row(id: u32, operation: &Edn, names: &mut Names) -> Result<Row, String> {
    let need = |map: &Edn, field: &str| map.get(field).cloned().ok_or_else(|| format!("`{field}` is missing"));
    let time = |field: &str| match need(operation, field)? {
        Edn::Integer(time) => u64::try_from(time).map_err(|_| format!("`{field}` is negative")),
        _ => Err(format!("`{field}` is not a whole number")),
    };
    // Go's `porcupine.Event` has a `Value` of the program's own.
    if operation.get("Kind").is_some() || operation.get("Input").is_some_and(|input| input.get("op").is_none()) {
        return Err(
            "every program has a porcupine `Input` of its own, and only that of `schism export` is known here: tell the \
                    operations as events, or as JSON lines"
                .to_owned(),
        );
    }
    let (input, output) = (need(operation, "Input")?, need(operation, "Output")?);
    let key = match need(&input, "key")?.name().map(|key| (key.strip_prefix('k').and_then(|key| key.parse().ok()), key))
    {
        Some((Some(number @ 0..0x8000_0000), _)) => number,
        Some((_, key)) => names.key(label(key)),
        None => return Err("`key` is not a text".to_owned()),
    };
    let mut value = |map: &Edn, field: &str| match map.get(field) {
        None | Some(Edn::Nil) => Ok(None),
        Some(Edn::Text(text)) => Ok(Some(names.value(label(text)))),
        Some(_) => Err(format!("`{field}` is neither a text nor null")),
    };
    let new = value(&input, "value")?;
    let written = new.ok_or("`value` is missing");
    let ok = output.get("ok").map(|ok| *ok == Edn::Flag(true));
    let ending = if output.get("unknown") == Some(&Edn::Flag(true)) { Ending::Info } else { Ending::Ok };
    // An answer that does not say it is not the answer that there was nothing.
    let answers = |field: &str| match output.get(field) {
        None if ending == Ending::Ok => Err(format!("`{field}` is missing in `Output`")),
        _ => Ok(()),
    };
    let call = match need(&input, "op")? {
        Edn::Integer(0) => {
            answers("value")?;
            Call::Get(value(&output, "value")?)
        }
        Edn::Integer(1) => Call::Put(written?),
        Edn::Integer(2) => {
            answers("ok")?;
            need(&input, "expected")?;
            let (expected, new) = (value(&input, "expected")?, written?);
            match output.get("value") {
                _ if ok == Some(true) || ending == Ending::Info => Call::Cas { expected, new },
                None => Call::CasMismatch { expected, new, found: None },
                Some(_) => Call::CasMismatch { expected, new, found: Some(value(&output, "value")?) },
            }
        }
        Edn::Integer(3) => {
            output.get("found").map_or(Call::Delete, |found| Call::DeleteTold { found: *found == Edn::Flag(true) })
        }
        Edn::Integer(4) => Call::Append(written?),
        _ => return Err("`op` is not 0 (get), 1 (put), 2 (cas), 3 (delete) or 4 (append)".to_owned()),
    };
    let client = match need(operation, "ClientId")? {
        Edn::Integer(client @ 0..0x1_0000_0000) => client as u32,
        client => names.client(client.label()),
    };
    let (start_ns, end_ns) = (time("Call")?, if ending == Ending::Info { NEVER_NS } else { time("Return")? });
    if end_ns < start_ns {
        return Err(format!("`Return` {end_ns} is before `Call` {start_ns}"));
    }
    Ok(Row { id, client, key, call, start_ns, end_ns, ending })
}

/// The value that people write like this.
fn label(text: &str) -> Label {
    match serde_json::from_str(text) {
        Ok(serde_json::Value::String(text)) => Label::Text(text),
        Ok(_) => Label::Other(text.to_owned()),
        Err(_) if text.starts_with(|first: char| first.is_alphabetic() || first == '_') => Label::Text(text.to_owned()),
        Err(_) => Label::Other(text.to_owned()),
    }
}
