//! The zone algorithm: checks one key with unique written values in O(n log n) time.
//!
//! A *cluster* is the write of a value together with its reads. A successful cas observes one value and writes another,
//! which links two clusters. Linked clusters form a *chain*, and because values are unique, a chain is contiguous in
//! every linearization.
//!
//! Let `f` be the earliest completion and `s` the latest invocation in a chain. If `f < s`, the chain is live
//! throughout `[f, s]`, a *forward zone*. Otherwise it fits into a single point anywhere in `[s, f]`, a *backward
//! zone*. A linearization exists if and only if each chain respects real-time order, no two forward zones overlap, and
//! no backward zone lies inside a forward zone.
//!
//! Blind deletes make absence a value that is written many times. [`super::blind_delete_placement`] handles those.
//!
//! Sources: Gibbons and Korach, "Testing Shared Memories" (SIAM J. Comput. 26(4), 1997, section 4.2) for zones; Fan and
//! Golab (IPL, 2018) for read-modify-write operations.

use super::partition_by_key::{EventTime, NEVER, PackedOp};
use super::value_to_write_index::{NO_INDEX, ValueIndex};
use super::violation_witness::{ChainLifetime, Conflict};

/// The cluster of the initial absence, on keys without deletes.
pub(super) const INITIAL: u32 = 0;

/// The write of a value and a summary of its reads. Each operation is identified by its index among the key's
/// operations.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cluster {
    /// The write, or [`NO_INDEX`] for the initial absence.
    pub writer: u32,
    /// The cluster whose value this cas replaced, or [`NO_INDEX`] for a put.
    pub previous: u32,
    /// The cluster of the cas that replaced this value, or [`NO_INDEX`] if there is none.
    pub next: u32,
    /// Whether the write certainly took effect: it was acknowledged, or observed by an operation that took effect.
    pub took_effect: bool,
    reads: Extent,
}

impl Cluster {
    /// Returns the extent of the write, followed by that of the reads.
    fn extents(&self, operations: &[PackedOp]) -> [Extent; 2] {
        let (start, end) = match self.writer {
            // The initial absence completes before any operation is invoked.
            NO_INDEX => (0, 1),
            writer => (operations[writer as usize].start, operations[writer as usize].end),
        };
        [Extent::from_operation(self.writer, start, end), self.reads]
    }
}

/// The latest invocation and the earliest completion in a set of operations.
#[derive(Debug, Clone, Copy)]
struct Extent {
    last_invoked: u32,
    latest_start: EventTime,
    first_completed: u32,
    earliest_end: EventTime,
}

impl Extent {
    const EMPTY: Extent = Extent::from_operation(NO_INDEX, 0, NEVER);

    const fn from_operation(index: u32, start: EventTime, end: EventTime) -> Extent {
        Extent {
            last_invoked: index,
            latest_start: start,
            first_completed: index,
            earliest_end: end,
        }
    }

    fn include(&mut self, other: Extent) {
        if other.latest_start >= self.latest_start {
            self.latest_start = other.latest_start;
            self.last_invoked = other.last_invoked;
        }
        if other.earliest_end < self.earliest_end {
            self.earliest_end = other.earliest_end;
            self.first_completed = other.first_completed;
        }
    }
}

/// The time interval of a chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Zone {
    /// The earliest completion (forward zone) or the latest invocation (backward zone).
    pub low: EventTime,
    /// The latest invocation (forward zone) or the earliest completion (backward zone).
    pub high: EventTime,
    /// The chain's first cluster.
    pub head: u32,
}

/// The clusters and zones of a key, used by [`super::blind_delete_placement`] and [`super::build_linearization`].
#[derive(Debug)]
pub(super) struct ZoneLayout {
    pub clusters: Vec<Cluster>,
    pub index: ValueIndex,
    /// The forward zones, sorted and disjoint.
    pub forward: Vec<Zone>,
    /// The backward zones, in order of their chain's first write.
    pub backward: Vec<Zone>,
    /// Whether the key has deletes, in which case absence is not a cluster.
    pub has_deletes: bool,
    /// Whether a cas that expected the key to be absent took effect. If the key also has deletes, the zone algorithm
    /// alone cannot check it.
    pub has_creates: bool,
}

