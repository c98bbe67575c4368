#!/usr/bin/env bash
# raft 0.7.0 (TiKV): the context passed to `read_index` must never have been used before by any node of the cluster,
# because the leader identifies reads by their context alone. If a context is reused, a late confirmation of the first
# read counts for the second, so a leader that was deposed in between allows a stale read. In addition, if reads with
# the same context are pending at the leader together, some never get a response. Nodes that each number their reads
# from 1 can hit both problems. The documentation recommends a unique ID, but only for matching responses.
#
# Fix: build the context from the node's ID, a random number chosen at startup and a counter.
#
# Expected: the context is only echoed in the response, so any value works. Observed: a stale read, and two responses to
# three reads.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name reads .
cat >> Cargo.toml <<'TOML'
raft = "=0.7.0"
slog = "2"
TOML
cat > src/main.rs <<'RUST'
use raft::{eraftpb::Message, storage::MemStorage, Config, RawNode};

type Node = RawNode<MemStorage>;

/// Returns three nodes. The first is the leader and has committed entry 1.
fn cluster() -> [Node; 3] {
    let mut nodes = [1, 2, 3].map(|id| {
        let storage = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
        let config = Config { id, election_tick: 10, heartbeat_tick: 3, ..Default::default() };
        RawNode::new(&config, storage, &slog::Logger::root(slog::Discard, slog::o!())).unwrap()
    });
    nodes[0].campaign().unwrap();
    run(&mut nodes, |_| true);
    nodes
}

/// Delivers all messages that `passes` accepts. Returns the granted read indexes and the withheld messages.
fn run(nodes: &mut [Node], passes: fn(&Message) -> bool) -> (Vec<u64>, Vec<Message>) {
    let (mut reads, mut held) = (Vec::new(), Vec::new());
    while let Some(node) = nodes.iter_mut().find(|node| node.has_ready()) {
        let mut ready = node.ready();
        reads.extend(ready.read_states().iter().map(|read| read.index));
        node.mut_store().wl().append(ready.entries()).unwrap();
        ready.hs().into_iter().for_each(|state| node.mut_store().wl().set_hardstate(state.clone()));
        let mut messages = [ready.take_messages(), ready.take_persisted_messages()].concat();
        messages.extend(node.advance(ready).take_messages());
        node.advance_apply();
        let (passing, others): (Vec<_>, Vec<_>) = messages.into_iter().partition(passes);
        passing.into_iter().for_each(|message| nodes[message.to as usize - 1].step(message).unwrap());
        held.extend(others);
    }
    (reads, held)
}

/// Node 1 reads, and node 3's confirmation is delayed. Node 2 then becomes leader and commits a write, and node 1 reads again.
/// Returns whether that read is allowed to miss the write.
fn stale(context: u8) -> bool {
    let without_node_1 = |message: &Message| message.from != 1 && message.to != 1;
    let mut nodes = cluster();
    nodes[0].read_index(vec![1]);
    let (_, late) = run(&mut nodes, |message| message.from != 3);
    nodes[1].campaign().unwrap();
    run(&mut nodes, without_node_1);
    nodes[1].propose(vec![], b"x = 2".to_vec()).unwrap();
    run(&mut nodes, without_node_1);
    nodes[0].read_index(vec![context]);
    run(&mut nodes, without_node_1);
    late.into_iter().for_each(|message| nodes[0].step(message).unwrap());
    let (reads, _) = run(&mut nodes, without_node_1);
    reads.iter().any(|index| *index < nodes[1].raft.raft_log.committed)
}

/// Reads on all nodes concurrently. Returns the number of responses.
fn responses(contexts: [u8; 3]) -> usize {
    let mut nodes = cluster();
    nodes.iter_mut().zip(contexts).for_each(|(node, context)| node.read_index(vec![context]));
    run(&mut nodes, |_| true).0.len()
}

fn main() {
    println!("{} {} {} {}", stale(1), stale(2), responses([1; 3]), responses([1, 2, 3]));
}
RUST
read -r old new same own < <(cargo run --quiet 2> /dev/null)
echo "a stale read with an old context: $old; with a new one: $new"
echo "responses to three concurrent reads with the same context: $same; with three contexts: $own"
[ "$old $new $same $own" = "true false 2 3" ]
