//! The consistency models against which events from a file can be checked.

use crate::history::list_append::ConsistencyLevel;
use std::fmt;

/// A consistency model. [`NamedModel::consistency_models`](super::NamedModel::consistency_models) lists those that can
/// be decided for a data type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsistencyModel {
    /// Each operation takes effect at one instant between its invocation and its completion.
    Linearizable,
    /// Reads may be stale, but the final reads reflect every acknowledged update. A final read is the last operation of
    /// its process, and is invoked after all updates have been invoked and all acknowledgements have been received.
    Eventual,
    /// An isolation level of transactions.
    Isolation(ConsistencyLevel),
}

impl ConsistencyModel {
    /// Linearizability under both of its names. Strict serializability is the same property if every transaction is a
    /// single operation on one object (Herlihy and Wing 1990, section 3.3).
    pub const LINEARIZABLE: &[ConsistencyModel] = &[Self::Linearizable, Self::STRICT_SERIALIZABLE];
    /// The models of data types that replicas can update independently.
    pub(super) const LINEARIZABLE_OR_EVENTUAL: &[ConsistencyModel] =
        &[Self::Linearizable, Self::STRICT_SERIALIZABLE, Self::Eventual];
    pub(super) const STRICT_SERIALIZABLE: ConsistencyModel = Self::Isolation(ConsistencyLevel::StrictSerializable);

    /// Returns the verdict for a history that satisfies this model, such as `snapshot-isolated`.
    pub fn adjective(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Eventual => "eventually-consistent",
            Self::Isolation(ConsistencyLevel::SnapshotIsolation) => "snapshot-isolated",
            Self::Isolation(level) => level.into(),
        }
    }
}

impl fmt::Display for ConsistencyModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match *self {
            Self::Linearizable => "linearizable",
            Self::Eventual => "eventual",
            Self::Isolation(level) => level.into(),
        })
    }
}
