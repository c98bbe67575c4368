//! The rules that make every later quorum overlap the one that committed an entry.
//!
//! Breaking one loses data only under a further, rare combination of faults, so each is checked directly.

use super::{CommitQuorum, ConfigurationEntry, find_without_majority};
use crate::raft::{LeaderId, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, HostId, HostSet, LogPosition};

impl CommitQuorum {
    /// Checks that a majority of each configuration has saved a vote for `winner`, or a later vote (Raft paper,
    /// sections 5.2 and 6).
    pub(super) fn check_election(&self, event: &Event, winner: LeaderId, before: &ReplicaSet) -> Option<Violation> {
        let (active_index, active) = self.active_configuration(winner.node, before)?;
        let mut voted = self.nodes_where(before, |replica| replica.vote.is_some_and(|vote| vote.leader >= winner));
        voted.insert(winner.node);

        let may_have_voted = voted.union(self.unknown_votes);
        let voters = find_without_majority(&active.voters, may_have_voted)?;

        // A node uses the configuration of a snapshot before it has finished installing it.
        let mut later_configurations = self
            .configurations
            .range(active_index + 1..)
            .flat_map(|(_, known)| known);
        let has_quorum = |known: &ConfigurationEntry| find_without_majority(&known.voters, may_have_voted).is_none();
        if later_configurations.any(has_quorum) {
            return None;
        }

        let finding = QuorumViolation::ElectedByMinority {
            winner,
            time: Seconds(event.time),
            voted,
            voters,
        };
        Some(violation(
            CheckName::ElectionSafety,
            event,
            &[winner.node],
            &[winner.term],
            finding,
        ))
    }

    /// Checks that `winner` is a voter. A node may also campaign for as long as it does not know that its removal is
    /// committed, so until then the previous configuration counts too (Raft dissertation, sections 4.2.1 and 4.2.2).
    pub(super) fn check_winner_is_voter(
        &self,
        event: &Event,
        winner: LeaderId,
        before: &ReplicaSet,
    ) -> Option<Violation> {
        let (active_index, _) = self.active_configuration(winner.node, before)?;
        let is_known_committed = before.node(winner.node).commit >= Some(active_index);
        let unsettled_from = active_index + u64::from(is_known_committed);
        if self.is_recent_voter(winner.node, unsettled_from, before) {
            return None;
        }

        let finding = QuorumViolation::ElectedNonVoter {
            winner,
            time: Seconds(event.time),
        };
        Some(violation(
            CheckName::Membership,
            event,
            &[winner.node],
            &[winner.term],
            finding,
        ))
    }

    /// Returns `true` if `node` is a voter in the newest committed configuration before `unsettled_from`, or a later one.
    fn is_recent_voter(&self, node: HostId, unsettled_from: u64, before: &ReplicaSet) -> bool {
        // Search from the newest index. Several leaders may each have created a configuration at one index.
        for (index, configurations) in self.configurations.iter().rev() {
            let mut voter_sets = configurations.iter().flat_map(|known| &known.voters);
            if voter_sets.any(|voters| voters.contains(node)) {
                return true;
            }

            let committed_creator = before.committed.get(index).map(|entry| entry.leader);
            let is_committed = configurations
                .iter()
                .any(|known| Some(known.leader) == committed_creator);
            if *index < unsettled_from && is_committed {
                break;
            }
        }
        false
    }

    /// Returns whether an entry of `leader` is committed, even if no node has recorded that yet.
    fn has_committed_own_entry(&self, leader: LeaderId, cluster: &ReplicaSet) -> bool {
        let is_recorded = cluster.committed.values().rev().any(|entry| entry.leader == leader);
        if is_recorded {
            return true;
        }

        let entries = self.hosts.iter().flat_map(|host| &cluster.node(host).log);
        let first = entries
            .filter(|(_, entry)| entry.leader == leader)
            .map(|(index, _)| *index)
            .min();
        first.is_some_and(|index| {
            self.missing_quorum(leader.node, leader.position(index), cluster)
                .is_none()
        })
    }

