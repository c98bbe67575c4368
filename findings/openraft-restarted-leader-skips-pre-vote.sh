#!/usr/bin/env bash
# openraft 0.10.2: a node that was the leader when it stopped starts an election as soon as it restarts, without a pre-vote
# even if `enable_pre_vote` is set. Its log is too old to win. But if its ID is higher than its successor's, its vote
# outranks the successor's in the same term, and the healthy leader steps down.
#
# Fix: set `enable_leader_restore` to `Some(false)`.
#
# Expected: with pre-vote, a node that returns does not disturb the leader. Observed: another election, and none with the
# fix.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name finding .
cat >> Cargo.toml <<'TOML'
futures-util = "0.3"
openraft = { version = "=0.10.2", features = ["type-alias"] }
openraft-rt = "=0.10.2"
openraft-rt-tokio = "=0.10.2"
tokio = { version = "1", features = ["macros", "rt", "test-util"] }
TOML
cat > src/main.rs <<'RUST'
use futures_util::{Stream, TryStreamExt};
use openraft::{alias::*, errors::*, network::RPCOption, raft::*, rt::WatchReceiver, storage::*};
use openraft::{Config, RaftNetworkFactory, RaftNetworkV2};
use std::{collections::BTreeSet, io, ops::RangeBounds, sync::*, time::Duration};
use tokio::time::sleep;

openraft::declare_raft_types!(C: D = u8, R = (), Node = ());

/// A log in memory and a state machine without state. The log is too short for a snapshot.
#[derive(Clone, Default)]
struct Store { log: Arc<Mutex<Vec<EntryOf<C>>>>, vote: Arc<Mutex<Option<VoteOf<C>>>> }

impl RaftLogReader<C> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> io::Result<Vec<EntryOf<C>>> {
        Ok(self.log.lock().unwrap().iter().filter(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }
    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> { Ok(*self.vote.lock().unwrap()) }
}

impl RaftLogStorage<C> for Store {
    type LogReader = Store;
    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        Ok(LogState { last_purged_log_id: None, last_log_id: self.log.lock().unwrap().last().map(|entry| entry.log_id) })
    }
    async fn get_log_reader(&mut self) -> Store { self.clone() }
    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> { Ok(*self.vote.lock().unwrap() = Some(*vote)) }
    async fn append<I: IntoIterator<Item = EntryOf<C>>>(&mut self, entries: I, flushed: IOFlushed<C>) -> io::Result<()> {
        self.log.lock().unwrap().extend(entries);
        Ok(flushed.io_completed(Ok(())))
    }
    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        Ok(self.log.lock().unwrap().truncate(last.map_or(0, |last| last.index as usize + 1)))
    }
    async fn purge(&mut self, _: LogIdOf<C>) -> io::Result<()> { unreachable!() }
}

impl RaftSnapshotBuilder<C> for Store {
    type SnapshotData = ();
    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, ()>> { unreachable!() }
}

impl RaftStateMachine<C> for Store {
    type SnapshotData = ();
    type SnapshotBuilder = Store;
    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> { Ok(Default::default()) }
    async fn apply<S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + Send>(&mut self, mut entries: S) -> io::Result<()> {
        while let Some((_, client)) = entries.try_next().await? {
            client.into_iter().for_each(|client| client.send(()));
        }
        Ok(())
    }
    async fn get_snapshot_builder(&mut self) -> Store { unreachable!() }
    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<C>, _: ()) -> io::Result<()> { unreachable!() }
    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, ()>>> { Ok(None) }
}

static NODES: Mutex<Vec<Raft<C, Store>>> = Mutex::new(Vec::new());
static ISOLATED: Mutex<Option<u64>> = Mutex::new(None);

fn node(id: u64) -> Raft<C, Store> { NODES.lock().unwrap()[id as usize].clone() }
fn term(id: u64) -> u64 { node(id).metrics().borrow_watched().current_term }

struct Link { from: u64, to: u64 }

impl Link {
    async fn peer(&self) -> Result<Raft<C, Store>, RPCError<C>> {
        sleep(Duration::from_millis(1)).await;
        let is_down = ISOLATED.lock().unwrap().is_some_and(|id| id == self.from || id == self.to);
        if is_down { Err(Unreachable::from_string("isolated").into()) } else { Ok(node(self.to)) }
    }
}

impl RaftNetworkFactory<C> for Link {
    type Network = Link;
    async fn new_client(&mut self, to: u64, _: &()) -> Link { Link { to, ..*self } }
}

impl RaftNetworkV2<C> for Link {
    type SnapshotData = ();
    async fn append_entries(&mut self, request: AppendEntriesRequest<C>, _: RPCOption) -> Result<AppendResult<C>, RPCError<C>> {
        Ok(self.peer().await?.append_entries(request).await.unwrap())
    }
    async fn vote(&mut self, request: VoteRequest<C>, _: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        Ok(self.peer().await?.vote(request).await.unwrap())
    }
    async fn pre_vote(&mut self, request: VoteRequest<C>, _: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        Ok(self.peer().await?.pre_vote(request).await.unwrap())
    }
    async fn full_snapshot(&mut self, _: VoteOf<C>, _: SnapshotOf<C, ()>, _: impl Future<Output = ReplicationClosed> + Send, _: RPCOption)
    -> Result<SnapshotResponse<C>, StreamingError<C>> { unreachable!() }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    let enable_leader_restore = std::env::args().nth(1).map(|text| text.parse().unwrap());
    let config = Arc::new(Config { enable_pre_vote: Some(true), enable_leader_restore, ..Config::default() });
    let stores: [Store; 3] = Default::default();
    let start = |id| Raft::new(id, config.clone(), Link { from: id, to: id }, stores[id as usize].clone(), Store::default());
    *NODES.lock().unwrap() = vec![start(0).await.unwrap(), start(1).await.unwrap(), start(2).await.unwrap()];
    node(2).initialize(BTreeSet::from([0, 1, 2])).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    *ISOLATED.lock().unwrap() = Some(2);
    node(2).shutdown().await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let before = term(0);
    NODES.lock().unwrap()[2] = start(2).await.unwrap();
    *ISOLATED.lock().unwrap() = None;
    sleep(Duration::from_secs(5)).await;
    println!("{before} -> {}", term(0));
}
RUST
default=$(cargo run --quiet)
fixed=$(cargo run --quiet -- false)
echo "the term before and after the old leader's restart: $default by default, $fixed with the fix"
[[ $default == "2 -> 3" && $fixed == "2 -> 2" ]]
