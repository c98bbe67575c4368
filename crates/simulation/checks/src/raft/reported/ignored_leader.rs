//! The rule that a candidate follows the leader of its term, for programs whose heartbeats are not recognized by their
//! kind (Raft paper, section 5.2).
//!
//! A single message proves nothing, because a candidate may ignore one that is not a heartbeat, such as a probe. But if it
//! receives everything that the leader sends to it for several heartbeat intervals, a heartbeat is among that.

use super::Observations;
use super::replication::FOLLOW_LEADER;
use crate::{Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageId};
use std::collections::VecDeque;
use std::time::Duration;

/// The number of messages, and of heartbeat intervals, among which there must be a heartbeat. A program may choose a
/// longer interval than the scenario's.
const MAX_IGNORED: u32 = 8;

/// The messages that the leader of a term has sent to a candidate of that term.
#[derive(Default)]
struct LeaderMessages {
    term: u64,
    /// The messages that have not been delivered, in the order in which they were sent.
    in_flight: VecDeque<(MessageId, ScenarioTime)>,
    /// The times at which the latest messages were sent, as far as they were delivered without a gap.
    delivered: Vec<ScenarioTime>,
}

/// The checker of this module's rule.
pub(super) struct IgnoredLeader {
    heartbeat: Duration,
    candidates: LiteMap<HostId, LeaderMessages>,
}

impl IgnoredLeader {
    pub(super) fn new(heartbeat: Duration) -> IgnoredLeader {
        IgnoredLeader {
            heartbeat,
            candidates: LiteMap::new(),
        }
    }

    /// Returns the violation if `event` delivers yet another message to a candidate that has ignored its leader.
    pub(super) fn observe(&mut self, event: &Event, seen: &Observations) -> Option<Violation> {
        match event.kind {
            EventKind::Send { to, message, .. } if seen.nodes.contains(to) => {
                let receiver = seen.node(to);
                if receiver.is_candidate && seen.node(event.host).leader_term == Some(receiver.term) {
                    let messages = self.candidates.entry(to).or_default();
                    messages.term = receiver.term;
                    messages.in_flight.push_back((message, event.time));
                }
                None
            }
            EventKind::Role { .. } | EventKind::Crash => {
                self.candidates.remove(&event.host);
                None
            }
            EventKind::Deliver { message, .. } => self.check_delivery(event, message),
            _ => None,
        }
    }

    fn check_delivery(&mut self, event: &Event, message: MessageId) -> Option<Violation> {
        let messages = self.candidates.get_mut(&event.host)?;
        let skipped = messages.in_flight.iter().position(|(sent, _)| *sent == message)?;

        // This message does not count, because the node has not reacted to it yet.
        if let [first, .., last] = messages.delivered[..]
            && messages.delivered.len() >= MAX_IGNORED as usize
            && last - first >= self.heartbeat * MAX_IGNORED
        {
            let finding = StayedCandidate {
                term: messages.term,
                leader: message.host,
                first: Seconds(first),
                last: Seconds(last),
            };
            return FOLLOW_LEADER.broken(event, &[message.host], finding);
        }

        // A message that was lost or overtaken may have been the only heartbeat.
        if skipped > 0 {
            messages.delivered.clear();
        }
        let (_, sent_at) = messages.in_flight[skipped];
        messages.in_flight.drain(..=skipped);
        messages.delivered.push(sent_at);
        None
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "was still a candidate in term {term}, although it had received everything that {leader}, the leader of that term, \
     sent to it from {first} to {last}"
)]
struct StayedCandidate {
    term: u64,
    leader: HostId,
    first: Seconds,
    last: Seconds,
}

impl Finding for StayedCandidate {}
