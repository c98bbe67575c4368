//! Transactions on registers. A read shows one value and not those before it, so the order of the writes to a key has to be
//! inferred: from what must come before what already, until nothing more follows.
//!
//! The rules are those of every check of serializability by dependencies (Papadimitriou: The serializability of concurrent
//! database updates, JACM 26(4), 1979; Biswas, Enea: On the complexity of checking transactional consistency, OOPSLA 2019). A
//! transaction that read a value comes after its write, and no other write of the key is between the two. That finds what
//! Elle finds, and more; what is left open would take a search.

#[cfg(test)]
mod tests;

use super::graph::{Inferred, Order, Rest, Why, worst_cycle};
use super::reach::{Reach, places};
use super::{Anomaly, Fate, Finding, Transaction, violation, worst};
use crate::history::transaction::{Consistency, Step};
use crate::{Violation, seconds};
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

/// For how many transactions the order of writes is inferred. Of more, only what a transaction shows that reads a key before it
/// writes it.
pub const MOST_INFERRED: usize = 20_000;

/// What is wrong with these transactions, given what their store promises: the first of each kind of reads that must not be,
/// and the worst cycle. Each value is written at most once to a key.
pub fn check_registers(transactions: &[Transaction<Step>], promised: Consistency) -> Vec<Violation> {
    let findings = findings(transactions, promised);
    findings.into_iter().map(|finding| violation(transactions, promised, finding)).collect()
}

pub(super) fn findings(transactions: &[Transaction<Step>], promised: Consistency) -> Vec<Finding> {
    let observed = Observed::of(transactions);
    let mut findings = observed.bad_reads();
    findings.retain(|finding| finding.anomaly.against() <= promised);
    if findings.is_empty() {
        findings.extend(observed.contradiction(promised));
    }
    // A store that isolates snapshots rules out all cycles but these.
    for finding in findings.iter_mut().filter(|finding| finding.anomaly == Anomaly::AnyOrder && !finding.is_real_time) {
        if are_registers_kept(transactions, Consistency::SnapshotIsolation) {
            finding.anomaly = Anomaly::G2;
        }
    }
    findings
}

/// Whether a promise is kept for certain: there is an order of all writes in which nothing is wrong. The clock does not count.
pub fn are_registers_kept(transactions: &[Transaction<Step>], promised: Consistency) -> bool {
    let observed = Observed::of(transactions);
    if observed.bad_reads().iter().any(|finding| finding.rules_out(promised)) {
        return false;
    }
    let known = match promised {
        Consistency::Serializable | Consistency::StrictSerializable => observed.inferred_order(promised),
        Consistency::SnapshotIsolation => observed.order_of_snapshots(),
        _ => observed.order(),
    };
    places(&known, promised).is_some_and(|places| worst_cycle(&observed.order_by(&places), promised).is_none())
}

/// A transaction's write to a key.
struct Write {
    by: usize,
    /// Whether it is its transaction's last one to the key, which alone others may see.
    is_last: bool,
}

/// Transactions with what they wrote and read.
struct Observed<'a> {
    transactions: &'a [Transaction<Step>],
    writes: BTreeMap<(Key, Value), Write>,
    /// What each transaction wrote last to a key.
    written: Vec<BTreeMap<Key, Value>>,
    /// What each read first of a key, before it wrote to it.
    reads: Vec<BTreeMap<Key, Option<Value>>>,
    /// Every value that somebody read.
    seen: Vec<(usize, Key, Value)>,
    took_effect: BTreeSet<usize>,
}

