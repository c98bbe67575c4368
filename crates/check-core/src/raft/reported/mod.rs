//! The rules of figure 2 of the Raft paper, checked on the state that external programs report.
//!
//! The invariants of [`super`] fail only once a broken rule has had a consequence, and most of them assume that events
//! describe durable state. Programs report the state in their memory after every event. That shows each decision, so a
//! rule fails as soon as it is broken. Message bodies are not interpreted: a message is taken to tell its receiver
//! everything that the sender has done so far, which is an upper bound for any protocol.

mod elections;
mod observations;
mod reads;
mod replication;
#[cfg(test)]
mod tests;

use super::{ClusterState, Property, committed_immutable, leader_completeness, log_matching};
use crate::history::History;
use crate::{AnyFinding, CheckName, Finding, Seconds, Violation};
use observations::Observations;
use schism_trace::kv::RequestId;
use schism_trace::{Event, EventKind, HostId, Trace};
use std::collections::BTreeMap;

/// A rule, with its source, and the check under which it is reported.
struct Rule(CheckName, &'static str);

impl Rule {
    /// Returns the violation in which the host of `event` did `action`, involving `others`.
    fn broken(&self, event: &Event, others: &[HostId], action: impl Finding) -> Option<Violation> {
        let finding = BrokenRule::Action {
            time: Seconds(event.t_ns),
            node: event.host,
            action: action.into(),
            rule: self.1,
        };
        Some(Violation::from_event(
            self.0,
            event,
            &[&[event.host], others].concat(),
            &[],
            finding,
        ))
    }
}

const REPORT_STATE: Rule = Rule(
    CheckName::ReportedState,
    "this scenario requires nodes to report their Raft state from `init` onwards (`report_raft` in the Python library)",
);
const RECOVER_LOG: Rule = Rule(
    CheckName::LogDurability,
    "the log on disk follows the log in memory, including its deletions (Raft paper, figure 2)",
);
const COMMIT_BEFORE_RESPONDING: Rule = Rule(
    CheckName::ReportedState,
    "respond to a write only after its entry is committed (Raft paper, section 5.3), and report the real `log` and \
     `commit_index`",
);

/// An invariant, and the rule that preserves it.
type Invariant = (Box<dyn Property>, &'static str);

/// Returns the invariants that also hold for state in memory.
fn invariants() -> [Invariant; 3] {
    [
        (
            Box::new(log_matching::LogMatching::default()),
            "a follower accepts entries only if its entry at prevLogIndex has the term prevLogTerm, and deletes a \
             conflicting entry with all that follow it (Raft paper, section 5.3)",
        ),
        (
            Box::new(leader_completeness::LeaderCompleteness::default()),
            "a leader has every committed entry (Raft paper, section 5.4.1)",
        ),
        (
            Box::new(committed_immutable::CommittedImmutable::default()),
            "a committed entry never changes, so a follower commits only entries that it has matched with the \
             leader's: min(leaderCommit, index of last new entry) (Raft paper, figure 2 and section 5.3)",
        ),
    ]
}

/// Returns the first violation of a rule in a sorted trace. Later ones are usually its consequences.
///
/// `history` is given if the service is a key-value store, whose writes must go through the log. If `is_required` is set,
/// every node must report its state, and such a store must also follow the rules for reads, which exclude leases.
pub fn check_reported(trace: &Trace, history: Option<&History>, is_required: bool) -> Option<Violation> {
    let [writes, reads] = [true, false].map(|is_write| -> BTreeMap<RequestId, u64> {
        let operations = history.iter().flat_map(|history| &history.operations);
        let selected = operations.filter(|operation| operation.op.is_write() == is_write);
        selected
            .map(|operation| (operation.request_id, operation.start_ns))
            .collect()
    });
    let (mut cluster, mut seen, mut invariants) = (ClusterState::default(), Observations::new(trace), invariants());
    for event in trace
        .events
        .iter()
        .filter(|event| (1..=trace.nodes).contains(&event.host.index()))
    {
        let violation = check_completeness(event, &seen, &writes, is_required)
            .or_else(|| elections::check(event, &cluster, &seen))
            .or_else(|| replication::check(event, &cluster, &seen))
            .or_else(|| {
                history
                    .filter(|_| is_required)
                    .and_then(|_| reads::check(event, &cluster, &seen, &reads))
            })
            .or_else(|| {
                invariants
                    .iter_mut()
                    .find_map(|invariant| check_invariant(invariant, event, &cluster, &seen))
            });
        if violation.is_some() {
            return violation;
        }
        seen.apply(event, &cluster);
        cluster.apply(event);
        if let EventKind::Restored { upto } = event.kind {
            cluster.restore_snapshot(event.host, upto);
        }
    }
    None
}

fn check_invariant(
    (property, rule): &mut Invariant,
    event: &Event,
    before: &ClusterState,
    seen: &Observations,
) -> Option<Violation> {
    let mut violation = property.observe(event, before)?;
    let certificate = &mut violation.certificate;
    if !seen.node(event.host).has_reported {
        let action = UnreportedAction::Recovery;
        return RECOVER_LOG.broken(event, &[], action);
    }

    certificate.finding = BrokenRule::Invariant {
        finding: certificate.finding.clone(),
        rule,
    }
    .into();
    // As in the other rules, the node that is at fault comes first.
    certificate.nodes.sort_by_key(|node| *node != event.host);
    certificate.terms.clear();
    Some(violation)
}

/// Checks that the reports account for what a node does. `writes` holds the time at which each write was invoked.
fn check_completeness(
    event: &Event,
    seen: &Observations,
    writes: &BTreeMap<RequestId, u64>,
    is_required: bool,
) -> Option<Violation> {
    match event.kind {
        EventKind::Send { .. } if is_required && !seen.node(event.host).has_reported => {
            REPORT_STATE.broken(event, &[], UnreportedAction::Message)
        }
        // An entry may hold several writes, but none that was invoked after the entry was created.
        EventKind::Acknowledge { request_id, .. } if is_required || !seen.created_ns.is_empty() => {
            let invoked_ns = *writes
                .get(&request_id)
                .filter(|invoked_ns| seen.newest_committed_ns < **invoked_ns)?;
            let action = UnreportedAction::Write {
                invoked: Seconds(invoked_ns),
            };
            COMMIT_BEFORE_RESPONDING.broken(event, &[], action)
        }
        _ => None,
    }
}

/// A violation, with the rule that would have prevented it.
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
