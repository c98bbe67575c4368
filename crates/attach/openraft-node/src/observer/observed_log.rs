//! A log storage wrapper that records calls in the trace.

use super::call_delays::CallDelays;
use super::expected_log::{LogRead, next_index};
use super::flush_callback::flush_callback;
use super::flush_delay::DelayedFlushes;
use super::log_observer::{AppendedEntry, LogObserver, VoteOrder};
use super::storage_contract::ContractChecker;
use super::trace_ids::TraceIds;
use futures_util::{Stream, StreamExt, stream};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LeaderBoundedStreamResult, LogState, RaftLogStorage};
use openraft::type_config::alias::LogIdOf;
use openraft::vote::{RaftLeaderId, RaftVote};
use openraft::{LogIdOptionExt, OptionalSend, RaftLogReader};
use schism_raft_network::SupportedTypeConfig;
use schism_sim::host::Host;
use schism_trace::{EventKind, HostSet, StorageCall};
use std::fmt::Debug;
use std::io;
use std::ops::{Range, RangeBounds, RangeInclusive};

/// A wrapper around a log storage or log reader that records calls in the trace.
///
/// An entry counts as durable when the storage invokes its flush callback, not when `append` returns.
pub struct ObservedLog<C: SupportedTypeConfig, L> {
    inner: L,
    observer: LogObserver,
    ids: TraceIds<C>,
    /// The host whose disk faults apply to writes, or `None` if the inner storage is already subject to those faults.
    disk: Option<Host>,
    delays: CallDelays,
    delayed_flushes: DelayedFlushes,
    has_started: bool,
}

impl<C: SupportedTypeConfig, L> ObservedLog<C, L> {
    pub(super) fn new(inner: L, host: &Host, ids: TraceIds<C>, delays: CallDelays) -> Self {
        ObservedLog {
            inner,
            observer: LogObserver::new(host.clone()),
            ids,
            disk: Some(host.clone()),
            delays,
            delayed_flushes: DelayedFlushes::default(),
            has_started: false,
        }
    }

    /// Disables disk faults in this wrapper. Use this for a log on the host's disk or in its data directory, which are
    /// already subject to them.
    pub fn without_disk_faults(self) -> Self {
        ObservedLog { disk: None, ..self }
    }

    fn contract(&self) -> &ContractChecker {
        &self.observer.contract
    }

    async fn apply_disk_faults(&self) -> io::Result<()> {
        match &self.disk {
            Some(host) => host.disk_operation(1).await,
            None => Ok(()),
        }
    }

    /// Records `entries` and their memberships, and returns the number of this append.
    fn record_append(&self, entries: &[C::Entry]) -> u64 {
        // No leader creates the first entry. It has the lowest term and any of its members.
        if let Some(first) = entries.first().filter(|first| first.index() == 0)
            && let Some(founders) = first.get_membership()
        {
            for (id, _) in founders.nodes() {
                self.ids.add_leader(&C::LeaderId::new(C::Term::default(), id.clone()));
            }
        }

        let append = self.observer.on_append(entries.iter().map(|entry| AppendedEntry {
            id: self.ids.entry(entry),
            command: (self.ids.request_id_of)(entry),
        }));

        for entry in entries {
            // A membership takes effect when it is appended, not when it becomes durable.
            if let Some(members) = entry.get_membership() {
                let configs = members.get_joint_config().iter();
                let voters: Vec<HostSet> = configs.map(|voters| self.ids.hosts(voters.iter().cloned())).collect();
                let learners = self.ids.hosts(members.non_write_voter_ids());
                self.observer
                    .on_membership_appended(self.ids.position(&entry.log_id()), &voters, learners);
            }
        }
        append
    }

    fn check_read<'a>(&self, call: StorageCall, read: LogRead, entries: impl IntoIterator<Item = &'a C::Entry>) {
        let mismatch = self.contract().log().check_read(read, &self.ids.entries(entries));
        self.contract().report(call, mismatch);
    }
}

impl<C: SupportedTypeConfig, L: RaftLogStorage<C>> ObservedLog<C, L> {
    async fn read_back(&mut self, indexes: Range<u64>) -> io::Result<Vec<C::Entry>> {
        if indexes.is_empty() {
            return Ok(Vec::new());
        }
        let _running = self.delays.start_call();
        self.inner.get_log_reader().await.try_get_log_entries(indexes).await
    }

    /// Checks what a truncation or purge has left at `indexes`. openraft would notice a mistake only in a later call.
    async fn check_removal(&mut self, call: StorageCall, indexes: Range<u64>) {
        self.contract().log().finish_removal();
        let read = self.contract().log().start_read(&indexes);

        // openraft has not made this read, so its failure must not stop the node.
        if let Ok(entries) = self.read_back(indexes).await {
            self.check_read(call, read, &entries);
        }
    }

