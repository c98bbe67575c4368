//! Reliable, ordered delivery of OmniPaxos messages.
//!
//! OmniPaxos requires ordered connections and a notification when messages are lost, but frames can be reordered,
//! duplicated and dropped. Each node therefore numbers its messages to a peer and resends them until they are
//! acknowledged, and the receiver delivers them once and in order.
//!
//! If no acknowledgement arrives in time, the sender starts a new session, which is like opening a new connection.
//! OmniPaxos is then notified on both nodes that messages were lost. Without this notification, a follower whose
//! promise was lost would never request a new prepare message.
//!
//! Heartbeats are useful only when fresh, so they are neither ordered nor resent.

use super::storage::Proposal;
use omnipaxos::messages::Message;
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::trace::HostId;
use schism_core::trace::time::LocalTime;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The delay before an unacknowledged message is resent. Practical TCP timeouts (RFC 6298) are at least 200 ms.
const RESEND_TIMEOUT: Duration = Duration::from_millis(150);
/// The time without an acknowledgement after which a session is abandoned.
const SESSION_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of messages resent to one peer at a time.
const MAX_RESEND_BATCH: usize = 16;
/// The sequence number of a heartbeat.
const UNSEQUENCED: u64 = 0;

/// An acknowledgement of all messages of a session up to a sequence number.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
struct Ack {
    session: u64,
    last_delivered: u64,
}

/// A message with its session and sequence number.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct SequencedMessage {
    /// The session ID, derived from the time at which the sender started the session.
    session: u64,
    /// The sequence number, starting at 1, or [`UNSEQUENCED`].
    number: u64,
    /// An acknowledgement of the messages sent in the opposite direction.
    ack: Ack,
    message: Message<Proposal>,
}

/// Returns the ID of a session that starts at `now`, so that IDs increase across restarts.
fn new_session_id(now: LocalTime) -> u64 {
    // Add 1 because 0 means that there is no session.
    now.as_nanos() + 1
}

struct UnackedMessage {
    message: Message<Proposal>,
    first_sent_at: LocalTime,
    last_sent_at: LocalTime,
}

/// The sending side of the channel to a peer.
#[derive(Default)]
struct SendState {
    session: u64,
    last_sent: u64,
    unacked: BTreeMap<u64, UnackedMessage>,
}

/// The receiving side of the channel from a peer.
#[derive(Default)]
struct ReceiveState {
    session: u64,
    /// The sequence number of the last delivered message.
    last_delivered: u64,
    /// Messages that arrived ahead of a missing one.
    out_of_order: BTreeMap<u64, Message<Proposal>>,
}

impl SendState {
    /// Keeps `message` until it is acknowledged, and returns its sequence number.
    fn track(&mut self, message: Message<Proposal>, now: LocalTime) -> u64 {
        self.last_sent += 1;
        let unacked = UnackedMessage {
            message,
            first_sent_at: now,
            last_sent_at: now,
        };
        self.unacked.insert(self.last_sent, unacked);
        self.last_sent
    }

    fn acknowledge(&mut self, ack: Ack) {
        if ack.session == self.session {
            self.unacked = self.unacked.split_off(&(ack.last_delivered + 1));
        }
    }
}

impl ReceiveState {
    fn ack(&self) -> Ack {
        Ack {
            session: self.session,
            last_delivered: self.last_delivered,
        }
    }

    /// Takes a sequenced frame from the peer `from`, and returns the events that can now be delivered, in order.
    fn receive(&mut self, from: HostId, frame: SequencedMessage) -> Vec<ChannelEvent> {
        let mut events = Vec::new();
        if frame.session > self.session {
            let replaces_session = self.session > 0;
            if replaces_session {
                events.push(ChannelEvent::Lost(u64::from(from.0)));
            }
            *self = ReceiveState {
                session: frame.session,
                ..ReceiveState::default()
            };
        }

        let is_undelivered = frame.session == self.session && frame.number > self.last_delivered;
        if is_undelivered {
            self.out_of_order.insert(frame.number, frame.message);
        }

        while let Some(message) = self.out_of_order.remove(&(self.last_delivered + 1)) {
            self.last_delivered += 1;
            events.push(ChannelEvent::Message(message));
        }
        events
    }
}

