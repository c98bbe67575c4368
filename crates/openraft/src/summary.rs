//! What a test that has passed says about itself.

use schism_disk::crash_model::CrashModel;
use schism_faults::kinds::FaultKindId;
use schism_property_tests::Coverage;
use schism_report::terminal_style::wrap_with_prefix;
use schism_scenario::CoveragePoint;
use std::fmt;

/// The coverage points that the summary counts.
const SUMMARY_POINTS: [CoveragePoint; 6] = [
    CoveragePoint::LeaderCrashed,
    CoveragePoint::EntriesTruncated,
    CoveragePoint::SnapshotInstalled,
    CoveragePoint::MembersChanged,
    CoveragePoint::LeadershipTransferRequested,
    CoveragePoint::NodeWithNewDiskRejoined,
];

/// The results of a group of enumerated schedules.
#[derive(Default, Clone, Copy)]
pub(crate) struct ScheduleCounts {
    pub passed: u64,
    pub inconclusive: u64,
}

/// What a test has and has not tested.
pub(crate) struct Summary {
    pub test: &'static str,
    pub coverage: Coverage,
    pub partitions: ScheduleCounts,
    pub power_losses: ScheduleCounts,
    pub slow_installations: ScheduleCounts,
    pub excluded_faults: Vec<FaultKindId>,
    pub crash_model: CrashModel,
    pub has_own_config: bool,
    pub changed_settings: Vec<String>,
    pub has_snapshots: bool,
    pub has_pre_vote: bool,
    pub serializes_messages: bool,
}

impl Summary {
    fn describe_counts(&self) -> String {
        let groups = [self.partitions, self.power_losses, self.slow_installations];
        let passed: u64 = groups.iter().map(|group| group.passed).sum();
        let inconclusive: u64 = groups.iter().map(|group| group.inconclusive).sum();

        format!(
            "{}: {} generated cases and {passed} enumerated schedules passed. Inconclusive, and not counted: {} of the \
             cases and {inconclusive} of the schedules.",
            self.test,
            self.coverage.cases(),
            self.coverage.inconclusive_cases(),
        )
    }

    fn list_covered(&self) -> Vec<String> {
        let mut covered = vec![self.coverage.describe_covered(&SUMMARY_POINTS)];
        covered.retain(|text| !text.is_empty());

        let slow = self.slow_installations.passed;
        if slow > 0 {
            covered.push(format!("snapshot installation that outlasts an election ({slow})"));
        }
        covered
    }

    fn list_untested(&self) -> Vec<String> {
        let mut untested = Vec::new();

        if self.power_losses.inconclusive > self.power_losses.passed {
            untested.push("most of the enumerated power losses, which were inconclusive".to_owned());
        }

        if !self.has_snapshots {
            untested.push("snapshots, because `snapshot_policy` is `Never`".to_owned());
        } else if self.slow_installations.passed == 0 {
            untested.push("a snapshot installation that outlasts an election".to_owned());
        }

        if !self.has_pre_vote {
            untested.push("availability during long partitions, which needs `enable_pre_vote`".to_owned());
        }
        // Clock faults do not change the rate of tokio's timers, which openraft uses.
        untested.push("lease reads under clock drift".to_owned());

        if self.crash_model != CrashModel::Posix {
            untested.push("syncs of directories (see `crash_model`)".to_owned());
        }
        if !self.serializes_messages {
            untested.push("the wire format of messages (see `round_trip`)".to_owned());
        }
        if !self.excluded_faults.is_empty() {
            let names: Vec<String> = self.excluded_faults.iter().map(ToString::to_string).collect();
            untested.push(format!("{} (see `excluded_faults`)", names.join(", ")));
        }

        let uncovered = self.coverage.describe_uncovered();
        if !uncovered.is_empty() {
            untested.push(format!("{uncovered} (run more cases)"));
        }
        untested
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", wrap_with_prefix("", &self.describe_counts(), 4))?;

        let settings_heading = if self.has_own_config {
            "Changed in `config`"
        } else {
            "Changed in openraft's defaults (see `config`)"
        };
        let sections = [
            ("Covered", self.list_covered().join(", ")),
            (settings_heading, self.changed_settings.join(", ")),
            ("Not tested", self.list_untested().join("; ")),
        ];
        for (heading, items) in sections {
            if !items.is_empty() {
                writeln!(f, "{}", wrap_with_prefix("  ", &format!("{heading}: {items}."), 4))?;
            }
        }
        Ok(())
    }
}
