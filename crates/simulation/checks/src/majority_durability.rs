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
use schism_trace::{Event, EventKind, HostId, HostSet, Trace};
use std::collections::BTreeMap;

/// A version of a key, ordered by counter and then by writer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    counter: u64,
    writer: RequestId,
}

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

        // The node either returned this version to a client, or stored it.
        let version = Version { counter, writer };
        let finding = if returned {
            let has_version = |node: &HostId| stored.get(&(key, *node)).is_some_and(|held| *held >= version);
            let holders: HostSet = trace.node_ids().filter(has_version).collect();
            check_majority(event, key, version, holders, trace.nodes)
        } else {
            let previous = stored.insert((key, event.host), version);
            previous.and_then(|previous| check_not_reverted(event, key, previous, version))
        };

        if let Some(finding) = finding {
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

/// Returns a violation unless the `holders` of a version that was returned to a client are a majority of `nodes`.
fn check_majority(
    event: &Event,
    key: Key,
    version: Version,
    holders: HostSet,
    nodes: usize,
) -> Option<VersionViolation> {
    if holders.len() * 2 > nodes {
        return None;
    }

    Some(VersionViolation::ReturnedEarly {
        node: event.host,
        counter: version.counter,
        key,
        writer: version.writer,
        time: Seconds(event.time),
        holders,
        nodes,
    })
}

fn check_not_reverted(event: &Event, key: Key, previous: Version, version: Version) -> Option<VersionViolation> {
    if version >= previous {
        return None;
    }

    Some(VersionViolation::Lost {
        node: event.host,
        counter: previous.counter,
        key,
        writer: previous.writer,
        time: Seconds(event.time),
    })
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
    use Action::{Returns, Stores};

    #[derive(Clone, Copy, PartialEq)]
    enum Action {
        Stores,
        Returns,
    }

    /// Checks `(node, action, counter)` steps on one key in a three-node cluster, and returns the violation message.
    fn violation_message(steps: &[(u16, Action, u64)]) -> Option<String> {
        let steps = (0..).zip(steps).map(|(time, &(node, action, counter))| {
            let kind = EventKind::Version {
                key: Key(1),
                counter,
                writer: RequestId {
                    session: 7,
                    sequence: counter,
                },
                returned: action == Returns,
            };
            (time, node, kind)
        });
        check(&crate::test_trace(3, steps)).map(|violation| violation.certificate.to_string())
    }

    #[test]
    fn response_requires_a_majority() {
        assert_eq!(
            violation_message(&[(1, Stores, 1), (2, Stores, 1), (3, Returns, 1)]),
            None
        );
        assert_eq!(
            violation_message(&[(1, Stores, 1), (2, Stores, 2), (3, Returns, 1)]),
            None,
            "a newer version also counts"
        );
        assert_eq!(
            violation_message(&[(1, Stores, 1), (2, Stores, 1), (2, Stores, 2), (3, Returns, 2)]).unwrap(),
            "n3 returned version 2 of k1, written by p7#2, to a client at 0.000 s, before a majority had stored it \
             (only n2 of the 3 nodes had)"
        );
        assert!(
            violation_message(&[(1, Stores, 1), (1, Stores, 1), (1, Returns, 1)]).is_some(),
            "a node counts once"
        );
    }

    #[test]
    fn node_must_not_revert_to_older_version() {
        assert!(violation_message(&[(1, Stores, 1), (1, Stores, 2), (1, Stores, 2)]).is_none());
        assert!(violation_message(&[(1, Stores, 2), (1, Stores, 1)]).is_some());
        assert!(
            violation_message(&[(1, Stores, 2), (2, Stores, 1)]).is_none(),
            "another node may be behind"
        );
    }
}
