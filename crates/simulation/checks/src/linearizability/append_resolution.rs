//! Checks a key with appends by rewriting them as register operations.
//!
//! A read of a string reveals which appends produced it, and in which order. Elle uses the same fact for lists
//! (Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations", PVLDB 14(3), 2020).
//! Two passes over the [`PrefixGraph`] classify each append:
//!
//! * If it is the only operation that can produce a value that the key must hold, it becomes a cas from the preceding
//!   value to that one.
//! * If no operation can observe its result, it becomes a put of [`UNOBSERVABLE`].
//! * Otherwise it is ambiguous, for example because an equal string is appended concurrently, and remains an append.
//!
//! The rewritten operations are linearizable if and only if the original ones are, and in the same order. The zone
//! algorithm checks them if every read can be split into written strings in only one way. The search checks the rest.

use super::exhaustive_search::SearchOutcome;
use super::partition_by_key::{EventTime, NEVER, PackedOp};
use super::prefix_graph::{ABSENT, Edge, PrefixGraph};
use super::register_search::{self, UNOBSERVABLE};
use super::{KeySearchResult, SearchBudget, ZoneOutcome, check_with_zones, key_existence_check};
use crate::history::columnar::{EffectFlags, InternTable};

/// Checks one key. The resulting linearization or conflict refers to indices into `operations`.
pub(super) fn decide(interned: &InternTable, operations: &[PackedOp], budget: SearchBudget) -> KeySearchResult {
    let Some(graph) = PrefixGraph::new(interned, operations, budget.memory_bytes) else {
        return KeySearchResult {
            verdict: Ok(None),
            steps: 0,
        };
    };
    register_search::decide_with(interned, operations, budget, &|subset, budget| {
        check(&graph, subset, budget)
    })
}

/// Rewrites the appends among `operations` and checks the result. Returns the outcome and the number of search steps.
fn check(graph: &PrefixGraph, operations: &[PackedOp], budget: SearchBudget) -> (SearchOutcome, u64) {
    let mut resolver = Resolver::new(graph, operations);
    resolver.propagate_forwards();
    for edges_into_node in graph.edges.chunk_by(|left, right| left.to == right.to).rev() {
        let is_possible = resolver.propagate_backwards(edges_into_node);
        if !is_possible {
            return (SearchOutcome::NotLinearizable, 0);
        }
    }
    let rewritten: Vec<PackedOp> = (0..operations.len()).map(|index| resolver.rewrite(index)).collect();

    // The zone algorithm needs distinct values, whereas the search benefits from equal ones.
    let unique = with_distinct_unobservable_values(graph, &rewritten);
    let record_order = true;
    let order = match check_with_zones(&unique, record_order) {
        ZoneOutcome::Decided(verdict) => verdict.ok(),
        ZoneOutcome::NeedsPresence(layout) => key_existence_check::linearize(&unique, &layout).ok().flatten(),
        ZoneOutcome::NotApplicable => {
            return register_search::run_search(&rewritten, &resolver.ambiguous_edges(), budget);
        }
    };
    match order {
        Some(order) => (SearchOutcome::Linearizable(order), 0),
        None => (SearchOutcome::NotLinearizable, 0),
    }
}

/// Replaces each write of [`UNOBSERVABLE`] with a value of its own, above those of the graph's nodes.
fn with_distinct_unobservable_values(graph: &PrefixGraph, operations: &[PackedOp]) -> Vec<PackedOp> {
    let make_unique = |(index, operation): (usize, &PackedOp)| match operation.written {
        UNOBSERVABLE => PackedOp {
            written: (graph.node_count + index) as u64,
            ..*operation
        },
        _ => *operation,
    };
    operations.iter().enumerate().map(make_unique).collect()
}

/// The number of appends of one piece above which they are all considered ambiguous. Telling them apart takes time
/// quadratic in their number.
const MAX_EQUAL_APPENDS: usize = 64;

/// What is known about the times at which the key holds the value of a node.
#[derive(Debug, Clone, Copy)]
struct NodeTimes {
    /// The first invocation of an operation other than an append that writes the value.
    first_write: EventTime,
    /// The key cannot hold the value before this time.
    earliest: EventTime,
    /// After this time, no operation can observe the value or an extension of it.
    latest: EventTime,
    /// The key must have held the value by this time. [`NEVER`] if it is not known to hold the value at all.
    deadline: EventTime,
}

