//! Each chapter proposes parameter changes under "Change one thing". These tests check that the changes are valid as
//! written and that they affect the results.

use super::runs::{failed_claims, run_lesson, selected_lessons};
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;
use schism_lessons::lessons::{LessonFile, VariantComparison, builtin_lessons};
use std::collections::BTreeMap;
use std::path::Path;

/// A set of parameter overrides, with the values as TOML text.
type ParameterChange = BTreeMap<String, String>;

/// Parses the assignments in one list item. They form one change, except that a repeated parameter starts a new one.
fn parse_list_item(item: &str) -> Vec<ParameterChange> {
    // Every second piece between backticks is code.
    let code_spans = item.split('`').skip(1).step_by(2);
    let assignments = code_spans.filter_map(|span| span.split_once(" = "));

    let mut changes = Vec::new();
    let mut change = ParameterChange::new();
    for (name, value) in assignments {
        if change.contains_key(name) {
            changes.push(std::mem::take(&mut change));
        }
        change.insert(name.into(), value.into());
    }
    if !change.is_empty() {
        changes.push(change);
    }
    changes
}

/// Parses the changes that a chapter proposes in its section "Change one thing".
fn parse_proposed_changes(lesson: &LessonFile) -> Vec<ParameterChange> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/lessons/{}.md", lesson.name));
    let text = std::fs::read_to_string(path).unwrap();
    let (_, after_heading) = text
        .split_once("\n## Change one thing\n")
        .unwrap_or_else(|| panic!("{} has no \"Change one thing\" section", lesson.name));
    let section = after_heading.split("\n## ").next().unwrap();

    let items = section.split("\n* ").skip(1);
    let changes: Vec<ParameterChange> = items.flat_map(parse_list_item).collect();
    assert!(!changes.is_empty(), "{} proposes no change", lesson.name);
    changes
}

/// Applies a change as a student would, by copying the lesson file and editing only the lines of the changed
/// parameters.
fn apply_change(lesson: &LessonFile, change: &ParameterChange) -> LessonFile {
    let text = find_builtin_lesson(&lesson.name).unwrap().text;
    let edit_line = |line: &str| {
        if let Some((name, _)) = line.split_once(" = ")
            && let Some(value) = change.get(name)
        {
            format!("{name} = {value}\n")
        } else {
            format!("{line}\n")
        }
    };

    // The section `[perturbed]` sets some of the same parameters, and must stay unchanged.
    let (head, rest) = text.split_once("[perturbed]").unwrap();
    let edited_head: String = head.lines().map(edit_line).collect();
    let modified = LessonFile::parse("yours.toml", &format!("{edited_head}[perturbed]{rest}"));
    let modified = modified.unwrap_or_else(|error| panic!("{}, {change:?}: {}", lesson.name, error.to_plain_text()));

    let parameters = modified.model.parameters();
    for (name, value) in change {
        let found = parameters
            .get(name)
            .unwrap_or_else(|| panic!("{} has no `{name}`", lesson.name));
        assert_eq!(found.to_string(), *value, "{}: {name}", lesson.name);
    }
    modified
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
        let measured = |comparison: &VariantComparison| {
            let claims = comparison.claims.iter();
            // Compare as text, because NaN is not equal to itself.
            claims
                .map(|claim| format!("{} {} {:?}", claim.variant, claim.name, claim.measured))
                .collect::<Vec<_>>()
        };
        let unchanged = measured(&run_lesson(&lesson, 0));

        for change in parse_proposed_changes(&lesson) {
            let comparison = run_lesson(&apply_change(&lesson, &change), 0);
            if !comparison.all_claims_hold() {
                failures.push(format!(
                    "{}, {change:?}: {:?}",
                    lesson.name,
                    failed_claims(&comparison.claims)
                ));
            }
            if measured(&comparison) == unchanged {
                failures.push(format!("{}, {change:?} changes nothing", lesson.name));
            }
        }
    }

    assert!(failures.is_empty(), "{failures:#?}");
}
