//! Election safety: each leader ID wins at most one election, and elections are won in order.
//!
//! See the Raft paper, section 5.2 and figure 3, and `ElectionSafety` in `raft.tla`. The invariant is stated here in
//! terms of the *committed leader ID* (term, node). These IDs are totally ordered, so two leaders in one term are legal
//! if every voter saw them in increasing order. A leader ID wins when its node saves its own vote as committed.
//!
//! 1. A node must not win with a leader ID that it used in an earlier campaign.
//! 2. Let X and Y be leader IDs that both win at some point, with X < Y. Once a node has participated in the election
//!    of Y, by voting for Y or accepting Y as leader, it must not vote for X. A voter that forgets its vote in a
//!    restart can violate this rule.
//! 3. A node must not act as leader in a term in which it has accepted another leader.
//!
//! Two cases are legal: a node that restarts with a committed vote for itself resumes as leader without an election,
//! and a delayed candidate may win after a higher one.

use super::replicas::SavedVote;
use super::{LeaderId, Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, Role};
use std::collections::{BTreeMap, BTreeSet};

/// A vote granted after the node had participated in a higher election.
#[derive(Debug, Clone, Copy)]
struct VoteRegression {
    voter: HostId,
    higher: LeaderId,
    at: ScenarioTime,
    granted: LeaderId,
    granted_at: ScenarioTime,
}

/// Checker for the election safety invariant.
#[derive(Default)]
pub(crate) struct ElectionSafety {
    campaigned: BTreeSet<LeaderId>,
    campaigned_again: BTreeMap<LeaderId, ScenarioTime>,
    won: BTreeSet<LeaderId>,
    /// The elections in which each node participated, with the time of its first vote in each.
    participation: LiteMap<HostId, BTreeMap<LeaderId, ScenarioTime>>,
    regressions: Vec<VoteRegression>,
}

impl ElectionSafety {
    fn record_vote(&mut self, event: &Event, vote: SavedVote) {
        if vote.committed {
            // A follower commits its vote only after the leader has, so any committed vote shows that the leader won.
            self.won.insert(vote.leader);
        } else {
            self.record_grant(event, vote.leader);
        }

        let elections = self.participation.entry(event.host).or_default();
        elections.entry(vote.leader).or_insert(event.time);
    }

    fn record_grant(&mut self, event: &Event, leader: LeaderId) {
        if leader.node == event.host {
            let is_first_campaign = self.campaigned.insert(leader);
            if !is_first_campaign || self.won.contains(&leader) {
                self.campaigned_again.entry(leader).or_insert(event.time);
            }
        }

        if let Some(elections) = self.participation.get(&event.host) {
            let above = elections.range(leader..).filter(|(higher, _)| **higher != leader);
            self.regressions.extend(above.map(|(higher, at)| VoteRegression {
                voter: event.host,
                higher: *higher,
                at: *at,
                granted: leader,
                granted_at: event.time,
            }));
        }
    }

    /// Checks that a node that wins with `vote` has campaigned only once with that leader ID.
    fn check_single_campaign(&self, event: &Event, vote: SavedVote) -> Option<Violation> {
        let LeaderId { term, node: candidate } = vote.leader;
        let is_own_victory = vote.committed && candidate == event.host;
        if !is_own_victory {
            return None;
        }
        let second_campaign_start = self.campaigned_again.get(&vote.leader)?;

        let finding = ElectionViolation::ReusedLeaderId {
            candidate,
            term,
            time: Seconds(event.time),
            campaign_time: Seconds(*second_campaign_start),
        };
        Some(violation(
            CheckName::ElectionSafety,
            event,
            &[candidate],
            &[term],
            finding,
        ))
    }

    /// Checks that no node has voted for a winner after it took part in the election of a higher one.
    fn check_election_order(&self, event: &Event) -> Option<Violation> {
        let regression = *self
            .regressions
            .iter()
            .find(|regression| self.won.contains(&regression.higher) && self.won.contains(&regression.granted))?;

        let finding = ElectionViolation::ElectedOutOfOrder { regression };
        let nodes = [regression.higher.node, regression.granted.node];
        let terms = [regression.higher.term, regression.granted.term];
        Some(violation(CheckName::ElectionSafety, event, &nodes, &terms, finding))
    }
}

/// Checks that a node that starts to act as the leader of `term` has not accepted another leader of this or a later
/// term.
fn check_leader_role(event: &Event, term: u64, before: &ReplicaSet) -> Option<Violation> {
    let node = before.node(event.host);
    let accepted = node.elected_leader()?;
    if accepted.node == event.host || accepted.term < term || node.log.is_empty() {
        return None;
    }

    let finding = ElectionViolation::DeposedLeader {
        node: event.host,
        time: Seconds(event.time),
        accepted,
    };
    Some(violation(
        CheckName::ElectionSafety,
        event,
        &[event.host, accepted.node],
        &[term, accepted.term],
        finding,
    ))
}

impl Property for ElectionSafety {
    fn observe(&mut self, event: &Event, before: &ReplicaSet) -> Option<Violation> {
        match event.kind {
            EventKind::Role {
                role: Role::Leader,
                term: term @ 1..,
                ..
            } => check_leader_role(event, term, before),
            EventKind::Wipe => {
                // A node with a new disk cannot know in which terms it has campaigned in vain.
                self.campaigned.retain(|leader| leader.node != event.host);
                None
            }
            EventKind::Vote {
                term,
                candidate,
                committed,
            } => {
                let vote = SavedVote::new(term, candidate, committed);
                self.record_vote(event, vote);

                self.check_single_campaign(event, vote)
                    .or_else(|| self.check_election_order(event))
            }
            _ => None,
        }
    }
}

