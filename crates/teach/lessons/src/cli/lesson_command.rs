//! `schism lesson`: runs a lesson or a case study. A lesson asks for a prediction before it shows the result.

use super::case_study_command::run_case_study;
use super::grade_command::GradeArgs;
use super::lesson_pages::{render_slides, render_story};
use super::lesson_runs::{load_lesson, simulate, simulate_all};
use super::list_command;
use super::parameter_changes::{ParameterChange, apply_changes, example_option, format_sliders, without_sliders};
use super::submission_file::write_submission;
use super::terminal_io::{print_text, prompt, usage_error};
use crate::lessons::lesson_text::student_seed;
use crate::lessons::{LessonFile, VariantComparison, case_study, find_lesson};
use crate::report::case_study_view::CaseStudySteps;
use crate::report::lesson_view::{LessonPrompt, LessonReview};
use crate::report::student_submission::{Submission, parse_student_id, submission_file_name};
use crate::report::terminal_text::{format_assumptions, format_claims, format_introduction, split_paragraphs};
use clap::{Args, Subcommand};
use schism_commands::help::example;
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::recording_files::portable_scenario_arg;
use schism_commands::{CliError, CommandStatus, SeedArg, Terminal};
use schism_report::command_name;
use schism_report::json_lines::to_json_line;
use schism_report::terminal_style::Highlight;
use serde_json::json;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// Arguments of `lesson`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct LessonArgs {
    #[command(subcommand)]
    command: Option<LessonSubcommand>,
    /// Name of a lesson or case study (see `list`), or path to a lesson file.
    #[arg(required = true)]
    name: Option<String>,
    #[command(flatten)]
    seed: SeedArg,
    #[command(flatten, next_help_heading = "Lesson options")]
    prediction: PredictionArgs,
    #[command(flatten, next_help_heading = "Case study options")]
    steps: CaseStudySteps,
}

/// Options for answering a lesson.
#[derive(Args)]
struct PredictionArgs {
    /// Derive the seed from ID and write the submission to ID-NAME.json.
    #[arg(long, value_name = "ID", value_parser = parse_student_id)]
    student: Option<String>,
    /// Directory for the submission file.
    #[arg(long, value_name = "DIR", default_value = ".", requires = "student")]
    out: PathBuf,
    /// Comma-separated answers to all questions (numbers and letters).
    #[arg(long)]
    answer: Option<String>,
    /// Change a parameter of the lesson; may be repeated.
    #[arg(long = "set", value_name = "NAME=VALUE", conflicts_with = "student")]
    changes: Vec<ParameterChange>,
    /// Show the results without answering.
    #[arg(long, conflicts_with_all = ["answer", "student"])]
    reveal: bool,
    /// Write the lesson to FILE, as a page that works offline.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["answer", "student"])]
    html: Option<PathBuf>,
    /// Write the lesson's slides for a projector to FILE.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["answer", "student", "html"])]
    slides: Option<PathBuf>,
}

impl PredictionArgs {
    /// Returns the first lesson option that was given, if any.
    fn first_option(&self) -> Option<&'static str> {
        let given = [
            ("--student", self.student.is_some()),
            ("--answer", self.answer.is_some()),
            ("--set", !self.changes.is_empty()),
            ("--reveal", self.reveal),
            ("--html", self.html.is_some()),
            ("--slides", self.slides.is_some()),
        ];
        given
            .into_iter()
            .find_map(|(option, is_given)| is_given.then_some(option))
    }

    /// Returns the file of `--html` or `--slides`.
    fn page_path(&self) -> Option<&Path> {
        self.html.as_deref().or(self.slides.as_deref())
    }

    /// Parses `--answer`, if it was given.
    fn parse_answers(&self, lesson_file: &LessonFile) -> Result<Option<Vec<String>>, CliError> {
        let Some(text) = &self.answer else { return Ok(None) };
        let answers = lesson_file.lesson.parse_answers(text).map_err(usage_error)?;
        Ok(Some(answers))
    }
}

/// The runs of all variants of a lesson, and the student's answers, if any.
struct LessonResults {
    comparison: VariantComparison,
    answer: Option<Vec<String>>,
}

fn claims_status(comparison: &VariantComparison) -> CommandStatus {
    if comparison.all_claims_hold() {
        CommandStatus::Expected
    } else {
        CommandStatus::Violation
    }
}