/// Returns the times of each node that follow from the operations that write or observe its value directly.
fn direct_node_times(graph: &PrefixGraph, operations: &[PackedOp]) -> Vec<NodeTimes> {
    let unknown = NodeTimes {
        first_write: NEVER,
        earliest: NEVER,
        latest: 0,
        deadline: NEVER,
    };
    let mut nodes = vec![unknown; graph.node_count];

    // The key is absent from the start.
    nodes[ABSENT].first_write = 0;
    nodes[ABSENT].earliest = 0;

    for operation in operations {
        if !operation.is_append()
            && let Some(written) = operation.written_value().and_then(|value| graph.node(value))
        {
            let node = &mut nodes[written];
            node.first_write = node.first_write.min(operation.start);
            node.earliest = node.first_write;
        }

        if let Some(observed) = operation.observed_value().and_then(|value| graph.node(value)) {
            let node = &mut nodes[observed];
            node.latest = node.latest.max(operation.end);
            // A negated observation only excludes the value, so the key need not hold it.
            if !operation.effect.is_negated() {
                node.deadline = node.deadline.min(operation.end);
            }
        }
    }
    nodes
}

/// The times of an append.
#[derive(Debug, Clone, Copy)]
struct Append {
    /// The index of the operation, or `None` if this stands for more than [`MAX_EQUAL_APPENDS`] operations.
    index: Option<usize>,
    start: EventTime,
    end: EventTime,
}

impl Append {
    /// Stands for all appends of a piece that has more than [`MAX_EQUAL_APPENDS`].
    const ANY_AT_ANY_TIME: Append = Append {
        index: None,
        start: 0,
        end: NEVER,
    };
}

/// The classification of an append.
#[derive(Debug, Clone, Copy)]
enum Resolution {
    Unobservable,
    Ambiguous,
    /// The append follows this edge in every linearization.
    Forced(Edge),
}

/// The state of the two passes over the graph, for one set of operations.
struct Resolver<'a> {
    graph: &'a PrefixGraph,
    operations: &'a [PackedOp],
    /// The appends of each piece.
    appends_by_piece: Vec<Vec<Append>>,
    nodes: Vec<NodeTimes>,
    /// The classification of each operation. Meaningful only for appends.
    resolutions: Vec<Resolution>,
    /// Each edge with each append that may follow it and be observed.
    uses: Vec<(Edge, Append)>,
}

impl<'a> Resolver<'a> {
    /// Groups the appends by the string (piece) that they append. Each counts as unobservable until shown otherwise.
    fn new(graph: &'a PrefixGraph, operations: &'a [PackedOp]) -> Resolver<'a> {
        let mut appends_by_piece = vec![Vec::new(); graph.piece_count];
        for (index, operation) in operations.iter().enumerate() {
            if operation.is_append() {
                appends_by_piece[graph.piece(operation)].push(Append {
                    index: Some(index),
                    start: operation.start,
                    end: operation.end,
                });
            }
        }

        // Telling equal appends apart takes quadratic time, so a large group is treated as one ambiguous append.
        let mut resolutions = vec![Resolution::Unobservable; operations.len()];
        for group in &mut appends_by_piece {
            if group.len() <= MAX_EQUAL_APPENDS {
                continue;
            }
            for index in group.iter().filter_map(|append| append.index) {
                resolutions[index] = Resolution::Ambiguous;
            }
            *group = vec![Append::ANY_AT_ANY_TIME];
        }

