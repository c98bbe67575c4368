//! The guard against vacuity: a property would also hold if the faults had no effect.

use crate::failure::Failure;
use schism_faults::kinds::FaultKindId;
use schism_run::metrics::situations::Situation;
use schism_scenario::CoveragePoint;
use std::fmt;

/// The number of cases for which the required shares are meant. Fewer cases vary more, so their shares may be smaller in
/// proportion.
const FULL_TEST_CASES: u32 = 1000;

/// The number of conclusive cases that reached each situation. `Display` prints a table.
pub struct Coverage {
    cases: u32,
    rows: Vec<CoverageRow>,
}

struct CoverageRow {
    situation: Situation,
    cases: u32,
}

impl Coverage {
    /// Creates the table of the situations that do not need one of the `excluded` faults.
    pub(crate) fn new(excluded: &[FaultKindId]) -> Coverage {
        let is_reachable =
            |situation: &Situation| !needed_faults(*situation).iter().any(|kind| excluded.contains(kind));
        let rows = Situation::all()
            .filter(is_reachable)
            .map(|situation| CoverageRow { situation, cases: 0 });
        Coverage {
            cases: 0,
            rows: rows.collect(),
        }
    }

    pub(crate) fn add(&mut self, reached: &[Situation]) {
        self.cases += 1;
        for row in &mut self.rows {
            if reached.contains(&row.situation) {
                row.cases += 1;
            }
        }
    }

    /// Removes the situations that the system cannot reach.
    #[must_use]
    pub fn without(mut self, unreachable: &[Situation]) -> Coverage {
        self.rows.retain(|row| !unreachable.contains(&row.situation));
        self
    }

    /// Returns the number of conclusive cases.
    pub fn cases(&self) -> u32 {
        self.cases
    }

    /// Returns the number of them that reached `situation`.
    pub fn count(&self, situation: Situation) -> u32 {
        let row = self.rows.iter().find(|row| row.situation == situation);
        row.map_or(0, |row| row.cases)
    }

    /// Returns the labels of the situations that no case reached. A small test need not reach the rarest ones.
    pub fn unreached(&self) -> Vec<String> {
        let rows = self.rows.iter().filter(|row| row.cases == 0);
        rows.map(|row| row.situation.label()).collect()
    }

    /// Checks that enough cases reached each situation.
    ///
    /// # Errors
    /// Returns the situations that were too rare.
    pub fn check(&self) -> Result<(), Failure> {
        let rare_rows = self
            .rows
            .iter()
            .filter(|row| row.cases < self.required_cases(row.situation));
        let rare: Vec<_> = rare_rows.map(|row| row.situation.name()).collect();

        if rare.is_empty() {
            Ok(())
        } else {
            Err(Failure::RareSituations(rare))
        }
    }

    fn required_cases(&self, situation: Situation) -> u32 {
        let relative_size = f64::from(self.cases.min(FULL_TEST_CASES)) / f64::from(FULL_TEST_CASES);
        let share = required_percent(situation) / 100.0 * relative_size;
        (share * f64::from(self.cases)) as u32
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heading = format!("situation ({} conclusive cases)", self.cases);
        writeln!(f, "{heading:<42}{:>8}{:>8}{:>10}", "share", "cases", "required")?;

        for &CoverageRow { situation, cases } in &self.rows {
            let percent = 100.0 * f64::from(cases) / f64::from(self.cases);
            let required = self.required_cases(situation);
            writeln!(f, "{:<42}{percent:>6.1} %{cases:>8}{required:>10}", situation.name())?;
        }
        Ok(())
    }
}

/// Returns the percentage of the cases that must reach `situation`. It is low enough for any seed.
fn required_percent(situation: Situation) -> f64 {
    use CoveragePoint::*;
    use Situation::*;

    match situation {
        MessageDroppedByPartition => 80.0,
        Point(LeaderReplaced | TwoLeadersAtOnce | ResponseAfterTimeout) => 50.0,
        MessageLost | MessageReordered | JournalCompacted | AppendFromEarlierTerm => 40.0,
        VoteRequestFromEarlierTerm | LeaderElectedWithUncommittedEntries => 30.0,
        Point(RequestToDeposedLeader | LeaderPartitionedMidCommit | SplitVote) => 30.0,
        Point(EntriesTruncated | SnapshotInstalled) => 30.0,
        MessageDuplicated => 25.0,
        PartitionLossAndReordering | NodeRemoved | Point(LeaderCrashed | MembersChanged) => 20.0,
        SessionExpired => 8.0,
        NodeWithNewDiskRejoined | LeadershipTransferRequested => 5.0,
        ElectionWithLearner | NodeStoppedByFailedDisk => 3.0,
        Point(CrashWithRequestInFlight | NodeStopped | LearnerBySnapshot | JointConfigDuringPartition) => 3.0,
        Point(LeaderPaused | ElectionDuringSnapshotInstall | PowerLostBeforeSync) => 1.0,
        NodeRefusedDamagedJournal => 0.5,
        ClusterSplitInHalf | NodeWithNewDiskElected | MajorityOfDisksReplaced | NodeStoppedByFullDisk => 0.2,
        Point(ClockWrongOnLeader | PowerLostOnMajority) => 0.2,
    }
}

/// Returns the kinds of fault without which `situation` is rare or impossible.
fn needed_faults(situation: Situation) -> &'static [FaultKindId] {
    use CoveragePoint::*;
    use FaultKindId as Kind;
    use Situation::*;

    match situation {
        MessageLost | MessageReordered | MessageDuplicated | PartitionLossAndReordering => &[Kind::Messages],
        ClusterSplitInHalf => &[Kind::Partition],
        NodeRemoved | ElectionWithLearner => &[Kind::Membership],
        Point(MembersChanged | LearnerBySnapshot | JointConfigDuringPartition) => &[Kind::Membership],
        NodeWithNewDiskRejoined | NodeWithNewDiskElected | MajorityOfDisksReplaced => &[Kind::Wipe, Kind::Membership],
        NodeStoppedByFailedDisk | Point(NodeStopped) => &[Kind::DiskErrors],
        NodeStoppedByFullDisk => &[Kind::FullDisk],
        NodeRefusedDamagedJournal => &[Kind::CorruptFile],
        LeadershipTransferRequested => &[Kind::LeadershipTransfer],
        Point(LeaderCrashed | CrashWithRequestInFlight) => &[Kind::Crash],
        Point(LeaderPaused) => &[Kind::Pause],
        Point(PowerLostBeforeSync | PowerLostOnMajority) => &[Kind::PowerLoss],
        Point(ClockWrongOnLeader) => &[Kind::Clock],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the coverage of 300 cases that reach everything but a leadership transfer.
    fn without_transfers(excluded: &[FaultKindId]) -> Coverage {
        let mut reached: Vec<_> = Situation::all().collect();
        reached.retain(|situation| *situation != Situation::LeadershipTransferRequested);

        let mut coverage = Coverage::new(excluded);
        for _ in 0..300 {
            coverage.add(&reached);
        }
        coverage
    }

    #[test]
    fn situation_must_be_reached_unless_its_fault_is_excluded() {
        let Err(Failure::RareSituations(rare)) = without_transfers(&[]).check() else {
            panic!("the guard should have failed");
        };
        assert_eq!(rare, ["leadership_transfer_requested"]);

        without_transfers(&[FaultKindId::LeadershipTransfer]).check().unwrap();
    }

    #[test]
    fn unreached_situations_are_described_in_words() {
        assert_eq!(without_transfers(&[]).unreached(), ["leadership transfer"]);
        assert!(!Coverage::new(&[]).unreached().concat().contains('_'));
    }
}
