//! Exports a trace as a log with vector clocks, for ShiViz (bestchai.bitbucket.io/shiviz) and similar tools.
//!
//! Each event takes two lines. The first holds its description, and the second its host and vector clock. The file
//! starts with two header lines, which ShiViz reads on upload: the regex that parses events, and the delimiter between
//! executions (empty here). The regex is ShiViz's default, so the log can also be pasted into ShiViz.
//!
//! A host increments its own counter for each event, and the receiver of a message merges the clock that the sender had
//! when sending it. This is Lamport's happened-before relation (1978), in the form of Fidge and Mattern (1988).

use schism_core::trace::{EventKind, MessageId, Trace};
use schism_viewer::event_format::format_event;
use std::collections::BTreeMap;

/// The two header lines: the event regex and an empty execution delimiter.
const HEADER: &str = "(?<event>.*)\\n(?<host>\\S*) (?<clock>{.*})\n\n";

/// A vector clock, indexed by host.
type VectorClock = Vec<u64>;

/// Formats all events of a sorted trace with their vector clocks.
pub fn to_shiviz(trace: &Trace) -> String {
    let mut clocks: Vec<VectorClock> = vec![vec![0; trace.names.len()]; trace.names.len()];
    let mut sent: BTreeMap<MessageId, VectorClock> = BTreeMap::new();
    let mut text = HEADER.to_owned();
    for trace_event in &trace.events {
        let host_index = trace_event.host.index();
        if let EventKind::Deliver { message, .. } | EventKind::Discard { message, .. } = trace_event.kind
            && let Some(entries) = sent.get(&message)
        {
            clocks[host_index].iter_mut().zip(entries).for_each(|(local, remote)| *local = (*local).max(*remote));
        }
        clocks[host_index][host_index] += 1;
        if let EventKind::Send { message, .. } = trace_event.kind {
            sent.insert(message, clocks[host_index].clone());
        }
        let entries = clocks[host_index].iter().zip(&trace.names).filter(|(count, _)| **count > 0);
        let clock: Vec<String> = entries.map(|(count, name)| format!("\"{name}\":{count}")).collect();
        // Text from an external program may contain line terminators.
        let description = format_event(trace, trace_event).replace(['\n', '\r', '\u{2028}', '\u{2029}'], " ");
        text.push_str(&format!("{description}\n{} {{{}}}\n", trace.name(trace_event.host), clock.join(", ")));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_core::trace::{Event, HostId, MessageKind};

    #[test]
    fn receiver_merges_sender_clock_as_of_send() {
        let message = MessageId { host: HostId(1), number: 1 };
        let class = MessageKind::Vote;
        let steps = [
            (1, EventKind::Start),
            (1, EventKind::Send { to: HostId(2), message, class, cause: None, payload: 0 }),
            (1, EventKind::Pause),
            (2, EventKind::Start),
            (2, EventKind::Deliver { from: HostId(1), message, class }),
        ];
        let event = |(seq, (host, kind)): (usize, (u16, EventKind))| Event {
            t_ns: seq as u64,
            host: HostId(host),
            seq: seq as u32,
            kind,
        };
        let trace = Trace {
            names: ["world", "n1", "n2"].map(String::from).to_vec(),
            nodes: 2,
            events: steps.into_iter().enumerate().map(event).collect(),
            ..Trace::default()
        };
        let text = to_shiviz(&trace);
        assert_eq!(text.lines().take(2).collect::<Vec<_>>(), [r"(?<event>.*)\n(?<host>\S*) (?<clock>{.*})", ""]);
        let clocks: Vec<&str> = text.lines().skip(3).step_by(2).collect();
        assert_eq!(
            clocks,
            ["n1 {\"n1\":1}", "n1 {\"n1\":2}", "n1 {\"n1\":3}", "n2 {\"n2\":1}", "n2 {\"n1\":2, \"n2\":2}"]
        );
        assert_eq!(text.lines().nth(10), Some("0.000000 s n2 handles vote m1.1 from n1"));
    }
}
