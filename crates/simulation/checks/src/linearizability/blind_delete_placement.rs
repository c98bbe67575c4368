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

/// The part of an operation's interval that no forward zone covers.
#[derive(Debug, Clone, Copy)]
struct Window {
    low: EventTime,
    high: EventTime,
    /// The index of the operation.
    index: u32,
}

/// An operation and its linearization point.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placed {
    pub point: EventTime,
    pub operation: u32,
}

/// The result of the greedy placement, from which a linearization can be built.
#[derive(Debug, Default)]
pub(super) struct DeletePlacement {
    /// The deletes, in order of placement.
    pub deletes: Vec<Placed>,
    /// The reads of absence.
    pub reads: Vec<Placed>,
}

impl DeletePlacement {
    fn place_delete(&mut self, operation: u32, point: EventTime) {
        self.deletes.push(Placed { point, operation });
    }

    /// Returns the point of the delete that was placed last. The initial absence counts as a delete at instant 0.
    fn latest_delete(&self) -> EventTime {
        self.deletes.last().map_or(0, |delete| delete.point)
    }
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

/// A read of absence that needs a delete between `barrier.low` and its own completion.
#[derive(Debug, Clone, Copy)]
struct Need {
    read: Window,
    barrier: Barrier,
}

/// The assignment of a delete to a read that found the key absent.
#[derive(Debug, Clone, Copy)]
struct Assignment {
    delete: u32,
    need: Need,
}

/// Assigns linearization points to deletes and reads of absence, or returns the conflict that makes this impossible.
pub(super) fn place(operations: &[PackedOp], layout: &ZoneLayout) -> Result<DeletePlacement, Conflict> {
    let mut deletes = Vec::new();
    let mut reads = Vec::new();
    for (index, operation) in (0..).zip(operations) {
        if operation.effect.writes_absent() {
            deletes.push(window_of(operations, layout, index)?);
        } else if operation.is_read_of_absence() {
            reads.push(window_of(operations, layout, index)?);
        }
    }
    reads.sort_unstable_by_key(|read| read.high);
    deletes.sort_unstable_by_key(|delete| delete.low);

    let mut greedy = GreedyScheduler {
        operations,
        layout,
        barriers: barriers(layout),
        deletes,
        next: 0,
        open: BinaryHeap::new(),
        assignments: Vec::new(),
    };
    greedy.run(&reads)
}

fn window_of(operations: &[PackedOp], layout: &ZoneLayout, index: u32) -> Result<Window, Conflict> {
    let (low, high) = layout.clamp_operation(operations, index)?;
    Ok(Window { low, high, index })
}

/// Returns one barrier per chain of writes, sorted by `end`. A read of absence that is invoked after a barrier's `end`
/// needs a delete after its `low`.
fn barriers(layout: &ZoneLayout) -> Vec<Barrier> {
    let forward = layout.forward.iter().map(|zone| Barrier {
        // One less, so that a read whose window was clamped to the end of the zone follows the chain.
        end: zone.high - 1,
        low: zone.high,
        zone: *zone,
    });
    let backward = layout.backward.iter().map(|&zone| {
        let (low, high) = layout.clamp(zone.low, zone.high);
        assert!(low < high, "a backward zone must not lie inside a forward zone");
        Barrier { end: high, low, zone }
    });
    let mut barriers: Vec<Barrier> = forward.chain(backward).collect();
    barriers.sort_unstable_by_key(|barrier| barrier.end);

    // A read that follows a chain also follows all earlier ones, so carry the greatest `low` forwards.
    for index in 1..barriers.len() {
        let previous = barriers[index - 1];
        if previous.low > barriers[index].low {
            barriers[index].low = previous.low;
            barriers[index].zone = previous.zone;
        }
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
    /// Places all deletes and `reads`, which are sorted by deadline. Each delete is placed as late as possible.
    fn run(&mut self, reads: &[Window]) -> Result<DeletePlacement, Conflict> {
        let mut placement = DeletePlacement::default();
        for read in reads {
            self.open_deletes_before(read.high);
            self.place_deletes_due_before(read.high, &mut placement);

            // The read needs another delete if it follows a chain that made the key present after the latest one.
            if let Some(barrier) = self.last_barrier_before(read.low)
                && placement.latest_delete() < barrier.low
            {
                let delete = self.assign_delete(Need { read: *read, barrier })?;
                placement.place_delete(delete, read.high);
            }

            placement.reads.push(Placed {
                point: read.low.max(placement.latest_delete()),
                operation: read.index,
            });
        }

        self.place_remaining_deletes(&mut placement);
        Ok(placement)
    }

    /// Places each open delete whose deadline comes before `instant` at that deadline.
    fn place_deletes_due_before(&mut self, instant: EventTime, placement: &mut DeletePlacement) {
        while let Some(Reverse((deadline, delete))) = self.open.peek().copied()
            && deadline < instant
        {
            self.open.pop();
            placement.place_delete(delete, deadline);
        }
    }

    /// Assigns the open delete with the earliest deadline to `need`, and returns it.
    fn assign_delete(&mut self, need: Need) -> Result<u32, Conflict> {
        let Some(Reverse((_, delete))) = self.open.pop() else {
            return Err(self.hall_violation(need));
        };
        self.assignments.push(Assignment { delete, need });
        Ok(delete)
    }

    fn last_barrier_before(&self, instant: EventTime) -> Option<Barrier> {
        let passed = self.barriers.partition_point(|barrier| barrier.end < instant);
        self.barriers[..passed].last().copied()
    }

    fn open_deletes_before(&mut self, instant: EventTime) {
        while let Some(delete) = self.deletes.get(self.next)
            && delete.low < instant
        {
            self.open.push(Reverse((delete.high, delete.index)));
            self.next += 1;
        }
    }

    /// Places each remaining delete at its deadline. The remaining indeterminate deletes do not take effect.
    fn place_remaining_deletes(&mut self, placement: &mut DeletePlacement) {
        let unopened = self.deletes[self.next..]
            .iter()
            .map(|delete| (delete.high, delete.index));
        let open = self.open.drain().map(|Reverse(delete)| delete);
        for (deadline, delete) in open.chain(unopened) {
            if deadline != NEVER {
                placement.place_delete(delete, deadline);
            }
        }
    }

    /// Collects a set of reads that needs more deletes than are available, which violates Hall's marriage condition.
    /// Every delete that could explain one of these reads is already assigned, and one read is left without a delete.
    fn hall_violation(&self, unmet: Need) -> Conflict {
        let (needs, deletes) = self.competing_needs(unmet);

        let bounds = |zone: Zone| self.layout.bounds(self.operations, zone);
        let required = needs.iter().map(|need| RequiredDelete {
            read: need.read.index,
            after: bounds(need.barrier.zone),
        });
        Conflict::TooFewDeletes {
            needs: required.collect(),
            deletes,
            lifetimes: self.covering_zones(&needs).into_iter().map(bounds).collect(),
        }
    }

    /// Starting from `unmet`, collects the deletes that could serve a need, and the needs to which those deletes are
    /// assigned, until there are no more.
    fn competing_needs(&self, unmet: Need) -> (Vec<Need>, Vec<u32>) {
        let mut needs = vec![unmet];
        let mut deletes: Vec<u32> = Vec::new();

        let mut examined = 0;
        while let Some(&Need { read, barrier }) = needs.get(examined) {
            for delete in &self.deletes {
                let could_serve = delete.low < read.high && delete.high >= barrier.low;
                if !could_serve || deletes.contains(&delete.index) {
                    continue;
                }

                deletes.push(delete.index);
                if let Some(competitor) = self.assignments.iter().find(|other| other.delete == delete.index) {
                    needs.push(competitor.need);
                }
            }
            examined += 1;
        }
        (needs, deletes)
    }

    /// Returns the forward zones that shorten the interval of a read or chain of `needs`.
    fn covering_zones(&self, needs: &[Need]) -> Vec<Zone> {
        let mut instants = Vec::new();
        for need in needs {
            let read = &self.operations[need.read.index as usize];
            instants.extend([read.start, read.end]);
        }
        for Need { barrier, .. } in needs {
            instants.extend([barrier.zone.low, barrier.zone.high]);
        }

        let mut zones: Vec<Zone> = instants
            .iter()
            .filter_map(|at| self.layout.forward_zone_at(*at))
            .collect();
        zones.sort_unstable_by_key(|zone| zone.low);
        zones.dedup();
        zones
    }
}
