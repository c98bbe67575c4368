//! Loss, delay and duplication of individual messages, decided by a hash or by an explicit list.
//!
//! Between nodes, a decision depends only on the seed, the directed link, the message kind and the number of earlier
//! messages of that kind on the link. On client links it depends only on the seed, the operation and the attempt.
//! Adding or removing a message therefore does not shift unrelated decisions.
//!
//! Every decision can be recorded as a [`MessageFault`] and replayed from a list that the shrinker edits. Jitter is
//! part of the link latency and is always computed from the hash.

use schism_trace::rng;
use schism_trace::{HostId, MessageKind};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The rates of message loss, reordering and duplication. Probabilities are in parts per million.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct MessageChaos {
    /// The probability that a message is lost, in parts per million.
    pub loss_ppm: u32,
    /// The probability that a message is delayed by up to `reorder_ms`, so that later ones overtake it, in parts per million.
    pub reorder_ppm: u32,
    /// Maximum extra delay of a reordered message or of a duplicate, in milliseconds.
    pub reorder_ms: u64,
    /// The probability that a message is delivered twice, in parts per million.
    pub duplicate_ppm: u32,
    /// Maximum jitter added to every message, in milliseconds.
    pub jitter_ms: u64,
}

/// A key that identifies one message independently of other traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct MessageKey {
    /// The sender.
    pub from: HostId,
    /// The receiver.
    pub to: HostId,
    /// The message kind.
    pub kind: MessageKind,
    /// The number that identifies the message. For a message between nodes, this is the number of earlier messages of
    /// the same kind on the same directed link. For a client message, it is the message number of the
    /// [`AttemptId`](schism_trace::AttemptId).
    pub n: u64,
}

/// The decision whether to drop, delay or duplicate a message.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeliveryDecision {
    /// Whether the message is lost.
    pub lost: bool,
    /// The extra delay, excluding jitter.
    pub delay: Duration,
    /// The delay of the second copy, if the message is duplicated.
    pub duplicate: Option<Duration>,
}

/// An explicit fault applied to one message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageFault {
    /// The affected message.
    #[serde(flatten)]
    pub key: MessageKey,
    /// The action applied to the message.
    #[serde(rename = "what")]
    pub action: MessageFaultKind,
    /// The delay of the message or of its duplicate, in microseconds. Zero for a loss.
    #[serde(default)]
    pub us: u64,
}

/// The action of a [`MessageFault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum MessageFaultKind {
    /// The message is lost.
    Lose,
    /// The message is delayed.
    Delay,
    /// The message is delivered twice.
    Duplicate,
}

/// Hash salts that make the decisions about one message independent of each other.
#[derive(Clone, Copy)]
enum Salt {
    Loss,
    Reorder,
    ReorderBy,
    Duplicate,
    DuplicateBy,
    Jitter,
}

/// Separates these hashes from others with the same seed. The bytes spell `chaos`, and the last is left for a [`Salt`].
const HASH_DOMAIN: u64 = 0x6368_616f_7300;

#[inline]
fn sample_hash(seed: u64, key: &MessageKey, salt: Salt) -> u64 {
    let link = u64::from(key.from.0) << 32 | u64::from(key.to.0) << 16 | key.kind as u64;
    rng::hash(seed, &[HASH_DOMAIN + salt as u64, link, key.n])
}

/// Returns a delay of at least one microsecond, rounded to whole microseconds so that a [`MessageFault`] stores it
/// exactly.
#[inline]
fn sample_delay(sample: u64, up_to_ms: u64) -> Duration {
    Duration::from_micros(1 + rng::scale_below(sample, (up_to_ms * 1000).max(1)))
}

/// Returns the probability that at least one of two independent events occurs.
#[inline]
fn union_ppm(p: u32, q: u32) -> u32 {
    const CERTAIN_PPM: u64 = 1_000_000;

    let p = u64::from(p).min(CERTAIN_PPM);
    let q = u64::from(q).min(CERTAIN_PPM);
    (p + q - p * q / CERTAIN_PPM) as u32
}

impl MessageChaos {
    /// No loss, delay, duplication or jitter.
    pub const NONE: MessageChaos = MessageChaos {
        loss_ppm: 0,
        reorder_ppm: 0,
        reorder_ms: 0,
        duplicate_ppm: 0,
        jitter_ms: 0,
    };
}

// For the other crates of the workspace.
#[doc(hidden)]
impl MessageChaos {
    /// Combines two sets of rates. Probabilities are treated as independent, so p and q combine to 1 - (1 - p)(1 - q).
    /// For delays, the larger value is used.
    #[inline]
    pub fn combine(&self, other: &MessageChaos) -> MessageChaos {
        MessageChaos {
            loss_ppm: union_ppm(self.loss_ppm, other.loss_ppm),
            reorder_ppm: union_ppm(self.reorder_ppm, other.reorder_ppm),
            reorder_ms: self.reorder_ms.max(other.reorder_ms),
            duplicate_ppm: union_ppm(self.duplicate_ppm, other.duplicate_ppm),
            jitter_ms: self.jitter_ms.max(other.jitter_ms),
        }
    }

