//! Tests of the table at the start of a comparison.

use crate::fixtures::{failing_run, passing_run};
use schism_checks::{CheckName, Violation};
use schism_commands::report::Report;
use schism_commands::report::system_comparison::ComparisonReport;
use schism_report::compare::compare_runs;
use schism_report::terminal_style::{LINE_WIDTH, TerminalStyle};
use schism_run::CompletedRun;

/// Returns the lines of the report between its title and the definition of availability.
fn render_table(runs: &[CompletedRun], verbose: bool) -> Vec<String> {
    let comparison = compare_runs(runs.to_vec());
    let report = ComparisonReport {
        comparison: &comparison,
        verbose,
    };
    let text = report.to_text(TerminalStyle::PLAIN);

    let (title_and_table, _) = text.split_once("\nAvailability counts").expect(&text);
    title_and_table.lines().skip(1).map(str::to_owned).collect()
}

/// Returns the first line of the cell of `run` in the row with `label`.
fn cell(run: &CompletedRun, label: &str) -> String {
    let lines = render_table(std::slice::from_ref(run), false);
    match lines.iter().find_map(|line| line.strip_prefix(label)) {
        Some(cell) => cell.trim().to_owned(),
        None => panic!("no row starts with `{label}`: {lines:#?}"),
    }
}

#[test]
fn verdict_distinguishes_safety_liveness_and_availability() {
    let mut run = failing_run();
    let violation = run.outcome.violations[0].clone();

    for (checks, expected) in [
        (&[CheckName::LostWrite][..], "safety violation,"),
        (&[CheckName::CatchUp], "liveness violation,"),
        (&[CheckName::Reconfiguration], "liveness violation,"),
        (&[CheckName::ConnectedMajority], "unavailable,"),
        (
            &[CheckName::Liveness, CheckName::SplitBrain],
            "split-brain and liveness violation,",
        ),
    ] {
        run.outcome.violations = checks
            .iter()
            .map(|&check| Violation {
                check,
                ..violation.clone()
            })
            .collect();

        let text = cell(&run, "verdict");
        assert!(text.starts_with(expected), "{text}");
    }
}

#[test]
fn split_brain_without_duration_shows_two_writers() {
    let mut run = failing_run();
    run.outcome.two_writers_s = 0.0;
    assert_eq!(cell(&run, "two leaders serving writes"), "yes");
}

#[test]
fn only_a_store_is_called_linearizable() {
    let mut run = passing_run();
    run.outcome.properties.0.remove(&CheckName::Linearizability);
    let lines = render_table(&[run, passing_run()], false);
    assert_eq!(lines[2], "linearizable                not applicable            yes");
}

#[test]
fn any_number_of_systems_with_long_names_fits_the_line() {
    let mut run = failing_run();
    run.outcome.system = "nodes:python3 examples/nodes/python/a_program_with_a_long_name.py".into();
    let runs = vec![run; 7];

    for count in 1..=runs.len() {
        let text = render_table(&runs[..count], true).join("\n");
        assert!(text.lines().all(|line| line.len() <= LINE_WIDTH), "{text}");
        assert_eq!(text.matches("(293 of 293)").count(), count, "{text}");
    }
}
