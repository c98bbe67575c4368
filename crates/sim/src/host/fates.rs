//! The names by which faults know messages, and the fate that they decide for each.

use crate::fault::chaos::{Fate, MessageFault, Place};
use crate::fault::model::Chaos;
use schism_trace::{HostId, MessageKind};
use std::collections::BTreeMap;

/// Decides the fates of a run's messages and records the message faults.
pub(crate) struct Fates {
    seed: u64,
    /// An explicit list of message faults, which replaces the hashes of loss, reordering and duplication.
    explicit: Option<BTreeMap<Place, Fate>>,
    /// Messages so far, by directed link and kind.
    counts: BTreeMap<(HostId, HostId, MessageKind), u64>,
    message_faults: Vec<MessageFault>,
}

impl Fates {
    /// Decided by hashes of the seed, or by a list.
    pub(crate) fn new(seed: u64, message_faults: Option<Vec<MessageFault>>) -> Fates {
        let explicit = message_faults.map(|message_faults| {
            let mut fates: BTreeMap<Place, Fate> = BTreeMap::new();
            for message_fault in &message_faults {
                let fate = fates.entry(message_fault.place).or_default();
                *fate = fate.with(message_fault);
            }
            fates
        });
        Fates { seed, explicit, counts: BTreeMap::new(), message_faults: Vec::new() }
    }

    /// The name of the next message of `kind` from `from` to `to`: its count, or `n` on client links.
    pub(crate) fn place(&mut self, from: HostId, to: HostId, kind: MessageKind, n: Option<u64>) -> Place {
        let n = n.unwrap_or_else(|| {
            let count = self.counts.entry((from, to, kind)).or_insert(0);
            *count += 1;
            *count - 1
        });
        Place { from, to, kind, n }
    }

    /// The fate of the message of this name, and its jitter in nanoseconds.
    pub(crate) fn decide(&mut self, place: Place, chaos: &Chaos) -> (Fate, u64) {
        let fate = match &self.explicit {
            Some(fates) => fates.get(&place).copied().unwrap_or_default(),
            None => chaos.decide(self.seed, &place),
        };
        self.message_faults.extend(fate.message_faults(place));
        (fate, chaos.jitter_ns(self.seed, &place))
    }

    /// Every act so far, in the order in which they were decided.
    pub(crate) fn take_message_faults(&mut self) -> Vec<MessageFault> {
        std::mem::take(&mut self.message_faults)
    }
}
