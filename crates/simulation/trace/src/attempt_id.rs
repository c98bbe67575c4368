//! Identifiers for attempts of client operations.

/// The identifier of one attempt of an operation.
///
/// Message faults use it to identify a message on a client link independently of other traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttemptId {
    /// The operation ID in the history, starting at 1.
    pub operation: u32,
    /// The number of earlier attempts of the same operation.
    pub attempt: u32,
}

impl AttemptId {
    /// Packs the ID into a message number. The result is greater than the number of any message between nodes, so the
    /// two kinds never collide.
    pub fn to_message_number(self) -> u64 {
        u64::from(self.operation) << 32 | u64::from(self.attempt)
    }

    /// Unpacks a message number. Returns `None` if it belongs to a message between nodes.
    pub fn from_message_number(number: u64) -> Option<AttemptId> {
        let operation = (number >> 32) as u32;
        let attempt = number as u32;
        (operation > 0).then_some(AttemptId { operation, attempt })
    }
}
