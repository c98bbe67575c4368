//! The shards of the key space, the order in which nodes take over each shard, and the claims that record which node
//! holds a shard.

use schism_run::systems::Deployment;
use schism_trace::HostId;
use schism_trace::kv::Key;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The assignment of shards to sites and nodes.
#[derive(Debug)]
pub(crate) struct ShardLayout {
    /// The nodes of each site that may hold shards, with home sites before standbys.
    holders: Vec<Vec<HostId>>,
    /// The number of home sites.
    homes: usize,
    /// The site of every node, witnesses included.
    sites: BTreeMap<HostId, usize>,
    pub heartbeat: Duration,
    /// The time without contact after which a node is presumed to have crashed.
    pub takeover_after: Duration,
}

impl ShardLayout {
    /// Creates the layout for `deployment`.
    ///
    /// # Panics
    /// Panics if there is no home site.
    pub(crate) fn new(deployment: &Deployment) -> ShardLayout {
        let mut sites = BTreeMap::new();
        for (index, site) in deployment.sites.iter().enumerate() {
            for node in &site.nodes {
                sites.insert(*node, index);
            }
        }

        // Any site with nodes can hold shards, except a witness. Those that are not standbys are the home sites.
        let holders = deployment
            .sites
            .iter()
            .filter(|site| !site.witness && !site.nodes.is_empty());
        let (standbys, homes): (Vec<_>, Vec<_>) = holders.partition(|site| site.standby);
        assert!(
            !homes.is_empty(),
            "expected at least one site that has nodes and is neither a witness nor a standby"
        );

        ShardLayout {
            holders: homes.iter().chain(&standbys).map(|site| site.nodes.clone()).collect(),
            homes: homes.len(),
            sites,
            heartbeat: deployment.heartbeat,
            takeover_after: deployment.takeover_after,
        }
    }

    /// Returns all shards. There is one per home site.
    pub(crate) fn shards(&self) -> impl Iterator<Item = u16> + use<> {
        0..self.homes as u16
    }

    pub(crate) fn shard_for_key(&self, key: Key) -> u16 {
        (key.0 as usize % self.homes) as u16
    }

    /// Returns the nodes that may hold the given shard, in order of preference. The nodes of the shard's home site come
    /// first, followed by those of the other sites in cyclic order. Witness nodes are excluded.
    pub(crate) fn succession_order(&self, shard: u16) -> impl Iterator<Item = HostId> + '_ {
        let count = self.holders.len();
        (0..count).flat_map(move |offset| self.holders[(usize::from(shard) + offset) % count].iter().copied())
    }

    /// Returns `true` if `node` belongs to a witness site.
    pub(crate) fn is_witness(&self, node: HostId) -> bool {
        !self.holders.iter().flatten().any(|holder| *holder == node)
    }

    /// Returns all nodes except `node`.
    pub(crate) fn peers(&self, node: HostId) -> impl Iterator<Item = HostId> + '_ {
        self.sites.keys().copied().filter(move |peer| *peer != node)
    }

    /// Returns `true` if two nodes are in the same site, and therefore replicate synchronously.
    pub(crate) fn are_neighbours(&self, a: HostId, b: HostId) -> bool {
        self.sites.get(&a) == self.sites.get(&b)
    }
}

/// A claim that a node holds a shard in a given term. The greater claim wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// The number of times that the shard has changed holder.
    pub term: u64,
    /// The node that serves the shard.
    pub holder: HostId,
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_run::systems::SiteNodes;

    /// Returns a layout of two sites and a witness, in which the site named `standby`, if any, is a standby.
    fn layout(standby: &str) -> ShardLayout {
        let site = |name: &str, nodes: &[u16]| SiteNodes {
            name: name.to_owned(),
            nodes: nodes.iter().map(|node| HostId(*node)).collect(),
            witness: name == "witness",
            standby: name == standby,
        };

        ShardLayout::new(&Deployment {
            sites: vec![site("east", &[1, 2]), site("witness", &[5]), site("west", &[3, 4])],
            heartbeat: Duration::from_millis(1),
            election_timeout: (Duration::from_millis(1), Duration::from_millis(1)),
            takeover_after: Duration::from_millis(1),
            snapshot_entries: None,
            retained_entries: None,
            entries_per_message: None,
            pre_vote: None,
            max_sessions: None,
            journal_slack_bytes: None,
            storage_delay: Default::default(),
            bootstrap: Default::default(),
            disk_bytes: None,
        })
    }

    #[test]
    fn succession_order_starts_at_home_and_skips_witnesses() {
        let layout = layout("");
        let order = |shard| layout.succession_order(shard).map(|node| node.0).collect::<Vec<_>>();

        assert_eq!(order(0), [1, 2, 3, 4]);
        assert_eq!(order(1), [3, 4, 1, 2]);
        assert_eq!(layout.shard_for_key(Key(7)), 1);

        assert!(layout.are_neighbours(HostId(3), HostId(4)));
        assert!(!layout.are_neighbours(HostId(5), HostId(4)));

        assert_eq!(layout.peers(HostId(5)).count(), 4);
        assert!(layout.is_witness(HostId(5)));
        assert!(!layout.is_witness(HostId(4)));
    }

    #[test]
    fn standby_has_no_shard_but_can_take_over() {
        let layout = layout("east");
        assert_eq!(layout.shards().count(), 1);
        assert_eq!(
            layout.succession_order(0).map(|node| node.0).collect::<Vec<_>>(),
            [3, 4, 1, 2]
        );
        assert!(!layout.is_witness(HostId(1)));
    }
}
