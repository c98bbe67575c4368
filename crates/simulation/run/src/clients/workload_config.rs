//! The configuration and script of the clients.

use crate::systems::SystemProperties;
use schism_scenario::{ScriptedOp, size_limits};
use std::time::Duration;

/// An exclusive upper bound on the number of operations in a sale.
const SALE_OPERATIONS_END: u32 = size_limits::MAX_OPERATIONS + 1;

/// The configuration of the clients in a run: their number, script and timeouts.
#[derive(Debug, Clone)]
pub struct ClientLoadConfig {
    /// The number of clients at each site.
    pub clients: Vec<u16>,
    /// The operations, ordered by scheduled time.
    pub script: Vec<ScriptedOp>,
    /// The number of keys. The final reads cover `0..keys`.
    pub keys: u32,
    /// Whether the workload is a ticket sale. In a ticket sale, each key is written once, and a client receives each
    /// operation only when that operation is due.
    pub is_ticket_sale: bool,
    /// Whether the clients keep sending writes to every node that they can reach.
    pub is_balanced: bool,
    /// The longest election timeout, or the time that the system takes to replace its leader if that is longer.
    pub election_time: Duration,
    /// The timeout for a single attempt.
    pub attempt_timeout: Duration,
    /// The timeout for an operation, including retries.
    pub operation_timeout: Duration,
    /// The duration of an attempt beyond which a refused write is not retried.
    pub late_refusal: Option<Duration>,
    /// The maximum interval between reads by the stale-read probe, which runs on the leader's host. `None` disables the
    /// probe.
    pub leader_read_interval: Option<Duration>,
    /// The time that the system takes to replace its leader, if the scenario says. It limits the back-off between
    /// retries.
    pub failover: Option<Duration>,
    /// The time after the last fault within which all clients must be served and all replicas must converge.
    pub recovery: Duration,
}

impl ClientLoadConfig {
    /// Returns the longest election timeout or failover of a system with `properties`. The load balancer sends a write to
    /// each node that has had none for that long.
    pub(crate) fn longest_election(&self, properties: &SystemProperties) -> Duration {
        self.election_time.max(properties.election_timeout.unwrap_or_default())
    }

    pub(crate) fn client_count(&self) -> u32 {
        self.clients.iter().map(|count| u32::from(*count)).sum()
    }

    /// Returns the ID of the first client at `site`.
    pub(super) fn first_client_id(&self, site: usize) -> u32 {
        self.clients[..site].iter().map(|count| u32::from(*count)).sum()
    }

    /// Returns the minimum number of operations: the script, plus a final get and put per client.
    pub(super) fn expected_operations(&self) -> usize {
        if self.is_ticket_sale {
            // The number of purchases is not known in advance.
            return SALE_OPERATIONS_END as usize;
        }
        self.script.len() + 2 * self.client_count() as usize
    }

    /// Returns the first ID available for unscripted operations.
    pub(super) fn first_free_id(&self) -> u32 {
        if self.is_ticket_sale {
            SALE_OPERATIONS_END
        } else {
            self.script.iter().map(|op| op.id + 1).max().unwrap_or(0)
        }
    }
}
