//! Builds a linearization from zones, as the certificate for a passing key.
//!
//! A chain with a forward zone is placed as one block at the end of that zone. No other operation is placed inside the
//! zone. A chain with a backward zone is placed at the start of that zone. However, if a later read of absence depends
//! on the preceding delete, the chain is placed directly after that read.

use super::blind_delete_placement::DeletePlacement;
use super::partition_by_key::{EventTime, PackedOp};
use super::zone_algorithm::{Zone, ZoneLayout};

/// A position in the linearization: an instant, a priority within that instant, and a tie-breaker.
type SortKey = (EventTime, u8, u32);

/// Returns a linearization of one key's retained operations, as indices.
pub(super) fn build_linearization(
    operations: &[PackedOp],
    layout: &ZoneLayout,
    placement: &DeletePlacement,
) -> Vec<u32> {
    let mut deletes = placement.deletes.clone();
    deletes.sort_unstable();
    let mut reads = placement.reads.clone();
    reads.sort_unstable();
    let spans = absence_spans(&deletes, &reads);

    let mut segments: Vec<(SortKey, Segment)> = Vec::new();
    segments.extend(
        deletes
            .iter()
            .map(|(point, delete)| ((*point, 0, *delete), Segment::Operation(*delete))),
    );
    segments.extend(
        reads
            .iter()
            .map(|(point, read)| ((*point, 1, *read), Segment::Operation(*read))),
    );
    segments.extend(
        layout
            .forward
            .iter()
            .map(|zone| ((zone.high, 0, zone.head), Segment::Chain(zone.head))),
    );
    for zone in &layout.backward {
        let low = layout
            .forward_zone_at(zone.low)
            .map_or(zone.low, |forward: Zone| forward.high);
        let span = spans
            .partition_point(|(deleted, _)| *deleted < low)
            .checked_sub(1)
            .map(|at| spans[at]);
        let point = span.map_or(low, |(_, last_read)| low.max(last_read));
        segments.push(((point, 2, zone.head), Segment::Chain(zone.head)));
    }
    segments.sort_unstable_by_key(|(sort_key, _)| *sort_key);

    let readers = ClusterReads::new(operations, layout);
    let mut order = Vec::with_capacity(operations.len());
    for (_, segment) in segments {
        match segment {
            Segment::Operation(operation) => order.push(operation),
            Segment::Chain(head) => readers.append_chain(operations, layout, head, &mut order),
        }
    }
    order
}

#[derive(Debug, Clone, Copy)]
enum Segment {
    Operation(u32),
    Chain(u32),
}

/// Returns, for each delete, the time of the delete and the time of the last read that depends on it. The first entry
/// represents the initial absence of the key.
fn absence_spans(deletes: &[(EventTime, u32)], reads: &[(EventTime, u32)]) -> Vec<(EventTime, EventTime)> {
    let mut spans = vec![(0, 0)];
    spans.extend(deletes.iter().map(|(point, _)| (*point, 0)));
    for (point, _) in reads {
        let at = spans.partition_point(|(deleted, _)| deleted <= point) - 1;
        spans[at].1 = spans[at].1.max(*point);
    }
    spans
}

/// The reads of each cluster, sorted by invocation time.
pub(super) struct ClusterReads {
    /// The offset in `operations` of each cluster's first read.
    offsets: Vec<u32>,
    operations: Vec<u32>,
}

impl ClusterReads {
    /// Groups and sorts the reads of one key.
    pub(crate) fn new(operations: &[PackedOp], layout: &ZoneLayout) -> ClusterReads {
        let reads = |operation: &PackedOp| match operation.effect.observes() && !operation.effect.writes() {
            true => layout.observed(operation),
            false => None,
        };
        let mut offsets = vec![0u32; layout.clusters.len() + 1];
        operations
            .iter()
            .filter_map(reads)
            .for_each(|cluster| offsets[cluster as usize + 1] += 1);
        for at in 1..offsets.len() {
            offsets[at] += offsets[at - 1];
        }
        let mut next = offsets.clone();
        let mut sorted = vec![0u32; offsets[offsets.len() - 1] as usize];
        for (at, operation) in operations.iter().enumerate() {
            if let Some(cluster) = reads(operation) {
                let position = &mut next[cluster as usize];
                sorted[*position as usize] = at as u32;
                *position += 1;
            }
        }
        for cluster in 0..layout.clusters.len() {
            sorted[offsets[cluster] as usize..offsets[cluster + 1] as usize]
                .sort_by_key(|at| operations[*at as usize].start);
        }
        ClusterReads {
            offsets,
            operations: sorted,
        }
    }

    /// Appends a chain to `order`: each write followed by its reads.
    pub(crate) fn append_chain(&self, operations: &[PackedOp], layout: &ZoneLayout, head: u32, order: &mut Vec<u32>) {
        for (at, cluster) in layout.chain(head) {
            order.extend(operations.get(cluster.writer as usize).map(|_| cluster.writer));
            let at = at as usize;
            order.extend_from_slice(&self.operations[self.offsets[at] as usize..self.offsets[at + 1] as usize]);
        }
    }
}
