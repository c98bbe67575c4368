//! Case studies: incidents that a student diagnoses from evidence.
//!
//! A case study is based on a lesson run whose configuration is hidden from the student. The student sees a symptom,
//! spends a time budget on further evidence, and then chooses a cause and a fix, which is simulated. All numbers in the
//! evidence come from that run; a test rejects hard-coded ones.
//!
//! Each wrong cause is consistent with the symptom. For each one, the case names a run of another lesson in which that
//! cause produces the same symptom. The case also names the evidence that rules the cause out.

use super::choice_simulation::{self, CriterionResult};
use super::lesson_file::find_lesson;
use super::question::{ChoiceSimulation, Question, SuccessCriterion, shuffle};
use super::variant_comparison::run_variant;
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::predictions::{Measurement, Prediction, claim_unit, format_quantity, measured_value};
use schism_lesson_models::traced_request::TracedRequest;
use schism_lesson_models::validation_error::ValidationError;
use schism_report::request_spans::RequestTimeline;
use schism_run::RunError;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_trace::digest::Digest;
use schism_trace::rng;
use serde::Deserialize;
use std::sync::Arc;

/// The name and contents of each file in `cases/`.
const CASES: &[(&str, &str)] = &[
    ("service-is-slow", include_str!("../../cases/service-is-slow.toml")),
    ("dns-is-slow", include_str!("../../cases/dns-is-slow.toml")),
    (
        "sites-are-cut-apart",
        include_str!("../../cases/sites-are-cut-apart.toml"),
    ),
];

/// A case study, as defined by a file in `cases/`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CaseStudy {
    /// The name used on the command line.
    pub name: String,
    /// A one-line title.
    pub title: String,
    /// The introduction shown to the student.
    pub background: String,
    /// The time budget for inquiries, in minutes.
    pub minutes: u32,
    /// The name of the lesson whose model is run.
    pub lesson: String,
    /// The variant and parameters that produce the incident.
    pub incident: ChoiceSimulation,
    /// The evidence shown at the start.
    pub symptom: EvidenceTemplate,
    /// The evidence that the student can request.
    pub inquiries: Vec<Inquiry>,
    /// The possible causes, exactly one of which is correct.
    pub causes: Vec<CandidateCause>,
    /// The question that asks for a fix.
    pub fix: Question,
    /// The conclusion shown at the end.
    pub takeaway: String,
}

/// A statement about the case's run that may include a measurement.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EvidenceTemplate {
    /// The statement. `{}` is replaced by the measured value.
    pub text: String,
    /// The name of the claim whose measurement is inserted.
    pub claim: Option<String>,
}

/// A piece of evidence that the student can request.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Inquiry {
    /// The question shown to the student.
    pub prompt: String,
    /// The cost of the inquiry, in minutes.
    pub minutes: u32,
    /// The result of the inquiry.
    pub finding: EvidenceTemplate,
    /// Whether the result includes the timelines of individual requests.
    #[serde(default)]
    pub shows_traces: bool,
}

/// A possible cause of the incident.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CandidateCause {
    /// A description of the cause.
    pub text: String,
    /// The reason why this cause is correct or incorrect.
    pub explanation: String,
    /// Whether this is the actual cause.
    #[serde(default)]
    pub correct: bool,
    /// The 1-based numbers of the inquiries that confirm or rule out this cause.
    pub decided_by: Vec<usize>,
    /// A run of another lesson in which this cause produces the same symptom as the case. Set only for incorrect
    /// causes.
    pub lookalike: Option<LookalikeRun>,
}

/// A run that shows the same symptom as the case, but for a different cause.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LookalikeRun {
    /// The name of the lesson to run.
    pub lesson: String,
    /// The variant and parameters to run.
    pub simulation: ChoiceSimulation,
    /// The condition under which the run shows the symptom.
    pub symptom: SuccessCriterion,
}

/// An evidence statement with its measured value.
#[derive(Debug, Clone, PartialEq)]
pub struct MeasuredEvidence {
    /// The statement. `{}` is replaced by the value.
    pub text: String,
    /// The value and its unit.
    pub value: Option<(f64, &'static str)>,
}

/// The evidence gathered from a case's run.
#[derive(Debug, Clone)]
pub struct CaseRun {
    /// The evidence shown at the start.
    pub symptom: MeasuredEvidence,
    /// The finding of each inquiry, in order.
    pub findings: Vec<MeasuredEvidence>,
    /// The slowest failed request and the median successful one, where they exist.
    pub representative_requests: Vec<RequestTimeline>,
    /// The digest of the run.
    pub digest: Digest,
}

/// Returns all case studies, in teaching order.
///
/// # Panics
/// Panics if an embedded file is invalid. The test suite parses every file.
pub fn all_cases() -> Vec<CaseStudy> {
    CASES.iter().map(|(name, text)| parse_embedded(name, text)).collect()
}

/// Returns the case study called `name`, if there is one.
///
/// # Panics
/// Panics if the embedded file is invalid.
pub fn find_case(name: &str) -> Option<CaseStudy> {
    CASES
        .iter()
        .find(|(known, _)| *known == name)
        .map(|(name, text)| parse_embedded(name, text))
}

/// Returns the names of all case studies.
pub(crate) fn case_names() -> Vec<&'static str> {
    CASES.iter().map(|(name, _)| *name).collect()
}

fn parse_embedded(name: &str, text: &str) -> CaseStudy {
    let text = schism_scenario::normalize_line_endings(text);
    let case: CaseStudy = toml::from_str(&text).unwrap_or_else(|error| panic!("cases/{name}.toml: {error}"));
    assert_eq!(case.name, name, "a case must be named after its file");
    case
}

