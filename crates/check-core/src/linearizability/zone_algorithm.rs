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
    /// The read invoked last and its invocation time, or [`NO_INDEX`] and 0 if there are no reads.
    latest_reader: u32,
    latest_start: EventTime,
    /// The read that completed first and its completion time, or [`NO_INDEX`] and [`NEVER`] if there are no reads.
    earliest_reader: u32,
    earliest_end: EventTime,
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
    let Some(mut layout) = (match build_clusters(operations) {
        Ok(layout) => layout,
        Err(conflict) => return ZoneResult::Conflict(conflict),
    }) else {
        return ZoneResult::NotApplicable;
    };
    let steps = [assign_reads, link_chains, compute_zones, check_disjoint];
    for step in steps {
        if let Err(conflict) = step(operations, &mut layout) {
            return ZoneResult::Conflict(conflict);
        }
    }
    ZoneResult::Compatible(layout)
}

/// Creates one cluster per write. Returns `None` if the zone algorithm does not apply.
fn build_clusters(operations: &[PackedOp]) -> Result<Option<ZoneLayout>, Conflict> {
    let (mut min, mut max, mut writes) = (u64::MAX, 0, 0);
    let (mut has_deletes, mut expressible) = (false, true);
    for (at, operation) in operations.iter().enumerate() {
        let effect = operation.effect;
        if effect.is_special() && !effect.writes() {
            return Err(Conflict::Impossible { operation: at as u32 });
        }
        expressible &= !effect.is_negated() && !effect.is_special();
        if operation.writes_value() {
            writes += 1;
            min = min.min(operation.written);
            max = max.max(operation.written);
        } else {
            has_deletes |= effect.writes_absent();
        }
    }
    if !expressible {
        return Ok(None);
    }
    let blank = Cluster {
        writer: NO_INDEX,
        previous: NO_INDEX,
        next: NO_INDEX,
        took_effect: !has_deletes,
        latest_reader: NO_INDEX,
        latest_start: 0,
        earliest_reader: NO_INDEX,
        earliest_end: NEVER,
    };
    let mut clusters = Vec::with_capacity(writes + 1);
    clusters.push(blank);
    let mut index = ValueIndex::new(writes, min, max);
    for (at, operation) in operations
        .iter()
        .enumerate()
        .filter(|(_, operation)| operation.writes_value())
    {
        if index.insert(operation.written, clusters.len() as u32).is_some() {
            return Ok(None);
        }
        clusters.push(Cluster {
            writer: at as u32,
            took_effect: !operation.effect.is_optional(),
            ..blank
        });
    }
    Ok(Some(ZoneLayout {
        clusters,
        index,
        forward: Vec::new(),
        backward: Vec::new(),
        has_deletes,
        has_creates: false,
    }))
}

impl ZoneLayout {
    /// Returns the cluster of the value that `operation` observed. Returns `None` if the operation found the key absent
    /// and the key has deletes.
    pub(crate) fn observed(&self, operation: &PackedOp) -> Option<u32> {
        match operation.effect.observes_absent() {
            true if self.has_deletes => None,
            true => Some(INITIAL),
            false => Some(self.index.get(operation.observed)),
        }
    }

