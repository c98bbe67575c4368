//! Brute-force search that confirms a violation of any [`Model`].

use super::CertificateError;
use crate::linearizability::sequential_model::{Invocation, Model, OperationTimes, ViolationEvidence};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The work limit, in search states examined times operations.
const MAX_WORK: usize = 2_000_000;

/// Returns the indices of the operations on the key of `evidence`, or of all operations if it names none.
fn indices_on_key<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    evidence: &ViolationEvidence,
) -> Vec<usize> {
    let key_of = |index: &usize| model.key(&history[*index].op);
    let mut on_key: Vec<usize> = (0..history.len()).collect();
    if let Some(key) = evidence.operations.first().map(key_of) {
        on_key.retain(|index| key_of(index) == key);
    }
    on_key
}

/// Returns the earliest completion among the acknowledged operations at `indices`.
fn first_completion<Op, Ret>(history: &[Invocation<Op, Ret>], indices: &[usize]) -> Option<ScenarioTime> {
    indices
        .iter()
        .map(|index| &history[*index])
        .filter(|call| call.ret.is_some())
        .map(|call| call.end.max(call.start))
        .min()
}

/// Confirms that the operations on the key of `evidence` have no linearization, by trying every order that respects
/// real time. A violation that exceeds the verifier's budget is accepted.
///
/// # Errors
/// Returns [`CertificateError::OrderExists`] if there is a linearization.
pub fn verify_model_violation<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    evidence: &ViolationEvidence,
) -> Result<(), CertificateError> {
    // A depth-first search over pairs of a state and the operations that remain to be ordered.
    let mut stack = vec![(model.initial(), indices_on_key(model, history, evidence))];
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    let mut visited = BTreeSet::new();
    let mut work = 0;
    while work < MAX_WORK
        && let Some((state, remaining)) = stack.pop()
    {
        let is_new = visited.insert(hasher.hash_one((&state, &remaining)));
        if !is_new {
            continue;
        }

        let Some(first_end) = first_completion(history, &remaining) else {
            // Every acknowledged operation has been ordered.
            let claim = evidence.message.clone();
            return Err(CertificateError::OrderExists { claim });
        };

        for (position, &index) in remaining.iter().enumerate() {
            let call = &history[index];
            // An operation cannot go next if it was invoked after a remaining operation completed.
            if call.start > first_end {
                continue;
            }

            let times = OperationTimes {
                called: call.start,
                returned: call.ret.as_ref().map(|_| call.end),
            };
            for next in model.steps(&state, &call.op, call.ret.as_ref(), times) {
                work += remaining.len();
                let others = [&remaining[..position], &remaining[position + 1..]].concat();
                stack.push((next, others));
            }
        }
    }
    Ok(())
}
