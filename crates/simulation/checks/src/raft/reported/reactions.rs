//! The rules for how a node's term, role and election timer react to a message (Raft paper, figure 2).
//!
//! Breaking them only delays or repeats elections, which clients rarely notice. They apply to the messages whose purpose
//! is certain from their kind, their cause and the role of their sender. The node protocol learns the kind of a message
//! from its effect, so its name does not matter.

use super::elections::STEP_DOWN;
use super::replication::{FOLLOW_LEADER, REJECT_EARLIER_TERM};
use super::{Observations, Rule};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageId, MessageKind, Role};
use std::collections::BTreeMap;
use std::time::Duration;

const WAIT_AFTER_VOTE: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a node that grants a vote waits for a whole election timeout before it campaigns (Raft paper, figure 2)",
};
const WAIT_AFTER_HEARTBEAT: Rule = Rule {
    check: CheckName::ElectionSafety,
    text: "a node that receives AppendEntries from the current leader waits for a whole election timeout before it \
           campaigns (Raft paper, figure 2)",
};

/// A message of known purpose.
#[derive(Clone, Copy)]
struct Message {
    purpose: Purpose,
    sender_term: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    /// AppendEntries that a leader sent at a timer.
    Heartbeat,
    VoteRequest(Campaign),
    VoteResponse(Campaign),
}

/// The candidacy to which a request or response belongs.
#[derive(Clone, Copy, PartialEq)]
struct Campaign {
    term: u64,
    requested_at: ScenarioTime,
}

/// The recent events of one process.
#[derive(Default)]
struct RecentEvents {
    /// The delivery that the process is handling. Timers precede the messages of their instant, so any change at the
    /// instant of a delivery is a reaction to it.
    delivery: Option<Event>,
    voted_at: Option<ScenarioTime>,
    heartbeat_at: Option<ScenarioTime>,
}

/// The checker of this module's rules.
pub(super) struct Reactions {
    min_timeout: Duration,
    messages: BTreeMap<MessageId, Message>,
    processes: LiteMap<HostId, RecentEvents>,
}

impl Reactions {
    pub(super) fn new(min_timeout: Duration) -> Reactions {
        Reactions {
            min_timeout,
            messages: BTreeMap::new(),
            processes: LiteMap::new(),
        }
    }

    /// Returns the rule that `event` breaks, or that the node broke by its reaction to the previous message.
    pub(super) fn observe(&mut self, event: &Event, seen: &Observations) -> Option<Violation> {
        let mut recent = self.processes.remove(&event.host).unwrap_or_default();
        if !seen.node(event.host).has_reported || matches!(event.kind, EventKind::Crash | EventKind::Panic) {
            return None;
        }

        let is_delivery = matches!(event.kind, EventKind::Deliver { .. });
        let handled = recent.delivery.take_if(|last| is_delivery || last.time < event.time);
        if let Some(violation) = handled.and_then(|delivery| self.check_handled(&delivery, seen)) {
            return Some(violation);
        }

        let violation = match &recent.delivery {
            Some(delivery) => self.check_stale_heartbeat(event, delivery, seen),
            None => self.check_campaign(event, &recent, seen),
        };
        self.record(event, &mut recent, seen);
        self.processes.insert(event.host, recent);
        violation
    }

    /// Returns the sender and the message of a delivery, if the purpose is known.
    fn delivered(&self, event: &Event) -> Option<(HostId, Message)> {
        let EventKind::Deliver { message, .. } = event.kind else {
            return None;
        };
        Some((message.host, *self.messages.get(&message)?))
    }

    /// Checks the term and the role of a node that has handled `delivery`.
    fn check_handled(&self, delivery: &Event, seen: &Observations) -> Option<Violation> {
        let node = seen.node(delivery.host);
        let term = node.term;
        let (from, Message { purpose, sender_term }) = self.delivered(delivery)?;

        let must_adopt_term = match purpose {
            Purpose::Heartbeat => true,
            // A node may ignore requests for votes while it has a leader.
            Purpose::VoteRequest(_) => false,
            // It may also discard a response for which it no longer waits.
            Purpose::VoteResponse(campaign) => {
                let is_prompt = delivery.time - campaign.requested_at < self.min_timeout;
                node.is_candidate && campaign.term == term && is_prompt
            }
        };
        if must_adopt_term && term < sender_term {
            return STEP_DOWN.broken(
                delivery,
                &[from],
                Reaction::KeptTerm {
                    term,
                    from,
                    sender_term,
                },
            );
        }
        if purpose == Purpose::Heartbeat && term == sender_term && node.is_candidate {
            return FOLLOW_LEADER.broken(delivery, &[from], Reaction::StayedCandidate { term, from });
        }
        None
    }

