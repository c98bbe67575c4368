//! The texts that are shown after the runs: the explanations and the takeaway.
//!
//! A statement whose condition fails is left out. So is the explanation of a question whose prediction fails. If
//! nothing remains of an explanation, the measurement takes its place.

use super::choice_simulation::capitalize;
use super::lesson_file::LessonFile;
use super::lesson_text::LessonText;
use super::question::Question;
use super::variant_comparison::VariantComparison;
use schism_lesson_models::predictions::CheckedClaim;
use schism_lesson_models::text_template::format_rounded;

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
