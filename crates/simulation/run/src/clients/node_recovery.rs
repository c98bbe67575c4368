//! Decides whether each node serves again after the faults, for systems that do not expose their state.
//!
//! What a node must do follows from what it did before. If every node acknowledged reads before the first fault, each
//! must do so again. Otherwise, a node that has ever responded to a client must respond again, even if only to refuse.
//! The same holds for each kind of write, which the cluster must acknowledge again in any case.
//!
//! If every node acknowledged requests, but some only writes, the nodes have different roles. Each must then resume its
//! role, redirect those requests to a node that serves them, or take over the other role.

use super::attempt_log::AttemptLog;
use crate::systems::Cluster;
use crate::systems::client_protocol::ClientReply;
use schism_checks::history::{History, Operation};
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::sim_network::ClientTraffic;
use schism_trace::kv::Op;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet};
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct NodeRecovery {
    baseline: OnceCell<Baseline>,
    failures: RefCell<Vec<(HostId, String)>>,
}

/// The behaviour of the nodes before the final reads.
struct Baseline {
    until: ScenarioTime,
    do_all_nodes_read: bool,
    roles: Option<Roles>,
    /// The traffic of each node, starting with `n1`.
    traffic: Vec<ClientTraffic>,
    writes: Vec<EarlierWrite>,
}

/// The nodes that acknowledged reads and writes before the first fault, if every node did either and not all read.
#[derive(Clone, Copy)]
struct Roles {
    readers: HostSet,
    writers: HostSet,
}

impl Roles {
    /// Returns whether `operation` shows that `node` has resumed its role, or exchanged its only role for the other.
    fn is_role_shown(self, node: HostId, operation: &Operation, attempts: &AttemptLog) -> bool {
        let was_reader = self.readers.contains(node);
        let is_read = !is_write(operation);
        let is_of_earlier_role = is_read == was_reader;

        let is_acknowledger = operation.acknowledger().is_some_and(|by| by.node == node);
        if is_of_earlier_role {
            return is_acknowledger || has_redirected(node, operation, attempts);
        }

        let had_both_roles = was_reader && self.writers.contains(node);
        is_acknowledger && !had_both_roles
    }
}

/// A kind of write that was acknowledged before the first fault.
#[derive(Clone, Copy)]
pub(super) struct EarlierWrite {
    pub example: Op,
    pub do_all_nodes_acknowledge: bool,
}

/// The operations that were acknowledged before the first fault, each with the node that did so.
struct EarlyAcks<'a>(Vec<(&'a Operation, HostId)>);

impl EarlyAcks<'_> {
    fn new(history: &History, first_fault: ScenarioTime) -> EarlyAcks<'_> {
        let early = history
            .operations
            .iter()
            .filter(|operation| operation.end <= first_fault);
        let acks = early.filter_map(|operation| Some((operation, operation.acknowledger()?.node)));
        EarlyAcks(acks.collect())
    }

    /// Returns the nodes that acknowledged one of the selected operations.
    fn acknowledgers(&self, is_selected: impl Fn(&Operation) -> bool) -> HostSet {
        let selected = self.0.iter().filter(|(operation, _)| is_selected(operation));
        selected.map(|(_, node)| *node).collect()
    }

    /// Returns `true` if no key was served by more than one node.
    fn is_sharded(&self) -> bool {
        let mut owners = BTreeMap::new();
        for (operation, node) in &self.0 {
            let owner = *owners.entry(operation.key()).or_insert(node);
            if owner != node {
                return false;
            }
        }
        true
    }

    /// Returns the first write of each kind, in a cluster of `node_count` nodes.
    fn writes(&self, node_count: usize) -> Vec<EarlierWrite> {
        // If each key has its own node, the others need not acknowledge the one key that a client writes at the end.
        let is_sharded = self.is_sharded();

        let mut kinds = BTreeSet::new();
        let mut writes = Vec::new();
        for (example, _) in self.0.iter().filter(|(operation, _)| is_write(operation)) {
            let is_new_kind = kinds.insert(example.kind());
            if is_new_kind {
                let nodes = self.acknowledgers(|other| other.kind() == example.kind());
                writes.push(EarlierWrite {
                    example: example.op,
                    do_all_nodes_acknowledge: !is_sharded && nodes.len() == node_count,
                });
            }
        }
        writes
    }
}

/// Returns whether `operation` is an update that a client can repeat by writing. It sends all others, including a dequeue,
/// by reading.
fn is_write(operation: &Operation) -> bool {
    operation.op.is_write() && operation.is_update()
}

