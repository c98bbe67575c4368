#!/usr/bin/env bash
# turmoil 0.7.2: `fail_rate(0.01)` can lose 17% of datagrams. Each failure also drops everything in flight between the
# two hosts, in both directions. The documentation calls it the message failure rate and does not mention this. The more
# a program sends, the more it loses, so a Raft test with 1% loss is really a test with outages, and a comparison of
# protocols penalizes the one that sends more.
#
# Fix: use short latencies (`max_message_latency`), or drop messages in your own code.
#
# Expected: about 100 of 10000 datagrams are lost. Observed: 1669, or 101 with a maximum latency of 1 ms.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name losses .
cat >> Cargo.toml <<'TOML'
tokio = { version = "=1.47.1", features = ["rt", "time"] }
turmoil = "=0.7.2"
TOML
cat > src/main.rs <<'RUST'
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;
use turmoil::net::UdpSocket;

/// Sends 10000 datagrams, one per millisecond, with the given maximum latency. Returns the number lost.
fn lost(max_latency_ms: u64) -> u64 {
    let mut builder = turmoil::Builder::new();
    builder.fail_rate(0.01).rng_seed(1).simulation_duration(Duration::from_secs(60));
    builder.max_message_latency(Duration::from_millis(max_latency_ms));
    let (mut sim, arrived) = (builder.build(), Arc::new(AtomicU64::new(0)));
    let seen = arrived.clone();
    sim.host("receiver", move || {
        let seen = seen.clone();
        async move {
            let socket = UdpSocket::bind("0.0.0.0:1").await?;
            while socket.recv_from(&mut [0]).await.is_ok() {
                seen.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        }
    });
    sim.client("sender", async move {
        let socket = UdpSocket::bind("0.0.0.0:1").await?;
        for _ in 0..10_000 {
            socket.send_to(&[0], "receiver:1").await?;
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(())
    });
    sim.run().unwrap();
    10_000 - arrived.load(Ordering::Relaxed)
}

fn main() {
    println!("{} {}", lost(100), lost(1));
}
RUST
read -r default short < <(cargo run --quiet 2> /dev/null)
echo "lost of 10000 datagrams: $default with the default latency of up to 100 ms, $short with at most 1 ms"
[ "$default" -gt 1000 ] && [ "$short" -lt 200 ]
