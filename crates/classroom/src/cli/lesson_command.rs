//! `schism lesson`: runs a lesson or a case study. A lesson asks for a prediction before it shows the result.

use super::case_study_command::run_case_study;
use super::grade_command::GradeArgs;
use super::list_command;
use super::submission_file::write_submission;
use super::terminal_io::{print_text, prompt, usage_error, with_progress};
use crate::lessons::lesson_file::is_lesson_file;
use crate::lessons::lesson_text::student_seed;
use crate::lessons::question::Question;
use crate::lessons::{self, LessonFile, LessonVariant, VariantComparison, case_study};
use crate::report::case_study_view::CaseStudySteps;
use crate::report::lesson_html;
use crate::report::lesson_view::{LessonPrompt, LessonReview};
use crate::report::raft_replay::render_raft_report;
use crate::report::student_submission::{Submission, parse_student_id, submission_file_name};
use crate::report::terminal_text::{format_assumptions, format_claims, format_introduction, split_paragraphs};
use clap::{Args, Subcommand};
use schism::run::{self, RunOptions};
use schism::scenario::name_suggestions::allowed_names_help;
use schism::scenario::{self, size_limits};
use schism_commands::help::example;
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::recording_files::portable_scenario_arg;
use schism_commands::{CliError, CommandStatus, SeedArg, Terminal};
use schism_core::report::html::render_html_report;
use schism_core::report::json_lines::to_json_line;
use schism_viewer::command_name;
use schism_viewer::terminal_style::{Highlight, LINE_WIDTH, wrap_text};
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
    /// Show the results without answering.
    #[arg(long, conflicts_with_all = ["answer", "student"])]
    reveal: bool,
    /// Also write the results to FILE as a standalone HTML page.
    #[arg(long, value_name = "FILE", requires = "reveal")]
    html: Option<PathBuf>,
}

