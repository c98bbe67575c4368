//! Election safety for systems that report only their roles: a term has at most one leader (Raft paper, section 5.2).
//!
//! Each key scope has its own terms. Term 0 is exempt, because services that have no terms report it. A trace with
//! votes or applied entries is left to [`crate::raft`]: openraft and Paxos order leaders by number and node, so two of
//! them may share a number.

use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{EventKind, HostId, Role, Trace};
use std::collections::BTreeMap;

/// Returns a violation for the first term in which two nodes reported that they were leader, at any times.
pub fn check(trace: &Trace) -> Option<Violation> {
    // Such a trace is left to the Raft checks, which allow for leaders that share a term.
    let has_raft_events = trace
        .events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Vote { .. } | EventKind::ApplyEntry { .. }));
    if has_raft_events {
        return None;
    }

    let mut first_claims = BTreeMap::new();
    for event in &trace.events {
        // Term 0 is exempt, because services without terms report it.
        let EventKind::Role {
            role: Role::Leader,
            scope,
            term: term @ 1..,
        } = event.kind
        else {
            continue;
        };
        let first = *first_claims.entry((scope, term)).or_insert(event);
        if first.host == event.host {
            continue;
        }

        let finding = TwoLeaders {
            term,
            first_node: first.host,
            first_time: Seconds(first.time),
            node: event.host,
            time: Seconds(event.time),
        };
        return Some(Violation::from_event(
            CheckName::ElectionSafety,
            event,
            &[first.host, event.host],
            &[term, term],
            finding,
        ));
    }
    None
}

/// Two nodes that claimed the same term.
#[derive(Debug, thiserror::Error)]
#[error(
    "term {term} has two leaders: {first_node} (at {first_time}) and {node} (at {time}); if the system has no \
     terms, or lets leaders share one, report term 0"
)]
struct TwoLeaders {
    term: u64,
    first_node: HostId,
    first_time: Seconds,
    node: HostId,
    time: Seconds,
}

impl Finding for TwoLeaders {}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{HostId, KeyScope};

    fn is_violated(steps: &[(u16, EventKind)]) -> bool {
        check(&crate::test_trace(3, steps.iter().map(|&(node, kind)| (0, node, kind)))).is_some()
    }

    fn leader(scope: KeyScope, term: u64) -> EventKind {
        EventKind::Role {
            role: Role::Leader,
            scope,
            term,
        }
    }

    #[test]
    fn two_leaders_of_one_term_and_scope_are_a_violation() {
        for claim in [leader(KeyScope::All, 7), leader(KeyScope::Shard(1), 7)] {
            assert!(is_violated(&[(1, claim), (2, claim)]));
            assert!(
                is_violated(&[(1, claim), (1, EventKind::Crash), (2, claim)]),
                "the tenures need not overlap"
            );
            assert!(!is_violated(&[(1, claim), (1, EventKind::Crash), (1, claim)]));
        }
    }

    #[test]
    fn other_terms_and_scopes_and_services_without_terms_pass() {
        let claim = leader(KeyScope::All, 7);
        assert!(!is_violated(&[(1, claim), (2, leader(KeyScope::All, 8))]));
        assert!(!is_violated(&[
            (1, leader(KeyScope::Shard(0), 7)),
            (2, leader(KeyScope::Shard(1), 7))
        ]));
        assert!(!is_violated(&[
            (1, leader(KeyScope::All, 0)),
            (2, leader(KeyScope::All, 0))
        ]));

        let vote = EventKind::Vote {
            term: 7,
            candidate: HostId(1),
            committed: true,
        };
        assert!(!is_violated(&[(1, vote), (1, claim), (2, claim)]));
    }
}
