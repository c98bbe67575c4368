//! A source of `ApplyResponder`s for a state machine that openraft does not call directly.
//!
//! A state machine gives its response only to a responder, and only a running leader can create one. This module therefore
//! runs a cluster of one node, writes blank entries to it, and takes their responders.

use futures_util::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::storage::{ApplyResponder, EntryResponder, IOFlushed, LogState, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{Config, OptionalSend, Raft, RaftLogReader, RaftSnapshotBuilder, RaftTypeConfig, SnapshotPolicy};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use schism_raft_network::SupportedTypeConfig;
use schism_sim::host::lock;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc;

/// An interval that is longer than any run, so that the node has no timer to serve and its lease never expires.
const IDLE_MS: u64 = 3_600_000;

const NEVER_FAILS: &str = "a single node without faults should lead";
const NO_PEERS: &str = "a single node has no peers";
const NO_SNAPSHOTS: &str = "a single node without a snapshot policy only appends and applies";

/// A source of responders.
pub(crate) struct Responders<C: SupportedTypeConfig> {
    raft: Raft<C, Collector<C>>,
    collected: mpsc::UnboundedReceiver<ApplyResponder<C>>,
}

impl<C: SupportedTypeConfig> Responders<C> {
    /// Starts the node as `member`.
    pub(crate) async fn start(member: (C::NodeId, C::Node)) -> Responders<C> {
        let config = Config {
            heartbeat_interval: IDLE_MS,
            election_timeout_min: 2 * IDLE_MS,
            election_timeout_max: 3 * IDLE_MS,
            snapshot_policy: SnapshotPolicy::Never,
            ..Config::default()
        };
        let (sender, collected) = mpsc::unbounded_channel();
        let (id, node) = member;

        let raft = Raft::new(
            id.clone(),
            config.into(),
            NoNetwork,
            MemoryLog(Arc::default()),
            Collector(sender),
        );
        let raft = raft.await.expect(NEVER_FAILS);
        raft.initialize(BTreeMap::from([(id, node)])).await.expect(NEVER_FAILS);
        raft.wait(None)
            .applied_index(Some(1), "the first entry of the leader")
            .await
            .expect(NEVER_FAILS);

        Responders { raft, collected }
    }

    /// Returns a responder, and a future of the response that is sent through it, if any.
    pub(crate) async fn next(&mut self) -> (ApplyResponder<C>, impl Future<Output = Option<C::R>> + use<C>) {
        let raft = self.raft.clone();
        let mut write = Box::pin(async move { raft.write_blank().await });

        let responder = tokio::select! {
            biased;
            _ = &mut write => None,
            responder = self.collected.recv() => responder,
        };
        let response = async { Some(write.await.ok()?.data) };
        (responder.expect(NEVER_FAILS), response)
    }
}

/// A state machine that passes its responders on.
struct Collector<C: RaftTypeConfig>(mpsc::UnboundedSender<ApplyResponder<C>>);

impl<C: RaftTypeConfig> RaftStateMachine<C> for Collector<C> {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        Ok(Default::default())
    }

    async fn apply<E>(&mut self, mut entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        while let Some((_, responder)) = entries.try_next().await? {
            if let Some(responder) = responder {
                // The receiver is gone if the reference has failed.
                let _ = self.0.send(responder);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        unreachable!("{NO_SNAPSHOTS}")
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<C>, _: ()) -> io::Result<()> {
        unreachable!("{NO_SNAPSHOTS}")
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, ()>>> {
        Ok(None)
    }
}

impl<C: RaftTypeConfig> RaftSnapshotBuilder<C> for Collector<C> {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, ()>> {
        unreachable!("{NO_SNAPSHOTS}")
    }
}

/// The log of a node that never restarts.
#[derive(Clone)]
struct MemoryLog<C: SupportedTypeConfig>(Arc<Mutex<BTreeMap<u64, C::Entry>>>);

impl<C: SupportedTypeConfig> RaftLogReader<C> for MemoryLog<C> {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> io::Result<Vec<C::Entry>> {
        Ok(lock(&self.0).range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<C::Vote>> {
        Ok(None)
    }
}

impl<C: SupportedTypeConfig> RaftLogStorage<C> for MemoryLog<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        Ok(LogState::default())
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, _: &C::Vote) -> io::Result<()> {
        Ok(())
    }

    async fn append<I: IntoIterator<Item = C::Entry>>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()> {
        lock(&self.0).extend(entries.into_iter().map(|entry| (entry.index(), entry)));
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, _: Option<LogIdOf<C>>) -> io::Result<()> {
        unreachable!("{NO_SNAPSHOTS}")
    }

    async fn purge(&mut self, _: LogIdOf<C>) -> io::Result<()> {
        unreachable!("{NO_SNAPSHOTS}")
    }
}

/// The network of a node without peers.
struct NoNetwork;

impl<C: RaftTypeConfig> RaftNetworkFactory<C> for NoNetwork {
    type Network = Self;

    async fn new_client(&mut self, _: C::NodeId, _: &C::Node) -> Self {
        unreachable!("{NO_PEERS}")
    }
}

impl<C: RaftTypeConfig> RaftNetworkV2<C> for NoNetwork {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        _: AppendEntriesRequest<C>,
        _: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        unreachable!("{NO_PEERS}")
    }

    async fn vote(&mut self, _: VoteRequest<C>, _: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        unreachable!("{NO_PEERS}")
    }

    async fn full_snapshot(
        &mut self,
        _: C::Vote,
        _: SnapshotOf<C, ()>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        unreachable!("{NO_PEERS}")
    }
}
