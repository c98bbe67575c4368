//! The rules of figure 2 of the Raft paper, checked on the state that external programs report.
//!
//! The invariants of [`super`] fail only once a broken rule has had a consequence, and most of them assume that events
//! describe durable state. Programs report the state in their memory after every event. That shows each decision, so a
//! rule fails as soon as it is broken. Message bodies are not interpreted: a message is taken to tell its receiver
//! everything that the sender has done so far, which is an upper bound for any protocol.
//!
//! The text of a rule states only what the trace contradicts. It does not guess which part of the program is the cause.

mod elections;
mod ignored_leader;
mod observations;
mod reactions;
mod reads;
mod replication;
mod snapshots;
#[cfg(test)]
mod tests;

use super::{Property, ReplicaSet, committed_immutable, leader_completeness, log_matching};
use crate::history::History;
use crate::{AnyFinding, CheckName, Finding, Seconds, Violation};
use ignored_leader::IgnoredLeader;
use observations::Observations;
use reactions::Reactions;
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, LogPosition, Trace};
use std::collections::BTreeMap;
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// The options of [`check_reported`]. Each enables more rules than the default has.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReportOptions {
    /// Whether every node must report its state. A key-value store must then also follow the rules for reads, which
    /// exclude leases.
    pub is_required: bool,
    /// A lower bound on the nodes' timeouts, in true time. It enables the rules for reacting to heartbeats and votes.
    pub min_timeout: Option<Duration>,
}

/// A rule, with its source, and the check under which it is reported.
struct Rule {
    check: CheckName,
    text: &'static str,
}

impl Rule {
    /// Returns the violation in which the host of `event` did `action`, involving `others`.
    fn broken(&self, event: &Event, others: &[HostId], action: impl Finding) -> Option<Violation> {
        let finding = BrokenRule::Action {
            time: Seconds(event.time),
            node: event.host,
            action: action.into(),
            rule: self.text,
        };
        let nodes = [&[event.host], others].concat();
        Some(Violation::from_event(self.check, event, &nodes, &[], finding))
    }
}

const REPORT_STATE: Rule = Rule {
    check: CheckName::ReportedState,
    text: "every node reports its Raft state from `init` onwards (`report_raft` in the Python library)",
};
const RECOVER_LOG: Rule = Rule {
    check: CheckName::LogDurability,
    text: "a node restarts with a log that it had before (Raft paper, figure 2)",
};
const COMMIT_BEFORE_RESPONDING: Rule = Rule {
    check: CheckName::ReportedState,
    text: "a node responds to a write only after its entry is committed (Raft paper, section 5.3)",
};

/// An invariant, and its text.
struct Invariant {
    property: Box<dyn Property>,
    rule: &'static str,
}

/// Returns the invariants that also hold for state in memory.
fn invariants() -> [Invariant; 3] {
    [
        Invariant {
            property: Box::new(log_matching::LogMatching::default()),
            rule: "two logs that have an entry with the same index and term are identical up to that entry (Raft \
                   paper, section 5.3)",
        },
        Invariant {
            property: Box::new(leader_completeness::LeaderCompleteness::default()),
            rule: "a leader has every committed entry (Raft paper, section 5.4.1)",
        },
        Invariant {
            property: Box::new(committed_immutable::CommittedImmutable::default()),
            rule: "all nodes commit the same entry at an index, and none deletes it (Raft paper, figure 3)",
        },
    ]
}

/// Returns the first violation of a rule in a sorted trace. Later ones are usually its consequences.
///
/// `history` is given if the service is a key-value store, whose writes must go through the log.
pub fn check_reported(trace: &Trace, history: Option<&History>, options: ReportOptions) -> Option<Violation> {
    let ReportOptions {
        is_required,
        min_timeout,
    } = options;
    let mut write_starts = BTreeMap::new();
    let mut read_starts = BTreeMap::new();
    for operation in history.iter().flat_map(|history| &history.operations) {
        if operation.op.is_write() {
            write_starts.insert(operation.request_id, operation.start);
        } else {
            read_starts.insert(operation.request_id, operation.start);
        }
    }
    let checks_reads = history.is_some() && is_required;

    let mut cluster = ReplicaSet::default();
    let mut seen = Observations::new(trace);
    let mut invariants = invariants();
    let mut reactions = min_timeout.map(Reactions::new);
    let mut ignored_leader = min_timeout.map(IgnoredLeader::new);
    let is_of_node = |event: &&Event| (1..=trace.nodes).contains(&event.host.index());
    for event in trace.events.iter().filter(is_of_node) {
        let violation = check_completeness(event, &seen, &write_starts, is_required)
            .or_else(|| reactions.as_mut()?.observe(event, &seen))
            .or_else(|| ignored_leader.as_mut()?.observe(event, &seen))
            .or_else(|| elections::check(event, &cluster, &seen))
            .or_else(|| snapshots::check(event, &cluster, &seen))
            .or_else(|| replication::check(event, &cluster, &seen));
        if let Some(violation) = violation {
            return snapshots::explain_log_change(&violation, event, trace, &seen).or(Some(violation));
        }
        if checks_reads && let Some(violation) = reads::check(event, &cluster, &seen, &read_starts) {
            return Some(violation);
        }
        for invariant in &mut invariants {
            if let Some(violation) = check_invariant(invariant, event, &cluster, &seen) {
                return Some(violation);
            }
        }

        seen.apply(event, &cluster);
        cluster.apply(event);
        if let EventKind::Restored { upto } = event.kind {
            restore_snapshot(event, upto, &mut cluster);
        }
    }
    None
}

