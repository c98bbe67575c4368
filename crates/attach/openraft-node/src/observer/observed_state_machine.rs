//! A state machine wrapper that records calls in the trace.

use super::call_delays::CallDelays;
use super::expected_log::{EntryId, next_index};
use super::expected_state::MembershipId;
use super::storage_contract::ContractChecker;
use super::storage_mismatch::StorageMismatch;
use super::trace_ids::TraceIds;
use crate::debug_hash::debug_hash;
use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use schism_raft_network::SupportedTypeConfig;
use schism_sim::host::Host;
use schism_trace::{EventKind, LogPosition, StorageCall, StorageItem};
use std::io;

/// A wrapper around a state machine that records calls in the trace. `S` is the snapshot data type.
pub struct ObservedStateMachine<C: SupportedTypeConfig, M, S> {
    inner: M,
    host: Host,
    ids: TraceIds<C>,
    contract: ContractChecker,
    delays: CallDelays,
    /// The last applied entry, or `None` until the state machine has reported where it starts.
    applied: Option<AppliedPosition>,
    /// The position of the snapshot that the state machine last returned as its current one.
    own_snapshot: Option<LogPosition>,
    hash_snapshot: fn(&S) -> Option<u64>,
}

/// The last entry that a state machine includes, and the call since which it does.
#[derive(Clone, Copy)]
struct AppliedPosition {
    upto: Option<LogPosition>,
    call: StorageCall,
}

impl<C: SupportedTypeConfig, M, S> ObservedStateMachine<C, M, S> {
    pub(super) fn new(inner: M, host: &Host, ids: TraceIds<C>, delays: CallDelays) -> Self {
        let contract = ContractChecker::new(host);
        contract.state().snapshot = None;

        ObservedStateMachine {
            inner,
            host: host.clone(),
            ids,
            contract,
            delays,
            applied: None,
            own_snapshot: None,
            hash_snapshot: |_| None,
        }
    }

    /// Sets the function that hashes a snapshot. Use this only if snapshots at the same log position are identical on
    /// all nodes.
    pub fn with_snapshot_hash(self, hash_snapshot: fn(&S) -> Option<u64>) -> Self {
        ObservedStateMachine { hash_snapshot, ..self }
    }

    /// Calls `read` with the wrapped state machine. Like any storage call, it does not wait long for a suspended builder.
    #[doc(hidden)]
    pub async fn inspect<T>(&self, read: impl AsyncFnOnce(&M) -> T) -> T {
        let _running = self.delays.start_call();
        read(&self.inner).await
    }

    fn wrap_builder<B>(&self, inner: B, delays: Option<CallDelays>) -> ObservedBuilder<C, B, S> {
        ObservedBuilder {
            inner,
            host: self.host.clone(),
            ids: self.ids.clone(),
            contract: self.contract.clone(),
            delays,
            hash_snapshot: self.hash_snapshot,
        }
    }

    /// Returns the last entry that the current snapshot must cover.
    fn required_snapshot(&self) -> Option<LogPosition> {
        let purged = self.contract.log().recovered_purged;
        let applied = self.applied.and_then(|applied| applied.upto);

        // Only a snapshot can restore the entries that are neither in the log nor in the state.
        if next_index(applied) < next_index(purged) {
            return purged;
        }
        self.contract.state().snapshot
    }
}

/// Checks the membership that `call` returned with a snapshot, and returns the position of the snapshot.
fn check_snapshot<C: SupportedTypeConfig>(
    contract: &ContractChecker,
    ids: &TraceIds<C>,
    call: StorageCall,
    meta: &SnapshotMetaOf<C>,
) -> Option<LogPosition> {
    let upto = ids.optional_position(&meta.last_log_id);
    let mismatch = contract
        .state()
        .check_snapshot(upto, ids.membership(&meta.last_membership));
    contract.report(call, mismatch);
    upto
}

/// The snapshot builder of an [`ObservedStateMachine`].
pub struct ObservedBuilder<C: SupportedTypeConfig, B, S> {
    inner: B,
    host: Host,
    ids: TraceIds<C>,
    contract: ContractChecker,
    /// `None` if the node waits for this snapshot before it starts.
    delays: Option<CallDelays>,
    hash_snapshot: fn(&S) -> Option<u64>,
}

