//! Partitions a history by key.
//!
//! Linearizability is a local property (Herlihy and Wing, 1990, theorem 1), so each key can be checked independently.
//! One sequential pass packs the fields that the algorithms need into contiguous memory.

use crate::history::columnar::{ColumnarHistory, EffectFlags};
use schism_trace::time::ScenarioTime;
use std::ops::Range;

/// The time of an event, encoded so that integer comparison orders all events. An invocation at time `t` is stored as
/// `2t + 2` and a completion as `2t + 3`, so invocations sort before completions with the same timestamp.
pub(super) type EventTime = u64;

/// The completion time of an indeterminate operation. Odd, like every completion time.
pub(super) const NEVER: EventTime = u64::MAX;

pub(super) fn invocation_time(start: ScenarioTime) -> EventTime {
    2 * start.as_nanos() + 2
}

pub(super) fn completion_time(end: ScenarioTime) -> EventTime {
    if end == ScenarioTime::NEVER {
        NEVER
    } else {
        2 * end.as_nanos() + 3
    }
}

/// The inverse of [`completion_time`].
pub(super) fn decode_completion(end: EventTime) -> ScenarioTime {
    if end == NEVER {
        ScenarioTime::NEVER
    } else {
        ScenarioTime::from_nanos((end - 3) / 2)
    }
}

/// An operation on one key, in the compact form that the algorithms use.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct PackedOp {
    pub start: EventTime,
    pub end: EventTime,
    pub observed: u64,
    pub written: u64,
    /// The operation's row in the columnar history.
    pub row: u32,
    pub effect: EffectFlags,
}

impl PackedOp {
    fn from_row(columns: &ColumnarHistory, row: usize) -> PackedOp {
        PackedOp {
            start: invocation_time(columns.starts[row]),
            end: completion_time(columns.ends[row]),
            observed: columns.observed[row],
            written: columns.written[row],
            row: row as u32,
            effect: columns.effects[row],
        }
    }

    /// Returns the same operation as if its response had not arrived.
    pub(crate) fn to_optional(self) -> PackedOp {
        PackedOp {
            end: NEVER,
            effect: self.effect.as_optional(),
            ..self
        }
    }

    /// Converts a read into a write of the value that it returned. The key held that value at the read's linearization
    /// point, regardless of earlier operations.
    pub(crate) fn to_write(self) -> PackedOp {
        PackedOp {
            effect: self.effect.as_write_of_observed(),
            written: self.observed,
            ..self
        }
    }

    /// Returns the value that the operation observed or excluded, where `Some(None)` is absence.
    pub(crate) fn observed_value(&self) -> Option<Option<u64>> {
        let value = (!self.effect.observes_absent()).then_some(self.observed);
        self.effect.observes().then_some(value)
    }

    /// Returns the value that the operation wrote or appended, where `Some(None)` is absence.
    pub(crate) fn written_value(&self) -> Option<Option<u64>> {
        let value = (!self.effect.writes_absent()).then_some(self.written);
        self.effect.writes().then_some(value)
    }

    /// Returns `true` if the operation found the key absent and wrote nothing.
    pub(crate) fn is_read_of_absence(&self) -> bool {
        self.effect.observes_absent() && !self.effect.writes()
    }

    /// Returns `true` if the operation is an append.
    pub(crate) fn is_append(&self) -> bool {
        self.effect.is_special() && self.effect.writes()
    }

    /// Returns `true` if the operation writes a value rather than absence.
    pub(crate) fn writes_value(&self) -> bool {
        self.effect.writes() && !self.effect.writes_absent()
    }
}

/// A numbering of keys that preserves their order, for use as indices into a table.
enum KeySlots {
    /// Each key is its own slot. Keys are usually small enough for that.
    Direct { largest: usize },
    /// The slot of a key is its position in this list.
    Sorted(Vec<u32>),
}

impl KeySlots {
    fn new(keys: &[u32]) -> KeySlots {
        let largest = keys.iter().copied().max().unwrap_or(0) as usize;
        if largest <= 4 * keys.len() + 1024 {
            return KeySlots::Direct { largest };
        }

        let mut keys = keys.to_vec();
        keys.sort_unstable();
        keys.dedup();
        KeySlots::Sorted(keys)
    }

    fn len(&self) -> usize {
        match self {
            KeySlots::Direct { largest } => largest + 1,
            KeySlots::Sorted(keys) => keys.len(),
        }
    }

    fn slot(&self, key: u32) -> usize {
        match self {
            KeySlots::Direct { .. } => key as usize,
            KeySlots::Sorted(keys) => keys
                .binary_search(&key)
                .expect("every key should be in the sorted list"),
        }
    }

    fn key(&self, slot: usize) -> u32 {
        match self {
            KeySlots::Direct { .. } => slot as u32,
            KeySlots::Sorted(keys) => keys[slot],
        }
    }
}

/// Operations grouped by key. Failed operations and indeterminate reads are omitted, since they constrain nothing.
#[derive(Debug)]
pub(super) struct OperationsByKey {
    operations: Vec<PackedOp>,
    /// Each key with the range of its operations, sorted by key.
    groups: Vec<(u32, Range<usize>)>,
}

impl OperationsByKey {
    /// Groups the operations of `columns` by key with a counting sort, which preserves row order within each group.
    pub(crate) fn new(columns: &ColumnarHistory) -> OperationsByKey {
        let is_relevant = |row: usize| {
            let effect = columns.effects[row];
            let is_indeterminate_read = effect.is_optional() && !effect.writes();
            !effect.is_failed() && !is_indeterminate_read
        };

        let slots = KeySlots::new(&columns.keys);
        let mut counts = vec![0usize; slots.len()];
        for row in (0..columns.len()).filter(|row| is_relevant(*row)) {
            counts[slots.slot(columns.keys[row])] += 1;
        }

        // Replace each count with the position of the key's first operation.
        let mut positions = counts;
        let mut groups = Vec::new();
        let mut total = 0;
        for (slot, entry) in positions.iter_mut().enumerate() {
            let count = std::mem::replace(entry, total);
            if count > 0 {
                groups.push((slots.key(slot), total..total + count));
            }
            total += count;
        }

        let mut operations = vec![PackedOp::default(); total];
        for row in (0..columns.len()).filter(|row| is_relevant(*row)) {
            let position = &mut positions[slots.slot(columns.keys[row])];
            operations[*position] = PackedOp::from_row(columns, row);
            *position += 1;
        }
        OperationsByKey { operations, groups }
    }

    /// Returns the number of keys that have relevant operations.
    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Returns the key at `index` and its operations.
    pub(crate) fn get(&self, index: usize) -> (u32, &[PackedOp]) {
        let (key, range) = self.groups[index].clone();
        (key, &self.operations[range])
    }
}
