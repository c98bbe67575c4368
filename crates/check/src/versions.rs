//! Versions: without a primary, what a client is answered is on the disks of a majority.
//!
//! Attiya, Bar-Noy and Dolev, "Sharing memory robustly in message-passing systems" (1995): a write is done once a majority has its
//! version, and a read stores at a majority what it returns. Any two majorities share a node, so the next read finds that version or
//! a newer one. An answer that is given earlier does harm only if the next read misses the nodes that have the version; this check
//! does not wait for that. Nor may a node forget: one that goes back to an older version was counted in majorities that are none now.

use super::{CheckName, Violation, seconds};
use schism_trace::kv::{Key, Tag};
use schism_trace::{HostId, HostSet, Trace, What};
use std::collections::BTreeMap;

/// The order of a key's versions.
type Version = (u64, Tag);

/// The first answer that no majority stands behind, or the first node that went back.
pub fn check(trace: &Trace) -> Option<Violation> {
    let mut kept: BTreeMap<(Key, HostId), Version> = BTreeMap::new();
    for event in &trace.events {
        let What::Version { key, counter, writer, answers } = event.what else { continue };
        let version = (counter, writer);
        if !answers {
            let before = kept.insert((key, event.host), version);
            if let Some((counter, writer)) = before.filter(|before| version < *before) {
                let sentence = format!(
                    "{} had version {counter} of {key} on its disk, by {writer}, and has an older one or none at {}",
                    event.host,
                    seconds(event.t_ns)
                );
                return Some(Violation::at(CheckName::VersionQuorum, event, &[event.host], &[], sentence));
            }
            continue;
        }
        let has = |node: &HostId| kept.get(&(key, *node)).is_some_and(|kept| *kept >= version);
        let holders: HostSet = trace.node_ids().filter(has).collect();
        if holders.len() * 2 <= trace.nodes {
            let on = if holders.is_empty() { "no node".to_owned() } else { format!("only {holders}") };
            let sentence = format!(
                "{} answered a client with version {counter} of {key}, by {writer}, at {}, when {on} of {} had it",
                event.host,
                seconds(event.t_ns),
                trace.nodes
            );
            return Some(Violation::at(CheckName::VersionQuorum, event, &[event.host], &[], sentence));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::Event;

    /// What is blamed if these nodes of three store, or answer with, these versions of one key.
    fn blame(steps: &[(u16, u64, bool)]) -> Option<String> {
        let events = steps.iter().enumerate().map(|(at, (node, counter, answers))| {
            let (key, writer) = (Key(1), Tag { session: 7, sequence: *counter });
            let what = What::Version { key, counter: *counter, writer, answers: *answers };
            Event { t_ns: at as u64, host: HostId(*node), seq: at as u32, what }
        });
        let trace = Trace { nodes: 3, events: events.collect(), ..Trace::default() };
        check(&trace).map(|violation| violation.certificate.sentence)
    }

    #[test]
    fn an_answer_needs_a_majority() {
        assert_eq!(blame(&[(1, 1, false), (2, 1, false), (3, 1, true)]), None);
        assert_eq!(blame(&[(1, 1, false), (2, 2, false), (3, 1, true)]), None, "a newer one is as good");
        assert_eq!(
            blame(&[(1, 1, false), (2, 1, false), (2, 2, false), (3, 2, true)]).unwrap(),
            "n3 answered a client with version 2 of k1, by p7#2, at 0.000 s, when only n2 of 3 had it"
        );
        assert!(blame(&[(1, 1, false), (1, 1, false), (1, 1, true)]).is_some(), "a node counts once");
    }

    #[test]
    fn no_node_goes_back() {
        assert!(blame(&[(1, 1, false), (1, 2, false), (1, 2, false)]).is_none());
        assert!(blame(&[(1, 2, false), (1, 1, false)]).is_some());
        assert!(blame(&[(1, 2, false), (2, 1, false)]).is_none(), "another node may be behind");
    }
}
