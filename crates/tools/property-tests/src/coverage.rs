//! The guard against vacuity: a property would also hold if the faults had no effect.

use crate::actions::Focus;
use crate::failure::Failure;
use schism_faults::kinds::FaultKindId;
use schism_report::coverage_counts::CoverageCounts;
use schism_scenario::CoveragePoint;
use std::collections::BTreeMap;
use std::fmt;

/// The number of cases for which the required shares are meant. Fewer cases vary more, so their shares may be smaller in
/// proportion.
const FULL_TEST_CASES: u32 = 400;

/// The factor by which a point may be rarer under all faults together than under those that lead to it.
const ALL_FAULTS_DILUTION: f64 = 4.0;

/// The number of conclusive cases that reached each coverage point. `Display` prints a table.
#[derive(Clone)]
pub struct Coverage {
    focus: Focus,
    cases: u32,
    inconclusive_cases: u32,
    /// The points that the cases must reach.
    points: Vec<CoveragePoint>,
    counts: CoverageCounts,
}

impl Coverage {
    /// Creates the table of the points of `focus` that do not need one of the `excluded` faults.
    pub(crate) fn new(focus: Focus, excluded: &[FaultKindId]) -> Coverage {
        let mut points = CoveragePoint::ALL.to_vec();
        points.retain(|point| focus == Focus::All || required_share(*point).0 == focus);
        points.retain(|point| !needed_faults(*point).iter().any(|kind| excluded.contains(kind)));
        Coverage {
            focus,
            cases: 0,
            inconclusive_cases: 0,
            points,
            counts: CoverageCounts::default(),
        }
    }

    pub(crate) fn add(&mut self, hits: &BTreeMap<CoveragePoint, u64>) {
        self.cases += 1;
        self.counts.add_run(hits);
    }

    pub(crate) fn add_inconclusive(&mut self) {
        self.inconclusive_cases += 1;
    }

    /// Removes the points that the system cannot reach.
    #[must_use]
    pub fn without(mut self, unreachable: &[CoveragePoint]) -> Coverage {
        self.points.retain(|point| !unreachable.contains(point));
        self
    }

    /// Returns the number of conclusive cases.
    pub fn cases(&self) -> u32 {
        self.cases
    }

    /// Returns the number of cases that did not test their faults, and so count for no point.
    pub fn inconclusive_cases(&self) -> u32 {
        self.inconclusive_cases
    }

    /// Lists those of `points` that some cases reached, each with the number of these cases.
    pub fn describe_covered(&self, points: &[CoveragePoint]) -> String {
        self.counts.describe_covered(points)
    }

    /// Lists the points that no case reached. A small test need not reach the rarest ones.
    pub fn describe_uncovered(&self) -> String {
        self.counts.describe_uncovered(&self.points)
    }

    /// Prints the table, and checks that enough cases reached each point.
    ///
    /// # Errors
    /// Returns the points that were too rare.
    pub fn check(&self) -> Result<(), Failure> {
        println!("{self}");
        let is_rare = |point: &&CoveragePoint| self.counts.get(**point) < self.required_cases(**point);
        let rare: Vec<_> = self.points.iter().filter(is_rare).map(|point| point.name()).collect();

        if rare.is_empty() {
            Ok(())
        } else {
            Err(Failure::RareCoveragePoints(rare))
        }
    }

    fn required_cases(&self, point: CoveragePoint) -> u64 {
        // Three kinds of fault rarely coincide among so many.
        if self.focus == Focus::All && point == CoveragePoint::PartitionLossAndReordering {
            return 0;
        }

        let (_, percent) = required_share(point);
        let relative_size = f64::from(self.cases.min(FULL_TEST_CASES)) / f64::from(FULL_TEST_CASES);
        let dilution = if self.focus == Focus::All {
            ALL_FAULTS_DILUTION
        } else {
            1.0
        };
        let share = percent / 100.0 * relative_size / dilution;
        (share * f64::from(self.cases)) as u64
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heading = format!("coverage point ({} conclusive cases)", self.cases);
        writeln!(f, "{heading:<42}{:>8}{:>8}{:>10}", "share", "cases", "required")?;

        for &point in &self.points {
            let cases = self.counts.get(point);
            let percent = 100.0 * cases as f64 / f64::from(self.cases);
            let required = self.required_cases(point);
            writeln!(f, "{:<42}{percent:>6.1} %{cases:>8}{required:>10}", point.name())?;
        }
        Ok(())
    }
}

