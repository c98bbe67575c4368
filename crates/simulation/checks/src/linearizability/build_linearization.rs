//! Builds a linearization from zones, as the certificate for a passing key.
//!
//! A chain with a forward zone is placed as one block at the end of that zone. No other operation is placed inside the
//! zone. A chain with a backward zone is placed at the start of that zone. However, if a later read of absence depends
//! on the preceding delete, the chain is placed directly after that read.

use super::blind_delete_placement::DeletePlacement;
use super::partition_by_key::{EventTime, PackedOp};
use super::value_to_write_index::NO_INDEX;
use super::zone_algorithm::{Zone, ZoneLayout};

/// A contiguous part of a linearization.
#[derive(Debug, Clone, Copy)]
struct Segment {
    kind: SegmentKind,
    point: EventTime,
    /// The index of the operation, or the head of the chain.
    index: u32,
}

#[derive(Debug, Clone, Copy)]
enum SegmentKind {
    Delete,
    ReadOfAbsence,
    ForwardChain,
    BackwardChain,
}

impl SegmentKind {
    /// Returns the position of this kind among the segments at one instant.
    fn rank(self) -> u8 {
        match self {
            SegmentKind::Delete | SegmentKind::ForwardChain => 0,
            SegmentKind::ReadOfAbsence => 1,
            SegmentKind::BackwardChain => 2,
        }
    }
}

/// Returns a linearization of one key's retained operations, as indices.
pub(super) fn build_linearization(
    operations: &[PackedOp],
    layout: &ZoneLayout,
    placement: &DeletePlacement,
) -> Vec<u32> {
    let mut segments = segments(layout, placement);
    segments.sort_unstable_by_key(|segment| (segment.point, segment.kind.rank(), segment.index));

    let readers = ClusterReads::new(operations, layout);
    let mut order = Vec::with_capacity(operations.len());
    for Segment { kind, index, .. } in segments {
        match kind {
            SegmentKind::Delete | SegmentKind::ReadOfAbsence => order.push(index),
            SegmentKind::ForwardChain | SegmentKind::BackwardChain => readers.append_chain(layout, index, &mut order),
        }
    }
    order
}

/// Returns every delete, read of absence and chain with its linearization point.
fn segments(layout: &ZoneLayout, placement: &DeletePlacement) -> Vec<Segment> {
    let mut segments = Vec::new();
    let mut add = |kind, point, index| segments.push(Segment { kind, point, index });

    for delete in &placement.deletes {
        add(SegmentKind::Delete, delete.point, delete.operation);
    }
    for read in &placement.reads {
        add(SegmentKind::ReadOfAbsence, read.point, read.operation);
    }
    for zone in &layout.forward {
        add(SegmentKind::ForwardChain, zone.high, zone.head);
    }

    let spans = absence_spans(placement);
    for zone in &layout.backward {
        let point = backward_chain_point(layout, zone, &spans);
        add(SegmentKind::BackwardChain, point, zone.head);
    }
    segments
}

/// Returns the earliest point of a backward zone that is neither in a forward zone nor between a delete and its reads.
fn backward_chain_point(layout: &ZoneLayout, zone: &Zone, spans: &[AbsenceSpan]) -> EventTime {
    let low = layout
        .forward_zone_at(zone.low)
        .map_or(zone.low, |forward| forward.high);
    let earlier_spans = &spans[..spans.partition_point(|span| span.deleted < low)];
    earlier_spans.last().map_or(low, |span| low.max(span.last_read))
}

/// The time of a delete, and of the last read that depends on it, or 0 if none does.
struct AbsenceSpan {
    deleted: EventTime,
    last_read: EventTime,
}

/// Returns the span of each delete, in time order. The first entry represents the initial absence of the key.
fn absence_spans(placement: &DeletePlacement) -> Vec<AbsenceSpan> {
    let unread = |deleted| AbsenceSpan { deleted, last_read: 0 };
    let mut spans = vec![unread(0)];
    spans.extend(placement.deletes.iter().map(|delete| unread(delete.point)));
    spans.sort_unstable_by_key(|span| span.deleted);

    for read in &placement.reads {
        let at = spans.partition_point(|span| span.deleted <= read.point) - 1;
        spans[at].last_read = spans[at].last_read.max(read.point);
    }
    spans
}

/// The reads of each cluster, sorted by invocation time.
pub(super) struct ClusterReads {
    /// The offset in `operations` of each cluster's first read.
    offsets: Vec<u32>,
    operations: Vec<u32>,
}

/// Returns the position at which the reads of each cluster start, followed by the total number of reads.
fn cluster_offsets(cluster_count: usize, cluster_of_each_read: impl Iterator<Item = u32>) -> Vec<u32> {
    let mut offsets = vec![0u32; cluster_count + 1];
    for cluster in cluster_of_each_read {
        offsets[cluster as usize + 1] += 1;
    }
    for index in 1..offsets.len() {
        offsets[index] += offsets[index - 1];
    }
    offsets
}

impl ClusterReads {
    /// Groups and sorts the reads of one key.
    pub(crate) fn new(operations: &[PackedOp], layout: &ZoneLayout) -> ClusterReads {
        let cluster_read_by = |operation: &PackedOp| {
            let is_read = operation.effect.observes() && !operation.effect.writes();
            if is_read { layout.observed(operation) } else { None }
        };

        // A counting sort: the reads of cluster `c` go to `offsets[c]..offsets[c + 1]`.
        let offsets = cluster_offsets(layout.clusters.len(), operations.iter().filter_map(cluster_read_by));
        let mut next_free = offsets.clone();
        let read_count = offsets[layout.clusters.len()];
        let mut sorted = vec![0u32; read_count as usize];
        for (index, operation) in operations.iter().enumerate() {
            if let Some(cluster) = cluster_read_by(operation) {
                let position = &mut next_free[cluster as usize];
                sorted[*position as usize] = index as u32;
                *position += 1;
            }
        }

        for cluster in 0..layout.clusters.len() {
            let reads = &mut sorted[offsets[cluster] as usize..offsets[cluster + 1] as usize];
            reads.sort_by_key(|index| operations[*index as usize].start);
        }

        ClusterReads {
            offsets,
            operations: sorted,
        }
    }

    /// Appends a chain to `order`: each write followed by its reads.
    pub(crate) fn append_chain(&self, layout: &ZoneLayout, head: u32, order: &mut Vec<u32>) {
        for (at, cluster) in layout.chain(head) {
            if cluster.writer != NO_INDEX {
                order.push(cluster.writer);
            }

            let at = at as usize;
            order.extend_from_slice(&self.operations[self.offsets[at] as usize..self.offsets[at + 1] as usize]);
        }
    }
}