impl<'a> Observed<'a> {
    fn of(transactions: &'a [Transaction<Step>]) -> Observed<'a> {
        let (mut writes, mut written) = (BTreeMap::new(), Vec::new());
        let (mut reads, mut seen) = (Vec::new(), Vec::new());
        for (by, transaction) in transactions.iter().enumerate() {
            let (mut read, mut last) = (BTreeMap::new(), BTreeMap::new());
            for step in &transaction.micros {
                match *step {
                    Step::Write { key, value } => {
                        writes.insert((key, value), Write { by, is_last: false });
                        last.insert(key, value);
                    }
                    Step::Read { key, value } if transaction.fate == Fate::Committed => {
                        seen.extend(value.map(|value| (by, key, value)));
                        if !last.contains_key(&key) {
                            read.entry(key).or_insert(value);
                        }
                    }
                    Step::Read { .. } => {}
                }
            }
            for (key, value) in &last {
                writes.entry((*key, *value)).and_modify(|write| write.is_last = true);
            }
            reads.push(read);
            written.push(last);
        }
        let writers = seen.iter().filter_map(|(_, key, value)| Some(writes.get(&(*key, *value))?.by));
        let committed = (0..transactions.len()).filter(|at| transactions[*at].fate == Fate::Committed);
        let took_effect = committed.chain(writers).collect();
        Observed { transactions, writes, written, reads, seen, took_effect }
    }

    /// Each read of a key before the reader's own writes to it.
    fn reads(&self) -> impl Iterator<Item = (usize, Key, Option<Value>)> {
        self.reads.iter().enumerate().flat_map(|(by, read)| read.iter().map(move |(key, value)| (by, *key, *value)))
    }

    /// Each read of what another transaction wrote, with that write.
    fn reads_of_writes(&self) -> impl Iterator<Item = (usize, Key, Value, &Write)> {
        let of_write =
            |&(by, key, value): &(usize, Key, Value)| Some((by, key, value, self.writes.get(&(key, value))?));
        self.seen.iter().filter_map(of_write).filter(|(by, .., write)| write.by != *by)
    }

    /// Reads that must not be, whatever the order of the writes: the first of each kind.
    fn bad_reads(&self) -> Vec<Finding> {
        let of_others = [self.unwritten(), self.aborted(), self.intermediate()];
        of_others.into_iter().flatten().chain(self.internal()).collect()
    }

    fn finding(&self, anomaly: Anomaly, transactions: &[usize], sentence: String) -> Finding {
        Finding { anomaly, is_real_time: false, sentence, transactions: transactions.to_vec() }
    }

    /// `client 1's #7 read k2 as 48 at 1.204 s`.
    fn read(&self, by: usize, key: Key, value: Option<Value>) -> String {
        let value = value.map_or_else(|| "absent".to_owned(), |value| value.to_string());
        let transaction = &self.transactions[by];
        format!("{} read {key} as {value} at {}", transaction.name(), seconds(transaction.end_ns))
    }

    fn unwritten(&self) -> Option<Finding> {
        let &(by, key, value) = self.seen.iter().find(|(_, key, value)| !self.writes.contains_key(&(*key, *value)))?;
        let sentence = format!("{}, and nobody ever wrote that to it", self.read(by, key, Some(value)));
        Some(self.finding(Anomaly::Unwritten, &[by], sentence))
    }

    fn aborted(&self) -> Option<Finding> {
        let is_aborted = |write: &Write| self.transactions[write.by].fate == Fate::Aborted;
        let (by, key, value, write) = self.reads_of_writes().find(|(.., write)| is_aborted(write))?;
        let writer = self.transactions[write.by].name();
        let sentence = format!(
            "{}; but {writer}, which was to write that, was told that it failed",
            self.read(by, key, Some(value))
        );
        Some(self.finding(Anomaly::G1a, &[by, write.by], sentence))
    }

    fn intermediate(&self) -> Option<Finding> {
        let (by, key, value, write) = self.reads_of_writes().find(|(.., write)| !write.is_last)?;
        let writer = self.transactions[write.by].name();
        let sentence = format!(
            "{}; {writer} wrote another value after that, in the same transaction",
            self.read(by, key, Some(value))
        );
        Some(self.finding(Anomaly::G1b, &[by, write.by], sentence))
    }

    /// The first of each kind of reads that are not what the transaction itself had seen or done.
    fn internal(&self) -> Vec<Finding> {
        let mut found: BTreeMap<Anomaly, Finding> = BTreeMap::new();
        for (by, tried) in self.transactions.iter().enumerate().filter(|(_, tried)| tried.fate == Fate::Committed) {
            let (mut known, mut own): (BTreeMap<Key, Option<Value>>, _) = (BTreeMap::new(), BTreeSet::new());
            for step in &tried.micros {
                let (key, value) = match *step {
                    Step::Read { key, value } => (key, value),
                    Step::Write { key, value } => {
                        known.insert(key, Some(value));
                        own.insert((key, value));
                        continue;
                    }
                };
                let place = value.map(|value| (key, value));
                let is_own = place.and_then(|place| self.writes.get(&place)).is_some_and(|write| write.by == by);
                let (anomaly, why) = match known.insert(key, value) {
                    _ if is_own && place.is_some_and(|place| !own.contains(&place)) => {
                        (Anomaly::G1c, "it had not written that yet".to_owned())
                    }
                    None => continue,
                    Some(before) if before == value => continue,
                    Some(before) => {
                        let has_written = own.range((key, 0)..=(key, Value::MAX)).next().is_some();
                        let anomaly = if has_written { Anomaly::Internal } else { Anomaly::Nonrepeatable };
                        let before = before.map_or("absent".into(), |value| value.to_string());
                        (anomaly, format!("before that it was {before}"))
                    }
                };
                let sentence = format!("{}; in the same transaction, {why}", self.read(by, key, value));
                found.entry(anomaly).or_insert_with(|| self.finding(anomaly, &[by], sentence));
            }
        }
        found.into_values().collect()
    }

    /// Two transactions that read the same value of a key and replaced it.
    fn lost_update(&self) -> Option<Finding> {
        let mut replaced: BTreeMap<(Key, Option<Value>), usize> = BTreeMap::new();
        self.reads().filter(|(by, key, _)| self.written[*by].contains_key(key)).find_map(|(by, key, value)| {
            let before = replaced.insert((key, value), by)?;
            let writer = self.transactions[before].name();
            let sentence = format!("{}, as {writer} did, and both wrote to it after that", self.read(by, key, value));
            Some(self.finding(Anomaly::LostUpdate, &[before, by], sentence))
        })
    }

    /// Of two transactions whose writes one read: which wrote a key that it read as the other had written it, and so before that
    /// other, if the reader saw both whole.
    fn overwritten(&self, by: usize) -> Vec<(usize, Key, Value, usize)> {
        let of_write = |(key, value): (&Key, &Option<Value>)| {
            let writer = self.writes.get(&(*key, (*value)?))?.by;
            (writer != by).then_some((*key, ((*value)?, writer)))
        };
        let sources: BTreeMap<Key, (Value, usize)> = self.reads[by].iter().filter_map(of_write).collect();
        let writers: BTreeSet<usize> = sources.values().map(|(_, writer)| *writer).collect();
        let mut found = Vec::new();
        for other in writers {
            let written = &self.written[other];
            // One may have read all keys, or written all.
            let both: Vec<&Key> = match written.len() < sources.len() {
                true => written.keys().filter(|key| sources.contains_key(key)).collect(),
                false => sources.keys().filter(|key| written.contains_key(key)).collect(),
            };
            let of_others = both.into_iter().map(|key| (other, *key, sources[key].0, sources[key].1));
            found.extend(of_others.filter(|(.., writer)| *writer != other));
        }
        found
    }

    /// A transaction that read one value of each of two others, both of which wrote both keys.
    fn fractured(&self) -> Option<Finding> {
        (0..self.transactions.len()).find_map(|by| {
            let mut first: BTreeMap<(usize, usize), Key> = BTreeMap::new();
            self.overwritten(by).into_iter().find_map(|(other, key, value, writer)| {
                first.insert((other, writer), key);
                let other_key = first.get(&(writer, other))?;
                let sentence = format!(
                    "{}, which {} wrote, and {other_key} as {} wrote it; but each of these two wrote both",
                    self.read(by, key, Some(value)),
                    self.transactions[writer].name(),
                    self.transactions[other].name()
                );
                Some(self.finding(Anomaly::Fractured, &[by, writer, other], sentence))
            })
        })
    }

    /// What no order of the transactions explains: by what reads show, if they do, and else by what follows from it.
    fn contradiction(&self, promised: Consistency) -> Option<Finding> {
        let order = if promised == Consistency::SnapshotIsolation { self.order_of_snapshots() } else { self.order() };
        let reads = [self.lost_update(), self.fractured()].into_iter().flatten();
        let reads = reads.filter(|finding| finding.anomaly.against() <= promised);
        let shown = worst(reads.chain(worst_cycle(&order, promised)));
        let infers = promised >= Consistency::Serializable && self.transactions.len() <= MOST_INFERRED;
        if !infers || shown.as_ref().is_some_and(|finding| !finding.is_real_time) {
            return shown;
        }
        worst(shown.into_iter().chain(worst_cycle(&self.inferred_order(promised), promised)))
    }

    /// What reads show of the order of the transactions by themselves.
    fn order(&self) -> Order<'a, Step> {
        let mut rests: BTreeMap<Key, Rest> = BTreeMap::new();
        let absent = self.reads().filter(|(.., value)| value.is_none());
        // What was absent had not been written yet, by anybody.
        for (by, key, _) in absent {
            let is_writer = self.written[by].contains_key(&key);
            rests.entry(key).or_default().after.push((by, Why::Miss { key, value: 0, is_writer, inferred: None }));
        }
        for (key, versions) in self.versions() {
            rests
                .entry(key)
                .and_modify(|rest| rest.writes = versions.iter().map(|(value, by)| (*by, *value)).collect());
        }
        self.order_of(self.dependencies(), rests.into_values().collect())
    }

