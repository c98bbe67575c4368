//! The admin client, which applies the membership changes that active faults request, and adds a node again when
//! it has a new disk.
//!
//! The admin client runs on a client host and is subject to that host's partitions. It tries each node in turn, follows
//! leader hints, and retries until a node reports success or a different membership is requested.

use super::shared_state::{MemberAbsence, SharedClientState};
use crate::systems::{MembershipChange, ReconfigureRequest, ReconfigureResult, tolerated_clock_rate};
use schism_faults::effect::Members;
use schism_faults::schedule::FaultSubject;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, HostSet};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

/// The interval between attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The longest timeout of a request to a node that may not be the leader.
const MAX_REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);

/// One request of the admin client.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct MembershipAttempt {
    /// The requested members.
    pub members: Members,
    /// The time at which the request was sent.
    #[serde(rename = "sent_at_ns")]
    pub sent_at: ScenarioTime,
    /// The response, if it says that the change is committed.
    pub confirmation: Option<Confirmation>,
}

/// A response that a change of members is committed.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Confirmation {
    /// The time at which it arrived.
    #[serde(rename = "at_ns")]
    pub at: ScenarioTime,
    /// The nodes that do not have their requested roles yet.
    pub pending: HostSet,
}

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

/// Returns the timeout of a request to a node that has just responded as the `leader`. By its own clock, it may wait for one
/// election timeout for the new members to respond, and for another for them to catch up.
fn leader_timeout(host: &Host, shared: &SharedClientState, leader: HostId) -> Duration {
    let clock = host.sim_state().with_active_faults(|active| active.clock_state(leader));
    let clock_rate = tolerated_clock_rate(clock.drift_ppm, shared.cluster.assumptions().max_drift_ppm);
    let waits = 2 * shared.longest_election;

    request_timeout(shared).max(waits.div_f64(clock_rate) + shared.attempt_timeout)
}

/// Runs the admin client on `host` until the run ends. Initially, all nodes that are not stateless are voters.
///
/// It sends one request at a time, for as long as some node does not have the role that the faults request for it, or has
/// a new disk and must be added again.
pub(super) async fn run_admin(host: Host, shared: Rc<SharedClientState>) {
    let member_nodes = host
        .sim_state()
        .with_active_faults(|active| active.topology().member_nodes());
    let mut has_found_leader = false;
    let mut last_requested = Members::from_voters(member_nodes);
    let mut based_on = 0;
    let mut targets = TargetRotation {
        nodes: member_nodes.iter().collect(),
        hint: None,
    };

    loop {
        let members = host.sim_state().with_active_faults(|active| active.members());
        let replaced = update_replaced_nodes(&host, &shared);

        // An earlier request may take effect even if it is never confirmed, so no node's role is known.
        let are_members_new = members != last_requested;
        if are_members_new {
            shared.unconfirmed_nodes.set(member_nodes);
        }
        let replaced_members = replaced.intersection(members.nodes());
        shared.unconfirmed_nodes.update(|nodes| nodes.union(replaced_members));

        if shared.unconfirmed_nodes.get().is_empty() {
            // Polling would change the order in which hosts run. If no membership fault is triggered, the replay has no
            // admin client, and would then diverge.
            host.sim_state().reconfiguration_needed().await;
            continue;
        }

        // A change that waits for a lost node never completes, and the replicas can only be compared while the log is idle.
        let deadline = shared.quiet_from + shared.recovery_limit.get();
        if shared.properties.exposes_state && host.scenario_time() >= deadline {
            return;
        }

        let change = MembershipChange {
            members,
            replaced,
            based_on,
        };
        let node = targets.current();
        let timeout = if has_found_leader {
            leader_timeout(&host, &shared, node)
        } else {
            request_timeout(&shared)
        };
        let request = ReconfigureRequest {
            client: &host,
            node,
            change,
            timeout,
        };
        let Some(response) = shared.cluster.reconfigure(request) else {
            // The system does not support the change. A node with a new disk then has to recover by itself.
            shared.replaced_nodes.set(HostSet::EMPTY);
            shared.unconfirmed_nodes.set(HostSet::EMPTY);
            if are_members_new {
                return report_unsupported(&host, members);
            }
            continue;
        };

        last_requested = members;
        record_attempt(&shared, change, host.scenario_time());

        let result = response.await;
        has_found_leader = matches!(result, ReconfigureResult::Outdated { .. });

        match result {
            ReconfigureResult::Done => {
                record_confirmation(&shared, members, HostSet::EMPTY, host.scenario_time());
                continue;
            }
            // A system that rejects its own number must not make this loop spin.
            ReconfigureResult::Outdated { configuration } if configuration == based_on => {}
            ReconfigureResult::Outdated { configuration } => {
                based_on = configuration;
                continue;
            }
            ReconfigureResult::Incomplete { pending } => {
                record_confirmation(&shared, members, pending, host.scenario_time());
            }
            ReconfigureResult::Refused { hint } => targets.advance(hint),
            ReconfigureResult::Unknown => targets.advance(None),
        }
        host.sleep(RETRY_INTERVAL).await;
    }
}

/// Adds the newly wiped nodes to those that must be added to the cluster again, and returns all of them.
fn update_replaced_nodes(host: &Host, shared: &SharedClientState) -> HostSet {
    let wiped = host.sim_state().take_wiped_nodes();
    let replaced = shared.replaced_nodes.get().union(wiped);
    shared.replaced_nodes.set(replaced);
    replaced
}

/// Records that a request for `change` is in flight.
fn record_attempt(shared: &SharedClientState, change: MembershipChange, now: ScenarioTime) {
    shared.membership_attempts.borrow_mut().push(MembershipAttempt {
        members: change.members,
        sent_at: now,
        confirmation: None,
    });

    let removed = shared.topology.member_nodes().difference(change.members.nodes());
    shared.absent_nodes.update(|absent| absent.union(removed));
    begin_absences(shared, removed.union(change.replaced), now);
}

/// Records that the cluster has confirmed the last request, which was for `members`, except for the `pending` nodes.
fn record_confirmation(shared: &SharedClientState, members: Members, pending: HostSet, now: ScenarioTime) {
    let mut attempts = shared.membership_attempts.borrow_mut();
    let attempt = attempts.last_mut().expect("a request precedes its confirmation");
    attempt.confirmation = Some(Confirmation { at: now, pending });

    shared.unconfirmed_nodes.set(pending);
    shared.replaced_nodes.update(|replaced| replaced.intersection(pending));
    end_absences(shared, members.nodes().difference(pending), now);
    if pending.is_empty() {
        shared.reconfigured_at.set(now);
    }

    // A node whose time to recover has passed while it was absent is not tested again.
    let stay_absent = pending.union(shared.recovery.failed_nodes());
    let removed = shared.topology.member_nodes().difference(members.nodes());
    shared
        .absent_nodes
        .update(|absent| removed.union(absent.intersection(stay_absent)));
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
