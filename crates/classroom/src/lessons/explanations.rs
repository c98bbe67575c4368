//! The texts that are shown after the runs: the explanations and the takeaway.
//!
//! A statement whose condition fails is left out. So is the explanation of a question whose prediction fails. If
//! nothing remains of an explanation, the measurement takes its place.

use super::choice_simulation::capitalize;
use super::lesson_file::LessonFile;
use super::lesson_text::LessonText;
use super::predictions::CheckedClaim;
use super::question::Question;
use super::text_template::format_rounded;
use super::variant_comparison::VariantComparison;

impl LessonFile {
    /// Returns the lesson's text with the explanations and the takeaway that apply to the runs of `comparison`.
    pub fn explain(&self, comparison: &VariantComparison) -> LessonText {
        let values = self.values.after_runs(&comparison.runs);
        // Parsing has checked the tags, but an expression can still be invalid for some measurements.
        let fill = |template: &str| match values.fill(template) {
            Ok(filled) => filled.text.trim().to_owned(),
            Err(error) => format!("Error {error}."),
        };

        let mut lesson = self.lesson.clone();
        lesson.takeaway = fill(&lesson.takeaway);
        for question in &mut lesson.questions {
            match question.find_claim(&comparison.claims) {
                Some(claim) => explain_measurement(question, claim, fill),
                None => explain_designs(question, fill),
            }
        }
        lesson
    }
}

/// Fills in the explanations of a question that `claim` answers.
fn explain_measurement(question: &mut Question, claim: &CheckedClaim, fill: impl Fn(&str) -> String) {
    let applicable = |template: &str| Some(fill(template)).filter(|text| claim.holds && !text.is_empty());

    if let Some(explanation) = &mut question.explanation {
        *explanation = applicable(explanation).unwrap_or_else(|| describe_claim(claim));
    }

    for choice in &mut question.choices {
        choice.explanation = match applicable(&choice.explanation) {
            Some(text) => text,
            None if choice.value == claim.measured => describe_claim(claim),
            None => "The run has a different result.".into(),
        };
    }
}

/// Fills in the explanations of choices that are designs, and adds a line for each of their runs.
fn explain_designs(question: &mut Question, fill: impl Fn(&str) -> String) {
    for choice in &mut question.choices {
        let mut lines = choice.run_summaries.clone();

        let explanation = fill(&choice.explanation).replace('\n', " ");
        if !explanation.is_empty() {
            lines.insert(0, explanation);
        } else if lines.is_empty() {
            lines.push("This choice was not simulated.".into());
        }

        choice.explanation = lines.join("\n");
    }
}

/// States the measurement, and the prediction with its rationale.
fn describe_claim(claim: &CheckedClaim) -> String {
    let format_value = |value: f64| match claim.statement {
        Some(_) if value == 0.0 => "no".into(),
        Some(_) => "yes".into(),
        None => format!("{} {}", format_rounded(value, 1), claim.unit)
            .trim_end()
            .to_owned(),
    };

    let name = claim.statement.as_ref().unwrap_or(&claim.name);
    let measured = claim.measured.map_or("not measured".into(), format_value);
    let predicted = format_value(claim.predicted);
    let prediction = if claim.holds {
        format!("The prediction was {predicted}: {}", claim.rationale)
    } else {
        format!("The prediction of {predicted} does not hold for this run")
    };
    format!("{}: {measured}. {prediction}.", capitalize(name))
}

#[cfg(test)]
mod tests {
    use super::super::lesson_registry::{LESSONS, find_builtin_lesson};
    use super::super::model_description::as_number;
    use super::super::model_trait::{VariantResults, VariantSetup};
    use super::super::predictions::{Measurement, Prediction};
    use super::super::text_template::{UNAVAILABLE, format_number};
    use super::super::variant_comparison::build_comparison;
    use super::super::{VariantRun, builtin_lessons, find_lesson};
    use super::*;

    /// Returns runs with the given measurement for each prediction, without simulating them.
    fn fake_runs(file: &LessonFile, measure: fn(&Prediction) -> f64) -> VariantComparison {
        let seed = 0;
        let digest = schism_core::trace::digest::compute("");
        let predictions = file.model.predict();

        let mut runs = Vec::new();
        for variant in file.model.variant_names() {
            let own = predictions.iter().filter(|prediction| prediction.variant == variant);
            let measured = own
                .map(|prediction| Measurement::new(prediction.claim, measure(prediction)))
                .collect();

            let setup = VariantSetup {
                variant,
                seed,
                load: Vec::new(),
                faults: Vec::new(),
            };
            let results = VariantResults {
                measured,
                evidence: Vec::new(),
                timelines: Vec::new(),
                trace_digest: digest,
                simulated_s: 0.0,
            };
            runs.push(VariantRun { setup, results, digest });
        }
        build_comparison(&*file.model, seed, runs)
    }

    fn runs_as_predicted(file: &LessonFile) -> VariantComparison {
        fake_runs(file, |prediction| prediction.value)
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
                let Some(value) = as_number(&value).filter(|value| *value >= 6.0 || value.fract() != 0.0) else {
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
        for builtin in LESSONS {
            let model = find_lesson(builtin.name).unwrap().model;
            for (name, value) in model.parameters() {
                let Some(number) = as_number(&value) else { continue };

                for changed in [0.0, 1.0, number / 2.0, number * 2.0] {
                    let change = format!("\n{name} = {changed}\n");
                    if model.with_parameters(&change.parse().unwrap()).is_err() {
                        continue;
                    }

                    // The comment sign disables the previous value.
                    let text = builtin.text.replacen(&format!("\n{name} = "), &format!("{change}#"), 1);
                    let file = LessonFile::parse("own.toml", &text).unwrap();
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
}
