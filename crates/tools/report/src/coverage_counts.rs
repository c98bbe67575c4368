//! The summary of what many runs have reached, for sweeps and for both test attributes.

use schism_scenario::CoveragePoint;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A count for each of the coverage points that a summary is about, including those that no run has hit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CoverageCounts(BTreeMap<CoveragePoint, u64>);

impl CoverageCounts {
    /// Adds the `hits` of one run.
    pub fn add_hits(&mut self, hits: &BTreeMap<CoveragePoint, u64>) {
        for (point, count) in hits {
            *self.0.entry(*point).or_default() += count;
        }
    }

    /// Counts a run with these `hits` once for each point that it has hit.
    pub fn add_run(&mut self, hits: &BTreeMap<CoveragePoint, u64>) {
        for (point, count) in hits {
            *self.0.entry(*point).or_default() += u64::from(*count > 0);
        }
    }

    /// Returns the count of `point`.
    pub fn get(&self, point: CoveragePoint) -> u64 {
        self.0.get(&point).copied().unwrap_or(0)
    }

    /// Returns the points that the runs have listed.
    pub fn points(&self) -> Vec<CoveragePoint> {
        self.0.keys().copied().collect()
    }

    /// Lists those of `points` that were hit, as in `leader crash (3), split vote (1)`. Empty if there are none.
    pub fn describe_covered(&self, points: &[CoveragePoint]) -> String {
        let covered = points.iter().filter(|point| self.get(**point) > 0);
        let phrases: Vec<String> = covered
            .map(|point| format!("{} ({})", point.label(), self.get(*point)))
            .collect();
        phrases.join(", ")
    }

    /// Lists those of `points` that were never hit, as in `leader crash, split vote`. Empty if there are none.
    pub fn describe_uncovered(&self, points: &[CoveragePoint]) -> String {
        let uncovered = points.iter().filter(|point| self.get(**point) == 0);
        let labels: Vec<&str> = uncovered.map(|point| point.label()).collect();
        labels.join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use CoveragePoint::{LeaderCrashed, LeaderPaused, SplitVote};

    #[test]
    fn each_point_is_either_covered_or_not() {
        let mut counts = CoverageCounts::default();
        counts.add_run(&[(LeaderCrashed, 5), (LeaderPaused, 0), (SplitVote, 0)].into());
        counts.add_run(&[(LeaderCrashed, 2), (LeaderPaused, 0), (SplitVote, 3)].into());

        let points = counts.points();
        assert_eq!(counts.describe_covered(&points), "leader crash (2), split vote (1)");
        assert_eq!(counts.describe_uncovered(&points), "leader pause");
    }
}
