//! `cargo classroom lesson`: a story for a class, with a question before the answer; or a case.

use super::answer::hand_in;
use super::case::{Steps, solve};
use super::catalogue;
use super::grades::Grade;
use super::wording::{choice_text, usage, verdict, working};
use crate::report::answer::{HandedIn, file_name, student};
use crate::report::{self, page};
use crate::stories::case;
use crate::stories::claim::Claim;
use crate::stories::evidence::Table;
use crate::stories::file::is_story;
use crate::stories::lesson::{grade, score, seed_of};
use crate::stories::question::{Judged, Question};
use crate::stories::{self, Comparison, StoryFile, Variant};
use clap::{Args, Subcommand};
use schism::report::json;
use schism::report::page::page as run_page;
use schism::run::{self, Options, System};
use schism::scenario::suggest::allowed;
use schism::scenario::{self, bounds};
use schism::trace::digest::Digest;
use schism_cli::recordings::{portable, write_page};
use schism_cli::unwritten::Unwritten;
use schism_cli::{Exit, Failure, OneSeed, Terminal};
use schism_viewer::Program;
use schism_viewer::style::{Style, Tone, WIDTH, hang, wrap};
use serde::Serialize;
use std::io::{BufRead, IsTerminal};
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

#[derive(Serialize)]
struct ToldLine<'a> {
    name: &'a str,
    title: &'a str,
    version: u32,
    seed: u64,
    variants: Vec<&'a str>,
    setting: &'a str,
    evidence: &'a [Table],
    questions: Vec<AskedLine<'a>>,
}

/// A question without its answer.
#[derive(Serialize)]
struct AskedLine<'a> {
    ask: &'a str,
    choices: Vec<&'a str>,
}

#[derive(Serialize)]
struct RevealedLine<'a> {
    name: &'a str,
    version: u32,
    seed: u64,
    student: Option<&'a str>,
    answer: Option<&'a [String]>,
    judged: &'a [Judged],
    score: usize,
    of: usize,
    claims: &'a [Claim],
    moral: &'a str,
    digest: Digest,
    file: Option<String>,
}