        Resolver {
            graph,
            operations,
            appends_by_piece,
            nodes: direct_node_times(graph, operations),
            resolutions,
            uses: Vec::new(),
        }
    }

    /// Computes [`NodeTimes::earliest`].
    fn propagate_forwards(&mut self) {
        for edge in &self.graph.edges {
            let held = self.nodes[edge.from].earliest;
            let in_time = self.appends_by_piece[edge.piece]
                .iter()
                .filter(|append| append.end > held);
            let earliest = in_time.map(|append| append.start.max(held)).min().unwrap_or(NEVER);
            self.nodes[edge.to].earliest = self.nodes[edge.to].earliest.min(earliest);
        }
    }

    /// Classifies the appends on `edges`, which are all the edges into one node, and updates the times of the preceding
    /// nodes. Returns `false` if this shows that there is no linearization.
    fn propagate_backwards(&mut self, edges: &[Edge]) -> bool {
        let target = self.nodes[edges[0].to];
        let first_use = self.uses.len();
        for &edge in edges {
            self.record_uses(edge, target.latest);
        }

        // An append must produce the value if the key must hold it, and no other write can produce it in time.
        if target.deadline == NEVER || target.first_write < target.deadline {
            return true;
        }
        self.require_append(first_use, target.deadline)
    }

    /// Records the appends that can follow `edge` before `latest`, the last time at which its result can be observed.
    fn record_uses(&mut self, edge: Edge, latest: EventTime) {
        let source = &mut self.nodes[edge.from];
        for append in &self.appends_by_piece[edge.piece] {
            let is_in_time = append.end > source.earliest && append.start < latest;
            if !is_in_time {
                continue;
            }

            source.latest = source.latest.max(latest.min(append.end));
            if let Some(index) = append.index
                && matches!(self.resolutions[index], Resolution::Unobservable)
            {
                self.resolutions[index] = Resolution::Ambiguous;
            }
            self.uses.push((edge, *append));
        }
    }

    /// Records that one of the appends in `uses[first_use..]` must produce their common result by `deadline`. Returns
    /// `false` if none can.
    fn require_append(&mut self, first_use: usize, deadline: EventTime) -> bool {
        let mut producers = self.uses[first_use..]
            .iter()
            .filter(|(edge, append)| append.start < deadline && edge.from != edge.to);
        let Some(&(edge, append)) = producers.next() else {
            return false;
        };
        let is_only_producer = producers.clone().next().is_none();
        let all_extend_same_value = producers.all(|(other, _)| other.from == edge.from);

        if all_extend_same_value {
            self.require_value_by(edge.from, deadline);
        }
        if is_only_producer {
            return self.force_edge(append, edge);
        }
        true
    }

    /// Records that the key must hold the value of `node` by `deadline`.
    fn require_value_by(&mut self, node: usize, deadline: EventTime) {
        let times = &mut self.nodes[node];
        times.deadline = times.deadline.min(deadline);
    }

    /// Records that `append` must follow `edge`. Returns `false` if it must already follow another.
    fn force_edge(&mut self, append: Append, edge: Edge) -> bool {
        let Some(index) = append.index else {
            // This stands for many equal appends, any of which may follow the edge.
            return true;
        };
        self.require_value_by(edge.from, append.end);

        if matches!(self.resolutions[index], Resolution::Forced(_)) {
            return false;
        }
        self.resolutions[index] = Resolution::Forced(edge);
        true
    }

    /// Returns the edges that an ambiguous append may follow.
    fn ambiguous_edges(&self) -> Vec<Edge> {
        let is_ambiguous = |index: usize| matches!(self.resolutions[index], Resolution::Ambiguous);
        self.uses
            .iter()
            .filter(|(_, append)| append.index.is_none_or(is_ambiguous))
            .map(|(edge, _)| *edge)
            .collect()
    }

    /// Replaces the values of an operation other than an append with their nodes.
    fn rewrite_register_operation(&self, operation: PackedOp) -> PackedOp {
        let written_node = operation.written_value().and_then(|value| self.graph.node(value));
        let observed_node = operation.observed_value().and_then(|value| self.graph.node(value));

        // A write that starts after the last observation of its value cannot be observed.
        let written = match written_node {
            Some(node) if operation.start < self.nodes[node].latest => node as u64,
            _ => UNOBSERVABLE,
        };
        PackedOp {
            observed: observed_node.unwrap_or(ABSENT) as u64,
            written,
            ..operation
        }
    }

    /// Returns the operation at `index` with nodes in place of values. An ambiguous append holds its piece instead.
    fn rewrite(&self, index: usize) -> PackedOp {
        let operation = self.operations[index];
        if !operation.is_append() {
            return self.rewrite_register_operation(operation);
        }

        match self.resolutions[index] {
            Resolution::Unobservable => PackedOp {
                written: UNOBSERVABLE,
                effect: operation.effect.as_put(),
                ..operation
            },
            Resolution::Ambiguous => PackedOp {
                written: self.graph.piece(&operation) as u64,
                ..operation
            },
            // The append took effect by the deadline, even if it is indeterminate.
            Resolution::Forced(Edge { from, to, .. }) => PackedOp {
                end: operation.end.min(self.nodes[to].deadline),
                observed: from as u64,
                written: to as u64,
                effect: EffectFlags::acknowledged_cas(from == ABSENT),
                ..operation
            },
        }
    }
}
