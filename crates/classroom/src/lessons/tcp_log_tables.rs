//! Tables of the segments and state transitions that the TCP stacks of several hosts have logged.

use super::evidence_tables::EvidenceTable;
use crate::tcp::events::{SocketId, TcpEvent, TcpLogEntry};
use crate::tcp::segment::Segment;
use std::collections::BTreeMap;

/// The TCP logs, by host name.
pub(crate) type TcpLogs = BTreeMap<String, Vec<TcpLogEntry>>;

/// The endpoints of one connection, starting with the one that opened it.
pub(crate) type ConnectionEndpoints = Vec<(String, SocketId)>;

/// Returns the endpoints of a connection opened by the host `opened_by`. If no host received the SYN, returns only the
/// endpoint that sent it.
pub(crate) fn find_endpoints(logs: &TcpLogs, opened_by: &str, id: SocketId) -> ConnectionEndpoints {
    let syn = |entry: &TcpLogEntry| match entry.event {
        TcpEvent::Sent(segment) if segment.is_initial_syn() => Some(segment),
        _ => None,
    };
    let opener_log = logs.get(opened_by).into_iter().flatten();
    let sent = opener_log.filter(|entry| entry.id == id).find_map(syn);
    let is_matching_syn = |entry: &&TcpLogEntry| match entry.event {
        TcpEvent::Received(segment) => {
            sent.is_some_and(|sent: Segment| (sent.from, sent.seq) == (segment.from, segment.seq))
        }
        _ => false,
    };
    let others = logs.iter().filter(|(name, _)| *name != opened_by);
    let other = others.filter_map(|(name, log)| Some((name.clone(), log.iter().find(is_matching_syn)?.id)));
    [(opened_by.to_string(), id)].into_iter().chain(other.take(1)).collect()
}

/// Builds a connection's timeline, with a row for each time at which either endpoint logged an event.
pub(crate) fn connection_timeline(title: &str, logs: &TcpLogs, endpoints: &ConnectionEndpoints) -> EvidenceTable {
    let mut table = EvidenceTable::new(title, &["ms", "host", "receives", "sends", "new state"]);
    let mut rows: BTreeMap<(u64, usize), [Vec<String>; 3]> = BTreeMap::new();
    for (endpoint, (name, id)) in endpoints.iter().enumerate() {
        for entry in logs.get(name).into_iter().flatten().filter(|entry| entry.id == *id) {
            let [received, sent, state] = rows.entry((entry.at_ns, endpoint)).or_default();
            match entry.event {
                TcpEvent::Received(segment) => received.push(segment.to_string()),
                TcpEvent::Sent(segment) => sent.push(segment.to_string()),
                TcpEvent::StateChanged(new_state) => state.push(new_state.to_string()),
                TcpEvent::Failed(failure) => state.push(format!("({failure})")),
            }
        }
    }
    let first_ns = rows.keys().next().map_or(0, |(at_ns, _)| *at_ns);
    for ((at_ns, endpoint), cells) in rows {
        let ms = ((at_ns - first_ns) / 1_000_000).to_string();
        let cells = cells.map(|items| items.join(", "));
        table.push_row([ms, endpoints[endpoint].0.clone()].into_iter().chain(cells));
    }
    table
}
