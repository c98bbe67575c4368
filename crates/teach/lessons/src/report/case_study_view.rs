//! The view model of a case study in progress. The playground's script reads its serialized form.

use super::terminal_text::{Grade, format_choice, format_choices, format_grade, split_paragraphs};
use crate::lessons::case_study::{CaseRun, CaseStudy};
use crate::lessons::choice_simulation::CriterionResult;
use crate::lessons::question::{choice_letter, parse_choice};
use schism_lesson_models::evidence_tables::decimal_millis;
use schism_lesson_models::validation_error::ValidationError;
use schism_report::json_lines::to_json_line;
use schism_report::request_spans::{RequestSpan, RequestTimeline};
use schism_report::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle, pluralize, wrap_text, wrap_with_prefix};
use schism_run::RunError;
use schism_trace::digest::Digest;
use schism_trace::time::DurationExt;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::time::Duration;

/// The choices that a student has made in a case study.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "cli", derive(clap::Args))]
#[serde(default)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct CaseStudySteps {
    /// Numbers of the evidence items to request, separated by commas. Each item costs time, and the time budget is too
    /// small to request every item.
    #[cfg_attr(feature = "cli", arg(long = "ask", value_name = "NUMBERS", value_delimiter = ','))]
    #[cfg_attr(test, ts(as = "Option<_>"))]
    pub requested_evidence: Vec<usize>,
    /// Letter of the suspected cause. Shows whether it is correct, and lists the possible fixes.
    #[cfg_attr(feature = "cli", arg(long, value_name = "LETTER"))]
    pub cause: Option<String>,
    /// Letter of the fix to simulate.
    #[cfg_attr(feature = "cli", arg(long, value_name = "LETTER", requires = "cause"))]
    pub fix: Option<String>,
}

impl CaseStudySteps {
    /// Validates the steps and returns the indices of the chosen cause and fix.
    ///
    /// # Errors
    /// Returns an error if an inquiry or letter does not exist, the inquiries exceed the time budget, or a step was
    /// skipped.
    pub(crate) fn validate(&self, case: &CaseStudy) -> Result<(Option<usize>, Option<usize>), ValidationError> {
        case.minutes_for(&self.requested_evidence)?;

        let index =
            |text: &Option<String>, choices| text.as_deref().map(|text| parse_choice(text, choices)).transpose();
        let cause = index(&self.cause, case.causes.len())?;
        let fix = index(&self.fix, case.fix.choices.len())?;

        if cause.is_some() {
            case.require_evidence(&self.requested_evidence)?;
        } else if fix.is_some() {
            return Err(ValidationError::new(
                "no cause was chosen",
                "choose a cause before choosing a fix",
            ));
        }
        Ok((cause, fix))
    }

    /// Returns the command line that repeats these steps.
    pub(crate) fn to_command(&self, case: &str, seed: u64) -> String {
        let mut command = format!("{} lesson {case} --seed {seed}", schism_report::command_name());
        if !self.requested_evidence.is_empty() {
            let numbers: Vec<String> = self.requested_evidence.iter().map(usize::to_string).collect();
            command += &format!(" --ask {}", numbers.join(","));
        }
        if let Some(cause) = &self.cause {
            command += &format!(" --cause {cause}");
        }
        if let Some(fix) = &self.fix {
            command += &format!(" --fix {fix}");
        }
        command
    }
}

/// The parts of a case study that have been revealed to the student.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct CaseStudyView<'a> {
    #[serde(skip)]
    case: &'a CaseStudy,
    #[serde(skip)]
    seed: u64,
    /// The run from which the evidence is taken.
    #[serde(skip)]
    pub run: CaseRun,
    /// Whether the student has requested the request traces.
    #[serde(skip)]
    pub shows_traces: bool,
    name: &'a str,
    title: &'a str,
    minutes: u32,
    /// The minutes spent on inquiries.
    pub used: u32,
    situation: Vec<String>,
    symptom: String,
    inquiries: Vec<InquiryView<'a>>,
    causes: Vec<&'a str>,
    cause: Option<GradedChoice<'a>>,
    /// The possible fixes, once a cause has been chosen.
    fix: Option<FixOptions<'a>>,
    outcome: Option<FixOutcome<'a>>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct InquiryView<'a> {
    prompt: &'a str,
    minutes: u32,
    finds: Option<String>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct FixOptions<'a> {
    prompt: &'a str,
    choices: Vec<&'a str>,
}

/// A choice with its grade.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct GradedChoice<'a> {
    chosen: char,
    is_correct: bool,
    solution: char,
    /// The explanation of the chosen option.
    explanation: &'a str,
}

