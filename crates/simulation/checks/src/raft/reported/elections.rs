//! The rules for terms, votes and elections (Raft paper, sections 5.1, 5.2 and 5.4.1).

use super::{Observations, Rule};
use crate::raft::{LeaderId, ReplicaSet};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::{Event, EventKind, HostId, HostSet, Role};
use std::time::Duration;

const TERM_INCREASES: Rule = Rule {
    check: CheckName::Monotonic,
    text: "currentTerm never decreases (Raft paper, section 5.1)",
};
pub(super) const STEP_DOWN: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a node that sees a higher term in a request or response adopts it and becomes a follower (Raft paper, \
           section 5.1)",
};
const ONE_VOTE: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a node votes for at most one candidate per term (Raft paper, section 5.2)",
};
const CURRENT_REQUEST: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "votedFor names only a candidate that has requested the vote in the current term (Raft paper, figure 2)",
};
const MAJORITY_OF_VOTES: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a candidate needs votes of its current term from a majority of all nodes, each recorded in the voter's \
           votedFor (Raft paper, section 5.2)",
};
const UP_TO_DATE: Rule = Rule {
    check: CheckName::LeaderCompleteness,
    text: "a node votes only for a candidate whose log is at least as up to date as its own: the later last term \
           wins, and the longer log only if these are equal (Raft paper, section 5.4.1)",
};
const IGNORE_STALE_LEADER: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a node restarts its election timer when it hears from the current leader, but not for a leader of an earlier \
           term (Raft paper, figure 2)",
};
const PERSIST_VOTE: Rule = Rule {
    check: CheckName::Monotonic,
    text: "currentTerm and votedFor survive a restart once a message that depends on them has been sent (Raft paper, \
           figure 2)",
};

/// The number of successive round trips after which a leader must have noticed a higher term. It may have discarded a
/// response unread, because the request had timed out.
const MAX_OUTDATED_ROUNDS: u32 = 3;

/// Returns the rule that `event` breaks, if any.
pub(super) fn check(event: &Event, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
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
        EventKind::Role {
            role: Role::Candidate,
            term,
            ..
        } => check_candidacy(event, term, seen),
        EventKind::Send { .. } if node.leader_term.is_some() && node.outdated_rounds >= MAX_OUTDATED_ROUNDS => {
            let action = ElectionAction::IgnoredHigherTerm { term: node.term };
            STEP_DOWN.broken(event, &[], action)
        }
        EventKind::TimeoutPrevented {
            leader,
            leader_term,
            timeout,
            repeated_for,
        } if leader_term < node.term => {
            let action = ElectionAction::WaitedForStaleLeader {
                term: node.term,
                leader,
                leader_term,
                timeout: Seconds(timeout),
                repeated_for: Seconds(repeated_for),
            };
            IGNORE_STALE_LEADER.broken(event, &[leader], action)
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
    let LeaderId {
        term: promised_term,
        node: candidate,
    } = seen.promised_vote(event.host)?;
    // A vote for the node itself or for the winner also keeps the node from electing anyone else.
    let is_harmless = vote == candidate || vote == event.host || seen.leaders.get(&term) == Some(&vote);
    if term > promised_term || (term == promised_term && is_harmless) {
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

/// Checks that a node votes once per term, and only for a candidate that has asked it and whose log is up to date.
fn check_vote(event: &Event, term: u64, vote: HostId, before: &ReplicaSet, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let earlier = if node.term == term { node.vote } else { None };
    // Some implementations record the leader that they follow as their vote.
    if earlier == Some(vote) || seen.leaders.get(&term) == Some(&vote) {
        return None;
    }
    if let Some(earlier) = earlier {
        let action = ElectionAction::ChangedVote { earlier, term, vote };
        return ONE_VOTE.broken(event, &[], action);
    }

    let is_no_vote = vote == HostId::WORLD;
    if is_no_vote || vote == event.host {
        return None;
    }
    check_granted_vote(event, term, vote, before, seen)
}

/// Checks that `candidate` has asked the node for its vote in `term`, and has a log that is at least as up to date as
/// the node's.
fn check_granted_vote(
    event: &Event,
    term: u64,
    candidate: HostId,
    before: &ReplicaSet,
    seen: &Observations,
) -> Option<Violation> {
    // Any message from that term or a later one may have been the request.
    let heard_term = seen.node(event.host).heard_terms.get(&candidate);
    let was_asked = heard_term.is_some_and(|heard| *heard >= term);
    let campaign = LeaderId { term, node: candidate };
    let has_campaigned = seen.campaigns.contains_key(&campaign);
    if !(has_campaigned && was_asked) {
        let action = ElectionAction::VotedUnasked { vote: candidate, term };
        return CURRENT_REQUEST.broken(event, &[candidate], action);
    }

    let their_log_end = seen.campaigns[&campaign];
    let own_log_end = before.node(event.host).log_end();
    if their_log_end >= own_log_end {
        return None;
    }
    let action = ElectionAction::VotedForStaleLog {
        vote: candidate,
        term,
        their_index: their_log_end.index,
        their_term: their_log_end.term,
        own_index: own_log_end.index,
        own_term: own_log_end.term,
    };
    UP_TO_DATE.broken(event, &[candidate], action)
}

/// Checks that a candidate does not keep its role in a term that it has adopted from another node.
fn check_candidacy(event: &Event, term: u64, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let has_adopted_term = node.last_heard_term == term && node.vote != Some(event.host);
    if !(node.is_candidate && has_adopted_term) {
        return None;
    }
    STEP_DOWN.broken(event, &[], ElectionAction::ChangedTermAsCandidate { term })
}

/// Checks that a node may become the leader of `term`.
fn check_election(event: &Event, term: u64, seen: &Observations) -> Option<Violation> {
    let node = seen.node(event.host);
    let has_already_won = seen.leaders.get(&term) == Some(&event.host);
    if has_already_won {
        return None;
    }
    if let Some(old) = node.leader_term {
        return STEP_DOWN.broken(event, &[], ElectionAction::ChangedTermAsLeader { old, term });
    }

    let mut voters = node.voters;
    if node.vote == Some(event.host) {
        voters.insert(event.host);
    }
    if !seen.is_majority(voters) {
        let action = ElectionAction::WonWithoutMajority {
            term,
            voters,
            nodes: seen.nodes.len(),
        };
        return MAJORITY_OF_VOTES.broken(event, &[], action);
    }

    // The election is valid, unless the term already has another leader.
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
        "restarted its election timer in term {term} for a message from {leader}, the leader of term {leader_term}. In a \
         replay from there, it timed out after {timeout} without messages, but not within {repeated_for} with copies of \
         that message"
    )]
    WaitedForStaleLeader {
        term: u64,
        leader: HostId,
        leader_term: u64,
        timeout: Seconds<Duration>,
        repeated_for: Seconds<Duration>,
    },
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
    #[error("adopted term {term} from another node, but remained a candidate")]
    ChangedTermAsCandidate { term: u64 },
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
