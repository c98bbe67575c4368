//! The effects of faults, and the situations in which the rules of Raft matter. A test that never reached one would pass
//! even if the corresponding rule were missing.

use schism_core::fault::active_faults::affected_links;
use schism_core::fault::message_chaos::MessageFaultKind;
use schism_core::fault::schedule::FaultKind;
use schism_core::run::CompletedRun;
use schism_core::scenario::CoveragePoint;
use schism_core::trace::{DropReason, EventKind, HostId, MessageKind, Role};
use std::collections::BTreeMap;

/// Returns every situation, and whether it occurred in `run`.
pub(crate) fn find(run: &CompletedRun) -> Vec<(&'static str, bool)> {
    let has_event = |is_wanted: &dyn Fn(EventKind) -> bool| run.trace.events.iter().any(|event| is_wanted(event.kind));
    let has_drop = |cause| has_event(&|kind| matches!(kind, EventKind::Drop { reason, .. } if reason == cause));
    let is_transfer = |kind| matches!(kind, EventKind::Deliver { class: MessageKind::Other, .. });
    let is_delayed = run.message_faults.iter().any(|fault| fault.action == MessageFaultKind::Delay);
    let mut situations = vec![
        ("message_dropped_by_partition", has_drop(DropReason::Partition)),
        ("message_lost", has_drop(DropReason::Loss)),
        ("message_reordered", is_delayed && run.outcome.counters.messages_reordered > 0),
        ("message_duplicated", run.outcome.counters.messages_duplicated > 0),
        ("leadership_transfer_requested", has_event(&is_transfer)),
        ("cluster_split_in_half", is_split_in_half(run)),
        ("append_from_earlier_term", has_stale_delivery(run, MessageKind::AppendEntries)),
        ("vote_request_from_earlier_term", has_stale_delivery(run, MessageKind::Vote)),
        ("leader_elected_with_uncommitted_entries", has_leader_with_backlog(run)),
    ];
    // A node stops by itself only after a disk error, which few cases have.
    let points = run.outcome.coverage.iter().filter(|(point, _)| **point != CoveragePoint::NodeStopped);
    situations.extend(points.map(|(point, hits)| (point.name(), *hits > 0)));
    situations
}

/// Returns whether a partition left a node in contact with exactly half of the cluster, itself included.
fn is_split_in_half(run: &CompletedRun) -> bool {
    let topology = &run.plan.spec.topology;
    run.plan.faults().iter().filter(|fault| matches!(fault.kind, FaultKind::Partition(_))).any(|fault| {
        let links = affected_links(&fault.kind, topology, None);
        2 * topology.node_ids().filter(|node| links.contains(&(HostId(1), *node))).count() == topology.node_count
    })
}

/// Returns whether a request of this kind reached a node with a later term than its sender had.
fn has_stale_delivery(run: &CompletedRun, kind: MessageKind) -> bool {
    let (mut terms, mut sent_in) = (BTreeMap::new(), BTreeMap::new());
    run.trace.events.iter().any(|event| {
        let term = terms.entry(event.host).or_default();
        match event.kind {
            EventKind::Vote { term: now, .. } => *term = now,
            EventKind::Send { message, class, .. } if class == kind => drop(sent_in.insert(message, *term)),
            EventKind::Deliver { message, .. } => return sent_in.get(&message).is_some_and(|sent| *term > *sent),
            _ => {}
        }
        false
    })
}

/// Returns whether a node was elected with entries that no node had committed (Raft paper, figure 8).
fn has_leader_with_backlog(run: &CompletedRun) -> bool {
    let (mut last_indices, mut commit_index) = (BTreeMap::new(), 0);
    run.trace.events.iter().any(|event| {
        let last_index = last_indices.entry(event.host).or_default();
        match event.kind {
            EventKind::Append { at, .. } => *last_index = at.index,
            EventKind::Commit { upto } => commit_index = upto.index.max(commit_index),
            EventKind::Role { role: Role::Leader, .. } => return *last_index > commit_index,
            _ => {}
        }
        false
    })
}
