//! The coverage summary for a passing test: the coverage points that were hit, and how to enable the rest.
//!
//! A service can pass without ever having been exposed to a dangerous state. The summary is written directly to stderr,
//! because libtest hides the `eprint!` output of passing tests.

use crate::isolated_runner::TestRun;
use crate::site_coverage::SiteCoverage;
use crate::test_settings::TestSettings;
use schism_report::coverage_counts::CoverageCounts;
use schism_report::terminal_style::{pluralize, wrap_text};
use schism_scenario::CoveragePoint;
use std::collections::BTreeMap;
use std::io::Write;

const MAX_LINES: usize = 4;
const LINE_WIDTH: usize = 100;

/// A coverage point that is reported for any service.
struct ReportedPoint {
    point: CoveragePoint,
    hint: Hint,
}

/// What a test must use to reach a point.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Hint {
    DefaultScenario,
    RecordRole,
    DataDir,
}

impl Hint {
    fn text(self) -> &'static str {
        match self {
            Hint::DefaultScenario => "scenario `service`",
            Hint::RecordRole => "host.record_role",
            Hint::DataDir => "host.data_dir",
        }
    }
}

const REPORTED_POINTS: [ReportedPoint; 7] = [
    ReportedPoint {
        point: CoveragePoint::LeaderReplaced,
        hint: Hint::DefaultScenario,
    },
    ReportedPoint {
        point: CoveragePoint::RequestToDeposedLeader,
        hint: Hint::DefaultScenario,
    },
    ReportedPoint {
        point: CoveragePoint::CrashWithRequestInFlight,
        hint: Hint::DefaultScenario,
    },
    ReportedPoint {
        point: CoveragePoint::ResponseAfterTimeout,
        hint: Hint::DefaultScenario,
    },
    ReportedPoint {
        point: CoveragePoint::TwoLeadersAtOnce,
        hint: Hint::RecordRole,
    },
    // Replication hides a power loss on a minority, even from a service that never syncs.
    ReportedPoint {
        point: CoveragePoint::PowerLostOnMajority,
        hint: Hint::DataDir,
    },
    ReportedPoint {
        point: CoveragePoint::ClockWrongOnLeader,
        hint: Hint::DefaultScenario,
    },
];
const DEFAULT_SCENARIO: &str = "service";
const THREADS_NOTE: &str = "The service starts threads, as `spawn_blocking` does. They see the real clock, and \
    the seed does not control them. To simulate them, run the service's binary with `Program`.";

/// The hit counts of coverage points across the seeds of a test.
#[derive(Default)]
pub(crate) struct CoverageSummary {
    /// The number of seeds that passed.
    seeds: u64,
    covered: CoverageCounts,
    sites: SiteCoverage,
    /// Whether a node started a thread.
    has_threads: bool,
    records_roles: bool,
    uses_disk: bool,
}

impl CoverageSummary {
    /// Adds a run that passed.
    pub(crate) fn add_run(&mut self, run: TestRun) {
        self.add(&run.summary.outcome.coverage);
        self.sites.add(run.details.sites);
        self.has_threads |= run.threads > 0;
        self.records_roles |= run.records_roles;
        self.uses_disk |= run.uses_disk;
    }

    fn add(&mut self, coverage: &BTreeMap<CoveragePoint, u64>) {
        self.seeds += 1;
        self.covered.add_hits(coverage);
    }

    /// Prints the summary and `caveats`, such as tolerated seeds and untested checks. Prints nothing for a single seed
    /// without caveats.
    ///
    /// A scripted test covers what its author chose. Its summary omits what was not reached, and is printed only if
    /// there is a note.
    pub(crate) fn print_summary(&self, test: &TestSettings, caveats: &[String]) {
        if self.seeds <= 1 && caveats.is_empty() && !self.has_threads {
            return;
        }

        let lists_unreached = !test.is_scripted;
        let mut notes = caveats.to_vec();
        notes.extend(self.sites.format_summary(lists_unreached));
        if self.has_threads {
            notes.push(THREADS_NOTE.to_owned());
        }
        if test.is_scripted && notes.is_empty() {
            return;
        }

        let mut lines = if test.is_scripted {
            vec![format!(
                "{}: {} seeds passed.",
                test.location.libtest_name(),
                self.seeds
            )]
        } else {
            self.format_lines(&test.location.libtest_name(), test.scenario)
        };
        for note in &notes {
            lines.push(format_note(note));
        }

        // Ignore write errors: the summary is informational.
        let _ = writeln!(std::io::stderr(), "{}", lines.join("\n"));
    }

