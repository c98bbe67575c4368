//! `cargo classroom lesson` with a case: a question to be solved from evidence that has a price.

use super::wording::{choice_text, usage, verdict, working};
use crate::report::case::{InquiryLine, Verdict, cause_verdict, cure_verdict, followed, inquiries, outcome, sentence};
use crate::stories::case::{Case, Opened};
use crate::stories::question;
use crate::stories::trial::Tried;
use clap::Args;
use schism::report::json;
use schism::run::life::Life;
use schism_cli::{Exit, Failure, Terminal};
use schism_viewer::Program;
use schism_viewer::style::{Style, Tone, WIDTH, hang, wrap};
use serde::Serialize;
use std::io::{BufRead, IsTerminal};

/// How far a case is solved.
#[derive(Args)]
pub struct Steps {
    /// Ask for evidence: numbers, separated by commas. Each takes minutes, and there is no time for all.
    #[arg(long, value_name = "NUMBERS", value_delimiter = ',')]
    ask: Vec<usize>,
    /// Name the cause: a letter. You learn whether it is, and what can be done about the real one.
    #[arg(long, value_name = "LETTER")]
    cause: Option<String>,
    /// Choose a cure, and see it run: a letter.
    #[arg(long, value_name = "LETTER", requires = "cause")]
    cure: Option<String>,
}

impl Steps {
    /// An option that was given.
    pub fn given(&self) -> Option<&'static str> {
        let given = [("--ask", !self.ask.is_empty()), ("--cause", self.cause.is_some())];
        given.into_iter().find_map(|(option, is_given)| is_given.then_some(option))
    }
}

#[derive(Serialize)]
struct CaseLine<'a> {
    name: &'a str,
    title: &'a str,
    seed: u64,
    minutes: u32,
    situation: &'a str,
    symptom: String,
    inquiries: Vec<InquiryLine<'a>>,
    /// The requests that tell most, if requests were followed.
    followed: Vec<&'a Life>,
    causes: Vec<&'a str>,
}

#[derive(Serialize)]
struct CauseLine<'a> {
    name: &'a str,
    seed: u64,
    minutes: u32,
    cause: Verdict<'a>,
    cure: &'a str,
    cures: Vec<&'a str>,
}

#[derive(Serialize)]
struct CureLine<'a> {
    name: &'a str,
    seed: u64,
    cure: Verdict<'a>,
    /// What its run measured; null if it was not run.
    tried: &'a Option<Vec<Tried>>,
    moral: &'a str,
    digest: String,
}

/// A case in the hands of a student.
struct Session<'a> {
    case: &'a Case,
    opened: Opened,
    seed: u64,
    steps: &'a Steps,
}

/// Tells the case, answers what is asked for, and judges.
pub fn solve(case: Case, seed: u64, steps: &Steps, terminal: &mut Terminal) -> Result<Exit, Failure> {
    let case = &case.told(seed);
    case.minutes_for(&steps.ask).map_err(usage)?;
    let letter = |text: &Option<String>, of: usize| {
        text.as_deref().map(|text| question::chosen(text, of)).transpose().map_err(usage)
    };
    let cause = letter(&steps.cause, case.causes.len())?;
    if cause.is_some() {
        case.may_name_a_cause(&steps.ask).map_err(usage)?;
    }
    let cure = letter(&steps.cure, case.cure.choices.len())?;
    if !terminal.json {
        let style = terminal.style;
        let title = style.paint(Tone::Strong, &wrap(&format!("{}: {}", case.name, case.title), WIDTH, 2));
        terminal.print(&style.plain_text(&format!("{title}\n\n{}\n", wrap(&case.situation, WIDTH, 0))))?;
    }
    let opened = working(terminal, 1, |_| case.open(seed))?;
    let session = Session { case, opened, seed, steps };
    session.tell(terminal)?;
    if steps.given().is_none() && !terminal.json && std::io::stdin().is_terminal() {
        return session.converse(terminal);
    }
    if let Some(cause) = cause {
        session.judge_cause(&steps.ask, cause, terminal)?;
    }
    match cure {
        Some(cure) => session.judge_cure(cure, terminal)?,
        None if terminal.json => {}
        None => terminal.line(&format!("\n{}", session.next()))?,
    }
    Ok(Exit::Expected)
}

