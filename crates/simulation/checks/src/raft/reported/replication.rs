//! The rules for replicating and committing entries (Raft paper, sections 5.3 and 5.4.2).

use super::elections::STEP_DOWN;
use super::{Observations, Rule};
use crate::raft::ReplicaSet;
use crate::raft::current_term_commit::CURRENT_TERM_RULE;
use crate::{CheckName, Finding, Violation};
use schism_trace::{Event, EventKind, HostId, HostSet, LogPosition};

const APPEND_ONLY: Rule = Rule {
    check: CheckName::LogMatching,
    text: "a leader only appends entries of its own term, and never overwrites or deletes any (Raft paper, section \
           5.3)",
};
pub(super) const REJECT_EARLIER_TERM: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a node rejects requests from earlier terms (Raft paper, section 5.1)",
};
pub(super) const FOLLOW_LEADER: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a candidate that hears from the leader of its term becomes a follower (Raft paper, section 5.2)",
};
const ONLY_FROM_LEADER: Rule = Rule {
    check: CheckName::LogMatching,
    text: "only the leader of a term changes the logs in that term (Raft paper, section 5.3)",
};
const SAME_INDEX: Rule = Rule {
    check: CheckName::LogMatching,
    text: "a follower stores an entry only at the index that it has in the leader's log (Raft paper, section 5.3)",
};
const DELETE_SUFFIX: Rule = Rule {
    check: CheckName::LogMatching,
    text: "a follower deletes a conflicting entry and all that follow it (Raft paper, figure 2 and section 5.3)",
};
const DELETE_ONLY_CONFLICTS: Rule = Rule {
    check: CheckName::LogMatching,
    text: "a follower deletes entries only if they conflict with the leader's (Raft paper, figure 2 and section 5.3)",
};
const MATCH_INDEX: Rule = Rule {
    check: CheckName::CommitQuorum,
    text: "matchIndex covers only entries that the follower has stored, and has acknowledged in the leader's term \
           (Raft paper, figure 2 and section 5.3)",
};
const COMMIT_ON_MAJORITY: Rule = Rule {
    check: CheckName::CommitQuorum,
    text: "a leader commits an entry once a majority has stored and acknowledged it in the leader's current term \
           (Raft paper, section 5.3)",
};
const CURRENT_TERM: Rule = Rule {
    check: CheckName::CommitQuorum,
    text: CURRENT_TERM_RULE,
};
const FOLLOW_COMMIT: Rule = Rule {
    check: CheckName::CommitQuorum,
    text: "a follower commits only entries that a leader has committed (Raft paper, figure 2)",
};
const COMMIT_INCREASES: Rule = Rule {
    check: CheckName::Monotonic,
    text: "commitIndex increases monotonically (Raft paper, figure 2)",
};
const PERSIST_LOG: Rule = Rule {
    check: CheckName::LogDurability,
    text: "entries that a node has acknowledged or counted itself for survive a restart, in its log or snapshot, and \
           so does currentTerm (Raft paper, figure 2)",
};

/// Returns the rule that `event` breaks, if any.
pub(super) fn check(event: &Event, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    if !node.has_reported {
        // A new process first reports what it recovered from disk, and ends with its vote.
        return match event.kind {
            EventKind::Vote { term, .. } => {
                check_recovery(event, term, before, seen).or_else(|| check_counted_entry(event, term, before, seen))
            }
            _ => None,
        };
    }

    let is_leader = node.leader_term.is_some();
    // The formula in figure 2 lowers the commit index if a late request carries a higher one but few entries.
    let may_lower_commit_index = node.heard_commit > node.commit_index;

    match event.kind {
        EventKind::Truncate { from } if is_leader => {
            APPEND_ONLY.broken(event, &[], ReplicationAction::TruncatedAsLeader { from })
        }
        EventKind::Truncate { from } => check_truncation(event, from, before, seen),
        EventKind::Append { at, .. } if is_leader => check_leader_append(event, at.term, node.term),
        EventKind::Append { at, .. } => check_append(event, at, before, seen),
        EventKind::Progress {
            follower, match_index, ..
        } => check_match_index(event, follower, match_index, seen),
        EventKind::Commit { upto } if upto.index < node.commit_index && !may_lower_commit_index => {
            let action = ReplicationAction::LoweredCommitIndex {
                from: node.commit_index,
                to: upto.index,
            };
            COMMIT_INCREASES.broken(event, &[], action)
        }
        EventKind::Commit { upto } if seen.was_committable_at_crash(event.host, upto) => None,
        EventKind::Commit { upto } => check_commit(event, upto, before, seen),
        _ => None,
    }
}

