//! Sweep reports for CI systems: JUnit XML, Markdown and GitHub annotations.

use super::exit_status::{CliError, CommandStatus};
use super::markdown;
use super::output_file_errors::{DeferredWriteErrors, UNWRITABLE_DIR_HINT};
use super::overwrite_guard::ensure_no_overwrite;
use super::seed_results::{SeedFailure, SeedResults, group_names};
use super::terminal::Terminal;
use crate::report::sweep_summary::verdict_lines;
use crate::sweep_results::SweepSummary;
use clap::Args;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use schism_checks::history::text_escaping::escape_control_chars;
use schism_report::atomic_file::write_atomic;
use schism_report::terminal_style::pluralize;
use schism_search::tally::SeedClass;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

/// The maximum number of annotations that GitHub shows per step.
const MAX_ANNOTATIONS: usize = 10;
/// The maximum number of seeds in a row of the Markdown table.
const MAX_LISTED_SEEDS: usize = 20;

/// The options that select CI reports.
#[derive(Args, Clone)]
pub(crate) struct CiReportArgs {
    /// Write a JUnit XML report, with one test case per seed.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Write a Markdown summary; in GitHub Actions, use $GITHUB_STEP_SUMMARY.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Print a GitHub error annotation for each failure, up to ten.
    #[arg(long)]
    annotations: bool,
}

impl CiReportArgs {
    /// Returns an error if a report or the sweep's `log` would overwrite one of `inputs` or another output.
    pub(crate) fn ensure_no_overwrite(&self, inputs: &[PathBuf], log: &Option<PathBuf>) -> Result<(), CliError> {
        ensure_no_overwrite(
            inputs,
            &[("--out", log), ("--junit", &self.junit), ("--markdown", &self.markdown)],
        )
    }

    /// Writes the selected reports.
    pub(crate) fn write(
        &self,
        results: &SeedResults,
        write_errors: &mut DeferredWriteErrors,
        terminal: &mut Terminal,
    ) -> Result<(), CliError> {
        if let Some(path) = &self.junit {
            let written = write_atomic(path, render_junit(results)).map_err(CliError::from);
            write_errors.warn_on_error(written, UNWRITABLE_DIR_HINT)?;
        }

        if let Some(path) = &self.markdown {
            let written = write_atomic(path, render_markdown(results)).map_err(CliError::from);
            write_errors.warn_on_error(written, UNWRITABLE_DIR_HINT)?;
        }

        if self.annotations {
            for failure in results.untolerated().take(MAX_ANNOTATIONS) {
                terminal.print_note(&format_annotation(&results.summary, failure));
            }
        }
        Ok(())
    }

    /// Writes reports that fail with `error`, for a sweep that has ended without a summary. A CI system would otherwise
    /// show no failure, or the reports of an earlier sweep.
    pub(crate) fn write_error(&self, error: &CliError) {
        let (CliError::Usage(message) | CliError::Input(message) | CliError::Harness(message)) = error else {
            return;
        };

        // The command already fails with `error`, which a failure to write these files must not replace.
        if let Some(path) = &self.junit {
            let mut suite = TestSuite::new("sweep");
            suite.add_test_case(whole_sweep_case(NonSuccessKind::Error, message));
            let _ = write_atomic(path, serialize_junit(suite));
        }
        if let Some(path) = &self.markdown {
            let _ = write_atomic(
                path,
                format!("## sweep: **no verdict**\n\n{}\n", markdown::code(message)),
            );
        }
    }
}

/// Returns the report title, which names the scenario and system.
fn title(summary: &SweepSummary) -> String {
    format!("{} under {}", summary.scenario, summary.system)
}

/// Renders one test case per seed, and an additional failing one if the sweep as a whole lacks evidence.
fn render_junit(results: &SeedResults) -> String {
    let summary = &results.summary;
    let mut suite = TestSuite::new(xml_text(&title(summary)));

    let class = xml_text(&format!("schism.{}.{}", summary.scenario, summary.system));
    let seed_case = |seed: u64, status| {
        let mut case = TestCase::new(format!("seed {seed}"), status);
        case.set_classname(class.as_str());
        case
    };
    for seed in &results.expected {
        suite.add_test_case(seed_case(*seed, TestCaseStatus::success()));
    }
    for failure in &results.failures {
        suite.add_test_case(seed_case(failure.report.seed, junit_status(summary, failure)));
    }

    if let Some(reason) = summary.tally.describe_missing_evidence() {
        suite.add_test_case(whole_sweep_case(
            NonSuccessKind::Failure,
            &format!("inconclusive: {reason}"),
        ));
    }

    for (check, statuses) in &summary.properties {
        let counts: Vec<String> = statuses
            .iter()
            .map(|(status, seeds)| format!("{status} in {}", pluralize(*seeds, "seed")))
            .collect();
        suite.add_property((check.name(), counts.join(", ").as_str()));
    }

    serialize_junit(suite)
}

