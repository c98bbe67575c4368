//! Chooses linearization points for blind deletes and for reads that found the key absent.
//!
//! On a key with deletes, absence is the only state that is written more than once. No delete or read of absence can be
//! linearized inside a forward zone, so the interval of each is first clamped to exclude the forward zones.
//!
//! Every chain of writes makes the key present. A chain with a backward zone can do so at any point in that zone. A
//! chain with a forward zone keeps the key present until the end of that zone, so the zone's end is used as the chain's
//! lower bound. A read of absence therefore needs a delete that takes effect before the read completes, and after the
//! lower bound of every chain that finished before the read was invoked.
//!
//! The algorithm processes the reads in order of completion and assigns each the available delete with the earliest
//! deadline. This greedy choice is optimal (Jackson, 1955). The algorithm is original to this crate and is fuzzed
//! against a brute-force checker.

use super::partition_by_key::{EventTime, NEVER, PackedOp};
use super::violation_witness::{Conflict, RequiredDelete};
use super::zone_algorithm::{Zone, ZoneLayout};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The part of an operation's or chain's interval that no forward zone covers.
#[derive(Debug, Clone, Copy)]
struct Window {
    low: EventTime,
    high: EventTime,
    /// The index of the operation, or the head of the chain.
    index: u32,
}

/// The result of the greedy placement, from which a linearization can be built.
#[derive(Debug, Default)]
pub(super) struct DeletePlacement {
    /// The deletes as `(linearization point, operation)`, in order of placement.
    pub deletes: Vec<(EventTime, u32)>,
    /// The reads of absence as `(linearization point, operation)`.
    pub reads: Vec<(EventTime, u32)>,
    /// The chains with backward zones, as `(clamped low, clamped high, head)`.
    pub chains: Vec<(EventTime, EventTime, u32)>,
}

/// A chain that ends a period of absence, as seen by later reads.
#[derive(Debug, Clone, Copy)]
struct Barrier {
    /// Reads invoked after this instant follow the chain.
    end: EventTime,
    /// The instant after which such a read needs a delete.
    low: EventTime,
    zone: Zone,
}

/// The assignment of a delete to a read that found the key absent. Includes the time window in which the delete must
/// take effect.
#[derive(Debug, Clone, Copy)]
struct Assignment {
    delete: u32,
    read: Window,
    barrier: Option<Barrier>,
    low: EventTime,
}

/// Assigns linearization points to deletes and reads of absence, or returns the conflict that makes this impossible.
pub(super) fn place(operations: &[PackedOp], layout: &ZoneLayout) -> Result<DeletePlacement, Conflict> {
    let (mut deletes, mut reads) = (Vec::new(), Vec::new());
    for (at, operation) in operations.iter().enumerate() {
        let effect = operation.effect;
        let delete = effect.writes_absent();
        if !delete && (effect.writes() || !effect.observes_absent()) {
            continue;
        }
        let window = clamp(layout, operation.start, operation.end, at as u32);
        if window.low > window.high {
            return Err(within_zone_conflict(operations, layout, operation.start, at as u32));
        }
        if delete {
            deletes.push(window)
        } else {
            reads.push(window)
        }
    }
    let mut placement = DeletePlacement::default();
    for zone in &layout.backward {
        let window = clamp(layout, zone.low, zone.high, zone.head);
        assert!(
            window.low < window.high,
            "a backward zone must not lie inside a forward zone"
        );
        placement.chains.push((window.low, window.high, zone.head));
    }
    let sorted_barriers = barriers(layout, &placement);
    reads.sort_unstable_by_key(|read| read.high);
    deletes.sort_unstable_by_key(|delete| delete.low);
    let mut greedy = GreedyScheduler {
        operations,
        layout,
        barriers: sorted_barriers,
        deletes,
        next: 0,
        open: BinaryHeap::new(),
        assignments: Vec::new(),
    };
    greedy.run(&reads, &mut placement)?;
    Ok(placement)
}

/// Trims the ends of an interval that extend into a forward zone.
fn clamp(layout: &ZoneLayout, low: EventTime, high: EventTime, index: u32) -> Window {
    let low = layout.forward_zone_at(low).map_or(low, |zone| zone.high);
    let high = layout.forward_zone_at(high).map_or(high, |zone| zone.low);
    Window { low, high, index }
}

fn within_zone_conflict(operations: &[PackedOp], layout: &ZoneLayout, start: EventTime, operation: u32) -> Conflict {
    let zone = layout
        .forward_zone_at(start)
        .expect("an interval is empty only if a zone covers both of its ends");
    Conflict::WithinLifetime {
        lifetime: layout.bounds(operations, zone),
        operation,
    }
}

