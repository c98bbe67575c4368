#!/usr/bin/env bash
# omnipaxos 0.2.4: a leader sends a new entry to its followers only once. If the message is lost, the entry is not
# decided until another one is appended, because only then do the followers notice the gap. A client therefore waits
# forever if there are no further writes. The documentation of `resend_message_tick_timeout` says that dropped messages
# are resent, but this holds only during a leader change or a reconfiguration.
#
# Fix: have a follower call `reconnected(leader)` when it has seen no new entry for some time, or have the leader append
# an empty command.
#
# Expected: the entry is resent after the timeout and then decided. Observed: it is still undecided after 10000 ticks.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name entries .
cat >> Cargo.toml <<'TOML'
omnipaxos = "=0.2.4"
omnipaxos_storage = "=0.2.4"
TOML
cat > src/main.rs <<'RUST'
use omnipaxos::{macros::Entry, ClusterConfig, OmniPaxos, OmniPaxosConfig, ServerConfig};
use omnipaxos_storage::memory_storage::MemoryStorage;

#[derive(Clone, Debug, Entry)]
struct Command(#[allow(dead_code)] u64);
type Node = OmniPaxos<Command, MemoryStorage<Command>>;

fn node(pid: u64) -> Node {
    let cluster_config = ClusterConfig { configuration_id: 1, nodes: vec![1, 2, 3], ..Default::default() };
    let server_config = ServerConfig { pid, election_tick_timeout: 10, resend_message_tick_timeout: 20, ..Default::default() };
    OmniPaxosConfig { cluster_config, server_config }.build(MemoryStorage::default()).unwrap()
}

/// Advances time on a lossless network. Returns the leader's decided index.
fn run(nodes: &mut [Node], leader: usize, ticks: u64) -> usize {
    for _ in 0..ticks {
        let mut messages = Vec::new();
        nodes.iter_mut().for_each(|node| (node.tick(), node.take_outgoing_messages(&mut messages)).1);
        messages.into_iter().for_each(|message| nodes[message.get_receiver() as usize - 1].handle_incoming(message));
    }
    nodes[leader].get_decided_idx()
}

fn main() {
    let mut nodes = [node(1), node(2), node(3)];
    run(&mut nodes, 0, 1000);
    let leader = nodes[0].get_current_leader().unwrap().0 as usize - 1;
    nodes[leader].append(Command(1)).unwrap();
    let first = run(&mut nodes, leader, 1000);
    nodes[leader].append(Command(2)).unwrap();
    nodes[leader].take_outgoing_messages(&mut Vec::new()); // lost
    let lost = run(&mut nodes, leader, 10_000);
    nodes.iter_mut().for_each(|node| node.reconnected(leader as u64 + 1));
    println!("{first} {lost} {}", run(&mut nodes, leader, 1000));
}
RUST
read -r first lost fixed < <(cargo run --quiet 2> /dev/null)
echo "decided: $first of 1 entry; $lost of 2 when the second was lost once, 10000 ticks later; $fixed after reconnected()"
[ "$first $lost $fixed" = "1 1 2" ]