impl EvidenceTemplate {
    /// Looks up the value and the unit of the statement's claim.
    fn fill(&self, measured: &[Measurement], predictions: &[Prediction]) -> MeasuredEvidence {
        let value = self.claim.as_ref().map(|claim| {
            let value = measured_value(measured, claim).expect("the case refers only to measured claims");
            let unit = claim_unit(predictions, claim).expect("the case refers only to predicted claims");
            (value, unit)
        });
        MeasuredEvidence {
            text: self.text.trim().to_string(),
            value,
        }
    }
}

impl MeasuredEvidence {
    /// Returns the statement with the value inserted.
    pub(crate) fn to_text(&self) -> String {
        let value = self
            .value
            .map_or(String::new(), |(value, unit)| format_quantity(value, unit));
        self.text.replace("{}", value.trim_end())
    }
}

/// Returns the slowest failed request and the median successful one.
fn representative_requests(requests: &[TracedRequest]) -> Vec<RequestTimeline> {
    let mut ended: Vec<&TracedRequest> = requests.iter().filter(|request| request.ended.is_some()).collect();
    ended.sort_by_key(|request| (request.latency(), request.at));
    let (served, unserved): (Vec<&TracedRequest>, Vec<&TracedRequest>) =
        ended.into_iter().partition(|request| request.served == Some(true));

    let slowest_unserved = unserved.last();
    let median_served = served.get(served.len() / 2);
    let chosen = [slowest_unserved, median_served].into_iter().flatten();
    chosen.map(|request| request.to_timeline()).collect()
}

impl CaseStudy {
    /// Shuffles the causes and fixes using `seed`.
    ///
    /// The case's name is mixed into the seed, so that the correct letter differs between cases.
    pub fn shuffled(mut self, seed: u64) -> CaseStudy {
        let seed = rng::hash_bytes(seed, self.name.as_bytes());
        shuffle(&mut self.causes, seed, 0);
        shuffle(&mut self.fix.choices, seed, 1);
        self
    }

    /// Checks that the student has requested some evidence. Without evidence, the student could only guess the cause.
    ///
    /// # Errors
    /// Returns an error if `requested` is empty.
    pub(crate) fn require_evidence(&self, requested: &[usize]) -> Result<(), ValidationError> {
        if requested.is_empty() {
            return Err(ValidationError::new(
                "no evidence was requested",
                "request evidence before choosing a cause",
            ));
        }
        Ok(())
    }

    /// Returns the lesson's model with this case's parameters.
    fn model(&self) -> Arc<dyn LessonModel> {
        model_with_parameters(&self.lesson, &self.incident)
    }

    /// Returns the unit of `claim`, or an empty string if the lesson has no such claim.
    ///
    /// # Panics
    /// Panics if the case names an unknown lesson or invalid parameters.
    pub fn claim_unit(&self, claim: &str) -> &'static str {
        claim_unit(&self.model().predict(), claim).unwrap_or("")
    }

    /// Runs the incident and measures the evidence.
    ///
    /// # Errors
    /// Returns an error if the run fails.
    ///
    /// # Panics
    /// Panics if the lesson's code panics, or if the case refers to an unknown variant or claim.
    pub fn run_incident(&self, seed: u64) -> Result<CaseRun, RunError> {
        let model = self.model();
        let variant = model
            .variant(&self.incident.variant)
            .expect("the case names a variant of its lesson");
        let run = run_variant(&*model, model.setup(variant, seed))?;

        let predictions = model.predict();
        let measure = |template: &EvidenceTemplate| template.fill(&run.results.measured, &predictions);
        Ok(CaseRun {
            symptom: measure(&self.symptom),
            findings: self.inquiries.iter().map(|inquiry| measure(&inquiry.finding)).collect(),
            representative_requests: representative_requests(&run.results.traces.requests),
            digest: run.digest,
        })
    }

    /// Simulates the fix at index `choice`. Returns `None` if it cannot be simulated.
    ///
    /// # Errors
    /// Returns an error if the run fails.
    ///
    /// # Panics
    /// Panics if the lesson's code panics, or if the case does not match its lesson.
    pub(crate) fn simulate_fix(&self, choice: usize, seed: u64) -> Result<Option<Vec<CriterionResult>>, RunError> {
        choice_simulation::simulate_choice(&*self.model(), &self.fix, &self.fix.choices[choice], seed)
    }

    /// Returns the total cost in minutes of the inquiries with these 1-based numbers.
    ///
    /// # Errors
    /// Returns an error if an inquiry does not exist or the total exceeds the time budget.
    pub fn minutes_for(&self, requested: &[usize]) -> Result<u32, ValidationError> {
        let mut minutes = 0;
        for number in requested {
            let inquiry = number.checked_sub(1).and_then(|index| self.inquiries.get(index));
            let Some(inquiry) = inquiry else {
                let help = format!("allowed: 1 to {}", self.inquiries.len());
                return Err(ValidationError::new(format!("unknown inquiry {number}"), help));
            };
            minutes += inquiry.minutes;
        }

        if minutes > self.minutes {
            let help = format!("only {} minutes are available, so request less evidence", self.minutes);
            return Err(ValidationError::new(
                format!("the requested evidence takes {minutes} minutes"),
                help,
            ));
        }
        Ok(minutes)
    }
}

/// Returns the model of a lesson with overridden parameters.
fn model_with_parameters(lesson: &str, simulation: &ChoiceSimulation) -> Arc<dyn LessonModel> {
    let file = find_lesson(lesson).unwrap_or_else(|| {
        panic!(
            "unknown lesson `{lesson}`; {}",
            allowed_names_help(lesson, super::lesson_registry::lesson_names())
        )
    });
    file.model
        .with_parameters(&simulation.parameters)
        .unwrap_or_else(|error| panic!("{lesson}: {error}"))
}