impl Session<'_> {
    /// What to type next.
    fn next(&self) -> String {
        let Steps { ask, cause, .. } = self.steps;
        let numbers: Vec<String> = ask.iter().map(usize::to_string).collect();
        let asked = if numbers.is_empty() { "1,2".into() } else { numbers.join(",") };
        let command = format!("{} lesson {} --seed {} --ask {asked}", Program::CLASSROOM, self.case.name, self.seed);
        match (cause, ask.is_empty()) {
            (Some(cause), _) => format!("Decide with: {command} --cause {cause} --cure a"),
            (None, true) => format!("Ask with: {command}"),
            (None, false) => format!("Name the cause with: {command} --cause a"),
        }
    }

    /// What is known, and what is asked; gives nothing away.
    fn tell(&self, terminal: &mut Terminal) -> Result<(), Failure> {
        let Session { case, opened, .. } = self;
        let ask = &self.steps.ask;
        if terminal.json {
            let follows = ask.iter().any(|number| case.inquiries[number - 1].follow);
            return terminal.line(&json::line(
                "case",
                CaseLine {
                    name: &case.name,
                    title: &case.title,
                    seed: self.seed,
                    minutes: case.minutes,
                    situation: &case.situation,
                    symptom: sentence(&opened.symptom),
                    inquiries: inquiries(case, opened, ask),
                    followed: if follows { opened.telling() } else { Vec::new() },
                    causes: case.causes.iter().map(|cause| cause.text.as_str()).collect(),
                },
            ));
        }
        let style = terminal.style;
        let symptom = wrap(&sentence(&opened.symptom), WIDTH, 0);
        let mut text = format!("\n{symptom}\n\nYou have {} minutes, and may ask:\n", case.minutes);
        for (number, inquiry) in (1..).zip(&case.inquiries) {
            let asked = format!("{} ({} minutes)", inquiry.ask, inquiry.minutes);
            text.push_str(&format!("{}\n", hang(&format!("{number:>4}. "), &asked, 6)));
            if ask.contains(&number) {
                text.push_str(&format!("{}\n", found(case, opened, number)));
            }
        }
        text.push_str("\nWhat is the matter?\n");
        text.push_str(&choices(case.causes.iter().map(|cause| cause.text.as_str())));
        terminal.print(&style.plain_text(&text))
    }

    /// Says whether that is the cause, and asks what to do about the real one.
    fn judge_cause(&self, asked: &[usize], cause: usize, terminal: &mut Terminal) -> Result<(), Failure> {
        let case = self.case;
        let minutes = case.minutes_for(asked).map_err(usage)?;
        let verdict = cause_verdict(case, cause);
        let cures = case.cure.choices.iter().map(|choice| choice.text.as_str());
        if terminal.json {
            let (name, seed, cure) = (case.name.as_str(), self.seed, case.cure.ask.as_str());
            let line = CauseLine { name, seed, minutes, cause: verdict, cure, cures: cures.collect() };
            return terminal.line(&json::line("cause", line));
        }
        let used = format!("{minutes} of {} minutes used.", case.minutes);
        let judged = judged("The cause", &verdict, terminal.style);
        let text = format!("\n{judged}\n{used}\n\n{}\n{}", wrap(&case.cure.ask, WIDTH, 0), choices(cures));
        terminal.print(&terminal.style.plain_text(&text))
    }

    /// Runs a cure, and says what came of it.
    fn judge_cure(&self, cure: usize, terminal: &mut Terminal) -> Result<(), Failure> {
        let case = self.case;
        let verdict = cure_verdict(case, cure);
        let tried = working(terminal, 1, |_| case.try_cure(cure, self.seed))?;
        let digest = self.opened.digest.to_string();
        if terminal.json {
            let (name, seed, moral) = (case.name.as_str(), self.seed, case.moral.as_str());
            return terminal
                .line(&json::line("cure", CureLine { name, seed, cure: verdict, tried: &tried, moral, digest }));
        }
        let style = terminal.style;
        let again = style.paint(Tone::Dim, &format!("seed {}, digest {digest}", self.seed));
        let ran = outcome(case, cure, tried.as_deref());
        let (judged, ran) = (judged("The cure", &verdict, style), hang("   ", &ran, 3));
        let text = format!("\n{judged}{ran}\n\n{}\n\n{again}\n", wrap(&case.moral, WIDTH, 0));
        terminal.print(&style.plain_text(&text))
    }

    /// Lets the user at the terminal ask for evidence, then decide.
    fn converse(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let Session { case, opened, .. } = self;
        let mut asked: Vec<usize> = Vec::new();
        terminal.line("")?;
        loop {
            let left = case.minutes - case.minutes_for(&asked).map_err(usage)?;
            let text = prompted(&format!("{left} minutes left. Ask for (a number; nothing to decide): "), terminal)?;
            if text.is_empty() {
                match case.may_name_a_cause(&asked) {
                    Ok(()) => break,
                    Err((problem, _)) => terminal.line(&problem)?,
                }
                continue;
            }
            let Ok(number) = text.parse::<usize>() else {
                terminal.line(&format!("`{text}` is no number"))?;
                continue;
            };
            let mut further = asked.clone();
            if !further.contains(&number) {
                further.push(number);
            }
            match case.minutes_for(&further) {
                Ok(_) => {
                    asked = further;
                    terminal.line(&terminal.style.plain_text(&found(case, opened, number)))?;
                }
                Err((problem, help)) => terminal.line(&format!("{problem}; {help}"))?,
            }
        }
        let cause = chosen("The cause: ", case.causes.len(), terminal)?;
        self.judge_cause(&asked, cause, terminal)?;
        let cure = chosen("The cure: ", case.cure.choices.len(), terminal)?;
        self.judge_cure(cure, terminal)?;
        Ok(Exit::Expected)
    }
}

