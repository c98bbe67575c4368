//! The rules that make every later quorum overlap the one that committed an entry.
//!
//! Breaking one loses data only under a further, rare combination of faults, so each is checked directly.

use super::{CommitQuorum, find_without_majority};
use crate::raft::{ClusterState, LeaderId, violation};
use crate::{CheckName, Violation, format_seconds};
use schism_trace::{Event, HostId, HostSet, LogPosition};

impl CommitQuorum {
    /// Checks that a majority of each configuration has saved a vote for `winner`, or a later vote (Raft paper, sections
    /// 5.2 and 6).
    pub(super) fn check_election(&self, event: &Event, winner: LeaderId, before: &ClusterState) -> Option<Violation> {
        let (index, active) = self.active_configuration(winner.node, before)?;
        let has_voted = |node: &HostId| before.node(*node).vote.is_some_and(|(vote, _)| vote >= winner);
        let voted = self.hosts.iter().filter(has_voted).chain([winner.node]).collect::<HostSet>();
        let lacking = |voters| find_without_majority(voters, voted.union(self.unknown_votes));
        // A node uses the configuration of a snapshot before it has finished installing it.
        let mut later = self.configurations.range(index + 1..).flat_map(|(_, known)| known);
        let voters = lacking(&active.voters).filter(|_| later.all(|known| lacking(&known.voters).is_some()))?;
        let time = format_seconds(event.t_ns);
        let message =
            format!("{winner} was elected at {time} with the votes of {voted}, which is not a majority of {voters}");
        Some(violation(CheckName::ElectionSafety, event, &[winner.node], &[winner.term], message))
    }

    /// Checks a configuration that a leader creates: the previous one must be committed, and no majority of one may be
    /// disjoint from a majority of the other (Raft dissertation, sections 4.1 and 4.3).
    pub(super) fn check_configuration_change(
        &self,
        event: &Event,
        at: LogPosition,
        voters: &[HostSet],
        before: &ClusterState,
    ) -> Option<Violation> {
        let (leader, _) =
            before.node(event.host).vote.filter(|vote| *vote == (at.into(), true) && at.leader == event.host)?;
        let (index, old) = self.active_configuration(event.host, before).filter(|(index, _)| *index < at.index)?;
        let overlap = |a: HostSet, b: HostSet| a.len() / 2 + b.len() / 2 + 2 > a.union(b).len();
        let old_at = LogPosition { term: old.leader.term, leader: old.leader.node, index };
        let is_known_committed = index == 0 || old.applied.is_some() || before.committed.contains_key(&index);
        let problem = if !old.voters.iter().any(|a| voters.iter().any(|b| overlap(*a, *b))) {
            let (from, to) = (old.voters.first()?, voters.first()?);
            format!("from {from} to {to} in one step, although they have disjoint majorities")
        } else if !is_known_committed && self.missing_quorum(event.host, old_at, before).is_some() {
            format!("before the previous change, at index {index}, was committed")
        } else {
            return None;
        };
        let message = format!("at {}, {leader} changed the voters {problem}", format_seconds(event.t_ns));
        Some(violation(CheckName::CommitQuorum, event, &[event.host], &[leader.term], message))
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::members;
    use crate::CheckName;
    use crate::raft::testing::*;
    use schism_trace::EventKind;

    #[test]
    fn leader_needs_the_votes_of_a_majority_of_each_configuration() {
        let is_elected_by = |joint: &[u16], others: &[(u16, EventKind)]| {
            let campaign = [(1, members(0, &[1, 2, 3], joint)), (1, vote(1, 1, false))];
            !violated(&[&campaign, others, &[(1, vote(1, 1, true))]].concat()).contains(&CheckName::ElectionSafety)
        };
        let (for_n1, restart) = (vote(1, 1, false), EventKind::FoundLog { last: None });
        assert!(is_elected_by(&[], &[(2, for_n1)]) && is_elected_by(&[], &[(2, restart)]));
        assert!(!is_elected_by(&[], &[(4, for_n1)]) && !is_elected_by(&[], &[(2, restart), (2, vote(0, 2, false))]));
        assert!(!is_elected_by(&[1, 4, 5], &[(2, for_n1)]) && is_elected_by(&[1, 4, 5], &[(2, for_n1), (4, for_n1)]));
    }

    #[test]
    fn configuration_must_overlap_a_committed_predecessor() {
        let all = [1, 2, 3, 4, 5];
        let is_allowed = |changes: &[(u16, EventKind)]| {
            violated(&[&[(1, vote(1, 1, true)), (1, members(0, &all, &[]))], changes].concat()).is_empty()
        };
        assert!(is_allowed(&[(1, members(1, &[1, 2, 3, 4], &[]))]) && !is_allowed(&[(1, members(1, &[1, 2, 3], &[]))]));
        let (joint, last) = ((1, members(1, &[1, 2, 3], &all)), (1, members(2, &[1, 2, 3], &[])));
        let stored = |node| (node, append(at(1, 1, 1), 1));
        assert!(is_allowed(&[joint, stored(1), stored(2), stored(4), last]));
        assert!(!is_allowed(&[joint, stored(1), stored(2), last]));
        // openraft 0.10.2 can have a third set of voters, and go from there to that set alone.
        let (third, last) = ((1, members(1, &[1, 4, 5], &[1, 2, 3])), (1, members(2, &[1, 4, 5], &[])));
        assert!(is_allowed(&[joint, third, stored(1), stored(2), stored(4), last]));
    }
}
