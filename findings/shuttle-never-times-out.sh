#!/usr/bin/env bash
# shuttle 0.9.12 and loom 0.7.3: a wait with a timeout never times out. Both explore thread interleavings, but
# `Condvar::wait_timeout` times out in none of them. A node that starts an election when no heartbeat arrives never
# starts one in such a test, so its election bugs are not found. If no heartbeat is ever sent, the test fails with a
# deadlock that the real program does not have. The documentation of both crates says that the method times out.
#
# Fix: model the timeout as a separate thread that sets a flag and notifies.
#
# Expected: each interleaving is explored with and without the timeout. Observed: no timeout in 10000 shuttle runs or in
# any loom run.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
cargo init --quiet --name heartbeat .
cat >> Cargo.toml <<'TOML'
loom = "=0.7.3"
shuttle = "=0.9.12"
TOML
cat > src/main.rs <<'RUST'
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

/// A follower waits for a heartbeat for 1 ms, while another thread sends it. Counts the arrivals and the timeouts.
macro_rules! follower {
    ($checker:ident, $seen:expr) => {{
        use $checker::{sync::{Arc, Condvar, Mutex}, thread};
        let heartbeat = Arc::new((Mutex::new(false), Condvar::new()));
        let leader = heartbeat.clone();
        let leader = thread::spawn(move || {
            *leader.0.lock().unwrap() = true;
            leader.1.notify_all();
        });
        let mut arrived = heartbeat.0.lock().unwrap();
        let mut late = false;
        while !*arrived && !late {
            let (guard, result) = heartbeat.1.wait_timeout(arrived, Duration::from_millis(1)).unwrap();
            (arrived, late) = (guard, result.timed_out());
        }
        $seen[usize::from(late)].fetch_add(1, Relaxed);
        drop(arrived);
        leader.join().unwrap();
    }};
}

fn main() {
    static SHUTTLE: [AtomicU32; 2] = [const { AtomicU32::new(0) }; 2];
    static LOOM: [AtomicU32; 2] = [const { AtomicU32::new(0) }; 2];
    shuttle::check_random(|| follower!(shuttle, SHUTTLE), 10_000);
    loom::model(|| follower!(loom, LOOM));
    println!("shuttle {SHUTTLE:?}, loom {LOOM:?}");
}
RUST
seen=$(cargo run --quiet 2> /dev/null)
echo "[heartbeats received, timeouts]: $seen"
[[ "$seen" =~ ^shuttle\ \[10000,\ 0\],\ loom\ \[[1-9][0-9]*,\ 0\]$ ]]
