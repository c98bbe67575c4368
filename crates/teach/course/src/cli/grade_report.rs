//! Reports grades as a table, JSON lines, CSV, Gradescope's `results.json` or JUnit XML.

use super::course_dir::STARTER_COURSE_DIR;
use super::feedback::Feedback;
use super::grade_row::{COLUMNS, GradeRow};
use super::grade_state::GradeState;
use crate::course::diagnosis::FailureReason;
use crate::course::{LoadedStep, SeedSet};
use clap::Args;
use indicatif::ProgressBar;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use schism_checks::history::text_escaping::{escape_control_chars, escape_spreadsheet_cell};
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::warn::warn;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_report::atomic_file::write_atomic;
use schism_report::json_lines;
use schism_report::terminal_style::{Highlight, pluralize, wrap_with_prefix};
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

/// The rows of one student.
struct StudentGrades {
    name: String,
    rows: Vec<GradeRow>,
}

impl StudentGrades {
    fn total(&self) -> StudentTotal<'_> {
        StudentTotal {
            student: &self.name,
            points: self.rows.iter().map(|row| row.points).sum(),
            max_points: self.rows.iter().map(|row| row.max_points).sum(),
        }
    }

    fn has_full_marks(&self) -> bool {
        self.rows.iter().all(|row| row.points == row.max_points)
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
    /// The width of the column for steps.
    step_width: usize,
    /// The width of the column for trials.
    trial_width: usize,
    students: Vec<StudentGrades>,
    /// The number of rows that the table has omitted since its last line.
    omitted_rows: u64,
    /// Whether a failure of the grader has left a student without a grade.
    has_ungraded_student: bool,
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
        let step_width = steps.iter().map(|loaded| loaded.step.name.len()).max().unwrap_or(0);
        let trials = steps.iter().flat_map(|loaded| &loaded.trials);
        let trial_width = trials.map(|loaded| loaded.trial.name.len()).max().unwrap_or(0);

        if outputs.csv {
            terminal.print(&csv_record(COLUMNS.map(str::to_owned))?);
        }

        Ok(Gradebook {
            outputs,
            settings,
            terminal,
            step_width,
            trial_width,
            students: Vec::new(),
            omitted_rows: 0,
            has_ungraded_student: false,
            write_errors: DeferredWriteErrors::default(),
        })
    }

    /// Creates a progress bar.
    pub(crate) fn progress_bar(&self, length: u64, label: &str) -> ProgressBar {
        self.terminal.progress_bar(length, label)
    }

    /// Starts a student's section.
    pub(crate) fn start_student(&mut self, student: &str) {
        self.students.push(StudentGrades {
            name: student.to_owned(),
            rows: Vec::new(),
        });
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
        self.terminal.flush();

        let student = self.students.last_mut().expect("`start_student` is called first");
        student.rows.push(row);
        Ok(())
    }

    /// Prints a row, and its feedback if that is new. Consecutive rows in which a broken program fails in the same way
    /// are only counted.
    fn print_table_row(&mut self, row: &GradeRow) {
        let StudentGrades { name, rows } = self.students.last().expect("`start_student` is called first");
        let is_repeated = rows.iter().any(|earlier| row.repeats(earlier));
        let follows_same_result = rows.last().is_some_and(|last| last.has_same_result(row));
        if is_repeated && follows_same_result && !row.concerns_algorithm() {
            self.omitted_rows += 1;
            return;
        }

        let style = self.terminal.style;
        // The first row follows the student's name, and later ones the count of any rows omitted before them.
        let mut text = if rows.is_empty() {
            format!("{}\n", style.paint(Highlight::Strong, &escape_control_chars(name)))
        } else {
            self.take_omitted_rows()
        };

        let summary = match row.feedback.reason {
            Some(reason) if is_repeated => format!("{} again", reason.name()),
            _ => row.summary(),
        };
        text += &self.format_table_row(row, &summary);
        self.terminal.print(&style.replace_unsupported_chars(&text));

        if !is_repeated {
            let indent = 6;
            self.terminal.print(&row.feedback.to_terminal_text(style, indent));
        }
    }

    fn format_table_row(&self, row: &GradeRow, summary: &str) -> String {
        let highlight = if row.points == row.max_points {
            Highlight::Good
        } else {
            Highlight::Bad
        };
        let summary = self.terminal.style.paint(highlight, summary);

        let step = format!("{:width$}", row.step, width = self.step_width);
        let trial = format!("{:width$}", row.trial, width = self.trial_width);
        let seed_set = row.seed_set_label();
        let points = format!("{:>2} of {:<2}", row.points, row.max_points);
        format!("  {step}  {trial}  {seed_set:8}  {points}  {summary}\n")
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
        if !self.outputs.csv {
            self.print_student_total();
        }

        if let Some(path) = &self.outputs.gradescope {
            let written = write_atomic(path, format_gradescope_results(self)).map_err(CliError::from);
            self.write_errors.warn_on_error(written, "choose a different file")?;
        }
        if let Some(path) = &self.outputs.junit {
            let written = write_atomic(path, format_junit_report(self)).map_err(CliError::from);
            self.write_errors.warn_on_error(written, "choose a different file")?;
        }
        Ok(())
    }

    /// Leaves the current student without a total and out of the report files, because the grader has failed.
    pub(crate) fn abandon_student(&mut self, reason: &str) {
        let student = self.students.pop().expect("`start_student` is called first");
        self.omitted_rows = 0;
        self.has_ungraded_student = true;

        let name = escape_control_chars(&student.name);
        warn(&format!("error: {name} has no grade, because {reason}"));
    }

    fn print_student_total(&mut self) {
        let total = self.students.last().expect("`start_student` is called first").total();
        if self.terminal.json {
            self.terminal.line(&json_lines::to_json_line("student", total));
            return;
        }

        let style = self.terminal.style;
        let student = escape_control_chars(total.student);
        let line = format!("{student}: {} of {} points", total.points, total.max_points);
        let text = format!("{}\n\n", style.paint(Highlight::Strong, &line));
        self.terminal.print(&style.replace_unsupported_chars(&text));
    }

    /// Prints the summary. The exit code is 0 only if every student has full marks.
    pub(crate) fn finish(mut self) -> Result<CommandStatus, CliError> {
        let summary = CourseSummary {
            students: self.students.len(),
            complete: self.students.iter().filter(|student| student.has_full_marks()).count(),
            held_out: self.settings.has_held_out,
            sandboxed: self.settings.is_sandboxed,
        };
        if !self.outputs.csv {
            self.print_summary(&summary);
        }

        let mut rows = self.students.iter().flat_map(|student| &student.rows);
        let status = if self.has_ungraded_student {
            CommandStatus::Harness
        } else if summary.complete == summary.students {
            CommandStatus::Expected
        } else if rows.all(|row| row.points == row.max_points || row.state == GradeState::Inconclusive) {
            CommandStatus::Inconclusive
        } else {
            CommandStatus::Violation
        };
        Ok(self.write_errors.final_status(status))
    }

    fn print_summary(&mut self, summary: &CourseSummary) {
        if self.terminal.json {
            self.terminal.line(&json_lines::to_json_line("course", summary));
            return;
        }

        if !summary.held_out {
            let note = "Only the practice seeds were run. The held-out seeds require a salt (--salt-file).";
            self.terminal.line(&wrap_with_prefix("", note, 0));
        }
        if !summary.sandboxed {
            let note = "The programs ran without a sandbox, so they could have tampered with their scores (see \
                        docs/guides/course.md).";
            self.terminal.line(&wrap_with_prefix("", note, 0));
        }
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
    let rows = gradebook.students.iter().flat_map(|student| &student.rows);
    let tests: Vec<Value> = rows.map(gradescope_test).collect();

    // Students do not see the extra data.
    let results = json!({ "tests": tests, "extra_data": { "sandboxed": gradebook.settings.is_sandboxed } });
    serde_json::to_string_pretty(&results).expect("JSON values serialize") + "\n"
}

