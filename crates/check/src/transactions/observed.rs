//! Who appended what, in which order, and which reads must not be, whatever came before what.

use super::graph::{Order, Rest, Why};
use super::{Anomaly, Fate, Finding, Transaction};
use crate::history::transaction::{Consistency, Micro};
use crate::seconds;
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Longer lists are shown by their ends.
const SHOWN: usize = 8;

/// An append, by its transaction's place.
#[derive(Debug, Clone, Copy)]
struct Append {
    pub by: usize,
    /// Whether it is its transaction's last one to the key.
    pub is_last: bool,
}

/// What a transaction read of a key, without what it had appended to it itself.
#[derive(Debug, Clone, Copy)]
struct Read<'a> {
    pub by: usize,
    pub key: Key,
    pub list: &'a [Value],
    /// Whether it is its transaction's first read of the key.
    pub is_first: bool,
}

/// What a transaction knows of a key at some step.
#[derive(Default)]
struct Known<'a> {
    /// What it read last.
    list: Option<&'a [Value]>,
    /// How many of its own appends were before that.
    before: usize,
    /// All of its own appends.
    own: Vec<Value>,
}

/// Transactions with what follows from what they read.
pub(super) struct Observed<'a> {
    transactions: &'a [Transaction],
    appends: BTreeMap<(Key, Value), Append>,
    /// All lists that committed transactions read.
    lists: Vec<(usize, Key, &'a [Value])>,
    /// The longest list that was read, by key, and its reader's place.
    longest: BTreeMap<Key, (usize, &'a [Value])>,
}

impl<'a> Observed<'a> {
    pub(crate) fn of(transactions: &'a [Transaction]) -> Observed<'a> {
        let mut appends: BTreeMap<(Key, Value), Append> = BTreeMap::new();
        let (mut lists, mut longest) = (Vec::new(), BTreeMap::<Key, (usize, &[Value])>::new());
        for (by, transaction) in transactions.iter().enumerate() {
            let mut last: BTreeMap<Key, Value> = BTreeMap::new();
            for micro in &transaction.micros {
                match micro {
                    Micro::Append { key, value } => {
                        appends.insert((*key, *value), Append { by, is_last: false });
                        last.insert(*key, *value);
                    }
                    Micro::Read { key, list } if transaction.fate == Fate::Committed => {
                        lists.push((by, *key, list.as_slice()));
                        let known = longest.entry(*key).or_insert((by, list));
                        if list.len() > known.1.len() {
                            *known = (by, list);
                        }
                    }
                    Micro::Read { .. } => {}
                }
            }
            for place in last {
                appends.entry(place).and_modify(|append| append.is_last = true);
            }
        }
        Observed { transactions, appends, lists, longest }
    }

    fn name(&self, at: usize) -> String {
        self.transactions[at].name()
    }

    /// The known dependencies between the transactions.
    pub(crate) fn order(&self, promised: Consistency) -> Order<'a> {
        let took_effect = self.took_effect();
        let mut rests = self.unread(&took_effect);
        let dependencies = self.dependencies(promised, &mut rests);
        Order { transactions: self.transactions, took_effect, dependencies, rests: rests.into_values().collect() }
    }

    /// What took effect and was never read, by key: it comes after all that was. One append of each transaction is enough.
    fn unread(&self, took_effect: &BTreeSet<usize>) -> BTreeMap<Key, Rest> {
        let seen: BTreeSet<(Key, Value)> =
            self.longest.iter().flat_map(|(key, (_, list))| list.iter().map(|value| (*key, *value))).collect();
        let mut unread: BTreeMap<Key, BTreeMap<usize, Value>> = BTreeMap::new();
        for (place @ (key, value), append) in &self.appends {
            if !seen.contains(place) && took_effect.contains(&append.by) {
                unread.entry(*key).or_default().entry(append.by).or_insert(*value);
            }
        }
        unread
            .into_iter()
            .map(|(key, writes)| (key, Rest { writes: writes.into_iter().collect(), after: Vec::new() }))
            .collect()
    }

    /// What follows from the order of each key's appends.
    fn dependencies(&self, promised: Consistency, rests: &mut BTreeMap<Key, Rest>) -> Vec<(usize, Why, usize)> {
        let by = |key: Key, value: Value| self.appends[&(key, value)].by;
        let mut found = Vec::new();
        for (&key, (_, list)) in &self.longest {
            let write = |before: Value, value: Value| Why::Write { key, before, value };
            for pair in list.windows(2) {
                found.push((by(key, pair[0]), write(pair[0], pair[1]), by(key, pair[1])));
            }
            if let (Some(rest), Some(&last)) = (rests.get_mut(&key), list.last()) {
                rest.after.push((by(key, last), write(last, last)));
            }
        }
        for Read { by: reader, key, list, is_first } in self.reads() {
            if let Some(&value) = list.last()
                && (is_first || promised < Consistency::SnapshotIsolation)
            {
                found.push((by(key, value), Why::Read { key, value }, reader));
            }
            let miss = |value: Value, is_writer: bool| Why::Miss { key, value, is_writer };
            match (self.longest[&key].1.get(list.len()), rests.get_mut(&key)) {
                _ if !is_first => {}
                (Some(&value), _) => found.push((reader, miss(value, false), by(key, value))),
                (None, Some(rest)) => rest.after.push((reader, miss(0, self.appended(reader, key)))),
                (None, None) => {}
            }
        }
        found
    }

    fn appended(&self, by: usize, key: Key) -> bool {
        self.transactions[by].micros.iter().any(|micro| micro.is_append() && micro.key() == key)
    }

    /// The transactions that took effect: they were acknowledged, or somebody read what they appended.
    fn took_effect(&self) -> BTreeSet<usize> {
        let acknowledged = (0..self.transactions.len()).filter(|at| self.transactions[*at].fate == Fate::Committed);
        let read = self.longest.iter().flat_map(|(key, (_, list))| list.iter().map(|value| (*key, *value)));
        let read = read.filter_map(|place| Some(self.appends.get(&place)?.by));
        acknowledged.chain(read).collect()
    }

    /// What the committed transactions read.
    fn reads(&self) -> Vec<Read<'a>> {
        let committed = self.transactions.iter().enumerate().filter(|(_, tried)| tried.fate == Fate::Committed);
        committed.flat_map(|(by, transaction)| outer_reads(by, &transaction.micros)).collect()
    }

    /// Reads that leave no order of a key's appends to go by: the first of each kind.
    pub(crate) fn unreadable(&self) -> Vec<Finding> {
        [self.duplicate(), self.unwritten(), self.incompatible(), self.reversed()].into_iter().flatten().collect()
    }

    /// Reads of what was aborted, or not final, or not what the transaction itself had seen or done: the first of each kind.
    pub(crate) fn unreliable(&self) -> Vec<Finding> {
        [self.aborted(), self.intermediate()].into_iter().flatten().chain(self.internal()).collect()
    }

    /// Two transactions that read the same list and both appended to it.
    pub(crate) fn lost_update(&self) -> Option<Finding> {
        // Lists of a key differ by their lengths.
        let mut read: BTreeMap<(Key, usize), usize> = BTreeMap::new();
        let updates = self.reads().into_iter().filter(|read| read.is_first && self.appended(read.by, read.key));
        updates.into_iter().find_map(|Read { by, key, list, .. }| {
            let before = read.insert((key, list.len()), by)?;
            let sentence =
                format!("{}, as {} did, and both appended to it", self.read(by, key, list), self.name(before));
            Some(self.finding(Anomaly::LostUpdate, &[before, by], sentence))
        })
    }

    fn finding(&self, anomaly: Anomaly, transactions: &[usize], sentence: String) -> Finding {
        Finding { anomaly, is_real_time: false, sentence, transactions: transactions.to_vec() }
    }

    /// `client 1's #7 read k2 as [4, 8] at 1.204 s`.
    fn read(&self, by: usize, key: Key, list: &[Value]) -> String {
        let end_ns = self.transactions[by].end_ns;
        format!("{} read {key} as {} at {}", self.name(by), shown(list), seconds(end_ns))
    }

    fn duplicate(&self) -> Option<Finding> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let mut once = BTreeSet::new();
            let twice = list.iter().find(|value| !once.insert(**value))?;
            let sentence = format!("{}, which has {twice} twice", self.read(by, key, list));
            Some(self.finding(Anomaly::Duplicate, &[by], sentence))
        })
    }

    fn unwritten(&self) -> Option<Finding> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let stranger = list.iter().find(|value| !self.appends.contains_key(&(key, **value)))?;
            let sentence = format!("{}, and nobody ever appended {stranger} to it", self.read(by, key, list));
            Some(self.finding(Anomaly::Unwritten, &[by], sentence))
        })
    }

    fn incompatible(&self) -> Option<Finding> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let &(reader, longest) = self.longest.get(&key)?;
            let at = list.iter().zip(longest).position(|(one, other)| one != other)?;
            let sentence = format!(
                "{}, and {}: after the same {at} elements the one goes on with {} and the other with {}, and a list only grows \
                 at its end",
                self.read(by, key, list),
                self.read(reader, key, longest),
                list[at],
                longest[at]
            );
            Some(self.finding(Anomaly::IncompatibleOrder, &[by, reader], sentence))
        })
    }

    /// What one transaction appended to a key is there in its order, and nothing of it without what came before.
    fn reversed(&self) -> Option<Finding> {
        let of = |(writer, transaction): (usize, &Transaction)| {
            let mut before: BTreeMap<Key, Value> = BTreeMap::new();
            for micro in &transaction.micros {
                let Micro::Append { key, value } = micro else { continue };
                let Some(earlier) = before.insert(*key, *value) else { continue };
                let Some(&(by, list)) = self.longest.get(key) else { continue };
                let place = |value: Value| list.iter().position(|other| *other == value);
                if place(*value).is_some_and(|at| place(earlier).is_none_or(|earlier| earlier > at)) {
                    let sentence = format!(
                        "{}; in one transaction {} appended {earlier} first and {value} after that",
                        self.read(by, *key, list),
                        self.name(writer)
                    );
                    return Some(self.finding(Anomaly::IncompatibleOrder, &[by, writer], sentence));
                }
            }
            None
        };
        self.transactions.iter().enumerate().find_map(of)
    }

    fn aborted(&self) -> Option<Finding> {
        self.lists.iter().find_map(|&(by, key, list)| {
            let writers = list.iter().filter_map(|value| Some((value, self.appends.get(&(key, *value))?.by)));
            let (value, writer) =
                writers.into_iter().find(|(_, writer)| self.transactions[*writer].fate == Fate::Aborted)?;
            let sentence = format!(
                "{}, with {value}; but {}, which was to append that, was told that it failed",
                self.read(by, key, list),
                self.name(writer)
            );
            Some(self.finding(Anomaly::G1a, &[by, writer], sentence))
        })
    }

    fn intermediate(&self) -> Option<Finding> {
        self.reads().into_iter().find_map(|Read { by, key, list, .. }| {
            let value = list.last()?;
            let append = self.appends.get(&(key, *value)).filter(|append| !append.is_last && append.by != by)?;
            let sentence = format!(
                "{}, which ends with {value}; {} appended more to it in the same transaction",
                self.read(by, key, list),
                self.name(append.by)
            );
            Some(self.finding(Anomaly::G1b, &[by, append.by], sentence))
        })
    }

    /// The first of each kind of reads that are not what the transaction itself had seen or done.
    fn internal(&self) -> Vec<Finding> {
        let mut found: BTreeMap<Anomaly, Finding> = BTreeMap::new();
        let committed = self.transactions.iter().enumerate().filter(|(_, tried)| tried.fate == Fate::Committed);
        for (by, transaction) in committed {
            let mut known: BTreeMap<Key, Known> = BTreeMap::new();
            for micro in &transaction.micros {
                let known = known.entry(micro.key()).or_default();
                match micro {
                    Micro::Append { value, .. } => known.own.push(*value),
                    Micro::Read { key, list } => {
                        if let Some((anomaly, why)) = self.contradiction(by, *key, list, known) {
                            let sentence = format!("{}; {why}, in the same transaction", self.read(by, *key, list));
                            found.entry(anomaly).or_insert_with(|| self.finding(anomaly, &[by], sentence));
                        }
                        known.list = Some(list.as_slice());
                        known.before = known.own.len();
                    }
                }
            }
        }
        found.into_values().collect()
    }

    /// What is wrong with a list that a transaction read, given what it knew of the key.
    fn contradiction(&self, by: usize, key: Key, list: &[Value], known: &Known) -> Option<(Anomaly, String)> {
        let Known { list: before, own, .. } = known;
        let tail = &own[known.before..];
        let seen: Vec<Value> = list.iter().copied().filter(|value| self.appends[&(key, *value)].by == by).collect();
        if let Some(early) = seen.iter().find(|value| !own.contains(value)) {
            return Some((Anomaly::G1c, format!("it appended {early} only after that")));
        }
        let sees_itself = seen == *own && list.ends_with(own);
        let had_read = match before {
            Some(before) if list.strip_suffix(tail) == Some(*before) => return None,
            None if sees_itself => return None,
            Some(before) => format!("had read {}", shown(before)),
            None => "had not read it".to_owned(),
        };
        let anomaly = if sees_itself { Anomaly::Nonrepeatable } else { Anomaly::Internal };
        Some((anomaly, format!("before that it {had_read} and appended {} itself", shown(tail))))
    }
}

/// The reads of a transaction, without what it had appended before.
fn outer_reads(by: usize, micros: &[Micro]) -> Vec<Read<'_>> {
    let mut own: BTreeMap<Key, Vec<Value>> = BTreeMap::new();
    let mut known = BTreeSet::new();
    let mut reads = Vec::new();
    for micro in micros {
        match micro {
            Micro::Append { key, value } => own.entry(*key).or_default().push(*value),
            Micro::Read { key, list } => {
                let own = own.get(key).map_or(&[][..], Vec::as_slice);
                let list = list.strip_suffix(own).unwrap_or(list);
                reads.push(Read { by, key: *key, list, is_first: known.insert(*key) });
            }
        }
    }
    reads
}

/// A list, without its middle if it is long.
fn shown(list: &[Value]) -> String {
    let words = |values: &[Value]| values.iter().map(u64::to_string).collect::<Vec<_>>().join(", ");
    match list.len() {
        0..=SHOWN => format!("[{}]", words(list)),
        count => format!("[{}, ... {} more ..., {}]", words(&list[..2]), count - 5, words(&list[count - 3..])),
    }
}