/// The result of the zone algorithm.
#[derive(Debug)]
pub(super) enum ZoneResult {
    /// The key has repeated values, or operations that zones cannot express.
    NotApplicable,
    /// No linearization exists.
    Conflict(Conflict),
    /// The zones are compatible. If the key has no deletes, it is linearizable.
    Compatible(ZoneLayout),
}

/// Checks the chains of one key.
pub(super) fn decide(operations: &[PackedOp]) -> ZoneResult {
    let mut layout = match build_clusters(operations) {
        Ok(Some(layout)) => layout,
        Ok(None) => return ZoneResult::NotApplicable,
        Err(conflict) => return ZoneResult::Conflict(conflict),
    };

    let steps = [assign_reads, link_chains, compute_zones, check_disjoint];
    for step in steps {
        if let Err(conflict) = step(operations, &mut layout) {
            return ZoneResult::Conflict(conflict);
        }
    }
    ZoneResult::Compatible(layout)
}

/// The facts about a key that determine whether and how its clusters are built.
struct KeySummary {
    /// The number of written values, and their range.
    writes: usize,
    min: u64,
    max: u64,
    has_deletes: bool,
    /// Whether zones can express every operation. They cannot express appends, or responses that only exclude a value.
    is_expressible: bool,
}

/// Summarizes `operations`, or returns a conflict for a response that no state explains.
fn summarize(operations: &[PackedOp]) -> Result<KeySummary, Conflict> {
    let mut summary = KeySummary {
        writes: 0,
        min: u64::MAX,
        max: 0,
        has_deletes: false,
        is_expressible: true,
    };

    for (index, operation) in operations.iter().enumerate() {
        let effect = operation.effect;
        // A special operation is an append, or a cas that failed although it found its expected value.
        if effect.is_special() && !effect.writes() {
            return Err(Conflict::Impossible {
                operation: index as u32,
            });
        }

        summary.is_expressible &= !effect.is_negated() && !effect.is_special();
        summary.has_deletes |= effect.writes_absent();
        if operation.writes_value() {
            summary.writes += 1;
            summary.min = summary.min.min(operation.written);
            summary.max = summary.max.max(operation.written);
        }
    }
    Ok(summary)
}

/// Creates one cluster per write. Returns `None` if the zone algorithm does not apply.
fn build_clusters(operations: &[PackedOp]) -> Result<Option<ZoneLayout>, Conflict> {
    let summary = summarize(operations)?;
    if !summary.is_expressible {
        return Ok(None);
    }

    // The first cluster is the initial absence. With deletes, absence is not a unique value, so the cluster is unused.
    let initial = Cluster {
        writer: NO_INDEX,
        previous: NO_INDEX,
        next: NO_INDEX,
        took_effect: !summary.has_deletes,
        reads: Extent::EMPTY,
    };
    let mut clusters = Vec::with_capacity(summary.writes + 1);
    clusters.push(initial);

    let mut index = ValueIndex::new(summary.writes, summary.min, summary.max);
    for (writer, operation) in operations.iter().enumerate() {
        if !operation.writes_value() {
            continue;
        }

        let earlier_write = index.insert(operation.written, clusters.len() as u32);
        if earlier_write.is_some() {
            // The algorithm requires unique values.
            return Ok(None);
        }
        clusters.push(Cluster {
            writer: writer as u32,
            took_effect: !operation.effect.is_optional(),
            previous: NO_INDEX,
            next: NO_INDEX,
            reads: Extent::EMPTY,
        });
    }

    Ok(Some(ZoneLayout {
        clusters,
        index,
        forward: Vec::new(),
        backward: Vec::new(),
        has_deletes: summary.has_deletes,
        has_creates: false,
    }))
}

