#!/usr/bin/env bash
# LMDB, through heed 0.23.1: deletions can fail in a full store. A deletion writes new copies of the pages that it
# changes, and the old pages are freed only after the commit. A Raft node whose log has reached `map_size` therefore
# cannot purge the half that a snapshot has made obsolete, even after a restart. With one transaction per entry, the
# second deletion fails.
#
# Fix: enlarge the map (with `resize`, or `map_size` at the next start) before purging, or purge well before the map is
# full.
#
# Expected: only `put` needs space, so `delete_range` of half the log succeeds. Observed: MDB_MAP_FULL.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name log .
echo 'heed = "=0.23.1"' >> Cargo.toml
cat > src/main.rs <<'RUST'
use heed::{byteorder::BE, types::*, CommitOrAbort, EnvOpenOptions};

/// Arguments: MAP_MIB [BATCH]. Appends entries until the map is full or, given BATCH, purges 1500 entries in batches of that size.
fn main() -> heed::Result<()> {
    let numbers: Vec<u64> = std::env::args().skip(1).map(|number| number.parse().unwrap()).collect();
    let env = unsafe { EnvOpenOptions::new().map_size((numbers[0] as usize) << 20).open(".")? };
    let log = env.create_databases_and_commit(env.write_txn()?, |opener, transaction| {
        opener.create_database::<U64<BE>, Bytes>(transaction, None).map(CommitOrAbort::<_, ()>::Commit)
    })?;
    let log = log.unwrap_commit();
    if let Some(step) = numbers.get(1) {
        for index in (0..1500).step_by(*step as usize) {
            let mut transaction = env.write_txn()?;
            if let Err(error) = log.delete_range(&mut transaction, &(index..index + step)).and_then(|_| transaction.commit()) {
                println!("{index} purged, then {error}");
                return Ok(());
            }
        }
        println!("purged");
        return Ok(());
    }
    for index in 0.. {
        let mut transaction = env.write_txn()?;
        if log.put(&mut transaction, &index, &[0; 1000]).and_then(|_| transaction.commit()).is_err() {
            println!("{index}");
            break;
        }
    }
    Ok(())
}
RUST
store() { cargo run --quiet -- "$@" 2> /dev/null; }
entries=$(store 4) && cp data.mdb full.mdb && at_once=$(store 4 1500) && one_by_one=$(store 4 1)
cp full.mdb data.mdb && larger=$(store 5 1500)
echo "full after $entries entries. Half of them at once: $at_once. One by one: $one_by_one. At once in a larger map: $larger"
[ "$entries" -gt 1500 ] && [[ "$at_once" = "0 purged, then MDB_MAP_FULL"* ]] && [[ "$one_by_one" = "1 purged, then MDB_MAP_FULL"* ]]
[ "$larger" = purged ]
