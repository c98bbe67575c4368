//! Transactions that append to lists and read them, as Elle's `list-append`: judged by [`crate::transactions`].

use super::{Evidence, Finding, Model, Object, transactions};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::history::transaction::{Consistency, Micro};
use crate::linearizability::Budget;
use crate::transactions::{Fate, Transaction, check, is_kept};
use schism_trace::kv::Key;
use std::cmp::Reverse;
use std::collections::BTreeSet;

pub(super) const MODEL: Model = Model {
    name: "list-append",
    object: "transactions on lists",
    promise: "strict-serializable",
    operations: &["txn"],
    has_variants: false,
    is_sure: |operations: &[RawOperation]| transactions::has_step(operations, "append"),
    judge,
};

fn judge(object: &Object, _: Budget) -> Result<Finding, FormatError> {
    let mut names = transactions::Names::default();
    let mut once = BTreeSet::new();
    let mut twice = None;
    let mut step = |name: &str, key: &Edn, value: &Edn| {
        let place = names.key(key);
        match (name, value) {
            ("append", element) => {
                let value = names.value(element);
                if !once.insert((place, value)) {
                    twice.get_or_insert_with(|| format!("{} is appended to {} twice", element.spelt(), key.spelt()));
                }
                Ok(Micro::Append { key: place, value })
            }
            ("r", Edn::Nil) => Ok(Micro::read(place)),
            ("r", Edn::Vector(list)) => {
                Ok(Micro::Read { key: place, list: list.iter().map(|element| names.value(element)).collect() })
            }
            ("r", other) => Err(format!("a list is read as a list, not as {}", other.spelt())),
            (other, _) => Err(format!(":{other} is no step on lists, which have :append and :r")),
        }
    };
    let transactions = transactions::read(object, &mut step)?;
    if !object.has_answer("txn") {
        return Ok(Finding::Undecided("no transaction was acknowledged".to_owned()));
    }
    if let Some(twice) = twice {
        return Ok(Finding::Undecided(format!("{twice}, so that reads do not tell whose it is")));
    }
    let violations = check(&transactions, Consistency::StrictSerializable);
    let mut finding = transactions::finding(object, &names, &violations, |promised| is_kept(&transactions, promised));
    if let Finding::Broken(evidence) = &mut finding {
        evidence.iter_mut().for_each(|shown| show_order(object, &transactions, shown));
    }
    Ok(finding)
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
