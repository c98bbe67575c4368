//! The clients' load, as plain data.

use crate::scenario::{ScriptedOp, bounds};

/// More than a sale may have.
const SALES: u32 = bounds::OPERATIONS + 1;

/// What the clients of a run do, and how long they wait for answers.
#[derive(Debug, Clone)]
pub struct Load {
    /// How many clients live at each site, by site.
    pub clients: Vec<u16>,
    /// The operations that they request, in order of planned time.
    pub script: Vec<ScriptedOp>,
    /// How many keys there are; final reads cover `0..keys`.
    pub keys: u32,
    /// Whether clients learn of an operation when it is due and not before, and each key is written once (a sale).
    pub sale: bool,
    /// How long a client waits for one attempt, in milliseconds.
    pub attempt_timeout_ms: u64,
    /// How long a client tries one operation in all, in milliseconds.
    pub operation_timeout_ms: u64,
    /// The longest pause between two reads of a client on a primary's own machine, in milliseconds; `None`: there are no such
    /// clients.
    pub primary_reads_ms: Option<u64>,
    /// How long after the faults all clients must have been served and replicas be equal, in milliseconds.
    pub recovery_ms: u64,
}

impl Load {
    /// How many clients there are.
    pub(crate) fn client_count(&self) -> u32 {
        self.clients.iter().map(|count| u32::from(*count)).sum()
    }

    /// The number of a site's first client.
    pub(super) fn first_client(&self, site: usize) -> u32 {
        self.clients[..site].iter().map(|count| u32::from(*count)).sum()
    }

    /// The least number of operations that clients request: besides the script, each client has a closing get and put.
    pub(super) fn operations(&self) -> usize {
        if self.sale {
            // How many will come is not known.
            return SALES as usize;
        }
        self.script.len() + 2 * self.client_count() as usize
    }

    /// Every id from this one on is free for operations outside the script.
    pub(super) fn first_free_id(&self) -> u32 {
        if self.sale { SALES } else { self.script.iter().map(|op| op.id + 1).max().unwrap_or(0) }
    }
}
