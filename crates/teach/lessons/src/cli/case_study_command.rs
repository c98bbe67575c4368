//! `schism lesson` for a case study, in which each piece of evidence costs time.

use super::terminal_io::{print_text, prompt, usage_error, with_progress};
use crate::lessons::case_study::CaseStudy;
use crate::lessons::question::parse_choice;
use crate::report::case_study_view::{CaseStudySteps, CaseStudyView};
use crate::report::terminal_text::format_introduction;
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_lesson_models::validation_error::ValidationError;
use std::io::IsTerminal;

/// Presents a case, shows the requested evidence, and checks the chosen cause and fix.
///
/// The choices come from the command line (`steps`). If it has none, a user at a terminal is prompted for them.
pub(crate) fn run_case_study(
    case: CaseStudy,
    seed: u64,
    steps: &CaseStudySteps,
    terminal: &mut Terminal,
) -> Result<CommandStatus, CliError> {
    let case = &case.shuffled(seed);
    let (cause, fix) = steps.validate(case).map_err(usage_error)?;
    let is_first_step = *steps == CaseStudySteps::default();
    let is_interactive = is_first_step && !terminal.json && std::io::stdin().is_terminal();

    if is_first_step && !terminal.json {
        let background = std::slice::from_ref(&case.background);
        let introduction = format_introduction(&case.name, &case.title, background, terminal.style);
        print_text(terminal, &introduction);
    }

    let run_count = 1;
    let mut view = with_progress(terminal, run_count, |_| CaseStudyView::new(case, seed))?;
    view.reveal_findings(&steps.requested_evidence).map_err(usage_error)?;
    print_view(&view, terminal);

    if is_interactive {
        solve_interactively(case, &mut view, terminal)?;
        return Ok(CommandStatus::Expected);
    }

    if let Some(cause) = cause {
        view.choose_cause(cause);
        print_view(&view, terminal);
    }

    if let Some(fix) = fix {
        with_progress(terminal, run_count, |_| view.choose_fix(fix))?;
        print_view(&view, terminal);
    } else if !terminal.json {
        let (hint, next) = next_step(steps.clone());
        terminal.line(&format!("\n{hint} with:\n  {}", next.to_command(&case.name, seed)));
    }

    Ok(CommandStatus::Expected)
}

/// Prompts for the evidence, the cause and the fix in turn, and shows the result of each step.
fn solve_interactively(
    case: &CaseStudy,
    view: &mut CaseStudyView<'_>,
    terminal: &mut Terminal,
) -> Result<(), CliError> {
    prompt_for_evidence(case, view, terminal)?;

    let cause = prompt(terminal, "Cause: ", |text| parse_choice(text, case.causes.len()))?;
    view.choose_cause(cause);
    print_view(view, terminal);

    let fix = prompt(terminal, "Fix: ", |text| parse_choice(text, case.fix.choices.len()))?;
    let run_count = 1;
    with_progress(terminal, run_count, |_| view.choose_fix(fix))?;
    print_view(view, terminal);
    Ok(())
}

fn print_view(view: &CaseStudyView<'_>, terminal: &mut Terminal) {
    if terminal.json {
        terminal.line(&view.to_json())
    } else {
        print_text(terminal, &view.to_text(terminal.style))
    }
}

/// Returns a label for the next step and example arguments for it.
fn next_step(mut steps: CaseStudySteps) -> (&'static str, CaseStudySteps) {
    if steps.cause.is_some() {
        steps.fix = Some("A".into());
        ("Choose a fix", steps)
    } else if steps.requested_evidence.is_empty() {
        steps.requested_evidence = vec![1, 2];
        ("Request evidence", steps)
    } else {
        steps.cause = Some("A".into());
        ("Choose a cause", steps)
    }
}

/// Prompts for evidence requests until the user enters an empty line.
fn prompt_for_evidence(
    case: &CaseStudy,
    view: &mut CaseStudyView<'_>,
    terminal: &mut Terminal,
) -> Result<(), CliError> {
    let mut requested: Vec<usize> = Vec::new();
    terminal.line("");

    loop {
        let text = format!(
            "{} minutes left. Evidence number (or press Enter to choose a cause): ",
            case.minutes - view.used
        );
        let revealed = prompt(terminal, &text, |input| {
            if input.is_empty() {
                case.require_evidence(&requested)?;
                return Ok(None);
            }
            request_evidence(input, &mut requested, view).map(Some)
        })?;

        match revealed {
            Some(number) => print_text(terminal, &view.format_finding(number)),
            None => return Ok(()),
        }
    }
}

/// Reveals the finding whose number is `text`, and returns that number. Updates `requested` only on success.
fn request_evidence(
    text: &str,
    requested: &mut Vec<usize>,
    view: &mut CaseStudyView<'_>,
) -> Result<usize, ValidationError> {
    let number = text
        .parse()
        .map_err(|_| ValidationError::new(format!("`{text}` is not a number"), "enter a number from the list"))?;

    let mut updated = requested.clone();
    updated.retain(|other| *other != number);
    updated.push(number);
    view.reveal_findings(&updated)?;

    *requested = updated;
    Ok(number)
}
