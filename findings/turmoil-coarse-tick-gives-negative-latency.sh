#!/usr/bin/env bash
# turmoil 0.7.2: with a 10 ms tick, which makes a simulation ten times faster, messages arrive before they were sent
# according to turmoil's own clock (`sim_elapsed`). Hosts take turns running a whole tick, and the default minimum
# latency is 0 ms. This invalidates any test that compares times across hosts, such as a lease or linearizability check.
#
# Fix: set the minimum latency to one tick.
#
# Expected: a coarse tick makes latencies less precise but never negative. Observed: some messages arrive up to 9 ms
# early.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name early .
cat >> Cargo.toml <<'TOML'
tokio = { version = "=1.47.1", features = ["rt", "time"] }
turmoil = "=0.7.2"
TOML
cat > src/main.rs <<'RUST'
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::Arc;
use std::time::Duration;
use turmoil::net::UdpSocket;

/// Returns the lowest latency among a thousand datagrams, in milliseconds.
fn shortest(min_latency_ms: u64) -> i64 {
    let ms = || turmoil::sim_elapsed().unwrap().as_millis() as i64;
    let mut builder = turmoil::Builder::new();
    builder.tick_duration(Duration::from_millis(10)).rng_seed(1).simulation_duration(Duration::from_secs(60));
    builder.min_message_latency(Duration::from_millis(min_latency_ms));
    let (mut sim, shortest) = (builder.build(), Arc::new(AtomicI64::new(i64::MAX)));
    sim.client("sender", async move {
        let socket = UdpSocket::bind("0.0.0.0:1").await?;
        for _ in 0..1000 {
            tokio::time::sleep(Duration::from_millis(7)).await;
            socket.send_to(&ms().to_be_bytes(), "receiver:1").await?;
        }
        Ok(())
    });
    let seen = shortest.clone();
    sim.host("receiver", move || {
        let seen = seen.clone();
        async move {
            let (socket, mut sent) = (UdpSocket::bind("0.0.0.0:1").await?, [0; 8]);
            loop {
                socket.recv_from(&mut sent).await?;
                seen.fetch_min(ms() - i64::from_be_bytes(sent), Ordering::Relaxed);
            }
        }
    });
    sim.run().unwrap();
    shortest.load(Ordering::Relaxed)
}

fn main() {
    println!("{} {}", shortest(0), shortest(10));
}
RUST
read -r default fixed < <(cargo run --quiet 2> /dev/null)
echo "the fastest of 1000 datagrams took $default ms; with a minimum latency of one tick $fixed ms"
[ "$default" -lt 0 ] && [ "$fixed" -ge 0 ]
