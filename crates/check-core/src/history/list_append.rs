//! List-append transactions and the consistency levels that a transactional store can promise.
//!
//! A transaction is a sequence of micro-operations, each of which reads a whole list or appends to one.

use schism_trace::kv::{Key, Op, Value};
use schism_trace::rng;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The number of values reserved for each operation. An appended value is the operation number followed by one digit,
/// which makes its origin easy to see.
const VALUES_PER_OPERATION: u64 = 10;

/// A micro-operation: one step of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MicroOp {
    /// Reads the list stored at a key.
    Read {
        /// The key to read.
        key: Key,
        /// The list that was read. Empty until the transaction completes.
        list: Vec<Value>,
    },
    /// Appends a value to the list stored at a key.
    Append {
        /// The key to append to.
        key: Key,
        /// The value, which is unique among the appends to this key.
        value: Value,
    },
}

impl MicroOp {
    /// Creates a read that has no result yet.
    pub fn read(key: Key) -> MicroOp {
        MicroOp::Read { key, list: Vec::new() }
    }

    /// Returns the key that this micro-operation accesses.
    pub fn key(&self) -> Key {
        match *self {
            MicroOp::Read { key, .. } | MicroOp::Append { key, .. } => key,
        }
    }

    /// Returns `true` if this is an append.
    pub fn is_append(&self) -> bool {
        matches!(self, MicroOp::Append { .. })
    }
}

/// Derives a transaction from a scripted key-value operation.
///
/// A get becomes a read-only transaction, and a put becomes a transaction that appends. A cas or delete becomes a read
/// followed by an append.
///
/// The transaction accesses the operation's key and possibly a lower-numbered key, so it stays within the keys of the
/// workload script. Random choices depend only on the operation ID `operation`, so they do not change during shrinking.
pub fn derive_transaction(op: &Op, operation: u32) -> Vec<MicroOp> {
    let hash = rng::hash_bytes(u64::from(operation), b"transaction");
    let key = op.key();
    let other = Key((hash >> 8) as u32 % (key.0 + 1));
    let first = u64::from(operation) * VALUES_PER_OPERATION;
    let append = |key: Key, count: u64| MicroOp::Append { key, value: first + count };
    match (op, hash % 4) {
        (Op::Get { .. }, 0 | 1) => vec![MicroOp::read(key)],
        (Op::Get { .. }, _) => vec![MicroOp::read(key), MicroOp::read(other)],
        (Op::Put { .. }, 0) => vec![append(key, 0)],
        (Op::Put { .. }, 1) => vec![append(key, 0), append(other, 1)],
        (Op::Put { .. }, 2) => vec![append(key, 0), MicroOp::read(other)],
        (Op::Put { .. }, _) => vec![append(key, 0), append(key, 1), MicroOp::read(key)],
        (Op::Cas { .. }, 0 | 1) => vec![MicroOp::read(key), append(key, 0)],
        (Op::Cas { .. } | Op::Delete { .. }, _) => vec![MicroOp::read(other), append(key, 0)],
    }
}

/// A transactional consistency level, from weakest to strongest. Each level implies the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case")]
pub enum ConsistencyLevel {
    /// Writes are totally ordered across transactions (Adya's PL-1).
    ReadUncommitted,
    /// Transactions read no aborted or intermediate writes (Adya's PL-2).
    ReadCommitted,
    /// Each transaction reads from a consistent snapshot, and no update is lost.
    SnapshotIsolation,
    /// Transactions appear to execute in some serial order (Adya's PL-3).
    Serializable,
    /// Transactions appear to execute in a serial order that respects real time.
    #[default]
    StrictSerializable,
}

impl fmt::Display for ConsistencyLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn appended_values_are_unique_and_all_shapes_occur() {
        let (mut values, mut shapes) = (BTreeSet::new(), BTreeSet::new());
        for operation in 0..400 {
            let key = Key(operation % 3);
            let ops = [
                Op::Get { key },
                Op::Put { key, value: 1 },
                Op::Delete { key },
                Op::Cas { key, expected: None, new: 2 },
            ];
            let op = ops[operation as usize / 3 % 4];
            let micro_ops = derive_transaction(&op, operation);
            assert_eq!(micro_ops, derive_transaction(&op, operation));
            assert!(micro_ops.iter().all(|micro_op| micro_op.key() <= key));
            assert_eq!(micro_ops.iter().any(MicroOp::is_append), op.is_write());
            shapes.insert(
                micro_ops.iter().map(|micro_op| (micro_op.is_append(), micro_op.key() == key)).collect::<Vec<_>>(),
            );
            for micro_op in micro_ops {
                if let MicroOp::Append { value, .. } = micro_op {
                    assert!(values.insert(value), "{value} was appended twice");
                }
            }
        }
        assert!(shapes.len() >= 8, "{shapes:?}");
    }
}
