//! `course`: what a course asks for, and what the programs that were handed in are worth.

use super::gradebook::{Book, Outputs, Row, Setting};
use super::grader::{Grader, Lost, Place, has_sandbox};
use super::hand_in::{HandIn, hand_ins};
use super::salt::salt;
use crate::cluster::child::patience;
use crate::course::grade::Tried;
use crate::course::{Course, Part, Ready, Step, Trial};
use crate::{Pace, system};
use clap::{Args, Subcommand};
use schism::report::json;
use schism::run::System;
use schism::scenario::suggest::allowed;
use schism_cli::warn::warn;
use schism_cli::{Exit, Failure, Jobs, Terminal, load};
use schism_viewer::Program;
use schism_viewer::style::{Tone, WIDTH, hang, wrap};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The course of this repository, from its root.
const OURS: &str = "examples/course";
/// The file that makes a folder a course.
const FILE: &str = "course.toml";

/// Arguments of `course`.
#[derive(Args)]
pub(crate) struct CourseArgs {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Show the steps, or one of them in full: what to build, and what will be thrown at it.
    List(List),
    /// Run the programs in a folder, and say what each step is worth.
    Grade(Grade),
}

/// Which course.
#[derive(Args)]
struct Folder {
    /// The course's folder.
    #[arg(long, value_name = "FOLDER", default_value = OURS)]
    course: PathBuf,
}

#[derive(Args)]
struct List {
    /// The name of a step.
    step: Option<String>,
    #[command(flatten)]
    place: Folder,
}

#[derive(Args)]
struct Grade {
    /// The folder of one program, with its `nodes.toml`; or a folder of such folders, one for each student.
    folder: PathBuf,
    #[command(flatten)]
    place: Folder,
    /// Grade this step only; may be given again.
    #[arg(long, value_name = "NAME")]
    step: Vec<String>,
    /// The salt of the held-out seeds is the first line of this file, or of standard input (`-`). Without a salt only the
    /// practice seeds are run. The variable SCHISM_COURSE_SALT may have it, too.
    #[arg(long, value_name = "FILE")]
    salt_file: Option<PathBuf>,
    /// Say which held-out seed failed and how, and not only what failed. For the teacher's eyes.
    #[arg(long)]
    reveal: bool,
    /// How many seconds of real time one run may take.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    limit: u64,
    #[command(flatten)]
    jobs: Jobs,
    #[command(flatten)]
    outputs: Outputs,
}

impl CourseArgs {
    /// Shows or grades.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match &self.task {
            Task::List(list) => list.run(terminal),
            Task::Grade(grade) => grade.run(terminal),
        }
    }
}

impl Folder {
    fn read(&self) -> Result<Course, Failure> {
        let path = self.course.join(FILE);
        let shown = path.display();
        let text = std::fs::read_to_string(&path).map_err(|error| {
            Failure::input(format!(
                "{shown}: {error}; name the folder of a course with --course (the schism repository has one in {OURS})"
            ))
        })?;
        Course::parse(&text).map_err(|why| Failure::input(format!("{shown}: {why}")))
    }

    /// The steps of these names, or all, each with its scenarios.
    fn ready<'a>(&self, course: &'a Course, names: &[String]) -> Result<Vec<Ready<'a>>, Failure> {
        for name in names {
            step(course, name)?;
        }
        let steps = course.steps.iter().filter(|step| names.is_empty() || names.contains(&step.name));
        steps
            .map(|step| {
                let trials = step
                    .trials
                    .iter()
                    .map(|trial| Ok((trial, load(&self.course.join(&trial.scenario).display().to_string())?)));
                Ok(Ready { step, trials: trials.collect::<Result<_, Failure>>()? })
            })
            .collect()
    }
}

fn step<'a>(course: &'a Course, name: &str) -> Result<&'a Step, Failure> {
    let names = || course.steps.iter().map(|step| step.name.as_str()).collect();
    let unknown = || Failure::Usage(format!("there is no step `{name}`; {}", allowed(name, names())));
    course.steps.iter().find(|step| step.name == name).ok_or_else(unknown)
}

