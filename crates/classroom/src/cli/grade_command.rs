//! `schism lesson grade`: verifies and scores a class's submissions by rerunning them.

use super::submission_file::read_submission;
use super::terminal_io::with_progress;
use crate::lessons::lesson_text::{grade_answers, score, student_seed};
use crate::lessons::question::GradedAnswer;
use crate::lessons::{self, LessonFile};
use crate::report::class_report;
use crate::report::student_submission::Submission;
use clap::Args;
use schism::history::text_escaping::escape_spreadsheet_cell;
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::recording_files;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_core::report::json_lines;
use schism_viewer::command_name;
use schism_viewer::terminal_style::pluralize;
use schism_viewer::text_table::{Column, format_rows};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use strum::VariantArray;

/// Arguments of `schism lesson grade`.
#[derive(Args)]
pub(crate) struct GradeArgs {
    /// Directory to search recursively for submissions.
    directory: PathBuf,
    /// Print the results as CSV.
    #[arg(long)]
    csv: bool,
    /// Write the distribution of the class's predictions to FILE as a standalone HTML page.
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

/// The status of a submission file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, strum::Display, VariantArray)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
enum SubmissionStatus {
    /// The submission was verified and scored.
    Ok,
    /// The file was modified after it was written.
    Edited,
    /// The file does not have the name under which it was written.
    Renamed,
    /// The directory contains another submission by the same student for the same lesson.
    Duplicate,
    /// The submission is for a different version of the lesson.
    WrongVersion,
    /// The file is not a valid submission.
    #[default]
    Unreadable,
}

/// The graded answers of a valid submission, or the status and reason of an invalid one.
type VerificationResult = Result<Vec<GradedAnswer>, (SubmissionStatus, String)>;

/// The grading result for one file.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
struct GradeRow {
    file: String,
    student: Option<String>,
    lesson: Option<String>,
    state: SubmissionStatus,
    score: Option<usize>,
    max_score: Option<usize>,
    answer: Option<String>,
    reason: Option<String>,
    #[serde(skip)]
    graded_answers: Vec<GradedAnswer>,
}

impl GradeArgs {
    /// Grades every file. The exit code is 0 if all files were scored, and 1 otherwise.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let files = find_submissions(&self.directory)?;
        ensure_no_overwrite(&files, &[("--html", &self.html)])?;
        if files.is_empty() {
            let dir = self.directory.display();
            return Err(CliError::input(format!(
                "no .json files found in {dir}; create a submission with `{} lesson NAME --student ID`",
                command_name()
            )));
        }
        let lessons: BTreeMap<String, LessonFile> = lessons::builtin_lessons()
            .into_iter()
            .map(|lesson_file| (lesson_file.name.clone(), lesson_file))
            .collect();
        let submissions: Vec<(PathBuf, Result<Submission, String>)> = files
            .into_iter()
            .map(|file| (file.clone(), read_submission(&file)))
            .collect();
        let rows = with_progress(terminal, submissions.len(), |on_progress| {
            let grade = |(file, submission): &(PathBuf, _)| {
                self.grade(file, submission, &submissions, &lessons)
                    .inspect(|_| on_progress())
            };
            submissions
                .iter()
                .map(grade)
                .collect::<Result<Vec<GradeRow>, CliError>>()
        })?;
        self.print(&rows, terminal)?;
        let mut write_errors = DeferredWriteErrors::default();
        if let Some(path) = &self.html {
            let page = self.render_html(&rows, &lessons);
            write_errors.write_html(&page, path, terminal)?;
        }
        Ok(
            write_errors.final_status(if rows.iter().all(|row| row.state == SubmissionStatus::Ok) {
                CommandStatus::Expected
            } else {
                CommandStatus::Violation
            }),
        )
    }