fn gradescope_test(row: &GradeRow) -> Value {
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
}

fn junit_status(row: &GradeRow) -> TestCaseStatus {
    match row.state {
        GradeState::Passed => TestCaseStatus::success(),
        GradeState::NotRun => TestCaseStatus::skipped(),
        state => {
            let kind = if state == GradeState::Inconclusive {
                NonSuccessKind::Error
            } else {
                NonSuccessKind::Failure
            };
            let mut status = TestCaseStatus::non_success(kind);
            status.set_message(row.summary());
            status.set_type(row.feedback.reason.map_or(row.state.name(), FailureReason::name));
            status.set_description(row.feedback.to_plain_text());
            status
        }
    }
}

fn format_junit_report(gradebook: &Gradebook) -> String {
    let mut report = Report::new("schism course");
    for StudentGrades { name, rows } in &gradebook.students {
        let mut suite = TestSuite::new(escape_control_chars(name).into_owned());
        suite.add_property(("sandboxed", gradebook.settings.is_sandboxed.to_string().as_str()));

        for row in rows {
            let mut case = TestCase::new(format!("{} ({})", row.trial, row.seed_set_label()), junit_status(row));
            case.set_classname(format!("course.{}", row.step));
            suite.add_test_case(case);
        }
        report.add_test_suite(suite);
    }
    report.to_string().expect("the report serializes to XML")
}
