//! Lost-write check: finds acknowledged writes whose value disappeared without being overwritten. A later acknowledged
//! operation serves as proof.
//!
//! The proof needs no search. Written values are unique, so an observed value identifies its writer. A cas from `a` to
//! `b` must directly follow the write of `a` and the reads of `a`.
//!
//! The *lineage* of a value is the sequence of writes that produced it. A lineage starts at a *root*, which is a put or
//! a cas that expects the key to be absent, and continues through cas operations. Values with the same root form a
//! *family*. In any linearization, no other write can come between the writes of a lineage.
//!
//! Suppose that an operation `o` observes a value, and that a write `w` took effect and completed before `o` was
//! invoked. If `w` is not in the value's lineage, `w` must precede the root. That is impossible, and `w` is lost, in
//! any of these cases:
//! 1. An operation in the lineage, or a read of one of its values, completed before `w` was invoked.
//! 2. `w` is a cas in the same family, so it follows the root. This is a fork: two cas operations replaced the same
//!    value.
//! 3. The root is a cas that expects the key to be absent, and no delete can be ordered between `w` and the root.
//!
//! If `o` finds the key absent, a put or cas `w` is lost if no delete can be ordered between `w` and `o`. Indeterminate
//! deletes count as deletes, and indeterminate writes are treated as never completing.
//!
//! A stale read is not a lost write, so `w` is not reported if its value, or a descendant of that value, is observed at
//! the time of the proof or later. Keys with repeated values, and values that were never written, are left to the
//! linearizability check. The lost-write check takes O(n log n) time per key.
//!
//! A write that is overwritten before anyone sees it may still have been stored. [`LossEvidence`] rules that out.

mod loss_evidence;
mod value_lineage;

pub use loss_evidence::LossEvidence;

use super::{Certificate, CheckName, Finding, OperationNames, Seconds, Violation};
use crate::history::{History, Operation};
use schism_trace::kv::{Key, Op};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use tiny_sort::stable::sort_by_key;
use value_lineage::{ValueFamilies, effective_end, may_write};

/// Returns a violation for each write that is missing from `history`. Report it only if [`LossEvidence::proves_loss`].
///
/// A rollback also loses the writes that had already been overwritten. They say least about it, so they come last. The
/// others are in the order of their proofs.
pub fn check(history: &History, names: OperationNames) -> Vec<Violation> {
    let mut keys: BTreeMap<Key, Vec<&Operation>> = BTreeMap::new();
    for operation in &history.operations {
        keys.entry(operation.key()).or_default().push(operation);
    }

    let mut lost: Vec<LostWrite> = keys
        .into_values()
        .flat_map(|operations| find_lost_writes(&operations, names))
        .collect();
    sort_by_key(&mut lost, |lost| {
        (lost.is_overwritten, lost.proof.start, Reverse(lost.write.end))
    });
    lost.into_iter().map(violation).collect()
}

/// Returns the lost writes among the operations on one key, each with the earliest operation that proves the loss.
fn find_lost_writes(operations: &[&Operation], names: OperationNames) -> Vec<LostWrite> {
    let Some(families) = ValueFamilies::new(operations) else {
        return Vec::new();
    };

    // The sort is stable, which orders the writes of the warm-up. They all end at time 0.
    let mut writes = operations.to_vec();
    writes.retain(|operation| operation.is_acknowledged_write());
    sort_by_key(&mut writes, |write| write.end);

    let mut lost = Vec::new();
    for (index, write) in writes.iter().enumerate().rev() {
        if let Some(proof) = families.proof_of_loss(write) {
            lost.push(LostWrite {
                write: (*write).clone(),
                proof: proof.clone(),
                is_overwritten: writes.get(index + 1).is_some_and(|next| next.end < proof.start),
                may_be_overwritten: operations.iter().any(|other| may_write_between(other, write, proof)),
                names,
            });
        }
    }
    lost
}

/// Returns `true` if `other` is a third operation that may have changed the key after `write` and before `proof`.
fn may_write_between(other: &Operation, write: &Operation, proof: &Operation) -> bool {
    let is_third = other.id != write.id && other.id != proof.id;
    is_third && may_write(other) && other.start <= proof.end && effective_end(other) >= write.start
}

fn violation(finding: LostWrite) -> Violation {
    let LostWrite { write, proof, .. } = &finding;
    let acknowledgers = [write, proof].map(|operation| operation.acknowledger());
    let certificate = Certificate {
        operations: vec![write.id, proof.id],
        nodes: acknowledgers.iter().flatten().map(|by| by.node).collect(),
        terms: acknowledgers.iter().flatten().map(|by| by.term).collect(),
        at: Some(proof.end),
        finding: finding.into(),
        ..Certificate::default()
    };
    Violation {
        check: CheckName::LostWrite,
        certificate,
    }
}

/// An acknowledged write, and the operation that proves its loss.
#[derive(Debug, thiserror::Error)]
#[error(
    "client {}'s {}, acknowledged{} at {}, was lost: client {} {}{} at {}{}",
    .write.client,
    .names.format(.write.op),
    format_acknowledger(.write, "by"),
    Seconds(.write.end),
    .proof.client,
    format_observation(.proof),
    format_acknowledger(.proof, "at"),
    Seconds(.proof.end),
    if *.may_be_overwritten { ", which cannot follow that write" } else { " although nothing overwrote it" }
)]
struct LostWrite {
    write: Operation,
    proof: Operation,
    /// Whether another write to the key was acknowledged between the two.
    is_overwritten: bool,
    /// Whether another write may have taken effect between the two, even one that is concurrent or was not acknowledged.
    may_be_overwritten: bool,
    names: OperationNames,
}

impl Finding for LostWrite {}

fn format_acknowledger(operation: &Operation, preposition: &str) -> String {
    match operation.acknowledger() {
        Some(by) => format!(" {preposition} {}", by.node),
        None => String::new(),
    }
}

fn format_observation(proof: &Operation) -> String {
    let found = proof
        .observed_value()
        .flatten()
        .map_or("nothing".to_owned(), |value| value.to_string());
    match proof.op {
        Op::Get { .. } => format!("read {found}"),
        _ => format!("found {found} with a cas"),
    }
}

#[cfg(test)]
mod tests;
