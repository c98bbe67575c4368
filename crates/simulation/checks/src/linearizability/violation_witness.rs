//! Witnesses: small, sound and manually checkable proofs that no linearization exists.

use schism_trace::kv::Key;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use tiny_sort::stable::sort;

/// A proof that the operations on one key are not linearizable.
///
/// [`super::verify::verify_witness`] confirms the proof from the listed operations alone. Removing any of them may
/// invalidate it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// The key that is not linearizable.
    pub key: Key,
    /// The IDs of all operations in the proof, in order of invocation.
    pub operations: Vec<u32>,
    /// The machine-readable proof.
    pub reason: WitnessReason,
    /// A one-sentence, human-readable explanation.
    pub explanation: String,
    /// The time at which the violation became certain. This is the time of the last response in the proof.
    #[serde(rename = "at_ns")]
    pub at: ScenarioTime,
}

/// The lifetime of a chain of writes, in which each cas replaced the value of the previous write.
///
/// Two operations bound the lifetime. If the chain must be live for an interval (a forward zone), `first_completed`
/// completed before `last_invoked` was invoked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainLifetime {
    /// The writes of the chain, in order, between the values of `first_completed` and `last_invoked`.
    pub writes: Vec<u32>,
    /// The operation that completed first, or `None` for the initial absence.
    pub first_completed: Option<u32>,
    /// The operation that was invoked last, or `None` for the initial absence.
    pub last_invoked: Option<u32>,
}

/// A read that found the key absent, and a chain of writes that precedes the read. A delete must take effect between
/// the two.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequiredDelete {
    /// The read of absence.
    pub read: u32,
    /// The chain that the delete must follow.
    pub after: ChainLifetime,
}

/// The reason that no linearization exists. All numbers are operation IDs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WitnessReason {
    /// No state explains an operation's response.
    Impossible {
        /// The operation with the impossible response.
        operation: u32,
    },
    /// An operation observed a value that was never written.
    NeverWritten {
        /// The operation that observed the value.
        operation: u32,
    },
    /// Two cas operations both replaced the same value.
    Fork {
        /// The write of the value, or `None` for the initial absence.
        writer: Option<u32>,
        /// The two cas operations.
        cas: [u32; 2],
    },
    /// The cas operations form a cycle: each replaced the value written by the previous one.
    Circular {
        /// The operations in the cycle.
        cas: Vec<u32>,
    },
    /// The values written and observed imply that `later` took effect after `earlier`, but `later` completed before
    /// `earlier` was invoked.
    OutOfOrder {
        /// The operation that completed too early.
        later: u32,
        /// The operation that was invoked too late.
        earlier: u32,
        /// The writes that connect the two, in chain order.
        writes: Vec<u32>,
    },
    /// Two chains would have to be live at the same time.
    Overlap {
        /// The first chain.
        first: ChainLifetime,
        /// The second chain.
        second: ChainLifetime,
    },
    /// A delete, or a read that found the key absent, ran entirely within a period in which the key must have held a
    /// value.
    WithinLifetime {
        /// The chain that was live.
        lifetime: ChainLifetime,
        /// The delete or read of absence.
        operation: u32,
    },
    /// Several reads found the key absent. Each requires a separate delete, but too few deletes are available.
    TooFewDeletes {
        /// The reads that need a delete.
        needs: Vec<RequiredDelete>,
        /// Every delete that could serve one of the reads.
        deletes: Vec<u32>,
        /// The lifetimes during which no delete or read of absence can take effect.
        lifetimes: Vec<ChainLifetime>,
    },
    /// An exhaustive search found no linearization. Operations still in flight at `until` are treated as
    /// indeterminate.
    NoLinearization {
        /// The operations that were searched.
        operations: Vec<u32>,
        /// The read at which the proof starts, or `None` if the proof starts at the beginning of the history.
        ///
        /// The read reveals the key's value at its linearization point, so earlier operations are irrelevant.
        /// Operations concurrent with the read may have preceded it.
        since: Option<u32>,
        /// The operation without whose response the others are linearizable, if known.
        breaking_operation: Option<u32>,
        /// The time up to which the history was examined.
        #[serde(rename = "until_ns")]
        until: ScenarioTime,
    },
}

/// A [`WitnessReason`] whose numbers are indices into the operations of one key rather than operation IDs.
pub(super) type Conflict = WitnessReason;

impl ChainLifetime {
    fn map_operations(self, map: &impl Fn(u32) -> u32) -> ChainLifetime {
        ChainLifetime {
            writes: self.writes.into_iter().map(map).collect(),
            first_completed: self.first_completed.map(map),
            last_invoked: self.last_invoked.map(map),
        }
    }

    fn operations(&self) -> impl Iterator<Item = u32> + '_ {
        self.writes
            .iter()
            .copied()
            .chain(self.first_completed)
            .chain(self.last_invoked)
    }
}

