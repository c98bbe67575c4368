//! A client on a node's own machine, which reads there while the node is primary.
//!
//! What a leader does wrong in the first moments of its term, or after it was deposed and does not know, shows only to a client
//! that asks it then. Other clients may be cut off from it, or ask somebody else. This one asks at once when the node becomes
//! primary, and then with ever longer pauses. Its reads are not in the history, as it is not the clients' load: the events of a
//! trace say whether they were old (`crates/check/src/raft/read_index.rs`).

use crate::host::Host;
use crate::kv::{Command, Key, Op, Tag};
use crate::systems::protocol::Request;
use crate::trace::encoding::encode;
use crate::trace::{MessageKind, What};
use std::time::Duration;

/// The first pause between two reads, and how often it is looked whether the node has become primary.
const SHORTEST: Duration = Duration::from_millis(10);
/// The sessions of these clients begin here, above those of all others.
const SESSIONS: u64 = 1 << 32;

/// Reads one of `keys` after the other at the node on `host`, until `until_ns`. Pauses double up to `longest`.
pub(crate) async fn read(host: Host, keys: u32, longest: Duration, until_ns: u64) {
    let recorder = host.fabric().recorder();
    // Each process has a session of its own.
    let session = SESSIONS + (u64::from(host.id().0) << 40) + host.now_ns() / 1_000_000;
    let (mut sequence, mut pause) = (0, SHORTEST);
    while host.now_ns() < until_ns {
        host.sleep(pause).await;
        if !recorder.is_primary(host.id()) {
            pause = SHORTEST;
            continue;
        }
        sequence += 1;
        let (tag, key) = (Tag { session, sequence }, Key(sequence as u32 % keys.max(1)));
        host.record(What::Ask { tag, key });
        let request = Request { command: Command { tag, op: Op::Get { key } } };
        let payload = encode(&request);
        // Whether it is answered does not matter here: what the node acknowledges is in the trace.
        let transport = host.transport();
        drop(tokio::time::timeout(longest * 4, transport.ask_here(MessageKind::Request, payload)).await);
        pause = (pause * 2).min(longest);
    }
}
