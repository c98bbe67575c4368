//! Reports grades as a table, JSON lines, CSV, Gradescope's `results.json` or JUnit XML.

use super::course_dir::STARTER_COURSE_DIR;
use super::feedback::Feedback;
use super::grade_row::{COLUMNS, GradeRow};
use crate::course::diagnosis::FailureReason;
use crate::course::{LoadedStep, SeedSet};
use clap::Args;
use indicatif::ProgressBar;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use schism::history::text_escaping::{escape_control_chars, escape_spreadsheet_cell};
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_core::report::atomic_file::write_atomic;
use schism_core::report::json_lines;
use schism_viewer::terminal_style::{Highlight, pluralize, wrap_with_prefix};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The output options of `course grade`.
#[derive(Args)]
pub(crate) struct GradeOutputArgs {
    /// Print CSV, with one row per seed set of each trial.
    #[arg(long)]
    csv: bool,
    /// Write Gradescope results for a single submission to FILE (in an autograder, /autograder/results/results.json).
    #[arg(long, value_name = "FILE")]
    gradescope: Option<PathBuf>,
    /// Write a JUnit XML report to FILE, with one test suite per student.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

#[derive(Serialize)]
struct StudentTotal<'a> {
    student: &'a str,
    points: u32,
    max_points: u32,
}

impl<'a> StudentTotal<'a> {
    fn from_rows(student: &'a str, rows: &[GradeRow]) -> StudentTotal<'a> {
        let sum = |field: fn(&GradeRow) -> u32| rows.iter().map(field).sum();
        StudentTotal {
            student,
            points: sum(|row| row.points),
            max_points: sum(|row| row.max_points),
        }
    }
}

#[derive(Serialize)]
struct CourseSummary {
    students: usize,
    complete: usize,
    held_out: bool,
    sandboxed: bool,
}

/// The settings that apply to all rows.
pub(crate) struct GradebookSettings {
    /// Whether the held-out seeds are run.
    pub has_held_out: bool,
    /// Whether programs run in a sandbox.
    pub is_sandboxed: bool,
}

/// The grades of all students. Each row is printed as soon as it is recorded, so that earlier results survive a later
/// failure.
pub(crate) struct Gradebook<'a> {
    outputs: &'a GradeOutputArgs,
    settings: GradebookSettings,
    terminal: &'a mut Terminal,
    /// The widths of the columns for steps and trials.
    widths: (usize, usize),
    students: Vec<(String, Vec<GradeRow>)>,
    /// The number of rows that the table has omitted since its last line.
    omitted_rows: u64,
    write_errors: DeferredWriteErrors,
}