/// Returns the focus whose faults lead to `point`, and the percentage of its cases that must reach it. That is at most
/// half of the usual share, and so low enough for any seed.
fn required_share(point: CoveragePoint) -> (Focus, f64) {
    use CoveragePoint::*;
    use Focus::{Disks, Machines, Members, Network};

    match point {
        MessageDroppedByPartition | LeaderReplaced | ResponseAfterTimeout => (Network, 30.0),
        MessageLost | MessageReordered | TwoLeadersAtOnce => (Network, 22.0),
        AppendFromEarlierTerm | VoteRequestFromEarlierTerm | LeaderElectedWithUncommittedEntries => (Network, 12.0),
        RequestToDeposedLeader | LeaderPartitionedMidCommit | SplitVote => (Network, 12.0),
        SessionExpired | EntriesTruncated | SnapshotInstalled => (Network, 9.0),
        PartitionLossAndReordering => (Network, 6.0),
        ClusterSplitInHalf => (Network, 1.0),

        LeaderCrashed => (Machines, 20.0),
        CrashWithRequestInFlight | LeaderPaused | ClockWrongOnLeader => (Machines, 8.0),
        MessageDuplicated => (Machines, 5.0),
        ElectionDuringSnapshotInstall => (Machines, 1.5),

        JournalCompacted => (Disks, 30.0),
        NodeStoppedByFailedDisk | PowerLostBeforeSync | NodeStopped => (Disks, 12.0),
        NodeRefusedDamagedJournal | PowerLostOnMajority => (Disks, 4.0),
        NodeStoppedByFullDisk => (Disks, 0.7),

        MembersChanged => (Members, 30.0),
        NodeRemoved | ElectionWithLearner => (Members, 14.0),
        NodeWithNewDiskRejoined | LeadershipTransferRequested | LearnerBySnapshot => (Members, 7.0),
        JointConfigDuringPartition => (Members, 1.5),
        // These are too rare for every seed to reach them in a few hundred cases.
        NodeWithNewDiskElected | MajorityOfDisksReplaced => (Members, 0.1),
    }
}

/// Returns the kinds of fault without which `point` is rare or impossible.
fn needed_faults(point: CoveragePoint) -> &'static [FaultKindId] {
    use CoveragePoint::*;
    use FaultKindId as Kind;

    match point {
        MessageLost | MessageReordered | MessageDuplicated | PartitionLossAndReordering => &[Kind::Messages],
        ClusterSplitInHalf => &[Kind::Partition],
        NodeRemoved | ElectionWithLearner => &[Kind::Membership],
        MembersChanged | LearnerBySnapshot | JointConfigDuringPartition => &[Kind::Membership],
        NodeWithNewDiskRejoined | NodeWithNewDiskElected | MajorityOfDisksReplaced => &[Kind::Wipe, Kind::Membership],
        NodeStoppedByFailedDisk | NodeStopped => &[Kind::DiskErrors],
        NodeStoppedByFullDisk => &[Kind::FullDisk],
        NodeRefusedDamagedJournal => &[Kind::CorruptFile],
        LeadershipTransferRequested => &[Kind::LeadershipTransfer],
        LeaderCrashed | CrashWithRequestInFlight => &[Kind::Crash],
        LeaderPaused => &[Kind::Pause],
        PowerLostBeforeSync | PowerLostOnMajority => &[Kind::PowerLoss],
        ClockWrongOnLeader => &[Kind::Clock],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the coverage of 300 cases that reach everything but a leadership transfer.
    fn without_transfers(excluded: &[FaultKindId]) -> Coverage {
        let mut hits: BTreeMap<_, _> = CoveragePoint::ALL.iter().map(|point| (*point, 1)).collect();
        hits.insert(CoveragePoint::LeadershipTransferRequested, 0);

        let mut coverage = Coverage::new(Focus::Members, excluded);
        for _ in 0..300 {
            coverage.add(&hits);
        }
        coverage
    }

    #[test]
    fn point_must_be_reached_unless_its_fault_is_excluded() {
        let Err(Failure::RareCoveragePoints(rare)) = without_transfers(&[]).check() else {
            panic!("the guard should have failed");
        };
        assert_eq!(rare, ["leadership_transfer_requested"]);

        without_transfers(&[FaultKindId::LeadershipTransfer]).check().unwrap();
    }

    #[test]
    fn unreached_points_are_described_in_words() {
        assert_eq!(without_transfers(&[]).describe_uncovered(), "leadership transfer");
        assert!(!Coverage::new(Focus::All, &[]).describe_uncovered().contains('_'));
    }
}
