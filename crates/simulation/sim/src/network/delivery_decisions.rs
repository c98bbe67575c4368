//! Assignment of keys to messages, and the delivery decision for each key.

use litemap::LiteMap;
use schism_faults::message_chaos::{DeliveryDecision, MessageFault, MessageKey};
use schism_faults::schedule::MessageChaos;
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeMap;
use std::time::Duration;

/// The source of delivery decisions for a run, which also records the resulting message faults.
pub(crate) struct DeliveryDecider {
    seed: u64,
    /// Explicit decisions, which replace the hashed ones.
    explicit: Option<BTreeMap<MessageKey, DeliveryDecision>>,
    /// The number of messages so far, by directed link and kind.
    counts: LiteMap<(HostId, HostId, MessageKind), u64>,
    /// The hashed decisions for messages that their callers numbered. Such a key can recur, as in the replies to a
    /// duplicated request, and a recording holds only one decision per key.
    first_decisions: BTreeMap<MessageKey, DeliveryDecision>,
    message_faults: Vec<MessageFault>,
}

impl DeliveryDecider {
    /// Creates a decider that uses `message_faults` if given, and hashes of `seed` otherwise.
    pub(crate) fn new(seed: u64, message_faults: Option<Vec<MessageFault>>) -> DeliveryDecider {
        let explicit = message_faults.map(|message_faults| {
            let mut decisions: BTreeMap<MessageKey, DeliveryDecision> = BTreeMap::new();
            for message_fault in &message_faults {
                let decision = decisions.entry(message_fault.key).or_default();
                *decision = decision.with_fault(message_fault);
            }
            decisions
        });

        DeliveryDecider {
            seed,
            explicit,
            counts: LiteMap::new(),
            first_decisions: BTreeMap::new(),
            message_faults: Vec::new(),
        }
    }

    /// Returns the key of the next message of `kind` on a link. On client links, the caller supplies the message number
    /// as `n`. If `n` is `None`, the number comes from a counter that is kept per link and kind.
    pub(crate) fn next_key(&mut self, from: HostId, to: HostId, kind: MessageKind, n: Option<u64>) -> MessageKey {
        if let Some(n) = n {
            return MessageKey { from, to, kind, n };
        }

        let count = self.counts.entry((from, to, kind)).or_insert(0);
        let n = *count;
        *count += 1;
        MessageKey { from, to, kind, n }
    }

    /// Returns the delivery decision and the jitter for a message. If `may_recur` is set, later
    /// messages with the same key get the same decision.
    pub(crate) fn decide(
        &mut self,
        key: MessageKey,
        may_recur: bool,
        chaos: &MessageChaos,
    ) -> (DeliveryDecision, Duration) {
        let decision = match &self.explicit {
            Some(decisions) => decisions.get(&key).copied().unwrap_or_default(),
            None if may_recur => *self
                .first_decisions
                .entry(key)
                .or_insert_with(|| chaos.decide(self.seed, &key)),
            None => chaos.decide(self.seed, &key),
        };

        self.message_faults.extend(decision.message_faults(key));
        (decision, chaos.jitter(self.seed, &key))
    }

    /// Returns whether the message with `key` was duplicated. The key must be one that may recur.
    pub(crate) fn is_duplicated(&self, key: &MessageKey) -> bool {
        let decisions = self.explicit.as_ref().unwrap_or(&self.first_decisions);
        decisions.get(key).is_some_and(|decision| decision.duplicate.is_some())
    }

    /// Takes the message faults applied so far, in the order in which they were decided.
    pub(crate) fn take_message_faults(&mut self) -> Vec<MessageFault> {
        std::mem::take(&mut self.message_faults)
    }
}
