//! Which transaction comes before which, by way of others too.

use super::graph::{Graph, Order, Why};
use crate::history::transaction::Consistency;
use petgraph::algo::toposort;
use petgraph::graph::{EdgeReference, NodeIndex};
use petgraph::visit::{EdgeFiltered, EdgeRef};
use std::collections::BTreeSet;

/// A table with a bit for each pair of transactions.
pub(super) struct Reach {
    /// Words of 64 bits in a row.
    words: usize,
    /// A row for each transaction and instant: the transactions that come before it.
    before: Vec<u64>,
    /// The place of each in some order that all dependencies allow.
    places: Vec<usize>,
}

impl Reach {
    /// What follows from an order; `None` if it has a cycle. The clock may count or not.
    pub fn of<M>(order: &Order<M>, by_clock: bool) -> Option<Reach> {
        let graph = Graph::of(order);
        let edges = EdgeFiltered::from_fn(graph.edges(), |edge| by_clock || !edge.weight().is_by_clock());
        let sorted = toposort(&edges, None).ok()?;
        let count = order.transactions.len();
        let words = count.div_ceil(64);
        let (mut before, mut places) = (vec![0u64; 2 * count * words], vec![0; 2 * count]);
        for (place, node) in sorted.into_iter().enumerate() {
            places[node.index()] = place;
            let at = node.index() * words;
            let incoming = graph.edges().edges_directed(node, petgraph::Direction::Incoming);
            for edge in incoming.filter(|edge| by_clock || !edge.weight().is_by_clock()) {
                let from = edge.source().index();
                for word in 0..words {
                    before[at + word] |= before[from * words + word];
                }
                if from < count {
                    before[at + from / 64] |= 1 << (from % 64);
                }
            }
        }
        Some(Reach { words, before, places })
    }

    /// Whether one transaction must come before another.
    pub fn leads(&self, from: usize, to: usize) -> bool {
        self.before[to * self.words + from / 64] >> (from % 64) & 1 == 1
    }

    /// A transaction's place in some order that all dependencies allow.
    pub fn place(&self, of: usize) -> usize {
        self.places[of]
    }
}

/// A place for each transaction in an order of their commits that all dependencies allow; of several, who ended first comes first.
/// `None` if there is none. The clock does not count.
pub(super) fn places<M>(order: &Order<M>, promised: Consistency) -> Option<Vec<usize>> {
    let graph = Graph::of(order);
    let edges = graph.edges();
    let counts = |edge: &EdgeReference<'_, Why, usize>| match edge.weight() {
        // Who missed a write may still have committed after it, if transactions need not happen one after the other.
        Why::Miss { is_writer, .. } => {
            promised >= Consistency::Serializable || *is_writer && promised == Consistency::SnapshotIsolation
        }
        why => !why.is_by_clock(),
    };
    let mut open = vec![0usize; edges.node_count()];
    edges.edge_references().filter(counts).for_each(|edge| open[edge.target().index()] += 1);
    let keyed = |node: usize| (order.transactions.get(node).map_or(0, |transaction| transaction.end_ns), node);
    let mut free: BTreeSet<(u64, usize)> = (0..open.len()).filter(|node| open[*node] == 0).map(keyed).collect();
    let (mut places, mut next) = (vec![0; open.len()], 0);
    while let Some((_, node)) = free.pop_first() {
        places[node] = next;
        next += 1;
        for edge in edges.edges(NodeIndex::new(node)).filter(counts) {
            let target = edge.target().index();
            open[target] -= 1;
            if open[target] == 0 {
                free.insert(keyed(target));
            }
        }
    }
    (next == places.len()).then_some(places)
}
