//! Brute-force search that confirms a violation of any [`Model`].

use crate::linearizability::sequential_model::{Invocation, Model, OperationTimes, ViolationEvidence};
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// The work limit, in search states examined times operations.
const MAX_WORK: usize = 2_000_000;

/// Confirms that the operations on the key of `evidence` have no linearization, by trying every order that respects real
/// time. A violation that exceeds the verifier's budget is accepted.
///
/// # Errors
/// Returns the message of the evidence if there is a linearization.
pub fn verify_model_violation<M: Model>(
    model: &M,
    history: &[Invocation<M::Op, M::Ret>],
    evidence: &ViolationEvidence,
) -> Result<(), String> {
    let key = evidence.operations.first().map(|at| model.key(&history[*at].op));
    let on_key =
        Vec::from_iter((0..history.len()).filter(|at| key.is_none_or(|key| model.key(&history[*at].op) == key)));
    let (mut stack, mut visited, mut work) = (vec![(model.initial(), on_key)], BTreeSet::new(), 0);
    while let Some((state, remaining)) = stack.pop().filter(|_| work < MAX_WORK) {
        if !visited.insert(BuildHasherDefault::<DefaultHasher>::new().hash_one((&state, &remaining))) {
            continue;
        }
        let calls = remaining.iter().map(|at| &history[*at]);
        let ends_ns = calls
            .clone()
            .filter(|call| call.ret.is_some())
            .map(|call| call.end_ns.max(call.start_ns));
        let Some(first_end_ns) = ends_ns.min() else {
            return Err(format!("an order exists, but {}", evidence.message));
        };
        for (at, call) in calls.enumerate().filter(|(_, call)| call.start_ns <= first_end_ns) {
            let times = OperationTimes {
                called_ns: call.start_ns,
                returned_ns: call.ret.as_ref().map(|_| call.end_ns),
            };
            for next in model.steps(&state, &call.op, call.ret.as_ref(), times) {
                work += remaining.len();
                stack.push((next, [&remaining[..at], &remaining[at + 1..]].concat()));
            }
        }
    }
    Ok(())
}
