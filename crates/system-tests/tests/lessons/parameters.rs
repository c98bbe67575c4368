//! Tests of the errors for invalid sliders and for parameters that conflict.

use schism_lesson_models::model_description::as_number;
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::parameter_bounds::check_bounds;
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;
use schism_lessons::lessons::{LessonFile, builtin_lessons, find_lesson};

fn change(name: &str, value: f64) -> toml::Table {
    toml::Table::from_iter([(name.to_owned(), value.into())])
}

/// Returns the number of the first line of `text` that starts with `start`.
fn line_of(text: &str, start: &str) -> usize {
    text.lines().position(|line| line.starts_with(start)).expect(start) + 1
}

#[test]
fn invalid_slider_is_reported_with_its_line() {
    let text = find_builtin_lesson("five-data-centres").unwrap().text;
    for (from, to, expected) in [
        (
            "parameter = \"virginia_ms\"",
            "parameter = \"virgina_ms\"",
            "did you mean `virginia_ms`?",
        ),
        (
            "parameter = \"tokyo_ms\"",
            "parameter = \"virginia_ms\"",
            "has two sliders",
        ),
        ("min = 20", "min = 50", "extend it to 45"),
        ("max = 150", "max = 10", "above `min`"),
        ("max = 150", "max = inf", "finite"),
        ("step = 5", "step = 0", "positive number"),
        ("step = 5", "step = 7", "equal steps"),
        ("step = 5", "step = 2.5", "whole number"),
    ] {
        let error = LessonFile::parse("own.toml", &text.replacen(from, to, 1)).unwrap_err();
        assert_eq!(error.line, line_of(text, from), "{error:?}");
        assert!(error.to_plain_text().contains(expected), "{expected} in:\n{error:?}");
    }
}

#[test]
fn fourth_slider_is_rejected() {
    let slider = |name| format!("\n[[sliders]]\nparameter = '{name}'\nlabel = 'Servers'\nmin = 1\nmax = 7\nstep = 1");
    let three = find_builtin_lesson("split-brain").unwrap().text.to_owned() + &slider("east");
    assert_eq!(LessonFile::parse("own.toml", &three).unwrap().sliders.len(), 3);

    let error = LessonFile::parse("own.toml", &(three + &slider("west"))).unwrap_err();
    assert_eq!(error.help.unwrap(), "keep at most 3");
}

#[test]
fn slider_has_the_changed_value() {
    let lesson = find_lesson("five-data-centres").unwrap();
    let changed = lesson.with_parameters(&change("tokyo_ms", 60.0)).unwrap();
    let values: Vec<f64> = changed.sliders.iter().map(|slider| slider.value).collect();
    assert_eq!(values, [45.0, 60.0]);
}

/// Returns the parameters and values that a remedy such as ``set `a` to at most 2, or `b` to at least 5`` suggests.
fn suggestions(help: &str) -> Vec<(&str, f64)> {
    let Some(list) = help.strip_prefix("set ") else {
        return Vec::new();
    };

    let mut suggestions = Vec::new();
    for item in list.split(", or ") {
        let name = item.split('`').nth(1).expect(help);
        let (_, value) = item.rsplit_once(' ').expect(help);
        suggestions.push((name, value.parse().expect(help)));
    }
    suggestions
}

/// Asserts that the rejection of `model` blames `name`, and that its remedies work. Returns how many of them change
/// another parameter.
fn assert_rejection_helps(model: &dyn LessonModel, original: &toml::Table, name: &str) -> usize {
    let Err(rejected) = check_bounds(model, original) else {
        return 0;
    };
    assert_eq!(rejected.name, name, "{rejected:?}");

    let help = &rejected.error.help;
    let suggestions = suggestions(help);
    let has_remedy = help.starts_with("allowed") || suggestions.first().is_some_and(|(first, _)| *first == name);
    assert!(has_remedy, "{rejected:?}");

    for (suggested, value) in &suggestions {
        assert!(rejected.error.problem.contains(suggested), "{rejected:?}");
        assert!(value.to_string().len() <= 8, "not rounded: {rejected:?}");
        assert!(
            model.with_parameters(&change(suggested, *value)).is_ok(),
            "{rejected:?}"
        );
    }
    suggestions.iter().filter(|(suggested, _)| *suggested != name).count()
}

#[test]
fn rejection_blames_the_changed_parameter_and_suggests_accepted_values() {
    let mut conflicts = 0;
    for lesson in builtin_lessons() {
        let original = lesson.model.parameters();
        for (name, value) in &original {
            let Some(value) = as_number(value) else { continue };

            for changed in [(value / 4.0).floor(), (value * 4.0).ceil()] {
                let model = lesson.model.with_unchecked_parameters(&change(name, changed)).unwrap();
                conflicts += assert_rejection_helps(&*model, &original, name);
            }
        }
    }
    assert!(conflicts > 0, "no change violates the bound of another parameter");
}
