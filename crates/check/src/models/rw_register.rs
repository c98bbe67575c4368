//! Transactions that read and write registers, as Elle's `rw-register`.
//!
//! [`crate::transactions`] finds the anomalies that follow from what was read. That none follows is no proof, as the
//! order of writes is only partly known; so an order is looked for as well: transactions are taken one after another, each when
//! what it read is there, and none overwrites what somebody is still to read. Where that gets stuck, the search decides.

use super::order::{self, Call};
use super::{Finding, Model, Object, transactions};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::history::transaction::{Consistency, Step};
use crate::linearizability::Budget;
use crate::linearizability::model::Model as Sequential;
use crate::transactions::{Fate, Transaction, are_registers_kept, check_registers};
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MODEL: Model = Model {
    name: "rw-register",
    object: "transactions on registers",
    promise: "strict-serializable",
    operations: &["txn"],
    has_variants: false,
    is_sure: |operations: &[RawOperation]| transactions::has_step(operations, "w"),
    judge,
};

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let mut names = transactions::Names::default();
    let mut once = BTreeSet::new();
    let mut twice = None;
    let mut step = |name: &str, key: &Edn, value: &Edn| {
        let place = names.key(key);
        match (name, value) {
            ("w", Edn::Nil) => Err("nil is what a register holds before it is written".to_owned()),
            ("w", written) => {
                let value = names.value(written);
                if !once.insert((place, value)) {
                    twice.get_or_insert_with(|| format!("{} is written to {} twice", written.spelt(), key.spelt()));
                }
                Ok(Step::Write { key: place, value })
            }
            ("r", Edn::Nil) => Ok(Step::Read { key: place, value: None }),
            ("r", value) => Ok(Step::Read { key: place, value: Some(names.value(value)) }),
            (other, _) => Err(format!(":{other} is no step on registers, which have :w and :r")),
        }
    };
    let transactions = transactions::read(object, &mut step)?;
    if !object.has_answer("txn") {
        return Ok(Finding::Undecided("no transaction was acknowledged".to_owned()));
    }
    let anomalies = match twice {
        None => {
            let violations = check_registers(&transactions, Consistency::StrictSerializable);
            transactions::finding(object, &names, &violations, |promised| are_registers_kept(&transactions, promised))
        }
        // Then reads do not tell whose value it is.
        Some(_) => Finding::Holds,
    };
    if anomalies != Finding::Holds || twice.is_none() && has_plain_order(&transactions) {
        return Ok(anomalies);
    }
    Ok(match by_search(object, &transactions, budget) {
        Finding::Undecided(why) => {
            let found =
                twice.unwrap_or_else(|| "no anomaly was found, and no order of the transactions either".to_owned());
            Finding::Undecided(format!("{found}: {why}"))
        }
        decided => decided,
    })
}

/// Takes transactions in an order that explains what they read, without going back. Returns whether it came to the end.
fn has_plain_order(transactions: &[Transaction<Step>]) -> bool {
    // How many are still to read each value from outside.
    let mut readers: BTreeMap<(Key, Option<Value>), usize> = BTreeMap::new();
    let outer: Vec<BTreeMap<Key, Option<Value>>> = transactions.iter().map(outer_reads).collect();
    outer.iter().flatten().for_each(|(key, value)| *readers.entry((*key, *value)).or_default() += 1);
    let is_seen = |transaction: &Transaction<Step>| {
        let seen =
            |step: &Step| matches!(step, Step::Write { key, value } if readers.contains_key(&(*key, Some(*value))));
        transaction.fate == Fate::Unknown && transaction.micros.iter().any(seen)
    };
    let took_effect = |at: &usize| transactions[*at].fate == Fate::Committed || is_seen(&transactions[*at]);
    let end = |at: usize| if transactions[at].fate == Fate::Committed { transactions[at].end_ns } else { u64::MAX };
    let mut by_begin: Vec<usize> = (0..transactions.len()).filter(took_effect).collect();
    by_begin.sort_by_key(|at| transactions[*at].start_ns);
    let mut held: BTreeMap<Key, Value> = BTreeMap::new();
    let (mut next, mut open) = (0, Vec::<usize>::new());
    loop {
        // Whoever began before the first of those left has ended may be next.
        let mut first_end = open.iter().map(|at| end(*at)).min().unwrap_or(u64::MAX);
        while let Some(&at) = by_begin.get(next).filter(|at| transactions[**at].start_ns <= first_end) {
            first_end = first_end.min(end(at));
            open.push(at);
            next += 1;
        }
        open.sort_by_key(|at| end(*at));
        let fits = |at: &usize| {
            let reads = &outer[*at];
            let is_free = |step: &Step| match step {
                Step::Read { .. } => true,
                Step::Write { key, .. } => {
                    let left = readers.get(&(*key, held.get(key).copied())).copied().unwrap_or(0);
                    left == usize::from(reads.contains_key(key))
                }
            };
            let transaction = &transactions[*at];
            transaction.micros.iter().all(is_free) && after(&held, transaction).is_some()
        };
        let Some(place) = open.iter().position(fits) else { return open.is_empty() };
        let at = open.remove(place);
        for (key, value) in &outer[at] {
            readers.entry((*key, *value)).and_modify(|left| *left -= 1);
        }
        held.extend(after(&held, &transactions[at]).expect("it fits"));
    }
}

