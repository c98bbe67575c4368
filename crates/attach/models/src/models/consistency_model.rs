//! The consistency models against which events from a file can be checked.

use std::fmt;

/// A consistency model. [`NamedModel::consistency_models`](super::NamedModel::consistency_models) lists those that can
/// be decided for a data type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsistencyModel {
    /// Each operation takes effect at one instant between its invocation and its completion.
    Linearizable,
    /// Reads may be stale, but the final reads agree and reflect every acknowledged update. A read is final if it is
    /// marked with `:final? true` or, in a history without such marks, if it follows a quiet period.
    Eventual,
}

impl ConsistencyModel {
    /// The models of data types that can be checked only for linearizability.
    pub const LINEARIZABLE: &[ConsistencyModel] = &[Self::Linearizable];
    /// The models of data types that replicas can update independently.
    pub(super) const LINEARIZABLE_OR_EVENTUAL: &[ConsistencyModel] = &[Self::Linearizable, Self::Eventual];

    /// Returns the verdict for a history that satisfies this model, such as `eventually-consistent`.
    pub fn adjective(self) -> &'static str {
        match self {
            Self::Linearizable => "linearizable",
            Self::Eventual => "eventually-consistent",
        }
    }
}

impl fmt::Display for ConsistencyModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match *self {
            Self::Linearizable => "linearizable",
            Self::Eventual => "eventual",
        })
    }
}