/// Applies the snapshot with which a node has restarted. A crash may have separated it from its commit, which is recorded
/// only after a sync.
fn restore_snapshot(event: &Event, upto: Option<LogPosition>, cluster: &mut ReplicaSet) {
    if let Some(upto) = upto
        && cluster.holds(cluster.node(event.host), upto)
    {
        let kind = EventKind::Commit { upto };
        cluster.apply(&Event { kind, ..*event });
    }
    cluster.restore_snapshot(event.host, upto);
}

/// Passes `event` to an invariant, and adds its text to a violation.
fn check_invariant(
    invariant: &mut Invariant,
    event: &Event,
    before: &ReplicaSet,
    seen: &Observations,
) -> Option<Violation> {
    let mut violation = invariant.property.observe(event, before)?;

    // Until a process has reported its term, its events describe what it recovered from disk.
    if !seen.node(event.host).has_reported {
        let action = UnreportedAction::Recovery;
        return RECOVER_LOG.broken(event, &[], action);
    }

    let certificate = &mut violation.certificate;
    certificate.finding = BrokenRule::Invariant {
        finding: certificate.finding.clone(),
        rule: invariant.rule,
    }
    .into();
    // As in the other rules, the node that is at fault comes first.
    sort_by_key(&mut certificate.nodes, |node| *node != event.host);
    certificate.terms.clear();
    Some(violation)
}

/// Checks that the reports account for what a node does. `writes` holds the time at which each write was invoked.
fn check_completeness(
    event: &Event,
    seen: &Observations,
    writes: &BTreeMap<RequestId, ScenarioTime>,
    is_required: bool,
) -> Option<Violation> {
    let has_reported_entries = !seen.created_at.is_empty();
    match event.kind {
        EventKind::Send { .. } if is_required && !seen.node(event.host).has_reported => {
            REPORT_STATE.broken(event, &[], UnreportedAction::Message)
        }
        EventKind::Acknowledge { request_id, .. } if is_required || has_reported_entries => {
            let invoked = *writes.get(&request_id)?;
            // An entry may hold several writes, but none that was invoked after the entry was created.
            let has_committed_entry_since = seen.newest_committed >= invoked;
            if has_committed_entry_since {
                return None;
            }

            let action = UnreportedAction::Write {
                invoked: Seconds(invoked),
            };
            COMMIT_BEFORE_RESPONDING.broken(event, &[], action)
        }
        _ => None,
    }
}

/// A violation, with the rule that it contradicts.
#[derive(Debug, thiserror::Error)]
enum BrokenRule {
    #[error("at {time}, {node} {action}. Rule: {rule}")]
    Action {
        time: Seconds,
        node: HostId,
        action: AnyFinding,
        rule: &'static str,
    },
    #[error("{finding}. Rule: {rule}")]
    Invariant { finding: AnyFinding, rule: &'static str },
}

impl Finding for BrokenRule {
    fn rule(&self) -> Option<&'static str> {
        let (BrokenRule::Action { rule, .. } | BrokenRule::Invariant { rule, .. }) = self;
        Some(rule)
    }
}

/// An action that a node's reports do not account for.
#[derive(Debug, thiserror::Error)]
enum UnreportedAction {
    #[error("restarted with a log that it never had")]
    Recovery,
    #[error("sent a message without having reported its Raft state")]
    Message,
    #[error(
        "acknowledged a write that was invoked at {invoked}, but no entry appended since then is reported as \
         committed"
    )]
    Write { invoked: Seconds },
}

impl Finding for UnreportedAction {}