/// Checks that the leader of `term` appends an entry of that term.
fn check_leader_append(event: &Event, entry_term: u64, term: u64) -> Option<Violation> {
    if entry_term == term {
        return None;
    }
    APPEND_ONLY.broken(event, &[], ReplicationAction::AppendedOtherTerm { entry_term, term })
}

fn check_match_index(event: &Event, follower: HostId, match_index: u64, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let known = node.acknowledged.get(&follower).copied().unwrap_or(0);
    if match_index <= known {
        return None;
    }

    let action = ReplicationAction::OverstatedMatchIndex {
        follower,
        match_index,
        known,
        term: node.term,
    };
    MATCH_INDEX.broken(event, &[follower], action)
}

fn check_truncation(event: &Event, from: u64, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let term = seen.node(event.host).term;
    if let Some(leader_log) = seen.leader_log(term, before)
        && before.term_at(leader_log, from) != before.term_at(before.node(event.host), from)
    {
        return None;
    }

    let change = LogChange::Truncate { from };
    blame_follower(event, seen, change, DELETE_ONLY_CONFLICTS)
}

fn check_append(event: &Event, at: LogPosition, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let change = LogChange::Append {
        term: at.term,
        index: at.index,
    };

    let leader_log = seen.leader_log(node.term, before);
    if !leader_log.is_some_and(|log| before.holds(log, at)) {
        // A report that replaces an entry shows all later ones as deleted, and those that remain as appended again.
        if node.truncated_terms.get(&at.index) == Some(&at.term) {
            let LogPosition { term, index, .. } = at;
            return blame_follower(event, seen, LogChange::Keep { term, index }, DELETE_SUFFIX);
        }
        return blame_follower(event, seen, change, SAME_INDEX);
    }
    if node.is_candidate {
        return FOLLOW_LEADER.broken(event, &[], ReplicationAction::ChangedLogAsCandidate { change });
    }
    None
}

/// Explains a change to a follower's log that the leader of its term cannot have requested. If the follower was handling
/// a message of that leader, it broke `rule`.
fn blame_follower(event: &Event, seen: &Observations, change: LogChange, rule: Rule) -> Option<Violation> {
    let Some(sender) = seen.node(event.host).last_sender else {
        return ONLY_FROM_LEADER.broken(event, &[], ReplicationAction::ChangedLogUnasked { change });
    };

    let term = seen.node(event.host).term;
    let heard = seen.node(event.host).last_heard_term;
    if heard != term {
        let rule = if heard < term { REJECT_EARLIER_TERM } else { STEP_DOWN };
        return rule.broken(event, &[], ReplicationAction::ObeyedOtherTerm { change, term, heard });
    }

    match seen.leaders.get(&term) {
        Some(&leader) if leader == sender => rule.broken(
            event,
            &[leader],
            ReplicationAction::ContradictedLeader { change, leader },
        ),
        _ => ONLY_FROM_LEADER.broken(
            event,
            &[sender],
            ReplicationAction::ObeyedOtherNode { change, sender, term },
        ),
    }
}

/// Returns the nodes that hold `entry` and reject leaders of earlier terms, which could overwrite it.
fn holders(entry: LogPosition, cluster: &ReplicaSet, term_of: impl Fn(HostId) -> u64, nodes: HostSet) -> HostSet {
    nodes
        .iter()
        .filter(|node| cluster.holds(cluster.node(*node), entry) && term_of(*node) >= entry.term)
        .collect()
}

