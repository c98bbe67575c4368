//! Decides whether each node serves again after the faults, for systems that do not expose their state.
//!
//! What a node must do follows from what it did before. If every node acknowledged requests before the first fault, each
//! must do so again. Otherwise, a node that has ever responded to a client must respond again, even if only to refuse.

use super::attempt_log::AttemptLog;
use crate::history::History;
use crate::host::Host;
use crate::systems::Cluster;
use crate::systems::client_protocol::ClientReply;
use crate::trace::{EventKind, HostId, HostSet};
use std::cell::{OnceCell, RefCell};

#[derive(Default)]
pub(crate) struct NodeRecovery {
    baseline: OnceCell<Baseline>,
    failures: RefCell<Vec<(HostId, String)>>,
}

/// The behaviour of the nodes before the final reads.
struct Baseline {
    until_ns: u64,
    do_all_nodes_acknowledge: bool,
    /// The number of responses of each node, starting with `n1`.
    responses: Vec<u64>,
}

impl NodeRecovery {
    /// Marks the start of the final reads. Only the first call has an effect.
    pub(super) fn begin(&self, host: &Host, history: &History) {
        self.baseline.get_or_init(|| {
            let sim_state = host.sim_state();
            let first_fault_ns = sim_state.recorder().with_events_since(0, |events| {
                let first = events.iter().find(|event| matches!(event.kind, EventKind::FaultStart { .. }));
                first.map_or(u64::MAX, |event| event.t_ns)
            });
            let early = history.operations.iter().filter(|operation| operation.end_ns <= first_fault_ns);
            let acknowledgers: HostSet = early.filter_map(|operation| Some(operation.acknowledger()?.node)).collect();
            let nodes = (1..).map(HostId).take_while(|node| sim_state.is_node(*node));
            let responses: Vec<u64> = nodes.map(|node| sim_state.response_count(node)).collect();
            let do_all_nodes_acknowledge = acknowledgers.len() == responses.len();
            Baseline { until_ns: host.scenario_ns(), do_all_nodes_acknowledge, responses }
        });
    }

    /// Explains why `node` does not count as serving yet, or returns `None` if it does.
    pub(super) fn describe_unserving(
        &self,
        node: HostId,
        client: &Host,
        cluster: &dyn Cluster,
        attempts: &AttemptLog,
    ) -> Option<String> {
        let Baseline { until_ns, do_all_nodes_acknowledge, responses } = self.baseline.get()?;
        // A client library may send a request to another node than the one that it was given.
        let has_succeeded = attempts.any_since(*until_ns, |attempt| match attempt.reply {
            Some((ClientReply::Ok { acknowledged_by, .. }, _)) => {
                acknowledged_by == node || attempt.node == node && !do_all_nodes_acknowledge
            }
            _ => false,
        });
        let earlier_responses = responses[node.index() - 1];
        let is_silent = earlier_responses > 0 && client.sim_state().response_count(node) == earlier_responses;
        cluster.describe_unready(node).or_else(|| match (has_succeeded, is_silent, do_all_nodes_acknowledge) {
            (false, true, _) => Some("it no longer responds to clients".to_owned()),
            (false, _, true) => Some("it acknowledges no read, although every node did before the faults".to_owned()),
            _ => None,
        })
    }

    pub(super) fn record_failure(&self, node: HostId, problem: String) {
        self.failures.borrow_mut().push((node, problem));
    }

    /// Takes the nodes that did not serve in time, each with its problem.
    pub(super) fn take_failures(&self) -> Vec<(HostId, String)> {
        self.failures.take()
    }
}
