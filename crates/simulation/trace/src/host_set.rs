//! Sets of hosts.

use super::HostId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A set of hosts, stored as a 64-bit mask.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct HostSet(u64);

impl HostSet {
    /// Returns whether the set contains `host`.
    pub fn contains(self, host: HostId) -> bool {
        self.0 >> host.index() & 1 == 1
    }

    /// Returns whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the number of hosts in the set.
    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Iterates over the hosts in ascending order.
    pub fn iter(self) -> impl Iterator<Item = HostId> {
        let mut remaining = self;
        std::iter::from_fn(move || remaining.pop_first())
    }

    fn pop_first(&mut self) -> Option<HostId> {
        if self.is_empty() {
            return None;
        }
        let first = HostId(self.0.trailing_zeros() as u16);
        self.remove(first);
        Some(first)
    }
}

// For the other crates of the workspace.
#[doc(hidden)]
impl HostSet {
    /// The empty set.
    pub const EMPTY: HostSet = HostSet(0);

    /// Creates a set that contains only `host`.
    pub const fn singleton(host: HostId) -> HostSet {
        HostSet(1 << host.0)
    }

    /// Adds `host` to the set.
    pub fn insert(&mut self, host: HostId) {
        *self = self.union(HostSet::singleton(host));
    }

    /// Removes `host` from the set.
    pub fn remove(&mut self, host: HostId) {
        *self = self.difference(HostSet::singleton(host));
    }

    /// Returns whether the set contains more than half of `voters`.
    pub fn is_majority_of(self, voters: HostSet) -> bool {
        self.intersection(voters).len() * 2 > voters.len()
    }

    /// Returns the hosts that are in either set.
    pub const fn union(self, other: HostSet) -> HostSet {
        HostSet(self.0 | other.0)
    }

    /// Returns the hosts that are in both sets.
    pub fn intersection(self, other: HostSet) -> HostSet {
        HostSet(self.0 & other.0)
    }

    /// Returns the hosts that are in `self` but not in `other`.
    pub fn difference(self, other: HostSet) -> HostSet {
        HostSet(self.0 & !other.0)
    }
}

impl FromIterator<HostId> for HostSet {
    fn from_iter<I: IntoIterator<Item = HostId>>(hosts: I) -> Self {
        hosts
            .into_iter()
            .fold(HostSet::EMPTY, |set, host| set.union(HostSet::singleton(host)))
    }
}

impl fmt::Display for HostSet {
    /// Formats the set as a comma-separated list, such as `n1, n3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.iter().map(|host| host.to_string()).collect();
        f.write_str(&names.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn iteration_yields_each_host_once_in_ascending_order() {
        let hosts: HostSet = [63, 0, 5, 0].map(HostId).into_iter().collect();

        assert_eq!(hosts.iter().collect::<Vec<_>>(), [0, 5, 63].map(HostId));
        assert_eq!(HostSet::EMPTY.iter().next(), None);
    }
}
