//! Checks that the completion of an update agrees with its invocation.
//!
//! A completion repeats the arguments and fills in the parts that were nil. If it contradicts them, it is unknown which
//! of the two was executed, and a checker that trusted either one could miss a lost write.

use super::edn_parser::Edn;
use super::outcome_fields::{describes_failure, find_contradiction, reports_success};
use crate::history::columnar::CompletionType;
use std::mem::discriminant;

/// Operations whose invocation or completion must have a value.
pub(super) const UPDATE_OPS: [&str; 8] = [
    "write",
    "put",
    "w",
    "cas",
    "compare-and-set",
    "append",
    "add",
    "enqueue",
];

/// Returns an error message if the `result` of the operation `f` contradicts its `argument` or its `completion` type.
pub(super) fn find_mismatch(f: &str, argument: &Edn, result: &Edn, completion: CompletionType) -> Option<String> {
    let is_lock = matches!(f, "acquire" | "release");
    if argument == result || !is_lock && !UPDATE_OPS.contains(&f) {
        return None;
    }
    let is_ok = completion == CompletionType::Ok;
    // An update without an argument reports the value that the client chose, which can be anything.
    if is_ok
        && (is_lock || *argument != Edn::Nil)
        && let Some(reason) = find_reported_failure(f, result)
    {
        return Some(reason);
    }
    let is_consistent = match (f, argument, result) {
        (_, Edn::Nil, _) | (_, _, Edn::Nil) => true,
        // Clients may report an error in place of the value.
        _ if !is_ok && !has_same_form(argument, result) => true,
        // The models interpret a counter's total, a log's index and a lock's fencing token.
        ("add" | "append", _, Edn::Integer(_)) => true,
        ("append", _, Edn::Vector(pair)) if pair.len() == 2 && pair[0] == *argument => true,
        _ if is_lock => argument.name().zip(result.name()).is_none() || is_acknowledgement(result),
        _ => is_acknowledgement(result) || fills_in(argument, result),
    };
    (!is_consistent).then(|| {
        format!(
            "this {f} was invoked with {} but completed with {}; a completion must repeat the arguments of its \
             invocation",
            argument.abbreviate(),
            result.abbreviate()
        )
    })
}

/// Returns an error message if the value of an `:ok` completion says that the update did not take effect.
fn find_reported_failure(f: &str, result: &Edn) -> Option<String> {
    match result {
        Edn::Map(fields) => fields
            .iter()
            .find_map(|(name, value)| find_contradiction(name.name()?, value, false)),
        _ if *result == Edn::Bool(false) || describes_failure(result) => Some(format!(
            "this {f} completed with :ok and the value {}; use :fail if the operation did not take effect, and \
             otherwise remove the value",
            result.abbreviate()
        )),
        _ => None,
    }
}

/// Returns `true` for a result such as `true` or `"OK"`.
fn is_acknowledgement(result: &Edn) -> bool {
    *result == Edn::Bool(true) || reports_success("result", result) == Some(true)
}

/// Returns `true` if both values are integers, or vectors that start with the same type of value.
fn has_same_form(argument: &Edn, result: &Edn) -> bool {
    match (argument, result) {
        (Edn::Vector(left), Edn::Vector(right)) => left.first().map(discriminant) == right.first().map(discriminant),
        _ => matches!((argument, result), (Edn::Integer(_), Edn::Integer(_))),
    }
}

/// Returns `true` if `result` equals `argument`, except where that is nil. A map may also gain entries.
fn fills_in(argument: &Edn, result: &Edn) -> bool {
    match (argument, result) {
        (Edn::Nil, _) => true,
        (Edn::Vector(left), Edn::Vector(right)) => {
            left.len() == right.len() && left.iter().zip(right).all(|(left, right)| fills_in(left, right))
        }
        (Edn::Map(left), Edn::Map(right)) => left.iter().all(|(name, left)| {
            right
                .iter()
                .any(|(other, right)| name == other && fills_in(left, right))
        }),
        _ => argument == result,
    }
}
