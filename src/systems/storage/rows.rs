//! Rows of a [database](super::database::Database) as a system names them.

use super::database::{Database, OpenError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;

pub use super::database::Change;

pub(super) fn encoded(value: &impl Serialize) -> Vec<u8> {
    postcard::to_stdvec(value).expect("plain data encodes")
}

impl Change {
    /// Sets the row `name` to `value`.
    pub fn set(name: &impl Serialize, value: &impl Serialize) -> Change {
        Change::Set { row: encoded(name), value: encoded(value) }
    }
}

/// Reads every row.
///
/// # Errors
/// When a row has an unknown name.
pub fn load<N: DeserializeOwned>(database: &Database) -> Result<Vec<(N, Encoded)>, OpenError> {
    let named =
        |(row, value): (&Vec<u8>, &Vec<u8>)| Ok((decoded(format_args!("{row:?}"), row)?, Encoded(value.clone())));
    database.read(|rows| rows.iter().map(named).collect())
}

/// The encoded value of a row.
pub struct Encoded(Vec<u8>);

impl Encoded {
    /// The value.
    ///
    /// # Errors
    /// When it is of another type.
    pub(crate) fn open<T: DeserializeOwned>(&self, name: &str) -> Result<T, OpenError> {
        decoded(name, &self.0)
    }
}

/// The value of a row.
///
/// # Errors
/// When it is of another type.
pub(crate) fn decoded<T: DeserializeOwned>(row: impl Display, bytes: &[u8]) -> Result<T, OpenError> {
    postcard::from_bytes(bytes).map_err(|_| OpenError::Damaged { part: format!("the row `{row}`") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::device::InMemory;

    #[test]
    fn rows_read_back_as_they_were_written_last() {
        let database = Database::open(InMemory::default(), "test 1").unwrap();
        let first = vec![Change::set(&1u8, &"one"), Change::Clear, Change::set(&2u8, &"two")];
        database.write(first).unwrap();
        database.write(vec![Change::set(&2u8, &"deux")]).unwrap();
        let rows = load::<u8>(&database).unwrap();
        assert_eq!(rows.len(), 1);
        assert_eq!((rows[0].0, rows[0].1.open::<String>("2").unwrap()), (2, "deux".to_owned()));
    }
}
