#!/usr/bin/env bash
# redb 5.0.1: `ReadOnlyDatabase::open` rejects a file whose last writer did not drop its `Database`, although every
# commit in it is durable. This happens after a crash, after a clean exit through `std::process::exit`, and if the
# `Database` is in a `static`. The error is a misleading "Database repair aborted.". A tool that inspects the store of a
# crashed node therefore fails exactly when it is needed. The documentation mentions this for the error and for
# `open_read_only_with_backend`, but not for `open`.
#
# Fix: open the file once with `Database::open`, which modifies it. To preserve the original, open a copy.
#
# Expected: the file opens at its last commit, since redb files are always consistent. Observed: an error until a writer
# has opened it.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name store .
echo 'redb = "=5.0.1"' >> Cargo.toml
cat > src/main.rs <<'RUST'
use redb::{Database, ReadOnlyDatabase, ReadableDatabase, ReadableTableMetadata, TableDefinition};

const LOG: TableDefinition<u64, &str> = TableDefinition::new("log");

fn write(index: u64) -> Result<Database, redb::Error> {
    let database = Database::create("node.redb")?;
    let transaction = database.begin_write()?;
    transaction.open_table(LOG)?.insert(index, "a command")?;
    transaction.commit()?;
    Ok(database)
}

fn main() -> Result<(), redb::Error> {
    match std::env::args().nth(1).as_deref() {
        Some("write-and-drop") => drop(write(1)?),
        Some("write-and-exit") => {
            let _database = write(2)?;
            std::process::exit(0) // drops nothing
        }
        Some("open") => drop(Database::open("node.redb")?),
        _ => match ReadOnlyDatabase::open("node.redb") {
            Ok(database) => println!("entries: {}", database.begin_read()?.open_table(LOG)?.len()?),
            Err(error) => println!("{error}"),
        },
    }
    Ok(())
}
RUST
store() { cargo run --quiet -- "$1" 2> /dev/null; }
store write-and-drop && dropped=$(store read)
store write-and-exit && exited=$(store read)
store open && opened=$(store read)
echo "read-only after a drop: $dropped; after an exit: $exited; after opening it for writing: $opened"
[ "$dropped" = "entries: 1" ] && [ "$exited" = "Database repair aborted." ] && [ "$opened" = "entries: 2" ]
