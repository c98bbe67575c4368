#!/usr/bin/env bash
# openraft 0.9.24: a leader can commit an entry that no majority has. It keeps its voters sorted by their progress, but
# does not move a voter that was already beyond the commit index, and then counts a voter that lacks the entry. This needs
# two followers beyond the commit index that form no quorum with the leader, as with seven voters or a membership change.
#
# Fix: upgrade to 0.9.25 (https://github.com/databendlabs/openraft/issues/1802).
#
# Expected: with logs that end at 5, 5, 5, 3, 1, 1 and 1, the commit index is 3. Observed: 5, and 3 with 0.9.25.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name finding .
cat >> Cargo.toml <<'TOML'
openraft = "=0.9.24"
openraft-memstore = "=0.9.24"
tokio = { version = "1", features = ["macros", "rt", "test-util"] }
TOML
cat > src/main.rs <<'RUST'
use openraft::{Config, RaftNetwork, RaftNetworkFactory, error::*, network::RPCOption, raft::*, storage::Adaptor};
use openraft_memstore::{ClientRequest, MemStore, TypeConfig as C};
use std::{collections::BTreeSet, io, sync::*, time::Duration};
use tokio::time::sleep;

static NODES: Mutex<Vec<Raft<C>>> = Mutex::new(Vec::new());
/// The last entry that the network delivers to each node.
static LIMITS: Mutex<[u64; 7]> = Mutex::new([1; 7]);

fn node(id: usize) -> Raft<C> { NODES.lock().unwrap()[id].clone() }

struct Link(usize);
type Response<T, E = Infallible> = Result<T, RPCError<u64, (), RaftError<u64, E>>>;

impl RaftNetworkFactory<C> for Link {
    type Network = Link;
    async fn new_client(&mut self, to: u64, _: &()) -> Link { Link(to as usize) }
}

impl RaftNetwork<C> for Link {
    async fn append_entries(&mut self, request: AppendEntriesRequest<C>, _: RPCOption) -> Response<AppendEntriesResponse<u64>> {
        sleep(Duration::from_millis(1)).await;
        if request.entries.iter().any(|entry| entry.log_id.index > LIMITS.lock().unwrap()[self.0]) {
            return Err(NetworkError::new(&io::Error::other("lost")).into());
        }
        Ok(node(self.0).append_entries(request).await.unwrap())
    }
    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Response<VoteResponse<u64>> {
        Ok(node(self.0).vote(request).await.unwrap())
    }
    async fn install_snapshot(&mut self, _: InstallSnapshotRequest<C>, _: RPCOption)
    -> Response<InstallSnapshotResponse<u64>, InstallSnapshotError> { unreachable!() }
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() {
    let config = Arc::new(Config { election_timeout_min: 5000, election_timeout_max: 9000, ..Config::default() });
    for id in 0..7 {
        let (log, machine) = Adaptor::new(MemStore::new_async().await);
        let raft = Raft::new(id, config.clone(), Link(0), log, machine).await.unwrap();
        NODES.lock().unwrap().push(raft);
    }
    node(0).initialize(BTreeSet::from_iter(0..7)).await.unwrap();
    sleep(Duration::from_millis(200)).await;
    // Node 1 receives entries 2 and 3 first. Node 2 then overtakes it, and node 3 catches up.
    for (writes, follower, limit) in [(2, 1, 3), (0, 2, 3), (2, 2, 5), (0, 3, 5)] {
        LIMITS.lock().unwrap()[follower] = limit;
        for serial in 0..writes {
            let _ = node(0).client_write_ff(ClientRequest { client: limit.to_string(), serial, status: String::new() }).await;
        }
        sleep(Duration::from_millis(200)).await;
    }
    let logs: Vec<_> = (0..7).map(|id| node(id).metrics().borrow().last_log_index.unwrap()).collect();
    println!("logs {logs:?}, applied {}", node(0).metrics().borrow().last_applied.unwrap().index);
}
RUST
affected=$(cargo run --quiet)
sed -i 's/^openraft = .*/openraft = "=0.9.25"/' Cargo.toml
fixed=$(cargo run --quiet)
printf '0.9.24: %s\n0.9.25: %s\n' "$affected" "$fixed"
[[ $affected == "logs [5, 3, 5, 5, 1, 1, 1], applied 5" && $fixed == "logs [5, 3, 5, 5, 1, 1, 1], applied 3" ]]
