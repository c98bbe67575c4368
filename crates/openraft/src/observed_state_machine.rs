//! A state machine wrapper that records calls in the trace.

use crate::storage_contract::ContractChecker;
use crate::trace_ids::{MembershipId, SupportedTypeConfig, entry_position, membership_id, optional_position};
use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use schism_sim::host::Host;
use schism_trace::kv::RequestId;
use schism_trace::postcard_encoding::hash;
use schism_trace::{EventKind, LogPosition};
use std::io;

/// A wrapper around a state machine or snapshot builder that records calls in the trace. `S` is the snapshot data type.
pub struct ObservedStateMachine<C: SupportedTypeConfig, M, S> {
    inner: M,
    host: Host,
    contract: ContractChecker,
    has_started: bool,
    /// The position of the snapshot that the state machine last returned as its current one.
    own_snapshot: Option<LogPosition>,
    request_id_of: fn(&C::Entry) -> Option<RequestId>,
    hash_snapshot: fn(&S) -> Option<u64>,
}

impl<C: SupportedTypeConfig, M, S> ObservedStateMachine<C, M, S> {
    /// Wraps `inner` and records its operations on `host`.
    pub fn new(inner: M, host: Host) -> Self {
        ObservedStateMachine {
            inner,
            contract: ContractChecker::new(&host),
            host,
            has_started: false,
            own_snapshot: None,
            request_id_of: |_| None,
            hash_snapshot: |_| None,
        }
    }

    /// Sets the function that extracts the client's request ID from a log entry.
    pub fn with_request_ids(self, request_id_of: fn(&C::Entry) -> Option<RequestId>) -> Self {
        ObservedStateMachine { request_id_of, ..self }
    }

    /// Sets the function that hashes a snapshot. Use this only if snapshots at the same log position are identical on
    /// all nodes.
    pub fn with_snapshot_hash(self, hash_snapshot: fn(&S) -> Option<u64>) -> Self {
        ObservedStateMachine { hash_snapshot, ..self }
    }

    fn wrap_builder<B>(&self, inner: B) -> ObservedStateMachine<C, B, S> {
        ObservedStateMachine {
            inner,
            host: self.host.clone(),
            contract: self.contract.clone(),
            has_started: true,
            own_snapshot: None,
            request_id_of: self.request_id_of,
            hash_snapshot: self.hash_snapshot,
        }
    }

    /// Checks the membership that the storage returned with a snapshot, and returns the position of the snapshot.
    fn check_snapshot(&self, meta: &SnapshotMetaOf<C>) -> Option<LogPosition> {
        let upto = optional_position::<C>(&meta.last_log_id);
        self.contract
            .check(|expected| expected.check_snapshot(upto, membership_id::<C>(&meta.last_membership)));
        upto
    }
}

impl<C, M, S> RaftSnapshotBuilder<C> for ObservedStateMachine<C, M, S>
where
    C: SupportedTypeConfig,
    M: RaftSnapshotBuilder<C, SnapshotData = S>,
    S: OptionalSend + 'static,
{
    type SnapshotData = S;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, S>> {
        let snapshot = self.inner.build_snapshot().await?;
        let upto = self.check_snapshot(&snapshot.meta);
        self.host.record(EventKind::SnapshotBuilt {
            upto,
            payload: (self.hash_snapshot)(&snapshot.snapshot),
        });
        Ok(snapshot)
    }
}

impl<C, M, S> RaftStateMachine<C> for ObservedStateMachine<C, M, S>
where
    C: SupportedTypeConfig,
    M: RaftStateMachine<C, SnapshotData = S>,
    S: OptionalSend + 'static,
{
    type SnapshotData = S;
    type SnapshotBuilder = ObservedStateMachine<C, M::SnapshotBuilder, S>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        let (last_applied, membership) = self.inner.applied_state().await?;
        let upto = optional_position::<C>(&last_applied);
        self.contract
            .check(|expected| expected.check_membership(upto, membership_id::<C>(&membership)));

        // openraft calls this several times during startup.
        if !self.has_started {
            self.has_started = true;
            self.host.record(EventKind::Restored { upto });
        }
        Ok((last_applied, membership))
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        let host = self.host.clone();
        let contract = self.contract.clone();
        let request_id_of = self.request_id_of;

        // Record each entry when the state machine receives it, before the response is sent to the client.
        let entries = entries.inspect_ok(move |(entry, _)| {
            let at = entry_position::<C>(entry);
            host.record(EventKind::ApplyEntry {
                at,
                payload: hash(entry),
                command: request_id_of(entry),
            });
            if let Some(members) = entry.get_membership() {
                let id = MembershipId {
                    at,
                    hash: hash(&members),
                };
                contract.expected().record_membership(id);
            }
        });
        self.inner.apply(entries).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let inner = self.inner.try_create_snapshot_builder(force).await?;
        Some(self.wrap_builder(inner))
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let inner = self.inner.get_snapshot_builder().await;
        self.wrap_builder(inner)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, snapshot: S) -> io::Result<()> {
        let payload = (self.hash_snapshot)(&snapshot).unwrap_or_default();
        self.inner.install_snapshot(meta, snapshot).await?;
        if let Some(members) = membership_id::<C>(&meta.last_membership) {
            self.contract.expected().record_membership(members);
        }

        let upto = optional_position::<C>(&meta.last_log_id);
        if upto == self.own_snapshot {
            // At startup, openraft restores a volatile state machine by installing the node's own snapshot.
            self.host.record(EventKind::Restored { upto });
        } else {
            self.host.record(EventKind::SnapshotInstalled { upto, payload });
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, S>>> {
        let snapshot = self.inner.get_current_snapshot().await?;
        if let Some(found) = &snapshot {
            self.own_snapshot = self.check_snapshot(&found.meta);
        }
        Ok(snapshot)
    }
}
