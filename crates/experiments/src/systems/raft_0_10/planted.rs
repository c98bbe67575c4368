//! The store on openraft 0.10 with one of the [bugs](crate::systems::planted) that are not openraft's: each changes one
//! rule.

use super::rules::Rules;
use crate::systems::planted::{Bug, storage};
use schism::systems::protocol::Reply;

/// The rules of a node that has this bug.
///
/// # Panics
/// For a bug that changes no rule.
pub(crate) fn rules(bug: Bug) -> Rules {
    let sound = Rules::default();
    match (bug, storage::rules(bug)) {
        (_, Some(store)) => Rules { store, ..sound },
        (Bug::RefusedAfterAppend, None) => Rules { discarded: |hint| Reply::Refused { hint }, ..sound },
        (other, None) => unreachable!("{other} is not planted in openraft 0.10"),
    }
}
