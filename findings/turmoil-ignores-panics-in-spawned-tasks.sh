#!/usr/bin/env bash
# turmoil 0.7.2: a simulation passes although a host's task has panicked, if the task was started with `tokio::spawn`
# and is never awaited. The panic ends the simulation only with `--cfg tokio_unstable`. Without that flag, a test suite
# passes even if assertions fail in its servers' connection handlers.
#
# Expected: `sim.run()` returns an error or panics. Observed: Ok(()) without the flag, and a panic with it.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name simulation .
cat >> Cargo.toml <<'TOML'
tokio = { version = "=1.47.1", features = ["rt", "time"] }
turmoil = "=0.7.2"
TOML
cat > src/main.rs <<'RUST'
use std::time::Duration;

fn main() {
    let mut sim = turmoil::Builder::new().build();
    sim.host("server", || async {
        tokio::spawn(async { panic!("the handler found something wrong") });
        std::future::pending().await
    });
    sim.client("client", async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        Ok(())
    });
    println!("the simulation returned {:?}", sim.run());
}
RUST
run() { RUSTFLAGS="$1" cargo run --quiet 2> /dev/null || echo "the simulation panics"; }
without=$(run "") && with=$(run "--cfg tokio_unstable")
echo "without the flag: $without"
echo "with --cfg tokio_unstable: $with"
[ "$without" = "the simulation returned Ok(())" ] && [ "$with" = "the simulation panics" ]
