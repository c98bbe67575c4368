//! Checks keys that have both a delete and a cas that expects the key to be absent. The algorithm tracks only whether
//! the key is present.
//!
//! The zone algorithm determines when each chain of values takes effect. It does not determine when deletes must take
//! effect so that the key is absent for the operations that require this. To decide that, each chain is treated as one
//! operation that makes the key present. Forward zones are reduced to points, and all other intervals are clamped to
//! lie outside them (see [`super::blind_delete_placement`]).
//!
//! Four kinds of item remain:
//! * A *fill* is a chain that starts with a put.
//! * A *create* is a chain that starts with a cas that expects the key to be absent. It can be placed only where the
//!   key is absent.
//! * A *delete* makes the key absent.
//! * A *read of absence* is a read that found the key absent.
//!
//! An item is *open* during its interval, and its *deadline* is the end of that interval.
//!
//! A single sweep over time places the items in O(n log n) time, deferring every change of state as long as possible:
//! * A read of absence is placed as soon as the key is absent, and a fill as soon as the key is present. Neither
//!   changes the state.
//! * A create that reaches its deadline consumes a delete unless the key is already absent. A read of absence that
//!   reaches its deadline consumes a delete.
//! * If a delete or fill reaches its deadline while the key is absent, an open create is placed first. This consumes no
//!   delete and leaves the same state.
//!
//! The sweep always picks the open create or delete with the earliest deadline. Each step is optimal by an exchange
//! argument: any linearization that chose differently can be rearranged to match. This algorithm is original to this
//! crate and is fuzzed against a brute-force checker.

use super::build_linearization::ClusterReads;
use super::minimize_violation;
use super::partition_by_key::{EventTime, NEVER, PackedOp};
use super::violation_witness::Conflict;
use super::zone_algorithm::{self, ZoneLayout, ZoneResult};
use crate::history::columnar::InternTable;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use tiny_sort::stable::sort_by_key;

/// The kind of an item, on a key for which only presence matters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PresenceItemKind {
    /// A chain that starts with a put.
    Fill,
    /// A chain that starts with a cas expecting absence.
    Create,
    Delete,
    ReadAbsent,
}

/// A chain or operation to be placed in the linearization.
#[derive(Debug, Clone, Copy)]
pub(super) struct PresenceItem {
    pub kind: PresenceItemKind,
    pub low: EventTime,
    pub high: EventTime,
    /// Whether the item is a forward zone, which is placed at a single point just before `high`.
    pub is_point: bool,
    pub optional: bool,
    /// The head of the chain, or the index of the operation.
    pub index: u32,
}

/// A position in the sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    time: EventTime,
    /// `false` for a forward zone, which therefore precedes the other items at the same time.
    is_interval: bool,
}

impl PresenceItem {
    fn earliest(&self) -> Position {
        Position {
            time: if self.is_point { self.high } else { self.low },
            is_interval: !self.is_point,
        }
    }

    fn deadline(&self) -> Position {
        Position {
            time: self.high,
            is_interval: !self.is_point,
        }
    }
}

/// Checks a key whose zones are compatible, and returns a linearization or a conflict.
pub(super) fn decide(operations: &[PackedOp], layout: &ZoneLayout) -> Result<Vec<u32>, Conflict> {
    if let Some(order) = linearize(operations, layout)? {
        return Ok(order);
    }

    // Allow the explanation to cost several times as much as the verdict.
    let mut remaining = 40 * operations.len().max(10_000);
    let oracle = |subset: &[PackedOp]| {
        remaining = remaining.checked_sub(subset.len())?;
        is_non_linearizable(subset)
    };
    Err(minimize_violation::minimize(
        &InternTable::default(),
        operations,
        oracle,
    ))
}

/// Like [`decide`], but returns `None` instead of a conflict that would have to be minimized.
pub(super) fn linearize(operations: &[PackedOp], layout: &ZoneLayout) -> Result<Option<Vec<u32>>, Conflict> {
    let items = collect_items(operations, layout)?;
    Ok(place(&items).map(|placed| expand_items(operations, layout, &placed)))
}

/// Returns whether `subset` has no linearization, or `None` if the zone algorithm does not apply.
fn is_non_linearizable(subset: &[PackedOp]) -> Option<bool> {
    let layout = match zone_algorithm::decide(subset) {
        ZoneResult::NotApplicable => return None,
        ZoneResult::Conflict(_) => return Some(true),
        ZoneResult::Compatible(layout) if !layout.has_deletes => return Some(false),
        ZoneResult::Compatible(layout) => layout,
    };

    match collect_items(subset, &layout) {
        Ok(items) => Some(place(&items).is_none()),
        Err(_) => Some(true),
    }
}

/// Orders the items, or returns `None` if that is impossible. Unneeded optional items are omitted.
pub(super) fn place(items: &[PresenceItem]) -> Option<Vec<PresenceItem>> {
    let mut by_start: Vec<usize> = (0..items.len()).collect();
    let mut by_deadline: Vec<usize> = (0..items.len()).filter(|index| !items[*index].optional).collect();
    sort_by_key(&mut by_start, |index| items[*index].earliest());
    sort_by_key(&mut by_deadline, |index| items[*index].deadline());

    let mut sweep = PresenceSweep {
        items,
        placed: Vec::with_capacity(items.len()),
        done: vec![false; items.len()],
        present: false,
        waiting: Vec::new(),
        creates: BinaryHeap::new(),
        deletes: BinaryHeap::new(),
    };

    // At each deadline, open the items that have started, and place those that are due.
    let mut unopened = by_start.into_iter().peekable();
    for due in by_deadline.chunk_by(|left, right| items[*left].deadline() == items[*right].deadline()) {
        let now = items[due[0]].deadline();
        while let Some(index) = unopened.next_if(|index| items[*index].earliest() <= now) {
            sweep.open(index);
        }
        sweep.close(due)?;
    }
    Some(sweep.placed)
}