#[derive(Subcommand)]
enum LessonSubcommand {
    /// List the lessons and case studies.
    #[command(after_help = example("lesson list"))]
    List,
    /// Verify and score the submissions in a directory.
    #[command(after_help = example("lesson grade submissions --csv"))]
    Grade(GradeArgs),
}

impl LessonArgs {
    /// Runs the subcommand, lesson or case study.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        match &self.command {
            Some(LessonSubcommand::List) => return list_command::list(terminal),
            Some(LessonSubcommand::Grade(grade)) => return grade.run(terminal),
            None => {}
        }

        // clap requires a name if there is no subcommand.
        let name = self.name.as_deref().unwrap_or_default();
        if let Some(case) = case_study::find_case(name) {
            if let Some(option) = self.prediction.first_option() {
                return Err(CliError::Usage(format!(
                    "`{name}` is a case and does not accept {option}; use --ask, --cause and --fix"
                )));
            }
            return run_case_study(case, self.seed.seed, &self.steps, terminal);
        }

        let lesson_file = apply_changes(load_lesson(name)?, &self.prediction.changes)?;
        if let Some(option) = self.first_case_option() {
            let example = lesson_file.lesson.example_answers();
            return Err(CliError::Usage(format!(
                "`{name}` is a lesson and does not accept {option}; answer with --answer {example}"
            )));
        }
        self.run_lesson(name, &lesson_file, terminal)
    }

    /// Returns the first case study option that was given, if any.
    fn first_case_option(&self) -> Option<&'static str> {
        if !self.steps.requested_evidence.is_empty() {
            Some("--ask")
        } else if self.steps.cause.is_some() {
            Some("--cause")
        } else {
            None
        }
    }

    /// Presents a lesson, and shows its results if the student answers or passes `--reveal`.
    fn run_lesson(
        &self,
        name: &str,
        lesson_file: &LessonFile,
        terminal: &mut Terminal,
    ) -> Result<CommandStatus, CliError> {
        let options = &self.prediction;
        ensure_no_overwrite([name], &[("--html", &options.html), ("--slides", &options.slides)])?;

        let seed = match &options.student {
            Some(student) => student_seed(student, &lesson_file.name),
            None => self.seed.seed,
        };
        let mut lesson_file = lesson_file.with_shuffled_choices(seed);
        let submission_path = self.submission_path(name, &lesson_file)?;

        // The pages ask the questions themselves.
        if options.page_path().is_some() && !options.reveal {
            let comparison = simulate_all(&mut lesson_file, seed, terminal)?;
            return self.write_page(name, &lesson_file, &comparison, terminal);
        }

        // Reject invalid answers before any output, unless the questions depend on the runs.
        if !lesson_file.lesson.needs_answer_key() {
            options.parse_answers(&lesson_file)?;
        }

        // A student who passes `--answer` has already read the introduction and the questions.
        if options.answer.is_none() && !terminal.json {
            let background = split_paragraphs(&lesson_file.lesson.introduction());
            let text = format_introduction(&lesson_file.name, &lesson_file.title, &background, terminal.style);
            print_text(terminal, &text);
        }

        let Some(results) = self.ask_and_simulate(&mut lesson_file, seed, terminal)? else {
            self.print_answer_command(name, &lesson_file, terminal);
            return Ok(CommandStatus::Expected);
        };

        if let (Some(path), Some(student), Some(answer)) = (&submission_path, &options.student, &results.answer) {
            let submission = Submission::new(&lesson_file, student, seed, answer.clone(), results.comparison.digest());
            write_submission(&submission, path)?;
        }

        if terminal.json {
            self.print_results_as_json(&lesson_file, &results, submission_path.as_deref(), terminal);
        } else {
            self.print_results(name, &lesson_file, &results, submission_path.as_deref(), terminal);
        }

        self.write_page(name, &lesson_file, &results.comparison, terminal)
    }

    /// Writes the file of `--html` or `--slides`, if either was given. Returns the command's status.
    fn write_page(
        &self,
        name: &str,
        lesson_file: &LessonFile,
        comparison: &VariantComparison,
        terminal: &mut Terminal,
    ) -> Result<CommandStatus, CliError> {
        let status = claims_status(comparison);
        let Some(path) = self.prediction.page_path() else {
            return Ok(status);
        };

        let page = if self.prediction.slides.is_some() {
            render_slides(lesson_file, comparison, terminal)?
        } else {
            // The page adds the values of its sliders to the command.
            let changes = without_sliders(&self.prediction.changes, &lesson_file.sliders);
            let command = reveal_command(name, &changes, comparison.seed);
            render_story(lesson_file, comparison, command, terminal)?
        };

        let mut write_errors = DeferredWriteErrors::default();
        write_errors.write_html(&page, path, terminal)?;
        Ok(write_errors.final_status(status))
    }

    /// Shows the questions, takes the answers from `--answer` or from the terminal, and simulates all variants. Returns
    /// `None` if the results must stay hidden, because there are neither answers nor `--reveal`.
    fn ask_and_simulate(
        &self,
        lesson_file: &mut LessonFile,
        seed: u64,
        terminal: &mut Terminal,
    ) -> Result<Option<LessonResults>, CliError> {
        if self.prediction.answer.is_some() || self.prediction.reveal {
            let comparison = simulate_all(lesson_file, seed, terminal)?;
            let answer = self.prediction.parse_answers(lesson_file)?;
            let has_seen_questions = answer.is_some() && !terminal.json;
            if !has_seen_questions {
                print_questions(lesson_file, &comparison, terminal);
            }
            return Ok(Some(LessonResults { comparison, answer }));
        }

        // The questions need only the variant that provides the evidence, unless the runs decide which ones apply.
        let variants = lesson_file.model.variants();
        let mut comparison = if lesson_file.lesson.needs_answer_key() {
            simulate_all(lesson_file, seed, terminal)?
        } else {
            let evidence = lesson_file.model.variant(&lesson_file.lesson.evidence);
            simulate(lesson_file, evidence.into_iter(), seed, terminal)?
        };
        print_questions(lesson_file, &comparison, terminal);

        let is_interactive = !terminal.json && std::io::stdin().is_terminal();
        if !is_interactive {
            return Ok(None);
        }

        let answer = Some(prompt_for_answers(lesson_file, terminal)?);
        if comparison.runs.len() < variants.len() {
            comparison = simulate(lesson_file, variants.iter(), seed, terminal)?;
        }
        Ok(Some(LessonResults { comparison, answer }))
    }

    /// Prints an example of the command that answers the questions.
    fn print_answer_command(&self, name: &str, lesson_file: &LessonFile, terminal: &mut Terminal) {
        if terminal.json {
            return;
        }

        if lesson_file.lesson.questions.is_empty() {
            let command = reveal_command(name, &self.prediction.changes, self.seed.seed);
            return terminal.line(&format!("\nNo question remains. To see the measurements:\n  {command}"));
        }

        let seed_option = match &self.prediction.student {
            Some(student) => format!("--student {student}"),
            None => format!("--seed {}", self.seed.seed),
        };
        let command = lesson_command(name, &self.prediction.changes);
        let example = lesson_file.lesson.example_answers();
        terminal.line(&format!("\nAnswer with:\n  {command} {seed_option} --answer {example}"));
    }

    /// Returns the path of the submission file, if `--student` was given. Returns an error if the file exists.
    fn submission_path(&self, name: &str, lesson_file: &LessonFile) -> Result<Option<PathBuf>, CliError> {
        let Some(student) = &self.prediction.student else {
            return Ok(None);
        };

        // A submission names only its lesson, so `lesson grade` can use no other solutions than the built-in ones.
        let seed = student_seed(student, &lesson_file.name);
        if let Some(built_in) = find_lesson(&lesson_file.name)
            && !built_in
                .with_shuffled_choices(seed)
                .lesson
                .has_same_solutions(&lesson_file.lesson)
        {
            return Err(CliError::Usage(format!(
                "{name} has other solutions than the built-in lesson `{}`, against which its submission would be \
                 graded; omit --student",
                built_in.name
            )));
        }

        let path = self
            .prediction
            .out
            .join(submission_file_name(student, &lesson_file.name));
        if path.exists() {
            let path = path.display();
            let command = reveal_command(name, &[], seed);
            return Err(CliError::Usage(format!(
                "{path} already exists and is not overwritten; to see the results, run:\n  {command}"
            )));
        }
        Ok(Some(path))
    }

    fn print_results_as_json(
        &self,
        lesson_file: &LessonFile,
        results: &LessonResults,
        submission_path: Option<&Path>,
        terminal: &mut Terminal,
    ) {
        let LessonResults { comparison, answer } = results;
        let lesson = &lesson_file.lesson;
        let review = LessonReview::new(lesson_file, comparison, answer.as_deref());
        let grades = if answer.is_some() { &review.grades[..] } else { &[] };

        let revealed = json!({
            "name": lesson_file.name,
            "version": lesson.version,
            "seed": comparison.seed,
            "student": self.prediction.student,
            "answer": answer,
            "grades": grades,
            "score": review.score,
            "max_score": lesson.questions.len(),
            "claims": comparison.claims,
            "takeaway": review.takeaway.join("\n\n"),
            "digest": review.digest,
            "file": submission_path.map(|path| path.display().to_string()),
        });
        terminal.line(&to_json_line("revealed", revealed));
    }

    fn print_results(
        &self,
        name: &str,
        lesson_file: &LessonFile,
        results: &LessonResults,
        submission_path: Option<&Path>,
        terminal: &mut Terminal,
    ) {
        let LessonResults { comparison, answer } = results;
        let review = LessonReview::new(lesson_file, comparison, answer.as_deref());
        let seed = comparison.seed;
        let style = terminal.style;

        let mut text = format!("\n{}\n", style.paint(Highlight::Strong, "Results"));
        // Show the full table only on request, or if a prediction does not hold.
        if self.prediction.reveal || !comparison.all_claims_hold() {
            text += &format!(
                "{}\n\n{}\n",
                format_claims(lesson_file, &comparison.claims, style),
                format_assumptions(lesson_file)
            );
        }

        text += &review.to_text(style);
        if !self.prediction.reveal {
            let command = reveal_command(name, &self.prediction.changes, seed);
            text += &format!("\nTo see all measurements:\n  {command}\n");
        }

        if let Some(slider) = lesson_file.sliders.first() {
            text += &format!(
                "\nTo change a parameter, add an option such as `{}`:\n",
                example_option(slider)
            );
            text += &format_sliders(&lesson_file.sliders);
        }

        if answer.is_some() && !review.grades.is_empty() {
            let suffix = match submission_path {
                Some(path) => format!("; submission saved to {}", path.display()),
                None => ".".into(),
            };
            text += &format!("\n{} of {} correct{suffix}\n", review.score, review.grades.len());
        }

        let version = lesson_file.lesson.version;
        let footer = format!("seed {seed}, lesson version {version}, digest {}", review.digest);
        text += &style.paint(Highlight::Dim, &footer);
        print_text(terminal, &(text + "\n"));
    }
}

