//! The store on raft-rs with one of the [bugs](crate::systems::planted) that are not openraft's: each changes one rule.

use super::rules::Rules;
use super::state::{Disk, Vote};
use crate::systems::planted::{Bug, storage};
use crate::systems::rules;

/// Forgets in which term this node voted, and for whom. raft-rs must not meet a node whose term is behind its log.
fn forget(disk: Disk) -> Disk {
    let vote = disk.last().map(|last| Vote { term: last.term, candidate: 0 });
    Disk { vote, ..disk }
}

/// The rules of a node that has this bug.
///
/// # Panics
/// For a bug that changes no rule.
pub(crate) fn rules(bug: Bug) -> Rules {
    let sound = Rules::default();
    match (bug, storage::rules(bug)) {
        (Bug::RaftAmnesia, Some(node)) => Rules { node: rules::Rules { remember: forget, ..node }, ..sound },
        (_, Some(node)) => Rules { node, ..sound },
        (Bug::RefusedAfterAppend, None) => Rules { deposed: |asked| asked.refuse(None), ..sound },
        (other, None) => unreachable!("{other} is not planted in raft-rs"),
    }
}