    /// Returns the cluster of the value that `operation` wrote or, for a read, of the value that it observed.
    fn cluster_of(&self, operation: &PackedOp) -> u32 {
        match operation.writes_value() {
            true => self.index.get(operation.written),
            false => self.observed(operation).unwrap_or(INITIAL),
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

    /// Returns the operations that bound `zone`, and the writes between them.
    pub(crate) fn bounds(&self, operations: &[PackedOp], zone: Zone) -> ChainLifetime {
        let (mut first, mut last) = ((NEVER, NO_INDEX), (0, NO_INDEX));
        for (_, cluster) in self.chain(zone.head) {
            for (end, operation) in [
                (end_of(operations, cluster.writer), cluster.writer),
                (cluster.earliest_end, cluster.earliest_reader),
            ] {
                if end < first.0 {
                    first = (end, operation);
                }
            }
            for (start, operation) in [
                (start_of(operations, cluster.writer), cluster.writer),
                (cluster.latest_start, cluster.latest_reader),
            ] {
                if start > last.0 {
                    last = (start, operation);
                }
            }
        }
        let writes = self.links(operations, first.1, last.1);
        let operation = |at: u32| (at != NO_INDEX).then_some(at);
        ChainLifetime {
            writes,
            first_completed: operation(first.1),
            last_invoked: operation(last.1),
        }
    }

    /// Returns the chain's writes between the clusters of two operations, in chain order. [`NO_INDEX`] denotes the
    /// initial absence.
    fn links(&self, operations: &[PackedOp], first: u32, second: u32) -> Vec<u32> {
        let cluster_of = |operation: u32| match operation {
            NO_INDEX => INITIAL,
            operation => self.cluster_of(&operations[operation as usize]),
        };
        let path_between = |from: u32, to: u32| {
            let up = |at: u32| (at != NO_INDEX).then_some(at);
            let mut path = Vec::new();
            for at in std::iter::successors(Some(from), |at| up(self.clusters[*at as usize].previous)) {
                path.extend(up(self.clusters[at as usize].writer));
                if at == to {
                    path.reverse();
                    return Some(path);
                }
            }
            None
        };
        let (first, second) = (cluster_of(first), cluster_of(second));
        path_between(first, second)
            .or_else(|| path_between(second, first))
            .unwrap_or_default()
    }
}

fn end_of(operations: &[PackedOp], writer: u32) -> EventTime {
    if writer == NO_INDEX {
        1
    } else {
        operations[writer as usize].end
    }
}

fn start_of(operations: &[PackedOp], writer: u32) -> EventTime {
    if writer == NO_INDEX {
        0
    } else {
        operations[writer as usize].start
    }
}

/// Assigns each acknowledged observation to its cluster, and marks the writes that must have taken effect.
fn assign_reads(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    let mut proven = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        if !operation.effect.observes() || operation.effect.is_optional() {
            continue;
        }
        let Some(seen) = layout.observed(operation) else {
            continue;
        };
        if seen == NO_INDEX {
            return Err(Conflict::NeverWritten { operation: at as u32 });
        }
        let cluster = &mut layout.clusters[seen as usize];
        if !cluster.took_effect {
            cluster.took_effect = true;
            proven.push(seen);
        }
        if operation.effect.writes() {
            continue;
        }
        if operation.start >= cluster.latest_start {
            (cluster.latest_start, cluster.latest_reader) = (operation.start, at as u32);
        }
        if operation.end < cluster.earliest_end {
            (cluster.earliest_end, cluster.earliest_reader) = (operation.end, at as u32);
        }
    }
    // If the value written by an indeterminate cas was observed, the cas took effect. So did the write of the value
    // that the cas expected.
    while let Some(seen) = proven.pop() {
        let writer = layout.clusters[seen as usize].writer;
        if writer == NO_INDEX {
            continue;
        }
        let operation = &operations[writer as usize];
        if operation.effect.observes() {
            match layout.observed(operation) {
                Some(NO_INDEX) => return Err(Conflict::NeverWritten { operation: writer }),
                Some(source) if !layout.clusters[source as usize].took_effect => {
                    layout.clusters[source as usize].took_effect = true;
                    proven.push(source);
                }
                _ => {}
            }
        }
    }
    Ok(())
}

/// Links each cas that took effect to the value that it replaced. Values are unique, so each can be replaced only once.
fn link_chains(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    for at in 1..layout.clusters.len() as u32 {
        let Cluster {
            writer, took_effect, ..
        } = layout.clusters[at as usize];
        let operation = &operations[writer as usize];
        if !took_effect || !operation.effect.observes() {
            continue;
        }
        let Some(source) = layout.observed(operation) else {
            layout.has_creates = true;
            continue;
        };
        if source == NO_INDEX {
            return Err(Conflict::NeverWritten { operation: writer });
        }
        layout.clusters[at as usize].previous = source;
        let previous_cas = std::mem::replace(&mut layout.clusters[source as usize].next, at);
        if previous_cas != NO_INDEX {
            let first = layout.clusters[previous_cas as usize].writer;
            let source = layout.clusters[source as usize].writer;
            let writer_of = (source != NO_INDEX).then_some(source);
            return Err(Conflict::Fork {
                writer: writer_of,
                cas: [first, writer],
            });
        }
    }
    Ok(())
}

/// Walks each chain in value order (a write, its reads, the next cas, its reads, and so on) and computes its zone. No
/// operation may complete before an earlier one in the chain is invoked.
fn compute_zones(operations: &[PackedOp], layout: &mut ZoneLayout) -> Result<(), Conflict> {
    let (mut effective, mut walked) = (0usize, 0usize);
    let (mut forward, mut backward) = (Vec::new(), Vec::new());
    for head in 0..layout.clusters.len() as u32 {
        let cluster = &layout.clusters[head as usize];
        effective += usize::from(cluster.took_effect);
        if !cluster.took_effect || cluster.previous != NO_INDEX {
            continue;
        }
        // The latest invocation so far, and the earliest completion overall.
        let (mut latest, mut latest_operation) = (0, NO_INDEX);
        let mut earliest = NEVER;
        let mut current = head;
        while current != NO_INDEX {
            walked += 1;
            let cluster = &layout.clusters[current as usize];
            let groups = [
                (
                    start_of(operations, cluster.writer),
                    cluster.writer,
                    end_of(operations, cluster.writer),
                    cluster.writer,
                ),
                (
                    cluster.latest_start,
                    cluster.latest_reader,
                    cluster.earliest_end,
                    cluster.earliest_reader,
                ),
            ];
            for (start, invoked, end, completed) in groups {
                if end < latest {
                    let writes = layout.links(operations, latest_operation, completed);
                    return Err(Conflict::OutOfOrder {
                        later: completed,
                        earlier: latest_operation,
                        writes,
                    });
                }
                if start >= latest {
                    (latest, latest_operation) = (start, invoked);
                }
                earliest = earliest.min(end);
            }
            current = cluster.next;
        }
        match earliest < latest {
            true => forward.push(Zone {
                low: earliest,
                high: latest,
                head,
            }),
            false => backward.push(Zone {
                low: latest,
                high: earliest,
                head,
            }),
        }
    }
    if walked < effective {
        return Err(cycle_conflict(layout, &forward, &backward));
    }
    (layout.forward, layout.backward) = (forward, backward);
    Ok(())
}

/// Builds the conflict for a cycle of cas operations. A cycle exists if a cluster took effect but cannot be reached
/// from the head of any chain.
fn cycle_conflict(layout: &ZoneLayout, forward: &[Zone], backward: &[Zone]) -> Conflict {
    let mut reached = vec![false; layout.clusters.len()];
    for zone in forward.iter().chain(backward) {
        layout.chain(zone.head).for_each(|(at, _)| reached[at as usize] = true);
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
        let lifetime = layout.forward_zone_at(zone.low);
        if let Some(lifetime) = lifetime.filter(|lifetime| zone.high < lifetime.high) {
            return Err(overlap(layout, lifetime, *zone));
        }
    }
    Ok(())
}
