//! Typed access to the rows of a [`Database`].

use super::row_database::{Database, DatabaseOpenError};
use schism_trace::postcard_encoding::encode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;

pub use super::row_database::RowChange;

impl RowChange {
    /// Returns a change that sets the row `name` to `value`.
    ///
    /// # Panics
    /// Panics if `name` or `value` cannot be serialized.
    pub fn set(name: &impl Serialize, value: &impl Serialize) -> RowChange {
        RowChange::Set {
            row: encode(name),
            value: encode(value),
        }
    }
}

/// Loads every row and decodes its key.
///
/// # Errors
/// Returns an error if a row key cannot be decoded.
pub fn load_rows<N: DeserializeOwned>(database: &Database) -> Result<Vec<(N, EncodedValue)>, DatabaseOpenError> {
    let decode_key = |(row, value): (&Vec<u8>, &Vec<u8>)| {
        let key = decode_row(format_args!("{row:?}"), row)?;
        Ok((key, EncodedValue(value.clone())))
    };
    database.read(|rows| rows.iter().map(decode_key).collect())
}

/// The encoded value of a row.
pub struct EncodedValue(Vec<u8>);

impl EncodedValue {
    /// Decodes the value. `name` identifies the row in error messages.
    ///
    /// # Errors
    /// Returns an error if the value is not a `T`.
    pub fn decode<T: DeserializeOwned>(&self, name: &str) -> Result<T, DatabaseOpenError> {
        decode_row(name, &self.0)
    }
}

/// Decodes the value of a row.
///
/// # Errors
/// Returns an error if the value is not a `T`.
pub fn decode_row<T: DeserializeOwned>(row: impl Display, bytes: &[u8]) -> Result<T, DatabaseOpenError> {
    postcard::from_bytes(bytes).map_err(|_| DatabaseOpenError::Corrupt {
        part: format!("the row `{row}`"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_sim::disk::block_device::MemoryDevice;

    #[test]
    fn load_returns_latest_values() {
        let database = Database::open(MemoryDevice::default(), "test 1").unwrap();
        let first = vec![
            RowChange::set(&1u8, &"one"),
            RowChange::Clear,
            RowChange::set(&2u8, &"two"),
        ];
        database.write(first).unwrap();
        database.write(vec![RowChange::set(&2u8, &"deux")]).unwrap();

        let rows = load_rows::<u8>(&database).unwrap();
        assert_eq!(rows.len(), 1);

        let (key, value) = &rows[0];
        assert_eq!(*key, 2);
        assert_eq!(value.decode::<String>("2").unwrap(), "deux");
    }
}