    /// Checks that a heartbeat of an earlier term does not make a node a follower. Its effect on the election timer is
    /// checked in [`super::elections`].
    fn check_stale_heartbeat(&self, event: &Event, delivery: &Event, seen: &Observations) -> Option<Violation> {
        let EventKind::Role {
            role: Role::Follower, ..
        } = event.kind
        else {
            return None;
        };

        let term = seen.node(event.host).term;
        let (from, Message { purpose, sender_term }) = self.delivered(delivery)?;
        if purpose != Purpose::Heartbeat || sender_term >= term {
            return None;
        }
        REJECT_EARLIER_TERM.broken(event, &[from], Reaction::FollowedStaleLeader { term, sender_term })
    }

    /// Checks that a campaign at a timer does not closely follow a vote or a heartbeat.
    fn check_campaign(&self, event: &Event, recent: &RecentEvents, seen: &Observations) -> Option<Violation> {
        let EventKind::Vote { term, candidate, .. } = event.kind else {
            return None;
        };
        if candidate != event.host || term <= seen.node(event.host).term {
            return None;
        }

        let is_too_recent = |time: &ScenarioTime| event.time - *time < self.min_timeout;
        if let Some(time) = recent.heartbeat_at.filter(is_too_recent) {
            return WAIT_AFTER_HEARTBEAT.broken(event, &[], Reaction::CampaignedAfterHeartbeat(Seconds(time)));
        }
        let time = recent.voted_at.filter(is_too_recent)?;
        WAIT_AFTER_VOTE.broken(event, &[], Reaction::CampaignedAfterVote(Seconds(time)))
    }

    fn record(&mut self, event: &Event, recent: &mut RecentEvents, seen: &Observations) {
        let term = seen.node(event.host).term;
        match event.kind {
            EventKind::Send { message, .. } => {
                if let Some(purpose) = self.infer_purpose(event, seen) {
                    self.messages.insert(
                        message,
                        Message {
                            purpose,
                            sender_term: term,
                        },
                    );
                }
            }
            EventKind::Deliver { .. } => {
                recent.delivery = Some(*event);
                if let Some((_, message)) = self.delivered(event)
                    && message.purpose == Purpose::Heartbeat
                    && message.sender_term >= term
                {
                    recent.heartbeat_at = Some(event.time);
                }
            }
            EventKind::Vote { candidate, .. } if candidate != event.host && candidate != HostId::WORLD => {
                recent.voted_at = Some(event.time);
            }
            _ => {}
        }
    }

    /// Returns the purpose of the message that `event` sends, if that is certain.
    fn infer_purpose(&self, event: &Event, seen: &Observations) -> Option<Purpose> {
        let EventKind::Send { to, class, cause, .. } = event.kind else {
            return None;
        };
        let sender = seen.node(event.host);

        match (class, cause) {
            (MessageKind::AppendEntries | MessageKind::Heartbeat, None) if sender.leader_term.is_some() => {
                Some(Purpose::Heartbeat)
            }
            (MessageKind::Vote | MessageKind::VoteReply, Some(cause)) if cause.host == to => {
                match self.messages.get(&cause)?.purpose {
                    Purpose::VoteRequest(campaign) => Some(Purpose::VoteResponse(campaign)),
                    _ => None,
                }
            }
            // With pre-vote, a campaign starts at a delivery and not at a timer.
            (MessageKind::Vote, _) if sender.is_candidate => Some(Purpose::VoteRequest(Campaign {
                term: sender.term,
                requested_at: event.time,
            })),
            _ => None,
        }
    }
}

/// A wrong or missing reaction to a message.
#[derive(Debug, thiserror::Error)]
enum Reaction {
    #[error("stayed in term {term} after a message that {from} sent in term {sender_term}")]
    KeptTerm { term: u64, from: HostId, sender_term: u64 },
    #[error("was still a candidate in term {term} after a heartbeat from {from}, the leader of that term")]
    StayedCandidate { term: u64, from: HostId },
    #[error("became a follower in term {term} because of a heartbeat from term {sender_term}")]
    FollowedStaleLeader { term: u64, sender_term: u64 },
    #[error("started an election, although it had heard from its leader at {0}")]
    CampaignedAfterHeartbeat(Seconds),
    #[error("started an election, although it had granted a vote at {0}")]
    CampaignedAfterVote(Seconds),
}

impl Finding for Reaction {}
