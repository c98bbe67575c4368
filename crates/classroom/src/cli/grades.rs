//! `cargo classroom lesson grade`: verifies and scores a class's submissions by rerunning them.

use super::console::with_progress;
use super::submission::read_submission;
use crate::lessons::lesson_text::{grade_answers, score, student_seed};
use crate::lessons::question::GradedAnswer;
use crate::lessons::{self, LessonFile};
use crate::report::class;
use crate::report::submission::Submission;
use clap::Args;
use schism::history::escape::escape_spreadsheet_cell;
use schism::report::json_lines;
use schism::trace::digest::Digest;
use schism_cli::recordings;
use schism_cli::write_errors::WriteErrors;
use schism_cli::{CliError, CommandStatus, Terminal};
use schism_viewer::Program;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Arguments of `cargo classroom lesson grade`.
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
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
enum SubmissionStatus {
    /// The submission was verified and scored.
    Ok,
    /// The file was modified after it was written.
    Edited,
    /// The directory contains another submission by the same student for the same lesson.
    Duplicate,
    /// The submission is for a different version of the lesson.
    WrongVersion,
    /// The file is not a valid submission.
    #[default]
    Unreadable,
}

impl SubmissionStatus {
    fn name(self) -> &'static str {
        self.into()
    }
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
    of: Option<usize>,
    answer: Option<String>,
    reason: Option<String>,
    #[serde(skip)]
    judged: Vec<GradedAnswer>,
}

