//! The open RPC connections of a run, and the processes that accept new ones.

use super::link_model::ConnectionId;
use litemap::LiteMap;
use schism_trace::HostId;
use std::collections::BTreeMap;

/// The open connections and serving processes of a run.
#[derive(Default)]
pub(crate) struct ConnectionTable {
    last_id: u64,
    pub open: BTreeMap<ConnectionId, Endpoints>,
    /// The serving process of each host, identified by a run-wide serial number.
    pub serving: LiteMap<HostId, u64>,
    last_process: u64,
}

/// The two endpoints of a connection.
pub(crate) struct Endpoints {
    /// The host that opened the connection.
    pub caller: HostId,
    /// The host that accepted the connection.
    pub server: HostId,
}

impl ConnectionTable {
    /// Registers a new process on `host` that accepts connections.
    pub(crate) fn register_process(&mut self, host: HostId) {
        self.last_process += 1;
        self.serving.insert(host, self.last_process);
    }

    /// Allocates a connection ID.
    pub(crate) fn next_id(&mut self) -> ConnectionId {
        self.last_id += 1;
        ConnectionId(self.last_id)
    }

    /// Unregisters the crashed process of `host`, and removes and returns its connections.
    pub(crate) fn remove_host(&mut self, host: HostId) -> Vec<(ConnectionId, Endpoints)> {
        self.serving.remove(&host);
        self.open
            .extract_if(.., |_, endpoints| endpoints.caller == host || endpoints.server == host)
            .collect()
    }
}