impl<'a> Gradebook<'a> {
    /// Creates an empty gradebook for the given steps.
    pub(crate) fn new(
        outputs: &'a GradeOutputArgs,
        settings: GradebookSettings,
        steps: &[LoadedStep],
        terminal: &'a mut Terminal,
    ) -> Result<Gradebook<'a>, CliError> {
        let step_width = steps.iter().map(|steps| steps.step.name.len()).max().unwrap_or(0);
        let trials = steps.iter().flat_map(|steps| &steps.trials);
        let widths = (step_width, trials.map(|(trial, _)| trial.name.len()).max().unwrap_or(0));
        if outputs.csv {
            terminal.print(&csv_record(COLUMNS.map(str::to_owned))?);
        }
        Ok(Gradebook {
            outputs,
            settings,
            terminal,
            widths,
            students: Vec::new(),
            omitted_rows: 0,
            write_errors: DeferredWriteErrors::default(),
        })
    }

    /// Creates a progress bar.
    pub(crate) fn progress_bar(&self, length: u64, label: &str) -> ProgressBar {
        self.terminal.progress_bar(length, label)
    }

    /// Starts a student's section.
    pub(crate) fn start_student(&mut self, student: &str) {
        self.students.push((student.to_owned(), Vec::new()));
    }

    /// Records and prints a row for the current student.
    pub(crate) fn add_row(&mut self, mut row: GradeRow) -> Result<(), CliError> {
        row.sandboxed = self.settings.is_sandboxed;
        if self.outputs.csv {
            self.terminal.print(&csv_record(row.cells())?);
        } else if self.terminal.json {
            self.terminal.line(&json_lines::to_json_line("trial", &row));
        } else {
            self.print_table_row(&row);
        }
        self.students
            .last_mut()
            .expect("`start_student` is called first")
            .1
            .push(row);
        self.terminal.flush();
        Ok(())
    }

    /// Prints a row, and its feedback if that is new. Consecutive rows in which a broken program fails in the same way
    /// are only counted.
    fn print_table_row(&mut self, row: &GradeRow) {
        let (student, rows) = self.students.last().expect("`start_student` is called first");
        let is_repeated = rows.iter().any(|earlier| row.repeats(earlier));
        if is_repeated && !row.concerns_algorithm() && rows.last().is_some_and(|last| last.has_same_result(row)) {
            self.omitted_rows += 1;
            return;
        }
        let style = self.terminal.style;
        let mut text = match rows.is_empty() {
            true => format!("{}\n", style.paint(Highlight::Strong, &escape_control_chars(student))),
            false => self.take_omitted_rows(),
        };
        let highlight = if row.points == row.max_points {
            Highlight::Good
        } else {
            Highlight::Bad
        };
        let summary = match row.feedback.reason {
            Some(reason) if is_repeated => format!("{} again", reason.name()),
            _ => row.summary(),
        };
        let (summary, points) = (
            style.paint(highlight, &summary),
            format!("{:>2} of {:<2}", row.points, row.max_points),
        );
        let ((step, trial), seed_set) = (self.widths, row.seed_set_label());
        text += &format!(
            "  {:step$}  {:trial$}  {seed_set:8}  {points}  {summary}\n",
            row.step, row.trial
        );
        self.terminal.print(&style.replace_unsupported_chars(&text));
        if !is_repeated {
            self.terminal.print(&row.feedback.to_terminal_text(style, 6));
        }
    }

    /// Returns the line that stands for the omitted rows, if there are any, and resets their count.
    fn take_omitted_rows(&mut self) -> String {
        match std::mem::take(&mut self.omitted_rows) {
            0 => String::new(),
            count => format!("  ... and {} with the same result\n", pluralize(count, "more row")),
        }
    }

    /// Prints the current student's total and rewrites the report files.
    pub(crate) fn finish_student(&mut self) -> Result<(), CliError> {
        let omitted_rows = self.take_omitted_rows();
        self.terminal.print(&omitted_rows);
        let (student, rows) = self.students.last().expect("`start_student` is called first");
        let total = StudentTotal::from_rows(student, rows);
        if self.terminal.json && !self.outputs.csv {
            self.terminal.line(&json_lines::to_json_line("student", total));
        } else if !self.outputs.csv {
            let total_line = format!(
                "{}: {} of {} points",
                escape_control_chars(student),
                total.points,
                total.max_points
            );
            let style = self.terminal.style;
            self.terminal.print(
                &style.replace_unsupported_chars(&format!("{}\n\n", style.paint(Highlight::Strong, &total_line))),
            );
        }
        let files = [
            (
                &self.outputs.gradescope,
                format_gradescope_results as fn(&Gradebook) -> String,
            ),
            (&self.outputs.junit, format_junit_report),
        ];
        for (path, text) in files
            .into_iter()
            .filter_map(|(path, text)| Some((path.as_ref()?, text)))
        {
            let written = write_atomic(path, text(self)).map_err(CliError::from);
            self.write_errors.warn_on_error(written, "choose a different file")?;
        }
        Ok(())
    }

    /// Prints the summary. The exit code is 0 if every student has full marks, and 1 otherwise.
    pub(crate) fn finish(self) -> Result<CommandStatus, CliError> {
        let GradebookSettings {
            has_held_out,
            is_sandboxed,
        } = self.settings;
        let has_full_marks = |rows: &[GradeRow]| rows.iter().all(|row| row.points == row.max_points);
        let complete = self.students.iter().filter(|(_, rows)| has_full_marks(rows)).count();
        let students = self.students.len();
        if self.terminal.json && !self.outputs.csv {
            let summary = CourseSummary {
                students,
                complete,
                held_out: has_held_out,
                sandboxed: is_sandboxed,
            };
            self.terminal.line(&json_lines::to_json_line("course", summary));
        } else if !self.outputs.csv {
            if !has_held_out {
                let note = "Only the practice seeds were run. The held-out seeds require a salt (--salt-file).";
                self.terminal.line(&wrap_with_prefix("", note, 0));
            }
            if !is_sandboxed {
                let note = "The programs ran without a sandbox, so they could have tampered with their scores (see \
                 docs/guides/course.md).";
                self.terminal.line(&wrap_with_prefix("", note, 0));
            }
        }
        Ok(self.write_errors.final_status(if complete == students {
            CommandStatus::Expected
        } else {
            CommandStatus::Violation
        }))
    }
}

