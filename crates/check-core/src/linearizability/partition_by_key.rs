//! Partitions a history by key.
//!
//! Linearizability is a local property (Herlihy and Wing, 1990, theorem 1), so each key can be checked independently.
//! One sequential pass packs the fields that the algorithms need into contiguous memory.

use crate::history::columnar::{ColumnarHistory, EffectFlags, NEVER_NS};

/// The time of an event, encoded so that integer comparison orders all events. An invocation at time `t` is stored as
/// `2t + 2` and a completion as `2t + 3`, so invocations sort before completions with the same timestamp.
pub(super) type EventTime = u64;

/// The completion time of an indeterminate operation. Odd, like every completion time.
pub(super) const NEVER: EventTime = u64::MAX;

/// An operation on one key, in the compact form that the algorithms use.
#[derive(Debug, Clone, Copy)]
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
        let end = columns.ends[row];
        PackedOp {
            start: 2 * columns.starts[row] + 2,
            end: if end == NEVER_NS { NEVER } else { 2 * end + 3 },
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
        self.effect
            .observes()
            .then(|| (!self.effect.observes_absent()).then_some(self.observed))
    }

    /// Returns the value that the operation wrote or appended, where `Some(None)` is absence.
    pub(crate) fn written_value(&self) -> Option<Option<u64>> {
        self.effect
            .writes()
            .then(|| (!self.effect.writes_absent()).then_some(self.written))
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

/// Operations grouped by key. Failed operations and indeterminate reads are omitted, since they constrain nothing.
#[derive(Debug)]
pub(super) struct OperationsByKey {
    operations: Vec<PackedOp>,
    /// The range of each key's operations as `(key, start, end)`, sorted by key.
    groups: Vec<(u32, usize, usize)>,
}

impl OperationsByKey {
    /// Groups the operations of `columnar` by key, preserving row order within each group.
    pub(crate) fn new(columns: &ColumnarHistory) -> OperationsByKey {
        let relevant = |row: usize| {
            let effect = columns.effects[row];
            !effect.is_failed() && (effect.writes() || !effect.is_optional())
        };
        // Keys are usually small enough to index the counts directly.
        let largest = columns.keys.iter().copied().max().unwrap_or(0) as usize;
        let sorted: Vec<u32> = if largest <= 4 * columns.len() + 1024 {
            Vec::new()
        } else {
            let mut keys = columns.keys.clone();
            keys.sort_unstable();
            keys.dedup();
            keys
        };
        let slot = |key: u32| match sorted.is_empty() {
            true => key as usize,
            false => sorted
                .binary_search(&key)
                .expect("every key should be in the sorted list"),
        };
        let slots = if sorted.is_empty() { largest + 1 } else { sorted.len() };
        let mut next = vec![0usize; slots];
        for row in (0..columns.len()).filter(|row| relevant(*row)) {
            next[slot(columns.keys[row])] += 1;
        }
        let (mut groups, mut total) = (Vec::new(), 0);
        for (index, count) in next.iter_mut().enumerate() {
            let first = total;
            total += *count;
            if *count > 0 {
                groups.push((sorted.get(index).copied().unwrap_or(index as u32), first, total));
            }
            *count = first;
        }
        let blank = PackedOp {
            start: 0,
            end: 0,
            observed: 0,
            written: 0,
            row: 0,
            effect: EffectFlags::default(),
        };
        let mut operations = vec![blank; total];
        for row in (0..columns.len()).filter(|row| relevant(*row)) {
            let position = &mut next[slot(columns.keys[row])];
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
        let (key, first, end) = self.groups[index];
        (key, &self.operations[first..end])
    }
}
