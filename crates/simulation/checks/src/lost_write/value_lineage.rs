//! The lineage of one key's values.
//!
//! Values form families: trees whose root is a put (or a cas that expects absence) and whose edges are cas operations.
//! The parent module explains how they prove that a write was lost.

use crate::history::{Operation, OperationStatus};
use schism_trace::kv::{Op, Value};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;
use tiny_sort::stable::sort;

/// A written value.
struct ValueNode<'a> {
    writer: &'a Operation,
    /// The index of the node whose value this node's cas replaced.
    parent: Option<usize>,
    /// The index of the root of this node's family.
    root: usize,
    /// The earliest completion among the writes and reads of the values in this node's lineage.
    lineage_end: ScenarioTime,
    /// The operations that observed this value, in order of invocation.
    observers: Vec<&'a Operation>,
    /// The latest completion of an operation that observed this value or a descendant.
    last_seen: ScenarioTime,
}

/// The value families of one key, indexed for finding lost writes.
pub(crate) struct ValueFamilies<'a> {
    nodes: Vec<ValueNode<'a>>,
    by_value: BTreeMap<Value, usize>,
    /// The operations that observed absence, in order of invocation.
    absent: Vec<&'a Operation>,
    /// The sorted starts of the deletes that may have taken effect, each with the latest `effective_end` so far.
    deletes: Vec<(ScenarioTime, ScenarioTime)>,
    /// One pair for each observed node, sorted by the first element, which is the node's `lineage_end`. The second
    /// element is the latest invocation time of any operation that observed this node or an earlier one in the list.
    by_lineage_end: Vec<(ScenarioTime, ScenarioTime)>,
    /// The latest invocation of an observer of each family, by root index.
    family_seen: BTreeMap<usize, ScenarioTime>,
    /// The roots of observed families that start with a cas expecting absence.
    from_absence: Vec<usize>,
}

/// Returns the completion time of `operation`. An indeterminate one never completes.
pub(super) fn effective_end(operation: &Operation) -> ScenarioTime {
    if operation.status == OperationStatus::Info {
        ScenarioTime::NEVER
    } else {
        operation.end
    }
}

/// Returns `true` if `operation` has changed its key, or may have.
pub(super) fn may_write(operation: &Operation) -> bool {
    operation.is_acknowledged_write() || operation.is_update() && operation.status == OperationStatus::Info
}

/// Sorts `pairs`, and replaces the second element of each with the maximum so far.
fn sort_with_running_maximum(pairs: &mut [(ScenarioTime, ScenarioTime)]) {
    sort(pairs);

    let mut maximum = ScenarioTime::ZERO;
    for (_, value) in pairs {
        maximum = maximum.max(*value);
        *value = maximum;
    }
}

