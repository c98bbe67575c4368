//! The explanation of a failure that a student receives.

use super::course_dir::{CourseDirArg, quote_path};
use super::student_submission::Submission;
use crate::course::diagnosis::FailureReason;
use crate::course::trial_runner::FailedRun;
use crate::course::{Course, CourseStep, Trial};
use schism::history::text_escaping::escape_control_chars;
use schism_viewer::TerminalStyle;
use schism_viewer::terminal_style::wrap_with_prefix;
use serde::{Serialize, Serializer};

/// The explanation of a failure. Fields that do not apply, or that the student must not see, are `None`.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct Feedback {
    /// The category of the failure: either the check that failed, or another reason why the run did not pass.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_reason")]
    pub reason: Option<FailureReason>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The Raft rule that the message names.
    #[serde(skip)]
    pub rule: Option<String>,
    /// The violation that clients observed as a consequence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub symptom: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hint: Option<String>,
    /// The URL that opens the run's report at the violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report: Option<String>,
    /// The command that reproduces and minimizes the run, from the directory in which the grader was started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reproduce: Option<String>,
}

fn serialize_reason<S: Serializer>(reason: &Option<FailureReason>, serializer: S) -> Result<S::Ok, S::Error> {
    reason.map(FailureReason::name).serialize(serializer)
}

impl Feedback {
    /// Returns the explanation of a failed run, without a report or a command.
    pub(crate) fn new(
        FailedRun { seed, diagnosis, .. }: &FailedRun,
        course: &Course,
        step: &CourseStep,
        trial: &Trial,
    ) -> Feedback {
        Feedback {
            reason: Some(diagnosis.reason),
            seed: Some(*seed),
            message: Some(diagnosis.message.clone()),
            rule: diagnosis.rule.clone(),
            symptom: diagnosis.symptom.clone(),
            hint: course.hint(step, trial, diagnosis).map(|hint| hint.trim().to_owned()),
            ..Feedback::default()
        }
    }

    /// Returns only the parts that reveal nothing about the seed.
    pub(crate) fn redact(self) -> Feedback {
        Feedback {
            reason: self.reason,
            hint: self.hint,
            ..Feedback::default()
        }
    }

    fn paragraphs(&self) -> Vec<String> {
        let mut paragraphs = Vec::new();
        let seed = self.seed.map_or(String::new(), |seed| format!("seed {seed}, "));
        match (self.reason.map(FailureReason::name), self.message.as_deref()) {
            (Some(reason), Some(message)) => paragraphs.push(format!("{seed}{reason}: {message}")),
            (Some(text), None) | (None, Some(text)) => paragraphs.push(format!("{seed}{text}")),
            (None, None) => {}
        }

        if let Some(symptom) = &self.symptom {
            paragraphs.push(format!("Clients saw {symptom}"));
        }
        if let Some(hint) = &self.hint {
            paragraphs.push(format!("Hint: {hint}"));
        }
        paragraphs
    }

    /// Returns the link and the command, each with its label.
    fn pasteable_lines(&self) -> impl Iterator<Item = (&str, &String)> {
        let is_violation = matches!(self.reason, Some(FailureReason::Check(_)));
        let command_label = if is_violation {
            "Minimize the run:"
        } else {
            "Repeat and view the run:"
        };

        let lines = [("View the run:", &self.report), (command_label, &self.reproduce)];
        lines
            .into_iter()
            .filter_map(|(label, line)| Some((label, line.as_ref()?)))
    }

    /// Formats the feedback for a terminal, indented by `indent` columns.
    pub(crate) fn to_terminal_text(&self, style: TerminalStyle, indent: usize) -> String {
        let margin = " ".repeat(indent);
        let wrap = |paragraph: String| wrap_with_prefix(&margin, &escape_control_chars(&paragraph), indent + 2) + "\n";
        let paragraphs: String = self.paragraphs().into_iter().map(wrap).collect();
        let mut text = style.replace_unsupported_chars(&paragraphs);

        // Neither wrap these lines nor restrict them to ASCII, so that they can be pasted.
        for (label, line) in self.pasteable_lines() {
            text += &format!("{margin}{label}\n{margin}  {}\n", escape_control_chars(line));
        }
        text
    }

    /// Formats the feedback as unwrapped lines with control characters escaped.
    pub(crate) fn to_plain_text(&self) -> String {
        let mut lines = self.paragraphs();
        lines.extend(self.pasteable_lines().map(|(label, line)| format!("{label} {line}")));

        let escaped: Vec<_> = lines.iter().map(|line| escape_control_chars(line)).collect();
        escaped.join("\n")
    }
}

/// Formats the `course debug` command for a trial, up to the value of its last option, `--seed`.
pub(crate) fn format_debug_command(
    course_dir: &CourseDirArg,
    submission: &Submission,
    step: &CourseStep,
    trial: &Trial,
) -> String {
    let command = course_dir.format_command(&format!("debug {}", quote_path(&submission.given_path)));
    format!("{command} --step {} --trial {} --seed", step.name, trial.name)
}
