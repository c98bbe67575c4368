//! The description of a message, which is the same for all protocols.

use super::link_model::LinkEffect;
use schism_faults::message_chaos::DeliveryDecision;
use schism_trace::{DropReason, EventKind, HostId, MessageId, MessageKind};
use std::time::Duration;

/// The payload of a message whose protocol is defined outside this crate. Both copies of a duplicated message share one
/// body.
pub trait MessageBody: Send + Sync {
    /// Handles delivery. Called in a task of the receiving process, so
    /// [`current_host`](crate::host::current_host) is available.
    fn on_delivery(&self, meta: &MessageMeta);
}

/// The metadata of a message, as recorded in the trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageMeta {
    /// The sender.
    pub from: HostId,
    /// The receiver.
    pub to: HostId,
    /// The message ID.
    pub message: MessageId,
    /// The message kind.
    pub class: MessageKind,
}

impl MessageMeta {
    /// Returns the event that the receiver records on delivery.
    pub fn deliver_event(&self) -> EventKind {
        EventKind::Deliver {
            from: self.from,
            message: self.message,
            class: self.class,
        }
    }

    /// Returns the event that the sender records when the message is dropped.
    pub fn drop_event(&self, reason: DropReason) -> EventKind {
        EventKind::Drop {
            to: self.to,
            message: self.message,
            class: self.class,
            reason,
        }
    }

    /// Returns the event that the sender records when the link applies `effect` to the message.
    pub fn effect_event<M>(&self, effect: &LinkEffect<M>) -> EventKind {
        let &MessageMeta { to, message, .. } = self;
        match effect {
            LinkEffect::Lost(_, reason) => self.drop_event(*reason),
            LinkEffect::Delayed(_, by) => EventKind::Delay { to, message, by: *by },
            LinkEffect::Duplicated(_, by) => EventKind::Duplicate { to, message, by: *by },
            LinkEffect::Held(_) => EventKind::Hold { to, message },
        }
    }
}

/// A message that is about to be sent.
pub struct OutgoingMessage<'a> {
    /// The sender.
    pub from: HostId,
    /// The receiver.
    pub to: HostId,
    /// The message kind.
    pub class: MessageKind,
    /// The message that the sender is handling or replying to, if any.
    pub cause: Option<MessageId>,
    /// The payload, whose hash is recorded in the trace.
    pub payload: &'a [u8],
    /// The number of the operation attempt that the message belongs to. Set only on client links, where message faults
    /// use it to identify the message.
    pub attempt_number: Option<u64>,
}

/// A message that has been recorded as sent, with its delivery decision.
pub struct SentMessage {
    /// The message metadata.
    pub meta: MessageMeta,
    /// The decision whether to drop, delay or duplicate the message.
    pub decision: DeliveryDecision,
    /// The jitter.
    pub jitter: Duration,
}