    /// Renders the class's predictions as an HTML page.
    fn render_html(&self, rows: &[GradeRow], lessons: &BTreeMap<String, LessonFile>) -> String {
        let to_submission = |row: &GradeRow| {
            let GradeRow {
                student,
                lesson,
                graded_answers: grades,
                reason,
                file,
                ..
            } = row.clone();
            class_report::GradedSubmission {
                student,
                lesson,
                grades,
                reason,
                file,
            }
        };
        let submissions: Vec<class_report::GradedSubmission> = rows.iter().map(to_submission).collect();
        let dir = recording_files::portable_scenario_arg(&self.directory.display().to_string());
        let in_order: Vec<&LessonFile> = lessons::lesson_registry::lesson_names()
            .iter()
            .filter_map(|name| lessons.get(*name))
            .collect();
        class_report::render_class_report(
            &in_order,
            &submissions,
            &format!("{} lesson grade {dir} --html FILE", command_name()),
        )
    }

    fn display_path(&self, file: &Path) -> String {
        file.strip_prefix(&self.directory).unwrap_or(file).display().to_string()
    }

    fn grade(
        &self,
        file: &Path,
        submission: &Result<Submission, String>,
        all_submissions: &[(PathBuf, Result<Submission, String>)],
        lessons: &BTreeMap<String, LessonFile>,
    ) -> Result<GradeRow, CliError> {
        let display_path = self.display_path(file);
        let submission = match submission {
            Ok(submission) => submission,
            Err(reason) => {
                return Ok(GradeRow {
                    file: display_path,
                    state: SubmissionStatus::Unreadable,
                    reason: Some(reason.clone()),
                    ..GradeRow::default()
                });
            }
        };
        let has_expected_name =
            |file: &Path| file.file_name().and_then(|name| name.to_str()) == Some(&submission.file_name());
        // Of several files with the same content, the first counts as the original.
        let index = all_submissions.iter().position(|(other, _)| other == file);
        let duplicate = all_submissions.iter().enumerate().find(|(other, (path, candidate))| {
            let is_same_student_and_lesson = |candidate: &Submission| {
                candidate.student == submission.student && candidate.lesson == submission.lesson
            };
            let is_copy = |candidate: &Submission| candidate == submission && index.is_some_and(|index| index < *other);
            path != file
                && has_expected_name(path)
                && candidate
                    .as_ref()
                    .is_ok_and(|candidate| is_same_student_and_lesson(candidate) && !is_copy(candidate))
        });
        let result = match duplicate.map(|(_, (other, _))| self.display_path(other)) {
            Some(other) => Err((
                SubmissionStatus::Duplicate,
                format!("the same student also submitted {other}"),
            )),
            None if has_expected_name(file) => self.verify(submission, lessons)?,
            None => Err((
                SubmissionStatus::Renamed,
                format!("expected the name {}", submission.file_name()),
            )),
        };
        let (state, grades, reason) = match result {
            Ok(grades) => (SubmissionStatus::Ok, Some(grades), None),
            Err((state, reason)) => (state, None, Some(reason)),
        };
        Ok(GradeRow {
            file: display_path,
            student: Some(submission.student.clone()),
            lesson: Some(submission.lesson.clone()),
            state,
            score: grades.as_deref().map(score),
            max_score: grades.as_ref().map(Vec::len),
            answer: Some(submission.answer.join(",")),
            reason,
            graded_answers: grades.unwrap_or_default(),
        })
    }

    /// Verifies a submission by rerunning its lesson, and grades it.
    fn verify(
        &self,
        submission: &Submission,
        lessons: &BTreeMap<String, LessonFile>,
    ) -> Result<VerificationResult, CliError> {
        let Some(lesson_file) = lessons.get(&submission.lesson) else {
            return Ok(Err((
                SubmissionStatus::Unreadable,
                format!("unknown lesson `{}`", submission.lesson),
            )));
        };
        if submission.lesson_version != lesson_file.lesson.version {
            let (submitted, current) = (submission.lesson_version, lesson_file.lesson.version);
            return Ok(Err((
                SubmissionStatus::WrongVersion,
                format!("submitted for lesson version {submitted}, but this build has version {current}"),
            )));
        }
        let edited = |reason: &str| Ok(Err((SubmissionStatus::Edited, reason.to_string())));
        if submission.checksum != submission.compute_checksum() {
            return edited("the checksum does not match the file's contents");
        }
        if submission.seed != student_seed(&submission.student, &submission.lesson) {
            return edited("the seed does not match the student ID");
        }
        let lesson_file = lesson_file.with_shuffled_choices(submission.seed);
        if lesson_file.lesson.parse_answers(&submission.answer.join(",")).as_ref() != Ok(&submission.answer) {
            return edited("the answers do not match the questions");
        }
        let comparison = lessons::compare_variants(&*lesson_file.model, lesson_file.model.variants(), submission.seed)?;
        let digest = comparison.digest();
        if digest != submission.digest {
            return edited(&format!(
                "expected digest {digest}; the file was edited or created by a different build"
            ));
        }
        Ok(Ok(grade_answers(
            &lesson_file.lesson,
            &submission.answer,
            &comparison.claims,
        )))
    }

