//! The coverage summary for a passing test: the coverage points that were hit, and how to enable the rest.
//!
//! A service can pass without ever having been exposed to a dangerous state. The summary is written directly to stderr,
//! because libtest hides the `eprint!` output of passing tests.

use super::isolated_runner::TestRun;
use super::site_coverage::SiteCoverage;
use super::test_settings::TestSettings;
use crate::scenario::CoveragePoint;
use schism_viewer::terminal_style::{pluralize, wrap_text};
use std::collections::BTreeMap;
use std::io::Write;

const MAX_LINES: usize = 4;
const LINE_WIDTH: usize = 100;

/// The coverage points reported for any service, each with a label and a hint on how to enable it.
const REPORTED_POINTS: [(CoveragePoint, &str, &str); 7] = [
    (CoveragePoint::LeaderReplaced, "leader change", DEFAULT_SCENARIO_HINT),
    (
        CoveragePoint::RequestToDeposedLeader,
        "request to a deposed leader",
        DEFAULT_SCENARIO_HINT,
    ),
    (
        CoveragePoint::CrashWithRequestInFlight,
        "crash with a request in flight",
        DEFAULT_SCENARIO_HINT,
    ),
    (
        CoveragePoint::ResponseAfterTimeout,
        "response after client timeout",
        DEFAULT_SCENARIO_HINT,
    ),
    (
        CoveragePoint::TwoLeadersAtOnce,
        "two concurrent leaders",
        "host.record_role",
    ),
    // Replication hides a power loss on a minority, even from a service that never syncs.
    (
        CoveragePoint::PowerLostOnMajority,
        "power loss on a majority",
        "host.data_dir",
    ),
    (
        CoveragePoint::ClockWrongOnLeader,
        "leader clock skew",
        DEFAULT_SCENARIO_HINT,
    ),
];
const DEFAULT_SCENARIO_HINT: &str = "scenario `service`";
const DEFAULT_SCENARIO: &str = "service";
const THREADS_NOTE: &str = "The service starts threads, as `spawn_blocking` does. They see the real clock, and \
    the seed does not control them. To simulate them, run the service's binary with `Program`.";

/// The hit counts of coverage points across the seeds of a test.
#[derive(Default)]
pub(super) struct CoverageSummary {
    /// The number of seeds that passed.
    seeds: u64,
    covered: BTreeMap<CoveragePoint, u64>,
    sites: SiteCoverage,
    /// Whether a node started a thread.
    has_threads: bool,
}

impl CoverageSummary {
    /// Adds a run that passed.
    pub(crate) fn add_run(&mut self, run: TestRun) {
        self.add(&run.summary.outcome.coverage);
        self.sites.add(run.details.sites);
        self.has_threads |= run.threads > 0;
    }

    fn add(&mut self, coverage: &BTreeMap<CoveragePoint, u64>) {
        self.seeds += 1;
        coverage
            .iter()
            .for_each(|(point, count)| *self.covered.entry(*point).or_default() += count);
    }

    /// Prints the summary and `caveats`, such as tolerated seeds and untested checks. Without any, nothing is printed for a
    /// single seed. A scripted test covers what its author chose, so its summary lists only the sites that it reached.
    pub(crate) fn print_summary(&self, test: &TestSettings, caveats: &[String]) {
        let mut notes = [caveats, &self.sites.format_summary(!test.is_scripted)].concat();
        notes.extend(self.has_threads.then(|| THREADS_NOTE.to_owned()));
        let mut lines = match test.is_scripted {
            true if notes.is_empty() => return,
            true => vec![format!("{}: {} seeds passed.", test.libtest_name(), self.seeds)],
            false => self.format_lines(&test.libtest_name(), test.scenario),
        };
        lines.extend(
            notes
                .iter()
                .map(|note| format!("  {}", wrap_text(note, LINE_WIDTH - 2, 4))),
        );
        if self.seeds > 1 || !caveats.is_empty() {
            // Ignore write errors: the summary is informational.
            let _ = writeln!(std::io::stderr(), "{}", lines.join("\n"));
        }
    }

    fn format_lines(&self, name: &str, scenario: &str) -> Vec<String> {
        // Do not suggest the scenario that the test already uses.
        let hint = |hint: &str| {
            if hint == DEFAULT_SCENARIO_HINT && scenario == DEFAULT_SCENARIO {
                String::new()
            } else {
                format!(" (use {hint})")
            }
        };
        let points = REPORTED_POINTS
            .iter()
            .map(|(point, label, remedy)| (self.covered.get(point).copied().unwrap_or(0), label, hint(remedy)));
        let (covered, uncovered): (Vec<_>, Vec<_>) = points.partition(|(count, ..)| *count > 0);
        let covered: Vec<String> = covered
            .iter()
            .map(|(count, label, _)| format!("{label} ({count})"))
            .collect();
        let covered = if covered.is_empty() {
            "none".to_owned()
        } else {
            covered.join(", ")
        };
        let uncovered = uncovered
            .chunk_by(|(.., left), (.., right)| left == right)
            .map(|group| {
                let labels: Vec<&str> = group.iter().map(|(_, label, _)| **label).collect();
                labels.join(", ") + &group[0].2
            });
        let uncovered: Vec<String> = uncovered.collect();
        let mut text = wrap_text(
            &format!("{name}: {} passed. Covered: {covered}", pluralize(self.seeds, "seed")),
            LINE_WIDTH,
            2,
        );
        if !uncovered.is_empty() {
            text = format!(
                "{text}\n  {}",
                wrap_text(&format!("Not covered: {}", uncovered.join("; ")), LINE_WIDTH - 2, 4)
            );
        }
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        if lines.len() > MAX_LINES {
            lines.truncate(MAX_LINES);
            lines[MAX_LINES - 1].push_str(" ...");
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_counts_hits_and_suggests_how_to_cover_the_rest() {
        let mut summary = CoverageSummary::default();
        summary.add(
            &[
                (CoveragePoint::LeaderReplaced, 2),
                (CoveragePoint::CrashWithRequestInFlight, 0),
            ]
            .into(),
        );
        summary.add(
            &[
                (CoveragePoint::LeaderReplaced, 3),
                (CoveragePoint::ResponseAfterTimeout, 1),
            ]
            .into(),
        );
        let lines = summary.format_lines("shop", "chaos");
        assert_eq!(
            lines[0],
            "shop: 2 seeds passed. Covered: leader change (5), response after client timeout (1)"
        );
        let all: Vec<&str> = lines.iter().flat_map(|line| line.split_whitespace()).collect();
        let uncovered = "Not covered: request to a deposed leader, crash with a request in flight (use scenario `service`); two \
         concurrent leaders (use host.record_role); power loss on a majority (use host.data_dir); leader clock \
         skew (use scenario `service`)";
        assert!(
            all.join(" ").ends_with(uncovered) && lines.len() <= MAX_LINES,
            "{lines:#?}"
        );
        assert!(
            summary
                .format_lines("shop", "service")
                .iter()
                .all(|line| !line.contains("`service`"))
        );
        let all = REPORTED_POINTS.iter().map(|(point, ..)| (*point, 100_000)).collect();
        summary.add(&all);
        assert!(
            summary
                .format_lines("shop", "service")
                .iter()
                .all(|line| !line.contains("Not covered"))
        );
        assert!(CoverageSummary::default().format_lines("shop", "service")[0].ends_with("Covered: none"));
    }
}
