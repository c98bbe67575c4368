//! The explanation of a failure that a student receives.

use super::course_dir::{CourseDirArg, quote_path};
use super::grader_process::GraderArgs;
use super::student_submission::Submission;
use crate::course::diagnosis::FailureReason;
use crate::course::evidence::EvidenceSection;
use crate::course::trial_runner::FailedRun;
use crate::course::{Course, CourseStep, Trial};
use schism_checks::history::text_escaping::escape_control_chars;
use schism_report::TerminalStyle;
use schism_report::terminal_style::wrap_with_prefix;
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
    /// The Raft rule that was broken. A message includes it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule: Option<String>,
    /// The events and states that show the failure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub evidence: Vec<EvidenceSection>,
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

/// A part of the feedback that starts on a new line.
enum Block {
    Paragraph(String),
    /// A line of a program's output, which is never wrapped.
    Quote(String),
    /// Text that is aligned after its label.
    Row {
        label: String,
        text: String,
    },
}

impl Block {
    fn to_line(&self) -> String {
        let line = match self {
            Block::Paragraph(text) => text.clone(),
            Block::Quote(line) => format!("  | {}", line.replace('\t', "    ")),
            Block::Row { label, text } => format!("{label}{text}"),
        };
        escape_control_chars(&line).into_owned()
    }

    fn wrap(&self, margin: &str) -> String {
        match self {
            Block::Paragraph(_) => wrap_with_prefix(margin, &self.to_line(), margin.len() + 2),
            Block::Quote(_) => format!("{margin}{}", self.to_line()),
            Block::Row { label, text } => {
                let prefix = format!("{margin}{label}");
                wrap_with_prefix(&prefix, &escape_control_chars(text), prefix.len())
            }
        }
    }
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
            evidence: diagnosis.evidence.clone(),
            symptom: diagnosis.symptom.clone(),
            hint: course.hint(step, trial, diagnosis).map(|hint| hint.trim().to_owned()),
            ..Feedback::default()
        }
    }

    /// Returns only the parts that reveal nothing about the seed.
    pub(crate) fn redact(self) -> Feedback {
        Feedback {
            reason: self.reason,
            rule: self.rule,
            hint: self.hint,
            ..Feedback::default()
        }
    }

    /// Returns the reason with the first line of the message, or with the rule if the message is withheld.
    fn headline(&self) -> Option<String> {
        let seed = self.seed.map_or(String::new(), |seed| format!("seed {seed}, "));
        let detail = match &self.message {
            Some(message) => message.lines().next().map(str::to_owned),
            None => self
                .rule
                .as_ref()
                .map(|rule| format!("a node broke the rule that {rule}")),
        };

        match (self.reason.map(FailureReason::name), detail.as_deref()) {
            (Some(reason), Some(detail)) => Some(format!("{seed}{reason}: {detail}")),
            (Some(text), None) | (None, Some(text)) => Some(format!("{seed}{text}")),
            (None, None) => None,
        }
    }

    fn blocks(&self) -> Vec<Block> {
        let mut blocks = Vec::new();
        blocks.extend(self.headline().map(Block::Paragraph));
        let program_output = self.message.as_deref().unwrap_or_default().lines().skip(1);
        blocks.extend(program_output.map(|line| Block::Quote(line.to_owned())));

        for EvidenceSection { title, rows } in &self.evidence {
            let width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
            blocks.push(Block::Paragraph(format!("{title}:")));
            blocks.extend(rows.iter().map(|(label, text)| Block::Row {
                label: format!("  {label:width$}  "),
                text: text.clone(),
            }));
        }

        if let Some(symptom) = &self.symptom {
            blocks.push(Block::Paragraph(format!("Clients saw {symptom}")));
        }
        if let Some(hint) = &self.hint {
            blocks.push(Block::Paragraph(format!("Hint: {hint}")));
        }
        blocks
    }

    /// Returns the link and the command, each with its label.
    fn pasteable_lines(&self) -> impl Iterator<Item = (&str, &String)> {
        let is_violation = self.reason.and_then(FailureReason::failed_check).is_some();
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
        let blocks: String = self.blocks().iter().map(|block| block.wrap(&margin) + "\n").collect();
        let mut text = style.replace_unsupported_chars(&blocks);

        // Neither wrap these lines nor restrict them to ASCII, so that they can be pasted.
        for (label, line) in self.pasteable_lines() {
            text += &format!("{margin}{label}\n{margin}  {}\n", escape_control_chars(line));
        }
        text
    }

    /// Formats the feedback as unwrapped lines with control characters escaped.
    pub(crate) fn to_plain_text(&self) -> String {
        let mut blocks = self.blocks();
        blocks.extend(
            self.pasteable_lines()
                .map(|(label, line)| Block::Paragraph(format!("{label} {line}"))),
        );

        let lines: Vec<String> = blocks.iter().map(Block::to_line).collect();
        lines.join("\n")
    }
}

/// Formats the `course debug` command for a trial, up to the value of its last option, `--seed`.
pub(crate) fn format_debug_command(
    course_dir: &CourseDirArg,
    grader: &GraderArgs,
    submission: &Submission,
    step: &CourseStep,
    trial: &Trial,
) -> String {
    let command = course_dir.format_command(&format!("debug {}", quote_path(&submission.given_path)));
    let sandbox = if grader.no_sandbox { " --no-sandbox" } else { "" };
    format!("{command}{sandbox} --step {} --trial {} --seed", step.name, trial.name)
}
