//! The effects of faults, and the situations in which the rules of Raft matter. A test that rarely reached one might pass
//! even if the corresponding rule were missing.

use crate::CompletedRun;
use crate::systems::client_protocol::ClientReply;
use litemap::LiteMap;
use schism_faults::active_faults::affected_links;
use schism_faults::message_chaos::MessageFaultKind;
use schism_faults::schedule::FaultKind;
use schism_scenario::CoveragePoint;
use schism_sim::executor::process_table::StorageFailure;
use schism_trace::{DropReason, EventKind, HostId, HostSet, MessageKind, Role};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use strum::IntoEnumIterator;

/// A state or event that the cases of a property test should reach.
///
/// Every run counts the [`CoveragePoint`]s. The other situations are found only on request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::EnumIter, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Situation {
    /// A partition drops a message.
    MessageDroppedByPartition,
    /// A message is lost at random.
    MessageLost,
    /// A delayed message is overtaken.
    MessageReordered,
    /// All three of the above occur.
    PartitionLossAndReordering,
    /// A message arrives twice.
    MessageDuplicated,
    /// A partition leaves a node in contact with exactly half of the cluster.
    ClusterSplitInHalf,
    /// A configuration lacks a node.
    NodeRemoved,
    /// A node is elected while its configuration has a learner.
    ElectionWithLearner,
    /// A node learns of a commit after its disk was replaced.
    NodeWithNewDiskRejoined,
    /// A node is elected after its disk was replaced.
    NodeWithNewDiskElected,
    /// The disks of most nodes are replaced.
    MajorityOfDisksReplaced,
    /// A node exits because an operation on its block device has failed.
    NodeStoppedByFailedDisk,
    /// A node exits because its block device is full.
    NodeStoppedByFullDisk,
    /// A built-in system does not start from a damaged journal.
    NodeRefusedDamagedJournal,
    /// A built-in system compacts its journal.
    JournalCompacted,
    /// A built-in system refuses a request because its session has expired.
    SessionExpired,
    /// A leader asks another node to take over.
    LeadershipTransferRequested,
    /// Entries reach a node that has a later term than their sender had.
    AppendFromEarlierTerm,
    /// A request for a vote reaches such a node.
    VoteRequestFromEarlierTerm,
    /// A node is elected with entries that no node has committed.
    LeaderElectedWithUncommittedEntries,
    /// A coverage point is hit.
    #[strum(disabled)]
    Point(CoveragePoint),
}

impl Situation {
    /// Returns every situation.
    pub fn all() -> impl Iterator<Item = Situation> {
        let points = CoveragePoint::ALL.iter().copied().map(Situation::Point);
        Situation::iter().chain(points)
    }

    /// Returns the name used in the table of all situations.
    pub fn name(self) -> &'static str {
        match self {
            Situation::Point(point) => point.name(),
            other => other.into(),
        }
    }

    /// Returns the phrase used in summaries.
    pub fn label(self) -> String {
        match self {
            Situation::Point(point) => point.label().to_owned(),
            Situation::LeadershipTransferRequested => "leadership transfer".to_owned(),
            Situation::NodeWithNewDiskRejoined => "new disk".to_owned(),
            other => other.name().replace('_', " "),
        }
    }

    fn occurs_in(self, run: &CompletedRun) -> bool {
        use Situation::*;

        let counters = &run.outcome.counters;
        let has_exit = |failure| run.exits.iter().any(|exit| exit.storage_failure == Some(failure));
        match self {
            MessageDroppedByPartition => has_drop(run, DropReason::Partition),
            MessageLost => has_drop(run, DropReason::Loss),
            MessageReordered => has_delayed_message(run) && counters.messages_reordered > 0,
            PartitionLossAndReordering => [MessageDroppedByPartition, MessageLost, MessageReordered]
                .iter()
                .all(|part| part.occurs_in(run)),
            MessageDuplicated => counters.messages_duplicated > 0,
            ClusterSplitInHalf => is_split_in_half(run),
            NodeRemoved => has_removal(run),
            ElectionWithLearner => has_election_with_learner(run),
            NodeWithNewDiskRejoined => follows_wipe(run, |kind| matches!(kind, EventKind::Commit { .. })),
            NodeWithNewDiskElected => {
                follows_wipe(run, |kind| matches!(kind, EventKind::Role { role: Role::Leader, .. }))
            }
            MajorityOfDisksReplaced => has_wiped_majority(run),
            NodeStoppedByFailedDisk => has_exit(StorageFailure::DiskFailed),
            NodeStoppedByFullDisk => has_exit(StorageFailure::DiskFull),
            NodeRefusedDamagedJournal => has_exit(StorageFailure::CorruptData),
            JournalCompacted => has_event(run, |kind| kind == EventKind::JournalCompacted),
            SessionExpired => has_expired_session(run),
            LeadershipTransferRequested => has_event(run, is_transfer_request),
            AppendFromEarlierTerm => has_stale_delivery(run, MessageKind::AppendEntries),
            VoteRequestFromEarlierTerm => has_stale_delivery(run, MessageKind::Vote),
            LeaderElectedWithUncommittedEntries => has_leader_with_backlog(run),
            Point(point) => run.outcome.coverage.get(&point).is_some_and(|hits| *hits > 0),
        }
    }
}