    /// Returns at most `MAX_LINES` lines that say which points the test `name` has covered, and how to cover the
    /// others.
    fn format_lines(&self, name: &str, scenario: &str) -> Vec<String> {
        let mut covered = self
            .covered
            .describe_covered(&REPORTED_POINTS.map(|reported| reported.point));
        if covered.is_empty() {
            covered.push_str("none");
        }
        let is_uncovered = |reported: &&ReportedPoint| self.covered.get(reported.point) == 0;
        let uncovered: Vec<&ReportedPoint> = REPORTED_POINTS.iter().filter(is_uncovered).collect();

        let headline = format!("{name}: {} passed. Covered: {covered}", pluralize(self.seeds, "seed"));
        let mut text = wrap_text(&headline, LINE_WIDTH, 2);
        if !uncovered.is_empty() {
            text.push('\n');
            text.push_str(&format_note(&self.describe_uncovered(&uncovered, scenario)));
        }

        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        if lines.len() > MAX_LINES {
            lines.truncate(MAX_LINES);
            lines[MAX_LINES - 1].push_str(" ...");
        }
        lines
    }

    /// Lists `points`. Adjacent points with the same hint share it.
    fn describe_uncovered(&self, points: &[&ReportedPoint], scenario: &str) -> String {
        let mut groups = Vec::new();
        for group in points.chunk_by(|left, right| left.hint == right.hint) {
            let points: Vec<CoveragePoint> = group.iter().map(|reported| reported.point).collect();
            let labels = self.covered.describe_uncovered(&points);

            let hint = group[0].hint;
            let already_follows_hint = match hint {
                Hint::DefaultScenario => scenario == DEFAULT_SCENARIO,
                Hint::RecordRole => self.records_roles,
                Hint::DataDir => self.uses_disk,
            };
            if already_follows_hint {
                groups.push(labels);
            } else {
                groups.push(format!("{labels} (use {})", hint.text()));
            }
        }
        format!("Not covered: {}", groups.join("; "))
    }
}

/// Indents and wraps a paragraph below the headline.
fn format_note(note: &str) -> String {
    format!("  {}", wrap_text(note, LINE_WIDTH - 2, 4))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary_of_two_seeds() -> CoverageSummary {
        let mut summary = CoverageSummary::default();
        summary.add(&BTreeMap::from([
            (CoveragePoint::LeaderReplaced, 2),
            (CoveragePoint::CrashWithRequestInFlight, 0),
        ]));
        summary.add(&BTreeMap::from([
            (CoveragePoint::LeaderReplaced, 3),
            (CoveragePoint::ResponseAfterTimeout, 1),
        ]));
        summary
    }

    #[test]
    fn summary_counts_hits_and_suggests_how_to_cover_the_rest() {
        let lines = summary_of_two_seeds().format_lines("shop", "chaos");
        assert_eq!(
            lines[0],
            "shop: 2 seeds passed. Covered: leader change (5), response after client timeout (1)"
        );
        assert!(lines.len() <= MAX_LINES, "{lines:#?}");

        let words: Vec<&str> = lines.iter().flat_map(|line| line.split_whitespace()).collect();
        let uncovered = "Not covered: request to a deposed leader, crash with a request in flight (use scenario \
                         `service`); two concurrent leaders (use host.record_role); power loss on a majority (use \
                         host.data_dir); leader clock skew (use scenario `service`)";
        assert!(words.join(" ").ends_with(uncovered), "{lines:#?}");
    }

    #[test]
    fn nothing_in_use_is_suggested() {
        let summary = CoverageSummary {
            records_roles: true,
            uses_disk: true,
            ..summary_of_two_seeds()
        };
        let lines = summary.format_lines("shop", "service");
        assert!(lines.iter().all(|line| !line.contains("(use")), "{lines:#?}");
    }

    #[test]
    fn nothing_is_suggested_if_all_points_are_covered() {
        let mut summary = summary_of_two_seeds();
        let all_points = REPORTED_POINTS
            .iter()
            .map(|reported| (reported.point, 100_000))
            .collect();
        summary.add(&all_points);

        let lines = summary.format_lines("shop", "service");
        assert!(lines.iter().all(|line| !line.contains("Not covered")));
    }

    #[test]
    fn empty_summary_covers_nothing() {
        let lines = CoverageSummary::default().format_lines("shop", "service");
        assert!(lines[0].ends_with("Covered: none"));
    }
}