/// Returns the command that runs a lesson with `changes`.
fn lesson_command(name: &str, changes: &[ParameterChange]) -> String {
    let mut command = format!("{} lesson {}", command_name(), portable_scenario_arg(name));
    for change in changes {
        command += &format!(" {change}");
    }
    command
}

/// Returns the command that shows all results of a lesson.
fn reveal_command(name: &str, changes: &[ParameterChange], seed: u64) -> String {
    format!("{} --seed {seed} --reveal", lesson_command(name, changes))
}

/// Prints the evidence and the questions, without the answers.
fn print_questions(lesson_file: &LessonFile, comparison: &VariantComparison, terminal: &mut Terminal) {
    let view = LessonPrompt::new(lesson_file, comparison);
    if !terminal.json {
        return print_text(terminal, &view.to_text());
    }

    let fields = json!({
        "name": lesson_file.name,
        "title": lesson_file.title,
        "version": lesson_file.lesson.version,
        "seed": comparison.seed,
        "variants": lesson_file.model.variant_names(),
        "background": lesson_file.lesson.introduction(),
        "evidence": view.evidence,
        "questions": view.questions,
    });
    terminal.line(&to_json_line("lesson", fields));
}

/// Prompts for an answer to each question.
fn prompt_for_answers(lesson_file: &LessonFile, terminal: &mut Terminal) -> Result<Vec<String>, CliError> {
    terminal.line("");

    let mut answers = Vec::new();
    for (number, question) in (1..).zip(&lesson_file.lesson.questions) {
        let label = format!("Your answer to {number}: ");
        let answer = prompt(terminal, &label, |text| question.parse_answer(text))?;
        answers.push(answer);
    }
    Ok(answers)
}
