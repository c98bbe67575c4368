//! The log store and its readers, as openraft sees them in the simulator.

use super::connection::Connection;
use super::protocol::{self, EncodingError, Id, Indexes, LogCall, ReaderCall, Request};
use futures_util::{Stream, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::LogIdOf;
use openraft::{RaftLogReader, RaftTypeConfig};
use schism_openraft_node::debug_hash::debug_hash;
use serde::de::DeserializeOwned;
use std::io;
use std::marker::PhantomData;
use std::ops::{RangeBounds, RangeInclusive};

/// The log store of another process.
pub(super) struct LogProxy<C> {
    connection: Connection,
    types: PhantomData<C>,
}

impl<C: RaftTypeConfig> LogProxy<C> {
    pub(super) fn new(connection: Connection) -> LogProxy<C> {
        LogProxy {
            connection,
            types: PhantomData,
        }
    }

    async fn call<T: DeserializeOwned>(&self, call: LogCall<C>) -> io::Result<T> {
        self.connection.call(Request::Log(call)).await
    }
}

/// Checks that the storage gets `entry` unchanged, so that it is not blamed for returning another one. MessagePack does not
/// distinguish `Some(None)` from `None`, for example.
fn check_encoding<C: RaftTypeConfig>(entry: &C::Entry) -> Result<(), EncodingError> {
    let copy: C::Entry = protocol::decode(&protocol::encode(entry)?)?;
    if debug_hash(&copy) == debug_hash(entry) {
        return Ok(());
    }
    Err(EncodingError::changed::<C::D>(&copy, entry))
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<C: RaftTypeConfig> RaftLogStorage<C> for LogProxy<C> {
    type LogReader = ReaderProxy<C>;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let (last_purged_log_id, last_log_id) = self.call(LogCall::GetLogState).await?;
        Ok(LogState {
            last_purged_log_id,
            last_log_id,
        })
    }

    async fn get_log_reader(&mut self) -> ReaderProxy<C> {
        let call = self.connection.start(&Request::<C>::Log(LogCall::GetLogReader));
        let id = call.id;
        let () = self.connection.wait(call).await.expect("this call has no error");

        ReaderProxy {
            connection: self.connection.clone(),
            id,
            types: PhantomData,
        }
    }

    async fn save_vote(&mut self, vote: &C::Vote) -> io::Result<()> {
        self.call(LogCall::SaveVote(vote.clone())).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        self.call(LogCall::SaveCommitted(committed)).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        self.call(LogCall::ReadCommitted).await
    }

    async fn append<I: IntoIterator<Item = C::Entry>>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()> {
        let entries: Vec<C::Entry> = entries.into_iter().collect();
        let encoding = entries.iter().try_for_each(check_encoding::<C>);
        self.connection.unwrap(encoding).await;

        let callback = self.connection.register(|result| callback.io_completed(result));
        self.call(LogCall::Append { entries, callback }).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.call(LogCall::TruncateAfter(last)).await
    }

    async fn purge(&mut self, upto: LogIdOf<C>) -> io::Result<()> {
        self.call(LogCall::Purge(upto)).await
    }
}

/// A log reader of another process.
pub(super) struct ReaderProxy<C: RaftTypeConfig> {
    connection: Connection,
    id: Id,
    types: PhantomData<C>,
}

impl<C: RaftTypeConfig> ReaderProxy<C> {
    async fn call<T: DeserializeOwned>(&self, call: ReaderCall<C>) -> io::Result<T> {
        self.connection.call(Request::Reader(self.id, call)).await
    }
}

impl<C: RaftTypeConfig> Drop for ReaderProxy<C> {
    fn drop(&mut self) {
        self.connection.release::<C>(self.id);
    }
}

fn to_indexes(range: impl RangeBounds<u64>) -> Indexes {
    (range.start_bound().cloned(), range.end_bound().cloned())
}

// This omits only `leader_bounded_stream`, which a node of openraft 0.10.2 never calls.
impl<C: RaftTypeConfig> RaftLogReader<C> for ReaderProxy<C> {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> io::Result<Vec<C::Entry>> {
        self.call(ReaderCall::TryGetLogEntries(to_indexes(range))).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<C::Entry>> {
        self.call(ReaderCall::LimitedGetLogEntries { start, end }).await
    }

    async fn entries_stream<R: RangeBounds<u64>>(&mut self, range: R) -> impl Stream<Item = io::Result<C::Entry>> {
        let results = match self
            .call::<Vec<C::Entry>>(ReaderCall::EntriesStream(to_indexes(range)))
            .await
        {
            Ok(entries) => entries.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        };
        stream::iter(results)
    }

    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogIdOf<C>>) -> io::Result<Vec<LogIdOf<C>>> {
        self.call(ReaderCall::GetKeyLogIds(range)).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<C::Vote>> {
        self.call(ReaderCall::ReadVote).await
    }
}