impl<'a> ValueFamilies<'a> {
    /// Builds the families from one key's operations, which must be sorted by invocation.
    ///
    /// Returns `None` if a value was written twice or descends from itself, in which case nothing can be concluded.
    pub(crate) fn new(operations: &[&'a Operation]) -> Option<Self> {
        let mut families = ValueFamilies {
            nodes: Vec::new(),
            by_value: BTreeMap::new(),
            absent: Vec::new(),
            deletes: Vec::new(),
            by_lineage_end: Vec::new(),
            family_seen: BTreeMap::new(),
            from_absence: Vec::new(),
        };

        families.collect_writes(operations)?;
        families.collect_observers(operations);
        families.link()?;
        families.index();
        Some(families)
    }

    /// Records the writes that may have taken effect. Returns `None` if two of them write the same value.
    fn collect_writes(&mut self, operations: &[&'a Operation]) -> Option<()> {
        for &operation in operations {
            if !may_write(operation) {
                continue;
            }

            if let Some(value) = operation.op.written_value() {
                let index = self.nodes.len();
                let earlier = self.by_value.insert(value, index);
                if earlier.is_some() {
                    return None;
                }
                self.nodes.push(ValueNode {
                    writer: operation,
                    parent: None,
                    root: index,
                    lineage_end: effective_end(operation),
                    observers: Vec::new(),
                    last_seen: ScenarioTime::ZERO,
                });
            }

            if matches!(operation.op, Op::Delete { .. }) {
                self.deletes.push((operation.start, effective_end(operation)));
            }
        }
        Some(())
    }

    fn collect_observers(&mut self, operations: &[&'a Operation]) {
        for &operation in operations {
            match operation.observed_value() {
                None => {}
                Some(None) => self.absent.push(operation),
                Some(Some(value)) => {
                    if let Some(&index) = self.by_value.get(&value) {
                        let node = &mut self.nodes[index];
                        node.observers.push(operation);
                        node.lineage_end = node.lineage_end.min(operation.end);
                        node.last_seen = node.last_seen.max(operation.end);
                    }
                }
            }
        }
    }

    /// Links every cas to the write of the value that it replaced, and propagates lineage data along these links.
    /// Returns `None` if there is a cycle.
    fn link(&mut self) -> Option<()> {
        let order = self.inherit_from_parents();

        // No root leads to the nodes of a cycle.
        if order.len() < self.nodes.len() {
            return None;
        }

        // Observing a value also counts as observing its ancestors.
        for &index in order.iter().rev() {
            if let Some(parent) = self.nodes[index].parent {
                self.nodes[parent].last_seen = self.nodes[parent].last_seen.max(self.nodes[index].last_seen);
            }
        }
        Some(())
    }

    /// Assigns each node its parent, from which it inherits the root and the earliest completion. Returns the nodes
    /// that a root leads to, parents before their children.
    fn inherit_from_parents(&mut self) -> Vec<usize> {
        let (roots, children) = self.assign_parents();

        let mut order = roots;
        let mut next = 0;
        while let Some(&index) = order.get(next) {
            next += 1;
            let ValueNode { root, lineage_end, .. } = self.nodes[index];
            for &child in &children[index] {
                self.nodes[child].root = root;
                self.nodes[child].lineage_end = self.nodes[child].lineage_end.min(lineage_end);
                order.push(child);
            }
        }
        order
    }

    /// Sets the parent of each node. Returns the nodes without one, and the children of each node.
    fn assign_parents(&mut self) -> (Vec<usize>, Vec<Vec<usize>>) {
        let mut children: Vec<Vec<usize>> = vec![Vec::new(); self.nodes.len()];
        let mut roots = Vec::with_capacity(self.nodes.len());
        for index in 0..self.nodes.len() {
            let expected = match self.nodes[index].writer.op {
                Op::Cas { expected, .. } => expected,
                _ => None,
            };
            match expected.and_then(|value| self.by_value.get(&value)) {
                Some(&parent) => {
                    self.nodes[index].parent = Some(parent);
                    children[parent].push(index);
                }
                // A cas whose expected value was never written is a root too, which only shortens its lineage.
                None => roots.push(index),
            }
        }
        (roots, children)
    }

    fn index(&mut self) {
        for node in &self.nodes {
            let Some(last) = node.observers.last() else { continue };
            self.by_lineage_end.push((node.lineage_end, last.start));
            let seen = self.family_seen.entry(node.root).or_default();
            *seen = (*seen).max(last.start);
        }

        let from_absence = |root: &usize| matches!(self.nodes[*root].writer.op, Op::Cas { expected: None, .. });
        self.from_absence = self.family_seen.keys().copied().filter(from_absence).collect();

        sort_with_running_maximum(&mut self.by_lineage_end);
        sort_with_running_maximum(&mut self.deletes);
    }

    /// Returns `true` if a delete can take effect between an operation invoked at `after` and one that completes at
    /// `before`.
    fn delete_fits(&self, after: ScenarioTime, before: ScenarioTime) -> bool {
        let candidates = self.deletes.partition_point(|(start, _)| *start <= before);
        self.deletes[..candidates]
            .last()
            .is_some_and(|(_, latest_end)| *latest_end >= after)
    }

    /// Returns the node of the value that `write` wrote, or `None` for a delete.
    fn node_of(&self, write: &Operation) -> Option<usize> {
        let value = write.op.written_value()?;
        self.by_value.get(&value).copied()
    }

    /// Returns the earliest operation that proves that the acknowledged `write` was lost.
    pub(crate) fn proof_of_loss(&self, write: &Operation) -> Option<&'a Operation> {
        // A delete has no node of its own. It is seen through reads of absence.
        let own = self.node_of(write);
        let last_seen = match own {
            Some(own) => self.nodes[own].last_seen,
            None => self.absence_seen_after(write),
        };
        let visible_until = write.end.max(last_seen);
        if !self.may_be_lost(write, own, visible_until) {
            return None;
        }

        // The proof either finds a value that cannot follow the write, ...
        let incompatible_nodes = (0..self.nodes.len()).filter(|index| self.proves(write, own, *index));
        let value_observers = incompatible_nodes.filter_map(|index| self.first_observer_after(index, visible_until));

        // ... or finds the key absent, although the write stored a value and no delete can have removed it.
        let wrote_value = own.is_some();
        let absence_observers = self
            .absences_after(visible_until)
            .iter()
            .copied()
            .filter(|observer| wrote_value && !self.delete_fits(write.start, observer.end));

        value_observers
            .chain(absence_observers)
            .min_by_key(|observer| (observer.start, observer.id))
    }

    /// Returns the first operation that was invoked after `instant` and observed the value of the node `index`.
    fn first_observer_after(&self, index: usize, instant: ScenarioTime) -> Option<&'a Operation> {
        let observers = &self.nodes[index].observers;
        let first_later = observers.partition_point(|observer| observer.start <= instant);
        observers.get(first_later).copied()
    }

    /// Returns `true` if `observer` found a state that cannot follow `write`. Assumes that it was invoked after `write`
    /// was last visible.
    pub(crate) fn misses(&self, write: &Operation, observer: &Operation) -> bool {
        let own = self.node_of(write);
        match observer.observed_value().flatten() {
            Some(value) => self
                .by_value
                .get(&value)
                .is_some_and(|seen| self.proves(write, own, *seen)),
            None => own.is_some() && !self.delete_fits(write.start, observer.end),
        }
    }

    /// Returns `false` if `write` is certainly not lost. This filter takes only O(log n) time.
    fn may_be_lost(&self, write: &Operation, own: Option<usize>, visible_until: ScenarioTime) -> bool {
        let older = self
            .by_lineage_end
            .partition_point(|(lineage_end, _)| *lineage_end < write.start);
        let is_older_value_seen = self.by_lineage_end[..older]
            .last()
            .is_some_and(|(_, last_seen)| *last_seen > visible_until);
        if is_older_value_seen {
            return true;
        }

        let Some(own) = own else { return false };
        let root = self.nodes[own].root;
        let is_seen_later = |root: &usize| self.family_seen.get(root).is_some_and(|seen| *seen > visible_until);
        let may_have_forked = root != own && is_seen_later(&root);
        may_have_forked || !self.absences_after(visible_until).is_empty() || self.from_absence.iter().any(is_seen_later)
    }

    /// Returns `true` if observing node `seen` proves that `write` was lost. Assumes that the observing operation was
    /// invoked after `write` was last visible.
    fn proves(&self, write: &Operation, own: Option<usize>, seen: usize) -> bool {
        let node = &self.nodes[seen];
        if node.lineage_end < write.start {
            return true;
        }

        let Some(own) = own else { return false };
        if self.nodes[own].root == node.root {
            // The root belongs to every lineage of its family, so it is not lost. Any other write in the family is on a
            // different branch from `seen`, so it is lost.
            return own != node.root;
        }

        let root = &self.nodes[node.root].writer;
        matches!(root.op, Op::Cas { expected: None, .. }) && !self.delete_fits(write.start, node.lineage_end)
    }

    fn absences_after(&self, after: ScenarioTime) -> &[&'a Operation] {
        &self.absent[self.absent.partition_point(|observer| observer.start <= after)..]
    }

    /// Returns the latest completion time among the reads that found the key absent and were invoked before the delete
    /// that follows `delete`.
    fn absence_seen_after(&self, delete: &Operation) -> ScenarioTime {
        let next = self.deletes.partition_point(|(start, _)| *start <= delete.start);
        let until = self.deletes.get(next).map_or(ScenarioTime::NEVER, |(start, _)| *start);
        let seen = self.absent.iter().filter(|observer| observer.start < until);
        seen.map(|observer| observer.end).max().unwrap_or(ScenarioTime::ZERO)
    }
}