    fn print(&self, rows: &[GradeRow], terminal: &mut Terminal) -> Result<(), CliError> {
        let count = |state: SubmissionStatus| rows.iter().filter(|row| row.state == state).count();
        if self.csv {
            terminal.print(&to_csv(rows)?);
            return Ok(());
        }
        if terminal.json {
            for row in rows {
                terminal.line(&json_lines::to_json_line("grade", row));
            }
            let counts = SubmissionStatus::VARIANTS
                .iter()
                .map(|state| (state.to_string(), count(*state)));
            let summary = BTreeMap::from_iter(counts.chain([("files".to_owned(), rows.len())]));
            terminal.line(&json_lines::to_json_line("grades", summary));
            return Ok(());
        }
        let cells = rows.iter().map(|row| {
            let score = row
                .score
                .zip(row.max_score)
                .map_or(row.state.to_string(), |(score, total)| format!("{score} of {total}"));
            let reason = row
                .reason
                .as_ref()
                .map_or(String::new(), |reason| format!(": {reason}"));
            [row.file.clone(), score + &reason]
        });
        format_rows(&[Column::Left], cells, terminal.style)
            .iter()
            .for_each(|line| terminal.line(line));
        let ok = count(SubmissionStatus::Ok);
        terminal.line(&format!(
            "{}, {ok} scored, {} rejected",
            pluralize(rows.len() as u64, "file"),
            rows.len() - ok
        ));
        Ok(())
    }
}

/// Returns every JSON file under `dir`, listing a directory's files before those of its subdirectories.
///
/// Symbolic links to directories are not followed, because they can form cycles. The result may include non-regular
/// files, such as pipes. These are rejected when the submissions are read, because reading one could block forever.
fn find_submissions(dir: &Path) -> Result<Vec<PathBuf>, CliError> {
    let read_error = |error| CliError::input(format!("cannot read {}: {error}", dir.display()));
    let (mut files, mut dirs) = (Vec::new(), Vec::new());
    for entry in std::fs::read_dir(dir).map_err(read_error)? {
        let entry = entry.map_err(read_error)?;
        let path = entry.path();
        if entry.file_type().map_err(read_error)?.is_dir() {
            dirs.push(path);
        } else if path.extension().is_some_and(|extension| extension == "json") {
            files.push(path);
        }
    }
    files.sort();
    dirs.sort();
    for dir in dirs {
        files.extend(find_submissions(&dir)?);
    }
    Ok(files)
}

fn to_csv(rows: &[GradeRow]) -> Result<String, CliError> {
    let csv_error = |error: &dyn std::fmt::Display| CliError::Harness(error.to_string());
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer
        .write_record([
            "student",
            "lesson",
            "score",
            "max_score",
            "answer",
            "state",
            "reason",
            "file",
        ])
        .map_err(|error| csv_error(&error))?;
    for row in rows {
        let number = |number: Option<usize>| number.map_or(String::new(), |number| number.to_string());
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let cells = [
            text(&row.student),
            text(&row.lesson),
            number(row.score),
            number(row.max_score),
            text(&row.answer),
            row.state.to_string(),
            text(&row.reason),
            row.file.clone(),
        ];
        writer
            .write_record(cells.map(|text: String| escape_spreadsheet_cell(&text)))
            .map_err(|error| csv_error(&error))?;
    }
    let bytes = writer.into_inner().map_err(|error| csv_error(&error))?;
    String::from_utf8(bytes).map_err(|error| csv_error(&error))
}
