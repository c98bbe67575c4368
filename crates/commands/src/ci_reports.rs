//! Sweep reports for CI systems: JUnit XML, Markdown and GitHub annotations.

use super::exit_status::CliError;
use super::output_file_errors::{DeferredWriteErrors, UNWRITABLE_DIR_HINT};
use super::overwrite_guard::ensure_no_overwrite;
use super::seed_classification::{FailureClass, SeedFailure, SeedResults};
use super::terminal::Terminal;
use crate::report::sweep_summary::verdict_lines;
use crate::sweep_results::SweepSummary;
use clap::Args;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use schism_core::history::text_escaping::escape_control_chars;
use schism_core::report::atomic_file::write_atomic;
use schism_viewer::terminal_style::pluralize;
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
        ensure_no_overwrite(inputs, &[("--out", log), ("--junit", &self.junit), ("--markdown", &self.markdown)])
    }

    /// Writes the selected reports.
    pub(crate) fn write(
        &self,
        summary: &SweepSummary,
        results: &SeedResults,
        write_errors: &mut DeferredWriteErrors,
        terminal: &mut Terminal,
    ) -> Result<(), CliError> {
        if let Some(path) = &self.junit {
            let text = render_junit(summary, results);
            write_errors.warn_on_error(write_atomic(path, text).map_err(CliError::from), UNWRITABLE_DIR_HINT)?;
        }
        if let Some(path) = &self.markdown {
            let text = render_markdown(summary, results);
            write_errors.warn_on_error(write_atomic(path, text).map_err(CliError::from), UNWRITABLE_DIR_HINT)?;
        }
        if self.annotations {
            for failure in results.failures.iter().take(MAX_ANNOTATIONS) {
                terminal.print_note(&format_annotation(summary, failure))?;
            }
        }
        Ok(())
    }
}

/// Returns the report title, which names the scenario and system.
fn title(summary: &SweepSummary) -> String {
    format!("{} under {}", summary.scenario, summary.system)
}

fn render_junit(summary: &SweepSummary, results: &SeedResults) -> String {
    let mut suite = TestSuite::new(title(summary));
    let class = format!("schism.{}.{}", summary.scenario, summary.system);
    let mut case = |seed: u64, status| {
        let mut case = TestCase::new(format!("seed {seed}"), status);
        case.set_classname(class.as_str());
        suite.add_test_case(case);
    };
    for seed in &results.expected {
        case(*seed, TestCaseStatus::success());
    }
    for failure in &results.tolerated {
        let mut status = TestCaseStatus::skipped();
        status.set_message(escape_control_chars(&failure.reason)).set_description(failure.replay.as_str());
        case(failure.seed, status);
    }
    for failure in &results.failures {
        let kind = if failure.class == FailureClass::Harness { NonSuccessKind::Error } else { NonSuccessKind::Failure };
        let mut status = TestCaseStatus::non_success(kind);
        status.set_message(escape_control_chars(&failure.reason)).set_description(failure.replay.as_str());
        case(failure.seed, status);
    }
    for (check, statuses) in &summary.properties {
        let counts = statuses.iter().map(|(status, seeds)| format!("{status} in {}", pluralize(*seeds, "seed")));
        suite.add_property((check.name(), Vec::from_iter(counts).join(", ").as_str()));
    }
    let mut report = Report::new("schism sweep");
    report.add_test_suite(suite);
    report.to_string().expect("the report should serialize to a string")
}

/// Groups the failed seeds by the names of the checks that failed. A seed without a failed check is grouped by its
/// failure reason. Each group is sorted by seed.
fn group_failures(results: &SeedResults) -> BTreeMap<&str, Vec<&SeedFailure>> {
    let mut groups: BTreeMap<&str, Vec<&SeedFailure>> = BTreeMap::new();
    for failure in &results.failures {
        let names = if failure.checks.is_empty() { std::slice::from_ref(&failure.reason) } else { &failure.checks };
        for name in names {
            groups.entry(name).or_default().push(failure);
        }
    }
    groups.values_mut().for_each(|group| group.sort_by_key(|failure| failure.seed));
    groups
}

