//! The cells of one field of a table, and their encoding.

use super::{HashInterner, Streamed, deltas};
use indexmap::IndexSet;
use serde::{Serialize, Serializer};

/// The largest integer that JavaScript represents exactly.
const MAX_EXACT_INTEGER: u64 = 1 << 53;

/// Fields that hold hashes, for which only equality matters.
const HASH_FIELDS: [&str; 3] = ["payload", "outcome", "state"];

/// The values of one field in all rows. If the field is a struct, each of its fields has a nested column.
#[derive(Debug)]
pub(super) struct Column {
    row_count: usize,
    /// `None` for as long as all cells are absent.
    cells: Option<Cells>,
    nested: Vec<(&'static str, Column)>,
}

impl Column {
    /// Creates a column in which all cells are absent.
    pub(super) fn new(row_count: usize) -> Column {
        Column {
            row_count,
            cells: None,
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

    /// Returns the path and the cells of each column that is nested in this one at any depth, and has a value.
    pub(super) fn into_nested_cells(self) -> Vec<(String, Cells)> {
        let mut found = Vec::new();
        for (name, mut column) in self.nested {
            if let Some(cells) = column.cells.take() {
                found.push((name.to_owned(), cells));
            }
            for (path, cells) in column.into_nested_cells() {
                found.push((format!("{name}.{path}"), cells));
            }
        }
        found
    }

    pub(super) fn set_number(&mut self, row: usize, number: u64) {
        self.cells_of(Content::Numbers).set(row, number);
    }

    pub(super) fn set_text(&mut self, row: usize, text: &str) {
        let cells = self.cells_of(Content::Texts);
        let index = index_of(&mut cells.dictionary, text);
        cells.set(row, index);
    }

    fn cells_of(&mut self, content: Content) -> &mut Cells {
        let cells = self.cells.get_or_insert_with(|| Cells {
            content,
            values: vec![0; self.row_count],
            is_present: vec![false; self.row_count],
            dictionary: IndexSet::new(),
        });
        assert_eq!(cells.content, content, "a field should have one type in all rows");
        cells
    }
}

/// What the values of a column stand for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Content {
    Numbers,
    /// The numbers that a [`HashInterner`] has assigned.
    Hashes,
    /// Indices into the dictionary.
    Texts,
}

/// The cells of a column, which are serialized in the form that the viewer decodes.
#[derive(Debug)]
pub(super) struct Cells {
    content: Content,
    // A vector of options would take twice the memory.
    values: Vec<u64>,
    is_present: Vec<bool>,
    /// The distinct texts, in order of first appearance.
    dictionary: IndexSet<String>,
}

impl Cells {
    fn set(&mut self, row: usize, value: u64) {
        assert!(!self.is_present[row], "two fields of a row have the same name");
        self.is_present[row] = true;
        self.values[row] = value;
    }

    /// Replaces numbers that JavaScript may be unable to represent: hashes with small integers, and others with texts.
    pub(super) fn replace_large_numbers(&mut self, path: &str, hashes: &mut HashInterner) {
        if self.content != Content::Numbers {
            return;
        }
        if HASH_FIELDS.contains(&path) {
            self.content = Content::Hashes;
        } else if self.values.iter().any(|number| *number > MAX_EXACT_INTEGER) {
            self.content = Content::Texts;
        } else {
            return;
        }

        for (value, is_present) in self.values.iter_mut().zip(&self.is_present) {
            if !is_present {
                continue;
            }
            *value = if self.content == Content::Hashes {
                hashes.intern(*value)
            } else {
                index_of(&mut self.dictionary, &value.to_string())
            };
        }
    }
}

impl Serialize for Cells {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let cells = self.values.iter().zip(&self.is_present);
        let values = cells.map(|(value, is_present)| is_present.then_some(*value));

        let column = match self.content {
            Content::Numbers => EncodedColumn::Numbers {
                numbers: Streamed(deltas(values)),
            },
            Content::Hashes => EncodedColumn::Hashes {
                hashes: Streamed(deltas(values)),
            },
            Content::Texts => EncodedColumn::Texts {
                texts: Streamed(values),
                dictionary: self.dictionary.iter().map(String::as_str).collect(),
            },
        };
        column.serialize(serializer)
    }
}

/// The serialized form of [`Cells`]. The type parameters let it stream its arrays.
#[derive(Serialize)]
#[serde(untagged)]
#[cfg_attr(test, derive(ts_rs::TS), ts(concrete(Deltas = Vec<Option<i64>>, Indices = Vec<Option<u64>>)))]
pub(super) enum EncodedColumn<'a, Deltas = Vec<Option<i64>>, Indices = Vec<Option<u64>>> {
    Numbers { numbers: Deltas },
    Hashes { hashes: Deltas },
    Texts { texts: Indices, dictionary: Vec<&'a str> },
}

/// Returns the index of `text` in `dictionary`, to which it is added if it is new.
fn index_of(dictionary: &mut IndexSet<String>, text: &str) -> u64 {
    let known = dictionary.get_index_of(text);
    let index = known.unwrap_or_else(|| dictionary.insert_full(text.to_owned()).0);
    index as u64
}
