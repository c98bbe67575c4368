//! Rewriting of fault targets after the shrinker removes nodes or sites from a scenario.

use super::topology::Target;

/// A mapping from each target to its new name, or to `None` if the target was removed.
pub struct RemainingHosts<'a>(pub &'a dyn Fn(&Target) -> Option<Target>);

impl RemainingHosts<'_> {
    /// Returns the new name of `target`, or `None` if the target was removed.
    pub fn map_target(&self, target: &Target) -> Option<Target> {
        (self.0)(target)
    }

    /// Returns the new names of the remaining targets, or `None` if none remain.
    pub fn map_targets(&self, targets: &[Target]) -> Option<Vec<Target>> {
        let remaining: Vec<Target> = targets.iter().filter_map(|target| self.map_target(target)).collect();
        (!remaining.is_empty()).then_some(remaining)
    }

    /// Like [`RemainingHosts::map_targets`], but an empty list denotes all hosts.
    pub(crate) fn map_targets_or_all(&self, targets: &[Target]) -> Option<Vec<Target>> {
        if targets.is_empty() {
            Some(Vec::new())
        } else {
            self.map_targets(targets)
        }
    }

    /// Returns the groups that still contain a host, or `None` if fewer than two remain.
    pub fn map_groups(&self, groups: &[Vec<Target>]) -> Option<Vec<Vec<Target>>> {
        let remaining: Vec<Vec<Target>> = groups.iter().filter_map(|group| self.map_targets(group)).collect();
        (remaining.len() > 1).then_some(remaining)
    }
}