/// The open items, earliest deadline first.
type DeadlineQueue = BinaryHeap<Reverse<(Position, usize)>>;

struct PresenceSweep<'a> {
    items: &'a [PresenceItem],
    placed: Vec<PresenceItem>,
    done: Vec<bool>,
    present: bool,
    /// The open items that are waiting for the key's state to change. These are fills if the key is absent, and reads
    /// of absence if it is present.
    waiting: Vec<usize>,
    creates: DeadlineQueue,
    deletes: DeadlineQueue,
}

impl PresenceSweep<'_> {
    fn place(&mut self, index: usize) {
        self.done[index] = true;
        self.placed.push(self.items[index]);
    }

    /// Sets whether the key is present, and places all items that were waiting for that state.
    fn set_present(&mut self, present: bool) {
        self.present = present;
        for index in std::mem::take(&mut self.waiting) {
            self.place(index);
        }
    }

    fn open(&mut self, index: usize) {
        let entry = Reverse((self.items[index].deadline(), index));
        match self.items[index].kind {
            PresenceItemKind::Create => self.creates.push(entry),
            PresenceItemKind::Delete => self.deletes.push(entry),
            PresenceItemKind::Fill if self.present => self.place(index),
            PresenceItemKind::ReadAbsent if !self.present => self.place(index),
            PresenceItemKind::Fill | PresenceItemKind::ReadAbsent => self.waiting.push(index),
        }
    }

    fn take_delete(&mut self) -> Option<()> {
        let Reverse((_, index)) = self.deletes.pop()?;
        self.place(index);
        self.set_present(false);
        Some(())
    }

    /// Makes the key present without consuming a delete, using an open create or the waiting fills.
    fn fill(&mut self) {
        if let Some(Reverse((_, index))) = self.creates.pop() {
            self.place(index);
        }
        self.set_present(true);
    }

    /// Places all remaining items of `group`, which have reached their deadline. Returns `None` if that needs a delete
    /// and none is open.
    fn close(&mut self, group: &[usize]) -> Option<()> {
        let items = self.items;
        let items_of_kind =
            |kind: PresenceItemKind| group.iter().copied().filter(move |index| items[*index].kind == kind);

        // A create needs an absent key. `fill` and `take_delete` place the open item with the earliest deadline, which
        // belongs to this group, but need not be `index`.
        for index in items_of_kind(PresenceItemKind::Create) {
            if self.done[index] {
                continue;
            }
            if self.present {
                self.take_delete()?;
            }
            self.fill();
        }

        // One delete serves all waiting reads of absence.
        if items_of_kind(PresenceItemKind::ReadAbsent).any(|index| !self.done[index]) {
            self.take_delete()?;
        }

        // If the key is already absent, first make it present: the delete then lets a create take effect for free.
        for index in items_of_kind(PresenceItemKind::Delete) {
            if self.done[index] {
                continue;
            }
            if !self.present {
                self.fill();
            }
            self.take_delete()?;
        }

        // Making the key present places all waiting fills.
        if items_of_kind(PresenceItemKind::Fill).any(|index| !self.done[index]) {
            self.fill();
        }
        Some(())
    }
}

/// Returns the items to place, with each interval clamped to lie outside the forward zones.
fn collect_items(operations: &[PackedOp], layout: &ZoneLayout) -> Result<Vec<PresenceItem>, Conflict> {
    let mut items = chain_items(operations, layout);
    for (index, operation) in operations.iter().enumerate() {
        let kind = if operation.effect.writes_absent() {
            PresenceItemKind::Delete
        } else if operation.is_read_of_absence() {
            PresenceItemKind::ReadAbsent
        } else {
            continue;
        };
        let (low, high) = layout.clamp_operation(operations, index as u32)?;
        let optional = operation.end == NEVER;
        items.push(PresenceItem {
            kind,
            low,
            high,
            is_point: false,
            optional,
            index: index as u32,
        });
    }
    Ok(items)
}

/// Returns an item for each chain of writes.
fn chain_items(operations: &[PackedOp], layout: &ZoneLayout) -> Vec<PresenceItem> {
    let kind_of_chain = |head: u32| {
        let writer = layout.clusters[head as usize].writer;
        if operations[writer as usize].effect.observes_absent() {
            PresenceItemKind::Create
        } else {
            PresenceItemKind::Fill
        }
    };

    let mut items = Vec::new();
    for zone in &layout.forward {
        items.push(PresenceItem {
            kind: kind_of_chain(zone.head),
            low: zone.low,
            high: zone.high,
            is_point: true,
            optional: false,
            index: zone.head,
        });
    }

    for zone in &layout.backward {
        let (low, high) = layout.clamp(zone.low, zone.high);
        items.push(PresenceItem {
            kind: kind_of_chain(zone.head),
            low,
            high,
            is_point: false,
            optional: false,
            index: zone.head,
        });
    }
    items
}

fn expand_items(operations: &[PackedOp], layout: &ZoneLayout, items: &[PresenceItem]) -> Vec<u32> {
    let readers = ClusterReads::new(operations, layout);
    let mut order = Vec::with_capacity(operations.len());
    for item in items {
        match item.kind {
            PresenceItemKind::Delete | PresenceItemKind::ReadAbsent => order.push(item.index),
            PresenceItemKind::Fill | PresenceItemKind::Create => readers.append_chain(layout, item.index, &mut order),
        }
    }
    order
}
