//! The cells of one field of a table, and their encoding.

use super::HashInterner;
use serde::Serialize;
use std::collections::BTreeMap;

/// The largest integer that JavaScript represents exactly.
const MAX_EXACT_INTEGER: u64 = 1 << 53;

/// Fields that hold hashes, for which only equality matters.
const HASH_FIELDS: [&str; 3] = ["payload", "outcome", "state"];

/// The values of one field in all rows. If the field is a struct, each of its fields has a nested column.
#[derive(Debug)]
pub(super) struct Column {
    row_count: usize,
    /// Empty for as long as all cells are absent.
    cells: Vec<Cell>,
    dictionary: Dictionary,
    /// Whether a number is too large for JavaScript.
    has_inexact_number: bool,
    nested: Vec<(&'static str, Column)>,
}

#[derive(Debug, Clone, Copy)]
enum Cell {
    Absent,
    Signed(i64),
    Unsigned(u64),
    /// An index into the column's dictionary.
    Text(usize),
}

impl Column {
    /// Creates a column in which all cells are absent.
    pub(super) fn new(row_count: usize) -> Column {
        Column {
            row_count,
            cells: Vec::new(),
            dictionary: Dictionary::default(),
            has_inexact_number: false,
            nested: Vec::new(),
        }
    }

    /// Returns the nested column of the field `name`, which is created if it is new.
    pub(super) fn nested(&mut self, name: &'static str) -> &mut Column {
        let known = self.nested.iter().position(|(other, _)| *other == name);
        let index = known.unwrap_or_else(|| {
            self.nested.push((name, Column::new(self.row_count)));
            self.nested.len() - 1
        });
        &mut self.nested[index].1
    }

    /// Removes and returns each column that is nested in this one at any depth and has a value, with its path.
    pub(super) fn take_nested_columns(&mut self) -> Vec<(String, Column)> {
        let mut found = Vec::new();
        for (name, mut column) in self.nested.drain(..) {
            for (path, descendant) in column.take_nested_columns() {
                found.push((format!("{name}.{path}"), descendant));
            }
            if !column.cells.is_empty() {
                found.push((name.to_owned(), column));
            }
        }
        found
    }

    pub(super) fn set_signed(&mut self, row: usize, number: i64) {
        self.has_inexact_number |= number.unsigned_abs() > MAX_EXACT_INTEGER;
        self.set(row, Cell::Signed(number));
    }

    pub(super) fn set_unsigned(&mut self, row: usize, number: u64) {
        self.has_inexact_number |= number > MAX_EXACT_INTEGER;
        self.set(row, Cell::Unsigned(number));
    }

    pub(super) fn set_text(&mut self, row: usize, text: &str) {
        let index = self.dictionary.index_of(text);
        self.set(row, Cell::Text(index));
    }

    fn set(&mut self, row: usize, cell: Cell) {
        if self.cells.is_empty() {
            self.cells = vec![Cell::Absent; self.row_count];
        }
        let previous = std::mem::replace(&mut self.cells[row], cell);
        assert!(
            matches!(previous, Cell::Absent),
            "two fields of a row have the same name"
        );
    }

    /// Encodes the column at `path` as strings, as numbered hashes or as plain numbers.
    pub(super) fn encode(self, path: &str, hashes: &mut HashInterner) -> EncodedColumn {
        // One text, or one number that is too large for JavaScript, turns the whole column into strings.
        if !self.dictionary.texts.is_empty() {
            self.encode_as_texts()
        } else if HASH_FIELDS.contains(&path) {
            let hashes = self.encode_as_deltas(|hash| hashes.intern(hash as u64));
            EncodedColumn::Hashes { hashes }
        } else if self.has_inexact_number {
            self.encode_as_texts()
        } else {
            let numbers = self.encode_as_deltas(|number| number);
            EncodedColumn::Numbers { numbers }
        }
    }

    fn encode_as_texts(mut self) -> EncodedColumn {
        let index_of = |cell| match cell {
            Cell::Absent => None,
            Cell::Signed(number) => Some(self.dictionary.index_of(&number.to_string())),
            Cell::Unsigned(number) => Some(self.dictionary.index_of(&number.to_string())),
            Cell::Text(index) => Some(index),
        };
        EncodedColumn::Texts {
            texts: self.cells.into_iter().map(index_of).collect(),
            dictionary: self.dictionary.texts,
        }
    }

    /// Converts each number, and returns its difference from the previous one. An absent cell does not affect the next.
    fn encode_as_deltas(self, mut convert: impl FnMut(i64) -> i64) -> Vec<Option<i64>> {
        let mut previous = 0;
        let delta_of = |cell| {
            let number = match cell {
                Cell::Absent => return None,
                Cell::Signed(number) => convert(number),
                Cell::Unsigned(number) => convert(number as i64),
                Cell::Text(_) => unreachable!("a column with a text is encoded as texts"),
            };
            Some(number - std::mem::replace(&mut previous, number))
        };
        self.cells.into_iter().map(delta_of).collect()
    }
}

/// The distinct texts of a column, in order of first appearance.
#[derive(Debug, Default)]
struct Dictionary {
    texts: Vec<String>,
    indices: BTreeMap<String, usize>,
}

impl Dictionary {
    /// Returns the index of `text`, which is added if it is new.
    fn index_of(&mut self, text: &str) -> usize {
        if let Some(index) = self.indices.get(text) {
            return *index;
        }

        let index = self.texts.len();
        self.texts.push(text.to_owned());
        self.indices.insert(text.to_owned(), index);
        index
    }
}

/// A column in the form that the viewer decodes, with one element for each row.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum EncodedColumn {
    /// Indices into `dictionary`.
    Texts {
        texts: Vec<Option<usize>>,
        dictionary: Vec<String>,
    },
    /// The deltas of the numbers that a [`HashInterner`] has assigned.
    Hashes { hashes: Vec<Option<i64>> },
    /// Deltas.
    Numbers { numbers: Vec<Option<i64>> },
}