/// The result of the chosen fix.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct FixOutcome<'a> {
    verdict: GradedChoice<'a>,
    /// The measurements of the fix's run, or `None` if it cannot be simulated.
    #[serde(skip)]
    tried: Option<Vec<CriterionResult>>,
    ran: String,
    takeaway: Vec<String>,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    digest: Digest,
}

impl<'a> GradedChoice<'a> {
    fn new(chosen: usize, is_correct: impl Iterator<Item = bool>, explanation: &'a str) -> GradedChoice<'a> {
        let solution = is_correct.take_while(|is_correct| !is_correct).count();
        GradedChoice {
            chosen: choice_letter(chosen),
            is_correct: chosen == solution,
            solution: choice_letter(solution),
            explanation,
        }
    }

    fn to_text(&self, style: TerminalStyle) -> String {
        let grade = if self.is_correct {
            Grade::Correct
        } else {
            Grade::Incorrect
        };
        let summary = format_grade(&self.chosen.to_string(), grade, &self.solution.to_string(), style);
        format!("{summary}\n{}", format_choice(self.chosen, self.explanation))
    }
}

impl<'a> CaseStudyView<'a> {
    /// Runs `case` and returns a view in which nothing has been revealed.
    ///
    /// # Errors
    /// Returns an error if the run fails.
    pub(crate) fn new(case: &'a CaseStudy, seed: u64) -> Result<CaseStudyView<'a>, RunError> {
        let run_result = case.run_incident(seed)?;
        let inquiries = case.inquiries.iter();

        Ok(CaseStudyView {
            case,
            seed,
            shows_traces: false,
            name: &case.name,
            title: &case.title,
            minutes: case.minutes,
            used: 0,
            situation: split_paragraphs(&case.background),
            symptom: run_result.symptom.to_text(),
            inquiries: inquiries
                .map(|inquiry| InquiryView {
                    prompt: &inquiry.prompt,
                    minutes: inquiry.minutes,
                    finds: None,
                })
                .collect(),
            causes: case.causes.iter().map(|cause| cause.text.as_str()).collect(),
            cause: None,
            fix: None,
            outcome: None,
            run: run_result,
        })
    }

    /// Reveals the findings of the inquiries in `requested`. The slice must list every inquiry made so far, by its
    /// 1-based number.
    ///
    /// # Errors
    /// Returns an error if an inquiry does not exist or the time budget is exceeded.
    pub(crate) fn reveal_findings(&mut self, requested: &[usize]) -> Result<(), ValidationError> {
        self.used = self.case.minutes_for(requested)?;
        for index in requested.iter().map(|number| number - 1) {
            self.inquiries[index].finds = Some(self.run.findings[index].to_text());
            self.shows_traces |= self.case.inquiries[index].shows_traces;
        }
        Ok(())
    }

    /// Grades the cause at `index` and reveals the possible fixes.
    pub(crate) fn choose_cause(&mut self, index: usize) {
        let causes = &self.case.causes;
        self.cause = Some(GradedChoice::new(
            index,
            causes.iter().map(|cause| cause.correct),
            &causes[index].explanation,
        ));

        let choices = self
            .case
            .fix
            .choices
            .iter()
            .map(|choice| choice.text.as_str())
            .collect();
        self.fix = Some(FixOptions {
            prompt: &self.case.fix.prompt,
            choices,
        });
    }

    /// Simulates and grades the fix at `index`.
    ///
    /// # Errors
    /// Returns an error if the run fails.
    pub(crate) fn choose_fix(&mut self, index: usize) -> Result<(), RunError> {
        let case = self.case;
        let fixes = &case.fix.choices;
        let results = case.simulate_fix(index, self.seed)?;

        let summaries: Vec<String> = results
            .iter()
            .flatten()
            .map(|criterion| criterion.describe(case.claim_unit(&criterion.claim)))
            .collect();
        let ran = match &fixes[index].not_simulated {
            Some(reason) => format!("Not simulated: {reason}"),
            None => format!("Simulation result: {}", summaries.join(" ")),
        };

        let verdict = GradedChoice::new(index, fixes.iter().map(|fix| fix.correct), &fixes[index].explanation);
        self.outcome = Some(FixOutcome {
            verdict,
            tried: results,
            ran,
            takeaway: split_paragraphs(&case.takeaway),
            digest: self.run.digest,
        });
        Ok(())
    }

    /// Returns the latest step (the evidence, the graded cause or the fix's outcome) as a JSON line.
    pub(crate) fn to_json(&self) -> String {
        if let Some(outcome) = &self.outcome {
            let fields = json!({
                "name": self.name,
                "seed": self.seed,
                "fix": outcome.verdict,
                "tried": outcome.tried,
                "takeaway": self.case.takeaway,
                "digest": outcome.digest,
            });
            return to_json_line("fix", fields);
        }

        // The fix question appears once a cause has been chosen.
        if let Some(fix) = &self.fix {
            let fields = json!({
                "name": self.name,
                "seed": self.seed,
                "minutes": self.used,
                "cause": self.cause,
                "fix": fix.prompt,
                "fixes": fix.choices,
            });
            return to_json_line("cause", fields);
        }

        let requests = if self.shows_traces {
            self.run.representative_requests.as_slice()
        } else {
            &[]
        };
        let fields = json!({
            "name": self.name,
            "title": self.title,
            "seed": self.seed,
            "minutes": self.minutes,
            "situation": self.case.background,
            "symptom": self.symptom,
            "inquiries": self.inquiries,
            "causes": self.causes,
            "followed": requests,
        });
        to_json_line("case", fields)
    }

    /// Returns the latest step as text for the terminal.
    pub(crate) fn to_text(&self, style: TerminalStyle) -> String {
        if let Some(outcome) = &self.outcome {
            let verdict = outcome.verdict.to_text(style);
            let ran = wrap_with_prefix("   ", &outcome.ran, 3);
            let takeaway = wrap_text(&outcome.takeaway.join(" "), LINE_WIDTH, 0);
            let footer = format!("seed {}, digest {}", self.seed, outcome.digest);
            let footer = style.paint(Highlight::Dim, &footer);
            return format!("\nFix {verdict}{ran}\n\n{takeaway}\n\n{footer}\n");
        }

        if let (Some(cause), Some(fix)) = (&self.cause, &self.fix) {
            let prompt = wrap_text(fix.prompt, LINE_WIDTH, 0);
            let fixes = format_choices(&fix.choices);
            let used = format!("{} of {} minutes used.", self.used, self.minutes);
            return format!("\nCause {}\n{used}\n\n{prompt}\n{fixes}", cause.to_text(style));
        }

        self.format_evidence_step()
    }

    /// Formats the symptom, the inquiries with their findings so far, and the possible causes.
    fn format_evidence_step(&self) -> String {
        let mut text = format!(
            "\n{}\n\nYou have {} minutes to gather evidence:\n",
            wrap_text(&self.symptom, LINE_WIDTH, 0),
            self.minutes
        );
        for (number, InquiryView { prompt, minutes, .. }) in (1..).zip(&self.inquiries) {
            let prefix = format!("{number:>4}. ");
            let entry = wrap_with_prefix(&prefix, &format!("{prompt} ({minutes} minutes)"), prefix.len());
            text += &format!("{entry}\n{}", self.format_finding(number));
        }
        text + "\nWhat is the cause?\n" + &format_choices(&self.causes)
    }

    /// Formats the finding of the inquiry with this 1-based number. Returns an empty string if it was not requested.
    pub(crate) fn format_finding(&self, number: usize) -> String {
        let Some(finding) = &self.inquiries[number - 1].finds else {
            return String::new();
        };
        let requests = if self.case.inquiries[number - 1].shows_traces {
            self.run.representative_requests.as_slice()
        } else {
            &[]
        };

        let waterfalls: String = requests
            .iter()
            .map(|request| format_waterfall(request, 8) + "\n")
            .collect();
        format!("{}\n{waterfalls}", wrap_with_prefix("      > ", finding, 8))
    }
}

/// The maximum number of spans listed per request.
const MAX_LISTED_SPANS: usize = 12;

/// Formats one of a run's two representative requests, with a line per span. Spans beyond [`MAX_LISTED_SPANS`] are
/// summed up in one line.
fn format_waterfall(request: &RequestTimeline, indent: usize) -> String {
    let label = match request.served {
        Some(false) => "Slowest failed request",
        _ => "Median successful request",
    };
    let head = format!(
        "{label}, started at {:.2} s: {}.",
        request.at.as_secs_f64(),
        format_duration(request.latency())
    );
    let mut lines = vec![wrap_with_prefix(&" ".repeat(indent), &head, indent)];

    let line = |kind: &str, duration: Duration, description: &str| {
        let prefix = format!("{:indent$}{:>9}  {kind:<10}  ", "", format_duration(duration));
        wrap_with_prefix(&prefix, description, prefix.len())
    };
    let length = |span: &RequestSpan| span.until - span.from;

    let (listed, rest) = request.spans.split_at(request.spans.len().min(MAX_LISTED_SPANS));
    for span in listed {
        lines.push(line(span.kind.into(), length(span), &span.label));
    }
    if !rest.is_empty() {
        let steps = pluralize(rest.len() as u64, "more step");
        lines.push(line("", rest.iter().map(length).sum(), &format!("in {steps}")));
    }
    lines.join("\n")
}

/// Formats a duration in seconds or milliseconds.
fn format_duration(duration: Duration) -> String {
    if duration >= Duration::from_secs(1) {
        format!("{:.2} s", duration.decimal_secs())
    } else {
        format!("{:.2} ms", decimal_millis(duration))
    }
}
