//! The values that a key with appends can hold, as a graph.
//!
//! Concurrent appends can produce a number of strings that is factorial in the number of appends. An append only makes
//! a string longer, however, so no operation can distinguish two strings unless one of them is a prefix of an observed
//! value. The graph has a node for each such prefix that the writes can produce, and an edge for each append that leads
//! from one node to another. It does not depend on the times of the operations.

use super::partition_by_key::PackedOp;
use crate::history::columnar::{InternTable, InternedValue};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tiny_sort::stable::{sort, sort_by_key};

/// The node of an absent key.
pub(super) const ABSENT: usize = 0;

/// An append of one piece that turns one node into another.
#[derive(Debug, Clone, Copy)]
pub(super) struct Edge {
    pub from: usize,
    pub piece: usize,
    pub to: usize,
}

/// The observable values of a key, and the appends that connect them. A *piece* is a distinct appended string.
pub(super) struct PrefixGraph {
    /// The edges, sorted by `to`. No edge leads to a lower node, and only the empty piece leads to the same node.
    pub edges: Vec<Edge>,
    pub node_count: usize,
    pub piece_count: usize,
    /// The node of each observed or written value, except for strings that are not a prefix of an observed value.
    nodes: BTreeMap<u64, usize>,
    /// The piece of each appended value.
    pieces: BTreeMap<u64, usize>,
}

/// The approximate memory needed for an edge and its node, in bytes.
const EDGE_BYTES: usize = 200;

/// A node during construction. An append never leads to a lesser prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Prefix {
    /// The length in bytes.
    length: usize,
    kind: PrefixKind,
    /// The bounds of the range of sorted observed values that start with this prefix.
    first: usize,
    end: usize,
}

/// The type of a value. Values of different types are distinct, even if an append treats them as the same string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum PrefixKind {
    Absent,
    /// A value that is not a string, such as a number.
    Other(u64),
    Text,
}

impl PrefixGraph {
    /// Builds a graph that is valid for `operations` and for every subset of them. Returns `None` if it would need more
    /// than `memory_bytes`.
    pub(super) fn new(interned: &InternTable, operations: &[PackedOp], memory_bytes: usize) -> Option<PrefixGraph> {
        let observed_values = observed_values(operations);
        let observed_texts = sorted_texts(interned, &observed_values);
        let piece_values = appended_values(operations);
        let piece_texts = sorted_texts(interned, &piece_values);

        // The graph grows from the values that are observed, or written as a whole.
        let mut prefix_of_value = Vec::new();
        for value in observed_values.iter().copied().chain(overwriting_values(operations)) {
            if let Some(prefix) = Prefix::from_value(interned, &observed_texts, value) {
                prefix_of_value.push((value, prefix));
            }
        }
        let mut roots = BTreeSet::new();
        roots.extend(prefix_of_value.iter().map(|(_, prefix)| *prefix));
        let (node_of_prefix, edges) = explore(roots, &observed_texts, &piece_texts, memory_bytes / EDGE_BYTES)?;

        let mut nodes = BTreeMap::new();
        for (value, prefix) in &prefix_of_value {
            nodes.insert(*value, node_of_prefix[prefix]);
        }

        Some(PrefixGraph {
            edges,
            node_count: node_of_prefix.len(),
            piece_count: piece_texts.len(),
            nodes,
            pieces: piece_indices(interned, piece_values, &piece_texts),
        })
    }

    /// Returns the node of an observed or written value, or `None` if it is not a prefix of an observed value.
    pub(super) fn node(&self, value: Option<u64>) -> Option<usize> {
        value.map_or(Some(ABSENT), |value| self.nodes.get(&value).copied())
    }

    /// Returns the piece of an append.
    pub(super) fn piece(&self, append: &PackedOp) -> usize {
        self.pieces[&append.written]
    }
}

fn observed_values(operations: &[PackedOp]) -> BTreeSet<u64> {
    let mut values = BTreeSet::new();
    values.extend(operations.iter().filter_map(PackedOp::observed_value).flatten());
    values
}

fn appended_values(operations: &[PackedOp]) -> BTreeSet<u64> {
    let appends = operations.iter().filter(|operation| operation.is_append());
    let mut values = BTreeSet::new();
    values.extend(appends.map(|append| append.written));
    values
}

/// Returns the values that operations other than appends write.
fn overwriting_values(operations: &[PackedOp]) -> impl Iterator<Item = u64> {
    operations
        .iter()
        .filter(|operation| operation.writes_value() && !operation.is_append())
        .map(|write| write.written)
}

/// Maps each of `values` to the index of its text in the sorted `piece_texts`.
fn piece_indices(interned: &InternTable, values: BTreeSet<u64>, piece_texts: &[Cow<str>]) -> BTreeMap<u64, usize> {
    let mut indices = BTreeMap::new();
    for value in values {
        let text = interned.raw_text(value);
        indices.insert(value, piece_texts.partition_point(|piece| *piece < text));
    }
    indices
}