impl PredictionArgs {
    /// Returns the first lesson option that was given, if any.
    fn first_option(&self) -> Option<&'static str> {
        let given = [
            ("--student", self.student.is_some()),
            ("--answer", self.answer.is_some()),
            ("--reveal", self.reveal),
        ];
        given
            .into_iter()
            .find_map(|(option, is_given)| is_given.then_some(option))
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
        let wrong_option = |kind: &str, option: &str, help: &str| {
            CliError::Usage(format!("`{name}` is a {kind} and does not accept {option}; {help}"))
        };
        let case_option = if self.steps.requested_evidence.is_empty() {
            self.steps.cause.as_ref().map(|_| "--cause")
        } else {
            Some("--ask")
        };
        match (case_study::find_case(name), self.prediction.first_option(), case_option) {
            (Some(_), Some(option), _) => Err(wrong_option("case", option, "use --ask, --cause and --fix")),
            (Some(case), None, _) => run_case_study(case, self.seed.seed, &self.steps, terminal),
            (None, _, Some(option)) => {
                let lesson_file = load_lesson(name)?;
                Err(wrong_option(
                    "lesson",
                    option,
                    &format!("answer with --answer {}", lesson_file.lesson.example_answers()),
                ))
            }
            (None, ..) => self.run_lesson(name, &load_lesson(name)?, terminal),
        }
    }

    fn run_lesson(
        &self,
        name: &str,
        lesson_file: &LessonFile,
        terminal: &mut Terminal,
    ) -> Result<CommandStatus, CliError> {
        let PredictionArgs {
            student,
            answer,
            reveal,
            html,
            ..
        } = &self.prediction;
        ensure_no_overwrite([name], &[("--html", html)])?;
        let seed = student
            .as_deref()
            .map_or(self.seed.seed, |student| student_seed(student, &lesson_file.name));
        let mut lesson_file = lesson_file.with_shuffled_choices(seed);
        let file = self.submission_path(name, &lesson_file)?;
        // Reject invalid answers before any output, unless the questions depend on the runs.
        if let Some(answer) = answer.as_ref().filter(|_| !lesson_file.lesson.needs_answer_key()) {
            lesson_file.lesson.parse_answers(answer).map_err(usage_error)?;
        }
        // A student who passes `--answer` has already read the introduction and the questions.
        if answer.is_none() && !terminal.json {
            let background = split_paragraphs(&lesson_file.lesson.background);
            let text = format_introduction(&lesson_file.name, &lesson_file.title, &background, terminal.style);
            print_text(terminal, &text);
        }
        update_answer_key(&mut lesson_file, seed, terminal)?;
        let lesson_file = &lesson_file;
        let answer = answer
            .as_deref()
            .map(|text| lesson_file.lesson.parse_answers(text))
            .transpose()
            .map_err(usage_error)?;
        let needs_all_variants = answer.is_some() || *reveal;
        let all_variants = lesson_file.model.variants();
        let selected: Vec<_> = all_variants
            .iter()
            .filter(|variant| needs_all_variants || variant.name == lesson_file.lesson.evidence)
            .collect();
        let run = |variants: Vec<&'static LessonVariant>, terminal: &Terminal| {
            let steps = variants.len();
            with_progress(terminal, steps, |on_progress| {
                lessons::compare_with_progress(&*lesson_file.model, variants, seed, on_progress)
            })
        };
        let comparison = run(selected, terminal)?;
        if answer.is_none() || terminal.json {
            print_questions(lesson_file, &comparison, terminal);
        }
        let answer = match answer {
            None if !reveal && !terminal.json && std::io::stdin().is_terminal() => {
                Some(prompt_for_answers(lesson_file, terminal)?)
            }
            answer => answer,
        };
        if answer.is_none() && !reveal {
            self.print_answer_command(name, lesson_file, terminal);
            return Ok(CommandStatus::Expected);
        }
        let comparison = if needs_all_variants {
            comparison
        } else {
            run(all_variants.iter().collect(), terminal)?
        };
        if let (Some(path), Some(student), Some(answer)) = (&file, student, &answer) {
            write_submission(
                &Submission::new(lesson_file, student, seed, answer.clone(), comparison.digest()),
                path,
            )?;
        }
        let reveal_command = format!(
            "{} lesson {} --seed {seed} --reveal",
            command_name(),
            portable_scenario_arg(name)
        );
        self.print_results(
            lesson_file,
            &comparison,
            answer.as_deref(),
            (file.as_deref(), &reveal_command),
            terminal,
        );
        let mut write_errors = DeferredWriteErrors::default();
        if let Some(path) = html {
            let page = render_html(name, lesson_file, &comparison)?;
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(write_errors.final_status(if comparison.all_claims_hold() {
            CommandStatus::Expected
        } else {
            CommandStatus::Violation
        }))
    }

    /// Prints an example of the command that answers the questions.
    fn print_answer_command(&self, name: &str, lesson_file: &LessonFile, terminal: &mut Terminal) {
        if terminal.json {
            return;
        }
        let student = self.prediction.student.as_ref();
        let seed_option = student.map_or(format!("--seed {}", self.seed.seed), |student| {
            format!("--student {student}")
        });
        let (name, example) = (portable_scenario_arg(name), lesson_file.lesson.example_answers());
        terminal.line(&format!(
            "\nAnswer with:\n  {} lesson {name} {seed_option} --answer {example}",
            command_name()
        ));
    }

    /// Returns the path of the submission file, if `--student` was given. Returns an error if the file exists.
    fn submission_path(&self, name: &str, lesson_file: &LessonFile) -> Result<Option<PathBuf>, CliError> {
        let Some(student) = &self.prediction.student else {
            return Ok(None);
        };
        let path = self
            .prediction
            .out
            .join(submission_file_name(student, &lesson_file.name));
        if path.exists() {
            let path = path.display();
            return Err(CliError::Usage(format!(
                "{path} already exists and is not overwritten; to see the results, run:\n  {} lesson {} --seed {} --reveal",
                command_name(),
                portable_scenario_arg(name),
                student_seed(student, &lesson_file.name)
            )));
        }
        Ok(Some(path))
    }

    fn print_results(
        &self,
        lesson_file: &LessonFile,
        comparison: &VariantComparison,
        answer: Option<&[String]>,
        (file, reveal_command): (Option<&Path>, &str),
        terminal: &mut Terminal,
    ) {
        let (review, lesson, seed) = (
            LessonReview::new(lesson_file, comparison, answer),
            &lesson_file.lesson,
            comparison.seed,
        );
        let LessonReview { score, digest, .. } = review;
        let grades = if answer.is_some() { &review.grades[..] } else { &[] };
        if terminal.json {
            let revealed = json!({
                "name": lesson_file.name, "version": lesson.version, "seed": seed, "student": self.prediction.student,
                "answer": answer, "grades": grades, "score": score, "max_score": lesson.questions.len(), "claims": comparison.claims,
                "takeaway": lesson.takeaway, "digest": digest, "file": file.map(|file| file.display().to_string()),
            });
            return terminal.line(&to_json_line("revealed", revealed));
        }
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
            text += &format!("\nTo see all measurements:\n  {reveal_command}\n");
        }
        if !grades.is_empty() {
            let suffix = file.map_or(".".into(), |file| format!("; submission saved to {}", file.display()));
            text += &format!("\n{score} of {} correct{suffix}\n", grades.len());
        }
        text += &style.paint(
            Highlight::Dim,
            &format!("seed {seed}, lesson version {}, digest {digest}", lesson.version),
        );
        print_text(terminal, &(text + "\n"));
    }
}