    /// Records and checks the log that a new process has found.
    async fn check_recovery(&mut self, state: &LogState<C>) -> io::Result<()> {
        let purged = self.ids.optional_position(&state.last_purged_log_id);
        let last = self.ids.optional_position(&state.last_log_id);
        self.observer.host.record(EventKind::FoundLog { last });

        let indexes = next_index(purged)..next_index(last);
        let entries = self.read_back(indexes.clone()).await?;
        let found = self.ids.entries(&entries);

        let contract = self.contract();
        let mut expected = contract.log();
        contract.report(
            StorageCall::GetLogState,
            expected.check_recovered_bounds(purged, last, found.first()),
        );
        contract.report(
            StorageCall::TryGetLogEntries,
            expected.check_recovered_entries(indexes, &found),
        );
        expected.recover(purged, &found);
        Ok(())
    }
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<C: SupportedTypeConfig, L: RaftLogReader<C>> RaftLogReader<C> for ObservedLog<C, L> {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<C::Entry>> {
        let read = self.contract().log().start_read(&range);
        let _running = self.delays.start_call();
        let entries = self.inner.try_get_log_entries(range).await?;

        self.check_read(StorageCall::TryGetLogEntries, read, &entries);
        Ok(entries)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<C::Entry>> {
        let read = self.contract().log().start_read(&(start..end));
        let entries = self
            .delays
            .delay(self.inner.limited_get_log_entries(start, end))
            .await?;

        self.check_read(
            StorageCall::LimitedGetLogEntries,
            read.limited_to(entries.len()),
            &entries,
        );
        Ok(entries)
    }

    /// Like openraft, this collects the whole stream before any entry is applied.
    async fn entries_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<C::Entry>> + OptionalSend {
        let read = self.contract().log().start_read(&range);
        let _running = self.delays.start_call();
        let results: Vec<io::Result<C::Entry>> = self.inner.entries_stream(range).await.collect().await;

        if results.iter().all(Result::is_ok) {
            self.check_read(StorageCall::EntriesStream, read, results.iter().flatten());
        }
        stream::iter(results)
    }

    async fn leader_bounded_stream<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        leader: C::LeaderId,
        range: RB,
    ) -> impl Stream<Item = LeaderBoundedStreamResult<C>> + OptionalSend {
        self.inner.leader_bounded_stream(leader, range).await
    }

    async fn get_key_log_ids(&mut self, range: RangeInclusive<LogIdOf<C>>) -> io::Result<Vec<LogIdOf<C>>> {
        self.inner.get_key_log_ids(range).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<C::Vote>> {
        let read = self.contract().votes().start_read();
        let _running = self.delays.start_call();
        let vote = self.inner.read_vote().await?;

        let found = vote.as_ref().map(|vote| self.ids.vote(vote));
        let mismatch = self.contract().votes().check_read(read, found);
        self.contract().report(StorageCall::ReadVote, mismatch);
        self.observer.on_vote_read(found);
        Ok(vote)
    }
}

#[deny(clippy::missing_trait_methods)]
impl<C: SupportedTypeConfig, L: RaftLogStorage<C>> RaftLogStorage<C> for ObservedLog<C, L> {
    type LogReader = ObservedLog<C, L::LogReader>;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let state = self.inner.get_log_state().await?;

        // openraft calls this twice during startup.
        if !self.has_started {
            self.has_started = true;
            self.check_recovery(&state).await?;
        }
        Ok(state)
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        let _running = self.delays.start_call();
        let inner = self.inner.get_log_reader().await;
        ObservedLog {
            inner,
            observer: self.observer.clone(),
            ids: self.ids.clone(),
            disk: self.disk.clone(),
            delays: self.delays.clone(),
            delayed_flushes: self.delayed_flushes.clone(),
            has_started: true,
        }
    }

    async fn save_vote(&mut self, vote: &C::Vote) -> io::Result<()> {
        let order = if C::LeaderId::TOTALLY_ORDERED {
            VoteOrder::ByTermAndCandidate
        } else {
            VoteOrder::ByTerm
        };
        // Only the winner can stand for a whole term.
        if vote.is_committed() || order == VoteOrder::ByTermAndCandidate {
            self.ids.add_leader(vote.leader_id());
        }

        self.apply_disk_faults().await?;
        let _running = self.delays.start_call();
        self.contract().votes().start_save(self.ids.vote(vote));
        self.inner.save_vote(vote).await?;
        self.delayed_flushes.drain::<C>().await;
        self.observer.on_vote_saved(self.ids.vote(vote), order);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        let _running = self.delays.start_call();
        let upto = self.ids.optional_position(&committed);

        // openraft makes saving the commit index optional, so disk faults must not fail this call.
        self.inner.save_committed(committed).await?;
        if let Some(upto) = upto {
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
        let mut delay = self.delays.sample();
        if let Some(host) = &self.disk {
            host.complete_disk_operation(entries.len() as u32)?;
            delay += host.disk_delay();
        }

        let append = self.record_append(&entries);

        // When the storage has flushed, wait for the delay. Then record the flush, and tell openraft.
        let observer = self.observer.clone();
        let delayed_flushes = self.delayed_flushes.clone();
        let callback = flush_callback(move |result| {
            delayed_flushes.push::<C>(delay, move || {
                if result.is_ok() {
                    observer.on_flushed(append);
                }
                callback.io_completed(result);
            });
        });

        let _running = self.delays.start_call();
        self.inner.append(entries, callback).await?;
        self.contract().log().finish_append();
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.apply_disk_faults().await?;
        let indexes = self.contract().log().indexes();

        // Record this first, because the truncation may be durable even if the call never returns.
        self.observer.on_truncated(last.next_index());
        self.delays.delay(self.inner.truncate_after(last)).await?;

        self.check_removal(StorageCall::TruncateAfter, indexes).await;
        Ok(())
    }

    async fn purge(&mut self, upto: LogIdOf<C>) -> io::Result<()> {
        self.apply_disk_faults().await?;
        self.observer.on_purged(self.ids.position(&upto));
        self.delays.delay(self.inner.purge(upto)).await?;

        let remaining = self.contract().log().indexes();
        self.check_removal(StorageCall::Purge, remaining).await;
        Ok(())
    }
}