/// Checks that a node that is the first to commit up to `upto` may do so.
pub(super) fn check_commit(
    event: &Event,
    upto: LogPosition,
    before: &ReplicaSet,
    seen: &Observations,
) -> Option<Violation> {
    if before.last_committed().is_some_and(|known| known.index >= upto.index) {
        return None;
    }

    let node = seen.node(event.host);
    let mut holders = holders(upto, before, |node| seen.node(node).term, seen.nodes);
    holders.insert(event.host);
    if node.leader_term.is_some() {
        return check_leader_commit(event, upto, holders, before, seen);
    }

    // With three nodes, a follower and its leader are a majority.
    if upto.term == node.term && seen.is_majority(holders) {
        return None;
    }
    FOLLOW_COMMIT.broken(event, &[], ReplicationAction::CommittedAsFollower { index: upto.index })
}

/// Returns the uncommitted entries that the host of `event` may commit.
pub(super) fn committable_entries(event: &Event, before: &ReplicaSet, seen: &Observations) -> Vec<LogPosition> {
    let committed = before.last_committed().map_or(0, |last| last.index);
    let uncommitted = before.node(event.host).log.range(committed + 1..);
    uncommitted
        .map(|(index, entry)| entry.leader.position(*index))
        .filter(|entry| check_commit(event, *entry, before, seen).is_none())
        .collect()
}

/// Returns `leader` and the followers that may have acknowledged `index` to it in its term.
fn acknowledgers_of(index: u64, leader: HostId, seen: &Observations) -> HostSet {
    let followers = seen
        .node(leader)
        .acknowledged
        .iter()
        .filter(|(_, matched)| **matched >= index)
        .map(|(node, _)| *node);
    followers.chain([leader]).collect()
}

/// Returns whether a majority may have acknowledged an entry of the current term of `leader`.
fn has_own_entry_on_majority(leader: HostId, cluster: &ReplicaSet, seen: &Observations) -> bool {
    let process = seen.node(leader);
    process.acknowledged.values().any(|&index| {
        let is_own_entry = cluster.term_at(cluster.node(leader), index) == Some(process.term);
        is_own_entry && seen.is_majority(acknowledgers_of(index, leader, seen))
    })
}

/// Checks that a majority has acknowledged the entry at `upto` to the leader, that the entry's term allows the commit,
/// and that its `holders` are still a majority.
fn check_leader_commit(
    event: &Event,
    upto: LogPosition,
    holders: HostSet,
    before: &ReplicaSet,
    seen: &Observations,
) -> Option<Violation> {
    let node = seen.node(event.host);
    let index = upto.index;

    let acknowledgers = acknowledgers_of(index, event.host, seen);
    if !seen.is_majority(acknowledgers) {
        let nodes = seen.nodes.len();
        let action = ReplicationAction::CommittedOnMinority {
            index,
            nodes,
            known: acknowledgers,
        };
        return COMMIT_ON_MAJORITY.broken(event, &[], action);
    }

    // Section 5.4.2 also allows committing an entry that is stored on every server.
    let is_on_every_node = acknowledgers == seen.nodes;
    let may_commit = upto.term == node.term || is_on_every_node || has_own_entry_on_majority(event.host, before, seen);
    if !may_commit {
        let action = ReplicationAction::CommittedEarlierTerm {
            index,
            entry_term: upto.term,
            term: node.term,
        };
        return CURRENT_TERM.broken(event, &[], action);
    }

    if seen.is_majority(holders) {
        return None;
    }
    let lost = acknowledgers.difference(holders);
    let others: Vec<HostId> = lost.iter().collect();
    PERSIST_LOG.broken(event, &others, ReplicationAction::CommittedLostEntry { index, lost })
}

/// Checks that the committed entries are still on a majority after a node has restarted in `term`.
fn check_recovery(event: &Event, term: u64, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let entry = before.last_committed()?;
    let term_of = |node| if node == event.host { term } else { seen.node(node).term };
    let holders = holders(entry, before, term_of, seen.nodes);
    if seen.is_majority(holders) || holders.contains(event.host) {
        return None;
    }

    let action = ReplicationAction::LostCommittedEntry {
        term,
        last_index: before.node(event.host).log_end().index,
        entry_index: entry.index,
        entry_term: entry.term,
        count: holders.len(),
        nodes: seen.nodes.len(),
    };
    PERSIST_LOG.broken(event, &[], action)
}

