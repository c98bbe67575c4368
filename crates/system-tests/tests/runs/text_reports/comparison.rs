//! Tests of the report of a comparison.

use crate::fixtures::{SPLIT_BRAIN, failing_run, passing_run};
use schism_commands::report::Report;
use schism_commands::report::system_comparison::ComparisonReport;
use schism_designs::{LEASE, PRIMARY_BACKUP_SYNC, QUORUM};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_report::compare::{SystemComparison, compare, compare_runs};
use schism_report::terminal_style::{LINE_WIDTH, TerminalStyle};
use schism_report::violation_text::format_certificates;
use schism_run::{RunOptions, System};
use schism_scenario::Scenario;
use snapbox::{assert_data_eq, file};

fn compact_text(comparison: &SystemComparison) -> String {
    render(&ComparisonReport {
        comparison,
        verbose: false,
    })
}

fn render(report: &ComparisonReport) -> String {
    let text = report.to_text(TerminalStyle::PLAIN);
    for line in text.lines() {
        assert!(line.len() <= LINE_WIDTH, "`{line}`");
        assert!(line.is_ascii(), "`{line}`");
        assert_eq!(line, line.trim_end());
    }
    text
}

#[test]
fn compact_and_verbose_output_match_snapshots() {
    let compact = compact_text(&SPLIT_BRAIN);
    let (table, timeline) = compact.split_once("\n\ntime").unwrap();
    assert!(table.lines().count() <= 22, "{compact}");
    assert!(timeline.lines().count() <= 20, "{compact}");
    assert_data_eq!(compact, file!["snapshots/comparison.txt"]);

    let verbose = render(&ComparisonReport {
        comparison: &SPLIT_BRAIN,
        verbose: true,
    });
    assert_data_eq!(verbose, file!["snapshots/comparison-verbose.txt"]);
}

/// Returns the report for a variant of a short scenario that has two sites and two faults.
fn small_text(systems: &[System], edit: impl FnOnce(&mut Scenario)) -> String {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../cli/tests/scenarios/small.toml");
    let mut scenario = schism_scenario::load(path).unwrap().prefer_fast();
    edit(&mut scenario);
    compact_text(&compare(scenario, systems, 0, &RunOptions::default()).unwrap())
}

#[test]
fn several_faults_and_systems_match_snapshot() {
    let systems = [RAFT, QUORUM, LEASE, PRIMARY_BACKUP_SYNC, DUAL_PRIMARY];
    assert_data_eq!(
        small_text(&systems, |_| {}),
        file!["snapshots/comparison-five-systems.txt"]
    );
}

#[test]
fn availability_names_its_period_and_site() {
    let pause = small_text(&[RAFT], |scenario| drop(scenario.faults.remove(0)));
    assert!(
        pause.contains("availability during the fault (1.5 s to 2 s)\n  east (2 of 3 nodes) "),
        "{pause}"
    );

    let quiet = small_text(&[RAFT], |scenario| {
        scenario.faults.clear();
        scenario.settings.sites.truncate(1);
    });
    assert!(
        quiet.contains("availability in the whole run\n  east (2 nodes) "),
        "{quiet}"
    );
    assert!(quiet.contains("served within 0.9 s.\n"), "{quiet}");
}

#[test]
fn sentences_are_not_repeated() {
    let mut failing = failing_run();
    failing.outcome.violations.truncate(1);
    failing.outcome.violations[0].certificate.finding = "counterexample".into();
    failing
        .spec
        .settings
        .expect
        .insert("dual-primary".into(), Default::default());

    let text = compact_text(&compare_runs(vec![failing, passing_run()]));

    for phrase in ["counterexample", "was expected to be safe"] {
        assert_eq!(text.matches(phrase).count(), 1, "{phrase}: {text}");
    }
}

#[test]
fn run_without_expectation_is_an_experiment_that_can_fail() {
    let mut runs = SPLIT_BRAIN.runs.clone();
    for run in &mut runs {
        run.spec.settings.expect.clear();
    }

    let comparison = compare_runs(runs);
    let text = compact_text(&comparison);

    assert!(!text.contains("expected"), "{text}");
    assert!(!comparison.as_expected);
    let unexpected = comparison.unexpected[0].to_string();
    assert!(unexpected.starts_with("dual-primary, split_brain: n"), "{unexpected}");
}

#[test]
fn excess_certificates_are_counted() {
    let mut run = failing_run();
    run.outcome.violations = vec![run.outcome.violations[0].clone(); 9];

    let texts = format_certificates(&run.outcome, 3, usize::MAX);
    assert_eq!(texts.len(), 4);
    assert_eq!(texts[3], "split_brain: and 6 more");
    assert_eq!(format_certificates(&run.outcome, 1, 1).len(), 1);
}

#[test]
fn unmet_expectation_is_reported() {
    let mut run = passing_run();
    run.spec.settings.expect.get_mut("raft").unwrap().safety = schism_scenario::ExpectedSafety::SplitBrain;

    let comparison = compare_runs(vec![run]);
    assert!(!comparison.as_expected);

    let text = compact_text(&comparison);
    assert!(
        text.contains("Not as expected: raft was expected to show a certified split-brain"),
        "{text}"
    );
    assert!(text.contains("pass, not as expected"), "{text}");
}
