//! `cargo classroom lesson`: a story for a class, with a question before the answer; or a case.

use super::answer::hand_in;
use super::case::solve;
use super::catalogue;
use super::grades::Grade;
use super::wording::{prompt, show, usage, working};
use crate::report::answer::{HandedIn, file_name, student};
use crate::report::case::Steps;
use crate::report::lesson::{Prompt, Review};
use crate::report::page;
use crate::report::text::{basis, claims, introduction, paragraphs};
use crate::stories::file::is_story;
use crate::stories::lesson::seed_of;
use crate::stories::question::Question;
use crate::stories::{self, Comparison, StoryFile, Variant, case};
use clap::{Args, Subcommand};
use schism::report::json::line;
use schism::report::page::page as run_page;
use schism::run::{self, Options, System};
use schism::scenario::suggest::allowed;
use schism::scenario::{self, bounds};
use schism_cli::recordings::{portable, write_page};
use schism_cli::unwritten::Unwritten;
use schism_cli::{Exit, Failure, OneSeed, Terminal};
use schism_viewer::Program;
use schism_viewer::style::{Tone, WIDTH, hang, wrap};
use serde_json::json;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

/// Arguments of `lesson`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Lesson {
    #[command(subcommand)]
    also: Option<Also>,
    /// The name of a lesson or a case (`list` shows them), or the path of a story's file.
    #[arg(required = true)]
    name: Option<String>,
    #[command(flatten)]
    seed: OneSeed,
    #[command(flatten, next_help_heading = "Options of a lesson")]
    prediction: Prediction,
    #[command(flatten, next_help_heading = "Options of a case")]
    steps: Steps,
}

/// What is predicted, and by whom.
#[derive(Args)]
struct Prediction {
    /// Derive the seed from this ID, and write the answer to ID-NAME.json.
    #[arg(long, value_name = "ID", value_parser = student)]
    student: Option<String>,
    /// The folder for the answer's file.
    #[arg(long, value_name = "FOLDER", default_value = ".", requires = "student")]
    out: PathBuf,
    /// Answer to all questions, separated by commas: numbers and letters.
    #[arg(long)]
    answer: Option<String>,
    /// Show what happens without an answer.
    #[arg(long, conflicts_with_all = ["answer", "student"])]
    reveal: bool,
    /// Write what happens as a page to look into, too: one HTML file that needs no server.
    #[arg(long, value_name = "FILE", requires = "reveal")]
    html: Option<PathBuf>,
}

impl Prediction {
    /// An option that was given.
    fn given(&self) -> Option<&'static str> {
        let given =
            [("--student", self.student.is_some()), ("--answer", self.answer.is_some()), ("--reveal", self.reveal)];
        given.into_iter().find_map(|(option, is_given)| is_given.then_some(option))
    }
}

#[derive(Subcommand)]
enum Also {
    /// Show the lessons and the cases.
    List,
    /// Run the answers in a folder again, and score them.
    Grade(Grade),
}