/// Returns the failing test case that stands for the sweep as a whole.
fn whole_sweep_case(kind: NonSuccessKind, message: &str) -> TestCase {
    let mut status = TestCaseStatus::non_success(kind);
    status.set_message(xml_text(message));
    TestCase::new("all seeds", status)
}

/// Escapes the characters that XML cannot hold, or that the JUnit library would drop.
fn xml_text(text: &str) -> String {
    escape_control_chars(text)
        .replace('\t', "\\u0009")
        .replace('\u{fffe}', "\\ufffe")
        .replace('\u{ffff}', "\\uffff")
}

fn serialize_junit(suite: TestSuite) -> String {
    let mut report = Report::new("schism sweep");
    report.add_test_suite(suite);
    report.to_string().expect("the report should serialize to a string")
}

fn junit_status(summary: &SweepSummary, failure: &SeedFailure) -> TestCaseStatus {
    let mut status = match failure.report.class {
        class if summary.tally.tolerates(class) => TestCaseStatus::skipped(),
        SeedClass::HarnessError | SeedClass::NoVerdict => TestCaseStatus::non_success(NonSuccessKind::Error),
        _ => TestCaseStatus::non_success(NonSuccessKind::Failure),
    };
    status.set_message(xml_text(&failure.report.reason));
    status.set_description(xml_text(&failure.replay));
    status
}

/// Groups the failed seeds by symptom. Each group is sorted by seed.
fn group_failures(results: &SeedResults) -> BTreeMap<String, Vec<&SeedFailure>> {
    let mut groups: BTreeMap<_, Vec<&SeedFailure>> = BTreeMap::new();
    for failure in results.untolerated() {
        for name in group_names(&failure.report) {
            groups.entry(name).or_default().push(failure);
        }
    }

    for group in groups.values_mut() {
        group.sort_by_key(|failure| failure.report.seed);
    }
    groups
}

/// Renders the verdict of the sweep, and a table with one row per group of failures.
fn render_markdown(results: &SeedResults) -> String {
    let summary = &results.summary;
    let seeds = pluralize(summary.tally.seeds, "seed");
    let failures = results.untolerated().count() as u64;
    let verdict = match summary.status() {
        CommandStatus::Expected => "all as expected".into(),
        _ if failures > 0 => format!("**{} not as expected**", pluralize(failures, "seed")),
        _ => "**inconclusive**".into(),
    };

    let mut text = format!("## {}: {seeds}, {verdict}\n\n", markdown::text(&title(summary)));
    for line in verdict_lines(summary) {
        let _ = writeln!(text, "* {}", markdown::text(&line.text));
    }
    text.push('\n');

    if failures > 0 {
        text.push_str("| failure | seeds | command to reproduce the smallest |\n|---|---|---|\n");
    }
    for (name, group) in group_failures(results) {
        text += &format_failure_row(summary, &name, &group);
    }
    text
}

/// Formats the row of the Markdown table for the group of failures that is called `name`.
fn format_failure_row(summary: &SweepSummary, name: &str, group: &[&SeedFailure]) -> String {
    let mut seeds: Vec<String> = group
        .iter()
        .take(MAX_LISTED_SEEDS)
        .map(|failure| failure.report.seed.to_string())
        .collect();
    if group.len() > MAX_LISTED_SEEDS {
        seeds.push(format!("and {} more", group.len() - MAX_LISTED_SEEDS));
    }

    // A group without a recorded symptom is represented by its first failure.
    let (label, replay) = match summary.symptoms.get(name) {
        Some(symptom) => (name, &symptom.replay),
        None => (group[0].report.reason.as_str(), &group[0].replay),
    };
    markdown::table_row(&[markdown::text(label), seeds.join(", "), markdown::code(replay)])
}