/// The work that has become due.
#[derive(Default)]
pub(crate) struct Timeouts {
    /// The frames to resend, each with its destination.
    pub overdue_frames: Vec<(HostId, Vec<u8>)>,
    /// The peers whose sessions timed out.
    pub reset_peers: Vec<HostId>,
}

/// An event produced by a received frame.
pub(crate) enum ChannelEvent {
    /// The next message in order.
    Message(Message<Proposal>),
    /// Messages to or from this peer were lost.
    Lost(u64),
}

/// The ordered channels to and from all peers.
#[derive(Default)]
pub(crate) struct OrderedChannels {
    outgoing: BTreeMap<HostId, SendState>,
    incoming: BTreeMap<HostId, ReceiveState>,
}

impl OrderedChannels {
    /// Assigns `message` a sequence number and returns the encoded frame.
    pub(crate) fn encode_frame(&mut self, to: HostId, message: Message<Proposal>, now: LocalTime) -> Vec<u8> {
        let out = self.outgoing.entry(to).or_default();
        if out.session == 0 {
            out.session = new_session_id(now);
        }

        let number = match message {
            Message::SequencePaxos(_) => out.track(message.clone(), now),
            Message::BLE(_) => UNSEQUENCED,
        };
        encode(&SequencedMessage {
            session: out.session,
            number,
            ack: self.incoming.get(&to).map(ReceiveState::ack).unwrap_or_default(),
            message,
        })
    }

    /// Decodes a frame from a peer and returns the events that can now be delivered, in order.
    pub(crate) fn receive_frame(&mut self, from: HostId, bytes: &[u8]) -> Vec<ChannelEvent> {
        let Some(frame): Option<SequencedMessage> = decode(bytes) else {
            return Vec::new();
        };
        if let Some(out) = self.outgoing.get_mut(&from) {
            out.acknowledge(frame.ack);
        }
        if frame.number == UNSEQUENCED {
            return vec![ChannelEvent::Message(frame.message)];
        }

        self.incoming.entry(from).or_default().receive(from, frame)
    }