/// A line of the user's.
fn prompted(prompt: &str, terminal: &mut Terminal) -> Result<String, Failure> {
    terminal.print(prompt)?;
    terminal.flush()?;
    let mut line = String::new();
    if std::io::stdin().lock().read_line(&mut line)? == 0 {
        return Err(Failure::Usage("the answers ended before the case was solved".into()));
    }
    Ok(line.trim().to_string())
}

/// A choice of the user's.
fn chosen(prompt: &str, of: usize, terminal: &mut Terminal) -> Result<usize, Failure> {
    loop {
        match question::chosen(&prompted(prompt, terminal)?, of) {
            Ok(choice) => return Ok(choice),
            Err((problem, help)) => terminal.line(&format!("{problem}; {help}"))?,
        }
    }
}

/// A verdict in words.
fn judged(what: &str, judged: &Verdict<'_>, style: Style) -> String {
    let Verdict { chosen, right, solution, because } = judged;
    let said = verdict(&chosen.to_string(), *right, &solution.to_string(), style);
    format!("{what}, {said}\n{}\n", hang("   ", because, 3))
}

/// What was asked for and found; of one that follows requests, the life of the followed.
fn found(case: &Case, opened: &Opened, number: usize) -> String {
    let text = hang("      > ", &sentence(&opened.finds[number - 1]), 8);
    if case.inquiries[number - 1].follow { text + &followed(opened, 8) } else { text }
}

fn choices<'a>(texts: impl Iterator<Item = &'a str>) -> String {
    texts.enumerate().map(|(index, text)| choice_text(question::letter(index), text) + "\n").collect()
}
