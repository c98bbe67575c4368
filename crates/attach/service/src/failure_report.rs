//! The report that a failing test prints: the failed checks, the evidence, the minimized run, and commands to reproduce
//! it.
//!
//! Unless it lists steps, the report is limited to [`MAX_LINES`] lines so that it is easy to scan in a CI log. The
//! commands come last.

use crate::repro_command::repro_command;
use crate::test_failure::{FailingRun, RunOrigin, TestFailure};
use crate::test_settings::{REPLAY_VAR, TestSettings};
use schism_report::terminal_style::wrap_text;
use schism_scenario::shrink::{ShrinkResult, join_check_names};
use schism_search::failure::MinimizedRun;
use schism_search::test_options::{SAVE_VAR, SHRINK_VAR};
use schism_trace::rng::seed_range::SEED_ENV_VAR;
use std::path::Path;

const MAX_LINES: usize = 22;
const LINE_WIDTH: usize = 100;
const MAX_EVIDENCE_LINES: usize = 4;
/// Limits a long panic message. The last output of a program is shorter.
const MAX_QUOTED_LINES: usize = 20;
/// The maximum number of retried operations shown.
const MAX_RETRIES: usize = 2;
/// The lines after the listed faults: the number of omitted faults, two commands, and the note on saving.
const CLOSING_LINES: usize = 4;

/// Prints the failure report and fails the test.
///
/// # Panics
/// Always panics.
pub(crate) fn fail(test: &TestSettings, failure: &TestFailure) {
    let report = format_failure(test, failure).join("\n");
    eprintln!("{report}");

    // Unwind without running the panic hook, which would print a redundant message and a location in this crate.
    // The payload lets `#[should_panic(expected = "...")]` name the check that must fail.
    std::panic::resume_unwind(Box::new(report));
}

fn format_failure(test: &TestSettings, failure: &TestFailure) -> Vec<String> {
    let name = test.location.libtest_name();
    match failure {
        // Do not wrap a multi-line error. It contains a marker that must stay aligned with the source line above it.
        TestFailure::Harness(reason) if reason.contains('\n') => format!("{name} could not be run:\n{reason}")
            .lines()
            .map(str::to_owned)
            .collect(),
        TestFailure::Harness(reason) => wrap_lines(&format!("{name} could not be run: {reason}"), MAX_LINES, 0),
        TestFailure::Inconclusive { summary, example } => {
            let mut lines = vec![format!("{name} is inconclusive: no failures, but {summary}")];
            let Some(example) = example else { return lines };
            lines.extend(wrap_lines(&example.to_string(), MAX_EVIDENCE_LINES, 2));

            let command = repro_command(test, SEED_ENV_VAR, &example.seed.to_string());
            lines.push(format!("reproduce: {command}"));
            lines.push(
                "to allow inconclusive seeds, set inconclusive = 0.1 (a fraction of the seeds) or \"allow\"".into(),
            );
            lines
        }
        TestFailure::Search(report) => vec![format!("{name}: {report}")],
        TestFailure::Violation(failing) => format_failing_run(test, failing),
    }
}

fn format_failing_run(test: &TestSettings, failing: &FailingRun) -> Vec<String> {
    let mut lines = vec![format_headline(test, failing)];
    let details = &failing.details;
    if let Some(steps) = &failing.steps {
        lines.extend(steps.lines().map(str::to_owned));
    } else {
        lines.extend(format_evidence_and_reduction(failing));
        lines.extend_from_slice(&details.table);
        for attempts in details.attempts.iter().take(MAX_RETRIES) {
            lines.extend(wrap_lines(attempts, MAX_EVIDENCE_LINES, 2));
        }
    }
    if let Some(fired) = details.sites.format_fired() {
        lines.extend(wrap_lines(&fired, 1, 2));
    }

    // The needed faults get the lines that the rest of the report leaves free.
    if let Some(minimized) = &failing.minimized {
        let html_lines = if details.html_report.is_some() { 1 } else { 0 };
        let free_lines = MAX_LINES.saturating_sub(lines.len() + CLOSING_LINES + html_lines);
        lines.extend(format_needed_faults(&minimized.shrunk, free_lines.max(1)));
    }

    lines.extend(format_next_steps(test, failing));
    lines
}

/// Prefers the evidence of the minimized run, which is free of irrelevant operations, to that of the original run.
fn format_evidence_and_reduction(failing: &FailingRun) -> Vec<String> {
    let minimized = failing.minimized.as_ref();
    let minimized_evidence = minimized.and_then(|minimized| minimized.shrunk.explanation.as_deref());

    let mut lines = Vec::new();
    if minimized_evidence.is_none_or(str::is_empty)
        && let Some(failed) = failing.failed.first()
    {
        lines.extend(format_evidence(&failed.explanation));
    }
    if let Some(minimized) = minimized {
        lines.push(format_reduction(minimized));
    }
    if let Some(evidence) = minimized_evidence {
        lines.extend(format_evidence(evidence));
    }
    lines
}