impl Lesson {
    /// Tells, asks, and shows what happened.
    pub fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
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
        match (case::case(name), self.prediction.given(), self.steps.given()) {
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
        if story.lesson.is_unmarked() {
            tell(&story, terminal)?;
            let StoryFile { lesson, model, .. } = &mut story;
            working(terminal, 1, |_| lesson.mark_by_runs(&**model, seed))?;
            if !terminal.json {
                let style = terminal.style;
                terminal.print(&style.plain_text(&not_asked(&story.lesson.left_out)))?;
            }
        }
        let story = &story;
        let answer = answer.as_deref().map(|text| story.lesson.read(text)).transpose().map_err(usage)?;
        let needs_all = answer.is_some() || *reveal;
        let all = story.model.variants();
        let shown: Vec<_> = all.iter().filter(|variant| needs_all || variant.name == story.lesson.evidence).collect();
        // There is something to read while it runs.
        if !story.lesson.is_unmarked() {
            tell(story, terminal)?;
        }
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
        let judged = answer.map_or(Vec::new(), |answer| grade(&story.lesson, answer, &compared.claims));
        if terminal.json {
            return terminal.line(&json::line(
                "revealed",
                RevealedLine {
                    name: &story.name,
                    version: story.lesson.version,
                    seed: compared.seed,
                    student: self.prediction.student.as_deref(),
                    answer,
                    judged: &judged,
                    score: score(&judged),
                    of: story.lesson.questions.len(),
                    claims: &compared.claims,
                    moral: &story.lesson.moral,
                    digest: compared.digest(),
                    file: file.map(|file| file.display().to_string()),
                },
            ));
        }
        let style = terminal.style;
        let mut text = format!("\n{}\n", style.paint(Tone::Strong, "What happened"));
        // Who answered wants to know whether it was right; the table is there on demand, or if something is wrong with it.
        if self.prediction.reveal || !compared.holds() {
            text.push_str(&format!("{}\n", report::claims(story, &compared.claims, style)));
            text.push_str(&format!("\n{}\n", report::basis(story)));
        }
        let none = vec![String::new(); story.lesson.questions.len()];
        let explained = grade(&story.lesson, answer.unwrap_or(&none), &compared.claims);
        for (number, (question, judged)) in (1..).zip(story.lesson.questions.iter().zip(&explained)) {
            text.push_str(&format!("\n{}\n", explanation(number, question, judged, style)));
        }
        text.push_str(&paragraphs(&story.lesson.moral));
        if !self.prediction.reveal {
            text.push_str(&format!("\n{}\n", hang("", &format!("All measurements: {again}"), 2)));
        }
        if !judged.is_empty() {
            text.push_str(&format!("\n{} of {} right", score(&judged), judged.len()));
            text.push_str(&file.map_or(".\n".into(), |file| format!("; handed in as {}\n", file.display())));
        }
        let same =
            format!("seed {}, lesson version {}, digest {}", compared.seed, story.lesson.version, compared.digest());
        text.push_str(&format!("{}\n", style.paint(Tone::Dim, &same)));
        terminal.print(&style.plain_text(&text))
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

/// How one answer was judged, and why; of a question that was not answered, what is right.
fn explanation(number: usize, question: &Question, judged: &Judged, style: Style) -> String {
    let Judged { answer, right, solution, because, .. } = judged;
    let given = format!("{answer} {}", question.unit());
    let said =
        if answer.is_empty() { format!("It is {solution}.") } else { verdict(given.trim(), *right, solution, style) };
    let mut text = format!("{number}. {said}");
    if !because.is_empty() {
        text.push_str(&format!("\n{}", hang("   ", because, 3)));
    }
    for (choice, letter) in question.choices.iter().zip('a'..).filter(|(_, letter)| *answer != letter.to_string()) {
        text.push_str(&format!("\n{}", choice_text(letter, &choice.because)));
    }
    text
}

/// What is known before anything runs.
fn tell(story: &StoryFile, terminal: &mut Terminal) -> Result<(), Failure> {
    if terminal.json {
        return Ok(());
    }
    let style = terminal.style;
    let title = style.paint(Tone::Strong, &wrap(&format!("{}: {}", story.name, story.title), WIDTH, 2));
    terminal.print(&style.plain_text(&format!("{title}\n{}", paragraphs(&story.lesson.setting))))
}

/// The questions that a changed story leaves without an answer.
fn not_asked(questions: &[Question]) -> String {
    let asked = |question: &Question| {
        let asked = format!("Not asked, since it is about the story as it is shipped: {}", question.ask);
        format!("\n{}\n", wrap(&asked, WIDTH, 0))
    };
    questions.iter().map(asked).collect()
}

/// The evidence and the questions; gives nothing away.
fn question(story: &StoryFile, compared: &Comparison, terminal: &mut Terminal) -> Result<(), Failure> {
    let evidence = compared.runs.iter().filter(|run| run.setup.variant == story.lesson.evidence);
    let tables: Vec<Table> = evidence.flat_map(|run| run.observed.evidence.clone()).collect();
    let questions = &story.lesson.questions;
    if terminal.json {
        return terminal.line(&json::line(
            "lesson",
            ToldLine {
                name: &story.name,
                title: &story.title,
                version: story.lesson.version,
                seed: compared.seed,
                variants: story.model.variant_names(),
                setting: &story.lesson.setting,
                evidence: &tables,
                questions: questions
                    .iter()
                    .map(|question| AskedLine {
                        ask: &question.ask,
                        choices: question.choices.iter().map(|choice| choice.text.as_str()).collect(),
                    })
                    .collect(),
            },
        ));
    }
    let style = terminal.style;
    let mut text = String::new();
    tables.iter().for_each(|table| text.push_str(&format!("\n{}\n", report::table(table))));
    for (number, question) in (1..).zip(questions) {
        text.push_str(&format!("\n{}\n", question_text(number, question)));
    }
    terminal.print(&style.plain_text(&text))
}

/// The paragraphs of a text, each after an empty line.
fn paragraphs(text: &str) -> String {
    text.split("\n\n").map(|paragraph| format!("\n{}\n", wrap(paragraph, WIDTH, 0))).collect()
}

fn question_text(number: usize, question: &Question) -> String {
    let mut lines = vec![wrap(&format!("{number}. {}", question.ask), WIDTH, 3)];
    lines.extend(question.choices.iter().zip('a'..).map(|(choice, letter)| choice_text(letter, &choice.text)));
    lines.join("\n")
}

/// Asks the user at the terminal, until each question has an answer.
fn ask(story: &StoryFile, terminal: &mut Terminal) -> Result<Vec<String>, Failure> {
    let mut answers = Vec::new();
    let mut lines = std::io::stdin().lock().lines();
    terminal.line("")?;
    for (number, question) in (1..).zip(&story.lesson.questions) {
        loop {
            terminal.print(&format!("Your answer to {number}: "))?;
            terminal.flush()?;
            let Some(line) = lines.next() else {
                return Err(Failure::Usage("the answers ended before the questions did".into()));
            };
            match question.read(&line?) {
                Ok(answer) => break answers.push(answer),
                Err((problem, help)) => terminal.line(&format!("{problem}; {help}"))?,
            }
        }
    }
    Ok(answers)
}