/// Checks that a node that has restarted in `term` has the committed entries for which a leader has counted it.
fn check_counted_entry(event: &Event, term: u64, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let entry = seen.counted_entry(event.host)?;
    let is_committed = before.committed.get(&entry.index)?.leader.term == entry.term;
    let replica = before.node(event.host);
    let has_survived = before.holds(replica, entry) && term >= entry.term;
    if !is_committed || has_survived {
        return None;
    }

    let last_index = replica.log_end().index;
    PERSIST_LOG.broken(
        event,
        &[],
        ReplicationAction::LostCountedEntry {
            term,
            last_index,
            entry,
        },
    )
}

/// An action that breaks a rule for replicating or committing entries.
#[derive(Debug, thiserror::Error)]
enum ReplicationAction {
    #[error("deleted its entries from index {from} as leader")]
    TruncatedAsLeader { from: u64 },
    #[error("appended an entry of term {entry_term} as leader of term {term}")]
    AppendedOtherTerm { entry_term: u64, term: u64 },
    #[error(
        "set matchIndex for {follower} to {match_index}, although no message from {follower} in term {term} was sent \
         while their logs matched beyond index {known}"
    )]
    OverstatedMatchIndex {
        follower: HostId,
        match_index: u64,
        known: u64,
        term: u64,
    },
    #[error("lowered its commit index from {from} to {to}")]
    LoweredCommitIndex { from: u64, to: u64 },
    #[error("{change} as a candidate")]
    ChangedLogAsCandidate { change: LogChange },
    #[error("{change}, although its leader {leader} {}", .change.describe_leader_log())]
    ContradictedLeader { change: LogChange, leader: HostId },
    #[error("{change} in term {term}, after a message from term {heard}")]
    ObeyedOtherTerm { change: LogChange, term: u64, heard: u64 },
    #[error("{change} after a message from {sender}, which is not the leader of term {term}")]
    ObeyedOtherNode {
        change: LogChange,
        sender: HostId,
        term: u64,
    },
    #[error("{change} without being leader or handling another node's message")]
    ChangedLogUnasked { change: LogChange },
    #[error(
        "restarted in term {term} with a log that ends at index {last_index}, although it had acknowledged the \
         committed entry {} of term {}",
        .entry.index,
        .entry.term
    )]
    LostCountedEntry {
        term: u64,
        last_index: u64,
        entry: LogPosition,
    },
    #[error("committed index {index}, which no leader has committed")]
    CommittedAsFollower { index: u64 },
    #[error("committed index {index}, which it can know to be on {} of {nodes} nodes ({known})", .known.len())]
    CommittedOnMinority { index: u64, nodes: usize, known: HostSet },
    #[error(
        "committed index {index} of term {entry_term} as leader of term {term}, before a majority had acknowledged an \
         entry of its own term"
    )]
    CommittedEarlierTerm { index: u64, entry_term: u64, term: u64 },
    #[error("committed index {index}, which {lost} had acknowledged but lost in a restart")]
    CommittedLostEntry { index: u64, lost: HostSet },
    #[error(
        "restarted in term {term} with a log that ends at index {last_index}, so the committed entry {entry_index} of \
         term {entry_term} is safe on only {count} of {nodes} nodes"
    )]
    LostCommittedEntry {
        term: u64,
        last_index: u64,
        entry_index: u64,
        entry_term: u64,
        count: usize,
        nodes: usize,
    },
}

impl Finding for ReplicationAction {}

/// A change to a follower's log.
#[derive(Debug, thiserror::Error)]
enum LogChange {
    #[error("deleted its entries from index {from}")]
    Truncate { from: u64 },
    #[error("appended an entry of term {term} at index {index}")]
    Append { term: u64, index: u64 },
    #[error("replaced an earlier entry but kept its entry of term {term} at index {index}")]
    Keep { term: u64, index: u64 },
}

impl LogChange {
    /// Describes the log of a leader that cannot have requested this change.
    fn describe_leader_log(&self) -> &'static str {
        match self {
            LogChange::Truncate { .. } => "has the same entry there",
            LogChange::Append { .. } | LogChange::Keep { .. } => "has no such entry",
        }
    }
}