impl Lesson {
    /// Tells, asks, and shows what happened.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match &self.also {
            Some(Also::List) => return catalogue::list(terminal),
            Some(Also::Grade(grade)) => return grade.run(terminal),
            None => {}
        }
        // The parser demands a name where there is no subcommand.
        let name = self.name.as_deref().unwrap_or_default();
        let of_the_other = |what: &str, option: &str, own: &str| {
            Failure::Usage(format!("`{name}` is a {what} and has no {option}; {own}"))
        };
        let step =
            if self.steps.asked.is_empty() { self.steps.cause.as_ref().map(|_| "--cause") } else { Some("--ask") };
        match (case::case(name), self.prediction.given(), step) {
            (Some(_), Some(option), _) => {
                Err(of_the_other("case", option, "it is solved with --ask, --cause and --cure"))
            }
            (Some(case), None, _) => solve(case, self.seed.seed, &self.steps, terminal),
            (None, _, Some(option)) => {
                let story = story(name)?;
                Err(of_the_other("lesson", option, &format!("answer with --answer {}", story.lesson.example())))
            }
            (None, ..) => self.teach(name, &story(name)?, terminal),
        }
    }

    fn teach(&self, name: &str, story: &StoryFile, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let Prediction { student, answer, reveal, html, .. } = &self.prediction;
        let seed = student.as_deref().map_or(self.seed.seed, |student| seed_of(student, &story.name));
        let mut story = story.told(seed);
        let file = self.file(name, &story)?;
        // Bad answers are refused before any output, unless the runs decide which questions are asked.
        if let Some(answer) = answer.as_ref().filter(|_| !story.lesson.is_unmarked()) {
            story.lesson.read(answer).map_err(usage)?;
        }
        introduce(&mut story, seed, terminal)?;
        let story = &story;
        let answer = answer.as_deref().map(|text| story.lesson.read(text)).transpose().map_err(usage)?;
        let needs_all = answer.is_some() || *reveal;
        let all = story.model.variants();
        let shown: Vec<_> = all.iter().filter(|variant| needs_all || variant.name == story.lesson.evidence).collect();
        let run = |variants: Vec<&'static Variant>, terminal: &Terminal| {
            let steps = variants.len();
            working(terminal, steps, |done| stories::compare_telling(&*story.model, variants, seed, done))
        };
        let compared = run(shown, terminal)?;
        question(story, &compared, terminal)?;
        let answer = match answer {
            None if !reveal && !terminal.json && std::io::stdin().is_terminal() => Some(ask(story, terminal)?),
            answer => answer,
        };
        if answer.is_none() && !reveal {
            if !terminal.json {
                let who = student.as_ref().map_or(format!("--seed {seed}"), |student| format!("--student {student}"));
                let (name, example) = (portable(name), story.lesson.example());
                terminal
                    .line(&format!("\nAnswer with: {} lesson {name} {who} --answer {example}", Program::CLASSROOM))?;
            }
            return Ok(Exit::Expected);
        }
        let compared = if needs_all { compared } else { run(all.iter().collect(), terminal)? };
        if let (Some(path), Some(student), Some(answer)) = (&file, student, &answer) {
            hand_in(&HandedIn::new(story, student, seed, answer.clone(), compared.digest()), path)?;
        }
        let again = format!("{} lesson {} --seed {seed} --reveal", Program::CLASSROOM, portable(name));
        self.reveal(story, &compared, answer.as_deref(), (file.as_deref(), &again), terminal)?;
        let mut unwritten = Unwritten::default();
        if let Some(path) = html {
            let page = page_of(name, story, &compared)?;
            unwritten.attempt(write_page(&page, path, terminal), "name another file with --html")?;
        }
        Ok(unwritten.exit(if compared.holds() { Exit::Expected } else { Exit::Violation }))
    }

    /// Where the answer goes; there must be none yet, since the first one counts.
    fn file(&self, name: &str, story: &StoryFile) -> Result<Option<PathBuf>, Failure> {
        let Some(student) = &self.prediction.student else { return Ok(None) };
        let path = self.prediction.out.join(file_name(student, &story.name));
        if path.exists() {
            let path = path.display();
            return Err(Failure::Usage(format!(
                "{path} holds an answer already, and the first one counts; to look again: \
                 {} lesson {} --seed {} --reveal",
                Program::CLASSROOM,
                portable(name),
                seed_of(student, &story.name)
            )));
        }
        Ok(Some(path))
    }

    fn reveal(
        &self,
        story: &StoryFile,
        compared: &Comparison,
        answer: Option<&[String]>,
        (file, again): (Option<&Path>, &str),
        terminal: &mut Terminal,
    ) -> Result<(), Failure> {
        let (review, lesson, seed) = (Review::new(story, compared, answer), &story.lesson, compared.seed);
        let Review { score, digest, .. } = review;
        let judged = if answer.is_some() { &review.judged[..] } else { &[] };
        if terminal.json {
            let revealed = json!({
                "name": story.name, "version": lesson.version, "seed": seed, "student": self.prediction.student,
                "answer": answer, "judged": judged, "score": score, "of": lesson.questions.len(), "claims": compared.claims,
                "moral": lesson.moral, "digest": digest, "file": file.map(|file| file.display().to_string()),
            });
            return terminal.line(&line("revealed", revealed));
        }
        let style = terminal.style;
        let mut text = format!("\n{}\n", style.paint(Tone::Strong, "What happened"));
        // Who answered wants to know whether it was right; the table is there on demand, or if something is wrong with it.
        if self.prediction.reveal || !compared.holds() {
            text += &format!("{}\n\n{}\n", claims(story, &compared.claims, style), basis(story));
        }
        text += &review.text(style);
        if !self.prediction.reveal {
            text += &format!("\n{}\n", hang("", &format!("All measurements: {again}"), 2));
        }
        if !judged.is_empty() {
            let end = file.map_or(".".into(), |file| format!("; handed in as {}", file.display()));
            text += &format!("\n{score} of {} right{end}\n", judged.len());
        }
        text += &style.paint(Tone::Dim, &format!("seed {seed}, lesson version {}, digest {digest}", lesson.version));
        show(terminal, &(text + "\n"))
    }
}

