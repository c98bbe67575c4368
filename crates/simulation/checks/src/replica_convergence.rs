//! Convergence check: after the final quiet period, every member holds the same state.
//!
//! Compares the `Final` events, one per node. A node without one did not respond and so has not converged. If no node
//! has one, the system does not expose its state and there is nothing to compare.
//!
//! A delayed or duplicated membership request may remove a node after a newer request added it back. Such a node is not
//! required to converge.

use super::finding::format_detail;
use super::{Certificate, CheckName, Finding, Violation, members_at};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, FieldDifference, HostId, HostSet, MessageKind, Trace};

/// Returns a violation if a node's final state is missing or differs from that of another node. The `excused` nodes
/// are not compared.
pub fn check(trace: &Trace, excused: HostSet) -> Option<Violation> {
    let mut states: LiteMap<HostId, u64> = LiteMap::new();
    for event in &trace.events {
        if let EventKind::Final { state } = event.kind {
            states.insert(event.host, state);
        }
    }
    if states.is_empty() {
        return None;
    }

    let required = required_nodes(trace, excused);
    if let Some(&node) = required.iter().find(|node| !states.contains_key(*node)) {
        return Some(violation_at_end(trace, Divergence::Unreadable { node }, vec![node]));
    }

    let first = *required.first()?;
    let diverged = required.into_iter().find(|node| states[node] != states[&first])?;
    let finding = Divergence::DifferentStates {
        first,
        diverged,
        field: trace.states.find_difference(states[&first], states[&diverged]),
    };
    Some(violation_at_end(trace, finding, vec![first, diverged]))
}

/// Returns the nodes that must converge.
fn required_nodes(trace: &Trace, excused: HostSet) -> Vec<HostId> {
    // A stale request may have removed a node for good, so only the final members must then converge.
    let mut required: Vec<HostId> = if has_stale_membership_request(trace) {
        members_at(trace, ScenarioTime::NEVER).collect()
    } else {
        trace.node_ids().collect()
    };
    required.retain(|node| !excused.contains(*node));
    required
}

fn violation_at_end(trace: &Trace, finding: Divergence, nodes: Vec<HostId>) -> Violation {
    let at = trace.events.last().map(|event| event.time);
    Violation {
        check: CheckName::Convergence,
        certificate: Certificate {
            finding: finding.into(),
            nodes,
            at,
            ..Default::default()
        },
    }
}

/// Returns `true` if a membership request was delivered twice or after a newer one.
fn has_stale_membership_request(trace: &Trace) -> bool {
    let requests = trace.events.iter().filter_map(|event| match event.kind {
        EventKind::Deliver {
            message,
            class: MessageKind::Members,
            ..
        } => Some(message),
        _ => None,
    });
    !requests.is_sorted_by(|previous, next| previous < next)
}

/// A replica that has not converged.
#[derive(Debug, thiserror::Error)]
enum Divergence {
    #[error("{node} could not be read at the end of the run")]
    Unreadable { node: HostId },
    #[error("{first} and {diverged} hold different states at the end of the run{}", format_detail(.field))]
    DifferentStates {
        first: HostId,
        diverged: HostId,
        field: Option<FieldDifference>,
    },
}

impl Finding for Divergence {}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{LogPosition, MessageId};

    const N1: u16 = 1;
    const N2: u16 = 2;
    const N3: u16 = 3;
    const NODE_COUNT: usize = 3;
    const STATE_A: u64 = 7;
    const STATE_B: u64 = 8;
    /// The time of every event.
    const TIME_NS: u64 = 1;

    fn certificate(states: &[(u16, u64)]) -> Option<Certificate> {
        let steps = states
            .iter()
            .map(|&(host, state)| (TIME_NS, host, EventKind::Final { state }));
        let trace = crate::test_trace(NODE_COUNT, steps);
        check(&trace, HostSet::EMPTY).map(|violation| violation.certificate)
    }

    #[test]
    fn node_removed_by_stale_request_need_not_converge() {
        let removal_of_n3 = EventKind::Members {
            at: LogPosition {
                term: 1,
                leader: HostId(1),
                index: 2,
            },
            voters: [N1, N2].map(HostId).into_iter().collect(),
            joint: HostSet::EMPTY,
            learners: HostSet::EMPTY,
        };
        let request = |number| EventKind::Deliver {
            from: HostId(4),
            message: MessageId {
                host: HostId(4),
                number,
            },
            class: MessageKind::Members,
        };
        let older_request = request(1);
        let newer_request = request(2);

        // n1 receives two membership requests and removes n3, which ends in a different state.
        let is_violated = |first_request, second_request| {
            let steps = [
                (TIME_NS, N1, first_request),
                (TIME_NS, N1, second_request),
                (TIME_NS, N1, removal_of_n3),
                (TIME_NS, N1, EventKind::Final { state: 0 }),
                (TIME_NS, N2, EventKind::Final { state: 0 }),
                (TIME_NS, N3, EventKind::Final { state: 1 }),
            ];
            check(&crate::test_trace(NODE_COUNT, steps), HostSet::EMPTY).is_some()
        };

        assert!(is_violated(older_request, newer_request), "no request was stale");
        assert!(!is_violated(newer_request, older_request), "a request was late");
        assert!(!is_violated(older_request, older_request), "a request was duplicated");
    }

    /// Returns the nodes named in the violation.
    fn reported_nodes(states: &[(u16, u64)]) -> Option<Vec<u16>> {
        certificate(states).map(|certificate| certificate.nodes.iter().map(|node| node.0).collect())
    }

    #[test]
    fn every_node_must_report_the_same_state() {
        assert_eq!(reported_nodes(&[(N1, STATE_A), (N2, STATE_A), (N3, STATE_A)]), None);
        assert_eq!(
            reported_nodes(&[(N1, STATE_A), (N2, STATE_B), (N3, STATE_A), (N2, STATE_A)]),
            None,
            "the last report counts"
        );
        assert_eq!(
            reported_nodes(&[(N1, STATE_A), (N2, STATE_A), (N3, STATE_B)]),
            Some(vec![N1, N3])
        );
        assert_eq!(
            reported_nodes(&[(N1, STATE_A), (N3, STATE_A)]),
            Some(vec![N2]),
            "a missing state is a violation"
        );
        assert_eq!(reported_nodes(&[]), None, "the system does not expose its state");
    }

    #[test]
    fn certificate_names_the_diverged_nodes_and_the_time() {
        let Certificate { finding, at, .. } = certificate(&[(N1, STATE_A), (N2, STATE_A), (N3, STATE_B)]).unwrap();
        assert_eq!(
            finding.to_string(),
            "n1 and n3 hold different states at the end of the run"
        );
        assert_eq!(at, Some(ScenarioTime::from_nanos(TIME_NS)));
    }
}