/// Loads the built-in lesson called `name`, or else the lesson file at that path.
fn load_lesson(name: &str) -> Result<LessonFile, CliError> {
    if let Some(builtin) = lessons::find_lesson(name) {
        return Ok(builtin);
    }
    let path = Path::new(name);
    if !path.exists() {
        let names = [lessons::lesson_registry::lesson_names(), case_study::case_names()].concat();
        let allowed = allowed_names_help(name, names);
        return Err(CliError::input(format!(
            "no lesson, case study or file named `{name}`; {allowed}"
        )));
    }
    let text = size_limits::read_scenario_file(path)
        .map_err(|error| CliError::input(format!("cannot read {name}: {error}")))?;
    if !is_lesson_file(&text) {
        let help = format!(
            "to run it as a scenario:\n  {} compare {}",
            command_name(),
            portable_scenario_arg(name)
        );
        return Err(CliError::input(format!("{name} is not a lesson file; {help}")));
    }
    LessonFile::parse(name, &text).map_err(CliError::from)
}

/// Renders the results as HTML. For a lesson on Raft, or if a scenario has the same name as the lesson, this renders
/// the runs in the HTML viewer instead.
fn render_html(name: &str, lesson_file: &LessonFile, comparison: &VariantComparison) -> Result<String, CliError> {
    let seed = comparison.seed;
    if let Some(page) = render_raft_report(lesson_file, seed)? {
        return Ok(page);
    }
    let Some(scenario) = scenario::find_built_in(name).map(scenario::Scenario::prefer_fast) else {
        let command = format!(
            "{} lesson {} --seed {seed} --reveal",
            command_name(),
            portable_scenario_arg(name)
        );
        return Ok(lesson_html::render_lesson_report(lesson_file, comparison, &command));
    };
    let mut systems = crate::lessons::raft_script::classroom_systems();
    systems.retain(|system| scenario.settings.expect.contains_key(system.name()));
    let runs = run::compare(
        scenario.clone(),
        &systems,
        seed,
        &RunOptions::default().with_message_descriptions(true),
    )?;
    Ok(render_html_report(
        &runs.runs,
        Some(&runs),
        &format!("schism compare {name} --seed {seed} --sim fast"),
    ))
}

/// For a modified lesson, determines the correct choices by simulation and lists the questions that no longer apply.
fn update_answer_key(lesson_file: &mut LessonFile, seed: u64, terminal: &mut Terminal) -> Result<(), CliError> {
    let LessonFile { lesson, model, .. } = lesson_file;
    if !lesson.needs_answer_key() {
        return Ok(());
    }
    with_progress(terminal, 1, |_| lesson.compute_answer_key(&**model, seed))?;
    if !terminal.json {
        for Question { prompt, .. } in &lesson.skipped {
            let text = format!("Skipped, because it applies only to the unmodified lesson: {prompt}");
            print_text(terminal, &format!("\n{}\n", wrap_text(&text, LINE_WIDTH, 0)));
        }
    }
    Ok(())
}

/// Prints the evidence and the questions, without the answers.
fn print_questions(lesson_file: &LessonFile, comparison: &VariantComparison, terminal: &mut Terminal) {
    let view = LessonPrompt::new(lesson_file, comparison);
    if !terminal.json {
        return print_text(terminal, &view.to_text());
    }
    let tables: Vec<_> = view.evidence.iter().map(|chart| &chart.table).collect();
    let fields = json!({
        "name": lesson_file.name, "title": lesson_file.title, "version": lesson_file.lesson.version, "seed": comparison.seed,
        "variants": lesson_file.model.variant_names(), "background": lesson_file.lesson.background, "evidence": tables, "questions": view.questions,
    });
    terminal.line(&to_json_line("lesson", fields));
}

/// Prompts for an answer to each question.
fn prompt_for_answers(lesson_file: &LessonFile, terminal: &mut Terminal) -> Result<Vec<String>, CliError> {
    terminal.line("");
    let questions = (1..).zip(&lesson_file.lesson.questions);
    questions
        .map(|(number, question)| {
            prompt(terminal, &format!("Your answer to {number}: "), |text| {
                question.parse_answer(text)
            })
        })
        .collect()
}
