//! A columnar encoding of JSON rows as small integers, which compress well and decode quickly.
//!
//! A row can be any serializable value. Nested fields are named by their path, such as `message.host`, so new kinds of
//! row and new fields need no changes here. Numeric columns are delta-encoded. Strings and hashes are numbered in order
//! of first appearance. Absent cells are null.

use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The largest integer that JavaScript represents exactly.
const MAX_EXACT_INTEGER: u64 = 1 << 53;

/// Fields that hold hashes, for which only equality matters.
const HASH_FIELDS: [&str; 3] = ["payload", "outcome", "state"];

/// Assigns a small integer to each hash in a run. All columns share one instance, so equal hashes get equal numbers.
#[derive(Debug, Default)]
pub struct HashInterner(BTreeMap<u64, i64>);

impl HashInterner {
    fn intern(&mut self, hash: u64) -> i64 {
        let next = self.0.len() as i64;
        *self.0.entry(hash).or_insert(next)
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Cell {
    Absent,
    Small(i64),
    Large(u64),
    Text(String),
}

impl Cell {
    fn to_text(&self) -> Option<String> {
        match self {
            Cell::Absent => None,
            Cell::Small(small) => Some(small.to_string()),
            Cell::Large(large) => Some(large.to_string()),
            Cell::Text(text) => Some(text.clone()),
        }
    }
}

/// A table of rows of one kind, stored by column.
#[derive(Debug, Default)]
pub struct ColumnTable {
    rows: usize,
    columns: BTreeMap<String, Vec<Cell>>,
}

impl ColumnTable {
    /// Appends a row.
    pub fn push(&mut self, value: &Value) {
        self.flatten("", value);
        self.rows += 1;
        for column in self.columns.values_mut() {
            column.resize(self.rows, Cell::Absent);
        }
    }

    /// Adds `value` to the current row, in the column `path`. Each field of an object gets a column of its own.
    fn flatten(&mut self, path: &str, value: &Value) {
        let cell = match value {
            Value::Null => return,
            Value::Object(fields) => {
                for (name, value) in fields {
                    let path = if path.is_empty() {
                        name.clone()
                    } else {
                        format!("{path}.{name}")
                    };
                    self.flatten(&path, value);
                }
                return;
            }
            Value::Bool(flag) => Cell::Small(i64::from(*flag)),
            Value::String(text) => Cell::Text(text.clone()),
            Value::Number(number) => match (number.as_i64(), number.as_u64()) {
                (Some(small), _) if small.unsigned_abs() <= MAX_EXACT_INTEGER => Cell::Small(small),
                (_, Some(large)) => Cell::Large(large),
                _ => Cell::Text(number.to_string()),
            },
            Value::Array(_) => Cell::Text(value.to_string()),
        };

        let column = self.columns.entry(path.to_owned()).or_default();
        // A new column has no cells for the earlier rows yet.
        column.resize(self.rows, Cell::Absent);
        column.push(cell);
    }

    /// Encodes the table as JSON, with the row count and the columns keyed by name.
    pub fn encode(&self, hashes: &mut HashInterner) -> Value {
        let columns: BTreeMap<_, _> = self
            .columns
            .iter()
            .map(|(name, cells)| (name, encode_column(name, cells, hashes)))
            .collect();
        json!({ "rows": self.rows, "columns": columns })
    }
}

/// Encodes a column as strings, as numbered hashes or as plain numbers.
fn encode_column(name: &str, cells: &[Cell], hashes: &mut HashInterner) -> Value {
    let is_hash = HASH_FIELDS.contains(&name);

    // One text, or one number that is too large for JavaScript, turns the whole column into strings.
    let needs_string = |cell: &Cell| match cell {
        Cell::Text(_) => true,
        Cell::Large(_) => !is_hash,
        Cell::Small(_) | Cell::Absent => false,
    };
    if cells.iter().any(needs_string) {
        return encode_strings(cells);
    }

    let mut numbers = Vec::with_capacity(cells.len());
    for cell in cells {
        let number = match cell {
            Cell::Small(small) if is_hash => Some(hashes.intern(*small as u64)),
            Cell::Small(small) => Some(*small),
            // Only a column of hashes gets here with a large number.
            Cell::Large(large) => Some(hashes.intern(*large)),
            Cell::Absent | Cell::Text(_) => None,
        };
        numbers.push(number);
    }

    let encoding = if is_hash { "hashes" } else { "numbers" };
    json!({ encoding: delta_encode(numbers) })
}

/// Encodes cells as indices into a dictionary of their distinct texts.
fn encode_strings(cells: &[Cell]) -> Value {
    let mut indices_by_text: BTreeMap<String, usize> = BTreeMap::new();
    let mut dictionary = Vec::new();
    let mut indices = Vec::with_capacity(cells.len());

    for cell in cells {
        let Some(text) = cell.to_text() else {
            indices.push(None);
            continue;
        };

        let next_index = dictionary.len();
        let index = *indices_by_text.entry(text.clone()).or_insert(next_index);
        let is_new_text = index == next_index;
        if is_new_text {
            dictionary.push(text);
        }
        indices.push(Some(index));
    }

    json!({ "texts": indices, "dictionary": dictionary })
}

/// Delta-encodes `numbers`. Absent values are preserved and do not affect the next delta.
pub fn delta_encode(numbers: impl IntoIterator<Item = Option<i64>>) -> Vec<Option<i64>> {
    let mut last = 0;
    let mut deltas = Vec::new();
    for number in numbers {
        deltas.push(number.map(|number| number - last));
        last = number.unwrap_or(last);
    }
    deltas
}

/// Splits an enum value into its variant name and its fields. A variant with fields must serialize as `{"send": {..}}`,
/// and a variant without fields as `"crash"`.
///
/// # Panics
/// Panics if `value` cannot be serialized to JSON.
pub fn split_variant<T: Serialize>(value: &T) -> (String, Value) {
    match serde_json::to_value(value).expect("a row should serialize to JSON") {
        Value::Object(fields) if fields.len() == 1 => {
            fields.into_iter().next().expect("the object has exactly one field")
        }
        Value::String(name) => (name, Value::Null),
        other => ("?".into(), other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{EventKind, HostId, LogPosition};

    fn encoded(rows: &[Value]) -> Value {
        let mut table = ColumnTable::default();
        for row in rows {
            table.push(row);
        }
        table.encode(&mut HashInterner::default())
    }

    #[test]
    fn numbers_are_delta_encoded_and_absent_cells_are_null() {
        let rows = [
            json!({ "a": 5, "b": { "c": 1 } }),
            json!({ "a": 7, "b": null }),
            json!({ "a": 4, "d": true }),
        ];
        assert_eq!(
            encoded(&rows),
            json!({ "rows": 3, "columns": {
                "a": { "numbers": [5, 2, -3] },
                "b.c": { "numbers": [1, null, null] },
                "d": { "numbers": [null, null, 1] },
            } })
        );
    }

    #[test]
    fn strings_and_hashes_are_numbered_by_first_appearance() {
        let rows = [
            json!({ "s": "x", "payload": u64::MAX, "n": 7 }),
            json!({ "s": "y", "payload": 3, "n": u64::MAX }),
            json!({ "s": "x" }),
        ];
        assert_eq!(
            encoded(&rows),
            json!({ "rows": 3, "columns": {
                "n": { "texts": [0, 1, null], "dictionary": ["7", "18446744073709551615"] },
                "payload": { "hashes": [0, 1, null] },
                "s": { "texts": [0, 1, 0], "dictionary": ["x", "y"] },
            } })
        );
    }

    #[test]
    fn events_split_into_variant_name_and_fields() {
        assert_eq!(split_variant(&EventKind::Crash), ("crash".into(), Value::Null));

        let at = LogPosition {
            term: 2,
            leader: HostId(1),
            index: 9,
        };
        let (name, fields) = split_variant(&EventKind::Append {
            at,
            payload: 1,
            command: None,
        });
        assert_eq!(name, "append");
        assert_eq!(fields["at"]["index"], 9);
    }
}
