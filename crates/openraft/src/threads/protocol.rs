//! The messages between the simulator and the process of a storage.
//!
//! Each is its length as four bytes, followed by MessagePack. That format describes itself, so unlike postcard it supports
//! all of serde's attributes, and unlike JSON any key in a map.

use crate::application::{Application, SnapshotData};
use crate::checker::Difference;
use openraft::RaftTypeConfig;
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf};
use schism_trace::postcard_encoding;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::{Bound, RangeInclusive};

/// The line that precedes the first event. Before it, the output belongs to libtest.
pub(super) const GREETING: &str = "schism-openraft storage\n";

/// Identifies a request, a flush callback or a responder. An object is known by the request that has created it.
pub(super) type Id = u64;

/// The ID of the call of `open`, which the process makes without a request.
pub(super) const OPEN_ID: Id = 0;

/// The indexes of some log entries.
pub(super) type Indexes = (Bound<u64>, Bound<u64>);

/// A request to the storage. Unless noted, its result is that of the method with its name.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) enum Request<C: RaftTypeConfig> {
    Log(LogCall<C>),
    Reader(Id, ReaderCall<C>),
    StateMachine(StateMachineCall<C>),
    BuildSnapshot(Id),
    Inspect(Inspection),
    /// Drops a log reader or a snapshot builder. It has no result.
    Release(Id),
}

/// A request that leaves the state machine as it is.
#[derive(Serialize, Deserialize)]
pub(super) enum Inspection {
    AppliedState,
    /// Calls `Application::state` for the state machine.
    State,
    /// Clones the state machine.
    Share,
    /// Calls `Application::state` for the clone.
    SharedState,
}

/// A method of `RaftLogStorage`.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) enum LogCall<C: RaftTypeConfig> {
    GetLogState,
    GetLogReader,
    SaveVote(C::Vote),
    SaveCommitted(Option<LogIdOf<C>>),
    ReadCommitted,
    Append { entries: Vec<C::Entry>, callback: Id },
    TruncateAfter(Option<LogIdOf<C>>),
    Purge(LogIdOf<C>),
}

/// A method of `RaftLogReader`.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) enum ReaderCall<C: RaftTypeConfig> {
    TryGetLogEntries(Indexes),
    LimitedGetLogEntries { start: u64, end: u64 },
    EntriesStream(Indexes),
    GetKeyLogIds(RangeInclusive<LogIdOf<C>>),
    ReadVote,
}

/// A method of `RaftStateMachine`.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub(super) enum StateMachineCall<C: RaftTypeConfig> {
    /// The entries, each with its responder if it has one.
    Apply(Vec<(C::Entry, Option<Id>)>),
    /// Its result says whether there is a builder.
    TryCreateSnapshotBuilder {
        force: bool,
    },
    GetSnapshotBuilder,
    InstallSnapshot(EncodedSnapshot<C>),
    GetCurrentSnapshot,
}

/// A snapshot whose data a [`Codec`] has encoded.
pub(super) type EncodedSnapshot<C> = (SnapshotMetaOf<C>, ByteBuf);

/// A message from the storage. Events are in the order in which they have happened.
#[derive(Serialize, Deserialize)]
pub(super) enum Event {
    /// A call has returned, or a callback or a responder has been used, with this encoded value or this error.
    Completed(Id, Result<ByteBuf, String>),
    /// A callback or a responder has been dropped without a result.
    Dropped(Id),
    /// A thread has panicked with this message, and the process ends.
    Panicked(String),
    /// The test cannot run for this reason, and the process ends.
    Rejected(String),
}

/// The reason why a value of the application cannot pass between the processes.
#[derive(Debug, thiserror::Error)]
#[error(
    "with `threads = true`, a `{type_name}` must pass between processes as MessagePack, so check its implementations of \
     `Serialize` and `Deserialize`: {reason}"
)]
pub struct EncodingError {
    type_name: &'static str,
    reason: String,
}

impl EncodingError {
    /// Returns the error for a `T` whose decoded `copy` differs from the `original`.
    pub(super) fn changed<T>(copy: &dyn Debug, original: &dyn Debug) -> EncodingError {
        EncodingError::new::<T>(format!("its copy differs\n{}", Difference::new(copy, original)))
    }

    fn new<T>(reason: impl ToString) -> EncodingError {
        EncodingError {
            type_name: std::any::type_name::<T>(),
            reason: reason.to_string(),
        }
    }
}

