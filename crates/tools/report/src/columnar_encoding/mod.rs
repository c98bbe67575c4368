//! A columnar encoding of rows as small integers, which compress well and decode quickly.
//!
//! Nested fields are named by their path, such as `message.host`, so new kinds of row and new fields need no changes
//! here. Numeric columns are delta-encoded. Strings and hashes are numbered in order of first appearance. Absent cells
//! are null.

mod column;
mod row_serializer;

use column::{Cells, Column};
use row_serializer::RowSerializer;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// Assigns a small integer to each hash in a run. All columns share one instance, so equal hashes get equal numbers.
#[derive(Debug, Default)]
pub(crate) struct HashInterner(BTreeMap<u64, u64>);

impl HashInterner {
    fn intern(&mut self, hash: u64) -> u64 {
        let next = self.0.len() as u64;
        *self.0.entry(hash).or_insert(next)
    }
}

/// Serializes the items of an iterator as an array, without collecting them.
struct Streamed<I>(I);

impl<I: Iterator<Item: Serialize> + Clone> Serialize for Streamed<I> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.0.clone())
    }
}

/// Returns the difference of each number from the previous one. An absent number does not affect the next.
pub(crate) fn deltas(numbers: impl Iterator<Item = Option<u64>> + Clone) -> impl Iterator<Item = Option<i64>> + Clone {
    let mut previous = 0;
    numbers.map(move |number| {
        let number = number? as i64;
        let delta = number - previous;
        previous = number;
        Some(delta)
    })
}

/// Rows of one kind, stored by column in the form that the viewer decodes.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct ColumnTable {
    rows: usize,
    /// A column in which all cells are absent is omitted.
    #[cfg_attr(test, ts(as = "BTreeMap<String, column::EncodedColumn<'static>>"))]
    columns: BTreeMap<String, Cells>,
}

impl ColumnTable {
    /// Encodes `rows`. A row is a struct or a variant of an enum. A tuple of these is one row with all their fields.
    ///
    /// # Panics
    /// Panics unless each field consists of unsigned integers, booleans, strings, options, structs and enums.
    pub(crate) fn new(rows: impl ExactSizeIterator<Item = impl Serialize>, hashes: &mut HashInterner) -> ColumnTable {
        let row_count = rows.len();
        let mut root = Column::new(row_count);
        for (row, value) in rows.enumerate() {
            let serializer = RowSerializer { column: &mut root, row };
            value.serialize(serializer).expect("each field should fit into a cell");
        }

        let mut columns = BTreeMap::new();
        for (path, mut cells) in root.into_nested_cells() {
            cells.replace_large_numbers(&path, hashes);
            columns.insert(path, cells);
        }
        ColumnTable {
            rows: row_count,
            columns,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{EventKind, HostId, KeyScope, LogPosition, Role};
    use serde_json::{Value, json};

    fn encoded(rows: &[impl Serialize]) -> Value {
        json!(ColumnTable::new(rows.iter(), &mut HashInterner::default()))
    }

    #[test]
    fn numbers_are_delta_encoded_and_absent_cells_are_null() {
        #[derive(Serialize)]
        struct Row {
            change: u32,
            at: Option<LogPosition>,
            flag: Option<bool>,
            unused: Option<u8>,
        }
        let row = |change, at, flag| Row {
            change,
            at,
            flag,
            unused: None,
        };
        let at = LogPosition {
            term: 2,
            leader: HostId(1),
            index: 9,
        };

        assert_eq!(
            encoded(&[row(5, Some(at), None), row(7, None, None), row(4, None, Some(true))]),
            json!({ "rows": 3, "columns": {
                "change": { "numbers": [5, 2, -3] },
                "at.term": { "numbers": [2, null, null] },
                "at.leader": { "numbers": [1, null, null] },
                "at.index": { "numbers": [9, null, null] },
                "flag": { "numbers": [null, null, 1] },
            } })
        );
    }

    #[test]
    fn strings_and_hashes_are_numbered_by_first_appearance() {
        #[derive(Serialize)]
        struct Row {
            text: &'static str,
            payload: Option<u64>,
            large: Option<u64>,
        }
        let row = |text, payload, large| Row { text, payload, large };
        let rows = [
            row("x", Some(u64::MAX), Some(7)),
            row("y", Some(3), Some(u64::MAX)),
            row("x", None, None),
        ];

        assert_eq!(
            encoded(&rows),
            json!({ "rows": 3, "columns": {
                "large": { "texts": [0, 1, null], "dictionary": ["7", "18446744073709551615"] },
                "payload": { "hashes": [0, 1, null] },
                "text": { "texts": [0, 1, 0], "dictionary": ["x", "y"] },
            } })
        );
    }

    #[test]
    fn row_has_the_fields_of_a_variant_and_of_each_member_of_a_tuple() {
        #[derive(Serialize)]
        struct Note {
            label: &'static str,
        }
        let leader = |scope| EventKind::Role {
            role: Role::Leader,
            scope,
            term: 4,
        };
        let rows = [
            (leader(KeyScope::All), None),
            (leader(KeyScope::Shard(3)), Some(Note { label: "primary" })),
            (EventKind::Crash, None),
        ];

        assert_eq!(
            encoded(&rows),
            json!({ "rows": 3, "columns": {
                "role": { "texts": [0, 0, null], "dictionary": ["leader"] },
                "scope": { "texts": [0, null, null], "dictionary": ["all"] },
                "scope.shard": { "numbers": [null, 3, null] },
                "term": { "numbers": [4, 0, null] },
                "label": { "texts": [null, 0, null], "dictionary": ["primary"] },
            } })
        );
    }

    #[test]
    #[should_panic(expected = "a sequence")]
    fn field_that_fits_no_cell_is_not_dropped() {
        #[derive(Serialize)]
        struct Row {
            hosts: Vec<HostId>,
        }
        encoded(&[Row { hosts: Vec::new() }]);
    }
}