impl GradeOutputArgs {
    /// Returns an error if an output would overwrite one of `inputs` or the other output.
    pub(crate) fn ensure_no_overwrite(&self, inputs: Vec<PathBuf>) -> Result<(), CliError> {
        ensure_no_overwrite(inputs, &[("--gradescope", &self.gradescope), ("--junit", &self.junit)])
    }

    /// Returns `true` if an output holds the grade of only one student.
    pub(crate) fn is_for_one_student(&self) -> bool {
        self.gradescope.is_some()
    }
}

/// Formats one CSV record.
fn csv_record(cells: [String; COLUMNS.len()]) -> Result<String, CliError> {
    let to_error = |error: &dyn std::fmt::Display| CliError::Harness(error.to_string());
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer
        .write_record(cells.map(|text| escape_spreadsheet_cell(&text)))
        .map_err(|error| to_error(&error))?;
    let bytes = writer.into_inner().map_err(|error| to_error(&error))?;
    String::from_utf8(bytes).map_err(|error| to_error(&error))
}

/// Formats the results for a Gradescope autograder. Students see the points for held-out seeds after the due date.
fn format_gradescope_results(gradebook: &Gradebook) -> String {
    let test = |row: &GradeRow| -> Value {
        // Students cannot open the autograder's files, so give the command for their own starter directory.
        let reproduce = row.feedback.seed.map(|seed| {
            let GradeRow { step, trial, .. } = row;
            format!("schism course debug . --course {STARTER_COURSE_DIR} --step {step} --trial {trial} --seed {seed}")
        });
        let feedback = Feedback {
            report: None,
            reproduce,
            ..row.feedback.clone()
        };
        json!({
            "name": format!("{}: {} ({})", row.step, row.trial, row.seed_set_label()),
            "score": row.points,
            "max_score": row.max_points,
            "status": if row.points == row.max_points { "passed" } else { "failed" },
            "output": format!("{}\n{}", row.summary(), feedback.to_plain_text()).trim_end(),
            "visibility": if row.part == SeedSet::Practice { "visible" } else { "after_due_date" },
        })
    };
    let tests: Vec<Value> = gradebook.students.iter().flat_map(|(_, rows)| rows).map(test).collect();
    // Students do not see the extra data.
    let results = json!({ "tests": tests, "extra_data": { "sandboxed": gradebook.settings.is_sandboxed } });
    format!(
        "{}\n",
        serde_json::to_string_pretty(&results).expect("JSON values serialize")
    )
}

fn format_junit_report(gradebook: &Gradebook) -> String {
    let mut report = Report::new("schism course");
    for (student, rows) in &gradebook.students {
        let mut suite = TestSuite::new(escape_control_chars(student).into_owned());
        suite.add_property(("sandboxed", gradebook.settings.is_sandboxed.to_string().as_str()));
        for row in rows {
            let status = match row.state {
                "passed" => TestCaseStatus::success(),
                "not_run" => TestCaseStatus::skipped(),
                _ => {
                    let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
                    status
                        .set_message(row.summary())
                        .set_type(row.feedback.reason.map_or(row.state, FailureReason::name));
                    status.set_description(row.feedback.to_plain_text());
                    status
                }
            };
            let mut case = TestCase::new(format!("{} ({})", row.trial, row.seed_set_label()), status);
            case.set_classname(format!("course.{}", row.step));
            suite.add_test_case(case);
        }
        report.add_test_suite(suite);
    }
    report.to_string().expect("the report serializes to XML")
}