    /// Returns whether duplication is the only enabled effect.
    pub fn only_duplicates(&self) -> bool {
        self.duplicate_ppm > 0 && self.loss_ppm == 0 && self.reorder_ppm == 0 && self.jitter_ms == 0
    }

    /// Decides whether the message identified by `key` is dropped, delayed or duplicated.
    #[inline]
    pub fn decide(&self, seed: u64, key: &MessageKey) -> DeliveryDecision {
        let happens = |salt, ppm: u32| ppm > 0 && rng::bernoulli(sample_hash(seed, key, salt), ppm);
        let mut decision = DeliveryDecision::default();

        if happens(Salt::Loss, self.loss_ppm) {
            decision.lost = true;
            return decision;
        }

        if happens(Salt::Reorder, self.reorder_ppm) {
            let sample = sample_hash(seed, key, Salt::ReorderBy);
            decision.delay = sample_delay(sample, self.reorder_ms);
        }
        if happens(Salt::Duplicate, self.duplicate_ppm) {
            let sample = sample_hash(seed, key, Salt::DuplicateBy);
            decision.duplicate = Some(sample_delay(sample, self.reorder_ms.max(1)));
        }

        decision
    }

    /// Returns the jitter of the message identified by `key`, which is uniform between 0 and `jitter_ms`.
    #[inline]
    pub fn jitter(&self, seed: u64, key: &MessageKey) -> Duration {
        if self.jitter_ms == 0 {
            return Duration::ZERO;
        }

        let sample = sample_hash(seed, key, Salt::Jitter);
        Duration::from_micros(rng::scale_below(sample, self.jitter_ms * 1000 + 1))
    }
}

impl DeliveryDecision {
    /// Returns the explicit message faults that reproduce this decision.
    #[inline]
    pub fn message_faults(&self, key: MessageKey) -> impl Iterator<Item = MessageFault> {
        let lose = self.lost.then_some(MessageFault {
            key,
            action: MessageFaultKind::Lose,
            us: 0,
        });
        let delay = (!self.delay.is_zero()).then_some(MessageFault {
            key,
            action: MessageFaultKind::Delay,
            us: self.delay.as_micros() as u64,
        });
        let duplicate = self.duplicate.map(|delay| MessageFault {
            key,
            action: MessageFaultKind::Duplicate,
            us: delay.as_micros() as u64,
        });

        lose.into_iter().chain(delay).chain(duplicate)
    }

    /// Returns this decision with `fault` applied.
    pub fn with_fault(mut self, message_fault: &MessageFault) -> DeliveryDecision {
        match message_fault.action {
            MessageFaultKind::Lose => self.lost = true,
            MessageFaultKind::Delay => self.delay = Duration::from_micros(message_fault.us),
            MessageFaultKind::Duplicate => self.duplicate = Some(Duration::from_micros(message_fault.us)),
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAOS: MessageChaos = MessageChaos {
        loss_ppm: 20_000,
        reorder_ppm: 50_000,
        reorder_ms: 30,
        duplicate_ppm: 30_000,
        jitter_ms: 2,
    };

    fn message_key(n: u64) -> MessageKey {
        MessageKey {
            from: HostId(1),
            to: HostId(2),
            kind: MessageKind::AppendEntries,
            n,
        }
    }

    #[test]
    fn explicit_faults_reproduce_hashed_decisions() {
        for n in 0..20_000 {
            let decision = CHAOS.decide(9, &message_key(n));

            let mut rebuilt = DeliveryDecision::default();
            for message_fault in decision.message_faults(message_key(n)) {
                rebuilt = rebuilt.with_fault(&message_fault);
            }

            assert_eq!(decision, rebuilt);
        }
    }

    #[test]
    fn frequencies_match_the_probabilities() {
        let decisions: Vec<DeliveryDecision> = (0..100_000).map(|n| CHAOS.decide(9, &message_key(n))).collect();
        let count = |f: fn(&&DeliveryDecision) -> bool| decisions.iter().filter(f).count();

        assert!((1_800..2_200).contains(&count(|decision| decision.lost)));
        assert!((4_500..5_400).contains(&count(|decision| !decision.delay.is_zero())));
        assert!((2_650..3_250).contains(&count(|decision| decision.duplicate.is_some())));
        assert!(
            decisions
                .iter()
                .all(|decision| decision.delay <= Duration::from_micros(30_001))
        );
    }

    #[test]
    fn decision_depends_only_on_seed_and_key() {
        let mut other_kind = message_key(3);
        other_kind.kind = MessageKind::Vote;
        let decisions =
            |seed| -> Vec<DeliveryDecision> { (0..1000).map(|n| CHAOS.decide(seed, &message_key(n))).collect() };

        assert_eq!(decisions(1), decisions(1));
        assert_ne!(decisions(1), decisions(2));
        assert!(
            (0..1000).any(|n| CHAOS.decide(1, &message_key(n)) != CHAOS.decide(1, &MessageKey { n, ..other_kind }))
        );
    }
}