impl ZoneLayout {
    /// Returns the cluster of the value that `operation` observed. Returns `None` if the operation found the key absent
    /// and the key has deletes.
    pub(crate) fn observed(&self, operation: &PackedOp) -> Option<u32> {
        if !operation.effect.observes_absent() {
            Some(self.index.get(operation.observed))
        } else if self.has_deletes {
            None
        } else {
            Some(INITIAL)
        }
    }

    /// Returns the cluster of the value that `operation` wrote or, for a read, of the value that it observed.
    fn cluster_of(&self, operation: &PackedOp) -> u32 {
        if operation.writes_value() {
            self.index.get(operation.written)
        } else {
            self.observed(operation).unwrap_or(INITIAL)
        }
    }

    /// Returns the clusters of the chain that starts at `head`.
    pub(crate) fn chain(&self, head: u32) -> impl Iterator<Item = (u32, &Cluster)> + '_ {
        let cluster = |at: u32| (at != NO_INDEX).then(|| (at, &self.clusters[at as usize]));
        std::iter::successors(cluster(head), move |(_, here)| cluster(here.next))
    }

    /// Returns the forward zone that strictly contains `instant`, if any.
    pub(crate) fn forward_zone_at(&self, instant: EventTime) -> Option<Zone> {
        let after = self.forward.partition_point(|zone| zone.low < instant);
        let zone = *self.forward.get(after.checked_sub(1)?)?;
        (instant < zone.high).then_some(zone)
    }

    /// Trims the ends of an interval that extend into a forward zone, and returns its new bounds.
    pub(crate) fn clamp(&self, low: EventTime, high: EventTime) -> (EventTime, EventTime) {
        let low = self.forward_zone_at(low).map_or(low, |zone| zone.high);
        let high = self.forward_zone_at(high).map_or(high, |zone| zone.low);
        (low, high)
    }

    /// Clamps the interval of a delete or read of absence, or returns a conflict if a forward zone covers all of it.
    pub(crate) fn clamp_operation(
        &self,
        operations: &[PackedOp],
        operation: u32,
    ) -> Result<(EventTime, EventTime), Conflict> {
        let PackedOp { start, end, .. } = operations[operation as usize];
        let (low, high) = self.clamp(start, end);
        if low <= high {
            return Ok((low, high));
        }

        let zone = self
            .forward_zone_at(start)
            .expect("an interval is empty only if a zone covers both of its ends");
        let lifetime = self.bounds(operations, zone);
        Err(Conflict::WithinLifetime { lifetime, operation })
    }

    /// Returns the operations that bound `zone`, and the writes between them.
    pub(crate) fn bounds(&self, operations: &[PackedOp], zone: Zone) -> ChainLifetime {
        // Of operations with equal times, this names the first in the chain.
        let mut chain = Extent::EMPTY;
        for part in self
            .chain(zone.head)
            .flat_map(|(_, cluster)| cluster.extents(operations))
        {
            if part.earliest_end < chain.earliest_end {
                chain.earliest_end = part.earliest_end;
                chain.first_completed = part.first_completed;
            }
            if part.latest_start > chain.latest_start {
                chain.latest_start = part.latest_start;
                chain.last_invoked = part.last_invoked;
            }
        }

        // `NO_INDEX` stands for the initial absence, which is not an operation.
        let operation = |index: u32| (index != NO_INDEX).then_some(index);
        ChainLifetime {
            writes: self.links(operations, chain.first_completed, chain.last_invoked),
            first_completed: operation(chain.first_completed),
            last_invoked: operation(chain.last_invoked),
        }
    }

    /// Returns the chain's writes between the clusters of two operations, in chain order. [`NO_INDEX`] denotes the
    /// initial absence.
    fn links(&self, operations: &[PackedOp], first: u32, second: u32) -> Vec<u32> {
        let cluster_of = |operation: u32| match operation {
            NO_INDEX => INITIAL,
            operation => self.cluster_of(&operations[operation as usize]),
        };
        let first = cluster_of(first);
        let second = cluster_of(second);

        self.writes_between(second, first)
            .or_else(|| self.writes_between(first, second))
            .unwrap_or_default()
    }

    /// Returns the writes of the clusters from `earlier` to `later`, or `None` if no chain has them in this order.
    fn writes_between(&self, earlier: u32, later: u32) -> Option<Vec<u32>> {
        let mut writes = Vec::new();
        let mut at = later;
        while at != NO_INDEX {
            let cluster = &self.clusters[at as usize];
            if cluster.writer != NO_INDEX {
                writes.push(cluster.writer);
            }
            if at == earlier {
                writes.reverse();
                return Some(writes);
            }
            at = cluster.previous;
        }
        None
    }
}

