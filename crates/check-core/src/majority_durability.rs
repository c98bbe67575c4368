//! Version quorum check: in a leaderless system, every version returned to a client is durable on a majority.
//!
//! In the algorithm of Attiya, Bar-Noy and Dolev ("Sharing memory robustly in message-passing systems", 1995), a write
//! completes once a majority has stored its version, and a read writes its result back to a majority. Any two
//! majorities intersect, so the next read finds that version or a newer one.
//!
//! The check reports any response that is sent before a majority has stored the version, even if no later read is
//! affected. It also reports a node that reverts to an older version, because earlier majorities may have depended on
//! that node.

use super::{CheckName, Finding, Seconds, Violation};
use schism_trace::kv::{Key, RequestId};
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::collections::BTreeMap;

/// A version of a key, ordered by counter and then by writer.
type Version = (u64, RequestId);

/// Returns a violation for the first response whose version is not on a majority, or for the first node that reverts to
/// an older version.
pub fn check(trace: &Trace) -> Option<Violation> {
    let mut stored: BTreeMap<(Key, HostId), Version> = BTreeMap::new();
    for event in &trace.events {
        if event.kind == EventKind::Wipe {
            stored.retain(|(_, node), _| *node != event.host);
        }
        let EventKind::Version {
            key,
            counter,
            writer,
            returned,
        } = event.kind
        else {
            continue;
        };
        let version = (counter, writer);
        if !returned {
            let previous = stored.insert((key, event.host), version);
            if let Some((counter, writer)) = previous.filter(|previous| version < *previous) {
                let finding = VersionViolation::Lost {
                    node: event.host,
                    counter,
                    key,
                    writer,
                    time: Seconds(event.t_ns),
                };
                return Some(Violation::from_event(
                    CheckName::VersionQuorum,
                    event,
                    &[event.host],
                    &[],
                    finding,
                ));
            }
            continue;
        }
        let has_version = |node: &HostId| stored.get(&(key, *node)).is_some_and(|stored| *stored >= version);
        let holders: HostSet = trace.node_ids().filter(has_version).collect();
        if holders.len() * 2 <= trace.nodes {
            let finding = VersionViolation::ReturnedEarly {
                node: event.host,
                counter,
                key,
                writer,
                time: Seconds(event.t_ns),
                holders,
                nodes: trace.nodes,
            };
            return Some(Violation::from_event(
                CheckName::VersionQuorum,
                event,
                &[event.host],
                &[],
                finding,
            ));
        }
    }
    None
}

/// A version that is not durable.
#[derive(Debug, thiserror::Error)]
enum VersionViolation {
    #[error(
        "{node} lost version {counter} of {key}, written by {writer}: it had stored that version, but has an older \
         one or none at {time}"
    )]
    Lost {
        node: HostId,
        counter: u64,
        key: Key,
        writer: RequestId,
        time: Seconds,
    },
    #[error(
        "{node} returned version {counter} of {key}, written by {writer}, to a client at {time}, before a majority \
         had stored it ({} of the {nodes} nodes had)",
        if .holders.is_empty() { "no node".to_owned() } else { format!("only {holders}") }
    )]
    ReturnedEarly {
        node: HostId,
        counter: u64,
        key: Key,
        writer: RequestId,
        time: Seconds,
        holders: HostSet,
        nodes: usize,
    },
}

impl Finding for VersionViolation {}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::Event;

    /// Checks `(node, counter, is_response)` steps on one key in a three-node cluster, and returns the violation
    /// message.
    fn violation_message(steps: &[(u16, u64, bool)]) -> Option<String> {
        let events = steps.iter().enumerate().map(|(at, (node, counter, answers))| {
            let (key, writer) = (
                Key(1),
                RequestId {
                    session: 7,
                    sequence: *counter,
                },
            );
            let kind = EventKind::Version {
                key,
                counter: *counter,
                writer,
                returned: *answers,
            };
            Event {
                t_ns: at as u64,
                host: HostId(*node),
                seq: at as u32,
                kind,
            }
        });
        let trace = Trace {
            nodes: 3,
            events: events.collect(),
            ..Trace::default()
        };
        check(&trace).map(|violation| violation.certificate.to_string())
    }

    #[test]
    fn response_requires_a_majority() {
        assert_eq!(violation_message(&[(1, 1, false), (2, 1, false), (3, 1, true)]), None);
        assert_eq!(
            violation_message(&[(1, 1, false), (2, 2, false), (3, 1, true)]),
            None,
            "a newer version also counts"
        );
        assert_eq!(
            violation_message(&[(1, 1, false), (2, 1, false), (2, 2, false), (3, 2, true)]).unwrap(),
            "n3 returned version 2 of k1, written by p7#2, to a client at 0.000 s, before a majority had stored it (only n2 of the 3 nodes had)"
        );
        assert!(
            violation_message(&[(1, 1, false), (1, 1, false), (1, 1, true)]).is_some(),
            "a node counts once"
        );
    }

    #[test]
    fn node_must_not_revert_to_older_version() {
        assert!(violation_message(&[(1, 1, false), (1, 2, false), (1, 2, false)]).is_none());
        assert!(violation_message(&[(1, 2, false), (1, 1, false)]).is_some());
        assert!(
            violation_message(&[(1, 2, false), (2, 1, false)]).is_none(),
            "another node may be behind"
        );
    }
}
