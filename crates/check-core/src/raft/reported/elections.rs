//! The rules for terms, votes and elections (Raft paper, sections 5.1, 5.2 and 5.4.1).

use super::{Observations, Rule};
use crate::raft::ClusterState;
use crate::{CheckName, Finding, Violation};
use schism_trace::{Event, EventKind, HostId, HostSet, Role};

const TERM_INCREASES: Rule = Rule(
    CheckName::Monotonic,
    "currentTerm never decreases (Raft paper, section 5.1)",
);
const STEP_DOWN: Rule = Rule(
    CheckName::ElectionSafety,
    "a node that sees a higher term in a request or response adopts it and becomes a follower (Raft paper, \
     section 5.1)",
);
const ONE_VOTE: Rule = Rule(
    CheckName::ElectionSafety,
    "a node votes for at most one candidate per term (Raft paper, section 5.2)",
);
const CURRENT_REQUEST: Rule = Rule(
    CheckName::ElectionSafety,
    "a node starts each term without a vote, and rejects requests from earlier terms (Raft paper, section 5.1)",
);
const MAJORITY_OF_VOTES: Rule = Rule(
    CheckName::ElectionSafety,
    "a candidate votes for itself, and needs votes of its current term from a majority of all nodes, each recorded in \
     the voter's votedFor and counted once (Raft paper, section 5.2)",
);
const UP_TO_DATE: Rule = Rule(
    CheckName::LeaderCompleteness,
    "a node votes only for a candidate whose log is at least as up to date as its own: the later last term wins, and \
     the longer log only if these are equal (Raft paper, section 5.4.1)",
);
const PERSIST_VOTE: Rule = Rule(
    CheckName::Monotonic,
    "currentTerm and votedFor are saved and synced before a message that depends on them is sent (Raft paper, \
     figure 2)",
);

/// The number of successive round trips after which a leader must have noticed a higher term. It may have discarded a
/// response unread, because the request had timed out.
const MAX_OUTDATED_ROUNDS: u32 = 3;

/// Returns the rule that `event` breaks, if any.
pub(super) fn check(event: &Event, before: &ClusterState, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    match event.kind {
        EventKind::Vote { term, candidate, .. } if !node.has_reported => check_recovery(event, term, candidate, seen),
        EventKind::Vote { term, .. } if term < node.term => {
            TERM_INCREASES.broken(event, &[], ElectionAction::LoweredTerm { old: node.term, term })
        }
        EventKind::Vote { term, candidate, .. } => check_vote(event, term, candidate, before, seen),
        EventKind::Role {
            role: Role::Leader,
            term,
            ..
        } if node.has_reported => check_election(event, term, seen),
        EventKind::Send { .. } if node.leader_term.is_some() && node.outdated_rounds >= MAX_OUTDATED_ROUNDS => {
            let action = ElectionAction::IgnoredHigherTerm { term: node.term };
            STEP_DOWN.broken(event, &[], action)
        }
        _ => None,
    }
}

fn describe_vote(candidate: HostId) -> String {
    if candidate == HostId::WORLD {
        "no vote".to_owned()
    } else {
        format!("a vote for {candidate}")
    }
}

fn check_recovery(event: &Event, term: u64, vote: HostId, seen: &Observations) -> Option<Violation> {
    let (promised_term, candidate) = seen.promised_vote(event.host)?;
    // A vote for the node itself or for the winner also keeps the node from electing anyone else.
    let is_harmless = vote == candidate || vote == event.host || seen.leaders.get(&term) == Some(&vote);
    if term > promised_term || term == promised_term && is_harmless {
        return None;
    }
    let action = ElectionAction::ForgotVote {
        term,
        vote,
        candidate,
        promised_term,
    };
    PERSIST_VOTE.broken(event, &[], action)
}

