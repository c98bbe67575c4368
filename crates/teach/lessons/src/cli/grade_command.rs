//! `schism lesson grade`: verifies and scores a class's submissions by rerunning them.

use super::submission_file::{ReadError, read_submission};
use super::terminal_io::with_progress;
use crate::lessons::lesson_text::{grade_answers, score, student_seed};
use crate::lessons::question::GradedAnswer;
use crate::lessons::{self, LessonFile};
use crate::report::class_report;
use crate::report::student_submission::Submission;
use clap::Args;
use schism_checks::history::text_escaping::escape_spreadsheet_cell;
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::{CliError, CommandStatus, Terminal, recording_files};
use schism_report::terminal_style::pluralize;
use schism_report::text_table::{Column, format_rows};
use schism_report::{command_name, json_lines};
use schism_trace::digest::Digest;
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

/// The reason why a submission that could be read is not scored.
#[derive(Debug, thiserror::Error)]
enum Rejection {
    #[error("the same student also submitted {other_file}")]
    Duplicate { other_file: String },
    #[error("expected the name {expected}")]
    Renamed { expected: String },
    #[error("unknown lesson `{name}`")]
    UnknownLesson { name: String },
    #[error("submitted for lesson version {submitted}, but this build has version {current}")]
    WrongVersion { submitted: u32, current: u32 },
    #[error("the checksum does not match the file's contents")]
    WrongChecksum,
    #[error("the seed does not match the student ID")]
    WrongSeed,
    #[error("the answers do not match the questions")]
    InvalidAnswers,
    #[error("expected digest {expected}; the file was edited or created by a different build")]
    WrongDigest { expected: Digest },
}

impl Rejection {
    fn status(&self) -> SubmissionStatus {
        match self {
            Self::Duplicate { .. } => SubmissionStatus::Duplicate,
            Self::Renamed { .. } => SubmissionStatus::Renamed,
            Self::UnknownLesson { .. } => SubmissionStatus::Unreadable,
            Self::WrongVersion { .. } => SubmissionStatus::WrongVersion,
            Self::WrongChecksum | Self::WrongSeed | Self::InvalidAnswers | Self::WrongDigest { .. } => {
                SubmissionStatus::Edited
            }
        }
    }
}

/// The graded answers of a valid submission, or the reason to reject it.
type VerificationResult = Result<Vec<GradedAnswer>, Rejection>;

/// A JSON file in the graded directory.
struct SubmissionFile {
    path: PathBuf,
    contents: Result<Submission, ReadError>,
}

impl SubmissionFile {
    fn read(path: PathBuf) -> SubmissionFile {
        let contents = read_submission(&path);
        SubmissionFile { path, contents }
    }

    fn is_named_after(&self, submission: &Submission) -> bool {
        let name = self.path.file_name().and_then(|name| name.to_str());
        name == Some(&submission.file_name())
    }
}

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

impl GradeRow {
    /// Returns the score, or the status and reason of a rejection.
    fn result_text(&self) -> String {
        let result = match (self.score, self.max_score) {
            (Some(score), Some(total)) => format!("{score} of {total}"),
            _ => self.state.to_string(),
        };
        match &self.reason {
            Some(reason) => format!("{result}: {reason}"),
            None => result,
        }
    }
}

impl GradeArgs {
    /// Grades every file. The exit code is 0 if all files were scored, and 1 otherwise.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let paths = find_submissions(&self.directory)?;
        ensure_no_overwrite(&paths, &[("--html", &self.html)])?;
        if paths.is_empty() {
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
        let files: Vec<SubmissionFile> = paths.into_iter().map(SubmissionFile::read).collect();
        let rows = with_progress(terminal, files.len(), |on_progress| -> Result<_, CliError> {
            let mut rows = Vec::new();
            for file in &files {
                rows.push(self.grade(file, &files, &lessons)?);
                on_progress();
            }
            Ok(rows)
        })?;

        self.print(&rows, terminal)?;
        // As with JSON, a note must go to stderr, because it would become a row of the CSV.
        terminal.json |= self.csv;
        let mut write_errors = DeferredWriteErrors::default();
        if let Some(path) = &self.html {
            let page = self.render_html(&rows, &lessons);
            write_errors.write_html(&page, path, terminal)?;
        }

        let status = if rows.iter().all(|row| row.state == SubmissionStatus::Ok) {
            CommandStatus::Expected
        } else {
            CommandStatus::Violation
        };
        Ok(write_errors.final_status(status))
    }

