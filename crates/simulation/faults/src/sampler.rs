//! Seeded sampling of fault parameters, within the topology and the ranges of the nemesis.

use super::nemesis_ranges::NemesisRanges;
use super::topology::{SiteHosts, Target, TargetRole, Topology};
use rand::Rng;
use rand::seq::SliceRandom;
use schism_trace::rng::{self, RngStream};
use schism_trace::{HostId, HostSet};
use std::time::Duration;

/// A seeded sampler for the targets and parameters of faults.
pub struct FaultParameterSampler<'a> {
    stream: RngStream,
    pub(super) topology: &'a Topology,
    /// The ranges from which parameters are sampled.
    pub ranges: &'a NemesisRanges,
}

impl<'a> FaultParameterSampler<'a> {
    /// Creates the main sampler of the nemesis for `seed`.
    pub fn new(topology: &'a Topology, ranges: &'a NemesisRanges, seed: u64) -> FaultParameterSampler<'a> {
        FaultParameterSampler::with_stream_name("nemesis", topology, ranges, seed)
    }

    /// Creates a sampler on the stream called `name`. Samplers with different names are independent.
    pub fn with_stream_name(
        name: &str,
        topology: &'a Topology,
        ranges: &'a NemesisRanges,
        seed: u64,
    ) -> FaultParameterSampler<'a> {
        FaultParameterSampler {
            stream: rng::stream(seed, name),
            topology,
            ranges,
        }
    }

    /// Samples uniformly from `from..=to`.
    pub fn uniform_between(&mut self, from: u64, to: u64) -> u64 {
        from + rng::scale_below(self.stream.next_u64(), to - from + 1)
    }

    /// Samples uniformly from an inclusive range.
    pub fn uniform_in(&mut self, [min, max]: [u64; 2]) -> u64 {
        self.uniform_between(min, max)
    }

    /// Samples a duration uniformly from an inclusive range of whole milliseconds.
    pub fn duration_in(&mut self, range_ms: [u64; 2]) -> Duration {
        Duration::from_millis(self.uniform_in(range_ms))
    }

    /// Samples from an inclusive range so that each power of two is equally likely.
    pub fn log_uniform_in(&mut self, [min, max]: [u64; 2]) -> u64 {
        let ratio = (max / min.max(1)).max(1);
        let doublings = self.uniform_between(0, u64::from(ratio.ilog2()));

        let from = min << doublings;
        let to = (from * 2).min(max).max(from);
        self.uniform_between(from, to).min(max)
    }

    /// Samples one of `items`, which must not be empty.
    pub fn choose<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.uniform_between(0, items.len() as u64 - 1) as usize]
    }

    /// Samples uniformly from `-max..=max`.
    pub(crate) fn symmetric(&mut self, max: u64) -> i64 {
        self.uniform_between(0, 2 * max) as i64 - max as i64
    }

    /// Returns `true` with probability 1/`n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.uniform_between(1, n) == 1
    }

    /// Returns `true` with a probability of `percent` in 100.
    pub(super) fn percent_chance(&mut self, percent: u64) -> bool {
        self.uniform_between(1, 100) <= percent
    }

    /// Shuffles a list.
    pub fn shuffle<T>(&mut self, list: &mut [T]) {
        list.shuffle(&mut self.stream);
    }

    fn target(&self, host: HostId) -> Target {
        Target(self.topology.host_name(host).to_string())
    }

    /// Returns the `@leader` target.
    pub fn leader_target() -> Target {
        Target(TargetRole::Leader.name().to_string())
    }

    /// Returns all nodes in random order.
    pub fn shuffled_nodes(&mut self) -> Vec<Target> {
        self.shuffled_targets(self.topology.all_nodes())
    }

    /// Returns the names of `nodes` in random order.
    pub(crate) fn shuffled_targets(&mut self, nodes: HostSet) -> Vec<Target> {
        let mut nodes: Vec<Target> = nodes.iter().map(|node| self.target(node)).collect();
        self.shuffle(&mut nodes);
        nodes
    }

    /// Samples one node.
    pub fn random_node(&mut self) -> Target {
        self.shuffled_nodes().swap_remove(0)
    }

    /// Samples a target: the leader, a follower or a named node. The leader is chosen most often, because faults on the
    /// leader are the most disruptive.
    pub fn random_node_or_role(&mut self) -> Target {
        match self.uniform_between(1, 4) {
            1 | 2 => FaultParameterSampler::leader_target(),
            3 => Target(TargetRole::Follower.name().to_string()),
            _ => self.random_node(),
        }
    }

    /// Samples two disjoint groups. The groups consist either of whole sites, including their clients, or of nodes
    /// only. In the second case, clients can reach both groups.
    pub(crate) fn bipartition(&mut self) -> (Vec<Target>, Vec<Target>) {
        let all = self.shuffled_sites_or_nodes();
        self.random_split(all)
    }

    /// Samples two disjoint groups of sites or nodes.
    pub fn random_groups(&mut self) -> Vec<Vec<Target>> {
        let (first, second) = self.bipartition();
        vec![first, second]
    }

    /// Splits `all` into two non-empty groups.
    ///
    /// # Panics
    /// May panic if `all` has fewer than two elements.
    pub fn random_split(&mut self, mut all: Vec<Target>) -> (Vec<Target>, Vec<Target>) {
        let split_at = self.uniform_between(1, all.len() as u64 - 1) as usize;
        let right = all.split_off(split_at);
        (sorted_targets(all), sorted_targets(right))
    }

    /// Samples two distinct nodes or two distinct sites.
    ///
    /// # Panics
    /// Panics if the topology has fewer than two nodes.
    pub fn random_link_endpoints(&mut self) -> (Vec<Target>, Vec<Target>) {
        let mut all = self.shuffled_sites_or_nodes();
        let b = all.swap_remove(1);
        let a = all.swap_remove(0);
        (vec![a], vec![b])
    }

    fn shuffled_sites_or_nodes(&mut self) -> Vec<Target> {
        let by_site = self.topology.sites.len() >= 2 && self.one_in(2);
        if by_site {
            self.shuffled_sites()
        } else {
            self.shuffled_nodes()
        }
    }

    fn shuffled_sites(&mut self) -> Vec<Target> {
        let sites: &[SiteHosts] = &self.topology.sites;
        let mut names: Vec<Target> = sites.iter().map(|site| Target(site.name.clone())).collect();
        self.shuffle(&mut names);
        names
    }
}

/// Sorts targets for readability, with `n2` before `n10`. Order is significant only in a ring.
pub fn sorted_targets(mut targets: Vec<Target>) -> Vec<Target> {
    targets.sort_by_cached_key(|Target(name)| {
        let stem = name.trim_end_matches(|character: char| character.is_ascii_digit());
        let number = name[stem.len()..].parse::<u64>().ok();
        (stem.to_owned(), number)
    });
    targets
}
