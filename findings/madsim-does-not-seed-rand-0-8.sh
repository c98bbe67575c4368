#!/usr/bin/env bash
# madsim 0.2.34: on Linux, `rand` 0.9 and 0.10 generate the same numbers in every simulation with the same seed, but
# `rand` 0.8 generates different ones, without any warning. The newer versions call the C library, which madsim
# intercepts, while 0.8 calls the kernel directly. A failure is therefore not reproducible if any crate in the
# simulation uses `rand` 0.8, as TiKV's Raft (raft 0.7.0) does for its election timeouts.
#
# Fix: use `rand` 0.9, or madsim's patched `getrandom` 0.2, as its README advises.
#
# Expected: the seed determines all of them. Observed: five runs give one distinct number with 0.9, one with 0.10 and
# five with 0.8.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name seeds .
cat >> Cargo.toml <<'TOML'
madsim = "=0.2.34"
rand_08 = { package = "rand", version = "=0.8.8" }
rand_09 = { package = "rand", version = "=0.9.5" }
rand_010 = { package = "rand", version = "=0.10.4" }
TOML
cat > src/main.rs <<'RUST'
use madsim::{runtime::Runtime, Config};

fn main() {
    let numbers = async { (rand_08::random::<u64>(), rand_09::random::<u64>(), rand_010::random::<u64>()) };
    let (old, new, newest) = Runtime::with_seed_and_config(1, Config::default()).block_on(numbers);
    println!("0.8 {old}\n0.9 {new}\n0.10 {newest}");
}
RUST
export RUSTFLAGS="--cfg madsim"
for _ in {1..5}; do cargo run --quiet 2> /dev/null; done > seen
numbers() { grep "^$1 " seen | sort -u | wc -l; }
echo "different numbers in 5 runs with one seed: rand 0.8: $(numbers 0.8), 0.9: $(numbers 0.9), 0.10: $(numbers 0.10)"
[ "$(numbers 0.8)" = 5 ] && [ "$(numbers 0.9)" = 1 ] && [ "$(numbers 0.10)" = 1 ]