impl GradeArgs {
    /// Grades every file. Exits with 0 if all files were scored, and with 1 otherwise.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        let files = find_submissions(&self.directory)?;
        if files.is_empty() {
            let dir = self.directory.display();
            return Err(CliError::input(format!(
                "no .json files found in {dir}; create a submission with `{} lesson NAME --student ID`",
                Program::CLASSROOM
            )));
        }
        let lessons: BTreeMap<String, LessonFile> =
            lessons::builtin_lessons().into_iter().map(|story| (story.name.clone(), story)).collect();
        let read: Vec<(PathBuf, Result<Submission, String>)> =
            files.into_iter().map(|file| (file.clone(), read_submission(&file))).collect();
        let rows = with_progress(terminal, read.len(), |done| {
            let grade = |(file, answer): &(PathBuf, _)| self.grade(file, answer, &read, &lessons).inspect(|_| done());
            read.iter().map(grade).collect::<Result<Vec<GradeRow>, CliError>>()
        })?;
        self.print(&rows, terminal)?;
        let mut unwritten = WriteErrors::default();
        if let Some(path) = &self.html {
            let page = self.render_html(&rows, &lessons);
            unwritten.warn_on_error(
                recordings::write_html_report(&page, path, terminal),
                "choose another path with --html",
            )?;
        }
        Ok(unwritten.status(if rows.iter().all(|row| row.state == SubmissionStatus::Ok) {
            CommandStatus::Expected
        } else {
            CommandStatus::Violation
        }))
    }

    /// Renders the class's predictions as an HTML page.
    fn render_html(&self, rows: &[GradeRow], lessons: &BTreeMap<String, LessonFile>) -> String {
        let to_submission = |row: &GradeRow| {
            let GradeRow { student, lesson, judged: grades, reason, file, .. } = row.clone();
            class::GradedSubmission { student, lesson, grades, reason, file }
        };
        let answers: Vec<class::GradedSubmission> = rows.iter().map(to_submission).collect();
        let dir = recordings::portable_scenario_arg(&self.directory.display().to_string());
        let in_order: Vec<&LessonFile> =
            lessons::registry::lesson_names().iter().filter_map(|name| lessons.get(*name)).collect();
        class::render_class_report(
            &in_order,
            &answers,
            &format!("{} lesson grade {dir} --html FILE", Program::CLASSROOM),
        )
    }

    fn display_path(&self, file: &Path) -> String {
        file.strip_prefix(&self.directory).unwrap_or(file).display().to_string()
    }

    fn grade(
        &self,
        file: &Path,
        answer: &Result<Submission, String>,
        all_submissions: &[(PathBuf, Result<Submission, String>)],
        lessons: &BTreeMap<String, LessonFile>,
    ) -> Result<GradeRow, CliError> {
        let display_path = self.display_path(file);
        let answer = match answer {
            Ok(answer) => answer,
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
            |file: &Path| file.file_name().and_then(|name| name.to_str()) == Some(&answer.file_name());
        // Of several files with the same content, the first counts as the original.
        let index = all_submissions.iter().position(|(other, _)| other == file);
        let duplicate = all_submissions.iter().enumerate().find(|(other, (path, read))| {
            let same = |read: &Submission| read.student == answer.student && read.lesson == answer.lesson;
            let is_copy = |read: &Submission| read == answer && index.is_some_and(|index| index < *other);
            path != file && has_expected_name(path) && read.as_ref().is_ok_and(|read| same(read) && !is_copy(read))
        });
        let (state, judged, reason) = match duplicate {
            Some((_, (other, _))) => (
                SubmissionStatus::Duplicate,
                None,
                Some(format!("{} is by the same student", self.display_path(other))),
            ),
            None if !has_expected_name(file) => {
                (SubmissionStatus::Edited, None, Some(format!("expected the file to be named {}", answer.file_name())))
            }
            None => match self.verify(answer, lessons)? {
                Ok(judged) => (SubmissionStatus::Ok, Some(judged), None),
                Err((state, reason)) => (state, None, Some(reason)),
            },
        };
        Ok(GradeRow {
            file: display_path,
            student: Some(answer.student.clone()),
            lesson: Some(answer.lesson.clone()),
            state,
            score: judged.as_deref().map(score),
            of: judged.as_ref().map(Vec::len),
            answer: Some(answer.answer.join(",")),
            reason,
            judged: judged.unwrap_or_default(),
        })
    }

    /// Verifies a submission by rerunning its lesson, and grades it.
    fn verify(
        &self,
        answer: &Submission,
        lessons: &BTreeMap<String, LessonFile>,
    ) -> Result<VerificationResult, CliError> {
        let Some(lesson_file) = lessons.get(&answer.lesson) else {
            return Ok(Err((SubmissionStatus::Unreadable, format!("unknown lesson `{}`", answer.lesson))));
        };
        if answer.lesson_version != lesson_file.lesson.version {
            let (submitted, current) = (answer.lesson_version, lesson_file.lesson.version);
            return Ok(Err((
                SubmissionStatus::WrongVersion,
                format!("submitted for lesson version {submitted}, but this build has version {current}"),
            )));
        }
        let edited = |reason: &str| Ok(Err((SubmissionStatus::Edited, reason.to_string())));
        if answer.seal != answer.checksum() {
            return edited("the checksum does not match the file's contents");
        }
        if answer.seed != student_seed(&answer.student, &answer.lesson) {
            return edited("the seed does not match the student ID");
        }
        let lesson_file = lesson_file.with_shuffled_choices(answer.seed);
        if lesson_file.lesson.parse_answers(&answer.answer.join(",")).as_ref() != Ok(&answer.answer) {
            return edited("the answers do not match the questions");
        }
        let compared = lessons::compare_variants(&*lesson_file.model, lesson_file.model.variants(), answer.seed)?;
        if compared.digest() != answer.digest {
            return edited(&digest_mismatch(compared.digest()));
        }
        Ok(Ok(grade_answers(&lesson_file.lesson, &answer.answer, &compared.claims)))
    }

    fn print(&self, rows: &[GradeRow], terminal: &mut Terminal) -> Result<(), CliError> {
        let count = |state: SubmissionStatus| rows.iter().filter(|row| row.state == state).count();
        if self.csv {
            return terminal.print(&to_csv(rows)?);
        }
        if terminal.json {
            for row in rows {
                terminal.line(&json_lines::to_json_line("grade", row))?;
            }
            let states = [
                SubmissionStatus::Ok,
                SubmissionStatus::Edited,
                SubmissionStatus::Duplicate,
                SubmissionStatus::WrongVersion,
                SubmissionStatus::Unreadable,
            ];
            let mut summary = BTreeMap::from(states.map(|state| (state.name(), count(state))));
            summary.insert("files", rows.len());
            return terminal.line(&json_lines::to_json_line("grades", summary));
        }
        let width = rows.iter().map(|row| row.file.chars().count()).max().unwrap_or(0) + 2;
        for row in rows {
            let score =
                row.score.zip(row.of).map_or(row.state.name().to_string(), |(score, of)| format!("{score} of {of}"));
            let reason = row.reason.as_ref().map_or(String::new(), |reason| format!(": {reason}"));
            terminal.line(&format!("{:width$}{score}{reason}", row.file))?;
        }
        let ok = count(SubmissionStatus::Ok);
        terminal.line(&format!("{} files, {ok} scored, {} rejected", rows.len(), rows.len() - ok))
    }
}

/// Describes a digest mismatch, which is caused by a different build or by an edit with a recomputed checksum.
fn digest_mismatch(expected: Digest) -> String {
    format!("expected digest {expected}; the file was edited or created by a different build")
}

/// Returns every JSON file under `dir`, listing a directory's files before those of its subdirectories.
///
/// Symbolic links to directories are not followed, because they can form cycles. The reader later rejects non-regular
/// files, because reading a pipe can block forever.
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
        .write_record(["student", "lesson", "score", "of", "answer", "state", "reason", "file"])
        .map_err(|error| csv_error(&error))?;
    for row in rows {
        let number = |number: Option<usize>| number.map_or(String::new(), |number| number.to_string());
        let text = |text: &Option<String>| text.clone().unwrap_or_default();
        let cells = [
            text(&row.student),
            text(&row.lesson),
            number(row.score),
            number(row.of),
            text(&row.answer),
            row.state.name().into(),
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
