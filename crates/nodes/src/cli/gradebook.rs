//! What a course's programs are worth, as a table, JSON lines, CSV, Gradescope's `results.json`, and JUnit XML.

use super::hand_in::HandIn;
use crate::course::grade::{Failed, Tried};
use crate::course::{Part, Ready, Step, Trial};
use clap::Args;
use indicatif::ProgressBar;
use quick_junit::{NonSuccessKind, Report, TestCase, TestCaseStatus, TestSuite};
use schism::history::visible::{spreadsheet_cell, visible};
use schism::report::file::write_whole;
use schism::report::json;
use schism::run::System;
use schism_cli::recordings::quoted;
use schism_cli::unwritten::Unwritten;
use schism_cli::{Exit, Failure, Terminal};
use schism_viewer::Program;
use schism_viewer::style::{Tone, hang};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::PathBuf;

/// The forms that were asked for.
#[derive(Args)]
pub(crate) struct Outputs {
    /// Print comma-separated values, a line for each part of a trial.
    #[arg(long)]
    csv: bool,
    /// Write Gradescope's results to this file (in an autograder: /autograder/results/results.json). For one program.
    #[arg(long, value_name = "FILE")]
    gradescope: Option<PathBuf>,
    /// Write a JUnit XML report to this file, a test suite for each student.
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// A part of a trial, graded.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Row {
    student: String,
    step: String,
    trial: String,
    part: Part,
    /// `passed`, `failed`, `no_answer`, `too_slow`, `not_run`, or what is wrong with the folder.
    state: &'static str,
    points: u32,
    of: u32,
    seeds: u64,
    run: usize,
    /// How many of those that were run failed: the first that does ends the part.
    failed: usize,
    /// What it is about: a check, or what the run lacked.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hint: Option<String>,
    /// The command that shows the run, from the student's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    again: Option<String>,
    /// Whether the program ran in a sandbox.
    sandboxed: bool,
}

#[derive(Serialize)]
struct Total<'a> {
    student: &'a str,
    points: u32,
    of: u32,
}

impl<'a> Total<'a> {
    fn of(student: &'a str, rows: &[Row]) -> Total<'a> {
        let sum = |of: fn(&Row) -> u32| rows.iter().map(of).sum();
        Total { student, points: sum(|row| row.points), of: sum(|row| row.of) }
    }
}

#[derive(Serialize)]
struct Summary {
    students: usize,
    complete: usize,
    held_out: bool,
    sandboxed: bool,
}

impl Row {
    /// Fills in what the runs of a program showed: the points are for all seeds or for none.
    pub(crate) fn graded(self, Tried { run, failed }: Tried, trial: &Trial, system: System, hint: Option<&str>) -> Row {
        let Some(Failed { seed, reason, sentence }) = failed else {
            let (state, points) = if run as u64 == self.seeds { ("passed", self.of) } else { ("not_run", 0) };
            return Row { state, points, run, why: None, ..self };
        };
        Row {
            state: if reason.is_about_time() { reason.name() } else { "failed" },
            run,
            failed: 1,
            reason: Some(reason.name()),
            seed: Some(seed),
            why: Some(sentence),
            hint: hint.map(|hint| hint.trim().to_owned()),
            again: Some(format!("{} --system {} --seed {seed} --timeline", trial.scenario, quoted(system.name()))),
            ..self
        }
    }

    /// A row without points, for a program that could not be tried.
    pub(crate) fn without(
        step: &Step,
        trial: &Trial,
        part: Part,
        state: &'static str,
        why: &str,
        hand_in: &HandIn,
    ) -> Row {
        let seeds = match part {
            Part::Practice => trial.practice_seeds().map_or(0, |seeds| seeds.len() as u64),
            Part::HeldOut => trial.held_out,
        };
        Row {
            student: hand_in.student.clone(),
            step: step.name.clone(),
            trial: trial.name.clone(),
            part,
            state,
            points: 0,
            of: trial.points,
            seeds,
            run: 0,
            failed: 0,
            reason: None,
            seed: None,
            why: Some(why.to_owned()),
            hint: None,
            again: None,
            sandboxed: true,
        }
    }

    /// What a student may not see: which held-out seed it was, and what happened in its run.
    fn hide(&mut self) {
        if self.part == Part::HeldOut && self.run > 0 {
            (self.seed, self.why, self.again) = (None, None, None);
        }
    }

    fn part(&self) -> &'static str {
        match self.part {
            Part::Practice => "practice",
            Part::HeldOut => "held out",
        }
    }

    /// What became of it, for people.
    fn told(&self) -> String {
        match self.state {
            "passed" => format!("all {} seeds passed", self.seeds),
            "failed" => format!("failed in run {} of {}", self.run, self.seeds),
            "no_answer" => "a node gave no answer in time".to_owned(),
            "too_slow" => "a run took longer than it may".to_owned(),
            "not_run" => "not run, since another gave no answer in time".to_owned(),
            "not_handed_in" => "no program for this step".to_owned(),
            "grader_ended" => "the process that graded it ended".to_owned(),
            "does_not_start" => "the program does not start".to_owned(),
            other => format!("not graded: {}", other.replace('_', " ")),
        }
    }

