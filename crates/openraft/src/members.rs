//! Assigns the application's node IDs to hosts.
//!
//! A node with a new disk must be a new member (Raft dissertation, section 3.8), so each host has several IDs. The checks
//! order votes by host, as openraft orders them by ID, so the hosts get the IDs in ascending order.

use openraft::RaftTypeConfig;
use schism_sim::host::Host;
use schism_trace::HostId;
use std::collections::BTreeMap;

/// With ten, the IDs of `n2` are usually 20, 21 and so on.
const IDS_PER_HOST: usize = 10;
/// The lowest number from which the application makes an ID.
pub(crate) const FIRST_NUMBER: u64 = IDS_PER_HOST as u64;

/// Every member that a run may have, ordered by ID.
pub(crate) struct Members<C: RaftTypeConfig>(Vec<(C::NodeId, C::Node)>);

impl<C: RaftTypeConfig> Members<C> {
    /// Creates the members of so many `hosts`.
    pub(crate) fn new(hosts: usize, create: impl Fn(u64) -> (C::NodeId, C::Node)) -> Members<C> {
        let count = hosts * IDS_PER_HOST;
        let members: BTreeMap<_, _> = (FIRST_NUMBER..).take(count).map(create).collect();
        assert!(
            members.len() == count,
            "`Application::node` must return different IDs for different numbers"
        );

        Members(members.into_iter().collect())
    }

    /// Returns the first member of each host.
    pub(crate) fn founders(&self) -> BTreeMap<C::NodeId, C::Node> {
        self.0.iter().step_by(IDS_PER_HOST).cloned().collect()
    }

    /// Returns the member with the lowest ID.
    pub(crate) fn first(&self) -> &(C::NodeId, C::Node) {
        &self.0[0]
    }

    /// Returns the ID that belongs to the current disk of `host`, or `None` if the host has used all of its IDs.
    pub(crate) fn current_id(&self, host: &Host) -> Option<C::NodeId> {
        let own = self.0.chunks(IDS_PER_HOST).nth(host.id().index() - 1)?;
        let (id, _) = own.get(host.disk_wipe_count() as usize)?;
        Some(id.clone())
    }

    pub(crate) fn host(&self, id: &C::NodeId) -> HostId {
        HostId((self.position(id) / IDS_PER_HOST + 1) as u16)
    }

    pub(crate) fn node(&self, id: &C::NodeId) -> C::Node {
        let (_, node) = &self.0[self.position(id)];
        node.clone()
    }

    fn position(&self, id: &C::NodeId) -> usize {
        let found = self.0.binary_search_by_key(&id, |(known, _)| known);
        found.unwrap_or_else(|_| panic!("the storage has returned the node ID {id}, which no member has"))
    }
}
