//! Infers the version order of each key, and detects the anomalies that can be found without searching for cycles.

use super::dependency_graph::{Dependency, PartialOrder, UnorderedWrites};
use super::{Anomaly, DetectedAnomaly, Transaction, TransactionOutcome};
use crate::format_seconds;
use crate::history::list_append::{ConsistencyLevel, MicroOp};
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum length of a list that is printed in full.
const MAX_PRINTED_ELEMENTS: usize = 8;

/// An append, identified by the index of its transaction.
#[derive(Debug, Clone, Copy)]
struct Append {
    pub by: usize,
    /// Whether this is the transaction's last append to the key.
    pub is_last: bool,
}

/// A read of a key, excluding the transaction's own appends.
#[derive(Debug, Clone, Copy)]
struct Read<'a> {
    pub by: usize,
    pub key: Key,
    pub list: &'a [Value],
    /// Whether this is the transaction's first read of the key.
    pub is_first: bool,
}

/// A transaction's view of one key at some micro-operation.
#[derive(Default)]
struct KeyView<'a> {
    /// The list that was last read.
    list: Option<&'a [Value]>,
    /// The number of own appends that preceded that read.
    before: usize,
    /// All of the transaction's own appends.
    own: Vec<Value>,
}

/// Transactions, indexed by the values that they appended and read.
pub(super) struct Observations<'a> {
    transactions: &'a [Transaction],
    appends: BTreeMap<(Key, Value), Append>,
    /// All lists that committed transactions read.
    lists: Vec<(usize, Key, &'a [Value])>,
    /// The longest list read from each key, and the index of its reader.
    longest: BTreeMap<Key, (usize, &'a [Value])>,
}

impl<'a> Observations<'a> {
    pub(crate) fn new(transactions: &'a [Transaction]) -> Observations<'a> {
        let mut appends: BTreeMap<(Key, Value), Append> = BTreeMap::new();
        let (mut lists, mut longest) = (Vec::new(), BTreeMap::<Key, (usize, &[Value])>::new());
        for (by, transaction) in transactions.iter().enumerate() {
            let mut last: BTreeMap<Key, Value> = BTreeMap::new();
            for micro_op in &transaction.micro_ops {
                match micro_op {
                    MicroOp::Append { key, value } => {
                        appends.insert((*key, *value), Append { by, is_last: false });
                        last.insert(*key, *value);
                    }
                    MicroOp::Read { key, list } if transaction.outcome == TransactionOutcome::Committed => {
                        lists.push((by, *key, list.as_slice()));
                        let known = longest.entry(*key).or_insert((by, list));
                        if list.len() > known.1.len() {
                            *known = (by, list);
                        }
                    }
                    MicroOp::Read { .. } => {}
                }
            }
            for element in last {
                if let Some(append) = appends.get_mut(&element) {
                    append.is_last = true;
                }
            }
        }
        Observations { transactions, appends, lists, longest }
    }

    fn name(&self, at: usize) -> String {
        self.transactions[at].name()
    }

    /// Returns the known dependencies between the transactions.
    pub(crate) fn order(&self, consistency: ConsistencyLevel) -> PartialOrder<'a> {
        let took_effect = self.took_effect();
        let mut unordered_writes = self.unread(&took_effect);
        let dependencies = self.dependencies(consistency, &mut unordered_writes);
        PartialOrder {
            transactions: self.transactions,
            took_effect,
            dependencies,
            unordered_writes: unordered_writes.into_values().collect(),
        }
    }

    /// Returns the appends that took effect but were never read, grouped by key. These appends are ordered after all
    /// appends that were read. For each key, only one append per transaction is included.
    fn unread(&self, took_effect: &BTreeSet<usize>) -> BTreeMap<Key, UnorderedWrites> {
        let seen: BTreeSet<(Key, Value)> =
            self.longest.iter().flat_map(|(key, (_, list))| list.iter().map(|value| (*key, *value))).collect();
        let mut unread: BTreeMap<Key, BTreeMap<usize, Value>> = BTreeMap::new();
        for (element @ (key, value), append) in &self.appends {
            if !seen.contains(element) && took_effect.contains(&append.by) {
                unread.entry(*key).or_default().entry(append.by).or_insert(*value);
            }
        }
        unread
            .into_iter()
            .map(|(key, writes)| {
                (key, UnorderedWrites { writes: writes.into_iter().collect(), predecessors: Vec::new() })
            })
            .collect()
    }

    /// Returns the dependencies implied by each key's version order.
    fn dependencies(
        &self,
        consistency: ConsistencyLevel,
        unordered_writes: &mut BTreeMap<Key, UnorderedWrites>,
    ) -> Vec<(usize, Dependency, usize)> {
        let by = |key: Key, value: Value| self.appends[&(key, value)].by;
        let mut found = Vec::new();
        for (&key, (_, list)) in &self.longest {
            let write = |before: Value, value: Value| Dependency::Write { key, before, value };
            for pair in list.windows(2) {
                found.push((by(key, pair[0]), write(pair[0], pair[1]), by(key, pair[1])));
            }
            if let (Some(rest), Some(&last)) = (unordered_writes.get_mut(&key), list.last()) {
                rest.predecessors.push((by(key, last), write(last, last)));
            }
        }
        for Read { by: reader, key, list, is_first } in self.reads() {
            if let Some(&value) = list.last()
                && (is_first || consistency < ConsistencyLevel::SnapshotIsolation)
            {
                found.push((by(key, value), Dependency::Read { key, value }, reader));
            }
            let anti_dependency = |value: Value, is_writer: bool| Dependency::Anti { key, value, is_writer };
            match (self.longest[&key].1.get(list.len()), unordered_writes.get_mut(&key)) {
                _ if !is_first => {}
                (Some(&value), _) => found.push((reader, anti_dependency(value, false), by(key, value))),
                (None, Some(rest)) => {
                    rest.predecessors.push((reader, anti_dependency(0, self.has_appended(reader, key))))
                }
                (None, None) => {}
            }
        }
        found
    }

    fn has_appended(&self, by: usize, key: Key) -> bool {
        self.transactions[by].micro_ops.iter().any(|micro_op| micro_op.is_append() && micro_op.key() == key)
    }

    /// Returns the transactions that were acknowledged or whose appends were read.
    fn took_effect(&self) -> BTreeSet<usize> {
        let acknowledged =
            (0..self.transactions.len()).filter(|at| self.transactions[*at].outcome == TransactionOutcome::Committed);
        let read = self.longest.iter().flat_map(|(key, (_, list))| list.iter().map(|value| (*key, *value)));
        let read = read.filter_map(|element| Some(self.appends.get(&element)?.by));
        acknowledged.chain(read).collect()
    }

    /// Returns the reads of committed transactions.
    fn reads(&self) -> Vec<Read<'a>> {
        let committed = self
            .transactions
            .iter()
            .enumerate()
            .filter(|(_, candidate)| candidate.outcome == TransactionOutcome::Committed);
        committed.flat_map(|(by, transaction)| external_reads(by, &transaction.micro_ops)).collect()
    }

    /// Returns the anomalies that make the version order of a key inconsistent. Only the first anomaly of each kind is
    /// returned.
    pub(crate) fn version_order_anomalies(&self) -> Vec<DetectedAnomaly> {
        [self.find_duplicate(), self.find_garbage_read(), self.find_incompatible_order(), self.find_reordered_appends()]
            .into_iter()
            .flatten()
            .collect()
    }

    /// Returns the first aborted read, the first intermediate read and the first internal inconsistency of each kind.
    pub(crate) fn read_anomalies(&self) -> Vec<DetectedAnomaly> {
        [self.find_aborted_read(), self.find_intermediate_read()]
            .into_iter()
            .flatten()
            .chain(self.find_internal_anomalies())
            .collect()
    }

    /// Finds two transactions that read the same list and both appended to it.
    pub(crate) fn lost_update(&self) -> Option<DetectedAnomaly> {
        // All lists read from a key are prefixes of the same version order, so two lists of equal length are identical.
        let mut read: BTreeMap<(Key, usize), usize> = BTreeMap::new();
        let updates = self.reads().into_iter().filter(|read| read.is_first && self.has_appended(read.by, read.key));
        updates.into_iter().find_map(|Read { by, key, list, .. }| {
            let before = read.insert((key, list.len()), by)?;
            let message = format!(
                "{}, {} read the same list, and both then appended to it, so neither saw the other's update",
                self.describe_read(by, key, list),
                self.name(before)
            );
            Some(self.finding(Anomaly::LostUpdate, &[before, by], message))
        })
    }

    fn finding(&self, anomaly: Anomaly, transactions: &[usize], message: String) -> DetectedAnomaly {
        DetectedAnomaly { anomaly, is_real_time: false, message, transactions: transactions.to_vec() }
    }

    /// Describes a read, for example `client 1's #7 read k2 as [4, 8] at 1.204 s`.
    fn describe_read(&self, by: usize, key: Key, list: &[Value]) -> String {
        let end_ns = self.transactions[by].end_ns;
        format!("{} read {key} as {} at {}", self.name(by), format_list(list), format_seconds(end_ns))
    }

    fn find_duplicate(&self) -> Option<DetectedAnomaly> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let mut once = BTreeSet::new();
            let twice = list.iter().find(|value| !once.insert(**value))?;
            let message = format!("{}, which contains {twice} twice", self.describe_read(by, key, list));
            Some(self.finding(Anomaly::Duplicate, &[by], message))
        })
    }

    fn find_garbage_read(&self) -> Option<DetectedAnomaly> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let unexpected = list.iter().find(|value| !self.appends.contains_key(&(key, **value)))?;
            let message = format!("{}, but no transaction appended {unexpected}", self.describe_read(by, key, list));
            Some(self.finding(Anomaly::Unwritten, &[by], message))
        })
    }

    fn find_incompatible_order(&self) -> Option<DetectedAnomaly> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let &(reader, longest) = self.longest.get(&key)?;
            let at = list.iter().zip(longest).position(|(left, other)| left != other)?;
            let message = format!(
                "{}, and {}: lists are append-only, but these diverge after {at} elements, one with {} and the \
                 other with {}",
                self.describe_read(by, key, list),
                self.describe_read(reader, key, longest),
                list[at],
                longest[at]
            );
            Some(self.finding(Anomaly::IncompatibleOrder, &[by, reader], message))
        })
    }

    /// Finds a read that shows a transaction's appends to a key out of order, or a later append without an earlier one.
    fn find_reordered_appends(&self) -> Option<DetectedAnomaly> {
        let check_transaction = |(writer, transaction): (usize, &Transaction)| {
            let mut before: BTreeMap<Key, Value> = BTreeMap::new();
            for micro_op in &transaction.micro_ops {
                let MicroOp::Append { key, value } = micro_op else { continue };
                let Some(earlier) = before.insert(*key, *value) else { continue };
                let Some(&(by, list)) = self.longest.get(key) else { continue };
                let position = |value: Value| list.iter().position(|other| *other == value);
                if position(*value).is_some_and(|at| position(earlier).is_none_or(|earlier| earlier > at)) {
                    let message = format!(
                        "{}, but {} appended {earlier} before {value} in one transaction",
                        self.describe_read(by, *key, list),
                        self.name(writer)
                    );
                    return Some(self.finding(Anomaly::IncompatibleOrder, &[by, writer], message));
                }
            }
            None
        };
        self.transactions.iter().enumerate().find_map(check_transaction)
    }

    fn find_aborted_read(&self) -> Option<DetectedAnomaly> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let writers = list.iter().filter_map(|value| Some((value, self.appends.get(&(key, *value))?.by)));
            let (value, writer) = writers
                .into_iter()
                .find(|(_, writer)| self.transactions[*writer].outcome == TransactionOutcome::Aborted)?;
            let message = format!(
                "{}, which contains {value}, but the transaction that appended it, {}, was aborted",
                self.describe_read(by, key, list),
                self.name(writer)
            );
            Some(self.finding(Anomaly::G1a, &[by, writer], message))
        })
    }

    fn find_intermediate_read(&self) -> Option<DetectedAnomaly> {
        self.reads().into_iter().find_map(|Read { by, key, list, .. }| {
            let value = list.last()?;
            let append = self.appends.get(&(key, *value)).filter(|append| !append.is_last && append.by != by)?;
            let message = format!(
                "{}, which ends with {value}, but that is an intermediate state: {} appended further values in \
                 the same transaction",
                self.describe_read(by, key, list),
                self.name(append.by)
            );
            Some(self.finding(Anomaly::G1b, &[by, append.by], message))
        })
    }

    /// Returns the first read of each kind that contradicts its own transaction's earlier reads or appends.
    fn find_internal_anomalies(&self) -> Vec<DetectedAnomaly> {
        let mut found: BTreeMap<Anomaly, DetectedAnomaly> = BTreeMap::new();
        let committed = self
            .transactions
            .iter()
            .enumerate()
            .filter(|(_, candidate)| candidate.outcome == TransactionOutcome::Committed);
        for (by, transaction) in committed {
            let mut known: BTreeMap<Key, KeyView> = BTreeMap::new();
            for micro_op in &transaction.micro_ops {
                let known = known.entry(micro_op.key()).or_default();
                match micro_op {
                    MicroOp::Append { value, .. } => known.own.push(*value),
                    MicroOp::Read { key, list } => {
                        if let Some((anomaly, reason)) = self.contradiction(by, *key, list, known) {
                            let message =
                                format!("{}, but in the same transaction {reason}", self.describe_read(by, *key, list));
                            found.entry(anomaly).or_insert_with(|| self.finding(anomaly, &[by], message));
                        }
                        known.list = Some(list.as_slice());
                        known.before = known.own.len();
                    }
                }
            }
        }
        found.into_values().collect()
    }

    /// Returns the anomaly and a reason if `list` contradicts the transaction's view of the key.
    fn contradiction(&self, by: usize, key: Key, list: &[Value], known: &KeyView) -> Option<(Anomaly, String)> {
        let KeyView { list: before, own, .. } = known;
        let tail = &own[known.before..];
        let seen: Vec<Value> = list.iter().copied().filter(|value| self.appends[&(key, *value)].by == by).collect();
        if let Some(early) = seen.iter().find(|value| !own.contains(value)) {
            return Some((Anomaly::G1c, format!("it appended {early} only after that read")));
        }
        let sees_itself = seen == *own && list.ends_with(own);
        let had_read = match before {
            Some(before) if list.strip_suffix(tail) == Some(*before) => return None,
            None if sees_itself => return None,
            Some(before) => format!("had read {}", format_list(before)),
            None => "had not read the key".to_owned(),
        };
        let anomaly = if sees_itself { Anomaly::Nonrepeatable } else { Anomaly::Internal };
        Some((anomaly, format!("it {had_read} and had appended {}", format_list(tail))))
    }
}

/// Returns a transaction's reads with its own preceding appends removed.
fn external_reads(by: usize, micro_ops: &[MicroOp]) -> Vec<Read<'_>> {
    let mut own: BTreeMap<Key, Vec<Value>> = BTreeMap::new();
    let mut known = BTreeSet::new();
    let mut reads = Vec::new();
    for micro_op in micro_ops {
        match micro_op {
            MicroOp::Append { key, value } => own.entry(*key).or_default().push(*value),
            MicroOp::Read { key, list } => {
                let own = own.get(key).map_or(&[][..], Vec::as_slice);
                let list = list.strip_suffix(own).unwrap_or(list);
                reads.push(Read { by, key: *key, list, is_first: known.insert(*key) });
            }
        }
    }
    reads
}

/// Formats a list, eliding the middle of a long one.
fn format_list(list: &[Value]) -> String {
    let join_values = |values: &[Value]| values.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    match list.len() {
        0..=MAX_PRINTED_ELEMENTS => format!("[{}]", join_values(list)),
        count => {
            format!("[{}, ... {} more ..., {}]", join_values(&list[..2]), count - 5, join_values(&list[count - 3..]))
        }
    }
}