/// Finds the prefixes of `observed` values that appending `pieces` can produce from absence or from one of `roots`.
///
/// Returns the node of each prefix and the edges between them, or `None` if there are more than `max_edges`.
fn explore(
    roots: BTreeSet<Prefix>,
    observed: &[Cow<str>],
    pieces: &[Cow<str>],
    max_edges: usize,
) -> Option<(BTreeMap<Prefix, usize>, Vec<Edge>)> {
    let longest_piece = pieces.iter().map(|piece| piece.len()).max().unwrap_or(0);
    let mut pending = roots;
    pending.insert(Prefix::absent(observed));

    // An append never leads to a lesser prefix, so taking the least one first visits each once.
    let mut node_of_prefix: BTreeMap<Prefix, usize> = BTreeMap::new();
    let mut links = Vec::new();
    while let Some(prefix) = pending.pop_first() {
        let from = node_of_prefix.len();
        node_of_prefix.insert(prefix, from);
        for piece in prefix.next_pieces(observed, pieces, longest_piece) {
            let to = prefix.extend(observed, pieces[piece].as_bytes());
            // The empty piece may lead back to `prefix` itself.
            if to > prefix {
                pending.insert(to);
            }
            links.push((from, piece, to));
        }
        if links.len() > max_edges {
            return None;
        }
    }

    // Only now does the target of every link have a node.
    let mut edges: Vec<Edge> = links
        .iter()
        .map(|&(from, piece, to)| Edge {
            from,
            piece,
            to: node_of_prefix[&to],
        })
        .collect();
    sort_by_key(&mut edges, |edge| edge.to);
    Some((node_of_prefix, edges))
}

fn sorted_texts<'a>(interned: &'a InternTable, values: &BTreeSet<u64>) -> Vec<Cow<'a, str>> {
    let mut texts: Vec<Cow<str>> = values.iter().map(|value| interned.raw_text(*value)).collect();
    sort(&mut texts);
    texts.dedup();
    texts
}

impl Prefix {
    fn absent(observed: &[Cow<str>]) -> Prefix {
        Prefix {
            length: 0,
            kind: PrefixKind::Absent,
            first: 0,
            end: observed.len(),
        }
    }

    /// Returns the prefix for `value`, or `None` for a string with which no observed value starts.
    fn from_value(interned: &InternTable, observed: &[Cow<str>], value: u64) -> Option<Prefix> {
        let prefix = Prefix::absent(observed).extend(observed, interned.raw_text(value).as_bytes());
        match interned.values.get(&value) {
            Some(InternedValue::Text(_)) => (prefix.first < prefix.end).then_some(prefix),
            _ => Some(Prefix {
                kind: PrefixKind::Other(value),
                ..prefix
            }),
        }
    }

    /// Returns the bytes of `text` that follow this prefix, up to `max_length` of them.
    fn continuation(self, text: &str, max_length: usize) -> &[u8] {
        &text.as_bytes()[self.length..text.len().min(self.length + max_length)]
    }

    /// Returns the string that results from appending `piece`. Its range is empty if no observed value starts with it.
    fn extend(self, observed: &[Cow<str>], piece: &[u8]) -> Prefix {
        let candidates = &observed[self.first..self.end];
        let first = candidates.partition_point(|text| self.continuation(text, piece.len()) < piece);
        let end = candidates.partition_point(|text| self.continuation(text, piece.len()) <= piece);
        let length = self.length + piece.len();
        Prefix {
            length,
            kind: PrefixKind::Text,
            first: self.first + first,
            end: self.first + end,
        }
    }

    /// Returns the indices of the sorted `pieces` that follow this prefix in some observed value.
    fn next_pieces(self, observed: &[Cow<str>], pieces: &[Cow<str>], longest_piece: usize) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        let mut candidates = &observed[self.first..self.end];
        while let Some(text) = candidates.first() {
            let continuation = self.continuation(text, longest_piece);
            found.extend(prefixes_of(continuation, pieces));
            let same = candidates.partition_point(|text| self.continuation(text, longest_piece) == continuation);
            candidates = &candidates[same..];
        }
        found
    }
}

/// Returns the indices of the sorted `pieces` that are prefixes of `text`.
fn prefixes_of(mut text: &[u8], mut pieces: &[Cow<str>]) -> Vec<usize> {
    let mut found = Vec::new();
    loop {
        // Every prefix of `text` is also a prefix of the greatest piece that does not exceed `text`.
        let candidates = &pieces[..pieces.partition_point(|piece| piece.as_bytes() <= text)];
        let Some((greatest, lesser)) = candidates.split_last() else {
            return found;
        };

        let shared_length = greatest
            .bytes()
            .zip(text)
            .take_while(|(left, right)| left == *right)
            .count();
        if shared_length == greatest.len() {
            let index_of_greatest = lesser.len();
            found.push(index_of_greatest);
        }

        // Any other match is a lesser piece, and a prefix of the shared part.
        text = &text[..shared_length];
        pieces = lesser;
    }
}
