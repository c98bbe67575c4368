//! A log storage wrapper that records calls in the trace.

use crate::flush_callback::flush_callback;
use crate::flush_delay::DelayedFlushes;
use crate::log_observer::{AppendedEntry, LogObserver};
use crate::storage_contract::ObservedVote;
use crate::trace_ids::{SupportedTypeConfig, entry_position, host_id, log_position, optional_position};
use futures_util::Stream;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::type_config::alias::{LogIdOf, OneshotReceiverOf, VoteOf};
use openraft::vote::RaftVote;
use openraft::{OptionalSend, RaftLogReader};
use schism_sim::host::Host;
use schism_trace::EventKind;
use schism_trace::kv::RequestId;
use schism_trace::postcard_encoding::hash;
use std::fmt::Debug;
use std::io;
use std::ops::{RangeBounds, RangeInclusive};

/// A wrapper around a log storage or log reader that records calls in the trace.
///
/// An entry counts as durable when the storage invokes its flush callback, not when `append` returns.
pub struct ObservedLog<C: SupportedTypeConfig, L> {
    inner: L,
    observer: LogObserver,
    /// The host whose disk faults apply to writes, or `None` if the inner storage is already subject to those faults.
    disk: Option<Host>,
    delayed_flushes: DelayedFlushes,
    has_started: bool,
    request_id_of: fn(&C::Entry) -> Option<RequestId>,
}

impl<C: SupportedTypeConfig, L> ObservedLog<C, L> {
    /// Wraps `inner` and records the log operations of the node on `host`.
    ///
    /// Every write is subject to the host's disk faults: it is delayed if the disk is slow, and fails if the disk is
    /// full or faulty. For `append`, only the flush callback is delayed.
    pub fn new(inner: L, host: Host) -> Self {
        let observer = LogObserver::new(host.clone());
        ObservedLog {
            inner,
            observer,
            disk: Some(host),
            delayed_flushes: DelayedFlushes::default(),
            has_started: false,
            request_id_of: |_| None,
        }
    }

    /// Disables disk faults in this wrapper. Use this for a log stored on [`Host::disk`], which is already subject to
    /// disk faults.
    pub fn without_disk_faults(self) -> Self {
        ObservedLog { disk: None, ..self }
    }

    /// Sets the function that extracts the client's request ID from a log entry.
    pub fn with_request_ids(self, request_id_of: fn(&C::Entry) -> Option<RequestId>) -> Self {
        ObservedLog { request_id_of, ..self }
    }

    async fn apply_disk_faults(&self) -> io::Result<()> {
        match &self.disk {
            Some(host) => host.disk_operation(1).await,
            None => Ok(()),
        }
    }

    /// Records `entries` and their memberships, and returns the number of this append.
    fn record_append(&self, entries: &[C::Entry]) -> u64 {
        let append = self.observer.on_append(entries.iter().map(|entry| AppendedEntry {
            at: entry_position::<C>(entry),
            payload: hash(entry),
            command: (self.request_id_of)(entry),
        }));

        for entry in entries {
            // A membership takes effect when it is appended, not when it becomes durable.
            if let Some(members) = entry.get_membership() {
                let voters = members.get_joint_config();
                let learners = members.non_write_voter_ids();
                self.observer
                    .on_membership_appended(entry_position::<C>(entry), voters, learners);
            }
        }
        append
    }
}

pub(crate) fn convert_vote<C: SupportedTypeConfig>(vote: &VoteOf<C>) -> ObservedVote {
    let leader = vote.leader_id();
    ObservedVote {
        term: leader.term,
        candidate: host_id(leader.node_id),
        committed: vote.is_committed(),
    }
}

impl<C: SupportedTypeConfig, L: RaftLogReader<C>> RaftLogReader<C> for ObservedLog<C, L> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<C::Entry>> {
        let read = self.inner.try_get_log_entries(range);
        self.observer.contract.observe_read(entry_position::<C>, read).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<C::Entry>> {
        let read = self.inner.limited_get_log_entries(start, end);
        self.observer.contract.observe_read(entry_position::<C>, read).await
    }

    /// These entries are checked when the state machine receives them.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<C::Entry>> + OptionalSend {
        self.inner.entries_stream(range).await
    }

    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogIdOf<C>>) -> io::Result<Vec<LogIdOf<C>>> {
        self.inner.get_key_log_ids(range).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        let vote = self.inner.read_vote().await?;
        self.observer.on_vote_read(vote.as_ref().map(convert_vote::<C>));
        Ok(vote)
    }
}

// The `Send` bounds are implied unless the application enables openraft's `single-threaded` feature.
impl<C: SupportedTypeConfig, L: RaftLogStorage<C>> RaftLogStorage<C> for ObservedLog<C, L>
where
    IOFlushed<C>: Send,
    OneshotReceiverOf<C, io::Result<()>>: Send,
{
    type LogReader = ObservedLog<C, L::LogReader>;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let state = self.inner.get_log_state().await?;

        // openraft calls this twice during startup.
        if !self.has_started {
            self.has_started = true;
            self.observer.host.record(EventKind::FoundLog {
                last: optional_position::<C>(&state.last_log_id),
            });
        }
        Ok(state)
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        let inner = self.inner.get_log_reader().await;
        ObservedLog {
            inner,
            observer: self.observer.clone(),
            disk: self.disk.clone(),
            delayed_flushes: self.delayed_flushes.clone(),
            has_started: true,
            request_id_of: self.request_id_of,
        }
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        self.apply_disk_faults().await?;
        self.inner.save_vote(vote).await?;
        self.delayed_flushes.drain::<C>().await;
        self.observer.on_vote_saved(convert_vote::<C>(vote));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        // openraft makes saving the commit index optional, so disk faults must not fail this call.
        self.inner.save_committed(committed).await?;
        if let Some(upto) = optional_position::<C>(&committed) {
            self.observer.host.record(EventKind::Commit { upto });
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<C::Entry> = entries.into_iter().collect();
        if let Some(host) = &self.disk {
            host.complete_disk_operation(entries.len() as u32)?;
        }

        let append = self.record_append(&entries);

        // When the storage has flushed, wait for the delay of a slow disk. Then record the flush, and tell openraft.
        let observer = self.observer.clone();
        let delayed_flushes = self.delayed_flushes.clone();
        let delay = self.disk.as_ref().map(Host::disk_delay).unwrap_or_default();
        let callback = flush_callback(move |result| {
            delayed_flushes.push::<C>(delay, move || {
                if result.is_ok() {
                    observer.on_flushed(append);
                }
                callback.io_completed(result);
            });
        });
        self.inner.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.apply_disk_faults().await?;
        // Record this first, because the truncation may be durable even if the call never returns.
        self.observer.on_truncated(last.map_or(0, |last| last.index + 1));
        self.inner.truncate_after(last).await
    }

    async fn purge(&mut self, upto: LogIdOf<C>) -> io::Result<()> {
        self.apply_disk_faults().await?;
        self.observer.on_purged(log_position(&upto));
        self.inner.purge(upto).await
    }
}