impl WitnessReason {
    /// Applies `map` to every operation that the proof refers to.
    pub(super) fn map_operations(self, map: &impl Fn(u32) -> u32) -> WitnessReason {
        let map_all = |operations: Vec<u32>| -> Vec<u32> { operations.into_iter().map(map).collect() };

        match self {
            WitnessReason::Impossible { operation } => WitnessReason::Impossible {
                operation: map(operation),
            },
            WitnessReason::NeverWritten { operation } => WitnessReason::NeverWritten {
                operation: map(operation),
            },
            WitnessReason::Fork { writer, cas } => WitnessReason::Fork {
                writer: writer.map(map),
                cas: cas.map(map),
            },
            WitnessReason::Circular { cas } => WitnessReason::Circular { cas: map_all(cas) },
            WitnessReason::OutOfOrder { later, earlier, writes } => WitnessReason::OutOfOrder {
                later: map(later),
                earlier: map(earlier),
                writes: map_all(writes),
            },
            WitnessReason::Overlap { first, second } => WitnessReason::Overlap {
                first: first.map_operations(map),
                second: second.map_operations(map),
            },
            WitnessReason::WithinLifetime { lifetime, operation } => WitnessReason::WithinLifetime {
                lifetime: lifetime.map_operations(map),
                operation: map(operation),
            },
            WitnessReason::TooFewDeletes {
                needs,
                deletes,
                lifetimes,
            } => WitnessReason::TooFewDeletes {
                needs: needs
                    .into_iter()
                    .map(|need| RequiredDelete {
                        read: map(need.read),
                        after: need.after.map_operations(map),
                    })
                    .collect(),
                deletes: map_all(deletes),
                lifetimes: lifetimes
                    .into_iter()
                    .map(|lifetime| lifetime.map_operations(map))
                    .collect(),
            },
            WitnessReason::NoLinearization {
                operations,
                since,
                breaking_operation,
                until,
            } => WitnessReason::NoLinearization {
                operations: map_all(operations),
                since: since.map(map),
                breaking_operation: breaking_operation.map(map),
                until,
            },
        }
    }

    /// Returns the operations that are needed to follow the proof, starting with the one that breaks linearizability.
    pub fn essential_operations(&self) -> Vec<u32> {
        let ends = |lifetime: &ChainLifetime| lifetime.last_invoked.into_iter().chain(lifetime.first_completed);

        match self {
            WitnessReason::Impossible { operation } | WitnessReason::NeverWritten { operation } => vec![*operation],
            WitnessReason::Fork { writer, cas } => cas.iter().chain(writer).copied().collect(),
            WitnessReason::Circular { cas } => cas.clone(),
            WitnessReason::OutOfOrder { later, earlier, .. } => vec![*earlier, *later],
            WitnessReason::Overlap { first, second } => ends(first).chain(ends(second)).collect(),
            WitnessReason::WithinLifetime { lifetime, operation } => {
                std::iter::once(*operation).chain(ends(lifetime)).collect()
            }
            WitnessReason::TooFewDeletes { needs, deletes, .. } => {
                let reads = needs.iter().map(|need| need.read);
                let chains = needs.iter().flat_map(|need| ends(&need.after));
                reads.chain(chains).chain(deletes.iter().copied()).collect()
            }
            WitnessReason::NoLinearization {
                since,
                breaking_operation,
                ..
            } => breaking_operation.iter().chain(since).copied().collect(),
        }
    }

    /// Returns every operation that the proof refers to, in ascending order.
    pub fn operations(&self) -> Vec<u32> {
        let mut all: Vec<u32> = match self {
            WitnessReason::Impossible { operation } | WitnessReason::NeverWritten { operation } => vec![*operation],
            WitnessReason::Fork { writer, cas } => writer.iter().chain(cas).copied().collect(),
            WitnessReason::Circular { cas } => cas.clone(),
            WitnessReason::OutOfOrder { later, earlier, writes } => {
                writes.iter().copied().chain([*later, *earlier]).collect()
            }
            WitnessReason::Overlap { first, second } => first.operations().chain(second.operations()).collect(),
            WitnessReason::WithinLifetime { lifetime, operation } => {
                lifetime.operations().chain([*operation]).collect()
            }
            WitnessReason::TooFewDeletes {
                needs,
                deletes,
                lifetimes,
            } => {
                let needs = needs.iter().flat_map(|need| need.after.operations().chain([need.read]));
                needs
                    .chain(deletes.iter().copied())
                    .chain(lifetimes.iter().flat_map(ChainLifetime::operations))
                    .collect()
            }
            WitnessReason::NoLinearization { operations, .. } => operations.clone(),
        };

        sort(&mut all);
        all.dedup();
        all
    }
}