fn check_vote(event: &Event, term: u64, vote: HostId, before: &ClusterState, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let earlier = node.vote.filter(|_| node.term == term);
    // Some implementations record the leader that they follow as their vote.
    if earlier == Some(vote) || seen.leaders.get(&term) == Some(&vote) {
        return None;
    }
    if let Some(earlier) = earlier {
        let action = ElectionAction::ChangedVote { earlier, term, vote };
        return ONE_VOTE.broken(event, &[], action);
    }
    if vote == HostId::WORLD || vote == event.host {
        return None;
    }
    let was_asked = node.heard_terms.get(&vote).is_some_and(|heard| *heard >= term);
    let Some(&theirs) = seen.campaigns.get(&(term, vote)).filter(|_| was_asked) else {
        let action = ElectionAction::VotedUnasked { vote, term };
        return CURRENT_REQUEST.broken(event, &[vote], action);
    };
    let ours = before.node(event.host).last_term_and_index();
    if theirs >= ours {
        return None;
    }
    let action = ElectionAction::VotedForStaleLog {
        vote,
        term,
        their_index: theirs.1,
        their_term: theirs.0,
        own_index: ours.1,
        own_term: ours.0,
    };
    UP_TO_DATE.broken(event, &[vote], action)
}

fn check_election(event: &Event, term: u64, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    match (seen.leaders.get(&term), node.leader_term) {
        (Some(leader), _) if *leader == event.host => return None,
        (_, Some(old)) => return STEP_DOWN.broken(event, &[], ElectionAction::ChangedTermAsLeader { old, term }),
        _ => {}
    }
    let own_vote: HostSet = node.vote.filter(|vote| *vote == event.host).into_iter().collect();
    let voters = node.voters.union(own_vote);
    if !seen.is_majority(voters) {
        let action = ElectionAction::WonWithoutMajority {
            term,
            voters,
            nodes: seen.nodes.len(),
        };
        return MAJORITY_OF_VOTES.broken(event, &[], action);
    }
    let other = *seen.leaders.get(&term)?;
    ONE_VOTE.broken(event, &[other], ElectionAction::BecameSecondLeader { term, other })
}

/// An action that breaks a rule for terms, votes or elections.
#[derive(Debug, thiserror::Error)]
enum ElectionAction {
    #[error("went from term {old} back to term {term}")]
    LoweredTerm { old: u64, term: u64 },
    #[error("was still leader of term {term} after repeated responses from a higher term")]
    IgnoredHigherTerm { term: u64 },
    #[error(
        "restarted in term {term} with {}, although it had voted for {candidate} in term {promised_term}",
        describe_vote(*.vote)
    )]
    ForgotVote {
        term: u64,
        vote: HostId,
        candidate: HostId,
        promised_term: u64,
    },
    #[error("replaced its vote for {earlier} in term {term} with {}", describe_vote(*.vote))]
    ChangedVote { earlier: HostId, term: u64, vote: HostId },
    #[error("voted for {vote} in term {term} without a request from {vote} as candidate in that term")]
    VotedUnasked { vote: HostId, term: u64 },
    #[error(
        "voted for {vote} in term {term}, although {vote}'s log ends at index {their_index} of term {their_term} and \
         its own at index {own_index} of term {own_term}"
    )]
    VotedForStaleLog {
        vote: HostId,
        term: u64,
        their_index: u64,
        their_term: u64,
        own_index: u64,
        own_term: u64,
    },
    #[error("moved from term {old} to {term} as leader")]
    ChangedTermAsLeader { old: u64, term: u64 },
    #[error(
        "became leader of term {term} with {} of {nodes} votes in that term{}",
        .voters.len(),
        if .voters.is_empty() { String::new() } else { format!(" ({voters})") }
    )]
    WonWithoutMajority { term: u64, voters: HostSet, nodes: usize },
    #[error("became leader of term {term}, which {other} had already won")]
    BecameSecondLeader { term: u64, other: HostId },
}

impl Finding for ElectionAction {}
