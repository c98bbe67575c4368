#!/usr/bin/env bash
# openraft 0.10.2: the shortest `quorum_loss_probe_interval` that openraft accepts can leave a healthy majority without a
# leader for good. That minimum allows for a follower's lease and one election timeout. A follower that has once been
# refused a vote for its shorter log, as it is by a leader with uncommitted entries, waits for two more timeouts. The next
# heartbeat of the leader without a quorum then always comes first.
#
# Fix: set the interval to more than four times `election_timeout_max`.
#
# Expected: as the documentation of CheckQuorum says, two connected followers of three nodes get an opportunity to elect a
# leader in each quiet period. Observed: with an interval of two timeouts, they elect none in a minute. With five, they do.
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
use openraft::{alias::*, errors::*, network::RPCOption, raft::*, storage::*};
use openraft::{Config, RaftNetworkFactory, RaftNetworkV2};
use std::{collections::BTreeSet, io, ops::RangeBounds, sync::*, time::Duration};
use tokio::time::sleep;

openraft::declare_raft_types!(C: D = u8, R = (), Node = ());

/// A log in memory and a state machine without state. No node restarts, and the log is too short for a snapshot.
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
    async fn get_log_state(&mut self) -> io::Result<LogState<C>> { Ok(LogState::default()) }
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
/// Whether node 0 gets no responses to its appends, and whether the link between nodes 1 and 2 is down.
static FAULTS: Mutex<(bool, bool)> = Mutex::new((false, false));

fn node(id: u64) -> Raft<C, Store> { NODES.lock().unwrap()[id as usize].clone() }

struct Link { from: u64, to: u64 }

impl Link {
    async fn peer(&self) -> Result<Raft<C, Store>, RPCError<C>> {
        sleep(Duration::from_millis(1)).await;
        let is_down = FAULTS.lock().unwrap().1 && self.from != 0 && self.to != 0;
        if is_down { Err(Unreachable::from_string("link down").into()) } else { Ok(node(self.to)) }
    }
}

impl RaftNetworkFactory<C> for Link {
    type Network = Link;
    async fn new_client(&mut self, to: u64, _: &()) -> Link { Link { to, ..*self } }
}

impl RaftNetworkV2<C> for Link {
    type SnapshotData = ();
    async fn append_entries(&mut self, request: AppendEntriesRequest<C>, _: RPCOption) -> Result<AppendResult<C>, RPCError<C>> {
        let response = self.peer().await?.append_entries(request).await.unwrap();
        let is_lost = FAULTS.lock().unwrap().0 && self.from == 0;
        if is_lost { Err(Unreachable::from_string("no response").into()) } else { Ok(response) }
    }
    async fn pre_vote(&mut self, request: VoteRequest<C>, _: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        Ok(self.peer().await?.pre_vote(request).await.unwrap())
    }
    async fn vote(&mut self, request: VoteRequest<C>, _: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        Ok(self.peer().await?.vote(request).await.unwrap())
    }
    async fn full_snapshot(&mut self, _: VoteOf<C>, _: SnapshotOf<C, ()>, _: impl Future<Output = ReplicationClosed> + Send, _: RPCOption)
    -> Result<SnapshotResponse<C>, StreamingError<C>> { unreachable!() }
}

/// Starts three nodes with election timeouts of 150 to 300 ms. Node 0 leads term 1.
async fn start(config: Config) {
    let config = Arc::new(config.validate().unwrap());
    for id in 0..3 {
        let raft = Raft::new(id, config.clone(), Link { from: id, to: id }, Store::default(), Store::default()).await;
        NODES.lock().unwrap().push(raft.unwrap());
    }
    node(0).initialize(BTreeSet::from([0, 1, 2])).await.unwrap();
    sleep(Duration::from_secs(1)).await;
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    let quorum_loss_probe_interval = std::env::args().nth(1).map(|ms| ms.parse().unwrap());
    start(Config { quorum_loss_probe_interval, enable_pre_vote: Some(true), max_payload_entries: 1, ..Config::default() }).await;

    // Without a response, the leader does not send the second of these entries.
    *FAULTS.lock().unwrap() = (true, true);
    for command in 0..2 {
        tokio::spawn(async move { node(0).client_write(command).await });
    }
    sleep(Duration::from_secs(2)).await;

    *FAULTS.lock().unwrap() = (true, false);
    sleep(Duration::from_secs(60)).await;
    println!("new leader: {}", node(1).is_leader() || node(2).is_leader());
}
RUST
output="600 ms: $(cargo run --quiet -- 600); 1500 ms: $(cargo run --quiet -- 1500)"
echo "$output"
[[ $output == "600 ms: new leader: false; 1500 ms: new leader: true" ]]
