//! The rules for taking and installing snapshots (Raft paper, section 7 and figure 13).

use super::replication::{REJECT_EARLIER_TERM, check_commit};
use super::{Observations, Rule};
use crate::raft::ReplicaSet;
use crate::{CheckName, Finding, Violation};
use schism_trace::{Event, EventKind, LogPosition, Trace};

const LAST_INCLUDED: Rule = Rule {
    check: CheckName::CommittedImmutable,
    text: "a snapshot has the index and the term of the last entry that it covers (Raft paper, section 7)",
};
const ONLY_COMMITTED: Rule = Rule {
    check: CheckName::CommitQuorum,
    text: "a snapshot covers only committed entries (Raft paper, section 7)",
};
const KEEP_SUFFIX: Rule = Rule {
    check: CheckName::LogMatching,
    text: "a snapshot replaces exactly the entries up to its index; if it matches the log, the later entries remain \
           (Raft paper, section 7 and figure 13)",
};
const DISCARD_CONFLICT: Rule = Rule {
    check: CheckName::LogMatching,
    text: "a node discards its whole log if that conflicts with a snapshot's last entry (Raft paper, figure 13)",
};
const NO_ROLLBACK: Rule = Rule {
    check: CheckName::Monotonic,
    text: "a snapshot never takes a node back to an earlier state (Raft paper, figures 2 and 13)",
};

/// Returns the rule that `event` breaks, if any.
pub(super) fn check(event: &Event, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    match event.kind {
        EventKind::Restored { upto: Some(upto) } => check_last_included(event, upto, seen),
        EventKind::SnapshotInstalled { upto: Some(upto), .. } => check_last_included(event, upto, seen)
            .or_else(|| check_conflict(event, upto, before))
            .or_else(|| check_origin(event, upto, before, seen)),
        EventKind::Purge { upto } => check_committed(event, upto, before),
        EventKind::Commit { upto } if node.new_snapshot == Some(upto) && upto.index < node.commit_index => NO_ROLLBACK
            .broken(
                event,
                &[],
                SnapshotAction::RolledBack {
                    from: node.commit_index,
                    index: upto.index,
                },
            ),
        _ => None,
    }
}

/// Explains a violation of log matching in which `event` deletes or moves the entries directly after a snapshot that is
/// new in the same report.
pub(super) fn explain_log_change(
    violation: &Violation,
    event: &Event,
    trace: &Trace,
    seen: &Observations,
) -> Option<Violation> {
    if violation.check != CheckName::LogMatching {
        return None;
    }

    let first_changed = match event.kind {
        EventKind::Truncate { from } => from,
        EventKind::Append { at, payload, .. } if is_moved(event, at, payload, trace) => at.index,
        _ => return None,
    };
    let upto = find_new_snapshot(event, trace)?;
    if first_changed != upto.index + 1 {
        return None;
    }

    let action = SnapshotAction::ChangedSuffix { index: upto.index };
    check_last_included(event, upto, seen).or_else(|| KEEP_SUFFIX.broken(event, &[], action))
}

/// Returns whether the host of `event` has had the entry that it appends at another index before.
fn is_moved(event: &Event, new: LogPosition, new_payload: u64, trace: &Trace) -> bool {
    let earlier = trace.events.iter().take_while(|other| *other != event);
    earlier
        .filter(|other| other.host == event.host)
        .any(|other| match other.kind {
            EventKind::Append { at, payload, .. } => payload == new_payload && at.index != new.index,
            _ => false,
        })
}

/// Returns the end of a snapshot that the host of `event` reports between the same two messages as `event`.
fn find_new_snapshot(event: &Event, trace: &Trace) -> Option<LogPosition> {
    let own_events: Vec<&Event> = trace.events.iter().filter(|other| other.host == event.host).collect();
    let is_message = |event: &&Event| matches!(event.kind, EventKind::Deliver { .. } | EventKind::Send { .. });
    let report = own_events.split(is_message).find(|report| report.contains(&event))?;

    report.iter().find_map(|event| match event.kind {
        EventKind::SnapshotInstalled { upto, .. } => upto,
        EventKind::Purge { upto } => Some(upto),
        _ => None,
    })
}

fn check_last_included(event: &Event, upto: LogPosition, seen: &Observations) -> Option<Violation> {
    // A single node can append, commit and discard an entry without ever reporting it.
    if seen.created_at.contains_key(&upto) || seen.nodes.len() == 1 {
        return None;
    }

    let LogPosition { index, term, .. } = upto;
    LAST_INCLUDED.broken(event, &[], SnapshotAction::EndedAtUnknownEntry { index, term })
}

fn check_conflict(event: &Event, upto: LogPosition, before: &ReplicaSet) -> Option<Violation> {
    let LogPosition { index, term, .. } = upto;
    let log = &before.node(event.host).log;
    let own_term = log.get(&index)?.leader.term;
    if own_term == term || !log.contains_key(&(index + 1)) {
        return None;
    }
    DISCARD_CONFLICT.broken(event, &[], SnapshotAction::KeptConflict { index, term, own_term })
}

/// Checks that a snapshot beyond a node's log does not come from an earlier term, and is committed.
fn check_origin(event: &Event, upto: LogPosition, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    if let Some(sender) = node.last_sender
        && node.last_heard_term < node.term
    {
        let action = SnapshotAction::InstalledFromEarlierTerm {
            term: node.term,
            heard: node.last_heard_term,
        };
        return REJECT_EARLIER_TERM.broken(event, &[sender], action);
    }

    // The node may have appended, committed and compacted the entries in one event.
    let may_commit = check_commit(event, upto, before, seen).is_none();
    if may_commit {
        return None;
    }
    check_committed(event, upto, before)
}

fn check_committed(event: &Event, upto: LogPosition, before: &ReplicaSet) -> Option<Violation> {
    let committed = before.last_committed().map_or(0, |last| last.index);
    let index = upto.index;
    if index <= committed {
        return None;
    }
    ONLY_COMMITTED.broken(event, &[], SnapshotAction::CoveredUncommitted { index, committed })
}

/// An action that breaks a rule for snapshots.
#[derive(Debug, thiserror::Error)]
enum SnapshotAction {
    #[error("reported a snapshot up to index {index} of term {term}, but no log has had an entry of that term there")]
    EndedAtUnknownEntry { index: u64, term: u64 },
    #[error("took a snapshot up to index {index}, although no node had committed beyond index {committed}")]
    CoveredUncommitted { index: u64, committed: u64 },
    #[error("installed a snapshot in term {term}, after a message from term {heard}")]
    InstalledFromEarlierTerm { term: u64, heard: u64 },
    #[error("went from commit index {from} back to a snapshot up to index {index}")]
    RolledBack { from: u64, index: u64 },
    #[error("deleted or moved entries after its new snapshot, which ends at index {index}")]
    ChangedSuffix { index: u64 },
    #[error(
        "installed a snapshot up to index {index} of term {term} and kept its later entries, although its own entry \
         at that index had term {own_term}"
    )]
    KeptConflict { index: u64, term: u64, own_term: u64 },
}

impl Finding for SnapshotAction {}
