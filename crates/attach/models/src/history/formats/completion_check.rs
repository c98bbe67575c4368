//! Checks that the completion of an update agrees with its invocation.
//!
//! A completion repeats the arguments and fills in the parts that were nil. If it contradicts them, it is unknown which
//! of the two was executed, and a checker that trusted either one could miss a lost write. The value of an
//! indeterminate completion means nothing, and has been discarded before this check.

use super::edn_parser::Edn;
use super::outcome_fields::{ReportedFailure, check_no_failure, describes_failure, reports_success};
use schism_checks::history::columnar::CompletionType;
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

/// A completion that contradicts its invocation or its own type.
#[derive(Debug, thiserror::Error)]
pub(super) enum CompletionError {
    #[error(
        "this {f} was invoked with {} but completed with {}; a completion must repeat the arguments of its invocation",
        .argument.abbreviate(),
        .result.abbreviate()
    )]
    DifferentArguments { f: String, argument: Edn, result: Edn },
    #[error(
        "this {f} completed with :ok and the value {}; use :fail if the operation did not take effect, and otherwise \
         remove the value",
        .result.abbreviate()
    )]
    FailureAsValue { f: String, result: Edn },
    #[error(transparent)]
    FailureInField(#[from] ReportedFailure),
}

/// Checks that the `result` of the operation `f` contradicts neither its `argument` nor its `completion` type.
pub(super) fn check_completion(
    f: &str,
    argument: &Edn,
    result: &Edn,
    completion: CompletionType,
) -> Result<(), CompletionError> {
    let is_update = is_lock_operation(f) || UPDATE_OPS.contains(&f);
    if !is_update || argument == result {
        return Ok(());
    }

    // An update without an argument reports the value that the client chose, which can be anything.
    let reports_chosen_value = !is_lock_operation(f) && *argument == Edn::Nil;
    if completion == CompletionType::Ok && !reports_chosen_value {
        check_acknowledged_result(f, result)?;
    }

    if !is_consistent_result(f, argument, result, completion) {
        return Err(CompletionError::DifferentArguments {
            f: f.to_owned(),
            argument: argument.clone(),
            result: result.clone(),
        });
    }
    Ok(())
}

fn is_lock_operation(f: &str) -> bool {
    matches!(f, "acquire" | "release")
}

/// Returns whether the update `f` may complete with a `result` that differs from its `argument`.
fn is_consistent_result(f: &str, argument: &Edn, result: &Edn, completion: CompletionType) -> bool {
    match (f, argument, result) {
        (_, Edn::Nil, _) | (_, _, Edn::Nil) => true,
        // Clients may report an error in place of the value.
        _ if completion != CompletionType::Ok && !has_same_form(argument, result) => true,
        // The models interpret a counter's total, a log's index and a lock's fencing token.
        ("add" | "append", _, Edn::Integer(_)) => true,
        ("append", _, Edn::Vector(pair)) if pair.len() == 2 && pair[0] == *argument => true,
        _ if is_lock_operation(f) => {
            let are_different_names = argument.name().is_some() && result.name().is_some();
            !are_different_names || is_acknowledgement(result)
        }
        _ => is_acknowledgement(result) || fills_in(argument, result),
    }
}

/// Checks that the value of an `:ok` completion does not say that the update did not take effect.
fn check_acknowledged_result(f: &str, result: &Edn) -> Result<(), CompletionError> {
    if let Edn::Map(fields) = result {
        for (name, value) in fields {
            check_no_failure(name.name().unwrap_or_default(), value)?;
        }
    } else if *result == Edn::Bool(false) || describes_failure(result) {
        return Err(CompletionError::FailureAsValue {
            f: f.to_owned(),
            result: result.clone(),
        });
    }
    Ok(())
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