pub(super) fn encode<T: Serialize>(value: &T) -> Result<ByteBuf, EncodingError> {
    let bytes = rmp_serde::to_vec_named(value).map_err(EncodingError::new::<T>)?;
    Ok(ByteBuf::from(bytes))
}

/// Like [`encode`], but fails if the copy lacks a part of `value`, as when MessagePack turns `Some(None)` into `None`. A
/// snapshot or a response need not implement `Debug` or `PartialEq`, so their sizes are compared.
pub(super) fn encode_checked<T: Serialize + DeserializeOwned>(value: &T) -> Result<ByteBuf, EncodingError> {
    let size = |value: &T| postcard_encoding::try_encode(value).map(|bytes| bytes.len());
    let bytes = encode(value)?;
    if size(&decode::<T>(&bytes)?) < size(value) {
        return Err(EncodingError::new::<T>("its copy lacks a part, such as a `Some(None)`"));
    }
    Ok(bytes)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, EncodingError> {
    rmp_serde::from_slice(bytes).map_err(EncodingError::new::<T>)
}

/// Prefixes an encoded message with its length.
pub(super) fn frame(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a message should be smaller than 4 GiB");
    [&length.to_be_bytes(), message].concat()
}

/// Snapshot data that can pass between processes. `Kind` only keeps the implementations from overlapping.
#[diagnostic::on_unimplemented(
    message = "with `threads = true`, snapshots pass between processes, which `{Self}` cannot",
    label = "`SnapshotData` must implement `Serialize` and `Deserialize`, or be a `Cursor` of such a type",
    note = "for snapshots in files, wrap the state machine in `schism_openraft::PortableSnapshots`"
)]
pub trait EncodableSnapshot<Kind>: Sized {
    /// Encodes the data.
    ///
    /// # Errors
    /// Returns the error of serde.
    fn encode(&self) -> Result<ByteBuf, EncodingError>;

    /// Decodes the data.
    ///
    /// # Errors
    /// Returns the error of serde.
    fn decode(bytes: &[u8]) -> Result<Self, EncodingError>;
}

/// The kind of [`EncodableSnapshot`] that implements serde's traits.
pub struct Serializable;

impl<T: Serialize + DeserializeOwned> EncodableSnapshot<Serializable> for T {
    fn encode(&self) -> Result<ByteBuf, EncodingError> {
        encode_checked(self)
    }

    fn decode(bytes: &[u8]) -> Result<T, EncodingError> {
        decode(bytes)
    }
}

/// The kind of [`EncodableSnapshot`] that is a cursor, as in openraft 0.9.
pub struct InCursor;

impl<T: Serialize + DeserializeOwned> EncodableSnapshot<InCursor> for Cursor<T> {
    fn encode(&self) -> Result<ByteBuf, EncodingError> {
        encode(&(self.get_ref(), self.position()))
    }

    fn decode(bytes: &[u8]) -> Result<Cursor<T>, EncodingError> {
        let (data, position) = decode(bytes)?;
        let mut cursor = Cursor::new(data);
        cursor.set_position(position);
        Ok(cursor)
    }
}

/// The functions for the types that need serde's traits only if the storage has its own process.
pub(super) struct Codec<A: Application> {
    pub encode_state: fn(&A::State) -> Result<ByteBuf, EncodingError>,
    pub decode_state: fn(&[u8]) -> Result<A::State, EncodingError>,
    pub encode_snapshot: fn(&SnapshotData<A>) -> Result<ByteBuf, EncodingError>,
    pub decode_snapshot: fn(&[u8]) -> Result<SnapshotData<A>, EncodingError>,
}

impl<A: Application> Codec<A> {
    pub(super) fn new<Kind>() -> Codec<A>
    where
        A::State: Serialize + DeserializeOwned,
        SnapshotData<A>: EncodableSnapshot<Kind>,
    {
        Codec {
            encode_state: encode,
            decode_state: decode,
            encode_snapshot: EncodableSnapshot::encode,
            decode_snapshot: EncodableSnapshot::decode,
        }
    }
}

impl<A: Application> Clone for Codec<A> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<A: Application> Copy for Codec<A> {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_that_would_change_is_an_error() {
        for value in [None, Some(None), Some(Some(7u8))] {
            assert_eq!(encode_checked(&value).is_err(), value == Some(None));
        }
    }
}
