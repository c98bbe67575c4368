//! The state of the nodes at one point of a trace, as the checks see it.

use super::ClusterState;
use litemap::LiteMap;
use schism_trace::{Event, EventKind, HostId, HostSet, LogPosition, Role};
use std::collections::BTreeMap;

/// The log and the Raft state of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeSummary {
    /// Whether the node has a process.
    pub is_running: bool,
    /// The role that this process reported last.
    pub role: Option<Role>,
    /// The term and the candidate of the last saved vote.
    pub vote: Option<(u64, HostId)>,
    /// The voters that the process uses, if it reports them.
    pub voters: Option<HostSet>,
    /// The commit index that the process knows.
    pub commit_index: Option<u64>,
    /// The index of the last entry in the state machine.
    pub applied_index: Option<u64>,
    /// The index of the last entry that a snapshot has replaced.
    pub snapshot_index: Option<u64>,
    /// The remaining entries, by index.
    pub log: BTreeMap<u64, StoredEntry>,
}

/// An entry of a node's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredEntry {
    /// The index, and the leader that created the entry.
    pub at: LogPosition,
    /// The hash of the payload.
    pub payload: u64,
}

/// Returns the state of each of `nodes` after `events`, which are a prefix of a sorted trace.
pub fn summarize_nodes(events: &[Event], nodes: HostSet) -> LiteMap<HostId, NodeSummary> {
    let mut summaries = LiteMap::new_vec();
    for node in nodes.iter() {
        summaries.insert(node, NodeSummary::default());
    }
    let mut cluster = ClusterState::default();

    // The state of a process comes from its events since the last crash.
    for event in events {
        let Some(summary) = summaries.get_mut(&event.host) else {
            continue;
        };
        cluster.apply(event);
        match event.kind {
            EventKind::Start => summary.is_running = true,
            EventKind::Crash => *summary = NodeSummary::default(),
            EventKind::Role { role, .. } => summary.role = Some(role),
            EventKind::EffectiveMembers { voters, .. } => summary.voters = Some(voters),
            EventKind::Commit { upto } => summary.commit_index = Some(upto.index),
            EventKind::ApplyEntry { at, .. } => summary.applied_index = Some(at.index),
            EventKind::Restored { upto } | EventKind::SnapshotInstalled { upto, .. } => {
                summary.applied_index = upto.map(|upto| upto.index);
            }
            _ => {}
        }
    }

    // The vote, the snapshot and the log survive crashes.
    for (node, summary) in &mut summaries {
        let replica = cluster.node(*node);
        summary.vote = replica.vote.map(|vote| (vote.leader.term, vote.leader.node));
        summary.snapshot_index = replica.covered.map(|covered| covered.index);
        for (&index, entry) in &replica.log {
            let stored = StoredEntry {
                at: entry.leader.position(index),
                payload: entry.payload,
            };
            summary.log.insert(index, stored);
        }
    }
    summaries
}