/// What a transaction writes, if it can have read what it did.
fn after(held: &BTreeMap<Key, Value>, transaction: &Transaction<Step>) -> Option<BTreeMap<Key, Value>> {
    let mut own = BTreeMap::new();
    for step in &transaction.micros {
        match step {
            Step::Write { key, value } => drop(own.insert(*key, *value)),
            Step::Read { key, value } => {
                let is_there = own.get(key).or(held.get(key)) == value.as_ref();
                if transaction.fate == Fate::Committed && !is_there {
                    return None;
                }
            }
        }
    }
    Some(own)
}

/// What a committed transaction read before it wrote there itself.
fn outer_reads(transaction: &Transaction<Step>) -> BTreeMap<Key, Option<Value>> {
    let (mut reads, mut own) = (BTreeMap::new(), BTreeSet::new());
    for step in transaction.micros.iter().filter(|_| transaction.fate == Fate::Committed) {
        match *step {
            Step::Write { key, .. } => drop(own.insert(key)),
            Step::Read { key, value } if !own.contains(&key) => drop(reads.entry(key).or_insert(value)),
            Step::Read { .. } => {}
        }
    }
    reads
}

fn by_search(object: &Object, transactions: &[Transaction<Step>], budget: Budget) -> Finding {
    let call = |transaction: &Transaction<Step>| {
        let ret = (transaction.fate == Fate::Committed).then_some(());
        Call { at: transaction.id as usize, op: transaction.micros.clone(), ret }
    };
    let tried = transactions.iter().filter(|transaction| transaction.fate != Fate::Aborted);
    let calls: Vec<_> = tried.map(call).collect();
    order::judge(&Registers, object, &calls, budget)
}

/// All registers as one object, whose operations are transactions.
struct Registers;

impl Sequential for Registers {
    type State = BTreeMap<Key, Value>;
    type Op = Vec<Step>;
    type Ret = ();

    fn initial(&self) -> Self::State {
        BTreeMap::new()
    }

    fn step(&self, state: &Self::State, steps: &Vec<Step>, ret: Option<&()>) -> Option<Self::State> {
        let mut state = state.clone();
        for step in steps {
            match step {
                Step::Write { key, value } => drop(state.insert(*key, *value)),
                Step::Read { key, value } if ret.is_some() && state.get(key) != value.as_ref() => return None,
                Step::Read { .. } => {}
            }
        }
        Some(state)
    }
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let mut names = transactions::Names::default();
    let transactions = transactions::read(object, |name, key, value| {
        let (key, known) = (names.key(key), (*value != Edn::Nil).then(|| names.value(value)));
        Ok(match known {
            Some(value) if name == "w" => Step::Write { key, value },
            value => Step::Read { key, value },
        })
    })?;
    Ok(by_search(object, &transactions, budget))
}
