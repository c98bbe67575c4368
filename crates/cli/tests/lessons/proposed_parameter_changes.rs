//! Each chapter proposes parameter changes under "Change one thing". These tests check that the changes are valid as
//! written and that they affect the results.

use super::runs::{failed_claims, run_lesson, selected_lessons};
use schism_lessons::lessons::{LessonFile, VariantComparison, builtin_lessons};
use schism_trace::rng::seed_range::SeedRange;
use std::path::Path;

/// Parses a code span of the form `--set NAME=VALUE --set NAME=VALUE`.
fn parse_options(options: &str) -> toml::Table {
    let mut change = toml::Table::new();
    for assignment in options.split("--set").skip(1) {
        let (name, value) = assignment.trim().split_once('=').expect(options);
        change.insert(name.into(), value.parse().unwrap_or_else(|_| value.into()));
    }
    change
}

/// Parses the changes that a chapter proposes in its section "Change one thing".
fn parse_proposed_changes(lesson: &LessonFile) -> Vec<toml::Table> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/lessons/{}.md", lesson.name));
    let text = std::fs::read_to_string(path).unwrap();
    let (_, after_heading) = text
        .split_once("\n## Change one thing\n")
        .unwrap_or_else(|| panic!("{} has no \"Change one thing\" section", lesson.name));
    let section = after_heading.split("\n## ").next().unwrap();

    // Every second piece between backticks is code.
    let code_spans = section.split('`').skip(1).step_by(2);
    let mut changes = Vec::new();
    for span in code_spans.filter(|span| span.contains('=')) {
        assert!(
            span.starts_with("--set "),
            "{}: write `{span}` with `--set`",
            lesson.name
        );
        changes.push(parse_options(span));
    }
    assert!(!changes.is_empty(), "{} proposes no change", lesson.name);
    changes
}

fn apply_change(lesson: &LessonFile, change: &toml::Table) -> LessonFile {
    let changed = lesson.with_parameters(change);
    changed.unwrap_or_else(|error| panic!("{}, {change:?}: {error}", lesson.name))
}

#[test]
fn proposed_changes_are_valid() {
    for lesson in builtin_lessons() {
        for change in parse_proposed_changes(&lesson) {
            let modified = apply_change(&lesson, &change);
            assert!(
                !modified.lesson.questions.is_empty(),
                "{}, {change:?}: no questions remain",
                lesson.name
            );
        }
    }
}

/// The slow lessons are included only if `SCHISM_SEEDS` is set.
#[test]
fn proposed_changes_affect_the_measurements() {
    let mut failures = Vec::new();
    for lesson in selected_lessons() {
        for seed in SeedRange::from_env(1).unwrap().iter() {
            let unchanged = measurements(&run_lesson(&lesson, seed));

            for change in parse_proposed_changes(&lesson) {
                let experiment = format!("{}, seed {seed}, {change:?}", lesson.name);
                let comparison = run_lesson(&apply_change(&lesson, &change), seed);
                if !comparison.all_claims_hold() {
                    failures.push(format!("{experiment}: {:?}", failed_claims(&comparison.claims)));
                }
                if measurements(&comparison) == unchanged {
                    failures.push(format!("{experiment} changes nothing"));
                }
            }
        }
    }

    assert!(failures.is_empty(), "{failures:#?}");
}

/// Returns the measurements as text, because NaN is not equal to itself.
fn measurements(comparison: &VariantComparison) -> Vec<String> {
    let claims = comparison.claims.iter();
    claims
        .map(|claim| format!("{} {} {:?}", claim.variant, claim.name, claim.measured))
        .collect()
}
