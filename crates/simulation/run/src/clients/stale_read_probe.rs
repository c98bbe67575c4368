//! A client that probes for stale reads. It runs on the same host as a node, and reads while that node is the leader.
//!
//! A leader may serve stale reads at the start of its term or after it has been deposed, but only a client that reads
//! at that time can observe them. Regular clients may be partitioned from the leader or use another node. The probe
//! reads as soon as its node becomes leader, and then backs off exponentially. Its reads are not part of the history.
//! Instead, `crates/simulation/checks/src/raft/read_index.rs` detects stale reads from the trace.

use crate::systems::client_protocol::ClientRequest;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::kv::{Command, Key, Op, RequestId};
use schism_trace::postcard_encoding::encode;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, MessageKind};
use std::time::Duration;

/// The initial interval between reads, and the interval at which leadership is polled.
const MIN_INTERVAL: Duration = Duration::from_millis(10);
/// The first session ID for probes. It is larger than those of all other clients.
const FIRST_SESSION: u64 = 1 << 32;

/// Returns a session ID that differs for each node and each restart, because it consists of the node and the time.
fn new_session(host: &Host) -> u64 {
    FIRST_SESSION + (u64::from(host.id().0) << 40) + host.now().as_millis()
}

/// Reads each key in turn from the node on `host` whenever it is the leader, until `until`. The interval between reads
/// doubles each time, up to `max_interval`, and starts again with each leadership.
pub(crate) async fn run(host: Host, keys: u32, max_interval: Duration, until: ScenarioTime) {
    let recorder = host.sim_state().recorder();
    let session = new_session(&host);
    let read_timeout = max_interval * 4;
    let mut sequence = 0;
    let mut interval = MIN_INTERVAL;

    while host.scenario_time() < until {
        host.sleep(interval).await;
        if !recorder.is_leader(host.id()) {
            interval = MIN_INTERVAL;
            continue;
        }

        sequence += 1;
        let request_id = RequestId { session, sequence };
        let key = Key(sequence as u32 % keys.max(1));
        host.record(EventKind::LocalRead { request_id, key });

        let request = ClientRequest {
            command: Command {
                request_id,
                op: Op::Get { key },
            },
        };
        let payload = encode(&request);
        // The response is ignored, because the trace records what the node acknowledges.
        let transport = host.transport();
        let call = transport.call_local(MessageKind::Request, payload);
        let _ = tokio::time::timeout(read_timeout, call).await;

        interval = (interval * 2).min(max_interval);
    }
}
