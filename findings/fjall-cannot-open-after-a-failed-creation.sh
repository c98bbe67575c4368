#!/usr/bin/env bash
# fjall 3.1.14: if the creation of a database fails, as on a full disk, every later `open` of that directory fails too.
# Without its version marker, which is written last, fjall creates the database again, and finds the first journal in its way.
# A crash during a node's first start has the same effect, so the node never starts.
#
# Fix: create the database under another name, close it, and rename it.
#
# Expected: the second `open` creates the database, which never held data. Observed: it fails with `AlreadyExists`, and so
# does the third.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name finding .
echo 'fjall = "=3.1.14"' >> Cargo.toml
cat > src/main.rs <<'RUST'
fn main() {
    match fjall::Database::builder("database").open() {
        Ok(_) => println!("opened"),
        Err(fjall::Error::Io(error)) => println!("{:?}", error.kind()),
        Err(error) => println!("{error}"),
    }
}
RUST
CARGO_TARGET_DIR=target cargo build --quiet

# A limit on the size of files stands for a full disk.
first=$(trap '' XFSZ; ulimit -f 1024; target/debug/finding)
second=$(target/debug/finding)
third=$(target/debug/finding)

echo "with little space: $first; then: $second; again: $third"
[[ $first == FileTooLarge && $second == AlreadyExists && $third == AlreadyExists ]]
