#!/usr/bin/env bash
# futures 0.3.34: `select!` is documented to choose randomly among ready branches. It does, but its generator has the
# same seed in every process. A program's first choices are therefore always the same, and running a test suite a
# thousand times never exercises the other branch.
#
# Expected: a different order in each process, as with tokio's `select!`. Observed: the same order in ten processes.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name choices .
cat >> Cargo.toml <<'TOML'
futures = "=0.3.34"
tokio = { version = "=1.47.1", features = ["macros", "rt"] }
TOML
cat > src/main.rs <<'RUST'
use futures::future::ready;

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let (mut futures, mut tokio) = (String::new(), String::new());
    for _ in 0..20 {
        let (mut a, mut b) = (ready('a'), ready('b'));
        futures.push(futures::select! { won = a => won, won = b => won });
        tokio.push(tokio::select! { won = ready('a') => won, won = ready('b') => won });
    }
    println!("futures {futures}\ntokio {tokio}");
}
RUST
cargo build --quiet
for _ in {1..10}; do ./target/debug/choices; done > seen
orders() { grep "^$1" seen | sort -u | wc -l; }
echo "futures: $(orders futures) order in 10 processes: $(grep -m 1 ^futures seen)"
echo "tokio: $(orders tokio) orders"
[ "$(orders futures)" = 1 ] && [ "$(orders tokio)" -gt 1 ]
