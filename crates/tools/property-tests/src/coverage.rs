//! The guard against vacuity: a property would also hold if the faults had no effect.

use crate::actions::Focus;
use crate::failure::Failure;
use schism_faults::kinds::FaultKindId;
use schism_run::metrics::situations::Situation;
use schism_scenario::CoveragePoint;
use std::fmt;

/// The number of cases for which the required shares are meant. Fewer cases vary more, so their shares may be smaller in
/// proportion.
const FULL_TEST_CASES: u32 = 400;

/// The factor by which a situation may be rarer under all faults together than under those that lead to it.
const ALL_FAULTS_DILUTION: f64 = 4.0;

/// The number of conclusive cases that reached each situation. `Display` prints a table.
#[derive(Clone)]
pub struct Coverage {
    focus: Focus,
    cases: u32,
    rows: Vec<CoverageRow>,
}

#[derive(Clone)]
struct CoverageRow {
    situation: Situation,
    cases: u32,
}

impl Coverage {
    /// Creates the table of the situations of `focus` that do not need one of the `excluded` faults.
    pub(crate) fn new(focus: Focus, excluded: &[FaultKindId]) -> Coverage {
        let is_reachable =
            |situation: &Situation| !needed_faults(*situation).iter().any(|kind| excluded.contains(kind));
        let is_in_focus = |situation: &Situation| focus == Focus::All || required_share(*situation).0 == focus;
        let rows = Situation::all()
            .filter(is_in_focus)
            .filter(is_reachable)
            .map(|situation| CoverageRow { situation, cases: 0 });
        Coverage {
            focus,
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

    /// Prints the table, and checks that enough cases reached each situation.
    ///
    /// # Errors
    /// Returns the situations that were too rare.
    pub fn check(&self) -> Result<(), Failure> {
        println!("{self}");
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
        // Three kinds of fault rarely coincide among so many.
        if self.focus == Focus::All && situation == Situation::PartitionLossAndReordering {
            return 0;
        }

        let (_, percent) = required_share(situation);
        let relative_size = f64::from(self.cases.min(FULL_TEST_CASES)) / f64::from(FULL_TEST_CASES);
        let dilution = if self.focus == Focus::All {
            ALL_FAULTS_DILUTION
        } else {
            1.0
        };
        let share = percent / 100.0 * relative_size / dilution;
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

/// Returns the focus whose faults lead to `situation`, and the percentage of its cases that must reach it. That is at most
/// half of the usual share, and so low enough for any seed.
fn required_share(situation: Situation) -> (Focus, f64) {
    use CoveragePoint::*;
    use Focus::{Disks, Machines, Members, Network};
    use Situation::*;

    match situation {
        MessageDroppedByPartition | Point(LeaderReplaced | ResponseAfterTimeout) => (Network, 30.0),
        MessageLost | MessageReordered | Point(TwoLeadersAtOnce) => (Network, 22.0),
        AppendFromEarlierTerm | VoteRequestFromEarlierTerm | LeaderElectedWithUncommittedEntries => (Network, 12.0),
        Point(RequestToDeposedLeader | LeaderPartitionedMidCommit | SplitVote) => (Network, 12.0),
        SessionExpired | Point(EntriesTruncated | SnapshotInstalled) => (Network, 9.0),
        PartitionLossAndReordering => (Network, 6.0),
        ClusterSplitInHalf => (Network, 1.0),

        Point(LeaderCrashed) => (Machines, 20.0),
        Point(CrashWithRequestInFlight | LeaderPaused | ClockWrongOnLeader) => (Machines, 8.0),
        MessageDuplicated => (Machines, 5.0),
        Point(ElectionDuringSnapshotInstall) => (Machines, 1.5),

        JournalCompacted => (Disks, 30.0),
        NodeStoppedByFailedDisk | Point(PowerLostBeforeSync | NodeStopped) => (Disks, 12.0),
        NodeRefusedDamagedJournal | Point(PowerLostOnMajority) => (Disks, 4.0),
        NodeStoppedByFullDisk => (Disks, 0.7),

        Point(MembersChanged) => (Members, 30.0),
        NodeRemoved | ElectionWithLearner => (Members, 14.0),
        NodeWithNewDiskRejoined | LeadershipTransferRequested | Point(LearnerBySnapshot) => (Members, 7.0),
        Point(JointConfigDuringPartition) => (Members, 1.5),
        // These are too rare for every seed to reach them in a few hundred cases.
        NodeWithNewDiskElected | MajorityOfDisksReplaced => (Members, 0.1),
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

        let mut coverage = Coverage::new(Focus::Members, excluded);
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
        assert!(!Coverage::new(Focus::All, &[]).unreached().concat().contains('_'));
    }
}
