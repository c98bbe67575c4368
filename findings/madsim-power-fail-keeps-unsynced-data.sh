#!/usr/bin/env bash
# madsim 0.2.34: `FsSim::power_fail` does nothing, although its documentation says that data that has not reached the
# disk is lost. Every write to a simulated file is immediately durable, with or without `sync_all`. A Raft node that
# never syncs its vote or its log therefore passes all power failure tests, but may lose both in a real power failure.
#
# Fix: none within madsim. Use another tool, or your own file type that discards unsynced data.
#
# Expected, from the documentation: the file is empty or missing after the failure. Observed: the file is intact.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name power .
echo 'madsim = "=0.2.34"' >> Cargo.toml
cat > src/main.rs <<'RUST'
use madsim::fs::{self, File, FsSim};
use madsim::runtime::{Handle, Runtime};

fn main() {
    let vote = Runtime::new().block_on(async {
        let simulation = Handle::current();
        let node = simulation.create_node().build();
        let write = node.spawn(async {
            let file = File::create("vote").await?;
            file.write_all_at(b"node 2 in term 7", 0).await // and no `sync_all`
        });
        write.await.unwrap().unwrap();
        simulation.kill(node.id());
        madsim::plugin::simulator::<FsSim>().power_fail(node.id());
        simulation.restart(node.id());
        simulation.get_node(node.id()).unwrap().spawn(fs::read("vote")).await.unwrap()
    });
    println!("{}", vote.map_or("nothing".into(), |vote| String::from_utf8(vote).unwrap()));
}
RUST
seen=$(RUSTFLAGS="--cfg madsim" cargo run --quiet 2> /dev/null)
echo "written without sync_all, and read after a power failure: $seen"
[ "$seen" = "node 2 in term 7" ]
