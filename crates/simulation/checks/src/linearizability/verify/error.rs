//! The errors of the verifier.

use std::fmt;

/// The reason that a verdict could not be verified. Only [`VerifyError::Invalid`] is evidence against the verdict.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VerifyError {
    /// The certificate does not support the verdict.
    #[error(transparent)]
    Invalid(#[from] CertificateError),
    /// The verifier's budget ran out. The verdict may still be correct.
    #[error(transparent)]
    BudgetExhausted(TooManyOrders),
}

/// A witness that is too large for the verifier's exhaustive search.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct TooManyOrders {
    /// The formatted key of the witness, if a whole report was verified.
    pub key: Option<String>,
    /// The number of operations to order.
    pub operations: usize,
}

impl fmt::Display for TooManyOrders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TooManyOrders { key, operations } = self;
        if let Some(key) = key {
            write!(f, "{key}: ")?;
        }
        write!(f, "{operations} operations have too many orders to verify exhaustively")
    }
}

/// The reason that a linearization or a witness does not support its verdict. A `u32` is an operation ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "each variant is described by its message")]
pub enum CertificateError {
    #[error("{key}: {reason}")]
    OnKey { key: String, reason: Box<CertificateError> },
    #[error("there is no operation {0}")]
    UnknownOperation(u32),
    #[error("operation {0} is on another key, failed, or is listed twice")]
    IneligibleOperation(u32),

    // Linearizations.
    #[error("cannot verify a pass without a linearization")]
    MissingLinearization,
    #[error("operation {0} completed before one of its predecessors in the linearization was invoked")]
    OutOfOrder(u32),
    #[error("the response of operation {0} is illegal at its position in the linearization")]
    IllegalResponse(u32),
    #[error("operation {0} was acknowledged but is not listed")]
    UnlistedOperation(u32),

    // Witnesses of a precedence cycle.
    #[error("the operations of the witness do not contradict each other")]
    NoContradiction,

    // Witnesses of an exhaustive search.
    #[error("the witness starts at an operation that is not one of its reads")]
    StartIsNotARead,
    #[error("the read at which the witness starts does not report a value")]
    StartHasNoValue,
    #[error("operation {0} writes an observed value but is missing from the witness")]
    MissingWrite(u32),
    #[error("the operations of the witness are linearizable")]
    WitnessIsLinearizable,
    #[error("an order exists, but {claim}")]
    OrderExists { claim: String },

    // Witnesses of too few deletes.
    #[error("a chain that fits into a single point cannot exclude other operations")]
    EmptyLifetime,
    #[error("operation {0} did not read absence")]
    NotAReadOfAbsence(u32),
    #[error("a read of absence may precede the chain that it is claimed to follow")]
    ReadMayPrecedeChain,
    #[error("one delete could serve two of the reads")]
    SharedDelete,
    #[error("delete {0} can serve one of the reads but is missing from the witness")]
    MissingDelete(u32),
    #[error("{deletes} deletes can serve {reads} reads")]
    EnoughDeletes { deletes: usize, reads: usize },
    #[error("operation {0} is not in the witness, or may not have taken effect")]
    UnprovenOperation(u32),
    #[error("operation {0} writes no value")]
    NotAWrite(u32),
    #[error("operation {id} is not the only write of {value}")]
    RepeatedValue { id: u32, value: u64 },
    #[error("the writes of a chain are not linked by their values")]
    UnlinkedChain,
    #[error("the initial absence is not a chain on a key with deletes")]
    InitialAbsenceInChain,
    #[error("operation {0} is not part of its chain")]
    NotInChain(u32),
}

impl CertificateError {
    /// Adds the formatted key whose certificate is invalid.
    pub(super) fn with_key(self, key: String) -> CertificateError {
        let reason = Box::new(self);
        CertificateError::OnKey { key, reason }
    }
}