    /// Returns the frames to resend and the peers whose sessions timed out.
    pub(crate) fn poll_timeouts(&mut self, now: LocalTime) -> Timeouts {
        let mut timeouts = Timeouts::default();
        for (to, out) in &mut self.outgoing {
            let Some((_, oldest)) = out.unacked.first_key_value() else {
                continue;
            };
            if now > oldest.first_sent_at + SESSION_TIMEOUT {
                *out = SendState {
                    session: new_session_id(now),
                    ..SendState::default()
                };
                timeouts.reset_peers.push(*to);
                continue;
            }

            let overdue = out
                .unacked
                .iter_mut()
                .filter(|(_, unacked)| now > unacked.last_sent_at + RESEND_TIMEOUT);
            for (number, unacked) in overdue.take(MAX_RESEND_BATCH) {
                unacked.last_sent_at = now;
                let frame = SequencedMessage {
                    session: out.session,
                    number: *number,
                    ack: self.incoming.get(to).map(ReceiveState::ack).unwrap_or_default(),
                    message: unacked.message.clone(),
                };
                timeouts.overdue_frames.push((*to, encode(&frame)));
            }
        }
        timeouts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use omnipaxos::ballot_leader_election::Ballot;
    use omnipaxos::messages::sequence_paxos::{PaxosMessage, PaxosMsg, PrepareReq};

    const RECEIVER: HostId = HostId(1);
    const SENDER: HostId = HostId(2);
    const NOTHING: [u32; 0] = [];
    /// The number that stands for [`ChannelEvent::Lost`].
    const LOSS_NOTICE: u32 = 0;

    fn message(n: u32) -> Message<Proposal> {
        let msg = PaxosMsg::PrepareReq(PrepareReq {
            n: Ballot::with(1, n, 0, 2),
        });
        Message::SequencePaxos(PaxosMessage { from: 2, to: 1, msg })
    }

    fn delivered(events: Vec<ChannelEvent>) -> Vec<u32> {
        let number = |event| match event {
            ChannelEvent::Message(Message::SequencePaxos(PaxosMessage {
                msg: PaxosMsg::PrepareReq(request),
                ..
            })) => request.n.n,
            ChannelEvent::Message(_) => panic!("unexpected message"),
            ChannelEvent::Lost(_) => LOSS_NOTICE,
        };
        events.into_iter().map(number).collect()
    }

    #[test]
    fn messages_are_delivered_once_and_in_order() {
        let mut receiver = OrderedChannels::default();
        let mut sender = OrderedChannels::default();
        let start = LocalTime::from_nanos(7);
        let [first, second, third] = [1, 2, 3].map(|n| sender.encode_frame(RECEIVER, message(n), start));

        assert_eq!(delivered(receiver.receive_frame(SENDER, &first)), [1]);
        assert_eq!(
            delivered(receiver.receive_frame(SENDER, &third)),
            NOTHING,
            "the second message is missing"
        );
        assert_eq!(delivered(receiver.receive_frame(SENDER, &second)), [2, 3]);
        assert_eq!(
            delivered(receiver.receive_frame(SENDER, &second)),
            NOTHING,
            "duplicates should be dropped"
        );

        // Any frame in the opposite direction acknowledges all three.
        let back = receiver.encode_frame(SENDER, message(1), LocalTime::from_nanos(9));
        sender.receive_frame(RECEIVER, &back);
        assert!(
            sender
                .poll_timeouts(start + 2 * RESEND_TIMEOUT)
                .overdue_frames
                .is_empty()
        );
    }

    #[test]
    fn lost_message_is_resent_until_session_times_out() {
        let mut receiver = OrderedChannels::default();
        let mut sender = OrderedChannels::default();
        let start = LocalTime::ZERO;

        // Message 1 is lost, so the receiver holds back message 2.
        let lost = sender.encode_frame(RECEIVER, message(1), start);
        let held = sender.encode_frame(RECEIVER, message(2), start);
        assert_eq!(delivered(receiver.receive_frame(SENDER, &held)), NOTHING);

        assert!(
            sender.poll_timeouts(start + RESEND_TIMEOUT).overdue_frames.is_empty(),
            "nothing should be resent before the timeout"
        );

        // After the timeout, both are resent. The first one fills the gap.
        let timeouts = sender.poll_timeouts(start + RESEND_TIMEOUT + Duration::from_nanos(1));
        assert!(timeouts.reset_peers.is_empty());
        assert_eq!(timeouts.overdue_frames.len(), 2);
        let (_, resent) = &timeouts.overdue_frames[0];
        assert_eq!(delivered(receiver.receive_frame(SENDER, resent)), [1, 2]);

        // The receiver has sent no frame back, so both remain unacknowledged until the session times out.
        let timeouts = sender.poll_timeouts(start + SESSION_TIMEOUT + Duration::from_nanos(1));
        assert!(timeouts.overdue_frames.is_empty());
        assert_eq!(
            timeouts.reset_peers,
            [RECEIVER],
            "the sender should be notified of the loss and start a new session"
        );

        let new = sender.encode_frame(RECEIVER, message(9), start + SESSION_TIMEOUT + Duration::from_nanos(2));
        assert_eq!(
            delivered(receiver.receive_frame(SENDER, &new)),
            [LOSS_NOTICE, 9],
            "the receiver should be notified of the loss"
        );
        assert_eq!(
            delivered(receiver.receive_frame(SENDER, &lost)),
            NOTHING,
            "frames of the old session should be dropped"
        );
    }
}