impl List {
    fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let course = self.place.read()?;
        let only = self.step.as_deref().map(|name| step(&course, name)).transpose()?;
        let shown = course.steps.iter().filter(|step| only.is_none_or(|only| only.name == step.name));
        if terminal.json {
            for step in shown.clone() {
                terminal.line(&json::line("step", step))?;
            }
            terminal.line(&json::line("steps", serde_json::json!({ "steps": shown.count() })))?;
            return Ok(Exit::Expected);
        }
        let style = terminal.style;
        if let Some(step) = only {
            return terminal.print(&style.plain_text(&in_full(step))).map(|()| Exit::Expected);
        }
        let mut text = format!("{}\n\n", style.paint(Tone::Strong, &course.title));
        for (number, step) in (1..).zip(shown) {
            let points: u32 = step.trials.iter().map(|trial| trial.points).sum();
            let trials: Vec<&str> = step.trials.iter().map(|trial| trial.name.as_str()).collect();
            let title = format!("{}: {}", step.name, step.title);
            text.push_str(&format!("{}\n", hang(&format!("{number}. "), &title, 3)));
            text.push_str(&format!("{}\n", hang("   ", &format!("{points} points: {}", trials.join(", ")), 3)));
        }
        text.push_str(&format!("\nA step in full: {} course list NAME\n", Program::NODES));
        terminal.print(&style.plain_text(&text)).map(|()| Exit::Expected)
    }
}

/// A step for a person: what to build, and what will be thrown at it.
fn in_full(step: &Step) -> String {
    let mut text = format!("{}\n", wrap(&format!("{}: {}", step.name, step.title), WIDTH, 2));
    for paragraph in step.build.trim().split("\n\n") {
        text.push_str(&format!("\n{}\n", wrap(&paragraph.replace('\n', " "), WIDTH, 0)));
    }
    text.push_str(&format!("\nService: {}\n\nWhat will be thrown at it\n", step.service.name()));
    for trial in &step.trials {
        text.push_str(&format!("\n{}\n", hang("  ", &format!("{}: {}", trial.name, trial.thrown.trim()), 4)));
        let Trial { points, practice, held_out, scenario, .. } = trial;
        let seeds = format!("practice seeds {practice}, held out {held_out}; {points} points for each of the two");
        text.push_str(&format!("{}\n", hang("    ", &format!("{scenario}; {seeds}"), 4)));
    }
    text
}

impl Grade {
    fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        // Whoever grades hears of it, and no student.
        patience().map_err(Failure::Usage)?;
        let absolute = |path: &Path| std::path::absolute(path).map(|path| path.canonicalize().unwrap_or(path));
        // A pipe lies in no folder. A descriptor has the name of its file only until it is closed.
        let salt_file = self.salt_file.as_ref().filter(|file| file.is_file());
        let secret = [Some(&self.folder), Some(&self.place.course), salt_file];
        let hidden = secret.into_iter().flatten().map(|path| absolute(path)).collect::<Result<_, _>>()?;
        let salt = salt(self.salt_file.as_deref())?;
        let course = self.place.read()?;
        let ready = self.place.ready(&course, &self.step)?;
        let hand_ins = hand_ins(&self.folder)?;
        self.outputs.fit(hand_ins.len())?;
        let sandbox = has_sandbox();
        if let Err(why) = &sandbox {
            warn(&format!(
                "warning: the programs run without a sandbox: {why}\nThey can read what you can, share files, and change what \
                 you have written. Grade where they can reach nothing but their own work, in a container for each."
            ));
        }
        let (home, jobs) = (std::env::home_dir(), self.jobs.count());
        let place = Place { hand_in: None, hidden, home, is_sandbox: sandbox.is_ok(), jobs };
        let setting = Setting {
            reveals: self.reveal,
            has_held_out: salt.is_some(),
            is_sandboxed: sandbox.is_ok(),
            course: std::path::absolute(&self.place.course)?,
        };
        let mut book = Book::new(&self.outputs, setting, &ready, terminal)?;
        for hand_in in &hand_ins {
            book.begin(&hand_in.student);
            let place = Place { hand_in: Some(hand_in.folder.clone()), ..place.clone() };
            let student =
                Student { course: &course, hand_in, place, limit: Duration::from_secs(self.limit), grader: None };
            student.grade(&ready, salt.as_deref(), &mut book)?;
            book.end()?;
        }
        book.close()
    }
}