    /// Checks a configuration that a leader creates: the previous one must be committed, and no majority of one may be
    /// disjoint from a majority of the other (Raft dissertation, sections 4.1 and 4.3).
    ///
    /// The leader must also have committed an entry of its own term. Otherwise, an uncommitted change by an earlier
    /// leader could still take effect (Ongaro, "bug in single-server membership changes", raft-dev, July 2015).
    pub(super) fn check_configuration_change(
        &self,
        event: &Event,
        at: LogPosition,
        voters: &[HostSet],
        before: &ReplicaSet,
    ) -> Option<Violation> {
        let leader = before.node(event.host).elected_leader()?;
        let is_own_entry = leader == LeaderId::from(at) && leader.node == event.host;
        if !is_own_entry {
            return None;
        }
        let problem = self.find_change_problem(leader, at.index, voters, before)?;

        let finding = QuorumViolation::UnsafeChange {
            time: Seconds(event.time),
            leader,
            problem,
        };
        Some(violation(
            CheckName::Membership,
            event,
            &[event.host],
            &[leader.term],
            finding,
        ))
    }

    /// Returns the first rule that `leader` breaks by changing its active configuration to `voters` at `new_index`.
    fn find_change_problem(
        &self,
        leader: LeaderId,
        new_index: u64,
        voters: &[HostSet],
        before: &ReplicaSet,
    ) -> Option<ChangeProblem> {
        let (old_index, old) = self.active_configuration(leader.node, before)?;
        if new_index <= old_index {
            return None;
        }

        if !quorums_overlap(old, voters) {
            return Some(ChangeProblem::DisjointMajorities {
                from: *old.voters.first()?,
                to: *voters.first()?,
            });
        }

        let old_position = old.leader.position(old_index);
        let is_initial = old_index == 0;
        let is_known_committed = is_initial || old.applied.is_some() || before.committed.contains_key(&old_index);
        let is_stored_by_quorum = || self.missing_quorum(leader.node, old_position, before).is_none();
        let is_committed = is_known_committed || is_stored_by_quorum();
        if !is_committed {
            return Some(ChangeProblem::PreviousUncommitted { index: old_index });
        }

        if !self.has_committed_own_entry(leader, before) {
            return Some(ChangeProblem::NoCommitInTerm);
        }
        None
    }
}

/// Returns `true` if one set of voters of `old` and one of `new` have too few nodes for two disjoint majorities.
fn quorums_overlap(old: &ConfigurationEntry, new: &[HostSet]) -> bool {
    let majority = |voters: HostSet| voters.len() / 2 + 1;
    let overlap = |a: HostSet, b: HostSet| majority(a) + majority(b) > a.union(b).len();
    old.voters.iter().any(|a| new.iter().any(|b| overlap(*a, *b)))
}

/// An election or a membership change after which two quorums may be disjoint.
#[derive(Debug, thiserror::Error)]
enum QuorumViolation {
    #[error("{winner} was elected at {time} with the votes of {voted}, which is not a majority of {voters}")]
    ElectedByMinority {
        winner: LeaderId,
        time: Seconds,
        voted: HostSet,
        voters: HostSet,
    },
    #[error("{winner} was elected at {time}, although it was not a voter")]
    ElectedNonVoter { winner: LeaderId, time: Seconds },
    #[error("at {time}, {leader} changed the voters {problem}")]
    UnsafeChange {
        time: Seconds,
        leader: LeaderId,
        problem: ChangeProblem,
    },
}

impl Finding for QuorumViolation {}

/// The reason why a change of the voters is unsafe.
#[derive(Debug, thiserror::Error)]
enum ChangeProblem {
    #[error("from {from} to {to} in one step, although they have disjoint majorities")]
    DisjointMajorities { from: HostSet, to: HostSet },
    #[error("before the previous change, at index {index}, was committed")]
    PreviousUncommitted { index: u64 },
    #[error("before it had committed an entry of its own term")]
    NoCommitInTerm,
}

#[cfg(test)]
mod tests {
    use crate::CheckName;
    use crate::raft::testing::*;
    use schism_trace::EventKind;