    fn order_of(&self, dependencies: Vec<(usize, Why, usize)>, rests: Vec<Rest>) -> Order<'a, Step> {
        let (transactions, took_effect) = (self.transactions, self.took_effect.clone());
        Order { transactions, took_effect, dependencies, rests, wrote: "wrote" }
    }

    /// The same, and all that follows from it if transactions happen one after the other.
    fn inferred_order(&self, promised: Consistency) -> Order<'a, Step> {
        let (mut order, versions) = (self.order(), self.versions());
        // That is inferred too.
        let rests = std::mem::take(&mut order.rests);
        let clocks = if promised == Consistency::StrictSerializable { &[false, true][..] } else { &[false] };
        for &by_clock in clocks.iter().filter(|_| self.transactions.len() <= MOST_INFERRED) {
            // What is on a cycle reaches everything there, and nothing more need be inferred.
            while let Some(reach) = Reach::of(&order, by_clock) {
                let more = self.inferred(&versions, &reach, by_clock);
                if more.is_empty() {
                    break;
                }
                order.dependencies.extend(more);
            }
        }
        Order { rests, ..order }
    }

    /// The same, and what follows at once if each transaction reads a snapshot.
    fn order_of_snapshots(&self) -> Order<'a, Step> {
        let mut order = self.order();
        for from in 0..self.transactions.len() {
            let inferred = Some(Inferred { from, by_clock: false });
            let write = |(one, key, value, other): (usize, Key, Value, usize)| {
                let before = self.written[one][&key];
                (one, Why::Write { key, before, value, inferred }, other)
            };
            order.dependencies.extend(self.overwritten(from).into_iter().map(write));
        }
        order
    }

    /// What follows if the writes to each key have the order of these places, one for each transaction.
    fn order_by(&self, places: &[usize]) -> Order<'a, Step> {
        let mut found = Vec::new();
        let mut next: BTreeMap<(Key, Option<Value>), (Value, usize)> = BTreeMap::new();
        for (key, mut versions) in self.versions() {
            versions.sort_by_key(|(_, by)| places[*by]);
            next.insert((key, None), versions[0]);
            for pair in versions.windows(2) {
                let [(before, one), (value, other)] = [pair[0], pair[1]];
                next.insert((key, Some(before)), (value, other));
                found.push((one, Why::Write { key, before, value, inferred: None }, other));
            }
        }
        found.extend(self.around_reads(&next));
        self.order_of(found, Vec::new())
    }

    /// The last writes to each key of the transactions that took effect, with their transactions.
    fn versions(&self) -> BTreeMap<Key, Vec<(Value, usize)>> {
        let mut versions: BTreeMap<Key, Vec<(Value, usize)>> = BTreeMap::new();
        for ((key, value), write) in &self.writes {
            if write.is_last && self.took_effect.contains(&write.by) {
                versions.entry(*key).or_default().push((*value, write.by));
            }
        }
        versions
    }

    /// Who read a value comes after its write, and before whoever read it too and replaced it.
    fn dependencies(&self) -> Vec<(usize, Why, usize)> {
        let replaced = self.reads().filter(|(.., value)| value.is_some());
        let replaced = replaced.filter_map(|(by, key, value)| Some(((key, value), (*self.written[by].get(&key)?, by))));
        self.around_reads(&replaced.collect())
    }

    /// Who read a value comes after its write, and before the write after it, as far as `next` has that.
    fn around_reads(&self, next: &BTreeMap<(Key, Option<Value>), (Value, usize)>) -> Vec<(usize, Why, usize)> {
        let of_write = |(by, key, value, write): (usize, Key, Value, &Write)| (write.by, Why::Read { key, value }, by);
        let miss = |(by, key, read)| {
            let &(value, writer) = next.get(&(key, read))?;
            Some((by, Why::Miss { key, value, is_writer: false, inferred: None }, writer))
        };
        self.reads_of_writes().map(of_write).chain(self.reads().filter_map(miss)).collect()
    }

    /// What follows from the order so far, since no write of a key is between one and who read it.
    fn inferred(
        &self,
        versions: &BTreeMap<Key, Vec<(Value, usize)>>,
        reach: &Reach,
        by_clock: bool,
    ) -> Vec<(usize, Why, usize)> {
        let (mut misses, mut writes) = (BTreeSet::new(), BTreeSet::new());
        let mut sorted = versions.clone();
        sorted.values_mut().for_each(|versions| versions.sort_by_key(|(_, by)| reach.place(*by)));
        for (reader, key, read) in self.reads() {
            let Some(others) = sorted.get(&key) else { continue };
            let writer = read.and_then(|value| Some((value, self.writes.get(&(key, value))?.by)));
            if read.is_some() != writer.is_some() {
                continue;
            }
            let others =
                || others.iter().filter(|(_, by)| *by != reader && writer.is_none_or(|(_, writer)| writer != *by));
            // A write after the one that was read is after the reader too. The first such are enough.
            let mut first: Vec<usize> = Vec::new();
            for &(value, other) in others().filter(|(_, by)| writer.is_none_or(|(_, writer)| reach.leads(writer, *by)))
            {
                if !reach.leads(reader, other) && !first.iter().any(|known| reach.leads(*known, other)) {
                    first.push(other);
                    misses.insert((reader, key, value, other, writer.map(|(_, writer)| writer)));
                }
            }
            // A write before the reader is before the one that was read. The last such are enough.
            let Some((read, writer)) = writer else { continue };
            let mut last: Vec<usize> = Vec::new();
            for &(value, other) in
                others().collect::<Vec<_>>().into_iter().rev().filter(|(_, by)| reach.leads(*by, reader))
            {
                if !reach.leads(other, writer) && !last.iter().any(|known| reach.leads(other, *known)) {
                    last.push(other);
                    writes.insert((other, key, value, read, writer, reader));
                }
            }
        }
        if misses.is_empty() {
            let of = |(one, key, before, value, other, from)| {
                (one, Why::Write { key, before, value, inferred: Some(Inferred { from, by_clock }) }, other)
            };
            return writes.into_iter().map(of).collect();
        }
        // What somebody missed is easier to see than an order that follows from it.
        let of = |(reader, key, value, other, writer): (_, _, _, _, Option<usize>)| {
            // What was absent was written later, whatever the order.
            let inferred = writer.map(|from| Inferred { from, by_clock });
            (reader, Why::Miss { key, value, is_writer: false, inferred }, other)
        };
        misses.into_iter().map(of).collect()
    }
}
