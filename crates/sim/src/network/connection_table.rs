//! The open RPC connections of a run, and the processes that accept new ones.

use super::link_model::ConnectionId;
use crate::mutex::lock;
use schism_trace::HostId;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// The open connections and serving processes of a run.
#[derive(Default)]
pub(crate) struct ConnectionTable(Mutex<Table>);

#[derive(Default)]
struct Table {
    last_id: u64,
    open: BTreeMap<ConnectionId, Endpoints>,
    /// The serving process of each host, identified by a run-wide serial number.
    serving: BTreeMap<HostId, u64>,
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
    pub(crate) fn register_process(&self, host: HostId) {
        let mut table = lock(&self.0);
        table.last_process += 1;
        let process = table.last_process;
        table.serving.insert(host, process);
    }

    /// Allocates a connection ID.
    pub(crate) fn next_id(&self) -> ConnectionId {
        let mut table = lock(&self.0);
        table.last_id += 1;
        ConnectionId(table.last_id)
    }

    /// Returns the serial number of the process that serves on `host`, if any.
    pub(crate) fn serving_process(&self, host: HostId) -> Option<u64> {
        lock(&self.0).serving.get(&host).copied()
    }

    pub(crate) fn insert(&self, connection_id: ConnectionId, endpoints: Endpoints) {
        lock(&self.0).open.insert(connection_id, endpoints);
    }

    pub(crate) fn remove(&self, connection_id: ConnectionId) {
        lock(&self.0).open.remove(&connection_id);
    }

    /// Unregisters the crashed process of `host`, and removes and returns its connections.
    pub(crate) fn remove_host(&self, host: HostId) -> Vec<(ConnectionId, Endpoints)> {
        let mut table = lock(&self.0);
        table.serving.remove(&host);
        table.open.extract_if(.., |_, endpoints| endpoints.caller == host || endpoints.server == host).collect()
    }
}
