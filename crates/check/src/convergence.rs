//! Convergence: at the end, after the quiet period, every member holds the same state.
//!
//! Compares the `Final` events, one per node. A node without one did not answer, so it has not converged. If no node
//! has one, the system's state cannot be seen and there is nothing to compare.
//!
//! A cluster whose administrator was overtaken by a request of its own, late or doubled, may have removed a node after a newer
//! request had brought it back. Nobody owes anything to such a node.

use super::{Certificate, CheckName, Violation, members};
use schism_trace::{HostId, MessageKind, Trace, What};
use std::collections::BTreeMap;

/// The violation, if the nodes' last reported states are not all there and all equal.
pub fn check(trace: &Trace) -> Option<Violation> {
    let mut states: BTreeMap<HostId, u64> = BTreeMap::new();
    for event in &trace.events {
        if let What::Final { state } = event.what {
            states.insert(event.host, state);
        }
    }
    let owed: Vec<HostId> =
        if has_late_request(trace) { members(trace, u64::MAX).collect() } else { trace.node_ids().collect() };
    let first = *owed.first().filter(|_| !states.is_empty())?;
    let (sentence, nodes) = match owed.iter().copied().find(|node| !states.contains_key(node)) {
        Some(silent) => (format!("{silent} could not be read at the end of the run"), vec![silent]),
        None => {
            let differs = owed.into_iter().find(|node| states[node] != states[&first])?;
            (format!("{first} and {differs} hold different states at the end of the run"), vec![first, differs])
        }
    };
    let at_ns = trace.events.last().map(|event| event.t_ns);
    Some(Violation {
        check: CheckName::Convergence,
        certificate: Certificate { sentence, nodes, at_ns, ..Default::default() },
    })
}

/// Whether a node got an administrator's request after a newer one, or twice.
fn has_late_request(trace: &Trace) -> bool {
    let requests = trace.events.iter().filter_map(|event| match event.what {
        What::Deliver { message, class: MessageKind::Members, .. } => Some(message),
        _ => None,
    });
    !requests.is_sorted_by(|one, next| one < next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{Event, HostSet, LogPosition, MessageId};

    fn found(states: &[(u16, u64)]) -> Option<Certificate> {
        let event = |(seq, (host, state)): (usize, &(u16, u64))| Event {
            t_ns: 1,
            host: HostId(*host),
            seq: seq as u32,
            what: What::Final { state: *state },
        };
        let trace = Trace {
            names: Vec::new(),
            nodes: 3,
            events: states.iter().enumerate().map(event).collect(),
            ..Trace::default()
        };
        check(&trace).map(|violation| violation.certificate)
    }

    #[test]
    fn a_node_that_a_late_request_removed_is_owed_nothing() {
        let members = What::Members {
            at: LogPosition { term: 1, leader: HostId(1), index: 2 },
            voters: [1, 2].map(HostId).into_iter().collect(),
            joint: HostSet::EMPTY,
            learners: HostSet::EMPTY,
        };
        let ends = [1, 2, 3].map(|node| (node, What::Final { state: u64::from(node / 3) }));
        let found = |requests: [u32; 2]| {
            let asked = requests.map(|number| {
                let message = MessageId { host: HostId(4), number };
                (1, What::Deliver { from: HostId(4), message, class: MessageKind::Members })
            });
            let event = |(host, what)| Event { t_ns: 1, host: HostId(host), seq: 0, what };
            let events = asked.into_iter().chain([(1, members)]).chain(ends).map(event).collect();
            check(&Trace { nodes: 3, events, ..Trace::default() }).is_some()
        };
        assert!(found([1, 2]), "it was never taken back");
        assert!(!found([2, 1]) && !found([1, 1]));
    }

    /// The nodes that the violation names.
    fn verdict(states: &[(u16, u64)]) -> Option<Vec<u16>> {
        found(states).map(|certificate| certificate.nodes.iter().map(|node| node.0).collect())
    }

    #[test]
    fn every_node_must_report_the_same_state() {
        assert_eq!(verdict(&[(1, 7), (2, 7), (3, 7)]), None);
        assert_eq!(verdict(&[(1, 7), (2, 8), (3, 7), (2, 7)]), None, "the last report counts");
        assert_eq!(verdict(&[(1, 7), (2, 7), (3, 8)]), Some(vec![1, 3]));
        assert_eq!(verdict(&[(1, 7), (3, 7)]), Some(vec![2]), "silence is not agreement");
        assert_eq!(verdict(&[]), None, "a system that cannot be seen into");
        let Certificate { sentence, at_ns, .. } = found(&[(1, 7), (2, 7), (3, 8)]).unwrap();
        assert_eq!((sentence.as_str(), at_ns), ("n1 and n3 hold different states at the end of the run", Some(1)));
    }
}
