//! Elle's `list-append` workload: transactions that append to lists and read them. Checked by [`crate::transactions`].

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel};
use crate::Violation;
use crate::history::columnar::{CompletionType, InternTable};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::history::list_append::{ConsistencyLevel, MicroOp};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{ModelVerdict, ViolationEvidence};
use crate::transactions::{Transaction, TransactionOutcome, check};
use schism_trace::kv::{Key, Value};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const MODEL: NamedModel = NamedModel {
    name: "list-append",
    description: "transactions on lists",
    consistency_models: &[
        ConsistencyModel::STRICT_SERIALIZABLE,
        ConsistencyModel::Linearizable,
        ConsistencyModel::Isolation(ConsistencyLevel::Serializable),
        ConsistencyModel::Isolation(ConsistencyLevel::SnapshotIsolation),
        ConsistencyModel::Isolation(ConsistencyLevel::ReadCommitted),
        ConsistencyModel::Isolation(ConsistencyLevel::ReadUncommitted),
    ],
    operations: &["txn"],
    is_unambiguous: |operations: &[RawOperation]| operations.iter().any(|operation| operation.has_micro_op("append")),
    check_events,
};

/// The suggestion for transactions on data types other than lists.
const USE_ELLE: &str = "check transactions on registers with Elle (github.com/jepsen-io/elle)";

fn check_events(events: &KeyEvents, _: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let mut reader = TransactionParser::default();
    let transactions = (0..events.operations.len()).map(|at| reader.transaction(events, at));
    let transactions = transactions.collect::<Result<Vec<_>, _>>()?;
    let mut committed = transactions.iter().filter(|transaction| transaction.outcome == TransactionOutcome::Committed);
    if committed.all(|transaction| transaction.micro_ops.iter().all(MicroOp::is_append)) {
        return Ok(ModelVerdict::Inconclusive("no transaction that reads was acknowledged".to_owned()));
    }
    if let Some(duplicate) = reader.duplicate {
        return Ok(ModelVerdict::Inconclusive(format!(
            "{duplicate}, so the writer of a value that was read cannot be identified"
        )));
    }
    let evidence = |Violation { certificate, .. }: Violation| {
        let involved: BTreeSet<usize> = certificate.operations.iter().map(|id| *id as usize).collect();
        let message = reader.names.restore_names(events, &certificate.explanation);
        let mut evidence =
            ViolationEvidence { message, operations: involved.into_iter().collect(), explained_by: None };
        add_ordering_read(events, &transactions, &mut evidence);
        evidence
    };
    let level = match events.consistency {
        ConsistencyModel::Isolation(level) => level,
        _ => ConsistencyLevel::StrictSerializable,
    };
    let evidence: Vec<_> = check(&transactions, level).into_iter().map(evidence).collect();
    Ok(if evidence.is_empty() { ModelVerdict::Valid } else { ModelVerdict::Invalid(evidence) })
}

/// Parses transactions in Elle's format: `[[:append :x 1] [:r :y [1 2]]]`.
#[derive(Default)]
struct TransactionParser {
    names: Interner,
    appended: BTreeSet<(Key, Value)>,
    /// Describes the first value that was appended to the same key twice.
    duplicate: Option<String>,
}

impl TransactionParser {
    fn transaction(&mut self, events: &KeyEvents, at: usize) -> Result<Transaction, FormatError> {
        let RawOperation { process, completion, start_ns, end_ns, ref argument, ref result, .. } =
            *events.operations[at];
        let (outcome, value) = match completion {
            CompletionType::Ok => (TransactionOutcome::Committed, result),
            CompletionType::Fail => (TransactionOutcome::Aborted, argument),
            CompletionType::Info => (TransactionOutcome::Unknown, argument),
        };
        let micro_ops = match value {
            Edn::Vector(steps) => steps.iter().map(|step| self.step(step)).collect(),
            _ => Err(format!(
                "expected a transaction to be a list of micro-operations such as [:r :x nil], found {}",
                value.to_edn_string()
            )),
        };
        let micro_ops = micro_ops.or_else(|reason| events.reject(at, reason))?;
        Ok(Transaction { id: at as u32, client: process, start_ns, end_ns, outcome, micro_ops })
    }