impl<C, M, S> RaftSnapshotBuilder<C> for ObservedBuilder<C, M, S>
where
    C: SupportedTypeConfig,
    M: RaftSnapshotBuilder<C, SnapshotData = S>,
    S: OptionalSend + 'static,
{
    type SnapshotData = S;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, S>> {
        let build = self.inner.build_snapshot();
        let snapshot = match &self.delays {
            Some(delays) => delays.delay_build(build).await?,
            None => build.await?,
        };

        let upto = check_snapshot(&self.contract, &self.ids, StorageCall::BuildSnapshot, &snapshot.meta);
        self.contract.state().record_snapshot(upto);
        self.host.record(EventKind::SnapshotBuilt {
            upto,
            payload: (self.hash_snapshot)(&snapshot.snapshot),
        });
        Ok(snapshot)
    }
}

// A method that is not forwarded would silently replace the application's implementation with the default.
#[deny(clippy::missing_trait_methods)]
impl<C, M, S> RaftStateMachine<C> for ObservedStateMachine<C, M, S>
where
    C: SupportedTypeConfig,
    M: RaftStateMachine<C, SnapshotData = S>,
    S: OptionalSend + 'static,
{
    type SnapshotData = S;
    type SnapshotBuilder = ObservedBuilder<C, M::SnapshotBuilder, S>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        let _running = self.delays.start_call();
        let (last_applied, membership) = self.inner.applied_state().await?;
        let upto = self.ids.optional_position(&last_applied);

        // openraft calls this several times during startup.
        let expected = *self.applied.get_or_insert_with(|| {
            self.host.record(EventKind::Restored { upto });
            AppliedPosition {
                upto,
                call: StorageCall::AppliedState,
            }
        });

        let mismatch = if upto == expected.upto {
            self.contract
                .state()
                .check_membership(upto, self.ids.membership(&membership))
        } else {
            Some(StorageMismatch::new(StorageItem::LastApplied, upto, expected.upto))
        };
        self.contract.report(expected.call, mismatch);
        Ok((last_applied, membership))
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        // Record each entry when the state machine receives it, before the response is sent to the client.
        let entries = entries.inspect_ok(|(entry, _)| {
            let EntryId { at, payload } = self.ids.entry(entry);
            let command = (self.ids.request_id_of)(entry);
            self.host.record(EventKind::ApplyEntry { at, payload, command });

            self.applied = Some(AppliedPosition {
                upto: Some(at),
                call: StorageCall::Apply,
            });
            if let Some(members) = entry.get_membership() {
                let hash = debug_hash(&members);
                self.contract.state().record_membership(MembershipId { at, hash });
            }
        });
        self.delays.delay(self.inner.apply(entries)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let inner = self.inner.try_create_snapshot_builder(force).await?;
        let delays = if force { None } else { Some(self.delays.clone()) };
        Some(self.wrap_builder(inner, delays))
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let inner = self.inner.get_snapshot_builder().await;
        self.wrap_builder(inner, None)
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, snapshot: S) -> io::Result<()> {
        let payload = (self.hash_snapshot)(&snapshot).unwrap_or_default();
        if let Some(members) = self.ids.membership(&meta.last_membership) {
            self.contract.state().record_membership(members);
        }

        self.delays.delay(self.inner.install_snapshot(meta, snapshot)).await?;
        self.delays.record_installation();

        let upto = self.ids.optional_position(&meta.last_log_id);
        self.applied = Some(AppliedPosition {
            upto,
            call: StorageCall::InstallSnapshot,
        });
        self.contract.state().record_snapshot(upto);

        if upto == self.own_snapshot {
            // At startup, openraft restores a volatile state machine by installing the node's own snapshot.
            self.host.record(EventKind::Restored { upto });
        } else {
            self.host.record(EventKind::SnapshotInstalled { upto, payload });
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, S>>> {
        let call = StorageCall::GetCurrentSnapshot;
        let required = self.required_snapshot();
        let snapshot = self.delays.delay(self.inner.get_current_snapshot()).await?;

        self.own_snapshot = snapshot
            .as_ref()
            .and_then(|found| check_snapshot(&self.contract, &self.ids, call, &found.meta));
        if next_index(self.own_snapshot) < next_index(required) {
            let mismatch = StorageMismatch::new(StorageItem::Snapshot, self.own_snapshot, required);
            self.contract.report(call, Some(mismatch));
        }
        Ok(snapshot)
    }
}