/// Formats an error annotation as a workflow command:
/// <https://docs.github.com/actions/reference/workflow-commands-for-github-actions>. Line breaks and percent signs must
/// be escaped.
fn format_annotation(summary: &SweepSummary, failure: &SeedFailure) -> String {
    let escaped = |text: &str| escape_control_chars(text).replace('%', "%25").replace('\n', "%0A");
    let title = escaped(&format!("{}, seed {}", title(summary), failure.report.seed))
        .replace(':', "%3A")
        .replace(',', "%2C");
    let message = format!("{}\n{}", failure.report.reason, failure.replay);
    format!("::error title={title}::{}", escaped(&message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sweep_results::ExpectedVerdict;
    use crate::sweep_results::log::{AbortedSeed, ParsedLog, SeedEntry, test_header};
    use crate::test_fixtures::passing_outcome;
    use schism_checks::{CheckName, Violation};
    use schism_run::{ErrorClass, RunOutcome};

    /// Returns the results of two passing seeds, two with the same violation, and one without a verdict.
    fn sample_results() -> SeedResults {
        let mut results = empty_results();
        let violations = vec![Violation {
            check: CheckName::LostWrite,
            certificate: Default::default(),
        }];
        for seed in [1, 2] {
            results.add_logged(&SeedEntry::Outcome(Box::new(passing_outcome(seed))));
        }
        for seed in [7, 3] {
            let outcome = RunOutcome {
                violations: violations.clone(),
                ..passing_outcome(seed)
            };
            results.add_logged(&SeedEntry::Outcome(Box::new(outcome)));
        }

        let aborted = AbortedSeed {
            seed: 4,
            cause: ErrorClass::Panicked,
            // These characters need escaping in the reports.
            reason: "<a|b> 100 %\nat \u{1b}[1m".into(),
        };
        results.add_logged(&SeedEntry::NoOutcome(aborted));
        results
    }

    fn empty_results() -> SeedResults {
        SeedResults::new(&test_header(0, 9), ExpectedVerdict::Pass, &ParsedLog::default())
    }

    fn command(seed: u64) -> String {
        format!(
            "{} run split-brain --system raft --seed {seed} --sim turmoil",
            schism_report::command_name()
        )
    }

    #[test]
    fn junit_has_one_case_per_seed_and_reports_harness_errors_separately() {
        let text = render_junit(&sample_results());

        assert!(
            text.contains(r#"<testsuite name="split-brain under raft" tests="5" skipped="0" errors="1" failures="2">"#),
            "{text}"
        );
        assert!(
            text.contains(r#"<testcase name="seed 1" classname="schism.split-brain.raft""#),
            "{text}"
        );
        assert!(
            text.contains(&format!("<failure message=\"lost_write\">{}</failure>", command(7))),
            "{text}"
        );
        assert!(text.contains("<error message=\"harness: &lt;a|b&gt; 100 %"), "{text}");
        assert!(!text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn markdown_groups_seeds_by_symptom() {
        let text = render_markdown(&sample_results());
        assert!(
            text.starts_with("## split-brain under raft: 5 seeds, **3 seeds not as expected**\n"),
            "{text}"
        );
        assert!(
            text.contains(&format!("| lost_write | 3, 7 | `{}` |\n", command(3))),
            "{text}"
        );
        assert!(
            text.contains(r"| harness: \<a\|b\> 100 % at \\u001b\[1m | 4 |"),
            "{text}"
        );

        let mut clean = empty_results();
        clean.add_logged(&SeedEntry::Outcome(Box::new(passing_outcome(0))));
        assert_eq!(
            render_markdown(&clean),
            "## split-brain under raft: 1 seed, all as expected\n\n* safety violations: 0\n\n"
        );
    }

    #[test]
    fn incomplete_sweep_fails_in_every_report() {
        let mut partial = empty_results();
        partial.add_logged(&SeedEntry::Outcome(Box::new(passing_outcome(0))));

        for (mut results, reason) in [(partial, "8 seeds did not run"), (empty_results(), "no seed ran")] {
            let missing = 9 - results.summary.tally.seeds;
            results.summary.finish(std::time::Duration::ZERO, missing);
            assert_eq!(results.summary.status(), CommandStatus::Inconclusive);

            let junit = render_junit(&results);
            assert!(
                junit.contains(&format!("<failure message=\"inconclusive: {reason}")),
                "{junit}"
            );
            let text = render_markdown(&results);
            assert!(text.contains("**inconclusive**") && text.contains(reason), "{text}");
        }
    }

    #[test]
    fn annotation_is_one_line() {
        let results = sample_results();
        assert_eq!(
            format_annotation(&results.summary, &results.failures[2]),
            format!(
                "::error title=split-brain under raft%2C seed 4::harness: <a|b> 100 %25%0Aat \\u001b[1m%0A{}",
                command(4)
            )
        );
    }
}
