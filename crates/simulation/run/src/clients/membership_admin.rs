//! The admin client, which applies the membership changes that active faults request, and adds a node again when
//! it has a new disk.
//!
//! The admin client runs on a client host and is subject to that host's partitions. It tries each node in turn, follows
//! leader hints, and retries until a node reports success or a different membership is requested.

use super::shared_state::{MemberAbsence, SharedClientState};
use crate::systems::{MembershipChange, ReconfigureRequest, ReconfigureResult};
use schism_faults::effect::Members;
use schism_faults::schedule::FaultSubject;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, HostSet};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// The interval between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The longest timeout of a request.
const MAX_REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// The order in which requests go to the nodes. A hint only interrupts the rotation, because a deposed leader and its
/// followers could otherwise keep the client from reaching any other node.
struct TargetRotation {
    /// The nodes, starting with the one whose turn it is.
    nodes: VecDeque<HostId>,
    /// The leader that this node has named.
    hint: Option<HostId>,
}

impl TargetRotation {
    fn current(&self) -> HostId {
        self.hint.unwrap_or(self.nodes[0])
    }

    /// Continues after an attempt that has failed with `hint`.
    fn advance(&mut self, hint: Option<HostId>) {
        if self.hint.is_none() && hint.is_some_and(|leader| self.nodes.contains(&leader)) {
            self.hint = hint;
        } else {
            self.hint = None;
            self.nodes.rotate_left(1);
        }
    }
}

/// Returns the timeout of a request. It may need three commits: one to add a learner and two to change the voters.
fn request_timeout(shared: &SharedClientState) -> Duration {
    let is_failover_time_known = !shared.failover.is_zero();
    if !is_failover_time_known {
        return MAX_REQUEST_TIMEOUT;
    }

    let three_commits = 3 * shared.attempt_timeout;
    (three_commits + shared.failover).min(MAX_REQUEST_TIMEOUT)
}

/// Runs the admin client on `host` until the run ends. Initially, all nodes that are not stateless are voters.
///
/// Each iteration compares the members that the faults request with those that the cluster has confirmed, and sends
/// one request if they differ, or if a member has a new disk and must be added again.
pub(super) async fn run_admin(host: Host, shared: Rc<SharedClientState>) {
    let member_nodes = host
        .sim_state()
        .with_active_faults(|active| active.topology().member_nodes());
    let timeout = request_timeout(&shared);
    // The current members, if they are known.
    let mut confirmed = Some(Members::from_voters(member_nodes));
    let mut targets = TargetRotation {
        nodes: member_nodes.iter().collect(),
        hint: None,
    };

    loop {
        let change = requested_change(&host, &shared);
        let are_members_confirmed = confirmed == Some(change.members);
        let has_replaced_member = !change.replaced.intersection(change.members.nodes()).is_empty();
        if are_members_confirmed && !has_replaced_member {
            // Polling would change the order in which hosts run. If no membership fault is triggered, the replay has no
            // admin client, and would then diverge.
            host.sim_state().reconfiguration_needed().await;
            continue;
        }

        let request = ReconfigureRequest {
            client: &host,
            node: targets.current(),
            change,
            timeout,
        };
        let Some(response) = shared.cluster.reconfigure(request) else {
            // The system does not support the change. A node with a new disk then has to recover by itself.
            shared.replaced_nodes.set(HostSet::EMPTY);
            if are_members_confirmed {
                // Only a replacement was requested, so no membership fault has been ignored.
                continue;
            }
            report_unsupported(&host, change.members);
            return;
        };

        // The request may take effect even if it is never confirmed, so the members are unknown until it succeeds.
        confirmed = None;
        let removed = member_nodes.difference(change.members.nodes());
        record_started_change(&shared, removed, change.replaced, host.scenario_time());

        match response.await {
            ReconfigureResult::Done => {
                confirmed = Some(change.members);
                record_completed_change(&shared, change.members, removed, host.scenario_time());
                continue;
            }
            ReconfigureResult::Refused { hint } => targets.advance(hint),
            ReconfigureResult::Unknown => targets.advance(None),
        }
        host.sleep(RETRY_INTERVAL).await;
    }
}

/// Returns the members that the active faults request, and the nodes that must be added again.
fn requested_change(host: &Host, shared: &SharedClientState) -> MembershipChange {
    MembershipChange {
        members: host.sim_state().with_active_faults(|active| active.members()),
        replaced: update_replaced_nodes(host, shared),
    }
}

/// Adds the newly wiped nodes to those that must be added to the cluster again, and returns all of them.
fn update_replaced_nodes(host: &Host, shared: &SharedClientState) -> HostSet {
    let wiped = host.sim_state().take_wiped_nodes();
    let replaced = shared.replaced_nodes.get().union(wiped);
    shared.replaced_nodes.set(replaced);
    replaced
}

/// Records that a request to remove or replace nodes is in flight.
fn record_started_change(shared: &SharedClientState, removed: HostSet, replaced: HostSet, now: ScenarioTime) {
    shared.absent_nodes.update(|absent| absent.union(removed));
    begin_absences(shared, removed.union(replaced), now);
}

/// Records that the cluster has confirmed `members`, and that the nodes in `removed` are not among them.
fn record_completed_change(shared: &SharedClientState, members: Members, removed: HostSet, now: ScenarioTime) {
    shared.replaced_nodes.set(HostSet::EMPTY);
    shared.reconfigured_at.set(now);
    end_absences(shared, members.nodes(), now);

    // A node whose time to recover has passed while it was absent is not tested again.
    let failed = shared.recovery.failed_nodes();
    shared
        .absent_nodes
        .update(|absent| removed.union(absent.intersection(failed)));
}

/// Records that `nodes` may not be members from now on.
fn begin_absences(shared: &SharedClientState, nodes: HostSet, now: ScenarioTime) {
    let mut absences = shared.absences.borrow_mut();
    for node in nodes.iter() {
        let is_absent = absences
            .iter()
            .any(|absence| absence.node == node && absence.until > now);
        if !is_absent {
            absences.push(MemberAbsence {
                node,
                from: now,
                until: ScenarioTime::NEVER,
            });
        }
    }
}

/// Records that the cluster has confirmed `members`.
fn end_absences(shared: &SharedClientState, members: HostSet, now: ScenarioTime) {
    for absence in shared.absences.borrow_mut().iter_mut() {
        if members.contains(absence.node) {
            absence.until = absence.until.min(now);
        }
    }
}

/// Reports that the system cannot change to `members`, which makes the run inconclusive.
fn report_unsupported(host: &Host, members: Members) {
    let reason = if members.learners.is_empty() {
        "membership faults have no effect: the members of this system are fixed; a service can implement \
         `SystemUnderTest::reconfigure`"
    } else {
        "membership faults with `learners` have no effect: this system has no way to add a learner"
    };
    host.sim_state()
        .report_ineffective_fault(FaultSubject::Reconfigurations, reason);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_is_tried_although_all_name_a_deposed_leader() {
        let mut targets = TargetRotation {
            nodes: [1, 2, 3].map(HostId).into(),
            hint: None,
        };

        let mut tried = Vec::new();
        for _ in 0..5 {
            tried.push(targets.current().0);
            targets.advance(Some(HostId(1)));
        }
        assert_eq!(tried, [1, 1, 2, 1, 3]);
    }
}