/// The lesson of this name or in the file at this path.
fn story(name: &str) -> Result<StoryFile, Failure> {
    if let Some(story) = stories::find(name) {
        return Ok(story);
    }
    let path = Path::new(name);
    if !path.exists() {
        let names = [stories::list::names(), case::names()].concat();
        let allowed = allowed(name, names);
        return Err(Failure::input(format!("there is neither a lesson or case `{name}` nor such a file; {allowed}")));
    }
    let text = bounds::read(path).map_err(|error| Failure::input(format!("{name}: {error}")))?;
    if !is_story(&text) {
        let help = format!("a scenario is run by: {} compare {}", Program::CLASSROOM, portable(name));
        return Err(Failure::input(format!("{name} holds no lesson; {help}")));
    }
    StoryFile::parse(name, &text).map_err(Failure::from)
}

/// What happens as a page. A story about systems of the testbed has a scenario of its name: the page shows their runs.
fn page_of(name: &str, story: &StoryFile, compared: &Comparison) -> Result<String, Failure> {
    let seed = compared.seed;
    let Some(scenario) = scenario::find(name).map(scenario::Scenario::prefer_fast) else {
        let command = format!("{} lesson {} --seed {seed} --reveal", Program::CLASSROOM, portable(name));
        return Ok(page::page(story, compared, &command));
    };
    let mut systems = System::all();
    systems.retain(|system| scenario.expect.contains_key(system.name()));
    let runs = run::compare(&scenario, &systems, seed, &Options::default())?;
    Ok(run_page(&runs.runs, Some(&runs), &format!("schism compare {name} --seed {seed} --sim fast")))
}

/// Shows the setting, so that there is something to read during the runs. Of a changed story, it marks the choices by
/// runs, and names the questions that are left without a solution.
fn introduce(story: &mut StoryFile, seed: u64, terminal: &mut Terminal) -> Result<(), Failure> {
    let StoryFile { name, title, lesson, model, .. } = story;
    if !terminal.json {
        show(terminal, &introduction(name, title, &paragraphs(&lesson.setting), terminal.style))?;
    }
    if !lesson.is_unmarked() {
        return Ok(());
    }
    working(terminal, 1, |_| lesson.mark_by_runs(&**model, seed))?;
    if !terminal.json {
        for Question { ask, .. } in &lesson.left_out {
            let text = format!("Not asked, since it is about the story as it is shipped: {ask}");
            show(terminal, &format!("\n{}\n", wrap(&text, WIDTH, 0)))?;
        }
    }
    Ok(())
}

/// The evidence and the questions; gives nothing away.
fn question(story: &StoryFile, compared: &Comparison, terminal: &mut Terminal) -> Result<(), Failure> {
    let view = Prompt::new(story, compared);
    if !terminal.json {
        return show(terminal, &view.text());
    }
    let tables: Vec<_> = view.evidence.iter().map(|chart| &chart.table).collect();
    let told = json!({
        "name": story.name, "title": story.title, "version": story.lesson.version, "seed": compared.seed,
        "variants": story.model.variant_names(), "setting": story.lesson.setting, "evidence": tables, "questions": view.questions,
    });
    terminal.line(&line("lesson", told))
}

/// Asks the user at the terminal, until each question has an answer.
fn ask(story: &StoryFile, terminal: &mut Terminal) -> Result<Vec<String>, Failure> {
    terminal.line("")?;
    let questions = (1..).zip(&story.lesson.questions);
    questions
        .map(|(number, question)| prompt(terminal, &format!("Your answer to {number}: "), |text| question.read(text)))
        .collect()
}
