//! Membership changes by joint consensus. The leader leaves the joint configuration automatically.
//!
//! A node that rejoins becomes a voter immediately: raft-rs supports learners but has no rule for promoting them.

use super::pending_requests::ResponseSender;
use super::replica::Replica;
use super::trace_recorder::host_id;
use raft::eraftpb::{ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2};
use schism_faults::effect::Members;
use schism_run::systems::{MembershipChange, ReconfigureResult};
use schism_trace::postcard_encoding::encode;
use schism_trace::{HostId, HostSet};

/// A membership change in progress.
struct PendingChange {
    id: u64,
    voters: HostSet,
    is_applied: bool,
    reply_to: ResponseSender,
}

/// The membership changes that this node has proposed and that have not yet taken effect.
#[derive(Default)]
pub(crate) struct MembershipChanges {
    last_id: u64,
    pending: Vec<PendingChange>,
}

impl MembershipChanges {
    /// Proposes the members of `request`. An entry is committed even if they are unchanged, because the commit
    /// proves that this node is still leader.
    pub(crate) fn propose(&mut self, replica: &mut Replica, request: MembershipChange, reply_to: ResponseSender) {
        if !replica.is_leader() || replica.raw.raft.has_pending_conf() {
            return refuse(reply_to, replica.leader_hint());
        }

        // This number changes with each leader and each proposal, so a late copy of a request cannot undo a later one.
        let configuration = replica.raw.raft.term << u32::BITS | self.last_id;
        if request.based_on != configuration {
            return reply(reply_to, ReconfigureResult::Outdated { configuration });
        }

        let mut members = request.members;
        let voters = members.voters;
        let mut current_voters: Vec<u64> = replica.raw.raft.prs().conf().voters().ids().iter().collect();
        current_voters.sort_unstable();

        // raft-rs does not handle the removal of the leader (see `Replica::apply_membership_change`). Like TiKV, transfer
        // the leadership instead. The leader first adds the new voters, any of which it may need as its successor.
        let own_host = replica.host_id();
        if !voters.contains(own_host) {
            let has_new_voters = voters.iter().any(|node| !current_voters.contains(&node.0.into()));
            if !has_new_voters {
                let successor = choose_successor(replica, voters);
                replica.raw.transfer_leader(successor.0.into());
                return refuse(reply_to, Some(successor));
            }
            members.voters.insert(own_host);
            members.learners.remove(own_host);
        }

        let mut current_members = current_voters;
        current_members.extend(replica.raw.raft.prs().conf().learners());

        self.last_id += 1;
        let change = ConfChangeV2 {
            transition: ConfChangeTransition::Auto,
            changes: changes_between(&current_members, members).into(),
            context: encode(&self.last_id).into(),
            ..ConfChangeV2::default()
        };

        match replica.raw.propose_conf_change(Vec::new(), change) {
            Ok(()) if members.voters != voters => refuse(reply_to, Some(own_host)),
            Ok(()) => self.pending.push(PendingChange {
                id: self.last_id,
                voters,
                is_applied: false,
                reply_to,
            }),
            Err(_) => refuse(reply_to, replica.leader_hint()),
        }
    }

    /// Handles an applied configuration entry. `id` is `None` for the entry that leaves the joint configuration.
    pub(crate) fn on_applied(&mut self, replica: &Replica, id: Option<u64>) {
        for change in &mut self.pending {
            if id == Some(change.id) {
                change.is_applied = true;
            }
        }

        let conf = replica.raw.raft.prs().conf().to_conf_state();
        let is_joint = !conf.voters_outgoing.is_empty();
        let voters: HostSet = conf.voters.iter().map(|node| host_id(*node)).collect();
        let is_in_effect = |change: &mut PendingChange| change.is_applied && !is_joint && change.voters == voters;
        for change in self.pending.extract_if(.., is_in_effect) {
            reply(change.reply_to, ReconfigureResult::Done);
        }
    }

    /// Responds to all pending changes with an unknown outcome. Called when the node loses leadership.
    pub(crate) fn abandon(&mut self) {
        for change in self.pending.drain(..) {
            reply(change.reply_to, ReconfigureResult::Unknown);
        }
    }
}

/// Returns the one of `voters` that has the most entries.
fn choose_successor(replica: &Replica, voters: HostSet) -> HostId {
    let progress = |node: &HostId| {
        let peer = replica.raw.raft.prs().get(node.0.into())?;
        Some((peer.matched, peer.recent_active))
    };
    voters.iter().max_by_key(progress).expect("a request has a voter")
}

/// Returns the steps that give each of the `target` members its role, and remove the other `current` nodes.
fn changes_between(current: &[u64], target: Members) -> Vec<ConfChangeSingle> {
    let change = |change_type, node_id| ConfChangeSingle {
        node_id,
        change_type,
        ..ConfChangeSingle::default()
    };

    let mut changes = Vec::new();
    for node in target.voters.iter() {
        changes.push(change(ConfChangeType::AddNode, u64::from(node.0)));
    }
    for node in target.learners.iter() {
        changes.push(change(ConfChangeType::AddLearnerNode, u64::from(node.0)));
    }
    for &node in current {
        if !target.nodes().contains(host_id(node)) {
            changes.push(change(ConfChangeType::RemoveNode, node));
        }
    }
    changes
}

fn refuse(reply_to: ResponseSender, hint: Option<HostId>) {
    reply(reply_to, ReconfigureResult::Refused { hint });
}

fn reply(reply_to: ResponseSender, response: ReconfigureResult) {
    // The administrator may have stopped waiting.
    let _ = reply_to.send(encode(&response));
}
