//! A durable map of rows, in which the designs without a log keep their state.

use schism_kv::simulation::sim_host::SimHost;
use schism_kv::storage::journal::OpenError;
use schism_kv::storage::{DurableState, Storage};
use schism_trace::postcard_encoding::{decode, encode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The rows of one node, on its disk.
pub(crate) type RowStorage = Storage<SimHost, Rows>;

/// A map from encoded row keys to encoded values.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Rows(BTreeMap<Vec<u8>, EncodedValue>);

/// A change to the [`Rows`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RowChange {
    /// Sets the value of the row with an encoded key.
    Set(Vec<u8>, EncodedValue),
    /// Removes all rows.
    Clear,
}

impl RowChange {
    /// Returns a change that sets the row `name` to `value`.
    pub(crate) fn set(name: &impl Serialize, value: &impl Serialize) -> RowChange {
        RowChange::Set(encode(name), EncodedValue(encode(value)))
    }
}

impl DurableState for Rows {
    const FORMAT: &'static str = "schism rows 1";
    type Change = RowChange;

    fn apply(&mut self, change: RowChange) {
        match change {
            RowChange::Set(row, value) => drop(self.0.insert(row, value)),
            RowChange::Clear => self.0.clear(),
        }
    }
}

impl Rows {
    /// Returns every row with its decoded key, or an error if a key is not an `N`.
    pub(crate) fn decode_keys<N: DeserializeOwned>(&self) -> Result<Vec<(N, EncodedValue)>, OpenError> {
        let decode_key = |(row, value): (&Vec<u8>, &EncodedValue)| {
            let key = decode(row).ok_or_else(|| OpenError::corrupt(format!("the row {row:?}")))?;
            Ok((key, value.clone()))
        };
        self.0.iter().map(decode_key).collect()
    }
}

/// The encoded value of a row.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EncodedValue(Vec<u8>);

impl EncodedValue {
    /// Decodes the value, or returns an error that names the row `name` if it is not a `T`.
    pub(crate) fn decode<T: DeserializeOwned>(&self, name: &str) -> Result<T, OpenError> {
        decode(&self.0).ok_or_else(|| OpenError::corrupt(format!("the row `{name}`")))
    }
}