/// Assigns each acknowledged observation to its cluster, and marks the writes that must have taken effect.
fn assign_reads(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    let mut newly_proven = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        if !operation.effect.observes() || operation.effect.is_optional() {
            continue;
        }
        let Some(cluster_index) = layout.observed(operation) else {
            // On a key with deletes, absence has no cluster.
            continue;
        };
        if cluster_index == NO_INDEX {
            return Err(Conflict::NeverWritten {
                operation: index as u32,
            });
        }

        let cluster = &mut layout.clusters[cluster_index as usize];
        if !cluster.took_effect {
            cluster.took_effect = true;
            newly_proven.push(cluster_index);
        }

        // A cas is linked to the cluster later, and does not count as a read.
        if !operation.effect.writes() {
            let read = Extent::from_operation(index as u32, operation.start, operation.end);
            cluster.reads.include(read);
        }
    }

    mark_replaced_writes(operations, layout, newly_proven)
}

/// Propagates `took_effect` backwards from the clusters in `proven`: if a cas took effect, so did the write of the
/// value that it replaced.
fn mark_replaced_writes(
    operations: &[PackedOp],
    layout: &mut ZoneLayout,
    mut proven: Vec<u32>,
) -> Result<(), Conflict> {
    while let Some(cluster_index) = proven.pop() {
        let writer = layout.clusters[cluster_index as usize].writer;
        if writer == NO_INDEX {
            // The initial absence replaced nothing.
            continue;
        }

        let operation = &operations[writer as usize];
        if !operation.effect.observes() {
            continue;
        }
        let Some(replaced) = layout.observed(operation) else {
            // On a key with deletes, absence has no cluster.
            continue;
        };
        if replaced == NO_INDEX {
            return Err(Conflict::NeverWritten { operation: writer });
        }

        let cluster = &mut layout.clusters[replaced as usize];
        if !cluster.took_effect {
            cluster.took_effect = true;
            proven.push(replaced);
        }
    }
    Ok(())
}

/// Links each cas that took effect to the value that it replaced. Values are unique, so each can be replaced only once.
fn link_chains(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    for current in INITIAL + 1..layout.clusters.len() as u32 {
        let Cluster {
            writer, took_effect, ..
        } = layout.clusters[current as usize];
        let operation = &operations[writer as usize];
        if !took_effect || !operation.effect.observes() {
            continue;
        }

        let Some(replaced) = layout.observed(operation) else {
            // The cas expected absence, which has no cluster on a key with deletes.
            layout.has_creates = true;
            continue;
        };
        if replaced == NO_INDEX {
            return Err(Conflict::NeverWritten { operation: writer });
        }

        let rival = layout.clusters[replaced as usize].next;
        if rival != NO_INDEX {
            return Err(fork_conflict(layout, replaced, [rival, current]));
        }
        layout.clusters[current as usize].previous = replaced;
        layout.clusters[replaced as usize].next = current;
    }
    Ok(())
}

/// Returns the conflict of two clusters whose cas operations both replaced the value of the cluster `replaced`.
fn fork_conflict(layout: &ZoneLayout, replaced: u32, successors: [u32; 2]) -> Conflict {
    let writer_of = |cluster: u32| layout.clusters[cluster as usize].writer;
    let replaced_write = writer_of(replaced);
    Conflict::Fork {
        // The initial absence has no write.
        writer: (replaced_write != NO_INDEX).then_some(replaced_write),
        cas: successors.map(writer_of),
    }
}