    /// Renders the class's predictions as an HTML page.
    fn render_html(&self, rows: &[GradeRow], lessons: &BTreeMap<String, LessonFile>) -> String {
        let submissions: Vec<_> = rows
            .iter()
            .cloned()
            .map(|row| class_report::GradedSubmission {
                student: row.student,
                lesson: row.lesson,
                grades: row.graded_answers,
                reason: row.reason,
                file: row.file,
            })
            .collect();
        let in_order: Vec<&LessonFile> = lessons::lesson_registry::lesson_names()
            .iter()
            .filter_map(|name| lessons.get(*name))
            .collect();

        let dir = recording_files::portable_scenario_arg(&self.directory.display().to_string());
        let command = format!("{} lesson grade {dir} --html FILE", command_name());
        class_report::render_class_report(&in_order, &submissions, &command)
    }

    fn display_path(&self, file: &Path) -> String {
        file.strip_prefix(&self.directory).unwrap_or(file).display().to_string()
    }

    /// Returns the score of `file`, or the reason why it has none.
    fn grade(
        &self,
        file: &SubmissionFile,
        all_files: &[SubmissionFile],
        lessons: &BTreeMap<String, LessonFile>,
    ) -> Result<GradeRow, CliError> {
        let mut row = GradeRow {
            file: self.display_path(&file.path),
            ..GradeRow::default()
        };

        let submission = match &file.contents {
            Ok(submission) => submission,
            Err(error) => {
                row.state = SubmissionStatus::Unreadable;
                row.reason = Some(error.to_string());
                return Ok(row);
            }
        };
        row.student = Some(submission.student.clone());
        row.lesson = Some(submission.lesson.clone());
        row.answer = Some(submission.answer.join(","));

        let result = if let Some(other) = find_duplicate(&file.path, submission, all_files) {
            let other_file = self.display_path(other);
            Err(Rejection::Duplicate { other_file })
        } else if !file.is_named_after(submission) {
            let expected = submission.file_name();
            Err(Rejection::Renamed { expected })
        } else {
            verify(submission, lessons)?
        };

        match result {
            Ok(grades) => {
                row.state = SubmissionStatus::Ok;
                row.score = Some(score(&grades));
                row.max_score = Some(grades.len());
                row.graded_answers = grades;
            }
            Err(rejection) => {
                row.state = rejection.status();
                row.reason = Some(rejection.to_string());
            }
        }
        Ok(row)
    }

    fn print(&self, rows: &[GradeRow], terminal: &mut Terminal) -> Result<(), CliError> {
        if self.csv {
            terminal.print(&to_csv(rows)?);
        } else if terminal.json {
            print_json(rows, terminal);
        } else {
            print_table(rows, terminal);
        }
        Ok(())
    }
}

/// Returns another file that the student submitted for the same lesson as `submission`, which was read from `path`.
fn find_duplicate<'a>(path: &Path, submission: &Submission, all_files: &'a [SubmissionFile]) -> Option<&'a Path> {
    let own_index = all_files.iter().position(|file| file.path == path)?;

    for (index, file) in all_files.iter().enumerate() {
        let Ok(other) = &file.contents else { continue };
        if index == own_index || !file.is_named_after(submission) {
            continue;
        }

        // Of several files with the same content, the first counts as the original.
        let is_later_copy = index > own_index && other == submission;
        if other.student == submission.student && other.lesson == submission.lesson && !is_later_copy {
            return Some(&file.path);
        }
    }
    None
}

