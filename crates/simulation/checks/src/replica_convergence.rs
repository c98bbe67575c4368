//! Convergence check: after the final quiet period, every member holds the same state.
//!
//! Compares the `Final` events, one per node. A node without one did not respond and so has not converged. If no node
//! has one, the system does not expose its state and there is nothing to compare.

use super::finding::format_detail;
use super::{Certificate, CheckName, Finding, Violation};
use litemap::LiteMap;
use schism_trace::{EventKind, FieldDifference, HostId, HostSet, Trace};

/// Returns a violation if the final state of one of the `replicas` is missing, or differs from that of another.
pub fn check(trace: &Trace, replicas: HostSet) -> Option<Violation> {
    let mut states: LiteMap<HostId, u64> = LiteMap::new();
    for event in &trace.events {
        if let EventKind::Final { state } = event.kind {
            states.insert(event.host, state);
        }
    }
    if states.is_empty() {
        return None;
    }

    if let Some(node) = replicas.iter().find(|node| !states.contains_key(node)) {
        return Some(violation_at_end(trace, Divergence::Unreadable { node }, vec![node]));
    }

    let first = replicas.iter().next()?;
    let diverged = replicas.iter().find(|node| states[node] != states[&first])?;
    let finding = Divergence::DifferentStates {
        first,
        diverged,
        field: trace.states.find_difference(states[&first], states[&diverged]),
    };
    Some(violation_at_end(trace, finding, vec![first, diverged]))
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
    use schism_trace::time::ScenarioTime;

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
        check(&trace, trace.node_ids().collect()).map(|violation| violation.certificate)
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