/// A student whose work is being graded.
struct Student<'a> {
    course: &'a Course,
    hand_in: &'a HandIn,
    place: Place,
    limit: Duration,
    /// The process that does it, once it is needed; a new one after it was lost.
    grader: Option<Grader>,
}

impl Student<'_> {
    /// Grades the steps, and enters each row as soon as it is known.
    fn grade(mut self, ready: &[Ready], salt: Option<&str>, book: &mut Book) -> Result<(), Failure> {
        for ready in ready {
            let step = ready.step;
            let started = match &self.hand_in.commands {
                Err((state, why)) => Err((*state, why.clone())),
                Ok(commands) => match commands.of(&step.name) {
                    None => Err(("not_handed_in", format!("nodes.toml names no program for the step `{}`", step.name))),
                    Some(command) => system::system(command, step.service, Pace::Lockstep)
                        .map_err(|error| ("unreadable", format!("nodes.toml, step `{}`: {error}", step.name)))
                        .and_then(|system| self.starts(system).map(|()| system)),
                },
            };
            match started {
                Ok(system) => self.try_step(ready, system, salt, book)?,
                Err((state, why)) => {
                    for (trial, _) in &ready.trials {
                        for part in parts(salt) {
                            book.enter(Row::without(step, trial, part, state, &why, self.hand_in))?;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn grader(&mut self) -> Result<&mut Grader, Lost> {
        let grader = match self.grader.take() {
            Some(grader) => grader,
            None => Grader::start(&self.place, self.limit)?,
        };
        Ok(self.grader.insert(grader))
    }

    fn starts(&mut self, system: System) -> Result<(), Lost> {
        let starts = self.grader()?.starts(system);
        self.keep(starts)?.map_err(|why| ("does_not_start", why))
    }

    /// Forgets a grader that was lost.
    fn keep<T>(&mut self, said: Result<T, Lost>) -> Result<T, Lost> {
        if said.is_err() {
            self.grader = None;
        }
        said
    }

    /// A step's trials. After a program gave no answer in time its other trials are not run: each would cost as much.
    fn try_step(&mut self, ready: &Ready, system: System, salt: Option<&str>, book: &mut Book) -> Result<(), Failure> {
        let (step, mut is_over) = (ready.step, false);
        for (trial, scenario) in &ready.trials {
            for part in parts(salt) {
                let seeds = match (part, salt) {
                    (Part::HeldOut, Some(salt)) => trial.held_out_seeds(step, salt),
                    _ => trial.practice_seeds().map_err(Failure::input)?,
                };
                let bar = book
                    .progress(seeds.len() as u64, &format!("{} {} {}", self.hand_in.student, step.name, trial.name));
                let tried = match is_over {
                    true => Ok(Ok(Tried::default())),
                    false => self.grader().and_then(|grader| grader.try_seeds(system, scenario, &seeds, || bar.inc(1))),
                };
                bar.finish_and_clear();
                let row = match self.keep(tried) {
                    Ok(tried) => {
                        let tried = tried.map_err(Failure::input)?;
                        is_over |= tried.failed.as_ref().is_some_and(|failed| failed.reason.is_about_time());
                        let hint = tried.failed.as_ref().and_then(|failed| self.course.hint(step, &failed.reason));
                        Row::without(step, trial, part, "not_run", "", self.hand_in).graded(tried, trial, system, hint)
                    }
                    Err((state, why)) => {
                        is_over = true;
                        Row::without(step, trial, part, state, &why, self.hand_in)
                    }
                };
                book.enter(row)?;
            }
        }
        Ok(())
    }
}

/// Held-out seeds need a salt.
fn parts(salt: Option<&str>) -> impl Iterator<Item = Part> + use<> {
    std::iter::once(Part::Practice).chain(salt.map(|_| Part::HeldOut))
}