    /// What is behind it: why, the hint, and the command that shows it.
    fn behind(&self) -> Vec<String> {
        let reason = self.reason.map_or(String::new(), |reason| format!("{reason}: "));
        let seed = self.seed.map_or(String::new(), |seed| format!("seed {seed}, "));
        let why = match &self.why {
            Some(why) => Some(format!("{seed}{reason}{why}")),
            None => self.reason.map(str::to_owned),
        };
        let hint = self.hint.as_ref().map(|hint| format!("Hint: {hint}"));
        let again = self.again.as_ref().map(|again| format!("Again: {} run {again}", Program::NODES.name()));
        why.filter(|why| !why.is_empty()).into_iter().chain(hint).chain(again).collect()
    }

    /// The columns of a line of comma-separated values.
    fn cells(&self) -> [String; COLUMNS.len()] {
        [
            self.student.clone(),
            self.step.clone(),
            self.trial.clone(),
            self.part().replace(' ', "_"),
            self.state.to_owned(),
            self.points.to_string(),
            self.of.to_string(),
            self.seeds.to_string(),
            self.failed.to_string(),
            self.reason.unwrap_or_default().to_owned(),
            self.seed.map_or(String::new(), |seed| seed.to_string()),
            self.why.clone().unwrap_or_default(),
            self.sandboxed.to_string(),
        ]
    }

    /// The same, with whatever acts on a terminal written out.
    fn plain_lines(&self) -> Vec<String> {
        self.behind().iter().map(|line| visible(line).into_owned()).collect()
    }
}

/// What holds for all rows.
pub(crate) struct Setting {
    /// Whether more is said of held-out seeds than what failed.
    pub reveals: bool,
    /// Whether they are run.
    pub has_held_out: bool,
    /// Whether programs run in a sandbox.
    pub is_sandboxed: bool,
    /// The course's folder, from the root.
    pub course: PathBuf,
}

/// All rows, by student. Each is written as soon as it is entered: whatever happens next, it is there.
pub(crate) struct Book<'a> {
    outputs: &'a Outputs,
    setting: Setting,
    terminal: &'a mut Terminal,
    /// The widths of the columns for steps and trials.
    widths: (usize, usize),
    students: Vec<(String, Vec<Row>)>,
    unwritten: Unwritten,
}

impl<'a> Book<'a> {
    /// An empty one, for these steps.
    pub(crate) fn new(
        outputs: &'a Outputs,
        setting: Setting,
        ready: &[Ready],
        terminal: &'a mut Terminal,
    ) -> Result<Book<'a>, Failure> {
        let step = ready.iter().map(|ready| ready.step.name.len()).max().unwrap_or(0);
        let trials = ready.iter().flat_map(|ready| &ready.trials);
        let widths = (step, trials.map(|(trial, _)| trial.name.len()).max().unwrap_or(0));
        if outputs.csv {
            terminal.print(&record(COLUMNS.map(str::to_owned))?)?;
        }
        Ok(Book { outputs, setting, terminal, widths, students: Vec::new(), unwritten: Unwritten::default() })
    }

    /// A bar for what is being done.
    pub(crate) fn progress(&self, length: u64, what: &str) -> ProgressBar {
        self.terminal.progress(length, what)
    }

    /// Turns to a student.
    pub(crate) fn begin(&mut self, student: &str) {
        self.students.push((student.to_owned(), Vec::new()));
    }

    /// Enters and writes a row of the student.
    pub(crate) fn enter(&mut self, mut row: Row) -> Result<(), Failure> {
        row.sandboxed = self.setting.is_sandboxed;
        // What the command names is found from the student's folder.
        row.again = row.again.take().map(|again| format!("{}/{again}", self.setting.course.display()));
        if !self.setting.reveals {
            row.hide();
        }
        let (student, rows) = self.students.last_mut().expect("a student comes before the rows");
        if self.outputs.csv {
            self.terminal.print(&record(row.cells())?)?;
        } else if self.terminal.json {
            self.terminal.line(&json::line("trial", &row))?;
        } else {
            let style = self.terminal.style;
            let mut text = String::new();
            if rows.is_empty() {
                text.push_str(&format!("{}\n", style.paint(Tone::Strong, &visible(student))));
            }
            let tone = if row.points == row.of { Tone::Good } else { Tone::Bad };
            let (told, points) = (style.paint(tone, &row.told()), format!("{:>2} of {:<2}", row.points, row.of));
            let (step, trial) = self.widths;
            text.push_str(&format!("  {:step$}  {:trial$}  {:8}  {points}  {told}\n", row.step, row.trial, row.part()));
            let behind = row.behind();
            // What is wrong with a folder is the same for each trial, and is said once.
            if rows.last().is_none_or(|before| before.behind() != behind) {
                behind.iter().for_each(|line| text.push_str(&format!("{}\n", hang("      ", &visible(line), 8))));
            }
            self.terminal.print(&style.plain_text(&text))?;
        }
        rows.push(row);
        self.terminal.flush()
    }

    /// The student has all rows.
    pub(crate) fn end(&mut self) -> Result<(), Failure> {
        let (student, rows) = self.students.last().expect("a student comes before the end");
        let total = Total::of(student, rows);
        if self.terminal.json && !self.outputs.csv {
            self.terminal.line(&json::line("student", total))?;
        } else if !self.outputs.csv {
            let sum = format!("{}: {} of {} points", visible(student), total.points, total.of);
            let style = self.terminal.style;
            self.terminal.print(&style.plain_text(&format!("{}\n\n", style.paint(Tone::Strong, &sum))))?;
        }
        let files = [(&self.outputs.gradescope, gradescope as fn(&Book) -> String), (&self.outputs.junit, junit)];
        for (path, text) in files.into_iter().filter_map(|(path, text)| Some((path.as_ref()?, text))) {
            let written = write_whole(path, text(self)).map_err(Failure::from);
            self.unwritten.attempt(written, "name another file")?;
        }
        Ok(())
    }

    /// All students have theirs: 0 if every program has all points, else 1.
    pub(crate) fn close(self) -> Result<Exit, Failure> {
        let Setting { has_held_out, is_sandboxed, .. } = self.setting;
        let has_all = |rows: &[Row]| rows.iter().all(|row| row.points == row.of);
        let complete = self.students.iter().filter(|(_, rows)| has_all(rows)).count();
        let students = self.students.len();
        if self.terminal.json && !self.outputs.csv {
            let summary = Summary { students, complete, held_out: has_held_out, sandboxed: is_sandboxed };
            self.terminal.line(&json::line("course", summary))?;
        } else if !self.outputs.csv {
            if !has_held_out {
                let why = "Only the practice seeds were run: the held-out ones need the salt (--salt-file).";
                self.terminal.line(&hang("", why, 0))?;
            }
            if !is_sandboxed {
                let why = "The programs ran without a sandbox: these points may be forged (docs/COURSE.md).";
                self.terminal.line(&hang("", why, 0))?;
            }
        }
        Ok(self.unwritten.exit(if complete == students { Exit::Expected } else { Exit::Violation }))
    }
}

