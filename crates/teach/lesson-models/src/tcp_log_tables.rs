//! Tables of the segments and state transitions that the TCP stacks of several hosts have logged.

use crate::evidence_tables::EvidenceTable;
use crate::tcp::events::{SocketId, TcpEvent, TcpLogEntry};
use crate::tcp::segment::Segment;
use schism_trace::time::TrueTime;
use std::collections::BTreeMap;

/// The TCP logs, by host name.
pub(crate) type TcpLogs = BTreeMap<String, Vec<TcpLogEntry>>;

/// One end of a connection.
pub(crate) struct ConnectionEnd<'a> {
    pub host: &'a str,
    pub id: SocketId,
}

impl ConnectionEnd<'_> {
    fn entries<'l>(&self, logs: &'l TcpLogs) -> impl Iterator<Item = &'l TcpLogEntry> {
        let log = logs.get(self.host).into_iter().flatten();
        log.filter(|entry| entry.id == self.id)
    }
}

/// Returns the end that received the SYN of `opener`, if any did.
fn find_peer<'l>(logs: &'l TcpLogs, opener: &ConnectionEnd<'_>) -> Option<ConnectionEnd<'l>> {
    let syn: Segment = opener.entries(logs).find_map(|entry| match entry.event {
        TcpEvent::Sent(segment) if segment.is_initial_syn() => Some(segment),
        _ => None,
    })?;

    for (host, log) in logs {
        if host == opener.host {
            continue;
        }
        for entry in log {
            if let TcpEvent::Received(segment) = entry.event
                && segment.from == syn.from
                && segment.seq == syn.seq
            {
                return Some(ConnectionEnd { host, id: entry.id });
            }
        }
    }
    None
}

/// The position of a row in a timeline.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RowKey {
    at: TrueTime,
    /// The index of the end. The opener comes first.
    end: usize,
}

/// The events at one end of a connection at one instant.
#[derive(Default)]
struct Row {
    received: Vec<String>,
    sent: Vec<String>,
    states: Vec<String>,
}

impl Row {
    fn add(&mut self, event: TcpEvent) {
        match event {
            TcpEvent::Received(segment) => self.received.push(segment.to_string()),
            TcpEvent::Sent(segment) => self.sent.push(segment.to_string()),
            TcpEvent::StateChanged(state) => self.states.push(state.to_string()),
            TcpEvent::Failed(failure) => self.states.push(format!("({failure})")),
        }
    }
}

/// Builds a connection's timeline, with a row for each time at which either end logged an event.
pub(crate) fn connection_timeline(title: &str, logs: &TcpLogs, opener: ConnectionEnd<'_>) -> EvidenceTable {
    let ends = match find_peer(logs, &opener) {
        Some(peer) => vec![opener, peer],
        None => vec![opener],
    };

    let mut rows: BTreeMap<RowKey, Row> = BTreeMap::new();
    for (index, end) in ends.iter().enumerate() {
        for entry in end.entries(logs) {
            let key = RowKey {
                at: entry.at,
                end: index,
            };
            rows.entry(key).or_default().add(entry.event);
        }
    }

    let mut table = EvidenceTable::new(title, &["ms", "host", "receives", "sends", "new state"]);
    let start = rows.keys().next().map_or(TrueTime::ZERO, |key| key.at);
    for (key, row) in rows {
        let elapsed = key.at - start;
        table.push_row([
            elapsed.as_millis().to_string(),
            ends[key.end].host.to_string(),
            row.received.join(", "),
            row.sent.join(", "),
            row.states.join(", "),
        ]);
    }
    table
}