fn format_headline(test: &TestSettings, failing: &FailingRun) -> String {
    let name = test.location.libtest_name();
    let failed = join_check_names(&failing.failed);
    match &failing.origin {
        RunOrigin::Seed { seed, count, seeds } => {
            format!("{name} failed with seed {seed} ({count} of {seeds}): {failed}")
        }
        RunOrigin::Regression(file) => format!("{name} failed on regression {}: {failed}", display_path(test, file)),
        RunOrigin::Replay(file) => format!("{name} failed on replay of {}: {failed}", display_path(test, file)),
    }
}

/// Describes how much smaller the minimized run is, and how the search for it ended.
fn format_reduction(minimized: &MinimizedRun) -> String {
    let ShrinkResult {
        before, after, trials, ..
    } = &minimized.shrunk;
    let search = if minimized.is_cached {
        "cached from an earlier run; still fails".to_owned()
    } else if minimized.shrunk.finished {
        format!("{trials} runs")
    } else {
        let larger_budget_s = minimized.budget_s.saturating_mul(4);
        format!("{trials} runs; budget exhausted, set {SHRINK_VAR}={larger_budget_s} to continue")
    };

    format!(
        "minimized to {} of {} faults, {} of {} operations, {} of {} nodes ({search}):",
        after.faults, before.faults, after.operations, before.operations, after.nodes, before.nodes,
    )
}

/// Lists up to `limit` of the faults that the failure depends on, and counts the rest.
fn format_needed_faults(shrunk: &ShrinkResult, limit: usize) -> Vec<String> {
    let needed: Vec<_> = shrunk.necessity.iter().filter(|fault| fault.needed).collect();

    let mut lines = Vec::new();
    for fault in needed.iter().take(limit) {
        let text = format!("{}; without it: {}", fault.description, fault.verdict_without);
        lines.extend(wrap_lines(&text, 1, 2));
    }
    if needed.len() > limit {
        lines.push(format!("  and {} more in the file", needed.len() - limit));
    }
    lines
}

/// Formats the explanation of a failure. The lines after the first quote a program or a panic, and keep their line
/// breaks.
fn format_evidence(explanation: &str) -> Vec<String> {
    let (summary, output) = explanation.split_once('\n').unwrap_or((explanation, ""));
    let mut lines = wrap_lines(summary, MAX_EVIDENCE_LINES, 2);

    for line in output.lines().take(MAX_QUOTED_LINES) {
        lines.extend(wrap_lines(line, 1, 4));
    }
    if output.lines().count() > MAX_QUOTED_LINES {
        lines.push("    ...".into());
    }
    lines
}

/// Returns the commands that reproduce a failure, and the paths of the files that were written for it.
fn format_next_steps(test: &TestSettings, failing: &FailingRun) -> Vec<String> {
    let first_command = match &failing.origin {
        RunOrigin::Seed { seed, .. } => format!("reproduce: {}", repro_command(test, SEED_ENV_VAR, &seed.to_string())),
        RunOrigin::Regression(file) | RunOrigin::Replay(file) => format!("replay: {}", replay_command(test, file)),
    };

    let mut lines = vec![first_command];
    if let Some(file) = &failing.minimized_file {
        lines.push(format!("minimized: {}", replay_command(test, file)));
    }
    if let Some(page) = &failing.details.html_report {
        lines.push(format!("report:    {}", display_path(test, page)));
    }

    match &failing.saved {
        Some(Ok(file)) => lines.push(format!("saved:     {}", display_path(test, file))),
        Some(Err(error)) => lines.push(format!("not saved: {error}")),
        None if failing.minimized.is_some() => lines.push(format!(
            "to save this run as a regression test, rerun the first command with {SAVE_VAR}=1"
        )),
        None => {}
    }
    lines
}

/// Wraps and indents `text`, truncating the result to `max_lines` lines.
fn wrap_lines(text: &str, max_lines: usize, indent: usize) -> Vec<String> {
    let wrapped = wrap_text(text, LINE_WIDTH - indent, 0);
    let mut lines: Vec<String> = wrapped
        .lines()
        .map(|line| format!("{:indent$}{}", "", line.trim_start()))
        .collect();

    if lines.len() > max_lines {
        lines.truncate(max_lines);
        if let Some(last) = lines.last_mut() {
            last.push_str(" ...");
        }
    }
    lines
}

/// Returns the shell command with which `test` replays the recording in `file`.
pub(crate) fn replay_command(test: &TestSettings, file: &Path) -> String {
    repro_command(test, REPLAY_VAR, &display_path(test, file))
}

/// Formats `path` relative to the package root, which is the test's working directory.
fn display_path(test: &TestSettings, path: &Path) -> String {
    path.strip_prefix(test.location.manifest_dir)
        .unwrap_or(path)
        .display()
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_output_is_cut_off_only_beyond_its_limit() {
        let with_output = |lines| format_evidence(&format!("n1 panicked{}", "\noutput".repeat(lines)));

        let mut expected = vec!["  n1 panicked"];
        expected.extend(["    output"; MAX_QUOTED_LINES]);
        assert_eq!(with_output(MAX_QUOTED_LINES), expected);

        expected.push("    ...");
        assert_eq!(with_output(MAX_QUOTED_LINES + 1), expected);
    }
}
