//! Transactions that append to lists and read them, as Elle's `list-append`: judged by [`crate::transactions`].

use super::events::{NamedModel, Object};
use crate::Violation;
use crate::history::columns::{Ending, Labels};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::history::transaction::{Consistency, Micro};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding};
use crate::transactions::{Fate, Transaction, check};
use schism_trace::kv::{Key, Value};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MODEL: NamedModel = NamedModel {
    name: "list-append",
    object: "transactions on lists",
    promise: "strict-serializable",
    operations: &["txn"],
    is_sure: |operations: &[RawOperation]| operations.iter().any(|operation| operation.has_step("append")),
    judge,
};

/// The remedy for transactions on anything but lists.
const USE_ELLE: &str = "check transactions on registers with Elle (github.com/jepsen-io/elle)";

fn judge(object: &Object, _: Budget) -> Result<Finding, FormatError> {
    let mut reader = Reader::default();
    let transactions = (0..object.operations.len()).map(|at| reader.transaction(object, at));
    let transactions = transactions.collect::<Result<Vec<_>, _>>()?;
    if !object.has_answer("txn") {
        return Ok(Finding::Undecided("no transaction was acknowledged".to_owned()));
    }
    if let Some(twice) = reader.twice {
        return Ok(Finding::Undecided(format!("{twice}, so that reads do not tell whose it is")));
    }
    let evidence = |Violation { certificate, .. }: Violation| {
        let concerned: BTreeSet<usize> = certificate.operations.iter().map(|id| *id as usize).collect();
        let sentence = reader.names.told(object, &certificate.sentence);
        let mut evidence = Evidence { sentence, operations: concerned.into_iter().collect(), explained_by: None };
        show_order(object, &transactions, &mut evidence);
        evidence
    };
    let evidence: Vec<_> = check(&transactions, Consistency::StrictSerializable).into_iter().map(evidence).collect();
    Ok(if evidence.is_empty() { Finding::Holds } else { Finding::Broken(evidence) })
}

/// Reads transactions as Elle writes them: `[[:append :x 1] [:r :y [1 2]]]`.
#[derive(Default)]
struct Reader {
    names: Names,
    appended: BTreeSet<(Key, Value)>,
    /// Describes the first value that was appended to the same key twice.
    twice: Option<String>,
}

impl Reader {
    fn transaction(&mut self, object: &Object, at: usize) -> Result<Transaction, FormatError> {
        let RawOperation { process, ending, start_ns, end_ns, ref asked, ref told, .. } = *object.operations[at];
        let (fate, said) = match ending {
            Ending::Ok => (Fate::Committed, told),
            Ending::Fail => (Fate::Aborted, asked),
            Ending::Info => (Fate::Unknown, asked),
        };
        let micros = match said {
            Edn::Vector(steps) => steps.iter().map(|step| self.step(step)).collect(),
            _ => Err(format!("a transaction is a list of steps such as [:r :x nil], not {}", said.spelt())),
        };
        let micros = micros.or_else(|reason| object.refuse(at, reason))?;
        Ok(Transaction { id: at as u32, client: process, start_ns, end_ns, fate, micros })
    }

    fn step(&mut self, step: &Edn) -> Result<Micro, String> {
        let parts = if let Edn::Vector(parts) = step { &parts[..] } else { &[] };
        let [name, list, element] = parts else {
            return Err(format!("a step of a transaction is a name, a key and a value, not {}", step.spelt()));
        };
        let key = self.names.key(list);
        match (name.name(), element) {
            (Some("append"), _) => {
                let value = self.names.value(element);
                if !self.appended.insert((key, value)) && self.twice.is_none() {
                    self.twice = Some(format!("{} is appended to {} twice", element.spelt(), list.spelt()));
                }
                Ok(Micro::Append { key, value })
            }
            (Some("r"), Edn::Nil) => Ok(Micro::read(key)),
            (Some("r"), Edn::Vector(list)) => {
                Ok(Micro::Read { key, list: list.iter().map(|element| self.names.value(element)).collect() })
            }
            (Some("r"), other) => Err(format!("a list is read as a list, not as {}; {USE_ELLE}", other.spelt())),
            _ => Err(format!("{} is not a step on lists, which have :append and :r; {USE_ELLE}", name.spelt())),
        }
    }
}

/// Keys and values as numbers. Those that are small whole numbers stand for themselves.
#[derive(Default)]
struct Names {
    keys: BTreeMap<String, u32>,
    values: BTreeMap<String, u64>,
}

impl Names {
    fn key(&mut self, key: &Edn) -> Key {
        match key {
            Edn::Integer(number @ 0..0x8000_0000) => Key(*number as u32),
            other => {
                let next = u32::MAX - self.keys.len() as u32;
                Key(*self.keys.entry(other.spelt()).or_insert(next))
            }
        }
    }

    fn value(&mut self, value: &Edn) -> Value {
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

/// Adds who read the order of two appends, where the argument has only these.
fn show_order(object: &Object, transactions: &[Transaction], shown: &mut Evidence) {
    let committed = |at: &usize| transactions[*at].fate == Fate::Committed;
    let reads = |at: usize| {
        let read =
            |micro: &'_ Micro| if let Micro::Read { key, list } = micro { Some((*key, list.len())) } else { None };
        transactions[at].micros.iter().filter_map(read).filter(|(_, length)| *length > 0)
    };
    let appended = |at: &usize| {
        transactions[*at].micros.iter().filter_map(|micro| match micro {
            Micro::Append { key, .. } => Some(*key),
            Micro::Read { .. } => None,
        })
    };
    let mut keys: Vec<Key> = shown.operations.iter().flat_map(appended).collect();
    keys.sort_unstable();
    // Those to which two of them appended.
    let keys: BTreeSet<Key> = keys.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect();
    for key in keys {
        let of_key = |at: usize| reads(at).filter(|(read, _)| *read == key).map(|(_, length)| length).max();
        if shown.operations.iter().filter(|at| committed(at)).any(|at| of_key(*at).is_some()) {
            continue;
        }
        let readers = (0..transactions.len()).filter(committed).filter_map(|at| Some((of_key(at)?, Reverse(at))));
        if let Some((_, Reverse(reader))) = readers.max() {
            shown.sentence += &format!("; {} read that order", object.who(reader));
            shown.operations.push(reader);
        }
    }
}