impl Outputs {
    /// Whether they can hold the results of so many students.
    pub(crate) fn fit(&self, students: usize) -> Result<(), Failure> {
        if self.gradescope.is_some() && students != 1 {
            return Err(Failure::Usage(format!("--gradescope is for one program, and {students} were handed in")));
        }
        Ok(())
    }
}

/// The columns of comma-separated values.
const COLUMNS: [&str; 13] = [
    "student",
    "step",
    "trial",
    "part",
    "state",
    "points",
    "of",
    "seeds",
    "failed",
    "reason",
    "seed",
    "why",
    "sandboxed",
];

/// A line of comma-separated values.
fn record(cells: [String; COLUMNS.len()]) -> Result<String, Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::Harness(error.to_string());
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(cells.map(|text| spreadsheet_cell(&text))).map_err(|error| failed(&error))?;
    let bytes = writer.into_inner().map_err(|error| failed(&error))?;
    String::from_utf8(bytes).map_err(|error| failed(&error))
}

/// The form that Gradescope's autograders write. Of held-out seeds students see the points once the assignment is over.
fn gradescope(book: &Book) -> String {
    let test = |row: &Row| -> Value {
        let output: Vec<String> = std::iter::once(row.told()).chain(row.plain_lines()).collect();
        json!({
            "name": format!("{}: {} ({})", row.step, row.trial, row.part()),
            "score": row.points,
            "max_score": row.of,
            "status": if row.points == row.of { "passed" } else { "failed" },
            "output": output.join("\n"),
            "visibility": if row.part == Part::Practice { "visible" } else { "after_due_date" },
        })
    };
    let tests: Vec<Value> = book.students.iter().flat_map(|(_, rows)| rows).map(test).collect();
    // Students do not see the extra data.
    let results = json!({ "tests": tests, "extra_data": { "sandboxed": book.setting.is_sandboxed } });
    format!("{}\n", serde_json::to_string_pretty(&results).expect("a value is JSON"))
}

fn junit(book: &Book) -> String {
    let mut report = Report::new("schism course");
    for (student, rows) in &book.students {
        let mut suite = TestSuite::new(visible(student).into_owned());
        suite.add_property(("sandboxed", book.setting.is_sandboxed.to_string().as_str()));
        for row in rows {
            let status = match row.state {
                "passed" => TestCaseStatus::success(),
                "not_run" => TestCaseStatus::skipped(),
                _ => {
                    let mut status = TestCaseStatus::non_success(NonSuccessKind::Failure);
                    status.set_message(row.told()).set_type(row.reason.unwrap_or(row.state));
                    status.set_description(row.plain_lines().join("\n"));
                    status
                }
            };
            let mut case = TestCase::new(format!("{} ({})", row.trial, row.part()), status);
            case.set_classname(format!("course.{}", row.step));
            suite.add_test_case(case);
        }
        report.add_test_suite(suite);
    }
    report.to_string().expect("the report is made of text")
}