/// Returns the situations that occurred in `run`.
pub fn find(run: &CompletedRun) -> Vec<Situation> {
    Situation::all().filter(|situation| situation.occurs_in(run)).collect()
}

fn has_delayed_message(run: &CompletedRun) -> bool {
    run.message_faults
        .iter()
        .any(|fault| fault.action == MessageFaultKind::Delay)
}

fn has_removal(run: &CompletedRun) -> bool {
    let all_nodes = run.plan.spec.topology.all_nodes();
    has_event(run, |kind| match kind {
        EventKind::Members {
            voters,
            joint,
            learners,
            ..
        } => voters.union(joint).union(learners) != all_nodes,
        _ => false,
    })
}

fn has_wiped_majority(run: &CompletedRun) -> bool {
    let wipes = run.trace.events.iter().filter(|event| event.kind == EventKind::Wipe);
    let wiped: HostSet = wipes.map(|event| event.host).collect();
    wiped.is_majority_of(run.plan.spec.topology.member_nodes())
}

fn has_expired_session(run: &CompletedRun) -> bool {
    run.attempts
        .iter()
        .any(|attempt| matches!(attempt.reply, Some((ClientReply::SessionExpired { .. }, _))))
}

fn has_event(run: &CompletedRun, is_wanted: impl Fn(EventKind) -> bool) -> bool {
    run.trace.events.iter().any(|event| is_wanted(event.kind))
}

fn has_drop(run: &CompletedRun, cause: DropReason) -> bool {
    has_event(
        run,
        |kind| matches!(kind, EventKind::Drop { reason, .. } if reason == cause),
    )
}

/// Returns whether `kind` sends a leadership transfer. The only other request of its class is empty.
fn is_transfer_request(kind: EventKind) -> bool {
    let EventKind::Send {
        class: MessageKind::Other,
        payload,
        ..
    } = kind
    else {
        return false;
    };
    payload != schism_trace::rng::hash_bytes(0, &[])
}

/// Returns whether a node had a wanted event after its disk was wiped.
fn follows_wipe(run: &CompletedRun, is_wanted: impl Fn(EventKind) -> bool) -> bool {
    let mut wiped = HostSet::EMPTY;
    for event in &run.trace.events {
        if event.kind == EventKind::Wipe {
            wiped.insert(event.host);
        }
        if wiped.contains(event.host) && is_wanted(event.kind) {
            return true;
        }
    }
    false
}

/// Returns whether a node was elected while its configuration had a learner.
fn has_election_with_learner(run: &CompletedRun) -> bool {
    let mut nodes_with_learners = HostSet::EMPTY;
    for event in &run.trace.events {
        match event.kind {
            EventKind::Members { learners, .. } if learners.is_empty() => nodes_with_learners.remove(event.host),
            EventKind::Members { .. } => nodes_with_learners.insert(event.host),
            EventKind::Role { role: Role::Leader, .. } if nodes_with_learners.contains(event.host) => return true,
            _ => {}
        }
    }
    false
}

/// Returns whether a partition left a node in contact with exactly half of the cluster, itself included.
fn is_split_in_half(run: &CompletedRun) -> bool {
    let topology = &run.plan.spec.topology;
    let faults = run.plan.faults();
    let mut partitions = faults
        .iter()
        .filter(|fault| matches!(fault.kind, FaultKind::Partition(_)));

    partitions.any(|partition| {
        let cut_links = affected_links(&partition.kind, topology, None);
        let unreachable = topology
            .node_ids()
            .filter(|node| cut_links.contains(&(HostId(1), *node)));
        2 * unreachable.count() == topology.node_count
    })
}

/// Returns whether a request of this kind reached a node with a later term than its sender had.
fn has_stale_delivery(run: &CompletedRun, kind: MessageKind) -> bool {
    let mut node_terms = LiteMap::new_vec();
    let mut request_terms = BTreeMap::new();

    for event in &run.trace.events {
        let node_term = node_terms.entry(event.host).or_default();
        match event.kind {
            EventKind::Vote { term, .. } => *node_term = term,
            EventKind::Send { message, class, .. } if class == kind => {
                request_terms.insert(message, *node_term);
            }
            EventKind::Deliver { message, .. } => {
                let is_stale = request_terms.get(&message).is_some_and(|term| *term < *node_term);
                if is_stale {
                    return true;
                }
            }
            _ => {}
        }
    }
    false
}

/// Returns whether a node was elected with entries that no node had committed (Raft paper, figure 8).
fn has_leader_with_backlog(run: &CompletedRun) -> bool {
    let mut last_indices = LiteMap::new_vec();
    let mut commit_index = 0;

    for event in &run.trace.events {
        let last_index = last_indices.entry(event.host).or_default();
        match event.kind {
            EventKind::Append { at, .. } => *last_index = at.index,
            EventKind::Commit { upto } => commit_index = upto.index.max(commit_index),
            EventKind::Role { role: Role::Leader, .. } if *last_index > commit_index => return true,
            _ => {}
        }
    }
    false
}
