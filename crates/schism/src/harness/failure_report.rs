//! The report that a failing test prints: the failed checks, the evidence, the minimized run, and commands to reproduce
//! it.
//!
//! The report is limited to [`MAX_LINES`] lines so that it is easy to scan in a CI log. The commands come last.

use super::repro_command::repro_command;
use super::test_failure::{FailingRun, MinimizedRun, RunOrigin, TestFailure};
use super::test_settings::{REPLAY_VAR, SAVE_VAR, SHRINK_VAR, TestSettings};
use crate::rng::seed_range::SEED_ENV_VAR;
use crate::shrink::join_check_names;
use schism_viewer::terminal_style::wrap_text;
use std::path::Path;

const MAX_LINES: usize = 22;
const LINE_WIDTH: usize = 100;
const MAX_EVIDENCE_LINES: usize = 4;
/// Limits a long panic message. The last output of a program is shorter.
const MAX_QUOTED_LINES: usize = 20;
/// The maximum number of retried operations shown.
const MAX_RETRIES: usize = 2;

/// Prints the failure report and fails the test.
///
/// # Panics
/// Always panics.
pub(super) fn fail(test: &TestSettings, failure: &TestFailure) {
    eprintln!("{}", format_failure(test, failure).join("\n"));
    // Unwind without running the panic hook, which would print a redundant message and a location in this crate.
    std::panic::resume_unwind(Box::new("test failed; see the report on stderr"));
}

fn format_failure(test: &TestSettings, failure: &TestFailure) -> Vec<String> {
    let name = test.libtest_name();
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
            lines.push(format!(
                "reproduce: {}",
                repro_command(test, SEED_ENV_VAR, &example.seed.to_string())
            ));
            lines.push(
                "to allow inconclusive seeds, set inconclusive = 0.1 (a fraction of the seeds) or \"allow\"".into(),
            );
            lines
        }
        TestFailure::Violation(failing) => self::format_failing_run(test, failing),
    }
}

fn format_failing_run(test: &TestSettings, failing: &FailingRun) -> Vec<String> {
    let (name, failed) = (test.libtest_name(), join_check_names(&failing.failed));
    let mut lines = vec![match &failing.origin {
        RunOrigin::Seed { seed, count, seeds } => {
            format!("{name} failed with seed {seed} ({count} of {seeds}): {failed}")
        }
        RunOrigin::Regression(file) => format!("{name} failed on regression {}: {failed}", display_path(test, file)),
        RunOrigin::Replay(file) => format!("{name} failed on replay of {}: {failed}", display_path(test, file)),
    }];
    let shrink_result = failing.minimized.as_ref().map(|minimized| &minimized.shrunk);
    if shrink_result.is_none_or(|shrunk| shrunk.explanation.as_ref().is_none_or(String::is_empty)) {
        lines.extend(
            failing
                .failed
                .first()
                .iter()
                .flat_map(|failed| format_evidence(&failed.explanation)),
        );
    }
    if let Some(shrunk) = shrink_result {
        let (before, after) = (&shrunk.before, &shrunk.after);
        lines.push(format!(
            "minimized to {} of {} faults, {} of {} operations, {} of {} nodes ({}):",
            after.faults,
            before.faults,
            after.operations,
            before.operations,
            after.nodes,
            before.nodes,
            match (
                failing.minimized.as_ref().is_some_and(|minimized| minimized.is_cached),
                shrunk.finished
            ) {
                (true, _) => "cached from an earlier run; still fails".to_owned(),
                (false, true) => format!("{} runs", shrunk.trials),
                (false, false) => format!("{} runs{}", shrunk.trials, budget_hint(failing)),
            },
        ));
        // Show the evidence from the minimized run, which is free of irrelevant operations.
        lines.extend(shrunk.explanation.iter().flat_map(|message| format_evidence(message)));
    }
    lines.extend(failing.details.table.iter().cloned());
    let attempts = failing.details.attempts.iter().take(MAX_RETRIES);
    lines.extend(attempts.flat_map(|attempts| wrap_lines(attempts, MAX_EVIDENCE_LINES, 2)));
    lines.extend(
        failing
            .details
            .sites
            .format_fired()
            .iter()
            .flat_map(|fired| wrap_lines(fired, 1, 2)),
    );
    if let Some(shrunk) = shrink_result {
        let shown = (MAX_LINES - 4 - usize::from(failing.details.html_report.is_some()))
            .saturating_sub(lines.len())
            .max(1);
        // List only the faults that the failure depends on.
        let needed: Vec<_> = shrunk.necessity.iter().filter(|row| row.needed).collect();
        for row in needed.iter().take(shown) {
            lines.extend(wrap_lines(
                &format!("{}; without it: {}", row.description, row.verdict_without),
                1,
                2,
            ));
        }
        if needed.len() > shown {
            lines.push(format!("  and {} more in the file", needed.len() - shown));
        }
    }
    lines.extend(format_next_steps(test, failing));
    lines
}

/// Formats the explanation of a failure. The lines after the first quote a program or a panic, and keep their line breaks.
fn format_evidence(explanation: &str) -> Vec<String> {
    let (summary, output) = explanation.split_once('\n').unwrap_or((explanation, ""));
    let mut lines = wrap_lines(summary, MAX_EVIDENCE_LINES, 2);

    lines.extend(
        output
            .lines()
            .take(MAX_QUOTED_LINES)
            .flat_map(|line| wrap_lines(line, 1, 4)),
    );
    if output.lines().count() > MAX_QUOTED_LINES {
        lines.push("    ...".into());
    }
    lines
}

/// Returns the commands that reproduce a failure, and the paths of the files that were written for it.
fn format_next_steps(test: &TestSettings, failing: &FailingRun) -> Vec<String> {
    let mut lines = vec![format!(
        "reproduce: {}",
        match &failing.origin {
            RunOrigin::Seed { seed, .. } => repro_command(test, SEED_ENV_VAR, &seed.to_string()),
            RunOrigin::Regression(file) | RunOrigin::Replay(file) =>
                repro_command(test, REPLAY_VAR, &display_path(test, file)),
        }
    )];
    if let Some(MinimizedRun { file, .. }) = &failing.minimized {
        lines.push(format!(
            "minimized: {}",
            repro_command(test, REPLAY_VAR, &display_path(test, file))
        ));
    }
    lines.extend(
        failing
            .details
            .html_report
            .iter()
            .map(|page| format!("report:    {}", display_path(test, page))),
    );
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

/// Returns a hint on how to continue shrinking after the budget has been exhausted.
fn budget_hint(failing: &FailingRun) -> String {
    let budget_s = failing.minimized.as_ref().map_or(0, |minimized| minimized.budget_s);
    format!(
        "; budget exhausted, set {SHRINK_VAR}={} to continue",
        budget_s.saturating_mul(4)
    )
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

/// Formats `path` relative to the package root, which is the test's working directory.
fn display_path(test: &TestSettings, path: &Path) -> String {
    path.strip_prefix(test.location.manifest_dir)
        .unwrap_or(path)
        .display()
        .to_string()
}