/// A violation of election safety.
#[derive(Debug, thiserror::Error)]
enum ElectionViolation {
    #[error("{node} acted as leader at {time}, although it had accepted the leader {accepted}")]
    DeposedLeader {
        node: HostId,
        time: Seconds,
        accepted: LeaderId,
    },
    #[error(
        "{candidate} won term {term} at {time} in a second campaign (started at {campaign_time}) with a leader ID \
         that it had already used"
    )]
    ReusedLeaderId {
        candidate: HostId,
        term: u64,
        time: Seconds,
        campaign_time: Seconds,
    },
    #[error(
        "{} took part in the election of {} at {}, but at {} voted for {}, which has a lower leader ID; as a result, \
         both candidates were elected",
        .regression.voter,
        .regression.higher,
        Seconds(.regression.at),
        Seconds(.regression.granted_at),
        .regression.granted
    )]
    ElectedOutOfOrder { regression: VoteRegression },
}

impl Finding for ElectionViolation {}

#[cfg(test)]
mod tests {
    use super::super::testing::*;
    use super::*;

    /// Returns whether the events violate election safety. A vote regression also violates `monotonic`.
    fn violates_election_safety(steps: &[(u16, EventKind)]) -> bool {
        violated(steps).contains(&CheckName::ElectionSafety)
    }

    #[test]
    fn node_that_follows_another_leader_must_not_act_as_leader() {
        let violated_in = |term| {
            let role = EventKind::Role {
                role: Role::Leader,
                scope: schism_trace::KeyScope::All,
                term,
            };
            violated(&[
                (N1, append(at(TERM_1, N1, 1), 1)),
                (N1, committed_vote(TERM_2, N2)),
                (N1, role),
            ])
        };

        assert_eq!(violated_in(2), [CheckName::ElectionSafety]);
        assert_eq!(violated_in(3), []);
    }

    #[test]
    fn two_leaders_of_one_term_in_increasing_order_are_legal() {
        let steps = [
            (N1, vote(TERM_1, N1)),
            (N2, vote(TERM_1, N1)),
            (N1, committed_vote(TERM_1, N1)),
            (N3, vote(TERM_1, N3)),
            (N2, vote(TERM_1, N3)),
            (N3, committed_vote(TERM_1, N3)),
            (N1, committed_vote(TERM_1, N3)),
        ];
        assert!(!violates_election_safety(&steps));
    }

    #[test]
    fn a_delayed_candidate_may_win_after_a_higher_one() {
        let steps = [
            (N1, vote(TERM_1, N1)),
            (N2, vote(TERM_1, N1)),
            (N3, vote(TERM_2, N3)),
            (N2, vote(TERM_2, N3)),
            (N3, committed_vote(TERM_2, N3)),
            (N1, committed_vote(TERM_1, N1)), // the votes were delayed in flight
        ];
        assert!(!violates_election_safety(&steps));
    }

    #[test]
    fn a_restarted_leader_resumes_and_a_failed_candidate_tries_a_higher_term() {
        let steps = [
            (N1, vote(TERM_1, N1)),
            (N1, vote(TERM_2, N1)),
            (N2, vote(TERM_2, N1)),
            (N1, committed_vote(TERM_2, N1)),
            (N1, EventKind::Crash),
            (N1, EventKind::Start),
            (N1, committed_vote(TERM_2, N1)),
        ];
        assert!(!violates_election_safety(&steps));
    }

    #[test]
    fn voter_that_forgets_its_vote_is_detected() {
        let steps = [
            (N1, vote(TERM_1, N1)),
            (N3, vote(TERM_1, N3)),
            (N2, vote(TERM_1, N3)),
            (N3, committed_vote(TERM_1, N3)),
            (N2, EventKind::Crash),
            (N2, EventKind::Start),
            (N2, vote(TERM_1, N1)), // lower than its vote before the restart
            (N1, committed_vote(TERM_1, N1)),
        ];

        assert!(violates_election_safety(&steps));
        assert!(
            !violates_election_safety(&steps[..7]),
            "a lower campaign that never wins is harmless"
        );
    }

    /// Only n1's vote regresses, and n1 never granted its vote to n3. Following a leader counts as participating in its
    /// election.
    #[test]
    fn follower_that_forgets_its_leader_is_detected() {
        let steps = [
            (N3, vote(TERM_1, N3)),
            (N2, vote(TERM_1, N3)),
            (N5, vote(TERM_1, N3)),
            (N3, committed_vote(TERM_1, N3)),
            (N1, committed_vote(TERM_1, N3)),
            (N1, EventKind::Crash),
            (N1, EventKind::Start),
            (N1, vote(TERM_1, N1)),
            (N4, vote(TERM_1, N1)),
            (N1, committed_vote(TERM_1, N1)),
        ];
        assert!(violates_election_safety(&steps));

        let not_followed = [&steps[..4], &steps[5..]].concat();
        assert!(!violates_election_safety(&not_followed), "n1 never followed n3");
    }

    #[test]
    fn winning_twice_with_one_leader_id_is_detected() {
        let campaign = (N1, vote(TERM_1, N1));
        let victory = (N1, committed_vote(TERM_1, N1));
        let once = [campaign, (N2, vote(TERM_1, N1)), victory];
        let mut twice = once.to_vec();
        twice.extend([(N1, EventKind::Crash), (N1, EventKind::Start)]);
        twice.extend(once);

        assert!(!violates_election_safety(&once));
        assert!(violates_election_safety(&twice));

        assert!(
            violates_election_safety(&[campaign, campaign, victory]),
            "votes from two campaigns"
        );
        assert!(
            violates_election_safety(&[victory, campaign, victory]),
            "a campaign after a victory"
        );
    }
}