    #[test]
    fn leader_needs_the_votes_of_a_majority_of_each_configuration() {
        let is_elected_by = |joint: &[u16], others: &[(u16, EventKind)]| {
            let campaign = [(N1, members(0, &[N1, N2, N3], joint)), (N1, vote(TERM_1, N1))];
            !violated(&[&campaign, others, &[(N1, committed_vote(TERM_1, N1))]].concat())
                .contains(&CheckName::ElectionSafety)
        };
        let for_n1 = vote(TERM_1, N1);
        let restart = EventKind::FoundLog { last: None };

        assert!(is_elected_by(&[], &[(N2, for_n1)]));
        assert!(!is_elected_by(&[], &[(N4, for_n1)]));

        // A restarted node may have voted, until it records another vote.
        assert!(is_elected_by(&[], &[(N2, restart)]));
        assert!(!is_elected_by(&[], &[(N2, restart), (N2, vote(TERM_0, N2))]));

        assert!(!is_elected_by(&[N1, N4, N5], &[(N2, for_n1)]));
        assert!(is_elected_by(&[N1, N4, N5], &[(N2, for_n1), (N4, for_n1)]));
    }

    const ALL: &[u16] = &[N1, N2, N3, N4, N5];

    /// Returns the events with which `nodes` store the entry of term 1 at `index`.
    fn stored(index: u64, nodes: &[u16]) -> Vec<(u16, EventKind)> {
        nodes
            .iter()
            .map(|node| (*node, append(at(TERM_1, N1, index), 1)))
            .collect()
    }

    /// Returns whether the rules of membership allow `steps` after n1 has been elected by five voters.
    fn is_allowed(steps: &[&[(u16, EventKind)]]) -> bool {
        let mut events = vec![(N1, committed_vote(TERM_1, N1)), (N1, members(0, ALL, &[]))];
        events.extend(steps.concat());

        let checks = violated(&events);
        assert!(checks.iter().all(|check| *check == CheckName::Membership), "{checks:?}");
        checks.is_empty()
    }

    #[test]
    fn leader_commits_an_entry_of_its_term_before_a_change() {
        let change = [(N1, members(2, &[N1, N2, N3, N4], &[]))];
        assert!(is_allowed(&[&stored(1, &[N1, N2, N3]), &change]));
        assert!(!is_allowed(&[&stored(1, &[N1, N2]), &change]));
    }

    #[test]
    fn configuration_must_overlap_a_committed_predecessor() {
        let no_op = stored(1, ALL);
        assert!(!is_allowed(&[&no_op, &[(N1, members(2, &[N1, N2, N3], &[]))]]));

        let joint = [(N1, members(2, &[N1, N2, N3], ALL))];
        let last = [(N1, members(3, &[N1, N2, N3], &[]))];
        assert!(is_allowed(&[&no_op, &joint, &stored(2, &[N1, N2, N4]), &last]));
        assert!(!is_allowed(&[&no_op, &joint, &stored(2, &[N1, N2]), &last]));

        // openraft 0.10.2 can have a third set of voters, and go from there to that set alone.
        let third = [(N1, members(2, &[N1, N4, N5], &[N1, N2, N3]))];
        let last = [(N1, members(3, &[N1, N4, N5], &[]))];
        assert!(is_allowed(&[&no_op, &joint, &third, &stored(2, &[N1, N2, N4]), &last]));
    }

    #[test]
    fn node_may_be_elected_only_until_its_removal_is_known_to_be_committed() {
        let mut removal = stored(1, ALL);
        removal.push((N1, members(2, &[N1, N2, N3, N4], &[])));
        removal.extend(stored(2, ALL));

        let mut later_change = vec![
            (
                N1,
                EventKind::Commit {
                    upto: at(TERM_1, N1, 2),
                },
            ),
            (N1, members(3, &[N1, N2, N3], &[])),
        ];
        later_change.extend(stored(3, ALL));

        let election = [
            (N2, vote(TERM_2, N5)),
            (N3, vote(TERM_2, N5)),
            (N4, vote(TERM_2, N5)),
            (N5, committed_vote(TERM_2, N5)),
        ];
        assert!(is_allowed(&[&removal, &election]));
        assert!(!is_allowed(&[&removal, &later_change, &election]));
    }
}
