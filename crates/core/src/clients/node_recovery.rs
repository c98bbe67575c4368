//! Decides whether each node serves again after the faults, for systems that do not expose their state.
//!
//! What a node must do follows from what it did before. If every node acknowledged requests before the first fault, each
//! must do so again. Otherwise, a node that has ever responded to a client must respond again, even if only to refuse.
//! The same holds for each kind of write, which the cluster must acknowledge again in any case.

use super::attempt_log::AttemptLog;
use crate::history::History;
use crate::host::Host;
use crate::kv::Op;
use crate::network::sim_network::ClientTraffic;
use crate::systems::Cluster;
use crate::systems::client_protocol::ClientReply;
use crate::trace::{Event, EventKind, HostId, HostSet};
use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::mem::discriminant;

#[derive(Default)]
pub(crate) struct NodeRecovery {
    baseline: OnceCell<Baseline>,
    failures: RefCell<Vec<(HostId, String)>>,
}

/// The behaviour of the nodes before the final reads.
struct Baseline {
    until_ns: u64,
    do_all_nodes_acknowledge: bool,
    /// The traffic of each node, starting with `n1`.
    traffic: Vec<ClientTraffic>,
    writes: Vec<EarlierWrite>,
}

/// A kind of write that was acknowledged before the first fault.
#[derive(Clone, Copy)]
pub(super) struct EarlierWrite {
    pub example: Op,
    pub do_all_nodes_acknowledge: bool,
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
            let nodes = (1..).map(HostId).take_while(|node| sim_state.is_node(*node));
            let traffic: Vec<ClientTraffic> = nodes.map(|node| sim_state.network().client_traffic(node)).collect();
            let early: Vec<(Op, HostId)> =
                early.filter_map(|operation| Some((operation.op, operation.acknowledger()?.node))).collect();
            let do_all_acknowledge = |is_selected: &dyn Fn(&Op) -> bool| {
                let selected = early.iter().filter(|(op, _)| is_selected(op));
                selected.map(|(_, node)| *node).collect::<HostSet>().len() == traffic.len()
            };
            // If each key has its own node, the others need not acknowledge the one key that a client writes at the end.
            let mut owners = BTreeMap::new();
            let is_sharded = early.iter().all(|(op, node)| *owners.entry(op.key()).or_insert(node) == node);
            let mut writes: Vec<EarlierWrite> = Vec::new();
            for (example, _) in early.iter().copied().filter(|(op, _)| op.is_write()) {
                let is_same_kind = |op: &Op| discriminant(op) == discriminant(&example);
                if !writes.iter().any(|known| is_same_kind(&known.example)) {
                    let do_all_nodes_acknowledge = !is_sharded && do_all_acknowledge(&is_same_kind);
                    writes.push(EarlierWrite { example, do_all_nodes_acknowledge });
                }
            }
            // An operator may have moved all keys away from a node.
            let is_command = |event: &Event| event.kind == EventKind::CommandStart;
            let may_be_empty =
                is_sharded && sim_state.recorder().with_events_since(0, |events| events.iter().any(is_command));
            let do_all_nodes_acknowledge = !may_be_empty && do_all_acknowledge(&|_| true);
            Baseline { until_ns: host.scenario_ns(), do_all_nodes_acknowledge, traffic, writes }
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
        let Baseline { until_ns, do_all_nodes_acknowledge, traffic, .. } = self.baseline.get()?;
        // A client library may send a request to another node than the one that it was given.
        let has_succeeded = attempts.any_since(*until_ns, |attempt| match attempt.reply {
            Some((ClientReply::Ok { acknowledged_by, .. }, _)) => {
                acknowledged_by == node || attempt.node == node && !do_all_nodes_acknowledge
            }
            _ => false,
        });
        let (earlier, now) = (traffic[node.index() - 1], client.sim_state().network().client_traffic(node));
        let is_silent = earlier.responses > 0 && now.responses == earlier.responses && now.contacts > earlier.contacts;
        cluster.describe_unready(&node.to_string()).or_else(|| {
            match (has_succeeded, is_silent, do_all_nodes_acknowledge) {
                (false, true, _) => Some("it no longer responds to clients".to_owned()),
                (false, _, true) => {
                    Some("it acknowledges no read, although every node acknowledged requests before".to_owned())
                }
                _ => None,
            }
        })
    }

    /// Returns `true` if any node has acknowledged a final read.
    pub(super) fn has_served(&self, attempts: &AttemptLog) -> bool {
        let until_ns = self.baseline.get().map_or(0, |baseline| baseline.until_ns);
        attempts.any_since(until_ns, |attempt| matches!(attempt.reply, Some((ClientReply::Ok { .. }, _))))
    }

    pub(super) fn earlier_writes(&self) -> &[EarlierWrite] {
        self.baseline.get().map_or(&[], |baseline| &baseline.writes)
    }

    pub(super) fn record_failure(&self, node: HostId, problem: String) {
        self.failures.borrow_mut().push((node, problem));
    }

    pub(super) fn failed_nodes(&self) -> HostSet {
        self.failures.borrow().iter().map(|(node, _)| *node).collect()
    }

    /// Takes the nodes that did not serve in time, each with its problem.
    pub(super) fn take_failures(&self) -> Vec<(HostId, String)> {
        self.failures.take()
    }
}