fn render_markdown(summary: &SweepSummary, results: &SeedResults) -> String {
    let mut text = format!("## {}: ", title(summary));
    let seeds = pluralize(summary.seeds, "seed");
    let failures = results.failures.len() as u64;
    let verdict = if summary.seeds == 0 {
        "**inconclusive**".into()
    } else if failures == 0 {
        "all as expected".into()
    } else {
        format!("**{} not as expected**", pluralize(failures, "seed"))
    };
    let _ = writeln!(text, "{seeds}, {verdict}\n");
    text.extend(verdict_lines(summary).iter().map(|(line, _)| format!("* {line}\n")));
    text.push('\n');
    if summary.not_run > 0 {
        let _ = writeln!(text, "{} did not run.\n", pluralize(summary.not_run, "seed"));
    }
    if failures > 0 {
        text.push_str("| failure | seeds | command to reproduce the first seed |\n|---|---|---|\n");
    }
    for (name, group) in group_failures(results) {
        let mut seeds: Vec<String> =
            group.iter().take(MAX_LISTED_SEEDS).map(|failure| failure.seed.to_string()).collect();
        if group.len() > MAX_LISTED_SEEDS {
            seeds.push(format!("and {} more", group.len() - MAX_LISTED_SEEDS));
        }
        let _ = writeln!(
            text,
            "| {} | {} | `{}` |",
            escape_table_cell(name),
            seeds.join(", "),
            escape_table_cell(&group[0].replay)
        );
    }
    text
}

/// Escapes text for a Markdown table cell.
fn escape_table_cell(text: &str) -> String {
    escape_control_chars(text).replace('|', "\\|").replace('\n', " ")
}

/// Formats an error annotation as a workflow command:
/// <https://docs.github.com/actions/reference/workflow-commands-for-github-actions>. Line breaks and percent signs must
/// be escaped.
fn format_annotation(summary: &SweepSummary, failure: &SeedFailure) -> String {
    let escaped = |text: &str| text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let title = escaped(&format!("{}, seed {}", title(summary), failure.seed)).replace(':', "%3A").replace(',', "%2C");
    format!(
        "::error title={title}::{}",
        escaped(&format!("{}\n{}", escape_control_chars(&failure.reason), failure.replay))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_results() -> (SweepSummary, SeedResults) {
        let mut summary = SweepSummary::new("every-fault", "raft", 1);
        summary.seeds = 5;
        let failure = |seed, reason: &str, class| SeedFailure {
            seed,
            reason: reason.into(),
            replay: format!("schism run every-fault --system raft --seed {seed}"),
            class,
            checks: if class == FailureClass::Verdict {
                reason.split(", ").map(String::from).collect()
            } else {
                Vec::new()
            },
        };
        let failures = vec![
            failure(7, "lost_write", FailureClass::Verdict),
            failure(3, "lost_write, split_brain", FailureClass::Verdict),
            failure(4, "harness: <a|b> 100 %\nat \u{1b}[1m", FailureClass::Harness),
        ];
        (summary, SeedResults { expected: vec![1, 2], failures, ..SeedResults::default() })
    }

    #[test]
    fn junit_has_one_case_per_seed_and_reports_harness_errors_separately() {
        let (summary, results) = sample_results();
        let text = render_junit(&summary, &results);
        assert!(
            text.contains(r#"<testsuite name="every-fault under raft" tests="5" skipped="0" errors="1" failures="2">"#),
            "{text}"
        );
        assert!(text.contains(r#"<testcase name="seed 1" classname="schism.every-fault.raft""#), "{text}");
        assert!(
            text.contains("<failure message=\"lost_write\">schism run every-fault --system raft --seed 7</failure>"),
            "{text}"
        );
        assert!(text.contains("<error message=\"harness: &lt;a|b&gt; 100 %") && !text.contains('\u{1b}'), "{text}");
    }

    #[test]
    fn markdown_groups_seeds_by_check() {
        let (summary, results) = sample_results();
        let text = render_markdown(&summary, &results);
        assert!(text.starts_with("## every-fault under raft: 5 seeds, **3 seeds not as expected**\n"), "{text}");
        assert!(text.contains("| lost_write | 3, 7 | `schism run every-fault --system raft --seed 3` |\n"), "{text}");
        assert!(text.contains("| split_brain | 3 | "), "{text}");
        assert!(text.contains("| harness: <a\\|b> 100 % at \\u001b[1m | 4 |"), "{text}");
        let clean = render_markdown(&summary, &SeedResults::default());
        assert_eq!(
            clean,
            "## every-fault under raft: 5 seeds, all as expected\n\n* safety violations: 0\n* liveness violations: 0\n\
             * unavailable despite a connected majority: 0\n* inconclusive: 0\n\n"
        );
    }

    #[test]
    fn annotation_is_one_line() {
        let (summary, results) = sample_results();
        assert_eq!(
            format_annotation(&summary, &results.failures[2]),
            "::error title=every-fault under raft%2C seed 4::harness: <a|b> 100 %25%0Aat \\u001b[1m%0Aschism run every-fault --system raft --seed 4"
        );
    }
}
