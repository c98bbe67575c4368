//! Tests that the texts of the lessons follow their parameters and measurements.

use schism_lesson_models::model_trait::{VariantResults, VariantSetup};
use schism_lesson_models::predictions::{Measurement, Prediction, check_predictions};
use schism_lesson_models::text_template::{UNAVAILABLE, format_number};
use schism_lessons::lessons::lesson_registry::find_builtin_lesson;
use schism_lessons::lessons::lesson_text::LessonText;
use schism_lessons::lessons::{LessonFile, VariantComparison, VariantRun, builtin_lessons, find_lesson};

/// Returns runs with the given measurement for each prediction, without simulating them.
fn fake_runs(file: &LessonFile, measure: fn(&Prediction) -> f64) -> VariantComparison {
    let seed = 0;
    let digest = schism_trace::digest::compute("");
    let predictions = file.model.predict();

    let mut runs = Vec::new();
    let mut claims = Vec::new();
    for variant in file.model.variants().iter().map(|variant| variant.name) {
        let own = predictions.iter().filter(|prediction| prediction.variant == variant);
        let measured: Vec<_> = own
            .map(|prediction| Measurement {
                claim: prediction.claim,
                value: measure(prediction),
            })
            .collect();
        claims.extend(check_predictions(&predictions, variant, &measured));

        let setup = VariantSetup {
            variant,
            seed,
            load: Vec::new(),
            faults: Vec::new(),
        };
        let results = VariantResults {
            measured,
            evidence: Vec::new(),
            traces: Default::default(),
            trace_digest: digest,
            simulated_s: 0.0,
        };
        runs.push(VariantRun { setup, results, digest });
    }
    VariantComparison { seed, runs, claims }
}

fn runs_as_predicted(file: &LessonFile) -> VariantComparison {
    fake_runs(file, |prediction| prediction.value)
}

fn as_number(parameter: toml::Value) -> Option<f64> {
    parameter.try_into().ok()
}

/// Returns the title and the texts of a built-in lesson, as they are written.
fn templates(name: &str) -> String {
    let file: toml::Table = find_builtin_lesson(name).unwrap().text.parse().unwrap();
    let lesson: LessonText = file["lesson"].clone().try_into().unwrap();
    format!("{} {}", file["title"].as_str().unwrap(), lesson.texts().join(" "))
}

#[test]
fn builtin_statements_follow_from_the_predictions() {
    for file in builtin_lessons() {
        let values = file.values.after_runs(&runs_as_predicted(&file).runs);
        let failed = values.fill(&templates(&file.name)).unwrap().failed_conditions;
        assert!(failed.is_empty(), "{}: {failed:?}", file.name);
    }
}

/// Whole numbers below six are exempt, because they are common as constants, as in "two round trips".
#[test]
fn builtin_texts_do_not_spell_out_parameters() {
    let number_words = [
        ("six", "6"),
        ("seven", "7"),
        ("eight", "8"),
        ("nine", "9"),
        ("twelve", "12"),
        ("sixteen", "16"),
        ("twenty", "20"),
        ("thirty", "30"),
        ("forty", "40"),
        ("fifty", "50"),
        ("hundred", "100"),
        ("million", "1,000,000"),
    ];

    let mut literals = Vec::new();
    for file in builtin_lessons() {
        let text = templates(&file.name).to_lowercase();
        let outside_tags = text.split(['{', '}']).step_by(2);
        let words: Vec<_> = outside_tags
            .flat_map(str::split_whitespace)
            .map(|word| word.trim_matches(|c: char| !c.is_alphanumeric()))
            .collect();

        for (name, value) in file.model.parameters() {
            let Some(value) = as_number(value).filter(|value| *value >= 6.0 || value.fract() != 0.0) else {
                continue;
            };

            let digits = format_number(value);
            if words
                .iter()
                .any(|&word| word == digits || number_words.contains(&(word, &digits)))
            {
                literals.push(format!("{}: write {{{name}}} instead of {digits}", file.name));
            }
        }
    }
    assert!(literals.is_empty(), "{literals:#?}");
}

#[test]
fn changed_parameters_leave_no_meaningless_numbers() {
    for original in builtin_lessons() {
        for (name, value) in original.model.parameters() {
            let Some(number) = as_number(value) else { continue };

            for changed in [0.0, 1.0, number / 2.0, number * 2.0] {
                let change: toml::Table = format!("{name} = {changed}").parse().unwrap();
                if original.model.with_parameters(&change).is_err() {
                    continue;
                }

                let file = original.with_parameters(&change).unwrap();
                let shown = file.explain(&runs_as_predicted(&file)).texts().join(" ");

                let is_negative = |word: &str| word.starts_with('-') && word.len() > 1;
                assert!(!shown.split_whitespace().any(is_negative), "{change}{shown}");
                assert!(!shown.contains(UNAVAILABLE), "{change}{shown}");
            }
        }
    }
}

#[test]
fn statement_that_the_run_contradicts_is_not_shown() {
    let file = find_lesson("split-brain").unwrap();
    let confirmed = file.explain(&runs_as_predicted(&file)).texts().join(" ");
    let refuted = file.explain(&fake_runs(&file, |_| 50.0)).texts().join(" ");

    for statement in ["Ana loses 14C", "It cannot commit"] {
        assert!(confirmed.contains(statement), "{confirmed}");
        assert!(!refuted.contains(statement), "{refuted}");
    }
    assert!(
        refuted.contains("west: 50 %. The prediction of 0 % does not hold"),
        "{refuted}"
    );
}
