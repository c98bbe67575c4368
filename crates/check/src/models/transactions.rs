//! Reads transactions as Elle writes them: `[[:append :x 1] [:r :y [1 2]]]`, or `[[:w :x 1] [:r :y 2]]`.

use super::{Evidence, Finding, Object};
use crate::Violation;
use crate::history::columns::{Ending, Labels};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::history::transaction::Consistency;
use crate::transactions::{Fate, Transaction};
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Keys and values as numbers. Those that are small whole numbers stand for themselves.
#[derive(Default)]
pub(super) struct Names {
    keys: BTreeMap<String, u32>,
    values: BTreeMap<String, u64>,
}

impl Names {
    pub fn key(&mut self, key: &Edn) -> Key {
        match key {
            Edn::Integer(number @ 0..0x8000_0000) => Key(*number as u32),
            other => {
                let next = u32::MAX - self.keys.len() as u32;
                Key(*self.keys.entry(other.spelt()).or_insert(next))
            }
        }
    }

    pub fn value(&mut self, value: &Edn) -> Value {
        match value {
            Edn::Integer(number @ 0..) => *number as u64,
            other => {
                let next = Labels::FIRST + self.values.len() as u64;
                *self.values.entry(other.spelt()).or_insert(next)
            }
        }
    }

    /// A sentence with the names in place of the numbers: `client 1's #7` is the history's eighth operation.
    fn told(&self, object: &Object, sentence: &str) -> String {
        let keys = self.keys.iter().map(|(name, number)| (Key(*number).to_string(), name));
        let values = self.values.iter().map(|(name, number)| (number.to_string(), name));
        let names: BTreeMap<String, &String> = keys.chain(values).collect();
        let mut told = String::new();
        for part in sentence.split_inclusive(|letter: char| !letter.is_alphanumeric()) {
            let word = part.trim_end_matches(|letter: char| !letter.is_alphanumeric());
            let process = told.ends_with("client ").then(|| word.parse().ok()).flatten();
            let place = told.ends_with("'s #").then(|| word.parse::<usize>().ok()).flatten();
            let process = process.and_then(|process: u32| object.history.processes.get(&process));
            match (place.filter(|place| *place < object.operations.len()), names.get(word)) {
                _ if process.is_some() => told.push_str(&process.expect("it has a name").to_string()),
                (Some(place), _) => {
                    told.truncate(told.len() - "'s #".len());
                    told.push_str(&format!(" ({})", object.place(place)));
                }
                (None, Some(name)) => told.push_str(name),
                (None, None) => told.push_str(word),
            }
            told.push_str(&part[word.len()..]);
        }
        told
    }
}

/// The transactions of a history. `step` reads one of their steps: its name, key and value.
pub(super) fn read<M>(
    object: &Object,
    mut step: impl FnMut(&str, &Edn, &Edn) -> Result<M, String>,
) -> Result<Vec<Transaction<M>>, FormatError> {
    let mut of = |(at, operation): (usize, &&RawOperation)| {
        let RawOperation { process, ending, start_ns, end_ns, .. } = **operation;
        let fate = match ending {
            Ending::Ok => Fate::Committed,
            Ending::Fail => Fate::Aborted,
            Ending::Info => Fate::Unknown,
        };
        let said = if ending == Ending::Ok { &operation.told } else { &operation.asked };
        let Edn::Vector(steps) = said else {
            return object
                .refuse(at, format!("a transaction is a list of steps such as [:r :x nil], not {}", said.spelt()));
        };
        let mut micros = Vec::with_capacity(steps.len());
        for said in steps {
            let read = match said {
                Edn::Vector(parts) if parts.len() == 3 => match parts[0].name() {
                    Some(name) => step(name, &parts[1], &parts[2]),
                    None => Err(format!("{} is no step of a transaction", said.spelt())),
                },
                _ => Err(format!("a step of a transaction is a name, a key and a value, not {}", said.spelt())),
            };
            match read {
                Ok(step) => micros.push(step),
                Err(reason) => return object.refuse(at, reason),
            }
        }
        Ok(Transaction { id: at as u32, client: process, start_ns, end_ns, fate, micros })
    };
    object.operations.iter().enumerate().map(&mut of).collect()
}

/// What the checker of transactions finds, in the history's words, given what breaks strict serializability. `is_kept` tells
/// whether a weaker promise is kept for certain.
pub(super) fn finding(
    object: &Object,
    names: &Names,
    violations: &[Violation],
    is_kept: impl Fn(Consistency) -> bool,
) -> Finding {
    if violations.is_empty() {
        return Finding::Holds;
    }
    let weaker = [Consistency::Serializable, Consistency::SnapshotIsolation, Consistency::ReadCommitted];
    let kept = weaker.into_iter().find(|promised| is_kept(*promised));
    let evidence = |violation: &Violation| {
        let concerned: BTreeSet<usize> = violation.certificate.operations.iter().map(|id| *id as usize).collect();
        Evidence {
            sentence: names.told(object, &violation.certificate.sentence),
            operations: concerned.into_iter().collect(),
            still_holds: kept.map(|kept| format!("a store that promises {kept}")),
        }
    };
    Finding::Broken(violations.iter().map(evidence).collect())
}

/// Whether some transaction has a step of this name.
pub(super) fn has_step(operations: &[RawOperation], name: &str) -> bool {
    let is_step = |step: &Edn| matches!(step, Edn::Vector(parts) if parts.len() == 3 && parts[0].name() == Some(name));
    operations.iter().any(|operation| matches!(&operation.asked, Edn::Vector(steps) if steps.iter().any(is_step)))
}
