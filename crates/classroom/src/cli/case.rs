//! `cargo classroom lesson` with a case: a question to be solved from evidence that has a price.

use super::wording::{prompt, show, usage, working};
use crate::report::case::{CaseView, Steps};
use crate::report::text::introduction;
use crate::stories::case::Case;
use crate::stories::model::Complaint;
use crate::stories::question::chosen;
use schism_cli::{Exit, Failure, Terminal};
use std::io::IsTerminal;

/// Tells the case, answers what is asked for, and judges.
pub(crate) fn solve(case: Case, seed: u64, steps: &Steps, terminal: &mut Terminal) -> Result<Exit, Failure> {
    let case = &case.told(seed);
    let (mut cause, mut cure) = steps.check(case).map_err(usage)?;
    if !terminal.json {
        show(terminal, &introduction(&case.name, &case.title, std::slice::from_ref(&case.situation), terminal.style))?;
    }
    let mut view = working(terminal, 1, |_| CaseView::open(case, seed))?;
    view.ask(&steps.asked).map_err(usage)?;
    print(&view, terminal)?;
    let is_interactive = *steps == Steps::default() && !terminal.json && std::io::stdin().is_terminal();
    if is_interactive {
        inquire(case, &mut view, terminal)?;
        cause = Some(prompt(terminal, "The cause: ", |text| chosen(text, case.causes.len()))?);
    }
    if let Some(cause) = cause {
        view.name_cause(cause);
        print(&view, terminal)?;
    }
    if is_interactive {
        cure = Some(prompt(terminal, "The cure: ", |text| chosen(text, case.cure.choices.len()))?);
    }
    if let Some(cure) = cure {
        working(terminal, 1, |_| view.try_cure(cure))?;
        print(&view, terminal)?;
    } else if !terminal.json {
        let (hint, next) = next_step(steps.clone());
        terminal.line(&format!("\n{hint} with: {}", next.command(&case.name, seed)))?;
    }
    Ok(Exit::Expected)
}

fn print(view: &CaseView<'_>, terminal: &mut Terminal) -> Result<(), Failure> {
    if terminal.json { terminal.line(&view.json()) } else { show(terminal, &view.text(terminal.style)) }
}

/// The name of the next step, and an example of it.
fn next_step(steps: Steps) -> (&'static str, Steps) {
    match (&steps.cause, steps.asked.is_empty()) {
        (Some(_), _) => ("Decide", Steps { cure: Some("a".into()), ..steps }),
        (None, true) => ("Ask", Steps { asked: vec![1, 2], ..steps }),
        (None, false) => ("Name the cause", Steps { cause: Some("a".into()), ..steps }),
    }
}

/// Lets the user ask for evidence, until an empty line.
fn inquire(case: &Case, view: &mut CaseView<'_>, terminal: &mut Terminal) -> Result<(), Failure> {
    let mut asked: Vec<usize> = Vec::new();
    terminal.line("")?;
    loop {
        let text = format!("{} minutes left. Ask for (a number; nothing to decide): ", case.minutes - view.used);
        let number = prompt(terminal, &text, |text| {
            if text.is_empty() {
                return case.may_name_a_cause(&asked).map(|()| None);
            }
            let number = text
                .parse()
                .map_err(|_| Complaint::new(format!("`{text}` is not a number"), "type one from the list"))?;
            let further: Vec<usize> = asked.iter().copied().filter(|other| *other != number).chain([number]).collect();
            view.ask(&further)?;
            asked = further;
            Ok(Some(number))
        })?;
        let Some(number) = number else { return Ok(()) };
        show(terminal, &view.finding(number))?;
    }
}