/// Returns one barrier per chain, sorted by `end`. Each barrier's `low` is the maximum over that chain and all earlier
/// ones.
fn barriers(layout: &ZoneLayout, placement: &DeletePlacement) -> Vec<Barrier> {
    let forward = layout.forward.iter().map(|zone| Barrier {
        end: zone.high - 1,
        low: zone.high,
        zone: *zone,
    });
    let backward = layout.backward.iter().zip(&placement.chains);
    let backward = backward.map(|(zone, (low, high, _))| Barrier {
        end: *high,
        low: *low,
        zone: *zone,
    });
    let mut barriers: Vec<Barrier> = forward.chain(backward).collect();
    barriers.sort_unstable_by_key(|barrier| barrier.end);
    let mut greatest: Option<Barrier> = None;
    for barrier in &mut barriers {
        if let Some(previous) = greatest.filter(|previous| previous.low > barrier.low) {
            (barrier.low, barrier.zone) = (previous.low, previous.zone);
        }
        greatest = Some(*barrier);
    }
    barriers
}

struct GreedyScheduler<'a> {
    operations: &'a [PackedOp],
    layout: &'a ZoneLayout,
    barriers: Vec<Barrier>,
    /// The deletes, sorted by the start of their windows. The deletes before index `next` have been added to `open`.
    deletes: Vec<Window>,
    next: usize,
    /// The unplaced deletes, earliest deadline first.
    open: BinaryHeap<Reverse<(EventTime, u32)>>,
    assignments: Vec<Assignment>,
}

impl GreedyScheduler<'_> {
    fn run(&mut self, reads: &[Window], placement: &mut DeletePlacement) -> Result<(), Conflict> {
        // The latest delete placed so far. The initial absence counts as a delete at instant 0.
        let mut latest: EventTime = 0;
        for read in reads {
            while let Some(delete) = self.deletes.get(self.next).filter(|delete| delete.low < read.high) {
                self.open.push(Reverse((delete.high, delete.index)));
                self.next += 1;
            }
            while let Some(Reverse((deadline, delete))) = self.open.peek().copied()
                && deadline < read.high
            {
                self.open.pop();
                placement.deletes.push((deadline, delete));
                latest = deadline;
            }
            let passed = self.barriers.partition_point(|barrier| barrier.end < read.low);
            let barrier = passed.checked_sub(1).map(|at| self.barriers[at]);
            let low = barrier.map_or(0, |barrier| barrier.low);
            if latest < low {
                let Some(Reverse((_, delete))) = self.open.pop() else {
                    return Err(self.hall_violation(*read, barrier, low));
                };
                placement.deletes.push((read.high, delete));
                latest = read.high;
                self.assignments.push(Assignment {
                    delete,
                    read: *read,
                    barrier,
                    low,
                });
            }
            placement.reads.push((read.low.max(latest), read.index));
        }
        // Place each remaining delete at its deadline. Treat the remaining indeterminate deletes as not having taken
        // effect.
        let unopened = self.deletes[self.next..]
            .iter()
            .map(|delete| (delete.high, delete.index));
        let open = self.open.drain().map(|Reverse(delete)| delete);
        placement
            .deletes
            .extend(open.chain(unopened).filter(|(deadline, _)| *deadline != NEVER));
        Ok(())
    }

    /// Collects a set of reads that needs more deletes than are available, which violates Hall's marriage condition.
    /// Every delete that could explain one of these reads is already assigned, and one read is left without a delete.
    fn hall_violation(&self, read: Window, barrier: Option<Barrier>, low: EventTime) -> Conflict {
        let mut set = vec![Assignment {
            delete: u32::MAX,
            read,
            barrier,
            low,
        }];
        let mut deletes: Vec<u32> = Vec::new();
        let mut lifetimes: Vec<Zone> = Vec::new();
        let mut at = 0;
        while at < set.len() {
            let Assignment { read, low, .. } = set[at];
            for delete in &self.deletes {
                if delete.low < read.high && delete.high >= low && !deletes.contains(&delete.index) {
                    deletes.push(delete.index);
                    set.extend(
                        self.assignments
                            .iter()
                            .find(|assignment| assignment.delete == delete.index),
                    );
                }
            }
            at += 1;
        }
        // Collect the forward zones that shorten an interval on which the witness depends.
        let mut add_covering_zones = |instants: [EventTime; 2]| {
            lifetimes.extend(instants.iter().filter_map(|at| self.layout.forward_zone_at(*at)))
        };
        let span = |at: u32| [self.operations[at as usize].start, self.operations[at as usize].end];
        set.iter()
            .for_each(|assignment| add_covering_zones(span(assignment.read.index)));
        set.iter()
            .filter_map(|assignment| assignment.barrier)
            .for_each(|barrier| add_covering_zones([barrier.zone.low, barrier.zone.high]));
        lifetimes.sort_unstable_by_key(|zone| zone.low);
        lifetimes.dedup();
        let bounds = |zone: Zone| self.layout.bounds(self.operations, zone);
        let needs = set.iter().map(|assignment| RequiredDelete {
            read: assignment.read.index,
            after: bounds(
                assignment
                    .barrier
                    .expect("a read needs a delete only if it follows a chain")
                    .zone,
            ),
        });
        Conflict::TooFewDeletes {
            needs: needs.collect(),
            deletes,
            lifetimes: lifetimes.into_iter().map(bounds).collect(),
        }
    }
}
