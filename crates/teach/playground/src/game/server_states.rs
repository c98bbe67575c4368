//! The role and the sales of each server, read from the events of a run in progress.

use super::purchase_ledger::SeatRequest;
use schism_run::cluster_state::NodeState;
use schism_trace::kv::RequestId;
use schism_trace::{Event, EventKind, HostId};
use std::collections::BTreeMap;

/// The purchase that takes a seat according to one server. Later requests for that seat have no effect.
#[derive(Clone, Copy)]
pub(crate) struct StoredSale {
    pub request: SeatRequest,
    /// The index in the Raft log. Dual-primary has no log.
    index: Option<u64>,
}

/// A server of the simulated store.
pub struct Server {
    pub(crate) host: HostId,
    pub(crate) name: String,
    /// The index of the server's site.
    pub side: usize,
    pub node: NodeState,
    /// The sale of each seat.
    pub(crate) sales: BTreeMap<u32, StoredSale>,
    /// The last sale that was removed from the log or overwritten.
    pub last_deleted: Option<SeatRequest>,
}

impl Server {
    pub(crate) fn new(host: HostId, name: &str, side: usize) -> Server {
        Server {
            host,
            name: name.to_owned(),
            side,
            node: NodeState::default(),
            sales: BTreeMap::new(),
            last_deleted: None,
        }
    }

    pub(crate) fn is_committed(&self, sale: &StoredSale) -> bool {
        sale.index.is_none_or(|index| index <= self.node.last_commit_index)
    }

    pub fn stores(&self, request: SeatRequest) -> bool {
        self.sales
            .get(&request.seat)
            .is_some_and(|sale| sale.request == request)
    }

    fn apply(&mut self, event: EventKind, purchases: &BTreeMap<RequestId, SeatRequest>) {
        self.node.apply(&event);

        match event {
            EventKind::Append {
                at,
                command: Some(request_id),
                ..
            } => {
                let Some(&request) = purchases.get(&request_id) else {
                    return;
                };
                let index = Some(at.index);
                self.sales.entry(request.seat).or_insert(StoredSale { request, index });
            }
            EventKind::Truncate { from } => {
                for (_, sale) in self.sales.extract_if(.., |_, sale| sale.index >= Some(from)) {
                    self.last_deleted = Some(sale.request);
                }
            }
            EventKind::Apply {
                request_id,
                entry: None,
                ..
            } => {
                let Some(&request) = purchases.get(&request_id) else {
                    return;
                };
                if let Some(overwritten) = self.sales.insert(request.seat, StoredSale { request, index: None }) {
                    self.last_deleted = Some(overwritten.request);
                }
            }
            _ => {}
        }
    }
}

/// A position in the events of a run.
#[derive(Default)]
pub(crate) struct EventReader {
    pub events_read: usize,
    purchases: BTreeMap<RequestId, SeatRequest>,
}

impl EventReader {
    /// Applies the next `events` to `servers`. `orders` holds the purchases by operation ID.
    pub(crate) fn read(&mut self, events: &[Event], orders: &BTreeMap<u64, SeatRequest>, servers: &mut [Server]) {
        self.events_read += events.len();

        for event in events {
            if let EventKind::Invoke {
                operation, request_id, ..
            } = event.kind
                && let Some(order) = orders.get(&operation.into())
            {
                self.purchases.insert(request_id, *order);
            }
            if let Some(server) = servers.iter_mut().find(|server| server.host == event.host) {
                server.apply(event.kind, &self.purchases);
            }
        }
    }
}