/// Verifies a submission by rerunning its lesson, and grades it. The outer error means that the lesson failed to run.
fn verify(submission: &Submission, lessons: &BTreeMap<String, LessonFile>) -> Result<VerificationResult, CliError> {
    let Some(lesson_file) = lessons.get(&submission.lesson) else {
        let name = submission.lesson.clone();
        return Ok(Err(Rejection::UnknownLesson { name }));
    };
    if submission.lesson_version != lesson_file.lesson.version {
        return Ok(Err(Rejection::WrongVersion {
            submitted: submission.lesson_version,
            current: lesson_file.lesson.version,
        }));
    }
    if submission.checksum != submission.compute_checksum() {
        return Ok(Err(Rejection::WrongChecksum));
    }
    if submission.seed != student_seed(&submission.student, &submission.lesson) {
        return Ok(Err(Rejection::WrongSeed));
    }

    let lesson_file = lesson_file.with_shuffled_choices(submission.seed);
    let answers = &submission.answer;
    let parsed_answers = lesson_file.lesson.parse_answers(&answers.join(","));
    if parsed_answers.as_ref() != Ok(answers) {
        return Ok(Err(Rejection::InvalidAnswers));
    }

    let comparison = lessons::compare_variants(&*lesson_file.model, lesson_file.model.variants(), submission.seed)?;
    let digest = comparison.digest();
    if digest != submission.digest {
        return Ok(Err(Rejection::WrongDigest { expected: digest }));
    }

    let grades = grade_answers(&lesson_file.lesson, answers, &comparison.claims);
    Ok(Ok(grades))
}

fn count_with_status(rows: &[GradeRow], status: SubmissionStatus) -> usize {
    rows.iter().filter(|row| row.state == status).count()
}

fn print_json(rows: &[GradeRow], terminal: &mut Terminal) {
    for row in rows {
        terminal.line(&json_lines::to_json_line("grade", row));
    }

    let mut summary = BTreeMap::from([("files".to_owned(), rows.len())]);
    for &status in SubmissionStatus::VARIANTS {
        summary.insert(status.to_string(), count_with_status(rows, status));
    }
    terminal.line(&json_lines::to_json_line("grades", summary));
}

fn print_table(rows: &[GradeRow], terminal: &mut Terminal) {
    let cells = rows.iter().map(|row| [row.file.clone(), row.result_text()]);
    for line in format_rows(&[Column::Left], cells, terminal.style) {
        terminal.line(&line);
    }

    let files = pluralize(rows.len() as u64, "file");
    let scored = count_with_status(rows, SubmissionStatus::Ok);
    let rejected = rows.len() - scored;
    terminal.line(&format!("{files}, {scored} scored, {rejected} rejected"));
}

/// Returns every JSON file under `dir`, listing a directory's files before those of its subdirectories.
///
/// Symbolic links to directories are not followed, because they can form cycles. The result may include non-regular
/// files, such as pipes. These are rejected when the submissions are read, because reading one could block forever.
fn find_submissions(dir: &Path) -> Result<Vec<PathBuf>, CliError> {
    let read_error = |error| CliError::input(format!("cannot read {}: {error}", dir.display()));

    let mut files = Vec::new();
    let mut dirs = Vec::new();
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
        let cells = csv_cells(row);
        writer
            .write_record(cells.map(|text: String| escape_spreadsheet_cell(&text)))
            .map_err(|error| csv_error(&error))?;
    }

    let bytes = writer.into_inner().map_err(|error| csv_error(&error))?;
    String::from_utf8(bytes).map_err(|error| csv_error(&error))
}

/// Returns the unescaped cells of a row. A missing value is an empty cell.
fn csv_cells(row: &GradeRow) -> [String; 8] {
    let number = |value: Option<usize>| value.map_or(String::new(), |value| value.to_string());
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    [
        text(&row.student),
        text(&row.lesson),
        number(row.score),
        number(row.max_score),
        text(&row.answer),
        row.state.to_string(),
        text(&row.reason),
        row.file.clone(),
    ]
}
