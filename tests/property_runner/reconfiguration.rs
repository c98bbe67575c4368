//! The rules that keep a cluster available while its members change (Raft dissertation, section 4.2).
//!
//! They are not among the checks of every run, because a correct Raft may omit them, and because other faults can have
//! the same effects as their absence.

use super::timed_fault;
use schism_core::check::leader_tenures::tenures;
use schism_core::fault::kinds::{Crash, Membership, Messages, SlowDisk};
use schism_core::fault::schedule::{MessageChaos, Target};
use schism_core::run::CompletedRun;
use schism_core::scenario::Scenario;
use schism_core::trace::{EventKind, HostId, HostSet, MessageKind};
use std::ops::Range;

/// The period for which the node is removed.
const REMOVAL_MS: Range<u64> = 300..2200;
/// The part of that period in which the cluster must have one leader. It lasts for several election timeouts.
const STABLE_NS: Range<u64> = 900_000_000..REMOVAL_MS.end * 1_000_000;

/// Returns `base` with `voters` voters, one learner and a healthy network. The voter `removed` leaves, and returns with a
/// slow disk.
pub(crate) fn remove_and_add(base: &Scenario, voters: u16, removed: HostId) -> Scenario {
    let target = |node: HostId| Target(node.to_string());
    let learners = vec![target(HostId(voters + 1))];
    let initial = Membership { voters: (1..=voters).map(HostId).map(target).collect(), learners };
    let mut reduced = initial.clone();
    reduced.voters.retain(|voter| *voter != target(removed));

    let mut scenario = Scenario { nemesis: None, ..base.clone() };
    scenario.swarm.as_mut().unwrap().nodes = [voters + 1; 2];
    // A pre-vote would keep the removed node from requesting votes at all.
    scenario.pre_vote = Some(false);
    scenario.faults = vec![
        timed_fault(0..REMOVAL_MS.end, initial),
        timed_fault(REMOVAL_MS, reduced),
        timed_fault(REMOVAL_MS.end..base.timing.duration_ms, SlowDisk { target: target(removed), extra_ms: 40 }),
    ];
    scenario
}

/// Changes a scenario of [`remove_and_add`], so that the leader restarts while only its own log has the removal.
pub(crate) fn interrupt_removal(scenario: &mut Scenario) {
    let start_ms = REMOVAL_MS.start;
    scenario.faults.extend([
        timed_fault(
            start_ms..start_ms + 150,
            Messages {
                from: vec!["n1".into()],
                to: Vec::new(),
                kinds: vec![MessageKind::AppendEntries],
                chaos: MessageChaos { loss_ppm: 1_000_000, ..MessageChaos::NONE },
            },
        ),
        timed_fault(start_ms + 100..start_ms + 150, Crash { target: "n1".into() }),
    ]);
}

/// Describes a rule that a run of [`remove_and_add`] has broken, if there is one.
pub(crate) fn find_broken_rule(run: &CompletedRun, removed: HostId) -> Option<&'static str> {
    let mut leaders = tenures(&run.trace);
    leaders.retain(|tenure| tenure.from_ns < STABLE_NS.end && tenure.until_ns > STABLE_NS.start);

    if leaders.iter().any(|tenure| tenure.node == removed) {
        return Some("a removed leader did not step down (section 4.2.2)");
    }
    if leaders.len() != 1 {
        return Some("the leader changed while a node was removed (section 4.2.3)");
    }

    let stable_events = run.trace.events.iter().filter(|event| STABLE_NS.contains(&event.t_ns));
    let appends = stable_events.filter(|event| matches!(event.kind, EventKind::Append { .. }));
    let replicas: HostSet = appends.map(|event| event.host).collect();
    if run.trace.node_ids().any(|node| node != removed && !replicas.contains(node)) {
        return Some("a member received no entries after the change (section 4.2.1)");
    }
    if !catches_up_before_it_votes(run, removed) {
        return Some("a node became a voter before it had caught up (section 4.2.1)");
    }
    None
}

/// Returns whether `node` had the entries that were committed in its absence when it became a voter again.
fn catches_up_before_it_votes(run: &CompletedRun, node: HostId) -> bool {
    let mut missed_index = 0;
    let mut stored_index = 0;

    for event in &run.trace.events {
        match event.kind {
            EventKind::Commit { upto } if event.t_ns < STABLE_NS.end => missed_index = missed_index.max(upto.index),
            EventKind::Append { at, .. } | EventKind::SnapshotInstalled { upto: Some(at), .. }
                if event.host == node =>
            {
                stored_index = at.index;
            }
            EventKind::Members { voters, .. } if event.t_ns >= STABLE_NS.end && voters.contains(node) => break,
            _ => {}
        }
    }
    stored_index >= missed_index
}
