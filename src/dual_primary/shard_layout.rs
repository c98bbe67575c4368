//! The shards of the key space, the order in which nodes take over each shard, and the claims that record which node
//! holds a shard.

use crate::host::NodeNumber;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The configuration of a cluster, which must be the same on every node.
#[derive(Debug, Clone)]
pub struct Config {
    /// The sites. Replication is synchronous within each, and asynchronous between them.
    pub sites: Vec<Site>,
    /// The interval between heartbeats.
    pub heartbeat: Duration,
    /// The time without contact after which a node is presumed to have crashed.
    pub takeover_after: Duration,
}

/// A group of nodes, such as those of a data centre.
#[derive(Debug, Clone)]
pub struct Site {
    /// The nodes, in the order in which they take over.
    pub nodes: Vec<NodeNumber>,
    /// The shards that they may hold.
    pub role: SiteRole,
}

/// The shards that the nodes of a site may hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SiteRole {
    /// A shard of their own, and those of other sites that are silent.
    Home,
    /// Only those of other sites that are silent.
    Standby,
    /// None.
    Witness,
}

/// The assignment of shards to sites and nodes.
#[derive(Debug)]
pub struct ShardLayout {
    /// The nodes of each site that may hold shards, with home sites before standbys.
    holders: Vec<Vec<NodeNumber>>,
    /// The number of home sites.
    homes: usize,
    /// The site of every node, witnesses included.
    sites: BTreeMap<NodeNumber, usize>,
    pub(super) heartbeat: Duration,
    pub(super) takeover_after: Duration,
}

impl ShardLayout {
    /// Creates the layout for `config`.
    ///
    /// # Panics
    /// Panics if there is no home site.
    pub fn new(config: &Config) -> ShardLayout {
        let mut sites = BTreeMap::new();
        for (index, site) in config.sites.iter().enumerate() {
            for node in &site.nodes {
                sites.insert(*node, index);
            }
        }

        // Any site with nodes can hold shards, except a witness. Those that are not standbys are the home sites.
        let holders = config
            .sites
            .iter()
            .filter(|site| site.role != SiteRole::Witness && !site.nodes.is_empty());
        let (standbys, homes): (Vec<_>, Vec<_>) = holders.partition(|site| site.role == SiteRole::Standby);
        assert!(
            !homes.is_empty(),
            "expected at least one site that has nodes and is neither a witness nor a standby"
        );

        ShardLayout {
            holders: homes.iter().chain(&standbys).map(|site| site.nodes.clone()).collect(),
            homes: homes.len(),
            sites,
            heartbeat: config.heartbeat,
            takeover_after: config.takeover_after,
        }
    }

    /// Returns all shards. There is one per home site.
    pub(crate) fn shards(&self) -> impl Iterator<Item = u16> + use<> {
        0..self.homes as u16
    }

    /// Returns the shard of `key`: the remainder of dividing it, as a big-endian number, by the number of shards.
    pub fn shard_for_key(&self, key: &[u8]) -> u16 {
        let append_digit = |remainder: usize, byte: &u8| (remainder * 256 + usize::from(*byte)) % self.homes;
        key.iter().fold(0, append_digit) as u16
    }

    /// Returns the nodes that may hold the given shard, in order of preference. The nodes of the shard's home site come
    /// first, followed by those of the other sites in cyclic order. Witness nodes are excluded.
    pub(crate) fn succession_order(&self, shard: u16) -> impl Iterator<Item = NodeNumber> + '_ {
        let count = self.holders.len();
        (0..count).flat_map(move |offset| self.holders[(usize::from(shard) + offset) % count].iter().copied())
    }

    /// Returns `true` if `node` belongs to a witness site.
    pub(crate) fn is_witness(&self, node: NodeNumber) -> bool {
        !self.holders.iter().flatten().any(|holder| *holder == node)
    }

    /// Returns all nodes except `node`.
    pub(crate) fn peers(&self, node: NodeNumber) -> impl Iterator<Item = NodeNumber> + '_ {
        self.sites.keys().copied().filter(move |peer| *peer != node)
    }

    /// Returns `true` if two nodes are in the same site, and therefore replicate synchronously.
    pub(crate) fn are_neighbours(&self, a: NodeNumber, b: NodeNumber) -> bool {
        self.sites.get(&a) == self.sites.get(&b)
    }
}

/// A claim that a node holds a shard in a given term. The greater claim wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Claim {
    /// The number of times that the shard has changed holder.
    pub term: u64,
    /// The node that serves the shard.
    pub holder: NodeNumber,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a layout of two sites and a witness, in which the first site has the role `first`.
    fn layout(first: SiteRole) -> ShardLayout {
        let site = |role, nodes: &[u16]| Site {
            nodes: nodes.iter().copied().map(NodeNumber).collect(),
            role,
        };

        ShardLayout::new(&Config {
            sites: vec![
                site(first, &[1, 2]),
                site(SiteRole::Witness, &[5]),
                site(SiteRole::Home, &[3, 4]),
            ],
            heartbeat: Duration::from_millis(1),
            takeover_after: Duration::from_millis(1),
        })
    }

    #[test]
    fn succession_order_starts_at_home_and_skips_witnesses() {
        let layout = layout(SiteRole::Home);
        let order = |shard| layout.succession_order(shard).map(|node| node.0).collect::<Vec<_>>();

        assert_eq!(order(0), [1, 2, 3, 4]);
        assert_eq!(order(1), [3, 4, 1, 2]);
        assert_eq!(layout.shard_for_key(&[1, 7]), 1);

        assert!(layout.are_neighbours(NodeNumber(3), NodeNumber(4)));
        assert!(!layout.are_neighbours(NodeNumber(5), NodeNumber(4)));

        assert_eq!(layout.peers(NodeNumber(5)).count(), 4);
        assert!(layout.is_witness(NodeNumber(5)));
        assert!(!layout.is_witness(NodeNumber(4)));
    }

    #[test]
    fn standby_has_no_shard_but_can_take_over() {
        let layout = layout(SiteRole::Standby);
        assert_eq!(layout.shards().count(), 1);
        assert_eq!(
            layout.succession_order(0).map(|node| node.0).collect::<Vec<_>>(),
            [3, 4, 1, 2]
        );
        assert!(!layout.is_witness(NodeNumber(1)));
    }
}