impl Baseline {
    /// Summarizes the run so far, as the client on `host` sees it.
    fn new(host: &Host, history: &History) -> Baseline {
        let sim_state = host.sim_state();
        let nodes = (1..).map(HostId).take_while(|node| sim_state.is_node(*node));
        let traffic: Vec<ClientTraffic> = nodes.map(|node| sim_state.network().client_traffic(node)).collect();
        let node_count = traffic.len();

        let first_fault = first_event_time(host, |kind| matches!(kind, EventKind::FaultStart { .. }));
        let acks = EarlyAcks::new(history, first_fault.unwrap_or(ScenarioTime::NEVER));
        let readers = acks.acknowledgers(|operation| !is_write(operation));
        let writers = acks.acknowledgers(is_write);

        // An operator's command may have moved all keys away from a node.
        let has_command = || first_event_time(host, |kind| *kind == EventKind::CommandStart).is_some();
        let may_have_node_without_keys = acks.is_sharded() && has_command();
        let do_all_nodes_serve = !may_have_node_without_keys && readers.union(writers).len() == node_count;

        // If all nodes serve, then either all of them read, or some only write and so have another role.
        let do_all_nodes_read = do_all_nodes_serve && readers.len() == node_count;
        let has_roles = do_all_nodes_serve && !do_all_nodes_read;

        Baseline {
            until: host.scenario_time(),
            do_all_nodes_read,
            roles: has_roles.then_some(Roles { readers, writers }),
            traffic,
            writes: acks.writes(node_count),
        }
    }

    /// Returns whether an attempt since the baseline shows that `node` serves requests.
    fn has_later_success(&self, node: HostId, attempts: &AttemptLog) -> bool {
        attempts.any_since(self.until, |attempt| {
            let Some((acknowledged_by, _)) = attempt.acknowledgement() else {
                return false;
            };

            // A client library may send a request to another node than the one that it was given. Such a success counts
            // for the given node too, unless every node used to acknowledge reads itself.
            let counts_for_given_node = !self.do_all_nodes_read;
            acknowledged_by == node || (counts_for_given_node && attempt.node == node)
        })
    }

    fn traffic_of(&self, node: HostId) -> ClientTraffic {
        self.traffic[node.index() - 1]
    }
}

/// Returns the time of the first event so far whose kind is wanted.
fn first_event_time(host: &Host, is_wanted: fn(&EventKind) -> bool) -> Option<ScenarioTime> {
    host.sim_state().recorder().with_events_since(0, |events| {
        let first = events.iter().find(|event| is_wanted(&event.kind))?;
        Some(first.time)
    })
}

impl NodeRecovery {
    /// Marks the start of the final reads. Only the first call has an effect.
    pub(super) fn begin(&self, host: &Host, history: &History) {
        self.baseline.get_or_init(|| Baseline::new(host, history));
    }

    /// Explains why `node` does not count as serving yet, or returns `None` if it does.
    pub(super) fn describe_unserving(
        &self,
        node: HostId,
        client: &Host,
        cluster: &dyn Cluster,
        attempts: &AttemptLog,
    ) -> Option<String> {
        let baseline = self.baseline.get()?;
        if let Some(problem) = cluster.describe_unready(&node.to_string()) {
            return Some(problem);
        }
        if baseline.has_later_success(node, attempts) {
            return None;
        }

        let earlier = baseline.traffic_of(node);
        let now = client.sim_state().network().client_traffic(node);
        let used_to_respond = earlier.responses > 0;
        let ignores_new_contacts = now.contacts > earlier.contacts && now.responses == earlier.responses;
        if used_to_respond && ignores_new_contacts {
            Some("it no longer responds to clients".to_owned())
        } else if baseline.do_all_nodes_read {
            Some("it acknowledges no read, although every node acknowledged reads before".to_owned())
        } else {
            None
        }
    }

    /// Explains why `node` has not resumed its role yet. Returns `None` if it has, or if the nodes had no roles.
    ///
    /// The role of a node that acknowledged reads before the faults is to read, and that of any other node is to write.
    /// One operation since the start of the final reads is enough evidence. A node that had only one role may have
    /// exchanged it for the other.
    pub(super) fn describe_lost_role(&self, node: HostId, history: &History, attempts: &AttemptLog) -> Option<String> {
        let baseline = self.baseline.get()?;
        let roles = baseline.roles?;

        let mut later_operations = history
            .operations
            .iter()
            .filter(|operation| operation.start >= baseline.until);
        if later_operations.any(|operation| roles.is_role_shown(node, operation, attempts)) {
            return None;
        }

        let kind = if roles.readers.contains(node) {
            "reads"
        } else {
            "writes"
        };
        Some(format!(
            "it acknowledged {kind} before, but now neither does so nor redirects them to a node that does"
        ))
    }

    /// Returns `true` if any node has acknowledged a final read.
    pub(super) fn has_served(&self, attempts: &AttemptLog) -> bool {
        let until = self
            .baseline
            .get()
            .map_or(ScenarioTime::ZERO, |baseline| baseline.until);
        attempts.any_since(until, |attempt| {
            matches!(attempt.reply, Some((ClientReply::Ok { .. }, _)))
        })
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

/// Returns whether `node` has referred the client to the node that acknowledged `operation`.
fn has_redirected(node: HostId, operation: &Operation, attempts: &AttemptLog) -> bool {
    let Some(acknowledger) = operation.acknowledger() else {
        return false;
    };

    attempts.any_since(operation.start, |attempt| {
        let target = match attempt.reply {
            Some((ClientReply::Refused { hint }, _)) => hint,
            // A client library may follow a redirect by itself.
            Some((ClientReply::Ok { acknowledged_by, .. }, _)) => Some(acknowledged_by),
            _ => None,
        };
        attempt.operation == operation.id && attempt.node == node && target == Some(acknowledger.node)
    })
}