/// Computes the zone of each chain, and checks that every cluster that took effect belongs to a chain.
fn compute_zones(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    let mut effective_clusters = 0;
    let mut clusters_in_chains = 0;
    for head in 0..layout.clusters.len() as u32 {
        let cluster = &layout.clusters[head as usize];
        if !cluster.took_effect {
            continue;
        }
        effective_clusters += 1;

        let starts_chain = cluster.previous == NO_INDEX;
        if !starts_chain {
            continue;
        }

        let (extent, length) = walk_chain(operations, layout, head)?;
        clusters_in_chains += length;
        add_zone(layout, head, extent);
    }

    // A cluster that no chain reaches is part of a cycle.
    if clusters_in_chains < effective_clusters {
        return Err(cycle_conflict(layout));
    }
    Ok(())
}

/// Adds the zone of the chain that starts at `head`. It is forward if one operation of the chain completes before
/// another is invoked.
fn add_zone(layout: &mut ZoneLayout, head: u32, extent: Extent) {
    let zone = Zone {
        low: extent.earliest_end.min(extent.latest_start),
        high: extent.earliest_end.max(extent.latest_start),
        head,
    };
    if extent.earliest_end < extent.latest_start {
        layout.forward.push(zone);
    } else {
        layout.backward.push(zone);
    }
}

/// Walks a chain in value order (a write, its reads, the next cas, its reads, and so on), and returns its extent and
/// its number of clusters. No operation may complete before an earlier one in the chain is invoked.
fn walk_chain(operations: &[PackedOp], layout: &ZoneLayout, head: u32) -> Result<(Extent, usize), Conflict> {
    let mut extent = Extent::EMPTY;
    let mut length = 0;
    for (_, cluster) in layout.chain(head) {
        length += 1;
        for part in cluster.extents(operations) {
            if part.earliest_end < extent.latest_start {
                return Err(Conflict::OutOfOrder {
                    later: part.first_completed,
                    earlier: extent.last_invoked,
                    writes: layout.links(operations, extent.last_invoked, part.first_completed),
                });
            }
            extent.include(part);
        }
    }
    Ok((extent, length))
}

/// Builds the conflict for a cycle of cas operations. A cycle exists if a cluster took effect but cannot be reached
/// from the head of any chain.
fn cycle_conflict(layout: &ZoneLayout) -> Conflict {
    let mut reached = vec![false; layout.clusters.len()];
    for zone in layout.forward.iter().chain(&layout.backward) {
        for (at, _) in layout.chain(zone.head) {
            reached[at as usize] = true;
        }
    }
    let unreached = |at: &u32| layout.clusters[*at as usize].took_effect && !reached[*at as usize];
    let start = (0..layout.clusters.len() as u32).find(unreached).unwrap_or(INITIAL);

    let mut cas = vec![layout.clusters[start as usize].writer];
    let mut at = layout.clusters[start as usize].next;
    while at != start && at != NO_INDEX {
        cas.push(layout.clusters[at as usize].writer);
        at = layout.clusters[at as usize].next;
    }
    Conflict::Circular { cas }
}

/// Checks that no two forward zones overlap and that no backward zone lies inside a forward zone.
fn check_disjoint(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    layout.forward.sort_unstable_by_key(|zone| zone.low);
    let overlap = |layout: &ZoneLayout, first: Zone, second: Zone| Conflict::Overlap {
        first: layout.bounds(operations, first),
        second: layout.bounds(operations, second),
    };

    // After sorting by low end, any overlap implies an overlap between neighbours.
    for pair in layout.forward.windows(2) {
        if pair[1].low < pair[0].high {
            return Err(overlap(layout, pair[0], pair[1]));
        }
    }

    for zone in &layout.backward {
        if let Some(lifetime) = layout.forward_zone_at(zone.low)
            && zone.high < lifetime.high
        {
            return Err(overlap(layout, lifetime, *zone));
        }
    }
    Ok(())
}