    fn step(&mut self, step: &Edn) -> Result<MicroOp, String> {
        let parts = if let Edn::Vector(parts) = step { &parts[..] } else { &[] };
        let [name, list, element] = parts else {
            return Err(format!(
                "expected a micro-operation with a name, a key and a value, found {}",
                step.to_edn_string()
            ));
        };
        let key = self.names.key(list);
        match (name.name(), element) {
            (Some("append"), _) => {
                let value = self.names.value(element);
                if !self.appended.insert((key, value)) && self.duplicate.is_none() {
                    self.duplicate =
                        Some(format!("{} is appended to {} twice", element.to_edn_string(), list.to_edn_string()));
                }
                Ok(MicroOp::Append { key, value })
            }
            (Some("r"), Edn::Nil) => Ok(MicroOp::read(key)),
            (Some("r"), Edn::Vector(list)) => {
                Ok(MicroOp::Read { key, list: list.iter().map(|element| self.names.value(element)).collect() })
            }
            (Some("r"), other) => {
                Err(format!("expected a read to return a list, found {}; {USE_ELLE}", other.to_edn_string()))
            }
            _ => Err(format!("{} is not a list operation (expected :append or :r); {USE_ELLE}", name.to_edn_string())),
        }
    }
}

/// Assigns IDs to keys and values. Small non-negative integers represent themselves.
#[derive(Default)]
struct Interner {
    keys: BTreeMap<String, u32>,
    values: BTreeMap<String, u64>,
}

impl Interner {
    fn key(&mut self, key: &Edn) -> Key {
        match key {
            Edn::Integer(number @ 0..0x8000_0000) => Key(*number as u32),
            other => {
                let next = u32::MAX - self.keys.len() as u32;
                Key(*self.keys.entry(other.to_edn_string()).or_insert(next))
            }
        }
    }

    fn value(&mut self, value: &Edn) -> Value {
        match value {
            Edn::Integer(number @ 0..) => *number as u64,
            other => {
                let next = InternTable::FIRST_ID + self.values.len() as u64;
                *self.values.entry(other.to_edn_string()).or_insert(next)
            }
        }
    }

    /// Replaces the IDs in `message` with names from the input. For example, `client 1's #7` refers to the history's
    /// eighth operation.
    fn restore_names(&self, events: &KeyEvents, message: &str) -> String {
        let keys = self.keys.iter().map(|(name, number)| (Key(*number).to_string(), name));
        let values = self.values.iter().map(|(name, number)| (number.to_string(), name));
        let names: BTreeMap<String, &String> = keys.chain(values).collect();
        let mut result = String::new();
        for part in message.split_inclusive(|character: char| !character.is_alphanumeric()) {
            let word = part.trim_end_matches(|character: char| !character.is_alphanumeric());
            let process = result.ends_with("client ").then(|| word.parse().ok()).flatten();
            let position = result.ends_with("'s #").then(|| word.parse::<usize>().ok()).flatten();
            let process = process.and_then(|process: u32| events.history.processes.get(&process));
            match (position.filter(|position| *position < events.operations.len()), names.get(word)) {
                _ if process.is_some() => {
                    result.push_str(&process.expect("the process should have a name").to_string())
                }
                (Some(position), _) => {
                    result.truncate(result.len() - "'s #".len());
                    result.push_str(&format!(" ({})", events.location(position)));
                }
                (None, Some(name)) => result.push_str(name),
                (None, None) => result.push_str(word),
            }
            result.push_str(&part[word.len()..]);
        }
        result
    }
}

/// If the evidence consists only of two appends, extends it with the read that established their order.
fn add_ordering_read(events: &KeyEvents, transactions: &[Transaction], evidence: &mut ViolationEvidence) {
    let committed = |at: &usize| transactions[*at].outcome == TransactionOutcome::Committed;
    let reads = |at: usize| {
        let read = |micro_op: &'_ MicroOp| {
            if let MicroOp::Read { key, list } = micro_op { Some((*key, list.len())) } else { None }
        };
        transactions[at].micro_ops.iter().filter_map(read).filter(|(_, length)| *length > 0)
    };
    let appended = |at: &usize| {
        transactions[*at].micro_ops.iter().filter_map(|micro_op| match micro_op {
            MicroOp::Append { key, .. } => Some(*key),
            MicroOp::Read { .. } => None,
        })
    };
    let mut keys: Vec<Key> = evidence.operations.iter().flat_map(appended).collect();
    keys.sort();
    // The keys to which two of these transactions appended.
    let keys: BTreeSet<Key> = keys.windows(2).filter(|pair| pair[0] == pair[1]).map(|pair| pair[0]).collect();
    for key in keys {
        let longest_read = |at: usize| reads(at).filter(|(read, _)| *read == key).map(|(_, length)| length).max();
        if evidence.operations.iter().filter(|at| committed(at)).any(|at| longest_read(*at).is_some()) {
            continue;
        }
        let readers = (0..transactions.len()).filter(committed).filter_map(|at| Some((longest_read(at)?, Reverse(at))));
        if let Some((_, Reverse(reader))) = readers.max() {
            evidence.message += &format!("; {} read that order", events.describe(reader));
            evidence.operations.push(reader);
        }
    }
}
